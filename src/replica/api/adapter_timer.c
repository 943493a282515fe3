/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Watches a user's timer that stays due. All of this is the leader's own knowledge, and decides
 * only when it writes a command and what health reports.
 *
 * A timer whose time does not advance may still be making progress, as through many deadlines of
 * one millisecond. It is therefore backed off only if its command has left a table as it was.
 */
#include "base/amount.h"
#include "base/units.h"
#include "replica/api/adapter.h"
#include "replica/log_timer.h"
#include "replica/replica.h"
#include "replica/state/log.h"
#include "skein/shard.h"

/* The pause stays short, because the same command may still serve the machine's other deadlines. */
#define PAUSE_MS_MAX 1000u
#define OVERDUE_MS 10000u

bool
adapter_is_timer(const struct adapted *adapted, struct bytes command)
{
    const struct skein_machine_extras *extras = adapter_extras_in_force(adapted);
    return command.count > 0 && command.count == extras->timer_command_bytes &&
           memcmp(command.data, extras->timer_command, command.count) == 0;
}

void
adapter_timer_note_command(struct adapted *adapted, uint64_t time_ms, uint64_t next_ms,
                           bool is_idle)
{
    struct adapter_timer_watch *watch = &adapted->timer_watch;
    if (!is_idle || next_ms > time_ms) {
        watch->idle_since_ms = 0;
        return;
    }
    if (watch->idle_since_ms == 0 || watch->idle_timer_ms != next_ms)
        watch->idle_since_ms = time_ms;
    watch->idle_timer_ms = next_ms;
    /* Waiting for as long as it has been idle doubles the pause with each round. */
    uint64_t pause_ms = amount_less(time_ms, watch->idle_since_ms) + LOG_TIMER_GAP_NS / MS_NS;
    watch->retry_ms = time_ms + amount_min(pause_ms, PAUSE_MS_MAX);
}

uint64_t
adapter_timer_fires_ms(const struct adapted *adapted, uint64_t next_ms)
{
    const struct adapter_timer_watch *watch = &adapted->timer_watch;
    return watch->idle_since_ms && watch->idle_timer_ms == next_ms ? watch->retry_ms : next_ms;
}

/* A backlog after an outage is late by any amount, so the leader also gets time to work it off. */
void
adapter_timer_look(struct adapted *adapted, uint64_t next_ms)
{
    struct adapter_timer_watch *watch = &adapted->timer_watch;
    struct adapter_upgrade *shared = &adapted->adapter->upgrade;
    uint64_t now_ms = next_ms == UINT64_MAX ? 0 : replica_stamp((struct replica *)adapted->replica);
    if (next_ms > now_ms)
        watch->due_since_ns = 0;
    else if (watch->due_since_ns == 0)
        watch->due_since_ns = skein_now_ns();
    bool is_overdue = watch->due_since_ns != 0 && now_ms - next_ms >= OVERDUE_MS &&
                      skein_now_ns() - watch->due_since_ns >= OVERDUE_MS * MS_NS;
    if (is_overdue)
        shared->overdue_group = replica_number(adapted->replica);
    if (is_overdue && !watch->is_overdue)
        shared->overdue_count++;
    else if (!is_overdue && watch->is_overdue)
        shared->overdue_count--;
    watch->is_overdue = is_overdue;
}
