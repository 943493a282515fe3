/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_TLS_STREAM_H
#define NET_TLS_STREAM_H

#include "net/tls/context.h"

/*
 * GnuTLS never does I/O here: it reads from `in` and appends to `out`, and the stream moves those
 * bytes between its calls. So no fiber suspends inside the library, a reader and a writer can share
 * the session, and one system call carries several records.
 */

struct tls_buffer {
    uint8_t *data;
    size_t begin, end, capacity;
};

struct tls_stream {
    struct skein_stream base;
    struct skein_stream *transport;
    struct tls_session session;
    struct tls_buffer in, out;
    uint64_t pulled_bytes; /* consumed by GnuTLS so far */
    int read_rc, write_rc; /* the error that ended a direction permanently */
    bool ended;            /* close_notify has arrived */
    bool flushing;
    bool ticket_arrived;
    bool has_received; /* the application has read data */
    bool has_tried_reading;
    bool wrote_last; /* the application has written since it last read data or awaited an answer */
    unsigned warning_count;
    uint8_t server[DIGEST_BYTES]; /* where a client files its tickets */
    char protocol[SKEIN_TLS_PROTOCOL_BYTES_MAX + 1];
};

/* tls_stream_open - the stream borrows @transport until it is closed with skein_stream_close. */
struct tls_stream *tls_stream_open(struct skein_stream *transport);
/* tls_stream_attach - connect the initialized session to the buffers. */
void tls_stream_attach(struct tls_stream *s);
/* tls_stream_free - free everything but the transport. */
void tls_stream_free(struct tls_stream *s);

/* tls_stream_fill - wait for input; `in` is empty. **Returns** 0; -SKEIN_EEOF; the transport's. */
int tls_stream_fill(struct tls_stream *s, uint64_t deadline_ns);
int tls_stream_flush(struct tls_stream *s, uint64_t deadline_ns);
/* tls_stream_flush_briefly - send a last alert if the transport takes it at once. */
void tls_stream_flush_briefly(struct tls_stream *s);
/* tls_stream_tolerates - whether a GnuTLS error code is harmless and the call can be repeated. */
bool tls_stream_tolerates(struct tls_stream *s, int gnutls_code);

#endif
