/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_BLAME_H
#define HTTP_BLAME_H

#include "core/failure.h"
#include "http/exchange.h"

/* Deciding whose fault an error is, for the status, the logs, the metrics and the spans. */

/* http_blame_peer - the other side of @x has caused @rc, if that is negative. On a server that is
 * the client's mistake, and on a client a back end's failure. @cause may be NULL. Returns @rc. */
__attribute__((cold)) int http_blame_peer(struct skein_http_exchange *x, int rc, const char *cause);

/* http_blame_server - the request @x fails with @rc through the server's fault. This logs the
 * cause, once for each request. */
void http_blame_server(struct skein_http_exchange *x, int rc);

#endif
