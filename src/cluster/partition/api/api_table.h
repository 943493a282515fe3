/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLUSTER_PARTITION_API_TABLE_H
#define CLUSTER_PARTITION_API_TABLE_H

#include "base/audit.h"
#include "cluster/partition/map/map.h"
#include "replica/api/adapter.h"
#include "skein/partition.h"

/* Partitions of a machine that is a table, and whose `routing_key` says where each entry belongs.
 */

/* partition_table_apply - apply a user's command to any machine. With a routing_key, it may change
 * only entries of its key's hash slot. */
void partition_table_apply(struct adapted *adapted, const struct replica_command *command,
                           struct wire_writer *reply);
/* partition_table_deliver - the same for a message, which passes the outbox's limit.
 * **Returns** why it was undone. */
enum undo_cause partition_table_deliver(struct adapted *adapted,
                                        const struct replica_command *command,
                                        struct wire_writer *reply);
/* partition_table_query - answer a user's query. The caller passes the reply to
 * adapter_take_answer. */
void partition_table_query(struct adapted *adapted, const struct replica_command *query,
                           struct wire_writer *reply);
/* partition_table_try - answer a COMMAND_TRY. */
void partition_table_try(struct adapted *adapted, const struct replica_command *query,
                         struct wire_writer *reply);

/* partition_table_routing_key - the result is valid until the next call. */
struct bytes partition_table_routing_key(const struct adapter *adapter, struct bytes row_key);

/* partition_table_is_stray - whether the entry with @routing_key does not belong in a partition
 * with the slots @own. An empty key suits every partition that has any slot. */
bool partition_table_is_stray(struct partition_slots own, struct bytes routing_key);

/* partition_table_audit - tell the simulator's judge of a write with @key. */
void partition_table_audit(const struct adapted *adapted, enum audit_kind kind, struct bytes key);

extern const struct replica_trial_ops partition_table_trial_ops;
extern const struct replica_divide_ops partition_table_divide_ops;

#endif
