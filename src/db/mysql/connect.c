/* SPDX-License-Identifier: Apache-2.0 */
/* Connecting to MySQL or MariaDB, and its errors. */
#include <errmsg.h>
#include <errno.h>
#include <fcntl.h>
#include <mysqld_error.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "core/io/work.h"
#include "db/mysql/internal.h"
#include "db/number.h"

/* The library runs its non-blocking calls on a stack of its own, including OpenSSL's handshake. */
#define LIBRARY_STACK_BYTES ((size_t)256 << 10)

/* The numbers of Oracle's MySQL that Connector/C does not name. MariaDB has the first few too, but
 * uses those from 4000 on for other errors. */
enum {
    MYSQL_QUERY_TIMEOUT = 3024,
    MYSQL_OFFLINE_MODE = 3032,
    MYSQL_USER_LOCK_DEADLOCK = 3058,
    MYSQL_GROUP_CONFLICT = 3101,
    MYSQL_ACCOUNT_LOCKED = 3118,
    MYSQL_SESSION_KILLED = 3169,
    MYSQL_LOCK_NOWAIT = 3572,
    MYSQL_ACCOUNT_BLOCKED = 3955,
    MYSQL_IDLE_TIMEOUT = 4031,
    MARIADB_ACCOUNT_LOCKED = 4151,
};

/* Whether a TLS handshake has failed because the connection ended. The library has one number for
 * all failures of TLS, and ends the text of a system's error with errno in parentheses. */
static bool
is_lost_in_handshake(const char *text)
{
    const char *number = strrchr(text, '(');
    long cause = number ? strtol(number + 1, NULL, 10) : 0;
    return strstr(text, "unexpected eof") || cause == ECONNRESET || cause == EPIPE ||
           cause == ETIMEDOUT || cause == ENOTCONN || cause == EAGAIN || cause == EINPROGRESS;
}

static int
code_of(const struct mariadb *my, unsigned number, const char *text)
{
    const struct skein_db *db = &my->base;
    switch (number) {
    case MYSQL_IDLE_TIMEOUT:
        return my->is_oracle ? -SKEIN_ECLOSED : -SKEIN_EREFUSED;
    case ER_MUST_CHANGE_PASSWORD:
    case ER_MUST_CHANGE_PASSWORD_LOGIN:
    case MYSQL_ACCOUNT_LOCKED:
    case MYSQL_ACCOUNT_BLOCKED:
    case MARIADB_ACCOUNT_LOCKED:
        return my->cancellable ? -SKEIN_EREFUSED : -SKEIN_EIDENTITY;
    case ER_DUP_ENTRY:
    case ER_DUP_ENTRY_WITH_KEY_NAME:
        return -SKEIN_EEXIST;
    case ER_LOCK_DEADLOCK:
    case ER_LOCK_WAIT_TIMEOUT:
    case MYSQL_LOCK_NOWAIT:
    case MYSQL_USER_LOCK_DEADLOCK:
    case MYSQL_GROUP_CONFLICT:
    case MYSQL_OFFLINE_MODE:
    case ER_CHECKREAD:
    case ER_CON_COUNT_ERROR:
    case ER_TOO_MANY_USER_CONNECTIONS:
        return -SKEIN_EBUSY;
    case ER_USER_LIMIT_REACHED: /* the other limits are quotas for an hour */
        return strstr(text, "max_user_connections") ? -SKEIN_EBUSY : -SKEIN_EREFUSED;
    case ER_QUERY_INTERRUPTED:
    case ER_FILSORT_ABORT:
        return db->interruption ? db->interruption : -SKEIN_EREFUSED;
    case ER_STATEMENT_TIMEOUT:
    case MYSQL_QUERY_TIMEOUT:
        return -SKEIN_ETIMEDOUT;
    case ER_ACCESS_DENIED_ERROR:
    case ER_ACCESS_DENIED_NO_PASSWORD_ERROR:
        return db->socket < 0 ? -SKEIN_EIDENTITY : -SKEIN_EREFUSED;
    case CR_SSL_CONNECTION_ERROR:
        return db->socket < 0 && !is_lost_in_handshake(text) ? -SKEIN_EIDENTITY : -SKEIN_ECLOSED;
    case CR_OUT_OF_MEMORY:
        return -SKEIN_ENOMEM;
    case ER_SERVER_SHUTDOWN:
    case ER_CONNECTION_KILLED:
    case MYSQL_SESSION_KILLED:
    case ER_NET_PACKET_TOO_LARGE:
    case ER_ERROR_DURING_COMMIT: /* a storage engine may have committed despite the error */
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
    int code = db->broken ? -SKEIN_ECLOSED : code_of(my, number, text);
    if (code == -SKEIN_ECLOSED || code == -SKEIN_ENOMEM)
        db_break(db);
    /*
     * After an oversized packet, the server closes the connection without running the statement.
     * Report a refusal instead of a lost connection, because a retry would fail too.
     */
    if (number == ER_NET_PACKET_TOO_LARGE) {
        db->exposed = false;
        code = -SKEIN_EREFUSED;
    }
    /* The library has given up in the middle of the result, and would do so again. */
    if (strstr(text, "unsupported field type") && code == -SKEIN_ECLOSED) {
        text = "Connector/C cannot read the type of a column, so the connection was closed; select "
               "a VECTOR as VECTOR_TO_STRING(x)";
        db->exposed = db->exposed && my->write;
        code = -SKEIN_EREFUSED;
    }
    /* The server sent this before the statement arrived. */
    if (number == MYSQL_IDLE_TIMEOUT && my->is_oracle)
        db->exposed = false;
    /*
     * After these errors, the statement may succeed once the cache has been emptied, which also
     * frees its share of the server's max_prepared_stmt_count. Allow that only if nothing can have
     * been committed, since a stored procedure may commit first and then raise them.
     */
    db->stale = !db->partial && (number == ER_NEED_REPREPARE || number == ER_UNKNOWN_STMT_HANDLER ||
                                 number == ER_MAX_PREPARED_STMT_COUNT_REACHED);
    /* A Galera node that is outside the primary component refuses statements as unknown. */
    db->misplaced = number == ER_READ_ONLY_MODE ||
                    (number == ER_UNKNOWN_COM_ERROR && strstr(text, "WSREP")) ||
                    (number == ER_OPTION_PREVENTS_STATEMENT && strstr(text, "read-only"));
    db_fail_server(db, code, state, (int)number, text);
    db_mysql_set_names(&db->error, my->is_oracle, number, text);
    return code;
}

/* ---- connecting ---- */

struct attempt {
    struct mariadb *my;
    const struct db_url *url;
    int events; /* what the library waits for; 0 before the first step */
    /* A duplicate of the library's descriptor, which the library cannot close; -1 if none. */
    int socket;
    MYSQL *result;
};

static void
init_library(void)
{
    mysql_library_init(0, NULL, NULL);
}

static int
read_url(struct skein_db *db, struct db_url *url, int64_t *out_timeout_s)
{
    static const char *const known[] = {
        "socket",  "row_count", "sslmode",         "sslrootcert",
        "sslcert", "sslkey",    "connect_timeout", "target_session_attrs",
        NULL};
    const char *why = db_url_parse(url, db->url);
    const char *timeout = db_url_param(url, "connect_timeout");
    const char *target = db_url_param(url, "target_session_attrs");
    if (!why && (url->host_count > 0) == (db_url_param(url, "socket") != NULL))
        why = "it needs either hosts or ?socket=PATH";
    if (!why && timeout && !db_parse_int(timeout, strlen(timeout), out_timeout_s))
        why = "connect_timeout must be a number of seconds";
    if (!why && target && strcmp(target, "any") != 0 && strcmp(target, "read-write") != 0)
        why = "target_session_attrs must be any or read-write";
    const char *counted = db_url_param(url, "row_count");
    if (!why && counted && strcmp(counted, "matched") != 0 && strcmp(counted, "changed") != 0)
        why = "row_count must be matched or changed";
    if (why)
        return db_fail(db, -SKEIN_EINVALID, "malformed MySQL URL: %s", why);
    if (db_url_unknown_param(url, known))
        return db_fail(
            db, -SKEIN_EINVALID,
            "unknown URL parameter \"%s\"; the parameters are socket, sslmode, sslrootcert, "
            "sslcert, sslkey, row_count, connect_timeout and target_session_attrs",
            db_url_unknown_param(url, known));
    return 0;
}

static int
configure(struct mariadb *my, const struct db_url *url)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, init_library);
    const size_t stack_bytes = LIBRARY_STACK_BYTES;
    const unsigned no = 0, protocol = url->host_count ? MYSQL_PROTOCOL_TCP : MYSQL_PROTOCOL_SOCKET;
    my->conn = mysql_init(NULL);
    if (!my->conn || mysql_options(my->conn, MYSQL_OPT_NONBLOCK, &stack_bytes) != 0)
        return -SKEIN_ENOMEM;
    mysql_options(my->conn, MYSQL_OPT_PROTOCOL, &protocol);
    mysql_options(my->conn, MYSQL_SET_CHARSET_NAME, "utf8mb4");
    /* Disable LOAD DATA LOCAL, because it would let the server ask for any of our files. */
    mysql_options(my->conn, MYSQL_OPT_LOCAL_INFILE, &no);
    return db_mysql_set_tls(my, url, url->hosts[my->host_index].name);
}

/*
 * Runs one step of connecting. It is called on a helper thread, because libmariadb blocks during
 * name resolution and the TLS handshake.
 */
static int64_t
connect_step(void *arg)
{
    struct attempt *attempt = arg;
    const struct db_url *url = attempt->url;
    size_t index = attempt->my->host_index;
    MYSQL *conn = attempt->my->conn;
    db_mysql_clear_tls_errors();
    errno = 0; /* the library reports a stale value as the cause of a failed handshake */
    if (attempt->events)
        return mysql_real_connect_cont(&attempt->result, conn, attempt->events);
    const char *counted = db_url_param(url, "row_count");
    unsigned long found_rows = counted && strcmp(counted, "changed") == 0 ? 0 : CLIENT_FOUND_ROWS;
    return mysql_real_connect_start(
        &attempt->result, conn, url->host_count ? url->hosts[index].name : NULL, url->user,
        url->password, *url->path ? url->path : NULL, url->hosts[index].port,
        db_url_param(url, "socket"), found_rows | CLIENT_MULTI_STATEMENTS);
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

/* Makes the library's suspended call fail, because such a call cannot simply be abandoned. */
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
refuse_server(struct mariadb *my, const char *cause)
{
    if (!my->verifies_by_default)
        return db_fail(&my->base, -SKEIN_EIDENTITY, "%s", cause);
    return db_fail(&my->base, -SKEIN_EIDENTITY, "%.300s; " DB_URL_TLS_ADVICE, cause);
}

/* If the server refuses before TLS has begun, as when it has too many connections, the library
 * reports an error of its own, and has the server's number only in the text. */
static int
fail_login(struct mariadb *my)
{
    static const char lead[] = "cannot be verified: ";
    const char *text = mysql_error(my->conn), *inner = strstr(text, lead);
    unsigned number = mysql_errno(my->conn);
    if (inner && number >= CR_MIN_ERROR && number <= CR_MAX_ERROR) {
        text = inner + strlen(lead);
        number = (unsigned)strtoul(text, NULL, 10);
    }
    int rc = db_mysql_fail(my, number, mysql_sqlstate(my->conn), text);
    bool is_unverified = rc == -SKEIN_EIDENTITY && number == CR_SSL_CONNECTION_ERROR;
    return is_unverified && my->verifies_by_default ? refuse_server(my, text) : rc;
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
    if (rc == 0 && !attempt->result && my->refusal)
        return refuse_server(my, my->refusal);
    return rc == 0 && !attempt->result ? fail_login(my) : rc;
}

/* A Galera node that is cut off from its cluster accepts logins, and does not call itself
 * read-only. It also answers a SELECT without tables, but refuses other statements. */
static int
check_ready(struct skein_db *db)
{
    int rc = db->driver->script(db, "DO 0");
    if (db->misplaced)
        return db_fail(db, -SKEIN_ECLOSED, "the server is not part of a working Galera cluster");
    return rc == -SKEIN_EREFUSED ? 0 : rc;
}

static int
connect_host(struct mariadb *my, const struct db_url *url)
{
    struct skein_db *db = &my->base;
    struct attempt attempt = {.my = my, .url = url, .socket = -1};
    int rc = configure(my, url);
    if (rc == 0)
        rc = log_in(&attempt);
    abort_attempt(&attempt);
    if (rc < 0)
        return rc;
    /* Duplicate the descriptor, because the library closes its own after an error. */
    db->socket = fcntl(mysql_get_socket(my->conn), F_DUPFD_CLOEXEC, 0);
    if (db->socket < 0)
        return -errno;
    /* The library has made the socket blocking again. Its plain reads and writes pass MSG_DONTWAIT,
     * but those of OpenSSL would block the shard. */
    if (fcntl(db->socket, F_SETFL, fcntl(db->socket, F_GETFL) | O_NONBLOCK) < 0)
        return -errno;
    my->is_oracle = !mariadb_connection(my->conn);
    my->tls = mysql_get_ssl_cipher(my->conn) != NULL;
    /* Check that TLS is in use, because without certificate verification the library silently falls
     * back to plain text. */
    if (my->requires_tls && !my->tls)
        return refuse_server(my, "sslmode asks for TLS, but the server has none");
    const char *target = db_url_param(url, "target_session_attrs");
    bool read_only = false;
    rc = db_mysql_identify(my, &read_only);
    if (rc == 0 && !my->kills)
        rc = db_mysql_set_up(my);
    if (rc < 0 || my->kills || !target || strcmp(target, "read-write") != 0)
        return rc;
    if (read_only)
        return db_fail(db, -SKEIN_ECLOSED, "the server is read-only, and the URL wants read-write");
    return my->host_index + 1 < url->host_count ? check_ready(db) : 0;
}

/*
 * Tries to connect to the URL's current host. **Returns** the result of connect_host, or 1 if the
 * caller should try the next host.
 */
static int
try_host(struct mariadb *my, const struct db_url *url, int64_t timeout_s,
         struct skein_db_error *refusal)
{
    struct skein_db *db = &my->base;
    uint64_t deadline_ns = db->deadline_ns;
    size_t left_count = my->kills || !url->host_count ? 1 : url->host_count - my->host_index;
    db->deadline_ns = db_host_deadline(db, timeout_s, left_count);
    int rc = connect_host(my, url);
    if (rc < 0 && db->interruption)
        rc = db->interruption;
    db_keep_refusal(db, rc, refusal);
    if (left_count == 1 || !db_tries_next_host(rc))
        return rc;
    db_break(db);
    db_mysql_disconnect(my);
    db_leave(db, 0);
    db_resume(db, deadline_ns);
    db->broken = false;
    return 1;
}

int
db_mysql_connect(struct skein_db *db)
{
    struct mariadb *my = mariadb_of(db);
    struct db_url url;
    int64_t timeout_s = 0;
    struct skein_db_error refusal = {0};
    int rc = read_url(db, &url, &timeout_s);
    while (rc >= 0 && (rc = try_host(my, &url, timeout_s, &refusal)) > 0)
        my->host_index++;
    if (db_tries_next_host(rc) && refusal.code && !db->interruption) {
        db->error = refusal;
        rc = refusal.code;
    }
    db_url_deinit(&url);
    my->cancellable = rc == 0 && !my->kills;
    return rc;
}
