/* SPDX-License-Identifier: Apache-2.0 */
/* The job queue of tests/node, whose `start` also reaches every shard. */
#include <skein/call.h>

#include "tests/node/job_queue/queue.h"

static struct skein_node_options example;

static int64_t
greet(void *arg)
{
    return 0;
}

static int
start(void *arg, struct skein_node *node, const char *listen, char out_why[512])
{
    int rc = (int)skein_call(0, greet, NULL, SKEIN_NEVER);
    if (rc == 0)
        rc = skein_call_all(greet, NULL, NULL, SKEIN_NEVER);
    return rc < 0 ? rc : example.start(arg, node, listen, out_why);
}

int
main(int argc, char **argv)
{
    struct service service;
    struct skein_node_options options = example = queue_service(&service);
    options.start = start;
    return skein_node_main(&options, argc, argv);
}
