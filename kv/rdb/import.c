/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/rdb/import.h"

#include <stdio.h>
#include <string.h>

#include "kv/rdb/backup_format.h"
#include "kv/machine/scratch.h"
#include "kv/machine/scripting.h"
#include "kv/rdb/rdb.h"
#include "replica/membership/cluster_id.h"
#include "replica/registry.h"
#include "skein/error.h"

#define CHECKSUM_BYTES 8
#define COLLECT_STEP_ROWS 1024
/* A backup's version field lies within this many bytes of the start of the file. */
#define SIGNATURE_SEARCH_BYTES 64

static const struct kv_limits limits = {KV_KEY_BYTES_MAX, KV_VALUE_BYTES_MAX};

struct loading {
    struct rdb_target target;
    struct kv_import *import;
    struct kv_import_visitor *visitor; /* if NULL, the keys are kept */
    struct kv_scripting scripting;
    bool is_backup;
};

static struct keyspace *
keyspace_of(struct rdb_target *target, struct kv_arg key)
{
    const struct kv_import *import = BASE_CONTAINER_OF(target, struct loading, target)->import;
    return kv_machine_keys(import->machines[kv_slot_group(kv_slot(key), import->group_count)]);
}

static void
add_library(struct rdb_target *target, struct rdb_reader *reader, struct kv_arg code)
{
    struct loading *loading = BASE_CONTAINER_OF(target, struct loading, target);
    struct wire_writer error = {0};
    for (uint32_t i = 0; i < loading->import->group_count && !reader->failure; i++) {
        struct keyspace *keys = kv_machine_keys(loading->import->machines[i]);
        if (!kv_function_import(keys, &loading->scripting, code, &error))
            rdb_fail(reader, -SKEIN_EFORMAT, "a library of functions does not load: %.*s",
                     (int)error.count - 3, (const char *)error.data + 1);
        else if (keys->failure)
            rdb_fail(reader, keys->failure, "%s", skein_error_text(keys->failure));
    }
    wire_writer_deinit(&error);
    struct kv_import_visitor *visitor = loading->visitor;
    if (!reader->failure && visitor && visitor->library && !visitor->library(visitor, code))
        rdb_fail(reader, -SKEIN_ECANCELED, "interrupted");
}

static void
visit_key(struct rdb_target *target, struct rdb_reader *reader, struct keyspace *keys,
          struct kv_arg key)
{
    struct kv_import_visitor *visitor = BASE_CONTAINER_OF(target, struct loading, target)->visitor;
    size_t offset = (size_t)(reader->in.at - reader->begin);
    if (visitor->key && kv_keyspace_has(keys, key) && !visitor->key(visitor, keys, key, offset))
        rdb_fail(reader, -SKEIN_ECANCELED, "interrupted");
    kv_keyspace_remove(keys, key);
    while (keys->garbage_count > 0 && !keys->failure) {
        kv_keyspace_collect(keys, COLLECT_STEP_ROWS);
        if (reader->yield)
            reader->yield();
    }
}

static void
relieve(struct rdb_target *target, struct rdb_reader *reader, struct keyspace *keys,
        struct kv_arg key)
{
    int rc = keys->table->ops->disk->relieve(keys->table);
    if (rc < 0)
        rdb_fail(reader, rc, "cannot write the keys to a table on disk: %s", skein_error_text(rc));
}

static bool
equals(struct kv_arg arg, const char *text)
{
    return arg.count == strlen(text) && memcmp(arg.data, text, arg.count) == 0;
}

static void
add_registry_row(struct kv_import *import, struct rdb_reader *reader, struct kv_arg row)
{
    struct wire_reader in = wire_reader_of(row.data, row.count);
    size_t key_bytes = wire_get_u8(&in);
    const uint8_t *key = wire_get_raw(&in, key_bytes);
    if (in.failed || key_bytes > REGISTRY_KEY_BYTES_MAX ||
        !registry_owns(bytes_borrow(key, key_bytes), bytes_borrow(in.at, wire_left(&in)))) {
        rdb_fail(reader, -SKEIN_ECORRUPT, "a record of roles, tokens or events is malformed");
        return;
    }
    struct bytes value = bytes_copy(in.at, wire_left(&in));
    int rc = import->registry ? 0 : table_memtable_open(&import->registry);
    if (rc < 0 || (rc = import->registry->ops->put(import->registry, key, key_bytes, value)) < 0)
        rdb_fail(reader, rc, "%s", skein_error_text(rc));
    bytes_unref(&value);
}

static void
add_aux(struct rdb_target *target, struct rdb_reader *reader, struct kv_arg name,
        struct kv_arg value)
{
    struct loading *loading = BASE_CONTAINER_OF(target, struct loading, target);
    uint32_t *partition_count = &loading->import->partition_count;
    for (size_t i = 0; equals(name, "repl-stream-db") && i < value.count; i++)
        loading->import->stream_db = loading->import->stream_db * 10 + (value.data[i] & 15);
    if (!loading->is_backup)
        return;
    if (equals(name, KV_BACKUP_AUX_VERSION) && !equals(value, KV_BACKUP_VERSION))
        rdb_fail(reader, -SKEIN_EFORMAT,
                 "this program reads only version " KV_BACKUP_VERSION " of this backup format; use "
                 "a newer one");
    if (equals(name, KV_BACKUP_AUX_REGISTRY))
        add_registry_row(loading->import, reader, value);
    for (size_t i = 0; equals(name, KV_BACKUP_AUX_PARTITIONS) && i < value.count; i++)
        *partition_count = *partition_count * 10 + (value.data[i] & 15);
    uint32_t *missing_count = &loading->import->missing_slot_count;
    for (size_t i = 0; equals(name, KV_BACKUP_AUX_MISSING) && i < value.count; i++)
        *missing_count = *missing_count * 10 + (value.data[i] & 15);
}

bool
kv_import_is_backup(const void *data, size_t count)
{
    static const char signature[] =
        "\xfa\x0c" KV_BACKUP_AUX_VERSION; /* the opcode, and the length */
    return rdb_is_file(data, count) &&
           memmem(data, count < SIGNATURE_SEARCH_BYTES ? count : SIGNATURE_SEARCH_BYTES, signature,
                  sizeof signature - 1);
}

bool
kv_import_cluster_id(const void *data, size_t count, uint8_t out_id[16])
{
    /* The opcode, and the lengths of the name and of the value. */
    static const char field[] = "\xfa\x0d" KV_BACKUP_AUX_CLUSTER "\x20";
    char text[CLUSTER_ID_TEXT_BYTES] = "";
    size_t head_bytes = count < KV_IMPORT_HEAD_BYTES ? count : KV_IMPORT_HEAD_BYTES;
    if (!kv_import_is_backup(data, count) || head_bytes < sizeof text)
        return false;
    const char *at = memmem(data, head_bytes - (sizeof text - 1), field, sizeof field - 1);
    if (at)
        memcpy(text, at + sizeof field - 1, sizeof text - 1);
    return cluster_id_parse(text, out_id);
}

/* The checksum is verified first, so that damage is never reported as an unsupported feature. */
static bool
is_intact(const uint8_t *data, size_t count)
{
    size_t bytes = count - CHECKSUM_BYTES;
    return wire_load(data + bytes, CHECKSUM_BYTES) == rdb_crc64(0, data, bytes);
}

static int
open_machines(struct kv_import *import, const struct kv_scratch *scratch, uint32_t group_count,
              uint64_t time_ms, char out_why[256])
{
    skein_assert(group_count >= 1 && group_count <= KV_GROUPS_MAX);
    skein_assert(!scratch || scratch->count == group_count);
    for (*import = (struct kv_import){.borrows_machines = scratch != NULL};
         import->group_count < group_count; import->group_count++) {
        void **machine = &import->machines[import->group_count];
        int rc = 0;
        if (scratch)
            *machine = scratch->machines[import->group_count];
        else
            rc = kv_machine_ops.open(machine, "", NULL);
        if (rc < 0) {
            snprintf(out_why, 256, "%s", skein_error_text(rc));
            return rc;
        }
        kv_plain_end(kv_machine_keys(*machine));
        kv_keyspace_advance(kv_machine_keys(*machine), time_ms);
    }
    return 0;
}

int
kv_import_open(struct kv_import *import, const void *data, size_t count, uint32_t group_count,
               uint64_t time_ms, char out_why[256])
{
    return kv_import_scan(import, data, count, group_count, time_ms, NULL, out_why);
}

int
kv_import_scan(struct kv_import *import, const void *data, size_t count, uint32_t group_count,
               uint64_t time_ms, struct kv_import_visitor *visitor, char out_why[256])
{
    struct loading loading = {.target = {keyspace_of, add_library, add_aux,
                                         visitor && !visitor->keeps_keys ? visit_key : NULL,
                                         visitor ? visitor->skipper : NULL},
                              .import = import,
                              .visitor = visitor,
                              .is_backup = kv_import_is_backup(data, count)};
    struct rdb_reader reader;
    const struct kv_scratch *scratch = visitor && visitor->keeps_keys ? visitor->scratch : NULL;
    if (scratch)
        loading.target.after_key = relieve;
    int rc = open_machines(import, scratch, group_count, time_ms, out_why);
    if (rc < 0)
        return rc;
    if (loading.is_backup && !is_intact(data, count)) {
        snprintf(out_why, 256,
                 "offset %zu: the checksum does not match, so the backup is damaged or incomplete",
                 count - CHECKSUM_BYTES);
        return -SKEIN_ECORRUPT;
    }
    rdb_reader_init(&reader, data, count, &limits);
    reader.yield = visitor ? visitor->yield : NULL;
    rc = rdb_read_file(&reader, &loading.target);
    kv_scripting_deinit(&loading.scripting);
    if (rc < 0)
        snprintf(out_why, 256, "offset %zu: %s", reader.failure_offset, reader.why);
    import->has_new_streams = reader.has_new_streams;
    import->key_count = loading.target.key_count;
    import->expired_count = loading.target.expired_count;
    import->left_out_count = loading.target.left_out_count;
    import->library_count = loading.target.library_count;
    return rc;
}

int
kv_import_payload(struct kv_import *import, struct kv_arg key, struct kv_arg payload,
                  uint64_t time_ms, void (*yield)(void), char out_why[256])
{
    struct rdb_reader reader;
    int rc = open_machines(import, NULL, 1, time_ms, out_why);
    if (rc < 0)
        return rc;
    struct keyspace *keys = kv_machine_keys(import->machines[0]);
    rdb_reader_init(&reader, payload.data, payload.count, &limits);
    reader.yield = yield;
    if (rdb_payload_open(&reader))
        rdb_read_value(&reader, wire_get_u8(&reader.in), keys, key, 0, true);
    else
        rdb_fail(&reader, -SKEIN_EFORMAT, "the payload has an unknown version or a wrong checksum");
    if (keys->failure)
        rdb_fail(&reader, keys->failure, "%s", skein_error_text(keys->failure));
    if (reader.failure)
        snprintf(out_why, 256, "%s", reader.why);
    return reader.failure;
}

void
kv_import_close(struct kv_import *import)
{
    for (uint32_t i = 0; i < import->group_count && !import->borrows_machines; i++)
        kv_machine_ops.close(import->machines[i]);
    if (import->registry)
        import->registry->ops->close(import->registry);
    import->registry = NULL;
    import->group_count = 0;
}
