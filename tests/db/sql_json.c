/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: rows become JSON of the right types, arrays survive their text form, and an error names
 * what it concerns without the values. */
#include "core/rejection.h"
#include "skein/json.h"
#include "tests/db/sql.h"

static void
expect_json(struct skein_json *json, const char *wanted)
{
    const char *written;
    OK(skein_json_finish(json, &written, NULL, NULL));
    failure_context = written;
    MUST(strcmp(written, wanted) == 0);
    failure_context = NULL;
    skein_json_deinit(json);
}

static void
rows_as_json(void)
{
    static const char select[] = "SELECT * FROM t WHERE id > $1 ORDER BY id";
    struct skein_db *db = fresh_table();
    struct skein_db_pool *pool;
    struct skein_db_error error;
    struct skein_json json;
    run_sql(db, "INSERT INTO t VALUES (1, NULL), (2, -7)");
    struct skein_db_pool_options options = SKEIN_DB_POOL_OPTIONS_INIT;
    options.db.skips_reset = true;
    OK(skein_db_pool_open_why(&pool, url, &options, NULL));
    OK(skein_db_pool_share(pool, NULL));
    skein_json_init(&json);
    skein_json_object(&json, NULL);
    EQUAL(skein_db_json_rows(db, &json, "bad", "SELECT * FROM nowhere", NULL, 0, patient()),
          -SKEIN_EREFUSED);
    OK(skein_db_begin(db, 0, patient()));
    EQUAL(skein_db_json_row(db, &json, "bad", select, PARAMS(skein_db_int(2)), patient()),
          -SKEIN_ENOTFOUND);
    OK(skein_db_json_row(db, &json, "first", select, PARAMS(skein_db_int(0)), patient()));
    OK(skein_db_commit(db, patient()));
    EQUAL(skein_db_json_rows(db, &json, "none", select, PARAMS(skein_db_int(2)), patient()), 0);
    EQUAL(skein_db_pool_json_row(pool, &json, "bad", select, PARAMS(skein_db_int(2)), &error,
                                 patient()),
          -SKEIN_ENOTFOUND);
    EQUAL(error.code, -SKEIN_ENOTFOUND);
    EQUAL(skein_db_pool_json_rows(pool, &json, "bad", "SELECT a.id, b.n, b.id FROM t a, t b", NULL,
                                  0, &error, patient()),
          -SKEIN_EINVALID);
    MUST(strstr(error.text, "named \"id\""));
    EQUAL(skein_db_pool_json_rows(pool, &json, "all", select, PARAMS(skein_db_int(0)), NULL,
                                  patient()),
          2);
    OK(skein_db_pool_json_row(pool, &json, "text", "SELECT $1 AS s, 1.5 AS d",
                              PARAMS(skein_db_text("\"},\n")), NULL, patient()));
    skein_json_end(&json);
    expect_json(&json, "{\"first\":{\"id\":1,\"n\":null},\"none\":[],"
                       "\"all\":[{\"id\":1,\"n\":null},{\"id\":2,\"n\":-7}],"
                       "\"text\":{\"s\":\"\\\"},\\n\",\"d\":1.5}}");
    skein_db_pool_close(pool);
    disconnect_db(db);
}

static void
expect_column(struct skein_db *db, const char *expression, const char *wanted)
{
    struct skein_json json;
    skein_json_init(&json);
    failure_context = skein_db_last_error(db)->text;
    OK(skein_db_json_row(db, &json, NULL, text("SELECT %s AS v", expression), NULL, 0, patient()));
    expect_json(&json, text("{\"v\":%s}", wanted));
}

static void
types_in_json(void)
{
    static const char *const postgres[][2] = {
        {"false", "false"},
        {"19.99::real", "19.99"},
        {"'NaN'::float8", "null"},
        {"'-Infinity'::numeric", "null"},
        {"-123456789012345678901.50", "-123456789012345678901.50"},
        {"'\\xff00'::bytea", "\"/wA=\""},
        {"'{\"a\": [1]}'::jsonb", "{\"a\": [1]}"},
        {"'2026-11-20 21:00:00.5+00'::timestamptz", "\"2026-11-20T22:00:00.5+01:00\""},
        {"'infinity'::timestamp", "\"infinity\""},
        {"'9999-12-31 23:30+00'::timestamptz", "\"10000-01-01T00:30:00+01:00\""},
        {"ARRAY['\\xff00'::bytea, '', NULL]", "[\"/wA=\",\"\",null]"},
        {"'{12:00+01}'::timetz[]", "[\"12:00:00+01\"]"},
        {"'{(1,1),(0,0);NULL}'::box[]", "[\"(1,1),(0,0)\",null]"},
        {"'{}'::int[]", "[]"},
        {"'[0:1]={t,NULL}'::bool[]", "[true,null]"},
        {"'{{1.5,NaN},{3,4}}'::numeric[]", "[[1.5,null],[3,4]]"},
        {"ARRAY['NULL', '', 'a\"\\,}']", "[\"NULL\",\"\",\"a\\\"\\\\,}\"]"},
        {"ARRAY['{\"a\":1}'::json]", "[{\"a\":1}]"},
    };
    struct skein_db *db = connect_db();
    OK(skein_db_begin(db, 0, patient()));
    if (kind == SKEIN_DB_POSTGRES) {
        run_sql(db, "SET LOCAL TIME ZONE 1");
        for (size_t i = 0; i < BASE_COUNT_OF(postgres); i++)
            expect_column(db, postgres[i][0], postgres[i][1]);
    } else if (kind == SKEIN_DB_MYSQL) {
        expect_column(db, "CAST('2026-11-20 21:00:00' AS DATETIME)", "\"2026-11-20T21:00:00\"");
        expect_column(db, "18446744073709551615", "18446744073709551615");
    } else {
        expect_column(db, "CAST(x'61ff' AS TEXT)", "\"a\xef\xbf\xbd\"");
    }
    disconnect_db(db);
}

static void
every_built_in_array_is_an_array(void)
{
    if (kind != SKEIN_DB_POSTGRES)
        return;
    struct skein_db *catalog = connect_db(), *db = connect_db();
    struct skein_db_row row;
    size_t count = 0;
    OK(skein_db_query(catalog,
                      "SELECT typarray::regtype FROM pg_type WHERE typarray BETWEEN 1 AND 9999 AND "
                      "typtype NOT IN ('c', 'p')",
                      NULL, 0, patient()));
    for (; skein_db_next(catalog, &row, patient()) == 1; count++)
        expect_column(db, text("'{NULL}'::%s", row.values[0].data), "[null]");
    MUST(count > 60);
    disconnect_db(catalog);
    disconnect_db(db);
}

static void
times_have_both_forms(void)
{
    if (kind != SKEIN_DB_POSTGRES)
        return;
    struct skein_db *db = connect_db();
    struct skein_db_row row;
    run_sql(db, "SET DateStyle = German; SET TIME ZONE 'Europe/Moscow'");
    EQUAL(skein_db_get(db,
                       "SELECT timestamptz '2012-01-02 03:04Z', timestamptz '2014-10-25 21:30Z'",
                       NULL, 0, &row, patient()),
          1);
    OK(strcmp(row.values[0].data, "02.01.2012 07:04:00 MSK"));
    OK(strcmp(skein_db_as_iso(&row.values[0]).data, "2012-01-02 07:04:00+04:00"));
    /* The clocks were put back then, and kept their abbreviation, so this text has two meanings. */
    OK(strcmp(skein_db_as_iso(&row.values[1]).data, "26.10.2014 01:30:00 MSK"));
    run_sql(db, "RESET ALL");
    disconnect_db(db);
}

static void
values_as_text(void)
{
    char bad[][8] = {"\\x1", "\\xzz", "\\", "\\12", "\\400", "\\008"}, digits[20];
    for (size_t i = 0; i < BASE_COUNT_OF(bad); i++)
        EQUAL(skein_db_bytea_decode(bad[i], strlen(bad[i])), -SKEIN_EFORMAT);
    EQUAL(skein_db_uint(INT64_MAX, digits).integer, INT64_MAX);
    EQUAL(skein_db_uint(UINT64_MAX, digits).bytes, 20);
    OK(memcmp(digits, "18446744073709551615", 20));
}

static void
malformed_arrays(void)
{
    static const char *const bad[] = {"",
                                      "1",
                                      "{",
                                      "{1",
                                      "{1,}",
                                      "{,1}",
                                      "{\"a}",
                                      "{a\\",
                                      "{\"a\"b}",
                                      "{1}{2}",
                                      "{{1}}",
                                      "}",
                                      "[1]",
                                      "{(1,1),(0,0)}",
                                      "{NULL;NULL}",
                                      "{NULL;(1e+20,-0.5),(0,-1);NULL}"};
    for (size_t i = 0; i < BASE_COUNT_OF(bad); i++) {
        struct skein_db_array array;
        struct skein_db_value item;
        char *copy = strdup(bad[i]);
        int rc;
        skein_db_array_init(&array, copy);
        while ((rc = skein_db_array_next(&array, &item)) > 0)
            continue;
        failure_context = bad[i];
        EQUAL(rc, -SKEIN_EFORMAT);
        free(copy);
    }
}

static void
arrays_come_back(void)
{
    const struct skein_db_value items[] = {skein_db_text("NULL"), skein_db_null(),
                                           skein_db_text(""), skein_db_text(" a\"\\,{}"),
                                           skein_db_text("b")};
    const size_t count = BASE_COUNT_OF(items);
    char buffer[100] = "";
    size_t bytes = skein_db_array_format(items, count, buffer, 3);
    MUST(bytes > 3 && buffer[3] == 0);
    EQUAL(skein_db_array_format(items, count, buffer, sizeof(buffer)), bytes);
    struct skein_db *db = connect_db();
    struct skein_db_row row;
    EQUAL(skein_db_get(db, kind == SKEIN_DB_POSTGRES ? "SELECT $1::text[]" : "SELECT $1",
                       PARAMS(skein_db_text_bytes(buffer, bytes)), &row, patient()),
          1);
    snprintf(buffer, sizeof(buffer), "%s", row.values[0].data);
    struct skein_db_array array;
    struct skein_db_value item;
    skein_db_array_init(&array, buffer);
    for (size_t i = 0; i < count; i++) {
        EQUAL(skein_db_array_next(&array, &item), 1);
        MUST(item.type == items[i].type &&
             (!items[i].data || (item.data && strcmp(item.data, items[i].data) == 0)));
    }
    EQUAL(skein_db_array_next(&array, &item), 0);
    disconnect_db(db);
}

static struct skein_db_error
rejected(struct skein_db *db, const char *values)
{
    MUST(skein_db_exec(db, text("INSERT INTO named VALUES (%s)", values), NULL, 0, patient()) < 0);
    failure_context = rejection_find();
    MUST(failure_context && !strstr(failure_context, "secret"));
    return *skein_db_last_error(db);
}

static void
errors_name_the_constraint(void)
{
    /* A value that imitates the end of MariaDB's message. */
    static const char value[] = "'a'' for key ''secret'";
    struct skein_db *db = fresh_table();
    run_sql(db,
            text("DROP TABLE IF EXISTS named; CREATE TABLE named (word VARCHAR(700) NOT NULL, "
                 "size INT, owner BIGINT, CONSTRAINT one_word UNIQUE (word), CONSTRAINT positive "
                 "CHECK (size > 0), CONSTRAINT owned FOREIGN KEY (owner) REFERENCES t (id)); "
                 "INSERT INTO named VALUES (%s, 1, NULL)",
                 value));
    struct skein_db_error error = rejected(db, text("%s, 1, NULL", value));
    const char *unique = kind == SKEIN_DB_SQLITE ? "named.word" : "one_word";
    MUST(strcmp(skein_db_error_constraint(&error), unique) == 0 &&
         strstr(rejection_find(), unique));
    error = rejected(db, "NULL, 1, NULL");
    MUST(strcmp(skein_db_error_column(&error), "word") == 0 && !*skein_db_error_constraint(&error));
    MUST(kind == SKEIN_DB_MYSQL || strcmp(skein_db_error_table(&error), "named") == 0);
    error = rejected(db, "'secret', 0, NULL");
    MUST(strcmp(skein_db_error_constraint(&error), "positive") == 0);
    error = rejected(db, "'secret', 1, 9");
    MUST(strcmp(skein_db_error_constraint(&error), kind == SKEIN_DB_SQLITE ? "" : "owned") == 0);
    error = rejected(db, "nonsense");
    MUST(!*skein_db_error_constraint(&error) && !*skein_db_error_table(&error));
    /* PostgreSQL quotes the whole value, so the message does not fit beside the names. */
    run_sql(db, text("INSERT INTO named VALUES ('%0600d', 1, NULL)", 0));
    error = rejected(db, text("'%0600d', 1, NULL", 0));
    MUST(strcmp(skein_db_error_constraint(&error), unique) == 0);
    run_sql(db, "DROP TABLE named");
    disconnect_db(db);
}

void
test_json(void)
{
    static const struct test_case cases[] = {CASE(malformed_arrays),
                                             CASE(arrays_come_back),
                                             CASE(rows_as_json),
                                             CASE(types_in_json),
                                             CASE(every_built_in_array_is_an_array),
                                             CASE(times_have_both_forms),
                                             CASE(values_as_text),
                                             CASE(errors_name_the_constraint)};
    run_cases(cases, BASE_COUNT_OF(cases));
}
