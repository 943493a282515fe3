/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_ASIDE_H
#define REPLICA_ASIDE_H

#include "replica/state/host.h"
#include "replica/recovery/quorum_rescue.h"

/*
 * Quarantines a data directory that is too corrupt to tell what the node has acknowledged
 * (docs/design/0007-repair.md). Its files are renamed to *.damaged, and the node gets a new
 * identity, with which it asks to join and never founds a cluster.
 *
 * This happens only once: while *.damaged files exist, further corruption stops the node.
 */

/* aside_take - quarantine the directory after opening it has failed. @why has the cause, and a
 * refusal appends its reason and the fix. Suspends. **Returns** 0; -SKEIN_EREFUSED if there are no
 * other voters, the options forbid it, or it was done before; -errno. */
int aside_take(struct host *host, char why[512]) SKEIN_MUST_CHECK;

#endif
