/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CONN_TURN_ORDER_H
#define KV_CONN_TURN_ORDER_H

#include "kv/command/command.h"
#include "kv/command/route.h"

/*
 * The order of pipelined commands for different partitions. A turn's batches run in two phases,
 * and in parallel within each:
 *
 * 1. A command that can wake a blocked client runs after every earlier write of another kind, so
 *    that a job never arrives before its data.
 * 2. The commands for one hash slot keep their order. So do those for one partition that @is_fixed,
 *    as with --groups, where a client can know for certain which keys share a partition.
 *
 * A bulk load that mixes both kinds thus takes two commits for a turn, not one for each push.
 */

enum kv_phase { KV_PHASE_EARLY, KV_PHASE_LATE, KV_PHASE_NEXT_TURN };
#define KV_PHASE_COUNT 2

/* A zeroed struct is an empty turn. */
struct kv_turn_order {
    /* For each phase, where its writes of data go: nowhere, to one partition, or to several. */
    struct {
        bool any, several;
        uint32_t partition;
    } data[KV_PHASE_COUNT];
    bool has_late;
    uint64_t late_slots[(KV_SLOT_COUNT + 63) / 64];
};

void kv_turn_order_reset(struct kv_turn_order *order);
/* kv_turn_order_place - choose the phase of the next command, and note it. After KV_PHASE_NEXT_TURN
 * the turn must end first; an empty turn never says so. */
enum kv_phase kv_turn_order_place(struct kv_turn_order *order, uint32_t partition, bool is_fixed,
                                  const struct kv_command *command, const struct kv_arg *argv,
                                  uint32_t argc);

#endif
