/* SPDX-License-Identifier: Apache-2.0 */
/* Where the keys are in commands whose arguments decide that. A malformed command has no keys, or
 * only its fixed one, and is refused when it is executed. */
#include <string.h>

#include "kv/command/command.h"
#include "resp/resp.h"

/* @name has only lower-case letters, so setting one bit of each byte makes the case irrelevant. */
static inline bool
is(struct kv_arg arg, const char *name)
{
    if (arg.count != strlen(name))
        return false;
    for (size_t i = 0; i < arg.count; i++)
        if ((arg.data[i] | ('a' - 'A')) != name[i])
            return false;
    return true;
}

static struct kv_key_range
counted(const struct kv_arg *argv, uint32_t argc, uint32_t at)
{
    int64_t count;
    if (!kv_resp_integer(argv[at].data, argv[at].count, &count) || count < 1 || count >= argc - at)
        return (struct kv_key_range){.step = 1};
    return (struct kv_key_range){.first = at + 1, .end = at + 1 + (uint32_t)count, .step = 1};
}

struct kv_key_range
kv_keys_counted(const struct kv_arg *argv, uint32_t argc)
{
    return counted(argv, argc, 1);
}

struct kv_key_range
kv_keys_counted_second(const struct kv_arg *argv, uint32_t argc)
{
    return counted(argv, argc, 2);
}

struct kv_key_range
kv_keys_counted_store(const struct kv_arg *argv, uint32_t argc)
{
    struct kv_key_range keys = counted(argv, argc, 2);
    keys.extra = 1;
    return keys;
}

struct kv_key_range
kv_keys_counted_pairs(const struct kv_arg *argv, uint32_t argc)
{
    uint32_t end = 2 + 2 * kv_key_count(counted(argv, argc, 1));
    return (struct kv_key_range){.first = 2, .end = end <= argc ? end : 2, .step = 2};
}

/* XREAD and XREADGROUP: the first half of what follows STREAMS. */
struct kv_key_range
kv_keys_streams(const struct kv_arg *argv, uint32_t argc)
{
    uint32_t at = 1;
    while (at < argc && !is(argv[at], "streams"))
        at += is(argv[at], "group") ? 3 : is(argv[at], "noack") ? 1 : 2;
    if (++at >= argc)
        return (struct kv_key_range){.step = 1};
    return (struct kv_key_range){.first = at, .end = at + (argc - at) / 2, .step = 1};
}

static struct kv_key_range
first_and_store(uint32_t store)
{
    return (struct kv_key_range){
        .first = store, .end = store ? store + 1 : 0, .step = 1, .extra = 1};
}

struct kv_key_range
kv_keys_sort(const struct kv_arg *argv, uint32_t argc)
{
    uint32_t store = 0;
    for (uint32_t at = 2; at + 1 < argc; at++) {
        if (is(argv[at], "store"))
            store = ++at;
        else
            at += is(argv[at], "limit") ? 2 : is(argv[at], "by") || is(argv[at], "get");
    }
    return first_and_store(store);
}

struct kv_key_range
kv_keys_georadius(const struct kv_arg *argv, uint32_t argc)
{
    uint32_t store = 0;
    for (uint32_t at = 5; at + 1 < argc; at++)
        if (is(argv[at], "store") || is(argv[at], "storedist"))
            store = ++at;
    return first_and_store(store);
}

/* These options make SET reveal the old value. */
static bool
is_set_that_reads(const struct kv_arg *argv, uint32_t argc)
{
    for (uint32_t i = 3; i < argc && argv[0].count == strlen("set"); i++) {
        /* Expiries are far more common, and the first letter rules them out. */
        uint8_t first = argv[i].count > 0 ? argv[i].data[0] | 0x20 : 0;
        if ((first == 'g' || first == 'i') &&
            (is(argv[i], "get") || is(argv[i], "ifeq") || is(argv[i], "ifne") ||
             is(argv[i], "ifdeq") || is(argv[i], "ifdne")))
            return is(argv[0], "set");
    }
    return false;
}

unsigned
kv_command_key_use(const struct kv_command *command, const struct kv_arg *argv, uint32_t argc,
                   uint32_t n)
{
    if (command->uses[0] && !is_set_that_reads(argv, argc))
        return command->uses[n > 0 && command->uses[1]];
    bool reads = command->kind == KV_READ ||
                 (command->kind == KV_LOCAL && command->flags & KV_FLAG_READONLY);
    return KV_KEY_ACCESS | (reads ? KV_KEY_RO : KV_KEY_RW | KV_KEY_UPDATE);
}

bool
kv_command_replies_briefly(const struct kv_command *command, const struct kv_arg *argv,
                           uint32_t argc)
{
    return command->brief && !is_set_that_reads(argv, argc);
}

bool
kv_command_changes_data(const struct kv_command *command, const struct kv_arg *argv)
{
    if (command->kind == KV_WRITE && command->subcommands) /* XGROUP and FUNCTION */
        return !is(argv[1], "list") && !is(argv[1], "dump") && !is(argv[1], "stats") &&
               !is(argv[1], "kill") && !is(argv[1], "help");
    return command->kind == KV_WRITE && !command->publishes;
}

bool
kv_command_may_grow(const struct kv_command *command, const struct kv_arg *argv)
{
    if (command->kind == KV_WRITE && command->subcommands) /* XGROUP and FUNCTION */
        return is(argv[1], "create") || is(argv[1], "createconsumer") || is(argv[1], "load") ||
               is(argv[1], "restore");
    return command->flags & KV_FLAG_DENYOOM;
}
