/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_ACCESS_H
#define KV_ACCESS_H

#include "base/wire.h"
#include "kv/server/access/login.h"
#include "kv/server/access/users.h"
#include "net/guard.h"
#include "net/tls/watch.h"
#include "skein/fiber.h"
#include "skein/tls.h"

/*
 * Who may use a node's client ports: the TLS context and the users, both read from files that are
 * checked for changes once a second (access.c), and the limits of a connection (conn_access.c).
 *
 * A client is unauthenticated until it has finished its TLS handshake and, if there
 * are users, authenticated. An unauthenticated client gets one small buffer, a limited time and a
 * limited number of errors, and gives up its place when the server is full.
 */

#define KV_UNAUTHENTICATED_COMMAND_BYTES_MAX 4095
#define KV_UNAUTHENTICATED_NS UINT64_C(60000000000)

/* All texts are borrowed, and NULL if not given. */
struct kv_access_options {
    const char *password, *password_file; /* of the user "default" */
    const char *users_file;
    const char *tls_certificate_file; /* there is a TLS port if this is set */
    const char *tls_key_file, *tls_client_ca_file, *tls_crl_file;
    struct skein_addr tls_listen;
    bool tls_only; /* there is no plaintext port */
    bool allow_tls12;
    bool is_open_node; /* it needs no password even if its cluster requires logins */
};

/* kv_access_options_need_credentials - whether these flags alone keep strangers out. */
static inline bool
kv_access_options_need_credentials(const struct kv_access_options *options)
{
    return options->password || options->password_file || options->users_file ||
           (options->tls_only && options->tls_client_ca_file);
}

struct kv_access {
    struct skein_tls *tls; /* NULL without a TLS port */
    bool has_passwords;    /* by its flags; if not, the cluster decides */
    struct kv_users users; /* that of --requirepass first; empty once the last is removed */
    struct net_guard unauthenticated_clients;
    uint32_t leaving_count; /* dropped to make room, and not yet closed */
    uint64_t auth_failure_count, denied_count, unauthenticated_drop_count, reload_failure_count;
    struct skein_tls_stats tls_stats; /* a copy for the metrics */

    struct kv_users seen_users; /* the files as last read, if they were not applied */
    bool has_seen_users;
    char password_failure[512], users_failure[512]; /* why that file is not in use, or "" */
    struct tls_watch tls_watch;
    /* The cluster's records as the connections were last reviewed by them (conn_login.c). */
    struct wire_writer records;
    uint64_t records_version, generation;
    struct kv_acl_log *log; /* NULL until the first refusal; freed with mem_free */
};

/* The limits of a connection that has not authenticated (conn_access.c). */
struct kv_conn_unauthenticated {
    struct net_guard_entry entry; /* in unauthenticated_clients */
    uint64_t until_ns;            /* 0: it has authenticated */
    uint32_t refusal_count;
    bool is_dropped; /* to make room for another client */
};

struct kv_conn;
struct kv_server;

/* kv_access_open - read the files of server->options.access, and start watching them in
 * server->scope. Suspends. **Returns** 0, or an error with a line in @out_why. Close it in either
 * case. */
int kv_access_open(struct kv_server *server, char out_why[512]) SKEIN_MUST_CHECK;
/* kv_access_close - after server->scope was joined. */
void kv_access_close(struct kv_server *server);
/* kv_access_describe_troubles - append what needs an operator to the string @text. */
void kv_access_describe_troubles(const struct kv_access *access, char *text, size_t capacity);
/* kv_access_guard_init - prepare the list of unauthenticated clients. */
void kv_access_guard_init(struct kv_server *server);

/* kv_conn_secure - run the TLS handshake, if the connection needs one. Suspends. */
int kv_conn_secure(struct kv_conn *conn) SKEIN_MUST_CHECK;
/* kv_conn_check_input - after the complete commands were handled: close a connection that sends TLS
 * to a plain port, or is an unauthenticated client beyond its limits. */
void kv_conn_check_input(struct kv_conn *conn);
/* kv_conn_end - close the connection, at once if it is idle, else after its current command. */
void kv_conn_end(struct kv_conn *conn);
/* kv_conn_kill - close the connection at once, even if it is blocked. */
void kv_conn_kill(struct kv_conn *conn);
/* kv_conn_count_refusal - close an unauthenticated client after too many. */
void kv_conn_count_refusal(struct kv_conn *conn);
/* kv_conn_track_unauthenticated, kv_conn_untrack_unauthenticated - calling either twice does
 * nothing. */
void kv_conn_track_unauthenticated(struct kv_conn *conn);
void kv_conn_untrack_unauthenticated(struct kv_conn *conn);

#endif
