/* SPDX-License-Identifier: Apache-2.0 */
/* What the kernel knows of this process and its host. A source that cannot be read keeps its last
 * values, which are 0 at first. That happens in some containers, and while the process has no free
 * descriptors. */
#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "base/mem.h"
#include "core/housekeeping.h"
#include "core/io/work.h"
#include "core/owner.h"
#include "core/stand_in.h"
#include "skein/fiber.h"
#include "skein/shard.h"
#include "skein/telemetry.h"

#define PERIOD_NS UINT64_C(2000000000)
#define SECTOR_BYTES 512

/* The CPU modes, in the order of /proc/stat. */
static const char *const cpu_modes[] = {"user",   "nice", "system",  "idle",
                                        "iowait", "irq",  "softirq", "steal"};

struct sample {
    uint64_t cpu_us, resident_bytes, virtual_bytes, thread_count, start_s;
    uint64_t descriptor_count, descriptor_count_max, read_bytes, written_bytes;
    uint64_t cpu_count, load_hundredths, memory_bytes, available_bytes;
    uint64_t received_bytes, sent_bytes;
    uint64_t interfaces_received_bytes, interfaces_sent_bytes; /* the kernel's sums */
    uint64_t disk_bytes, disk_free_bytes, disk_read_bytes, disk_written_bytes, disk_busy_ms;
    uint64_t mode_ms[BASE_COUNT_OF(cpu_modes)];
};

struct skein_host_metrics {
    uint64_t magic; /* base/usage.h */
    struct owner_hold hold;
    struct skein_shard *shard;
    struct sample shown;
    struct sample next; /* owned by the helper thread while it runs */
    char *directory;
    struct skein_scope scope;
};

#define FIELD(member) SKEIN_FIELD(struct skein_host_metrics, shown.member)
static const struct skein_metric rows[] = {
    {"process_cpu_seconds_total", "CPU time of this process.", SKEIN_COUNTER, FIELD(cpu_us),
     .decimals = 6},
    {"process_resident_memory_bytes", "Resident memory of this process.", SKEIN_GAUGE,
     FIELD(resident_bytes)},
    {"process_virtual_memory_bytes", "Address space of this process.", SKEIN_GAUGE,
     FIELD(virtual_bytes)},
    {"process_threads", "Threads of this process.", SKEIN_GAUGE, FIELD(thread_count)},
    {"process_start_time_seconds", "When this process started, in Unix time.", SKEIN_GAUGE,
     FIELD(start_s)},
    {"process_open_fds", "Open file descriptors.", SKEIN_GAUGE, FIELD(descriptor_count)},
    {"process_max_fds", "The limit on file descriptors.", SKEIN_GAUGE, FIELD(descriptor_count_max)},
    {"process_disk_read_bytes_total", "Bytes that this process read from storage.", SKEIN_COUNTER,
     FIELD(read_bytes)},
    {"process_disk_written_bytes_total", "Bytes that this process wrote to storage.", SKEIN_COUNTER,
     FIELD(written_bytes)},
    {"skein_host_cpus", "CPUs of the host that are online.", SKEIN_GAUGE, FIELD(cpu_count)},
    {"skein_host_load1", "The host's load average over one minute.", SKEIN_GAUGE,
     FIELD(load_hundredths), .decimals = 2},
    {"skein_host_memory_bytes", "Memory of the host.", SKEIN_GAUGE, FIELD(memory_bytes)},
    {"skein_host_memory_available_bytes", "Memory that the host can provide without swapping.",
     SKEIN_GAUGE, FIELD(available_bytes)},
    {"skein_host_network_received_bytes_total", "Bytes received on all interfaces but loopback.",
     SKEIN_COUNTER, FIELD(received_bytes)},
    {"skein_host_network_sent_bytes_total", "Bytes sent on all interfaces but loopback.",
     SKEIN_COUNTER, FIELD(sent_bytes)},
};
static const struct skein_metric disk_rows[] = {
    {"skein_host_disk_bytes", "Size of the data's file system.", SKEIN_GAUGE, FIELD(disk_bytes)},
    {"skein_host_disk_free_bytes", "Available space in the data's file system.", SKEIN_GAUGE,
     FIELD(disk_free_bytes)},
    {"skein_host_disk_read_bytes_total", "Bytes read from the data's device.", SKEIN_COUNTER,
     FIELD(disk_read_bytes)},
    {"skein_host_disk_written_bytes_total", "Bytes written to the data's device.", SKEIN_COUNTER,
     FIELD(disk_written_bytes)},
    {"skein_host_disk_busy_seconds_total", "Time during which the data's device was busy.",
     SKEIN_COUNTER, FIELD(disk_busy_ms), .decimals = 3},
};
static const struct skein_metric mode_row = {"skein_host_cpu_seconds_total",
                                             "Time of all the host's CPUs, by mode.",
                                             SKEIN_COUNTER,
                                             0,
                                             8,
                                             .decimals = 3};

static void
parse_numbers(char *at, uint64_t *out_numbers, size_t count)
{
    for (size_t i = 0; i < count; i++)
        out_numbers[i] = strtoull(at, &at, 10);
}

/* Reads the numbers after @key, on the first line of @path that begins with it. Returns false, and
 * writes nothing, if it finds no such line. */
static bool
read_numbers(const char *path, const char *key, uint64_t *out_numbers, size_t count)
{
    char line[512];
    FILE *file = fopen(path, "re");
    if (!file)
        return false;
    bool found = false;
    while (!found && fgets(line, sizeof(line), file))
        found = strncmp(line, key, strlen(key)) == 0;
    if (found)
        parse_numbers(line + strlen(key), out_numbers, count);
    fclose(file);
    return found;
}

static void
read_kibibytes(const char *path, const char *key, uint64_t *out_bytes)
{
    if (read_numbers(path, key, out_bytes, 1))
        *out_bytes <<= 10;
}

/* Reads the process's start time from field 22 of /proc/self/stat, which is in ticks since boot.
 * Fields are counted from the last ')', because the program's name in field 2 may contain spaces
 * and parentheses. */
static uint64_t
read_start_s(void)
{
    char line[1024] = "";
    FILE *file = fopen("/proc/self/stat", "re");
    if (!file)
        return 0;
    (void)!fread(line, 1, sizeof(line) - 1, file);
    fclose(file);
    const char *at = strrchr(line, ')');
    for (int field = 2; at && field < 22; field++)
        at = strchr(at + 1, ' ');
    uint64_t boot_s;
    if (!at || !read_numbers("/proc/stat", "btime ", &boot_s, 1))
        return 0;
    return boot_s + strtoull(at, NULL, 10) / (uint64_t)sysconf(_SC_CLK_TCK);
}

static uint64_t
count_descriptors(const struct sample *sample)
{
    struct stat status;
    uint64_t count = 0;
    /* Since Linux 6.2, the size is the number of descriptors. */
    if (stat("/proc/self/fd", &status) == 0 && status.st_size > 0)
        return (uint64_t)status.st_size;
    DIR *directory = opendir("/proc/self/fd");
    if (!directory)
        return errno == EMFILE ? sample->descriptor_count_max : sample->descriptor_count;
    while (readdir(directory))
        count++;
    closedir(directory);
    return count > 3 ? count - 3 : 0; /* do not count ".", ".." and the listing's own descriptor */
}

static void
read_process(struct sample *sample)
{
    struct rusage usage;
    struct rlimit limit;
    if (getrusage(RUSAGE_SELF, &usage) == 0) {
        sample->cpu_us = (uint64_t)(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) * 1000000 +
                         (uint64_t)(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec);
        sample->read_bytes = (uint64_t)usage.ru_inblock * SECTOR_BYTES;
        sample->written_bytes = (uint64_t)usage.ru_oublock * SECTOR_BYTES;
    }
    if (getrlimit(RLIMIT_NOFILE, &limit) == 0)
        sample->descriptor_count_max = limit.rlim_cur;
    if (sample->start_s == 0)
        sample->start_s = read_start_s();
    read_kibibytes("/proc/self/status", "VmRSS:", &sample->resident_bytes);
    read_kibibytes("/proc/self/status", "VmSize:", &sample->virtual_bytes);
    read_numbers("/proc/self/status", "Threads:", &sample->thread_count, 1);
    sample->descriptor_count = count_descriptors(sample);
}

/* The kernel's sum falls when an interface is removed, but a counter must not. Otherwise a scraper
 * would see a restart, and count all remaining bytes as new. */
static void
add_growth(uint64_t *counter, uint64_t *last_sum, uint64_t sum)
{
    if (sum > *last_sum)
        *counter += sum - *last_sum;
    *last_sum = sum;
}

static void
read_network(struct sample *sample)
{
    char line[512];
    FILE *file = fopen("/proc/net/dev", "re");
    if (!file)
        return;
    uint64_t received_bytes = 0, sent_bytes = 0;
    while (fgets(line, sizeof(line), file)) {
        uint64_t numbers[9];
        char *colon = strrchr(line, ':');
        if (!colon || strncmp(line + strspn(line, " "), "lo:", 3) == 0)
            continue;
        parse_numbers(colon + 1, numbers, BASE_COUNT_OF(numbers));
        received_bytes += numbers[0];
        sent_bytes += numbers[8];
    }
    fclose(file);
    add_growth(&sample->received_bytes, &sample->interfaces_received_bytes, received_bytes);
    add_growth(&sample->sent_bytes, &sample->interfaces_sent_bytes, sent_bytes);
}

static void
read_host(struct sample *sample)
{
    uint64_t ticks[BASE_COUNT_OF(cpu_modes)] = {0};
    double load;
    read_numbers("/proc/stat", "cpu ", ticks, BASE_COUNT_OF(ticks));
    for (size_t i = 0; i < BASE_COUNT_OF(ticks); i++) {
        uint64_t ms = ticks[i] * 1000 / (uint64_t)sysconf(_SC_CLK_TCK);
        /* Keep the maximum, because the kernel's iowait can decrease, but a counter must not. */
        sample->mode_ms[i] = ms > sample->mode_ms[i] ? ms : sample->mode_ms[i];
    }
    if (getloadavg(&load, 1) == 1)
        sample->load_hundredths = (uint64_t)(load * 100);
    sample->cpu_count = (uint64_t)sysconf(_SC_NPROCESSORS_ONLN);
    read_kibibytes("/proc/meminfo", "MemTotal:", &sample->memory_bytes);
    read_kibibytes("/proc/meminfo", "MemAvailable:", &sample->available_bytes);
    read_network(sample);
}

static void
read_disk(struct sample *sample, const char *directory)
{
    struct statvfs space;
    struct stat status;
    uint64_t numbers[10] = {0};
    char path[64];
    if (statvfs(directory, &space) != 0 || stat(directory, &status) != 0)
        return;
    sample->disk_bytes = (uint64_t)space.f_blocks * space.f_frsize;
    sample->disk_free_bytes = (uint64_t)space.f_bavail * space.f_frsize;
    snprintf(path, sizeof(path), "/sys/dev/block/%u:%u/stat", major(status.st_dev),
             minor(status.st_dev));
    if (!read_numbers(path, "", numbers, BASE_COUNT_OF(numbers)))
        return;
    sample->disk_read_bytes = numbers[2] * SECTOR_BYTES;
    sample->disk_written_bytes = numbers[6] * SECTOR_BYTES;
    sample->disk_busy_ms = numbers[9];
}

static int64_t
read_blocking(void *arg)
{
    struct skein_host_metrics *metrics = arg;
    /* Read nothing in a simulation, because real figures would make its replies differ between
     * runs. */
    if (stand_in_has_main())
        return 0;
    read_process(&metrics->next);
    read_host(&metrics->next);
    if (metrics->directory)
        read_disk(&metrics->next, metrics->directory);
    return 0;
}

static void
refresh(struct skein_host_metrics *metrics)
{
    if (work_own(read_blocking, metrics) == 0)
        metrics->shown = metrics->next;
}

static void
run(void *arg)
{
    while (skein_sleep(housekeeping_deadline(PERIOD_NS)) == 0)
        refresh(arg);
}

int
skein_host_metrics_open(struct skein_host_metrics **out_metrics, const char *directory)
{
    struct skein_host_metrics *metrics = mem_zalloc(sizeof(*metrics));
    OBJECT_OPEN(metrics);
    struct skein_metrics *registry = skein_shard_metrics();
    metrics->shard = skein_shard_current();
    owner_hold_acquire(&metrics->hold, "skein_host_metrics_close");
    metrics->directory = directory ? mem_strdup(directory) : NULL;
    skein_scope_init(&metrics->scope);
    refresh(metrics);
    /* Errors are ignored, because a full metrics registry counts the metrics that it refuses. */
    (void)!skein_metrics_add(registry, metrics, rows, BASE_COUNT_OF(rows), NULL, 0);
    if (directory)
        (void)!skein_metrics_add(registry, metrics, disk_rows, BASE_COUNT_OF(disk_rows), NULL, 0);
    for (size_t i = 0; i < BASE_COUNT_OF(cpu_modes); i++) {
        struct skein_label label = {"mode", cpu_modes[i]};
        (void)!skein_metrics_add(registry, &metrics->shown.mode_ms[i], &mode_row, 1, &label, 1);
    }
    int rc = skein_spawn(&metrics->scope, "host-metrics", run, metrics, SKEIN_STACK_SMALL);
    if (rc < 0)
        skein_host_metrics_close(metrics);
    else
        *out_metrics = metrics;
    return rc;
}

void
skein_host_metrics_close(struct skein_host_metrics *metrics)
{
    OBJECT_CHECK_OR_NULL(metrics);
    if (!metrics)
        return;
    OWNER_CHECK(metrics->shard);
    skein_scope_cancel(&metrics->scope);
    skein_scope_join(&metrics->scope);
    skein_metrics_remove(skein_shard_metrics(), metrics);
    for (size_t i = 0; i < BASE_COUNT_OF(cpu_modes); i++)
        skein_metrics_remove(skein_shard_metrics(), &metrics->shown.mode_ms[i]);
    mem_free(metrics->directory);
    owner_hold_release(&metrics->hold);
    OBJECT_CLOSE(metrics);
    mem_free(metrics);
}
