/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_CLIENT_RESEND_H
#define HTTP_CLIENT_RESEND_H

#include "http/exchange.h"

/*
 * Sending a request again that the server has not processed: one that a GOAWAY excluded, that got
 * REFUSED_STREAM, or that never left. This is safe for any method and is routine for a healthy
 * server, so it does not draw on the retry budget (RFC 9113, section 8.7; gRFC A6).
 */

/* The history of one request. Zeroed is the start. */
struct http_resend {
    uint32_t displaced_count, refused_count;
};

/* http_resend_take - whether to send the request of @x again, which has failed with -SKEIN_EAGAIN,
 * and after which delay. */
bool http_resend_take(struct http_resend *resend, const struct skein_http_exchange *x,
                      uint64_t *out_delay_ns);

#endif
