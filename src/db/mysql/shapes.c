/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Oracle's MySQL infers a parameter's type when it prepares a statement. If a value does not fit,
 * it prepares the statement again for that value's type, and converts all later values to that
 * type: after one integer, the text '01234' is stored as 1234, and any word equals 0. The client is
 * not told. So a statement is reused only for values that would have led to the same types.
 */
#include <ctype.h>

#include "db/mysql/internal.h"

/* More digits than these may not fit a BIGINT, or a DOUBLE exactly. */
#define INTEGER_DIGITS_MAX 18
#define DOUBLE_DIGITS_MAX 15

enum shape {
    SHAPE_NONE, /* NULL, which fits every type */
    SHAPE_INTEGER,
    SHAPE_NEGATIVE,
    SHAPE_UNSIGNED,
    SHAPE_REAL,
    SHAPE_BLOB,
    SHAPE_WORDS,         /* a text that is no number and no time */
    SHAPE_INTEGER_TEXT,  /* 123 */
    SHAPE_NEGATIVE_TEXT, /* -123 */
    SHAPE_DECIMAL_TEXT,  /* 1.10 */
    SHAPE_DATE_TEXT,
    SHAPE_DATETIME_TEXT,
    SHAPE_ODD, /* any other text that begins like a number; it equals no shape, not even itself */
};

static size_t
count_digits(const char *at, const char *end)
{
    size_t count = 0;
    while (at + count < end && isdigit((unsigned char)at[count]))
        count++;
    return count;
}

static enum shape
shape_of_text(const char *text, size_t bytes)
{
    const char *end = text + bytes, *at = text + (text[0] == '-');
    size_t digit_count = count_digits(at, end);
    if (digit_count == 0)
        return strchr(" \t\r\n+-.", text[0]) ? SHAPE_ODD : SHAPE_WORDS;
    at += digit_count;
    if (at == end && digit_count <= INTEGER_DIGITS_MAX)
        return text[0] == '-' ? SHAPE_NEGATIVE_TEXT : SHAPE_INTEGER_TEXT;
    if (at == end || digit_count > DOUBLE_DIGITS_MAX)
        return SHAPE_ODD;
    if (*at == '.') {
        bool is_decimal = at + 1 + count_digits(at + 1, end) == end && bytes <= 30;
        return is_decimal ? SHAPE_DECIMAL_TEXT : SHAPE_ODD;
    }
    if (*at == '-' && at == text + 4 && bytes >= strlen("2026-11-20"))
        return bytes == strlen("2026-11-20") ? SHAPE_DATE_TEXT : SHAPE_DATETIME_TEXT;
    /* A token or a UUID may begin with digits. */
    return *at == 'e' || *at == 'E' || *at == ':' || *at == ' ' ? SHAPE_ODD : SHAPE_WORDS;
}

static enum shape
shape_of(const struct skein_db_value *value)
{
    switch (value->type) {
    case SKEIN_DB_INT:
        return value->integer < 0 ? SHAPE_NEGATIVE : SHAPE_INTEGER;
    case SKEIN_DB_REAL:
        return SHAPE_REAL;
    case SKEIN_DB_BLOB:
        return SHAPE_BLOB;
    case SKEIN_DB_TEXT:
        if (db_value_large_uint(value))
            return SHAPE_UNSIGNED;
        return value->bytes ? shape_of_text(value->data, value->bytes) : SHAPE_WORDS;
    default:
        return SHAPE_NONE;
    }
}

bool
db_mysql_note_shapes(struct mariadb_statement *statement, const struct skein_db_value *params)
{
    size_t count = statement->base.param_count;
    if (!statement->shapes)
        statement->shapes = mem_zalloc(count);
    bool differs = false;
    for (size_t i = 0; i < count && !differs; i++) {
        enum shape before = statement->shapes[i], now = shape_of(&params[i]);
        differs = before == SHAPE_ODD || (before && now && before != now);
    }
    for (size_t i = 0; i < count; i++)
        if (differs || params[i].type != SKEIN_DB_NULL)
            statement->shapes[i] = (uint8_t)shape_of(&params[i]);
    return differs;
}
