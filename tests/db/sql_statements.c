/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: values, rows, batches and transactions behave alike on every database. */
#include <math.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

#include "tests/db/sql.h"

static int
try_url(const char *address, const char *wanted_text)
{
    static char why[SKEIN_WHY_BYTES_MAX];
    struct skein_db *db;
    failure_context = why;
    int rc = skein_db_open_why(&db, address, NULL, why, patient());
    if (rc == 0) {
        struct skein_db_row row;
        static const char big[200000];
        EQUAL(skein_db_get(db, kind == SKEIN_DB_POSTGRES ? "SELECT $1::bytea" : "SELECT $1",
                           PARAMS(skein_db_blob(big, sizeof(big))), &row, patient()),
              1);
        EQUAL(row.values[0].bytes, sizeof(big));
        skein_db_close(db);
        return 0;
    }
    MUST(strstr(why, wanted_text) && !strstr(why, "secret"));
    return rc;
}

static void
urls(void)
{
    EQUAL(try_url("oracle://secret@host", "must begin with"), -SKEIN_EINVALID);
    EQUAL(try_url(NULL, "must begin with"), -SKEIN_EINVALID);
    OK(try_url(text("\xef\xbb\xbf%s\r\n", url), ""));
    if (kind == SKEIN_DB_SQLITE) {
        OK(try_url("sqlite::memory:", ""));
        OK(try_url(text("sqlite://%s/app.db?mode=ro", setting.folder), ""));
        EQUAL(try_url("sqlite:", "sqlite:FILE"), -SKEIN_EINVALID);
        EQUAL(try_url(text("sqlite:%s/no/such.db", setting.folder), "such.db"), -SKEIN_EREFUSED);
        OK(try_url(text("sqlite:%s/a#b.db?mode=rwc", setting.folder), ""));
        OK(access(text("%s/a#b.db", setting.folder), F_OK));
        EQUAL(try_url(text("%s#main", url), "app.db exists"), -SKEIN_EINVALID);
        return;
    }
    if (pooled) {
        EQUAL(try_url(text("%s&password=secret", url), "authentication"), -SKEIN_EIDENTITY);
        return;
    }
    const char *scheme = setting.subject;
    char login[128];
    unsigned port = setting.port;
    snprintf(login, sizeof(login), "%s://app:p%%40ss%%2Fword@localhost", scheme);
    EQUAL(try_url(text("%s://app:secret%%zz@127.0.0.1:%u/app", scheme, port), "malformed"),
          -SKEIN_EINVALID);
    EQUAL(try_url(text("%s://app:secret@127.0.0.1:%u/app", scheme, port), "app"), -SKEIN_EIDENTITY);
    EQUAL(try_url(text("%s:%u/app?colour=red", login, port), "colour"), -SKEIN_EINVALID);
    EQUAL(try_url(text("%s:%u/app?sslmode=maybe", login, port), "sslmode"), -SKEIN_EINVALID);
    EQUAL(try_url(text("%s:%u/nothing", login, port), "nothing"), -SKEIN_EREFUSED);
    EQUAL(try_url(text("%s:%u/app", login, port + 1), "onnect"), -SKEIN_ECLOSED);
    static const char *const raw[] = {"a@secret", "secret/a", "a@secret/b", "12/secret"};
    for (size_t i = 0; kind == SKEIN_DB_POSTGRES && i < BASE_COUNT_OF(raw); i++)
        EQUAL(try_url(text("postgresql://app:%s@127.0.0.1:%u/app", raw[i], port), "%40"),
              -SKEIN_EINVALID);
    if (kind == SKEIN_DB_POSTGRES)
        OK(try_url(text("postgresql://scram:word@127.0.0.1:%u/app", port), ""));
    if (!setting.has_certificates)
        return;
    const char *secure =
        text("%s:%u/app?sslmode=verify-full&sslrootcert=%s", login, port, setting.folder);
    OK(try_url(text("%s/ca.pem", secure), ""));
    EQUAL(try_url(text("%s/client.pem", secure), "certificate"), -SKEIN_EIDENTITY);
    /* This is the same address, but no name of the certificate, except to libpq. */
    if (kind == SKEIN_DB_MYSQL)
        EQUAL(try_url(text("%s://app:secret@127.1:%u/app?sslmode=verify-full&sslrootcert=%s/ca.pem",
                           scheme, port, setting.folder),
                      "certificate"),
              -SKEIN_EIDENTITY);
    EQUAL(try_url(text("%s://app:secret@127.0.0.1:%u/app?sslmode=verify-full", scheme, port),
                  "certificate"),
          -SKEIN_EIDENTITY);
}

static void
round_trip(struct skein_db *db, const char *column, struct skein_db_value value)
{
    struct skein_db_row row;
    EQUAL(skein_db_exec(db, text("UPDATE v SET %s = $1", column), &value, 1, patient()), 1);
    EQUAL(skein_db_get(db, text("SELECT %s FROM v", column), NULL, 0, &row, patient()), 1);
    const struct skein_db_value *got = &row.values[0];
    MUST(row.count == 1 && strcmp(row.names[0], column) == 0);
    MUST(got->type == value.type && got->integer == value.integer && got->real == value.real);
    EQUAL(got->bytes, (long long)value.bytes);
    MUST(!value.data ||
         (memcmp(got->data, value.data, value.bytes) == 0 && !got->data[got->bytes]));
}

static void
values(void)
{
    static const char *const tables[] = {
        [SKEIN_DB_POSTGRES] = "CREATE TABLE v (i BIGINT, r FLOAT8, s TEXT, b BYTEA, f BOOLEAN)",
        [SKEIN_DB_MYSQL] = "CREATE TABLE v (i BIGINT, r DOUBLE, s LONGTEXT CHARSET utf8mb4, "
                           "b LONGBLOB, f BOOLEAN)",
        [SKEIN_DB_SQLITE] = "CREATE TABLE v (i BIGINT, r REAL, s TEXT, b BLOB, f BOOLEAN)"};
    static const char *const texts[] = {"", "it's \"quoted\" \\x41 \\' $1 ? --\r\n",
                                        "'); DROP TABLE v; --", "Grüße 日本語 🧶"};
    static char big[3 << 20];
    struct skein_db *db = connect_db();
    OK(skein_db_script(db, text("%s; INSERT INTO v (i) VALUES (0)", tables[kind]), patient()));
    round_trip(db, "i", skein_db_int(INT64_MIN));
    round_trip(db, "i", skein_db_int(INT64_MAX));
    round_trip(db, "i", skein_db_null());
    round_trip(db, "f", skein_db_int(1));
    round_trip(db, "r", skein_db_real(0.1 + 0.2));
    round_trip(db, "r", skein_db_real(-1.5e300));
    round_trip(db, "s", skein_db_text(NULL));
    for (size_t i = 0; i < BASE_COUNT_OF(texts); i++) {
        round_trip(db, "s", skein_db_text(texts[i]));
        round_trip(db, "b", skein_db_blob(texts[i], strlen(texts[i])));
    }
    for (size_t i = 0; i < sizeof(big); i++)
        big[i] = (char)(i * 7);
    round_trip(db, "b", skein_db_blob(big, sizeof(big)));
    round_trip(db, "b", skein_db_blob("a\0'b\0", 5));
    /* PostgreSQL has no NUL in text, and the value must not be cut short instead. */
    struct skein_db_value with_nul = skein_db_text_bytes("a\0'b\0", 5);
    if (kind != SKEIN_DB_POSTGRES)
        round_trip(db, "s", with_nul);
    else
        EQUAL(skein_db_exec(db, "UPDATE v SET s = $1", &with_nul, 1, patient()), -SKEIN_EINVALID);
    disconnect_db(db);
}

static void
placeholders(void)
{
    struct skein_db *db = fresh_table();
    struct skein_db_row row;
    EQUAL(skein_db_exec(db, "INSERT INTO t (n, id) VALUES ($2, $1)",
                        PARAMS(skein_db_int(1), skein_db_int(20)), patient()),
          1);
    const char *sql = "SELECT n, '$2 ? it''s' /* $3 ? */ FROM t WHERE id = $1 AND n > $1 -- $4 ?";
    EQUAL(skein_db_prepare(db, sql, patient()), 1);
    EQUAL(skein_db_get(db, sql, PARAMS(skein_db_int(1)), &row, patient()), 1);
    MUST(row.values[0].integer == 20 && strcmp(row.values[1].data, "$2 ? it's") == 0);
    EQUAL(skein_db_get(db, sql, PARAMS(skein_db_int(2)), &row, patient()), 0);
    EQUAL(skein_db_get(db, sql, NULL, 0, &row, patient()), -SKEIN_EINVALID);
    EQUAL(skein_db_exec(db, "DELETE FROM t; DELETE FROM t", NULL, 0, patient()), -SKEIN_EREFUSED);
    EQUAL(skein_db_prepare(db, "SELEKT 1", patient()), -SKEIN_EREFUSED);
    EQUAL(insert(db, 1), -SKEIN_EEXIST);
    const struct skein_db_error *error = skein_db_last_error(db);
    MUST(!error->retry_safe && (kind == SKEIN_DB_POSTGRES ? strcmp(error->state, "23505") == 0
                                : kind == SKEIN_DB_MYSQL  ? error->server_code == 1062
                                                          : error->server_code == 1555));
    EQUAL(skein_db_exec(db, "UPDATE t SET n = 20", NULL, 0, patient()), 1);
    EQUAL(skein_db_exec(db, "SELECT * FROM t WHERE id = 9", NULL, 0, patient()), 0);
    disconnect_db(db);
}

static void
statement_cache(void)
{
    struct skein_db *other = connect_db(), *db = fresh_table();
    struct skein_db_row row;
    EQUAL(insert(db, 1), 1);
    for (int i = 0; i < 60; i++)
        EQUAL(number(db, text("SELECT %d", i % 20)), i % 20);
    if (kind == SKEIN_DB_POSTGRES) {
        EQUAL(number(db, "SELECT count(*) FROM pg_prepared_statements"), pooled ? 0 : 8);
        OK(skein_db_script(db, "DISCARD ALL", patient()));
        EQUAL(number(db, "SELECT 19"), 19);
    }
    EQUAL(skein_db_get(db, "SELECT * FROM t", NULL, 0, &row, patient()), 1);
    OK(skein_db_script(other, "ALTER TABLE t ADD COLUMN extra INT DEFAULT 7", patient()));
    EQUAL(skein_db_get(db, "SELECT * FROM t", NULL, 0, &row, patient()), 1);
    MUST(row.count == 3 && row.values[2].integer == 7 && strcmp(row.names[2], "extra") == 0);
    const char *tagged = "/* tag */ -- more\n SELECT * FROM t";
    EQUAL(skein_db_get(db, tagged, NULL, 0, &row, patient()), 1);
    OK(skein_db_script(other, "ALTER TABLE t ADD COLUMN more INT", patient()));
    MUST(skein_db_get(db, tagged, NULL, 0, &row, patient()) == 1 && row.count == 4);
    disconnect_db(other);
    disconnect_db(db);
}

static long
peak_kib(void)
{
    struct rusage usage;
    getrusage(RUSAGE_SELF, &usage);
    return usage.ru_maxrss;
}

#define PADDING \
    "'This pads every row to a hundred bytes, so that the result has a hundred megabytes.'"

static void
million_rows(void)
{
    const char *queries[] = {[SKEIN_DB_POSTGRES] = "SELECT generate_series(1, 1000000), " PADDING,
                             [SKEIN_DB_MYSQL] = "SELECT seq, " PADDING " FROM seq_1_to_1000000",
                             [SKEIN_DB_SQLITE] =
                                 "WITH RECURSIVE r(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM r "
                                 "LIMIT 1000000) SELECT i, " PADDING " FROM r"};
    struct skein_db *db = connect_db();
    struct skein_db_row row;
    if (is_oracle) {
        run_sql(db, "SET cte_max_recursion_depth = 1000000");
        queries[kind] = "WITH RECURSIVE r(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM r WHERE i < "
                        "1000000) SELECT i, " PADDING " FROM r";
    }
    long before_kib = peak_kib();
    int64_t count = 0;
    int rc = skein_db_query(db, queries[kind], NULL, 0, patient());
    while (rc >= 0 && (rc = skein_db_next(db, &row, SKEIN_NEVER)) > 0)
        MUST(row.values[0].integer == ++count && row.values[1].bytes == sizeof(PADDING) - 3);
    MUST(rc == 0 && count == 1000000);
    printf("   a million rows raised the peak memory by %ld KiB\n", peak_kib() - before_kib);
#ifndef SANITIZED
    MUST(peak_kib() - before_kib < 8192);
#endif
    /* A deadline also ends a result that never has to be waited for. */
    OK(skein_db_query(db, queries[kind], NULL, 0, patient()));
    EQUAL(skein_db_exec(db, "SELECT 1", NULL, 0, patient()), -SKEIN_EINVALID);
    EQUAL(skein_db_finish(db, skein_now_ns()), -SKEIN_ETIMEDOUT);
    EQUAL(number(db, "SELECT 2"), 2);
    OK(skein_db_query(db, queries[kind], NULL, 0, patient()));
    disconnect_db(db);
}

static void
transactions(void)
{
    struct skein_db *other = connect_db(), *db = fresh_table();
    EQUAL(skein_db_commit(db, patient()), -SKEIN_EINVALID);
    OK(skein_db_begin(db, SKEIN_DB_SERIALIZABLE, patient()));
    EQUAL(insert(db, 1), 1);
    OK(skein_db_begin(db, 0, patient()));
    EQUAL(insert(db, 2), 1);
    EQUAL(insert(db, 1), -SKEIN_EEXIST);
    EQUAL(insert(db, 3), -SKEIN_EREFUSED);
    skein_db_rollback(db);
    OK(skein_db_begin(db, 0, patient()));
    EQUAL(insert(db, 4), 1);
    OK(skein_db_commit(db, patient()));
    EQUAL(skein_db_depth(db), 1);
    EQUAL(number(other, "SELECT count(*) FROM t"), 0);
    OK(skein_db_commit(db, patient()));
    EQUAL(number(other, "SELECT count(*) FROM t WHERE id IN (1, 4)"), 2);

    /* An ignored failure does not let half a transaction commit. */
    OK(skein_db_begin(db, 0, patient()));
    EQUAL(insert(db, 5), 1);
    EQUAL(insert(db, 5), -SKEIN_EEXIST);
    EQUAL(skein_db_commit(db, patient()), -SKEIN_EREFUSED);
    OK(skein_db_begin(db, SKEIN_DB_READ_ONLY, patient()));
    EQUAL(insert(db, 6), -SKEIN_EREFUSED);
    skein_db_rollback(db);
    OK(skein_db_begin(db, 0, patient()));
    EQUAL(skein_db_script(db, "COMMIT", patient()), -SKEIN_EINVALID);
    EQUAL(insert(db, 7), -SKEIN_EREFUSED);
    skein_db_rollback(db);
    EQUAL(number(db, "SELECT count(*) FROM t"), 2);
    disconnect_db(other);
    disconnect_db(db);
}

/* Checks that @sql has one row, whose names and values spell @wanted. */
static void
expect_columns(struct skein_db *db, const char *sql, const char *wanted)
{
    struct skein_db_row row;
    const char *seen = "";
    EQUAL(skein_db_get(db, sql, NULL, 0, &row, patient()), 1);
    for (size_t i = 0; i < row.count; i++)
        seen = text("%s%s=%d ", seen, row.names[i], (int)row.values[i].integer);
    failure_context = seen;
    MUST(strcmp(seen, wanted) == 0);
    failure_context = skein_db_last_error(db)->text;
}

static void
columns_follow_the_schema(void)
{
    static const char *const changes[][2] = {
        {"CREATE TABLE sums (debit INT DEFAULT 1, credit INT DEFAULT 2)", "debit=1 credit=2 "},
        {"ALTER TABLE sums RENAME COLUMN debit TO owed", "owed=1 credit=2 "},
        {"DROP TABLE sums; CREATE TABLE sums (credit INT DEFAULT 2, owed INT DEFAULT 1)",
         "credit=2 owed=1 "},
        {"ALTER TABLE sums ADD fee INT DEFAULT 3", "credit=2 owed=1 fee=3 "},
        {"ALTER TABLE sums DROP COLUMN owed", "credit=2 fee=3 "}};
    struct skein_db *other = connect_db(), *db = connect_db();
    for (size_t i = 0; i < BASE_COUNT_OF(changes); i++) {
        run_sql(other, changes[i][0]);
        /* MariaDB describes the columns only in the first result after a change. */
        for (int round = 0; round < 2; round++) {
            if (is_oracle) { /* it has no RETURNING */
                run_sql(db, "DELETE FROM sums; INSERT INTO sums (credit) VALUES (2)");
                expect_columns(db, "SELECT * FROM sums", changes[i][1]);
                continue;
            }
            expect_columns(db, "INSERT INTO sums (credit) VALUES (2) RETURNING *", changes[i][1]);
            expect_columns(db, "SELECT * FROM sums", changes[i][1]);
            expect_columns(db, "DELETE FROM sums RETURNING *", changes[i][1]);
        }
    }
    run_sql(db, "DROP TABLE sums");
    disconnect_db(other);
    disconnect_db(db);
}

static void
server_limits_statements(void)
{
    if (kind != SKEIN_DB_MYSQL)
        return;
    struct skein_db *admin = connect_admin(setting.port), *db = connect_db();
    run_sql(admin, "SET GLOBAL max_prepared_stmt_count = 4");
    for (int i = 0; i < 10; i++)
        EQUAL(number(db, text("SELECT %d", i)), i);
    run_sql(admin, "SET GLOBAL max_prepared_stmt_count = DEFAULT");
    disconnect_db(admin);
    disconnect_db(db);
}

static void
casts_keep_their_parameters(void)
{
    if (kind == SKEIN_DB_MYSQL)
        return;
    struct skein_db *db = connect_db();
    struct skein_db_row row;
    EQUAL(skein_db_get(db, "SELECT $2::bigint - $1::bigint",
                       PARAMS(skein_db_int(1), skein_db_int(5)), &row, patient()),
          1);
    EQUAL(row.values[0].integer, 4);
    disconnect_db(db);
}

static void
session_changes(void)
{
    struct skein_db *db = fresh_table();
    for (int i = 0; kind == SKEIN_DB_POSTGRES && i < 4; i++) {
        const char *sql = i < 2 ? "DISCARD ALL" : "DEALLOCATE ALL";
        EQUAL(number(db, "SELECT 1"), 1);
        OK(i % 2 ? skein_db_script(db, sql, patient())
                 : skein_db_exec(db, sql, NULL, 0, patient()));
        OK(skein_db_begin(db, 0, patient()));
        EQUAL(number(db, "SELECT 1"), 1);
        OK(skein_db_commit(db, patient()));
    }
    if (kind == SKEIN_DB_MYSQL) {
        run_sql(db, "CREATE TABLE engines (i INT)");
        EQUAL(number(db, "SELECT count(*) > 0 FROM engines"), 0);
        run_sql(db, "/*!40101 DO 1 */; USE information_schema; DO 1");
        EQUAL(number(db, "SELECT count(*) > 0 FROM engines"), 1);
        OK(skein_db_exec(db, "USE app", NULL, 0, patient()));
        EQUAL(number(db, "SELECT count(*) > 0 FROM engines"), 0);
        EQUAL(number(db, "SELECT length(1 || 2)"), 1);
        run_sql(db, "DROP TABLE engines; SET sql_mode = 'PIPES_AS_CONCAT'");
        EQUAL(number(db, "SELECT length(1 || 2)"), 2);
    }
    if (kind == SKEIN_DB_SQLITE) {
        run_sql(db, "CREATE TABLE child (id REFERENCES t); INSERT INTO t VALUES (1, 0)");
        EQUAL(skein_db_exec(db, "DROP TABLE t", NULL, 0, patient()), 0);
        run_sql(db, "DROP TABLE child");
    }
    disconnect_db(db);
}

/* A statement that was prepared for a column of another type must not respell a text. */
static void
texts_keep_their_spelling(void)
{
    static const char *const samples[][2] = {
        {"int", "007"},     {"numeric", "1e3"},
        {"boolean", "yes"}, {"uuid", "A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11"},
        {"jsonb", "[1,2]"}, {"timestamptz", "2020-01-02T03:04:05Z"}};
    if (kind != SKEIN_DB_POSTGRES)
        return;
    struct skein_db *db = connect_db();
    for (size_t i = 0; i < BASE_COUNT_OF(samples); i++) {
        struct skein_db_value value = skein_db_text(samples[i][1]);
        struct skein_db_row row;
        char sql[64];
        snprintf(sql, sizeof(sql), "INSERT INTO spelled VALUES ($1) -- %zu", i);
        run_sql(db, text("CREATE TABLE spelled (x %s)", samples[i][0]));
        EQUAL(skein_db_exec(db, sql, &value, 1, patient()), 1);
        run_sql(db, "DROP TABLE spelled; CREATE TABLE spelled (x text)");
        EQUAL(skein_db_exec(db, sql, &value, 1, patient()), 1);
        EQUAL(skein_db_get(db, "SELECT x FROM spelled", NULL, 0, &row, patient()), 1);
        MUST(strcmp(row.values[0].data, samples[i][1]) == 0);
        run_sql(db, "DROP TABLE spelled");
    }
    disconnect_db(db);
}

static void
nan_is_not_null(void)
{
    struct skein_db *db = connect_db();
    run_sql(db, "CREATE TABLE reals (x DOUBLE PRECISION)");
    int64_t rc =
        skein_db_exec(db, "INSERT INTO reals VALUES ($1)", PARAMS(skein_db_real(NAN)), patient());
    EQUAL(rc, kind == SKEIN_DB_POSTGRES ? 1
              : kind == SKEIN_DB_MYSQL  ? -SKEIN_EREFUSED
                                        : -SKEIN_EINVALID);
    EQUAL(number(db, "SELECT count(*) FROM reals WHERE x IS NULL"), 0);
    run_sql(db, "DROP TABLE reals");
    disconnect_db(db);
}

static void
bit_columns(void)
{
    static const char *const forms[] = {"b", "max(b)", "coalesce(b)", "(SELECT b FROM bits)",
                                        "max(b) OVER ()"};
    struct skein_db_row row;
    if (kind != SKEIN_DB_MYSQL)
        return;
    struct skein_db *db = connect_db();
    run_sql(db, "CREATE TABLE bits (flag BIT, digit BIT(8), b BIT(16), wide BIT(64));"
                "INSERT INTO bits VALUES (1, 49, 258, ~0)");
    for (size_t i = 0; i < BASE_COUNT_OF(forms); i++)
        EQUAL(number(db, text("SELECT %s FROM bits", forms[i])), 258);
    EQUAL(number(db, "SELECT max(flag) FROM bits"), 1);
    EQUAL(skein_db_get(db, "SELECT flag, digit, wide FROM bits", NULL, 0, &row, patient()), 1);
    MUST(row.values[0].integer == 1 && row.values[1].integer == 49);
    MUST(strcmp(row.values[2].data, "18446744073709551615") == 0);
    disconnect_db(db);
}

static void
upsert_counts(void)
{
    const char *sql = "INSERT INTO t VALUES (1, $1) ON DUPLICATE KEY UPDATE n = $1";
    if (kind != SKEIN_DB_MYSQL)
        return;
    struct skein_db *db = fresh_table();
    struct skein_db *exact =
        connect_to(text("%s%crow_count=changed", url, strchr(url, '?') ? '&' : '?'));
    EQUAL(skein_db_exec(exact, sql, PARAMS(skein_db_int(1)), patient()), 1);
    EQUAL(skein_db_exec(exact, sql, PARAMS(skein_db_int(1)), patient()), 0);
    EQUAL(skein_db_exec(db, sql, PARAMS(skein_db_int(1)), patient()), 1);
    EQUAL(skein_db_exec(exact, sql, PARAMS(skein_db_int(2)), patient()), 2);
    disconnect_db(exact);
    disconnect_db(db);
}

static void
oversized_packets(void)
{
    struct skein_db_row row;
    if (kind != SKEIN_DB_MYSQL)
        return;
    struct skein_db *db = connect_db();
    size_t limit = (size_t)number(db, "SELECT @@max_allowed_packet"), taken = 0;
    char *big = malloc(4 * limit + 1);
    MUST(big);
    memset(big, '1', 4 * limit);
    memcpy(big, "SELECT ", 7);
    big[4 * limit] = 0;
    EQUAL(skein_db_script(db, big, patient()), -SKEIN_EREFUSED);
    EQUAL(skein_db_prepare(db, big, patient()), -SKEIN_EREFUSED);
    OK(skein_db_begin(db, 0, patient()));
    EQUAL(skein_db_exec(db, "DO $1", PARAMS(skein_db_text(big)), patient()), -SKEIN_EREFUSED);
    MUST(!skein_db_last_error(db)->retry_safe && strstr(skein_db_last_error(db)->text, "max_all"));
    skein_db_rollback(db);
    /* The largest value that the driver sends is one that the server takes. */
    for (size_t bytes = limit; !taken && bytes > limit - 32; bytes--)
        if (skein_db_get(db, "SELECT length($1)", PARAMS(skein_db_blob(big, bytes)), &row,
                         patient()) == 1)
            taken = bytes;
    MUST(taken > 0 && row.values[0].integer == (int64_t)taken);
    free(big);
    disconnect_db(db);
}

static void
add_row(void *arg, size_t step, const struct skein_db_row *row)
{
    *(int64_t *)arg += row->values[0].integer * (int64_t)step;
}

static void
batches(void)
{
    enum { COUNT = 5000 };
    static struct skein_db_step steps[COUNT + 1];
    static struct skein_db_value ids[COUNT];
    size_t count = kind == SKEIN_DB_POSTGRES ? COUNT : 50;
    struct skein_db *db = fresh_table();
    int64_t sum = 0;
    for (size_t i = 0; i < count; i++) {
        ids[i] = skein_db_int((int64_t)i);
        steps[i] = (struct skein_db_step){"INSERT INTO t VALUES ($1, 0)", &ids[i], 1};
    }
    steps[count] = steps[0];
    EQUAL(skein_db_batch(db, steps, count + 1, NULL, NULL, patient()), -SKEIN_EEXIST);
    EQUAL(number(db, "SELECT count(*) FROM t"), 0);
    steps[count] = (struct skein_db_step){.sql = "SELECT id FROM t WHERE id < 4"};
    OK(skein_db_batch(db, steps, count + 1, add_row, &sum, patient()));
    MUST(sum == 6 * (int64_t)count && steps[7].row_count == 1 && steps[count].row_count == 4);
    OK(skein_db_batch(db, steps, 0, NULL, NULL, patient()));

    steps[0] = (struct skein_db_step){.sql = "DELETE FROM t"};
    steps[1] = (struct skein_db_step){.sql = endless_sql};
    EQUAL(skein_db_batch(db, steps, 2, NULL, NULL, skein_deadline_in(100 * MS_NS)),
          -SKEIN_ETIMEDOUT);
    for (int i = 0; i < 9; i++)
        steps[i] = (struct skein_db_step){.sql = text("SELECT %d", i)};
    EQUAL(skein_db_batch(db, steps, 9, NULL, NULL, patient()), -SKEIN_ETOOBIG);
    EQUAL(number(db, "SELECT count(*) FROM t"), (long long)count);
    disconnect_db(db);
}

static int64_t
sent_statement_count(struct skein_db *db)
{
    struct skein_db_row row;
    EQUAL(skein_db_get(db, "SHOW SESSION STATUS LIKE 'Com_insert'", NULL, 0, &row, patient()), 1);
    return strtoll(row.values[1].data, NULL, 10);
}

/* Steps that travel together still have their own counts, and none runs after one that fails. */
static void
long_batches_keep_their_steps_apart(void)
{
    enum { COUNT = 2500, BAD = 1300 };
    static struct skein_db_step steps[COUNT];
    static struct skein_db_value values[COUNT][2];
    struct skein_db *db = fresh_table();
    for (int i = 0; i < COUNT; i++) {
        values[i][0] = i % 3 ? skein_db_int(1) : skein_db_null();
        values[i][1] = skein_db_int(i == BAD ? 0 : i);
        steps[i] = (struct skein_db_step){"INSERT INTO t (id, n) VALUES ($2, $1)", values[i], 2};
    }
    EQUAL(skein_db_batch(db, steps, COUNT, NULL, NULL, patient()), -SKEIN_EEXIST);
    for (int i = 0; i < COUNT; i++)
        EQUAL(steps[i].row_count, i < BAD);
    EQUAL(number(db, "SELECT count(*) FROM t"), 0);

    values[BAD][1] = skein_db_int(BAD);
    int64_t before = kind == SKEIN_DB_MYSQL ? sent_statement_count(db) : 0;
    OK(skein_db_batch(db, steps, COUNT, NULL, NULL, patient()));
    MUST(kind != SKEIN_DB_MYSQL || sent_statement_count(db) - before == COUNT);
    EQUAL(number(db, "SELECT count(*) FROM t WHERE (n IS NULL) = (id % 3 = 0)"), COUNT);

    /* The rows exceed what SQLite's helper thread copies at once. */
    int64_t sum = 0;
    for (int i = 0; i < 9; i++)
        steps[i].sql = i % 2 ? "UPDATE t SET n = $1 WHERE id < $2"
                             : "SELECT id FROM t WHERE id <> coalesce($1, 1) AND id + 9 > $2";
    OK(skein_db_batch(db, steps, 9, add_row, &sum, patient()));
    for (int i = 0; i < 9; i++)
        EQUAL(steps[i].row_count, i % 2 ? i : COUNT - 1);
    EQUAL(sum, (2 + 4 + 6 + 8) * (COUNT * (COUNT - 1LL) / 2 - 1));

    /* In these, a statement with several rows would store 0 for a NULL, or go on after it. */
    for (int round = 0; round < 2 && kind == SKEIN_DB_MYSQL; round++) {
        run_sql(db, text("CREATE TEMPORARY TABLE loose (id INT, n INT NOT NULL) ENGINE = %s",
                         round ? "InnoDB; SET sql_mode = ''" : "MyISAM"));
        for (int i = 0; i < 20; i++)
            steps[i] =
                (struct skein_db_step){"INSERT INTO loose VALUES ($2, $1)", values[i != 2], 2};
        EQUAL(skein_db_batch(db, steps, 20, NULL, NULL, patient()), -SKEIN_EREFUSED);
        EQUAL(number(db, "SELECT count(*) FROM loose"), round ? 0 : 2);
        run_sql(db, "DROP TABLE loose");
    }
    if (kind == SKEIN_DB_MYSQL) {
        run_sql(db, "SET sql_mode = DEFAULT; CREATE TEMPORARY TABLE counted "
                    "(id INT AUTO_INCREMENT PRIMARY KEY, a INT, b INT) ENGINE = InnoDB");
        for (int i = 0; i < 20; i++)
            steps[i].sql = "INSERT INTO counted (a, b) VALUES ($2, $1)";
        OK(skein_db_batch(db, steps, 20, NULL, NULL, patient()));
        EQUAL(number(db, "SELECT LAST_INSERT_ID() = max(id) FROM counted"), 1);
        run_sql(db, "DROP TABLE counted");
        EQUAL(skein_db_batch(db, steps, 20, NULL, NULL, patient()), -SKEIN_EREFUSED);
        EQUAL(skein_db_depth(db), 0);
        EQUAL(number(db, "SELECT count(*) FROM t"), COUNT);
    }
    disconnect_db(db);
}

/* The first row comes in binary, and the second as text, because of its real. */
static void
blobs_come_with_their_neighbours(void)
{
    char bad[] = "\\x4g", odd[] = "\\x414";
    struct skein_db_row row;
    if (kind != SKEIN_DB_POSTGRES)
        return;
    struct skein_db *db = connect_db();
    for (int i = 0; i < 2; i++) {
        EQUAL(skein_db_get(db,
                           text("SELECT '\\x00ff5c'::bytea, (-2)::int2, -70000, 5000000000, true, "
                                "'a'::text, ''::bytea, NULL::bytea%s",
                                i ? ", 1::real" : ""),
                           NULL, 0, &row, patient()),
              1);
        const struct skein_db_value *got = row.values;
        MUST(got[0].type == SKEIN_DB_BLOB && got[0].bytes == 3 &&
             memcmp(got[0].data, "\0\xff\\", 4) == 0);
        MUST(got[1].integer == -2 && got[2].integer == -70000 && got[3].integer == 5000000000);
        MUST(got[4].integer == 1 && got[5].type == SKEIN_DB_TEXT && strcmp(got[5].data, "a") == 0);
        MUST(got[6].type == SKEIN_DB_BLOB && got[6].bytes == 0 && got[7].type == SKEIN_DB_NULL);
    }
    EQUAL(skein_db_bytea_decode(bad, strlen(bad)), -SKEIN_EFORMAT);
    EQUAL(skein_db_bytea_decode(odd, strlen(odd)), -SKEIN_EFORMAT);
    disconnect_db(db);
}

/* The deadline passes while the batch is being sent, because the server does not read behind the
 * endless step. What was sent by then must not be committed. */
static void
large_batch_stops_at_its_deadline(void)
{
    enum { COUNT = 2000 };
    static struct skein_db_step steps[COUNT];
    static char filler[16000];
    if (kind != SKEIN_DB_POSTGRES)
        return;
    struct skein_db *db = fresh_table();
    struct skein_db_value value =
        skein_db_text_bytes(memset(filler, 'x', sizeof(filler)), sizeof(filler));
    for (size_t i = 0; i < COUNT; i++)
        steps[i] = (struct skein_db_step){"SELECT length($1)", &value, 1};
    steps[0] = (struct skein_db_step){.sql = "INSERT INTO t VALUES (1, 0)"};
    steps[1] = (struct skein_db_step){.sql = endless_sql};
    EQUAL(skein_db_batch(db, steps, COUNT, NULL, NULL, skein_deadline_in(100 * MS_NS)),
          -SKEIN_ETIMEDOUT);
    MUST(skein_db_last_error(db)->retry_safe && number(db, "SELECT count(*) FROM t") == 0);
    disconnect_db(db);
}

struct cancelled_batch {
    struct skein_db *db;
    bool has_begun;
    int rc;
};

static void
run_large_batch(void *arg)
{
    enum { COUNT = 3000 };
    static struct skein_db_step steps[COUNT];
    struct cancelled_batch *batch = arg;
    const char *sql = "INSERT INTO t SELECT count(*), 0 FROM t";
    for (size_t i = 0; i < COUNT; i++)
        steps[i] = (struct skein_db_step){.sql = i == 0 ? sql : "SELECT 1"};
    OK(skein_db_batch(batch->db, steps, 2, NULL, NULL, patient()));
    batch->has_begun = true;
    batch->rc = skein_db_batch(batch->db, steps, COUNT, NULL, NULL, patient());
    MUST(steps[COUNT - 1].row_count == 0);
}

/* Another fiber runs before the whole batch is sent. The server is not cancelled in time here, so
 * only the driver keeps it from committing the first part. */
static void
large_batch_takes_turns(void)
{
    if (kind != SKEIN_DB_POSTGRES)
        return;
    struct cancelled_batch batch = {fresh_table()};
    struct skein_scope scope;
    skein_scope_init(&scope);
    OK(skein_spawn(&scope, "batch", run_large_batch, &batch, SKEIN_STACK_SMALL));
    while (!batch.has_begun)
        skein_yield();
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    EQUAL(batch.rc, -SKEIN_ECANCELED);
    MUST(skein_db_last_error(batch.db)->retry_safe);
    EQUAL(number(batch.db, "SELECT count(*) FROM t"), 1);
    disconnect_db(batch.db);
}

static const char *
insert_with_params(size_t count)
{
    static char sql[700000];
    char *at = stpcpy(sql, "INSERT INTO many VALUES ");
    for (size_t i = 1; i < count; i += 2)
        at += sprintf(at, "%s($%zu,$%zu)", i > 1 ? "," : "", i, i + 1);
    return sql;
}

static uint64_t
thread_cpu_ns(void)
{
    struct timespec time;
    OK(clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time));
    return (uint64_t)time.tv_sec * 1000 * MS_NS + (uint64_t)time.tv_nsec;
}

static void
thousands_of_parameters(void)
{
    enum { COUNT = 7500 };
    static struct skein_db_value params[COUNT];
    struct skein_db *db = connect_db();
    run_sql(db,
            text("CREATE TABLE many (n INT, b %s)", kind == SKEIN_DB_POSTGRES ? "BYTEA" : "BLOB"));
    for (size_t i = 0; i < COUNT; i++)
        params[i] = i % 2 ? skein_db_blob("\\x41", 5) : skein_db_int(3);
    if (kind == SKEIN_DB_POSTGRES) /* the most that libpq can have described */
        EQUAL(skein_db_exec(db, insert_with_params(COUNT - 2), params, COUNT - 2, patient()),
              COUNT / 2 - 1);
    const char *sql = insert_with_params(COUNT);
    OK(skein_db_begin(db, 0, patient()));
    EQUAL(skein_db_prepare(db, sql, patient()), COUNT);
    /* This takes about a millisecond of the shard's time, and 100 if it is quadratic. */
    uint64_t before_ns = thread_cpu_ns();
    EQUAL(skein_db_exec(db, sql, params, COUNT, patient()), COUNT / 2);
    MUST(kind != SKEIN_DB_SQLITE || thread_cpu_ns() - before_ns < 40 * MS_NS);
    OK(skein_db_commit(db, patient()));
    EQUAL(number(db, "SELECT count(*) FROM many WHERE n = 3 AND length(b) = 5"),
          kind == SKEIN_DB_POSTGRES ? COUNT - 1 : COUNT / 2);
    if (kind == SKEIN_DB_POSTGRES)
        EQUAL(skein_db_prepare(db, insert_with_params(65536), patient()), -SKEIN_EINVALID);
    run_sql(db, "DROP TABLE many");
    if (kind == SKEIN_DB_POSTGRES)
        EQUAL(skein_db_prepare(db, insert_with_params(COUNT + 2), patient()), -SKEIN_EREFUSED);
    EQUAL(number(db, "SELECT 1"), 1);
    disconnect_db(db);
}

static void
blobs_in_domains(void)
{
    if (kind != SKEIN_DB_POSTGRES)
        return;
    const char *sql = "INSERT INTO pictures VALUES ($1, $2)";
    const struct skein_db_value blobs[] = {skein_db_blob("\\x41", 4), skein_db_blob("\\x41", 4)};
    struct skein_db *db = connect_db();
    struct skein_db_pool *pool;
    run_sql(db, "CREATE DOMAIN bytes AS BYTEA NOT NULL; CREATE DOMAIN picture AS bytes; "
                "CREATE DOMAIN title AS TEXT; CREATE TABLE pictures (p picture, t title)");
    OK(skein_db_batch(db, &(struct skein_db_step){sql, blobs, 2}, 1, NULL, NULL, patient()));
    EQUAL(skein_db_exec(db, sql, PARAMS(skein_db_text("\\x5c783431"), blobs[1]), patient()), 1);
    struct skein_db_pool_options options = SKEIN_DB_POOL_OPTIONS_INIT;
    options.db.skips_reset = true;
    OK(skein_db_pool_open_why(&pool, url, &options, NULL));
    OK(skein_db_pool_share(pool, NULL));
    EQUAL(skein_db_pool_query(pool, sql, blobs, 2, NULL, NULL, NULL, patient()), 1);
    skein_db_pool_close(pool);
    EQUAL(number(db, "SELECT count(*) FROM pictures WHERE p = '\\x5c783431' AND t = '\\x41'"), 3);
    EQUAL(skein_db_exec(db, sql, PARAMS(skein_db_blob("\0\xff", 2), skein_db_null()), patient()),
          1);
    EQUAL(number(db, "SELECT count(*) FROM pictures WHERE p = '\\x00ff'"), 1);
    disconnect_db(db);
}

static void
refused_pragma_has_no_effect(void)
{
    if (kind != SKEIN_DB_SQLITE)
        return;
    struct skein_db *db = connect_db();
    EQUAL(skein_db_exec(db, "SELECT 1; PRAGMA foreign_keys = OFF", NULL, 0, patient()),
          -SKEIN_EREFUSED);
    EQUAL(number(db, "PRAGMA foreign_keys; ; -- the end"), 1);
    disconnect_db(db);
}

/* The million rows come first, while the process's peak memory is still low. */
void
test_statements(void)
{
    static const struct test_case cases[] = {
        CASE(million_rows),
        CASE(urls),
        CASE(values),
        CASE(placeholders),
        CASE(statement_cache),
        CASE(transactions),
        CASE(batches),
        CASE(long_batches_keep_their_steps_apart),
        CASE(blobs_come_with_their_neighbours),
        CASE(large_batch_stops_at_its_deadline),
        CASE(large_batch_takes_turns),
        CASE(thousands_of_parameters),
        CASE(blobs_in_domains),
        CASE(refused_pragma_has_no_effect),
        CASE(session_changes),
        CASE(columns_follow_the_schema),
        CASE(server_limits_statements),
        CASE(casts_keep_their_parameters),
        CASE(bit_columns),
        CASE(oversized_packets),
        CASE(upsert_counts),
        CASE(nan_is_not_null),
        CASE(texts_keep_their_spelling),
    };
    run_cases(cases, BASE_COUNT_OF(cases));
}
