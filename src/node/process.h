/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_PROCESS_H
#define NODE_PROCESS_H

#include "node/node.h"

/* node_process_run - start the runtime, and run @node, whose service and settings are set, until a
 * signal or a failure. Call it on the main thread, before any other thread exists.
 * @program: begins the messages, as "skein serve". **Returns** the exit status. */
int node_process_run(struct node *node, const char *program);

/* node_print_check - print the problems and the unknown variables of a loaded configuration.
 * **Returns** the exit status: 0, or EX_DATAERR if a node would not start. */
int node_print_check(const char *lead, const struct skein_config *config);

#endif
