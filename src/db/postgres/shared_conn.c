/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One shared connection. Its reader fiber waits for input. Its keeper fiber connects, flushes,
 * pings, cancels and closes.
 */
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/units.h"
#include "db/postgres/shared.h"
#include "skein/timer.h"

/*
 * How long a statement whose caller has given up may run before it is cancelled, and the interval
 * at which the cancellation is repeated. The delay pays off because most such statements end by
 * themselves, while a cancelled connection cannot be used again.
 */
#define CANCEL_NS (200 * MS_NS)
/* A connection that has been quiet for this long is checked before a statement is sent. */
#define TRUST_NS MS_NS
#define CHORE_BYTES 128

struct shared_entry {
    struct skein_list link; /* in `sent`, until the entry has ended */
    struct skein_waitq caller;
    struct shared_reply reply;
    uint64_t sent_ns;
    size_t bytes;
    /* The caller waits for the entry and frees it; if false, the connection frees it. */
    bool is_awaited;
    bool is_answered, is_chore;
};

static struct shared_entry *
first_entry(const struct shared_conn *conn)
{
    return list_is_empty(&conn->sent) ? NULL
                                      : LIST_ENTRY(conn->sent.next, struct shared_entry, link);
}

static void
free_entry(struct shared_entry *entry)
{
    PQclear(entry->reply.result);
    mem_free(entry);
}

static void
end_entry(struct shared_conn *conn, struct shared_entry *entry)
{
    list_remove(&entry->link);
    skein_assert(conn->sent_bytes >= entry->bytes);
    conn->sent_bytes -= entry->bytes;
    if (!entry->is_awaited) {
        free_entry(entry);
        return;
    }
    skein_assert(conn->awaited_count > 0);
    conn->awaited_count--;
    skein_wake_one(&entry->caller);
}

/* Gives the connection up. If @why is NULL, libpq's message is used as the reason. */
static void
lose(struct shared_conn *conn, const char *why)
{
    if (conn->state == SHARED_CLOSED)
        return;
    conn->state = SHARED_CLOSED;
    db_break(&conn->pg->base);
    /* Do not use db_lose, which would also record a failure for the current fiber's request. That
     * request may still succeed. */
    db_error_set(&conn->pg->base.error, -SKEIN_ECLOSED, "the connection was lost: %s",
                 why ? why : PQerrorMessage(conn->pg->conn));
    while (!list_is_empty(&conn->sent))
        end_entry(conn, first_entry(conn));
    skein_assert(conn->awaited_count == 0 && conn->sent_bytes == 0);
    skein_wake_one(&conn->keeper);
}

/* ---- receiving ---- */

static void
take_sync(struct shared_conn *conn, struct shared_entry *entry)
{
    if (!entry->reply.result) {
        lose(conn, "the server has skipped a statement");
        return;
    }
    conn->answered_ns = skein_coarse_now_ns();
    if (conn->answered_ns > entry->sent_ns &&
        conn->answered_ns - entry->sent_ns < conn->round_trip_ns)
        conn->round_trip_ns = conn->answered_ns - entry->sent_ns;
    entry->is_answered = true;
    entry->reply.is_unconfirmed = conn->pg->base.unconfirmed;
    conn->pg->base.unconfirmed = false;
    end_entry(conn, entry);
}

static void
take_result(struct shared_conn *conn, struct shared_entry *entry, PGresult *result)
{
    PGresult **kept = &entry->reply.result;
    if (PQresultStatus(result) == PGRES_PIPELINE_SYNC) {
        PQclear(result);
        take_sync(conn, entry);
    } else if (*kept && PQresultStatus(*kept) == PGRES_FATAL_ERROR) {
        PQclear(result);
    } else {
        PQclear(*kept);
        *kept = result;
    }
}

/* Hands out the results that libpq has read. libpq also reads when a write would block, so this
 * must follow every write. */
static void
collect(struct shared_conn *conn)
{
    PGconn *libpq = conn->pg->conn;
    while (postgres_has_decrypted_input(conn->pg) && PQconsumeInput(libpq))
        continue;
    /*
     * Call PQisBusy first, even if no statement is in flight, because it also parses and consumes
     * the messages that arrive on an idle connection.
     */
    for (bool was_null = false; !PQisBusy(libpq) && !list_is_empty(&conn->sent);) {
        if (PQstatus(libpq) == CONNECTION_BAD)
            break;
        PGresult *result = PQgetResult(libpq);
        if (result)
            take_result(conn, first_entry(conn), result);
        else if (was_null) /* a single NULL ends a statement, but two are an error */
            lose(conn, "libpq expects no result for a statement that was sent");
        was_null = !result;
    }
    if (PQstatus(libpq) == CONNECTION_BAD)
        lose(conn, NULL);
    if (conn->awaited_count == 0 && (conn->state != SHARED_OPEN || !list_is_empty(&conn->sent)))
        skein_wake_one(&conn->keeper);
}

static void
run_reader(void *arg)
{
    struct shared_conn *conn = arg;
    while (conn->state != SHARED_CLOSED) {
        int rc = skein_net_wait(conn->socket, SKEIN_READABLE, SKEIN_NEVER);
        if (rc < 0)
            lose(conn, skein_error_text(rc));
        else if (conn->state != SHARED_CLOSED && PQconsumeInput(conn->pg->conn))
            collect(conn);
        else
            lose(conn, NULL);
    }
}

/* ---- sending ---- */

void
postgres_cork(int socket, bool on)
{
#ifdef TCP_CORK
    int value = on;
    (void)setsockopt(socket, IPPROTO_TCP, TCP_CORK, &value, sizeof(value));
#endif
}

static void
set_cork(struct shared_conn *conn, bool on)
{
    postgres_cork(conn->socket, on);
    conn->is_corked = on;
}

/*
 * Sends the Sync message that ends a statement, and appends @entry to `sent`. libpq writes to the
 * socket at every Sync, and a packet costs both sides more than a short statement does. So if other
 * statements are in flight, the socket is corked (TCP_CORK) to combine the writes. The keeper fiber
 * uncorks it after the fibers that are ready now have run.
 */
static void
submit(struct shared_conn *conn, struct shared_entry *entry, bool is_queued)
{
    skein_assert(conn->state == SHARED_OPEN && conn->give_up_ns == 0);
    skein_assert(!conn->pg->base.shares_sessions || list_is_empty(&conn->sent));
    if (conn->can_cork && !conn->is_corked && !list_is_empty(&conn->sent))
        set_cork(conn, true);
    entry->sent_ns = skein_coarse_now_ns();
    list_push_back(&conn->sent, &entry->link);
    conn->sent_bytes += entry->bytes;
    conn->awaited_count += entry->is_awaited;
    int unsent = is_queued && PQpipelineSync(conn->pg->conn) ? PQflush(conn->pg->conn) : -1;
    if (unsent < 0) {
        lose(conn, NULL);
        return;
    }
    if (unsent || conn->is_corked)
        skein_wake_one(&conn->keeper);
    collect(conn);
}

int
shared_conn_exchange(struct shared_conn *conn, bool is_queued, size_t bytes,
                     struct shared_reply *out_reply, uint64_t deadline_ns)
{
    skein_assert(conn->holder_count > 0);
    struct shared_entry *entry = mem_alloc(sizeof(*entry));
    *entry = (struct shared_entry){.bytes = bytes, .is_awaited = true};
    skein_waitq_init(&entry->caller);
    conn->used_ns = skein_coarse_now_ns();
    submit(conn, entry, is_queued);
    int rc = 0;
    while (rc == 0 && list_is_linked(&entry->link))
        rc = skein_wait(&entry->caller, deadline_ns);
    if (list_is_linked(&entry->link)) {
        entry->is_awaited = false;
        conn->awaited_count--;
        skein_wake_one(&conn->keeper);
        return rc;
    }
    if (!entry->is_answered) {
        free_entry(entry);
        return -SKEIN_ECLOSED;
    }
    *out_reply = entry->reply;
    mem_free(entry);
    return 0;
}

/* Sends a "chore": a statement of the driver's own, whose result does not matter. */
static void
send_chore(struct shared_conn *conn, const char *sql)
{
    struct shared_entry *entry = mem_zalloc(sizeof(*entry));
    entry->bytes = CHORE_BYTES;
    entry->is_chore = true;
    submit(conn, entry, PQsendQueryParams(conn->pg->conn, sql, 0, NULL, NULL, NULL, NULL, 0));
}

/* Sends the DEALLOCATEs. The server runs them after the statements in flight, which may still
 * use those names. */
static void
send_deallocates(struct shared_conn *conn)
{
    struct wire_writer *script = &conn->pg->deallocates;
    if (script->count == 0)
        return;
    wire_put_u8(script, 0);
    char *rest = (char *)script->data;
    while (*rest && conn->state == SHARED_OPEN)
        send_chore(conn, strsep(&rest, ";"));
    wire_writer_deinit(script);
}

void
shared_conn_forget(struct shared_conn *conn, struct db_statement *statement)
{
    db_statement_free(&conn->pg->base, statement);
    skein_wake_one(&conn->keeper);
}

/* ---- admission ---- */

static bool
is_long_ago(const struct shared_conn *conn, uint64_t since_ns, uint64_t now_ns)
{
    uint64_t due_ns = since_ns + 2 * conn->round_trip_ns;
    return now_ns > due_ns && now_ns - due_ns >= conn->sharing->options.slow_ns;
}

void
shared_conn_drain(struct shared_conn *conn)
{
    if (conn->state != SHARED_OPEN)
        return;
    conn->state = SHARED_DRAINING;
    skein_wake_one(&conn->keeper);
}

enum shared_load
shared_conn_load(struct shared_conn *conn, size_t bytes)
{
    if (conn->state == SHARED_OPEN &&
        conn->pg->base.pool_generation != conn->sharing->pool->generation)
        shared_conn_drain(conn);
    if (conn->state != SHARED_OPEN || conn->sent_bytes + bytes > SHARED_WINDOW_BYTES)
        return SHARED_BLOCKED;
    uint64_t now_ns = skein_coarse_now_ns();
    const struct shared_entry *oldest = first_entry(conn);
    if (oldest && conn->pg->base.shares_sessions)
        return SHARED_BLOCKED;
    if (oldest && is_long_ago(conn, oldest->sent_ns, now_ns))
        return is_long_ago(conn, conn->answered_ns, now_ns) ? SHARED_BLOCKED : SHARED_BUSY;
    /* Check an idle connection first, because the server may have closed it and the reader fiber
     * may not have run since. */
    if (!oldest && now_ns > conn->answered_ns + TRUST_NS &&
        db_is_closed_by_server(&conn->pg->base)) {
        lose(conn, "the server closed it while it was idle");
        return SHARED_BLOCKED;
    }
    return SHARED_FREE;
}

void
shared_conn_hold(struct shared_conn *conn)
{
    conn->holder_count++;
}

void
shared_conn_release(struct shared_conn *conn)
{
    skein_assert(conn->holder_count > 0);
    conn->holder_count--;
    if (conn->state == SHARED_CLOSED || conn->pg->deallocates.count > 0)
        skein_wake_one(&conn->keeper);
}

/* ---- the keeper ---- */

/* Cancels the statements in flight, none of which is awaited any more. **Returns** when to check
 * again. */
static uint64_t
cancel_abandoned(struct shared_conn *conn)
{
    struct skein_db *db = &conn->pg->base;
    skein_assert(conn->awaited_count == 0);
    const struct shared_entry *oldest = first_entry(conn);
    /* Wait longer for the driver's own statements (chores), which are late only if the server is in
     * trouble. */
    uint64_t patience_ns =
        oldest->is_chore ? db->options.cleanup_ns : 2 * conn->round_trip_ns + CANCEL_NS;
    uint64_t age_ns = skein_now_ns() - oldest->sent_ns;
    if (age_ns < patience_ns)
        return skein_deadline_in(patience_ns - age_ns);
    shared_conn_drain(conn);
    if (conn->give_up_ns == 0)
        conn->give_up_ns = skein_deadline_in(db->options.cleanup_ns);
    db->deadline_ns = conn->give_up_ns;
    if (db_due(db) < 0 || postgres_cancel(db) < 0)
        lose(conn, "the server did not confirm a cancellation within cleanup_ns");
    return skein_deadline_in(CANCEL_NS);
}

/* Applies the pool's time limits to the connection. **Returns** when to check again. */
static uint64_t
check_age(struct shared_conn *conn)
{
    const struct skein_db_pool_options *limits = &conn->sharing->pool->options;
    uint64_t now_ns = skein_coarse_now_ns();
    bool is_idle = list_is_empty(&conn->sent);
    if (now_ns - conn->opened_ns >= limits->lifetime_ns_max ||
        (is_idle && now_ns - conn->used_ns >= limits->idle_ns_max))
        shared_conn_drain(conn);
    if (conn->state == SHARED_OPEN && is_idle && now_ns - conn->answered_ns >= limits->check_ns)
        send_chore(conn, "SELECT 1");
    uint64_t delay_ns =
        limits->check_ns < limits->idle_ns_max ? limits->check_ns : limits->idle_ns_max;
    return skein_deadline_in(delay_ns);
}

static bool
is_finished(const struct shared_conn *conn)
{
    return conn->state == SHARED_CLOSED ||
           (conn->state == SHARED_DRAINING && list_is_empty(&conn->sent));
}

/*
 * Runs one iteration of the keeper fiber: it does the work that is due, and then waits. A wake-up
 * that arrives while cancel_abandoned is suspended is lost, so is_finished is checked after that
 * call, right before the wait.
 */
static void
keep_once(struct shared_conn *conn)
{
    uint64_t until_ns = check_age(conn);
    send_deallocates(conn);
    if (conn->is_corked)
        set_cork(conn, false);
    int unsent = conn->state == SHARED_CLOSED ? 0 : PQflush(conn->pg->conn);
    if (unsent < 0)
        lose(conn, NULL);
    if (conn->state != SHARED_CLOSED)
        collect(conn);
    if (conn->awaited_count == 0 && !list_is_empty(&conn->sent))
        until_ns = cancel_abandoned(conn);
    if (is_finished(conn))
        return;
    if (unsent)
        (void)!skein_net_wait(conn->socket, SKEIN_WRITABLE, skein_deadline_in(CANCEL_NS));
    else
        (void)!skein_wait(&conn->keeper, until_ns);
}

static void
serve(struct shared_conn *conn)
{
    struct skein_scope reader;
    skein_scope_init(&reader);
    int rc = skein_spawn(&reader, "db reader", run_reader, conn, SKEIN_STACK_SMALL);
    if (rc < 0)
        lose(conn, skein_error_text(rc));
    while (!is_finished(conn))
        keep_once(conn);
    skein_assert(list_is_empty(&conn->sent));
    conn->state = SHARED_CLOSED;
    skein_scope_cancel(&reader);
    skein_scope_join(&reader);
    while (conn->holder_count > 0)
        (void)!skein_wait(&conn->keeper, SKEIN_NEVER);
}

static int
enter_pipeline(struct shared_conn *conn, uint64_t deadline_ns)
{
    struct skein_db *db = &conn->pg->base;
    uint64_t begun_ns = skein_now_ns();
    /*
     * Run a first statement, which measures the round trip and makes the driver probe for a
     * connection pooler.
     */
    db_resume(db, deadline_ns);
    int rc = db->driver->script(db, "SELECT 1");
    db_leave(db, 0);
    if (rc < 0 || db->broken || !conn->pg->probed || !postgres_enter_pipeline(conn->pg))
        return -SKEIN_ECLOSED;
    conn->round_trip_ns = skein_now_ns() - begun_ns;
    conn->socket = fcntl(db->socket, F_DUPFD_CLOEXEC, 0);
    if (conn->socket < 0)
        return -errno;
    db->socket = conn->socket;
    int packet_bytes = 0;
    conn->can_cork = getsockopt(conn->socket, IPPROTO_TCP, TCP_MAXSEG, &packet_bytes,
                                &(socklen_t){sizeof(packet_bytes)}) == 0;
    conn->opened_ns = conn->used_ns = conn->answered_ns = skein_coarse_now_ns();
    return 0;
}

static int
log_in(struct net_attempt *attempt, uint64_t deadline_ns)
{
    struct shared_conn *conn = BASE_CONTAINER_OF(attempt, struct shared_conn, attempt);
    struct skein_db *db = NULL;
    int rc = db_pool_connect(conn->sharing->pool, &db, NULL, 0, deadline_ns);
    if (db)
        conn->pg = postgres_of(db);
    return rc < 0 ? rc : enter_pipeline(conn, deadline_ns);
}

static void
run_keeper(struct net_attempt *attempt)
{
    struct shared_conn *conn = BASE_CONTAINER_OF(attempt, struct shared_conn, attempt);
    struct db_sharing *sharing = conn->sharing;
    /* Closing the pool cancels an attempt to connect, but lets an open connection drain. */
    bool is_wanted = attempt->result == 0 && !skein_cancelled();
    skein_shield(true);
    conn->state = is_wanted ? SHARED_OPEN : SHARED_CLOSED;
    skein_wake_all(&sharing->opened);
    if (is_wanted) {
        sharing->redial = net_redial_of(SHARED_PAUSE_NS_MIN, SHARED_PAUSE_NS_MAX);
        serve(conn);
    } else {
        sharing->reopen_ns = net_redial_at(&sharing->redial, false);
    }
    list_remove(&conn->link);
    sharing->conn_count--;
    if (conn->pg)
        skein_stream_close(&conn->pg->base.stream);
    if (conn->socket >= 0)
        close(conn->socket);
    mem_free(conn);
    skein_shield(false);
}

int
shared_conn_open(struct db_sharing *sharing)
{
    static const struct net_attempt_kind kind = {"db keeper", SKEIN_STACK_SMALL, log_in,
                                                 run_keeper};
    struct shared_conn *conn = mem_zalloc(sizeof(*conn));
    conn->sharing = sharing;
    conn->socket = -1;
    list_init(&conn->sent);
    skein_waitq_init(&conn->keeper);
    int rc = net_attempt_begin(&conn->attempt, &kind, &sharing->keepers, sharing->group,
                               sharing->pool->options.connect_ns_max);
    if (rc < 0) {
        mem_free(conn);
        return rc;
    }
    list_push_back(&sharing->conns, &conn->link);
    sharing->conn_count++;
    return 0;
}
