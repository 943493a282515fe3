/* SPDX-License-Identifier: Apache-2.0 */
#include "msg/thread/handoff.h"

#include <stdatomic.h>
#include <string.h>

#include "base/bytes.h"
#include "base/mem.h"
#include "core/sched/sanitizer.h"
#include "core/stack/context.h"
#include "msg/codec/frame.h"
#include "msg/queue/buffer.h"
#include "msg/queue/spare.h"
#include "msg/codec/trace.h"
#include "skein/memory.h"

#define CHUNK_BYTES_MIN 1024
#define CHUNK_BYTES_MAX (64 << 10)
/* An open chunk holds this many references in advance, so that a copy needs no atomic operation. */
#define OPEN_REF_COUNT ((size_t)1 << 30)

struct handoff_chunk {
    atomic_size_t ref_count;
    atomic_bool is_spare_taken;
    struct handoff_record spare; /* for handoff_take */
    /* Keeps the consumer's fields above and the producer's fields below in separate cache lines. */
    char padding[MEM_LINE_BYTES];
    size_t record_count, used_bytes, capacity_bytes;
    /* The identity that was last copied into this chunk. Further messages from the same peer point
     * to it instead of copying it again. */
    const struct skein_identity *identity;
    uint64_t identity_peer;
    /* Set if the chunk's only record has lent bytes; otherwise zero. */
    struct handoff_lender lender;
    bool has_lent_bytes;
    _Alignas(8) uint8_t data[];
};

/* What precedes the body and the topic of a run's further message. */
struct follower {
    uint32_t body_bytes, topic_bytes;
};

/* The application's loans in all sockets of the process. */
static atomic_size_t loan_count;
static atomic_bool are_loans_abandoned;

bool
handoff_abandon_loans(void)
{
    atomic_store(&are_loans_abandoned, true);
    return atomic_load(&loan_count) > 0;
}

static void
end_loan(const struct handoff_lender *lender)
{
    if (lender->is_application) {
        atomic_fetch_sub(&loan_count, 1);
        if (atomic_load(&are_loans_abandoned))
            return;
    }
    if (lender->release)
        lender->release(lender->arg);
}

static __attribute__((noinline)) void
chunk_close(struct handoff_chunk *chunk)
{
    sanitizer_acquire(&chunk->ref_count);
    end_loan(&chunk->lender);
    msg_spare_free(chunk, sizeof(*chunk) + chunk->capacity_bytes);
}

static inline void
chunk_unref(struct handoff_chunk *chunk, size_t count)
{
    if (sanitizer_present)
        sanitizer_release(&chunk->ref_count);
    if (atomic_fetch_sub_explicit(&chunk->ref_count, count, memory_order_acq_rel) == count)
        chunk_close(chunk);
}

static void
seal(struct handoff *queue)
{
    if (queue->open)
        chunk_unref(queue->open, OPEN_REF_COUNT - queue->open->record_count);
    queue->open = NULL;
}

static struct handoff_chunk *
chunk_open(size_t capacity, size_t ref_count)
{
    struct handoff_chunk *chunk = msg_spare_alloc(sizeof(*chunk) + capacity);
    if (!chunk)
        return NULL;
    /* Field by field, to leave out the spare record. */
    atomic_init(&chunk->ref_count, ref_count);
    atomic_init(&chunk->is_spare_taken, false);
    chunk->record_count = chunk->used_bytes = 0;
    chunk->capacity_bytes = capacity;
    chunk->identity = NULL;
    chunk->lender = (struct handoff_lender){0};
    chunk->has_lent_bytes = false;
    return chunk;
}

/* Starts over in an open chunk whose messages have all been released, so that each burst uses the
 * memory of the previous one. */
static void
rewind_if_unused(struct handoff_chunk *chunk)
{
#ifndef CONTEXT_ASAN /* reuse would hide a use after release */
    if (atomic_load_explicit(&chunk->ref_count, memory_order_acquire) !=
        OPEN_REF_COUNT - chunk->record_count)
        return;
    sanitizer_acquire(&chunk->ref_count);
    atomic_store_explicit(&chunk->ref_count, OPEN_REF_COUNT, memory_order_relaxed);
    chunk->record_count = chunk->used_bytes = 0;
    chunk->identity = NULL;
#endif
}

/* The size of a new chunk follows the current burst and not the traffic so far, so that a socket
 * with small bursts stays small. It shrinks gradually, because the bursts of a busy socket vary. */
static struct handoff_chunk *
chunk_with_room(struct handoff *queue, size_t bytes)
{
    struct handoff_chunk *chunk = queue->open;
    if (chunk && !queue->first)
        rewind_if_unused(chunk);
    if (chunk && chunk->capacity_bytes - chunk->used_bytes >= bytes)
        return chunk;
    size_t capacity = CHUNK_BYTES_MIN;
    while (capacity < CHUNK_BYTES_MAX &&
           (capacity < 2 * queue->bytes || (chunk && capacity < chunk->capacity_bytes / 2)))
        capacity *= 2;
    if (capacity < bytes)
        capacity = bytes;
    if (!(chunk = chunk_open(capacity, OPEN_REF_COUNT)))
        return NULL;
    seal(queue);
    return queue->open = chunk;
}

static size_t
padded(size_t bytes)
{
    return (bytes + 7) & ~(size_t)7;
}

static void *
chunk_copy(struct handoff_chunk *chunk, const void *data, size_t count)
{
    void *to = chunk->data + chunk->used_bytes;
    chunk->used_bytes += padded(count);
    return count ? memcpy(to, data, count) : to;
}

static size_t
copy_bytes_max(const struct skein_msg *message)
{
    size_t bytes =
        sizeof(struct handoff_record) + padded(message->body.count) + padded(message->topic.count);
    for (uint32_t i = 0; i < message->part_count; i++)
        bytes += sizeof(*message->parts) + padded(message->parts[i].count);
    if (message->internal.route)
        bytes += padded(message->internal.route_bytes_or_id);
    return bytes + (message->identity ? padded(sizeof(*message->identity)) : 0);
}

/* Updates @view in place, because returning the struct would pass it through the stack, which
 * stalls the processor. */
static inline void
chunk_take_view(struct handoff_chunk *chunk, struct skein_bytes *view, bool is_lent)
{
    view->buf = NULL;
    if (!is_lent)
        view->data = chunk_copy(chunk, view->data, view->count);
}

/* Copies the message's contents into @chunk. @lent has a flag for the body and for each part, which
 * says that it is lent and not copied. If @lent is NULL, everything is copied. */
static void
copy_contents(struct handoff_chunk *chunk, struct skein_msg *copy, const bool *lent)
{
    chunk_take_view(chunk, &copy->body, lent && lent[0]);
    chunk_take_view(chunk, &copy->topic, false);
    if (copy->part_count > 0) {
        struct skein_bytes *parts =
            chunk_copy(chunk, copy->parts, copy->part_count * sizeof(*parts));
        for (uint32_t i = 0; i < copy->part_count; i++)
            chunk_take_view(chunk, &parts[i], lent && lent[i + 1]);
        copy->parts = parts;
    }
    if (copy->internal.route)
        copy->internal.route =
            chunk_copy(chunk, copy->internal.route, copy->internal.route_bytes_or_id);
    if (copy->identity) {
        if (!chunk->identity || chunk->identity_peer != copy->peer) {
            chunk->identity = chunk_copy(chunk, copy->identity, sizeof(*copy->identity));
            chunk->identity_peer = copy->peer;
        }
        copy->identity = chunk->identity;
    }
}

static struct handoff_record *
push_into(struct handoff *queue, struct handoff_chunk *chunk, const struct skein_msg *message,
          const bool *lent, size_t lent_bytes)
{
    size_t start = chunk->used_bytes;
    struct handoff_record *record = (struct handoff_record *)(chunk->data + start);
    chunk->used_bytes += sizeof(*record);
    chunk->record_count++;
    record->message = *message;
    record->message.flags = message->flags & ~MSG_TRACE_RECEIVED; /* a plain thread has no spans */
    record->chunk = chunk;
    record->next = NULL;
    record->follower_count = record->follower_at = 0;
    record->is_reply = record->is_cancelled = record->is_detached = false;
    record->has_foreign_body = false;
    record->receiver = NULL;
    record->held = NULL;
    copy_contents(chunk, &record->message, lent);
    record->bytes = chunk->used_bytes - start + lent_bytes;
    *(queue->first ? &queue->last->next : &queue->first) = record;
    queue->last = record;
    queue->count++;
    queue->bytes += record->bytes;
    return record;
}

__attribute__((flatten)) struct handoff_record *
handoff_push(struct handoff *queue, const struct skein_msg *message)
{
    struct handoff_chunk *chunk = chunk_with_room(queue, copy_bytes_max(message));
    if (!chunk)
        return NULL;
    struct handoff_record *record = push_into(queue, chunk, message, NULL, 0);
    if (chunk->capacity_bytes > CHUNK_BYTES_MAX)
        seal(queue); /* otherwise an idle queue would keep a huge message alive */
    return record;
}

/* ---- runs ---- */

/* A larger body is shared with the socket instead of copied, which needs a record. */
static inline bool
fits_run(const struct skein_msg *message)
{
    return message->body.count + message->topic.count < SKEIN_MSG_NO_COPY_BYTES &&
           message->part_count == 0 && !message->internal.route;
}

/* Whether a run's record can also describe @b. A peer's id implies its identity. The field
 * `queued_bytes` may differ, because a copy's value only shows that it was received. */
static inline bool
is_alike(const struct skein_msg *a, const struct skein_msg *b)
{
    return a->peer == b->peer && a->tag == b->tag && a->deadline_ns == b->deadline_ns &&
           a->status == b->status && a->gap_count == b->gap_count && a->flags == b->flags &&
           a->internal.route_bytes_or_id == b->internal.route_bytes_or_id &&
           !a->identity == !b->identity;
}

static inline size_t
follower_bytes(size_t body_bytes, size_t topic_bytes)
{
    return sizeof(struct follower) + padded(body_bytes + topic_bytes);
}

static __attribute__((noinline)) struct handoff_record *
begin_run(struct handoff *queue, const struct skein_msg *message)
{
    struct handoff_record *record = handoff_push(queue, message);
    if (record && fits_run(message))
        record->follower_at = (uint32_t)record->chunk->used_bytes;
    return record;
}

/* Appends the first of @messages to the queue's last run, for as long as they fit. **Returns** how
 * many have joined it. */
static inline __attribute__((always_inline)) size_t
extend_run(struct handoff *queue, const struct skein_msg *messages, size_t count)
{
    struct handoff_record *run = queue->last;
    struct handoff_chunk *chunk = queue->open;
    /* The last record of a queue is also the last one in the open chunk, if it lies there. */
    if (!queue->first || run->chunk != chunk || run->follower_at == 0)
        return 0;
    uint8_t *start = chunk->data + chunk->used_bytes, *at = start;
    const uint8_t *end = chunk->data + chunk->capacity_bytes;
    size_t joined_count = 0;
    for (; joined_count < count; joined_count++) {
        const struct skein_msg *message = &messages[joined_count];
        size_t body_bytes = message->body.count, topic_bytes = message->topic.count;
        size_t bytes = follower_bytes(body_bytes, topic_bytes);
        if (!fits_run(message) || !is_alike(&run->message, message) || (size_t)(end - at) < bytes)
            break;
        *(struct follower *)at = (struct follower){(uint32_t)body_bytes, (uint32_t)topic_bytes};
        uint8_t *topic = frame_copy(at + sizeof(struct follower), message->body.data, body_bytes);
        frame_copy(topic, message->topic.data, topic_bytes);
        at += bytes;
    }
    size_t added_bytes = (size_t)(at - start);
    chunk->used_bytes += added_bytes;
    chunk->record_count += joined_count;
    run->follower_count += (uint32_t)joined_count;
    run->bytes += added_bytes;
    queue->count += joined_count;
    queue->bytes += added_bytes;
    return joined_count;
}

struct handoff_record *
handoff_push_packed(struct handoff *queue, const struct skein_msg *message)
{
    return extend_run(queue, message, 1) ? queue->last : begin_run(queue, message);
}

size_t
handoff_push_some(struct handoff *queue, const struct skein_msg *messages, size_t count)
{
    size_t joined_count = extend_run(queue, messages, count);
    if (joined_count > 0)
        return joined_count;
    return (fits_run(messages) ? begin_run : handoff_push_received)(queue, messages) != NULL;
}

/* Points @message at the follower at offset @at. **Returns** that follower's size. */
static inline size_t
read_follower(const struct handoff_chunk *chunk, size_t at, struct skein_msg *message)
{
    const struct follower *follower = (const struct follower *)(chunk->data + at);
    message->body.data = (const uint8_t *)(follower + 1);
    message->body.count = follower->body_bytes;
    message->topic.data = message->body.data + follower->body_bytes;
    message->topic.count = follower->topic_bytes;
    return follower_bytes(follower->body_bytes, follower->topic_bytes);
}

/* Lets the first record describe the next message of its run. */
static inline void
advance(struct handoff *queue)
{
    struct handoff_record *run = queue->first;
    size_t bytes = read_follower(run->chunk, run->follower_at, &run->message);
    run->follower_at += (uint32_t)bytes;
    run->follower_count--;
    run->bytes -= bytes;
    queue->count--;
    queue->bytes -= bytes;
}

/* A receiver usually releases each message before it takes the next, so the chunk's one spare
 * record serves a whole run. */
struct handoff_record *
handoff_take(struct handoff *queue)
{
    struct handoff_record *run = queue->first, *copy;
    if (run->follower_count == 0)
        return handoff_pop(queue);
    struct handoff_chunk *chunk = run->chunk;
    if (atomic_load_explicit(&chunk->is_spare_taken, memory_order_acquire)) {
        copy = mem_alloc(sizeof(*copy));
    } else {
        if (sanitizer_present)
            sanitizer_acquire(&chunk->is_spare_taken);
        atomic_store_explicit(&chunk->is_spare_taken, true, memory_order_relaxed);
        copy = &chunk->spare;
    }
    *copy = *run;
    copy->is_detached = true;
    advance(queue);
    return copy;
}

void
handoff_release_taken(struct handoff_record *record)
{
    struct handoff_chunk *chunk = record->chunk;
    if (record == &chunk->spare) {
        if (sanitizer_present)
            sanitizer_release(&chunk->is_spare_taken);
        atomic_store_explicit(&chunk->is_spare_taken, false, memory_order_release);
    } else if (record->is_detached) {
        mem_free(record);
    }
    chunk_unref(chunk, 1);
}

void
handoff_read(const struct handoff_record *record, size_t *at, struct skein_msg *messages,
             size_t count)
{
    size_t i = 0, offset = *at;
    if (offset == 0) {
        messages[i++] = record->message;
        offset = record->follower_at;
    }
    for (; i < count; i++)
        offset += read_follower(record->chunk, offset, &messages[i]);
    *at = offset;
}

void
handoff_drop(struct handoff *queue, size_t count)
{
    struct handoff_record *record = queue->first;
    skein_assert(count > 0 && count <= 1 + (size_t)record->follower_count);
    if (count > record->follower_count) {
        queue->count -= record->follower_count;
        record->follower_count = 0;
        handoff_pop(queue);
    } else {
        for (size_t i = 0; i < count; i++)
            advance(queue);
    }
    chunk_unref(record->chunk, count);
}

/* ---- loans ---- */

/* The record gets a chunk of its own, so that the loan ends when the message is freed. */
static struct handoff_record *
push_alone(struct handoff *queue, const struct skein_msg *message, const bool *lent,
           struct handoff_lender lender, size_t divisor)
{
    size_t lent_bytes = 0;
    for (uint32_t i = 0; i <= message->part_count; i++)
        if (lent[i])
            lent_bytes += padded(msg_part_at(message, i).count);
    struct handoff_chunk *chunk = chunk_open(copy_bytes_max(message) - lent_bytes, 1);
    if (!chunk)
        return NULL;
    chunk->lender = lender;
    if (lender.is_application)
        atomic_fetch_add(&loan_count, 1);
    chunk->has_lent_bytes = true;
    return push_into(queue, chunk, message, lent, lent_bytes / divisor);
}

struct handoff_record *
handoff_push_lent(struct handoff *queue, const struct skein_msg *message,
                  struct handoff_lender lender, size_t divisor)
{
    bool lent[SKEIN_MSG_PART_COUNT_MAX] = {true};
    skein_assert(message->part_count < SKEIN_MSG_PART_COUNT_MAX);
    for (uint32_t i = 1; i <= message->part_count; i++)
        lent[i] = message->flags & SKEIN_MSG_SHARE_PARTS;
    return push_alone(queue, message, lent, lender, divisor);
}

/* The receive buffers in which a message lies, or the records of a sender in this process. */
struct loans {
    size_t count;
    struct handoff_lender items[];
};

static void
loans_release(void *arg)
{
    struct loans *loans = arg;
    for (size_t i = 0; i < loans->count; i++)
        loans->items[i].release(loans->items[i].arg);
    mem_free(loans);
}

static void
drop_share(struct bytes_owned *share)
{
    handoff_release(share->context);
    skein_free(share);
}

/* Borrows @buf, of which a message uses @bytes. **Returns** a lender without `arg` if those bytes
 * have to be copied. */
static struct handoff_lender
borrow(struct skein_bytes_buf *buf, size_t bytes)
{
    if (!buf || bytes < HANDOFF_LEND_BYTES_MIN)
        return (struct handoff_lender){0};
    struct bytes_owned *share = BASE_CONTAINER_OF(buf, struct bytes_owned, buf);
    if (buf->capacity_bytes != BYTES_OWNED || share->drop != drop_share)
        return (struct handoff_lender){msg_loan_release, msg_loan_open(buf, bytes)};
    /* A sender gets its lent bytes back without waiting for the receiver's release. */
    struct handoff_record *record = share->context;
    if (record->chunk->has_lent_bytes || record->chunk->capacity_bytes / 4 > bytes)
        return (struct handoff_lender){0};
    handoff_ref(record);
    return (struct handoff_lender){handoff_release, record};
}

static __attribute__((noinline)) struct handoff_record *
push_with_loans(struct handoff *queue, const struct skein_msg *message)
{
    size_t count = 1 + (size_t)message->part_count;
    struct loans *loans =
        mem_zalloc(sizeof(*loans) + count * (sizeof(loans->items[0]) + sizeof(bool)));
    bool *lent = (bool *)(loans->items + count);
    for (size_t first = 0, end = 0; first < count; first = end) {
        struct skein_bytes_buf *buf = msg_part_at(message, first).buf;
        size_t bytes = 0;
        for (; end < count && msg_part_at(message, end).buf == buf; end++)
            bytes += msg_part_at(message, end).count;
        struct handoff_lender loan = borrow(buf, bytes);
        if (loan.arg)
            loans->items[loans->count++] = loan;
        for (size_t i = first; i < end; i++)
            lent[i] = loan.arg != NULL;
    }
    struct handoff_record *record =
        push_alone(queue, message, lent, (struct handoff_lender){loans_release, loans}, 1);
    if (!record)
        loans_release(loans);
    return record;
}

struct handoff_record *
handoff_push_received(struct handoff *queue, const struct skein_msg *message)
{
    if (msg_payload_bytes(message) < HANDOFF_LEND_BYTES_MIN)
        return handoff_push(queue, message);
    return push_with_loans(queue, message);
}

static void
set_buf(struct skein_msg *message, struct skein_bytes_buf *buf)
{
    struct skein_bytes *parts = (struct skein_bytes *)(uintptr_t)message->parts;
    message->body.buf = buf;
    for (uint32_t i = 0; i < message->part_count; i++)
        parts[i].buf = buf;
}

void
handoff_share(struct handoff_record *record, struct skein_msg *message)
{
    struct bytes_owned *share =
        msg_payload_bytes(message) < SKEIN_MSG_NO_COPY_BYTES ? NULL : skein_alloc(sizeof(*share));
    if (!share)
        return;
    *share = (struct bytes_owned){{.refs = 1, .capacity_bytes = BYTES_OWNED}, drop_share, record};
    handoff_ref(record);
    set_buf(message, &share->buf);
    message->flags |= SKEIN_MSG_SHARE_PARTS;
}

void
handoff_unshare(struct skein_msg *message)
{
    struct skein_bytes counted = message->body;
    set_buf(message, NULL);
    skein_bytes_unref(&counted);
}

bool
handoff_contains(const struct handoff_record *record, const struct skein_bytes *parts)
{
    /* The application may have changed the message, so the address has to be checked too. */
    return parts == record->message.parts &&
           (uintptr_t)parts - (uintptr_t)record->chunk->data < record->chunk->capacity_bytes;
}

void
handoff_move(struct handoff *to, struct handoff *from)
{
    if (!from->first)
        return;
    *(to->first ? &to->last->next : &to->first) = from->first;
    to->last = from->last;
    to->count += from->count;
    to->bytes += from->bytes;
    *from = (struct handoff){.open = from->open};
}

void
handoff_ref(struct handoff_record *record)
{
    atomic_fetch_add_explicit(&record->chunk->ref_count, 1, memory_order_relaxed);
}

void
handoff_release(void *record)
{
    chunk_unref(((struct handoff_record *)record)->chunk, 1);
}

size_t
handoff_deinit(struct handoff *queue)
{
    size_t count = queue->count;
    while (queue->first)
        handoff_drop(queue, 1 + (size_t)queue->first->follower_count);
    seal(queue);
    return count;
}
