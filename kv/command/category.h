/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CATEGORY_H
#define KV_CATEGORY_H

#include <stdbool.h>
#include <stdint.h>

#include "resp/arg.h"

/* The groups of COMMAND DOCS, and the categories by which rules allow commands. */

enum kv_group {
    KV_GROUP_SERVER,
    KV_GROUP_STRING,
    KV_GROUP_BITMAP,
    KV_GROUP_GENERIC,
    KV_GROUP_HASH,
    KV_GROUP_LIST,
    KV_GROUP_SET,
    KV_GROUP_SORTED_SET,
    KV_GROUP_STREAM,
    KV_GROUP_HYPERLOGLOG,
    KV_GROUP_GEO,
    KV_GROUP_PUBSUB,
    KV_GROUP_SCRIPTING,
    KV_GROUP_TRANSACTIONS,
    KV_GROUP_CONNECTION,
    KV_GROUP_CLUSTER,
};

/* Stored rules name a category by the number of its bit, so those numbers never change. */
enum kv_category {
    KV_ACL_KEYSPACE = 1 << 0,
    KV_ACL_READ = 1 << 1,
    KV_ACL_WRITE = 1 << 2,
    KV_ACL_SET = 1 << 3,
    KV_ACL_SORTEDSET = 1 << 4,
    KV_ACL_LIST = 1 << 5,
    KV_ACL_HASH = 1 << 6,
    KV_ACL_STRING = 1 << 7,
    KV_ACL_BITMAP = 1 << 8,
    KV_ACL_HYPERLOGLOG = 1 << 9,
    KV_ACL_GEO = 1 << 10,
    KV_ACL_STREAM = 1 << 11,
    KV_ACL_PUBSUB = 1 << 12,
    KV_ACL_ADMIN = 1 << 13,
    KV_ACL_FAST = 1 << 14,
    KV_ACL_SLOW = 1 << 15,
    KV_ACL_BLOCKING = 1 << 16,
    KV_ACL_DANGEROUS = 1 << 17,
    KV_ACL_CONNECTION = 1 << 18,
    KV_ACL_TRANSACTION = 1 << 19,
    KV_ACL_SCRIPTING = 1 << 20,
    /* What the predefined rules allow. A row names the least of each ladder: read-write includes
     * read-only, and each role includes those before it. */
    KV_ACL_READ_ONLY = 1 << 21,
    KV_ACL_READ_WRITE = 1 << 22,
    KV_ACL_OBSERVER = 1 << 23,
    KV_ACL_MONITOR = 1 << 24,
    KV_ACL_MEMBER_MANAGER = 1 << 25,

    /* The rest are traits of a command, which no rule can name. */
    KV_ACL_READS_ALL = 1 << 26,    /* it can reveal any key, so it needs the right to read all */
    KV_ACL_WRITES_ALL = 1 << 27,   /* it can change any key */
    KV_ACL_ALL_CHANNELS = 1 << 28, /* it can reveal any message */
    KV_ACL_MANAGEMENT = 1 << 29,   /* the anonymous role limits it */
    KV_ACL_AUDITED = 1 << 30
};
#define KV_REDIS_CATEGORY_COUNT 21u
#define KV_CATEGORY_COUNT 26u
#define KV_ACL_OF_REDIS ((UINT32_C(1) << KV_REDIS_CATEGORY_COUNT) - 1)

/* Subcommands that have the same categories. */
struct kv_subcommands {
    const char *names;   /* separated by spaces; "name/n" has the arity n, and others have -2 */
    uint32_t categories; /* beyond that of the group; 0: those of the command */
};

struct kv_command;

extern const char *const kv_category_names[KV_CATEGORY_COUNT];
/* kv_category_find - the number of its bit, by name in any case; -1 if it is unknown. */
int kv_category_find(struct kv_arg name);
const char *kv_group_name(enum kv_group group);

/* kv_subcommand_next - take the first of @names, which is not empty. */
struct kv_arg kv_subcommand_next(const char **names);
/* kv_subcommand_is_among - whether @names has @name, in any case. */
bool kv_subcommand_is_among(struct kv_arg name, const char *names);
/* kv_subcommand_find - @name as the row spells it; empty if the row does not list it. */
struct kv_arg kv_subcommand_find(const struct kv_command *command, struct kv_arg name);
/* kv_subcommand_arity - as that of a command; 0 if the row does not list @name. */
int kv_subcommand_arity(const struct kv_command *command, struct kv_arg name);
/* kv_command_categories - of a command that clients can name. A @subcommand that is NULL or that
 * the row does not list has those of the command. */
uint32_t kv_command_categories(const struct kv_command *command, const struct kv_arg *subcommand);

#endif
