/* SPDX-License-Identifier: Apache-2.0 */
#include "bench/messaging/peer.h"

#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

/* The time of a publication follows libzmq's topic. The stride is a prime, so that the samples
 * cover all positions in a batch. */
#define FEED_TIME_OFFSET 8
#define FEED_BYTES_MIN 20
#define FEED_SAMPLE_STRIDE 17
#define FEED_SAMPLE_COUNT_MAX 65536
#define CROWD_WARMUP_COUNT 5 /* bursts */

static cpu_set_t processors;
static uint64_t start_ns, start_cpu_ns, median_ns;
static char topics[PEER_FANOUT_TOPICS][8];

static uint64_t
clock_ns(clockid_t clock)
{
    struct timespec now;
    clock_gettime(clock, &now);
    return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

void
peer_fail(const char *what)
{
    fprintf(stderr, "failed: %s\n", what);
    exit(1);
}

void
peer_ready(void)
{
    fputs("ready\n", stderr);
}

void
peer_wait_for_kill(void)
{
    for (;;)
        pause();
}

void
peer_start(void)
{
    start_cpu_ns = clock_ns(CLOCK_PROCESS_CPUTIME_ID);
    start_ns = clock_ns(CLOCK_MONOTONIC);
}

void
peer_report(size_t count)
{
    double seconds = (double)(clock_ns(CLOCK_MONOTONIC) - start_ns) / 1e9;
    double cpu_ns = (double)(clock_ns(CLOCK_PROCESS_CPUTIME_ID) - start_cpu_ns);
    printf("{\"per_sec\":%.0f,\"cpu_ns\":%.1f,\"p50_us\":%.2f}\n", (double)count / seconds,
           cpu_ns / (double)count, (double)median_ns / 1e3);
    fflush(stdout);
}

static int
compare(const void *a, const void *b)
{
    return (*(const uint64_t *)a > *(const uint64_t *)b) -
           (*(const uint64_t *)a < *(const uint64_t *)b);
}

void
peer_requests(const struct peer *peer, void (*send)(const struct peer *, void *),
              void (*receive)(const struct peer *, void *), void *socket)
{
    for (size_t i = 0; i < PEER_WARMUP_COUNT; i++) {
        send(peer, socket);
        receive(peer, socket);
    }
    /* Only lone requests are timed, so that the clock does not slow down the throughput runs. */
    uint64_t *trips = peer->outstanding == 1 ? calloc(peer->count, sizeof(*trips)) : NULL;
    peer_start();
    for (size_t sent = 0, received = 0; received < peer->count; received++) {
        uint64_t sent_ns = trips ? clock_ns(CLOCK_MONOTONIC) : 0;
        for (; sent < peer->count && sent - received < peer->outstanding; sent++)
            send(peer, socket);
        receive(peer, socket);
        if (trips)
            trips[received] = clock_ns(CLOCK_MONOTONIC) - sent_ns;
    }
    if (trips) {
        qsort(trips, peer->count, sizeof(*trips), compare);
        median_ns = trips[peer->count / 2];
    }
    peer_report(peer->count);
    free(trips);
}

static _Noreturn void
report_crowd(const struct peer *peer)
{
    peer_report(peer->count * PEER_CROWD_BURST_COUNT * PEER_FANOUT_SUBSCRIBERS);
    peer_wait_for_kill();
}

void
peer_crowd_publish(const struct peer *peer, void (*send)(const struct peer *, void *),
                   void (*receive)(const struct peer *, void *), void *socket, void *pacer)
{
    for (size_t burst = 0; burst < CROWD_WARMUP_COUNT + peer->count; burst++) {
        if (burst == CROWD_WARMUP_COUNT)
            peer_start();
        for (size_t i = 0; i < PEER_CROWD_BURST_COUNT; i++)
            send(peer, socket);
        receive(peer, pacer);
    }
    report_crowd(peer);
}

void
peer_crowd_receive(const struct peer *peer, void (*send)(const struct peer *, void *),
                   void (*receive)(const struct peer *, void *), void **sockets, void *pacer)
{
    for (size_t burst = 0; burst < CROWD_WARMUP_COUNT + peer->count; burst++) {
        if (burst == CROWD_WARMUP_COUNT)
            peer_start();
        for (size_t i = 0; i < PEER_FANOUT_SUBSCRIBERS; i++)
            for (size_t k = 0; k < PEER_CROWD_BURST_COUNT; k++)
                receive(peer, sockets[i]);
        send(peer, pacer);
    }
    report_crowd(peer);
}

void
peer_feed_pace(const struct peer *peer, size_t index)
{
    uint64_t due_ns = start_ns + index * (1000000000 / PEER_FEED_PER_SECOND);
    struct timespec due = {(time_t)(due_ns / 1000000000), (long)(due_ns % 1000000000)};
    if (clock_ns(CLOCK_MONOTONIC) < due_ns)
        clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &due, NULL);
    uint64_t now_ns = clock_ns(CLOCK_MONOTONIC);
    peer_require(peer->size >= FEED_BYTES_MIN);
    memcpy(peer->body + FEED_TIME_OFFSET, &now_ns, sizeof(now_ns));
}

void
peer_feed_note(const struct peer *peer, size_t index, const void *body)
{
    static uint64_t delays[FEED_SAMPLE_COUNT_MAX];
    static size_t count;
    if (index % FEED_SAMPLE_STRIDE == 0 && count < FEED_SAMPLE_COUNT_MAX) {
        uint64_t sent_ns;
        memcpy(&sent_ns, (const char *)body + FEED_TIME_OFFSET, sizeof(sent_ns));
        delays[count++] = clock_ns(CLOCK_MONOTONIC) - sent_ns;
    }
    if (index + 1 < peer->count)
        return;
    qsort(delays, count, sizeof(delays[0]), compare);
    uint64_t p50_ns = delays[count / 2], p99_ns = delays[count * 99 / 100];
    printf("{\"p50_us\":%.0f,\"p99_us\":%.0f}\n", (double)p50_ns / 1e3, (double)p99_ns / 1e3);
    fflush(stdout);
}

const char *
peer_feed_own_topic(void)
{
    static char topic[16];
    snprintf(topic, sizeof(topic), "u%d", (int)getpid());
    return topic;
}

void
peer_feed_sides(const struct peer *peer, struct peer *out_front, struct peer *out_back)
{
    static char front_url[256];
    const char *comma = strchr(peer->url, ',');
    peer_require(comma != NULL);
    snprintf(front_url, sizeof(front_url), "%.*s", (int)(comma - peer->url), peer->url);
    *out_front = *out_back = *peer;
    out_front->url = front_url;
    out_back->url = comma + 1;
}

void
peer_pin(int index)
{
    for (int cpu = 0; cpu < CPU_SETSIZE; cpu++) {
        if (CPU_ISSET(cpu, &processors) && index-- == 0) {
            cpu_set_t one;
            CPU_ZERO(&one);
            CPU_SET(cpu, &one);
            peer_require(sched_setaffinity(0, sizeof(one), &one) == 0);
        }
    }
}

const char *
peer_fanout_topic(size_t index)
{
    return topics[index % PEER_FANOUT_TOPICS];
}

int
main(int argc, char **argv)
{
    for (const struct peer_mode *mode = peer_modes; argc == 7 && mode->name; mode++) {
        if (strcmp(mode->name, argv[1]) != 0)
            continue;
        struct peer peer = {.url = argv[2],
                            .size = strtoul(argv[3], NULL, 10),
                            .count = strtoul(argv[4], NULL, 10),
                            .outstanding = strtoul(argv[5], NULL, 10),
                            .poll = argv[6][0] == '1'};
        peer_require(peer.size >= 8 && peer.count >= 2 && peer.outstanding >= 1);
        peer_require((peer.body = malloc(peer.size)) != NULL);
        memset(peer.body, 'x', peer.size);
        for (unsigned i = 0; i < PEER_FANOUT_TOPICS; i++)
            snprintf(topics[i], sizeof(topics[i]), "t.%02u", i);
        peer_require(sched_getaffinity(0, sizeof(processors), &processors) == 0);
        mode->run(&peer);
        free(peer.body);
        return 0;
    }
    fprintf(stderr, "usage: %s MODE URL SIZE COUNT OUTSTANDING POLL\n", argv[0]);
    return 64;
}
