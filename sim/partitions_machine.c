/* SPDX-License-Identifier: Apache-2.0 */
/* The counters of sim/partitions.h. A counter's key is the one byte of its number. */
#include <string.h>

#include "base/mem.h"
#include "sim/partitions.h"

#define STATE_BYTES (SIM_COUNTER_COUNT * sizeof(uint64_t))

static int
counters_open(void **out_machine, void *config)
{
    *out_machine = mem_zalloc(STATE_BYTES);
    return 0;
}

static void
counters_apply(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    uint64_t *counter = (uint64_t *)machine + *(const uint8_t *)command->data;
    ++*counter;
    skein_reply_put(reply, counter, sizeof *counter);
}

static void
counters_query(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    const uint64_t *counters = machine;
    uint8_t number = *(const uint8_t *)command->data;
    uint64_t answer = number < SIM_COUNTER_COUNT ? counters[number] : 0;
    for (uint32_t i = 0; number == SIM_COUNTERS_PRESENT && i < SIM_COUNTER_COUNT; i++)
        answer |= (uint64_t)(counters[i] > 0) << i;
    skein_reply_put(reply, &answer, sizeof answer);
}

static int
counters_save(void *machine, struct skein_sink *sink)
{
    return skein_sink_put(sink, machine, STATE_BYTES);
}

static int
counters_load(void *machine, struct skein_source *source)
{
    int rc = skein_source_get(source, machine, STATE_BYTES);
    if (rc < 0)
        memset(machine, 0, STATE_BYTES);
    return rc;
}

const struct skein_machine_ops sim_counters_ops = {"counters",     counters_open, counters_apply,
                                                   counters_query, counters_save, counters_load,
                                                   mem_free};

/* One counter at a time, so that dropping takes several entries. */
bool
sim_counters_drop(void *machine, const struct skein_partition_range *keep)
{
    uint64_t *counters = machine;
    for (uint8_t i = 0; i < SIM_COUNTER_COUNT; i++) {
        if (counters[i] > 0 && !skein_partition_contains(keep, &i, 1)) {
            counters[i] = 0;
            return false;
        }
    }
    return true;
}
