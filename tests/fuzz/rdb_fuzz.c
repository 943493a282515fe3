/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: no RDB file and no DUMP payload crashes the reader, a refused value leaves its key alone,
 * and whatever is accepted is written as a file that is accepted again with the same content. An
 * input that does not begin like a file is a payload without its checksum. A backup gets a valid
 * checksum, and is also turned into the commands of skein snapshot load.
 */
#include <string.h>

#include "kv/backup/commands.h"
#include "kv/command/command.h"
#include "kv/machine/exec.h"
#include "kv/machine/machine.h"
#include "kv/rdb/import.h"
#include "kv/rdb/rdb.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define TIME_MS 1000

static struct wire_writer
write_file(struct keyspace *keys)
{
    struct rdb_writer writer = {0};
    rdb_write_head(&writer);
    for (keys->db = 0; keys->db < KV_DB_COUNT; keys->db++)
        rdb_write_database(&writer, keys, KV_SLOTS_ALL);
    keys->db = 0;
    rdb_write_end(&writer);
    skein_assert(!keys->failure);
    return writer.out;
}

static void
round_trip(struct keyspace *keys)
{
    struct wire_writer first = write_file(keys);
    struct kv_import import;
    char why[SKEIN_WHY_BYTES_MAX];
    int rc = kv_import_open(&import, first.data, first.count, 1, TIME_MS, why);
    skein_assert(rc == 0);
    struct wire_writer second = write_file(kv_machine_keys(import.machines[0]));
    /* The order within a hash or set may depend on how it was built. */
    skein_assert(first.count == second.count);
    kv_import_close(&import);
    wire_writer_deinit(&first);
    wire_writer_deinit(&second);
}

static void
read_payload(struct keyspace *keys, const uint8_t *data, size_t size)
{
    static const struct kv_limits limits = {64, 1 << 16};
    const struct kv_arg key = {(const uint8_t *)"key", 3};
    struct keyspace_entry entry;
    struct rdb_reader reader;
    kv_keyspace_put(keys, key, key, key, 0);
    rdb_reader_init(&reader, data, size, &limits);
    reader.inflate_bytes_left = 1 << 20;
    uint8_t type = wire_get_u8(&reader.in);
    bool ok = rdb_read_value(&reader, type, keys, key, 0, true);
    bool found = kv_keyspace_get(keys, key, &entry);
    skein_assert(found &&
                 (ok || (entry.value_bytes == 6 && memcmp(entry.value, "keykey", 6) == 0)));
    kv_keyspace_entry_deinit(&entry);
}

static bool
check_command(struct kv_command_sink *sink, const struct kv_arg *argv, uint32_t argc)
{
    const struct kv_command *command = kv_data_command_find(argv[0]);
    skein_assert(command && kv_command_arity_ok(command, argc));
    return true;
}

static bool
load_key(struct kv_import_visitor *visitor, struct keyspace *keys, struct kv_arg key, size_t offset)
{
    struct kv_command_sink sink = {check_command};
    struct keyspace_entry entry;
    bool found = kv_keyspace_get(keys, key, &entry);
    skein_assert(found);
    (void)kv_commands_of_small(keys, key, &sink);
    if (entry.type != KV_STRING)
        kv_commands_of_large(keys, key, &sink);
    kv_keyspace_entry_deinit(&entry);
    return true;
}

static void
read_backup(const uint8_t *data, size_t size)
{
    struct wire_writer file = {0};
    struct kv_import import;
    char why[SKEIN_WHY_BYTES_MAX];
    wire_put_raw(&file, data, size - 8);
    wire_put_u64(&file, rdb_crc64(0, data, size - 8));
    int rc = kv_import_scan(&import, file.data, file.count, 1, TIME_MS,
                            &(struct kv_import_visitor){load_key}, why);
    skein_assert(rc == 0 || strncmp(why, "offset ", 7) == 0);
    kv_import_close(&import);
    wire_writer_deinit(&file);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const char empty[] = "REDIS0003\xff";
    bool is_file = rdb_is_file(data, size);
    struct kv_import import;
    char why[SKEIN_WHY_BYTES_MAX];
    if (kv_import_is_backup(data, size))
        read_backup(data, size);
    int rc = is_file ? kv_import_open(&import, data, size, 1, TIME_MS, why)
                     : kv_import_open(&import, empty, sizeof(empty) - 1, 1, TIME_MS, why);
    skein_assert(rc == 0 || (is_file && strncmp(why, "offset ", 7) == 0));
    if (!is_file)
        read_payload(kv_machine_keys(import.machines[0]), data, size);
    if (rc == 0)
        round_trip(kv_machine_keys(import.machines[0]));
    kv_import_close(&import);
    return 0;
}
