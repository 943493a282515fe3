/* SPDX-License-Identifier: Apache-2.0 */
#include "http/json.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/text/utf8.h"
#include "base/wire.h"
#include "cluster/admin/insight.h"
#include "cluster/admin/operation.h"

/* Whether jansson may be asked what is wrong with a text, which it cannot do at any depth. */
static bool
has_few_brackets(const char *text, size_t count)
{
    size_t bracket_count = 0;
    for (size_t i = 0; i < count; i++)
        bracket_count += text[i] == '[' || text[i] == '{';
    return bracket_count <= SKEIN_JSON_DEPTH_MAX;
}

json_t *
admin_json_parse(const void *text, size_t count, json_error_t *out_error)
{
    json_error_t ignored, *error = out_error ? out_error : &ignored;
    size_t mark_bytes = utf8_mark_bytes(text, count);
    const char *at = mark_bytes ? (const char *)text + mark_bytes : text;
    count -= mark_bytes;
    struct skein_json_value checked;
    bool shallow = skein_json_parse(at, count, &checked) >= 0 || has_few_brackets(at, count);
    json_t *value = shallow ? json_loadb(at, count, JSON_REJECT_DUPLICATES, error) : NULL;
    if (json_is_object(value))
        return value;
    if (value || !shallow)
        snprintf(error->text, sizeof(error->text),
                 value ? "not an object" : "malformed, or nested too deeply");
    json_decref(value);
    return NULL;
}

void
admin_json_put(struct wire_writer *out, const json_t *value)
{
    struct skein_json json = {0};
    const char *text;
    size_t bytes;
    http_json_put(&json, NULL, value);
    if (skein_json_finish(&json, &text, &bytes, NULL) < 0)
        mem_exhausted("out of memory for a JSON text");
    wire_put_raw(out, text, bytes);
    skein_json_deinit(&json);
    wire_put_u8(out, '\n');
}

json_t *
admin_json_at(const json_t *array, size_t place)
{
    json_t *element = json_array_get(array, place);
    skein_assert(element);
    return element;
}

json_t *
admin_json_bytes(const void *data, size_t count)
{
    json_t *text = count && memchr(data, 0, count) ? NULL : json_stringn(count ? data : "", count);
    if (text)
        return text;
    uint8_t *copy = mem_alloc(count);
    for (size_t i = 0; i < count; i++) {
        uint8_t byte = ((const uint8_t *)data)[i];
        copy[i] = byte == 0 || byte > 127 ? '?' : byte;
    }
    text = json_stringn((const char *)copy, count);
    mem_free(copy);
    return text;
}

json_t *
admin_json_hex(const void *data, size_t count)
{
    char *digits = mem_alloc(2 * count + 1);
    for (size_t i = 0; i < count; i++)
        snprintf(digits + 2 * i, 3, "%02x", ((const uint8_t *)data)[i]);
    json_t *hex = json_stringn(digits, 2 * count);
    mem_free(digits);
    return hex;
}

json_t *
admin_json_format(const char *format, ...)
{
    char text[1024];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    return admin_json_bytes(text, strlen(text));
}

json_t *
admin_json_count(int64_t value)
{
    return value < 0 ? json_null() : json_integer(value);
}

const char *
admin_text(const json_t *object, const char *name)
{
    const char *text = json_string_value(json_object_get(object, name));
    return text ? text : "";
}

int64_t
admin_integer_or(const json_t *object, const char *name, int64_t fallback)
{
    const json_t *value = json_object_get(object, name);
    return json_is_integer(value) ? json_integer_value(value) : fallback;
}

int64_t
admin_integer(const json_t *object, const char *name)
{
    return admin_integer_or(object, name, 0);
}

bool
admin_is_true(const json_t *object, const char *name)
{
    return json_is_true(json_object_get(object, name));
}

/* ---- the figures of reports ---- */

/* The first check limits the depth, to which jansson would recurse on the reader's stack. */
static void *
parse_figure(const char *text, size_t bytes)
{
    struct skein_json_value checked;
    if (skein_json_parse(text, bytes, &checked) < 0)
        return NULL;
    return json_loadb(text, bytes, JSON_DECODE_ANY, NULL);
}

static void
free_figure(void *parsed)
{
    json_decref(parsed);
}

json_t *
admin_figure(const struct node_report *report, enum figure figure)
{
    static const struct figure_parser parser = {parse_figure, free_figure};
    return report_parsed(report, figure, &parser);
}

void
admin_put_figure(struct node_report *report, enum figure figure, json_t *value)
{
    struct wire_writer text = {0};
    if (!value) /* json_pack has refused a text that is not UTF-8 */
        return;
    admin_json_put(&text, value);
    report_put_bytes(report, figure, bytes_borrow(text.data, text.count - strlen("\n")));
    wire_writer_deinit(&text);
    json_decref(value);
}

void
admin_append_figure(struct node_report *report, enum figure figure, json_t *value)
{
    const char *list = report_text(report, figure);
    struct wire_writer text = {0};
    if (!value)
        return;
    if (strlen(list) > strlen("[]")) {
        wire_put_raw(&text, list, strlen(list) - strlen("]"));
        wire_put_u8(&text, ',');
    } else {
        wire_put_u8(&text, '[');
    }
    admin_json_put(&text, value);
    text.data[text.count - 1] = ']'; /* instead of the newline */
    report_put_bytes(report, figure, bytes_borrow(text.data, text.count));
    wire_writer_deinit(&text);
    json_decref(value);
}
