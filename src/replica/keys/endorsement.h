/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_ENDORSEMENT_H
#define REPLICA_ENDORSEMENT_H

#include <string.h>

#include "base/wire.h"
#include "skein/key.h"

/* endorsement_put - append what the previous key of @node signs in a rotation to @successor. */
static inline void
endorsement_put(struct wire_writer *out, const char *cluster_name, uint32_t node,
                const struct skein_public_key *successor)
{
    static const char context[] = "skein successor";
    wire_put_raw(out, context, sizeof context - 1);
    wire_put_u32(out, node);
    wire_put_raw(out, successor->bytes, sizeof successor->bytes);
    wire_put_raw(out, cluster_name, strlen(cluster_name));
}

#endif
