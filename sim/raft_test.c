/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a Raft group that uses only skein/raft.h stays safe, and recovers, under a random schedule
 * of crashes, slow disks, and lost, repeated and reordered messages. It also takes the options and
 * calls that the store never uses. The core is pure, so it needs no simulated machines.
 *
 * A second group has no faults and no delays. There each step must take as few ticks and messages
 * as the protocol needs, which a retry would hide in the first. In both, each core's counts must
 * equal a recount (small/raft_recount.c), and all memory must be freed.
 *
 *     sim_raft_test [COUNT [FIRST_SEED]]
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#include "base/arena.h"
#include "base/assert.h"
#include "base/mem.h"
#include "base/prng.h"
#include "raft/public.h"
#include "sim/small/raft_recount.h"
#include "skein/raft.h"

#define NODE_COUNT 5
#define FOUNDER_COUNT 3
#define WITNESS NODE_COUNT
#define STEP_COUNT 20000
/* With the smallest limits, a follower catches up by one entry for each round trip. */
#define RECOVERY_STEPS_MAX (20 * STEP_COUNT)
#define INDEX_MAX 4096
#define WRITE_COUNT_MAX 4
#define PACKET_COUNT_MAX 64
#define ENTRY_BYTES_MAX 96
#define ARENA_BYTES_MAX ((size_t)256 << 20)
#define MARK "a marked entry"

struct stored {
    struct skein_raft_entry entry;
    uint8_t data[ENTRY_BYTES_MAX];
};

struct node {
    struct skein_raft *raft;
    uint64_t id, life, applied;
    struct skein_raft_ready writes[WRITE_COUNT_MAX]; /* taken, and not yet durable */
    size_t write_count;
    /* Its disk. */
    struct skein_raft_hard_state hard_state;
    struct skein_raft_snapshot snapshot;
    struct stored log[INDEX_MAX];
    uint64_t last_index;
};

struct packet {
    uint64_t from, to, life, snapshot_index;
    void *data;
    size_t bytes;
};

struct group {
    struct prng random;
    uint64_t seed;
    struct skein_raft_options options;
    struct node nodes[NODE_COUNT];
    struct packet packets[PACKET_COUNT_MAX];
    size_t packet_count;
    uint64_t isolated; /* a node's id, or 0 */
    /* What the oracles know. */
    struct stored committed[INDEX_MAX];
    uint64_t commit, leaders[INDEX_MAX], read_count;
    uint64_t sent_count, marked_count, answered_count; /* messages, entries with MARK, and reads */
};

static void
require(const struct group *group, bool holds, const char *what)
{
    if (holds)
        return;
    printf("seed %" PRIu64 ": %s; replay: sim_raft_test 1 %" PRIu64 "\n", group->seed, what,
           group->seed);
    exit(1);
}

static uint64_t
below(struct group *group, uint64_t limit)
{
    return prng_below(&group->random, limit);
}

static void
store(struct stored *log, const struct skein_raft_entry *entry)
{
    skein_assert(entry->index < INDEX_MAX && entry->bytes <= ENTRY_BYTES_MAX);
    struct stored *stored = &log[entry->index];
    stored->entry = *entry;
    stored->entry.data = stored->data;
    if (entry->bytes > 0)
        memcpy(stored->data, entry->data, entry->bytes);
}

static void
stop(struct node *node)
{
    skein_raft_close(node->raft);
    while (node->write_count > 0)
        skein_raft_release(&node->writes[--node->write_count]);
}

static void
start(struct group *group, struct node *node)
{
    struct skein_raft_options options = group->options;
    struct skein_raft_entry *entries = mem_alloc(INDEX_MAX * sizeof(*entries));
    options.id = node->id;
    options.seed = prng_next(&group->random);
    options.hard_state = node->hard_state;
    options.snapshot = node->snapshot;
    options.applied = node->applied = node->snapshot.index;
    options.entries = entries;
    for (uint64_t index = node->snapshot.index + 1; index <= node->last_index; index++)
        entries[options.entry_count++] = node->log[index].entry;
    node->life++;
    require(group, skein_raft_open_why(&node->raft, &options, NULL) == 0,
            "a node refuses its own disk");
    mem_free(entries);
}

static void
complete_write(struct node *node)
{
    struct skein_raft_ready *ready = node->writes;
    if (ready->snapshot.index) {
        node->snapshot = ready->snapshot;
        node->last_index = ready->snapshot.index;
    }
    for (size_t i = 0; i < ready->entry_count; i++) {
        store(node->log, &ready->entries[i]);
        node->last_index = ready->entries[i].index;
    }
    if (ready->hard_state_changed)
        node->hard_state = ready->hard_state;
    skein_raft_written(node->raft, ready->write);
    skein_raft_release(ready);
    memmove(ready, ready + 1, --node->write_count * sizeof(*ready));
}

static void
apply(struct group *group, struct node *node, const struct skein_raft_entry *entry)
{
    require(group, entry->index == ++node->applied, "entries are applied out of order");
    const struct skein_raft_entry *first = &group->committed[entry->index].entry;
    bool has_data = entry->type != SKEIN_RAFT_ENTRY_WITNESSED;
    if (!first->index ||
        (has_data && first->type == SKEIN_RAFT_ENTRY_WITNESSED && first->term == entry->term))
        store(group->committed, entry);
    require(
        group,
        first->term == entry->term &&
            (!has_data || (first->type == entry->type && first->bytes == entry->bytes &&
                           (!entry->bytes || memcmp(first->data, entry->data, entry->bytes) == 0))),
        "two nodes apply different entries at one index");
    require(group, has_data || node->id == WITNESS, "a full member got an entry without its data");
    group->commit = entry->index > group->commit ? entry->index : group->commit;
    /* The other nodes report only the last entry of each Ready. */
    if (node->id % 2 == 1)
        skein_raft_applied(node->raft, entry);
}

static void
deliver(struct group *group, size_t at, bool is_lost, bool is_kept)
{
    struct packet packet = group->packets[at];
    struct node *from = &group->nodes[packet.from - 1], *to = &group->nodes[packet.to - 1];
    is_lost |= packet.from == group->isolated || packet.to == group->isolated;
    if (!is_lost) {
        int rc = skein_raft_receive(to->raft, packet.from, packet.data, packet.bytes);
        require(group, rc != -SKEIN_EPROTO, "a member's message is refused as malformed");
    }
    if (is_kept)
        return;
    if (from->life == packet.life && packet.snapshot_index)
        skein_raft_snapshot_sent(from->raft, packet.to, !is_lost);
    else if (is_lost && below(group, 4) == 0)
        skein_raft_unreachable(from->raft, packet.to);
    mem_free(packet.data);
    memmove(&group->packets[at], &group->packets[at + 1],
            (--group->packet_count - at) * sizeof(packet));
}

static void
count_sent(struct group *group, const struct skein_raft_send *send)
{
    const char *at = send->data, *end = at + send->bytes;
    if (send->to == group->isolated)
        return;
    group->sent_count++;
    for (; (at = memmem(at, (size_t)(end - at), MARK, sizeof MARK)); at++)
        group->marked_count++;
}

static void
take(struct group *group, struct node *node)
{
    struct skein_raft_ready ready;
    struct skein_raft_status status;
    skein_raft_take(node->raft, &ready);
    const char *fault = raft_recount_fault(node->raft->core);
    require(group, !fault, fault);
    for (const struct skein_raft_send *send = ready.sends; send < ready.sends + ready.send_count;
         send++) {
        count_sent(group, send);
        if (group->packet_count == PACKET_COUNT_MAX)
            deliver(group, 0, true, false);
        group->packets[group->packet_count++] =
            (struct packet){node->id,
                            send->to,
                            node->life,
                            send->snapshot_index,
                            memcpy(mem_alloc(send->bytes), send->data, send->bytes),
                            send->bytes};
    }
    if (ready.snapshot.index) {
        require(group, ready.snapshot.index > node->applied, "a snapshot takes a node back");
        node->applied = ready.snapshot.index;
    }
    for (size_t i = 0; i < ready.apply_count; i++)
        apply(group, node, &ready.apply[i]);
    if (node->id % 2 == 0 && ready.apply_count > 0)
        skein_raft_applied(node->raft, &ready.apply[ready.apply_count - 1]);
    /* The upper half of a read's context is what had been applied anywhere when it began. */
    for (size_t i = 0; i < ready.read_count; i++)
        require(group, ready.reads[i].index >= ready.reads[i].context >> 32, "a read is stale");
    group->answered_count += ready.read_count;
    if (ready.write)
        node->writes[node->write_count++] = ready;
    else
        skein_raft_release(&ready);
    skein_raft_status(node->raft, &status);
    require(group,
            status.id == node->id && status.applied <= status.hard_state.commit &&
                status.hard_state.commit <= status.last_index,
            "a status contradicts itself");
    if (status.role != SKEIN_RAFT_LEADER)
        return;
    uint64_t *leader = &group->leaders[status.hard_state.term % INDEX_MAX];
    require(group, node->id != WITNESS && (!*leader || *leader == node->id),
            "a term has a wrong leader");
    *leader = node->id;
}

static void
compact(struct group *group, struct node *node)
{
    struct skein_raft_snapshot point;
    skein_raft_snapshot_point(node->raft, &point);
    if (node->write_count > 0 || point.index <= node->snapshot.index ||
        point.index > node->last_index)
        return;
    require(group, point.term == group->committed[point.index].entry.term,
            "a snapshot has a wrong term");
    node->snapshot = point;
    node->hard_state.commit =
        point.index > node->hard_state.commit ? point.index : node->hard_state.commit;
    skein_raft_compact(node->raft, &point, below(group, 4));
}

static void
change_members(struct group *group, struct node *node)
{
    static const enum skein_raft_change_type types[] = {SKEIN_RAFT_ADD_VOTER, SKEIN_RAFT_ADD_VOTER,
                                                        SKEIN_RAFT_ADD_LEARNER, SKEIN_RAFT_REMOVE};
    struct skein_raft_change changes[2];
    uint32_t count = 1 + (uint32_t)below(group, 2);
    uint64_t index, term;
    for (uint32_t i = 0; i < count; i++) {
        /* Two founders always vote, so that the group can recover. */
        changes[i] =
            (struct skein_raft_change){types[below(group, 4)], 3 + below(group, NODE_COUNT - 2)};
        if (changes[i].member == WITNESS && changes[i].type != SKEIN_RAFT_REMOVE)
            changes[i].type = SKEIN_RAFT_ADD_WITNESS;
    }
    uint64_t dice = below(group, 6);
    if (dice < 2)
        (void)!skein_raft_change_joint(node->raft, changes, count, dice, &index, &term);
    else if (dice < 4)
        (void)!skein_raft_change(node->raft, changes, count, &index, &term);
    else
        (void)!skein_raft_leave_joint(node->raft, &index, &term);
}

static void
propose(struct group *group, struct node *node)
{
    uint64_t data[] = {prng_next(&group->random), 0}, index, term;
    (void)!skein_raft_propose(node->raft, data, 1 + below(group, sizeof(data)), &index, &term);
}

static void
disturb(struct group *group, struct node *node)
{
    struct skein_raft_progress progress;
    uint64_t other = 1 + below(group, NODE_COUNT), dice = below(group, 100);
    if (dice < 30) {
        propose(group, node);
    } else if (dice < 50) {
        (void)!skein_raft_read(node->raft, group->commit << 32 | ++group->read_count);
    } else if (dice < 62) {
        change_members(group, node);
    } else if (dice < 72) {
        compact(group, node);
    } else if (dice < 82 && group->packet_count > 0) {
        deliver(group, below(group, group->packet_count), dice % 2, dice % 5 == 0);
    } else if (dice < 90 && skein_raft_progress(node->raft, other, &progress) == 0) {
        const struct node *member = &group->nodes[other - 1];
        require(group,
                other == node->id || progress.match <= member->last_index ||
                    member->hard_state.term > node->hard_state.term,
                "a leader counts what is not durable");
    } else if (dice == 90) {
        stop(node);
        start(group, node);
    } else if (dice == 91) {
        group->isolated = below(group, 2) ? other : 0;
    } else if (dice == 92) {
        (void)!skein_raft_transfer(node->raft, other);
    } else if (dice == 93 && below(group, 4) == 0) {
        (below(group, 2) ? skein_raft_campaign : skein_raft_forget_leader)(node->raft);
    } else if (dice == 94 && skein_raft_asleep(node->raft)) {
        skein_raft_wake(node->raft);
    }
}

static void
step(struct group *group, bool is_disturbed)
{
    struct node *node = &group->nodes[below(group, NODE_COUNT)];
    uint64_t dice = below(group, 20);
    if (dice < 1)
        skein_raft_tick(node->raft);
    else if (dice < 4 && is_disturbed)
        disturb(group, node);
    else if (dice < 9 && node->write_count > 0)
        complete_write(node);
    else if (dice >= 9 && group->packet_count > 0)
        deliver(group, 0, false, false);
    if (node->write_count < WRITE_COUNT_MAX && skein_raft_has_ready(node->raft))
        take(group, node);
}

static void
describe(const struct node *node)
{
    struct skein_raft_status status;
    skein_raft_status(node->raft, &status);
    printf("node %" PRIu64 ": role=%d leader=%" PRIu64 " term=%" PRIu64 " applied=%" PRIu64
           " commit=%" PRIu64 " last=%" PRIu64 " wants_snapshot=%d members=",
           node->id, (int)status.role, status.leader, status.hard_state.term, status.applied,
           status.hard_state.commit, status.last_index, status.wants_snapshot);
    for (uint32_t i = 0; i < status.members.count; i++)
        printf("%" PRIu64 "/%u ", status.members.ids[i], status.members.roles[i]);
    printf("\n");
}

/* Once all is healed, the founders who always vote apply further entries. */
static void
recover(struct group *group)
{
    uint64_t wanted = group->commit + 3;
    group->isolated = 0;
    for (int i = 0; group->nodes[0].applied < wanted || group->nodes[1].applied < wanted; i++) {
        for (size_t n = 0; i == RECOVERY_STEPS_MAX && n < NODE_COUNT; n++)
            describe(&group->nodes[n]);
        require(group, i < RECOVERY_STEPS_MAX, "the group does not recover");
        step(group, false);
        while (group->packet_count > PACKET_COUNT_MAX / 4) /* a full network loses messages */
            deliver(group, 0, false, false);
        struct node *node = &group->nodes[below(group, NODE_COUNT)];
        if (i % 500 == 0) {
            skein_raft_wake(node->raft);
            propose(group, node);
        }
    }
}

static struct group *
create_group(uint64_t seed)
{
    struct group *group = mem_zalloc(sizeof(*group));
    group->seed = seed;
    prng_init(&group->random, seed);
    return group;
}

static void
start_all(struct group *group)
{
    for (uint64_t i = 0; i < NODE_COUNT; i++) {
        group->nodes[i].id = i + 1;
        if (i < FOUNDER_COUNT)
            group->nodes[i].snapshot.members = (struct skein_raft_members){
                {1, 2, 3}, {SKEIN_RAFT_VOTER, SKEIN_RAFT_VOTER, SKEIN_RAFT_VOTER}, FOUNDER_COUNT};
        start(group, &group->nodes[i]);
    }
}

static void
destroy_group(struct group *group)
{
    while (group->packet_count > 0)
        deliver(group, 0, true, false);
    for (size_t i = 0; i < NODE_COUNT; i++)
        stop(&group->nodes[i]);
    mem_free(group);
}

/* ---- without faults ---- */

static struct skein_raft_status
status_of(const struct node *node)
{
    struct skein_raft_status status;
    skein_raft_status(node->raft, &status);
    return status;
}

/* All that can happen without a tick. */
static void
settle(struct group *group)
{
    for (int rounds = 0, is_busy = true; is_busy; rounds++) {
        require(group, rounds < STEP_COUNT, "the nodes never fall silent");
        is_busy = false;
        for (struct node *node = group->nodes; node < group->nodes + NODE_COUNT; node++) {
            is_busy |= skein_raft_has_ready(node->raft);
            if (skein_raft_has_ready(node->raft))
                take(group, node);
            while (node->write_count > 0)
                complete_write(node);
            while (group->packet_count > 0)
                deliver(group, 0, false, false);
        }
    }
}

static void
tick_all(struct group *group, uint32_t count)
{
    for (; count > 0; count--) {
        for (size_t i = 0; i < NODE_COUNT; i++)
            skein_raft_tick(group->nodes[i].raft);
        settle(group);
    }
}

static void
propose_marked(struct group *group, struct node *node, uint64_t count)
{
    uint64_t index, term;
    for (; count > 0; count--) {
        require(group, skein_raft_propose(node->raft, MARK, sizeof MARK, &index, &term) == 0,
                "a leader refuses an entry");
        if (below(group, 3) == 0)
            settle(group);
    }
    settle(group);
}

static void
elect_first(struct group *group)
{
    struct node *first = group->nodes;
    uint32_t ticks = 0, timeout = group->options.election_ticks;
    for (; status_of(first).role == SKEIN_RAFT_FOLLOWER && ticks < 2 * timeout; ticks++)
        skein_raft_tick(first->raft);
    require(group, ticks >= timeout && ticks < 2 * timeout, "a timeout is not in [n, 2n)");
    settle(group);
    require(group, status_of(first).role == SKEIN_RAFT_LEADER && first->applied == 1,
            "an election waits for a tick");
}

static void
serve_frugally(struct group *group)
{
    struct node *leader = group->nodes;
    uint64_t count = 1 + below(group, 40);
    uint32_t beat_count = 3 * group->options.election_ticks;
    propose_marked(group, leader, count);
    require(group, leader->applied == 1 + count, "a commit waits for a tick");
    require(group, group->marked_count == 2 * count, "a follower gets an entry twice");
    tick_all(group, group->options.heartbeat_ticks);
    require(group, group->nodes[2].applied == 1 + count, "a heartbeat does not tell the commit");

    group->sent_count = 0;
    tick_all(group, beat_count * group->options.heartbeat_ticks);
    require(group, group->sent_count == 4 * (uint64_t)beat_count,
            "an idle group sends other than heartbeats and their answers");
    group->sent_count = 0;
    for (struct node *node = leader; node < leader + 2; node++) {
        require(group, skein_raft_read(node->raft, group->commit << 32 | node->id) == 0,
                "a read is refused");
        settle(group);
        require(group, group->answered_count == node->id, "a read waits for a tick");
    }
    require(group, group->sent_count <= 4 + 6, "a read takes more than a round of heartbeats");
}

static struct node *
transfer_to(struct group *group, struct node *from, struct node *to)
{
    require(group, skein_raft_transfer(from->raft, to->id) == 0, "a transfer is refused");
    settle(group);
    require(group, status_of(to).role == SKEIN_RAFT_LEADER, "a transfer waits for a tick");
    return to;
}

/* The old leader's log ends in a long stale tail, and the next leader learns where it begins from
 * one rejection, not from one for each entry. */
static void
return_after_isolation(struct group *group, struct node *old)
{
    struct node *leader = group->nodes, *other = group->nodes + 2;
    uint64_t count = 20 + below(group, 40);
    group->isolated = old->id;
    propose_marked(group, old, 20 + below(group, 40));
    tick_all(group, 2 * group->options.election_ticks);
    require(group, status_of(old).role != SKEIN_RAFT_LEADER, "a leader without a quorum stays");
    for (int i = 0; status_of(leader).role != SKEIN_RAFT_LEADER; i++) {
        require(group, i < STEP_COUNT, "a majority elects nobody");
        if (status_of(other).role == SKEIN_RAFT_LEADER)
            (void)transfer_to(group, other, leader);
        else
            tick_all(group, 1);
    }
    propose_marked(group, leader, count);
    leader = transfer_to(group, leader, other);
    uint64_t term = status_of(leader).hard_state.term;
    group->isolated = group->sent_count = group->marked_count = 0;
    tick_all(group, group->options.heartbeat_ticks);
    require(group, old->applied == leader->applied, "catching up waits for a second heartbeat");
    require(group, group->marked_count == count, "catching up sends an entry twice");
    require(group, group->sent_count <= 16, "catching up takes too many messages");
    require(group, status_of(leader).hard_state.term == term, "a node that returns disturbs");
}

static void
change_one(struct group *group, struct node *leader, enum skein_raft_change_type type, uint64_t id)
{
    uint64_t index, term;
    require(group,
            skein_raft_change(leader->raft, &(struct skein_raft_change){type, id}, 1, &index,
                              &term) == 0,
            "a change is refused");
}

static bool
is_member(const struct node *node)
{
    struct skein_raft_members members = status_of(node).members;
    bool is_listed = false;
    for (uint32_t i = 0; i < members.count; i++)
        is_listed |= members.ids[i] == node->id;
    return is_listed;
}

static void
change_frugally(struct group *group, struct node *leader)
{
    struct node *fourth = group->nodes + 3, *first = group->nodes;
    struct skein_raft_progress progress;
    change_one(group, leader, SKEIN_RAFT_ADD_VOTER, fourth->id);
    settle(group);
    require(group, status_of(leader).wants_snapshot, "a new member is not asked at once");
    compact(group, leader);
    settle(group);
    tick_all(group, group->options.heartbeat_ticks);
    require(group, fourth->applied == leader->applied, "a new member waits for its snapshot");

    /* Three of four are a quorum, and then two of three. */
    group->isolated = fourth->id;
    change_one(group, leader, SKEIN_RAFT_REMOVE, first->id);
    propose_marked(group, leader, 1);
    require(group, !is_member(first), "a removed member does not hear of it");
    require(group, leader->applied == status_of(leader).last_index, "a removal holds up a commit");
    group->isolated = 0;
    tick_all(group, 2 * group->options.heartbeat_ticks);

    /* A silent newcomer is presumed alive at first, and those beside it keep their progress. */
    group->isolated = first->id;
    group->marked_count = 0;
    change_one(group, leader, SKEIN_RAFT_ADD_LEARNER, first->id);
    settle(group);
    require(group,
            skein_raft_progress(leader->raft, first->id, &progress) == 0 && progress.active &&
                progress.match == 0,
            "a new member has a past");
    require(group,
            skein_raft_progress(leader->raft, fourth->id, &progress) == 0 &&
                progress.match == leader->applied && group->marked_count == 0,
            "a change loses progress");
    tick_all(group, 2 * group->options.election_ticks);
    require(group, skein_raft_progress(leader->raft, first->id, &progress) == 0 && !progress.active,
            "a silent member counts as active");
}

static bool
all_sleep(const struct group *group)
{
    return skein_raft_asleep(group->nodes[0].raft) && skein_raft_asleep(group->nodes[1].raft) &&
           skein_raft_asleep(group->nodes[2].raft);
}

static void
fall_asleep(struct group *group)
{
    tick_all(group, 2 * group->options.election_ticks);
    group->sent_count = 0;
    tick_all(group, 3 * group->options.election_ticks);
    require(group, all_sleep(group) && group->sent_count == 0, "an idle group does not sleep");
}

/* Whatever a node is asked to do wakes it, or a lost message would never be sent again. */
static void
run_sleepy(uint64_t seed)
{
    struct group *group = create_group(seed);
    struct node *leader = group->nodes, *follower = group->nodes + 1;
    uint64_t index, term;
    group->options.election_ticks = 4 + (uint32_t)below(group, 3);
    group->options.quiesce_ticks = 2;
    start_all(group);
    elect_first(group);
    for (int request = 0; request < 7; request++) {
        struct skein_raft *raft = (request < 2 ? leader : follower)->raft;
        fall_asleep(group);
        if (request == 0)
            (void)!skein_raft_propose(raft, MARK, sizeof MARK, &index, &term);
        else if (request == 1 || request == 2)
            (void)!skein_raft_read(raft, group->commit << 32);
        else if (request == 3)
            skein_raft_unreachable(raft, leader->id);
        else
            (request == 4   ? skein_raft_wake
             : request == 5 ? skein_raft_campaign
                            : skein_raft_forget_leader)(raft);
        require(group, !skein_raft_asleep(raft), "a request leaves a node asleep");
        settle(group);
        propose_marked(group, leader, 1);
    }
    require(group, status_of(leader).hard_state.term == 1, "waking deposes the leader");
    destroy_group(group);
}

/* A lease counts from the sending of the heartbeats that a quorum has answered, less the drift. */
static void
run_leased(uint64_t seed)
{
    struct group *group = create_group(seed);
    struct node *leader = group->nodes, *follower = group->nodes + 1;
    const uint64_t second_ns = 1000000000;
    uint64_t index = 0;
    group->options.election_ticks = 4;
    group->options.lease_ns = second_ns;
    group->options.drift_ppm = 100000;
    group->options.election_rank = 1;
    start_all(group);
    tick_all(group, 4); /* a node that starts may have promised before */
    skein_raft_campaign(leader->raft);
    settle(group);
    require(group, skein_raft_read_lease(leader->raft, 1, &index) == -SKEIN_EAGAIN,
            "a lease needs no heartbeat");
    skein_raft_clock(leader->raft, 10 * second_ns);
    skein_raft_tick(leader->raft);
    skein_raft_clock(leader->raft, 20 * second_ns);
    settle(group);
    require(group,
            skein_raft_read_lease(leader->raft, second_ns / 100 * 1089, &index) == 0 &&
                index == leader->applied,
            "a lease ends early");
    require(group,
            skein_raft_read_lease(leader->raft, second_ns / 100 * 1090, &index) == -SKEIN_EAGAIN,
            "a lease ends late");
    skein_raft_forget_leader(follower->raft);
    skein_raft_campaign(follower->raft);
    require(group, status_of(follower).leader == leader->id, "a follower breaks its promise");
    require(group,
            skein_raft_transfer(leader->raft, follower->id) == 0 &&
                skein_raft_read_lease(leader->raft, 10 * second_ns, &index) == -SKEIN_EAGAIN,
            "a lease outlasts a transfer");
    destroy_group(group);
}

/* While a follower does not answer, exactly a window is sent. One bound or the other closes it. */
static void
run_narrow(uint64_t seed)
{
    struct group *group = create_group(seed);
    struct node *leader = group->nodes;
    const uint64_t entry_bytes = sizeof MARK + 32, window = 1 + below(group, 12);
    uint64_t index, term, count = 0;
    group->options.election_ticks = 4;
    group->options.append_bytes_max = entry_bytes;
    group->options.inflight_count_max = (uint32_t)(window + seed % 2);
    group->options.inflight_bytes_max = (window + 1 - seed % 2) * entry_bytes;
    group->options.uncommitted_bytes_max = 20 * entry_bytes;
    start_all(group);
    elect_first(group);
    while (count <= 20 && skein_raft_propose(leader->raft, MARK, sizeof MARK, &index, &term) == 0)
        count++;
    require(group, count == 20, "uncommitted_bytes_max admits another amount");
    take(group, leader);
    require(group, group->marked_count == 2 * window, "a window has another size");
    settle(group);
    require(group, leader->applied == 21 && group->marked_count == 40, "a window does not move on");
    destroy_group(group);
}

static void
run_calm(uint64_t seed)
{
    struct group *group = create_group(seed);
    group->options.election_ticks = 4 + (uint32_t)below(group, 3);
    group->options.heartbeat_ticks = 1 + (uint32_t)below(group, 2);
    start_all(group);
    elect_first(group);
    serve_frugally(group);
    return_after_isolation(group, transfer_to(group, group->nodes, group->nodes + 1));
    change_frugally(group, group->nodes + 2);
    destroy_group(group);
}

/* ---- with faults ---- */

static void
run(uint64_t seed)
{
    struct group *group = create_group(seed);
    group->options.quiesce_ticks = below(group, 3) ? 0 : 2;
    group->options.append_bytes_max = below(group, 2) * 20;
    group->options.inflight_count_max = (uint32_t)below(group, 3);
    group->options.uncommitted_bytes_max = below(group, 2) * 100;
    group->options.apply_bytes_max = below(group, 2) * 30;
    group->options.forward_proposals = below(group, 2);
    start_all(group);
    for (int i = 0; i < STEP_COUNT; i++)
        step(group, true);
    recover(group);
    printf("seed %" PRIu64 ": passed, %" PRIu64 " entries\n", seed, group->commit);
    destroy_group(group);
}

int
main(int argc, char **argv)
{
    uint64_t count = argc > 1 ? strtoull(argv[1], NULL, 10) : 30;
    uint64_t first = argc > 2 ? strtoull(argv[2], NULL, 10) : 1;
    char *region = mmap(NULL, 2 * ARENA_REGION_BYTES, PROT_READ | PROT_WRITE,
                        MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    skein_assert(region != MAP_FAILED);
    region += -(uintptr_t)region % ARENA_REGION_BYTES;
    for (uint64_t seed = first; seed < first + count; seed++) {
        /* An arena counts its bytes. The other seeds use the heap, which a sanitizer watches. */
        struct mem_arena *arena = seed % 3 ? NULL : arena_init(region, ARENA_BYTES_MAX);
        mem_arena_set_current(arena);
        run_calm(seed);
        run_sleepy(seed);
        run_leased(seed);
        run_narrow(seed);
        run(seed);
        mem_arena_set_current(NULL);
        if (!arena)
            continue;
        static struct group ended;
        ended.seed = seed;
        require(&ended, arena_used_bytes(arena) == 0, "memory is not freed");
        arena_deinit(arena);
    }
    return 0;
}
