/* SPDX-License-Identifier: Apache-2.0 */
/* --metrics: the counters of the tool's sockets over HTTP. */
#include <stdio.h>

#include "app/msg/tool.h"
#include "skein/http_middleware.h"

/* Limit the connections of scrapers, so that they cannot use up the descriptors that peers need. */
#define CONNECTION_COUNT_MAX 64

static int
answer(struct skein_http_exchange *x, void *unused)
{
    if (strcmp(skein_http_path(x), "/metrics") != 0)
        return skein_http_reply_text(x, 404, "the metrics are at /metrics\n");
    return skein_http_serve_metrics(x, NULL);
}

int
tool_serve_metrics(struct tool *tool)
{
    if (!tool->options.metrics)
        return 0;
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    options.listen = tool->options.metrics;
    options.name = "metrics";
    options.handler = answer;
    options.all_shards = options.http2 = false;
    options.connection_count_max = CONNECTION_COUNT_MAX;
    char why[SKEIN_WHY_BYTES_MAX];
    int rc = skein_http_server_start(&tool->metrics, &options, why);
    if (rc < 0) {
        fprintf(stderr, "skein msg: --metrics: %s\n", why);
        return rc == -SKEIN_EINVALID ? FLAGS_EXIT_USAGE : 1;
    }
    if (skein_http_server_port(tool->metrics) != 0)
        fprintf(stderr, "skein msg: serving /metrics on port %u\n",
                skein_http_server_port(tool->metrics));
    return 0;
}
