/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: signals come as events; children start, talk, end and leave no zombie, whatever is wrong
 * with them; a backtrace names who called. On each real backend.
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/have.h"
#include "base/units.h"
#include "tests/support/check.h"
#include "core/sched/internal.h"
#include "tests/support/clock_world.h"
#include "skein/backend.h"
#include "skein/file.h"
#include "skein/process.h"
#include "skein/socket.h"

#define SH "/bin/sh"

struct fixture {
    struct check check;
    struct skein_signals *signals;
    void (*body)(struct fixture *f);
};

static uint64_t
soon(void)
{
    return skein_deadline_in(20 * SECOND_NS);
}

static int
fixture_main(void *arg)
{
    struct fixture *f = arg;
    f->body(f);
    return 0;
}

static size_t
count_descriptors(void)
{
    size_t count = 0;
    DIR *dir = opendir("/dev/fd");
    assert_non_null(dir);
    while (readdir(dir))
        count++;
    closedir(dir);
    return count;
}

static void
run_on(enum skein_backend_kind kind, void (*body)(struct fixture *f), const int *signals,
       size_t signal_count)
{
    struct fixture f = {.body = body};
    struct skein_shard *shard;
    struct skein_backend_options wanted = {.kind = kind};
    struct skein_backend_choice choice;
    struct skein_shard_options options = {0};
    if (signal_count > 0)
        assert_int_equal(skein_signals_open(&f.signals, signals, signal_count), 0);
    if (skein_backend_open(&options.backend, &wanted, &choice) < 0) {
        print_message("not here: %s\n", choice.why);
        skein_signals_close(f.signals);
        return;
    }
    size_t before = count_descriptors();
    options.stacks = skein_stack_pool_open();
    assert_int_equal(skein_shard_open(&shard, &options), 0);
    assert_int_equal(skein_shard_run(shard, fixture_main, &f), 0);
    skein_shard_close(shard);
    skein_stack_pool_close(options.stacks);
    assert_int_equal(count_descriptors(), before);
    skein_backend_close(options.backend);
    skein_signals_close(f.signals);
    assert_int_equal(f.check.failed_count, 0);
    /* No child, living or dead. */
    assert_int_equal(waitpid(-1, NULL, WNOHANG), -1);
    assert_int_equal(errno, ECHILD);
}

static void
run(void (*body)(struct fixture *f))
{
    run_on(SKEIN_BACKEND_AUTO, body, NULL, 0);
    run_on(SKEIN_BACKEND_EPOLL, body, NULL, 0);
}

/* ---- signals ---- */

static void
receive_signals(struct fixture *f)
{
    struct skein_signal signal;
    CHECK(&f->check, skein_signals_next(f->signals, &signal, skein_deadline_in(SECOND_NS / 100)) ==
                         -SKEIN_ETIMEDOUT);
    kill(getpid(), SIGUSR1);
    kill(getpid(), SIGUSR2);
    CHECK(&f->check, skein_signals_next(f->signals, &signal, soon()) == 0);
    CHECK(&f->check, signal.number == SIGUSR1);
    CHECK(&f->check, signal.sender == getpid());
    CHECK(&f->check, skein_signals_next(f->signals, &signal, soon()) == 0);
    CHECK(&f->check, signal.number == SIGUSR2);
    CHECK(&f->check, skein_shard_current()->stats.signals == 2);
}

static void
signals_are_events(void **state)
{
    static const int numbers[] = {SIGUSR1, SIGUSR2};
    static const int bad[] = {0, -1, SIGKILL, SIGSEGV, 1000};
    struct skein_signals *signals = NULL;
    run_on(SKEIN_BACKEND_AUTO, receive_signals, numbers, 2);
    run_on(SKEIN_BACKEND_EPOLL, receive_signals, numbers, 2);
    for (size_t i = 0; i < BASE_COUNT_OF(bad); i++)
        assert_int_equal(skein_signals_open(&signals, &bad[i], 1), -SKEIN_EINVALID);
    assert_null(signals);
    skein_signals_close(NULL);
}

/* Whether the thread's mask has the signal. */
static bool
is_blocked(int number)
{
    sigset_t mask;
    assert_int_equal(pthread_sigmask(SIG_SETMASK, NULL, &mask), 0);
    return sigismember(&mask, number) == 1;
}

static void
signals_of_others_stay_events(void **state)
{
    static const int first = SIGUSR1, second = SIGUSR2;
    struct skein_signals *a, *b;
    assert_int_equal(skein_signals_open(&a, &first, 1), 0);
    assert_int_equal(skein_signals_open(&b, &second, 1), 0);
    skein_signals_close(a);
    assert_true(!is_blocked(first) && is_blocked(second) == HAVE_SIGNALFD);
    skein_signals_close(b);
    assert_true(!is_blocked(first) && !is_blocked(second));
}

/* ---- children ---- */

static struct skein_child_options
shell(const char *const *argv)
{
    return (struct skein_child_options){.path = SH, .argv = argv};
}

/* All of a stream, as a string of at most 255 bytes. */
static void
read_all(struct fixture *f, struct skein_child *child, enum skein_child_stream stream,
         char out[256])
{
    size_t at = 0;
    ssize_t n;
    while ((n = skein_child_read(child, stream, out + at, 255 - at, soon())) > 0)
        at += (size_t)n;
    CHECK(&f->check, n == 0);
    out[at] = '\0';
}

static void
talk(struct fixture *f)
{
    static const char *const argv[] = {"sh", "-c", "read a; echo got $a $1; echo bad >&2; exit 7",
                                       "sh", "it", NULL};
    struct skein_child_options options = shell(argv);
    struct skein_child_status status;
    struct skein_child *child;
    char text[256];
    for (int i = 0; i < 3; i++)
        options.streams[i] = SKEIN_CHILD_PIPE;
    CHECK(&f->check, skein_child_open_why(&child, &options, NULL) == 0);
    CHECK(&f->check, skein_child_pid(child) > 0);
    CHECK(&f->check,
          skein_child_wait(child, &status, skein_deadline_in(SECOND_NS / 100)) == -SKEIN_ETIMEDOUT);
    CHECK(&f->check, skein_child_write(child, "hello\n", 6, soon()) == 0);
    skein_child_end_input(child);
    read_all(f, child, SKEIN_CHILD_STDOUT, text);
    CHECK(&f->check, strcmp(text, "got hello it\n") == 0);
    read_all(f, child, SKEIN_CHILD_STDERR, text);
    CHECK(&f->check, strcmp(text, "bad\n") == 0);
    CHECK(&f->check, skein_child_wait(child, &status, soon()) == 0);
    CHECK(&f->check, status.exited && status.code == 7);
    CHECK(&f->check, skein_child_wait(child, &status, 0) == 0 && status.code == 7);
    CHECK(&f->check, skein_child_kill(child, SIGKILL) == 0);
    CHECK(&f->check, skein_child_write(child, "x", 1, soon()) == -EPIPE);
    const struct shard_stats *stats = &skein_shard_current()->stats;
    CHECK(&f->check, stats->children_live == 1);
    skein_child_close(child);
    CHECK(&f->check, stats->children_live == 0 && stats->children_started == 1);
}

/* More than a pipe holds, both ways at once. */
struct pump {
    struct fixture *f;
    struct skein_child *child;
};

#define PUMP_BYTES ((size_t)1 << 20)

static void
pump_in(void *arg)
{
    struct pump *pump = arg;
    char *data = calloc(1, PUMP_BYTES);
    CHECK(&pump->f->check, data != NULL);
    CHECK(&pump->f->check, skein_child_write(pump->child, data, PUMP_BYTES, soon()) == 0);
    skein_child_end_input(pump->child);
    free(data);
}

static void
pump_through(struct fixture *f)
{
    static const char *const argv[] = {"cat", NULL};
    struct skein_child_options options = {.path = "/bin/cat", .argv = argv};
    struct pump pump = {.f = f};
    struct skein_scope scope;
    char piece[4096];
    size_t total = 0;
    ssize_t n;
    options.streams[SKEIN_CHILD_STDIN] = options.streams[SKEIN_CHILD_STDOUT] = SKEIN_CHILD_PIPE;
    CHECK(&f->check, skein_child_open_why(&pump.child, &options, NULL) == 0);
    skein_scope_init(&scope);
    CHECK(&f->check, skein_spawn(&scope, "pump", pump_in, &pump, SKEIN_STACK_SMALL) == 0);
    while ((n = skein_child_read(pump.child, SKEIN_CHILD_STDOUT, piece, sizeof(piece), soon())) > 0)
        total += (size_t)n;
    CHECK(&f->check, n == 0);
    CHECK(&f->check, total == PUMP_BYTES);
    skein_scope_join(&scope);
    skein_child_close(pump.child);
}

/* Bytes one by one, of a child that writes faster: there is always another one. */
struct endless {
    struct fixture *f;
    struct skein_child *child;
    uint64_t read_count;
    ssize_t end;
};

static void
read_on_and_on(void *arg)
{
    struct endless *endless = arg;
    char byte;
    do
        endless->end = skein_child_read(endless->child, SKEIN_CHILD_STDOUT, &byte, 1, soon());
    while (endless->end == 1 && ++endless->read_count < 3000000);
}

static void
read_without_end(struct fixture *f)
{
    static const char *const argv[] = {"cat", "/dev/zero", NULL};
    struct skein_child_options options = {.path = "/bin/cat", .argv = argv};
    struct endless endless = {.f = f};
    struct skein_scope scope;
    options.streams[SKEIN_CHILD_STDOUT] = SKEIN_CHILD_PIPE;
    CHECK(&f->check, skein_child_open_why(&endless.child, &options, NULL) == 0);
    skein_scope_init(&scope);
    CHECK(&f->check,
          skein_spawn(&scope, "reader", read_on_and_on, &endless, SKEIN_STACK_SMALL) == 0);
    while (endless.read_count < 1000)
        CHECK(&f->check, skein_sleep(skein_now_ns()) == 0);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    CHECK(&f->check, endless.end == -SKEIN_ECANCELED);
    skein_child_close(endless.child);
}

/* A connection whose first words were read here, and whose rest is the child's. */
static void
take_over_a_socket(struct fixture *f)
{
    static const char *const argv[] = {"cat", NULL};
    struct skein_addr at = {.ip = {[10] = 0xff, [11] = 0xff, [12] = 127, [15] = 1}};
    struct skein_child_options options = {.path = "/bin/cat", .argv = argv};
    struct skein_child *child;
    char text[256] = "";
    int listener = skein_socket_listen(&at, 4);
    CHECK(&f->check, skein_socket_local_addr(listener, &at) == 0);
    int client = skein_socket_connect(&at, soon());
    int server = skein_socket_accept(listener, NULL, soon());
    CHECK(&f->check, skein_socket_send(client, "cat\n", 4, soon()) == 0);
    for (ssize_t n = 0, count = 0; count < 4; count += n) {
        n = skein_socket_recv(server, text, (size_t)(4 - count), soon());
        if (!CHECK(&f->check, n > 0))
            break;
    }
    CHECK(&f->check, skein_socket_release(server, text, sizeof(text)) == 0);
    CHECK(&f->check, skein_socket_send(client, "meow", 4, soon()) == 0);
    CHECK(&f->check, skein_socket_shutdown(client) == 0);
    options.streams[SKEIN_CHILD_STDIN] = SKEIN_CHILD_HANDLE;
    options.handles[SKEIN_CHILD_STDIN] = server;
    options.streams[SKEIN_CHILD_STDOUT] = SKEIN_CHILD_PIPE;
    CHECK(&f->check, skein_sleep(skein_deadline_in(SECOND_NS / 100)) == 0);
    CHECK(&f->check, skein_child_open_why(&child, &options, NULL) == 0);
    read_all(f, child, SKEIN_CHILD_STDOUT, text);
    CHECK(&f->check, strcmp(text, "meow") == 0);
    skein_child_close(child);
    CHECK(&f->check, skein_close(client) == 0 && skein_close(server) == 0);
    CHECK(&f->check, skein_close(listener) == 0);
}

static void
write_in_vain(void *arg)
{
    struct pump *pump = arg;
    char *data = calloc(1, PUMP_BYTES);
    CHECK(&pump->f->check, data != NULL);
    CHECK(&pump->f->check, skein_child_write(pump->child, data, PUMP_BYTES, soon()) == -EPIPE);
    free(data);
}

/* Its input ends while a fiber waits for room in it; then the descriptor's number is another's. */
static void
end_input_under_a_writer(struct fixture *f)
{
    static const char *const argv[] = {"sleep", "100", NULL};
    struct skein_addr at = {.ip = {[10] = 0xff, [11] = 0xff, [12] = 127, [15] = 1}};
    struct skein_child_options options = {.path = "/bin/sleep", .argv = argv};
    struct pump pump = {.f = f};
    struct skein_scope scope;
    options.streams[SKEIN_CHILD_STDIN] = SKEIN_CHILD_PIPE;
    CHECK(&f->check, skein_child_open_why(&pump.child, &options, NULL) == 0);
    skein_scope_init(&scope);
    CHECK(&f->check, skein_spawn(&scope, "writer", write_in_vain, &pump, SKEIN_STACK_SMALL) == 0);
    CHECK(&f->check, skein_sleep(skein_deadline_in(SECOND_NS / 100)) == 0);
    skein_child_end_input(pump.child);
    int listener = skein_socket_listen(&at, 4);
    CHECK(&f->check, skein_socket_local_addr(listener, &at) == 0);
    int client = skein_socket_connect(&at, soon());
    int server = skein_socket_accept(listener, NULL, soon());
    CHECK(&f->check, client >= 0 && server >= 0);
    skein_scope_join(&scope);
    CHECK(&f->check, skein_close(client) == 0 && skein_close(server) == 0);
    CHECK(&f->check, skein_close(listener) == 0);
    skein_child_close(pump.child);
}

static void
fail_to_start(struct fixture *f)
{
    static const char *const argv[] = {"x", NULL};
    struct skein_child *child = NULL;
    struct skein_child_options options = {.path = "/no/such/program", .argv = argv};
    CHECK(&f->check, skein_child_open_why(&child, &options, NULL) == -ENOENT);
    options.path = "/dev/null";
    CHECK(&f->check, skein_child_open_why(&child, &options, NULL) == -EACCES);
    options.path = SH;
    options.directory = "/no/such/directory";
    CHECK(&f->check, skein_child_open_why(&child, &options, NULL) == -ENOENT);
    options.directory = NULL;
    options.streams[1] = SKEIN_CHILD_HANDLE;
    options.handles[1] = 9999;
    CHECK(&f->check, skein_child_open_why(&child, &options, NULL) == -EBADF);
    CHECK(&f->check, child == NULL);
    CHECK(&f->check, skein_shard_current()->stats.children_failed == 4);
    char why[SKEIN_WHY_BYTES_MAX];
    options = (struct skein_child_options){.path = SH, .argv = argv, .directory = "/no/such"};
    CHECK(&f->check, skein_child_open_why(&child, &options, why) == -ENOENT);
    CHECK(&f->check, strstr(why, "working directory /no/such"));
    options = (struct skein_child_options){.path = "sh", .argv = argv, .directory = "/"};
    CHECK(&f->check, skein_child_open_why(&child, &options, why) == -ENOENT);
    CHECK(&f->check, strstr(why, "PATH is not searched"));
}

static void
be_killed(struct fixture *f)
{
    static const char *const argv[] = {"sh", "-c", "pwd; sleep 100", NULL};
    struct skein_child_options options = shell(argv);
    struct skein_child_status status;
    struct skein_child *child;
    char text[256] = "";
    options.streams[SKEIN_CHILD_STDOUT] = SKEIN_CHILD_PIPE;
    options.directory = "/";
    options.group = true;
    options.parent_death_signal = SIGKILL;
    CHECK(&f->check, skein_child_open_why(&child, &options, NULL) == 0);
    CHECK(&f->check, getpgid(skein_child_pid(child)) == skein_child_pid(child));
    CHECK(&f->check, skein_child_read(child, SKEIN_CHILD_STDOUT, text, 255, soon()) == 2);
    CHECK(&f->check, strcmp(text, "/\n") == 0);
    CHECK(&f->check, skein_child_kill(child, 1000) == -SKEIN_EINVALID);
    CHECK(&f->check, skein_child_kill(child, SIGTERM) == 0);
    CHECK(&f->check, skein_child_wait(child, &status, soon()) == 0);
    CHECK(&f->check, !status.exited && status.code == SIGTERM);
    kill(-skein_child_pid(child), SIGKILL); /* the sleep */
    skein_child_close(child);
    /* One that runs is killed by the closing. */
    CHECK(&f->check, skein_child_open_why(&child, &options, NULL) == 0);
    pid_t group = skein_child_pid(child);
    skein_child_close(child);
    kill(-group, SIGKILL);
    skein_child_close(NULL);
}

/* Its signals are the system's again: blocked and ignored here, they end it there. */
static void
keep_no_signals(struct fixture *f)
{
    static const char *const argv[] = {"sh", "-c", "kill -USR1 $$; sleep 100", NULL};
    struct skein_child_options options = shell(argv);
    struct skein_child_status status;
    struct skein_child *child;
    signal(SIGUSR1, SIG_IGN);
    CHECK(&f->check, skein_child_open_why(&child, &options, NULL) == 0);
    CHECK(&f->check, skein_child_wait(child, &status, soon()) == 0);
    CHECK(&f->check, !status.exited && status.code == SIGUSR1);
    skein_child_close(child);
    signal(SIGUSR1, SIG_DFL);
}

static void
children_talk_and_end(void **state)
{
    run(talk);
    run(pump_through);
    run(end_input_under_a_writer);
    run(take_over_a_socket);
    run(read_without_end);
}

static void
children_that_cannot_start_say_why(void **state)
{
    run(fail_to_start);
}

static void
lose_the_status(struct fixture *f)
{
    static const char *const argv[] = {"sh", "-c", "read line", NULL};
    struct skein_child_options options = shell(argv);
    struct skein_child_status status;
    struct skein_child *child;
    /* This one may be gone before the open returns. */
    CHECK(&f->check, skein_child_open_why(&child, &options, NULL) == 0);
    CHECK(&f->check, skein_child_wait(child, &status, soon()) == -ECHILD);
    skein_child_close(child);
    options.streams[SKEIN_CHILD_STDIN] = SKEIN_CHILD_PIPE;
    CHECK(&f->check, skein_child_open_why(&child, &options, NULL) == 0);
    CHECK(&f->check,
          skein_child_wait(child, &status, skein_deadline_in(SECOND_NS / 100)) == -SKEIN_ETIMEDOUT);
    skein_child_close(child);
}

static void
children_end_when_sigchld_is_ignored(void **state)
{
    signal(SIGCHLD, SIG_IGN);
    run(lose_the_status);
    signal(SIGCHLD, SIG_DFL);
}

static void
closed_standard_streams_are_not_reused(void **state)
{
    struct skein_backend_choice choice;
    struct skein_backend *backend = NULL;
    int saved[3];
    for (int i = 0; i < 3; i++)
        saved[i] = fcntl(i, F_DUPFD_CLOEXEC, 3);
    for (int i = 0; i < 3; i++)
        close(i);
    int rc = skein_backend_open(&backend, NULL, &choice);
    skein_backend_close(backend);
    int next = open("/dev/null", O_RDWR | O_CLOEXEC);
    bool refused = write(STDERR_FILENO, "x", 1) < 0 && errno == EBADF;
    close(next);
    for (int i = 0; i < 3; i++) {
        if (saved[i] < 0)
            continue;
        dup2(saved[i], i);
        close(saved[i]);
    }
    assert_int_equal(rc, 0);
    assert_true(next > STDERR_FILENO);
    assert_true(refused);
}

static void
children_can_be_killed(void **state)
{
    run(be_killed);
    run(keep_no_signals);
}

static int
in_the_simulator(void *arg)
{
    static const char *const argv[] = {"sh", NULL};
    struct skein_child_options options = shell(argv);
    static const int number = SIGUSR1;
    struct skein_signals *signals;
    struct skein_child *child;
    assert_int_equal(skein_signals_open(&signals, &number, 1), -ENOSYS);
    return skein_child_open_why(&child, &options, NULL);
}

static void
virtual_worlds_have_no_processes(void **state)
{
    struct clock_world world;
    clock_world_open(&world);
    assert_int_equal(
        clock_world_run(&world, (struct skein_shard_options){0}, in_the_simulator, NULL), -ENOSYS);
    clock_world_close(&world);
}

/* ---- backtraces ---- */

__attribute__((noinline)) static size_t
who_calls(void **frames)
{
    size_t count = skein_backtrace(frames, 16);
    __asm__ volatile("" ::: "memory"); /* no tail call */
    return count;
}

static void
trace(struct fixture *f)
{
    void *frames[16];
    char text[1024];
    size_t count = who_calls(frames);
    CHECK(&f->check, count >= 2);
    skein_backtrace_text(frames, count, text, sizeof(text));
    CHECK(&f->check, strstr(text, "who_calls") || strstr(text, "_test+0x"));
}

static void
a_backtrace_names_the_callers(void **state)
{
    void *frames[16];
    run(trace);
    if (!HAVE_GETATTR_NP)
        return;
    assert_true(who_calls(frames) >= 2); /* on the thread's own stack */
    assert_int_equal(skein_backtrace(frames, 1), 1);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(signals_are_events),
        cmocka_unit_test(signals_of_others_stay_events),
        cmocka_unit_test(children_talk_and_end),
        cmocka_unit_test(children_that_cannot_start_say_why),
        cmocka_unit_test(children_can_be_killed),
        cmocka_unit_test(children_end_when_sigchld_is_ignored),
        cmocka_unit_test(closed_standard_streams_are_not_reused),
        cmocka_unit_test(virtual_worlds_have_no_processes),
        cmocka_unit_test(a_backtrace_names_the_callers),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
