/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/partition/feed/service.h"

#include "replica/control.h"
#include "replica/feed.h"
#include "replica/feed/log.h"
#include "replica/fence.h"
#include "replica/inspect.h"
#include "replica/replica.h"

#define HEAD_BYTES (1 + 4 + 4 + 4 * FEED_POSITION_BYTES)

bool
feed_get_head(struct wire_reader *in, struct feed_head *out_head)
{
    out_head->flags = wire_get_u8(in);
    out_head->end = feed_get_position(in);
    out_head->lineage = wire_get_u32(in);
    out_head->birth = wire_get_u32(in);
    out_head->start = feed_get_position(in);
    out_head->floor = feed_get_position(in);
    out_head->lacked = feed_get_position(in);
    return !in->failed && out_head->end.generation != FEED_UNKNOWN;
}

static void
prepare(struct feed_server *server, struct feed_request *request)
{
    request->wants_any = request->flags & (FEED_RECORDS | FEED_AWAITS);
}

static struct feed_ring *
find(struct feed_server *server, uint32_t id, struct replica *replica)
{
    struct feed_ring *ring = &replica_feed_if_any(replica)->ring;
    ring->signals = &server->signals;
    return ring;
}

static bool
is_readable(struct feed_ring *ring)
{
    struct replica *replica = ring->replica;
    if (replica_phase(replica) != REPLICA_RUNNING || !replica_machine_is_whole(replica) ||
        control_is_witness(replica))
        return false;
    return !replica_feed(replica)->is_on || replica_feed_is_own(replica);
}

/* Whether a whole chunk has been filled since @position, which may therefore soon be too old. */
static bool
has_aged(const struct feed_ring *ring, struct feed_position position)
{
    const struct feed_chunk *newest = feed_ring_newest(ring);
    return newest && newest->link.prev != &ring->chunks &&
           feed_precedes(position, LIST_ENTRY(newest->link.prev, struct feed_chunk, link)->last);
}

static bool
read_ring(struct feed_ring *ring, struct feed_request *request, struct wire_writer *out)
{
    struct feed_log *log = BASE_CONTAINER_OF(ring, struct feed_log, ring);
    if (request->flags & FEED_RECORDS)
        feed_log_note_request(log);
    const struct feed_position asked = request->position, lacked = ring->lacked[FEED_LOG_CLASS];
    const struct feed_position end = {fence_generation(ring->replica), log->count};
    size_t begin = out->count;
    bool is_whole = true;
    wire_put_space(out, HEAD_BYTES);
    if (request->flags & FEED_RECORDS && feed_precedes(asked, end))
        is_whole = feed_ring_collect(ring, request, end, NULL, out);
    uint8_t *head = out->data + begin;
    head[0] = feed_reply_flags(ring, is_whole);
    feed_store_position(head + 1, is_whole ? end : request->position);
    head += 1 + FEED_POSITION_BYTES;
    wire_store(head, log->is_on ? log->lineage : 0, 4);
    wire_store(head + 4, log->birth, 4);
    feed_store_position(head + 8, log->start);
    feed_store_position(head += 8 + FEED_POSITION_BYTES, log->floor);
    feed_store_position(head + FEED_POSITION_BYTES, lacked);
    if (!log->is_on || asked.generation == FEED_UNKNOWN)
        return true;
    if (request->flags & FEED_AWAITS)
        return !feed_precedes(end, asked);
    return out->count > begin + HEAD_BYTES || !is_whole || end.generation > asked.generation ||
           feed_precedes(asked, lacked) || has_aged(ring, asked);
}

void
feed_shard_init(struct feed_shard *shard, uint64_t feed_bytes)
{
    static const struct feed_server_ops ops = {prepare, find, is_readable, read_ring};
    *shard = (struct feed_shard){.feed_bytes = feed_bytes};
    feed_server_init(&shard->server, &ops);
    skein_semaphore_init(&shard->copies, FEED_COPIES_BYTES_MAX);
    skein_scope_init(&shard->scope);
}

int
feed_shard_serve(struct feed_shard *shard, struct partition_shard *partitions,
                 struct replica *replica, struct bytes request, struct wire_writer *reply,
                 uint64_t deadline_ns)
{
    struct wire_reader in = wire_reader_of(request.data, request.count);
    if (wire_get_u8(&in) == FEED_SERVE_ONE)
        return feed_serve(&shard->server, find(&shard->server, 0, replica), &in, reply,
                          deadline_ns);
    if (!partitions)
        return -SKEIN_ENOTLEADER;
    return feed_serve_shared(&shard->server, partitions, &in, reply, deadline_ns);
}

void
feed_shard_release(struct feed_shard *shard, struct replica *replica)
{
    feed_server_release(&shard->server, &replica_feed_if_any(replica)->ring);
}
