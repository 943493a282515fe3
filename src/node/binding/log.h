/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_BINDING_LOG_H
#define NODE_BINDING_LOG_H

#include "skein/unstable/binding.h"

/* binding_log - take a sink's @line apart for @log. **Returns** whether that has taken it. */
bool binding_log(skein_binding_log_fn *log, const char *line, size_t line_bytes);

#endif
