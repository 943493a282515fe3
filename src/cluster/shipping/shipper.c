/* SPDX-License-Identifier: Apache-2.0 */
/* The shipper's rounds: when it stores, retries, reports and maintains. */
#include "cluster/shipping/internal.h"

#define RETRY_MS_MAX 5000u
#define LARGE_BYTES (UINT64_C(32) << 20)
#define ROUNDS_PER_LOOK 8u

/* Half of the time that may be lost is left for the export and the upload. */
static uint64_t
period_ns(const struct shipper *shipper)
{
    return shipper->options->loss_ms * MS_NS / 2;
}

static bool
has_untold_gap(const struct shipper *shipper)
{
    return shipper->maintenance.gap_until_ms > shipper->told_gap_ms;
}

static void
tell_progress(struct shipper *shipper)
{
    struct ship_maintenance *maintenance = &shipper->maintenance;
    struct ship_cluster *cluster = shipper->cluster;
    struct ship_chain *chain = &shipper->chain;
    struct ship_progress gap = {chain->timeline, maintenance->gap_until_ms,
                                maintenance->gap_from_ms};
    struct ship_progress progress = {chain->timeline, chain->head.last.until_ms,
                                     .orphans = maintenance->orphans};
    if (progress.until_ms < chain->from_ms)
        progress.until_ms = 0; /* nothing can be restored yet */
    if (has_untold_gap(shipper) && cluster->tell_progress(cluster, &gap) == 0)
        shipper->told_gap_ms = gap.until_ms;
    if (cluster->tell_progress(cluster, &progress) < 0)
        return;
    maintenance->has_untold_orphans = false;
    maintenance->doubted_ms = progress.doubted_ms;
    if (chain->timeline[0] && progress.parent[0])
        memcpy(chain->head.parent, progress.parent, sizeof progress.parent);
}

static enum ship_outcome
ship_once(struct shipper *shipper)
{
    const struct ship_chain *chain = &shipper->chain;
    for (bool has_more = true; has_more;) {
        if (ship_chain_extend(shipper) == 0) {
            tell_progress(shipper);
            has_more = chain->has_more;
        } else if (!chain->lacking_since_ns ||
                   skein_sleep(skein_deadline_in(shipper->retry_ns)) < 0) {
            place_say(shipper->place, PLACE_ERROR, "the history was not shipped");
            return SHIP_FAILED;
        }
    }
    if (!chain->is_complete) {
        place_say(shipper->place, PLACE_ERROR,
                  "a partition has no leader, so the shipped history ends earlier");
        return SHIP_FAILED;
    }
    if (chain->head.last.until_ms < chain->from_ms) {
        place_say(shipper->place, PLACE_ERROR,
                  "nothing can be restored until the history is shipped beyond its backup of %s; "
                  "check the nodes' clocks, and ship again",
                  ship_time(chain->from_ms).text);
        return SHIP_FAILED;
    }
    place_say(shipper->place, PLACE_INFO, "the history is shipped up to %s",
              ship_time(chain->head.last.until_ms).text);
    enum ship_outcome outcome = ship_maintain(shipper);
    if (has_untold_gap(shipper) || shipper->maintenance.has_untold_orphans)
        tell_progress(shipper);
    return outcome;
}

static void
maintenance_main(void *arg)
{
    struct shipper *shipper = arg;
    shipper->maintenance.due_ns = skein_deadline_in(ROUNDS_PER_LOOK * period_ns(shipper));
    (void)ship_maintain(shipper);
}

/* **Returns** when the next round begins. */
static uint64_t
end_round(struct shipper *shipper, uint64_t begun_ns)
{
    struct ship_maintenance *maintenance = &shipper->maintenance;
    if (shipper->is_failing)
        place_say(shipper->place, PLACE_INFO, "the history is being shipped again");
    shipper->is_failing = false;
    tell_progress(shipper);
    /* If there is no room for the fiber, the next round tries again. */
    if (maintenance->scope.live_count == 0 && skein_now_ns() >= maintenance->due_ns)
        (void)!skein_spawn(&maintenance->scope, "ship-maintenance", maintenance_main, shipper,
                           SKEIN_STACK_LARGE);
    if (shipper->chain.has_more)
        return skein_now_ns();
    /* A busy cluster is shipped more often, so that each upload stays short. */
    if (shipper->chain.bytes >= LARGE_BYTES)
        return begun_ns + shipper->retry_ns;
    return begun_ns + period_ns(shipper);
}

static void
ship_continuously(struct shipper *shipper)
{
    uint64_t pause_ns = shipper->retry_ns;
    while (!skein_cancelled()) {
        uint64_t begun_ns = skein_now_ns();
        if (ship_chain_extend(shipper) == 0) {
            pause_ns = shipper->retry_ns;
            (void)skein_sleep(end_round(shipper, begun_ns));
            continue;
        }
        if (!shipper->is_failing)
            place_say(shipper->place, PLACE_ERROR,
                      "the history is not being shipped; trying again");
        shipper->is_failing = true;
        (void)skein_sleep(skein_deadline_in(pause_ns));
        /* Without a chain, each attempt lists the whole place. Unlike in core/backoff.h, the pause
         * stays at its last doubling below the limit. */
        if (!shipper->chain.timeline[0] && 2 * pause_ns <= period_ns(shipper))
            pause_ns *= 2;
    }
}

enum ship_outcome
ship_run(const struct ship_options *options)
{
    struct shipper shipper = {options, options->place, options->cluster};
    enum ship_outcome outcome = SHIP_DONE;
    uint64_t retry_ms = options->loss_ms * 2 / 5;
    skein_assert(retry_ms > 0 && strlen(options->key) < SHIP_KEY_BYTES);
    shipper.retry_ns = (retry_ms < RETRY_MS_MAX ? retry_ms : RETRY_MS_MAX) * MS_NS;
    skein_scope_init(&shipper.maintenance.scope);
    /* The lag counts from now, even if nothing is ever stored. */
    tell_progress(&shipper);
    if (options->is_once)
        outcome = ship_once(&shipper);
    else
        ship_continuously(&shipper);
    skein_scope_cancel(&shipper.maintenance.scope);
    skein_scope_join(&shipper.maintenance.scope);
    ship_chain_deinit(&shipper.chain);
    return outcome;
}
