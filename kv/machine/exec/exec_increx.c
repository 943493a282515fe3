/* SPDX-License-Identifier: Apache-2.0 */
/* INCREX: a counter with bounds and an expiry. */
#include <inttypes.h>
#include <math.h>
#include <stdio.h>

#include "kv/machine/exec.h"
#include "kv/machine/exec/steps.h"

#define TEXT(literal) ((struct kv_arg){(const uint8_t *)(literal), sizeof(literal) - 1})
#define DECIMAL_MAX "1.7976931348623157e308"

struct options {
    bool is_decimal, saturates, persists, keeps_expiry;
    const struct kv_arg *by, *min, *max; /* NULL: not given */
    struct kv_expiry_arg expiry;
};

/* Both numbers are text, and the value is what is stored. */
struct outcome {
    bool is_applied;
    struct kv_arg value, step;
    uint8_t value_text[KV_DECIMAL_BYTES_MAX], step_text[KV_DECIMAL_BYTES_MAX];
};

static bool
fail(struct kv_exec *exec, const char *error)
{
    kv_exec_error(exec, error);
    return false;
}

static bool
is_infinite(struct kv_arg number)
{
    double value;
    return kv_exec_parse_double(number, &value) && isinf(value);
}

/* ---- arguments ---- */

static bool
is_number(struct kv_exec *exec, const struct options *options, const char *name,
          const struct kv_arg *arg)
{
    int64_t integer;
    if (!arg || (options->is_decimal ? kv_decimal_is_valid(*arg) || is_infinite(*arg)
                                     : kv_exec_parse_integer(*arg, &integer)))
        return true;
    kv_exec_errorf(exec, "ERR %s is not %s", name,
                   options->is_decimal ? "a valid float" : "an integer or out of range");
    return false;
}

static bool
take_flag(struct kv_arg word, struct options *out)
{
    if (!out->saturates && kv_exec_is(word, "saturate"))
        out->saturates = true;
    else if (!out->keeps_expiry && !out->persists && kv_exec_is(word, "enx"))
        out->keeps_expiry = true;
    else if (!out->keeps_expiry && !out->persists && !out->expiry.given &&
             kv_exec_is(word, "persist"))
        out->persists = true;
    else
        return false;
    return true;
}

static bool
take_option(struct kv_arg word, const struct kv_arg *value, struct options *out)
{
    bool in_seconds = kv_exec_is(word, "ex") || kv_exec_is(word, "exat");
    bool is_absolute = kv_exec_is(word, "exat") || kv_exec_is(word, "pxat");
    if (!out->by && (kv_exec_is(word, "byint") || kv_exec_is(word, "byfloat"))) {
        out->by = value;
        out->is_decimal = kv_exec_is(word, "byfloat");
    } else if (!out->min && kv_exec_is(word, "lbound")) {
        out->min = value;
    } else if (!out->max && kv_exec_is(word, "ubound")) {
        out->max = value;
    } else if (!out->expiry.given && !out->persists &&
               (in_seconds || is_absolute || kv_exec_is(word, "px"))) {
        out->expiry = (struct kv_expiry_arg){true, in_seconds, is_absolute, *value};
    } else {
        return false;
    }
    return true;
}

/* A bound that is not given, or is infinite on its own side, is the limit of the type. */
static struct kv_arg
bound_of(const struct options *options, bool is_max)
{
    const struct kv_arg *given = is_max ? options->max : options->min;
    if (given && !(is_infinite(*given) && (given->data[0] != '-') == is_max))
        return *given;
    if (options->is_decimal)
        return is_max ? TEXT(DECIMAL_MAX) : TEXT("-" DECIMAL_MAX);
    return is_max ? TEXT("9223372036854775807") : TEXT("-9223372036854775808");
}

static bool
parse_options(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, struct options *out)
{
    for (uint32_t at = 2; at < argc; at++) {
        if (take_flag(argv[at], out))
            continue;
        if (at + 1 == argc || !take_option(argv[at], &argv[at + 1], out))
            return fail(exec, "ERR syntax error");
        if (out->by != &argv[++at])
            continue;
        if (!is_number(exec, out, "Increment", out->by))
            return false;
        if (is_infinite(*out->by))
            return fail(exec, "ERR BYFLOAT increment cannot be Infinity");
    }
    if (!is_number(exec, out, "LBOUND", out->min) || !is_number(exec, out, "UBOUND", out->max))
        return false;
    if ((out->min || out->max) && kv_decimal_compare(bound_of(out, false), bound_of(out, true)) > 0)
        return fail(exec, "ERR LBOUND can't be greater than UBOUND");
    return !out->keeps_expiry || out->expiry.given ||
           fail(exec, "ERR ENX flag requires an expiration");
}

/* ---- arithmetic ---- */

/* @text has been checked. */
static __int128
integer_of(struct kv_arg text)
{
    int64_t value = 0;
    (void)kv_exec_parse_integer(text, &value);
    return value;
}

static struct kv_arg
format_integer(__int128 value, uint8_t text[KV_DECIMAL_BYTES_MAX])
{
    int count = snprintf((char *)text, KV_DECIMAL_BYTES_MAX, "%" PRId64, (int64_t)value);
    return (struct kv_arg){text, (size_t)count};
}

static bool
add_integer(struct kv_exec *exec, const struct options *options, struct kv_arg old,
            struct outcome *out)
{
    int64_t value;
    if (!kv_exec_integer_arg(exec, old, &value))
        return false;
    __int128 min = integer_of(bound_of(options, false)), max = integer_of(bound_of(options, true));
    __int128 sum = value + (options->by ? integer_of(*options->by) : 1);
    out->is_applied = options->saturates || (sum >= min && sum <= max);
    if (!out->is_applied)
        sum = value;
    else if (sum < min)
        sum = min;
    else if (sum > max)
        sum = max;
    if (sum - value < INT64_MIN || sum - value > INT64_MAX)
        return fail(exec, "ERR applied increment would overflow");
    out->value = format_integer(sum, out->value_text);
    out->step = format_integer(sum - value, out->step_text);
    return true;
}

static bool
add_decimal(struct kv_exec *exec, const struct options *options, struct kv_arg old,
            struct outcome *out)
{
    const struct kv_arg min = bound_of(options, false), max = bound_of(options, true);
    if (is_infinite(old))
        return fail(exec, "ERR value cannot be Infinity");
    if (!kv_decimal_is_valid(old))
        return fail(exec, "ERR value is not a valid float");
    bool is_finite = kv_decimal_add(old, *options->by, false, out->value_text, &out->value);
    const struct kv_arg *crossed = NULL;
    if (is_finite ? kv_decimal_compare(out->value, min) < 0 : options->by->data[0] == '-')
        crossed = &min;
    else if (!is_finite || kv_decimal_compare(out->value, max) > 0)
        crossed = &max;
    out->is_applied = options->saturates || !crossed;
    /* Adding zero gives a number the form in which it is stored. */
    if (crossed)
        is_finite = kv_decimal_add(out->is_applied ? *crossed : old, TEXT("0"), false,
                                   out->value_text, &out->value);
    return (is_finite && kv_decimal_add(out->value, old, true, out->step_text, &out->step)) ||
           fail(exec, "ERR applied increment would overflow");
}

/* ---- the command ---- */

static void
reply_number(struct kv_exec *exec, const struct options *options, struct kv_arg number)
{
    if (options->is_decimal)
        kv_exec_number(exec, (const char *)number.data, number.count);
    else
        kv_exec_integer(exec, (int64_t)integer_of(number));
}

static void
store(struct kv_exec *exec, const struct options *options, struct kv_arg key, struct kv_arg value,
      uint64_t old_expiry_ms, int64_t new_expiry_ms)
{
    bool expires = options->expiry.given && !(options->keeps_expiry && old_expiry_ms);
    uint64_t expiry_ms = options->persists ? 0 : old_expiry_ms;
    if (expires && kv_exec_is_past(exec, new_expiry_ms)) {
        (void)kv_exec_delete(exec, key);
        return;
    }
    if (expires)
        expiry_ms = (uint64_t)new_expiry_ms;
    kv_keyspace_put(exec->keys, key, value, (struct kv_arg){0}, expiry_ms);
    kv_keyspace_event(exec->keys, '$', options->is_decimal ? "incrbyfloat" : "incrby", key);
    if (expires || (options->persists && old_expiry_ms))
        kv_keyspace_event(exec->keys, 'g', expires ? "expire" : "persist", key);
}

KV_EXEC_COMMAND(increx)
{
    struct options options = {0};
    struct keyspace_entry old;
    struct outcome outcome;
    int64_t expiry_ms = 0;
    if (!parse_options(exec, argv, argc, &options) ||
        (options.expiry.given && !kv_exec_expiry(exec, &options.expiry, &expiry_ms)) ||
        !kv_exec_get_string(exec, argv[1], &old))
        return;
    uint64_t old_expiry_ms = old.expiry_ms;
    struct kv_arg value = {old.value, old.value_bytes};
    bool valid = (options.is_decimal ? add_decimal : add_integer)(
        exec, &options, old.type == KV_NONE ? TEXT("0") : value, &outcome);
    kv_keyspace_entry_deinit(&old);
    if (!valid || (outcome.is_applied && !kv_exec_sizes_ok(exec, argv[1], outcome.value.count)))
        return;
    if (outcome.is_applied)
        store(exec, &options, argv[1], outcome.value, old_expiry_ms, expiry_ms);
    kv_exec_array(exec, 2);
    reply_number(exec, &options, outcome.value);
    reply_number(exec, &options, outcome.step);
}
