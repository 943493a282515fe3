/* SPDX-License-Identifier: Apache-2.0 */
/* What local commands must know about partitions and data nodes. */
#include "cluster/partition/operator.h"
#include "kv/server/local.h"

bool
kv_local_is_partitioned(const struct kv_face *face)
{
    return face->layout->epoch > 0 || !face->options.replica;
}
