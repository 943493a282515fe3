/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Not every node applies a partition's log, so its leader sends published messages and keyspace
 * events to shard 0 of all nodes. They arrive in order and at most once.
 *
 *   u8 NOTE_MESSAGE  | u8 sharded | u32 bytes | channel | message
 *   u8 NOTE_EVENT    | u8 kind | u8 db | u8 bytes | name | key
 *   u8 NOTE_SHORTAGE | u8 KV_SHORT_OF_ bits
 */
#include <string.h>

#include "kv/partition/shards.h"
#include "replica/control/fence.h"
#include "skein/shard.h"

#define MS_NS UINT64_C(1000000)
#define SHORTAGE_REPEAT_NS (500 * MS_NS)
/* A node that has gone silent holds up no write for longer than this. */
#define SHORTAGE_VALID_NS (2000 * MS_NS)

enum { NOTE_MESSAGE, NOTE_EVENT, NOTE_SHORTAGE };

/* Frees @head. */
static void
send_to_all(struct partition_shard *partitions, struct wire_writer *head, struct kv_arg rest)
{
    const struct partition_map *map = partition_shard_map(partitions);
    for (uint32_t i = 0; i < map->node_count; i++)
        if (!(map->nodes[i].flags & (PARTITION_NODE_GONE | PARTITION_NODE_NO_DATA)))
            partition_note(partitions, map->nodes[i].peer.node, false,
                           bytes_borrow(head->data, head->count),
                           bytes_borrow(rest.data, rest.count));
    wire_writer_deinit(head);
}

/* Until its fence, the child of a split only repeats what its parent has reported. */
static bool
speaks(const struct kv_cell *cell)
{
    const struct partition_split *split = &partition_shard_map(cell->shard->partitions)->split;
    return replica_leads(cell->replica) &&
           !(split->pending && split->child.id == cell->id &&
             fence_generation(cell->replica) <= split->child.generation);
}

static uint64_t
on_publish(void *owner, bool sharded, struct kv_arg channel, const struct kv_arg *message)
{
    const struct kv_cell *cell = owner;
    struct kv_face *face = cell->shard->face;
    struct wire_writer head = {0};
    if (!message)
        return face ? kv_pubsub_publish(&face->pubsub, sharded, channel, NULL) : 0;
    if (!speaks(cell))
        return 0;
    wire_put_u8(&head, NOTE_MESSAGE);
    wire_put_u8(&head, sharded);
    wire_put_u32(&head, (uint32_t)channel.count);
    wire_put_raw(&head, channel.data, channel.count);
    send_to_all(cell->shard->partitions, &head, *message);
    return 0;
}

/* After a split, a key of the other half may expire before it is pruned. */
static bool
is_foreign(const struct kv_cell *cell, struct kv_arg key)
{
    struct partition_map *map = partition_shard_map(cell->shard->partitions);
    const struct partition *partition = partition_map_find(map, cell->id);
    return partition && partition->pruning &&
           !kv_slots_cover(kv_cell_slots(cell), kv_slots_of(key));
}

static void
on_event(void *owner, char kind, const char *name, uint8_t db, struct kv_arg key)
{
    const struct kv_cell *cell = owner;
    uint32_t mask = atomic_load_explicit(&cell->shard->shards->event_mask, memory_order_relaxed);
    struct wire_writer head = {0};
    if (!mask || !kv_events_include(mask, kind) || !speaks(cell) ||
        (kind == 'x' && is_foreign(cell, key)))
        return;
    wire_put_u8(&head, NOTE_EVENT);
    wire_put_u8(&head, (uint8_t)kind);
    wire_put_u8(&head, db);
    wire_put_u8(&head, (uint8_t)strlen(name));
    wire_put_raw(&head, name, strlen(name));
    send_to_all(cell->shard->partitions, &head, key);
}

static bool
on_question(void *owner, const struct kv_arg *argv, uint32_t argc, struct wire_writer *out)
{
    struct kv_face *face = ((const struct kv_cell *)owner)->shard->face;
    if (face)
        kv_face_answer_script(face, argv, argc, out);
    return face != NULL;
}

void
kv_relay_attach(struct kv_cell *cell)
{
    kv_machine_keys(replica_machine(cell->replica))->listener = (struct keyspace_listener){
        .owner = cell, .event = on_event, .publish = on_publish, .answer = on_question};
}

/* ---- receiving ---- */

static struct kv_arg
rest_of(struct wire_reader *in)
{
    return (struct kv_arg){in->at, wire_left(in)};
}

static void
take_message(struct kv_face *face, struct wire_reader *in)
{
    bool sharded = wire_get_u8(in);
    struct kv_arg channel = {.count = wire_get_u32(in)};
    channel.data = wire_get_raw(in, channel.count);
    struct kv_arg message = rest_of(in);
    if (!in->failed)
        kv_pubsub_publish(&face->pubsub, sharded, channel, &message);
}

static void
take_event(struct kv_face *face, struct wire_reader *in)
{
    char name[UINT8_MAX + 1] = "", kind = (char)wire_get_u8(in);
    uint8_t db = wire_get_u8(in), bytes = wire_get_u8(in);
    const uint8_t *text = wire_get_raw(in, bytes);
    if (in->failed)
        return;
    memcpy(name, text, bytes);
    kv_notify_event(&face->pubsub, kind, name, db, rest_of(in));
}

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

void
kv_relay_on_note(void *owner, uint32_t from, bool is_marked, struct bytes note)
{
    struct kv_shards *shards = owner;
    struct kv_face *face = shards->of[0]->face;
    struct wire_reader in = wire_reader_of(note.data, note.count);
    uint8_t type = wire_get_u8(&in);
    /* A member that has no map yet still takes both from the root's log. */
    bool listens = face && face->layout->epoch;
    if (type == NOTE_MESSAGE && listens)
        take_message(face, &in);
    else if (type == NOTE_EVENT && listens)
        take_event(face, &in);
    else if (type == NOTE_SHORTAGE && from != shards->options.replica.node)
        take_shortage(shards, from, wire_get_u8(&in) & (KV_SHORT_OF_MEMORY | KV_SHORT_OF_DISK));
}

uint8_t
kv_relay_shortage(struct kv_shards *shards, uint8_t own, uint32_t *out_node)
{
    struct partition_shard *partitions = shards->of[0]->partitions;
    uint64_t now_ns = skein_now_ns();
    if (!partitions || !partition_shard_map(partitions))
        return 0;
    if (own != shards->reported_shortage ||
        (own && now_ns - shards->reported_ns >= SHORTAGE_REPEAT_NS)) {
        struct wire_writer head = {0};
        wire_put_u8(&head, NOTE_SHORTAGE);
        send_to_all(partitions, &head, (struct kv_arg){&own, 1});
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
