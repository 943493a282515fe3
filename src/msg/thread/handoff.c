/* SPDX-License-Identifier: Apache-2.0 */
#include "msg/thread/handoff.h"

#include <stdatomic.h>
#include <string.h>

#include "base/bytes.h"
#include "base/mem.h"
#include "core/sched/sanitizer.h"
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
    /* Keeps the consumer's field above and the producer's fields below in separate cache lines. */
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

static void
chunk_unref(struct handoff_chunk *chunk, size_t count)
{
    sanitizer_release(&chunk->ref_count);
    if (atomic_fetch_sub_explicit(&chunk->ref_count, count, memory_order_acq_rel) != count)
        return;
    sanitizer_acquire(&chunk->ref_count);
    if (chunk->lender.release)
        chunk->lender.release(chunk->lender.arg);
    msg_spare_free(chunk, sizeof(*chunk) + chunk->capacity_bytes);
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
    if (chunk)
        *chunk = (struct handoff_chunk){.ref_count = ref_count, .capacity_bytes = capacity};
    return chunk;
}

/* Chunks grow with the traffic, so that a quiet socket stays small. */
static struct handoff_chunk *
chunk_with_room(struct handoff *queue, size_t bytes)
{
    struct handoff_chunk *chunk = queue->open;
    if (chunk && chunk->capacity_bytes - chunk->used_bytes >= bytes)
        return chunk;
    size_t capacity = chunk ? chunk->capacity_bytes * 2 : CHUNK_BYTES_MIN;
    if (capacity > CHUNK_BYTES_MAX)
        capacity = CHUNK_BYTES_MAX;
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
    record->is_reply = record->is_cancelled = record->has_foreign_body = false;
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
    size_t count = 0;
    for (struct handoff_record *record; (record = handoff_pop(queue)); count++)
        handoff_release(record);
    seal(queue);
    return count;
}
