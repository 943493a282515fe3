/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_DASHBOARD_H
#define KV_DASHBOARD_H

#include "cluster/admin/insight.h"

/* The store's part of the dashboard. The `arg` of these functions is a struct kv_admin. */

extern const struct admin_store kv_dashboard;

int kv_browse_keys(void *arg, struct admin_browse *browse);
int kv_browse_value(void *arg, struct admin_browse *browse);
int kv_browse_contended(void *arg, struct admin_browse *browse);

struct kv_server;
/* kv_report_contended - add the node's "contended_keys" to @report, if it has any. */
void kv_report_contended(const struct kv_server *server, struct json_t *report);

#endif
