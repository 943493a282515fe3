/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CONN_TURN_ORDER_H
#define KV_CONN_TURN_ORDER_H

#include <stdbool.h>
#include <stdint.h>

/*
 * The order of pipelined commands for different partitions. By default each command follows all
 * earlier ones, so a turn has one batch, which is a transaction if it needs several partitions.
 * Only reads can do without that (stamps.h).
 *
 * With --unordered-pipelines, a turn's batches run in two phases, and in parallel within each:
 *
 * 1. A command that can wake a blocked client runs after every earlier write of another kind, so
 *    that a job never arrives before its data.
 * 2. The commands for one partition keep their order.
 * 3. A message runs after every earlier command. It takes the late phase if other partitions have
 *    only early batches (kv/partition/turn_place.c).
 *
 * A bulk load that fills one queue thus takes two commits for a turn, not one for each push. With
 * queues in several partitions, these rules end a turn every few commands. The rest of a long
 * pipeline then runs as one transaction, which is atomic and so satisfies both.
 */

struct kv_command;

enum kv_phase { KV_PHASE_EARLY, KV_PHASE_LATE, KV_PHASE_NEXT_TURN };
#define KV_PHASE_COUNT 2

/* A zeroed struct is an empty turn. */
struct kv_turn_order {
    /* For each phase, where its writes of data go: nowhere, to one partition, or to several. */
    struct {
        bool any, several;
        uint32_t partition;
    } data[KV_PHASE_COUNT];
};

/* kv_turn_order_place - choose the phase of the next command, and note it. After KV_PHASE_NEXT_TURN
 * the turn must end first; an empty turn never says so. @has_late: the partition has a late batch.
 */
enum kv_phase kv_turn_order_place(struct kv_turn_order *order, uint32_t partition, bool has_late,
                                  const struct kv_command *command);

#endif
