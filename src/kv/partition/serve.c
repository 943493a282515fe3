/* SPDX-License-Identifier: Apache-2.0 */
/* PARTITION_SERVE requests. Their first byte is an enum kv_service. */
#include "kv/server/rulebook.h"
#include "kv/server/audit.h"
#include "kv/partition/shards.h"
#include "kv/server/wait.h"
#include "kv/server/guard.h"

static int
serve_role(const struct replica *root, struct wire_writer *reply)
{
    enum skein_role role = SKEIN_ROLE_ADMIN;
    if (!access_anonymous_role(root, &role))
        return -SKEIN_ENOTLEADER;
    wire_put_u8(reply, (uint8_t)role);
    return 0;
}

static int
serve_audit(const struct kv_shards *shards, struct wire_reader *in)
{
    struct kv_guard *guard = shards->options.guard;
    struct kv_audit_record record;
    bool taken = skein_shard_index() == 0 && guard && kv_audit_decode(in, &record) &&
                 guard->audit_for(guard, &record);
    return taken ? 0 : -SKEIN_EPROTO;
}

int
kv_serve(void *shards, uint32_t id, struct replica *replica, struct bytes request,
         struct wire_writer *reply, uint64_t deadline_ns)
{
    struct kv_shard *shard = kv_shard_here(shards);
    struct wire_reader in = wire_reader_of(request.data, request.count);
    switch (wire_get_u8(&in)) {
    case KV_SERVE_WAIT:
        return kv_wait_serve(replica, &in, reply, deadline_ns);
    case KV_SERVE_ROLE:
        return serve_role(replica, reply);
    case KV_SERVE_EXPORT:
        return transfer_serve(&shard->sources, shard->partitions, id, replica,
                              bytes_borrow(in.at, wire_left(&in)), reply, deadline_ns);
    case KV_SERVE_AUDIT:
        return serve_audit(shards, &in);
    case KV_SERVE_RECORDS:
        return kv_rulebook_serve_records(replica, &in, reply, deadline_ns);
    case KV_SERVE_UPDATE:
        return kv_rulebook_serve_update(replica, &in, reply, deadline_ns);
    default:
        return -SKEIN_EPROTO;
    }
}
