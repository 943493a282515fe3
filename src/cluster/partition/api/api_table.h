/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLUSTER_PARTITION_API_TABLE_H
#define CLUSTER_PARTITION_API_TABLE_H

#include "replica/api/adapter.h"
#include "skein/partition.h"

/* Partitions of a machine that is a table, and whose `routing_key` says where each entry belongs.
 */

/* partition_table_apply - apply a user's command, which may change only entries of @key's hash
 * slot. A @key of NULL belongs to a command about the whole partition. */
void partition_table_apply(struct adapted *adapted, const struct replica_command *command,
                           const void *key, size_t key_bytes, struct wire_writer *reply);

/*
 * partition_table_drop - remove a bounded number of the entries outside @keep, from the key @from
 * on. The cursor travels in the command, so that every replica removes the same entries.
 * @reply, which may be NULL, gets u8 is_done | the key at which to go on.
 */
void partition_table_drop(struct adapted *adapted, const struct skein_partition_range *keep,
                          struct bytes from, struct wire_writer *reply);

extern const struct replica_divide_ops partition_table_divide_ops;

#endif
