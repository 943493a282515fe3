/* SPDX-License-Identifier: Apache-2.0 */
/* HOST:PORT, for the transports that run over IP. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "msg/socket.h"
#include "msg/transport/builtin.h"
#include "net/addr.h"
#include "skein/dns.h"

int
skein_msg_address_split(const char *address, char out_host[SKEIN_MSG_URL_BYTES], uint16_t *out_port,
                        char out_why[SKEIN_MSG_WHY_BYTES])
{
    const char *colon = strrchr(address, ':');
    if (!colon || strchr(colon, ']'))
        return msg_explain(-SKEIN_EINVALID, out_why, "the port is missing; write HOST:PORT");
    size_t digit_count = strspn(colon + 1, "0123456789");
    unsigned long port = strtoul(colon + 1, NULL, 10);
    if (digit_count == 0 || digit_count > 5 || colon[1 + digit_count] || port > UINT16_MAX)
        return msg_explain(-SKEIN_EINVALID, out_why,
                           "the port must be a number up to 65535, with nothing after it");
    size_t count = (size_t)(colon - address);
    bool bracketed = count >= 2 && address[0] == '[' && colon[-1] == ']';
    if (bracketed) {
        address++;
        count -= 2;
    }
    if (count >= SKEIN_MSG_URL_BYTES || strcspn(address, bracketed ? "[]/ " : "[]/ :") < count)
        return msg_explain(
            -SKEIN_EINVALID, out_why,
            "the host is malformed; an IPv6 address needs brackets, as in [::1]:7000");
    snprintf(out_host, SKEIN_MSG_URL_BYTES, "%.*s", (int)count, address);
    *out_port = (uint16_t)port;
    return 0;
}

bool
msg_address_is_literal(const char *host, uint16_t port, struct skein_addr *out_addr)
{
    char text[SKEIN_MSG_URL_BYTES + 8], why[128];
    bool ipv6 = strchr(host, ':') != NULL;
    bool any = host[0] == '\0' || strcmp(host, "*") == 0;
    snprintf(text, sizeof(text), "%s%s%s:1", ipv6 ? "[" : "", any ? "0.0.0.0" : host,
             ipv6 ? "]" : "");
    if (net_addr_parse(text, out_addr, why) < 0)
        return false;
    out_addr->port = port;
    return true;
}

int
msg_address_resolver(struct skein_msg_socket *socket, struct skein_dns **out_dns)
{
    if (!socket->options.dns && !socket->own_dns) {
        const struct skein_dns_options options = SKEIN_DNS_OPTIONS_INIT;
        struct skein_dns *dns;
        int rc = skein_dns_open(&dns, &options);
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

int
skein_msg_address_resolve(const struct skein_msg_place *place, struct skein_addr *out_addr,
                          char out_why[SKEIN_MSG_WHY_BYTES], uint64_t deadline_ns)
{
    char host[SKEIN_MSG_URL_BYTES] = "";
    uint16_t port = 0;
    int rc = skein_msg_address_split(place->address, host, &port, out_why);
    if (rc < 0 || msg_address_is_literal(host, port, out_addr))
        return rc;
    struct skein_dns *dns;
    struct skein_dns_addresses found;
    rc = msg_address_resolver(place->socket, &dns);
    if (rc == 0)
        rc = skein_dns_lookup(dns, host, SKEIN_DNS_ANY, &found, deadline_ns);
    if (rc < 0)
        return msg_explain(rc, out_why, "cannot resolve the host name: %s",
                           skein_dns_error_text(rc));
    *out_addr = found.list[0];
    out_addr->port = port;
    return 0;
}
