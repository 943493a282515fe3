/* SPDX-License-Identifier: Apache-2.0 */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/copy.h"
#include "base/text/decimal.h"
#include "kv/command/command.h"
#include "kv/command/reply.h"
#include "kv/command/room.h"

/* What of an unknown command is shown, as in Redis. */
#define SHOWN_BYTES_MAX 128

/* Appends a line with @value, and returns @extra_bytes after it for the caller to fill. */
static inline uint8_t *
put_number_and(struct wire_writer *out, char kind, int64_t value, size_t extra_bytes)
{
    uint64_t magnitude = value < 0 ? 0 - (uint64_t)value : (uint64_t)value;
    unsigned digits = 1;
    for (uint64_t limit = 10; digits < DECIMAL_BYTES_MAX - 1 && magnitude >= limit; limit *= 10)
        digits++;
    char *to = (char *)wire_put_space(out, 3 + (value < 0) + digits + extra_bytes);
    *to++ = kind;
    if (value < 0)
        *to++ = '-';
    to = decimal_put_padded(to, magnitude, digits);
    to[0] = '\r';
    to[1] = '\n';
    return (uint8_t *)to + 2;
}

static void
put_number(struct wire_writer *out, char kind, int64_t value)
{
    (void)put_number_and(out, kind, value, 0);
}

static void
put_line(struct wire_writer *out, char kind, const char *text, size_t count)
{
    uint8_t *p = wire_put_space(out, count + 3);
    *p++ = (uint8_t)kind;
    for (size_t i = 0; i < count; i++)
        *p++ = text[i] == '\r' || text[i] == '\n' ? ' ' : (uint8_t)text[i];
    *p++ = '\r';
    *p = '\n';
}

void
kv_reply_simple(struct wire_writer *out, const char *text)
{
    put_line(out, '+', text, strlen(text));
}

void
kv_reply_error(struct wire_writer *out, const char *text)
{
    put_line(out, '-', text, strlen(text));
}

static void
put_formatted(struct wire_writer *out, char kind, const char *format, va_list args)
{
    char text[1024];
    int bytes = vsnprintf(text, sizeof(text), format, args);
    skein_assert(bytes >= 0);
    put_line(out, kind, text, strlen(text));
}

void
kv_reply_simplef(struct wire_writer *out, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    put_formatted(out, '+', format, args);
    va_end(args);
}

void
kv_reply_errorf(struct wire_writer *out, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    put_formatted(out, '-', format, args);
    va_end(args);
}

void
kv_reply_integer(struct wire_writer *out, int64_t value)
{
    put_number(out, ':', value);
}

void
kv_reply_bulk(struct wire_writer *out, const void *data, size_t count)
{
    uint8_t *to = put_number_and(out, '$', (int64_t)count, count + 2);
    to[count] = '\r';
    to[count + 1] = '\n';
    mem_copy(to, data, count);
}

void
kv_reply_null(struct wire_writer *out)
{
    wire_put_raw(out, "$-1\r\n", 5);
}

void
kv_reply_array(struct wire_writer *out, uint64_t count)
{
    put_number(out, '*', (int64_t)count);
}

void
kv_reply_aggregate(struct wire_writer *out, char kind, uint64_t count)
{
    put_number(out, kind, (int64_t)count);
}

static int
shown_bytes(size_t count, size_t left)
{
    return (int)(count < left ? count : left);
}

void
kv_reply_unknown_command(struct wire_writer *out, const struct kv_arg *argv, uint32_t argc)
{
    char args[SHOWN_BYTES_MAX * 2] = "";
    size_t used = 0;
    for (uint32_t i = 1; i < argc && used < SHOWN_BYTES_MAX; i++) {
        int bytes = snprintf(args + used, sizeof(args) - used, "'%.*s' ",
                             shown_bytes(argv[i].count, SHOWN_BYTES_MAX - used),
                             (const char *)argv[i].data);
        used += (size_t)bytes;
    }
    kv_reply_errorf(out, "ERR unknown command '%.*s', with args beginning with: %s",
                    shown_bytes(argv[0].count, SHOWN_BYTES_MAX), (const char *)argv[0].data, args);
}

void
kv_reply_wrong_arity(struct wire_writer *out, const struct kv_command *command)
{
    kv_reply_errorf(out, "ERR wrong number of arguments for '%s' command", command->name);
}

#define TOO_LARGE_TEXT "ERR reply is larger than "

void
kv_reply_too_large(struct wire_writer *out, const struct kv_limits *limits)
{
    kv_reply_errorf(out, TOO_LARGE_TEXT "%" PRIu64 " bytes (--reply-bytes-max)",
                    limits->reply_bytes_max);
}

bool
kv_reply_has_too_large(struct bytes replies, const struct kv_limits *limits)
{
    struct wire_writer error = {0};
    /* Formatting the error costs more than searching short replies. */
    if (replies.count < sizeof TOO_LARGE_TEXT || !memchr(replies.data, '-', replies.count))
        return false;
    kv_reply_too_large(&error, limits);
    bool is_there = memmem(replies.data, replies.count, error.data, error.count);
    wire_writer_deinit(&error);
    return is_there;
}

bool
kv_reply_is_shortage(struct bytes reply)
{
    return (reply.count > 5 && memcmp(reply.data, "-OOM ", 5) == 0) ||
           (reply.count > 9 && memcmp(reply.data, "-NOSPACE ", 9) == 0);
}

bool
kv_reply_has_no_room(struct bytes replies, const struct kv_limits *limits)
{
    static const char error[] = "-" KV_REPLY_NO_ROOM;
    return replies.count > 0 && (kv_reply_has_too_large(replies, limits) ||
                                 memmem(replies.data, replies.count, error, sizeof(error) - 1));
}
