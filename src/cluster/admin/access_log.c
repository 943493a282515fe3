/* SPDX-License-Identifier: Apache-2.0 */
/* Apart from access.c, so that the RESP server links without a replica. */
#include <string.h>

#include "cluster/admin/access.h"
#include "net/addr.h"
#include "obs/log.h"

/* The name is not logged: people type passwords in its place. */
void
access_log_failed_login(const char *path, const struct skein_addr *client)
{
    char text[NET_ADDR_TEXT_BYTES];
    obs_log(OBS_WARN, "audit", "authentication failed", "client=%s path=%s",
            net_addr_format(client, text), path);
}

void
access_log_change(const char *path, const char *result, const char *message)
{
    /* Refusals have an event of their own, so that they do not use up the rate limit of changes. */
    if (strcmp(result, "done") == 0)
        obs_log(OBS_INFO, "audit", "change", "path=%s what=\"%s\"", path, message);
    else
        obs_log(OBS_WARN, "audit", "request failed", "path=%s result=%s what=\"%s\"", path, result,
                message);
}
