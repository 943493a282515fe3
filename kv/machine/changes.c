/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/machine/changes.h"

#include "kv/machine/exec.h"

void
kv_changes_report(struct keyspace *keys, const struct kv_arg *key)
{
    if (keys->observer)
        keys->observer->changed(keys->observer, key ? keys->db : 0, key);
    if (keys->listener.changed)
        keys->listener.changed(keys->listener.owner, key, keys->origin);
}

KV_EXEC_COMMAND(origin)
{
    exec->keys->origin = argv[1].count == 8 ? wire_load(argv[1].data, 8) : 0;
}
