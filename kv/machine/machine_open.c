/* SPDX-License-Identifier: Apache-2.0 */
/* Opens the machine on the configured kind of table, and defines the machine's callbacks. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "disk/explain.h"
#include "kv/command/edition.h"
#include "kv/machine/evict.h"
#include "kv/machine/keyspace/rows.h"
#include "kv/machine/cost/long_work.h"
#include "kv/machine/machine_internal.h"
#include "kv/machine/scripting.h"
#include "kv/machine/txn_commands.h"
#include "skein/error.h"
#include "skein/file.h"
#include "table/compactor.h"
#include "table/lmdb/lmdb_table.h"
#include "table/size.h"

static const char *const store_names[] = {[KV_STORE_MEMORY] = "memory", [KV_STORE_LMDB] = "lmdb"};

int
kv_store_parse(const char *text, enum kv_store *out_store)
{
    for (size_t i = 0; i < BASE_COUNT_OF(store_names); i++)
        if (strcmp(text, store_names[i]) == 0) {
            *out_store = (enum kv_store)i;
            return 0;
        }
    return -SKEIN_EINVALID;
}

const char *
kv_store_name(enum kv_store store)
{
    return store_names[store];
}

static bool
is_there(const char *data_dir, const char *name)
{
    char path[4200];
    struct skein_stat stat;
    snprintf(path, sizeof(path), "%.4000s/%s", data_dir, name);
    return skein_file_stat(path, &stat) == 0;
}

/* A data directory must keep the store that it was created with. The store on disk is recognized
 * by its table's directory. */
int
kv_store_check(const char *data_dir, enum kv_store store, char out_why[512])
{
    bool on_disk = is_there(data_dir, KV_TABLE_DIR);
    enum kv_store begun = on_disk ? KV_STORE_LMDB : KV_STORE_MEMORY;
    if (begun == store || (!on_disk && !is_there(data_dir, "wal")))
        return 0;
    snprintf(
        out_why, 512,
        "%.300s: was begun with --store %s, and this is --store %s; start it with --store %s, or "
        "give an empty directory (the node then gets its state from the others)",
        data_dir, kv_store_name(begun), kv_store_name(store), kv_store_name(begun));
    return -SKEIN_EIDENTITY;
}

static void
init_keyspace(struct machine *machine, struct table *table)
{
    kv_keyspace_init(&machine->keys, table);
    kv_plain_begin(&machine->keys);
}

static int
open_on_disk(struct machine *machine, const char *group_dir, const struct kv_machine_config *config)
{
    char dir[4200];
    struct table *table;
    snprintf(dir, sizeof(dir), "%.4000s/" KV_TABLE_DIR, group_dir);
    const struct table_lmdb_options options = {.collections = {ROW_PAGE, 1 + ROW_ID_BYTES},
                                               .dir = dir,
                                               .lends = true,
                                               .memory_bytes_max = config->memory_bytes_max};
    int rc = table_lmdb_open(&table, &options, config->out_why);
    if (rc < 0)
        return rc;
    init_keyspace(machine, table);
    rc = kv_machine_restore(machine);
    if (rc == -SKEIN_ENOTFOUND)
        return 0;
    if (rc < 0) {
        disk_explain(rc, "cannot read the note of the table in", dir, config->out_why);
        kv_keyspace_deinit(&machine->keys);
    }
    return rc;
}

static int
machine_open(void **out_machine, const char *dir, void *opaque)
{
    const struct kv_machine_config *config = opaque;
    struct machine *machine = mem_zalloc(sizeof(*machine));
    struct table *table;
    machine->magic = MACHINE_MAGIC;
    machine->edition_max = config && config->edition_max ? config->edition_max : KV_EDITION;
    int rc = config ? kv_store_check(config->data_dir, config->store, config->out_why) : 0;
    if (rc == 0 && config && config->store == KV_STORE_LMDB) {
        rc = open_on_disk(machine, dir, config);
    } else if (rc == 0) {
        rc = table_memtable_open(&table);
        if (rc == 0) {
            table_compactor_attach(table);
            init_keyspace(machine, table);
        }
    }
    if (rc < 0) {
        mem_free(machine);
        return rc;
    }
    machine->scripting = mem_zalloc(sizeof(*machine->scripting));
    machine->scripting->slots = KV_SLOTS_ALL;
    machine->scripting->listener = &machine->keys.listener;
    machine->scripting->process_bytes_max = config ? config->process_bytes_max : 0;
    machine->scripting->pool = config ? config->script_pool : NULL;
    machine->keys.room = config ? config->room : NULL;
    machine->tap = config ? config->tap : NULL;
    if (machine->tap)
        machine->tap->on_load(machine->tap, &machine->keys, &machine->tap_word);
    *out_machine = machine;
    return 0;
}

bool
kv_machine_reclaim(void *opaque, size_t node_count)
{
    struct table *table = kv_machine_of(opaque)->keys.table;
    kv_trial_forget_lost_entry(opaque);
    return !table->ops->disk && table_memtable_reclaim(table, node_count);
}

static int
machine_failure(void *opaque, char out_why[512])
{
    const struct machine *machine = kv_machine_of(opaque);
    int rc = machine->keys.failure;
    if (machine->unread) {
        snprintf(out_why, 512,
                 "a committed command is of edition %u, and this version reads them up to %u; "
                 "start this "
                 "node with the version that the others run",
                 machine->unread, machine->edition_max);
        return -SKEIN_EFORMAT;
    }
    return rc ? disk_explain(rc,
                             "nothing more is served, a committed command could not be applied to",
                             "the table", out_why)
              : 0;
}

static bool
measure(void *opaque, struct table_size *size)
{
    table_size_add(size, kv_machine_of(opaque)->keys.table);
    size->has_all_data = true;
    return true;
}

static void
take_usage_records(void *machine, struct bytes usage_records)
{
    kv_usage_take_records(kv_machine_keys(machine), usage_records);
}

const struct replica_machine_ops kv_machine_ops = {
    .name = "kv",
    .head_bytes = KV_BATCH_LIMITS_BYTES,
    .edition = KV_EDITION,
    .open = machine_open,
    .apply = kv_machine_apply,
    .query = kv_machine_query,
    .snapshot_save = kv_machine_snapshot_save,
    .snapshot_load = kv_machine_snapshot_load,
    .close = kv_machine_close,
    .saves_overlap = true,
    .failure = machine_failure,
    .digest = kv_machine_digest,
    .measure = measure,
    .has_room = kv_machine_has_room,
    .take_usage_records = take_usage_records,
    .resolver = &kv_machine_resolver,
    .divide = &kv_machine_divide_ops,
    .txn_edition = KV_EDITION_TXN,
    .txn_time_edition = KV_EDITION_TXN_TIME,
    .blocker = kv_machine_blocker,
    .summarize = kv_machine_summarize,
    .visit_texts = kv_batch_visit_texts,
    .expected_ms = kv_machine_expected_ms,
    .prepare = kv_machine_prepare,
};

const struct replica_machine_ops kv_machine_disk_ops = {
    .name = "kv",
    .head_bytes = KV_BATCH_LIMITS_BYTES,
    .edition = KV_EDITION,
    .open = machine_open,
    .apply = kv_machine_apply,
    .query = kv_machine_query,
    .snapshot_save = kv_machine_snapshot_save,
    .snapshot_load = kv_machine_snapshot_load,
    .close = kv_machine_close,
    .saves_overlap = true,
    .failure = machine_failure,
    .digest = kv_machine_digest,
    .measure = measure,
    .has_room = kv_machine_has_room,
    .take_usage_records = take_usage_records,
    .resolver = &kv_machine_resolver,
    .divide = &kv_machine_divide_ops,
    .txn_edition = KV_EDITION_TXN,
    .txn_time_edition = KV_EDITION_TXN_TIME,
    .blocker = kv_machine_blocker,
    .summarize = kv_machine_summarize,
    .visit_texts = kv_batch_visit_texts,
    .expected_ms = kv_machine_expected_ms,
    .prepare = kv_machine_disk_prepare,
    .is_full = kv_machine_disk_is_full,
    .persist = kv_machine_persist,
    .note = kv_machine_note,
    .directory = KV_TABLE_DIR,
};
