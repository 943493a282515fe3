/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/support/scenario.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/units.h"
#include "skein/shard.h"

#define SCENARIO_COUNT_MAX 4096
#define REPORTED_LOG_BYTES 1024

struct scenario scenario;

static struct entry {
    const char *file;
    const char *name;
    void (*run)(void);
} entries[SCENARIO_COUNT_MAX];
static size_t entry_count;

/* Each line ends with a NUL. */
static char log_lines[16 << 20];
static size_t log_bytes;

void
scenario_add(const char *file, const char *name, void (*run)(void))
{
    EXPECT(entry_count < SCENARIO_COUNT_MAX);
    entries[entry_count++] = (struct entry){file + strspn(file, "./"), name, run};
}

/* A failure on the real kernel cannot be replayed, so its report must be enough. */
static void
print_end_of_log(void)
{
    for (size_t at = 0; at < log_bytes; at += strlen(log_lines + at) + 1)
        if (log_bytes - at <= REPORTED_LOG_BYTES)
            fputs(log_lines + at, stdout);
}

void
scenario_fail(const char *file, int line, const char *format, ...)
{
    va_list arguments;
    if (!scenario.shows_log)
        print_end_of_log();
    printf("%s:%d: check failed: ", file, line);
    va_start(arguments, format);
    vprintf(format, arguments);
    va_end(arguments);
    if (scenario.detail && scenario.detail[0])
        printf(" (%s)", scenario.detail);
    printf("\n");
    _Exit(1);
}

void
scenario_expect_in(const char *file, int line, const char *what, int64_t value, int64_t least,
                   int64_t most)
{
    if (value < least || value > most)
        scenario_fail(file, line, "%s is %" PRId64 ", not %" PRId64 " to %" PRId64, what, value,
                      least, most);
}

void
scenario_expect_text(const char *file, int line, const char *text, const char *part, bool is_there)
{
    if ((strstr(text, part) != NULL) != is_there)
        scenario_fail(file, line, "\"%s\" %s \"%s\"", text, is_there ? "lacks" : "contains", part);
}

void
scenario_log(void *owner, const char *line, uint64_t bytes)
{
    if (scenario.shows_log)
        fwrite(line, 1, bytes, stdout);
    EXPECT(bytes < sizeof log_lines - log_bytes);
    memcpy(log_lines + log_bytes, line, bytes);
    log_bytes += bytes;
    log_lines[log_bytes++] = '\0';
}

uint32_t
logged_count(const char *text)
{
    uint32_t count = 0;
    for (size_t at = 0; at < log_bytes; at += strlen(log_lines + at) + 1)
        count += strstr(log_lines + at, text) != NULL;
    return count;
}

void
forget_log(void)
{
    log_bytes = 0;
}

void
sleep_ns(uint64_t ns)
{
    (void)!skein_sleep(skein_deadline_in(ns));
}

void
sleep_ms(uint64_t ms)
{
    sleep_ns(ms * MS_NS);
}

uint64_t
clock_ms(void)
{
    return skein_now_ns() / MS_NS;
}

uint64_t
in_ms(uint64_t ms)
{
    return skein_deadline_in(ms * MS_NS);
}

uint64_t
ms_since(uint64_t begun_ns)
{
    return (skein_now_ns() - begun_ns) / MS_NS;
}

static _Noreturn void
run_and_exit(const struct entry *entry, uint64_t seed)
{
    scenario.seed = seed;
    prng_init(&scenario.random, seed);
    entry->run();
    exit(0);
}

static bool
passes_in_child(const char *program, const struct entry *entry, uint64_t seed)
{
    int status = 0;
    pid_t child = fork();
    if (child == 0)
        run_and_exit(entry, seed);
    EXPECT(child > 0 && waitpid(child, &status, 0) == child);
    if (WIFSIGNALED(status))
        printf("%s: %s\n", entry->name, strsignal(WTERMSIG(status)));
    if (status != 0)
        printf("replay: %s --log %s %s %" PRIu64 "\n", program, entry->file, entry->name, seed);
    return status == 0;
}

/* Whether the entry's path ends with the whole components @file. NULL stands for any file. */
static bool
is_in_file(const struct entry *entry, const char *file)
{
    if (!file || strcmp(entry->file, file) == 0)
        return true;
    for (const char *slash = strchr(entry->file, '/'); slash; slash = strchr(slash + 1, '/'))
        if (strcmp(slash + 1, file) == 0)
            return true;
    return false;
}

static bool
is_chosen(const struct entry *entry, const char *file, const char *name)
{
    return is_in_file(entry, file) && (!name || strcmp(name, entry->name) == 0);
}

int
main(int argc, char **argv)
{
    const char *program = *argv++;
    setvbuf(stdout, NULL, _IOLBF, 0); /* so that no output is lost in a crash, or forked */
    scenario.shows_log = *argv && strcmp(*argv, "--log") == 0;
    argv += scenario.shows_log;
    const char *file = *argv && strchr(*argv, '.') ? *argv++ : NULL;
    const char *only = *argv && !isdigit((uint8_t)argv[0][0]) ? *argv++ : NULL;
    uint64_t first = *argv ? strtoull(*argv++, NULL, 10) : 1;
    uint64_t count = *argv ? strtoull(*argv, NULL, 10) : 1;
    uint32_t run_count = 0, passed_count = 0, chosen_count = 0;
    for (size_t i = 0; i < entry_count; i++)
        chosen_count += is_chosen(&entries[i], file, only);
    for (size_t i = 0; i < entry_count; i++) {
        if (!is_chosen(&entries[i], file, only))
            continue;
        if (only && chosen_count == 1 && count == 1) /* a debugger then has no child to follow */
            run_and_exit(&entries[i], first);
        for (uint64_t seed = first; seed < first + count; seed++, run_count++)
            passed_count += passes_in_child(program, &entries[i], seed);
    }
    if (run_count == 0) {
        fprintf(stderr, "usage: %s [--log] [FILE.c] [SCENARIO] [FIRST_SEED [COUNT]]\nscenarios:\n",
                program);
        for (size_t i = 0; i < entry_count; i++)
            fprintf(stderr, "  %s %s\n", entries[i].file, entries[i].name);
        return 64;
    }
    printf("%u of %u runs passed\n", passed_count, run_count);
    return passed_count < run_count;
}
