/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLUSTER_COMPAT_PEERS_H
#define CLUSTER_COMPAT_PEERS_H

#include "base/assert.h"

/*
 * Release 0.2.0 gave each partition's replica a log of its own. Opening the replica moves that log
 * into the shard's, and release 0.2.0 cannot start after that. Replicas refuse old peers only once
 * they are open (replica/upgrade/upgrade.h), so a node with such replicas asks its peers
 * beforehand.
 */

struct partition_call;
struct partition_host;

/* compat_check_peers - call it on shard 0, when the mesh runs and no replica is open. Suspends.
 * **Returns** 0; -SKEIN_EFORMAT with @out_why if a peer still runs release 0.2.0. */
int compat_check_peers(struct partition_host *host, char out_why[512]) SKEIN_MUST_CHECK;
/*
 * compat_reply_status - return -SKEIN_EFORMAT if @status means that the peer does not know this
 * kind of call, and otherwise @status.
 */
int compat_reply_status(const struct partition_call *call, int status);

#endif
