/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_MANAGE_WAIT_H
#define APP_MANAGE_WAIT_H

#include "app/manage/call.h"
#include "app/progress.h"

/* Waiting for the cluster's long work, of the @kinds in disk/progress.h. */

/* manage_follow - progress_wait_follow with a fresh view. It asks at most once a second. */
void manage_follow(struct progress_wait *wait, unsigned kinds);

/* manage_send_patiently - manage_send for a request that is answered only after long work. It gives
 * up when that work has not advanced for @patience_ns. */
bool manage_send_patiently(const struct admin_request *request, unsigned kinds,
                           uint64_t patience_ns, struct manage_result *out_result);

#endif
