/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The simulator runs the main of simulated_main/tally.c, which is built as ./tally.so, under
 * directed faults: crashes, a power loss, signals, a new command, a full disk, a jump of the clock,
 * and cut, slow and narrow links. No random fault is on.
 */
#define SKEIN_NO_OLD_FORMS
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <skein/sim.h>
#include <skein/sim_http.h>

#define CHECK(condition)   \
    ((condition) ? (void)0 \
                 : (fprintf(stderr, "line %d: %s: %s\n", __LINE__, #condition, last), _exit(1)))

static char last[SKEIN_WHY_BYTES_MAX];

static int
ask(const char *method, const char *url)
{
    return skein_sim_fetch(&(struct skein_http_request){method, url}, last, sizeof last);
}

/* Waits until the machine "one" answers a GET, and compares that answer. */
static bool
shows(const char *expected)
{
    while (ask("GET", "http://one:8080/") != 200)
        continue;
    return strcmp(last, expected) == 0;
}

static uint64_t
time_request_ns(void)
{
    uint64_t begun_ns = skein_now_ns();
    CHECK(ask("GET", "http://one:8080/") == 200);
    return skein_now_ns() - begun_ns;
}

static void
disturb_processes(struct skein_sim *sim)
{
    CHECK(shows("first one red 0 1 0 2026") && ask("POST", "http://one:8080/") == 200 &&
          shows("first one red 1 3 0 2026"));
    while (ask("GET", "http://node2:8080/") != 200)
        continue;
    CHECK(strcmp(last, "second - 0 1 0 2026") ==
          0); /* it has its own disk, environment and global variables */

    skein_sim_crash(sim, 1);
    CHECK(skein_sleep(skein_deadline_in(SKEIN_MINUTE)) == 0 && !skein_sim_is_up(sim, 1) &&
          ask("GET", "http://one:8080/") < 0);
    skein_sim_restart(sim, 1);
    CHECK(shows("first one red 1 1 0 2026") && ask("POST", "http://one:8080/") == 200);
    skein_sim_power_off(sim, 1), skein_sim_restart(sim, 1);
    CHECK(shows("first one red 2 1 0 2026"));

    skein_sim_signal(sim, 1, SIGHUP),
        skein_sim_shift_clock(sim, 1, 400 * 24 * 60 * (int64_t)SKEIN_MINUTE);
    CHECK(skein_sleep(skein_deadline_in(SKEIN_SECOND)) == 0 && shows("first one red 2 2 1 2027"));
    skein_sim_set_command(sim, 1, "./tally.so newer");
    CHECK(skein_sim_stop(sim, 1, skein_deadline_in(SKEIN_MINUTE)) == 0);
    skein_sim_restart(sim, 1);
    CHECK(shows("newer - 2 1 0 2027"));

    skein_sim_fill_disk(sim, 1, true);
    CHECK(ask("POST", "http://one:8080/") >= 500);
    skein_sim_fill_disk(sim, 1, false);
    CHECK(ask("POST", "http://one:8080/") == 200 && strncmp(last, "newer - 3 ", 10) == 0);
}

static void
disturb_links(struct skein_sim *sim)
{
    struct skein_sim_line line = SKEIN_SIM_LINE_INIT;
    struct skein_sim_router router = SKEIN_SIM_ROUTER_INIT;
    skein_sim_cut(sim, 1, SKEIN_SIM_WORKLOAD);
    CHECK(ask("GET", "http://one:8080/") < 0 && ask("GET", "http://node2:8080/") == 200);
    skein_sim_heal(sim, 1, SKEIN_SIM_WORKLOAD),
        skein_sim_slow(sim, SKEIN_SIM_WORKLOAD, 1, 200 * SKEIN_MS);
    CHECK(time_request_ns() >= 200 * SKEIN_MS);
    skein_sim_heal(sim, SKEIN_SIM_WORKLOAD, 1), skein_sim_pause(sim, 1, 500 * SKEIN_MS);
    CHECK(time_request_ns() >= 500 * SKEIN_MS && time_request_ns() < 100 * SKEIN_MS);

    line.up_bits_per_second = 8000;
    skein_sim_set_line(sim, 1, &line);
    CHECK(time_request_ns() >= 100 * SKEIN_MS);
    skein_sim_set_line(sim, 1, NULL);
    router.closed_tcp_port = 8080;
    skein_sim_move(sim, 1, skein_sim_add_router(sim, &router));
    CHECK(ask("GET", "http://one:8080/") < 0);
    skein_sim_move(sim, 1, 0);
    CHECK(time_request_ns() < 100 * SKEIN_MS);
}

static int
disturb(struct skein_sim *sim, void *arg)
{
    disturb_processes(sim), disturb_links(sim);
    return 0;
}

static int
escape(struct skein_sim *sim, void *arg)
{
    while (ask("GET", "http://one:8080/escape") != 200)
        continue;
    return 0;
}

int
main(void)
{
    struct skein_sim_options options = SKEIN_SIM_OPTIONS_INIT;
    struct skein_sim_setup setup = SKEIN_SIM_SETUP_INIT;
    struct skein_sim_result first, again;
    FILE *file;
    CHECK(mkdir("migrations", 0700) == 0 && (file = fopen("migrations/001_marks.sql", "w")));
    CHECK(fputs("CREATE TABLE marks (id INTEGER PRIMARY KEY, padding BLOB);\n", file) >= 0 &&
          fclose(file) == 0);
    setup.machines[0] = "one: COLOUR=red ./tally.so 'first one'";
    setup.machines[1] = "./tally.so second";
    setup.files = "migrations";
    options.seed = 8;
    options.faults = 0;
    options.workload_main = disturb;
    CHECK(skein_sim_run_with(&options, &setup, &first) == 0 && strcpy(last, first.why) &&
          first.verdict == SKEIN_SIM_PASSED);
    CHECK(skein_sim_run_with(&options, &setup, &again) == 0 &&
          again.trace_hash == first.trace_hash && access("tally.db", F_OK) < 0);

    options.workload_main = escape;
    CHECK(skein_sim_run_with(&options, &setup, &again) == 0 && again.verdict == SKEIN_SIM_SAFETY &&
          strstr(again.why, "fopen"));
    CHECK(access("escaped.txt", F_OK) < 0);
    setup.allowed = SKEIN_SIM_ALLOW_FILES;
    CHECK(skein_sim_run_with(&options, &setup, &again) == 0 && again.verdict == SKEIN_SIM_PASSED &&
          access("escaped.txt", F_OK) == 0);
    setup.struct_bytes = 0;
    CHECK(skein_sim_run_with(&options, &setup, &again) == -SKEIN_EINVALID);
    puts("passed");
    return 0;
}
