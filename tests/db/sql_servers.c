/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: calls behave alike whatever the server's maker, language and time zone, with or without
 * TLS. No call blocks its shard, and no host hides the next. */
#include <math.h>
#include <signal.h>
#include <stdlib.h>

#include "core/failure.h"
#include "skein/file.h"
#include "skein/shard.h"
#include "skein/socket.h"
#include "skein/stream.h"
#include "tests/db/sql.h"

static const struct skein_addr loopback = {.ip = {[10] = 0xff, [11] = 0xff, [12] = 127, [15] = 1}};

static const char *
own_host(void)
{
    return text("127.0.0.1:%u", setting.port);
}

/* ---- waiting ---- */

enum { CALL_SCRIPT, CALL_PREPARE, CALL_GET, CALL_LARGE, CALL_BEGIN, CALL_BATCH, CALL_COUNT };

struct frozen_call {
    struct skein_db *db;
    int which;
    bool has_begun, has_ended;
};

static void
make_call(void *arg)
{
    static const char large[12 << 20];
    struct frozen_call *call = arg;
    struct skein_db *db = call->db;
    struct skein_db_row row;
    const char *echo = kind == SKEIN_DB_POSTGRES ? "SELECT $1::bytea" : "SELECT $1";
    const struct skein_db_value value =
        skein_db_blob(large, call->which == CALL_LARGE ? sizeof(large) : 1);
    call->has_begun = true;
    if (call->which == CALL_SCRIPT)
        run_sql(db, "SELECT 1");
    else if (call->which == CALL_PREPARE)
        EQUAL(skein_db_prepare(db, echo, patient()), 1);
    else if (call->which == CALL_BEGIN)
        OK(skein_db_begin(db, 0, patient()));
    else if (call->which == CALL_BATCH)
        OK(skein_db_batch(db, &(struct skein_db_step){echo, &value, 1}, 1, NULL, NULL, patient()));
    else
        MUST(skein_db_get(db, echo, &value, 1, &row, patient()) == 1 &&
             row.values[0].bytes == value.bytes);
    call->has_ended = true;
}

/* Only this fiber thaws the server, so a call that blocked the shard would never end. */
static void
no_call_blocks_its_shard(void)
{
    if (kind == SKEIN_DB_SQLITE || pooled)
        return;
    struct skein_db *db = connect_db();
    pid_t pid =
        kind == SKEIN_DB_POSTGRES ? (pid_t)number(db, "SELECT pg_backend_pid()") : server_pid();
    for (int which = 0; which < CALL_COUNT; which++) {
        struct frozen_call call = {db, which};
        struct skein_scope scope;
        skein_scope_init(&scope);
        OK(kill(pid, SIGSTOP));
        EVENTUALLY(is_stopped(pid));
        OK(skein_spawn(&scope, "call", make_call, &call, SKEIN_STACK_LARGE));
        pause_ms(20);
        MUST(call.has_begun && !call.has_ended);
        OK(kill(pid, SIGCONT));
        skein_scope_join(&scope);
    }
    skein_db_rollback(db);
    EQUAL(skein_db_exec(db, endless_sql, NULL, 0, skein_deadline_in(100 * MS_NS)),
          -SKEIN_ETIMEDOUT);
    disconnect_db(db);
}

static void
lose_connection(void *db)
{
    EQUAL(skein_db_exec(db, endless_sql, NULL, 0, patient()), -SKEIN_EUNKNOWN);
}

/* OpenSSL keeps the error of the lost connection for the whole thread. */
static void
a_lost_connection_spares_the_others(void)
{
    if (kind != SKEIN_DB_MYSQL)
        return;
    struct skein_db *lost = connect_db(), *db = connect_db();
    struct skein_scope scope;
    long long id = number(lost, "SELECT CONNECTION_ID()");
    skein_scope_init(&scope);
    OK(skein_spawn(&scope, "lost", lose_connection, lost, SKEIN_STACK_LARGE));
    EVENTUALLY(endless_count(db) == 1);
    run_sql(db, text("KILL %lld", id));
    skein_scope_join(&scope);
    EQUAL(number(db, "SELECT SLEEP(0.02)"), 0);
    disconnect_db(lost);
    disconnect_db(db);
}

static void
an_interrupted_wait_writes_nothing(void)
{
    static const char *const writes[] = {"INSERT INTO t VALUES (1, GET_LOCK('held', 3600))",
                                         "INSERT INTO t SELECT 1, SLEEP(3600)"};
    if (kind != SKEIN_DB_MYSQL)
        return;
    struct skein_db *holder = connect_db(), *db = fresh_table();
    EQUAL(number(holder, "SELECT GET_LOCK('held', 3600)"), 1);
    for (size_t i = 0; i < 2 * BASE_COUNT_OF(writes); i++) {
        uint64_t deadline_ns = skein_deadline_in(150 * MS_NS);
        EQUAL(i % 2 ? skein_db_script(db, writes[i / 2], deadline_ns)
                    : skein_db_exec(db, writes[i / 2], NULL, 0, deadline_ns),
              -SKEIN_ETIMEDOUT);
    }
    disconnect_db(holder);
    EQUAL(skein_db_exec(db, writes[0], NULL, 0, patient()), 1);
    disconnect_db(db);
    db = connect_db();
    EQUAL(number(db, "SELECT count(*) FROM t WHERE n = 1"), 1);
    disconnect_db(db);
}

/* ---- connecting ---- */

static int
try_login(const char *address)
{
    static char why[SKEIN_WHY_BYTES_MAX];
    struct skein_db *db;
    failure_context = why;
    int rc = skein_db_open_why(&db, address, NULL, why, patient());
    if (rc == 0)
        skein_db_close(db);
    return rc;
}

static void
tls_is_used_where_offered(void)
{
    if (kind == SKEIN_DB_SQLITE || !setting.has_certificates)
        return;
    struct skein_db *db = connect_to(login_at("app:p%40ss%2Fword", own_host()));
    struct skein_db_row row;
    if (kind == SKEIN_DB_POSTGRES)
        EQUAL(number(db, "SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()"), 1);
    else
        MUST(skein_db_get(db, "SHOW STATUS LIKE 'Ssl_cipher'", NULL, 0, &row, patient()) == 1 &&
             row.values[1].bytes > 0);
    disconnect_db(db);
}

static void
an_authority_is_always_checked(void)
{
    if (kind == SKEIN_DB_SQLITE || !setting.has_certificates)
        return;
    struct skein_db *db;
    const char *address = login_at("app:p%40ss%2Fword", own_host());
    EQUAL(skein_db_open_why(&db, text("%s?sslrootcert=%s/client.pem", address, setting.folder),
                            NULL, NULL, patient()),
          -SKEIN_EIDENTITY);
    disconnect_db(connect_to(text("%s?sslrootcert=%s/ca.pem", address, setting.folder)));
}

static void
must_refuse_server(const char *address)
{
    static char why[SKEIN_WHY_BYTES_MAX];
    struct skein_db *db;
    failure_context = why;
    EQUAL(skein_db_open_why(&db, address, NULL, why, patient()), -SKEIN_EIDENTITY);
    MUST(strstr(why, "sslrootcert=FILE") && strstr(why, "sslmode=prefer to accept any server"));
}

/* The resolver reads 127.1 as the server's address, but to Skein it is a name like any other. */
static void
a_server_beyond_loopback_is_verified(void)
{
    if (kind == SKEIN_DB_SQLITE)
        return;
    char address[256], trusted[4096];
    snprintf(address, sizeof(address), "%s",
             login_at("app:p%40ss%2Fword", text("127.1:%u", setting.port)));
    OK(try_login(text("%s?sslmode=prefer", address)));
    must_refuse_server(address);
    if (kind != SKEIN_DB_POSTGRES)
        return;
    setenv("PGSSLMODE", "prefer", 1);
    OK(try_login(address));
    unsetenv("PGSSLMODE");
    setenv("PGHOST", "127.1", 1);
    must_refuse_server(text("%s?port=%u", login_at("app:p%40ss%2Fword", ""), setting.port));
    unsetenv("PGHOST");
    if (!setting.has_certificates)
        return;
    snprintf(trusted, sizeof(trusted), "%s", getenv("SSL_CERT_FILE"));
    setenv("SSL_CERT_FILE", text("%s/ca.pem", setting.folder), 1);
    OK(try_login(address));
    setenv("SSL_CERT_FILE", trusted, 1);
}

static void
refused_logins_are_told_apart(void)
{
    if (kind == SKEIN_DB_SQLITE)
        return;
    EQUAL(try_login(login_at("app:wrong", own_host())), -SKEIN_EIDENTITY);
    EQUAL(try_login(text("%s_certificate", login_at("admin:word", own_host()))), -SKEIN_EREFUSED);
    /* The outage of the last host does not hide what the first has said. */
    EQUAL(try_login(login_at("app:wrong", text("%s,127.0.0.1:%u", own_host(), setting.port + 1))),
          -SKEIN_EIDENTITY);
    if (kind != SKEIN_DB_MYSQL)
        return;
    struct skein_db *admin = connect_admin(setting.port);
    run_sql(admin, "CREATE USER locked IDENTIFIED BY 'word' ACCOUNT LOCK;"
                   "CREATE USER expired IDENTIFIED BY 'word' PASSWORD EXPIRE;"
                   "GRANT SELECT ON app.* TO locked, expired");
    EQUAL(try_login(login_at("locked:word", own_host())), -SKEIN_EIDENTITY);
    EQUAL(try_login(login_at("expired:word", own_host())), -SKEIN_EIDENTITY);
    disconnect_db(admin);
}

/* A host that takes connections, says its piece, and closes them after the client's next bytes. */
struct bad_host {
    const char *reply;
    size_t bytes;
    int listener;
};

static void
serve_badly(void *arg)
{
    const struct bad_host *host = arg;
    char buffer[4096];
    for (int handle; (handle = skein_socket_accept(host->listener, NULL, SKEIN_NEVER)) >= 0;) {
        struct skein_stream *stream = skein_stream_from_socket(handle);
        if (kind == SKEIN_DB_POSTGRES)
            (void)!skein_stream_read(stream, buffer, sizeof(buffer), SKEIN_NEVER);
        if (host->bytes && skein_stream_write(stream, host->reply, host->bytes, SKEIN_NEVER) == 0)
            (void)!skein_stream_read(stream, buffer, sizeof(buffer), SKEIN_NEVER);
        skein_stream_close(stream);
    }
}

static int
try_bad_host(struct bad_host host)
{
    struct skein_addr addr = loopback;
    struct skein_scope scope;
    host.listener = skein_socket_listen(&addr, 16);
    OK(skein_socket_local_addr(host.listener, &addr));
    skein_scope_init(&scope);
    OK(skein_spawn(&scope, "bad host", serve_badly, &host, SKEIN_STACK_SMALL));
    OK(try_login(url_at(text("127.0.0.1:%u,%s", addr.port, own_host()))));
    int rc = try_login(url_at(text("127.0.0.1:%u", addr.port)));
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    OK(skein_close(host.listener));
    return rc;
}

#define BAD_HOST(reply) ((struct bad_host){reply, sizeof(reply) - 1})

static void
no_host_hides_the_next(void)
{
    if (kind == SKEIN_DB_SQLITE || pooled)
        return;
    EQUAL(try_bad_host(BAD_HOST("")), -SKEIN_ECLOSED);
    if (kind == SKEIN_DB_POSTGRES && setting.uses_tls) {
        EQUAL(try_bad_host(BAD_HOST("S")), -SKEIN_ECLOSED);
    } else if (kind == SKEIN_DB_POSTGRES) {
        EQUAL(try_bad_host(BAD_HOST("E\0\0\0\x1aSFATALE\0C53300\0Mfull\0\0")), -SKEIN_EBUSY);
    } else {
        /* The errors 3032 and 1129: the server is offline, or has blocked the client's host. */
        EQUAL(try_bad_host(BAD_HOST("\x05\0\0\0\xff\xd8\x0bno")), -SKEIN_EBUSY);
        EQUAL(try_bad_host(BAD_HOST("\x05\0\0\0\xff\x69\x04no")), -SKEIN_EREFUSED);
        /* A greeting that offers TLS. */
        EQUAL(try_bad_host(BAD_HOST("\x4a\0\0\0\x0a"
                                    "8.0.40\0\1\0\0\0saltsalt\0\xff\xff\x2d\2\0\x0f\0\x15"
                                    "\0\0\0\0\0\0\0\0\0\0saltsaltsalt\0mysql_native_password\0")),
              -SKEIN_ECLOSED);
    }
}

/* libpq has that parameter since version 16. */
static void
a_silent_host_is_left_in_any_order(void)
{
    if (kind != SKEIN_DB_POSTGRES || pooled ||
        try_login(text("%s&load_balance_hosts=random", url)) == -SKEIN_EINVALID)
        return;
    struct skein_addr addr = loopback;
    int listener = skein_socket_listen(&addr, 16);
    OK(skein_socket_local_addr(listener, &addr));
    for (int i = 0; i < 6; i++) {
        struct skein_db *db;
        const char *both = url_at(text("%s,127.0.0.1:%u", own_host(), addr.port));
        OK(skein_db_open_why(&db, text("%s&load_balance_hosts=random", both), NULL, NULL,
                             skein_deadline_in(4000 * MS_NS)));
        skein_db_close(db);
    }
    OK(skein_close(listener));
}

/* ---- values and errors ---- */

static void
a_timestamp_is_in_utc(void)
{
    if (kind != SKEIN_DB_MYSQL)
        return;
    struct skein_db *db = connect_db();
    run_sql(db, "CREATE TABLE stamps (made TIMESTAMP NULL)");
    EQUAL(skein_db_exec(db, "INSERT INTO stamps VALUES ($1)",
                        PARAMS(skein_db_text("1970-01-02 00:00:00")), patient()),
          1);
    EQUAL(number(db, "SELECT UNIX_TIMESTAMP(made) FROM stamps"), 86400);
    disconnect_db(db);
}

/* Some versions of Connector/C do not know the type. */
static void
a_vector_is_read_or_explained(void)
{
    if (!is_oracle)
        return;
    struct skein_db *db = connect_db();
    int64_t rc = skein_db_exec(db, "SELECT STRING_TO_VECTOR('[1, 2]')", NULL, 0, patient());
    MUST(rc == 1 ||
         (rc == -SKEIN_EREFUSED && strstr(skein_db_last_error(db)->text, "VECTOR_TO_STRING")));
    disconnect_db(db);
}

static void
expect_temporary(struct skein_db *db, const char *sql, int code)
{
    failure_context = skein_db_last_error(db)->text;
    EQUAL(skein_db_exec(db, sql, NULL, 0, patient()), code);
    MUST(skein_db_last_error(db)->retry_safe);
}

static void
temporary_errors_are_retry_safe(void)
{
    if (kind == SKEIN_DB_SQLITE || pooled)
        return;
    struct skein_db *holder = fresh_table(), *db = connect_db();
    EQUAL(insert(db, 1), 1);
    run_sql(holder, "BEGIN; SELECT * FROM t FOR UPDATE");
    expect_temporary(db, "SELECT * FROM t FOR UPDATE NOWAIT", -SKEIN_EBUSY);
    if (kind == SKEIN_DB_POSTGRES)
        run_sql(db, "SET statement_timeout = 300");
    else
        run_sql(db, is_oracle ? "SET max_execution_time = 300" : "SET max_statement_time = 0.3");
    expect_temporary(db, endless_sql, -SKEIN_ETIMEDOUT);
    disconnect_db(db);
    if (kind == SKEIN_DB_MYSQL) {
        long long id = number(holder, "SELECT CONNECTION_ID()");
        run_sql(holder, "ROLLBACK");
        OK(skein_db_begin(holder, 0, patient()));
        run_sql(holder, "SET wait_timeout = 1");
        db = connect_db();
        EVENTUALLY(
            number(db, text("SELECT count(*) FROM information_schema.processlist WHERE id = %lld",
                            id)) == 0);
        disconnect_db(db);
        expect_temporary(holder, "DELETE FROM t", -SKEIN_ECLOSED);
    }
    disconnect_db(holder);
}

static void
no_parameter_reaches_the_log(void)
{
    static const char *const quoting[] = {[SKEIN_DB_POSTGRES] = "SELECT $1::text::regclass",
                                          [SKEIN_DB_MYSQL] = "SET time_zone = $1",
                                          [SKEIN_DB_SQLITE] = "SELECT json_extract('{}', $1)"};
    struct skein_db *db = connect_db();
    OK(skein_db_begin(db, 0, patient()));
    for (int i = 0; i < 2; i++) {
        EQUAL(skein_db_exec(db, quoting[kind], PARAMS(skein_db_text("secret")), patient()),
              -SKEIN_EREFUSED);
        MUST(strstr(skein_db_last_error(db)->text, "secret") &&
             skein_db_last_error(db)->may_quote_values);
        const char *logged = failure_find(-SKEIN_EREFUSED)->cause;
        MUST(!strstr(logged, "secret") && strstr(logged, "sqlstate="));
    }
    skein_db_rollback(db);
    EQUAL(skein_db_exec(db, "SELECT $1 FROM absent", PARAMS(skein_db_text("secret")), patient()),
          -SKEIN_EREFUSED);
    MUST(strstr(failure_find(-SKEIN_EREFUSED)->cause, "absent"));
    disconnect_db(db);
}

static void
large_row_can_be_the_next_parameter(void)
{
    static char data[700000];
    const char *sql = kind == SKEIN_DB_POSTGRES ? "SELECT 7, $1::bytea" : "SELECT 7, $1";
    struct skein_db *db = connect_db();
    for (size_t i = 0; i < sizeof(data); i++)
        data[i] = (char)('a' + i % 23);
    struct skein_db_value value = skein_db_blob(data, sizeof(data));
    for (size_t skipped = 0; skipped < sizeof(data); skipped += 99999) {
        struct skein_db_row row;
        EQUAL(skein_db_get(db, sql, &value, 1, &row, patient()), 1);
        value = row.values[1];
        MUST(row.values[0].integer == 7 && value.bytes == sizeof(data) - skipped);
        MUST(memcmp(value.data, data + skipped, value.bytes) == 0 && !value.data[value.bytes]);
        value = skein_db_blob(value.data + 99999 % value.bytes, value.bytes - 99999 % value.bytes);
    }
    disconnect_db(db);
}

static void
reals_are_rounded_once(void)
{
    if (kind != SKEIN_DB_POSTGRES)
        return;
    struct skein_db *db = connect_db();
    struct skein_db_row row;
    OK(skein_db_query(
        db,
        "SELECT x, x::text FROM (SELECT round((random() - 0.5)::numeric * 10.0 ^ (i % "
        "17), i % 19)::float8 AS x FROM generate_series(1, 3000) i UNION ALL SELECT "
        "'-0') r",
        NULL, 0, patient()));
    while (skein_db_next(db, &row, patient()) == 1) {
        double real = row.values[0].real, wanted = strtod(row.values[1].data, NULL);
        failure_context = row.values[1].data;
        MUST(real == wanted && signbit(real) == signbit(wanted));
        failure_context = NULL;
    }
    disconnect_db(db);
}

static int64_t
count_at_noon(struct skein_db *db)
{
    return skein_db_exec(db, "SELECT 1 FROM days WHERE at = $1; -- noon",
                         PARAMS(skein_db_text("2020-01-01 12:00:00")), patient());
}

/* As a date, the parameter loses its time. A frequent query has a shorter way to check its type. */
static void
frequent_query_follows_its_types(void)
{
    if (kind != SKEIN_DB_POSTGRES || pooled)
        return;
    const char *stamps = "SELECT count(*) FROM pg_prepared_statements WHERE name LIKE '%stamp'";
    struct skein_db *db = connect_db(), *other = connect_db();
    for (int round = 0; round < 4; round++) {
        run_sql(db, "CREATE TABLE days AS SELECT '2020-01-01'::date AS at");
        for (int i = 0; i < 150; i++)
            EQUAL(count_at_noon(db), 1);
        MUST(number(db, stamps) <= 1);
        if (round == 1)
            OK(skein_db_begin(db, 0, patient()));
        if (round == 2) {
            run_sql(other, "ANALYZE days");
            EQUAL(count_at_noon(db), 1);
        }
        run_sql(round == 1 ? db : other,
                text("ALTER TABLE days ALTER at TYPE %s", round == 3 ? "text" : "timestamp"));
        EQUAL(count_at_noon(db), 0);
        skein_db_rollback(db);
        run_sql(db, "DROP TABLE days");
    }
    disconnect_db(other);
    disconnect_db(db);
}

static void
append_row(void *seen, size_t step, const struct skein_db_row *row)
{
    int64_t *digits = seen;
    *digits = *digits * 100 + (int64_t)step * 10 + row->values[0].integer;
}

/* From the second round on, the batch has nothing to prepare, so it directly follows the query. */
static void
batch_inherits_nothing_from_a_query(void)
{
    struct skein_db *db = connect_db();
    for (int round = 0; round < 3; round++) {
        struct skein_db_step steps[] = {{"SELECT 1 UNION ALL SELECT 2 UNION ALL SELECT 3"},
                                        {"SELECT 9"}};
        int64_t seen = 0;
        EQUAL(number(db, "SELECT 7"), 7);
        OK(skein_db_batch(db, steps, 2, append_row, &seen, patient()));
        EQUAL(seen, 1020319);
        MUST(steps[0].row_count == 3 && steps[1].row_count == 1);
    }
    disconnect_db(db);
}

/* A prepared statement would keep the time at which the server has parsed the string. */
static void
the_present_does_not_freeze(void)
{
    if (kind != SKEIN_DB_POSTGRES)
        return;
    struct skein_db *db = connect_db();
    struct skein_db_row row;
    run_sql(db, "CREATE TABLE moments (at timestamptz)");
    for (int i = 1; i <= 3; i++) {
        run_sql(db, "INSERT INTO moments VALUES (clock_timestamp())");
        EQUAL(number(db, "SELECT count(*) FROM moments WHERE at <= 'Now'"), i);
        EQUAL(skein_db_get(db, "SELECT count(*) FROM moments WHERE at BETWEEN $1 AND 'now'",
                           PARAMS(skein_db_text("2020-01-01 00:00:00+00")), &row, patient()),
              1);
        EQUAL(row.values[0].integer, i);
    }
    run_sql(db, "DROP TABLE moments");
    disconnect_db(db);
}

enum { LOADED_COUNT = 3000 };
static struct skein_db_step loaded[LOADED_COUNT];
static struct skein_db_value loaded_values[LOADED_COUNT][2];

static int
load_rows(struct skein_db *db, const char *sql, size_t count, size_t odd, struct skein_db_value id,
          struct skein_db_value n)
{
    for (size_t i = 0; i < count; i++) {
        loaded_values[i][0] = i == odd ? id : skein_db_int((int64_t)i);
        loaded_values[i][1] = i == odd ? n : skein_db_int(1);
        loaded[i] = (struct skein_db_step){sql, loaded_values[i], 2};
    }
    return skein_db_batch(db, loaded, count, NULL, NULL, patient());
}

/* In each of these, a statement with several rows acts otherwise than its rows would singly. */
static void
batched_rows_act_like_single_ones(void)
{
    static const char sql[] = "INSERT INTO loaded VALUES ($1, $2)";
    static const char trigger[] = "CREATE TRIGGER noted AFTER INSERT ON loaded FOR EACH ROW "
                                  "INSERT INTO notes VALUES (NEW.id)";
    const struct skein_db_value one = skein_db_int(1), null = skein_db_null();
    if (kind != SKEIN_DB_MYSQL || is_oracle) /* which refuses such a trigger */
        return;
    struct skein_db *db = connect_db(), *other = connect_db();
    run_sql(db, "CREATE TABLE loaded (id INT PRIMARY KEY, n INT NOT NULL) ENGINE = InnoDB;"
                "CREATE TABLE notes (id INT) ENGINE = MyISAM;"
                "SET unique_checks = 0, foreign_key_checks = 0");
    EQUAL(load_rows(db, sql, LOADED_COUNT, 1500, one, one), -SKEIN_EEXIST);
    EQUAL(number(db, "SELECT count(*) FROM loaded"), 0);

    /* The first connection has not seen the trigger yet. */
    run_sql(db, "SET unique_checks = 1, foreign_key_checks = 1");
    OK(load_rows(db, sql, 30, 1, one, one));
    struct skein_db *admin = connect_admin(setting.port);
    run_sql(admin, text("DELETE FROM loaded; %s", trigger));
    disconnect_db(admin);
    EQUAL(load_rows(db, sql, 30, 17, skein_db_int(17), null), -SKEIN_EREFUSED);
    run_sql(other, "DELETE FROM notes");
    EQUAL(load_rows(other, sql, 30, 17, skein_db_int(17), null), -SKEIN_EREFUSED);
    MUST(loaded[16].row_count == 1 && loaded[17].row_count == 0);
    EQUAL(number(db, "SELECT count(*) FROM loaded"), 0);
    EQUAL(number(db, "SELECT count(*) FROM notes"), 17);

    /* Nor has it seen that the table has lost its transactions. */
    run_sql(db, "DROP TABLE loaded; CREATE TABLE loaded (id INT, n INT NOT NULL) ENGINE = InnoDB");
    OK(load_rows(db, sql, 30, 1, one, one));
    run_sql(other, "DELETE FROM loaded; ALTER TABLE loaded ENGINE = MyISAM");
    EQUAL(load_rows(db, sql, 30, 17, skein_db_int(17), null), -SKEIN_EREFUSED);
    EQUAL(number(db, "SELECT count(*) FROM loaded"), 17);
    run_sql(db, "DROP TABLE loaded, notes");
    disconnect_db(other);
    disconnect_db(db);
}

static void
mixed_ids_leave_no_gaps(void)
{
    static const char *const texts[] = {"INSERT INTO counted VALUES ($2, $1)",
                                        "INSERT INTO counted (`ID`, n) VALUES (?, ?)"};
    if (kind != SKEIN_DB_MYSQL)
        return;
    struct skein_db *db = connect_db();
    for (size_t i = 0; i < BASE_COUNT_OF(texts); i++) {
        run_sql(db, "CREATE TABLE counted (n INT, id INT AUTO_INCREMENT PRIMARY KEY)");
        for (size_t k = 0; k < 30; k++) {
            loaded_values[k][0] = k == 0 ? skein_db_int(500) : skein_db_null();
            loaded_values[k][1] = skein_db_int(1);
            loaded[k] = (struct skein_db_step){texts[i], loaded_values[k], 2};
        }
        OK(skein_db_batch(db, loaded, 30, NULL, NULL, patient()));
        EQUAL(number(db, "SELECT max(id) FROM counted"), 529);
        run_sql(db, "DROP TABLE counted");
    }
    disconnect_db(db);
}

static void
each_step_has_its_own_time(void)
{
    if (kind == SKEIN_DB_SQLITE) /* whose clock counts milliseconds */
        return;
    struct skein_db *db = connect_db();
    run_sql(db,
            text("CREATE TABLE readings (id INT, n INT, at TIMESTAMP(6) DEFAULT %s PRIMARY KEY)",
                 kind == SKEIN_DB_MYSQL ? "CURRENT_TIMESTAMP(6)" : "statement_timestamp()"));
    OK(load_rows(db, "INSERT INTO readings (id, n) VALUES ($1, $2)", 20, 1, skein_db_int(1),
                 skein_db_int(1)));
    EQUAL(number(db, "SELECT count(*) FROM readings"), 20);
    run_sql(db, "DROP TABLE readings");
    disconnect_db(db);
}

/* ANALYZE makes the server parse a statement again, although no type has changed. */
static void
frequent_query_runs_once_after_analyze(void)
{
    if (kind != SKEIN_DB_POSTGRES || pooled)
        return;
    struct skein_db *db = fresh_table();
    run_sql(db, "CREATE FUNCTION audit() RETURNS int LANGUAGE sql AS "
                "'INSERT INTO t SELECT count(*), 0 FROM t RETURNING 1';"
                "CREATE TABLE noons AS SELECT '2020-01-01 12:00:00'::timestamp AS at, 1 AS divisor;"
                "CREATE VIEW days AS SELECT at FROM noons WHERE audit() / divisor = 1");
    for (int round = 0; round < 3; round++) {
        run_sql(db, "DELETE FROM t");
        for (int i = 0; i < 150; i++) {
            EQUAL(number(db, "SELECT count(*) FROM t"), i);
            EQUAL(count_at_noon(db), 1);
        }
        run_sql(db, "ANALYZE noons");
        if (round > 0)
            OK(skein_db_begin(db, 0, patient()));
        if (round < 2) {
            EQUAL(count_at_noon(db), 1);
            EQUAL(number(db, "SELECT count(*) FROM t"), 151);
        } else {
            run_sql(db, "UPDATE noons SET divisor = 0");
            EQUAL(count_at_noon(db), -SKEIN_EREFUSED);
            MUST(strcmp(skein_db_last_error(db)->state, "22012") == 0);
        }
        skein_db_rollback(db);
    }
    run_sql(db, "DROP VIEW days; DROP TABLE noons; DROP FUNCTION audit");
    disconnect_db(db);
}

void
test_servers(void)
{
    static const struct test_case cases[] = {
        CASE(no_call_blocks_its_shard),
        CASE(a_lost_connection_spares_the_others),
        CASE(an_interrupted_wait_writes_nothing),
        CASE(tls_is_used_where_offered),
        CASE(an_authority_is_always_checked),
        CASE(a_server_beyond_loopback_is_verified),
        CASE(refused_logins_are_told_apart),
        CASE(no_host_hides_the_next),
        CASE(a_silent_host_is_left_in_any_order),
        CASE(a_timestamp_is_in_utc),
        CASE(a_vector_is_read_or_explained),
        CASE(temporary_errors_are_retry_safe),
        CASE(no_parameter_reaches_the_log),
        CASE(reals_are_rounded_once),
        CASE(large_row_can_be_the_next_parameter),
        CASE(batch_inherits_nothing_from_a_query),
        CASE(the_present_does_not_freeze),
        CASE(batched_rows_act_like_single_ones),
        CASE(mixed_ids_leave_no_gaps),
        CASE(each_step_has_its_own_time),
        CASE(frequent_query_follows_its_types),
        CASE(frequent_query_runs_once_after_analyze),
    };
    run_cases(cases, BASE_COUNT_OF(cases));
}
