/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes a described struct. The stored form must have exactly the bytes of
 * skein/detail/stored.hpp, which tests/cpp/languages_test.cc checks. A failure ends the recursion,
 * so the writer's limit of depth also stops a struct that points to itself.
 */
#include "core/type/type.h"

#include <math.h>
#include <stdio.h>

#include "base/text/utf8.h"

struct writer {
    struct skein_json *json;
    enum skein_encoding encoding;
    const struct skein_field *wrong;
};

static void put_struct(struct writer *writer, const char *key, const struct skein_type *type,
                       const char *base);

static bool
require(struct writer *writer, bool holds, const struct skein_field *field, const char *problem)
{
    if (!holds && !writer->json->error) {
        writer->json->error = -SKEIN_EINVALID;
        writer->json->problem = problem;
        writer->wrong = field;
    }
    return holds;
}

static bool
is_exact(const struct writer *writer)
{
    return writer->encoding != SKEIN_ENCODING_JSON;
}

bool
type_is_zero(const struct skein_type *type, const char *base)
{
    if (type_check(type) & TYPE_OMITS_MEMBER)
        return false; /* so that it is refused */
    for (size_t i = 0; i < type->count; i++)
        if (!field_is_zero(&type->fields[i], base))
            return false;
    return true;
}

static __attribute__((noinline)) void
put_scalar(struct writer *writer, const char *key, const struct skein_field *field,
           const void *item)
{
    struct skein_json *json = writer->json;
    if (field->unit_ns > 0) {
        char text[SKEIN_JSON_TIME_BYTES];
        require(writer, scalar_format_time(field, item, text) || !is_exact(writer), field,
                "has a time that JSON cannot hold");
        skein_json_text(json, key, text);
    } else if (field->kind == SKEIN_KIND_UINT) {
        skein_json_uint(json, key, field_load(item, field->item_bytes, false));
    } else if (field->kind == SKEIN_KIND_INT) {
        skein_json_int(json, key, (int64_t)field_load(item, field->item_bytes, true));
    } else if (field->kind == SKEIN_KIND_BOOL) {
        skein_json_bool(json, key, *(const uint8_t *)item != 0);
    } else if (field->kind == SKEIN_KIND_REAL) {
        double value = field->item_bytes == sizeof(float) ? scalar_widen(*(const float *)item)
                                                          : *(const double *)item;
        require(writer, isfinite(value) || !is_exact(writer), field,
                "has a number that is not finite");
        skein_json_real(json, key, value);
    } else if (field->kind == SKEIN_KIND_ENUM) {
        const struct skein_type *type = field->type();
        uint64_t value = field_load(item, field->item_bytes, false);
        const char *name = value < type->count ? type->enumerators[value] : NULL;
        require(writer, name, field, "has an enum whose value has no name");
        skein_json_text(json, key, name);
    } else {
        size_t bytes;
        const char *text = field_text(field, item, &bytes);
        if (require(writer, text, field, "has a char array without a NUL") &&
            require(writer, !is_exact(writer) || utf8_valid(text, bytes), field,
                    "has text that is not UTF-8; keep other data in SKEIN_BYTES"))
            skein_json_text_bytes(json, key, text, bytes);
    }
}

static void
put_item(struct writer *writer, const char *key, const struct skein_field *field, const char *item)
{
    if (field->kind == SKEIN_KIND_STRUCT)
        put_struct(writer, key, field->type(), item);
    else
        put_scalar(writer, key, field, item);
}

static void
put_field(struct writer *writer, const char *key, const struct skein_field *field, const char *base)
{
    const char *items = base + field->offset;
    if (field->flag_end > 0 && !base[field->flag_end - 1]) {
        skein_json_null(writer->json, key);
        return;
    }
    if (field->count_bytes == 0) {
        put_item(writer, key, field, items);
        return;
    }
    uint64_t count = field_load(base + field->count_offset, field->count_bytes, false);
    if (field->is_pointer)
        memcpy(&items, base + field->offset, sizeof(items));
    if (!require(writer, count <= (items ? field_capacity(field) : 0), field,
                 "has a count that exceeds its array"))
        return;
    if (field->kind == SKEIN_KIND_BYTE) {
        skein_json_base64(writer->json, key, items ? items : "", count);
        return;
    }
    skein_json_array(writer->json, key);
    for (size_t i = 0; i < count && !writer->json->error; i++)
        put_item(writer, NULL, field, items + i * field->item_bytes);
    skein_json_end(writer->json);
}

static bool
is_left_out(const struct writer *writer, const struct skein_field *field, const char *base)
{
    if (writer->encoding == SKEIN_ENCODING_STORED ||
        (writer->encoding == SKEIN_ENCODING_RECORD && field_is_optional(field)))
        return field_is_zero(field, base);
    return field->kind == SKEIN_KIND_NONE;
}

static void
put_struct(struct writer *writer, const char *key, const struct skein_type *type, const char *base)
{
    bool omits_member = type_check(type) & TYPE_OMITS_MEMBER;
    require(writer, !omits_member || !is_exact(writer), type->fields, TYPE_OMISSION);
    if (type->is_wrapper) {
        put_field(writer, key, type->fields, base);
        return;
    }
    skein_json_object(writer->json, key);
    for (size_t i = 0; i < type->count && !writer->json->error; i++) {
        const struct skein_field *field =
            is_exact(writer) ? type_sorted_field(type, i) : &type->fields[i];
        if (!is_left_out(writer, field, base))
            put_field(writer, field_name(field), field, base);
    }
    skein_json_end(writer->json);
}

const struct skein_field *
type_write(struct skein_json *json, const char *key, const struct skein_type *type,
           const void *value, enum skein_encoding encoding)
{
    struct writer writer = {json, encoding, NULL};
    put_struct(&writer, key, type, value);
    return writer.wrong;
}

int
type_finish(struct skein_json *json, const struct skein_field *wrong, struct skein_bytes *out_text,
            char out_why[SKEIN_WHY_BYTES_MAX])
{
    const char *text = NULL;
    size_t bytes = 0;
    int rc = skein_json_finish(json, &text, &bytes, out_why);
    if (wrong && out_why)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "cannot write %s: its struct %s", field_name(wrong),
                 json->problem);
    *out_text = (struct skein_bytes){NULL, (const uint8_t *)text, bytes};
    return rc;
}

void
skein_json_struct(struct skein_json *json, const char *key, const struct skein_type *type,
                  const void *value)
{
    USAGE_NOT_NULL(json);
    TYPE_REQUIRE_STRUCT(type, value);
    type_write(json, key, type, value, SKEIN_ENCODING_JSON);
}

int
skein_struct_write(const struct skein_type *type, const void *value, enum skein_encoding encoding,
                   struct skein_arena *arena, struct skein_bytes *out_text,
                   char out_why[SKEIN_WHY_BYTES_MAX])
{
    TYPE_REQUIRE_STRUCT(type, value);
    USAGE_NOT_NULL(arena);
    struct skein_json json;
    type_begin_json(arena, &json);
    return type_finish(&json, type_write(&json, NULL, type, value, encoding), out_text, out_why);
}
