/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/machine/cost/takes.h"

#include "base/hash/crc32c.h"
#include "kv/command/command.h"
#include "kv/machine/exec_stream.h"
#include "kv/machine/types/object.h"

/* What a reply adds to an element, with its score or id, and to a field of a stream's entry. */
#define ELEMENT_FRAME_BYTES 48u
#define FIELD_FRAME_BYTES 16u

static uint64_t
parse_count(struct kv_arg arg)
{
    int64_t count;
    if (!kv_exec_parse_integer(arg, &count) || count < 1 || count > UINT16_MAX)
        return 0;
    return (uint64_t)count;
}

uint64_t
kv_take_count(const struct kv_command *command, const struct kv_arg *argv, uint32_t argc)
{
    if (command->pops)
        return argc == 2 ? 1 : parse_count(argv[2]);
    if (command->blocks != KV_BLOCKS_GROUP)
        return 0;
    /* XREADGROUP GROUP group consumer, then COUNT, BLOCK and NOACK in any order, then STREAMS. */
    uint32_t first = kv_command_keys(command, argv, argc).first;
    uint64_t count = 0;
    if (first < 5 || !kv_exec_is(argv[1], "group"))
        return 0;
    for (uint32_t at = 4; at < first - 1; at++) {
        if (kv_exec_is(argv[at], "count"))
            count = parse_count(argv[++at]);
        else if (kv_exec_is(argv[at], "block"))
            at++;
        else if (!kv_exec_is(argv[at], "noack"))
            return 0;
    }
    return count;
}

static bool
is_same(const struct kv_take *take, const struct kv_arg *argv, uint32_t argc)
{
    bool same = take->argc == argc;
    for (uint32_t i = 1; i < argc && same; i++)
        same = kv_exec_same(take->argv[i], argv[i]);
    return same;
}

void
kv_takes_init(struct kv_takes *takes)
{
    takes->count = 0;
    memset(takes->mover_counts, 0, sizeof takes->mover_counts);
}

static uint32_t
bucket_of(struct kv_arg key)
{
    return crc32c(0, key.data, key.count) % KV_TAKES_BUCKET_COUNT;
}

/* Whether a later take may get other stored elements for it. A worker's usual companions do not
 * count: the estimate covers what they add, and XACK leaves the unread entries alone. */
static bool
may_move_elements(const struct kv_command *command)
{
    if (command->kind != KV_WRITE || command->group == KV_GROUP_STRING)
        return false;
    return !command->keeps_elements;
}

bool
kv_takes_add(struct kv_takes *takes, uint8_t db, const struct kv_command *command,
             const struct kv_arg *argv, uint32_t argc)
{
    if (!may_move_elements(command))
        return false;
    struct kv_take *take = takes->takes;
    for (; take < takes->takes + takes->count; take++) {
        if (take->command == command && take->db == db && is_same(take, argv, argc)) {
            if (takes->mover_counts[take->bucket] > 1)
                return false;
            take->call_count++;
            return true;
        }
    }
    struct kv_key_range range = kv_command_keys(command, argv, argc);
    for (uint32_t i = 0; i < kv_key_count(range); i++) {
        uint8_t *mover_count = &takes->mover_counts[bucket_of(argv[kv_key_at(range, i)])];
        *mover_count += *mover_count < 2;
    }
    uint64_t count = kv_take_count(command, argv, argc);
    if (count == 0 || takes->count == KV_TAKES_COUNT_MAX || argc > KV_TAKE_ARGC_MAX)
        return false;
    if (kv_key_count(range) != 1 || argv[range.first].count > KV_KEY_BYTES_MAX)
        return false;
    *take =
        (struct kv_take){command, .argc = argc, .call_count = 1, .element_count = count, .db = db};
    take->bucket = bucket_of(argv[range.first]);
    memcpy(take->argv, argv, argc * sizeof(*argv));
    takes->count++;
    return false;
}

static uint64_t
popped_bytes(const struct kv_take *take, struct keyspace *keys, uint64_t bytes_max)
{
    const struct kv_command *command = take->command;
    struct kv_object object;
    struct tree_cursor cursor;
    struct kv_element element;
    if (!kv_object_open(&object, keys, take->argv[1],
                        command->group == KV_GROUP_LIST ? KV_LIST : KV_ZSET))
        return 0;
    uint64_t bytes = 0, size = kv_object_size(&object);
    uint64_t count = take->call_count * take->element_count;
    bool from_end = command->pops == KV_POPS_LAST;
    kv_elements_open(&cursor, &object, from_end && count < size ? size - count : 0);
    for (; count > 0 && bytes <= bytes_max && kv_elements_next(&cursor, &element); count--)
        bytes += ELEMENT_FRAME_BYTES + element.name.count;
    kv_tree_close(&cursor);
    kv_object_close(&object);
    return bytes;
}

static uint64_t
entry_bytes(struct kv_stream *stream, struct stream_range rows, uint64_t bytes_max)
{
    struct tree_cursor cursor;
    struct stream_entry entry;
    uint64_t bytes = 0;
    kv_tree_at(&cursor, &stream->object, rows.first);
    for (; rows.count > 0 && bytes <= bytes_max && kv_stream_step(stream, &cursor, false, &entry);
         rows.count--)
        bytes += ELEMENT_FRAME_BYTES + entry.field_count * FIELD_FRAME_BYTES + entry.names.count +
                 entry.data.count;
    kv_tree_close(&cursor);
    return bytes;
}

/* With an id, each call returns the same pending entries. */
static uint64_t
redelivered_bytes(const struct kv_take *take, struct kv_stream *stream,
                  const struct stream_group *group, struct stream_id after, uint64_t bytes_max)
{
    struct stream_consumer consumer;
    uint64_t bytes = 0;
    if (!kv_stream_find_consumer(stream, group, take->argv[3], &consumer) ||
        !kv_stream_id_step(&after, true))
        return 0;
    struct stream_range rows = kv_stream_pending(stream, group, &consumer, after, STREAM_ID_MAX);
    for (uint64_t i = 0; i < rows.count && i < take->element_count && bytes <= bytes_max; i++) {
        struct stream_id id = kv_stream_pending_id(stream, rows.first + i);
        bytes +=
            take->call_count * (ELEMENT_FRAME_BYTES +
                                entry_bytes(stream, kv_stream_entries(stream, id, id), bytes_max));
    }
    return bytes;
}

static uint64_t
delivered_bytes(const struct kv_take *take, struct keyspace *keys, uint64_t bytes_max)
{
    uint32_t at = kv_command_keys(take->command, take->argv, take->argc).first;
    uint64_t bytes = take->call_count * (ELEMENT_FRAME_BYTES + take->argv[at].count);
    struct kv_stream stream;
    struct stream_group group;
    struct stream_id after;
    if (!kv_stream_open(&stream, keys, take->argv[at]))
        return bytes;
    /* A group that the batch itself creates counts as reading from the start. */
    bool has_group = kv_stream_find_group(&stream, take->argv[2], &group);
    if (has_group && kv_stream_parse_id(take->argv[take->argc - 1], 0, &after)) {
        bytes += redelivered_bytes(take, &stream, &group, after, bytes_max);
    } else if (kv_stream_id_step(&group.last_id, true)) {
        struct stream_range rows = kv_stream_entries(&stream, group.last_id, STREAM_ID_MAX);
        if (rows.count > take->call_count * take->element_count)
            rows.count = take->call_count * take->element_count;
        bytes += entry_bytes(&stream, rows, bytes_max);
    }
    kv_stream_close(&stream, NULL);
    return bytes;
}

uint64_t
kv_takes_bytes(const struct kv_takes *takes, struct keyspace *keys, uint64_t bytes_max)
{
    uint64_t bytes = 0;
    uint8_t selected = keys->db;
    for (uint32_t i = 0; i < takes->count && bytes <= bytes_max; i++) {
        const struct kv_take *take = &takes->takes[i];
        if (take->call_count == 1)
            continue;
        keys->db = take->db;
        if (take->command->blocks == KV_BLOCKS_GROUP)
            bytes += delivered_bytes(take, keys, bytes_max);
        else
            bytes += popped_bytes(take, keys, bytes_max);
    }
    keys->db = selected;
    return bytes;
}
