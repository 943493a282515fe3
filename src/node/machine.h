/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_MACHINE_H
#define NODE_MACHINE_H

#include "replica/api/adapter.h"
#include "skein/node.h"

/*
 * The state machine of a service of skein/node.h. Its commands are those of skein/partition.h,
 * whether the cluster is partitioned or not. Its snapshots say whose they are, and may consist of
 * those of several partitions (docs/design/membership.md):
 *
 *   "SKEINND1" | u8 count | the service's name | u32 0 | the user's bytes, to the end
 *   "SKEINND1" | u8 count | the service's name | u16 parts | u16 slots that a partial backup lacks
 *              | (u64 bytes | a snapshot) for each part
 *
 * With "SKEINND2", u32 bytes and the lines of schema_put_key_names precede the user's bytes.
 */

#define NODE_NAME_BYTES_MAX 32
/* Begins the name in the data directory, because the user's machine alone would misread the log. */
#define NODE_MACHINE_PREFIX "node/"

struct node_machine {
    struct skein_partitions *partitions; /* wraps the commands */
    struct adapter *adapter;             /* which it owns */
    int (*merge)(void *machine, struct skein_source *source);
    int (*open)(void **out_instance, const char *dir, void *config); /* the adapter's own */
    uint64_t (*count_bytes)(void *machine);
    bool can_partition;
    char name[sizeof NODE_MACHINE_PREFIX + NODE_NAME_BYTES_MAX];
};

/* node_machine_check - **Returns** 0; -SKEIN_EINVALID if a callback or the name is unfit. */
int node_machine_check(const struct skein_node_options *options,
                       const struct skein_machine_extras *extras,
                       char out_why[512]) SKEIN_MUST_CHECK;
/* node_machine_init - @options have passed the check. @machine must not move. */
void node_machine_init(struct node_machine *machine, const struct skein_node_options *options,
                       const struct skein_machine_extras *extras);
void node_machine_deinit(struct node_machine *machine);

/* node_machine_count_bytes - the hook of partition_hooks. */
uint64_t node_machine_count_bytes(struct replica *replica);

/* node_snapshot_put_head - begin a snapshot. @name is without NODE_MACHINE_PREFIX.
 * @missing_slot_count is 0 except in a partial backup. */
int node_snapshot_put_head(struct replica_sink *sink, const char *name, uint32_t part_count,
                           uint32_t missing_slot_count) SKEIN_MUST_CHECK;
/* node_snapshot_get_head - **Returns** 0; -SKEIN_EFORMAT if it is no service's; the source's error.
 * The names of the keys' parts are appended to @key_names, unless it has them already. That and
 * @out_missing_slot_count may be NULL. */
int node_snapshot_get_head(struct replica_source *source, char out_name[NODE_NAME_BYTES_MAX + 1],
                           uint32_t *out_part_count, uint32_t *out_missing_slot_count,
                           struct wire_writer *key_names) SKEIN_MUST_CHECK;

#endif
