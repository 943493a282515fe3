/* SPDX-License-Identifier: Apache-2.0 */
#include "app/cluster/tell.h"

#include <stdio.h>
#include <string.h>

bool
tell_is_due(struct tell *tell, const char *note, uint64_t now_ns)
{
    size_t head = strcspn(note, ":");
    bool is_progress = note[head] == ':' && strncmp(tell->said, note, head + 1) == 0;
    if (strcmp(tell->said, note) == 0 || (is_progress && now_ns - tell->said_ns < TELL_NS))
        return false;
    snprintf(tell->said, sizeof(tell->said), "%s", note);
    tell->said_ns = now_ns;
    return true;
}
