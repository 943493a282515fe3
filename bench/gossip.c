/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Gossip on a simulated network with 5 % packet loss and a delay of up to 10 ms each way. All times
 * are simulated, so the figures do not depend on the machine. It exits with 1 if a target is
 * missed.
 *
 *     bench_gossip [MINUTES]
 */
#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/units.h"
#include "tests/support/gossip_net.h"

#define CRASHES 10u

struct figures {
    double joined_s, bytes_per_second, mean_s, worst_s;
    uint64_t false_failure_count;
};

static struct figures
measure(uint32_t count, uint64_t seconds)
{
    struct gossip_net net;
    struct figures figures = {0};
    gossip_net_init(&net, count, 50, 1);
    figures.joined_s = (double)gossip_net_settle(&net, 300 * SECOND_NS) / SECOND_NS;
    gossip_net_run(&net, 30 * SECOND_NS);

    net.sent_bytes = 0;
    gossip_net_run(&net, seconds * SECOND_NS);
    figures.bytes_per_second = (double)net.sent_bytes / count / (double)seconds;

    for (uint32_t i = 0; i < CRASHES; i++) {
        gossip_net_crash(&net, i * (count / CRASHES));
        double took_s = (double)gossip_net_settle(&net, 300 * SECOND_NS) / SECOND_NS;
        figures.mean_s += took_s / CRASHES;
        figures.worst_s = fmax(figures.worst_s, took_s);
        gossip_net_run(&net, 2 * SECOND_NS);
    }
    figures.false_failure_count = net.false_failure_count;
    gossip_net_deinit(&net);
    printf("%5u %13.1f s %10.1f s %6.1f s %15" PRIu64 " %17.0f\n", count, figures.joined_s,
           figures.mean_s, figures.worst_s, figures.false_failure_count, figures.bytes_per_second);
    return figures;
}

int
main(int argc, char **argv)
{
    uint64_t minutes = argc > 1 ? strtoull(argv[1], NULL, 10) : 10;
    if (argc > 2 || minutes < 1 || minutes > 1440) {
        fprintf(stderr, "usage: bench_gossip [MINUTES]   (1 to 1440; default 10)\n");
        return 64;
    }
    printf("Gossip, simulated with 5 %% loss: %" PRIu64 " quiet minutes, then %u crashes\n"
           "nodes  all know all  crash known: mean, worst  false failures  bytes/s per node\n",
           minutes, CRASHES);
    struct figures small = measure(100, minutes * 60), large = measure(1000, minutes * 60);
    double growth = large.bytes_per_second / small.bytes_per_second, bound = log(1000) / log(100);
    printf("crash known everywhere: %.1f s (required 30 s, goal 10 s)\n"
           "healthy nodes declared failed: %" PRIu64 " (required 0)\n"
           "traffic per node, 1,000 over 100 nodes: %.2f (required at most %.2f)\n",
           large.worst_s, large.false_failure_count, growth, bound);
    return large.worst_s > 30 || large.false_failure_count > 0 || growth > bound;
}
