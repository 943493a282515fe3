/* SPDX-License-Identifier: Apache-2.0 */
/* Looking up operations, and checking arguments against their definitions. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "cluster/admin/operation.h"
#include "http/text.h"

#define ALPHANUMERIC "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"

const struct admin_operation *
admin_operation_at(size_t place)
{
    skein_assert(place < admin_operation_count);
    return &admin_operations[place];
}

const struct admin_operation *
admin_operation_find(const char *name)
{
    for (size_t i = 0; i < admin_operation_count; i++)
        if (strcmp(admin_operation_at(i)->name, name) == 0)
            return &admin_operations[i];
    return NULL;
}

const struct admin_param *
admin_param_find(const struct admin_operation *operation, const char *name)
{
    for (const struct admin_param *param = operation->params; param->name; param++)
        if (strcmp(param->name, name) == 0)
            return param;
    return NULL;
}

const struct admin_param *
admin_path_param(const struct admin_operation *operation)
{
    return strchr(operation->path, '{') ? &operation->params[0] : NULL;
}

bool
admin_has_json_body(const struct admin_operation *operation)
{
    return operation->method[0] == 'P' && !(operation->flags & ADMIN_TAKES_BYTES);
}

json_t *
admin_argument_of_text(const struct admin_param *param, const char *text)
{
    uint64_t number;
    if (param && param->type == ADMIN_INTEGER && http_parse_length(text, &number))
        return json_integer((json_int_t)number);
    if (param && param->type == ADMIN_BOOLEAN && (!strcmp(text, "true") || !strcmp(text, "false")))
        return json_boolean(text[0] == 't');
    return json_string(text);
}

bool
admin_argument_add(const struct admin_operation *operation, json_t *args, const char *word,
                   char out_why[512])
{
    char *name = mem_strdup(word), *value = name;
    char *member = strsep(&value, "=");
    strsep(&member, ".");
    int rc = -1;
    if (value && !member) {
        rc = json_object_set_new(args, name,
                                 admin_argument_of_text(admin_param_find(operation, name), value));
    } else if (value) {
        if (!json_object_get(args, name))
            json_object_set_new(args, name, json_object());
        rc = json_object_set_new(json_object_get(args, name), member,
                                 strcmp(value, "null") == 0 ? json_null() : json_string(value));
    }
    if (rc < 0)
        snprintf(out_why, 512, "\"%.64s\" is not NAME=VALUE in UTF-8", word);
    mem_free(name);
    return rc == 0;
}

bool
admin_is_name(const char *text)
{
    size_t count = strspn(text, ALPHANUMERIC "._-");
    return strspn(text, ALPHANUMERIC) > 0 && count <= ADMIN_NAME_MAX && text[count] == '\0';
}

/* Lengths count characters, as they do in JSON Schema. */
static bool
is_text(const char *text, int64_t min, int64_t max)
{
    int64_t count = 0;
    for (const unsigned char *c = (const unsigned char *)text; *c; c++) {
        if (*c < ' ' || *c == 0x7f)
            return false;
        count += (*c & 0xc0) != 0x80;
    }
    return count >= min && count <= max;
}

static bool
is_choice(const char *text, const char *choices)
{
    for (size_t count; *choices; choices += count + (choices[count] == ' ')) {
        count = strcspn(choices, " ");
        if (count == strlen(text) && memcmp(choices, text, count) == 0)
            return true;
    }
    return false;
}

static bool
is_cursor(const char *text)
{
    for (int i = 0; i < 4; i++) {
        size_t count = strspn(text, "0123456789abcdef");
        if (count < 1 || count > 15 || text[count] != (i < 3 ? '-' : '\0'))
            return false;
        text += count + 1;
    }
    return true;
}

static bool
is_map(json_t *map)
{
    const char *name;
    json_t *value;
    json_object_foreach(map, name, value)
    {
        double number = json_number_value(value), limit = (double)ADMIN_INTEGER_MAX;
        if (!admin_is_name(name) || json_is_object(value) || json_is_array(value) ||
            number > limit || number < -limit ||
            (json_is_string(value) && !is_text(json_string_value(value), 0, ADMIN_MAP_TEXT_MAX)))
            return false;
    }
    return json_is_object(map) && json_object_size(map) <= ADMIN_MAP_COUNT_MAX;
}

static bool
fits(const struct admin_param *param, json_t *value)
{
    const char *text = json_string_value(value);
    double number = json_number_value(value);
    switch (param->type) {
    case ADMIN_INTEGER:
        return json_is_number(value) && number >= (double)param->min &&
               number <= (double)param->max && number == (double)(int64_t)number;
    case ADMIN_BOOLEAN:
        return json_is_boolean(value);
    case ADMIN_TEXT:
        return text && is_text(text, param->min, param->max);
    case ADMIN_NAME:
        return text && admin_is_name(text);
    case ADMIN_HEX:
        return text && strlen(text) == (size_t)param->max &&
               text[strspn(text, "0123456789abcdefABCDEF")] == '\0';
    case ADMIN_CHOICE:
        return text && is_choice(text, param->choices);
    case ADMIN_CURSOR:
        return text && is_cursor(text);
    case ADMIN_MAP:
        return is_map(value);
    }
    return false;
}

static void
describe(const struct admin_param *param, char *out, size_t bytes)
{
    switch (param->type) {
    case ADMIN_INTEGER:
        snprintf(out, bytes, "a whole number from %" PRId64 " to %" PRId64, param->min, param->max);
        break;
    case ADMIN_BOOLEAN:
        snprintf(out, bytes, "true or false");
        break;
    case ADMIN_TEXT:
        snprintf(out, bytes, "%" PRId64 " to %" PRId64 " characters, none a control character",
                 param->min, param->max);
        break;
    case ADMIN_NAME:
        snprintf(
            out, bytes,
            "up to %d letters, digits, \".\", \"-\" or \"_\", beginning with a letter or digit",
            ADMIN_NAME_MAX);
        break;
    case ADMIN_HEX:
        snprintf(out, bytes, "%" PRId64 " hexadecimal digits", param->max);
        break;
    case ADMIN_CHOICE:
        snprintf(out, bytes, "one of: %s", param->choices);
        break;
    case ADMIN_CURSOR:
        snprintf(out, bytes, "the cursor of an event");
        break;
    case ADMIN_MAP:
        snprintf(out, bytes,
                 "an object of up to %d plain names, each with a number, a boolean, null or a line "
                 "of up to %d characters",
                 ADMIN_MAP_COUNT_MAX, ADMIN_MAP_TEXT_MAX);
        break;
    }
}

static void
explain_unknown(const struct admin_operation *operation, const char *name, char out_why[512])
{
    size_t at = (size_t)snprintf(out_why, 512, "%s has no argument \"%.64s\"; it takes%s",
                                 operation->name, name, operation->params[0].name ? "" : " none");
    for (const struct admin_param *param = operation->params; param->name; param++)
        at += (size_t)snprintf(out_why + at, 512 - at, "%s %s",
                               param == operation->params ? "" : ",", param->name);
}

bool
admin_arguments_check(const struct admin_operation *operation, json_t *args, char out_why[512])
{
    char expected[256];
    for (void *at = json_object_iter(args); at; at = json_object_iter_next(args, at)) {
        if (!admin_param_find(operation, json_object_iter_key(at))) {
            explain_unknown(operation, json_object_iter_key(at), out_why);
            return false;
        }
    }
    for (const struct admin_param *param = operation->params; param->name; param++) {
        json_t *value = json_object_get(args, param->name);
        if (value ? !fits(param, value) : param->required) {
            describe(param, expected, sizeof(expected));
            snprintf(out_why, 512, "\"%s\" %s %s", param->name,
                     value ? "must be" : "is missing; give", expected);
            return false;
        }
        if (json_is_real(value)) /* such as 3.0 */
            json_object_set_new(args, param->name,
                                json_integer((json_int_t)json_real_value(value)));
    }
    return true;
}
