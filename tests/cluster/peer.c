/* SPDX-License-Identifier: Apache-2.0 */
/*
 * peer NAME LISTEN DISCOVER TEXT: a gossip node that sends each character of TEXT to every node
 * that joins, and prints what it receives and each outcome. Digits are ordered and durable, and the
 * others are sent at most once. Its handler fails for "!", refuses "?", and takes a while. It also
 * runs with the libraries of a release.
 */
#include <ctype.h>
#include <stdio.h>

#include "base/units.h"
#include "skein/cluster.h"
#include "skein/fiber.h"
#include "skein/runtime.h"

static struct skein_cluster *cluster;
static char why[SKEIN_WHY_BYTES_MAX];

static int
on_message(void *arg, const struct skein_cluster_message *message)
{
    char letter = *(const char *)message->data;
    skein_sleep(skein_deadline_in(30 * MS_NS));
    printf("received %c\n", letter);
    if (letter == '?')
        return skein_cluster_refuse(cluster, message);
    return isalnum(letter) ? 0 : -SKEIN_EINVALID;
}

static void
on_outcome(void *arg, uint64_t id, const struct skein_public_key *to, int status)
{
    if (status == -SKEIN_EREFUSED)
        puts("outcome refused");
    else
        puts(status == 0 ? "outcome accepted" : "outcome failed");
}

static int
run(void *arg)
{
    char **argv = arg;
    struct skein_cluster_event event;
    const struct skein_cluster_send_options durable = {SKEIN_CLUSTER_ORDERED, .durable = true};
    const struct skein_cluster_options options = {.secret = "sixteen bytes or more",
                                                  .name = argv[1],
                                                  .data_dir = argv[1],
                                                  .listen = argv[2],
                                                  .discover = argv[3],
                                                  .on_message = on_message,
                                                  .on_outcome = on_outcome};
    int rc = skein_gossip_cluster_open(&cluster, &options, why);
    while (rc == 0 && (rc = skein_cluster_event_next(cluster, &event, SKEIN_NEVER)) == 0) {
        for (const char *at = argv[4]; rc == 0 && event.kind == SKEIN_CLUSTER_ON_JOINED && *at;
             at++)
            rc = skein_cluster_send(cluster, &event.member.id, at, 1,
                                    isdigit(*at) ? &durable : NULL, NULL, SKEIN_NEVER);
        printf("%s %s\n", event.member.name, skein_cluster_event_name(event.kind));
    }
    fprintf(stderr, "peer: %s: %s\n", skein_error_text(rc), why);
    skein_cluster_close(cluster);
    return 1;
}

int
main(int argc, char **argv)
{
    struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    int result;
    options.shard_count = 1;
    options.pin = false;
    setvbuf(stdout, NULL, _IOLBF, 0);
    return argc == 5 && skein_runtime_run(&options, run, argv, &result, why) == 0 ? result : 64;
}
