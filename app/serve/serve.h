/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_SERVE_SERVE_H
#define APP_SERVE_SERVE_H

#include "app/flags.h"
#include "kv/node.h"
#include "kv/server/shortage.h"
#include "kv/settings.h"

/* serve_command - `skein serve` with all its rows: those of every node, and the store's. */
const struct flags_command *serve_command(void);

/*
 * serve_load - fill and check @out_settings from flags, variables, file and preset. Close
 * @out_settings->node.config in any case.
 * **Returns** 0; -SKEIN_EINVALID with the problems in node.config.
 */
int serve_load(struct kv_settings *out_settings, int argc, char **argv) SKEIN_MUST_CHECK;

/* ---- headroom.c ---- */

/* ---- resources.c ---- */

/* serve_resources_find - raise the descriptor limit as far as it goes, and fill in what
 * @options->resources says about this machine. */
void serve_resources_find(struct kv_node_options *options);

#endif
