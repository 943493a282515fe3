/* SPDX-License-Identifier: Apache-2.0 */
/* The names of roles. They have a file of their own so that the RESP server links without a
 * replica. */
#include <string.h>

#include "cluster/admin/access.h"

static const char *const role_names[] = {"none", "observer", "monitor", "member-manager", "admin"};

const char *
skein_role_name(enum skein_role role)
{
    return role_names[(unsigned)role < BASE_COUNT_OF(role_names) ? role : 0];
}

int
access_role_find(const char *name)
{
    for (size_t i = 0; i < BASE_COUNT_OF(role_names); i++)
        if (strcmp(name, role_names[i]) == 0)
            return (int)i;
    return -1;
}
