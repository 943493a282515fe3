/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: each misuse of the library ends the process with a message that names the fix, instead of a
 * hang or a bare assertion. Every case runs in a child process. */
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/assert.h"
#include "core/backend.h"
#include "skein/call.h"
#include "skein/channel.h"
#include "skein/file.h"
#include "skein/future.h"
#include "skein/listener.h"
#include "skein/pool.h"
#include "skein/runtime.h"
#include "skein/sim.h"
#include "skein/timer.h"
#include "tests/misuse/machine.h"

#define NOT_APPLICABLE 77

static const struct skein_endpoint loopback = {
    .addr = {.ip = {[10] = 0xff, [11] = 0xff, [12] = 127, [15] = 1}},
};

static int
elsewhere(int64_t (*fn)(void *arg), void *arg)
{
    return (int)skein_call(1, fn, arg, SKEIN_NEVER);
}

static int
sleep_now(void *arg)
{
    return skein_sleep(0);
}

static void
sleep_in_callback(void *arg)
{
    skein_sleep(0);
}

static int
suspend_in_timer(void *arg)
{
    struct skein_timer timer;
    skein_timer_init(&timer, sleep_in_callback, NULL);
    skein_timer_arm(&timer, 0);
    return skein_sleep(SKEIN_NEVER);
}

static int64_t
cancel_timer(void *timer)
{
    skein_timer_cancel(timer);
    return 0;
}

static int
foreign_timer(void *arg)
{
    struct skein_timer timer;
    skein_timer_init(&timer, sleep_in_callback, NULL);
    skein_timer_arm(&timer, skein_deadline_in(1000 * SECOND_NS));
    return elsewhere(cancel_timer, &timer);
}

static void
receive_item(void *channel)
{
    int item;
    (void)!skein_channel_recv(channel, &item, SKEIN_NEVER);
}

static int64_t
send_item(void *channel)
{
    return skein_channel_send(channel, &(int){1}, SKEIN_NEVER);
}

static int64_t
cancel_scope(void *scope)
{
    skein_scope_cancel(scope);
    return 0;
}

static void
begin_receiving(struct skein_channel *channel, struct skein_scope *scope)
{
    skein_scope_init(scope);
    skein_assert(skein_channel_init(channel, sizeof(int), 1) == 0);
    skein_assert(skein_spawn(scope, "receiver", receive_item, channel, SKEIN_STACK_SMALL) == 0);
    skein_yield();
}

static int
foreign_channel(void *arg)
{
    struct skein_channel channel;
    struct skein_scope scope;
    begin_receiving(&channel, &scope);
    return elsewhere(send_item, &channel);
}

static int
foreign_scope(void *arg)
{
    struct skein_channel channel;
    struct skein_scope scope;
    begin_receiving(&channel, &scope);
    return elsewhere(cancel_scope, &scope);
}

static int64_t
write_stream(void *stream)
{
    return skein_stream_write(stream, "x", 1, SKEIN_NEVER);
}

static int
foreign_stream(void *arg)
{
    struct skein_stream *ends[2];
    skein_assert(skein_stream_pipe(ends, 0) == 0);
    return elsewhere(write_stream, ends[0]);
}

static int64_t
wait_for_future(void *future)
{
    return skein_future_wait(future, SKEIN_NEVER, NULL);
}

static int
foreign_future(void *arg)
{
    struct skein_promise promise;
    skein_promise_open(&promise, NULL);
    return elsewhere(wait_for_future, skein_promise_future(&promise));
}

static struct skein_pool *
open_pool(void)
{
    struct skein_pool *pool;
    const struct skein_pool_options options = SKEIN_POOL_OPTIONS_INIT;
    skein_assert(skein_pool_open(&pool, &options) == 0);
    return pool;
}

static int64_t
acquire(void *pool)
{
    struct skein_pool_conn conn;
    return skein_pool_acquire(pool, NULL, &conn, SKEIN_NEVER);
}

static int
foreign_pool(void *arg)
{
    return elsewhere(acquire, open_pool());
}

static int
unclosed_pool(void *arg)
{
    open_pool();
    return 0;
}

static int64_t
receive_byte(void *handle)
{
    char byte;
    return skein_socket_recv(*(int *)handle, &byte, 1, skein_deadline_in(1000));
}

static int
foreign_socket(void *arg)
{
    struct skein_endpoint endpoint;
    int listener = skein_net_listen(&loopback, NULL);
    skein_assert(listener >= 0 && skein_net_local(listener, &endpoint) == 0);
    int handle = skein_net_connect(&endpoint, NULL, SKEIN_NEVER);
    skein_assert(receive_byte(&handle) == -SKEIN_ETIMEDOUT);
    /* Only a backend that reads ahead makes this a mistake. */
    if (strcmp(skein_shard_backend()->ops->name, "io_uring") != 0)
        _exit(NOT_APPLICABLE);
    return elsewhere(receive_byte, &handle);
}

static void
close_stream(void *arg, struct skein_stream *stream, const struct skein_addr *peer)
{
    skein_stream_close(stream);
}

static int
unstopped_listener(void *arg)
{
    struct skein_listener *listener;
    struct skein_listener_options options = {.endpoint = loopback, .serve_stream = close_stream};
    skein_assert(skein_listener_start(&listener, &options) == 0);
    return 0;
}

static struct skein_replica *
open_replica(void)
{
    static uint64_t count;
    char why[SKEIN_REPLICA_WHY_BYTES];
    struct skein_replica *replica;
    const struct skein_replica_options options = {.cluster_name = "misuse",
                                                  .node = 1,
                                                  .peers = "1=10.0.0.1:7101",
                                                  .data_dir = "/data",
                                                  .machine = &counter_ops,
                                                  .machine_config = &count};
    skein_assert(skein_replica_open(&replica, &options, why) == 0);
    return replica;
}

static int
unstopped_replica(void *arg)
{
    open_replica();
    return 0;
}

static int
suspend_in_apply(void *arg)
{
    return (int)skein_replica_write(open_replica(), "sleep", 6, NULL, 0, SKEIN_NEVER);
}

static int
suspend_in_query(void *arg)
{
    return (int)skein_replica_read(open_replica(), "sleep", 6, NULL, 0, SKEIN_NEVER);
}

enum place { ON_THREAD, ON_SHARDS, IN_SIMULATOR };

static const struct misuse {
    int (*commit)(void *arg);
    enum place place;
    const char *message;
} misuses[] = {
    {sleep_now, ON_THREAD, "outside a fiber; call it from the main function"},
    {suspend_in_timer, ON_SHARDS, "start a fiber there with skein_spawn"},
    {foreign_timer, ON_SHARDS, "a timer function was called on an object that belongs to another"},
    {foreign_channel, ON_SHARDS, "channel, lock, scope or wait queue) was called on an object"},
    {foreign_scope, ON_SHARDS, "skein_scope_cancel was called on an object that belongs"},
    {foreign_stream, ON_SHARDS, "skein_stream_write was called on an object that belongs"},
    {foreign_future, ON_SHARDS, "skein_future_wait was called on an object that belongs"},
    {foreign_pool, ON_SHARDS, "skein_pool_acquire was called on an object that belongs"},
    {foreign_socket, ON_SHARDS, "call skein_socket_release on the first shard"},
    {unclosed_pool, ON_SHARDS, "call skein_pool_close before returning"},
    {unstopped_listener, ON_SHARDS, "skein_listener_stop before returning"},
    {unstopped_replica, IN_SIMULATOR, "call skein_replica_stop before returning"},
    {suspend_in_apply, IN_SIMULATOR, "do not sleep, wait or do I/O in apply"},
    {suspend_in_query, IN_SIMULATOR, "do not sleep, wait or do I/O in query"},
};

static int
node_main(struct skein_sim *sim, uint32_t node, void *arg)
{
    return ((const struct misuse *)arg)->commit(NULL);
}

static int
workload_main(struct skein_sim *sim, void *arg)
{
    return skein_sleep(skein_deadline_in(60 * SECOND_NS));
}

static int
commit(const struct misuse *misuse)
{
    char why[SKEIN_WHY_BYTES];
    int result;
    struct skein_sim_result outcome;
    const struct skein_runtime_options shards = {.shard_count = 2};
    const struct skein_sim_options simulated = {.node_count = 1,
                                                .node_main = node_main,
                                                .workload_main = workload_main,
                                                .arg = (void *)(uintptr_t)misuse};
    if (misuse->place == ON_THREAD)
        return misuse->commit(NULL);
    if (misuse->place == ON_SHARDS)
        return skein_runtime_run(&shards, misuse->commit, NULL, &result, why);
    return skein_sim_run(&simulated, &outcome);
}

static bool
is_explained(const struct misuse *misuse)
{
    char said[4096] = "";
    int ends[2], status;
    skein_assert(pipe(ends) == 0);
    pid_t child = fork();
    skein_assert(child >= 0);
    if (child == 0) {
        dup2(ends[1], STDERR_FILENO);
        setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0});
        alarm(60);
        _exit(commit(misuse) < 0);
    }
    close(ends[1]);
    ssize_t n;
    for (size_t at = 0; (n = read(ends[0], said + at, sizeof(said) - 1 - at)) > 0;)
        at += (size_t)n;
    close(ends[0]);
    skein_assert(waitpid(child, &status, 0) == child);
    if (WIFEXITED(status) && WEXITSTATUS(status) == NOT_APPLICABLE)
        return true;
    if (WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT && strstr(said, misuse->message))
        return true;
    printf("expected \"%s\"; got status %#x and \"%s\"\n", misuse->message, status, said);
    fflush(stdout);
    return false;
}

int
main(void)
{
    unsigned failed = 0;
    for (size_t i = 0; i < BASE_COUNT_OF(misuses); i++)
        failed += !is_explained(&misuses[i]);
    printf("%zu cases, %u unexplained\n", BASE_COUNT_OF(misuses), failed);
    return failed > 0;
}
