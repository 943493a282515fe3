/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_READS_FORWARDED_H
#define RAFT_READS_FORWARDED_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/*
 * The reads that a follower of skein/raft.h has sent to its leader.
 *
 * A reply may be late or repeated, and a caller may use a context again, also after a restart. A
 * reply that named only the context could then confirm a later read with an outdated index. So each
 * read travels under an id of its own, which the leader echoes, and which is accepted only once.
 * The ids count up from a number that depends on the seed and on the first context, so they differ
 * after a restart if either of those does.
 */

/* A read counts as lost once this many later ones are sent. A leader queues half as many. */
#define FORWARDED_READS_WINDOW 131072u

struct forwarded_read {
    uint64_t number;
    uint64_t context;
    bool is_answered;
};

/* Zero it, and set `seed`. */
struct forwarded_reads {
    uint64_t seed;
    uint64_t id_base;             /* a read's id is this plus its number */
    uint64_t number_last;         /* reads are numbered from 1 */
    struct forwarded_read *reads; /* in the order of their numbers */
    size_t count, capacity;
};

/* forwarded_reads_add - remember a read. **Returns** the id to send in place of @context. */
uint64_t forwarded_reads_add(struct forwarded_reads *forwarded, uint64_t context);

/* forwarded_reads_answer - end the read with @id, and get its context.
 * **Returns** false if no such read is waiting. */
bool forwarded_reads_answer(struct forwarded_reads *forwarded, uint64_t id, uint64_t *out_context);

/* forwarded_reads_drop - forget all reads, so that their replies are ignored. */
void forwarded_reads_drop(struct forwarded_reads *forwarded);

void forwarded_reads_deinit(struct forwarded_reads *forwarded);

#endif
