/* SPDX-License-Identifier: Apache-2.0 */
/*
 * TLS for MySQL and MariaDB. Connector/C 3.3 verifies what it is asked to. From 3.4 it skips the
 * name on a loopback address, and the authority unless one is named, so there Skein names one and
 * replaces the check. The check runs before the password is used.
 */
#include <dlfcn.h>
#include <pthread.h>
#include <stdlib.h>

#include "db/mysql/internal.h"
#include "net/authorities.h"

/* It needs mysql.h first. */
#include <ma_pvio.h>

/* MARIADB_OPT_TLS_VERIFICATION_CALLBACK; a build with older headers may run with 3.4. */
#define OPTION_VERIFICATION_CALLBACK 7031
#define USER_DATA_KEY ((void *)(uintptr_t) "skein")

/* The beginning of MARIADB_TLS, whose header does not compile outside the library. */
struct library_tls {
    void *data;
    MARIADB_PVIO *pvio;
    void *ssl;
};

/* Of the OpenSSL that the library has loaded. */
struct openssl {
    long (*verify_result)(const void *ssl);
    void *(*peer_certificate)(const void *ssl);
    int (*check_host)(void *cert, const char *name, size_t bytes, unsigned flags, char **out_name);
    int (*check_ip)(void *cert, const char *address, unsigned flags);
};

static bool
find_openssl(struct openssl *out)
{
    const char *library = NULL;
    mariadb_get_infov(NULL, MARIADB_TLS_LIBRARY, (void *)&library);
    *(void **)&out->verify_result = dlsym(RTLD_DEFAULT, "SSL_get_verify_result");
    *(void **)&out->peer_certificate = dlsym(RTLD_DEFAULT, "SSL_get0_peer_certificate");
    *(void **)&out->check_host = dlsym(RTLD_DEFAULT, "X509_check_host");
    *(void **)&out->check_ip = dlsym(RTLD_DEFAULT, "X509_check_ip_asc");
    return library && strncmp(library, "OpenSSL", 7) == 0 && out->verify_result &&
           out->peer_certificate && out->check_host && out->check_ip;
}

static void (*clear_errors)(void);

static void
find_clear_errors(void)
{
    *(void **)&clear_errors = dlsym(RTLD_DEFAULT, "ERR_clear_error");
}

/* OpenSSL has one queue of errors for each thread, and the library never empties it. The error of a
 * lost connection would make the thread's other connections take a wait for a failure. */
void
db_mysql_clear_tls_errors(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, find_clear_errors);
    if (clear_errors)
        clear_errors();
}

static const char *
find_fault(const void *ssl, const char *host)
{
    struct openssl openssl;
    if (!find_openssl(&openssl))
        return "this Connector/C cannot verify a certificate; use one that is built with OpenSSL 3";
    void *cert = openssl.peer_certificate(ssl);
    if (!cert || openssl.verify_result(ssl) != 0)
        return "the server's certificate has expired or is not from a trusted authority; name its "
               "authority with sslrootcert";
    if (openssl.check_host(cert, host, strlen(host), 0, NULL) != 1 &&
        openssl.check_ip(cert, host, 0) != 1)
        return "the server's certificate is not for the host that the URL names";
    return NULL;
}

/* **Returns** 0 to accept the server. */
static int
verify(struct library_tls *tls, unsigned flags)
{
    MYSQL *conn = tls->pvio->mysql;
    struct mariadb *my = NULL;
    mysql_get_optionv(conn, MARIADB_OPT_USERDATA, USER_DATA_KEY, (void *)&my);
    my->refusal = find_fault(tls->ssl, conn->host ? conn->host : "localhost");
    return my->refusal != NULL;
}

static void
use_system_authorities(MYSQL *conn)
{
    const char *file = getenv("SSL_CERT_FILE"), *directory = getenv("SSL_CERT_DIR");
    if (!file || !*file)
        file = net_authorities_file();
    if (file)
        mysql_options(conn, MYSQL_OPT_SSL_CA, file);
    mysql_options(conn, MYSQL_OPT_SSL_CAPATH,
                  directory && *directory ? directory : "/etc/ssl/certs");
}

/* With another TLS library than OpenSSL, the library's own check stays where it is complete. */
static void
insist_on_verification(struct mariadb *my, const char *host, bool has_authority)
{
    struct openssl openssl;
    void *own_check = NULL;
    bool is_local = !host || strcmp(host, "127.0.0.1") == 0 || strcmp(host, "::1") == 0 ||
                    strcmp(host, "localhost") == 0;
    if (find_openssl(&openssl) || is_local)
        own_check = (void *)verify;
    mysql_optionsv(my->conn, MARIADB_OPT_USERDATA, USER_DATA_KEY, my);
    mysql_optionsv(my->conn, (enum mysql_option)OPTION_VERIFICATION_CALLBACK, own_check);
    if (!has_authority)
        use_system_authorities(my->conn);
}

int
db_mysql_set_tls(struct mariadb *my, const struct db_url *url, const char *host)
{
    const char *mode = db_url_param(url, "sslmode"), *ca = db_url_param(url, "sslrootcert");
    const char *cert = db_url_param(url, "sslcert"), *key = db_url_param(url, "sslkey");
    my->verifies_by_default = !mode && host && !db_url_is_loopback(host);
    if (!mode)
        mode = ca || cert || key || my->verifies_by_default ? "verify-full" : "prefer";
    const my_bool yes = 1, verifies = strcmp(mode, "verify-full") == 0 ? 1 : 0;
    bool prefers = strcmp(mode, "prefer") == 0;
    my->requires_tls = verifies || strcmp(mode, "require") == 0;
    my->tls = my->requires_tls || (prefers && host); /* a Unix socket is private anyway */
    if (!my->requires_tls && !prefers && strcmp(mode, "disable") != 0)
        return db_fail(&my->base, -SKEIN_EINVALID,
                       "sslmode must be disable, prefer, require or verify-full");
    if (ca && !verifies)
        return db_fail(&my->base, -SKEIN_EINVALID, "sslrootcert needs sslmode=verify-full");
    mysql_options(my->conn, MYSQL_OPT_SSL_VERIFY_SERVER_CERT, &verifies);
    if (my->tls) {
        mysql_ssl_set(my->conn, key, cert, ca, NULL, NULL);
        mysql_options(my->conn, MYSQL_OPT_SSL_ENFORCE, &yes);
    }
    if (verifies)
        insist_on_verification(my, host, ca != NULL);
    return 0;
}
