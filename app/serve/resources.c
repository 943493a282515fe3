/* SPDX-License-Identifier: Apache-2.0 */
#include "app/serve/serve.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/utsname.h>
#include <unistd.h>

#include "base/mem_trim.h"
#include "base/amount.h"
#include "core/process/limits.h"
#include "node/memory.h"
#include "obs/log.h"
#include "skein/call.h"
#include "skein/shard.h"

static uint64_t
resident_pages(void)
{
    char line[128] = "";
    FILE *file = fopen("/proc/self/statm", "re");
    if (!file)
        return 0;
    const char *second = fgets(line, sizeof line, file) ? strchr(line, ' ') : NULL;
    fclose(file);
    return second ? strtoull(second, NULL, 10) : 0;
}

static uint64_t
microseconds(struct timeval time)
{
    return (uint64_t)time.tv_sec * 1000000 + (uint64_t)time.tv_usec;
}

static void
measure_process(struct kv_process *out_process)
{
    uint64_t page_bytes = (uint64_t)sysconf(_SC_PAGESIZE);
    struct rusage usage = {0};
    struct utsname system;
    (void)getrusage(RUSAGE_SELF, &usage);
    *out_process =
        (struct kv_process){.id = (uint64_t)getpid(),
                            .resident_bytes = resident_pages() * page_bytes,
                            .system_memory_bytes = (uint64_t)sysconf(_SC_PHYS_PAGES) * page_bytes,
                            .user_us = microseconds(usage.ru_utime),
                            .system_us = microseconds(usage.ru_stime)};
    if (uname(&system) == 0)
        snprintf(out_process->os, sizeof out_process->os, "%s %s %s", system.sysname,
                 system.release, system.machine);
}

/* A pinned shard sees only its own core, which says nothing about the others. */
static uint64_t
measure_idle_us(void)
{
    return limits_idle_us("", skein_shard_count());
}

static void
find_headroom(struct kv_resources *resources)
{
    resources->read_limits = node_memory_read_limits;
    if (node_memory_read_limits().bound_bytes == 0)
        return;
    /* The caps of commands follow from this, so it leaves memory.high out. */
    resources->machine_bytes = (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE);
    if (resources->process_bytes_max)
        resources->machine_bytes =
            amount_min(resources->machine_bytes, resources->process_bytes_max);
    resources->measure_headroom = headroom_measure;
    node_memory_judge_buffers();
}

void
serve_resources_find(struct kv_node_options *options)
{
    struct kv_resources *resources = &options->resources;
    uint32_t groups = options->replica.group_count ? options->replica.group_count : 1;
    resources->is_watched = true;
    resources->trim_heap = mem_trim;
    resources->measure_process = measure_process;
    resources->measure_idle_us = measure_idle_us;
    resources->process_bytes_max = limits_memory();
    resources->descriptor_count = limits_raise_descriptors();
    find_headroom(resources);
    uint32_t clients = kv_resources_clients_max(resources, groups);
    if (clients < options->server.client_count_max)
        obs_log(OBS_WARN, "serve", "the file descriptor limit is too low for the permitted clients",
                "descriptors=%" PRIu32 " clients_max=%" PRIu32 " fix=\"raise ulimit -n\"",
                resources->descriptor_count, clients);
}
