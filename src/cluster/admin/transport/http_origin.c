/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeping web pages out. A browser on an operator's machine can reach a loopback port, and any page
 * can tell it to. Such a request names a foreign origin. With DNS rebinding the origin looks like
 * our own, but then the Host is the attacker's name and the request has no credentials.
 */
#include <stdio.h>

#include "base/text/host_port.h"
#include "cluster/admin/internal.h"
#include "http/text.h"
#include "http/url.h"
#include "net/addr.h"
#include "skein/http.h"

/* Parses a host that is an address or "localhost", which no name server can redirect. */
static bool
parse_literal(const char *host, struct skein_addr *out_addr)
{
    char text[HTTP_AUTHORITY_BYTES], why[128];
    host_port_join(text, sizeof(text), http_same(host, "localhost") ? "127.0.0.1" : host, 1);
    return net_addr_parse(text, out_addr, why) == 0;
}

static bool
is_localhost(const char *host)
{
    return http_same(host, "localhost") || !strcmp(host, "127.0.0.1") || !strcmp(host, "::1");
}

static bool
is_dashboard_of(const struct http_url *origin, const char *url)
{
    struct http_url member;
    return http_url_parse(url, &member) && member.secure == origin->secure &&
           member.port == origin->port &&
           (http_same(member.host, origin->host) ||
            (is_localhost(member.host) && is_localhost(origin->host)));
}

enum admin_origin
admin_origin_of(struct skein_admin *admin, struct skein_http_exchange *x)
{
    const char *header = skein_http_header(x, "origin");
    const char *site = skein_http_header(x, "sec-fetch-site");
    struct node_list nodes;
    struct http_url origin;
    /* Images, frames and links carry no Origin. */
    if (!header)
        return !site || !strcmp(site, "same-origin") || !strcmp(site, "none")
                   ? ADMIN_ORIGIN_OWN
                   : ADMIN_ORIGIN_FOREIGN;
    if (!http_url_parse(header, &origin))
        return ADMIN_ORIGIN_FOREIGN;
    if (http_same(origin.authority, skein_http_authority(x)))
        return ADMIN_ORIGIN_OWN;
    admin_nodes(admin, &nodes);
    for (uint32_t i = 0; i < nodes.count; i++) {
        const struct node_report *report = admin_report_of(admin, node_list_at(&nodes, i), false);
        if (is_dashboard_of(&origin, report_text(report, FIGURE_URL)))
            return ADMIN_ORIGIN_MEMBER;
    }
    return ADMIN_ORIGIN_FOREIGN;
}

/* Whether a reverse proxy has passed the request on. Its Host then says nothing about the client,
 * because the proxy may have put the node's address there. */
static bool
is_proxied(struct skein_http_exchange *x)
{
    static const char *const marks[] = {"forwarded", "via", "x-forwarded-for", "x-forwarded-host",
                                        "x-real-ip"};
    for (size_t i = 0; i < BASE_COUNT_OF(marks); i++)
        if (skein_http_header(x, marks[i]))
            return true;
    /* By default nginx adds none of those. It is recognized by asking for a close that HTTP/1.0
     * implies anyway. */
    return skein_http_version(x) == 10 && skein_http_header_has(x, "connection", "close");
}

enum skein_role
admin_anonymous_ceiling(const struct admin_call *call, struct skein_http_exchange *x)
{
    const struct skein_admin *admin = call->admin;
    enum skein_role role = admin->options.anonymous_role;
    char text[HTTP_AUTHORITY_BYTES + 16];
    struct skein_addr addr;
    struct http_url url;
    if (!admin->http_is_loopback && !admin->options.trust_network)
        return SKEIN_ROLE_NONE;
    snprintf(text, sizeof(text), "http://%s", skein_http_authority(x));
    if (http_url_parse(text, &url) && parse_literal(url.host, &addr) && !is_proxied(x))
        return role;
    /* By name or by proxy, a trusted network may still read the status, and anybody may scrape. */
    if (admin->http_is_loopback && strcmp(call->operation->name, "scrape") != 0)
        return SKEIN_ROLE_NONE;
    return role < SKEIN_ROLE_MONITOR ? role : SKEIN_ROLE_MONITOR;
}
