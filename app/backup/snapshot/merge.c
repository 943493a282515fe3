/* SPDX-License-Identifier: Apache-2.0 */
#include "app/backup/snapshot/merge.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "app/backup/snapshot/staging.h"
#include "base/amount.h"
#include "base/mem.h"

/* The longest commands are "SET key value NX PXAT time" and "RESTORE key time payload REPLACE
 * ABSTTL". */
#define ARGUMENT_COUNT_MAX 6
#define NX_POSITION 3u
#define NO_KEY (-2) /* the reply of PEXPIRETIME for an absent key */

enum key_state {
    KEY_ABSENT,
    KEY_PRESENT,
    KEY_SAME_EXPIRY, /* present, and its value is still to be compared */
    KEY_IDENTICAL,
    /* The remaining states occur only in a guarded load (an undo). */
    KEY_REMOVED,     /* absent, after a client's write that followed the mistake */
    KEY_WRONG,       /* the key is still as the mistake left it */
    KEY_WRONG_EXPIRY /* the key has the mistake's expiry, but its value is right */
};

/* A key with the command that adds it. For a large key, the command holds only the name. */
struct merge_key {
    size_t offset; /* in merge->text */
    uint32_t argument_bytes[ARGUMENT_COUNT_MAX];
    uint32_t argc;
    uint64_t expiry_ms;
    uint64_t memory_bytes, freed_bytes; /* set only if the load is being measured */
    bool is_string, is_large;
    bool is_due; /* the key is still to be written */
    enum key_state state;
    struct snapshot_guard guard;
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
    if (merge->existing == SNAPSHOT_REPLACE)
        return state != KEY_IDENTICAL;
    return state == KEY_ABSENT || state == KEY_WRONG || state == KEY_WRONG_EXPIRY;
}

static void
tally(struct merge *merge, const struct merge_key *key)
{
    const struct snapshot_load *load = merge->load;
    const struct kv_arg name = argument_of(merge, key, 1);
    if (key->state == KEY_ABSENT) {
        merge->changes.added_count++;
        return;
    }
    if (is_written(merge, key->state)) {
        merge->changes.replaced_count++;
        return;
    }
    if (key->state == KEY_IDENTICAL && merge->existing != SNAPSHOT_KEEP) {
        merge->changes.identical_count++;
        return;
    }
    merge->changes.kept_count++;
    if (!merge->reports || merge->pipeline.failure)
        return;
    if (load->on_kept)
        load->on_kept(merge->pipeline.db, name);
    enum snapshot_kept why = key->state == KEY_REMOVED ? SNAPSHOT_REMOVED : SNAPSHOT_DIFFERENT;
    if (load->on_differs && key->state != KEY_IDENTICAL)
        load->on_differs(load->differs_arg,
                         key->state == KEY_SAME_EXPIRY ? SNAPSHOT_UNCOMPARED : why,
                         merge->pipeline.db, name);
}

/* ---- looking up ---- */

/* Records that the next command in the pipeline concerns the key with index @number. */
static void
note_asked(struct merge *merge, uint32_t number)
{
    mem_grow(&merge->asked, &merge->asked_capacity, merge->pipeline.command_count,
             sizeof *merge->asked);
    merge->asked[merge->pipeline.command_count] = number;
}

static void
ask(struct merge *merge, uint32_t number, const struct kv_arg *argv, uint32_t argc)
{
    note_asked(merge, number);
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

/* The state of a key that the cluster lacks. A key that has vanished since the history was fetched
 * may only have been evicted, but it may also have been deleted on purpose. So it counts as
 * removed, and is restored only with --replace. */
static enum key_state
state_of_absent(const struct merge *merge, const struct merge_key *key)
{
    const struct snapshot_guard *guard = &key->guard;
    bool has_vanished = guard->left.type != KV_NONE && !staging_has_expired(&guard->left);
    if (merge->existing != SNAPSHOT_REPLACE && (guard->is_superseded || has_vanished))
        return KEY_REMOVED;
    return KEY_ABSENT;
}

static bool
on_expiry(struct pipeline *pipeline, uint32_t index, const struct kv_reply *reply)
{
    const struct merge *merge = merge_of(pipeline);
    struct merge_key *key = key_of_reply(pipeline, index);
    if (reply->type != KV_REPLY_INTEGER)
        return false;
    uint64_t expiry_ms = reply->integer > 0 ? (uint64_t)reply->integer : 0;
    if (reply->integer == NO_KEY)
        key->state = state_of_absent(merge, key);
    else if (expiry_ms == key->expiry_ms)
        key->state = KEY_SAME_EXPIRY;
    else if (merge->existing == SNAPSHOT_GUARDED && key->guard.has_only_expiry &&
             expiry_ms == key->guard.left.expiry_ms)
        key->state = KEY_WRONG_EXPIRY;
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
        key->state = state_of_absent(merge_of(pipeline), key);
    /* These errors do not fail the load. They mean that the key has another type, or is too large
     * to be dumped. */
    return pipeline_has_code(reply, "WRONGTYPE ") || pipeline_has_code(reply, "ERR ") ||
           pipeline_has_code(reply, "OOM ");
}

static void
compare_values(struct merge *merge)
{
    for (uint32_t i = 0; i < merge->key_count; i++) {
        const struct merge_key *key = &merge->keys[i];
        struct kv_arg command = key->is_string ? PIPELINE_WORD("GET") : PIPELINE_WORD("DUMP");
        if (key->state == KEY_SAME_EXPIRY && !key->is_large)
            ask(merge, i, (struct kv_arg[]){command, argument_of(merge, key, 1)}, 2);
    }
    run_batch(merge, on_value);
    /* If a value was too large to be received, that key and the rest of the batch count as
     * different. */
    if (merge->pipeline.failure == -SKEIN_ETOOBIG)
        pipeline_reset(&merge->pipeline);
}

static bool
on_probed(struct pipeline *pipeline, uint32_t index, const struct kv_reply *reply)
{
    if (reply->type == KV_REPLY_INTEGER && reply->integer == GUARDED_DONE)
        key_of_reply(pipeline, index)->state = KEY_WRONG;
    return false;
}

static void
find_wrong_values(struct merge *merge)
{
    for (uint32_t i = 0; i < merge->key_count; i++) {
        struct merge_key *key = &merge->keys[i];
        if ((key->state != KEY_PRESENT && key->state != KEY_SAME_EXPIRY) ||
            key->guard.is_superseded || key->guard.left.type == KV_NONE)
            continue;
        /* If only the length of the wrong value is known, do not assume that the key is still
         * wrong, because a later write may have kept the length. */
        if (key->guard.left.is_length) {
            key->state = KEY_SAME_EXPIRY;
            continue;
        }
        /* Skip the comparison, because the guarded write compares the value itself. */
        if (merge->writes && !key->is_large) {
            key->state = KEY_WRONG;
            continue;
        }
        note_asked(merge, i);
        staging_add_guarded(&merge->pipeline, argument_of(merge, key, 1), NULL, &key->guard.left,
                            NULL, 0);
    }
    run_batch(merge, on_probed);
}

static void
look_up(struct merge *merge)
{
    for (uint32_t i = 0; i < merge->key_count; i++) {
        struct kv_arg name = argument_of(merge, &merge->keys[i], 1);
        ask(merge, i, (struct kv_arg[]){PIPELINE_WORD("PEXPIRETIME"), name}, 2);
    }
    run_batch(merge, on_expiry);
    if (merge->existing != SNAPSHOT_KEEP || (merge->reports && merge->load->on_differs))
        compare_values(merge);
    if (merge->existing == SNAPSHOT_GUARDED)
        find_wrong_values(merge);
}

/* ---- measuring ---- */

static bool
on_usage(struct pipeline *pipeline, uint32_t index, const struct kv_reply *reply)
{
    struct snapshot_need *need = merge_of(pipeline)->load->need;
    struct merge_key *key = key_of_reply(pipeline, index);
    if (reply->type != KV_REPLY_INTEGER || reply->integer < 0)
        return pipeline_has_code(reply, "ERR ") || pipeline_has_code(reply, "NOPERM ");
    key->freed_bytes = (uint64_t)reply->integer;
    if (key->is_large && key->state != KEY_ABSENT)
        need->staging_bytes = amount_max(need->staging_bytes, key->freed_bytes);
    return false;
}

/* Adds the memory that the keys need. A key frees the value that it replaces, and a large key
 * also frees the staging key that an interrupted load has left. */
static void
measure(struct merge *merge)
{
    char text[STAGING_NAME_BYTES];
    for (uint32_t i = 0; i < merge->key_count; i++) {
        const struct merge_key *key = &merge->keys[i];
        struct kv_arg name = argument_of(merge, key, 1);
        if (key->is_large && key->state == KEY_ABSENT)
            name = staging_name(name, text);
        if (key->is_due && (key->is_large || key->state != KEY_ABSENT))
            ask(merge, i, (struct kv_arg[]){PIPELINE_WORD("MEMORY"), PIPELINE_WORD("USAGE"), name},
                3);
    }
    run_batch(merge, on_usage);
    for (const struct merge_key *key = merge->keys; key < merge->keys + merge->key_count; key++)
        if (key->is_due && key->state != KEY_WRONG_EXPIRY)
            merge->load->need->slot_bytes[kv_slot(argument_of(merge, key, 1))] +=
                (int64_t)key->memory_bytes - (int64_t)key->freed_bytes;
}

/* ---- writing ---- */

static bool
on_written(struct pipeline *pipeline, uint32_t index, const struct kv_reply *reply)
{
    struct merge_key *key = key_of_reply(pipeline, index);
    bool is_guarded = reply->type == KV_REPLY_INTEGER;
    bool exists = reply->type == KV_REPLY_NULL || pipeline_has_code(reply, "BUSYKEY ");
    key->is_due = is_guarded && reply->integer == GUARDED_ABSENT;
    if (key->is_due) /* the key's wrong expiry has just passed, or the key was removed */
        key->state = state_of_absent(merge_of(pipeline), key);
    /* The write was rejected, so a client has written the key first. On a retry (give_up_ns is
     * set), keep the state, because the rejection may be due to our own earlier attempt. */
    if ((exists || (is_guarded && reply->integer == GUARDED_DIFFERS)) && pipeline->give_up_ns == 0)
        key->state = KEY_PRESENT;
    return exists;
}

static void
ask_old_expiry(struct merge *merge, uint32_t number)
{
    const struct merge_key *key = &merge->keys[number];
    const struct kv_probe probe = {.expiry_ms = key->guard.left.expiry_ms};
    char digits[24];
    int bytes = snprintf(digits, sizeof digits, "%" PRIu64, key->expiry_ms);
    const struct kv_arg argv[] = {key->expiry_ms ? PIPELINE_WORD("pEXPIREAT")
                                                 : PIPELINE_WORD("pERSIST"),
                                  argument_of(merge, key, 1),
                                  {(const uint8_t *)digits, (size_t)bytes}};
    note_asked(merge, number);
    staging_add_guarded(&merge->pipeline, argv[1], NULL, &probe, argv, key->expiry_ms ? 3 : 2);
}

static void
ask_old_value(struct merge *merge, uint32_t number)
{
    const struct merge_key *key = &merge->keys[number];
    bool overwrites = merge->existing == SNAPSHOT_REPLACE || key->state == KEY_WRONG;
    struct kv_arg argv[ARGUMENT_COUNT_MAX] = {0};
    uint32_t argc = 0;
    for (uint32_t i = 0; i < key->argc; i++)
        if (!overwrites || !key->is_string || i != NX_POSITION)
            argv[argc++] = argument_of(merge, key, i);
    if (overwrites && !key->is_string)
        argv[argc++] = PIPELINE_WORD("REPLACE");
    if (merge->load->signs)
        argv[0] = key->is_string ? PIPELINE_WORD("sET") : PIPELINE_WORD("rESTORE");
    note_asked(merge, number);
    if (key->state == KEY_WRONG)
        staging_add_guarded(&merge->pipeline, argv[1], NULL, &key->guard.left, argv, argc);
    else
        pipeline_add(&merge->pipeline, argv, argc);
}

static void
write_due_keys(struct merge *merge)
{
    for (uint32_t i = 0; i < merge->key_count; i++) {
        const struct merge_key *key = &merge->keys[i];
        if (key->is_due && key->state == KEY_WRONG_EXPIRY)
            ask_old_expiry(merge, i);
        else if (key->is_due && !key->is_large && is_written(merge, key->state))
            ask_old_value(merge, i);
    }
    run_batch(merge, on_written);
}

/* Looks up and writes the waiting keys, except for the value of a large key. */
static void
settle_keys(struct merge *merge)
{
    look_up(merge);
    for (size_t i = 0; i < merge->key_count; i++)
        merge->keys[i].is_due = is_written(merge, merge->keys[i].state);
    if (merge->load->need)
        measure(merge);
    /* The second round is for the keys that have vanished since the look-up. */
    for (int round = 0; merge->writes && round < 2; round++)
        write_due_keys(merge);
}

static void
finish_keys(struct merge *merge)
{
    for (size_t i = 0; i < merge->key_count; i++)
        tally(merge, &merge->keys[i]);
    merge->key_count = merge->text.count = 0;
}

void
merge_flush(struct merge *merge)
{
    settle_keys(merge);
    finish_keys(merge);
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

/* Merges a large key, which is the only waiting key. Its value is not compared. */
static void
merge_large(struct merge *merge, struct keyspace *keys, struct kv_arg name)
{
    struct merge_key *key = &merge->keys[0];
    char text[STAGING_NAME_BYTES];
    settle_keys(merge);
    const struct staged_key staged = {
        keys, name, merge->name, merge->existing == SNAPSHOT_REPLACE || key->state == KEY_WRONG,
        key->state == KEY_WRONG ? &key->guard.left : NULL};
    if (merge->writes && key->is_due && is_written(merge, key->state)) {
        enum guarded_reply outcome = staging_write(&merge->pipeline, merge->load, &staged);
        if (outcome != GUARDED_DONE)
            key->state = outcome == GUARDED_ABSENT ? KEY_REMOVED : KEY_PRESENT;
    } else if (merge->writes) { /* an interrupted load may have left a staging key */
        pipeline_add(&merge->pipeline,
                     (struct kv_arg[]){PIPELINE_WORD("DEL"), staging_name(merge->name, text)}, 2);
        run_batch(merge, NULL);
    }
    finish_keys(merge);
}

void
merge_key(struct merge *merge, struct keyspace *keys, struct kv_arg key, size_t offset)
{
    const struct snapshot_load *load = merge->load;
    uint8_t db = load->has_target_db ? load->target_db : keys->db;
    struct snapshot_guard guard = {0};
    if (load->guard && !load->guard(load->guard_arg, keys->db, key, offset, &guard))
        return;
    if (db != merge->pipeline.db)
        merge_flush(merge);
    merge->pipeline.db = db;
    merge->name = snapshot_name_of(load, key, &merge->name_room);
    if (db != keys->db || merge->name.count != key.count) /* the guard describes another key */
        guard = (struct snapshot_guard){0};
    struct keyspace_entry entry;
    if (!kv_keyspace_get(keys, key, &entry))
        return;
    uint64_t expiry_ms = entry.expiry_ms;
    bool is_string = entry.type == KV_STRING;
    kv_keyspace_entry_deinit(&entry);
    size_t number = merge->key_count;
    bool is_large = !kv_commands_of_small(keys, key, &merge->sink);
    if (is_large) {
        merge_flush(merge);
        number = 0;
        (void)hold_command(&merge->sink, (struct kv_arg[]){PIPELINE_WORD(""), merge->name}, 2);
    }
    if (merge->key_count == number) /* the table has failed, and the file's reader reports that */
        return;
    struct merge_key *held = &merge->keys[number];
    held->expiry_ms = expiry_ms;
    held->memory_bytes = load->need ? snapshot_memory_of(keys, key) : 0;
    held->is_string = is_string;
    held->is_large = is_large;
    held->guard = guard;
    if (is_large)
        merge_large(merge, keys, key);
    else if (pipeline_would_fill(&merge->pipeline, merge->key_count, merge->text.count))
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
    /* Only --keep gets here, because with --replace a whole file is loaded without look-ups. */
    skein_assert(merge->existing == SNAPSHOT_KEEP);
    pipeline_add(&merge->pipeline,
                 (struct kv_arg[]){PIPELINE_WORD("FUNCTION"), PIPELINE_WORD("LOAD"), code}, 3);
    run_batch(merge, on_library);
}

void
merge_init(struct merge *merge, const struct snapshot_load *load, bool writes, bool reports)
{
    *merge = (struct merge){.load = load,
                            .existing = load->existing,
                            .writes = writes,
                            .reports = reports,
                            .sink = {hold_command, .keeps = true, .name = &merge->name}};
    pipeline_init(&merge->pipeline, load->nodes, load->timeout_ns);
    merge->pipeline.client_name = load->client_name;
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
