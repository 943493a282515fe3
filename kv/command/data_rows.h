/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The commands that the state machine executes, in alphabetical order. A new command is a row here
 * and a function KV_EXEC_COMMAND(function) in kv/machine/exec.
 *
 *   ROW(name, function, arity, READ or WRITE, flags, keys, group, syntax, summary, fields...)
 *
 * struct kv_command explains the columns and the optional fields, and row_words.h has the short
 * names. The includer defines ROW.
 */
/* clang-format off */
ROW("append", append, 3, WRITE, F_WRITE | F_DENYOOM | F_FAST, ONE, STRING, "key value",
    "Append to a string.", .uses = {RW | INSERT}, .reach = KV_REACH_EDIT, .brief = true)
ROW("bitcount", bitcount, -2, READ, F_READONLY, ONE, BITMAP, "key [start [end [BYTE|BIT]]]",
    "Count the set bits.", .revised = 6, .reach = KV_REACH_WHOLE)
ROW("bitfield", bitfield, -2, WRITE, F_WRITE | F_DENYOOM, ONE, BITMAP,
    "key [GET type offset|SET type offset value|INCRBY type offset increment|OVERFLOW mode]+",
    "Read and change integers of any width.", .edition = 3, .reach = KV_REACH_EDIT, .revised = 6,
    .growth = KV_GROWS_UNKNOWN, .special = KV_SPECIAL_BITFIELD)
ROW("bitfield_ro", bitfield, -2, READ, F_READONLY | F_FAST, ONE, BITMAP, "key [GET type offset]+",
    "Read integers of any width.", .edition = 3, .special = KV_SPECIAL_BITFIELD)
ROW("bitop", bitop, -4, WRITE, F_WRITE | F_DENYOOM, FROM_SECOND, BITMAP,
    "<AND|OR|XOR|NOT|DIFF|DIFF1|ANDOR|ONE> destination key+", "Combine strings bit by bit.",
    .edition = 3,
    .uses = {OW | UPDATE, RO | ACCESS}, .reach = KV_REACH_WHOLE, .has_new_options = true,
    .revised = 8, .growth = KV_GROWS_UNKNOWN, .special = KV_SPECIAL_BITOP)
ROW("bitpos", bitpos, -3, READ, F_READONLY, ONE, BITMAP, "key bit [start [end [BYTE|BIT]]]",
    "Find the first set or clear bit.", .edition = 3, .reach = KV_REACH_WHOLE, .revised = 6)
ROW("blmove", lmove, 6, WRITE, F_WRITE | F_DENYOOM | F_BLOCKING, TWO, LIST,
    "source destination <LEFT|RIGHT> <LEFT|RIGHT> timeout", "LMOVE, waiting for an element.",
    .edition = 3, .blocks = KV_BLOCKS_MOVE, .uses = {RW | ACCESS | DELETE, RW | INSERT},
    .wakes = true, .takes = true)
ROW("blmpop", blmpop, -5, WRITE, F_WRITE | F_BLOCKING | F_MOVABLEKEYS, NO_KEYS, LIST,
    "timeout numkeys key+ <LEFT|RIGHT> [COUNT count]", "LMPOP, waiting for an element.",
    .edition = 3, .find_keys = kv_keys_counted_second, .blocks = KV_BLOCKS_POP,
    .uses = {RW | ACCESS | DELETE}, .reach = KV_REACH_COUNTED, .takes = true)
ROW("blpop", blpop, -3, WRITE, F_WRITE | F_BLOCKING, ALL_BUT_LAST, LIST, "key+ timeout",
    "Pop the first element, waiting for one.", .edition = 3, .blocks = KV_BLOCKS_POP,
    .uses = {RW | ACCESS | DELETE}, .takes = true)
ROW("brpop", brpop, -3, WRITE, F_WRITE | F_BLOCKING, ALL_BUT_LAST, LIST, "key+ timeout",
    "Pop the last element, waiting for one.", .edition = 3, .blocks = KV_BLOCKS_POP,
    .uses = {RW | ACCESS | DELETE}, .takes = true)
ROW("brpoplpush", rpoplpush, 4, WRITE, F_WRITE | F_DENYOOM | F_BLOCKING, TWO, LIST,
    "source destination timeout", "RPOPLPUSH, waiting for an element.", .edition = 3,
    .blocks = KV_BLOCKS_MOVE, .uses = {RW | ACCESS | DELETE, RW | INSERT}, .wakes = true,
    .takes = true)
ROW("bzmpop", bzmpop, -5, WRITE, F_WRITE | F_BLOCKING | F_MOVABLEKEYS, NO_KEYS, SORTED_SET,
    "timeout numkeys key+ <MIN|MAX> [COUNT count]", "ZMPOP, waiting for a member.", .edition = 3,
    .find_keys = kv_keys_counted_second, .blocks = KV_BLOCKS_ZPOP, .uses = {RW | ACCESS | DELETE},
    .reach = KV_REACH_COUNTED, .takes = true)
ROW("bzpopmax", bzpopmax, -3, WRITE, F_WRITE | F_BLOCKING | F_FAST, ALL_BUT_LAST, SORTED_SET,
    "key+ timeout", "Pop the highest member, waiting for one.", .edition = 3,
    .blocks = KV_BLOCKS_ZPOP, .uses = {RW | ACCESS | DELETE}, .takes = true)
ROW("bzpopmin", bzpopmin, -3, WRITE, F_WRITE | F_BLOCKING | F_FAST, ALL_BUT_LAST, SORTED_SET,
    "key+ timeout", "Pop the lowest member, waiting for one.", .edition = 3,
    .blocks = KV_BLOCKS_ZPOP, .uses = {RW | ACCESS | DELETE}, .takes = true)
ROW("copy", copy, -3, WRITE, F_WRITE | F_DENYOOM, TWO, GENERIC,
    "source destination [DB db] [REPLACE]", "Copy a key.", .uses = {RO | ACCESS, OW | UPDATE},
    .reach = KV_REACH_WHOLE, .has_new_options = true, .growth = KV_GROWS_UNKNOWN, .wakes = true,
    .special = KV_SPECIAL_COPY)
ROW("dbsize", dbsize, 1, READ, F_READONLY | F_FAST, NO_KEYS, SERVER, "",
    "Count the keys of the database.", .scatter = KV_SCATTER_SUM, .categories = KEYSPACE,
    .reach = KV_REACH_EXPIRED)
ROW("decr", decr, 2, WRITE, F_WRITE | F_DENYOOM | F_FAST, ONE, STRING, "key",
    "Subtract one from an integer.", .brief = true)
ROW("decrby", decrby, 3, WRITE, F_WRITE | F_DENYOOM | F_FAST, ONE, STRING, "key decrement",
    "Subtract from an integer.", .brief = true)
ROW("del", del, -2, WRITE, F_WRITE, ALL, GENERIC, "key+", "Delete keys.", .scatter = KV_SCATTER_SUM,
    .uses = {RM | DELETE}, .brief = true)
ROW("delex", delex, -2, WRITE, F_WRITE | F_FAST, ONE, STRING,
    "key [IFEQ old|IFNE old|IFDEQ digest|IFDNE digest]", "Delete a key, depending on its value.",
    .edition = 6, .uses = {RW | ACCESS | DELETE}, .reach = KV_REACH_STRING, .brief = true)
ROW("delifeq", delifeq, 3, WRITE, F_WRITE | F_FAST, ONE, STRING, "key old",
    "Delete a key if it has this value.", .edition = 6, .uses = {RW | ACCESS | DELETE},
    .brief = true)
ROW("digest", digest, 2, READ, F_READONLY | F_FAST, ONE, STRING, "key",
    "Get the hash of a string, for IFDEQ and IFDNE.", .edition = 6, .reach = KV_REACH_STRING)
ROW("dump", dump, 2, READ, F_READONLY, ONE, GENERIC, "key", "Serialize a value for RESTORE.",
    .edition = 3, .reach = KV_REACH_WHOLE)
ROW("eval", eval, -3, WRITE, F_NOSCRIPT | F_STALE | F_NO_MANDATORY_KEYS | F_MOVABLEKEYS, NO_KEYS,
    SCRIPTING, "script numkeys [key]+ [arg]+", "Run a Lua script.", .counts_keys = true,
    .script = true, .categories = READ_ONLY, .caches_script = true)
ROW("eval_ro", eval, -3, READ,
    F_READONLY | F_NOSCRIPT | F_STALE | F_NO_MANDATORY_KEYS | F_MOVABLEKEYS, NO_KEYS, SCRIPTING,
    "script numkeys [key]+ [arg]+", "Run a Lua script that only reads.", .counts_keys = true,
    .script = true, .caches_script = true)
ROW("exists", exists, -2, READ, F_READONLY | F_FAST, ALL, GENERIC, "key+",
    "Count the keys that exist.", .scatter = KV_SCATTER_SUM, .uses = {RO})
ROW("expire", expire, -3, WRITE, F_WRITE | F_FAST, ONE, GENERIC, "key seconds [NX|XX|GT|LT]",
    "Let a key expire after seconds.", .uses = {RW | UPDATE}, .reach = KV_REACH_EDIT, .brief = true)
ROW("expireat", expireat, -3, WRITE, F_WRITE | F_FAST, ONE, GENERIC,
    "key unix-seconds [NX|XX|GT|LT]", "Let a key expire at a time in seconds.",
    .uses = {RW | UPDATE}, .reach = KV_REACH_EDIT, .brief = true, .expires = KV_EXPIRES_AT_SECONDS)
ROW("expiretime", expiretime, 2, READ, F_READONLY | F_FAST, ONE, GENERIC, "key",
    "Get a key's expiry in seconds.")
ROW("fcall", fcall, -3, WRITE, F_NOSCRIPT | F_STALE | F_NO_MANDATORY_KEYS | F_MOVABLEKEYS, NO_KEYS,
    SCRIPTING, "function numkeys [key]+ [arg]+", "Call a function.", .edition = 3,
    .counts_keys = true, .script = true, .categories = READ_ONLY, .special = KV_SPECIAL_FCALL)
ROW("fcall_ro", fcall, -3, READ,
    F_READONLY | F_NOSCRIPT | F_STALE | F_NO_MANDATORY_KEYS | F_MOVABLEKEYS, NO_KEYS, SCRIPTING,
    "function numkeys [key]+ [arg]+", "Call a function that only reads.", .edition = 3,
    .counts_keys = true, .script = true, .special = KV_SPECIAL_FCALL)
ROW("flushall", flushall, -1, WRITE, F_WRITE, NO_KEYS, SERVER, "[ASYNC|SYNC]",
    "Delete the keys of all databases.", .scatter = KV_SCATTER_OK,
    .categories = DANGEROUS | WRITES_ALL | AUDITED | KEYSPACE, .special = KV_SPECIAL_FLUSHALL)
ROW("flushdb", flushdb, -1, WRITE, F_WRITE, NO_KEYS, SERVER, "[ASYNC|SYNC]",
    "Delete the keys of the database.", .scatter = KV_SCATTER_OK,
    .categories = DANGEROUS | WRITES_ALL | AUDITED | KEYSPACE, .special = KV_SPECIAL_FLUSHDB)
ROW("function", function, -2, WRITE, F_WRITE | F_NOSCRIPT, NO_KEYS, SCRIPTING,
    "<LOAD|LIST|DELETE|FLUSH|DUMP|RESTORE|STATS|KILL> [arg]+", "Manage libraries of functions.",
    .scatter = KV_SCATTER_ANY, .edition = 3, .script = true, .categories = EVERYTHING,
    .manages_functions = true,
    SUBCOMMANDS({"dump/2 help/2 list stats/2", READ_ONLY},
                {"delete/3 flush load/-3 restore/-3", WRITE | EVERYTHING},
                {"kill/2", ADMIN_ONLY}),
    .revised = 5)
ROW("geoadd", geoadd, -5, WRITE, F_WRITE | F_DENYOOM, ONE, GEO,
    "key [NX|XX] [CH] <longitude latitude member>+", "Add places.", .edition = 3,
    .uses = {RW | UPDATE}, .brief = true, .wakes = true)
ROW("geodist", geodist, -4, READ, F_READONLY, ONE, GEO, "key member member [M|KM|FT|MI]",
    "Get the distance between two places.", .edition = 3)
ROW("geohash", geohash, -2, READ, F_READONLY, ONE, GEO, "key [member]+", "Get places as geohashes.",
    .edition = 3)
ROW("geopos", geopos, -2, READ, F_READONLY, ONE, GEO, "key [member]+",
    "Get the coordinates of places.", .edition = 3)
ROW("georadius", georadius, -6, WRITE, F_WRITE | F_DENYOOM | F_MOVABLEKEYS, ONE, GEO,
    "key longitude latitude radius <M|KM|FT|MI> [option]+", "Find places around a point.",
    .edition = 3, .find_keys = kv_keys_georadius, .uses = {RO | ACCESS, OW | UPDATE},
    .reach = KV_REACH_WHOLE, .growth = KV_GROWS_UNKNOWN, .wakes = true)
ROW("georadius_ro", georadius, -6, READ, F_READONLY, ONE, GEO,
    "key longitude latitude radius <M|KM|FT|MI> [option]+", "GEORADIUS without storing.",
    .edition = 3, .reach = KV_REACH_WHOLE, .growth = KV_GROWS_UNKNOWN)
ROW("georadiusbymember", georadiusbymember, -5, WRITE, F_WRITE | F_DENYOOM | F_MOVABLEKEYS, ONE,
    GEO, "key member radius <M|KM|FT|MI> [option]+", "Find places around a place.", .edition = 3,
    .find_keys = kv_keys_georadius, .uses = {RO | ACCESS, OW | UPDATE}, .reach = KV_REACH_WHOLE,
    .growth = KV_GROWS_UNKNOWN, .wakes = true)
ROW("georadiusbymember_ro", georadiusbymember, -5, READ, F_READONLY, ONE, GEO,
    "key member radius <M|KM|FT|MI> [option]+", "GEORADIUSBYMEMBER without storing.", .edition = 3,
    .reach = KV_REACH_WHOLE, .growth = KV_GROWS_UNKNOWN)
ROW("geosearch", geosearch, -7, READ, F_READONLY, ONE, GEO,
    "key <FROMMEMBER member|FROMLONLAT longitude latitude> <BYRADIUS radius unit|BYBOX width "
    "height unit> [ASC|DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]",
    "Find places in a circle or box.", .edition = 3, .reach = KV_REACH_WHOLE,
    .growth = KV_GROWS_UNKNOWN)
ROW("geosearchstore", geosearch, -8, WRITE, F_WRITE | F_DENYOOM, TWO, GEO,
    "destination source <FROMMEMBER member|FROMLONLAT longitude latitude> <BYRADIUS radius "
    "unit|BYBOX width height unit> [ASC|DESC] [COUNT count [ANY]] [STOREDIST]",
    "Store the places in a circle or box.", .edition = 3, .uses = {OW | UPDATE, RO | ACCESS},
    .reach = KV_REACH_WHOLE, .growth = KV_GROWS_UNKNOWN, .wakes = true)
ROW("get", get, 2, READ, F_READONLY | F_FAST, ONE, STRING, "key", "Get a string.")
ROW("getbit", getbit, 3, READ, F_READONLY | F_FAST, ONE, BITMAP, "key offset", "Get one bit.")
ROW("getdel", getdel, 2, WRITE, F_WRITE | F_FAST, ONE, STRING, "key", "Get a string and delete it.",
    .uses = {RW | ACCESS | DELETE}, .takes = true)
ROW("getex", getex, -2, WRITE, F_WRITE | F_FAST, ONE, STRING,
    "key [EX seconds|PX ms|EXAT unix-seconds|PXAT unix-ms|PERSIST]",
    "Get a string and change its expiry.", .special = KV_SPECIAL_GETEX,
    .expires = KV_EXPIRES_AFTER_KEY)
ROW("getrange", getrange, 4, READ, F_READONLY, ONE, STRING, "key start end",
    "Get part of a string.")
ROW("getset", getset, 3, WRITE, F_WRITE | F_DENYOOM | F_FAST, ONE, STRING, "key value",
    "Replace a string and get the old one.")
ROW("hdel", hdel, -3, WRITE, F_WRITE | F_FAST, ONE, HASH, "key field+", "Delete fields.",
    .edition = 3, .uses = {RW | DELETE}, .brief = true, .noop = KV_NOOP_IF_ABSENT)
ROW("hexists", hexists, 3, READ, F_READONLY | F_FAST, ONE, HASH, "key field",
    "Check whether a field exists.", .edition = 3, .uses = {RO})
ROW("hexpire", hexpire, -6, WRITE, F_WRITE | F_FAST, ONE, HASH,
    "key seconds [NX|XX|GT|LT] FIELDS count field+", "Make fields expire after seconds.",
    .edition = 5, .uses = {RW | UPDATE}, .has_new_options = true)
ROW("hexpireat", hexpireat, -6, WRITE, F_WRITE | F_FAST, ONE, HASH,
    "key unix-seconds [NX|XX|GT|LT] FIELDS count field+",
    "Make fields expire at a time in seconds.", .edition = 5, .uses = {RW | UPDATE},
    .has_new_options = true, .expires = KV_EXPIRES_AT_SECONDS)
ROW("hexpiretime", hexpiretime, -5, READ, F_READONLY | F_FAST, ONE, HASH, "key FIELDS count field+",
    "Get the expiry of fields in seconds.", .edition = 5)
ROW("hget", hget, 3, READ, F_READONLY | F_FAST, ONE, HASH, "key field", "Get a field's value.",
    .edition = 3, .replies = KV_REPLIES_FIELDS)
ROW("hgetall", hgetall, 2, READ, F_READONLY, ONE, HASH, "key", "Get all fields and values.",
    .edition = 3, .reach = KV_REACH_WHOLE)
ROW("hgetdel", hgetdel, -5, WRITE, F_WRITE | F_FAST, ONE, HASH, "key FIELDS count field+",
    "Get fields and delete them.", .edition = 5, .takes = true)
ROW("hgetex", hgetex, -5, WRITE, F_WRITE | F_FAST, ONE, HASH,
    "key [EX seconds|PX ms|EXAT unix-seconds|PXAT unix-ms|PERSIST] FIELDS count field+",
    "Get fields and change their expiry.", .edition = 5, .has_new_options = true,
    .expires = KV_EXPIRES_AFTER_KEY)
ROW("hincrby", hincrby, 4, WRITE, F_WRITE | F_DENYOOM | F_FAST, ONE, HASH, "key field increment",
    "Add to an integer field.", .edition = 3, .brief = true)
ROW("hincrbyfloat", hincrbyfloat, 4, WRITE, F_WRITE | F_DENYOOM | F_FAST, ONE, HASH,
    "key field increment", "Add to a decimal field.", .edition = 3, .revised = 5)
ROW("hkeys", hkeys, 2, READ, F_READONLY, ONE, HASH, "key", "List the fields.", .edition = 3,
    .reach = KV_REACH_WHOLE)
ROW("hlen", hlen, 2, READ, F_READONLY | F_FAST, ONE, HASH, "key", "Count the fields.", .edition = 3,
    .uses = {RO})
ROW("hmget", hmget, -3, READ, F_READONLY | F_FAST, ONE, HASH, "key field+", "Get several values.",
    .edition = 3, .replies = KV_REPLIES_FIELDS)
ROW("hmset", hmset, -4, WRITE, F_WRITE | F_DENYOOM | F_FAST, ONE, HASH, "key <field value>+",
    "Set fields.", .edition = 3, .uses = {RW | UPDATE}, .brief = true)
ROW("hpersist", hpersist, -5, WRITE, F_WRITE | F_FAST, ONE, HASH, "key FIELDS count field+",
    "Remove the expiry of fields.", .edition = 5, .uses = {RW | UPDATE})
ROW("hpexpire", hpexpire, -6, WRITE, F_WRITE | F_FAST, ONE, HASH,
    "key ms [NX|XX|GT|LT] FIELDS count field+", "Make fields expire after milliseconds.",
    .edition = 5, .uses = {RW | UPDATE}, .has_new_options = true)
ROW("hpexpireat", hpexpireat, -6, WRITE, F_WRITE | F_FAST, ONE, HASH,
    "key unix-ms [NX|XX|GT|LT] FIELDS count field+",
    "Make fields expire at a time in milliseconds.", .edition = 5, .uses = {RW | UPDATE},
    .has_new_options = true, .expires = KV_EXPIRES_AT_MS)
ROW("hpexpiretime", hpexpiretime, -5, READ, F_READONLY | F_FAST, ONE, HASH,
    "key FIELDS count field+", "Get the expiry of fields in milliseconds.", .edition = 5)
ROW("hpttl", hpttl, -5, READ, F_READONLY | F_FAST, ONE, HASH, "key FIELDS count field+",
    "Get the milliseconds until fields expire.", .edition = 5, .replies = KV_REPLIES_TIME_LEFT)
ROW("hrandfield", hrandfield, -2, READ, F_READONLY, ONE, HASH, "key [count [WITHVALUES]]",
    "Get random fields.", .edition = 3, .reach = KV_REACH_DRAWS)
ROW("hscan", hscan, -3, READ, F_READONLY, ONE, HASH,
    "key cursor [MATCH pattern] [COUNT count] [NOVALUES]", "Iterate over the fields.", .edition = 3,
    .revised = 5, .reach = KV_REACH_CURSOR)
ROW("hset", hset, -4, WRITE, F_WRITE | F_DENYOOM | F_FAST, ONE, HASH, "key <field value>+",
    "Set fields.", .edition = 3, .uses = {RW | UPDATE}, .brief = true)
ROW("hsetex", hsetex, -6, WRITE, F_WRITE | F_DENYOOM | F_FAST, ONE, HASH,
    "key [NX|XX] [FNX|FXX] [EX seconds|PX ms|EXAT unix-seconds|PXAT unix-ms|KEEPTTL] "
    "FIELDS count <field value>+",
    "Set fields and their expiry.", .edition = 5, .has_new_options = true,
    .expires = KV_EXPIRES_AFTER_KEY)
ROW("hsetnx", hsetnx, 4, WRITE, F_WRITE | F_DENYOOM | F_FAST, ONE, HASH, "key field value",
    "Set a field unless it exists.", .edition = 3, .uses = {RW | INSERT}, .brief = true,
    .noop = KV_NOOP_IF_PRESENT)
ROW("hstrlen", hstrlen, 3, READ, F_READONLY | F_FAST, ONE, HASH, "key field",
    "Get the length of a value.", .edition = 3, .uses = {RO})
ROW("httl", httl, -5, READ, F_READONLY | F_FAST, ONE, HASH, "key FIELDS count field+",
    "Get the seconds until fields expire.", .edition = 5, .replies = KV_REPLIES_TIME_LEFT)
ROW("hvals", hvals, 2, READ, F_READONLY, ONE, HASH, "key", "List the values.", .edition = 3,
    .reach = KV_REACH_WHOLE)
ROW("incr", incr, 2, WRITE, F_WRITE | F_DENYOOM | F_FAST, ONE, STRING, "key",
    "Add one to an integer.", .brief = true)
ROW("incrby", incrby, 3, WRITE, F_WRITE | F_DENYOOM | F_FAST, ONE, STRING, "key increment",
    "Add to an integer.", .brief = true)
ROW("incrbyfloat", incrbyfloat, 3, WRITE, F_WRITE | F_DENYOOM | F_FAST, ONE, STRING,
    "key increment", "Add to a decimal number.", .revised = 5)
ROW("increx", increx, -2, WRITE, F_WRITE | F_DENYOOM | F_FAST, ONE, STRING,
    "key [BYFLOAT increment|BYINT increment] [LBOUND lower] [UBOUND upper] [SATURATE] "
    "[EX seconds|PX ms|EXAT unix-seconds|PXAT unix-ms|PERSIST] [ENX]",
    "Add to a number within bounds, and set its expiry.", .edition = 7,
    .expires = KV_EXPIRES_AFTER_KEY)
ROW("keys", keys, 2, READ, F_READONLY, NO_KEYS, GENERIC, "pattern", "List the matching keys.",
    .scatter = KV_SCATTER_CONCAT, .reach = KV_REACH_KEYSPACE, .lists_keys = true,
    .categories = DANGEROUS)
ROW("lcs", lcs, -3, READ, F_READONLY, TWO, STRING,
    "key key [LEN] [IDX] [MINMATCHLEN length] [WITHMATCHLEN]",
    "Find the longest common subsequence.", .edition = 3, .reach = KV_REACH_PRODUCT,
    .growth = KV_GROWS_UNKNOWN)
ROW("lindex", lindex, 3, READ, F_READONLY, ONE, LIST, "key index", "Get an element by index.",
    .edition = 3)
ROW("linsert", linsert, 5, WRITE, F_WRITE | F_DENYOOM, ONE, LIST,
    "key <BEFORE|AFTER> pivot element", "Insert next to another element.", .edition = 3,
    .uses = {RW | INSERT}, .reach = KV_REACH_WHOLE, .replies = KV_REPLIES_NUMBER)
ROW("llen", llen, 2, READ, F_READONLY | F_FAST, ONE, LIST, "key", "Count the elements.",
    .edition = 3, .uses = {RO})
ROW("lmove", lmove, 5, WRITE, F_WRITE | F_DENYOOM, TWO, LIST,
    "source destination <LEFT|RIGHT> <LEFT|RIGHT>", "Move an element to another list.",
    .edition = 3, .uses = {RW | ACCESS | DELETE, RW | INSERT}, .wakes = true, .takes = true)
ROW("lmpop", lmpop, -4, WRITE, F_WRITE | F_MOVABLEKEYS, NO_KEYS, LIST,
    "numkeys key+ <LEFT|RIGHT> [COUNT count]", "Pop from the first list that has elements.",
    .edition = 3, .find_keys = kv_keys_counted, .uses = {RW | ACCESS | DELETE},
    .reach = KV_REACH_COUNTED, .takes = true)
ROW("lpop", lpop, -2, WRITE, F_WRITE | F_FAST, ONE, LIST, "key [count]", "Pop the first elements.",
    .edition = 3, .uses = {RW | ACCESS | DELETE}, .reach = KV_REACH_NUMBER, .pops = KV_POPS_FIRST,
    .takes = true)
ROW("lpos", lpos, -3, READ, F_READONLY, ONE, LIST,
    "key element [RANK rank] [COUNT count] [MAXLEN length]", "Find the index of an element.",
    .edition = 3, .reach = KV_REACH_WHOLE)
ROW("lpush", lpush, -3, WRITE, F_WRITE | F_DENYOOM | F_FAST, ONE, LIST, "key element+",
    "Add elements at the front.", .edition = 3, .uses = {RW | INSERT}, .brief = true, .wakes = true,
    .keeps_elements = true)
ROW("lpushx", lpushx, -3, WRITE, F_WRITE | F_DENYOOM | F_FAST, ONE, LIST, "key element+",
    "Add elements at the front of an existing list.", .edition = 3, .uses = {RW | INSERT},
    .brief = true)
ROW("lrange", lrange, 4, READ, F_READONLY, ONE, LIST, "key start stop", "Get a range of elements.",
    .edition = 3, .reach = KV_REACH_RANKS)
ROW("lrem", lrem, 4, WRITE, F_WRITE, ONE, LIST, "key count element", "Remove equal elements.",
    .edition = 3, .uses = {RW | DELETE}, .reach = KV_REACH_WHOLE, .replies = KV_REPLIES_NUMBER)
ROW("lset", lset, 4, WRITE, F_WRITE | F_DENYOOM, ONE, LIST, "key index element",
    "Replace an element by index.", .edition = 3, .uses = {RW | UPDATE}, .brief = true)
ROW("ltrim", ltrim, 4, WRITE, F_WRITE, ONE, LIST, "key start stop",
    "Keep only a range of elements.", .edition = 3, .uses = {RW | DELETE},
    .reach = KV_REACH_OUTSIDE, .brief = true)
ROW("memory", memory, -3, READ, F_READONLY, SECOND, SERVER, "USAGE key [SAMPLES count]",
    "Estimate the memory of a key.", .uses = {RO},
    SUBCOMMANDS({"stats/2 usage/-3"}))
ROW("mget", mget, -2, READ, F_READONLY | F_FAST, ALL, STRING, "key+", "Get several strings.",
    .scatter = KV_SCATTER_GATHER)
ROW("move", move, 3, WRITE, F_WRITE | F_FAST, ONE, GENERIC, "key db",
    "Move a key to another database.", .brief = true, .edition = 3, .reach = KV_REACH_STRING,
    .wakes = true, .renames = true)
ROW("mset", mset, -3, WRITE, F_WRITE | F_DENYOOM, PAIRS, STRING, "<key value>+",
    "Set several strings.", .scatter = KV_SCATTER_OK, .uses = {OW | UPDATE}, .brief = true,
    .special = KV_SPECIAL_MSET)
ROW("msetex", msetex, -4, WRITE, F_WRITE | F_DENYOOM | F_MOVABLEKEYS, NO_KEYS, STRING,
    "numkeys <key value>+ [NX|XX] [EX seconds|PX ms|EXAT unix-seconds|PXAT unix-ms|KEEPTTL]",
    "Set several strings and their expiry.", .edition = 6, .find_keys = kv_keys_counted_pairs,
    .uses = {OW | UPDATE}, .brief = true, .expires = KV_EXPIRES_AFTER_PAIRS)
ROW("msetnx", msetnx, -3, WRITE, F_WRITE | F_DENYOOM, PAIRS, STRING, "<key value>+",
    "Set several strings if none exists.", .uses = {OW | INSERT})
ROW("object", object, -3, READ, F_READONLY, SECOND, GENERIC,
    "<ENCODING|FREQ|IDLETIME|REFCOUNT> key", "Inspect how a key is stored.", .uses = {RO},
    SUBCOMMANDS({"encoding/3 freq/3 idletime/3 refcount/3"}))
ROW("persist", persist, 2, WRITE, F_WRITE | F_FAST, ONE, GENERIC, "key", "Remove a key's expiry.",
    .uses = {RW | UPDATE}, .reach = KV_REACH_EDIT, .brief = true)
ROW("pexpire", pexpire, -3, WRITE, F_WRITE | F_FAST, ONE, GENERIC, "key ms [NX|XX|GT|LT]",
    "Let a key expire after milliseconds.", .uses = {RW | UPDATE}, .reach = KV_REACH_EDIT,
    .brief = true)
ROW("pexpireat", pexpireat, -3, WRITE, F_WRITE | F_FAST, ONE, GENERIC, "key unix-ms [NX|XX|GT|LT]",
    "Let a key expire at a time in milliseconds.", .uses = {RW | UPDATE}, .reach = KV_REACH_EDIT,
    .brief = true, .expires = KV_EXPIRES_AT_MS)
ROW("pexpiretime", pexpiretime, 2, READ, F_READONLY | F_FAST, ONE, GENERIC, "key",
    "Get a key's expiry in milliseconds.")
ROW("pfadd", pfadd, -2, WRITE, F_WRITE | F_DENYOOM | F_FAST, ONE, HYPERLOGLOG, "key [element]+",
    "Add elements to a HyperLogLog.", .edition = 3, .uses = {RW | INSERT}, .brief = true)
ROW("pfcount", pfcount, -2, READ, F_READONLY, ALL, HYPERLOGLOG, "key+",
    "Estimate the number of distinct elements.", .edition = 3, .reach = KV_REACH_SKETCHES)
ROW("pfmerge", pfmerge, -2, WRITE, F_WRITE | F_DENYOOM, ALL, HYPERLOGLOG, "destination [source]+",
    "Merge HyperLogLogs.", .edition = 3, .uses = {RW | ACCESS | INSERT, RO | ACCESS},
    .reach = KV_REACH_SKETCHES)
ROW("psetex", psetex, 4, WRITE, F_WRITE | F_DENYOOM, ONE, STRING, "key ms value",
    "Set a string that expires after milliseconds.", .uses = {OW | UPDATE}, .brief = true)
ROW("pttl", pttl, 2, READ, F_READONLY | F_FAST, ONE, GENERIC, "key",
    "Get the milliseconds until a key expires.", .replies = KV_REPLIES_TIME_LEFT)
ROW("publish", publish, 3, WRITE, F_PUBSUB | F_LOADING | F_STALE | F_FAST, NO_KEYS, PUBSUB,
    "channel message", "Send a message to the subscribers on all nodes.",
    .scatter = KV_SCATTER_ANYWHERE, .edition = 3, .publishes = true, .channels = KV_CHANNELS_FIRST,
    .special = KV_SPECIAL_PUBLISH)
ROW("randomkey", randomkey, 1, READ, F_READONLY, NO_KEYS, GENERIC, "", "Get a random key.",
    .scatter = KV_SCATTER_ANY, .lists_keys = true, .reach = KV_REACH_ANY_KEY)
ROW("rename", rename, 3, WRITE, F_WRITE, TWO, GENERIC, "key newkey", "Rename a key.", .brief = true,
    .uses = {RW | ACCESS | DELETE, OW | UPDATE}, .reach = KV_REACH_STRING, .wakes = true,
    .renames = true)
ROW("renamenx", renamenx, 3, WRITE, F_WRITE | F_FAST, TWO, GENERIC, "key newkey",
    "Rename a key unless the new one exists.", .uses = {RW | ACCESS | DELETE, OW | INSERT},
    .brief = true, .reach = KV_REACH_STRING, .wakes = true, .renames = true)
ROW("restore", restore, -4, WRITE, F_WRITE | F_DENYOOM, ONE, GENERIC,
    "key ttl-ms payload [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ count]",
    "Create a key from what DUMP returned.", .edition = 3, .revised = 7, .uses = {OW | UPDATE},
    .categories = DANGEROUS, .growth = KV_GROWS_UNKNOWN, .wakes = true,
    .special = KV_SPECIAL_RESTORE, .expires = KV_EXPIRES_IF_ABSTTL)
ROW("restore-asking", restore, -4, WRITE, F_WRITE | F_DENYOOM | F_ASKING, ONE, GENERIC,
    "key ttl-ms payload [REPLACE] [ABSTTL]", "RESTORE, as a Redis Cluster node sends it.",
    .edition = 3, .revised = 7, .uses = {OW | UPDATE}, .categories = DANGEROUS,
    .growth = KV_GROWS_UNKNOWN, .wakes = true, .special = KV_SPECIAL_RESTORE,
    .expires = KV_EXPIRES_IF_ABSTTL)
ROW("rpop", rpop, -2, WRITE, F_WRITE | F_FAST, ONE, LIST, "key [count]", "Pop the last elements.",
    .edition = 3, .uses = {RW | ACCESS | DELETE}, .reach = KV_REACH_NUMBER, .pops = KV_POPS_LAST,
    .takes = true)
ROW("rpoplpush", rpoplpush, 3, WRITE, F_WRITE | F_DENYOOM, TWO, LIST, "source destination",
    "Move the last element to the front of a list.", .edition = 3,
    .uses = {RW | ACCESS | DELETE, RW | INSERT}, .wakes = true, .takes = true)
ROW("rpush", rpush, -3, WRITE, F_WRITE | F_DENYOOM | F_FAST, ONE, LIST, "key element+",
    "Add elements at the end.", .edition = 3, .uses = {RW | INSERT}, .brief = true, .wakes = true,
    .keeps_elements = true)
ROW("rpushx", rpushx, -3, WRITE, F_WRITE | F_DENYOOM | F_FAST, ONE, LIST, "key element+",
    "Add elements at the end of an existing list.", .edition = 3, .uses = {RW | INSERT},
    .brief = true)
ROW("sadd", sadd, -3, WRITE, F_WRITE | F_DENYOOM | F_FAST, ONE, SET, "key member+", "Add members.",
    .edition = 3, .uses = {RW | INSERT}, .brief = true, .noop = KV_NOOP_IF_PRESENT)
ROW("scan", scan, -2, READ, F_READONLY, NO_KEYS, GENERIC,
    "cursor [MATCH pattern] [COUNT count] [TYPE type]", "Iterate over the keys.",
    .scatter = KV_SCATTER_WALK, .revised = 5, .reach = KV_REACH_CURSOR, .lists_keys = true)
ROW("scard", scard, 2, READ, F_READONLY | F_FAST, ONE, SET, "key", "Count the members.",
    .edition = 3, .uses = {RO})
ROW("sdiff", sdiff, -2, READ, F_READONLY, ALL, SET, "key+", "Subtract sets.", .edition = 3,
    .reach = KV_REACH_WHOLE, .growth = KV_GROWS_UNKNOWN, .combines = KV_COMBINES_DIFFERENCE)
ROW("sdiffstore", sdiff, -3, WRITE, F_WRITE | F_DENYOOM, ALL, SET, "destination key+",
    "Store the difference of sets.", .edition = 3, .uses = {OW | UPDATE, RO | ACCESS},
    .reach = KV_REACH_WHOLE, .revised = 8, .growth = KV_GROWS_UNKNOWN,
    .combines = KV_COMBINES_DIFFERENCE)
ROW("set", set, -3, WRITE, F_WRITE | F_DENYOOM, ONE, STRING,
    "key value [NX|XX|IFEQ old|IFNE old|IFDEQ digest|IFDNE digest] [GET] "
    "[EX seconds|PX ms|EXAT unix-seconds|PXAT unix-ms|KEEPTTL]",
    "Set a string.", .uses = {OW | UPDATE}, .brief = true, .has_new_options = true,
    .expires = KV_EXPIRES_AFTER_VALUE)
ROW("setbit", setbit, 4, WRITE, F_WRITE | F_DENYOOM, ONE, BITMAP, "key offset value",
    "Set one bit.", .reach = KV_REACH_OFFSET, .brief = true, .revised = 6,
    .growth = KV_GROWS_TO_BIT)
ROW("setex", setex, 4, WRITE, F_WRITE | F_DENYOOM, ONE, STRING, "key seconds value",
    "Set a string that expires after seconds.", .uses = {OW | UPDATE}, .brief = true)
ROW("setnx", setnx, 3, WRITE, F_WRITE | F_DENYOOM | F_FAST, ONE, STRING, "key value",
    "Set a string unless it exists.", .uses = {OW | INSERT}, .brief = true,
    .noop = KV_NOOP_IF_PRESENT)
ROW("setrange", setrange, 4, WRITE, F_WRITE | F_DENYOOM, ONE, STRING, "key offset value",
    "Overwrite part of a string.", .uses = {RW | UPDATE}, .reach = KV_REACH_OFFSET,
    .growth = KV_GROWS_TO_BYTE, .brief = true)
ROW("sinter", sinter, -2, READ, F_READONLY, ALL, SET, "key+", "Intersect sets.", .edition = 3,
    .reach = KV_REACH_WHOLE, .growth = KV_GROWS_UNKNOWN, .combines = KV_COMBINES_INTERSECTION)
ROW("sintercard", sintercard, -3, READ, F_READONLY | F_MOVABLEKEYS, NO_KEYS, SET,
    "numkeys key+ [LIMIT limit]", "Count the intersection of sets.", .edition = 3,
    .find_keys = kv_keys_counted, .reach = KV_REACH_WHOLE, .combines = KV_COMBINES_INTERSECTION)
ROW("sinterstore", sinter, -3, WRITE, F_WRITE | F_DENYOOM, ALL, SET, "destination key+",
    "Store the intersection of sets.", .edition = 3, .uses = {OW | UPDATE, RO | ACCESS},
    .reach = KV_REACH_WHOLE, .revised = 8, .growth = KV_GROWS_UNKNOWN,
    .combines = KV_COMBINES_INTERSECTION)
ROW("sismember", sismember, 3, READ, F_READONLY | F_FAST, ONE, SET, "key member",
    "Check one member.", .edition = 3, .uses = {RO})
ROW("smembers", smembers, 2, READ, F_READONLY, ONE, SET, "key", "List the members.", .edition = 3,
    .reach = KV_REACH_WHOLE)
ROW("smismember", smismember, -3, READ, F_READONLY | F_FAST, ONE, SET, "key member+",
    "Check several members.", .edition = 3)
ROW("smove", smove, 4, WRITE, F_WRITE | F_FAST, TWO, SET, "source destination member",
    "Move a member to another set.", .edition = 3, .uses = {RW | ACCESS | DELETE, RW | INSERT},
    .brief = true)
ROW("sort", sort, -2, WRITE, F_WRITE | F_DENYOOM | F_MOVABLEKEYS, ONE, GENERIC,
    "key [BY pattern] [LIMIT offset count] [GET pattern]+ [ASC|DESC] [ALPHA] [STORE destination]",
    "Sort a collection.", .edition = 3, .find_keys = kv_keys_sort,
    .uses = {RO | ACCESS, OW | UPDATE}, .reach = KV_REACH_SORTED,
    .categories = COLLECTIONS | DANGEROUS, .revised = 6, .growth = KV_GROWS_UNKNOWN, .wakes = true,
    .special = KV_SPECIAL_SORT)
ROW("sort_ro", sort, -2, READ, F_READONLY | F_MOVABLEKEYS, ONE, GENERIC,
    "key [BY pattern] [LIMIT offset count] [GET pattern]+ [ASC|DESC] [ALPHA]",
    "Sort a collection without storing.", .edition = 3, .reach = KV_REACH_SORTED,
    .categories = COLLECTIONS | DANGEROUS, .revised = 6, .growth = KV_GROWS_UNKNOWN,
    .special = KV_SPECIAL_SORT)
ROW("spop", spop, -2, WRITE, F_WRITE | F_FAST, ONE, SET, "key [count]", "Remove random members.",
    .edition = 3, .revised = 9, .uses = {RW | ACCESS | DELETE}, .reach = KV_REACH_NUMBER,
    .takes = true)
ROW("spublish", publish, 3, WRITE, F_PUBSUB | F_LOADING | F_STALE | F_FAST, ONE, PUBSUB,
    "shardchannel message", "Send a message on a shard channel.", .edition = 3, .publishes = true,
    .uses = {NOT_KEY}, .channels = KV_CHANNELS_FIRST, .special = KV_SPECIAL_PUBLISH)
ROW("srandmember", srandmember, -2, READ, F_READONLY, ONE, SET, "key [count]",
    "Get random members.", .edition = 3, .reach = KV_REACH_DRAWS)
ROW("srem", srem, -3, WRITE, F_WRITE | F_FAST, ONE, SET, "key member+", "Remove members.",
    .edition = 3, .uses = {RW | DELETE}, .brief = true, .noop = KV_NOOP_IF_ABSENT)
ROW("sscan", sscan, -3, READ, F_READONLY, ONE, SET, "key cursor [MATCH pattern] [COUNT count]",
    "Iterate over the members.", .edition = 3, .revised = 5, .reach = KV_REACH_CURSOR)
ROW("strlen", strlen, 2, READ, F_READONLY | F_FAST, ONE, STRING, "key",
    "Get the length of a string.", .uses = {RO})
ROW("substr", getrange, 4, READ, F_READONLY, ONE, STRING, "key start end", "Get part of a string.")
ROW("sunion", sunion, -2, READ, F_READONLY, ALL, SET, "key+", "Get the union of sets.",
    .edition = 3, .reach = KV_REACH_WHOLE, .growth = KV_GROWS_UNKNOWN,
    .combines = KV_COMBINES_UNION)
ROW("sunionstore", sunion, -3, WRITE, F_WRITE | F_DENYOOM, ALL, SET, "destination key+",
    "Store the union of sets.", .edition = 3, .uses = {OW | UPDATE, RO | ACCESS},
    .reach = KV_REACH_WHOLE, .revised = 8, .growth = KV_GROWS_UNKNOWN,
    .combines = KV_COMBINES_UNION)
ROW("swapdb", swapdb, 3, WRITE, F_WRITE | F_FAST, NO_KEYS, SERVER, "db db",
    "Exchange two databases.", .edition = 3, .revised = 9, .scatter = KV_SCATTER_OK,
    .categories = DANGEROUS | READS_ALL | WRITES_ALL | AUDITED | KEYSPACE,
    .special = KV_SPECIAL_SWAPDB)
ROW("touch", exists, -2, READ, F_READONLY | F_FAST, ALL, GENERIC, "key+", "Mark keys as used.",
    .scatter = KV_SCATTER_SUM, .uses = {RO})
ROW("ttl", ttl, 2, READ, F_READONLY | F_FAST, ONE, GENERIC, "key",
    "Get the seconds until a key expires.", .replies = KV_REPLIES_TIME_LEFT)
ROW("type", type, 2, READ, F_READONLY | F_FAST, ONE, GENERIC, "key", "Get a key's type.",
    .uses = {RO})
ROW("unlink", del, -2, WRITE, F_WRITE | F_FAST, ALL, GENERIC, "key+", "Delete keys.",
    .scatter = KV_SCATTER_SUM, .uses = {RM | DELETE}, .brief = true)
ROW("xack", xack, -4, WRITE, F_WRITE | F_FAST, ONE, STREAM, "key group id+", "Acknowledge entries.",
    .edition = 3, .uses = {RW | UPDATE}, .brief = true, .keeps_elements = true)
ROW("xackdel", xackdel, -6, WRITE, F_WRITE | F_FAST, ONE, STREAM,
    "key group [KEEPREF|DELREF|ACKED] IDS numids id+", "Acknowledge entries and delete them.",
    .edition = 6, .uses = {RW | UPDATE | DELETE})
ROW("xadd", xadd, -5, WRITE, F_WRITE | F_DENYOOM | F_FAST, ONE, STREAM,
    "key [NOMKSTREAM] [KEEPREF|DELREF|ACKED] [IDMPAUTO producer|IDMP producer iid] "
    "[<MAXLEN|MINID> [=|~] threshold [LIMIT count]] <*|id> <field value>+",
    "Append an entry.", .edition = 3, .uses = {RW | UPDATE}, .reach = KV_REACH_TRIMMED,
    .brief = true, .has_new_options = true, .wakes = true, .keeps_elements = true)
ROW("xautoclaim", xautoclaim, -6, WRITE, F_WRITE | F_FAST, ONE, STREAM,
    "key group consumer min-idle-ms start [COUNT count] [JUSTID]",
    "Take over idle pending entries.", .edition = 3, .uses = {RW | DELETE},
    .reach = KV_REACH_COUNTED, .growth = KV_GROWS_UNKNOWN)
ROW("xcfgset", xcfgset, -2, WRITE, F_WRITE | F_FAST, ONE, STREAM,
    "key [IDMP-DURATION seconds] [IDMP-MAXSIZE count]",
    "Set how many IDs XADD IDMP remembers, and for how long.",
    .edition = 7, .uses = {RW | UPDATE}, .reach = KV_REACH_PENDING, .brief = true)
ROW("xclaim", xclaim, -6, WRITE, F_WRITE | F_FAST, ONE, STREAM,
    "key group consumer min-idle-ms id+ [IDLE ms] [TIME unix-ms] [RETRYCOUNT count] [FORCE] "
    "[JUSTID] [LASTID id]", "Take over pending entries by ID.", .edition = 3, .uses = {RW | UPDATE},
    .growth = KV_GROWS_UNKNOWN, .special = KV_SPECIAL_XCLAIM)
ROW("xdel", xdel, -3, WRITE, F_WRITE | F_FAST, ONE, STREAM, "key id+", "Delete entries.",
    .edition = 3, .uses = {RW | DELETE}, .brief = true)
ROW("xdelex", xdelex, -5, WRITE, F_WRITE | F_FAST, ONE, STREAM,
    "key [KEEPREF|DELREF|ACKED] IDS numids id+",
    "Delete entries, and choose what happens to references in consumer groups.",
    .edition = 6, .uses = {RW | DELETE})
ROW("xgroup", xgroup, -2, WRITE, F_WRITE | F_DENYOOM, SECOND, STREAM,
    "<CREATE|SETID|DESTROY|CREATECONSUMER|DELCONSUMER> key group [arg]+", "Manage consumer groups.",
    .edition = 3, .revised = 7, .reach = KV_REACH_PENDING,
    SUBCOMMANDS({"create/-5 createconsumer/5 delconsumer/5 destroy/4 help/2 setid/-5"}))
ROW("xidmprecord", xidmprecord, 5, WRITE, F_WRITE | F_DENYOOM | F_FAST, ONE, STREAM,
    "key producer iid id", "Remember an entry as if XADD IDMP had added it.", .edition = 7,
    .uses = {RW | UPDATE}, .brief = true)
ROW("xinfo", xinfo, -2, READ, F_READONLY, SECOND, STREAM, "<STREAM|GROUPS|CONSUMERS> key [arg]+",
    "Describe a stream or its groups.", .edition = 3, .revised = 7, .reach = KV_REACH_PENDING,
    SUBCOMMANDS({"consumers/4 groups/3 help/2 stream/-3"}), .special = KV_SPECIAL_XINFO)
ROW("xlen", xlen, 2, READ, F_READONLY | F_FAST, ONE, STREAM, "key", "Count the entries.",
    .edition = 3, .uses = {RO})
ROW("xnack", xnack, -7, WRITE, F_WRITE | F_FAST, ONE, STREAM,
    "key group <SILENT|FAIL|FATAL> IDS numids id+ [RETRYCOUNT count] [FORCE]",
    "Give pending entries back to their group.", .edition = 7, .uses = {RW | UPDATE}, .brief = true,
    .wakes = true)
ROW("xpending", xpending, -3, READ, F_READONLY, ONE, STREAM,
    "key group [[IDLE ms] start end count [consumer]]", "List the unacknowledged entries.",
    .edition = 3, .reach = KV_REACH_PENDING)
ROW("xrange", xrange, -4, READ, F_READONLY, ONE, STREAM, "key start end [COUNT count]",
    "Get a range of entries.", .edition = 3, .reach = KV_REACH_RANGE)
ROW("xread", xread, -4, READ, F_READONLY | F_BLOCKING | F_MOVABLEKEYS, NO_KEYS, STREAM,
    "[COUNT count] [BLOCK ms] STREAMS key+ id+", "Read the entries after an ID.", .edition = 3,
    .find_keys = kv_keys_streams, .blocks = KV_BLOCKS_READ, .revised = 5, .reach = KV_REACH_UNREAD,
    .has_new_options = true)
ROW("xreadgroup", xread, -7, WRITE, F_WRITE | F_BLOCKING | F_MOVABLEKEYS, NO_KEYS, STREAM,
    "GROUP group consumer [COUNT count] [BLOCK ms] [CLAIM min-idle-ms] [NOACK] STREAMS key+ id+",
    "Read entries as a consumer of a group.", .edition = 3, .find_keys = kv_keys_streams,
    .blocks = KV_BLOCKS_GROUP, .reach = KV_REACH_UNREAD, .has_new_options = true, .takes = true)
ROW("xrevrange", xrevrange, -4, READ, F_READONLY, ONE, STREAM, "key end start [COUNT count]",
    "Get a range of entries, newest first.", .edition = 3, .reach = KV_REACH_RANGE)
ROW("xsetid", xsetid, -3, WRITE, F_WRITE | F_DENYOOM | F_FAST, ONE, STREAM,
    "key id [ENTRIESADDED count] [MAXDELETEDID id]", "Set the last ID.", .edition = 3,
    .uses = {RW | UPDATE}, .brief = true)
ROW("xtrim", xtrim, -4, WRITE, F_WRITE, ONE, STREAM,
    "key <MAXLEN|MINID> [=|~] threshold [LIMIT count] [KEEPREF|DELREF|ACKED]",
    "Delete the oldest entries.", .edition = 3,
    .uses = {RW | DELETE}, .reach = KV_REACH_TRIMMED, .has_new_options = true, .brief = true)
ROW("zadd", zadd, -4, WRITE, F_WRITE | F_DENYOOM | F_FAST, ONE, SORTED_SET,
    "key [NX|XX] [GT|LT] [CH] [INCR] <score member>+", "Add members or change their scores.",
    .edition = 3, .uses = {RW | UPDATE}, .brief = true, .wakes = true, .keeps_elements = true)
ROW("zcard", zcard, 2, READ, F_READONLY | F_FAST, ONE, SORTED_SET, "key", "Count the members.",
    .edition = 3, .uses = {RO})
ROW("zcount", zcount, 4, READ, F_READONLY | F_FAST, ONE, SORTED_SET, "key min max",
    "Count the members in a range of scores.", .edition = 3)
ROW("zdiff", zdiff, -3, READ, F_READONLY | F_MOVABLEKEYS, NO_KEYS, SORTED_SET,
    "numkeys key+ [WITHSCORES]", "Subtract sorted sets.", .edition = 3,
    .find_keys = kv_keys_counted, .reach = KV_REACH_WHOLE, .growth = KV_GROWS_UNKNOWN,
    .combines = KV_COMBINES_DIFFERENCE)
ROW("zdiffstore", zdiff, -4, WRITE, F_WRITE | F_DENYOOM | F_MOVABLEKEYS, ONE, SORTED_SET,
    "destination numkeys key+", "Store the difference of sorted sets.", .edition = 3,
    .find_keys = kv_keys_counted_store, .uses = {OW | UPDATE, RO | ACCESS}, .reach = KV_REACH_WHOLE,
    .revised = 8, .growth = KV_GROWS_UNKNOWN, .wakes = true, .combines = KV_COMBINES_DIFFERENCE)
ROW("zincrby", zincrby, 4, WRITE, F_WRITE | F_DENYOOM | F_FAST, ONE, SORTED_SET,
    "key increment member", "Add to a score.", .edition = 3, .brief = true, .wakes = true)
ROW("zinter", zinter, -3, READ, F_READONLY | F_MOVABLEKEYS, NO_KEYS, SORTED_SET,
    "numkeys key+ [WEIGHTS weight+] [AGGREGATE <SUM|MIN|MAX|COUNT>] [WITHSCORES]",
    "Intersect sorted sets.", .edition = 3, .find_keys = kv_keys_counted, .reach = KV_REACH_WHOLE,
    .revised = 8,
    .has_new_options = true, .growth = KV_GROWS_UNKNOWN, .combines = KV_COMBINES_INTERSECTION,
    .has_weights = true)
ROW("zintercard", zintercard, -3, READ, F_READONLY | F_MOVABLEKEYS, NO_KEYS, SORTED_SET,
    "numkeys key+ [LIMIT limit]", "Count the intersection of sorted sets.", .edition = 3,
    .find_keys = kv_keys_counted, .reach = KV_REACH_WHOLE, .combines = KV_COMBINES_INTERSECTION)
ROW("zinterstore", zinter, -4, WRITE, F_WRITE | F_DENYOOM | F_MOVABLEKEYS, ONE, SORTED_SET,
    "destination numkeys key+ [WEIGHTS weight+] [AGGREGATE <SUM|MIN|MAX|COUNT>]",
    "Store the intersection of sorted sets.", .edition = 3, .find_keys = kv_keys_counted_store,
    .uses = {OW | UPDATE, RO | ACCESS}, .reach = KV_REACH_WHOLE, .has_new_options = true,
    .revised = 7, .growth = KV_GROWS_UNKNOWN, .wakes = true, .combines = KV_COMBINES_INTERSECTION,
    .has_weights = true)
ROW("zlexcount", zlexcount, 4, READ, F_READONLY | F_FAST, ONE, SORTED_SET, "key min max",
    "Count the members in a range of names.", .edition = 3, .revised = 5)
ROW("zmpop", zmpop, -4, WRITE, F_WRITE | F_MOVABLEKEYS, NO_KEYS, SORTED_SET,
    "numkeys key+ <MIN|MAX> [COUNT count]", "Pop from the first sorted set that has members.",
    .edition = 3, .find_keys = kv_keys_counted, .uses = {RW | ACCESS | DELETE},
    .reach = KV_REACH_COUNTED, .takes = true)
ROW("zmscore", zmscore, -3, READ, F_READONLY | F_FAST, ONE, SORTED_SET, "key member+",
    "Get several scores.", .edition = 3)
ROW("zpopmax", zpopmax, -2, WRITE, F_WRITE | F_FAST, ONE, SORTED_SET, "key [count]",
    "Pop the highest members.", .edition = 3, .uses = {RW | ACCESS | DELETE},
    .reach = KV_REACH_NUMBER, .pops = KV_POPS_LAST, .takes = true)
ROW("zpopmin", zpopmin, -2, WRITE, F_WRITE | F_FAST, ONE, SORTED_SET, "key [count]",
    "Pop the lowest members.", .edition = 3, .uses = {RW | ACCESS | DELETE},
    .reach = KV_REACH_NUMBER, .pops = KV_POPS_FIRST, .takes = true)
ROW("zrandmember", zrandmember, -2, READ, F_READONLY, ONE, SORTED_SET, "key [count [WITHSCORES]]",
    "Get random members.", .edition = 3, .reach = KV_REACH_DRAWS)
ROW("zrange", zrange, -4, READ, F_READONLY, ONE, SORTED_SET,
    "key start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count] [WITHSCORES]",
    "Get a range of members.", .edition = 3, .revised = 5, .reach = KV_REACH_RANKS)
ROW("zrangebylex", zrangebylex, -4, READ, F_READONLY, ONE, SORTED_SET,
    "key min max [LIMIT offset count]", "Get a range by name.", .edition = 3, .revised = 5,
    .reach = KV_REACH_RANGE)
ROW("zrangebyscore", zrangebyscore, -4, READ, F_READONLY, ONE, SORTED_SET,
    "key min max [WITHSCORES] [LIMIT offset count]", "Get a range by score.", .edition = 3,
    .reach = KV_REACH_RANGE)
ROW("zrangestore", zrange, -5, WRITE, F_WRITE | F_DENYOOM, TWO, SORTED_SET,
    "destination source min max [BYSCORE|BYLEX] [REV] [LIMIT offset count]",
    "Store a range of members.", .edition = 3, .revised = 5, .uses = {OW | UPDATE, RO | ACCESS},
    .reach = KV_REACH_WHOLE, .growth = KV_GROWS_UNKNOWN, .wakes = true)
ROW("zrank", zrank, -3, READ, F_READONLY | F_FAST, ONE, SORTED_SET, "key member [WITHSCORE]",
    "Get a member's rank from the lowest.", .edition = 3)
ROW("zrem", zrem, -3, WRITE, F_WRITE | F_FAST, ONE, SORTED_SET, "key member+", "Remove members.",
    .edition = 3, .uses = {RW | DELETE}, .brief = true, .noop = KV_NOOP_IF_ABSENT)
ROW("zremrangebylex", zlexcount, 4, WRITE, F_WRITE, ONE, SORTED_SET, "key min max",
    "Remove a range by name.", .edition = 3, .revised = 5, .uses = {RW | DELETE},
    .reach = KV_REACH_RANGE, .brief = true)
ROW("zremrangebyrank", zremrangebyrank, 4, WRITE, F_WRITE, ONE, SORTED_SET, "key start stop",
    "Remove a range by rank.", .edition = 3, .uses = {RW | DELETE}, .reach = KV_REACH_RANKS,
    .brief = true)
ROW("zremrangebyscore", zcount, 4, WRITE, F_WRITE, ONE, SORTED_SET, "key min max",
    "Remove a range by score.", .edition = 3, .uses = {RW | DELETE}, .reach = KV_REACH_RANGE,
    .brief = true)
ROW("zrevrange", zrevrange, -4, READ, F_READONLY, ONE, SORTED_SET, "key start stop [WITHSCORES]",
    "Get a range by rank, highest first.", .edition = 3, .reach = KV_REACH_RANKS)
ROW("zrevrangebylex", zrevrangebylex, -4, READ, F_READONLY, ONE, SORTED_SET,
    "key max min [LIMIT offset count]", "Get a range by name, highest first.", .edition = 3,
    .revised = 5, .reach = KV_REACH_RANGE)
ROW("zrevrangebyscore", zrevrangebyscore, -4, READ, F_READONLY, ONE, SORTED_SET,
    "key max min [WITHSCORES] [LIMIT offset count]", "Get a range by score, highest first.",
    .edition = 3, .reach = KV_REACH_RANGE)
ROW("zrevrank", zrevrank, -3, READ, F_READONLY | F_FAST, ONE, SORTED_SET, "key member [WITHSCORE]",
    "Get a member's rank from the highest.", .edition = 3)
ROW("zscan", zscan, -3, READ, F_READONLY, ONE, SORTED_SET,
    "key cursor [MATCH pattern] [COUNT count] [NOSCORES]", "Iterate over the members.",
    .edition = 3, .revised = 5, .reach = KV_REACH_CURSOR)
ROW("zscore", zscore, 3, READ, F_READONLY | F_FAST, ONE, SORTED_SET, "key member", "Get a score.",
    .edition = 3)
ROW("zunion", zunion, -3, READ, F_READONLY | F_MOVABLEKEYS, NO_KEYS, SORTED_SET,
    "numkeys key+ [WEIGHTS weight+] [AGGREGATE <SUM|MIN|MAX|COUNT>] [WITHSCORES]",
    "Get the union of sorted sets.",
    .edition = 3, .find_keys = kv_keys_counted, .reach = KV_REACH_WHOLE,
    .revised = 8, .has_new_options = true,
    .growth = KV_GROWS_UNKNOWN, .combines = KV_COMBINES_UNION, .has_weights = true)
ROW("zunionstore", zunion, -4, WRITE, F_WRITE | F_DENYOOM | F_MOVABLEKEYS, ONE, SORTED_SET,
    "destination numkeys key+ [WEIGHTS weight+] [AGGREGATE <SUM|MIN|MAX|COUNT>]",
    "Store the union of sorted sets.", .edition = 3, .find_keys = kv_keys_counted_store,
    .uses = {OW | UPDATE, RO | ACCESS}, .reach = KV_REACH_WHOLE, .has_new_options = true,
    .revised = 7, .growth = KV_GROWS_UNKNOWN, .wakes = true, .combines = KV_COMBINES_UNION,
    .has_weights = true)
/* clang-format on */
