/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The time that a command is expected to take is in proportion to the elements that it visits
 * (kv/machine/cost/long_work.h). Too little causes elections, and too much delays a failover. The
 * price of an element is a heuristic, so it is taken from the first row of each table.
 *
 * The bound on replies (kv/machine/cost/reply_bound.h) is never too low, and spares usual batches a
 * trial.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "kv/machine/cost/long_work.h"
#include "kv/machine/machine_internal.h"
#include "kv/machine/cost/shared.h"
#include "tests/scenario/fixture/store.h"

/* Of each collection; the stream's group has read the first quarter. */
#define SIZE 6000

struct row {
    const char *command;
    uint64_t count; /* 0: few */
};

static const struct row reads[] = {
    {"HGETALL h", SIZE},
    {"HGET h 1", 0},
    {"HGETALL none", 0},
    {"HGETALL", 0},
    {"NONSENSE h", 0},
    {"SUNION s small none s", 2 * SIZE},
    {"LRANGE l 0 -1", SIZE},
    {"LRANGE l 1000 1999", 1000},
    {"LRANGE l -1000 -1", 1000},
    {"LRANGE l -99999 999", 1000},
    {"LRANGE l 0 99999", SIZE},
    {"LRANGE l 2000 1000", 0},
    {"LRANGE l 0 9", 0},
    {"ZRANGE z 0 999 WITHSCORES", 1000},
    {"ZRANGE z 0 -5001", 1000},
    {"ZRANGE z -5000 6000", 5000},
    {"ZRANGE z 1000 2000 BYSCORE", 2000},
    {"ZRANGE z (2000 1000 REV BYSCORE", 2000},
    {"ZRANGE z - + BYLEX LIMIT 0 1000", 1000},
    {"ZRANGEBYSCORE z -inf +inf", SIZE},
    {"ZRANGEBYSCORE z -inf +inf LIMIT 9 1000", 1000},
    {"ZRANGEBYSCORE z -inf +inf LIMIT 9 -1", SIZE},
    {"ZRANGEBYSCORE z -inf +inf LIMIT 9", SIZE},
    {"ZRANGEBYSCORE z 5 6", 0},
    {"XRANGE x - + COUNT 1000", 1000},
    {"XRANGE x - + COUNT 10", 0},
    {"SRANDMEMBER s", 0},
    {"SRANDMEMBER s 1000", 1000},
    {"SRANDMEMBER s 99999", SIZE},
    {"SRANDMEMBER small -99999", 99999},
    {"SSCAN s 0", 0},
    {"SSCAN s 0 COUNT 1000", 1000},
    {"SSCAN s 0 COUNT 99999", SIZE},
    {"SSCAN s 0 MATCH count", 0},
    {"SCAN 0 COUNT 1000", 1000},
    {"KEYS *", SIZE},
    {"XREAD STREAMS x 0", SIZE},
    {"XREAD STREAMS x $", 0},
    {"XREAD STREAMS none x x 0 5000 4000", 3000},
    {"XREAD BLOCK 1 COUNT 1000 STREAMS x x 0 0", 2000},
    {"XREAD COUNT 62 STREAMS x x x x x x x x x x 0 0 0 0 0 0 0 0 0 0", 620},
    {"XREAD COUNT 0 STREAMS x 0", SIZE},
    {"XREAD COUNT 10 STREAMS x 0", 0},
    {"XPENDING x g", 0},
    {"XPENDING x g - + 1000", 1000},
    {"XPENDING x g - + 10", 0},
    {"XINFO STREAM x", 0},
    {"XINFO HELP", 0},
    {NULL}};

static const struct row writes[] = {{"LREM l 0 none", SIZE},
                                    {"LPOP l", 0},
                                    {"LPOP l 10", 0},
                                    {"LPOP l 1000", 1000},
                                    {"LPOP l 99999", SIZE},
                                    {"LPOP small 99999", 0},
                                    {"LMPOP 2 none l LEFT", 0},
                                    {"LMPOP 2 none l LEFT COUNT 1000", 1000},
                                    {"LMPOP 2 none l LEFT COUNT 99999", SIZE},
                                    {"SUNIONSTORE none s s", 2 * SIZE},
                                    {"ZREMRANGEBYRANK z 0 999", 1000},
                                    {"ZREMRANGEBYSCORE z 0 500", 1000},
                                    {"XREADGROUP GROUP g c STREAMS x >", SIZE - SIZE / 4},
                                    {"XREADGROUP GROUP g c STREAMS x 500", SIZE / 4 - 500},
                                    {"XREADGROUP COUNT 1000 GROUP g c STREAMS x >", 1000},
                                    {"XREADGROUP GROUP none c STREAMS x >", 0},
                                    {"XGROUP CREATE x other 0", 0},
                                    {"RENAME l other", 0},
                                    {"APPEND text y", 0},
                                    {"SET text y", 0},
                                    {"SETRANGE text 4000000 y", 0},
                                    {NULL}};

static const struct row trims[] = {{"LTRIM l 1 0", SIZE},
                                   {"LTRIM l 0 1999", SIZE - 2000},
                                   {"LTRIM l 1 -1", 0},
                                   {"XTRIM x MAXLEN 0", SIZE},
                                   {"XTRIM x MAXLEN ~ 2000", SIZE - 2000},
                                   {"XTRIM x MAXLEN = 2000 LIMIT 0", SIZE - 2000},
                                   {"XTRIM x MAXLEN 99999", 0},
                                   {"XTRIM x MINID 2000", 2000},
                                   {"XADD x NOMKSTREAM MINID ~ 2000 * f v", 2000},
                                   {"XADD x 2000 maxlen 0", 0},
                                   {"XTRIM none MAXLEN 0", 0},
                                   {NULL}};

/* These count the megabytes of a string that are copied or filled. */
static const struct row copies[] = {{"RENAME text other", 4},        {"SETRANGE none 2000000 y", 2},
                                    {"SETRANGE text 7000000 y", 3},  {"SETBIT text 48000000 1", 2},
                                    {"BITOP AND none text text", 8}, {NULL}};

/* These take long, in no simple proportion. */
static const char *const slow[] = {
    "LCS short short",     "XGROUP DESTROY x g",         "XGROUP DELCONSUMER x g c",
    "XINFO STREAM x FULL", "XPENDING x g IDLE 5 - + 10", "PFCOUNT a b c d e f g h i j k l m n o p"};

/* The result is in milliseconds, so many copies of the batch give the precision. */
static uint64_t
expected_us(struct rig *rig)
{
    struct bytes batches[100];
    for (size_t i = 0; i < BASE_COUNT_OF(batches); i++)
        batches[i] = bytes_borrow(rig->batch.data, rig->batch.count);
    rig->batch.count = 0;
    return kv_machine_expected_ms(rig->machine, batches, BASE_COUNT_OF(batches)) * 10;
}

static uint64_t
estimate(struct rig *rig, const char *command)
{
    rig_write(rig, "%s", command);
    return expected_us(rig);
}

static void
check_table(struct rig *rig, const struct row *table)
{
    uint64_t unit_us = estimate(rig, table->command);
    EXPECT_THAT(unit_us > 0, "%s is expected to take no time", table->command);
    for (const struct row *row = table; row->command; row++) {
        uint64_t us = estimate(rig, row->command), fair_us = unit_us * row->count / table->count;
        EXPECT_THAT(us >= fair_us - fair_us / 10 && us <= fair_us + fair_us / 10,
                    "%s is expected to take %" PRIu64 " us, and not about %" PRIu64, row->command,
                    us, fair_us);
    }
}

static bool
is_long_read(struct rig *rig)
{
    struct bytes batch = bytes_borrow(rig->batch.data, rig->batch.count);
    rig->batch.count = 0;
    return kv_machine_is_long_read(rig->machine, batch);
}

static void
check_batches(struct rig *rig)
{
    static const char *const beside[] = {"GET text", "EVAL_RO 'return 1' 0", "FCALL_RO f 0"};
    for (size_t i = 0; i < BASE_COUNT_OF(beside); i++) {
        rig_write(rig, "SUNION s s s s s s s s s s");
        rig_write(rig, "%s", beside[i]);
        EXPECT_THAT(is_long_read(rig) == (i == 0), "a snapshot is misjudged for %s", beside[i]);
    }
    rig_write(rig, "SRANDMEMBER s 1000");
    EXPECT_THAT(!is_long_read(rig), "a short read would need a snapshot");
    for (int i = 0; i < 2000; i++)
        rig_write(rig, "SET k v");
    EXPECT_THAT(expected_us(rig) > 0, "a long transaction is expected to take no time");
    rig->context.db = 1;
    EXPECT_THAT(estimate(rig, "HGETALL h") == 0 && rig->keys->db == 0, "databases are mixed up");
    rig->context.db = 0;
}

static void
check_arguments(struct rig *rig)
{
    static struct kv_arg argv[2001];
    static const uint8_t filler[4000];
    for (size_t i = 0; i < BASE_COUNT_OF(argv); i++)
        argv[i] = (struct kv_arg){(const uint8_t *)"DEL", 3};
    rig_add(rig, argv, BASE_COUNT_OF(argv));
    EXPECT_THAT(expected_us(rig) > 0, "many arguments are expected to take no time");
    argv[0] = (struct kv_arg){(const uint8_t *)"RESTORE", 7};
    argv[3] = (struct kv_arg){filler, sizeof filler};
    rig_add(rig, argv, 4);
    EXPECT_THAT(expected_us(rig) > 0, "a large payload is expected to take no time");
    uint64_t plain_us = estimate(rig, "KEYS *"), step_us = estimate(rig, "SCAN 0 COUNT 1000");
    rig_write(rig, "KEYS %0200d", 0);
    EXPECT_THAT(expected_us(rig) > 10 * plain_us, "a long pattern costs KEYS nothing");
    rig_write(rig, "SCAN 0 COUNT 1000 MATCH %0200d", 0);
    EXPECT_THAT(expected_us(rig) > 10 * step_us, "a long pattern costs SCAN nothing");
    rig_write(rig, "SCAN 0 COUNT 1000 TYPE %0200d", 0);
    EXPECT_THAT(expected_us(rig) == step_us, "another argument counts as a pattern");
}

STORE_SCENARIO(estimates)
{
    struct rig rig;
    rig_open(&rig);
    for (int i = 1; i <= SIZE; i++) {
        rig_write(&rig, "SET k%d v", i);
        rig_write(&rig, "RPUSH l %d", i);
        rig_write(&rig, "HSET h %d v", i);
        rig_write(&rig, "SADD s %d", i);
        rig_write(&rig, "ZADD z %d %d", i / 2, i);
        rig_write(&rig, "XADD x %d f v", i);
    }
    rig_write(&rig, "SADD small a");
    rig_write(&rig, "SETRANGE text 3999999 y");
    rig_write(&rig, "SETRANGE short 999 y");
    rig_write(&rig, "XGROUP CREATE x g 0");
    RIG_CALL(&rig, "XREADGROUP GROUP g c COUNT %d STREAMS x >", SIZE / 4);
    check_table(&rig, reads);
    check_table(&rig, writes);
    check_table(&rig, trims);
    check_table(&rig, copies);
    for (size_t i = 0; i < BASE_COUNT_OF(slow); i++)
        EXPECT_THAT(estimate(&rig, slow[i]) > 0, "%s is expected to take no time", slow[i]);
    check_batches(&rig);
    check_arguments(&rig);
    rig_close(&rig);
}

#define EXPIRED_COUNT 40000

/* Beside the keys that have just expired, @later_count expire later and one never does. */
static void
expire_many(struct rig *rig, int later_count)
{
    rig_open(rig);
    for (int i = 0; i < EXPIRED_COUNT + later_count; i++)
        rig_write(rig, "SET k%d v PX %d", i, i < EXPIRED_COUNT ? 1000 : 9000);
    RIG_CALL(rig, "SET stays v");
    EXPECT_THAT(estimate(rig, "DBSIZE") == 0 && estimate(rig, "RANDOMKEY") == 0,
                "keys that have yet to expire are expected to cost time");
    rig->time_ms += 2000;
    RIG_CALL(rig, "SET stays v");
}

STORE_SCENARIO(a_mass_expiry_stalls_no_read)
{
    struct rig rig;
    expire_many(&rig, 0);
    EXPECT_THAT(estimate(&rig, "DBSIZE") == 0, "counting one key is expected to take long");
    EXPECT_THAT(strcmp(RIG_CALL(&rig, "DBSIZE"), ":1\r\n") == 0, "the count is wrong");
    RIG_CALL(&rig, "DEL stays");
    rig_write(&rig, "RANDOMKEY");
    EXPECT_THAT(is_long_read(&rig), "RANDOMKEY would pass all expired keys without yielding");
    RIG_CALL(&rig, "SET stays v");
    char cursor[24] = "0";
    int step_count = 0, found_count = 0;
    do {
        const char *reply = RIG_CALL(&rig, "SCAN %s", cursor);
        EXPECT_THAT(sscanf(reply, "*2 $%*[0-9] %23s", cursor) == 1 && !strchr(reply, 'k'), "%s",
                    reply);
        found_count += strstr(reply, "stays") != NULL;
        step_count++;
    } while (strcmp(cursor, "0") != 0);
    EXPECT_THAT(found_count == 1 && step_count > 10, "%d keys in %d steps", found_count,
                step_count);
    rig_close(&rig);

    expire_many(&rig, 5000);
    rig_write(&rig, "DBSIZE");
    EXPECT_THAT(is_long_read(&rig), "DBSIZE would count all expired keys without yielding");
    EXPECT_THAT(strcmp(RIG_CALL(&rig, "DBSIZE"), ":5001\r\n") == 0, "the count is wrong");
    rig_close(&rig);
}

/* ---- the bound on replies ---- */

#define LARGE "$[100000]"
#define THRICE(commands) commands ";" commands ";" commands
#define JOB "LPUSH waiting $[200];LMOVE waiting active RIGHT LEFT;RPOP active;INCR done"
/* Its entries share their names, and have short values. So they take 100,000 bytes in a reply, and
 * far fewer in its pages. */
#define NINE(text) text text text text text text text text text
#define ENTRY "XADD x *" NINE(NINE(" a 1") " a 1")
#define STREAM THRICE(THRICE(THRICE(THRICE(ENTRY)))) ";XGROUP CREATE x g 0;XGROUP CREATE x count 0"

/* Commands are separated by semicolons. Two large values fit the replies, but three do not. */
static const struct bounded {
    bool is_tried;
    const char *stored, *batch;
    const char *pending; /* logged before the batch, but not yet applied */
} bounded[] = {
    {false, "", THRICE(JOB), THRICE(JOB)},
    {false, "SET other " LARGE, THRICE(JOB)},
    {false, "SET other " LARGE, THRICE("SET k $[500] EX 9;GET k;EXPIRE k 9")},
    {false, "HSET h a 1 b 2;RPUSH other " LARGE, THRICE("HINCRBY h a 1;HGETALL h;HGET h b")},
    {false, "ZADD z 1 a", THRICE("ZINCRBY z 1 a;ZREVRANGE z 0 9 WITHSCORES")},
    {false, "SET k " LARGE, "GET k;GET k;DEL k"},
    {false, "SET k " LARGE, THRICE("SETBIT k 9 1;BITCOUNT k")},
    {false, STREAM, THRICE("XADD x * f v;XREADGROUP GROUP g c COUNT 3 NOACK STREAMS x >")},
    {false, STREAM, THRICE("XREVRANGE x + - COUNT 2;XREAD COUNT 1 STREAMS x x 0 0")},
    {false, "RPUSH other " LARGE ";XADD x * f v", THRICE("XRANGE x - +")},
    {true, "SET k " LARGE, THRICE("GET k")},
    {true, "SET k " LARGE, "MGET k k k"},
    {true, "SET k $[2000];SETRANGE k 100000 x", THRICE("GET k")},
    {true, "HSET h f " LARGE, "HMGET h f f f"},
    {true, "SADD s " LARGE, "SRANDMEMBER s -3"},
    {true, "RPUSH l $[100:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa ]" LARGE, THRICE("LINDEX l -1")},
    {true, "ZADD z 1 " LARGE, THRICE("ZRANGE z 0 0")},
    {true, "XADD x * " LARGE " v", THRICE("XRANGE x - +")},
    {true, "XADD x * f " LARGE, "XREAD COUNT 1 STREAMS x x x 0 0 0"},
    {true, STREAM, "XREAD COUNT 1 COUNT 0 STREAMS x x x 0 0 0"},
    {true, STREAM, "XREADGROUP GROUP count 1 STREAMS x >;XRANGE x - + COUNT 999;XRANGE x - +"},
    {true, "SET k " LARGE ";RPUSH l k k k", "SORT l BY nosort GET *"},
    /* The batch itself makes the value, or moves it. */
    {true, "", "SET k " LARGE ";" THRICE("GET k")},
    {true, "", "SETRANGE k 100000 x;" THRICE("GET k")},
    {true, "", "SETBIT k 800000 1;" THRICE("GET k")},
    {true, "", "BITFIELD k SET u8 800000 1;" THRICE("GET k")},
    {true, "", THRICE("APPEND k $[33000]") ";" THRICE("GET k")},
    {true, "SET a " LARGE, "RENAME a k;" THRICE("GET k")},
    {true, "SET a " LARGE, "COPY a k;" THRICE("GET k")},
    {true, "SET k " LARGE ";MOVE k 1", "SWAPDB 0 1;" THRICE("GET k")},
    {true, "", "XADD x * f " LARGE ";" THRICE("XRANGE x - + COUNT 1")},
    {true, "RPUSH a " LARGE, "RPOPLPUSH a b;LMOVE b c LEFT LEFT;LPOP c"},
    {true, "SADD a " LARGE, "SUNIONSTORE s a;" THRICE("SMEMBERS s")},
    /* Another client does. */
    {true, "", THRICE("GET k"), "SET k " LARGE},
    {true, "SET a " LARGE, THRICE("GET k"), "RENAME a k"},
    {true, "RPUSH a " LARGE, THRICE("LRANGE l 0 -1"), "RPOPLPUSH a l"},
    {true, "", THRICE("GET k"), "EVAL redis.call(unpack(ARGV)) 0 setrange k 100000 x"},
};

static void
write_all(struct rig *rig, const char *commands)
{
    rig_write(rig, "DEL nothing");
    for (const char *at = commands; at && *at; at += *at == ';') {
        int bytes = (int)strcspn(at, ";");
        rig_write(rig, "%.*s", bytes, at);
        at += bytes;
    }
}

static bool
is_tried(struct rig *rig, const char *commands, enum replica_preceding preceding)
{
    write_all(rig, commands);
    kv_shared_put_markers(&rig->batch, (struct kv_shared){.is_strict = true});
    struct bytes batch = rig_take_batch(rig).data;
    unsigned need = kv_machine_classify(rig->machine, batch, rig->edition, preceding);
    bytes_unref(&batch);
    return need != 0;
}

STORE_SCENARIO(a_strict_batch_is_tried_only_if_it_may_overflow)
{
    for (const struct bounded *row = bounded; row < bounded + BASE_COUNT_OF(bounded); row++) {
        struct rig rig;
        rig_open(&rig);
        rig.limits.reply_bytes_max = 500000;
        write_all(&rig, row->stored);
        (void)rig_apply(&rig);
        EXPECT(is_tried(&rig, row->batch, REPLICA_AFTER_UNKNOWN));
        (void)is_tried(&rig, row->pending, REPLICA_AFTER_APPLIED);
        EXPECT_THAT(is_tried(&rig, row->batch, REPLICA_AFTER_CLASSIFIED) == row->is_tried,
                    "the wrong verdict on %s", row->batch);
        write_all(&rig, row->pending);
        (void)rig_apply(&rig);
        write_all(&rig, row->batch);
        uint64_t bound =
            kv_batch_reply_bound(rig.keys, bytes_borrow(rig.batch.data, rig.batch.count));
        (void)rig_apply(&rig);
        bool overflows = !kv_shared_replies_fit(rig.keys, &rig.limits, rig.reply.count);
        EXPECT_THAT(rig.reply.count <= bound && overflows == row->is_tried, "%s returns %zu bytes",
                    row->batch, rig.reply.count);
        rig_close(&rig);
    }
}
