/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/sim/scenario.h"

#include <strings.h>

const struct sim_scenario sim_scenarios[] = {
    {"partition", "the network splits, loses one direction, or clogs", "split,one-way,clog"},
    {"split-brain", "a leader of five is cut off or frozen while the others elect a new one",
     "isolate-leader,split,pause", .node_count = 5},
    {"election", "leaders crash, stall and hand over, with faults timed to hit votes",
     "isolate-leader,crash,pause,transfer,aimed", "aimed=on,fault-gap-ms=1000"},
    {"message-loss", "a tenth of the messages is lost, and others repeat or arrive late", "link",
     "loss=10%,repeat=5%,late=10%,tcp=off,upgrade=off"},
    {"crash-recovery", "nodes crash and lose power, singly and together, and tear their writes",
     "crash,crash-all,stop,aimed", "torn=on,aimed-write=on"},
    {"concurrent-proposals", "16 busy clients write through all nodes while the leader changes",
     "transfer,isolate-leader", "think-ms=40", .client_count = 16},
    {"snapshot-compaction", "the log is compacted constantly, so returning nodes need a snapshot",
     "crash,split,wipe", "checkpoint-bytes=2048,keep-bytes=0"},
    {"membership-change", "members join and leave during crashes and partitions", "crash,split",
     .members = true},
    {"rolling-upgrade", "nodes of the previous version are replaced one by one, during crashes",
     "stop,crash", "upgrade=on,keys=off"},
    {NULL},
};

int
sim_scenario_apply(const char *name, struct sim_run_options *run)
{
    const struct sim_scenario *scenario = sim_scenarios;
    while (scenario->name && strcasecmp(scenario->name, name) != 0)
        scenario++;
    if (!scenario->name)
        return -SKEIN_ENOTFOUND;
    char why[SIM_SETTINGS_WHY_BYTES], setting[64];
    int rc = sim_faults_parse(scenario->faults, &run->faults_off);
    for (int fault = 0; rc == 0 && fault < SIM_FAULT_COUNT; fault++) {
        snprintf(setting, sizeof(setting), "%s=on", sim_fault_name((enum sim_fault)fault));
        rc = run->faults_off >> fault & 1 ? 0 : sim_settings_take(&run->settings, setting, why);
    }
    if (rc == 0 && scenario->settings)
        rc = sim_settings_list(&run->settings, scenario->settings, why);
    skein_assert(rc == 0);
    run->node_count = run->node_count ? run->node_count : scenario->node_count;
    run->client_count = run->client_count ? run->client_count : scenario->client_count;
    run->members = run->members || scenario->members;
    return 0;
}
