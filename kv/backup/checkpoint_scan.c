/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/backup/checkpoint_scan.h"

#include <errno.h>
#include <stdio.h>

#include "base/mem.h"
#include "disk/checkpoint/checkpoint.h"
#include "disk/explain.h"
#include "kv/machine/keyspace/keyspace.h"
#include "kv/machine/libraries.h"
#include "kv/machine/machine.h"
#include "kv/machine/scratch.h"
#include "replica/session/sessions.h"
#include "skein/error.h"

struct scan {
    struct replica_source source;
    struct checkpoint_reader *reader;
    struct kv_import *import;
    struct kv_import_visitor *visitor;
    uint64_t time_ms;
    uint64_t offset;    /* about how much of the file has been visited */
    uint64_t key_bytes; /* the bytes of the file that an average key of this Raft group takes */
    bool stopped;
};

static int
read_content(struct replica_source *source, void *data, size_t count)
{
    struct scan *scan = BASE_CONTAINER_OF(source, struct scan, source);
    return checkpoint_read(scan->reader, data, count);
}

static int
load_part(struct scan *scan, const char *path, struct checkpoint_part part, void *machine,
          char out_why[512])
{
    struct checkpoint_info info;
    struct sessions *sessions = NULL;
    int rc = checkpoint_open_part(&scan->reader, path, part, NULL, &info, out_why);
    if (rc < 0)
        return rc;
    checkpoint_read_ahead(scan->reader);
    rc = sessions_open(&sessions);
    if (rc == 0)
        rc = sessions_load(sessions, &kv_machine_ops, machine, &scan->source);
    if (rc == 0)
        rc = checkpoint_finish(scan->reader);
    if (disk_is_environment_error(rc))
        snprintf(out_why, 512,
                 "%.300s: cannot copy its keys to a temporary table (%s); set TMPDIR to a folder "
                 "with room for twice the backup",
                 path, skein_error_text(rc));
    else if (rc < 0)
        snprintf(out_why, 512, "%.300s: its content is not a store that this version reads (%s)",
                 path, skein_error_text(rc));
    sessions_close(sessions);
    checkpoint_close(scan->reader);
    return rc;
}

static void
visit_library(void *arg, struct kv_arg name, struct kv_arg code)
{
    struct scan *scan = arg;
    scan->import->library_count++;
    if (!scan->stopped && scan->visitor->library)
        scan->stopped = !scan->visitor->library(scan->visitor, code);
}

static void
visit_database(struct scan *scan, struct keyspace *keys)
{
    struct keyspace_cursor cursor;
    struct keyspace_item item;
    kv_keyspace_cursor_open(keys, &cursor, 0);
    while (!scan->stopped && kv_keyspace_cursor_next(&cursor, &item)) {
        scan->offset += scan->key_bytes;
        if (item.expiry_ms && item.expiry_ms <= scan->time_ms) {
            scan->import->expired_count++;
            continue;
        }
        scan->import->key_count++;
        if (scan->visitor->key)
            scan->stopped = !scan->visitor->key(scan->visitor, keys, item.key, scan->offset);
    }
    kv_keyspace_cursor_close(&cursor);
}

static int
visit_group(struct scan *scan, struct keyspace *keys, bool is_first)
{
    struct table_stats stats;
    uint64_t key_count = 1;
    keys->table->ops->stats(keys->table, &stats);
    for (size_t db = 0; db < KV_DB_COUNT; db++)
        key_count += keys->dbs[db].key_count;
    scan->key_bytes = stats.data_bytes / key_count;
    if (is_first) /* only once, because every Raft group has the same functions */
        kv_keyspace_meta_each(keys, KV_ROWS_OF(KV_ROW_LIBRARY), visit_library, scan);
    for (keys->db = 0; keys->db < KV_DB_COUNT; keys->db++)
        visit_database(scan, keys);
    return scan->stopped ? -SKEIN_ECANCELED : keys->failure;
}

int
kv_checkpoint_scan(struct kv_import *import, const char *path, uint64_t time_ms,
                   struct kv_import_visitor *visitor, char out_why[512])
{
    struct scan scan = {
        .source = {read_content}, .import = import, .visitor = visitor, .time_ms = time_ms};
    struct checkpoint_set *set = mem_alloc(sizeof *set);
    *import = (struct kv_import){.is_checkpoint = true};
    int rc = checkpoint_set_open(path, set, out_why);
    struct kv_scratch *scratch = visitor->scratch;
    for (uint32_t i = 0; rc == 0 && i < set->count; i++) {
        bool is_on_disk = scratch && i < scratch->count;
        void *machine = is_on_disk ? scratch->machines[i] : NULL;
        if (!is_on_disk && (rc = kv_machine_ops.open(&machine, "", NULL)) < 0)
            break;
        if (!is_on_disk || !scratch->is_filled)
            rc = load_part(&scan, path, set->parts[i], machine, out_why);
        if (rc == 0)
            rc = visit_group(&scan, kv_machine_keys(machine), i == 0);
        if (!is_on_disk)
            kv_machine_ops.close(machine);
    }
    if (scratch && rc == 0)
        scratch->is_filled = true;
    mem_free(set);
    return rc;
}
