/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a subscriber must get, with or without proxies: the latest value of each topic once, then
 * each publication once and in order, and a flag wherever it has missed something.
 */
#include <string.h>

#include "sim/messaging/feed.h"

struct skein_bytes
topic_name(uint32_t topic, char out_text[TOPIC_BYTES])
{
    int count = snprintf(out_text, TOPIC_BYTES, "%c.%u", 'a' + topic % 3, topic);
    return skein_bytes_static(out_text, (size_t)count);
}

static uint32_t
publisher_of(uint32_t topic)
{
    return topic % feed.publisher_count;
}

static bool
is_undisturbed(void)
{
    return !run.has_faults && !feed.is_disturbed;
}

void
reception_subscribe(struct reception *reception, const char *letters)
{
    uint32_t link_count = feed.proxy_count > 0 ? feed.publisher_count + feed.proxy_count - 1 : 0;
    if (reception->filter_count++ == 0)
        reception->is_exact =
            feed.link_count >= link_count && true_ns() - feed.linked_ns > 100 * MS_NS;
    for (uint32_t topic = 0; topic < feed.topic_count; topic++) {
        if (!strchr(letters, (int)('a' + topic % 3)))
            continue;
        if (reception->topics[topic].is_wanted) {
            reception->topics[topic].overlap_count++;
            continue;
        }
        reception->topics[topic].is_wanted = true;
        reception->topics[topic].at_subscribing = feed.latest[topic];
    }
}

void
reception_acknowledge(struct reception *reception)
{
    for (uint32_t topic = 0; topic < feed.topic_count; topic++) {
        if (!reception->topics[topic].is_wanted || reception->topics[topic].is_acknowledged)
            continue;
        reception->topics[topic].is_acknowledged = true;
        reception->topics[topic].at_acknowledgement = feed.latest[topic];
    }
}

static void
judge_first(const struct reception *reception, uint32_t id, uint32_t topic)
{
    uint32_t at_subscribing = reception->topics[topic].at_subscribing;
    uint32_t acknowledged = reception->topics[topic].at_acknowledgement;
    if (!is_undisturbed())
        return;
    JUDGE(id >= at_subscribing, "topic %u began with the outdated value %u; %u was the latest",
          topic, id, at_subscribing);
    if (!reception->is_exact || !reception->topics[topic].is_acknowledged ||
        reception->flag_count > 0)
        return;
    JUDGE(feed.log[id].previous <= acknowledged,
          "topic %u began with %u, but %u was published after the subscription was acknowledged",
          topic, id, feed.log[id].previous);
    JUDGE(!feed.caches_all[publisher_of(topic)] || at_subscribing == 0 || id <= acknowledged,
          "topic %u began with %u, and its last value %u never came", topic, id, acknowledged);
}

static void
judge_next(struct reception *reception, uint32_t id, uint32_t topic)
{
    uint32_t last = reception->topics[topic].last;
    bool is_flagged = reception->flag_count > reception->topics[topic].flag_count;
    if (!reception->has_flags) {
        JUDGE(!is_undisturbed() || !feed.is_lossless || feed.log[id].previous == last ||
                  (id == last && reception->filter_count > 1),
              "a ZeroMQ subscriber of topic %u got %u after %u", topic, id, last);
        return;
    }
    JUDGE(id >= last, "topic %u went back from %u to %u", topic, last, id);
    /* A value may repeat once for each further filter that matches its topic, because every filter
     * is sent the last value. That happens again after each reconnect. */
    if (id == last && !is_flagged)
        JUDGE(reception->topics[topic].repeat_count++ <
                  reception->topics[topic].overlap_count * (1 + reception->flag_count),
              "publication %u came twice", id);
    else if (id > last)
        JUDGE(feed.log[id].previous == last || is_flagged,
              "topic %u went from %u to %u, and no flag says that %u was missed", topic, last, id,
              feed.log[id].previous);
}

void
reception_judge(struct reception *reception, const struct skein_msg *message)
{
    char text[TOPIC_BYTES];
    uint32_t id = body_id(message->body, PUBLICATION_COUNT_MAX), topic = feed.log[id].topic;
    uint32_t publisher = publisher_of(topic);
    bool is_flagged = message->gap_count > 0 || (message->flags & SKEIN_MSG_RECONNECTED);
    JUDGE(skein_bytes_equal(message->topic, topic_name(topic, text)) &&
              reception->topics[topic].is_wanted,
          "publication %u has a topic that is wrong or not subscribed to", id);
    JUDGE(!is_flagged || !is_undisturbed() || !feed.is_lossless,
          "publication %u is flagged, although nothing was missed", id);
    reception->flag_count += is_flagged;
    if (is_flagged)
        reception->flagged_at = feed.count;
    /* Check the order only among publications from the same socket. A publisher that has crashed
     * dials with a new socket, which counts as a second publisher with or without a proxy, and no
     * order is promised between two publishers. */
    uint32_t last = reception->topics[topic].last;
    if (last == 0)
        judge_first(reception, id, topic);
    else if (feed.log[id].socket_count == feed.log[last].socket_count)
        judge_next(reception, id, topic);
    else /* the new socket sends each filter the last value again */
        reception->topics[topic].repeat_count = 0;
    /* In the undisturbed case, one publisher's messages must be in order even across topics,
     * because cached last values are also sent oldest first. */
    if (reception->has_flags && reception->filter_count == 1 && !feed.has_own_caches &&
        reception->is_exact && is_undisturbed() && reception->flag_count == 0)
        JUDGE(id > reception->last_by_publisher[publisher], "publication %u came after %u", id,
              reception->last_by_publisher[publisher]);
    reception->last_by_publisher[publisher] = id;
    reception->topics[topic].last = id;
    reception->topics[topic].flag_count = reception->flag_count;
}

void
reception_judge_end(const struct reception *reception, bool late)
{
    for (uint32_t topic = 0; topic < feed.topic_count; topic++) {
        uint32_t last = reception->topics[topic].last, latest = feed.latest[topic];
        uint32_t publisher = publisher_of(topic);
        if (!reception->topics[topic].is_wanted || last == latest)
            continue;
        if (!late && feed.may_overflow_at_end &&
            (!reception->has_flags || reception->flagged_at >= latest))
            continue;
        bool is_cached = feed.caches_all[publisher] && latest > feed.cached_after[publisher];
        JUDGE(late, "topic %u ended with %u instead of %u", topic, last, latest);
        JUDGE(last == 0, "a late subscriber got the outdated value %u of topic %u, and not %u",
              last, topic, latest);
        JUDGE(!is_cached || feed.may_drop_values,
              "a late subscriber did not get the last value %u of topic %u", latest, topic);
    }
}
