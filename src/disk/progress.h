/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DISK_PROGRESS_H
#define DISK_PROGRESS_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/list.h"

/*
 * The progress of a node's long work, which is all work that grows with the data
 * (docs/design/membership.md). Such work has no deadline. It registers a task on the node's
 * board, which status and the tools read, and whoever waits for it gives up only when it stalls.
 *
 *   struct progress_task task;
 *   replica_progress_begin(replica, &task, PROGRESS_SEND, peer);
 *   progress_phase(&task, "sending", state_bytes);
 *   while (...)
 *       progress_add(&task, chunk_bytes);
 *   progress_end(&task);
 *
 * Any shard may use a board, and nothing here suspends. A NULL board records nothing.
 */

/* Work that has not advanced for this long has stalled. */
#define PROGRESS_PATIENCE_NS UINT64_C(60000000000)
/* Work that starts over more often is no progress, as when a node runs out of memory each time. */
#define PROGRESS_RESTART_COUNT_MAX 3u
#define PROGRESS_TEXT_BYTES 96

enum progress_kind {
    PROGRESS_LOAD,       /* a checkpoint or the log is read into the state */
    PROGRESS_RECEIVE,    /* a snapshot comes from a peer */
    PROGRESS_SEND,       /* a snapshot, or log from the disk, goes to a peer */
    PROGRESS_BACKUP,     /* also an export */
    PROGRESS_SPLIT,      /* a partition's state is copied to its children */
    PROGRESS_VERIFY,     /* a digest */
    PROGRESS_CHECKPOINT, /* also a table's flush */
    PROGRESS_HISTORY,    /* a base of the history */
    PROGRESS_KIND_COUNT
};
/* Sets of kinds. */
#define PROGRESS_OF(kind) (1u << (kind))
#define PROGRESS_ANY (PROGRESS_OF(PROGRESS_KIND_COUNT) - 1)
#define PROGRESS_CATCHING_UP \
    (PROGRESS_OF(PROGRESS_LOAD) | PROGRESS_OF(PROGRESS_RECEIVE) | PROGRESS_OF(PROGRESS_SEND))
/* A checkpoint may have to wait for whatever else reads or replaces the whole state. */
#define PROGRESS_SAVING (PROGRESS_ANY & ~PROGRESS_OF(PROGRESS_HISTORY))
const char *progress_kind_name(enum progress_kind kind);

struct progress_board;
struct progress_board *progress_board_open(void);
/* progress_board_close - all of its tasks have ended. @board may be NULL. */
void progress_board_close(struct progress_board *board);

/* ---- doing work ---- */

/* The caller's memory, with private fields. A zeroed or ended task ignores all calls but
 * progress_begin, and so does NULL. */
struct progress_task {
    struct progress_board *board;
    struct skein_list link;
    enum progress_kind kind;
    uint32_t group, peer;
    const char *phase;
    uint64_t begun_ns, phase_begun_ns, total_bytes;
    _Atomic uint64_t done_bytes;
};

/* progress_begin - @group: the Raft group or partition. @peer: the other node, or 0. */
void progress_begin(struct progress_task *task, struct progress_board *board,
                    enum progress_kind kind, uint32_t group, uint32_t peer);
/* progress_phase - count from 0 again. @phase: a static text, such as "writing" or "waiting for
 * disk space". @total_bytes may be an estimate, or 0 if there is none. */
void progress_phase(struct progress_task *task, const char *phase, uint64_t total_bytes);
/* progress_add - two atomic additions, so call it for a block and not for a row. A helper thread
 * may call it too. */
void progress_add(struct progress_task *task, uint64_t bytes);
/* progress_reach - the same for a position within the phase. An earlier one is ignored. */
void progress_reach(struct progress_task *task, uint64_t done_bytes);
void progress_end(struct progress_task *task);

/* ---- waiting for work ---- */

/* progress_count - the bytes that all tasks of @kinds have ever added. */
uint64_t progress_count(const struct progress_board *board, unsigned kinds);

/* What replaces a deadline. */
struct progress_watch {
    const struct progress_board *board;
    unsigned kinds;
    uint64_t count, advanced_ns;
};
struct progress_watch progress_watch_begin(const struct progress_board *board, unsigned kinds);
/* progress_has_stalled - whether no work of the watch's kinds has advanced on this node for
 * PROGRESS_PATIENCE_NS. Call it at least every few seconds. */
bool progress_has_stalled(struct progress_watch *watch);

/* ---- showing work ---- */

struct progress_figures {
    enum progress_kind kind;
    uint32_t group, peer;
    const char *phase;
    uint64_t done_bytes, total_bytes; /* of the phase; the total is 0 or at least what is done */
    uint64_t elapsed_ns;              /* of the whole task */
    int64_t left_s;                   /* of the phase; -1 if that is unknown */
};
/* progress_list - the tasks of @kinds, in the order of the kinds. **Returns** their number. */
size_t progress_list(struct progress_board *board, unsigned kinds, struct progress_figures *out,
                     size_t count_max);
/* progress_left_s - the seconds left at the average rate so far; -1 if that is unknown. */
int64_t progress_left_s(uint64_t done_bytes, uint64_t total_bytes, uint64_t elapsed_ns);
/* progress_format - such as "1.2 of 3.0 GiB, 40 s left". **Returns** @out. */
const char *progress_format(uint64_t done_bytes, uint64_t total_bytes, int64_t left_s,
                            char out[PROGRESS_TEXT_BYTES]);

#endif
