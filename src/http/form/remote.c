/* SPDX-License-Identifier: Apache-2.0 */
/* The client's address behind trusted proxies. */
#include "http/form/remote.h"

#include <arpa/inet.h>
#include <string.h>
#include <sys/socket.h>

#include "base/text/host_port.h"
#include "base/usage.h"
#include "http/text.h"
#include "skein/http_form.h"

#define WORD_BYTES 80

/* Copies the text without white space around it. **Returns** false if it does not fit. */
static bool
copy_word(const char *begin, const char *end, char out[WORD_BYTES])
{
    while (begin < end && strchr(" \t", *begin))
        begin++;
    while (begin < end && strchr(" \t", end[-1]))
        end--;
    if (end - begin >= WORD_BYTES)
        return false;
    memcpy(out, begin, (size_t)(end - begin));
    out[end - begin] = '\0';
    return true;
}

/* Parses an IP address. **Returns** its width in bits: 32 for IPv4, 128 for IPv6, or 0 if @text is
 * malformed. */
static unsigned
parse_ip(const char *text, struct skein_addr *out_addr)
{
    *out_addr = (struct skein_addr){.ip = {[10] = 0xff, 0xff}};
    if (inet_pton(AF_INET, text, out_addr->ip + 12) == 1)
        return 32;
    return inet_pton(AF_INET6, text, out_addr->ip) == 1 ? 128 : 0;
}

/* **Returns** 1 if @network contains @endpoint, 0 if it does not, or -SKEIN_EINVALID. */
static int
match_network(char *network, const struct skein_endpoint *endpoint)
{
    struct skein_addr base;
    if (strcmp(network, "unix") == 0)
        return endpoint->is_unix;
    char *length = network;
    uint64_t width = parse_ip(strsep(&length, "/"), &base), bits = width;
    if (width == 0 || (length && !http_parse_length(length, &bits)) || bits > width)
        return -SKEIN_EINVALID;
    for (uint64_t bit = 0; bit < 128 - width + bits; bit++)
        if ((base.ip[bit / 8] ^ endpoint->addr.ip[bit / 8]) & 0x80 >> bit % 8)
            return 0;
    return !endpoint->is_unix;
}

/* The whole list is read every time, so that a mistake in it shows with the first request. */
int
http_is_trusted_proxy(const char *list, const struct skein_endpoint *endpoint)
{
    int trusted = 0;
    while (list && *(list += strspn(list, ", \t"))) {
        char network[WORD_BYTES];
        const char *end = list + strcspn(list, ", \t");
        int rc = copy_word(list, end, network) ? match_network(network, endpoint) : -SKEIN_EINVALID;
        if (rc < 0)
            return rc;
        trusted |= rc;
        list = end;
    }
    return trusted;
}

/* Parses an address such as "192.0.2.1", "2001:db8::1", "192.0.2.1:80" or "[2001:db8::1]:80", with
 * or without quotes. */
static bool
parse_node(const char *begin, const char *end, struct skein_endpoint *out)
{
    char word[WORD_BYTES], *host = word;
    *out = (struct skein_endpoint){0};
    if (!copy_word(begin, end, word))
        return false;
    size_t bytes = strlen(word);
    if (bytes >= 2 && word[0] == '"' && word[bytes - 1] == '"')
        host++ [bytes - 1] = '\0';
    if (parse_ip(host, &out->addr))
        return true;
    struct host_port parts = host_port_split(host);
    /* RFC 7239 lets a proxy hide the port behind an underscore. */
    bool has_port = parts.port_text.count > 0 && parts.port_text.data[0] != '_';
    if (parts.form == HOST_AMBIGUOUS || (has_port && parts.port < 0))
        return false;
    host += parts.host.data - host;
    host[parts.host.count] = '\0';
    if (!parse_ip(host, &out->addr))
        return false;
    out->addr.port = has_port ? (uint16_t)parts.port : 0;
    return true;
}

/* Finds a parameter such as "for=" in "proto=https;for=192.0.2.1". A parameter that occurs twice
 * counts as not found, because one of the two must come from the client's text, which a proxy has
 * copied. */
static bool
find_parameter(struct http_text element, const char *name, struct http_text *out_value)
{
    unsigned count = 0;
    for (const char *begin = element.begin, *next; begin < element.end; begin = next + 1) {
        next = memchr(begin, ';', (size_t)(element.end - begin));
        next = next ? next : element.end;
        const char *value = http_skip_prefix(begin + strspn(begin, " \t"), name);
        if (value && value <= next && count++ == 0)
            *out_value = (struct http_text){value, next};
    }
    return count == 1;
}

static bool
parse_element(struct http_text element, bool is_forwarded, struct skein_endpoint *out)
{
    struct http_text node = element;
    return (!is_forwarded || find_parameter(element, "for=", &node)) &&
           parse_node(node.begin, node.end, out);
}

/* Walks the header's list of addresses from its end, and stops at the first address that is not a
 * trusted proxy. Parsing from the end keeps an unclosed quotation mark from the client from hiding
 * what a proxy has appended. **Returns** like http_is_trusted_proxy for the last address that it
 * has read, or -SKEIN_EPROTO. */
static int
walk_back(const char *value, bool is_forwarded, const char *trusted, struct http_remote *remote)
{
    int rc = 1;
    for (const char *end = value + strlen(value); rc > 0 && end > value;) {
        const char *comma = memrchr(value, ',', (size_t)(end - value));
        const char *begin = comma ? comma + 1 : value;
        if (begin + strspn(begin, " \t") < end) {
            remote->element = (struct http_text){begin, end};
            rc = parse_element(remote->element, is_forwarded, &remote->endpoint)
                     ? http_is_trusted_proxy(trusted, &remote->endpoint)
                     : -SKEIN_EPROTO;
        }
        end = comma ? comma : value;
    }
    return rc;
}

int
http_remote_find(const struct skein_http_exchange *x, const struct skein_http_proxies *proxies,
                 const struct skein_endpoint *peer, struct http_remote *out_remote)
{
    const char *header = proxies->header ? proxies->header : "x-forwarded-for";
    const struct skein_http_field *fields;
    int rc = http_is_trusted_proxy(proxies->trusted, peer);
    *out_remote = (struct http_remote){.endpoint = *peer, .is_behind_proxy = rc > 0};
    for (size_t i = skein_http_headers(x, &fields); rc > 0 && i-- > 0;)
        if (http_same(fields[i].name, header))
            rc = walk_back(fields[i].value, http_same(header, "forwarded"), proxies->trusted,
                           out_remote);
    return rc < 0 ? rc : 0;
}

/* The value without white space and quotes around it. */
static struct http_text
trimmed(struct http_text text)
{
    while (text.begin < text.end && strchr(" \t\"", *text.begin))
        text.begin++;
    while (text.begin < text.end && strchr(" \t\"", text.end[-1]))
        text.end--;
    return text;
}

struct http_text
http_remote_report(const struct skein_http_exchange *x, const struct skein_http_proxies *proxies,
                   const struct http_remote *remote, const char *parameter, const char *header)
{
    struct http_text none = {0}, value;
    if (!remote->is_behind_proxy)
        return none;
    if (proxies->header && http_same(proxies->header, "forwarded"))
        return find_parameter(remote->element, parameter, &value) ? trimmed(value) : none;
    return http_last_value(x, header);
}

struct http_text
http_last_value(const struct skein_http_exchange *x, const char *header)
{
    const struct skein_http_field *fields;
    for (size_t i = skein_http_headers(x, &fields); i-- > 0;) {
        if (!http_same(fields[i].name, header))
            continue;
        const char *text = fields[i].value, *comma = strrchr(text, ',');
        return trimmed((struct http_text){comma ? comma + 1 : text, text + strlen(text)});
    }
    return (struct http_text){0};
}

int
skein_http_remote(struct skein_http_exchange *x, const struct skein_http_proxies *proxies,
                  struct skein_endpoint *out_endpoint)
{
    OBJECT_CHECK(x);
    struct skein_endpoint peer = {0};
    struct http_remote remote;
    int rc = skein_http_peer(x, &peer);
    if (rc == 0)
        rc = http_remote_find(x, proxies, &peer, &remote);
    if (rc == 0)
        *out_endpoint = remote.endpoint;
    return rc;
}

const char *
http_remote_format(const struct skein_endpoint *endpoint, char out[INET6_ADDRSTRLEN])
{
    static const uint8_t mapped[12] = {[10] = 0xff, 0xff};
    if (!endpoint || endpoint->is_unix)
        return "unknown";
    const uint8_t *ip = endpoint->addr.ip;
    if (memcmp(ip, mapped, sizeof(mapped)) != 0)
        return inet_ntop(AF_INET6, ip, out, INET6_ADDRSTRLEN);
    /* Format IPv4 by hand, because a proxy does this for every request, and inet_ntop would call
     * sprintf. */
    char *at = out;
    for (size_t i = sizeof(mapped); i < sizeof(endpoint->addr.ip); i++) {
        at += http_format_number(at, ip[i]);
        *at++ = '.';
    }
    at[-1] = '\0';
    return out;
}
