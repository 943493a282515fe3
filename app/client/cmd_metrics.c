/* SPDX-License-Identifier: Apache-2.0 */
#include <stdio.h>
#include <string.h>

#include "app/commands.h"
#include "app/manage/manage.h"
#include "app/world.h"
#include "base/assert.h"
#include "net/addr.h"
#include "skein/http_client.h"
#include "skein/metrics.h"
#include "skein/socket.h"

/* A scrape is far smaller; what sends more is no node. */
#define ANSWER_BYTES_MAX ((size_t)64 << 20)

struct metrics_options {
    struct skein_addr addr;
    struct nodes nodes; /* instead, if --connect has a scheme */
    enum skein_metric_format format;
    uint64_t timeout_ns;
};

static int
parse_format(const struct flags_row *row, const char *text, void *field,
             char out_why[SKEIN_WHY_BYTES_MAX])
{
    int format = skein_format_find(text);
    if (format < 0) {
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "one of prometheus, openmetrics, json, csv, influx");
        return -SKEIN_EINVALID;
    }
    *(enum skein_metric_format *)field = (enum skein_metric_format)format;
    return 0;
}

static int
parse_connect(const struct flags_row *row, const char *text, void *field,
              char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct nodes *nodes = &BASE_CONTAINER_OF(field, struct metrics_options, addr)->nodes;
    nodes->path = NODES_RESP;
    nodes->is_default = text == row->fallback;
    if (strstr(text, "://") && nodes_parse(row, text, nodes, out_why) == 0 &&
        nodes->path != NODES_RESP)
        return 0;
    return flags_parse_address(row, text, field, out_why);
}

static const struct flags_row rows[] = {
    {"connect", "ADDR:PORT", "127.0.0.1:7201",
     "The node's --metrics address, or an http://, https:// or quic:// address of its management "
     "API. The default is the first node of skein dev.",
     parse_connect, FLAGS_FIELD(struct metrics_options, addr),
     /* SKEIN_CONNECT counts only if it holds URLs of the API (flags.c). */
     .env = "metrics"},
    {"format", "NAME", "prometheus", "prometheus, openmetrics, json, csv or influx.", parse_format,
     FLAGS_FIELD(struct metrics_options, format)},
    {"timeout-ms", "MS", "5000", "How long to wait for the answer.", flags_parse_number,
     FLAGS_FIELD(struct metrics_options, timeout_ns), 1, 3600000, 1000000},
    NODES_API_ROWS(struct metrics_options),
    NODES_ACCESS_ROWS(struct metrics_options),
};

static const struct flags_command metrics_command = {
    .name = "metrics",
    .usage = "[--connect ADDR:PORT] [--format NAME]",
    .summary = "print the metrics of a node",
    .details = "Exit status: 0 done; 1 the node does not answer.",
    .rows = rows,
    .row_count = BASE_COUNT_OF(rows),
};

/* Prints nothing unless the whole page has arrived. */
static int
print_metrics(struct skein_http_client *client, const char *url, uint64_t deadline_ns)
{
    struct skein_http_request request = {.url = url};
    struct skein_http_exchange *x;
    const char *body;
    size_t bytes;
    int rc = skein_http_fetch(client, &request, &x, deadline_ns);
    if (rc < 0)
        return rc == -SKEIN_EEOF ? -SKEIN_EPROTO : rc;
    if (skein_http_status(x) == 200)
        rc = skein_http_body(x, &body, &bytes, deadline_ns);
    else
        rc = skein_http_status(x) == 401 ? -SKEIN_EREFUSED : -SKEIN_EPROTO;
    if (rc == 0)
        fwrite(body, 1, bytes, stdout);
    skein_http_close(x);
    return rc;
}

static int
metrics_main(void *arg)
{
    const struct metrics_options *options = arg;
    struct skein_http_client_options once = SKEIN_HTTP_CLIENT_OPTIONS_INIT;
    struct skein_http_client *client = NULL;
    char text[NET_ADDR_TEXT_BYTES], url[64];
    const char *address = net_addr_format(&options->addr, text);
    once.backends = &address;
    once.backend_count = 1;
    once.redirect_count_max = 0;
    once.body_bytes_max = ANSWER_BYTES_MAX;
    once.pool.connect_ns_max = options->timeout_ns;
    once.pool.retry.attempt_count_max = 1;
    snprintf(url, sizeof(url), "http://skein/metrics?format=%s",
             skein_format_name(options->format));
    int rc = skein_http_client_open_why(&client, &once, NULL);
    if (rc == 0)
        rc = print_metrics(client, url, skein_deadline_in(options->timeout_ns));
    if (rc == -SKEIN_EREFUSED)
        fprintf(stderr,
                "skein metrics: %s needs credentials; give --connect http://%s, and --token-file "
                "or --password-file\n",
                address, address);
    else if (rc < 0)
        fprintf(stderr,
                "skein metrics: %s: %s; does a node serve its metrics there (skein serve "
                "--metrics %s)?\n",
                address, skein_error_text(rc), address);
    skein_http_client_close(client);
    return rc < 0 ? 1 : 0;
}

static int
api_main(void *arg)
{
    const struct metrics_options *options = arg;
    return manage_metrics(skein_format_name(options->format),
                          skein_deadline_in(options->timeout_ns));
}

int
cmd_metrics(int argc, char **argv)
{
    struct metrics_options options = {.timeout_ns = 0};
    char **arguments;
    int count;
    enum flags_outcome outcome =
        flags_parse(&metrics_command, argc - 1, argv + 1, &options, &arguments, &count);
    if (outcome != FLAGS_RUN)
        return flags_exit(outcome);
    if (options.nodes.is_default) {
        options.nodes.path = NODES_HTTP;
        if (nodes_use_context("metrics", &options.nodes) != 0)
            return FLAGS_EXIT_USAGE;
        if (!options.nodes.folder)
            options.nodes.path = NODES_RESP;
    }
    if (options.nodes.path != NODES_RESP)
        return nodes_run("metrics", &options.nodes, api_main, &options);
    return world_run("metrics", metrics_main, &options);
}
