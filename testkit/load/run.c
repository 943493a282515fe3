/* SPDX-License-Identifier: Apache-2.0 */
/* One fiber for each connection, and the caller's fiber to close the intervals. */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/options.h"
#include "base/units.h"
#include "core/stand_in.h"
#include "skein/fiber.h"
#include "testkit/load/load.h"

#define WEEK (7 * 86400 * SECOND_NS)
#define RECONNECT_NS (SECOND_NS / 50)
#define CONNECTING_COUNT_MAX 64

struct worker {
    struct run *run;
    uint32_t index;
    bool connected;
    void *connection;
};

struct run {
    struct skein_load_target *target;
    const struct skein_load_options *options;
    struct skein_load_result *result;
    struct worker *workers;
    uint32_t batch_count, working_count;
    struct skein_waitq finished;
    uint64_t start_ns, next_index;
    uint64_t interval_due_ns; /* when the caller's fiber has to close the current interval */
    size_t interval_capacity;
    struct skein_load_stats interval; /* the current one */
    struct skein_histogram *histogram;
    uint64_t own_cpu_ns, *target_cpu_ns; /* at the start of the interval */
};

static uint64_t
clock_ns(clockid_t clock)
{
    struct timespec time = {0};
    clock_gettime(clock, &time);
    return (uint64_t)time.tv_sec * SECOND_NS + (uint64_t)time.tv_nsec;
}

static uint64_t
resident_bytes(pid_t pid)
{
    char path[64];
    uint64_t page_count = 0;
    snprintf(path, sizeof(path), "/proc/%d/statm", (int)pid);
    FILE *file = fopen(path, "re");
    if (!file)
        return 0;
    bool found = fscanf(file, "%*s %" SCNu64, &page_count) == 1;
    fclose(file);
    return found ? page_count * (uint64_t)sysconf(_SC_PAGESIZE) : 0;
}

/* Stores the usage since the last call. A process that has ended counts as idle. */
static void
sample_usage(struct run *run, struct skein_load_stats *stats)
{
    if (stand_in) /* a simulation must not depend on the real machine */
        return;
    uint64_t cpu_ns = clock_ns(CLOCK_PROCESS_CPUTIME_ID);
    stats->own_cpu_ns = cpu_ns - run->own_cpu_ns;
    run->own_cpu_ns = cpu_ns;
    for (size_t i = 0; i < run->options->pid_count; i++) {
        clockid_t clock;
        cpu_ns = clock_getcpuclockid(run->options->pids[i], &clock) == 0 ? clock_ns(clock) : 0;
        stats->target_cpu_ns += cpu_ns > run->target_cpu_ns[i] ? cpu_ns - run->target_cpu_ns[i] : 0;
        run->target_cpu_ns[i] = cpu_ns;
        stats->target_bytes += resident_bytes(run->options->pids[i]);
    }
}

static void
end_interval(struct run *run)
{
    struct skein_load_result *result = run->result;
    struct skein_load_stats stats = run->interval, *total = &result->total;
    total->end_ns = stats.end_ns = skein_now_ns() - run->start_ns;
    sample_usage(run, &stats);
    load_histogram_summarize(run->histogram, &stats);
    skein_histogram_merge(result->histogram->latencies, run->histogram);
    skein_histogram_reset(run->histogram);
    run->interval = (struct skein_load_stats){.begin_ns = stats.end_ns};
    total->ok_count += stats.ok_count;
    total->error_count += stats.error_count;
    total->own_cpu_ns += stats.own_cpu_ns;
    total->target_cpu_ns += stats.target_cpu_ns;
    if (stats.target_bytes > total->target_bytes)
        total->target_bytes = stats.target_bytes;
    mem_grow(&result->intervals, &run->interval_capacity, result->interval_count, sizeof(stats));
    result->intervals[result->interval_count++] = stats;
    if (run->options->on_interval)
        run->options->on_interval(run->options->arg, &stats);
}

static void
note_error(struct run *run, int rc, const char *why)
{
    if (!run->result->first_error[0])
        snprintf(run->result->first_error, WHY_BYTES, "%s",
                 *why     ? why
                 : rc < 0 ? skein_error_text(rc)
                          : "an error reply");
}

static void
disconnect(struct worker *worker)
{
    if (worker->connected)
        worker->run->target->disconnect(worker->connection);
    worker->connected = false;
}

static int
reconnect(struct worker *worker, uint64_t deadline_ns, char why[WHY_BYTES])
{
    struct skein_load_target *target = worker->run->target;
    int rc = worker->connected ? 0 : target->connect(target, &worker->connection, deadline_ns, why);
    worker->connected = rc >= 0;
    return rc;
}

static void
send_request(struct worker *worker, uint64_t due_ns, uint64_t now_ns)
{
    struct run *run = worker->run;
    uint64_t timeout_ns = run->options->timeout_ns;
    char why[WHY_BYTES];
    int rc;
    why[0] = '\0';
    if (now_ns > due_ns + timeout_ns) {
        rc = FAIL_WITH((int)run->batch_count, why, "no connection was free within the timeout");
    } else if ((rc = reconnect(worker, now_ns + timeout_ns, why)) >= 0) {
        rc = run->target->call(worker->connection, now_ns + timeout_ns, why);
        if (rc < 0)
            disconnect(worker);
    }
    if (rc < 0 && skein_cancelled())
        return;
    uint32_t error_count = rc < 0 ? run->batch_count : (uint32_t)rc;
    skein_assert(error_count <= run->batch_count);
    if (error_count > 0)
        note_error(run, rc, why);
    run->interval.error_count += error_count;
    run->interval.ok_count += run->batch_count - error_count;
    now_ns = skein_now_ns();
    skein_histogram_record_n(run->histogram, now_ns > due_ns ? now_ns - due_ns : 0,
                             run->batch_count);
    /* Without a pause, a closed loop would count refused connections as fast as it can. */
    if (rc < 0 && run->options->rate == 0)
        skein_sleep(now_ns + RECONNECT_NS);
}

static void
work(void *arg)
{
    struct worker *worker = arg;
    struct run *run = worker->run;
    const struct skein_load_options *options = run->options;
    for (uint32_t turn = 1; !skein_cancelled(); turn++) {
        uint64_t now_ns = skein_now_ns(), at_ns;
        if (options->rate > 0)
            at_ns = load_due_ns(options, run->batch_count * run->next_index++);
        else
            at_ns = load_busy_ns(options, worker->index, now_ns - run->start_ns);
        if (at_ns >= options->duration_ns)
            break;
        uint64_t due_ns = run->start_ns + at_ns;
        if (due_ns > now_ns) {
            if (skein_sleep(due_ns) < 0)
                break;
            now_ns = skein_now_ns();
        }
        send_request(worker, options->rate > 0 ? due_ns : now_ns, now_ns);
        /* Neither a request that is given up nor every target suspends, and the interval
         * cannot be closed while this fiber runs. */
        if (turn % 256 == 0 || skein_now_ns() >= run->interval_due_ns)
            skein_yield();
    }
    if (--run->working_count == 0)
        skein_wake_all(&run->finished);
}

struct connector {
    struct run *run;
    uint32_t next_index;
    int rc;
};

static void
connect_some(void *arg)
{
    struct connector *connector = arg;
    struct run *run = connector->run;
    while (connector->rc == 0 && connector->next_index < run->options->connection_count) {
        struct worker *worker = &run->workers[connector->next_index];
        char why[WHY_BYTES] = "";
        *worker = (struct worker){run, connector->next_index++};
        int rc = reconnect(worker, skein_deadline_in(run->options->timeout_ns), why);
        if (rc < 0) {
            note_error(run, rc, why);
            connector->rc = rc;
        }
    }
}

/* A few at a time, so that the server's listen backlog does not overflow. */
static int
connect_all(struct run *run)
{
    struct connector connector = {run};
    struct skein_scope scope;
    int rc = 0;
    skein_scope_init(&scope);
    for (uint32_t i = 0; rc == 0 && i < CONNECTING_COUNT_MAX; i++)
        rc = skein_spawn(&scope, "load-connect", connect_some, &connector, SKEIN_STACK_LARGE);
    skein_scope_join(&scope);
    return rc < 0 ? rc : connector.rc;
}

static int
generate(struct run *run)
{
    const struct skein_load_options *options = run->options;
    struct skein_load_stats before = {0};
    struct skein_scope scope;
    int rc = 0;
    skein_scope_init(&scope);
    skein_waitq_init(&run->finished);
    for (uint32_t i = 0; rc == 0 && i < options->connection_count; i++) {
        rc = skein_spawn(&scope, "load", work, &run->workers[i], SKEIN_STACK_LARGE);
        run->working_count += rc == 0;
    }
    sample_usage(run, &before);
    run->start_ns = skein_now_ns();
    /* The last interval lasts until the last reply, so that it is never a sliver. */
    uint64_t step_ns = options->interval_ns;
    for (uint64_t end_ns = step_ns; rc == 0 && end_ns + step_ns / 2 < options->duration_ns;
         end_ns += step_ns) {
        run->interval_due_ns = run->start_ns + end_ns;
        if (skein_now_ns() < run->interval_due_ns && (rc = skein_sleep(run->interval_due_ns)) == 0)
            end_interval(run);
    }
    run->interval_due_ns = SKEIN_NEVER;
    rc = rc < 0 ? rc : skein_sleep(run->start_ns + options->duration_ns);
    while (rc == 0 && run->working_count > 0)
        rc = skein_wait(&run->finished, SKEIN_NEVER);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    end_interval(run);
    load_histogram_summarize(run->result->histogram->latencies, &run->result->total);
    return rc == -SKEIN_ECANCELED ? 0 : rc;
}

static int
complete_options(struct skein_load_options *o, char out_why[WHY_BYTES])
{
    o->duration_ns = o->duration_ns ? o->duration_ns : 10 * SECOND_NS;
    o->connection_count = o->connection_count ? o->connection_count : 50;
    o->low_percent = o->low_percent ? o->low_percent : 10;
    o->timeout_ns = o->timeout_ns ? o->timeout_ns : 5 * SECOND_NS;
    if (o->interval_ns == 0)
        o->interval_ns = o->duration_ns < 20 * SECOND_NS     ? o->duration_ns / 20 + 1
                         : o->duration_ns > 3600 * SECOND_NS ? o->duration_ns / 3600
                                                             : SECOND_NS;
    if (o->duration_ns > WEEK || o->timeout_ns > WEEK || o->interval_ns > WEEK ||
        o->duration_ns / o->interval_ns > 1000000)
        return FAIL_WITH(
            -SKEIN_EINVALID, out_why,
            "times are limited to a week, and a run is limited to a million intervals");
    if (o->connection_count > 10000 || o->rate > 100000000 || o->low_percent > 100 ||
        o->shape > SKEIN_LOAD_SPIKE)
        return FAIL_WITH(-SKEIN_EINVALID, out_why,
                         "connection_count, rate, low_percent or shape is out of range");
    for (size_t i = 0; i < o->pid_count; i++)
        if (o->pids[i] <= 0 || resident_bytes(o->pids[i]) == 0)
            return FAIL_WITH(-ESRCH, out_why, "there is no process %d", (int)o->pids[i]);
    return 0;
}

int
skein_load_run(struct skein_load_target *target, const struct skein_load_options *options,
               struct skein_load_result *out_result, char out_why[WHY_BYTES])
{
    *out_result = (struct skein_load_result){0};
    OPTIONS_CHECK(load_options, options, out_why);
    if (options)
        out_result->options = *options;
    options = &out_result->options;
    int rc = complete_options(&out_result->options, out_why);
    if (rc < 0)
        return rc;
    out_result->name = mem_strdup(target->name ? target->name : "load");
    out_result->histogram = mem_zalloc(sizeof(*out_result->histogram));
    out_result->histogram->latencies = load_histogram_open();
    struct run *run = mem_zalloc(sizeof(*run));
    run->histogram = load_histogram_open();
    run->target = target;
    run->options = options;
    run->result = out_result;
    run->batch_count = target->batch_count ? target->batch_count : 1;
    run->workers = mem_zalloc(options->connection_count * sizeof(*run->workers));
    run->target_cpu_ns = mem_zalloc(options->pid_count * sizeof(*run->target_cpu_ns));
    rc = connect_all(run);
    rc = rc < 0 ? rc : generate(run);
    for (uint32_t i = 0; i < options->connection_count; i++)
        disconnect(&run->workers[i]);
    if (rc < 0) {
        note_error(run, rc, "");
        snprintf(out_why, WHY_BYTES, "%.80s: %.170s", out_result->name, out_result->first_error);
        skein_load_result_deinit(out_result);
    }
    mem_free(run->target_cpu_ns);
    mem_free(run->workers);
    skein_histogram_close(run->histogram);
    mem_free(run);
    return rc;
}

void
skein_load_result_deinit(struct skein_load_result *result)
{
    mem_free(result->name);
    mem_free(result->intervals);
    if (result->histogram)
        skein_histogram_close(result->histogram->latencies);
    mem_free(result->histogram);
    *result = (struct skein_load_result){0};
}
