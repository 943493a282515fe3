/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_SERVICE_H
#define SKEIN_SERVICE_H

#include <stddef.h>
#include <stdint.h>

#include "skein/call.h"
#include "skein/fiber.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Sharded services, which have one instance per shard that only this shard touches. They are not
 * replicated; for a replicated service, use skein/node.h.
 *
 *     static const struct skein_service_ops counter_ops = {
 *         .bytes = sizeof(struct counter), .start = counter_start, .stop = counter_stop};
 *
 *     skein_sharded_service_start(&counters, &counter_ops, &config);
 *     struct counter *mine = skein_service_local(counters);
 *     skein_service_invoke_on(counters, 2, counter_add, &five, deadline_ns);
 *     skein_service_stop(counters);
 *
 * Instances start one by one from shard 0. If one fails, those already started are stopped.
 *
 * Stopping begins on all shards concurrently. Each instance refuses new invocations, waits for its
 * own running ones and calls close, so close may run while another shard still has invocations.
 * When every close has returned, from the last shard down, each instance's scope is cancelled and
 * joined, and its stop function is called.
 *
 * Fibers in an instance's scope end before its memory is freed. Each instance reserves a fiber for
 * stopping, so stopping works even at the shard's fiber limit.
 */

struct skein_service;

struct skein_service_ops {
    size_t bytes; /* the size of an instance, which is zeroed before start */
    /* Starts an instance, in a fiber of its shard. Spawn its fibers in @scope. Returns 0 or a
     * negative code. */
    int (*start)(void *local, struct skein_scope *scope, void *arg);
    /* Runs on the instance's shard after its fibers have ended. May be NULL. */
    void (*stop)(void *local);
    /* Runs on the instance's shard before any instance stops, to end its dealings with the others.
     * May be NULL. */
    void (*close)(void *local);
    uint64_t reserved[4];
};

/*
 * skein_sharded_service_start - start an instance on every shard. @ops must outlive the service.
 * Runs in a fiber on any shard, and suspends. @out_service is set after all instances have started.
 * **Returns** 0; the first error of a start function; or an error of skein_call.
 */
int skein_sharded_service_start(struct skein_service **out_service,
                                const struct skein_service_ops *ops, void *arg) SKEIN_MUST_CHECK;

/* skein_service_local - get the current shard's instance. Does not suspend. */
void *skein_service_local(const struct skein_service *service);

/*
 * skein_service_invoke_on - run @fn(instance, @arg) in a fiber on shard @shard. Suspends.
 * **Returns** the same as skein_call; -SKEIN_ECLOSED if the service is stopping, or has stopped
 * while the invocation was on its way.
 */
int64_t skein_service_invoke_on(struct skein_service *service, unsigned shard,
                                int64_t (*fn)(void *local, void *arg), void *arg,
                                uint64_t deadline_ns);

/*
 * skein_service_invoke_all - run @fn(instance, @arg) concurrently on every shard. @out_results and
 * the return value are as for skein_call_all.
 */
int skein_service_invoke_all(struct skein_service *service, int64_t (*fn)(void *local, void *arg),
                             void *arg, int64_t *out_results,
                             uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_service_invoke_others - like skein_service_invoke_all, but skip this shard. */
int skein_service_invoke_others(struct skein_service *service,
                                int64_t (*fn)(void *local, void *arg), void *arg,
                                int64_t *out_results, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_service_map_reduce - like skein_map_reduce, with @map(instance, @arg). */
int skein_service_map_reduce(struct skein_service *service, int64_t (*map)(void *local, void *arg),
                             void *arg, int64_t (*reduce)(int64_t so_far, int64_t result),
                             int64_t initial, int64_t *out_value,
                             uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_service_stop - stop every instance and free the service. Call it on the shard that started
 * the service, from a fiber outside the service. It suspends and ignores cancellation. @service may
 * be NULL.
 */
void skein_service_stop(struct skein_service *service);

#ifdef __cplusplus
}
#endif

#endif
