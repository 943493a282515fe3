/* SPDX-License-Identifier: Apache-2.0 */
/* In place of messaging.c, in a build without messaging. */
#include <errno.h>
#include <stdio.h>

#include "node/ports/ports.h"

int
node_messaging_open(struct skein_node *node, char out_why[512])
{
    snprintf(out_why, 512, "options.on_message needs a build of Skein with the feature msg");
    return -EOPNOTSUPP;
}

void
node_messaging_leave(struct node_messaging *messaging)
{
}

void
node_messaging_close(struct node_messaging *messaging, uint64_t deadline_ns)
{
}
