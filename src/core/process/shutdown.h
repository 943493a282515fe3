/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_PROCESS_SHUTDOWN_H
#define CORE_PROCESS_SHUTDOWN_H

#include "skein/process.h"

/* shutdown_extend_grace - give each cancelled resource @extra_ns more than the usual second before
 * it counts as stuck. Call it before skein_shutdown_run. */
void shutdown_extend_grace(struct skein_shutdown *shutdown, uint64_t extra_ns);

#endif
