/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_REFERENCE_H
#define SIM_REFERENCE_H

#include "kv/machine/tap.h"
#include "kv/sim/cluster.h"
#include "skein/redis.h"

/*
 * The reference: machines that are not replicated, never crash and never load a snapshot. They
 * repeat every batch that a node applies, and every read that it makes of the newest state.
 *
 * A machine's *history* is a hash of all batches that it has applied, with their log times. A
 * snapshot carries the history of the machine that saved it. Machines with equal histories must
 * have equal states and give equal replies, whichever node, Raft group or partition they belong to.
 * So nothing here needs to know of splits, restores or recoveries: where two machines go different
 * ways from one history, the second gets a copy of its own state as its reference.
 *
 * The reference runs the same code as the nodes. It finds what differs between two executions of a
 * command, and not a command that is wrong in the same way everywhere.
 */

struct sim_reference;

struct sim_reference_stats {
    uint64_t writes, reads, states; /* replies and states that were compared */
};

struct sim_reference *sim_reference_open(struct sim_cluster *cluster);
void sim_reference_close(struct sim_reference *reference);
struct sim_reference_stats sim_reference_stats(const struct sim_reference *reference);
/* sim_reference_tap - for the machines of @host. */
struct kv_machine_tap *sim_reference_tap(struct sim_reference *reference, struct sim_host *host);

/* sim_reference_has_replied - whether a machine or a coordinator has given @reply to this command
 * of database @db at or after @since_ns, in the world's time. */
bool sim_reference_has_replied(const struct sim_reference *reference, uint8_t db,
                               const struct kv_arg *argv, uint32_t argc,
                               const struct skein_redis_reply *reply, uint64_t since_ns);

/* sim_state_checksum - of all that is replicated: the table's rows, and the keyspace's fields. */
uint32_t sim_state_checksum(const struct keyspace *keys);

#endif
