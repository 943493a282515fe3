/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_PUT_BACK_H
#define NODE_PUT_BACK_H

#include <stdbool.h>

/*
 * node_put_back - the command put-back: undo the quarantines in the directory of a stopped node,
 * whatever its state machine. Each replica is judged by itself (replica/recovery/put_back.h). It
 * prints what it has done or refused, runs on a fiber and suspends.
 * **Returns** the exit status: 1 if anything was refused or failed, else 0.
 */
int node_put_back(const char *program, const char *data_dir, bool force, bool json);

#endif
