/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_LOG_OUTPUT_H
#define NODE_LOG_OUTPUT_H

#include <stddef.h>

#include "skein/log.h"

/* How a node's process writes its log to standard error. All shards read it, and none changes it.
 */
struct node_log_output {
    struct skein_log_sink plain;
};

/* node_log_output_init - **Returns** a sink that borrows @output. */
struct skein_log_sink node_log_output_init(struct node_log_output *output, bool is_json);

/* node_log_output_divert - before that, offer each line of this process to @take first, which
 * returns whether it has dealt with the line. */
void node_log_output_divert(bool (*take)(const char *line, size_t line_bytes));

#endif
