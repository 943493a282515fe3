/* SPDX-License-Identifier: Apache-2.0 */
#include "msg/topic/topic.h"

#include "base/assert.h"
#include "base/mem.h"

/*
 * Each kind has a radix tree over the bytes of its patterns; wildcards are stored as plain bytes.
 * A tree has no hash function that a peer could attack. Every node holds its whole key, so that
 * adding or removing a node never changes another node's key.
 */
struct topic_node {
    struct topic_node *parent;
    /* The array is followed by one byte per child: the child's first byte after this node's key. */
    struct topic_node **children;
    struct topic_list subscriptions;
    uint32_t child_count;
    uint32_t key_bytes;
    char key[];
};

/* A position in a tree: the first `depth` bytes of the node's key. `node` is NULL if the tree has
 * no such position. */
struct place {
    const struct topic_node *node;
    size_t depth;
};

/* A subscription adds at most two nodes. The constant covers list slots and allocator overhead. */
static size_t
subscription_cost(size_t pattern_bytes)
{
    return sizeof(struct topic_subscription) + 2 * sizeof(struct topic_node) + 3 * pattern_bytes +
           176;
}

static uint32_t
list_add(struct topic_list *list, struct topic_subscription *item)
{
    if (list->count == list->capacity) {
        list->capacity = list->capacity ? list->capacity * 2 : 1;
        list->items = mem_realloc(list->items, list->capacity * sizeof(*list->items));
    }
    list->items[list->count] = item;
    return list->count++;
}

/* Move the last item into @slot. Returns that item, whose slot the caller updates. */
static struct topic_subscription *
list_remove(struct topic_list *list, uint32_t slot)
{
    struct topic_subscription *moved = list->items[--list->count];
    list->items[slot] = moved;
    if (list->count == 0) {
        mem_free(list->items);
        *list = (struct topic_list){0};
    } else if (list->count <= list->capacity / 4) {
        list->capacity /= 2;
        list->items = mem_realloc(list->items, list->capacity * sizeof(*list->items));
    }
    return moved;
}

static struct topic_node **
child_slot(const struct topic_node *node, char byte)
{
    if (node->child_count == 0)
        return NULL;
    const char *bytes = (const char *)(node->children + node->child_count);
    const char *at = memchr(bytes, byte, node->child_count);
    return at ? node->children + (at - bytes) : NULL;
}

static char *
child_bytes(const struct topic_node *node, uint32_t count)
{
    return (char *)(node->children + count);
}

static void
child_add(struct topic_node *node, struct topic_node *added)
{
    uint32_t count = node->child_count++;
    node->children = mem_realloc(node->children, (count + 1) * (sizeof(*node->children) + 1));
    memmove(child_bytes(node, count + 1), child_bytes(node, count), count);
    child_bytes(node, count + 1)[count] = added->key[node->key_bytes];
    node->children[count] = added;
    added->parent = node;
}

/* The last child takes the place of the one in @slot. */
static void
child_remove(struct topic_node *node, struct topic_node **slot)
{
    uint32_t count = --node->child_count;
    char *bytes = child_bytes(node, count + 1);
    bytes[slot - node->children] = bytes[count];
    *slot = node->children[count];
    memmove(child_bytes(node, count), bytes, count);
    node->children = mem_realloc(node->children, count * (sizeof(*node->children) + 1));
}

static struct topic_node *
node_new(const char *key, size_t count)
{
    struct topic_node *node = mem_zalloc(sizeof(*node) + count);
    node->key_bytes = (uint32_t)count;
    if (count > 0)
        memcpy(node->key, key, count);
    return node;
}

static struct topic_node *
node_insert(struct topic_node *node, const char *key, size_t count)
{
    while (node->key_bytes < count) {
        struct topic_node **slot = child_slot(node, key[node->key_bytes]);
        if (!slot) {
            struct topic_node *leaf = node_new(key, count);
            child_add(node, leaf);
            return leaf;
        }
        struct topic_node *child = *slot;
        size_t same = node->key_bytes + 1;
        while (same < count && same < child->key_bytes && child->key[same] == key[same])
            same++;
        if (same < child->key_bytes) {
            *slot = node_new(key, same);
            (*slot)->parent = node;
            child_add(*slot, child);
        }
        node = *slot;
    }
    return node;
}

/* Remove @node, and then its parent, unless it has subscriptions, branches or is a root. */
static void
node_prune(struct topic_node *node)
{
    while (node->parent && node->subscriptions.count == 0 && node->child_count < 2) {
        struct topic_node *parent = node->parent;
        struct topic_node **slot = child_slot(parent, node->key[parent->key_bytes]);
        if (node->child_count == 1) {
            *slot = node->children[0];
            (*slot)->parent = parent;
        } else {
            child_remove(parent, slot);
        }
        mem_free(node->children);
        mem_free(node);
        node = parent;
    }
}

static struct place
advance(struct place at, const char *bytes, size_t count)
{
    for (size_t i = 0; i < count && at.node; i++, at.depth++) {
        if (at.depth == at.node->key_bytes) {
            struct topic_node **slot = child_slot(at.node, bytes[i]);
            at.node = slot ? *slot : NULL;
        } else if (at.node->key[at.depth] != bytes[i]) {
            at.node = NULL;
        }
    }
    return at;
}

/* The node whose key ends exactly at @at, or NULL. */
static const struct topic_node *
node_at(struct place at)
{
    return at.node && at.depth == at.node->key_bytes ? at.node : NULL;
}

struct topic_subscription *
topic_find(const struct topic_index *index, const struct topic_subscriber *subscriber,
           enum topic_kind kind, const void *pattern, size_t count)
{
    const struct topic_node *node =
        node_at(advance((struct place){index->roots[kind], 0}, pattern, count));
    if (!node)
        return NULL;
    const struct topic_list *list = node->subscriptions.count < subscriber->subscriptions.count
                                        ? &node->subscriptions
                                        : &subscriber->subscriptions;
    for (uint32_t i = 0; i < list->count; i++) {
        if (list->items[i]->node == node && list->items[i]->subscriber == subscriber)
            return list->items[i];
    }
    return NULL;
}

static void
subscription_remove(struct topic_index *index, struct topic_subscription *item)
{
    struct topic_subscriber *subscriber = item->subscriber;
    list_remove(&item->node->subscriptions, item->node_slot)->node_slot = item->node_slot;
    list_remove(&subscriber->subscriptions, item->subscriber_slot)->subscriber_slot =
        item->subscriber_slot;
    node_prune(item->node);
    subscriber->bytes -= subscription_cost(item->pattern_bytes);
    index->bytes -= subscription_cost(item->pattern_bytes);
    if (subscriber->subscriptions.count == 0)
        index->subscriber_count--;
    index->cached = false;
    mem_free(item);
}

void
topic_index_deinit(struct topic_index *index)
{
    skein_assert(index->subscriber_count == 0);
    for (int kind = TOPIC_DOTTED; kind <= TOPIC_PREFIX; kind++) {
        if (index->roots[kind])
            mem_free(index->roots[kind]->children);
        mem_free(index->roots[kind]);
    }
    mem_free(index->matches);
    *index = (struct topic_index){0};
}

int
topic_subscribe(struct topic_index *index, struct topic_subscriber *subscriber,
                enum topic_kind kind, const void *pattern, size_t count)
{
    if (!topic_pattern_valid(kind, pattern, count))
        return -SKEIN_EINVALID;
    struct topic_subscription *item = topic_find(index, subscriber, kind, pattern, count);
    if (item) {
        item->ref_count++;
        return 0;
    }
    size_t cost = subscription_cost(count);
    if ((subscriber->count_max && subscriber->subscriptions.count >= subscriber->count_max) ||
        (subscriber->bytes_max && subscriber->bytes + cost > subscriber->bytes_max) ||
        (index->bytes_max && index->bytes + cost > index->bytes_max))
        return -SKEIN_ETOOBIG;
    subscriber->bytes += cost;
    index->bytes += cost;
    if (subscriber->subscriptions.count == 0) {
        mem_grow(&index->matches, &index->match_capacity, index->subscriber_count++,
                 sizeof(*index->matches));
        subscriber->match_id = 0;
    }
    if (!index->roots[kind])
        index->roots[kind] = node_new(NULL, 0);

    item = mem_alloc(sizeof(*item) + count);
    *item = (struct topic_subscription){.subscriber = subscriber,
                                        .node = node_insert(index->roots[kind], pattern, count),
                                        .ref_count = 1,
                                        .kind = kind,
                                        .pattern_bytes = (uint32_t)count};
    if (count > 0)
        memcpy(item->pattern, pattern, count);
    item->node_slot = list_add(&item->node->subscriptions, item);
    item->subscriber_slot = list_add(&subscriber->subscriptions, item);
    index->cached = false;
    return 1;
}

int
topic_unsubscribe(struct topic_index *index, struct topic_subscriber *subscriber,
                  enum topic_kind kind, const void *pattern, size_t count)
{
    struct topic_subscription *item = topic_find(index, subscriber, kind, pattern, count);
    if (!item)
        return -SKEIN_ENOTFOUND;
    if (--item->ref_count > 0)
        return 0;
    subscription_remove(index, item);
    return 1;
}

void
topic_remove_subscriber(struct topic_index *index, struct topic_subscriber *subscriber)
{
    const struct topic_list *list = &subscriber->subscriptions;
    while (list->count > 0)
        subscription_remove(index, list->items[list->count - 1]);
}

static void
collect(struct topic_index *index, const struct topic_node *node)
{
    for (uint32_t i = 0; node && i < node->subscriptions.count; i++) {
        const struct topic_subscription *item = node->subscriptions.items[i];
        struct topic_subscriber *subscriber = item->subscriber;
        bool counts = item->since <= index->until;
        if (index->after != 0)
            counts = item->renewed > index->after && item->renewed <= index->until;
        if (!counts)
            continue;
        if (subscriber->match_id != index->match_id) {
            subscriber->match_id = index->match_id;
            subscriber->hit_count = 0;
            index->matches[index->match_count++] = subscriber;
        }
        subscriber->hit_count++;
    }
}

static size_t
token_bytes(const char *text, size_t count)
{
    const char *dot = count ? memchr(text, '.', count) : NULL;
    return dot ? (size_t)(dot - text) : count;
}

static bool
token_is(const char *token, size_t count, char wildcard)
{
    return count == 1 && token[0] == wildcard;
}

/* Matches the rest of @topic from @at, which is the start of a token. The recursion goes one level
 * deeper for each wildcard of a pattern. */
static void
match_dotted(struct topic_index *index, struct place at, const char *topic, size_t count)
{
    while (at.node && index->match_count < index->subscriber_count) {
        size_t n = token_bytes(topic, count);
        collect(index, node_at(advance(at, ">", 1)));
        struct place star = advance(at, "*", 1);
        if (n == count) {
            collect(index, node_at(star));
            collect(index, node_at(advance(at, topic, n)));
            return;
        }
        /* Skip the wildcard branch if the published token is itself "*". The literal step below
         * takes the same branch, and taking it twice would cost exponential time. */
        if (star.node && !token_is(topic, n, '*'))
            match_dotted(index, advance(star, ".", 1), topic + n + 1, count - n - 1);
        at = advance(at, topic, n + 1);
        topic += n + 1;
        count -= n + 1;
    }
}

/* The child of @node whose key is a prefix of @text, or NULL. */
static inline const struct topic_node *
next_prefix(const struct topic_node *node, const char *text, size_t count)
{
    size_t depth = node->key_bytes;
    struct topic_node **slot = depth < count ? child_slot(node, text[depth]) : NULL;
    if (!slot || (*slot)->key_bytes > count ||
        memcmp((*slot)->key + depth, text + depth, (*slot)->key_bytes - depth) != 0)
        return NULL;
    return *slot;
}

static void
match_prefix(struct topic_index *index, const char *topic, size_t count)
{
    const struct topic_node *node = index->roots[TOPIC_PREFIX];
    for (; node; node = next_prefix(node, topic, count))
        collect(index, node);
}

ptrdiff_t
topic_longest_prefix(const struct topic_index *index, const void *topic, size_t count)
{
    ptrdiff_t longest = -1;
    const struct topic_node *node = index->roots[TOPIC_PREFIX];
    for (; node; node = next_prefix(node, topic, count))
        if (node->subscriptions.count > 0)
            longest = node->key_bytes;
    return longest;
}

/* Walks the subtree of @top in preorder, without recursion because peers decide its depth. */
static const struct topic_node *
next_below(const struct topic_node *top, const struct topic_node *node)
{
    if (node->child_count > 0)
        return node->children[0];
    for (; node != top; node = node->parent) {
        const struct topic_node *parent = node->parent;
        struct topic_node **slot = child_slot(parent, node->key[parent->key_bytes]);
        skein_assert(slot);
        if (slot + 1 < parent->children + parent->child_count)
            return slot[1];
    }
    return NULL;
}

void
topic_visit_related(const struct topic_index *index, enum topic_kind kind, const void *text,
                    size_t count, void (*visit)(void *arg, const struct topic_subscription *item),
                    void *arg)
{
    const struct topic_node *node = index->roots[kind];
    const struct topic_node *top = advance((struct place){node, 0}, text, count).node;
    for (; node && node != top; node = next_prefix(node, text, count))
        for (uint32_t i = 0; i < node->subscriptions.count; i++)
            visit(arg, node->subscriptions.items[i]);
    for (node = top; node; node = next_below(top, node))
        for (uint32_t i = 0; i < node->subscriptions.count; i++)
            visit(arg, node->subscriptions.items[i]);
}

size_t
topic_match_body(struct topic_index *index, const void *topic, size_t topic_bytes, const void *body,
                 size_t body_bytes)
{
    index->cached = false;
    index->match_count = 0;
    index->match_id++;
    match_prefix(index, body, body_bytes);
    match_dotted(index, (struct place){index->roots[TOPIC_DOTTED], 0}, topic, topic_bytes);
    return index->match_count;
}

size_t
topic_match_uncached(struct topic_index *index, const void *topic, size_t count)
{
    topic_match_body(index, topic, count, topic, count);
    index->cached = count <= TOPIC_CACHED_BYTES_MAX;
    index->cached_bytes = count;
    if (index->cached && count > 0)
        memcpy(index->cached_topic, topic, count);
    return index->match_count;
}

bool
topic_pattern_valid(enum topic_kind kind, const void *pattern, size_t count)
{
    if (count > TOPIC_PATTERN_BYTES_MAX)
        return false;
    unsigned wildcard_count = 0;
    for (size_t at = 0, n; kind == TOPIC_DOTTED && at < count; at += n + 1) {
        const char *token = (const char *)pattern + at;
        n = token_bytes(token, count - at);
        if (token_is(token, n, '>') && at + n < count)
            return false;
        wildcard_count += token_is(token, n, '*');
    }
    return wildcard_count <= TOPIC_WILDCARD_COUNT_MAX;
}

bool
topic_pattern_matches(enum topic_kind kind, const void *pattern, size_t pattern_bytes,
                      const void *topic, size_t topic_bytes)
{
    if (kind == TOPIC_PREFIX)
        return pattern_bytes == 0 ||
               (pattern_bytes <= topic_bytes && memcmp(pattern, topic, pattern_bytes) == 0);
    for (const char *p = pattern, *t = topic;;) {
        size_t pn = token_bytes(p, pattern_bytes), tn = token_bytes(t, topic_bytes);
        if (token_is(p, pn, '>'))
            return true;
        if (!token_is(p, pn, '*') && (pn != tn || (pn > 0 && memcmp(p, t, pn) != 0)))
            return false;
        if (pn == pattern_bytes || tn == topic_bytes)
            return pn == pattern_bytes && tn == topic_bytes;
        p += pn + 1;
        pattern_bytes -= pn + 1;
        t += tn + 1;
        topic_bytes -= tn + 1;
    }
}

size_t
topic_pattern_prefix(const void *pattern, size_t count)
{
    for (size_t at = 0, n; at < count; at += n + 1) {
        const char *token = (const char *)pattern + at;
        n = token_bytes(token, count - at);
        if (token_is(token, n, '*') || token_is(token, n, '>'))
            return at;
    }
    return count;
}
