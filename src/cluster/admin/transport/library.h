/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ADMIN_LIBRARY_H
#define ADMIN_LIBRARY_H

#include "skein/node_cluster.h"

/* The management API for the service in this process. Both functions suspend, need a stack of
 * SKEIN_STACK_LARGE, and must have returned before skein_admin_close. */

/* admin_library_call - as skein_node_manage, for the service @name. @out_why is required. */
int admin_library_call(struct skein_admin *admin, const char *name, const char *operation,
                       const char *args, char **out_result, char out_why[512]) SKEIN_MUST_CHECK;

/* admin_library_events - as skein_node_wait_events. */
int admin_library_events(struct skein_admin *admin, const char *types,
                         char cursor[SKEIN_NODE_CURSOR_BYTES], skein_node_event_fn *on_event,
                         void *arg, uint64_t deadline_ns) SKEIN_MUST_CHECK;

#endif
