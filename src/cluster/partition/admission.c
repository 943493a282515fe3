/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides whether this node may serve requests with its saved map. While the node was offline, it
 * may have been removed and its partitions recovered on other nodes. Its old replicas would then
 * serve stale data.
 *
 *   starts with a saved map --> UNCONFIRMED --the root answers, or is silent for 3 s--> SERVING
 *   a node with a newer map refuses it --> REMOVED --the root answers after all--> SERVING
 *
 * REMOVED is kept in a file, so that it also holds after a restart without a network. For a data
 * node it is final until that restart, because the process is about to exit.
 *
 * A data node cannot detect another cluster through Raft, as a member does
 * (replica/peer/foreign_cluster.h). It therefore also fails when the members report that they yield
 * to another cluster, or when another cluster has taken their place.
 */
#include <stdio.h>

#include "cluster/partition/internal.h"
#include "cluster/partition/timeouts.h"
#include "disk/smallfile.h"
#include "obs/log.h"
#include "peer/conn/link_relay.h"
#include "replica/membership/roster.h"
#include "replica/peer/claim.h"
#include "skein/file.h"

#define FILE_NAME "removed"
#define FILE_VERSION 1
#define PAUSE_NS (20 * MS_NS)

static const char magic[8] = {'S', 'K', 'E', 'I', 'N', 'O', 'U', 'T'};

static const char *
file_path(const struct partition_host *host, char out[4096])
{
    snprintf(out, 4096, "%.4000s/" FILE_NAME, host->data_dir);
    return out;
}

void
admission_load(struct partition_host *host)
{
    char path[4096];
    struct skein_stat stat;
    host->admission.is_stored = skein_file_stat(file_path(host, path), &stat) == 0;
    host->admission.has_old_map = true;
    atomic_store(&host->admission.state,
                 host->admission.is_stored ? PARTITION_REMOVED : PARTITION_UNCONFIRMED);
}

void
admission_on_refusal(struct partition_shard *shard, uint32_t epoch)
{
    struct node_admission *admission = &shard->host->admission;
    /* A refusal proves nothing if the other node's map is not newer, or if this node has yet to be
     * added. Only shard 0 acts on it, because that shard keeps dialling the root. */
    if (shard->index != 0 || !shard->map || epoch <= shard->map->epoch ||
        !partition_map_node(shard->map, shard->node))
        return;
    admission->refusal_count++;
    if (epoch > admission->refusal_epoch)
        admission->refusal_epoch = epoch;
    atomic_store(&admission->state, PARTITION_REMOVED);
    skein_wake_all(&admission->refused);
}

/*
 * Adds details to a relay's refusal of a key that the relay's map does not list: the map's id (u64)
 * and epoch (u32). A removed data node needs them, because it may reach no other node that could
 * tell it of its removal.
 */
static void
explain_relay_refusal(void *owner, uint8_t out_details[LINK_REFUSAL_DETAILS_BYTES])
{
    const struct partition_host *host = owner;
    const struct partition_map *map = host->shards[0]->map;
    if (!map)
        return;
    wire_store(out_details, map->id, 8);
    wire_store(out_details + 8, map->epoch, 4);
}

static const struct partition_node *
node_with_key(const struct partition_map *map, const struct skein_public_key *key)
{
    for (uint32_t i = 0; i < map->node_count; i++)
        if (skein_public_key_equal(&map->nodes[i].peer.key, key))
            return &map->nodes[i];
    return NULL;
}

/* Treats a relay's refusal as a removal only if the relay is a member and this node's own map lists
 * its key. A node whose new key has yet to be attached is refused too, but has not been removed. */
static void
on_relay_refusal(void *owner, const struct skein_public_key *relay,
                 const uint8_t details[LINK_REFUSAL_DETAILS_BYTES])
{
    struct partition_host *host = owner;
    struct partition_shard *shard = host->shards[0];
    if (host->options.root || !shard->map || wire_load(details, 8) != shard->map->id)
        return;
    const struct partition_node *member = node_with_key(shard->map, relay);
    const struct partition_node *self = node_with_key(shard->map, &host->key.public_key);
    if (member && (member->flags & PARTITION_NODE_ROOT) && self && self->peer.node == shard->node)
        admission_on_refusal(shard, (uint32_t)wire_load(details + 8, 4));
}

bool
partition_is_removed(const struct partition_shard *shard)
{
    return atomic_load(&shard->host->admission.state) == PARTITION_REMOVED;
}

bool
admission_has_ended(struct partition_host *host)
{
    int failure = atomic_load(&host->failure);
    return !host->options.root && (failure == -SKEIN_EREMOVED || failure == -SKEIN_EIDENTITY);
}

/*
 * Fails the node, and also stops its agent from polling, because the process may run on for
 * seconds. If the node were attached again meanwhile, a poll would offer its storage. The node
 * would then get new replicas, whose votes would be lost when it exits.
 */
static void
end(struct partition_host *host, int code, const char *why)
{
    skein_assert(!host->options.root && skein_shard_index() == 0);
    partition_fail(host, code, why);
    skein_scope_cancel(&host->agent);
}

/* ---- other clusters, and other processes as this node ---- */

static bool
is_member(const struct partition_shard *shard, uint32_t node)
{
    const struct partition_node *listed = shard->map ? partition_map_node(shard->map, node) : NULL;
    return listed && (listed->flags & PARTITION_NODE_ROOT);
}

void
admission_on_foreign(struct partition_shard *shard, uint32_t node)
{
    struct partition_host *host = shard->host;
    struct node_admission *admission = &host->admission;
    uint64_t now_ns = skein_now_ns();
    char why[512];
    if (shard->index != 0 || host->options.root || !is_member(shard, node))
        return;
    if (!admission->foreign_since_ns ||
        now_ns - admission->foreign_ns > timeouts_ns(partition_timeouts(shard), TIMEOUT_FAILOVER))
        admission->foreign_since_ns = now_ns;
    admission->foreign_ns = now_ns;
    /* Wait before failing, because the other cluster may merely have the address of a lost member
     * while this node's root is still alive. */
    if (now_ns - admission->foreign_since_ns <
        timeouts_ns(partition_timeouts(shard), TIMEOUT_FAILOVER))
        return;
    snprintf(why, sizeof why,
             "node %u leads another cluster now, as after a restore, and the members of this data "
             "node's own cluster do not answer; its replicas are untouched. To join the new "
             "cluster, empty %.200s and attach this node",
             node, host->root_dir);
    end(host, -SKEIN_EIDENTITY, why);
}

void
admission_on_root(struct partition_host *host)
{
    host->admission.foreign_since_ns = 0;
}

void
admission_spread_yield(struct partition_host *host)
{
    struct partition_shard *shard = host->shards[0];
    struct peer_head head = {MESH_YIELD, shard->node, 0, PARTITION_DIRECTORY};
    /* A successor may have inherited the data nodes. If it has not, they learn that from its leader
     * (admission_on_foreign). */
    if (!shard->map || !replica_yields(host->options.root) ||
        replica_is_replaced(host->options.root))
        return;
    for (uint32_t i = 0; i < shard->map->node_count; i++)
        if (!(partition_node_at(shard->map, i)->flags &
              (PARTITION_NODE_ROOT | PARTITION_NODE_GONE)))
            (void)mesh_send(shard, shard->map->nodes[i].peer.node, &head, bytes_borrow("", 1),
                            (struct bytes){0}, false);
}

void
admission_on_yield(struct partition_shard *shard, uint32_t node)
{
    struct node_admission *admission = &shard->host->admission;
    if (shard->index != 0 || shard->host->options.root || !is_member(shard, node))
        return;
    admission->yields = true;
    atomic_store(&admission->state, PARTITION_UNCONFIRMED);
    skein_wake_all(&admission->refused);
}

/* Derives the cluster id from the map's id, which is all that a data node knows of its cluster. */
static void
id_of(const struct partition_map *map, uint8_t out_id[CLUSTER_ID_BYTES])
{
    wire_store(out_id, map->id, 8);
    wire_store(out_id + 8, 0, 8);
}

static void
yield(struct partition_host *host)
{
    uint8_t id[CLUSTER_ID_BYTES];
    char why[512];
    skein_assert(atomic_load(&host->admission.state) != PARTITION_SERVING);
    id_of(host->shards[0]->map, id);
    foreign_cluster_store_yield(host->root_dir, host->options.replica.node, id);
    foreign_cluster_explain_yield(host->root_dir, why);
    end(host, -SKEIN_EIDENTITY, why);
}

static int
explain_twin(const struct partition_host *host, const char *where, char out_why[512])
{
    snprintf(out_why, 512,
             "%.200s is a copy: node %u is running %s. Stop that process to "
             "move the node; to add a node, give it another number and an empty directory",
             host->root_dir, host->options.replica.node, where);
    return -SKEIN_EIDENTITY;
}

/* Called when a second process with this node's key is found late, because the two could not reach
 * each other when the second one started. */
static void
end_as_twin(void *arg)
{
    struct partition_host *host = arg;
    char why[512];
    snprintf(why, sizeof why,
             "another process uses the relay with the key of node %u: one of their data "
             "directories is a copy of the other, or two nodes were given one key. Keep only the "
             "process that served most recently",
             host->options.replica.node);
    end(host, -SKEIN_EIDENTITY, why);
}

int
admission_check(struct partition_host *host, const struct partition_map *map, char out_why[512])
{
    const struct partition_node *self = partition_map_node(map, host->options.replica.node);
    uint8_t id[CLUSTER_ID_BYTES];
    id_of(map, id);
    int rc = foreign_cluster_check_yield(host->root_dir, id, out_why);
    if (rc < 0 || !self)
        return rc;
    const struct replica_peer *given = &host->options.self.peer;
    if (!peer_same_place(&self->peer, given) &&
        peer_mesh_finds_twin(&host->shards[0]->mesh, &self->peer, map->id))
        return explain_twin(host, "at its former address", out_why);
    if ((replica_peer_needs_relay(&self->peer) || replica_peer_needs_relay(given)) &&
        link_relay_finds_twin(host->options.link, host->options.key))
        return explain_twin(host, "elsewhere, and answers through a relay", out_why);
    return 0;
}

/* ---- removal and confirmation ---- */

/*
 * Whether a map newer than the one that refused this node lists it again. The node may have been
 * attached again while this fiber waited for the root.
 */
static bool
is_listed_again(const struct partition_shard *shard)
{
    const struct partition_node *self = partition_map_node(shard->map, shard->node);
    return shard->map->epoch > shard->host->admission.refusal_epoch && self &&
           !(self->flags & PARTITION_NODE_GONE);
}

/*
 * Records on disk that the map no longer lists this node, and makes a data node exit. A member
 * keeps running, because it exits only when the root removes it, and it may be waiting to be added
 * again.
 */
static void
record_removal(struct partition_host *host)
{
    struct node_admission *admission = &host->admission;
    uint32_t node = host->options.replica.node;
    char why[512];
    if (!admission->is_stored) {
        obs_log(OBS_WARN, "partition", "the partition map no longer lists this node", "node=%u",
                node);
        admission->is_stored = true;
        int rc = smallfile_write(host->data_dir, FILE_NAME, magic, FILE_VERSION, "", 0);
        if (rc < 0 && rc != -SKEIN_ECANCELED)
            obs_log(OBS_WARN, "partition", "cannot record the removal", "node=%u error=%s", node,
                    skein_error_name(rc));
    }
    snprintf(why, sizeof why,
             "node %u was removed from the cluster, and its replicas are untouched; to use it "
             "again, attach it and start it",
             node);
    if (!host->options.root)
        end(host, -SKEIN_EREMOVED, why);
}

static void
confirm(struct partition_host *host, uint32_t refusal_count)
{
    struct node_admission *admission = &host->admission;
    char path[4096];
    /* Give the new map to all shards first, so that none serves by the old map. */
    agent_spread(host, host->shards[0]->map);
    if (admission->is_stored && skein_file_unlink(file_path(host, path), 0) == 0)
        (void)!skein_file_sync_directory(host->data_dir);
    admission->is_stored = admission->has_old_map = false;
    partition_list_nodes(host->shards[0]);
    if (admission->refusal_count == refusal_count && !admission->yields)
        atomic_store(&admission->state, PARTITION_SERVING);
}

void
admission_main(void *arg)
{
    static const struct link_mesh_refusals refusals = {explain_relay_refusal, on_relay_refusal};
    struct partition_host *host = arg;
    struct partition_shard *shard = host->shards[0];
    struct node_admission *admission = &host->admission;
    uint64_t begun_ns = skein_now_ns();
    uint32_t refusal_count = 0;
    link_relay_share_refusals(host->options.link, &refusals, host);
    if (!host->options.root)
        link_relay_watch_twin(host->options.link, end_as_twin, host);
    while (!skein_cancelled()) {
        struct partition_map *map = NULL;
        /*
         * Limit the wait for the root, because partitions must be able to serve while the root is
         * down. The deadline is recomputed on each pass, because it depends on round-trip times
         * that become known only while waiting.
         */
        uint64_t until_ns = begun_ns + timeouts_ns(partition_timeouts(shard), TIMEOUT_FAILOVER);
        if (admission->yields) {
            yield(host);
            return;
        }
        if (admission->refusal_count != refusal_count) {
            refusal_count = admission->refusal_count;
            if (!is_listed_again(shard))
                record_removal(host);
        }
        if (skein_cancelled())
            return;
        if (atomic_load(&admission->state) == PARTITION_SERVING && !admission->has_old_map) {
            (void)!skein_wait(&admission->refused, SKEIN_NEVER);
            continue;
        }
        /*
         * Dial all members now. Otherwise, a node that is itself a member would at first ask only
         * itself.
         */
        for (uint32_t i = 0; i < shard->map->node_count; i++)
            if (partition_node_at(shard->map, i)->flags & PARTITION_NODE_ROOT)
                (void)mesh_connected(shard, shard->map->nodes[i].peer.node);
        if (partition_read_map(shard, timeouts_deadline(partition_timeouts(shard), TIMEOUT_ANSWER),
                               &map) == 0) {
            partition_map_unref(map);
            confirm(host, refusal_count);
        } else if (atomic_load(&admission->state) == PARTITION_UNCONFIRMED &&
                   skein_now_ns() >= until_ns && !admission->yields &&
                   (!admission->foreign_ns ||
                    skein_now_ns() - admission->foreign_ns >
                        timeouts_ns(partition_timeouts(shard), TIMEOUT_FAILOVER))) {
            obs_log(OBS_WARN, "partition",
                    "the root Raft group does not answer; using the saved partition map",
                    "node=%u epoch=%u", shard->node, shard->map->epoch);
            atomic_store(&admission->state, PARTITION_SERVING);
        } else {
            (void)!skein_wait(
                &admission->refused,
                skein_deadline_in(skein_now_ns() < until_ns ? PAUSE_NS : 10 * PAUSE_NS));
        }
    }
}
