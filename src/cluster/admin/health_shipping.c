/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How far the history has left the cluster. Only the job that ships it knows what has been stored,
 * so it reports after each upload. The report is one record of the registry
 * (docs/design/0010-backups.md).
 */
#include <inttypes.h>

#include "cluster/admin/internal.h"
#include "skein/metrics.h"

#define RECORD_NAME "shipping"
/* A gap cannot be repaired, so it is reported only for this long. */
#define GAP_REPORT_MS (INT64_C(24) * 3600 * 1000)
#define FIGURE(member) SKEIN_GAUGE, SKEIN_FIELD(struct health_shipping, member)

static const struct skein_metric metrics[] = {
    {"skein_cluster_shipping_lag_seconds", "The age of the end of the shipped history.",
     FIGURE(lag_s)},
    {"skein_cluster_shipping_max_lag_seconds", "The lag at which shipping counts as stalled.",
     FIGURE(lag_s_max)},
    {"skein_cluster_shipping_gap_seconds",
     "The length of the last gap in the shipped history, for a day after its end.", FIGURE(gap_s)},
};

struct record {
    json_int_t lag_s_max; /* 0 if there is no record */
    json_int_t until_ms;
    json_int_t gap_from_ms, gap_until_ms;
};

static int64_t
now_ms(void)
{
    return (int64_t)(skein_wall_ns() / ADMIN_MS_NS);
}

static struct record
read_record(const struct skein_admin *admin)
{
    struct store_table *registry = root_access_view(admin->root).registry;
    struct bytes value;
    if (!registry || !registry_get(registry, RECORD_NAME, &value))
        return (struct record){0};
    json_t *json = admin_json_parse(value.data, value.count, NULL);
    bytes_unref(&value);
    struct record record = {admin_integer(json, "max_lag_seconds"), admin_integer(json, "until_ms"),
                            admin_integer(json, "gap_from_ms"),
                            admin_integer(json, "gap_until_ms")};
    json_decref(json);
    /* A restored backup may have brought anything. */
    if (record.lag_s_max < 0 || record.until_ms < 0 || record.gap_from_ms < 0 ||
        record.gap_until_ms < record.gap_from_ms)
        return (struct record){0};
    return record;
}

static int
write_record(struct admin_call *call, const json_t *json, bool removes, bool is_audited)
{
    struct wire_writer value = {0};
    if (!removes)
        admin_json_put(&value, json);
    struct registry_update update = {.action = removes ? REGISTRY_DELETE : REGISTRY_PUT,
                                     .name = bytes_borrow(RECORD_NAME, strlen(RECORD_NAME)),
                                     .value = bytes_borrow(value.data, value.count),
                                     .journal = ADMIN_JOURNAL_AUDIT};
    int rc = is_audited
                 ? admin_journal(call->admin, &update, admin_audit_record(call), call->deadline_ns)
                 : root_access_update(call->admin->root, &update, call->deadline_ns);
    wire_writer_deinit(&value);
    return rc;
}

void
admin_record_shipping(struct admin_call *call)
{
    struct record old = read_record(call->admin), record = old;
    json_int_t until_ms = admin_integer(call->args, "until_ms");
    json_int_t gap_from_ms = admin_integer(call->args, "gap_from_ms");
    if (gap_from_ms > until_ms) {
        admin_fail(call, 400, "invalid", "a gap ends at until_ms, and cannot begin after that");
        return;
    }
    record.lag_s_max = admin_integer(call->args, "max_lag_seconds");
    if (until_ms > 0)
        record.until_ms = until_ms;
    else if (old.lag_s_max == 0)
        record.until_ms = now_ms();
    if (gap_from_ms > 0) {
        record.gap_from_ms = gap_from_ms;
        record.gap_until_ms = until_ms;
    }
    json_t *json = json_pack("{s:I,s:I,s:I,s:I}", "max_lag_seconds", record.lag_s_max, "until_ms",
                             record.until_ms, "gap_from_ms", record.gap_from_ms, "gap_until_ms",
                             record.gap_until_ms);
    /* Mere progress is reported every few seconds, and would displace the whole audit log. */
    bool is_audited = record.lag_s_max != old.lag_s_max || gap_from_ms > 0;
    int rc = write_record(call, json, record.lag_s_max == 0, is_audited);
    if (rc == -SKEIN_EAGAIN)
        admin_fail(call, 409, "refused",
                   "the cluster has %u tokens, grants, users and settings; remove some",
                   REGISTRY_RECORD_COUNT_MAX);
    else if (rc < 0 && rc != -SKEIN_ENOTFOUND) /* so that a removal can be repeated */
        admin_fail_with(call, rc, "");
    else
        admin_reply(call, json_incref(json));
    json_decref(json);
    if (is_audited)
        admin_audit_log(call);
}

static struct health_shipping
figures_of(const struct record *record)
{
    if (record->lag_s_max == 0)
        return (struct health_shipping){0};
    /* A record from a clock that was far ahead must not pass for a new one until that time. */
    struct health_shipping figures = {imaxabs(now_ms() - record->until_ms) / 1000,
                                      record->lag_s_max};
    if (record->gap_from_ms > 0 && now_ms() - record->gap_until_ms < GAP_REPORT_MS)
        figures.gap_s = (record->gap_until_ms - record->gap_from_ms) / 1000 + 1;
    return figures;
}

void
health_judge_shipping(struct health *health)
{
    struct record record = read_record(health->admin);
    struct health_shipping figures = figures_of(&record);
    if (figures.lag_s > figures.lag_s_max)
        health_add(health,
                   (struct health_problem){HEALTH_WARNING, "shipping_lag", 0,
                                           "read the log of skein-backup ship"},
                   "the history of the last %" PRId64 " min %" PRId64 " s has not been shipped",
                   figures.lag_s / 60, figures.lag_s % 60);
    if (figures.gap_s > 0)
        health_add(health,
                   (struct health_problem){HEALTH_NOTICE, "shipping_gap", 0,
                                           "skein-backup times lists what can be restored"},
                   "the shipped history has a gap of %" PRId64 " min %" PRId64 " s",
                   figures.gap_s / 60, figures.gap_s % 60);
}

/* The series are absent without a record, because a lag of 0 would say that all is well. */
void
health_shipping_tick(struct skein_admin *admin)
{
    struct health_shipping *figures = &admin->gauges.shipping;
    bool was_exported = figures->lag_s_max > 0;
    struct record record = read_record(admin);
    *figures = figures_of(&record);
    if (figures->lag_s_max > 0 && !was_exported)
        (void)!skein_metrics_add(skein_shard_metrics(), figures, metrics, BASE_COUNT_OF(metrics),
                                 NULL, 0);
    if (figures->lag_s_max == 0 && was_exported)
        skein_metrics_remove(skein_shard_metrics(), figures);
}
