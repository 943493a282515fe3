/* SPDX-License-Identifier: Apache-2.0 */
/* A machine of counters. A command is a counter's number, and an empty query gets them all. */
#ifndef TESTS_NODE_COUNTERS_H
#define TESTS_NODE_COUNTERS_H

#include <string.h>

#include "skein/memory.h"
#include "skein/node.h"

#define KEY_COUNT 64u
/* More than one piece of a transfer, and more than a sink holds back. */
#define PADDING_BYTES ((size_t)300 << 10)

struct counters {
    uint64_t of[KEY_COUNT];
    uint8_t padding[PADDING_BYTES];
};

static int
counters_open(void **out_machine, void *config)
{
    return (*out_machine = skein_zalloc(sizeof(struct counters))) ? 0 : -SKEIN_ENOMEM;
}

static void
counters_query(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    const struct counters *counters = machine;
    if (command->count)
        skein_reply_put(reply, &counters->of[*(const uint8_t *)command->data], sizeof(uint64_t));
    else
        skein_reply_put(reply, counters, 8192);
}

static void
counters_apply(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    ((struct counters *)machine)->of[*(const uint8_t *)command->data]++;
    counters_query(machine, command, reply);
}

static int
counters_save(void *machine, struct skein_sink *sink)
{
    struct counters *counters = machine;
    int rc = skein_sink_put(sink, counters->of, sizeof counters->of);
    return rc < 0 ? rc : skein_sink_put(sink, counters->padding, PADDING_BYTES);
}

/* It adds, so a key that is in two partitions of a backup shows. */
static int
counters_merge(void *machine, struct skein_source *source)
{
    struct counters *counters = machine;
    uint64_t more[KEY_COUNT];
    int rc = skein_source_get(source, more, sizeof more);
    for (size_t i = 0; rc == 0 && i < KEY_COUNT; i++)
        counters->of[i] += more[i];
    return rc < 0 ? rc : skein_source_get(source, counters->padding, PADDING_BYTES);
}

static int
counters_load(void *machine, struct skein_source *source)
{
    return counters_merge(memset(machine, 0, sizeof(struct counters)), source);
}

static bool
counters_drop(void *machine, const struct skein_partition_range *keep)
{
    for (uint8_t key = 0; key < KEY_COUNT; key++)
        if (!skein_partition_contains(keep, &key, 1))
            ((struct counters *)machine)->of[key] = 0;
    return true;
}

static const struct skein_machine_ops counters_ops = {"counters",     counters_open, counters_apply,
                                                      counters_query, counters_save, counters_load,
                                                      skein_free};

#endif
