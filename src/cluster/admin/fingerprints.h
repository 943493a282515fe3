/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ADMIN_FINGERPRINTS_H
#define ADMIN_FINGERPRINTS_H

#include <jansson.h>
#include <stdint.h>

struct table;

/*
 * admin_fingerprints - return a new object that maps each user, token, grant and setting of
 * @registry, such as "the user shop", to a fingerprint of its content. A restore compares the
 * backup's fingerprints with the cluster's. @registry may be NULL.
 */
json_t *admin_fingerprints(struct table *registry);

/* admin_backup_record_ms - when the last backup that @registry knows of was recorded, or 0. */
int64_t admin_backup_record_ms(struct table *registry);

#endif
