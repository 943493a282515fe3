/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/membership/witness.h"

#include "replica/membership/indexes.h"

struct raft_config
witness_config_of(const uint64_t *ids, uint32_t count)
{
    struct raft_config config = raft_config_of(ids, count);
    for (uint32_t i = 0; i < config.count; i++)
        config.roles[i] |= witness_is(id_at(&config, i)) ? RAFT_WITNESS : 0;
    return config;
}
