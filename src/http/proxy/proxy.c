/* SPDX-License-Identifier: Apache-2.0 */
/* A reverse proxy's options, and its client on each shard. */
#include "http/proxy/proxy.h"

#include <stdio.h>

#include "base/mem.h"
#include "base/options.h"
#include "base/usage.h"
#include "http/client/client.h"
#include "http/form/remote.h"
#include "http/front/front.h"
#include "skein/group.h"

#define TIMEOUT_NS (60 * SECOND_NS)
#define IDLE_NS (3600 * SECOND_NS)
/* Each download, long poll and event stream holds a connection, so the limit equals a shard's
 * default fiber limit. It can be this high because the server already limits the requests. */
#define CONNECTION_COUNT_MAX 65536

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
fault_of_headers(const char *list)
{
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

int
skein_http_proxy_open(struct skein_http_proxy **out_proxy,
                      const struct skein_http_proxy_options *options,
                      char out_why[SKEIN_WHY_BYTES_MAX])
{
    OPTIONS_CHECK(http_proxy_options, options, out_why);
    struct http_url url;
    const char *fault = fault_of(options, &url);
    if (!fault)
        fault = fault_of_headers(options->trusted_headers);
    if (fault) {
        if (out_why)
            snprintf(out_why, SKEIN_WHY_BYTES_MAX, "%s", fault);
        return -SKEIN_EINVALID;
    }
    struct skein_http_proxy *proxy = mem_zalloc(sizeof(*proxy));
    OBJECT_OPEN(proxy);
    proxy->options = *options;
    proxy->has_path = url.target_bytes > 0;
    if (options->idle_ns == 0)
        proxy->options.idle_ns = IDLE_NS;
    if (options->timeout_ns == 0)
        proxy->options.timeout_ns = options->grpc ? proxy->options.idle_ns : TIMEOUT_NS;
    proxy->client = http_client_options_complete(options->client);
    if (options->conn_count_max > 0)
        proxy->client.pool.conn_count_max = options->conn_count_max;
    else if (!options->client || options->client->pool.conn_count_max == 0)
        proxy->client.pool.conn_count_max = CONNECTION_COUNT_MAX;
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
             struct skein_http_client **out_client, char out_why[SKEIN_WHY_BYTES_MAX])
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
    opened->is_patient = !proxy->options.fail_fast;
    struct http_proxy_client *entry = mem_alloc(sizeof(*entry));
    *entry = (struct http_proxy_client){front->proxy_clients, proxy, opened};
    front->proxy_clients = entry;
    *out_client = opened;
    return 0;
}
