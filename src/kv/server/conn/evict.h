/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CONN_EVICT_H
#define KV_CONN_EVICT_H

#include "kv/server/server.h"

struct kv_server;

/* kv_server_evict - evict keys if the last measurement calls for it (conn_evict.c). Suspends. */
void kv_server_evict(struct kv_server *server);
bool kv_server_is_evicting(const struct kv_server *server);

#endif
