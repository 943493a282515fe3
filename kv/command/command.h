/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_COMMAND_H
#define KV_COMMAND_H

#include <stdbool.h>
#include <stdint.h>

#include "base/wire.h"
#include "kv/command/batch.h"
#include "kv/command/category.h"

/*
 * The command table: every command the store knows, one row each, in data_rows.h and local_rows.h.
 *
 * LOCAL commands are answered by the server (kv/server, on the node the client is connected to),
 * READ and WRITE by the machine (kv/machine, everywhere the same). COMMAND is answered from this
 * table.
 */

enum kv_command_kind { KV_LOCAL, KV_READ, KV_WRITE };

/* How a command is handled if its keys are in several Raft groups, or if it addresses all of
 * them (kv/server/turn/conn_scatter.c). One part for each group is executed in parallel, and the
 * replies are merged. */
enum kv_scatter {
    KV_SCATTER_REFUSED, /* it must be atomic, so it cannot be divided: CROSSSLOT */
    KV_SCATTER_SUM,     /* the parts' numbers are added */
    KV_SCATTER_GATHER,  /* an array with one element for each key, in the keys' order */
    KV_SCATTER_CONCAT,  /* the parts' arrays are concatenated */
    KV_SCATTER_OK,      /* OK if every part replies OK */
    KV_SCATTER_ANY,     /* one part's reply, which is null only if all replies are null */
    KV_SCATTER_WALK,    /* SCAN: one cursor advances through all parts together */
    KV_SCATTER_ANYWHERE /* not divided: any one group will do, and by default the first */
};

/* How many elements a command visits, from which kv/machine/cost/long_work.c estimates its time. */
enum kv_reach {
    KV_REACH_FEW,
    KV_REACH_WHOLE,    /* all elements of each of its keys */
    KV_REACH_EDIT,     /* a few bytes in place, but a table on disk copies the whole string */
    KV_REACH_OFFSET,   /* as EDIT, and the string may grow to the offset in argv[2] */
    KV_REACH_STRING,   /* all of a string, and nothing of a collection */
    KV_REACH_RANKS,    /* between the ranks in argv[2] and argv[3], unless these are scores */
    KV_REACH_OUTSIDE,  /* all elements outside the ranks in argv[2] and argv[3] */
    KV_REACH_RANGE,    /* between two scores, names or ids; LIMIT or COUNT may bound it */
    KV_REACH_NUMBER,   /* as many as argv[2] says */
    KV_REACH_DRAWS,    /* as NUMBER, but a negative number may exceed the collection's size */
    KV_REACH_COUNTED,  /* as many as COUNT says, from any of its keys */
    KV_REACH_CURSOR,   /* as many as COUNT says */
    KV_REACH_KEYSPACE, /* all keys */
    KV_REACH_EXPIRED,  /* the expired keys that are not counted yet */
    KV_REACH_ANY_KEY,  /* keys until it finds an unexpired key that the user may see */
    KV_REACH_PRODUCT,  /* the lengths of two strings, multiplied */
    KV_REACH_SKETCHES, /* the registers of each key */
    KV_REACH_UNREAD,   /* the entries of streams after the given ids */
    KV_REACH_TRIMMED,  /* the entries that MAXLEN or MINID removes */
    KV_REACH_SORTED,   /* all, or only those within LIMIT if BY asks for no sorting */
    KV_REACH_PENDING,  /* a stream's pending entries and consumers */
};

/* What a command does with a key, in the terms of COMMAND GETKEYSANDFLAGS. ACCESS needs the right
 * to read the key, and UPDATE, INSERT and DELETE the right to write it. */
enum kv_key_use {
    KV_KEY_RO = 1 << 0,
    KV_KEY_RW = 1 << 1,
    KV_KEY_OW = 1 << 2,
    KV_KEY_RM = 1 << 3,
    KV_KEY_ACCESS = 1 << 4,
    KV_KEY_UPDATE = 1 << 5,
    KV_KEY_INSERT = 1 << 6,
    KV_KEY_DELETE = 1 << 7,
    KV_KEY_NOT_KEY = 1 << 8 /* a shard channel, which is routed like a key */
};

/* Redis' flags, in the order in which COMMAND lists them. */
enum kv_flag {
    KV_FLAG_WRITE = 1 << 0,
    KV_FLAG_READONLY = 1 << 1,
    KV_FLAG_DENYOOM = 1 << 2,
    KV_FLAG_ADMIN = 1 << 3,
    KV_FLAG_PUBSUB = 1 << 4,
    KV_FLAG_NOSCRIPT = 1 << 5,
    KV_FLAG_BLOCKING = 1 << 6,
    KV_FLAG_LOADING = 1 << 7,
    KV_FLAG_STALE = 1 << 8,
    KV_FLAG_SKIP_SLOWLOG = 1 << 9,
    KV_FLAG_ASKING = 1 << 10,
    KV_FLAG_FAST = 1 << 11,
    KV_FLAG_NO_AUTH = 1 << 12,
    KV_FLAG_NO_MANDATORY_KEYS = 1 << 13,
    KV_FLAG_NO_MULTI = 1 << 14,
    KV_FLAG_MOVABLEKEYS = 1 << 15,
    KV_FLAG_ALLOW_BUSY = 1 << 16,
};

/* How much a command may add, or need while it runs, beyond the size of its arguments. */
enum kv_growth {
    KV_GROWS_BY_ARGUMENTS,
    KV_GROWS_TO_BYTE, /* a string, up to the offset in argv[2] */
    KV_GROWS_TO_BIT,
    KV_GROWS_UNKNOWN /* the growth depends on other keys or on encoded data */
};

/* What the client of a blocking command waits for (kv/server/blocking/conn_block.c). */
enum kv_blocks {
    KV_BLOCKS_NEVER,
    KV_BLOCKS_POP,   /* an element of any of its lists */
    KV_BLOCKS_MOVE,  /* an element of its first list, to move to its second list */
    KV_BLOCKS_ZPOP,  /* a member of any of its sorted sets */
    KV_BLOCKS_READ,  /* with BLOCK, an entry of any of its streams, which every reader gets */
    KV_BLOCKS_GROUP, /* as KV_BLOCKS_READ, but only one consumer of each group gets the entry */
};

/* What a LOCAL command needs from its node. A witness, which votes but stores no data, lacks these
 * things (kv/server/access/conn_witness.c). */
enum kv_needs {
    KV_NEEDS_NOTHING,
    KV_NEEDS_DATA,
    KV_NEEDS_MESSAGES,
    KV_NEEDS_SCRIPTS,
    KV_NEEDS_USERS,
    KV_NEEDS_CLIENTS /* the clients of the other nodes */
};

/* The operation with which a command combines sets or sorted sets. It bounds the work and the size
 * of the result. */
enum kv_combines {
    KV_COMBINES_NOTHING,
    KV_COMBINES_UNION,
    KV_COMBINES_INTERSECTION,
    KV_COMBINES_DIFFERENCE
};

/* The end of a list or a sorted set from which a command of the form "key [count]" takes elements
 * (kv/machine/cost/takes.h). */
enum kv_pops { KV_POPS_NOTHING, KV_POPS_FIRST, KV_POPS_LAST };

/* What a reply holds, where the command's reach does not tell. */
enum kv_replies_with {
    KV_REPLIES_ANY,
    KV_REPLIES_NUMBER,    /* only a number, however many elements it visits */
    KV_REPLIES_FIELDS,    /* the values of the hash's fields that it names */
    KV_REPLIES_TIME_LEFT, /* the time until an expiry, which depends on its partition's clock */
};

/* When a write changes nothing and replies 0 (kv/machine/noop.h). */
enum kv_noop {
    KV_NOOP_UNKNOWN,
    KV_NOOP_IF_PRESENT, /* all keys or members that it names exist */
    KV_NOOP_IF_ABSENT,  /* the key exists, but none of the members that it names */
};

/* Where a command may name the moment at which something expires (kv/command/expiry.h). */
enum kv_expires {
    KV_EXPIRES_NEVER,
    KV_EXPIRES_AT_SECONDS,  /* argv[2] */
    KV_EXPIRES_AT_MS,       /* argv[2] */
    KV_EXPIRES_IF_ABSTTL,   /* argv[2], in ms, with that option */
    KV_EXPIRES_AFTER_KEY,   /* EXAT or PXAT, among the options that follow the key */
    KV_EXPIRES_AFTER_VALUE, /* the same, after a key and a value */
    KV_EXPIRES_AFTER_PAIRS, /* the same, after a count and so many keys with values */
};

/* The commands that need code of their own outside their function, and why. A new command that
 * resembles one of them probably needs the same. */
enum kv_special {
    KV_SPECIAL_NONE,
    KV_SPECIAL_BITFIELD, /* its operations decide how far the string grows */
    KV_SPECIAL_BITOP,    /* whether a repeated key matters depends on its operation */
    KV_SPECIAL_COPY,     /* it needs as much memory as its source has */
    KV_SPECIAL_FCALL,    /* FUNCTION STATS reports it while it runs */
    KV_SPECIAL_FLUSHALL, /* a transaction must forget the keys of all databases */
    KV_SPECIAL_FLUSHDB,  /* a transaction must forget the keys of one database */
    KV_SPECIAL_GETEX,    /* a new expiry may copy the string */
    KV_SPECIAL_MSET,     /* a transaction divides a short one directly into its pairs */
    KV_SPECIAL_PUBLISH,  /* a transaction chooses the partition for its message */
    KV_SPECIAL_RESTORE,  /* its work follows the size of its payload */
    KV_SPECIAL_SORT,     /* its patterns read keys that it does not name */
    KV_SPECIAL_SWAPDB,   /* it changes which keys two whole databases have */
    KV_SPECIAL_XCLAIM,   /* it may add a pending entry for each of its ids */
    KV_SPECIAL_XINFO,    /* its reply depends on the version of Redis that is reported */
    /* These are the internal commands of the same names. */
    KV_SPECIAL_EFFECTS,
    KV_SPECIAL_INSTALL,
    KV_SPECIAL_SHARED,
    KV_SPECIAL_TRY,
    KV_SPECIAL_WAITER,
    KV_SPECIAL_WEIGH,
};

/* Which arguments are channels. */
enum kv_channels { KV_CHANNELS_NONE, KV_CHANNELS_FIRST, KV_CHANNELS_EACH, KV_CHANNELS_PATTERNS };

struct kv_exec;  /* machine side: state, log time, reply (kv/machine/exec.h) */
struct kv_local; /* server side: connection (kv/server/local.h) */

/* The positions of a command's keys: `extra`, unless that is 0, and then first, first + step and
 * so on, up to but excluding `end`. */
struct kv_key_range {
    uint32_t first, end, step, extra;
};

static inline uint32_t
kv_key_count(struct kv_key_range keys)
{
    return (keys.extra != 0) + (keys.end - keys.first + keys.step - 1) / keys.step;
}

/* kv_key_at - the position of key @n, which is below kv_key_count. */
static inline uint32_t
kv_key_at(struct kv_key_range keys, uint32_t n)
{
    return keys.extra && n == 0 ? keys.extra : keys.first + (n - (keys.extra != 0)) * keys.step;
}

struct kv_command {
    const char *name; /* lower case */
    int arity;        /* as in Redis: n means exactly n, -n at least n, counting the name */
    enum kv_command_kind kind;
    uint32_t flags; /* enum kv_flag */
    int first_key, last_key, key_step;
    enum kv_scatter scatter;
    void (*exec)(struct kv_exec *exec, const struct kv_arg *argv,
                 uint32_t argc); /* executes a READ or WRITE command */
    /* Executes a LOCAL command. */
    void (*local)(struct kv_local *local, const struct kv_arg *argv, uint32_t argc);
    bool counts_keys; /* argv[2] is how many keys follow it; first_key is 0 */
    /* Finds the keys of any other command whose key positions depend on its arguments. */
    struct kv_key_range (*find_keys)(const struct kv_arg *argv, uint32_t argc);
    uint8_t edition; /* The edition that the whole command needs, or 0 if kv_edition_of decides. */
    uint8_t blocks;  /* enum kv_blocks */
    bool brief;      /* short reply, except for some SETs (kv_command_replies_briefly) */
    uint8_t revised; /* the last edition that changed its behaviour (kv/compat/commands.h), or 0 */
    bool has_new_options;   /* a later edition has added syntax to the command */
    bool script;            /* it runs Lua, or carries a script's effects (scripting.h) */
    bool publishes;         /* it publishes a message (kv/machine/publish.h) */
    bool internal;          /* only nodes use it, and it runs even where nobody waits for a reply */
    bool lists_keys;        /* its reply names keys that are not among its arguments */
    bool caches_script;     /* EVAL or EVALSHA: argv[1] is a script or its digest */
    bool manages_functions; /* the command is FUNCTION */
    bool of_patterns;       /* it subscribes to patterns, or unsubscribes from them */
    bool wakes;             /* it can make data available to a blocked client */
    bool renames;           /* it gives a value another key, or moves it to another database */
    bool has_weights;       /* each of its source keys has a weight */
    bool keeps_elements;    /* a write that removes no element from its collection */
    uint8_t combines;       /* enum kv_combines */
    uint8_t pops;           /* enum kv_pops */
    uint8_t replies;        /* enum kv_replies_with */
    uint8_t noop;           /* enum kv_noop */
    uint8_t special;        /* enum kv_special */
    uint8_t expires;        /* enum kv_expires */
    /* The next five fields are for LOCAL commands. A passive command can be answered without first
     * submitting the commands that were pipelined before it. It never suspends, does not read the
     * data, and does not change how earlier replies are sent. */
    bool passive;
    bool any_shard;                  /* it needs nothing that only shard 0 has */
    bool for_subscribers;            /* a subscriber may send it in RESP2 */
    uint8_t needs;                   /* enum kv_needs */
    const char *passive_subcommands; /* separated by spaces; may be NULL */
    enum kv_growth growth;
    enum kv_reach reach;
    enum kv_channels channels;
    /* The enum kv_key_use of the first key, and of the other keys if it differs. By default a
     * command reads its keys, and updates them unless it has KV_FLAG_READONLY. */
    uint16_t uses[2];
    /* ACL categories beyond those that its group and flags imply (kv_command_categories). */
    uint32_t categories;
    const struct kv_subcommands *subcommands; /* ends with NULL names; may be NULL */
    /* For COMMAND DOCS. In the syntax TOKEN is a keyword and name a value. [a b] is optional, <a b>
     * is a group, a|b is a choice within either, and a + after an element repeats it. */
    enum kv_group group;
    const char *syntax, *summary;
    bool takes; /* it removes or claims what it replies with (kv/server/blocking/pop.h) */
};

static inline bool
kv_command_has_keys(const struct kv_command *command)
{
    return command->first_key || command->counts_keys || command->find_keys;
}

/* kv_routes_by_first_argument - true if that is the only key that @command touches. SORT_RO has one
 * key too, but reads others through its patterns. */
static inline bool
kv_routes_by_first_argument(const struct kv_command *command)
{
    return command->first_key == 1 && command->last_key == 1 && !command->find_keys &&
           command->special != KV_SPECIAL_SORT;
}

/* The two halves of the table, each in alphabetical order. */
extern const struct kv_command kv_data_commands[]; /* READ and WRITE: data_rows.h */
extern const size_t kv_data_command_count;
extern const struct kv_command kv_local_commands[]; /* LOCAL: local_rows.h */
extern const size_t kv_local_command_count;

/* kv_data_command_find - find a READ or WRITE command by name, ignoring case, or return NULL. */
const struct kv_command *kv_data_command_find(struct kv_arg name);
/* kv_command_find - find a command by name, ignoring case, or return NULL. It searches the
 * machine's rows (kv/machine/exec/command_data.c) and the server's
 * (kv/server/local/command_local.c). */
const struct kv_command *kv_command_find(struct kv_arg name);
/* kv_command_at - the command at @index in alphabetical order, or NULL past the end. */
const struct kv_command *kv_command_at(size_t index);
bool kv_command_arity_ok(const struct kv_command *command, uint32_t argc);
/* kv_command_keys - the positions of the keys, or an empty range if there are none. @argc must
 * satisfy kv_command_arity_ok. */
struct kv_key_range kv_command_keys(const struct kv_command *command, const struct kv_arg *argv,
                                    uint32_t argc);

/* kv_command_key_use - the enum kv_key_use of key number @n. */
unsigned kv_command_key_use(const struct kv_command *command, const struct kv_arg *argv,
                            uint32_t argc, uint32_t n);

/* kv_command_changes_data - whether the command may change a key or a library. */
bool kv_command_changes_data(const struct kv_command *command, const struct kv_arg *argv);
/* kv_command_may_grow - whether the command may add data, and so is refused while memory or disk
 * space is short. A script itself is not refused, but the commands that it calls may be. */
bool kv_command_may_grow(const struct kv_command *command, const struct kv_arg *argv);

/* kv_command_replies_briefly - whether it is a write whose reply is short, whatever is stored. */
bool kv_command_replies_briefly(const struct kv_command *command, const struct kv_arg *argv,
                                uint32_t argc);

/* Functions for the field find_keys (command_keys.c). The first three serve commands that state
 * their number of keys: in argument 1, in argument 2, or in argument 2 after a destination key. */
struct kv_key_range kv_keys_counted(const struct kv_arg *argv, uint32_t argc);
struct kv_key_range kv_keys_counted_second(const struct kv_arg *argv, uint32_t argc);
struct kv_key_range kv_keys_counted_store(const struct kv_arg *argv, uint32_t argc);
struct kv_key_range kv_keys_counted_pairs(const struct kv_arg *argv, uint32_t argc);
struct kv_key_range kv_keys_streams(const struct kv_arg *argv, uint32_t argc);
struct kv_key_range kv_keys_sort(const struct kv_arg *argv, uint32_t argc);
struct kv_key_range kv_keys_georadius(const struct kv_arg *argv, uint32_t argc);

#endif
