/* SPDX-License-Identifier: Apache-2.0 */
#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "kv/command/command.h"
#include "kv/command/glob.h"
#include "kv/server/local.h"

/* Names asked about in one COMMAND INFO: each costs about twenty times its own bytes. */
#define INFO_NAMES_MAX 1024
#define PATTERN_BYTES_MAX 4096

/* The words are separated by one space. */
static uint64_t
word_count(const char *words)
{
    uint64_t count = *words != 0;
    for (const char *p = words; *p; p++)
        count += *p == ' ';
    return count;
}

static void
put_words(struct kv_local *local, const char *words)
{
    kv_local_set(local, word_count(words));
    while (*words) {
        char word[32] = {0};
        size_t bytes = strcspn(words, " ");
        skein_assert(bytes < sizeof(word));
        memcpy(word, words, bytes);
        kv_reply_simple(local->out, word);
        words += bytes + (words[bytes] == ' ');
    }
}

static void
put_flags(struct kv_local *local, uint32_t flags)
{
    static const char *const names[] = {
        "write",    "readonly",          "denyoom",  "admin",        "pubsub",    "noscript",
        "blocking", "loading",           "stale",    "skip_slowlog", "asking",    "fast",
        "no_auth",  "no_mandatory_keys", "no_multi", "movablekeys",  "allow_busy"};
    _Static_assert(KV_FLAG_ALLOW_BUSY == 1 << (BASE_COUNT_OF(names) - 1), "a name for each flag");
    kv_local_set(local, (uint64_t)__builtin_popcount(flags));
    for (size_t i = 0; i < BASE_COUNT_OF(names); i++)
        if (flags >> i & 1)
            kv_reply_simple(local->out, names[i]);
}

/* How a cluster client may divide a command. There is no tip for DBSIZE, KEYS and the like: every
 * node answers them for the whole store, so a client that joined the replies would count twice. */
static const char *
tips_of(const struct kv_command *command)
{
    bool has_keys = command->first_key != 0;
    if (command->scatter == KV_SCATTER_OK && has_keys)
        return "request_policy:multi_shard response_policy:all_succeeded";
    if (command->scatter == KV_SCATTER_SUM && has_keys)
        return "request_policy:multi_shard response_policy:agg_sum";
    if (command->scatter == KV_SCATTER_GATHER)
        return "request_policy:multi_shard";
    return command->scatter == KV_SCATTER_OK && command->arity < 0 /* a flush, not SWAPDB */
               ? "request_policy:all_shards response_policy:all_succeeded"
               : "";
}

/* The ten elements of Redis 7; key specifications and subcommands are empty. */
static void
put_command(struct kv_local *local, const struct kv_command *command)
{
    struct wire_writer *out = local->out;
    kv_reply_array(out, 10);
    kv_reply_bulk(out, command->name, strlen(command->name));
    kv_reply_integer(out, command->arity);
    put_flags(local, command->flags);
    kv_reply_integer(out, command->first_key);
    kv_reply_integer(out, command->last_key);
    kv_reply_integer(out, command->key_step);
    uint32_t categories = kv_command_categories(command, NULL) & KV_ACL_OF_REDIS;
    kv_local_set(local, (uint64_t)__builtin_popcount(categories));
    for (size_t i = 0; i < KV_REDIS_CATEGORY_COUNT; i++)
        if (categories >> i & 1)
            kv_reply_simplef(out, "@%s", kv_category_names[i]);
    put_words(local, tips_of(command));
    for (int i = 0; i < 2; i++)
        kv_local_set(local, 0);
}

static uint64_t
command_count(void)
{
    uint64_t count = 0;
    while (kv_command_at(count))
        count++;
    return count;
}

static bool
is_listed(const struct kv_command *command, uint32_t categories, const struct kv_arg *pattern)
{
    return (kv_command_categories(command, NULL) & categories) &&
           (!pattern ||
            kv_glob_match(pattern->data, pattern->count, command->name, strlen(command->name)));
}

void
kv_local_command_names(struct kv_local *local, uint32_t categories, const struct kv_arg *pattern)
{
    const struct kv_command *command;
    uint64_t count = 0;
    for (size_t i = 0; (command = kv_command_at(i)); i++)
        count += is_listed(command, categories, pattern);
    kv_reply_array(local->out, count);
    for (size_t i = 0; (command = kv_command_at(i)); i++)
        if (is_listed(command, categories, pattern))
            kv_local_bulk(local, command->name);
}

/* Names match in any case, and are stored in lower case. */
static void
list_by_pattern(struct kv_local *local, struct kv_arg pattern)
{
    uint8_t lower[PATTERN_BYTES_MAX];
    if (pattern.count > sizeof(lower)) {
        kv_reply_errorf(local->out, "ERR the pattern has more than %d bytes", PATTERN_BYTES_MAX);
        return;
    }
    for (size_t i = 0; i < pattern.count; i++)
        lower[i] = (uint8_t)tolower(pattern.data[i]);
    kv_local_command_names(local, UINT32_MAX, &(struct kv_arg){lower, pattern.count});
}

static void
command_list(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    bool filtered = argc == 5 && kv_local_is(&argv[2], "filterby");
    int category = filtered ? kv_category_find(argv[4]) : -1;
    if (argc == 2)
        kv_local_command_names(local, UINT32_MAX, NULL);
    else if (filtered && kv_local_is(&argv[3], "pattern"))
        list_by_pattern(local, argv[4]);
    else if (filtered && kv_local_is(&argv[3], "aclcat"))
        kv_local_command_names(local, category < 0 ? 0 : UINT32_C(1) << category, NULL);
    else if (filtered && kv_local_is(&argv[3], "module"))
        kv_reply_array(local->out, 0);
    else
        kv_reply_error(local->out, "ERR syntax error");
}

static bool
has_too_many_names(struct kv_local *local, const char *subcommand, uint32_t argc)
{
    if (argc <= 2 + INFO_NAMES_MAX)
        return false;
    kv_reply_errorf(local->out, "ERR COMMAND %s takes at most %d names", subcommand,
                    INFO_NAMES_MAX);
    return true;
}

static void
command_info(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    uint64_t count = argc > 2 ? argc - 2 : command_count();
    if (has_too_many_names(local, "INFO", argc))
        return;
    kv_reply_array(local->out, count);
    for (size_t i = 0; i < count; i++) {
        const struct kv_command *command =
            argc > 2 ? kv_command_find(argv[2 + i]) : kv_command_at(i);
        if (command)
            put_command(local, command);
        else
            wire_put_raw(local->out, "*-1\r\n", 5);
    }
}

static void
command_docs(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    uint64_t asked = argc > 2 ? argc - 2 : command_count(), count = 0;
    struct wire_writer docs = {0};
    struct kv_local inner = {.server = local->server, .conn = local->conn, .out = &docs};
    if (has_too_many_names(local, "DOCS", argc))
        return;
    for (size_t i = 0; i < asked; i++) {
        const struct kv_command *command =
            argc > 2 ? kv_command_find(argv[2 + i]) : kv_command_at(i);
        if (command)
            kv_local_doc(&inner, command);
        count += command != NULL;
    }
    kv_local_map(local, count);
    wire_put_raw(local->out, docs.data, docs.count);
    wire_writer_deinit(&docs);
}

static void
put_key_use(struct kv_local *local, unsigned use)
{
    static const char *const names[] = {"RO",     "RW",     "OW",     "RM",     "access",
                                        "update", "insert", "delete", "not_key"};
    kv_local_set(local, (uint64_t)__builtin_popcount(use));
    for (size_t i = 0; i < BASE_COUNT_OF(names); i++)
        if (use >> i & 1)
            kv_reply_simple(local->out, names[i]);
}

/* GETKEYS and GETKEYSANDFLAGS. */
static void
command_getkeys(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    const struct kv_command *command = kv_command_find(argv[2]);
    bool with_flags = kv_local_is(&argv[1], "getkeysandflags");
    argv += 2;
    argc -= 2;
    if (!command) {
        kv_reply_error(local->out, "ERR Invalid command specified");
        return;
    }
    if (!command->first_key && !(command->flags & KV_FLAG_MOVABLEKEYS)) {
        kv_reply_error(local->out, "ERR The command has no key arguments");
        return;
    }
    if (!kv_command_arity_ok(command, argc)) {
        kv_reply_error(local->out, "ERR Invalid number of arguments specified for command");
        return;
    }
    struct kv_key_range keys = kv_command_keys(command, argv, argc);
    uint32_t count = kv_key_count(keys);
    if (count || command->flags & KV_FLAG_NO_MANDATORY_KEYS)
        kv_reply_array(local->out, count);
    else
        kv_reply_error(local->out, "ERR Invalid arguments specified for command");
    for (uint32_t n = 0; n < count; n++) {
        const struct kv_arg *key = &argv[kv_key_at(keys, n)];
        if (with_flags)
            kv_reply_array(local->out, 2);
        kv_reply_bulk(local->out, key->data, key->count);
        if (with_flags)
            put_key_use(local, kv_command_key_use(command, argv, argc, n));
    }
}

static void
command_total(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    kv_reply_integer(local->out, (int64_t)command_count());
}

void
kv_local_command(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    static const struct kv_subcommand rows[] = {
        {"count", 2, command_total, "", "Count the commands."},
        {"docs", -2, command_docs, "[<command> ...]",
         "Return the syntax of the named commands, or of all commands."},
        {"getkeys", -3, command_getkeys, "<command> [<arg> ...]", "Return the keys in a command."},
        {"getkeysandflags", -3, command_getkeys, "<command> [<arg> ...]",
         "Return the keys in a command, and what it does with each."},
        {"info", -2, command_info, "[<command> ...]",
         "Return details about the named commands, or about all commands."},
        {"list", -2, command_list, "[FILTERBY ACLCAT <category> | FILTERBY PATTERN <pattern>]",
         "List the names of the commands."}};
    if (argc == 1)
        command_info(local, argv, argc);
    else
        kv_local_dispatch(local, "COMMAND", rows, BASE_COUNT_OF(rows), argv, argc);
}
