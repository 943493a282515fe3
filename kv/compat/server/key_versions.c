/* SPDX-License-Identifier: Apache-2.0 */
/* WATCH needs key versions, which a keyspace lacks while it has the layout of release 0.1.0. */
#include "base/mem.h"
#include "kv/compat/features.h"
#include "kv/machine/keyspace/keyspace.h"
#include "kv/machine/machine.h"
#include "kv/server/server.h"
#include "replica/replica.h"

/* The partitions in which this server has turned key versions on. A partition can be
 * recovered empty, which changes the map, so the flags are valid for one map epoch only. */
struct kv_versioned_parts {
    uint32_t epoch;
    bool is_versioned[]; /* one flag for each element of the server's layout->parts */
};

static bool
is_versioned(const struct kv_server *server, const struct kv_part *part)
{
    const struct kv_versioned_parts *known = server->versioned_parts;
    if (part->id < server->group_count && !kv_plain_lacks_versions(kv_machine_keys(
                                              replica_machine(kv_server_group(server, part->id)))))
        return true;
    return known && known->epoch == server->layout->epoch &&
           known->is_versioned[part - server->layout->parts];
}

void
kv_compat_versions_started(struct kv_server *server, uint16_t slot)
{
    const struct kv_layout *layout = server->layout;
    struct kv_versioned_parts *known = server->versioned_parts;
    if (!known || known->epoch != layout->epoch) {
        mem_free(known);
        known = server->versioned_parts = mem_zalloc(sizeof(*known) + layout->count * sizeof(bool));
        known->epoch = layout->epoch;
    }
    known->is_versioned[kv_layout_owner(layout, slot) - layout->parts] = true;
}

bool
kv_compat_start_versions(const struct kv_server *server, const struct kv_part *part,
                         struct wire_writer *batch)
{
    if (kv_server_edition(server) < KV_EDITION_TYPES || is_versioned(server, part))
        return false;
    kv_batch_require(batch, KV_EDITION_TYPES);
    return true;
}
