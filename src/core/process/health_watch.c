/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs a health check periodically in a background fiber and caches its result, so that a health
 * probe never has to wait for a check that suspends.
 */
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "base/units.h"
#include "base/usage.h"
#include "skein/core.h"
#include "skein/health.h"
#include "skein/log.h"

#define INTERVAL_NS (2 * SECOND_NS)
#define TIMEOUT_NS (5 * SECOND_NS)
#define STUCK_NS_MIN (60 * SECOND_NS)

struct watch {
    struct skein_health *health;
    skein_health_check_fn *check;
    void *arg;
    uint64_t interval_ns;
    uint64_t overdue_ns; /* when the run in progress counts as stuck, or SKEIN_NEVER */
    uint64_t stuck_ns;   /* how long a run may take until then */
    int status;
    bool has_warned;
    char detail[256];
    char name[64];
};

static void
note_result(struct watch *watch, int status, const char *detail)
{
    watch->status = status;
    snprintf(watch->detail, sizeof(watch->detail), "%.255s",
             status < 0 && !detail[0] ? skein_error_text(status) : detail);
    if (status < 0 && !watch->has_warned)
        skein_log(SKEIN_LOG_WARN, "health", "check fails", "name=%s why=\"%s\"", watch->name,
                  watch->detail);
    if (status >= 0 && watch->has_warned)
        skein_log(SKEIN_LOG_INFO, "health", "check passes again", "name=%s", watch->name);
    watch->has_warned = status < 0;
}

static int
report_latest(void *arg, char out_detail[256])
{
    struct watch *watch = arg;
    /* A deadline does not interrupt a file operation or a helper thread. A run that is stuck there
     * must not leave its last success standing. */
    if (watch->status >= 0 && skein_now_ns() > watch->overdue_ns)
        note_result(watch, -SKEIN_ETIMEDOUT,
                    "the check is stuck in a call that ignores its deadline");
    memcpy(out_detail, watch->detail, sizeof(watch->detail));
    return watch->status;
}

static void
run_check(struct watch *watch)
{
    char detail[256] = "";
    struct skein_deadline limit;
    uint64_t begun_ns = skein_now_ns();
    watch->overdue_ns = skein_deadline_in(watch->stuck_ns);
    skein_deadline_push(&limit, skein_deadline_in(TIMEOUT_NS));
    int status = watch->check(watch->arg, detail);
    skein_deadline_pop(&limit);
    watch->overdue_ns = SKEIN_NEVER;
    /* A check that is slow but does return must keep its result, so the limit follows its runs. */
    uint64_t taken_ns = skein_now_ns() - begun_ns;
    if (watch->stuck_ns < 2 * taken_ns)
        watch->stuck_ns = 2 * taken_ns;
    if (!skein_cancelled())
        note_result(watch, status, detail);
}

static void
watch_main(void *arg)
{
    struct watch *watch = arg;
    do
        run_check(watch);
    while (skein_sleep(skein_deadline_in(watch->interval_ns)) == 0);
    skein_health_remove(watch->health, watch->name);
    mem_free(watch);
}

int
skein_health_watch(struct skein_health *health, struct skein_scope *scope, const char *name,
                   skein_health_check_fn *check, void *arg, uint64_t interval_ns)
{
    OBJECT_CHECK(health);
    if (!check)
        return -SKEIN_EINVALID;
    struct watch *watch = mem_alloc(sizeof(*watch));
    *watch = (struct watch){.health = health,
                            .check = check,
                            .arg = arg,
                            .interval_ns = interval_ns ? interval_ns : INTERVAL_NS,
                            .overdue_ns = SKEIN_NEVER,
                            .stuck_ns = STUCK_NS_MIN,
                            .status = -SKEIN_EAGAIN,
                            .detail = "the first check has not ended yet"};
    snprintf(watch->name, sizeof(watch->name), "%s", name);
    int rc = skein_health_add(health, name, SKEIN_HEALTH_READY, report_latest, watch);
    if (rc == 0 && (rc = skein_spawn(scope, "health", watch_main, watch, SKEIN_STACK_LARGE)) < 0)
        skein_health_remove(health, name);
    if (rc < 0)
        mem_free(watch);
    return rc;
}
