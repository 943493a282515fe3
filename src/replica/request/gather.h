/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_GATHER_H
#define REPLICA_GATHER_H

#include <stdbool.h>
#include <stdint.h>

struct replica;

/* Who is likely to ask again soon (gather.c). */
struct returning {
    uint32_t count;  /* so many requests are then queued ... */
    uint64_t end_ns; /* ... before that, or they are not waited for */
    bool in_halves;  /* that is one half of them, which need not wait for the other's answers */
    /* Of those who were answered last: when, how many are timed, how many are back, the last. */
    uint64_t answered_ns;
    uint32_t awaited_count, back_count;
    uint64_t last_ns;
    uint64_t round_ns, pace_ns; /* smoothed: a round takes so long; one comes back every so often */
};

#define GATHER_NS_MAX UINT64_C(2000000)
/* gather_until - let what is queued wait for more until @end_ns. false: it is that late already. */
bool gather_until(struct replica *replica, uint64_t end_ns, uint64_t now_ns);
/* gather_expect - @answered requests that went together at @begun_ns have their answers, @queued
 * ones have not. */
void gather_expect(struct returning *returning, uint32_t queued, uint32_t answered,
                   uint64_t begun_ns, uint64_t now_ns);
/* gather_on_request - one has come. Those of whom this is never said are awaited all together. */
void gather_on_request(struct returning *returning, uint64_t now_ns);

#endif
