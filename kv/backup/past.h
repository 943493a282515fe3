/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_BACKUP_PAST_H
#define KV_BACKUP_PAST_H

#include "cluster/history/replay.h"

/* The store's side of a restore to a point in time (docs/design/recovery.md). */

/* kv_past_machine - for replay_job.machine, whichever store the nodes use. */
extern const struct replay_machine kv_past_machine;

#endif
