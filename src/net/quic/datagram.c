/* SPDX-License-Identifier: Apache-2.0 */
/* Unreliable datagrams (RFC 9221). */
#include "base/usage.h"
#include "net/quic/internal.h"

#define DATAGRAM_BYTES_MAX 16383 /* the most that a length of two bytes can say */

size_t
quic_datagram_bytes_max(struct skein_quic_conn *conn)
{
    uint64_t frame_bytes =
        MIN(ngtcp2_conn_get_remote_transport_params(conn->ng)->max_datagram_frame_size,
            quic_mtu_datagram_packet_bytes(conn) - QUIC_PACKET_HEADER_BYTES);
    if (frame_bytes <= QUIC_DATAGRAM_HEADER_BYTES)
        return 0;
    return (size_t)MIN(frame_bytes - QUIC_DATAGRAM_HEADER_BYTES, DATAGRAM_BYTES_MAX);
}

/* **Returns** a queued datagram for the caller to fill, or NULL. */
static struct quic_packet *
enqueue(struct skein_quic_conn *conn, struct quic_queue *queue, size_t count)
{
    struct quic_packet *datagram = NULL;
    if (queue->bytes + count <= quic_budget_datagram_bytes(conn))
        datagram = quic_packet_new(NULL, NULL, count);
    if (datagram)
        quic_queue_push(queue, datagram);
    else
        conn->quic->stats.dropped_datagram_count++;
    return datagram;
}

int
quic_datagram_sendv(struct skein_quic_conn *conn, const struct iovec *iov, int iov_count)
{
    if (conn->error)
        return conn->error;
    size_t count = 0, bytes_max = quic_datagram_bytes_max(conn);
    for (int i = 0; i < iov_count; i++)
        count += iov[i].iov_len;
    if (count == 0)
        return -SKEIN_EINVALID; /* ngtcp2 would abort the process */
    if (count > bytes_max)
        return bytes_max == 0 ? -EOPNOTSUPP : -SKEIN_ETOOBIG;
    struct quic_packet *datagram = enqueue(conn, &conn->datagrams_out, count);
    if (!datagram)
        return -SKEIN_EAGAIN;
    uint8_t *at = datagram->data;
    for (int i = 0; i < iov_count; i++)
        at = iov[i].iov_len ? mempcpy(at, iov[i].iov_base, iov[i].iov_len) : at;
    quic_conn_schedule(conn);
    return 0;
}

int
skein_quic_datagram_send(struct skein_quic_conn *conn, const void *data, size_t count)
{
    OBJECT_CHECK(conn);
    OWNER_CHECK(conn->quic->shard);
    struct iovec iov = {(void *)(uintptr_t)data, count};
    return quic_datagram_sendv(conn, &iov, 1);
}

int
quic_on_datagram(ngtcp2_conn *ng, uint32_t flags, const uint8_t *data, size_t count, void *arg)
{
    struct skein_quic_conn *conn = arg;
    conn->delivered = true;
    struct quic_packet *datagram = enqueue(conn, &conn->datagrams_in, count);
    if (datagram && count > 0)
        memcpy(datagram->data, data, count);
    skein_wake_one(&conn->datagram_arrived);
    return 0;
}

ssize_t
skein_quic_datagram_recv(struct skein_quic_conn *conn, void *data, size_t count,
                         uint64_t deadline_ns)
{
    OBJECT_CHECK(conn);
    OWNER_CHECK(conn->quic->shard);
    struct quic_packet *datagram;
    while (!(datagram = quic_queue_pop(&conn->datagrams_in))) {
        int rc = conn->error ? conn->error : skein_wait(&conn->datagram_arrived, deadline_ns);
        if (rc < 0)
            return rc;
    }
    ssize_t result = datagram->bytes <= count ? (ssize_t)datagram->bytes : -SKEIN_ETOOBIG;
    if (result > 0)
        memcpy(data, datagram->data, datagram->bytes);
    mem_free(datagram);
    return result;
}
