/* SPDX-License-Identifier: Apache-2.0 */
/* The receiving end of a connection (mesh_dial.c has the handshake). */
#include <string.h>

#include "cluster/partition/internal.h"
#include "cluster/partition/timeouts.h"
#include "core/sched/internal.h"
#include "net/stream/borrowed.h"
#include "obs/log.h"
#include "peer/node.h"
#include "peer/rotation.h"
#include "replica/replica.h"
#include "skein/file.h"
#include "skein/group.h"
#include "skein/socket.h"
#include "skein/stream.h"
#include "skein/tls.h"

/* The receive buffer's size limits. A burst of writes that is read in several pieces costs several
 * log entries and syncs, so bursts need a large buffer. A node has many connections, so each buffer
 * starts small, and doubles only when a read fills it. */
#define RECEIVE_BYTES_MIN ((size_t)32 << 10)
#define RECEIVE_BYTES_MAX ((size_t)512 << 10)
/*
 * Quick ACKs are turned off again after this many reads, because Linux resumes them after a pause.
 * Nothing is sent back on an inbound connection, so each quick ACK would cost a packet of its own.
 */
#define DELAY_ACKS_READ_COUNT 8u
/* The limit, for each shard, on connections whose node has not been admitted yet. */
#define HANDSHAKE_COUNT_MAX 256u
#define HANDSHAKE_NS (10 * SECOND_NS) /* for the guard; the deadline follows the link */
#define LINGER_NS (500 * MS_NS)

struct inbound {
    struct partition_shard *shard;
    struct net_guard_entry stranger;
    struct skein_fiber *fiber;   /* NULL until it runs */
    int handle;                  /* the socket of a TCP connection, or -1 */
    struct skein_stream *stream; /* a QUIC stream of shard 0, if `handle` is -1 */
    uint32_t node;
    bool keyed, asks_for_history;
    uint64_t map_id;
    struct skein_public_key key; /* the key that the node has proved; all zero in plaintext */
};

static const char *
objection(const struct inbound *in)
{
    struct partition_shard *shard = in->shard;
    const struct partition_options *options = &shard->host->options;
    struct peer_table *table = shard->mesh.table;
    struct replica_peer peer;
    if (shard->map && in->map_id && in->map_id != shard->map->id)
        return "it belongs to another cluster";
    if (peer_table_listing(table, PEER_CLUSTER, in->node, &peer)) {
        bool is_admitted = !peer_table_is_keyed(table, &peer) ||
                           peer_table_has_key(table, PEER_CLUSTER, in->node, &in->key);
        return is_admitted ? NULL : "its key is not the listed one";
    }
    if (shard->map && partition_map_node(shard->map, in->node))
        return "it was removed";
    bool admitted = options->hooks->admit && in->keyed == (options->key != NULL) &&
                    options->hooks->admit(options->owner, in->node, &in->key);
    return admitted ? NULL : "the partition map does not list it";
}

/*
 * Sends the refusal, and waits briefly for the peer to close. Closing with unread input would reset
 * the connection, and the peer could lose the refusal.
 */
static void
say_refusal(struct skein_stream *stream, uint8_t verdict, uint32_t epoch)
{
    uint64_t deadline_ns = skein_deadline_in(LINGER_NS);
    uint8_t bytes[256] = {verdict};
    wire_store(bytes + 1, epoch, 4);
    ssize_t n = skein_stream_write(stream, bytes, 5, deadline_ns) == 0;
    while (n > 0 && skein_now_ns() < deadline_ns)
        n = skein_stream_read(stream, bytes, sizeof bytes, deadline_ns);
}

/* Whether this node is the root's leader, and the dialler's map id shows that it belongs to another
 * cluster. Only the leader makes that judgement, because only the leader knows for sure that its
 * own cluster is serving, and whether that cluster has a map. */
static bool
leads_other_cluster(const struct inbound *in)
{
    const struct partition_shard *shard = in->shard;
    struct replica *root = shard->index == 0 ? shard->host->options.root : NULL;
    if (!root || !in->map_id || !replica_leads(root))
        return false;
    return shard->map ? in->map_id != shard->map->id : fence_map(root, NULL) == 0;
}

static void
say_key_history(const struct inbound *in, struct skein_stream *stream, uint64_t deadline_ns)
{
    struct key_history history;
    peer_table_own_history(in->shard->mesh.table, &history);
    size_t count = offsetof(struct key_history, list) + history.count * sizeof history.list[0];
    (void)!skein_stream_write(stream, &history, count, deadline_ns);
}

static int
shake_hands(struct inbound *in, struct skein_stream **stream)
{
    struct mesh *mesh = &in->shard->mesh;
    uint64_t deadline_ns = timeouts_deadline(partition_timeouts(in->shard), TIMEOUT_OPERATION);
    struct skein_identity identity;
    bool seeks_twin = in->node == in->shard->node;
    if (seeks_twin && (!in->shard->map || in->map_id != in->shard->map->id))
        return -SKEIN_EIDENTITY;
    int rc = skein_stream_write(*stream, "\2", 1, deadline_ns);
    if (rc == 0 && in->asks_for_history)
        say_key_history(in, *stream, deadline_ns);
    if (seeks_twin || in->asks_for_history)
        return -SKEIN_EIDENTITY;
    if (rc == 0 && in->keyed && !in->stream)
        rc = mesh->tls ? skein_tls_accept(mesh->tls, stream, NULL, deadline_ns) : -SKEIN_EIDENTITY;
    if (rc < 0)
        return rc;
    skein_stream_identity(*stream, &identity);
    if (identity.kind == SKEIN_IDENTITY_KEY)
        memcpy(in->key.bytes, identity.key, sizeof in->key.bytes);
    bool is_foreign = leads_other_cluster(in);
    const char *why = is_foreign ? "it belongs to another cluster" : objection(in);
    if (!why)
        return skein_stream_write(*stream, &(uint8_t){MESH_ADMITTED}, 1, deadline_ns);
    /*
     * Do not warn if this node has no map, because this node is then the one that is out of date.
     */
    obs_log(in->shard->map || is_foreign ? OBS_WARN : OBS_DEBUG, "partition", "connection refused",
            "node=%u from=%u why=\"%s\"", in->shard->node, in->node, why);
    if (is_foreign)
        say_refusal(*stream, MESH_FOREIGN, 0);
    else if (in->shard->map && in->map_id == in->shard->map->id &&
             !peer_table_listing(mesh->table, PEER_CLUSTER, in->node, NULL))
        say_refusal(*stream, MESH_UNLISTED, in->shard->map->epoch);
    return -SKEIN_EIDENTITY;
}

static void
read_frames(struct inbound *in, struct skein_stream *stream)
{
    struct partition_shard *shard = in->shard;
    struct link_frame_parser parser = {.limit_bytes = MESH_MESSAGE_BYTES_MAX, .trusted = in->keyed};
    size_t room_bytes = RECEIVE_BYTES_MIN;
    uint8_t *buffer = mem_alloc(room_bytes);
    uint32_t judged_version = peer_table_version(shard->mesh.table) - 1, read_count = 0;
    ssize_t n;
    while ((n = skein_stream_read(stream, buffer, room_bytes, SKEIN_NEVER)) > 0) {
        if (judged_version != peer_table_version(shard->mesh.table)) {
            judged_version = peer_table_version(shard->mesh.table);
            if (objection(in))
                break;
        }
        if (mesh_receive(shard, &parser, in->node, buffer, (size_t)n) < 0)
            break;
        if (!in->stream && ++read_count % DELAY_ACKS_READ_COUNT == 0)
            (void)!skein_net_set(in->handle, SKEIN_SOCKET_QUICKACK, 0);
        if ((size_t)n < room_bytes)
            continue;
        if (room_bytes < RECEIVE_BYTES_MAX)
            buffer = mem_realloc(buffer, room_bytes *= 2);
        skein_yield();
    }
    link_frame_parser_deinit(&parser);
    mem_free(buffer);
    call_on_lost(shard, in->node);
    peer_on_lost(shard->peers, in->node);
}

static void
inbound_main(void *arg)
{
    struct inbound *in = arg;
    struct skein_stream *stream =
        in->stream ? stream_borrow(in->stream, 0) : skein_stream_from_socket(in->handle);
    in->fiber = skein_fiber_self();
    link_watch(in->handle);
    struct skein_endpoint source;
    bool has_source = !in->stream && skein_net_peer(in->handle, &source) == 0;
    in->stranger.host = net_guard_host(has_source ? &source.addr : NULL);
    int rc = in->stranger.guard ? shake_hands(in, &stream) : -SKEIN_EBUSY;
    if (!in->stranger.guard) /* it was evicted */
        rc = -SKEIN_EBUSY;
    net_guard_leave(&in->stranger);
    if (rc == 0 && has_source)
        mesh_peer(in->shard, in->node)->source = source.addr;
    if (rc == 0) {
        mesh_redial(in->shard, in->node);
        read_frames(in, stream);
    }
    skein_stream_close(stream);
    mem_free(in);
}

static int64_t
close_stream(void *stream)
{
    skein_stream_close(stream);
    return 0;
}

static void
turn_away(struct inbound *in)
{
    if (in->stream)
        partition_on_shard(0, close_stream, in->stream);
    else
        skein_close(in->handle);
    mem_free(in);
}

static void
evict(struct net_guard_entry *entry)
{
    struct inbound *in = BASE_CONTAINER_OF(entry, struct inbound, stranger);
    if (in->fiber)
        fiber_cancel(in->fiber);
}

void
mesh_guard_init(struct mesh *mesh)
{
    net_guard_init(&mesh->strangers, (struct net_guard_options){.count_max = HANDSHAKE_COUNT_MAX,
                                                                .timeout_ns = HANDSHAKE_NS,
                                                                .evict = evict});
}

static int64_t
adopt(void *arg)
{
    struct inbound *in = arg;
    struct mesh *mesh = &in->shard->mesh;
    if (mesh->closed || skein_spawn_at(SKEIN_PRIORITY_CRITICAL, &mesh->fibers, "mesh-read",
                                       inbound_main, in, SKEIN_STACK_LARGE) < 0) {
        turn_away(in);
        return 0;
    }
    net_guard_admit(&mesh->strangers, &in->stranger, 0);
    net_guard_hear(&in->stranger); /* the link has read its hello */
    return 0;
}

static void
hand_over(void *arg)
{
    struct inbound *in = arg;
    uint8_t early;
    if (!in->stream && in->shard->index != 0 && skein_socket_release(in->handle, &early, 1) != 0)
        turn_away(in);
    else
        partition_on_shard(in->shard->index, adopt, in);
}

static void
take_hello(struct link_guest *guest, int handle, struct skein_stream *stream, struct bytes frame)
{
    struct partition_host *host = BASE_CONTAINER_OF(guest, struct partition_host, guest);
    struct wire_reader hello = wire_reader_of(frame.data + 8, frame.count - 8);
    struct inbound *in = mem_zalloc(sizeof *in);
    uint8_t version = wire_get_u8(&hello);
    in->handle = handle;
    in->stream = stream;
    in->node = wire_get_u16(&hello);
    uint32_t to = wire_get_u16(&hello);
    in->shard = host->shards[partition_shard_of(host, wire_get_u16(&hello))];
    uint8_t greeting = wire_get_u8(&hello);
    in->keyed = greeting != MESH_PLAINTEXT;
    in->asks_for_history = greeting == MESH_KEY_HISTORY;
    in->map_id = wire_get_u64(&hello);
    bool fits = !hello.failed && version == MESH_VERSION && to == in->shard->node &&
                in->node != 0 && wire_left(&hello) == strlen(host->cluster_name) &&
                memcmp(hello.at, host->cluster_name, wire_left(&hello)) == 0;
    if (!fits || skein_spawn(&host->shards[0]->mesh.fibers, "mesh-accept", hand_over, in,
                             SKEIN_STACK_SMALL) < 0)
        turn_away(in);
}

void
mesh_on_connection(struct link_guest *guest, int handle, struct bytes frame)
{
    take_hello(guest, handle, NULL, frame);
}

void
mesh_on_stream(struct link_guest *guest, struct skein_stream *stream, struct bytes frame)
{
    take_hello(guest, -1, stream, frame);
}
