/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_SNAPSHOT_ORIGIN_H
#define APP_SNAPSHOT_ORIGIN_H

#include "node/machine.h"
#include "replica/membership/cluster_id.h"
#include "replica/snapshot/backup.h"

/* Whose state machine a backup holds. Only the store's is part of this program. */

enum snapshot_kind {
    SNAPSHOT_UNREADABLE, /* whoever reads the file next says why */
    SNAPSHOT_STORE,
    SNAPSHOT_SERVICE, /* of skein/node.h */
    SNAPSHOT_OTHER    /* of skein/replica.h */
};

struct snapshot_origin {
    enum snapshot_kind kind;
    char machine[sizeof NODE_MACHINE_PREFIX + NODE_NAME_BYTES_MAX]; /* of a service */
    uint32_t partition_count; /* that a service's backup has joined; 0 if it has a single state */
    uint32_t missing_slot_count; /* of a service's partial backup */
};

/* snapshot_origin - look at the start of the state in the checkpoint @path. Suspends. */
struct snapshot_origin snapshot_origin(const char *path);

/* snapshot_cluster_id - the cluster from which the backup @path was saved. **Returns** false if the
 * file cannot be read, or does not say, as an RDB file of Redis. Suspends. */
bool snapshot_cluster_id(const char *path, uint8_t out_id[CLUSTER_ID_BYTES]);

/* What a restore means for the messages of a service. */
struct snapshot_standing {
    const uint8_t *replaces;
    struct wire_writer amendments; /* **Ownership**: wire_writer_deinit */
    bool holds_handlers;
};

/* snapshot_amend_for_messages - add the records of replica/session/outbox_records.h to the
 * amendments of
 * @target, which then borrows them from @out_standing. Suspends. **Returns** as
 * backup_read_registry. */
int snapshot_amend_for_messages(struct backup_restore *target,
                                struct snapshot_standing *out_standing,
                                char out_why[512]) SKEIN_MUST_CHECK;

/* snapshot_print_info - describe the verified backup @path. Suspends. */
void snapshot_print_info(const char *path, bool json, const struct checkpoint_info *info,
                         uint32_t group_count);

/* snapshot_print_start - say how to start the node that was restored to @target. */
void snapshot_print_start(const struct snapshot_origin *origin, const struct backup_restore *target,
                          uint64_t index, uint32_t group_count);

/* snapshot_skipping_machine - a machine that keeps nothing, to inspect the directory of @name. */
struct replica_machine_ops snapshot_skipping_machine(const char *name);

#endif
