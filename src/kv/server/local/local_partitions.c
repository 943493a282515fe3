/* SPDX-License-Identifier: Apache-2.0 */
/* What local commands must know about partitions and data nodes. */
#include "cluster/partition/operator.h"
#include "kv/server/local.h"

bool
kv_local_is_partitioned(const struct kv_server *server)
{
    return server->layout->epoch > 0 || !server->options.replica;
}
