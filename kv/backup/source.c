/* SPDX-License-Identifier: Apache-2.0 */
/* One partition at one instant, as RDB records, written from a snapshot of its table. */
#include "kv/backup/export.h"
#include "kv/rdb/backup_format.h"
#include "kv/machine/libraries.h"
#include "kv/machine/machine.h"
#include "kv/rdb/rdb.h"
#include "replica/control.h"
#include "replica/history/folder.h"
#include "replica/membership/cluster_id.h"
#include "replica/replica.h"
#include "replica/snapshot/state_stream.h"
#include "skein/error.h"
#include "table/view.h"

struct source {
    struct transfer_source base;
    struct keyspace keys; /* a read-only view of the keys, unless the registry is requested */
    uint8_t cluster[CLUSTER_ID_BYTES];
    struct table *registry; /* a read-only view of the registry, if it is requested */
    struct rdb_writer writer;
    int failure;
};

static bool
offer(struct rdb_writer *writer)
{
    struct source *source = BASE_CONTAINER_OF(writer, struct source, writer);
    source->failure = transfer_offer(&source->base, writer->out.data, writer->out.count);
    writer->out.count = 0;
    return source->failure == 0;
}

static void
put_library(void *writer, struct kv_arg name, struct kv_arg code)
{
    if (rdb_goes_on(writer))
        rdb_write_library(writer, code);
}

int
kv_source_write_keys(struct rdb_writer *writer, struct keyspace *keys, struct kv_slots slots,
                     unsigned parts)
{
    if (parts & KV_SOURCE_FUNCTIONS)
        kv_keyspace_meta_each(keys, KV_ROWS_OF(KV_ROW_LIBRARY), put_library, writer);
    for (keys->db = 0; keys->db < KV_DB_COUNT && parts & KV_SOURCE_KEYS; keys->db++)
        rdb_write_database(writer, keys, slots);
    return keys->failure;
}

/* Only the registry's records are written. The table also has the sessions and the partition map,
 * which mean nothing to a new cluster. */
int
kv_source_write_registry(struct rdb_writer *writer, const uint8_t cluster[16],
                         struct table *registry)
{
    char id[CLUSTER_ID_TEXT_BYTES];
    rdb_write_aux(writer, KV_BACKUP_AUX_CLUSTER, cluster_id_format(cluster, id), sizeof id - 1);
    const struct table_ops *ops = registry->ops;
    struct table_cursor *cursor = ops->cursor_open(registry, NULL, "", 0);
    struct wire_writer row = {0};
    struct bytes key, value;
    int rc = 0;
    while (rdb_goes_on(writer) && (rc = ops->cursor_next(cursor, &key, &value)) == 0) {
        if (!registry_owns(key, value))
            continue;
        row.count = 0;
        wire_put_u8(&row, (uint8_t)key.count);
        wire_put_raw(&row, key.data, key.count);
        wire_put_raw(&row, value.data, value.count);
        rdb_write_aux(writer, KV_BACKUP_AUX_REGISTRY, row.data, row.count);
    }
    ops->cursor_close(cursor);
    wire_writer_deinit(&row);
    return rc == -SKEIN_ENOTFOUND ? 0 : rc;
}

static int
capture(struct transfer_source *base)
{
    struct source *source = BASE_CONTAINER_OF(base, struct source, base);
    source->writer = (struct rdb_writer){.flush = offer, .flush_bytes = TRANSFER_PIECE_BYTES};
    base->pin = state_pin_open(base->replica, "backup");
    memcpy(source->cluster, history_chain_of(base->replica).lineage, sizeof source->cluster);
    if (base->request.parts & KV_SOURCE_REGISTRY)
        source->registry = table_view_open(control_registry(base->replica));
    else
        kv_keyspace_open_view(&source->keys, kv_machine_keys(replica_machine(base->replica)));
    return 0;
}

static int
write_records(struct transfer_source *base)
{
    struct source *source = BASE_CONTAINER_OF(base, struct source, base);
    struct kv_slots slots = {base->request.first_slot, base->request.last_slot};
    int rc = source->registry
                 ? kv_source_write_registry(&source->writer, source->cluster, source->registry)
                 : kv_source_write_keys(&source->writer, &source->keys, slots, base->request.parts);
    if (rc == 0 && source->failure == 0)
        offer(&source->writer);
    return rc < 0 ? rc : source->failure;
}

static void
release(struct transfer_source *base)
{
    struct source *source = BASE_CONTAINER_OF(base, struct source, base);
    if (source->registry)
        source->registry->ops->close(source->registry);
    else if (base->is_captured)
        kv_keyspace_deinit(&source->keys);
    wire_writer_deinit(&source->writer.out);
}

const struct transfer_source_ops kv_source_ops = {sizeof(struct source), .capture = capture,
                                                  .write = write_records, .release = release};
