/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: COPY is streamed and atomic, and leaves its connection usable however it ends. A listener
 * delivers every notification or reports a gap. Other databases refuse both. */
#include <errno.h>
#include <signal.h>

#include "tests/db/sql.h"

#define IN "COPY t FROM STDIN"

struct rows {
    int count, count_max;
    int end; /* the result after count_max rows */
};

static ssize_t
produce(void *arg, void *data, size_t room, uint64_t deadline_ns)
{
    struct rows *rows = arg;
    ssize_t bytes = 0;
    while (rows->count < rows->count_max && (size_t)bytes + 32 < room)
        bytes += snprintf((char *)data + bytes, 32, "%d\t\\N\n", rows->count++);
    return bytes ? bytes : rows->end;
}

static int
consume(void *arg, const void *data, size_t bytes, uint64_t deadline_ns)
{
    struct rows *rows = arg;
    if (rows->count == rows->count_max)
        return rows->end;
    const char *expected = text("%d\t\\N\n", rows->count++);
    MUST(bytes == strlen(expected) && memcmp(data, expected, bytes) == 0);
    return 0;
}

static void
copy_refusals(void)
{
    static const char *const wrong[] = {"", "DROP TABLE t", "COPY t TO STDOUT",
                                        "COPY t FROM STDIN; DROP TABLE t"};
    struct skein_db *db = fresh_table();
    struct rows rows = {0, 10};
    for (size_t i = 0; i < BASE_COUNT_OF(wrong); i++)
        EQUAL(skein_db_copy_in(db, wrong[i], produce, &rows, patient()), -SKEIN_EINVALID);
    EQUAL(skein_db_copy_out(db, IN, consume, &rows, patient()), -SKEIN_EINVALID);
    EQUAL(skein_db_copy_in(db, "COPY absent FROM STDIN", produce, &rows, patient()),
          -SKEIN_EREFUSED);
    EQUAL(insert(db, 5), 1);
    EQUAL(skein_db_copy_in(db, IN, produce, &(struct rows){0, 200000}, patient()), -SKEIN_EEXIST);
    EQUAL(skein_db_copy_in(db, IN " (FORMAT csv)", produce, &rows, patient()), -SKEIN_EREFUSED);
    MUST(strstr(skein_db_last_error(db)->text, setting.is_foreign ? "(COPY t, " : "line 1"));
    EQUAL(skein_db_copy_in(db, IN, produce, &(struct rows){6, 20000, -EIO}, patient()), -EIO);
    EQUAL(number(db, "SELECT count(*) FROM t"), 1);
    disconnect_db(db);
}

static void
copy_round_trip(void)
{
    struct skein_db *db = fresh_table();
    struct rows rows = {0, INT32_MAX};
    EQUAL(skein_db_copy_in(db, IN, produce, &(struct rows){0}, patient()), 0);
    OK(skein_db_begin(db, 0, patient()));
    EQUAL(skein_db_copy_in(db, IN, produce, &(struct rows){0, 7}, patient()), 7);
    skein_db_rollback(db);
    EQUAL(skein_db_copy_in(db, "/* all */ copy t from stdin;\n", produce, &(struct rows){0, 100000},
                           patient()),
          100000);
    EQUAL(skein_db_copy_out(db, "COPY (TABLE t ORDER BY id) TO STDOUT", consume, &rows, patient()),
          100000);
    EQUAL(rows.count, 100000);
    disconnect_db(db);
}

static void
copy_out_commits_last(void)
{
    const char *archive = "COPY (DELETE FROM t RETURNING *) TO STDOUT";
    struct skein_db *db = fresh_table();
    EQUAL(skein_db_copy_in(db, IN, produce, &(struct rows){0, 20}, patient()), 20);
    for (int taken = 0; taken < 20; taken += 19) {
        EQUAL(skein_db_copy_out(db, archive, consume, &(struct rows){0, taken, -ENOSPC}, patient()),
              -ENOSPC);
        EQUAL(number(db, "SELECT count(*) FROM t"), 20);
    }
    EQUAL(skein_db_exec(db, archive, NULL, 0, patient()), -SKEIN_EINVALID);
    EQUAL(skein_db_script(db, "DELETE FROM t; COMMIT; " IN, patient()), -SKEIN_EINVALID);
    EQUAL(number(db, "SELECT count(*) FROM t"), 20);
    /* Either the cancellation fails a transaction of plain SQL, or the error says that it ran. */
    run_sql(db, "BEGIN");
    int64_t rc = skein_db_copy_out(db, archive, consume, &(struct rows){0, 3, -ENOSPC}, patient());
    MUST(rc == -SKEIN_EUNKNOWN || skein_db_exec(db, "SELECT 1", NULL, 0, patient()) < 0);
    run_sql(db, "ROLLBACK");
    EQUAL(skein_db_copy_out(db, archive, consume, &(struct rows){0, 20}, patient()), 20);
    EQUAL(skein_db_depth(db), 0);
    EQUAL(number(db, "SELECT count(*) FROM t"), 0);
    disconnect_db(db);
}

static ssize_t
crash_server(void *arg, void *data, size_t room, uint64_t deadline_ns)
{
    if (((struct rows *)arg)->count == 0)
        restart_server();
    return produce(arg, data, room, deadline_ns);
}

static void
copy_interrupted(void)
{
    const char *endless = "COPY (SELECT generate_series(0, 2000000000), NULL) TO STDOUT";
    struct skein_db *db = fresh_table();
    EQUAL(skein_db_copy_out(db, endless, consume, &(struct rows){0, 999, -ENOSPC}, patient()),
          -ENOSPC);
    EQUAL(skein_db_copy_out(db, endless, consume, &(struct rows){0, INT32_MAX},
                            skein_deadline_in(100 * MS_NS)),
          -SKEIN_ETIMEDOUT);
    EQUAL(skein_db_copy_in(db, IN, produce, &(struct rows){0, INT32_MAX},
                           skein_deadline_in(100 * MS_NS)),
          -SKEIN_ETIMEDOUT);
    EQUAL(number(db, "SELECT count(*) FROM t"), 0);
    EQUAL(skein_db_copy_in(db, IN, crash_server, &(struct rows){0, INT32_MAX}, patient()),
          -SKEIN_ECLOSED);
    MUST(skein_db_last_error(db)->retry_safe);
    disconnect_db(db);
}

static struct skein_db_listener *
open_listener(struct skein_db_listener_options options, const char *channel)
{
    struct skein_db_listener *listener;
    options.timeout_ns = options.timeout_ns ? options.timeout_ns : 60000 * MS_NS;
    const char *database = pooled ? "session" : "app";
    OK(skein_db_listener_open(&listener,
                              text("%s&application_name=listener&dbname=%s", url, database),
                              &options, NULL, patient()));
    OK(skein_db_listen(listener, channel, patient()));
    return listener;
}

/* A NULL @payload stands for a gap. */
static void
expect(struct skein_db_listener *listener, const char *channel, const char *payload)
{
    struct skein_db_notification got;
    /* Calls that never wait must be enough for a listener to reconnect. */
    EVENTUALLY(skein_db_listener_recv(listener, &got, 0) == 0);
    EQUAL(got.gap, payload == NULL);
    MUST(!payload || (strcmp(got.channel, channel) == 0 && strcmp(got.payload, payload) == 0));
}

static void
listen_to_channels(void)
{
    const char *odd = "A \"; --\xc3\xa9";
    struct skein_db_listener *listener = open_listener((struct skein_db_listener_options){0}, "a");
    struct skein_db *db = connect_db();
    EQUAL(skein_db_exec(db, "listen a", NULL, 0, patient()), -SKEIN_EINVALID);
    EQUAL(skein_db_script(db, "SELECT 1; LISTEN a", patient()), -SKEIN_EINVALID);
    MUST(strstr(skein_db_last_error(db)->text, "skein_db_listener_open"));
    EQUAL(skein_db_listen(listener, "", patient()), -SKEIN_EINVALID);
    EQUAL(skein_db_listen(listener, "\xff", patient()), -SKEIN_EINVALID);
    EQUAL(skein_db_listen(listener, text("%064d", 0), patient()), -SKEIN_EINVALID);
    run_sql(db, "BEGIN; NOTIFY a, 'undone'; ROLLBACK; NOTIFY b; NOTIFY a, 'one'; NOTIFY a");
    expect(listener, "a", "one");
    expect(listener, "a", "");
    skein_db_unlisten(listener, "a");
    OK(skein_db_listen(listener, odd, patient()));
    run_sql(db, text("NOTIFY a; SELECT pg_notify('%s', 'two')", odd));
    expect(listener, odd, "two");
    disconnect_db(db);
    restart_server();
    expect(listener, NULL, NULL);
    EQUAL(skein_db_listener_error(listener)->code, 0);
    db = connect_db();
    run_sql(db, text("NOTIFY a; SELECT pg_notify('%s', 'three')", odd));
    expect(listener, odd, "three");
    disconnect_db(db);
    skein_db_listener_close(listener);
}

static void
listen_too_slowly(void)
{
    struct skein_db_listener *listener =
        open_listener((struct skein_db_listener_options){.queue_bytes_max = 4096}, "a");
    struct skein_db *db = connect_db();
    struct skein_db_notification got;
    run_sql(db, "SELECT pg_notify('a', i::text) FROM generate_series(0, 999) i");
    OK(skein_db_listen(listener, "b", patient()));
    for (int i = 0;; i++) {
        OK(skein_db_listener_recv(listener, &got, patient()));
        if (got.gap && i > 0)
            break;
        MUST(strcmp(got.payload, text("%d", i)) == 0);
    }
    disconnect_db(db);
    skein_db_listener_close(listener);
}

static void
listen_to_a_frozen_server(void)
{
    struct skein_db_listener *listener = open_listener(
        (struct skein_db_listener_options){.ping_ns = 500 * MS_NS, .timeout_ns = 2000 * MS_NS},
        "frozen");
    struct skein_db *db = connect_db();
    struct skein_db_notification got;
    int64_t pid = number(db, "SELECT pid FROM pg_stat_activity WHERE application_name = "
                             "'listener' ORDER BY query_start DESC");
    OK(kill((pid_t)pid, SIGSTOP));
    OK(skein_db_listener_recv(listener, &got, patient()));
    MUST(got.gap);
    OK(kill((pid_t)pid, SIGCONT));
    disconnect_db(db);
    skein_db_listener_close(listener);
}

static void
listen_unsupported(void)
{
    const struct skein_db_listener_options options = {.timeout_ns = 200 * MS_NS};
    struct skein_db_listener *listener;
    char why[SKEIN_WHY_BYTES_MAX];
    EQUAL(skein_db_listener_open(&listener, url, &options, why, patient()), -EOPNOTSUPP);
    MUST(strstr(why, pooled ? "session mode" : "only PostgreSQL"));
    if (!pooled)
        return;
    const char *end = strstr(url, "/app?");
    struct skein_db_notification event;
    OK(skein_db_listener_open(&listener, text("%.*s/session%s", (int)(end - url), url, end + 4),
                              NULL, why, patient()));
    OK(skein_db_listen(listener, "news", patient()));
    struct skein_db *db = connect_db();
    run_sql(db, "NOTIFY news, 'late'");
    OK(skein_db_listener_recv(listener, &event, patient()));
    MUST(strcmp(event.payload, "late") == 0);
    disconnect_db(db);
    skein_db_listener_close(listener);
}

static void
copy_unsupported(void)
{
    struct skein_db *db = connect_db();
    EQUAL(skein_db_copy_in(db, IN, produce, NULL, patient()), -EOPNOTSUPP);
    disconnect_db(db);
}

void
test_streams(void)
{
    static const struct test_case copies[] = {CASE(copy_refusals), CASE(copy_round_trip),
                                              CASE(copy_out_commits_last), CASE(copy_interrupted)};
    static const struct test_case listeners[] = {CASE(listen_to_channels), CASE(listen_too_slowly),
                                                 CASE(listen_to_a_frozen_server)};
    if (kind == SKEIN_DB_POSTGRES)
        run_cases(copies, BASE_COUNT_OF(copies));
    else
        run_cases(&(struct test_case)CASE(copy_unsupported), 1);
    if (kind == SKEIN_DB_POSTGRES)
        run_cases(listeners, BASE_COUNT_OF(listeners));
    if (kind != SKEIN_DB_POSTGRES || pooled)
        run_cases(&(struct test_case)CASE(listen_unsupported), 1);
}
