/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_PROGRESS_H
#define APP_PROGRESS_H

#include <jansson.h>

#include "disk/progress.h"

/* How the tools show long work and wait for it (docs/design/membership.md). Runs on a shard. */

/* ---- a bar on a terminal, and otherwise a line every ten seconds, on standard error ---- */

struct progress_bar {
    bool is_on_terminal, is_drawn;
    uint64_t next_ns;
    char what[128];
    uint64_t first_ns, first_bytes; /* when `what` was first shown, for the time left */
};

/* progress_bar_begin - short work prints nothing. */
struct progress_bar progress_bar_begin(void);
/* progress_bar_show - call it as often as is convenient; it fits struct backup_progress.
 * @total_bytes: 0 if that is unknown. */
void progress_bar_show(void *bar, const char *what, uint64_t done_bytes, uint64_t total_bytes);
/* progress_bar_clear - call it at the end, and before printing anything else. */
void progress_bar_clear(struct progress_bar *bar);

/* ---- a deadline that moves while the work advances ---- */

#define PROGRESS_WAIT_TASKS_MAX 128
#define PROGRESS_LOOK_NS UINT64_C(1000000000) /* nodes report no more often */

struct progress_wait {
    uint64_t deadline_ns; /* give up then */
    struct progress_bar bar;
    uint64_t next_look_ns;
    bool is_fixed;
    /* Private. */
    uint64_t timeout_ns;
    struct progress_seen {
        uint32_t key, restart_count;
        uint64_t done;
        int64_t elapsed_s; /* of a task, when `done` was seen */
    } seen[PROGRESS_WAIT_TASKS_MAX];
    size_t seen_count;
};

/* progress_wait_begin - with @is_fixed, @timeout_ns limits the whole wait, as a --timeout-ms does
 * that flags_was_given. Otherwise it limits the time without progress. */
void progress_wait_begin(struct progress_wait *wait, uint64_t timeout_ns, bool is_fixed);
/* progress_wait_advance - the caller has seen progress. */
void progress_wait_advance(struct progress_wait *wait);
/* progress_wait_count - it is progress if @done has grown since the last call with @name. Work that
 * keeps starting over counts only the first few times. After such progress, tasks may run again
 * under their earlier names, as when one partition is split several times. */
void progress_wait_count(struct progress_wait *wait, const char *name, uint64_t done);
/* progress_wait_follow - count and show the tasks of @kinds in @view, a result of get-cluster or
 * NULL. With a @node other than 0, only those that run on it or for it. **Returns** whether there
 * are any. */
bool progress_wait_follow(struct progress_wait *wait, const json_t *view, unsigned kinds,
                          int64_t node);

/* progress_describe - an element of the array "work", without its figures. **Returns** @out. */
const char *progress_describe(const json_t *task, char out[128]);

#endif
