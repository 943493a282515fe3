/* SPDX-License-Identifier: Apache-2.0 */
/* DELIMITER, a command of MariaDB's own client that dumps and most stored programs are written
 * with. The server does not know it. */
#include "db/mysql/internal.h"

#define COMMAND_BYTES (sizeof("DELIMITER") - 1)

/* **Returns** the length of the delimiter that a command at @at sets, or 0 if there is none. */
static size_t
read_command(struct skein_db *db, const char *at, const char **out_delimiter)
{
    if (*at == '(' || !db_text_begins(db, at, "DELIMITER"))
        return 0;
    size_t blank_count = strspn(at + COMMAND_BYTES, " \t");
    *out_delimiter = at + COMMAND_BYTES + blank_count;
    return blank_count ? strcspn(*out_delimiter, " \t\r\n") : 0;
}

/* With semicolons, a part is everything up to a statement that is the next command. */
static const char *
find_command(struct skein_db *db, const char *at)
{
    const char *delimiter;
    while (*at && !read_command(db, db_text_skip(db, at), &delimiter))
        at = db_text_end(db, at);
    return at;
}

/* A delimiter counts within a word, as in END$$, but not within a string or a comment. */
static const char *
find_delimiter(struct skein_db *db, const struct mariadb_parts *parts)
{
    const char *at = parts->rest;
    while (*at && strncmp(at, parts->delimiter, parts->delimiter_bytes) != 0)
        at += strchr("'\"`#-/", *at) ? db_text_token(db, at) : 1;
    return at;
}

char *
db_mysql_next_part(struct skein_db *db, struct mariadb_parts *parts)
{
    for (const char *start; *(start = db_text_skip(db, parts->rest));) {
        const char *delimiter;
        size_t bytes = read_command(db, start, &delimiter);
        if (bytes > 0) {
            parts->delimiter = delimiter;
            parts->delimiter_bytes = bytes == 1 && *delimiter == ';' ? 0 : bytes;
            parts->rest = delimiter + bytes;
            continue;
        }
        const char *end =
            parts->delimiter_bytes ? find_delimiter(db, parts) : find_command(db, start);
        parts->rest = *end ? end + parts->delimiter_bytes : end;
        if (end <= start)
            continue;
        bytes = (size_t)(end - start);
        char *part = memcpy(mem_alloc(bytes + 1), start, bytes);
        part[bytes] = 0;
        return part;
    }
    return NULL;
}
