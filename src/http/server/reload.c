/* SPDX-License-Identifier: Apache-2.0 */
/* Picking up a renewed certificate. */
#include "http/server/server.h"
#include "net/tls/changes.h"

static void
reload_main(void *arg)
{
    struct skein_http_server *server = arg;
    struct http_reloader *reloader = &server->reloader;
    struct tls_watch watch;
    tls_watch_init(&watch, server->tls, "http", server->options.name);
    while (!skein_cancelled()) {
        if (!reloader->asked &&
            skein_wait(&reloader->wake, skein_deadline_in(server->options.tls_reload_ns)) ==
                -SKEIN_ECANCELED)
            return;
        if (reloader->asked)
            tls_expect_changes(server->tls);
        reloader->asked = false;
        (void)tls_watch_turn(&watch);
    }
}

int
http_start_reloading(struct skein_http_server *server)
{
    if (server->tls)
        tls_expiry_metrics_add(&server->expiry, server->tls, server->options.name);
    if (!server->tls || server->options.tls_reload_ns == 0)
        return 0;
    return skein_spawn(&server->reloader.fiber, "http-reload", reload_main, server,
                       SKEIN_STACK_LARGE);
}

void
http_reload_now(struct skein_http_server *server)
{
    server->reloader.asked = true;
    skein_wake_one(&server->reloader.wake);
}
