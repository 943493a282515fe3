/* SPDX-License-Identifier: Apache-2.0 */
/*
 * RDB files and payloads where a round trip proves nothing: the exact bytes that Redis reads, the
 * counts of an import, and each rule that a stream must keep.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "kv/command/edition.h"
#include "kv/rdb/backup_format.h"
#include "kv/rdb/format.h"
#include "kv/rdb/import.h"
#include "replica/registry.h"
#include "tests/scenario/fixture/store.h"

static const uint8_t zeros[1 << 21];

STORE_SCENARIO(check_sizes)
{
    /* Of an element, and of its entry: a tag of 5 bytes, and a length to read backwards. */
    static const size_t texts[][2] = {{122, 128},     {123, 130},         {16377, 16384},
                                      {16378, 16386}, {2097145, 2097153}, {2097146, 2097155}};
    static const int64_t integers[][2] = {{-32769, 10}, {-32768, 4}, {32767, 4}, {32768, 10}};
    struct rdb_listpack listpack = {0};
    for (size_t i = 0; i < BASE_COUNT_OF(texts) + BASE_COUNT_OF(integers); i++) {
        bool is_text = i < BASE_COUNT_OF(texts);
        const int64_t *integer = integers[is_text ? 0 : i - BASE_COUNT_OF(texts)];
        rdb_listpack_begin(&listpack);
        if (is_text)
            rdb_listpack_add(&listpack, (struct kv_arg){zeros, texts[i][0]});
        else
            rdb_listpack_add_integer(&listpack, integer[0]);
        struct kv_arg blob = rdb_listpack_end(&listpack);
        EXPECT_THAT(blob.count == 7 + (is_text ? texts[i][1] : (size_t)integer[1]) &&
                        wire_load(blob.data + 4, 2) == 1,
                    "listpack %zu has %zu bytes, or a wrong count", i, blob.count);
    }
    wire_writer_deinit(&listpack.out);
    struct rdb_writer writer = {0};
    rdb_put_length(&writer, UINT32_MAX);
    EXPECT_THAT(writer.out.count == 5, "a length of 32 bits has %zu bytes", writer.out.count);
    wire_writer_deinit(&writer.out);
    EXPECT_THAT(rdb_is_file("VALKEY", 6) && !rdb_is_file("VALKEY", 5), "a file is misjudged");
}

/* Restores the value in @writer as the key "k", and frees it. */
static void
restore(struct rig *rig, struct rdb_writer *writer, uint16_t version, const char *wanted)
{
    struct wire_writer *out = &writer->out;
    wire_put_u16(out, version);
    wire_put_u64(out, rdb_crc64(0, out->data, out->count));
    const struct kv_arg argv[] = {RIG_TEXT("RESTORE"),
                                  RIG_TEXT("k"),
                                  RIG_TEXT("0"),
                                  {out->data, out->count},
                                  RIG_TEXT("REPLACE")};
    EXPECT_THAT(kv_edition_of(argv, 5) ==
                    (version == 13 || version == 14 || rdb_has_expiring_fields(out->data[0])
                         ? KV_EDITION_FIELDS
                         : KV_EDITION_TYPES),
                "version %u needs another edition", version);
    rig_add(rig, argv, 5);
    kv_batch_set_edition(&rig->batch, rig->edition);
    const char *reply = rig_apply(rig);
    EXPECT_THAT(rig_fits(reply, wanted), "type %u of version %u gives %s", argv[3].data[0], version,
                reply);
    wire_writer_deinit(out);
}

static void
restore_bytes(struct rig *rig, const char *bytes, uint16_t version, const char *wanted)
{
    struct sim_request request = {0};
    struct rdb_writer writer = {0};
    rig_split(bytes, &request);
    for (uint32_t i = 0; i < request.argc; i++)
        wire_put_raw(&writer.out, request.argv[i].data, request.argv[i].count);
    restore(rig, &writer, version, wanted);
    sim_request_deinit(&request);
}

static void
check_payloads(struct rig *rig)
{
    static const char ok[] = "+OK...", bad[] = "-ERR Bad data format...";
    for (uint16_t version = 12; version <= 15; version++) {
        rig->edition = KV_EDITION_TYPES;
        restore_bytes(rig, "\\x00 \\x01v", version, version <= 12 ? ok : "-ERR DUMP payload...");
        rig->edition = KV_EDITION;
        restore_bytes(rig, "\\x00 \\x01v", version, version <= 14 ? ok : "-ERR DUMP payload...");
    }
    restore_bytes(rig, "\\x00 \\x01v more", 10, bad);
    restore_bytes(rig, "\\x02 \\x00", 10, bad);
    restore_bytes(rig, "\\x01 \\x02 \\x01a \\x82", 10, bad);
    restore_bytes(rig, "\\x16 \\x01 \\x01f \\x01v $[8:\\xff]", RDB_VALKEY_VERSION, ok);
    restore_bytes(
        rig, "\\x17 \\x0f \\x0f\\x00\\x00\\x00\\x03\\x00 \\x81f\\x02 \\x81v\\x02 \\x00\\x01 \\xff",
        12, ok);
    restore_bytes(rig, "\\x15 $[10:\\x00]", 11, ok);
    EXPECT_THAT(rig_fits(RIG_CALL(rig, "TYPE k"), "+stream..."), "an empty stream is lost");
    /* A score in a listpack has at most 255 bytes. */
    restore_bytes(rig,
                  "\\x11 \\x41\\x0d \\x0d\\x01\\x00\\x00\\x02\\x00 \\x81m\\x02 "
                  "\\xe0\\xff$[255:0]\\x02\\x81 \\xff",
                  10, ok);
    restore_bytes(rig,
                  "\\x11 \\x41\\x0e \\x0e\\x01\\x00\\x00\\x02\\x00 \\x81m\\x02 "
                  "\\xe1\\x00$[256:0]\\x02\\x82 \\xff",
                  10, bad);
    rig->limits.value_bytes_max = 3;
    restore_bytes(rig, "\\x01 \\x01 \\x03abc", 10, ok);
    restore_bytes(rig, "\\x01 \\x01 \\x04abcd", 10, "-ERR value is larger than 3 bytes...");
    rig->limits.value_bytes_max = 1 << 20;
}

/* A string that is to expand to @bytes, from @packed_bytes of nonsense. */
static struct rdb_writer
compressed(uint8_t type, size_t packed_bytes, size_t bytes)
{
    struct rdb_writer writer = {0};
    wire_put_raw(&writer.out, (uint8_t[]){type, 0xc3}, 2);
    rdb_put_length(&writer, packed_bytes);
    rdb_put_length(&writer, bytes);
    memset(wire_put_space(&writer.out, packed_bytes), 0xff, packed_bytes);
    return writer;
}

/* Restores the functions in @writer, and frees it. */
static void
restore_functions(struct rig *rig, struct rdb_writer writer, uint16_t version, const char *wanted)
{
    struct wire_writer *out = &writer.out;
    wire_put_u16(out, version);
    wire_put_u64(out, rdb_crc64(0, out->data, out->count));
    rig_add(rig,
            (struct kv_arg[]){RIG_TEXT("FUNCTION"), RIG_TEXT("RESTORE"), {out->data, out->count}},
            3);
    kv_batch_set_edition(&rig->batch, rig->edition);
    const char *reply = rig_apply(rig);
    EXPECT_THAT(rig_fits(reply, wanted), "functions of version %u give %s", version, reply);
    wire_writer_deinit(out);
}

/* A small payload cannot make a node allocate much. */
static void
check_expansion(struct rig *rig)
{
    static const char too_many[] = "-ERR the compressed strings expand to too many bytes...";
    struct rdb_writer writer = compressed(RDB_STRING, 3 << 20, 260 << 20);
    restore(rig, &writer, 10, too_many);
    restore_functions(rig, compressed(0xf5, 1 << 19, 33 << 20), 10, too_many);
    restore_functions(rig, compressed(0xf5, 2, 2 * 88), 10, "-ERR ...is damaged...");
    restore_functions(rig, compressed(0xf5, 2, 2 * 88 + 1), 10, "-ERR ...impossible length...");
    rig->edition = KV_EDITION_TYPES;
    restore_functions(rig, (struct rdb_writer){0}, 13, "-ERR DUMP payload...");
    rig->edition = KV_EDITION_FIELDS;
    restore_functions(rig, (struct rdb_writer){0}, 13, "+OK...");
    rig->edition = KV_EDITION;
}

/* A reader that has failed gives nothing more, not even what it had read in part. */
static void
check_failed_readers(struct rig *rig)
{
    const struct kv_arg blobs[] = {RIG_TEXT("\x06\0\0\0\0\xff"),
                                   RIG_TEXT("\x09\0\0\0\1\0\xf1\1\xff")};
    for (size_t i = 0; i < BASE_COUNT_OF(blobs); i++) {
        struct rdb_item item = {.is_integer = true};
        struct rdb_reader reader;
        struct rdb_packed packed;
        rdb_reader_init(&reader, "\1", 1, &rig->limits);
        rdb_packed_open(&packed, &reader, RDB_LISTPACK, blobs[i]);
        EXPECT_THAT((reader.failure < 0) == (i == 0), "the head of listpack %zu is misjudged", i);
        EXPECT_THAT(!rdb_packed_next(&packed, &item) && !item.is_integer && !item.text.count &&
                        wire_get_u8(&reader.in) == 0,
                    "listpack %zu is read after its damage", i);
    }
}

/* Of the words, @N is the id N-0, tN a time, and a number a length or an integer. */
static void
put_words(struct rdb_writer *writer, struct rdb_listpack *listpack, const char *words)
{
    struct sim_request request = {0};
    rig_split(words, &request);
    for (uint32_t i = 0; i < request.argc; i++) {
        const char *word = (const char *)request.argv[i].data;
        bool is_number = strchr("0123456789", word[0]);
        uint64_t number = strtoull(word + !is_number, NULL, 10);
        if (listpack && is_number) {
            rdb_listpack_add_integer(listpack, (int64_t)number);
        } else if (listpack) {
            rdb_listpack_add(listpack, request.argv[i]);
        } else if (is_number) {
            rdb_put_length(writer, number);
        } else if (word[0] == '@') {
            wire_put_u64(&writer->out, __builtin_bswap64(number));
            wire_put_u64(&writer->out, 0);
        } else if (word[0] == 't') {
            wire_put_u64(&writer->out, number);
        } else {
            rdb_put_string(writer, request.argv[i]);
        }
    }
    sim_request_deinit(&request);
}

/* The entries 1-0 and 2-0; the length, the last, first and greatest deleted ids, and the entries
 * added; a group that has read both; its pending entries; and its consumer. */
#define NODE "2 0 1 f 0  2 0 0 v 4  2 1 0 v 4"
#define COUNTERS "2  2 0  1 0  0 0  2"
#define GROUP " 1 g 2 0 2"
#define PENDING " 2 @1 t5 1 @2 t6 3"
#define CONSUMER " 1 c t7 t-1 2 @1 @2"

static const struct {
    const char *node, *rest, *why;
} streams[] = {
    {"2 0 1 f 0  2 0 0 v 4  2 0 0 v 4", COUNTERS " 0", "IDs out of order"},
    {"2 0 1 f 0  2 0 0 v 4  0 1 0 0 4", COUNTERS " 0", "an entry without fields"},
    {"2 0 1 f 0  2 0 0 v 4  2 1 s v 4", COUNTERS " 0", "a string in place of a number"},
    {NODE " 2", COUNTERS " 0", "more entries than it declares"},
    {NODE, "2  2 0  1 0  0 0  1 0", "a wrong count of added entries"},
    {NODE, "2  2 0  1 0  0 0  9223372036854775808 0", "a wrong count of added entries"},
    {NODE, "2  2 0  1 0  0 0  9223372036854775807 0", ""},
    {NODE, COUNTERS GROUP " 2 @1 t5 1 @1 t6 3" CONSUMER, "pending entries out of order"},
    {NODE, COUNTERS GROUP PENDING " 1 c t7 t-2 2 @1 @2", "a time before 1970"},
    {NODE, COUNTERS GROUP PENDING " 1 c t7 t-1 1 @1", "a pending entry without a consumer"},
    {NODE, COUNTERS GROUP PENDING " 1 c t7 t-1 2 @1 @1", "a wrong pending entry"},
    {"2 0 1 f 0  2 0 0 $[2000] 4  2 1 0 $[2000] 4", "3", "a wrong length"},
    {NODE, COUNTERS GROUP PENDING CONSUMER, ""}};

static void
check_streams(struct rig *rig)
{
    for (size_t i = 0; i < BASE_COUNT_OF(streams); i++) {
        struct rdb_writer writer = {0};
        struct rdb_listpack node = {0};
        struct rdb_reader reader;
        rdb_listpack_begin(&node);
        put_words(NULL, &node, streams[i].node);
        put_words(&writer, NULL, "1 16 @1");
        rdb_put_string(&writer, rdb_listpack_end(&node));
        put_words(&writer, NULL, streams[i].rest);
        rdb_reader_init(&reader, writer.out.data, writer.out.count, &rig->limits);
        bool is_read = rdb_read_value(&reader, RDB_STREAM_3, rig->keys, RIG_TEXT("x"), 0, true);
        EXPECT_THAT(is_read == !streams[i].why[0] && strstr(reader.why, streams[i].why),
                    "stream %zu gives '%s'", i, reader.why);
        wire_writer_deinit(&writer.out);
        wire_writer_deinit(&node.out);
    }
    EXPECT_THAT(rig_fits(RIG_CALL(rig, "XINFO STREAM x FULL"),
                         "...2-0\r\n$1\r\nc\r\n:6\r\n:3\r\n...seen-time\r\n:7\r\n"
                         "$11\r\nactive-time\r\n:-1\r\n...pel-count\r\n:2\r\n..."),
                "a group is restored as %s", rig->reply.data);
}

/* Each node has names of its own, a group's name may be a number, and times may be any. */
static void
check_unusual_stream(struct rig *rig)
{
    struct rdb_writer writer = {0};
    struct rdb_listpack node = {0};
    put_words(&writer, NULL, "21 2");
    for (int i = 0; i < 2; i++) {
        rdb_listpack_begin(&node);
        put_words(NULL, &node, i ? "1 0 1 g 0  2 0 0 w 4" : "1 0 1 f 0  2 0 0 v 4");
        put_words(&writer, NULL, i ? "16 @2" : "16 @1");
        rdb_put_string(&writer, rdb_listpack_end(&node));
    }
    put_words(&writer, NULL, COUNTERS " 1");
    wire_put_raw(&writer.out, "\xc0\7", 2);
    put_words(&writer, NULL, "2 0 2  1 @2 t9000000000000 1  1 c t0 t0 1 @2");
    restore(rig, &writer, 11, "+OK...");
    wire_writer_deinit(&node.out);
    EXPECT_THAT(rig_fits(RIG_CALL(rig, "XINFO CONSUMERS k 7"), "...inactive\r\n:1767225600000\r\n"),
                "a consumer is restored as %s", rig->reply.data);
    EXPECT_THAT(
        rig_fits(RIG_CALL(rig, "XCLAIM k 7 d 0 2"), "*1\r\n...2-0\r\n*2\r\n$1\r\ng\r\n$1\r\nw\r\n"),
        "an entry is claimed as %s", rig->reply.data);
}

/* Of its keys, one expires at the time of the import, and one a millisecond later. */
static struct wire_writer
write_backup(struct rig *rig, size_t role_bytes)
{
    uint8_t role[128] = {(uint8_t)role_bytes, 'a'};
    struct rdb_writer writer = {0};
    rdb_write_head(&writer);
    rdb_write_aux(&writer, KV_BACKUP_AUX_VERSION, KV_BACKUP_VERSION, 1);
    rdb_write_aux(&writer, KV_BACKUP_AUX_REGISTRY, role, 1 + role_bytes + 8);
    rdb_write_aux(&writer, KV_BACKUP_AUX_PARTITIONS, "12", 2);
    /* Redis writes small numbers as such: an auxiliary field, and a hash with its field and value.
     */
    wire_put_raw(&writer.out, "\xfa\xc0\1\xc0\2\4\xc0\3\1\xc0\4\xc0\5", 13);
    rdb_write_library(&writer,
                      RIG_TEXT("#!lua name=l\nredis.register_function('f', function() end)"));
    for (rig->keys->db = 0; rig->keys->db < 2; rig->keys->db++)
        rdb_write_database(&writer, rig->keys, KV_SLOTS_ALL);
    rig->keys->db = 0;
    rdb_write_end(&writer);
    return writer.out;
}

static void
check_imports(struct rig *rig)
{
    struct kv_import import;
    char why[256];
    rig_write(rig, "FLUSHALL");
    rig_write(rig, "SET gone $[300] PX 10");
    rig_write(rig, "SET late $[300] PX 11");
    rig_write(rig, "HSETEX fields PX 99 FIELDS 1 f v");
    RIG_CALL(rig, "MOVE fields 1");
    struct wire_writer file = write_backup(rig, REGISTRY_KEY_BYTES_MAX + 1);
    int rc = kv_import_open(&import, file.data, file.count, 1, 0, why);
    EXPECT_THAT(rc == -SKEIN_ECORRUPT, "a role's name may be too long");
    kv_import_close(&import);
    wire_writer_deinit(&file);

    file = write_backup(rig, REGISTRY_KEY_BYTES_MAX);
    const uint8_t *first = memmem(file.data, file.count, "\xfe\0", 2);
    EXPECT_THAT(first &&
                    !memmem(first + 1, file.count - (size_t)(first + 1 - file.data), "\xfe\0", 2),
                "a database is not selected once");
    for (uint64_t nth = 1; rc < 0; nth++) {
        kv_import_close(&import);
        why[0] = '\0';
        mem_fail_at(nth);
        rc = kv_import_open(&import, file.data, file.count, 1, rig->time_ms + 10, why);
        EXPECT_THAT(mem_fail_at(0) < nth ? rc == 0 && !why[0] : rc < 0 && strstr(why, "memory"),
                    "without allocation %" PRIu64 " an import gives %d, %s", nth, rc, why);
    }
    struct kv_machine_stats stats;
    kv_machine_stats(import.machines[0], &stats);
    EXPECT_THAT(import.key_count == 3 && import.expired_count == 1 && import.library_count == 1 &&
                    import.partition_count == 12 && import.registry &&
                    kv_import_edition(&import) == KV_EDITION_FIELDS &&
                    stats.dbs[0].key_count == 2 && stats.dbs[1].key_count == 1 &&
                    stats.expiring_key_count == 1,
                "an import miscounts");
    kv_import_close(&import);
    kv_import_close(&import);
    wire_writer_deinit(&file);
}

STORE_SCENARIO(files)
{
    struct rig rig;
    rig_open(&rig);
    check_payloads(&rig);
    check_expansion(&rig);
    check_failed_readers(&rig);
    check_streams(&rig);
    check_unusual_stream(&rig);
    check_imports(&rig);
    rig_close(&rig);
}
