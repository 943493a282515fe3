/* SPDX-License-Identifier: Apache-2.0 */
/* What the client must know of a command. A command that is not listed is a write whose first
 * argument is a key, which is the safe assumption. */
#include <stdlib.h>
#include <strings.h>

#include "base/hash/hash_slot.h"
#include "base/units.h"
#include "db/number.h"
#include "db/redis/internal.h"

#define AFTER_STREAMS UINT8_MAX
#define READS_ALL (REDIS_READS | REDIS_ALL_KEYS)

struct row {
    char name[24];
    uint8_t traits;
    uint8_t key_index; /* 0: it has no key */
};

/* In the order of strcmp. */
/* clang-format off */
static const struct row rows[] = {
    {"acl", REDIS_LOCAL, 0}, {"asking", REDIS_STATEFUL, 0}, {"auth", REDIS_STATEFUL, 0},
    {"bgrewriteaof", REDIS_LOCAL, 0}, {"bgsave", REDIS_LOCAL, 0}, {"bitcount", REDIS_READS, 1},
    {"bitfield_ro", REDIS_READS, 1}, {"bitop", 0, 2}, {"bitpos", REDIS_READS, 1},
    {"blmove", REDIS_BLOCKS, 1}, {"blmpop", REDIS_BLOCKS, 3}, {"blpop", REDIS_BLOCKS, 1},
    {"brpop", REDIS_BLOCKS, 1}, {"brpoplpush", REDIS_BLOCKS, 1}, {"bzmpop", REDIS_BLOCKS, 3},
    {"bzpopmax", REDIS_BLOCKS, 1}, {"bzpopmin", REDIS_BLOCKS, 1}, {"client", REDIS_LOCAL, 0},
    {"cluster", REDIS_LOCAL, 0}, {"command", REDIS_READS, 0}, {"config", REDIS_LOCAL, 0},
    {"dbsize", READS_ALL, 0}, {"debug", REDIS_LOCAL, 0}, {"digest", REDIS_READS, 1},
    {"discard", REDIS_STATEFUL, 0},
    {"dump", REDIS_READS, 1}, {"echo", REDIS_READS, 0}, {"eval", REDIS_SCRIPT, 3},
    {"eval_ro", REDIS_READS, 3}, {"evalsha", REDIS_SCRIPT, 3}, {"evalsha_ro", REDIS_READS, 3},
    {"exec", REDIS_STATEFUL, 0}, {"exists", REDIS_READS, 1}, {"expiretime", REDIS_READS, 1},
    {"fcall", REDIS_SCRIPT, 3}, {"fcall_ro", REDIS_READS, 3},
    {"flushall", REDIS_ALL_KEYS, 0}, {"flushdb", REDIS_ALL_KEYS, 0},
    {"function", 0, 0}, {"geodist", REDIS_READS, 1}, {"geohash", REDIS_READS, 1},
    {"geopos", REDIS_READS, 1}, {"georadius_ro", REDIS_READS, 1},
    {"georadiusbymember_ro", REDIS_READS, 1}, {"geosearch", REDIS_READS, 1},
    {"get", REDIS_READS, 1}, {"getbit", REDIS_READS, 1}, {"getrange", REDIS_READS, 1},
    {"hello", REDIS_STATEFUL, 0}, {"hexists", REDIS_READS, 1}, {"hget", REDIS_READS, 1},
    {"hgetall", REDIS_READS, 1}, {"hkeys", REDIS_READS, 1}, {"hlen", REDIS_READS, 1},
    {"hmget", REDIS_READS, 1}, {"hrandfield", REDIS_READS, 1}, {"hscan", REDIS_READS, 1},
    {"hstrlen", REDIS_READS, 1}, {"hvals", REDIS_READS, 1}, {"info", REDIS_READS, 0},
    {"keys", READS_ALL, 0}, {"lastsave", REDIS_READS, 0}, {"latency", REDIS_LOCAL, 0},
    {"lcs", REDIS_READS, 1}, {"lindex", REDIS_READS, 1}, {"llen", REDIS_READS, 1}, {"lmpop", 0, 2},
    {"lpos", REDIS_READS, 1}, {"lrange", REDIS_READS, 1}, {"memory", REDIS_LOCAL, 0},
    {"mget", REDIS_READS, 1}, {"monitor", REDIS_STATEFUL, 0}, {"msetex", 0, 2},
    {"multi", REDIS_STATEFUL, 0},
    {"object", REDIS_READS, 2}, {"pexpiretime", REDIS_READS, 1}, {"pfcount", REDIS_READS, 1},
    {"ping", REDIS_READS, 0}, {"psubscribe", REDIS_STATEFUL, 0}, {"psync", REDIS_STATEFUL, 0},
    {"pttl", REDIS_READS, 1}, {"publish", REDIS_LOCAL | REDIS_PUBLISHES, 0},
    {"pubsub", REDIS_READS, 0},
    {"punsubscribe", REDIS_STATEFUL, 0}, {"quit", REDIS_STATEFUL, 0}, {"randomkey", READS_ALL, 0},
    {"readonly", REDIS_STATEFUL, 0}, {"readwrite", REDIS_STATEFUL, 0}, {"reset", REDIS_STATEFUL, 0},
    {"role", REDIS_READS, 0}, {"save", REDIS_LOCAL, 0}, {"scan", READS_ALL, 0},
    {"scard", REDIS_READS, 1}, {"script", 0, 0}, {"sdiff", REDIS_READS, 1},
    {"select", REDIS_STATEFUL, 0}, {"shutdown", REDIS_LOCAL, 0}, {"sinter", REDIS_READS, 1},
    {"sintercard", REDIS_READS, 2}, {"sismember", REDIS_READS, 1}, {"skein", REDIS_LOCAL, 0},
    {"slowlog", REDIS_LOCAL, 0}, {"smembers", REDIS_READS, 1}, {"smismember", REDIS_READS, 1},
    {"sort_ro", REDIS_READS, 1}, {"spublish", REDIS_LOCAL | REDIS_PUBLISHES, 1},
    {"srandmember", REDIS_READS, 1},
    {"sscan", REDIS_READS, 1}, {"ssubscribe", REDIS_STATEFUL, 0}, {"strlen", REDIS_READS, 1},
    {"subscribe", REDIS_STATEFUL, 0}, {"substr", REDIS_READS, 1}, {"sunion", REDIS_READS, 1},
    {"sunsubscribe", REDIS_STATEFUL, 0}, {"sync", REDIS_STATEFUL, 0}, {"time", REDIS_READS, 0},
    {"touch", REDIS_READS, 1}, {"ttl", REDIS_READS, 1}, {"type", REDIS_READS, 1},
    {"unsubscribe", REDIS_STATEFUL, 0}, {"unwatch", REDIS_STATEFUL, 0}, {"wait", REDIS_WAITS, 0},
    {"waitaof", REDIS_WAITS, 0},
    {"watch", REDIS_STATEFUL, 0}, {"xgroup", 0, 2}, {"xinfo", REDIS_READS, 2},
    {"xlen", REDIS_READS, 1}, {"xpending", REDIS_READS, 1}, {"xrange", REDIS_READS, 1},
    {"xread", REDIS_READS, AFTER_STREAMS}, {"xreadgroup", 0, AFTER_STREAMS},
    {"xrevrange", REDIS_READS, 1}, {"zcard", REDIS_READS, 1}, {"zcount", REDIS_READS, 1},
    {"zdiff", REDIS_READS, 2}, {"zinter", REDIS_READS, 2}, {"zintercard", REDIS_READS, 2},
    {"zlexcount", REDIS_READS, 1}, {"zmpop", 0, 2}, {"zmscore", REDIS_READS, 1},
    {"zrandmember", REDIS_READS, 1}, {"zrange", REDIS_READS, 1}, {"zrangebylex", REDIS_READS, 1},
    {"zrangebyscore", REDIS_READS, 1}, {"zrank", REDIS_READS, 1}, {"zrevrange", REDIS_READS, 1},
    {"zrevrangebylex", REDIS_READS, 1}, {"zrevrangebyscore", REDIS_READS, 1},
    {"zrevrank", REDIS_READS, 1}, {"zscan", REDIS_READS, 1}, {"zscore", REDIS_READS, 1},
    {"zunion", REDIS_READS, 2},
};
/* clang-format on */

static int
compare(const void *name, const void *row)
{
    return strcmp(name, ((const struct row *)row)->name);
}

static const struct row *
find(struct skein_redis_arg word)
{
    static const struct row write = {"", 0, 1};
    char name[sizeof(write.name)] = "";
    if (word.bytes >= sizeof(name))
        return &write;
    for (size_t i = 0; i < word.bytes; i++) {
        char c = ((const char *)word.data)[i];
        name[i] = (char)(c >= 'A' && c <= 'Z' ? c | 0x20 : c);
    }
    const struct row *row = bsearch(name, rows, BASE_COUNT_OF(rows), sizeof(rows[0]), compare);
    return row ? row : &write;
}

bool
redis_has_word(const struct skein_redis_step *step, size_t index, const char *word)
{
    return index < step->argc && step->argv[index].bytes == strlen(word) &&
           strncasecmp(step->argv[index].data, word, strlen(word)) == 0;
}

/* Finds an option of XREAD or XREADGROUP. The two names after GROUP are skipped, because a group or
 * a consumer may be named like an option. */
static size_t
index_of(const struct skein_redis_step *step, const char *word)
{
    size_t index = 1;
    while (index < step->argc && !redis_has_word(step, index, word))
        index += redis_has_word(step, index, "group") ? 3 : 1;
    return index;
}

/* The second half of the arguments after STREAMS are the IDs. "+" is the newest entry. */
static bool
reads_from_now(const struct skein_redis_step *step)
{
    size_t first = index_of(step, "streams") + 1;
    for (size_t i = first + (step->argc - first) / 2; first < step->argc && i < step->argc; i++)
        if (redis_has_word(step, i, "$") || redis_has_word(step, i, "+"))
            return true;
    return false;
}

/* Each primary of a cluster has its own functions and scripts. SCRIPT LOAD is left to scripts.c. */
static bool
changes_code(const struct skein_redis_step *step)
{
    if (redis_has_word(step, 1, "flush"))
        return true;
    return redis_has_word(step, 0, "function") &&
           (redis_has_word(step, 1, "load") || redis_has_word(step, 1, "delete") ||
            redis_has_word(step, 1, "restore"));
}

static unsigned
traits_of(const struct skein_redis_step *step)
{
    const struct row *row = find(step->argv[0]);
    if (row->key_index == AFTER_STREAMS && index_of(step, "block") < index_of(step, "streams"))
        return row->traits | REDIS_BLOCKS | (reads_from_now(step) ? REDIS_FROM_NOW : 0);
    if (row->traits == 0 && row->key_index == 0 && changes_code(step))
        return REDIS_ALL_KEYS;
    if (row->traits == REDIS_LOCAL &&
        ((redis_has_word(step, 0, "client") && redis_has_word(step, 1, "reply")) ||
         (redis_has_word(step, 0, "skein") && redis_has_word(step, 1, "read"))))
        return REDIS_STATEFUL;
    return row->traits;
}

int
redis_check(const struct skein_redis_step *step, struct skein_redis_reply *reply)
{
    if (step->argc == 0)
        return redis_fail(reply, -SKEIN_EINVALID, "the command is empty");
    unsigned traits = traits_of(step);
    if (traits & REDIS_STATEFUL)
        return redis_fail(reply, -SKEIN_EINVALID,
                          "%.*s would change a connection that fibers share; use the URL, the "
                          "options, skein_redis_exec or a subscriber",
                          (int)step->argv[0].bytes, (const char *)step->argv[0].data);
    return (int)traits;
}

uint64_t
redis_block_ns(const struct skein_redis_step *step)
{
    const struct row *row = find(step->argv[0]);
    size_t index = step->argc - 1;
    if (row->key_index == AFTER_STREAMS)
        index = index_of(step, "block") + 1;
    else if (redis_has_word(step, 0, "blmpop") || redis_has_word(step, 0, "bzmpop"))
        index = 1;
    char text[DB_NUMBER_BYTES] = "";
    if (index < step->argc && step->argv[index].bytes > 0 && step->argv[index].bytes < sizeof(text))
        memcpy(text, step->argv[index].data, step->argv[index].bytes);
    double timeout;
    if (!db_parse_real(text, &timeout))
        return SKEIN_NEVER;
    double block_ns = timeout * (double)(row->traits == REDIS_BLOCKS ? SECOND_NS : MS_NS);
    return block_ns >= 1 && block_ns < (double)INT64_MAX ? (uint64_t)block_ns : SKEIN_NEVER;
}

int
redis_key_slot(struct skein_redis_arg key)
{
    return (int)hash_slot(key.data, key.bytes);
}

int
redis_slot(const struct skein_redis_step *step)
{
    size_t index = find(step->argv[0])->key_index;
    if (index == AFTER_STREAMS)
        index = index_of(step, "streams") + 1;
    return index > 0 && index < step->argc ? redis_key_slot(step->argv[index]) : REDIS_NO_SLOT;
}
