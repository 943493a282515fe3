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
    bool has_own_caches; /* of proxies */
    bool may_drop_values;
    /* A proxy gathers for so long that one window can overflow a small queue behind it. */
    bool may_overflow_at_end;
    struct actor *publishers[PUBLISHER_COUNT_MAX], *proxies[PROXY_COUNT_MAX];
    bool caches_all[PUBLISHER_COUNT_MAX];
    uint16_t socket_counts[PUBLISHER_COUNT_MAX]; /* of one that dials; only a crash adds one */

    uint32_t link_count; /* of the proxies to their publishers, each counted when it is made */
    uint64_t linked_ns;  /* when the last was made */
    bool is_disturbed;   /* one of those links has ended */
    uint32_t count;      /* of publications */
    uint32_t latest[TOPIC_COUNT_MAX];
    uint32_t cached_after[PUBLISHER_COUNT_MAX]; /* its earlier publications ended with its socket */
    struct {
        uint16_t topic, socket_count;
        uint32_t previous; /* of that topic, or 0 */
    } log[PUBLICATION_COUNT_MAX];
    uint32_t unfinished_count; /* subscribers that have not passed their last check */
} feed;

/* What one subscriber socket has asked for and received. */
struct reception {
    bool has_flags; /* it speaks the msg dialect */
    bool is_exact;  /* its path was whole when it subscribed */
    uint32_t filter_count;
    uint32_t flag_count; /* messages with a gap or a reconnect */
    uint32_t flagged_at; /* the count of publications when the last of those came */
    struct {
        bool is_wanted, is_acknowledged;
        uint32_t at_subscribing, at_acknowledgement; /* the topic's latest publication then */
        uint32_t overlap_count, repeat_count;        /* further filters, and repeated values */
        uint32_t last;                               /* received */
        uint32_t flag_count;                         /* of the socket, at that time */
    } topics[TOPIC_COUNT_MAX];
    uint32_t last_by_publisher[PUBLISHER_COUNT_MAX];
};

/* topic_name - "a.0", "b.1", "c.2", "a.3" and so on. */
struct skein_bytes topic_name(uint32_t topic, char out_text[TOPIC_BYTES]);

/* reception_subscribe - note a subscription to the topics whose letter is in @letters. */
void reception_subscribe(struct reception *reception, const char *letters);
/* reception_acknowledge - skein_msg_wait_subscribed has returned. */
void reception_acknowledge(struct reception *reception);
void reception_judge(struct reception *reception, const struct skein_msg *message);
/* reception_judge_end - it has the latest publication of every topic, or if it has joined @late,
 * at least of those that their publisher caches. With may_overflow_at_end, a flag that came after
 * a publication excuses its loss. */
void reception_judge_end(const struct reception *reception, bool late);

#endif
