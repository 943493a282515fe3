/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/command/docs.h"

#include <string.h>
#include <strings.h>

static const struct kv_doc string_docs[] = {
    {"append", "key value", "Append to a string."},
    {"decr", "key", "Subtract one from an integer."},
    {"decrby", "key decrement", "Subtract from an integer."},
    {"get", "key", "Get a string."},
    {"getdel", "key", "Get a string and delete it."},
    {"getex", "key [EX seconds|PX ms|EXAT unix-seconds|PXAT unix-ms|PERSIST]",
     "Get a string and change its expiry."},
    {"getrange", "key start end", "Get part of a string."},
    {"getset", "key value", "Replace a string and get the old one."},
    {"incr", "key", "Add one to an integer."},
    {"incrby", "key increment", "Add to an integer."},
    {"incrbyfloat", "key increment", "Add to a decimal number."},
    {"lcs", "key key [LEN] [IDX] [MINMATCHLEN length] [WITHMATCHLEN]",
     "Find the longest common subsequence."},
    {"mget", "key+", "Get several strings."},
    {"mset", "<key value>+", "Set several strings."},
    {"msetnx", "<key value>+", "Set several strings if none exists."},
    {"psetex", "key ms value", "Set a string that expires after milliseconds."},
    {"set",
     "key value [NX|XX|IFEQ old] [GET] [EX seconds|PX ms|EXAT unix-seconds|PXAT unix-ms|KEEPTTL]",
     "Set a string."},
    {"setex", "key seconds value", "Set a string that expires after seconds."},
    {"setnx", "key value", "Set a string unless it exists."},
    {"setrange", "key offset value", "Overwrite part of a string."},
    {"strlen", "key", "Get the length of a string."},
    {"substr", "key start end", "Get part of a string."},
};

static const struct kv_doc bitmap_docs[] = {
    {"bitcount", "key [start [end [BYTE|BIT]]]", "Count the set bits."},
    {"bitfield",
     "key [GET type offset|SET type offset value|INCRBY type offset increment|OVERFLOW mode]+",
     "Read and change integers of any width."},
    {"bitfield_ro", "key [GET type offset]+", "Read integers of any width."},
    {"bitop", "<AND|OR|XOR|NOT> destination key+", "Combine strings bit by bit."},
    {"bitpos", "key bit [start [end [BYTE|BIT]]]", "Find the first set or clear bit."},
    {"getbit", "key offset", "Get one bit."},
    {"setbit", "key offset value", "Set one bit."},
};

static const struct kv_doc generic_docs[] = {
    {"copy", "source destination [DB db] [REPLACE]", "Copy a key."},
    {"del", "key+", "Delete keys."},
    {"dump", "key", "Serialize a value for RESTORE."},
    {"exists", "key+", "Count the keys that exist."},
    {"expire", "key seconds [NX|XX|GT|LT]", "Let a key expire after seconds."},
    {"expireat", "key unix-seconds [NX|XX|GT|LT]", "Let a key expire at a time in seconds."},
    {"expiretime", "key", "Get a key's expiry in seconds."},
    {"keys", "pattern", "List the matching keys."},
    {"move", "key db", "Move a key to another database."},
    {"object", "<ENCODING|FREQ|IDLETIME|REFCOUNT> key", "Inspect how a key is stored."},
    {"persist", "key", "Remove a key's expiry."},
    {"pexpire", "key ms [NX|XX|GT|LT]", "Let a key expire after milliseconds."},
    {"pexpireat", "key unix-ms [NX|XX|GT|LT]", "Let a key expire at a time in milliseconds."},
    {"pexpiretime", "key", "Get a key's expiry in milliseconds."},
    {"pttl", "key", "Get the milliseconds until a key expires."},
    {"randomkey", "", "Get a random key."},
    {"rename", "key newkey", "Rename a key."},
    {"renamenx", "key newkey", "Rename a key unless the new one exists."},
    {"restore", "key ttl-ms payload [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ count]",
     "Create a key from what DUMP returned."},
    {"restore-asking", "key ttl-ms payload [REPLACE] [ABSTTL]",
     "RESTORE, as a Redis Cluster node sends it."},
    {"scan", "cursor [MATCH pattern] [COUNT count] [TYPE type]", "Iterate over the keys."},
    {"sort",
     "key [BY pattern] [LIMIT offset count] [GET pattern]+ [ASC|DESC] [ALPHA] [STORE destination]",
     "Sort a collection."},
    {"sort_ro", "key [BY pattern] [LIMIT offset count] [GET pattern]+ [ASC|DESC] [ALPHA]",
     "Sort a collection without storing."},
    {"touch", "key+", "Mark keys as used."},
    {"ttl", "key", "Get the seconds until a key expires."},
    {"type", "key", "Get a key's type."},
    {"unlink", "key+", "Delete keys."},
    {"wait", "replicas timeout-ms", "Count the replicas that have the writes."},
    {"waitaof", "local replicas timeout-ms", "Count the disks that have the writes."},
};

static const struct kv_doc hash_docs[] = {
    {"hdel", "key field+", "Delete fields."},
    {"hexists", "key field", "Check whether a field exists."},
    {"hexpire", "key seconds [NX|XX|GT|LT] FIELDS count field+",
     "Make fields expire after seconds."},
    {"hexpireat", "key unix-seconds [NX|XX|GT|LT] FIELDS count field+",
     "Make fields expire at a time in seconds."},
    {"hexpiretime", "key FIELDS count field+", "Get the expiry of fields in seconds."},
    {"hget", "key field", "Get a field's value."},
    {"hgetall", "key", "Get all fields and values."},
    {"hgetdel", "key FIELDS count field+", "Get fields and delete them."},
    {"hgetex", "key [EX seconds|PX ms|EXAT unix-seconds|PXAT unix-ms|PERSIST] FIELDS count field+",
     "Get fields and change their expiry."},
    {"hincrby", "key field increment", "Add to an integer field."},
    {"hincrbyfloat", "key field increment", "Add to a decimal field."},
    {"hkeys", "key", "List the fields."},
    {"hlen", "key", "Count the fields."},
    {"hmget", "key field+", "Get several values."},
    {"hmset", "key <field value>+", "Set fields."},
    {"hpersist", "key FIELDS count field+", "Remove the expiry of fields."},
    {"hpexpire", "key ms [NX|XX|GT|LT] FIELDS count field+",
     "Make fields expire after milliseconds."},
    {"hpexpireat", "key unix-ms [NX|XX|GT|LT] FIELDS count field+",
     "Make fields expire at a time in milliseconds."},
    {"hpexpiretime", "key FIELDS count field+", "Get the expiry of fields in milliseconds."},
    {"hpttl", "key FIELDS count field+", "Get the milliseconds until fields expire."},
    {"hrandfield", "key [count [WITHVALUES]]", "Get random fields."},
    {"hscan", "key cursor [MATCH pattern] [COUNT count] [NOVALUES]", "Iterate over the fields."},
    {"hset", "key <field value>+", "Set fields."},
    {"hsetex",
     "key [FNX|FXX] [EX seconds|PX ms|EXAT unix-seconds|PXAT unix-ms|KEEPTTL] FIELDS count "
     "<field value>+",
     "Set fields and their expiry."},
    {"hsetnx", "key field value", "Set a field unless it exists."},
    {"hstrlen", "key field", "Get the length of a value."},
    {"httl", "key FIELDS count field+", "Get the seconds until fields expire."},
    {"hvals", "key", "List the values."},
};

static const struct kv_doc list_docs[] = {
    {"blmove", "source destination <LEFT|RIGHT> <LEFT|RIGHT> timeout",
     "LMOVE, waiting for an element."},
    {"blmpop", "timeout numkeys key+ <LEFT|RIGHT> [COUNT count]", "LMPOP, waiting for an element."},
    {"blpop", "key+ timeout", "Pop the first element, waiting for one."},
    {"brpop", "key+ timeout", "Pop the last element, waiting for one."},
    {"brpoplpush", "source destination timeout", "RPOPLPUSH, waiting for an element."},
    {"lindex", "key index", "Get an element by index."},
    {"linsert", "key <BEFORE|AFTER> pivot element", "Insert next to another element."},
    {"llen", "key", "Count the elements."},
    {"lmove", "source destination <LEFT|RIGHT> <LEFT|RIGHT>", "Move an element to another list."},
    {"lmpop", "numkeys key+ <LEFT|RIGHT> [COUNT count]",
     "Pop from the first list that has elements."},
    {"lpop", "key [count]", "Pop the first elements."},
    {"lpos", "key element [RANK rank] [COUNT count] [MAXLEN length]",
     "Find the index of an element."},
    {"lpush", "key element+", "Add elements at the front."},
    {"lpushx", "key element+", "Add elements at the front of an existing list."},
    {"lrange", "key start stop", "Get a range of elements."},
    {"lrem", "key count element", "Remove equal elements."},
    {"lset", "key index element", "Replace an element by index."},
    {"ltrim", "key start stop", "Keep only a range of elements."},
    {"rpop", "key [count]", "Pop the last elements."},
    {"rpoplpush", "source destination", "Move the last element to the front of a list."},
    {"rpush", "key element+", "Add elements at the end."},
    {"rpushx", "key element+", "Add elements at the end of an existing list."},
};

static const struct kv_doc set_docs[] = {
    {"sadd", "key member+", "Add members."},
    {"scard", "key", "Count the members."},
    {"sdiff", "key+", "Subtract sets."},
    {"sdiffstore", "destination key+", "Store the difference of sets."},
    {"sinter", "key+", "Intersect sets."},
    {"sintercard", "numkeys key+ [LIMIT limit]", "Count the intersection of sets."},
    {"sinterstore", "destination key+", "Store the intersection of sets."},
    {"sismember", "key member", "Check one member."},
    {"smembers", "key", "List the members."},
    {"smismember", "key member+", "Check several members."},
    {"smove", "source destination member", "Move a member to another set."},
    {"spop", "key [count]", "Remove random members."},
    {"srandmember", "key [count]", "Get random members."},
    {"srem", "key member+", "Remove members."},
    {"sscan", "key cursor [MATCH pattern] [COUNT count]", "Iterate over the members."},
    {"sunion", "key+", "Unite sets."},
    {"sunionstore", "destination key+", "Store the union of sets."},
};

static const struct kv_doc sorted_set_docs[] = {
    {"bzmpop", "timeout numkeys key+ <MIN|MAX> [COUNT count]", "ZMPOP, waiting for a member."},
    {"bzpopmax", "key+ timeout", "Pop the highest member, waiting for one."},
    {"bzpopmin", "key+ timeout", "Pop the lowest member, waiting for one."},
    {"zadd", "key [NX|XX] [GT|LT] [CH] [INCR] <score member>+",
     "Add members or change their scores."},
    {"zcard", "key", "Count the members."},
    {"zcount", "key min max", "Count the members in a range of scores."},
    {"zdiff", "numkeys key+ [WITHSCORES]", "Subtract sorted sets."},
    {"zdiffstore", "destination numkeys key+", "Store the difference of sorted sets."},
    {"zincrby", "key increment member", "Add to a score."},
    {"zinter", "numkeys key+ [WEIGHTS weight+] [AGGREGATE <SUM|MIN|MAX>] [WITHSCORES]",
     "Intersect sorted sets."},
    {"zintercard", "numkeys key+ [LIMIT limit]", "Count the intersection of sorted sets."},
    {"zinterstore", "destination numkeys key+ [WEIGHTS weight+] [AGGREGATE <SUM|MIN|MAX>]",
     "Store the intersection of sorted sets."},
    {"zlexcount", "key min max", "Count the members in a range of names."},
    {"zmpop", "numkeys key+ <MIN|MAX> [COUNT count]",
     "Pop from the first sorted set that has members."},
    {"zmscore", "key member+", "Get several scores."},
    {"zpopmax", "key [count]", "Pop the highest members."},
    {"zpopmin", "key [count]", "Pop the lowest members."},
    {"zrandmember", "key [count [WITHSCORES]]", "Get random members."},
    {"zrange", "key start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count] [WITHSCORES]",
     "Get a range of members."},
    {"zrangebylex", "key min max [LIMIT offset count]", "Get a range by name."},
    {"zrangebyscore", "key min max [WITHSCORES] [LIMIT offset count]", "Get a range by score."},
    {"zrangestore", "destination source min max [BYSCORE|BYLEX] [REV] [LIMIT offset count]",
     "Store a range of members."},
    {"zrank", "key member [WITHSCORE]", "Get a member's rank from the lowest."},
    {"zrem", "key member+", "Remove members."},
    {"zremrangebylex", "key min max", "Remove a range by name."},
    {"zremrangebyrank", "key start stop", "Remove a range by rank."},
    {"zremrangebyscore", "key min max", "Remove a range by score."},
    {"zrevrange", "key start stop [WITHSCORES]", "Get a range by rank, highest first."},
    {"zrevrangebylex", "key max min [LIMIT offset count]", "Get a range by name, highest first."},
    {"zrevrangebyscore", "key max min [WITHSCORES] [LIMIT offset count]",
     "Get a range by score, highest first."},
    {"zrevrank", "key member [WITHSCORE]", "Get a member's rank from the highest."},
    {"zscan", "key cursor [MATCH pattern] [COUNT count] [NOSCORES]", "Iterate over the members."},
    {"zscore", "key member", "Get a score."},
    {"zunion", "numkeys key+ [WEIGHTS weight+] [AGGREGATE <SUM|MIN|MAX>] [WITHSCORES]",
     "Unite sorted sets."},
    {"zunionstore", "destination numkeys key+ [WEIGHTS weight+] [AGGREGATE <SUM|MIN|MAX>]",
     "Store the union of sorted sets."},
};

static const struct kv_doc stream_docs[] = {
    {"xack", "key group id+", "Acknowledge entries."},
    {"xadd",
     "key [NOMKSTREAM] [<MAXLEN|MINID> [=|~] threshold [LIMIT count]] <*|id> <field value>+",
     "Append an entry."},
    {"xautoclaim", "key group consumer min-idle-ms start [COUNT count] [JUSTID]",
     "Take over idle pending entries."},
    {"xclaim",
     "key group consumer min-idle-ms id+ [IDLE ms] [TIME unix-ms] [RETRYCOUNT count] [FORCE] "
     "[JUSTID] [LASTID id]",
     "Take over pending entries by ID."},
    {"xdel", "key id+", "Delete entries."},
    {"xgroup", "<CREATE|SETID|DESTROY|CREATECONSUMER|DELCONSUMER> key group [arg]+",
     "Manage consumer groups."},
    {"xinfo", "<STREAM|GROUPS|CONSUMERS> key [arg]+", "Describe a stream or its groups."},
    {"xlen", "key", "Count the entries."},
    {"xpending", "key group [[IDLE ms] start end count [consumer]]",
     "List the unacknowledged entries."},
    {"xrange", "key start end [COUNT count]", "Get a range of entries."},
    {"xread", "[COUNT count] [BLOCK ms] STREAMS key+ id+", "Read the entries after an ID."},
    {"xreadgroup", "GROUP group consumer [COUNT count] [BLOCK ms] [NOACK] STREAMS key+ id+",
     "Read entries as a consumer of a group."},
    {"xrevrange", "key end start [COUNT count]", "Get a range of entries, newest first."},
    {"xsetid", "key id [ENTRIESADDED count] [MAXDELETEDID id]", "Set the last ID."},
    {"xtrim", "key <MAXLEN|MINID> [=|~] threshold [LIMIT count]", "Delete the oldest entries."},
};

static const struct kv_doc hyperloglog_docs[] = {
    {"pfadd", "key [element]+", "Add elements to an estimate."},
    {"pfcount", "key+", "Estimate the distinct elements."},
    {"pfmerge", "destination [source]+", "Merge estimates."},
};

static const struct kv_doc geo_docs[] = {
    {"geoadd", "key [NX|XX] [CH] <longitude latitude member>+", "Add places."},
    {"geodist", "key member member [M|KM|FT|MI]", "Get the distance between two places."},
    {"geohash", "key [member]+", "Get places as geohashes."},
    {"geopos", "key [member]+", "Get the coordinates of places."},
    {"georadius", "key longitude latitude radius <M|KM|FT|MI> [option]+",
     "Find places around a point."},
    {"georadius_ro", "key longitude latitude radius <M|KM|FT|MI> [option]+",
     "GEORADIUS without storing."},
    {"georadiusbymember", "key member radius <M|KM|FT|MI> [option]+",
     "Find places around a place."},
    {"georadiusbymember_ro", "key member radius <M|KM|FT|MI> [option]+",
     "GEORADIUSBYMEMBER without storing."},
    {"geosearch",
     "key <FROMMEMBER member|FROMLONLAT longitude latitude> <BYRADIUS radius unit|BYBOX width "
     "height unit> [ASC|DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]",
     "Find places in a circle or box."},
    {"geosearchstore",
     "destination source <FROMMEMBER member|FROMLONLAT longitude latitude> <BYRADIUS radius "
     "unit|BYBOX width height unit> [ASC|DESC] [COUNT count [ANY]] [STOREDIST]",
     "Store the places in a circle or box."},
};

static const struct kv_doc pubsub_docs[] = {
    {"psubscribe", "pattern+", "Subscribe to the matching channels."},
    {"publish", "channel message", "Send a message to the subscribers on all nodes."},
    {"pubsub", "<CHANNELS|NUMPAT|NUMSUB|SHARDCHANNELS|SHARDNUMSUB> [arg]+",
     "Describe this node's subscriptions."},
    {"punsubscribe", "[pattern]+", "Unsubscribe from patterns."},
    {"spublish", "shardchannel message", "Send a message on a shard channel."},
    {"ssubscribe", "shardchannel+", "Subscribe to shard channels."},
    {"subscribe", "channel+", "Subscribe to channels."},
    {"sunsubscribe", "[shardchannel]+", "Unsubscribe from shard channels."},
    {"unsubscribe", "[channel]+", "Unsubscribe from channels."},
};

static const struct kv_doc scripting_docs[] = {
    {"eval", "script numkeys [key]+ [arg]+", "Run a Lua script."},
    {"eval_ro", "script numkeys [key]+ [arg]+", "Run a Lua script that only reads."},
    {"evalsha", "sha1 numkeys [key]+ [arg]+", "Run a cached script."},
    {"evalsha_ro", "sha1 numkeys [key]+ [arg]+", "Run a cached script that only reads."},
    {"fcall", "function numkeys [key]+ [arg]+", "Call a function."},
    {"fcall_ro", "function numkeys [key]+ [arg]+", "Call a function that only reads."},
    {"function", "<LOAD|LIST|DELETE|FLUSH|DUMP|RESTORE|STATS> [arg]+",
     "Manage libraries of functions."},
    {"script", "<LOAD|EXISTS|FLUSH> [arg]+", "Manage this node's cached scripts."},
};

static const struct kv_doc transactions_docs[] = {
    {"discard", "", "Abandon the transaction."},
    {"exec", "", "Execute the transaction."},
    {"multi", "", "Begin a transaction."},
    {"unwatch", "", "Stop watching keys."},
    {"watch", "key+", "Make EXEC fail if a key changes."},
};

static const struct kv_doc connection_docs[] = {
    {"auth", "[username] password", "Authenticate."},
    {"client",
     "<ID|INFO|LIST|KILL|REPLY|UNBLOCK|PAUSE|UNPAUSE|GETNAME|SETNAME|SETINFO|TRACKING|CACHING> "
     "[arg]+",
     "Manage connections."},
    {"echo", "message", "Return the message."},
    {"hello", "[protocol [AUTH username password] [SETNAME name]]", "Choose the protocol version."},
    {"ping", "[message]", "Check the connection."},
    {"quit", "", "Close the connection."},
    {"reset", "", "Make the connection like a new one."},
    {"select", "db", "Choose the database."},
};

static const struct kv_doc cluster_docs[] = {
    {"asking", "", "Serve the next command here, without redirection."},
    {"cluster", "<INFO|NODES|SLOTS|SHARDS|KEYSLOT|MYID> [arg]+",
     "Describe the cluster to cluster clients."},
    {"readonly", "", "Accepted for cluster clients."},
    {"readwrite", "", "Accepted for cluster clients."},
};

static const struct kv_doc server_docs[] = {
    {"acl", "<WHOAMI|USERS|LIST|GETUSER|CAT|DRYRUN|GENPASS|LOG> [arg]+", "Describe the users."},
    {"command", "[COUNT|DOCS|GETKEYS|GETKEYSANDFLAGS|INFO|LIST] [arg]+", "Describe the commands."},
    {"config", "<GET|SET|RESETSTAT> [arg]+", "Read or change this node's settings."},
    {"dbsize", "", "Count the keys of the database."},
    {"flushall", "[ASYNC|SYNC]", "Delete the keys of all databases."},
    {"flushdb", "[ASYNC|SYNC]", "Delete the keys of the database."},
    {"info", "[section]+", "Get this node's statistics."},
    {"lastsave", "", "Get the time up to which acknowledged writes are on disk."},
    {"latency", "<LATEST|HISTORY|RESET> [event]+", "Read when commands were slow."},
    {"memory", "USAGE key [SAMPLES count]", "Estimate the memory of a key."},
    {"module", "LIST", "Report that there are no modules."},
    {"monitor", "", "Stream the commands of this node's clients."},
    {"replconf", "[option value]+", "Prepare a connection for SYNC."},
    {"role", "", "Report that this node takes writes."},
    {"save", "", "Write a checkpoint of this node, and wait for it."},
    {"sentinel", "subcommand [arg]+", "Tell clients of Redis Sentinel where to connect."},
    {"skein", "subcommand [arg]+", "Manage the cluster, sessions and read levels."},
    {"slowlog", "<GET|LEN|RESET> [count]", "Read the slowest recent commands."},
    {"swapdb", "db db", "Exchange two databases."},
    {"sync", "", "Send an RDB file, for redis-cli --rdb."},
    {"time", "", "Get this node's time."},
};

#define GROUP(NAME, CATEGORY, DOCS)               \
    {                                             \
        NAME, CATEGORY, DOCS, BASE_COUNT_OF(DOCS) \
    }
static const struct group {
    const char *name, *category;
    const struct kv_doc *docs;
    size_t count;
} groups[] = {
    GROUP("string", "string", string_docs),
    GROUP("bitmap", "bitmap", bitmap_docs),
    GROUP("generic", "keyspace", generic_docs),
    GROUP("hash", "hash", hash_docs),
    GROUP("list", "list", list_docs),
    GROUP("set", "set", set_docs),
    GROUP("sorted-set", "sortedset", sorted_set_docs),
    GROUP("stream", "stream", stream_docs),
    GROUP("hyperloglog", "hyperloglog", hyperloglog_docs),
    GROUP("geo", "geo", geo_docs),
    GROUP("pubsub", "pubsub", pubsub_docs),
    GROUP("scripting", "scripting", scripting_docs),
    GROUP("transactions", "transaction", transactions_docs),
    GROUP("connection", "connection", connection_docs),
    GROUP("cluster", "connection", cluster_docs),
    GROUP("server", "", server_docs),
};

const char *const kv_category_names[KV_CATEGORY_COUNT] = {
    "keyspace", "read",   "write",       "set",       "sortedset",  "list",        "hash",
    "string",   "bitmap", "hyperloglog", "geo",       "stream",     "pubsub",      "admin",
    "fast",     "slow",   "blocking",    "dangerous", "connection", "transaction", "scripting"};

static const struct kv_doc *
find(const struct kv_command *command, const struct group **out_group)
{
    for (const struct group *group = groups; group < groups + BASE_COUNT_OF(groups); group++) {
        for (size_t i = 0; i < group->count; i++) {
            if (strcmp(group->docs[i].name, command->name) != 0)
                continue;
            *out_group = group;
            return &group->docs[i];
        }
    }
    return NULL;
}

const struct kv_doc *
kv_doc_find(const struct kv_command *command, const char **out_group)
{
    const struct group *group = NULL;
    const struct kv_doc *doc = find(command, &group);
    *out_group = group ? group->name : NULL;
    return doc;
}

int
kv_category_find(struct kv_arg name)
{
    for (unsigned i = 0; i < KV_CATEGORY_COUNT; i++)
        if (name.count == strlen(kv_category_names[i]) &&
            strncasecmp(kv_category_names[i], (const char *)name.data, name.count) == 0)
            return (int)i;
    return -1;
}

static uint32_t
bit_of(const char *category)
{
    int index = kv_category_find((struct kv_arg){(const uint8_t *)category, strlen(category)});
    return index < 0 ? 0 : UINT32_C(1) << index;
}

uint32_t
kv_command_categories(const struct kv_command *command)
{
    const struct group *group = NULL;
    const char *flags = command->flags;
    bool writes = strstr(flags, "write") != NULL;
    uint32_t bits = find(command, &group) ? bit_of(group->category) : 0;
    bits |= bit_of(strstr(flags, "fast") ? "fast" : "slow");
    bits |= writes ? bit_of("write") : strstr(flags, "readonly") ? bit_of("read") : 0;
    bits |= strstr(flags, "blocking") ? bit_of("blocking") : 0;
    /* A write without keys, such as FLUSHALL, needs an admin's rights. */
    if (strstr(flags, "admin") || (writes && !command->first_key && !strstr(flags, "movablekeys")))
        bits |= bit_of("admin") | bit_of("dangerous");
    return bits;
}
