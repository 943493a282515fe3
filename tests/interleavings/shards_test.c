/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: in every order of the threads, what is sent to a shard arrives once, in order and with its
 * data, and wakes the shard if it sleeps. That covers messages and their return, calls, full rings,
 * the inbox and its closing, and objects and memory that go back to their owners. A ring has two
 * slots here, and a batch one item.
 */
#include "core/mem/heap.h"
#include "core/sched/internal.h"
#include "skein/memory.h"
#include "skein/runtime.h"
#include "tests/interleavings/shards.h"

static struct skein_runtime *runtime;
static unsigned wanted_count;
static int data[4]; /* plain memory, which only the handshakes protect */

static int
await_wanted(void *arg)
{
    shards_await(wanted_count);
    return 0;
}

static void
run_pair(enum port_fence fence, int (*sender)(void *arg), unsigned count)
{
    wanted_count = count;
    runtime = shards_open(2, fence, 2);
    shards_start(0, sender);
    shards_start(1, await_wanted);
    shards_join();
    shards_close();
}

/* ---- mailboxes ---- */

static struct skein_message messages[2];

static void
on_run(struct skein_message *message)
{
    CHECK(data[message - messages]++ == 1);
    shards_count(NULL);
}

static void
on_home(struct skein_message *message)
{
    CHECK(data[message - messages] == 2);
    shards_count(NULL);
}

static int
lend(void *arg)
{
    for (unsigned i = 0; i < wanted_count; i++) {
        data[i] = 1;
        messages[i] = (struct skein_message){on_run, on_home};
        CHECK(skein_send(1, &messages[i]) == 0);
    }
    shards_await(wanted_count);
    return 0;
}

static void
message_comes_home(void)
{
    run_pair(PORT_FENCE_BOTH, lend, 1);
}

static void
message_comes_home_with_membarrier(void)
{
    run_pair(PORT_FENCE_MEMBARRIER, lend, 1);
}

static void
two_messages_come_home(void)
{
    run_pair(PORT_FENCE_BOTH, lend, 2);
}

static void
two_messages_come_home_with_membarrier(void)
{
    run_pair(PORT_FENCE_MEMBARRIER, lend, 2);
}

static void
on_post(void *arg)
{
    int *number = arg;
    CHECK(*number == 1 && (number == data || number[-1] == 2));
    *number = 2;
    shards_count(NULL);
}

static int
post_too_many(void *arg)
{
    for (unsigned i = 0; i < wanted_count; i++) {
        data[i] = 1;
        while (skein_post(1, on_post, &data[i]) < 0)
            CHECK(skein_wait_room(1, SKEIN_NEVER) == 0);
    }
    /* A runtime's shard goes on until it is stopped, but this one ends with its fiber. */
    while (port_current()->peers[1].out.batch_count > 0)
        CHECK(skein_wait_room(1, SKEIN_NEVER) == 0);
    return 0;
}

static void
sender_waits_for_room(void)
{
    run_pair(PORT_FENCE_BOTH, post_too_many, MAILBOX_SLOT_COUNT + 1);
}

static int64_t
answer(void *arg)
{
    shards_count(NULL);
    return ++*(int *)arg;
}

static int
call(void *arg)
{
    data[0] = 6;
    CHECK(skein_call(1, answer, data, SKEIN_NEVER) == 7 && data[0] == 7);
    return 0;
}

static void
call_is_answered(void)
{
    run_pair(PORT_FENCE_BOTH, call, 1);
}

/* ---- threads that are not shards ---- */

static void
on_thread_post(void *number)
{
    CHECK((*(int *)number)++ == 1);
    shards_count(NULL);
}

static void *
post_from_thread(void *number)
{
    *(int *)number = 1;
    CHECK(skein_thread_post(runtime, 0, on_thread_post, number) == 0);
    return NULL;
}

static void
start_one(int (*main_fn)(void *arg), unsigned count)
{
    wanted_count = count;
    runtime = shards_open(1, PORT_FENCE_BOTH, 2);
    shards_start(0, main_fn);
}

static void
run_two_threads(void *(*run)(void *arg), void *first, void *second)
{
    unsigned other = checker_start(run, second);
    run(first);
    checker_join(other);
}

static void
thread_posts_twice(void)
{
    start_one(await_wanted, 2);
    post_from_thread(&data[0]);
    post_from_thread(&data[1]);
    shards_join();
    shards_close();
}

/* The shard starts last, because a third thread would multiply the orders by thousands. */
static void
two_threads_post(void)
{
    wanted_count = 2;
    runtime = shards_open(1, PORT_FENCE_BOTH, 2);
    run_two_threads(post_from_thread, &data[0], &data[1]);
    shards_start(0, await_wanted);
    shards_join();
    shards_close();
}

static void
on_last_post(void *arg)
{
    shards_count(NULL);
}

/* The third post needs the cell of the first, and is refused unless the shard has freed that. */
static void
inbox_wraps_around(void)
{
    start_one(await_wanted, 3);
    post_from_thread(&data[0]);
    post_from_thread(&data[1]);
    int rc = skein_thread_post(runtime, 0, on_last_post, NULL);
    if (rc < 0) {
        CHECK(rc == -SKEIN_EAGAIN);
        checker_branch(false);
        CHECK(skein_thread_post(runtime, 0, on_last_post, NULL) == 0);
    }
    shards_join();
    shards_close();
}

static void
thread_calls_shard(void)
{
    start_one(await_wanted, 1);
    data[0] = 6;
    CHECK(skein_thread_call(runtime, 0, answer, data) == 7 && data[0] == 7);
    shards_join();
    shards_close();
}

static void
increment(void *number)
{
    ++*(int *)number;
}

static void *
try_to_post(void *out_rc)
{
    *(int *)out_rc = skein_thread_post(runtime, 0, increment, data);
    return NULL;
}

/* Once the closed inbox is quiet, it holds every post that will ever be accepted. */
static void
inbox_closes(void)
{
    int rc;
    data[0] = 0;
    runtime = shards_open(1, PORT_FENCE_BOTH, 2);
    struct shard_port *port = runtime->ports[0];
    unsigned thread = checker_start(try_to_post, &rc);
    inbox_close(&port->inbox);
    bool is_quiet = inbox_is_quiet(&port->inbox);
    if (is_quiet)
        port_drain(port);
    checker_join(thread);
    if (!is_quiet)
        port_drain(port);
    CHECK(rc == 0 ? data[0] == 1 : rc == -SKEIN_ECLOSED && data[0] == 0);
    shards_close();
}

/* ---- what goes back to its owner ---- */

static void *
drop(void *foreign)
{
    *(int *)skein_foreign_object(foreign) = 1;
    skein_foreign_drop(foreign);
    return NULL;
}

static void *
open_foreign(int *object)
{
    struct skein_shard *before = shard_set_current(runtime->ports[0]->shard);
    struct skein_foreign *foreign = skein_foreign_open(object, on_thread_post);
    shard_set_current(before);
    return foreign;
}

static void
objects_go_home(void)
{
    wanted_count = 2;
    runtime = shards_open(1, PORT_FENCE_BOTH, 2);
    void *first = open_foreign(&data[0]), *second = open_foreign(&data[1]);
    shards_start(0, await_wanted);
    run_two_threads(drop, first, second);
    shards_join();
    shards_close();
}

/* The return of an object may be all that a program waits for, before it ends its runtime. */
static void
runtime_ends_after_object_is_home(void)
{
    wanted_count = 1;
    runtime = shards_open(1, PORT_FENCE_BOTH, 2);
    void *foreign = open_foreign(data);
    shards_start(0, await_wanted);
    unsigned thread = checker_start(drop, foreign);
    shards_join();
    shards_close();
    checker_join(thread);
}

static void *
use_and_free(void *object)
{
    ((uint64_t *)object)[1] = 1;
    skein_free(object);
    return NULL;
}

static void
memory_goes_home(void)
{
    runtime = shards_open(1, PORT_FENCE_BOTH, 2);
    struct skein_shard *shard = runtime->ports[0]->shard;
    shard->pool = pool_open(0, -1, 0);
    shard_set_current(shard);
    unsigned threads[2];
    for (unsigned i = 0; i < 2; i++)
        threads[i] = checker_start(use_and_free, skein_alloc(16));
    port_turn(shard->port);
    uint64_t *reused = skein_alloc(16);
    reused[1] = 2;
    skein_free(reused);
    for (unsigned i = 0; i < 2; i++)
        checker_join(threads[i]);
    port_turn(shard->port);
    CHECK(shard->pool->stats.remote_free_count == 2);
    shard_set_current(NULL);
    shards_close();
}

int
main(int argc, char **argv)
{
    static const struct checker_case cases[] = {
        {CASE(message_comes_home)},
        {CASE(message_comes_home_with_membarrier)},
        {CASE(two_messages_come_home), .detour_count_max = 3},
        {CASE(two_messages_come_home_with_membarrier), .detour_count_max = 3},
        {CASE(sender_waits_for_room), .detour_count_max = 3},
        {CASE(call_is_answered)},
        {CASE(thread_posts_twice)},
        {CASE(two_threads_post)},
        {CASE(inbox_wraps_around), .detour_count_max = 3},
        {CASE(thread_calls_shard)},
        {CASE(inbox_closes)},
        {CASE(objects_go_home), .detour_count_max = 3},
        {CASE(runtime_ends_after_object_is_home)},
        {CASE(memory_goes_home)},
    };
    return checker_main(cases, BASE_COUNT_OF(cases), argc, argv);
}
