/* SPDX-License-Identifier: Apache-2.0 */

/*
 * shards - what it costs that two shards talk.
 *
 *     shards [--json [DIVISOR]]     DIVISOR shortens the runs, to check that they work
 *
 * Three pairs, each measured interleaved on processors 0 and 1:
 *   call      skein_call to another shard and back, both awake; beside two threads that pass a
 *             cache line there and back
 *   messages  one-way: made on shard 0, run on shard 1, freed on shard 0 again; a second, and in
 *             the time of that cache line. A virtual machine's host moves its processors, which
 *             changes that time fivefold, so each turn is divided by the one just before it.
 *   wake      skein_call to a shard that sleeps, from one that then sleeps; beside two threads that
 *             wake each other by a write to an eventfd. Before each round the first side waits
 *             until the other one is surely asleep; that is not counted.
 *   idle      processor time of a runtime of two shards in which nothing happens for 2 s
 */
#include <pthread.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <time.h>
#include <unistd.h>

#include "base/assert.h"
#include "bench/series.h"
#include "core/smp/mailbox_port.h"
#include "skein/core.h"

#define REPEATS SERIES_REPEATS
#define CALLS 200000
#define LINES 200000
#define MESSAGES 4000000
#define MESSAGE_POOL 256
#define WAKES 2000
#define SETTLE_NS 100000
#define SLEEP_WAIT_NS 1e10
#define IDLE_NS UINT64_C(2000000000)

/* ---- bare: two threads ---- */

struct bare {
    _Alignas(128) uint64_t there;
    _Alignas(128) uint64_t back;
    _Alignas(128) int fds[2];
    uint64_t count;
};

static void
pin(int cpu)
{
    cpu_set_t set;
    CPU_ZERO(&set);
    CPU_SET(cpu, &set);
    skein_assert(sched_setaffinity(0, sizeof(set), &set) == 0);
}

static void *
line_other(void *arg)
{
    struct bare *bare = arg;
    pin(1);
    for (uint64_t i = 1; i <= bare->count; i++) {
        while (__atomic_load_n(&bare->there, __ATOMIC_ACQUIRE) != i)
            ;
        __atomic_store_n(&bare->back, i, __ATOMIC_RELEASE);
    }
    return NULL;
}

static double
line_first(struct bare *bare)
{
    double start = clock_ns();
    for (uint64_t i = 1; i <= bare->count; i++) {
        __atomic_store_n(&bare->there, i, __ATOMIC_RELEASE);
        while (__atomic_load_n(&bare->back, __ATOMIC_ACQUIRE) != i)
            ;
    }
    return clock_ns() - start;
}

static void
settle(void)
{
    double end = clock_ns() + SETTLE_NS;
    while (clock_ns() < end)
        ;
}

static void
pass(int read_fd, int write_fd, bool read_first)
{
    uint64_t value = 1;
    ssize_t n = 0;
    if (read_first)
        n = read(read_fd, &value, sizeof(value));
    skein_assert(n >= 0);
    value = 1;
    n = write(write_fd, &value, sizeof(value));
    skein_assert(n == sizeof(value));
    if (!read_first)
        n = read(read_fd, &value, sizeof(value));
    skein_assert(n == sizeof(value));
}

static void *
event_other(void *arg)
{
    struct bare *bare = arg;
    pin(1);
    for (uint64_t i = 0; i < bare->count; i++)
        pass(bare->fds[0], bare->fds[1], true);
    return NULL;
}

static double
event_first(struct bare *bare)
{
    double ns = 0;
    for (uint64_t i = 0; i < bare->count; i++) {
        settle();
        double start = clock_ns();
        pass(bare->fds[1], bare->fds[0], false);
        ns += clock_ns() - start;
    }
    return ns;
}

/* Nanoseconds there and back. */
static double
measure_bare(void *(*other)(void *arg), double (*first)(struct bare *bare), uint64_t count)
{
    static struct bare bare;
    pthread_t thread;
    cpu_set_t before;
    sched_getaffinity(0, sizeof(before), &before);
    bare = (struct bare){.count = count, .fds = {eventfd(0, EFD_CLOEXEC), eventfd(0, EFD_CLOEXEC)}};
    pin(0);
    int rc = pthread_create(&thread, NULL, other, &bare);
    skein_assert(rc == 0);
    double ns = first(&bare) / (double)count;
    pthread_join(thread, NULL);
    close(bare.fds[0]);
    close(bare.fds[1]);
    sched_setaffinity(0, sizeof(before), &before);
    return ns;
}

/* ---- ours ---- */

struct ours {
    uint64_t count;
    double ns; /* each */
};

static int
failed(const char *what)
{
    fprintf(stderr, "shards: %s\n", what);
    return -1;
}

static int64_t
nothing(void *arg)
{
    return 1;
}

static int
call_main(void *arg)
{
    struct ours *ours = arg;
    int64_t sum = 0;
    for (int i = 0; i < 1000; i++)
        sum += skein_call(1, nothing, NULL, SKEIN_NEVER);
    double start = clock_ns();
    for (uint64_t i = 0; i < ours->count; i++)
        sum += skein_call(1, nothing, NULL, SKEIN_NEVER);
    ours->ns = (clock_ns() - start) / (double)ours->count;
    return sum == 1000 + (int64_t)ours->count ? 0 : failed("a call failed");
}

/*
 * A fixed pause does not prove that the other shard sleeps. On its way there it calls membarrier,
 * which waits for this processor, and on a virtual machine that can take longer than the pause. A
 * call could not ask it without waking it, so this reads its counter.
 */
static uint64_t
other_sleep_count(void)
{
    return __atomic_load_n(&port_current()->group->ports[1]->stats.sleep_count, __ATOMIC_RELAXED);
}

static int64_t
own_sleep_count(void *arg)
{
    return (int64_t)other_sleep_count();
}

static int
wake_main(void *arg)
{
    struct ours *ours = arg;
    int64_t sleeps = skein_call(1, own_sleep_count, NULL, SKEIN_NEVER);
    double ns = 0;
    for (uint64_t i = 0; i < ours->count && sleeps >= 0; i++) {
        for (double end_ns = clock_ns() + SLEEP_WAIT_NS; other_sleep_count() == (uint64_t)sleeps;)
            if (clock_ns() > end_ns)
                return failed("the idle shard does not go to sleep");
        settle();
        double start = clock_ns();
        sleeps = skein_call(1, own_sleep_count, NULL, SKEIN_NEVER);
        ns += clock_ns() - start;
    }
    ours->ns = ns / (double)ours->count;
    return sleeps >= 0 ? 0 : failed("a call to a sleeping shard failed");
}

struct item {
    struct skein_message message;
    struct item *next;
    uint64_t value;
    char rest[32];
};

/* Each shard writes its variable for every message, so the two must not share a cache line. Nor may
 * an item share one with its neighbour. */
static struct {
    _Alignas(128) struct item items[MESSAGE_POOL];
    _Alignas(128) struct item *free_items; /* shard 0's */
    _Alignas(128) uint64_t read_sum;       /* shard 1's */
} stream;
_Static_assert(sizeof(struct item) == 64, "an item is one cache line");

static void
item_arrived(struct skein_message *message)
{
    stream.read_sum += ((struct item *)(void *)message)->value;
}

static void
item_is_home(struct skein_message *message)
{
    struct item *item = (struct item *)(void *)message;
    item->next = stream.free_items;
    stream.free_items = item;
}

static int
messages_main(void *arg)
{
    struct ours *ours = arg;
    stream.free_items = NULL;
    stream.read_sum = 0;
    for (int i = 0; i < MESSAGE_POOL; i++)
        item_is_home(&stream.items[i].message);
    uint64_t sum = 0;
    double start = clock_ns();
    for (uint64_t i = 0; i < ours->count;) {
        struct item *item = stream.free_items;
        if (item) {
            stream.free_items = item->next; /* first, because sending brings other items home */
            *item = (struct item){.message = {item_arrived, item_is_home}, .value = i};
            if (skein_send(1, &item->message) == 0) {
                sum += i++;
                continue;
            }
            item_is_home(&item->message);
        }
        if (skein_wait_room(1, SKEIN_NEVER) < 0)
            return failed("waiting for room failed");
    }
    int64_t rc = skein_call(1, nothing, NULL, SKEIN_NEVER);
    ours->ns = (clock_ns() - start) / (double)ours->count;
    return rc == 1 && stream.read_sum == sum ? 0 : failed("a message was lost");
}

static double
cpu_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &now);
    return (double)now.tv_sec * 1e9 + (double)now.tv_nsec;
}

/* The first tenth of a second is not measured: who polls before it sleeps has stopped by then. */
static int
idle_main(void *arg)
{
    struct ours *ours = arg;
    if (skein_sleep(skein_deadline_in(IDLE_NS / 20)) < 0)
        return failed("a sleep failed");
    double before_ns = cpu_ns();
    if (skein_sleep(skein_deadline_in(IDLE_NS)) < 0)
        return failed("a sleep failed");
    ours->ns = cpu_ns() - before_ns;
    return 0;
}

static double
measure_ours(int (*main_fn)(void *arg), uint64_t count, uint64_t idle_poll_ns)
{
    struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    struct ours ours = {.count = count};
    char why[SKEIN_WHY_BYTES_MAX];
    int result;
    options.shard_count = 2;
    options.cpus = "0-1";
    options.idle_poll_ns = idle_poll_ns;
    if (skein_runtime_run(&options, main_fn, &ours, &result, why) < 0) {
        fprintf(stderr, "shards: %s\n", why);
        exit(1);
    }
    if (result != 0)
        exit(1);
    return ours.ns;
}

static void
print_pair(const char *name, struct series *mine, struct series *bare, double target)
{
    printf("%-9s %8.0f ns (%.0f-%.0f)  bare %8.0f ns (%.0f-%.0f)  %.2f times; at most %.1f\n", name,
           series_median(mine), mine->values[0], mine->values[mine->count - 1], series_median(bare),
           bare->values[0], bare->values[bare->count - 1],
           series_median(mine) / series_median(bare), target);
}

int
main(int argc, char **argv)
{
    bool json = argc > 1 && strcmp(argv[1], "--json") == 0;
    uint64_t divisor = argc > 2 ? strtoull(argv[2], NULL, 10) : 1;
    if (divisor < 1 || divisor > WAKES) {
        fprintf(stderr, "usage: bench_shards [--json [DIVISOR, 1 to %d]]\n", WAKES);
        return 64;
    }
    struct series call = {0};
    struct series line = {0};
    struct series message = {0};
    struct series per_line = {0};
    struct series wake = {0};
    struct series event = {0};
    for (int i = 0; i < REPEATS; i++) {
        series_add(&call, measure_ours(call_main, CALLS / divisor, SKEIN_IDLE_POLL_ALWAYS));
        series_add(&line, measure_bare(line_other, line_first, LINES / divisor));
        series_add(&message,
                   measure_ours(messages_main, MESSAGES / divisor, SKEIN_IDLE_POLL_ALWAYS));
        series_add(&per_line, line.values[i] / message.values[i]);
        series_add(&event, measure_bare(event_other, event_first, WAKES / divisor));
        series_add(&wake, measure_ours(wake_main, WAKES / divisor, 0));
    }
    double idle = 100 * measure_ours(idle_main, 0, SKEIN_IDLE_POLL_AUTO) / (double)IDLE_NS;
    struct series *all[] = {&call, &line, &message, &wake, &event, &per_line};
    for (size_t i = 0; i < BASE_COUNT_OF(all); i++)
        series_sort(all[i]);
    double rate = 1e3 / series_median(&message);
    if (json) {
        static const char *const names[] = {"call_ns", "line_ns",    "message_ns",
                                            "wake_ns", "eventfd_ns", "messages_per_line"};
        printf("{");
        for (size_t i = 0; i < BASE_COUNT_OF(all); i++) {
            series_print_json(names[i], all[i]);
            printf(", ");
        }
        printf("\"call_ratio\":%.3f,\"messages_per_second\":%.0f,\"wake_ratio\":%.3f,"
               "\"idle_cpu_percent\":%.4f,\"repeats\":%d}\n",
               series_median(&call) / series_median(&line), rate * 1e6,
               series_median(&wake) / series_median(&event), idle, REPEATS);
        return 0;
    }
    print_pair("call", &call, &line, 4);
    print_pair("wake", &wake, &event, 1.2);
    printf("messages  %8.1f M/s (%.1f-%.1f); at least 20\n", rate,
           1e3 / message.values[message.count - 1], 1e3 / message.values[0]);
    printf("          %8.1f in the time of a cache line (%.1f-%.1f)\n", series_median(&per_line),
           per_line.values[0], per_line.values[per_line.count - 1]);
    printf("idle      %8.4f %% of a processor, of two shards together\n", idle);
    return 0;
}
