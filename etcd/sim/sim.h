/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_SIM_SIM_H
#define ETCD_SIM_SIM_H

#include "etcd/sim/record.h"
#include "skein/sim.h"

/* etcd_sim_options - the cluster and the faults that @seed stands for. */
struct skein_sim_options etcd_sim_options(uint64_t seed);

/* etcd_sim_run - run real nodes and their clients, and fill @record, which is zeroed, for
 * record_check. Returns as skein_sim_run. */
int etcd_sim_run(const struct skein_sim_options *options, struct record *record,
                 struct skein_sim_result *out_result);

/* etcd_sim_main - the command `skein-etcd sim`, from the word "sim" on. Returns the exit status. */
int etcd_sim_main(int argc, char **argv);

#endif
