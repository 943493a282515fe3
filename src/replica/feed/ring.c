/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/feed/ring.h"

#include "base/copy.h"
#include "base/mem.h"
#include "base/spare.h"

void
feed_put_record(struct wire_writer *out, const struct feed_record *record)
{
    uint8_t *head =
        wire_put_space(out, FEED_RECORD_HEAD_BYTES + record->name.count + record->text.count);
    /* Prefetch ahead, because the chunk's memory is unlikely to be in the CPU cache. */
    __builtin_prefetch(head + 512, 1);
    head[0] = record->kind;
    head[1] = record->db;
    wire_store(head + 2, record->name.count, 4);
    wire_store(head + 6, record->text.count, 4);
    mem_copy(head + FEED_RECORD_HEAD_BYTES, record->name.data, record->name.count);
    mem_copy(head + FEED_RECORD_HEAD_BYTES + record->name.count, record->text.data,
             record->text.count);
}

void
feed_put_entry(struct wire_writer *out, struct feed_position position)
{
    uint8_t name[FEED_POSITION_BYTES];
    feed_store_position(name, position);
    feed_put_record(out, &(struct feed_record){FEED_ENTRY, 0, {name, sizeof name}});
}

/* ---- memory ---- */

void
feed_pool_init(struct feed_pool *pool, size_t chunk_bytes)
{
    *pool = (struct feed_pool){.chunk_bytes = chunk_bytes};
    list_init(&pool->chunks);
}

struct feed_chunk *
feed_pool_oldest(const struct feed_pool *pool)
{
    if (list_is_empty(&pool->chunks))
        return NULL;
    return LIST_ENTRY(pool->chunks.next, struct feed_chunk, pool_link);
}

void
feed_chunk_unref(struct feed_chunk *chunk)
{
    if (--chunk->refs > 0)
        return;
    wire_writer_deinit(&chunk->records);
    mem_free(chunk);
}

void
feed_chunk_drop(struct feed_chunk *chunk)
{
    struct feed_ring *ring = chunk->ring;
    for (unsigned i = 0; i < FEED_CLASSES; i++)
        if (feed_precedes(ring->lacked[i], chunk->last_of[i]))
            ring->lacked[i] = chunk->last_of[i];
    ring->pool->bytes -= chunk->records.capacity;
    ring->pool->used_bytes -= chunk->records.count;
    list_remove(&chunk->link);
    list_remove(&chunk->pool_link);
    feed_chunk_unref(chunk);
}

/* Accounts for the growth of @chunk, whose records were @before. */
static void
count_growth(struct feed_ring *ring, const struct feed_chunk *chunk, struct wire_writer before)
{
    ring->pool->bytes += chunk->records.capacity - before.capacity;
    ring->pool->used_bytes += chunk->records.count - before.count;
    if (ring->signals)
        ring->signals->recorded_bytes += chunk->records.capacity - before.capacity;
}

/* ---- waiting ---- */

void
feed_signals_init(struct feed_signals *signals)
{
    skein_waitq_init(&signals->grown[0]);
    skein_waitq_init(&signals->grown[1]);
}

void
feed_signals_wake(struct feed_signals *signals)
{
    skein_wake_all(&signals->grown[0]);
    skein_wake_all(&signals->grown[1]);
}

void
feed_ring_wake(struct feed_ring *ring, bool concerns_all)
{
    for (unsigned i = concerns_all ? 0 : 1; i < 2; i++) {
        skein_wake_all(&ring->grown[i]);
        if (ring->signals)
            skein_wake_all(&ring->signals->grown[i]);
    }
}

/* ---- recording ---- */

void
feed_ring_init(struct feed_ring *ring, struct feed_pool *pool, struct replica *replica)
{
    *ring = (struct feed_ring){replica, pool};
    list_init(&ring->chunks);
    skein_waitq_init(&ring->grown[0]);
    skein_waitq_init(&ring->grown[1]);
}

void
feed_ring_restart(struct feed_ring *ring, struct feed_position position)
{
    while (!list_is_empty(&ring->chunks))
        feed_chunk_drop(feed_ring_newest(ring));
    for (unsigned i = 0; i < FEED_CLASSES; i++)
        ring->lacked[i] = position;
}

/* A ring that has filled a chunk will probably fill the next, so the next chunk gets its full size
 * at once. */
static struct feed_chunk *
add_chunk(struct feed_ring *ring)
{
    struct feed_chunk *chunk = mem_alloc(sizeof(*chunk));
    *chunk = (struct feed_chunk){.ring = ring, .refs = 1};
    const struct feed_chunk *previous = feed_ring_newest(ring);
    if (previous) {
        size_t bytes = ring->pool->chunk_bytes;
        wire_put_space(&chunk->records, previous->records.count > bytes ? 2 * bytes : bytes);
        chunk->records.count = 0;
        count_growth(ring, chunk, (struct wire_writer){0});
        feed_ring_wake(ring, true);
    }
    list_push_back(&ring->chunks, &chunk->link);
    return chunk;
}

void
feed_ring_begin_entry(struct feed_ring *ring, struct feed_position position)
{
    struct feed_chunk *chunk = feed_ring_newest(ring);
    /* The last quarter of a chunk usually holds the rest of its last entry, so the chunk is rarely
     * reallocated. */
    if (!chunk || chunk->records.count >= ring->pool->chunk_bytes / 4 * 3)
        chunk = add_chunk(ring);
    else
        list_remove(&chunk->pool_link);
    list_push_back(&ring->pool->chunks, &chunk->pool_link);
    const struct wire_writer before = chunk->records;
    feed_put_entry(&chunk->records, chunk->last = position);
    count_growth(ring, chunk, before);
}

bool
feed_ring_append(struct feed_ring *ring, unsigned class, const struct feed_record *record)
{
    struct feed_chunk *chunk = LIST_ENTRY(ring->chunks.prev, struct feed_chunk, link);
    const struct wire_writer before = chunk->records;
    feed_put_record(&chunk->records, record);
    count_growth(ring, chunk, before);
    if (chunk->last_of[class].index == chunk->last.index)
        return false;
    chunk->last_of[class] = chunk->last;
    feed_ring_wake(ring, class == 0);
    return true;
}

/* ---- reading ---- */

bool
feed_ring_collect(const struct feed_ring *ring, struct feed_request *request,
                  struct feed_position end,
                  bool (*is_wanted)(struct feed_request *request, const struct feed_record *record),
                  struct wire_writer *out)
{
    const struct skein_list *link = &ring->chunks;
    while (link->prev != &ring->chunks &&
           feed_precedes(request->position, LIST_ENTRY(link->prev, struct feed_chunk, link)->last))
        link = link->prev;
    for (; link != &ring->chunks; link = link->next) {
        const struct feed_chunk *chunk = LIST_ENTRY(link, struct feed_chunk, link);
        struct wire_reader in = wire_reader_of(chunk->records.data, chunk->records.count);
        struct feed_position at = {0}, announced = {0};
        struct feed_record record;
        if (out->count >= request->reply_bytes || !spare_reserve(out, chunk->records.count))
            return false;
        /* Stop at @end, because a later entry may still be half applied. */
        while (feed_next_record(&in, &record, &at) && at.index <= end.index) {
            if (record.kind == FEED_ENTRY || !feed_precedes(request->position, at) ||
                (is_wanted && !is_wanted(request, &record)))
                continue;
            if (announced.index != at.index)
                feed_put_entry(out, announced = at);
            feed_put_record(out, &record);
        }
        request->position = chunk->last.index <= end.index ? chunk->last : end;
        if (out->count >= request->reply_bytes)
            return false;
    }
    request->position = end;
    return true;
}
