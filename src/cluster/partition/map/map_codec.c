/* SPDX-License-Identifier: Apache-2.0 */
/* The stored form of the partition map (docs/design/partitions.md). */
#include <string.h>

#include "base/mem.h"
#include "cluster/partition/map/map.h"

#define MAP_VERSION 1
#define HOME_COUNT_MAX 256u
#define NODE_HAS_SHARD_COUNT 128u

const char *
partition_policy_objection(const struct skein_partition_policy *policy)
{
    if (policy->replica_count > SKEIN_PARTITION_REPLICAS_MAX)
        return "a partition has at most 7 replicas";
    if (policy->read_replica_count > SKEIN_PARTITION_READ_REPLICAS_MAX)
        return "a partition has at most 4 read replicas";
    if (policy->partition_count > SKEIN_PARTITION_COUNT_MAX)
        return "a cluster has at most 1024 partitions";
    return NULL;
}

static void
put_short(struct wire_writer *out, const void *data, size_t count)
{
    wire_put_u8(out, (uint8_t)count);
    wire_put_raw(out, data, count);
}

static bool
get_text(struct wire_reader *in, char *out_text, size_t capacity)
{
    uint8_t count = wire_get_u8(in);
    const uint8_t *text = wire_get_raw(in, count);
    if (in->failed || count >= capacity)
        return false;
    for (uint8_t i = 0; i < count; i++)
        if ((out_text[i] = (char)text[i]) == 0x7f || text[i] <= ' ')
            return false;
    out_text[count] = '\0';
    return true;
}

void
partition_node_encode(struct wire_writer *out, const struct partition_node *node)
{
    char place[REPLICA_PLACE_BYTES];
    replica_place_format(&node->peer, place);
    wire_put_u16(out, (uint16_t)node->peer.node);
    wire_put_u8(out, node->flags | (node->shard_count ? NODE_HAS_SHARD_COUNT : 0));
    if (node->shard_count)
        wire_put_u16(out, node->shard_count);
    put_short(out, place, strlen(place));
    wire_put_raw(out, node->peer.key.bytes, sizeof node->peer.key.bytes);
    put_short(out, node->zone, strlen(node->zone));
    put_short(out, node->client, strlen(node->client));
}

bool
partition_node_decode(struct wire_reader *in, struct partition_node *out_node)
{
    char place[REPLICA_PLACE_BYTES], reason[128];
    *out_node = (struct partition_node){.peer.node = wire_get_u16(in)};
    uint8_t flags = wire_get_u8(in);
    out_node->flags = flags & (uint8_t)~NODE_HAS_SHARD_COUNT;
    out_node->shard_count = flags & NODE_HAS_SHARD_COUNT ? wire_get_u16(in) : 0;
    if (!get_text(in, place, sizeof place))
        return false;
    const uint8_t *key = wire_get_raw(in, sizeof out_node->peer.key.bytes);
    if (key)
        memcpy(out_node->peer.key.bytes, key, sizeof out_node->peer.key.bytes);
    if (replica_place_parse(place, &out_node->peer, reason) < 0)
        return false;
    return out_node->peer.node != 0 && get_text(in, out_node->zone, sizeof out_node->zone) &&
           get_text(in, out_node->client, sizeof out_node->client);
}

/* The place of the holder that is being demoted, counted from 1; or 0. */
static uint32_t
demoted_place(const struct partition *partition)
{
    for (uint32_t i = 0; partition->moving && i < partition->holder_count; i++)
        if (partition->holders[i].is_demoted && partition->holders[i].role == PARTITION_LEARNER)
            return i + 1;
    return 0;
}

static void
put_partition(struct wire_writer *out, const struct partition *partition)
{
    wire_put_u32(out, partition->id);
    wire_put_u32(out, partition->generation);
    wire_put_u16(out, partition->lane);
    wire_put_u8(out,
                (uint8_t)(partition->moving | partition->pruning << 1 | partition->recovering << 2 |
                          partition->starts_empty << 3 | demoted_place(partition) << 4));
    put_short(out, partition->start.data, partition->start.count);
    wire_put_u8(out, partition->holder_count);
    for (uint32_t i = 0; i < partition->holder_count; i++) {
        wire_put_u16(out, partition->holders[i].node);
        wire_put_u8(out, partition->holders[i].role);
        wire_put_u32(out, partition->holders[i].since);
    }
}

/* Every shard decodes every map, so this must not search all partitions for each. */
static bool
is_taken(struct partition_map *map, uint32_t id)
{
    uint32_t slot = id % BASE_COUNT_OF(map->places), place = map->places[slot];
    return place < map->count &&
           partition_at(map, place)->id % BASE_COUNT_OF(map->places) == slot &&
           partition_map_find(map, id);
}

static bool
get_partition(struct wire_reader *in, struct partition_map *map, struct partition *out)
{
    *out = (struct partition){.id = wire_get_u32(in)};
    out->generation = wire_get_u32(in);
    out->lane = wire_get_u16(in);
    uint8_t flags = wire_get_u8(in);
    out->moving = flags & 1;
    out->pruning = flags & 2;
    out->recovering = flags & 4;
    out->starts_empty = flags & 8;
    out->start.count = wire_get_u8(in);
    const uint8_t *start = wire_get_raw(in, out->start.count);
    uint8_t holder_count = wire_get_u8(in);
    if (in->failed || out->start.count > sizeof out->start.data || out->id >= map->next_id ||
        (map->scheme != SKEIN_PARTITION_RANGES && out->start.count != 8) ||
        holder_count > PARTITION_HOLDERS_MAX ||
        partition_is_home(map, out) != (holder_count == 0) || is_taken(map, out->id))
        return false;
    memcpy(out->start.data, start, out->start.count);
    while (out->holder_count < holder_count) {
        struct partition_holder holder = {.node = wire_get_u16(in)};
        holder.role = wire_get_u8(in);
        holder.since = wire_get_u32(in);
        holder.is_demoted =
            out->moving && holder.role == PARTITION_LEARNER && flags >> 4 == out->holder_count + 1;
        if (holder.role > PARTITION_LEAVING || !partition_map_node(map, holder.node) ||
            partition_holder(out, holder.node))
            return false;
        out->holders[out->holder_count++] = holder;
    }
    return holder_count == 0 || out->holders[0].role == PARTITION_VOTER;
}

void
partition_map_encode(struct wire_writer *out, const struct partition_map *map)
{
    const struct skein_partition_policy *policy = &map->policy;
    wire_put_u8(out, MAP_VERSION);
    wire_put_u64(out, map->id);
    wire_put_u32(out, map->epoch);
    wire_put_u8(out, (uint8_t)map->scheme);
    wire_put_u8(out, (uint8_t)(map->rebalancing | policy->manual << 1 | map->split.pending << 2 |
                               map->split.begun << 3 | map->has_chosen_leaders << 4 |
                               map->keeps_spare_copies << 5 | map->split.is_seeding << 6 |
                               (partition_child_count(map) > 1) << 7));
    wire_put_u32(out, policy->replica_count);
    wire_put_u32(out, policy->read_replica_count);
    wire_put_u32(out, policy->partition_count);
    wire_put_u32(out, policy->move_count_max);
    wire_put_u64(out, policy->move_bytes_per_second);
    wire_put_u64(out, policy->down_ns);
    wire_put_u32(out, map->count_max);
    wire_put_u32(out, map->home_count);
    wire_put_u32(out, map->next_id);
    wire_put_u16(out, (uint16_t)map->node_count);
    for (uint32_t i = 0; i < map->node_count; i++)
        partition_node_encode(out, &map->nodes[i]);
    wire_put_u16(out, (uint16_t)map->count);
    for (uint32_t i = 0; i < map->count; i++)
        put_partition(out, &map->partitions[i]);
    if (map->split.pending) {
        wire_put_u32(out, map->split.parent);
        put_partition(out, &map->split.child);
    }
    if (partition_child_count(map) > 1)
        wire_put_u8(out, (uint8_t)map->split.sibling_count);
    for (uint32_t i = 1; i < partition_child_count(map); i++)
        put_partition(out, partition_child_at(map, i));
}

static bool
get_nodes(struct wire_reader *in, struct partition_map *map)
{
    uint32_t count = wire_get_u16(in);
    if (count > SKEIN_PARTITION_NODES_MAX)
        return false;
    map->nodes = mem_alloc(count * sizeof *map->nodes);
    for (struct partition_node *node = map->nodes; map->node_count < count; node++) {
        if (!partition_node_decode(in, node) ||
            (map->node_count++ > 0 && node->peer.node <= node[-1].peer.node))
            return false;
    }
    return true;
}

static bool
get_partitions(struct wire_reader *in, struct partition_map *map)
{
    uint32_t count = wire_get_u16(in), home_count = 0;
    if (count == 0 || count > SKEIN_PARTITION_COUNT_MAX + HOME_COUNT_MAX)
        return false;
    map->partitions = mem_alloc(count * sizeof *map->partitions);
    for (struct partition *one = map->partitions; map->count < count; one++, map->count++) {
        if (!get_partition(in, map, one) ||
            (map->count > 0 && partition_bound_compare(&one[-1].start, &one->start) > 0))
            return false;
        home_count += partition_is_home(map, one);
        map->places[one->id % BASE_COUNT_OF(map->places)] = (uint16_t)map->count;
    }
    const struct partition_bound *first = &map->partitions[0].start;
    return home_count == map->home_count &&
           (map->scheme == SKEIN_PARTITION_RANGES ? first->count : partition_bound_number(first)) ==
               0;
}

static bool
get_split(struct wire_reader *in, struct partition_map *map)
{
    struct partition_split *split = &map->split;
    split->parent = wire_get_u32(in);
    if (!get_partition(in, map, &split->child) || partition_is_home(map, &split->child))
        return false;
    split->pending = true;
    return partition_map_owner(map, &split->child.start)->id == split->parent;
}

static bool
get_siblings(struct wire_reader *in, struct partition_map *map)
{
    struct partition_split *split = &map->split;
    uint32_t count = wire_get_u8(in);
    if (!split->pending || count == 0 || count > BASE_COUNT_OF(split->siblings))
        return false;
    for (; split->sibling_count < count; split->sibling_count++) {
        const struct partition *last = partition_child_at(map, split->sibling_count);
        struct partition *next = &split->siblings[split->sibling_count];
        if (!get_partition(in, map, next) || next->id <= last->id ||
            next->holders[0].node != last->holders[0].node ||
            partition_bound_compare(&last->start, &next->start) >= 0 ||
            partition_map_owner(map, &next->start)->id != split->parent)
            return false;
    }
    return true;
}

static bool
get_map(struct wire_reader *in, struct partition_map *map)
{
    struct skein_partition_policy *policy = &map->policy;
    uint8_t version = wire_get_u8(in);
    map->id = wire_get_u64(in);
    map->epoch = wire_get_u32(in);
    uint8_t scheme = wire_get_u8(in), flags = wire_get_u8(in);
    map->rebalancing = flags & 1;
    policy->manual = flags & 2;
    map->has_chosen_leaders = flags & 16;
    map->keeps_spare_copies = flags & 32;
    map->split.begun = (flags & 12) == 12;
    map->split.is_seeding = map->split.begun && (flags & 64);
    policy->replica_count = wire_get_u32(in);
    policy->read_replica_count = wire_get_u32(in);
    policy->partition_count = wire_get_u32(in);
    policy->move_count_max = wire_get_u32(in);
    policy->move_bytes_per_second = wire_get_u64(in);
    policy->down_ns = wire_get_u64(in);
    map->count_max = wire_get_u32(in);
    map->home_count = wire_get_u32(in);
    map->next_id = wire_get_u32(in);
    if (version != MAP_VERSION || scheme > SKEIN_PARTITION_RANGES || map->home_count == 0 ||
        map->home_count > HOME_COUNT_MAX || map->count_max > SKEIN_PARTITION_COUNT_MAX ||
        partition_policy_objection(policy))
        return false;
    map->scheme = scheme;
    return get_nodes(in, map) && get_partitions(in, map) && (!(flags & 4) || get_split(in, map)) &&
           (!(flags & 128) || get_siblings(in, map)) && wire_done(in);
}

bool
partition_map_is_known(const struct partition_map *map, struct bytes data)
{
    struct wire_reader in = wire_reader_of(data.data, data.count);
    return wire_get_u8(&in) == MAP_VERSION && wire_get_u64(&in) == map->id &&
           wire_get_u32(&in) <= map->epoch;
}

struct partition_map *
partition_map_decode(struct bytes data)
{
    struct wire_reader in = wire_reader_of(data.data, data.count);
    struct partition_map *map = mem_zalloc(sizeof *map);
    map->refs = 1;
    if (!get_map(&in, map)) {
        partition_map_unref(map);
        return NULL;
    }
    return map;
}
