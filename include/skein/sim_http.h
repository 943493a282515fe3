/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_SIM_HTTP_H
#define SKEIN_SIM_HTTP_H

#include <stdio.h>

#include "skein/core.h"
#include "skein/http_client.h"
#include "skein/sim.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * HTTP requests for the workload of a simulation (skein/sim.h), in one call each.
 *
 *     struct skein_http_request request = {"GET", "http://web:8080/"};
 *     char reply[64];
 *     while (skein_sim_fetch(&request, reply, sizeof reply) != 200)
 *         continue;
 *
 * It is inline so that a simulation without HTTP need not link that part of Skein.
 */

/*
 * skein_sim_fetch - pause for up to 20 ms, send @request on a new connection, and wait up to a
 * second for the response. @out_reply gets as much of the body as fits, as a C string. For other
 * times, or for TLS with a private authority, use skein/http_client.h.
 * **Returns** the HTTP status; an error of skein_http_fetch, after which the server may or may not
 * have acted on the request.
 */
static inline int
skein_sim_fetch(const struct skein_http_request *request, char *out_reply, size_t reply_bytes)
{
    struct skein_http_client *client = NULL;
    struct skein_http_exchange *exchange = NULL;
    char why[SKEIN_WHY_BYTES_MAX];
    const char *body = "";
    int rc = skein_sleep(skein_deadline_in(skein_random() % (20 * SKEIN_MS)));
    uint64_t deadline_ns = skein_deadline_in(SKEIN_SECOND);
    if (rc == 0)
        rc = skein_http_client_open_why(&client, NULL, why);
    if (rc == 0)
        rc = skein_http_fetch(client, request, &exchange, deadline_ns);
    if (rc == 0)
        rc = skein_http_body(exchange, &body, NULL, deadline_ns);
    if (reply_bytes > 0)
        snprintf(out_reply, reply_bytes, "%.*s", (int)(reply_bytes - 1), rc == 0 ? body : "");
    if (rc == 0)
        rc = skein_http_status(exchange);
    skein_http_close(exchange);
    skein_http_client_close(client);
    return rc;
}

#ifdef __cplusplus
}
#endif
#endif
