/* SPDX-License-Identifier: Apache-2.0 */
#include "base/text/host_port.h"

#include <stdio.h>
#include <string.h>

static int
parse_port(struct url_span text)
{
    int port = 0;
    for (size_t i = 0; i < text.count; i++) {
        if (text.data[i] < '0' || text.data[i] > '9')
            return -1;
        port = port * 10 + (text.data[i] - '0');
        if (port > UINT16_MAX)
            return -1;
    }
    return text.count > 0 ? port : -1;
}

struct host_port
host_port_split_span(struct url_span text)
{
    struct host_port parts = {.form = HOST_PLAIN, .host = text, .written = text, .port = -1};
    if (text.count > 0 && text.data[0] == '[') {
        struct url_span after = url_cut(&parts.host, ']');
        if (!after.data || (after.count > 0 && after.data[0] != ':'))
            return (struct host_port){HOST_MALFORMED, text, text, .port = -1};
        parts.form = HOST_BRACKETED;
        parts.written.count = parts.host.count + 1;
        parts.host = (struct url_span){text.data + 1, parts.host.count - 1};
    } else {
        for (size_t i = 0; i < text.count; i++) {
            if (text.data[i] != ':')
                continue;
            if (parts.host.count < text.count)
                parts.form = HOST_AMBIGUOUS;
            parts.written.count = parts.host.count = i;
        }
    }
    size_t colon = parts.written.count;
    if (colon < text.count) {
        parts.port_text = (struct url_span){text.data + colon + 1, text.count - colon - 1};
        parts.port = parse_port(parts.port_text);
    }
    return parts;
}

struct host_port
host_port_split(const char *text)
{
    return host_port_split_span((struct url_span){text, strlen(text)});
}

bool
host_port_copy_host(const char *text, char *out_host, size_t size)
{
    struct url_span host = host_port_split(text).host;
    snprintf(out_host, size, "%.*s", (int)host.count, host.data);
    return host.count < size;
}

const char *
host_port_join(char *out, size_t size, const char *host, unsigned port)
{
    snprintf(out, size, strchr(host, ':') ? "[%s]:%u" : "%s:%u", host, port);
    return out;
}
