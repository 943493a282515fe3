/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_ADMIN_H
#define KV_ADMIN_H

#include "cluster/admin/insight.h"
#include "kv/node.h"
#include "kv/server/access/guard.h"

/* The management API of a store node: skein/admin.h, given the store's keys, users and figures. */
struct kv_admin {
    struct kv_guard guard;
    struct kv_node *node;
    struct skein_admin *admin;
    char warning[768];
    uint64_t key_call_count;
    struct {
        uint64_t at_ns, transaction_count, conflict_count;
    } reported; /* for the rates in the next report */
};

/* kv_admin_init - make the node of @options audit from its first client on. */
void kv_admin_init(struct kv_admin *admin, struct kv_node_options *options);

/* kv_admin_open - @options: what concerns HTTP and backups; the rest comes from the node. Suspends.
 * **Returns** as skein_admin_open. */
int kv_admin_open(struct kv_admin *admin, struct kv_node *node, struct skein_admin_options options,
                  char out_why[512]) SKEIN_MUST_CHECK;

/* kv_admin_close - before kv_node_stop_replica. Suspends. */
void kv_admin_close(struct kv_admin *admin);

/* ---- dashboard ---- */

/* The store's part of the dashboard. The `arg` of these functions is a struct kv_admin. */

extern const struct admin_store kv_dashboard;

int kv_browse_keys(void *arg, struct admin_browse *browse);
int kv_browse_value(void *arg, struct admin_browse *browse);
int kv_browse_contended(void *arg, struct admin_browse *browse);

struct kv_server;
/* kv_report_contended - add the node's contended keys to @report, if it has any. */
void kv_report_contended(const struct kv_server *server, struct node_report *report);

#endif
