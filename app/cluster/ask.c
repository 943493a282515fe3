/* SPDX-License-Identifier: Apache-2.0 */
/* Asking nodes, on whichever path --connect names. */
#include <errno.h>
#include <stdio.h>

#include "app/cluster/cluster.h"
#include "replica/membership/relays.h"
#include "skein/shard.h"

#define ASK_NS (2000 * MS_NS)
/* Over HTTP and QUIC, the node itself waits for the leader, and for a removal to end. */
#define FORWARD_NS (15000 * MS_NS)

static uint64_t
deadline_in(const struct cluster *cluster, uint64_t timeout_ns)
{
    uint64_t deadline_ns = skein_deadline_in(timeout_ns);
    return deadline_ns < cluster->deadline_ns ? deadline_ns : cluster->deadline_ns;
}

/* Whether @view is a follower's, in a cluster that has a member without an address. */
static bool
follows_across_nats(const json_t *view)
{
    int64_t leader = admin_integer(view, "leader");
    if (leader == 0 || leader == admin_integer(view, "node"))
        return false;
    cluster_for_each (member, view, "members")
        if (cluster_field_is(member, "address", REPLICA_PLACE_RELAY))
            return true;
    return false;
}

/* A node runs a SKEIN command itself, and leaves it to the tool to find the leader. Across NATs the
 * tool cannot reach the leader's client port, so it repeats the request as SKEIN API, which the
 * follower forwards. */
static bool
needs_forwarding(struct cluster *cluster, uint32_t at, const char *operation, const json_t *answer,
                 const struct manage_result *result)
{
    struct manage_result ignored;
    if (cluster->options.nodes.path != NODES_RESP)
        return false;
    if (strcmp(operation, "list-members") == 0)
        return follows_across_nats(answer);
    if (strcmp(result->code, "not_leader") != 0)
        return false;
    json_t *view = manage_ask(at, "list-members", NULL, &ignored, deadline_in(cluster, ASK_NS));
    bool follows = follows_across_nats(view);
    json_decref(view);
    return follows;
}

json_t *
cluster_ask(struct cluster *cluster, uint32_t at, const char *operation, json_t *args,
            struct manage_result *out_result, uint64_t timeout_ns)
{
    uint64_t deadline_ns = deadline_in(cluster, timeout_ns ? timeout_ns : ASK_NS);
    json_t *own = manage_ask(at, operation, args, out_result, deadline_ns);
    if (!needs_forwarding(cluster, at, operation, own, out_result))
        return own;
    const struct admin_request request = {admin_operation_find(operation), args};
    struct manage_result result;
    deadline_ns = deadline_in(cluster, own ? ASK_NS : FORWARD_NS);
    manage_send_to(at, &request, &result, deadline_ns);
    json_t *forwarded = manage_take_json(&result, deadline_ns);
    /* A user who may not run SKEIN API can still reach a leader that --connect lists. */
    if (!forwarded && (own || result.status == 403))
        return own;
    json_decref(own);
    if (result.status == -SKEIN_EUNKNOWN) /* as manage_ask reports it */
        result.status = -SKEIN_ETIMEDOUT;
    *out_result = result;
    return forwarded;
}

bool
cluster_keeps_waiting(struct cluster *cluster, unsigned kinds)
{
    manage_follow(&cluster->wait, kinds);
    if (cluster->wait.deadline_ns > cluster->deadline_ns)
        cluster->deadline_ns = cluster->wait.deadline_ns;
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

bool
cluster_is_witness(struct cluster *cluster, uint32_t at)
{
    struct manage_result result;
    json_t *view = manage_ask(at, "list-members", NULL, &result, skein_deadline_in(ASK_NS));
    bool is_witness = result.status == NODES_EWITNESS || strcmp(result.code, "witness") == 0;
    cluster_for_each (member, view, "members")
        is_witness |= admin_integer(member, "node") == admin_integer(view, "node") &&
                      cluster_field_is(member, "role", "witness");
    json_decref(view);
    return is_witness;
}

/* A node runs a SKEIN command itself, so the leader that it names is asked as well. With TLS that
 * address may be the plaintext port. */
static void
learn_leader(struct cluster *cluster, uint32_t at)
{
    struct nodes *nodes = &cluster->options.nodes;
    struct bytes info = {0};
    char addr[SKEIN_DNS_NAME_BYTES + 8];
    if (nodes->path != NODES_RESP || nodes->access.tls ||
        nodes_info(&nodes->list[at], &info, skein_deadline_in(ASK_NS)) < 0)
        return;
    if (nodes_text(info, "leader_addr", addr, sizeof(addr))[0])
        nodes_extend(nodes, addr);
    bytes_unref(&info);
}

json_t *
cluster_ask_leader(struct cluster *cluster, struct manage_result *out_result)
{
    const struct nodes *nodes = &cluster->options.nodes;
    char last_word[sizeof(out_result->why)] = ""; /* of a node that has answered */
    struct tour tour = tour_begin(nodes, 0, cluster->deadline_ns);
    bool denied;
    do {
        json_t *answer = cluster_ask(cluster, tour.at, cluster->operation->name, cluster->args,
                                     out_result, nodes->path == NODES_RESP ? 0 : FORWARD_NS);
        int status = out_result->status;
        bool is_busy = cluster->options.wait && strcmp(out_result->code, "change_running") == 0;
        if (status > 0 && status < 500 && !is_busy) {
            cluster->leader_at = tour.at;
            return answer;
        }
        /* Only after one round, in which a listed leader would have answered. */
        if (tour.round_count > 0 && strcmp(out_result->code, "not_leader") == 0)
            learn_leader(cluster, tour.at);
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
    if (last_word[0] && nodes->path == NODES_RESP)
        fprintf(stderr, "  if a node leads, add its address to --connect\n");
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
