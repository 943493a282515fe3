/* SPDX-License-Identifier: Apache-2.0 */
/* One partition at one instant, as RDB records for the node that assembles a backup. A fiber writes
 * them from a snapshot of the table, one piece ahead of the reader. */
#include "base/mem.h"
#include "cluster/partition/node.h"
#include "kv/backup/export.h"
#include "kv/backup/format.h"
#include "kv/machine/libraries.h"
#include "kv/machine/machine.h"
#include "kv/rdb/rdb.h"
#include "replica/control/control.h"
#include "replica/control/fence.h"
#include "replica/snapshot/backup.h"
#include "skein/error.h"
#include "skein/shard.h"
#include "store/view.h"

#define PIECE_BYTES ((size_t)256 << 10)
#define SOURCE_COUNT_MAX 32u
/* A READ that finds nothing new is answered after this long, which shows that the node is up. */
#define READ_WAIT_NS UINT64_C(500000000)
/* The reader asks without pause, so after this much silence it is gone. */
#define ABANDONED_NS UINT64_C(10000000000)

struct source {
    struct skein_list link;
    struct kv_sources *sources;
    struct replica *replica;
    uint64_t id, asked_ns;
    uint8_t parts;
    struct kv_slots slots;
    struct keyspace keys;         /* a view, unless the registry is wanted */
    struct store_table *registry; /* a view, if it is */
    struct rdb_writer writer;
    /* The piece on offer, which lies in the writer's buffer, and where it begins. */
    struct bytes piece;
    uint64_t offset;
    bool finished, closed;
    int failure;
};

void
kv_sources_init(struct kv_sources *sources)
{
    *sources = (struct kv_sources){0};
    list_init(&sources->list);
    skein_waitq_init(&sources->changed);
}

/* ---- writing ---- */

static int
await_reader(struct source *source)
{
    uint64_t until_ns = source->asked_ns + ABANDONED_NS;
    if (skein_now_ns() >= until_ns)
        return -SKEIN_ETIMEDOUT;
    int rc = skein_wait(&source->sources->changed, until_ns);
    return rc == -SKEIN_ETIMEDOUT ? 0 : rc;
}

static bool
offer(struct rdb_writer *writer)
{
    struct source *source = BASE_CONTAINER_OF(writer, struct source, writer);
    int rc = 0;
    for (size_t at = 0; at < writer->out.count && rc == 0; at += PIECE_BYTES) {
        size_t left = writer->out.count - at, count = left < PIECE_BYTES ? left : PIECE_BYTES;
        rc = replica_backup_pause(source->replica, count);
        source->piece = bytes_borrow(writer->out.data + at, rc == 0 ? count : 0);
        skein_wake_all(&source->sources->changed);
        while (rc == 0 && source->piece.count > 0)
            rc = await_reader(source);
    }
    source->piece = (struct bytes){0};
    source->failure = rc;
    writer->out.count = 0;
    return rc == 0;
}

static void
put_library(void *writer, struct kv_arg name, struct kv_arg code)
{
    if (rdb_goes_on(writer))
        rdb_write_library(writer, code);
}

static int
write_keys(struct source *source)
{
    struct keyspace *keys = &source->keys;
    if (source->parts & KV_SOURCE_FUNCTIONS)
        kv_keyspace_meta_each(keys, KV_ROWS_OF(KV_ROW_LIBRARY), put_library, &source->writer);
    for (keys->db = 0; keys->db < KV_DB_COUNT && source->parts & KV_SOURCE_KEYS; keys->db++)
        rdb_write_database(&source->writer, keys, source->slots);
    return keys->failure;
}

/* The table also has the sessions and the partition map, which mean nothing to a new cluster. */
static int
write_registry(struct source *source)
{
    const struct store_ops *ops = source->registry->ops;
    struct store_cursor *cursor = ops->cursor_open(source->registry, NULL, "", 0);
    struct wire_writer row = {0};
    struct bytes key, value;
    int rc = 0;
    while (rdb_goes_on(&source->writer) && (rc = ops->cursor_next(cursor, &key, &value)) == 0) {
        if (!registry_owns(key, value))
            continue;
        row.count = 0;
        wire_put_u8(&row, (uint8_t)key.count);
        wire_put_raw(&row, key.data, key.count);
        wire_put_raw(&row, value.data, value.count);
        rdb_write_aux(&source->writer, KV_BACKUP_AUX_REGISTRY, row.data, row.count);
    }
    ops->cursor_close(cursor);
    wire_writer_deinit(&row);
    return rc == -SKEIN_ENOTFOUND ? 0 : rc;
}

static void
source_free(struct source *source)
{
    if (source->registry)
        source->registry->ops->close(source->registry);
    else
        kv_keyspace_deinit(&source->keys);
    wire_writer_deinit(&source->writer.out);
    mem_free(source);
}

static void
source_main(void *arg)
{
    struct source *source = arg;
    struct kv_sources *sources = source->sources;
    int rc = source->registry ? write_registry(source) : write_keys(source);
    if (rc == 0 && source->failure == 0)
        offer(&source->writer);
    if (rc < 0)
        source->failure = rc;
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

static void
take_snapshot(struct source *source)
{
    if (source->parts & KV_SOURCE_REGISTRY) {
        source->registry = store_view_open(control_registry(source->replica));
        return;
    }
    kv_keyspace_open_view(&source->keys, kv_machine_keys(replica_machine(source->replica)));
}

static int
serve_open(struct kv_sources *sources, struct partition_shard *shard, uint32_t id,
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
    if (!(parts & KV_SOURCE_REGISTRY) && fence_generation(replica) != generation)
        return -SKEIN_EMOVED;
    if (sources->count >= SOURCE_COUNT_MAX)
        return -SKEIN_EBUSY;
    struct source *source = mem_alloc(sizeof *source);
    *source = (struct source){.sources = sources,
                              .replica = replica,
                              .asked_ns = skein_now_ns(),
                              .parts = parts,
                              .slots = {first, last},
                              .writer = {.flush = offer, .flush_bytes = PIECE_BYTES}};
    skein_entropy(&source->id, sizeof source->id);
    take_snapshot(source);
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

static struct source *
find_source(struct kv_sources *sources, uint64_t id)
{
    list_for_each (link, &sources->list)
        if (LIST_ENTRY(link, struct source, link)->id == id)
            return LIST_ENTRY(link, struct source, link);
    return NULL;
}

/* Asking for the bytes after a piece acknowledges it. **Returns** -SKEIN_EAGAIN if none are ready.
 */
static int
read_piece(struct source *source, uint64_t offset, struct wire_writer *reply)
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
serve_read(struct kv_sources *sources, struct wire_reader *in, struct wire_writer *reply,
           uint64_t deadline_ns)
{
    uint64_t id = wire_get_u64(in), offset = wire_get_u64(in);
    uint64_t until_ns = skein_deadline_in(READ_WAIT_NS);
    int rc = wire_done(in) ? 0 : -SKEIN_EPROTO;
    while (rc == 0) {
        /* It may have ended during the wait. */
        struct source *source = find_source(sources, id);
        rc = source ? read_piece(source, offset, reply) : -SKEIN_ENOTFOUND;
        if (rc != -SKEIN_EAGAIN)
            return rc;
        rc = skein_wait(&sources->changed, until_ns < deadline_ns ? until_ns : deadline_ns);
    }
    wire_put_u8(reply, 0);
    return rc == -SKEIN_ETIMEDOUT ? 0 : rc;
}

int
kv_sources_serve(struct kv_sources *sources, struct partition_shard *shard, uint32_t id,
                 struct replica *replica, struct bytes request, struct wire_writer *reply,
                 uint64_t deadline_ns)
{
    struct wire_reader in = wire_reader_of(request.data, request.count);
    uint8_t op = wire_get_u8(&in);
    if (op == KV_SOURCE_OPEN)
        return serve_open(sources, shard, id, replica, &in, reply, deadline_ns);
    return op == KV_SOURCE_READ ? serve_read(sources, &in, reply, deadline_ns) : -SKEIN_EPROTO;
}
