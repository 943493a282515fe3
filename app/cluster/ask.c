/* SPDX-License-Identifier: Apache-2.0 */
/* Asking nodes, on whichever path --connect names. */
#include <errno.h>
#include <stdio.h>

#include "app/cluster/cluster.h"
#include "skein/shard.h"

#define PAUSE_NS (50 * CLUSTER_MS_NS)
#define ASK_NS (2000 * CLUSTER_MS_NS)
/* Over HTTP and QUIC, the node itself waits for the leader, and for a removal to end. */
#define FORWARD_NS (15000 * CLUSTER_MS_NS)

json_t *
cluster_ask(struct cluster *cluster, uint32_t at, const char *operation, json_t *args,
            struct manage_result *out_result, uint64_t timeout_ns)
{
    uint64_t deadline_ns = skein_deadline_in(timeout_ns ? timeout_ns : ASK_NS);
    return manage_ask(at, operation, args, out_result,
                      deadline_ns < cluster->deadline_ns ? deadline_ns : cluster->deadline_ns);
}

json_t *
cluster_members(struct cluster *cluster, uint32_t at)
{
    struct manage_result result;
    return cluster_ask(cluster, at, "list-members", NULL, &result, 0);
}

json_t *
cluster_ask_leader(struct cluster *cluster, struct manage_result *out_result)
{
    const struct nodes *nodes = &cluster->options.nodes;
    for (;;) {
        for (uint32_t i = 0; i < nodes->count; i++) {
            json_t *answer = cluster_ask(cluster, i, cluster->operation->name, cluster->args,
                                         out_result, nodes->path == NODES_RESP ? 0 : FORWARD_NS);
            int status = out_result->status;
            bool is_busy = cluster->options.wait && strcmp(out_result->code, "change_running") == 0;
            if (status > 0 && status < 500 && !is_busy) {
                cluster->leader_at = i;
                return answer;
            }
            cluster->reached |= status > 0;
            cluster->may_have_begun |= status == 504 || status == -SKEIN_ETIMEDOUT;
        }
        bool denied = nodes_denied() && !cluster->reached;
        if (denied || skein_sleep(skein_deadline_in(PAUSE_NS)) < 0 ||
            skein_now_ns() >= cluster->deadline_ns) {
            if (denied || cluster->reached)
                out_result->status = denied ? -EACCES : -SKEIN_ENOLEADER;
            fprintf(stderr, "skein cluster: no leader answers at --connect (%s)\n",
                    skein_error_text(out_result->status));
            return NULL;
        }
    }
}

int
cluster_refused(const struct cluster *cluster, const struct manage_result *result)
{
    bool can_force = strcmp(result->code, "needs_force") == 0;
    fprintf(stderr, "skein cluster: %s%s%s\n", can_force ? "refused: " : "", result->why,
            can_force ? " (--force)" : "");
    cluster_print_result(cluster, "refused", result->why);
    return 1;
}

int
cluster_failed(const struct cluster *cluster)
{
    fprintf(stderr, "skein cluster: failed: %s\n", cluster->note);
    cluster_print_result(cluster, "failed", cluster->note);
    return 1;
}
