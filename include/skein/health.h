/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_HEALTH_H
#define SKEIN_HEALTH_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "skein/error.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Named health checks, such as those behind /healthz and /readyz.
 *
 *     static int check_cache(void *arg, char out_detail[256])
 *     {
 *         if (cache_is_warm(arg))
 *             return 0;
 *         snprintf(out_detail, 256, "the cache is still loading");
 *         return -SKEIN_EAGAIN;
 *     }
 *     rc = skein_health_add(health, "cache", SKEIN_HEALTH_READY, check_cache, cache);
 *
 * A set of checks belongs to one shard. A check reports state that is already known and does not
 * suspend, so a probe is answered even while a dependency hangs. To ask a remote service, use
 * skein_health_watch. skein/http_main.h serves the probes over HTTP.
 */

struct skein_health;
struct skein_scope;

enum skein_health_probe {
    SKEIN_HEALTH_LIVE, /* failing means that the process should be restarted */
    SKEIN_HEALTH_READY /* failing means that it should get no traffic for now */
};

/* A check returns 0 if it passes, or a negative code. It may write a line to @out_detail. */
typedef int skein_health_check_fn(void *arg, char out_detail[256]);

struct skein_health_result {
    const char *name;
    enum skein_health_probe probe;
    int status;         /* what the check returned */
    const char *detail; /* never NULL, and never empty for a failure */
    uint64_t reserved[2];
};

#define SKEIN_HEALTH_CHECKS_MAX 64

/* skein_health_open - create an empty set of checks, which passes every probe. */
struct skein_health *skein_health_open(void);

/* skein_health_close - free a set of checks. @health may be NULL. */
void skein_health_close(struct skein_health *health);

/*
 * skein_health_add - add a check. @name is copied, and @arg is borrowed until the check is removed.
 * **Returns** 0; -SKEIN_EINVALID unless @name is 1 to 63 letters, digits, "-", "_" or ".";
 * -SKEIN_EEXIST if the name is taken; -SKEIN_ETOOBIG beyond SKEIN_HEALTH_CHECKS_MAX.
 */
int skein_health_add(struct skein_health *health, const char *name, enum skein_health_probe probe,
                     skein_health_check_fn *check, void *arg) SKEIN_MUST_CHECK;

/*
 * skein_health_watch - add a readiness check that may suspend, such as skein_db_pool_check. A fiber
 * in @scope runs it with pauses of @interval_ns (0 means 2 s), and probes get its latest result.
 * Each run has a deadline of 5 s. The check fails until its first run has ended, and its failure
 * and recovery are logged. Cancelling @scope removes the check; join it before closing @health.
 *
 * A run that ignores its deadline fails the check once it has taken a minute, and twice as long as
 * any earlier run.
 *
 * **Returns** 0; an error of skein_health_add or skein_spawn.
 */
int skein_health_watch(struct skein_health *health, struct skein_scope *scope, const char *name,
                       skein_health_check_fn *check, void *arg,
                       uint64_t interval_ns) SKEIN_MUST_CHECK;

/* skein_health_remove - remove the check @name, if there is one. */
void skein_health_remove(struct skein_health *health, const char *name);

/*
 * skein_health_run - run the checks of @probe in the order in which they were added. Readiness
 * includes the liveness checks.
 * @visit: receives each result, and may be NULL. It must not suspend, or add or remove checks.
 * **Returns** whether all of them passed.
 */
bool skein_health_run(const struct skein_health *health, enum skein_health_probe probe,
                      void (*visit)(void *owner, const struct skein_health_result *result),
                      void *owner);

#ifdef __cplusplus
}
#endif

#endif
