/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A migration: the client fetches an RDB file as redis-cli --rdb does, and turns each of its keys
 * into commands as `skein snapshot load` does. An unreplicated machine must get the same values.
 */
#include <string.h>

#include "kv/backup/commands.h"
#include "kv/command/edition.h"
#include "kv/machine/machine.h"
#include "kv/rdb/import.h"
#include "kv/rdb/rdb.h"
#include "kv/sim/commands/client.h"

#define HEAD "+OK\r\n$EOF:"
#define MARK_BYTES 40
#define FILE_AT (sizeof(HEAD) - 1 + MARK_BYTES + 2)
#define PIECE_BYTES 4096
#define EMPTY_DESCRIPTION_BYTES 18

struct migration {
    struct kv_import_visitor visitor;
    struct kv_command_sink sink;
    struct command_client *client;
    void *machine;
};

static bool
fetch(struct command_client *client, struct wire_writer *in)
{
    static const char request[] = "REPLCONF capa eof rdb-only 1\r\nSYNC\r\n";
    uint64_t deadline_ns = skein_deadline_in(client->cluster->plan.client_timeout_ns);
    struct line line;
    uint8_t piece[PIECE_BYTES];
    bool is_complete = false;
    ssize_t n = line_open(client, &line, 0)
                    ? skein_stream_write(line.stream, request, sizeof(request) - 1, deadline_ns)
                    : -1;
    while (n >= 0 && !is_complete &&
           (n = skein_stream_read(line.stream, piece, sizeof(piece), deadline_ns)) > 0) {
        wire_put_raw(in, piece, (size_t)n);
        if (in->count >= sizeof(HEAD) && memcmp(in->data, HEAD, sizeof(HEAD) - 1) != 0)
            break;
        is_complete =
            in->count >= FILE_AT + MARK_BYTES &&
            memcmp(in->data + sizeof(HEAD) - 1, in->data + in->count - MARK_BYTES, MARK_BYTES) == 0;
    }
    line_close(&line);
    return is_complete;
}

static bool
put_command(struct kv_command_sink *sink, const struct kv_arg *argv, uint32_t argc)
{
    struct migration *migration = BASE_CONTAINER_OF(sink, struct migration, sink);
    const struct kv_limits limits = {KV_KEY_BYTES_MAX, KV_VALUE_BYTES_MAX, KV_REPLY_BYTES_MAX};
    struct wire_writer batch = {0}, reply = {0};
    kv_batch_begin(&batch, &limits);
    kv_batch_require(&batch, KV_EDITION);
    kv_batch_add(&batch, argv, argc);
    struct replica_command command = {.time_ms = 1, .data = bytes_copy(batch.data, batch.count)};
    kv_machine_ops.apply(migration->machine, &command, &reply);
    bool failed = reply.data[0] == '-';
    if (failed)
        sim_violation(migration->client->cluster, SIM_SAFETY, "%.*s of a migration fails: %.*s",
                      (int)argv[0].count, (const char *)argv[0].data, (int)reply.count - 2,
                      (const char *)reply.data);
    bytes_unref(&command.data);
    wire_writer_deinit(&batch);
    wire_writer_deinit(&reply);
    return !failed;
}

/* Its type, its expiry and its value as DUMP has it. The order of a hash's fields and the times of
 * a stream's consumers may change, so these have only their length. */
static void
describe(struct keyspace *keys, struct kv_arg key, struct wire_writer *out)
{
    struct rdb_writer writer = {.flush_bytes = SIZE_MAX};
    struct keyspace_entry entry;
    if (!kv_keyspace_get(keys, key, &entry))
        return;
    rdb_write_value(&writer, keys, key, &entry);
    wire_put_u64(out, entry.expiry_ms);
    wire_put_u64(out, writer.out.count);
    wire_put_raw(out, writer.out.data,
                 entry.type == KV_HASH || entry.type == KV_STREAM ? 1 : writer.out.count);
    wire_writer_deinit(&writer.out);
    kv_keyspace_entry_deinit(&entry);
}

static bool
migrate_key(struct kv_import_visitor *visitor, struct keyspace *keys, struct kv_arg key,
            size_t offset)
{
    struct migration *migration = BASE_CONTAINER_OF(visitor, struct migration, visitor);
    struct wire_writer before = {0}, after = {0};
    describe(keys, key, &before);
    /* An empty string is never large. */
    if ((before.count > EMPTY_DESCRIPTION_BYTES && client_below(migration->client, 2)) ||
        !kv_commands_of_small(keys, key, &migration->sink))
        kv_commands_of_large(keys, key, &migration->sink);
    describe(kv_machine_keys(migration->machine), key, &after);
    skein_assert(before.data);
    if (!after.data || before.count != after.count ||
        memcmp(before.data, after.data, before.count) != 0)
        sim_violation(migration->client->cluster, SIM_SAFETY, "a migration changes the key %.*s",
                      (int)key.count, (const char *)key.data);
    wire_writer_deinit(&before);
    wire_writer_deinit(&after);
    return migration->client->cluster->verdict == SIM_PASSED;
}

void
turn_export(struct command_client *client)
{
    struct migration migration = {{migrate_key}, {put_command}, client};
    struct wire_writer in = {0};
    struct kv_import import;
    char why[256];
    if (fetch(client, &in)) {
        int rc = kv_machine_ops.open(&migration.machine, "", NULL);
        skein_assert(rc == 0);
        rc = kv_import_scan(&import, in.data + FILE_AT, in.count - FILE_AT - MARK_BYTES, 1, 1,
                            &migration.visitor, why);
        if (rc < 0)
            sim_violation(client->cluster, SIM_SAFETY, "the file of SYNC cannot be read: %s", why);
        kv_import_close(&import);
        kv_machine_ops.close(migration.machine);
    }
    wire_writer_deinit(&in);
}
