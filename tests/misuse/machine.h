/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_MISUSE_MACHINE_H
#define TESTS_MISUSE_MACHINE_H

#include <stdlib.h>

#include "base/units.h"
#include "skein/fiber.h"
#include "skein/memory.h"
#include "skein/replica.h"

/* A counter of commands. The command "sleep" suspends, which a state machine must not do. */

static int
counter_open(void **out_machine, void *config)
{
    *out_machine = config;
    *(uint64_t *)config = 0;
    return 0;
}

static void
counter_query(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    if (command->count == sizeof("sleep"))
        skein_sleep(skein_deadline_in(1000));
    skein_reply_put(reply, machine, sizeof(uint64_t));
}

static void
counter_apply(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    ++*(uint64_t *)machine;
    counter_query(machine, command, reply);
}

static int
counter_save(void *machine, struct skein_sink *sink)
{
    return skein_sink_put(sink, machine, sizeof(uint64_t));
}

static int
counter_load(void *machine, struct skein_source *source)
{
    return skein_source_get(source, machine, sizeof(uint64_t));
}

static void
counter_close(void *machine)
{
}

static const struct skein_machine_ops counter_ops = {"counter",     counter_open, counter_apply,
                                                     counter_query, counter_save, counter_load,
                                                     counter_close};

#endif
