/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_BACKUP_H
#define NODE_BACKUP_H

#include "cluster/admin/root.h"
#include "cluster/partition/backup/transfer.h"
#include "replica/snapshot/backup_sink.h"

/*
 * The backup of a partitioned service (docs/design/recovery.md). It is the checkpoint of an
 * unpartitioned cluster, whose snapshot has one part for each partition (node/machine.h). So it is
 * verified and restored like any other, without the service's code.
 *
 * A transfer is:  u64 log time | u16 the machine's edition | the machine's snapshot
 */

/* The first byte of a PARTITION_SERVE request. The others are a feed's (feed/service.h). */
#define NODE_SERVE_BACKUP 0

struct adapter;

extern const struct transfer_source_ops node_source_ops;

/* node_backup_send - give a backup to @sink. It runs on shard 0 of any node but
 * a witness, and suspends. @timeout_ns: of one call to another node. */
int node_backup_send(struct root_access *root, const struct adapter *machine, uint64_t timeout_ns,
                     struct backup_sink *sink, char out_why[512]) SKEIN_MUST_CHECK;

#endif
