/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "app/commands.h"
#include "app/flags.h"
#include "app/serve/serve.h"
#include "app/sim/cmd_sim.h"
#include "base/text/escape.h"
#include "base/mutation.h"
#include "kv/sim/draw.h"
#include "kv/sim/faults/faults.h"
#include "sim/runner/runner.h"
#include "kv/sim/scenario.h"
#include "kv/sim/shrink.h"
#include "kv/sim/sweep.h"
#include "skein/error.h"

static const struct flags_row rows[] = {
    {.name = "seed",
     .value = "N",
     .help = "Run only this seed, and report more detail.",
     .parse = flags_parse_number,
     FLAGS_FIELD(struct sim_flags, seed),
     .min = 1,
     .max = UINT64_MAX / 4},
    {.name = "seeds",
     .value = "N",
     .help = "The number of seeds to run (default 100).",
     .parse = flags_parse_number,
     FLAGS_FIELD(struct sim_flags, seeds),
     .min = 1,
     .max = 1000000000},
    {.name = "start",
     .value = "N",
     .help = "The first seed (default 1).",
     .parse = flags_parse_number,
     FLAGS_FIELD(struct sim_flags, start),
     .min = 1,
     .max = UINT64_MAX / 4},
    {.name = "hunt",
     .value = "SECONDS",
     .help = "Run fresh seeds of all kinds for this long, and favour the settings that reach new "
             "pairs of marks and faults.",
     .parse = flags_parse_number,
     FLAGS_FIELD(struct sim_flags, hunt),
     .min = 1,
     .max = 10000000},
    {.name = "cpu-seconds",
     .value = "N",
     .help = "Hunt until the seeds have used this much processor time.",
     .parse = flags_parse_number,
     FLAGS_FIELD(struct sim_flags, cpu_seconds),
     .min = 1,
     .max = 10000000},
    {.name = "kinds",
     .value = "LIST",
     .help = "Hunt only with these kinds of runs, as the report of a hunt names them.",
     .parse = flags_parse_text,
     FLAGS_FIELD(struct sim_flags, kinds)},
    {.name = "marks",
     .value = "FILE",
     .help = "After a hunt, write each mark to FILE with the cheapest run that reached it.",
     .parse = flags_parse_text,
     FLAGS_FIELD(struct sim_flags, marks)},
    {.name = "world",
     .value = "NAME",
     .help = "Run one mechanism against a model instead of a cluster: raft, log, replay, shipper, "
             "guard or delivery.",
     .parse = flags_parse_text,
     FLAGS_FIELD(struct sim_flags, world)},
    {.name = "nodes",
     .value = "N",
     .fallback = "0",
     .help = "The number of nodes. With 0, the seed chooses 3 or 5.",
     .parse = flags_parse_number,
     FLAGS_FIELD(struct sim_flags, nodes),
     .min = 0,
     .max = 7},
    {.name = "groups",
     .value = "N",
     .fallback = "0",
     .help = "The number of Raft groups. With 0, the seed chooses, usually 1.",
     .parse = flags_parse_number,
     FLAGS_FIELD(struct sim_flags, groups),
     .min = 0,
     .max = SIM_GROUPS_MAX},
    {.name = "quiesce",
     .help = "Let idle Raft groups sleep. By default the seed chooses.",
     .parse = flags_parse_switch,
     FLAGS_FIELD(struct sim_flags, quiesce)},
    {.name = "store",
     .value = "NAME",
     .fallback = "memory",
     .help = "Where the nodes keep their keys: memory or lmdb. LMDB's own file gets no faults.",
     .parse = kv_parse_store,
     FLAGS_FIELD(struct sim_flags, store)},
    {.name = "seconds",
     .value = "N",
     .help = "Simulated seconds with faults (default 30). A healthy majority then serves until the "
             "clients have recovered.",
     .parse = flags_parse_number,
     FLAGS_FIELD(struct sim_flags, seconds),
     .min = 1,
     .max = 3000},
    {.name = "clients",
     .value = "N",
     .fallback = "0",
     .help = "The number of clients. With 0, the seed chooses 3 to 8.",
     .parse = flags_parse_number,
     FLAGS_FIELD(struct sim_flags, clients),
     .min = 0,
     .max = SIM_CLIENTS_MAX},
    {.name = "scenario",
     .value = "NAME",
     .help = "Concentrate on one kind of failure. Other options override the scenario's choices.",
     .parse = flags_parse_text,
     FLAGS_FIELD(struct sim_flags, scenario)},
    {.name = "list-scenarios",
     .help = "Print the names of the scenarios and what they do.",
     .parse = flags_parse_switch,
     FLAGS_FIELD(struct sim_flags, list_scenarios)},
    {.name = "faults",
     .value = "LIST",
     .help = "Inject only these kinds of faults (listed above), or none.",
     .parse = flags_parse_text,
     FLAGS_FIELD(struct sim_flags, faults)},
    {.name = "set",
     .value = "LIST",
     .help = "Override the seed's choices with NAME=VALUE pairs, separated by commas; see "
             "skein-sim(1).",
     .parse = flags_parse_text,
     FLAGS_FIELD(struct sim_flags, set)},
    {.name = "plan",
     .value = "FILE",
     .help = "Like --set, from a file with one NAME = VALUE per line. --set takes precedence.",
     .parse = flags_parse_text,
     FLAGS_FIELD(struct sim_flags, plan)},
    {.name = "fault-steps",
     .value = "N",
     .fallback = "0",
     .help = "Stop injecting faults after N of them. 0 means no limit.",
     .parse = flags_parse_number,
     FLAGS_FIELD(struct sim_flags, fault_steps),
     .min = 0,
     .max = 1000000},
    {.name = "jobs",
     .value = "N",
     .fallback = "0",
     .help = "The number of parallel processes. 0 means one per processor.",
     .parse = flags_parse_number,
     FLAGS_FIELD(struct sim_flags, jobs),
     .min = 0,
     .max = 64},
    {.name = "trace",
     .value = "FILE",
     .help = "With --seed: write every event to FILE, identically on every run.",
     .parse = flags_parse_text,
     FLAGS_FIELD(struct sim_flags, trace)},
    {.name = "history",
     .value = "FILE",
     .help = "With --seed: write the clients' history to FILE, for skein check-history.",
     .parse = flags_parse_text,
     FLAGS_FIELD(struct sim_flags, history)},
    {.name = "html",
     .value = "FILE",
     .help = "With --seed: draw the run as a self-contained web page.",
     .parse = flags_parse_text,
     FLAGS_FIELD(struct sim_flags, html)},
    {.name = "mutation",
     .value = "NAME",
     .help = "Enable a known bug (only in a build with -Dmutations=true).",
     .parse = flags_parse_text,
     FLAGS_FIELD(struct sim_flags, mutation)},
    {.name = "shrink",
     .help = "With --seed: search for a smaller failure, with fewer faults and clients and a "
             "shorter run.",
     .parse = flags_parse_switch,
     FLAGS_FIELD(struct sim_flags, shrink)},
    {.name = "first",
     .help = "Stop at the first seed that fails.",
     .parse = flags_parse_switch,
     FLAGS_FIELD(struct sim_flags, first)},
    {.name = "json",
     .help = "Print one line of JSON for each seed, and a summary line.",
     .parse = flags_parse_switch,
     FLAGS_FIELD(struct sim_flags, json)},
    {.name = "log",
     .help = "With --seed: print the nodes' logs to standard error.",
     .parse = flags_parse_switch,
     FLAGS_FIELD(struct sim_flags, log)},
    {.name = "members",
     .help = "Start with three of six nodes, and change the membership during the faults.",
     .parse = flags_parse_switch,
     FLAGS_FIELD(struct sim_flags, members)},
    {.name = "partitions",
     .help = "Partition the cluster, and split, move, drain and scale during the faults.",
     .parse = flags_parse_switch,
     FLAGS_FIELD(struct sim_flags, partitions)},
    {.name = "everything",
     .help = "Let each seed combine partitions, member changes, witnesses, discovery, keys and "
             "both stores, with an operator who backs up, empties disks and recovers.",
     .parse = flags_parse_switch,
     FLAGS_FIELD(struct sim_flags, everything)},
    {.name = "shuffle",
     .help = "Run ready fibers in a random order derived from the seed.",
     .parse = flags_parse_switch,
     FLAGS_FIELD(struct sim_flags, shuffle)},
};

static const struct flags_command sim_command = {
    .name = "sim",
    .usage = "[--seed N | --seeds N | --hunt SECONDS] [OPTION...]",
    .summary = "simulate clusters deterministically from seeds",
    .details = "Each seed runs the real node code and its clients in virtual time, with crashes,\n"
               "pauses, partitions and faulty disks. Then a majority is healed and must serve,\n"
               "and finally all nodes must reach the same state. The clients' history must be\n"
               "linearizable.\n"
               "\n"
               "Faults: crash, crash-all, stop, pause, split, one-way, isolate-leader, link,\n"
               "disk-errors, disk-full, disk-slow, flip, wipe, clock, misdirect, clog, transfer,\n"
               "rot, memory, late-replies, stale-suffix, repair-election, stale-leader, reset,\n"
               "filter (with --set tcp=on), nat and relay (with --set routers=on), and aimed\n"
               "(timed to hit a message or a write, or caused by a fault point).\n"
               "\n"
               "Exit status: 0 all passed; 1 safety violation; 2 liveness violation; 3 a seed\n"
               "crashed; 64 usage error; 73 a file cannot be written.",
    .rows = rows,
    .row_count = BASE_COUNT_OF(rows),
};

struct progress {
    const struct sim_flags *flags;
    const struct sim_run_options *run;
    uint64_t done, total, failed;
    bool terminal;
    struct sim_mark_table marks;
};

static const char *
verdict_name(enum sim_verdict verdict)
{
    static const char *const names[] = {"passed", "safety", "liveness", "crashed"};
    return names[verdict];
}

/* Prints the command that repeats a run. The text has no character that JSON would have to
 * escape. */
static void
print_command(const struct sim_flags *flags, const struct sim_run_options *run, uint64_t seed)
{
    printf("skein sim%s%s%s%s%s --seed %" PRIu64, flags->shuffle ? " --shuffle" : "",
           run->everything ? " --everything" : "", run->partitions ? " --partitions" : "",
           run->members ? " --members" : "", flags->quiesce ? " --quiesce" : "", seed);
    if (flags->world)
        printf(" --world %s", flags->world);
    if (run->node_count)
        printf(" --nodes %" PRIu32, run->node_count);
    if (run->group_count)
        printf(" --groups %" PRIu32, run->group_count);
    if (run->seconds)
        printf(" --seconds %" PRIu64, run->seconds);
    if (run->client_count)
        printf(" --clients %" PRIu32, run->client_count);
    if (run->fault_steps_max)
        printf(" --fault-steps %" PRIu32, run->fault_steps_max);
    const char *between = " --faults ";
    for (uint32_t fault = 0; run->faults_off && fault <= SIM_FAULT_COUNT; fault++) {
        if (run->faults_off >> fault & 1)
            continue;
        printf("%s%s", between, sim_fault_name((enum sim_fault)fault));
        between = ",";
    }
    if (run->faults_off && between[0] == ' ')
        printf(" --faults none");
    if (run->settings.count) {
        printf(" --set ");
        sim_settings_print(&run->settings, stdout);
    }
    if (flags->mutation)
        printf(" --mutation %s", flags->mutation);
}

static void
print_replay(const struct sim_flags *flags, const struct sim_run_options *run, uint64_t seed)
{
    printf("  replay: ");
    print_command(flags, run, seed);
    printf("\n");
}

static void
print_json_marks(const struct sim_mark_set *reached)
{
    const struct sim_mark_table *table = sim_sites_table();
    const char *between = "";
    for (uint32_t number = 0; number < table->count; number++) {
        if (!sim_mark_set_has(reached, number))
            continue;
        printf("%s\"%s\"", between, table->names[number]);
        between = ",";
    }
}

static void
print_json(const struct sim_flags *flags, const struct sim_run_options *run, uint64_t seed,
           const struct sim_run_result *result)
{
    printf("{\"seed\":%" PRIu64 ",\"verdict\":\"%s\",\"reason\":", seed,
           verdict_name(result->verdict));
    escape_json_to_file(stdout, result->reason, strlen(result->reason), 0);
    printf(",\"checked\":%" PRIu64 ",\"failed\":%" PRIu64 ",\"unknown\":%" PRIu64
           ",\"simulated_ns\":%" PRIu64 ",\"events\":%" PRIu64 ",\"trace_hash\":\"%016" PRIx64
           "\",\"crashes\":%" PRIu64 ",\"elections\":%" PRIu64 ",\"joins\":%" PRIu64
           ",\"member_changes\":%" PRIu64 ",\"write_gap_ns\":%" PRIu64 ",\"groups\":%" PRIu32
           ",\"slept\":%" PRIu64 ",\"midway_elections\":%" PRIu64 ",\"stale_tails\":%" PRIu64
           ",\"features\":\"%s\",\"tasks\":{",
           result->checked_ops, result->failed_ops, result->unknown_ops, result->simulated_ns,
           result->event_count, result->trace_hash, result->crashes, result->elections,
           result->joins, result->member_changes, result->write_gap_ns_max, result->group_count,
           result->slept, result->midway_elections, result->stale_tails, result->features);
    for (enum sim_task task = 0; task < SIM_TASK_COUNT; task++)
        printf("%s\"%s\":%" PRIu64, task ? "," : "", sim_task_name(task), result->tasks[task]);
    printf("},\"contended\":%" PRIu64 ",\"contended_in_faults\":%" PRIu64 ",\"marks\":[",
           result->contention.contended_count, result->contention.faulted_count);
    print_json_marks(&result->marks);
    printf("],\"replay\":\"");
    print_command(flags, run, seed);
    printf("\"}\n");
}

static void
on_result(void *owner, uint64_t seed, const struct sim_run_result *result)
{
    struct progress *progress = owner;
    progress->done++;
    sim_mark_count_run(&progress->marks, &result->marks);
    progress->failed += result->verdict != SIM_PASSED;
    if (progress->flags->json) {
        print_json(progress->flags, progress->run, seed, result);
    } else if (result->verdict != SIM_PASSED) {
        printf("%sseed %" PRIu64 ": %s: %s\n", progress->terminal ? "\r" : "", seed,
               verdict_name(result->verdict), result->reason);
        print_replay(progress->flags, progress->run, seed);
    }
    if (progress->terminal && !progress->flags->json)
        printf("\r%" PRIu64 " of %" PRIu64 " seeds, %" PRIu64 " failed ", progress->done,
               progress->total, progress->failed);
    fflush(stdout);
}

static bool
explain(const char *flag, const char *path)
{
    fprintf(stderr, "skein sim: --%s: %s: %s; name a file that can be written\n", flag, path,
            strerror(errno));
    return false;
}

static bool
open_output(const char *flag, const char *path, FILE **out_file)
{
    *out_file = path ? fopen(path, "w") : NULL;
    return !path || *out_file || explain(flag, path);
}

static bool
close_output(const char *flag, const char *path, FILE *file)
{
    if (!file)
        return true;
    /* If an earlier write has failed, fclose does not report that, and the cause is lost. Use EIO
     * for that case. */
    bool whole = !ferror(file);
    errno = EIO;
    return (fclose(file) == 0 && whole) || explain(flag, path);
}

/* Draws the run from its trace, which is read from a file because it may be large. */
static bool
draw(const struct sim_flags *flags, const struct sim_run_options *run,
     const struct sim_run_result *result, FILE *page)
{
    FILE *trace = run->trace;
    fflush(trace);
    if (flags->trace)
        trace = fopen(flags->trace, "r");
    else
        rewind(trace);
    if (!trace) {
        fprintf(stderr, "skein sim: --html: the trace cannot be read again: %s: %s\n", flags->trace,
                strerror(errno));
        return false;
    }
    sim_draw_run(trace, run, result, page);
    if (flags->trace)
        fclose(trace);
    return true;
}

static void
print_features(const struct sim_run_result *result)
{
    const char *between = "; the operator's tasks: ";
    printf("  %" PRIu64 " new leaders in the middle of an operation, %" PRIu64
           " followers with a stale tail\n",
           result->midway_elections, result->stale_tails);
    if (!result->features[0])
        return;
    printf("  with %s", result->features);
    for (enum sim_task task = 0; task < SIM_TASK_COUNT; task++) {
        if (result->tasks[task] == 0)
            continue;
        printf("%s%" PRIu64 " %s", between, result->tasks[task], sim_task_name(task));
        between = ", ";
    }
    printf("\n");
}

static void
print_cluster(const struct sim_run_result *result)
{
    printf("  %" PRIu32 " groups, asleep at %" PRIu64 " looks; %" PRIu64
           " leaders moved, the busiest node led %" PRIu32 " %%; %" PRIu64 " nodes upgraded\n",
           result->group_count, result->slept, result->leaders_moved,
           result->busiest_per_mille / 10, result->upgrades);
    print_features(result);
    if (result->map_epoch)
        printf("  %" PRIu32 " partitions after %" PRIu64 " changes of the map\n",
               result->group_count, result->map_epoch);
    if (result->transaction_count)
        printf("  %" PRIu64 " commands and transactions on many keys checked\n",
               result->transaction_count);
    if (result->compared_count)
        printf("  %" PRIu64 " replies and states compared with an unreplicated machine's\n",
               result->compared_count);
    if (result->impostors_refused)
        printf("  %" PRIu64 " keys rotated, %" PRIu64 " tickets redeemed, %" PRIu64
               " tickets and %" PRIu64 " impostors refused\n",
               result->rotations, result->tickets_redeemed, result->tickets_refused,
               result->impostors_refused);
    printf("  reads: %" PRIu64 " linearizable, %" PRIu64 " lease, %" PRIu64 " follower, %" PRIu64
           " stale; %" PRIu64 " writes in sessions, sent %" PRIu64 " times\n",
           result->reads[REPLICA_LINEARIZABLE], result->reads[REPLICA_LEASE],
           result->reads[REPLICA_FOLLOWER], result->reads[REPLICA_STALE], result->once_ops,
           result->once_attempts);
    printf("  %" PRIu64 " crashes, %" PRIu64 " exits, %" PRIu64 " elections, %" PRIu64
           " disks joined, %" PRIu64 " logs repaired, %" PRIu64 " quarantined, %" PRIu64
           " changes of members, %" PRIu64 " blocks lost, %" PRIu64
           " MiB at most on a node; %" PRIu64 " ms at most without a write, %" PRIu64
           " ms at most for one\n",
           result->crashes, result->exits, result->elections, result->joins, result->repairs,
           result->quarantined, result->member_changes, result->lost_blocks,
           result->memory_bytes_max >> 20, (uint64_t)(result->write_gap_ns_max / MS_NS),
           (uint64_t)(result->write_ns_max / MS_NS));
}

static int
run_one(const struct sim_flags *flags, struct sim_run_options *run)
{
    struct sim_run_result result;
    run->seed = flags->seed;
    run->log = flags->log;
    run->report = flags->json ? NULL : stderr;
    FILE *page = NULL;
    if (!open_output("trace", flags->trace, &run->trace) ||
        !open_output("history", flags->history, &run->history) ||
        !open_output("html", flags->html, &page))
        return FLAGS_EXIT_OUTPUT;
    if (page && !run->trace && !(run->trace = tmpfile())) {
        fprintf(stderr, "skein sim: --html: no temporary file: %s\n", strerror(errno));
        return FLAGS_EXIT_OUTPUT;
    }
    sim_run(run, &result);
    bool drawn = !page || draw(flags, run, &result, page);
    if (!close_output("trace", flags->trace, run->trace) ||
        !close_output("history", flags->history, run->history) ||
        !close_output("html", flags->html, page) || !drawn)
        return FLAGS_EXIT_OUTPUT;
    if (flags->json) {
        print_json(flags, run, flags->seed, &result);
        return (int)result.verdict;
    }
    printf("seed %" PRIu64 ": %s%s%s\n", flags->seed, verdict_name(result.verdict),
           result.reason[0] ? ": " : "", result.reason);
    printf("  %" PRIu64 " operations checked, %" PRIu64 " refused, %" PRIu64 " unknown; %" PRIu64
           " simulated seconds, %" PRIu64 " events, trace %016" PRIx64 "\n",
           result.checked_ops, result.failed_ops, result.unknown_ops,
           (uint64_t)(result.simulated_ns / SECOND_NS), result.event_count, result.trace_hash);
    if (!run->world)
        print_cluster(&result);
    if (result.verdict != SIM_PASSED)
        print_replay(flags, run, flags->seed);
    return (int)result.verdict;
}

static int
run_in_child(void *flags, void *run)
{
    int status = run_one(flags, run);
    if (status != 0 || (fflush(stdout) == 0 && !ferror(stdout)))
        return status;
    fprintf(stderr, "skein sim: standard output cannot be written\n");
    return FLAGS_EXIT_OUTPUT;
}

/* Runs the simulation in a child process, so that a crash also gets a verdict and a command that
 * reproduces it. */
static int
run_apart(struct sim_flags *flags, struct sim_run_options *run)
{
    const struct sim_runner runner = {flags, sizeof(*run), run_in_child,
                                      .calls_exit_handlers = true};
    struct sim_run_result result = {.verdict = SIM_CRASHED};
    struct sim_job job = {run};
    int rc = sim_runner_one(&runner, &job);
    if (rc < 0) {
        fprintf(stderr, "skein sim: no process could be started: %s\n", skein_error_text(rc));
        return SIM_CRASHED;
    }
    if (!flags->json && job.status != FLAGS_EXIT_OUTPUT)
        sim_crashes_print(&job.crashes, stdout);
    if (!job.crash[0])
        return job.status;
    snprintf(result.reason, sizeof(result.reason), "%s", job.crash);
    if (flags->json) {
        print_json(flags, run, flags->seed, &result);
        return SIM_CRASHED;
    }
    printf("seed %" PRIu64 ": %s: %s\n", flags->seed, verdict_name(result.verdict), result.reason);
    print_replay(flags, run, flags->seed);
    return SIM_CRASHED;
}

static void
print_sum(const struct sim_flags *flags, const struct sim_sweep_result *sum,
          const struct sim_mark_table *marks)
{
    double wall = (double)sum->wall_ns / 1e9, simulated = (double)sum->simulated_ns / 1e9;
    double cpu = (double)sum->cpu_ns / 1e9;
    if (flags->json) {
        printf("{\"passed\":%" PRIu64 ",\"failed\":%" PRIu64 ",\"checked\":%" PRIu64
               ",\"simulated_s\":%.0f,\"wall_s\":%.2f,\"cpu_s\":%.2f,\"marks\":{",
               sum->passed, sum->failed, sum->checked_ops, simulated, wall, cpu);
        for (uint32_t i = 0; i < marks->count; i++)
            printf("%s\"%s\":%" PRIu64, i ? "," : "", marks->names[i], marks->reached_counts[i]);
        printf("}}\n");
        return;
    }
    if (isatty(STDOUT_FILENO))
        printf("\r");
    (void)sim_mark_report(marks, stdout);
    printf("%" PRIu64 " seeds passed, %" PRIu64 " failed; %" PRIu64
           " operations checked, %.0f a simulated second; %.0f simulated seconds in %.1f s "
           "(%.0f a second, %.0f a second of one processor)\n",
           sum->passed, sum->failed, sum->checked_ops,
           simulated > 0 ? (double)sum->checked_ops / simulated : 0, simulated, wall,
           wall > 0 ? simulated / wall : 0, cpu > 0 ? simulated / cpu : 0);
}

static void
on_smaller(void *owner, const struct sim_run_options *options, const struct sim_run_result *result)
{
    const struct sim_flags *flags = owner;
    if (flags->json) /* JSON output shows only the smallest failing run */
        return;
    printf("%s: %s\n", verdict_name(result->verdict), result->reason);
    print_replay(flags, options, options->seed);
    fflush(stdout);
}

static int
shrink_one(struct sim_flags *flags, struct sim_run_options *run)
{
    struct sim_shrink_result shrunk;
    run->seed = flags->seed;
    int rc = sim_shrink(run, on_smaller, flags, &shrunk);
    if (rc == -SKEIN_ENOTFOUND) {
        printf(flags->json ? "{\"seed\":%" PRIu64 ",\"verdict\":\"passed\"}\n"
                           : "seed %" PRIu64 " passes, so there is nothing to shrink\n",
               flags->seed);
        return SIM_PASSED;
    }
    if (rc < 0) {
        fprintf(stderr, "skein sim: no process could be started: %s\n", skein_error_text(rc));
        return SIM_CRASHED;
    }
    if (flags->json) {
        print_json(flags, &shrunk.options, flags->seed, &shrunk.result);
        return (int)shrunk.result.verdict;
    }
    printf("the smallest of %" PRIu32 " runs: %s: %s\n", shrunk.runs,
           verdict_name(shrunk.result.verdict), shrunk.result.reason);
    print_replay(flags, &shrunk.options, flags->seed);
    return (int)shrunk.result.verdict;
}

static int
run_many(const struct sim_flags *flags, const struct sim_run_options *run)
{
    struct progress progress = {.flags = flags,
                                .run = run,
                                .total = flags->seeds,
                                .terminal = isatty(STDOUT_FILENO),
                                .marks = *sim_sites_table()};
    struct sim_sweep_options sweep = {.run = *run,
                                      .first_seed = flags->start,
                                      .seed_count = flags->seeds,
                                      .job_count = (uint32_t)flags->jobs,
                                      .stop_at_failure = flags->first,
                                      .on_result = on_result,
                                      .owner = &progress};
    struct sim_sweep_result sum;
    int rc = sim_sweep(&sweep, &sum);
    if (rc < 0) {
        fprintf(stderr, "skein sim: no process could be started: %s\n", skein_error_text(rc));
        return SIM_CRASHED;
    }
    print_sum(flags, &sum, &progress.marks);
    return (int)sum.verdict;
}

/* Switches on the named mutation (a deliberate bug). Returns whether it is now active. */
static bool
select_mutation(const char *name)
{
#ifdef SKEIN_MUTATIONS
    enum mutation mutation = mutation_find(name);
    if (mutation == MUTATION_COUNT) {
        fprintf(stderr, "skein sim: --mutation: no such bug: \"%.64s\"; the bugs are:", name);
        for (enum mutation m = MUTATION_NONE; m < MUTATION_COUNT; m++)
            fprintf(stderr, " %s", mutation_name(m));
        fprintf(stderr, "\n");
        return false;
    }
    mutation_select(mutation);
    return true;
#else
    fprintf(stderr,
            "skein sim: --mutation %.64s: this build has no known bugs in it; configure one with "
            "-Dmutations=true\n",
            name);
    return false;
#endif
}

/* Parses --plan and --set. Returns whether they are valid. */
static bool
take_settings(const struct sim_flags *flags, struct sim_settings *settings)
{
    char why[SIM_SETTINGS_WHY_BYTES] = "";
    if (flags->store == KV_STORE_LMDB) {
        int rc = sim_settings_take(settings, "lmdb=on", why);
        skein_assert(rc == 0);
    }
    if (flags->plan) {
        FILE *file = fopen(flags->plan, "r");
        int rc = file ? sim_settings_read(settings, file, why) : -errno;
        if (!file)
            snprintf(why, sizeof(why), "%s", skein_error_text(rc));
        if (file)
            fclose(file);
        if (rc < 0) {
            fprintf(stderr, "skein sim: --plan %s: %s\n", flags->plan, why);
            return false;
        }
    }
    if (flags->set && sim_settings_list(settings, flags->set, why) < 0) {
        fprintf(stderr, "skein sim: --set: %s\n", why);
        return false;
    }
    return true;
}

static int
list_scenarios(void)
{
    for (const struct sim_scenario *scenario = sim_scenarios; scenario->name; scenario++)
        printf("%-21s %s\n", scenario->name, scenario->summary);
    return 0;
}

static bool
take_options(const struct sim_flags *flags, struct sim_run_options *run)
{
    *run = (struct sim_run_options){.node_count = (uint32_t)flags->nodes,
                                    .seconds = flags->seconds,
                                    .shuffle = flags->shuffle,
                                    .members = flags->members,
                                    .partitions = flags->partitions,
                                    .everything = flags->everything,
                                    .group_count = (uint32_t)flags->groups,
                                    .quiesce = flags->quiesce,
                                    .client_count = (uint32_t)flags->clients,
                                    .fault_steps_max = (uint32_t)flags->fault_steps};
    if (flags->world)
        return (run->world = cmd_sim_world(flags)) != NULL;
    if (flags->scenario && sim_scenario_apply(flags->scenario, run) < 0) {
        fprintf(stderr,
                "skein sim: --scenario %.64s: no such scenario; see: skein sim --list-scenarios\n",
                flags->scenario);
        return false;
    }
    if (flags->faults && sim_faults_parse(flags->faults, &run->faults_off) < 0) {
        fprintf(stderr, "skein sim: --faults %.128s: no such fault; see: skein sim --help\n",
                flags->faults);
        return false;
    }
    return take_settings(flags, &run->settings);
}

int
cmd_sim_trial(const void *owner, int argc, char **argv, char out_why[SIM_HUNT_WHY_BYTES])
{
    struct sim_flags flags = {0};
    struct sim_run_options run;
    struct sim_run_result result;
    char **arguments;
    int count;
    if (flags_parse(&sim_command, argc, argv, &flags, &arguments, &count) != FLAGS_RUN ||
        !take_options(&flags, &run))
        return FLAGS_EXIT_USAGE;
    run.seed = flags.seed;
    sim_run(&run, &result);
    snprintf(out_why, SIM_HUNT_WHY_BYTES, "%s: %.740s", verdict_name(result.verdict),
             result.reason);
    return (int)result.verdict;
}

int
cmd_sim(int argc, char **argv)
{
    struct sim_flags flags = {0};
    char **arguments;
    int count;
    enum flags_outcome outcome =
        flags_parse(&sim_command, argc - 1, argv + 1, &flags, &arguments, &count);
    if (outcome != FLAGS_RUN)
        return flags_exit(outcome);
    if (flags.list_scenarios)
        return list_scenarios();
    if (flags.hunt || flags.cpu_seconds || flags.kinds || flags.marks)
        return flags.mutation && !select_mutation(flags.mutation) ? FLAGS_EXIT_USAGE
                                                                  : cmd_sim_hunt(&flags);
    if ((flags.trace || flags.history || flags.html || flags.log || flags.shrink) && !flags.seed) {
        fprintf(stderr, "skein sim: --%s needs --seed: it applies to a single run\n",
                flags.trace     ? "trace"
                : flags.history ? "history"
                : flags.html    ? "html"
                : flags.shrink  ? "shrink"
                                : "log");
        return FLAGS_EXIT_USAGE;
    }
    if (flags.seed && (flags.seeds || flags.start)) {
        fprintf(stderr,
                "skein sim: --seed runs one seed, and --%s applies to many seeds: leave one of "
                "them out\n",
                flags.seeds ? "seeds" : "start");
        return FLAGS_EXIT_USAGE;
    }
    flags.seeds = flags.seeds ? flags.seeds : 100;
    flags.start = flags.start ? flags.start : 1;
    if (flags.mutation && !select_mutation(flags.mutation))
        return FLAGS_EXIT_USAGE;
    struct sim_run_options run;
    if (!take_options(&flags, &run))
        return FLAGS_EXIT_USAGE;
    if (flags.shrink)
        return shrink_one(&flags, &run);
    return flags.seed ? run_apart(&flags, &run) : run_many(&flags, &run);
}
