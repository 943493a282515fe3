/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_STATE_COMMANDS_H
#define ETCD_STATE_COMMANDS_H

#include "etcd/proto/kv.pb-c.h"
#include "etcd/state/access.h"

/*
 * The functions that execute commands; machine.c pairs them with their messages. Each one either
 * returns an error and has changed no row, or appends its response to context->out, if that is set.
 */

typedef enum etcd_error etcd_apply_fn(struct etcd_context *context, const void *message);

/* txn.c. A transaction that only reads may also run outside a command, and on a snapshot. */
etcd_apply_fn etcd_apply_put, etcd_apply_delete, etcd_apply_txn;
bool etcd_op_is_permitted(const struct etcd_context *context, const Etcdserverpb__RequestOp *op);

/* lease.c. A renewal's response is one varint for each lease: its TTL, or 0 if it is unknown. */
etcd_apply_fn etcd_apply_grant, etcd_apply_revoke, etcd_apply_renew;

/* upkeep.c */
etcd_apply_fn etcd_apply_adopt, etcd_apply_tick, etcd_apply_compact, etcd_apply_alarm,
    etcd_apply_import;

/* members.c */
etcd_apply_fn etcd_apply_publish;
etcd_apply_fn etcd_apply_raise_auth;

/* users.c. Passwords come only in `hashedPassword`, as bcrypt's own text. */
etcd_apply_fn etcd_apply_auth_enable, etcd_apply_auth_disable, etcd_apply_user_add,
    etcd_apply_user_delete, etcd_apply_user_password, etcd_apply_user_grant, etcd_apply_user_revoke,
    etcd_apply_role_add, etcd_apply_role_delete, etcd_apply_role_grant, etcd_apply_role_revoke;

/* etcd_put_alarm - append an alarm to an AlarmResponse, unless @out is NULL. */
void etcd_put_alarm(struct etcd_buffer *out, int64_t member, int64_t type);

#endif
