/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_SERVE_HEADROOM_H
#define APP_SERVE_HEADROOM_H

#include "kv/server/shortage.h"

/* serve_headroom_prepare - note the limit and fit malloc to it, before other threads start. */
void serve_headroom_prepare(void);

/* serve_headroom_find - read the process's memory limits, fit malloc to them, and set
 * resources->measure_headroom and the judge of base/spare.h. resources->process_bytes_max must be
 * set. */
void serve_headroom_find(struct kv_resources *resources);

#endif
