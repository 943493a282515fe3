/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_STATE_LEASE_H
#define ETCD_STATE_LEASE_H

#include "etcd/state/store.h"

/* Leases, whose deadlines are readings of the lease clock (docs/design/services.md). */

#define ETCD_TTL_S_MIN 2
#define ETCD_TTL_S_MAX INT64_C(9000000000)
/* The most by which one tick advances the lease clock. */
#define ETCD_CLOCK_STEP_MS_MAX 400
/* The number of bytes that each lease counts against the storage quota. */
#define ETCD_LEASE_COST_BYTES 96

struct etcd_lease {
    int64_t ttl_s, deadline_ms;
};

bool etcd_lease_get(struct etcd_store *store, int64_t id, struct etcd_lease *out_lease);
/* etcd_lease_remaining_s - the whole seconds that are left. */
int64_t etcd_lease_remaining_s(const struct etcd_store *store, const struct etcd_lease *lease);
/* etcd_lease_add - create a lease with an unused @id. */
void etcd_lease_add(struct etcd_store *store, int64_t id, int64_t ttl_s, int64_t remaining_s);
/* etcd_lease_first_due - the id of a lease whose deadline has passed, or 0. */
int64_t etcd_lease_first_due(struct etcd_store *store);
/* etcd_lease_revoke - delete a lease, and its keys in one revision. False if it is unknown. */
bool etcd_lease_revoke(struct etcd_store *store, int64_t id);
/* etcd_lease_read_due - in a dry run, ask for the rows of the leases that are about to end. */
void etcd_lease_read_due(struct etcd_store *store, size_t count_max);

#endif
