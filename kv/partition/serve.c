/* SPDX-License-Identifier: Apache-2.0 */
/* PARTITION_SERVE requests. Their first byte is an enum kv_service. */
#include "kv/partition/shards.h"
#include "kv/server/blocking/wait.h"

int
kv_serve(void *shards, uint32_t id, struct replica *replica, struct bytes request,
         struct wire_writer *reply, uint64_t deadline_ns)
{
    struct kv_shard *shard = kv_shard_here(shards);
    struct wire_reader in = wire_reader_of(request.data, request.count);
    switch (wire_get_u8(&in)) {
    case KV_SERVE_WAIT:
        return kv_wait_serve(replica, &in, reply, deadline_ns);
    case KV_SERVE_EXPORT:
        return transfer_serve(&shard->sources, shard->partitions, id, replica,
                              bytes_borrow(in.at, wire_left(&in)), reply, deadline_ns);
    case KV_SERVE_FEED:
        return feed_serve(&shard->feeds.server, &kv_part_replica_of(shard, replica)->feed.ring, &in,
                          reply, deadline_ns);
    case KV_SERVE_FEEDS:
        return feed_serve_shared(&shard->feeds.server, shard->partitions, &in, reply, deadline_ns);
    case KV_SERVE_TRANSACTION:
        return kv_txn_serve(shard->server, &in, reply, deadline_ns);
    default:
        return -SKEIN_EPROTO;
    }
}
