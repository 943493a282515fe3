/* SPDX-License-Identifier: Apache-2.0 */
#include "http/url.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "http/text.h"
#include "skein/http_client.h"

static bool
decode_path(const char *target, char encoded_slash, char *out)
{
    size_t count = 0, segment = 0;
    for (const char *at = target;; at++) {
        int c = (uint8_t)*at;
        bool end = c == '\0' || c == '?';
        bool encoded = c == '%';
        if (encoded) {
            c = url_escaped_byte(at, SIZE_MAX);
            at += c < 0 ? 0 : 2;
        }
        if (!end && (c < 0x20 || c == 0x7f))
            return false;
        if (encoded && c == '/')
            c = (uint8_t)encoded_slash;
        if (!end && c != '/') {
            out[count++] = (char)c;
            continue;
        }
        if (count - segment == 2 && out[segment] == '.' && out[segment + 1] == '.')
            return false;
        if (count - segment == 1 && out[segment] == '.')
            count--;
        if (end)
            break;
        if (count == 0 || count > segment)
            out[count++] = '/';
        segment = count;
    }
    out[count] = '\0';
    return true;
}

bool
http_path_decode(const char *target, char *out)
{
    return decode_path(target, '/', out);
}

bool
http_path_decode_for_routing(const char *target, char *out)
{
    return decode_path(target, HTTP_ENCODED_SLASH, out);
}

/* Decodes one character of URL-encoded form data, and advances *@at past it. */
static char
form_char(const char **at)
{
    int c = url_escaped_byte(*at, SIZE_MAX);
    if (c > 0) {
        *at += 3;
        return (char)c;
    }
    c = (uint8_t) * (*at)++;
    return (char)(c == '+' ? ' ' : c);
}

const char *
http_form_find(const char *form, const char *name, size_t *out_bytes)
{
    while (*form) {
        const char *key_end = form + strcspn(form, "=&");
        const char *end = key_end + strcspn(key_end, "&");
        const char *wanted = name;
        bool same = true;
        while (same && form < key_end)
            same = *wanted && form_char(&form) == *wanted++;
        if (same && !*wanted) {
            const char *value = key_end + (*key_end == '=');
            *out_bytes = (size_t)(end - value);
            return value;
        }
        form = end + (*end == '&');
    }
    return NULL;
}

void
http_form_decode(const char *value, size_t bytes, char *out)
{
    for (const char *end = value + bytes; value < end;)
        *out++ = form_char(&value);
    *out = '\0';
}

/* Whether @c needs no escaping in a URL (RFC 3986, section 2.3). */
static bool
is_unreserved(uint8_t c)
{
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
           strchr("-._~", c);
}

int
skein_http_encode(char *out, size_t out_bytes, const char *text)
{
    size_t bytes = 0;
    for (const uint8_t *at = (const uint8_t *)text; *at; at++)
        bytes += is_unreserved(*at) ? 1 : 3;
    if (bytes >= out_bytes || bytes > INT_MAX) {
        if (out_bytes > 0)
            *out = '\0';
        return -SKEIN_ETOOBIG;
    }
    for (const uint8_t *at = (const uint8_t *)text; *at; at++) {
        if (is_unreserved(*at))
            *out++ = (char)*at;
        else
            out += snprintf(out, 4, "%%%02X", *at);
    }
    *out = '\0';
    return (int)bytes;
}

bool
http_url_of(const struct url *parts, uint16_t default_port, struct http_url *out_url)
{
    struct url_span host;
    if (parts->hosts.count >= sizeof(out_url->authority) ||
        url_split_host(parts->hosts, &host, &out_url->port) || host.count >= sizeof(out_url->host))
        return false;
    *(char *)mempcpy(out_url->authority, parts->hosts.data, parts->hosts.count) = '\0';
    *(char *)mempcpy(out_url->host, host.data, host.count) = '\0';
    out_url->port = out_url->port ? out_url->port : default_port;
    out_url->secure = url_has_scheme(parts, "https");
    out_url->target = parts->target.data;
    out_url->target_bytes = parts->target.count;
    for (size_t i = 0; i < out_url->target_bytes; i++)
        if ((uint8_t)out_url->target[i] <= ' ' || out_url->target[i] == 0x7f)
            return false;
    return http_is_authority(out_url->authority);
}

bool
http_url_parse(const char *text, struct http_url *out_url)
{
    struct url parts = url_split(text, URL_WEB);
    bool secure = url_has_scheme(&parts, "https");
    return (secure || url_has_scheme(&parts, "http")) && !parts.user.data &&
           http_url_of(&parts, secure ? 443 : 80, out_url);
}

/* Removes "." and ".." from @path in place (RFC 3986, section 5.2.4). @path begins with a slash. */
static void
remove_dot_segments(char *path)
{
    char *out = path;
    const char *at = path;
    while (*at == '/') {
        size_t bytes = 1 + strcspn(at + 1, "/?#");
        bool dot = bytes == 2 && at[1] == '.';
        bool dots = bytes == 3 && at[1] == '.' && at[2] == '.';
        if (dots && out > path)
            out = memrchr(path, '/', (size_t)(out - path));
        if (!dot && !dots) {
            memmove(out, at, bytes);
            out += bytes;
        } else if (at[bytes] != '/') {
            *out++ = '/';
        }
        at += bytes;
    }
    memmove(out, at, strlen(at) + 1);
}

static char *
resolve(const struct http_url *base, const char *reference)
{
    if (reference[strcspn(reference, ":/?#")] == ':')
        return mem_strdup(reference);
    const char *scheme = base->secure ? "https:" : "http:";
    size_t bytes =
        sizeof("https:///") + strlen(base->authority) + base->target_bytes + strlen(reference);
    char *url = mem_alloc(bytes);
    if (reference[0] == '/' && reference[1] == '/') {
        snprintf(url, bytes, "%s%s", scheme, reference);
        return url;
    }
    size_t kept = strcspn(base->target, "?#");
    if (reference[0] == '/')
        kept = 0;
    else if (reference[0] == '#' || reference[0] == '\0')
        kept = base->target_bytes;
    else if (reference[0] != '?')
        while (kept > 0 && base->target[kept - 1] != '/')
            kept--;
    size_t root = (size_t)snprintf(url, bytes, "%s//%s", scheme, base->authority);
    bool slash = kept > 0 ? base->target[0] != '/' : reference[0] != '/';
    snprintf(url + root, bytes - root, "%s%.*s%s", slash ? "/" : "", (int)kept, base->target,
             reference);
    remove_dot_segments(url + root);
    return url;
}

char *
http_url_resolve(const struct http_url *base, const char *reference)
{
    /* Encode spaces and non-ASCII bytes as browsers do, because servers put file names into
     * Location unencoded. */
    char *encoded = mem_alloc(3 * strlen(reference) + 1), *out = encoded;
    for (const uint8_t *at = (const uint8_t *)reference; *at; at++) {
        if (*at > ' ' && *at < 0x7f)
            *out++ = (char)*at;
        else
            out += snprintf(out, 4, "%%%02X", *at);
    }
    *out = '\0';
    char *url = resolve(base, encoded);
    mem_free(encoded);
    return url;
}
