/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The sending end of a connection.
 *
 *   dialler: u64 magic | u8 version | u16 from | u16 to | u16 shard | u8 keyed | u64 map id | name
 *   acceptor: one byte;  then TLS with raw keys, if keyed and not on a QUIC stream
 *   acceptor: MESH_ADMITTED, or MESH_UNLISTED | u32 its map's epoch, or MESH_FOREIGN, or nothing
 *
 * A hello with from = to asks whether that node runs. The acceptor answers with its first byte only
 * if the map id matches. A hello with `keyed` 2 gets the first byte and the history of the key
 * (peer/rotation.h).
 *
 * The dialler then announces its address in a MESH_PLACE: 16 bytes address | u16 port. Replies
 * travel on a separate connection, so without this a node that has moved would get no replies until
 * the map had its new address.
 */
#include <errno.h>
#include <string.h>

#include "base/amount.h"
#include "cluster/partition/internal.h"
#include "cluster/partition/timeouts.h"
#include "core/smp/call.h"
#include "net/addr.h"
#include "net/dialer.h"
#include "net/stream/borrowed.h"
#include "obs/log.h"
#include "peer/conn/bulk.h"
#include "peer/conn/link_relay.h"
#include "peer/liveness/peer_table.h"
#include "peer/rotation.h"
#include "skein/call.h"
#include "skein/dial.h"
#include "skein/group.h"
#include "skein/stream.h"
#include "skein/tls.h"
#include "peer/outage.h"

#define BACKOFF_NS_MIN (40 * MS_NS)
#define BACKOFF_NS_MAX (500 * MS_NS)
/* A node is no longer dialled once nothing has needed its connection for this long. */
#define UNWANTED_NS (5 * SECOND_NS)
#define PLACE_BYTES 18u
#define PIECE_BYTES ((size_t)1 << 20)

bool
mesh_uses_seeds(const struct partition_shard *shard)
{
    const struct partition_host *host = shard->host;
    if (host->options.root)
        return false;
    return !shard->map || (shard->index == 0 && host->admission.has_old_map);
}

static int
say_hello(struct mesh_queue *queue, enum mesh_greeting greeting, uint64_t map_id,
          uint64_t deadline_ns)
{
    struct partition_shard *shard = queue->shard;
    struct wire_writer out = {0};
    wire_put_space(&out, LINK_FRAME_HEADER_BYTES);
    wire_put_u64(&out, LINK_GUEST_MAGIC);
    wire_put_u8(&out, MESH_VERSION);
    wire_put_u16(&out, (uint16_t)shard->node);
    wire_put_u16(&out, (uint16_t)queue->target);
    /* Ask shard 0 for the key history, because no other shard has it in release 0.10.0. */
    wire_put_u16(&out, greeting == MESH_KEY_HISTORY ? 0 : (uint16_t)shard->index);
    wire_put_u8(&out, (uint8_t)greeting);
    wire_put_u64(&out, map_id);
    wire_put_raw(&out, shard->host->cluster_name, strlen(shard->host->cluster_name));
    link_frame_header(out.data, out.data + LINK_FRAME_HEADER_BYTES,
                      out.count - LINK_FRAME_HEADER_BYTES);
    int rc = skein_stream_write(queue->stream, out.data, out.count, deadline_ns);
    wire_writer_deinit(&out);
    return rc;
}

static void
send_place(struct partition_shard *shard, uint32_t to, const struct mesh_head *head,
           const struct skein_addr *addr)
{
    uint8_t place[PLACE_BYTES];
    memcpy(place, addr->ip, sizeof addr->ip);
    wire_store(place + sizeof addr->ip, addr->port, 2);
    (void)mesh_send(shard, to, head, bytes_borrow(place, sizeof place), (struct bytes){0}, false);
}

void
mesh_on_place(struct partition_shard *shard, uint32_t from, struct bytes message)
{
    struct mesh_peer *peer = mesh_peer(shard, from);
    struct skein_addr addr = {0};
    if (message.count < PLACE_BYTES)
        return;
    memcpy(addr.ip, message.data, sizeof addr.ip);
    addr.port = (uint16_t)wire_load(message.data + sizeof addr.ip, 2);
    /*
     * Use the connection's source IP address instead of the announced address, so that a node is
     * dialled only at an address that it has connected from. On loopback, keep the announced
     * address, because the source address carries no information there.
     */
    if (!(net_addr_is_loopback(&peer->source) && net_addr_is_loopback(&addr)))
        memcpy(addr.ip, peer->source.ip, sizeof addr.ip);
    peer_table_on_announced(shard->mesh.table, from, &addr);
}

static int
read_verdict(struct mesh_queue *queue, uint64_t deadline_ns)
{
    uint8_t verdict, epoch[4];
    int rc = skein_stream_read_all(queue->stream, &verdict, 1, deadline_ns);
    if (rc == 0 && verdict == MESH_FOREIGN) {
        admission_on_foreign(queue->shard, queue->target);
        return -SKEIN_EIDENTITY;
    }
    if (rc < 0 || verdict != MESH_UNLISTED)
        return rc;
    if (skein_stream_read_all(queue->stream, epoch, sizeof epoch, deadline_ns) == 0)
        admission_on_refusal(queue->shard, (uint32_t)wire_load(epoch, sizeof epoch));
    return -SKEIN_EIDENTITY;
}

static int
read_first_byte(struct mesh_queue *queue, uint64_t deadline_ns)
{
    uint8_t byte;
    int rc = skein_stream_read_all(queue->stream, &byte, 1, deadline_ns);
    if (rc == 0)
        mesh_peer(queue->shard, queue->target)->is_previous = byte == 1;
    return rc;
}

/* Connects and sends the hello, and then waits for the acceptor's first byte. Each @turn begins
 * with another address of a name, because the one that accepts first may not lead to the node. */
static int
greet(struct mesh_queue *queue, const struct replica_peer *peer, uint32_t turn,
      enum mesh_greeting greeting, uint64_t map_id, uint64_t deadline_ns)
{
    struct skein_dns_addresses addresses;
    struct skein_addr list[SKEIN_DNS_ADDRESSES_MAX];
    if (replica_peer_needs_relay(peer))
        return -EHOSTUNREACH;
    int rc = link_resolve(&queue->shard->mesh.dns, peer, &addresses, deadline_ns);
    for (uint32_t i = 0; rc == 0 && i < addresses.count; i++)
        list[i] = addresses.list[(turn + i) % addresses.count];
    if (rc == 0)
        rc = skein_dial_any(list, addresses.count, NULL, NULL,
                            timeouts_deadline(partition_timeouts(queue->shard), TIMEOUT_ANSWER));
    if (rc < 0)
        return rc;
    queue->stream = skein_stream_from_socket(rc);
    link_watch(rc);
    rc = say_hello(queue, greeting, map_id, deadline_ns);
    return rc < 0 ? rc : read_first_byte(queue, deadline_ns);
}

bool
mesh_finds_twin(struct partition_shard *shard, const struct replica_peer *place, uint64_t map_id)
{
    struct mesh_queue queue = {.shard = shard, .target = shard->node};
    int rc = greet(&queue, place, 0, MESH_PLAINTEXT, map_id,
                   timeouts_deadline(partition_timeouts(shard), TIMEOUT_COMMIT));
    skein_stream_close(queue.stream);
    return rc == 0;
}

/* Asks @peer for its key history, to learn a new key that the listed key has endorsed. */
static void
ask_for_successor(struct partition_shard *shard, const struct replica_peer *peer, uint32_t turn)
{
    struct mesh_queue queue = {.shard = shard, .target = peer->node};
    struct key_history history = {0};
    uint64_t deadline_ns = timeouts_deadline(partition_timeouts(shard), TIMEOUT_COMMIT);
    bool has_history =
        greet(&queue, peer, turn, MESH_KEY_HISTORY, 0, deadline_ns) == 0 &&
        skein_stream_read_all(queue.stream, &history, offsetof(struct key_history, list),
                              deadline_ns) == 0 &&
        history.count <= SUCCESSION_COUNT_MAX &&
        skein_stream_read_all(queue.stream, history.list, history.count * sizeof history.list[0],
                              deadline_ns) == 0;
    skein_stream_close(queue.stream);
    if (has_history)
        peer_table_on_history(shard->mesh.table, peer->node, &history);
}

/* Whether to connect over the link's QUIC connection. That is also tried after a failed attempt,
 * because a listed address may be reachable only by the link, as behind a NAT. */
static bool
goes_by_link(struct partition_shard *shard, const struct peer_route *route, uint32_t failure_count)
{
    struct replica_peer self = shard->host->options.self.peer, listed = route->peer;
    if (!link_relays(shard->host->options.link) || !route->is_keyed)
        return false;
    (void)peer_table_listing(shard->mesh.table, PEER_CLUSTER, shard->node, &self);
    (void)peer_table_listing(shard->mesh.table, PEER_CLUSTER, route->peer.node, &listed);
    return replica_peer_needs_relay(&listed) || replica_peer_needs_relay(&self) ||
           failure_count % 3 == 1;
}

struct link_dial {
    struct replica_link *link;
    const struct replica_peer *peer;
    struct timeouts timeouts;
    struct skein_stream *stream;
};

static int
dial_link(void *arg)
{
    struct link_dial *dial = arg;
    return link_relay_dial(dial->link, dial->peer, &dial->stream,
                           timeouts_deadline(dial->timeouts, TIMEOUT_FAILOVER));
}

/*
 * Dials in a separate task, because a handshake needs a larger stack than a call between shards
 * has.
 */
static int64_t
dial_link_in_task(void *arg)
{
    struct skein_scope scope;
    struct skein_task task;
    skein_scope_init(&scope);
    int rc = skein_task_spawn(&task, &scope, "mesh-dial", dial_link, arg, SKEIN_STACK_LARGE);
    skein_scope_join(&scope);
    return rc < 0 ? rc : task.result;
}

static int
open_link_stream(struct mesh_queue *queue, const struct replica_peer *peer, uint64_t deadline_ns)
{
    struct partition_shard *shard = queue->shard;
    struct link_dial dial = {shard->host->options.link, peer, partition_timeouts(queue->shard)};
    int rc = shard->index == 0 ? dial_link(&dial)
                               : (int)call_own(0, dial_link_in_task, &dial, SKEIN_NEVER);
    if (rc == -SKEIN_EIDENTITY)
        peer_table_on_wrong_key(shard->mesh.table, PEER_CLUSTER, peer->node);
    if (rc < 0)
        return rc;
    queue->stream = stream_borrow(dial.stream, 0);
    rc = say_hello(queue, MESH_KEYED, shard->map ? shard->map->id : 0, deadline_ns);
    if (rc == 0)
        rc = read_first_byte(queue, deadline_ns);
    return rc < 0 ? rc : read_verdict(queue, deadline_ns);
}

static int
open_stream(struct mesh_queue *queue, uint32_t failure_count)
{
    struct partition_shard *shard = queue->shard;
    struct peer_route route;
    skein_assert(!queue->up && !queue->stream);
    if (!peer_table_route(shard->mesh.table, PEER_CLUSTER, queue->target, failure_count, &route))
        return -SKEIN_ENOTFOUND;
    const struct replica_peer peer = route.peer;
    bool keyed = route.is_keyed;
    uint64_t deadline_ns = timeouts_deadline(partition_timeouts(queue->shard), TIMEOUT_OPERATION);
    if (goes_by_link(shard, &route, failure_count))
        return open_link_stream(queue, &peer, deadline_ns);
    uint32_t turn = (failure_count + 1) / 2; /* only every second attempt need use the name */
    int rc = greet(queue, &peer, turn, keyed ? MESH_KEYED : MESH_PLAINTEXT,
                   shard->map ? shard->map->id : 0, deadline_ns);
    /*
     * Alternate between the new key and the previous key. Until the map has the new key, the root
     * accepts a poll only with the previous key (agent.c).
     */
    bool as_before = shard->mesh.previous_tls && failure_count % 4 >= 2;
    if (rc == 0 && keyed)
        rc = skein_tls_connect(as_before ? shard->mesh.previous_tls : shard->mesh.tls,
                               &queue->stream, &(struct skein_tls_peer){.key = &peer.key}, NULL,
                               deadline_ns);
    /* Ask the peer for its new key, because the map may lag for a long time: the root records no
     * key while another membership change waits. */
    if (rc == -SKEIN_EIDENTITY && keyed)
        ask_for_successor(shard, &peer, turn);
    return rc < 0 ? rc : read_verdict(queue, deadline_ns);
}

/* Nothing arrives on this connection, so a read returns only at its end. */
static void
await_end(void *arg)
{
    struct mesh_queue *queue = arg;
    uint8_t byte;
    ssize_t n = skein_stream_read(queue->stream, &byte, 1, SKEIN_NEVER);
    queue->up = false;
    mesh_on_error(queue, n == 0 ? -SKEIN_EEOF : (int)n);
    skein_wake_all(&queue->wake);
}

/* @bulk is NULL unless the frames are to be paced. */
static int
write_batch(struct mesh_queue *queue, const struct wire_writer *frames, struct bulk_writer *bulk)
{
    uint64_t timeout_ns = timeouts_ns(partition_timeouts(queue->shard), TIMEOUT_ABANDON);
    int rc = 0;
    if (bulk)
        return bulk_write(bulk, queue->stream, frames->data, frames->count, timeout_ns);
    for (size_t at = 0; at < frames->count && rc == 0; at += PIECE_BYTES)
        rc = skein_stream_write(queue->stream, frames->data + at,
                                amount_min(frames->count - at, PIECE_BYTES),
                                skein_deadline_in(timeout_ns));
    return rc;
}

static void
write_frames(struct mesh_queue *queue)
{
    struct wire_writer frames = {0};
    struct bulk_writer bulk = {0};
    struct peer_table *table = queue->shard->mesh.table;
    uint32_t listed_version = peer_table_version(table) - 1;
    int rc = 0;
    while (rc == 0 && queue->up) {
        if (listed_version != peer_table_version(table)) {
            listed_version = peer_table_version(table);
            if (!peer_table_listing(table, PEER_CLUSTER, queue->target, NULL))
                break;
        }
        if (queue->frames.count == 0) {
            rc = skein_wait(&queue->wake, SKEIN_NEVER);
            continue;
        }
        struct wire_writer spare = frames;
        frames = queue->frames;
        queue->frames = spare;
        queue->writing_bytes = frames.count;
        queue->shard->mesh.sent_bytes += frames.count;
        uint32_t bulk_count = queue->bulk_count;
        rc = write_batch(queue, &frames, bulk_count > 0 ? &bulk : NULL);
        queue->bulk_count -= bulk_count;
        skein_assert(queue->writing_bytes == frames.count);
        frames.count = queue->writing_bytes = 0;
        if (frames.capacity > PIECE_BYTES)
            wire_writer_deinit(&frames);
    }
    wire_writer_deinit(&frames);
}

static void
tell_peer_table(const struct mesh_queue *queue)
{
    struct peer_table *table = link_peer_table(queue->shard->host->options.link);
    struct skein_endpoint remote;
    struct skein_identity identity;
    struct skein_public_key key = {0};
    int handle = skein_stream_socket(queue->stream);
    bool has_addr = table && handle >= 0 && skein_net_peer(handle, &remote) == 0;
    skein_stream_identity(queue->stream, &identity);
    if (identity.kind == SKEIN_IDENTITY_KEY)
        memcpy(key.bytes, identity.key, sizeof key.bytes);
    peer_table_on_connected(table, queue->target, has_addr ? &remote.addr : NULL, &key);
    /* Forget earlier probes, because those that were sent without a connection have been
     * dropped. */
    if (queue == &mesh_peer(queue->shard, queue->target)->queues[0])
        peer_path_forget(&mesh_peer(queue->shard, queue->target)->path);
}

/*
 * Counts a failed connection attempt as an unanswered probe, so that later questions to the node do
 * not wait out the full timeout again.
 */
static void
note_failure(const struct mesh_queue *queue)
{
    struct mesh_peer *peer = mesh_peer(queue->shard, queue->target);
    if (!peer->queues[0].up && peer->path.asked_ns == 0)
        peer->path.asked_ns = skein_now_ns();
}

static void
use_stream(struct mesh_queue *queue)
{
    struct partition_shard *shard = queue->shard;
    struct skein_scope watcher;
    tell_peer_table(queue);
    skein_scope_init(&watcher);
    queue->up = skein_spawn(&watcher, "mesh-watch", await_end, queue, SKEIN_STACK_LARGE) == 0;
    if (queue == &mesh_peer(shard, queue->target)->queues[0] &&
        skein_stream_socket(queue->stream) >= 0)
        send_place(shard, queue->target, &(struct mesh_head){MESH_PLACE, shard->node},
                   &shard->host->listen_addr);
    write_frames(queue);
    queue->up = false;
    queue->wanted_ns = skein_now_ns();
    mesh_on_lost(queue->shard, queue->target);
    skein_scope_cancel(&watcher);
    skein_scope_join(&watcher);
}

void
mesh_dial(void *arg)
{
    struct mesh_queue *queue = arg;
    struct net_redial redial = net_redial_of(BACKOFF_NS_MIN, BACKOFF_NS_MAX);
    uint64_t redial_ns;
    struct link_outage outage = {0};
    int last_rc = 0;
    uint32_t failure_count = 0;
    do {
        int rc = open_stream(queue, failure_count);
        failure_count = rc < 0 ? failure_count + 1 : 0;
        if (!queue->has_failed)
            queue->failing_since_ns = skein_now_ns();
        queue->has_failed = rc < 0;
        if (rc < 0)
            note_failure(queue);
        /* Only a refused connection shows that the node is down. A running node also hangs up
         * during the handshake if it does not admit this node. */
        if (rc == -ECONNREFUSED)
            mesh_on_error(queue, rc);
        /*
         * Do not warn of failures without a map. Members then use the mesh only for reports, and
         * the root's link logs its own warnings.
         */
        bool is_needed = queue->shard->map || !queue->shard->host->options.root;
        if (rc == 0)
            use_stream(queue);
        else if (rc != last_rc && net_redial_is_slowest(&redial) && rc != -SKEIN_ECANCELED)
            obs_log(is_needed ? link_outage_level(rc) : OBS_DEBUG, "partition",
                    "cannot connect to a node", "node=%u peer=%u error=%s", queue->shard->node,
                    queue->target, skein_error_name(last_rc = rc));
        if (rc == 0)
            outage = (struct link_outage){0};
        else if (is_needed && rc != -SKEIN_ECANCELED && link_outage_is_due(&outage))
            obs_log(OBS_WARN, "partition", "still cannot connect", "node=%u peer=%u error=%s",
                    queue->shard->node, queue->target, skein_error_name(rc));
        skein_stream_close(queue->stream);
        queue->stream = NULL;
        wire_writer_deinit(&queue->frames);
        queue->bulk_count = 0;
        redial_ns = net_redial_at(&redial, rc == 0);
    } while (skein_wait(&queue->redial, redial_ns) != -SKEIN_ECANCELED &&
             skein_now_ns() - queue->wanted_ns < UNWANTED_NS);
    queue->running = false;
}
