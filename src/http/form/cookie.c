/* SPDX-License-Identifier: Apache-2.0 */
/* Cookies (RFC 6265). */
#include <inttypes.h>
#include <stdio.h>

#include "base/options.h"
#include "base/usage.h"
#include "core/failure.h"
#include "http/exchange.h"
#include "skein/http_form.h"

/* Browsers drop a longer cookie, and ignore a longer attribute. */
#define COOKIE_BYTES_MAX 4096
#define ATTRIBUTE_BYTES_MAX 1024

/* Other sites' scripts set cookies too, so a malformed pair does not hide the rest.
 * **Returns** the value of @name in "a=1; b=2", or NULL. */
static const char *
find_pair(const char *list, const char *name, size_t *out_bytes)
{
    for (size_t name_bytes = strlen(name); *list; list += strcspn(list, ";")) {
        list += strspn(list, "; \t");
        if (strncmp(list, name, name_bytes) != 0)
            continue;
        const char *value = list + name_bytes + strspn(list + name_bytes, " \t");
        if (*value++ != '=')
            continue;
        value += strspn(value, " \t");
        size_t bytes = strcspn(value, ";");
        while (bytes > 0 && strchr(" \t", value[bytes - 1]))
            bytes--;
        bool quoted = bytes >= 2 && value[0] == '"' && value[bytes - 1] == '"';
        *out_bytes = quoted ? bytes - 2 : bytes;
        return value + quoted;
    }
    return NULL;
}

/* HTTP/2 may send each cookie in a header of its own. */
int
skein_http_cookie(struct skein_http_exchange *x, const char *name, const char **out_value)
{
    OBJECT_CHECK(x);
    const struct skein_http_field *fields;
    const char *value = NULL;
    size_t bytes = 0;
    for (size_t i = 0, count = skein_http_headers(x, &fields); i < count && !value; i++)
        if (strcmp(fields[i].name, "cookie") == 0)
            value = find_pair(fields[i].value, name, &bytes);
    *out_value = value ? http_copy(x, value, bytes) : NULL;
    return value && !*out_value ? -SKEIN_ENOMEM : 0;
}

static bool
is_printable(const char *text, const char *forbidden, size_t bytes_max)
{
    for (const char *c = text; *c; c++)
        if ((unsigned char)*c < ' ' || (unsigned char)*c > '~' || strchr(forbidden, *c))
            return false;
    return strlen(text) <= bytes_max;
}

static bool
is_valid(const char *name, const char *value, const char *path,
         const struct skein_http_cookie_options *options)
{
    size_t name_bytes = http_token_bytes(name);
    bool is_host = http_skip_prefix(name, "__host-") != NULL;
    bool needs_secure = is_host || http_skip_prefix(name, "__secure-") ||
                        options->same_site == SKEIN_HTTP_SAME_SITE_NONE;
    return name_bytes > 0 && name_bytes <= COOKIE_BYTES_MAX &&
           is_printable(value, " \",;\\", COOKIE_BYTES_MAX - name_bytes) && path[0] == '/' &&
           is_printable(path, ";", ATTRIBUTE_BYTES_MAX) &&
           (!options->domain || is_printable(options->domain, " ;", ATTRIBUTE_BYTES_MAX)) &&
           (unsigned)options->same_site <= SKEIN_HTTP_SAME_SITE_NONE &&
           (options->secure || !needs_secure) && (!is_host || (!options->domain && !path[1]));
}

int
skein_http_set_cookie(struct skein_http_exchange *x, const char *name, const char *value,
                      const struct skein_http_cookie_options *options)
{
    OBJECT_CHECK(x);
    static const struct skein_http_cookie_options defaults = {0};
    OPTIONS_CHECK(http_cookie_options, options, NULL);
    static const char *const same_sites[] = {"", "; SameSite=Lax", "; SameSite=Strict",
                                             "; SameSite=None"};
    char age[32] = "", text[COOKIE_BYTES_MAX + 2 * ATTRIBUTE_BYTES_MAX + 128];
    options = options ? options : &defaults;
    const char *path = options->path ? options->path : "/";
    if (!is_valid(name, value, path, options))
        return failure_of(-SKEIN_EINVALID, 0, "skein_http_set_cookie");
    if (options->max_age_s != 0)
        snprintf(age, sizeof(age), "; Max-Age=%" PRId64,
                 options->max_age_s > 0 ? options->max_age_s : 0);
    snprintf(text, sizeof(text), "%s=%s; Path=%s%s%s%s%s%s%s", name, value, path,
             options->domain ? "; Domain=" : "", options->domain ? options->domain : "", age,
             options->secure ? "; Secure" : "", options->http_only ? "; HttpOnly" : "",
             same_sites[options->same_site]);
    return skein_http_add_header(x, "set-cookie", text);
}
