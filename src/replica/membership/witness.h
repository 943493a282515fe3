/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_WITNESS_H
#define REPLICA_WITNESS_H

#include "raft/raft.h"

/*
 * Witnesses vote but hold no data (docs/design/membership.md).
 *
 * A witness's data directory stays a witness's permanently. Its incarnation, which is part of the
 * Raft id, records that role: the upper 24 of the incarnation's 48 bits are a fixed tag. Any code
 * that learns a Raft id therefore learns the role too.
 */

#define WITNESS_TAG UINT64_C(0x574954)

/* witness_is - whether @id, which is a Raft id or an incarnation, belongs to a witness. */
static inline bool
witness_is(uint64_t id)
{
    return (id >> 24 & 0xffffff) == WITNESS_TAG;
}

/* witness_config_of - the first configuration, in which all of @ids vote. */
struct raft_config witness_config_of(const uint64_t *ids, uint32_t count);

#endif
