/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DB_URL_H
#define DB_URL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* scheme://user:password@host:port,host:port/path?name=value&name=value, percent-decoded. */

#define DB_URL_HOSTS_MAX 32
#define DB_URL_PARAMS_MAX 16

struct db_url {
    char *text;                  /* owns all the strings */
    const char *scheme;          /* in lower case */
    const char *user, *password; /* NULL: absent */
    const char *path;            /* without its first slash; never NULL */
    struct {
        const char *name; /* an IPv6 address has no brackets */
        uint16_t port;    /* 0: absent */
    } hosts[DB_URL_HOSTS_MAX];
    size_t host_count;
    struct {
        const char *name, *value;
    } params[DB_URL_PARAMS_MAX];
    size_t param_count;
};

/* db_url_trim - copy @text without a byte order mark and surrounding white space, which a URL from
 * a file often has. Free the result with mem_free. */
char *db_url_trim(const char *text);

/* db_url_parse - **Returns** NULL, or a static message that quotes nothing, since the URL may hold
 * a password. Call db_url_deinit in either case. */
const char *db_url_parse(struct db_url *out_url, const char *text);
void db_url_deinit(struct db_url *url);

/* db_url_param - the value of the parameter @name, or NULL. */
const char *db_url_param(const struct db_url *url, const char *name);
/* db_url_unknown_param - the first parameter that is not in the NULL-terminated @known, or NULL. */
const char *db_url_unknown_param(const struct db_url *url, const char *const *known);

/* db_url_is_loopback - whether @host is "localhost" or a loopback address. Other names do not count
 * whatever they resolve to, because the answer of a name server can be forged. */
bool db_url_is_loopback(const char *host);

/* Follows the cause of a refusal in a message, if no sslmode was chosen. */
#define DB_URL_TLS_ADVICE                                                                        \
    "by default a server beyond loopback must have TLS and a trusted certificate for its name, " \
    "so "                                                                                        \
    "name its authority with sslrootcert=FILE in the URL, or add sslmode=prefer to accept any "  \
    "server"

#endif
