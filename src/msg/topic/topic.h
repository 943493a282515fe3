/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_PATTERN_TOPIC_H
#define MSG_PATTERN_TOPIC_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "skein/error.h"

/*
 * One index of the subscriptions of all peers of a publisher. A subscriber socket can use it too,
 * with itself as the only subscriber, to filter locally and to list what it must resubscribe to.
 *
 * Matching walks the topic once and then visits only the subscriptions that match. No function
 * suspends. Zeroed memory is a valid empty index and a valid subscriber, without limits.
 */

enum topic_kind {
    TOPIC_DOTTED, /* tokens separated by '.'; "*" is one token, a final ">" is one or more */
    TOPIC_PREFIX, /* leading bytes; the empty prefix matches everything */
};

#define TOPIC_PATTERN_BYTES_MAX 65535
#define TOPIC_WILDCARD_COUNT_MAX 32
#define TOPIC_CACHED_BYTES_MAX 128

struct topic_node;
struct topic_subscriber;

struct topic_subscription {
    struct topic_subscriber *subscriber;
    struct topic_node *node;
    uint32_t node_slot, subscriber_slot;
    uint64_t ref_count;
    uint64_t since, renewed; /* serials for topic_restrict; 0 unless topic_renew has set them */
    enum topic_kind kind;
    uint32_t pattern_bytes;
    char pattern[];
};

struct topic_list {
    struct topic_subscription **items;
    uint32_t count, capacity;
};

/* Embedded in a peer. The owner may read `subscriptions`, which has no particular order. */
struct topic_subscriber {
    uint32_t count_max; /* set by the owner; 0 means no limit */
    size_t bytes_max;   /* set by the owner; 0 means no limit */
    size_t bytes;       /* an upper bound of the memory that the subscriber's subscriptions use */
    struct topic_list subscriptions;
    uint64_t match_id;  /* the last match that listed this subscriber */
    uint32_t hit_count; /* how many of its subscriptions that match has found */
};

struct topic_index {
    size_t bytes_max; /* set by the owner; 0 means no limit */
    size_t bytes;
    struct topic_node *roots[2]; /* indexed by enum topic_kind */
    size_t subscriber_count;     /* the subscribers with at least one subscription */

    uint64_t after, until; /* see topic_restrict */

    /* The result of the last match, and the topic for which it can be reused. */
    struct topic_subscriber **matches;
    size_t match_count, match_capacity;
    uint64_t match_id;
    bool cached;
    size_t cached_bytes;
    char cached_topic[TOPIC_CACHED_BYTES_MAX];
};

/* topic_index_deinit - free the index. Every subscriber must have been removed. */
void topic_index_deinit(struct topic_index *index);

/*
 * topic_subscribe - add a reference to a subscription.
 * **Returns** 1 if it is new, 0 if the subscriber had it already; -SKEIN_EINVALID if the pattern
 * fails topic_pattern_valid; -SKEIN_ETOOBIG if a limit of the subscriber or of the index would be
 * exceeded.
 */
int topic_subscribe(struct topic_index *index, struct topic_subscriber *subscriber,
                    enum topic_kind kind, const void *pattern, size_t count) SKEIN_MUST_CHECK;

/* topic_unsubscribe - drop a reference. **Returns** 1 if it was the last, 0 if others remain;
 * -SKEIN_ENOTFOUND if the subscriber has no such subscription. */
int topic_unsubscribe(struct topic_index *index, struct topic_subscriber *subscriber,
                      enum topic_kind kind, const void *pattern, size_t count);

/* topic_find - the subscriber's subscription to exactly this pattern, or NULL. */
struct topic_subscription *topic_find(const struct topic_index *index,
                                      const struct topic_subscriber *subscriber,
                                      enum topic_kind kind, const void *pattern, size_t count);

/* topic_renew - set the serials of a subscription. */
static inline void
topic_renew(struct topic_index *index, struct topic_subscription *item, uint64_t since,
            uint64_t renewed)
{
    item->since = since;
    item->renewed = renewed;
    index->cached = false;
}

/* topic_restrict - from now on, match only the subscriptions whose `since` is at most @until, or,
 * unless @after is 0, those whose `renewed` is above @after and at most @until. */
static inline void
topic_restrict(struct topic_index *index, uint64_t after, uint64_t until)
{
    if (index->after == after && index->until == until)
        return;
    index->after = after;
    index->until = until;
    index->cached = false;
}

/* topic_remove_subscriber - drop all its subscriptions and free their memory. Idempotent. */
void topic_remove_subscriber(struct topic_index *index, struct topic_subscriber *subscriber);

/* topic_match_uncached - the slow path of topic_match. */
size_t topic_match_uncached(struct topic_index *index, const void *topic, size_t count);

/*
 * topic_match - find the subscribers that want @topic, each once.
 * **Returns** their number. They are in index->matches until the next call on the index, so a
 * caller that suspends must copy them first.
 */
static inline size_t
topic_match(struct topic_index *index, const void *topic, size_t count)
{
    if (index->cached && index->cached_bytes == count &&
        (count == 0 || memcmp(index->cached_topic, topic, count) == 0))
        return index->match_count;
    return topic_match_uncached(index, topic, count);
}

/* topic_match_body - topic_match for a message whose body starts with an undelimited topic. Prefix
 * patterns are compared with @body, and dotted patterns with @topic. */
size_t topic_match_body(struct topic_index *index, const void *topic, size_t topic_bytes,
                        const void *body, size_t body_bytes);

/* topic_longest_prefix - the size of the longest TOPIC_PREFIX pattern that matches; -1 if none
 * does. */
ptrdiff_t topic_longest_prefix(const struct topic_index *index, const void *topic, size_t count);

/* topic_visit_related - call @visit for each subscription of @kind whose pattern starts with @text,
 * or with which @text starts. Wildcards count as plain bytes. @visit must not change the index. */
void topic_visit_related(const struct topic_index *index, enum topic_kind kind, const void *text,
                         size_t count,
                         void (*visit)(void *arg, const struct topic_subscription *item),
                         void *arg);

/* topic_pattern_valid - whether the pattern is within the limits above, and has ">" only as its
 * last token. */
bool topic_pattern_valid(enum topic_kind kind, const void *pattern, size_t count);

/* topic_pattern_matches - test one valid pattern against one topic, without an index. */
bool topic_pattern_matches(enum topic_kind kind, const void *pattern, size_t pattern_bytes,
                           const void *topic, size_t topic_bytes);

/* topic_pattern_prefix - the number of leading bytes of a dotted pattern that every matching topic
 * starts with: what to subscribe to at a publisher that knows only prefixes. */
size_t topic_pattern_prefix(const void *pattern, size_t count);

#endif
