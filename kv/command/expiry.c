/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/command/expiry.h"

#include <inttypes.h>
#include <string.h>
#include <strings.h>

#include "kv/command/reply.h"
#include "resp/resp.h"

static bool
is_word(struct kv_arg arg, const char *word)
{
    return arg.count == strlen(word) && strncasecmp((const char *)arg.data, word, arg.count) == 0;
}

/* Returns 0 for an invalid number, which the command itself refuses. */
static uint64_t
number_of(struct kv_arg arg, uint64_t unit)
{
    int64_t number;
    if (!kv_resp_integer(arg.data, arg.count, &number) || number < 0 ||
        (uint64_t)number > INT64_MAX / unit)
        return 0;
    return (uint64_t)number * unit;
}

static uint64_t
find_option(const struct kv_command *command, const struct kv_arg *argv, uint32_t argc,
            uint64_t first)
{
    /* Only HSETEX, which replaces values, has two arguments for each field. */
    uint64_t field_argc = command->group == KV_GROUP_HASH && command->name[1] == 's' ? 2 : 1;
    for (uint64_t at = first; at + 1 < argc; at++) {
        if (is_word(argv[at], "exat"))
            return number_of(argv[at + 1], 1000);
        if (is_word(argv[at], "pxat"))
            return number_of(argv[at + 1], 1);
        if (command->group == KV_GROUP_HASH && is_word(argv[at], "fields"))
            at += 1 + field_argc * (uint32_t)number_of(argv[at + 1], 1);
    }
    return 0;
}

uint64_t
kv_command_expiry_ms(const struct kv_command *command, const struct kv_arg *argv, uint32_t argc)
{
    switch ((enum kv_expires)command->expires) {
    case KV_EXPIRES_NEVER:
        break;
    case KV_EXPIRES_AT_SECONDS:
        return number_of(argv[2], 1000);
    case KV_EXPIRES_AT_MS:
        return number_of(argv[2], 1);
    case KV_EXPIRES_IF_ABSTTL:
        for (uint32_t at = 4; at < argc; at++)
            if (is_word(argv[at], "absttl"))
                return number_of(argv[2], 1);
        break;
    case KV_EXPIRES_AFTER_KEY:
        return find_option(command, argv, argc, 2);
    case KV_EXPIRES_AFTER_VALUE:
        return find_option(command, argv, argc, 3);
    case KV_EXPIRES_AFTER_PAIRS:
        return find_option(command, argv, argc, 2 + 2 * (uint64_t)(uint32_t)number_of(argv[1], 1));
    }
    return 0;
}

bool
kv_command_deletes_keys(const struct kv_command *command, const struct kv_arg *argv, uint32_t argc,
                        uint64_t now_ms)
{
    const char *name = command->name;
    int64_t number;
    if (strcmp(name, "del") == 0 || strcmp(name, "unlink") == 0 || strcmp(name, "getdel") == 0)
        return true;
    uint64_t expiry_ms = kv_command_expiry_ms(command, argv, argc);
    bool has_passed = expiry_ms > 0 && expiry_ms <= now_ms;
    if (strcmp(name, "getex") == 0)
        return has_passed;
    bool is_expiry = command->group == KV_GROUP_GENERIC && command->kind == KV_WRITE &&
                     strstr(name, "expire") && argc == 3;
    return is_expiry &&
           (has_passed || (kv_resp_integer(argv[2].data, argv[2].count, &number) && number <= 0));
}

void
kv_reply_early_expiry(struct wire_writer *out, uint64_t log_ms, uint64_t wall_ms)
{
    kv_reply_errorf(out,
                    "ERR the cluster's log time is %" PRIu64
                    " s ahead of this node's clock, so this expiry is past already; the command "
                    "was not applied; give a relative time, or see \"Wrong clocks\" in the manual",
                    (log_ms - wall_ms) / 1000);
}
