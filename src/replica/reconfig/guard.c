/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/reconfig/guard.h"

#include <stdio.h>
#include <string.h>

#include "base/mutation.h"
#include "replica/membership/indexes.h"
#include "replica/membership/peers.h"
#include "replica/membership/quorum.h"
#include "replica/reconfig/reservations.h"
#include "replica/replica.h"
#include "replica/state/reach.h"
#include "replica/state/replica.h"

/* Why a voter does not count. */
enum doubt { DOUBT_NONE, DOUBT_SILENT, DOUBT_KEY, DOUBT_ADDRESS, DOUBT_RESERVED, DOUBT_END };

struct count {
    const struct replica *replica;
    const struct guard_target *target;
    const struct roster *roster; /* with the keys and addresses that are judged */
    struct reservations reservations;
    struct replica_quorum quorum;
    enum doubt doubts[RAFT_MEMBERS_MAX]; /* beside quorum.voters */
};

/* The other Raft groups copy the first one's members, and partitions use the root's addresses. */
static bool
owns_roster(const struct replica *replica)
{
    return replica->group == 0 && !replica->host->options.is_partition;
}

/* ---- one node, which answers ---- */

static bool
lacks_key(const struct replica *replica, const struct replica_peer *wanted)
{
    const struct host *host = replica->host;
    const struct replica_peer *listed = roster_find(members_roster(replica), wanted->node);
    struct skein_public_key shown;
    if (!listed || !host->keys->own || !replica_key_is_set(&wanted->key) ||
        skein_public_key_equal(&listed->key, &wanted->key))
        return false;
    if (wanted->node == host->options.node)
        shown = host->keys->own->key;
    else if (!host->link->ops->peer_key(host->link, wanted->node, &shown))
        return true;
    return !skein_public_key_equal(&shown, &wanted->key);
}

/* A name that is recorded together with the keys has the address that it stands for. */
static bool
is_at(const struct replica_peer *known, const struct replica_peer *wanted)
{
    const struct replica_peer unnamed = {.addr = wanted->addr};
    return peer_same_place(known, wanted) || peer_same_place(known, &unnamed);
}

/* Nobody has dialled a new address yet, so the node's own word for it has to do. */
static bool
lacks_address(const struct replica *replica, const struct guard_target *target,
              const struct replica_peer *wanted)
{
    const struct replica_peer *listed = roster_find(members_roster(replica), wanted->node);
    struct replica_peer own;
    /* Nobody dials a node that is alone. */
    if (target->has_found_nodes || target->roster->count == 1 || !listed || is_at(listed, wanted))
        return false;
    return !reach_own_place(replica->host, wanted->node, &own) || !is_at(&own, wanted);
}

/* A node that dials the others catches up even if it was added with a wrong address. Only the
 * listed address is dialled, so a correction counts once the node names it itself. */
static bool
is_undialled_newcomer(const struct replica *replica, const struct replica_peer *wanted)
{
    const struct replica_peer *listed = roster_find(members_roster(replica), wanted->node);
    struct replica_peer own;
    int at = members_find(replica, wanted->node);
    bool votes = at >= 0 && (replica->config.roles[at] & RAFT_VOTER);
    bool is_corrected = listed && !is_at(listed, wanted) &&
                        reach_own_place(replica->host, wanted->node, &own) && is_at(&own, wanted);
    return !votes && !is_corrected &&
           reach_dialling(replica->host, wanted->node) == REACH_UNDIALLED;
}

/* A majority may have carried a voter in that was added with a wrong address. It keeps up because
 * it dials the others, so no change may come to depend on it. One that takes no vote away goes on,
 * because a node whose key is being rotated cannot be dialled either. */
static bool
is_misplaced_voter(const struct replica *replica, const struct guard_target *target,
                   const struct replica_peer *wanted)
{
    struct replica_peer own;
    if (target->has_found_nodes || target->roster->count == 1 ||
        reach_dialling(replica->host, wanted->node) != REACH_UNDIALLED ||
        !reach_own_place(replica->host, wanted->node, &own) || is_at(&own, wanted))
        return false;
    for (uint32_t i = 0; i < replica->config.count; i++) {
        const struct replica_peer *stays =
            roster_find(target->roster, replica_raft_node(id_at(&replica->config, i)));
        if ((replica->config.roles[i] & RAFT_VOTER) &&
            (!stays || target->roles[stays - target->roster->peers] != RAFT_VOTER))
            return true;
    }
    return false;
}

static enum doubt
doubt_of(const struct count *count, uint64_t id, enum raft_member half)
{
    const struct replica *replica = count->replica;
    const struct guard_target *target = count->target;
    uint32_t node = replica_raft_node(id);
    const struct replica_peer *wanted = roster_find(target->roster, node);
    const struct replica_peer *listed = roster_find(count->roster, node);
    if (!members_answers(replica, node) || reach_has_other_disk(replica->host, id))
        return DOUBT_SILENT;
    if (!wanted || !listed || !owns_roster(replica))
        return DOUBT_NONE;
    if (lacks_key(replica, listed))
        return DOUBT_KEY;
    if (lacks_address(replica, target, listed) || is_undialled_newcomer(replica, listed) ||
        (half == RAFT_VOTER && is_misplaced_voter(replica, target, listed)))
        return DOUBT_ADDRESS;
    /* A reservation never keeps its own node from being replaced. It was granted on the strength
     * of the outgoing voters, so it says nothing new about them. */
    bool stays_voter = target->roles[wanted - target->roster->peers] == RAFT_VOTER;
    if (half == RAFT_VOTER && stays_voter && reservations_hold(&count->reservations, node) &&
        !mutation_on(MUTATION_GUARD_IGNORES_STOPS))
        return DOUBT_RESERVED;
    return DOUBT_NONE;
}

/* ---- the voters together ---- */

static void
begin_count(struct count *count, const struct replica *replica, const struct guard_target *target,
            const struct roster *roster)
{
    *count = (struct count){.replica = replica, .target = target, .roster = roster};
    if (owns_roster(replica))
        count->reservations = reservations_read(replica);
}

static void
add_voter(struct count *count, uint32_t node, bool is_witness, enum doubt doubt)
{
    struct replica_quorum *quorum = &count->quorum;
    const struct replica *replica = count->replica;
    replica_quorum_add(quorum, node, doubt == DOUBT_NONE, is_witness);
    uint32_t place = quorum->voter_count - 1;
    count->doubts[place] = doubt;
    /* The followers hear of a new node only from the entry that adds it. */
    for (uint32_t i = 0; i < place && members_find(replica, node) >= 0; i++)
        if (members_find(replica, quorum->voters[i].node) >= 0 &&
            reach_is_cut(replica->host, node, quorum->voters[i].node))
            replica_quorum_cut(quorum, i, place);
}

/* "silent: node 2, 3; about to be stopped: node 4" */
static void
list_doubts(const struct count *count, char out[200])
{
    static const char *const names[DOUBT_END] = {[DOUBT_SILENT] = "silent",
                                                 [DOUBT_KEY] = "with another key",
                                                 [DOUBT_ADDRESS] = "not at that address",
                                                 [DOUBT_RESERVED] = "reserved for a stop"};
    out[0] = '\0';
    for (enum doubt doubt = DOUBT_SILENT; doubt < DOUBT_END; doubt++) {
        bool is_named = false;
        for (uint32_t i = 0; i < count->quorum.voter_count; i++) {
            size_t at = strlen(out);
            uint32_t node = count->quorum.voters[i].node;
            if (count->doubts[i] != doubt)
                continue;
            if (is_named)
                snprintf(out + at, 200 - at, ", %u", node);
            else
                snprintf(out + at, 200 - at, "%s%s: node %u", at ? "; " : "", names[doubt], node);
            is_named = true;
        }
    }
}

static bool
objects(const struct count *count, char out_why[512])
{
    const struct replica_quorum *quorum = &count->quorum;
    uint32_t ends[2];
    char doubts[200];
    if (quorum->voter_count == 0 || replica_quorum_serves(quorum, 0))
        return false;
    list_doubts(count, doubts);
    if (replica_quorum_find_cut(quorum, 0, ends))
        snprintf(out_why, 512,
                 "the new majority would need nodes %u and %u, which do not reach each other; "
                 "repair the network between them first",
                 ends[0], ends[1]);
    else if (2 * quorum->current_count > quorum->voter_count)
        snprintf(out_why, 512,
                 "after the change, only witnesses would answer, and they hold no data%s%s",
                 doubts[0] ? "; " : "", doubts);
    else
        snprintf(out_why, 512,
                 "of its %u voters only %u would answer (%s), so nothing could be written or read: "
                 "bring the silent nodes back or remove them first; with --force, no acknowledged "
                 "write is lost, but the cluster is unavailable until a majority answers",
                 quorum->voter_count, quorum->current_count, doubts);
    return true;
}

/* A list from before a rotation or a move costs a member even where a majority remains. A name may
 * stand for the address that a node gives, so that only costs the node its place in the count. */
static bool
locks_out(const struct replica *replica, const struct guard_target *target,
          const struct replica_peer *wanted, char out_why[512])
{
    int at = members_find(replica, wanted->node);
    char place[REPLICA_PLACE_BYTES], wrong[REPLICA_PLACE_BYTES];
    struct replica_peer own;
    if (at < 0 || !members_answers(replica, wanted->node) ||
        !reach_hears(replica->host, wanted->node))
        return false;
    if (lacks_key(replica, wanted)) {
        snprintf(out_why, 512,
                 "node %u runs with a different key from the one given, and would be locked out; "
                 "skein cluster members shows its key; to replace that key, stop the node first",
                 wanted->node);
        return true;
    }
    if (!lacks_address(replica, target, wanted) ||
        reach_dialling(replica->host, wanted->node) != REACH_DIALLED ||
        !reach_own_place(replica->host, wanted->node, &own) || !own.host[0] != !wanted->host[0])
        return false;
    snprintf(out_why, 512,
             "node %u runs at %s, and nobody would reach it at %s; to move it, first restart it "
             "with the new address in its --peers",
             wanted->node, replica_place_format(&own, place), replica_place_format(wanted, wrong));
    return true;
}

/* The voters of the target that hold data, or may. @except is none of them. */
static uint32_t
count_copies(const struct replica *replica, const struct guard_target *target, uint32_t except)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < target->roster->count; i++) {
        uint32_t node = roster_at(target->roster, i)->node;
        int at = members_find(replica, node);
        count += target->roles[i] == RAFT_VOTER && node != except &&
                 (at < 0 || !witness_is(replica->config.ids[at]));
    }
    return count;
}

/* A witness's vote would hide that a single copy is left. A voter that is down or reserved is no
 * copy anyway, and must not stand in the way of its replacement. */
static bool
leaves_one_copy(const struct count *count, char out_why[512])
{
    const struct replica *replica = count->replica;
    const struct guard_target *target = count->target;
    uint32_t copy_count = count_copies(replica, target, 0);
    if (copy_count != 1 || copy_count == count->quorum.voter_count)
        return false;
    for (uint32_t i = 0; i < replica->config.count; i++) {
        uint32_t node = replica_raft_node(id_at(&replica->config, i));
        if (replica->config.roles[i] != RAFT_VOTER || replica_quorum_mask(&count->quorum, node) ||
            !members_answers(replica, node) || !reach_hears(replica->host, node) ||
            reservations_hold(&count->reservations, node))
            continue;
        snprintf(out_why, 512,
                 "without node %u only one voter would hold the data, because a witness has none; "
                 "add a node that holds data first",
                 node);
        return true;
    }
    return false;
}

/* ---- members that would be left among strangers ---- */

/* A member finds the cluster through the members that it knows, and refuses all others. */
static bool
finds_cluster(const struct replica *replica, const struct guard_target *target, uint64_t id)
{
    uint32_t node = replica_raft_node(id);
    bool answers = members_answers(replica, node), has_others = false;
    if (answers && roster_find(target->roster, replica->host->options.node))
        return true;
    for (uint32_t i = 0; i < replica->config.count; i++) {
        uint64_t other_id = id_at(&replica->config, i);
        uint32_t other = replica_raft_node(other_id);
        if (other == node || !roster_find(target->roster, other) ||
            !members_answers(replica, other))
            continue;
        if (reach_has_met(replica->host, id, other_id))
            return true;
        has_others = true;
    }
    return answers && !has_others;
}

/* Whether the target drops a member through which another might find the cluster. A member that is
 * stranded itself is none, so two of those can be removed one after the other. */
static bool
drops_contact(const struct replica *replica, const struct guard_target *target)
{
    for (uint32_t i = 0; i < replica->config.count; i++) {
        uint64_t id = id_at(&replica->config, i);
        uint32_t node = replica_raft_node(id);
        if (!roster_find(target->roster, node) &&
            (members_answers(replica, node) || finds_cluster(replica, target, id)))
            return true;
    }
    return false;
}

/* A member that answers may still meet the new nodes, so only the last step (@is_last) needs it. */
static bool
strands_member(const struct replica *replica, const struct guard_target *target, bool is_last,
               char out_why[512])
{
    if (!owns_roster(replica) || target->replaces_absent || !drops_contact(replica, target))
        return false;
    for (uint32_t i = 0; i < replica->config.count; i++) {
        uint64_t id = id_at(&replica->config, i);
        uint32_t node = replica_raft_node(id);
        bool answers = members_answers(replica, node);
        if (!roster_find(target->roster, node) || (answers && !is_last) ||
            finds_cluster(replica, target, id))
            continue;
        if (answers)
            snprintf(out_why, 512, "node %u has not yet reached any of the remaining members",
                     node);
        else
            snprintf(out_why, 512,
                     "node %u does not answer, and might find none of the members that it knows "
                     "when it returns; bring it back first, or remove it too",
                     node);
        return true;
    }
    return false;
}

static bool
has_all_nodes(const struct replica *replica, const struct guard_target *target)
{
    for (uint32_t i = 0; i < target->roster->count; i++)
        if (members_find(replica, roster_at(target->roster, i)->node) < 0)
            return false;
    return true;
}

bool
guard_objects_to_target(const struct replica *replica, const struct guard_target *target,
                        char out_why[512])
{
    struct count count;
    begin_count(&count, replica, target, target->roster);
    for (uint32_t i = 0; i < target->roster->count; i++) {
        const struct replica_peer *wanted = roster_at(target->roster, i);
        int at = members_find(replica, wanted->node);
        if (locks_out(replica, target, wanted, out_why))
            return true;
        if (target->roles[i] != RAFT_VOTER)
            continue;
        if (at < 0) {
            add_voter(&count, wanted->node, false, DOUBT_NONE);
            continue;
        }
        uint64_t id = replica->config.ids[at];
        enum doubt doubt = doubt_of(&count, id, RAFT_VOTER);
        /* A learner may be dialled at any moment, and the change can wait for that. */
        if (doubt == DOUBT_ADDRESS && !lacks_address(replica, target, wanted) &&
            !(replica->config.roles[at] & RAFT_VOTER))
            doubt =
                reservations_hold(&count.reservations, wanted->node) ? DOUBT_RESERVED : DOUBT_NONE;
        add_voter(&count, wanted->node, witness_is(id), doubt);
    }
    return objects(&count, out_why) || leaves_one_copy(&count, out_why) ||
           strands_member(replica, target, false, out_why);
}

bool
guard_objects_to_step(const struct replica *replica, const struct guard_target *target,
                      const struct raft_config *next, const struct roster *roster,
                      char out_why[512])
{
    static const enum raft_member halves[] = {RAFT_VOTER, RAFT_OUTGOING};
    for (size_t h = 0; h < BASE_COUNT_OF(halves); h++) {
        struct count count;
        begin_count(&count, replica, target, roster);
        for (uint32_t i = 0; i < next->count; i++) {
            uint64_t id = id_at(next, i);
            if (next->roles[i] & halves[h])
                add_voter(&count, replica_raft_node(id), witness_is(id),
                          doubt_of(&count, id, halves[h]));
        }
        if (objects(&count, out_why))
            return true;
    }
    return has_all_nodes(replica, target) && strands_member(replica, target, true, out_why);
}

bool
guard_objects_to_witness(const struct replica *replica, const struct guard_target *target,
                         uint32_t node, char out_why[512])
{
    const struct raft_config *config = &replica->config;
    uint32_t present_count = 0, wanted_count = count_copies(replica, target, node);
    for (uint32_t i = 0; i < config->count; i++)
        present_count += (config->roles[i] & RAFT_VOTER) && !witness_is(id_at(config, i));
    if (!owns_roster(replica) || wanted_count >= 2 || wanted_count >= present_count)
        return false;
    snprintf(out_why, 512,
             "node %u is a witness, so only %u of the voters would hold the data; start it without "
             "--witness in an empty directory, or force the change",
             node, wanted_count);
    return true;
}
