/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_LIMITS_H
#define CORE_LIMITS_H

#include <stdbool.h>
#include <stdint.h>

/* What the kernel lets this process use. These block, so call them before the work begins. */

/* limits_cgroup_memory - the lowest memory limit of this process's cgroup and its parents, in
 * bytes; 0 if there is none. @root is "", or a test's stand-in for the file system. */
uint64_t limits_cgroup_memory(const char *root);
/* limits_memory - the lowest of that, RLIMIT_DATA and RLIMIT_AS; 0 if there is none. */
uint64_t limits_memory(void);
/* limits_keep_memory - make limits_memory keep its present answer, so that the settings that follow
 * from it stay as they are at a reload. Call it before other threads start. */
void limits_keep_memory(void);

struct limits_cgroup {
    uint64_t max_bytes, high_bytes; /* the lowest memory.max and memory.high; 0: none */
    uint64_t kernel_bytes; /* page tables, sockets and the like, which count against them */
};
/* limits_cgroup_read - it only reads the kernel's own files, and may be called at any time.
 * **Returns** false if one could not be read, as for lack of descriptors. */
bool limits_cgroup_read(const char *root, struct limits_cgroup *out_cgroup);

/* limits_shard_count - how many shards fit the limits on memory, threads and open files, at least
 * one. @out_limit names the tightest limit. UINT_MAX if there is none. */
unsigned limits_shard_count(const char *root, const char **out_limit);
/* limits_address_space - how much address space files may be mapped into, in all: about half of
 * what the process has. */
uint64_t limits_address_space(void);
/* limits_raise_descriptors - raise the soft limit of open files to the hard one.
 * **Returns** the limit; 0 if there is none. */
uint32_t limits_raise_descriptors(void);
/* limits_idle_us - the total time for which the processors that this thread may use have been idle;
 * 0 if that is unknown, or if it may use fewer than @cpu_count_min. It only reads /proc/stat, and
 * may be called at any time. */
uint64_t limits_idle_us(const char *root, unsigned cpu_count_min);

#endif
