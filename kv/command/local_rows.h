/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The commands that the server answers itself, in alphabetical order. A new command is a row here
 * and a function kv_local_<function> in kv/server/local.
 *
 *   ROW(name, function, arity, flags, keys, group, syntax, summary, fields...)
 *
 * The columns are those of data_rows.h. Among the predefined rules only admin allows a row or a
 * subcommand that names none of them, so a new command is closed until its row says otherwise.
 */
/* clang-format off */
ROW("acl", acl, -2, F_NOSCRIPT | F_LOADING | F_STALE, NO_KEYS, SERVER,
    "<SETUSER|DELUSER|GETUSER|LIST|USERS|WHOAMI|CAT|DRYRUN|GENPASS|LOG> [arg]+",
    "Manage the users and their rules.", .needs = KV_NEEDS_USERS,
    SUBCOMMANDS({"cat genpass help/2 whoami/2", READ_ONLY},
                {"dryrun/-4 load/2 save/2 users/2", ADMIN},
                {"getuser/3 list/2 log", ADMIN | READS_ALL},
                {"deluser/-3 setuser/-3", ADMIN | EVERYTHING | MANAGEMENT | AUDITED}))
ROW("asking", asking, 1, F_FAST, NO_KEYS, CLUSTER, "",
    "Serve the next command here, without redirection.",
    .categories = KV_ACL_CONNECTION | READ_ONLY, .passive = true)
ROW("auth", auth, -2, F_NOSCRIPT | F_LOADING | F_STALE | F_FAST | F_NO_AUTH | F_ALLOW_BUSY, NO_KEYS,
    CONNECTION, "[username] password", "Authenticate.")
ROW("bgsave", bgsave, -1, F_ADMIN | F_NOSCRIPT, NO_KEYS, SERVER, "[SCHEDULE]",
    "Return an error that names the backup commands.")
ROW("client", client, -2, F_NOSCRIPT | F_LOADING | F_STALE, NO_KEYS, CONNECTION,
    "<ID|INFO|LIST|KILL|REPLY|UNBLOCK|PAUSE|UNPAUSE|GETNAME|SETNAME|SETINFO|TRACKING|CACHING> "
    "[arg]+", "Manage connections.", .passive_subcommands = "caching getname id setinfo setname",
    .needs = KV_NEEDS_CLIENTS,
    SUBCOMMANDS({"capa/-3 getname/2 id/2 setinfo/4 setname/3", READ_ONLY | OBSERVER},
                {"caching/3 getredir/2 help/2 info/2 reply/3 tracking/-3", READ_ONLY},
                {"trackinginfo/2", READ_ONLY},
                {"no-evict/3", READ_ONLY | ADMIN},
                {"kill/-3 list pause/-3 unblock/-3 unpause/2", ADMIN}))
ROW("cluster", cluster, -2, F_LOADING | F_STALE, NO_KEYS, CLUSTER,
    "<INFO|NODES|SLOTS|SHARDS|KEYSLOT|MYID> [arg]+", "Describe the cluster to cluster clients.",
    .categories = READ_ONLY,
    SUBCOMMANDS({"help/2 info/2 keyslot/3 myid/2 nodes/2 shards/2 slots/2"}))
ROW("command", command, -1, F_LOADING | F_STALE, NO_KEYS, SERVER,
    "[COUNT|DOCS|GETKEYS|GETKEYSANDFLAGS|INFO|LIST] [arg]+", "Describe the commands.",
    .categories = KV_ACL_CONNECTION | READ_ONLY | OBSERVER,
    SUBCOMMANDS({"count/2 docs getkeys/-3 getkeysandflags/-3 help/2 info list"}))
ROW("config", config, -2, F_ADMIN | F_NOSCRIPT | F_LOADING | F_STALE, NO_KEYS, SERVER,
    "<GET|SET|RESETSTAT> [arg]+", "Read or change this node's settings.",
    SUBCOMMANDS({"help/2", READ_ONLY},
                {"get/-3", ADMIN | READ_ONLY | MONITOR | MANAGEMENT},
                {"resetstat/2 rewrite/2", ADMIN | MANAGEMENT | AUDITED},
                {"set/-4", ADMIN | WRITES_ALL | MANAGEMENT | AUDITED}))
ROW("discard", discard, 1, F_NOSCRIPT | F_LOADING | F_STALE | F_FAST | F_ALLOW_BUSY, NO_KEYS,
    TRANSACTIONS, "", "Abandon the transaction.", .categories = READ_ONLY, .passive = true,
    .any_shard = true)
ROW("echo", echo, 2, F_LOADING | F_STALE | F_FAST, NO_KEYS, CONNECTION, "message",
    "Return the message.", .categories = READ_ONLY, .passive = true)
ROW("evalsha", evalsha, -3, F_NOSCRIPT | F_STALE | F_NO_MANDATORY_KEYS | F_MOVABLEKEYS, NO_KEYS,
    SCRIPTING, "sha1 numkeys [key]+ [arg]+", "Run a cached script.", .counts_keys = true,
    .categories = READ_ONLY, .caches_script = true, .any_shard = true, .needs = KV_NEEDS_SCRIPTS)
ROW("evalsha_ro", evalsha, -3,
    F_READONLY | F_NOSCRIPT | F_STALE | F_NO_MANDATORY_KEYS | F_MOVABLEKEYS, NO_KEYS, SCRIPTING,
    "sha1 numkeys [key]+ [arg]+", "Run a cached script that only reads.", .counts_keys = true,
    .categories = READ_ONLY, .caches_script = true, .any_shard = true, .needs = KV_NEEDS_SCRIPTS)
ROW("exec", exec, 1, F_NOSCRIPT | F_LOADING | F_STALE | F_SKIP_SLOWLOG, NO_KEYS, TRANSACTIONS, "",
    "Execute the transaction.", .categories = READ_ONLY, .any_shard = true)
ROW("hello", hello, -1,
    F_NOSCRIPT | F_LOADING | F_STALE | F_FAST | F_NO_AUTH | F_NO_MULTI | F_ALLOW_BUSY, NO_KEYS,
    CONNECTION, "[protocol [AUTH username password] [SETNAME name]]",
    "Choose the protocol version.")
ROW("info", info, -1, F_LOADING | F_STALE, NO_KEYS, SERVER, "[section]+",
    "Get this node's statistics.", .categories = DANGEROUS | READ_ONLY | OBSERVER)
ROW("lastsave", lastsave, 1, F_LOADING | F_STALE | F_FAST, NO_KEYS, SERVER, "",
    "Get the time up to which acknowledged writes are on disk.", .categories = ADMIN | READ_ONLY,
    .needs = KV_NEEDS_DATA)
ROW("latency", latency, -2, F_ADMIN | F_NOSCRIPT | F_LOADING | F_STALE, NO_KEYS, SERVER,
    "<LATEST|HISTORY|RESET> [event]+", "Report the recorded latency spikes.",
    SUBCOMMANDS({"history/3 latest/2 reset"},
                {"help/2", ADMIN_ONLY}))
ROW("module", module, -2, F_NOSCRIPT | F_LOADING | F_STALE, NO_KEYS, SERVER, "LIST",
    "Report that there are no modules.", .categories = ADMIN | READ_ONLY,
    SUBCOMMANDS({"list/2"},
                {"help/2", READ_ONLY}))
ROW("monitor", monitor, 1, F_ADMIN | F_NOSCRIPT | F_LOADING | F_STALE | F_NO_MULTI, NO_KEYS, SERVER,
    "", "Stream the commands of this node's clients.", .categories = READS_ALL | ALL_CHANNELS)
ROW("multi", multi, 1, F_NOSCRIPT | F_LOADING | F_STALE | F_FAST | F_ALLOW_BUSY, NO_KEYS,
    TRANSACTIONS, "", "Begin a transaction.", .categories = READ_ONLY, .passive = true,
    .any_shard = true)
ROW("ping", ping, -1, F_FAST, NO_KEYS, CONNECTION, "[message]", "Check the connection.",
    .categories = READ_ONLY | OBSERVER, .passive = true, .any_shard = true, .for_subscribers = true)
ROW("psubscribe", subscribe, -2, F_PUBSUB | F_NOSCRIPT | F_LOADING | F_STALE, NO_KEYS, PUBSUB,
    "pattern+", "Subscribe to the matching channels.", .channels = KV_CHANNELS_PATTERNS,
    .categories = READ_ONLY, .of_patterns = true, .for_subscribers = true,
    .needs = KV_NEEDS_MESSAGES)
ROW("pubsub", pubsub, -2, F_PUBSUB | F_LOADING | F_STALE, NO_KEYS, PUBSUB,
    "<CHANNELS|NUMPAT|NUMSUB|SHARDCHANNELS|SHARDNUMSUB> [arg]+",
    "Describe the subscriptions.", .categories = READ_ONLY, .needs = KV_NEEDS_MESSAGES,
    SUBCOMMANDS({"channels help/2 numpat/2 numsub shardchannels shardnumsub"}))
ROW("punsubscribe", unsubscribe, -1, F_PUBSUB | F_NOSCRIPT | F_LOADING | F_STALE, NO_KEYS, PUBSUB,
    "[pattern]+", "Unsubscribe from patterns.", .categories = READ_ONLY, .of_patterns = true,
    .for_subscribers = true)
ROW("quit", quit, -1, F_NOSCRIPT | F_LOADING | F_STALE | F_FAST | F_NO_AUTH | F_ALLOW_BUSY, NO_KEYS,
    CONNECTION, "", "Close the connection.", .for_subscribers = true)
ROW("readonly", readonly, 1, F_LOADING | F_STALE | F_FAST, NO_KEYS, CLUSTER, "",
    "Let followers answer this connection's reads.",
    .categories = KV_ACL_CONNECTION | READ_ONLY, .passive = true)
ROW("readwrite", readwrite, 1, F_LOADING | F_STALE | F_FAST, NO_KEYS, CLUSTER, "",
    "Restore this connection's default read level.",
    .categories = KV_ACL_CONNECTION | READ_ONLY, .passive = true)
ROW("replconf", replconf, -1, F_ADMIN | F_NOSCRIPT | F_LOADING | F_STALE, NO_KEYS, SERVER,
    "[option value]+", "Prepare a connection for SYNC.")
ROW("reset", reset, 1, F_NOSCRIPT | F_LOADING | F_STALE | F_FAST | F_NO_AUTH | F_ALLOW_BUSY,
    NO_KEYS, CONNECTION, "", "Reset the connection to its initial state.", .for_subscribers = true)
ROW("role", role, 1, F_NOSCRIPT | F_LOADING | F_STALE | F_FAST, NO_KEYS, SERVER, "",
    "Report the role, which is always master.",
    .categories = ADMIN | READ_ONLY, .needs = KV_NEEDS_DATA)
ROW("save", save, 1, F_ADMIN | F_NOSCRIPT | F_NO_MULTI, NO_KEYS, SERVER, "",
    "Write a checkpoint of this node, and wait for it.",
    .categories = READS_ALL | MANAGEMENT | AUDITED, .needs = KV_NEEDS_DATA)
ROW("script", script, -2, F_NOSCRIPT, NO_KEYS, SCRIPTING, "<LOAD|EXISTS|FLUSH|KILL> [arg]+",
    "Manage the cached scripts.", .needs = KV_NEEDS_SCRIPTS,
    SUBCOMMANDS({"exists/-3 help/2 load/3", READ_ONLY},
                {"flush kill/2"}))
ROW("select", select, 2, F_LOADING | F_STALE | F_FAST, NO_KEYS, CONNECTION, "db",
    "Choose the database.", .categories = READ_ONLY, .passive = true)
ROW("sentinel", sentinel, -2, F_NOSCRIPT | F_LOADING | F_STALE, NO_KEYS, SERVER,
    "subcommand [arg]+", "Tell clients of Redis Sentinel where to connect.",
    SUBCOMMANDS({"ckquorum/3 get-master-addr-by-name/3 help/2 master/3", READ_ONLY},
                {"masters/2 myid/2 replicas/3 sentinels/3 slaves/3", READ_ONLY},
                {"failover/3", ADMIN | KV_ACL_MEMBER_MANAGER | AUDITED}))
ROW("skein", skein, -2, F_ADMIN | F_NOSCRIPT | F_LOADING | F_STALE | F_NO_MULTI, NO_KEYS, SERVER,
    "subcommand [arg]+", "Manage the cluster, sessions and read levels.",
    .categories = EVERYTHING | MANAGEMENT,
    SUBCOMMANDS({"api help leader slot", READ_ONLY | OBSERVER},
                {"can-stop members partitions", READ_ONLY | OBSERVER | MANAGEMENT},
                {"read", KV_ACL_CONNECTION | READ_ONLY},
                {"once session", KV_ACL_CONNECTION | READ_WRITE},
                {"add demote invite learner promote remove replace set transfer", CHANGE},
                {"release-stop reserve-stop", CHANGE},
                {"attach detach drain move rebalance split undrain", CHANGE},
                {"recover", ADMIN | WRITES_ALL | MANAGEMENT | AUDITED},
                {"snapshot", ADMIN | READS_ALL | MANAGEMENT | AUDITED}))
ROW("slowlog", slowlog, -2, F_ADMIN | F_LOADING | F_STALE, NO_KEYS, SERVER,
    "<GET|LEN|RESET> [count]", "Read the slowest recent commands.",
    SUBCOMMANDS({"len/2 reset/2"},
                {"get", ADMIN | READS_ALL},
                {"help/2", ADMIN_ONLY}))
ROW("ssubscribe", subscribe, -2, F_PUBSUB | F_NOSCRIPT | F_LOADING | F_STALE, ALL, PUBSUB,
    "shardchannel+", "Subscribe to shard channels.", .uses = {NOT_KEY},
    .channels = KV_CHANNELS_EACH, .categories = READ_ONLY, .for_subscribers = true,
    .needs = KV_NEEDS_MESSAGES)
ROW("subscribe", subscribe, -2, F_PUBSUB | F_NOSCRIPT | F_LOADING | F_STALE, NO_KEYS, PUBSUB,
    "channel+", "Subscribe to channels.", .channels = KV_CHANNELS_EACH, .categories = READ_ONLY,
    .for_subscribers = true, .needs = KV_NEEDS_MESSAGES)
ROW("sunsubscribe", unsubscribe, -1, F_PUBSUB | F_NOSCRIPT | F_LOADING | F_STALE, ALL, PUBSUB,
    "[shardchannel]+", "Unsubscribe from shard channels.", .uses = {NOT_KEY},
    .categories = READ_ONLY, .for_subscribers = true)
ROW("sync", sync, 1, F_ADMIN | F_NOSCRIPT | F_NO_MULTI, NO_KEYS, SERVER, "",
    "Send an RDB file, for redis-cli --rdb.", .categories = READS_ALL | MANAGEMENT | AUDITED,
    .needs = KV_NEEDS_DATA)
ROW("time", time, 1, F_LOADING | F_STALE | F_FAST, NO_KEYS, SERVER, "", "Get this node's time.",
    .categories = READ_ONLY, .passive = true)
ROW("unsubscribe", unsubscribe, -1, F_PUBSUB | F_NOSCRIPT | F_LOADING | F_STALE, NO_KEYS, PUBSUB,
    "[channel]+", "Unsubscribe from channels.", .categories = READ_ONLY, .for_subscribers = true)
ROW("unwatch", unwatch, 1, F_NOSCRIPT | F_LOADING | F_STALE | F_FAST | F_ALLOW_BUSY, NO_KEYS,
    TRANSACTIONS, "", "Stop watching keys.", .categories = READ_ONLY, .passive = true,
    .any_shard = true)
ROW("wait", wait, 3, F_NOSCRIPT, NO_KEYS, GENERIC, "replicas timeout-ms",
    "Count the replicas that have the writes.", .categories = KV_ACL_CONNECTION | READ_ONLY,
    .needs = KV_NEEDS_DATA)
ROW("waitaof", waitaof, 4, F_NOSCRIPT, NO_KEYS, GENERIC, "local replicas timeout-ms",
    "Count the copies of the writes that are synced to disk.",
    .categories = KV_ACL_CONNECTION | READ_ONLY, .needs = KV_NEEDS_DATA)
ROW("watch", watch, -2, F_NOSCRIPT | F_LOADING | F_STALE | F_FAST | F_ALLOW_BUSY, ALL, TRANSACTIONS,
    "key+", "Make EXEC fail if a key changes.", .uses = {RO}, .categories = READ_ONLY,
    .any_shard = true, .needs = KV_NEEDS_DATA)
/* clang-format on */
