/* SPDX-License-Identifier: Apache-2.0 */
/* Comparing values through ordinary read commands. DUMP would be shorter, but its bytes depend on
 * the encoding, and it would share the import's code with what it is to check. */
#include <stdio.h>
#include <stdlib.h>

#include "app/follow/follow.h"

#define HYPERLOGLOG_HEAD_BYTES 16

static int
compare_text(const void *a, const void *b)
{
    const struct bytes *x = &((const struct kv_reply *)a)->text;
    const struct bytes *y = &((const struct kv_reply *)b)->text;
    if (x->count != y->count)
        return x->count < y->count ? -1 : 1;
    return x->count ? memcmp(x->data, y->data, x->count) : 0;
}

static bool
same_reply(struct kv_reply *a, struct kv_reply *b)
{
    bool same = a->type == b->type && a->integer == b->integer && compare_text(a, b) == 0 &&
                a->element_count == b->element_count;
    for (size_t i = 0; same && i < a->element_count; i++)
        same = same_reply(&a->elements[i], &b->elements[i]);
    return same;
}

/* Redis caches a HyperLogLog's count in the second half of its head, and Skein does not. */
static bool
same_string(struct kv_reply *a, struct kv_reply *b)
{
    const struct bytes x = a->text, y = b->text;
    const size_t head = HYPERLOGLOG_HEAD_BYTES;
    if (x.count >= head && x.count == y.count && memcmp(x.data, "HYLL", 4) == 0)
        return memcmp(x.data, y.data, head / 2) == 0 &&
               memcmp(x.data + head, y.data + head, x.count - head) == 0;
    return same_reply(a, b);
}

static bool
same_in_any_order(struct kv_reply *a, struct kv_reply *b, size_t width)
{
    if (a->element_count > 0 && a->element_count == b->element_count) {
        qsort(a->elements, a->element_count / width, width * sizeof *a, compare_text);
        qsort(b->elements, b->element_count / width, width * sizeof *b, compare_text);
    }
    return same_reply(a, b);
}

static bool
same_set(struct kv_reply *a, struct kv_reply *b)
{
    return same_in_any_order(a, b, 1);
}

static bool
same_hash(struct kv_reply *a, struct kv_reply *b)
{
    return same_in_any_order(a, b, 2);
}

/* Versions print the same score with different digits. */
static double
score_of(const struct kv_reply *reply)
{
    char text[400];
    snprintf(text, sizeof text, "%.*s", (int)reply->text.count,
             reply->text.count ? (const char *)reply->text.data : "");
    return strtod(text, NULL);
}

static bool
same_sorted_set(struct kv_reply *a, struct kv_reply *b)
{
    bool same = a->type == b->type && a->element_count == b->element_count;
    for (size_t i = 0; same && i < a->element_count; i++)
        same = i % 2 ? score_of(&a->elements[i]) == score_of(&b->elements[i])
                     : same_reply(&a->elements[i], &b->elements[i]);
    return same;
}

/* Compares the field @name of two lists of names and values. With @same_element, the field is an
 * array whose elements that function compares. */
static bool
same_field(struct kv_reply *a, struct kv_reply *b, const char *name,
           bool (*same_element)(struct kv_reply *a, struct kv_reply *b))
{
    struct kv_reply *maps[] = {a, b}, *found[] = {NULL, NULL};
    for (size_t side = 0; side < 2; side++)
        for (size_t i = 0; i + 1 < maps[side]->element_count; i += 2)
            if (follow_is(follow_text_of(&maps[side]->elements[i]), name))
                found[side] = &maps[side]->elements[i + 1];
    if (!found[0] || !found[1] || found[0]->element_count != found[1]->element_count)
        return false;
    if (!same_element)
        return same_reply(found[0], found[1]);
    for (size_t i = 0; i < found[0]->element_count; i++)
        if (!same_element(&found[0]->elements[i], &found[1]->elements[i]))
            return false;
    return true;
}

/* The id and the consumer. Redis does not replicate every change of the time and the count. */
static bool
same_pending(struct kv_reply *a, struct kv_reply *b)
{
    return a->element_count >= 2 && b->element_count >= 2 &&
           same_reply(&a->elements[0], &b->elements[0]) &&
           same_reply(&a->elements[1], &b->elements[1]);
}

static bool
same_group(struct kv_reply *a, struct kv_reply *b)
{
    return same_field(a, b, "name", NULL) && same_field(a, b, "last-delivered-id", NULL) &&
           same_field(a, b, "pending", same_pending);
}

static bool
same_stream(struct kv_reply *a, struct kv_reply *b)
{
    return same_field(a, b, "last-generated-id", NULL) && same_field(a, b, "entries", NULL) &&
           same_field(a, b, "groups", same_group);
}

static const struct kind {
    const char *type;
    const char *words[7]; /* "" stands for the key */
    bool (*same)(struct kv_reply *a, struct kv_reply *b);
} kinds[] = {
    {"string", {"GET", ""}, same_string},
    {"list", {"LRANGE", "", "0", "-1"}, same_reply},
    {"set", {"SMEMBERS", ""}, same_set},
    {"hash", {"HGETALL", ""}, same_hash},
    {"zset", {"ZRANGE", "", "0", "-1", "WITHSCORES"}, same_sorted_set},
    {"stream", {"XINFO", "STREAM", "", "FULL", "COUNT", "0"}, same_stream},
};

static const struct kind *
kind_of(struct kv_arg type)
{
    for (size_t i = 0; i < BASE_COUNT_OF(kinds); i++)
        if (follow_is(type, kinds[i].type))
            return &kinds[i];
    return NULL;
}

bool
follow_value_ask(struct kv_client *client, struct kv_arg type, struct kv_arg key)
{
    const struct kind *kind = kind_of(type);
    struct kv_arg argv[BASE_COUNT_OF(kind->words)];
    uint32_t argc = 0;
    if (!kind)
        return false;
    for (; kind->words[argc]; argc++)
        argv[argc] = *kind->words[argc] ? follow_word(kind->words[argc]) : key;
    kv_client_send(client, argv, argc);
    return true;
}

bool
follow_value_equal(struct kv_arg type, struct kv_reply *a, struct kv_reply *b)
{
    const struct kind *kind = kind_of(type);
    skein_assert(kind);
    return kind->same(a, b);
}
