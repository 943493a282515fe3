/* SPDX-License-Identifier: Apache-2.0 */
/* What surrounds the values: the records of a file, and the end of a payload. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "kv/rdb/format.h"

#define MAGIC_BYTES 9
#define CHECKSUM_STEP_BYTES ((size_t)1 << 20)
#define SHOWN_KEY_BYTES 48

struct file {
    struct rdb_reader *reader;
    struct rdb_target *target;
    struct wire_writer buffer;
    uint8_t db;
    bool expires; /* the next key, at expiry_ms */
    int64_t expiry_ms;
};

bool
rdb_is_file(const void *data, size_t count)
{
    return count >= 6 && (memcmp(data, "REDIS", 5) == 0 || memcmp(data, "VALKEY", 6) == 0);
}

static unsigned
read_version(struct rdb_reader *reader)
{
    const uint8_t *magic = rdb_get_raw(reader, MAGIC_BYTES);
    unsigned version = 0;
    if (!magic || !rdb_is_file(magic, MAGIC_BYTES))
        return rdb_fail(reader, -SKEIN_ECORRUPT, "this is not an RDB file");
    bool valkey = reader->is_valkey = magic[0] == 'V';
    for (size_t i = valkey ? 6 : 5; i < MAGIC_BYTES; i++) {
        if (magic[i] < '0' || magic[i] > '9')
            return rdb_fail(reader, -SKEIN_ECORRUPT, "the version is not a number");
        version = version * 10 + (magic[i] - '0');
    }
    if (valkey ? version != RDB_VALKEY_VERSION : version < 1 || version > RDB_REDIS_VERSION_MAX)
        rdb_fail(reader, -SKEIN_EFORMAT,
                 "RDB version %u is not supported, only Redis' up to %d and Valkey's %d", version,
                 RDB_REDIS_VERSION_MAX, RDB_VALKEY_VERSION);
    return version;
}

static void
name_key(struct rdb_reader *reader, struct kv_arg key)
{
    char shown[SHOWN_KEY_BYTES + 1] = "";
    size_t used = strlen(reader->why);
    for (size_t i = 0; i < key.count && i < SHOWN_KEY_BYTES; i++)
        shown[i] = key.data[i] >= ' ' && key.data[i] <= '~' ? (char)key.data[i] : '?';
    snprintf(reader->why + used, sizeof(reader->why) - used, " (key \"%s%s\")", shown,
             key.count > SHOWN_KEY_BYTES ? "..." : "");
}

/* The value of @key, or with NULL auxiliary data. */
static void
skip_module(struct file *file, const struct kv_arg *key, bool expired)
{
    const struct rdb_module_skipper *skipper = file->target->skipper;
    struct rdb_reader *reader = file->reader;
    char type[RDB_MODULE_TYPE_BYTES + 1];
    rdb_read_module_type(reader, type);
    if (!skipper)
        rdb_fail(reader, -SKEIN_EFORMAT, "Skein cannot store data of the module type %s", type);
    rdb_skip_module_data(reader);
    if (reader->failure && key)
        name_key(reader, *key);
    if (reader->failure == -SKEIN_EFORMAT) {
        size_t used = strlen(reader->why);
        snprintf(reader->why + used, sizeof(reader->why) - used, "; " RDB_MODULE_HINT);
    }
    if (!skipper || reader->failure)
        return;
    file->target->expired_count += expired;
    file->target->left_out_count += !expired;
    if (!expired && skipper->left_out)
        skipper->left_out(skipper->owner, &(struct rdb_module_data){type, key, file->db});
}

static void
read_key(struct file *file, uint8_t type)
{
    struct rdb_reader *reader = file->reader;
    struct kv_arg key = rdb_get_string(reader, &file->buffer);
    if (reader->failure)
        return;
    struct keyspace *keys = file->target->keyspace_of(file->target, key);
    bool expired = file->expires && file->expiry_ms <= (int64_t)keys->time_ms;
    uint64_t expiry_ms = file->expires && !expired ? (uint64_t)file->expiry_ms : 0;
    keys->db = file->db;
    file->expires = false;
    if (type == RDB_MODULE) {
        skip_module(file, &key, expired);
        return;
    }
    if (key.count > reader->key_bytes_max)
        rdb_fail(reader, -SKEIN_ETOOBIG, "a key is larger than %" PRIu64 " bytes",
                 reader->key_bytes_max);
    else if (kv_keyspace_has(keys, key))
        rdb_fail(reader, -SKEIN_ECORRUPT, "a key appears twice");
    else if (rdb_read_value(reader, type, keys, key, expiry_ms, false) && expired)
        kv_keyspace_remove(keys, key);
    if (keys->failure)
        rdb_fail(reader, keys->failure, "%s", skein_error_text(keys->failure));
    if (reader->failure)
        name_key(reader, key);
    else if (file->target->after_key)
        file->target->after_key(file->target, reader, keys, key);
    file->target->expired_count += expired;
    file->target->key_count += !expired;
}

static void
select_db(struct file *file)
{
    uint64_t db = rdb_get_length(file->reader);
    if (db >= KV_DB_COUNT)
        rdb_fail(file->reader, -SKEIN_EFORMAT,
                 "database %" PRIu64 " is used, and there are only %d", db, (int)KV_DB_COUNT);
    else
        file->db = (uint8_t)db;
}

static void
read_library(struct file *file)
{
    struct kv_arg code = rdb_get_string(file->reader, &file->buffer);
    if (!file->reader->failure)
        file->target->add_library(file->target, file->reader, code);
    file->target->library_count++;
}

static void
read_aux(struct file *file)
{
    struct wire_writer buffer = {0};
    struct kv_arg name = rdb_get_string(file->reader, &buffer);
    struct kv_arg value = rdb_get_string(file->reader, &file->buffer);
    if (!file->reader->failure)
        file->target->add_aux(file->target, file->reader, name, value);
    wire_writer_deinit(&buffer);
}

static void
read_record(struct file *file, uint8_t opcode)
{
    struct rdb_reader *reader = file->reader;
    switch (opcode) {
    case RDB_EXPIRY_MS:
    case RDB_EXPIRY_S:
        file->expires = true;
        file->expiry_ms = opcode == RDB_EXPIRY_MS ? (int64_t)rdb_get_uint(reader, 8)
                                                  : (int64_t)rdb_get_uint(reader, 4) * 1000;
        break;
    case RDB_SELECT:
        select_db(file);
        break;
    case RDB_SLOT_INFO:
    case RDB_RESIZE:
    case RDB_IDLE:
        for (int n = opcode == RDB_SLOT_INFO ? 3 : opcode == RDB_RESIZE ? 2 : 1; n > 0; n--)
            rdb_get_length(reader);
        break;
    case RDB_FREQUENCY:
        rdb_get_uint(reader, 1);
        break;
    case RDB_AUX:
        read_aux(file);
        break;
    case RDB_FUNCTION:
        read_library(file);
        break;
    case RDB_MODULE_AUX:
        skip_module(file, NULL, false);
        break;
    default:
        read_key(file, opcode);
    }
}

static uint64_t
checksum_of(const struct rdb_reader *reader, size_t bytes)
{
    uint64_t checksum = 0;
    for (size_t at = 0; at < bytes; at += CHECKSUM_STEP_BYTES) {
        size_t count = bytes - at < CHECKSUM_STEP_BYTES ? bytes - at : CHECKSUM_STEP_BYTES;
        checksum = rdb_crc64(checksum, reader->begin + at, count);
        if (reader->yield)
            reader->yield();
    }
    return checksum;
}

int
rdb_read_file(struct rdb_reader *reader, struct rdb_target *target)
{
    struct file file = {.reader = reader, .target = target};
    unsigned version = read_version(reader);
    for (uint8_t opcode;
         (opcode = (uint8_t)rdb_get_uint(reader, 1)) != RDB_END && !reader->failure;)
        read_record(&file, opcode);
    wire_writer_deinit(&file.buffer);
    size_t bytes = (size_t)(reader->in.at - reader->begin);
    /* Zero stands for "rdbchecksum no". */
    uint64_t checksum = version >= 5 ? rdb_get_uint(reader, 8) : 0;
    if (checksum && checksum != checksum_of(reader, bytes))
        rdb_fail(reader, -SKEIN_ECORRUPT, "the checksum does not match the bytes before it");
    if (wire_left(&reader->in))
        rdb_fail(
            reader, -SKEIN_EFORMAT,
            "more data follows the end, as in an append-only file; make an RDB file with SAVE");
    return reader->failure;
}

bool
rdb_payload_open(struct rdb_reader *reader)
{
    size_t count = wire_left(&reader->in);
    if (count < RDB_PAYLOAD_END_BYTES)
        return false;
    const uint8_t *end = reader->in.end - RDB_PAYLOAD_END_BYTES;
    uint64_t version = wire_load(end, 2);
    reader->in.end = end;
    reader->is_valkey = version == RDB_VALKEY_VERSION;
    return (version <= RDB_REDIS_VERSION_MAX || version == RDB_VALKEY_VERSION) &&
           wire_load(end + 2, 8) == rdb_crc64(0, reader->in.at, count - 8);
}

bool
rdb_read_library(struct rdb_reader *reader, struct wire_writer *buffer, struct kv_arg *out_code)
{
    if (rdb_get_uint(reader, 1) != RDB_FUNCTION)
        return rdb_fail(reader, -SKEIN_ECORRUPT, "given type is not a function");
    *out_code = rdb_get_string(reader, buffer);
    return !reader->failure;
}
