/* SPDX-License-Identifier: Apache-2.0 */
#include "db/url.h"

#include <arpa/inet.h>
#include <stdbool.h>
#include <string.h>
#include <strings.h>

#include "base/mem.h"
#include "base/text/url.h"

#define WHITE_SPACE " \t\r\n"
#define BAD_ESCAPE "a % must be followed by two hexadecimal digits other than 00; write % as %25"

char *
db_url_trim(const char *text)
{
    if (strncmp(text, "\xef\xbb\xbf", 3) == 0)
        text += 3;
    char *copy = mem_strdup(text + strspn(text, WHITE_SPACE));
    for (size_t end = strlen(copy); end > 0 && strchr(WHITE_SPACE, copy[end - 1]); end--)
        copy[end - 1] = 0;
    return copy;
}

/* Decodes a part of the URL's own text in place, and ends it with a NUL in place of the separator
 * that follows it. **Returns** NULL if it is absent. */
static const char *
take(struct db_url *url, struct url_span part)
{
    if (!part.data)
        return NULL;
    char *text = url->text + (part.data - url->text);
    text[url_decode(part, text)] = 0;
    return text;
}

static const char *
parse_hosts(struct db_url *url, struct url_span host)
{
    for (struct url_span next, name; host.count > 0; host = next) {
        uint16_t port;
        next = url_cut(&host, ',');
        const char *why = url_split_host(host, &name, &port);
        if (why)
            return why;
        if (url->host_count == DB_URL_HOSTS_MAX)
            return "there are more than 32 hosts";
        url->hosts[url->host_count].name = take(url, name);
        url->hosts[url->host_count++].port = port;
    }
    return NULL;
}

static const char *
parse_query(struct db_url *url, struct url_span param)
{
    for (struct url_span next; param.count > 0; param = next) {
        next = url_cut(&param, '&');
        struct url_span value = url_cut(&param, '=');
        if (!value.data)
            return "a parameter must be written name=value";
        const char *name = take(url, param);
        if (db_url_param(url, name))
            return "a parameter is given twice";
        if (url->param_count == DB_URL_PARAMS_MAX)
            return "there are more than 16 parameters";
        url->params[url->param_count].name = name;
        url->params[url->param_count++].value = take(url, value);
    }
    return NULL;
}

const char *
db_url_parse(struct db_url *out_url, const char *text)
{
    char *copy = db_url_trim(text);
    *out_url = (struct db_url){.text = copy, .scheme = copy, .path = ""};
    struct url parts = url_split(copy, URL_DATABASE);
    if (!parts.scheme.data)
        return "it must begin with SCHEME://";
    if (!url_is_encoded((struct url_span){copy, strlen(copy)}))
        return BAD_ESCAPE;
    struct url_span query = url_cut(&parts.target, '?'), path = url_cut(&parts.target, '/');
    copy[parts.scheme.count] = 0;
    for (char *c = copy; *c; c++)
        if (*c >= 'A' && *c <= 'Z')
            *c |= 0x20;
    out_url->user = parts.user.count > 0 ? take(out_url, parts.user) : NULL;
    out_url->password = take(out_url, parts.password);
    if (path.data)
        out_url->path = take(out_url, path);
    const char *why = parse_hosts(out_url, parts.hosts);
    return why ? why : parse_query(out_url, query);
}

void
db_url_deinit(struct db_url *url)
{
    mem_free(url->text);
    url->text = NULL;
}

const char *
db_url_param(const struct db_url *url, const char *name)
{
    for (size_t i = 0; i < url->param_count; i++)
        if (strcmp(url->params[i].name, name) == 0)
            return url->params[i].value;
    return NULL;
}

const char *
db_url_unknown_param(const struct db_url *url, const char *const *known)
{
    for (size_t i = 0; i < url->param_count; i++) {
        const char *const *name = known;
        while (*name && strcmp(*name, url->params[i].name) != 0)
            name++;
        if (!*name)
            return url->params[i].name;
    }
    return NULL;
}

bool
db_url_is_loopback(const char *host)
{
    struct in6_addr v6;
    uint8_t v4[4];
    if (inet_pton(AF_INET, host, v4) == 1)
        return v4[0] == 127;
    if (inet_pton(AF_INET6, host, &v6) == 1)
        return IN6_IS_ADDR_LOOPBACK(&v6);
    return strcasecmp(host, "localhost") == 0;
}
