/* SPDX-License-Identifier: Apache-2.0 */
/* The machine's rows of the command table, with Redis 7's arities, flags and key positions. */
#include <string.h>

#include "kv/edition.h"
#include "kv/machine/exec.h"

#define ONE 1, 1, 1
#define TWO 1, 2, 1
#define ALL 1, -1, 1
#define SECOND 2, 2, 1
#define ALL_BUT_LAST 1, -2, 1
#define FROM_SECOND 2, -1, 1
#define PAIRS 1, -1, 2
#define NO_KEYS 0, 0, 0
#define SPREAD(name, arity, kind, flags, keys, exec, spread)             \
    {                                                                    \
        name, arity, kind, flags, keys, spread, kv_exec_cmd_##exec, NULL \
    }
/* One write, or of one key. */
#define ROW(name, arity, kind, flags, keys, exec)                                   \
    {                                                                               \
        name, arity, kind, flags, keys, KV_SPREAD_REFUSED, kv_exec_cmd_##exec, NULL \
    }
/* argv[1] is a script, argv[2] the number of keys behind it. */
#define SCRIPT(name, kind, flags)                                                        \
    {                                                                                    \
        name, -3, kind, flags, NO_KEYS, KV_SPREAD_REFUSED, kv_exec_cmd_eval, NULL, true, \
            .script = true                                                               \
    }
/* A command of KV_EDITION_TYPES. Further fields follow by name. */
#define NEW(name, arity, kind, flags, keys, exec, ...)                         \
    {                                                                          \
        name, arity, kind, flags, keys, KV_SPREAD_REFUSED, kv_exec_cmd_##exec, \
            .edition = KV_EDITION_TYPES, __VA_ARGS__                           \
    }
/* A command on one key, of KV_EDITION_FIELDS. */
#define FIELDS(name, arity, kind, flags, exec)                                \
    {                                                                         \
        name, arity, kind, flags, ONE, KV_SPREAD_REFUSED, kv_exec_cmd_##exec, \
            .edition = KV_EDITION_FIELDS                                      \
    }
/* A write of KV_EDITION_TYPES without keys, which every Raft group applies. */
#define EVERYWHERE(name, arity, flags, exec)                                     \
    {                                                                            \
        name, arity, KV_WRITE, flags, NO_KEYS, KV_SPREAD_OK, kv_exec_cmd_##exec, \
            .edition = KV_EDITION_TYPES                                          \
    }
#define INTERNAL(name_, arity_, kind_, exec_)                                                    \
    {                                                                                            \
        .name = name_, .arity = arity_, .kind = kind_, .flags = "", .exec = kv_exec_cmd_##exec_, \
        .edition = KV_EDITION_TYPES, .internal = true                                            \
    }

/* clang-format off */
const struct kv_command kv_data_commands[] = {
    ROW("append", 3, KV_WRITE, "write denyoom fast", ONE, append),
    {"bitcount", -2, KV_READ, "readonly", ONE, KV_SPREAD_REFUSED, kv_exec_cmd_bitcount,
     .revised = true},
    NEW("bitfield", -2, KV_WRITE, "write denyoom", ONE, bitfield),
    NEW("bitfield_ro", -2, KV_READ, "readonly fast", ONE, bitfield),
    NEW("bitop", -4, KV_WRITE, "write denyoom", FROM_SECOND, bitop),
    NEW("bitpos", -3, KV_READ, "readonly", ONE, bitpos),
    NEW("blmove", 6, KV_WRITE, "write denyoom blocking", TWO, lmove, .blocks = true),
    NEW("blmpop", -5, KV_WRITE, "write blocking movablekeys", NO_KEYS, blmpop,
        .find_keys = kv_keys_counted_second, .blocks = true),
    NEW("blpop", -3, KV_WRITE, "write blocking", ALL_BUT_LAST, blpop, .blocks = true),
    NEW("brpop", -3, KV_WRITE, "write blocking", ALL_BUT_LAST, brpop, .blocks = true),
    NEW("brpoplpush", 4, KV_WRITE, "write denyoom blocking", TWO, rpoplpush, .blocks = true),
    NEW("bzmpop", -5, KV_WRITE, "write blocking movablekeys", NO_KEYS, bzmpop,
        .find_keys = kv_keys_counted_second, .blocks = true),
    NEW("bzpopmax", -3, KV_WRITE, "write blocking fast", ALL_BUT_LAST, bzpopmax, .blocks = true),
    NEW("bzpopmin", -3, KV_WRITE, "write blocking fast", ALL_BUT_LAST, bzpopmin, .blocks = true),
    ROW("copy", -3, KV_WRITE, "write denyoom", TWO, copy),
    SPREAD("dbsize", 1, KV_READ, "readonly fast", NO_KEYS, dbsize, KV_SPREAD_SUM),
    ROW("decr", 2, KV_WRITE, "write denyoom fast", ONE, decr),
    ROW("decrby", 3, KV_WRITE, "write denyoom fast", ONE, decrby),
    SPREAD("del", -2, KV_WRITE, "write", ALL, del, KV_SPREAD_SUM),
    NEW("dump", 2, KV_READ, "readonly", ONE, dump),
    SCRIPT("eval", KV_WRITE, "noscript stale no_mandatory_keys movablekeys"),
    SCRIPT("eval_ro", KV_READ, "readonly noscript stale no_mandatory_keys movablekeys"),
    SPREAD("exists", -2, KV_READ, "readonly fast", ALL, exists, KV_SPREAD_SUM),
    ROW("expire", -3, KV_WRITE, "write fast", ONE, expire),
    ROW("expireat", -3, KV_WRITE, "write fast", ONE, expireat),
    ROW("expiretime", 2, KV_READ, "readonly fast", ONE, expiretime),
    NEW("fcall", -3, KV_WRITE, "noscript stale no_mandatory_keys movablekeys", NO_KEYS, fcall,
        .counts_keys = true, .script = true),
    NEW("fcall_ro", -3, KV_READ, "readonly noscript stale no_mandatory_keys movablekeys", NO_KEYS,
        fcall, .counts_keys = true, .script = true),
    SPREAD("flushall", -1, KV_WRITE, "write", NO_KEYS, flushall, KV_SPREAD_OK),
    SPREAD("flushdb", -1, KV_WRITE, "write", NO_KEYS, flushdb, KV_SPREAD_OK),
    {"function", -2, KV_WRITE, "write noscript", NO_KEYS, KV_SPREAD_ANY, kv_exec_cmd_function,
     .edition = KV_EDITION_TYPES, .script = true},
    NEW("geoadd", -5, KV_WRITE, "write denyoom", ONE, geoadd),
    NEW("geodist", -4, KV_READ, "readonly", ONE, geodist),
    NEW("geohash", -2, KV_READ, "readonly", ONE, geohash),
    NEW("geopos", -2, KV_READ, "readonly", ONE, geopos),
    NEW("georadius", -6, KV_WRITE, "write denyoom movablekeys", ONE, georadius,
        .find_keys = kv_keys_georadius),
    NEW("georadius_ro", -6, KV_READ, "readonly", ONE, georadius),
    NEW("georadiusbymember", -5, KV_WRITE, "write denyoom movablekeys", ONE, georadiusbymember,
        .find_keys = kv_keys_georadius),
    NEW("georadiusbymember_ro", -5, KV_READ, "readonly", ONE, georadiusbymember),
    NEW("geosearch", -7, KV_READ, "readonly", ONE, geosearch),
    NEW("geosearchstore", -8, KV_WRITE, "write denyoom", TWO, geosearch),
    ROW("get", 2, KV_READ, "readonly fast", ONE, get),
    ROW("getbit", 3, KV_READ, "readonly fast", ONE, getbit),
    ROW("getdel", 2, KV_WRITE, "write fast", ONE, getdel),
    ROW("getex", -2, KV_WRITE, "write fast", ONE, getex),
    ROW("getrange", 4, KV_READ, "readonly", ONE, getrange),
    ROW("getset", 3, KV_WRITE, "write denyoom fast", ONE, getset),
    NEW("hdel", -3, KV_WRITE, "write fast", ONE, hdel),
    NEW("hexists", 3, KV_READ, "readonly fast", ONE, hexists),
    FIELDS("hexpire", -6, KV_WRITE, "write denyoom fast", hexpire),
    FIELDS("hexpireat", -6, KV_WRITE, "write denyoom fast", hexpireat),
    FIELDS("hexpiretime", -5, KV_READ, "readonly fast", hexpiretime),
    NEW("hget", 3, KV_READ, "readonly fast", ONE, hget),
    NEW("hgetall", 2, KV_READ, "readonly", ONE, hgetall),
    FIELDS("hgetdel", -5, KV_WRITE, "write fast", hgetdel),
    FIELDS("hgetex", -5, KV_WRITE, "write fast", hgetex),
    NEW("hincrby", 4, KV_WRITE, "write denyoom fast", ONE, hincrby),
    NEW("hincrbyfloat", 4, KV_WRITE, "write denyoom fast", ONE, hincrbyfloat, .revised = true),
    NEW("hkeys", 2, KV_READ, "readonly", ONE, hkeys),
    NEW("hlen", 2, KV_READ, "readonly fast", ONE, hlen),
    NEW("hmget", -3, KV_READ, "readonly fast", ONE, hmget),
    NEW("hmset", -4, KV_WRITE, "write denyoom fast", ONE, hmset),
    FIELDS("hpersist", -5, KV_WRITE, "write fast", hpersist),
    FIELDS("hpexpire", -6, KV_WRITE, "write denyoom fast", hpexpire),
    FIELDS("hpexpireat", -6, KV_WRITE, "write denyoom fast", hpexpireat),
    FIELDS("hpexpiretime", -5, KV_READ, "readonly fast", hpexpiretime),
    FIELDS("hpttl", -5, KV_READ, "readonly fast", hpttl),
    NEW("hrandfield", -2, KV_READ, "readonly", ONE, hrandfield),
    NEW("hscan", -3, KV_READ, "readonly", ONE, hscan, .revised = true),
    NEW("hset", -4, KV_WRITE, "write denyoom fast", ONE, hset),
    FIELDS("hsetex", -6, KV_WRITE, "write denyoom fast", hsetex),
    NEW("hsetnx", 4, KV_WRITE, "write denyoom fast", ONE, hsetnx),
    NEW("hstrlen", 3, KV_READ, "readonly fast", ONE, hstrlen),
    FIELDS("httl", -5, KV_READ, "readonly fast", httl),
    NEW("hvals", 2, KV_READ, "readonly", ONE, hvals),
    ROW("incr", 2, KV_WRITE, "write denyoom fast", ONE, incr),
    ROW("incrby", 3, KV_WRITE, "write denyoom fast", ONE, incrby),
    {"incrbyfloat", 3, KV_WRITE, "write denyoom fast", ONE, KV_SPREAD_REFUSED,
     kv_exec_cmd_incrbyfloat, .revised = true},
    SPREAD("keys", 2, KV_READ, "readonly", NO_KEYS, keys, KV_SPREAD_CONCAT),
    NEW("lcs", -3, KV_READ, "readonly", TWO, lcs),
    NEW("lindex", 3, KV_READ, "readonly", ONE, lindex),
    NEW("linsert", 5, KV_WRITE, "write denyoom", ONE, linsert),
    NEW("llen", 2, KV_READ, "readonly fast", ONE, llen),
    NEW("lmove", 5, KV_WRITE, "write denyoom", TWO, lmove),
    NEW("lmpop", -4, KV_WRITE, "write movablekeys", NO_KEYS, lmpop, .find_keys = kv_keys_counted),
    NEW("lpop", -2, KV_WRITE, "write fast", ONE, lpop),
    NEW("lpos", -3, KV_READ, "readonly", ONE, lpos),
    NEW("lpush", -3, KV_WRITE, "write denyoom fast", ONE, lpush),
    NEW("lpushx", -3, KV_WRITE, "write denyoom fast", ONE, lpushx),
    NEW("lrange", 4, KV_READ, "readonly", ONE, lrange),
    NEW("lrem", 4, KV_WRITE, "write", ONE, lrem),
    NEW("lset", 4, KV_WRITE, "write denyoom", ONE, lset),
    NEW("ltrim", 4, KV_WRITE, "write", ONE, ltrim),
    ROW("memory", -3, KV_READ, "readonly", SECOND, memory),
    SPREAD("mget", -2, KV_READ, "readonly fast", ALL, mget, KV_SPREAD_GATHER),
    NEW("move", 3, KV_WRITE, "write fast", ONE, move),
    SPREAD("mset", -3, KV_WRITE, "write denyoom", PAIRS, mset, KV_SPREAD_OK),
    ROW("msetnx", -3, KV_WRITE, "write denyoom", PAIRS, msetnx),
    ROW("object", -3, KV_READ, "readonly", SECOND, object),
    ROW("persist", 2, KV_WRITE, "write fast", ONE, persist),
    ROW("pexpire", -3, KV_WRITE, "write fast", ONE, pexpire),
    ROW("pexpireat", -3, KV_WRITE, "write fast", ONE, pexpireat),
    ROW("pexpiretime", 2, KV_READ, "readonly fast", ONE, pexpiretime),
    NEW("pfadd", -2, KV_WRITE, "write denyoom fast", ONE, pfadd),
    NEW("pfcount", -2, KV_READ, "readonly", ALL, pfcount),
    NEW("pfmerge", -2, KV_WRITE, "write denyoom", ALL, pfmerge),
    ROW("psetex", 4, KV_WRITE, "write denyoom", ONE, psetex),
    ROW("pttl", 2, KV_READ, "readonly fast", ONE, pttl),
    {"publish", 3, KV_WRITE, "pubsub loading stale fast", NO_KEYS, KV_SPREAD_ANYWHERE,
     kv_exec_cmd_publish, .edition = KV_EDITION_TYPES, .publishes = true},
    SPREAD("randomkey", 1, KV_READ, "readonly", NO_KEYS, randomkey, KV_SPREAD_ANY),
    ROW("rename", 3, KV_WRITE, "write", TWO, rename),
    ROW("renamenx", 3, KV_WRITE, "write fast", TWO, renamenx),
    NEW("restore", -4, KV_WRITE, "write denyoom", ONE, restore, .revised = true),
    NEW("restore-asking", -4, KV_WRITE, "write denyoom asking", ONE, restore, .revised = true),
    NEW("rpop", -2, KV_WRITE, "write fast", ONE, rpop),
    NEW("rpoplpush", 3, KV_WRITE, "write denyoom", TWO, rpoplpush),
    NEW("rpush", -3, KV_WRITE, "write denyoom fast", ONE, rpush),
    NEW("rpushx", -3, KV_WRITE, "write denyoom fast", ONE, rpushx),
    NEW("sadd", -3, KV_WRITE, "write denyoom fast", ONE, sadd),
    {"scan", -2, KV_READ, "readonly", NO_KEYS, KV_SPREAD_WALK, kv_exec_cmd_scan, .revised = true},
    NEW("scard", 2, KV_READ, "readonly fast", ONE, scard),
    NEW("sdiff", -2, KV_READ, "readonly", ALL, sdiff),
    NEW("sdiffstore", -3, KV_WRITE, "write denyoom", ALL, sdiff),
    ROW("set", -3, KV_WRITE, "write denyoom", ONE, set),
    ROW("setbit", 4, KV_WRITE, "write denyoom", ONE, setbit),
    ROW("setex", 4, KV_WRITE, "write denyoom", ONE, setex),
    ROW("setnx", 3, KV_WRITE, "write denyoom fast", ONE, setnx),
    ROW("setrange", 4, KV_WRITE, "write denyoom", ONE, setrange),
    NEW("sinter", -2, KV_READ, "readonly", ALL, sinter),
    NEW("sintercard", -3, KV_READ, "readonly movablekeys", NO_KEYS, sintercard,
        .find_keys = kv_keys_counted),
    NEW("sinterstore", -3, KV_WRITE, "write denyoom", ALL, sinter),
    NEW("sismember", 3, KV_READ, "readonly fast", ONE, sismember),
    NEW("smembers", 2, KV_READ, "readonly", ONE, smembers),
    NEW("smismember", -3, KV_READ, "readonly fast", ONE, smismember),
    NEW("smove", 4, KV_WRITE, "write fast", TWO, smove),
    NEW("sort", -2, KV_WRITE, "write denyoom movablekeys", ONE, sort, .find_keys = kv_keys_sort),
    NEW("sort_ro", -2, KV_READ, "readonly movablekeys", ONE, sort),
    NEW("spop", -2, KV_WRITE, "write fast", ONE, spop),
    NEW("spublish", 3, KV_WRITE, "pubsub loading stale fast", ONE, publish, .publishes = true),
    NEW("srandmember", -2, KV_READ, "readonly", ONE, srandmember),
    NEW("srem", -3, KV_WRITE, "write fast", ONE, srem),
    NEW("sscan", -3, KV_READ, "readonly", ONE, sscan, .revised = true),
    ROW("strlen", 2, KV_READ, "readonly fast", ONE, strlen),
    ROW("substr", 4, KV_READ, "readonly", ONE, getrange),
    NEW("sunion", -2, KV_READ, "readonly", ALL, sunion),
    NEW("sunionstore", -3, KV_WRITE, "write denyoom", ALL, sunion),
    EVERYWHERE("swapdb", 3, "write fast", swapdb),
    SPREAD("touch", -2, KV_READ, "readonly fast", ALL, exists, KV_SPREAD_SUM),
    ROW("ttl", 2, KV_READ, "readonly fast", ONE, ttl),
    ROW("type", 2, KV_READ, "readonly fast", ONE, type),
    SPREAD("unlink", -2, KV_WRITE, "write fast", ALL, del, KV_SPREAD_SUM),
    NEW("xack", -4, KV_WRITE, "write fast", ONE, xack),
    NEW("xadd", -5, KV_WRITE, "write denyoom fast", ONE, xadd),
    NEW("xautoclaim", -6, KV_WRITE, "write fast", ONE, xautoclaim),
    NEW("xclaim", -6, KV_WRITE, "write fast", ONE, xclaim),
    NEW("xdel", -3, KV_WRITE, "write fast", ONE, xdel),
    NEW("xgroup", -2, KV_WRITE, "write denyoom", SECOND, xgroup),
    NEW("xinfo", -2, KV_READ, "readonly", SECOND, xinfo),
    NEW("xlen", 2, KV_READ, "readonly fast", ONE, xlen),
    NEW("xpending", -3, KV_READ, "readonly", ONE, xpending),
    NEW("xrange", -4, KV_READ, "readonly", ONE, xrange),
    NEW("xread", -4, KV_READ, "readonly blocking movablekeys", NO_KEYS, xread,
        .find_keys = kv_keys_streams, .blocks = true, .revised = true),
    NEW("xreadgroup", -7, KV_WRITE, "write blocking movablekeys", NO_KEYS, xread,
        .find_keys = kv_keys_streams, .blocks = true),
    NEW("xrevrange", -4, KV_READ, "readonly", ONE, xrevrange),
    NEW("xsetid", -3, KV_WRITE, "write denyoom fast", ONE, xsetid),
    NEW("xtrim", -4, KV_WRITE, "write", ONE, xtrim),
    NEW("zadd", -4, KV_WRITE, "write denyoom fast", ONE, zadd),
    NEW("zcard", 2, KV_READ, "readonly fast", ONE, zcard),
    NEW("zcount", 4, KV_READ, "readonly fast", ONE, zcount),
    NEW("zdiff", -3, KV_READ, "readonly movablekeys", NO_KEYS, zdiff,
        .find_keys = kv_keys_counted),
    NEW("zdiffstore", -4, KV_WRITE, "write denyoom movablekeys", ONE, zdiff,
        .find_keys = kv_keys_counted_store),
    NEW("zincrby", 4, KV_WRITE, "write denyoom fast", ONE, zincrby),
    NEW("zinter", -3, KV_READ, "readonly movablekeys", NO_KEYS, zinter,
        .find_keys = kv_keys_counted),
    NEW("zintercard", -3, KV_READ, "readonly movablekeys", NO_KEYS, zintercard,
        .find_keys = kv_keys_counted),
    NEW("zinterstore", -4, KV_WRITE, "write denyoom movablekeys", ONE, zinter,
        .find_keys = kv_keys_counted_store),
    NEW("zlexcount", 4, KV_READ, "readonly fast", ONE, zlexcount, .revised = true),
    NEW("zmpop", -4, KV_WRITE, "write movablekeys", NO_KEYS, zmpop, .find_keys = kv_keys_counted),
    NEW("zmscore", -3, KV_READ, "readonly fast", ONE, zmscore),
    NEW("zpopmax", -2, KV_WRITE, "write fast", ONE, zpopmax),
    NEW("zpopmin", -2, KV_WRITE, "write fast", ONE, zpopmin),
    NEW("zrandmember", -2, KV_READ, "readonly", ONE, zrandmember),
    NEW("zrange", -4, KV_READ, "readonly", ONE, zrange, .revised = true),
    NEW("zrangebylex", -4, KV_READ, "readonly", ONE, zrangebylex, .revised = true),
    NEW("zrangebyscore", -4, KV_READ, "readonly", ONE, zrangebyscore),
    NEW("zrangestore", -5, KV_WRITE, "write denyoom", TWO, zrange, .revised = true),
    NEW("zrank", -3, KV_READ, "readonly fast", ONE, zrank),
    NEW("zrem", -3, KV_WRITE, "write fast", ONE, zrem),
    NEW("zremrangebylex", 4, KV_WRITE, "write", ONE, zlexcount, .revised = true),
    NEW("zremrangebyrank", 4, KV_WRITE, "write", ONE, zremrangebyrank),
    NEW("zremrangebyscore", 4, KV_WRITE, "write", ONE, zcount),
    NEW("zrevrange", -4, KV_READ, "readonly", ONE, zrevrange),
    NEW("zrevrangebylex", -4, KV_READ, "readonly", ONE, zrevrangebylex, .revised = true),
    NEW("zrevrangebyscore", -4, KV_READ, "readonly", ONE, zrevrangebyscore),
    NEW("zrevrank", -3, KV_READ, "readonly fast", ONE, zrevrank),
    NEW("zscan", -3, KV_READ, "readonly", ONE, zscan, .revised = true),
    NEW("zscore", 3, KV_READ, "readonly fast", ONE, zscore),
    NEW("zunion", -3, KV_READ, "readonly movablekeys", NO_KEYS, zunion,
        .find_keys = kv_keys_counted),
    NEW("zunionstore", -4, KV_WRITE, "write denyoom movablekeys", ONE, zunion,
        .find_keys = kv_keys_counted_store),
};
/* clang-format on */

const size_t kv_data_command_count = BASE_COUNT_OF(kv_data_commands);

/* Commands that clients cannot name. A batch names one by a single byte, its index here. */
static const struct kv_command internal_commands[] = {
    [KV_INTERNAL_GUARD] = {.name = "watch",
                           .arity = -2,
                           .kind = KV_READ,
                           .flags = "",
                           .exec = kv_exec_cmd_guard,
                           .internal = true},
    [KV_INTERNAL_EFFECTS] = {.name = "effects",
                             .arity = 4,
                             .kind = KV_WRITE,
                             .flags = "",
                             .exec = kv_exec_cmd_effects,
                             .edition = KV_EDITION_TYPES,
                             .script = true,
                             .internal = true},
    [KV_INTERNAL_META] = INTERNAL("meta", -2, KV_WRITE, meta),
    [KV_INTERNAL_PUBLISH] = INTERNAL("publish", 4, KV_WRITE, publish),
    [KV_INTERNAL_WAITER] = INTERNAL("waiter", -2, KV_READ, waiter),
    [KV_INTERNAL_EVICT] = INTERNAL("evict", -2, KV_WRITE, evict),
    [KV_INTERNAL_PRUNE] = INTERNAL("prune", 2, KV_WRITE, prune),
    [KV_INTERNAL_EDITION] = INTERNAL("edition", 1, KV_READ, edition),
    [KV_INTERNAL_ORIGIN] = {.name = "origin",
                            .arity = 2,
                            .kind = KV_READ,
                            .flags = "",
                            .exec = kv_exec_cmd_origin,
                            .edition = KV_EDITION_FIELDS,
                            .internal = true},
    [KV_INTERNAL_CHANGES] = INTERNAL("changes", 2, KV_READ, changes),
    [KV_INTERNAL_VICTIMS] = INTERNAL("victims", 3, KV_READ, victims),
};

/* An open-addressed hash table. Every command is looked up several times on its way, so a name of
 * up to eight bytes is compared as one word. */
#define SLOT_BITS 9u
#define SLOT_COUNT (1u << SLOT_BITS)
#define NAME_BYTES_MAX 32u
#define CASE_BITS UINT64_C(0x2020202020202020)

_Static_assert(BASE_COUNT_OF(kv_data_commands) <= 256, "a turn keeps a row in one byte");
_Static_assert(BASE_COUNT_OF(kv_data_commands) <= SLOT_COUNT / 2, "probes stay short");

static struct slot {
    uint64_t word;
    uint64_t letters; /* the case bits of the word's letters */
    size_t name_bytes;
    const struct kv_command *command; /* NULL: free */
} slots[SLOT_COUNT];

/* The first and the last four bytes, which overlap in a short name. @count is at least 1. */
static uint64_t
word_of(const uint8_t *name, size_t count)
{
    if (count < 4)
        return name[0] | (uint64_t)name[count / 2] << 8 | (uint64_t)name[count - 1] << 16;
    return wire_load(name, 4) | wire_load(name + count - 4, 4) << 32;
}

static uint32_t
slot_of(uint64_t word)
{
    return (uint32_t)((word | CASE_BITS) * UINT64_C(0x9e3779b97f4a7c15) >> (64 - SLOT_BITS));
}

__attribute__((constructor)) static void
fill_slots(void)
{
    for (size_t i = 0; i < BASE_COUNT_OF(kv_data_commands); i++) {
        const char *name = kv_data_commands[i].name;
        struct slot slot = {.name_bytes = strlen(name), .command = &kv_data_commands[i]};
        slot.word = word_of((const uint8_t *)name, slot.name_bytes);
        for (unsigned shift = 0; shift < 64; shift += 8)
            if ((uint8_t)(slot.word >> shift) >= 'a')
                slot.letters |= UINT64_C(0x20) << shift;
        uint32_t at = slot_of(slot.word);
        while (slots[at].command)
            at = (at + 1) % SLOT_COUNT;
        slots[at] = slot;
    }
}

const struct kv_command *
kv_data_command_find(struct kv_arg name)
{
    if (name.count == 1 && name.data[0] < BASE_COUNT_OF(internal_commands))
        return internal_commands[name.data[0]].exec ? &internal_commands[name.data[0]] : NULL;
    if (name.count == 0 || name.count > NAME_BYTES_MAX)
        return NULL;
    uint64_t word = word_of(name.data, name.count);
    for (uint32_t at = slot_of(word); slots[at].command; at = (at + 1) % SLOT_COUNT) {
        const struct slot *slot = &slots[at];
        if ((word | slot->letters) == slot->word && name.count == slot->name_bytes &&
            (name.count <= sizeof(word) || kv_exec_is(name, slot->command->name)))
            return slot->command;
    }
    return NULL;
}

bool
kv_command_arity_ok(const struct kv_command *command, uint32_t argc)
{
    if (command->arity < 0)
        return argc >= (uint32_t)-command->arity;
    return argc == (uint32_t)command->arity;
}
