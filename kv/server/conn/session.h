/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CONN_SESSION_H
#define KV_CONN_SESSION_H

#include "kv/server/conn.h"

/*
 * Sessions (conn_session.c; docs/design/replication.md):
 *
 *   SKEIN SESSION OPEN [milliseconds]           -> 16 hexadecimal digits
 *   SKEIN SESSION CLOSE <session>               -> OK
 *   SKEIN ONCE <session> <sequence> <command> [<arg> ...]   -> the command's reply, the same to
 *                                                  each copy
 */
bool kv_conn_is_session(const struct kv_arg *argv, uint32_t argc);
/* kv_conn_session - execute one of these commands, and append its reply. Suspends. */
void kv_conn_session(struct kv_conn *conn, const struct kv_arg *argv, uint32_t argc);

/* kv_session_is_refusal - whether this outcome of a write in a session means "not applied" but does
 * not come from the session's record. It then says nothing about earlier copies of the write. */
bool kv_session_is_refusal(int rc, struct bytes reply);

#endif
