/* SPDX-License-Identifier: Apache-2.0 */
/*
 * From host names to the targets of an origin's pool. Only the resolver decides how long an answer
 * is valid: while there are requests, the origin asks it again every second. Each name and family
 * is looked up in a fiber of its own, so that a lookup outlives an impatient request, and one that
 * fails or hangs delays no other. An answer replaces the targets of its name and family, even if it
 * has no address. While the name servers fail, the resolver repeats their last answer.
 */
#include <stdio.h>

#include "base/mem.h"
#include "base/text/host_port.h"
#include "core/fiber/fiber.h"
#include "http/client/client.h"
#include "net/dns/dns_internal.h"
#include "net/pool/pool_internal.h"
#include "skein/group.h"
#include "skein/timer.h"

/* The time between two lookups of one name and family. */
#define INTERVAL_NS SECOND_NS
/* The most that it grows to for a family in which the name has no address. */
#define ABSENT_INTERVAL_NS_MAX (30 * SECOND_NS)
/* How long requests wait for a lookup while there are targets. The longer it is overdue, the less
 * the old addresses deserve trust. The upper limit is about that of RFC 8767. */
#define WAIT_NS_MIN (SECOND_NS / 4)
#define WAIT_NS_MAX (2 * SECOND_NS)

/* One family of one name. */
struct http_lookup {
    struct http_origin *origin;
    struct http_lookup *sibling; /* the other family */
    char host[HTTP_HOST_BYTES];
    uint16_t port;
    enum skein_dns_family family;
    struct skein_dns_addresses in_use;
    int result;
    uint64_t ended_at; /* the origin's `ended_count` after it last ended; 0 if it never has */
    uint64_t ended_ns;
    bool is_running;
    uint64_t awaited_until_ns, hurry_ns; /* while it runs */
};

static void
set_host(struct http_backend *backend, const char *host, uint16_t port)
{
    char text[HTTP_AUTHORITY_BYTES + 2], why[128];
    host_port_join(text, sizeof(text), host, port);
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

/* ---- targets ---- */

struct found {
    struct http_target *targets;
    uint32_t count, count_max;
};

static struct http_target *
find(struct http_target *targets, uint32_t count, const struct skein_endpoint *endpoint)
{
    for (uint32_t i = 0; i < count; i++)
        if (pool_endpoints_equal(&targets[i].endpoint, endpoint))
            return &targets[i];
    return NULL;
}

/* A target that stays keeps its id, and so its connections and its circuit breaker. */
static void
note(struct http_origin *origin, struct found *found, const struct skein_endpoint *endpoint)
{
    if (found->count == found->count_max || find(found->targets, found->count, endpoint))
        return;
    const struct http_target *known = find(origin->targets, origin->target_count, endpoint);
    found->targets[found->count++] =
        known ? *known : (struct http_target){{++origin->last_id}, *endpoint};
}

static uint32_t
backend_count(const struct http_origin *origin)
{
    return origin->client->options.backend_count ? origin->client->options.backend_count : 1;
}

static void
read_backend(const struct http_origin *origin, uint32_t index, struct http_backend *out_backend)
{
    if (origin->client->options.backend_count > 0)
        *out_backend = origin->client->backends[index];
    else if (origin->proxy)
        set_host(out_backend, origin->proxy->url.host, origin->proxy->url.port);
    else
        set_host(out_backend, origin->host, origin->port);
}

static void
replace_targets(struct http_origin *origin)
{
    struct found found = {.count_max = origin->client->options.pool.target_count_max};
    found.targets = mem_alloc(found.count_max * sizeof(found.targets[0]));
    for (uint32_t i = 0; i < backend_count(origin); i++) {
        struct http_backend backend;
        read_backend(origin, i, &backend);
        if (!backend.host[0])
            note(origin, &found, &backend.endpoint);
    }
    for (uint32_t i = 0; i < origin->names.lookup_count; i++) {
        const struct http_lookup *lookup = &origin->names.lookups[i];
        for (uint32_t k = 0; k < lookup->in_use.count; k++) {
            struct skein_endpoint endpoint = {.addr = lookup->in_use.list[k]};
            endpoint.addr.port = lookup->port;
            note(origin, &found, &endpoint);
        }
    }
    struct skein_pool_target *list = mem_alloc(found.count * sizeof(list[0]));
    origin->h1_count = 0;
    for (uint32_t i = 0; i < found.count; i++) {
        list[i] = (struct skein_pool_target){found.targets[i].id, found.targets[i].endpoint, 1};
        origin->h1_count += found.targets[i].speaks_h1;
    }
    int rc = skein_pool_replace(origin->pool, list, found.count);
    skein_assert(rc == 0);
    mem_free(list);
    mem_free(origin->targets);
    origin->targets = found.targets;
    origin->target_count = found.count;
    origin->names.change_count++;
}

/* ---- lookups ---- */

/* Name servers rotate their records, so the order does not count. */
static bool
includes(const struct skein_dns_addresses *all, const struct skein_dns_addresses *some)
{
    for (uint32_t i = 0; i < some->count; i++) {
        uint32_t k = 0;
        while (k < all->count && memcmp(all->list[k].ip, some->list[i].ip, 16) != 0)
            k++;
        if (k == all->count)
            return false;
    }
    return true;
}

/* A negative answer often may not be cached. While the other family has addresses, it is therefore
 * taken to last as long as they do. */
static uint64_t
due_ns(const struct http_lookup *lookup)
{
    const struct skein_dns_addresses *others = &lookup->sibling->in_use;
    if (lookup->ended_at == 0)
        return 0;
    if (lookup->result == -SKEIN_ENOTFOUND && others->count > 0 && others->ttl_ns > INTERVAL_NS)
        return lookup->ended_ns + http_min(others->ttl_ns, ABSENT_INTERVAL_NS_MAX);
    return lookup->ended_ns + INTERVAL_NS;
}

/* Sums the lookups up, so that most requests need not look at them. */
static void
schedule(struct http_names *names)
{
    names->due_ns = SKEIN_NEVER;
    names->awaited_until_ns = 0;
    for (uint32_t i = 0; i < names->lookup_count; i++) {
        const struct http_lookup *lookup = &names->lookups[i];
        if (!lookup->is_running)
            names->due_ns = http_min(names->due_ns, due_ns(lookup));
        else if (lookup->awaited_until_ns > names->awaited_until_ns)
            names->awaited_until_ns = lookup->awaited_until_ns;
    }
}

/* The other family may be the one that works, so requests give it a moment after a name's first
 * addresses. They wait only briefly for IPv6, because some name servers never answer for it. */
static void
await_sibling(struct http_lookup *lookup)
{
    uint64_t wait_ns = lookup->family == SKEIN_DNS_V4 ? WAIT_NS_MIN : WAIT_NS_MAX;
    if (lookup->sibling->is_running && lookup->sibling->in_use.count == 0)
        lookup->sibling->awaited_until_ns = skein_deadline_in(wait_ns);
}

static void
end_lookup(struct http_lookup *lookup, int rc, const struct skein_dns_addresses *found)
{
    struct http_names *names = &lookup->origin->names;
    lookup->is_running = false;
    lookup->result = rc;
    lookup->ended_at = ++names->ended_count;
    lookup->ended_ns = skein_now_ns();
    if (rc == 0 && lookup->in_use.count == 0)
        await_sibling(lookup);
    if (rc == 0 || rc == -SKEIN_ENOTFOUND) {
        bool is_same = includes(&lookup->in_use, found) && includes(found, &lookup->in_use);
        lookup->in_use = *found;
        if (!is_same)
            replace_targets(lookup->origin);
    }
    schedule(names);
    skein_wake_all(&names->ended);
}

/* A deadline makes the resolver pass over a silent name server early, so the first try has one. If
 * the resolver has no answer at all, the pool keeps its targets. */
static void
lookup_main(void *arg)
{
    struct http_lookup *lookup = arg;
    struct skein_http_client *client = lookup->origin->client;
    struct skein_dns_addresses found = {.count = 0};
    int rc = skein_once_run(&client->dns_opened, open_dns, client, SKEIN_NEVER);
    if (rc == 0) {
        rc =
            dns_lookup_to_dial(client->dns, lookup->host, lookup->family, &found, lookup->hurry_ns);
        if ((rc == -SKEIN_ETIMEDOUT || rc == -SKEIN_EBUSY) && skein_now_ns() >= lookup->hurry_ns)
            rc = dns_lookup_to_dial(client->dns, lookup->host, lookup->family, &found, SKEIN_NEVER);
    }
    end_lookup(lookup, rc, &found);
}

/* How long requests wait for a lookup that begins now, although the origin has targets. */
static uint64_t
wait_ns_of(const struct http_lookup *lookup, uint64_t now_ns)
{
    if (lookup->ended_at == 0)
        return WAIT_NS_MAX;
    if (lookup->in_use.count == 0)
        return 0;
    if (lookup->result < 0 || lookup->in_use.is_incomplete || now_ns < due_ns(lookup) + WAIT_NS_MIN)
        return WAIT_NS_MIN;
    return http_min(now_ns - due_ns(lookup), WAIT_NS_MAX);
}

static void
begin_lookup(struct http_lookup *lookup, uint64_t now_ns, uint64_t deadline_ns)
{
    struct http_origin *origin = lookup->origin;
    lookup->is_running = true;
    lookup->awaited_until_ns = now_ns + wait_ns_of(lookup, now_ns);
    lookup->hurry_ns = origin->target_count > 0 ? now_ns + WAIT_NS_MAX : deadline_ns;
    int rc = skein_spawn_in(fiber_home_group(origin->client->group), &origin->names.fibers,
                            "http-resolve", lookup_main, lookup, SKEIN_STACK_SMALL);
    if (rc < 0)
        end_lookup(lookup, rc, NULL);
}

static void
set_up(struct http_origin *origin)
{
    struct http_names *names = &origin->names;
    names->lookups = mem_zalloc(2 * (size_t)backend_count(origin) * sizeof(names->lookups[0]));
    for (uint32_t i = 0; i < backend_count(origin); i++) {
        struct http_backend backend;
        read_backend(origin, i, &backend);
        if (!backend.host[0])
            continue;
        struct http_lookup *pair = &names->lookups[names->lookup_count];
        names->lookup_count += 2;
        for (int k = 0; k < 2; k++) {
            pair[k] = (struct http_lookup){.origin = origin,
                                           .sibling = &pair[1 - k],
                                           .port = backend.endpoint.addr.port,
                                           .family = k == 0 ? SKEIN_DNS_V6 : SKEIN_DNS_V4};
            memcpy(pair[k].host, backend.host, strlen(backend.host) + 1);
        }
    }
    replace_targets(origin);
}

void
http_names_init(struct http_names *names)
{
    *names = (struct http_names){0};
    skein_scope_init(&names->fibers);
    skein_waitq_init(&names->ended);
}

void
http_names_close(struct http_names *names)
{
    skein_scope_cancel(&names->fibers);
    skein_scope_join(&names->fibers);
    mem_free(names->lookups);
}

/* ---- requests ---- */

static int
fail(struct http_origin *origin, int rc)
{
    return http_origin_fail(
        origin, rc, "the %s cannot be resolved: %s", origin->proxy ? "proxy's name" : "name",
        rc == -SKEIN_ENOTFOUND ? "there is no such host" : skein_dns_error_text(rc));
}

/* For an origin without targets. Begins the lookups that have not ended since @ended_count. Returns
 * 0 if there are any, or else why none has found an address. */
static int
look_further(struct http_origin *origin, uint64_t ended_count, uint64_t deadline_ns)
{
    struct http_names *names = &origin->names;
    int failure = -SKEIN_ENOTFOUND;
    bool is_open = false;
    for (uint32_t i = 0; i < names->lookup_count; i++) {
        struct http_lookup *lookup = &names->lookups[i];
        if (lookup->ended_at <= ended_count && !lookup->is_running)
            begin_lookup(lookup, skein_now_ns(), deadline_ns);
        if (lookup->ended_at <= ended_count)
            is_open = true;
        else if (lookup->result < 0 && lookup->result != -SKEIN_ENOTFOUND)
            failure = lookup->result;
    }
    schedule(names);
    return is_open ? 0 : failure;
}

static int
resolve(struct http_origin *origin, uint64_t deadline_ns)
{
    struct http_names *names = &origin->names;
    uint64_t now_ns = skein_now_ns(), ended_count = names->ended_count;
    if (!names->lookups)
        set_up(origin);
    for (uint32_t i = 0; i < names->lookup_count; i++)
        if (!names->lookups[i].is_running && due_ns(&names->lookups[i]) <= now_ns)
            begin_lookup(&names->lookups[i], now_ns, deadline_ns);
    schedule(names);
    /* A silent name server must not cost a request its deadline while there are targets. */
    uint64_t halfway_ns = deadline_ns > now_ns ? now_ns + (deadline_ns - now_ns) / 2 : now_ns;
    for (;;) {
        uint64_t until_ns = http_min(names->awaited_until_ns, halfway_ns);
        if (origin->target_count > 0 && skein_now_ns() >= until_ns)
            return 0;
        if (origin->target_count == 0) {
            int rc = look_further(origin, ended_count, deadline_ns);
            if (rc == 0 && skein_now_ns() >= deadline_ns)
                rc = -SKEIN_ETIMEDOUT;
            if (rc < 0)
                return fail(origin, rc);
            until_ns = deadline_ns;
        }
        if (skein_wait(&names->ended, until_ns) == -SKEIN_ECANCELED)
            return -SKEIN_ECANCELED;
    }
}

int
http_origin_resolve(struct http_origin *origin, uint64_t deadline_ns)
{
    const struct http_names *names = &origin->names;
    uint64_t now_ns = skein_coarse_now_ns();
    if (!origin->pool ||
        (origin->target_count > 0 && now_ns < names->due_ns && now_ns >= names->awaited_until_ns))
        return 0;
    return resolve(origin, skein_deadline_nearest(deadline_ns));
}
