/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of skein/db.h and skein/redis.h against real servers; run.sh prepares the arguments.
 *
 *     db_test SUBJECT FOLDER PORT [ARGUMENT...]
 */
#include <fcntl.h>
#include <glob.h>
#include <signal.h>
#include <stdarg.h>
#include <unistd.h>

#include "base/mem.h"
#include "core/fiber/request.h"
#include "core/trace/trace.h"
#include "skein/runtime.h"
#include "tests/db/harness.h"

struct setting setting;
const char *failure_context;

void
check_failed(const char *file, int line, const char *what, long long value)
{
    fprintf(stderr, "%s:%d: FAILED: %s (%lld, %s)\n%s\n", file, line, what, value,
            value < 0 ? skein_error_name((int)value) : "-", failure_context ? failure_context : "");
    _exit(1);
}

void
check_equal(const char *file, int line, const char *what, long long value, long long wanted)
{
    if (value != wanted)
        check_failed(file, line, what, value);
}

uint64_t
patient(void)
{
    return skein_deadline_in(240000 * MS_NS);
}

void
pause_ms(unsigned ms)
{
    (void)!skein_sleep(skein_deadline_in(ms * MS_NS));
}

const char *
text(const char *format, ...)
{
    static char buffers[32][768];
    static unsigned next;
    char *buffer = buffers[next++ % BASE_COUNT_OF(buffers)];
    va_list args;
    va_start(args, format);
    vsnprintf(buffer, sizeof(buffers[0]), format, args);
    va_end(args);
    return buffer;
}

struct skein_child *
start_process(const char *const *argv)
{
    int log = open(text("%s/children.log", setting.folder),
                   O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0644);
    struct skein_child_options options = {
        .path = argv[0],
        .argv = argv,
        .streams = {SKEIN_CHILD_NULL, SKEIN_CHILD_HANDLE, SKEIN_CHILD_HANDLE},
        .handles = {-1, log, log},
        .parent_death_signal = SIGKILL};
    struct skein_child *child;
    OK(skein_child_open_why(&child, &options, NULL));
    close(log);
    return child;
}

void
stop_process(struct skein_child **child, int signal)
{
    struct skein_child_status status;
    if (!*child)
        return;
    (void)skein_child_kill(*child, signal);
    OK(skein_child_wait(*child, &status, patient()));
    skein_child_close(*child);
    *child = NULL;
}

bool
is_stopped(pid_t pid)
{
    glob_t threads;
    OK(glob(text("/proc/%d/task/*/stat", (int)pid), 0, NULL, &threads));
    bool stopped = true;
    for (size_t i = 0; i < threads.gl_pathc; i++) {
        char line[256] = "";
        FILE *file = fopen(threads.gl_pathv[i], "r");
        stopped = stopped && file && fgets(line, sizeof(line), file) && strstr(line, ") T ");
        if (file)
            fclose(file);
    }
    globfree(&threads);
    return stopped;
}

void
run_fibers(size_t count, int (*fn)(void *arg, size_t index), void *arg)
{
    OK(skein_for_each(count, count, fn, arg));
}

static struct tracer tracer;

bool
has_span(const char *name, bool failed)
{
    for (const struct skein_span_record *at = tracer.first; at; at = at->next)
        if (strcmp(at->data.name, name) == 0 && (at->data.error != NULL) == failed)
            return true;
    return false;
}

/* A case runs as the handler of a traced request would. The fibers that it spawns are not traced.
 */
static void
run_as_request(const struct test_case *one)
{
    struct fiber_request request;
    struct skein_span span;
    tracer = (struct tracer){.threshold = UINT64_MAX, .count_max = 100};
    MUST(trace_install(&tracer));
    fiber_request_begin(&request);
    skein_span_begin(&span, one->name, SKEIN_SPAN_SERVER, NULL);
    one->run();
    skein_span_end(&span, 0);
    fiber_request_end(&request);
    trace_install(NULL);
    while (tracer.first) {
        struct skein_span_record *record = tracer.first;
        tracer.first = record->next;
        mem_free(record);
    }
}

void
run_cases(const struct test_case *cases, size_t count)
{
    const char *only = getenv("CASE");
    for (size_t i = 0; i < count; i++) {
        if (only && !strstr(cases[i].name, only))
            continue;
        uint64_t begun_ns = skein_now_ns();
        run_as_request(&cases[i]);
        printf("ok %s %s (%.2f s)\n", setting.subject, cases[i].name,
               (double)(skein_now_ns() - begun_ns) / 1e9);
    }
}

static int
run(void *arg)
{
    static const struct test_case subjects[] = {
        {"sqlite", test_sql},
        {"postgres", test_sql},
        {"pgbouncer", test_sql},
        {"mysql", test_sql},
        {"sqlite-crash", test_sqlite_crash},
#ifdef HAVE_REDIS
        {"redis", test_redis},
        {"redis-cluster", test_redis_cluster},
        {"leader-kills", test_leader_kills},
#endif
    };
    for (size_t i = 0; i < BASE_COUNT_OF(subjects); i++)
        if (strcmp(subjects[i].name, setting.subject) == 0) {
            subjects[i].run();
            return 0;
        }
    return 64;
}

int
main(int argc, char **argv)
{
    struct skein_runtime_options options = {.shard_count = 1, .stall_ns = SKEIN_NEVER};
    const char *backend = getenv("SKEIN_TEST_BACKEND");
    char why[SKEIN_WHY_BYTES_MAX];
    int result;
    if (argc < 4 || (backend && skein_backend_kind_parse(backend, &options.backend) < 0)) {
        fputs("usage: db_test SUBJECT FOLDER PORT [ARGUMENT...]\n", stderr);
        return 64;
    }
    setvbuf(stdout, NULL, _IOLBF, 0);
    setting = (struct setting){argv[0],  argv[1],
                               argv[2],  (unsigned)strtoul(argv[3], NULL, 10),
                               argv + 4, access(text("%s/ca.pem", argv[2]), R_OK) == 0};
    const char *variants = getenv("DB_VARIANTS");
    setting.uses_tls = variants && strstr(variants, "tls");
    setting.is_foreign = variants && strstr(variants, "foreign");
    setting.is_quick = variants && strstr(variants, "quick");
    if (skein_runtime_run(&options, run, NULL, &result, why) == 0)
        return result;
    fprintf(stderr, "%s\n", why);
    return 1;
}
