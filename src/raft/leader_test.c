/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a core sends what is due in the same step, and waits exactly as long as it should. In a
 * whole group, the next heartbeat or election would hide either mistake.
 */
#include "tests/support/raft_solo.h"

#define TIMEOUT 10 /* the default election_ticks */

static const struct raft_progress *
peer(uint64_t id)
{
    return raft_peer(solo.raft, id);
}

/* ---- elections ---- */

static void
test_election_timer(void **state)
{
    solo_open(solo_options("vvvvv"));
    solo_tick(TIMEOUT - 1);
    SOLO_HEAR(RAFT_HEARTBEAT_RESPONSE, 2, .term = 1); /* a new term restarts it */
    raft_set_election_timeout(solo.raft, TIMEOUT);
    solo_tick(TIMEOUT - 1);
    assert_int_equal(raft_role(solo.raft), RAFT_FOLLOWER);
    SOLO_HEAR(RAFT_VOTE, 2); /* so does a vote */
    solo_tick(TIMEOUT - 1);
    assert_int_equal(raft_role(solo.raft), RAFT_FOLLOWER);
    SOLO_HEAR(RAFT_HEARTBEAT, 2); /* and so does the leader */
    assert_int_equal(raft_read_index(solo.raft, 7), 0);
    solo_tick(TIMEOUT - 1);
    assert_true(raft_role(solo.raft) == RAFT_FOLLOWER && !solo.reads_dropped);
    /* Each round of pre-votes takes a timeout, and counts only its own answers. */
    for (uint64_t id = 2; id <= 4; id++) {
        solo_tick(1);
        assert_true(solo_sent(RAFT_PRE_VOTE, 5) && solo.reads_dropped);
        SOLO_HEAR(RAFT_PRE_VOTE_RESPONSE, id, .term = 2);
        solo_tick(TIMEOUT - 1);
        assert_true(raft_role(solo.raft) == RAFT_PRE_CANDIDATE && solo.sent_count == 0);
    }
}

static void
test_a_late_win_gets_a_whole_timeout(void **state)
{
    struct raft_options options = solo_options("vvvl");
    options.pre_vote = false;
    options.heartbeat_ticks = 3;
    solo_open(options);
    for (uint64_t term = 1; term <= 3; term += 2) {
        raft_campaign(solo.raft);
        solo_tick(TIMEOUT - 1);
        SOLO_HEAR(RAFT_VOTE_RESPONSE, 2);
        assert_true(peer(1)->state == RAFT_REPLICATE && peer(1)->recent_active && peer(4)->learner);
        for (uint32_t tick = 1; tick < TIMEOUT - 1; tick++) {
            solo_tick(1);
            assert_int_equal(solo_sent(RAFT_HEARTBEAT, 2) != NULL, tick % 3 == 0);
        }
        SOLO_HEAR(RAFT_HEARTBEAT_RESPONSE, 2, .term = term + 1);
    }
}

/* A peer that is known to be busy counts for one check of the quorum. */
static void
test_busy_peer(void **state)
{
    solo_lead(solo_options("vvv"));
    solo_tick(TIMEOUT);
    raft_report_busy(solo.raft, 2);
    raft_report_busy(solo.raft, 9);
    solo_tick(2 * TIMEOUT - 1);
    assert_int_equal(raft_role(solo.raft), RAFT_LEADER);
    solo_tick(1);
    assert_int_equal(raft_role(solo.raft), RAFT_FOLLOWER);
}

/* The log of a restarted member ends with a change that it does not know to be committed. */
static void
open_with_change(const char *members, enum raft_change_type type, uint64_t id)
{
    struct wire_writer out = {0};
    raft_encode_conf_change(&out,
                            &(struct raft_conf_change){.changes = {{type, id}}, .change_count = 1});
    struct raft_entry entry = {1, 1, RAFT_ENTRY_CONFIG_V2, bytes_copy(out.data, out.count)};
    struct raft_options options = solo_options(members);
    options.pre_vote = false;
    options.hard_state.term = 1;
    options.entries = &entry;
    options.entry_count = 1;
    solo_open(options);
    bytes_unref(&entry.data);
    wire_writer_deinit(&out);
}

/* A refusal tells the candidate that the change is committed. */
static void
test_a_change_during_an_election(void **state)
{
    open_with_change("vlvvvv", RAFT_CHANGE_REMOVE, 2);
    raft_campaign(solo.raft);
    SOLO_HEAR(RAFT_VOTE_RESPONSE, 3);
    SOLO_HEAR(RAFT_VOTE_RESPONSE, 6, .reject = true, .index = 1, .log_term = 1);
    assert_true(!peer(2) && raft_role(solo.raft) == RAFT_CANDIDATE);
    SOLO_HEAR(RAFT_VOTE_RESPONSE, 5);
    assert_int_equal(raft_role(solo.raft), RAFT_LEADER);

    /* A new voter does not inherit the ballot of the member whose place it takes. */
    open_with_change("v-vvvv", RAFT_CHANGE_ADD_VOTER, 2);
    raft_campaign(solo.raft);
    SOLO_HEAR(RAFT_VOTE_RESPONSE, 3);
    SOLO_HEAR(RAFT_VOTE_RESPONSE, 6, .reject = true, .index = 1, .log_term = 1);
    SOLO_HEAR(RAFT_VOTE_RESPONSE, 4);
    assert_true(peer(2) && !peer(RAFT_NONE) && raft_role(solo.raft) == RAFT_CANDIDATE);

    open_with_change("vvv", RAFT_CHANGE_REMOVE, 1);
    raft_campaign(solo.raft);
    SOLO_HEAR(RAFT_VOTE_RESPONSE, 3, .reject = true, .index = 1, .log_term = 1);
    assert_int_equal(raft_role(solo.raft), RAFT_FOLLOWER);
}

/* A change counts once, also one that is refused, and then holds up no election. */
static void
test_a_refused_change(void **state)
{
    open_with_change("vvv", RAFT_CHANGE_ADD_WITNESS, 2);
    solo.holds_apply = true;
    SOLO_HEAR(RAFT_HEARTBEAT, 2, .commit = 1);
    raft_campaign(solo.raft);
    assert_int_equal(raft_role(solo.raft), RAFT_FOLLOWER);
    assert_int_equal(raft_apply_config(solo.raft, raft_entry_at(solo.raft, 1)), -SKEIN_EPROTO);
    assert_int_equal(raft_apply_config(solo.raft, raft_entry_at(solo.raft, 1)), 0);
    raft_campaign(solo.raft);
    assert_int_equal(raft_role(solo.raft), RAFT_CANDIDATE);
}

static void
test_transfer(void **state)
{
    solo_lead(solo_options("vvv"));
    uint64_t index = solo_propose();
    solo_tick(TIMEOUT - 1);
    assert_int_equal(raft_transfer(solo.raft, 2), 0);
    solo_settle();
    assert_true(solo_sent(RAFT_APPEND, 2) && !solo_sent(RAFT_TIMEOUT_NOW, 2));
    solo_tick(TIMEOUT - 1);
    solo_ack(2, index);
    assert_non_null(solo_sent(RAFT_TIMEOUT_NOW, 2));
    /* Naming the leader itself calls it off. */
    assert_int_equal(raft_transfer(solo.raft, 1), -SKEIN_EINVALID);
    solo_propose();
}

/* A deposed leader sends neither the appends nor the round of heartbeats that were due. */
static void
test_deposed_before_the_ready(void **state)
{
    uint64_t index, term;
    solo_lead(solo_options("vvv"));
    assert_int_equal(raft_propose(solo.raft, (struct bytes){0}, &index, &term), 0);
    assert_int_equal(raft_read_index(solo.raft, 7), 0);
    SOLO_HEAR(RAFT_HEARTBEAT_RESPONSE, 2, .term = 2);
    assert_true(solo.sent_count == 0 && solo.reads_dropped);
}

/* A follower that has compacted its log may not know the term of the index that it suggests. */
static void
test_a_hint_without_a_term(void **state)
{
    solo_lead(solo_options("vvv"));
    while (solo_propose() < 6)
        continue;
    SOLO_HEAR(RAFT_HEARTBEAT_RESPONSE, 2, .term = 2);
    solo_elect();
    SOLO_HEAR(RAFT_APPEND_RESPONSE, 2, .reject = true, .index = 6, .reject_hint = 4);
    assert_int_equal(solo_sent(RAFT_APPEND, 2)->index, 4);
    /* The refused index itself is never tried again. */
    SOLO_HEAR(RAFT_APPEND_RESPONSE, 2, .reject = true, .index = 4, .reject_hint = 4);
    assert_int_equal(solo_sent(RAFT_APPEND, 2)->index, 3);
}

/* ---- sleep ---- */

static void
fall_asleep(void)
{
    solo_tick(1);
    while (!raft_asleep(solo.raft))
        solo_tick(1);
}

static void
test_sleep(void **state)
{
    struct raft_options options = solo_options("vvv");
    options.heartbeat_ticks = 2;
    options.quiesce_ticks = 4;
    solo_lead(options);
    solo_tick(2 + 3); /* the first heartbeat tells the commit */
    assert_false(raft_asleep(solo.raft));
    solo_tick(1);
    assert_true(raft_asleep(solo.raft));
    /* It wakes with a heartbeat, and has a whole timeout to hear its quorum. */
    solo_propose();
    solo_tick(TIMEOUT - 1);
    assert_true(peer(2)->recent_active);
    solo_ack_all();
    fall_asleep();
    assert_int_equal(raft_transfer(solo.raft, 2), 0);
    solo_settle();
    assert_true(!raft_asleep(solo.raft) && solo_sent(RAFT_HEARTBEAT, 3));

    options.heartbeat_ticks = 3;
    solo_lead(options);
    fall_asleep();
    raft_wake(solo.raft);
    solo_tick(1);
    assert_non_null(solo_sent(RAFT_HEARTBEAT, 2));

    /* The order to sleep may be the first word of the commit. */
    solo_open(options);
    SOLO_HEAR(RAFT_APPEND, 2, .term = 1, .entries = entries_of(1, 1, 1), .entry_count = 1);
    SOLO_HEAR(RAFT_HEARTBEAT, 2, .index = 1, .log_term = 1, .commit = 1,
              .context = RAFT_CONTEXT_SLEEP);
    assert_true(raft_asleep(solo.raft) && solo.raft->log.applied == 1);
}

/* ---- changes of members ---- */

/* What two of four have confirmed is decided as soon as there are only three. */
static void
test_a_smaller_quorum(void **state)
{
    solo_lead(solo_options("vvvv"));
    solo_compact();
    assert_int_equal(solo_change(RAFT_CHANGE_REMOVE, 4), 0);
    uint64_t index = solo_propose();
    assert_int_equal(raft_read_index(solo.raft, 7), 0);
    SOLO_HEAR(RAFT_HEARTBEAT_RESPONSE, 2, .context = 1);
    solo_ack(2, index);
    assert_true(solo.read_count == 0 && solo.raft->log.commit == 1);
    solo_ack(3, index - 1);
    assert_true(solo.read_count == 1 && solo.raft->log.commit == index);
    /* The removed member gets all that it has not acknowledged, with the commit. */
    const struct raft_message *last = solo_sent(RAFT_APPEND, 4);
    assert_true(last && last->index == 1 && last->entry_count == 2 && last->commit == index - 1);

    /* With eager sends, the others learn of that commit at once. */
    struct raft_options options = solo_options("vvvv");
    options.eager_sends = true;
    solo_lead(options);
    assert_int_equal(solo_change(RAFT_CHANGE_REMOVE, 4), 0);
    solo_ack(2, index = solo_propose());
    solo_ack(3, index - 1);
    assert_int_equal(solo_sent(RAFT_APPEND, 2)->commit, index);

    /* The read is answered also if nothing more is committed. */
    solo_lead(solo_options("vvvv"));
    assert_int_equal(solo_change(RAFT_CHANGE_REMOVE, 4), 0);
    assert_int_equal(raft_read_index(solo.raft, 7), 0);
    SOLO_HEAR(RAFT_HEARTBEAT_RESPONSE, 2, .context = 1);
    solo_ack(2, 2);
    solo_ack(3, 2);
    assert_int_equal(solo.read_count, 1);
}

static void
test_changes_without_room(void **state)
{
    const struct raft_conf_change two = {
        .changes = {{RAFT_CHANGE_ADD_LEARNER, 4}, {RAFT_CHANGE_ADD_LEARNER, 5}}, .change_count = 2};
    struct raft_options options = solo_options("vvv");
    uint64_t index, term;
    options.uncommitted_bytes_max = 2 * RAFT_ENTRY_OVERHEAD_BYTES;
    solo_lead(options);
    solo_propose();
    solo_propose();
    assert_int_equal(solo_change(RAFT_CHANGE_REMOVE, 3), -SKEIN_EAGAIN);
    solo_ack_all();
    assert_int_equal(raft_propose_config(solo.raft, &two, &index, &term), 0);
    solo_settle();
    /* The joint configuration is left without waiting for a tick. */
    solo_ack(2, index);
    assert_true(solo_last() == index + 1 && peer(5)->recent_active);
    solo_ack(2, index + 1);
    assert_false(raft_config_joint(&solo.raft->config));
}

/* ---- witnesses ---- */

static bool
witness_is_sent(uint64_t id, uint64_t index)
{
    return peer(id)->next > index;
}

/* A witness waits for a second copy, unless that takes an election timeout. The other voter then
 * counts again once a round takes it less than half of that. */
static void
test_a_lagging_voter(void **state)
{
    struct raft_options options = solo_options("vvw");
    options.witnesses_trail = true;
    options.check_quorum = false;
    solo_lead(options);
    uint64_t index = solo_propose();
    solo_tick(TIMEOUT);
    assert_false(witness_is_sent(3, index));
    solo_tick(1);
    assert_true(witness_is_sent(3, index));
    for (uint32_t ticks = TIMEOUT / 2; ticks >= TIMEOUT / 2 - 1; ticks--) {
        solo_ack(2, index);
        index = solo_propose();
        solo_tick(1);
        assert_true(witness_is_sent(3, solo_propose()));
        solo_tick(ticks);
    }
    solo_ack(2, index);
    solo_tick(1);
    assert_false(witness_is_sent(3, solo_propose()));
}

/* The witness is sent an entry when the leader's own write ends, also if that commits it. */
static void
test_the_leaders_write_comes_last(void **state)
{
    struct raft_ready ready;
    uint64_t index, term;
    solo_lead(solo_options("vvw"));
    assert_int_equal(raft_propose(solo.raft, (struct bytes){0}, &index, &term), 0);
    raft_take_ready(solo.raft, &ready);
    solo_ack(2, index);
    assert_false(witness_is_sent(3, index));
    for (size_t i = 0; i < ready.response_count; i++)
        (void)raft_step(solo.raft, &ready.responses[i]);
    raft_ready_deinit(&ready);
    solo_settle();
    assert_true(solo.raft->log.commit == index && witness_is_sent(3, index));
}

/* From the leader's own removal on, a witness learns only what a full voter that stays has. */
static void
test_a_leader_that_leaves(void **state)
{
    solo_lead(solo_options("vvvvw"));
    assert_int_equal(solo_change(RAFT_CHANGE_REMOVE, 1), 0);
    uint64_t index = solo_propose();
    assert_false(witness_is_sent(5, index - 1));
    solo_ack(4, index - 1);
    assert_true(witness_is_sent(5, index - 1) && !witness_is_sent(5, index));

    open_with_change("vvvvw", RAFT_CHANGE_REMOVE, 1);
    solo_elect();
    assert_int_equal(solo.raft->leaving_index, 1);
    SOLO_HEAR(RAFT_HEARTBEAT, 2, .term = 9);
    assert_int_equal(solo.raft->leaving_index, 0);
}

/* ---- snapshots ---- */

static void
test_snapshot_reports(void **state)
{
    solo_open(solo_options("vvv"));
    const struct raft_snapshot snapshot = {5, 1, solo.raft->config};
    SOLO_HEAR(RAFT_SNAPSHOT, 2, .term = 1, .snapshot = raft_snapshot_copy(&snapshot));
    for (int life = 0; life < 2; life++) {
        /* It passes on the snapshot that it has received, or has started from. */
        solo_elect();
        SOLO_HEAR(RAFT_APPEND_RESPONSE, 3, .reject = true, .index = 5);
        assert_true(solo_sent(RAFT_SNAPSHOT, 3) && solo_sent(RAFT_SNAPSHOT, 3)->index == 5);
        raft_report_snapshot(solo.raft, 3, false);
        assert_true(peer(3)->next == 1 && peer(3)->paused);
        SOLO_HEAR(RAFT_HEARTBEAT_RESPONSE, 3);
        assert_non_null(solo_sent(RAFT_SNAPSHOT, 3));
        if (life == 0) {
            raft_report_snapshot(solo.raft, 3, true);
            assert_true(peer(3)->next == 6 && peer(3)->paused);
        }
        solo_ack(3, 4);
        assert_int_equal(peer(3)->state, RAFT_SNAPSHOTTING);
        solo_ack(3, 5);
        assert_true(peer(3)->state == RAFT_REPLICATE && solo_sent(RAFT_APPEND, 3));
        raft_report_unreachable(solo.raft, 3);
        assert_true(peer(3)->state == RAFT_PROBE && peer(3)->next == 6);

        struct raft_options options = solo_options("");
        options.hard_state.term = 1;
        options.snapshot = snapshot;
        options.applied = 5;
        solo_open(options);
    }
}

/* By etcd's rules, a node takes only a snapshot that lists it. It answers either way. */
static void
test_a_snapshot_for_others(void **state)
{
    struct raft_options options = solo_options("vvv");
    options.etcd_rules = true;
    solo_open(options);
    for (uint64_t is_listed = 0; is_listed <= 1; is_listed++) {
        const struct raft_snapshot snapshot = {
            5, 1, solo_options(is_listed ? "vvv" : "-vv").snapshot.config};
        SOLO_HEAR(RAFT_SNAPSHOT, 2, .term = 1, .snapshot = raft_snapshot_copy(&snapshot));
        assert_int_equal(solo_sent(RAFT_APPEND_RESPONSE, 2)->index, 5 * is_listed);
    }
    /* A change that the snapshot covers is not applied again. */
    assert_int_equal(raft_apply_config(solo.raft, &(struct raft_entry){1, 5, RAFT_ENTRY_CONFIG_V2}),
                     0);
}

static void
test_wanted_checkpoint(void **state)
{
    solo_open(solo_options("vvv"));
    solo_elect();
    solo_ack(2, 1);
    /* An empty member gets the first checkpoint at once, unless it has taken entries since. */
    SOLO_HEAR(RAFT_APPEND_RESPONSE, 3, .reject = true, .context = RAFT_CONTEXT_NEEDS_SNAPSHOT);
    assert_true(raft_wants_checkpoint(solo.raft));
    solo_ack(3, 1);
    assert_false(raft_wants_checkpoint(solo.raft));
    /* A disk that has lost the one entry that is gone here needs one too. */
    assert_int_equal(raft_drop_replicated(solo.raft, 2), 2);
    SOLO_HEAR(RAFT_APPEND_RESPONSE, 3, .reject = true, .context = RAFT_CONTEXT_SHORTER);
    assert_true(raft_wants_checkpoint(solo.raft));
    SOLO_HEAR(RAFT_APPEND_RESPONSE, 3, .reject = true, .context = RAFT_CONTEXT_NEEDS_SNAPSHOT);
    solo_compact();
    assert_non_null(solo_sent(RAFT_SNAPSHOT, 3));
    /* Only what a shortened log lacks is sent again. */
    solo_ack(2, solo_propose());
    SOLO_HEAR(RAFT_APPEND_RESPONSE, 2, .reject = true, .reject_hint = 1,
              .context = RAFT_CONTEXT_SHORTER);
    assert_true(solo_sent(RAFT_APPEND, 2) && solo_sent(RAFT_APPEND, 2)->index == 1);
}

static void
test_a_follower_drops_what_all_have(void **state)
{
    struct raft_status status;
    uint64_t index, term;
    solo_open(solo_options("vvv"));
    struct raft_entry *entries = entries_of(3, 1, 4);
    entries[2].data = bytes_copy("abc", 3);
    SOLO_HEAR(RAFT_APPEND, 2, .term = 4, .entries = entries, .entry_count = 3);
    SOLO_HEAR(RAFT_HEARTBEAT, 2, .commit = 3, .reject_hint = 2);
    assert_int_equal(raft_drop_replicated(solo.raft, 9), 3);
    raft_log_base(solo.raft, &index, &term);
    raft_status(solo.raft, &status);
    assert_true(index == 2 && term == 4 && status.id == 1 && status.log_bytes == 3);
    for (index = 2; index <= 4; index++)
        assert_int_equal(raft_entry_is_durable(solo.raft, index), index == 3);
}

/* ---- reads and applying ---- */

/* Some reads are always waiting, so their queue never starts afresh. */
static void
test_a_steady_stream_of_reads(void **state)
{
    solo_lead(solo_options("vvv"));
    for (uint64_t context = 1; context <= 1000; context++) {
        assert_int_equal(raft_read_index(solo.raft, context), 0);
        SOLO_HEAR(RAFT_HEARTBEAT_RESPONSE, 2, .context = context > 3 ? context - 3 : 0);
        assert_int_equal(solo.read_context, context > 3 ? context - 3 : 0);
    }
    assert_in_range(solo.raft->read_capacity, 4, 64);
    /* A round of an earlier leadership was never asked in this one. */
    SOLO_HEAR(RAFT_HEARTBEAT_RESPONSE, 2, .term = 2);
    solo_elect();
    assert_int_equal(SOLO_HEAR(RAFT_HEARTBEAT_RESPONSE, 2, .context = 1), -SKEIN_EPROTO);
}

/* A follower that lacks the index of its read is told the commit behind its entries. */
static void
test_a_read_ahead_of_its_follower(void **state)
{
    solo_lead(solo_options("vvv"));
    solo_ack(2, solo_propose());
    assert_int_equal(raft_step(solo.raft, &(struct raft_message){RAFT_READ_INDEX, 3, 1}), 0);
    solo_settle();
    assert_non_null(solo_sent(RAFT_READ_INDEX_RESPONSE, 3));
    assert_true(solo_sent(RAFT_APPEND, 3) && solo_sent(RAFT_APPEND, 3)->commit == 2);
}

static void
test_apply_budget(void **state)
{
    struct raft_options options = solo_options("v");
    options.apply_bytes_max = 2 * RAFT_ENTRY_OVERHEAD_BYTES;
    solo_lead(options);
    solo.holds_apply = true;
    for (uint64_t index = 2; index <= 6; index++) {
        solo_propose();
        assert_int_equal(solo.raft->log.applying, index < 3 ? index : 3);
    }
    for (uint64_t index = 1; index <= 4; index++) {
        raft_applied(solo.raft, index);
        solo_settle();
        assert_int_equal(solo.raft->log.applying, index + 2);
    }
    /* A checkpoint may cover what is still being applied, and those entries stay. */
    raft_compact(solo.raft, &(struct raft_snapshot){6, 1, solo.raft->config}, 7);
    assert_true(!raft_entry_at(solo.raft, 4) && raft_entry_at(solo.raft, 5));
    /* A snapshot voids what was handed out, and gives the whole budget back. */
    const struct raft_snapshot snapshot = {9, 2, solo_options("vv").snapshot.config};
    SOLO_HEAR(RAFT_SNAPSHOT, 2, .term = 2, .snapshot = raft_snapshot_copy(&snapshot));
    SOLO_HEAR(RAFT_APPEND, 2, .index = 9, .log_term = 2, .commit = 12,
              .entries = entries_of(3, 10, 2), .entry_count = 3);
    assert_int_equal(solo.raft->log.applying, 11);
}

/* With a write waiting, committed entries come in the next Ready; without one, at once. */
static void
test_write_before_apply(void **state)
{
    struct raft_options options = solo_options("vvv");
    struct raft_ready ready;
    options.write_before_apply = true;
    for (uint64_t count = 0; count <= 1; count++) {
        struct raft_message append = {
            RAFT_APPEND,         2, 1, 1, 1, 1, .commit = 1, .entries = entries_of(1, 2, 1),
            .entry_count = count};
        solo_open(options);
        SOLO_HEAR(RAFT_APPEND, 2, .term = 1, .entries = entries_of(1, 1, 1), .entry_count = 1);
        assert_int_equal(raft_step(solo.raft, &append), 0);
        raft_take_ready(solo.raft, &ready);
        assert_true(ready.apply_deferred == count && ready.apply_count == 1 - count);
        raft_ready_deinit(&ready);
        assert_true(!ready.entries && !ready.apply);
    }
}

/* ---- leases and pacing ---- */

/* A member that has just started helps nobody, and later only the leader that it has heard. */
static void
test_promises(void **state)
{
    struct raft_options options = solo_options("vvv");
    options.lease_ns = 1000;
    solo_open(options);
    SOLO_HEAR(RAFT_PRE_VOTE, 2, .term = 1);
    assert_int_equal(solo.sent_count, 0);
    SOLO_HEAR(RAFT_HEARTBEAT, 2, .term = 1);
    for (uint64_t id = 2; id <= 3; id++) {
        SOLO_HEAR(RAFT_PRE_VOTE, id, .term = 2);
        assert_int_equal(solo_sent(RAFT_PRE_VOTE_RESPONSE, id) != NULL, id == 2);
    }
}

/* A learner gets two entries at each tick, and after three ticks all the rest. */
static void
test_a_paced_learner(void **state)
{
    solo_open(solo_options("vl"));
    solo_elect();
    while (solo_propose() < 20)
        continue;
    raft_pace_learners(solo.raft, 2 * RAFT_ENTRY_OVERHEAD_BYTES, 6 * RAFT_ENTRY_OVERHEAD_BYTES);
    solo_ack(2, 1);
    assert_int_equal(peer(2)->next, 4);
    for (uint64_t tick = 1; tick <= 3; tick++) {
        solo_tick(1);
        SOLO_HEAR(RAFT_HEARTBEAT_RESPONSE, 2);
        assert_int_equal(peer(2)->next, tick < 3 ? 2 + 2 * tick : 21);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_election_timer),
        cmocka_unit_test(test_a_late_win_gets_a_whole_timeout),
        cmocka_unit_test(test_busy_peer),
        cmocka_unit_test(test_a_change_during_an_election),
        cmocka_unit_test(test_a_refused_change),
        cmocka_unit_test(test_transfer),
        cmocka_unit_test(test_deposed_before_the_ready),
        cmocka_unit_test(test_a_hint_without_a_term),
        cmocka_unit_test(test_sleep),
        cmocka_unit_test(test_a_smaller_quorum),
        cmocka_unit_test(test_changes_without_room),
        cmocka_unit_test(test_a_lagging_voter),
        cmocka_unit_test(test_the_leaders_write_comes_last),
        cmocka_unit_test(test_a_leader_that_leaves),
        cmocka_unit_test(test_snapshot_reports),
        cmocka_unit_test(test_a_snapshot_for_others),
        cmocka_unit_test(test_wanted_checkpoint),
        cmocka_unit_test(test_a_follower_drops_what_all_have),
        cmocka_unit_test(test_a_steady_stream_of_reads),
        cmocka_unit_test(test_a_read_ahead_of_its_follower),
        cmocka_unit_test(test_apply_budget),
        cmocka_unit_test(test_write_before_apply),
        cmocka_unit_test(test_promises),
        cmocka_unit_test(test_a_paced_learner),
    };
    return cmocka_run_group_tests_name("raft leader", tests, NULL, solo_close);
}
