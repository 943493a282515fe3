/* SPDX-License-Identifier: Apache-2.0 */
/* skein cluster invite. The ticket alone goes to standard output, so that a script can keep it. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "app/cluster/cluster.h"
#include "replica/keys/ticket.h"
#include "skein/error.h"

static int
print_ticket(const struct cluster *cluster, struct bytes reply)
{
    struct ticket ticket;
    struct bytes data;
    char why[256], text[TICKET_TEXT_BYTES];
    if (ticket_parse((const char *)reply.data, reply.count, &ticket, &data, why) < 0) {
        fprintf(stderr, "skein cluster: the leader's answer: %s\n", why);
        return 1;
    }
    ticket_format(data, text);
    bytes_unref(&data);
    if (cluster->options.json) {
        printf("{\"node\": %u, \"expires\": %" PRIu64 ", \"ticket\": \"%s\"}\n",
               ticket.invited.node, ticket.expiry_s, text);
        return 0;
    }
    puts(text);
    fprintf(stderr,
            "skein cluster: this ticket admits node %u once, within %" PRIu64
            " s. Keep it secret, and run: skein serve --ticket TICKET\n",
            ticket.invited.node, cluster->options.valid_s);
    return 0;
}

int
cluster_invite(struct cluster *cluster)
{
    struct kv_reply reply = {.type = KV_REPLY_NULL};
    char seconds[24];
    const char *argv[5] = {"SKEIN", "INVITE", seconds};
    uint32_t argc = 3;
    snprintf(seconds, sizeof seconds, "%" PRIu64, cluster->options.valid_s);
    if (cluster->options.learner)
        argv[argc++] = "LEARNER";
    if (cluster->argc > 2u + cluster->options.force)
        argv[argc++] = cluster->argv[cluster->argc - 1];
    int rc = cluster_ask_leader(cluster, argc, argv, &reply);
    if (rc < 0) {
        fprintf(stderr, "skein cluster: no leader answers at --connect (%s)\n",
                skein_error_text(rc));
        return 1;
    }
    int status = reply.type == KV_REPLY_BULK ? print_ticket(cluster, reply.text)
                                             : cluster_refused(cluster, &reply);
    kv_reply_deinit(&reply);
    return status;
}
