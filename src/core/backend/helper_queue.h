/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_HELPER_QUEUE_H
#define CORE_HELPER_QUEUE_H

#include "core/backend.h"
#include "core/sched/share.h"

/*
 * Decides which op a lane's helper threads run next. The pool's lock protects everything here.
 *
 * Each scheduling group's ops start in FIFO order, and the groups divide the threads' time by their
 * shares (core/sched/share.h). An op may start while fewer than `width` others run, not counting
 * those of groups with fewer shares. So if the lane has threads to spare, background work that
 * blocks for long does not delay the foreground.
 */

/* The word of op->scratch that the queue uses. The backends have those before it. */
#define HELPER_SCRATCH_WORD 25

struct helper_queue {
    struct skein_list classes; /* one for each group that has had work, ordered by id */
    struct skein_list running; /* struct helper_run */
    uint64_t floor;
    struct share_debt debt;
    uint64_t contended_since_ns; /* when queued_count last rose from 0 */
    unsigned width;
    unsigned queued_count;
};

/* An op that a thread is running. */
struct helper_run {
    struct skein_list link;
    struct backend_op *op;
    uint64_t charged_ns;
};

void helper_queue_init(struct helper_queue *queue, unsigned width);
void helper_queue_deinit(struct helper_queue *queue);
/* helper_queue_push - add @op for the group that is submitting it. Runs on the shard's thread. */
void helper_queue_push(struct helper_queue *queue, struct backend_op *op);
/* helper_queue_remove - take out an op that has not started. */
void helper_queue_remove(struct helper_queue *queue, struct backend_op *op);
/* helper_queue_thread_count - return how many threads the queue needs, now that @op is in it. */
unsigned helper_queue_thread_count(const struct helper_queue *queue, const struct backend_op *op);
/* helper_queue_is_ready - whether an op may start. */
bool helper_queue_is_ready(const struct helper_queue *queue);
/* helper_queue_is_alone - whether all queued and running ops are of the running @op's group. */
bool helper_queue_is_alone(const struct helper_queue *queue, const struct backend_op *op);
/* helper_queue_start - take the next op. **Returns** false if none may start. */
bool helper_queue_start(struct helper_queue *queue, struct helper_run *out_run);
/*
 * helper_queue_end - charge the op's group for the time from @begun_ns to @now_ns, but only since
 * the queue was last empty. Otherwise a group would wait later for having used threads that were
 * free.
 */
void helper_queue_end(struct helper_queue *queue, struct helper_run *run, uint64_t begun_ns,
                      uint64_t now_ns);

#endif
