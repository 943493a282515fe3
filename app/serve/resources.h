/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_SERVE_RESOURCES_H
#define APP_SERVE_RESOURCES_H

#include "kv/node.h"

/* serve_resources_find - raise the descriptor limit as far as it goes, and fill in what
 * @options->resources says about this machine. */
void serve_resources_find(struct kv_node_options *options);

#endif
