/* SPDX-License-Identifier: Apache-2.0 */
/* Values to and from MySQL's binary protocol. */
#include "base/surplus.h"
#include "base/text/decimal.h"
#include "db/mysql/internal.h"

#define CHARSET_BINARY 63
#define BUFFER_BYTES_MIN 64

static inline uint64_t
large_uint(const struct skein_db_value *value)
{
    return value->is_large_uint ? db_value_large_uint(value) : 0;
}

/* The bindings are written straight into the statement, and completed as mysql_stmt_bind_param
 * would do it. Its copy of them would be a third of the cost of a batch. */
void *
db_mysql_bind_params(const struct mariadb_statement *statement, const struct skein_db_value *params)
{
    static const enum enum_field_types types[] = {
        [SKEIN_DB_NULL] = MYSQL_TYPE_NULL,      [SKEIN_DB_INT] = MYSQL_TYPE_LONGLONG,
        [SKEIN_DB_REAL] = MYSQL_TYPE_DOUBLE,    [SKEIN_DB_TEXT] = MYSQL_TYPE_STRING,
        [SKEIN_DB_BLOB] = MYSQL_TYPE_LONG_BLOB,
    };
    size_t count = statement->placeholder_count;
    static my_bool flags[2] = {false, true};
    uint64_t *larges = NULL;
    for (size_t i = 0; i < count; i++) {
        const struct skein_db_value *value = &params[statement->numbers[i]];
        MYSQL_BIND *bind = &statement->stmt->params[i];
        uint64_t large = large_uint(value);
        bind->buffer_type = types[value->type];
        bind->length = &bind->buffer_length;
        bind->buffer_length = sizeof(uint64_t);
        bind->is_null = &flags[value->type == SKEIN_DB_NULL];
        bind->is_unsigned = large > 0;
        if (large) {
            /* The server would compute with the digits as a double, and refuse them for a BIT. */
            larges = larges ? larges : mem_alloc(count * sizeof(*larges));
            larges[i] = large;
            bind->buffer_type = MYSQL_TYPE_LONGLONG;
            bind->buffer = &larges[i];
        } else if (value->type == SKEIN_DB_INT) {
            bind->buffer = (void *)&value->integer;
        } else if (value->type == SKEIN_DB_REAL) {
            bind->buffer = (void *)&value->real;
        } else {
            bind->buffer_length = value->type == SKEIN_DB_NULL ? 0 : value->bytes;
            bind->buffer = (void *)(bind->buffer_length ? value->data : "");
        }
    }
    return larges;
}

size_t
db_mysql_execute_bytes(const struct mariadb_statement *statement,
                       const struct skein_db_value *params)
{
    /* Count the header. With parameters, the packet also has a bitmap of NULLs, a flag and the
     * parameters' types. */
    size_t count = statement->placeholder_count,
           total = 10 + (count ? (count + 7) / 8 + 1 + 2 * count : 0);
    for (size_t i = 0; i < count; i++) {
        const struct skein_db_value *value = &params[statement->numbers[i]];
        size_t bytes = value->bytes;
        if ((value->type == SKEIN_DB_TEXT && !large_uint(value)) || value->type == SKEIN_DB_BLOB)
            total += bytes + (bytes < 251 ? 1 : bytes < 1u << 16 ? 3 : bytes < 1u << 24 ? 4 : 9);
        else if (value->type != SKEIN_DB_NULL)
            total += 8;
    }
    return total;
}

static uint8_t
form_of(const MYSQL_FIELD *field)
{
    if (field->type == MYSQL_TYPE_DATETIME || field->type == MYSQL_TYPE_TIMESTAMP)
        return DB_FORM_TIME;
    /*
     * Flag BIGINT and BIT as numeric like DECIMAL, because an unsigned value above INT64_MAX is
     * returned as text too.
     */
    if (field->type == MYSQL_TYPE_NEWDECIMAL || field->type == MYSQL_TYPE_LONGLONG ||
        field->type == MYSQL_TYPE_BIT)
        return DB_FORM_NUMBER;
    return DB_FORM_PLAIN;
}

static enum skein_db_type
type_of(const MYSQL_FIELD *field)
{
    switch (field->type) {
    case MYSQL_TYPE_TINY:
    case MYSQL_TYPE_SHORT:
    case MYSQL_TYPE_INT24:
    case MYSQL_TYPE_LONG:
    case MYSQL_TYPE_LONGLONG:
    case MYSQL_TYPE_YEAR:
        return SKEIN_DB_INT;
    case MYSQL_TYPE_FLOAT:
    case MYSQL_TYPE_DOUBLE:
        return SKEIN_DB_REAL;
    case MYSQL_TYPE_DECIMAL:
    case MYSQL_TYPE_NEWDECIMAL:
    case MYSQL_TYPE_DATE:
    case MYSQL_TYPE_TIME:
    case MYSQL_TYPE_DATETIME:
    case MYSQL_TYPE_TIMESTAMP:
    case MYSQL_TYPE_JSON:
        return SKEIN_DB_TEXT;
    default:
        return field->charsetnr == CHARSET_BINARY ? SKEIN_DB_BLOB : SKEIN_DB_TEXT;
    }
}

void
db_mysql_free_columns(struct mariadb *my)
{
    for (size_t i = 0; i < my->column_count; i++)
        surplus_give(my->columns[i].buffer, my->columns[i].capacity);
    mem_free(my->columns);
    mem_free(my->binds);
    my->columns = NULL;
    my->binds = NULL;
    my->column_count = 0;
}

bool
db_mysql_bind_columns(struct mariadb *my, MYSQL_STMT *stmt)
{
    size_t count = mysql_stmt_field_count(stmt);
    const MYSQL_FIELD *fields = mariadb_stmt_fetch_fields(stmt);
    db_mysql_free_columns(my);
    if (count == 0)
        return true;
    my->columns = mem_zalloc(count * sizeof(my->columns[0]));
    my->binds = mem_zalloc(count * sizeof(my->binds[0]));
    my->column_count = count;
    db_set_columns(&my->base, count);
    for (size_t i = 0; i < count; i++) {
        struct mariadb_column *column = &my->columns[i];
        MYSQL_BIND *bind = &my->binds[i];
        my->base.names[i] = fields[i].name;
        my->base.forms[i] = form_of(&fields[i]);
        column->type = type_of(&fields[i]);
        column->is_unsigned = fields[i].flags & UNSIGNED_FLAG;
        column->is_bits = fields[i].type == MYSQL_TYPE_BIT;
        column->is_computed = my->is_oracle ? !fields[i].table[0] : fields[i].flags & BINARY_FLAG;
        column->bit_count = my->is_oracle ? fields[i].length : 0;
        column->capacity = BUFFER_BYTES_MIN;
        column->buffer = mem_alloc(BUFFER_BYTES_MIN + 1);
        *bind = (MYSQL_BIND){.buffer_type = MYSQL_TYPE_STRING,
                             .buffer = column->buffer,
                             .buffer_length = column->capacity,
                             .length = &column->bytes,
                             .is_null = &column->is_null,
                             .is_unsigned = (my_bool)column->is_unsigned};
        if (column->type == SKEIN_DB_INT || column->type == SKEIN_DB_REAL) {
            bind->buffer_type =
                column->type == SKEIN_DB_INT ? MYSQL_TYPE_LONGLONG : MYSQL_TYPE_DOUBLE;
            bind->buffer = &column->number;
        }
    }
    return mysql_stmt_bind_result(stmt, my->binds) == 0;
}

/* Fetches a column again whose buffer was too small. This does no I/O, because the library has the
 * whole row in memory. */
static bool
fetch_truncated(struct mariadb *my, MYSQL_STMT *stmt, size_t index)
{
    struct mariadb_column *column = &my->columns[index];
    char *grown = mem_try_realloc(column->buffer, column->bytes + 1);
    if (!grown)
        return false;
    my->binds[index].buffer = column->buffer = grown;
    my->binds[index].buffer_length = column->capacity = column->bytes;
    return mysql_stmt_fetch_column(stmt, &my->binds[index], (unsigned)index, 0) == 0;
}

/*
 * Converts a BIT value to a number. The server sends big-endian bytes for a table's column, and
 * decimal digits for an expression. A window function is flagged as an expression but sends bytes,
 * so the content is checked for digits too. Oracle's MySQL sends bytes for most expressions, so
 * there the digits must also be impossible as the column's bytes.
 */
static struct skein_db_value
value_of_bits(struct mariadb_column *column)
{
    column->buffer[column->bytes] = 0;
    bool decimal = column->is_computed && strspn(column->buffer, "0123456789") == column->bytes;
    if (decimal && column->bit_count && column->bytes == (column->bit_count + 7) / 8)
        decimal = (uint8_t)column->buffer[0] >> ((column->bit_count - 1) % 8 + 1) != 0;
    uint64_t bits = 0;
    for (size_t i = 0; i < column->bytes; i++) {
        uint8_t byte = (uint8_t)column->buffer[i];
        bits = decimal ? bits * 10 + (uint64_t)(byte - '0') : bits << 8 | byte;
    }
    if (bits > INT64_MAX) {
        size_t bytes = decimal_put(column->buffer, bits);
        column->buffer[bytes] = 0;
        return skein_db_text_bytes(column->buffer, bytes);
    }
    return skein_db_int((int64_t)bits);
}

static struct skein_db_value
value_of(struct mariadb_column *column)
{
    if (column->is_null)
        return skein_db_null();
    if (column->is_bits)
        return value_of_bits(column);
    if (column->type == SKEIN_DB_REAL)
        return skein_db_real(column->number.real);
    if (column->type == SKEIN_DB_INT && (!column->is_unsigned || column->number.integer >= 0))
        return skein_db_int(column->number.integer);
    /* An unsigned value beyond int64_t becomes text rather than a negative number. */
    size_t bytes = column->type == SKEIN_DB_INT
                       ? decimal_put(column->buffer, (uint64_t)column->number.integer)
                       : column->bytes;
    column->buffer[bytes] = 0;
    return column->type == SKEIN_DB_BLOB ? skein_db_blob(column->buffer, bytes)
                                         : skein_db_text_bytes(column->buffer, bytes);
}

bool
db_mysql_decode(struct mariadb *my, MYSQL_STMT *stmt)
{
    bool moved = false;
    for (size_t i = 0; i < my->column_count; i++) {
        struct mariadb_column *column = &my->columns[i];
        if (!column->is_null && column->bytes > column->capacity) {
            if (!fetch_truncated(my, stmt, i))
                return false;
            moved = true;
        }
        my->base.values[i] = value_of(column);
    }
    return !moved || mysql_stmt_bind_result(stmt, my->binds) == 0;
}
