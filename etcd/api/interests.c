/* SPDX-License-Identifier: Apache-2.0 */
#include "etcd/api/interests.h"

#include <assert.h>

#include "skein/shard.h"

/* ---- the tree ---- */

static bool
ends_later(struct etcd_keys a, struct etcd_keys b)
{
    if (etcd_keys_is_single(a))
        return !etcd_keys_reach(b, a.key);
    return etcd_keys_is_endless(a) ||
           (!etcd_keys_is_endless(b) && etcd_keys_reach(a, etcd_keys_is_single(b) ? b.key : b.end));
}

static struct etcd_interest *
update(struct etcd_interest *node)
{
    node->farthest = &node->keys;
    for (size_t side = 0; side < 2; side++) {
        const struct etcd_interest *child = node->children[side];
        if (child && ends_later(*child->farthest, *node->farthest))
            node->farthest = child->farthest;
    }
    return node;
}

static struct etcd_interest *
insert(struct etcd_interest *node, struct etcd_interest *added)
{
    if (!node)
        return update(added);
    bool side = etcd_keys_compare(added->keys, node->keys) > 0;
    struct etcd_interest *child = insert(node->children[side], added);
    node->children[side] = child;
    if (child->priority <= node->priority)
        return update(node);
    node->children[side] = child->children[!side];
    child->children[!side] = update(node);
    return update(child);
}

static struct etcd_interest *
join(struct etcd_interest *left, struct etcd_interest *right)
{
    if (!left || !right)
        return left ? left : right;
    if (left->priority > right->priority) {
        left->children[1] = join(left->children[1], right);
        return update(left);
    }
    right->children[0] = join(left, right->children[0]);
    return update(right);
}

static struct etcd_interest *
erase(struct etcd_interest *node, const struct etcd_interest *erased)
{
    if (node == erased)
        return join(node->children[0], node->children[1]);
    bool side = etcd_keys_compare(erased->keys, node->keys) > 0;
    node->children[side] = erase(node->children[side], erased);
    return update(node);
}

static struct etcd_interest *
find(struct etcd_interest *node, struct etcd_keys keys)
{
    int order;
    while (node && (order = etcd_keys_compare(keys, node->keys)) != 0)
        node = node->children[order > 0];
    return node;
}

/* ---- waking ---- */

static void
wake_sleepers(struct etcd_interest *interest, int64_t revision)
{
    struct etcd_subscriber *subscriber;
    while ((subscriber = LIST_FIRST(&interest->sleepers))) {
        LIST_REMOVE(subscriber, link);
        subscriber->sleeps = false;
        subscriber->wake(subscriber, revision);
    }
}

static void
wake_matching(struct etcd_interest *node, struct etcd_span key, int64_t revision)
{
    for (; node && etcd_keys_reach(*node->farthest, key); node = node->children[1]) {
        wake_matching(node->children[0], key, revision);
        if (etcd_compare(key, node->keys.key) < 0)
            return;
        if (etcd_keys_reach(node->keys, key)) {
            node->last_revision = revision;
            wake_sleepers(node, revision);
        }
    }
}

static void
wake_all(struct etcd_interest *node, int64_t revision)
{
    for (; node; node = node->children[1]) {
        wake_all(node->children[0], revision);
        node->last_revision = INT64_MAX;
        wake_sleepers(node, revision);
    }
}

static void
on_change(void *interests, struct etcd_span key, int64_t revision)
{
    wake_matching(((struct etcd_interests *)interests)->root, key, revision);
}

static void
on_reset(void *arg, int64_t revision)
{
    struct etcd_interests *interests = arg;
    interests->reset_count++;
    wake_all(interests->root, revision);
}

/* ---- subscribers ---- */

void
etcd_interests_init(struct etcd_interests *interests, uint64_t bytes_max)
{
    *interests = (struct etcd_interests){0};
    skein_budget_init(&interests->budget, NULL, bytes_max);
}

struct etcd_observer
etcd_interests_observer(struct etcd_interests *interests)
{
    return (struct etcd_observer){on_change, on_reset, interests};
}

bool
etcd_subscribe(struct etcd_interests *interests, struct etcd_subscriber *subscriber,
               struct etcd_keys keys)
{
    struct etcd_interest *interest = find(interests->root, keys);
    assert(keys.key.count > 0 && !etcd_keys_is_empty(keys));
    if (!interest) {
        if (skein_budget_alloc(&interests->budget,
                               sizeof(*interest) + keys.key.count + keys.end.count,
                               (void **)&interest) < 0)
            return false;
        *interest = (struct etcd_interest){.keys = keys,
                                           .id = ++interests->last_id,
                                           .last_revision = INT64_MAX,
                                           .priority = skein_random()};
        interest->keys.key.data = memcpy(interest->bytes, keys.key.data, keys.key.count);
        if (keys.end.count > 0)
            interest->keys.end.data =
                memcpy(interest->bytes + keys.key.count, keys.end.data, keys.end.count);
        interests->root = insert(interests->root, interest);
    }
    interest->subscriber_count++;
    subscriber->interest = interest;
    subscriber->sleeps = false;
    return true;
}

void
etcd_unsubscribe(struct etcd_interests *interests, struct etcd_subscriber *subscriber)
{
    struct etcd_interest *interest = subscriber->interest;
    if (!interest)
        return;
    if (subscriber->sleeps)
        LIST_REMOVE(subscriber, link);
    subscriber->interest = NULL;
    if (--interest->subscriber_count > 0)
        return;
    interests->root = erase(interests->root, interest);
    skein_budget_free(&interests->budget, interest);
}

void
etcd_subscriber_sleep(struct etcd_subscriber *subscriber)
{
    assert(!subscriber->sleeps);
    subscriber->sleeps = true;
    LIST_INSERT_HEAD(&subscriber->interest->sleepers, subscriber, link);
}
