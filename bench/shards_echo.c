/* SPDX-License-Identifier: Apache-2.0 */

/*
 * shards_echo - what a request costs when two shards serve instead of one.
 *
 *     shards_echo [--json]
 *
 * A TCP echo of 64 bytes behind skein_listener, in a process of its own, with 64 connections a
 * shard, each with one request in flight. Two processes drive it, one on each of processors 0 and
 * 1, so that every shard has the same neighbours: a driver on its own processor and, for half of
 * its connections, one on the other. Measured interleaved with one shard and with two, and with one
 * bare loop of bench/echo.h and with two: the server's processor time for a request, and how the
 * connections were split.
 */
#include <errno.h>
#include <math.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/assert.h"
#include "bench/echo.h"
#include "bench/series.h"
#include "skein/core.h"
#include "skein/listener.h"

#define SECONDS 1
#define CONNECTIONS_EACH 64
#define SHARDS_MAX 2
#define DRIVERS 2
#define WARM_UP_NS 200000000.0
#define REQUEST_BYTES 64

/* What the server says at the end. */
struct report {
    uint64_t served[SHARDS_MAX];
    uint64_t given;
    uint32_t imbalance;
};

/* Processes that serve, each at a port of its own. */
struct server {
    pid_t pids[SHARDS_MAX];
    uint16_t ports[SHARDS_MAX];
    unsigned count;
    int control; /* of ours: a byte over it asks for the report */
};

/* ---- the servers ---- */

static void
echo(void *arg, int handle, const struct skein_addr *peer)
{
    char data[REQUEST_BYTES];
    ssize_t n;
    while ((n = skein_socket_recv(handle, data, sizeof(data), SKEIN_NEVER)) > 0)
        if (skein_socket_send(handle, data, (size_t)n, SKEIN_NEVER) < 0)
            return;
}

static void
say(int control, const void *data, size_t count)
{
    ssize_t written = write(control, data, count);
    skein_assert(written == (ssize_t)count);
}

static void
wait_for_byte(int control)
{
    char byte;
    int rc = skein_net_wait(control, SKEIN_READABLE, SKEIN_NEVER);
    skein_assert(rc == 0);
    ssize_t got = read(control, &byte, 1);
    skein_assert(got == 1);
}

static int
server_main(void *arg)
{
    int control = *(int *)arg;
    struct skein_listener *listener;
    struct skein_listener_options options = {
        .endpoint = {.addr = {.ip = {[10] = 0xff, [11] = 0xff, [12] = 127, [15] = 1}}},
        .serve = echo};
    struct skein_listener_stats stats[SHARDS_MAX];
    struct report report = {0};
    int rc = skein_listener_start(&listener, &options);
    if (rc < 0)
        return rc;
    uint16_t port = skein_listener_port(listener);
    say(control, &port, sizeof(port));
    wait_for_byte(control);
    rc = skein_listener_stats_read(listener, stats);
    skein_assert(rc == 0);
    for (unsigned i = 0; i < skein_shard_count(); i++) {
        report.served[i] = stats[i].served_count;
        report.given += stats[i].given_count;
    }
    report.imbalance = skein_listener_imbalance(stats, skein_shard_count());
    say(control, &report, sizeof(report));
    skein_listener_stop(listener);
    return 0;
}

static void
serve(int control, unsigned shard_count)
{
    struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    char why[SKEIN_WHY_BYTES];
    int result = 0;
    options.shard_count = shard_count;
    options.cpus = "0-1";
    options.idle_poll_ns = 0;
    int rc = skein_runtime_run(&options, server_main, &control, &result, why);
    if (rc < 0)
        fprintf(stderr, "shards_echo: %s\n", why);
    _exit(rc < 0 || result < 0);
}

static void
pin_to(int cpu)
{
    cpu_set_t set;
    CPU_ZERO(&set);
    CPU_SET(cpu, &set);
    int rc = sched_setaffinity(0, sizeof(set), &set);
    skein_assert(rc == 0);
}

static void
start_ours(struct server *server, unsigned shard_count)
{
    int control[2];
    int rc = socketpair(AF_UNIX, SOCK_STREAM, 0, control);
    skein_assert(rc == 0);
    if ((server->pids[0] = fork()) == 0)
        serve(control[1], shard_count);
    close(control[1]);
    server->control = control[0];
    server->count = 1;
    if (read(server->control, server->ports, sizeof(uint16_t)) != sizeof(uint16_t))
        exit(1);
}

/* As many loops that know nothing of each other. */
static void
start_bare(struct server *server, unsigned loop_count)
{
    for (unsigned i = 0; i < loop_count; i++) {
        struct sockaddr_in addr = {.sin_family = AF_INET,
                                   .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
        socklen_t bytes = sizeof(addr);
        int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
        int rc = bind(fd, (struct sockaddr *)&addr, bytes);
        skein_assert(rc == 0 && listen(fd, 4 * CONNECTIONS_EACH) == 0 &&
                     getsockname(fd, (struct sockaddr *)&addr, &bytes) == 0);
        server->ports[i] = ntohs(addr.sin_port);
        if ((server->pids[i] = fork()) == 0) {
            pin_to((int)i);
            echo_serve_bare(fd);
        }
        close(fd);
    }
    server->count = loop_count;
    server->control = -1;
}

static double
server_cpu_ns(const struct server *server)
{
    double sum_ns = 0;
    for (unsigned i = 0; i < server->count; i++) {
        struct timespec cpu = {0};
        clockid_t clock;
        int rc = clock_getcpuclockid(server->pids[i], &clock);
        skein_assert(rc == 0 && clock_gettime(clock, &cpu) == 0);
        sum_ns += (double)cpu.tv_sec * 1e9 + (double)cpu.tv_nsec;
    }
    return sum_ns;
}

static void
stop(struct server *server, struct report *out_report)
{
    if (server->control >= 0) {
        say(server->control, "e", 1);
        if (read(server->control, out_report, sizeof(*out_report)) != sizeof(*out_report))
            exit(1);
        close(server->control);
    }
    for (unsigned i = 0; i < server->count; i++) {
        if (server->control < 0)
            kill(server->pids[i], SIGKILL);
        waitpid(server->pids[i], NULL, 0);
    }
}

/* ---- the clients ---- */

static int
dial(uint16_t port)
{
    int one = 1;
    struct sockaddr_in addr = {
        .sin_family = AF_INET, .sin_port = htons(port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    skein_assert(fd >= 0);
    skein_assert(connect(fd, (struct sockaddr *)&addr, sizeof(addr)) == 0);
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof(one));
    return fd;
}

/* Answers between @begin_ns and @end_ns. */
static uint64_t
drive(int epoll, double begin_ns, double end_ns)
{
    struct epoll_event events[256];
    char data[REQUEST_BYTES];
    uint64_t count = 0;
    double now_ns;
    while ((now_ns = clock_ns()) < end_ns) {
        int n = epoll_wait(epoll, events, 256, 100);
        for (int i = 0; i < n; i++) {
            ssize_t got = recv(events[i].data.fd, data, sizeof(data), MSG_DONTWAIT);
            skein_assert(got == REQUEST_BYTES || (got < 0 && errno == EAGAIN));
            if (got < 0)
                continue;
            count += now_ns >= begin_ns;
            skein_assert(send(events[i].data.fd, data, sizeof(data), 0) == REQUEST_BYTES);
        }
    }
    return count;
}

/* A driver's whole life: the count goes to @result. */
static void
driver(int cpu, const struct server *server, unsigned connections, double begin_ns, int result)
{
    char data[REQUEST_BYTES] = {0};
    int epoll = epoll_create1(EPOLL_CLOEXEC);
    pin_to(cpu);
    for (unsigned i = 0; i < connections; i++) {
        struct epoll_event event = {.events = EPOLLIN,
                                    .data.fd = dial(server->ports[i % server->count])};
        int rc = epoll_ctl(epoll, EPOLL_CTL_ADD, event.data.fd, &event);
        skein_assert(rc == 0);
        ssize_t sent = send(event.data.fd, data, sizeof(data), 0);
        skein_assert(sent == REQUEST_BYTES);
    }
    uint64_t count = drive(epoll, begin_ns, begin_ns + SECONDS * 1e9);
    say(result, &count, sizeof(count));
    _exit(0);
}

static void
sleep_until(double at_ns)
{
    double left_ns = at_ns - clock_ns();
    if (left_ns > 0)
        usleep((useconds_t)(left_ns / 1e3));
}

/* What one kind of server was measured to cost, with one shard and with two. */
struct kind {
    const char *name;
    void (*start)(struct server *server, unsigned shard_count);
    struct series cpu_ns[SHARDS_MAX]; /* a request */
    struct series rate[SHARDS_MAX];
};

static void
measure(struct kind *kind, unsigned shard_count, struct report *out_report)
{
    int results[2];
    uint64_t count = 0;
    struct server server;
    pid_t drivers[DRIVERS];
    int rc = pipe(results);
    skein_assert(rc == 0);
    kind->start(&server, shard_count);
    double begin_ns = clock_ns() + WARM_UP_NS;
    for (int i = 0; i < DRIVERS; i++)
        if ((drivers[i] = fork()) == 0)
            driver(i, &server, CONNECTIONS_EACH * shard_count / DRIVERS, begin_ns, results[1]);
    sleep_until(begin_ns);
    double cpu_ns = server_cpu_ns(&server);
    sleep_until(begin_ns + SECONDS * 1e9);
    cpu_ns = server_cpu_ns(&server) - cpu_ns;
    for (int i = 0; i < DRIVERS; i++) {
        uint64_t part;
        if (read(results[0], &part, sizeof(part)) != sizeof(part))
            exit(1);
        count += part;
    }
    stop(&server, out_report);
    for (int i = 0; i < DRIVERS; i++)
        waitpid(drivers[i], NULL, 0);
    close(results[0]);
    close(results[1]);
    series_add(&kind->rate[shard_count - 1], (double)count / SECONDS);
    series_add(&kind->cpu_ns[shard_count - 1], cpu_ns / (double)count);
}

static void
print_kind(struct kind *kind)
{
    for (int i = 0; i < SHARDS_MAX; i++) {
        double median_ns = series_median(&kind->cpu_ns[i]);
        printf("%-11s %d   %6.0f ns of the server a request (%.0f-%.0f), %.0f a second\n",
               kind->name, i + 1, median_ns, kind->cpu_ns[i].values[0],
               kind->cpu_ns[i].values[kind->cpu_ns[i].count - 1], series_median(&kind->rate[i]));
    }
    printf("              two to one: %.2f times\n",
           series_median(&kind->cpu_ns[1]) / series_median(&kind->cpu_ns[0]));
}

static void
print_json(struct kind *ours, struct kind *bare, double share_worst)
{
    printf("{");
    series_print_json("cpu_ns_one", &ours->cpu_ns[0]);
    printf(", ");
    series_print_json("cpu_ns_two", &ours->cpu_ns[1]);
    printf(", ");
    series_print_json("bare_cpu_ns_one", &bare->cpu_ns[0]);
    printf(", ");
    series_print_json("bare_cpu_ns_two", &bare->cpu_ns[1]);
    printf(", \"share_worst\": %.3f}\n", share_worst);
}

int
main(int argc, char **argv)
{
    bool json = argc > 1 && strcmp(argv[1], "--json") == 0;
    struct kind ours = {.name = "shards", .start = start_ours};
    struct kind bare = {.name = "bare loops", .start = start_bare};
    double share_worst = 0.5;
    struct report report = {0};
    for (int i = 0; i < SERIES_REPEATS; i++)
        for (unsigned shards = 1; shards <= SHARDS_MAX; shards++) {
            measure(&bare, shards, &report);
            measure(&ours, shards, &report);
            double share = (double)report.served[0] / (double)(report.served[0] + report.served[1]);
            if (shards > 1 && fabs(share - 0.5) > fabs(share_worst - 0.5))
                share_worst = share;
        }
    if (json) {
        print_json(&ours, &bare, share_worst);
        return 0;
    }
    print_kind(&ours);
    print_kind(&bare);
    printf("connections %.1f %% on shard 0 at worst, 50 +/- 5; %llu handed over last\n",
           100 * share_worst, (unsigned long long)report.given);
    return 0;
}
