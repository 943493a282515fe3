/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_GUARD_H
#define KV_GUARD_H

#include "kv/server/users.h"
#include "skein/admin.h"

/*
 * The cluster's roles on the RESP port. A connection that has authenticated with a token is judged
 * by that token's present role. On a node without passwords, the anonymous role limits the commands
 * that manage the cluster. Users with passwords keep their rights.
 *
 * kv/admin.c implements these functions, none of which suspends. They are pointers so that the
 * server links without a replica.
 */

struct kv_audit_record;
struct kv_conn;
struct kv_face;

struct kv_guard {
    /* Fills @out_user if @token is valid. */
    bool (*log_in)(struct kv_guard *guard, const struct kv_face *face, struct kv_arg token,
                   struct kv_user *out_user);
    /* The role of a token, or with 0 that of a client without credentials. */
    enum skein_role (*role)(const struct kv_face *face, uint64_t token_id);
    void (*audit)(struct kv_guard *guard, const char *actor, const char *operation,
                  struct bytes arguments, bool done);
    /* Replicates a data node's record. False if this node cannot. */
    bool (*audit_for)(struct kv_guard *guard, const struct kv_audit_record *record);
};

/* kv_guard_is_token - whether @password has the form of a token, and the server accepts tokens. */
bool kv_guard_is_token(const struct kv_face *face, struct kv_arg password);
/* kv_guard_permits - whether the role allows the command that was just parsed. */
bool kv_guard_permits(const struct kv_conn *conn, const struct kv_command *command);
/* kv_guard_deny - reply with the reason why it does not. */
void kv_guard_deny(struct kv_conn *conn, const struct kv_command *command);
struct kv_local;
/* kv_guard_run - run a local command, and audit it. */
void kv_guard_run(struct kv_local *local, const struct kv_command *command,
                  const struct kv_arg *argv, uint32_t argc);
/* kv_guard_audit - record the command if it manages the cluster. @reply: what it answered. */
void kv_guard_audit(const struct kv_conn *conn, const struct kv_arg *argv, uint32_t argc,
                    struct kv_arg reply);

#endif
