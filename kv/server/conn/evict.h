/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CONN_EVICT_H
#define KV_CONN_EVICT_H

#include "core/process/admission.h"
#include "kv/server/server.h"
#include "kv/server/write_target.h"

struct kv_conn;
struct kv_server;

/* kv_server_evict - evict keys if the last measurement calls for it (conn_evict.c). Suspends. */
void kv_server_evict(struct kv_server *server);
/* kv_server_admit - decide on a write that adds data and has no allowance. It measures, evicts, and
 * waits while a voter reclaims memory. ADMISSION_WAIT: the command's time has run out. Suspends. */
enum admission kv_server_admit(struct kv_server *server, const struct kv_write_target *target);
bool kv_server_is_evicting(const struct kv_server *server);

/* kv_server_keep_room - a large write wants @bytes of room on every voter, and needs @bytes_min. A
 * cache keeps that much free for a while. Without @bytes_min it suspends while eviction helps. */
void kv_server_keep_room(struct kv_server *server, uint64_t bytes_min, uint64_t bytes);
/* kv_server_kept_room_bytes - what that takes from the cache's capacity now. */
uint64_t kv_server_kept_room_bytes(const struct kv_server *server);
/* kv_conn_keep_room - kv_server_keep_room for a request of this size (conn_shortage.c). */
void kv_conn_keep_room(struct kv_conn *conn, const struct kv_write_target *target, uint64_t bytes,
                       uint32_t command_count);

#define KV_REPLY_RECLAIMING \
    "BUSY a node is still freeing memory; the command was not applied, try again"

#endif
