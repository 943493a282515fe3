/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Nodes that find each other, greet every newcomer and report failures. Start it in several
 * terminals, and kill one:
 *
 *     export CLUSTER_SECRET=$(openssl rand -hex 32)      the same in all of them
 *     cluster_hello alice 127.0.0.1:7301 seeds:127.0.0.1:7301
 *     cluster_hello bob   127.0.0.1:7302 seeds:127.0.0.1:7301
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <skein/cluster.h>
#include <skein/runtime.h>

static int
on_message(void *arg, const struct skein_cluster_message *message)
{
    printf("received: %.*s\n", (int)message->count, (const char *)message->data);
    return 0; /* the sender now learns that it was delivered */
}

static void
on_outcome(void *arg, uint64_t id, const struct skein_public_key *to, int status)
{
    printf("greeting: %s\n", status == 0 ? "delivered" : skein_error_text(status));
}

static int
run(void *arg)
{
    char **argv = arg, why[SKEIN_WHY_BYTES_MAX], greeting[100];
    struct skein_cluster_options options = SKEIN_CLUSTER_OPTIONS_INIT;
    struct skein_cluster_send_options ordered = SKEIN_CLUSTER_SEND_OPTIONS_INIT;
    ordered.guarantee = SKEIN_CLUSTER_ORDERED;
    struct skein_cluster_event event;
    struct skein_cluster *cluster;
    options.secret = getenv("CLUSTER_SECRET");
    options.name = argv[1];
    options.listen = argv[2];
    options.discover = argv[3];
    options.on_message = on_message;
    options.on_outcome = on_outcome;
    if (skein_gossip_cluster_open(&cluster, &options, why) < 0) {
        fprintf(stderr, "cluster_hello: %s\n", why);
        return 1;
    }
    snprintf(greeting, sizeof greeting, "hello from %s", options.name);
    while (skein_cluster_event_next(cluster, &event, SKEIN_NEVER) == 0) {
        printf("%s %s\n", event.member.name, skein_cluster_event_name(event.kind));
        if (event.kind != SKEIN_CLUSTER_ON_JOINED)
            continue;
        int rc = skein_cluster_send(cluster, &event.member.id, greeting, strlen(greeting), &ordered,
                                    NULL, SKEIN_NEVER);
        if (rc < 0)
            printf("greeting: %s\n", skein_error_text(rc));
    }
    skein_cluster_close(cluster);
    return 0;
}

int
main(int argc, char **argv)
{
    char why[SKEIN_WHY_BYTES_MAX] =
        "usage: CLUSTER_SECRET=... cluster_hello NAME ADDR:PORT DISCOVER";
    struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    options.shard_count = 1;
    options.pin = false; /* several of these processes may share a machine */
    int result;
    setvbuf(stdout, NULL, _IOLBF, 0);
    if (argc == 4 && getenv("CLUSTER_SECRET") &&
        skein_runtime_run(&options, run, argv, &result, why) == 0)
        return result;
    fprintf(stderr, "%s\n", why);
    return 2;
}
