/* SPDX-License-Identifier: Apache-2.0 */
/* JSON bodies, as text or as jansson's values. */
#include "http/json.h"

#include <errno.h>
#include <stdio.h>

#include "base/usage.h"
#include "base/text/utf8.h"
#include "core/json/json.h"
#include "http/blame.h"
#include "http/exchange.h"
#include "http/url.h"

/* The tree of "[{},{},..." takes about this many times the memory of its text. */
#define EXPANSION 80

static bool
is_json(const char *type)
{
    const char *suffix = type ? memchr(type, '+', strcspn(type, ";")) : NULL;
    return http_list_find(type, "application/json") || http_list_find(suffix, "+json");
}

/* An upper bound for the memory that parsing takes: each comma or bracket may begin a value. */
static uint64_t
tree_bytes(const char *text, size_t bytes)
{
    uint64_t values = 1;
    for (size_t i = 0; i < bytes; i++)
        values += text[i] == ',' ? 1 : text[i] == '{' || text[i] == '[' ? 2 : 0;
    return values * EXPANSION + bytes;
}

static void
explain(struct skein_http_exchange *x, int status, const struct skein_json_error *error)
{
    /* Without memory for the copy, the response has only its status. */
    struct skein_json_error *copy = skein_http_alloc(x, sizeof(*copy));
    x->json_error = copy ? memcpy(copy, error, sizeof(*copy)) : NULL;
    x->explained_status = status;
}

int
http_json_refuse(struct skein_http_exchange *x, const struct skein_json_error *error)
{
    explain(x, 400, error);
    x->is_refused = false;
    return http_blame_peer(x, -SKEIN_EINVALID, error->text);
}

void
http_explain_refusal(struct skein_http_exchange *x, int status, const char *text, const char *field)
{
    if (x->is_refused)
        x->json_error = NULL;
    x->is_refused = x->front && status != 0;
    if (!x->is_refused)
        return;
    struct skein_json_error error = {0};
    snprintf(error.text, sizeof(error.text), "%s", text);
    snprintf(error.field, sizeof(error.field), "%s", field);
    explain(x, status, &error);
}

const struct skein_json_error *
skein_http_json_error(const struct skein_http_exchange *x)
{
    OBJECT_CHECK(x);
    return x->json_error;
}

int
http_json_text(struct skein_http_exchange *x, const char **out_text, size_t *out_bytes,
               uint64_t deadline_ns)
{
    const char *text;
    size_t bytes;
    int rc = skein_http_body(x, &text, &bytes, deadline_ns);
    if (rc < 0)
        return rc;
    if (!is_json(skein_http_header(x, "content-type")))
        return http_blame_peer(x, -SKEIN_EFORMAT, "the content type is not JSON");
    *out_text = text;
    *out_bytes = bytes;
    /* Count the values only if the text could be too large with a bracket in every byte. */
    uint64_t available_bytes = x->budget->bytes_max - x->budget->used_bytes;
    if ((uint64_t)bytes * (2 * EXPANSION + 1) + EXPANSION > available_bytes &&
        tree_bytes(text, bytes) > available_bytes)
        return http_blame_peer(x, -SKEIN_ETOOBIG, "the JSON is too large");
    return 0;
}

/* **Returns** as skein_json_parse and skein_http_body. */
static int
read_body(struct skein_http_exchange *x, const char **out_text, struct skein_json_value *out_value,
          uint64_t deadline_ns)
{
    size_t bytes = 0;
    int rc = http_json_text(x, out_text, &bytes, deadline_ns);
    if (rc < 0)
        return rc;
    struct skein_json_error error;
    int depth = skein_json_parse_why(*out_text, bytes, out_value, &error);
    return depth < 0 ? http_json_refuse(x, &error) : depth;
}

static int
check_strictly(struct skein_http_exchange *x, const char *text, struct skein_json_value value)
{
    struct skein_json_error error;
    int rc = json_check_strict(text, value, &error);
    return rc == -SKEIN_EINVALID ? http_json_refuse(x, &error) : rc;
}

int
skein_http_parse_json(struct skein_http_exchange *x, struct skein_json_value *out_value,
                      uint64_t deadline_ns)
{
    OBJECT_CHECK(x);
    const char *text = NULL;
    int depth = read_body(x, &text, out_value, deadline_ns);
    if (depth < 0)
        return depth;
    int rc = check_strictly(x, text, *out_value);
    return rc < 0 ? rc : depth;
}

#ifdef HAVE_JANSSON
#include <jansson.h>

int
skein_http_json(struct skein_http_exchange *x, struct json_t **out_value, uint64_t deadline_ns)
{
    OBJECT_CHECK(x);
    struct skein_json_value body = {0};
    const char *text = NULL;
    int rc = read_body(x, &text, &body, deadline_ns);
    if (rc < 0)
        return rc;
    json_error_t refusal;
    *out_value =
        json_loadb(body.text, body.bytes, JSON_DECODE_ANY | JSON_REJECT_DUPLICATES, &refusal);
    if (*out_value || (rc = check_strictly(x, text, body)) < 0)
        return *out_value ? 0 : rc;
    if (json_error_code(&refusal) != json_error_numeric_overflow)
        return -SKEIN_ENOMEM; /* the text is valid */
    struct skein_json_error error;
    skein_json_explain(text, body.text + refusal.position - 1, "is too large a number", &error);
    return http_json_refuse(x, &error);
}

static bool
is_utf8_when_decoded(struct skein_http_exchange *x, const char *text, size_t bytes)
{
    char *decoded = skein_http_alloc(x, bytes + 1);
    if (decoded)
        http_form_decode(text, bytes, decoded);
    return !decoded || utf8_valid(decoded, strlen(decoded));
}

/* json_pack fails on a string that is not UTF-8. If the request has one, the client is at fault. */
static bool
request_is_utf8(struct skein_http_exchange *x)
{
    const struct http_fields *headers = &x->in.headers;
    const struct http_buffer *body = &x->in.body;
    for (uint32_t i = 0; i < headers->count; i++)
        if (!utf8_valid(headers->at[i].value, strlen(headers->at[i].value)))
            return false;
    return is_utf8_when_decoded(x, x->target, strlen(x->target)) &&
           (!x->in.body_complete || is_utf8_when_decoded(x, body->data, body->end));
}

int
skein_http_reply_json(struct skein_http_exchange *x, int status, struct json_t *value)
{
    OBJECT_CHECK(x);
    if (!value && !request_is_utf8(x))
        return http_blame_peer(x, -SKEIN_EINVALID, NULL);
    /* The code alone would give 503, but a retry repeats the handler's work and fails again. */
    if (!value)
        return failure_record(-SKEIN_ENOMEM, FAILURE_MAY_HAVE_ACTED,
                              "the JSON reply is NULL; jansson refuses NaN, infinity, a NULL "
                              "string, and text that is not UTF-8");
    struct skein_json json;
    skein_http_begin_json(x, &json);
    http_json_put(&json, NULL, value);
    json_decref(value);
    return skein_http_end_json(x, status, &json);
}

const char *
skein_http_json_text(struct skein_http_exchange *x, const struct json_t *value)
{
    OBJECT_CHECK(x);
    struct skein_json json = {0};
    const char *text;
    size_t bytes;
    http_json_put(&json, NULL, value);
    text = skein_json_finish(&json, &text, &bytes, NULL) == 0 ? http_copy(x, text, bytes) : NULL;
    skein_json_deinit(&json);
    return text;
}

#else

const char *
skein_http_json_text(struct skein_http_exchange *x, const struct json_t *value)
{
    OBJECT_CHECK(x);
    return NULL;
}

int
skein_http_json(struct skein_http_exchange *x, struct json_t **out_value, uint64_t deadline_ns)
{
    OBJECT_CHECK(x);
    return -EOPNOTSUPP;
}

int
skein_http_reply_json(struct skein_http_exchange *x, int status, struct json_t *value)
{
    OBJECT_CHECK(x);
    return -EOPNOTSUPP;
}

#endif
