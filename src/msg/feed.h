/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_FEED_H
#define MSG_FEED_H

#include "msg/queue/store.h"

/*
 * The state by which a subscriber gets the same publications through a proxy as without one.
 * pattern/fetch.c explains the protocol.
 */

/* The flags of a FEED frame. The first three describe the publications that follow it. */
#define FEED_FOR_NEW 1u     /* also for the subscriptions of the fetch that is being answered */
#define FEED_NOT_FOR_OLD 2u /* and not for earlier ones */
#define FEED_VALUE 4u       /* last values, and not new publications */
#define FEED_AUDIENCE_MASK 7u
#define FEED_AUDIENCE 8u       /* the frame sets those three */
#define FEED_RECONNECTED 0x10u /* a connection behind the proxy was made again */
#define FEED_DONE 0x20u        /* the fetch is answered */
#define FEED_STALE 0x40u       /* with FEED_DONE: earlier publications may be outdated */
#define FEED_FETCH 0x80u       /* from a proxy: apply my subscriptions and send their values */
/* The body of FEED_RECONNECTED: the nanoseconds since the sender's `interrupted_ns`. */
#define FEED_AGE_BYTES 8

/* Private flags of the messages in a proxy's inboxes. */
#define MSG_AUDIENCE_SHIFT 24
#define MSG_STAMPED 0x08000000u /* a publication has its audience there, and a serial in `tag` */
#define MSG_APPLIED 0x10000000u /* the XSUB has this subscription already */
#define MSG_RELAY_FLAGS (FEED_AUDIENCE_MASK << MSG_AUDIENCE_SHIFT | MSG_STAMPED)

/* The `renewed` serial of a subscription that was made while no proxy was running. */
#define MSG_SERIAL_UNASKED UINT64_MAX

struct msg_peer;

/* What a subscriber has missed at one point of its stream. */
struct msg_missed {
    uint32_t count;
    bool reconnected;
};

/* Which subscriptions a publication is for, and whether it may be cached. */
struct msg_audience {
    /* With `after` 0, the subscriptions made up to `until`. Otherwise those renewed in between. */
    uint64_t after, until;
    uint64_t source; /* the key of the publisher behind the proxy; 0 for the socket's own */
    bool is_value;
    bool is_unreliable; /* a later publication of its topic might not arrive */
};

/* A last value that waits for its subscriber. Without an entry it is FEED_DONE, or only a gap. */
struct msg_value {
    struct msg_entry *entry;
    uint64_t position; /* it precedes the backlog's entries whose `tag` is at least this */
    uint32_t gap_count;
    bool reconnected;
    uint8_t flags; /* of a FEED frame */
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
    struct msg_missed tail; /* after everything that waits */
    bool gap_unreported;    /* a status frame has to tell the subscriber of the last drops */
    bool is_proxy;          /* its subscriptions take effect when it fetches */
    bool is_fetching;       /* its FEED_DONE has not been encoded yet */
    bool is_stale;          /* it may have missed something since its last FEED_DONE */
    uint8_t audience;       /* as last encoded */
    /* By filter: a proxy's subscriptions until its next fetch, or another subscriber's
     * cancellations until its earlier subscriptions are in effect. */
    struct msg_store held;
    uint64_t first_serial, last_serial; /* of its subscriptions at a proxy */
    uint64_t fetch_serial;              /* of a fetch that waits for this proxy's publishers */
    struct skein_list link;             /* in the socket's `unsettled` */
};

/* A proxy's state for one of its publishers. Always forwarded <= answered <= asked. */
struct msg_source {
    bool is_announced; /* it was told that this is a proxy */
    bool is_lost;      /* its connection has ended, and it may still be publishing */
    uint8_t audience;  /* of the publications that arrive now */
    uint64_t asked_serial, answered_serial, forwarded_serial;
    uint64_t stale_serial;       /* of the last fetch that was answered with FEED_STALE */
    uint64_t reconnected_serial; /* later subscribers have not missed anything by that */
    uint64_t key;                /* the same for the publisher's next connection */
    uint64_t forgotten_serial;   /* the cache has none of its values up to this one */
};

/* The state of the two sockets of a proxy for publications. */
struct msg_relay {
    /* Of the SUB or XSUB. */
    struct skein_msg_socket *downstream; /* while the proxy runs */
    bool fetches;                        /* from the first proxy on, and for good */
    bool is_forwarding;                  /* the proxy has a batch in hand */
    bool has_news;                       /* a fetch was answered meanwhile */
    bool has_forgotten;                  /* values became outdated while no proxy ran */
    bool has_lost_dialer;                /* a publisher that had connected has left */
    uint64_t serial;                     /* of the latest subscription */

    /* Of the XPUB. */
    struct skein_msg_socket *upstream; /* the XSUB that takes its subscriptions */
    uint64_t settled_serial;           /* the subscriptions up to it are in effect everywhere */
    struct skein_list unsettled;       /* the peers that have later ones */
    bool has_unasked;
    /* When a publisher was last lost, or a message of a lost one may have been sent. A subscriber
     * that has connected since knows only what follows the interruption, and needs no flag. */
    uint64_t interrupted_ns;

    /* Of both sockets. */
    size_t gathering_count; /* proxies that hold publications back to gather them */
    bool is_about_to_close; /* no proxy may begin another pause */
};

#endif
