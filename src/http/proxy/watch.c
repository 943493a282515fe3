/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Detects that an HTTP/1 client has left, which needs a fiber that reads from the connection. Most
 * requests end before that fiber starts, and cost only a timer. HTTP/2 cancels the handler by
 * itself, so there the watch only delays the cancellation of a write request.
 *
 * The end of the input does not prove that a client has left, because it may have closed only its
 * sending side. The watch then probes it (h1/probe.c), and waits for a reset.
 */
#include "http/h1/h1.h"
#include "http/h2/h2.h"
#include "http/proxy/proxy.h"

#define WATCH_AFTER_NS (100 * MS_NS)
/* If the client of a write request has left, the request to the backend stays open for this long
 * after it was sent. Many servers drop a request whose connection closes before its handler has
 * begun. */
#define DELIVERY_NS (2 * SECOND_NS)
#define PROBE_GAP_NS (5 * SECOND_NS)
#define POLL_NS (250 * MS_NS)

void
proxy_abandon(struct http_tap *tap)
{
    tap->is_abandoned = true;
    if (tap->attempt)
        skein_http_abort(tap->attempt, SKEIN_HTTP_RESET_CANCEL);
}

/* Waits until the backend has answered, or has had the whole request for DELIVERY_NS, and then
 * returns 0. A write request must be delivered even if its client leaves without waiting, as a
 * beacon or a webhook does. */
static int
await_delivery(const struct http_tap *tap)
{
    uint64_t held_ns = 0;
    while (held_ns < DELIVERY_NS && !(tap->attempt && tap->attempt->status != 0)) {
        held_ns = tap->attempt && tap->attempt->out.ended ? held_ns + WATCH_AFTER_NS : 0;
        int rc = skein_sleep(skein_deadline_in(WATCH_AFTER_NS));
        if (rc < 0)
            return rc;
    }
    return 0;
}

/* Waits until a client whose input has ended turns out to have left. Returns false if the watch is
 * stopped first. */
static bool
await_reset(const struct proxy_watch *watch)
{
    struct skein_http_exchange *x = watch->x;
    struct h1_exchange *h1 = h1_of(x);
    uint64_t probe_ns = 0;
    h1_probe_by_keepalive(h1);
    while (!h1_is_reset(h1)) {
        /* Such a stream cannot be probed, and might hold its backend for an hour. */
        if (watch->has_events && h1->sends_until_close)
            return true;
        uint64_t now_ns = skein_now_ns();
        if (now_ns >= probe_ns) {
            h1_probe(h1);
            probe_ns = now_ns + PROBE_GAP_NS;
        }
        if (skein_sleep(skein_deadline_in(POLL_NS)) < 0)
            return false;
    }
    return true;
}

static void
watch_main(void *arg)
{
    struct proxy_watch *watch = arg;
    struct skein_http_exchange *x = watch->x;
    bool may_write = !http_list_find("GET,HEAD,OPTIONS,TRACE", x->method);
    /* On HTTP/2, this fiber starts only after the connection has closed. */
    if (x->version < 20) {
        bool has_own_watch = h1_of(x)->conn->reading.fiber != NULL;
        if (has_own_watch || skein_http_wait_gone(x, SKEIN_NEVER) < 0)
            return;
    }
    if (may_write && await_delivery(watch->tap) < 0)
        return;
    if (x->version < 20 && !await_reset(watch))
        return;
    watch->has_left = true;
    proxy_abandon(watch->tap);
}

static void
on_timer(void *arg)
{
    struct proxy_watch *watch = arg;
    if (skein_spawn(&watch->fiber, "proxy-watch", watch_main, watch, SKEIN_STACK_SMALL) < 0)
        skein_timer_arm(&watch->timer, skein_deadline_in(SECOND_NS));
}

void
proxy_watch_init(struct proxy_watch *watch, struct skein_http_exchange *x, struct http_tap *tap)
{
    watch->x = x;
    watch->tap = tap;
    watch->has_events = watch->has_left = false;
    skein_timer_init(&watch->timer, on_timer, watch);
    skein_scope_init(&watch->fiber);
    if (x->version == 20)
        h2_defer_cancel(x, &watch->timer);
}

void
proxy_watch_start(struct proxy_watch *watch)
{
    if (watch->x->version < 20)
        skein_timer_arm(&watch->timer, skein_coarse_now_ns() + WATCH_AFTER_NS);
}

void
proxy_watch_stop(struct proxy_watch *watch)
{
    if (watch->x->version == 20)
        h2_defer_cancel(watch->x, NULL);
    skein_timer_cancel(&watch->timer);
    skein_scope_cancel(&watch->fiber);
    skein_scope_join(&watch->fiber);
}
