/* SPDX-License-Identifier: Apache-2.0 */
/* SET and its relatives: SETNX SETEX PSETEX GETSET GETEX GETDEL MSET MSETNX MSETEX, and DELEX,
 * DELIFEQ and DIGEST, which share its comparisons. */
#include <inttypes.h>
#include <stdio.h>
#include <xxhash.h>

#include "kv/machine/exec.h"

#include "kv/command/reply.h"

#define DIGEST_DIGITS 16

/* From IFEQ on, a condition compares the stored value or its digest with an operand. */
enum condition { ALWAYS, NX, XX, IFEQ, IFNE, IFDEQ, IFDNE };

struct set_options {
    enum condition condition;
    struct kv_arg operand;
    bool get, keep_ttl, persist;
    struct kv_expiry_arg expiry;
};

/* EX, PX, EXAT, PXAT: which one stands here? */
static bool
is_expiry_option(struct kv_arg arg, struct kv_expiry_arg *out)
{
    if (kv_exec_is(arg, "ex"))
        *out = (struct kv_expiry_arg){.given = true, .in_seconds = true};
    else if (kv_exec_is(arg, "px"))
        *out = (struct kv_expiry_arg){.given = true};
    else if (kv_exec_is(arg, "exat"))
        *out = (struct kv_expiry_arg){.given = true, .in_seconds = true, .is_absolute = true};
    else if (kv_exec_is(arg, "pxat"))
        *out = (struct kv_expiry_arg){.given = true, .is_absolute = true};
    else
        return false;
    return true;
}

static bool
is_same_kind(const struct kv_expiry_arg *a, const struct kv_expiry_arg *b)
{
    return a->in_seconds == b->in_seconds && a->is_absolute == b->is_absolute;
}

static enum condition
condition_of(struct kv_arg word)
{
    static const char *const names[] = {"", "nx", "xx", "ifeq", "ifne", "ifdeq", "ifdne"};
    for (enum condition condition = NX; condition <= IFDNE; condition++)
        if (kv_exec_is(word, names[condition]))
            return condition;
    return ALWAYS;
}

/* Conditions exclude each other, but NX or XX may be repeated. */
static uint32_t
parse_condition(struct set_options *options, const struct kv_arg *argv, uint32_t argc, uint32_t at)
{
    enum condition earlier = options->condition;
    options->condition = condition_of(argv[at]);
    if (options->condition == NX || options->condition == XX)
        return earlier == ALWAYS || earlier == options->condition;
    if (options->condition == ALWAYS || earlier != ALWAYS || at + 1 >= argc)
        return 0;
    options->operand = argv[at + 1];
    return 2;
}

/* One option at @at; returns how many arguments it takes, 0: a syntax error. */
static uint32_t
parse_option(struct set_options *options, const struct kv_arg *argv, uint32_t argc, uint32_t at,
             bool is_set)
{
    struct kv_expiry_arg expiry;
    struct kv_arg arg = argv[at];
    if (is_expiry_option(arg, &expiry)) {
        bool clash = options->expiry.given && !is_same_kind(&options->expiry, &expiry);
        if (options->keep_ttl || options->persist || clash || at + 1 >= argc)
            return 0;
        expiry.amount = argv[at + 1];
        options->expiry = expiry;
        return 2;
    }
    if (is_set && kv_exec_is(arg, "get"))
        return options->get = true;
    if (is_set && kv_exec_is(arg, "keepttl") && !options->expiry.given)
        return options->keep_ttl = true;
    if (!is_set && kv_exec_is(arg, "persist") && !options->expiry.given)
        return options->persist = true;
    return is_set ? parse_condition(options, argv, argc, at) : 0;
}

static bool
parse_options(struct kv_exec *exec, struct set_options *options, const struct kv_arg *argv,
              uint32_t argc, uint32_t at, bool is_set)
{
    while (at < argc) {
        uint32_t taken = parse_option(options, argv, argc, at, is_set);
        if (taken == 0) {
            kv_exec_syntax_error(exec);
            return false;
        }
        at += taken;
    }
    return true;
}

static void
store(struct kv_exec *exec, struct kv_arg key, struct kv_arg value, int64_t expiry_ms)
{
    if (expiry_ms && kv_exec_is_past(exec, expiry_ms))
        kv_exec_delete(exec, key);
    else
        kv_keyspace_put(exec->keys, key, value, (struct kv_arg){0}, (uint64_t)expiry_ms);
}

static void
store_new(struct kv_exec *exec, struct kv_arg key, struct kv_arg value, int64_t expiry_ms)
{
    store(exec, key, value, expiry_ms);
    if (!expiry_ms || !kv_exec_is_past(exec, expiry_ms))
        kv_keyspace_event(exec->keys, '$', "set", key);
}

/* Clients compute the same digest, so it must be Redis': XXH3 in hexadecimal. */
static const char *
digest_of(const struct keyspace_entry *entry, char out[DIGEST_DIGITS + 1])
{
    snprintf(out, DIGEST_DIGITS + 1, "%016" PRIx64,
             (uint64_t)XXH3_64bits(entry->value, entry->value_bytes));
    return out;
}

static bool
operand_ok(struct kv_exec *exec, const struct set_options *options)
{
    if (options->condition < IFDEQ || options->operand.count == DIGEST_DIGITS)
        return true;
    kv_exec_error(exec, "ERR must be exactly 16 hexadecimal characters");
    return false;
}

static bool
admits(const struct set_options *options, bool found, const struct keyspace_entry *old)
{
    const struct kv_arg value = {old->value, old->value_bytes};
    char digest[DIGEST_DIGITS + 1];
    switch (options->condition) {
    case NX:
        return !found;
    case XX:
        return found;
    case IFEQ:
        return found && kv_exec_same(value, options->operand);
    case IFNE:
        return !found || !kv_exec_same(value, options->operand);
    case IFDEQ:
        return found && kv_exec_is(options->operand, digest_of(old, digest));
    case IFDNE:
        return !found || !kv_exec_is(options->operand, digest_of(old, digest));
    case ALWAYS:
        break;
    }
    return true;
}

static void
set_with_options(struct kv_exec *exec, struct kv_arg key, struct kv_arg value,
                 const struct set_options *options)
{
    struct keyspace_entry old = {0};
    int64_t expiry_ms = 0;
    if (options->expiry.given && !kv_exec_expiry(exec, &options->expiry, &expiry_ms))
        return;
    /* An expiry alone, which is the usual option, does not depend on the old value. */
    bool reads = options->get || options->keep_ttl || options->condition != ALWAYS;
    bool found = reads && kv_keyspace_get(exec->keys, key, &old);
    if (found && old.type != KV_STRING && (options->get || options->condition >= IFEQ)) {
        kv_keyspace_entry_deinit(&old);
        kv_exec_wrong_type(exec);
        return;
    }
    if (found && (!operand_ok(exec, options) ||
                  (options->get && !kv_exec_return_fits(exec, old.value_bytes)))) {
        kv_keyspace_entry_deinit(&old);
        return;
    }
    bool stored = admits(options, found, &old);
    if (options->get && found)
        kv_exec_bulk(exec, old.value, old.value_bytes);
    else if (options->get || !stored)
        kv_exec_null(exec);
    else
        kv_exec_ok(exec);
    if (found && options->keep_ttl)
        expiry_ms = (int64_t)old.expiry_ms;
    kv_keyspace_entry_deinit(&old);
    if (stored)
        store_new(exec, key, value, expiry_ms);
    if (stored && options->expiry.given && !kv_exec_is_past(exec, expiry_ms))
        kv_keyspace_event(exec->keys, 'g', "expire", key);
}

void
kv_exec_cmd_set(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    struct set_options options = {0};
    if (!parse_options(exec, &options, argv, argc, 3, true))
        return;
    if (!kv_exec_sizes_ok(exec, argv[1], argv[2].count))
        return;
    if (argc == 3) {
        store_new(exec, argv[1], argv[2], 0);
        kv_exec_ok(exec);
        return;
    }
    set_with_options(exec, argv[1], argv[2], &options);
}

void
kv_exec_cmd_setnx(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    if (!kv_exec_sizes_ok(exec, argv[1], argv[2].count))
        return;
    bool found = kv_keyspace_has(exec->keys, argv[1]);
    if (!found)
        store_new(exec, argv[1], argv[2], 0);
    kv_exec_integer(exec, !found);
}

static void
set_for(struct kv_exec *exec, const struct kv_arg *argv, bool in_seconds)
{
    struct set_options options = {
        .expiry = {.given = true, .in_seconds = in_seconds, .amount = argv[2]}};
    if (kv_exec_sizes_ok(exec, argv[1], argv[3].count))
        set_with_options(exec, argv[1], argv[3], &options);
}

void
kv_exec_cmd_setex(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    set_for(exec, argv, true);
}

void
kv_exec_cmd_psetex(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    set_for(exec, argv, false);
}

void
kv_exec_cmd_getset(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    const struct set_options options = {.get = true};
    if (kv_exec_sizes_ok(exec, argv[1], argv[2].count))
        set_with_options(exec, argv[1], argv[2], &options);
}

void
kv_exec_cmd_getdel(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    struct keyspace_entry old;
    if (!kv_exec_get_string(exec, argv[1], &old))
        return;
    if (old.type == KV_NONE) {
        kv_exec_null(exec);
        return;
    }
    if (kv_exec_return_fits(exec, old.value_bytes)) {
        kv_exec_bulk(exec, old.value, old.value_bytes);
        kv_exec_delete(exec, argv[1]);
    }
    kv_keyspace_entry_deinit(&old);
}

void
kv_exec_cmd_getex(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    struct set_options options = {0};
    struct keyspace_entry old;
    int64_t expiry_ms = 0;
    if (!parse_options(exec, &options, argv, argc, 2, false))
        return;
    if (!kv_exec_get_string(exec, argv[1], &old))
        return;
    if (old.type == KV_NONE) {
        kv_exec_null(exec);
        return;
    }
    bool valid = !options.expiry.given || kv_exec_expiry(exec, &options.expiry, &expiry_ms);
    if (valid && kv_exec_return_fits(exec, old.value_bytes)) {
        kv_exec_bulk(exec, old.value, old.value_bytes);
        bool changes = options.expiry.given || (options.persist && old.expiry_ms);
        if (changes)
            store(exec, argv[1], (struct kv_arg){old.value, old.value_bytes}, expiry_ms);
        if (changes && (!expiry_ms || !kv_exec_is_past(exec, expiry_ms)))
            kv_keyspace_event(exec->keys, 'g', expiry_ms ? "expire" : "persist", argv[1]);
    }
    kv_keyspace_entry_deinit(&old);
}

static bool
pairs_ok(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    if (argc % 2 == 0) {
        if (exec->out)
            kv_reply_wrong_arity(exec->out, exec->command);
        return false;
    }
    for (uint32_t i = 1; i < argc; i += 2) {
        if (!kv_exec_sizes_ok(exec, argv[i], argv[i + 1].count))
            return false;
    }
    return true;
}

static void
store_pairs(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    for (uint32_t i = 1; i < argc; i += 2)
        store_new(exec, argv[i], argv[i + 1], 0);
}

void
kv_exec_cmd_mset(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    if (!pairs_ok(exec, argv, argc))
        return;
    store_pairs(exec, argv, argc);
    kv_exec_ok(exec);
}

void
kv_exec_cmd_msetnx(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    bool found = false;
    if (!pairs_ok(exec, argv, argc))
        return;
    for (uint32_t i = 1; i < argc && !found; i += 2)
        found = kv_keyspace_has(exec->keys, argv[i]);
    if (!found)
        store_pairs(exec, argv, argc);
    kv_exec_integer(exec, !found);
}

static void
store_expiring(struct kv_exec *exec, const struct kv_arg pair[2], bool keep_ttl, int64_t expiry_ms)
{
    struct keyspace_entry old;
    if (keep_ttl && kv_keyspace_get(exec->keys, pair[0], &old)) {
        expiry_ms = (int64_t)old.expiry_ms;
        kv_keyspace_entry_deinit(&old);
    }
    store_new(exec, pair[0], pair[1], expiry_ms);
    if (!keep_ttl && !kv_exec_is_past(exec, expiry_ms))
        kv_keyspace_event(exec->keys, 'g', "expire", pair[0]);
}

KV_EXEC_COMMAND(msetex)
{
    struct set_options options = {0};
    int64_t count, expiry_ms = 0;
    if (!kv_exec_range_arg(exec, argv[1], 1, INT32_MAX, "ERR invalid numkeys value", &count))
        return;
    if (count > (argc - 2) / 2) {
        kv_exec_error(exec, "ERR wrong number of key-value pairs");
        return;
    }
    uint32_t end = 2 + 2 * (uint32_t)count;
    if (!parse_options(exec, &options, argv, argc, end, true))
        return;
    if (options.get || options.condition >= IFEQ) {
        kv_exec_syntax_error(exec);
        return;
    }
    if ((options.expiry.given && !kv_exec_expiry(exec, &options.expiry, &expiry_ms)) ||
        !pairs_ok(exec, argv + 1, end - 1))
        return;
    bool allowed = true;
    for (uint32_t i = 2; i < end && allowed && options.condition != ALWAYS; i += 2)
        allowed = kv_keyspace_has(exec->keys, argv[i]) == (options.condition == XX);
    for (uint32_t i = 2; i < end && allowed; i += 2)
        store_expiring(exec, argv + i, options.keep_ttl, expiry_ms);
    kv_exec_integer(exec, allowed);
}

KV_EXEC_COMMAND(delex)
{
    struct keyspace_entry old = {0};
    if (argc == 2) {
        kv_exec_integer(exec, kv_exec_delete(exec, argv[1]));
        return;
    }
    if (argc != 4) {
        kv_exec_wrong_arity(exec);
        return;
    }
    const struct set_options options = {condition_of(argv[2]), argv[3]};
    if (!kv_keyspace_get(exec->keys, argv[1], &old))
        kv_exec_integer(exec, 0);
    else if (old.type != KV_STRING)
        kv_exec_error(exec, "ERR Key should be of string type if conditions are specified");
    else if (options.condition < IFEQ)
        kv_exec_error(exec, "ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE");
    else if (operand_ok(exec, &options))
        kv_exec_integer(exec, admits(&options, true, &old) && kv_exec_delete(exec, argv[1]));
    kv_keyspace_entry_deinit(&old);
}

KV_EXEC_COMMAND(delifeq)
{
    struct keyspace_entry old;
    if (!kv_exec_get_string(exec, argv[1], &old))
        return;
    bool is_equal = admits(&(struct set_options){IFEQ, argv[2]}, old.type != KV_NONE, &old);
    kv_keyspace_entry_deinit(&old);
    kv_exec_integer(exec, is_equal && kv_exec_delete(exec, argv[1]));
}

KV_EXEC_COMMAND(digest)
{
    struct keyspace_entry entry;
    char digest[DIGEST_DIGITS + 1];
    if (!kv_exec_get_string(exec, argv[1], &entry))
        return;
    if (entry.type == KV_NONE)
        kv_exec_null(exec);
    else
        kv_exec_text(exec, digest_of(&entry, digest));
    kv_keyspace_entry_deinit(&entry);
}
