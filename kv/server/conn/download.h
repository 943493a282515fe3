/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CONN_DOWNLOAD_H
#define KV_CONN_DOWNLOAD_H

#include "skein/error.h"

struct kv_arg;
struct kv_conn;

/* Copies of the whole store: SKEIN SNAPSHOT (conn_snapshot.c) and SYNC (conn_sync.c). */

/* The limit of concurrent downloads. Each holds a buffer and keeps an old state alive. */
#define KV_SERVER_SNAPSHOTS_MAX 4u

struct kv_downloads {
    uint32_t count; /* being sent */
};

/* What a client has asked for with REPLCONF. */
struct kv_conn_sync {
    bool takes_mark, file_only, functions_only;
};

/* SKEIN SNAPSHOT (conn_snapshot.c): the one command whose reply, a bulk string as long as the
 * state, is streamed. */
bool kv_conn_is_snapshot(const struct kv_arg *argv, uint32_t argc);
/* kv_conn_wants_stale_snapshot - whether the current command is SKEIN SNAPSHOT STALE. */
bool kv_conn_wants_stale_snapshot(const struct kv_conn *conn);
/* kv_conn_refuse_snapshot - reply that this node could not catch up, because of @rc. */
void kv_conn_refuse_snapshot(struct kv_conn *conn, int rc);
/* kv_conn_send_snapshot - everything this node has applied, as a checkpoint file, or an error
 * reply. Suspends. Negative: the connection is broken. */
int kv_conn_send_snapshot(struct kv_conn *conn) SKEIN_MUST_CHECK;

#endif
