/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: services start in order, faults really happen and are healed, and a killed test program
 * leaves nothing behind while nobody else's process is touched. */
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "testkit/netem/netem.h"
#include "testkit/rig/rig.h"
#include "testkit/system.h"
#include "testkit/tests.h"

#define PATIENCE_NS (60000 * MS_NS)
#define IDLE "echo up; exec sleep 300"

static char why[WHY_BYTES];

static int
set_up(void **state)
{
    return skein_rig_open((struct skein_rig **)state, NULL, why);
}

static int
tear_down(void **state)
{
    skein_rig_close(*state);
    return 0;
}

static int
add_script(struct skein_rig *rig, const char *script, struct skein_rig_service service)
{
    const char *argv[] = {"sh", "-c", script, NULL};
    service.argv = argv;
    service.ready = SKEIN_RIG_READY_LOG;
    service.expect = "up";
    return skein_rig_add(rig, &service);
}

#define ADD(rig, script, ...) \
    assert_int_equal(add_script(rig, script, (struct skein_rig_service){__VA_ARGS__}), 0)

static void
test_mistakes(void **state)
{
    struct skein_rig *rig = *state;
    struct skein_rig_service missing = {"missing", (const char *[]){"./no such program", NULL}};
    assert_int_equal(add_script(rig, "", (struct skein_rig_service){"../a"}), -SKEIN_EINVALID);
    assert_int_equal(skein_rig_add(rig, &missing), 0);
    assert_int_equal(skein_rig_add(rig, &missing), -SKEIN_EEXIST);
    assert_int_equal(skein_rig_start(rig, "missing"), -ENOENT);
    ADD(rig, IDLE, "a", .after = "b");
    ADD(rig, IDLE, "b", .after = "a");
    ADD(rig, IDLE, "c", .after = "nobody");
    ADD(rig, "echo first; echo no licence; exit 3", "dies");
    ADD(rig, "exec sleep 300", "mute");
    assert_int_equal(skein_rig_start(rig, "a"), -ELOOP);
    assert_int_equal(skein_rig_start(rig, "c"), -SKEIN_ENOTFOUND);
    assert_int_equal(skein_rig_start(rig, "dies"), -ECHILD);
    assert_string_equal(skein_rig_why(rig), "dies ended with status 3; it last wrote: no licence");
    rig->options.timeout_ns = 10 * MS_NS;
    assert_int_equal(skein_rig_start(rig, "mute"), -SKEIN_ETIMEDOUT);
    assert_int_equal(skein_fault_inject(rig, "mute", SKEIN_FAULT_PARTITION), -SKEIN_EINVALID);
    assert_int_equal(skein_fault_inject(rig, "dies", SKEIN_FAULT_PAUSE), -ESRCH);
}

static void
test_order_and_placeholders(void **state)
{
    struct skein_rig *rig = *state;
    ADD(rig, "test \"$(cat {db.dir}/port)\" = \"$DB\" && test {x} = '{'x} && " IDLE, "app",
        .after = "db, cache", .env = (const char *[]){"DB={db.port}", NULL});
    ADD(rig, "sleep 0.05; echo {port} >{dir}/port; " IDLE, "db");
    ADD(rig, IDLE, "cache");
    assert_int_equal(skein_rig_start(rig, "app"), 0);
    assert_int_equal(skein_rig_wipe(rig, "db"), -SKEIN_EBUSY);
    assert_int_equal(skein_rig_signal(rig, "cache", SIGUSR1), 0);
    while (skein_rig_check(rig) == 0)
        system_sleep(MS_NS);
    assert_int_equal(skein_rig_wait(rig, "cache", 0), 128 + SIGUSR1);
    assert_int_equal(skein_rig_stop(rig, NULL), 0);
    assert_int_equal(skein_rig_wipe(rig, "db"), 0);
    assert_int_equal(access(skein_rig_expand(rig, "db", "{dir}/port"), F_OK), -1);
}

static int
note_round(void *log, struct skein_fault_round *round)
{
    sprintf((char *)log + strlen(log), "%d%s", round->fault, round->victim);
    return 0;
}

static int
refuse(void *log, struct skein_fault_round *round)
{
    return -EIO;
}

static void
test_schedule(void **state)
{
    struct skein_rig *rig = *state;
    struct skein_report *report = skein_report_open("schedule");
    char logs[3][32] = {""};
    ADD(rig, IDLE, "a");
    ADD(rig, IDLE, "b");
    assert_int_equal(skein_rig_start(rig, NULL), 0);
    struct skein_fault_options options = {.round_count = 3, .faults = 7, .hold_ns = 1000};
    options.during = note_round;
    for (int i = 0; i < 3; i++) {
        options.seed = 1 + (i == 2);
        options.arg = logs[i];
        assert_int_equal(skein_fault_run(rig, &options, report), 0);
        assert_true(strchr(logs[i], '0') && strchr(logs[i], '1') && strchr(logs[i], '2'));
    }
    assert_string_equal(logs[0], logs[1]);
    assert_string_not_equal(logs[0], logs[2]);
    options.during = refuse;
    assert_int_equal(skein_fault_run(rig, &options, report), -EIO);
    assert_true(skein_rig_pid(rig, "a") && skein_rig_pid(rig, "b"));
    assert_int_equal(skein_report_count(report, SKEIN_REPORT_PASSED), 9);
    assert_int_equal(skein_report_count(report, SKEIN_REPORT_FAILED), 1);
    skein_report_close(report);
}

/* The service's ON_SIGNAL action fails during the fault, and succeeds after it. */
static void
assert_fault_ends(struct skein_rig *rig, const char *name, enum skein_fault fault)
{
    assert_int_equal(skein_rig_start(rig, name), 0);
    assert_int_equal(skein_fault_inject(rig, name, fault), 0);
    assert_int_equal(skein_rig_signal(rig, name, SIGUSR1), 0);
    assert_true(skein_rig_wait(rig, name, PATIENCE_NS) > 0);
    assert_int_equal(skein_fault_heal(rig, name), 0);
    assert_int_equal(skein_rig_signal(rig, name, SIGUSR1), 0);
    assert_int_equal(skein_rig_wait(rig, name, PATIENCE_NS), 0);
}

static char
state_of(const char *pid)
{
    char path[64], line[256] = "";
    snprintf(path, sizeof(path), "/proc/%.20s/stat", pid);
    FILE *file = fopen(path, "r");
    assert_true(file && fgets(line, sizeof(line), file));
    fclose(file);
    return strrchr(line, ')')[2];
}

/* PostgreSQL's children each have a session of their own. */
static void
test_pause_reaches_other_sessions(void **state)
{
    struct skein_rig *rig = *state;
    char path[] = "/tmp/skein-rig-pid-XXXXXX", script[160], pid[32] = "";
    int fd = mkstemp(path);
    snprintf(script, sizeof(script), "setsid sh -c 'printf $$ >%s; " IDLE "' & wait", path);
    ADD(rig, script, "parent");
    assert_int_equal(skein_rig_start(rig, "parent"), 0);
    assert_true(read(fd, pid, sizeof(pid) - 1) > 0 && close(fd) == 0 && unlink(path) == 0);
    assert_int_equal(skein_fault_inject(rig, "parent", SKEIN_FAULT_PAUSE), 0);
    for (uint64_t until_ns = system_now_ns() + PATIENCE_NS; state_of(pid) != 'T';)
        assert_true(system_now_ns() < until_ns && system_sleep(MS_NS) == 0);
    assert_int_equal(skein_fault_heal(rig, "parent"), 0);
    assert_int_not_equal(state_of(pid), 'T');
}

#define ON_SIGNAL(action) "trap '" action "; exit' USR1; echo up; while :; do sleep 0.02; done"

static void
test_memory_and_cpu(void **state)
{
    struct skein_rig *rig = *state;
    cpu_set_t before, now;
    ADD(rig, ON_SIGNAL("x=$(printf %2000000s .) && exit 0 || exit 1"), "a");
    assert_fault_ends(rig, "a", SKEIN_FAULT_MEMORY);
    assert_int_equal(skein_rig_start(rig, "a"), 0);
    pid_t pid = skein_rig_pid(rig, "a");
    sched_getaffinity(pid, sizeof(before), &before);
    assert_int_equal(skein_fault_inject(rig, "a", SKEIN_FAULT_CPU), 0);
    sched_getaffinity(pid, sizeof(now), &now);
    assert_int_equal(CPU_COUNT(&now), 1);
    assert_int_equal(skein_fault_heal(rig, NULL), 0);
    sched_getaffinity(pid, sizeof(now), &now);
    assert_true(CPU_EQUAL(&before, &now));
}

static void
test_full_disk(void **state)
{
    struct skein_rig_service service = {"a", .disk_bytes = 1 << 20};
    if (add_script(*state, ON_SIGNAL("echo x >{dir}/file && exit 0 || exit 1"), service) < 0) {
        assert_non_null(strstr(skein_rig_why(*state), "needs root"));
        skip();
    }
    assert_fault_ends(*state, "a", SKEIN_FAULT_DISK_FULL);
    assert_int_equal(access(skein_rig_expand(*state, "a", "{dir}/file"), F_OK), 0);
}

#define DAEMON "sh -c 'echo up; for i in $(seq 300); do sleep 1; done' & wait"

struct started {
    pid_t supervisor;
    char folder[PATH_MAX / 2];
};

/* A test program whose service has a child that left its session. All inherit @fd. */
static _Noreturn void
run_victim(int fd, const char *script)
{
    struct skein_rig_options options = {0};
    struct skein_netem_options hosts = {(const char *[]){"a"}, 1};
    struct skein_rig *rig;
    const char *host = skein_netem_open(&options.netem, &hosts, why) == 0 ? "a" : NULL;
    if (skein_rig_open(&rig, &options, why) < 0 ||
        add_script(rig, script, (struct skein_rig_service){"a", .host = host}) ||
        skein_rig_start(rig, NULL) < 0)
        _exit(1);
    struct started started = {rig->services[0].keeper.supervisor};
    memcpy(started.folder, rig->folder.path, sizeof(started.folder));
    (void)!write(fd, &started, sizeof(started));
    for (;;)
        pause();
}

static void
kill_victim(bool with_supervisor)
{
    struct started started;
    struct skein_rig *next;
    int ends[2];
    assert_int_equal(pipe(ends), 0);
    pid_t victim = fork();
    if (victim == 0)
        run_victim(ends[1], with_supervisor ? "setsid " DAEMON : "env -i setsid " DAEMON);
    close(ends[1]);
    assert_int_equal(read(ends[0], &started, sizeof(started)), sizeof(started));
    /* The pipe ends when the last of the victim's processes does, and with it the namespace. */
    struct pollfd all_gone = {ends[0], POLLIN};
    assert_int_equal(skein_rig_open(&next, NULL, why), 0);
    skein_rig_close(next);
    assert_int_equal(access(started.folder, F_OK), 0);
    if (with_supervisor)
        kill(started.supervisor, SIGKILL);
    kill(victim, SIGKILL);
    waitpid(victim, NULL, 0);
    assert_int_equal(poll(&all_gone, 1, with_supervisor ? 50 : 60000), !with_supervisor);
    assert_int_equal(skein_rig_open(&next, NULL, why), 0);
    skein_rig_close(next);
    assert_int_equal(poll(&all_gone, 1, 60000), 1);
    assert_int_equal(access(started.folder, F_OK), -1);
    close(ends[0]);
}

/* In a TMPDIR of its own, where no other test's rig cleans up first. */
static void
test_killed_runner(void **state)
{
    struct skein_rig *rig = *state;
    char alien[PATH_MAX];
    ADD(rig, IDLE, "bystander");
    assert_int_equal(skein_rig_start(rig, NULL), 0);
    snprintf(alien, sizeof(alien), "%s/skein-rig-alien", skein_rig_folder(rig));
    assert_int_equal(mkdir(alien, 0700), 0);
    setenv("TMPDIR", skein_rig_folder(rig), 1);
    kill_victim(false);
    kill_victim(true);
    assert_int_equal(skein_rig_check(rig), 0);
    assert_int_equal(access(alien, F_OK), 0);
}

/* Answers each connection after more than a second, with the expected text across two reads. */
static void *
answer_slowly(void *listener)
{
    static const char padding[65534];
    for (int fd; (fd = accept4(*(int *)listener, NULL, NULL, SOCK_CLOEXEC)) >= 0; close(fd)) {
        if (poll(&(struct pollfd){fd, POLLIN}, 1, 1100) != 0)
            continue;
        send(fd, padding, sizeof(padding), MSG_NOSIGNAL | MSG_MORE);
        send(fd, "ready", 5, MSG_NOSIGNAL);
    }
    return NULL;
}

static void
test_slow_and_long_answer(void **state)
{
    struct skein_rig *rig = *state;
    struct skein_rig_service slow = {"slow", (const char *[]){"sleep", "300", NULL},
                                     .expect = "ready"};
    assert_int_equal(skein_rig_add(rig, &slow), 0);
    struct skein_addr addr = skein_rig_addr(rig, "slow");
    struct sockaddr_storage local;
    socklen_t bytes = system_sockaddr(&addr, &local);
    int listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    assert_int_equal(bind(listener, (struct sockaddr *)&local, bytes), 0);
    assert_int_equal(listen(listener, 8), 0);
    pthread_t thread;
    assert_int_equal(system_thread_start(&thread, answer_slowly, &listener), 0);
    int rc = skein_rig_start(rig, "slow");
    shutdown(listener, SHUT_RDWR);
    pthread_join(thread, NULL);
    close(listener);
    assert_int_equal(rc, 0);
}

static void
test_partition_of_a_shared_host(void **state)
{
    struct skein_rig *rig = *state;
    struct skein_netem_options options = {(const char *[]){"x", "y"}, 2};
    struct skein_netem *netem;
    if (skein_netem_open(&netem, &options, why) < 0)
        skip();
    rig->options.netem = netem;
    ADD(rig, IDLE, "a", .host = "x");
    ADD(rig, IDLE, "b", .host = "x");
    ADD(rig, IDLE, "c", .host = "y");
    assert_int_equal(skein_rig_start(rig, NULL), 0);
    assert_int_equal(skein_fault_inject(rig, "a", SKEIN_FAULT_PARTITION), 0);
    assert_int_equal(skein_fault_inject(rig, "c", SKEIN_FAULT_PARTITION), 0);
    assert_int_equal(skein_fault_heal(rig, "c"), 0);
    assert_true(netem->links[0][1].settings.partition > 0);
    assert_int_equal(skein_fault_heal(rig, "a"), 0);
    assert_true(netem->links[0][1].settings.partition == 0);
    skein_netem_close(netem);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int
rig_tests(void)
{
    const struct CMUnitTest tests[] = {TEST(test_mistakes),
                                       TEST(test_order_and_placeholders),
                                       TEST(test_schedule),
                                       TEST(test_memory_and_cpu),
                                       TEST(test_full_disk),
                                       TEST(test_pause_reaches_other_sessions),
                                       TEST(test_slow_and_long_answer),
                                       TEST(test_partition_of_a_shared_host),
                                       TEST(test_killed_runner)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
