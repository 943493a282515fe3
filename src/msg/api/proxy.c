/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Forwarding between two sockets, with one fiber for each direction.
 *
 * A program may call a proxy again after its deadline, and must lose nothing that way. A fiber that
 * is stopped while it waits in a send therefore leaves the remainder of its batch to the next call.
 */
#include "base/mem.h"
#include "base/sometimes.h"
#include "base/usage.h"
#include "msg/pattern.h"
#include "msg/pattern/gather.h"
#include "msg/stats.h"

#define BATCH_COUNT 64
/* How long closing a socket waits for a proxy to send the publications that it has delayed to form
 * a batch (pattern/gather.h). That takes long only if a queue is full and the overflow policy is
 * BLOCK. */
#define GATHERED_WAIT_NS SECOND_NS

struct proxy {
    struct skein_msg_socket *capture;
    struct skein_waitq ended;
    int result;
    bool may_resume; /* the program may call the proxy again after its fibers are cancelled */
};

struct direction {
    struct proxy *proxy;
    struct skein_msg_socket *from, *to;
};

/* The messages that a stopped proxy has taken from one socket and not yet sent on the other. */
struct msg_remainder {
    struct skein_list link; /* in the `remainders` of the socket `to` */
    struct skein_msg_socket *from, *to;
    bool is_first_sent; /* the first message is only missing at the capture socket */
    int count;
    struct skein_msg messages[];
};

static bool
sends(const struct skein_msg_socket *socket)
{
    return socket->pattern != SKEIN_MSG_PULL &&
           (socket->pattern != SKEIN_MSG_SUB || socket->is_xpub_or_xsub);
}

/* These patterns keep state for each request, which a message cannot carry to another socket. */
static bool
is_stateful(const struct skein_msg_socket *socket)
{
    enum skein_msg_pattern pattern = socket->pattern;
    return pattern == SKEIN_MSG_REQ || pattern == SKEIN_MSG_REP || pattern == SKEIN_MSG_SURVEYOR ||
           pattern == SKEIN_MSG_RESPONDENT;
}

static bool
flows(const struct direction *direction)
{
    return msg_socket_receives(direction->from) && sends(direction->to);
}

/* Only a PUB sends a message's `topic` field. For other patterns the topic becomes the first part,
 * as in ZeroMQ. */
static __attribute__((noinline)) int
send_with_topic(struct skein_msg_socket *to, const struct skein_msg *message)
{
    struct skein_bytes parts[SKEIN_MSG_PART_COUNT_MAX];
    parts[0] = message->body;
    skein_assert(message->part_count < SKEIN_MSG_PART_COUNT_MAX);
    for (uint32_t i = 0; i < message->part_count; i++)
        parts[1 + i] = message->parts[i];
    struct skein_msg joined = {
        .body = message->topic, .parts = parts, .part_count = message->part_count + 1};
    return skein_msg_send_batch(to, &joined, 1, SKEIN_NEVER);
}

/* **Returns** 0, or the error that ends the proxy. */
static int
count_failure(struct skein_msg_socket *to, int rc)
{
    if (rc >= 0)
        return 0;
    bool ends = msg_stats_count_unsendable(to, rc) == SKEIN_MSG_DROP_CLOSED;
    to->report.unsent_count += ends;
    return ends ? rc : 0;
}

/* Forwards a message that has a deadline. It waits for a worker only until that deadline. */
static int
forward_expiring(struct skein_msg_socket *to, const struct skein_msg *message)
{
    int rc = -SKEIN_ETIMEDOUT;
    if (message->deadline_ns > skein_now_ns())
        rc = skein_msg_send_batch(to, message, 1, message->deadline_ns);
    if (rc != -SKEIN_ETIMEDOUT || message->deadline_ns > skein_now_ns())
        return rc;
    to->stats.traffic.sent_count++;
    to->stats.traffic.drop_counts[SKEIN_MSG_DROP_LATE]++;
    return 0;
}

/* Forwards one message to the socket @to. **Returns** the error of sending, if any. */
static int
forward(struct skein_msg_socket *to, const struct skein_msg *message, bool has_topic)
{
    if (MSG_UNLIKELY(message->deadline_ns != 0)) {
        to->settings.send_deadlines = msg_socket_deals(to);
        to->pool.chooses |= to->settings.send_deadlines;
        return forward_expiring(to, message);
    }
    if (has_topic && to->pattern != SKEIN_MSG_PUB && msg_topic_is_separate(message))
        return send_with_topic(to, message);
    return skein_msg_send_batch(to, message, 1, SKEIN_NEVER);
}

static bool
carries_feed(const struct direction *direction)
{
    return direction->from->pattern == SKEIN_MSG_SUB && direction->to->pattern == SKEIN_MSG_PUB;
}

/* Counts @message as dropped, and tells the subscribers of a feed or the client of a request.
 * **Returns** as count_failure. */
static int
count_loss(const struct direction *direction, const struct skein_msg *message, int error)
{
    if (carries_feed(direction))
        msg_source_on_loss(direction->to, message);
    struct skein_msg_socket *from = direction->from, *to = direction->to;
    if (error == -SKEIN_ETOOBIG && from->options.raw && to->options.raw &&
        (from->pattern == SKEIN_MSG_ROUTER) != (to->pattern == SKEIN_MSG_ROUTER))
        msg_raw_refuse(from->pattern == SKEIN_MSG_ROUTER ? from : to, message);
    return count_failure(direction->to, error);
}

/* ---- remainders ---- */

/* Moves @count messages out of a batch, for the next call of the proxy. `is_forwarding` stays set
 * meanwhile, because no fetch may complete before the publications that preceded its answer. */
static void
remainder_keep(const struct direction *direction, struct skein_msg *messages, int count,
               bool is_first_sent)
{
    size_t bytes = (size_t)count * sizeof(messages[0]);
    struct msg_remainder *remainder = mem_zalloc(sizeof(*remainder) + bytes);
    sometimes("msg.proxy_keeps_remainder");
    skein_assert(!direction->from->proxy_state.remainder);
    remainder->from = direction->from;
    remainder->to = direction->to;
    remainder->is_first_sent = is_first_sent;
    remainder->count = count;
    memcpy(remainder->messages, messages, bytes);
    memset(messages, 0, bytes);
    direction->from->proxy_state.remainder = remainder;
    list_push_back(&direction->to->proxy_state.remainders, &remainder->link);
}

/* Moves the remainder of @from into @out_batch. **Returns** the number of its messages. */
static int
remainder_take(struct skein_msg_socket *from, struct skein_msg *out_batch, bool *out_is_first_sent)
{
    struct msg_remainder *remainder = from->proxy_state.remainder;
    int count = remainder->count;
    memcpy(out_batch, remainder->messages, (size_t)count * sizeof(out_batch[0]));
    *out_is_first_sent = remainder->is_first_sent;
    from->proxy_state.remainder = NULL;
    list_remove(&remainder->link);
    mem_free(remainder);
    return count;
}

static void
remainder_drop(struct msg_remainder *remainder)
{
    struct direction direction = {.from = remainder->from, .to = remainder->to};
    for (int i = remainder->is_first_sent; i < remainder->count; i++)
        count_loss(&direction, &remainder->messages[i], -SKEIN_ECLOSED);
    skein_msg_release(remainder->messages, (size_t)remainder->count);
    remainder->from->proxy_state.is_forwarding = false;
    remainder->from->proxy_state.remainder = NULL;
    list_remove(&remainder->link);
    mem_free(remainder);
}

void
msg_proxy_on_close(struct skein_msg_socket *socket)
{
    if (socket->proxy_state.remainder)
        remainder_drop(socket->proxy_state.remainder);
    list_for_each_safe (link, &socket->proxy_state.remainders)
        remainder_drop(LIST_ENTRY(link, struct msg_remainder, link));
}

/* ---- the fibers ---- */

/* Forwards @batch, and copies it to the capture socket, if any. It continues after an error, so
 * that every message is sent, counted as dropped or kept as a remainder. **Returns** 0, or the
 * error that ends the proxy. */
static int
forward_batch(const struct direction *direction, struct skein_msg *batch, int count,
              bool is_first_sent)
{
    const struct proxy *proxy = direction->proxy;
    struct skein_msg_socket *from = direction->from, *capture = proxy->capture;
    bool has_topic = from->pattern == SKEIN_MSG_SUB, is_feed = carries_feed(direction);
    int result = 0;
    from->proxy_state.is_forwarding = true;
    for (int i = 0; i < count; i++) {
        int rc = 0;
        if (i > 0 || !is_first_sent)
            rc = is_feed ? msg_source_forward(from, &batch[i])
                         : forward(direction->to, &batch[i], has_topic);
        if (MSG_UNLIKELY(rc < 0)) {
            if (rc == -SKEIN_ECANCELED && proxy->may_resume) {
                remainder_keep(direction, batch + i, count - i, false);
                return rc;
            }
            if (count_loss(direction, &batch[i], rc) < 0)
                result = rc;
        }
        if (!capture)
            continue;
        batch[i].flags &= ~(MSG_APPLIED | MSG_PROXY_FLAGS);
        batch[i].deadline_ns = 0;
        rc = forward(capture, &batch[i], has_topic);
        if (rc == -SKEIN_ECANCELED && proxy->may_resume) {
            remainder_keep(direction, batch + i, count - i, true);
            return rc;
        }
        if (count_failure(capture, rc) < 0)
            result = rc;
    }
    from->proxy_state.is_forwarding = false;
    msg_sources_catch_up(from);
    return result;
}

/* Counts the forwarded publications in @gather. **Returns** the time until which the proxy should
 * pause to collect a larger batch, or 0 for no pause. */
static uint64_t
count_for_gathering(const struct direction *direction, struct msg_gather *gather,
                    const struct skein_msg *batch, int count)
{
    if (!carries_feed(direction))
        return 0;
    gather->count += (size_t)count;
    for (int i = 0; i < count; i++)
        gather->bytes += msg_payload_bytes(&batch[i]);
    return direction->from->inbox.count == 0 ? msg_publisher_end_turn(direction->to, gather) : 0;
}

static void
end_gathering(const struct direction *direction)
{
    struct skein_msg_socket *sockets[] = {direction->from, direction->to};
    for (size_t i = 0; i < BASE_COUNT_OF(sockets); i++) {
        skein_assert(sockets[i]->proxy_state.gathering_count > 0);
        sockets[i]->proxy_state.gathering_count--;
        if (sockets[i]->proxy_state.is_about_to_close)
            skein_wake_all(&sockets[i]->changed);
    }
}

/* **Returns** how many publications have arrived during the pause. Unless that is 0, the caller
 * forwards them and then calls end_gathering. */
static size_t
pause_to_gather(const struct direction *direction, uint64_t until_ns)
{
    struct skein_msg_socket *from = direction->from, *to = direction->to;
    if (skein_cancelled() || from->proxy_state.is_about_to_close ||
        to->proxy_state.is_about_to_close)
        return 0;
    from->proxy_state.gathering_count++;
    to->proxy_state.gathering_count++;
    (void)!skein_wait(&from->shared->gathering, until_ns);
    if (from->inbox.count == 0)
        end_gathering(direction);
    return from->inbox.count;
}

void
msg_proxy_before_close(struct skein_msg_socket *socket, uint64_t deadline_ns)
{
    socket->proxy_state.is_about_to_close = true;
    if (socket->proxy_state.gathering_count == 0)
        return;
    deadline_ns = msg_min(deadline_ns, skein_deadline_in(GATHERED_WAIT_NS));
    skein_wake_all(&socket->shared->gathering);
    skein_yield();
    int rc = 0;
    while (rc == 0 && socket->proxy_state.gathering_count > 0)
        rc = msg_socket_wait(socket, &socket->changed, deadline_ns);
}

static void
direction_main(void *arg)
{
    const struct direction *direction = arg;
    struct proxy *proxy = direction->proxy;
    struct msg_gather gather = {0};
    struct skein_msg batch[BATCH_COUNT];
    int result = 0;
    /* Even a stopped proxy forwards the publications that arrived during its pause, because without
     * the pause they would already have been sent. */
    size_t gathered_count = 0;
    /* Messages for a pool wait in the inbox, where the clients take turns, and not in a batch. */
    size_t count_max = direction->to->settings.outstanding_max > 0 ? 1 : BATCH_COUNT;
    while (result == 0 && (!skein_cancelled() || gathered_count > 0)) {
        bool is_first_sent = false;
        int count = direction->from->proxy_state.remainder
                        ? remainder_take(direction->from, batch, &is_first_sent)
                        : skein_msg_recv_batch(direction->from, batch, count_max, SKEIN_NEVER);
        /* End only this direction, because a socket that has left its pool of workers may still
         * have replies to send. */
        if (count == -SKEIN_EEOF && sends(direction->from))
            return;
        if (count < 0) {
            result = count;
            break;
        }
        result = forward_batch(direction, batch, count, is_first_sent);
        uint64_t until_ns = count_for_gathering(direction, &gather, batch, count);
        skein_msg_release(batch, (size_t)count);
        if (gathered_count > 0 && gathered_count <= (size_t)count)
            end_gathering(direction);
        gathered_count -= msg_min(gathered_count, (size_t)count);
        if (until_ns != 0 && result == 0 && gathered_count == 0)
            gathered_count = pause_to_gather(direction, until_ns);
    }
    if (gathered_count > 0)
        end_gathering(direction);
    if (proxy->result == 0)
        proxy->result = result;
    skein_wake_all(&proxy->ended);
}

/* Ends the proxy when a socket closes. The forwarding fibers notice that only if they are waiting
 * on that socket. For a feed, this fiber also looks after subscriptions that wait too long. */
static void
watch_main(void *arg)
{
    const struct direction *direction = arg;
    int rc = 0;
    while (rc == 0) {
        bool is_feed = direction->from && carries_feed(direction);
        uint64_t until_ns = is_feed ? msg_sources_watch(direction->from) : SKEIN_NEVER;
        rc = msg_socket_wait(direction->to, &direction->to->changed, until_ns);
        if (rc == -SKEIN_ETIMEDOUT && skein_now_ns() >= until_ns)
            rc = 0;
    }
    if (direction->proxy->result == 0)
        direction->proxy->result = rc;
    skein_wake_all(&direction->proxy->ended);
}

static int
run(struct proxy *proxy, struct direction directions[3], uint64_t deadline_ns)
{
    struct skein_scope scope;
    skein_scope_init(&scope);
    skein_waitq_init(&proxy->ended);
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < 3 && directions[i].to; i++) {
        rc = skein_spawn(&scope, "msg-proxy-watch", watch_main, &directions[i], SKEIN_STACK_LARGE);
        if (rc == 0 && directions[i].from && flows(&directions[i]))
            rc =
                skein_spawn(&scope, "msg-proxy", direction_main, &directions[i], SKEIN_STACK_LARGE);
    }
    while (rc == 0 && (rc = proxy->result) == 0)
        rc = skein_wait(&proxy->ended, deadline_ns);
    if (rc != -SKEIN_ECANCELED)
        proxy->may_resume = rc == -SKEIN_ETIMEDOUT;
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    return rc;
}

int
msg_proxy_run(struct skein_msg_socket *front, struct skein_msg_socket *back,
              struct skein_msg_socket *capture, bool may_resume, uint64_t deadline_ns)
{
    struct proxy proxy = {.capture = capture, .may_resume = may_resume};
    struct skein_msg_socket *sockets[] = {front, back, capture};
    struct direction directions[] = {
        {&proxy, front, back}, {&proxy, back, front}, {&proxy, NULL, capture}};
    size_t count = capture ? 3 : 2;
    for (size_t i = 0; i < count; i++) {
        OWNER_CHECK(sockets[i]->shard);
        if (is_stateful(sockets[i]))
            return -SKEIN_EINVALID;
    }
    if ((!flows(&directions[0]) && !flows(&directions[1])) ||
        (capture && (!sends(capture) || capture->pattern == SKEIN_MSG_ROUTER)))
        return -SKEIN_EINVALID;
    bool routes = front->pattern == SKEIN_MSG_ROUTER || back->pattern == SKEIN_MSG_ROUTER;
    bool was_raw[] = {front->options.raw, back->options.raw};
    for (size_t i = 0; routes && i < 2; i++)
        sockets[i]->options.raw =
            sockets[i]->pattern == SKEIN_MSG_ROUTER || sockets[i]->pattern == SKEIN_MSG_DEALER;
    for (size_t i = 0; i < count; i++)
        msg_socket_enter(sockets[i]);
    for (size_t i = 0; i < 2; i++) {
        struct msg_remainder *remainder = directions[i].from->proxy_state.remainder;
        if (remainder && remainder->to != directions[i].to)
            remainder_drop(remainder);
        if (carries_feed(&directions[i]))
            msg_sources_link(directions[i].from, directions[i].to);
    }
    for (size_t i = 0; i < 2; i++) {
        sockets[i]->is_proxied = true;
        msg_balance_update(sockets[i]);
        for (size_t j = sockets[i]->peers.count; j-- > 0;)
            msg_balance_send_clock(sockets[i]->peers.ready[j]);
    }
    int rc = run(&proxy, directions, deadline_ns);
    for (size_t i = 0; i < 2; i++) {
        if (carries_feed(&directions[i]))
            msg_sources_unlink(directions[i].from);
        sockets[i]->is_proxied = false;
        sockets[i]->settings.send_deadlines = sockets[i]->given.send_deadlines;
    }
    front->options.raw = was_raw[0];
    back->options.raw = was_raw[1];
    for (size_t i = 0; i < count; i++)
        msg_socket_leave(sockets[i]);
    return rc;
}

int
skein_msg_proxy(struct skein_msg_socket *front, struct skein_msg_socket *back,
                struct skein_msg_socket *capture, uint64_t deadline_ns)
{
    OBJECT_CHECK(front);
    OBJECT_CHECK(back);
    OBJECT_CHECK_OR_NULL(capture);
    return msg_proxy_run(front, back, capture, false, deadline_ns);
}
