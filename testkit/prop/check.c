/* SPDX-License-Identifier: Apache-2.0 */
/* Running cases, in this process or in a child, and reporting a failure. */
#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/random.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/options.h"
#include "base/units.h"
#include "base/usage.h"
#include "testkit/prop/prop.h"
#include "testkit/system.h"

struct prop_deferred {
    struct prop_deferred *next;
    void (*release)(void *arg);
    void *arg;
};

void
skein_prop_defer(struct skein_prop *t, void (*release)(void *arg), void *arg)
{
    OBJECT_CHECK_LENT(t);
    struct prop_deferred *deferred = mem_alloc(sizeof(*deferred));
    *deferred = (struct prop_deferred){t->deferred, release, arg};
    t->deferred = deferred;
}

void *
skein_prop_alloc(struct skein_prop *t, size_t bytes)
{
    OBJECT_CHECK_LENT(t);
    void *memory = mem_zalloc(bytes);
    skein_prop_defer(t, mem_free, memory);
    return memory;
}

void
skein_prop_fail(struct skein_prop *t, const char *file, int line, const char *format, ...)
{
    OBJECT_CHECK_LENT(t);
    struct prop_record *record = t->record;
    va_list args;
    va_start(args, format);
    vsnprintf(record->message, sizeof(record->message), format, args);
    va_end(args);
    snprintf(record->site, sizeof(record->site), "%s:%d", file, line);
    record->outcome = PROP_FAILED;
    longjmp(t->exit, 1);
}

void
skein_prop_assume(struct skein_prop *t, bool condition)
{
    OBJECT_CHECK_LENT(t);
    if (condition)
        return;
    t->record->outcome = PROP_DISCARDED;
    longjmp(t->exit, 1);
}

void
skein_prop_note(struct skein_prop *t, const char *format, ...)
{
    OBJECT_CHECK_LENT(t);
    FILE *file = t->options.output;
    if (!t->describing)
        return;
    va_list args;
    va_start(args, format);
    fprintf(file, "%*s", t->in_command ? 7 : 2, "");
    vfprintf(file, format, args);
    va_end(args);
    fputc('\n', file);
    fflush(file);
}

static void
run_here(struct skein_prop *t)
{
    if (setjmp(t->exit) == 0)
        t->property(t, t->arg);
    while (t->deferred) {
        struct prop_deferred *deferred = t->deferred;
        t->deferred = deferred->next;
        deferred->release(deferred->arg);
        mem_free(deferred);
    }
    t->record->finished = true;
}

/* Returns whether the child ended in time. The parent keeps the time, because the code under test
 * may use alarms or block signals. */
static bool
await_child(pid_t pid, uint32_t timeout_s, int *out_status)
{
    uint64_t deadline_ns = system_now_ns() + timeout_s * SECOND_NS;
    /* Without a pidfd, poll only sleeps. */
    struct pollfd ended = {(int)syscall(SYS_pidfd_open, pid, 0), POLLIN};
    bool running;
    while ((running = waitpid(pid, out_status, WNOHANG) == 0) && system_now_ns() < deadline_ns)
        poll(&ended, 1, ended.fd < 0 ? 1 : 100);
    system_close(&ended.fd);
    if (!running)
        return true;
    kill(pid, SIGKILL);
    while (waitpid(pid, out_status, 0) < 0 && errno == EINTR)
        ;
    return false;
}

static void
run_in_child(struct skein_prop *t)
{
    struct prop_record *record = t->record;
    fflush(NULL);
    pid_t pid = fork();
    if (pid == 0) {
        /* cmocka's handlers would jump back into the child's copy of the test runner. */
        static const int signals[] = {SIGSEGV, SIGBUS, SIGILL, SIGFPE, SIGSYS, SIGABRT, SIGALRM};
        for (size_t i = 0; i < BASE_COUNT_OF(signals); i++)
            signal(signals[i], SIG_DFL);
        setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0});
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        run_here(t);
        _exit(0);
    }
    if (pid < 0) {
        t->error = -errno;
        return;
    }
    int status = 0;
    bool in_time = await_child(pid, t->options.timeout_s, &status);
    if (record->finished)
        return;
    record->outcome = PROP_FAILED;
    if (!in_time) {
        snprintf(record->site, sizeof(record->site), "signal %d", SIGALRM);
        snprintf(record->message, sizeof(record->message), "the case did not end in time");
    } else {
        snprintf(record->site, sizeof(record->site), WIFEXITED(status) ? "exit %d" : "signal %d",
                 WIFEXITED(status) ? WEXITSTATUS(status) : WTERMSIG(status));
        snprintf(record->message, sizeof(record->message), "%s",
                 WIFEXITED(status) ? "the case ended its process" : strsignal(WTERMSIG(status)));
    }
}

enum prop_outcome
prop_replay(struct skein_prop *t, const uint64_t *choices, uint32_t count)
{
    memset(t->record, 0, offsetof(struct prop_record, choices));
    t->replay = choices;
    t->replay_count = count;
    t->recent_count = 0;
    t->in_command = false;
    (t->options.isolate ? run_in_child : run_here)(t);
    return t->record->outcome;
}

/* Everything about a case follows from its seed, so the seed alone replays it. */
static enum prop_outcome
run_random(struct skein_prop *t, uint64_t seed)
{
    static const uint32_t typical_counts[] = {2, 5, 5, 12, 12, 30, 30, 200};
    prng_init(&t->prng, seed);
    t->typical_count = typical_counts[prng_below(&t->prng, BASE_COUNT_OF(typical_counts))];
    return prop_replay(t, NULL, 0);
}

static void
report_failure(struct skein_prop *t, const char *name, uint64_t seed, uint64_t case_count)
{
    FILE *file = t->options.output;
    uint64_t *choices = mem_alloc(sizeof(t->record->choices));
    char first[sizeof(t->record->site) + sizeof(t->record->message) + 2];
    uint32_t count;
    snprintf(first, sizeof(first), "%s: %s", t->record->site, t->record->message);
    /* The seed comes first, in case a simpler input crashes the process. */
    fprintf(file, "property \"%s\" failed in case %" PRIu64 "; replay it with ", name, case_count);
    fprintf(file, "SKEIN_PROP_SEED=%" PRIu64 "\n", seed);
    fflush(file);
    uint32_t run_count = prop_shrink(t, choices, &count);
    fprintf(file, "%s case, after %" PRIu32 " runs:\n",
            run_count < t->options.shrink_count_max ? "minimal" : "smallest known", run_count);
    t->describing = true;
    if (prop_replay(t, choices, count) == PROP_FAILED)
        fprintf(file, "%s: %s\n", t->record->site, t->record->message);
    else
        fprintf(file,
                "%s\n"
                "The case passed when repeated: it depends on something other than its generated "
                "inputs.\n",
                first);
    mem_free(choices);
}

static int
run_cases(struct skein_prop *t, const char *name, uint64_t seed, uint64_t case_count)
{
    uint64_t passed_count = 0, discarded_count = 0;
    for (; passed_count < case_count; seed++) {
        enum prop_outcome outcome = run_random(t, seed);
        if (t->error < 0) {
            fprintf(t->options.output, "property \"%s\": fork: %s\n", name, strerror(-t->error));
            return t->error;
        }
        if (outcome == PROP_FAILED) {
            report_failure(t, name, seed, passed_count + 1);
            return 1;
        }
        passed_count += outcome == PROP_PASSED;
        discarded_count += outcome == PROP_DISCARDED;
        if (discarded_count > 9 * case_count + 100) {
            fprintf(t->options.output,
                    "property \"%s\" discarded %" PRIu64 " cases and passed %" PRIu64
                    "; generate valid inputs instead of filtering\n",
                    name, discarded_count, passed_count);
            return -SKEIN_ENOTFOUND;
        }
    }
    return 0;
}

static bool
read_variable(const char *name, uint64_t min, uint64_t *value, FILE *file)
{
    const char *text = getenv(name);
    char *end;
    if (!text || !*text)
        return true;
    errno = 0;
    *value = strtoull(text, &end, 10);
    if (*text >= '0' && *text <= '9' && errno == 0 && *value >= min &&
        end[strspn(end, " \r\n")] == '\0')
        return true;
    fprintf(file, "%s must be a whole number of at least %" PRIu64 "\n", name, min);
    return false;
}

int
skein_prop_check(const char *name, void (*property)(struct skein_prop *t, void *arg), void *arg,
                 const struct skein_prop_options *options)
{
    OPTIONS_CHECK(prop_options, options, NULL);
    struct skein_prop t = {.property = property, .arg = arg};
    struct skein_prop_options *o = &t.options;
    if (options)
        *o = *options;
    o->shrink_count_max = o->shrink_count_max ? o->shrink_count_max : 20000;
    o->timeout_s = o->timeout_s ? o->timeout_s : 10;
    o->output = o->output ? o->output : stderr;
    uint64_t seed = o->seed, case_count = o->case_count ? o->case_count : 200;
    if (seed == 0 && getrandom(&seed, sizeof(uint32_t), 0) < 0)
        return -errno;
    if (!read_variable("SKEIN_PROP_SEED", 0, &seed, o->output) ||
        !read_variable("SKEIN_PROP_CASES", 1, &case_count, o->output))
        return -SKEIN_EINVALID;
    t.record =
        mmap(NULL, sizeof(*t.record), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (t.record == MAP_FAILED)
        return -errno;
    int rc = run_cases(&t, name, seed, case_count);
    munmap(t.record, sizeof(*t.record));
    return rc;
}
