/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/gossip/discovery/source.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/text/host_port.h"
#include "cluster/gossip/node/node.h"
#include "net/dns/dns_internal.h"

#define LOOKUP_NS (3 * SECOND_NS)
#define SPACE " \t\r\n"
#define FORMS "write seeds:HOST:PORT,HOST:PORT or dns:NAME[:PORT] or srv:NAME or mdns"

static size_t
trim(const char **text, size_t count)
{
    for (; count && strchr(SPACE, **text); count--)
        (*text)++;
    while (count && strchr(SPACE, (*text)[count - 1]))
        count--;
    return count;
}

/* HOST, HOST:PORT, [IPV6] or [IPV6]:PORT. Returns what is wrong, or NULL. */
static const char *
parse_place(const char *text, struct source_item *item)
{
    char checked[SKEIN_DNS_NAME_BYTES];
    struct in6_addr ip;
    struct host_port parts = host_port_split(text);
    bool fits = host_port_copy_host(text, item->host, sizeof item->host);
    if (parts.form == HOST_MALFORMED ||
        (parts.form == HOST_BRACKETED && inet_pton(AF_INET6, item->host, &ip) != 1))
        return "not an IPv6 address in brackets";
    if (parts.form == HOST_AMBIGUOUS || (parts.port_text.data && parts.port < 1))
        return "the port must be a number from 1 to 65535, and an IPv6 address needs brackets";
    if (parts.port_text.data)
        item->port = (uint16_t)parts.port;
    if (parts.form == HOST_PLAIN && (!fits || dns_name_check(item->host, checked) < 0))
        return "not a host name or an address";
    return item->kind == SOURCE_SRV && item->port ? "SRV records name the port themselves" : NULL;
}

static int
add_item(struct sources *sources, enum source_kind kind, const char *text, size_t count,
         char out_why[SKEIN_WHY_BYTES_MAX])
{
    char place[SKEIN_DNS_NAME_BYTES + 16];
    count = trim(&text, count);
    snprintf(place, sizeof place, "%.*s", (int)count, text);
    /* Only names of services begin with an underscore (RFC 2782). */
    struct source_item item = {.kind = kind == SOURCE_DNS && *place == '_' ? SOURCE_SRV : kind};
    const char *wrong = sources->count == SOURCE_ITEMS_MAX ? "more than 64 entries"
                        : count >= sizeof place            ? "too long for a host name"
                                                           : parse_place(place, &item);
    if (wrong)
        return cluster_explain(out_why, -SKEIN_EINVALID, "discover \"%.*s\": %s",
                               (int)(count < 80 ? count : 80), text, wrong);
    sources->items[sources->count++] = item;
    return 0;
}

static int
add_source(struct sources *sources, const char *text, size_t count,
           char out_why[SKEIN_WHY_BYTES_MAX])
{
    static const char *const prefixes[] = {
        [SOURCE_SEED] = "seeds:", [SOURCE_DNS] = "dns:", [SOURCE_SRV] = "srv:"};
    count = trim(&text, count);
    if (count == 4 && memcmp(text, "mdns", 4) == 0) {
        sources->mdns = true;
        return 0;
    }
    for (size_t kind = 0; kind < BASE_COUNT_OF(prefixes); kind++) {
        size_t at = strlen(prefixes[kind]);
        if (count <= at || memcmp(text, prefixes[kind], at) != 0)
            continue;
        int rc = 0;
        for (size_t length; rc == 0 && at < count; at += length + 1) {
            const char *comma = memchr(text + at, ',', count - at);
            length = comma ? (size_t)(comma - text) - at : count - at;
            rc = add_item(sources, (enum source_kind)kind, text + at, length, out_why);
        }
        return rc;
    }
    return count ? cluster_explain(out_why, -SKEIN_EINVALID, "discover \"%.*s\": " FORMS,
                                   (int)(count < 80 ? count : 80), text)
                 : 0;
}

int
sources_parse(const char *text, struct sources *out_sources, char out_why[SKEIN_WHY_BYTES_MAX])
{
    int rc = 0;
    out_sources->count = 0;
    out_sources->mdns = false;
    while (rc == 0 && *text) {
        size_t count = strcspn(text, ";");
        rc = add_source(out_sources, text, count, out_why);
        text += count + (text[count] != '\0');
    }
    if (rc == 0 && !out_sources->count && !out_sources->mdns)
        rc = cluster_explain(out_why, -SKEIN_EINVALID, "discover names no source: " FORMS);
    return rc;
}

/* One family only, so that a node with both does not count twice. */
static int
look_up(int (*lookup)(struct skein_dns *, const char *, enum skein_dns_family,
                      struct skein_dns_addresses *, uint64_t),
        struct skein_dns *dns, const char *host, struct skein_dns_addresses *out_addresses)
{
    int rc = lookup(dns, host, SKEIN_DNS_V4, out_addresses, skein_deadline_in(LOOKUP_NS));
    if (rc == -SKEIN_ENOTFOUND)
        rc = lookup(dns, host, SKEIN_DNS_V6, out_addresses, skein_deadline_in(LOOKUP_NS));
    return rc;
}

static void
add_found(struct skein_cluster_found *found, struct skein_addr addr, uint16_t port)
{
    addr.port = port;
    for (uint32_t i = 0; i < found->count; i++)
        if (cluster_same_addr(&found->addrs[i], &addr))
            return;
    found->listed_count++;
    if (found->count < SKEIN_CLUSTER_FOUND_MAX)
        found->addrs[found->count++] = addr;
}

/* A host that fails does not hold up the choice of founders, so an expired address must not count
 * for it. */
static int
find_host(struct skein_dns *dns, const char *host, uint16_t port, struct skein_cluster_found *found)
{
    struct skein_dns_addresses addresses;
    int rc = look_up(skein_dns_lookup, dns, host, &addresses);
    if (rc == 0)
        add_found(found, addresses.list[0], port);
    else
        found->listed_count++;
    return rc == -SKEIN_ENOTFOUND ? 0 : rc; /* a node that has not started may have no name yet */
}

static int
find_item(const struct source_item *item, struct skein_dns *dns, uint16_t port,
          struct skein_cluster_found *found)
{
    struct skein_dns_addresses addresses;
    struct skein_dns_services services;
    int rc = 0;
    switch (item->kind) {
    case SOURCE_SEED:
        rc = find_host(dns, item->host, port, found);
        break;
    case SOURCE_DNS:
        rc = look_up(dns_lookup_to_dial, dns, item->host, &addresses);
        for (uint32_t i = 0; rc == 0 && i < addresses.count; i++)
            add_found(found, addresses.list[i], port);
        /* The last known addresses are dialled, but are no list to choose founders from. */
        if (rc == 0 && addresses.is_incomplete)
            rc = -SKEIN_EAGAIN;
        break;
    case SOURCE_SRV:
        /* Founders need a majority of this list, so nodes must not draw different parts of it. */
        rc = dns_service_unweighted(dns, item->host, &services, skein_deadline_in(LOOKUP_NS));
        for (uint32_t i = 0; rc == 0 && i < services.count; i++)
            (void)find_host(dns, services.list[i].name, services.list[i].port, found);
        break;
    }
    return rc;
}

struct lookups {
    const struct sources *sources;
    struct skein_dns *dns;
    uint16_t own_port;
    struct {
        struct skein_cluster_found found;
        int rc;
    } results[];
};

static int
run_lookup(void *arg, size_t index)
{
    struct lookups *lookups = arg;
    const struct source_item *item = &lookups->sources->items[index];
    lookups->results[index].rc =
        find_item(item, lookups->dns, item->port ? item->port : lookups->own_port,
                  &lookups->results[index].found);
    return 0;
}

/* The lookups run concurrently, so that silent name servers cost one timeout for all names. Their
 * results are merged in the order of the items, which is the same on every node. */
int
sources_find(const struct sources *sources, struct skein_dns *dns, uint16_t own_port,
             struct skein_cluster_found *out_found, struct source_failure *out_failure)
{
    *out_failure = (struct source_failure){0};
    if (sources->count == 0)
        return 0;
    struct lookups *lookups =
        mem_zalloc(sizeof *lookups + sources->count * sizeof lookups->results[0]);
    lookups->sources = sources;
    lookups->dns = dns;
    lookups->own_port = own_port;
    int failure = skein_for_each(sources->count, sources->count, run_lookup, lookups);
    for (uint32_t i = 0; i < sources->count; i++) {
        const struct source_item *item = &sources->items[i];
        const struct skein_cluster_found *found = &lookups->results[i].found;
        int rc = lookups->results[i].rc;
        for (uint32_t at = 0; at < found->count; at++)
            add_found(out_found, found->addrs[at], found->addrs[at].port);
        out_found->listed_count += found->listed_count - found->count;
        if (rc < 0)
            *out_failure = (struct source_failure){rc, item->host};
        if (rc < 0 && item->kind != SOURCE_SEED)
            failure = rc;
    }
    mem_free(lookups);
    return failure;
}
