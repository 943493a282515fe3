/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/edition.h"

uint32_t
edition_pack(struct replica_edition edition)
{
    if (edition_covers(REPLICA_EDITION_FIRST, edition))
        return 0;
    return (uint32_t)edition.log << 16 | edition.machine;
}

struct replica_edition
edition_unpack(uint32_t packed)
{
    if (packed == 0)
        return REPLICA_EDITION_FIRST;
    return (struct replica_edition){(uint16_t)(packed >> 16), (uint16_t)packed};
}
