/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Rewrites each $N placeholder as ?, because MySQL has only positional parameters. The values are
 * bound separately, and never inserted into the SQL text.
 */
#include "db/mysql/internal.h"
#include "db/number.h"

static int64_t
param_number(const char *token, size_t bytes)
{
    int64_t number;
    if (*token != '$' || !db_parse_int(token + 1, bytes - 1, &number) || number > UINT16_MAX)
        return 0;
    return number;
}

char *
db_mysql_rewrite(struct skein_db *db, struct mariadb_statement *statement)
{
    char *text = mem_alloc(statement->base.sql_bytes + 1), *to = text;
    size_t capacity = 0, plain_count = 0;
    for (const char *from = statement->base.sql; *from;) {
        size_t bytes = db_text_token(db, from);
        int64_t number = *from == '?' ? (int64_t)++plain_count : param_number(from, bytes);
        if (number > 0) {
            mem_grow(&statement->numbers, &capacity, statement->placeholder_count,
                     sizeof(uint32_t));
            statement->numbers[statement->placeholder_count++] = (uint32_t)number - 1;
            if ((size_t)number > statement->base.param_count)
                statement->base.param_count = (size_t)number;
            *to++ = '?';
        } else {
            memcpy(to, from, bytes);
            to += bytes;
        }
        from += bytes;
    }
    *to = 0;
    if (plain_count == 0 || plain_count == statement->placeholder_count)
        return text;
    mem_free(text);
    return NULL;
}
