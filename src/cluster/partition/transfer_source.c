/* SPDX-License-Identifier: Apache-2.0 */
/* The sending side of a transfer. A fiber writes the content, one piece ahead of the reader. */
#include "base/mem.h"
#include "cluster/partition/transfer.h"
#include "replica/control.h"
#include "replica/fence.h"
#include "replica/snapshot/backup.h"
#include "skein/shard.h"

#define SOURCE_COUNT_MAX 32u
/* A READ that finds nothing new is answered after this long, which shows that the node is up. */
#define READ_WAIT_NS UINT64_C(500000000)
/* The reader asks without pause, so after this much silence it is gone. */
#define ABANDONED_NS UINT64_C(10000000000)

void
transfer_sources_init(struct transfer_sources *sources, const struct transfer_source_ops *ops)
{
    *sources = (struct transfer_sources){.ops = ops};
    list_init(&sources->list);
    skein_waitq_init(&sources->changed);
}

/* ---- writing ---- */

static int
await_reader(struct transfer_source *source)
{
    uint64_t until_ns = source->asked_ns + ABANDONED_NS;
    if (skein_now_ns() >= until_ns)
        return -SKEIN_ETIMEDOUT;
    int rc = skein_wait(&source->sources->changed, until_ns);
    return rc == -SKEIN_ETIMEDOUT ? 0 : rc;
}

int
transfer_offer(struct transfer_source *source, const void *data, size_t count)
{
    int rc = 0;
    for (size_t at = 0; at < count && rc == 0; at += TRANSFER_PIECE_BYTES) {
        size_t bytes = count - at < TRANSFER_PIECE_BYTES ? count - at : TRANSFER_PIECE_BYTES;
        rc = replica_backup_pause(source->replica, bytes);
        source->piece = bytes_borrow((const uint8_t *)data + at, rc == 0 ? bytes : 0);
        skein_wake_all(&source->sources->changed);
        while (rc == 0 && source->piece.count > 0)
            rc = await_reader(source);
    }
    source->piece = (struct bytes){0};
    return rc;
}

static void
source_free(struct transfer_source *source)
{
    if (source->sources->ops->release)
        source->sources->ops->release(source);
    mem_free(source);
}

static void
source_main(void *arg)
{
    struct transfer_source *source = arg;
    struct transfer_sources *sources = source->sources;
    source->failure = sources->ops->write(source);
    source->finished = true;
    skein_wake_all(&sources->changed);
    while (!source->closed && await_reader(source) == 0)
        continue;
    list_remove(&source->link);
    sources->count--;
    skein_wake_all(&sources->changed);
    source_free(source);
}

/* ---- requests ---- */

static int
serve_open(struct transfer_sources *sources, struct partition_shard *shard, uint32_t id,
           struct replica *replica, struct wire_reader *in, struct wire_writer *reply,
           uint64_t deadline_ns)
{
    uint8_t parts = wire_get_u8(in);
    uint32_t generation = wire_get_u32(in);
    uint16_t first = wire_get_u16(in), last = wire_get_u16(in);
    if (!wire_done(in))
        return -SKEIN_EPROTO;
    int rc = control_is_witness(replica) ? -SKEIN_ENOTLEADER : 0;
    if (rc < 0 || (rc = control_catch_up(replica, deadline_ns)) < 0)
        return rc;
    if (partition_local(shard, id) != replica || !replica_machine_is_whole(replica) ||
        !control_registry(replica))
        return -SKEIN_ENOTLEADER;
    /* With the caller's generation, this replica owns the slots and has every acknowledged write to
     * them. Nothing suspends between this check and the snapshot. */
    if (!(parts & TRANSFER_ROOT) && fence_generation(replica) != generation)
        return -SKEIN_EMOVED;
    if (sources->count >= SOURCE_COUNT_MAX)
        return -SKEIN_EBUSY;
    struct transfer_source *source = mem_zalloc(sources->ops->bytes);
    *source = (struct transfer_source){.replica = replica,
                                       .request = {parts, generation, first, last},
                                       .sources = sources,
                                       .asked_ns = skein_now_ns()};
    skein_entropy(&source->id, sizeof source->id);
    if (sources->ops->capture)
        sources->ops->capture(source);
    if (partition_spawn(shard, id, "export", source_main, source) < 0) {
        source_free(source);
        return -SKEIN_EBUSY;
    }
    list_push_back(&sources->list, &source->link);
    sources->count++;
    wire_put_u32(reply, partition_shard_options(shard)->replica.node);
    wire_put_u64(reply, source->id);
    return 0;
}

static struct transfer_source *
find_source(struct transfer_sources *sources, uint64_t id)
{
    list_for_each (link, &sources->list)
        if (LIST_ENTRY(link, struct transfer_source, link)->id == id)
            return LIST_ENTRY(link, struct transfer_source, link);
    return NULL;
}

/* Asking for the bytes after a piece acknowledges it. **Returns** -SKEIN_EAGAIN if none are ready.
 */
static int
read_piece(struct transfer_source *source, uint64_t offset, struct wire_writer *reply)
{
    source->asked_ns = skein_now_ns();
    if (source->piece.count > 0 && offset == source->offset + source->piece.count) {
        source->offset = offset;
        source->piece = (struct bytes){0};
        skein_wake_all(&source->sources->changed);
    }
    if (offset != source->offset)
        return -SKEIN_ENOTFOUND;
    if (source->finished) {
        source->closed = true;
        skein_wake_all(&source->sources->changed);
    } else if (source->piece.count == 0) {
        return -SKEIN_EAGAIN;
    }
    wire_put_u8(reply, source->finished);
    wire_put_raw(reply, source->piece.data, source->piece.count);
    return source->failure == -SKEIN_ECANCELED ? -SKEIN_ENOTFOUND : source->failure;
}

static int
serve_read(struct transfer_sources *sources, struct wire_reader *in, struct wire_writer *reply,
           uint64_t deadline_ns)
{
    uint64_t id = wire_get_u64(in), offset = wire_get_u64(in);
    uint64_t until_ns = skein_deadline_in(READ_WAIT_NS);
    int rc = wire_done(in) ? 0 : -SKEIN_EPROTO;
    while (rc == 0) {
        /* It may have ended during the wait. */
        struct transfer_source *source = find_source(sources, id);
        rc = source ? read_piece(source, offset, reply) : -SKEIN_ENOTFOUND;
        if (rc != -SKEIN_EAGAIN)
            return rc;
        rc = skein_wait(&sources->changed, until_ns < deadline_ns ? until_ns : deadline_ns);
    }
    wire_put_u8(reply, 0);
    return rc == -SKEIN_ETIMEDOUT ? 0 : rc;
}

int
transfer_serve(struct transfer_sources *sources, struct partition_shard *shard, uint32_t id,
               struct replica *replica, struct bytes request, struct wire_writer *reply,
               uint64_t deadline_ns)
{
    struct wire_reader in = wire_reader_of(request.data, request.count);
    uint8_t op = wire_get_u8(&in);
    if (op == TRANSFER_OPEN)
        return serve_open(sources, shard, id, replica, &in, reply, deadline_ns);
    return op == TRANSFER_READ ? serve_read(sources, &in, reply, deadline_ns) : -SKEIN_EPROTO;
}
