/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/machine/cost/trial.h"

#include "base/amount.h"
#include "kv/command/budget.h"
#include "kv/command/command.h"
#include "kv/machine/exec.h"
#include "kv/machine/cost/long_work.h"
#include "kv/machine/types/object.h"
#include "kv/machine/keyspace/rows.h"
#include "kv/machine/cost/shared.h"
#include "kv/machine/cost/takes.h"

/* Many batches without a trial can be in flight together, so each may take only a small part of the
 * available memory. The replica limits their total size, but not the memory that they take beyond
 * their size. */
#define UNTRIED_SIZE_SHARE 64u
#define UNTRIED_SIZE_BYTES_MIN (UINT64_C(128) << 10)
#define UNTRIED_GROWTH_SHARE 4096u
#define UNTRIED_GROWTH_BYTES_MIN (UINT64_C(4) << 10)
/* Any write may rewrite some pages of a collection, which adds up in a long transaction. */
#define UNTRIED_COMMAND_BYTES 512u
#define SKETCH_BYTES (UINT64_C(12) << 10)
/* The memory for both rows of a stream's pending entry, in pages that are half full. */
#define PENDING_BYTES 160u
/* If a table takes at most this fraction of the available memory, all its strings can be copied. A
 * partition's fraction is smaller, because all partitions share the memory. */
#define COPIED_SHARE 4u
#define COPIED_PARTITION_SHARE 256u
/* No memory bound is computed for a batch that names more keys than this. */
#define BOUND_KEYS_MAX 64u
/* A sorted set stores each member twice, and either entry can also be copied into the tree's
 * branches as a separator. */
#define COMBINED_FACTOR 8u
#define COMBINED_MEMBER_BYTES 128u

/* ---- working memory ---- */

void
kv_keyspace_limit_work(struct keyspace *keys, uint64_t bytes_max)
{
    uint64_t budget_bytes = kv_budget_bytes(keys->room->process_bytes_max, KV_BUDGET_WORK);
    skein_assert(bytes_max > 0);
    keys->work_bytes_max = budget_bytes < bytes_max ? budget_bytes : bytes_max;
}

bool
kv_keyspace_reserve(struct keyspace *keys, uint64_t bytes)
{
    uint64_t before = keys->work_bytes;
    keys->work_bytes += bytes;
    /* Long reads run concurrently, so each checks the available memory again as it grows. */
    if (keys->work_bytes_max &&
        keys->work_bytes / KV_ROOM_SMALL_BYTES != before / KV_ROOM_SMALL_BYTES &&
        (keys->work_bytes > keys->work_bytes_max || bytes > kv_room_own(keys->room)))
        kv_row_note(keys, -SKEIN_ENOMEM);
    return keys->failure == 0;
}

bool
kv_keyspace_extend(struct keyspace *keys, struct wire_writer *buffer, size_t bytes)
{
    if (buffer->capacity - buffer->count >= bytes)
        return keys->failure == 0;
    size_t capacity = buffer->count + bytes + buffer->count / 4 + 256;
    if (!kv_keyspace_reserve(keys, capacity - buffer->capacity))
        return false;
    uint8_t *data = mem_try_realloc(buffer->data, capacity);
    if (!data) {
        kv_row_note(keys, -SKEIN_ENOMEM);
        return false;
    }
    buffer->data = data;
    buffer->capacity = capacity;
    return true;
}

/* ---- which batches are tried ---- */

/* Whether @command may copy a whole string. Even a small change does that if a checkpoint still
 * refers to the string, or if the table is on disk. */
static bool
may_copy_string(const struct kv_command *command)
{
    return command->reach == KV_REACH_EDIT || command->reach == KV_REACH_OFFSET ||
           command->special == KV_SPECIAL_GETEX || command->renames;
}

enum kv_amplifies
kv_command_amplifies(const struct kv_command *command)
{
    if (command->growth != KV_GROWS_BY_ARGUMENTS)
        return KV_AMPLIFIES_FREELY;
    if (command->kind != KV_WRITE)
        return KV_AMPLIFIES_NOTHING;
    if (command->reach == KV_REACH_SKETCHES || command->reach == KV_REACH_UNREAD)
        return KV_AMPLIFIES_FREELY;
    return may_copy_string(command) ? KV_AMPLIFIES_BY_COPY : KV_AMPLIFIES_NOTHING;
}

bool
kv_command_may_amplify(const struct kv_command *command)
{
    return kv_command_amplifies(command) != KV_AMPLIFIES_NOTHING;
}

/* The memory that XREADGROUP or XCLAIM may add. Each entry that they return becomes pending, with a
 * copy of the consumer's name. Only the arguments bound the number of entries, because an earlier
 * command of the batch may create or rewind the consumer group. */
static uint64_t
pending_bytes(const struct kv_command *command, const struct kv_arg *argv, uint32_t argc)
{
    uint64_t count = argc;
    if (command->special != KV_SPECIAL_XCLAIM)
        count =
            kv_take_count(command, argv, argc) * kv_key_count(kv_command_keys(command, argv, argc));
    if (count == 0 || argv[2].count + argv[3].count > TREE_PAGE_BYTES)
        return KV_ROOM_UNLIMITED;
    return count * (PENDING_BYTES + 2 * argv[3].count);
}

/* Whether there is enough memory to copy every string. Then no trial is needed for copies, because
 * the writes in flight, however many, copy each string only once. Skipping the trial also saves
 * memory: a trial copies a string that is renamed, while applying the entry seldom does. */
static bool
has_room_for_all_copies(struct keyspace *keys)
{
    struct table_stats stats;
    if (keys->table->ops->disk || !keys->table->ops->snapshot_take)
        return false;
    keys->table->ops->stats(keys->table, &stats);
    return stats.data_bytes <=
           kv_room_least(keys->room) /
               (keys->room->has_several_leaders ? COPIED_PARTITION_SHARE : COPIED_SHARE);
}

/* An upper bound on the memory that the command needs beside its arguments, or KV_ROOM_UNLIMITED if
 * only a trial can tell. */
static uint64_t
amplified_bytes(struct keyspace *keys, const struct kv_command *command, const struct kv_arg *argv,
                uint32_t argc)
{
    struct keyspace_entry entry = {0};
    int64_t offset = 0;
    if (command->blocks == KV_BLOCKS_GROUP || command->special == KV_SPECIAL_XCLAIM)
        return pending_bytes(command, argv, argc);
    if (command->growth == KV_GROWS_UNKNOWN)
        return KV_ROOM_UNLIMITED;
    if (command->reach == KV_REACH_SKETCHES)
        return SKETCH_BYTES;
    if (command->growth != KV_GROWS_BY_ARGUMENTS &&
        (!kv_exec_parse_integer(argv[2], &offset) || offset < 0))
        return 0;
    if (!has_room_for_all_copies(keys))
        (void)kv_keyspace_get(keys, argv[1], &entry);
    uint64_t bytes = entry.value_bytes;
    kv_keyspace_entry_deinit(&entry);
    return bytes + (uint64_t)offset / (command->growth == KV_GROWS_TO_BIT ? 8 : 1);
}

static uint64_t
share_of(struct kv_room *room, uint64_t divisor, uint64_t bytes_min)
{
    uint64_t bytes = kv_room_least(room) / divisor;
    return bytes > bytes_min ? bytes : bytes_min;
}

bool
kv_trial_is_large(struct kv_room *room, const struct kv_batch_reader *reader)
{
    uint64_t bytes = wire_left(&reader->in) + (uint64_t)reader->left * UNTRIED_COMMAND_BYTES;
    return bytes > UNTRIED_SIZE_BYTES_MIN &&
           bytes > share_of(room, UNTRIED_SIZE_SHARE, UNTRIED_SIZE_BYTES_MIN);
}

bool
kv_trial_may_be_needed(struct keyspace *keys, const struct kv_batch_reader *reader,
                       enum kv_amplifies most)
{
    if (!kv_room_is_limited(keys->room))
        return false;
    if (most == KV_AMPLIFIES_FREELY || kv_trial_is_large(keys->room, reader))
        return true;
    if (most == KV_AMPLIFIES_NOTHING)
        return false;
    return reader->left * amount_max(keys->string_bytes_max, keys->page_bytes_max) >
               share_of(keys->room, UNTRIED_GROWTH_SHARE, UNTRIED_GROWTH_BYTES_MIN) &&
           !has_room_for_all_copies(keys);
}

/* A batch that only deletes never needs a trial, because deleting is the way out of a shortage. */
bool
kv_trial_is_needed(struct keyspace *keys, struct bytes batch)
{
    struct kv_batch_reader reader;
    if (!kv_room_is_limited(keys->room) || keys->loading || kv_batch_open(&reader, batch) < 0)
        return false;
    struct kv_arg *argv = NULL;
    size_t capacity = 0;
    uint32_t argc;
    uint64_t bytes = 0;
    uint8_t selected = keys->db;
    bool is_large = kv_trial_is_large(keys->room, &reader), is_needed = false;
    while (!is_needed && (is_large ? kv_batch_next : kv_batch_next_costly)(&reader, &argv,
                                                                           &capacity, &argc) == 0) {
        const struct kv_command *command = kv_data_command_find(argv[0]);
        if (!command || !kv_command_arity_ok(command, argc))
            continue;
        is_needed = is_large && kv_command_may_grow(command, argv);
        if (is_needed || !kv_command_may_amplify(command))
            continue;
        keys->db = reader.context.db;
        bytes += amplified_bytes(keys, command, argv, argc);
        is_needed = bytes > UNTRIED_GROWTH_BYTES_MIN &&
                    bytes > share_of(keys->room, UNTRIED_GROWTH_SHARE, UNTRIED_GROWTH_BYTES_MIN);
    }
    keys->db = selected;
    mem_free(argv);
    return is_needed;
}

/* ---- a bound instead of a trial ---- */

struct bound {
    struct kv_arg written[BOUND_KEYS_MAX]; /* the keys that the batch writes, in any database */
    uint32_t written_count, named_count;
    uint64_t bytes;
};

static bool
was_written(const struct bound *bound, struct kv_arg key)
{
    for (uint32_t i = 0; i < bound->written_count; i++)
        if (kv_exec_same(bound->written[i], key))
            return true;
    return false;
}

/* Returns the memory that @key's value takes if @measures is set, and otherwise its number of
 * members. */
static uint64_t
size_of(struct keyspace *keys, struct kv_arg key, bool measures)
{
    struct keyspace_entry entry;
    struct kv_object object;
    if (key.count > KV_KEY_BYTES_MAX || !kv_keyspace_get(keys, key, &entry))
        return 0;
    uint64_t size = measures ? entry.value_bytes : 0;
    enum kv_type type = entry.type;
    kv_keyspace_entry_deinit(&entry);
    if (type == KV_STRING || !kv_object_open(&object, keys, key, type))
        return size;
    size = measures ? kv_object_measure(&object) : kv_object_size(&object);
    kv_object_close(&object);
    return size;
}

static uint64_t
combined_bytes(struct keyspace *keys, struct kv_arg source)
{
    return COMBINED_FACTOR * size_of(keys, source, true) +
           COMBINED_MEMBER_BYTES * size_of(keys, source, false);
}

/* The first key is the destination. An intersection is no larger than its smallest source. */
static bool
bound_combination(struct bound *bound, struct keyspace *keys, const struct kv_arg *argv,
                  struct kv_key_range range, bool intersects)
{
    struct kv_arg smallest = {0};
    for (uint32_t n = 1; n < kv_key_count(range); n++) {
        struct kv_arg source = argv[kv_key_at(range, n)];
        if (was_written(bound, source))
            return false;
        if (!intersects)
            bound->bytes += combined_bytes(keys, source);
        else if (n == 1 || size_of(keys, source, false) < size_of(keys, smallest, false))
            smallest = source;
    }
    if (smallest.data)
        bound->bytes += combined_bytes(keys, smallest);
    bound->written[bound->written_count++] = argv[1];
    return true;
}

/* Adds the command's memory to @bound. Returns false if only a trial can tell, as when a source is
 * the result of an earlier command. */
static bool
bound_command(struct bound *bound, struct keyspace *keys, const struct kv_command *command,
              const struct kv_arg *argv, uint32_t argc)
{
    struct kv_key_range range = kv_command_keys(command, argv, argc);
    uint32_t count = kv_key_count(range);
    bound->named_count += count;
    if (command->kind != KV_WRITE || count == 0 || bound->named_count > BOUND_KEYS_MAX)
        return false;
    if (command->combines == KV_COMBINES_UNION)
        return bound_combination(bound, keys, argv, range, false);
    if (command->combines == KV_COMBINES_INTERSECTION)
        return bound_combination(bound, keys, argv, range, true);
    if (command->special == KV_SPECIAL_COPY && !was_written(bound, argv[1])) {
        bound->bytes += 2 * size_of(keys, argv[1], true);
        bound->written[bound->written_count++] = argv[2];
        return true;
    }
    for (uint32_t n = 0; n < count; n++)
        bound->written[bound->written_count++] = argv[kv_key_at(range, n)];
    return !kv_command_may_amplify(command) && kv_command_replies_briefly(command, argv, argc);
}

uint64_t
kv_trial_bound(struct keyspace *keys, struct bytes batch)
{
    struct kv_batch_reader reader;
    if (kv_batch_open(&reader, batch) < 0)
        return KV_ROOM_UNLIMITED;
    struct bound bound = {.bytes = COMBINED_FACTOR * (uint64_t)batch.count};
    struct kv_arg *argv = NULL;
    size_t capacity = 0;
    uint32_t argc;
    uint8_t selected = keys->db;
    bool is_known = true;
    while (is_known && kv_batch_next(&reader, &argv, &capacity, &argc) == 0) {
        const struct kv_command *command = kv_data_command_find(argv[0]);
        if (kv_shared_is_limit(argv, argc))
            continue;
        keys->db = reader.context.db;
        is_known = command && !command->internal && !command->script &&
                   kv_command_arity_ok(command, argc) &&
                   bound_command(&bound, keys, command, argv, argc);
    }
    keys->db = selected;
    mem_free(argv);
    return is_known && !keys->failure ? bound.bytes : KV_ROOM_UNLIMITED;
}
