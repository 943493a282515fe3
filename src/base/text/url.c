/* SPDX-License-Identifier: Apache-2.0 */
#include "base/text/url.h"

#include <string.h>
#include <strings.h>

#include "base/text/hex.h"
#include "base/text/host_port.h"

struct url_span
url_cut(struct url_span *span, char separator)
{
    const char *at = span->count ? memchr(span->data, separator, span->count) : NULL;
    if (!at)
        return (struct url_span){0};
    struct url_span rest = {at + 1, span->count - (size_t)(at + 1 - span->data)};
    span->count -= rest.count + 1;
    return rest;
}

struct url
url_split(const char *text, enum url_dialect dialect)
{
    struct url url = {0};
    size_t count = strcspn(text, ":");
    if (strncmp(text + count, "://", 3) == 0) {
        url.scheme = (struct url_span){text, count};
        text += count + 3;
    }
    const char *ends = dialect == URL_DATABASE ? "/?" : "/?#";
    count = dialect == URL_RAW_LOGIN ? strlen(text) : strcspn(text, ends);
    while (count > 0 && text[count - 1] != '@')
        count--;
    if (count > 0) {
        url.user = (struct url_span){text, count - 1};
        url.password = url_cut(&url.user, ':');
        text += count;
    }
    url.hosts = (struct url_span){text, strcspn(text, ends)};
    text += url.hosts.count;
    url.target = (struct url_span){text, strcspn(text, dialect == URL_DATABASE ? "" : "#")};
    return url;
}

bool
url_has_scheme(const struct url *url, const char *name)
{
    return url->scheme.data && url->scheme.count == strlen(name) &&
           strncasecmp(url->scheme.data, name, url->scheme.count) == 0;
}

const char *
url_split_host(struct url_span host, struct url_span *out_name, uint16_t *out_port)
{
    struct host_port parts = host_port_split_span(host);
    if (parts.form == HOST_MALFORMED)
        return "an IPv6 address is written [::1]:PORT";
    if (parts.form == HOST_AMBIGUOUS || (parts.port_text.data && parts.port < 1))
        return "a port must be a number from 1 to 65535; in a password, write / as %2F and ? as "
               "%3F";
    *out_name = parts.host;
    *out_port = parts.port_text.data ? (uint16_t)parts.port : 0;
    return parts.host.count > 0 ? NULL : "a host name is empty";
}

int
url_escaped_byte(const char *at, size_t count)
{
    int high = count >= 3 && at[0] == '%' ? hex_digit(at[1]) : -1;
    int low = high < 0 ? -1 : hex_digit(at[2]);
    return low < 0 ? -1 : high * 16 + low;
}

size_t
url_decode(struct url_span text, char *out)
{
    size_t count = 0;
    for (size_t i = 0; i < text.count; count++) {
        int byte = url_escaped_byte(text.data + i, text.count - i);
        out[count] = (char)(byte < 0 ? text.data[i] : byte);
        i += byte < 0 ? 1 : 3;
    }
    return count;
}

bool
url_is_encoded(struct url_span text)
{
    for (size_t i = 0; i < text.count; i++)
        if (text.data[i] == '%' && url_escaped_byte(text.data + i, text.count - i) <= 0)
            return false;
    return true;
}
