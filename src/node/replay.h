/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_REPLAY_H
#define NODE_REPLAY_H

#include "cluster/history/replay.h"
#include "node/machine.h"

/* A service's side of a restore to a point in time (docs/design/0086-history.md). */

/* node_replay - write the state at @moment, from the pieces at @history, as a backup at @path. The
 * file is complete or absent. Suspends. **Returns** as replay_backup. */
int node_replay(struct node_machine *machine, const char *history, const struct moment *moment,
                const char *path, struct replay_report *out_report,
                char out_why[512]) SKEIN_MUST_CHECK;

#endif
