/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/feed/log.h"

#include "base/amount.h"
#include "base/mem.h"
#include "base/units.h"
#include "skein/shard.h"
#include "skein/timer.h"

#define HEAD_BYTES (3 * 4 + 2 * FEED_POSITION_BYTES + 8)
#define CHUNK_BYTES_MIN 256u
/* This covers a poll, and the next one at another leader. */
#define RETIRED_NS (3 * SECOND_NS)

struct feed_log *
feed_log_open(uint64_t bytes_max)
{
    struct feed_log *log = mem_zalloc(sizeof *log);
    feed_pool_init(&log->pool,
                   amount_max(amount_min(bytes_max / 8, FEED_CHUNK_BYTES), CHUNK_BYTES_MIN));
    feed_ring_init(&log->ring, &log->pool, NULL);
    return log;
}

void
feed_log_restart(struct feed_log *log, struct feed_position position)
{
    feed_ring_restart(&log->ring, position);
    log->floor = position;
    log->kept = NULL;
    log->retired_bytes = 0;
}

void
feed_log_clear(struct feed_log *log)
{
    feed_log_restart(log, (struct feed_position){0});
    log->is_on = false;
    log->lineage = log->partition = log->birth = 0;
    log->start = (struct feed_position){0};
    log->count = 0;
}

void
feed_log_close(struct feed_log *log)
{
    if (!log)
        return;
    skein_assert(log->ring.user_count == 0);
    feed_log_clear(log);
    mem_free(log);
}

void
feed_log_add(struct feed_log *log, uint32_t generation, const struct feed_record *record)
{
    feed_ring_begin_entry(&log->ring, (struct feed_position){generation, ++log->count});
    (void)feed_ring_append(&log->ring, FEED_LOG_CLASS, record);
}

void
feed_log_skip(struct feed_log *log, uint32_t generation)
{
    feed_log_restart(log, (struct feed_position){generation, ++log->count});
    feed_ring_wake(&log->ring, true);
}

static void
drop_retired(struct feed_log *log, uint64_t now_ns)
{
    bool is_followed = log->asked_ns != 0 && now_ns < log->asked_ns + RETIRED_NS;
    while (log->retired_bytes > 0) {
        struct feed_chunk *oldest = feed_pool_oldest(&log->pool);
        if (is_followed && now_ns < oldest->retired_ns + RETIRED_NS &&
            log->retired_bytes <= FEED_LOG_BURST_BYTES_MAX)
            return;
        log->retired_bytes -= oldest->records.count;
        feed_chunk_drop(oldest);
    }
}

/* This counts the records instead of their memory, so that all replicas retire the same ones. */
void
feed_log_trim(struct feed_log *log, uint64_t bytes_max)
{
    struct feed_chunk *chunk = log->kept ? log->kept : feed_pool_oldest(&log->pool);
    while (chunk && log->pool.used_bytes - log->retired_bytes - chunk->records.count >= bytes_max) {
        skein_assert(chunk != feed_ring_newest(&log->ring));
        chunk->retired_ns = skein_coarse_now_ns();
        log->retired_bytes += chunk->records.count;
        log->floor = chunk->last;
        chunk = log->kept = LIST_ENTRY(chunk->link.next, struct feed_chunk, link);
    }
    if (log->retired_bytes > 0)
        drop_retired(log, skein_coarse_now_ns());
}

void
feed_log_note_request(struct feed_log *log)
{
    log->asked_ns = skein_coarse_now_ns();
    drop_retired(log, log->asked_ns);
}

/* ---- saving ---- */

void
feed_capture_init(struct feed_capture *capture, const struct feed_log *log)
{
    *capture = (struct feed_capture){0};
    wire_put_u32(&capture->head, log->lineage);
    wire_put_u32(&capture->head, log->partition);
    wire_put_u32(&capture->head, log->birth);
    feed_put_position(&capture->head, log->start);
    feed_put_position(&capture->head, log->floor);
    wire_put_u64(&capture->head, log->count);
    list_for_each (link, &log->ring.chunks) {
        struct feed_chunk *chunk = LIST_ENTRY(link, struct feed_chunk, link);
        if (!feed_precedes(log->floor, chunk->last))
            continue;
        if (chunk == feed_ring_newest(&log->ring)) {
            wire_put_raw(&capture->newest, chunk->records.data, chunk->records.count);
            break;
        }
        mem_grow(&capture->chunks, &capture->capacity, capture->count, sizeof(struct feed_chunk *));
        capture->chunks[capture->count++] = chunk;
        chunk->refs++;
    }
}

void
feed_capture_deinit(struct feed_capture *capture)
{
    for (size_t i = 0; i < capture->count; i++)
        feed_chunk_unref(capture->chunks[i]);
    mem_free(capture->chunks);
    wire_writer_deinit(&capture->head);
    wire_writer_deinit(&capture->newest);
}

static int
save_records(const struct wire_writer *records, struct replica_sink *sink)
{
    uint8_t count[4];
    wire_store(count, records->count, sizeof count);
    int rc = sink->write(sink, count, sizeof count);
    return rc < 0 || records->count == 0 ? rc : sink->write(sink, records->data, records->count);
}

int
feed_capture_save(const struct feed_capture *capture, struct replica_sink *sink)
{
    int rc = sink->write(sink, capture->head.data, capture->head.count);
    for (size_t i = 0; i < capture->count && rc == 0; i++)
        rc = save_records(&capture->chunks[i]->records, sink);
    if (rc == 0 && capture->newest.count > 0)
        rc = save_records(&capture->newest, sink);
    return rc < 0 ? rc : save_records(&(struct wire_writer){0}, sink);
}

/* ---- loading ---- */

/* The records are added one by one, which gives the chunks the bounds that they had. */
static int
load_records(struct feed_log *log, struct wire_reader in, struct feed_position *last)
{
    struct feed_position at = *last;
    struct feed_record record;
    while (feed_next_record(&in, &record, &at)) {
        if (record.kind == FEED_ENTRY)
            continue;
        if (record.kind > FEED_REMOVAL || at.generation < last->generation ||
            at.index <= last->index || at.index > log->count)
            return -SKEIN_ECORRUPT;
        feed_ring_begin_entry(&log->ring, *last = at);
        (void)feed_ring_append(&log->ring, FEED_LOG_CLASS, &record);
    }
    return in.failed ? -SKEIN_ECORRUPT : 0;
}

int
feed_log_load(struct feed_log *log, struct replica_source *source)
{
    uint8_t head[HEAD_BYTES];
    int rc = source->read(source, head, sizeof head);
    if (rc < 0)
        return rc;
    struct wire_reader in = wire_reader_of(head, sizeof head);
    log->is_on = true;
    log->lineage = wire_get_u32(&in);
    log->partition = wire_get_u32(&in);
    log->birth = wire_get_u32(&in);
    log->start = feed_get_position(&in);
    struct feed_position last = feed_get_position(&in);
    log->count = wire_get_u64(&in);
    feed_log_restart(log, last);
    struct wire_writer records = {0};
    while (rc == 0 && (rc = source->read(source, head, 4)) == 0 && wire_load(head, 4) > 0) {
        size_t count = wire_load(head, 4);
        records.count = 0;
        if (count > FEED_LOG_BURST_BYTES_MAX + 2 * FEED_CHUNK_BYTES)
            rc = -SKEIN_ECORRUPT;
        else if ((rc = source->read(source, wire_put_space(&records, count), count)) == 0)
            rc = load_records(log, wire_reader_of(records.data, count), &last);
    }
    wire_writer_deinit(&records);
    return rc;
}
