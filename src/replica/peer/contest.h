/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_CONTEST_H
#define REPLICA_CONTEST_H

#include "replica/membership/cluster_id.h"
#include "skein/error.h"

/*
 * A cluster that has kept its majority does not yield to a cluster that was recovered from it, its
 * *rival*. Only a process that ran all that time has the evidence, and the rival may run for days.
 * So each node stores the verdict in the file "contested":
 *
 *   16 bytes this cluster's id | 16 bytes the rival's id, or zeros | u16 the recovered node, or 0
 *
 * A node that was down during the meeting learns the verdict from its peers' claims.
 */

struct host;

/* contest_open - read the file. Suspends. **Returns** 0, or an error of the disk. */
int contest_open(struct host *host, char out_why[512]) SKEIN_MUST_CHECK;
/* contest_save - write the file if the verdict has changed. Suspends. */
void contest_save(struct host *host);

/* In these two, @rival is NULL if only the recovered @node is known, and @node may be 0. */
bool contest_is_known(const struct host *host, const uint8_t *rival, uint32_t node);
void contest_note(struct host *host, const uint8_t *rival, uint32_t node);
/* contest_on_return - @node belongs to this cluster, so a later recovery on it is a new one. */
void contest_on_return(struct host *host, uint32_t node);

#endif
