/* SPDX-License-Identifier: Apache-2.0 */
/* One value of an RDB file or a DUMP payload, into the keyspace. */
#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "kv/machine/types/fields.h"
#include "kv/rdb/format.h"

#define NODE_PLAIN 1
#define NODE_PACKED 2
/* Charged for each element, so that compression cannot multiply the work of a payload. */
#define ELEMENT_BYTES 16

struct loading {
    struct rdb_reader *reader;
    struct kv_object object;
    struct wire_writer first, second;
};

/* How each type of collection is stored: as a count and strings, or packed into one string. */
static const struct layout {
    enum kv_type type;
    bool packed;
    enum rdb_packing packing;
} layouts[] = {[RDB_LIST] = {KV_LIST},
               [RDB_SET] = {KV_SET},
               [RDB_ZSET_TEXT] = {KV_ZSET},
               [RDB_HASH] = {KV_HASH},
               [RDB_ZSET] = {KV_ZSET},
               [RDB_LIST_ZIPLIST] = {KV_LIST, true, RDB_ZIPLIST},
               [RDB_SET_INTSET] = {KV_SET, true, RDB_INTSET},
               [RDB_ZSET_ZIPLIST] = {KV_ZSET, true, RDB_ZIPLIST},
               [RDB_HASH_ZIPLIST] = {KV_HASH, true, RDB_ZIPLIST},
               [RDB_LIST_ZIPLISTS] = {KV_LIST},
               [RDB_HASH_LISTPACK] = {KV_HASH, true, RDB_LISTPACK},
               [RDB_ZSET_LISTPACK] = {KV_ZSET, true, RDB_LISTPACK},
               [RDB_LIST_LISTPACKS] = {KV_LIST},
               [RDB_SET_LISTPACK] = {KV_SET, true, RDB_LISTPACK},
               [RDB_HASH_EXPIRING_EARLY] = {KV_HASH},
               [RDB_HASH_EXPIRING_LISTPACK_EARLY] = {KV_HASH},
               [RDB_HASH_EXPIRING] = {KV_HASH},
               [RDB_HASH_EXPIRING_LISTPACK] = {KV_HASH}};

static void
add(struct loading *loading, struct kv_element element)
{
    struct rdb_reader *reader = loading->reader;
    struct kv_object *object = &loading->object;
    bool is_new = true;
    if (isnan(element.score))
        rdb_fail(reader, -SKEIN_ECORRUPT, "a score is not a number");
    if (!rdb_fits(reader, element.name) || !rdb_fits(reader, element.value))
        return;
    if (reader->inflate_bytes_left < ELEMENT_BYTES) {
        rdb_fail(reader, -SKEIN_ETOOBIG, "the value expands to too many elements");
        return;
    }
    reader->inflate_bytes_left -= ELEMENT_BYTES;
    if (object->type == KV_LIST)
        kv_list_push(object, KV_RIGHT, element.name);
    else if (object->type == KV_ZSET)
        is_new = kv_zset_put(object, element.name, element.score);
    else
        is_new = kv_map_put(object, element.name, element.value);
    if (!is_new)
        rdb_fail(reader, -SKEIN_ECORRUPT, "a %s has the same element twice",
                 kv_type_name(object->type));
}

static double
parse_score(struct kv_arg text)
{
    char digits[256], *end;
    if (!text.data || !text.count || text.count >= sizeof(digits))
        return NAN;
    memcpy(digits, text.data, text.count);
    digits[text.count] = 0;
    double score = strtod(digits, &end);
    return end == digits + text.count ? score : NAN;
}

static double
get_score(struct rdb_reader *reader, uint8_t type)
{
    if (type == RDB_ZSET) {
        uint64_t bits = rdb_get_uint(reader, 8);
        double score;
        memcpy(&score, &bits, sizeof(score));
        return score;
    }
    size_t count = rdb_get_uint(reader, 1);
    if (count >= 253)
        return count == 253 ? NAN : count == 254 ? INFINITY : -INFINITY;
    return parse_score((struct kv_arg){rdb_get_raw(reader, count), count});
}

static void
read_packed(struct loading *loading, enum rdb_packing packing)
{
    enum kv_type type = loading->object.type;
    struct rdb_packed packed;
    struct rdb_item name, second = {0};
    rdb_packed_open(&packed, loading->reader, packing,
                    rdb_get_string(loading->reader, &loading->first));
    while (rdb_packed_next(&packed, &name)) {
        if ((type == KV_HASH || type == KV_ZSET) && !rdb_packed_need(&packed, &second))
            return;
        struct kv_element element = {.name = name.text};
        if (type == KV_ZSET)
            element.score = parse_score(second.text);
        else
            element.value = second.text;
        add(loading, element);
    }
}

static void
read_counted(struct loading *loading, uint8_t type)
{
    struct rdb_reader *reader = loading->reader;
    for (uint64_t left = rdb_get_length(reader); left > 0 && !reader->failure; left--) {
        uint64_t node = type == RDB_LIST_LISTPACKS ? rdb_get_length(reader) : NODE_PLAIN;
        if (type == RDB_LIST_ZIPLISTS || node == NODE_PACKED) {
            read_packed(loading, type == RDB_LIST_ZIPLISTS ? RDB_ZIPLIST : RDB_LISTPACK);
            continue;
        }
        if (node != NODE_PLAIN)
            rdb_fail(reader, -SKEIN_ECORRUPT, "a list has a node of an unknown kind");
        struct kv_element element = {.name = rdb_get_string(reader, &loading->first)};
        if (type == RDB_HASH)
            element.value = rdb_get_string(reader, &loading->second);
        else if (type == RDB_ZSET || type == RDB_ZSET_TEXT)
            element.score = get_score(reader, type);
        add(loading, element);
    }
}

/* A field that is due is stored too, and removed like any other. */
static void
add_field(struct loading *loading, struct kv_element element, uint64_t expiry_ms)
{
    if (expiry_ms > KV_FIELD_EXPIRY_MS_MAX)
        rdb_fail(loading->reader, -SKEIN_ECORRUPT, "the expiry of a field is out of range");
    add(loading, element);
    if (!loading->reader->failure)
        kv_field_set_expiry(&loading->object, element.name, expiry_ms);
}

/* Each field is followed by its value and its expiry, or 0. */
static void
read_packed_fields(struct loading *loading)
{
    struct rdb_packed packed;
    struct rdb_item name, value, expiry;
    rdb_packed_open(&packed, loading->reader, RDB_LISTPACK,
                    rdb_get_string(loading->reader, &loading->first));
    while (rdb_packed_next(&packed, &name) && rdb_packed_need(&packed, &value) &&
           rdb_packed_need(&packed, &expiry))
        add_field(loading, (struct kv_element){name.text, value.text},
                  expiry.is_integer ? (uint64_t)expiry.integer : UINT64_MAX);
}

/* Redis puts the expiry before each field: 0 for none, and otherwise 1 more than its distance from
 * the first one. Valkey puts it after the value, with -1 for none. */
static void
read_expiring_fields(struct loading *loading, uint8_t type)
{
    struct rdb_reader *reader = loading->reader;
    uint64_t first_ms = type >= RDB_HASH_EXPIRING ? rdb_get_uint(reader, 8) : 1;
    bool follows = reader->is_valkey && type == RDB_HASH_EXPIRING_EARLY;
    if (type == RDB_HASH_EXPIRING_LISTPACK || type == RDB_HASH_EXPIRING_LISTPACK_EARLY) {
        read_packed_fields(loading);
        return;
    }
    for (uint64_t left = rdb_get_length(reader); left > 0 && !reader->failure; left--) {
        uint64_t distance = follows ? 0 : rdb_get_length(reader);
        uint64_t expiry_ms = distance ? first_ms + distance - 1 : 0;
        struct kv_element element = {.name = rdb_get_string(reader, &loading->first)};
        element.value = rdb_get_string(reader, &loading->second);
        if (follows && (expiry_ms = rdb_get_uint(reader, 8)) == UINT64_MAX)
            expiry_ms = 0;
        add_field(loading, element, expiry_ms);
    }
}

bool
rdb_value_ends(struct rdb_reader *reader, bool last)
{
    if (last && wire_left(&reader->in))
        rdb_fail(reader, -SKEIN_ECORRUPT, "more data follows the value");
    return !reader->failure;
}

static void
read_collection(struct rdb_reader *reader, uint8_t type, struct keyspace *keys, struct kv_arg key,
                uint64_t expiry_ms, bool last)
{
    struct loading loading = {.reader = reader};
    kv_object_create(&loading.object, keys, key, layouts[type].type);
    loading.object.expiry_ms = expiry_ms;
    if (rdb_has_expiring_fields(type))
        read_expiring_fields(&loading, type);
    else if (layouts[type].packed)
        read_packed(&loading, layouts[type].packing);
    else
        read_counted(&loading, type);
    /* Old versions of Redis could save an empty collection, so a file may have one. */
    if (last && kv_object_size(&loading.object) == 0)
        rdb_fail(reader, -SKEIN_ECORRUPT, "a collection is empty");
    if (rdb_value_ends(reader, last))
        kv_object_close(&loading.object);
    else
        kv_object_abandon(&loading.object);
    wire_writer_deinit(&loading.first);
    wire_writer_deinit(&loading.second);
}

bool
rdb_read_value(struct rdb_reader *reader, uint8_t type, struct keyspace *keys, struct kv_arg key,
               uint64_t expiry_ms, bool last)
{
    if (type == RDB_STRING) {
        struct wire_writer buffer = {0};
        struct kv_arg value = rdb_get_string(reader, &buffer);
        if (rdb_fits(reader, value) && rdb_value_ends(reader, last))
            kv_keyspace_put(keys, key, value, (struct kv_arg){0}, expiry_ms);
        wire_writer_deinit(&buffer);
    } else if (type < BASE_COUNT_OF(layouts) && layouts[type].type != KV_NONE) {
        read_collection(reader, type, keys, key, expiry_ms, last);
    } else if (type == RDB_STREAM_1 || type == RDB_STREAM_2 || type == RDB_STREAM_3 ||
               ((type == RDB_STREAM_4 || type == RDB_STREAM_5) && !reader->is_valkey)) {
        rdb_read_stream(reader, type, keys, key, expiry_ms, last);
    } else if (type == RDB_MODULE || type == RDB_MODULE_OLD) {
        rdb_fail(reader, -SKEIN_EFORMAT, "values of modules are not supported");
    } else {
        rdb_fail(reader, -SKEIN_EFORMAT, "the type %u is unknown", type);
    }
    return !reader->failure;
}
