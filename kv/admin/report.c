/* SPDX-License-Identifier: Apache-2.0 */
/* What the store adds to its node's report: certificates, slow commands and transactions. */
#include "cluster/admin/operation.h"
#include "kv/admin/admin.h"
#include "kv/server/server.h"
#include "skein/shard.h"

static json_int_t
per_second(uint64_t count, uint64_t elapsed_ns)
{
    return elapsed_ns ? (json_int_t)((double)count * 1e9 / (double)elapsed_ns + 0.5) : 0;
}

static void
describe_transactions(struct kv_admin *admin, const struct kv_server *server,
                      struct node_report *report)
{
    const struct txn_stats now = kv_server_transactions(server);
    uint64_t now_ns = skein_now_ns();
    uint64_t elapsed_ns = admin->reported.at_ns ? now_ns - admin->reported.at_ns : 0;
    report_put_number(report, FIGURE_TRANSACTIONS, (int64_t)now.started);
    report_put_number(report, FIGURE_CONFLICTS, (int64_t)now.conflicts);
    report_put_number(report, FIGURE_TRANSACTIONS_PER_SECOND,
                      per_second(now.started - admin->reported.transaction_count, elapsed_ns));
    report_put_number(report, FIGURE_CONFLICTS_PER_SECOND,
                      per_second(now.conflicts - admin->reported.conflict_count, elapsed_ns));
    admin->reported.at_ns = now_ns;
    admin->reported.transaction_count = now.started;
    admin->reported.conflict_count = now.conflicts;
}

/* The report's usage has just gathered the entries of the other shards. */
static void
describe(void *arg, struct node_report *report)
{
    const struct kv_server *server = kv_node_server(((struct kv_admin *)arg)->node);
    struct slow_command slow[SLOW_COUNT_MAX];
    if (!server)
        return;
    admin_report_certificates(report, "client", &server->access.tls_watch);
    describe_transactions(arg, server, report);
    kv_report_contended(server, report);
    admin_report_slow(report, slow, kv_slowlog_newest(&server->slowlog, slow, SLOW_COUNT_MAX));
}

const struct admin_store kv_dashboard = {describe, kv_browse_keys, kv_browse_value,
                                         kv_browse_contended};
