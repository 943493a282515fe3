/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HISTORY_KEEPER_INTERNAL_H
#define HISTORY_KEEPER_INTERNAL_H

#include "base/units.h"
#include "cluster/history/keeper.h"
#include "peer/call.h"
#include "cluster/history/retention.h"
#include "cluster/partition/node.h"
#include "disk/account.h"
#include "replica/state/trusted_time.h"

/* What keeper.c, serve.c and streams.c share. */

#define HISTORY_STREAM_COUNT_MAX 4u

struct base_stream {
    struct history_name name;
    struct state_stream *state; /* NULL once it has ended; use it only on `shard` */
    unsigned shard;
    uint8_t *piece; /* NULL if the slot is unused */
    size_t piece_bytes;
    uint64_t offset, used_ns; /* the offset of `piece`, and when it was last used */
    int failure;
    bool is_busy;
};

struct history_keeper {
    struct history_folder folder;
    struct history_options options;
    const struct replica_options *replica;
    struct account *account;
    struct account_entry posted;
    struct replica *root;
    struct partition_host *host; /* NULL unless the keeper is running */
    struct skein_scope scope;
    uint64_t started_ns;

    /* The state of the scans ("looks") of the folder. */
    bool wants_look;
    uint64_t begun_count, done_count;
    uint64_t looked_ns, looked_written_bytes, looked_free_bytes;
    struct skein_waitq wake, looked;
    struct retention retention; /* as of the last scan */
    uint64_t kept_bytes, base_bytes;
    uint64_t held_since_ms, held_until_ms;
    struct steady_clock clock;
    uint64_t given_up_bytes; /* held history deleted for lack of space since the start */
    uint64_t shipped_ms;     /* as in struct retention */
    uint32_t erasing_count;
    bool is_in_grace;             /* a history existed at startup, and nothing may expire yet */
    uint64_t peak_bytes, peak_ms; /* the largest recent size of the node's data */
    struct history_standing standing;
    uint64_t lacking_ns; /* when `standing` last left HISTORY_KEPT or HISTORY_OFF */

    /* The fiber that stores bases. */
    bool is_storing, has_missed_bases, has_failed_bases;
    bool is_storing_first;  /* one of the bases being stored is the first of its chain */
    int first_failure;      /* why the last round could not store a chain's first base, or 0 */
    uint64_t *unchanged_ms; /* as in struct retention */
    size_t unchanged_count, unchanged_capacity;
    struct skein_waitq stored;
    uint32_t *borrowed; /* the partitions for which a tool has requested a temporary base */
    size_t borrowed_count, borrowed_capacity;
    uint64_t lent_since_ms, lent_until_ns;

    struct base_stream streams[HISTORY_STREAM_COUNT_MAX];
    struct skein_waitq streamed;
};

/* All functions below suspend, except keeper_partitions. */

/* keeper_partitions - the partitions of which this node should have a replica. **Ownership**:
 * mem_free. */
uint32_t *keeper_partitions(const struct history_keeper *keeper, size_t *out_count);
/* keeper_visit - as partition_visit, also for the root's Raft groups. */
int keeper_visit(const struct history_keeper *keeper, uint32_t partition,
                 void (*visit)(void *arg, struct replica *replica), void *arg);
/* keeper_await_look - request a new scan of the folder, and wait up to a few seconds for its
 * end. */
void keeper_await_look(struct history_keeper *keeper);
/* keeper_hold - durably keep the history from expiring for @duration_ms from now. 0 ends the
 * hold. */
int keeper_hold(struct history_keeper *keeper, uint64_t duration_ms) SKEIN_MUST_CHECK;
/*
 * keeper_read_stream - like history_file_read, but @name names a stream of a replica's current
 * state (history_name_is_stream) instead of a file.
 */
int keeper_read_stream(struct history_keeper *keeper, const struct history_name *name,
                       uint64_t offset, struct wire_writer *reply) SKEIN_MUST_CHECK;
/* keeper_close_streams - close the abandoned streams, or all streams if the folder is closing. */
void keeper_close_streams(struct history_keeper *keeper);

/* history_keeper_serve - answer PEER_HISTORY (serve.c). */
peer_service_fn history_keeper_serve;

#endif
