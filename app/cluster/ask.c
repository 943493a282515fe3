/* SPDX-License-Identifier: Apache-2.0 */
/* Sends requests to the nodes, over the protocol that --connect names: RESP, HTTP or QUIC. */
#include <errno.h>
#include <stdio.h>

#include "app/cluster/cluster.h"
#include "skein/shard.h"

#define ASK_NS (2000 * MS_NS)
/* The timeout of a forwarded request. It is long, because the forwarding node waits for the leader,
 * and for the removal of a member to finish. */
#define FORWARD_NS (15000 * MS_NS)

bool
cluster_forwards(const struct cluster *cluster)
{
    return cluster->options.nodes.path != NODES_RESP || cluster->route == CLUSTER_ROUTE_FORWARDED;
}

void
cluster_miss_leader(struct cluster *cluster, uint32_t at)
{
    if (cluster->route == CLUSTER_ROUTE_REFERRED)
        (void)cluster_add_leader(cluster, at);
    else if (!cluster_forwards(cluster))
        cluster->route = CLUSTER_ROUTE_FORWARDED;
}

/* Whether the node has refused to forward the request. A user's
 * access rules may allow a subcommand but not SKEIN API, the command that is forwarded. */
static bool
refuses_to_forward(const struct manage_result *result)
{
    return result->status == 401 || result->status == 403;
}

json_t *
cluster_ask(struct cluster *cluster, uint32_t at, const char *operation, json_t *args,
            struct manage_result *out_result, uint64_t lan_ns)
{
    const struct admin_request request = {admin_operation_find(operation), args};
    lan_ns = lan_ns ? lan_ns : ASK_NS;
    if (cluster->route != CLUSTER_ROUTE_FORWARDED || !(request.operation->flags & ADMIN_ON_LEADER))
        return manage_ask_within(at, operation, args, out_result, lan_ns, cluster->deadline_ns);
    uint64_t deadline_ns =
        manage_send_within(at, &request, out_result, lan_ns, cluster->deadline_ns);
    json_t *answer = manage_take_json(out_result, deadline_ns);
    if (out_result->status == -SKEIN_EUNKNOWN) /* manage_ask maps this error likewise */
        out_result->status = -SKEIN_ETIMEDOUT;
    if (!refuses_to_forward(out_result))
        return answer;
    cluster->route = CLUSTER_ROUTE_REFERRED;
    return manage_ask_within(at, operation, args, out_result, lan_ns, cluster->deadline_ns);
}

bool
cluster_keeps_waiting(struct cluster *cluster, unsigned kinds)
{
    manage_follow(&cluster->wait, kinds);
    uint64_t until_ns = cluster->wait.deadline_ns, timeout_ns = cluster->options.timeout_ns;
    /* Extend the default timeout if the nodes are far apart, because steps that report no progress
     * may then outlast it. */
    if (!flags_was_given("timeout-ms") && skein_deadline_in(timeout_ns / 2) > until_ns)
        until_ns += patience_ask_ns(cluster->leader_at, timeout_ns) - timeout_ns;
    if (until_ns > cluster->deadline_ns)
        cluster->deadline_ns = until_ns;
    return skein_now_ns() < cluster->deadline_ns;
}

void
cluster_tell(struct cluster *cluster, const char *note)
{
    if (cluster->options.json || !tell_is_due(&cluster->tell, note, skein_now_ns()))
        return;
    progress_bar_clear(&cluster->wait.bar);
    fprintf(stderr, "skein cluster: %s\n", note);
}

json_t *
cluster_members(struct cluster *cluster, uint32_t at)
{
    struct manage_result result;
    return cluster_ask(cluster, at, "list-members", NULL, &result, 0);
}

/* Asks the tour's current node, and has it forward the request only if no node in --connect leads.
 * Each attempt tries the direct route first, because a SKEIN subcommand needs fewer rights than the
 * forwarding command SKEIN API, and works with every release. */
static json_t *
ask_or_forward(struct cluster *cluster, const struct tour *tour, struct manage_result *out_result)
{
    const char *operation = cluster->operation->name;
    if (cluster->route == CLUSTER_ROUTE_FORWARDED)
        cluster->route = CLUSTER_ROUTE_DIRECT;
    json_t *answer = cluster_ask(cluster, tour->at, operation, cluster->args, out_result,
                                 cluster_forwards(cluster) ? FORWARD_NS : 0);
    bool has_asked_all = tour->round_count > 0 || tour_ends_round(tour);
    if (!has_asked_all || strcmp(out_result->code, "not_leader") != 0)
        return answer;
    cluster_miss_leader(cluster, tour->at);
    if (cluster->route != CLUSTER_ROUTE_FORWARDED)
        return NULL;
    /* Forward only if the node reaches a leader now. During an election it would hold the request,
     * although a node in --connect may win and could be asked directly. */
    json_t *view = cluster_members(cluster, tour->at);
    int64_t leader = admin_integer(view, "leader");
    bool reaches_leader = leader && leader == admin_integer(view, "node");
    json_decref(view);
    if (reaches_leader)
        return cluster_ask(cluster, tour->at, operation, cluster->args, out_result, FORWARD_NS);
    /* The leader may be too old to accept a forwarded request, so connect to it directly. */
    if (leader)
        (void)cluster_add_leader(cluster, tour->at);
    return NULL;
}

json_t *
cluster_ask_leader(struct cluster *cluster, struct manage_result *out_result)
{
    const struct nodes *nodes = &cluster->options.nodes;
    char last_word[sizeof(out_result->why)] = ""; /* the last error that a node has sent */
    struct tour tour = tour_begin(nodes, 0, cluster->deadline_ns);
    bool denied;
    do {
        json_t *answer = ask_or_forward(cluster, &tour, out_result);
        int status = out_result->status;
        bool is_busy = cluster->options.wait && strcmp(out_result->code, "change_running") == 0;
        if (status > 0 && status < 500 && !is_busy) {
            cluster->leader_at = tour.at;
            return answer;
        }
        if (status > 0)
            snprintf(last_word, sizeof(last_word), "%s", out_result->why);
        cluster->reached |= status > 0;
        cluster->may_have_begun |= status == 504 || status == -SKEIN_ETIMEDOUT;
        denied = tour_ends_round(&tour) && nodes_denied() && !cluster->reached;
    } while (!denied && tour_next(&tour));
    if (denied || cluster->reached)
        out_result->status = denied ? -EACCES : -SKEIN_ENOLEADER;
    fprintf(stderr, "skein cluster: no leader answers at --connect (%s)\n",
            nodes_error_text(out_result->status));
    if (last_word[0])
        fprintf(stderr, "  the last node said: %s\n", last_word);
    if (last_word[0] && cluster->route == CLUSTER_ROUTE_REFERRED)
        fprintf(stderr, "  if another node is the leader, add its address to --connect\n");
    return NULL;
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
