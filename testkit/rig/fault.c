/* SPDX-License-Identifier: Apache-2.0 */
/* Beginning and ending single faults. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/usage.h"
#include "testkit/rig/rig.h"
#include "testkit/system.h"

#define FILLER_NAME ".skein-rig-filler"

static int
kill_service(struct skein_rig *rig, struct service *service)
{
    return skein_rig_kill(rig, service->options.name);
}

static int
pause_service(struct skein_rig *rig, struct service *service)
{
    return skein_rig_signal(rig, service->options.name, SIGSTOP);
}

static void
resume_service(struct skein_rig *rig, struct service *service)
{
    skein_rig_signal(rig, service->options.name, SIGCONT);
}

static bool
is_cut_off(const struct skein_rig *rig, const char *host)
{
    for (const struct service *s = rig->services; s < rig->services + rig->service_count; s++)
        if ((s->faults >> SKEIN_FAULT_PARTITION & 1) && s->options.host &&
            strcmp(s->options.host, host) == 0)
            return true;
    return false;
}

/* A link stays cut while any service at either end is partitioned. */
static void
update_links(struct skein_rig *rig, struct service *service)
{
    for (struct service *s = rig->services; s < rig->services + rig->service_count; s++) {
        char rule[128], why[WHY_BYTES];
        if (!s->options.host || strcmp(s->options.host, service->options.host) == 0)
            continue;
        bool cut = is_cut_off(rig, service->options.host) || is_cut_off(rig, s->options.host);
        snprintf(rule, sizeof(rule), "%s:%s partition=%s", service->options.host, s->options.host,
                 cut ? "on" : "off");
        int rc = skein_netem_apply(rig->options.netem, rule, why);
        skein_assert(rc == 0);
    }
}

static int
partition(struct skein_rig *rig, struct service *service)
{
    update_links(rig, service);
    return 0;
}

static int
fill_disk(struct skein_rig *rig, struct service *service)
{
    int fd = openat(service->disk, FILLER_NAME, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    if (fd < 0)
        return -errno;
    off_t filled = 0;
    for (off_t step = 16 << 20; step >= 4096;) {
        if (fallocate(fd, 0, filled, step) == 0)
            filled += step;
        else if (errno != EINTR)
            step /= 2;
    }
    int rc = errno == ENOSPC ? 0 : -errno;
    close(fd);
    return rc;
}

static void
free_disk(struct skein_rig *rig, struct service *service)
{
    unlinkat(service->disk, FILLER_NAME, 0);
}

static void
set_cpus(pid_t thread, void *cpus)
{
    sched_setaffinity(thread, sizeof(cpu_set_t), cpus);
}

static void
confine(struct service *service, cpu_set_t *cpus)
{
    char path[48];
    snprintf(path, sizeof(path), "/proc/%d/task", (int)service->keeper.pid);
    rig_visit_numbers(path, set_cpus, cpus);
}

static void *
burn(void *burning)
{
    while (atomic_load_explicit((atomic_bool *)burning, memory_order_relaxed))
        ;
    return NULL;
}

static int
starve_cpu(struct skein_rig *rig, struct service *service)
{
    cpu_set_t one;
    size_t cpu = 0;
    if (sched_getaffinity(service->keeper.pid, sizeof(service->cpus), &service->cpus) < 0)
        return -errno;
    while (!CPU_ISSET(cpu, &service->cpus))
        cpu++;
    CPU_ZERO(&one);
    CPU_SET(cpu, &one);
    confine(service, &one);
    service->burning = true;
    for (; service->burner_count < RIG_BURNER_COUNT; service->burner_count++) {
        pthread_t *thread = &service->burners[service->burner_count];
        int rc = system_thread_start(thread, burn, &service->burning);
        if (rc < 0)
            return rc;
        pthread_setaffinity_np(*thread, sizeof(one), &one);
    }
    return 0;
}

void
fault_stop_burning(struct service *service)
{
    service->burning = false;
    while (service->burner_count > 0)
        pthread_join(service->burners[--service->burner_count], NULL);
}

static void
free_cpu(struct skein_rig *rig, struct service *service)
{
    fault_stop_burning(service);
    if (rig_is_running(service))
        confine(service, &service->cpus);
}

/* The limit is set to what the process has now, so memory that it frees can be used again. */
static int
starve_memory(struct skein_rig *rig, struct service *service)
{
    char path[48], line[128];
    uint64_t kib = 0;
    if (prlimit(service->keeper.pid, RLIMIT_DATA, NULL, &service->data_limit) < 0)
        return -errno;
    snprintf(path, sizeof(path), "/proc/%d/status", (int)service->keeper.pid);
    FILE *file = fopen(path, "re");
    if (!file)
        return -errno;
    while (fgets(line, sizeof(line), file) && sscanf(line, "VmData: %" SCNu64, &kib) != 1)
        ;
    fclose(file);
    struct rlimit limit = {kib * 1024 + 1, service->data_limit.rlim_max};
    return prlimit(service->keeper.pid, RLIMIT_DATA, &limit, NULL) < 0 ? -errno : 0;
}

static void
free_memory(struct skein_rig *rig, struct service *service)
{
    if (rig_is_running(service))
        prlimit(service->keeper.pid, RLIMIT_DATA, &service->data_limit, NULL);
}

static const struct {
    const char *name;
    int (*begin)(struct skein_rig *rig, struct service *service);
    void (*end)(struct skein_rig *rig, struct service *service);
} kinds[SKEIN_FAULT_COUNT] = {{"kill", kill_service},
                              {"kill-all"},
                              {"pause", pause_service, resume_service},
                              {"partition", partition, update_links},
                              {"disk-full", fill_disk, free_disk},
                              {"cpu", starve_cpu, free_cpu},
                              {"memory", starve_memory, free_memory}};

const char *
skein_fault_name(enum skein_fault fault)
{
    return fault < SKEIN_FAULT_COUNT ? kinds[fault].name : NULL;
}

int
skein_fault_inject(struct skein_rig *rig, const char *name, enum skein_fault fault)
{
    OBJECT_CHECK(rig);
    USAGE_REQUIRE(fault < SKEIN_FAULT_COUNT, "`fault` is out of range; pass a value of its enum");
    fault = fault == SKEIN_FAULT_KILL_ALL ? SKEIN_FAULT_KILL : fault;
    struct service *service = rig_find(rig, name);
    if (!service)
        return -SKEIN_ENOTFOUND;
    if (!rig_is_running(service))
        return FAIL_WITH(-ESRCH, rig->why, "%s is not running", name);
    const char *problem = NULL;
    if (service->faults >> fault & 1)
        problem = "has that fault already";
    else if (fault == SKEIN_FAULT_PARTITION && !service->options.host)
        problem = "has no host in an emulated network";
    else if (fault == SKEIN_FAULT_DISK_FULL && service->disk < 0)
        problem = "has no disk_bytes";
    if (problem)
        return FAIL_WITH(-SKEIN_EINVALID, rig->why, "%s: %s %s", kinds[fault].name, name, problem);
    service->faults |= 1u << fault;
    int rc = kinds[fault].begin(rig, service);
    if (rc < 0)
        snprintf(rig->why, WHY_BYTES, "%s: %s: %s", kinds[fault].name, name, skein_error_text(rc));
    return rc;
}

int
skein_fault_heal(struct skein_rig *rig, const char *name)
{
    OBJECT_CHECK(rig);
    const struct service *only = name ? rig_find(rig, name) : NULL;
    if (name && !only)
        return -SKEIN_ENOTFOUND;
    uint64_t restarted = 0;
    bool starved = false;
    for (size_t i = 0; i < rig->service_count; i++) {
        struct service *service = &rig->services[i];
        uint32_t faults = !only || only == service ? service->faults : 0;
        service->faults &= ~faults;
        for (int fault = 0; fault < SKEIN_FAULT_COUNT; fault++)
            if ((faults >> fault & 1) && kinds[fault].end)
                kinds[fault].end(rig, service);
        restarted |= (uint64_t)((faults & RIG_FATAL_FAULTS) != 0) << i;
        starved = starved || (faults & RIG_FATAL_FAULTS & ~(1u << SKEIN_FAULT_KILL));
    }
    /* A service that has just run out of something needs a moment to exit. */
    if (starved)
        system_sleep(300 * MS_NS);
    return rig_start_some(rig, restarted);
}
