/* SPDX-License-Identifier: Apache-2.0 */
/* The client side of requests and surveys, from sending them to delivering exactly one outcome for
 * each. */
#include <errno.h>

#include "base/mem.h"
#include "base/usage.h"
#include "core/failure.h"
#include "msg/pattern.h"
#include "msg/codec/trace.h"
#include "msg/stats.h"
#include "msg/story.h"

/* Ids have 31 bits, as SP requires. 0 belongs to the health checks of msg-rs. */
#define ID_MASK UINT32_C(0x7fffffff)
#define TABLE_CAPACITY_MIN 16

/* A fiber that waits in skein_msg_request. */
struct waiter {
    struct skein_waitq done;
    struct skein_msg *reply;
    bool is_done;
};

struct msg_request {
    struct skein_list link;                /* in the socket's list `usual`, `others` or `spare` */
    struct skein_list peer_link, tag_link; /* in its peer's `requests`, and the socket's `by_tag` */
    uint32_t id;
    bool has_timer;
    struct msg_peer *peer; /* NULL while the request is unsent, and for a survey */
    uint64_t tag, deadline_ns, sent_ns;
    uint64_t expires_ns; /* the request's deadline, or its waiter's if that is earlier */
    struct waiter *waiter;
    struct msg_entry *kept; /* a copy for sending later or again; its link is in `unsent` */
    struct skein_msg_socket *socket;
    struct skein_timer timer; /* used only if the request has a deadline of its own */
};

static struct msg_request *
find(const struct msg_requests *requests, uint32_t id)
{
    if (requests->capacity == 0)
        return NULL;
    struct msg_request *request = requests->table[id & (requests->capacity - 1)];
    return request && request->id == id ? request : NULL;
}

/* Rehashing cannot collide: ids that differ under the old mask also differ under the wider one. */
static void
grow_table(struct msg_requests *requests)
{
    size_t capacity = requests->capacity ? 2 * requests->capacity : TABLE_CAPACITY_MIN;
    struct msg_request **table = mem_zalloc(capacity * sizeof(struct msg_request *));
    for (size_t i = 0; i < requests->capacity; i++)
        if (requests->table[i])
            table[requests->table[i]->id & (capacity - 1)] = requests->table[i];
    mem_free(requests->table);
    requests->table = table;
    requests->capacity = capacity;
}

static struct msg_request *
open_request(struct skein_msg_socket *socket)
{
    struct msg_requests *requests = &socket->requests;
    if (MSG_UNLIKELY(2 * socket->stats.request_count >= requests->capacity))
        grow_table(requests);
    uint32_t id = requests->last_id;
    do
        id = (id + 1) & ID_MASK;
    while (id == 0 || requests->table[id & (requests->capacity - 1)]);
    requests->last_id = id;
    struct skein_list *link = list_pop_front(&requests->spare);
    struct msg_request *request =
        link ? LIST_ENTRY(link, struct msg_request, link) : mem_zalloc(sizeof(*request));
    request->id = id;
    request->peer = NULL;
    requests->table[id & (requests->capacity - 1)] = request;
    socket->stats.request_count++;
    return request;
}

static void
forget_copy(struct skein_msg_socket *socket, struct msg_request *request)
{
    list_remove(&request->kept->link);
    socket->requests.kept_bytes -= request->kept->bytes;
    socket->stats.traffic.send_queue_bytes -= request->kept->bytes;
    msg_entry_close(request->kept);
    request->kept = NULL;
}

static inline void
close_request(struct skein_msg_socket *socket, struct msg_request *request)
{
    struct msg_requests *requests = &socket->requests;
    if (MSG_UNLIKELY(request->kept))
        forget_copy(socket, request);
    if (MSG_UNLIKELY(request->has_timer))
        skein_timer_cancel(&request->timer);
    request->has_timer = false;
    requests->table[request->id & (requests->capacity - 1)] = NULL;
    list_remove(&request->link);
    list_remove(&request->peer_link);
    if (MSG_UNLIKELY(requests->has_cancelled))
        hash_table_remove(&requests->by_tag, request);
    list_push_front(&requests->spare, &request->link);
    socket->stats.request_count--;
    msg_wake_all(&socket->room);
}

static void
wake_waiter(struct waiter *waiter, const struct skein_msg *outcome)
{
    *waiter->reply = *outcome;
    waiter->is_done = true;
    skein_wake_all(&waiter->done);
}

static void
end_without_reply(struct skein_msg_socket *socket, struct msg_request *request, int status)
{
    struct skein_msg *outcome = msg_inbox_begin(&socket->inbox.common, (struct skein_bytes){0});
    outcome->status = status;
    outcome->tag = request->tag;
    if (request->waiter)
        wake_waiter(request->waiter, outcome);
    else
        msg_inbox_commit(socket, &socket->inbox.common, outcome);
    close_request(socket, request);
}

/* ---- deadlines ---- */

static void
expire(struct skein_msg_socket *socket, struct msg_request *request)
{
    bool survey = socket->pattern == SKEIN_MSG_SURVEYOR;
    socket->stats.timeout_count += !survey;
    socket->report.unsent_count += socket->closing && !survey && !request->peer;
    end_without_reply(socket, request, survey ? -SKEIN_EEOF : -SKEIN_ETIMEDOUT);
}

static void
on_own_deadline(void *arg)
{
    struct msg_request *request = arg;
    expire(request->socket, request);
}

/* Expires the requests that use the socket's timeout. The timer is not moved when a reply arrives,
 * so it often fires although no request has expired. */
static void
on_usual_deadline(void *arg)
{
    struct skein_msg_socket *socket = arg;
    uint64_t now_ns = skein_now_ns();
    list_for_each_safe (link, &socket->requests.usual) {
        struct msg_request *request = LIST_ENTRY(link, struct msg_request, link);
        if (request->deadline_ns > now_ns) {
            skein_timer_arm(&socket->requests.timer, request->deadline_ns);
            return;
        }
        expire(socket, request);
    }
    socket->requests.timer_is_armed = false;
}

static inline void
set_deadline(struct skein_msg_socket *socket, struct msg_request *request, uint64_t own_ns)
{
    struct msg_requests *requests = &socket->requests;
    if (MSG_UNLIKELY(own_ns != 0)) {
        request->deadline_ns = own_ns;
        list_push_back(&requests->others, &request->link);
        request->socket = socket;
        request->has_timer = true;
        skein_timer_init(&request->timer, on_own_deadline, request);
        if (own_ns != SKEIN_NEVER)
            skein_timer_arm(&request->timer, own_ns);
        return;
    }
    request->deadline_ns = msg_after(request->sent_ns, socket->options.timeout_ns);
    list_push_back(&requests->usual, &request->link);
    if (MSG_UNLIKELY(!requests->timer_is_armed) && request->deadline_ns != SKEIN_NEVER) {
        requests->timer_is_armed = true;
        skein_timer_arm(&requests->timer, request->deadline_ns);
    }
}

/* ---- sending ---- */

/* Chooses the peer for a request. A request with parts waits until the peer has answered the offer
 * of Skein's extensions, because the peer might be msg-rs, for which parts must be joined. Other
 * requests leave at once. */
static inline struct msg_peer *
next_replier(struct skein_msg_socket *socket, const struct msg_outgoing *out)
{
    for (size_t tried = 0; tried < socket->peers.count; tried++) {
        struct msg_peer *peer = msg_next_peer(socket, out->queued_bytes);
        if (!peer || out->message->part_count == 0 || !peer->control.offered || peer->extended ||
            peer->control.offer_declined)
            return peer;
    }
    return NULL;
}

static bool
may_keep(const struct skein_msg_socket *socket, size_t bytes)
{
    uint64_t queued_bytes = socket->stats.traffic.send_queue_bytes;
    return queued_bytes == 0 ||
           queued_bytes + sizeof(struct msg_entry) + bytes <= socket->options.send_bytes_max / 2;
}

/* Whether another request may start. Replies and timeouts that the application has not yet received
 * count toward the limit, or they could pile up in the inbox without bound. */
static bool
may_open(const struct skein_msg_socket *socket)
{
    return socket->stats.request_count + socket->inbox.count < socket->options.request_count_max;
}

static int
keep_copy(struct skein_msg_socket *socket, struct msg_request *request,
          const struct skein_msg *message)
{
    request->kept = msg_entry_open(message);
    if (!request->kept)
        return -SKEIN_ENOMEM;
    request->kept->id = request->id;
    socket->requests.kept_bytes += request->kept->bytes;
    socket->stats.traffic.send_queue_bytes += request->kept->bytes;
    return 0;
}

static inline int
start_request(struct skein_msg_socket *socket, struct msg_outgoing *out, struct waiter *waiter,
              struct msg_request **out_request, uint64_t deadline_ns)
{
    struct msg_requests *requests = &socket->requests;
    struct msg_peer *peer;
    bool keeps;
    for (;;) {
        peer = list_is_empty(&requests->unsent) ? next_replier(socket, out) : NULL;
        keeps = !peer || socket->options.resend;
        if (may_open(socket) && (!keeps || may_keep(socket, out->queued_bytes)))
            break;
        int rc = msg_socket_wait(socket, &socket->room, deadline_ns);
        if (rc < 0)
            return rc;
    }
    struct msg_request *request = open_request(socket);
    request->peer = peer;
    request->tag = out->message->tag;
    request->waiter = waiter;
    if (peer)
        list_push_back(&peer->requests, &request->peer_link);
    if (MSG_UNLIKELY(requests->has_cancelled) && !waiter)
        hash_table_add(&requests->by_tag, request);
    request->sent_ns = skein_coarse_now_ns();
    set_deadline(socket, request, out->message->deadline_ns);
    request->expires_ns = request->deadline_ns;
    if (waiter)
        request->expires_ns = skein_deadline_nearest(msg_min(request->deadline_ns, deadline_ns));
    out->id = request->id;
    int rc = keeps ? keep_copy(socket, request, out->message) : 0;
    if (rc == 0 && peer)
        rc = msg_peer_send_work(peer, out, request->expires_ns);
    else if (rc == 0)
        list_push_back(&requests->unsent, &request->kept->link);
    if (MSG_UNLIKELY(rc < 0))
        close_request(socket, request);
    *out_request = request;
    return rc;
}

static int
start_survey(struct skein_msg_socket *socket, struct msg_outgoing *out, uint64_t deadline_ns)
{
    int rc;
    while ((rc = msg_broadcast_wait(socket, out, deadline_ns)) == 0 && !may_open(socket))
        if ((rc = msg_socket_wait(socket, &socket->room, deadline_ns)) < 0)
            break;
    if (rc < 0)
        return rc;
    struct msg_request *request = open_request(socket);
    request->tag = out->message->tag;
    request->waiter = NULL;
    request->sent_ns = skein_coarse_now_ns();
    set_deadline(socket, request, out->message->deadline_ns);
    out->id = request->id;
    msg_broadcast(socket, out);
    return 0;
}

int
msg_requests_submit(struct skein_msg_socket *socket, struct msg_outgoing *out, uint64_t deadline_ns)
{
    struct msg_request *request;
    return socket->pattern == SKEIN_MSG_SURVEYOR
               ? start_survey(socket, out, deadline_ns)
               : start_request(socket, out, NULL, &request, deadline_ns);
}

static void
index_tags(struct msg_requests *requests, struct skein_list *list)
{
    list_for_each (link, list) {
        struct msg_request *request = LIST_ENTRY(link, struct msg_request, link);
        if (!request->waiter)
            hash_table_add(&requests->by_tag, request);
    }
}

bool
msg_requests_cancel(struct skein_msg_socket *socket, uint64_t tag)
{
    struct msg_requests *requests = &socket->requests;
    if (!requests->has_cancelled) {
        requests->has_cancelled = true;
        index_tags(requests, &requests->usual);
        index_tags(requests, &requests->others);
    }
    struct msg_request *request = hash_table_find(&requests->by_tag, tag, NULL);
    if (!request)
        return false;
    close_request(socket, request);
    msg_requests_pump(socket);
    return true;
}

void
msg_requests_pump(struct skein_msg_socket *socket)
{
    struct msg_requests *requests = &socket->requests;
    while (!list_is_empty(&requests->unsent)) {
        struct msg_entry *entry = LIST_ENTRY(requests->unsent.next, struct msg_entry, link);
        struct msg_request *request = find(requests, entry->id);
        struct msg_outgoing out;
        int rc = msg_outgoing_init(&out, socket, &entry->message);
        skein_assert(rc == 0 && request);
        struct msg_peer *peer = next_replier(socket, &out);
        if (!peer)
            return;
        out.id = entry->id;
        request->peer = peer;
        list_push_back(&peer->requests, &request->peer_link);
        list_remove(&entry->link);
        rc = msg_peer_send_work(peer, &out, request->expires_ns);
        msg_outgoing_deinit(&out);
        if (rc < 0)
            end_without_reply(socket, request, rc);
        else if (!socket->options.resend)
            forget_copy(socket, request);
    }
}

int
skein_msg_request(struct skein_msg_socket *socket, const struct skein_msg *request,
                  struct skein_msg *out_reply, uint64_t deadline_ns)
{
    OBJECT_CHECK(socket);
    OWNER_CHECK(socket->shard);
    struct skein_msg reply = {0};
    struct waiter waiter = {.reply = &reply};
    struct msg_request *pending = NULL;
    struct msg_outgoing out;
    skein_waitq_init(&waiter.done);
    int rc = socket->pattern != SKEIN_MSG_REQ ? -EOPNOTSUPP : socket->closing ? -SKEIN_ECLOSED : 0;
    if (rc == 0 && deadline_ns == SKEIN_MSG_NOW)
        rc = -SKEIN_ETIMEDOUT;
    uint64_t line = rc == 0 && story_is_on() ? msg_story_tell("request", 0, request) : 0;
    struct skein_msg *traced = trace_may_be_on() ? msg_trace_attach(request) : NULL;
    if (rc == 0 && (rc = msg_outgoing_init(&out, socket, traced ? traced : request)) == 0) {
        uint64_t own_ns = request->deadline_ns;
        if (own_ns == 0)
            own_ns = msg_after(skein_coarse_now_ns(), socket->options.timeout_ns);
        deadline_ns = msg_min(deadline_ns, own_ns);
        rc = start_request(socket, &out, &waiter, &pending, deadline_ns);
        msg_outgoing_deinit(&out);
    }
    if (MSG_UNLIKELY(traced))
        mem_free(traced);
    unsigned flags = FAILURE_UPSTREAM;
    if (rc == 0) {
        flags |= FAILURE_MAY_HAVE_ACTED;
        rc = msg_socket_wait(socket, &waiter.done, deadline_ns);
        if (waiter.is_done) {
            rc = reply.status;
        } else {
            socket->stats.timeout_count += rc == -SKEIN_ETIMEDOUT;
            close_request(socket, pending);
        }
    }
    reply.status = rc;
    if (line)
        (void)msg_story_tell("reply", line, &reply);
    *out_reply = reply;
    return failure_of(rc, flags, "messaging request");
}

/* ---- outcomes ---- */

void
msg_requests_on_reply(struct msg_peer *peer, struct skein_msg *message, uint32_t id)
{
    struct skein_msg_socket *socket = peer->socket;
    peer->worker.reply_count++;
    if (MSG_UNLIKELY(socket->pattern == SKEIN_MSG_DEALER)) {
        if (peer->keeps_envelopes)
            msg_raw_on_reply(peer, message, id);
        else
            msg_peer_commit(peer, message);
        return;
    }
    bool survey = socket->pattern == SKEIN_MSG_SURVEYOR;
    struct msg_request *request = find(&socket->requests, id);
    if (MSG_UNLIKELY(!request || (request->peer != peer && !survey))) {
        msg_peer_refuse(peer, message, SKEIN_MSG_DROP_LATE);
        return;
    }
    message->tag = request->tag;
    msg_stats_latency(peer, peer->input.read_ns - msg_min(request->sent_ns, peer->input.read_ns));
    if (request->waiter) {
        msg_peer_sign(peer, message);
        wake_waiter(request->waiter, message);
    } else {
        msg_peer_commit(peer, message);
    }
    if (!survey)
        close_request(socket, request);
}

void
msg_requests_on_bad_reply(struct msg_peer *peer, uint32_t id, int error)
{
    struct msg_request *request = find(&peer->socket->requests, id);
    peer->worker.reply_count++;
    if (request && request->peer == peer)
        end_without_reply(peer->socket, request, error);
}

void
msg_requests_on_peer_end(struct msg_peer *peer)
{
    struct skein_msg_socket *socket = peer->socket;
    for (struct skein_list *link; (link = list_pop_front(&peer->requests));) {
        struct msg_request *request = LIST_ENTRY(link, struct msg_request, peer_link);
        if (!request->kept || socket->closing) {
            end_without_reply(socket, request, -ECONNRESET);
            continue;
        }
        request->peer = NULL;
        list_push_back(&socket->requests.unsent, &request->kept->link);
        socket->stats.resend_count++;
    }
    msg_requests_pump(socket);
}

/* ---- the socket's life ---- */

void
msg_requests_init(struct skein_msg_socket *socket)
{
    struct msg_requests *requests = &socket->requests;
    list_init(&requests->usual);
    list_init(&requests->others);
    list_init(&requests->unsent);
    list_init(&requests->spare);
    requests->by_tag = HASH_TABLE_OF(struct msg_request, tag_link, tag, socket->seed);
    skein_timer_init(&requests->timer, on_usual_deadline, socket);
}

void
msg_requests_interrupt(struct skein_msg_socket *socket)
{
    for (size_t i = 0; i < socket->requests.capacity; i++) {
        struct msg_request *request = socket->requests.table[i];
        if (request && request->waiter)
            end_without_reply(socket, request, -SKEIN_ECLOSED);
    }
}

void
msg_requests_deinit(struct skein_msg_socket *socket)
{
    struct msg_requests *requests = &socket->requests;
    skein_timer_cancel(&requests->timer);
    for (size_t i = 0; i < requests->capacity; i++) {
        struct msg_request *request = requests->table[i];
        if (!request)
            continue;
        socket->report.unsent_count += request->kept != NULL;
        close_request(socket, request);
    }
    hash_table_deinit(&requests->by_tag);
    list_for_each_safe (link, &requests->spare)
        mem_free(LIST_ENTRY(link, struct msg_request, link));
    mem_free(requests->table);
}
