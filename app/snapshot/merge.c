/* SPDX-License-Identifier: Apache-2.0 */
#include "app/snapshot/merge.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"

/* SET key value NX PXAT time, or RESTORE key time payload REPLACE ABSTTL. */
#define ARGUMENT_COUNT_MAX 6
#define NO_KEY (-2) /* of PEXPIRETIME */
#define STAGING_NAME_BYTES 64

enum key_state {
    KEY_ABSENT,
    KEY_PRESENT,
    KEY_SAME_EXPIRY, /* present, and its value is still to be compared */
    KEY_IDENTICAL
};

/* A key that one command writes. */
struct merge_key {
    size_t offset; /* in merge->text */
    uint32_t argument_bytes[ARGUMENT_COUNT_MAX];
    uint32_t argc;
    uint64_t expiry_ms;
    bool is_string;
    enum key_state state;
};

static struct merge *
merge_of(struct pipeline *pipeline)
{
    return BASE_CONTAINER_OF(pipeline, struct merge, pipeline);
}

static struct kv_arg
argument_of(const struct merge *merge, const struct merge_key *key, uint32_t number)
{
    size_t offset = key->offset;
    for (uint32_t i = 0; i < number; i++)
        offset += key->argument_bytes[i];
    return (struct kv_arg){merge->text.data + offset, key->argument_bytes[number]};
}

static bool
is_written(const struct merge *merge, enum key_state state)
{
    return state == KEY_ABSENT || (state != KEY_IDENTICAL && merge->existing == SNAPSHOT_REPLACE);
}

static void
tally(struct merge *merge, struct kv_arg name, enum key_state state)
{
    uint64_t kept_count = merge->changes.kept_count;
    if (state == KEY_ABSENT)
        merge->changes.added_count++;
    else if (state == KEY_IDENTICAL)
        merge->changes.identical_count++;
    else if (merge->existing == SNAPSHOT_REPLACE)
        merge->changes.replaced_count++;
    else
        merge->changes.kept_count++;
    if (merge->changes.kept_count > kept_count && merge->load->on_kept && !merge->pipeline.failure)
        merge->load->on_kept(merge->pipeline.db, name);
}

/* ---- keys that one command writes ---- */

static void
ask(struct merge *merge, uint32_t number, const struct kv_arg *argv, uint32_t argc)
{
    mem_grow(&merge->asked, &merge->asked_capacity, merge->pipeline.command_count,
             sizeof *merge->asked);
    merge->asked[merge->pipeline.command_count] = number;
    pipeline_add(&merge->pipeline, argv, argc);
}

static struct merge_key *
key_of_reply(struct pipeline *pipeline, uint32_t index)
{
    struct merge *merge = merge_of(pipeline);
    return &merge->keys[merge->asked[index]];
}

static int64_t
run_batch(struct merge *merge, pipeline_reply_fn *on_reply)
{
    merge->pipeline.on_reply = on_reply;
    int64_t sum = pipeline_flush(&merge->pipeline);
    merge->pipeline.on_reply = NULL;
    return sum;
}

static bool
on_expiry(struct pipeline *pipeline, uint32_t index, const struct kv_reply *reply)
{
    struct merge_key *key = key_of_reply(pipeline, index);
    if (reply->type != KV_REPLY_INTEGER)
        return false;
    if (reply->integer == NO_KEY)
        key->state = KEY_ABSENT;
    else if (reply->integer == (key->expiry_ms ? (int64_t)key->expiry_ms : -1))
        key->state = KEY_SAME_EXPIRY;
    else
        key->state = KEY_PRESENT;
    return false;
}

static bool
on_value(struct pipeline *pipeline, uint32_t index, const struct kv_reply *reply)
{
    struct merge_key *key = key_of_reply(pipeline, index);
    struct kv_arg value = argument_of(merge_of(pipeline), key, key->is_string ? 2 : 3);
    bool is_equal = reply->type == KV_REPLY_BULK && reply->text.count == value.count &&
                    (value.count == 0 || memcmp(reply->text.data, value.data, value.count) == 0);
    key->state = is_equal ? KEY_IDENTICAL : KEY_PRESENT;
    if (reply->type == KV_REPLY_NULL)
        key->state = KEY_ABSENT;
    /* It has another type, or is too large to be dumped. */
    return pipeline_has_code(reply, "WRONGTYPE ") || pipeline_has_code(reply, "ERR ") ||
           pipeline_has_code(reply, "OOM ");
}

static bool
on_written(struct pipeline *pipeline, uint32_t index, const struct kv_reply *reply)
{
    bool exists = reply->type == KV_REPLY_NULL || pipeline_has_code(reply, "BUSYKEY ");
    /* A client was faster, unless this is a repetition that has met its own write. */
    if (exists && pipeline->give_up_ns == 0)
        key_of_reply(pipeline, index)->state = KEY_PRESENT;
    return exists;
}

static void
look_up(struct merge *merge)
{
    for (uint32_t i = 0; i < merge->key_count; i++) {
        struct kv_arg name = argument_of(merge, &merge->keys[i], 1);
        ask(merge, i, (struct kv_arg[]){PIPELINE_WORD("PEXPIRETIME"), name}, 2);
    }
    run_batch(merge, on_expiry);
    if (merge->existing == SNAPSHOT_KEEP)
        return;
    for (uint32_t i = 0; i < merge->key_count; i++) {
        const struct merge_key *key = &merge->keys[i];
        struct kv_arg command = key->is_string ? PIPELINE_WORD("GET") : PIPELINE_WORD("DUMP");
        if (key->state == KEY_SAME_EXPIRY)
            ask(merge, i, (struct kv_arg[]){command, argument_of(merge, key, 1)}, 2);
    }
    run_batch(merge, on_value);
    /* A value was too large to be received. The keys from there on count as different. */
    if (merge->pipeline.failure == -SKEIN_ETOOBIG)
        pipeline_reset(&merge->pipeline);
}

void
merge_flush(struct merge *merge)
{
    look_up(merge);
    for (uint32_t i = 0; merge->writes && i < merge->key_count; i++) {
        const struct merge_key *key = &merge->keys[i];
        struct kv_arg argv[ARGUMENT_COUNT_MAX];
        for (uint32_t j = 0; j < key->argc; j++)
            argv[j] = argument_of(merge, key, j);
        if (is_written(merge, key->state))
            ask(merge, i, argv, key->argc);
    }
    run_batch(merge, on_written);
    for (uint32_t i = 0; i < merge->key_count; i++)
        tally(merge, argument_of(merge, &merge->keys[i], 1), merge->keys[i].state);
    merge->key_count = merge->text.count = 0;
}

static bool
hold_command(struct kv_command_sink *sink, const struct kv_arg *argv, uint32_t argc)
{
    struct merge *merge = BASE_CONTAINER_OF(sink, struct merge, sink);
    skein_assert(argc <= ARGUMENT_COUNT_MAX);
    mem_grow(&merge->keys, &merge->key_capacity, merge->key_count, sizeof *merge->keys);
    struct merge_key *key = &merge->keys[merge->key_count++];
    *key = (struct merge_key){.offset = merge->text.count, .argc = argc};
    for (uint32_t i = 0; i < argc; i++) {
        key->argument_bytes[i] = (uint32_t)argv[i].count;
        wire_put_raw(&merge->text, argv[i].data, argv[i].count);
    }
    return true;
}

/* ---- large keys, which are not compared ---- */

/* It is in the key's slot, so that renaming moves nothing between partitions. It depends only on
 * the key, so that the next load removes what an interrupted one has left. */
static struct kv_arg
staging_name(struct kv_arg key, char out[STAGING_NAME_BYTES])
{
    uint64_t digest = rdb_crc64(0, key.data, key.count);
    uint32_t slot = kv_slot(key);
    for (uint32_t tag = 0;; tag++) {
        int bytes = snprintf(out, STAGING_NAME_BYTES, "skein-loading:{%" PRIu32 "}%016" PRIx64, tag,
                             digest);
        struct kv_arg name = {(const uint8_t *)out, (size_t)bytes};
        if (kv_slot(name) == slot)
            return name;
    }
}

/* The key's expiry has passed meanwhile. */
static bool
on_renamed(struct pipeline *pipeline, uint32_t index, const struct kv_reply *reply)
{
    return pipeline_has_code(reply, "ERR no such key");
}

/* **Returns** false if a client has created the key meanwhile, and it was kept. */
static bool
write_large(struct merge *merge, struct keyspace *keys, struct kv_arg key, struct kv_arg staging)
{
    bool replaces = merge->existing == SNAPSHOT_REPLACE;
    struct kv_arg rename = replaces ? PIPELINE_WORD("RENAME") : PIPELINE_WORD("RENAMENX");
    /* All parts are acknowledged before the renaming is sent, or a part could be missing. */
    snapshot_write_large(&merge->pipeline, keys, key, staging);
    pipeline_add(&merge->pipeline, (struct kv_arg[]){rename, staging, merge->name}, 3);
    /* A repetition finds no such key, if the first attempt took effect. */
    run_batch(merge, on_renamed);
    pipeline_add(&merge->pipeline, (struct kv_arg[]){PIPELINE_WORD("DEL"), staging}, 2);
    return run_batch(merge, NULL) == 0;
}

static void
merge_large(struct merge *merge, struct keyspace *keys, struct kv_arg key)
{
    char text[STAGING_NAME_BYTES];
    struct kv_arg staging = staging_name(merge->name, text);
    merge_flush(merge);
    pipeline_add(&merge->pipeline, (struct kv_arg[]){PIPELINE_WORD("EXISTS"), merge->name}, 2);
    enum key_state state = run_batch(merge, NULL) > 0 ? KEY_PRESENT : KEY_ABSENT;
    if (merge->writes && !is_written(merge, state)) {
        pipeline_add(&merge->pipeline, (struct kv_arg[]){PIPELINE_WORD("DEL"), staging}, 2);
        run_batch(merge, NULL);
    } else if (merge->writes && !write_large(merge, keys, key, staging)) {
        state = KEY_PRESENT;
    }
    tally(merge, merge->name, state);
}

void
merge_key(struct merge *merge, struct keyspace *keys, struct kv_arg key)
{
    uint8_t db = merge->load->has_target_db ? merge->load->target_db : keys->db;
    if (db != merge->pipeline.db)
        merge_flush(merge);
    merge->pipeline.db = db;
    merge->name = snapshot_name_of(merge->load, key, &merge->name_room);
    struct keyspace_entry entry;
    if (!kv_keyspace_get(keys, key, &entry))
        return;
    uint64_t expiry_ms = entry.expiry_ms;
    bool is_string = entry.type == KV_STRING;
    kv_keyspace_entry_deinit(&entry);
    size_t number = merge->key_count;
    if (!kv_commands_of_small(keys, key, &merge->sink)) {
        merge_large(merge, keys, key);
        return;
    }
    if (merge->key_count == number) /* the table has failed, which the reader reports */
        return;
    merge->keys[number].expiry_ms = expiry_ms;
    merge->keys[number].is_string = is_string;
    if (pipeline_would_fill(&merge->pipeline, merge->key_count, merge->text.count))
        merge_flush(merge);
}

static bool
on_library(struct pipeline *pipeline, uint32_t index, const struct kv_reply *reply)
{
    static const char text[] = " already exists";
    return reply->type == KV_REPLY_ERROR &&
           memmem(reply->text.data, reply->text.count, text, sizeof text - 1);
}

void
merge_library(struct merge *merge, struct kv_arg code)
{
    if (!merge->writes)
        return;
    /* With --replace, a whole file is loaded without a look-up. */
    skein_assert(merge->existing == SNAPSHOT_KEEP);
    pipeline_add(&merge->pipeline,
                 (struct kv_arg[]){PIPELINE_WORD("FUNCTION"), PIPELINE_WORD("LOAD"), code}, 3);
    run_batch(merge, on_library);
}

void
merge_init(struct merge *merge, const struct snapshot_load *load, bool writes)
{
    *merge = (struct merge){
        .load = load,
        .existing = load->existing,
        .writes = writes,
        .sink = {hold_command, .keeps = load->existing != SNAPSHOT_REPLACE, .name = &merge->name}};
    pipeline_init(&merge->pipeline, load->nodes, load->timeout_ns);
}

void
merge_deinit(struct merge *merge)
{
    pipeline_deinit(&merge->pipeline);
    wire_writer_deinit(&merge->text);
    wire_writer_deinit(&merge->name_room);
    mem_free(merge->keys);
    mem_free(merge->asked);
}
