/* SPDX-License-Identifier: Apache-2.0 */
/* Baseline of 0.1.0, never to be edited: shards, fibers, sync, channels, futures, memory. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <skein/core.h>
#define CHECK(x) ((x) ? (void)0 : (fprintf(stderr, "line %d: %s\n", __LINE__, #x), exit(1)))
#define MS 1000000ull
#define SOON skein_deadline_in(3000 * MS)
static struct skein_mutex mutex;
static struct skein_semaphore units;
static struct skein_channel channel;
static struct skein_waitgroup done;
static struct skein_barrier barrier;
static int total, fired;

static void
worker(void *arg)
{
    CHECK(skein_barrier_wait(&barrier, SOON) >= 0 && skein_semaphore_acquire(&units, 1, SOON) == 0);
    for (int item; skein_channel_recv(&channel, &item, SOON) == 0; skein_mutex_unlock(&mutex)) {
        CHECK(skein_mutex_lock(&mutex, SOON) == 0);
        int before = total;
        skein_yield();
        total = before + item;
    }
    skein_semaphore_release(&units, 1);
    skein_waitgroup_done(&done);
}
static int
sleeper(void *arg)
{
    return skein_sleep(SKEIN_NEVER);
}
static int
add_index(void *arg, size_t i)
{
    return *(size_t *)arg += i, 0;
}
static int
count_once(void *arg)
{
    return ++*(int *)arg, 0;
}
static void
fire(void *arg)
{
    fired++;
    skein_abort_request(arg);
}
static int64_t
which(void *arg)
{
    return skein_shard_index() + 1;
}
static int64_t
sum(int64_t a, int64_t b)
{
    return a + b;
}
static int
produce(void *arg, void **out)
{
    return *out = arg, 0;
}
static int
next_char(void *arg, void *value, void **out)
{
    return *out = (char *)value + 1, 0;
}
static int
start(void *local, struct skein_scope *s, void *arg)
{
    return *(int *)local = 40, 0;
}
static int64_t
ask(void *local, void *arg)
{
    return *(int *)local + skein_shard_index();
}

static int
run(void *arg)
{
    struct skein_scope scope;
    struct skein_task task;
    int result = 0, item;
    skein_scope_init(&scope);
    skein_mutex_init(&mutex);
    skein_semaphore_init(&units, 2);
    skein_waitgroup_init(&done);
    skein_waitgroup_add(&done, 3);
    skein_barrier_init(&barrier, 3);
    CHECK(skein_channel_init(&channel, sizeof(int), 2) == 0);
    CHECK(skein_channel_try_recv(&channel, &item) == -SKEIN_EAGAIN);
    struct skein_select_case one = {.channel = &channel, .send = false, .item = &item};
    CHECK(skein_select(&one, 1, skein_deadline_in(MS)) == -SKEIN_ETIMEDOUT);
    struct skein_group *group;
    struct skein_group_stats stats;
    CHECK(skein_group_open(&group, &(struct skein_group_options){.name = "mine", .shares = 7}) ==
          0);
    CHECK(skein_spawn(&scope, "a", worker, NULL, SKEIN_STACK_SMALL) == 0);
    CHECK(skein_spawn_in(group, &scope, "b", worker, NULL, SKEIN_STACK_LARGE) == 0);
    CHECK(skein_spawn_at(SKEIN_PRIORITY_HIGH, &scope, "c", worker, NULL, SKEIN_STACK_SMALL) == 0);
    for (item = 1; item <= 100; item++)
        CHECK(skein_channel_send(&channel, &item, SOON) == 0);
    skein_channel_close(&channel);
    CHECK(skein_waitgroup_wait(&done, SOON) == 0 && total == 5050);
    CHECK(skein_channel_try_send(&channel, &item) == -SKEIN_ECLOSED);
    skein_scope_join(&scope);
    skein_channel_deinit(&channel);
    skein_group_stats(group, &stats);
    CHECK(stats.shares == 7 && skein_group_find("mine") == group);
    skein_group_close(group);

    CHECK(skein_task_spawn(&task, &scope, "t", sleeper, NULL, SKEIN_STACK_TINY) == 0);
    skein_task_cancel(&task);
    CHECK(skein_task_join(&task, SOON, &result) == 0 && result == -SKEIN_ECANCELED);
    struct skein_deadline limit;
    skein_deadline_push(&limit, skein_deadline_in(MS));
    CHECK(skein_sleep(SKEIN_NEVER) == -SKEIN_ETIMEDOUT);
    skein_deadline_pop(&limit);
    size_t indices = 0;
    CHECK(skein_for_each(10, 3, add_index, &indices) == 0 && indices == 45);
    struct skein_once once;
    int calls = 0;
    skein_once_init(&once);
    for (int i = 0; i < 2; i++)
        CHECK(skein_once_run(&once, count_once, &calls, SOON) == 0 && calls == 1);
    struct skein_gate gate;
    skein_gate_init(&gate);
    CHECK(skein_gate_enter(&gate) == 0);
    skein_gate_leave(&gate);
    CHECK(skein_gate_close(&gate, SOON) == 0 && skein_gate_enter(&gate) == -SKEIN_ECLOSED);
    struct skein_rwlock lock;
    skein_rwlock_init(&lock);
    CHECK(skein_rwlock_write_lock(&lock, SOON) == 0);
    skein_rwlock_downgrade(&lock);
    skein_rwlock_read_unlock(&lock);
    struct skein_abort source;
    struct skein_timer timer;
    skein_abort_init(&source);
    skein_timer_init(&timer, fire, &source);
    skein_timer_arm(&timer, skein_deadline_in(2 * MS));
    CHECK(skein_timer_is_armed(&timer) && skein_abort_wait(&source, SOON) == 0 && fired == 1);

    struct skein_future *first, *second;
    void *value;
    static char text[] = "xy";
    CHECK(skein_future_call(&first, &scope, 1, produce, text, NULL) == 0);
    second = skein_future_map(first, next_char, NULL, NULL);
    CHECK(skein_future_wait(second, SOON, &value) == 0 && *(char *)value == 'y');
    skein_future_unref(first);
    skein_future_unref(second);
    skein_scope_join(&scope);
    struct skein_promise promise;
    skein_promise_open(&promise, NULL);
    first = skein_promise_future(&promise);
    skein_promise_close(&promise);
    CHECK(skein_future_is_complete(first) && skein_future_result(first, NULL) == -SKEIN_ECLOSED);
    skein_future_unref(first);

    int64_t folded;
    struct skein_service *service;
    static const struct skein_service_ops ops = {.bytes = sizeof(int), .start = start};
    CHECK(skein_shard_count() == 2 && skein_call(1, which, NULL, SOON) == 2);
    CHECK(skein_map_reduce(which, NULL, sum, 10, &folded, SOON) == 0 && folded == 13);
    CHECK(skein_service_start(&service, &ops, NULL) == 0 &&
          *(int *)skein_service_local(service) == 40);
    CHECK(skein_service_invoke_on(service, 1, ask, NULL, SOON) == 41);
    skein_service_stop(service);

    struct skein_budget budget;
    void *object, *more;
    skein_budget_init(&budget, NULL, 1024);
    CHECK(skein_budget_alloc(&budget, 1000, &object) == 0 && skein_usable_bytes(object) >= 1000);
    CHECK(skein_budget_alloc(&budget, 1000, &more) == -SKEIN_ENOMEM && budget.refused_count == 1);
    skein_budget_free(&budget, object);
    skein_budget_deinit(&budget);
    struct skein_bytes bytes, part;
    CHECK(skein_bytes_copy("hello", 5, &bytes) == 0);
    part = skein_bytes_slice(bytes, 1, 3);
    CHECK(skein_bytes_equal(part, skein_bytes_static("ell", 3)));
    skein_bytes_unref(&part);
    skein_bytes_unref(&bytes);
    CHECK(strcmp(skein_error_name(-SKEIN_ECANCELED), "ECANCELED") == 0);
    CHECK(SKEIN_ECANCELED == 4097 && SKEIN_EUNKNOWN == 4113 && SKEIN_EREPEATED == 4120);
    return 42;
}

int
main(void)
{
    enum skein_backend_kind kinds[] = {SKEIN_BACKEND_AUTO, SKEIN_BACKEND_EPOLL, SKEIN_BACKEND_POLL};
    for (int i = 0; i < 3; i++) {
        struct skein_runtime_options o = SKEIN_RUNTIME_OPTIONS_INIT;
        char why[SKEIN_WHY_BYTES];
        int result = 0;
        o.shard_count = 2;
        o.pin = false;
        o.idle_poll_ns = 0;
        o.fiber_count_max = 1000;
        o.stall_ns = SKEIN_NEVER;
        o.memory_bytes_max = 64 << 20;
        o.call_count_max = 16;
        o.inbox_count_max = 64;
        o.helper_count = 1;
        o.measure_stacks = true;
        o.backend = kinds[i];
        total = fired = 0;
        CHECK(skein_runtime_run(&o, run, NULL, &result, why) == 0 && result == 42);
    }
    return 0;
}
