/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_FEED_H
#define MSG_FEED_H

#include "base/hash/table.h"
#include "msg/queue/store.h"

/*
 * State for forwarding publications, so that a subscriber gets the same stream through a proxy as
 * it would from the publisher. pattern/fetch.c explains the protocol and its serial numbers.
 */

/* The flags of a FEED frame. The first three describe the publications that follow it. */
#define FEED_FOR_NEW 1u     /* also for the subscriptions of the fetch in progress */
#define FEED_NOT_FOR_OLD 2u /* not for the subscriptions from before that fetch */
#define FEED_VALUE 4u       /* cached last values, and not new publications */
#define FEED_AUDIENCE_MASK 7u
#define FEED_AUDIENCE 8u       /* the frame sets the three flags above */
#define FEED_RECONNECTED 0x10u /* a connection upstream of the proxy has reconnected */
#define FEED_DONE 0x20u        /* the fetch is answered */
#define FEED_STALE 0x40u       /* with FEED_DONE: earlier publications may be outdated */
#define FEED_FETCH 0x80u       /* from a proxy: apply my subscriptions and send their values */
/* The body of FEED_RECONNECTED: the nanoseconds since the sender's `interrupted_ns`. */
#define FEED_AGE_BYTES 8

/* Private flags of the messages in a proxy's inboxes. */
#define MSG_AUDIENCE_SHIFT 24
/* The publication has its audience flags at MSG_AUDIENCE_SHIFT, and a fetch's serial in `tag`. */
#define MSG_STAMPED 0x08000000u
#define MSG_APPLIED 0x10000000u /* the XSUB already has this subscription */
#define MSG_PROXY_FLAGS (FEED_AUDIENCE_MASK << MSG_AUDIENCE_SHIFT | MSG_STAMPED)

/* The `renewed` serial of a subscription that was made while no proxy was running. */
#define MSG_SERIAL_UNASKED UINT64_MAX

struct msg_peer;
struct msg_remainder;

/* What a subscriber has missed at one point of its stream. */
struct msg_missed {
    uint32_t count;
    bool reconnected;
};

/* Which subscriptions a publication is for, and whether it may be cached. */
struct msg_audience {
    /* A range of subscription serials. If `after` is 0, the audience is the subscriptions made up
     * to `until`. Otherwise it is those made or repeated after `after` and up to `until`. */
    uint64_t after, until;
    /* Identifies the publisher behind the proxy; 0 for the socket's own messages. */
    uint64_t source;
    bool is_value;
    bool is_unreliable; /* a later publication of its topic might not arrive */
};

/* A last value that is queued for a subscriber. An item without an entry stands for a FEED_DONE
 * frame, or only for a gap. */
struct msg_value {
    struct msg_entry *entry;
    /* The value is sent before the backlog's entries whose `tag` is at least this. */
    uint64_t position;
    uint32_t gap_count;
    bool reconnected;
    uint8_t flags; /* the flags of a FEED frame */
};

struct msg_values {
    struct msg_value *items;
    size_t first, count, capacity;
    size_t entry_count;
};

/* A publisher's state for one subscriber. */
struct msg_feed {
    struct msg_values values;
    uint64_t position;      /* the `tag` of the backlog's next entry */
    struct msg_missed tail; /* what the subscriber has missed after the last queued item */
    bool gap_unreported;    /* a status frame has to tell the subscriber of the last drops */
    bool is_proxy;    /* the subscriber is a proxy, whose subscriptions wait for its next fetch */
    bool is_fetching; /* the FEED_DONE for its fetch has not been encoded yet */
    bool is_stale;    /* the subscriber may have missed something since its last FEED_DONE */
    uint8_t audience; /* the audience flags that were last sent to the subscriber */
    /* Postponed changes, keyed by filter. A proxy's subscriptions wait here for its next fetch.
     * Another subscriber's cancellations wait here until its earlier subscriptions are in
     * effect. */
    struct msg_store held;
    /* At a proxy, the serial numbers of this subscriber's first and latest subscriptions. */
    uint64_t first_serial, last_serial;
    uint32_t settled_count; /* at least this many at the start of its list of subscriptions are
                               settled */
    /* The serial of the peer's fetch while this proxy's publishers have not all answered it, and
     * otherwise 0. */
    uint64_t fetch_serial;
    struct skein_list link; /* in the socket's `unsettled` list */
};

/* A proxy's state for one of its publishers. A fetch (pattern/fetch.c) passes three stages: the
 * proxy sends it, the publisher answers it, and the proxy forwards all publications that preceded
 * the answer. So forwarded_serial <= answered_serial <= asked_serial. */
struct msg_source {
    bool is_announced; /* the publisher was told that this socket is a proxy */
    bool is_lost;      /* the publisher's connection has ended, but it may still be publishing */
    uint8_t audience;  /* the audience flags of the publications that arrive now */
    uint64_t asked_serial, answered_serial, forwarded_serial;
    uint64_t stale_serial; /* the serial of the last fetch that was answered with FEED_STALE */
    /* Subscriptions with a higher serial than this lost no publications when the publisher last
     * reconnected. */
    uint64_t reconnected_serial;
    uint64_t key;                          /* identifies the publisher across its connections */
    struct skein_list key_link, news_link; /* in the socket's `sources` and `news` */
};

/* The publishers for which overdue subscriptions still wait. */
struct msg_laggards {
    const struct skein_msg_socket *socket; /* the XSUB */
    uint64_t serial; /* a publisher lags if it has not got as far as this subscription */
};

/* The state of the two sockets of a proxy. Most of it is for publications. */
struct msg_proxy_state {
    /* The fields of the SUB or XSUB. */
    struct skein_msg_socket *downstream; /* the proxy's publishing socket, while the proxy runs */
    bool fetches;       /* the socket uses fetches; its first proxy sets this permanently */
    bool is_forwarding; /* the proxy is forwarding a batch from the inbox */
    /* msg_sources_catch_up has an answer or a lost publisher to handle. */
    bool has_news;
    struct skein_list news;    /* the publishers whose answers it has to look at */
    struct hash_table sources; /* the ready publishers, by their keys */
    size_t laggard_index;      /* the ready peer that last kept subscriptions from settling */
    bool has_forgotten;        /* cached values became outdated while no proxy ran */
    bool has_lost_dialer;      /* a publisher that had dialed this socket has left */
    uint64_t serial;           /* the serial of the latest subscription */
    /* At overdue_ns, unless that is 0, the subscriptions up to this serial have waited too long. */
    uint64_t overdue_ns, overdue_serial;

    /* The fields of the XPUB. */
    struct skein_msg_socket *upstream; /* the XSUB to which this socket passes its subscriptions */
    /* The subscriptions up to this serial are in effect at every publisher. */
    uint64_t settled_serial;
    struct skein_list unsettled; /* the peers that have subscriptions after that serial */
    bool has_unasked;
    /* The last time that a publisher was disconnected, or that a message of a disconnected
     * publisher may have been forwarded. A subscriber that connected later has seen nothing from
     * before the interruption, so it does not get SKEIN_MSG_RECONNECTED. */
    uint64_t interrupted_ns;

    /* The fields of both sockets. */
    size_t gathering_count; /* proxies that hold publications back to gather them */
    /* The socket is about to close, so no proxy may pause again to gather publications. */
    bool is_about_to_close;
    /* What stopped proxies have taken from this socket, and what they have yet to send on it
     * (api/proxy.c). */
    struct msg_remainder *remainder;
    struct skein_list remainders;
};

#endif
