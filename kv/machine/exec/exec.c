/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/machine/exec.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/spare.h"
#include "kv/acl/rules.h"
#include "kv/command/command.h"
#include "kv/command/reply.h"
#include "kv/command/room.h"
#include "kv/compat/commands.h"
#include "kv/machine/cost/long_work.h"
#include "kv/machine/cost/repeats.h"
#include "kv/machine/loans.h"

static __attribute__((noinline)) bool
is_refused_for_repeats(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    const struct kv_command *command = exec->command;
    bool is_bounded;
    if (exec->edition >= KV_EDITION_BOUNDED) /* a read that can yield needs no limit */
        is_bounded = !kv_command_skips_repeats(command, argv) && !exec->keys->may_yield;
    else
        is_bounded = exec->edition >= KV_EDITION_REPEATS && command->kind == KV_WRITE;
    if (!is_bounded || !kv_command_repeats_too_much(exec->keys, command, argv, argc))
        return false;
    kv_exec_error(exec, "ERR the command names the same large keys too often; name each key once");
    return true;
}

void
kv_exec_run(struct kv_exec *exec, const struct kv_command *command, const struct kv_arg *argv,
            uint32_t argc)
{
    size_t start = kv_exec_position(exec);
    exec->command = command;
    exec->too_large = false;
    exec->keys->work_bytes = 0;
    if (argc > KV_REPEATS_ARGC_MIN && is_refused_for_repeats(exec, argv, argc))
        return;
    exec->keys->reading = command->kind == KV_READ && !command->internal;
    kv_compat_exec(exec, argv, argc);
    exec->keys->reading = false;
    if (exec->too_large && exec->out) {
        kv_exec_rewind(exec, start);
        kv_exec_reply_too_large(exec);
    }
}

bool
kv_exec_may_list(const struct kv_exec *exec, struct kv_arg key)
{
    return exec->rules.count == 0 || kv_rules_reveal_key(exec->rules, key, KV_REVEAL_IN_LIST);
}

void
kv_exec_simple(struct kv_exec *exec, const char *text)
{
    if (exec->out)
        kv_reply_simple(exec->out, text);
}

void
kv_exec_ok(struct kv_exec *exec)
{
    if (exec->out)
        wire_put_raw(exec->out, "+OK\r\n", 5);
}

void
kv_exec_error(struct kv_exec *exec, const char *text)
{
    if (exec->out)
        kv_reply_error(exec->out, text);
}

void
kv_exec_integer(struct kv_exec *exec, int64_t value)
{
    if (exec->out)
        kv_reply_integer(exec->out, value);
}

/* Grows a read's reply buffer, and returns false if memory is short. Other commands always get
 * true, and so does a read within a script that every replica executes, because a failure on one
 * node would make the replicas diverge. */
static __attribute__((noinline)) bool
grow_reply(struct kv_exec *exec, size_t count)
{
    if (exec->command->kind != KV_READ || exec->command->internal ||
        (!exec->scripting && !exec->keys->work_bytes_max))
        return true;
    exec->too_large = !spare_grow(exec->out, count);
    exec->lacks_room |= exec->too_large;
    return !exec->too_large;
}

void
kv_exec_bulk(struct kv_exec *exec, const void *data, size_t count)
{
    /* Only a read's size is checked here. A write has already passed kv_exec_return_fits. */
    if (!exec->out || exec->too_large)
        return;
    if (exec->command->kind == KV_READ && kv_exec_room(exec) < count + KV_BULK_FRAME_BYTES) {
        exec->too_large = true;
        return;
    }
    if (!spare_must_grow(exec->out, count + KV_BULK_FRAME_BYTES) ||
        grow_reply(exec, count + KV_BULK_FRAME_BYTES))
        kv_reply_bulk(exec->out, data, count);
}

void
kv_exec_null(struct kv_exec *exec)
{
    if (exec->out)
        kv_reply_null(exec->out);
}

void
kv_exec_array(struct kv_exec *exec, uint64_t count)
{
    if (exec->out)
        kv_reply_array(exec->out, count);
}

void
kv_exec_errorf(struct kv_exec *exec, const char *format, ...)
{
    char text[1024];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    kv_exec_error(exec, text);
}

void
kv_exec_wrong_type(struct kv_exec *exec)
{
    kv_exec_error(exec, "WRONGTYPE Operation against a key holding the wrong kind of value");
}

void
kv_exec_wrong_arity(struct kv_exec *exec)
{
    if (exec->out)
        kv_reply_wrong_arity(exec->out, exec->command);
}

void
kv_exec_null_array(struct kv_exec *exec)
{
    if (exec->out)
        wire_put_raw(exec->out, "*-1\r\n", 5);
}

void
kv_exec_text(struct kv_exec *exec, const char *text)
{
    kv_exec_bulk(exec, text, strlen(text));
}

void
kv_exec_arg(struct kv_exec *exec, struct kv_arg arg)
{
    kv_exec_bulk(exec, arg.data, arg.count);
}

void
kv_exec_map(struct kv_exec *exec, uint64_t count)
{
    if (exec->out)
        kv_reply_aggregate(exec->out, exec->resp3 ? '%' : '*', exec->resp3 ? count : 2 * count);
}

void
kv_exec_set(struct kv_exec *exec, uint64_t count)
{
    if (exec->out)
        kv_reply_aggregate(exec->out, exec->resp3 ? '~' : '*', count);
}

void
kv_exec_double(struct kv_exec *exec, double value)
{
    char text[KV_DOUBLE_BYTES_MAX];
    if (kv_exec_replying(exec))
        kv_exec_number(exec, text, kv_exec_format_double(value, text));
}

void
kv_exec_number(struct kv_exec *exec, const char *text, size_t count)
{
    if (!exec->resp3 || !exec->out) {
        kv_exec_bulk(exec, text, count);
        return;
    }
    wire_put_u8(exec->out, ',');
    wire_put_raw(exec->out, text, count);
    wire_put_raw(exec->out, "\r\n", 2);
}

bool
kv_exec_replying(const struct kv_exec *exec)
{
    return exec->out && !exec->too_large && !exec->keys->failure;
}

size_t
kv_exec_position(const struct kv_exec *exec)
{
    return exec->out ? exec->out->count : 0;
}

void
kv_exec_array_at(struct kv_exec *exec, size_t reply_start, uint64_t count)
{
    uint8_t head[KV_BULK_FRAME_BYTES];
    if (!exec->out)
        return;
    size_t end = exec->out->count;
    kv_reply_array(exec->out, count);
    size_t head_bytes = exec->out->count - end;
    memcpy(head, exec->out->data + end, head_bytes);
    memmove(exec->out->data + reply_start + head_bytes, exec->out->data + reply_start,
            end - reply_start);
    memcpy(exec->out->data + reply_start, head, head_bytes);
}

void
kv_exec_set_at(struct kv_exec *exec, size_t reply_start, uint64_t count)
{
    kv_exec_array_at(exec, reply_start, count);
    if (exec->out && exec->resp3)
        exec->out->data[reply_start] = '~';
}

void
kv_exec_help(struct kv_exec *exec, const char *const *lines)
{
    size_t reply_start = kv_exec_position(exec), count = 0;
    for (; lines[count]; count++)
        kv_exec_simple(exec, lines[count]);
    kv_exec_array_at(exec, reply_start, count);
}

size_t
kv_exec_room(const struct kv_exec *exec)
{
    size_t used = exec->out ? exec->out->count : 0;
    return used < exec->out_bytes_max ? exec->out_bytes_max - used : 0;
}

void
kv_exec_reply_too_large(struct kv_exec *exec)
{
    if (exec->lacks_room)
        kv_exec_error(exec, KV_REPLY_NO_ROOM);
    else if (exec->out)
        kv_reply_too_large(exec->out, exec->limits);
}

bool
kv_exec_return_fits(struct kv_exec *exec, size_t count)
{
    uint64_t used = exec->returned_bytes;
    if (count > exec->limits->reply_bytes_max || used > exec->limits->reply_bytes_max - count) {
        kv_exec_reply_too_large(exec);
        return false;
    }
    exec->returned_bytes += count;
    return true;
}

bool
kv_exec_sizes_ok(struct kv_exec *exec, struct kv_arg key, uint64_t value_bytes)
{
    const struct kv_limits *limits = exec->limits;
    if (key.count > limits->key_bytes_max) {
        if (exec->out)
            kv_reply_errorf(exec->out, "ERR key is larger than %" PRIu64 " bytes (--key-bytes-max)",
                            limits->key_bytes_max);
        return false;
    }
    if (value_bytes > limits->value_bytes_max) {
        if (exec->out)
            kv_reply_errorf(exec->out,
                            "ERR value is larger than %" PRIu64 " bytes (--value-bytes-max)",
                            limits->value_bytes_max);
        return false;
    }
    return true;
}

bool
kv_exec_is(struct kv_arg arg, const char *name)
{
    for (size_t i = 0; i < arg.count; i++) {
        uint8_t byte = arg.data[i];
        if (byte >= 'A' && byte <= 'Z')
            byte = (uint8_t)(byte + ('a' - 'A'));
        if (byte != (uint8_t)name[i] || byte == 0)
            return false;
    }
    return name[arg.count] == 0;
}

bool
kv_exec_parse_integer(struct kv_arg arg, int64_t *out_value)
{
    size_t at = 0;
    bool negative = arg.count > 0 && arg.data[0] == '-';
    uint64_t limit = negative ? (uint64_t)INT64_MAX + 1 : (uint64_t)INT64_MAX;
    uint64_t value = 0;
    if (arg.count == 1 && arg.data[0] == '0') {
        *out_value = 0;
        return true;
    }
    at += negative;
    if (at == arg.count || arg.count > 20 || arg.data[at] == '0')
        return false;
    for (; at < arg.count; at++) {
        uint8_t digit = (uint8_t)(arg.data[at] - '0');
        if (digit > 9 || (value >= INT64_MAX / 10 && value > (limit - digit) / 10))
            return false;
        value = value * 10 + digit;
    }
    *out_value = negative ? (int64_t)(0 - value) : (int64_t)value;
    return true;
}

bool
kv_exec_integer_arg(struct kv_exec *exec, struct kv_arg arg, int64_t *out_value)
{
    if (kv_exec_parse_integer(arg, out_value))
        return true;
    kv_exec_error(exec, "ERR value is not an integer or out of range");
    return false;
}

void
kv_exec_syntax_error(struct kv_exec *exec)
{
    kv_exec_error(exec, "ERR syntax error");
}

void
kv_exec_invalid_expire(struct kv_exec *exec)
{
    if (exec->out)
        kv_reply_errorf(exec->out, "ERR invalid expire time in '%s' command", exec->command->name);
}

bool
kv_exec_expiry(struct kv_exec *exec, const struct kv_expiry_arg *arg, int64_t *out_expiry_ms)
{
    int64_t amount;
    int64_t base = arg->is_absolute ? 0 : (int64_t)exec->keys->time_ms;
    if (!kv_exec_integer_arg(exec, arg->amount, &amount))
        return false;
    bool valid = amount > 0 && !(arg->in_seconds && amount > INT64_MAX / 1000);
    if (valid && arg->in_seconds)
        amount *= 1000;
    if (!valid || amount > INT64_MAX - base) {
        kv_exec_invalid_expire(exec);
        return false;
    }
    *out_expiry_ms = amount + base;
    return true;
}

bool
kv_exec_is_past(const struct kv_exec *exec, int64_t expiry_ms)
{
    return expiry_ms <= 0 || (uint64_t)expiry_ms <= exec->keys->time_ms;
}
