/* SPDX-License-Identifier: Apache-2.0 */
#include "db/url.h"

#include <stdbool.h>
#include <string.h>

#include "base/mem.h"
#include "db/number.h"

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

static int
hex_digit(char c)
{
    if (c >= '0' && c <= '9')
        return c - '0';
    c |= 0x20;
    return c >= 'a' && c <= 'f' ? c - 'a' + 10 : -1;
}

/* Decodes in place. @text may be NULL. */
static bool
decode(char *text)
{
    if (!text)
        return true;
    char *to = text;
    for (; *text; text++) {
        if (*text != '%') {
            *to++ = *text;
            continue;
        }
        int high = hex_digit(text[1]);
        int low = high < 0 ? -1 : hex_digit(text[2]);
        if (low < 0 || high + low == 0)
            return false;
        *to++ = (char)(high * 16 + low);
        text += 2;
    }
    *to = 0;
    return true;
}

/* Ends @text at the first @separator. **Returns** what follows it, or NULL. */
static char *
cut(char *text, char separator)
{
    char *at = strchr(text, separator);
    if (!at)
        return NULL;
    *at = 0;
    return at + 1;
}

static const char *
parse_host(struct db_url *url, char *name)
{
    char *port;
    if (*name == '[') {
        char *after = cut(++name, ']');
        if (!after || (*after && *after != ':'))
            return "an IPv6 address is written [::1]:PORT";
        port = cut(after, ':');
    } else {
        port = cut(name, ':');
    }
    int64_t number = 0;
    if (port && (!db_parse_int(port, strlen(port), &number) || number < 1 || number > UINT16_MAX))
        return "a port is a number from 1 to 65535; in a password, write / as %2F and ? as %3F";
    if (!*name)
        return "a host name is empty";
    if (url->host_count == DB_URL_HOSTS_MAX)
        return "there are more than 32 hosts";
    url->hosts[url->host_count].name = name;
    url->hosts[url->host_count++].port = (uint16_t)number;
    return decode(name) ? NULL : BAD_ESCAPE;
}

static const char *
parse_authority(struct db_url *url, char *hosts)
{
    char *at = strrchr(hosts, '@');
    if (at) {
        *at = 0;
        char *password = cut(hosts, ':');
        if (!decode(hosts) || !decode(password))
            return BAD_ESCAPE;
        url->user = *hosts ? hosts : NULL;
        url->password = password;
        hosts = at + 1;
    }
    for (char *next; hosts && *hosts; hosts = next) {
        next = cut(hosts, ',');
        const char *why = parse_host(url, hosts);
        if (why)
            return why;
    }
    return NULL;
}

static const char *
parse_query(struct db_url *url, char *name)
{
    for (char *next; name && *name; name = next) {
        next = cut(name, '&');
        char *value = cut(name, '=');
        if (!value)
            return "a parameter is written name=value";
        if (!decode(name) || !decode(value))
            return BAD_ESCAPE;
        if (db_url_param(url, name))
            return "a parameter is given twice";
        if (url->param_count == DB_URL_PARAMS_MAX)
            return "there are more than 16 parameters";
        url->params[url->param_count].name = name;
        url->params[url->param_count++].value = value;
    }
    return NULL;
}

const char *
db_url_parse(struct db_url *out_url, const char *text)
{
    char *copy = db_url_trim(text);
    *out_url = (struct db_url){.text = copy, .scheme = copy, .path = ""};
    char *rest = cut(copy, ':');
    if (!rest || strncmp(rest, "//", 2) != 0)
        return "it must begin with SCHEME://";
    for (char *c = copy; *c; c++)
        if (*c >= 'A' && *c <= 'Z')
            *c |= 0x20;
    rest += 2;
    char *query = cut(rest, '?');
    char *path = cut(rest, '/');
    const char *why = parse_authority(out_url, rest);
    if (why)
        return why;
    if (!decode(path))
        return BAD_ESCAPE;
    if (path)
        out_url->path = path;
    return parse_query(out_url, query);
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
