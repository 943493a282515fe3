/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/driver/driver.h"

#include "base/audit.h"
#include "base/mem.h"
#include "replica/apply/fatal.h"
#include "peer/liveness/peer_table.h"
#include "replica/replica.h"
#include "replica/state/replica.h"
#include "skein/group.h"
#include "skein/shard.h"

/* The limit on idle driver fibers: one for the next round, and a spare in case that round
 * suspends. */
#define IDLE_COUNT_MAX 2u

struct driver *
replica_driver_open(void)
{
    struct driver *driver = mem_zalloc(sizeof *driver);
    skein_scope_init(&driver->fibers);
    skein_waitq_init(&driver->wake);
    list_init(&driver->due);
    list_init(&driver->held);
    for (uint32_t i = 0; i < REPLICA_FORWARD_BUCKETS; i++)
        list_init(&driver->attempts.buckets[i]);
    wave_init(&driver->wave);
    wave_init(&driver->read_wave);
    outcomes_init(&driver->outcomes);
    return driver;
}

void
replica_driver_use_peer_table(struct driver *driver, struct peer_table *table)
{
    driver->nodes = table;
    driver->peer_table = peer_table_has_detector(table) ? table : NULL;
}

void
replica_driver_close(struct driver *driver)
{
    skein_assert(driver->host_count == 0 && list_is_empty(&driver->held));
    skein_assert(list_is_empty(&driver->due));
    driver->is_closing = true;
    skein_wake_all(&driver->wake);
    skein_scope_join(&driver->fibers);
    skein_assert(driver->idle_count == 0 && driver->dormant_count == 0 && driver->group_count == 0);
    wave_deinit(&driver->wave);
    wave_deinit(&driver->read_wave);
    texts_deinit(&driver->texts);
    outcomes_deinit(&driver->outcomes);
    mem_free(driver);
}

static void
serve(struct driver *driver, struct host *host)
{
    struct host_schedule *schedule = &host->schedule;
    skein_assert(schedule->is_attached && schedule->is_signalled && !schedule->is_in_round);
    schedule->is_in_round = true;
    /* Yield between the rounds of a host that always has more work, so that the log and the links
     * can run. */
    if (schedule->yield_count > driver->yield_count) {
        driver->yield_count++;
        skein_yield();
    }
    schedule->is_signalled = false;
    uint64_t due_ns = host->ending ? SKEIN_NEVER : round_run(host);
    schedule->is_in_round = false;
    if (!schedule->is_attached) {
        skein_wake_all(&schedule->left);
        return;
    }
    if (due_ns == SKEIN_NEVER)
        skein_timer_cancel(&schedule->timer);
    else if (due_ns != skein_timer_deadline_ns(&schedule->timer))
        skein_timer_arm(&schedule->timer, due_ns);
    /* If a Raft group still has work, yield before this host's next round. */
    if (host->failure == 0 && !host->ending && !list_is_empty(&schedule->ready)) {
        schedule->is_signalled = true;
        schedule->yield_count = driver->yield_count + 1;
    }
    if (audit_is_on())
        round_audit(host);
    if (schedule->is_signalled)
        list_push_back(&driver->due, &schedule->due_link);
}

static int add_fiber(struct driver *driver);

static void
run(void *arg)
{
    struct driver *driver = arg;
    struct crash_activity activity = running_activity();
    (void)crash_set_activity(&activity);
    skein_shield(true);
    while (!driver->is_closing && driver->idle_count <= IDLE_COUNT_MAX) {
        driver->is_woken = false;
        if (list_is_empty(&driver->due)) {
            (void)!skein_wait(&driver->wake, SKEIN_NEVER);
            continue;
        }
        driver->idle_count--;
        /* Start a spare fiber. If that fails, the other hosts have to wait whenever a round
         * suspends. */
        if (driver->host_count > 1 && driver->idle_count == 0)
            (void)!add_fiber(driver);
        for (struct skein_list *link; (link = list_pop_front(&driver->due));) {
            if (!list_is_empty(&driver->due))
                driver_wake(driver);
            struct host *host = LIST_ENTRY(link, struct host, schedule.due_link);
            activity.subject = host;
            serve(driver, host);
        }
        activity.subject = NULL;
        driver->idle_count++;
    }
    driver->idle_count--;
    skein_shield(false);
    (void)crash_set_activity(NULL);
}

static int
add_fiber(struct driver *driver)
{
    int rc = skein_spawn_at(SKEIN_PRIORITY_CRITICAL, &driver->fibers, "driver", run, driver,
                            SKEIN_STACK_LARGE);
    driver->idle_count += rc == 0;
    return rc;
}

static void
on_timer(void *host)
{
    driver_signal(host);
}

void
driver_init_host(struct host *host)
{
    struct host_schedule *schedule = &host->schedule;
    skein_timer_init(&schedule->timer, on_timer, host);
    skein_waitq_init(&schedule->awakened);
    skein_waitq_init(&schedule->left);
    list_init(&schedule->ready);
    list_init(&schedule->awake);
}

int
driver_attach(struct host *host)
{
    struct driver *driver = host->driver;
    int rc = driver->idle_count == 0 ? add_fiber(driver) : 0;
    if (rc < 0)
        return rc;
    driver->host_count++;
    driver->group_count += host->group_count;
    host->schedule.is_attached = true;
    host->schedule.is_signalled = false;
    host->schedule.next_tick_ns = skein_deadline_in(host->options.tick_ns);
    driver_signal(host);
    return 0;
}

void
driver_detach(struct host *host)
{
    struct host_schedule *schedule = &host->schedule;
    if (!schedule->is_attached)
        return;
    schedule->is_attached = false;
    list_remove(&schedule->due_link);
    skein_timer_cancel(&schedule->timer);
    while (schedule->is_in_round)
        (void)!skein_wait(&schedule->left, SKEIN_NEVER);
    host->driver->dormant_count -= schedule->is_dormant;
    host->driver->dormant_ns = skein_now_ns();
    schedule->is_dormant = false;
    host->driver->host_count--;
    host->driver->group_count -= host->group_count;
}
