/* SPDX-License-Identifier: Apache-2.0 */
/* Which rights a command needs. A local command or subcommand that is not listed needs admin, so a
 * new one is closed until somebody decides otherwise. */
#include <string.h>

#include "kv/server/local.h"
#include "kv/server/users.h"

#define ONCE_COMMAND_INDEX 4 /* SKEIN ONCE session sequence command */

static const struct {
    const char *name;
    enum kv_rights rights;
    const char *subcommands[14]; /* none: the whole command */
} local_rights[] = {
    {"acl", KV_RIGHTS_READ, {"cat", "genpass", "help", "whoami"}},
    {"asking", KV_RIGHTS_READ},
    {"auth", KV_RIGHTS_NONE},
    {"client",
     KV_RIGHTS_READ,
     {"caching", "capa", "getname", "getredir", "help", "id", "info", "no-evict", "reply",
      "setinfo", "setname", "tracking", "trackinginfo"}},
    {"cluster", KV_RIGHTS_READ},
    {"command", KV_RIGHTS_READ},
    {"config", KV_RIGHTS_READ, {"get", "help"}},
    {"discard", KV_RIGHTS_READ},
    {"echo", KV_RIGHTS_READ},
    {"evalsha", KV_RIGHTS_READ},
    {"evalsha_ro", KV_RIGHTS_READ},
    {"exec", KV_RIGHTS_READ},
    {"function", KV_RIGHTS_READ, {"dump", "help", "list", "stats"}},
    {"hello", KV_RIGHTS_NONE},
    {"info", KV_RIGHTS_READ},
    {"lastsave", KV_RIGHTS_READ},
    {"module", KV_RIGHTS_READ},
    {"multi", KV_RIGHTS_READ},
    {"ping", KV_RIGHTS_READ},
    {"psubscribe", KV_RIGHTS_READ},
    {"pubsub", KV_RIGHTS_READ},
    {"punsubscribe", KV_RIGHTS_READ},
    {"quit", KV_RIGHTS_NONE},
    {"readonly", KV_RIGHTS_READ},
    {"readwrite", KV_RIGHTS_READ},
    {"reset", KV_RIGHTS_NONE},
    {"role", KV_RIGHTS_READ},
    {"script", KV_RIGHTS_READ, {"exists", "help", "load"}},
    {"select", KV_RIGHTS_READ},
    {"sentinel",
     KV_RIGHTS_READ,
     {"ckquorum", "get-master-addr-by-name", "help", "master", "masters", "myid", "replicas",
      "sentinels", "slaves"}},
    {"skein",
     KV_RIGHTS_READ,
     {"api", "can-stop", "help", "leader", "members", "partitions", "read", "slot"}},
    {"skein", KV_RIGHTS_WRITE, {"once", "session"}},
    {"ssubscribe", KV_RIGHTS_READ},
    {"subscribe", KV_RIGHTS_READ},
    {"sunsubscribe", KV_RIGHTS_READ},
    {"time", KV_RIGHTS_READ},
    {"unsubscribe", KV_RIGHTS_READ},
    {"unwatch", KV_RIGHTS_READ},
    {"wait", KV_RIGHTS_READ},
    {"watch", KV_RIGHTS_READ},
};

static enum kv_rights
for_data(const struct kv_command *command)
{
    if (command->kind == KV_READ)
        return KV_RIGHTS_READ;
    /* A write that names no keys, such as FLUSHALL, affects them all. Scripts cannot call one. */
    return kv_command_has_keys(command) || command->publishes ? KV_RIGHTS_WRITE : KV_RIGHTS_ADMIN;
}

static enum kv_rights
for_local(const struct kv_command *command, const struct kv_arg *argv, uint32_t argc)
{
    for (size_t i = 0; i < BASE_COUNT_OF(local_rights); i++) {
        const char *const *subcommands = local_rights[i].subcommands;
        if (strcmp(local_rights[i].name, command->name) != 0)
            continue;
        if (!subcommands[0] || argc < 2)
            return local_rights[i].rights;
        for (size_t k = 0; k < BASE_COUNT_OF(local_rights[i].subcommands) && subcommands[k]; k++)
            if (kv_local_is(&argv[1], subcommands[k]))
                return local_rights[i].rights;
    }
    return KV_RIGHTS_ADMIN;
}

const char *
kv_command_read_only_name(const struct kv_command *command)
{
    static const char *const names[][2] = {
        {"eval", "eval_ro"}, {"evalsha", "evalsha_ro"}, {"fcall", "fcall_ro"}};
    for (size_t i = 0; i < BASE_COUNT_OF(names); i++)
        if (strcmp(command->name, names[i][0]) == 0)
            return names[i][1];
    return NULL;
}

enum kv_rights
kv_rights_needed(const struct kv_command *command, const struct kv_arg *argv, uint32_t argc)
{
    if (!command)
        return KV_RIGHTS_READ;
    if (command->kind != KV_LOCAL && !(command->script && !command->counts_keys)) /* FUNCTION */
        return for_data(command);
    if (argc > ONCE_COMMAND_INDEX && kv_conn_is_session(argv, argc)) {
        const struct kv_command *inner = kv_command_find(argv[ONCE_COMMAND_INDEX]);
        if (inner && inner->kind == KV_WRITE)
            return for_data(inner);
    }
    return for_local(command, argv, argc);
}
