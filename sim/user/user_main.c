/* SPDX-License-Identifier: Apache-2.0 */
/* The command line of a user's simulation. Each seed has a process of its own, so that a failed
 * assertion ends only that seed. */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sysexits.h>

#include "base/options.h"
#include "sim/hunt/hunt.h"
#include "sim/runner/shrinker.h"
#include "sim/user/user.h"

#define SECONDS_MAX 10000000
#define SHRINK_STEP_MS 100u
#define SHRUNK_TEXT_BYTES 512u
/* How often a passing seed is repeated to check determinism, and how much processor time one turn
 * of a machine may take. */
#define REPEAT_EVERY 16u
#define TURN_SECONDS_MAX 10u

static const char help[] =
    "  --seed N         The first seed (default 1; in a hunt, a fresh one).\n"
    "  --seeds N        How many seeds to run (default 1).\n"
    "  --set LIST       Changes to the faults, such as crash=40,rot=off,faults-ms=30000.\n"
    "  --faults LIST    The same as --set.\n"
    "  --aim            Aim faults at marks, arm the fault points of Skein's own code, and make\n"
    "                   skein_should_yield true now and then.\n"
    "  --story          Print the application's requests, commands, replies and log lines.\n"
    "  --key KEY        Print only the part of that story that is about KEY.\n"
    "  --trace          Print every event and log line.\n"
    "  --html FILE      Draw the run of one seed as a page for a browser.\n"
    "  --shrink         Search for a smaller failure of the seed, with fewer and shorter faults.\n"
    "  --hunt SECONDS   Run fresh seeds for this long, and favour the settings that reach new\n"
    "                   pairs of marks and faults.\n"
    "  --cpu-seconds N  Hunt until the seeds have used this much processor time.\n"
    "  --jobs N         Seeds at a time (default 1; in a hunt, one per processor).\n"
    "  --first          Stop at the first seed that fails.\n";

struct flags {
    uint64_t seed, seed_count, seconds, cpu_seconds, job_count;
    const char *set, *html, *key;
    bool has_seed, aims, traces, tells, shrinks, stops, helps;
};

/* ---- flags ---- */

struct flag {
    const char *name;
    bool *is_given;
    uint64_t *number, min, max;
    const char **text;
};

static bool
take_value(const struct flag *flag, const char *value, char out_why[SKEIN_WHY_BYTES_MAX])
{
    char *end = NULL;
    if (flag->text) {
        *flag->text = value;
        return true;
    }
    errno = 0;
    if (*value >= '0' && *value <= '9')
        *flag->number = strtoull(value, &end, 10);
    snprintf(out_why, SKEIN_WHY_BYTES_MAX, "%s %.64s: give a number from %" PRIu64 " to %" PRIu64,
             flag->name, value, flag->min, flag->max);
    return end && !*end && errno == 0 && *flag->number >= flag->min && *flag->number <= flag->max;
}

static bool
parse(int argc, char **argv, struct flags *out, char out_why[SKEIN_WHY_BYTES_MAX])
{
    const struct flag rows[] = {{"--seed", &out->has_seed, &out->seed, 0, INT64_MAX},
                                {"--seeds", NULL, &out->seed_count, 1, INT64_MAX},
                                {"--hunt", NULL, &out->seconds, 1, SECONDS_MAX},
                                {"--cpu-seconds", NULL, &out->cpu_seconds, 1, SECONDS_MAX},
                                {"--jobs", NULL, &out->job_count, 0, SIM_JOBS_MAX},
                                {"--set", .text = &out->set},
                                {"--faults", .text = &out->set},
                                {"--html", .text = &out->html},
                                {"--story", &out->tells},
                                {"--key", &out->tells, .text = &out->key},
                                {"--aim", &out->aims},
                                {"--trace", &out->traces},
                                {"--shrink", &out->shrinks},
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
            snprintf(out_why, SKEIN_WHY_BYTES_MAX, "%.64s: no such option; see --help", argv[i]);
            return false;
        }
        if (flag->is_given)
            *flag->is_given = true;
        if (!has_value)
            continue;
        if (!argv[i][bytes] && i + 1 == argc) {
            snprintf(out_why, SKEIN_WHY_BYTES_MAX, "%s needs a value", flag->name);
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
           char out_why[SKEIN_WHY_BYTES_MAX])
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
    else if (flags->shrinks && (hunts || flags->seed_count || !flags->has_seed))
        why = "--shrink applies to a single run; give --seed, and neither --seeds nor a hunt";
    else if (flags->html && (hunts || flags->seed_count || flags->shrinks))
        why = "--html draws a single run; leave out --seeds, --shrink and a hunt";
    else if (flags->tells && (hunts || flags->seed_count || flags->shrinks || flags->html))
        why = "--story and --key tell a single run; leave out --seeds, --shrink, --html and a hunt";
    else if (flags->key && !flags->key[0])
        why = "--key: give a text that the requests or commands contain";
    else if (!hunts && flags->job_count && (!flags->seed_count || flags->traces))
        why = "--jobs is for many seeds without --trace; add --seeds N or --hunt SECONDS";
    if (why)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "%s", why);
    return !why;
}

/* ---- seeds ---- */

static const struct sim_checks checks = {
    .repeat_every = REPEAT_EVERY, .turn_seconds_max = TURN_SECONDS_MAX, .finds_leaks = true};

struct seed {
    uint64_t number;
    bool aims, traces;
    /* The changes that shrinking has made, which apply after --set. */
    uint64_t faults_ms;
    uint32_t faults_off; /* a bit for each setting, numbered as in user_setting_name */

    struct skein_sim_options options; /* the options that the seed ran with */
    struct skein_sim_result result;
};

struct command {
    const struct skein_sim_program *program;
    const struct flags *flags;
    uint64_t begun_count, passed_count, failed_count;
    int status;
    struct seed smallest; /* while shrinking, the smallest failure with the same status */
    FILE *trace;          /* for --html */
};

/* Writes the settings that shrinking has changed into @out, with a comma before each. */
static void
list_shrunk(const struct seed *seed, char out[SHRUNK_TEXT_BYTES])
{
    size_t at = 0;
    out[0] = '\0';
    if (seed->faults_ms)
        at = (size_t)snprintf(out, SHRUNK_TEXT_BYTES, ",faults-ms=%" PRIu64, seed->faults_ms);
    for (uint32_t i = 0; i < USER_SETTING_COUNT; i++)
        if (seed->faults_off >> i & 1)
            at +=
                (size_t)snprintf(out + at, SHRUNK_TEXT_BYTES - at, ",%s=off", user_setting_name(i));
}

/* Returns the verdict, or EX_USAGE. */
static int
run_seed(void *owner, void *data)
{
    const struct command *command = owner;
    const struct skein_sim_program *program = command->program;
    struct seed *seed = data;
    struct skein_sim_options *options = &seed->options;
    char shrunk[SHRUNK_TEXT_BYTES];
    *options = program->options;
    options->seed = seed->number;
    if (program->prepare)
        program->prepare(options);
    if (seed->traces) {
        options->trace = stdout;
        setvbuf(stdout, NULL, _IOLBF, 0); /* a failed assertion must not cost the last lines */
    }
    if (command->trace)
        options->trace = command->trace;
    user_marks_watch_library(seed->aims);
    list_shrunk(seed, shrunk);
    seed->result = (struct skein_sim_result){0};
    if (skein_sim_set(options, command->flags->set, seed->result.why) < 0 ||
        (shrunk[0] && skein_sim_set(options, shrunk + 1, seed->result.why) < 0) ||
        (program->run ? program->run : skein_sim_run)(options, &seed->result) < 0)
        return EX_USAGE;
    return (int)seed->result.verdict;
}

static void
print_replay(const struct command *command, const struct seed *seed)
{
    const char *set = command->flags->set;
    char shrunk[SHRUNK_TEXT_BYTES];
    list_shrunk(seed, shrunk);
    printf("  replay: %s --seed %" PRIu64 " --trace%s", command->program->command, seed->number,
           seed->aims ? " --aim" : "");
    if (set[0])
        printf(" --set %s%s", set, shrunk);
    else if (shrunk[0])
        printf(" --set %s", shrunk + 1);
    printf("\n");
}

static void
print_end(const struct command *command, const struct sim_job *job)
{
    const struct seed *seed = job->data;
    const char *why = job->crash[0] ? job->crash : seed->result.why;
    if (job->status == EX_USAGE) {
        fprintf(stderr, "%s: %s\n", command->program->command, why);
    } else if (job->status != 0) {
        printf("seed %" PRIu64 ": FAILED: %s\n", seed->number, why);
        print_replay(command, seed);
    } else {
        printf("seed %" PRIu64 ": passed; %" PRIu64 " faults, %s%strace %016" PRIx64 "\n",
               seed->number, seed->result.faults, why, why[0] ? ", " : "", seed->result.trace_hash);
    }
    sim_job_print_notes(job);
}

static bool
next_seed(void *owner, struct sim_job *job)
{
    struct command *command = owner;
    const struct flags *flags = command->flags;
    struct seed *seed = job->data;
    *seed = (struct seed){flags->seed + command->begun_count, flags->aims, flags->traces};
    if (flags->seed_count)
        job->cpu_seconds_max = SIM_JOB_CPU_SECONDS;
    return command->begun_count++ < (flags->seed_count ? flags->seed_count : 1);
}

static bool
on_end(void *owner, const struct sim_job *job)
{
    struct command *command = owner;
    print_end(command, job);
    if (job->status == 0) {
        command->passed_count++;
        return true;
    }
    command->failed_count++;
    command->status = job->status;
    return job->status != EX_USAGE && !command->flags->stops;
}

/* Runs the range of seeds that the flags name. Like shrink and hunt, it returns 0, the status of a
 * seed that has failed, or -errno. */
static int
sweep(const struct skein_sim_program *program, const struct flags *flags)
{
    struct command command = {program, flags};
    const struct sim_runner runner = {.owner = &command,
                                      .data_bytes = sizeof(struct seed),
                                      .run = run_seed,
                                      .always_tells = flags->seed_count <= 1,
                                      .job_count =
                                          flags->job_count ? (uint32_t)flags->job_count : 1,
                                      .next = next_seed,
                                      .on_end = on_end,
                                      .checks = checks};
    int rc = sim_runner_many(&runner);
    if (rc == 0 && command.status != EX_USAGE)
        printf("%" PRIu64 " of %" PRIu64 " seeds passed\n", command.passed_count,
               command.passed_count + command.failed_count);
    return rc < 0 ? rc : command.status;
}

static int
run_alone(struct command *command, struct sim_job *job)
{
    const struct sim_runner runner = {command, sizeof(struct seed), run_seed,
                                      .always_tells = !command->flags->shrinks, .checks = checks};
    return sim_runner_one(&runner, job);
}

/* Drawing ignores --trace, so that --html can be added to any command that replays a failure. */
static int
draw(const struct skein_sim_program *program, const struct flags *flags)
{
    struct seed seed = {flags->seed, flags->aims};
    struct sim_job job = {&seed};
    struct command command = {program, flags};
    FILE *page = fopen(flags->html, "we");
    int rc = EX_USAGE;
    if (page && (command.trace = tmpfile())) {
        setvbuf(command.trace, NULL, _IOLBF, 0); /* the child may crash */
        rc = run_alone(&command, &job);
    }
    if (rc == 0)
        print_end(&command, &job);
    if (rc == 0 && job.status != EX_USAGE) {
        const char *why = job.crash[0] ? job.crash : seed.result.why;
        rewind(command.trace);
        user_draw(command.trace, user_session.setup, &seed.options, &seed.result,
                  job.status == 0 ? "passed" : why, page);
    }
    if (rc == EX_USAGE || fflush(page) != 0 || ferror(page)) {
        fprintf(stderr, "%s: --html %s: %s\n", program->command, flags->html, strerror(errno));
        rc = EX_USAGE;
    }
    if (command.trace)
        fclose(command.trace);
    if (page)
        fclose(page);
    return rc != 0 ? rc : job.status;
}

/* Like drawing, telling the story ignores --trace. */
static int
tell(const struct skein_sim_program *program, const struct flags *flags)
{
    struct seed seed = {flags->seed, flags->aims};
    struct sim_job job = {&seed};
    struct command command = {program, flags};
    FILE *story = tmpfile();
    if (!story) {
        fprintf(stderr, "%s: --story needs a temporary file: %s\n", program->command,
                strerror(errno));
        return EX_USAGE;
    }
    setvbuf(story, NULL, _IOLBF, 0); /* the child may crash */
    user_session.story = story;
    user_session.key = flags->key;
    int rc = run_alone(&command, &job);
    if (rc == 0 && job.status != EX_USAGE)
        user_story_print(story, flags->key);
    job.tail.has_application = false; /* it has just been printed */
    if (rc == 0)
        print_end(&command, &job);
    fclose(story);
    return rc != 0 ? rc : job.status;
}

/* ---- shrinking ---- */

enum size { LENGTH, AIM, FIRST_FAULT, SIZE_COUNT = FIRST_FAULT + USER_SETTING_COUNT };

static struct sim_size
size_of(void *owner, uint32_t which)
{
    const struct seed *seed = &((struct command *)owner)->smallest;
    uint64_t faults_ns = seed->options.faults_ns ? seed->options.faults_ns : USER_FAULTS_NS;
    if (which == LENGTH)
        return (struct sim_size){1, faults_ns / MS_NS / SHRINK_STEP_MS};
    if (which == AIM)
        return (struct sim_size){0, seed->aims};
    return (struct sim_size){0, user_setting_is_on(&seed->options, which - FIRST_FAULT)};
}

static int
try_size(void *owner, uint32_t which, uint64_t value)
{
    struct command *command = owner;
    struct seed seed = command->smallest;
    struct sim_job job = {&seed, SIM_JOB_CPU_SECONDS};
    if (which == LENGTH)
        seed.faults_ms = value * SHRINK_STEP_MS;
    else if (which == AIM)
        seed.aims = false;
    else
        seed.faults_off |= 1u << (which - FIRST_FAULT);
    int rc = run_alone(command, &job);
    if (rc < 0 || job.status != command->status)
        return rc;
    command->smallest = seed;
    print_end(command, &job);
    return 1;
}

/* Shrinking ignores --trace, so that --shrink can be added to any command that replays a
 * failure. */
static int
shrink(const struct skein_sim_program *program, const struct flags *flags)
{
    struct command command = {program, flags, .smallest = {flags->seed, flags->aims}};
    struct sim_job job = {&command.smallest, SIM_JOB_CPU_SECONDS};
    int rc = run_alone(&command, &job);
    if (rc < 0)
        return rc;
    print_end(&command, &job);
    command.status = job.status;
    if (job.status == 0 || job.status == EX_USAGE)
        return job.status;
    rc = sim_shrinker_run(&(struct sim_shrinker){&command, SIZE_COUNT, size_of, try_size});
    if (rc < 0)
        return rc;
    printf("the smallest of %d runs:\n", rc + 1);
    print_replay(&command, &command.smallest);
    return command.status;
}

/* ---- the hunt ---- */

static int
run_trial(const void *program, int argc, char **argv, char out_why[SIM_HUNT_WHY_BYTES])
{
    struct flags flags;
    if (!parse(argc, argv, &flags, out_why))
        return EX_USAGE;
    struct seed seed = {flags.seed, flags.aims};
    int status = run_seed(&(struct command){program, &flags}, &seed);
    snprintf(out_why, SIM_HUNT_WHY_BYTES, "%s", seed.result.why);
    return status;
}

/* Lists the settings from which a hunt chooses, each of which makes one kind of fault more
 * frequent. Only the kinds in @faults are listed, because the program need not survive the
 * others. */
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

static void
declare_mark(void *marks, const char *name)
{
    (void)sim_mark_declare(marks, name);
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
        declare_mark(marks, name);
    sim_images_list_marks(declare_mark, marks);
    const struct sim_hunt_options options = {.command = program->command,
                                             .kinds = &kind,
                                             .kind_count = 1,
                                             .last_words = words,
                                             .replays_with_trace = true,
                                             .seconds = flags->seconds,
                                             .cpu_seconds = flags->cpu_seconds,
                                             .first_seed = flags->has_seed ? flags->seed : 0,
                                             .job_count = (uint32_t)flags->job_count,
                                             .stops_at_failure = flags->stops,
                                             .run = run_trial,
                                             .owner = program,
                                             .marks = marks,
                                             .checks = checks};
    int rc = sim_hunt(&options);
    mem_free(marks);
    return rc;
}

static bool
load_setup(const struct skein_sim_setup *setup, struct skein_sim_options *options,
           char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct skein_sim_setup expanded;
    uint32_t node_count = options->node_count;
    bool is_loaded = user_setup_expand(setup, node_count, &expanded, out_why) &&
                     user_setup_check(&expanded, options, out_why);
    if (setup->cluster) /* each run adds the other machines again */
        options->node_count = node_count;
    return is_loaded;
}

int
skein_sim_main(const struct skein_sim_program *program, int argc, char **argv)
{
    OPTIONS_REQUIRE(sim_program, program);
    return skein_sim_main_with(program, NULL, argc, argv);
}

int
skein_sim_main_with(const struct skein_sim_program *program, const struct skein_sim_setup *setup,
                    int argc, char **argv)
{
    OPTIONS_REQUIRE(sim_program, program);
    struct skein_sim_program named = *program;
    char why[SKEIN_WHY_BYTES_MAX];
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
    /* Load the programs and install the hooks before forking, so that the processes of all seeds
     * inherit them. */
    if (setup && !load_setup(setup, &named.options, why)) {
        fprintf(stderr, "%s: %s\n", named.command, why);
        return EX_USAGE;
    }
    sim_hooks_install();
    sim_calls_share();
    bool hunts = flags.seconds || flags.cpu_seconds;
    user_session = (struct user_session){
        setup, hunts || flags.shrinks || flags.tells || flags.seed_count > 1, .logs = true};
    int rc;
    if (hunts)
        rc = hunt(&named, &flags);
    else if (flags.shrinks)
        rc = shrink(&named, &flags);
    else if (flags.tells)
        rc = tell(&named, &flags);
    else if (flags.html)
        rc = draw(&named, &flags);
    else
        rc = sweep(&named, &flags);
    user_session = (struct user_session){0};
    if (rc >= 0)
        return rc == EX_USAGE ? rc : rc != 0;
    fprintf(stderr, "%s: no process could be started: %s\n", named.command, strerror(-rc));
    return EX_OSERR;
}
