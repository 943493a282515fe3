/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A key is the same after it has moved to another store, by DUMP and RESTORE or by the commands of
 * `skein snapshot load`. Sizes and ids lie where the encodings of RDB change.
 */
#include <inttypes.h>
#include <string.h>

#include "kv/backup/commands.h"
#include "sim/machine/rig.h"

/* A server executes a command in one step, so none may be much larger than its largest element. */
#define COMMAND_BYTES_MAX (300 << 10)
#define COMMAND_ARGUMENTS_MAX 2048
#define LONG_STRING_BYTES (5 << 20)

struct loader {
    struct kv_command_sink sink;
    struct sim_rig rig;
    uint64_t count, stop_count; /* 0: it never stops */
};

static bool
load(struct kv_command_sink *sink, const struct kv_arg *argv, uint32_t argc)
{
    struct loader *loader = BASE_CONTAINER_OF(sink, struct loader, sink);
    sim_rig_require(argc > 0, "a command is empty");
    sim_rig_add(&loader->rig, argv, argc);
    sim_rig_require(loader->rig.batch.count <= COMMAND_BYTES_MAX && argc <= COMMAND_ARGUMENTS_MAX,
                    "a command of %u arguments has %zu bytes", argc, loader->rig.batch.count);
    const char *reply = sim_rig_apply(&loader->rig);
    sim_rig_require(reply[0] != '-', "%.*s fails: %s", (int)argv[0].count, argv[0].data, reply);
    return ++loader->count != loader->stop_count;
}

static void
fill(struct sim_rig *rig, struct prng *random)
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
        sim_rig_add(rig, (struct kv_arg[]){sim_word("RPUSH"), sim_word("wide"), value}, 3);
        sim_rig_add(
            rig,
            (struct kv_arg[]){sim_word("XADD"), sim_word("events"), sim_word("1-*"), value, value},
            5);
    }
    for (int i = 0; i < 2200; i++) {
        sim_rig_write(rig, "RPUSH list %d", i - 1000);
        sim_rig_write(rig, "SADD set m%d", i);
        sim_rig_write(rig, "HSET hash f%d %d", i, i);
        sim_rig_write(rig, "ZADD zset %.17g m%d", (double)prng_below(random, 1000) / 7 - 50, i);
    }
    for (int i = 0; i < 250; i++) {
        ms += gaps[prng_below(random, BASE_COUNT_OF(gaps))];
        sim_rig_write(rig, "XADD stream %" PRIu64 "-%u f%d v g w", ms,
                      gaps[prng_below(random, BASE_COUNT_OF(gaps))] - i % 2, i % 5 == 0);
    }
    sim_rig_write(rig, "XDEL events 1-3");
    sim_rig_write(rig, "XGROUP CREATE stream one 0");
    sim_rig_write(rig, "XGROUP CREATE stream two $");
    sim_rig_write(rig, "XREADGROUP GROUP one a COUNT 3 STREAMS stream >");
    sim_rig_write(rig, "XREADGROUP GROUP one b COUNT 2 STREAMS stream >");
    sim_rig_write(rig, "XREADGROUP GROUP one a STREAMS stream 0");
    sim_rig_write(rig, "XGROUP CREATECONSUMER stream two c");
    for (int i = 2; i < COMMAND_ARGUMENTS_MAX; i++)
        sim_rig_write(rig, "RPUSH even %d", i);
    sim_rig_write(rig, "HPEXPIRE hash 7000 FIELDS 2 f1 f2000");
    sim_rig_write(rig, "SETRANGE long %d end", LONG_STRING_BYTES);
    sim_rig_write(rig, "SETRANGE long 262143 middle");
    sim_rig_write(rig, "SET short value PX 5000");
    sim_rig_write(rig, "PEXPIRE zset 6000");
    sim_rig_apply(rig);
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
    {"events", false, {"XRANGE events - +", "XINFO STREAM events"}},
    {"stream", true, {"XRANGE stream - +", "XINFO GROUPS stream", "XPENDING stream one - + 10"}}};

static void
compare(struct sim_rig *source, struct sim_rig *target, size_t at, const char *way)
{
    for (struct sim_rig *one = source; one; one = one == source ? target : NULL) {
        sim_rig_write(one, "PEXPIRETIME %s", keys[at].key);
        for (const char *const *read = keys[at].reads; *read; read++)
            sim_rig_write(one, "%s", *read);
        sim_rig_query(one);
    }
    sim_rig_require(source->reply.count == target->reply.count &&
                        memcmp(source->reply.data, target->reply.data, source->reply.count) == 0,
                    "%s differs after it has moved by %s", keys[at].key, way);
}

static void
restore(struct sim_rig *source, struct sim_rig *target, size_t at)
{
    char expiry[24] = "0";
    sim_rig_write(source, "PEXPIRETIME %s", keys[at].key);
    const char *reply = sim_rig_query(source);
    if (reply[1] != '-')
        memcpy(expiry, reply + 1, strcspn(reply + 1, "\r"));
    sim_rig_write(source, "DUMP %s", keys[at].key);
    reply = sim_rig_query(source);
    size_t head_bytes = strcspn(reply, "\n") + 1;
    const struct kv_arg payload = {source->reply.data + head_bytes,
                                   source->reply.count - head_bytes - 2};
    sim_rig_add(target,
                (struct kv_arg[]){sim_word("RESTORE"), sim_word(keys[at].key), sim_word(expiry),
                                  payload, sim_word("REPLACE"), sim_word("ABSTTL")},
                6);
    sim_rig_apply(target);
}

static bool
count_command(struct kv_command_sink *sink, const struct kv_arg *argv, uint32_t argc)
{
    BASE_CONTAINER_OF(sink, struct loader, sink)->count++;
    return true;
}

static void
check_string_limit(struct sim_rig *source)
{
    struct loader loader = {.sink = {count_command}};
    for (int excess = 0; excess < 2; excess++) {
        SIM_RIG_CALL(source, "SETRANGE limit %d x", (4 << 20) - 1 + excess);
        sim_rig_require(kv_commands_of_small(source->keys, SIM_TEXT("limit"), &loader.sink) ==
                                !excess &&
                            loader.count == 1,
                        "a small string does not end at 4 MiB");
    }
}

void
sim_check_transfer(uint64_t seed)
{
    struct loader loader = {.sink = {load}};
    struct sim_rig source;
    struct prng random;
    prng_init(&random, seed);
    sim_rig_open(&source);
    sim_rig_open(&loader.rig);
    fill(&source, &random);
    for (size_t i = 0; i < BASE_COUNT_OF(keys); i++) {
        struct kv_arg key = sim_word(keys[i].key);
        SIM_RIG_CALL(&loader.rig, "SADD %s old", keys[i].key);
        loader.count = loader.stop_count = 0;
        bool is_small = kv_commands_of_small(source.keys, key, &loader.sink);
        sim_rig_require(is_small == keys[i].is_small && loader.count == is_small,
                        "%s is misjudged as small or large", keys[i].key);
        if (is_small)
            compare(&source, &loader.rig, i, "one command");
        loader.count = 0;
        kv_commands_of_large(source.keys, key, &loader.sink);
        compare(&source, &loader.rig, i, "many commands");
        loader.stop_count = 1 + prng_below(&random, loader.count - 1);
        loader.count = 0;
        kv_commands_of_large(source.keys, key, &loader.sink);
        sim_rig_require(loader.count == loader.stop_count, "commands follow a refusal");
        restore(&source, &loader.rig, i);
        compare(&source, &loader.rig, i, "RESTORE");
    }
    check_string_limit(&source);
    sim_rig_close(&source);
    sim_rig_close(&loader.rig);
}
