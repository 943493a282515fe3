/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a client passes over a silent host, follows a failover, and cancels only its own query. */
#include <signal.h>

#include "skein/file.h"
#include "skein/socket.h"
#include "skein/stream.h"
#include "tests/db/sql.h"

#define OTHER_PORT (setting.port + 2)

static const struct skein_addr loopback = {.ip = {[10] = 0xff, [11] = 0xff, [12] = 127, [15] = 1}};

static int
listen_anywhere(unsigned *out_port)
{
    struct skein_addr addr = loopback;
    int listener = skein_socket_listen(&addr, 16);
    OK(skein_socket_local_addr(listener, &addr));
    *out_port = addr.port;
    return listener;
}

static void
silent_first_host(void)
{
    static struct skein_db_error error;
    struct skein_db *db;
    unsigned silent;
    int listener = listen_anywhere(&silent);
    char both[sizeof(url)];
    snprintf(both, sizeof(both), "%s",
             url_at(text("127.0.0.1:%u,localhost:%u,127.0.0.1:%u", setting.port + 1, silent,
                         setting.port)));
    db = connect_to(text("%s&connect_timeout=1", both));
    /* The cancellation goes straight to the host that has the statement. */
    EQUAL(skein_db_exec(db, endless_sql, NULL, 0, skein_deadline_in(100 * MS_NS)),
          -SKEIN_ETIMEDOUT);
    EQUAL(number(db, "SELECT 1"), 1);
    disconnect_db(db);
    /* Without connect_timeout, a host gets half the time. */
    failure_context = error.text;
    EVENTUALLY(skein_db_open_why(&db, both, NULL, error.text, skein_deadline_in(2000 * MS_NS)) ==
               0);
    disconnect_db(db);
    EQUAL(skein_db_open_why(&db, text("%s&connect_timeout=1", url_at(text("127.0.0.1:%u", silent))),
                            NULL, error.text, SKEIN_NEVER),
          -SKEIN_ETIMEDOUT);
    OK(skein_close(listener));
}

static void
set_read_only(struct skein_db *admin, bool read_only)
{
    if (kind == SKEIN_DB_MYSQL) {
        run_sql(admin, text("SET GLOBAL read_only = %d", read_only));
        return;
    }
    run_sql(admin, text("ALTER SYSTEM SET default_transaction_read_only = %d", read_only));
    run_sql(admin, "SELECT pg_reload_conf()");
    EVENTUALLY(number(admin, "SELECT current_setting('transaction_read_only')::bool") == read_only);
}

static int
insert_next(struct skein_db *db, void *count)
{
    return (int)insert(db, ++*(int *)count);
}

static void
pool_follows_the_primary(void)
{
    struct skein_db *admin = connect_admin(setting.port), *lent[3];
    struct skein_db *second = connect_to(url_at(text("127.0.0.1:%u", OTHER_PORT)));
    struct skein_db_pool_options options = SKEIN_DB_POOL_OPTIONS_INIT;
    struct skein_db_pool *pool;
    int attempt_count = 0;
    disconnect_db(fresh_table());
    run_sql(second, "CREATE TABLE t (id BIGINT PRIMARY KEY, n BIGINT)");
    options.connect_ns_max = 120000 * MS_NS;
    OK(skein_db_pool_open_why(
        &pool,
        text("%s&target_session_attrs=read-write",
             url_at(text("127.0.0.1:%u,127.0.0.1:%u", setting.port, OTHER_PORT))),
        &options, NULL));
    for (size_t i = 0; i < BASE_COUNT_OF(lent); i++)
        OK(skein_db_acquire(pool, &lent[i], NULL, patient()));
    set_read_only(admin, true);
    for (size_t i = 0; i < BASE_COUNT_OF(lent); i++) {
        EVENTUALLY(kind == SKEIN_DB_MYSQL ||
                   number(lent[i], "SELECT current_setting('transaction_read_only')::bool"));
        skein_db_release(lent[i]);
    }
    EQUAL(skein_db_transact(pool, 0, insert_next, &attempt_count, NULL, patient()), 1);
    MUST(attempt_count == 2 && number(second, "SELECT count(*) FROM t") == 1);
    set_read_only(admin, false);
    skein_db_pool_close(pool);
    disconnect_db(admin);
    disconnect_db(second);
}

/* ---- a round-robin balancer over both servers ---- */

struct relay {
    struct skein_stream *from, *to;
};

static void
copy_bytes(void *arg)
{
    struct relay *relay = arg;
    char buffer[4096];
    ssize_t bytes;
    while ((bytes = skein_stream_read(relay->from, buffer, sizeof(buffer), SKEIN_NEVER)) > 0 &&
           skein_stream_write(relay->to, buffer, (size_t)bytes, SKEIN_NEVER) == 0)
        continue;
}

static void
balance(void *listener)
{
    static struct relay relays[256];
    struct skein_scope scope;
    size_t count = 0;
    skein_scope_init(&scope);
    for (int client; (client = skein_socket_accept(*(int *)listener, NULL, SKEIN_NEVER)) >= 0;) {
        struct skein_endpoint server = {.addr = loopback};
        server.addr.port = (uint16_t)(count / 2 % 2 ? OTHER_PORT : setting.port);
        int handle = skein_net_connect(&server, NULL, patient());
        MUST(handle >= 0 && count < BASE_COUNT_OF(relays));
        struct skein_stream *a = skein_stream_from_socket(client);
        struct skein_stream *b = skein_stream_from_socket(handle);
        relays[count] = (struct relay){a, b};
        relays[count + 1] = (struct relay){b, a};
        for (int i = 0; i < 2; i++)
            OK(skein_spawn(&scope, "relay", copy_bytes, &relays[count++], SKEIN_STACK_SMALL));
    }
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    for (size_t i = 0; i < count; i++)
        skein_stream_close(relays[i].from);
}

static void
stand_by(void *db)
{
    EQUAL(number(db, "SELECT GET_LOCK('gate', 3600)"), 1);
}

static void
cancel_behind_a_balancer(void)
{
    if (kind != SKEIN_DB_MYSQL)
        return;
    struct skein_scope balancer, bystanders;
    unsigned port;
    int listener = listen_anywhere(&port);
    char other_url[sizeof(url)];
    snprintf(other_url, sizeof(other_url), "%s", url_at(text("127.0.0.1:%u", OTHER_PORT)));
    skein_scope_init(&balancer);
    skein_scope_init(&bystanders);
    OK(skein_spawn(&balancer, "balance", balance, &listener, SKEIN_STACK_SMALL));
    struct skein_db *gate = connect_to(other_url), *bystander = NULL;
    stand_by(gate);
    /* The first server is ahead with its ids, so the second one can catch up. */
    for (int i = 0; i < 20; i++)
        disconnect_db(connect_db());
    struct skein_db *hasty = connect_to(url_at(text("127.0.0.1:%u", port)));
    for (int64_t id = 0, wanted = number(hasty, "SELECT CONNECTION_ID()"); id != wanted;) {
        skein_db_close(bystander);
        bystander = connect_to(other_url);
        id = number(bystander, "SELECT CONNECTION_ID()");
        MUST(id <= wanted);
    }
    OK(skein_spawn(&bystanders, "bystander", stand_by, bystander, SKEIN_STACK_LARGE));
    EVENTUALLY(number(gate, "SELECT count(*) FROM information_schema.processlist WHERE state = "
                            "'User lock'") == 1);
    OK(skein_db_prepare(hasty, endless_sql, patient()));
    EQUAL(skein_db_exec(hasty, endless_sql, NULL, 0, skein_deadline_in(200 * MS_NS)),
          -SKEIN_ETIMEDOUT);
    disconnect_db(gate);
    skein_scope_join(&bystanders);
    disconnect_db(bystander);
    disconnect_db(hasty);
    skein_scope_cancel(&balancer);
    skein_scope_join(&balancer);
    OK(skein_close(listener));
}

/* ---- a pooler whose mode is hard to learn ---- */

#define SET_TENANT "SET app.tenant = 'ann'"

static unsigned
pooler_port(void)
{
    return (unsigned)strtoul(strrchr(url, ':') + 1, NULL, 10);
}

/* The pooler has one session for this database. Each @name makes a URL without a known verdict. */
static struct skein_db *
connect_narrow(unsigned port, const char *name)
{
    const char *whole = url_at(text("127.0.0.1:%u", port)), *end = strstr(whole, "/app?");
    return connect_to(
        text("%.*s/narrow%s&application_name=%s", (int)(end - whole), whole, end + 4, name));
}

static void
admit_one_client(void *listener)
{
    struct skein_endpoint server = {.addr = loopback};
    struct skein_scope scope;
    server.addr.port = (uint16_t)pooler_port();
    int client = skein_socket_accept(*(int *)listener, NULL, patient());
    int handle = skein_net_connect(&server, NULL, patient());
    MUST(client >= 0 && handle >= 0);
    skein_close(*(int *)listener);
    struct relay up = {skein_stream_from_socket(client), skein_stream_from_socket(handle)};
    skein_scope_init(&scope);
    OK(skein_spawn(&scope, "relay", copy_bytes, &(struct relay){up.to, up.from},
                   SKEIN_STACK_SMALL));
    copy_bytes(&up);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    skein_stream_close(up.from);
    skein_stream_close(up.to);
}

static void
a_full_pooler_gets_no_setting(void)
{
    struct skein_scope scope;
    unsigned port;
    int listener = listen_anywhere(&port);
    skein_scope_init(&scope);
    OK(skein_spawn(&scope, "admit", admit_one_client, &listener, SKEIN_STACK_SMALL));
    struct skein_db *db = connect_narrow(port, "full");
    EQUAL(skein_db_script(db, SET_TENANT, patient()), -SKEIN_EINVALID);
    EQUAL(number(db, "SELECT 1"), 1);
    disconnect_db(db);
    skein_scope_join(&scope);
}

static void
hold_the_session(void *db)
{
    for (int i = 0; i < 3; i++)
        run_sql(db, "SELECT pg_sleep(1.3)");
}

/* The second client of the trial waits for long, as it would in session mode. */
static void
a_busy_pooler_gets_no_setting(void)
{
    struct skein_scope scope;
    struct skein_db *rival = connect_narrow(pooler_port(), "rival");
    EQUAL(number(rival, "SELECT 1"), 1);
    struct skein_db *db = connect_narrow(pooler_port(), "busy");
    skein_scope_init(&scope);
    OK(skein_spawn(&scope, "rival", hold_the_session, rival, SKEIN_STACK_LARGE));
    pause_ms(200);
    EQUAL(skein_db_script(db, SET_TENANT, patient()), -SKEIN_EINVALID);
    skein_scope_join(&scope);
    disconnect_db(db);
    disconnect_db(rival);
}

void
test_failovers(void)
{
    static const struct test_case pooler_cases[] = {CASE(a_full_pooler_gets_no_setting),
                                                    CASE(a_busy_pooler_gets_no_setting)};
    static const struct test_case cases[] = {
        CASE(silent_first_host), CASE(pool_follows_the_primary), CASE(cancel_behind_a_balancer)};
    if (pooled)
        run_cases(pooler_cases, BASE_COUNT_OF(pooler_cases));
    if (kind == SKEIN_DB_SQLITE || pooled)
        return;
    struct skein_child *other = start_other_server(OTHER_PORT);
    run_cases(cases, BASE_COUNT_OF(cases));
    stop_process(&other, kind == SKEIN_DB_POSTGRES ? SIGQUIT : SIGKILL);
}
