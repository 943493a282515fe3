/* SPDX-License-Identifier: Apache-2.0 */
/* Copies a key again while clients may be writing it. Its DUMP is pipelined between two queries for
 * the source's offset. If both return the same offset, the value belongs to exactly that position
 * in the stream, and it is restored once the target has reached that position. */
#include <inttypes.h>
#include <stdio.h>

#include "app/follow/follow.h"
#include "app/backup/snapshot/rdb.h"
#include "kv/backup/commands.h"
#include "kv/machine/machine.h"
#include "kv/rdb/format.h"
#include "kv/rdb/import.h"
#include "skein/shard.h"

struct dump {
    struct kv_reply payload, expiry;
    uint64_t offset_before, offset_after;
};

static int
read_dump(struct follow *follow, const struct follow_key *key, struct dump *dump)
{
    struct follow_source *source = key->source;
    const char *ask_expiry = follow_is_exact(follow, source) ? "PEXPIRETIME" : "PTTL";
    struct kv_reply *replies[] = {&dump->payload, &dump->expiry};
    const char *commands[] = {"DUMP", ask_expiry};
    follow_source_ask_offset(follow, source);
    for (size_t i = 0; i < BASE_COUNT_OF(commands); i++)
        follow_send(follow, source, (const char *[]){commands[i], FOLLOW_KEY, NULL}, key->name);
    follow_source_ask_offset(follow, source);
    int rc = follow_source_take_offset(follow, source, &dump->offset_before);
    for (size_t i = 0; rc == 0 && i < BASE_COUNT_OF(commands); i++)
        rc = follow_expect(follow, source, commands[i], replies[i]);
    return rc < 0 ? rc : follow_source_take_offset(follow, source, &dump->offset_after);
}

struct parts {
    struct kv_command_sink sink;
    struct follow *follow;
    uint32_t db;
    uint64_t error_count; /* the target's error count before the first part */
    int failure;
};

static bool
put_part(struct kv_command_sink *sink, const struct kv_arg *argv, uint32_t argc)
{
    struct parts *parts = BASE_CONTAINER_OF(sink, struct parts, sink);
    struct follow_target *target = &parts->follow->target;
    follow_target_select(target, parts->db);
    follow_target_add(target, argv, argc);
    if (follow_target_is_full(target))
        parts->failure = follow_target_advance(parts->follow);
    return parts->failure == 0 && target->error_count == parts->error_count;
}

/* Copies a large value in many transactions, and leaves the last of them in the batch. A crash
 * between them leaves a partial value, which the cut-over detects. */
static int
add_in_parts(struct follow *follow, const struct follow_key *key, const struct dump *dump)
{
    struct follow_target *target = &follow->target;
    struct parts parts = {{put_part}, follow, key->db, target->error_count};
    struct kv_import import;
    /* Convert a relative expiry to a time on the target's clock first, because sending the parts
     * takes time. */
    uint64_t expiry_ms = (uint64_t)dump->expiry.integer;
    if (!follow_is_exact(follow, key->source))
        expiry_ms += skein_wall_ns() / 1000000 + (uint64_t)target->clock_ahead_ms;
    /* Pass 0 as the current time, so that fields expire only by the target's clock. */
    if (kv_import_payload(&import, key->name, follow_text_of(&dump->payload), 0, snapshot_yield,
                          target->last_error) < 0)
        target->error_count++;
    else
        kv_commands_of_large(kv_machine_keys(import.machines[0]), key->name, &parts.sink);
    kv_import_close(&import);
    if (parts.failure == 0 && dump->expiry.integer != FOLLOW_PERSISTENT) {
        char text[24];
        snprintf(text, sizeof text, "%" PRIu64, expiry_ms);
        const struct kv_arg argv[] = {kv_arg_of("PEXPIREAT"), key->name, kv_arg_of(text)};
        put_part(&parts.sink, argv, 3);
    }
    return parts.failure;
}

static int
restore(struct follow *follow, const struct follow_key *key, const struct dump *dump)
{
    struct follow_target *target = &follow->target;
    uint64_t error_count = target->error_count;
    int64_t expiry = dump->expiry.integer;
    char text[24];
    int rc = 0;
    snprintf(text, sizeof text, "%" PRId64, expiry == FOLLOW_PERSISTENT ? 0 : expiry);
    const struct kv_arg argv[] = {kv_arg_of("RESTORE"), key->name,
                                  kv_arg_of(text),      follow_text_of(&dump->payload),
                                  kv_arg_of("REPLACE"), kv_arg_of("ABSTTL")};
    follow_target_select(target, key->db);
    if (dump->payload.type != KV_REPLY_BULK || expiry == FOLLOW_ABSENT || expiry == 0)
        follow_target_add(target, (struct kv_arg[]){kv_arg_of("DEL"), key->name}, 2);
    else if (dump->payload.text.count > FOLLOW_BATCH_BYTES)
        rc = add_in_parts(follow, key, dump);
    else
        follow_target_add(target, argv, follow_is_exact(follow, key->source) ? 6 : 5);
    if (rc == 0)
        rc = follow_target_advance(follow);
    follow->copied_count++;
    follow_quote(key->name, follow->last_copied);
    if (rc < 0 || target->error_count == error_count)
        return rc;
    /* Remove the key from the suspects, because another attempt would fail in the same way. */
    (void)follow->suspects->ops->remove(follow->suspects, key->row.data, key->row.count);
    follow_fail(follow, 0, "the key \"%s\" differs and cannot be copied (%s)", follow->last_copied,
                target->last_error);
    if (*follow->lacking)
        follow_fail(follow, 0, "%s; the source ran %s, which Skein lacks", follow->why,
                    follow->lacking);
    return -SKEIN_EFORMAT;
}

static bool
is_of_module(const struct dump *dump)
{
    return dump->payload.text.count > 0 && dump->payload.text.data[0] == RDB_MODULE;
}

/* Reads the key's DUMP, unless the key has a module's type. Such a key counts as absent, and @dump
 * stays empty. The type is queried first, because a module's value may be large and written all the
 * time. */
static int
read_plain_dump(struct follow *follow, const struct follow_key *key, struct dump *dump)
{
    struct kv_reply type;
    follow_send(follow, key->source, (const char *[]){"TYPE", FOLLOW_KEY, NULL}, key->name);
    int rc = follow_expect(follow, key->source, "TYPE", &type);
    if (rc == 0 && type.text.count == RDB_MODULE_TYPE_BYTES)
        rc = follow_check_type(follow, key, follow_text_of(&type));
    else if (rc == 0)
        rc = read_dump(follow, key, dump);
    kv_reply_deinit(&type);
    return rc;
}

int
follow_copy_key(struct follow *follow, const struct follow_key *key)
{
    struct dump dump = {0}; /* stays empty if the source has no such database */
    int rc = follow_select(follow, key->source, key->db);
    if (rc > 0)
        rc = read_plain_dump(follow, key, &dump);
    if (rc == 0 && (dump.offset_before != dump.offset_after || is_of_module(&dump)))
        follow_suspect(follow, key->db, key->name);
    else if (rc == 0 && (rc = follow_apply(follow, key->source, dump.offset_before)) == 0)
        rc = restore(follow, key, &dump);
    kv_reply_deinit(&dump.payload);
    kv_reply_deinit(&dump.expiry);
    return rc;
}

int
follow_copy_rejected(struct follow *follow)
{
    struct table *todo = follow->suspects;
    struct follow_key key;
    int rc = 0;
    follow->suspects = follow_keys_open();
    while (rc == 0 && follow_keys_take(follow, todo, &key, 1) > 0) {
        rc = follow_copy_key(follow, &key);
        bytes_unref(&key.row);
        /* Only warn about a value that exceeds the target's limits, because the key may be gone by
         * the cut-over. The failure stays an error if the source ran a command that Skein lacks. */
        if (rc == -SKEIN_EFORMAT && !*follow->lacking) {
            follow_say(follow, "this will prevent the cut-over: %s", follow->why);
            rc = 0;
        }
    }
    todo->ops->close(todo);
    if (follow_keys_count(follow->suspects) == 0)
        follow->lacking[0] = '\0';
    return rc;
}
