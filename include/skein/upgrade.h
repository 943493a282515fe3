/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_UPGRADE_H
#define SKEIN_UPGRADE_H

#include "skein/node.h"
#include "skein/sim.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Simulate the rolling upgrade of a service of skein/node.h. You supply both versions, with random
 * commands and queries.
 *
 *     struct skein_upgrade_options upgrade = SKEIN_UPGRADE_OPTIONS_INIT;
 *     upgrade.from = (struct skein_upgrade_version){&first, NULL, first_command};
 *     upgrade.to = (struct skein_upgrade_version){&second, &extras, second_command};
 *     upgrade.query = random_query;
 *     upgrade.run = skein_sim_run;
 *     rc = skein_upgrade_simulate(&upgrade, &sim_options, &result);
 *
 * Every node writes all the time, under the simulator's faults. All nodes but one are upgraded,
 * rolled back and upgraded again. Then the last one is upgraded, and the state is migrated. A node
 * restarts during the migration, and one after it. The run fails if:
 *
 * - a command gets a different reply on another replica, or when it is replayed by either version;
 * - after a command, two replicas answer a query differently;
 * - a step of the migration changes the answer to a query;
 * - a version cannot load what the other has stored, or the migration does not end.
 *
 * See docs/library/upgrades.md.
 *
 * Without skein/node.h, a stop writes no checkpoint, and each Raft group's edition counts only its
 * members.
 */

#define SKEIN_UPGRADE_REQUEST_BYTES_MAX 4096

struct skein_upgrade_version {
    /* its `arg` and the callbacks that take it are ignored */
    const struct skein_node_options *node;
    const struct skein_machine_extras *extras; /* may be NULL */
    /* command - write a command that this version would submit while skein_node_status reports
     * @edition, and return its length. It may depend only on the arguments. */
    size_t (*command)(void *arg, uint64_t random, uint16_t edition, void *out);
};

struct skein_upgrade_options {
    struct skein_upgrade_version from, to;
    /* query - likewise, a query that both versions know. The run sees the state through 16 of them.
     */
    size_t (*query)(void *arg, uint64_t random, void *out);
    void *arg;
    /* Set this to skein_sim_run, so that only programs which simulate need libskein-sim. */
    int (*run)(const struct skein_sim_options *options, struct skein_sim_result *out_result);
    const char *const *flags; /* further flags for every node, such as "--store=lmdb" */
    size_t flag_count;
    bool migration_changes_answers; /* set this if the migration is meant to change answers */
    uint64_t reserved[4];
};

#define SKEIN_UPGRADE_OPTIONS_INIT SKEIN_ZEROED

/*
 * skein_upgrade_simulate - run one seed. **Runs on** a thread that is not a shard.
 * @options: its functions and `arg` are ignored. **Returns** the same as skein_sim_run.
 */
int skein_upgrade_simulate(const struct skein_upgrade_options *upgrade,
                           const struct skein_sim_options *options,
                           struct skein_sim_result *out_result) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
