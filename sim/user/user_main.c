/* SPDX-License-Identifier: Apache-2.0 */
/* The command line of a user's simulation. Each seed has a process of its own, so that a failed
 * assertion ends only that. */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <sysexits.h>
#include <unistd.h>

#include "sim/hunt/hunt.h"
#include "sim/user/user.h"

#define SECONDS_MAX 10000000

static const char help[] =
    "  --seed N         The first seed (default 1; in a hunt, a fresh one).\n"
    "  --seeds N        How many seeds to run (default 1).\n"
    "  --set LIST       Changes to the faults, such as crash=40,rot=off,faults-ms=30000.\n"
    "  --faults LIST    The same as --set.\n"
    "  --aim            Aim faults at marks, and arm the fault points of Skein's own code.\n"
    "  --trace          Print every event and log line.\n"
    "  --hunt SECONDS   Run fresh seeds for so long, and favour the settings that reach new\n"
    "                   pairs of marks and faults.\n"
    "  --cpu-seconds N  Hunt until the seeds have used so much processor time.\n"
    "  --jobs N         The parallel processes of a hunt (default: one per processor).\n"
    "  --first          Stop at the first seed that fails.\n";

struct flags {
    uint64_t seed, seed_count, seconds, cpu_seconds, job_count;
    const char *set;
    bool has_seed, aims, traces, stops, helps;
};

/* ---- flags ---- */

struct flag {
    const char *name;
    bool *is_given;
    uint64_t *number, min, max;
    const char **text;
};

static bool
take_value(const struct flag *flag, const char *value, char out_why[SKEIN_SIM_WHY_BYTES])
{
    char *end = NULL;
    if (flag->text) {
        *flag->text = value;
        return true;
    }
    errno = 0;
    if (*value >= '0' && *value <= '9')
        *flag->number = strtoull(value, &end, 10);
    snprintf(out_why, SKEIN_SIM_WHY_BYTES, "%s %.64s: give a number from %" PRIu64 " to %" PRIu64,
             flag->name, value, flag->min, flag->max);
    return end && !*end && errno == 0 && *flag->number >= flag->min && *flag->number <= flag->max;
}

static bool
parse(int argc, char **argv, struct flags *out, char out_why[SKEIN_SIM_WHY_BYTES])
{
    const struct flag rows[] = {{"--seed", &out->has_seed, &out->seed, 0, INT64_MAX},
                                {"--seeds", NULL, &out->seed_count, 1, INT64_MAX},
                                {"--hunt", NULL, &out->seconds, 1, SECONDS_MAX},
                                {"--cpu-seconds", NULL, &out->cpu_seconds, 1, SECONDS_MAX},
                                {"--jobs", NULL, &out->job_count, 0, SIM_HUNT_JOBS_MAX},
                                {"--set", .text = &out->set},
                                {"--faults", .text = &out->set},
                                {"--aim", &out->aims},
                                {"--trace", &out->traces},
                                {"--first", &out->stops},
                                {"--help", &out->helps},
                                {"-h", &out->helps}};
    *out = (struct flags){.seed = 1, .set = ""};
    for (int i = 0; i < argc; i++) {
        size_t bytes = strcspn(argv[i], "=");
        const struct flag *flag = rows, *end = rows + BASE_COUNT_OF(rows);
        while (flag < end && (strlen(flag->name) != bytes || memcmp(flag->name, argv[i], bytes)))
            flag++;
        bool has_value = flag < end && (flag->number || flag->text);
        if (flag == end || (argv[i][bytes] && !has_value)) {
            snprintf(out_why, SKEIN_SIM_WHY_BYTES, "%.64s: no such option; see --help", argv[i]);
            return false;
        }
        if (flag->is_given)
            *flag->is_given = true;
        if (!has_value)
            continue;
        if (!argv[i][bytes] && i + 1 == argc) {
            snprintf(out_why, SKEIN_SIM_WHY_BYTES, "%s needs a value", flag->name);
            return false;
        }
        const char *value = argv[i][bytes] ? argv[i] + bytes + 1 : argv[++i];
        if (!take_value(flag, value, out_why))
            return false;
    }
    return true;
}

static bool
are_usable(const struct skein_sim_program *program, const struct flags *flags,
           char out_why[SKEIN_SIM_WHY_BYTES])
{
    struct skein_sim_options options = program->options;
    bool hunts = flags->seconds || flags->cpu_seconds;
    const char *why = NULL;
    if (skein_sim_set(&options, flags->set, out_why) < 0)
        return false;
    if (hunts && (flags->seed_count || flags->traces))
        why = "a hunt takes neither --seeds nor --trace; leave them out";
    else if (hunts &&
             (strlen(flags->set) > SIM_HUNT_WORDS_BYTES_MAX / 2 || strchr(flags->set, ' ')))
        why = "--set: a hunt takes at most 128 bytes, without spaces";
    else if (!hunts && flags->job_count)
        why = "--jobs is for a hunt; add --hunt SECONDS";
    if (why)
        snprintf(out_why, SKEIN_SIM_WHY_BYTES, "%s", why);
    return !why;
}

/* ---- seeds ---- */

/* Returns the exit status. */
static int
run_seed(const struct skein_sim_program *program, const struct flags *flags, uint64_t seed,
         struct skein_sim_result *out_result)
{
    struct skein_sim_options options = program->options;
    options.seed = seed;
    if (program->prepare)
        program->prepare(&options);
    if (flags->traces)
        options.trace = stdout;
    user_marks_watch_library(flags->aims);
    *out_result = (struct skein_sim_result){0};
    if (skein_sim_set(&options, flags->set, out_result->why) < 0 ||
        (program->run ? program->run : skein_sim_run)(&options, out_result) < 0)
        return EX_USAGE;
    return out_result->verdict != SKEIN_SIM_PASSED;
}

static _Noreturn void
run_and_print(const struct skein_sim_program *program, const struct flags *flags, uint64_t seed)
{
    struct skein_sim_result result;
    int status = run_seed(program, flags, seed, &result);
    if (status == EX_USAGE)
        fprintf(stderr, "%s: %s\n", program->command, result.why);
    else if (status != 0)
        printf("seed %" PRIu64 ": FAILED: %s\n", seed, result.why);
    else
        printf("seed %" PRIu64 ": passed; %" PRIu64 " faults, %s%strace %016" PRIx64 "\n", seed,
               result.faults, result.why, result.why[0] ? ", " : "", result.trace_hash);
    fflush(NULL);
    _exit(status); /* a leak check would find what the crashed nodes held */
}

static int
run_apart(const struct skein_sim_program *program, const struct flags *flags, uint64_t seed)
{
    int status = 0;
    fflush(NULL);
    pid_t child = fork();
    if (child == 0)
        run_and_print(program, flags, seed);
    if (child < 0 || waitpid(child, &status, 0) < 0) {
        perror(program->command);
        return EX_OSERR;
    }
    if (WIFEXITED(status))
        return WEXITSTATUS(status);
    printf("seed %" PRIu64 ": FAILED: %s\n", seed, strsignal(WTERMSIG(status)));
    return 1;
}

static int
run_all(const struct skein_sim_program *program, const struct flags *flags)
{
    uint64_t count = flags->seed_count ? flags->seed_count : 1, done_count = 0, failed_count = 0;
    for (; done_count < count && !(flags->stops && failed_count); done_count++) {
        uint64_t seed = flags->seed + done_count;
        int status = run_apart(program, flags, seed);
        if (status == EX_USAGE || status == EX_OSERR)
            return status;
        failed_count += status != 0;
        if (status != 0)
            printf("  replay: %s --seed %" PRIu64 " --trace%s%s%s\n", program->command, seed,
                   flags->aims ? " --aim" : "", flags->set[0] ? " --set " : "", flags->set);
    }
    printf("%" PRIu64 " of %" PRIu64 " seeds passed\n", done_count - failed_count, done_count);
    return failed_count > 0;
}

/* ---- the hunt ---- */

static int
run_trial(const void *program, int argc, char **argv, char out_why[SIM_HUNT_WHY_BYTES])
{
    struct skein_sim_result result;
    struct flags flags;
    if (!parse(argc, argv, &flags, out_why))
        return EX_USAGE;
    int status = run_seed(program, &flags, flags.seed, &result);
    snprintf(out_why, SIM_HUNT_WHY_BYTES, "%s", result.why);
    return status;
}

/* A hunt changes how often faults happen, but adds no kind that the program need not survive. */
static void
list_weights(uint32_t faults, char *out, size_t capacity)
{
    size_t at = 0;
    out[0] = '\0';
    for (uint32_t kind = 0; kind < SKEIN_SIM_FAULT_KINDS; kind++)
        if (faults >> kind & 1)
            at += (size_t)snprintf(out + at, capacity - at, "%s%s=80", at ? "|" : "",
                                   user_fault_name(kind));
}

static int
hunt(const struct skein_sim_program *program, const struct flags *flags)
{
    char weights[SKEIN_SIM_FAULT_KINDS * 16], words[SIM_HUNT_WORDS_BYTES_MAX];
    list_weights(program->options.faults, weights, sizeof(weights));
    snprintf(words, sizeof(words), "%s %s", flags->aims ? "--aim" : "", flags->set);
    const char *const knobs[] = {"--aim", weights, weights,
                                 "fault-gap-ms=200|fault-gap-ms=600|fault-gap-ms=4000", NULL};
    const struct sim_kind kind = {"all", 1, 1000, "", knobs};
    struct sim_mark_table *marks = mem_zalloc(sizeof(*marks));
    for (const char *name = program->names; name != program->names_end; name += strlen(name) + 1)
        (void)sim_mark_declare(marks, name);
    const struct sim_hunt_options options = {.command = program->command,
                                             .kinds = &kind,
                                             .kind_count = 1,
                                             .last_words = words,
                                             .seconds = flags->seconds,
                                             .cpu_seconds = flags->cpu_seconds,
                                             .first_seed = flags->has_seed ? flags->seed : 0,
                                             .job_count = (uint32_t)flags->job_count,
                                             .stops_at_failure = flags->stops,
                                             .run = run_trial,
                                             .owner = program,
                                             .marks = marks};
    int rc = sim_hunt(&options);
    mem_free(marks);
    if (rc < 0)
        fprintf(stderr, "%s: no process could be started: %s\n", program->command, strerror(-rc));
    if (rc < 0)
        return EX_OSERR;
    return rc == EX_USAGE ? rc : rc != 0;
}

int
skein_sim_main(const struct skein_sim_program *program, int argc, char **argv)
{
    struct skein_sim_program named = *program;
    char why[SKEIN_SIM_WHY_BYTES];
    struct flags flags;
    if (!named.command)
        named.command = argc > 0 ? argv[0] : "simulate";
    if (!parse(argc - 1, argv + 1, &flags, why) || !are_usable(&named, &flags, why)) {
        fprintf(stderr, "%s: %s\n", named.command, why);
        return EX_USAGE;
    }
    if (flags.helps) {
        printf("usage: %s [OPTION...]\nRun a cluster under simulated faults, and check its "
               "answers.\n\n%s",
               named.command, help);
        return 0;
    }
    return flags.seconds || flags.cpu_seconds ? hunt(&named, &flags) : run_all(&named, &flags);
}
