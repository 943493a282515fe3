/* SPDX-License-Identifier: Apache-2.0 */
/*
 * skein/json.h, the units of time, and what skein/db.h has gained: rows as JSON, the names in an
 * error, arrays and shared connections. It uses SQLite, and also PostgreSQL if $COMPAT_POSTGRES has
 * a URL. There it makes and drops the table compat_items.
 */
#define SKEIN_NO_OLD_FORMS
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <skein/core.h>
#include <skein/db.h>
#include <skein/json.h>

#define SOON skein_deadline_in(SKEIN_MINUTE / 2)
#define CHECK(condition)   \
    ((condition) ? (void)0 \
                 : (fprintf(stderr, "line %d: %s: %s\n", __LINE__, #condition, why), _exit(1)))

#ifdef SKEIN_WHY_BYTES
#error "SKEIN_NO_OLD_FORMS does not hide the old sizes"
#endif
_Static_assert(SKEIN_US == 1000 && SKEIN_MS == 1000000 && SKEIN_SECOND == 1000000000 &&
                   SKEIN_MINUTE == 60000000000,
               "units");

static char why[SKEIN_WHY_BYTES_MAX];

/* Compares the writer's text with @expected, or expects a refusal if that is NULL. The writer is
 * then empty again. */
static bool
gives(struct skein_json *json, const char *expected)
{
    const char *text;
    size_t bytes;
    int rc = skein_json_finish(json, &text, &bytes, why);
    bool is_right = expected ? rc == 0 && bytes == strlen(expected) && strcmp(text, expected) == 0
                             : rc == -SKEIN_EINVALID;
    if (rc == 0 && !is_right)
        snprintf(why, sizeof why, "%s", text);
    skein_json_deinit(json);
    skein_json_init(json);
    return is_right;
}

static void
write_values(void)
{
    struct skein_json json;
    skein_json_init(&json);
    skein_json_object(&json, NULL);
    skein_json_text(&json, "a\"b", "tea\n\xc3\xa9\\");
    skein_json_text(&json, "absent", NULL);
    skein_json_text_bytes(&json, "nul", "x\0y", 3);
    skein_json_base64(&json, "blob", "\0\1\2\3", 4);
    skein_json_array(&json, "numbers");
    skein_json_int(&json, NULL, INT64_MIN), skein_json_uint(&json, NULL, UINT64_MAX);
    skein_json_real(&json, NULL, 0.1), skein_json_real(&json, NULL, NAN);
    skein_json_end(&json);
    skein_json_bool(&json, "yes", true), skein_json_null(&json, "no"),
        skein_json_raw(&json, "raw", "[1, {}]", 7);
    skein_json_end(&json);
    CHECK(gives(&json, "{\"a\\\"b\":\"tea\\n\xc3\xa9\\\\\",\"absent\":null,\"nul\":\"x\\u0000y\","
                       "\"blob\":\"AAECAw==\","
                       "\"numbers\":[-9223372036854775808,18446744073709551615,0.1,null],\"yes\":"
                       "true,\"no\":null,\"raw\":[1, {}]}"));

    skein_json_object(&json, NULL), skein_json_int(&json, NULL, 1), skein_json_end(&json);
    CHECK(gives(&json, NULL)); /* the key is missing */
    skein_json_array(&json, NULL);
    CHECK(gives(&json, NULL)); /* the array is still open */
    skein_json_raw(&json, NULL, "[1,]", 4);
    CHECK(gives(&json, NULL));
    skein_json_deinit(&json);
}

static void
use_arrays(void)
{
    const struct skein_db_value items[] = {skein_db_text("a,\"b"), skein_db_null(),
                                           skein_db_text("NULL"), skein_db_int(-7)};
    char text[64] = "";
    struct skein_db_array array;
    struct skein_db_value item;
    CHECK(skein_db_array_format(items, 4, text, sizeof text - 1) == strlen(text));
    skein_db_array_init(&array, text);
    CHECK(skein_db_array_next(&array, &item) == 1 && strcmp(item.data, "a,\"b") == 0);
    CHECK(skein_db_array_next(&array, &item) == 1 && item.type == SKEIN_DB_NULL);
    CHECK(skein_db_array_next(&array, &item) == 1 && strcmp(item.data, "NULL") == 0);
    CHECK(skein_db_array_next(&array, &item) == 1 && strcmp(item.data, "-7") == 0 &&
          skein_db_array_next(&array, &item) == 0);
}

static struct skein_db_pool *pool;

static int64_t
execute(const char *sql, const struct skein_db_value *params, size_t count,
        struct skein_db_error *out_error)
{
    return skein_db_pool_query(pool, sql, params, count, NULL, NULL, out_error, SOON);
}

/* Twenty fibers do this at once. Every fourth fails, which must not affect the others. */
static void
ask_for_own_row(void *arg)
{
    const struct skein_db_value id = skein_db_int((intptr_t)arg);
    struct skein_db_error error;
    struct skein_json json;
    char expected[40];
    if (id.integer % 4 == 0)
        CHECK(execute("INSERT INTO compat_items VALUES ($1, 'tea', 0)", &id, 1, &error) ==
              -SKEIN_EEXIST);
    skein_json_init(&json);
    CHECK(skein_db_pool_json_row(pool, &json, NULL,
                                 "SELECT id + $1 AS sum FROM compat_items WHERE id = 1", &id, 1,
                                 &error, SOON) == 0);
    snprintf(expected, sizeof expected, "{\"sum\":%d}", (int)id.integer + 1);
    CHECK(gives(&json, expected));
    skein_json_deinit(&json);
}

static void
use_database(const char *url, const char *constraint)
{
    struct skein_db_share_options share = SKEIN_DB_SHARE_OPTIONS_INIT;
    struct skein_db_error error;
    struct skein_scope scope;
    struct skein_json json;
    CHECK(skein_db_pool_open_why(&pool, url, NULL, why) == 0);
    CHECK(skein_db_pool_share(pool, &(struct skein_db_share_options){0}) == -SKEIN_EINVALID);
    share.struct_bytes = offsetof(struct skein_db_share_options, slow_ns) +
                         sizeof share.slow_ns; /* its size in this release */
    CHECK(skein_db_pool_share(pool, &share) == 0);

    CHECK(execute("DROP TABLE IF EXISTS compat_items", NULL, 0, &error) >= 0);
    CHECK(
        execute("CREATE TABLE compat_items (id bigint PRIMARY KEY, name text UNIQUE, price float8)",
                NULL, 0, &error) >= 0);
    CHECK(execute("INSERT INTO compat_items VALUES (1, 'tea', 2.5), (2, 'milk', NULL)", NULL, 0,
                  &error) == 2);
    CHECK(execute("INSERT INTO compat_items VALUES (3, 'tea', 1)", NULL, 0, &error) ==
          -SKEIN_EEXIST);
    CHECK(strcmp(skein_db_error_constraint(&error), constraint) == 0 &&
          strcmp(skein_db_error_table(&error), "compat_items") == 0);

    skein_json_init(&json);
    skein_json_object(&json, NULL);
    CHECK(skein_db_pool_json_row(pool, &json, "none", "SELECT * FROM compat_items WHERE id = 9",
                                 NULL, 0, &error, SOON) == -SKEIN_ENOTFOUND);
    CHECK(skein_db_pool_json_rows(pool, &json, "items", "SELECT * FROM compat_items ORDER BY id",
                                  NULL, 0, &error, SOON) == 2);
    skein_json_end(&json);
    CHECK(gives(&json, "{\"items\":[{\"id\":1,\"name\":\"tea\",\"price\":2.5},{\"id\":2,\"name\":"
                       "\"milk\",\"price\":null}]}"));
    skein_json_deinit(&json);

    skein_scope_init(&scope);
    for (intptr_t id = 10; id < 30; id++)
        CHECK(skein_spawn(&scope, "request", ask_for_own_row, (void *)id, SKEIN_STACK_LARGE) == 0);
    skein_scope_join(&scope);
    CHECK(execute("DROP TABLE compat_items", NULL, 0, &error) >= 0);
    skein_db_pool_close(pool);
}

static int64_t
seven(void *arg)
{
    return 7;
}

static int
run(void *arg)
{
    use_database("sqlite:items.db", "compat_items.name");
    if (getenv("COMPAT_POSTGRES"))
        use_database(getenv("COMPAT_POSTGRES"), "compat_items_name_key");
    CHECK(skein_work_until(seven, NULL, SOON) == 7 &&
          skein_work_until(seven, NULL, skein_now_ns() - SKEIN_US) == -SKEIN_ETIMEDOUT);
    return 0;
}

int
main(void)
{
    int result;
    write_values(), use_arrays(); /* neither needs a shard */
    CHECK(skein_runtime_run(&(struct skein_runtime_options){.shard_count = 1}, run, NULL, &result,
                            why) == 0 &&
          result == 0);
    puts(getenv("COMPAT_POSTGRES") ? "passed" : "passed, without PostgreSQL");
    return 0;
}
