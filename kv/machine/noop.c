/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/machine/noop.h"

#include "kv/command/command.h"
#include "kv/machine/types/object.h"

#define ZERO_REPLY ":0\r\n"
#define ZERO_BYTES (sizeof ZERO_REPLY - 1)

/* The type of the collection whose members the command names, or KV_NONE if it names keys. */
static enum kv_type
type_of(const struct kv_command *command)
{
    switch (command->group) {
    case KV_GROUP_SET:
        return KV_SET;
    case KV_GROUP_SORTED_SET:
        return KV_ZSET;
    case KV_GROUP_HASH:
        return KV_HASH;
    default:
        return KV_NONE;
    }
}

bool
kv_noop_is_known(const struct kv_command *command)
{
    return command->noop != KV_NOOP_UNKNOWN;
}

/* A log entry would advance log time to the present. */
static bool
would_expire(const struct keyspace *keys, const struct keyspace_entry *entry)
{
    return entry->field_expiry_ms ||
           (entry->expiry_ms && entry->expiry_ms <= kv_keyspace_now_ms(keys));
}

static bool
keys_exist(struct keyspace *keys, const struct kv_arg *argv, uint32_t end)
{
    bool holds = true;
    for (uint32_t i = 1; i < end && holds; i++) {
        struct keyspace_entry entry = {0};
        holds = kv_keyspace_get(keys, argv[i], &entry) && !would_expire(keys, &entry);
        kv_keyspace_entry_deinit(&entry);
    }
    return holds;
}

static bool
holds_for_members(struct keyspace *keys, enum kv_type type, bool adds, const struct kv_arg *argv,
                  uint32_t end)
{
    struct kv_object object;
    double score;
    if (!kv_object_open(&object, keys, argv[1], type))
        return false;
    bool holds = object.stored.type != KV_NONE && !would_expire(keys, &object.stored);
    for (uint32_t i = 2; i < end && holds; i++) {
        bool exists = type == KV_ZSET ? kv_zset_score(&object, argv[i], &score)
                                      : kv_map_has(&object, argv[i]);
        holds = exists == adds;
    }
    kv_object_close(&object);
    return holds;
}

bool
kv_noop_holds(const struct kv_exec *exec, const struct kv_command *command,
              const struct kv_arg *argv, uint32_t argc)
{
    if (!kv_noop_is_known(command))
        return false;
    for (uint32_t i = 1; i < argc; i++) /* the write might be refused */
        if (argv[i].count > exec->limits->key_bytes_max ||
            argv[i].count > exec->limits->value_bytes_max)
            return false;
    enum kv_type type = type_of(command);
    bool adds = command->noop == KV_NOOP_IF_PRESENT;
    bool ends_with_value = adds && type != KV_SET;
    if (type == KV_NONE)
        return keys_exist(exec->keys, argv, argc - ends_with_value);
    return holds_for_members(exec->keys, type, adds, argv, argc - ends_with_value);
}

bool
kv_noop_is_reply(struct bytes replies)
{
    return replies.count >= ZERO_BYTES && memcmp(replies.data, ZERO_REPLY, ZERO_BYTES) == 0 &&
           memcmp(replies.data, replies.data + ZERO_BYTES, replies.count - ZERO_BYTES) == 0;
}
