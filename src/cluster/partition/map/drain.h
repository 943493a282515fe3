/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_DRAIN_H
#define PARTITION_DRAIN_H

#include "cluster/partition/operator.h"

/*
 * The rules for draining a node. A drain and a change of members both take nodes away from the
 * partitions, so each of them may be safe alone while the two together leave too few. Only the
 * root's leader knows of both, and it judges the later one as if the earlier one were complete.
 * Raising the number of replicas is treated like a drain.
 */

struct partition_host;

/* drain_set_use - drain, undrain or forget a node in @map. **Returns** NULL, or the objection. */
const char *drain_set_use(struct partition_map *map, uint32_t number, enum partition_order_kind use,
                          bool promotes_learners);

/* drain_store_map - store @map, which is @encoded, in the root. Suspends. **Returns** as
 * fence_store_map. If the map begins a drain, it also returns -SKEIN_ENOTLEADER on a follower, and
 * -SKEIN_EREFUSED if too few nodes remain after the current change of members. */
int drain_store_map(struct partition_host *host, const struct partition_map *map,
                    struct bytes encoded, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* drain_next_map - a copy of the root's map that includes the drain which this leader is storing.
 * **Returns** NULL if there is no map. **Ownership**: partition_map_unref. */
struct partition_map *drain_next_map(const struct partition_host *host);

#endif
