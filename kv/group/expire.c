/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/group/group.h"

#include "kv/machine/keyspace/keyspace.h"
#include "kv/machine/machine.h"

_Static_assert(LOG_TIMER_CHECK_NS / 1000000 <= KEYSPACE_SOON_MS, "no expiry is slept through");

static void
set_alarm(void *machine, struct skein_waitq *alarm)
{
    kv_machine_keys(machine)->expires_soon = alarm;
}

static void
put_empty_batch(struct log_timer *timer, struct wire_writer *out)
{
    kv_batch_begin(out, &BASE_CONTAINER_OF(timer, struct kv_expirer, timer)->limits);
}

int
kv_expirer_start(struct kv_expirer *expirer, struct skein_scope *scope)
{
    static const struct log_timer_ops ops = {kv_machine_next_expiry_ms, set_alarm, put_empty_batch,
                                             .holds_reads = true};
    expirer->timer.ops = &ops;
    return skein_spawn(scope, "expirer", log_timer_run, &expirer->timer, SKEIN_STACK_SMALL);
}
