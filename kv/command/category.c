/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/command/category.h"

#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "kv/command/command.h"

#define ROW_COUNT_MAX 256u /* in each half of the table */

const char *const kv_category_names[KV_CATEGORY_COUNT] = {
    "keyspace",   "read",          "write",     "set",         "sortedset",  "list",
    "hash",       "string",        "bitmap",    "hyperloglog", "geo",        "stream",
    "pubsub",     "admin",         "fast",      "slow",        "blocking",   "dangerous",
    "connection", "transaction",   "scripting", "read-only",   "read-write", "observer",
    "monitor",    "member-manager"};

static const struct {
    const char *name;
    uint32_t category;
} groups[] = {
    [KV_GROUP_SERVER] = {"server", 0},
    [KV_GROUP_STRING] = {"string", KV_ACL_STRING},
    [KV_GROUP_BITMAP] = {"bitmap", KV_ACL_BITMAP},
    [KV_GROUP_GENERIC] = {"generic", KV_ACL_KEYSPACE},
    [KV_GROUP_HASH] = {"hash", KV_ACL_HASH},
    [KV_GROUP_LIST] = {"list", KV_ACL_LIST},
    [KV_GROUP_SET] = {"set", KV_ACL_SET},
    [KV_GROUP_SORTED_SET] = {"sorted-set", KV_ACL_SORTEDSET},
    [KV_GROUP_STREAM] = {"stream", KV_ACL_STREAM},
    [KV_GROUP_HYPERLOGLOG] = {"hyperloglog", KV_ACL_HYPERLOGLOG},
    [KV_GROUP_GEO] = {"geo", KV_ACL_GEO},
    [KV_GROUP_PUBSUB] = {"pubsub", KV_ACL_PUBSUB},
    [KV_GROUP_SCRIPTING] = {"scripting", KV_ACL_SCRIPTING},
    [KV_GROUP_TRANSACTIONS] = {"transactions", KV_ACL_TRANSACTION},
    [KV_GROUP_CONNECTION] = {"connection", KV_ACL_CONNECTION},
    [KV_GROUP_CLUSTER] = {"cluster", 0},
};

/* Every command of a user with rules is checked, so the flags are searched only once. */
static uint32_t data_categories[ROW_COUNT_MAX], local_categories[ROW_COUNT_MAX];

static bool
is_same(struct kv_arg a, const void *b, size_t count)
{
    return a.count == count && strncasecmp((const char *)a.data, b, count) == 0;
}

int
kv_category_find(struct kv_arg name)
{
    for (unsigned i = 0; i < KV_CATEGORY_COUNT; i++)
        if (is_same(name, kv_category_names[i], strlen(kv_category_names[i])))
            return (int)i;
    return -1;
}

const char *
kv_group_name(enum kv_group group)
{
    return groups[group].name;
}

static uint32_t
with_implied(uint32_t bits)
{
    bits |= bits & KV_ACL_FAST ? 0 : KV_ACL_SLOW;
    bits |= bits & KV_ACL_ADMIN ? KV_ACL_DANGEROUS : 0;
    bits |= bits & KV_ACL_READ_ONLY ? KV_ACL_READ_WRITE : 0;
    bits |= bits & KV_ACL_OBSERVER ? KV_ACL_MONITOR : 0;
    return bits | (bits & KV_ACL_MONITOR ? KV_ACL_MEMBER_MANAGER : 0);
}

static uint32_t
derive(const struct kv_command *command)
{
    static const struct {
        enum kv_flag flag;
        uint32_t category;
    } implied[] = {{KV_FLAG_WRITE, KV_ACL_WRITE},
                   {KV_FLAG_READONLY, KV_ACL_READ},
                   {KV_FLAG_FAST, KV_ACL_FAST},
                   {KV_FLAG_BLOCKING, KV_ACL_BLOCKING},
                   {KV_FLAG_ADMIN, KV_ACL_ADMIN}};
    uint32_t bits = groups[command->group].category;
    /* As in Redis, SORT and WAIT have their own categories in place of @keyspace. */
    if (command->group == KV_GROUP_GENERIC && command->categories & ~(uint32_t)KV_ACL_DANGEROUS)
        bits = 0;
    for (size_t i = 0; i < BASE_COUNT_OF(implied); i++)
        bits |= command->flags & implied[i].flag ? implied[i].category : 0;
    /* Otherwise +@read would allow scripts. */
    if (command->counts_keys)
        bits &= ~(uint32_t)KV_ACL_READ;
    if (command->kind == KV_READ)
        bits |= KV_ACL_READ_ONLY;
    if (command->kind == KV_WRITE && (kv_command_has_keys(command) || command->publishes))
        bits |= KV_ACL_READ_WRITE;
    return with_implied(bits | command->categories);
}

__attribute__((constructor)) static void
derive_all(void)
{
    skein_assert(kv_data_command_count <= ROW_COUNT_MAX && kv_local_command_count <= ROW_COUNT_MAX);
    for (size_t i = 0; i < kv_data_command_count; i++)
        data_categories[i] = derive(&kv_data_commands[i]);
    for (size_t i = 0; i < kv_local_command_count; i++)
        local_categories[i] = derive(&kv_local_commands[i]);
}

struct kv_arg
kv_subcommand_next(const char **names)
{
    struct kv_arg name = {(const uint8_t *)*names, strcspn(*names, " /")};
    *names += strcspn(*names, " ");
    *names += **names == ' ';
    return name;
}

static const struct kv_subcommands *
find_subcommand(const struct kv_command *command, struct kv_arg name, struct kv_arg *out_name)
{
    for (const struct kv_subcommands *some = command->subcommands; some && some->names; some++) {
        for (const char *names = some->names; *names;) {
            *out_name = kv_subcommand_next(&names);
            if (is_same(name, out_name->data, out_name->count))
                return some;
        }
    }
    return NULL;
}

struct kv_arg
kv_subcommand_find(const struct kv_command *command, struct kv_arg name)
{
    struct kv_arg found;
    return find_subcommand(command, name, &found) ? found : (struct kv_arg){0};
}

int
kv_subcommand_arity(const struct kv_command *command, struct kv_arg name)
{
    struct kv_arg found;
    if (!find_subcommand(command, name, &found))
        return 0;
    const char *rest = (const char *)found.data + found.count;
    return *rest == '/' ? (int)strtol(rest + 1, NULL, 10) : -2;
}

uint32_t
kv_command_categories(const struct kv_command *command, const struct kv_arg *subcommand)
{
    struct kv_arg name;
    skein_assert(!command->internal);
    const struct kv_subcommands *some =
        subcommand ? find_subcommand(command, *subcommand, &name) : NULL;
    if (some && some->categories)
        return with_implied(some->categories | groups[command->group].category);
    return command->kind == KV_LOCAL ? local_categories[command - kv_local_commands]
                                     : data_categories[command - kv_data_commands];
}

bool
kv_subcommand_is_among(struct kv_arg name, const char *names)
{
    while (*names) {
        struct kv_arg next = kv_subcommand_next(&names);
        if (next.count == name.count &&
            strncasecmp((const char *)next.data, (const char *)name.data, name.count) == 0)
            return true;
    }
    return false;
}
