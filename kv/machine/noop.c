/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/machine/noop.h"

#include "kv/command/command.h"
#include "kv/machine/types/object.h"

#define ZERO_REPLY ":0\r\n"
#define ZERO_BYTES (sizeof ZERO_REPLY - 1)

/* A command that adds changes nothing if all that it names exists, and one that removes if none. */
static const struct rule {
    void (*exec)(struct kv_exec *, const struct kv_arg *, uint32_t);
    enum kv_type type; /* KV_NONE: it names keys, not members */
    bool adds;
    bool ends_with_value;
} rules[] = {
    {kv_exec_cmd_sadd, KV_SET, .adds = true},
    {kv_exec_cmd_srem, KV_SET},
    {kv_exec_cmd_zrem, KV_ZSET},
    {kv_exec_cmd_hsetnx, KV_HASH, .adds = true, .ends_with_value = true},
    {kv_exec_cmd_hdel, KV_HASH},
    {kv_exec_cmd_setnx, KV_NONE, .adds = true, .ends_with_value = true},
    {kv_exec_cmd_del, KV_NONE},
};

static const struct rule *
rule_of(const struct kv_command *command)
{
    if (!command->brief)
        return NULL;
#pragma GCC unroll 16 /* every write of a turn is looked up */
    for (size_t i = 0; i < BASE_COUNT_OF(rules); i++)
        if (command->exec == rules[i].exec)
            return &rules[i];
    return NULL;
}

bool
kv_noop_is_known(const struct kv_command *command)
{
    return rule_of(command) != NULL;
}

/* A log entry would advance log time to the present. */
static bool
would_expire(const struct keyspace *keys, const struct keyspace_entry *entry)
{
    return entry->field_expiry_ms ||
           (entry->expiry_ms && entry->expiry_ms <= kv_keyspace_now_ms(keys));
}

static bool
holds_for_keys(struct keyspace *keys, const struct rule *rule, const struct kv_arg *argv,
               uint32_t end)
{
    bool holds = true;
    for (uint32_t i = 1; i < end && holds; i++) {
        struct keyspace_entry entry = {0};
        holds = kv_keyspace_get(keys, argv[i], &entry) == rule->adds && !would_expire(keys, &entry);
        kv_keyspace_entry_deinit(&entry);
    }
    return holds;
}

static bool
holds_for_members(struct keyspace *keys, const struct rule *rule, const struct kv_arg *argv,
                  uint32_t end)
{
    struct kv_object object;
    double score;
    if (!kv_object_open(&object, keys, argv[1], rule->type))
        return false;
    bool holds = !would_expire(keys, &object.stored);
    for (uint32_t i = 2; i < end && holds; i++) {
        bool exists = rule->type == KV_ZSET ? kv_zset_score(&object, argv[i], &score)
                                            : kv_map_has(&object, argv[i]);
        holds = exists == rule->adds;
    }
    kv_object_close(&object);
    return holds;
}

bool
kv_noop_holds(const struct kv_exec *exec, const struct kv_command *command,
              const struct kv_arg *argv, uint32_t argc)
{
    const struct rule *rule = rule_of(command);
    if (!rule)
        return false;
    for (uint32_t i = 1; i < argc; i++) /* the write might be refused */
        if (argv[i].count > exec->limits->key_bytes_max ||
            argv[i].count > exec->limits->value_bytes_max)
            return false;
    if (rule->type == KV_NONE)
        return holds_for_keys(exec->keys, rule, argv, argc - rule->ends_with_value);
    return holds_for_members(exec->keys, rule, argv, argc - rule->ends_with_value);
}

bool
kv_noop_is_reply(struct bytes replies)
{
    return replies.count >= ZERO_BYTES && memcmp(replies.data, ZERO_REPLY, ZERO_BYTES) == 0 &&
           memcmp(replies.data, replies.data + ZERO_BYTES, replies.count - ZERO_BYTES) == 0;
}
