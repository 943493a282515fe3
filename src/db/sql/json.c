/* SPDX-License-Identifier: Apache-2.0 */
/* The rows of a query as JSON objects. */
#include <stdio.h>

#include "base/usage.h"
#include "core/failure.h"
#include "core/json/json.h"
#include "db/sql/array.h"
#include "db/sql/pool.h"

struct output {
    struct skein_json *json, savepoint;
    const char *key;
    bool is_single;
    bool has_row;
    int failure;
    char repeated[64]; /* with -SKEIN_EINVALID, the name that two columns have */
    bool has_repeated;
};

/* Writes a timestamp in the form of RFC 3339. Servers send 2026-11-20 21:00:00.5+01, which lacks
 * the T and the zone's minutes. Any other text, such as "infinity", stays as it is. */
static void
write_time(struct skein_json *json, const char *key, struct skein_db_value value)
{
    char text[48];
    const char *data = value.data;
    size_t year_bytes = strspn(data, "0123456789"), date_bytes = year_bytes + strlen("-11-20");
    if (value.bytes < date_bytes + strlen(" 21:00:00") ||
        value.bytes + sizeof(":00") > sizeof(text) || data[year_bytes] != '-' ||
        data[date_bytes] != ' ') {
        skein_json_text_bytes(json, key, data, value.bytes);
        return;
    }
    size_t bytes = value.bytes;
    memcpy(text, data, bytes);
    text[date_bytes] = 'T';
    if (data[bytes - 3] == '+' || data[bytes - 3] == '-') {
        memcpy(text + bytes, ":00", sizeof(":00"));
        bytes += strlen(":00");
    }
    skein_json_text_bytes(json, key, text, bytes);
}

static void
write_decimal(struct skein_json *json, const char *key, const struct skein_db_value *value)
{
    const char *text = value->data, *end = text + value->bytes;
    char first = text[text[0] == '-'];
    if (first < '0' || first > '9') { /* NaN or an infinity */
        skein_json_null(json, key);
        return;
    }
    while (text[0] == '0' && text[1] >= '0' && text[1] <= '9') /* MySQL's ZEROFILL */
        text++;
    skein_json_raw(json, key, text, (size_t)(end - text));
}

static void
write_text(struct skein_json *json, const char *key, const struct skein_db_value *value,
           unsigned form)
{
    switch (form) {
    case DB_FORM_BOOL:
        skein_json_bool(json, key, value->data[0] == 't');
        break;
    case DB_FORM_NUMBER:
        write_decimal(json, key, value);
        break;
    case DB_FORM_JSON:
        skein_json_raw(json, key, value->data, value->bytes);
        break;
    case DB_FORM_TIME:
        write_time(json, key, skein_db_as_iso(value));
        break;
    default:
        skein_json_text_bytes(json, key, value->data, value->bytes);
    }
}

/* An array of boxes has semicolons between its items, and commas within them. */
static void
swap_separators(char *text)
{
    for (; (text = strpbrk(text, ",;")); text++)
        *text = *text == ',' ? ';' : ',';
}

/* Writes an item of an array, whose @text it may change. */
static void
write_item(struct skein_json *json, char *text, size_t bytes, unsigned form)
{
    if (form == DB_FORM_BOX)
        swap_separators(text);
    ssize_t blob_bytes = form == DB_FORM_BYTEA ? skein_db_bytea_decode(text, bytes) : -1;
    struct skein_db_value item = skein_db_text_bytes(text, bytes);
    if (blob_bytes >= 0)
        skein_json_base64(json, NULL, text, (size_t)blob_bytes);
    else
        write_text(json, NULL, &item, form);
}

static int
write_array(struct skein_json *json, const char *key, const struct skein_db_value *value,
            unsigned form)
{
    struct skein_db_array array;
    struct skein_db_value item;
    enum db_array_token token;
    struct skein_db_value iso = skein_db_as_iso(value);
    char *copy = mem_try_alloc(iso.bytes + 1);
    if (!copy)
        return -SKEIN_ENOMEM;
    memcpy(copy, iso.data, iso.bytes + 1);
    if (form == DB_FORM_BOX)
        swap_separators(copy);
    skein_db_array_init(&array, copy);
    for (; (token = db_array_step(&array, &item)) != DB_ARRAY_END && token != DB_ARRAY_BAD;
         key = NULL) {
        if (token == DB_ARRAY_OPEN)
            skein_json_array(json, key);
        else if (token == DB_ARRAY_CLOSE)
            skein_json_end(json);
        else if (item.type == SKEIN_DB_NULL)
            skein_json_null(json, NULL);
        else
            write_item(json, copy + (item.data - copy), item.bytes, form);
    }
    mem_free(copy);
    return token == DB_ARRAY_BAD ? -SKEIN_EPROTO : 0;
}

static int
write_value(struct skein_json *json, const char *key, const struct skein_db_value *value,
            unsigned form)
{
    if (value->type == SKEIN_DB_TEXT && (form & DB_FORM_ARRAY))
        return write_array(json, key, value, form & ~(unsigned)DB_FORM_ARRAY);
    if (value->type == SKEIN_DB_TEXT)
        write_text(json, key, value, form);
    else if (value->type == SKEIN_DB_INT && form == DB_FORM_BOOL)
        skein_json_bool(json, key, value->integer != 0);
    else if (value->type == SKEIN_DB_INT)
        skein_json_int(json, key, value->integer);
    else if (value->type == SKEIN_DB_REAL)
        skein_json_real(json, key, value->real);
    else if (value->type == SKEIN_DB_BLOB)
        skein_json_base64(json, key, value->data, value->bytes);
    else
        skein_json_null(json, key);
    return 0;
}

/* A client would keep only one of two columns with the same name, such as the ids of a join. */
static void
check_names(struct output *out, const struct skein_db *db)
{
    for (size_t i = 1; i < db->column_count; i++) {
        for (size_t j = 0; j < i; j++) {
            if (strcmp(db->names[i], db->names[j]) != 0)
                continue;
            snprintf(out->repeated, sizeof(out->repeated), "%s", db->names[i]);
            out->has_repeated = true;
            out->failure = -SKEIN_EINVALID;
            return;
        }
    }
}

static void
write_row(void *arg, const struct skein_db *db)
{
    struct output *out = arg;
    if (out->is_single && out->has_row)
        return;
    if (!out->has_row)
        check_names(out, db);
    out->has_row = true;
    skein_json_object(out->json, out->is_single ? out->key : NULL);
    for (size_t i = 0; i < db->column_count && out->failure == 0; i++)
        out->failure = write_value(out->json, db->names[i], &db->values[i], db->forms[i]);
    skein_json_end(out->json);
}

/* Exactly one of @db and @pool is given. */
static int64_t
write_result(struct skein_db *db, struct skein_db_pool *pool, struct output *out,
             struct db_request request, struct skein_db_error *out_error, uint64_t deadline_ns)
{
    USAGE_NOT_NULL(out->json);
    out->savepoint = *out->json;
    request.on_row = write_row;
    request.arg = out;
    if (!out->is_single)
        skein_json_array(out->json, out->key);
    int64_t rc = pool ? db_pool_run_request(pool, &request, out_error, deadline_ns)
                      : db_run_request(db, &request, deadline_ns);
    if (!out->is_single)
        skein_json_end(out->json);
    /* An absent row is no failure of the database, and leaves a transaction usable. */
    if (rc == 0 && out->is_single)
        rc = failure_forget(db_error_set(out_error, -SKEIN_ENOTFOUND, "the statement has no row"));
    if (rc >= 0 && out->failure < 0) {
        char text[192] = "the statement has run, but one of its arrays cannot be written as JSON";
        if (out->has_repeated)
            snprintf(text, sizeof(text),
                     "the statement has run, but two of its columns are named \"%s\"; rename one "
                     "with AS",
                     out->repeated);
        rc = failure_record(db_error_set(out_error, out->failure, "%s", text),
                            FAILURE_MAY_HAVE_ACTED, "database: %s", text);
    }
    if (rc < 0)
        json_writer_rewind(out->json, &out->savepoint);
    return rc;
}

int64_t
skein_db_json_rows(struct skein_db *db, struct skein_json *json, const char *key, const char *sql,
                   const struct skein_db_value *params, size_t param_count, uint64_t deadline_ns)
{
    OBJECT_CHECK(db);
    return write_result(db, NULL, &(struct output){json, .key = key},
                        (struct db_request){sql, params, param_count}, &db->error, deadline_ns);
}

int
skein_db_json_row(struct skein_db *db, struct skein_json *json, const char *key, const char *sql,
                  const struct skein_db_value *params, size_t param_count, uint64_t deadline_ns)
{
    OBJECT_CHECK(db);
    int64_t rc =
        write_result(db, NULL, &(struct output){json, .key = key, .is_single = true},
                     (struct db_request){sql, params, param_count}, &db->error, deadline_ns);
    return rc < 0 ? (int)rc : 0;
}

int64_t
skein_db_pool_json_rows(struct skein_db_pool *pool, struct skein_json *json, const char *key,
                        const char *sql, const struct skein_db_value *params, size_t param_count,
                        struct skein_db_error *out_error, uint64_t deadline_ns)
{
    OBJECT_CHECK(pool);
    return write_result(NULL, pool, &(struct output){json, .key = key},
                        (struct db_request){sql, params, param_count}, out_error, deadline_ns);
}

int
skein_db_pool_json_row(struct skein_db_pool *pool, struct skein_json *json, const char *key,
                       const char *sql, const struct skein_db_value *params, size_t param_count,
                       struct skein_db_error *out_error, uint64_t deadline_ns)
{
    OBJECT_CHECK(pool);
    int64_t rc =
        write_result(NULL, pool, &(struct output){json, .key = key, .is_single = true},
                     (struct db_request){sql, params, param_count}, out_error, deadline_ns);
    return rc < 0 ? (int)rc : 0;
}
