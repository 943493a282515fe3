/* SPDX-License-Identifier: Apache-2.0 */
#include "app/backup/snapshot/origin.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "app/backup/snapshot/rdb.h"
#include "base/mem.h"
#include "kv/machine/machine.h"
#include "replica/driver/offline.h"
#include "replica/session/outbox_records.h"
#include "skein/file.h"
#include "skein/shard.h"

/* Enough for the store's head and the first entries of its table. */
#define LOOK_BYTES ((size_t)64 << 10)

struct memory_source {
    struct replica_source base;
    struct wire_reader in;
};

static int
read_memory(struct replica_source *source, void *data, size_t count)
{
    const uint8_t *from =
        wire_get_raw(&BASE_CONTAINER_OF(source, struct memory_source, base)->in, count);
    if (from)
        memcpy(data, from, count);
    return from ? 0 : -SKEIN_EEOF;
}

static int
look(void *arg, const struct checkpoint_info *info, struct checkpoint_reader *reader)
{
    struct snapshot_origin *origin = arg;
    uint8_t *head = mem_alloc(LOOK_BYTES);
    size_t have = 0, count;
    int rc = 0;
    while (have < LOOK_BYTES &&
           (rc = checkpoint_read_some(reader, head + have, LOOK_BYTES - have, &count)) == 0)
        have += count;
    struct memory_source source = {{read_memory}, wire_reader_of(head, have)};
    char name[NODE_NAME_BYTES_MAX + 1];
    if (rc < 0 && rc != -SKEIN_EEOF) {
        origin->kind = SNAPSHOT_UNREADABLE;
    } else if (node_snapshot_get_head(&source.base, name, &origin->partition_count,
                                      &origin->missing_slot_count, NULL) == 0) {
        origin->kind = SNAPSHOT_SERVICE;
        snprintf(origin->machine, sizeof origin->machine, NODE_MACHINE_PREFIX "%s", name);
    } else {
        origin->kind =
            kv_machine_is_snapshot(head, have, rc == -SKEIN_EEOF) ? SNAPSHOT_STORE : SNAPSHOT_OTHER;
    }
    mem_free(head);
    return 0;
}

struct snapshot_origin
snapshot_origin(const char *path)
{
    struct snapshot_origin origin = {SNAPSHOT_UNREADABLE};
    char why[512];
    (void)!backup_read_state(path, look, &origin, why);
    return origin;
}

static void
amend_records(void *arg, const struct checkpoint_info *info, struct table *registry)
{
    struct snapshot_standing *standing = arg;
    struct outbox_doubt doubt = outbox_get_doubt(registry);
    uint8_t original[CLUSTER_ID_BYTES];
    cluster_id_of_backup(original, info->cluster);
    standing->holds_handlers =
        !standing->replaces ||
        outbox_amend_copy(&standing->amendments, registry, original, standing->replaces);
    /* A stale backup's doubt begins now, however old the backup is. */
    if (doubt.cause != OUTBOX_DOUBT_NONE && doubt.since_ms == 0) {
        doubt.since_ms = skein_wall_ns() / 1000000;
        outbox_amend_doubt(&standing->amendments, doubt);
    }
}

int
snapshot_amend_for_messages(struct backup_restore *target, struct snapshot_standing *out_standing,
                            char out_why[512])
{
    *out_standing = (struct snapshot_standing){target->replaces};
    struct wire_writer *all = &out_standing->amendments;
    wire_put_raw(all, target->amendments.data, target->amendments.count);
    int rc = backup_read_registry(target->path, amend_records, out_standing, out_why);
    target->amendments = bytes_borrow(all->data, all->count);
    return rc;
}

void
snapshot_print_info(const char *path, bool json, const struct checkpoint_info *info,
                    uint32_t group_count)
{
    struct skein_stat stat = {0};
    uint8_t origin[CLUSTER_ID_BYTES];
    char cluster[CLUSTER_ID_TEXT_BYTES];
    offline_origin(info, origin);
    cluster_id_format(origin, cluster);
    (void)!skein_file_stat(path, &stat);
    const struct snapshot_origin state = snapshot_origin(path);
    uint32_t partition_count = state.partition_count;
    if (json) {
        printf("{\"index\":%" PRIu64 ",\"term\":%" PRIu64 ",\"time_ms\":%" PRIu64
               ",\"bytes\":%" PRIu64 ",\"cluster\":\"%s\",\"groups\":%" PRIu32,
               info->snapshot.index, info->snapshot.term, info->time_ms, stat.size_bytes, cluster,
               group_count);
        if (partition_count > 0)
            printf(",\"partitions\":%" PRIu32, partition_count);
        if (state.missing_slot_count > 0)
            printf(",\"missing_slots\":%" PRIu32, state.missing_slot_count);
        printf("}\n");
    } else if (partition_count > 0) { /* the index and the term are those of no partition's log */
        printf("partitions %" PRIu32 ", log time %" PRIu64 " ms, %" PRIu64 " bytes, cluster %s\n",
               partition_count, info->time_ms, stat.size_bytes, cluster);
        if (state.missing_slot_count > 0)
            printf("it is PARTIAL, and lacks the keys of %" PRIu32 " slots\n",
                   state.missing_slot_count);
    } else {
        printf("index %" PRIu64 ", term %" PRIu64 ", log time %" PRIu64 " ms, %" PRIu64
               " bytes, cluster %s, groups %" PRIu32 "\n",
               info->snapshot.index, info->snapshot.term, info->time_ms, stat.size_bytes, cluster,
               group_count);
    }
}

void
snapshot_print_start(const struct snapshot_origin *origin, const struct backup_restore *target,
                     uint64_t index, uint32_t group_count)
{
    char groups[32] = "";
    if (group_count > 1)
        snprintf(groups, sizeof groups, " --groups %" PRIu32, group_count);
    if (origin->missing_slot_count > 0)
        printf("the backup is PARTIAL, and lacks the keys of %" PRIu32 " slots\n",
               origin->missing_slot_count);
    printf("restored index %" PRIu64 " to %s; ", index, target->data_dir);
    if (origin->kind == SNAPSHOT_STORE)
        printf("start it with: skein serve%s", target->table_ops ? " --store lmdb" : "");
    else if (origin->kind == SNAPSHOT_SERVICE)
        printf("start the program of the service \"%s\" with:",
               origin->machine + strlen(NODE_MACHINE_PREFIX));
    else {
        printf("it is not the store's state: open it with the program that made the backup, as "
               "node %u of the cluster \"%s\" with %" PRIu32 " Raft group%s\n",
               target->node, target->cluster_name, group_count, group_count > 1 ? "s" : "");
        return;
    }
    printf(" --node %u --cluster %s --data %s%s --peers ...\n" SNAPSHOT_DISCOVER_HINT, target->node,
           target->cluster_name, target->data_dir, groups);
}

static int
open_nothing(void **out_machine, const char *dir, void *config)
{
    static char nothing;
    *out_machine = &nothing;
    return 0;
}

static void
ignore_command(void *machine, const struct replica_command *command, struct wire_writer *reply)
{
}

/* A source gives exactly what it is asked for, and the snapshot's length is not known. */
static int
skip_snapshot(void *machine, struct replica_source *source)
{
    int rc;
    while ((rc = source->read(source, &(char){0}, 1)) == 0)
        continue;
    return rc == -SKEIN_EEOF ? 0 : rc;
}

static void
close_nothing(void *machine)
{
}

struct replica_machine_ops
snapshot_skipping_machine(const char *name)
{
    return (struct replica_machine_ops){.name = name,
                                        .edition = UINT16_MAX,
                                        .open = open_nothing,
                                        .apply = ignore_command,
                                        .query = ignore_command,
                                        .snapshot_load = skip_snapshot,
                                        .close = close_nothing};
}

static int
take_cluster_id(void *id, const struct checkpoint_info *info, struct checkpoint_reader *reader)
{
    cluster_id_of_backup(id, info->cluster);
    return 0;
}

bool
snapshot_cluster_id(const char *path, uint8_t out_id[CLUSTER_ID_BYTES])
{
    char why[512];
    if (snapshot_is_rdb(path))
        return snapshot_rdb_cluster_id(path, out_id);
    return backup_read_state(path, take_cluster_id, out_id, why) == 0;
}
