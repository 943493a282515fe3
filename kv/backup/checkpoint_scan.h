/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_BACKUP_CHECKPOINT_SCAN_H
#define KV_BACKUP_CHECKPOINT_SCAN_H

#include "kv/rdb/import.h"

/*
 * kv_checkpoint_scan - show @visitor the functions and keys in the backup of an unpartitioned
 * cluster, as kv_import_scan does for an RDB file. Without visitor->scratch it holds one Raft
 * group in memory at a time. It sets only the counts of @import. Keys that have expired by @time_ms
 * are left out. Suspends.
 * **Returns** 0; -SKEIN_ECANCELED if @visitor stops it; as backup_verify, with @out_why.
 */
int kv_checkpoint_scan(struct kv_import *import, const char *path, uint64_t time_ms,
                       struct kv_import_visitor *visitor, char out_why[512]) SKEIN_MUST_CHECK;

#endif
