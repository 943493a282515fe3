/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Stores the names of the table, column and constraint in a struct skein_db_error. That struct is
 * public and cannot grow, so the names are stored at the end of `text`, after the NUL of the
 * message. The last byte of `text` holds the total length of the three names, with their NULs. That
 * byte is 0 in an error without names, even if the message fills the whole field.
 */
#include <stdio.h>

#include "base/usage.h"
#include "core/rejection.h"
#include "db/sql/driver.h"
#include "skein/log.h"

#define TEXT_BYTES sizeof(((struct skein_db_error *)0)->text)
#define NAME_BYTES_MAX 64 /* the longest identifier of PostgreSQL and MySQL */

size_t
db_error_text_bytes(const struct skein_db_error *error)
{
    size_t names_bytes = (uint8_t)error->text[TEXT_BYTES - 1];
    return names_bytes ? TEXT_BYTES - 1 - names_bytes : TEXT_BYTES;
}

struct db_name
db_name_between(const char *text, const char *before, const char *after)
{
    const char *begin = NULL;
    for (const char *at = text; (at = strstr(at, before)); at++)
        begin = at + strlen(before);
    const char *end = begin ? strstr(begin, after) : NULL;
    return end ? (struct db_name){begin, (size_t)(end - begin)} : (struct db_name){0};
}

void
db_error_set_names(struct skein_db_error *error, struct db_name table, struct db_name column,
                   struct db_name constraint)
{
    const struct db_name names[] = {table, column, constraint};
    char block[BASE_COUNT_OF(names) * (NAME_BYTES_MAX + 1)];
    _Static_assert(sizeof(block) <= UINT8_MAX, "its length fits a byte");
    size_t used = 0;
    for (size_t i = 0; i < BASE_COUNT_OF(names); i++) {
        size_t bytes = names[i].bytes < NAME_BYTES_MAX ? names[i].bytes : NAME_BYTES_MAX;
        if (bytes > 0)
            memcpy(block + used, names[i].data, bytes);
        block[used + bytes] = 0;
        used += bytes + 1;
    }
    if (used == BASE_COUNT_OF(names))
        return;
    char *begin = error->text + TEXT_BYTES - 1 - used;
    begin[-1] = 0; /* this shortens a message that is too long */
    memcpy(begin, block, used);
    error->text[TEXT_BYTES - 1] = (char)used;
}

static const char *
name_at(const struct skein_db_error *error, unsigned index)
{
    const char *name = error->text + db_error_text_bytes(error),
               *end = error->text + TEXT_BYTES - 1;
    for (; name < end; index--) {
        const char *nul = memchr(name, 0, (size_t)(end - name));
        if (!nul)
            break;
        if (index == 0)
            return name;
        name = nul + 1;
    }
    return "";
}

const char *
skein_db_error_table(const struct skein_db_error *error)
{
    USAGE_NOT_NULL(error);
    return name_at(error, 0);
}

const char *
skein_db_error_column(const struct skein_db_error *error)
{
    USAGE_NOT_NULL(error);
    return name_at(error, 1);
}

const char *
skein_db_error_constraint(const struct skein_db_error *error)
{
    USAGE_NOT_NULL(error);
    return name_at(error, 2);
}

void
db_error_note_rejection(const struct skein_db_error *error)
{
    char quoted[3][NAME_BYTES_MAX + 16], number[32] = "", fields[REJECTION_BYTES];
    for (unsigned i = 0; i < BASE_COUNT_OF(quoted); i++)
        skein_log_quote(quoted[i], sizeof(quoted[i]), name_at(error, i), strlen(name_at(error, i)));
    if (error->server_code)
        snprintf(number, sizeof(number), " server_code=%d", error->server_code);
    bool has_state = strspn(error->state, "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ") == 5;
    snprintf(fields, sizeof(fields), "sqlstate=%s%s table=%s column=%s constraint=%s",
             has_state ? error->state : "\"\"", number, quoted[0], quoted[1], quoted[2]);
    rejection_note(fields);
}
