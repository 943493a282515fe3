/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/partition/api/api_shortage.h"

#include "base/mem.h"
#include "base/units.h"
#include "cluster/partition/node_list.h"
#include "skein/call.h"
#include "skein/shard.h"

#define NOTE_REPEAT_NS (500 * MS_NS)
/* A silent node holds up writes for no longer than this. */
#define NOTE_VALID_NS (2 * SECOND_NS)

/* A shard's counter for shortage_is_own, on a cache line of its own. */
struct unmeasured {
    uint64_t bytes, padding[7];
};

/* ---- a write ---- */

static bool
is_voter(const struct partition_map *map, const struct partition *partition, uint32_t number)
{
    if (partition_is_home(map, partition)) {
        const struct partition_node *node = partition_map_node(map, number);
        return node && (node->flags & PARTITION_NODE_ROOT) && partition_node_may_vote(node);
    }
    for (uint32_t i = 0; i < partition->holder_count; i++)
        if (partition_holder_at(partition, i)->node == number)
            return partition_holder_at(partition, i)->role == PARTITION_VOTER;
    return false;
}

bool
partition_shortage_applies(struct partition_shortage *shortage, struct bytes key, size_t bytes)
{
    skein_assert(shortage->shards);
    bool is_own =
        shortage_is_own(&shortage->base, &shortage->shards[skein_shard_index()].bytes, bytes);
    if (!is_own && !shortage->base.in_root && !shortage->in_notes)
        return false;
    const struct partition_map *map = partition_shard_map(partition_host_shard(shortage->host));
    if (!map)
        return is_own || shortage->base.in_root;
    const struct partition_bound at = partition_position(map->scheme, key.data, key.count);
    const struct partition *partition = partition_map_owner(map, &at);
    if (is_own && is_voter(map, partition, shortage->node))
        return true;
    for (size_t i = 0; i < SHORT_PEER_COUNT_MAX; i++) {
        uint32_t number = shortage->peers[i].node;
        if (number != 0 && is_voter(map, partition, number))
            return true;
    }
    return false;
}

/* ---- other nodes ---- */

/* A note is one byte, which is shortage.own. */
void
partition_shortage_take_note(struct partition_shortage *shortage, uint32_t from, struct bytes note)
{
    size_t place = 0;
    if (note.count != 1)
        return;
    /* Take the sender's entry, or else the one that ends first, as a free one does. */
    for (size_t i = 1; i < SHORT_PEER_COUNT_MAX && shortage->peers[place].node != from; i++)
        if (shortage->peers[i].node == from ||
            shortage->peers[i].until_ns < shortage->peers[place].until_ns)
            place = i;
    if (note.data[0] == 0 && shortage->peers[place].node != from)
        return;
    shortage->peers[place].node = note.data[0] ? from : 0;
    shortage->peers[place].until_ns = note.data[0] ? skein_deadline_in(NOTE_VALID_NS) : 0;
    shortage->in_notes = true;
}

static void
expire_notes(struct partition_shortage *shortage, uint64_t now_ns)
{
    bool is_any = false;
    for (size_t i = 0; shortage->in_notes && i < SHORT_PEER_COUNT_MAX; i++) {
        if (shortage->peers[i].until_ns <= now_ns)
            shortage->peers[i].node = 0;
        is_any |= shortage->peers[i].node != 0;
    }
    shortage->in_notes = is_any;
}

static void
send_notes(struct partition_shortage *shortage)
{
    struct partition_shard *shard = partition_host_shard(shortage->host);
    struct node_list nodes = {0};
    uint8_t own = shortage->base.own;
    if (!partition_shard_map(shard))
        return;
    node_list_add_cluster(&nodes, NULL, partition_shard_map(shard), 0);
    for (uint32_t i = 0; i < nodes.count; i++)
        if (node_list_at(&nodes, i) != shortage->node)
            partition_note(shard, node_list_at(&nodes, i), bytes_borrow(&own, 1),
                           (struct bytes){0});
    shortage->next_note_ns = skein_deadline_in(NOTE_REPEAT_NS);
}

/* ---- the hooks ---- */

static void
on_look(struct shortage *base, bool has_changed)
{
    struct partition_shortage *shortage = BASE_CONTAINER_OF(base, struct partition_shortage, base);
    uint64_t now_ns = skein_now_ns();
    if (has_changed || (base->own && now_ns >= shortage->next_note_ns))
        send_notes(shortage);
    expire_notes(shortage, now_ns);
}

static void
on_relief(struct shortage *base)
{
    struct partition_host *host = BASE_CONTAINER_OF(base, struct partition_shortage, base)->host;
    struct partition_map *map = partition_shard_map(partition_host_shard(host));
    if (!map)
        return;
    partition_map_ref(map);
    for (uint32_t i = 0; i < map->count; i++)
        (void)!partition_visit(host, partition_at(map, i)->id, shortage_compact, base);
    partition_map_unref(map);
}

int
partition_shortage_start(struct partition_shortage *shortage, struct partition_host *host,
                         uint32_t node, struct shortage_options options,
                         char out_why[SKEIN_WHY_BYTES_MAX])
{
    shortage->host = host;
    shortage->node = node;
    shortage->shards = mem_zalloc(skein_shard_count() * sizeof *shortage->shards);
    options.on_look = on_look;
    options.on_relief = on_relief;
    return shortage_start(&shortage->base, &options, out_why);
}

void
partition_shortage_deinit(struct partition_shortage *shortage)
{
    mem_free(shortage->shards);
    shortage->shards = NULL;
}
