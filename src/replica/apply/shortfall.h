/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_APPLY_SHORTFALL_H
#define REPLICA_APPLY_SHORTFALL_H

#include <stdint.h>

struct replica;

/* replica_snapshot_shortfall - the bytes that this node's disk lacks for a snapshot that any of its
 * replicas needs, or 0. */
uint64_t replica_snapshot_shortfall(const struct replica *replica);

#endif
