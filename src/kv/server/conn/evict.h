/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CONN_EVICT_H
#define KV_CONN_EVICT_H

#include "core/process/admission.h"
#include "kv/server/server.h"

struct kv_server;

/* kv_server_evict - evict keys if the last measurement calls for it (conn_evict.c). Suspends. */
void kv_server_evict(struct kv_server *server);
/* kv_server_admit - decide on a write that adds data and has no allowance. It measures, evicts, and
 * waits while a voter reclaims memory. ADMISSION_WAIT: the command's time has run out. Suspends. */
enum admission kv_server_admit(struct kv_server *server);
bool kv_server_is_evicting(const struct kv_server *server);

#define KV_REPLY_RECLAIMING \
    "BUSY a node is still freeing memory; the command was not applied, try again"

#endif
