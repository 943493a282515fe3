/* SPDX-License-Identifier: Apache-2.0 */
#include "node/shortage.h"

#include "base/amount.h"
#include "base/mem_trim.h"
#include "base/units.h"
#include "cluster/partition/node.h"
#include "cluster/partition/node_list.h"
#include "core/backend.h"
#include "core/housekeeping.h"
#include "core/process/headroom.h"
#include "disk/account.h"
#include "node/service.h"
#include "obs/log.h"
#include "replica/replica.h"
#include "skein/call.h"
#include "skein/shard.h"
#include "table/compactor.h"

/* Peers get these bits, which mean the same as the store's. */
enum node_short { SHORT_OF_MEMORY = 1, SHORT_OF_DISK = 2 };

#define LOOK_NS (100 * MS_NS)
/* A follower sees writes only as they are applied, so it looks often while little is left. */
#define LOOK_NEAR_NS (10 * MS_NS)
#define QUIET_NS SECOND_NS
/* A shard measures again when it has admitted this much. */
#define STEP_BYTES ((size_t)1 << 20)
#define WRITE_OVERHEAD_BYTES 256u
/* A command exists in its request, in the log and in the state. */
#define COPY_COUNT 3u
#define NOTE_REPEAT_NS (500 * MS_NS)
/* A silent node holds up writes for no longer than this. */
#define NOTE_VALID_NS (2 * SECOND_NS)
#define RELIEF_GAP_NS SECOND_NS

/* ---- measuring ---- */

/*
 * The memory that the state may still take. A state in memory leaves a third of the limit to the
 * log, to old versions during a checkpoint and to a restart. One that is not a table leaves half,
 * because it may be copied or reallocated whole.
 */
static uint64_t
spare_memory_bytes(const struct adapter *adapter)
{
    const struct headroom_limits limits = headroom_limits();
    if (limits.bound_bytes == 0)
        return ACCOUNT_PLENTY;
    uint64_t bytes = admission_amount(headroom_available(MEMORY_FOR_LARGE_WRITE));
    if (adapter->ops.persist)
        return bytes;
    uint64_t kept_bytes = limits.bound_bytes / (adapter->is_table ? 3 : 2);
    return amount_less(bytes, kept_bytes - admission_reserve_bytes(limits.bound_bytes));
}

/* **Returns** what this node lacks for a write of @bytes. */
static uint8_t
measure(const struct skein_node *node, size_t bytes, uint64_t *out_spare_bytes)
{
    uint64_t memory_bytes = spare_memory_bytes(node->machine.adapter);
    uint64_t disk_bytes = account_disk(node->replicas.account).room_bytes;
    *out_spare_bytes = amount_min(memory_bytes, disk_bytes);
    if (node->replicas.options->witness)
        return 0;
    return (memory_bytes <= COPY_COUNT * bytes ? SHORT_OF_MEMORY : 0) |
           (disk_bytes <= COPY_COUNT * bytes ? SHORT_OF_DISK : 0);
}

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
node_shortage_applies(void *arg, struct bytes key, size_t bytes)
{
    struct skein_node *node = arg;
    struct node_shortage *shortage = &node->shortage;
    struct node_shard *here = &node->shards[skein_shard_index()];
    uint8_t own = shortage->own;
    here->unmeasured_bytes += bytes + WRITE_OVERHEAD_BYTES;
    if (here->unmeasured_bytes >= STEP_BYTES) {
        own = measure(node, bytes, &(uint64_t){0});
        /* Near the limit every write is measured. */
        here->unmeasured_bytes = own ? STEP_BYTES : 0;
    }
    if (!own && !shortage->in_root && !shortage->in_notes)
        return false;
    const struct partition_map *map =
        partition_shard_map(partition_host_shard(node->replicas.host));
    if (!map)
        return own || shortage->in_root;
    const struct partition_bound at = partition_position(map->scheme, key.data, key.count);
    const struct partition *partition = partition_map_owner(map, &at);
    if (own && is_voter(map, partition, node->replicas.options->node))
        return true;
    for (size_t i = 0; i < NODE_SHORT_PEERS_MAX; i++) {
        uint32_t number = shortage->peers[i].node;
        if (number != 0 && is_voter(map, partition, number))
            return true;
    }
    return false;
}

/* ---- other nodes ---- */

/* A note is u8 enum node_short. */
void
node_shortage_on_note(void *arg, uint32_t from, struct bytes note)
{
    struct node_shortage *shortage = &((struct skein_node *)arg)->shortage;
    size_t place = 0;
    if (note.count != 1)
        return;
    /* Take the sender's entry, or else the one that ends first, as a free one does. */
    for (size_t i = 1; i < NODE_SHORT_PEERS_MAX && shortage->peers[place].node != from; i++)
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
expire_notes(struct node_shortage *shortage, uint64_t now_ns)
{
    bool is_any = false;
    for (size_t i = 0; shortage->in_notes && i < NODE_SHORT_PEERS_MAX; i++) {
        if (shortage->peers[i].until_ns <= now_ns)
            shortage->peers[i].node = 0;
        is_any |= shortage->peers[i].node != 0;
    }
    shortage->in_notes = is_any;
}

static void
send_notes(struct skein_node *node, uint8_t own)
{
    struct partition_shard *shard = partition_host_shard(node->replicas.host);
    struct node_list nodes = {0};
    if (!partition_shard_map(shard))
        return;
    node_list_add_cluster(&nodes, NULL, partition_shard_map(shard), 0);
    for (uint32_t i = 0; i < nodes.count; i++)
        if (node_list_at(&nodes, i) != node->replicas.options->node)
            partition_note(shard, node_list_at(&nodes, i), bytes_borrow(&own, 1),
                           (struct bytes){0});
    node->shortage.next_note_ns = skein_deadline_in(NOTE_REPEAT_NS);
}

/* ---- giving room back ---- */

/* A checkpoint frees the log, and the file that still has deleted data. One is due when a shortage
 * begins, and again when the state has shrunk, or has changed if its size does not tell. */
static void
compact(void *arg, struct replica *replica)
{
    const struct node_shortage *shortage = arg;
    struct adapted *adapted = replica_machine(replica);
    uint64_t bytes = adapted->adapter->ops.persist ? 0 : node_machine_count_bytes(replica);
    bool has_shrunk = bytes == 0 ? adapted->change_count != adapted->compacted.change_count
                                 : bytes < adapted->compacted.bytes / 8 * 7;
    if (adapted->compacted.shortage_number == shortage->number && !has_shrunk)
        return;
    adapted->compacted.shortage_number = shortage->number;
    adapted->compacted.change_count = adapted->change_count;
    adapted->compacted.bytes = bytes;
    replica_want_checkpoint(replica);
}

static void
relieve(struct skein_node *node, uint8_t own)
{
    struct partition_map *map = partition_shard_map(partition_host_shard(node->replicas.host));
    if ((own & SHORT_OF_MEMORY) && !skein_shard_backend()->ops->virtual_time) {
        table_compactor_hurry();
        mem_trim();
    }
    if (node->replicas.root)
        compact(&node->shortage, node->replicas.root);
    map = map ? partition_map_ref(map) : NULL;
    for (uint32_t i = 0; map && i < map->count; i++)
        (void)!partition_visit(node->replicas.host, partition_at(map, i)->id, compact,
                               &node->shortage);
    partition_map_unref(map);
    node->shortage.next_relief_ns = skein_deadline_in(RELIEF_GAP_NS);
}

/* ---- the fiber ---- */

static void
note_change(struct skein_node *node, uint8_t own)
{
    static const char *const names[] = {NULL, "memory", "disk space", "memory and disk space"};
    node->shortage.number += node->shortage.reported == 0;
    node->shortage.reported = own;
    node->machine.adapter->upgrade.shortage = names[own];
    if (own)
        obs_log(OBS_WARN, "service", "refusing writes that add data",
                "short_of=\"%s\" fix=\"delete data, or give the node more of that\"", names[own]);
    else
        obs_log(OBS_INFO, "service", "there is room for writes again", NULL);
}

/* **Returns** when to look again. */
static uint64_t
look(struct skein_node *node)
{
    struct node_shortage *shortage = &node->shortage;
    struct replica *root = node->replicas.root;
    uint64_t spare_bytes, now_ns = skein_now_ns();
    /* A shortage ends only with room for some writes, so that it does not come and go with each. */
    uint8_t own = measure(node, shortage->reported ? 2 * STEP_BYTES : STEP_BYTES, &spare_bytes);
    bool has_changed = own != shortage->reported;
    shortage->own = own;
    if (has_changed)
        note_change(node, own);
    if (root) {
        replica_report_shortage(root, own);
        shortage->in_root = replica_peer_shortage(root, &(uint32_t){0}) != 0;
    }
    if (has_changed || (own && now_ns >= shortage->next_note_ns))
        send_notes(node, own);
    expire_notes(shortage, now_ns);
    if (own && now_ns >= shortage->next_relief_ns)
        relieve(node, own);
    if (spare_bytes != shortage->seen_bytes)
        shortage->changed_ns = now_ns;
    shortage->seen_bytes = spare_bytes;
    if (spare_bytes < ACCOUNT_NEAR_BYTES && now_ns < shortage->changed_ns + QUIET_NS)
        return skein_deadline_in(LOOK_NEAR_NS);
    return housekeeping_deadline(LOOK_NS);
}

static void
watch(void *node)
{
    while (skein_sleep(look(node)) == 0)
        continue;
}

int
node_shortage_start(struct skein_node *node)
{
    return skein_spawn(&node->scope, "shortage", watch, node, SKEIN_STACK_LARGE);
}
