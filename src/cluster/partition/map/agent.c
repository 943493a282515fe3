/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How the map reaches a node. Each node keeps a poll open at the root's leader, which answers when
 * the map changes or after a second, and so also learns which nodes are up. Members of the root
 * also watch their own copy. The newest map is kept in a file, so that partitions start without the
 * root. An idle member of a quiet cluster rests between its polls.
 *
 *   poll:  u32 epoch | the node's description | u8 POLL_ flags | its measurements (load.h) |
 *          u8 election rank | u8 no leader has answered this process yet | its space (room.h)
 *   reply: u16 the root's leader | u8 REPLY_ flags | u16 count x u16 silent node |
 *          [u32 the root's edition] | a newer map, or a delta (delta.h)
 *
 * The leader refuses a poll that ends before the field "room" (available space), because it comes
 * from a release that is too old. That node then counts as down, and gets no replicas.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cluster/failure/detector.h"
#include "cluster/partition/split/delta.h"
#include "cluster/partition/internal.h"
#include "cluster/partition/map/directory.h"
#include "cluster/partition/replica/owner.h"
#include "cluster/partition/timeouts.h"
#include "cluster/partition/transport/attempt.h"
#include "core/housekeeping.h"
#include "disk/smallfile.h"
#include "obs/log.h"
#include "peer/durations.h"
#include "peer/previous/previous.h"
#include "peer/profile.h"
#include "peer/rotation.h"
#include "peer/shortage.h"
#include "replica/control.h"
#include "replica/edition.h"
#include "replica/inspect.h"
#include "replica/membership/relays.h"
#include "replica/membership/roster.h"
#include "replica/replica.h"
#include "skein/file.h"

#define FILE_NAME "map"
#define FILE_VERSION 1
#define HOLD_NS SECOND_NS
#define RETRY_NS (50 * MS_NS)
#define TURN_NS (100 * MS_NS)

enum { POLL_TAKES_DELTA = 1, POLL_TAKES_EDITION = 2 };
enum { REPLY_FROM_LEADER = 1, REPLY_HAS_EDITION = 2 };

static const char magic[8] = {'S', 'K', 'E', 'I', 'N', 'M', 'A', 'P'};

struct spreading {
    struct partition_host *host;
    struct bytes encoded;
};

static int64_t
install_here(void *arg)
{
    const struct spreading *spreading = arg;
    partition_install(spreading->host->shards[skein_shard_index()], spreading->encoded);
    return 0;
}

static void
keep(struct partition_host *host, struct bytes encoded)
{
    int rc = partition_make_dir(host);
    if (rc == 0)
        rc = smallfile_write(host->data_dir, FILE_NAME, magic, FILE_VERSION, encoded.data,
                             encoded.count);
    if (rc < 0 && rc != -SKEIN_ECANCELED)
        obs_log(OBS_WARN, "partition", "cannot save the partition map", "node=%u error=%s",
                host->options.replica.node, skein_error_name(rc));
}

/*
 * Gives a newer map to all shards. keep_main saves it to the file later, so that nothing waits for
 * the disk.
 */
static void
spread(struct partition_host *host, struct bytes encoded)
{
    struct spreading spreading = {host, bytes_borrow(encoded.data, encoded.count)};
    if (encoded.count > 0)
        partition_on_all(install_here, &spreading);
}

void
agent_spread(struct partition_host *host, const struct partition_map *map)
{
    struct wire_writer out = {0};
    partition_map_encode(&out, map);
    spread(host, bytes_borrow(out.data, out.count));
    wire_writer_deinit(&out);
}

static void
keep_main(void *arg)
{
    struct partition_host *host = arg;
    struct partition_shard *shard = host->shards[0];
    for (uint32_t kept = 0; !skein_cancelled();) {
        if (!shard->map || shard->map->epoch == kept) {
            (void)!skein_wait(&shard->map_changed, SKEIN_NEVER);
            continue;
        }
        struct wire_writer out = {0};
        kept = shard->map->epoch;
        partition_map_encode(&out, shard->map);
        /* Spread the map first, because shard 0 may have got it from a call that the other shards
         * did not see. */
        spread(host, bytes_borrow(out.data, out.count));
        keep(host, bytes_borrow(out.data, out.count));
        peer_table_keep_history(shard->mesh.table, host->data_dir);
        wire_writer_deinit(&out);
    }
}

static int64_t
wake_replicas_here(void *arg)
{
    const struct partition_host *host = arg;
    list_for_each (link, &host->shards[skein_shard_index()]->part_replicas) {
        struct replica *replica = LIST_ENTRY(link, struct part_replica, link)->replica;
        if (replica)
            replica_wake(replica);
    }
    return 0;
}

struct replica_edition
partition_root_edition(const struct partition_shard *shard)
{
    return edition_unpack(atomic_load(&shard->host->root_edition));
}

/* Lets the partitions raise their editions up to the root's. Quiescent ones are woken for that. */
static void
note_root_edition(struct partition_host *host, struct replica_edition edition)
{
    struct replica_edition known = edition_unpack(atomic_load(&host->root_edition));
    if (edition_covers(known, edition) || !edition_covers(edition, known))
        return;
    atomic_store(&host->root_edition, edition_pack(edition));
    if (host->shards[0]->map)
        partition_on_all(wake_replicas_here, host);
}

static void
watch_main(void *arg)
{
    struct partition_host *host = arg;
    struct replica *root = host->options.root;
    struct partition_shard *shard = host->shards[0];
    while (!skein_cancelled()) {
        struct bytes stored = {0};
        note_root_edition(host, replica_edition(root));
        uint32_t epoch = fence_map(root, NULL);
        if (epoch > (shard->map ? shard->map->epoch : 0) && fence_map(root, &stored))
            spread(host, stored);
        bytes_unref(&stored);
        admission_spread_yield(host);
        reserve_turn(host);
        controller_turn(host);
        bool idle = shard->map ? partition_map_is_settled(shard->map) : !host->options.creates_map;
        if (fence_map(root, NULL) == epoch)
            (void)!skein_wait(&host->root_changed,
                              housekeeping_deadline(idle ? 5 * TURN_NS : TURN_NS));
    }
}

bool
partition_node_is_up(const struct partition_shard *shard, uint32_t node)
{
    const struct partition_host *host = shard->host;
    bool is_silent = false;
    skein_assert(shard->index == 0);
    if (node == shard->node)
        return true;
    for (uint32_t i = 0; i < host->silent_count; i++)
        is_silent |= host->silent[i] == node;
    if (!shard->map || skein_now_ns() < host->silent_until_ns)
        return !is_silent;
    /* Without a recent answer from the root, judge by the mesh connection. Partitions serve without
     * the root, and their clients must not be sent to a dead node. */
    const struct mesh_peer *peer = mesh_peer(host->shards[0], node);
    if (!mesh_connected(host->shards[0], node))
        return !is_silent && peer->diallers[0].failing_since_ns == 0;
    return mesh_reach(host->shards[0], node, skein_now_ns()) != PEER_SILENT;
}

static void
take_delta(struct partition_host *host, const struct partition_map *base, struct bytes delta)
{
    struct wire_writer old = {0}, map = {0};
    if (base)
        partition_map_encode(&old, base);
    host->wants_whole_map = !base || !delta_apply(&map, bytes_borrow(old.data, old.count), delta,
                                                  PARTITION_MAP_BYTES_MAX);
    if (!host->wants_whole_map)
        spread(host, bytes_borrow(map.data, map.count));
    wire_writer_deinit(&old);
    wire_writer_deinit(&map);
}

/*
 * Handles the reply to a poll. @base is the map whose epoch the poll carried. **Returns** whether
 * the leader sent the reply.
 */
static bool
take_reply(struct partition_host *host, const struct partition_map *base,
           const struct peer_reply *reply)
{
    struct wire_reader in = wire_reader_of(reply->body.data, reply->body.count);
    uint32_t leader = wire_get_u16(&in);
    uint8_t flags = wire_get_u8(&in);
    bool leads = flags & REPLY_FROM_LEADER;
    uint32_t count = wire_get_u16(&in);
    const uint8_t *silent = wire_get_raw(&in, 2 * (size_t)count);
    uint32_t edition = flags & REPLY_HAS_EDITION ? wire_get_u32(&in) : 0;
    if (in.failed || count > SKEIN_PARTITION_NODES_MAX)
        return false;
    (void)call_set_hint(host->shards[0], PARTITION_DIRECTORY, leader);
    previous_news_use_member(partition_peer_node(host->shards[0]), reply->node);
    if (flags & REPLY_HAS_EDITION)
        note_root_edition(host, edition_unpack(edition));
    if (leads) {
        host->silent_count = count;
        host->silent_until_ns =
            timeouts_deadline(partition_timeouts(host->shards[0]), TIMEOUT_FAILOVER);
        admission_on_root(host);
        struct wire_reader list = wire_reader_of(silent, 2 * (size_t)count);
        for (uint32_t i = 0; i < count; i++)
            host->silent[i] = wire_get_u16(&list);
        skein_assert(wire_done(&list));
    }
    struct bytes rest = bytes_borrow(in.at, wire_left(&in));
    host->wants_whole_map &= rest.count == 0;
    if (delta_is(rest))
        take_delta(host, base, rest);
    else
        spread(host, rest);
    return leads;
}

/* Writes the owner record once the cluster has answered, which proves that this node has the right
 * cluster name. A failed write is tried again after the next poll. */
static void
record_owner(struct partition_host *host)
{
    struct replica_options options = host->options.replica;
    struct partition_owner found;
    char why[512];
    options.cluster_name = host->cluster_name;
    struct partition_owner owner = partition_owner_of(&options, host->options.root != NULL);
    host->owner_recorded =
        (partition_owner_read(host->root_dir, &found, why) == 0 && found.name[0]) ||
        partition_owner_write(host->root_dir, &owner) == 0;
}

/* **Returns** whether the root's leader has answered. */
static bool
poll_once(struct partition_host *host)
{
    struct partition_shard *shard = host->shards[0];
    struct wire_writer out = {0};
    struct partition_map *base = shard->map ? partition_map_ref(shard->map) : NULL;
    wire_put_u32(&out, base ? base->epoch : 0);
    partition_node_encode(&out, &host->options.self);
    wire_put_u8(&out, host->wants_whole_map ? 0 : POLL_TAKES_DELTA | POLL_TAKES_EDITION);
    measure_put_partitions(host, true, &out);
    wire_put_u8(&out, (uint8_t)host->options.replica.election_rank);
    wire_put_u8(&out, host->silent_until_ns == 0);
    measure_put_space(host, &out);
    const struct timeouts timeouts = partition_timeouts(shard);
    const struct peer_call poll = {
        PEER_POLL, bytes_borrow(out.data, out.count), timeouts_deadline(timeouts, TIMEOUT_FAILOVER),
        .patience = TIMEOUT_EXCHANGE, .hold_ns = HOLD_NS + timeouts_ns(timeouts, TIMEOUT_EXCHANGE)};
    struct peer_reply reply = directory_call_member(shard, (struct member_call){poll, true});
    bool is_answered = reply.status == 0 && take_reply(host, base, &reply);
    if (!is_answered)
        (void)!skein_sleep(skein_deadline_in(RETRY_NS));
    else if (!host->owner_recorded)
        record_owner(host);
    partition_map_unref(base);
    bytes_unref(&reply.body);
    wire_writer_deinit(&out);
    return is_answered;
}

/* The state of a member when it began its last poll. */
struct polled {
    uint64_t at_ns;
    uint32_t epoch;
    struct control_figures root;
};

/* Whether a poll could tell neither side anything. The leader waits long for a quiet member's poll
 * in any case, and a member that hears all nodes itself needs no verdict on them. */
static bool
may_rest(struct partition_host *host, const struct polled *polled)
{
    struct partition_shard *shard = host->shards[0];
    const struct replica *root = host->options.root;
    const struct control_figures now = control_figures(root);
    if (peer_table_profile(shard->mesh.table, now.leader)->keep_alive_ns <= PEER_KEEP_ALIVE_NS ||
        peer_way_to(shard->peers, now.leader) != PEER_WAY_CURRENT)
        return false;
    if (now.term != polled->root.term || now.applied_index != polled->root.applied_index ||
        shard->map->epoch != polled->epoch || !partition_map_is_settled(shard->map) ||
        host->silent_count > 0 || shortage_published(reports_of(host->options.link)).reasons)
        return false;
    for (uint32_t i = 0; i < shard->map->node_count; i++) {
        const struct partition_node *node = partition_node_at(shard->map, i);
        if (!(node->flags & PARTITION_NODE_ROOT) || !detector_hears(root, node->peer.node))
            return false;
    }
    return measure_was_idle(host, polled->at_ns);
}

static void
poll_as_member(struct partition_host *host)
{
    const struct polled polled = {skein_now_ns(), host->shards[0]->map->epoch,
                                  control_figures(host->options.root)};
    if (!poll_once(host))
        return;
    while (skein_now_ns() < polled.at_ns + PEER_REST_NS && may_rest(host, &polled) &&
           skein_sleep(housekeeping_deadline(HOLD_NS)) == 0)
        host->silent_until_ns =
            timeouts_deadline(partition_timeouts(host->shards[0]), TIMEOUT_FAILOVER);
}

static void
poll_main(void *arg)
{
    struct partition_host *host = arg;
    while (!skein_cancelled()) {
        if (!host->options.root)
            (void)poll_once(host);
        else if (host->shards[0]->map)
            poll_as_member(host);
        else
            (void)!skein_wait(&host->shards[0]->map_changed, SKEIN_NEVER);
    }
}

struct description {
    struct partition_node said;
    struct skein_public_key admitted_key; /* the key that the map listed when the poll arrived */
    bool may_join;
};

/* Updates a node's entry in the map from its poll. The root's member list decides the address and
 * key of members. A data node may announce a new key, unless the key that admitted its poll has
 * been replaced since. */
static int
edit_described(struct partition_map *map, void *arg)
{
    struct description *description = arg;
    struct partition_node *said = &description->said;
    struct partition_node *node = partition_map_node(map, said->peer.node);
    if (node && !skein_public_key_equal(&node->peer.key, &description->admitted_key))
        said->peer.key = node->peer.key;
    /* Refuse a node that was attached but started without --data-node. If it got replicas, it could
     * serve neither as a data node nor as a member. */
    if (node && partition_node_is_only_attached(node) && (said->flags & PARTITION_NODE_ROOT))
        return -SKEIN_ENOLEADER;
    /*
     * Treat a node that is about to become a member like a member, and keep its listed address,
     * because its poll carries no address.
     */
    bool is_member = node && ((node->flags | said->flags) & PARTITION_NODE_ROOT);
    uint8_t no_data = said->flags & PARTITION_NODE_NO_DATA;
    if (node && strcmp(node->zone, said->zone) == 0 && strcmp(node->client, said->client) == 0 &&
        (node->flags & PARTITION_NODE_NO_DATA) == no_data &&
        node->shard_count == said->shard_count &&
        (is_member || (peer_same_place(&node->peer, &said->peer) &&
                       skein_public_key_equal(&node->peer.key, &said->peer.key))))
        return 0;
    if (map->epoch == 0 || (!node && (said->flags & PARTITION_NODE_ROOT)))
        return -SKEIN_ENOLEADER; /* the controller adds members */
    if (!node && !description->may_join)
        return -SKEIN_EIDENTITY;
    /*
     * Set `rebalancing` now. The controller would notice the new node later, but the map must not
     * look settled until then.
     */
    if (!no_data && (!node || (node->flags & PARTITION_NODE_NO_DATA)))
        map->rebalancing |= !map->policy.manual;
    /* After a change of zone, the node's replicas may share a zone with other replicas of their
     * partitions. */
    if (node && strcmp(node->zone, said->zone) != 0 && partition_map_holds(map, said->peer.node))
        map->rebalancing |= !map->policy.manual;
    if (!node && !(node = partition_map_add_node(map, said->peer.node)))
        return -SKEIN_ETOOBIG;
    if (!is_member)
        node->peer = said->peer;
    node->flags = (node->flags & (uint8_t)~PARTITION_NODE_NO_DATA) | no_data;
    node->shard_count = said->shard_count;
    memcpy(node->zone, said->zone, sizeof node->zone);
    memcpy(node->client, said->client, sizeof node->client);
    return 1;
}

/*
 * Keeps a data node's listed address if dropping it would give the map its first node without an
 * address. A node without relays could not dial it, so only an operation that has checked every
 * node may add the first such node.
 */
static void
keep_needed_address(const struct partition_map *map, const struct replica_peer *listed,
                    struct replica_peer *said)
{
    if (!replica_peer_needs_relay(said))
        return;
    for (uint32_t i = 0; i < map->node_count; i++)
        if (replica_peer_needs_relay(&map->nodes[i].peer))
            return;
    said->addr = listed->addr;
    memcpy(said->host, listed->host, sizeof said->host);
}

/* Tries the edit on a copy of this member's map first, and asks the root for the current map only
 * if something would change. */
static int
record_description(struct partition_shard *shard, struct description *description,
                   uint64_t deadline_ns)
{
    const struct partition_node *listed =
        partition_map_node(shard->map, description->said.peer.node);
    struct partition_node copy = listed ? *listed : description->said;
    struct partition_map one = {.epoch = shard->map->epoch, .node_count = 1, .nodes = &copy};
    const struct partition_options *options = &shard->host->options;
    description->admitted_key = copy.peer.key;
    keep_needed_address(shard->map, &copy.peer, &description->said.peer);
    /*
     * Only a node that this map does not list may join. If the map does list the node, it may be
     * outdated and the node may have been detached since, so the poll must not attach it again.
     */
    description->may_join = !listed && options->hooks->admit;
    int rc = listed ? edit_described(&one, description) : 1;
    return rc <= 0 ? rc : partition_update(shard, edit_described, description, deadline_ns);
}

static struct partition_map **
sent_map(struct partition_host *host, uint32_t epoch)
{
    return &host->sent_maps[epoch % BASE_COUNT_OF(host->sent_maps)];
}

static void
remember_map(struct partition_host *host)
{
    struct partition_map *map = partition_map_ref(host->shards[0]->map);
    struct partition_map **slot = sent_map(host, map->epoch);
    partition_map_unref(*slot);
    *slot = map;
}

/* Appends the current map, as a delta if the map of @base_epoch is still cached. */
static void
put_map(struct partition_host *host, uint32_t base_epoch, struct wire_writer *reply)
{
    const struct partition_map *base = *sent_map(host, base_epoch);
    struct wire_writer old = {0}, map = {0};
    if (base && base->epoch == base_epoch) {
        partition_map_encode(&old, base);
        partition_map_encode(&map, host->shards[0]->map);
        delta_encode(reply, bytes_borrow(old.data, old.count), bytes_borrow(map.data, map.count));
    } else {
        partition_map_encode(reply, host->shards[0]->map);
    }
    wire_writer_deinit(&old);
    wire_writer_deinit(&map);
    remember_map(host);
}

int
agent_serve_poll(void *arg, const struct peer_request *request, struct wire_writer *reply)
{
    struct partition_host *host = arg;
    struct partition_shard *shard = host->shards[0];
    const uint32_t from = request->from;
    const uint64_t deadline_ns = request->deadline_ns;
    if (!host->options.root || control_is_witness(host->options.root))
        return -SKEIN_ENOTLEADER;
    struct wire_reader in = wire_reader_of(request->body.data, request->body.count);
    struct description description;
    uint32_t epoch = wire_get_u32(&in);
    if (!partition_node_decode(&in, &description.said) || description.said.peer.node != from)
        return -SKEIN_EPROTO;
    int rc = shard->map ? record_description(shard, &description, deadline_ns) : -SKEIN_ENOLEADER;
    if (rc < 0)
        return rc;
    bool leads = replica_leads(host->options.root);
    uint64_t until_ns = skein_deadline_in(HOLD_NS);
    uint8_t flags = wire_get_u8(&in);
    bool tells_edition = leads && (flags & POLL_TAKES_EDITION);
    bool is_outdated = flags == POLL_TAKES_DELTA; /* only a refused release sends that alone */
    if (leads && !controller_heard(host, from, is_outdated, &in)) {
        (void)!skein_sleep(until_ns < deadline_ns ? until_ns : deadline_ns); /* delay its retry */
        return -SKEIN_EFORMAT;
    }
    remember_map(host);
    while (leads && rc == 0 && shard->map->epoch <= epoch)
        rc = skein_wait(&shard->map_changed, until_ns < deadline_ns ? until_ns : deadline_ns);
    wire_put_u16(reply, (uint16_t)replica_leader(host->options.root));
    wire_put_u8(reply, (leads ? REPLY_FROM_LEADER : 0) | (tells_edition ? REPLY_HAS_EDITION : 0));
    wire_put_u16(reply, (uint16_t)host->silent_count);
    for (uint32_t i = 0; i < host->silent_count; i++)
        wire_put_u16(reply, host->silent[i]);
    if (tells_edition)
        wire_put_u32(reply, edition_pack(replica_edition(host->options.root)));
    if (shard->map->epoch > epoch)
        put_map(host, flags & POLL_TAKES_DELTA ? epoch : 0, reply);
    return 0;
}

int
partition_saved_map(const char *dir, struct partition_map **out_map, char out_why[512])
{
    struct bytes stored = {0};
    char folder[4096];
    snprintf(folder, sizeof folder, "%.4000s/" PARTITION_FOLDER, dir);
    int rc = smallfile_read(folder, FILE_NAME, magic, FILE_VERSION, PARTITION_MAP_BYTES_MAX,
                            &stored, out_why);
    if (rc == 0 && !(*out_map = partition_map_decode(stored))) {
        snprintf(out_why, 512, "the file %.300s/" FILE_NAME " is malformed", folder);
        rc = -SKEIN_ECORRUPT;
    }
    bytes_unref(&stored);
    return rc;
}

static void
load(struct partition_host *host)
{
    struct partition_map *map = NULL;
    char why[512];
    int rc = partition_saved_map(host->root_dir, &map, why);
    if (rc < 0 && rc != -ENOENT)
        obs_log(OBS_WARN, "partition", "ignoring the saved partition map", "node=%u why=\"%s\"",
                host->options.replica.node, why);
    if (map) {
        admission_load(host);
        part_replicas_sweep(host, map);
        agent_spread(host, map);
    }
    partition_map_unref(map);
}

static bool
is_taken(struct fence_guard *guard, uint32_t number)
{
    const struct partition_map *map =
        BASE_CONTAINER_OF(guard, struct partition_host, guard)->shards[0]->map;
    const struct partition_node *node = map ? partition_map_node(map, number) : NULL;
    return node && !(node->flags & (PARTITION_NODE_ROOT | PARTITION_NODE_GONE));
}

int
agent_start(struct partition_host *host)
{
    load(host);
    int rc = skein_spawn(&host->agent, "partition-keep", keep_main, host, SKEIN_STACK_LARGE);
    if (rc == 0)
        rc = skein_spawn(&host->agent, "partition-poll", poll_main, host, SKEIN_STACK_LARGE);
    if (rc == 0)
        rc = skein_spawn(&host->agent, "partition-admission", admission_main, host,
                         SKEIN_STACK_LARGE);
    if (rc == 0)
        rc = skein_spawn(&host->agent, "partition-retire", retire_main, host, SKEIN_STACK_LARGE);
    if (rc < 0 || !host->options.root)
        return rc;
    host->guard = (struct fence_guard){controller_objects, is_taken};
    fence_watch(host->options.root, &host->guard, &host->root_changed);
    return skein_spawn(&host->agent, "partition-watch", watch_main, host, SKEIN_STACK_LARGE);
}
