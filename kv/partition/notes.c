/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Notes between nodes about shortages. A node that
 * is short of memory or disk space, or has a memory limit, tells all others:
 *
 *   u8 KV_NOTE_SHORTAGE | u8 KV_SHORT_OF_ bits | u64 available bytes, or 0
 */
#include "base/amount.h"
#include "base/units.h"
#include "cluster/partition/node_list.h"
#include "kv/partition/shards.h"
#include "skein/shard.h"

#define SHORTAGE_REPEAT_NS (500 * MS_NS)
/* A shortage report expires after this time, so that a silent node cannot hold up writes for
 * longer. */
#define SHORTAGE_VALID_NS (2000 * MS_NS)
#define ROOM_REPEAT_NS (2000 * MS_NS)
#define ROOM_VALID_NS (5000 * MS_NS)
#define NOTE_BYTES 10u

/* ---- the reports of other nodes ---- */

/* Entries never move, because other shards read them. A full table reuses its oldest entry,
 * which belongs to a node that has left the cluster. */
static struct kv_node_report *
place_report(struct kv_node_reports *reports, uint32_t node)
{
    struct kv_node_report *oldest = reports->others;
    for (uint32_t i = 0; i < reports->count; i++) {
        if (reports->others[i].node == node)
            return &reports->others[i];
        if (reports->others[i].heard_ns < oldest->heard_ns)
            oldest = &reports->others[i];
    }
    if (reports->count < BASE_COUNT_OF(reports->others))
        oldest = &reports->others[reports->count++];
    oldest->node = node;
    return oldest;
}

static struct kv_short_node
shortage_in(const struct kv_node_report *report)
{
    return (struct kv_short_node){report->shortage, report->node};
}

static uint64_t
room_in(const struct kv_node_report *report)
{
    uint64_t bytes = report->room_bytes;
    return bytes ? bytes : UINT64_MAX;
}

uint64_t
kv_notes_room(struct kv_shards *shards, uint64_t own_bytes)
{
    uint64_t now_ns = skein_now_ns(), least_bytes = UINT64_MAX;
    if (own_bytes != shards->reported_room_bytes)
        shards->reported_ns = 0;
    shards->reported_room_bytes = own_bytes;
    for (uint32_t i = 0; i < shards->reports.count; i++) {
        struct kv_node_report *report = &shards->reports.others[i];
        if (now_ns - report->heard_ns >= ROOM_VALID_NS)
            report->room_bytes = 0;
        least_bytes = amount_min(least_bytes, room_in(report));
    }
    return least_bytes;
}

void
kv_notes_receive(void *owner, uint32_t from, struct bytes note)
{
    struct kv_shards *shards = owner;
    if (note.count >= NOTE_BYTES && note.data[0] == KV_NOTE_SHORTAGE &&
        from != shards->options.replica.node) {
        struct kv_node_report *report = place_report(&shards->reports, from);
        report->shortage =
            note.data[1] & (KV_SHORT_OF_MEMORY | KV_SHORT_OF_DISK | KV_SHORT_RECLAIMS);
        report->room_bytes = wire_load(note.data + 2, 8);
        report->heard_ns = skein_now_ns();
    }
}

static bool
root_has_keys(const struct partition_map *map)
{
    for (const struct partition *one = map->partitions; one < map->partitions + map->count; one++)
        if (partition_is_home(map, one) && !partition_is_empty(map, one))
            return true;
    return false;
}

uint8_t
kv_notes_shortage(struct kv_shards *shards, uint8_t own, uint32_t *out_node)
{
    struct partition_shard *partitions = shards->of[0]->partitions;
    uint64_t now_ns = skein_now_ns();
    if (!partitions || !partition_shard_map(partitions))
        return 0;
    /* A node that is only a learner reports neither a shortage nor a memory limit. Writes must not
     * wait for a learner, just as in a cluster without partitions. */
    const struct partition_map *map = partition_shard_map(partitions);
    const struct partition_node *self = partition_map_node(map, shards->options.replica.node);
    uint64_t room_bytes = shards->reported_room_bytes;
    if ((own || room_bytes) && self && (self->flags & PARTITION_NODE_LEARNER) &&
        !partition_map_votes(map, self->peer.node)) {
        own = 0;
        room_bytes = 0;
    }
    if (own && self && !partition_map_holds(map, self->peer.node) && !root_has_keys(map))
        own = 0;
    uint64_t repeat_ns = own ? SHORTAGE_REPEAT_NS : ROOM_REPEAT_NS;
    if (own != shards->reported_shortage ||
        ((own || room_bytes) && now_ns - shards->reported_ns >= repeat_ns)) {
        uint8_t note[NOTE_BYTES] = {KV_NOTE_SHORTAGE, own};
        wire_store(note + 2, room_bytes, 8);
        struct node_list nodes = {0};
        node_list_add_cluster(&nodes, NULL, map, PARTITION_NODE_NO_DATA);
        for (uint32_t i = 0; i < nodes.count; i++)
            partition_note(partitions, node_list_at(&nodes, i), bytes_borrow(note, sizeof note),
                           (struct bytes){0});
        shards->reported_shortage = own;
        shards->reported_ns = now_ns;
    }
    struct kv_short_node worst = {0};
    if (shards->reports.root.shortage && root_has_keys(map))
        worst = shortage_in(&shards->reports.root);
    for (uint32_t i = 0; i < shards->reports.count; i++) {
        struct kv_node_report *report = &shards->reports.others[i];
        if (report->shortage && now_ns - report->heard_ns >= SHORTAGE_VALID_NS)
            report->shortage = 0;
        worst = kv_short_worse(worst, shortage_in(report));
    }
    *out_node = worst.node;
    return worst.reasons;
}

/* ---- which slots a report affects ---- */

/* The partitions that own a range of slots. Without a map, the root owns them. */
struct owners {
    const struct partition_map *map;
    struct partition *first, *last;
    bool include_root;
};

static struct owners
owners_of(const struct kv_shards *shards, struct kv_slots slots)
{
    struct partition_shard *partitions = kv_shard_here(shards)->partitions;
    const struct partition_map *map = partitions ? partition_shard_map(partitions) : NULL;
    skein_assert(!kv_slots_is_empty(slots));
    if (!map)
        return (struct owners){.include_root = true};
    const struct partition_bound first = partition_bound_of_slot(slots.first);
    const struct partition_bound last = partition_bound_of_slot(slots.last);
    struct owners owners = {map, partition_map_owner(map, &first), partition_map_owner(map, &last)};
    for (const struct partition *one = owners.first; one <= owners.last; one++)
        owners.include_root |= partition_is_home(map, one) && !partition_is_empty(map, one);
    return owners;
}

/* Whether @node holds any of these partitions. A leaving replica counts, because it still applies
 * every write, and so does the child of a pending split. */
static bool
are_held_by(const struct owners *owners, uint32_t node)
{
    const struct partition_map *map = owners->map;
    if (!map)
        return true;
    const struct partition_node *listed =
        owners->include_root ? partition_map_node(map, node) : NULL;
    if (listed && (listed->flags & PARTITION_NODE_ROOT))
        return true;
    for (struct partition *one = owners->first; one <= owners->last; one++) {
        bool is_splitting = map->split.pending && map->split.parent == one->id;
        if (partition_holder(one, node) ||
            (is_splitting && partition_holder(partition_child_at(map, 0), node)))
            return true;
    }
    return false;
}

struct kv_short_node
kv_notes_find_short(struct kv_shards *shards, struct kv_slots slots)
{
    const struct kv_node_reports *reports = &shards->reports;
    const struct owners owners = owners_of(shards, slots);
    struct kv_short_node worst = {0};
    if (are_held_by(&owners, reports->own.node))
        worst = shortage_in(&reports->own);
    if (owners.include_root)
        worst = kv_short_worse(worst, shortage_in(&reports->root));
    for (uint32_t i = 0; i < reports->count; i++)
        if (reports->others[i].shortage && are_held_by(&owners, reports->others[i].node))
            worst = kv_short_worse(worst, shortage_in(&reports->others[i]));
    return worst;
}

uint64_t
kv_notes_holders_room(void *owner, struct kv_slots slots)
{
    const struct kv_shards *shards = owner;
    const struct kv_node_reports *reports = &shards->reports;
    const struct owners owners = owners_of(shards, slots);
    uint64_t bytes = room_in(&reports->own);
    if (owners.include_root)
        bytes = amount_min(bytes, room_in(&reports->root));
    for (uint32_t i = 0; i < reports->count; i++) {
        uint64_t other_bytes = room_in(&reports->others[i]);
        if (other_bytes < bytes && are_held_by(&owners, reports->others[i].node))
            bytes = other_bytes;
    }
    return bytes;
}
