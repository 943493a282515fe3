/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_BACKUP_EXPORT_H
#define KV_BACKUP_EXPORT_H

#include "cluster/partition/backup/transfer.h"
#include "replica/snapshot/backup_sink.h"
#include "kv/command/route.h"

/* Exports all partitions of the store, as of one instant, as one RDB file
 * (docs/design/recovery.md). Each partition is fetched with a transfer
 * (cluster/partition/backup/transfer.h). */

/* ---- the node that was asked (export.c) ---- */

enum kv_export_content {
    KV_EXPORT_FUNCTIONS,
    KV_EXPORT_KEYS,  /* the keys and the functions */
    KV_EXPORT_BACKUP /* also the roles, tokens and journals */
};

struct kv_export {
    struct partition_shard *shard;
    enum kv_export_content content;
    /* The timeout of one call. The export gives up on a partition after a few timeouts. */
    uint64_t timeout_ns;
    /* Receives the next bytes of the file, and may suspend. While a partition is being fetched, it
     * is called with zero bytes about once a second. An error ends the export. */
    int (*write)(struct kv_export *export, const void *data, size_t count);
    /* Read each partition from its most up-to-date replica, without needing a leader or a lock. */
    bool is_stale;
    struct backup_sink *sink; /* as in struct transfer_fetch */
};

/* kv_export_run - write the whole file. Suspends. **Returns** 0, or an error with @out_why. What
 * was written is then no valid file. After -SKEIN_EAGAIN a new run may succeed. */
int kv_export_run(struct kv_export *export, char out_why[512]) SKEIN_MUST_CHECK;

/* kv_export_backup - give a backup to @sink. **Returns** as kv_export_run. */
int kv_export_backup(struct partition_shard *shard, uint64_t timeout_ns, struct backup_sink *sink,
                     char out_why[512]) SKEIN_MUST_CHECK;

/* ---- the nodes that hold the partitions (source.c) ---- */

extern const struct transfer_source_ops kv_source_ops;

/* The kinds of data that a node can be asked to export. The registry is always requested alone, and
 * comes from the root's first Raft group. */
enum kv_source_part {
    KV_SOURCE_KEYS = 1,
    KV_SOURCE_FUNCTIONS = 2,
    KV_SOURCE_REGISTRY = TRANSFER_ROOT
};

struct keyspace;
struct rdb_writer;
struct table;
/* These write RDB records: the selected @parts (enum kv_source_part) of one partition, and the
 * root's registry, after the id of its @cluster. */
int kv_source_write_keys(struct rdb_writer *writer, struct keyspace *keys, struct kv_slots slots,
                         unsigned parts) SKEIN_MUST_CHECK;
int kv_source_write_registry(struct rdb_writer *writer, const uint8_t cluster[16],
                             struct table *registry) SKEIN_MUST_CHECK;

#endif
