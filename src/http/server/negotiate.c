/* SPDX-License-Identifier: Apache-2.0 */
/* Middleware that adapts a response to the request's headers: CORS and compression. */
#include "base/options.h"
#include "base/usage.h"
#include "http/exchange.h"
#include "skein/http_middleware.h"

static int
answer_preflight(struct skein_http_exchange *x, const struct skein_http_cors_options *options,
                 const char *method)
{
    char age[HTTP_NUMBER_BYTES_MAX + 1];
    const char *headers = options->headers;
    if (!headers)
        headers = skein_http_header(x, "access-control-request-headers");
    skein_http_add_header(x, "Vary",
                          "Access-Control-Request-Method, Access-Control-Request-Headers");
    skein_http_set_header(x, "Access-Control-Allow-Methods",
                          options->methods ? options->methods : method);
    skein_http_set_header(x, "Access-Control-Allow-Headers", headers);
    age[http_format_number(age, options->max_age_s)] = '\0';
    if (options->max_age_s > 0)
        skein_http_set_header(x, "Access-Control-Max-Age", age);
    skein_http_set_status(x, 204);
    return 0;
}

int
skein_http_cors(struct skein_http_exchange *x, void *cors_options)
{
    OBJECT_CHECK(x);
    const struct skein_http_cors_options *options = cors_options;
    OPTIONS_REQUIRE(http_cors_options, options);
    const char *origin = skein_http_header(x, "origin");
    const char *method = skein_http_header(x, "access-control-request-method");
    bool preflight = origin && method && strcmp(x->method, "OPTIONS") == 0;
    bool any = http_list_find(options->origins, "*") != NULL;
    bool listed =
        origin && origin[0] && !strchr(origin, ',') && http_list_find(options->origins, origin);
    x->out.has_cors_policy = true;
    x->out.varies_by_origin |= !any;
    if (!any)
        skein_http_add_header(x, "Vary", "Origin");
    if (!any && !listed)
        return preflight ? skein_http_reply_error(x, 403) : skein_http_next(x);
    skein_http_set_header(x, "Access-Control-Allow-Origin", any ? "*" : origin);
    if (options->credentials && !any)
        skein_http_set_header(x, "Access-Control-Allow-Credentials", "true");
    if (preflight)
        return answer_preflight(x, options, method);
    skein_http_set_header(x, "Access-Control-Expose-Headers", options->exposed_headers);
    return skein_http_next(x);
}

static bool
is_encoded(const struct http_fields *headers)
{
    for (uint32_t i = 0; i < headers->count; i++)
        if (http_same(headers->at[i].name, "content-encoding") &&
            !http_same(headers->at[i].value, "identity"))
            return true;
    return false;
}

int
skein_http_gzip(struct skein_http_exchange *x, void *unused)
{
    OBJECT_CHECK(x);
    int rc = http_gzip_decode(x);
    if (rc == 0 && is_encoded(&x->in.headers)) {
        skein_http_set_header(x, "Accept-Encoding", http_has_gzip ? "gzip" : "identity");
        return skein_http_reply_error(x, 415);
    }
    if (rc == 0)
        rc = http_gzip_encode(x);
    return rc < 0 ? rc : skein_http_next(x);
}
