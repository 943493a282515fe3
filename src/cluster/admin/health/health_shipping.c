/* SPDX-License-Identifier: Apache-2.0 */
/* The problems and metrics of the places to which the history is shipped (places.h). */
#include <inttypes.h>

#include "cluster/admin/places.h"
#include "skein/metrics.h"

#define FIGURE(member) SKEIN_GAUGE, SKEIN_FIELD(struct health_shipping, member)
#define TIMES "skein backup list lists what can be restored"

/* Each has the value of the worst place. */
static const struct skein_metric metrics[] = {
    {"skein_cluster_shipping_lag_seconds", "How far the uploaded history lags behind the present.",
     FIGURE(lag_s)},
    {"skein_cluster_shipping_max_lag_seconds", "The lag at which shipping counts as stalled.",
     FIGURE(lag_s_max)},
    {"skein_cluster_shipping_gap_seconds",
     "The duration of the last gap in the uploaded history; 0 a day after the gap ends.",
     FIGURE(gap_s)},
    {"skein_cluster_shipping_reach_seconds",
     "How far back a point-in-time restore from the uploaded history can go.", FIGURE(reach_s)},
    {"skein_cluster_shipping_damaged_places",
     "Buckets or folders that have lost pieces of the history.", FIGURE(damaged_count)},
};

static const struct skein_metric rehearsal_metrics[] = {
    {"skein_cluster_rehearsal_age_seconds", "The time since a restore was last rehearsed.",
     SKEIN_GAUGE, SKEIN_FIELD(struct health_rehearsals, age_s)},
    {"skein_cluster_rehearsal_failed_places", "Buckets or folders whose last rehearsal has failed.",
     SKEIN_GAUGE, SKEIN_FIELD(struct health_rehearsals, failed_count)},
};

static bool
says(const json_t *record, const char *field, const char *text)
{
    return strcmp(admin_text(record, field), text) == 0;
}

static int64_t
age_ms(const json_t *record, const char *field)
{
    return (int64_t)(skein_wall_ns() / MS_NS) - admin_integer(record, field);
}

static struct health_shipping
figures_of(const struct skein_admin *admin, const json_t *place)
{
    /* The shipped history ends at a log time. A record from a clock that was far ahead must not
     * pass for a new one until that time. */
    int64_t lag_ms = (int64_t)root_access_now_ms(admin->root) - admin_integer(place, "until_ms");
    struct health_shipping figures = {imaxabs(lag_ms) / 1000,
                                      admin_integer(place, "max_lag_seconds")};
    int64_t gap_from_ms = admin_integer(place, "gap_from_ms");
    if (gap_from_ms > 0 && age_ms(place, "gap_until_ms") < PLACES_LOSS_REPORT_MS)
        figures.gap_s = (admin_integer(place, "gap_until_ms") - gap_from_ms) / 1000 + 1;
    if (admin_integer(place, "from_ms") > 0 && age_ms(place, "from_ms") > 0)
        figures.reach_s = age_ms(place, "from_ms") / 1000;
    figures.damaged_count = says(place, "missing", "older") || says(place, "missing", "newest");
    return figures;
}

/* What cannot be repaired is only a notice, because a rolling restart waits for "ok". */
static void
judge_place(struct health *health, const json_t *place)
{
    const struct health_shipping figures = figures_of(health->admin, place);
    const char *name = admin_text(place, "place"), *to = name[0] ? " to " : "";
    if (figures.lag_s > figures.lag_s_max)
        health_add(
            health,
            (struct health_problem){PROBLEM_SHIPPING_LAG, 0,
                                    "read the log of skein backup ship; if you no longer use that "
                                    "destination, run skein cluster record-shipping 0"},
            "the history of the last %" PRId64 " min %" PRId64 " s has not been shipped%s%s",
            figures.lag_s / 60, figures.lag_s % 60, to, name);
    if (figures.gap_s > 0)
        health_add(health, (struct health_problem){PROBLEM_SHIPPING_GAP, 0, TIMES},
                   "the shipped history%s%s has a gap of %" PRId64 " min %" PRId64 " s",
                   name[0] ? " in " : "", name, figures.gap_s / 60, figures.gap_s % 60);
    if (admin_text(place, "orphans")[0])
        health_add(health,
                   (struct health_problem){PROBLEM_ORPHANED_HISTORY, 0,
                                           "restore it with skein backup restore --timeline ID, or "
                                           "delete it with skein backup remove --timeline ID"},
                   "%s keeps the history of another cluster, which never expires: timeline %s",
                   name, admin_text(place, "orphans"));
    if (says(place, "missing", "newest"))
        health_add(
            health,
            (struct health_problem){PROBLEM_SHIPPING_DAMAGED, 0,
                                    "skein backup ship will store a new backup; read its log"},
            "%s has lost pieces of the history, and cannot restore the present", name);
    else if (figures.damaged_count > 0)
        health_add(
            health,
            (struct health_problem){PROBLEM_SHIPPING_DAMAGED, 0,
                                    "find out what removes files from that destination; " TIMES,
                                    .is_mild = true},
            "%s has lost pieces of the history, which are needed to restore earlier times", name);
}

void
health_judge_shipping(struct health *health)
{
    json_t *places = admin_places(health->admin), *rehearsals = admin_rehearsals(health->admin);
    for (size_t i = 0; i < json_array_size(places); i++)
        judge_place(health, admin_json_at(places, i));
    for (size_t i = 0; i < json_array_size(rehearsals); i++)
        if (says(admin_json_at(rehearsals, i), "outcome", "failed"))
            health_add(health,
                       (struct health_problem){
                           PROBLEM_REHEARSAL_FAILED, 0,
                           "correct the error that skein backup rehearse reports, and run it "
                           "again; skein cluster record-shipping 0 clears the record"},
                       "the last rehearsal of a restore from %s has failed",
                       admin_text(admin_json_at(rehearsals, i), "place"));
    json_t *refusals = admin_refusals(health->admin);
    for (size_t i = 0; i < json_array_size(refusals); i++)
        health_add(health,
                   (struct health_problem){
                       PROBLEM_BACKUP_REFUSED, 0,
                       "run the backup job with --adopt-from and that id; or give it another "
                       "BACKUP_TO, and run skein cluster record-shipping 0"},
                   "no backups are stored in %s, because it belongs to the cluster %s",
                   admin_text(admin_json_at(refusals, i), "place"),
                   admin_text(admin_json_at(refusals, i), "owner"));
    json_decref(refusals);
    json_decref(places);
    json_decref(rehearsals);
}

/* The series are absent without a record, because zeros would say that all is well. */
static void
export_figures(void *figures, const struct skein_metric *rows, size_t count, bool was_exported,
               bool is_exported)
{
    if (is_exported && !was_exported)
        (void)!skein_metrics_add(skein_shard_metrics(), figures, rows, count, NULL, 0);
    if (!is_exported && was_exported)
        skein_metrics_remove(skein_shard_metrics(), figures);
}

static void
count_rehearsals(struct skein_admin *admin)
{
    struct health_rehearsals *figures = &admin->gauges.rehearsals;
    json_t *list = admin_rehearsals(admin);
    bool was_exported = figures->exist;
    *figures = (struct health_rehearsals){.exist = json_array_size(list) > 0};
    for (size_t i = 0; i < json_array_size(list); i++) {
        int64_t age_s = imaxabs(age_ms(admin_json_at(list, i), "time_ms")) / 1000;
        if (age_s > figures->age_s)
            figures->age_s = age_s;
        figures->failed_count += says(admin_json_at(list, i), "outcome", "failed");
    }
    json_decref(list);
    export_figures(figures, rehearsal_metrics, BASE_COUNT_OF(rehearsal_metrics), was_exported,
                   figures->exist);
}

void
health_shipping_tick(struct skein_admin *admin)
{
    struct health_shipping *worst = &admin->gauges.shipping;
    json_t *places = admin_places(admin);
    bool was_exported = worst->lag_s_max > 0;
    *worst = (struct health_shipping){0};
    for (size_t i = 0; i < json_array_size(places); i++) {
        const struct health_shipping one = figures_of(admin, admin_json_at(places, i));
        if (i == 0 || one.lag_s - one.lag_s_max > worst->lag_s - worst->lag_s_max) {
            worst->lag_s = one.lag_s;
            worst->lag_s_max = one.lag_s_max;
        }
        if (one.gap_s > worst->gap_s)
            worst->gap_s = one.gap_s;
        if (i == 0 || one.reach_s < worst->reach_s)
            worst->reach_s = one.reach_s;
        worst->damaged_count += one.damaged_count;
    }
    json_decref(places);
    export_figures(worst, metrics, BASE_COUNT_OF(metrics), was_exported, worst->lag_s_max > 0);
    count_rehearsals(admin);
}
