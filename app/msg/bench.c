/* SPDX-License-Identifier: Apache-2.0 */
/* `skein msg bench`: the rate and latency between two processes. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "app/msg/tool.h"

#define SAMPLE_COUNT_MAX (1 << 18)
#define PEER_CHECK_NS 100000000

struct run {
    uint64_t start_ns, start_cpu_ns, end_ns, cpu_ns;
    uint64_t count, bytes, lost_count;
    /* Round trips of every `stride`-th request. */
    uint64_t *samples, stride;
    size_t sample_count;
    struct skein_msg_latency latency;
};

static uint64_t
cpu_ns(void)
{
    struct timespec used;
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &used);
    return (uint64_t)used.tv_sec * 1000000000 + (uint64_t)used.tv_nsec;
}

static void
run_start(struct run *run)
{
    run->count = run->bytes = run->sample_count = 0;
    run->stride = 1;
    run->start_cpu_ns = cpu_ns();
    run->start_ns = run->end_ns = skein_now_ns();
}

/* @untimed_count of the messages arrived before the clock started. */
static void
run_print(const struct tool *tool, const struct run *run, uint64_t untimed_count)
{
    if (run->count == 0)
        return;
    double count = (double)run->count, cpu = (double)run->cpu_ns / count;
    double seconds = (double)(run->end_ns - run->start_ns + 1) / 1e9;
    double per_sec = (count - (double)untimed_count) / seconds;
    double p50 = (double)run->latency.p50_ns / 1e3, p99 = (double)run->latency.p99_ns / 1e3;
    double p999 = (double)run->latency.p999_ns / 1e3;
    uint64_t size = run->bytes / run->count;
    if (tool->options.json) {
        printf("{\"mode\":\"%s\",\"size\":%" PRIu64 ",\"count\":%" PRIu64 ",\"lost\":%" PRIu64
               ",\"secs\":%.6f,\"per_sec\":%.0f,\"cpu_ns\":%.1f",
               tool->mode->name, size, run->count, run->lost_count, seconds, per_sec, cpu);
        if (run->latency.count > 0)
            printf(",\"p50_us\":%.2f,\"p99_us\":%.2f,\"p999_us\":%.2f", p50, p99, p999);
        puts("}");
    } else {
        printf("%" PRIu64 " messages of %" PRIu64 " bytes in %.3f s: %.0f per second, %.1f MB/s, "
               "%" PRIu64 " lost, %.0f ns of CPU each\n",
               run->count, size, seconds, per_sec, per_sec * (double)size / 1e6, run->lost_count,
               cpu);
        if (run->latency.count > 0)
            printf("latency: p50 %.1f us, p99 %.1f us, p99.9 %.1f us\n", p50, p99, p999);
    }
    fflush(stdout);
}

/* Fill a batch with one counted body, so that the socket need not copy a large one. */
static int
batch_init(const struct tool *tool, struct skein_msg batch[TOOL_BATCH_COUNT])
{
    const char *data = tool->options.data;
    size_t size = data ? strlen(data) : tool->options.size;
    struct skein_msg message = {0};
    uint8_t *bytes;
    int rc = skein_bytes_alloc(size, &message.body, &bytes);
    for (size_t i = 0; rc == 0 && i < size; i++)
        bytes[i] = (uint8_t)(data ? data[i] : 'a' + (int)(i % 26));
    if (tool->mode->pattern == SKEIN_MSG_PUB)
        message.topic = tool_topic(tool);
    for (size_t i = 0; i < TOOL_BATCH_COUNT; i++)
        batch[i] = message;
    return rc;
}

static size_t
batch_count(uint64_t wanted)
{
    return wanted < TOOL_BATCH_COUNT ? wanted : TOOL_BATCH_COUNT;
}

/* When the table is full, every second sample is dropped, so that they cover a run of any length.
 */
static void
sample(struct run *run, uint64_t trip_ns)
{
    if (run->sample_count == SAMPLE_COUNT_MAX) {
        run->sample_count /= 2;
        run->stride *= 2;
        for (size_t i = 0; i < run->sample_count; i++)
            run->samples[i] = run->samples[2 * i];
    }
    run->samples[run->sample_count++] = trip_ns;
}

static int
compare(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
    return (x > y) - (x < y);
}

static struct skein_msg_latency
percentiles(uint64_t *samples, size_t count)
{
    if (count == 0)
        return (struct skein_msg_latency){0};
    qsort(samples, count, sizeof(*samples), compare);
    return (struct skein_msg_latency){.count = count,
                                      .p50_ns = samples[count / 2],
                                      .p99_ns = samples[count * 99 / 100],
                                      .p999_ns = samples[count * 999 / 1000]};
}

/* Keep --outstanding requests in flight until @count are answered. A tag is the time of sending. */
static int
run_requests(struct tool *tool, struct run *run, struct skein_msg *requests, uint64_t count)
{
    struct skein_msg replies[TOOL_BATCH_COUNT];
    int failure = 0;
    run_start(run);
    for (uint64_t sent = 0; run->count < count && failure == 0;) {
        uint64_t room = tool->options.outstanding - (sent - run->count);
        size_t wanted = batch_count(room < count - sent ? room : count - sent);
        for (size_t i = 0; i < wanted; i++)
            requests[i].tag = run->end_ns;
        int n = wanted ? skein_msg_send_batch(tool->socket, requests, wanted,
                                              sent == run->count ? SKEIN_NEVER : SKEIN_MSG_NOW)
                       : 0;
        if (n < 0 && n != -SKEIN_EAGAIN)
            return n;
        sent += n > 0 ? (uint64_t)n : 0;
        if (n == TOOL_BATCH_COUNT)
            continue;
        if ((n = skein_msg_recv_batch(tool->socket, replies, TOOL_BATCH_COUNT, SKEIN_NEVER)) < 0)
            return n;
        run->end_ns = skein_now_ns();
        for (int i = 0; i < n; i++) {
            if (replies[i].status < 0)
                failure = replies[i].status;
            if ((run->count++ & (run->stride - 1)) == 0)
                sample(run, run->end_ns - replies[i].tag);
        }
        skein_msg_release(replies, (size_t)n);
    }
    return failure;
}

int
tool_bench_request(struct tool *tool)
{
    int status = tool_wait_peers(tool);
    if (status != 0)
        return status;
    struct skein_msg requests[TOOL_BATCH_COUNT];
    struct run run = {.samples = mem_alloc(SAMPLE_COUNT_MAX * sizeof(*run.samples))};
    int rc = batch_init(tool, requests);
    if (rc == 0)
        rc = run_requests(tool, &run, requests, tool->options.warmup);
    if (rc == 0)
        rc = run_requests(tool, &run, requests, tool->options.count);
    if (rc == 0 || rc == -SKEIN_ECANCELED) {
        run.bytes = run.count * requests[0].body.count;
        run.cpu_ns = cpu_ns() - run.start_cpu_ns;
        run.latency = percentiles(run.samples, run.sample_count);
        run_print(tool, &run, 0);
    }
    skein_bytes_unref(&requests[0].body);
    mem_free(run.samples);
    return rc < 0 ? tool_fail(tool, "waiting for replies", rc) : 0;
}

int
tool_bench_send(struct tool *tool)
{
    int status = tool_wait_peers(tool);
    if (status != 0)
        return status;
    struct skein_msg batch[TOOL_BATCH_COUNT];
    struct skein_msg_stats stats;
    struct run run = {0};
    int rc = batch_init(tool, batch);
    run_start(&run);
    for (size_t n; rc == 0 && run.count < tool->options.count; run.count += n) {
        n = batch_count(tool->options.count - run.count);
        rc = tool_send(tool, batch, n);
        if (run.count % (1 << 16) == 0)
            skein_yield(); /* without subscribers, sending never suspends */
    }
    status = rc < 0 ? tool_fail(tool, "sending", rc) : tool_flush(tool);
    run.end_ns = skein_now_ns();
    run.cpu_ns = cpu_ns() - run.start_cpu_ns;
    run.bytes = run.count * batch[0].body.count;
    skein_bytes_unref(&batch[0].body);
    skein_msg_stats_read(tool->socket, &stats);
    run.lost_count = stats.unmatched_count;
    for (int reason = 0; reason < SKEIN_MSG_DROP_COUNT; reason++)
        run.lost_count += stats.traffic.drop_counts[reason];
    if (status == 0)
        run_print(tool, &run, 0);
    return status;
}

/* A run ends at --count, when the sender has left, or after --timeout-ms of silence. */
int
tool_bench_receive(struct tool *tool)
{
    const struct tool_options *o = &tool->options;
    struct skein_msg batch[TOOL_BATCH_COUNT];
    struct skein_msg_stats stats;
    struct run run = {0};
    int n = skein_msg_recv_batch(tool->socket, batch, 1,
                                 o->timeout_ns ? skein_deadline_in(o->timeout_ns) : SKEIN_NEVER);
    if (n < 0)
        return tool_fail(tool, "waiting for a message", n);
    run_start(&run);
    while (n > 0 || (n == -SKEIN_ETIMEDOUT && skein_now_ns() - run.end_ns < tool_timeout_ns(tool) &&
                     tool_has_peer(tool))) {
        if (n > 0) {
            for (int i = 0; i < n; i++) {
                run.bytes += batch[i].body.count;
                run.lost_count += batch[i].gap_count;
            }
            skein_msg_release(batch, (size_t)n);
            run.count += (uint64_t)n;
            run.end_ns = skein_now_ns();
        }
        if (run.count + run.lost_count >= o->count || skein_cancelled())
            break;
        n = skein_msg_recv_batch(tool->socket, batch, batch_count(o->count - run.count),
                                 (n > 0 ? run.end_ns : skein_now_ns()) + PEER_CHECK_NS);
    }
    run.cpu_ns = cpu_ns() - run.start_cpu_ns;
    if (o->count != TOOL_UNLIMITED && !tool->interrupted)
        run.lost_count = o->count - run.count;
    skein_msg_stats_read(tool->socket, &stats);
    run.latency = stats.latency;
    run_print(tool, &run, 1);
    return 0;
}
