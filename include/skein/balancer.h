/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_BALANCER_H
#define SKEIN_BALANCER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "skein/error.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Load balancers, which choose the back end for the next request.
 *
 *     rc = skein_balancer_pick(balancer, NULL, &pick, now_ns);
 *     ... send the request to pick.target ...
 *     skein_balancer_done(balancer, &pick, ok, now_ns);
 *
 * A target is a number that you assign to a back end, such as an address, a shard or a pool. A
 * balancer does no I/O, reads no clock and takes its random numbers from a seed, so the same calls
 * always give the same picks.
 *
 * - ROUND_ROBIN takes the targets in the order they were added, and ignores weights.
 * - WEIGHTED interleaves targets by weight, like nginx: 5:1:1 gives a a b a c a a.
 * - LEAST_CONNECTIONS picks the fewest outstanding requests relative to weight.
 * - IP_HASH maps a request's key to a target by weighted rendezvous hashing (Thaler and Ravishankar
 *   1998). A key moves only when its target leaves or a new target takes it over.
 * - RANDOM_TWO picks the less loaded of two random targets, relative to weight (Mitzenmacher 2001).
 * - RESPONSE_TIME picks the lowest response time x (outstanding + 1). The estimate jumps to a new
 *   peak at once, and decays by half every half_life_ns.
 *
 * LEAST_CONNECTIONS and RESPONSE_TIME rotate among equal targets. A pick takes time proportional to
 * the number of targets. Any thread may use a balancer, one at a time, and nothing suspends.
 */

enum skein_balancer_kind {
    SKEIN_BALANCER_ROUND_ROBIN,
    SKEIN_BALANCER_WEIGHTED,
    SKEIN_BALANCER_LEAST_CONNECTIONS,
    SKEIN_BALANCER_IP_HASH,
    SKEIN_BALANCER_RANDOM_TWO,
    SKEIN_BALANCER_RESPONSE_TIME
};

#define SKEIN_BALANCER_TARGETS_MAX 1024
#define SKEIN_BALANCER_WEIGHT_MAX 65536

struct skein_balancer_options {
    enum skein_balancer_kind kind;
    uint32_t target_count_max; /* 1 to SKEIN_BALANCER_TARGETS_MAX */
    uint64_t seed;             /* for RANDOM_TWO's choices and IP_HASH's mapping */
    uint64_t half_life_ns;     /* for RESPONSE_TIME */
    uint64_t failure_ns;       /* for RESPONSE_TIME: the response time charged for a failure */
    uint64_t reserved[4];
};

#define SKEIN_BALANCER_OPTIONS_INIT                                                    \
    {                                                                                  \
        SKEIN_BALANCER_ROUND_ROBIN, 64, 0, 5000000000ull, 1000000000ull, SKEIN_ZEROED, \
    }

struct skein_target_id {
    uint32_t value;
};

/* A request's constraints. A zeroed struct has none. */
struct skein_ask {
    uint64_t key;                        /* for IP_HASH, such as the client's skein_addr_hash */
    const struct skein_target_id *avoid; /* targets this request has tried already */
    uint32_t avoid_count;
};

/* One pick, to be passed to skein_balancer_done. */
struct skein_pick {
    struct skein_target_id target;
    uint32_t epoch; /* detects a target that was removed meanwhile */
    uint64_t begun_ns;
};

struct skein_balancer;

/*
 * skein_balancer_open_why - create a balancer without targets.
 * @out_why: NULL, or receives the cause of an error and its fix.
 * **Returns** 0; -SKEIN_EINVALID if an option is out of range.
 */
int skein_balancer_open_why(struct skein_balancer **out_balancer,
                            const struct skein_balancer_options *options,
                            char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* skein_balancer_close - free a balancer. @balancer may be NULL. */
void skein_balancer_close(struct skein_balancer *balancer);

/*
 * skein_balancer_add - add a target, initially up. @weight is 1 to SKEIN_BALANCER_WEIGHT_MAX.
 * **Returns** 0; -SKEIN_EEXIST for a known target; -SKEIN_EAGAIN at target_count_max;
 * -SKEIN_EINVALID for a bad @weight.
 */
int skein_balancer_add(struct skein_balancer *balancer, struct skein_target_id target,
                       uint32_t weight) SKEIN_MUST_CHECK;

/*
 * skein_balancer_remove - remove a target. Its outstanding picks may still be passed to
 * skein_balancer_done.
 * **Returns** 0; -SKEIN_ENOTFOUND for an unknown target.
 */
int skein_balancer_remove(struct skein_balancer *balancer,
                          struct skein_target_id target) SKEIN_MUST_CHECK;

/*
 * skein_balancer_set_up - mark a target as up or down. A target that is down is never picked.
 * **Returns** 0; -SKEIN_ENOTFOUND for an unknown target.
 */
int skein_balancer_set_up(struct skein_balancer *balancer, struct skein_target_id target,
                          bool up) SKEIN_MUST_CHECK;

/*
 * skein_balancer_pick - choose a target. @ask may be NULL. Pass @out_pick to skein_balancer_done
 * exactly once.
 * **Returns** 0; -SKEIN_ENOTFOUND if every target is down or avoided by @ask.
 */
int skein_balancer_pick(struct skein_balancer *balancer, const struct skein_ask *ask,
                        struct skein_pick *out_pick, uint64_t now_ns) SKEIN_MUST_CHECK;

/* skein_balancer_done - report that a request has ended. @ok says whether it was answered. */
void skein_balancer_done(struct skein_balancer *balancer, const struct skein_pick *pick, bool ok,
                         uint64_t now_ns);

/* The state of a target. */
struct skein_target_status {
    bool up;
    uint32_t weight;
    uint32_t outstanding_count;
    uint64_t response_ns; /* the smoothed response time at its last update; 0 if unknown */
    uint64_t reserved[4];
};

/*
 * skein_balancer_status - get the state of a target.
 * **Returns** 0; -SKEIN_ENOTFOUND for an unknown target.
 */
int skein_balancer_status(const struct skein_balancer *balancer, struct skein_target_id target,
                          struct skein_target_status *out_status) SKEIN_MUST_CHECK;

/*
 * skein_balancer_metrics_add - export the balancer in the current shard's metrics. Its series have
 * the label balancer=@name, which is copied.
 * **Returns** 0, or an error of skein_metrics_add.
 */
int skein_balancer_metrics_add(const struct skein_balancer *balancer,
                               const char *name) SKEIN_MUST_CHECK;

/* skein_balancer_metrics_remove - remove the balancer's metrics, on the shard that added them. */
void skein_balancer_metrics_remove(const struct skein_balancer *balancer);

#ifdef __cplusplus
}
#endif

#endif
