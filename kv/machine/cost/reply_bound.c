/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/machine/cost/reply_bound.h"

#include "base/amount.h"
#include "base/mem.h"
#include "kv/command/command.h"
#include "kv/machine/exec.h"
#include "kv/machine/types/stream.h"

/* Any command may reply with an error, and some with a few numbers for each argument. */
#define ERROR_BYTES 192u
#define NUMBERS_BYTES 80u
/* What a reply adds to an element, with its score. An element with a score is two arguments. */
#define ELEMENT_FRAME_BYTES 64u
#define ARGUMENT_FRAME_BYTES (ELEMENT_FRAME_BYTES / 2)
/* An empty name or value of a stream's entry takes one byte in a page, and six in a reply. Longer
 * ones grow less. */
#define ENTRY_FACTOR 6u
/* More than a HyperLogLog takes in either encoding. */
#define SKETCH_BYTES (UINT64_C(17) << 10)
/* All pages of so small a collection are looked at. */
#define MEASURED_PAGES_MAX 16u

/* Counts of values: all that the command's keys hold, and a reply of any other form. */
#define ALL_VALUES KV_UNBOUNDED_BYTES
#define UNKNOWN_VALUES (KV_UNBOUNDED_BYTES + 1)

static uint64_t
capped(uint64_t amount)
{
    return amount_min(amount, KV_UNBOUNDED_BYTES);
}

static uint64_t
product(uint64_t a, uint64_t b)
{
    return capped(capped(a) * capped(b));
}

/* A command with a malformed number is refused, so that counts as 0. */
static uint64_t
magnitude(struct kv_arg arg)
{
    int64_t value;
    if (!kv_exec_parse_integer(arg, &value))
        return 0;
    return value < 0 ? -(uint64_t)value : (uint64_t)value;
}

static bool
is_for_strings(const struct kv_command *command)
{
    return command->group == KV_GROUP_STRING || command->group == KV_GROUP_BITMAP ||
           command->group == KV_GROUP_HYPERLOGLOG;
}

static bool
is_for_elements(const struct kv_command *command)
{
    return command->group == KV_GROUP_LIST || command->group == KV_GROUP_SET ||
           command->group == KV_GROUP_SORTED_SET || command->group == KV_GROUP_HASH;
}

static bool
is_for_entries(const struct kv_command *command)
{
    return command->group == KV_GROUP_STREAM &&
           (command->reach == KV_REACH_RANGE || command->reach == KV_REACH_UNREAD);
}

/* ---- by the arguments ---- */

/* Ranks that count from different ends may have any number of elements between them. */
static uint64_t
ranked_count(const struct kv_arg *argv, uint32_t argc)
{
    int64_t from, to;
    if (argc > 5 || (argc == 5 && !kv_exec_is(argv[4], "withscores")) ||
        !kv_exec_parse_integer(argv[2], &from) || !kv_exec_parse_integer(argv[3], &to) ||
        (from < 0) != (to < 0))
        return ALL_VALUES;
    /* Both ranks may lie before the first element. */
    return to < from ? 1 : capped((uint64_t)(to - from) + 1);
}

static uint64_t
counted(struct kv_arg arg)
{
    int64_t count;
    return kv_exec_parse_integer(arg, &count) && count > 0 ? capped((uint64_t)count) : ALL_VALUES;
}

/* For XREAD and XREADGROUP, whose last COUNT holds for each stream. */
static uint64_t
unread_count(const struct kv_arg *argv, uint32_t argc)
{
    uint64_t count = ALL_VALUES;
    uint32_t at = 1;
    while (at + 1 < argc && !kv_exec_is(argv[at], "streams")) {
        if (kv_exec_is(argv[at], "count"))
            count = counted(argv[at + 1]);
        if (kv_exec_is(argv[at], "group"))
            at += 3;
        else
            at += kv_exec_is(argv[at], "noack") ? 1 : 2;
    }
    return at < argc ? product(count, (argc - at) / 2) : 0;
}

static uint64_t
entry_count(const struct kv_command *command, const struct kv_arg *argv, uint32_t argc)
{
    if (command->reach == KV_REACH_UNREAD)
        return unread_count(argv, argc);
    return argc == 6 ? counted(argv[5]) : ALL_VALUES; /* key start end COUNT count */
}

/* At most how many strings, elements or entries a command returns. */
static inline uint64_t
value_count(const struct kv_command *command, const struct kv_arg *argv, uint32_t argc)
{
    if (command->brief && (argc <= 3 || kv_command_replies_briefly(command, argv, argc)))
        return 0;
    if (command->internal)
        return 0;
    /* These return only numbers, however large the values are. */
    if (command->group == KV_GROUP_BITMAP || command->replies == KV_REPLIES_NUMBER)
        return 0;
    if (!kv_command_has_keys(command) || command->subcommands ||
        command->growth == KV_GROWS_UNKNOWN)
        return UNKNOWN_VALUES;
    if (is_for_strings(command))
        return command->last_key == 1 ? 1 : argc - 1;
    if (command->reach == KV_REACH_FEW)
        return command->group == KV_GROUP_LIST ? 1 : argc - 1;
    if (is_for_entries(command))
        return entry_count(command, argv, argc);
    if (!is_for_elements(command))
        return UNKNOWN_VALUES;
    if (command->reach == KV_REACH_NUMBER || command->reach == KV_REACH_DRAWS)
        return argc > 2 ? capped(magnitude(argv[2])) : 1;
    if (command->reach == KV_REACH_RANKS)
        return ranked_count(argv, argc);
    return ALL_VALUES;
}

/* An error may quote an argument, and a pop may name its key. */
static uint64_t
fixed_bytes(uint32_t argc, size_t bytes)
{
    return ERROR_BYTES + (uint64_t)argc * NUMBERS_BYTES + bytes;
}

/* These internal commands neither store nor return a value. */
static bool
handles_no_value(uint8_t name)
{
    return name == KV_INTERNAL_SHARED || name == KV_INTERNAL_GUARD || name == KV_INTERNAL_WAITER ||
           name == KV_INTERNAL_ORIGIN || name == KV_INTERNAL_PUBLISH || name == KV_INTERNAL_EVICT ||
           name == KV_INTERNAL_UNIT || name == KV_INTERNAL_SINCE;
}

static void
add_bytes(struct kv_pending_writes *writes, uint32_t argc, uint64_t bytes)
{
    writes->longest_bytes = amount_max(writes->longest_bytes, bytes);
    writes->added_bytes += bytes + (uint64_t)argc * ARGUMENT_FRAME_BYTES;
}

static void
add_write(struct kv_pending_writes *writes, const struct kv_command *command,
          const struct kv_arg *argv, uint32_t argc, uint64_t bytes)
{
    if (command->growth == KV_GROWS_UNKNOWN)
        writes->is_unknown = true;
    else if (command->growth != KV_GROWS_BY_ARGUMENTS)
        bytes += capped(magnitude(argv[2]) / (command->growth == KV_GROWS_TO_BIT ? 8 : 1));
    else if (command->group == KV_GROUP_STRING)
        writes->appended_bytes += command->reach == KV_REACH_EDIT ? bytes : 0;
    else if (command->group == KV_GROUP_HYPERLOGLOG)
        bytes += SKETCH_BYTES;
    else if (is_for_elements(command))
        writes->moved_count += command->last_key == 2;
    else /* RENAME, MOVE or SWAPDB */
        writes->renames |= command->reach == KV_REACH_STRING || !kv_command_has_keys(command);
    add_bytes(writes, argc, bytes);
}

void
kv_bound_add(struct kv_pending_writes *writes, struct kv_returns *returns,
             const struct kv_command *command, const struct kv_arg *argv, uint32_t argc,
             size_t bytes)
{
    if (command->script || command->internal)
        writes->is_unknown |= command->script || !handles_no_value(argv[0].data[0]);
    else if (command->kind == KV_WRITE)
        add_write(writes, command, argv, argc, bytes);
    returns->fixed_bytes += fixed_bytes(argc, bytes);
    uint64_t count = value_count(command, argv, argc);
    if (count == 0)
        return;
    if (is_for_strings(command))
        returns->string_count += count;
    else if (is_for_entries(command))
        returns->entry_count += count;
    else
        returns->element_count += count;
}

bool
kv_bound_add_plain(struct kv_pending_writes *writes, struct kv_returns *returns, struct kv_arg name,
                   uint32_t argc, size_t bytes)
{
    /* No other name has three letters and ends so, and their arities tell the two apart. */
    if (name.count != 3 || argc > 3 || (name.data[2] | 0x20) != 't')
        return false;
    if (argc == 3)
        add_bytes(writes, argc, bytes);
    else
        returns->string_count++;
    returns->fixed_bytes += fixed_bytes(argc, bytes);
    return true;
}

static uint64_t
longest_string(const struct keyspace *keys, const struct kv_pending_writes *writes)
{
    return amount_max(keys->string_bytes_max, writes->longest_bytes) + writes->appended_bytes;
}

static uint64_t
longest_element(const struct keyspace *keys, const struct kv_pending_writes *writes)
{
    return amount_max(keys->page_bytes_max, writes->longest_bytes) + ELEMENT_FRAME_BYTES;
}

/* A stream's entry may omit its field names, if the stream has them. */
static uint64_t
longest_entry(const struct keyspace *keys, const struct kv_pending_writes *writes)
{
    return ENTRY_FACTOR * (longest_element(keys, writes) + STREAM_NAMES_BYTES_MAX);
}

uint64_t
kv_bound_by_longest(const struct keyspace *keys, const struct kv_pending_writes *writes,
                    const struct kv_returns *returns)
{
    if (writes->is_unknown)
        return KV_UNBOUNDED_BYTES;
    return returns->fixed_bytes + product(returns->string_count, longest_string(keys, writes)) +
           product(returns->element_count, longest_element(keys, writes)) +
           product(returns->entry_count, longest_entry(keys, writes));
}

/* ---- by the keys ---- */

/* At most the length of a reply with all that @key holds now. */
static uint64_t
stored_bytes(struct keyspace *keys, struct kv_arg key)
{
    struct keyspace_entry stored;
    struct kv_object object;
    if (!kv_keyspace_get(keys, key, &stored))
        return 0;
    uint64_t bytes = stored.value_bytes;
    enum kv_type type = stored.type;
    kv_keyspace_entry_deinit(&stored);
    if (type == KV_STRING || !kv_object_open(&object, keys, key, type))
        return bytes;
    uint64_t leaf_count = amount_min(object.page_count, object.count);
    if (leaf_count <= MEASURED_PAGES_MAX)
        bytes = kv_object_measure(&object);
    else
        bytes = product(leaf_count, keys->page_bytes_max);
    bytes += product(object.count, ELEMENT_FRAME_BYTES);
    if (type == KV_STREAM)
        bytes = product(ENTRY_FACTOR, bytes + product(object.count, STREAM_NAMES_BYTES_MAX));
    kv_object_close(&object);
    return bytes;
}

/* At most the length of the values that one command returns. */
static uint64_t
returned_bytes(struct keyspace *keys, const struct kv_pending_writes *writes,
               const struct kv_command *command, const struct kv_arg *argv, uint32_t argc)
{
    uint64_t count = value_count(command, argv, argc), gained_bytes = writes->added_bytes;
    uint64_t longest_bytes = longest_string(keys, writes);
    if (is_for_entries(command)) {
        longest_bytes = longest_entry(keys, writes);
    } else if (!is_for_strings(command)) {
        longest_bytes = longest_element(keys, writes);
        gained_bytes += product(writes->moved_count, longest_bytes);
    }
    uint64_t bytes_max = product(count, longest_bytes), bytes = 0;
    if (bytes_max <= gained_bytes || count == UNKNOWN_VALUES || writes->renames)
        return bytes_max;
    struct kv_key_range range = kv_command_keys(command, argv, argc);
    for (uint32_t n = 0, key_count = kv_key_count(range); n < key_count && bytes < bytes_max; n++)
        bytes += stored_bytes(keys, argv[kv_key_at(range, n)]) + gained_bytes;
    /* These commands can return the same element many times. */
    if (command->reach == KV_REACH_DRAWS ||
        (command->group == KV_GROUP_HASH && command->reach == KV_REACH_FEW))
        bytes = product(count, bytes);
    /* With CLAIM, an entry may be both idle and unread. */
    if (command->blocks == KV_BLOCKS_GROUP)
        bytes *= 2;
    return amount_min(bytes, bytes_max);
}

uint64_t
kv_bound_by_keys(struct keyspace *keys, const struct kv_pending_writes *writes, struct bytes batch)
{
    struct kv_batch_reader reader;
    if (writes->is_unknown || kv_batch_open(&reader, batch) < 0)
        return KV_UNBOUNDED_BYTES;
    struct kv_arg *argv = NULL;
    size_t capacity = 0;
    uint32_t argc;
    uint64_t bytes = batch.count;
    uint8_t selected = keys->db;
    while (bytes < KV_UNBOUNDED_BYTES && kv_batch_next(&reader, &argv, &capacity, &argc) == 0) {
        const struct kv_command *command = kv_data_command_find(argv[0]);
        keys->db = reader.context.db;
        bytes += fixed_bytes(argc, 0);
        if (command && kv_command_arity_ok(command, argc))
            bytes += returned_bytes(keys, writes, command, argv, argc);
    }
    keys->db = selected;
    mem_free(argv);
    return bytes;
}
