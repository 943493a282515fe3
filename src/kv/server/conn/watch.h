/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CONN_WATCH_H
#define KV_CONN_WATCH_H

#include "kv/server/conn.h"

/*
 * WATCH (conn_watch.c). The digest of each key is kept, and EXEC's entry begins with a guard: the
 * commands behind it are carried out when every key is as it was. So that a client has not seen a
 * value come and go in between, each of its batches is guarded, too, at both ends, for the
 * keys of its partition.
 *
 * kv_conn_watch - one reply into the buffer. Suspends.
 */
void kv_conn_watch(struct kv_conn *conn, const struct kv_arg *argv, uint32_t argc);
void kv_conn_unwatch(struct kv_conn *conn);
/* kv_conn_watched_slots - none if no key is watched. */
struct kv_slots kv_conn_watched_slots(const struct kv_conn *conn);
bool kv_conn_watches(const struct kv_conn *conn, const struct kv_part *part);
/* kv_conn_assume_changed - a batch ran without its guards, so the next EXEC must fail. */
void kv_conn_assume_changed(struct kv_conn *conn);
/* kv_conn_guard - add a guard for the keys in @slots to @batch; @mode: kv/machine/exec.h.
 * kv_conn_unguard - take the answers of the two guards round a batch out of its reply. Both:
 * kv_conn_watches. */
void kv_conn_guard(const struct kv_conn *conn, struct wire_writer *batch, struct kv_slots slots,
                   uint8_t mode);
void kv_conn_unguard(struct kv_conn *conn, struct bytes *reply);
/* kv_conn_take_guard - the same for a batch with one guard, at its start. */
void kv_conn_take_guard(struct kv_conn *conn, struct bytes *reply);
/* kv_conn_exec_stopped - has a watched key changed? Then EXEC has been answered. @reply: of its
 * batch, whose first answer is taken out; NULL: before it is submitted. */
bool kv_conn_exec_stopped(struct kv_conn *conn, struct bytes *reply);

/* kv_conn_watch_bytes - the watched keys' part of the server's query_bytes. */
size_t kv_conn_watch_bytes(const struct kv_conn *conn);

#endif
