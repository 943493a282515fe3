/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_H2_H2_H
#define HTTP_H2_H2_H

#include "http/exchange.h"

/* HTTP/2 as the server and the client see it. Without nghttp2, off.c stands in. */

struct h2_session;
struct http_conn;

extern const bool h2_available;

struct h2_limits {
    uint32_t head_bytes_max, stream_count_max;
    uint64_t idle_ns;   /* without any stream */
    uint64_t answer_ns; /* for the rest of a header block, and for the answer to a ping */
    uint64_t write_ns;
};

/* h2_serve - serve @conn until it ends. @data is input that was read from it already. */
void h2_serve(struct http_conn *conn, const char *data, size_t count);

/* h2_client_open - a client's session on @stream, which it owns. It has one reference. */
struct h2_session *h2_client_open(struct skein_stream *stream, struct skein_budget *budget,
                                  const struct h2_limits *limits);
/* h2_client_run - work the connection until it ends or the fiber is cancelled. */
void h2_client_run(struct h2_session *session);
/* h2_client_load - the number of exchanges; UINT32_MAX if the session takes no more. */
uint32_t h2_client_load(const struct h2_session *session);
/* h2_call_open - a new exchange, which holds a reference. NULL if there is no memory. */
struct skein_http_exchange *h2_call_open(struct h2_session *session);
/* h2_client_release - close the connection and drop the first reference. */
void h2_client_release(struct h2_session *session);

#endif
