/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_MESSAGING_FEED_H
#define SIM_MESSAGING_FEED_H

#include "sim/messaging/topology.h"

/* The model of a feed. Publications are numbered from 1, and each topic has one publisher. */

#define PUBLISHER_COUNT_MAX 2
#define PROXY_COUNT_MAX 3
#define SUBSCRIBER_COUNT_MAX 6
#define TOPIC_COUNT_MAX 240
#define PUBLICATION_COUNT_MAX 16384
#define TOPIC_BYTES 16

extern struct feed {
    uint32_t topic_count, publisher_count, proxy_count;
    bool is_lossless;    /* every socket blocks, and has room for all last values */
    bool has_churn;      /* publishers and proxies come and go */
    bool has_own_caches; /* the proxies have their own caches of last values */
    bool may_drop_values;
    /* Even the final publications may be lost, because a proxy gathers messages for so long that
     * one batch can overflow a small queue downstream. */
    bool may_overflow_at_end;
    struct actor *publishers[PUBLISHER_COUNT_MAX], *proxies[PROXY_COUNT_MAX];
    bool caches_all[PUBLISHER_COUNT_MAX];
    /* How many sockets each publisher that dials has opened so far. It opens another only after a
     * crash. */
    uint16_t socket_counts[PUBLISHER_COUNT_MAX];

    uint32_t link_count; /* links from proxies to their publishers, counted when they are made */
    uint64_t linked_ns;  /* when the last link was made */
    bool is_disturbed;   /* one of those links has ended */
    uint32_t count;      /* the number of publications */
    uint32_t latest[TOPIC_COUNT_MAX];
    /* For each publisher, the number of publications when it opened its current socket. Its cache
     * holds only later ones, because the earlier ones were lost with the old socket. */
    uint32_t cached_after[PUBLISHER_COUNT_MAX];
    struct {
        uint16_t topic, socket_count;
        uint32_t previous; /* the previous publication of that topic, or 0 */
    } log[PUBLICATION_COUNT_MAX];
    uint32_t unfinished_count; /* subscribers that have not passed their last check */
} feed;

/* What one subscriber socket has asked for and received. */
struct reception {
    bool has_flags; /* the socket speaks the msg dialect, which has gap flags */
    /* All links between publishers and proxies were up when the socket first subscribed. */
    bool is_exact;
    uint32_t filter_count;
    uint32_t flag_count; /* messages that were flagged with a gap or a reconnect */
    uint32_t flagged_at; /* the number of publications when the last flagged message came */
    struct {
        bool is_wanted, is_acknowledged;
        /* The topic's latest publication when the socket subscribed, and when the subscription was
         * acknowledged. */
        uint32_t at_subscribing, at_acknowledgement;
        /* How many further filters match the topic, and how often a value has arrived twice. */
        uint32_t overlap_count, repeat_count;
        uint32_t last;       /* the last publication received */
        uint32_t flag_count; /* the socket's flag_count at that time */
    } topics[TOPIC_COUNT_MAX];
    uint32_t last_by_publisher[PUBLISHER_COUNT_MAX];
};

/* topic_name - "a.0", "b.1", "c.2", "a.3" and so on. */
struct skein_bytes topic_name(uint32_t topic, char out_text[TOPIC_BYTES]);

/* reception_subscribe - note a subscription to the topics whose letter is in @letters. */
void reception_subscribe(struct reception *reception, const char *letters);
/* reception_acknowledge - note that skein_msg_wait_subscribed has returned. */
void reception_acknowledge(struct reception *reception);
void reception_judge(struct reception *reception, const struct skein_msg *message);
/* reception_judge_end - check that the subscriber has the latest publication of every topic. If it
 * joined @late, it needs only those that their publisher caches. With may_overflow_at_end, a gap
 * flag that came after a publication excuses the loss of that publication. */
void reception_judge_end(const struct reception *reception, bool late);

#endif
