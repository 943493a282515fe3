/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_RECOVERY_SCRUB_H
#define REPLICA_RECOVERY_SCRUB_H

#include "replica/state/replica.h"

/* Corruption that is found while the node runs. */

/* scrub_on_rot - wal_options.on_rot; @owner: the host. */
void scrub_on_rot(void *owner, uint32_t group);
/* scrub_run - a fiber of the host: reads the newest checkpoint file of each group, one after the
 * other, again and again. */
void scrub_run(void *arg);

#endif
