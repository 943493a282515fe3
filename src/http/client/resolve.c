/* SPDX-License-Identifier: Apache-2.0 */
/* From host names to the targets of an origin's pool. */
#include <stdio.h>

#include "base/mem.h"
#include "http/client/client.h"
#include "skein/dns.h"
#include "skein/timer.h"

/* The least time between two lookups, also after a failure. */
#define REFRESH_NS_MIN SECOND_NS
/* The longest that a request waits for new addresses while there are old ones. */
#define REFRESH_WAIT_NS (SECOND_NS / 4)

static void
set_host(struct http_backend *backend, const char *host, uint16_t port)
{
    char text[HTTP_AUTHORITY_BYTES + 2], why[128];
    snprintf(text, sizeof(text), strchr(host, ':') ? "[%s]:%u" : "%s:%u", host, (unsigned)port);
    *backend = (struct http_backend){.endpoint.addr.port = port};
    if (skein_net_parse(text, &backend->endpoint, why) < 0)
        memcpy(backend->host, host, strlen(host) + 1);
}

bool
http_backend_parse(const char *text, struct http_backend *out_backend)
{
    char url_text[HTTP_AUTHORITY_BYTES + 8], why[128];
    struct http_url url;
    *out_backend = (struct http_backend){0};
    if (skein_net_parse(text, &out_backend->endpoint, why) == 0)
        return true;
    if (strlen(text) >= HTTP_AUTHORITY_BYTES || !strchr(text, ':'))
        return false;
    snprintf(url_text, sizeof(url_text), "http://%s", text);
    if (!http_url_parse(url_text, &url) || url.target[0])
        return false;
    set_host(out_backend, url.host, url.port);
    return true;
}

static int
open_dns(void *arg)
{
    static const struct skein_dns_options options = SKEIN_DNS_OPTIONS_INIT;
    struct skein_http_client *client = arg;
    return client->dns ? 0 : skein_dns_open_why(&client->dns, &options, NULL);
}

struct found {
    struct http_target *targets;
    uint32_t count, count_max;
    uint64_t ttl_ns;
};

static struct http_target *
find(struct http_target *targets, uint32_t count, const struct skein_endpoint *endpoint)
{
    for (uint32_t i = 0; i < count; i++) {
        const struct skein_endpoint *other = &targets[i].endpoint;
        if (other->is_unix == endpoint->is_unix &&
            (other->is_unix ? strcmp(other->unix_addr.path, endpoint->unix_addr.path) == 0
                            : other->addr.port == endpoint->addr.port &&
                                  memcmp(other->addr.ip, endpoint->addr.ip, 16) == 0))
            return &targets[i];
    }
    return NULL;
}

static void
note(struct found *found, const struct skein_endpoint *endpoint)
{
    if (found->count < found->count_max && !find(found->targets, found->count, endpoint))
        found->targets[found->count++].endpoint = *endpoint;
}

static int
look_up(struct skein_http_client *client, const struct http_backend *backend, struct found *found,
        uint64_t deadline_ns)
{
    struct skein_dns_addresses addresses;
    if (!backend->host[0]) {
        note(found, &backend->endpoint);
        return 0;
    }
    int rc = skein_once_run(&client->dns_opened, open_dns, client, deadline_ns);
    if (rc == 0)
        rc = skein_dns_lookup(client->dns, backend->host, SKEIN_DNS_ANY, &addresses, deadline_ns);
    found->ttl_ns = rc != 0 ? 0 : http_min(found->ttl_ns, addresses.ttl_ns);
    for (uint32_t i = 0; rc == 0 && i < addresses.count; i++) {
        struct skein_endpoint endpoint = {.addr = addresses.list[i]};
        endpoint.addr.port = backend->endpoint.addr.port;
        note(found, &endpoint);
    }
    return rc;
}

/* A target that stays keeps its connections and its circuit breaker. */
static void
replace_targets(struct http_origin *origin, struct found *found)
{
    for (uint32_t i = 0; i < origin->target_count; i++) {
        if (find(found->targets, found->count, &origin->targets[i].endpoint))
            continue;
        http_sessions_retire(&origin->sessions, origin->targets[i].id);
        (void)!skein_pool_remove(origin->pool, origin->targets[i].id);
    }
    for (uint32_t i = 0; i < found->count; i++) {
        struct http_target *target = &found->targets[i];
        struct http_target *known = find(origin->targets, origin->target_count, &target->endpoint);
        target->id.value = known ? known->id.value : ++origin->last_id;
        target->ungreeted_at = known ? known->ungreeted_at : 0;
        int rc = known ? 0 : skein_pool_add(origin->pool, target->id, &target->endpoint, 1);
        skein_assert(rc == 0);
    }
    struct http_target *old = origin->targets;
    origin->targets = found->targets;
    origin->target_count = found->count;
    found->targets = old;
}

static int
resolve(struct http_origin *origin, uint64_t deadline_ns)
{
    struct skein_http_client *client = origin->client;
    struct found found = {.count_max = client->options.pool.target_count_max,
                          .ttl_ns = SKEIN_NEVER};
    found.targets = mem_alloc(found.count_max * sizeof(found.targets[0]));
    int failure = 0;
    if (client->options.backend_count == 0) {
        struct http_backend own;
        if (origin->proxy)
            set_host(&own, origin->proxy->url.host, origin->proxy->url.port);
        else
            set_host(&own, origin->host, origin->port);
        failure = look_up(client, &own, &found, deadline_ns);
    }
    for (uint32_t i = 0; i < client->options.backend_count; i++) {
        int rc = look_up(client, &client->backends[i], &found, deadline_ns);
        failure = rc < 0 ? rc : failure;
    }
    /* While name servers are in trouble, the addresses that worked are the best guess. */
    if (found.count > 0 && (failure == 0 || failure == -SKEIN_ENOTFOUND || !origin->target_count))
        replace_targets(origin, &found);
    mem_free(found.targets);
    if (origin->target_count == 0) {
        failure = failure < 0 ? failure : -SKEIN_ENOTFOUND;
        return http_origin_fail(origin, failure, "the %s cannot be resolved: %s",
                                origin->proxy ? "proxy's name" : "name",
                                failure == -SKEIN_ENOTFOUND ? "there is no such host"
                                                            : skein_dns_error_text(failure));
    }
    origin->resolved_until_ns =
        skein_deadline_in(found.ttl_ns > REFRESH_NS_MIN ? found.ttl_ns : REFRESH_NS_MIN);
    return 0;
}

static void
refresh_main(void *arg)
{
    struct http_origin *origin = arg;
    (void)resolve(origin, SKEIN_NEVER);
    skein_wake_all(&origin->refreshed);
}

/* A silent name server must not cost a request its deadline. */
static void
refresh(struct http_origin *origin, uint64_t deadline_ns)
{
    uint64_t now_ns = skein_now_ns();
    deadline_ns = skein_deadline_nearest(deadline_ns);
    if (origin->refresher.live_count > 0 || deadline_ns <= now_ns ||
        skein_spawn(&origin->refresher, "http-resolve", refresh_main, origin, SKEIN_STACK_SMALL) <
            0)
        return;
    (void)!skein_wait(&origin->refreshed,
                      now_ns + http_min(REFRESH_WAIT_NS, (deadline_ns - now_ns) / 2));
}

int
http_origin_resolve(struct http_origin *origin, uint64_t deadline_ns)
{
    if (!origin->pool || skein_coarse_now_ns() < origin->resolved_until_ns)
        return 0;
    if (origin->target_count > 0) {
        refresh(origin, deadline_ns);
        return 0;
    }
    int rc = skein_mutex_lock(&origin->resolving, deadline_ns);
    if (rc < 0)
        return rc;
    if (origin->target_count == 0)
        rc = resolve(origin, deadline_ns);
    skein_mutex_unlock(&origin->resolving);
    return rc;
}
