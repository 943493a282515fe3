/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_SIM_HTTP_H
#define SKEIN_SIM_HTTP_H

#include <stdio.h>
#include <string.h>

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
 * They are inline so that a simulation without HTTP need not link that part of Skein.
 */

/*
 * skein_sim_fetch - pause for up to 20 ms, send @request on a new connection, and wait up to a
 * second for the response. @out_reply gets as much of the body as fits, as a C string. It trusts
 * the certificates of setup.cluster. For other times or authorities, use skein/http_client.h.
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

/*
 * skein_sim_follow - like skein_sim_fetch, but pass the response's server-sent events to @on_event
 * until the stream ends or breaks, or until @deadline_ns. @on_event may suspend.
 * @last_id: a C string, at first "", that follows the stream's ids. It is sent as Last-Event-ID, so
 * the next call resumes the stream on any node, as a browser would.
 * **Returns** the HTTP status, which is 200 if there was a stream; -SKEIN_ETOOBIG if an id does not
 * fit in @id_bytes; -SKEIN_EFORMAT if the response has no events; an error of skein_http_fetch.
 */
static inline int
skein_sim_follow(const struct skein_http_request *request, char *last_id, size_t id_bytes,
                 void (*on_event)(void *arg, const struct skein_http_event *event), void *arg,
                 uint64_t deadline_ns)
{
    struct skein_http_client *client = NULL;
    struct skein_http_exchange *exchange = NULL;
    char why[SKEIN_WHY_BYTES_MAX];
    int rc = skein_sleep(skein_deadline_in(skein_random() % (20 * SKEIN_MS)));
    uint64_t head_ns = skein_deadline_in(SKEIN_SECOND);
    if (head_ns > deadline_ns)
        head_ns = deadline_ns;
    if (rc == 0)
        rc = skein_http_client_open_why(&client, NULL, why);
    if (rc == 0)
        rc = skein_http_begin(client, request, &exchange, head_ns);
    if (rc == 0 && last_id[0])
        rc = skein_http_set_header(exchange, "Last-Event-ID", last_id);
    if (rc == 0)
        rc = skein_http_end(exchange, request->body, request->body_bytes, head_ns);
    if (rc == 0)
        rc = skein_http_await(exchange, head_ns);
    while (rc == 200) {
        struct skein_http_event event;
        int read_rc = skein_http_read_event(exchange, &event, deadline_ns);
        if (read_rc == -SKEIN_EFORMAT)
            rc = read_rc;
        else if (strlen(event.id) >= id_bytes)
            rc = -SKEIN_ETOOBIG;
        else if (event.id[0])
            snprintf(last_id, id_bytes, "%s", event.id);
        if (rc < 0 || read_rc < 0)
            break;
        on_event(arg, &event);
    }
    skein_http_close(exchange);
    skein_http_client_close(client);
    return rc;
}

#ifdef __cplusplus
}
#endif
#endif
