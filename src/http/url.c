/* SPDX-License-Identifier: Apache-2.0 */
#include "http/url.h"

#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "http/text.h"

/* The byte that "%XX" at @at stands for, or -1. */
static int
unescape(const char *at)
{
    int high = http_hex(at[1]);
    int low = high < 0 ? -1 : http_hex(at[2]);
    return low < 0 ? -1 : high * 16 + low;
}

static bool
decode_path(const char *target, char encoded_slash, char *out)
{
    size_t count = 0, segment = 0;
    for (const char *at = target;; at++) {
        int c = (uint8_t)*at;
        bool end = c == '\0' || c == '?';
        bool encoded = c == '%';
        if (encoded) {
            c = unescape(at);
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

/* Decodes one character of a form and advances *@at. */
static char
form_char(const char **at)
{
    int c = **at == '%' ? unescape(*at) : -1;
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

static bool
split_authority(struct http_url *url)
{
    const char *host = url->authority;
    bool bracketed = *host == '[';
    host += bracketed;
    size_t bytes = strcspn(host, bracketed ? "]" : ":");
    if (bytes == 0 || bytes >= sizeof(url->host) || (bracketed && host[bytes] != ']'))
        return false;
    memcpy(url->host, host, bytes);
    url->host[bytes] = '\0';
    const char *rest = host + bytes + bracketed;
    uint64_t port = url->secure ? 443 : 80;
    if (*rest && (*rest != ':' || !http_parse_length(rest + 1, &port)))
        return false;
    url->port = (uint16_t)port;
    return port >= 1 && port <= UINT16_MAX;
}

bool
http_url_parse(const char *text, struct http_url *out_url)
{
    const char *at = http_skip_prefix(text, "https://");
    out_url->secure = at != NULL;
    if (!at && !(at = http_skip_prefix(text, "http://")))
        return false;
    size_t bytes = strcspn(at, "/?#");
    if (bytes >= sizeof(out_url->authority))
        return false;
    memcpy(out_url->authority, at, bytes);
    out_url->authority[bytes] = '\0';
    out_url->target = at + bytes;
    out_url->target_bytes = strcspn(out_url->target, "#");
    for (size_t i = 0; i < out_url->target_bytes; i++)
        if ((uint8_t)out_url->target[i] <= ' ' || out_url->target[i] == 0x7f)
            return false;
    return http_is_authority(out_url->authority) && split_authority(out_url);
}

/* RFC 3986, section 5.2.4, in place. @path begins with a slash. */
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
    /* Servers put file names into Location as they are, and browsers encode them. */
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
