/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The world `guard` tests the leader's check of membership changes. An operator asks for random
 * changes, while nodes fail, lose their disks or their links, move, get other keys and are reserved
 * for stops. The guard sees only what status messages would tell it. Each change that it allows is
 * judged by the nodes' true state, against the promises of docs/design/membership.md.
 * In a mask, bit n stands for node n.
 */
#include "replica/reconfig/guard.h"

#include "peer/table/entry.h"
#include "replica/driver/offline.h"
#include "replica/membership/quorum.h"
#include "replica/registry.h"
#include "replica/state/reach.h"
#include "replica/white_box.h"
#include "sim/small/replay.h"

#define NODE_COUNT 6u
#define LEADER 1u
#define ROUND_COUNT 100u
/* The length of a round, which is so long that the status messages of earlier rounds have
 * expired. */
#define ROUND_NS (5 * SECOND_NS)

#define mask_for_each(node, mask)                           \
    for (uint32_t node = 1; (node) <= NODE_COUNT; (node)++) \
        if (has(mask, node))

/* Keys and addresses are small numbers. */
struct members {
    uint32_t mask, voter_mask;
    uint8_t keys[NODE_COUNT + 1], places[NODE_COUNT + 1];
};

struct model {
    struct replica_link link; /* must be the first field */
    struct replica_keys own_keys;
    struct replica *replica;
    struct members listed, running; /* what the log says, and what the nodes were started with */
    uint32_t up_mask, emptied_mask, reserved_mask, witness_mask;
    uint32_t deaf_masks[NODE_COUNT + 1]; /* the peers that a node does not hear */
    uint32_t met_masks[NODE_COUNT + 1];  /* the members that it has heard at some time */
    uint32_t disks[NODE_COUNT + 1];
};

static bool
has(uint32_t mask, uint32_t node)
{
    return mask >> node & 1;
}

static int
count(uint32_t mask)
{
    return __builtin_popcount(mask);
}

/* ---- the evidence ---- */

static uint64_t
id_of(const struct model *model, uint32_t node)
{
    uint64_t tag = has(model->witness_mask, node) ? WITNESS_TAG << 24 : 0;
    return bootstrap_raft_id(node, tag | (1 + model->disks[node]));
}

static struct replica_peer
peer_of(const struct members *members, uint32_t node)
{
    return (struct replica_peer){node,
                                 {{10, (uint8_t)node, members->places[node]}, 1},
                                 .key = {{(uint8_t)node, members->keys[node]}}};
}

static void
describe_roster(const struct members *members, uint32_t mask, struct roster *roster)
{
    mask_for_each (node, mask) {
        const struct replica_peer peer = peer_of(members, node);
        (void)roster_put(roster, &peer);
    }
}

static struct raft_config
describe_config(const struct model *model, const struct members *members, uint32_t outgoing_mask)
{
    struct raft_config config = {0};
    mask_for_each (node, members->mask | outgoing_mask) {
        uint8_t roles = has(members->voter_mask, node) ? RAFT_VOTER : 0;
        if (has(outgoing_mask, node))
            roles |= RAFT_OUTGOING;
        if (roles && has(model->witness_mask, node))
            roles |= RAFT_WITNESS;
        config.ids[config.count] = id_of(model, node);
        config.roles[config.count++] = roles ? roles : RAFT_LEARNER;
    }
    return config;
}

static bool
is_connected(struct replica_link *link, uint32_t node)
{
    return has(((struct model *)link)->up_mask, node);
}

static bool
is_dialled(struct replica_link *link, uint32_t node)
{
    const struct model *model = (struct model *)link;
    return has(model->up_mask, node) && model->listed.places[node] == model->running.places[node];
}

static bool
get_peer_key(struct replica_link *link, uint32_t node, struct skein_public_key *out_key)
{
    *out_key = peer_of(&((struct model *)link)->running, node).key;
    return is_connected(link, node);
}

static void
receive_status(struct model *model, uint32_t node)
{
    struct host *host = model->replica->host;
    struct peer *peer = host_peer(host, node);
    uint32_t heard_mask = model->up_mask & model->listed.mask & ~model->deaf_masks[node];
    peer->path.heard_ns = peer->status_msg_ns = skein_now_ns();
    peer->process = (id_of(model, node) + has(model->emptied_mask, node)) << 32;
    struct peer_links *links = &peer_table_edit_profile(host->nodes, node)->links;
    *links = (struct peer_links){.is_told = true, .addr = peer_of(&model->running, node).addr};
    mask_for_each (other, heard_mask & ~(1u << node))
        links->heard[links->heard_count++] = (uint16_t)other;
    reach_note_met(host, peer);
    if (!has(model->emptied_mask, node))
        model->met_masks[node] |= heard_mask;
}

static void
store_reservations(const struct model *model)
{
    struct wire_writer record = {0}, update = {0};
    wire_put_u8(&record, 1);
    wire_put_u8(&record, (uint8_t)count(model->reserved_mask));
    mask_for_each (node, model->reserved_mask) {
        wire_put_u16(&record, (uint16_t)node);
        wire_put_u64(&record, node);
        wire_put_u64(&record, 0);
        wire_put_u32(&record, 600);
    }
    const struct registry_update put = {REGISTRY_PUT, bytes_borrow("stops", 5), txn_view(&record)};
    bool is_stored = registry_encode(&update, &put) &&
                     registry_apply(offline_registry(model->replica), txn_view(&update), 1) == 0;
    skein_assert(is_stored);
    wire_writer_deinit(&record);
    wire_writer_deinit(&update);
}

static void
tell_leader(struct model *model)
{
    struct replica *replica = model->replica;
    (void)!skein_sleep(skein_deadline_in(ROUND_NS));
    replica->config = describe_config(model, &model->listed, 0);
    replica->roster.count = 0;
    describe_roster(&model->listed, model->listed.mask, &replica->roster);
    mask_for_each (node, model->up_mask & model->listed.mask & ~(1u << LEADER))
        receive_status(model, node);
    store_reservations(model);
    small_trace(0, "nodes", model->up_mask, model->emptied_mask, model->reserved_mask);
}

/* ---- the truth ---- */

/* Whether some majority of the voters is current, has the data, and hears each other. */
static bool
serves(const struct model *model, uint32_t voter_mask, uint32_t current_mask, uint32_t new_mask)
{
    current_mask &= voter_mask;
    for (uint32_t mask = current_mask; mask > 0; mask = (mask - 1) & current_mask) {
        bool is_quorum =
            2 * count(mask) > count(voter_mask) && (mask & (~model->witness_mask | new_mask));
        mask_for_each (node, mask & ~new_mask)
            is_quorum &= !(model->deaf_masks[node] & mask & ~new_mask);
        if (is_quorum)
            return true;
    }
    return false;
}

static bool
gets_wrong_key(const struct model *model, const struct members *target, uint32_t node)
{
    uint8_t key = target->keys[node];
    return key != model->listed.keys[node] && key != model->running.keys[node];
}

static bool
is_misplaced(const struct model *model, const struct members *target, uint32_t node)
{
    return count(target->mask) > 1 && target->places[node] != model->running.places[node];
}

/* Returns the nodes that would stay up to date under @target: those that run, have their data, and
 * are listed with the right key and address. A node at a wrong address can still keep up by
 * dialling the others. It counts if it is in @excused_mask and @target does not change its listed
 * address. */
static uint32_t
find_current(const struct model *model, const struct members *target, uint32_t excused_mask)
{
    uint32_t mask = model->up_mask & ~model->emptied_mask;
    mask_for_each (node, target->mask) {
        bool is_excused =
            has(excused_mask, node) && target->places[node] == model->listed.places[node];
        if (gets_wrong_key(model, target, node) ||
            (is_misplaced(model, target, node) && !is_excused))
            mask &= ~(1u << node);
    }
    return mask;
}

static const char *
find_harm_to_quorum(const struct model *model, const struct members *target, uint32_t excused_mask)
{
    uint32_t new_mask = target->mask & ~model->listed.mask;
    if (!(model->listed.voter_mask & ~target->voter_mask))
        excused_mask |= model->listed.voter_mask;
    uint32_t mask = find_current(model, target, excused_mask);
    if (!serves(model, target->voter_mask, mask | new_mask, new_mask))
        return "leaves voters that cannot serve";
    if (!serves(model, target->voter_mask, (mask & ~model->reserved_mask) | new_mask, new_mask))
        return "counts on a node that is reserved for a stop";
    return NULL;
}

static const char *
find_harm_to_absent(const struct model *model, const struct members *target)
{
    uint32_t staying_mask = model->listed.mask & target->mask;
    if (!(model->listed.mask & ~target->mask & model->up_mask))
        return NULL;
    mask_for_each (node, staying_mask & ~model->up_mask)
        if (!(model->met_masks[node] & staying_mask & model->up_mask))
            return "leaves an absent member among strangers";
    return NULL;
}

/* Returns the harm that a change to @target would do, or NULL. New nodes are assumed to work, and a
 * learner's wrong address is excused, because the change can wait for those nodes. */
static const char *
find_harm_in_target(const struct model *model, const struct members *target)
{
    const struct members *listed = &model->listed;
    uint32_t witness_mask = model->witness_mask & listed->mask;
    uint32_t lost_mask = listed->voter_mask & ~target->voter_mask & ~witness_mask;
    mask_for_each (node, listed->mask & target->mask & model->up_mask)
        if (gets_wrong_key(model, target, node) ||
            (is_misplaced(model, target, node) &&
             listed->places[node] == model->running.places[node]))
            return "locks out a member that runs";
    if (count(target->voter_mask & ~witness_mask) == 1 && (target->voter_mask & witness_mask) &&
        (lost_mask & model->up_mask & ~model->reserved_mask))
        return "leaves a single copy of the data beside a witness";
    const char *harm = find_harm_to_quorum(model, target, ~listed->voter_mask);
    return harm ? harm : find_harm_to_absent(model, target);
}

static const char *
find_harm_in_step(const struct model *model, const struct members *target, uint32_t outgoing_mask)
{
    if (outgoing_mask && !serves(model, outgoing_mask, find_current(model, target, UINT32_MAX), 0))
        return "needs outgoing voters that cannot serve";
    const char *harm = find_harm_to_quorum(model, target, 0);
    return harm ? harm : find_harm_to_absent(model, target);
}

/* Checks that the guard objects to every harmful change and allows every harmless one. It may
 * refuse a harmless change only if a member leaves, because it does not know all the members that
 * the other nodes have met. */
static void
judge(const struct model *model, const struct members *target, bool objects, const char *harm,
      const char *why)
{
    small_require(objects || !harm, "the guard allows a change that %s", harm ? harm : "");
    if (objects && !harm && !(model->listed.mask & ~target->mask))
        small_fail(SMALL_STUCK, "the guard refuses a harmless change: %s", why);
}

/* Checks the computed number of failures that the voters survive, against a search of all cases.
 * The answers of can-stop and the health verdict depend on that number. */
static void
check_spare_count(const struct model *model)
{
    uint32_t voter_mask = model->listed.voter_mask;
    struct replica_quorum quorum = {0};
    int spare_count = count(voter_mask) - 1;
    mask_for_each (node, voter_mask)
        replica_quorum_add(&quorum, node, has(model->up_mask, node),
                           has(model->witness_mask, node));
    for (uint32_t a = 0; a < quorum.voter_count; a++)
        for (uint32_t b = 0; b < quorum.voter_count; b++)
            if (has(model->deaf_masks[quorum.voters[a].node], quorum.voters[b].node))
                replica_quorum_cut(&quorum, a, b);
    for (uint32_t left = voter_mask; left > 0; left = (left - 1) & voter_mask)
        if (count(voter_mask & ~left) <= spare_count &&
            !serves(model, voter_mask, left & model->up_mask, 0))
            spare_count = count(voter_mask & ~left) - 1;
    int claimed_count = replica_quorum_spare_count(&quorum);
    small_require(claimed_count == spare_count || (claimed_count < 0 && spare_count < 0),
                  "the voters are said to survive %d failures, and survive %d", claimed_count,
                  spare_count);
}

/* ---- faults and changes ---- */

static void
disturb(struct model *model)
{
    uint32_t node = (uint32_t)small_draw(LEADER + 1, NODE_COUNT), bit = 1u << node;
    uint64_t dice = small_draw(0, 15);
    if (dice < 2) {
        model->up_mask &= ~bit;
    } else if (dice < 4) {
        model->reserved_mask = (model->reserved_mask & bit) | 1u << small_draw(1, NODE_COUNT);
    } else if (dice < 6) {
        model->deaf_masks[node] |= (uint32_t)small_draw(0, UINT8_MAX) & ~bit & ~(1u << LEADER);
    } else if (dice == 6) {
        model->emptied_mask |= bit;
    } else if (dice == 7) {
        model->running.places[node]++;
    } else if (dice == 8) {
        model->running.keys[node]++;
    } else {
        model->up_mask |= bit;
        model->emptied_mask &= ~bit;
        model->reserved_mask &= ~bit;
        model->deaf_masks[node] = 0;
        model->running.places[node] = model->listed.places[node];
    }
}

static struct members
draw_target(const struct model *model)
{
    struct members target = model->listed;
    for (uint64_t left = small_draw(1, 3); left > 0; left--) {
        uint32_t node = (uint32_t)small_draw(1, NODE_COUNT), bit = 1u << node;
        uint64_t dice = small_draw(0, 8);
        target.mask |= bit;
        if (dice < 4)
            target.voter_mask |= bit;
        else if (dice < 6)
            target.mask &= ~bit;
        else if (dice == 6)
            target.voter_mask &= ~bit;
        else if (dice == 7)
            target.keys[node] = model->running.keys[node] + small_one_in(2);
        else
            target.places[node] = model->running.places[node] + small_one_in(2);
    }
    target.voter_mask = (target.voter_mask | model->witness_mask) & target.mask;
    return target;
}

/* A new node has a new disk, which nobody has met. It begins as a learner. */
static void
admit(struct model *model, const struct members *target, const struct guard_target *asked,
      uint32_t node)
{
    int copy_count = count(target->voter_mask & ~model->witness_mask);
    bool thins_out =
        copy_count < 2 && copy_count < count(model->listed.voter_mask & ~model->witness_mask);
    char why[512];
    if (has(model->witness_mask, node))
        judge(model, target, guard_objects_to_witness(model->replica, asked, node, why),
              thins_out ? "puts a witness in the place of the second copy" : NULL, why);
    model->disks[node] += 2;
    model->listed.mask |= 1u << node;
    model->met_masks[node] = 1u << LEADER;
    mask_for_each (other, UINT32_MAX)
        model->met_masks[other] &= ~(1u << node);
}

static void
try_change(struct model *model, const struct members *target)
{
    struct roster roster = {0};
    uint8_t roles[NODE_COUNT];
    const struct guard_target asked = {&roster, roles};
    char why[512];
    describe_roster(target, target->mask, &roster);
    for (uint32_t i = 0; i < roster.count; i++)
        roles[i] = has(target->voter_mask, roster.peers[i].node) ? RAFT_VOTER : RAFT_LEARNER;
    small_trace(0, "change", model->listed.voter_mask, target->voter_mask, target->mask);
    bool objects = guard_objects_to_target(model->replica, &asked, why);
    judge(model, target, objects, find_harm_in_target(model, target), why);
    if (objects)
        return;
    mask_for_each (node, target->mask & ~model->listed.mask)
        admit(model, target, &asked, node);
    disturb(model);
    tell_leader(model);
    uint32_t old_mask = model->listed.voter_mask;
    uint32_t outgoing_mask = count(old_mask ^ target->voter_mask) > 1 ? old_mask : 0;
    const struct raft_config next = describe_config(model, target, outgoing_mask);
    objects = guard_objects_to_step(model->replica, &asked, &next, &roster, why);
    judge(model, target, objects, find_harm_in_step(model, target, outgoing_mask), why);
    /* Adopt an allowed change only if the leader remains a voter. Otherwise another leader would
     * complete the change, and this model has only one. */
    if (!objects && has(target->voter_mask, LEADER))
        model->listed = *target;
}

/* Opens an offline replica to act as the leader. That suffices because the guard only reads a
 * replica's tables, and neither steps its Raft core nor calls its state machine. */
static void
open_leader(struct model *model)
{
    char why[512];
    int rc = offline_open(&model->replica, &past_machine_ops, NULL, &(struct history_chain){0}, "/",
                          why);
    if (rc == 0)
        rc = raft_open(&model->replica->raft, &(struct raft_options){.id = id_of(model, LEADER)});
    skein_assert(rc == 0);
    struct host *host = model->replica->host;
    host->link = &model->link;
    host->nodes = peer_table_open(LEADER, "", 0, NULL, false);
    host->options.tick_ns = 100 * MS_NS;
    host->options.election_ticks = 10;
    host->keys->own = &model->own_keys;
    model->own_keys.key = peer_of(&model->running, LEADER).key;
    describe_roster(&model->running, 1u << LEADER, &host->configured);
    mask_for_each (node, ~(1u << LEADER))
        host->peers[host->peer_count++].node = node;
}

static int
guard_main(void *arg)
{
    static const struct replica_link_ops ops = {
        .connected = is_connected, .peer_key = get_peer_key, .is_dialled = is_dialled};
    struct model model = {{&ops}, .up_mask = UINT32_MAX};
    model.listed.mask = model.listed.voter_mask = (2u << small_draw(1, NODE_COUNT)) - 2;
    model.witness_mask = small_one_in(2) ? 1u << 3 : 0;
    open_leader(&model);
    for (uint32_t i = 0; i < ROUND_COUNT; i++) {
        disturb(&model);
        tell_leader(&model);
        check_spare_count(&model);
        const struct members target = draw_target(&model);
        if (target.voter_mask)
            try_change(&model, &target);
    }
    model.replica->host->link = NULL;
    peer_table_close(model.replica->host->nodes);
    offline_close(model.replica);
    return 0;
}

void
small_guard(struct sim_world *world)
{
    small_run_fiber(guard_main, NULL);
}
