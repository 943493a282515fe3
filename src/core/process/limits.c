/* SPDX-License-Identifier: Apache-2.0 */
#include "core/process/limits.h"

#include <errno.h>
#include <limits.h>
#include <sched.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>
#ifdef __linux__
#include <sys/auxv.h>
#endif

#include "base/amount.h"
#include "base/assert.h"
#include "base/have.h"
#include "skein/memory.h"

/* cgroup v1 reports "no limit" as a number near 2^63. */
#define NONE_FROM (UINT64_C(1) << 60)

static uint64_t
lower(uint64_t limit, uint64_t other)
{
    return other == 0 || other >= NONE_FROM || (limit && limit < other) ? limit : other;
}

struct controller {
    const char *name, *file, *v1_file; /* v1_file may be NULL */
    uint64_t (*parse)(FILE *file);
};

/*
 * Opens a file that holds a limit. If descriptors or memory have run out, this sets @has_failed,
 * because the limit is then unknown. A file that is absent or forbidden just means "no limit".
 */
static FILE *
open_file(const char *path, bool *has_failed)
{
    FILE *file = fopen(path, "re");
    if (!file && (errno == EMFILE || errno == ENFILE || errno == ENOMEM))
        *has_failed = true;
    return file;
}

static uint64_t
parse_number(FILE *file)
{
    char text[32];
    return fgets(text, sizeof text, file) ? strtoull(text, NULL, 10) : 0;
}

/* The sum of the numbers in the lines that begin with one of @names. */
static uint64_t
sum_fields(FILE *file, const char *const *names)
{
    char line[128];
    uint64_t sum = 0;
    while (fgets(line, sizeof line, file))
        for (const char *const *name = names; *name; name++)
            if (strncmp(line, *name, strlen(*name)) == 0)
                sum += strtoull(line + strlen(*name), NULL, 10);
    return sum;
}

/* Sums the kernel memory in memory.stat that cannot be reclaimed, which excludes caches. */
static uint64_t
parse_kernel_bytes(FILE *file)
{
    return sum_fields(file, (const char *const[]){"pagetables ", "sock ", "kernel_stack ",
                                                  "slab_unreclaimable ", NULL});
}

static uint64_t
limit_of(const char *root, const char *cgroup, bool unified, struct controller controller,
         bool *has_failed)
{
    char path[1024];
    if (unified)
        snprintf(path, sizeof path, "%.400s/sys/fs/cgroup%.500s/%s", root, cgroup, controller.file);
    else if (controller.v1_file)
        snprintf(path, sizeof path, "%.400s/sys/fs/cgroup/%s%.500s/%s", root, controller.name,
                 cgroup, controller.v1_file);
    else
        return 0;
    FILE *file = open_file(path, has_failed);
    if (!file)
        return 0;
    uint64_t bytes = controller.parse(file);
    *has_failed |= ferror(file) != 0;
    fclose(file);
    return bytes;
}

static uint64_t
cgroup_limit(const char *root, struct controller controller, bool *has_failed)
{
    char line[600];
    uint64_t least = 0;
    snprintf(line, sizeof line, "%.400s/proc/self/cgroup", root);
    FILE *file = open_file(line, has_failed);
    if (!file)
        return 0;
    /* Each line is ID:CONTROLLERS:PATH, and cgroup v2 names no controllers. */
    while (fgets(line, sizeof line, file)) {
        char *controllers = strchr(line, ':');
        char *cgroup = controllers ? strchr(controllers + 1, ':') : NULL;
        if (!cgroup)
            continue;
        bool unified = cgroup++ == controllers + 1;
        cgroup[-1] = '\0';
        if (!unified && !strstr(controllers, controller.name))
            continue;
        /* Check the cgroup and each parent up to the root, since a container may see its own cgroup
         * as the root.
         */
        for (char *end = cgroup + strcspn(cgroup, "\n"); end; end = strrchr(cgroup, '/')) {
            *end = '\0';
            least = lower(least, limit_of(root, cgroup, unified, controller, has_failed));
            /*
             * When reading memory.stat, use only the innermost cgroup that has statistics. A
             * parent's statistics include its other children, and cost more to read.
             */
            if (least && controller.parse == parse_kernel_bytes)
                break;
        }
    }
    fclose(file);
    return least;
}

static const struct controller memory_max = {"memory", "memory.max", "memory.limit_in_bytes",
                                             parse_number};
static const struct controller memory_high = {"memory", "memory.high", NULL, parse_number};
static const struct controller memory_stat = {"memory", "memory.stat", NULL, parse_kernel_bytes};
static const struct controller pids_max = {"pids", "pids.max", "pids.max", parse_number};

uint64_t
limits_cgroup_memory(const char *root)
{
    return cgroup_limit(root, memory_max, &(bool){false});
}

/*
 * Returns the size of the process's page tables, as an estimate of its kernel memory under cgroup
 * v1. That version charges page tables without listing them in its statistics, and does not charge
 * sockets.
 */
static uint64_t
page_table_bytes(const char *root, bool *has_failed)
{
    char path[600];
    snprintf(path, sizeof path, "%.400s/proc/self/status", root);
    FILE *file = open_file(path, has_failed);
    if (!file)
        return 0;
    uint64_t kibibytes = sum_fields(file, (const char *const[]){"VmPTE:", NULL});
    fclose(file);
    return kibibytes << 10;
}

bool
limits_cgroup_read(const char *root, struct limits_cgroup *out_cgroup)
{
    bool has_failed = false;
    *out_cgroup = (struct limits_cgroup){.max_bytes = cgroup_limit(root, memory_max, &has_failed)};
    out_cgroup->high_bytes = cgroup_limit(root, memory_high, &has_failed);
    if (out_cgroup->max_bytes || out_cgroup->high_bytes)
        out_cgroup->kernel_bytes = amount_max(cgroup_limit(root, memory_stat, &has_failed),
                                              page_table_bytes(root, &has_failed));
    return !has_failed;
}

static uint64_t
resource_limit(int resource)
{
    struct rlimit limit;
    return getrlimit(resource, &limit) == 0 ? lower(0, limit.rlim_cur) : 0;
}

static bool is_memory_kept;
static uint64_t kept_memory_bytes;

void
limits_keep_memory(void)
{
    kept_memory_bytes = limits_memory();
    is_memory_kept = true;
}

uint64_t
limits_memory(void)
{
    if (is_memory_kept)
        return kept_memory_bytes;
    return lower(limits_cgroup_memory(""),
                 lower(resource_limit(RLIMIT_DATA), resource_limit(RLIMIT_AS)));
}

/*
 * In the table below, `share` is the amount of each limit that one shard needs. It is several times
 * what a shard and its helper threads use before they hold any data. The amounts for ulimit -d and
 * -v are larger than for the cgroup, because those limits also count stacks and buffers that were
 * never touched, and glibc reserves 64 MiB of address space for each thread's heap.
 */
unsigned
limits_shard_count(const char *root, const char **out_limit)
{
    const struct {
        const char *name;
        uint64_t amount, share;
    } limits[] = {
        {"the cgroup's memory", limits_cgroup_memory(root), 64 << 20},
        {"memory (ulimit -d)", resource_limit(RLIMIT_DATA), 128 << 20},
        {"address space (ulimit -v)", resource_limit(RLIMIT_AS), 1024 << 20},
        {"open files (ulimit -n)", resource_limit(RLIMIT_NOFILE), 16},
        {"threads (ulimit -u)", resource_limit(RLIMIT_NPROC), 8},
        {"the cgroup's threads", cgroup_limit(root, pids_max, &(bool){false}), 8},
    };
    unsigned least = UINT_MAX;
    for (size_t i = 0; i < BASE_COUNT_OF(limits); i++) {
        uint64_t count = (limits[i].amount + limits[i].share - 1) / limits[i].share;
        if (count == 0 || count >= least)
            continue;
        least = (unsigned)count;
        *out_limit = limits[i].name;
    }
    return least;
}

uint64_t
skein_memory_limit_bytes(void)
{
    return limits_memory();
}

/*
 * Returns the largest range below the main thread's stack in which nothing is mapped. That stack
 * lies at the top of the address space, whose size depends on the processor and on the kernel. A
 * trial mapping would tell the same, but an emulator needs gigabytes to keep track of one.
 */
static uint64_t
largest_unmapped_bytes(const char *root, uint64_t top)
{
    char line[600];
    snprintf(line, sizeof line, "%.400s/proc/self/maps", root);
    FILE *file = fopen(line, "re");
    if (!file)
        return top / 2;
    uint64_t largest = 0, previous_end = 0;
    for (bool is_start = true; fgets(line, sizeof line, file); is_start = strchr(line, '\n')) {
        char *at;
        uint64_t begin = strtoull(line, &at, 16);
        if (!is_start || *at != '-' || begin > top)
            continue;
        largest = amount_max(largest, amount_less(begin, previous_end));
        previous_end = strtoull(at + 1, NULL, 16);
    }
    fclose(file);
    return largest;
}

uint64_t
limits_address_space(const char *root)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_AS, &limit) == 0 && limit.rlim_cur != RLIM_INFINITY)
        return limit.rlim_cur / 2;
    uint64_t bytes = UINT64_C(1) << (sizeof(size_t) < 8 ? 30 : 46);
#ifdef __linux__
    /* The kernel puts these random bytes on the main thread's stack. */
    uint64_t unmapped_bytes = largest_unmapped_bytes(root, getauxval(AT_RANDOM));
#else
    uint64_t unmapped_bytes = largest_unmapped_bytes(root, 2 * bytes);
#endif
    while (bytes > unmapped_bytes)
        bytes /= 2;
    return bytes;
}

uint32_t
limits_raise_descriptors(void)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0)
        return 0;
    const struct rlimit raised = {limit.rlim_max, limit.rlim_max};
    rlim_t count = setrlimit(RLIMIT_NOFILE, &raised) == 0 ? limit.rlim_max : limit.rlim_cur;
    return count < UINT32_MAX ? (uint32_t)count : 0;
}

uint64_t
limits_idle_us(const char *root, unsigned cpu_count_min)
{
    uint64_t ticks = 0;
#if HAVE_AFFINITY
    char line[600];
    cpu_set_t allowed;
    if (sched_getaffinity(0, sizeof allowed, &allowed) != 0 ||
        (unsigned)CPU_COUNT(&allowed) < cpu_count_min)
        return 0;
    snprintf(line, sizeof line, "%.400s/proc/stat", root);
    FILE *file = fopen(line, "re");
    if (!file)
        return 0;
    /*
     * Add up the idle and iowait times of the allowed processors. Each line "cpuN" has the columns
     * user, nice, system, idle and iowait. The line "cpu" is the total, and is skipped.
     */
    while (fgets(line, sizeof line, file) && strncmp(line, "cpu", 3) == 0) {
        char *at;
        unsigned long cpu = strtoul(line + 3, &at, 10);
        if (line[3] == ' ' || cpu >= CPU_SETSIZE || !CPU_ISSET(cpu, &allowed))
            continue;
        for (int column = 0; column < 5; column++) {
            uint64_t count = strtoull(at, &at, 10);
            ticks += column >= 3 ? count : 0;
        }
    }
    fclose(file);
#endif
    return ticks * (1000000 / (uint64_t)sysconf(_SC_CLK_TCK));
}
