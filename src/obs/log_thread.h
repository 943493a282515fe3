/* SPDX-License-Identifier: Apache-2.0 */
#ifndef OBS_LOG_THREAD_H
#define OBS_LOG_THREAD_H

#include "skein/log.h"

/* What a thread needs to log on behalf of another thread that is blocked. */

/* log_sink_variable - the address of the calling thread's pointer to its sink. */
struct skein_log_sink *const *log_sink_variable(void);
/* log_declare_thread_safe - promise that any thread may call the `write` function of @sink. This is
 * for Skein's own sinks. A program's function may rely on running on its shard. */
void log_declare_thread_safe(const struct skein_log_sink *sink);
/* log_is_thread_safe - whether that was promised for the function of @sink. */
bool log_is_thread_safe(const struct skein_log_sink *sink);

#endif
