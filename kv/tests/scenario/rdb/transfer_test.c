/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A key is the same after it has moved to another store, by DUMP and RESTORE or by the commands of
 * `skein snapshot load`. Sizes and ids lie where the encodings of RDB change.
 */
#include <inttypes.h>
#include <string.h>

#include "kv/backup/commands.h"
#include "kv/rdb/import.h"
#include "kv/rdb/rdb.h"
#include "tests/scenario/fixture/store.h"

/* A server executes a command in one step, so none may be much larger than its largest element. */
#define COMMAND_BYTES_MAX (300 << 10)
#define COMMAND_ARGUMENTS_MAX 2048
#define LONG_STRING_BYTES (5 << 20)

struct loader {
    struct kv_command_sink sink;
    struct rig rig;
    uint64_t count, stop_count; /* 0: it never stops */
};

static bool
load(struct kv_command_sink *sink, const struct kv_arg *argv, uint32_t argc)
{
    struct loader *loader = BASE_CONTAINER_OF(sink, struct loader, sink);
    EXPECT_THAT(argc > 0, "a command is empty");
    rig_add(&loader->rig, argv, argc);
    EXPECT_THAT(loader->rig.batch.count <= COMMAND_BYTES_MAX && argc <= COMMAND_ARGUMENTS_MAX,
                "a command of %u arguments has %zu bytes", argc, loader->rig.batch.count);
    const char *reply = rig_apply(&loader->rig);
    EXPECT_THAT(reply[0] != '-', "%.*s fails: %s", (int)argv[0].count, argv[0].data, reply);
    return ++loader->count != loader->stop_count;
}

static void
fill(struct rig *rig, struct prng *random)
{
    static const uint32_t sizes[] = {0,    1,     62,    63,    64,    121,   122,  123,
                                     4095, 16377, 16378, 16379, 16383, 16384, 20000};
    static const uint32_t gaps[] = {1, 127, 128, 32767, 32768, 1u << 31};
    static uint8_t text[20000];
    uint64_t ms = 0;
    for (size_t i = 0; i < sizeof text; i++)
        text[i] = (uint8_t)prng_below(random, 256);
    for (size_t i = 0; i < 4 * BASE_COUNT_OF(sizes); i++) {
        struct kv_arg value = {text, sizes[i % BASE_COUNT_OF(sizes)]};
        rig_add(rig, (struct kv_arg[]){rig_word("RPUSH"), rig_word("wide"), value}, 3);
        rig_add(
            rig,
            (struct kv_arg[]){rig_word("XADD"), rig_word("events"), rig_word("1-*"), value, value},
            5);
    }
    for (int i = 0; i < 2200; i++) {
        rig_write(rig, "RPUSH list %d", i - 1000);
        rig_write(rig, "SADD set m%d", i);
        rig_write(rig, "HSET hash f%d %d", i, i);
        rig_write(rig, "ZADD zset %.17g m%d", (double)prng_below(random, 1000) / 7 - 50, i);
    }
    for (int i = 0; i < 250; i++) {
        ms += gaps[prng_below(random, BASE_COUNT_OF(gaps))];
        rig_write(rig, "XADD stream %" PRIu64 "-%u f%d v g w", ms,
                  gaps[prng_below(random, BASE_COUNT_OF(gaps))] - i % 2, i % 5 == 0);
    }
    /* Entries stay pending when they are deleted or trimmed. */
    rig_write(rig, "XGROUP CREATE events all 0");
    rig_write(rig, "XREADGROUP GROUP all a STREAMS events >");
    rig_write(rig, "XDEL events 1-3 1-59");
    rig_write(rig, "XTRIM events MINID 1-2");
    rig_write(rig, "XADD drained 0-1 f v");
    rig_write(rig, "XGROUP CREATE drained all 0");
    rig_write(rig, "XREADGROUP GROUP all a STREAMS drained >");
    rig_write(rig, "XTRIM drained MAXLEN 0");
    rig_write(rig, "XGROUP CREATE stream one 0");
    rig_write(rig, "XGROUP CREATE stream two $");
    rig_write(rig, "XREADGROUP GROUP one a COUNT 3 STREAMS stream >");
    rig_write(rig, "XREADGROUP GROUP one b COUNT 2 STREAMS stream >");
    rig_write(rig, "XREADGROUP GROUP one a STREAMS stream 0");
    rig_write(rig, "XGROUP CREATECONSUMER stream two c");
    for (int i = 2; i < COMMAND_ARGUMENTS_MAX; i++)
        rig_write(rig, "RPUSH even %d", i);
    rig_write(rig, "HPEXPIRE hash 7000 FIELDS 2 f1 f2000");
    rig_write(rig, "SETRANGE long %d end", LONG_STRING_BYTES);
    rig_write(rig, "SETRANGE long 262143 middle");
    rig_write(rig, "SET short value PX 5000");
    rig_write(rig, "PEXPIRE zset 6000");
    rig_apply(rig);
}

static const struct {
    const char *key;
    bool is_small;
    const char *reads[4];
} keys[] = {
    {"short", true, {"GET short"}},
    {"long", false, {"GET long"}},
    {"wide", false, {"LRANGE wide 0 -1"}},
    {"list", true, {"LRANGE list 0 -1"}},
    {"even", true, {"LRANGE even 0 -1"}}, /* it fills one command exactly */
    {"set", true, {"SMEMBERS set"}},
    {"hash", true, {"HGETALL hash", "HPEXPIRETIME hash FIELDS 3 f1 f2 f2000"}},
    {"zset", true, {"ZRANGE zset 0 -1 WITHSCORES"}},
    {"events", false, {"XRANGE events - +", "XINFO STREAM events", "XPENDING events all - + 99"}},
    {"drained", true, {"XINFO STREAM drained", "XPENDING drained all - + 9"}},
    {"stream", true, {"XRANGE stream - +", "XINFO GROUPS stream", "XPENDING stream one - + 10"}}};

static void
compare(struct rig *source, struct rig *target, size_t at, const char *way)
{
    for (struct rig *one = source; one; one = one == source ? target : NULL) {
        rig_write(one, "PEXPIRETIME %s", keys[at].key);
        for (const char *const *read = keys[at].reads; *read; read++)
            rig_write(one, "%s", *read);
        rig_query(one);
    }
    EXPECT_THAT(source->reply.count == target->reply.count &&
                    memcmp(source->reply.data, target->reply.data, source->reply.count) == 0,
                "%s differs after it has moved by %s", keys[at].key, way);
}

static void
restore(struct rig *source, struct rig *target, size_t at)
{
    char expiry[24] = "0";
    rig_write(source, "PEXPIRETIME %s", keys[at].key);
    const char *reply = rig_query(source);
    if (reply[1] != '-')
        memcpy(expiry, reply + 1, strcspn(reply + 1, "\r"));
    rig_write(source, "DUMP %s", keys[at].key);
    reply = rig_query(source);
    size_t head_bytes = strcspn(reply, "\n") + 1;
    const struct kv_arg payload = {source->reply.data + head_bytes,
                                   source->reply.count - head_bytes - 2};
    rig_add(target,
            (struct kv_arg[]){rig_word("RESTORE"), rig_word(keys[at].key), rig_word(expiry),
                              payload, rig_word("REPLACE"), rig_word("ABSTTL")},
            6);
    rig_apply(target);
}

static bool
count_command(struct kv_command_sink *sink, const struct kv_arg *argv, uint32_t argc)
{
    BASE_CONTAINER_OF(sink, struct loader, sink)->count++;
    return true;
}

static void
check_string_limit(struct rig *source)
{
    struct loader loader = {.sink = {count_command}};
    for (int excess = 0; excess < 2; excess++) {
        RIG_CALL(source, "SETRANGE limit %d x", (4 << 20) - 1 + excess);
        EXPECT_THAT(kv_commands_of_small(source->keys, RIG_TEXT("limit"), &loader.sink) ==
                            !excess &&
                        loader.count == 1,
                    "a small string does not end at 4 MiB");
    }
}

static uint64_t yield_count;

static void
count_yield(void)
{
    yield_count++;
}

/* skein follow must go on answering its source while it reads a large key. */
static void
check_yields(struct rig *source)
{
    struct kv_import_visitor visitor = {.yield = count_yield};
    struct rdb_writer writer = {.flush_bytes = SIZE_MAX};
    struct kv_import import;
    char why[256] = "";
    rdb_write_head(&writer);
    rdb_write_database(&writer, source->keys, KV_SLOTS_ALL);
    rdb_write_end(&writer);
    yield_count = 0;
    int rc = kv_import_scan(&import, writer.out.data, writer.out.count, 1, 1, &visitor, why);
    EXPECT_THAT(rc == 0, "the file is refused: %s", why);
    EXPECT_THAT(yield_count > 100 * import.key_count, "the reader does not yield within keys");
    kv_import_close(&import);
    wire_writer_deinit(&writer.out);
}

STORE_SCENARIO(transfer)
{
    struct loader loader = {.sink = {load}};
    struct rig source;
    struct prng random;
    prng_init(&random, scenario.seed);
    rig_open(&source);
    rig_open(&loader.rig);
    fill(&source, &random);
    for (size_t i = 0; i < BASE_COUNT_OF(keys); i++) {
        struct kv_arg key = rig_word(keys[i].key);
        RIG_CALL(&loader.rig, "SADD %s old", keys[i].key);
        loader.count = loader.stop_count = 0;
        bool is_small = kv_commands_of_small(source.keys, key, &loader.sink);
        EXPECT_THAT(is_small == keys[i].is_small && loader.count == is_small,
                    "%s is misjudged as small or large", keys[i].key);
        if (is_small)
            compare(&source, &loader.rig, i, "one command");
        loader.count = 0;
        kv_commands_of_large(source.keys, key, &loader.sink);
        compare(&source, &loader.rig, i, "many commands");
        loader.stop_count = 1 + prng_below(&random, loader.count - 1);
        loader.count = 0;
        kv_commands_of_large(source.keys, key, &loader.sink);
        EXPECT_THAT(loader.count == loader.stop_count, "commands follow a refusal");
        restore(&source, &loader.rig, i);
        compare(&source, &loader.rig, i, "RESTORE");
    }
    check_yields(&source);
    check_string_limit(&source);
    rig_close(&source);
    rig_close(&loader.rig);
}
