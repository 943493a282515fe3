/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Memory. A connection's window bounds what its peer may send beyond what the program has read. The
 * endpoint promises every connection its window, and matching room for writes and datagrams, out of
 * one budget. Credit cannot be taken back, so a window only grows.
 */
#include "net/quic/internal.h"

#define DATAGRAM_QUEUE_BYTES_MAX ((size_t)512 << 10)
#define LIBRARY_BYTES_BASE ((size_t)512 << 10)
#define ALLOCATION_HEADER_BYTES 16

static size_t
datagram_bytes(size_t window_bytes)
{
    return MIN(window_bytes / 4, DATAGRAM_QUEUE_BYTES_MAX);
}

/* Reading, writing, the extra room of urgent writers, and both datagram queues. */
static size_t
promise_of(size_t window_bytes)
{
    return window_bytes + window_bytes / 2 + window_bytes / 8 + 2 * datagram_bytes(window_bytes);
}

bool
quic_budget_has_room(const struct skein_quic *quic)
{
    return quic->stats.promised_bytes + promise_of(QUIC_WINDOW_BYTES_MIN) <=
           quic->options.budget_bytes;
}

bool
quic_budget_grant(struct skein_quic_conn *conn)
{
    struct skein_quic *quic = conn->quic;
    size_t budget = quic->options.budget_bytes, window = quic->options.connection_window_bytes;
    size_t others = quic->stats.promised_bytes - promise_of(conn->window_bytes);
    if (others + promise_of(window) > budget / 2)
        window = MAX(window / 8, QUIC_WINDOW_BYTES_MIN);
    if (others + promise_of(window) > budget / 4 * 3)
        window = QUIC_WINDOW_BYTES_MIN;
    if (window <= conn->window_bytes || others + promise_of(window) > budget)
        return conn->window_bytes > 0;
    quic->stats.promised_bytes = others + promise_of(window);
    ngtcp2_conn_extend_max_offset(conn->ng,
                                  window - MAX(conn->window_bytes, QUIC_CREDIT_BYTES_FIRST));
    conn->window_bytes = window;
    return true;
}

void
quic_budget_release(struct skein_quic_conn *conn)
{
    conn->quic->stats.promised_bytes -= promise_of(conn->window_bytes);
}

void
quic_budget_return(struct skein_quic_conn *conn, size_t count)
{
    conn->unread_bytes -= count;
    conn->unreturned_bytes += count;
    if (!conn->ng || conn->unreturned_bytes <= QUIC_CREDIT_BYTES_FIRST / 2)
        return;
    /* Credit is returned in large steps, unless the peer is running short of it. */
    bool runs_short = conn->unread_bytes + conn->unreturned_bytes > conn->window_bytes / 2;
    if (!runs_short && conn->unreturned_bytes < conn->window_bytes / 8)
        return;
    ngtcp2_conn_extend_max_offset(conn->ng, conn->unreturned_bytes);
    conn->unreturned_bytes = 0;
    quic_budget_grant(conn);
    quic_conn_schedule(conn);
}

size_t
quic_budget_write_room(const struct quic_stream *stream)
{
    const struct skein_quic_conn *conn = stream->conn;
    size_t stream_max = conn->quic->options.stream_window_bytes / 2;
    size_t conn_max = conn->window_bytes / 2;
    if (stream->priority == SKEIN_QUIC_URGENT)
        conn_max += conn->window_bytes / 8;
    if (stream->out.bytes >= stream_max || conn->unacked_bytes >= conn_max)
        return 0;
    return MIN(stream_max - stream->out.bytes, conn_max - conn->unacked_bytes);
}

size_t
quic_budget_datagram_bytes(const struct skein_quic_conn *conn)
{
    return datagram_bytes(conn->window_bytes);
}

/*
 * ngtcp2 allocates for reordered data and for every control frame that it owes the peer. A peer
 * could drive that without bound, for example by never acknowledging, so it has a limit too.
 */
static void *
library_realloc(void *old, size_t bytes, void *arg)
{
    struct skein_quic_conn *conn = arg;
    size_t *header = old ? (size_t *)(void *)((char *)old - ALLOCATION_HEADER_BYTES) : NULL;
    size_t old_bytes = header ? *header : 0;
    size_t limit = LIBRARY_BYTES_BASE + 2 * conn->window_bytes;
    if (conn->established)
        limit += (size_t)conn->quic->options.stream_count_max * 2048;
    if (bytes > limit || conn->library_bytes - old_bytes > limit - bytes)
        return NULL;
    header = mem_try_realloc(header, ALLOCATION_HEADER_BYTES + bytes);
    if (!header)
        return NULL;
    *header = bytes;
    conn->library_bytes += bytes - old_bytes;
    conn->quic->stats.memory_bytes += bytes - old_bytes;
    return (char *)header + ALLOCATION_HEADER_BYTES;
}

static void *
library_malloc(size_t bytes, void *arg)
{
    return library_realloc(NULL, bytes, arg);
}

static void *
library_calloc(size_t count, size_t each_bytes, void *arg)
{
    size_t bytes;
    if (__builtin_mul_overflow(count, each_bytes, &bytes))
        return NULL;
    void *memory = library_malloc(bytes, arg);
    return memory ? memset(memory, 0, bytes) : NULL;
}

static void
library_free(void *memory, void *arg)
{
    struct skein_quic_conn *conn = arg;
    if (!memory)
        return;
    size_t *header = (size_t *)(void *)((char *)memory - ALLOCATION_HEADER_BYTES);
    conn->library_bytes -= *header;
    conn->quic->stats.memory_bytes -= *header;
    mem_free(header);
}

void
quic_budget_init_allocator(struct skein_quic_conn *conn)
{
    conn->allocator =
        (ngtcp2_mem){conn, library_malloc, library_free, library_calloc, library_realloc};
}
