/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_PUBSUB_H
#define KV_PUBSUB_H

#include "base/wire.h"
#include "kv/server/conn/outgoing.h"
#include "resp/arg.h"
#include "skein/fiber.h"

/*
 * The subscriptions of this node's clients (docs/design/store.md).
 *
 *   PUBLISH --> log --> every node applies it --> kv_pubsub_publish --> outbox --> socket
 *
 * Each subscriber has an outbox and a fiber that sends it, so delivery never waits for a client. A
 * subscriber whose outbox overflows is disconnected.
 */

#define KV_PUBSUB_NAME_BYTES_MAX ((size_t)32 << 10)
#define KV_PUBSUB_ALL_OUTBOX_BYTES_MAX ((uint64_t)512 << 20) /* the most that CONFIG SET allows */

enum kv_topic_kind { KV_CHANNEL, KV_PATTERN, KV_SHARD_CHANNEL, KV_TOPIC_KINDS };

struct kv_conn;
struct feed_record;
struct kv_server;

struct kv_pubsub {
    /* Two rows for each subscription, so that both a topic and a client find theirs:
     *   't' kind u32(length) name id  -> the connection
     *   'c' id kind name              -> empty
     * NULL until the first subscription. */
    struct table *table;
    struct wire_writer key;
    uint64_t counts[KV_TOPIC_KINDS]; /* the number of subscriptions of each kind */
    uint32_t client_count;           /* connections with any subscription */
    uint64_t outbox_bytes, outbox_bytes_max;
    uint32_t event_mask;            /* notify-keyspace-events (notify.c) */
    const struct kv_arg *event_key; /* while a keyspace event is being delivered; else NULL */
    struct kv_conn *monitors;       /* the first connection in the list of MONITOR clients */
    uint64_t delivered_count, overflow_count, gap_count;
    struct kv_pubsub_remote *remote; /* pubsub_remote.c; may be NULL */
};

/* The extra state of a connection that has subscribed at some time. */
struct kv_subscriber {
    uint64_t counts[KV_TOPIC_KINDS];
    struct kv_outgoing outbox;
    size_t sending_bytes; /* taken from the outbox, and being written by the fiber */
    struct skein_waitq wake, sent;
    struct skein_scope scope;
    bool dropped;
    bool is_target; /* it receives another client's invalidations */
    bool monitors;
    struct kv_conn *next_monitor;
};

/* ---- the registry (pubsub.c); nothing suspends ---- */

void kv_pubsub_deinit(struct kv_pubsub *pubsub);
/* kv_pubsub_add - subscribe @conn, which must have a `subscriber`, to a topic. Subscribing twice
 * changes nothing. Returns false if there is no memory. */
bool kv_pubsub_add(struct kv_conn *conn, enum kv_topic_kind kind, struct kv_arg name);
void kv_pubsub_remove(struct kv_conn *conn, enum kv_topic_kind kind, struct kv_arg name);
/* kv_pubsub_first - replace @out_name by one of the connection's topics; false if it has none. */
bool kv_pubsub_first(struct kv_conn *conn, enum kv_topic_kind kind, struct wire_writer *out_name);
void kv_pubsub_remove_all(struct kv_conn *conn);
/* kv_pubsub_is_allowed - whether the rules of @conn allow all of its subscriptions. */
bool kv_pubsub_is_allowed(struct kv_conn *conn);
typedef void kv_topic_visit_fn(void *arg, struct kv_arg name, uint32_t subscriber_count);
/* kv_pubsub_each_topic - visit each topic of @kind that has subscribers, once. */
void kv_pubsub_each_topic(struct kv_pubsub *pubsub, enum kv_topic_kind kind,
                          kv_topic_visit_fn *visit, void *arg);
/* kv_pubsub_topic_count - the number of topics of @kind that have subscribers. */
uint64_t kv_pubsub_topic_count(struct kv_pubsub *pubsub, enum kv_topic_kind kind);
/* kv_pubsub_count - the subscribers of exactly this topic. */
uint64_t kv_pubsub_count(struct kv_pubsub *pubsub, enum kv_topic_kind kind, struct kv_arg name);
/* kv_pubsub_publish - deliver @message, and return the number of deliveries. If @message is NULL,
 * only count the receivers, including those on other nodes (kv/server/pubsub/pubsub_remote.h). */
uint64_t kv_pubsub_publish(struct kv_pubsub *pubsub, bool sharded, struct kv_arg channel,
                           const struct kv_arg *message);
/* kv_pubsub_report_gap - this node has missed messages, so close its subscribers. */
void kv_pubsub_report_gap(struct kv_server *server);
/* kv_pubsub_report_gap_in - like kv_pubsub_report_gap, for the messages of the partition with these
 * slots. It spares the clients that have only shard channels of other slots. */
void kv_pubsub_report_gap_in(struct kv_server *server, uint32_t first_slot, uint32_t last_slot);

/* ---- one connection (conn_push.c) ---- */

uint64_t kv_conn_subscriptions(const struct kv_conn *conn);
/* kv_conn_push_open - give the connection a subscriber, if it has none. Returns as skein_spawn. */
int kv_conn_push_open(struct kv_conn *conn) SKEIN_MUST_CHECK;
/* kv_conn_push_close - end its subscriptions and its fiber, if any. Suspends. */
void kv_conn_push_close(struct kv_conn *conn);
/* kv_conn_push_drop - discard the outbox, accept nothing more, and close the connection. */
void kv_conn_push_drop(struct kv_conn *conn);
/* kv_conn_push - queue a push of @count bulk strings. */
void kv_conn_push(struct kv_conn *conn, const struct kv_arg *parts, size_t count);
/* kv_conn_push_shared - the same, for one of several receivers of the last part. If that is long,
 * they all refer to one copy in *@shared, which starts zeroed. **Ownership**: bytes_unref. */
void kv_conn_push_shared(struct kv_conn *conn, const struct kv_arg *parts, size_t count,
                         struct bytes *shared);
/* kv_conn_push_raw - queue a message that is already in the connection's protocol. */
void kv_conn_push_raw(struct kv_conn *conn, const struct wire_writer *message);
/* kv_conn_push_yield - empty the outbox, and return its contents. kv_conn_push_take - queue the
 * contents that another outbox has given up, and empty @pushes. */
struct kv_outgoing kv_conn_push_yield(struct kv_conn *conn);
void kv_conn_push_take(struct kv_conn *conn, struct kv_outgoing *pushes);
/* kv_conn_push_head - begin a push, which in RESP2 is an array. */
void kv_conn_push_head(const struct kv_conn *conn, struct wire_writer *out, size_t count);
/* kv_conn_push_flush - append the outbox to the pending replies, so that it precedes the next
 * reply. */
void kv_conn_push_flush(struct kv_conn *conn);
/* The connection's own fiber may write to the stream only between kv_conn_push_pause, which
 * suspends, and kv_conn_push_resume. The wait needs no deadline, because a push that makes no
 * progress times out by itself. */
int kv_conn_push_pause(struct kv_conn *conn) SKEIN_MUST_CHECK;
void kv_conn_push_resume(struct kv_conn *conn);
/* kv_conn_push_wake - call this when no reply is pending any more, so that pushes can be sent. */
void kv_conn_push_wake(struct kv_conn *conn);

/* ---- MONITOR (local_monitor.c) ---- */

/* kv_monitor_feed - show the command that @conn has just parsed to this node's monitors. */
void kv_monitor_feed(struct kv_conn *conn);
/* kv_monitor_stop - remove @conn from the monitors, if it is one. */
void kv_monitor_stop(struct kv_conn *conn);

/* ---- keyspace notifications (notify.c) ---- */

#define KV_EVENTS_TEXT_BYTES 20
#define KV_EVENTS_LETTERS "Ag$lshzxeKEtmdn"
/* kv_events_parse - parse the letters of notify-keyspace-events. Returns false if a letter is
 * unknown. */
bool kv_events_parse(struct kv_arg text, uint32_t *out_mask);
const char *kv_events_format(uint32_t mask, char out[KV_EVENTS_TEXT_BYTES]);
/* kv_events_include - whether @mask sends events of @kind to any channel. */
bool kv_events_include(uint32_t mask, char kind);
/* kv_notify_deliver - give a message, an event or a changed key (kv/server/pubsub/feed.h) to the
 * clients of this node that it concerns, whichever way it has come. */
void kv_notify_deliver(struct kv_server *server, const struct feed_record *record);
/* kv_notify_attach, kv_notify_detach - begin and end listening to the machines of all groups. */
void kv_notify_attach(struct kv_server *server);
void kv_notify_detach(struct kv_server *server);
/* kv_notify_listener - the listener that kv_notify_attach sets. */
struct keyspace_listener kv_notify_listener(struct kv_server *server);

#endif
