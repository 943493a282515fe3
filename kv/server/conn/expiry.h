/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CONN_EXPIRY_H
#define KV_CONN_EXPIRY_H

#include "kv/server/conn.h"

/* A server's refusal of expiries that only log time has passed (kv/command/expiry.h). */

/* kv_conn_doubts_expiry - whether the command may have to be refused. The caller then submits what
 * came before it, and calls kv_conn_refuse_expiry. */
bool kv_conn_doubts_expiry(struct kv_conn *conn, const struct kv_command *command,
                           const struct kv_arg *argv, uint32_t argc);
/* kv_conn_refuse_expiry - if the command must be refused, reply so and return true. Suspends. */
bool kv_conn_refuse_expiry(struct kv_conn *conn, const struct kv_command *command,
                           const struct kv_arg *argv, uint32_t argc);

#endif
