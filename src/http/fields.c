/* SPDX-License-Identifier: Apache-2.0 */
/* Headers and trailers. */
#include "core/failure.h"
#include "core/owner.h"
#include "http/memory.h"

int
http_fields_add(struct skein_http_exchange *x, struct http_fields *fields, const char *name,
                const char *value)
{
    if (fields->count == fields->capacity) {
        uint32_t capacity = fields->capacity ? 2 * fields->capacity : 8;
        struct skein_http_field *at = http_allocate(x, capacity * sizeof(at[0]));
        if (!at)
            return -SKEIN_ENOMEM;
        if (fields->count > 0)
            memcpy(at, fields->at, fields->count * sizeof(at[0]));
        fields->at = at;
        fields->capacity = capacity;
    }
    fields->at[fields->count++] = (struct skein_http_field){name, value};
    return 0;
}

const char *
http_fields_find(const struct http_fields *fields, const char *name)
{
    for (uint32_t i = 0; i < fields->count; i++)
        if (http_same(fields->at[i].name, name))
            return fields->at[i].value;
    return NULL;
}

void
http_fields_remove(struct http_fields *fields, const char *name)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < fields->count; i++)
        if (!http_same(fields->at[i].name, name))
            fields->at[kept++] = fields->at[i];
    fields->count = kept;
}

/* Keeps only those fields of early hints on which browsers act. */
int
http_keep_hints(struct skein_http_exchange *x, int status)
{
    int rc = 0;
    for (uint32_t i = 0; x->tap && status == 103 && rc == 0 && i < x->in.headers.count; i++) {
        const struct skein_http_field *field = &x->in.headers.at[i];
        if (!http_list_find("link,content-security-policy,referrer-policy", field->name))
            continue;
        const char *name = http_copy(x, field->name, strlen(field->name));
        const char *value = http_copy(x, field->value, strlen(field->value));
        rc = name && value ? http_fields_add(x, &x->tap->hints, name, value) : -SKEIN_ENOMEM;
    }
    return rc;
}

const char *
skein_http_header(const struct skein_http_exchange *x, const char *name)
{
    OBJECT_CHECK(x);
    return http_fields_find(&x->in.headers, name);
}

bool
skein_http_header_has(const struct skein_http_exchange *x, const char *name, const char *token)
{
    OBJECT_CHECK(x);
    const struct http_fields *fields = &x->in.headers;
    for (uint32_t i = 0; i < fields->count; i++)
        if (http_same(fields->at[i].name, name) && http_list_find(fields->at[i].value, token))
            return true;
    return false;
}

size_t
skein_http_headers(const struct skein_http_exchange *x, const struct skein_http_field **out_fields)
{
    OBJECT_CHECK(x);
    *out_fields = x->in.headers.at;
    return x->in.headers.count;
}

const char *
skein_http_trailer(const struct skein_http_exchange *x, const char *name)
{
    OBJECT_CHECK(x);
    return http_fields_find(&x->in.trailers, name);
}

size_t
skein_http_trailers(const struct skein_http_exchange *x, const struct skein_http_field **out_fields)
{
    OBJECT_CHECK(x);
    *out_fields = x->in.trailers.at;
    return x->in.trailers.count;
}

static int
refuse(struct skein_http_exchange *x, int rc)
{
    x->out.refused = true;
    return x->front ? rc : failure_of(rc, FAILURE_ANSWER, "a header of an outgoing request");
}

#define IS(name, name_bytes, literal) \
    ((name_bytes) == sizeof(literal) - 1 && http_same(name, literal))

/* Takes note of a header that concerns the framing. Returns 1 if it is not to be stored. */
static int
interpret(struct skein_http_exchange *x, const char *name, size_t name_bytes, const char *value)
{
    if (IS(name, name_bytes, "content-length"))
        return http_parse_length(value, &x->out.length) ? 1 : -SKEIN_EINVALID;
    if (IS(name, name_bytes, "connection") && http_list_find(value, "close")) {
        x->out.close = true;
        return 1;
    }
    if (IS(name, name_bytes, "host") && !x->front) {
        x->authority = value;
        return http_is_authority(value) ? 1 : -SKEIN_EINVALID;
    }
    if (IS(name, name_bytes, "user-agent"))
        x->out.user_agent = NULL;
    x->out.has_date |= IS(name, name_bytes, "date");
    return 0;
}

static int
store(struct skein_http_exchange *x, struct http_fields *fields, const char *name,
      size_t name_bytes, const char *value, size_t value_bytes)
{
    char *copy = http_allocate(x, name_bytes + value_bytes + 2);
    if (!copy)
        return refuse(x, -SKEIN_ENOMEM);
    char *value_copy = copy + name_bytes + 1;
    memcpy(copy, name, name_bytes + 1);
    memcpy(value_copy, value, value_bytes);
    value_copy[value_bytes] = '\0';
    int rc = fields == &x->out.headers ? interpret(x, copy, name_bytes, value_copy) : 0;
    if (rc == 0)
        rc = http_fields_add(x, fields, copy, value_copy);
    x->out.field_bytes += name_bytes + value_bytes + 4;
    return rc < 0 ? refuse(x, rc) : 0;
}

static int
add(struct skein_http_exchange *x, struct http_fields *fields, const char *name, const char *value)
{
    /* Trim the value, because HTTP/2 forbids white space around it, and HTTP/1 ignores it. */
    while (*value == ' ' || *value == '\t')
        value++;
    size_t name_bytes = http_token_bytes(name), value_bytes = strlen(value);
    if (name_bytes == 0 || http_value_span(value, value_bytes) != value_bytes ||
        IS(name, name_bytes, "transfer-encoding"))
        return refuse(x, -SKEIN_EINVALID);
    while (value_bytes > 0 && (value[value_bytes - 1] == ' ' || value[value_bytes - 1] == '\t'))
        value_bytes--;
    return store(x, fields, name, name_bytes, value, value_bytes);
}

int
http_add_parsed_header(struct skein_http_exchange *x, const struct skein_http_field *field)
{
    if (x->out.head_sent)
        return -SKEIN_ECLOSED;
    return store(x, &x->out.headers, field->name, strlen(field->name), field->value,
                 strlen(field->value));
}

int
skein_http_add_header(struct skein_http_exchange *x, const char *name, const char *value)
{
    OBJECT_CHECK(x);
    OWNER_CHECK(x->shard);
    return x->out.head_sent ? -SKEIN_ECLOSED : add(x, &x->out.headers, name, value);
}

/* Without middleware's entries, a cache would give one client's variant to another. */
static int
set_vary(struct skein_http_exchange *x, const char *value)
{
    int rc = value ? add(x, &x->out.headers, "Vary", value) : 0;
    if (rc == 0 && x->out.varies_by_encoding && !http_list_find(value, "accept-encoding"))
        rc = add(x, &x->out.headers, "Vary", "Accept-Encoding");
    if (rc == 0 && x->out.varies_by_origin && !http_list_find(value, "origin"))
        rc = add(x, &x->out.headers, "Vary", "Origin");
    return rc;
}

int
skein_http_set_header(struct skein_http_exchange *x, const char *name, const char *value)
{
    OBJECT_CHECK(x);
    OWNER_CHECK(x->shard);
    if (x->out.head_sent)
        return -SKEIN_ECLOSED;
    http_fields_remove(&x->out.headers, name);
    if (http_same(name, "vary"))
        return set_vary(x, value);
    if (value)
        return add(x, &x->out.headers, name, value);
    if (http_same(name, "content-length"))
        x->out.length = HTTP_LENGTH_UNKNOWN;
    if (http_same(name, "user-agent"))
        x->out.user_agent = NULL;
    x->out.has_date &= !http_same(name, "date");
    return 0;
}

int
skein_http_add_trailer(struct skein_http_exchange *x, const char *name, const char *value)
{
    OBJECT_CHECK(x);
    OWNER_CHECK(x->shard);
    if (x->out.ended || x->out.refuses_trailers)
        return -SKEIN_ECLOSED;
    return add(x, &x->out.trailers, name, value);
}
