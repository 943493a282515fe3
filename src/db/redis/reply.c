/* SPDX-License-Identifier: Apache-2.0 */
#include "db/redis/reply.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/mem.h"
#include "base/surplus.h"
#include "db/number.h"

#define LINE_BYTES_MAX ((size_t)1 << 20)

int
redis_scan(struct kv_reply_scan *scan, const char *data, size_t bytes, size_t bytes_max)
{
    scan->resp3 = true;
    int rc = kv_reply_scan(scan, (const uint8_t *)data, bytes, bytes_max);
    if (scan->is_too_deep || scan->scanned > scan->position + LINE_BYTES_MAX)
        return -SKEIN_EPROTO;
    if (scan->position + scan->element_count * sizeof(struct skein_redis_reply) > bytes_max)
        return -SKEIN_ETOOBIG;
    return rc;
}

struct builder {
    const char *data;
    size_t position, end;
    struct skein_redis_reply *elements; /* the next free ones */
    char *text;                         /* likewise; NULL if the strings stay in `data` */
};

static struct kv_reply_token
next_token(struct builder *builder)
{
    return kv_reply_next(builder->data, builder->end, &builder->position);
}

static enum skein_redis_type
type_of(const struct kv_reply_token *token)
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

/* In place, the NUL replaces the line break of a token that has been read. */
static const char *
keep_text(struct builder *builder, const struct kv_reply_token *token)
{
    char *text = (char *)(uintptr_t)token->text;
    if (builder->text) {
        text = memcpy(builder->text, token->text, token->bytes);
        builder->text += token->bytes + 1;
    }
    text[token->bytes] = '\0';
    return text;
}

/* The recursion is bounded by KV_REPLY_DEPTH_MAX. */
static void
build_element(struct builder *builder, struct skein_redis_reply *reply)
{
    struct kv_reply_token token = next_token(builder);
    for (; token.kind == '|'; token = next_token(builder))
        for (int64_t i = 0; i < token.number; i++)
            build_element(builder, reply);
    *reply = (struct skein_redis_reply){.type = type_of(&token), .data = ""};
    if (reply->type == SKEIN_REDIS_INTEGER || reply->type == SKEIN_REDIS_BOOLEAN) {
        reply->integer = token.number;
    } else if (token.is_aggregate && token.number > 0) {
        struct skein_redis_reply *elements = builder->elements;
        builder->elements += token.number;
        reply->elements = elements;
        reply->count = (size_t)token.number;
        for (size_t i = 0; i < reply->count; i++)
            build_element(builder, &elements[i]);
    } else if (!token.is_aggregate && reply->type != SKEIN_REDIS_NULL) {
        reply->data = keep_text(builder, &token);
        reply->bytes = token.bytes;
        if (reply->type == SKEIN_REDIS_DOUBLE && !db_parse_real(reply->data, &reply->real))
            reply->type = SKEIN_REDIS_STRING;
    }
}

int
redis_build(const struct kv_reply_scan *scan, const char *data, struct skein_redis_reply *out_reply)
{
    /* The root is the caller's, and each string with its NUL is shorter than its encoding. */
    size_t child_count = scan->element_count;
    struct skein_redis_reply *block = mem_try_alloc(child_count * sizeof(*block) + scan->position);
    if (!block)
        return -SKEIN_ENOMEM;
    struct builder builder = {data, 0, scan->position, block, (char *)(block + child_count)};
    build_element(&builder, out_reply);
    out_reply->owned = block;
    return 0;
}

bool
redis_build_in_place(const struct kv_reply_scan *scan, char *block, size_t begin,
                     size_t block_bytes, struct skein_redis_reply *out_reply)
{
    const size_t align = _Alignof(struct skein_redis_reply);
    size_t offset = (begin + scan->position + align - 1) / align * align;
    if (offset + scan->element_count * sizeof(*out_reply) > block_bytes)
        return false;
    struct builder builder = {block + begin, 0, scan->position, (void *)(block + offset), NULL};
    build_element(&builder, out_reply);
    out_reply->owned = block;
    return true;
}

/* The scan stops before an incomplete string, but has checked its length if that line is whole. */
size_t
redis_bytes_needed(const struct kv_reply_scan *scan, const char *data, size_t bytes)
{
    if (scan->scanned <= scan->position || scan->scanned >= bytes || data[scan->position] != '$')
        return 0;
    return scan->scanned + 1 + strtoull(data + scan->position + 1, NULL, 10) + 2;
}

void
skein_redis_reply_deinit(struct skein_redis_reply *reply)
{
    surplus_give(reply->owned, SIZE_MAX);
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
