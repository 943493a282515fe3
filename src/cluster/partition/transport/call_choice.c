/* SPDX-License-Identifier: Apache-2.0 */
/* What a shard has learned about the partitions' leaders, and which node gets a call. */
#include "cluster/partition/map/directory.h"
#include "cluster/partition/transport/attempt.h"
#include "replica/inspect.h"
#include "peer/liveness/peer_table.h"
#include "replica/reconfig/steer.h"
#include "replica/wave.h"
#include "skein/shard.h"
#include "skein/timer.h"

/* A call that waits for a leader is refused several times within this time. An older refusal says
 * nothing, because no call may have followed it. */
#define LEADERLESS_NS (250 * MS_NS)
/* Another shard counts as having clients for this long after a command from it. */
#define VISITED_NS (20 * MS_NS)

const struct partition_hint *
call_hint(const struct partition_shard *shard, uint32_t partition)
{
    static const struct partition_hint none;
    const struct partition_hint *hint = &shard->hints[partition % PARTITION_HINT_COUNT];
    return hint->partition == partition ? hint : &none;
}

struct partition_hint *
call_set_hint(struct partition_shard *shard, uint32_t partition, uint32_t leader)
{
    struct partition_hint *hint = &shard->hints[partition % PARTITION_HINT_COUNT];
    if (hint->partition != partition)
        *hint = (struct partition_hint){partition};
    hint->leader = leader;
    hint->leaderless_until_ns = leader ? 0 : skein_coarse_now_ns() + LEADERLESS_NS;
    return hint;
}

void
call_forget_refusal(struct partition_shard *shard, uint32_t partition)
{
    struct partition_hint *hint = &shard->hints[partition % PARTITION_HINT_COUNT];
    if (hint->partition == partition)
        hint->leaderless_until_ns = 0;
}

bool
partition_lacks_leader(struct partition_shard *shard, uint32_t id)
{
    const struct replica *replica = partition_local(shard, id);
    if (replica && replica_phase(replica) != REPLICA_FORMING)
        return replica_leader(replica) == 0;
    return skein_coarse_now_ns() < call_hint(shard, id)->leaderless_until_ns;
}

bool
partition_has_live_leader(struct partition_shard *shard, uint32_t id)
{
    struct replica *replica = partition_local(shard, id);
    if (replica && replica_phase(replica) == REPLICA_RUNNING)
        return replica_has_live_leader(replica);
    uint32_t leader = call_hint(shard, id)->leader;
    if (leader == 0 || leader == shard->node)
        return leader != 0;
    return mesh_connected(shard, leader) && !mesh_is_mute(shard, leader, skein_now_ns());
}

uint64_t
partition_known_term(struct partition_shard *shard, uint32_t id)
{
    struct replica *replica = partition_local(shard, id);
    if (replica && replica_phase(replica) == REPLICA_RUNNING)
        return order_term(replica);
    return call_hint(shard, id)->term;
}

uint32_t
partition_leader(struct partition_shard *shard, const struct partition *partition)
{
    struct replica *replica = partition_local(shard, partition->id);
    if (replica && replica_phase(replica) != REPLICA_FORMING)
        return replica_leader(replica);
    uint32_t hint = call_hint(shard, partition->id)->leader;
    return hint || !partition->holder_count ? hint : partition->holders[0].node;
}

/* ---- choosing ---- */

struct choices {
    uint32_t nodes[2 * REPLICA_NODES_MAX];
    uint32_t count, lane;
};

static void
add_choice(struct choices *choices, uint32_t node)
{
    if (choices->count < BASE_COUNT_OF(choices->nodes))
        choices->nodes[choices->count++] = node;
}

static void
move_up(struct choices *choices, uint32_t node, uint32_t place)
{
    for (uint32_t i = place + 1; i < choices->count; i++) {
        if (choices->nodes[i] == node) {
            choices->nodes[i] = choices->nodes[place];
            choices->nodes[place] = node;
        }
    }
}

static void
prefer(struct choices *choices, uint32_t node)
{
    move_up(choices, node, 0);
}

static void
list_root(const struct partition_shard *shard, struct choices *choices)
{
    const struct partition_options *options = &shard->host->options;
    const struct partition_map *map = shard->map;
    /* A member that is cut off from the root's leader lists itself last, because it would answer
     * with an outdated map. */
    bool is_last = shard->index == 0 && options->root && !control_figures(options->root).leader;
    if (options->root && !is_last)
        add_choice(choices, shard->node);
    for (uint32_t i = 0; map && i < map->node_count; i++)
        if (map->nodes[i].flags & PARTITION_NODE_ROOT && map->nodes[i].peer.node != shard->node &&
            !(map->nodes[i].flags & PARTITION_NODE_NO_DATA))
            add_choice(choices, map->nodes[i].peer.node);
    const struct roster *members = is_last && !map ? replica_roster(options->root) : NULL;
    for (uint32_t i = 0; members && i < members->count; i++)
        if (members->peers[i].node != shard->node)
            add_choice(choices, members->peers[i].node);
    if (is_last)
        add_choice(choices, shard->node);
    for (uint32_t i = 0; mesh_uses_seeds(shard) && i < options->seeds.count; i++)
        if (!map || !partition_map_node(map, options->seeds.list[i].node))
            add_choice(choices, options->seeds.list[i].node);
}

static void
list_choices(struct partition_shard *shard, const struct partition_call *call,
             struct choices *choices)
{
    const struct partition *partition =
        shard->map ? partition_map_find(shard->map, call->partition) : NULL;
    bool anywhere = call->call.kind == REPLICA_READ && call->call.level >= REPLICA_FOLLOWER;
    *choices = (struct choices){.lane = partition ? partition->lane : 0};
    if (call->node || partition_call_is_fixed(shard, call)) {
        add_choice(choices, call->node ? call->node : shard->node);
        return;
    }
    if (!partition || !partition->holder_count)
        list_root(shard, choices);
    for (uint32_t i = 0; partition && i < partition->holder_count; i++) {
        add_choice(choices, partition->holders[i].node);
        if (anywhere && partition->holders[i].role == PARTITION_LEARNER)
            prefer(choices, partition->holders[i].node);
    }
    if (anywhere)
        prefer(choices, shard->node);
    else if (call->op != PARTITION_MAP_READ || !shard->host->options.root)
        prefer(choices, call_hint(shard, call->partition)->leader);
    move_up(choices, shard->detour_node, 1);
}

static bool
is_avoided(struct partition_shard *shard, uint32_t node)
{
    return peer_table_is_unreliable(link_peer_table(shard->host->options.link), node);
}

/* Returns the node to call next, or 0 if there is none. A node that does not answer probes is the
 * last resort, and only for a call that is safe to repeat. Any other write could not simply be
 * resent. If a firewall keeps other nodes from dialling this node, the write would even be applied
 * without its client ever learning so. */
static uint32_t
choose(struct partition_shard *shard, const struct choices *choices, const struct attempt *attempt,
       uint64_t now_ns)
{
    uint32_t suspect = 0, leaderless = 0, silent = 0, attempt_count = attempt->count;
    bool is_cut = false;
    /* Even attempts start at the best choice, and odd attempts at each other choice in turn. */
    uint32_t first = attempt_count % 2 ? attempt_count / 2 + 1 : 0;
    for (uint32_t i = 0; i < choices->count; i++) {
        uint32_t node = choices->nodes[(first + i) % choices->count];
        if (!mesh_connected(shard, node)) {
            is_cut |= i == 0;
            continue;
        }
        if (mesh_reach(shard, node, now_ns) == PEER_SILENT) {
            is_cut |= i == 0;
            silent = silent ? silent : node;
            continue;
        }
        /* This node's own replica refuses every call while it lacks a leader, so even an unreliable
         * node is a better choice. */
        if (node == shard->node && partition_lacks_leader(shard, attempt->call->partition)) {
            leaderless = node;
            continue;
        }
        /* If the best choice is unreachable, avoid this node's own replica too, because it has no
         * better path there. */
        bool is_suspect = node == shard->node ? is_cut && first == 0 : is_avoided(shard, node);
        if (!is_suspect)
            return node;
        suspect = suspect ? suspect : node;
    }
    suspect = suspect ? suspect : leaderless;
    return suspect || !delivery_is_repeatable(&attempt->delivery) ? suspect : silent;
}

static bool
votes_on_other_shard(struct partition_shard *shard, uint32_t id)
{
    if (!shard->map || partition_local(shard, id))
        return false;
    struct partition *partition = partition_map_find(shard->map, id);
    const struct partition_holder *own =
        partition ? partition_holder(partition, shard->node) : NULL;
    return own && own->role == PARTITION_VOTER;
}

/* If other shards have clients too, each receiver must merge their calls into waves of its own. A
 * write in a session is usually a step of a transaction, whose locks should not wait. */
bool
call_joins_wave(struct partition_shard *shard, const struct partition_call *call)
{
    const struct replica_call *inner = &call->call;
    if (shard->host->shard_count == 1 || call->op != PARTITION_SUBMIT || call->home || call->node)
        return false;
    bool is_plain_write = inner->kind == REPLICA_WRITE && !inner->session && !inner->sequence;
    bool needs_round = inner->kind == REPLICA_READ && inner->level == REPLICA_LINEARIZABLE &&
                       !inner->is_unconfirmed;
    return (is_plain_write || needs_round) &&
           skein_coarse_now_ns() >= shard->visited_ns + VISITED_NS &&
           votes_on_other_shard(shard, call->partition) &&
           !partition_lacks_leader(shard, call->partition) &&
           wave_takes_calls(shard->part_replica_options.driver);
}

/* Whether a call should first go to this node's own replica on another shard, instead of to @best,
 * the preferred node. A read can be answered there, and the writes of a wave then share that
 * shard's sync. That replica depends on reaching @best, so it is tried only if choose() has found
 * @best usable. */
static bool
tries_own_replica(struct partition_shard *shard, const struct attempt *attempt, uint32_t best,
                  uint64_t now_ns)
{
    const struct partition_call *call = attempt->call;
    bool shares_sync = call->call.kind == REPLICA_WRITE && attempt->wave_count > 1;
    if (!(call->call.prefers_local || shares_sync) || attempt->count > 0 || call->node ||
        attempt->node != best || best == shard->node ||
        now_ns < call_hint(shard, call->partition)->own_after_ns)
        return false;
    return votes_on_other_shard(shard, call->partition);
}

uint32_t
call_choose_member(struct partition_shard *shard, const struct member_call *request,
                   uint32_t attempt_count)
{
    /* A node polls in order to be admitted, and would rather poll a doubtful member than none. */
    const bool is_poll = request->call.service == PEER_POLL;
    struct partition_call call = {PARTITION_SERVE, PARTITION_DIRECTORY, request->node};
    struct attempt attempt = {.call = &call,
                              .delivery.kind = is_poll ? DELIVERY_HARMLESS : DELIVERY_ONCE,
                              .count = attempt_count};
    uint64_t now_ns = skein_now_ns();
    if (!is_poll && atomic_load(&shard->host->admission.state) != PARTITION_SERVING)
        return 0;
    call_choose(shard, &attempt, now_ns);
    if (is_poll || attempt.node == 0)
        return attempt.node;
    /* A member that has been quiet must first answer a probe, because the call is sent once. */
    return mesh_reach(shard, attempt.node, now_ns) == PEER_ANSWERS ? attempt.node : 0;
}

void
call_choose(struct partition_shard *shard, struct attempt *attempt, uint64_t now_ns)
{
    struct choices choices;
    list_choices(shard, attempt->call, &choices);
    attempt->node = choose(shard, &choices, attempt, now_ns);
    if (tries_own_replica(shard, attempt, choices.nodes[0], now_ns))
        attempt->node = shard->node;
    attempt->lane = choices.lane;
}
