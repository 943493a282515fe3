/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_PARTITIONS_LEDGER_H
#define SIM_PARTITIONS_LEDGER_H

#include "sim/partitions/partitions.h"
#include "skein/sim.h"

/* What the two simulations of sim/partitions/partitions.h share. */

#define ROOT_COUNT 3u
#define VALUE_MAX 65536u

struct counter {
    uint64_t acknowledged; /* the highest value that any call has returned */
    uint64_t possible;     /* increments that were sent and are not known to have failed */
    uint8_t returned[VALUE_MAX / 8];
};

/* Outside the nodes, so that it survives their crashes. */
struct ledger {
    const struct sim_run_options *options;
    struct sim_run_result *result;
    struct skein_sim *sim;
    uint32_t node_count;
    enum skein_partition_scheme scheme;
    struct skein_partition_policy policy;
    uint64_t think_ns_max;
    bool settled, may_lose_disk;
    uint32_t verified; /* nodes, a bit each */
    /* Of the store. */
    uint32_t group_count;
    uint32_t witness;        /* its number, or 0 */
    uint64_t partitioned_ns; /* when an operator asks for the first map; 0: the nodes' flags do */
    uint32_t described, mapped; /* nodes, a bit each */
    struct counter counters[SIM_COUNTER_COUNT];
};

static inline uint64_t
below(uint64_t limit)
{
    return skein_random() % limit;
}

static inline bool
nap(uint64_t ns_max)
{
    return skein_sleep(skein_deadline_in(1 + below(ns_max))) == 0;
}

/* ledger_attach - call it first in each process. */
void ledger_attach(struct ledger *ledger, struct skein_sim *sim);
/* ledger_keeps_running - sleep a while. Now and then it tells a node to stop in an orderly way. */
bool ledger_keeps_running(struct ledger *ledger, struct partition_shard *shard);
/* ledger_judge - a call returned @value for counter @key, which was @least when the call began. */
void ledger_judge(struct ledger *ledger, uint8_t key, bool wrote, uint64_t least, uint64_t value);

/* The main functions of skein_sim_options; @arg is the ledger. */
int sim_library_node(struct skein_sim *sim, uint32_t number, void *arg);
int sim_library_workload(struct skein_sim *sim, void *arg);
int sim_store_node(struct skein_sim *sim, uint32_t number, void *arg);
int sim_store_workload(struct skein_sim *sim, void *arg);

#endif
