/* SPDX-License-Identifier: Apache-2.0 */
#include "core/smp/placement.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/have.h"

#define TEXT_BYTES 16384

/*
 * Reads a file into @text and terminates it.
 * **Returns** the bytes read, at most @size - 1, or -errno.
 */
static int
read_text(const char *root, const char *path, char *text, size_t size)
{
    char whole[512];
    if ((size_t)snprintf(whole, sizeof(whole), "%s%s", root, path) >= sizeof(whole))
        return -ENAMETOOLONG;
    int fd = open(whole, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return -errno;
    size_t count = 0;
    ssize_t n;
    do {
        n = read(fd, text + count, size - 1 - count);
        if (n > 0)
            count += (size_t)n;
    } while ((n > 0 && count < size - 1) || (n < 0 && errno == EINTR));
    int rc = n < 0 ? -errno : (int)count;
    close(fd);
    text[count] = '\0';
    return rc;
}

static const char *
parse_number(const char *at, unsigned *out_number, unsigned count_max)
{
    unsigned number = 0;
    if (*at < '0' || *at > '9')
        return NULL;
    for (; *at >= '0' && *at <= '9'; at++) {
        number = number * 10 + (unsigned)(*at - '0');
        if (number >= count_max)
            return NULL;
    }
    *out_number = number;
    return at;
}

int
placement_list_parse(const char *text, bool *out_set, unsigned count_max)
{
    int count = 0;
    memset(out_set, 0, count_max * sizeof(*out_set));
    const char *at = text + strspn(text, " \t");
    for (;; at++) {
        unsigned first = 0;
        at = parse_number(at, &first, count_max);
        unsigned last = first;
        if (at && *at == '-')
            at = parse_number(at + 1, &last, count_max);
        if (!at || last < first)
            return -SKEIN_EINVALID;
        for (unsigned i = first; i <= last; i++) {
            count += !out_set[i];
            out_set[i] = true;
        }
        if (*at != ',')
            break;
    }
    return at[strspn(at, " \t\n")] == '\0' ? count : -SKEIN_EINVALID;
}

static bool
read_list(const char *root, const char *path, bool *out_set, unsigned count_max, char *text)
{
    return read_text(root, path, text, TEXT_BYTES) > 0 &&
           placement_list_parse(text, out_set, count_max) > 0;
}

static void
ask_for_allowed(bool *allowed)
{
#if HAVE_AFFINITY
    cpu_set_t cpus;
    /* Ask about the process's first thread, which is also the one that /proc/self describes. */
    if (sched_getaffinity(getpid(), sizeof cpus, &cpus) == 0 && CPU_COUNT(&cpus) > 0) {
        for (unsigned i = 0; i < PLACEMENT_CPU_MAX; i++)
            allowed[i] = CPU_ISSET(i, &cpus);
        return;
    }
#endif
    long count = sysconf(_SC_NPROCESSORS_ONLN);
    for (long i = 0; i < (long)PLACEMENT_CPU_MAX; i++)
        allowed[i] = i == 0 || i < count;
}

/*
 * Reads the line "Cpus_allowed_list:\t0-1\n" of /proc/self/status. Returns false if the line is
 * missing, as under gVisor, or the file is, as in a chroot or on another system.
 */
static bool
read_allowed(const char *root, bool *allowed, char *text)
{
    static const char key[] = "Cpus_allowed_list:";
    if (read_text(root, "/proc/self/status", text, TEXT_BYTES) <= 0)
        return false;
    char *line = strstr(text, key);
    if (!line)
        return false;
    line += sizeof(key) - 1;
    line[strcspn(line, "\n")] = '\0';
    return placement_list_parse(line, allowed, PLACEMENT_CPU_MAX) > 0;
}

static int
narrow(bool *allowed, const char *cpus, char why[SKEIN_WHY_BYTES_MAX])
{
    bool wanted[PLACEMENT_CPU_MAX];
    if (placement_list_parse(cpus, wanted, PLACEMENT_CPU_MAX) < 0) {
        snprintf(why, SKEIN_WHY_BYTES_MAX,
                 "cpus: \"%.100s\" is not a list of processors like 0-3,8", cpus);
        return -SKEIN_EINVALID;
    }
    for (unsigned i = 0; i < PLACEMENT_CPU_MAX; i++) {
        if (wanted[i] && !allowed[i]) {
            snprintf(why, SKEIN_WHY_BYTES_MAX,
                     "cpus: the process may not use processor %u (see taskset -p, cpuset)", i);
            return -SKEIN_EINVALID;
        }
        allowed[i] = wanted[i];
    }
    return 0;
}

/* Reads the NUMA node of each processor. A machine without these files has one node. */
static void
read_nodes(const char *root, unsigned *nodes, char *text)
{
    bool online[PLACEMENT_NODE_MAX];
    bool members[PLACEMENT_CPU_MAX];
    if (!read_list(root, "/sys/devices/system/node/online", online, PLACEMENT_NODE_MAX, text))
        return;
    for (unsigned node = 0; node < PLACEMENT_NODE_MAX; node++) {
        char path[80];
        snprintf(path, sizeof(path), "/sys/devices/system/node/node%u/cpulist", node);
        /* Skip a NUMA node that has only memory, whose list of processors is empty. */
        if (!online[node] || !read_list(root, path, members, PLACEMENT_CPU_MAX, text))
            continue;
        for (unsigned i = 0; i < PLACEMENT_CPU_MAX; i++)
            if (members[i])
                nodes[i] = node;
    }
}

/* Returns how many hardware threads of the same core have a lower number than processor @number. */
static unsigned
read_thread(const char *root, unsigned number, char *text)
{
    bool siblings[PLACEMENT_CPU_MAX];
    char path[100];
    unsigned thread = 0;
    snprintf(path, sizeof(path), "/sys/devices/system/cpu/cpu%u/topology/thread_siblings_list",
             number);
    if (!read_list(root, path, siblings, PLACEMENT_CPU_MAX, text))
        return 0;
    for (unsigned i = 0; i < number; i++)
        thread += siblings[i];
    return thread;
}

int
placement_read(struct placement *out_placement, const char *root, const char *cpus,
               char out_why[SKEIN_WHY_BYTES_MAX])
{
    char text[TEXT_BYTES];
    bool allowed[PLACEMENT_CPU_MAX];
    unsigned nodes[PLACEMENT_CPU_MAX] = {0};
    bool used[PLACEMENT_NODE_MAX] = {false};
    struct placement_cpu *cpu = out_placement->cpus;
    if (root[0] && access(root, F_OK) < 0) {
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "%s: %s", root, strerror(errno));
        return -SKEIN_EINVALID;
    }
    if (!read_allowed(root, allowed, text))
        ask_for_allowed(allowed);
    if (cpus && narrow(allowed, cpus, out_why) < 0)
        return -SKEIN_EINVALID;
    read_nodes(root, nodes, text);
    for (unsigned i = 0; i < PLACEMENT_CPU_MAX; i++) {
        if (!allowed[i])
            continue;
        cpu->thread = read_thread(root, i, text);
        cpu->number = i;
        cpu->node = nodes[i];
        used[cpu->node] = true;
        cpu++;
    }
    out_placement->cpu_count = (unsigned)(cpu - out_placement->cpus);
    out_placement->node_count = 0;
    for (unsigned i = 0; i < PLACEMENT_NODE_MAX; i++)
        out_placement->node_count += used[i];
    skein_assert(out_placement->cpu_count > 0);
    return 0;
}

static int
by_thread_and_node(const void *left, const void *right)
{
    const struct placement_cpu *a = left;
    const struct placement_cpu *b = right;
    if (a->thread != b->thread)
        return a->thread < b->thread ? -1 : 1;
    if (a->node != b->node)
        return a->node < b->node ? -1 : 1;
    return a->number < b->number ? -1 : a->number > b->number;
}

struct turned {
    unsigned turn; /* its position among the processors with the same node and thread */
    struct placement_cpu cpu;
};

static int
by_turn(const void *left, const void *right)
{
    const struct turned *a = left;
    const struct turned *b = right;
    if (a->cpu.thread != b->cpu.thread)
        return a->cpu.thread < b->cpu.thread ? -1 : 1;
    if (a->turn != b->turn)
        return a->turn < b->turn ? -1 : 1;
    return a->cpu.node < b->cpu.node ? -1 : a->cpu.node > b->cpu.node;
}

void
placement_order(struct placement *placement, bool spread)
{
    struct placement_cpu *cpus = placement->cpus;
    qsort(cpus, placement->cpu_count, sizeof(cpus[0]), by_thread_and_node);
    if (!spread)
        return;
    struct turned turned[PLACEMENT_CPU_MAX];
    for (unsigned i = 0; i < placement->cpu_count; i++) {
        bool same =
            i > 0 && cpus[i].node == cpus[i - 1].node && cpus[i].thread == cpus[i - 1].thread;
        turned[i] = (struct turned){.turn = same ? turned[i - 1].turn + 1 : 0, .cpu = cpus[i]};
    }
    qsort(turned, placement->cpu_count, sizeof(turned[0]), by_turn);
    for (unsigned i = 0; i < placement->cpu_count; i++)
        cpus[i] = turned[i].cpu;
}

int
placement_memory_node(const struct placement *placement, struct placement_cpu cpu)
{
    return placement->node_count > 1 ? (int)cpu.node : -1;
}

/* Returns a cgroup's CPU quota in processors, rounded up, or UINT_MAX if it has none. */
static unsigned
quota_of(const char *root, const char *cgroup, bool unified)
{
    char path[400], text[64], *end;
    snprintf(path, sizeof(path),
             unified ? "/sys/fs/cgroup%.300s/cpu.max" : "/sys/fs/cgroup/cpu%.300s/cpu.cfs_quota_us",
             cgroup);
    if (read_text(root, path, text, sizeof(text)) <= 0)
        return UINT_MAX;
    long long quota_us = strtoll(text, &end, 10), period_us = strtoll(end, NULL, 10);
    snprintf(path, sizeof(path), "/sys/fs/cgroup/cpu%.300s/cpu.cfs_period_us", cgroup);
    if (!unified && read_text(root, path, text, sizeof(text)) > 0)
        period_us = strtoll(text, NULL, 10);
    if (quota_us <= 0 || period_us <= 0 || quota_us / period_us >= PLACEMENT_CPU_MAX)
        return UINT_MAX;
    return (unsigned)((quota_us - 1) / period_us + 1);
}

unsigned
placement_quota(const char *root)
{
    char text[TEXT_BYTES], *rest;
    unsigned least = UINT_MAX;
    if (read_text(root, "/proc/self/cgroup", text, sizeof(text)) <= 0)
        return least;
    /* Each line is ID:CONTROLLERS:PATH, and cgroup v2 names no controllers. */
    for (char *line = strtok_r(text, "\n", &rest); line; line = strtok_r(NULL, "\n", &rest)) {
        char *controllers = strchr(line, ':'),
             *cgroup = controllers ? strchr(controllers + 1, ':') : NULL;
        if (!cgroup)
            continue;
        bool unified = cgroup++ == controllers + 1;
        if (!unified && !strstr(line, "cpu:") && !strstr(line, "cpu,"))
            continue;
        /*
         * Check the cgroup and each parent up to the root. A parent's quota applies too, and a
         * container may see its own cgroup as the root.
         */
        for (char *end = cgroup + strlen(cgroup); end; end = strrchr(cgroup, '/')) {
            *end = '\0';
            unsigned quota = quota_of(root, cgroup, unified);
            least = quota < least ? quota : least;
        }
    }
    return least;
}

bool
placement_is_virtual(const char *root)
{
    static const char *const paths[] = {
        "/sys/class/dmi/id/product_name", "/sys/class/dmi/id/sys_vendor",
        "/sys/firmware/devicetree/base/compatible",
        "/sys/firmware/devicetree/base/hypervisor/compatible", "/sys/hypervisor/type"};
    static const char *const names[] = {"Virtual",
                                        "KVM",
                                        "QEMU",
                                        "VMware",
                                        "Parallels",
                                        "xen",
                                        "dummy-virt",
                                        "OpenStack",
                                        "Alibaba Cloud",
                                        "Google Compute Engine",
                                        "Amazon EC2",
                                        "Hetzner",
                                        "Cloud Hypervisor"};
    for (size_t i = 0; i < BASE_COUNT_OF(paths); i++) {
        char text[256];
        if (read_text(root, paths[i], text, sizeof(text)) <= 0)
            continue;
        /* A cloud also rents out whole machines, with names such as "c7g.metal". */
        if (strstr(text, ".metal"))
            return false;
        for (size_t k = 0; k < BASE_COUNT_OF(names); k++)
            if (strstr(text, names[k]))
                return true;
    }
    return false;
}
