/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ADMIN_ACCESS_H
#define ADMIN_ACCESS_H

#include "replica/control.h"
#include "skein/admin.h"

/*
 * Looks up the roles of clients, according to this node's copy of the registry. Nothing here
 * suspends or needs JSON, so the RESP port enforces roles in every build.
 *
 *   "anonymous"      the highest role of a client without credentials
 *   "logins"         u8 enum access_logins: whether every client needs credentials
 *   "key/" KEY       a grant to a public key
 *   "token/" ID      an operator's token
 *   "app/" ID        an application's token (skein/token.h), which has scopes and no role
 *   "user/" NAME     a user of the store: u8 version | u8 role | u8 flags | the store's part
 *
 * The role of the user "token:NAME" or "key:NAME" replaces that of the tokens or grants of this
 * name, and the user "default" limits the anonymous role.
 *
 * A token is "skein1.ID.ROLE.EXPIRY.SIGNATURE". It is signed with a key of its own, whose secret
 * half is then erased, so neither the replicated state nor a backup can produce it. An
 * application's token has "app" in place of the role. Only access_token_find looks those up, so
 * they select no user, and earlier releases do not know them.
 */

#define ACCESS_ID_TEXT_BYTES 17
#define ACCESS_NAME_BYTES 96
#define ACCESS_SCOPES_BYTES 256
#define ACCESS_TOKEN_TEXT_BYTES 192
#define ACCESS_TOKEN_PREFIX "skein1."
#define ACCESS_RECORD_NAME_BYTES (REGISTRY_NAME_BYTES_MAX + 1)

#define ACCESS_ANONYMOUS "anonymous"
#define ACCESS_LOGINS "logins"
#define ACCESS_KEYS "key/"
#define ACCESS_TOKENS "token/"
#define ACCESS_APP_TOKENS REGISTRY_APP
#define ACCESS_USERS "user/"

#define ACCESS_OF_TOKEN "token:"
#define ACCESS_OF_KEY "key:"
#define ACCESS_OF_CERTIFICATE "cert:"
#define ACCESS_DEFAULT_USER "default"
#define ACCESS_USER_VERSION 1
#define ACCESS_USER_ON 1u
#define ACCESS_USER_NOPASS 2u

/* The value of an "anonymous", "key/", "token/" or "app/" record. Fields that a record does not
 * need are zero. */
struct access_record {
    enum skein_role role;
    uint64_t id, created_s, expiry_s;
    struct skein_public_key key; /* the key that has the grant, or that verifies the token */
    char name[ACCESS_NAME_BYTES];
    bool is_app;
    char scopes[ACCESS_SCOPES_BYTES]; /* separated by commas */
};

void access_record_encode(struct wire_writer *out, const struct access_record *record);
bool access_record_decode(struct bytes value, struct access_record *out_record);
/* access_record_name - write @prefix and then @text in lower case to @out. Returns @out. */
const char *access_record_name(const char *prefix, const char *text,
                               char out[ACCESS_RECORD_NAME_BYTES]);

/* access_role_find - **Returns** the role with that name, or -1. */
int access_role_find(const char *name);

/*
 * access_token_make - generate a random id and key for @record, and write its token to @out_token.
 * **Returns** as skein_key_generate.
 */
int access_token_make(struct access_record *record,
                      char out_token[ACCESS_TOKEN_TEXT_BYTES]) SKEIN_MUST_CHECK;

/* The records that a node checks access against: a member's registry, or a copy (root.h). */
struct access_view {
    struct table *registry; /* if NULL, tokens and keys have no role */
    uint64_t now_ms;        /* the cluster's time (replica/cluster_time.h) */
    bool ignores_logins;    /* the node's own flags decide whether its clients need credentials */
};

/* The values are stored. */
enum access_logins {
    ACCESS_LOGINS_UNDECIDED, /* no record; logins become required once all voters have a password */
    ACCESS_LOGINS_REQUIRED,
    ACCESS_LOGINS_WAIVED /* by an admin, who may now remove the voters' passwords */
};
enum access_logins access_logins(struct access_view view);
/* access_requires_login - whether the cluster makes this node refuse clients without credentials.
 */
bool access_requires_login(struct access_view view);
/* access_has_rules - whether any record of the kinds above exists. */
bool access_has_rules(struct access_view view);

/* Which record a token's text claims to have. */
struct access_claim {
    uint64_t id;
    bool is_app;
};

/* The steps of a check. access_token_parse returns false if @token is malformed. access_token_find
 * returns as access_token_check, and sets @out_role to the role that the token has now. */
bool access_token_parse(const char *token, size_t count, struct access_claim *out_claim);
int access_token_find(struct access_view view, struct access_claim claim,
                      struct access_record *out_record, enum skein_role *out_role) SKEIN_MUST_CHECK;
bool access_token_is_genuine(const struct access_record *record, const char *token, size_t count);

/* access_token_check - check an operator's token. **Returns** 0; -SKEIN_EINVALID if it is malformed
 * or forged; -SKEIN_ENOTFOUND if it is unknown or revoked; -SKEIN_ETIMEDOUT if it has expired;
 * -SKEIN_EAGAIN while the node has no registry. */
int access_token_check(struct access_view view, const char *token, size_t count,
                       struct access_record *out_record) SKEIN_MUST_CHECK;

/*
 * These return the current role of a token that was checked before, or of a key. A key without a
 * grant has the role @ungranted.
 */
enum skein_role access_token_role(struct access_view view, uint64_t id);
enum skein_role access_key_role(struct access_view view, const struct skein_public_key *key,
                                enum skein_role ungranted);
/* access_token_has_user - whether the token has a user "token:NAME", whose rules then replace the
 * token's role. */
bool access_token_has_user(struct access_view view, uint64_t id);
/*
 * access_user_of - write the name of the user whose rules would apply to the token, or to @key if
 * there is no token. That user need not exist.
 */
void access_user_of(struct access_view view, uint64_t token_id, const struct skein_public_key *key,
                    char out_user[2 * ACCESS_NAME_BYTES]);
/*
 * access_role_without_user - return the highest role among the valid tokens and grants that belong
 * to @user, such as "token:ci", or no role if there are none. The view must have a registry.
 */
enum skein_role access_role_without_user(struct access_view view, struct bytes user);
/* access_key_is_limited - whether @key has a grant that allows less than an admin may do. */
bool access_key_is_limited(struct access_view view, const struct skein_public_key *key);
/*
 * access_limits_anybody - whether any rules can apply to a client that does not log in. These are
 * the rules of the user "default", or of the user that the client's certificate names.
 */
bool access_limits_anybody(struct access_view view);
/* access_anonymous_role - get the role of a client without credentials, as limited by the user
 * "default". **Returns** false while the node has no registry. */
bool access_anonymous_role(struct access_view view, enum skein_role *out_role);
/*
 * access_view_anonymous_role - like access_anonymous_role, but without the limits of the user
 * "default".
 */
enum skein_role access_view_anonymous_role(struct access_view view);

/* Failed logins after which a connection is closed, on any port. */
#define ACCESS_FAILED_LOGINS_MAX 32

/*
 * These write the audit lines of the log (module `audit`), which have the same format for every
 * port and kind of node. @path is "resp", "http" or "quic". @result is "done", or the reason why
 * the request failed.
 */
struct skein_addr;
void access_log_failed_login(const char *path, const struct skein_addr *client);
void access_log_change(const char *path, const char *result, const char *message);

#endif
