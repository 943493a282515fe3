/* SPDX-License-Identifier: Apache-2.0 */
/* HEXPIRE, HTTL, HPERSIST, HSETEX and their relatives (kv/machine/types/fields.h). */
#include "kv/machine/types/collection.h"

#include "kv/command/command.h"

/* Around a string in a reply. */
#define FRAMING_BYTES_MAX 16u

/* What is replied for a field. */
enum { NO_FIELD = -2, NO_EXPIRY = -1, UNCHANGED = 0, CHANGED = 1, DELETED = 2 };
enum condition { ALWAYS, NX, XX, GT, LT };

static bool
refuse_count(struct kv_exec *exec)
{
    kv_exec_error(exec, "ERR The `numfields` parameter must match the number of arguments");
    return false;
}

/* FIELDS count field ..., from argument @at on. Each field has @width arguments. Options may follow
 * at *@out_end. If that is NULL, nothing may. */
static bool
fields_ok(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, uint32_t at,
          uint32_t width, const char *not_positive, uint32_t *out_end)
{
    int64_t count;
    if (at + 1 >= argc || !kv_exec_is(argv[at], "fields")) {
        kv_exec_error(exec,
                      "ERR Mandatory argument FIELDS is missing or not at the right position");
        return false;
    }
    if (!kv_exec_range_arg(exec, argv[at + 1], 1, INT64_MAX, not_positive, &count))
        return false;
    if (count > (argc - at - 2) / width)
        return refuse_count(exec);
    uint32_t end = at + 2 + (uint32_t)count * width;
    if (out_end)
        *out_end = end;
    return out_end || end == argc || refuse_count(exec);
}

static bool
parse_when(struct kv_exec *exec, struct kv_arg arg, int64_t unit_ms, bool is_absolute,
           uint64_t *out_ms)
{
    int64_t amount, base_ms = is_absolute ? 0 : (int64_t)exec->keys->time_ms;
    if (!kv_exec_integer_arg(exec, arg, &amount))
        return false;
    if (amount < 0) {
        kv_exec_error(exec, "ERR invalid expire time, must be >= 0");
        return false;
    }
    if (amount > (KV_FIELD_EXPIRY_MS_MAX - base_ms) / unit_ms) {
        kv_exec_invalid_expire(exec);
        return false;
    }
    *out_ms = (uint64_t)(amount * unit_ms + base_ms);
    return true;
}

/* No expiry counts as one that never comes. */
static bool
holds(enum condition condition, uint64_t current_ms, uint64_t wanted_ms)
{
    switch (condition) {
    case NX:
        return current_ms == 0;
    case XX:
        return current_ms != 0;
    case GT:
        return current_ms != 0 && wanted_ms > current_ms;
    case LT:
        return current_ms == 0 || wanted_ms < current_ms;
    case ALWAYS:
        break;
    }
    return true;
}

static int
expire_field(struct kv_object *hash, struct kv_arg name, enum condition condition, uint64_t when_ms)
{
    if (!kv_map_has(hash, name))
        return NO_FIELD;
    if (!holds(condition, kv_field_expiry(hash, name), when_ms))
        return UNCHANGED;
    if (when_ms > hash->keys->time_ms) {
        kv_field_set_expiry(hash, name, when_ms);
        return CHANGED;
    }
    (void)kv_field_remove(hash, name);
    return DELETED;
}

/* Returns the first argument from @at on that is no condition, or another one than before. */
static uint32_t
take_condition(const struct kv_arg *argv, uint32_t argc, uint32_t at, enum condition *condition)
{
    static const char *const names[] = {[NX] = "nx", [XX] = "xx", [GT] = "gt", [LT] = "lt"};
    for (enum condition one = NX; one <= LT && at < argc && *condition == ALWAYS; one++)
        if (kv_exec_is(argv[at], names[one]))
            *condition = one;
    while (*condition != ALWAYS && at < argc && kv_exec_is(argv[at], names[*condition]))
        at++;
    return at;
}

static void
expire(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, int64_t unit_ms,
       bool is_absolute)
{
    enum condition condition = ALWAYS;
    struct kv_object hash;
    uint64_t when_ms = 0;
    uint32_t at = take_condition(argv, argc, 3, &condition), end = 0;
    if (!kv_exec_open(exec, &hash, argv[1], KV_HASH))
        return;
    if (parse_when(exec, argv[2], unit_ms, is_absolute, &when_ms) &&
        fields_ok(exec, argv, argc, at, 1, "ERR Parameter `numFields` should be greater than 0",
                  &end) &&
        (take_condition(argv, argc, end, &condition) == argc || refuse_count(exec))) {
        kv_exec_array(exec, end - at - 2);
        for (uint32_t i = at + 2; i < end; i++)
            kv_exec_integer(exec, expire_field(&hash, argv[i], condition, when_ms));
    }
    kv_object_close_with(&hash, 'h', when_ms > exec->keys->time_ms ? "hexpire" : "hdel");
}

KV_EXEC_COMMAND(hexpire)
{
    expire(exec, argv, argc, 1000, false);
}

KV_EXEC_COMMAND(hpexpire)
{
    expire(exec, argv, argc, 1, false);
}

KV_EXEC_COMMAND(hexpireat)
{
    expire(exec, argv, argc, 1000, true);
}

KV_EXEC_COMMAND(hpexpireat)
{
    expire(exec, argv, argc, 1, true);
}

/* Replies each field's expiry from @base_ms on, rounded up. A write removes it instead. */
static void
visit_fields(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, uint64_t base_ms,
             uint64_t unit_ms)
{
    struct kv_object hash;
    if (!kv_exec_open(exec, &hash, argv[1], KV_HASH))
        return;
    bool valid =
        fields_ok(exec, argv, argc, 2, 1, "ERR Number of fields must be a positive integer", NULL);
    if (valid)
        kv_exec_array(exec, argc - 4);
    for (uint32_t i = 4; i < argc && valid; i++) {
        bool exists = kv_map_has(&hash, argv[i]);
        uint64_t expiry_ms = exists ? kv_field_expiry(&hash, argv[i]) : 0;
        uint64_t left_ms = expiry_ms > base_ms ? expiry_ms - base_ms : 0;
        if (!expiry_ms) {
            kv_exec_integer(exec, exists ? NO_EXPIRY : NO_FIELD);
        } else if (exec->command->kind == KV_WRITE) {
            kv_field_set_expiry(&hash, argv[i], 0);
            kv_exec_integer(exec, CHANGED);
        } else {
            kv_exec_integer(exec, (int64_t)((left_ms + unit_ms - 1) / unit_ms));
        }
    }
    kv_object_close_with(&hash, 'h', "hpersist");
}

KV_EXEC_COMMAND(httl)
{
    visit_fields(exec, argv, argc, kv_keyspace_now_ms(exec->keys), 1000);
}

KV_EXEC_COMMAND(hpttl)
{
    visit_fields(exec, argv, argc, kv_keyspace_now_ms(exec->keys), 1);
}

KV_EXEC_COMMAND(hexpiretime)
{
    visit_fields(exec, argv, argc, 0, 1000);
}

KV_EXEC_COMMAND(hpexpiretime)
{
    visit_fields(exec, argv, argc, 0, 1);
}

KV_EXEC_COMMAND(hpersist)
{
    visit_fields(exec, argv, argc, 0, 1);
}

/* ---- values together with their expiry ---- */

enum field_expiry { PLAIN, KEEP, PERSIST, EXPIRE };

struct field_options {
    enum condition condition; /* NX: no field may exist; XX: all must */
    enum condition key_condition;
    enum field_expiry expiry;
    uint64_t when_ms;
    uint32_t first, end; /* the arguments that are fields and values */
};

/* Takes the option at *@at, and leaves *@at at its last argument. */
static bool
parse_option(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, uint32_t *at,
             bool sets, struct field_options *options)
{
    struct kv_arg word = argv[*at];
    bool in_seconds = kv_exec_is(word, "ex") || kv_exec_is(word, "exat");
    bool is_absolute = kv_exec_is(word, "exat") || kv_exec_is(word, "pxat");
    bool has_time = in_seconds || is_absolute || kv_exec_is(word, "px");
    if (sets && (kv_exec_is(word, "fnx") || kv_exec_is(word, "fxx"))) {
        bool is_first = options->condition == ALWAYS;
        if (!is_first)
            kv_exec_error(exec, "ERR Only one of FXX or FNX arguments can be specified");
        options->condition = kv_exec_is(word, "fnx") ? NX : XX;
        return is_first;
    }
    if (sets && (kv_exec_is(word, "nx") || kv_exec_is(word, "xx")) &&
        take_condition(&word, 1, 0, &options->key_condition) == 1)
        return true;
    if (has_time ? *at + 1 == argc : !kv_exec_is(word, sets ? "keepttl" : "persist")) {
        if (options->end) /* after the fields it is more likely one field too many */
            return refuse_count(exec);
        kv_exec_syntax_error(exec);
        return false;
    }
    if (options->expiry != PLAIN) {
        kv_exec_errorf(exec, "ERR Only one of EX, PX, EXAT, PXAT or %s arguments can be specified",
                       sets ? "KEEPTTL" : "PERSIST");
        return false;
    }
    options->expiry = has_time ? EXPIRE : sets ? KEEP : PERSIST;
    return !has_time ||
           parse_when(exec, argv[++*at], in_seconds ? 1000 : 1, is_absolute, &options->when_ms);
}

static bool
parse_options(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, bool sets,
              struct field_options *out)
{
    uint32_t at = 2;
    *out = (struct field_options){0};
    for (; at + 1 < argc && !kv_exec_is(argv[at], "fields"); at++)
        if (!parse_option(exec, argv, argc, &at, sets, out))
            return false;
    out->first = at + 2;
    bool valid =
        fields_ok(exec, argv, argc, at, sets ? 2 : 1, "ERR invalid number of fields", &out->end);
    for (at = out->end; at < argc && valid; at++)
        valid = parse_option(exec, argv, argc, &at, sets, out);
    return valid;
}

KV_EXEC_COMMAND(hsetex)
{
    struct field_options options;
    struct kv_object hash;
    if (!parse_options(exec, argv, argc, true, &options) ||
        !kv_exec_elements_ok(exec, argv, options.first, options.end) ||
        !kv_exec_open(exec, &hash, argv[1], KV_HASH))
        return;
    bool allowed = options.key_condition == ALWAYS ||
                   (hash.stored.type != KV_NONE) == (options.key_condition == XX);
    bool is_past = options.expiry == EXPIRE && options.when_ms <= exec->keys->time_ms;
    for (uint32_t i = options.first; i < options.end && allowed && options.condition != ALWAYS;
         i += 2)
        allowed = kv_map_has(&hash, argv[i]) == (options.condition == XX);
    for (uint32_t i = options.first; i < options.end && allowed; i += 2) {
        if (is_past) {
            (void)kv_field_remove(&hash, argv[i]);
            continue;
        }
        kv_field_reap(&hash, argv[i]);
        (void)kv_map_put(&hash, argv[i], argv[i + 1]);
        if (options.expiry != KEEP)
            kv_field_set_expiry(&hash, argv[i], options.when_ms);
    }
    kv_object_close_with(&hash, 'h', is_past ? "hdel" : "hset");
    if (allowed && !is_past && options.expiry == EXPIRE)
        kv_keyspace_event(exec->keys, 'h', "hexpire", argv[1]);
    kv_exec_integer(exec, allowed);
}

static bool
values_fit(struct kv_exec *exec, struct kv_object *hash, const struct kv_arg *names, uint32_t count)
{
    size_t bytes = 0;
    for (uint32_t i = 0; i < count; i++) {
        struct tree_cursor cursor;
        struct kv_arg value;
        bytes +=
            FRAMING_BYTES_MAX + (kv_map_find(&cursor, hash, names[i], &value) ? value.count : 0);
        kv_tree_close(&cursor);
    }
    return kv_exec_return_fits(exec, bytes);
}

static void
get_and_change(struct kv_exec *exec, const struct kv_arg *argv, const struct field_options *options)
{
    struct kv_object hash;
    if (!kv_exec_open(exec, &hash, argv[1], KV_HASH))
        return;
    bool fits = values_fit(exec, &hash, argv + options->first, options->end - options->first);
    if (fits)
        kv_exec_array(exec, options->end - options->first);
    for (uint32_t i = options->first; i < options->end && fits; i++) {
        struct tree_cursor cursor;
        struct kv_arg value;
        bool found = kv_map_find(&cursor, &hash, argv[i], &value);
        if (found)
            kv_exec_arg(exec, value);
        else
            kv_exec_null(exec);
        kv_tree_close(&cursor);
        if (found && options->expiry == PERSIST)
            kv_field_set_expiry(&hash, argv[i], 0);
        else if (found && options->expiry == EXPIRE)
            (void)expire_field(&hash, argv[i], ALWAYS, options->when_ms);
    }
    const char *event = options->when_ms > exec->keys->time_ms ? "hexpire" : "hdel";
    kv_object_close_with(&hash, 'h', options->expiry == PERSIST ? "hpersist" : event);
}

KV_EXEC_COMMAND(hgetex)
{
    struct field_options options;
    if (parse_options(exec, argv, argc, false, &options))
        get_and_change(exec, argv, &options);
}

KV_EXEC_COMMAND(hgetdel)
{
    if (fields_ok(exec, argv, argc, 2, 1, "ERR Number of fields must be a positive integer", NULL))
        get_and_change(exec, argv,
                       &(struct field_options){.expiry = EXPIRE, .first = 4, .end = argc});
}
