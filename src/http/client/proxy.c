/* SPDX-License-Identifier: Apache-2.0 */
#include "http/client/proxy.h"

#include <arpa/inet.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>

#include "base/text/base64.h"
#include "base/mem.h"
#include "base/text/host_port.h"
#include "http/client/client.h"
#include "http/h1/h1.h"
#include "skein/log.h"

/* ---- configuration ---- */

static const char *
variable(const char *lower_name, const char *upper_name)
{
    const char *value = secure_getenv(lower_name);
    if ((!value || !value[0]) && upper_name)
        value = secure_getenv(upper_name);
    return value;
}

static char *
basic_credentials(const struct url *url)
{
    char *plain = mem_alloc(url->user.count + 1 + url->password.count);
    size_t count = url_decode(url->user, plain);
    plain[count++] = ':';
    count += url_decode(url->password, plain + count);
    char *value = mem_alloc(sizeof("Basic ") + BASE64_TEXT_BYTES(count));
    base64_encode(plain, count, stpcpy(value, "Basic "));
    explicit_bzero(plain, count);
    mem_free(plain);
    return value;
}

static int
proxy_init(struct http_proxy *proxy, const char *text, const char *source)
{
    if (!text || !text[0])
        return 0;
    struct url url = url_split(text, URL_RAW_LOGIN);
    if ((url.scheme.data && !url_has_scheme(&url, "http")) || !http_url_of(&url, 80, &proxy->url) ||
        proxy->url.target_bytes > 1) {
        /* The text is not logged, because it may hold a password. */
        skein_log(SKEIN_LOG_ERROR, "http", "the proxy is malformed",
                  "source=%s fix=\"write it as http://[USER:PASSWORD@]HOST[:PORT]\"", source);
        return -SKEIN_EINVALID;
    }
    proxy->url.target = "";
    proxy->url.target_bytes = 0;
    if (url.user.data)
        proxy->authorization = basic_credentials(&url);
    return 0;
}

int
http_proxies_init(struct http_proxies *proxies, const struct skein_http_client_options *options)
{
    const char *plain = options->proxy, *secure = options->proxy, *exceptions = options->no_proxy;
    if (options->proxy_from_environment && !options->proxy) {
        /* Under CGI, a request's Proxy header arrives as HTTP_PROXY (CVE-2016-5385). */
        plain = variable("http_proxy", secure_getenv("REQUEST_METHOD") ? NULL : "HTTP_PROXY");
        secure = variable("https_proxy", "HTTPS_PROXY");
    }
    if (options->proxy_from_environment && !exceptions)
        exceptions = variable("no_proxy", "NO_PROXY");
    *proxies = (struct http_proxies){.exceptions = exceptions ? mem_strdup(exceptions) : NULL};
    if (options->proxy) {
        int rc = proxy_init(&proxies->plain, plain, "options");
        return rc < 0 ? rc : proxy_init(&proxies->secure, secure, "options");
    }
    /* The environment is shared with other programs, and this one may never need the variable. */
    if (proxy_init(&proxies->plain, plain, "HTTP_PROXY") < 0)
        proxies->plain.unusable = "HTTP_PROXY";
    if (proxy_init(&proxies->secure, secure, "HTTPS_PROXY") < 0)
        proxies->secure.unusable = "HTTPS_PROXY";
    return 0;
}

void
http_proxies_deinit(struct http_proxies *proxies)
{
    mem_free(proxies->plain.authorization);
    mem_free(proxies->secure.authorization);
    mem_free(proxies->exceptions);
}

/* ---- exceptions ---- */

/* Returns the number of bits; 0 if @text is no IP address. */
static unsigned
parse_ip(const char *text, uint8_t out_ip[16])
{
    return inet_pton(AF_INET, text, out_ip) == 1    ? 32
           : inet_pton(AF_INET6, text, out_ip) == 1 ? 128
                                                    : 0;
}

/* @network is "ADDRESS" or "ADDRESS/BITS". */
static bool
network_covers(char *network, const uint8_t ip[16], unsigned ip_bits)
{
    uint8_t base[16];
    uint64_t bits = ip_bits;
    char *slash = strchr(network, '/');
    if (slash)
        *slash = '\0';
    if ((slash && !http_parse_length(slash + 1, &bits)) || bits > ip_bits ||
        parse_ip(network, base) != ip_bits)
        return false;
    size_t bytes = bits / 8;
    return memcmp(base, ip, bytes) == 0 &&
           (bits % 8 == 0 || (base[bytes] ^ ip[bytes]) >> (8 - bits % 8) == 0);
}

/* "example.org", ".example.org" and "*.example.org" all cover that name and those below it. */
static bool
domain_covers(const char *domain, const char *host)
{
    domain += strspn(domain, "*.");
    size_t bytes = strlen(domain), host_bytes = strlen(host);
    bytes -= bytes > 0 && domain[bytes - 1] == '.';
    host_bytes -= host[host_bytes - 1] == '.';
    if (bytes == 0 || bytes > host_bytes)
        return false;
    const char *tail = host + host_bytes - bytes;
    return (tail == host || tail[-1] == '.') && strncasecmp(tail, domain, bytes) == 0;
}

static bool
entry_covers(char *entry, const struct http_url *url)
{
    uint8_t ip[16];
    if (strcmp(entry, "*") == 0)
        return true;
    /* An IPv6 address has a port only if it has brackets. */
    struct host_port parts = host_port_split(entry);
    if (parts.form != HOST_AMBIGUOUS) {
        if (parts.port_text.data && parts.port != url->port)
            return false;
        entry += parts.host.data - entry;
        entry[parts.host.count] = '\0';
    }
    unsigned ip_bits = parse_ip(url->host, ip);
    return ip_bits > 0 ? network_covers(entry, ip, ip_bits) : domain_covers(entry, url->host);
}

const struct http_proxy *
http_proxies_choose(const struct http_proxies *proxies, const struct http_url *url)
{
    const struct http_proxy *proxy = url->secure ? &proxies->secure : &proxies->plain;
    for (const char *at = proxies->exceptions; at && *(at += strspn(at, ", \t"));) {
        char entry[HTTP_AUTHORITY_BYTES];
        size_t bytes = strcspn(at, ", \t");
        if (bytes < sizeof(entry)) {
            *(char *)mempcpy(entry, at, bytes) = '\0';
            if (entry_covers(entry, url))
                return NULL;
        }
        at += bytes;
    }
    return proxy->url.port != 0 || proxy->unusable ? proxy : NULL;
}

const struct http_proxy *
http_proxies_unusable(const struct http_proxies *proxies, const struct http_url *url)
{
    const struct http_proxy *proxy = url->secure ? &proxies->secure : &proxies->plain;
    return proxy->unusable ? http_proxies_choose(proxies, url) : NULL;
}

/* ---- tunnels (RFC 9110, section 9.3.6) ---- */

static int
refusal_of(struct http_origin *origin, int status)
{
    const char *hint = status == 407 ? "; give the user and password in the proxy's URL" : "";
    return http_origin_fail(origin, status >= 500 ? -ECONNREFUSED : -SKEIN_EREFUSED,
                            "the proxy answers CONNECT with %d %s%s", status,
                            skein_http_reason(status), hint);
}

int
http_proxy_tunnel(struct http_origin *origin, struct skein_stream **stream, uint64_t deadline_ns)
{
    struct skein_http_client *client = origin->client;
    const char *authorization = origin->proxy->authorization;
    char target[HTTP_AUTHORITY_BYTES + 2];
    host_port_join(target, sizeof(target), origin->host, origin->port);
    struct skein_http_exchange *x =
        h1_call_open(*stream, false, &client->budget, client->options.head_bytes_max);
    x->method = "CONNECT";
    x->target = x->authority = target;
    x->out.user_agent = client->user_agent;
    int rc = authorization ? skein_http_add_header(x, "Proxy-Authorization", authorization) : 0;
    if (rc == 0)
        rc = skein_http_end(x, NULL, 0, deadline_ns);
    if (rc == 0 && (rc = skein_http_await(x, deadline_ns)) > 0)
        rc = rc / 100 == 2 ? skein_http_upgrade(x, stream, deadline_ns) : refusal_of(origin, rc);
    else if (rc != -SKEIN_ECANCELED)
        http_origin_fail(origin, rc, "the proxy does not answer CONNECT: %s", skein_error_text(rc));
    (void)x->ops->close(x);
    return rc;
}
