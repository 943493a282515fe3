/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_PATTERN_PATTERN_H
#define MSG_PATTERN_PATTERN_H

#include "msg/inbox.h"
#include "msg/refusal.h"
#include "msg/dialect.h"

/* What the patterns do with messages, in any dialect. A handler's `message` argument is the inbox
 * slot that the decoder has filled, and that the handler commits or refuses. */

/* ---- request.c: REQ and SURVEYOR ---- */

void msg_requests_init(struct skein_msg_socket *socket);
/* msg_requests_deinit - forget all requests, and count those that were never sent. */
void msg_requests_deinit(struct skein_msg_socket *socket);
/* msg_requests_interrupt - end every skein_msg_request with -SKEIN_ECLOSED. */
void msg_requests_interrupt(struct skein_msg_socket *socket);
/* msg_requests_submit - send a request or a survey whose outcome goes to the inbox. */
int msg_requests_submit(struct skein_msg_socket *socket, struct msg_outgoing *out,
                        uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* msg_requests_cancel - forget a submitted request. **Returns** whether one had this @tag. */
bool msg_requests_cancel(struct skein_msg_socket *socket, uint64_t tag);
/* msg_requests_pump - send waiting requests to the peers that have room. */
void msg_requests_pump(struct skein_msg_socket *socket);
/* msg_requests_on_peer_end - fail or resend what @peer has not answered. */
void msg_requests_on_peer_end(struct msg_peer *peer);
void msg_requests_on_reply(struct msg_peer *peer, struct skein_msg *message, uint32_t id);
/* msg_requests_on_bad_reply - fail the request whose reply could not be decoded. */
void msg_requests_on_bad_reply(struct msg_peer *peer, uint32_t id, int error);

/* ---- reply.c: REP, RESPONDENT and ROUTER ---- */

/* msg_replies_send - answer @request, which this socket has received. */
int msg_replies_send(struct skein_msg_socket *socket, const struct skein_msg *request,
                     struct msg_outgoing *out, uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* msg_replies_wait_for_room - wait until @peer's send queue has space for @bytes, or the peer is no
 * longer ready. The caller must hold a reference to @peer. A peer that has stopped reading is
 * disconnected, except that a ROUTER whose overflow policy is not BLOCK returns -ENOBUFS instead.
 * **Returns** 0; -ENOBUFS; an error of msg_socket_wait. */
int msg_replies_wait_for_room(struct msg_peer *peer, size_t bytes,
                              uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* msg_replies_on_resendable - deliver a request from a peer that resends, unless it is a repeat. */
void msg_replies_on_resendable(struct msg_peer *peer, struct skein_msg *message);
/* msg_replies_on_bad_request - tell a Skein peer that its request could not be decoded. */
void msg_replies_on_bad_request(struct msg_peer *peer, uint32_t id, int error);

/* ---- router.c: routing ids, and sending to the peer that a message names ---- */

/* msg_router_name - note the routing id that @peer has announced. Other patterns ignore it. */
void msg_router_name(struct msg_peer *peer, struct skein_bytes routing_id);
/* msg_router_add, msg_router_remove - call these when @peer becomes ready, and when it stops being
 * ready. msg_router_add **returns** false if the peer cannot keep its routing id, which
 * msg_router_refuse_name then reports. */
bool msg_router_add(struct msg_peer *peer);
void msg_router_remove(struct msg_peer *peer);
void msg_router_refuse_name(struct msg_peer *peer);
/* msg_router_on_answer - record that one request of this peer has been answered. */
void msg_router_on_answer(struct skein_msg_socket *socket, uint64_t peer_id);
/* msg_router_find - the latest ready peer with this routing id, or NULL. */
struct msg_peer *msg_router_find(const struct skein_msg_socket *socket,
                                 struct skein_bytes routing_id);
/* msg_router_successor - the DEALER or ROUTER that sent @request and has reconnected, or NULL. */
struct msg_peer *msg_router_successor(const struct skein_msg_socket *socket,
                                      const struct skein_msg *request);
/* msg_router_label - add the routing ids to messages that the application is taking. */
void msg_router_label(struct skein_msg_socket *socket, struct skein_msg *messages, size_t count);
int msg_router_send(struct skein_msg_socket *socket, struct msg_outgoing *out,
                    uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* ---- raw.c: ROUTER and DEALER with ZeroMQ's envelopes as parts ---- */

/* msg_raw_wrap - put the routing id and the envelope before a message that a ROUTER received. */
void msg_raw_wrap(struct skein_msg *message);
int msg_raw_route(struct skein_msg_socket *socket, const struct skein_msg *message,
                  uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* msg_raw_refuse - send an error to the client of a request or a reply that is too big to forward.
 */
void msg_raw_refuse(struct skein_msg_socket *router, const struct skein_msg *message);
int msg_raw_deal(struct skein_msg_socket *socket, struct msg_outgoing *out,
                 uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* msg_raw_on_reply - deliver a reply with the envelope of its request. */
void msg_raw_on_reply(struct msg_peer *peer, struct skein_msg *message, uint32_t id);
/* msg_raw_on_peer_end - answer the requests that @peer has left unanswered with errors. */
void msg_raw_on_peer_end(struct msg_peer *peer);

/* ---- xpub_xsub.c: subscriptions as messages, at XPUB and XSUB ---- */

/* msg_xpub_on_filter - report a subscription that has begun or ended. A PUB ignores it. */
void msg_xpub_on_filter(struct msg_peer *peer, bool add, enum topic_kind kind, const void *filter,
                        size_t count);
/* msg_xpub_ask_again - in a proxy, send a filter's prefix to the publishers again, so that the new
 * subscriber also gets their last values or their refusal. */
void msg_xpub_ask_again(struct skein_msg_socket *socket, enum topic_kind kind,
                        struct skein_bytes filter);
/* msg_xpub_link - pass the subscriptions in the XPUB's inbox to @xsub, and from now on pass each
 * new one as soon as it arrives. */
void msg_xpub_link(struct skein_msg_socket *socket, struct skein_msg_socket *xsub);
void msg_xpub_on_peer_end(struct msg_peer *peer);
int msg_xsub_send(struct skein_msg_socket *socket, struct msg_outgoing *out) SKEIN_MUST_CHECK;
/* msg_xsub_on_refusal - in a proxy, pass a publisher's refusal on to the subscribers of @prefix. */
void msg_xsub_on_refusal(struct skein_msg_socket *socket, enum msg_refusal reason,
                         struct skein_bytes prefix, const char *why);

/* ---- last_value.c: the latest publication of each topic ---- */

/* Collects the cached values that one or more filters match, without duplicates. Initialize it with
 * only `socket` set. */
struct msg_search {
    struct skein_msg_socket *socket;
    struct msg_entry **found;
    size_t count, capacity;
    uint32_t id;
    /* If set, the search leaves out the values of publishers that have not answered yet. */
    const struct msg_laggards *laggards;
};

/* msg_last_values_put - take over @entry as the latest value of its topic. */
void msg_last_values_put(struct skein_msg_socket *socket, struct msg_entry *entry,
                         const struct msg_audience *audience);
/* msg_last_values_retire - take over an entry that is not in the cache. It is freed as soon as no
 * subscriber has it queued. */
void msg_last_values_retire(struct skein_msg_socket *socket, struct msg_entry *entry);
/* msg_last_values_unref - drop one subscriber's reference to @entry. */
void msg_last_values_unref(struct skein_msg_socket *socket, struct msg_entry *entry);
/* msg_last_values_enforce_budget - if the last values that are queued for subscribers take too much
 * memory, drop those of the slowest subscribers. */
void msg_last_values_enforce_budget(struct skein_msg_socket *socket);
/* msg_last_values_find - add to @search the cached values that match @filter, except those that the
 * subscription with this @serial has already received. */
void msg_last_values_find(struct msg_search *search, enum topic_kind kind,
                          struct skein_bytes filter, uint64_t serial);
/* msg_last_values_send - end the search, and queue its values for @peer, oldest first. */
void msg_last_values_send(struct msg_search *search, struct msg_peer *peer);
/* msg_last_values_forget_source - delete the values of the publisher @key. A @key of 0 means all of
 * a proxy's publishers. */
void msg_last_values_forget_source(struct skein_msg_socket *socket, uint64_t key);

/* msg_last_values_forget_uncovered - delete the cached values under @prefix for the topics that the
 * proxy's subscribing socket @sub no longer subscribes to. */
void msg_last_values_forget_uncovered(struct skein_msg_socket *socket, struct skein_msg_socket *sub,
                                      struct skein_bytes prefix);
void msg_last_values_deinit(struct skein_msg_socket *socket);

/* ---- publish.c: PUB, and the fan-out of BUS and SURVEYOR ---- */

int msg_publish(struct skein_msg_socket *socket, struct msg_outgoing *out,
                uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* msg_publish_for - like msg_publish, but only to some of the subscriptions. Proxies use it. */
int msg_publish_for(struct skein_msg_socket *socket, struct msg_outgoing *out,
                    const struct msg_audience *audience, uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* msg_publisher_admits - whether a matching peer is connected and authorized to get @message. If it
 * is not, the drop is counted. */
bool msg_publisher_admits(struct msg_peer *peer, const struct skein_msg *message);
/* msg_broadcast_wait - under the blocking policy, wait until every peer has room. */
int msg_broadcast_wait(struct skein_msg_socket *socket, const struct msg_outgoing *out,
                       uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* msg_broadcast - offer a message to every peer, under the overflow policy. */
void msg_broadcast(struct skein_msg_socket *socket, struct msg_outgoing *out);

/* msg_match - run topic_match for a publication, among the subscriptions that topic_restrict has
 * selected. */
static inline size_t
msg_match(struct topic_index *index, const struct skein_msg *message, uint64_t after,
          uint64_t until)
{
    const struct skein_bytes *topic = &message->topic, *body = &message->body;
    topic_restrict(index, after, until);
    return msg_topic_is_separate(message)
               ? topic_match(index, topic->data, topic->count)
               : topic_match_body(index, topic->data, topic->count, body->data, body->count);
}

struct msg_gather;
/* msg_publisher_end_turn - call this after publishing all waiting messages and counting them in
 * @gather. **Returns** the time until which the caller should pause to collect more publications,
 * or 0. */
uint64_t msg_publisher_end_turn(const struct skein_msg_socket *socket, struct msg_gather *gather);

/* ---- fetch.c: how subscriptions take effect at a PUB ---- */

/* msg_publisher_on_filter - apply a subscriber's new or cancelled subscription. */
void msg_publisher_on_filter(struct msg_peer *peer, bool add, enum topic_kind kind,
                             const void *text, size_t count);
/* msg_publisher_acknowledge - acknowledge a Skein subscriber's changes to its subscriptions. It
 * does nothing until all of those changes are in effect. */
void msg_publisher_acknowledge(struct msg_peer *peer);
/* msg_publisher_on_proxy - record that the subscriber has announced itself as a proxy. */
void msg_publisher_on_proxy(struct msg_peer *peer);
void msg_publisher_on_fetch(struct msg_peer *peer);
/* msg_publisher_settle - record that the subscriptions up to @serial are in effect at every
 * publisher. */
void msg_publisher_settle(struct skein_msg_socket *socket, uint64_t serial);
/* msg_publisher_serve_overdue - send cached values to the unsettled subscriptions up to @serial,
 * except the values of @laggards. */
void msg_publisher_serve_overdue(struct skein_msg_socket *socket, uint64_t serial,
                                 const struct msg_laggards *laggards);
void msg_publisher_on_peer_end(struct msg_peer *peer);

/* ---- source.c: the SUB or XSUB of a proxy ---- */

/* msg_sources_link, msg_sources_unlink - call these when a proxy from @socket to @pub starts, and
 * when it ends. */
void msg_sources_link(struct skein_msg_socket *socket, struct skein_msg_socket *pub);
void msg_sources_unlink(struct skein_msg_socket *socket);
/* msg_sources_answer - whether a connected publisher answers fetches. */
bool msg_sources_answer(const struct skein_msg_socket *socket);
/* msg_sources_catch_up - complete each fetch that the publishers have answered, once the proxy has
 * forwarded all publications that preceded the answer. The fetch's subscriptions then count as
 * being in effect. */
void msg_sources_catch_up(struct skein_msg_socket *socket);
/* msg_sources_watch - keep a slow publisher from holding back the cached values of the others.
 * **Returns** when to call it again, unless a subscription arrives first. */
uint64_t msg_sources_watch(struct skein_msg_socket *socket);
/* msg_laggards_limit - the latest subscription that may have the cached value @entry. */
uint64_t msg_laggards_limit(const struct msg_laggards *laggards, const struct msg_entry *entry);
/* msg_source_forward - publish a received message. After an error, try again or call
 * msg_source_on_loss. **Returns** 0, or as msg_publish. */
int msg_source_forward(struct skein_msg_socket *socket, struct skein_msg *message) SKEIN_MUST_CHECK;
/* msg_source_on_loss - tell the subscribers of @pub that the proxy has dropped @message. */
void msg_source_on_loss(struct skein_msg_socket *pub, const struct skein_msg *message);
/* msg_source_stamp - note in an arriving publication which subscriptions it is for. */
void msg_source_stamp(const struct msg_peer *peer, struct skein_msg *message);
/* msg_source_forget - delete this publisher's values from the proxy's cache, because they may be
 * outdated. */
void msg_source_forget(struct msg_peer *peer);
void msg_source_before_write(struct msg_peer *peer);
void msg_source_on_frame(struct msg_peer *peer, uint32_t flags, struct skein_bytes body);
void msg_source_on_ready(struct msg_peer *peer);
void msg_source_on_stop(struct msg_peer *peer);

/* ---- backlog.c: the overflow policies, and last values that wait ---- */

/* msg_backlog_offer - queue or drop a message that cannot go straight into the send queue. */
void msg_backlog_offer(struct msg_peer *peer, struct msg_outgoing *out);
/* msg_backlog_refill - move a batch from the backlog to the send queue. */
void msg_backlog_refill(struct msg_peer *peer);
/* msg_backlog_note_missed - report @missed with the next message that is queued for the
 * subscriber. */
void msg_backlog_note_missed(struct msg_peer *peer, struct msg_missed missed);
/* msg_backlog_add_value - queue the last value @entry with its audience @flags. If @entry is NULL,
 * queue a FEED_DONE frame. */
void msg_backlog_add_value(struct msg_peer *peer, struct msg_entry *entry, unsigned flags);
/* msg_backlog_drop_values - replace the waiting values by gaps. This may fail the peer. */
void msg_backlog_drop_values(struct msg_peer *peer);
/* msg_backlog_clear_values - release the last values that are queued for a peer that has ended.
 * **Returns** how many there were. */
size_t msg_backlog_clear_values(struct msg_peer *peer);

/* ---- balance.c: giving work to a pool ---- */

/* msg_balance_update - begin to choose the peers if the socket has more than one for its requests.
 */
void msg_balance_update(struct skein_msg_socket *socket);
/* msg_balance_next_peer - like msg_next_peer, but it chooses the least busy worker instead of using
 * round robin. */
struct msg_peer *msg_balance_next_peer(struct skein_msg_socket *socket, size_t bytes);
/* msg_balance_send - msg_peer_send for work that expires at @deadline_ns, unless that is 0. */
int msg_balance_send(struct msg_peer *peer, struct msg_outgoing *out,
                     uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* msg_balance_resume - retry the waiting sends of the socket @arg, because a worker may be
 * available again. */
void msg_balance_resume(void *arg);
/* msg_balance_add, msg_balance_remove - call these when @peer becomes ready, and when it stops
 * taking work. */
void msg_balance_add(struct msg_peer *peer);
void msg_balance_remove(struct msg_peer *peer);

/* msg_balance_send_clock - let a worker compare the clocks, if it may be sent deadlines. */
void msg_balance_send_clock(struct msg_peer *peer);

/* msg_balance_on_input - call this after reading from @peer, which may have finished some work. */
void msg_balance_on_input(struct msg_peer *peer);
void msg_balance_on_report(struct msg_peer *peer, struct skein_bytes body);
void msg_balance_on_leave(struct msg_peer *peer);

/* ---- worker.c: taking work in a pool ---- */

/* msg_worker_on_return - report the messages that the application has taken as finished, because it
 * is asking for more. */
void msg_worker_on_return(struct skein_msg_socket *socket);
/* msg_worker_on_taken - record that the application takes @message. **Returns** false if the
 * message has expired or is denied, in which case it has been released. */
bool msg_worker_on_taken(struct skein_msg_socket *socket, struct skein_msg *message);
/* msg_worker_skip - count and release a message that has expired. */
void msg_worker_skip(struct skein_msg *message);
/* msg_worker_set_awaited - set whether the socket must wait for this peer's last message before it
 * leaves the pool. */
void msg_worker_set_awaited(struct msg_peer *peer, bool is_awaited);
/* msg_worker_dismiss - if the socket is leaving its pool, make @peer stop sending. */
void msg_worker_dismiss(struct msg_peer *peer);
void msg_worker_put_report(struct msg_peer *peer);
void msg_worker_on_deadline(struct msg_peer *peer, const uint8_t *body);
void msg_worker_on_hello(struct msg_peer *peer);
void msg_worker_on_peer_end(struct msg_peer *peer);
void msg_worker_on_close(struct skein_msg_socket *socket);

/* ---- held.c: the requests that a worker's application still has ---- */

void msg_held_init(struct msg_peer *peer);
void msg_held_clear(struct msg_peer *peer);
void msg_held_add(struct msg_peer *peer, const struct skein_msg *request);
void msg_held_on_reply(struct msg_peer *peer, const struct skein_msg *request);
void msg_held_on_release(struct msg_peer *peer, const struct skein_msg *request);

/* msg_held_count - how many requests to report to @peer as held. */
uint64_t msg_held_count(struct msg_peer *peer);

/* msg_held_share - let a thread's copy hold @request instead of the message itself. **Returns** a
 * reference for msg_held_unref, which any thread may call; NULL if the request is not tracked. */
struct msg_entry *msg_held_share(const struct skein_msg *request);
void msg_held_unref(struct msg_entry *entry);
/* msg_held_review - forget the requests that the last review has seen, unless msg_held_renew was
 * called for them since. **Returns** how many remain. */
size_t msg_held_review(struct skein_msg_socket *socket);
void msg_held_renew(struct msg_entry *entry);

/* ---- leftover.c: what was still queued for a connection that has ended ---- */

/* msg_leftovers_keep - take over the unsent messages of @peer, if the pattern allows sending them
 * to another peer. */
void msg_leftovers_keep(struct msg_peer *peer);
/* msg_leftovers_pump - send leftovers to the peers that have room. */
void msg_leftovers_pump(struct skein_msg_socket *socket);
/* msg_leftovers_deinit - drop the leftovers, and count them as unsent. */
void msg_leftovers_deinit(struct skein_msg_socket *socket);

/* ---- subscribe.c: SUB ---- */

/* msg_filter_is_valid - whether a socket with that option takes @filter. */
bool msg_filter_is_valid(bool has_prefix_topics, const void *filter, size_t filter_bytes);
/* msg_filters_add - the core of skein_msg_subscribe. **Returns** 1 for a new filter; 0 for a known
 * filter; an error. */
int msg_filters_add(struct skein_msg_socket *socket, const void *filter, size_t filter_bytes);
/* msg_filters_repeat - send one filter to the publishers again. */
void msg_filters_repeat(struct skein_msg_socket *socket, const void *filter, size_t count);
void msg_filters_deinit(struct skein_msg_socket *socket);
/* msg_filters_send - tell a new peer every subscription. */
void msg_filters_send(struct msg_peer *peer);
/* msg_subscriber_on_unfiltered - deliver a message of SP or ZMTP if it is subscribed to. Without
 * @has_topic, the topic is at the start of the body. */
void msg_subscriber_on_unfiltered(struct msg_peer *peer, struct skein_msg *message, bool has_topic);
/* msg_subscriber_on_sequence - note the number of the next publication, which reveals drops. */
void msg_subscriber_on_sequence(struct msg_peer *peer, uint32_t sequence);

static inline bool
msg_authorized(const struct msg_peer *peer, enum skein_msg_access access, struct skein_bytes topic)
{
    const struct skein_msg_options *options = &peer->socket->options;
    return !options->authorize ||
           options->authorize(options->arg, &peer->identity, access,
                              topic.count > 0 ? (const char *)topic.data : "", topic.count);
}

static inline void
msg_subscriber_deliver(struct msg_peer *peer, struct skein_msg *message)
{
    if (MSG_UNLIKELY(!msg_authorized(peer, SKEIN_MSG_ACCESS_PUBLISH, message->topic))) {
        msg_peer_refuse(peer, message, SKEIN_MSG_DROP_DENIED);
        msg_refuse(peer, REFUSAL_DENIED, "a publication: authorize denied it");
        return;
    }
    message->gap_count = peer->gap_count;
    message->flags |= peer->next_flags;
    message->internal.queued_bytes += (uint32_t)message->topic.count;
    peer->gap_count = peer->next_flags = 0;
    if (MSG_UNLIKELY(peer->source.is_announced))
        msg_source_stamp(peer, message);
    msg_peer_commit(peer, message);
}

/* ---- PUSH, PAIR, DEALER and REQ ---- */

/* msg_deal - send a message of a PUSH, PAIR or DEALER to the next peer. It waits until a peer can
 * take it. */
int msg_deal(struct skein_msg_socket *socket, struct msg_outgoing *out,
             uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* msg_next_peer - the next peer in turn that has room for @bytes, or NULL. */
static inline struct msg_peer *
msg_next_peer(struct skein_msg_socket *socket, size_t bytes)
{
    struct msg_peers *peers = &socket->peers;
    if (MSG_UNLIKELY(socket->leftovers.go_first))
        return NULL;
    if (MSG_UNLIKELY(socket->pool.chooses))
        return msg_balance_next_peer(socket, bytes);
    for (size_t tried = 0; tried < peers->count; tried++) {
        if (peers->next >= peers->count)
            peers->next = 0;
        struct msg_peer *peer = peers->ready[peers->next++];
        if (msg_peer_has_room(peer, bytes))
            return peer;
    }
    return NULL;
}

/* msg_peer_send_work - send to the peer that msg_next_peer chose. @deadline_ns may be 0. */
static inline int
msg_peer_send_work(struct msg_peer *peer, struct msg_outgoing *out, uint64_t deadline_ns)
{
    if (MSG_UNLIKELY(peer->socket->pool.chooses))
        return msg_balance_send(peer, out, deadline_ns);
    return msg_peer_send(peer, out);
}

#endif
