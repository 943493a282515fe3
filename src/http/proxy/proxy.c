/* SPDX-License-Identifier: Apache-2.0 */
/* A reverse proxy's options, and its client on each shard. */
#include "http/proxy/proxy.h"

#include <stdio.h>

#include "base/mem.h"
#include "base/usage.h"
#include "http/client/client.h"
#include "http/form/remote.h"
#include "http/front/front.h"
#include "skein/group.h"

#define TIMEOUT_NS (60 * SECOND_NS)
#define IDLE_NS (3600 * SECOND_NS)
/* The connection limit equals a shard's default fiber limit. It can be this high because the server
 * already limits the number of requests. */
#define CONNECTION_COUNT_MAX 65536
/* The size that the extras had in release 0.8.0. */
#define EXTRAS_BYTES_MIN offsetof(struct skein_http_proxy_extras, http1_early_hints)

static const char *
fault_of(const struct skein_http_proxy_options *options, struct http_url *out_url)
{
    struct http_backend backend;
    if (!options || !options->url || !http_url_parse(options->url, out_url) ||
        strpbrk(options->url, "?#"))
        return "the proxy's `url` must be http[s]://HOST[:PORT][/PATH], without a user or a query";
    if (http_is_trusted_proxy(options->proxies.trusted, &(struct skein_endpoint){0}) < 0)
        return "`proxies.trusted` must list addresses or networks, such as \"10.0.0.0/8, ::1\"";
    for (uint32_t i = 0; options->client && i < options->client->backend_count; i++)
        if (!http_backend_parse(options->client->backends[i], &backend))
            return "each of the proxy's backends must be HOST:PORT or unix:PATH";
    return NULL;
}

static const char *
fault_of_extras(const struct skein_http_proxy_extras *extras)
{
    if (extras->struct_bytes != sizeof(*extras) && extras->struct_bytes != EXTRAS_BYTES_MIN)
        return "the proxy's extras must begin as SKEIN_HTTP_PROXY_EXTRAS_INIT";
    const char *list = extras->trusted_headers;
    while (list && *(list += strspn(list, ", \t"))) {
        char name[64] = "";
        size_t bytes = strcspn(list, ", \t");
        for (size_t i = 0; bytes < sizeof(name) && i < bytes; i++)
            name[i] = http_token_chars[(uint8_t)list[i]];
        list += bytes + strspn(list + bytes, " \t");
        if (strlen(name) != bytes || (*list && *list != ','))
            return "`trusted_headers` must be names of headers, separated by commas";
        if (proxy_sets_itself(name))
            return "`trusted_headers` must not name a header that the proxy sets itself, such as "
                   "Forwarded, X-Forwarded-For, X-Forwarded-Proto or Host";
    }
    return NULL;
}

static bool
is_usual_breaker(const struct skein_breaker_options *own)
{
    static const struct skein_breaker_options usual = SKEIN_BREAKER_OPTIONS_INIT;
    return own->window_ns == usual.window_ns && own->call_count_min == usual.call_count_min &&
           own->failure_per_mille == usual.failure_per_mille && own->open_ns == usual.open_ns &&
           own->open_ns_max == usual.open_ns_max && own->probe_count == usual.probe_count &&
           own->failure_run == usual.failure_run;
}

/* The default limit is higher than a client's, because each download, long poll and event stream
 * holds a connection and would keep other requests waiting. */
static uint32_t
conn_count_max_of(const struct skein_http_client_options *client,
                  const struct skein_http_proxy_extras *extras)
{
    static const struct skein_pool_options usual = SKEIN_POOL_OPTIONS_INIT;
    if (extras->conn_count_max > 0)
        return extras->conn_count_max;
    if (!client || client->pool.conn_count_max == 0)
        return CONNECTION_COUNT_MAX;
    /* In a sparse struct (base/options.h), only the program can have put the usual number. */
    bool is_sparse = !client->pool.name || client->pool.target_count_max == 0;
    if (!is_sparse && client->pool.conn_count_max == usual.conn_count_max)
        return CONNECTION_COUNT_MAX;
    return client->pool.conn_count_max;
}

int
skein_http_proxy_open(struct skein_http_proxy **out_proxy,
                      const struct skein_http_proxy_options *options, char out_why[SKEIN_WHY_BYTES])
{
    return skein_http_proxy_open_with(out_proxy, options, NULL, out_why);
}

int
skein_http_proxy_open_with(struct skein_http_proxy **out_proxy,
                           const struct skein_http_proxy_options *options,
                           const struct skein_http_proxy_extras *extras,
                           char out_why[SKEIN_WHY_BYTES])
{
    static const struct skein_http_proxy_extras no_extras = SKEIN_HTTP_PROXY_EXTRAS_INIT;
    struct http_url url;
    if (!extras)
        extras = &no_extras;
    const char *fault = fault_of(options, &url);
    if (!fault)
        fault = fault_of_extras(extras);
    if (fault) {
        if (out_why)
            snprintf(out_why, SKEIN_WHY_BYTES, "%s", fault);
        return -SKEIN_EINVALID;
    }
    struct skein_http_proxy *proxy = mem_zalloc(sizeof(*proxy));
    OBJECT_OPEN(proxy);
    proxy->options = *options;
    memcpy(&proxy->extras, extras, extras->struct_bytes);
    proxy->has_extras = extras != &no_extras;
    proxy->has_path = url.target_bytes > 0;
    if (options->idle_ns == 0)
        proxy->options.idle_ns = IDLE_NS;
    if (options->timeout_ns == 0)
        proxy->options.timeout_ns = options->grpc ? proxy->options.idle_ns : TIMEOUT_NS;
    proxy->client = http_client_options_complete(options->client);
    proxy->extras.fail_fast |= !is_usual_breaker(&proxy->client.pool.breaker);
    proxy->client.pool.conn_count_max = conn_count_max_of(options->client, &proxy->extras);
    if (!options->client)
        proxy->client.pool.name = "proxy";
    if (options->grpc)
        proxy->client.protocol = SKEIN_HTTP_2;
    proxy->client.redirect_count_max = 0;
    proxy->client.decompress = false;
    proxy->client.user_agent = "";
    proxy->client.body_bytes_max = UINT64_MAX;
    *out_proxy = proxy;
    return 0;
}

void
skein_http_proxy_close(struct skein_http_proxy *proxy)
{
    OBJECT_CHECK_OR_NULL(proxy);
    if (!proxy)
        return;
    OBJECT_CLOSE(proxy);
    mem_free(proxy);
}

static struct skein_http_client *
find_client(const struct http_front *front, const struct skein_http_proxy *proxy)
{
    for (const struct http_proxy_client *entry = front->proxy_clients; entry; entry = entry->next)
        if (entry->proxy == proxy)
            return entry->client;
    return NULL;
}

int
proxy_client(struct skein_http_exchange *x, const struct skein_http_proxy *proxy,
             struct skein_http_client **out_client, char out_why[SKEIN_WHY_BYTES])
{
    struct http_front *front = x->front;
    struct skein_http_client *opened;
    if ((*out_client = find_client(front, proxy)))
        return 0;
    int rc = skein_http_client_open_why(&opened, &proxy->client, out_why);
    if (rc < 0)
        return rc;
    /* Reading certificates suspends, so another request may have opened a client meanwhile. */
    if ((*out_client = find_client(front, proxy))) {
        skein_http_client_close(opened);
        return 0;
    }
    /* The client serves all requests, so it must not inherit the first request's scheduling
     * group. */
    opened->group = skein_group_preset(SKEIN_PRIORITY_NORMAL);
    opened->is_patient = !proxy->extras.fail_fast;
    struct http_proxy_client *entry = mem_alloc(sizeof(*entry));
    *entry = (struct http_proxy_client){front->proxy_clients, proxy, opened};
    front->proxy_clients = entry;
    *out_client = opened;
    return 0;
}
