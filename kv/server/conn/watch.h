/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CONN_WATCH_H
#define KV_CONN_WATCH_H

#include "kv/server/conn.h"

/* WATCH. conn_watch.c explains digests and guards. */

/* kv_conn_watch - execute WATCH, and append its reply. Suspends. */
void kv_conn_watch(struct kv_conn *conn, const struct kv_arg *argv, uint32_t argc);
void kv_conn_unwatch(struct kv_conn *conn);
/* kv_conn_watched_slots - a range that covers the watched keys; empty if there are none. */
struct kv_slots kv_conn_watched_slots(const struct kv_conn *conn);
/* kv_conn_needs_guard - whether a batch other than EXEC's must check the watched keys in @slots. */
bool kv_conn_needs_guard(const struct kv_conn *conn, struct kv_slots slots);

/* The next five functions require that a key is watched. */

/* kv_conn_assume_changed - make the next EXEC fail, for example because a guard did not run. */
void kv_conn_assume_changed(struct kv_conn *conn);
/* kv_conn_guard - add a guard for the watched keys in @slots to @batch. @mode is KV_GUARD_STOP for
 * EXEC, and KV_GUARD_LOOK for a guard that only reports. */
void kv_conn_guard(const struct kv_conn *conn, struct wire_writer *batch, struct kv_slots slots,
                   uint8_t mode);
/* kv_conn_take_guard - remove the result of a guard from the start of @reply, and record it. */
void kv_conn_take_guard(struct kv_conn *conn, struct bytes *reply);
/* kv_conn_unguard - the same for a batch with a guard at each end. */
void kv_conn_unguard(struct kv_conn *conn, struct bytes *reply);
/* kv_conn_exec_stopped - if a watched key has changed, answer EXEC with null and return true.
 * @reply is NULL before EXEC is submitted, and afterwards goes through kv_conn_take_guard. */
bool kv_conn_exec_stopped(struct kv_conn *conn, struct bytes *reply);

/* kv_conn_watch_bytes - the watched keys' part of the server's query_bytes. */
size_t kv_conn_watch_bytes(const struct kv_conn *conn);

#endif
