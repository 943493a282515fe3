/* SPDX-License-Identifier: Apache-2.0 */
/* The cluster of replica_cluster.h on a real ring, with the clock of steady_clock.h. */
#include "tests/support/replica_cluster.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "core/backend.h"
#include "obs/log.h"
#include "skein/shard.h"
#include "tests/support/ports.h"
#include "tests/support/steady_clock.h"
#include "tests/support/kernel_backend.h"

static void
remove_tree(const char *path)
{
    char command[512];
    snprintf(command, sizeof command, "rm -rf '%s'", path);
    int rc = system(command);
    EXPECT(rc == 0);
}

/* In memory where there is room, because syncs take no time there. */
static const char *
choose_base(void)
{
    struct statvfs memory;
    if (access("/dev/shm", W_OK) == 0 && statvfs("/dev/shm", &memory) == 0 &&
        (uint64_t)memory.f_bavail * memory.f_frsize >= (UINT64_C(2) << 30))
        return "/dev/shm";
    const char *base = getenv("TMPDIR");
    return base ? base : "/tmp";
}

struct run {
    struct test_cluster *cluster;
    void (*fn)(struct test_cluster *cluster);
};

static int
main_fiber(void *arg)
{
    struct run *run = arg;
    run->fn(run->cluster);
    test_stop_all(run->cluster);
    return 0;
}

static void
run_shard(int (*main)(void *arg), void *arg)
{
    struct skein_backend *backend;
    struct skein_shard *shard;
    struct skein_stack_pool *stacks = skein_stack_pool_open();
    int rc = kernel_backend_open(&backend, 2);
    EXPECT(rc == 0);
    steady_clock_install(backend);
    struct skein_shard_options options = {.backend = backend, .stacks = stacks};
    rc = skein_shard_open(&shard, &options);
    EXPECT(rc == 0);
    rc = skein_shard_run(shard, main, arg);
    EXPECT(rc == 0);
    skein_shard_close(shard);
    skein_backend_close(backend);
    skein_stack_pool_close(stacks);
}

static uint64_t
sink_now(void *owner)
{
    return skein_shard_current() ? skein_wall_ns() : 0;
}

void
test_run_on(void (*run_main)(int (*main)(void *arg), void *arg), uint32_t count,
            void (*fn)(struct test_cluster *cluster))
{
    static struct obs_sink sink = {.wall_ns = sink_now, .write = scenario_log};
    sink.level = scenario.shows_log ? OBS_DEBUG : OBS_ERROR;
    obs_set_sink(&sink);
    struct test_cluster cluster;
    struct run run = {&cluster, fn};
    int reserved[REPLICA_NODES_MAX];
    char root[sizeof cluster.root];
    snprintf(root, sizeof root, "%.80s/skein-replica-XXXXXX", choose_base());
    EXPECT(mkdtemp(root) != NULL);
    test_cluster_init(&cluster, root, count);
    for (uint32_t i = 0; i < count; i++)
        reserved[i] = reserve_port(&cluster.peers[i].addr.port);
    run_main(main_fiber, &run);
    for (uint32_t i = 0; i < count; i++)
        close(reserved[i]);
    remove_tree(cluster.root);
}

void
test_run(uint32_t count, void (*fn)(struct test_cluster *cluster))
{
    test_run_on(run_shard, count, fn);
}
