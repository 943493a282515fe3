/* SPDX-License-Identifier: Apache-2.0 */
/* What the store adds to its node's report: certificates, slow commands and transactions. */
#include <stdio.h>

#include "cluster/admin/operation.h"
#include "kv/admin/admin.h"
#include "kv/server/server.h"
#include "skein/shard.h"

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
    json_object_set_new(entry, "partitions", json_integer(slow->transaction.partition_count));
    json_object_set_new(entry, "conflicts", json_integer(slow->transaction.conflict_count));
    return entry;
}

static json_int_t
per_second(uint64_t count, uint64_t elapsed_ns)
{
    return elapsed_ns ? (json_int_t)((double)count * 1e9 / (double)elapsed_ns + 0.5) : 0;
}

static void
describe_transactions(struct kv_admin *admin, const struct kv_server *server, json_t *report)
{
    const struct txn_stats now = kv_server_transactions(server);
    uint64_t now_ns = skein_now_ns();
    uint64_t elapsed_ns = admin->reported.at_ns ? now_ns - admin->reported.at_ns : 0;
    json_object_update_new(
        report, json_pack("{s:I,s:I,s:I,s:I}", "transactions", (json_int_t)now.started, "conflicts",
                          (json_int_t)now.conflicts, "transactions_per_second",
                          per_second(now.started - admin->reported.transaction_count, elapsed_ns),
                          "conflicts_per_second",
                          per_second(now.conflicts - admin->reported.conflict_count, elapsed_ns)));
    admin->reported.at_ns = now_ns;
    admin->reported.transaction_count = now.started;
    admin->reported.conflict_count = now.conflicts;
}

/* The report's usage has just gathered the entries of the other shards. */
static void
describe(void *arg, json_t *report)
{
    const struct kv_server *server = kv_node_server(((struct kv_admin *)arg)->node);
    struct kv_slow_command slow[SLOW_COUNT_MAX];
    if (!server)
        return;
    admin_report_certificates(report, "client", &server->access.tls_watch);
    describe_transactions(arg, server, report);
    kv_report_contended(server, report);
    uint32_t count = kv_slowlog_newest(&server->slowlog, slow, SLOW_COUNT_MAX);
    for (uint32_t i = 0; i < count; i++)
        json_array_append_new(json_object_get(report, "slow_commands"), describe_slow(&slow[i]));
}

const struct admin_store kv_dashboard = {describe, kv_browse_keys, kv_browse_value,
                                         kv_browse_contended};
