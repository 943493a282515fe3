/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a run is derived from its seed alone (the same trace twice, byte for byte, another one for
 * another seed), whole clusters pass, a child that dies is a result with its seed, and with a known
 * bug the simulator sees it.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "base/mutation.h"
#include "kv/sim/draw.h"
#include "kv/sim/faults/faults.h"
#include "kv/sim/shrink.h"
#include "kv/sim/sweep.h"

#define SECONDS 10

/* @settings are those of --set, or NULL. */
static struct sim_run_result
run_passes(const char *settings, struct sim_run_options options)
{
    struct sim_run_result result;
    char why[SIM_SETTINGS_WHY_BYTES];
    if (settings)
        assert_int_equal(sim_settings_list(&options.settings, settings, why), 0);
    sim_run(&options, &result);
    if (result.verdict != SIM_PASSED)
        fail_msg("seed %d: %s", (int)options.seed, result.reason);
    return result;
}

#define RUN(settings, ...) run_passes(settings, (struct sim_run_options){__VA_ARGS__})
#define RUN_BRIEFLY(settings, number) \
    RUN(settings, .seed = (number), .seconds = SECONDS, .client_count = 3)
#define NO_FAULTS ((1u << (SIM_FAULT_COUNT + 1)) - 1)

static char *
trace_of(uint64_t seed, size_t *out_bytes, struct sim_run_result *out_result)
{
    char *text = NULL;
    FILE *file = open_memstream(&text, out_bytes);
    assert_non_null(file);
    struct sim_run_options options = {.seed = seed, .seconds = SECONDS, .trace = file};
    sim_run(&options, out_result);
    assert_int_equal(fclose(file), 0);
    return text;
}

static void
a_seed_gives_the_same_trace_twice(void **state)
{
    uint64_t hash = 0;
    for (uint64_t seed = 1; seed <= 4; seed++) {
        struct sim_run_result first, second;
        size_t first_bytes, second_bytes;
        char *a = trace_of(seed, &first_bytes, &first);
        char *b = trace_of(seed, &second_bytes, &second);
        assert_int_equal(first.verdict, SIM_PASSED);
        assert_true(first_bytes > 100000);
        assert_int_equal(first_bytes, second_bytes);
        assert_memory_equal(a, b, first_bytes);
        assert_int_equal(first.trace_hash, second.trace_hash);
        assert_int_not_equal(first.trace_hash, hash);
        hash = first.trace_hash;
        free(a);
        free(b);
    }
}

static void
the_trace_costs_no_event(void **state)
{
    struct sim_run_result with, without;
    size_t bytes;
    free(trace_of(5, &bytes, &with));
    struct sim_run_options options = {.seed = 5, .seconds = SECONDS};
    sim_run(&options, &without);
    assert_int_equal(with.trace_hash, without.trace_hash);
    assert_int_equal(with.event_count, without.event_count);
}

struct tally {
    uint64_t seen, seeds_sum, checked_ops, checkpoints, snapshots, crashes, elections;
};

static void
on_result(void *owner, uint64_t seed, const struct sim_run_result *result)
{
    struct tally *tally = owner;
    tally->seen++;
    tally->seeds_sum += seed;
    tally->checked_ops += result->checked_ops;
    tally->checkpoints += result->checkpoints;
    tally->snapshots += result->snapshots;
    tally->crashes += result->crashes;
    tally->elections += result->elections;
    if (result->verdict != SIM_PASSED)
        print_error("seed %d: %s\n", (int)seed, result->reason);
}

/* A second in which nothing happens proves nothing: what the runs are for has to have happened. */
static void
seeds_pass_and_much_happens(void **state)
{
    struct tally tally = {0};
    struct sim_sweep_result sum;
    struct sim_sweep_options options = {.run.seconds = SECONDS,
                                        .first_seed = 10,
                                        .seed_count = 12,
                                        .job_count = 2,
                                        .on_result = on_result,
                                        .owner = &tally};
    assert_int_equal(sim_sweep(&options, &sum), 0);
    assert_int_equal(sum.failed, 0);
    assert_int_equal(sum.passed, 12);
    assert_int_equal(tally.seen, 12);
    assert_int_equal(tally.seeds_sum, 12 * 10 + 66);
    assert_int_equal(sum.checked_ops, tally.checked_ops);
    assert_true(tally.checked_ops > 12 * 200);
    assert_true(tally.checkpoints > 100);
    assert_true(tally.snapshots > 5);
    assert_true(tally.crashes > 20);
    assert_true(tally.elections > 20);
}

/* Without faults, the judges allow no election, no error and no other health than ok. */
static void
distance_and_firewalls_are_no_faults(void **state)
{
    RUN("distant=on,calm=on,upkeep=on,quic=off,round-trip-ms=440", .seed = 1, .seconds = 8,
        .group_count = 1, .client_count = 1);
    RUN("distant=on,calm=on,quic=on,firewall=on,round-trip-ms=2,leases=off", .seed = 2,
        .seconds = 14, .group_count = 1, .client_count = 1);
}

static void
slow_disks_and_hot_keys_are_no_faults(void **state)
{
    RUN("hot=on,sync-ms=100,accounts=12", .seed = 3, .seconds = 18, .client_count = 1);
    RUN("hot=on,sync-ms=200,accounts=12", .seed = 4, .seconds = 18,
        .client_count = 1); /* scripts */
    RUN("hot=on,sync-ms=300,accounts=100000", .seed = 4, .seconds = 18, .client_count = 1);
    RUN("hot=on,sync-ms=100,accounts=12", .seed = 6, .seconds = 18, .client_count = 1); /* mixed */
}

static void
a_cluster_is_calm_again_after_an_outage(void **state)
{
    RUN("distant=on,calm=on,outage=on,witness=on,quic=off,round-trip-ms=200", .seed = 1,
        .seconds = 8, .group_count = 1, .client_count = 1);
    RUN("distant=on,calm=on,outage=off,discovery=on,round-trip-ms=700", .seed = 2, .seconds = 8,
        .group_count = 1, .client_count = 1);
}

/* If opening a session takes a round trip for each partition, clients give up and ask again. */
static void
sessions_open_on_many_distant_partitions(void **state)
{
    struct sim_run_result result = RUN("partitions=on,distant=on,round-trip-ms=700,"
                                       "transactions=off,commands=off,lines=off,quic=off",
                                       .seed = 1, .seconds = 40, .group_count = 16,
                                       .client_count = 2, .faults_off = NO_FAULTS);
    assert_true(result.group_count >= 16);
    assert_true(result.once_ops > 0 && result.once_attempts < 10 * result.once_ops);
}

/* Seven nodes with one copy of each partition need 32 of them. Even without faults, that many
 * splits and moves can outlast the time that a cluster on a LAN gets to converge. */
static void
a_distant_rebalancing_has_time_to_finish(void **state)
{
    struct sim_run_result result = {0};
    /* The operator's choices depend on the seed, and only some seeds ask for that many. */
    for (uint64_t seed = 1; seed <= 12 && result.group_count < 16; seed++)
        result = RUN("partitions=on,replicas=1,layout-gap-ms=300,distant=on,round-trip-ms=99,"
                     "transactions=off,commands=off,lines=off,quic=off",
                     .seed = seed, .seconds = SECONDS, .node_count = 7, .group_count = 1,
                     .client_count = 1, .faults_off = NO_FAULTS);
    assert_true(result.group_count >= 16);
}

/* The leader changes just as the deadline of a pop passes, and every sync takes 2 s. */
static void
a_pop_outwaits_a_slow_election(void **state)
{
    RUN("gentle=on,stranded=off,job-bytes=2000", .seed = 82, .seconds = 30, .node_count = 3,
        .group_count = 1, .client_count = 1);
}

static void
all_sizes_of_a_cluster_serve(void **state)
{
    for (uint32_t i = 0; i < 25; i++)
        RUN(NULL, .seed = i, .seconds = SECONDS, .node_count = 1 + i % 5);
}

static void
known_bugs_are_seen(void **state)
{
#ifdef SKEIN_MUTATIONS
    struct sim_sweep_result sum;
    struct sim_sweep_options options = {
        .first_seed = 1, .seed_count = 20, .job_count = 2, .stop_at_failure = true};
    mutation_select(MUTATION_NO_TRUNCATE);
    assert_int_equal(sim_sweep(&options, &sum), 0);
    mutation_select(MUTATION_NONE);
    assert_true(sum.failed > 0);
    assert_int_equal(sum.verdict, SIM_SAFETY);
    /* Also where it is not the first group's. */
    struct sim_run_options options_of_groups = {.group_count = 3};
    struct sim_run_result result = {0};
    mutation_select(MUTATION_NO_TRUNCATE);
    for (options_of_groups.seed = 1; options_of_groups.seed <= 40; options_of_groups.seed++) {
        sim_run(&options_of_groups, &result);
        if (strstr(result.reason, "group ") && !strstr(result.reason, "group 0"))
            break;
    }
    mutation_select(MUTATION_NONE);
    assert_in_range(options_of_groups.seed, 1, 40);
#else
    skip();
#endif
}

static void
change_members(uint32_t group_count)
{
    uint64_t changes = 0;
    for (uint64_t seed = 1; seed <= 6 || changes < 20; seed++) {
        assert_in_range(seed, 1, 20);
        const struct sim_run_options options = {
            .seed = seed, .seconds = SECONDS, .members = true, .group_count = group_count};
        const struct sim_run_result result = run_passes(NULL, options);
        changes += result.member_changes;
        if (seed == 1)
            assert_int_equal(run_passes(NULL, options).trace_hash, result.trace_hash);
    }
}

/* Members come and go while things break; the same each time. */
static void
members_change(void **state)
{
    change_members(1);
}

static void
members_change_in_every_group(void **state)
{
    change_members(3);
}

struct groups_seen {
    uint64_t group_count, slept, quiet;
};

static void
on_groups(void *owner, uint64_t seed, const struct sim_run_result *result)
{
    struct groups_seen *seen = owner;
    seen->group_count += result->group_count > 1;
    seen->slept += result->slept > 0;
    if (result->verdict != SIM_PASSED)
        print_error("seed %d: %s\n", (int)seed, result->reason);
}

/* Some seeds draw several groups, and some let them sleep; what is asked for is drawn no more. */
static void
groups_are_drawn_and_sleep(void **state)
{
    struct groups_seen drawn = {0}, asked = {0};
    struct sim_sweep_result sum;
    struct sim_sweep_options options = {.run.seconds = 2,
                                        .first_seed = 1,
                                        .seed_count = 16,
                                        .job_count = 2,
                                        .on_result = on_groups,
                                        .owner = &drawn};
    assert_int_equal(sim_sweep(&options, &sum), 0);
    assert_int_equal(sum.failed, 0);
    assert_in_range(drawn.group_count, 2, 8);
    assert_in_range(drawn.slept, 1, 8);
    options.run.group_count = 4;
    options.run.quiesce = true;
    options.run.seconds = SECONDS;
    options.seed_count = 6;
    options.owner = &asked;
    assert_int_equal(sim_sweep(&options, &sum), 0);
    assert_int_equal(sum.failed, 0);
    assert_int_equal(asked.group_count, 6);
    assert_int_equal(asked.slept, 6);
    struct sim_run_options again = options.run;
    struct sim_run_result first, second;
    again.seed = 3;
    sim_run(&again, &first);
    sim_run(&again, &second);
    assert_int_equal(first.trace_hash, second.trace_hash);
}

struct balance_seen {
    uint64_t moved, busiest, write_ns_max;
};

static void
run_uneven(const char *balance, struct balance_seen *seen)
{
    /* Who needs a snapshot for every few entries has delays of its own, whoever leads. The optional
     * workloads are off, because the load that they add is too lumpy for leaders to share. */
    char settings[128];
    snprintf(settings, sizeof settings,
             "%s,keep-bytes=32768,commands=off,transactions=off,api=off,job-bytes=0", balance);
    /* Without priorities, which decide first. */
    for (uint64_t seed = 2; seed <= 5; seed++) {
        const struct sim_run_result result =
            RUN(settings, .seed = seed, .node_count = 3, .seconds = 60, .client_count = 8,
                .group_count = 8, .faults_off = NO_FAULTS);
        seen->moved += result.leaders_moved;
        seen->busiest += result.busiest_per_mille;
        if (result.write_ns_max > seen->write_ns_max)
            seen->write_ns_max = result.write_ns_max;
    }
}

/* Groups with more and with less to do: the busiest node comes to lead less of it, and no write
 * waits for an election. */
static void
leaders_go_where_there_is_least_to_do(void **state)
{
    struct balance_seen without = {0}, with = {0};
    run_uneven("balance=1000000", &without);
    run_uneven("balance=2", &with);
    print_message("led by the busiest: %d, balanced %d per mille; %d moved; longest write %d us\n",
                  (int)without.busiest / 4, (int)with.busiest / 4, (int)with.moved,
                  (int)(with.write_ns_max / 1000));
    assert_int_equal(without.moved, 0);
    assert_true(with.moved >= 4);
    assert_true(with.busiest < without.busiest * 9 / 10);
    assert_true(with.write_ns_max <= without.write_ns_max + 200 * MS_NS);
}

/* A hundred changes under load with nothing broken: what a change does by itself may cost no more
 * than one election, which takes a second at most at the longest ticks that are drawn. */
static void
a_hundred_changes_of_members(void **state)
{
    uint64_t changes = 0;
    for (uint64_t seed = 2; changes < 100 && seed <= 4; seed++) {
        const struct sim_run_result result =
            RUN(NULL, .seed = seed, .seconds = 120, .members = true, .client_count = 8,
                .faults_off = NO_FAULTS);
        assert_in_range(result.write_gap_ns_max, 1, SECOND_NS);
        changes += result.member_changes;
    }
    assert_true(changes >= 100);
}

/* So many write a state of hundreds of chunks, which overtake each other on their way to a node
 * that was away: it has to catch up in time all the same. */
static void
a_crowd_of_clients(void **state)
{
    RUN(NULL, .seed = 4, .seconds = 10, .client_count = SIM_CLIENTS_MAX);
}

/* All of the page is in it, and the data is what the run did. */
static void
a_run_is_drawn(void **state)
{
    struct sim_run_result result;
    size_t trace_bytes, page_bytes;
    char *trace = trace_of(6, &trace_bytes, &result), *page = NULL;
    FILE *in = fmemopen(trace, trace_bytes, "r"), *out = open_memstream(&page, &page_bytes);
    const struct sim_run_options options = {.seed = 6};
    assert_non_null(in);
    assert_non_null(out);
    sim_draw_run(in, &options, &result, out);
    fclose(in);
    fclose(out);
    assert_non_null(strstr(page, "\"raft.append\""));
    assert_non_null(strstr(page, "host.crash"));
    assert_non_null(strstr(page, "state 3 "));
    assert_null(strstr(page, "http"));
    assert_null(strstr(page, " src="));
    assert_string_equal(page + page_bytes - 8, "</html>\n");
    free(trace);
    free(page);
}

/* What the trace tells is on the page, however nodes talk and whatever a text has in it. */
static void
every_line_is_drawn(void **state)
{
    static char trace[] = "1.000000000 1 host.start starts\n"
                          "1.100000000 3 state 3 1 0\n"
                          "1.200000000 1 net.segment 99 bytes reach 4\n"
                          "1.200000000 1 net.segment 99 bytes reach 2\n"
                          "1.200000000 1 roster 2 77 1\n"
                          "1.300000000 2 pending-change 1 77 2\n"
                          "1.400000000 2 torn \"4 blocks\"\n"
                          "1.500000000 2 disk.sync-error 0 0 0\n"
                          "1.600000000 2 rot \"</script><b>\\\xc3\xa9\x01\"\n";
    static const char *const parts[] = {"\"nodes\":3",
                                        "[1200000,1,1200000,2,0]",
                                        "\"segment\",\"roster\",\"pending-change\"",
                                        "torn \\\"4 blocks",
                                        "disk.sync-error",
                                        "\\u003c/script>\\u003cb>\\\\\\u00c3\\u00a9\\u0001"};
    const struct sim_run_options options = {.seed = 1};
    const struct sim_run_result result = {.verdict = SIM_PASSED};
    size_t page_bytes;
    char *page = NULL;
    FILE *in = fmemopen(trace, sizeof(trace) - 1, "r"), *out = open_memstream(&page, &page_bytes);
    sim_draw_run(in, &options, &result, out);
    fclose(in);
    fclose(out);
    for (size_t i = 0; i < BASE_COUNT_OF(parts); i++)
        if (!strstr(page, parts[i]))
            fail_msg("not on the page: %s", parts[i]);
    assert_null(strstr(page, "[1200000,1,1200000,4,0]")); /* a client's */
    free(page);
}

static void
faults_are_named(void **state)
{
    uint32_t off = 0;
    assert_int_equal(sim_faults_parse("none", &off), 0);
    assert_int_equal(off, NO_FAULTS);
    assert_int_equal(sim_faults_parse("crash,aimed", &off), 0);
    assert_int_equal(off, (1u << SIM_FAULT_COUNT) - 1 - (1u << SIM_FAULT_CRASH));
    assert_int_equal(sim_faults_parse("crash,flood", &off), -SKEIN_EINVALID);
    assert_int_equal(sim_faults_parse("cras", &off), -SKEIN_EINVALID);
}

/* Nothing breaks: nobody crashes, and one election is enough. */
static void
without_faults_nothing_happens(void **state)
{
    const struct sim_run_result result =
        RUN(NULL, .seed = 9, .seconds = SECONDS, .group_count = 1, .faults_off = NO_FAULTS);
    assert_in_range(result.crashes, 0, 2); /* the minority that is not healed */
    assert_in_range(result.elections, 1, 4);
}

static void
a_failure_is_shrunk(void **state)
{
    struct sim_run_options options = {.seed = 1, .seconds = SECONDS, .group_count = 1};
    struct sim_shrink_result shrunk;
    assert_int_equal(sim_shrink(&options, NULL, NULL, &shrunk), -SKEIN_ENOTFOUND);
#ifdef SKEIN_MUTATIONS
    mutation_select(MUTATION_READ_OWN_STATE);
    assert_int_equal(sim_shrink(&options, NULL, NULL, &shrunk), 0);
    mutation_select(MUTATION_NONE);
    assert_int_equal(shrunk.result.verdict, SIM_SAFETY);
    assert_in_range(shrunk.options.seconds, 1, SECONDS);
    assert_true(shrunk.options.faults_off != 0);
#endif
}

/* Keys are rotated, tickets are redeemed and tried again, and impostors knock, amid the faults. */
static void
members_have_keys(void **state)
{
    struct sim_run_result sum = {0};
    for (uint64_t seed = 1; seed <= 6 || (seed <= 40 && sum.tickets_refused == 0); seed++) {
        const struct sim_run_result result =
            RUN("keys=on", .seed = seed, .seconds = 20, .members = true, .client_count = 3);
        sum.rotations += result.rotations;
        sum.tickets_redeemed += result.tickets_redeemed;
        sum.tickets_refused += result.tickets_refused;
        sum.impostors_refused += result.impostors_refused;
    }
    assert_true(sum.rotations > 0 && sum.tickets_redeemed > 0);
    assert_true(sum.tickets_refused > 0 && sum.impostors_refused > 0);
}

/* Three of the former build become three of this one while clients write. */
static void
a_cluster_is_upgraded(void **state)
{
    uint64_t upgrades = 0, cas = 0;
    for (uint64_t seed = 1; seed <= 4; seed++) {
        const struct sim_run_result result =
            RUN("upgrade=on", .seed = seed, .node_count = 3, .seconds = SECONDS);
        assert_in_range(result.upgrades, 1, 3);
        upgrades += result.upgrades;
        cas += result.cas_ops;
    }
    assert_true(upgrades >= 8);
    assert_true(cas > 0);
}

struct everything_seen {
    uint64_t tasks[SIM_TASK_COUNT], midway_seeds, stale_tail_seeds;
    char features[4096];
};

static void
on_everything(void *owner, uint64_t seed, const struct sim_run_result *result)
{
    struct everything_seen *seen = owner;
    size_t at = strlen(seen->features);
    for (int task = 0; task < SIM_TASK_COUNT; task++)
        seen->tasks[task] += result->tasks[task];
    seen->midway_seeds += result->midway_elections > 0;
    seen->stale_tail_seeds += result->stale_tails > 0;
    snprintf(seen->features + at, sizeof seen->features - at, "%s,", result->features);
    if (result->verdict != SIM_PASSED)
        print_error("seed %d: %s\n", (int)seed, result->reason);
}

static bool
has_seen_everything(const struct everything_seen *seen)
{
    static const char *const features[] = {"partitions", "members", "witness", "keys", "lmdb"};
    bool all = !sim_discovery_is_built() || strstr(seen->features, "discovery");
    for (size_t i = 0; i < BASE_COUNT_OF(features); i++)
        all = all && strstr(seen->features, features[i]);
    for (int task = 0; task < SIM_TASK_SLIP; task++) /* the rest needs careless=on */
        all = all && seen->tasks[task] > 0;
    return all;
}

/* It takes seeds until all has happened, so that a change to the random draws does no harm. */
static void
the_operator_does_everything(void **state)
{
    struct everything_seen seen = {0};
    struct sim_sweep_result sum;
    struct sim_sweep_options options = {.run.everything = true,
                                        .first_seed = 1,
                                        .seed_count = 4,
                                        .job_count = 2,
                                        .on_result = on_everything,
                                        .owner = &seen};
    for (; !has_seen_everything(&seen); options.first_seed += options.seed_count) {
        assert_in_range(options.first_seed, 1, 100);
        assert_int_equal(sim_sweep(&options, &sum), 0);
        assert_int_equal(sum.failed, 0);
    }
}

static void
rare_schedules_are_common(void **state)
{
    struct everything_seen seen = {0};
    struct sim_sweep_result sum;
    struct sim_sweep_options options = {.run.client_count = 3,
                                        .first_seed = 1,
                                        .seed_count = 10,
                                        .job_count = 2,
                                        .on_result = on_everything,
                                        .owner = &seen};
    assert_int_equal(sim_sweep(&options, &sum), 0);
    assert_int_equal(sum.failed, 0);
    assert_in_range(seen.midway_seeds, 5, 10);
    assert_in_range(seen.stale_tail_seeds, 4, 10);
}

/* GnuTLS has random numbers of its own, and LMDB its own files. Neither may show. */
static void
foreign_libraries_keep_a_run_deterministic(void **state)
{
    static const char *const settings[] = {"partitions=on,upkeep=on,keys=on,lmdb=on",
                                           "partitions=on,discovery=on"};
    for (size_t i = 0; i < BASE_COUNT_OF(settings); i++)
        assert_int_equal(RUN_BRIEFLY(settings[i], 1).trace_hash,
                         RUN_BRIEFLY(settings[i], 1).trace_hash);
}

static void
earlier_moments_are_restored(void **state)
{
    for (uint64_t seed = 1, count = 0; count < 10; seed++) {
        assert_in_range(seed, 1, 20);
        count += RUN_BRIEFLY(seed % 2 ? "history=on,partitions=on" : "history=on", seed)
                     .tasks[SIM_TASK_UNDO];
    }
}

/* A hold stores no new base. If the log files since the old one were as short as usual, each fetch
 * would take longer than the one before. */
static void
a_held_history_is_fetched_from_afar(void **state)
{
    const struct sim_run_result result =
        RUN("hold=on,distant=on,round-trip-ms=400,transactions=off", .seed = 1439549017,
            .seconds = SECONDS, .group_count = 3, .client_count = 2);
    assert_true(result.tasks[SIM_TASK_UNDO] > 0);
    assert_true(result.simulated_ns < 150 * SECOND_NS);
}

static void
a_healed_cluster_passes_its_inspection(void **state)
{
    assert_true(RUN_BRIEFLY("api=on,leaks=on,upkeep=on", 1).compared_count > 0);
}

/* The emptied founders saw the survivor before it had opened its replica, took founders' node
 * assignments, and waited for a bootstrap that never came. */
static void
emptied_founders_rejoin_a_recovered_root(void **state)
{
    const char *settings = "discovery=on,upkeep=on,recover-root=on,empty-disk=off,wrong-flags=off";
    for (uint64_t seed = 1, recoveries = 0; recoveries < 4; seed++) {
        assert_in_range(seed, 1, 30);
        recoveries += RUN_BRIEFLY(settings, seed).tasks[SIM_TASK_RECOVER_ROOT];
    }
}

static void
the_operators_mistakes_replace_nothing(void **state)
{
    const char *settings = "upkeep=on,tcp=on,witness=off,discovery=off,recover-root=on,"
                           "restore-beside=on,empty-disk=off,wrong-flags=off,lone-start=off";
    for (uint64_t seed = 1, made = 0; made != 0xf; seed++) {
        assert_in_range(seed, 1, 40);
        const struct sim_run_result result = RUN_BRIEFLY(settings, seed);
        for (int i = 0; i < 4; i++)
            made |= (uint64_t)(result.tasks[SIM_TASK_RESTORE_BESIDE + i] > 0) << i;
    }
}

/* A backup from before the partitions is restored on a member, and gives way. The judges must go on
 * following the map of the running cluster, which then splits. */
static void
a_restored_rival_does_not_hide_the_map(void **state)
{
    RUN("strike=10%,memory=20,lmdb=50%", .seed = 1849813523, .everything = true);
}

/* Once partitioned, the root is idle. Asleep, it took an emptied member's old disk for alive, and
 * never admitted the new one. */
static void
a_sleeping_root_admits_an_emptied_member(void **state)
{
    for (uint64_t seed = 1; seed <= 3; seed++)
        RUN("partitions=on,upkeep=on,replicas=3,empty-disk=on,detach=off,wrong-flags=off,"
            "recover-root=off,recover-partition=off",
            .seed = seed, .seconds = 20, .client_count = 3, .quiesce = true,
            .faults_off = NO_FAULTS);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_seed_gives_the_same_trace_twice),
        cmocka_unit_test(the_trace_costs_no_event),
        cmocka_unit_test(seeds_pass_and_much_happens),
        cmocka_unit_test(distance_and_firewalls_are_no_faults),
        cmocka_unit_test(slow_disks_and_hot_keys_are_no_faults),
        cmocka_unit_test(a_cluster_is_calm_again_after_an_outage),
        cmocka_unit_test(sessions_open_on_many_distant_partitions),
        cmocka_unit_test(a_distant_rebalancing_has_time_to_finish),
        cmocka_unit_test(a_pop_outwaits_a_slow_election),
        cmocka_unit_test(all_sizes_of_a_cluster_serve),
        cmocka_unit_test(groups_are_drawn_and_sleep),
        cmocka_unit_test(members_change),
        cmocka_unit_test(members_change_in_every_group),
        cmocka_unit_test(leaders_go_where_there_is_least_to_do),
        cmocka_unit_test(a_hundred_changes_of_members),
        cmocka_unit_test(a_cluster_is_upgraded),
        cmocka_unit_test(members_have_keys),
        cmocka_unit_test(the_operator_does_everything),
        cmocka_unit_test(rare_schedules_are_common),
        cmocka_unit_test(foreign_libraries_keep_a_run_deterministic),
        cmocka_unit_test(emptied_founders_rejoin_a_recovered_root),
        cmocka_unit_test(the_operators_mistakes_replace_nothing),
        cmocka_unit_test(a_restored_rival_does_not_hide_the_map),
        cmocka_unit_test(a_sleeping_root_admits_an_emptied_member),
        cmocka_unit_test(known_bugs_are_seen),
        cmocka_unit_test(a_crowd_of_clients),
        cmocka_unit_test(a_healed_cluster_passes_its_inspection),
        cmocka_unit_test(earlier_moments_are_restored),
        cmocka_unit_test(a_held_history_is_fetched_from_afar),
        cmocka_unit_test(a_run_is_drawn),
        cmocka_unit_test(every_line_is_drawn),
        cmocka_unit_test(faults_are_named),
        cmocka_unit_test(without_faults_nothing_happens),
        cmocka_unit_test(a_failure_is_shrunk),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
