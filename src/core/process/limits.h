/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_LIMITS_H
#define CORE_LIMITS_H

#include <stdbool.h>
#include <stdint.h>

/*
 * Reads the kernel's resource limits for this process. These functions block, so call them at
 * startup.
 */

/* limits_cgroup_memory - the lowest memory limit of this process's cgroup and its parents, in
 * bytes; 0 if there is none. @root is "", or a test's stand-in for the file system. */
uint64_t limits_cgroup_memory(const char *root);
/*
 * limits_memory - return the lowest of the cgroup's memory limit, RLIMIT_DATA and RLIMIT_AS, or 0
 * if there is no limit.
 */
uint64_t limits_memory(void);
/*
 * limits_keep_memory - freeze the result of limits_memory, so that the settings derived from it do
 * not change at a reload. Call it before other threads start.
 */
void limits_keep_memory(void);

struct limits_cgroup {
    uint64_t max_bytes, high_bytes; /* the lowest memory.max and memory.high; 0: none */
    uint64_t kernel_bytes; /* page tables, sockets and the like, which count against the limits */
};
/*
 * limits_cgroup_read - read the cgroup's memory limits. It reads only the kernel's virtual files,
 * and so may be called at any time.
 * **Returns** false if a file could not be read, for example for lack of descriptors.
 */
bool limits_cgroup_read(const char *root, struct limits_cgroup *out_cgroup);

/*
 * limits_shard_count - return how many shards fit the limits on memory, threads and open files. The
 * result is at least 1, and UINT_MAX if there is no limit. @out_limit names the tightest limit.
 */
unsigned limits_shard_count(const char *root, const char **out_limit);
/*
 * limits_address_space - return the total address space that mapped files may use, which is about
 * half of what the process has. It maps nothing to find that out.
 */
uint64_t limits_address_space(const char *root);
/* limits_raise_descriptors - raise the soft limit of open files to the hard one.
 * **Returns** the limit; 0 if there is none. */
uint32_t limits_raise_descriptors(void);
/* limits_idle_us - the total time for which the processors that this thread may use have been idle;
 * 0 if that is unknown, or if it may use fewer than @cpu_count_min. It only reads /proc/stat, and
 * may be called at any time. */
uint64_t limits_idle_us(const char *root, unsigned cpu_count_min);

#endif
