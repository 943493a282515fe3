/* SPDX-License-Identifier: Apache-2.0 */
#include "db/sql/text.h"

#include <strings.h>

#include "db/sql/driver.h"

/* ---- tokens ---- */

static bool
is_word_byte(char c)
{
    return (c >= '0' && c <= '9') || ((c | 0x20) >= 'a' && (c | 0x20) <= 'z') || c == '_' ||
           c == '$' || (unsigned char)c >= 0x80;
}

static size_t
word_bytes(const char *text)
{
    size_t bytes = 0;
    while (is_word_byte(text[bytes]))
        bytes++;
    return bytes;
}

static size_t
quoted_bytes(const char *text, bool escapes)
{
    size_t at = 1;
    for (; text[at] && (text[at] != text[0] || text[at + 1] == text[0]); at++)
        at += text[at] == text[0] || (escapes && text[at] == '\\' && text[at + 1]);
    return at + (text[at] != 0);
}

/* **Returns** the length of a PostgreSQL string of the form $tag$...$tag$, or 0 for anything else,
 * such as $1. */
static size_t
dollar_quoted_bytes(const char *text)
{
    size_t tag_bytes = 1;
    while (is_word_byte(text[tag_bytes]) && text[tag_bytes] != '$')
        tag_bytes++;
    if (text[tag_bytes++] != '$' || (text[1] >= '0' && text[1] <= '9'))
        return 0;
    const char *end = strchr(text + tag_bytes, '$');
    while (end && strncmp(end, text, tag_bytes) != 0)
        end = strchr(end + 1, '$');
    return end ? (size_t)(end - text) + tag_bytes : strlen(text);
}

/* **Returns** the length of the comment that begins at @text, or 0 if there is none. */
static size_t
comment_bytes(enum skein_db_kind kind, const char *text)
{
    bool mysql = kind == SKEIN_DB_MYSQL;
    if ((mysql && text[0] == '#') ||
        (text[0] == '-' && text[1] == '-' && (!mysql || (unsigned char)text[2] <= ' ')))
        return strcspn(text, kind == SKEIN_DB_POSTGRES ? "\r\n" : "\n");
    if (text[0] != '/' || text[1] != '*')
        return 0;
    /* MySQL executes what is in a comment that begins with an exclamation mark. */
    if (mysql && (text[2] == '!' || (text[2] == 'M' && text[3] == '!')))
        return 0;
    size_t at = 2;
    for (size_t depth = 1; depth > 0 && text[at]; at++)
        if (text[at] == '*' && text[at + 1] == '/') {
            depth--;
            at++;
        } else if (kind == SKEIN_DB_POSTGRES && text[at] == '/' && text[at + 1] == '*') {
            depth++;
            at++;
        }
    return at;
}

size_t
db_text_token(struct skein_db *db, const char *text)
{
    enum skein_db_kind kind = db->driver->kind;
    bool postgres = kind == SKEIN_DB_POSTGRES;
    if (*text == '\'' || (*text == '"' && kind == SKEIN_DB_MYSQL))
        return quoted_bytes(text, db->driver->escapes && db->driver->escapes(db));
    if (*text == '"' || (*text == '`' && !postgres))
        return quoted_bytes(text, false);
    if (*text == '[' && kind == SKEIN_DB_SQLITE)
        return strcspn(text, "]");
    if (postgres && (*text | 0x20) == 'e' && text[1] == '\'')
        return 1 + quoted_bytes(text + 1, true);
    size_t bytes = postgres && *text == '$' ? dollar_quoted_bytes(text) : comment_bytes(kind, text);
    if (bytes == 0)
        bytes = word_bytes(text);
    return bytes ? bytes : *text != 0;
}

const char *
db_text_skip(struct skein_db *db, const char *text)
{
    for (;;) {
        text += strspn(text, " \t\r\n\f\v");
        size_t bytes = comment_bytes(db->driver->kind, text);
        if (bytes == 0)
            return text;
        text += bytes;
    }
}

const char *
db_text_next(struct skein_db *db, const char *text)
{
    text = db_text_skip(db, text);
    return db_text_skip(db, text + db_text_token(db, text));
}

bool
db_text_is_among(const char *token, const char *words)
{
    size_t bytes = word_bytes(token);
    while (bytes > 0 && *words) {
        size_t length = strcspn(words, " ");
        if (length == bytes && strncasecmp(token, words, bytes) == 0)
            return true;
        words += length + (words[length] != 0);
    }
    return false;
}

/* ---- statements ---- */

/* A semicolon does not end the statement if it is in parentheses (PostgreSQL's CREATE RULE), or in
 * the body of an SQLite trigger or of a function with BEGIN ATOMIC. Such a body ends at the first
 * END that stands where its next statement would begin. */
const char *
db_text_end(struct skein_db *db, const char *text)
{
    enum skein_db_kind kind = db->driver->kind;
    const char *at = db_text_skip(db, text), *previous = "";
    bool creates = db_text_is_among(at, "CREATE"), trigger = false, in_body = false;
    for (size_t depth = 0; *at; previous = at, at = db_text_next(db, at)) {
        if (*at == ';' && depth == 0 && !in_body)
            return at + 1;
        depth += *at == '(';
        depth -= *at == ')' && depth > 0;
        if (!creates)
            continue;
        trigger = trigger || (kind == SKEIN_DB_SQLITE && db_text_is_among(at, "TRIGGER"));
        if (in_body)
            in_body = !db_text_is_among(at, "END") ||
                      (*previous != ';' && !db_text_is_among(previous, "ATOMIC"));
        else if (kind == SKEIN_DB_POSTGRES)
            in_body = db_text_is_among(at, "ATOMIC") && db_text_is_among(previous, "BEGIN");
        else
            in_body = trigger && db_text_is_among(at, "BEGIN");
    }
    return at;
}

bool
db_text_begins(struct skein_db *db, const char *text, const char *words)
{
    text = db_text_skip(db, text);
    while (*text == '(')
        text = db_text_next(db, text);
    return db_text_is_among(text, words);
}

bool
db_text_has(struct skein_db *db, const char *text, const char *words)
{
    const char *end = db_text_end(db, text);
    for (const char *at = db_text_skip(db, text); at < end; at = db_text_next(db, at))
        if (db_text_is_among(at, words))
            return true;
    return false;
}

bool
db_text_is_query(struct skein_db *db, const char *text)
{
    if (db_text_begins(db, text, "WITH"))
        return !db_text_has(db, text, "INSERT UPDATE DELETE MERGE INTO");
    return db_text_begins(db, text, "SELECT VALUES TABLE SHOW");
}

/* In MySQL most kinds of statement commit implicitly, so this lists the kinds that do not. */
static bool
mysql_may_commit(struct skein_db *db, const char *text, bool inside)
{
    if (db_text_begins(db, text,
                       "SELECT WITH INSERT UPDATE DELETE REPLACE VALUES DO SHOW EXPLAIN DESCRIBE "
                       "DESC SAVEPOINT RELEASE ROLLBACK USE HANDLER PREPARE DEALLOCATE SIGNAL"))
        return false;
    if (db_text_begins(db, text, "SET"))
        return db_text_has(db, text, "AUTOCOMMIT PASSWORD ROLE CALL EXECUTE") ||
               (db_text_has(db, text, "STATEMENT") &&
                db_text_has(db, text, "ALTER CREATE DROP RENAME TRUNCATE LOCK"));
    if (db_text_begins(db, text, "CREATE DROP") &&
        db_text_is_among(db_text_next(db, text), "TEMPORARY"))
        return false;
    return inside || !db_text_begins(db, text, "ALTER CREATE RENAME TRUNCATE LOCK LOAD");
}

static bool
statement_may_commit(struct skein_db *db, const char *text, bool inside)
{
    if (db->driver->kind == SKEIN_DB_MYSQL)
        return mysql_may_commit(db, text, inside);
    if (inside)
        return db_text_begins(db, text, "COMMIT END") ||
               (db_text_begins(db, text, "PREPARE") &&
                db_text_is_among(db_text_next(db, text), "TRANSACTION"));
    /* Outside a transaction block, PostgreSQL may commit in the middle of a procedure (CALL or DO),
     * and always does so in a statement with CONCURRENTLY. */
    return db_text_begins(db, text, "CALL DO") ||
           (db_text_begins(db, text, "CREATE DROP ALTER REINDEX") &&
            db_text_has(db, text, "CONCURRENTLY"));
}

bool
db_text_may_commit(struct skein_db *db, const char *text, bool inside)
{
    for (; *(text = db_text_skip(db, text)); text = db_text_end(db, text))
        if (*text != ';' && statement_may_commit(db, text, inside))
            return true;
    return false;
}
