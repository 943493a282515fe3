/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the leader's address through a node that does not forward requests. A witness never
 * forwards, because it knows no users and so cannot authorize the caller.
 *
 * The address that a node names is only a hint. Behind a tunnel or a NAT it may lead to another
 * cluster, so the node that answers there must have the same cluster id.
 */
#include <stdio.h>
#include <stdlib.h>

#include "app/cluster/cluster.h"
#include "base/text/host_port.h"
#include "skein/shard.h"

#define ASK_NS (2 * SECOND_NS)
#define ELECTION_NS (10 * SECOND_NS)
#define PAUSE_NS (100 * MS_NS)

struct referral {
    char cluster_id[40];
    char address[512]; /* as --connect takes it; empty if it is not known */
};

/* The deadline after @timeout_ns, capped so that half of the remaining time is left for the action
 * itself. */
static uint64_t
deadline_in(const struct cluster *cluster, uint64_t timeout_ns)
{
    uint64_t now_ns = skein_now_ns();
    uint64_t half_ns = cluster->deadline_ns > now_ns ? (cluster->deadline_ns - now_ns) / 2 : 0;
    return now_ns + (timeout_ns < half_ns ? timeout_ns : half_ns);
}

/* Asks one node. Unlike manage_ask, it prints nothing if permission is denied, because the action
 * reports that later. */
static json_t *
ask(struct cluster *cluster, uint32_t at, const char *operation, struct manage_result *out_result)
{
    const struct admin_request request = {admin_operation_find(operation), .own_syntax = true};
    uint64_t deadline_ns =
        manage_send_within(at, &request, out_result, ASK_NS, deadline_in(cluster, SKEIN_NEVER));
    return manage_take_json(out_result, deadline_ns);
}

static struct referral
ask_client_port(struct cluster *cluster, uint32_t at)
{
    const struct nodes *nodes = nodes_in_use();
    struct referral referral = {0};
    struct bytes info;
    if (nodes_probe_info(&nodes->list[at], &info, deadline_in(cluster, patience_ns(ASK_NS))) < 0)
        return referral;
    nodes_text(info, "cluster_id", referral.cluster_id, sizeof(referral.cluster_id));
    nodes_text(info, "leader_addr", referral.address, SKEIN_DNS_NAME_BYTES + 8);
    /* With TLS, the leader's address may name its plaintext port. If that is the same number as
     * this node's plaintext port, assume that the TLS ports are the same too. */
    struct host_port parts = host_port_split(referral.address);
    if (parts.port >= 0 && nodes->access.tls &&
        (uint64_t)parts.port == nodes_number(info, "tcp_port"))
        snprintf(referral.address + parts.written.count, sizeof(":65535"), ":%u",
                 nodes->list[at].port);
    bytes_unref(&info);
    return referral;
}

static struct referral
ask_referral(struct cluster *cluster, uint32_t at)
{
    enum nodes_path path = nodes_in_use()->path;
    struct referral referral = {0};
    struct manage_result result;
    if (path == NODES_RESP)
        return ask_client_port(cluster, at);
    /* Over QUIC a caller logs in with a key, which a witness cannot check. */
    if (path == NODES_QUIC)
        return referral;
    json_t *view = ask(cluster, at, "get-cluster", &result);
    snprintf(referral.cluster_id, sizeof(referral.cluster_id), "%s", admin_text(view, "id"));
    cluster_for_each (member, view, "members")
        if (admin_integer(member, "node") == admin_integer(view, "leader"))
            snprintf(referral.address, sizeof(referral.address), "%s", admin_text(member, "url"));
    json_decref(view);
    return referral;
}

int
cluster_add_leader(struct cluster *cluster, uint32_t at)
{
    struct nodes *nodes = nodes_in_use();
    const uint32_t count = nodes->count;
    const struct referral referral = ask_referral(cluster, at);
    if (!referral.cluster_id[0])
        return -SKEIN_ENOTFOUND;
    if (!referral.address[0])
        return -SKEIN_ENOLEADER;
    nodes_extend(nodes, referral.address);
    if (nodes->count == count + 1 &&
        strcmp(ask_referral(cluster, count).cluster_id, referral.cluster_id) == 0)
        return 0;
    nodes->count = count;
    return -SKEIN_ENOTFOUND;
}

bool
cluster_is_witness(struct cluster *cluster, uint32_t at)
{
    struct manage_result result;
    /* Over HTTP and QUIC, use get-cluster, because the leader would answer list-members. */
    bool is_resp = nodes_in_use()->path == NODES_RESP;
    json_t *view = ask(cluster, at, is_resp ? "list-members" : "get-cluster", &result);
    bool is_witness = result.status == NODES_EWITNESS || strcmp(result.code, "witness") == 0;
    cluster_for_each (member, view, "members")
        is_witness |= admin_integer(member, "node") == admin_integer(view, "node") &&
                      cluster_field_is(member, "role", "witness");
    json_decref(view);
    return is_witness;
}

bool
cluster_leave_witness(struct cluster *cluster)
{
    struct nodes *nodes = nodes_in_use();
    if (nodes->count != 1 || !cluster_is_witness(cluster, 0))
        return true;
    bool reads = strcmp(cluster->operation->method, "GET") == 0;
    uint64_t until_ns = deadline_in(cluster, patience_ns(reads ? ASK_NS : ELECTION_NS));
    int rc;
    while ((rc = cluster_add_leader(cluster, 0)) == -SKEIN_ENOLEADER && skein_now_ns() < until_ns &&
           skein_sleep(skein_deadline_in(PAUSE_NS)) == 0)
        continue;
    if (rc < 0)
        return reads;
    nodes->list[0] = nodes->list[1];
    memcpy(nodes->hosts[0], nodes->hosts[1], sizeof(nodes->hosts[0]));
    nodes->count = 1;
    return true;
}
