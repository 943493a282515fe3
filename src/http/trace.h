/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_TRACE_H
#define HTTP_TRACE_H

#include "core/trace/trace.h"
#include "http/exchange.h"

/* Spans of HTTP exchanges, and the W3C headers that link them. x->span is the exchange's span. */

/* What W3C Trace Context asks to be passed on at least. */
#define HTTP_TRACE_STATE_BYTES_MAX 512

/* http_trace_read_headers - whether the request has a valid trace context. @out_state must be "".
 */
bool http_trace_read_headers(const struct skein_http_exchange *x,
                             struct skein_trace_context *out_parent,
                             char out_state[HTTP_TRACE_STATE_BYTES_MAX + 1]);

/* http_trace_serve - run @serve within a server span that continues the request's trace. @serve
 * returns the pattern of the route that has matched, or NULL. */
void http_trace_serve(struct skein_http_exchange *x,
                      const char *(*serve)(struct skein_http_exchange *x));

/* http_trace_request - if the fiber has a current span, begin a client span and add its headers,
 * unless the caller has set its own. **Returns** 0; -SKEIN_ENOMEM. */
int http_trace_request(struct skein_http_exchange *x) SKEIN_MUST_CHECK;
/* http_trace_close - end a client's span. */
void http_trace_close(struct skein_http_exchange *x);

#endif
