/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/command/edition.h"

#include <stdbool.h>

#include "kv/machine/exec.h"
#include "kv/rdb/format.h"

/* SET key value IFEQ old. */
#define IFEQ_ARGC_MIN 5u
/* COPY source destination. */
#define COPY_ARGC_PLAIN 3u

/* In any case; @name: lower case. */
static bool
is(struct kv_arg arg, const char *name)
{
    size_t i = 0;
    for (; i < arg.count && name[i]; i++) {
        uint8_t byte = arg.data[i];
        if (byte != (uint8_t)name[i] && (byte < 'A' || byte > 'Z' || byte + 32 != name[i]))
            return false;
    }
    return i == arg.count && !name[i];
}

static bool
names_other_db(const struct kv_arg *argv, uint32_t argc)
{
    for (uint32_t i = COPY_ARGC_PLAIN; i + 1 < argc; i++)
        if (is(argv[i], "db") && !is(argv[i + 1], "0"))
            return true;
    return false;
}

/* Of a command that is marked `revised`: whether earlier editions refuse these arguments. */
static bool
has_new_syntax(const struct kv_command *command, const struct kv_arg *argv, uint32_t argc)
{
    if (!kv_command_arity_ok(command, argc))
        return false;
    if (is(argv[0], "bitcount"))
        return argc == 3;
    if (is(argv[0], "restore") || is(argv[0], "restore-asking"))
        return rdb_payload_is_recent(argv[3]) ||
               (argv[3].count > 0 && rdb_has_expiring_fields(argv[3].data[0]));
    if (is(argv[0], "xread"))
        for (uint32_t i = kv_keys_streams(argv, argc).end; i > 0 && i < argc; i++)
            if (is(argv[i], "+"))
                return true;
    if (is(argv[0], "hscan") || is(argv[0], "zscan"))
        for (uint32_t i = 3; i < argc; i += 2)
            if (is(argv[i], "novalues") || is(argv[i], "noscores"))
                return true;
    return false;
}

static __attribute__((noinline)) uint8_t
edition_by_arguments(const struct kv_command *command, const struct kv_arg *argv, uint32_t argc)
{
    if (command && command->revised && has_new_syntax(command, argv, argc))
        return KV_EDITION_FIELDS;
    if (argc > 2 && is(argv[0], "function") && is(argv[1], "restore") &&
        rdb_payload_is_recent(argv[2]))
        return KV_EDITION_FIELDS;
    if (command && command->edition)
        return command->edition;
    if (argc > COPY_ARGC_PLAIN && is(argv[0], "copy"))
        return names_other_db(argv, argc) ? KV_EDITION_TYPES : 1;
    if (argv[0].count && argv[0].data[0] == 0) /* what WATCH stands on */
        return KV_EDITION_WATCH;
    if (command && command->counts_keys)
        return KV_EDITION_SCRIPT;
    if (argc < IFEQ_ARGC_MIN || !is(argv[0], "set"))
        return 1;
    for (uint32_t i = 3; i < argc; i++)
        if (is(argv[i], "ifeq"))
            return KV_EDITION_IFEQ;
    return 1;
}

uint8_t
kv_edition_of(const struct kv_arg *argv, uint32_t argc)
{
    const struct kv_command *command = kv_data_command_find(argv[0]);
    /* Most commands are decided by their row. */
    if (command && !command->revised && !command->script && !command->internal &&
        !command->counts_keys && (command->edition || argc <= COPY_ARGC_PLAIN))
        return command->edition ? command->edition : 1;
    return edition_by_arguments(command, argv, argc);
}
