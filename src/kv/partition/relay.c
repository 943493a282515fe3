/* SPDX-License-Identifier: Apache-2.0 */
/* Notes between nodes. A node that is short of room or has a memory limit tells all others:
 *
 *   u8 KV_NOTE_SHORTAGE | u8 KV_SHORT_OF_ bits | u64 room, or 0 (from release 0.5.0 on)
 */
#include "base/units.h"
#include "cluster/partition/node_list.h"
#include "kv/partition/shards.h"
#include "kv/server/fanout.h"
#include "skein/shard.h"

#define SHORTAGE_REPEAT_NS (500 * MS_NS)
/* A node that has gone silent holds up no write for longer than this. */
#define SHORTAGE_VALID_NS (2000 * MS_NS)
#define ROOM_REPEAT_NS (2000 * MS_NS)
#define ROOM_VALID_NS (5000 * MS_NS)
#define NOTE_BYTES 10u

static void
take_shortage(struct kv_shards *shards, uint32_t node, uint8_t shortage)
{
    uint32_t at = 0;
    for (uint32_t i = 0; i < KV_SHORT_NODES_MAX && shards->short_nodes[at].node != node; i++)
        if (shards->short_nodes[i].node == node ||
            shards->short_nodes[i].until_ns < shards->short_nodes[at].until_ns)
            at = i;
    shards->short_nodes[at].node = node;
    shards->short_nodes[at].shortage = shortage;
    shards->short_nodes[at].until_ns = shortage ? skein_deadline_in(SHORTAGE_VALID_NS) : 0;
}

/* If the table is full, the report with the most room gives way. */
static void
take_room(struct kv_shards *shards, uint32_t node, uint64_t bytes)
{
    struct kv_room_report *place = NULL;
    uint64_t now_ns = skein_now_ns(), most_bytes = bytes;
    for (uint32_t i = 0; i < KV_SHORT_NODES_MAX; i++) {
        struct kv_room_report *report = &shards->tight_nodes[i];
        uint64_t reported_bytes = report->until_ns > now_ns ? report->bytes : UINT64_MAX;
        if (report->node == node) {
            place = report;
            break;
        }
        if (reported_bytes > most_bytes) {
            place = report;
            most_bytes = reported_bytes;
        }
    }
    if (place)
        *place = (struct kv_room_report){node, bytes, bytes ? now_ns + ROOM_VALID_NS : 0};
}

uint64_t
kv_relay_room(struct kv_shards *shards, uint64_t own_bytes)
{
    uint64_t now_ns = skein_now_ns(), least_bytes = UINT64_MAX;
    if (own_bytes != shards->reported_room_bytes)
        shards->reported_ns = 0;
    shards->reported_room_bytes = own_bytes;
    for (uint32_t i = 0; i < KV_SHORT_NODES_MAX; i++)
        if (shards->tight_nodes[i].until_ns > now_ns && shards->tight_nodes[i].bytes < least_bytes)
            least_bytes = shards->tight_nodes[i].bytes;
    return least_bytes;
}

void
kv_relay_on_note(void *owner, uint32_t from, bool is_marked, struct bytes note)
{
    struct kv_shards *shards = owner;
    if (note.count > 0 && note.data[0] == KV_FANOUT_TAG) {
        if (shards->of[0]->server)
            kv_fanout_on_frame(shards->of[0]->server, from, note);
        return;
    }
    if (note.count < 2 || note.data[0] != KV_NOTE_SHORTAGE) {
        kv_relay_on_old_note(shards, from, is_marked, note);
    } else if (from != shards->options.replica.node) {
        take_shortage(shards, from,
                      note.data[1] & (KV_SHORT_OF_MEMORY | KV_SHORT_OF_DISK | KV_SHORT_RECLAIMS));
        if (note.count >= NOTE_BYTES)
            take_room(shards, from, wire_load(note.data + 2, 8));
    }
}

uint8_t
kv_relay_shortage(struct kv_shards *shards, uint8_t own, uint32_t *out_node)
{
    struct partition_shard *partitions = shards->of[0]->partitions;
    uint64_t now_ns = skein_now_ns();
    if (!partitions || !partition_shard_map(partitions))
        return 0;
    /* As without partitions, no write waits for a learner. */
    const struct partition_map *map = partition_shard_map(partitions);
    const struct partition_node *self = partition_map_node(map, shards->options.replica.node);
    uint64_t room_bytes = shards->reported_room_bytes;
    if ((own || room_bytes) && self && (self->flags & PARTITION_NODE_LEARNER) &&
        !partition_map_votes(map, self->peer.node)) {
        own = 0;
        room_bytes = 0;
    }
    uint64_t repeat_ns = own ? SHORTAGE_REPEAT_NS : ROOM_REPEAT_NS;
    if (own != shards->reported_shortage ||
        ((own || room_bytes) && now_ns - shards->reported_ns >= repeat_ns)) {
        uint8_t note[NOTE_BYTES] = {KV_NOTE_SHORTAGE, own};
        wire_store(note + 2, room_bytes, 8);
        struct node_list nodes = {0};
        node_list_add_cluster(&nodes, NULL, map, PARTITION_NODE_NO_DATA);
        for (uint32_t i = 0; i < nodes.count; i++)
            partition_note(partitions, node_list_at(&nodes, i), false,
                           bytes_borrow(note, sizeof note), (struct bytes){0});
        shards->reported_shortage = own;
        shards->reported_ns = now_ns;
    }
    for (uint32_t i = 0; i < KV_SHORT_NODES_MAX; i++) {
        if (shards->short_nodes[i].until_ns > now_ns) {
            *out_node = shards->short_nodes[i].node;
            return shards->short_nodes[i].shortage;
        }
    }
    return 0;
}
