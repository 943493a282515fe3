/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_CLIENT_NODES_H
#define APP_CLIENT_NODES_H

#include <errno.h>
#include <stdbool.h>
#include <stdint.h>

#include "app/flags.h"
#include "db/redis/client.h"
#include "kv/server/access/users.h"
#include "replica/membership/relays.h"
#include "skein/dns.h"
#include "skein/key.h"

/*
 * The nodes a command talks to, and what INFO says about one of them.
 */

#define NODES_MAX 16

/* The flags of NODES_ACCESS_ROWS. A text is NULL if it was not given. */
struct nodes_access {
    const char *user, *password, *password_file;
    const char *tls_ca_file, *tls_certificate_file, *tls_key_file, *tls_name;
    bool tls;
    const char *context;
    const char *token, *token_file, *client_key_file; /* NODES_API_ROWS */
    struct replica_relays relays;                     /* likewise */
};

/* How --connect says to reach the nodes. The last two lead to the management API. */
enum nodes_path { NODES_RESP, NODES_HTTP, NODES_QUIC };

/* What a command does to the cluster. It decides what happens if the nodes belong to another
 * cluster than the folder has recorded. */
enum nodes_use {
    NODES_LOOKS,   /* the command warns */
    NODES_CHANGES, /* the command stops */
    NODES_REBUILDS /* the command inspects the machines, and decides itself */
};

struct nodes {
    struct skein_addr list[NODES_MAX];
    uint32_t count;
    char hosts[NODES_MAX][SKEIN_DNS_NAME_BYTES]; /* as typed: what a certificate must cover */
    bool unresolved[NODES_MAX];                  /* only the port is known before nodes_run */
    char url_user[KV_USER_NAME_BYTES_MAX + 1], url_password[KV_PASSWORD_BYTES_MAX + 1];
    bool url_tls;
    enum nodes_path path;
    struct skein_public_key keys[NODES_MAX]; /* with NODES_QUIC */
    struct nodes_access access;
    enum nodes_use use;
    bool is_default; /* nobody has given --connect */
    /* nodes_use_context sets these. */
    bool has_sought_context;
    const struct folder *folder; /* the administrator's, if it applies */
    bool asks_members;           /* both the list and the login are the folder's */
};

/* nodes_parse - "127.0.0.1:7001,db-2:7002" or "rediss://user:password@db-1:7443,db-2:7443", into a
 * struct nodes. Scheme, user and password apply to the whole list. The schemes http, https
 * and quic ("quic://KEY@db-1:7101,KEY@db-2:7101") choose the management API. A node that is given
 * by its key alone gets the port 0, and an address that only tells it from the others. */
flags_parse_fn nodes_parse;
flags_parse_fn nodes_parse_relay;

/* The row every client command has. */
#define NODES_DEFAULT "127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003"

/* The row of --connect, for the member `nodes` of the struct @type. */
/* clang-format off */
#define NODES_CONNECT_ROW(type, help) \
    {"connect", "LIST", NODES_DEFAULT, help, nodes_parse, FLAGS_FIELD(type, nodes)}
/* clang-format on */

/* The rows for TLS and passwords, of a command whose options @type has a member `nodes`. The
 * variables of --tls-cert and --tls-key differ from those of `skein serve`. */
/* clang-format off */
#define NODES_ACCESS_TEXT(type, name, value, member, help, ...) \
    {name, value, NULL, help, flags_parse_text, FLAGS_FIELD(type, nodes.access.member), __VA_ARGS__}
#define NODES_ACCESS_ROWS(type) \
    NODES_ACCESS_TEXT(type, "context", "DIR", context,                                             \
        "Take the nodes, the certificate authority and the password from this folder of skein "    \
        "setup. The default is the current directory, if it is one.", 0),                          \
    NODES_ACCESS_TEXT(type, "user", "NAME", user, "Authenticate as this user instead of " \
        "\"default\".", 1, KV_USER_NAME_BYTES_MAX), \
    NODES_ACCESS_TEXT(type, "password", "PASSWORD", password, "Authenticate with this password. " \
        "Other local users can see command lines.", 1, KV_PASSWORD_BYTES_MAX, .secret = true), \
    NODES_ACCESS_TEXT(type, "password-file", "FILE", password_file, \
        "Authenticate with the password in this file.", 0), \
    {"tls", NULL, NULL, "Use TLS. The other --tls flags and rediss:// in --connect imply this.", \
        flags_parse_switch, FLAGS_FIELD(type, nodes.access.tls)}, \
    NODES_ACCESS_TEXT(type, "tls-ca", "FILE", tls_ca_file, \
        "Trust these certificate authorities instead of the system's.", 0), \
    NODES_ACCESS_TEXT(type, "tls-name", "NAME", tls_name, \
        "The name that the nodes' certificates must cover, instead of the host in --connect.", 0), \
    NODES_ACCESS_TEXT(type, "tls-cert", "FILE", tls_certificate_file, \
        "Present this client certificate.", .env = "client-tls-cert"), \
    NODES_ACCESS_TEXT(type, "tls-key", "FILE", tls_key_file, \
        "The private key of --tls-cert.", .env = "client-tls-key")
/* The further rows of a command that can use the management API. */
#define NODES_API_ROWS(type) \
    NODES_ACCESS_TEXT(type, "token", "TOKEN", token, "Authenticate with this token. Other local " \
        "users can see command lines.", 1, KV_PASSWORD_BYTES_MAX, .secret = true), \
    NODES_ACCESS_TEXT(type, "token-file", "FILE", token_file, \
        "Authenticate with the token in this file.", 0), \
    NODES_ACCESS_TEXT(type, "client-key", "FILE", client_key_file, \
        "With quic:// in --connect, authenticate with this private key.", 0), \
    {"relay", "KEY@HOST:PORT", NULL, "With quic:// in --connect, also reach the nodes through " \
        "this relay, so that quic://KEY needs no address. It may be repeated.", \
        nodes_parse_relay, FLAGS_FIELD(type, nodes.access.relays), .repeats = true}
/* clang-format on */

/*
 * nodes_use_context - fill in what flags and variables have left open from the administrator's
 * folder, if there is one. nodes_run does so, unless the command has needed the folder earlier.
 * **Returns** 0, or the exit status after printing why.
 */
int nodes_use_context(const char *command, struct nodes *nodes) SKEIN_MUST_CHECK;
/* nodes_ask_members - add the members that the folder does not list, and compare the cluster with
 * the folder's record. **Returns** false, after printing why, if the command must stop. Suspends.
 */
bool nodes_ask_members(struct nodes *nodes);

/*
 * nodes_run - like world_run, after resolving the names of @nodes and reading its password and TLS
 * files. Until it returns, the functions below connect with them. When a node and we do not accept
 * each other, they print why, once, and return -EACCES.
 */
int nodes_run(const char *command, struct nodes *nodes, int (*main_fn)(void *arg), void *arg);
/* nodes_switch - inside nodes_run, use @nodes and their login from now on. **Returns** 0, or a
 * negative code after printing why. Suspends. */
int nodes_switch(struct nodes *nodes) SKEIN_MUST_CHECK;
/*
 * nodes_visit - like nodes_run for one step of a command that has a shard already, and may run for
 * years or without a cluster. Each visit resolves the names and reads the credentials again, unless
 * it overlaps another, or is inside nodes_run.
 * @out_complaint: gets what the functions below would print, or ""; NULL: they print it.
 * **Returns** as @visit, or -EACCES without calling it.
 */
#define NODES_COMPLAINT_BYTES 1024
int nodes_visit(const char *command, const struct nodes *nodes, int (*visit)(void *arg), void *arg,
                char out_complaint[NODES_COMPLAINT_BYTES]);
/* nodes_in_use - the nodes of the current run or visit, with their names resolved. */
struct nodes *nodes_in_use(void);
/* nodes_secret - the password or the token with which the command logs in, or "". */
const char *nodes_secret(void);
/* nodes_extend - append the addresses in @list that are new, as far as there is room. Suspends. */
void nodes_extend(struct nodes *nodes, const char *list);
/* The error of connecting to a witness with credentials that only the other nodes can check. */
#define NODES_EWITNESS (-ENOKEY)
/* The error of a node that is loading its data. It has executed nothing. */
#define NODES_ELOADING (-EINPROGRESS)
/* nodes_error_text - skein_error_text, which also knows these; the second with the last progress.
 */
const char *nodes_error_text(int rc);
/* nodes_denied - whether that has happened. Trying again is then useless. */
bool nodes_denied(void);
/* nodes_tolerate_denials - from now on, a node that refuses us only counts as down. */
void nodes_tolerate_denials(void);
/* nodes_name - for a person: "db1:7001", which --connect takes and the certificate covers. */
struct nodes_name {
    char text[SKEIN_DNS_NAME_BYTES + 8];
};
struct nodes_name nodes_name(const struct skein_addr *addr);
/* nodes_deny - report such a refusal. @addr may be NULL. **Returns** -EACCES. */
int nodes_deny(const struct skein_addr *addr, const char *why);
/* nodes_refuse_path - the same, for a command that needs RESP but was given another path. */
int nodes_refuse_path(void);
/* nodes_prepare - run the handshake and authenticate on a new connection (kv_caller_prepare_fn). */
int nodes_prepare(struct skein_stream **stream, const struct skein_addr *addr,
                  uint64_t deadline_ns) SKEIN_MUST_CHECK;
int nodes_open_stream(struct skein_stream **out_stream, const struct skein_addr *addr,
                      uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* nodes_call - one command on a connection of its own. **Returns** as kv_client_call. */
int nodes_call(const struct skein_addr *addr, uint32_t argc, const char *const *argv,
               struct kv_reply *out_reply, uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* nodes_check_reply - -EACCES if @reply asks for a password or for TLS, NODES_ELOADING, or 0. @addr
 * may be NULL.
 */
int nodes_check_reply(const struct skein_addr *addr, const struct kv_reply *reply) SKEIN_MUST_CHECK;

/* nodes_error_may_pass - whether another attempt, perhaps at another node, may avoid @error. */
bool nodes_error_may_pass(struct bytes error);

/*
 * nodes_info - ask the node at @addr for INFO's sections stats and skein. @out_text: **Ownership**:
 * bytes_unref.
 * **Returns** 0, -SKEIN_EPROTO (no text came), else as kv_client_call.
 */
int nodes_info(const struct skein_addr *addr, struct bytes *out_text,
               uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* nodes_probe_info - the same with the section server, for a node that may refuse us. It reports no
 * refusal, and asks a witness that cannot check our password without one. */
int nodes_probe_info(const struct skein_addr *addr, struct bytes *out_text,
                     uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* One "key:value" line of an INFO text, as a view into it. */
struct nodes_line {
    const char *key, *value;
    size_t key_bytes, value_bytes;
};
/* nodes_next - the line at @at, which moves on; false at the end. Headings are skipped. @section:
 * the heading's name in lower case to stay in; NULL: all. Start with *@at = 0. */
bool nodes_next(struct bytes text, const char *section, size_t *at, struct nodes_line *out_line);
/* nodes_text - the value of @key, cut to fit @out; "" when it is not there. Returns @out. */
const char *nodes_text(struct bytes text, const char *key, char *out, size_t out_bytes);
/* nodes_number - the value of @key; 0 when it is not there. */
uint64_t nodes_number(struct bytes text, const char *key);

#endif
