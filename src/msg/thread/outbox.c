/* SPDX-License-Identifier: Apache-2.0 */
/* Sending: the threads' and the shard's ends of the outbox, and the spill queues that keep a slow
 * addressee from blocking the others. */
#include <errno.h>
#include <string.h>

#include "base/mem.h"
#include "base/usage.h"
#include "msg/pattern.h"
#include "msg/pattern/gather.h"
#include "msg/stats.h"
#include "msg/thread/socket.h"

#define RETRY_NS 10000000
/* All spill queues together hold at most this fraction of send_bytes_max. Beyond that, the send
 * pump waits. */
#define SPILLS_BUDGET_DIVISOR 4
/* A lent body counts toward the outbox's limit with only this fraction of its size. It uses no
 * memory there, and counting large bodies in full would force a thread switch every few
 * messages. */
#define LENT_BYTES_DIVISOR 4
/* A send pump that pauses to collect publications is woken when the outbox reaches this size, long
 * before a sender has to wait. */
#define GATHER_BYTES_MAX (MSGT_QUEUE_BYTES / 4)

/* How many messages of a run the send pump gives the socket in one call. */
#define BATCH_COUNT 32

/* await_room explains these limits. */
#define STALL_CHECK_NS_MIN (2 * MS_NS)
#define STALL_CHECK_NS_MAX (100 * MS_NS)
#define STALL_NS (20 * MS_NS)
#define STALL_QUEUE_BYTES (16 << 20)
#define DEADLOCK_NS (10 * SECOND_NS)

#define ANSWERING (MSGT_PATTERN(REP) | MSGT_PATTERN(RESPONDENT))
#define ADDRESSING (ANSWERING | MSGT_PATTERN(ROUTER))
/* The patterns whose messages may form runs in the outbox. The others need a record for each, to
 * cancel it or to set it aside. */
#define PACKING (~(ADDRESSING | MSGT_PATTERN(REQ)))

/* A spill holds the outbox's messages for one addressee whose send queue is full. A separate fiber
 * sends them. Threads that send to the same addressee wait until the spill is empty. */
struct spill {
    struct skein_list link;
    struct skein_msgt *socket;
    uint64_t peer;
    uint8_t name[SKEIN_MSG_ROUTING_ID_BYTES_MAX];
    size_t name_bytes;
    struct handoff queue;
};

static struct spill *
spill_search(struct skein_msgt *socket, const struct skein_msg *message)
{
    list_for_each (link, &socket->spills.list) {
        struct spill *spill = LIST_ENTRY(link, struct spill, link);
        struct skein_bytes name = skein_bytes_static(spill->name, spill->name_bytes);
        if (socket->raw          ? skein_bytes_equal(name, message->body)
            : message->peer != 0 ? spill->peer == message->peer
                                 : name.count > 0 && skein_bytes_equal(name, message->topic))
            return spill;
    }
    return NULL;
}

static inline struct spill *
spill_find(struct skein_msgt *socket, const struct skein_msg *message)
{
    return list_is_empty(&socket->spills.list) ? NULL : spill_search(socket, message);
}

/* ---- on the shard ---- */

/* Keeps a reply from reaching another client that has taken over the requester's routing id: if the
 * id's present holder has a different authenticated identity, the id is removed from the reply. The
 * reply's identity is then cleared, because the core socket would mistake this copy for a pointer
 * into one of its peers. */
static void
forget_identity(struct skein_msgt *socket, struct skein_msg *reply)
{
    const struct msg_peer *holder = msg_router_find(socket->core, reply->topic);
    if (holder && (holder->identity.kind != reply->identity->kind ||
                   strcmp(holder->identity.name, reply->identity->name) != 0))
        reply->topic = (struct skein_bytes){0};
    reply->identity = NULL;
}

static inline int
send_on_core(struct skein_msgt *socket, const struct skein_msg *message, bool is_reply,
             uint64_t deadline_ns)
{
    return is_reply ? skein_msg_reply(socket->core, message, message, deadline_ns)
                    : skein_msg_send_batch(socket->core, message, 1, deadline_ns);
}

static int
forward_once(struct skein_msgt *socket, struct handoff_record *record, uint64_t deadline_ns)
{
    bool shares =
        record->message.body.count >= SKEIN_MSG_NO_COPY_BYTES || record->message.part_count > 0;
    if (!shares && !record->message.identity)
        return send_on_core(socket, &record->message, record->is_reply, deadline_ns);
    struct skein_msg message = record->message; /* a retry needs the original */
    if (message.identity)
        forget_identity(socket, &message);
    if (shares)
        handoff_share(record, &message);
    int rc = send_on_core(socket, &message, record->is_reply, deadline_ns);
    if (message.body.buf)
        handoff_unshare(&message);
    return rc;
}

/* The sending thread was told that the message is queued, so it must be either sent or counted as
 * dropped. **Returns** 0 in both cases; -SKEIN_EAGAIN; -SKEIN_ECANCELED. */
static int
forward(struct skein_msgt *socket, struct handoff_record *record, uint64_t deadline_ns)
{
    int rc;
    while ((rc = forward_once(socket, record, deadline_ns)) == -SKEIN_ENOMEM)
        if (skein_sleep(skein_deadline_in(RETRY_NS)) < 0)
            return -SKEIN_ECANCELED;
    if (rc == -SKEIN_EAGAIN || rc == -SKEIN_ECANCELED)
        return rc;
    if (rc < 0)
        msg_stats_count_unsendable(socket->core, rc);
    return 0;
}

/* Frees the spill queue. **Returns** how many messages it still had. */
static size_t
spill_close(struct spill *spill)
{
    list_remove(&spill->link);
    size_t count = handoff_deinit(&spill->queue);
    mem_free(spill);
    return count;
}

static void
spill_main(void *arg)
{
    struct spill *spill = arg;
    struct skein_msgt *socket = spill->socket;
    while (spill->queue.first) {
        if (forward(socket, spill->queue.first, SKEIN_NEVER) < 0)
            return;
        socket->spills.bytes -= spill->queue.first->bytes;
        handoff_release(handoff_pop(&spill->queue));
    }
    pthread_mutex_lock(&socket->lock);
    spill_close(spill);
    pthread_mutex_unlock(&socket->lock);
    condition_broadcast(&socket->out.changed);
    skein_wake_all(&socket->drained);
}

static struct spill *
spill_open(struct skein_msgt *socket, const struct skein_msg *message)
{
    struct spill *spill = mem_zalloc(sizeof(*spill));
    spill->socket = socket;
    /* Resolve the peer first, so that its messages stay in order even if some name it by its id and
     * others by its routing id. */
    const struct msg_peer *peer = message->peer != 0
                                      ? msg_peer_find(socket->core, message->peer)
                                      : msg_router_find(socket->core, message->topic);
    struct skein_bytes name = socket->raw ? message->body
                              : peer      ? peer->routing_id
                                          : message->topic;
    spill->peer = message->peer == 0 && peer ? peer->id : message->peer;
    spill->name_bytes = msg_min(name.count, sizeof(spill->name));
    frame_copy(spill->name, name.data, spill->name_bytes);
    if (skein_spawn(&socket->pumps, "msg spill", spill_main, spill, SKEIN_STACK_LARGE) < 0) {
        mem_free(spill);
        return NULL;
    }
    pthread_mutex_lock(&socket->lock);
    list_push_back(&socket->spills.list, &spill->link);
    pthread_mutex_unlock(&socket->lock);
    return spill;
}

/* A small message is copied, because a reference would keep its whole chunk of other messages in
 * memory. */
static bool
spill_push(struct spill *spill, struct handoff_record *record)
{
    struct msgt_spills *spills = &spill->socket->spills;
    if (spills->bytes > spill->socket->core->options.send_bytes_max / SPILLS_BUDGET_DIVISOR)
        return false;
    struct handoff_record *copy;
    if (msg_payload_bytes(&record->message) < HANDOFF_LEND_BYTES_MIN) {
        copy = handoff_push(&spill->queue, &record->message);
    } else {
        record->message.flags |= SKEIN_MSG_SHARE_PARTS;
        copy = handoff_push_lent(&spill->queue, &record->message,
                                 (struct handoff_lender){handoff_release, record}, 1);
        if (copy)
            handoff_ref(record);
    }
    if (copy) {
        copy->is_reply = record->is_reply;
        spills->bytes += copy->bytes;
    }
    return copy != NULL;
}

/* Sends without waiting for the addressee. **Returns** 0; -SKEIN_ECANCELED. */
static int
forward_addressed(struct skein_msgt *socket, struct handoff_record *record)
{
    for (;;) {
        struct spill *spill = spill_find(socket, &record->message);
        int rc = spill ? -SKEIN_EAGAIN : forward(socket, record, SKEIN_MSG_NOW);
        if (rc != -SKEIN_EAGAIN)
            return rc;
        if ((spill || (spill = spill_open(socket, &record->message))) && spill_push(spill, record))
            return 0;
        if (skein_sleep(skein_deadline_in(RETRY_NS)) < 0)
            return -SKEIN_ECANCELED;
    }
}

/* Sends a request. The pump waits for a peer here, and not inside the send, because the request may
 * be cancelled meanwhile. **Returns** 0; an error if the pump has to end. */
static int
forward_request(struct skein_msgt *socket, struct handoff_record *record)
{
    struct skein_msg_socket *core = socket->core;
    int rc = 0;
    while (!record->is_cancelled && (rc = forward(socket, record, SKEIN_MSG_NOW)) == -SKEIN_EAGAIN)
        if ((rc = msg_socket_wait(core, &core->room, SKEIN_NEVER)) < 0)
            return rc;
    if (record->is_cancelled)
        return 0;
    /* A send with SKEIN_MSG_NOW never yields, so yield here after each batch to let the writers
     * run. Large requests are not copied, so the outbox's limit is batch enough for them. */
    size_t bytes = msg_payload_bytes(&record->message) + FRAME_DATA_HEADER_BYTES;
    socket->unwritten_bytes += bytes < MSG_LARGE_BYTES ? bytes : 0;
    if (rc == 0 && socket->unwritten_bytes >= core->batch_bytes) {
        socket->unwritten_bytes = 0;
        msg_socket_yield(core, SKEIN_NEVER);
    }
    return rc;
}

/* Sends the messages of a run, up to the first one that fails. **Returns** how many have left. If
 * that is 0, `forward` tries the first message again and deals with the error. */
static __attribute__((noinline)) size_t
forward_run(struct skein_msgt *socket, const struct handoff_record *record,
            struct msg_gather *gather)
{
    struct skein_msg batch[BATCH_COUNT];
    size_t total_count = 1 + (size_t)record->follower_count, sent_count = 0, at = 0;
    for (size_t i = 0; i < msg_min(total_count, BATCH_COUNT); i++)
        batch[i] = record->message;
    while (sent_count < total_count) {
        size_t count = msg_min(total_count - sent_count, BATCH_COUNT);
        handoff_read(record, &at, batch, count);
        int n = skein_msg_send_batch(socket->core, batch, count, SKEIN_NEVER);
        for (int i = 0; gather && i < n; i++) {
            gather->count++;
            gather->bytes += batch[i].body.count;
        }
        sent_count += n > 0 ? (size_t)n : 0;
        if (n != (int)count || skein_cancelled())
            break;
    }
    return sent_count;
}

static int
forward_one(struct skein_msgt *socket, struct handoff_record *record)
{
    if (msgt_is_one_of(socket, ADDRESSING))
        return forward_addressed(socket, record);
    if (socket->pattern == SKEIN_MSG_REQ)
        return forward_request(socket, record);
    return forward(socket, record, SKEIN_NEVER);
}

/* Sends all that the pump has in hand, and counts it in @gather unless that is NULL. **Returns** 0;
 * an error if the pump has to end. */
static int
forward_all(struct skein_msgt *socket, struct msg_gather *gather)
{
    struct handoff *in_hand = &socket->out.in_hand;
    for (struct handoff_record *record; (record = in_hand->first);) {
        size_t count = record->follower_count > 0 ? forward_run(socket, record, gather) : 0;
        if (count == 0) {
            int rc = forward_one(socket, record);
            if (rc < 0)
                return rc;
            count = 1;
            if (gather) {
                gather->count++;
                gather->bytes += msg_payload_bytes(&record->message);
            }
        }
        handoff_drop(in_hand, count);
    }
    return 0;
}

/* Lets the socket write, while the threads queue more messages. If the pump pauses to collect
 * publications, the threads need not wake it, which saves them a system call for each message. */
static void
end_turn(struct skein_msgt *socket, struct msg_gather *gather)
{
    struct msgt_pump *pump = &socket->out;
    uint64_t until_ns = gather->count > 0 ? msg_publisher_end_turn(socket->core, gather) : 0;
    socket->unwritten_bytes = 0;
    bool pauses = until_ns != 0 && list_is_empty(&socket->drained.waiters);
    if (pauses) {
        pthread_mutex_lock(&socket->lock);
        pauses = pump->gathers = pump->queue.bytes < GATHER_BYTES_MAX;
        pthread_mutex_unlock(&socket->lock);
    }
    if (pauses)
        (void)!skein_wait(&pump->wake, until_ns);
    else
        skein_yield();
}

void
msgt_send_pump(void *arg)
{
    struct skein_msgt *socket = arg;
    struct msgt_pump *pump = &socket->out;
    bool publishes = msgt_is_one_of(socket, MSGT_PATTERN(PUB) | MSGT_PATTERN(XPUB));
    struct msg_gather gather = {0};
    while (!skein_cancelled()) {
        pthread_mutex_lock(&socket->lock);
        handoff_move(&pump->in_hand, &pump->queue);
        pump->asleep = !pump->in_hand.first;
        pump->gathers = false;
        msgt_lamps_update(socket);
        pthread_mutex_unlock(&socket->lock);
        if (!pump->in_hand.first) {
            msg_wake_all(&socket->drained);
            if (skein_wait(&pump->wake, SKEIN_NEVER) < 0)
                return;
            continue;
        }
        condition_broadcast(&pump->changed);
        if (forward_all(socket, publishes ? &gather : NULL) < 0)
            return;
        end_turn(socket, &gather);
    }
}

bool
msgt_outbox_is_empty(const struct skein_msgt *socket)
{
    return !socket->out.queue.first && !socket->out.in_hand.first &&
           list_is_empty(&socket->spills.list);
}

int
msgt_drain(struct skein_msgt *socket, uint64_t deadline_ns)
{
    for (;;) {
        pthread_mutex_lock(&socket->lock);
        bool empty = msgt_outbox_is_empty(socket);
        if (socket->out.gathers && !empty)
            skein_wake_all(&socket->out.wake);
        pthread_mutex_unlock(&socket->lock);
        if (!socket->core)
            return -SKEIN_ECLOSED;
        int rc = empty ? 0 : skein_wait(&socket->drained, deadline_ns);
        if (empty || rc < 0)
            return rc;
    }
}

static bool
cancel_in(struct handoff *queue, uint64_t tag)
{
    struct handoff_record *record = queue->first;
    while (record && (record->is_cancelled || record->message.tag != tag))
        record = record->next;
    if (record)
        record->is_cancelled = true;
    return record != NULL;
}

bool
msgt_outbox_cancel(struct skein_msgt *socket, uint64_t tag)
{
    pthread_mutex_lock(&socket->lock);
    bool found = cancel_in(&socket->out.in_hand, tag) || cancel_in(&socket->out.queue, tag);
    pthread_mutex_unlock(&socket->lock);
    msg_wake_all(&socket->core->room);
    return found;
}

size_t
msgt_outbox_discard(struct skein_msgt *socket)
{
    size_t count = handoff_deinit(&socket->out.queue) + handoff_deinit(&socket->out.in_hand);
    list_for_each_safe (link, &socket->spills.list)
        count += spill_close(LIST_ENTRY(link, struct spill, link));
    return count;
}

/* ---- on the program's threads ---- */

static bool
too_big(const struct skein_msgt *socket, const struct skein_msg *message)
{
    if (message->topic.count > SKEIN_MSG_TOPIC_BYTES_MAX ||
        message->part_count >= SKEIN_MSG_PART_COUNT_MAX)
        return true;
    return msg_payload_bytes(message) > socket->message_bytes_max;
}

static inline bool
has_room(struct skein_msgt *socket, const struct skein_msg *message)
{
    return socket->out.queue.bytes < MSGT_QUEUE_BYTES && !socket->is_exiting &&
           !spill_find(socket, message);
}

/*
 * Waits for space in the outbox, and avoids one deadlock. A callback that waits for a lock stops
 * the background thread, and the sending thread may hold that lock, as a logger that writes to a
 * socket does. So while the background thread is stalled, messages are slowly admitted beyond the
 * limit, which lets the sender return and unlock.
 */
static __attribute__((noinline)) int
await_room(struct skein_msgt *socket, const struct skein_msg *message, int timeout_ms)
{
    struct msgt_pump *pump = &socket->out;
    uint64_t deadline_ns = condition_deadline(timeout_ms), check_ns = STALL_CHECK_NS_MIN;
    int rc = timeout_ms == 0 ? -SKEIN_ETIMEDOUT : msgt_may_wait();
    bool watches = background_has_callbacks(socket->background);
    uint64_t until_ns = watches ? condition_deadline(0) + check_ns : SKEIN_NEVER;
    while (rc == 0 && !has_room(socket, message) && !socket->closing) {
        rc = condition_wait(&pump->changed, &socket->lock, msg_min(until_ns, deadline_ns));
        if (rc != -SKEIN_ETIMEDOUT || until_ns >= deadline_ns)
            continue;
        uint64_t now_ns = condition_deadline(0);
        uint64_t stalled_ns = background_stalled_ns(socket->background, now_ns);
        if (stalled_ns >= STALL_NS && pump->queue.bytes < STALL_QUEUE_BYTES)
            return 0;
        rc = stalled_ns >= DEADLOCK_NS ? -EDEADLK : 0;
        check_ns = msg_min(2 * check_ns, STALL_CHECK_NS_MAX);
        until_ns = now_ns + check_ns;
    }
    return rc;
}

/* Without a @lender the body is copied. */
static int
enqueue(struct skein_msgt *socket, const struct skein_msg *message, bool is_reply,
        const struct handoff_lender *lender, int timeout_ms)
{
    struct msgt_pump *pump = &socket->out;
    if (too_big(socket, message))
        return -SKEIN_ETOOBIG;
    if (!msgt_enter(socket))
        return -SKEIN_ECLOSED;
    int rc = has_room(socket, message) ? 0 : await_room(socket, message, timeout_ms);
    if (socket->closing)
        rc = -SKEIN_ECLOSED;
    struct handoff_record *record = NULL;
    if (rc == 0 && lender) {
        socket->has_lent |= lender->is_application;
        record = handoff_push_lent(&pump->queue, message, *lender, LENT_BYTES_DIVISOR);
    } else if (rc == 0 && msgt_is_one_of(socket, PACKING)) {
        record = handoff_push_packed(&pump->queue, message);
    } else if (rc == 0) {
        record = handoff_push(&pump->queue, message);
    }
    if (record) {
        record->is_reply = is_reply;
        msgt_lamps_update(socket);
        if (pump->asleep || (pump->gathers && pump->queue.bytes >= GATHER_BYTES_MAX)) {
            pump->gathers = false;
            msgt_pump_wake(socket, pump);
        }
    }
    msgt_leave(socket);
    return rc == 0 && !record ? -SKEIN_ENOMEM : rc;
}

static int
send_own(struct skein_msgt *socket, const struct skein_msg *message,
         const struct handoff_lender *lender, int timeout_ms)
{
    if (msgt_is_one_of(socket, MSGT_SILENT | ANSWERING))
        return -EOPNOTSUPP;
    if (!message->identity)
        return enqueue(socket, message, false, lender, timeout_ms);
    struct skein_msg copy = *message;
    copy.identity = NULL;
    return enqueue(socket, &copy, false, lender, timeout_ms);
}

int
skein_msgt_send(struct skein_msgt *socket, const struct skein_msg *message, int timeout_ms)
{
    OBJECT_CHECK(socket);
    return send_own(socket, message, NULL, timeout_ms);
}

int
skein_msgt_send_lent(struct skein_msgt *socket, const struct skein_msg *message,
                     void (*release)(void *arg), void *arg, int timeout_ms)
{
    OBJECT_CHECK(socket);
    struct handoff_lender lender = {release, arg, .is_application = true};
    return send_own(socket, message, &lender, timeout_ms);
}

int
skein_msgt_publish(struct skein_msgt *socket, const char *topic, const void *data, size_t count,
                   int timeout_ms)
{
    OBJECT_CHECK(socket);
    if (!msgt_is_one_of(socket, MSGT_PATTERN(PUB) | MSGT_PATTERN(XPUB)))
        return -EOPNOTSUPP;
    struct skein_msg message = skein_msg_of(data, count);
    message.topic = skein_bytes_static(topic, strlen(topic));
    return enqueue(socket, &message, false, NULL, timeout_ms);
}

static int
reply_to(struct skein_msgt *socket, const struct skein_msg *request, const struct skein_msg *reply,
         const struct handoff_lender *lender, int timeout_ms)
{
    if (!msgt_is_one_of(socket, ADDRESSING) || socket->raw)
        return -EOPNOTSUPP;
    struct handoff_record *record = BASE_CONTAINER_OF(request, struct handoff_record, message);
    if (record->receiver != socket)
        return -SKEIN_EINVALID;
    /* One message serves as both arguments of skein_msg_reply: it has the request's address and the
     * reply's contents. */
    struct skein_msg both = *request;
    both.body = reply->body;
    both.parts = reply->parts;
    both.part_count = reply->part_count;
    both.status = skein_msg_error(reply);
    if (both.topic.count == 0)
        both.identity = NULL;
    if (lender || (reply->part_count > 0 && handoff_contains(record, reply->parts)))
        both.flags |= SKEIN_MSG_SHARE_PARTS;
    if (lender || reply->body.data != request->body.data ||
        reply->body.count != request->body.count ||
        msg_payload_bytes(reply) < HANDOFF_LEND_BYTES_MIN || record->has_foreign_body ||
        record->is_detached)
        return enqueue(socket, &both, true, lender, timeout_ms);
    /* The reply echoes the request's body, so it refers to the request's record instead of copying
     * it. */
    handoff_ref(record);
    int rc =
        enqueue(socket, &both, true, &(struct handoff_lender){handoff_release, record}, timeout_ms);
    if (rc < 0)
        handoff_release(record);
    return rc;
}

int
skein_msgt_reply(struct skein_msgt *socket, const struct skein_msg *request,
                 const struct skein_msg *reply, int timeout_ms)
{
    OBJECT_CHECK(socket);
    return reply_to(socket, request, reply, NULL, timeout_ms);
}

int
skein_msgt_reply_lent(struct skein_msgt *socket, const struct skein_msg *request,
                      const struct skein_msg *reply, void (*release)(void *arg), void *arg,
                      int timeout_ms)
{
    OBJECT_CHECK(socket);
    struct handoff_lender lender = {release, arg, .is_application = true};
    return reply_to(socket, request, reply, &lender, timeout_ms);
}
