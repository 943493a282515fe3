/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Messages and keyspace events in a cluster with nodes of version 0.2.0, which know no feeds. A
 * partition's leader sends them to shard 0 of all nodes as notes, in order and at most once.
 *
 *   u8 KV_NOTE_MESSAGE | u8 sharded | u32 bytes | channel | message
 *   u8 KV_NOTE_EVENT   | u8 kind | u8 db | u8 bytes | name | key
 *   u8 KV_NOTE_FOLLOWS
 *
 * Once all replicas of a partition are newer it has a feed, and its notes are marked. A newer node
 * answers such a note with KV_NOTE_FOLLOWS, and is sent no more of them.
 */
#include "kv/partition/shards.h"
#include "replica/fence.h"

/* Until its fence, the child of a split only repeats what its parent has reported. */
static bool
speaks(const struct kv_part_replica *part_replica)
{
    const struct partition *child =
        partition_map_child(partition_shard_map(part_replica->shard->partitions), part_replica->id);
    return replica_leads(part_replica->replica) &&
           !(child && fence_generation(part_replica->replica) <= child->generation);
}

/* After a split, a key of the other half may expire before it is pruned. */
static bool
is_foreign(const struct kv_part_replica *part_replica, struct kv_arg key)
{
    struct partition_map *map = partition_shard_map(part_replica->shard->partitions);
    const struct partition *partition = partition_map_find(map, part_replica->id);
    return partition && partition->pruning &&
           !kv_slots_cover(kv_part_replica_slots(part_replica), kv_slots_of(key));
}

static void
put_head(struct wire_writer *head, const struct kv_feed_record *record, bool is_event)
{
    wire_put_u8(head, is_event ? KV_NOTE_EVENT : KV_NOTE_MESSAGE);
    wire_put_u8(head, is_event ? record->kind : record->kind == KV_FEED_SHARD_MESSAGE);
    if (is_event) {
        wire_put_u8(head, record->db);
        wire_put_u8(head, (uint8_t)record->name.count);
    } else {
        wire_put_u32(head, (uint32_t)record->name.count);
    }
    wire_put_raw(head, record->name.data, record->name.count);
}

static bool
follows(struct kv_shards *shards, uint32_t node)
{
    return atomic_load_explicit(&shards->followers[node / 32], memory_order_relaxed) >> node % 32 &
           1;
}

void
kv_relay_to_old(const struct kv_part_replica *part_replica, const struct kv_feed_record *record,
                bool is_in_feed)
{
    struct kv_shards *shards = part_replica->shard->shards;
    uint32_t mask = atomic_load_explicit(&shards->event_mask, memory_order_relaxed);
    bool is_event = record->kind > KV_FEED_SHARD_MESSAGE;
    struct wire_writer head = {0};
    if ((is_event && (!mask || !kv_events_include(mask, (char)record->kind))) ||
        !speaks(part_replica) || (record->kind == 'x' && is_foreign(part_replica, record->text)))
        return;
    const struct partition_map *map = partition_shard_map(part_replica->shard->partitions);
    for (const struct partition_node *to = map->nodes; to < map->nodes + map->node_count; to++) {
        if (to->flags & (PARTITION_NODE_GONE | PARTITION_NODE_NO_DATA) ||
            (is_in_feed && follows(shards, to->peer.node)))
            continue;
        if (head.count == 0)
            put_head(&head, record, is_event);
        partition_note(part_replica->shard->partitions, to->peer.node, is_in_feed,
                       bytes_borrow(head.data, head.count),
                       bytes_borrow(record->text.data, record->text.count));
    }
    wire_writer_deinit(&head);
}

static void
take_record(struct kv_server *server, struct wire_reader *in, bool is_event)
{
    struct kv_feed_record record = {.kind = wire_get_u8(in)};
    if (!is_event)
        record.kind = record.kind ? KV_FEED_SHARD_MESSAGE : KV_FEED_MESSAGE;
    record.db = is_event ? wire_get_u8(in) : 0;
    record.name.count = is_event ? wire_get_u8(in) : wire_get_u32(in);
    record.name.data = wire_get_raw(in, record.name.count);
    record.text = (struct kv_arg){in->at, wire_left(in)};
    if (!in->failed && is_event == (record.kind > KV_FEED_CHANGE_OF_ALL))
        kv_notify_deliver(server, &record);
}

void
kv_relay_on_old_note(struct kv_shards *shards, uint32_t from, bool is_marked, struct bytes note)
{
    static const uint8_t answer = KV_NOTE_FOLLOWS;
    struct kv_server *server = shards->of[0]->server;
    struct wire_reader in = wire_reader_of(note.data, note.count);
    uint8_t type = wire_get_u8(&in);
    /* A member that has no map yet still takes both from the root's log. */
    bool listens = server && server->layout->epoch;
    if (type == KV_NOTE_FOLLOWS)
        atomic_fetch_or(&shards->followers[from / 32], UINT32_C(1) << from % 32);
    else if (is_marked && listens)
        partition_note(server->partitions, from, false, bytes_borrow(&answer, 1),
                       (struct bytes){0});
    else if ((type == KV_NOTE_MESSAGE || type == KV_NOTE_EVENT) && listens)
        take_record(server, &in, type == KV_NOTE_EVENT);
}
