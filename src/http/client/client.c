/* SPDX-License-Identifier: Apache-2.0 */
/* A client's options, its TLS contexts and its table of origins. */
#include "http/client/client.h"

#include <errno.h>
#include <stdio.h>

#include "base/list.h"
#include "base/mem.h"
#include "base/options.h"
#include "core/fiber/fiber.h"
#include "core/owner.h"
#include "core/why.h"
#include "http/h2/h2.h"
#include "net/pool/options.h"
#include "skein/dns.h"
#include "skein/log.h"
#include "skein/tls.h"
#include "skein/version.h"

static int
open_context(struct skein_tls **out_tls, struct skein_tls_options options,
             enum skein_http_protocol protocol, char out_why[SKEIN_WHY_BYTES_MAX])
{
    static const char *const protocols[] = {"h2", "http/1.1"};
    char why[SKEIN_WHY_BYTES_MAX] = "";
    options.protocols = protocol == SKEIN_HTTP_1 ? protocols + 1 : protocols;
    options.protocol_count = protocol == SKEIN_HTTP_AUTO ? 2 : 1;
    int rc = *out_tls ? 0 : skein_tls_open_why(out_tls, &options, why);
    if (rc < 0)
        skein_log(SKEIN_LOG_ERROR, "http", "cannot set up TLS", "error=\"%s\"", why);
    return rc < 0 ? why_fail(out_why, rc, "%s", why) : 0;
}

struct tls_opening {
    struct skein_http_client *client;
    char *out_why;
};

static int
open_tls(void *arg)
{
    const struct tls_opening *opening = arg;
    struct skein_http_client *client = opening->client;
    struct skein_tls_options options = SKEIN_TLS_OPTIONS_INIT;
    if (client->options.tls)
        options = *client->options.tls;
    /* Much of the public web has nothing newer than TLS 1.2. Raw keys exist only in TLS 1.3. */
    options.allow_tls12 = !client->options.require_tls13 && !options.key;
    int rc = open_context(&client->tls_h1, options, SKEIN_HTTP_1, opening->out_why);
    if (rc == 0 && client->options.protocol != SKEIN_HTTP_1)
        rc = open_context(&client->tls, options, client->options.protocol, opening->out_why);
    return rc;
}

static int
open_tls_once(struct skein_http_client *client, char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct tls_opening opening = {client, out_why};
    return skein_once_run(&client->tls_opened, open_tls, &opening, SKEIN_NEVER);
}

int
http_client_tls(struct http_origin *origin, struct skein_tls **out_tls)
{
    struct skein_http_client *client = origin->client;
    int rc = open_tls_once(client, NULL);
    *out_tls = origin->h1_only ? client->tls_h1 : client->tls;
    return rc;
}

static const char *
fault_of(const struct skein_http_client_options *options)
{
    const char *agent = options->user_agent;
    if (options->protocol > SKEIN_HTTP_2)
        return "protocol is not a value of enum skein_http_protocol";
    if (options->head_bytes_max < 256 || options->head_bytes_max > 1 << 20)
        return "head_bytes_max is 256 to 1048576";
    if (options->backend_count > options->pool.target_count_max)
        return "backend_count exceeds pool.target_count_max";
    if (agent && http_value_span(agent, strlen(agent)) != strlen(agent))
        return "user_agent has a control character";
    return pool_options_fault(&options->pool);
}

struct skein_http_client_options
http_client_options_complete(const struct skein_http_client_options *options)
{
    static const struct skein_http_client_options usual = SKEIN_HTTP_CLIENT_OPTIONS_INIT;
    struct skein_http_client_options own = options ? *options : usual;
    if (!own.origin_count_max) { /* sparse */
        OPTION_DEFAULT(redirect_count_max);
        OPTION_DEFAULT(body_bytes_max);
    }
    OPTION_DEFAULT(origin_count_max);
    OPTION_DEFAULT(head_bytes_max);
    own.pool = pool_options_complete(&own.pool);
    return own;
}

int
skein_http_client_open_why(struct skein_http_client **out_client,
                           const struct skein_http_client_options *options,
                           char out_why[SKEIN_WHY_BYTES_MAX])
{
    OPTIONS_CHECK(http_client_options, options, out_why);
    const struct skein_http_client_options own = http_client_options_complete(options);
    options = &own;
    OBJECT_CHECK_OR_NULL(options->dns);
    const char *fault = fault_of(options);
    if (fault)
        return why_fail(out_why, -SKEIN_EINVALID, "%s", fault);
    if (options->protocol == SKEIN_HTTP_2 && !h2_available)
        return why_fail_code(out_why, -EOPNOTSUPP, "cannot open the HTTP client");
    struct skein_http_client *client = mem_zalloc(sizeof(*client));
    OBJECT_OPEN(client);
    client->options = *options;
    if (!h2_available)
        client->options.protocol = SKEIN_HTTP_1;
    client->shard = skein_shard_current();
    client->group = fiber_current_group();
    owner_hold_acquire(&client->hold, "skein_http_client_close");
    client->dns = options->dns;
    skein_budget_init(&client->budget, NULL, UINT64_MAX);
    skein_once_init(&client->tls_opened);
    skein_once_init(&client->dns_opened);
    list_init(&client->origins);
    client->backends = mem_alloc(options->backend_count * sizeof(client->backends[0]));
    const char *agent = options->user_agent ? options->user_agent : "skein/" SKEIN_VERSION_STRING;
    client->user_agent = agent[0] ? mem_strdup(agent) : NULL;
    bool direct = options->backend_count > 0 || options->connect;
    int rc = direct ? 0 : http_proxies_init(&client->proxies, options);
    if (rc < 0)
        why_fail(out_why, rc,
                 "a proxy, in the options or the environment, must be "
                 "http://[USER:PASSWORD@]HOST[:PORT]");
    for (uint32_t i = 0; i < options->backend_count; i++)
        if (!http_backend_parse(options->backends[i], &client->backends[i]))
            rc = why_fail(out_why, -SKEIN_EINVALID,
                          "a backend must be HOST:PORT or unix:PATH, not \"%.100s\"",
                          options->backends[i]);
    /* The caller's TLS options are only borrowed for this call. */
    if (rc == 0 && options->tls)
        rc = open_tls_once(client, out_why);
    if (rc < 0) {
        skein_http_client_close(client);
        return rc;
    }
    *out_client = client;
    return 0;
}

static void
origin_close(struct http_origin *origin)
{
    skein_assert(origin->use_count == 0);
    list_remove(&origin->link);
    origin->client->origin_count--;
    skein_shield(true);
    http_names_close(&origin->names);
    http_sessions_close(&origin->sessions);
    skein_pool_close(origin->pool);
    skein_stream_close(origin->spare);
    skein_shield(false);
    mem_free(origin->targets);
    mem_free(origin);
}

void
skein_http_client_close(struct skein_http_client *client)
{
    OBJECT_CHECK_OR_NULL(client);
    if (!client)
        return;
    OWNER_CHECK(client->shard);
    list_for_each (link, &client->origins)
        USAGE_REQUIRE(LIST_ENTRY(link, struct http_origin, link)->use_count == 0,
                      "a request is still open; join the fibers that use the client or its RPC "
                      "channel, and call skein_http_close or skein_rpc_close first");
    while (!list_is_empty(&client->origins))
        origin_close(LIST_ENTRY(client->origins.next, struct http_origin, link));
    if (!client->options.dns)
        skein_dns_close(client->dns);
    owner_hold_release(&client->hold);
    skein_tls_close(client->tls);
    skein_tls_close(client->tls_h1);
    skein_budget_deinit(&client->budget);
    http_proxies_deinit(&client->proxies);
    mem_free(client->user_agent);
    mem_free(client->backends);
    OBJECT_CLOSE(client);
    mem_free(client);
}

static int
origin_open(struct skein_http_client *client, const struct http_url *url, bool h1_only,
            bool upgrade, struct http_origin **out_origin)
{
    struct http_origin *origin = mem_zalloc(sizeof(*origin));
    origin->client = client;
    origin->secure = url->secure;
    origin->h1_only = h1_only;
    origin->speaks_h1 = h1_only;
    origin->upgrades = upgrade;
    origin->proxy = http_proxies_choose(&client->proxies, url);
    origin->port = url->port;
    memcpy(origin->host, url->host, strlen(url->host) + 1);
    snprintf(origin->name, sizeof(origin->name), "%.40s/%s", client->options.pool.name,
             url->authority);
    http_names_init(&origin->names);
    http_sessions_init(&origin->sessions);
    int rc = skein_retry_init(&origin->retry, &client->options.pool.retry);
    if (rc == 0 && !client->options.connect) {
        /* The pool spawns a fiber that lives as long as the origin. */
        struct skein_group *own = skein_group_switch(fiber_home_group(client->group));
        rc = http_origin_open_pool(origin);
        skein_group_switch(own);
    }
    if (rc < 0) {
        mem_free(origin);
        return rc;
    }
    client->origin_count++;
    *out_origin = origin;
    return 0;
}

static void
close_unused_origin(struct skein_http_client *client)
{
    for (struct skein_list *link = client->origins.prev; link != &client->origins;
         link = link->prev) {
        struct http_origin *origin = LIST_ENTRY(link, struct http_origin, link);
        if (origin->use_count == 0) {
            origin_close(origin);
            return;
        }
    }
}

int
http_origin_acquire(struct skein_http_client *client, const struct http_url *url, bool upgrade,
                    struct http_origin **out_origin)
{
    const struct skein_http_client_options *options = &client->options;
    /* Without TLS there is nothing to negotiate with, except on a stream of the caller's. */
    bool h1_only = upgrade || options->protocol == SKEIN_HTTP_1 ||
                   (options->protocol == SKEIN_HTTP_AUTO && !url->secure && !options->connect);
    struct http_origin *origin = NULL;
    list_for_each (link, &client->origins) {
        struct http_origin *known = LIST_ENTRY(link, struct http_origin, link);
        if (known->port == url->port && known->secure == url->secure && known->h1_only == h1_only &&
            (!known->proxy || known->upgrades == upgrade) && http_same(known->host, url->host)) {
            origin = known;
            break;
        }
    }
    int rc = origin ? 0 : origin_open(client, url, h1_only, upgrade, &origin);
    if (rc < 0)
        return rc;
    list_remove(&origin->link);
    list_push_front(&client->origins, &origin->link);
    origin->use_count++;
    if (client->origin_count > options->origin_count_max)
        close_unused_origin(client);
    *out_origin = origin;
    return 0;
}
