/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the runtime is a good guest in a program. It cuts no blocking call short, and names the
 * fiber that blocked; what a shard starts inherits neither its pinning, its signal mask nor its
 * descriptors; and a shard runs inside another event loop, on every backend. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <netinet/in.h>
#include <poll.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/have.h"
#include "base/units.h"
#include "skein/core.h"

static bool sleeper_named;

static uint64_t
monotonic_ns(void *unused)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000 * MS_NS + (uint64_t)now.tv_nsec;
}

static void
note_line(void *owner, const char *line, uint64_t bytes)
{
    sleeper_named |= memmem(line, bytes, "fiber=\"sleeper\"", 15) != NULL;
}

static void
run(int (*main_fn)(void *arg), void *arg, bool pin)
{
    struct skein_runtime_options options = {.shard_count = 1, .pin = pin};
    char why[SKEIN_WHY_BYTES_MAX];
    int result = -1;
    assert_int_equal(skein_runtime_run(&options, main_fn, arg, &result, why), 0);
    assert_int_equal(result, 0);
}

static void
do_nothing(void *arg)
{
}

static void
block(void *arg)
{
    (void)skein_should_yield();
    *(int *)arg = poll(NULL, 0, 300);
}

static int
block_among_others(void *arg)
{
    struct skein_scope scope;
    int rc = -1;
    skein_scope_init(&scope);
    skein_assert(skein_spawn(&scope, "before", do_nothing, NULL, SKEIN_STACK_SMALL) == 0);
    skein_assert(skein_spawn(&scope, "sleeper", block, &rc, SKEIN_STACK_SMALL) == 0);
    skein_assert(skein_spawn(&scope, "after", do_nothing, NULL, SKEIN_STACK_SMALL) == 0);
    skein_scope_join(&scope);
    return rc;
}

static void
a_blocking_call_lasts_and_is_logged(void **state)
{
    struct skein_log_sink sink = {.wall_ns = monotonic_ns, .write = note_line};
    skein_log_set_sink(&sink);
    run(block_among_others, NULL, false);
    skein_log_set_sink(NULL);
    assert_true(sleeper_named);
}

#if HAVE_AFFINITY
static int64_t
count_cpus(void *arg)
{
    cpu_set_t set;
    return sched_getaffinity(0, sizeof(set), &set) == 0 ? CPU_COUNT(&set) : -1;
}

static int
start_others(void *arg)
{
    char script[256];
    sigset_t set, before;
    int64_t all = *(int64_t *)arg;
    skein_assert(skein_work(count_cpus, NULL) == all);
    snprintf(script, sizeof(script),
             "[ $(env -i nproc) = %d ] && ! ls -l /proc/self/fd | grep anon_inode && "
             "exec grep -q '^SigBlk:.0*$' /proc/self/status",
             (int)all);
    const char *argv[] = {"sh", "-c", script, NULL};
    struct skein_child *child;
    struct skein_child_status status;
    sigemptyset(&set);
    sigaddset(&set, SIGUSR1);
    pthread_sigmask(SIG_BLOCK, &set, &before);
    skein_assert(
        skein_child_open_why(&child, &(struct skein_child_options){"/bin/sh", argv}, NULL) == 0);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    skein_assert(skein_child_wait(child, &status, SKEIN_NEVER) == 0);
    skein_child_close(child);
    skein_assert(count_cpus(NULL) == 1);
    return status.code;
}

static void
helpers_and_children_start_afresh(void **state)
{
    int64_t all = count_cpus(NULL);
    run(start_others, &all, true);
}
#endif

struct hosted {
    struct skein_addr addr;
    bool resting;
};

static int64_t
work_slowly(void *arg)
{
    return usleep(20000);
}

static void
dial_later(void *arg)
{
    struct hosted *h = arg;
    skein_assert(skein_work(work_slowly, NULL) == 0);
    skein_assert(skein_sleep(skein_deadline_in(10 * MS_NS)) == 0);
    int socket = skein_socket_connect(&h->addr, SKEIN_NEVER);
    skein_assert(socket >= 0);
    skein_assert(skein_close(socket) == 0);
}

/* Waits without a deadline for a socket, which a fiber of the host's dials after a helper thread
 * and a timer: a missed wake-up of any kind leaves the host asleep. */
static int
serve_one(void *arg)
{
    struct hosted *h = arg;
    struct skein_addr peer;
    int listener = skein_socket_listen(&h->addr, 1);
    skein_assert(listener >= 0 && skein_socket_local_addr(listener, &h->addr) == 0);
    for (int i = 0; i < 2; i++) {
        h->resting = true;
        int socket = skein_socket_accept(listener, &peer, SKEIN_NEVER);
        skein_assert(socket >= 0 && skein_close(socket) == 0);
    }
    return skein_close(listener);
}

/* The second connection comes from outside, while the shard rests. */
static void
dial_from_host(const struct hosted *h)
{
    struct sockaddr_in to = {.sin_family = AF_INET,
                             .sin_port = htons(h->addr.port),
                             .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    assert_int_equal(connect(fd, (struct sockaddr *)&to, sizeof(to)), 0);
    close(fd);
}

/* The shard's main function waits here, and the host wakes it between two turns. */
static struct skein_waitq host_has_spoken;

static bool host_is_content;

static int
serve_when_told(void *arg)
{
    while (!host_is_content)
        skein_yield();
    skein_assert(skein_wait(&host_has_spoken, SKEIN_NEVER) == 0);
    return serve_one(arg);
}

static void *
speak(void *arg)
{
    skein_wake_all(&host_has_spoken);
    return NULL;
}

/* With @on_thread, another thread wakes the fiber while the host's thread waits for that thread. */
static void
wake_from_host(struct skein_shard *shard, struct pollfd *entry, bool on_thread)
{
    pthread_t thread;
    while (skein_shard_turn(shard) != SKEIN_NEVER || poll(entry, 1, 0) != 0)
        continue;
    if (on_thread) {
        assert_int_equal(pthread_create(&thread, NULL, speak, NULL), 0);
        assert_int_equal(pthread_join(thread, NULL), 0);
    } else {
        speak(NULL);
    }
    assert_int_equal(poll(entry, 1, 20000), 1);
}

static void
host_a_shard(enum skein_backend_kind kind, bool wakes_on_thread)
{
    struct hosted h = {.addr = {.ip = {[10] = 255, 255, 127, 0, 0, 1}}};
    struct skein_shard_options options = {0};
    struct skein_backend_choice choice;
    struct skein_shard *shard;
    if (skein_backend_open(&options.backend, &(struct skein_backend_options){.kind = kind},
                           &choice) < 0)
        return;
    options.stacks = skein_stack_pool_open();
    assert_int_equal(skein_shard_open(&shard, &options), 0);
    struct pollfd entry = {.fd = skein_shard_descriptor(shard), .events = POLLIN};
    assert_true(entry.fd >= 0);
    skein_waitq_init(&host_has_spoken);
    skein_shard_start(shard, serve_when_told, &h);
    host_is_content = false;
    for (int i = 0; i < 3; i++) { /* a turn that leaves work undone asks for the next one */
        skein_shard_turn(shard);
        assert_int_equal(poll(&entry, 1, 20000), 1);
    }
    host_is_content = true;
    wake_from_host(shard, &entry, wakes_on_thread);
    int result = -1, dialled = 0, turns = 0;
    for (;; turns++) {
        uint64_t next_ns = skein_shard_turn(shard), now_ns = monotonic_ns(NULL);
        if (skein_shard_finished(shard, &result))
            break;
        if (next_ns == SKEIN_NEVER && h.resting && dialled < 2) {
            h.resting = false;
            if (dialled++ == 0)
                assert_int_equal(skein_shard_spawn(shard, "dial", dial_later, &h), 0);
            else
                dial_from_host(&h);
        }
        if (next_ns == SKEIN_NEVER)
            assert_int_equal(poll(&entry, 1, 20000), 1);
        else if (next_ns > now_ns)
            poll(&entry, 1, (int)((next_ns - now_ns) / MS_NS) + 1);
    }
    assert_int_equal(result, 0);
    assert_in_range(turns, 3, 100); /* the descriptor does not stay readable */
    assert_int_equal(skein_shard_spawn(shard, "late", do_nothing, NULL), -SKEIN_ECLOSED);
    skein_shard_close(shard);
    skein_backend_close(options.backend);
    skein_stack_pool_close(options.stacks);
}

static void
a_shard_runs_in_another_loop(void **state)
{
    host_a_shard(SKEIN_BACKEND_AUTO, false);
    host_a_shard(SKEIN_BACKEND_EPOLL, false);
    host_a_shard(SKEIN_BACKEND_POLL, false);
    host_a_shard(SKEIN_BACKEND_AUTO, true);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_blocking_call_lasts_and_is_logged),
#if HAVE_AFFINITY
        cmocka_unit_test(helpers_and_children_start_afresh),
#endif
        cmocka_unit_test(a_shard_runs_in_another_loop),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
