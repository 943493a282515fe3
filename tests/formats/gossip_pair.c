/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Two nodes of skein/cluster.h, with their data in the folders `sender` and `receiver`. It uses
 * only public headers, so that it also builds against a release. The ports are fixed, so
 * samples_test.py runs it in a network namespace.
 *
 *   gossip_pair          the receiver joins, prints its ticket, and refuses a durable message
 *   gossip_pair TICKET   the ticket is spent, but they meet again, and print the message
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "skein/cluster.h"
#include "skein/fiber.h"
#include "skein/runtime.h"
#include "skein/timer.h"

static bool is_writing;
static char why[SKEIN_WHY_BYTES_MAX];

static void
check(int rc)
{
    if (rc >= 0)
        return;
    fprintf(stderr, "gossip_pair: %s: %s\n", skein_error_text(rc), why);
    exit(1);
}

static int
on_message(void *arg, const struct skein_cluster_message *message)
{
    if (is_writing)
        return -SKEIN_EAGAIN;
    printf("%.*s\n", (int)message->count, (const char *)message->data);
    return 0;
}

static void
leave_message(struct skein_cluster *sender)
{
    const struct skein_cluster_send_options durable = {SKEIN_CLUSTER_ORDERED, .durable = true,
                                                       .timeout_ns = SKEIN_NEVER};
    const char *text = "a stored message";
    while (access("sender/peers", F_OK) != 0 || access("receiver/peers", F_OK) != 0)
        check(skein_sleep(skein_deadline_in(10000000)));
    check(skein_cluster_send_tag(sender, "receiver", text, strlen(text), &durable, NULL,
                                 SKEIN_NEVER));
}

static int
run(void *arg)
{
    struct skein_cluster *sender, *receiver;
    char ticket[SKEIN_CLUSTER_TICKET_BYTES];
    const struct skein_cluster_options sending = {.secret = "the secret of a stored sample",
                                                  .data_dir = "sender",
                                                  .listen = "127.0.0.1:7301"};
    const struct skein_cluster_options receiving = {.ticket = is_writing ? ticket : arg,
                                                    .data_dir = "receiver",
                                                    .listen = "127.0.0.1:7302",
                                                    .tags = "receiver",
                                                    .on_message = on_message};
    check(skein_gossip_cluster_open(&sender, &sending, why));
    if (is_writing) {
        check(skein_cluster_invite(sender, UINT64_C(600000000000), ticket));
        fputs(ticket, stdout);
    }
    check(skein_gossip_cluster_open(&receiver, &receiving, why));
    if (is_writing)
        leave_message(sender);
    else
        check(skein_cluster_flush(sender, SKEIN_NEVER));
    skein_cluster_close(receiver);
    skein_cluster_close(sender);
    return 0;
}

int
main(int argc, char **argv)
{
    struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    int result;
    options.shard_count = 1;
    is_writing = argc == 1;
    check(skein_runtime_run(&options, run, argv[1], &result, why));
    return result;
}
