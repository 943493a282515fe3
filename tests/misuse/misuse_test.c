/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: each misuse of the library gets a message that names the fix, instead of a hang, a
 * segmentation fault or a bare assertion. Every kind of opaque object (subjects.c) suffers every
 * mistake of the table below, and rules.c has the other mistakes. Each case runs in a child
 * process.
 *
 *   misuse_test [OBJECT]
 */
#include "tests/misuse/misuse.h"

#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/units.h"
#include "skein/fiber.h"
#include "skein/runtime.h"
#include "skein/sim.h"
#include "skein/sync.h"
#include "skein/timer.h"

static const struct subject *subject;
static void *object;
bool subject_is_closed;

static int
close_all(void)
{
    subject->close(object);
    subject->close_parents();
    return 0;
}

static int
no_mistake(void *arg)
{
    object = subject->open();
    subject->use(object);
    return close_all();
}

static int
use_null(void *arg)
{
    subject->open();
    subject->use(NULL);
    return 0;
}

static int
use_closed(void *arg)
{
    object = subject->open();
    subject->close(object);
    subject_is_closed = true;
    subject->use(object);
    subject->close_parents();
    return 0;
}

static int
close_twice(void *arg)
{
    object = subject->open();
    subject->close(object);
    return close_all();
}

static int
close_parents_first(void *arg)
{
    object = subject->open();
    subject->close_parents();
    subject->use(object);
    subject->close(object);
    return 0;
}

static int
leave_open(void *arg)
{
    object = subject->open();
    subject->use(object);
    return 0;
}

static int64_t
use_and_close(void *arg)
{
    subject->use(object);
    subject->close(object);
    return 0;
}

static int
use_on_other_shard(void *arg)
{
    object = subject->open();
    skein_assert(skein_call(1, use_and_close, NULL, SKEIN_NEVER) == 0);
    subject->close_parents();
    return 0;
}

static void
on_timer(void *done)
{
    use_and_close(NULL);
    skein_semaphore_release(done, 1);
}

static int
use_outside_fiber(void *arg)
{
    struct skein_timer timer;
    struct skein_semaphore done;
    object = subject->open();
    skein_semaphore_init(&done, 0);
    skein_timer_init(&timer, on_timer, &done);
    skein_timer_arm(&timer, 0);
    USE(skein_semaphore_acquire(&done, 1, SKEIN_NEVER));
    subject->close_parents();
    return 0;
}

/* With a message of NULL the case must succeed silently. With "", it may also be harmless. */
static const struct {
    const char *name;
    int (*commit)(void *arg);
    const char *message;
} mistakes[] = {
    {"no mistake", no_mistake, NULL},
    {"NULL", use_null, "is NULL; get one from"},
    {"used after closing", use_closed, "closed"},
    {"closed twice", close_twice, "closed"},
    {"closed in the wrong order", close_parents_first, ""},
    {"not closed", leave_open, ""},
    {"on another shard", use_on_other_shard, ""},
    {"outside a fiber", use_outside_fiber, ""},
};

static int
node_main(struct skein_sim *sim, uint32_t node, void *arg)
{
    static bool started;
    if (started)
        _exit(0); /* the first run has ended, and the simulator has restarted the node */
    started = true;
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
    char why[SKEIN_WHY_BYTES_MAX];
    int result;
    struct skein_sim_result outcome;
    const struct skein_runtime_options shards = {.shard_count = 2, .stall_ns = SKEIN_NEVER};
    const struct skein_sim_options simulated = {.node_count = 1,
                                                .shard_count = 2,
                                                .node_main = node_main,
                                                .workload_main = workload_main,
                                                .arg = (void *)(uintptr_t)misuse};
    if (misuse->place == ON_THREAD)
        return misuse->commit(NULL);
    if (misuse->place == ON_SHARDS)
        return skein_runtime_run(&shards, misuse->commit, NULL, &result, why);
    return skein_sim_run(&simulated, &outcome);
}

/* The first line that begins with "skein: ", once it is complete. */
static const char *
message_in(const char *said)
{
    const char *message = strstr(said, "skein: ");
    return message && strchr(message, '\n') ? message : NULL;
}

/* Returns the child's status. A child that has had its say is ended, since a warning precedes a
 * wait that never ends. */
static int
run_child(const struct misuse *misuse, char *said, size_t capacity)
{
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
    for (size_t at = 0; !message_in(said) && (n = read(ends[0], said + at, capacity - 1 - at)) > 0;)
        at += (size_t)n;
    if (message_in(said))
        kill(child, SIGKILL);
    close(ends[0]);
    skein_assert(waitpid(child, &status, 0) == child);
    return status;
}

static bool
is_explained(const char *name, const char *mistake, const struct misuse *misuse)
{
    char said[4096] = "";
    int status = run_child(misuse, said, sizeof(said));
    const char *message = message_in(said), *expected = misuse->message;
    if (WIFEXITED(status) && WEXITSTATUS(status) == NOT_APPLICABLE)
        return true;
    if (status == 0 && !message && (!expected || !expected[0]))
        return true;
    if (expected && message && strstr(message, expected) && strstr(message, "; ") &&
        !strstr(message, "assertion"))
        return true;
    printf("%s, %s: expected \"%s\"; got status %#x and \"%s\"\n", name, mistake,
           expected ? expected : "no message", status, said);
    fflush(stdout);
    return false;
}

int
main(int argc, char **argv)
{
    unsigned count = 0, failed = 0;
    for (size_t i = 0; i < misuse_count && argc < 2; i++, count++)
        failed += !is_explained("rules.c", "a row", &misuses[i]);
    for (subject = subjects; subject < subjects + subject_count; subject++) {
        if (argc > 1 && strcmp(argv[1], subject->name) != 0)
            continue;
        for (size_t i = 0; i < BASE_COUNT_OF(mistakes); i++, count++) {
            const struct misuse misuse = {mistakes[i].commit, subject->place, mistakes[i].message};
            failed += !is_explained(subject->name, mistakes[i].name, &misuse);
        }
    }
    printf("%u cases, %u unexplained\n", count, failed);
    return failed > 0 || count == 0;
}
