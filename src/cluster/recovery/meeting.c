/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Nodes of two clusters that gossip with each other never dial each other's Raft ports, so the
 * claims of replica/peer/foreign_cluster.h travel in direct packets: u16 node | claim. Tags only
 * say whom to send them to, because gossip passes a record on for some time after its node has
 * died.
 */
#include "cluster/gossip/discovery/discovery.h"
#include "cluster/gossip/formation/formation.h"
#include "cluster/recovery/internal.h"
#include "net/addr.h"
#include "obs/log.h"
#include "replica/peer/claim.h"

#define CLAIM_NS (SECOND_NS / 2)
#define REMIND_NS (10 * SECOND_NS)

static bool
is_foreign(const struct reconciler *reconciler, const struct profile *profile)
{
    return profile->member.state <= SKEIN_CLUSTER_SUSPECT &&
           cluster_id_is_set(profile->cluster_id) &&
           memcmp(profile->cluster_id, reconciler->cluster_id, CLUSTER_ID_BYTES) != 0;
}

/* Of several nodes that were restored at once, the one with the lowest cluster id starts. */
static bool
find_earlier(const struct reconciler *reconciler, struct profile *out_profile)
{
    const struct gossip *gossip = reconciler->cluster->gossip;
    for (uint32_t i = 1; i < gossip_count(gossip); i++) {
        profile_read(gossip_at(gossip, i), out_profile);
        /* The nodes of a cluster that this one replaces yield as soon as it runs. */
        if (cluster_id_replaces(reconciler->cluster_id, out_profile->cluster_id))
            continue;
        if (out_profile->stage == STAGE_MEMBER && gossip_is_live(gossip_at(gossip, i)))
            return true;
        if (is_foreign(reconciler, out_profile) &&
            memcmp(out_profile->cluster_id, reconciler->cluster_id, CLUSTER_ID_BYTES) < 0)
            return true;
    }
    return false;
}

bool
meeting_first_assignment(struct reconciler *reconciler, struct assignment *out_assignment)
{
    struct first_node *first = &reconciler->first;
    const struct skein_public_key *key = &reconciler->cluster->key.public_key;
    struct profile profile;
    char addr[NET_ADDR_TEXT_BYTES];
    uint64_t now_ns = skein_now_ns();
    if (!reconciler->cluster->self.formed ||
        !discovery_has_looked(reconciler->cluster->discovery) ||
        now_ns < first->opened_ns + FORMATION_SETTLE_NS)
        return false;
    if (find_earlier(reconciler, &profile)) {
        if (first->logged_ns && now_ns < first->logged_ns + REMIND_NS)
            return false;
        first->logged_ns = now_ns;
        obs_log(OBS_ERROR, "cluster",
                "this directory would start a new cluster, but another cluster is already running",
                "addr=%s fix=\"restore or init one node only, and empty the data directories of "
                "all others; or empty this one to join that cluster\"",
                net_addr_format(&profile.member.addr, addr));
        return false;
    }
    if (!profile_find(reconciler, key, &profile))
        return false; /* it does not know its address yet */
    *out_assignment = (struct assignment){.kind = ASSIGNMENT_FOUNDER, .node = first->node};
    return roster_put(
        &out_assignment->roster,
        &(struct replica_peer){.node = first->node, .addr = profile.peer_addr, .key = *key});
}

/*
 * A member that has fallen silent may return with an empty directory, and must hear of this cluster
 * before it founds another. Raft notices the silence seconds before gossip does.
 */
static void
look_for_emptied_members(struct reconciler *reconciler)
{
    struct skein_public_key keys[REPLICA_NODES_MAX];
    uint32_t count = replica_silent_members(reconciler->replica, keys, BASE_COUNT_OF(keys));
    bool doubts_gossip = false;
    for (uint32_t i = 0; i < count; i++) {
        const struct gossip_node *member = gossip_find(reconciler->cluster->gossip, &keys[i]);
        doubts_gossip |= member && member->state == GOSSIP_ALIVE;
    }
    if (count > 0)
        discovery_hurry(reconciler->cluster->discovery, doubts_gossip);
}

void
meeting_turn(struct reconciler *reconciler)
{
    const struct gossip *gossip = reconciler->cluster->gossip;
    struct wire_writer out = {0};
    struct link_claim claim;
    if (skein_now_ns() < reconciler->next_claim_ns || !cluster_id_is_set(reconciler->cluster_id))
        return;
    reconciler->next_claim_ns = skein_deadline_in(CLAIM_NS);
    look_for_emptied_members(reconciler);
    replica_claim(reconciler->replica, &claim);
    wire_put_u16(&out, (uint16_t)reconciler->assignment.node);
    link_claim_encode(&out, &claim);
    for (uint32_t i = 1; i < gossip_count(gossip); i++) {
        struct profile profile;
        profile_read(gossip_at(gossip, i), &profile);
        if (is_foreign(reconciler, &profile))
            cluster_send_direct(reconciler->cluster, &profile.member.id, CLUSTER_TOPIC_CLAIM,
                                bytes_borrow(out.data, out.count));
    }
    wire_writer_deinit(&out);
}

void
meeting_on_claim(struct reconciler *reconciler, struct bytes data)
{
    struct wire_reader in = wire_reader_of(data.data, data.count);
    struct link_claim claim;
    uint32_t node = wire_get_u16(&in);
    link_claim_decode(&in, &claim);
    if (!in.failed && node && reconciler->replica)
        replica_on_claim(reconciler->replica, node, &claim);
}
