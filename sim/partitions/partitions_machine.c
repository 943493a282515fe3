/* SPDX-License-Identifier: Apache-2.0 */
/* The counters of sim/partitions/partitions.h. A counter's key is the one byte of its number. */
#include <string.h>

#include "base/mem.h"
#include "sim/world/disk.h"
#include "sim/partitions/partitions.h"
#include "skein/sim.h"

#define STATE_BYTES (SIM_COUNTER_COUNT * sizeof(uint64_t))

static int
counters_open(void **out_machine, void *config)
{
    *out_machine = mem_zalloc(STATE_BYTES);
    return 0;
}

static void
put_padding(const struct skein_command *command, struct skein_reply *reply)
{
    uint8_t piece[251 * 16];
    size_t left = command->count == 5 ? wire_load((const uint8_t *)command->data + 1, 4) : 0;
    for (size_t i = 0; left > 0 && i < sizeof piece; i++)
        piece[i] = (uint8_t)(i % 251);
    for (size_t count; left > 0; left -= count)
        skein_reply_put(reply, piece, count = left < sizeof piece ? left : sizeof piece);
}

static void
counters_apply(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    uint64_t *counter = (uint64_t *)machine + *(const uint8_t *)command->data;
    ++*counter;
    skein_reply_put(reply, counter, sizeof *counter);
    put_padding(command, reply);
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
    put_padding(command, reply);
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

static const struct skein_machine_ops counters_ops = {"counters",     counters_open, counters_apply,
                                                      counters_query, counters_save, counters_load,
                                                      mem_free};

/* One counter at a time, so that dropping takes several entries. */
static bool
counters_drop(void *machine, const struct skein_partition_range *keep)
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

static size_t
format_address(char *out, uint32_t node)
{
    struct skein_endpoint endpoint = {.addr = skein_sim_addr(node, SIM_COUNTERS_PORT)};
    return strlen(skein_net_format(&endpoint, out));
}

static size_t
counters_key_of(const void *command, size_t count, const void **out_key)
{
    bool has_key = count == 1 || count == 5;
    *out_key = has_key && *(const uint8_t *)command < SIM_COUNTER_COUNT ? command : NULL;
    return 1;
}

int
sim_partitions_open(struct skein_partitions **out_node, uint32_t number, uint32_t root_count,
                    struct skein_partitions_options options)
{
    char why[SKEIN_WHY_BYTES_MAX];
    return sim_partitions_open_with(out_node, number, root_count, options, NULL, why);
}

int
sim_partitions_open_with(struct skein_partitions **out_node, uint32_t number, uint32_t root_count,
                         struct skein_partitions_options options,
                         void (*adjust)(struct skein_partitions_options *options),
                         char out_why[SKEIN_WHY_BYTES_MAX])
{
    char peers[SKEIN_REPLICA_NODES_MAX * (SKEIN_ENDPOINT_TEXT_BYTES + 4)];
    char address[SKEIN_ENDPOINT_TEXT_BYTES];
    char zone[] = {(char)('a' + number % 3), '\0'};
    size_t at = 0;
    for (uint32_t node = 1; node <= root_count; node++) {
        at += (size_t)sprintf(peers + at, "%s%u=", at ? "," : "", node);
        at += format_address(peers + at, node);
    }
    format_address(address, number);
    options.replica = (struct skein_replica_options){"simulated",
                                                     number,
                                                     peers,
                                                     "data",
                                                     &counters_ops,
                                                     .segment_bytes = 64 << 10,
                                                     .checkpoint_log_bytes = 8 << 10,
                                                     .keep_log_bytes = 2 << 10};
    options.address = address;
    options.zone = zone;
    options.drop = counters_drop;
    options.key_of = counters_key_of;
    options.transaction_edition = 1;
    if (adjust)
        adjust(&options);
    return skein_partitions_open(out_node, &options, out_why);
}

void
sim_partitions_corrupt(struct sim_disk *disk)
{
    struct skein_names names = {0};
    if (sim_disk_list(disk, "data/partitions", &names, NULL) < 0)
        return;
    for (size_t i = 0; i < names.count; i++) {
        char path[256];
        snprintf(path, sizeof path, "data/partitions/%.100s/identity", names.names[i]);
        (void)sim_disk_unlink(disk, path, false);
    }
    skein_names_deinit(&names);
}
