/* SPDX-License-Identifier: Apache-2.0 */
/* Opens a scheduling group of the same name on every shard. */
#include <stdio.h>

#include "core/smp/call.h"
#include "skein/call.h"
#include "skein/group.h"

struct opening {
    struct skein_group_options options;
    char *why;
};

static int64_t
open_here(void *arg)
{
    const struct opening *opening = arg;
    struct skein_group *group;
    return skein_group_open_why(&group, &opening->options, opening->why);
}

static int64_t
close_here(void *arg)
{
    const struct opening *opening = arg;
    skein_group_close(skein_group_find(opening->options.name));
    return 0;
}

int
skein_group_open_all(const char *name, uint32_t shares, char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct opening opening = {{.name = name, .shares = shares}, out_why};
    unsigned opened_count = 0;
    int64_t rc = 0;
    if (out_why)
        out_why[0] = '\0';
    skein_shield(true);
    /* Call one shard at a time, so that only one shard writes the error message. */
    while (rc == 0 && opened_count < skein_shard_count()) {
        rc = call_own(opened_count, open_here, &opening, SKEIN_NEVER);
        opened_count += rc == 0;
    }
    if (rc < 0 && out_why && !out_why[0])
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "shard %u: %s", opened_count,
                 skein_error_text((int)rc));
    while (rc < 0 && opened_count > 0)
        call_own(--opened_count, close_here, &opening, SKEIN_NEVER);
    skein_shield(false);
    return (int)rc;
}
