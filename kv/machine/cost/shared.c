/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/machine/cost/shared.h"

#include "base/mem.h"
#include "kv/command/command.h"
#include "kv/command/edition.h"
#include "kv/command/room.h"
#include "kv/machine/exec.h"
#include "kv/machine/cost/long_work.h"
#include "kv/machine/types/object.h"
#include "kv/machine/cost/takes.h"

/* The argument of the growth limit marker is a u64 followed by the byte KV_INTERNAL_SHARED, so that
 * every batch with markers ends with that byte. */
#define LIMIT_BYTES 9u
/* The protocol overhead of each element in a reply. */
#define FRAME_BYTES 16u
/* kv_command_expected_us serves as an estimate of a reply's elements, because it counts at least
 * one microsecond for each. It ignores up to this many elements, so they are added to it. */
#define UNCOUNTED_ELEMENTS 500u
/* A collection within either of these limits is measured exactly instead of being sampled. */
#define MEASURED_ELEMENTS_MAX 64u
#define MEASURED_PAGES_MAX 16u

void
kv_shared_put_markers(struct wire_writer *batch, struct kv_shared markers)
{
    uint8_t limit[LIMIT_BYTES] = {[LIMIT_BYTES - 1] = KV_INTERNAL_SHARED};
    const struct kv_arg argv[] = {{&limit[LIMIT_BYTES - 1], 1}, {limit, sizeof(limit)}};
    wire_store(limit, markers.growth_bytes_max, 8);
    if (markers.growth_bytes_max)
        kv_batch_add(batch, argv, 2);
    if (markers.is_strict)
        kv_batch_add(batch, argv, 1);
}

static bool
is_marker(struct kv_arg name)
{
    return name.count == 1 && name.data[0] == KV_INTERNAL_SHARED;
}

bool
kv_shared_is_limit(const struct kv_arg *argv, uint32_t argc)
{
    return argc == 2 && is_marker(argv[0]) && argv[1].count == LIMIT_BYTES;
}

void
kv_shared_note(struct kv_shared *markers, const struct kv_arg *argv, uint32_t argc, bool is_last)
{
    markers->is_strict = is_last && argc == 1 && is_marker(argv[0]);
    if (kv_shared_is_limit(argv, argc))
        markers->growth_bytes_max = wire_load(argv[1].data, 8);
}

/* Opens @reader if @batch may have markers. Such a batch ends with the byte KV_INTERNAL_SHARED, so
 * most batches are ruled out without being parsed. */
static bool
open_if_has_markers(struct kv_batch_reader *reader, struct bytes batch)
{
    return batch.count > 0 && batch.data[batch.count - 1] == KV_INTERNAL_SHARED &&
           kv_batch_open(reader, batch) == 0 && reader->edition >= KV_EDITION_SHARED;
}

struct kv_shared
kv_shared_markers_of(struct bytes batch)
{
    struct kv_shared markers = {0};
    struct kv_batch_reader reader;
    struct kv_arg head[2];
    uint32_t argc;
    if (!open_if_has_markers(&reader, batch))
        return markers;
    while (kv_batch_skim(&reader, head, 2, &argc) == 0)
        kv_shared_note(&markers, head, argc, reader.left == 0);
    return markers;
}

/* The batch may use only a part of the available memory, because other replies may take some of it
 * before the batch is applied. */
uint64_t
kv_shared_reply_bytes_max(struct keyspace *keys, const struct kv_limits *limits)
{
    uint64_t bytes = limits->reply_bytes_max / 2;
    if (!kv_room_is_limited(keys->room))
        return bytes;
    uint64_t room_bytes = kv_room_least(keys->room) / 8 + KV_ROOM_SMALL_BYTES;
    return room_bytes < bytes ? room_bytes : bytes;
}

bool
kv_shared_replies_fit(struct keyspace *keys, const struct kv_limits *limits, uint64_t bytes)
{
    return bytes <= limits->reply_bytes_max / 2 &&
           (bytes <= KV_ROOM_SMALL_BYTES || bytes <= kv_shared_reply_bytes_max(keys, limits));
}

static uint64_t
element_bytes(struct kv_object *object, uint64_t rank)
{
    struct tree_cursor cursor;
    struct tree_entry entry;
    kv_tree_at(&cursor, object, rank);
    uint64_t bytes = kv_tree_next(&cursor, &entry) ? entry.key.count + entry.value.count : 0;
    kv_tree_close(&cursor);
    return bytes;
}

/* Estimates the size of @element_count elements of a collection with pages. A small collection is
 * measured whole, because it often has one large field among small ones, which a sample would miss.
 * Otherwise the middle element is the sample. In a stream the last element is, because a stream's
 * entries come last in its tree. */
static uint64_t
paged_bytes(struct kv_object *object, uint64_t element_count)
{
    if (object->count <= MEASURED_ELEMENTS_MAX || object->page_count <= MEASURED_PAGES_MAX)
        return kv_object_measure(object);
    return element_count *
           element_bytes(object, object->type == KV_STREAM ? object->count - 1 : object->count / 2);
}

/* About the bytes of a string, or of @element_count elements of a collection. */
static uint64_t
value_bytes(struct keyspace *keys, struct kv_arg key, uint64_t element_count)
{
    struct keyspace_entry stored;
    struct kv_object object;
    if (key.count > KV_KEY_BYTES_MAX || !kv_keyspace_get(keys, key, &stored))
        return 0;
    uint64_t bytes = stored.value_bytes;
    enum kv_type type = stored.type;
    kv_keyspace_entry_deinit(&stored);
    if (type == KV_STRING || !kv_object_open(&object, keys, key, type))
        return bytes;
    if (element_count > object.count)
        element_count = object.count;
    bytes += element_count * FRAME_BYTES;
    if (object.height > 0)
        bytes += paged_bytes(&object, element_count);
    kv_object_close(&object);
    return bytes;
}

/* Estimates the size of the reply to HGET or HMGET from the requested fields. */
static uint64_t
field_bytes(struct keyspace *keys, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_object hash;
    struct tree_cursor cursor;
    struct kv_arg value;
    uint64_t bytes = (uint64_t)argc * FRAME_BYTES;
    if (argv[1].count > KV_KEY_BYTES_MAX || !kv_object_open(&hash, keys, argv[1], KV_HASH))
        return bytes;
    for (uint32_t i = 2; i < argc; i++) {
        if (kv_map_find(&cursor, &hash, argv[i], &value))
            bytes += value.count;
        kv_tree_close(&cursor);
    }
    kv_object_close(&hash);
    return bytes;
}

static uint64_t
reply_bytes(struct keyspace *keys, const struct kv_command *command, const struct kv_arg *argv,
            uint32_t argc)
{
    struct kv_key_range range = kv_command_keys(command, argv, argc);
    uint64_t element_count = argc, bytes = 0;
    if (command->replies == KV_REPLIES_FIELDS)
        return field_bytes(keys, argv, argc);
    /* These return only numbers, however large the value is. */
    if (command->group == KV_GROUP_BITMAP || command->replies == KV_REPLIES_NUMBER)
        return (uint64_t)argc * FRAME_BYTES;
    if (command->reach != KV_REACH_FEW && command->group != KV_GROUP_STRING)
        element_count += UNCOUNTED_ELEMENTS + kv_command_expected_us(keys, argv, argc);
    for (uint32_t n = 0, count = kv_key_count(range); n < count; n++)
        bytes += value_bytes(keys, argv[kv_key_at(range, n)], element_count);
    return bytes + (kv_command_has_keys(command) ? argc : element_count) * FRAME_BYTES;
}

bool
kv_shared_may_overflow(struct keyspace *keys, struct bytes batch)
{
    struct kv_batch_reader reader;
    if (!open_if_has_markers(&reader, batch))
        return false;
    struct kv_arg *argv = NULL;
    size_t capacity = 0, written_bytes = 0;
    uint32_t argc;
    uint64_t bytes = 0, hit_count = keys->hit_count, miss_count = keys->miss_count;
    uint8_t selected = keys->db;
    bool has_limit = false;
    struct kv_takes takes;
    kv_takes_init(&takes);
    while (kv_batch_next(&reader, &argv, &capacity, &argc) == 0) {
        const struct kv_command *command = kv_data_command_find(argv[0]);
        has_limit |= kv_shared_is_limit(argv, argc);
        if (!command || command->internal || !kv_command_arity_ok(command, argc))
            continue;
        keys->db = reader.context.db;
        bool is_measured = kv_takes_add(&takes, keys->db, command, argv, argc);
        /* A command may also return a value that this batch has written, so add the longest such
         * value. */
        if (!kv_command_replies_briefly(command, argv, argc)) {
            bytes += written_bytes;
            if (!is_measured)
                bytes += reply_bytes(keys, command, argv, argc);
        }
        for (uint32_t i = 2; i < argc && command->kind == KV_WRITE; i++)
            if (argv[i].count > written_bytes)
                written_bytes = argv[i].count;
    }
    uint64_t bytes_max = kv_shared_reply_bytes_max(keys, &reader.limits) / 4;
    bytes += kv_takes_bytes(&takes, keys, bytes_max);
    keys->db = selected;
    keys->hit_count = hit_count;
    keys->miss_count = miss_count;
    mem_free(argv);
    return has_limit && bytes > bytes_max;
}
