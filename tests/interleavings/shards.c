/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/interleavings/shards.h"

#include <string.h>

#include "core/backend.h"
#include "core/backend/io_plain.h"
#include "core/sched/internal.h"

#define SHARD_COUNT (CHECKER_THREAD_COUNT_MAX - 1)

static struct member {
    struct skein_backend backend;
    uint32_t event;
    struct skein_shard *shard;
    unsigned thread, counted;
    struct skein_waitq changed;
} members[SHARD_COUNT];
static struct skein_runtime *runtime;

static uint64_t
now_ns(struct skein_backend *backend)
{
    return plain_monotonic_ns();
}

static void
entropy(struct skein_backend *backend, void *data, size_t count)
{
    memset(data, 0x5a, count);
}

static void
wake(struct skein_backend *backend)
{
    checker_event_set(&((struct member *)backend)->event);
}

static const struct backend_ops ops = {.name = "checker",
                                       .virtual_time = true,
                                       .now_ns = now_ns,
                                       .boot_ns = now_ns,
                                       .wall_ns = now_ns,
                                       .entropy = entropy,
                                       .wake = wake};

struct skein_runtime *
shards_open(unsigned count, enum port_fence fence, uint32_t inbox_count)
{
    /* The stacks outlive an execution, because mapping them would take most of its time. */
    static struct skein_stack_pool *stacks[SHARD_COUNT];
    CHECK(count <= SHARD_COUNT);
    runtime = group_open(count, 0, fence);
    for (unsigned i = 0; i < count; i++) {
        struct member *member = &members[i];
        *member = (struct member){.backend.ops = &ops};
        if (!stacks[i])
            stacks[i] = skein_stack_pool_open_with(&(struct skein_stack_pool_options){0});
        struct skein_shard_options options = {.backend = &member->backend, .stacks = stacks[i]};
        CHECK(skein_shard_open(&member->shard, &options) == 0);
        skein_waitq_init(&member->changed);
        port_open(runtime, i, member->shard, inbox_count);
    }
    for (unsigned i = 0; i < count; i++)
        port_connect(runtime->ports[i]);
    return runtime;
}

static void *
run_shard(void *arg)
{
    struct member *member = arg;
    for (int result;;) {
        bool rests = skein_shard_turn(member->shard) > now_ns(NULL);
        if (skein_shard_finished(member->shard, &result))
            return NULL;
        if (rests)
            checker_event_wait(&member->event);
    }
}

void
shards_start(unsigned index, int (*main_fn)(void *arg))
{
    skein_shard_start(members[index].shard, main_fn, NULL);
    members[index].thread = checker_start(run_shard, &members[index]);
}

void
shards_join(void)
{
    for (unsigned i = 0; i < runtime->count; i++)
        checker_join(members[i].thread);
}

void
shards_close(void)
{
    for (unsigned i = 0; i < runtime->count; i++) {
        port_close(runtime->ports[i]);
        skein_shard_close(members[i].shard);
    }
    group_close(runtime);
}

void
shards_await(unsigned count)
{
    struct member *member = &members[skein_shard_index()];
    while (member->counted < count)
        CHECK(skein_wait(&member->changed, SKEIN_NEVER) == 0);
    CHECK(member->counted == count);
}

void
shards_count(void *unused)
{
    struct member *member = &members[skein_shard_index()];
    member->counted++;
    skein_wake_all(&member->changed);
}
