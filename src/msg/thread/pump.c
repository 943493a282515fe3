/* SPDX-License-Identifier: Apache-2.0 */
/* Sending and receiving: the threads' and the shard's ends of the two queues. */
#include <errno.h>
#include <string.h>

#include "base/mem.h"
#include "msg/peer/peer.h"
#include "msg/thread/socket.h"

#define RECV_BATCH_COUNT 128
#define RETRY_NS 10000000

#define PATTERN(name) (1u << SKEIN_MSG_##name)
#define REPLYING (PATTERN(REP) | PATTERN(RESPONDENT) | PATTERN(ROUTER))
#define SENDING ~(PATTERN(REP) | PATTERN(RESPONDENT) | PATTERN(SUB) | PATTERN(PULL))
#define RECEIVING ~(PATTERN(PUB) | PATTERN(PUSH))

static bool
is_one_of(const struct skein_msgt *socket, unsigned patterns)
{
    return patterns >> socket->pattern & 1;
}

/* ---- on the shard ---- */

static int
forward(struct skein_msgt *socket, struct handoff_record *record)
{
    struct skein_msg message = record->message;
    if (message.body.count >= SKEIN_MSG_NO_COPY_BYTES &&
        skein_bytes_wrap(message.body.data, message.body.count, handoff_release, record,
                         &message.body) == 0)
        handoff_ref(record);
    int rc = record->is_reply ? skein_msg_reply(socket->core, &message, &message, SKEIN_NEVER)
                              : skein_msg_send_batch(socket->core, &message, 1, SKEIN_NEVER);
    if (message.body.buf)
        skein_bytes_unref(&message.body);
    return rc;
}

static void
send_pump(void *arg)
{
    struct skein_msgt *socket = arg;
    struct msgt_pump *pump = &socket->out;
    while (!skein_cancelled()) {
        pthread_mutex_lock(&socket->lock);
        handoff_move(&pump->in_hand, &pump->queue);
        pump->asleep = !pump->in_hand.first;
        pthread_cond_broadcast(&pump->changed);
        pthread_mutex_unlock(&socket->lock);
        if (!pump->in_hand.first && skein_wait(&pump->wake, SKEIN_NEVER) < 0)
            return;
        if (!pump->in_hand.first)
            continue;
        while (pump->in_hand.first) {
            int rc = forward(socket, pump->in_hand.first);
            if (rc == -SKEIN_ECANCELED)
                return;
            /* The sender was told that this is queued, so it must end up sent or counted. */
            if (rc == -SKEIN_ENOMEM) {
                if (skein_sleep(skein_deadline_in(RETRY_NS)) < 0)
                    return;
                continue;
            }
            socket->undeliverable_count += rc < 0;
            handoff_release(handoff_pop(&pump->in_hand));
        }
        skein_yield(); /* the socket writes now, while the threads queue more */
    }
}

static void
receive_pump(void *arg)
{
    struct skein_msgt *socket = arg;
    struct msgt_pump *pump = &socket->in;
    struct skein_msg batch[RECV_BATCH_COUNT];
    while (!skein_cancelled()) {
        int n = skein_msg_recv_batch(socket->core, batch, RECV_BATCH_COUNT, SKEIN_NEVER);
        if (n < 0)
            return;
        for (int i = 0; i < n; i++) {
            if (!handoff_push(&pump->in_hand, &batch[i]))
                mem_exhausted("a received message cannot be copied");
        }
        skein_msg_release(batch, (size_t)n);
        pthread_mutex_lock(&socket->lock);
        handoff_move(&pump->queue, &pump->in_hand);
        bool full = pump->asleep = pump->queue.bytes >= MSGT_QUEUE_BYTES;
        pthread_mutex_unlock(&socket->lock);
        pthread_cond_broadcast(&pump->changed);
        if (full && skein_wait(&pump->wake, SKEIN_NEVER) < 0)
            return;
    }
}

static void
wake_pump(void *arg)
{
    skein_wake_all(&((struct msgt_pump *)arg)->wake);
}

int
msgt_pumps_start(struct skein_msgt *socket)
{
    skein_scope_init(&socket->pumps);
    skein_waitq_init(&socket->out.wake);
    skein_waitq_init(&socket->in.wake);
    int rc = skein_spawn(&socket->pumps, "msg send pump", send_pump, socket, SKEIN_STACK_LARGE);
    if (rc == 0 && is_one_of(socket, RECEIVING))
        rc = skein_spawn(&socket->pumps, "msg recv pump", receive_pump, socket, SKEIN_STACK_LARGE);
    return rc;
}

void
msgt_pumps_stop(struct skein_msgt *socket)
{
    skein_scope_cancel(&socket->pumps);
    skein_scope_join(&socket->pumps);
}

void
msgt_stats_adjust(const struct skein_msgt *socket, struct skein_msg_stats *stats)
{
    stats->traffic.sent_count += socket->undeliverable_count;
    stats->traffic.drop_counts[SKEIN_MSG_DROP_DISCONNECTED] += socket->undeliverable_count;
}

/* ---- on the program's threads ---- */

/* Posting can wait for the shard, which may need the lock. */
static void
wake(struct skein_msgt *socket, struct msgt_pump *pump)
{
    pump->asleep = false;
    pthread_mutex_unlock(&socket->lock);
    background_post(socket->background, wake_pump, pump);
    pthread_mutex_lock(&socket->lock);
}

static bool
too_big(const struct skein_msgt *socket, const struct skein_msg *message)
{
    if (message->topic.count > SKEIN_MSG_TOPIC_BYTES_MAX ||
        message->part_count >= SKEIN_MSG_PART_COUNT_MAX)
        return true;
    size_t bytes = message->body.count;
    for (uint32_t i = 0; i < message->part_count; i++)
        bytes += message->parts[i].count;
    return bytes > socket->message_bytes_max;
}

static int
enqueue(struct skein_msgt *socket, const struct skein_msg *message, bool is_reply, int timeout_ms)
{
    struct msgt_pump *pump = &socket->out;
    if (too_big(socket, message))
        return -SKEIN_ETOOBIG;
    if (!msgt_enter(socket))
        return -SKEIN_ECLOSED;
    int rc = 0;
    if (pump->queue.bytes >= MSGT_QUEUE_BYTES) {
        uint64_t deadline_ns = msgt_deadline(timeout_ms);
        while (rc == 0 && pump->queue.bytes >= MSGT_QUEUE_BYTES && !socket->closing)
            rc = msgt_wait(socket, &pump->changed, deadline_ns);
    }
    if (socket->closing)
        rc = -SKEIN_ECLOSED;
    struct handoff_record *record = rc == 0 ? handoff_push(&pump->queue, message) : NULL;
    if (record) {
        record->is_reply = is_reply;
        if (pump->asleep)
            wake(socket, pump);
    }
    msgt_leave(socket);
    return rc == 0 && !record ? -SKEIN_ENOMEM : rc;
}

int
skein_msgt_send(struct skein_msgt *socket, const struct skein_msg *message, int timeout_ms)
{
    if (!is_one_of(socket, SENDING))
        return -EOPNOTSUPP;
    struct skein_msg copy = *message;
    copy.identity = NULL;
    return enqueue(socket, &copy, false, timeout_ms);
}

int
skein_msgt_publish(struct skein_msgt *socket, const char *topic, const void *data, size_t count,
                   int timeout_ms)
{
    if (socket->pattern != SKEIN_MSG_PUB)
        return -EOPNOTSUPP;
    struct skein_msg message = skein_msg_of(data, count);
    message.topic = skein_bytes_static(topic, strlen(topic));
    return enqueue(socket, &message, false, timeout_ms);
}

int
skein_msgt_reply(struct skein_msgt *socket, const struct skein_msg *request,
                 const struct skein_msg *reply, int timeout_ms)
{
    if (!is_one_of(socket, REPLYING))
        return -EOPNOTSUPP;
    if (BASE_CONTAINER_OF(request, struct handoff_record, message)->receiver != socket)
        return -SKEIN_EINVALID;
    /* One record serves as both: it has the request's address and the reply's contents. */
    struct skein_msg both = *request;
    both.body = reply->body;
    both.parts = reply->parts;
    both.part_count = reply->part_count;
    both.status = reply->status;
    both.identity = NULL;
    return enqueue(socket, &both, true, timeout_ms);
}

int
msgt_drain(struct skein_msgt *socket, uint64_t deadline_ns)
{
    int rc = 0;
    while (rc == 0 && !socket->out.asleep)
        rc = msgt_wait(socket, &socket->out.changed, deadline_ns);
    return rc;
}

int
skein_msgt_recv(struct skein_msgt *socket, struct skein_msg **out_message, int timeout_ms)
{
    struct msgt_pump *pump = &socket->in;
    *out_message = NULL;
    if (!is_one_of(socket, RECEIVING))
        return -EOPNOTSUPP;
    if (!msgt_enter(socket))
        return -SKEIN_ECLOSED;
    int rc = 0;
    if (!pump->queue.first) {
        uint64_t deadline_ns = msgt_deadline(timeout_ms);
        while (rc == 0 && !pump->queue.first && !socket->closing)
            rc = msgt_wait(socket, &pump->changed, deadline_ns);
    }
    if (socket->closing)
        rc = -SKEIN_ECLOSED;
    if (rc == 0) {
        struct handoff_record *record = handoff_pop(&pump->queue);
        record->receiver = socket;
        *out_message = &record->message;
        if (pump->asleep && pump->queue.bytes < MSGT_QUEUE_BYTES / 2)
            wake(socket, pump);
    }
    msgt_leave(socket);
    return rc;
}

void
skein_msgt_free(struct skein_msg *message)
{
    if (message)
        handoff_release(BASE_CONTAINER_OF(message, struct handoff_record, message));
}
