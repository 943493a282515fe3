/* SPDX-License-Identifier: Apache-2.0 */
#include "resp/resp_reply.h"

#include <string.h>

#include "skein/error.h"
#include "resp/resp.h"

/* RESP allows a plus sign and leading zeros here, which a command's argument must not have. */
static bool
parse_number(const char *text, size_t bytes, int64_t *out_value)
{
    if (bytes > 1 && text[0] == '+' && text[1] != '-') {
        text++;
        bytes--;
    }
    for (; bytes > 1 && text[0] == '0' && text[1] != '-'; bytes--)
        text++;
    return kv_resp_integer(text, bytes, out_value);
}

static int
read_body(struct kv_reply_token *token, const char *data, size_t count, size_t *position,
          size_t bytes_max)
{
    size_t format_bytes = token->kind == '=' ? 4 : 0; /* "txt:" */
    if (token->number == -1 && token->kind == '$')
        return 1;
    if (token->number < (int64_t)format_bytes)
        return -SKEIN_EPROTO;
    if ((uint64_t)token->number > bytes_max)
        return -SKEIN_ETOOBIG;
    if (count - *position < (uint64_t)token->number + 2)
        return 0;
    token->text = data + *position + format_bytes;
    token->bytes = (size_t)token->number - format_bytes;
    *position += (size_t)token->number + 2;
    return memcmp(data + *position - 2, "\r\n", 2) == 0 ? 1 : -SKEIN_EPROTO;
}

/* **Returns** like kv_reply_scan. Only with 1 is *@position of use, and then behind the token. */
static int
read_token(const char *data, size_t count, size_t *position, size_t *scanned, size_t bytes_max,
           struct kv_reply_token *token)
{
    size_t from = *scanned > *position ? *scanned : *position;
    const char *feed = from < count ? memchr(data + from, '\n', count - from) : NULL;
    *scanned = feed ? (size_t)(feed - data) : count;
    if (!feed)
        return 0;
    if (*scanned - *position < 2 || feed[-1] != '\r')
        return -SKEIN_EPROTO;
    char kind = data[*position];
    *token = (struct kv_reply_token){kind, data + *position + 1, *scanned - *position - 2};
    *position = *scanned + 1;
    if (kind == '+' || kind == '-' || kind == ',' || kind == '(' || kind == '_')
        return 1;
    if (kind == '#') {
        token->number = token->text[0] == 't';
        return token->bytes == 1 && (token->number || token->text[0] == 'f') ? 1 : -SKEIN_EPROTO;
    }
    if (!parse_number(token->text, token->bytes, &token->number))
        return -SKEIN_EPROTO;
    if (kind == ':')
        return 1;
    if (kind == '$' || kind == '=' || kind == '!')
        return read_body(token, data, count, position, bytes_max);
    bool has_pairs = kind == '%' || kind == '|';
    token->is_aggregate = has_pairs || kind == '*' || kind == '~' || kind == '>';
    if (!token->is_aggregate || token->number < (kind == '*' ? -1 : 0))
        return -SKEIN_EPROTO;
    if (token->number > INT32_MAX)
        return -SKEIN_ETOOBIG;
    token->number *= has_pairs ? 2 : 1;
    return 1;
}

struct kv_reply_token
kv_reply_next(const void *data, size_t count, size_t *position)
{
    struct kv_reply_token token;
    size_t scanned = 0;
    int rc = read_token(data, count, position, &scanned, SIZE_MAX, &token);
    skein_assert(rc == 1);
    return token;
}

/* A reply that is only skipped may be of any depth, as a script's is. Its deeper elements then
 * count as those of the innermost aggregate that has a counter. */
static int
open_aggregate(struct kv_reply_scan *scan, uint32_t count)
{
    scan->element_count += count;
    if (scan->element_count >= UINT32_MAX)
        return -SKEIN_ETOOBIG;
    if (scan->depth < KV_REPLY_DEPTH_MAX) {
        scan->left[scan->depth++] = count + 1;
        return 1;
    }
    scan->is_too_deep = true;
    scan->left[scan->depth - 1] += count;
    return scan->resp3 ? 1 : -SKEIN_EPROTO;
}

static int
scan_element(struct kv_reply_scan *scan, const char *data, size_t count, size_t bytes_max)
{
    struct kv_reply_token token;
    size_t position = scan->position;
    int rc = read_token(data, count, &position, &scan->scanned, bytes_max, &token);
    if (rc <= 0)
        return rc;
    if (!scan->resp3 && !strchr("+-:$*", token.kind))
        return -SKEIN_EPROTO;
    scan->position = position;
    /* An attribute and the element that it describes are one element of their parent. */
    int64_t child_count = token.number + (token.kind == '|');
    return token.is_aggregate && child_count > 0 ? open_aggregate(scan, (uint32_t)child_count) : 1;
}

int
kv_reply_scan(struct kv_reply_scan *scan, const uint8_t *data, size_t count, size_t reply_bytes_max)
{
    for (;;) {
        int rc = scan_element(scan, (const char *)data, count, reply_bytes_max);
        if (rc == 0 && count > reply_bytes_max)
            return -SKEIN_ETOOBIG;
        if (rc <= 0)
            return rc;
        if (scan->position > reply_bytes_max)
            return -SKEIN_ETOOBIG;
        /* What was just read completes an element of the innermost array; a full one completes one
         * of the array around it. A header counted itself as one element more. */
        while (scan->depth && --scan->left[scan->depth - 1] == 0)
            scan->depth--;
        if (!scan->depth)
            return 1;
    }
}

static int
build_text(struct kv_reply *reply, const char *data, size_t count)
{
    struct skein_bytes_buf *buf = bytes_try_new(count);
    if (!buf)
        return -SKEIN_ENOMEM;
    if (count)
        memcpy(buf->data, data, count);
    reply->text = bytes_of(buf, count);
    return 0;
}

/* One level of the builder: an array being filled. */
struct level {
    struct kv_reply *elements;
    size_t left;
};

static int
build_element(struct kv_reply *reply, const uint8_t *data, size_t count, size_t *position)
{
    const struct kv_reply_token token = kv_reply_next(data, count, position);
    int64_t value = token.number;
    switch (token.kind) {
    case '+':
    case '-':
        reply->type = token.kind == '+' ? KV_REPLY_SIMPLE : KV_REPLY_ERROR;
        return build_text(reply, token.text, token.bytes);
    case ':':
        reply->type = KV_REPLY_INTEGER;
        reply->integer = value;
        return 0;
    case '$':
        reply->type = value < 0 ? KV_REPLY_NULL : KV_REPLY_BULK;
        return value < 0 ? 0 : build_text(reply, token.text, token.bytes);
    default:
        reply->type = value < 0 ? KV_REPLY_NULL : KV_REPLY_ARRAY;
        if (value <= 0)
            return 0;
        reply->elements = mem_try_alloc((size_t)value * sizeof(struct kv_reply));
        if (!reply->elements)
            return -SKEIN_ENOMEM;
        memset(reply->elements, 0, (size_t)value * sizeof(struct kv_reply));
        reply->element_count = (size_t)value;
        return 0;
    }
}

int
kv_reply_build(const uint8_t *data, size_t count, struct kv_reply *out_reply)
{
    struct kv_reply root = {0};
    struct level levels[KV_REPLY_DEPTH_MAX + 1] = {{.elements = &root, .left = 1}};
    uint32_t depth = 1;
    size_t position = 0;
    while (depth) {
        struct level *level = &levels[depth - 1];
        if (!level->left) {
            depth--;
            continue;
        }
        struct kv_reply *reply = level->elements++;
        level->left--;
        int rc = build_element(reply, data, count, &position);
        if (rc < 0) {
            kv_reply_deinit(&root);
            return rc;
        }
        if (reply->element_count) {
            skein_assert(depth <= KV_REPLY_DEPTH_MAX);
            levels[depth++] =
                (struct level){.elements = reply->elements, .left = reply->element_count};
        }
    }
    skein_assert(position == count);
    *out_reply = root;
    return 0;
}

/* Depth is bounded by KV_REPLY_DEPTH_MAX, so is this recursion. */
void
kv_reply_deinit(struct kv_reply *reply)
{
    for (size_t i = 0; i < reply->element_count; i++)
        kv_reply_deinit(&reply->elements[i]);
    mem_free(reply->elements);
    bytes_unref(&reply->text);
    *reply = (struct kv_reply){0};
}
