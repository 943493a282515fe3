/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_BACKUP_EXPORT_H
#define KV_BACKUP_EXPORT_H

#include "base/list.h"
#include "base/wire.h"
#include "replica/replica.h"
#include "skein/fiber.h"

/*
 * All partitions of the store as one RDB file (docs/design/0010-backups.md).
 *
 *   a replica's snapshot --PARTITION_SERVE--> temporary file on the asking node --> sink
 *   (source.c)                                (export.c)
 *
 * The temporary file holds one partition, so that it can be fetched again when its source goes
 * away.
 */

struct partition_shard;

/* ---- the node that was asked (export.c) ---- */

enum kv_export_content {
    KV_EXPORT_FUNCTIONS,
    KV_EXPORT_KEYS,  /* and functions */
    KV_EXPORT_BACKUP /* and roles, tokens and journals */
};

struct kv_export {
    struct partition_shard *shard;
    enum kv_export_content content;
    uint64_t timeout_ns; /* of one call; a partition is given up after a few of them */
    /* Takes the next bytes of the file, and may suspend. While a partition is being fetched it gets
     * no bytes about once a second. An error ends the export. */
    int (*write)(struct kv_export *export, const void *data, size_t count);
};

/* kv_export_run - write the whole file. Suspends. **Returns** 0, or an error with @out_why. What
 * was written is then no valid file. */
int kv_export_run(struct kv_export *export, char out_why[512]) SKEIN_MUST_CHECK;

/* kv_export_save - a backup at @path, complete or not at all. **Returns** as kv_export_run. */
int kv_export_save(struct partition_shard *shard, uint64_t timeout_ns, const char *path,
                   char out_why[512]) SKEIN_MUST_CHECK;

/* ---- the nodes that hold the partitions (source.c) ---- */

/* The transfers of one shard. They end with their replicas, so there is nothing to free. */
struct kv_sources {
    struct skein_list list;
    uint32_t count;
    struct skein_waitq changed;
};
void kv_sources_init(struct kv_sources *sources);

/* kv_sources_serve - answer a request whose first byte was KV_SERVE_EXPORT, as
 * partition_hooks.serve does. @request lacks that byte. */
int kv_sources_serve(struct kv_sources *sources, struct partition_shard *shard, uint32_t id,
                     struct replica *replica, struct bytes request, struct wire_writer *reply,
                     uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * The requests, which are safe to repeat:
 *
 *   OPEN  u8 1 | u8 parts | u32 generation | u16 first slot | u16 last slot  ->  u32 node | u64 id
 *   READ  u8 2 | u64 id | u64 offset                       ->  u8 1 at the end | RDB records, if
 * any
 */
enum kv_source_op { KV_SOURCE_OPEN = 1, KV_SOURCE_READ = 2 };
/* The registry comes alone, from the root's first group. */
enum kv_source_part { KV_SOURCE_KEYS = 1, KV_SOURCE_FUNCTIONS = 2, KV_SOURCE_REGISTRY = 4 };

#endif
