/* SPDX-License-Identifier: Apache-2.0 */
/* The client's address behind trusted proxies. */
#include "http/form/remote.h"

#include <arpa/inet.h>
#include <string.h>
#include <sys/socket.h>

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

/* **Returns** the number of bits that the address was written with, or 0. */
static unsigned
parse_ip(const char *text, struct skein_addr *out_addr)
{
    *out_addr = (struct skein_addr){.ip = {[10] = 0xff, 0xff}};
    if (inet_pton(AF_INET, text, out_addr->ip + 12) == 1)
        return 32;
    return inet_pton(AF_INET6, text, out_addr->ip) == 1 ? 128 : 0;
}

/* **Returns** 1 if @network holds @endpoint; 0; -SKEIN_EINVALID. */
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

/* "192.0.2.1", "2001:db8::1", "192.0.2.1:80", "[2001:db8::1]:80"; each also in quotes. */
static bool
parse_node(const char *begin, const char *end, struct skein_endpoint *out)
{
    char word[WORD_BYTES], *host = word;
    uint64_t port = 0;
    *out = (struct skein_endpoint){0};
    if (!copy_word(begin, end, word))
        return false;
    size_t bytes = strlen(word);
    if (bytes >= 2 && word[0] == '"' && word[bytes - 1] == '"')
        host++ [bytes - 1] = '\0';
    if (parse_ip(host, &out->addr))
        return true;
    bool bracketed = *host == '[';
    char *rest = host + bracketed;
    host = strsep(&rest, bracketed ? "]" : ":");
    if (!rest || (bracketed && *rest && *rest++ != ':') || !parse_ip(host, &out->addr))
        return false;
    /* RFC 7239 lets a proxy hide the port behind an underscore. */
    if (*rest && *rest != '_' && (!http_parse_length(rest, &port) || port > UINT16_MAX))
        return false;
    out->addr.port = (uint16_t)port;
    return true;
}

/* "proto=https;for=192.0.2.1". A second `for` can only come from text that a proxy has copied. */
static bool
parse_forwarded(const char *begin, const char *end, struct skein_endpoint *out)
{
    unsigned count = 0;
    bool valid = false;
    for (const char *next; begin < end; begin = next + 1) {
        next = memchr(begin, ';', (size_t)(end - begin));
        next = next ? next : end;
        const char *node = http_skip_prefix(begin + strspn(begin, " \t"), "for=");
        if (node && node <= next && count++ == 0)
            valid = parse_node(node, next, out);
    }
    return valid && count == 1;
}

/* The value is split from its end, so no quote of the client's can swallow what a proxy has added.
 * **Returns** like http_is_trusted_proxy, for the address that it stops at; -SKEIN_EPROTO. */
static int
walk_back(const char *value, bool is_forwarded, const char *trusted, struct skein_endpoint *hop)
{
    int rc = 1;
    for (const char *end = value + strlen(value); rc > 0 && end > value;) {
        const char *comma = memrchr(value, ',', (size_t)(end - value));
        const char *begin = comma ? comma + 1 : value;
        if (begin + strspn(begin, " \t") < end)
            rc = (is_forwarded ? parse_forwarded : parse_node)(begin, end, hop)
                     ? http_is_trusted_proxy(trusted, hop)
                     : -SKEIN_EPROTO;
        end = comma ? comma : value;
    }
    return rc;
}

int
skein_http_remote(struct skein_http_exchange *x, const struct skein_http_proxies *proxies,
                  struct skein_endpoint *out_endpoint)
{
    OBJECT_CHECK(x);
    const char *header = proxies->header ? proxies->header : "x-forwarded-for";
    const struct skein_http_field *fields;
    struct skein_endpoint hop = {0};
    int rc = skein_http_peer(x, &hop);
    if (rc == 0)
        rc = http_is_trusted_proxy(proxies->trusted, &hop);
    for (size_t i = skein_http_headers(x, &fields); rc > 0 && i-- > 0;)
        if (http_same(fields[i].name, header))
            rc = walk_back(fields[i].value, http_same(header, "forwarded"), proxies->trusted, &hop);
    if (rc < 0)
        return rc;
    *out_endpoint = hop;
    return 0;
}
