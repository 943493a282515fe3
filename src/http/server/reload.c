/* SPDX-License-Identifier: Apache-2.0 */
/* Picking up a renewed certificate. */
#include "http/server/server.h"
#include "skein/log.h"
#include "skein/tls.h"

void
http_reload_tls(struct skein_http_server *server)
{
    struct skein_tls_error error = {0};
    char quoted[600];
    int rc = skein_tls_reload(server->tls, &error);
    if (rc > 0)
        skein_log(SKEIN_LOG_INFO, "http", "certificates reloaded", "server=%s",
                  server->options.name);
    else if (rc < 0 && !server->reload_failing && !skein_cancelled())
        skein_log(SKEIN_LOG_WARN, "http", "keeping the old certificates", "server=%s error=%s",
                  server->options.name,
                  skein_log_quote(quoted, sizeof(quoted), error.text, strlen(error.text)));
    server->reload_failing = rc < 0;
}

/* Reading the files, unlike watching them, also sees a replaced symbolic link or mount. */
static void
reload_main(void *arg)
{
    struct skein_http_server *server = arg;
    while (skein_sleep(skein_deadline_in(server->options.tls_reload_ns)) == 0)
        http_reload_tls(server);
}

int
http_start_reloading(struct skein_http_server *server)
{
    if (!server->tls || server->options.tls_reload_ns == 0)
        return 0;
    return skein_spawn(&server->reloading, "http-reload", reload_main, server, SKEIN_STACK_LARGE);
}
