/* SPDX-License-Identifier: Apache-2.0 */
/* Connecting to MySQL or MariaDB, its errors, and cancelling a statement. */
#include <errmsg.h>
#include <errno.h>
#include <fcntl.h>
#include <mysqld_error.h>
#include <pthread.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

#include "core/io/work.h"
#include "db/mysql/internal.h"
#include "db/url.h"

/* The library runs its non-blocking calls on a stack of its own, including OpenSSL's handshake. */
#define LIBRARY_STACK_BYTES ((size_t)256 << 10)

static int
code_of(const struct skein_db *db, unsigned number)
{
    switch (number) {
    case ER_DUP_ENTRY:
    case ER_DUP_ENTRY_WITH_KEY_NAME:
        return -SKEIN_EEXIST;
    case ER_LOCK_DEADLOCK:
    case ER_LOCK_WAIT_TIMEOUT:
    case ER_CHECKREAD:
    case ER_CON_COUNT_ERROR:
    case ER_TOO_MANY_USER_CONNECTIONS:
        return -SKEIN_EBUSY;
    case ER_QUERY_INTERRUPTED:
    case ER_FILSORT_ABORT:
        return db->interruption ? db->interruption : -SKEIN_EREFUSED;
    case ER_STATEMENT_TIMEOUT:
        return -SKEIN_ETIMEDOUT;
    case ER_ACCESS_DENIED_ERROR:
    case ER_ACCESS_DENIED_NO_PASSWORD_ERROR:
        return db->socket < 0 ? -SKEIN_EIDENTITY : -SKEIN_EREFUSED;
    case CR_SSL_CONNECTION_ERROR:
        return db->socket < 0 ? -SKEIN_EIDENTITY : -SKEIN_ECLOSED;
    case CR_OUT_OF_MEMORY:
        return -SKEIN_ENOMEM;
    case ER_SERVER_SHUTDOWN:
    case ER_CONNECTION_KILLED:
    case ER_NET_PACKET_TOO_LARGE:
        return -SKEIN_ECLOSED;
    default:
        /* After any other error of the library itself, the protocol's state is in doubt. */
        return (number >= CR_MIN_ERROR && number <= CR_MAX_ERROR) ||
                       (number >= CER_MIN_ERROR && number <= CER_MAX_ERROR)
                   ? -SKEIN_ECLOSED
                   : -SKEIN_EREFUSED;
    }
}

int
db_mysql_fail(struct mariadb *my, unsigned number, const char *state, const char *text)
{
    struct skein_db *db = &my->base;
    int code = db->broken ? -SKEIN_ECLOSED : code_of(db, number);
    if (code == -SKEIN_ECLOSED || code == -SKEIN_ENOMEM)
        db_break(db);
    /* The server closes the connection, but has run nothing, and a retry would fail too. */
    if (number == ER_NET_PACKET_TOO_LARGE) {
        db->exposed = false;
        code = -SKEIN_EREFUSED;
    }
    db->stale = number == ER_NEED_REPREPARE || number == ER_UNKNOWN_STMT_HANDLER;
    return db_fail_server(db, code, state, (int)number, text);
}

/* ---- connecting ---- */

struct attempt {
    struct mariadb *my;
    struct db_url url;
    int events; /* what the library waits for; 0 before the first step */
    int socket; /* a duplicate of the library's, which it cannot close under us; -1: none */
    MYSQL *result;
};

static void
init_library(void)
{
    mysql_library_init(0, NULL, NULL);
}

static int
set_tls(struct mariadb *my, const struct db_url *url)
{
    const char *mode = db_url_param(url, "sslmode"), *ca = db_url_param(url, "sslrootcert");
    const char *cert = db_url_param(url, "sslcert"), *key = db_url_param(url, "sslkey");
    if (!mode)
        mode = ca || cert || key ? "verify-full" : "disable";
    const my_bool yes = 1, verify = strcmp(mode, "verify-full") == 0 ? 1 : 0;
    my->tls = verify || strcmp(mode, "require") == 0;
    if (!my->tls && strcmp(mode, "disable") != 0)
        return db_fail(&my->base, -SKEIN_EINVALID, "sslmode is disable, require or verify-full");
    if (ca && !verify)
        return db_fail(&my->base, -SKEIN_EINVALID, "sslrootcert needs sslmode=verify-full");
    mysql_options(my->conn, MYSQL_OPT_SSL_VERIFY_SERVER_CERT, &verify);
    if (my->tls) {
        mysql_ssl_set(my->conn, key, cert, ca, NULL, NULL);
        mysql_options(my->conn, MYSQL_OPT_SSL_ENFORCE, &yes);
    }
    return 0;
}

static int
configure(struct mariadb *my, struct db_url *url)
{
    static const char *const known[] = {"socket",  "sslmode", "sslrootcert",
                                        "sslcert", "sslkey",  NULL};
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    struct skein_db *db = &my->base;
    const char *why = db_url_parse(url, db->url);
    if (!why && url->host_count != (db_url_param(url, "socket") ? 0 : 1))
        why = "it needs either one host or ?socket=PATH";
    if (why)
        return db_fail(db, -SKEIN_EINVALID, "malformed MySQL URL: %s", why);
    if (db_url_unknown_param(url, known))
        return db_fail(db, -SKEIN_EINVALID,
                       "unknown URL parameter \"%s\"; there are socket, sslmode, sslrootcert, "
                       "sslcert and sslkey",
                       db_url_unknown_param(url, known));
    pthread_once(&once, init_library);
    const size_t stack_bytes = LIBRARY_STACK_BYTES;
    const unsigned no = 0, protocol = url->host_count ? MYSQL_PROTOCOL_TCP : MYSQL_PROTOCOL_SOCKET;
    my->conn = mysql_init(NULL);
    if (!my->conn || mysql_options(my->conn, MYSQL_OPT_NONBLOCK, &stack_bytes) != 0)
        return -SKEIN_ENOMEM;
    mysql_options(my->conn, MYSQL_OPT_PROTOCOL, &protocol);
    mysql_options(my->conn, MYSQL_SET_CHARSET_NAME, "utf8mb4");
    /* LOAD DATA LOCAL would let the server ask for any of our files. */
    mysql_options(my->conn, MYSQL_OPT_LOCAL_INFILE, &no);
    return set_tls(my, url);
}

/* The library blocks in name resolution and in the TLS handshake, so each step runs on a helper. */
static int64_t
connect_step(void *arg)
{
    struct attempt *attempt = arg;
    const struct db_url *url = &attempt->url;
    MYSQL *conn = attempt->my->conn;
    if (attempt->events)
        return mysql_real_connect_cont(&attempt->result, conn, attempt->events);
    return mysql_real_connect_start(
        &attempt->result, conn, url->host_count ? url->hosts[0].name : NULL, url->user,
        url->password, *url->path ? url->path : NULL, url->hosts[0].port,
        db_url_param(url, "socket"), CLIENT_FOUND_ROWS | CLIENT_MULTI_STATEMENTS);
}

static void
hang_up(void *arg)
{
    const struct attempt *attempt = arg;
    if (attempt->socket >= 0)
        shutdown(attempt->socket, SHUT_RDWR);
}

static void
follow_socket(struct attempt *attempt)
{
    if (attempt->socket >= 0)
        close(attempt->socket);
    attempt->socket =
        attempt->events ? fcntl(mysql_get_socket(attempt->my->conn), F_DUPFD_CLOEXEC, 0) : -1;
}

/* A suspended call of the library cannot be dropped, so it is made to fail. */
static void
abort_attempt(struct attempt *attempt)
{
    while (attempt->events) {
        hang_up(attempt);
        attempt->events = (int)connect_step(attempt);
        follow_socket(attempt);
    }
}

static int
log_in(struct attempt *attempt)
{
    struct mariadb *my = attempt->my;
    int rc = 0;
    do {
        int64_t events = work_until(connect_step, hang_up, attempt, &rc, my->base.deadline_ns);
        if (events < 0)
            return (int)events;
        attempt->events = (int)events & (MYSQL_WAIT_READ | MYSQL_WAIT_WRITE);
        follow_socket(attempt);
        if (rc == 0 && attempt->events)
            rc = skein_net_wait(mysql_get_socket(my->conn),
                                events & MYSQL_WAIT_WRITE ? SKEIN_WRITABLE : SKEIN_READABLE,
                                my->base.deadline_ns);
    } while (rc == 0 && attempt->events);
    if (rc == 0 && !attempt->result)
        return db_mysql_fail(my, mysql_errno(my->conn), mysql_sqlstate(my->conn),
                             mysql_error(my->conn));
    return rc;
}

int
db_mysql_connect(struct skein_db *db)
{
    struct mariadb *my = mariadb_of(db);
    struct attempt attempt = {.my = my, .socket = -1};
    int rc = configure(my, &attempt.url);
    if (rc == 0)
        rc = log_in(&attempt);
    abort_attempt(&attempt);
    db_url_deinit(&attempt.url);
    if (rc < 0)
        return rc;
    /* A duplicate, because the library closes its descriptor after an error. */
    db->socket = fcntl(mysql_get_socket(my->conn), F_DUPFD_CLOEXEC, 0);
    if (db->socket < 0)
        return -errno;
    /* Without verification, the library silently falls back to plain text. */
    if (my->tls && !mysql_get_ssl_cipher(my->conn))
        return db_fail(db, -SKEIN_EIDENTITY, "sslmode asks for TLS, but the server has none");
    rc = db->driver->in_transaction(db) ? db->driver->script(db, "SET autocommit = 1") : 0;
    my->cancellable = true;
    return rc;
}

int
db_mysql_cancel(struct skein_db *db)
{
    struct skein_db *killer;
    char sql[48];
    if (!mariadb_of(db)->cancellable)
        return -SKEIN_ETIMEDOUT;
    snprintf(sql, sizeof(sql), "KILL QUERY %lu", mysql_thread_id(mariadb_of(db)->conn));
    int rc = skein_db_open(&killer, db->url, &db->options, NULL, db->deadline_ns);
    if (rc < 0)
        return rc;
    mariadb_of(killer)->cancellable = false;
    rc = skein_db_script(killer, sql, db->deadline_ns);
    skein_db_close(killer);
    return rc;
}
