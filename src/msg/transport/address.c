/* SPDX-License-Identifier: Apache-2.0 */
/* HOST:PORT, for the transports that run over IP. */
#include <ifaddrs.h>
#include <net/if.h>
#include <netinet/in.h>
#include <stdio.h>
#include <string.h>

#include "base/text/host_port.h"
#include "msg/socket.h"
#include "msg/transport/builtin.h"
#include "net/addr.h"
#include "net/dns/dns_internal.h"
#include "skein/dns.h"

static const uint8_t ipv4_prefix[12] = {[10] = 0xff, 0xff};

int
skein_msg_address_split(const char *address, char out_host[SKEIN_MSG_URL_BYTES], uint16_t *out_port,
                        char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct host_port parts = host_port_split(address);
    if (!parts.port_text.data && parts.form != HOST_MALFORMED)
        return msg_explain(-SKEIN_EINVALID, out_why, "the port is missing; write HOST:PORT");
    if (parts.port_text.data && strcmp(parts.port_text.data, "*") != 0 &&
        (parts.port < 0 || parts.port_text.count > 5))
        return msg_explain(-SKEIN_EINVALID, out_why,
                           "the port must be a number up to 65535 or *, with nothing after it");
    if (parts.form == HOST_AMBIGUOUS || strcspn(parts.host.data, "[]/ ") < parts.host.count ||
        !host_port_copy_host(address, out_host, SKEIN_MSG_URL_BYTES))
        return msg_explain(
            -SKEIN_EINVALID, out_why,
            "the host is malformed; an IPv6 address needs brackets, as in [::1]:7000");
    *out_port = parts.port > 0 ? (uint16_t)parts.port : 0;
    return 0;
}

bool
msg_address_is_literal(const char *host, uint16_t port, struct skein_addr *out_addr)
{
    char text[SKEIN_MSG_URL_BYTES + 8], why[128];
    bool ipv6 = strchr(host, ':') != NULL;
    bool any = host[0] == '\0' || strcmp(host, "*") == 0;
    const char *zone = ipv6 ? strchr(host, '%') : NULL;
    unsigned scope = zone ? if_nametoindex(zone + 1) : 0;
    if (scope != 0)
        snprintf(text, sizeof(text), "[%.*s%%%u]:1", (int)(zone - host), host, scope);
    else
        host_port_join(text, sizeof(text), any ? "0.0.0.0" : host, 1);
    if (net_addr_parse(text, out_addr, why) < 0)
        return false;
    out_addr->port = port;
    return true;
}

int
msg_address_check_ipv6(const char *host, char *out_why)
{
    struct skein_addr addr;
    if (!strchr(host, ':'))
        return 0;
    if (!msg_address_is_literal(host, 0, &addr))
        return msg_explain(-SKEIN_EINVALID, out_why, "the IPv6 address is malformed%s",
                           strchr(host, '%') ? ", or its interface does not exist" : "");
    if (addr.ip[0] == 0xfe && (addr.ip[1] & 0xc0) == 0x80 && addr.scope == 0)
        return msg_explain(-SKEIN_EINVALID, out_why,
                           "a link-local address needs its interface, as in [fe80::1%%eth0]:7000");
    return 0;
}

int
msg_address_resolver(struct skein_msg_socket *socket, struct skein_dns **out_dns)
{
    if (!socket->options.dns && !socket->own_dns) {
        const struct skein_dns_options options = SKEIN_DNS_OPTIONS_INIT;
        struct skein_dns *dns;
        int rc = skein_dns_open_why(&dns, &options, NULL);
        if (rc < 0)
            return rc;
        if (socket->own_dns) /* another endpoint was faster */
            skein_dns_close(dns);
        else
            socket->own_dns = dns;
    }
    *out_dns = socket->options.dns ? socket->options.dns : socket->own_dns;
    return 0;
}

bool
msg_address_has_family(const struct skein_addr *addr, enum skein_dns_family family)
{
    return family == SKEIN_DNS_ANY ||
           (memcmp(addr->ip, ipv4_prefix, sizeof(ipv4_prefix)) == 0) == (family == SKEIN_DNS_V4);
}

bool
msg_address_literal_in(const char *host, uint16_t port, enum skein_dns_family family,
                       struct skein_addr *out_addr)
{
    if (family == SKEIN_DNS_V6 && (!host[0] || strcmp(host, "*") == 0))
        host = "::";
    else if (family == SKEIN_DNS_V6 && strcmp(host, "localhost") == 0)
        host = "::1";
    return msg_address_is_literal(host, port, out_addr);
}

bool
msg_address_literals(const char *host, uint16_t port, enum skein_dns_family family,
                     struct skein_dns_addresses *out_found)
{
    out_found->count = 1;
    if (family == SKEIN_DNS_ANY && strcmp(host, "localhost") == 0)
        out_found->list[out_found->count++] = (struct skein_addr){.ip = {[15] = 1}, .port = port};
    return msg_address_literal_in(host, port, family, &out_found->list[0]);
}

/* The backend has no call for this, so the name of an interface means the same in the simulator. */
static bool
find_interface(const char *name, int family, struct skein_addr *out_addr)
{
    struct ifaddrs *list, *at;
    if (strlen(name) >= IF_NAMESIZE || getifaddrs(&list) < 0)
        return false;
    for (at = list; at; at = at->ifa_next)
        if (at->ifa_addr && at->ifa_addr->sa_family == family && strcmp(at->ifa_name, name) == 0)
            break;
    *out_addr = (struct skein_addr){0};
    if (at && family == AF_INET) {
        struct sockaddr_in ipv4;
        memcpy(&ipv4, at->ifa_addr, sizeof(ipv4));
        memcpy(out_addr->ip, ipv4_prefix, sizeof(ipv4_prefix));
        memcpy(out_addr->ip + sizeof(ipv4_prefix), &ipv4.sin_addr, sizeof(ipv4.sin_addr));
    } else if (at) {
        struct sockaddr_in6 ipv6;
        memcpy(&ipv6, at->ifa_addr, sizeof(ipv6));
        memcpy(out_addr->ip, &ipv6.sin6_addr, sizeof(out_addr->ip));
        out_addr->scope = ipv6.sin6_scope_id;
    }
    bool found = at != NULL;
    freeifaddrs(list);
    return found;
}

int
msg_address_resolve_in(const struct skein_msg_place *place, enum skein_dns_family family,
                       struct skein_dns_addresses *out_found, char *out_why, uint64_t deadline_ns)
{
    char host[SKEIN_MSG_URL_BYTES] = "";
    uint16_t port = 0;
    struct skein_addr *first = &out_found->list[0];
    int rc = skein_msg_address_split(place->address, host, &port, out_why);
    if (rc < 0 || (rc = msg_address_check_ipv6(host, out_why)) < 0)
        return rc;
    bool known =
        msg_address_literals(host, port, family, out_found) ||
        (place->listens && family != SKEIN_DNS_V6 && find_interface(host, AF_INET, first)) ||
        (place->listens && family != SKEIN_DNS_V4 && find_interface(host, AF_INET6, first));
    struct skein_dns *dns;
    if (!known && (rc = msg_address_resolver(place->socket, &dns)) == 0)
        rc = dns_lookup_to_bind(dns, host, family, out_found, deadline_ns);
    if (rc < 0)
        return msg_explain(rc, out_why, "cannot resolve the host name: %s",
                           skein_dns_error_text(rc));
    for (uint32_t i = 0; i < out_found->count; i++)
        out_found->list[i].port = port;
    return 0;
}

int
skein_msg_address_resolve(const struct skein_msg_place *place, struct skein_addr *out_addr,
                          char out_why[SKEIN_WHY_BYTES_MAX], uint64_t deadline_ns)
{
    struct skein_dns_addresses found = {0};
    int rc = msg_address_resolve_in(place, SKEIN_DNS_ANY, &found, out_why, deadline_ns);
    if (rc == 0)
        *out_addr = found.list[0];
    return rc;
}
