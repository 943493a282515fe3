/* SPDX-License-Identifier: Apache-2.0 */
/* Choosing a built-in target by its URL. */
#include <ctype.h>
#include <errno.h>
#include <string.h>
#include <strings.h>

#include "base/mem.h"
#include "testkit/load/load.h"

#ifdef SKEIN_HAVE_RPC
#define OPEN_RPC load_open_rpc
#else
#define OPEN_RPC NULL
#endif
#ifdef SKEIN_HAVE_MSG
#define OPEN_MSG load_open_msg
#else
#define OPEN_MSG NULL
#endif

static const struct {
    const char *prefix;
    load_open_fn *open;
} schemes[] = {{"redis://", load_open_resp}, {"rediss://", load_open_resp},
               {"http://", load_open_http},  {"https://", load_open_http},
               {"grpc://", OPEN_RPC},        {"grpcs://", OPEN_RPC},
               {"tcp://", OPEN_MSG},         {"ipc://", OPEN_MSG}};

static bool
has_prefix(const char *text, const char *prefix)
{
    return strncasecmp(text, prefix, strlen(prefix)) == 0;
}

/* A setting that the protocol would ignore makes a benchmark measure something else. */
static const char *
misfit(const struct skein_load_request *r)
{
    bool http = has_prefix(r->url, "http");
    if ((r->word_count || r->key_count || r->pipeline_count > 1) && !has_prefix(r->url, "redis"))
        return "a command, a key count and a pipeline are only for redis://";
    if ((r->method || r->http2) && !http)
        return "a method and HTTP/2 are only for http:// and https://";
    if (r->ca_file && !has_prefix(r->url, "https") && !has_prefix(r->url, "grpcs") &&
        !has_prefix(r->url, "rediss"))
        return "a certificate authority is only for https://, grpcs:// and rediss://";
    if (r->header_count && !http && !has_prefix(r->url, "grpc"))
        return "headers are only for http://, https://, grpc:// and grpcs://";
    if (r->dialect && !has_prefix(r->url, "tcp") && !has_prefix(r->url, "ipc"))
        return "a dialect is only for tcp:// and ipc://";
    return NULL;
}

int
skein_load_target_open(struct skein_load_target **out_target,
                       const struct skein_load_request *request, char out_why[WHY_BYTES])
{
    *out_target = NULL;
    for (size_t i = 0; request->url && i < BASE_COUNT_OF(schemes); i++) {
        if (!has_prefix(request->url, schemes[i].prefix))
            continue;
        if (!schemes[i].open)
            return FAIL_WITH(-EOPNOTSUPP, out_why, "this build has no %s", schemes[i].prefix);
        const char *why = misfit(request);
        if (why)
            return FAIL_WITH(-SKEIN_EINVALID, out_why, "%s", why);
        return schemes[i].open(out_target, request, out_why);
    }
    return FAIL_WITH(
        -SKEIN_EINVALID, out_why,
        "the URL must begin with redis://, rediss://, http://, https://, grpc://, grpcs://, "
        "or for messaging tcp:// or ipc://");
}

void
skein_load_target_close(struct skein_load_target *target)
{
    if (target && target->close)
        target->close(target);
}

int
load_open_dns(struct skein_dns **out_dns, char out_why[WHY_BYTES])
{
    static const struct skein_dns_options options = SKEIN_DNS_OPTIONS_INIT;
    int rc = skein_dns_open_why(out_dns, &options, NULL);
    return rc < 0 ? FAIL_WITH(rc, out_why, "no resolver: %s", skein_error_text(rc)) : 0;
}

int
load_headers_split(const struct skein_load_request *request,
                   struct skein_http_field out_fields[LOAD_HEADER_COUNT_MAX],
                   char out_why[WHY_BYTES])
{
    if (request->header_count > LOAD_HEADER_COUNT_MAX)
        return FAIL_WITH(-SKEIN_EINVALID, out_why, "more than %d headers", LOAD_HEADER_COUNT_MAX);
    for (size_t i = 0; i < request->header_count; i++) {
        char *name = mem_strdup(request->headers[i]), *at = name;
        out_fields[i].name = name;
        for (; *at && *at != ':'; at++)
            *at = (char)tolower((unsigned char)*at);
        if (!*at || at == name)
            return FAIL_WITH(-SKEIN_EINVALID, out_why, "header %zu is not \"name: value\"", i + 1);
        *at++ = '\0';
        out_fields[i].value = at + strspn(at, " \t");
    }
    return 0;
}

void
load_headers_free(struct skein_http_field fields[LOAD_HEADER_COUNT_MAX])
{
    for (size_t i = 0; i < LOAD_HEADER_COUNT_MAX; i++)
        mem_free((char *)fields[i].name);
}
