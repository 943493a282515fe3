/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CONN_LOAD_H
#define KV_CONN_LOAD_H

#include <stdbool.h>

struct kv_server;

/* kv_server_lacks_idle_core - whether the process's cores have lately been idle for less than the
 * time of one core (conn_migrate.c). False if that is unknown, and always on a worker. */
bool kv_server_lacks_idle_core(struct kv_server *server);

#endif
