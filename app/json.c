/* SPDX-License-Identifier: Apache-2.0 */
#include "app/json.h"

#include <jansson.h>

#include "base/text/escape.h"
#include "base/wire.h"
#include "cluster/admin/operation.h"

void
json_print(const char *text, size_t bytes)
{
    escape_json_to_file(stdout, text, bytes, 0);
}

static void
print_compact(const json_t *value)
{
    struct wire_writer line = {0};
    admin_json_put(&line, value);
    fwrite(line.data, 1, line.count - 1, stdout);
    wire_writer_deinit(&line);
}

static void
print_indented(const json_t *value, int indent, int margin)
{
    size_t count = json_object_size(value) + json_array_size(value);
    if (count == 0) {
        print_compact(value);
        return;
    }
    json_t *tree = (json_t *)value; /* jansson's iterators do not take a const value */
    void *member = json_object_iter(tree);
    putchar(json_is_object(value) ? '{' : '[');
    for (size_t i = 0; i < count; i++) {
        printf("%s\n%*s", i > 0 ? "," : "", margin + indent, "");
        if (!member) {
            print_indented(json_array_get(value, i), indent, margin + indent);
            continue;
        }
        json_t *key = json_string_nocheck(json_object_iter_key(member));
        print_compact(key);
        json_decref(key);
        fputs(": ", stdout);
        print_indented(json_object_iter_value(member), indent, margin + indent);
        member = json_object_iter_next(tree, member);
    }
    printf("\n%*s%c", margin, "", json_is_object(value) ? '}' : ']');
}

void
json_print_value(const struct json_t *value, int indent)
{
    if (value && indent > 0)
        print_indented(value, indent, 0);
    else if (value)
        print_compact(value);
}
