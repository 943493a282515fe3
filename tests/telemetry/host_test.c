/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the metrics of the process and its host stay right while it has no free descriptors. */
#include <string.h>
#include <sys/resource.h>

#include "base/assert.h"
#include "skein/fiber.h"
#include "skein/runtime.h"
#include "skein/telemetry.h"

struct search {
    const char *name;
    uint64_t value;
};

static int
note_value(void *owner, const struct skein_series *series)
{
    struct search *search = owner;
    if (strcmp(series->metric->name, search->name) == 0)
        search->value = series->value;
    return 0;
}

static uint64_t
value_of(const char *name)
{
    struct search search = {name};
    struct skein_snapshot *snapshot = skein_metrics_snapshot_open();
    int rc = skein_metrics_gather(snapshot, SKEIN_NEVER);
    if (rc == 0)
        rc = skein_snapshot_visit(snapshot, note_value, &search);
    skein_assert(rc == 0);
    skein_snapshot_close(snapshot);
    return search.value;
}

static int
run(void *arg)
{
    enum { DESCRIPTORS_MAX = 3 }; /* the standard streams have them all */
    static const char *const gauges[] = {"process_resident_memory_bytes", "process_threads",
                                         "process_open_fds", "skein_host_memory_bytes"};
    struct skein_host_metrics *host;
    struct rlimit before;
    if (getrlimit(RLIMIT_NOFILE, &before) < 0 || skein_host_metrics_open(&host, ".") < 0)
        return 1;
    if (value_of(gauges[0]) == 0) {
        skein_host_metrics_close(host);
        return 77; /* this system has no /proc */
    }
    uint64_t read_bytes = value_of("skein_host_disk_read_bytes_total");
    int rc = setrlimit(RLIMIT_NOFILE, &(struct rlimit){DESCRIPTORS_MAX, before.rlim_max});
    skein_assert(rc == 0);
    while (value_of("process_max_fds") != DESCRIPTORS_MAX)
        (void)skein_sleep(skein_deadline_in(50 * SKEIN_MS));
    for (size_t i = 0; i < BASE_COUNT_OF(gauges); i++)
        skein_assert(value_of(gauges[i]) > 0);
    skein_assert(value_of("skein_host_disk_read_bytes_total") >= read_bytes);
    skein_host_metrics_close(host);
    return setrlimit(RLIMIT_NOFILE, &before) < 0;
}

int
main(void)
{
    struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    char why[SKEIN_WHY_BYTES_MAX];
    int result;
    options.shard_count = 1;
    options.pin = false;
    return skein_runtime_run(&options, run, NULL, &result, why) < 0 ? 1 : result;
}
