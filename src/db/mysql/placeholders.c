/* SPDX-License-Identifier: Apache-2.0 */
/* MySQL has only positional parameters, so $N becomes ?. Values never enter the text. */
#include "db/mysql/internal.h"
#include "db/number.h"

static bool
is_identifier_byte(char c)
{
    return (c >= '0' && c <= '9') || ((c | 0x20) >= 'a' && (c | 0x20) <= 'z') || c == '_' ||
           c == '$' || (unsigned char)c >= 0x80;
}

/* A doubled quote needs no care: it reads as two strings in a row. */
static size_t
quoted_bytes(const char *text, bool escapes)
{
    size_t at = 1;
    while (text[at] && text[at] != text[0])
        at += escapes && text[0] != '`' && text[at] == '\\' && text[at + 1] ? 2 : 1;
    return at + (text[at] != 0);
}

static size_t
token_bytes(const char *text, bool escapes)
{
    if (*text == '\'' || *text == '"' || *text == '`')
        return quoted_bytes(text, escapes);
    if (*text == '#' || (text[0] == '-' && text[1] == '-' && (unsigned char)text[2] <= ' '))
        return strcspn(text, "\n");
    /* The server executes what is in a comment that begins with an exclamation mark. */
    if (text[0] == '/' && text[1] == '*' && text[2] != '!') {
        const char *end = strstr(text + 2, "*/");
        return end ? (size_t)(end + 2 - text) : strlen(text);
    }
    size_t bytes = 0;
    while (is_identifier_byte(text[bytes]))
        bytes++;
    return bytes ? bytes : 1;
}

char *
db_mysql_rewrite(struct mariadb_statement *statement, bool escapes)
{
    char *text = mem_alloc(statement->base.sql_bytes + 1), *to = text;
    size_t capacity = 0, plain_count = 0;
    for (const char *from = statement->base.sql; *from;) {
        size_t bytes = token_bytes(from, escapes);
        int64_t number = *from == '?' ? (int64_t)++plain_count : 0;
        if (*from == '$' && (!db_parse_int(from + 1, bytes - 1, &number) || number > UINT16_MAX))
            number = 0;
        if (number > 0) {
            mem_grow(&statement->numbers, &capacity, statement->mark_count, sizeof(uint32_t));
            statement->numbers[statement->mark_count++] = (uint32_t)number - 1;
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
    if (plain_count == 0 || plain_count == statement->mark_count)
        return text;
    mem_free(text);
    return NULL;
}
