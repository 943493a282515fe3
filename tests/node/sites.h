/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_NODE_SITES_H
#define TESTS_NODE_SITES_H

/* Opens the nodes of a simulated service, and calls them. */
#include <stdio.h>
#include <string.h>

#include "base/units.h"
#include "skein/core.h"
#include "skein/node_cluster.h"
#include "skein/sim.h"
#include "tests/support/check.h"

#define ALONE "--peers 1=10.0.0.1:7101 --allow-plaintext "
#define THREE "--peers 1=10.0.0.1:7101,2=10.0.0.2:7101,3=10.0.0.3:7101 --allow-plaintext "
#define SOON skein_deadline_in(5 * SECOND_NS)

static struct check check;

struct site {
    struct skein_sim *sim;
    uint32_t number;
    struct skein_node_options options;
    struct skein_machine_extras extras;
    struct skein_node *node;
    char flags[300], *argv[24], why[512];
};

static inline int
open_site(struct site *site, const char *flags)
{
    int argc = 0;
    char *rest;
    snprintf(site->flags, sizeof site->flags, "--preset testing --node %u %s", site->number, flags);
    for (char *word = strtok_r(site->flags, " ", &rest); word; word = strtok_r(NULL, " ", &rest))
        site->argv[argc++] = word;
    return skein_node_open_with(&site->node, &site->options, &site->extras, argc, site->argv,
                                site->why);
}

static inline void
pause_ms(uint64_t ms)
{
    (void)!skein_sleep(skein_deadline_in(ms * MS_NS));
}

static inline void
must_open(struct site *site, const char *flags)
{
    if (open_site(site, flags) == 0)
        return;
    skein_sim_fail(site->sim, "%s", site->why);
    (void)!skein_sleep(SKEIN_NEVER);
}

/* **Returns** the number in the reply, or an error. */
static inline int64_t
submit(struct site *site, struct skein_partition_request request)
{
    struct skein_bytes reply;
    int64_t number = 0;
    int rc = skein_node_request(site->node, &request, &reply, SOON);
    if (rc == 0 && reply.count == sizeof number)
        memcpy(&number, reply.data, sizeof number);
    if (rc == 0)
        skein_bytes_unref(&reply);
    return rc < 0 ? rc : number;
}

static inline void
await_partitions(struct site *site, uint32_t count)
{
    struct skein_partitions_status status = {0};
    while (skein_partitions_list(skein_node_partitions(site->node), &status, NULL, 0, SOON) < 0 ||
           !status.settled || status.partition_count < count)
        pause_ms(100);
}

static inline bool
lists_problem(struct site *site, const char *code)
{
    char *result = NULL;
    bool is_listed = skein_node_manage(site->node, "get-cluster", NULL, &result, site->why) == 0 &&
                     strstr(result, code);
    skein_free(result);
    return is_listed;
}

#endif
