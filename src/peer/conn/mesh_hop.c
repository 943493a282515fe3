/* SPDX-License-Identifier: Apache-2.0 */
/* Passes messages between the shards of one node, which is called a hop. */
#include "peer/conn/mesh.h"

#include <string.h>

#include "base/copy.h"
#include "base/mem.h"
#include "base/spare.h"
#include "base/units.h"
#include "core/smp/call.h"
#include "skein/call.h"
#include "skein/error.h"
#include "skein/group.h"
#include "skein/shard.h"

#define KEPT_BYTES_MAX ((size_t)1 << 20)
/* This bounds the bytes of the messages posted to another shard. The mailbox's ring bounds only
 * their number. */
#define POST_BYTES_MAX ((size_t)256 << 10)
#define LENGTH_BYTES 4u

/* The messages for one shard. Each is preceded by its length. */
struct mesh_hop {
    struct mesh *mesh;
    unsigned target;
    struct wire_writer waiting, carried;
    struct skein_waitq wake;
    bool running, is_carrying;
};

void
peer_on_shard(unsigned shard, int64_t (*fn)(void *arg), void *arg)
{
    skein_shield(true);
    if (shard == skein_shard_index()) {
        (void)fn(arg);
    } else {
        /* @fn always returns 0, so an error means that no fiber could be started. Try again. */
        while (call_own(shard, fn, arg, SKEIN_NEVER) < 0)
            (void)!skein_sleep(skein_deadline_in(MS_NS));
    }
    skein_shield(false);
}

void
mesh_hops_init(struct mesh *mesh)
{
    unsigned count = mesh->shard->node->shard_count;
    mesh->hops = mem_alloc(count * sizeof *mesh->hops);
    for (unsigned i = 0; i < count; i++) {
        mesh->hops[i] = (struct mesh_hop){.mesh = mesh, .target = i};
        skein_waitq_init(&mesh->hops[i].wake);
    }
}

void
mesh_hops_deinit(struct mesh *mesh)
{
    for (unsigned i = 0; i < mesh->shard->node->shard_count; i++)
        wire_writer_deinit(&mesh->hops[i].waiting);
    mem_free(mesh->hops);
}

static struct mesh *
target_of(const struct mesh_hop *hop)
{
    return hop->mesh->shard->node->shards[hop->target]->mesh;
}

/* ---- in batches ---- */

static int64_t
arrive(void *arg)
{
    struct mesh_hop *hop = arg;
    struct mesh *target = target_of(hop);
    struct bytes batch = hop->carried.count < SPARE_LARGE_BYTES
                             ? bytes_borrow(hop->carried.data, hop->carried.count)
                             : spare_take(&hop->carried);
    for (size_t at = 0; at < batch.count && !target->closed;) {
        size_t count = wire_load(batch.data + at, LENGTH_BYTES), begin = at + LENGTH_BYTES;
        /* Copy a small message, because a slice would keep the whole buffer alive. */
        struct bytes message = count < SPARE_LARGE_BYTES ? bytes_copy(batch.data + begin, count)
                                                         : bytes_slice(batch, begin, count);
        (void)mesh_deliver(target, 0, message);
        bytes_unref(&message);
        at = begin + count;
    }
    bytes_unref(&batch);
    return 0;
}

/* Carries messages to another shard. Those that are queued during one batch form the next. */
static void
carry(void *arg)
{
    struct mesh_hop *hop = arg;
    while (!skein_cancelled() && (hop->waiting.count || skein_wait(&hop->wake, SKEIN_NEVER) == 0)) {
        struct wire_writer unused = hop->carried;
        hop->carried = hop->waiting;
        hop->waiting = unused;
        hop->is_carrying = true;
        peer_on_shard(hop->target, arrive, hop);
        hop->is_carrying = false;
        hop->carried.count = 0;
        if (hop->carried.capacity > KEPT_BYTES_MAX)
            wire_writer_deinit(&hop->carried);
    }
    wire_writer_deinit(&hop->carried);
}

/* ---- singly ---- */

/* The buffer has the receiving mesh's address, and then the message. */
static void
arrive_posted(void *arg)
{
    struct skein_bytes_buf *buf = arg;
    struct mesh *target;
    memcpy(&target, buf->data, sizeof target);
    struct bytes message = {buf, buf->data + sizeof target, buf->capacity_bytes - sizeof target};
    if (!target->closed)
        (void)mesh_deliver(target, 0, message);
    bytes_unref(&message);
}

static void
store_message(uint8_t *out, const struct peer_head *head, struct bytes first, struct bytes rest)
{
    peer_head_store(out, head);
    mem_copy(out + PEER_HEAD_BYTES, first.data, first.count);
    mem_copy(out + PEER_HEAD_BYTES + first.count, rest.data, rest.count);
}

/*
 * Posts a message directly to another shard if its delivery needs no fiber, and if it would not
 * overtake a batch. A batch is slower, because it needs a fiber on each side and waits for the
 * previous batch. That adds several scheduler rounds, in which the other shard may be idle.
 * **Returns** false if the message must be queued instead.
 */
static bool
post(const struct mesh_hop *hop, const struct peer_head *head, struct bytes first,
     struct bytes rest)
{
    const struct mesh *mesh = hop->mesh;
    size_t bytes = sizeof(struct mesh *) + PEER_HEAD_BYTES + first.count + rest.count;
    if (head->type >= PEER_TYPE_END || !(mesh->ops->posted_types >> head->type & 1) ||
        bytes > POST_BYTES_MAX || hop->waiting.count || hop->is_carrying || mesh->closed ||
        hop->target == mesh->shard->index)
        return false;
    struct mesh *target = target_of(hop);
    struct skein_bytes_buf *buf = bytes_new(bytes);
    memcpy(buf->data, &target, sizeof target);
    store_message(buf->data + sizeof target, head, first, rest);
    bool is_posted = skein_post(hop->target, arrive_posted, buf) == 0;
    if (!is_posted)
        mem_free(buf);
    return is_posted;
}

int
mesh_hop(struct mesh *mesh, const struct peer_head *head, struct bytes first, struct bytes rest)
{
    struct mesh_hop *hop = &mesh->hops[head->lane % mesh->shard->node->shard_count];
    size_t count = PEER_HEAD_BYTES + first.count + rest.count;
    if (post(hop, head, first, rest))
        return 0;
    if (!hop->running && !mesh->closed)
        hop->running = skein_spawn_at(SKEIN_PRIORITY_CRITICAL, &mesh->conns.fibers, "mesh", carry,
                                      hop, SKEIN_STACK_LARGE) == 0;
    if ((hop->waiting.count > 0 && hop->waiting.count + count > MESH_QUEUE_BYTES_MAX) ||
        !spare_reserve(&hop->waiting, LENGTH_BYTES + count))
        return -SKEIN_EAGAIN;
    uint8_t *out = wire_put_space(&hop->waiting, LENGTH_BYTES + count);
    wire_store(out, count, LENGTH_BYTES);
    store_message(out + LENGTH_BYTES, head, first, rest);
    skein_wake_all(&hop->wake);
    return 0;
}
