/* SPDX-License-Identifier: Apache-2.0 */
/* Values to and from PostgreSQL's text format. Only a bytea travels in binary, and with it the
 * other columns of its row. */
#include "base/hash/crc32c.h"
#include "db/number.h"
#include "db/postgres/internal.h"

/* The OIDs of PostgreSQL's built-in types, from its catalog pg_type. They never change. */
enum {
    TYPE_BOOL = 16,
    TYPE_BYTEA = 17,
    TYPE_INT8 = 20,
    TYPE_INT2 = 21,
    TYPE_INT4 = 23,
    TYPE_TEXT = 25,
    TYPE_OID = 26,
    TYPE_JSON = 114,
    TYPE_FLOAT4 = 700,
    TYPE_FLOAT8 = 701,
    TYPE_CHAR = 1042,
    TYPE_VARCHAR = 1043,
    TYPE_DATE = 1082,
    TYPE_TIME = 1083,
    TYPE_TIMESTAMP = 1114,
    TYPE_TIMESTAMPTZ = 1184,
    TYPE_TIMESTAMPTZ_ARRAY = 1185,
    TYPE_NUMERIC = 1700,
    TYPE_UUID = 2950,
    TYPE_JSONB = 3802,
};

/* PostgreSQL keeps this many digits when it converts a double precision to numeric. */
#define FLOAT8_DIGITS 15
#define SCRATCH_BYTES_KEPT ((size_t)64 << 10)

static bool
is_integer_type(Oid type)
{
    return type == TYPE_INT8 || type == TYPE_INT4 || type == TYPE_INT2;
}

static bool
has_bytes(const struct skein_db_value *value)
{
    return value->type == SKEIN_DB_TEXT || value->type == SKEIN_DB_BLOB;
}

/* Whether a parameter travels as raw bytes. For a domain over bytea only a blob does, because
 * programs pass such a domain's text form, as in \x41, as a text. */
static bool
is_binary(const struct postgres_statement *statement, const struct skein_db_value *params,
          size_t index)
{
    if (statement->param_types[index] == TYPE_BYTEA)
        return has_bytes(&params[index]);
    return params[index].type == SKEIN_DB_BLOB && statement->base_types &&
           statement->base_types[index] == TYPE_BYTEA;
}

/* Refuses a NUL byte in a text, because libpq would silently truncate the value there. */
int
postgres_check(struct postgres *pg, const struct postgres_statement *statement,
               const struct skein_db_value *params)
{
    for (size_t i = 0; i < statement->base.param_count; i++)
        if (has_bytes(&params[i]) && !is_binary(statement, params, i) && params[i].bytes &&
            memchr(params[i].data, 0, params[i].bytes)) {
            pg->base.stale = statement->run_count > 0; /* the column may be a bytea by now */
            return db_fail(&pg->base, -SKEIN_EINVALID,
                           "parameter $%zu has a NUL byte, which PostgreSQL stores only in bytea",
                           i + 1);
        }
    return 0;
}

uint32_t
postgres_literal_settings(const struct postgres *pg)
{
    static const char *const names[] = {"TimeZone", "DateStyle", "IntervalStyle"};
    uint32_t sum = 0;
    for (size_t i = 0; i < BASE_COUNT_OF(names); i++) {
        const char *value = PQparameterStatus(pg->conn, names[i]);
        sum = value ? crc32c(sum, value, strlen(value)) : sum;
    }
    return sum ? sum : 1;
}

/* Whether @value means the same as the text form of a bytea and as its raw bytes. */
static bool
is_plain_ascii(const struct skein_db_value *value)
{
    for (size_t i = 0; i < value->bytes; i++)
        if ((unsigned char)value->data[i] - 1u >= 127 || value->data[i] == '\\')
            return false;
    return true;
}

/* Like is_binary, but a plain value travels as text, which is right whatever type its column has by
 * now. In binary, "1234" would be another number. */
static bool
is_sent_raw(const struct postgres_statement *statement, const struct skein_db_value *params,
            size_t index)
{
    return is_binary(statement, params, index) && !is_plain_ascii(&params[index]);
}

static bool
is_canonical_uuid(const struct skein_db_value *value)
{
    if (value->bytes != 36)
        return false;
    for (size_t i = 0; i < value->bytes; i++) {
        char c = value->data[i];
        bool hex = (c >= '0' && c <= '9') || (c >= 'a' && c <= 'f');
        if (i == 8 || i == 13 || i == 18 || i == 23 ? c != '-' : !hex)
            return false;
    }
    return true;
}

static bool
parse_canonical_int(const struct skein_db_value *value, int64_t *out_integer)
{
    char text[DB_NUMBER_BYTES];
    return value->bytes && db_parse_int(value->data, value->bytes, out_integer) &&
           db_format_int(text, *out_integer) == value->bytes &&
           memcmp(text, value->data, value->bytes) == 0;
}

/* **Returns** whether @value stays unchanged when the server parses it as @type. Some types
 * silently drop digits, a time or a zone, and most reformat a text, such as "007" as "7". This
 * matters because @type may be outdated: a prepared statement keeps its parameter types when a
 * column changes its type, or when search_path leads to another table. */
static bool
is_exact(Oid type, const struct skein_db_value *value, bool is_query)
{
    int64_t integer = value->integer;
    if (value->type == SKEIN_DB_NULL)
        return true;
    if (is_integer_type(type)) {
        if (value->type != SKEIN_DB_INT &&
            !(has_bytes(value) && parse_canonical_int(value, &integer)))
            return false;
        return type == TYPE_INT8 ||
               integer == (type == TYPE_INT4 ? (int32_t)integer : (int16_t)integer);
    }
    /* A write converts a parameter to its column's type without an error, which gives a bytea as
     * hexadecimal text and 1 as "true". A comparison fails instead, and is then prepared again. */
    if (type == TYPE_BYTEA || type == TYPE_BOOL)
        return is_query && has_bytes(value) == (type == TYPE_BYTEA);
    if (type == TYPE_FLOAT8 && !has_bytes(value) && !is_query) {
        char text[DB_NUMBER_BYTES];
        size_t bytes = value->type == SKEIN_DB_INT ? db_format_int(text, integer)
                                                   : db_format_real(text, value->real);
        return bytes <= FLOAT8_DIGITS;
    }
    if (has_bytes(value))
        return type == TYPE_TEXT || type == TYPE_VARCHAR ||
               (type == TYPE_UUID && is_canonical_uuid(value));
    return type != TYPE_FLOAT4 && type != TYPE_DATE && type != TYPE_TIME && type != TYPE_TIMESTAMP;
}

/* **Returns** the type with which to send a parameter of a statement that is parsed again, or 0 to
 * let the server infer it. Binary input suits a bytea and a text alike, so it needs no type. But a
 * bytea would read a text's backslashes as escapes, which the type turns into a mismatch. */
static Oid
type_to_send(Oid described, const struct skein_db_value *value)
{
    bool is_text = (described == TYPE_TEXT || described == TYPE_VARCHAR) && has_bytes(value);
    return is_text && value->bytes && memchr(value->data, '\\', value->bytes) ? described : 0;
}

/* The server has read a time in the statement's text once, by the settings of that moment. */
static bool
has_usable_plan(const struct postgres *pg, const struct postgres_statement *statement)
{
    return statement->exists && !statement->names_present &&
           (!statement->literal_settings ||
            statement->literal_settings == postgres_literal_settings(pg));
}

static bool
are_exact(const struct postgres_statement *statement, const struct skein_db_value *params)
{
    for (size_t i = 0; i < statement->base.param_count; i++)
        if (!is_exact(statement->param_types[i], &params[i], statement->is_query))
            return false;
    return true;
}

bool
postgres_needs_current_types(const struct postgres *pg, const struct postgres_statement *statement,
                             const struct skein_db_value *params)
{
    return !are_exact(statement, params) && has_usable_plan(pg, statement);
}

/* Unless @by_name is set, this sends the SQL text, which the server parses again in the same round
 * trip. The server then infers each parameter type that is sent as 0 from the current schema. Only
 * a named statement is certain to keep its columns' types, so only it can have binary rows. */
static bool
send_statement(struct postgres *pg, const struct postgres_statement *statement,
               const struct skein_db_value *params, bool by_name)
{
    size_t count = statement->base.param_count;
    size_t bytes = count * (sizeof(char *) + 2 * sizeof(int) + sizeof(Oid) + DB_NUMBER_BYTES) + 1;
    for (size_t i = 0; i < count; i++)
        if (has_bytes(&params[i]) && !is_sent_raw(statement, params, i))
            bytes += params[i].bytes;
    pg->scratch.count = 0;
    const char **texts = (void *)wire_put_space(&pg->scratch, bytes);
    int *lengths = (void *)(texts + count), *binary = lengths + count;
    Oid *types = (Oid *)(binary + count);
    char *at = (char *)(types + count);
    for (size_t i = 0; i < count; i++) {
        const struct skein_db_value *value = &params[i];
        texts[i] = value->type == SKEIN_DB_NULL ? NULL : at;
        binary[i] = is_sent_raw(statement, params, i);
        lengths[i] = binary[i] ? (int)value->bytes : 0;
        types[i] = type_to_send(statement->param_types[i], value);
        if (binary[i]) {
            texts[i] = value->bytes ? value->data : "";
        } else if (value->type == SKEIN_DB_INT) {
            at += db_format_int(at, value->integer) + 1;
        } else if (value->type == SKEIN_DB_REAL) {
            at += db_format_real(at, value->real) + 1;
        } else if (has_bytes(value)) {
            if (value->bytes)
                memcpy(at, value->data, value->bytes);
            at += value->bytes;
            *at++ = 0;
        }
    }
    int sent = by_name ? PQsendQueryPrepared(pg->conn, statement->name, (int)count, texts, lengths,
                                             binary, statement->has_binary_rows)
                       : PQsendQueryParams(pg->conn, statement->base.sql, (int)count, types, texts,
                                           lengths, binary, 0);
    if (pg->scratch.capacity > SCRATCH_BYTES_KEPT)
        wire_writer_deinit(&pg->scratch);
    return sent;
}

bool
postgres_send(struct postgres *pg, const struct postgres_statement *statement,
              const struct skein_db_value *params)
{
    return send_statement(pg, statement, params,
                          has_usable_plan(pg, statement) && are_exact(statement, params));
}

bool
postgres_send_by_name(struct postgres *pg, const struct postgres_statement *statement,
                      const struct skein_db_value *params)
{
    return send_statement(pg, statement, params, true);
}

/* libpq has one format for a whole row. These types give the same value in either. */
bool
postgres_prefers_binary(const PGresult *description)
{
    bool has_bytea = false;
    for (int i = 0; i < PQnfields(description); i++) {
        Oid type = PQftype(description, i);
        has_bytea |= type == TYPE_BYTEA;
        if (type != TYPE_BYTEA && type != TYPE_BOOL && !is_integer_type(type) &&
            type != TYPE_TEXT && type != TYPE_VARCHAR && type != TYPE_CHAR && type != TYPE_JSON)
            return false;
    }
    return has_bytea;
}

/* libpq ends a binary value with a NUL too. */
static struct skein_db_value
decode_binary(Oid type, const char *data, size_t bytes)
{
    if (type == TYPE_BYTEA)
        return skein_db_blob(data, bytes);
    if (type != TYPE_BOOL && !is_integer_type(type))
        return skein_db_text_bytes(data, bytes);
    uint64_t bits = (uint8_t)data[0] > INT8_MAX ? UINT64_MAX : 0;
    for (size_t i = 0; i < bytes; i++)
        bits = bits << 8 | (uint8_t)data[i];
    return skein_db_int((int64_t)bits);
}

/* Decodes a bytea in place, which works because the bytes are never longer than their text. */
static int
decode_bytea(char *text, struct skein_db_value *out_value)
{
    ssize_t bytes = skein_db_bytea_decode(text, strlen(text));
    if (bytes < 0)
        return -SKEIN_EPROTO;
    text[bytes] = 0;
    *out_value = skein_db_blob(text, (size_t)bytes);
    return 0;
}

static int
decode_value(Oid type, char *text, size_t bytes, struct skein_db_value *out_value)
{
    int64_t integer;
    double real;
    bool is_int = is_integer_type(type) || type == TYPE_OID;
    if (is_int && db_parse_int(text, bytes, &integer))
        *out_value = skein_db_int(integer);
    else if (type == TYPE_BOOL)
        *out_value = skein_db_int(text[0] == 't');
    else if ((type == TYPE_FLOAT4 || type == TYPE_FLOAT8) && db_parse_real(text, &real))
        *out_value = skein_db_real(real);
    else if (type == TYPE_BYTEA)
        return decode_bytea(text, out_value);
    else
        *out_value = skein_db_text_bytes(text, bytes);
    return 0;
}

/* Whether @type is a built-in array whose items are strings in JSON. The list is in ascending
 * order, and a test compares it with the server's catalog. */
static bool
is_plain_array(Oid type)
{
    static const uint16_t types[] = {
        143,  271,  629,  651,  719,  775,  791,  1002, 1003, 1006, 1008, 1009, 1010,
        1011, 1012, 1013, 1014, 1015, 1017, 1018, 1019, 1027, 1034, 1040, 1041, 1183,
        1187, 1263, 1270, 1561, 1563, 2201, 2207, 2208, 2209, 2210, 2211, 2287, 2949,
        2951, 3221, 3643, 3644, 3645, 3735, 3770, 3905, 3907, 3909, 3911, 3913, 3927,
        4073, 4090, 4097, 4192, 5039, 6150, 6151, 6152, 6153, 6155, 6157};
    for (size_t i = 0; i < BASE_COUNT_OF(types) && types[i] <= type; i++)
        if (types[i] == type)
            return true;
    return false;
}

static uint8_t
form_of(Oid type)
{
    switch (type) {
    case TYPE_BOOL:
        return DB_FORM_BOOL;
    case TYPE_NUMERIC:
        return DB_FORM_NUMBER;
    case TYPE_JSON:
    case TYPE_JSONB:
        return DB_FORM_JSON;
    case TYPE_DATE:
    case TYPE_TIMESTAMP:
    case TYPE_TIMESTAMPTZ:
        return DB_FORM_TIME;
    case 1000: /* boolean[] */
        return DB_FORM_ARRAY | DB_FORM_BOOL;
    case 1005: /* smallint[] */
    case 1007: /* integer[] */
    case 1016: /* bigint[] */
    case 1021: /* real[] */
    case 1022: /* double precision[] */
    case 1028: /* oid[] */
    case 1231: /* numeric[] */
        return DB_FORM_ARRAY | DB_FORM_NUMBER;
    case 199:  /* json[] */
    case 3807: /* jsonb[] */
        return DB_FORM_ARRAY | DB_FORM_JSON;
    case 1115: /* timestamp[] */
    case 1182: /* date[] */
    case TYPE_TIMESTAMPTZ_ARRAY:
        return DB_FORM_ARRAY | DB_FORM_TIME;
    case 1001: /* bytea[] */
        return DB_FORM_ARRAY | DB_FORM_BYTEA;
    case 1020: /* box[] */
        return DB_FORM_ARRAY | DB_FORM_BOX;
    default:
        return is_plain_array(type) ? DB_FORM_ARRAY | DB_FORM_PLAIN : DB_FORM_PLAIN;
    }
}

static void
set_columns(struct skein_db *db, const PGresult *result)
{
    int count = PQnfields(result);
    db_set_columns(db, (size_t)count);
    for (int i = 0; i < count; i++) {
        db->names[i] = PQfname(result, i);
        db->forms[i] = form_of(PQftype(result, i));
    }
}

int
postgres_decode(struct postgres *session, PGresult *result, int row, struct skein_db *db)
{
    if (row == 0)
        set_columns(db, result);
    int rc = 0;
    for (int i = 0; i < (int)db->column_count && rc == 0; i++) {
        size_t bytes = (size_t)PQgetlength(result, row, i);
        if (bytes == 0 && PQgetisnull(result, row, i)) {
            db->values[i] = skein_db_null();
            continue;
        }
        Oid type = PQftype(result, i);
        if (PQbinaryTuples(result)) {
            db->values[i] = decode_binary(type, PQgetvalue(result, row, i), bytes);
            continue;
        }
        rc = decode_value(type, PQgetvalue(result, row, i), bytes, &db->values[i]);
        if ((db->forms[i] & ~DB_FORM_ARRAY) == DB_FORM_TIME) {
            bool has_zone = type == TYPE_TIMESTAMPTZ || type == TYPE_TIMESTAMPTZ_ARRAY;
            rc = postgres_add_iso(session, result, has_zone, &db->values[i]);
        }
    }
    return rc;
}
