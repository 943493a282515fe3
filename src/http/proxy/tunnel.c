/* SPDX-License-Identifier: Apache-2.0 */
/* A WebSocket connection through a reverse proxy, which copies its bytes without reading them. */
#include "http/front/front.h"
#include "http/proxy/proxy.h"
#include "skein/timer.h"

struct tunnel {
    struct skein_scope fibers;
    const struct skein_http_proxy_options *options;
    uint64_t idle_deadline_ns; /* traffic in either direction postpones it */
    bool is_half_closed;
};

struct direction {
    struct tunnel *tunnel;
    struct skein_stream *from, *to;
    char *buffer;
};

static void
end_tunnel(void *arg)
{
    struct tunnel *tunnel = arg;
    skein_scope_cancel(&tunnel->fibers);
}

static void
copy_main(void *arg)
{
    const struct direction *direction = arg;
    struct tunnel *tunnel = direction->tunnel;
    ssize_t n;
    for (;;) {
        uint64_t deadline_ns = tunnel->idle_deadline_ns;
        n = skein_stream_read(direction->from, direction->buffer, PROXY_PIECE_BYTES, deadline_ns);
        if (n == -SKEIN_ETIMEDOUT && tunnel->idle_deadline_ns > deadline_ns)
            continue;
        if (n <= 0)
            break;
        tunnel->idle_deadline_ns = skein_deadline_in(tunnel->options->idle_ns);
        n = skein_stream_write(direction->to, direction->buffer, (size_t)n,
                               skein_deadline_in(tunnel->options->timeout_ns));
        if (n < 0)
            break;
    }
    /* After an orderly end, the other side gets some time to send its close frame. */
    uint64_t grace_deadline_ns = skein_deadline_in(tunnel->options->timeout_ns);
    if (n == 0 && skein_stream_shutdown(direction->to, grace_deadline_ns) == 0 &&
        !tunnel->is_half_closed) {
        tunnel->is_half_closed = true;
        (void)skein_sleep(grace_deadline_ns);
    }
    end_tunnel(tunnel);
}

int
proxy_tunnel(struct skein_http_exchange *x, struct skein_stream *backend,
             const struct skein_http_proxy_options *options, char *buffers)
{
    struct skein_stream *client;
    skein_http_set_header(x, "Connection", "Upgrade");
    skein_http_set_header(x, "Upgrade", "websocket");
    int rc = skein_http_upgrade(x, &client, SKEIN_NEVER);
    if (rc < 0)
        return rc;
    struct tunnel tunnel = {.options = options,
                            .idle_deadline_ns = skein_deadline_in(options->idle_ns)};
    struct direction up = {&tunnel, client, backend, buffers};
    struct direction down = {&tunnel, backend, client, buffers + PROXY_PIECE_BYTES};
    struct skein_abort_subscription server_stop = {0};
    skein_scope_init(&tunnel.fibers);
    if (!skein_abort_subscribe(&x->front->leave, &server_stop, end_tunnel, &tunnel) ||
        skein_spawn(&tunnel.fibers, "proxy-tunnel", copy_main, &up, SKEIN_STACK_SMALL) < 0 ||
        skein_spawn(&tunnel.fibers, "proxy-tunnel", copy_main, &down, SKEIN_STACK_SMALL) < 0)
        end_tunnel(&tunnel);
    skein_scope_join(&tunnel.fibers);
    skein_abort_unsubscribe(&server_stop);
    skein_stream_close(client);
    return 0;
}
