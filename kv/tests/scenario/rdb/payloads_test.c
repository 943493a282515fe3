/* SPDX-License-Identifier: Apache-2.0 */
/* A value in the format of RDB is taken whole or not at all, and expands no further than it may. */
#include <string.h>

#include "kv/command/edition.h"
#include "kv/compat/machine/revisions.h"
#include "kv/rdb/format.h"
#include "kv/rdb/import.h"
#include "kv/rdb/rdb.h"
#include "tests/scenario/fixture/store.h"

/* The version and the checksum. */
#define DUMP_TAIL_BYTES 10

/* Stores @value, which begins with its type, as the key "k". */
static struct rdb_reader
read_value(struct rig *rig, struct kv_arg value, uint64_t inflate_bytes, bool is_early_edition)
{
    struct rdb_reader reader;
    RIG_CALL(rig, "DEL k");
    rdb_reader_init(&reader, value.data + 1, value.count - 1, &rig->limits);
    reader.inflate_bytes_left = inflate_bytes;
    bool is_read = (is_early_edition ? kv_compat_read_value : rdb_read_value)(
        &reader, value.data[0], rig->keys, RIG_TEXT("k"), 0, true);
    EXPECT_THAT(is_read == (reader.failure == 0) && (is_read || reader.why[0]) &&
                    is_read == kv_keyspace_has(rig->keys, RIG_TEXT("k")),
                "a value of type %u is taken in part", value.data[0]);
    return reader;
}

static void
check_value(struct rig *rig, struct kv_arg value)
{
    struct rdb_reader whole = read_value(rig, value, UINT64_MAX, false);
    uint64_t needed = UINT64_MAX - whole.inflate_bytes_left;
    uint8_t type = value.data[0];
    EXPECT_THAT(whole.failure == 0 && needed > 0, "type %u: '%s', or it expands for free", type,
                whole.why);
    for (uint64_t bytes = 0; bytes <= needed; bytes++)
        EXPECT_THAT(read_value(rig, value, bytes, false).failure ==
                        (bytes < needed ? -SKEIN_ETOOBIG : 0),
                    "type %u is misjudged with room for %zu bytes", type, (size_t)bytes);
    for (struct kv_arg cut = {value.data, 1}; cut.count < value.count; cut.count++)
        EXPECT_THAT(read_value(rig, cut, UINT64_MAX, false).failure == -SKEIN_ECORRUPT,
                    "%zu bytes of type %u are not called damaged", cut.count, type);
    EXPECT_THAT(read_value(rig, value, UINT64_MAX, true).failure ==
                    (rdb_has_expiring_fields(type) ? -SKEIN_EFORMAT : 0),
                "an early edition misjudges type %u", type);
}

static void
check_dumps(struct rig *rig)
{
    static const char *const keys[] = {"list", "set", "hash", "fields", "zset", "group"};
    for (int i = 1; i <= 3; i++) {
        rig_write(rig, "RPUSH list e%d", i);
        rig_write(rig, "SADD set e%d", i);
        rig_write(rig, "HSET hash e%d v", i);
        rig_write(rig, "HSET fields e%d v", i);
        rig_write(rig, "ZADD zset %d e%d", i, i);
        rig_write(rig, "XADD group %d name v", i);
    }
    rig_write(rig, "HPEXPIRE fields 5000 FIELDS 1 e2");
    rig_write(rig, "XGROUP CREATE group g 0");
    rig_write(rig, "XREADGROUP GROUP g reader COUNT 2 STREAMS group >");
    rig_apply(rig);
    for (size_t i = 0; i < BASE_COUNT_OF(keys); i++) {
        const char *reply = RIG_CALL(rig, "DUMP %s", keys[i]);
        size_t head_bytes = strcspn(reply, "\n") + 1;
        struct bytes value =
            bytes_copy(reply + head_bytes, rig->reply.count - head_bytes - 2 - DUMP_TAIL_BYTES);
        check_value(rig, (struct kv_arg){value.data, value.count});
        bytes_unref(&value);
    }
    /* A stream whose only entry repeats the names of its node. */
    check_value(rig, RIG_TEXT("\x0f\1\x10\0\0\0\0\0\0\0\1\0\0\0\0\0\0\0\0\x20\x20\0\0\0\x0a\0"
                              "\1\1\0\1\1\1\x84name\5\0\1\2\1\0\1\0\1\x81v\2\4\1\xff\1\1\0\0"));
    /* One literal, and a match of 19 bytes. */
    const struct kv_arg compressed = RIG_TEXT("\x00\xc3\x05\x14\x00z\xe0\x0a\x00");
    check_value(rig, compressed);
    read_value(rig, compressed, 20, false);
    EXPECT_THAT(strcmp(RIG_CALL(rig, "GET k"), "$20\r\nzzzzzzzzzzzzzzzzzzzz\r\n") == 0,
                "a compressed string is garbled");
}

/* A list of one element, in each encoding of a ziplist. */
static void
check_ziplists(struct rig *rig)
{
    const struct {
        struct kv_arg entry;
        const char *element; /* NULL: there is no such encoding */
    } cases[] = {{RIG_TEXT("\x02xy"), "xy"},
                 {RIG_TEXT("\x40\x02xy"), "xy"},
                 {RIG_TEXT("\x80\0\0\0\x02xy"), "xy"},
                 {RIG_TEXT("\xc0\x00\x80"), "-32768"},
                 {RIG_TEXT("\xd0\xff\xff\xff\x7f"), "2147483647"},
                 {RIG_TEXT("\xe0\0\0\0\0\0\0\0\x80"), "-9223372036854775808"},
                 {RIG_TEXT("\xf0\x00\x00\x80"), "-8388608"},
                 {RIG_TEXT("\xfe\x80"), "-128"},
                 {RIG_TEXT("\xf1"), "0"},
                 {RIG_TEXT("\xfd"), "12"},
                 {RIG_TEXT("\xc1")},
                 {RIG_TEXT("\xef")},
                 {RIG_TEXT("\xff")},
                 {RIG_TEXT("\x03xy")}};
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        struct kv_arg entry = cases[i].entry;
        uint8_t bytes = (uint8_t)(12 + entry.count);
        uint8_t value[32] = {RDB_LIST_ZIPLIST, bytes, bytes, [6] = 10, [10] = 1};
        memcpy(value + 13, entry.data, entry.count);
        value[1 + bytes] = 0xff;
        int rc = read_value(rig, (struct kv_arg){value, 2u + bytes}, UINT64_MAX, false).failure;
        const char *element = cases[i].element;
        const char *reply = strchr(RIG_CALL(rig, "LPOP k"), '\n') + 1;
        EXPECT_THAT(element ? rc == 0 && strlen(reply) == strlen(element) + 2 &&
                                  strncmp(reply, element, strlen(element)) == 0
                            : rc == -SKEIN_ECORRUPT,
                    "the encoding %#x of a ziplist is misread", entry.data[0]);
    }
}

struct counter {
    struct kv_import_visitor visitor;
    uint32_t count, stop_count;
};

static bool
count_library(struct kv_import_visitor *visitor, struct kv_arg code)
{
    struct counter *counter = BASE_CONTAINER_OF(visitor, struct counter, visitor);
    return ++counter->count != counter->stop_count;
}

static bool
count_key(struct kv_import_visitor *visitor, struct keyspace *keys, struct kv_arg key,
          size_t offset)
{
    EXPECT_THAT(kv_keyspace_count(keys) == 1 && keys->garbage_count == 0,
                "a scan keeps keys that it has shown");
    return count_library(visitor, key);
}

/* The file has a library and two keys, and no checksum. */
STORE_SCENARIO(check_interruptions)
{
    const struct kv_arg file = RIG_TEXT("REDIS0010\xf5\x3d#!lua name=l\n"
                                        "redis.register_function('f', function() end)    "
                                        "\0\1j\1v\0\1k\1v\xff\0\0\0\0\0\0\0\0");
    for (uint32_t stop_count = 0; stop_count <= 3; stop_count++) {
        struct counter counter = {{count_key, count_library}, .stop_count = stop_count};
        struct kv_import import;
        char why[256] = "";
        int rc = kv_import_scan(&import, file.data, file.count, 2, 1, &counter.visitor, why);
        EXPECT_THAT(stop_count ? rc == -SKEIN_ECANCELED && counter.count == stop_count &&
                                     strstr(why, "interrupted")
                               : rc == 0 && counter.count == 3,
                    "a scan that is to stop at %u ends at %u: %s", stop_count, counter.count, why);
        EXPECT_THAT(kv_import_edition(&import) == KV_EDITION_TYPES, "strings need more");
        kv_import_close(&import);
    }
}

/* The pages of a large key are freed before the next key is read. */
STORE_SCENARIO(check_large_keys)
{
    struct counter counter = {{count_key}};
    struct sim_request file = {0};
    struct kv_import import;
    char why[256] = "";
    rig_split("REDIS0004\\x01\\x01a\\x3f$[63:\\x20xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx]"
              "\\x00\\x01b\\x01v\\xff",
              &file);
    int rc =
        kv_import_scan(&import, file.argv[0].data, file.argv[0].count, 1, 1, &counter.visitor, why);
    EXPECT_THAT(rc == 0 && counter.count == 2, "a scan of a large key fails: %s", why);
    kv_import_close(&import);
    sim_request_deinit(&file);
}

STORE_SCENARIO(payloads)
{
    struct rig rig;
    rig_open(&rig);
    check_dumps(&rig);
    check_ziplists(&rig);
    rig_close(&rig);
}
