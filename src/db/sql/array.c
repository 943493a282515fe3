/* SPDX-License-Identifier: Apache-2.0 */
/* The text form of PostgreSQL's arrays, such as {1,NULL,"a \"b\""}. */
#include "db/sql/array.h"

#include "base/usage.h"
#include "db/number.h"

/* ---- writing ---- */

struct output {
    char *data;
    size_t capacity, bytes; /* `bytes` also counts what did not fit */
};

static void
put(struct output *out, char byte)
{
    if (out->bytes < out->capacity)
        out->data[out->bytes] = byte;
    out->bytes++;
}

static void
put_all(struct output *out, const char *text)
{
    for (; *text; text++)
        put(out, *text);
}

static void
put_item(struct output *out, const struct skein_db_value *item)
{
    static const char digits[] = "0123456789abcdef";
    char number[DB_NUMBER_BYTES] = "NULL";
    if (item->type == SKEIN_DB_INT)
        db_format_int(number, item->integer);
    if (item->type == SKEIN_DB_REAL)
        db_format_real(number, item->real);
    if (item->type != SKEIN_DB_TEXT && item->type != SKEIN_DB_BLOB) {
        put_all(out, number);
        return;
    }
    put_all(out, item->type == SKEIN_DB_BLOB ? "\"\\\\x" : "\"");
    for (size_t i = 0; i < item->bytes; i++) {
        char byte = item->data[i];
        if (item->type == SKEIN_DB_BLOB) {
            put(out, digits[(uint8_t)byte >> 4]);
            put(out, digits[(uint8_t)byte & 15]);
            continue;
        }
        if (byte == '"' || byte == '\\')
            put(out, '\\');
        put(out, byte);
    }
    put(out, '"');
}

size_t
skein_db_array_format(const struct skein_db_value *items, size_t count, char *out_text,
                      size_t capacity)
{
    struct output out = {.capacity = capacity};
    out.data = out_text;
    put(&out, '{');
    for (size_t i = 0; i < count; i++) {
        if (i > 0)
            put(&out, ',');
        put_item(&out, &items[i]);
    }
    put(&out, '}');
    return out.bytes;
}

/* ---- reading ---- */

void
skein_db_array_init(struct skein_db_array *array, char *text)
{
    USAGE_NOT_NULL(array);
    /* Bounds come first if an index does not begin at 1, as in [0:1]={7,8}. */
    char *bounds_end = text[0] == '[' ? strchr(text, '=') : NULL;
    *array = (struct skein_db_array){.at = bounds_end ? bounds_end + 1 : text};
}

/* Reads one item in place. The item is moved back by one byte, over the brace or comma before it.
 * That makes space for its NUL without overwriting the character after it. */
static enum db_array_token
read_item(struct skein_db_array *array, struct skein_db_value *out_item)
{
    char *at = array->at, *begin = at - 1, *end = begin;
    bool is_quoted = *at == '"';
    for (at += is_quoted; is_quoted ? *at != '"' : *at != ',' && *at != '}'; at++) {
        at += *at == '\\';
        if (!*at)
            return DB_ARRAY_BAD;
        *end++ = *at;
    }
    *end = 0;
    array->at = at + is_quoted;
    bool is_null = !is_quoted && strcmp(begin, "NULL") == 0;
    *out_item = is_null ? skein_db_null() : skein_db_text_bytes(begin, (size_t)(end - begin));
    return is_quoted || end > begin ? DB_ARRAY_ITEM : DB_ARRAY_BAD;
}

enum db_array_token
db_array_step(struct skein_db_array *array, struct skein_db_value *out_item)
{
    if (array->depth == 0 && array->has_item)
        return *array->at ? DB_ARRAY_BAD : DB_ARRAY_END;
    if (array->depth > 0 && *array->at == '}') {
        array->at++;
        array->depth--;
        array->has_item = true;
        return DB_ARRAY_CLOSE;
    }
    if (array->has_item && *array->at != ',')
        return DB_ARRAY_BAD;
    array->at += array->has_item;
    array->has_item = *array->at != '{';
    if (array->has_item)
        return array->depth > 0 ? read_item(array, out_item) : DB_ARRAY_BAD;
    array->at++;
    array->depth++;
    return DB_ARRAY_OPEN;
}

/* Only an array of boxes has semicolons between its items, and commas within them. */
static bool
has_boxes(const char *text)
{
    const char *at = text + (*text == '{');
    while (strncmp(at, "NULL;", 5) == 0)
        at += 5;
    if (at > text + 1 && strcmp(at, "NULL}") == 0)
        return true;
    for (const char *mark = "(0,0),(0,0)"; *mark; mark++) {
        size_t bytes = *mark == '0' ? strspn(at, "0123456789+-.eInfityNa") : *at == *mark;
        if (bytes == 0)
            return false;
        at += bytes;
    }
    return *at == ';' || *at == '}';
}

int
skein_db_array_next(struct skein_db_array *array, struct skein_db_value *out_item)
{
    USAGE_INITIALIZED(array, at, "skein_db_array_init");
    if (array->depth == 0 && has_boxes(array->at))
        return -SKEIN_EFORMAT;
    for (;;) {
        enum db_array_token token = db_array_step(array, out_item);
        if (token == DB_ARRAY_BAD || array->depth > 1)
            return -SKEIN_EFORMAT;
        if (token == DB_ARRAY_ITEM || token == DB_ARRAY_END)
            return token == DB_ARRAY_ITEM;
    }
}

/* ---- bytea ---- */

/* **Returns** the byte that three octal digits stand for, or -1. */
static int
octal_byte(const char *at, const char *end)
{
    int byte = 0;
    if (end - at < 3)
        return -1;
    for (int i = 0; i < 3; i++) {
        if (at[i] < '0' || at[i] > '7')
            return -1;
        byte = byte * 8 + at[i] - '0';
    }
    return byte <= UINT8_MAX ? byte : -1;
}

/* Decodes in place and without a branch for each digit, since a blob's digits are unpredictable. */
static ssize_t
decode_hex(char *text, size_t bytes)
{
    enum { IS_DIGIT = 16 };
    static const uint8_t digits[256] = {
        ['0'] = 16, 17, 18, 19, 20, 21, 22,         23, 24, 25, /* each has the flag IS_DIGIT */
        ['A'] = 26, 27, 28, 29, 30, 31, ['a'] = 26, 27, 28, 29, 30, 31};
    unsigned flags = IS_DIGIT;
    size_t count = 0;
    for (size_t at = 2; at + 1 < bytes; at += 2) {
        unsigned high = digits[(uint8_t)text[at]], low = digits[(uint8_t)text[at + 1]];
        flags &= high & low;
        text[count++] = (char)(high << 4 | (low - IS_DIGIT));
    }
    return flags && bytes % 2 == 0 ? (ssize_t)count : -SKEIN_EFORMAT;
}

/* The server's setting bytea_output chooses between \x61ff and a\377. */
ssize_t
skein_db_bytea_decode(char *text, size_t bytes)
{
    if (bytes >= 2 && text[0] == '\\' && text[1] == 'x')
        return decode_hex(text, bytes);
    char *out = text;
    for (size_t at = 0; at < bytes;) {
        int byte = (uint8_t)text[at];
        if (byte != '\\') {
            at++;
        } else if (at + 1 < bytes && text[at + 1] == '\\') {
            at += 2;
        } else {
            byte = octal_byte(text + at + 1, text + bytes);
            at += 4;
        }
        if (byte < 0)
            return -SKEIN_EFORMAT;
        *out++ = (char)byte;
    }
    return out - text;
}
