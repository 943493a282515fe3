/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/sim/transcript/transcript.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

static bool
fits_type(json_t *value, const char *type, /* NOLINT(misc-no-recursion) */
          char out_name[ADMIN_NAME_MAX])
{
    if (isupper((unsigned char)*type))
        return json_is_object(value) && !sim_schema_misfit(value, type, out_name);
    return *type == 's'   ? json_is_string(value)
           : *type == 'i' ? json_is_integer(value)
           : *type == 'b' ? json_is_boolean(value)
                          : json_is_object(value);
}

static bool
fits_field(json_t *value, const char *type, /* NOLINT(misc-no-recursion) */
           char out_name[ADMIN_NAME_MAX])
{
    char mark = type[strcspn(type, "?[ ")];
    if (mark != '[')
        return (mark == '?' && json_is_null(value)) || fits_type(value, type, out_name);
    bool all = json_is_array(value);
    for (size_t i = 0; i < json_array_size(value) && all; i++)
        all = fits_type(json_array_get(value, i), type, out_name);
    return all;
}

const char *
sim_schema_misfit(json_t *object, const char *schema, /* NOLINT(misc-no-recursion) */
                  char out_name[ADMIN_NAME_MAX])
{
    json_t *names = admin_schema_blank(schema), *unused;
    const char *name;
    out_name[0] = '\0';
    json_object_update_missing(names, object);
    json_object_foreach(names, name, unused)
    {
        const char *type = admin_schema_type(schema, name);
        if (type && fits_field(json_object_get(object, name), type, out_name))
            continue;
        if (!out_name[0])
            snprintf(out_name, ADMIN_NAME_MAX, "%s", name);
        break;
    }
    json_decref(names);
    return out_name[0] ? out_name : NULL;
}
