/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: whole programs run on simulated machines as they would on real ones, nothing leaves the
 * simulation unnoticed, a test can direct the faults, and the runner notices what does not replay.
 * It runs in the folder that has subject1.so and subject2.so, which are both built from subject.c.
 */
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/units.h"
#include "skein/core.h"
#include "skein/http_client.h"
#include "skein/sim.h"

#define WEB "web: ./subject1.so"

static struct skein_sim *sim;
static struct skein_http_client *client;
static void (*script)(void);
static struct skein_sim_options options;
static struct skein_sim_setup setup;
static struct skein_sim_result result;
static char text[300];

#define CHECK(condition) \
    ((condition) ? (void)0 : skein_sim_fail(sim, "line %d: %s [%s]", __LINE__, #condition, text))
#define EXPECT(host, path, body, wanted) CHECK(strcmp(ask(host, path, body), wanted) == 0)

static void
wait_ms(uint64_t ms)
{
    (void)skein_sleep(skein_deadline_in(ms * MS_NS));
}

/* Returns the reply, or "down". */
static const char *
ask(const char *host, const char *path, const char *body)
{
    char url[100];
    struct skein_http_request request = {"POST", url, NULL, 0, body, strlen(body)};
    struct skein_http_exchange *x = NULL;
    uint64_t deadline_ns = skein_deadline_in(5 * SECOND_NS);
    const char *reply = "down";
    snprintf(url, sizeof(url), "http://%s:8080/%s", host, path);
    if (skein_http_fetch(client, &request, &x, deadline_ns) == 0 &&
        (skein_http_body(x, &reply, NULL, deadline_ns) < 0 || skein_http_status(x) != 200))
        reply = "down";
    snprintf(text, sizeof(text), "%s", reply);
    skein_http_close(x);
    return text;
}

static void
restart(uint32_t node)
{
    skein_sim_restart(sim, node);
    wait_ms(500);
}

static int
workload(struct skein_sim *run, void *arg)
{
    char why[SKEIN_WHY_BYTES_MAX];
    sim = run;
    if (skein_http_client_open_why(&client, NULL, why) < 0)
        return 1;
    wait_ms(500);
    script();
    skein_http_client_close(client);
    return 0;
}

static int
prepare(void **state)
{
    options = (struct skein_sim_options)SKEIN_SIM_OPTIONS_INIT;
    options.faults = 0;
    options.workload_main = workload;
    setup = (struct skein_sim_setup)SKEIN_SIM_SETUP_INIT;
    setup.machines[0] = WEB;
    return 0;
}

/* Returns the failure, or "". */
static const char *
run(void (*fn)(void))
{
    script = fn;
    result = (struct skein_sim_result){0};
    int rc = skein_sim_run_with(&options, &setup, &result);
    assert_int_equal(rc < 0 || result.verdict != SKEIN_SIM_PASSED, result.why[0] != '\0');
    return result.why;
}

static void
assert_has(const char *whole, const char *part)
{
    if (!strstr(whole, part))
        fail_msg("\"%s\" lacks \"%s\"", whole, part);
}

static void
do_nothing(void)
{
}

static void
a_bad_setup_is_explained(void **state)
{
    const char *const rows[][3] = {
        {NULL, NULL, "has no machine"},
        {"web: ./missing.so", NULL, "cannot load ./missing.so: No such file"},
        {"web: ./sim_program_test", NULL, "-shared -fPIC"},
        {"web: /dev/null", NULL, "-shared -fPIC"},
        {"web: ./subject1.so 'open", NULL, "quote"},
        {"web: A=1", NULL, "names no program"},
        {"web:", NULL, "node_main is missing"},
        {WEB, "WEB: ./subject2.so", "the same name"},
        {"a-name-that-has-thirty-two-bytes: ./subject1.so", NULL, "longer than 31"},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        setup.machines[0] = rows[i][0];
        setup.machines[1] = rows[i][1];
        assert_has(run(do_nothing), rows[i][2]);
    }
    prepare(state);
    setup.files = "missing-folder";
    assert_has(run(do_nothing), "cannot copy missing-folder");
    setup.machines[2] = WEB;
    assert_has(run(do_nothing), "gap");
    setup.reserved[0] = 1;
    assert_has(run(do_nothing), "`reserved` is not zero");
}

static void
count_across_restarts(void)
{
    char first[sizeof(text)];
    strcpy(first, ask("web", "count", ""));
    CHECK(strncmp(first, "41 1 1 ", 7) == 0);
    CHECK(strncmp(ask("web", "count", ""), "42 2 1 ", 7) == 0);
    EXPECT("node2", "count", "", first);
    EXPECT("web", "shards", "", "8 2008");
    EXPECT("web", "shards", "", "9 2009");
    skein_sim_crash(sim, 1);
    CHECK(!skein_sim_is_up(sim, 1));
    wait_ms(60000);
    EXPECT("web", "count", "", "down");
    restart(1);
    EXPECT("web", "count", "", first);
    EXPECT("web", "shards", "", "8 2008");
}

static void
each_start_and_machine_has_its_own_variables(void **state)
{
    setup.machines[1] = "./subject1.so";
    options.shard_count = 3;
    assert_string_equal(run(count_across_restarts), "");
    uint64_t hash = result.trace_hash;
    assert_string_equal(run(count_across_restarts), "");
    assert_int_equal(result.trace_hash, hash);
}

static void
upgrade(void)
{
    EXPECT("web", "identify", "", "web v1 [two words] dark red 0");
    EXPECT("web", "relay", "worker", "worker v2 [] - 0");
    EXPECT("worker", "relay", "localhost", "worker v2 [] worker 0");
    EXPECT("web", "identify", "", "web v1 [two words] web 0");
    CHECK(!getenv("COLOUR"));
    skein_sim_signal(sim, 1, SIGHUP);
    EXPECT("web", "identify", "", "web v1 [two words] web 1");
    skein_sim_set_command(sim, 1, "./subject2.so new");
    CHECK(skein_sim_stop(sim, 1, SKEIN_NEVER) == 0);
    restart(1);
    EXPECT("web", "identify", "", "web v2 [new] - 0");
    EXPECT("web", "load", "stopped", "gracefully");
    EXPECT("worker", "load", "stopped", "");
    restart(2);
    EXPECT("worker", "load", "stopped", "gracefully");
    CHECK(strncmp(ask("worker", "load", "subject2.so"), "\177ELF", 4) == 0);
}

static void
programs_have_arguments_names_files_and_signals(void **state)
{
    setup.machines[0] = "web: COLOUR='dark red' ./subject1.so two\\ words";
    setup.machines[1] = "worker: ./subject2.so";
    setup.files = "subject2.so";
    assert_string_equal(run(upgrade), "");
}

static void
stop_plain_program(void)
{
    CHECK(skein_sim_stop(sim, 1, SKEIN_NEVER) == 32);
    skein_sim_restart(sim, 1);
    wait_ms(100);
    skein_sim_signal(sim, 1, SIGUSR1);
    wait_ms(1);
    CHECK(skein_sim_stop(sim, 1, SKEIN_NEVER) == 128 + SIGUSR1);
}

static void
quit_and_come_back(void)
{
    EXPECT("web", "quit", "", "down");
    wait_ms(6000);
    EXPECT("web", "identify", "", "web v1 [] - 0");
}

static void
a_program_ends_only_its_own_machine(void **state)
{
    assert_string_equal(run(quit_and_come_back), "");
    assert_int_equal(result.exits, 1);
    setup.machines[0] = WEB " -p";
    options.shard_count = 2;
    assert_string_equal(run(stop_plain_program), "");
    setup.machines[0] = WEB " -f";
    assert_has(run(quit_and_come_back), "web has exited with an error: the exit handler has run");
}

static void
count_soon(void *arg)
{
    wait_ms(1000);
    ask("web", "count", "");
}

static void
watch_time(void)
{
    EXPECT("web", "clocks", "", "20454 20454 1"); /* 1 January 2026 */
    skein_sim_shift_clock(sim, 1, (int64_t)(48 * 3600 * SECOND_NS));
    EXPECT("web", "clocks", "", "20454 20456 1");
    for (int is_helper = 0; is_helper < 2; is_helper++) {
        time_t begun = time(NULL);
        CHECK(skein_spawn(skein_shard_scope(), "other", count_soon, NULL, SKEIN_STACK_SMALL) == 0);
        EXPECT("web", "sleeps", is_helper ? "helper" : "",
               is_helper ? "3 s, 1 others" : "3 s, 0 others");
        CHECK(time(NULL) - begun == 3);
        wait_ms(10);
    }
    EXPECT("web", "sleeps", "waits", "4 s, 0 others");
    EXPECT("web", "sleeps", "locks", "3 s, 0 others");
    EXPECT("web", "reseed", "", "949179875 1512221985"); /* as in a real process */
    EXPECT("web", "congruence", "", "98304 196608");
    EXPECT("web", "usage", "", "3 3 3, 0 faults");
    EXPECT("web", "sleeps", "spin", "0 s, 0 others");
    ask("web", "entropy", "");
}

static void
the_c_library_follows_the_machine_and_the_seed(void **state)
{
    char first[sizeof(text)];
    assert_string_equal(run(watch_time), "");
    strcpy(first, text);
    assert_string_equal(run(watch_time), "");
    assert_string_equal(text, first);
    options.seed++;
    assert_string_equal(run(watch_time), "");
    assert_string_not_equal(text, first);
    assert_true(time(NULL) / 86400 > 20456); /* the test's own clock is the real one */
}

static const char *call;

static void
try_call(void)
{
    EXPECT("web", "escape", call, "done");
}

static void
an_escape_fails_unless_it_is_allowed(void **state)
{
    const struct {
        const char *call, *remedy;
        uint32_t allowed;
    } rows[] = {{"fopen", "skein_file_open", SKEIN_SIM_ALLOW_FILES},
                {"mkostemps64", "skein_file_store", SKEIN_SIM_ALLOW_FILES},
                {"fsync", "skein_file_sync", SKEIN_SIM_ALLOW_FILES},
                {"socket", "skein_socket_connect", SKEIN_SIM_ALLOW_SOCKETS},
                {"pthread_create", "skein_spawn", SKEIN_SIM_ALLOW_THREADS}};
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        char wanted[64];
        call = rows[i].call;
        snprintf(wanted, sizeof(wanted), "web called %s in ", call);
        setup.allowed = 15 & ~rows[i].allowed;
        assert_has(run(try_call), wanted);
        assert_has(result.why, rows[i].remedy);
        assert_has(result.why, HAS_SYMBOLS ? " in escape" : " in ");
        setup.allowed = rows[i].allowed;
        assert_string_equal(run(try_call), "");
    }
    call = "read";
    setup.allowed = 0;
    assert_string_equal(run(try_call), "");
    call = "lock";
    assert_has(run(try_call), "web called pthread_mutex_lock in ");
    call = "mtx_lock";
    assert_has(run(try_call), "web called mtx_lock in ");
    call = "futex";
    assert_has(run(try_call), "web called futex in ");
}

static uint64_t
ms_to_relay(void)
{
    uint64_t begun_ns = skein_now_ns();
    CHECK(strncmp(ask("web", "relay", "node2"), "node2", 5) == 0);
    return (skein_now_ns() - begun_ns) / MS_NS;
}

static void
direct_faults(void)
{
    for (uint32_t from = 1; from <= 2; from++) {
        skein_sim_cut(sim, from, 3 - from);
        wait_ms(40000); /* neither a random fault nor their end heals it */
        EXPECT("web", "relay", "node2", "unreachable");
        skein_sim_heal(sim, from, 3 - from);
        CHECK(ms_to_relay() < 50);
    }
    skein_sim_slow(sim, 1, 2, 700 * MS_NS);
    CHECK(ms_to_relay() / 100 == 14); /* once to connect, and once for the request */
    skein_sim_heal(sim, 1, 2);
    skein_sim_pause(sim, 2, 1500 * MS_NS);
    CHECK(ms_to_relay() / 100 == 15);
    skein_sim_pause(sim, 2, SKEIN_NEVER);
    EXPECT("web", "relay", "node2", "unreachable");
    skein_sim_pause(sim, 2, 0);
    CHECK(ms_to_relay() < 50);
    skein_sim_fill_disk(sim, 1, true);
    EXPECT("web", "store", "x", "ENOSPC");
    skein_sim_fill_disk(sim, 1, false);
    skein_sim_slow_disk(sim, 1, 300 * MS_NS);
    uint64_t slowed_ns = skein_now_ns();
    EXPECT("web", "store", "kept", "ok");
    CHECK(skein_now_ns() - slowed_ns >= 300 * MS_NS);
    skein_sim_slow_disk(sim, 1, 0);
    skein_sim_power_off(sim, 1);
    restart(1);
    ask("web", "count", ""); /* it finds the old connection dead */
    EXPECT("web", "load", "stored", "kept");
    skein_sim_cut(sim, SKEIN_SIM_WORKLOAD, 1);
    EXPECT("web", "count", "", "down");
}

static void
directed_faults_last_until_they_are_undone(void **state)
{
    setup.machines[1] = "./subject1.so";
    options.faults = SKEIN_SIM_CLOCK | SKEIN_SIM_LOSS;
    assert_string_equal(run(direct_faults), "");
}

static bool
try_sql(const char *statement)
{
    return strcmp(ask("web", "sql", statement), "down") != 0 && strcmp(text, "failed") != 0;
}

static const char *
insist(const char *statement)
{
    while (!try_sql(statement))
        wait_ms(20);
    return text;
}

static void
insert_rows_with(void (*insert)(const char *statement))
{
    char statement[100];
    long count = 0;
    insist("CREATE TABLE IF NOT EXISTS t (id INTEGER PRIMARY KEY, data BLOB)");
    CHECK(strncmp(insist("SELECT date()"), "202", 3) == 0 && strcmp(text, "2026-01-02") < 0);
    while (!skein_sim_calm(sim)) {
        snprintf(statement, sizeof(statement),
                 "INSERT OR IGNORE INTO t VALUES (%ld, randomblob(abs(random()) %% 9000))",
                 ++count);
        insert(statement);
        wait_ms(20);
    }
    if (atol(insist("SELECT count(*) FROM t")) != count)
        skein_sim_fail(sim, "a row was lost: %s of %ld are left", text, count);
    CHECK(strcmp(insist("PRAGMA integrity_check"), "ok") == 0);
}

static void
insert_plainly(const char *statement)
{
    insist(statement);
}

static void
insert_rows(void)
{
    insert_rows_with(insert_plainly);
}

static void
sqlite_is_as_durable_as_it_is_told_to_be(void **state)
{
    if (!HAS_SQLITE)
        skip();
    const char *seeds = getenv("SEEDS");
    setup.machines[0] = "web: DATABASE=sqlite:test.db ./subject1.so";
    options.faults = SKEIN_SIM_FAULTS_USUAL;
    options.faults_ns = 10 * SECOND_NS;
    options.shard_count = 2;
    assert_int_equal(skein_sim_set(&options, "power-loss=30", result.why), 0);
    for (options.seed = 1; options.seed <= (seeds ? strtoull(seeds, NULL, 10) : 8); options.seed++)
        if (run(insert_rows)[0])
            fail_msg("seed %d: %s", (int)options.seed, result.why);
    uint64_t hash = result.trace_hash;
    options.seed--;
    assert_string_equal(run(insert_rows), "");
    assert_int_equal(result.trace_hash, hash);
    setup.machines[0] = "web: DATABASE=sqlite:test.db NO_SYNC=1 ./subject1.so";
    for (options.seed = 1; !run(insert_rows)[0]; options.seed++)
        assert_true(options.seed < 20);
    assert_has(result.why, "a row was lost");
}

/* After the crash, the second attempt may find the row of the first, and then writes nothing. */
static void
insert_across_a_crash(const char *statement)
{
    if (try_sql(statement))
        return;
    skein_sim_crash(sim, 1);
    restart(1);
    insist(statement);
    skein_sim_power_off(sim, 1);
    restart(1);
}

static void
insert_rows_across_crashes(void)
{
    insert_rows_with(insert_across_a_crash);
}

/* A commit whose sync has failed can be read after a crash, although it is not on the disk. */
static void
sqlite_survives_a_failed_sync_and_a_crash(void **state)
{
    if (!HAS_SQLITE)
        skip();
    const char *faults = "disk-error=80,crash=40,power-loss=20,fault-gap-ms=200";
    setup.machines[0] = "web: DATABASE=sqlite:test.db ./subject1.so";
    options.faults = SKEIN_SIM_CRASH | SKEIN_SIM_POWER_LOSS | SKEIN_SIM_DISK_ERROR;
    options.faults_ns = 10 * SECOND_NS;
    assert_int_equal(skein_sim_set(&options, faults, result.why), 0);
    const char *seeds = getenv("SEEDS");
    for (options.seed = 1; options.seed <= (seeds ? strtoull(seeds, NULL, 10) : 60); options.seed++)
        if (run(insert_rows)[0] || run(insert_rows_across_crashes)[0])
            fail_msg("seed %d: %s", (int)options.seed, result.why);
}

/* ---- what the defaults find ---- */

static void
lose_a_reply(void)
{
    CHECK(strncmp(ask("web", "count", ""), "41 ", 3) == 0);
    skein_sim_cut(sim, 1, SKEIN_SIM_WORKLOAD);
    EXPECT("web", "count", "", "down");
    skein_sim_heal(sim, 1, SKEIN_SIM_WORKLOAD);
    CHECK(atoi(ask("web", "count", "")) == 43);
}

static void
a_cut_can_lose_only_the_reply(void **state)
{
    assert_string_equal(run(lose_a_reply), "");
}

static void
relay_to_loopback(void)
{
    CHECK(strncmp(ask("node2", "count", ""), "41 ", 3) == 0);
    CHECK(strncmp(ask("web", "relay", "node2"), "node2", 5) == 0);
}

static void
only_the_workload_reaches_a_loopback(void **state)
{
    setup.machines[1] = "LISTEN=127.0.0.1:8080 ./subject1.so";
    assert_has(run(relay_to_loopback), "[unreachable]");
    assert_has(result.why, "port 8080, which listens only on loopback");
}

static unsigned seen_shard_counts;

static int
note_shard_count(struct skein_sim *run, uint32_t node, void *arg)
{
    seen_shard_counts |= 1u << skein_shard_count();
    return skein_sleep(SKEIN_NEVER);
}

static void
the_seed_chooses_the_shards(void **state)
{
    setup.machines[0] = "plain:";
    options.node_main = note_shard_count;
    options.faults = SKEIN_SIM_FAULTS_USUAL;
    for (options.seed = 1; options.seed <= 24; options.seed++)
        assert_string_equal(run(do_nothing), "");
    assert_int_equal(seen_shard_counts, 2 | 4 | 8 | 16);
}

static void
wait_for_writes(void)
{
    wait_ms(15000);
}

static const char *
run_service(const char *mistake)
{
    static char lines[2][200];
    for (int i = 0; i < 2; i++) {
        snprintf(lines[i], sizeof(lines[i]),
                 "MISTAKE=%s NODE=%d ./subject1.so --node %d --peers 1=node1:7101,2=node2:7101 "
                 "--data data --allow-plaintext --preset testing --log-level error",
                 mistake, i + 1, i + 1);
        setup.machines[i] = lines[i];
    }
    return run(wait_for_writes);
}

static void
a_state_machine_must_do_the_same_everywhere(void **state)
{
    assert_string_equal(run_service("none"), "");
    assert_has(run_service("random"), "called skein_random in ");
    assert_has(run_service("time"), "called time in ");
    assert_has(run_service("variable"), "the replicas differ");
    assert_has(run_service("crash"), "called skein_crash: the books do not balance");
    assert_has(run_service("signal"), "ended itself with signal 9");
    assert_has(run_service("exit"), "keeps exiting with status 1");
    assert_string_equal(run_service("own-none"), "");
    assert_has(run_service("own-shown"), "a query gets another answer");
    assert_has(run_service("own-digest"), "the state has another digest");
    options.allowed = SKEIN_SIM_ALLOW_CRASHES | SKEIN_SIM_ALLOW_DIVERGENCE;
    assert_string_equal(run_service("exit"), "");
    assert_string_equal(run_service("own-shown"), "");
    assert_string_equal(run_service("own-digest"), "");
    assert_string_equal(run_service("random"), "");
    assert_string_equal(run_service("crash"), "");
}

/* ---- node_main, and the runner ---- */

static int
careless_node(struct skein_sim *run, uint32_t node, void *arg)
{
    uint32_t delay_ns = 0;
    if (arg && getrandom(&delay_ns, sizeof(delay_ns), 0) > 0 && time(NULL) / 86400 > 20456)
        skein_sim_fail(run, "the real entropy is %u", delay_ns);
    return skein_sleep(SKEIN_NEVER) == -SKEIN_ECANCELED ? 0 : 1;
}

static int
drawing_node(struct skein_sim *run, uint32_t node, void *arg)
{
    return getrandom(&node, sizeof(node), 0) > 0 ? skein_sleep(SKEIN_NEVER) : 1;
}

static void
stop_node(void)
{
    CHECK(skein_sim_stop(sim, 2, 0) == -SKEIN_ETIMEDOUT);
    while (skein_sim_is_up(sim, 2))
        usleep(1000);
    CHECK(skein_sim_stop(sim, 2, SKEIN_NEVER) == 0);
    restart(2);
    CHECK(skein_sim_is_up(sim, 2));
}

static void
a_node_main_runs_beside_a_program(void **state)
{
    setup.machines[1] = "plain:";
    options.node_main = careless_node;
    assert_string_equal(run(stop_node), "");
}

static char output[16384];
static int (*run_seed)(const struct skein_sim_options *given, struct skein_sim_result *out_result);

/* Runs the command line in a child, and returns its status. */
static int
run_main(const struct skein_sim_setup *machines, const char *flag, const char *value)
{
    FILE *file = tmpfile();
    int status;
    fflush(NULL);
    if (fork() == 0) {
        struct skein_sim_program program = SKEIN_SIM_PROGRAM_INIT;
        char *argv[] = {(char *)"test", (char *)flag, (char *)value, NULL};
        program.options = options;
        program.run = run_seed;
        dup2(fileno(file), STDOUT_FILENO);
        dup2(fileno(file), STDERR_FILENO);
        exit(skein_sim_main_with(&program, machines, 3, argv));
    }
    assert_true(wait(&status) > 0 && WIFEXITED(status));
    rewind(file);
    output[fread(output, 1, sizeof(output) - 1, file)] = '\0';
    fclose(file);
    return WEXITSTATUS(status);
}

static void
a_node_main_must_replay(void **state)
{
    options.node_main = careless_node;
    options.arg = &options;
    script = do_nothing;
    options.allowed = SKEIN_SIM_ALLOW_CLOCKS;
    assert_int_equal(run_main(NULL, "--seeds", "3"), 1);
    assert_has(output, "the real entropy is");
    assert_has(output, "the program is not deterministic");
    options.allowed = 0;
    options.node_main = drawing_node;
    assert_int_equal(run_main(NULL, "--seeds", "1"), 1);
    assert_has(output, "FAILED: node1 called getrandom in ");
    options.node_main = careless_node;
    options.arg = NULL;
    assert_int_equal(run_main(NULL, "--seeds", "10"), 0);
    assert_null(strstr(output, "warning"));
}

static void
ask_for_call(void)
{
    ask("web", call, "");
}

static void
a_program_must_replay(void **state)
{
    script = ask_for_call;
    call = "entropy";
    assert_int_equal(run_main(&setup, "--seeds", "3"), 0);
    call = "address";
    assert_int_equal(run_main(&setup, "--seeds", "3"), 1);
    assert_has(output, "seed 1: FAILED");
    assert_has(output, "not deterministic");
    assert_has(output, "is the first that differs: ");
}

static bool *was_killed; /* shared by the processes of a seed's runs */

/* Quitting a debugger kills the seed's process in this way. */
static int
get_killed_once(const struct skein_sim_options *given, struct skein_sim_result *out_result)
{
    int rc = skein_sim_run(given, out_result);
    if (!*was_killed) {
        *was_killed = true;
        raise(SIGKILL);
    }
    return rc;
}

static void
a_killed_seed_is_not_compared(void **state)
{
    was_killed = mmap(NULL, 1, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    script = do_nothing;
    run_seed = get_killed_once;
    assert_int_equal(run_main(&setup, "--seed", "1"), 1);
    run_seed = NULL;
    munmap(was_killed, 1);
    assert_has(output, "ended by signal 9");
    assert_null(strstr(output, "not deterministic"));
}

static void
a_hunt_knows_the_marks_of_programs(void **state)
{
    script = do_nothing;
    assert_int_equal(run_main(&setup, "--hunt", "1"), 0);
    assert_has(output, "subject.quits");
}

static void
a_run_is_drawn(void **state)
{
    static char page[1 << 20];
    char path[] = "/tmp/skein-page-XXXXXX";
    int fd = mkstemp(path);
    setup.machines[1] = "./subject1.so";
    script = direct_faults;
    int status = run_main(&setup, "--html", path);
    unlink(path);
    assert_int_equal(status, 0);
    assert_true(read(fd, page, sizeof(page) - 1) > 0);
    close(fd);
    assert_has(page, "\"names\":[\"web\",\"node2\",\"workload\"]");
    assert_has(page, "the link from web to node2 is cut");
    assert_has(page, "\"messages\":[[");
    assert_int_equal(run_main(&setup, "--html", "/nonexistent/page"), 64);
}

static void
an_endless_loop_shows_its_backtrace(void **state)
{
    script = ask_for_call;
    call = "spin";
    assert_int_equal(run_main(&setup, "--seed", "1"), 1);
    assert_has(output, "stopped in an endless loop");
    assert_has(output, HAS_SYMBOLS ? "stopped in: spin" : "stopped in: ");
}

int
main(int argc, char **argv)
{
#define TEST(name) cmocka_unit_test_setup(name, prepare)
    const struct CMUnitTest quick[] = {
        TEST(a_bad_setup_is_explained),
        TEST(each_start_and_machine_has_its_own_variables),
        TEST(programs_have_arguments_names_files_and_signals),
        TEST(a_program_ends_only_its_own_machine),
        TEST(the_c_library_follows_the_machine_and_the_seed),
        TEST(an_escape_fails_unless_it_is_allowed),
        TEST(directed_faults_last_until_they_are_undone),
        TEST(sqlite_is_as_durable_as_it_is_told_to_be),
        TEST(sqlite_survives_a_failed_sync_and_a_crash),
        TEST(a_node_main_runs_beside_a_program),
        TEST(a_cut_can_lose_only_the_reply),
        TEST(only_the_workload_reaches_a_loopback),
        TEST(the_seed_chooses_the_shards),
        TEST(a_state_machine_must_do_the_same_everywhere),
        TEST(a_node_main_must_replay),
        TEST(a_program_must_replay),
        TEST(a_killed_seed_is_not_compared),
        TEST(a_hunt_knows_the_marks_of_programs),
        TEST(a_run_is_drawn),
    };
    const struct CMUnitTest slow[] = {TEST(an_endless_loop_shows_its_backtrace)};
    if (argc > 1)
        return cmocka_run_group_tests(slow, NULL, NULL);
    return cmocka_run_group_tests(quick, NULL, NULL);
}
