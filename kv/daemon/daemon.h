/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_DAEMON_H
#define KV_DAEMON_H

#include "kv/admin/admin.h"
#include "kv/settings.h"
#include "node/node.h"

/* The store as the service of a node (node/node.h), for `skein serve` and for the simulator. */
struct kv_daemon {
    struct node node;
    struct kv_settings settings;
    void (*find_resources)(struct kv_node_options *options);
    struct kv_node *store;
    struct kv_admin admin;
    uint64_t process_bytes_max; /* the memory limit that find_resources has found */
};

/* kv_daemon_init - then fill `settings`, and run `node`. @find_resources completes
 * options->resources with what the machine has, before the store opens. */
void kv_daemon_init(struct kv_daemon *self,
                    void (*find_resources)(struct kv_node_options *options));

#endif
