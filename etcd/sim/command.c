/* SPDX-License-Identifier: Apache-2.0 */
/* `skein-etcd sim`. Each seed has a process of its own, so a failed assertion ends only that. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <sysexits.h>
#include <unistd.h>

#include "etcd/sim/sim.h"
#include "skein/config.h"

struct settings {
    uint64_t seed, seed_count;
    const char *faults;
    bool traces;
};

#define FIELD(member) SKEIN_OPTION_FIELD(struct settings, member)

static const struct skein_option rows[] = {
    {"seed", "N", "1", "The first seed.", skein_option_number, FIELD(seed), 0, INT64_MAX},
    {"seeds", "N", "1", "How many seeds to run.", skein_option_number, FIELD(seed_count), 1,
     INT64_MAX},
    {"faults", "LIST", NULL, "Changes to the faults, such as crash=40,rot=off,faults-ms=30000.",
     skein_option_text, FIELD(faults)},
    {"trace", NULL, NULL, "Print every event and log line.", skein_option_switch, FIELD(traces)},
};

static int
run_seed(const struct settings *settings, uint64_t seed, struct record *record)
{
    struct skein_sim_options options = etcd_sim_options(seed);
    struct skein_sim_result result;
    struct model_text why = {0};
    size_t done_count = 0;
    options.trace = settings->traces ? stdout : NULL;
    if ((settings->faults && skein_sim_set(&options, settings->faults, result.why) < 0) ||
        etcd_sim_run(&options, record, &result) < 0) {
        fprintf(stderr, "skein-etcd sim: --faults: %s\n", result.why);
        return EX_USAGE;
    }
    if (result.verdict != SKEIN_SIM_PASSED || !record_check(record, &why)) {
        printf("seed %" PRIu64 ": FAILED: %s%s\n", seed, result.why, why.text);
        return 1;
    }
    for (size_t i = 0; i < record->request_count; i++)
        done_count += record->requests[i].outcome == OUTCOME_DONE;
    printf("seed %" PRIu64 ": passed; %" PRIu64 " faults, %zu of %zu requests answered, %" PRId64
           " revisions, trace %016" PRIx64 "\n",
           seed, result.faults, done_count, record->request_count, record->last_revision,
           result.trace_hash);
    return 0;
}

/* Returns the exit status. The child gets a copy of @record, which stays zeroed here. */
static int
run_apart(const struct settings *settings, uint64_t seed, struct record *record)
{
    int status = 0;
    fflush(stdout);
    pid_t child = record ? fork() : -1;
    if (child == 0) {
        status = run_seed(settings, seed, record);
        fflush(stdout);
        _exit(status); /* a leak check would find what the crashed nodes held */
    }
    if (child < 0 || waitpid(child, &status, 0) < 0) {
        perror("skein-etcd sim");
        return EX_OSERR;
    }
    if (WIFEXITED(status))
        return WEXITSTATUS(status);
    printf("seed %" PRIu64 ": FAILED: %s\n", seed, strsignal(WTERMSIG(status)));
    return 1;
}

static int
run_all(const struct settings *settings)
{
    struct record *record = calloc(1, sizeof(*record));
    uint64_t passed_count = 0;
    for (uint64_t seed = settings->seed; seed - settings->seed < settings->seed_count; seed++) {
        int status = run_apart(settings, seed, record);
        if (status == EX_USAGE || status == EX_OSERR) {
            free(record);
            return status;
        }
        passed_count += status == 0;
        if (status != 0)
            printf("  replay: skein-etcd sim --seed %" PRIu64 " --trace%s%s\n", seed,
                   settings->faults ? " --faults " : "", settings->faults ? settings->faults : "");
    }
    free(record);
    printf("%" PRIu64 " of %" PRIu64 " seeds passed\n", passed_count, settings->seed_count);
    return passed_count < settings->seed_count;
}

int
etcd_sim_main(int argc, char **argv)
{
    static const struct skein_config_schema schema = {.options = rows,
                                                      .option_count =
                                                          sizeof(rows) / sizeof(rows[0]),
                                                      .settings_bytes = sizeof(struct settings)};
    struct settings settings = {0};
    if (argc > 0 && (strcmp(argv[0], "--help") == 0 || strcmp(argv[0], "-h") == 0)) {
        printf("usage: skein-etcd sim [OPTION...]\nRun a cluster under simulated faults, and check "
               "its answers against a model.\n\n");
        skein_config_print_help(&schema, stdout);
        return 0;
    }
    struct skein_config *config = skein_config_open(&schema);
    int status = EX_USAGE;
    if (skein_config_load(config, argc, argv, &settings, NULL) < 0)
        fprintf(stderr, "skein-etcd sim: %s\n", skein_config_problem(config, 0));
    else
        status = run_all(&settings);
    skein_config_close(config);
    return status;
}
