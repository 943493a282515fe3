/* SPDX-License-Identifier: Apache-2.0 */
/* The syntax that releases 0.1.0 to 0.4.0 lack, and the edition that a call needs. */
#include "kv/compat/commands.h"

#include "kv/command/command.h"
#include "kv/compat/machine/revisions.h"
#include "kv/machine/exec_stream.h"
#include "kv/rdb/format.h"

/* COPY source destination, and SET key value. */
#define PLAIN_ARGC 3u

/* ---- new options ---- */

#define IS_ANY(arg, ...) is_any(arg, (const char *const[]){__VA_ARGS__, NULL})
#define EXPIRY_WORDS "ex", "px", "exat", "pxat"
#define CONDITION_WORDS "nx", "xx", "gt", "lt"

static bool
is_any(struct kv_arg arg, const char *const *words)
{
    while (*words && !kv_exec_is(arg, *words))
        words++;
    return *words != NULL;
}

/* SET fails at a second comparison, so only the first matters. */
static uint32_t
find_comparison(const struct kv_arg *argv, uint32_t argc)
{
    for (uint32_t i = 3; i + 1 < argc; i += IS_ANY(argv[i], EXPIRY_WORDS) ? 2 : 1)
        if (argv[i].count >= 4 && IS_ANY(argv[i], "ifeq", "ifne", "ifdeq", "ifdne"))
            return i;
    return 0;
}

static uint32_t
find_other_than_ifeq(const struct kv_arg *argv, uint32_t argc)
{
    uint32_t at = find_comparison(argv, argc);
    return kv_exec_is(argv[at], "ifeq") ? 0 : at;
}

static uint32_t
find_bit_operation(const struct kv_arg *argv, uint32_t argc)
{
    return IS_ANY(argv[1], "one", "diff", "diff1", "andor");
}

static uint32_t
find_aggregate_count(const struct kv_arg *argv, uint32_t argc)
{
    for (uint32_t i = kv_data_command_find(argv[0])->find_keys(argv, argc).end;
         i > 0 && i + 1 < argc; i++)
        if (kv_exec_is(argv[i], "aggregate") && kv_exec_is(argv[i + 1], "count"))
            return i + 1;
    return 0;
}

/* XADD and XTRIM. The options end at XADD's id. */
static uint32_t
find_references(const struct kv_arg *argv, uint32_t argc)
{
    enum kv_stream_references references;
    for (uint32_t i = 2; i < argc; i++) {
        if (i + 1 < argc && IS_ANY(argv[i], "maxlen", "minid", "limit"))
            i += IS_ANY(argv[i + 1], "~", "=") ? 2 : 1;
        else if (!kv_exec_is(argv[i], "nomkstream"))
            return kv_stream_parse_references(argv[i], &references) ? i : 0;
    }
    return 0;
}

static uint32_t
find_producer(const struct kv_arg *argv, uint32_t argc)
{
    return KV_STREAM_OPTION(argv, argc, "idmp", "idmpauto");
}

static uint32_t
find_claim(const struct kv_arg *argv, uint32_t argc)
{
    for (uint32_t i = 1; i < argc && !kv_exec_is(argv[i], "streams"); i++) {
        if (kv_exec_is(argv[i], "claim"))
            return i;
        if (!kv_exec_is(argv[i], "noack"))
            i += kv_exec_is(argv[i], "group") ? 2 : 1;
    }
    return 0;
}

/* HSETEX's NX and XX, a repeated condition of HEXPIRE, or any option after the fields. */
static uint32_t
find_field_option(const struct kv_arg *argv, uint32_t argc)
{
    bool sets = kv_exec_is(argv[0], "hsetex");
    uint32_t at = 2;
    int64_t count;
    for (; at + 1 < argc && !kv_exec_is(argv[at], "fields"); at++)
        if ((sets || at > 3) && IS_ANY(argv[at], CONDITION_WORDS))
            return at;
    if (at + 1 == argc || !kv_exec_parse_integer(argv[at + 1], &count) || count < 1 || count > argc)
        return 0;
    at += 2 + (uint32_t)count * (sets ? 2 : 1);
    if (at < argc &&
        IS_ANY(argv[at], CONDITION_WORDS, EXPIRY_WORDS, "fnx", "fxx", "keepttl", "persist"))
        return at;
    return 0;
}

static uint32_t
find_last_entry(const struct kv_arg *argv, uint32_t argc)
{
    if (!kv_exec_is(argv[0], "xread"))
        return 0;
    for (uint32_t i = kv_keys_streams(argv, argc).end; i > 0 && i < argc; i++)
        if (kv_exec_is(argv[i], "+"))
            return i;
    return 0;
}

static uint32_t
find_names_only(const struct kv_arg *argv, uint32_t argc)
{
    for (uint32_t i = 3; i < argc; i += 2)
        if (kv_exec_is(argv[i], "novalues") || kv_exec_is(argv[i], "noscores"))
            return i;
    return 0;
}

/* 0.1.0 has database 0 alone. */
static uint32_t
find_other_db(const struct kv_arg *argv, uint32_t argc)
{
    int64_t db;
    for (uint32_t i = PLAIN_ARGC; i + 1 < argc; i++)
        if (kv_exec_is(argv[i], "db") && kv_exec_parse_integer(argv[i + 1], &db) && db > 0 &&
            db < KV_DB_COUNT)
            return i + 1;
    return 0;
}

/* The newest comes first. */
static const struct option {
    kv_compat_exec_fn *exec;
    uint8_t edition; /* that added it */
    /* Returns its first position, or 0. It must not take a user's data for the option. */
    uint32_t (*find)(const struct kv_arg *argv, uint32_t argc);
    /* With this word in its place, the command fails exactly as it used to. NULL: any word. */
    const char *mask;
} options[] = {
    {kv_exec_cmd_xadd, KV_EDITION_RETRIES, find_producer},
    {kv_exec_cmd_set, KV_EDITION_REDIS_8, find_other_than_ifeq},
    {kv_exec_cmd_bitop, KV_EDITION_REDIS_8, find_bit_operation},
    {kv_exec_cmd_zunion, KV_EDITION_REDIS_8, find_aggregate_count},
    {kv_exec_cmd_zinter, KV_EDITION_REDIS_8, find_aggregate_count},
    {kv_exec_cmd_xadd, KV_EDITION_REDIS_8, find_references},
    {kv_exec_cmd_xtrim, KV_EDITION_REDIS_8, find_references},
    {kv_exec_cmd_xread, KV_EDITION_REDIS_8, find_claim},
    {kv_exec_cmd_hexpire, KV_EDITION_REDIS_8, find_field_option},
    {kv_exec_cmd_hexpireat, KV_EDITION_REDIS_8, find_field_option},
    {kv_exec_cmd_hpexpire, KV_EDITION_REDIS_8, find_field_option},
    {kv_exec_cmd_hpexpireat, KV_EDITION_REDIS_8, find_field_option},
    {kv_exec_cmd_hgetex, KV_EDITION_REDIS_8, find_field_option},
    {kv_exec_cmd_hsetex, KV_EDITION_REDIS_8, find_field_option},
    {kv_exec_cmd_xread, KV_EDITION_FIELDS, find_last_entry},
    {kv_exec_cmd_hscan, KV_EDITION_FIELDS, find_names_only},
    {kv_exec_cmd_zscan, KV_EDITION_FIELDS, find_names_only},
    {kv_exec_cmd_copy, KV_EDITION_TYPES, find_other_db, "-1"},
    {kv_exec_cmd_set, KV_EDITION_IFEQ, find_comparison},
};

/* The newest option in the call that @edition lacks, or NULL. */
static const struct option *
find_new_option(const struct kv_command *command, uint8_t edition, const struct kv_arg *argv,
                uint32_t argc)
{
    /* SET key value EX seconds is by far the most common call with an option. */
    if (command->exec == kv_exec_cmd_set && argc == PLAIN_ARGC + 2 && argv[PLAIN_ARGC].count == 2)
        return NULL;
    for (size_t i = 0; i < BASE_COUNT_OF(options) && options[i].edition > edition; i++)
        if (options[i].exec == command->exec && options[i].find(argv, argc))
            return &options[i];
    return NULL;
}

static __attribute__((noinline)) void
exec_earlier(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    const struct option *option = find_new_option(exec->command, exec->edition, argv, argc);
    if (option)
        kv_compat_exec_masked(exec, argv, argc, option->find(argv, argc),
                              option->mask ? option->mask : "?");
    else if (exec->edition < exec->command->revised)
        kv_compat_exec_revised(exec, argv, argc);
    else
        exec->command->exec(exec, argv, argc);
}

void
kv_compat_exec(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    const struct kv_command *command = exec->command;
    if (exec->edition < command->revised || (command->has_new_options && argc > PLAIN_ARGC))
        exec_earlier(exec, argv, argc);
    else
        command->exec(exec, argv, argc);
}

/* ---- the edition that a call needs ---- */

static bool
names_other_db(const struct kv_arg *argv, uint32_t argc)
{
    for (uint32_t i = PLAIN_ARGC; i + 1 < argc; i++)
        if (kv_exec_is(argv[i], "db") && !kv_exec_is(argv[i + 1], "0"))
            return true;
    return false;
}

static bool
is_refused_by_0_2(const struct kv_command *command, const struct kv_arg *argv, uint32_t argc)
{
    if (command->exec == kv_exec_cmd_restore)
        return kv_compat_payload_is_recent(argv[3]) ||
               (argv[3].count > 0 && rdb_has_expiring_fields(argv[3].data[0]));
    if (command->exec == kv_exec_cmd_function)
        return argc > 2 && kv_exec_is(argv[1], "restore") && kv_compat_payload_is_recent(argv[2]);
    return command->exec == kv_exec_cmd_bitcount && argc == 3;
}

static __attribute__((noinline)) uint8_t
edition_by_arguments(const struct kv_command *command, const struct kv_arg *argv, uint32_t argc)
{
    if (kv_command_arity_ok(command, argc)) {
        const struct option *option = find_new_option(command, command->edition, argv, argc);
        if (option)
            return option->edition;
        if (command->exec == kv_exec_cmd_restore && kv_compat_payload_has_new_stream(argv[3]))
            return KV_EDITION_RETRIES;
        if (is_refused_by_0_2(command, argv, argc))
            return KV_EDITION_FIELDS;
    }
    if (command->edition)
        return command->edition;
    if (command->exec == kv_exec_cmd_copy && names_other_db(argv, argc))
        return KV_EDITION_TYPES;
    if (command->exec == kv_exec_cmd_guard)
        return KV_EDITION_WATCH;
    return command->counts_keys ? KV_EDITION_SCRIPT : 1;
}

uint8_t
kv_edition_of(const struct kv_arg *argv, uint32_t argc)
{
    /* GET and SET without options need no lookup. No other name has three letters and ends so. */
    if (argc <= PLAIN_ARGC && argv[0].count == 3 && (argv[0].data[2] | 0x20) == 't')
        return 1;
    const struct kv_command *command = kv_data_command_find(argv[0]);
    if (!command)
        return 1;
    /* Most commands are decided by their row. */
    bool is_plain = argc <= PLAIN_ARGC || (command->edition && !command->has_new_options);
    if (is_plain && !command->revised && !command->script && !command->internal)
        return command->edition ? command->edition : 1;
    return edition_by_arguments(command, argv, argc);
}
