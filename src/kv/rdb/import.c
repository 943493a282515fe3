/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/rdb/import.h"

#include <stdio.h>

#include "kv/machine/scripting.h"
#include "kv/rdb/rdb.h"
#include "skein/error.h"

struct loading {
    struct rdb_target target;
    struct kv_import *import;
    struct kv_scripting scripting;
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
}

int
kv_import_open(struct kv_import *import, const void *data, size_t count, uint32_t group_count,
               uint64_t time_ms, char out_why[256])
{
    static const struct kv_limits limits = {KV_KEY_BYTES_MAX, KV_VALUE_BYTES_MAX};
    struct loading loading = {.target = {keyspace_of, add_library}, .import = import};
    struct rdb_reader reader;
    skein_assert(group_count >= 1 && group_count <= KV_GROUPS_MAX);
    for (*import = (struct kv_import){0}; import->group_count < group_count;
         import->group_count++) {
        void **machine = &import->machines[import->group_count];
        int rc = kv_machine_ops.open(machine, "", NULL);
        if (rc < 0) {
            snprintf(out_why, 256, "%s", skein_error_text(rc));
            return rc;
        }
        kv_machine_keys(*machine)->extended = true;
        kv_keyspace_advance(kv_machine_keys(*machine), time_ms);
    }
    rdb_reader_init(&reader, data, count, &limits);
    int rc = rdb_read_file(&reader, &loading.target);
    kv_scripting_deinit(&loading.scripting);
    if (rc < 0)
        snprintf(out_why, 256, "offset %zu: %s", reader.failure_offset, reader.why);
    import->key_count = loading.target.key_count;
    import->expired_count = loading.target.expired_count;
    import->library_count = loading.target.library_count;
    return rc;
}

void
kv_import_close(struct kv_import *import)
{
    for (uint32_t i = 0; i < import->group_count; i++)
        kv_machine_ops.close(import->machines[i]);
    import->group_count = 0;
}
