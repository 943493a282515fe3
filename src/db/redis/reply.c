/* SPDX-License-Identifier: Apache-2.0 */
#include "db/redis/reply.h"

#include <stdarg.h>
#include <stdio.h>

#include "base/mem.h"
#include "db/number.h"

#define LINE_BYTES_MAX ((size_t)1 << 20)

/* One element, without its children. */
struct token {
    char kind;
    const char *text;
    size_t bytes;
    int64_t number; /* an integer, a length, or the number of children; -1: null */
    size_t end;
};

static bool
is_aggregate(char kind)
{
    return kind == '*' || kind == '%' || kind == '~' || kind == '>' || kind == '|';
}

static int
read_body(struct token *token, const char *data, size_t bytes, size_t bytes_max)
{
    if (token->number == -1)
        return token->kind == '$' ? 1 : -SKEIN_EPROTO;
    if (token->number < (token->kind == '=' ? 4 : 0))
        return -SKEIN_EPROTO;
    if ((uint64_t)token->number > bytes_max)
        return -SKEIN_ETOOBIG;
    if (bytes - token->end < (uint64_t)token->number + 2)
        return 0;
    size_t format_bytes = token->kind == '=' ? 4 : 0; /* "txt:" */
    token->text = data + token->end + format_bytes;
    token->bytes = (size_t)token->number - format_bytes;
    token->end += (size_t)token->number + 2;
    return memcmp(data + token->end - 2, "\r\n", 2) == 0 ? 1 : -SKEIN_EPROTO;
}

/* **Returns** like redis_scan. */
static int
read_token(const char *data, size_t bytes, size_t position, size_t *searched, size_t bytes_max,
           struct token *token)
{
    size_t from = *searched > position ? *searched : position;
    const char *feed = from < bytes ? memchr(data + from, '\n', bytes - from) : NULL;
    *searched = feed ? (size_t)(feed - data) : bytes;
    if (*searched - position > LINE_BYTES_MAX)
        return -SKEIN_EPROTO;
    if (!feed)
        return 0;
    if (*searched - position < 2 || feed[-1] != '\r')
        return -SKEIN_EPROTO;
    char kind = data[position];
    *token = (struct token){kind, data + position + 1, *searched - position - 2, 0, *searched + 1};
    if (kind == '+' || kind == '-' || kind == ',' || kind == '(' || kind == '_')
        return 1;
    if (kind == '#') {
        token->number = token->text[0] == 't';
        return token->bytes == 1 && (token->number || token->text[0] == 'f') ? 1 : -SKEIN_EPROTO;
    }
    if (!db_parse_int(token->text, token->bytes, &token->number))
        return -SKEIN_EPROTO;
    if (kind == ':')
        return 1;
    if (kind == '$' || kind == '=' || kind == '!')
        return read_body(token, data, bytes, bytes_max);
    if (!is_aggregate(kind) || token->number < (kind == '*' ? -1 : 0))
        return -SKEIN_EPROTO;
    if (token->number > 0 && (uint64_t)token->number > bytes_max / sizeof(struct skein_redis_reply))
        return -SKEIN_ETOOBIG;
    token->number *= kind == '%' || kind == '|' ? 2 : 1;
    return 1;
}

/* An element has ended, and with it every level that it fills. An attribute is no element of its
 * parent. **Returns** whether the reply is complete. */
static bool
close_levels(struct redis_scan *scan)
{
    while (scan->depth > 0) {
        if (--scan->left[scan->depth - 1] > 0)
            return false;
        uint32_t bit = 1u << --scan->depth;
        if (scan->attribute_mask & bit) {
            scan->attribute_mask &= ~bit;
            return false;
        }
    }
    return true;
}

int
redis_scan(struct redis_scan *scan, const char *data, size_t bytes, size_t bytes_max)
{
    for (;;) {
        struct token token;
        int rc = read_token(data, bytes, scan->position, &scan->searched, bytes_max, &token);
        if (rc <= 0)
            return rc;
        scan->position = token.end;
        if (scan->position + scan->element_count++ * sizeof(struct skein_redis_reply) > bytes_max)
            return -SKEIN_ETOOBIG;
        if (is_aggregate(token.kind) && token.number > 0) {
            if (scan->depth == REDIS_DEPTH_MAX)
                return -SKEIN_EPROTO;
            scan->attribute_mask |= (uint32_t)(token.kind == '|') << scan->depth;
            scan->left[scan->depth++] = (uint64_t)token.number;
        } else if (token.kind != '|' && close_levels(scan)) {
            return 1;
        }
    }
}

struct builder {
    const char *data;
    size_t position, end;
    struct skein_redis_reply *elements; /* the next free ones */
    char *text;                         /* likewise */
};

static struct token
next_token(struct builder *builder)
{
    struct token token;
    size_t searched = 0;
    int rc =
        read_token(builder->data, builder->end, builder->position, &searched, SIZE_MAX, &token);
    skein_assert(rc == 1);
    builder->position = token.end;
    return token;
}

static enum skein_redis_type
type_of(const struct token *token)
{
    switch (token->kind) {
    case '-':
    case '!':
        return SKEIN_REDIS_ERROR;
    case ':':
        return SKEIN_REDIS_INTEGER;
    case ',':
        return SKEIN_REDIS_DOUBLE;
    case '#':
        return SKEIN_REDIS_BOOLEAN;
    case '%':
        return SKEIN_REDIS_MAP;
    case '~':
        return SKEIN_REDIS_SET;
    case '>':
        return SKEIN_REDIS_PUSH;
    case '_':
        return SKEIN_REDIS_NULL;
    default:
        if (token->number < 0)
            return SKEIN_REDIS_NULL;
        return token->kind == '*' ? SKEIN_REDIS_ARRAY : SKEIN_REDIS_STRING;
    }
}

/* The recursion is bounded by REDIS_DEPTH_MAX. */
static void
build_element(struct builder *builder, struct skein_redis_reply *reply)
{
    struct token token = next_token(builder);
    for (; token.kind == '|'; token = next_token(builder))
        for (int64_t i = 0; i < token.number; i++)
            build_element(builder, reply);
    *reply = (struct skein_redis_reply){.type = type_of(&token), .data = ""};
    if (reply->type == SKEIN_REDIS_INTEGER || reply->type == SKEIN_REDIS_BOOLEAN) {
        reply->integer = token.number;
    } else if (is_aggregate(token.kind) && token.number > 0) {
        struct skein_redis_reply *elements = builder->elements;
        builder->elements += token.number;
        reply->elements = elements;
        reply->count = (size_t)token.number;
        for (size_t i = 0; i < reply->count; i++)
            build_element(builder, &elements[i]);
    } else if (!is_aggregate(token.kind) && reply->type != SKEIN_REDIS_NULL) {
        reply->data = memcpy(builder->text, token.text, token.bytes);
        reply->bytes = token.bytes;
        builder->text += token.bytes;
        *builder->text++ = 0;
        if (reply->type == SKEIN_REDIS_DOUBLE && !db_parse_real(reply->data, &reply->real))
            reply->type = SKEIN_REDIS_STRING;
    }
}

int
redis_build(const struct redis_scan *scan, const char *data, struct skein_redis_reply *out_reply)
{
    /* The root is the caller's, and each string with its NUL is shorter than its encoding. */
    size_t child_count = scan->element_count - 1;
    struct skein_redis_reply *block = mem_try_alloc(child_count * sizeof(*block) + scan->position);
    if (!block)
        return -SKEIN_ENOMEM;
    struct builder builder = {data, 0, scan->position, block, (char *)(block + child_count)};
    build_element(&builder, out_reply);
    out_reply->owned = block;
    return 0;
}

void
skein_redis_reply_deinit(struct skein_redis_reply *reply)
{
    mem_free(reply->owned);
    *reply = (struct skein_redis_reply){.data = ""};
}

int
redis_fail(struct skein_redis_reply *reply, int code, const char *format, ...)
{
    char text[768];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    skein_redis_reply_deinit(reply);
    reply->type = SKEIN_REDIS_ERROR;
    reply->data = reply->owned = mem_strdup(text);
    reply->bytes = strlen(text);
    return code;
}

bool
redis_is_error(const struct skein_redis_reply *reply, const char *prefix)
{
    size_t bytes = strlen(prefix);
    return reply->type == SKEIN_REDIS_ERROR && strncmp(reply->data, prefix, bytes) == 0 &&
           (reply->data[bytes] == ' ' || reply->data[bytes] == 0);
}
