/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/turn/turn_order.h"

#include "base/mutation.h"
#include "base/sometimes.h"
#include "kv/command/command.h"

static bool
has_data_elsewhere(const struct kv_turn_order *order, enum kv_phase phase, uint32_t partition)
{
    return order->data[phase].several ||
           (order->data[phase].any && order->data[phase].partition != partition);
}

enum kv_phase
kv_turn_order_place(struct kv_turn_order *order, uint32_t partition, bool has_late,
                    const struct kv_command *command)
{
    enum kv_phase phase = has_late ? KV_PHASE_LATE : KV_PHASE_EARLY; /* rule 2 */
    bool wakes = command->wakes && !mutation_on(MUTATION_JOB_BEFORE_DATA);
    if (wakes && has_data_elsewhere(order, KV_PHASE_LATE, partition))
        return KV_PHASE_NEXT_TURN;
    if (wakes && has_data_elsewhere(order, KV_PHASE_EARLY, partition)) { /* rule 1 */
        sometimes("pipeline.push_waits_for_data");
        phase = KV_PHASE_LATE;
    }
    if (command->kind == KV_WRITE && !wakes) {
        order->data[phase].several = has_data_elsewhere(order, phase, partition);
        order->data[phase].any = true;
        order->data[phase].partition = partition;
    }
    return phase;
}
