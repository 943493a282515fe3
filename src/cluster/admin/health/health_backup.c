/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The age of the last backup. A node cannot know whether a backup that it has sent was stored, so
 * the job that stores it reports its success. The report is one record of the registry
 * (docs/design/recovery.md).
 */
#include <inttypes.h>

#include "base/units.h"
#include "cluster/admin/fingerprints.h"
#include "cluster/admin/places.h"
#include "skein/metrics.h"

#define RECORD_NAME "backup"
/*
 * A gap of more than GAP_MS_MIN between two backups may mean that all clocks have jumped. The
 * record keeps such a gap for GAP_REMEMBERED_MS, so that an operator has time to notice it.
 */
#define GAP_MS_MIN ((int64_t)(2 * DAY_MS))
#define GAP_REMEMBERED_MS ((int64_t)(3 * DAY_MS))
#define FIGURE(member) SKEIN_GAUGE, SKEIN_FIELD(struct health_backup, member)

static const struct skein_metric metrics[] = {
    {"skein_cluster_backup_age_seconds", "The time since a backup was last recorded as stored.",
     FIGURE(age_s)},
    {"skein_cluster_backup_max_age_seconds", "The age at which the next backup is overdue.",
     FIGURE(age_s_max)},
};

static int64_t
now_ms(void)
{
    return (int64_t)(skein_wall_ns() / MS_NS);
}

/* **Returns** the record, which the caller owns, or NULL. */
static json_t *
read_record(const struct skein_admin *admin, struct health_backup *out_backup)
{
    struct table *registry = root_access_view(admin->root).registry;
    struct bytes value;
    *out_backup = (struct health_backup){0};
    if (!registry || !registry_get(registry, RECORD_NAME, &value))
        return NULL;
    json_t *record = admin_json_parse(value.data, value.count, NULL);
    bytes_unref(&value);
    int64_t time_ms = admin_integer(record, "time_ms");
    /*
     * Use the absolute difference, so that a record from a clock that was far ahead does not count
     * as recent until that time.
     */
    if (time_ms > 0)
        *out_backup = (struct health_backup){imaxabs(now_ms() - time_ms) / 1000,
                                             admin_integer(record, "max_age_seconds")};
    return record;
}

int64_t
admin_backup_record_ms(struct table *registry)
{
    struct bytes value;
    if (!registry || !registry_get(registry, RECORD_NAME, &value))
        return 0;
    json_t *record = admin_json_parse(value.data, value.count, NULL);
    int64_t time_ms = admin_integer(record, "time_ms");
    json_decref(record);
    bytes_unref(&value);
    return time_ms;
}

struct gap {
    json_int_t length_ms, end_ms;
};

/* Returns the time since the last backup, or an earlier gap between two backups if that was longer
 * and has ended recently. */
static struct gap
find_gap(const struct skein_admin *admin)
{
    json_t *record = read_record(admin, &(struct health_backup){0});
    const struct gap stored = {admin_integer(record, "gap_ms"),
                               admin_integer(record, "gap_end_ms")};
    struct gap open = {0, now_ms()};
    json_int_t last_ms = admin_integer(record, "time_ms");
    json_decref(record);
    if (last_ms > 0 && last_ms < open.end_ms)
        open.length_ms = open.end_ms - last_ms;
    bool is_recent = stored.end_ms > 0 && imaxabs(open.end_ms - stored.end_ms) < GAP_REMEMBERED_MS;
    return is_recent && stored.length_ms > open.length_ms ? stored : open;
}

json_t *
admin_last_backup(const struct skein_admin *admin)
{
    json_t *record = read_record(admin, &(struct health_backup){0});
    json_t *fields = json_pack("{s:s,s:s,s:I,s:I,s:I}", "backup_name", admin_text(record, "name"),
                               "backup_place", admin_text(record, "place"), "backup_gap_ms",
                               find_gap(admin).length_ms, "backup_ms",
                               (json_int_t)admin_integer(record, "time_ms"), "earlier_backup_ms",
                               (json_int_t)admin_integer(record, "earlier_ms"));
    json_decref(record);
    return fields;
}

static void
put_record(struct wire_writer *out, json_t *record, const char *place, struct gap gap,
           int64_t earlier_ms)
{
    json_t *stored = json_copy(record);
    if (place[0])
        json_object_set_new(stored, "place", json_string(place));
    if (earlier_ms > 0)
        json_object_set_new(stored, "earlier_ms", json_integer(earlier_ms));
    if (gap.length_ms > GAP_MS_MIN)
        json_object_update_new(
            stored, json_pack("{s:I,s:I}", "gap_ms", gap.length_ms, "gap_end_ms", gap.end_ms));
    admin_json_put(out, stored);
    json_decref(stored);
}

void
admin_record_backup(struct admin_call *call)
{
    json_int_t age_s_max = admin_integer(call->args, "max_age_seconds");
    json_t *record = json_pack("{s:s,s:I,s:I}", "name", admin_text(call->args, "name"), "time_ms",
                               (json_int_t)now_ms(), "max_age_seconds", age_s_max);
    struct wire_writer value = {0};
    if (age_s_max > 0)
        put_record(&value, record, admin_text(call->args, "place"), find_gap(call->admin),
                   admin_backup_record_ms(root_access_view(call->admin->root).registry));
    struct registry_update update = {.action = age_s_max > 0 ? REGISTRY_PUT : REGISTRY_DELETE,
                                     .name = bytes_borrow(RECORD_NAME, strlen(RECORD_NAME)),
                                     .value = bytes_borrow(value.data, value.count),
                                     .journal = ADMIN_JOURNAL_AUDIT};
    int rc = admin_journal(call->admin, &update, admin_audit_record(call), call->deadline_ns);
    wire_writer_deinit(&value);
    if (rc == -SKEIN_EAGAIN)
        admin_fail(call, 409, "refused",
                   "the cluster has %u tokens, grants, users and settings; remove some",
                   REGISTRY_RECORD_COUNT_MAX);
    else if (rc < 0 && rc != -SKEIN_ENOTFOUND) /* removing an absent record succeeds */
        admin_fail_with(call, rc, "");
    else if (admin_clear_refusal(call, admin_text(call->args, "place")))
        admin_reply(call, json_incref(record));
    json_decref(record);
}

void
health_judge_backup(struct health *health)
{
    struct health_backup backup;
    json_t *record = read_record(health->admin, &backup);
    if (backup.age_s > backup.age_s_max)
        health_add(health,
                   (struct health_problem){PROBLEM_BACKUP_OLD, 0,
                                           "read the backup job's log, and run it again"},
                   "the last backup, %s, is %" PRId64 " h %" PRId64 " min old",
                   admin_text(record, "name"), backup.age_s / 3600, backup.age_s / 60 % 60);
    json_decref(record);
}

/*
 * Without a backup record, the metrics are absent, because an age of 0 would suggest a fresh
 * backup.
 */
void
health_backup_tick(struct skein_admin *admin)
{
    struct health_backup *backup = &admin->gauges.backup;
    bool was_exported = backup->age_s_max > 0;
    json_decref(read_record(admin, backup));
    if (backup->age_s_max > 0 && !was_exported)
        (void)!skein_metrics_add(skein_shard_metrics(), backup, metrics, BASE_COUNT_OF(metrics),
                                 NULL, 0);
    if (backup->age_s_max <= 0 && was_exported)
        skein_metrics_remove(skein_shard_metrics(), backup);
}
