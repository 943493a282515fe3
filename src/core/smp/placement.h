/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_PLACEMENT_H
#define CORE_PLACEMENT_H

#include <stdbool.h>

#include "core/backend/thread.h"
#include "skein/runtime.h"

/*
 * Decides which processor each shard gets.
 *
 * Read, below a root directory (a fake one in tests):
 *   /proc/self/status                                        Cpus_allowed_list: the cpuset
 *   /sys/devices/system/node/online, nodeN/cpulist           NUMA nodes; none: one node
 *   /sys/devices/system/cpu/cpuN/topology/thread_siblings_list   who shares a core; none: nobody
 *
 * A file that cannot be read or understood counts as absent. The cpuset then comes from a system
 * call.
 */

#define PLACEMENT_CPU_MAX 1024u
#define PLACEMENT_NODE_MAX THREAD_MEMORY_NODE_MAX

struct placement_cpu {
    unsigned number;
    unsigned node;
    unsigned thread; /* 0: the first hardware thread of its core, 1: the second ... */
};

struct placement {
    unsigned cpu_count;
    unsigned node_count; /* nodes that have a processor we may use */
    struct placement_cpu cpus[PLACEMENT_CPU_MAX];
};

/*
 * placement_list_parse - parse a list such as "0-3,8" into @out_set, which has one bool for each
 * number below @count_max. Trailing white space is ignored.
 * **Returns** the size of the set, or -SKEIN_EINVALID if the list is malformed or empty, or has a
 * number that is too high.
 */
int placement_list_parse(const char *text, bool *out_set, unsigned count_max) SKEIN_MUST_CHECK;

/*
 * placement_read - list the processors that the process may use, in order of their numbers. @root
 * is "", or a directory that stands for /. @cpus is a list that narrows the result, or NULL.
 * **Returns** 0; -SKEIN_EINVALID with the reason in @out_why if @root is missing, or if @cpus is
 * malformed or names a processor that the process may not use.
 */
int placement_read(struct placement *out_placement, const char *root, const char *cpus,
                   char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* placement_quota - how many processors' worth of time the process's cgroup allows, rounded up;
 * UINT_MAX if there is no quota or it cannot be read. */
unsigned placement_quota(const char *root);

/* placement_is_virtual - whether the firmware's description of the machine names a hypervisor or a
 * cloud. Only x86 has an instruction that tells. */
bool placement_is_virtual(const char *root);

/*
 * placement_order - sort the processors by hardware thread, then by NUMA node, and then by number.
 * The first hardware threads of all cores thus come before the second ones. With @spread, the nodes
 * alternate. Shard i gets cpus[i % cpu_count].
 */
void placement_order(struct placement *placement, bool spread);

/*
 * placement_memory_node - return the NUMA node for the memory of a shard on @cpu, or -1 if there is
 * only one node.
 */
int placement_memory_node(const struct placement *placement, struct placement_cpu cpu);

#endif
