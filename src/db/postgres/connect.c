/* SPDX-License-Identifier: Apache-2.0 */
/* Connecting to PostgreSQL, and cancelling a statement over a second connection. */
#include <dlfcn.h>
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

#include "core/backend/descriptor.h"
#include "core/fiber/overflow.h"
#include "core/io/work.h"
#include "db/postgres/internal.h"
#include "skein/file.h"
#include "skein/shard.h"

static void
ignore_notice(void *arg, const PGresult *notice)
{
}

/* Even libpq's non-blocking calls resolve names, read files and derive keys while they connect, so
 * each step runs on a helper thread. */
static int64_t
connect_step(void *arg)
{
    struct postgres *pg = arg;
    if (pg->conn)
        return PQconnectPoll(pg->conn);
    /* Later entries win, so the URL can override the encoding. */
    const char *const keys[] = {"client_encoding", "fallback_application_name", "dbname", NULL};
    const char *const values[] = {"UTF8", "skein", pg->base.url, NULL};
    pg->conn = PQconnectStartParams(keys, values, 1);
    if (!pg->conn)
        return -SKEIN_ENOMEM;
    PQsetNoticeReceiver(pg->conn, ignore_notice, NULL);
    /* This is the only way to get the SQLSTATE of a failed login. */
    PQsetErrorVerbosity(pg->conn, PQERRORS_VERBOSE);
    return PQstatus(pg->conn) == CONNECTION_BAD ? PGRES_POLLING_FAILED : PGRES_POLLING_WRITING;
}

/* libpq quotes the offending text, which may be the password or the whole URL. */
static int
check_url(struct skein_db *db)
{
    char *why = NULL;
    PQconninfoOption *parsed = PQconninfoParse(db->url, &why);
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

static int
explain_failure(struct postgres *pg)
{
    struct skein_db *db = &pg->base;
    const char *text = PQerrorMessage(pg->conn), *fatal = strstr(text, "FATAL:  ");
    char state[6] = "";
    if (fatal && strlen(fatal) > 13 && fatal[13] == ':')
        memcpy(state, fatal + 8, 5);
    int code = -SKEIN_ECLOSED;
    if (strncmp(state, "28", 2) == 0 || PQconnectionNeedsPassword(pg->conn) ||
        strstr(text, "certificate") || strstr(text, "SSL was required"))
        code = -SKEIN_EIDENTITY;
    else if (strncmp(state, "53", 2) == 0 || strncmp(state, "57", 2) == 0)
        code = -SKEIN_EBUSY;
    else if (state[0])
        code = -SKEIN_EREFUSED;
    else if (strncmp(text, "invalid ", 8) == 0)
        code = -SKEIN_EINVALID;
    db_fail_server(db, code, state, 0, text);
    char *source_location = strstr(db->error.text, " LOCATION:");
    if (source_location)
        *source_location = 0;
    return code;
}

int
postgres_connect(struct skein_db *db)
{
    struct postgres *pg = postgres_of(db);
    int rc = check_url(db);
    while (rc == 0) {
        int64_t status = work_until(connect_step, NULL, pg, &rc, db->deadline_ns);
        if (status < 0)
            return (int)status;
        if (status == PGRES_POLLING_FAILED)
            return explain_failure(pg);
        if (status == PGRES_POLLING_OK) {
            db->socket = PQsocket(pg->conn);
            if (PQsslInUse(pg->conn))
                pg->ssl_pending = (int (*)(const void *))dlsym(RTLD_DEFAULT, "SSL_pending");
            PQsetErrorVerbosity(pg->conn, PQERRORS_DEFAULT);
            return PQsetnonblocking(pg->conn, 1) == 0 ? 0 : db_lose(db, PQerrorMessage(pg->conn));
        }
        if (rc == 0)
            rc = skein_net_wait(PQsocket(pg->conn),
                                status == PGRES_POLLING_READING ? SKEIN_READABLE : SKEIN_WRITABLE,
                                db->deadline_ns);
    }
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
        sigset_t before;
        *request = (struct cancel_request){cancel, ends[1]};
        signals_block(&before);
        rc = -pthread_create(&thread, NULL, send_cancel, request);
        pthread_sigmask(SIG_SETMASK, &before, NULL);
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
