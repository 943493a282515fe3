/* SPDX-License-Identifier: Apache-2.0 */
/* The partitions' side of the mesh: their messages, and the admission of other nodes. */
#include "cluster/partition/internal.h"
#include "cluster/partition/timeouts.h"
#include "obs/log.h"
#include "peer/durations.h"
#include "peer/liveness/peer_table.h"
#include "peer/previous/previous.h"
#include "replica/replica.h"
#include "replica/wire/bulk.h"
#include "replica/wire/envelope.h"

#define SINCE_BYTES 4u

/* ---- messages ---- */

static struct part_replica *
part_replica_of(struct replica_link *link)
{
    return BASE_CONTAINER_OF(link, struct part_replica, peers);
}

static int
link_start(struct replica_link *link, const struct replica_link_handler *handler)
{
    part_replica_of(link)->handler = handler;
    return 0;
}

static void
link_stop(struct replica_link *link)
{
    part_replica_of(link)->handler = NULL;
}

static bool
link_connected(struct replica_link *link, uint32_t node)
{
    return mesh_connected(part_replica_of(link)->shard, node);
}

static int
link_put(struct part_replica *part_replica, uint32_t node, struct bytes message,
         enum mesh_urgency urgency)
{
    struct peer_head head = {MESH_RAFT, part_replica->shard->node, part_replica->lane,
                             part_replica->id};
    uint8_t since[SINCE_BYTES];
    wire_store(since, part_replica->since, sizeof since);
    if (!mesh_connected(part_replica->shard, node))
        return -SKEIN_EAGAIN;
    return peer_mesh_send(&part_replica->shard->mesh, node, &head,
                          bytes_borrow(since, sizeof since), message, urgency);
}

static int
link_send(struct replica_link *link, uint32_t node, struct bytes message)
{
    struct part_replica *part_replica = part_replica_of(link);
    /* Bulk messages are not paced on a LAN, because clients' calls share the connection and would
     * have to wait. */
    bool is_paced = peer_table_round_trip_ns(part_replica->shard->mesh.table, node) >=
                        PEER_NEAR_ROUND_TRIP_NS &&
                    bulk_is_message(message);
    return link_put(part_replica, node, message, is_paced ? MESH_BULK : MESH_IN_TURN);
}

static int
link_send_ahead(struct replica_link *link, uint32_t node, struct bytes message)
{
    return link_put(part_replica_of(link), node, message, MESH_AHEAD);
}

const struct replica_link_ops mesh_link_ops = {.name = "mesh",
                                               .copies = true,
                                               .start = link_start,
                                               .send = link_send,
                                               .send_ahead = link_send_ahead,
                                               .connected = link_connected,
                                               .stop = link_stop};

static void
give_to_part_replica(struct part_replica *part_replica, uint32_t from, struct bytes message)
{
    if (!part_replica || !part_replica->handler || message.count <= SINCE_BYTES)
        return;
    uint32_t since = (uint32_t)wire_load(message.data, SINCE_BYTES);
    message.data += SINCE_BYTES;
    message.count -= SINCE_BYTES;
    /* Drop a bootstrap message if its sender's replica is older than the replica that the map lists
     * for that node. A node with a stale map may still run a replica that it is going to delete,
     * and that replica must not be admitted in place of the listed replica. */
    struct partition *partition =
        message.data[0] == ENVELOPE_BOOTSTRAP
            ? partition_map_find(part_replica->shard->map, part_replica->id)
            : NULL;
    const struct partition_holder *holder = partition ? partition_holder(partition, from) : NULL;
    if (!holder || holder->since <= since)
        part_replica->handler->on_message(part_replica->handler->owner, from, message);
}

static void
take(void *owner, const struct peer_head *head, struct bytes message)
{
    struct partition_shard *shard = owner;
    if (head->subject >= PREVIOUS_CALL_SUBJECT_MIN && shard->index == 0 &&
        previous_call_take(shard->peers->node, head, message))
        return;
    if (head->type == MESH_CALL || head->type == MESH_PACKED_CALL) {
        serve_on_call(shard, head, message);
    } else if (head->type == MESH_REPLY) {
        call_on_reply(shard, head, message);
    } else if (head->type == MESH_WORKING) {
        call_on_working(shard, head, message);
    } else if (head->type == MESH_PIECE) {
        call_on_piece(shard, head, message);
    } else if (head->type == MESH_YIELD) {
        admission_on_yield(shard, head->from);
    } else if (head->type == MESH_RAFT) {
        give_to_part_replica(part_replica_find(shard, head->subject), head->from, message);
    }
}

static void
on_lost(void *owner, uint32_t node, bool was_dialled)
{
    struct partition_shard *shard = owner;
    call_on_lost(shard, node);
    if (!was_dialled)
        return;
    list_for_each (link, &shard->part_replicas) {
        struct part_replica *part_replica = LIST_ENTRY(link, struct part_replica, link);
        if (part_replica->handler)
            part_replica->handler->on_lost(part_replica->handler->owner, node);
    }
}

static void
on_down(void *owner, uint32_t node)
{
    list_for_each (link, &((struct partition_shard *)owner)->part_replicas) {
        struct part_replica *part_replica = LIST_ENTRY(link, struct part_replica, link);
        if (part_replica->handler)
            part_replica->handler->on_down(part_replica->handler->owner, node);
    }
}

/* ---- admission ---- */

bool
mesh_uses_seeds(const struct partition_shard *shard)
{
    const struct partition_host *host = shard->host;
    if (host->options.root)
        return false;
    return !shard->map || (shard->index == 0 && host->admission.has_old_map);
}

static uint64_t
cluster_id(void *owner)
{
    const struct partition_shard *shard = owner;
    return shard->map ? shard->map->id : 0;
}

/* Returns why the applicant may not connect, or NULL. */
static const char *
objection(struct partition_shard *shard, const struct mesh_applicant *applicant)
{
    const struct partition_options *options = &shard->host->options;
    struct peer_table *table = shard->mesh.table;
    struct replica_peer peer;
    if (shard->map && applicant->cluster_id && applicant->cluster_id != shard->map->id)
        return "it belongs to another cluster";
    if (peer_table_listing(table, PEER_CLUSTER, applicant->node, &peer)) {
        bool is_admitted = !peer_table_is_keyed(table, &peer) ||
                           peer_table_has_key(table, PEER_CLUSTER, peer.node, applicant->key);
        return is_admitted ? NULL : "its key is not the listed one";
    }
    if (shard->map && partition_map_node(shard->map, applicant->node))
        return "it was removed";
    bool is_admitted = options->hooks->admit &&
                       replica_key_is_set(applicant->key) == (options->key != NULL) &&
                       options->hooks->admit(options->owner, applicant->node, applicant->key);
    return is_admitted ? NULL : "the partition map does not list it";
}

/* Whether this node is the root's leader, and the dialler's @map_id shows that it belongs to
 * another cluster. Only the leader makes that judgement, because only the leader knows for sure
 * that its own cluster is serving, and whether that cluster has a map. */
static bool
leads_other_cluster(const struct partition_shard *shard, uint64_t map_id)
{
    struct replica *root = shard->index == 0 ? shard->host->options.root : NULL;
    if (!root || !map_id || !replica_leads(root))
        return false;
    return shard->map ? map_id != shard->map->id : fence_map(root, NULL) == 0;
}

static enum link_verdict
admit(void *owner, struct mesh_applicant *applicant)
{
    struct partition_shard *shard = owner;
    bool is_foreign = applicant->is_new && leads_other_cluster(shard, applicant->cluster_id);
    const char *why = is_foreign ? "it belongs to another cluster" : objection(shard, applicant);
    if (!why)
        return LINK_WELCOME;
    /* Do not warn without a map, because this node is then the one that is out of date. */
    if (applicant->is_new)
        obs_log(shard->map || is_foreign ? OBS_WARN : OBS_DEBUG, "partition", "connection refused",
                "node=%u from=%u why=\"%s\"", shard->node, applicant->node, why);
    if (is_foreign)
        return LINK_OTHER_CLUSTER;
    if (shard->map && applicant->cluster_id == shard->map->id &&
        !peer_table_listing(shard->mesh.table, PEER_CLUSTER, applicant->node, NULL))
        applicant->epoch = shard->map->epoch;
    return LINK_WRONG_NODE;
}

static void
on_refusal(void *owner, uint32_t node, enum link_verdict verdict, uint32_t epoch)
{
    if (verdict == LINK_OTHER_CLUSTER)
        admission_on_foreign(owner, node);
    else
        admission_on_refusal(owner, epoch);
}

/* ---- the mesh's owner ---- */

/* Without a map, members can do without the mesh, and the root's link logs its own warnings. */
static bool
needs_connections(void *owner)
{
    const struct partition_shard *shard = owner;
    return shard->map || !shard->host->options.root;
}

static struct timeouts
timeouts(void *owner)
{
    return partition_timeouts(owner);
}

static struct peer_path
path_to(void *owner, uint32_t node)
{
    return partition_peer_path(owner, node);
}

static void
handle_types(struct partition_shard *shard, peer_handler *handler)
{
    for (unsigned type = 0; type < MESH_TYPE_END; type++)
        if (type != PEER_TYPE_PLACE)
            peer_handle(shard->peers, (uint8_t)type, handler, shard);
}

int
mesh_init(struct partition_shard *shard)
{
    static const struct mesh_owner_ops ops = {.cluster_id = cluster_id,
                                              .timeouts = timeouts,
                                              .admit = admit,
                                              .on_refusal = on_refusal,
                                              .on_lost = on_lost,
                                              .on_down = on_down,
                                              .needs_connections = needs_connections,
                                              .path_to = path_to,
                                              .posted_types = 1u << MESH_CALL | 1u << MESH_REPLY};
    int rc = peer_mesh_init(&shard->mesh, shard->peers, &ops, shard);
    shard->mesh.place = shard->host->options.self.peer;
    handle_types(shard, take);
    return rc;
}

void
mesh_stop(struct partition_shard *shard)
{
    handle_types(shard, NULL);
    peer_mesh_stop(&shard->mesh);
}
