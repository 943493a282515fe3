/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_LIMITS_H
#define CORE_LIMITS_H

#include <stdint.h>

/* What the kernel lets this process use. These block, so call them before the work begins. */

/* limits_cgroup_memory - the lowest memory limit of this process's cgroup and its parents, in
 * bytes; 0 if there is none. @root is "", or a test's stand-in for the file system. */
uint64_t limits_cgroup_memory(const char *root);
/* limits_memory - the lowest of that, RLIMIT_DATA and RLIMIT_AS; 0 if there is none. */
uint64_t limits_memory(void);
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
