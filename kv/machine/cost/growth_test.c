/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: no command costs more than Redis documents. Every command of the table runs on data of one
 * size and of ten times that size: alone, many times in one batch as in MULTI, in a script, and
 * with the data in LMDB. So does the work that commands leave for later. The test counts the bytes
 * that go through the table, LMDB's steps, and the peak of memory. It times nothing.
 */
#include <lmdb.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/arena.h"
#include "kv/command/command.h"
#include "kv/command/edition.h"
#include "kv/machine/cost/long_work.h"
#include "kv/machine/exec.h"
#include "kv/rdb/rdb.h"
#include "skein/fiber.h"
#include "skein/runtime.h"
#include "tests/support/kv_machine_fixture.h"
#include "tests/support/table_heap.h"

#define SIZE 300u
#define STRING_BYTES_PER_ELEMENT 200u
#define REPEATS 8u
#define ROW_BYTES 64u

/* CONSTANT includes O(log n), because a tree gains at most one level between the two sizes. */
enum growth { CONSTANT, LINEAR, MOVES /* constant, but a script copies a string */ };
enum way { ALONE, IN_MULTI, IN_SCRIPT, ON_DISK };

/* The keys: a string b, a list l, hashes h and f (whose fields expire), sets s and t, sorted sets z
 * (with equal scores), y and g (with positions), a stream x with the group c, HyperLogLogs p and q,
 * and as many plain keys. */
static const struct row {
    enum growth growth;
    const char *line;
} rows[] = {
    {CONSTANT, "append b x"},
    {CONSTANT, "bitcount b 0 10"},
    {CONSTANT, "bitfield b incrby u8 800 1"},
    {CONSTANT, "bitfield_ro b get u8 800"},
    {CONSTANT, "bitpos b 0 0 10"},
    {CONSTANT, "blmove l l left right 0"},
    {CONSTANT, "blmpop 0 1 l left"},
    {CONSTANT, "blpop l 0"},
    {CONSTANT, "brpop l 0"},
    {CONSTANT, "brpoplpush l l 0"},
    {CONSTANT, "bzmpop 0 1 y min"},
    {CONSTANT, "bzpopmax y 0"},
    {CONSTANT, "bzpopmin y 0"},
    {CONSTANT, "dbsize"},
    {CONSTANT, "decr n"},
    {CONSTANT, "decrby n 2"},
    {CONSTANT, "del b l h s z x"},
    {CONSTANT, "delex k1 ifeq v"},
    {CONSTANT, "delifeq k1 v"},
    {CONSTANT, "exists b l"},
    {CONSTANT, "expire b 1000"},
    {CONSTANT, "expire h 1000"},
    {CONSTANT, "expireat b 99999999"},
    {CONSTANT, "expiretime b"},
    {CONSTANT, "flushall"},
    {CONSTANT, "flushdb"},
    {CONSTANT, "geoadd g 1 1 new"},
    {CONSTANT, "geodist g m1 m2"},
    {CONSTANT, "geohash g m1"},
    {CONSTANT, "geopos g m1"},
    {CONSTANT, "get k1"},
    {CONSTANT, "getbit b 100"},
    {CONSTANT, "getdel k1"},
    {CONSTANT, "getex k1 ex 100"},
    {CONSTANT, "getrange b 5 10"},
    {CONSTANT, "getset k1 v"},
    {CONSTANT, "hdel h m1"},
    {CONSTANT, "hexists h m1"},
    {CONSTANT, "hexpire f 99999999 fields 1 m1"},
    {CONSTANT, "hexpireat f 99999999 fields 1 m1"},
    {CONSTANT, "hpexpire f 99999999 fields 1 m1"},
    {CONSTANT, "hpexpireat f 99999999 fields 1 m1"},
    {CONSTANT, "hpersist f fields 1 m1"},
    {CONSTANT, "hsetex f ex 500 fields 1 m1 1"},
    {CONSTANT, "hgetex f ex 600 fields 1 m1"},
    {CONSTANT, "hgetdel f fields 1 m2"},
    {CONSTANT, "httl f fields 1 m1"},
    {CONSTANT, "hpttl f fields 1 m1"},
    {CONSTANT, "hexpiretime f fields 1 m1"},
    {CONSTANT, "hpexpiretime f fields 1 m1"},
    {CONSTANT, "hget h m1"},
    {CONSTANT, "hdel f m1"},
    {CONSTANT, "hlen f"},
    {CONSTANT, "hset f m1 2"},
    {CONSTANT, "rename f new"},
    {CONSTANT, "hincrby h m1 1"},
    {CONSTANT, "hincrbyfloat h m1 1"},
    {CONSTANT, "hlen h"},
    {CONSTANT, "hmget h m1 m2"},
    {CONSTANT, "hmset h m1 2"},
    {CONSTANT, "hrandfield h 2"},
    {CONSTANT, "hscan h 0"},
    {CONSTANT, "hset h new 1"},
    {CONSTANT, "hsetnx h new 1"},
    {CONSTANT, "hstrlen h m1"},
    {CONSTANT, "incr n"},
    {CONSTANT, "increx n ubound 5 ex 100"},
    {CONSTANT, "incrby n 2"},
    {CONSTANT, "incrbyfloat n 2"},
    {CONSTANT, "lcs k1 k2"},
    {CONSTANT, "lindex l 100"},
    {CONSTANT, "llen l"},
    {CONSTANT, "lmove l l left right"},
    {CONSTANT, "lmpop 1 l left"},
    {CONSTANT, "lpop l"},
    {CONSTANT, "lpush l v"},
    {CONSTANT, "lpushx l v"},
    {CONSTANT, "lrange l 5 10"},
    {CONSTANT, "lset l 100 v"},
    {CONSTANT, "ltrim l 1 -1"},
    {CONSTANT, "memory usage l"},
    {CONSTANT, "mget k1 k2"},
    {CONSTANT, "move h 1"},
    {CONSTANT, "mset b 1 l 2"},
    {CONSTANT, "msetex 2 b 1 l 2 ex 100"},
    {CONSTANT, "msetnx b 1"},
    {CONSTANT, "object encoding b"},
    {CONSTANT, "persist e"},
    {CONSTANT, "pexpire b 100000"},
    {CONSTANT, "pexpireat b 99999999999"},
    {CONSTANT, "pexpiretime b"},
    {CONSTANT, "pfadd p new"},
    {CONSTANT, "pfcount p q"},
    {CONSTANT, "pfmerge p q"},
    {CONSTANT, "psetex b 1000 v"},
    {CONSTANT, "pttl b"},
    {CONSTANT, "publish c m"},
    {CONSTANT, "randomkey"},
    {CONSTANT, "rename l new"},
    {CONSTANT, "renamenx l new"},
    {CONSTANT, "restore new 0 PAYLOAD"},
    {CONSTANT, "restore-asking new 0 PAYLOAD"},
    {CONSTANT, "rpop l"},
    {CONSTANT, "rpoplpush l l"},
    {CONSTANT, "rpush l v"},
    {CONSTANT, "rpushx l v"},
    {CONSTANT, "sadd s new"},
    {CONSTANT, "scan 0"},
    {CONSTANT, "scard s"},
    {CONSTANT, "set b v"},
    {CONSTANT, "set h v"},
    {CONSTANT, "setbit b 100 1"},
    {CONSTANT, "setex b 100 v"},
    {CONSTANT, "setnx b v"},
    {CONSTANT, "setrange b 100 v"},
    {CONSTANT, "sismember s m1"},
    {CONSTANT, "smismember s m1 m2"},
    {CONSTANT, "smove s t m1"},
    {CONSTANT, "spop s"},
    {CONSTANT, "spublish c m"},
    {CONSTANT, "srandmember s 2"},
    {CONSTANT, "srem s m1"},
    {CONSTANT, "sscan s 0"},
    {CONSTANT, "strlen b"},
    {CONSTANT, "substr b 5 10"},
    {CONSTANT, "swapdb 0 1"},
    {CONSTANT, "touch b l"},
    {CONSTANT, "ttl b"},
    {CONSTANT, "type b"},
    {CONSTANT, "unlink b l"},
    {CONSTANT, "xack x c 5-0"},
    {CONSTANT, "xackdel x c delref ids 1 5-0"},
    {CONSTANT, "xadd x * n v"},
    {CONSTANT, "xautoclaim x c other 0 0 count 2"},
    {CONSTANT, "xadd x idmpauto p * n v"},
    {CONSTANT, "xcfgset x idmp-maxsize 5"},
    {CONSTANT, "xclaim x c other 0 5-0"},
    {CONSTANT, "xdel x 5-0"},
    {CONSTANT, "xdelex x delref ids 1 5-0"},
    {CONSTANT, "xgroup createconsumer x c new"},
    {CONSTANT, "xidmprecord x p i 5-0"},
    {CONSTANT, "xinfo groups x"},
    {CONSTANT, "xinfo stream x"},
    {CONSTANT, "xlen x"},
    {CONSTANT, "xnack x c fail ids 1 5-0"},
    {CONSTANT, "xpending x c"},
    {CONSTANT, "xpending x c - + 2"},
    {CONSTANT, "xrange x 5 6"},
    {CONSTANT, "xread count 2 streams x 0"},
    {CONSTANT, "xreadgroup group c me count 2 streams x 0"},
    {CONSTANT, "xrevrange x + - count 2"},
    {CONSTANT, "xsetid x 999999-0"},
    {CONSTANT, "xtrim x minid 3"},
    {CONSTANT, "zadd y 5 new"},
    {CONSTANT, "zcard y"},
    {CONSTANT, "zcount y -inf +inf"},
    {CONSTANT, "zincrby y 1 m1"},
    {CONSTANT, "zlexcount z - +"},
    {CONSTANT, "zlexcount y [m1 [m2"},
    {CONSTANT, "zmpop 1 y min"},
    {CONSTANT, "zmscore y m1 m2"},
    {CONSTANT, "zpopmax y"},
    {CONSTANT, "zpopmin y"},
    {CONSTANT, "zrandmember y 2"},
    {CONSTANT, "zrange y 5 10"},
    {CONSTANT, "zrangebylex z - + limit 100 2"},
    {CONSTANT, "zrangebyscore y -inf +inf limit 100 2"},
    {CONSTANT, "zrangestore new y 5 10"},
    {CONSTANT, "zrank y m1"},
    {CONSTANT, "zrem y m1"},
    {CONSTANT, "zremrangebylex z [m1 [m1"},
    {CONSTANT, "zremrangebyrank y 5 6"},
    {CONSTANT, "zremrangebyscore y 5 6"},
    {CONSTANT, "zrevrange y 5 10"},
    {CONSTANT, "zrevrangebylex z + - limit 0 2"},
    {CONSTANT, "zrevrangebyscore y 10 5"},
    {CONSTANT, "zrevrank y m1"},
    {CONSTANT, "zscan y 0"},
    {CONSTANT, "zscore y m1"},
    {MOVES, "move b 1"},
    {MOVES, "rename b new"},
    {LINEAR, "bitcount b"},
    {LINEAR, "bitop not new b"},
    {LINEAR, "copy b new replace"},
    {LINEAR, "copy l new replace"},
    {LINEAR, "digest b"},
    {LINEAR, "dump h"},
    {LINEAR, "georadius g 0 0 9000 km"},
    {LINEAR, "georadius_ro g 0 0 9000 km"},
    {LINEAR, "georadiusbymember g m1 9000 km"},
    {LINEAR, "georadiusbymember_ro g m1 9000 km"},
    {LINEAR, "geosearch g frommember m1 byradius 9000 km"},
    {LINEAR, "geosearchstore new g frommember m1 byradius 9000 km"},
    {LINEAR, "get b"},
    {LINEAR, "hgetall h"},
    {LINEAR, "hkeys h"},
    {LINEAR, "hvals h"},
    {LINEAR, "keys *"},
    {LINEAR, "linsert l before none v"},
    {LINEAR, "lpos l none"},
    {LINEAR, "lrange l 0 -1"},
    {LINEAR, "lrem l 0 none"},
    {LINEAR, "ltrim l 0 0"},
    {LINEAR, "sdiff s t"},
    {LINEAR, "sdiffstore new s t"},
    {LINEAR, "sinter s t"},
    {LINEAR, "sintercard 2 s t"},
    {LINEAR, "sinterstore new s t"},
    {LINEAR, "smembers s"},
    {LINEAR, "sort l alpha"},
    {CONSTANT, "sort z by nosort limit 5 10"},
    {LINEAR, "sort_ro l alpha"},
    {LINEAR, "sunion s t"},
    {LINEAR, "sunionstore new s t"},
    {LINEAR, "xgroup destroy x c"},
    {LINEAR, "xrange x - +"},
    {LINEAR, "xtrim x maxlen 0"},
    {LINEAR, "zdiff 2 y z"},
    {LINEAR, "zdiffstore new 2 y z"},
    {LINEAR, "zinter 2 y z"},
    {LINEAR, "zintercard 2 y z"},
    {LINEAR, "zinterstore new 2 y z"},
    {LINEAR, "zremrangebyrank y 1 -1"},
    {LINEAR, "zunion 2 y z"},
    {LINEAR, "zunionstore new 2 y z"},
};

/* ---- counting ---- */

static struct {
    struct mem_arena *arena;
    struct table *table;
    struct table_ops ops;
    const struct table_ops *real;
    uint64_t bytes;
    size_t peak_bytes;
} meter;

/* A large value is shared, not copied, so reading or storing it costs no more than a page. Copies
 * of it show as memory. */
static void
count(size_t value_bytes)
{
    size_t used = memory_in_use(meter.arena, meter.table);
    meter.bytes += ROW_BYTES + (value_bytes < TREE_PAGE_BYTES ? value_bytes : TREE_PAGE_BYTES);
    meter.peak_bytes = used > meter.peak_bytes ? used : meter.peak_bytes;
}

static int
counted_get(struct table *table, const void *key, size_t key_bytes, struct bytes *out_value)
{
    count(TREE_PAGE_BYTES);
    return meter.real->get(table, key, key_bytes, out_value);
}

static int
counted_put(struct table *table, const void *key, size_t key_bytes, struct bytes value)
{
    count(value.count);
    return meter.real->put(table, key, key_bytes, value);
}

static int
counted_edit(struct table *table, const void *key, size_t key_bytes, size_t value_bytes,
             uint8_t **out_data)
{
    struct bytes old = {0};
    assert_int_equal(meter.real->get(table, key, key_bytes, &old), 0);
    uintptr_t place = (uintptr_t)old.data;
    bytes_unref(&old);
    int rc = meter.real->edit(table, key, key_bytes, value_bytes, out_data);
    count(0);
    meter.bytes += (uintptr_t)*out_data == place ? 0 : value_bytes;
    return rc;
}

static int
counted_remove(struct table *table, const void *key, size_t key_bytes)
{
    count(0);
    return meter.real->remove(table, key, key_bytes);
}

static int
counted_next(struct table_cursor *cursor, struct bytes *out_key, struct bytes *out_value)
{
    count(0);
    return meter.real->cursor_next(cursor, out_key, out_value);
}

/* The linker sends the table's calls here. Each counts one row. */
/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
int __real_mdb_get(MDB_txn *txn, MDB_dbi dbi, MDB_val *key, MDB_val *value);
int __wrap_mdb_get(MDB_txn *txn, MDB_dbi dbi, MDB_val *key, MDB_val *value);
int __real_mdb_cursor_get(MDB_cursor *cursor, MDB_val *key, MDB_val *value, MDB_cursor_op op);
int __wrap_mdb_cursor_get(MDB_cursor *cursor, MDB_val *key, MDB_val *value, MDB_cursor_op op);

int
__wrap_mdb_get(MDB_txn *txn, MDB_dbi dbi, MDB_val *key, MDB_val *value)
{
    meter.bytes += ROW_BYTES;
    return __real_mdb_get(txn, dbi, key, value);
}

int
__wrap_mdb_cursor_get(MDB_cursor *cursor, MDB_val *key, MDB_val *value, MDB_cursor_op op)
{
    meter.bytes += ROW_BYTES;
    return __real_mdb_cursor_get(cursor, key, value, op);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

/* Nothing here needs to survive a crash. */
int
fdatasync(int file)
{
    return 0;
}

static void
attach_meter(struct table *table)
{
    meter.real = table->ops;
    meter.ops = *table->ops;
    meter.ops.get = counted_get;
    meter.ops.put = counted_put;
    meter.ops.edit = counted_edit;
    meter.ops.remove = counted_remove;
    meter.ops.cursor_next = counted_next;
    table->ops = &meter.ops;
    meter.bytes = 0;
    meter.table = table;
    meter.peak_bytes = memory_in_use(meter.arena, meter.table);
}

/* ---- data ---- */

static char top[256];

static struct bench
open_bench(bool is_on_disk)
{
    char why[512], path[300];
    struct kv_machine_config config = {.store = KV_STORE_LMDB, .data_dir = top, .out_why = why};
    struct bench bench = {.time_ms = BENCH_START_MS, .limits = bench_limits};
    if (!is_on_disk)
        return bench_open(NULL);
    snprintf(path, sizeof path, "%s/" KV_TABLE_DIR "/data.mdb", top);
    unlink(path);
    assert_int_equal(kv_machine_disk_ops.open(&bench.machine, top, &config), 0);
    return bench;
}

static void
write_to_disk(struct bench *bench)
{
    if (kv_machine_keys(bench->machine)->table->ops->disk)
        assert_int_equal(kv_machine_disk_ops.persist(bench->machine, bytes_borrow("", 0)), 0);
}

__attribute__((format(printf, 2, 3))) static void
put(struct bench *bench, const char *format, ...)
{
    char line[128];
    va_list args;
    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    assert_int_not_equal(bench_call(bench, line, false)[0], '-');
}

static bool
names(const char *line, char key)
{
    const char word[] = {' ', key, 0};
    for (const char *at = line; (at = strstr(at, word)); at++)
        if (at[2] == ' ' || at[2] == 0)
            return true;
    return false;
}

/* Only the keys that @line names, which keeps the test quick. */
static void
fill(struct bench *bench, const char *line, unsigned size)
{
    static const struct {
        char key;
        const char *before, *between, *after; /* around the number, which may stand twice */
    } kinds[] = {{'l', "rpush l m", NULL, ""},     {'h', "hset h m", NULL, " 1"},
                 {'f', "hset f m", NULL, " 1"},    {'f', "hexpire f 500 fields 1 m", NULL, ""},
                 {'s', "sadd s m", NULL, ""},      {'t', "sadd t m", NULL, "0"},
                 {'z', "zadd z 0 m", NULL, ""},    {'y', "zadd y ", " m", ""},
                 {'g', "geoadd g 1 1.", " m", ""}, {'x', "xadd x ", NULL, "-0 f v"},
                 {'p', "pfadd p m", NULL, ""},     {'q', "pfadd q m", NULL, ""}};
    bool has_key = false;
    put(bench, "rpush extended 1");
    for (size_t k = 0; k < BASE_COUNT_OF(kinds); k++) {
        /* A HyperLogLog is dense, and so of constant size, only from a few thousand on. */
        unsigned wanted = strchr("pq", kinds[k].key) ? 2000 + size : size;
        for (unsigned i = 1; i <= wanted && names(line, kinds[k].key); i++, has_key = true) {
            if (kinds[k].between)
                put(bench, "%s%u%s%u", kinds[k].before, i, kinds[k].between, i);
            else
                put(bench, "%s%u%s", kinds[k].before, i, kinds[k].after);
        }
    }
    if (names(line, 'x')) {
        put(bench, "xgroup create x c 0");
        put(bench, "xreadgroup group c me streams x >");
    }
    for (const char *key = "be"; *key; key++) {
        if (!names(line, *key))
            continue;
        put(bench, "setrange %c %u x", *key, size * STRING_BYTES_PER_ELEMENT);
        put(bench, "append %c x", *key); /* growth is amortised, so it has begun */
        put(bench, "expire %c 5000", *key);
        has_key = true;
    }
    for (unsigned i = 1; i <= size && !has_key; i++)
        put(bench, "set k%u v", i);
}

static struct kv_arg
word(const char *text)
{
    return (struct kv_arg){(const uint8_t *)text, strlen(text)};
}

static uint32_t
split(const char *line, struct kv_arg *argv)
{
    static uint8_t payload[] = {0, 1, 'v', RDB_VERSION_WRITTEN, 0, 0, 0, 0, 0, 0, 0, 0, 0};
    uint32_t argc = 0;
    wire_store(payload + 5, rdb_crc64(0, payload, 5), 8);
    for (; *line; line += *line == ' ') {
        struct kv_arg arg = {(const uint8_t *)line, strcspn(line, " ")};
        line += arg.count;
        argv[argc++] = kv_exec_is(arg, "payload") ? (struct kv_arg){payload, sizeof payload} : arg;
    }
    return argc;
}

/* ---- running ---- */

struct cost {
    uint64_t bytes, memory_bytes;
};

static void
resolve(struct bench *bench, struct wire_writer *batch)
{
    const struct replica_resolver_ops *ops = kv_machine_ops.resolver;
    struct wire_writer entry = {0};
    struct replica_command command = {.time_ms = bench->time_ms,
                                      .data = bytes_borrow(batch->data, batch->count),
                                      .edition = KV_EDITION};
    ops->begin(bench->machine);
    (void)ops->resolve(bench->machine, &command, REPLICA_RESOLVE_NEEDED | REPLICA_RESOLVE_LONG,
                       &entry);
    ops->end(bench->machine);
    wire_writer_deinit(batch);
    *batch = entry;
}

static void
build(struct bench *bench, const char *line, enum way way, struct wire_writer *batch)
{
    struct kv_arg argv[20] = {
        word("eval"),
        word("local r = redis.pcall(unpack(ARGV)) for i = 1, 7 do redis.pcall(unpack(ARGV)) end "
             "return type(r) == 'table' and r.err and r"),
        word("0")};
    uint32_t argc = split(line, argv + 3);
    kv_batch_begin(batch, &bench->limits);
    kv_batch_require(batch, KV_EDITION);
    if (way == IN_SCRIPT)
        kv_batch_add_in(batch, &(struct kv_context){0}, argv, 3 + argc);
    for (unsigned i = 0; i < (way == IN_MULTI ? REPEATS : way != IN_SCRIPT); i++)
        kv_batch_add(batch, argv + 3, argc);
}

static struct cost
measure(const char *line, enum way way, unsigned size)
{
    struct bench bench = open_bench(way == ON_DISK);
    struct table *table = kv_machine_keys(bench.machine)->table;
    struct wire_writer batch = {0};
    bench.limits.value_bytes_max = 16 * HEAP_BLOCK_BYTES_MAX;
    fill(&bench, line, size);
    write_to_disk(&bench);
    wire_writer_deinit(&bench.reply);
    build(&bench, "dbsize", IN_SCRIPT, &batch);
    resolve(&bench, &batch); /* this opens Lua */
    uint32_t checksum = kv_machine_checksum(bench.machine);
    size_t used_bytes = memory_in_use(meter.arena, table);
    build(&bench, line, way, &batch);
    attach_meter(table);
    if (way == IN_SCRIPT) {
        resolve(&bench, &batch);
        table->ops = meter.real;
        assert_int_equal(kv_machine_checksum(bench.machine), checksum);
        table->ops = &meter.ops;
    }
    bench_run(&bench, &batch, false);
    count(0);
    if (bench.reply.data[0] == '-' && !strstr((const char *)bench.reply.data, "not allowed from"))
        fail_msg("%s: %s", line, bench.reply.data);
    table->ops = meter.real;
    wire_writer_deinit(&batch);
    bench_close(&bench);
    return (struct cost){meter.bytes, meter.peak_bytes - used_bytes};
}

static bool
is_within(uint64_t small, uint64_t large, bool is_linear)
{
    /* The slack covers the garbage that each batch collects, pages that split, and the lookup
     * cache that a table of some size gets. */
    return large <= small * (is_linear ? 24 : 3) + (40u << 10);
}

static void
costs_grow_as_documented(void **state)
{
    static const char *const ways[] = {"alone", "in MULTI", "in a script", "on disk"};
    unsigned fault_count = 0;
    for (const struct row *row = rows; row < rows + BASE_COUNT_OF(rows); row++) {
        /* As the manual says, a string on disk is always read whole. */
        bool has_string = names(row->line, 'b') || names(row->line, 'e');
        enum way last = row->growth == CONSTANT && !has_string ? ON_DISK : IN_SCRIPT;
        for (enum way way = ALONE; way <= last; way++) {
            /* A string that fits the table's heap is copied to its new name. */
            unsigned size = SIZE;
            if (row->growth == MOVES && way != IN_SCRIPT)
                size = HEAP_BLOCK_BYTES_MAX / STRING_BYTES_PER_ELEMENT + 1;
            struct cost small = measure(row->line, way, size);
            struct cost large = measure(row->line, way, 10 * size);
            bool is_linear = row->growth == LINEAR || (row->growth == MOVES && way == IN_SCRIPT);
            if (is_within(small.bytes, large.bytes, is_linear) &&
                is_within(small.memory_bytes, large.memory_bytes, is_linear))
                continue;
            print_error("%s, %s: work %ju and %ju, memory %ju and %ju\n", row->line, ways[way],
                        (uintmax_t)small.bytes, (uintmax_t)large.bytes,
                        (uintmax_t)small.memory_bytes, (uintmax_t)large.memory_bytes);
            fault_count++;
        }
    }
    assert_int_equal(fault_count, 0);
}

/* ---- work that removes one row after another ---- */

/* `each` is run for every number, `then` once, and `rest` until all is expired and freed. */
static const struct sequence {
    const char *each, *then, *rest;
} sequences[] = {
    {"rpush l %u-PADDING", "del l"},
    {"hset h %u PADDING", "set h v"},
    {"zadd z 1 %u-PADDING", "pexpire z 1"},
    {"xadd x %u f PADDING", "unlink x"},
    {"set %u v", "flushdb"},
    {"set %u v px 500"},
    {"hsetex %u px 500 fields 1 f v"},
    {"hsetex f px 500 fields 1 %u PADDING"},
    {"rpush l %u-PADDING", NULL, "lpop l"},
    {"sadd s %u-PADDING", NULL, "spop s"},
    {"set %u v", NULL, "randomkey"},
};

static void
put_numbered(struct bench *bench, const char *pattern, unsigned number)
{
    char line[512];
    const char *at = strstr(pattern, "%u"), *padding = strstr(pattern, "PADDING");
    int after_bytes = (int)(padding ? (size_t)(padding - at) : strlen(at)) - 2;
    snprintf(line, sizeof line, "%.*s%u%.*s%.*u", (int)(at - pattern), pattern, number, after_bytes,
             at + 2, padding ? 300 : 0, 0u);
    assert_int_not_equal(bench_call(bench, line, false)[0], '-');
}

static void
run_in_script(struct bench *bench, const char *line, unsigned size)
{
    char script[200];
    struct wire_writer batch = {0};
    struct kv_arg argv[8] = {word("eval"), {0}, word("0")};
    snprintf(script, sizeof script,
             "for i = 1, %u do local r = redis.call(unpack(ARGV)) "
             "if #ARGV == 1 then redis.call('del', r) end end",
             size);
    argv[1] = word(script);
    kv_batch_begin(&batch, &bench->limits);
    kv_batch_require(&batch, KV_EDITION);
    kv_batch_add(&batch, argv, 3 + split(line, argv + 3));
    resolve(bench, &batch);
    bench_run(bench, &batch, false);
    assert_string_equal(bench->reply.data, "$-1\r\n");
    wire_writer_deinit(&batch);
}

static uint64_t
measure_sequence(const struct sequence *sequence, bool is_on_disk, unsigned size)
{
    struct bench bench = open_bench(is_on_disk);
    struct table *table = kv_machine_keys(bench.machine)->table;
    struct table_stats stats;
    put(&bench, "rpush other 1");
    put(&bench, "move other 1"); /* so that FLUSHDB cannot just clear the table */
    for (unsigned i = 1; i <= size; i++)
        put_numbered(&bench, sequence->each, i);
    write_to_disk(&bench);
    attach_meter(table);
    if (sequence->then)
        put(&bench, "%s", sequence->then);
    if (sequence->rest)
        run_in_script(&bench, sequence->rest, size);
    bench.time_ms += 1000;
    while (kv_machine_next_expiry_ms(bench.machine) != UINT64_MAX)
        put(&bench, "del nothing");
    table->ops = meter.real;
    table->ops->stats(table, &stats);
    assert_true(stats.key_count <= 2);
    bench_close(&bench);
    return meter.bytes;
}

static void
removing_everything_is_linear(void **state)
{
    unsigned fault_count = 0;
    for (size_t i = 0; i < 2 * BASE_COUNT_OF(sequences); i++) {
        const struct sequence *sequence = &sequences[i / 2];
        uint64_t small = measure_sequence(sequence, i % 2, 2 * SIZE);
        uint64_t large = measure_sequence(sequence, i % 2, 20 * SIZE);
        if (large <= 20 * small)
            continue;
        print_error("%s%s: work %ju and %ju\n", sequence->each, i % 2 ? ", on disk" : "",
                    (uintmax_t)small, (uintmax_t)large);
        fault_count++;
    }
    assert_int_equal(fault_count, 0);
}

/* ---- work that must not be repeated ---- */

static uint64_t
cost_of_script(struct bench *bench, const char *script, const char *reply)
{
    struct table *table = kv_machine_keys(bench->machine)->table;
    struct wire_writer batch = {0};
    kv_batch_begin(&batch, &bench->limits);
    kv_batch_require(&batch, KV_EDITION);
    kv_batch_add(&batch, (struct kv_arg[]){word("eval"), word(script), word("0")}, 3);
    attach_meter(table);
    resolve(bench, &batch);
    bench_run(bench, &batch, false);
    table->ops = meter.real;
    assert_string_equal(bench->reply.data, reply);
    wire_writer_deinit(&batch);
    return meter.bytes;
}

static void
expired_keys_are_walked_at_most_once(void **state)
{
    const unsigned count = 60000;
    const struct {
        unsigned live_count;
        const char *live, *script, *reply;
    } cases[] = {{0, "", "return redis.call('randomkey')", "$-1\r\n"},
                 {1, "set live%u v", "return redis.call('randomkey')", "$5\r\nlive0\r\n"},
                 {1, "set live%u v ex 99", "return redis.call('randomkey')", "$5\r\nlive0\r\n"},
                 {20000, "set live%u v ex 99", "return redis.call('dbsize')", ":20000\r\n"}};
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        struct bench bench = open_bench(false);
        for (unsigned n = 0; n < count; n++)
            put(&bench, "set %u v px 500", n);
        for (unsigned n = 0; n < cases[i].live_count; n++)
            put_numbered(&bench, cases[i].live, n);
        bench.time_ms += 1000;
        unsigned long_count = 0;
        put(&bench, "del nothing");
        for (int turn = 0; turn < 10; turn++)
            long_count += cost_of_script(&bench, cases[i].script, cases[i].reply) >
                          (uint64_t)count * ROW_BYTES / 5;
        assert_in_range(long_count, 0, i % 2);
        bench_close(&bench);
    }
}

static void
a_repeated_key_is_read_once(void **state)
{
    struct bench bench = open_bench(false);
    for (unsigned n = 0; n < 20000; n++)
        put(&bench, "sadd s %u", n);
    uint64_t once = cost_of_script(&bench, "return redis.call('sintercard', 1, 's')", ":20000\r\n");
    uint64_t often = cost_of_script(&bench,
                                    "local t = {} for i = 1, 100 do t[i] = 's' end "
                                    "return redis.call('sintercard', #t, unpack(t))",
                                    ":20000\r\n");
    assert_in_range(often, 0, 2 * once);
    bench_close(&bench);
}

static void
trimming_passes_over_a_backlog_in_one_scan(void **state)
{
    struct bench bench = open_bench(false);
    for (unsigned n = 1; n <= 9000; n++)
        put(&bench, "xadd x %u f v", n);
    put(&bench, "xgroup create x a $");
    put(&bench, "xgroup create x b 0");
    put(&bench, "xreadgroup group b me streams x >");
    uint64_t scan = cost_of_script(&bench,
                                   "return #redis.call('xrange', 'x', '-', '+') + "
                                   "#redis.call('xpending', 'x', 'b', '-', '+', 9999)",
                                   ":18000\r\n");
    const char *trim = "return redis.call('xtrim', 'x', 'maxlen', 0, 'acked')";
    /* A script's write runs twice: on the leader, and when it is applied. */
    assert_in_range(cost_of_script(&bench, trim, ":0\r\n"), 0, 4 * scan);
    struct kv_arg argv[5];
    uint32_t argc = split("xtrim x maxlen 8999 acked", argv);
    assert_true(kv_command_expected_us(kv_machine_keys(bench.machine), argv, argc) > 0);

    /* A deleted entry that is still pending does not hide an acknowledged one. */
    put(&bench, "xdel x 1000");
    put(&bench, "xack x b 1001 2000 3000 9000");
    assert_string_equal(bench_call(&bench, "xtrim x minid 3000 acked", false), ":2\r\n");
    assert_string_equal(bench_call(&bench, "xtrim x maxlen 0 acked", false), ":2\r\n");
    assert_string_equal(bench_call(&bench, "xlen x", false), ":8995\r\n");
    bench_close(&bench);
}

/* Scripts and functions cost what their commands do. */
static void
every_command_has_a_row(void **state)
{
    for (size_t i = 0; i < kv_data_command_count; i++) {
        const struct kv_command *command = &kv_data_commands[i];
        bool found = command->script;
        for (const struct row *row = rows; row < rows + BASE_COUNT_OF(rows); row++)
            found |= strcspn(row->line, " ") == strlen(command->name) &&
                     strncmp(row->line, command->name, strlen(command->name)) == 0;
        if (!found)
            fail_msg("%s has no row", command->name);
    }
}

static int
run_all(void *arg)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(every_command_has_a_row),
                                       cmocka_unit_test(removing_everything_is_linear),
                                       cmocka_unit_test(expired_keys_are_walked_at_most_once),
                                       cmocka_unit_test(a_repeated_key_is_read_once),
                                       cmocka_unit_test(trimming_passes_over_a_backlog_in_one_scan),
                                       cmocka_unit_test(costs_grow_as_documented)};
    uint8_t *map = mmap(NULL, 2 * ARENA_REGION_BYTES, PROT_READ | PROT_WRITE,
                        MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (map == MAP_FAILED)
        return 77;
    meter.arena = arena_init(map + -(uintptr_t)map % ARENA_REGION_BYTES, (size_t)1 << 30);
    mem_arena_set_current(meter.arena);
    int result = cmocka_run_group_tests(tests, NULL, NULL);
    mem_arena_set_current(NULL);
    return result;
}

int
main(void)
{
    struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    char why[SKEIN_WHY_BYTES_MAX], command[300];
    const char *parent = getenv("TMPDIR");
    int result = 1;
    options.shard_count = 1;
    options.pin = false;
    options.stall_ns = SKEIN_NEVER;
    snprintf(top, sizeof(top), "%s/skein-growth-XXXXXX", parent ? parent : "/tmp");
    if (!mkdtemp(top))
        return 1;
    if (skein_runtime_run(&options, run_all, NULL, &result, why) < 0)
        fprintf(stderr, "%s\n", why);
    snprintf(command, sizeof(command), "rm -rf '%s'", top);
    return system(command) == 0 ? result : 1;
}
