/* SPDX-License-Identifier: Apache-2.0 */
/* Connecting to PostgreSQL, and cancelling a statement over a second connection. */
#include <dlfcn.h>
#include <pthread.h>
#include <pwd.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "core/backend/descriptor.h"
#include "core/backend/thread.h"
#include "core/io/work.h"
#include "db/postgres/internal.h"
#include "db/url.h"
#include "net/authorities.h"
#include "skein/file.h"
#include "skein/shard.h"

/* The source function is the only part of this warning that is neither generic nor translated. */
static void
on_notice(void *arg, const PGresult *notice)
{
    const char *source = PQresultErrorField(notice, PG_DIAG_SOURCE_FUNCTION);
    const char *state = PQresultErrorField(notice, PG_DIAG_SQLSTATE);
    if (source && state && strcmp(source, "SyncRepWaitForLSN") == 0 && strcmp(state, "00000") != 0)
        ((struct skein_db *)arg)->unconfirmed = true;
}

struct attempt {
    struct postgres *pg;
    struct postgres_hosts hosts;
    bool url_has_mode, url_has_authority;
    const char *sslmode, *sslrootcert; /* in place of libpq's defaults; or NULL */
    struct skein_db_error refusal;     /* see db_keep_refusal */
    bool stalled;                      /* the current host has used up its time, or has failed */
    char current[512];                 /* its name, address and port */
    uint64_t host_deadline_ns;
};

/* Whether libpq finds the file of authorities that it uses without sslrootcert. */
static bool
has_own_authorities(void)
{
    struct passwd entry, *found = NULL;
    char buffer[1024], path[4096];
    const char *home = getenv("HOME");
    if (!home || !*home) {
        getpwuid_r(geteuid(), &entry, buffer, sizeof(buffer), &found);
        home = found ? found->pw_dir : "";
    }
    snprintf(path, sizeof(path), "%s/.postgresql/root.crt", home);
    return access(path, F_OK) == 0;
}

/*
 * libpq's default mode, prefer, accepts any certificate and goes on without TLS. Replace it if the
 * URL names an authority, or if a host is beyond loopback. libpq has one mode for all hosts.
 *
 * The hosts and the mode may also come from the environment or a service file. libpq merges those
 * only when it begins to connect, so begin with an option that stops it before it uses the network.
 */
static int
choose_tls(struct attempt *attempt)
{
    const char *const keys[] = {"dbname", "password", "target_session_attrs", NULL};
    const char *const values[] = {attempt->pg->base.url, "unused", "invalid", NULL};
    PGconn *merged = PQconnectStartParams(keys, values, 1);
    PQconninfoOption *options = PQconninfo(merged);
    if (!options) {
        PQfinish(merged);
        return -SKEIN_ENOMEM;
    }
    const char *mode = postgres_option(options, "sslmode"), *file = getenv("SSL_CERT_FILE");
    bool is_chosen =
        attempt->url_has_mode || getenv("PGSSLMODE") || (mode && strcmp(mode, "prefer") != 0);
    if (!is_chosen && (attempt->url_has_authority || !postgres_hosts_are_local(merged)))
        mode = attempt->sslmode = "verify-full";
    if (mode && strcmp(mode, "verify-full") == 0 && !postgres_option(options, "sslrootcert") &&
        !has_own_authorities())
        attempt->sslrootcert = file && *file ? file : net_authorities_file();
    PQconninfoFree(options);
    PQfinish(merged);
    return 0;
}

/* Even libpq's non-blocking calls resolve names, read files and derive keys while they connect, so
 * each step runs on a helper thread. libpq cannot be told to leave a host, so after a stall it
 * starts over with the others. */
static int64_t
connect_step(void *arg)
{
    struct attempt *attempt = arg;
    struct postgres *pg = attempt->pg;
    const struct postgres_hosts *hosts = &attempt->hosts;
    if (pg->conn && !attempt->stalled)
        return PQconnectPoll(pg->conn);
    if (pg->conn && !postgres_hosts_skip(&attempt->hosts, pg->conn))
        return -SKEIN_ETIMEDOUT;
    if (!pg->conn && choose_tls(attempt) < 0)
        return -SKEIN_ENOMEM;
    PQfinish(pg->conn);
    attempt->stalled = false;
    /* Later entries win, so the URL can override the encoding. */
    const char *const keys[] = {"fallback_application_name",
                                "client_encoding",
                                "dbname",
                                "host",
                                "hostaddr",
                                "port",
                                "sslmode",
                                "sslrootcert",
                                "options",
                                NULL};
    const char *const values[] = {
        "skein",      "UTF8",           pg->base.url,         hosts->names,      hosts->addresses,
        hosts->ports, attempt->sslmode, attempt->sslrootcert, pg->login_options, NULL};
    pg->conn = PQconnectStartParams(keys, values, 1);
    if (!pg->conn)
        return -SKEIN_ENOMEM;
    PQsetNoticeReceiver(pg->conn, on_notice, &pg->base);
    /* This is the only way to get the SQLSTATE of a failed login. */
    PQsetErrorVerbosity(pg->conn, PQERRORS_VERBOSE);
    return PQstatus(pg->conn) == CONNECTION_BAD ? PGRES_POLLING_FAILED : PGRES_POLLING_WRITING;
}

/* libpq would take the rest of such a password for a host or a port, look it up and quote it. */
static bool
has_raw_password(const char *url)
{
    const char *login = strstr(url, "://");
    if (!login)
        return false;
    login += 3;
    const char *host = login + strcspn(login, "@/");
    host = *host == '@' ? host + 1 : login;
    const char *at = host + strcspn(host, "@?"), *path = host + strcspn(host, "/?");
    /* The name of an abstract socket begins with @, and a database's name may hold one. */
    if (*at != '@' || (at == host && !memchr(login, ':', (size_t)(host - login))))
        return false;
    return at < path || at[strcspn(at, ":/?")] == ':' || at[strcspn(at, "/?")] == '/';
}

/* libpq quotes the offending text, which may be the password or the whole URL. */
static int
read_url(struct attempt *attempt)
{
    struct skein_db *db = &attempt->pg->base;
    if (has_raw_password(db->url))
        return db_fail(
            db, -SKEIN_EINVALID,
            "malformed PostgreSQL URL: in a name or password, write @ as %%40 and / as %%2F");
    char *why = NULL;
    PQconninfoOption *parsed = PQconninfoParse(db->url, &why);
    attempt->url_has_mode = postgres_option(parsed, "sslmode") != NULL;
    attempt->url_has_authority = postgres_option(parsed, "sslrootcert") != NULL;
    PQconninfoFree(parsed);
    if (parsed)
        return 0;
    if (!why)
        return -SKEIN_ENOMEM;
    size_t shown = strstr(why, "invalid URI query parameter") ? strlen(why) : strcspn(why, ":\"");
    db_fail(db, -SKEIN_EINVALID, "malformed PostgreSQL URL: %.*s", (int)shown, why);
    PQfreemem(why);
    return -SKEIN_EINVALID;
}

/* Finds the SQLSTATE of the last host that has sent an error, as in "FATAL:  28P01: ...". The
 * severity before it is in the server's language. */
static void
find_state(const char *text, char out_state[6])
{
    out_state[0] = 0;
    for (const char *at = text; (at = strstr(at, ":  ")); at++)
        if (strspn(at + 3, "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ") == 5 && at[8] == ':')
            snprintf(out_state, 6, "%.5s", at + 3);
}

static bool
is_about_tls(const char *text)
{
    return strstr(text, "certificate") || strstr(text, "SSL was required");
}

static int
code_of_failure(PGconn *conn, const char *state, const char *text)
{
    if (strncmp(state, "28", 2) == 0 || PQconnectionNeedsPassword(conn))
        return -SKEIN_EIDENTITY;
    if (strncmp(state, "53", 2) == 0 || strncmp(state, "57", 2) == 0)
        return -SKEIN_EBUSY;
    /* libpq's own errors have no state, and PgBouncer has one state for all of its errors. */
    if (state[0] && strcmp(state, "08P01") != 0)
        return -SKEIN_EREFUSED;
    if (is_about_tls(text) || strstr(text, "authentication failed"))
        return -SKEIN_EIDENTITY;
    if (strstr(text, "no more connections allowed"))
        return -SKEIN_EBUSY;
    if (state[0])
        return -SKEIN_EREFUSED;
    return strncmp(text, "invalid ", 8) == 0 ? -SKEIN_EINVALID : -SKEIN_ECLOSED;
}

static int
explain_failure(const struct attempt *attempt)
{
    struct postgres *pg = attempt->pg;
    struct skein_db *db = &pg->base;
    const char *text = PQerrorMessage(pg->conn);
    char state[6];
    find_state(text, state);
    int code = code_of_failure(pg->conn, state, text);
    db_fail_server(db, code, state, 0, text);
    char *source_location = strstr(db->error.text, " LOCATION:");
    if (source_location)
        *source_location = 0;
    if (attempt->sslmode && !attempt->url_has_authority && !state[0] && is_about_tls(text)) {
        char cause[sizeof(db->error.text)];
        memcpy(cause, db->error.text, sizeof(cause));
        db_fail(db, code, "%.300s; " DB_URL_TLS_ADVICE, cause);
    }
    return code;
}

/* In non-blocking mode libpq leaves connect_timeout to its caller. It counts for each address. */
static int
wait_for_host(struct attempt *attempt, uint32_t what)
{
    struct skein_db *db = &attempt->pg->base;
    PGconn *conn = attempt->pg->conn;
    char current[sizeof(attempt->current)];
    snprintf(current, sizeof(current), "%.255s %.100s %.20s", PQhost(conn), PQhostaddr(conn),
             PQport(conn));
    if (strcmp(current, attempt->current) != 0) {
        int64_t timeout_s;
        size_t left_count = postgres_hosts_read(conn, &timeout_s);
        memcpy(attempt->current, current, sizeof(current));
        attempt->host_deadline_ns = db_host_deadline(db, timeout_s, left_count);
    }
    int rc = skein_net_wait(PQsocket(conn), what, attempt->host_deadline_ns);
    attempt->stalled = rc == -SKEIN_ETIMEDOUT && attempt->host_deadline_ns < db->deadline_ns;
    if (rc == -SKEIN_ETIMEDOUT)
        db_fail(db, rc, "%s:%s did not answer in time", PQhost(conn), PQport(conn));
    if (attempt->stalled)
        attempt->current[0] = 0;
    return attempt->stalled ? 0 : rc;
}

/* libpq gives up at a host that takes the connection and then closes or refuses it, as one does
 * that has too many. **Returns** 0 if there is another host to try. */
static int
leave_failed_host(struct attempt *attempt)
{
    int64_t timeout_s;
    int rc = explain_failure(attempt);
    if (!db_tries_next_host(rc) || postgres_hosts_read(attempt->pg->conn, &timeout_s) <= 1)
        return rc;
    db_keep_refusal(&attempt->pg->base, rc, &attempt->refusal);
    attempt->stalled = true;
    attempt->current[0] = 0;
    return 0;
}

static int
log_in(struct attempt *attempt)
{
    for (int rc = 0;;) {
        int64_t status =
            work_until(connect_step, NULL, attempt, &rc, attempt->pg->base.deadline_ns);
        if (status < 0 || status == PGRES_POLLING_OK)
            return status < 0 ? (int)status : 0;
        if (rc == 0 && status == PGRES_POLLING_FAILED)
            rc = leave_failed_host(attempt);
        else if (rc == 0)
            rc = wait_for_host(attempt,
                               status == PGRES_POLLING_READING ? SKEIN_READABLE : SKEIN_WRITABLE);
        if (rc < 0)
            return rc;
    }
}

int
postgres_connect(struct skein_db *db)
{
    struct postgres *pg = postgres_of(db);
    struct attempt attempt = {.pg = pg};
    int rc = read_url(&attempt);
    if (rc == 0)
        rc = log_in(&attempt);
    postgres_hosts_deinit(&attempt.hosts);
    if (db_tries_next_host(rc) && attempt.refusal.code) {
        db->error = attempt.refusal;
        return db->error.code;
    }
    if (rc < 0)
        return rc;
    db->error.code = 0;
    db->socket = PQsocket(pg->conn);
    pg->name_prefix = skein_random();
    if (PQsslInUse(pg->conn))
        pg->ssl_pending = (int (*)(const void *))dlsym(RTLD_DEFAULT, "SSL_pending");
    PQsetErrorVerbosity(pg->conn, PQERRORS_DEFAULT);
    return PQsetnonblocking(pg->conn, 1) == 0 ? 0 : db_lose(db, PQerrorMessage(pg->conn));
}

int
postgres_reconnect(struct postgres *pg)
{
    PQfinish(pg->conn);
    pg->conn = NULL;
    pg->ssl_pending = NULL;
    pg->base.socket = -1;
    int rc = postgres_connect(&pg->base);
    if (rc < 0)
        db_break(&pg->base);
    return rc;
}

/* ---- cancelling ---- */

/* From malloc, because the thread that frees it may outlive the shard. */
struct cancel_request {
    PGcancel *cancel;
    int done_fd; /* closed once the server has taken the request */
};

static void *
send_cancel(void *arg)
{
    struct cancel_request *request = arg;
    char why[256];
    PQcancel(request->cancel, why, sizeof(why));
    PQfreeCancel(request->cancel);
    close(request->done_fd);
    free(request);
    return NULL;
}

/* PQcancel blocks for as long as the server is frozen, and cannot be interrupted. It gets a thread
 * of its own, which can be abandoned, instead of one of the shard's few helpers. */
int
postgres_cancel(struct skein_db *db)
{
    int ends[2];
    int rc = descriptor_pipe(ends, false);
    if (rc < 0)
        return rc;
    struct cancel_request *request = malloc(sizeof(*request));
    PGcancel *cancel = PQgetCancel(postgres_of(db)->conn);
    pthread_t thread;
    rc = -SKEIN_ENOMEM;
    if (request && cancel) {
        *request = (struct cancel_request){cancel, ends[1]};
        rc = thread_start(&thread, send_cancel, request);
    }
    if (rc == 0) {
        pthread_detach(thread);
        rc = skein_wait_readable(ends[0], db->deadline_ns);
    } else {
        PQfreeCancel(cancel);
        free(request);
        close(ends[1]);
    }
    close(ends[0]);
    return rc;
}
