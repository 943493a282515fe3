/* SPDX-License-Identifier: Apache-2.0 */
/* Responses that are written with skein/json.h. */
#include "core/failure.h"
#include "core/owner.h"
#include "http/exchange.h"
#include "skein/json.h"

static void *
alloc_in_exchange(void *x, size_t bytes)
{
    return skein_http_alloc(x, bytes);
}

void
skein_http_begin_json(struct skein_http_exchange *x, struct skein_json *json)
{
    OBJECT_CHECK(x);
    USAGE_NOT_NULL(json);
    *json = (struct skein_json){.alloc = alloc_in_exchange, .owner = x};
}

int
skein_http_end_json(struct skein_http_exchange *x, int status, struct skein_json *json)
{
    OBJECT_CHECK(x);
    char why[SKEIN_WHY_BYTES_MAX];
    const char *text;
    size_t bytes;
    int rc = skein_json_finish(json, &text, &bytes, why);
    /* The handler has done its work, so the status must neither blame the client nor invite a
     * retry. */
    if (rc < 0)
        return failure_record(rc, FAILURE_MAY_HAVE_ACTED, "%s", why);
    return skein_http_reply(x, status, "application/json", text, bytes);
}

int
skein_http_reply_problem(struct skein_http_exchange *x, int status, const char *text)
{
    OBJECT_CHECK(x);
    struct skein_json json;
    skein_http_begin_json(x, &json);
    skein_json_object(&json, NULL);
    skein_json_text(&json, "error", text);
    skein_json_end(&json);
    return skein_http_end_json(x, status, &json);
}

int
skein_http_errors_as_json(struct skein_http_exchange *x, int status, void *unused)
{
    OBJECT_CHECK(x);
    if (status != x->explained_status || !x->json_error)
        return skein_http_reply_problem(x, status, skein_http_reason(status));
    struct skein_json json;
    skein_http_begin_json(x, &json);
    skein_json_object(&json, NULL);
    skein_json_text(&json, "error", x->json_error->text);
    if (x->json_error->field[0])
        skein_json_text(&json, "field", x->json_error->field);
    skein_json_end(&json);
    return skein_http_end_json(x, status, &json);
}
