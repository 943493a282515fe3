/* SPDX-License-Identifier: Apache-2.0 */
#include "config/program.h"

#include <string.h>

#include "base/assert.h"

static bool
is_zero(const char *field, size_t bytes)
{
    return bytes == 0 || (field[0] == 0 && memcmp(field, field + 1, bytes - 1) == 0);
}

void
option_fill_defaults(const struct skein_option *rows, size_t count, void *settings)
{
    for (const struct skein_option *row = rows; row < rows + count; row++) {
        char *field = (char *)settings + row->field_offset, why[SKEIN_WHY_BYTES_MAX];
        if (!row->fallback || !is_zero(field, row->field_bytes))
            continue;
        int rc = row->parse(row, row->fallback, field, why);
        skein_assert(rc == 0);
    }
}

void
option_copy_live(const struct skein_option *rows, size_t count, size_t offset, void *to,
                 const void *from, size_t bytes)
{
    for (const struct skein_option *row = rows; row < rows + count; row++) {
        size_t at = row->field_offset - offset;
        if (row->live && row->field_offset >= offset && at + row->field_bytes <= bytes)
            memcpy((char *)to + at, (const char *)from + at, row->field_bytes);
    }
}

bool
option_is_shadowed(const struct skein_config_schema *schema, size_t index)
{
    const struct skein_option *row = &schema->options[index];
    for (size_t i = 0; row->yields && i < schema->option_count; i++)
        if (!schema->options[i].yields && strcmp(schema->options[i].name, row->name) == 0)
            return true;
    return false;
}
