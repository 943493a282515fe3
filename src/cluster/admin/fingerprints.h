/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ADMIN_FINGERPRINTS_H
#define ADMIN_FINGERPRINTS_H

#include <jansson.h>

struct table;

/* admin_fingerprints - a new object that maps each user, token, grant and setting of @registry,
 * such as "the user shop", to a text that changes with it. A restore compares the backup's with the
 * cluster's. @registry may be NULL. */
json_t *admin_fingerprints(struct table *registry);

#endif
