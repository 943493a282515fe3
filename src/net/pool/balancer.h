/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_BALANCER_H
#define NET_BALANCER_H

#include "base/prng.h"
#include "skein/balancer.h"

/*
 * What balancer.c (the table of targets) and balancer_pick.c (the choices) share.
 */

struct balancer_target {
    struct skein_target_id id;
    uint32_t epoch;
    uint32_t weight;
    uint32_t outstanding_count;
    bool up;
    bool is_barred;       /* set by a pool during one pick, which then leaves this target out */
    bool is_failing;      /* set by a pool: its last answer was an error */
    uint64_t picked_at;   /* the balancer's pick_count after its last pick */
    int64_t credit;       /* WEIGHTED */
    uint64_t response_ns; /* RESPONSE_TIME: as it was at stamp_ns */
    uint64_t stamp_ns;
};

struct skein_balancer {
    uint64_t magic; /* base/usage.h */
    struct skein_balancer_options options;
    struct prng prng;
    uint32_t next_epoch;
    uint32_t cursor; /* where whoever takes turns looks first; < target_count, or 0 */
    uint32_t target_count;
    bool weights_differ;
    uint64_t pick_count, no_target_count;
    struct balancer_target targets[]; /* in the order of adding */
};

/* balancer_find - the target @id, or NULL. */
struct balancer_target *balancer_find(struct skein_balancer *balancer, struct skein_target_id id);
/* balancer_take - like skein_balancer_pick, but the caller has chosen @target, which must be up. */
void balancer_take(struct skein_balancer *balancer, struct balancer_target *target,
                   struct skein_pick *out_pick, uint64_t now_ns);
/* balancer_choose - the target for @ask; NULL: nobody may take it. */
struct balancer_target *balancer_choose(struct skein_balancer *balancer,
                                        const struct skein_ask *ask, uint64_t now_ns);
/* balancer_decay - @value_ns after @elapsed_ns: half of it each @half_life_ns, linear between. */
uint64_t balancer_decay(uint64_t value_ns, uint64_t elapsed_ns, uint64_t half_life_ns);

#endif
