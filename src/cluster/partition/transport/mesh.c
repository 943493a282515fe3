/* SPDX-License-Identifier: Apache-2.0 */
/* Queues the mesh's messages, passes them between shards (a "hop"), and delivers them. */
#include <string.h>

#include "base/copy.h"
#include "base/spare.h"
#include "cluster/partition/internal.h"
#include "core/smp/call.h"
#include "replica/wire/bulk.h"
#include "peer/liveness/peer_table.h"
#include "peer/node.h"
#include "replica/wire/envelope.h"
#include "skein/call.h"
#include "skein/dns.h"
#include "skein/group.h"
#include "skein/tls.h"

#define QUEUE_BYTES_MAX ((size_t)64 << 20)
#define CONGESTED_BYTES ((size_t)128 << 10)
/*
 * Bulk messages are paced only if the round trip is at least this long. They are not paced on a
 * LAN, because clients' calls share the connection and would have to wait.
 */
#define PACED_ROUND_TRIP_NS_MIN (5 * MS_NS)
#define SINCE_BYTES 4u
#define KEPT_BYTES_MAX ((size_t)1 << 20)
/*
 * This bounds the bytes of the messages posted to another shard. The mailbox's ring bounds only
 * their number.
 */
#define POST_BYTES_MAX ((size_t)256 << 10)

static void
queue_init(struct mesh_queue *queue, struct partition_shard *shard, uint32_t target)
{
    *queue = (struct mesh_queue){.shard = shard, .target = target};
    skein_waitq_init(&queue->wake);
    skein_waitq_init(&queue->redial);
}

static enum peer_way
way_to(void *shard, uint32_t node)
{
    if (!mesh_connected(shard, node))
        return PEER_WAY_NONE;
    return mesh_peer(shard, node)->is_previous ? PEER_WAY_PREVIOUS : PEER_WAY_CURRENT;
}

static int
send_typed(void *shard, uint32_t node, const struct peer_head *head, struct bytes first,
           struct bytes rest, bool ahead)
{
    const struct mesh_head same = {head->type, head->from, head->lane, head->subject};
    return mesh_send(shard, node, &same, first, rest, ahead);
}

int
mesh_init(struct partition_shard *shard)
{
    struct mesh *mesh = &shard->mesh;
    const struct partition_host *host = shard->host;
    if (shard->peers) {
        shard->peers->mesh = shard;
        shard->peers->mesh_way_to = way_to;
        shard->peers->mesh_send = send_typed;
    }
    mesh->table = link_peer_table(host->options.link);
    skein_scope_init(&mesh->fibers);
    mesh_guard_init(mesh);
    skein_waitq_init(&mesh->answered);
    for (uint32_t i = 0; i < MESH_BUCKETS; i++)
        list_init(&mesh->peers[i]);
    mesh->hops = mem_alloc(host->shard_count * sizeof *mesh->hops);
    for (unsigned i = 0; i < host->shard_count; i++)
        queue_init(&mesh->hops[i], shard, i);
    if (!host->options.key)
        return 0;
    skein_assert(host->options.key == &host->key); /* the caller's key was only borrowed */
    struct skein_tls_options tls = {.key = host->options.key};
    int rc = skein_tls_open_why(&mesh->tls, &tls, NULL);
    tls.key = shard->index == 0 ? host->options.previous_key : NULL;
    return rc < 0 || !tls.key ? rc : skein_tls_open_why(&mesh->previous_tls, &tls, NULL);
}

static int64_t
do_nothing(void *arg)
{
    return 0;
}

void
mesh_stop(struct mesh *mesh)
{
    mesh->closed = true;
    skein_scope_cancel(&mesh->fibers);
    skein_scope_join(&mesh->fibers);
    /* Wait until the other shards have handled the messages that this shard has posted to them,
     * because those messages point to state that is about to be freed. An empty call to each shard
     * does that, since it arrives after all earlier posts. This works even if the call is refused
     * for lack of a fiber. A refused call is not retried, because the root may never free a
     * fiber. */
    if (skein_shard_count() > 1)
        (void)!call_own_all(do_nothing, NULL, SKEIN_NEVER);
}

void
mesh_deinit(struct mesh *mesh)
{
    skein_assert(mesh->closed && mesh->strangers.count == 0);
    for (uint32_t i = 0; i < MESH_BUCKETS; i++) {
        list_for_each_safe (link, &mesh->peers[i]) {
            struct mesh_peer *peer = LIST_ENTRY(link, struct mesh_peer, link);
            for (struct mesh_queue *queue = peer->queues; queue < peer->queues + 2; queue++) {
                skein_assert(!queue->running && !queue->up && queue->writing_bytes == 0);
                wire_writer_deinit(&queue->frames);
            }
            mem_free(peer);
        }
    }
    for (unsigned i = 0; i < mesh->hops->shard->host->shard_count; i++)
        wire_writer_deinit(&mesh->hops[i].frames);
    mem_free(mesh->hops);
    texts_deinit(&mesh->texts);
    skein_dns_close(mesh->dns);
    skein_tls_close(mesh->tls);
    skein_tls_close(mesh->previous_tls);
}

struct mesh_peer *
mesh_peer(struct partition_shard *shard, uint32_t node)
{
    struct skein_list *bucket = &shard->mesh.peers[node % MESH_BUCKETS];
    list_for_each (link, bucket)
        if (LIST_ENTRY(link, struct mesh_peer, link)->queues[0].target == node)
            return LIST_ENTRY(link, struct mesh_peer, link);
    struct mesh_peer *peer = mem_zalloc(sizeof *peer);
    queue_init(&peer->queues[0], shard, node);
    queue_init(&peer->queues[1], shard, node);
    list_init(&peer->long_polls);
    list_push_back(bucket, &peer->link);
    return peer;
}

void
mesh_redial(struct partition_shard *shard, uint32_t node)
{
    for (uint32_t i = 0; i < MESH_BUCKETS; i++) {
        list_for_each (link, &shard->mesh.peers[i]) {
            struct mesh_queue *queues = LIST_ENTRY(link, struct mesh_peer, link)->queues;
            if (node != 0 && queues[0].target != node)
                continue;
            skein_wake_all(&queues[0].redial);
            skein_wake_all(&queues[1].redial);
        }
    }
}

static void
want(struct mesh_queue *queue, void (*carry)(void *arg))
{
    struct mesh *mesh = &queue->shard->mesh;
    if (queue->up || mesh->closed)
        return;
    queue->wanted_ns = skein_now_ns();
    if (!queue->running)
        queue->running = skein_spawn_at(SKEIN_PRIORITY_CRITICAL, &mesh->fibers, "mesh", carry,
                                        queue, SKEIN_STACK_LARGE) == 0;
}

bool
mesh_connected(struct partition_shard *shard, uint32_t node)
{
    if (node == shard->node)
        return true;
    struct mesh_queue *queue = &mesh_peer(shard, node)->queues[0];
    want(queue, mesh_dial);
    return queue->up;
}

/* ---- hops ---- */

struct hop {
    struct partition_shard *target;
    struct wire_writer frames;
};

static int deliver(struct partition_shard *shard, uint32_t node, struct bytes message);

/* The frames have not left the process, so their headers have a length but no checksum. */
static int64_t
arrive(void *arg)
{
    struct hop *hop = arg;
    struct bytes frames = hop->frames.count < SPARE_LARGE_BYTES
                              ? bytes_borrow(hop->frames.data, hop->frames.count)
                              : spare_take(&hop->frames);
    for (size_t at = 0; at < frames.count && !hop->target->mesh.closed;) {
        size_t count = wire_load(frames.data + at, 4), begin = at + LINK_FRAME_HEADER_BYTES;
        /* Copy a small message, because a slice would keep the whole buffer alive. */
        struct bytes message = count < SPARE_LARGE_BYTES ? bytes_copy(frames.data + begin, count)
                                                         : bytes_slice(frames, begin, count);
        (void)deliver(hop->target, 0, message);
        bytes_unref(&message);
        at = begin + count;
    }
    bytes_unref(&frames);
    return 0;
}

/* Carries frames to another shard. Frames that are queued during one batch form the next batch. */
static void
carry_hops(void *arg)
{
    struct mesh_queue *queue = arg;
    struct hop hop = {.target = queue->shard->host->shards[queue->target]};
    queue->up = true;
    while (!skein_cancelled() &&
           (queue->frames.count || skein_wait(&queue->wake, SKEIN_NEVER) == 0)) {
        struct wire_writer spare = hop.frames;
        hop.frames = queue->frames;
        queue->frames = spare;
        queue->writing_bytes = hop.frames.count;
        partition_on_shard(queue->target, arrive, &hop);
        skein_assert(queue->up);
        queue->writing_bytes = hop.frames.count = 0;
        if (hop.frames.capacity > KEPT_BYTES_MAX)
            wire_writer_deinit(&hop.frames);
    }
    wire_writer_deinit(&hop.frames);
}

static void
store_head(uint8_t out[MESH_HEAD_BYTES], const struct mesh_head *head)
{
    out[0] = (uint8_t)head->type;
    wire_store(out + 1, head->from, 2);
    wire_store(out + 3, head->lane, 2);
    wire_store(out + 5, head->partition, 4);
}

/* The buffer has the receiving shard's address, and then the message. */
static void
arrive_posted(void *arg)
{
    struct skein_bytes_buf *buf = arg;
    struct partition_shard *target;
    memcpy(&target, buf->data, sizeof target);
    struct bytes message = {buf, buf->data + sizeof target, buf->capacity_bytes - sizeof target};
    if (!target->mesh.closed)
        (void)deliver(target, 0, message);
    bytes_unref(&message);
}

/*
 * Posts a message directly to another shard if its delivery never suspends, and if it would not
 * overtake a batch. A batch is slower, because it needs a fiber on each side and waits for the
 * previous batch. That adds several scheduler rounds, in which the other shard may be idle.
 * **Returns** false if the message must be queued instead.
 */
static bool
post_hop(const struct mesh_queue *queue, const struct mesh_head *head, struct bytes first,
         struct bytes rest)
{
    struct partition_shard *target = queue->shard->host->shards[queue->target];
    size_t bytes = sizeof target + MESH_HEAD_BYTES + first.count + rest.count;
    if ((head->type != MESH_CALL && head->type != MESH_REPLY) || bytes > POST_BYTES_MAX ||
        queue->frames.count || queue->writing_bytes || queue->shard->mesh.closed ||
        queue->target == queue->shard->index)
        return false;
    struct skein_bytes_buf *buf = bytes_new(bytes);
    uint8_t *body = buf->data + sizeof target + MESH_HEAD_BYTES;
    memcpy(buf->data, &target, sizeof target);
    store_head(buf->data + sizeof target, head);
    mem_copy(body, first.data, first.count);
    mem_copy(body + first.count, rest.data, rest.count);
    bool is_posted = skein_post(queue->target, arrive_posted, buf) == 0;
    if (!is_posted)
        mem_free(buf);
    return is_posted;
}

/* ---- sending and receiving ---- */

static int
put(struct mesh_queue *queue, bool is_hop, const struct mesh_head *head, struct bytes first,
    struct bytes rest)
{
    struct wire_writer *out = &queue->frames;
    size_t start = out->count, count = MESH_HEAD_BYTES + first.count + rest.count;
    if (count > MESH_MESSAGE_BYTES_MAX)
        return -SKEIN_ETOOBIG;
    if ((start > 0 && start + count > QUEUE_BYTES_MAX) ||
        !spare_reserve(out, LINK_FRAME_HEADER_BYTES + count))
        return -SKEIN_EAGAIN;
    wire_put_space(out, LINK_FRAME_HEADER_BYTES);
    store_head(wire_put_space(out, MESH_HEAD_BYTES), head);
    wire_put_raw(out, first.data, first.count);
    wire_put_raw(out, rest.data, rest.count);
    if (is_hop)
        wire_store(out->data + start, count, LINK_FRAME_HEADER_BYTES);
    else
        link_frame_header(out->data + start, out->data + start + LINK_FRAME_HEADER_BYTES, count);
    skein_wake_all(&queue->wake);
    return 0;
}

int
mesh_send(struct partition_shard *shard, uint32_t node, const struct mesh_head *head,
          struct bytes first, struct bytes rest, bool ahead)
{
    if (node == shard->node) {
        struct mesh_queue *hop = &shard->mesh.hops[partition_shard_of(shard->host, head->lane)];
        if (post_hop(hop, head, first, rest))
            return 0;
        want(hop, carry_hops);
        return put(hop, true, head, first, rest);
    }
    struct mesh_queue *queues = mesh_peer(shard, node)->queues;
    want(&queues[0], mesh_dial);
    /*
     * Use the second connection only while the first is congested, because a single connection is
     * cheaper.
     */
    bool is_congested = queues[0].frames.count + queues[0].writing_bytes > CONGESTED_BYTES ||
                        queues[0].bulk_count > 0;
    if (ahead)
        want(&queues[1], mesh_dial);
    return put(&queues[ahead && is_congested && queues[1].up], false, head, first, rest);
}

void
partition_note(struct partition_shard *shard, uint32_t node, struct bytes first, struct bytes rest)
{
    struct mesh_head head = {MESH_NOTE, shard->node, 0, PARTITION_DIRECTORY};
    (void)mesh_send(shard, node, &head, first, rest, false);
}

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
link_put(struct part_replica *part_replica, uint32_t node, struct bytes message, bool ahead)
{
    struct mesh_head head = {MESH_RAFT, part_replica->shard->node, part_replica->lane,
                             part_replica->id};
    uint8_t since[SINCE_BYTES];
    wire_store(since, part_replica->since, sizeof since);
    if (!mesh_connected(part_replica->shard, node))
        return -SKEIN_EAGAIN;
    return mesh_send(part_replica->shard, node, &head, bytes_borrow(since, sizeof since), message,
                     ahead);
}

static int
link_send(struct replica_link *link, uint32_t node, struct bytes message)
{
    struct partition_shard *shard = part_replica_of(link)->shard;
    const struct peer_table *table = link_peer_table(shard->host->options.link);
    int rc = link_put(part_replica_of(link), node, message, false);
    if (rc == 0 && peer_table_round_trip_ns(table, node) >= PACED_ROUND_TRIP_NS_MIN &&
        bulk_is_message(message))
        mesh_peer(shard, node)->queues[0].bulk_count++;
    return rc;
}

static int
link_send_ahead(struct replica_link *link, uint32_t node, struct bytes message)
{
    return link_put(part_replica_of(link), node, message, true);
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

static int
deliver(struct partition_shard *shard, uint32_t node, struct bytes message)
{
    struct wire_reader in = wire_reader_of(message.data, message.count);
    struct mesh_head head = {.type = wire_get_u8(&in)};
    head.from = wire_get_u16(&in);
    head.lane = wire_get_u16(&in);
    head.partition = wire_get_u32(&in);
    if (in.failed || wire_left(&in) == 0 || (node != 0 && head.from != node))
        return -SKEIN_EPROTO;
    message.data += MESH_HEAD_BYTES;
    message.count -= MESH_HEAD_BYTES;
    mesh_on_heard(shard, head.from);
    if (head.type == MESH_PLACE) {
        mesh_on_place(shard, head.from, message);
    } else if (partition_shard_of(shard->host, head.lane) != shard->index) {
        (void)mesh_send(shard, shard->node, &head, message, (struct bytes){0}, false);
    } else if (head.type == MESH_CALL || head.type == MESH_PACKED_CALL) {
        serve_on_call(shard, &head, message);
    } else if (head.type == MESH_OFFER_TEXTS) {
        struct mesh_head back = {MESH_TAKES_TEXTS, shard->node, wire_get_u16(&in)};
        (void)mesh_send(shard, head.from, &back, message, (struct bytes){0}, false);
    } else if (head.type == MESH_TAKES_TEXTS) {
        mesh_peer(shard, head.from)->takes_texts = true;
    } else if (head.type == MESH_REPLY) {
        call_on_reply(shard, &head, message);
    } else if (head.type == MESH_WORKING) {
        call_on_working(shard, &head, message);
    } else if (head.type == MESH_PIECE) {
        call_on_piece(shard, &head, message);
    } else if (head.type == MESH_NOTE) {
        const struct partition_options *options = &shard->host->options;
        if (options->hooks->on_note && shard->index == 0)
            options->hooks->on_note(options->owner, head.from, message);
    } else if (head.type == MESH_YIELD) {
        admission_on_yield(shard, head.from);
    } else if (head.type == MESH_RAFT) {
        give_to_part_replica(part_replica_find(shard, head.partition), head.from, message);
    } else if (shard->peers) {
        const struct peer_head same = {(uint8_t)head.type, head.from, head.lane, head.partition};
        peer_deliver(shard->peers, &same, message);
    }
    return 0;
}

int
mesh_receive(struct partition_shard *shard, struct link_frame_parser *parser, uint32_t node,
             const uint8_t *data, size_t count)
{
    struct bytes message;
    int rc;
    while ((rc = link_frame_feed(parser, &data, &count, &message)) == 1) {
        rc = deliver(shard, node, message);
        bytes_unref(&message);
        if (rc < 0)
            break;
    }
    return rc;
}

void
mesh_on_lost(struct partition_shard *shard, uint32_t node)
{
    /* Forget the unanswered probes, because the node may return at once as a new process, which has
     * had no chance to answer. */
    peer_path_forget(&mesh_peer(shard, node)->path);
    mesh_peer(shard, node)->takes_texts = false;
    skein_wake_all(&shard->mesh.answered);
    call_on_lost(shard, node);
    if (shard->peers)
        peer_on_lost(shard->peers, node);
    list_for_each (link, &shard->part_replicas) {
        struct part_replica *part_replica = LIST_ENTRY(link, struct part_replica, link);
        if (part_replica->handler)
            part_replica->handler->on_lost(part_replica->handler->owner, node);
    }
}

void
mesh_on_error(const struct mesh_queue *queue, int error)
{
    const struct mesh_queue *queues = mesh_peer(queue->shard, queue->target)->queues;
    if (!link_is_hang_up(error) || queues[0].up || queues[1].up)
        return;
    list_for_each (link, &queue->shard->part_replicas) {
        struct part_replica *part_replica = LIST_ENTRY(link, struct part_replica, link);
        if (part_replica->handler)
            part_replica->handler->on_down(part_replica->handler->owner, queue->target);
    }
}
