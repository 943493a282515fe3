/* SPDX-License-Identifier: Apache-2.0 */
/* The rows of misuse_test.c for structs in the caller's memory, and for the rules of single calls.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/assert.h"
#include "core/backend.h"
#include "skein/call.h"
#include "skein/channel.h"
#include "skein/db.h"
#include "skein/file.h"
#include "skein/file_stream.h"
#include "skein/future.h"
#include "skein/group.h"
#include "skein/listener.h"
#include "skein/pool.h"
#include "skein/runtime.h"
#include "skein/sim.h"
#include "skein/socket_stream.h"
#include "skein/sync.h"
#include "skein/timer.h"
#include "tests/misuse/machine.h"
#include "tests/misuse/misuse.h"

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
    skein_assert(skein_pool_open_why(&pool, &options, NULL) == 0);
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
    skein_assert(skein_listener_start_why(&listener, &options, NULL) == 0);
    return 0;
}

static int
pool_closed_first(void *arg)
{
    const struct skein_endpoint here = {.addr = skein_sim_addr(1, 7000)};
    struct skein_pool *pool = open_pool();
    skein_assert(skein_net_listen(&here, NULL) >= 0);
    skein_assert(skein_pool_add(pool, (struct skein_target_id){1}, &here, 1) == 0);
    skein_assert(acquire(pool) == 0);
    skein_pool_close(pool);
    return 0;
}

static int
released_connection(void *arg)
{
    struct skein_db_pool *pool;
    struct skein_db *db = NULL;
    char folder[256], url[300];
    snprintf(folder, sizeof(folder), "%s/misuse-XXXXXX",
             getenv("TMPDIR") ? getenv("TMPDIR") : "/tmp");
    skein_assert(mkdtemp(folder));
    snprintf(url, sizeof(url), "sqlite:%s/db", folder);
    int rc = skein_db_pool_open_why(&pool, url, NULL, NULL);
    if (rc == 0 && (rc = skein_db_acquire(pool, &db, NULL, SKEIN_NEVER)) == 0)
        skein_db_release(db);
    skein_assert(skein_file_remove_tree(folder) == 0);
    if (rc == -EOPNOTSUPP)
        _exit(NOT_APPLICABLE);
    skein_assert(rc == 0);
    return (int)skein_db_exec(db, "SELECT 1", NULL, 0, SKEIN_NEVER);
}

static struct skein_replica *
open_replica(void)
{
    static uint64_t count;
    char why[SKEIN_WHY_BYTES_MAX];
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

static void
sleep_briefly(void *arg)
{
    skein_sleep(skein_deadline_in(1000000));
}

static void
sleep_forever(void *arg)
{
    skein_sleep(SKEIN_NEVER);
}

static void
spawn(struct skein_scope *scope, void (*fn)(void *arg))
{
    skein_assert(skein_spawn(scope, "child", fn, scope, SKEIN_STACK_SMALL) == 0);
}

/* The address sanitizer would move the scope off the fiber's stack. */
__attribute__((no_sanitize("address"), noinline)) static void
leave_unjoined(void *arg)
{
    struct skein_scope scope;
    skein_scope_init(&scope);
    spawn(&scope, sleep_briefly);
}

static void
join_own_scope(void *scope)
{
    skein_scope_join(scope);
}

static void
leave_deadline(void *arg)
{
    static struct skein_deadline deadline;
    skein_deadline_push(&deadline, SKEIN_NEVER);
}

static void
leave_subscription(void *abort_source)
{
    static struct skein_abort_subscription subscription;
    skein_abort_attach(abort_source, &subscription);
}

/* All are zeroed, and each case has a process of its own. */
static struct {
    struct skein_scope scope;
    struct skein_task task;
    struct skein_waitq waitq;
    struct skein_mutex mutex;
    struct skein_rwlock rwlock;
    struct skein_cond cond;
    struct skein_semaphore semaphore;
    struct skein_gate gate;
    struct skein_barrier barrier;
    struct skein_waitgroup waitgroup;
    struct skein_once once;
    struct skein_abort abort;
    struct skein_channel channel;
    struct skein_timer timer;
    struct skein_promise promise;
    struct skein_stream stream, *ends[2];
    struct skein_stream_reader stream_reader;
    struct skein_stream_writer stream_writer;
    struct skein_socket_reader socket_reader;
    struct skein_socket_writer socket_writer;
    struct skein_acceptor acceptor;
    struct skein_breaker breaker;
    struct skein_adaptive adaptive;
    struct skein_retry_budget retry;
    struct skein_pool_conn conn;
    struct skein_group *group;
    struct skein_deadline deadline;
} z;

static void
open_group(void)
{
    const struct skein_group_options options = {.name = "group", .shares = 1};
    skein_assert(skein_group_open_why(&z.group, &options, NULL) == 0);
}

#define SCOPE (skein_scope_init(&z.scope), &z.scope)
#define SPOIL(object) memset(&(object), 0xa5, sizeof(object))
/* Returns in the child alone. */
static void
go_on_in_child(void)
{
    pid_t child = fork();
    skein_assert(child >= 0);
    if (child == 0) {
        alarm(60);
        return;
    }
    skein_assert(waitpid(child, NULL, 0) == child);
    _exit(0);
}

static int
sleep_long(void *arg)
{
    return skein_sleep(SKEIN_NEVER);
}

static int
turn_after_fork(void *arg)
{
    struct skein_shard *shard;
    struct skein_shard_options options = {.stacks = skein_stack_pool_open()};
    struct skein_backend_choice choice;
    const struct skein_backend_options defaults = SKEIN_BACKEND_OPTIONS_INIT;
    skein_assert(skein_backend_open(&options.backend, &defaults, &choice) == 0);
    skein_assert(skein_shard_open(&shard, &options) == 0);
    skein_shard_start(shard, sleep_long, NULL);
    skein_shard_turn(shard);
    go_on_in_child();
    skein_shard_turn(shard);
    return 0;
}

static int64_t
release_one(void *semaphore)
{
    skein_semaphore_release(semaphore, 1);
    return 0;
}

static void
release_on_helper(void *semaphore)
{
    (void)skein_work(release_one, semaphore);
}

static int
wake_from_thread(void *arg)
{
    struct skein_semaphore semaphore;
    skein_semaphore_init(&semaphore, 0);
    skein_assert(skein_spawn(skein_shard_scope(), "release", release_on_helper, &semaphore,
                             SKEIN_STACK_SMALL) == 0);
    return skein_semaphore_acquire(&semaphore, 1, SKEIN_NEVER);
}

#define WAIT (void)skein_sleep(skein_deadline_in(50000000))

/* Rows of a name, the expected message, and the statements that commit the mistake. */
/* clang-format off */
#define RULES(X) \
    X(zeroed_scope, "call skein_scope_init", spawn(&z.scope, sleep_briefly)) \
    X(null_scope, "the object is NULL; pass", skein_scope_cancel(NULL)) \
    X(zeroed_waitq, "call skein_waitq_init", skein_wake_all(&z.waitq)) \
    X(zeroed_mutex, "call skein_mutex_init", USE(skein_mutex_lock(&z.mutex, 0))) \
    X(zeroed_rwlock, "call skein_rwlock_init", USE(skein_rwlock_read_lock(&z.rwlock, 0))) \
    X(zeroed_cond, "call skein_cond_init", skein_cond_signal(&z.cond)) \
    X(zeroed_semaphore, "call skein_semaphore_init", skein_semaphore_release(&z.semaphore, 1)) \
    X(zeroed_gate, "call skein_gate_init", \
      USE(skein_gate_enter(&z.gate)); USE(skein_gate_close(&z.gate, 0))) \
    X(zeroed_barrier, "call skein_barrier_init", USE(skein_barrier_wait(&z.barrier, 0))) \
    X(zeroed_waitgroup, "call skein_waitgroup_init", skein_waitgroup_add(&z.waitgroup, 1)) \
    X(zeroed_once, "call skein_once_init", USE(skein_once_run(&z.once, sleep_now, NULL, 0))) \
    X(zeroed_abort, "call skein_abort_init", skein_abort_request(&z.abort)) \
    X(zeroed_channel, "call skein_channel_init", receive_item(&z.channel)) \
    X(zeroed_timer, "call skein_timer_init", skein_timer_arm(&z.timer, 0)) \
    X(zeroed_promise, "call skein_promise_open", skein_promise_complete(&z.promise, 0, NULL)) \
    X(zeroed_stream, "with skein_stream_init", write_stream(&z.stream)) \
    X(zeroed_stream_reader, "call skein_stream_reader_init", \
      USE(skein_stream_reader_read(&z.stream_reader, &z, 1, 0))) \
    X(zeroed_stream_writer, "call skein_stream_writer_init", \
      USE(skein_stream_writer_write(&z.stream_writer, "x", 1, 0))) \
    X(zeroed_socket_reader, "call skein_socket_reader_init", \
      USE(skein_socket_reader_read(&z.socket_reader, &z, 1, 0))) \
    X(zeroed_socket_writer, "call skein_socket_writer_init", \
      USE(skein_socket_writer_write(&z.socket_writer, "x", 1, 0))) \
    X(zeroed_acceptor, "call skein_acceptor_init", \
      USE(skein_acceptor_accept(&z.acceptor, NULL, 0))) \
    X(zeroed_breaker, "call skein_breaker_init", USE(skein_breaker_now(&z.breaker, 1))) \
    X(zeroed_adaptive, "call skein_adaptive_init", skein_adaptive_observe(&z.adaptive, 1)) \
    X(zeroed_retry, "call skein_retry_init", \
      USE(skein_retry_take(&z.retry, 0, 0, &(uint64_t){0}))) \
    X(zeroed_pool_conn, "release once for each", \
      skein_pool_release(open_pool(), &z.conn, SKEIN_OUTCOME_OK)) \
    X(failed_handle, "check the result of the call that opened it", skein_close(-2)) \
    X(null_sink, "the struct skein_sink is NULL", USE(skein_sink_put(NULL, "x", 1))) \
    X(channel_after_deinit, "has been ended", \
      USE(skein_channel_init(&z.channel, 4, 1)); skein_channel_deinit(&z.channel); \
      send_item(&z.channel)) \
    X(channel_with_waiter, "call skein_channel_close and join", \
      begin_receiving(&z.channel, &z.scope); skein_channel_deinit(&z.channel)) \
    X(promise_twice, "has been ended", \
      skein_promise_open(&z.promise, NULL); skein_promise_complete(&z.promise, 0, NULL); \
      skein_promise_complete(&z.promise, 0, NULL)) \
    X(pending_result, "call skein_future_wait", \
      skein_promise_open(&z.promise, NULL); \
      USE(skein_future_result(skein_promise_future(&z.promise), NULL))) \
    X(main_unjoined, "call skein_scope_join before returning", leave_unjoined(NULL)) \
    X(fiber_unjoined, "call skein_scope_join before returning", \
      spawn(SCOPE, leave_unjoined); WAIT) \
    X(scope_overwritten, "call skein_scope_join before the scope", \
      spawn(SCOPE, sleep_briefly); SPOIL(z.scope); WAIT) \
    X(scope_initialized_again, "initialized again", \
      spawn(SCOPE, sleep_briefly); skein_scope_init(&z.scope); WAIT) \
    X(scope_never_cancelled, "keeps the shard from finishing", spawn(SCOPE, sleep_forever)) \
    X(scope_joins_itself, "join from the fiber that spawned it", \
      spawn(SCOPE, join_own_scope); WAIT) \
    X(task_overwritten, "call skein_task_join", \
      USE(skein_task_spawn(&z.task, SCOPE, "task", sleep_now, NULL, SKEIN_STACK_SMALL)); \
      SPOIL(z.task); WAIT) \
    X(timer_overwritten, "call skein_timer_cancel", \
      skein_timer_init(&z.timer, sleep_briefly, NULL); skein_timer_arm(&z.timer, 0); \
      SPOIL(z.timer); skein_yield(); WAIT) \
    X(deadline_not_popped, "call skein_deadline_pop", spawn(SCOPE, leave_deadline); WAIT) \
    X(deadline_not_pushed, "in the reverse order", skein_deadline_pop(&z.deadline)) \
    X(shield_unmatched, "match each false", skein_shield(false)) \
    X(still_subscribed, "call skein_abort_unsubscribe", \
      skein_abort_init(&z.abort); USE(skein_spawn(SCOPE, "child", leave_subscription, &z.abort, \
      SKEIN_STACK_SMALL)); skein_scope_join(&z.scope); skein_abort_request(&z.abort)) \
    X(unlock_unheld, "does not hold the mutex", \
      skein_mutex_init(&z.mutex); skein_mutex_unlock(&z.mutex)) \
    X(lock_twice, "not recursive", \
      skein_mutex_init(&z.mutex); USE(skein_mutex_lock(&z.mutex, 0)); \
      USE(skein_mutex_lock(&z.mutex, 0))) \
    X(left_locked, "call skein_mutex_unlock on every path", skein_mutex_init(&z.mutex); \
      USE(skein_mutex_lock(&z.mutex, 0))) \
    X(writer_not_closed, "buffered data is lost", skein_file_writer_open(STDOUT_FILENO, NULL)) \
    X(read_unlock_unheld, "no read lock is held", \
      skein_rwlock_init(&z.rwlock); skein_rwlock_read_unlock(&z.rwlock)) \
    X(gate_left_twice, "leave once for each", \
      skein_gate_init(&z.gate); skein_gate_leave(&z.gate)) \
    X(done_without_add, "call skein_waitgroup_add", \
      skein_waitgroup_init(&z.waitgroup); skein_waitgroup_done(&z.waitgroup)) \
    X(group_with_fibers, "the group still has fibers", \
      open_group(); skein_group_switch(z.group); skein_group_close(z.group)) \
    X(no_such_shard, "below skein_shard_count()", skein_call(2, send_item, NULL, 0)) \
    X(sleep_after_fork, "call only exec or _exit", go_on_in_child(); WAIT) \
    X(io_after_fork, "call only exec or _exit", \
      go_on_in_child(); USE(skein_file_open("/dev/null", SKEIN_FILE_RDONLY, 0))) \
    X(nested_runtime, "already a shard", \
      char why[SKEIN_WHY_BYTES_MAX]; USE(skein_runtime_run(&(struct skein_runtime_options){0}, \
      sleep_now, NULL, &(int){0}, why)))
/* clang-format on */

#define RULE_DEFINE(name, message, ...) \
    static int name(void *arg)          \
    {                                   \
        __VA_ARGS__;                    \
        return 0;                       \
    }
#define RULE_ROW(name, message, ...) {name, ON_SHARDS, message},
RULES(RULE_DEFINE)

const struct misuse misuses[] = {
    {sleep_now, ON_THREAD, "outside a fiber; call it from the main function"},
    {turn_after_fork, ON_THREAD, "fork before the shard runs"},
    {wake_from_thread, ON_SHARDS, "from another thread through skein_thread_call"},
    {suspend_in_timer, ON_SHARDS, "start a fiber there with skein_spawn"},
    {foreign_timer, ON_SHARDS, "a timer function was called on an object that belongs to another"},
    {foreign_channel, ON_SHARDS, "channel, lock, scope or wait queue) was called on an object"},
    {foreign_scope, ON_SHARDS, "skein_scope_cancel was called on an object that belongs"},
    {foreign_stream, ON_SHARDS, "skein_stream_write: the stream belongs to another shard"},
    {foreign_future, ON_SHARDS, "skein_future_wait was called on an object that belongs"},
    {foreign_pool, ON_SHARDS, "skein_pool_acquire was called on an object that belongs"},
    {foreign_socket, ON_SHARDS, "call skein_socket_release on the first shard"},
    {released_connection, ON_SHARDS, "get another with skein_db_acquire"},
    {unclosed_pool, ON_SHARDS, "call skein_pool_close before returning"},
    {unstopped_listener, ON_SHARDS, "skein_listener_stop before returning"},
    {pool_closed_first, IN_SIMULATOR, "call skein_pool_release or skein_db_release before"},
    {unstopped_replica, IN_SIMULATOR, "call skein_replica_close before returning"},
    {suspend_in_apply, IN_SIMULATOR, "do not sleep, wait or do I/O in apply"},
    {suspend_in_query, IN_SIMULATOR, "do not sleep, wait or do I/O in query"},
    RULES(RULE_ROW)};

const size_t misuse_count = BASE_COUNT_OF(misuses);
