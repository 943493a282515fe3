/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_LOGIN_H
#define KV_LOGIN_H

#include "kv/acl/account.h"
#include "net/identity/digest.h"

/*
 * Who a connection is, and what it may do (docs/design/store.md).
 *
 *   conn_login.c    a password, a token or a certificate proves an identity, which has rules
 *   conn_permit.c   the rules judge each command; refusals and some commands are recorded
 *   conn_witness.c  what a witness refuses to everybody
 */

enum kv_proof {
    KV_BY_NOTHING,  /* the client has yet to log in */
    KV_BY_DEFAULT,  /* anybody, because the user "default" needs no password */
    KV_BY_FILE,     /* a password of --requirepass or --users-file */
    KV_BY_PASSWORD, /* that of a user of ACL SETUSER */
    KV_BY_TOKEN,
    KV_BY_CERTIFICATE,
    KV_BY_API /* the management API, for an admin */
};

struct kv_login {
    enum kv_proof proof;
    char name[KV_USER_NAME_BYTES_MAX + 1];
    uint8_t password_digest[DIGEST_BYTES]; /* with KV_BY_FILE */
    uint64_t token_id;
    enum kv_preset preset;
    struct bytes rules;  /* only the connection on shard 0 owns them */
    uint64_t generation; /* of struct kv_access, when they were looked up */
    bool is_kept;        /* it has disabled its own user, or given "default" a password */
};

static inline struct kv_arg
kv_login_rules(const struct kv_login *login)
{
    return (struct kv_arg){login->rules.data, login->rules.count};
}

struct kv_conn;
struct kv_server;
struct kv_local;

/* ---- conn_login.c ---- */

/* kv_access_find - a user of the node's files, or else of the cluster. **Ownership**: bytes_unref
 * the account's record, also after false. */
bool kv_access_find(const struct kv_server *server, struct kv_arg name,
                    struct kv_account *out_account);
/* kv_access_check_password - false if it is wrong. **Ownership**: bytes_unref the login's rules. */
bool kv_access_check_password(const struct kv_server *server, struct kv_arg name,
                              struct kv_arg password, struct kv_login *out_login);
/* kv_access_is_open - whether a client needs no password. */
bool kv_access_is_open(const struct kv_server *server);
/* kv_access_is_unlimited - whether such a client also has all rights. */
bool kv_access_is_unlimited(const struct kv_server *server);
/* kv_access_lacks_password - whether the cluster requires logins, but "default" has no password
 * here, as on a test copy that was started without one. */
bool kv_access_lacks_password(const struct kv_server *server);
/* kv_login_depends_on_cluster - whether a change of the cluster's rules could remove its rights. */
bool kv_login_depends_on_cluster(const struct kv_login *login);
/* kv_login_role - of a user on the management ports. */
enum skein_role kv_login_role(const struct kv_login *login);

/* kv_access_is_fresh - whether the rules are new enough for the clients to get current data. */
bool kv_access_is_fresh(const struct kv_server *server);
/* kv_access_may_deliver - whether every client that waits for messages may get current ones. */
bool kv_access_may_deliver(const struct kv_server *server);
/* kv_access_await_settings - wait until the node knows the cluster's settings well enough to take a
 * write from its own users, who do not wait for the rules. **Returns** as root_access_await. */
int kv_access_await_settings(struct kv_server *server, uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* kv_conn_note_stale_read - call it before a command runs at the level STALE. Without fresh rules,
 * such a read can wait until its node has caught up, and so get data that is newer than the rules.
 * kv_conn_confirm_reads must then be called before its reply leaves or the identity changes. It
 * kills the connection if its rules have changed meanwhile, and suspends. */
void kv_conn_note_stale_read(struct kv_conn *conn);
void kv_conn_confirm_reads(struct kv_conn *conn);
/* kv_access_close_dependents - close the connections whose rights come from the cluster's rules. */
void kv_access_close_dependents(struct kv_server *server);
/* kv_access_follow - if the cluster's users or tokens have changed, apply that to every connection.
 * With @checks_tokens, also close those whose tokens have expired. */
void kv_access_follow(struct kv_server *server, bool checks_tokens);
/* kv_access_learn - the same after a short wait for the changes that other nodes have acknowledged.
 * Without a leader, the node goes by what it knows. Suspends. */
void kv_access_learn(struct kv_server *server);
/* kv_access_review - apply a change of the users to every connection. Returns how many it closed.
 */
uint32_t kv_access_review(struct kv_server *server);
/* kv_conn_follow_rules - for a connection that was migrated to another shard during a change. */
void kv_conn_follow_rules(struct kv_conn *conn);

/* kv_conn_log_out - give the connection the identity of a new one. */
void kv_conn_log_out(struct kv_conn *conn);
/* kv_conn_log_in - false, with the error replied, if @name or @password is wrong. A NULL @name
 * stands for "default". Suspends. */
bool kv_conn_log_in(struct kv_conn *conn, const struct kv_arg *name, struct kv_arg password);
/* kv_conn_log_in_for_api - give it the rules of @user, or if that is NULL or unknown an admin's. */
void kv_conn_log_in_for_api(struct kv_conn *conn, const char *user);

/* ---- conn_permit.c ---- */

/* kv_access_judge - judge a command, and then the action behind an alias or the write within a
 * SKEIN ONCE. @out_request is the one that was judged last. */
struct kv_verdict kv_access_judge(struct kv_arg rules, const struct kv_command *command,
                                  const struct kv_arg *argv, uint32_t argc,
                                  struct kv_request *out_request);
/* kv_conn_permit - the command just parsed as it may run, which for a read-only user turns EVAL
 * into EVAL_RO. False if it may not; then call kv_conn_deny, in the order of the replies. */
bool kv_conn_permit(struct kv_conn *conn, const struct kv_command **command);
void kv_conn_deny(struct kv_conn *conn, const struct kv_command *command);
/* kv_conn_must_settle - whether the node should catch up with the cluster's users before it judges
 * the command just parsed. kv_conn_settle does, and returns false after replying with an error. */
bool kv_conn_must_settle(const struct kv_conn *conn, const struct kv_command *command);
bool kv_conn_settle(struct kv_conn *conn, const struct kv_command *command);
/* kv_conn_await_rules - wait until a node that has started knows the cluster's users. It returns
 * false after replying with an error. */
bool kv_conn_await_rules(struct kv_conn *conn);
/* kv_conn_may_see_key, kv_conn_may_monitor - for what is pushed to a client. */
bool kv_conn_may_see_key(const struct kv_conn *conn, struct kv_arg key);
bool kv_conn_may_monitor(const struct kv_conn *conn);

/* kv_conn_run_local - run a local command, and audit it with its outcome if it is a change. */
void kv_conn_run_local(struct kv_local *local, const struct kv_command *command,
                       const struct kv_arg *argv, uint32_t argc);
/* kv_conn_audit_early - audit a flush or a download, which is about to begin. */
void kv_conn_audit_early(struct kv_conn *conn, const struct kv_command *command,
                         const struct kv_arg *argv, uint32_t argc);
/* kv_server_audit_script - audit a flush that a script calls. */
void kv_server_audit_script(struct kv_server *server, const struct kv_command *command);

/* ---- conn_witness.c ---- */

/* kv_conn_witness_lacks - NULL, or why this node, a witness, refuses the command just parsed, such
 * as "holds no data". */
const char *kv_conn_witness_lacks(const struct kv_conn *conn, const struct kv_command *command);

/* ---- acl_log.c ---- */

struct kv_refused {
    enum kv_refusal refusal; /* KV_ALLOWED: it was a login */
    struct kv_arg user, object;
    bool in_script;
};
/* kv_acl_log_add - note it for ACL LOG. */
void kv_acl_log_add(struct kv_conn *conn, const struct kv_refused *refused);
/* kv_acl_log_script - the same if @reply is the error of a script that was refused something. On
 * another shard than 0, it then suspends. */
void kv_acl_log_script(struct kv_conn *conn, struct bytes reply);
/* kv_local_acl_log - the subcommand. */
void kv_local_acl_log(struct kv_local *local, const struct kv_arg *argv, uint32_t argc);

#endif
