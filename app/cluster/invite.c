/* SPDX-License-Identifier: Apache-2.0 */
/* skein cluster invite. The ticket alone goes to standard output, so that a script can keep it. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "app/cluster/cluster.h"
#include "replica/keys/ticket.h"
#include "skein/error.h"

static int
print_ticket(const struct cluster *cluster, const char *answer)
{
    struct ticket ticket;
    struct bytes data;
    char why[SKEIN_WHY_BYTES_MAX], text[TICKET_TEXT_BYTES];
    if (ticket_parse(answer, strlen(answer), &ticket, &data, why) < 0) {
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
            " s. Keep it secret, and run: skein serve --ticket TICKET (or your own service)\n",
            ticket.invited.node, cluster->options.valid_s);
    return 0;
}

int
cluster_invite(struct cluster *cluster)
{
    struct manage_result result;
    json_t *answer = cluster_ask_leader(cluster, &result);
    int status = answer              ? print_ticket(cluster, admin_text(answer, "ticket"))
                 : result.status > 0 ? cluster_refused(cluster, &result)
                                     : 1;
    json_decref(answer);
    return status;
}
