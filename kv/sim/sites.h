/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_SITES_H
#define SIM_SITES_H

#include "sim/world/marks.h"

/* The marks and fault points of Skein's own code (base/sometimes.h), during a run of the store. */

struct sim_cluster;

/* Transactions of the nodes that met a conflict or shared a group, and those of them during which
 * a fault began, or a fault point fired in their own fiber. */
struct sim_contention {
    uint64_t contended_count, faulted_count;
};

/* sim_sites_table - every name in this program, with counts of zero. */
const struct sim_mark_table *sim_sites_table(void);
/* sim_sites_start - until sim_sites_stop, add what is reached to @reached and @contention, and fire
 * the points of the cluster's nodes while it has faults. A process has one such run at a time. */
void sim_sites_start(struct sim_cluster *cluster, struct sim_mark_set *reached,
                     struct sim_contention *contention);
void sim_sites_stop(void);
/* sim_sites_txn_failed_ns - when a fault point last made a healthy transaction fail, or 0. */
uint64_t sim_sites_txn_failed_ns(void);
/* sim_sites_on_fault - the fault @name has just begun. */
void sim_sites_on_fault(const char *name);

#endif
