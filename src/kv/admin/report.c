/* SPDX-License-Identifier: Apache-2.0 */
/* What the store adds to its node's report: certificates and slow commands. */
#include <stdio.h>

#include "cluster/admin/operation.h"
#include "kv/admin/admin.h"
#include "kv/admin/dashboard.h"
#include "kv/server/face.h"

/* Every member gets the report each second. */
#define SLOW_COUNT_MAX 16

static json_t *
describe_slow(const struct kv_slow_command *slow)
{
    json_t *entry = json_pack("{s:I,s:s,s:i,s:I,s:s,s:I}", "time_ms", (json_int_t)slow->time_ms,
                              "command", slow->name, "more", (int)slow->more_count, "total_us",
                              (json_int_t)(slow->took_ns / 1000), "cause", slow->cause, "other_us",
                              (json_int_t)((slow->took_ns - slow->stages.total_ns) / 1000));
    for (size_t i = 0; i < TRACE_STAGE_COUNT; i++) {
        char name[32];
        snprintf(name, sizeof(name), "%s_us", trace_stage_names[i]);
        json_object_set_new(entry, name, json_integer((json_int_t)(slow->stages.ns[i] / 1000)));
    }
    return entry;
}

/* The report's usage has just gathered the entries of the other shards. */
static void
describe(void *arg, json_t *report)
{
    const struct kv_face *face = kv_node_face(((struct kv_admin *)arg)->node);
    struct kv_slow_command slow[SLOW_COUNT_MAX];
    if (!face)
        return;
    admin_report_certificates(report, "client", &face->access.tls_watch);
    uint32_t count = kv_slowlog_newest(&face->slowlog, slow, SLOW_COUNT_MAX);
    for (uint32_t i = 0; i < count; i++)
        json_array_append_new(json_object_get(report, "slow_commands"), describe_slow(&slow[i]));
}

const struct admin_store kv_dashboard = {describe, kv_browse_keys, kv_browse_value};
