/* SPDX-License-Identifier: Apache-2.0 */
/* DUMP and RESTORE (kv/rdb/rdb.h). */
#include "kv/machine/exec.h"
#include "kv/machine/exec/steps.h"
#include "kv/rdb/rdb.h"
#include "skein/error.h"

/* What a payload's compressed strings may expand to, besides one value of the largest size. */
#define INFLATE_BYTES_MAX ((uint64_t)256 << 20)

static bool
stop(struct rdb_writer *writer)
{
    return false;
}

void
kv_exec_cmd_dump(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    struct rdb_writer writer = {
        .flush = stop, .flush_bytes = kv_exec_room(exec), .is_bounded = true};
    struct keyspace_entry entry;
    if (!kv_keyspace_get(exec->keys, argv[1], &entry)) {
        kv_exec_null(exec);
        return;
    }
    rdb_write_value(&writer, exec->keys, argv[1], &entry);
    rdb_write_payload_end(&writer);
    exec->too_large = writer.stopped;
    kv_exec_bulk(exec, writer.out.data, writer.out.count);
    wire_writer_deinit(&writer.out);
    kv_keyspace_entry_deinit(&entry);
}

struct restore {
    bool replace, absolute;
};

/* IDLETIME and FREQ are checked and ignored, because each node tracks the use of keys itself. */
static bool
parse_options(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, struct restore *out)
{
    bool has_idle = false, has_frequency = false;
    int64_t number;
    for (uint32_t i = 4; i < argc; i++) {
        bool idle = kv_exec_is(argv[i], "idletime") && !has_frequency;
        bool frequency = kv_exec_is(argv[i], "freq") && !has_idle;
        if (kv_exec_is(argv[i], "replace")) {
            out->replace = true;
        } else if (kv_exec_is(argv[i], "absttl")) {
            out->absolute = true;
        } else if ((!idle && !frequency) || ++i == argc) {
            kv_exec_syntax_error(exec);
            return false;
        } else if (!kv_exec_integer_arg(exec, argv[i], &number)) {
            return false;
        } else if (number < 0 || (frequency && number > 255)) {
            kv_exec_error(exec, idle ? "ERR Invalid IDLETIME value, must be >= 0"
                                     : "ERR Invalid FREQ value, must be >= 0 and <= 255");
            return false;
        }
        has_idle |= idle;
        has_frequency |= frequency;
    }
    return true;
}

static void
store(struct kv_exec *exec, struct kv_arg key, struct kv_arg payload, int64_t expiry_ms,
      bool existed, kv_read_value_fn *read_value)
{
    struct rdb_reader reader;
    bool past = expiry_ms && kv_exec_is_past(exec, expiry_ms);
    rdb_reader_init(&reader, payload.data, payload.count, exec->limits);
    reader.keys = exec->keys;
    reader.inflate_bytes_left = INFLATE_BYTES_MAX + exec->limits->value_bytes_max;
    if (!rdb_payload_open(&reader)) {
        kv_exec_error(exec, "ERR DUMP payload version or checksum are wrong");
        return;
    }
    uint8_t type = wire_get_u8(&reader.in);
    if (!read_value(&reader, type, exec->keys, key, past ? 0 : (uint64_t)expiry_ms, true)) {
        if (reader.failure == -SKEIN_ECORRUPT)
            kv_exec_error(exec, "ERR Bad data format");
        else
            kv_exec_errorf(exec, "ERR %s", reader.why);
        return;
    }
    if (past)
        kv_keyspace_remove(exec->keys, key);
    if (!past || existed)
        kv_keyspace_event(exec->keys, 'g', past ? "del" : "restore", key);
    kv_exec_ok(exec);
}

void
kv_exec_restore(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc,
                kv_read_value_fn *read_value)
{
    struct restore options = {0};
    int64_t ttl_ms;
    if (!parse_options(exec, argv, argc, &options) || !kv_exec_sizes_ok(exec, argv[1], 0))
        return;
    bool exists = kv_keyspace_has(exec->keys, argv[1]);
    int64_t base_ms = options.absolute ? 0 : (int64_t)exec->keys->time_ms;
    if (exists && !options.replace)
        kv_exec_error(exec, "BUSYKEY Target key name already exists.");
    else if (!kv_exec_integer_arg(exec, argv[2], &ttl_ms))
        return;
    else if (ttl_ms < 0)
        kv_exec_error(exec, "ERR Invalid TTL value, must be >= 0");
    else if (ttl_ms > INT64_MAX - base_ms)
        kv_exec_invalid_expire(exec);
    else
        store(exec, argv[1], argv[3], ttl_ms ? ttl_ms + base_ms : 0, exists, read_value);
}

KV_EXEC_COMMAND(restore)
{
    kv_exec_restore(exec, argv, argc, rdb_read_value);
}
