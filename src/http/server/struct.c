/* SPDX-License-Identifier: Apache-2.0 */
/* Bodies, parameters and replies as the described structs of skein/struct.h. */
#include "core/failure.h"
#include "core/type/type.h"
#include "http/exchange.h"
#include "http/json.h"

/* A service stores what it is sent, and later writes it within its own arrays and objects. If a
 * body could be as deep as a reply, one request could make every list with its row fail. */
#define BODY_DEPTH_MAX (SKEIN_JSON_DEPTH_MAX / 2)

struct skein_arena
skein_http_arena(struct skein_http_exchange *x)
{
    OBJECT_CHECK(x);
    struct skein_json json;
    skein_http_begin_json(x, &json);
    return (struct skein_arena){.alloc = json.alloc, .owner = x};
}

int
skein_http_read_struct(struct skein_http_exchange *x, const struct skein_type *type,
                       void *out_value, uint64_t deadline_ns)
{
    OBJECT_CHECK(x);
    TYPE_REQUIRE_STRUCT(type, out_value);
    struct skein_json_value value;
    const char *text = NULL;
    size_t bytes = 0;
    struct skein_arena arena = skein_http_arena(x);
    int rc = http_json_text(x, &text, &bytes, deadline_ns);
    if (rc < 0 || type_read_quickly(type, out_value, SKEIN_ENCODING_JSON, text, bytes, &arena))
        return rc;
    int depth = skein_http_parse_json(x, &value, deadline_ns);
    if (depth < 0)
        return depth;
    struct skein_json_error error;
    if (depth > BODY_DEPTH_MAX)
        rc = skein_json_explain(text, value.text, "is nested more than 64 levels deep", &error);
    else
        rc = type_read(type, out_value, SKEIN_ENCODING_JSON, text, value, &arena, &error);
    return rc == -SKEIN_EINVALID ? http_json_refuse(x, &error) : rc;
}

static const char *
find_parameter(void *x, const char *name)
{
    const char *text = skein_http_param(x, name);
    return text ? text : skein_http_query(x, name);
}

int
skein_http_read_params(struct skein_http_exchange *x, const struct skein_type *type,
                       void *out_value)
{
    OBJECT_CHECK(x);
    TYPE_REQUIRE_STRUCT(type, out_value);
    struct skein_arena arena = skein_http_arena(x);
    struct skein_json_error error;
    int rc = type_read_params(type, out_value, find_parameter, x, &arena, &error);
    return rc == -SKEIN_EINVALID ? http_json_refuse(x, &error) : rc;
}

int
skein_http_reply_struct(struct skein_http_exchange *x, int status, const struct skein_type *type,
                        const void *value)
{
    OBJECT_CHECK(x);
    TYPE_REQUIRE_STRUCT(type, value);
    char buffer[2 * SKEIN_WHY_BYTES_MAX], *why = buffer;
    size_t bytes = type_write_json_quickly(type, value, buffer, sizeof(buffer));
    if (bytes > 0)
        return skein_http_reply(x, status, "application/json", buffer, bytes);
    struct skein_arena arena = skein_http_arena(x);
    struct skein_bytes text;
    int rc = skein_struct_write(type, value, SKEIN_ENCODING_JSON, &arena, &text, why);
    /* The handler has done its work, so the status must neither blame the client nor invite a
     * retry. */
    if (rc < 0)
        return failure_record(rc, FAILURE_MAY_HAVE_ACTED, "%s", why);
    return skein_http_reply(x, status, "application/json", text.data, text.count);
}
