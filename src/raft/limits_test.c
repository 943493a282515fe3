/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: each limit of the core admits its last value and refuses the next. */
#include <skein/raft.h>

#include "tests/support/raft_solo.h"

#define LARGEST "vvvvvvvvvvvvvvwlllllllllllllllll"
_Static_assert(sizeof LARGEST - 1 == RAFT_MEMBERS_MAX, "every slot is taken");

static void
hear_from_all(uint64_t clock_ns, uint64_t read_round)
{
    for (uint64_t id = 2; id <= solo.raft->config.count; id++)
        SOLO_HEAR(RAFT_HEARTBEAT_RESPONSE, id, .index = clock_ns, .context = read_round);
}

static void
test_the_largest_group(void **state)
{
    struct raft_options options = solo_options(LARGEST);
    const struct raft_message *messages;
    struct raft_status status;
    uint64_t index;
    options.witnesses_trail = true;
    options.lease_ns = 1000;
    solo_open(options);
    solo_tick(10); /* it may have promised a lease before it started */
    solo_elect();
    solo_ack_all();
    raft_pace_learners(solo.raft, 1000, 1000000);
    raft_clock(solo.raft, 5000);
    raft_tick(solo.raft);
    assert_int_equal(raft_take_messages(solo.raft, &messages), RAFT_MEMBERS_MAX - 1);
    assert_int_equal(raft_read_index(solo.raft, 7), 0);
    hear_from_all(5000, 1);
    assert_int_equal(solo.read_count, 1);
    assert_int_equal(raft_read_lease(solo.raft, 5999, &index), 0);
    assert_int_equal(raft_read_lease(solo.raft, 6000, &index), -SKEIN_EAGAIN);
    solo_tick(10);
    assert_int_equal(raft_drop_replicated(solo.raft, 2), 2);
    raft_status(solo.raft, &status);
    assert_true(status.peer_count == RAFT_MEMBERS_MAX && !status.wants_checkpoint);
    assert_null(raft_status_peer(&status, RAFT_MEMBERS_MAX + 1));
    solo_compact();

    assert_int_equal(solo_change(RAFT_CHANGE_ADD_LEARNER, 33), -SKEIN_EINVALID);
    assert_int_equal(solo_change(RAFT_CHANGE_ADD_VOTER, 32), -SKEIN_EINVALID);
    assert_int_equal(solo_change(RAFT_CHANGE_ADD_LEARNER, 32), -SKEIN_EINVALID);
    const struct raft_conf_change swap = {
        .changes = {{RAFT_CHANGE_ADD_LEARNER, 14}, {RAFT_CHANGE_ADD_VOTER, 32}}, .change_count = 2};
    assert_int_equal(raft_propose_config(solo.raft, &swap, &index, &index), 0);
    solo_ack_all();
    solo_ack_all();
    assert_true(raft_config_is(&solo.raft->config, 14, RAFT_LEARNER));
    assert_int_equal(solo_change(RAFT_CHANGE_REMOVE, 1), 0);
    assert_int_equal(raft_transfer(solo.raft, RAFT_NONE), 0);
    solo_ack_all();
    assert_int_equal(raft_role(solo.raft), RAFT_FOLLOWER);

    solo_open(solo_options(""));
    const struct raft_snapshot snapshot = {5, 1, options.snapshot.config};
    SOLO_HEAR(RAFT_SNAPSHOT, 2, .term = 1, .snapshot = raft_snapshot_copy(&snapshot));
    assert_true(raft_config_equal(&solo.raft->config, &snapshot.config));
}

/* Members that keep their place keep their progress, wherever others come and go. */
static void
test_fresh_members(void **state)
{
    const struct raft_config config = raft_config_of((const uint64_t[]){2, 4, 6}, 3);
    const struct raft_change changes[] = {{RAFT_CHANGE_ADD_LEARNER, 5},
                                          {RAFT_CHANGE_ADD_LEARNER, 3},
                                          {RAFT_CHANGE_ADD_LEARNER, 1},
                                          {RAFT_CHANGE_ADD_LEARNER, 7},
                                          {RAFT_CHANGE_REMOVE, 2}};
    struct raft_next next;
    for (uint32_t count = 1; count <= BASE_COUNT_OF(changes); count++) {
        assert_int_equal(raft_next_simple(&config, changes, count, &next), RAFT_REFUSAL_NONE);
        for (uint32_t i = 0; i < RAFT_MEMBERS_MAX; i++) {
            assert_int_equal(next.fresh[i], next.config.ids[i] % 2);
            assert_true(i < next.config.count || (!next.config.ids[i] && !next.config.roles[i]));
        }
    }
}

/* The edit changes `m`, a heartbeat for a member in @base_term. */
#define EXPECT_STEP(base_term, edit, code)                           \
    do {                                                             \
        struct raft_options options = solo_options("vvv");           \
        struct raft_message m = {RAFT_HEARTBEAT, 2, 1, (base_term)}; \
        options.hard_state.term = m.term;                            \
        options.forward_proposals = true;                            \
        solo_open(options);                                          \
        edit;                                                        \
        assert_int_equal(raft_step(solo.raft, &m), code);            \
    } while (0)

static void
set_snapshot(struct raft_message *m, uint64_t index)
{
    m->type = RAFT_SNAPSHOT;
    m->snapshot = raft_snapshot_copy(&(struct raft_snapshot){index, 1, solo.raft->config});
}

static void
set_entry(struct raft_message *m, enum raft_message_type type, unsigned entry_type)
{
    m->type = type;
    m->entries = entries_of(m->entry_count = 1, 1, 1);
    m->entries->type = (enum raft_entry_type)entry_type;
    if (type != RAFT_PROPOSE)
        return;
    m->term = 0;
    SOLO_HEAR(RAFT_HEARTBEAT, 3);
}

static void
test_messages(void **state)
{
    for (unsigned over = 0; over <= 1; over++) {
        const uint64_t number = RAFT_NUMBER_MAX - 1 + over;
        const int code = over ? -SKEIN_EPROTO : 0;
        EXPECT_STEP(RAFT_NUMBER_MAX - 2, m.term = number, code);
        EXPECT_STEP(1, m.term += RAFT_TERM_LEAP_MAX + over, code);
        EXPECT_STEP(1, m.index = number, code);
        EXPECT_STEP(1, m.commit = number, code);
        EXPECT_STEP(1, m.reject_hint = number, code);
        EXPECT_STEP(1, set_snapshot(&m, number), code);
        EXPECT_STEP(1, set_entry(&m, RAFT_APPEND, RAFT_ENTRY_CONFIG_V2 + 2 * over), code);
        EXPECT_STEP(1, set_entry(&m, RAFT_PROPOSE, RAFT_ENTRY_CONFIG_V2 + over), code);
    }
    /* A full voter takes no entry without its data. */
    EXPECT_STEP(1, set_entry(&m, RAFT_APPEND, RAFT_ENTRY_WITNESSED), -SKEIN_EPROTO);
    /* The last committed entry is compared too. */
    EXPECT_STEP(1, set_entry(&m, RAFT_APPEND, RAFT_ENTRY_NORMAL), 0);
    SOLO_HEAR(RAFT_HEARTBEAT, 2, .commit = 1);
    assert_int_equal(
        SOLO_HEAR(RAFT_APPEND, 3, .term = 2, .entries = entries_of(1, 1, 2), .entry_count = 1),
        -SKEIN_ECORRUPT);
}

/* It empties @message. A refused one must leave nothing behind. */
static int
round_trip(struct raft_message *message)
{
    struct wire_writer out = {0};
    raft_encode_message(&out, message);
    raft_message_deinit(message);
    assert_true(!message->entries && message->entry_count == 0 && !message->snapshot);
    struct bytes frame = bytes_copy(out.data, out.count);
    int rc = raft_decode_message(frame, message);
    assert_true(rc == 0 || (message->type == 0 && !message->entries));
    raft_message_deinit(message);
    bytes_unref(&frame);
    wire_writer_deinit(&out);
    return rc;
}

static int
change_round_trip(uint32_t count, size_t context_bytes)
{
    static const uint8_t zeros[RAFT_CHANGE_CONTEXT_BYTES_MAX + 1];
    struct raft_conf_change change = {.change_count = 1,
                                      .context = bytes_borrow(zeros, context_bytes)};
    struct wire_writer out = {0};
    raft_encode_conf_change(&out, &change);
    wire_store(out.data + 2, count, 2);
    wire_put_raw(&out, zeros, 9 * (size_t)(count - 1));
    int rc =
        raft_decode_conf_change(RAFT_ENTRY_CONFIG_V2, bytes_borrow(out.data, out.count), &change);
    wire_writer_deinit(&out);
    return rc;
}

static void
test_encodings(void **state)
{
    solo_open(solo_options(LARGEST));
    for (unsigned over = 0; over <= 1; over++) {
        const int code = over ? -SKEIN_EPROTO : 0;
        struct raft_message m = {.type = RAFT_MESSAGE_TYPE_END - 1 + over};
        assert_int_equal(round_trip(&m), code);
        set_entry(&m, RAFT_APPEND, RAFT_ENTRY_TYPE_END - 1 + over);
        assert_int_equal(round_trip(&m), code);
        set_snapshot(&m, 1);
        assert_int_equal(round_trip(&m), 0);
        assert_int_equal(change_round_trip(RAFT_CHANGES_MAX + over, 0), code);
        assert_int_equal(change_round_trip(1, RAFT_CHANGE_CONTEXT_BYTES_MAX + over), code);
    }
}

static int
try_open(const struct skein_raft_options *options)
{
    struct skein_raft *raft = NULL;
    int rc = skein_raft_open_why(&raft, options, NULL);
    skein_raft_close(raft);
    return rc;
}

static void
test_options(void **state)
{
    const struct skein_raft_options good = {.id = 1,
                                            .hard_state.term = 2,
                                            .snapshot = {4, 2, {{1}, {SKEIN_RAFT_VOTER}, 1}},
                                            .applied = 4};
    for (unsigned over = 0; over <= 1; over++) {
        struct skein_raft_options o = good;
        o.inflight_count_max = UINT32_MAX / 4 + over;
        assert_int_equal(try_open(&o), over ? -SKEIN_EINVALID : 0);
        o = good;
        o.drift_ppm = 500000 + over;
        assert_int_equal(try_open(&o), over ? -SKEIN_EINVALID : 0);
        o = good;
        o.election_ticks = 2 - over; /* above the default heartbeat_ticks */
        assert_int_equal(try_open(&o), over ? -SKEIN_EINVALID : 0);
        struct skein_raft_entry entry = {.term = 2 - over, .index = 5};
        o = good;
        o.entries = &entry;
        o.entry_count = 1;
        assert_int_equal(try_open(&o), over ? -SKEIN_ECORRUPT : 0);
        entry = (struct skein_raft_entry){
            .term = 2, .index = 5, .type = (uint8_t)(SKEIN_RAFT_ENTRY_WITNESSED + over)};
        assert_int_equal(try_open(&o), over ? -SKEIN_ECORRUPT : 0);
    }
}

/* A log that overlaps its checkpoint is kept for followers that are slightly behind. */
static void
test_overlapping_log(void **state)
{
    struct raft_options options = solo_options("vvv");
    options.hard_state.term = options.snapshot.term = 1;
    options.applied = options.snapshot.index = options.entry_count = 3;
    options.entries = entries_of(3, 1, 1);
    solo_open(options);
    mem_free(options.entries);
    assert_non_null(raft_entry_at(solo.raft, 1));
}

static void
test_public_changes(void **state)
{
    const struct skein_raft_options options = {.id = 1,
                                               .snapshot.members = {{1}, {SKEIN_RAFT_VOTER}, 1}};
    struct skein_raft_change changes[RAFT_CHANGES_MAX + 1];
    struct skein_raft *raft;
    uint64_t index, term;
    assert_int_equal(skein_raft_open_why(&raft, &options, NULL), 0);
    for (size_t i = 0; i < BASE_COUNT_OF(changes); i++)
        changes[i] = (struct skein_raft_change){SKEIN_RAFT_ADD_WITNESS, 2};
    for (unsigned over = 0; over <= 1; over++) {
        const int code = over ? -SKEIN_EINVALID : -SKEIN_ENOTLEADER;
        assert_int_equal(skein_raft_change(raft, changes, RAFT_CHANGES_MAX + over, &index, &term),
                         code);
        changes->type = (enum skein_raft_change_type)(SKEIN_RAFT_ADD_WITNESS + over);
        assert_int_equal(skein_raft_change(raft, changes, 1, &index, &term), code);
    }
    skein_raft_close(raft);
}

/* No checkpoint counts beyond what is applied, and there is no member 0. */
static void
test_public_views(void **state)
{
    const struct skein_raft_entry entry = {.term = 1, .index = 1};
    const struct skein_raft_options options = {.id = 1,
                                               .hard_state.term = 1,
                                               .snapshot.members = {{1}, {SKEIN_RAFT_VOTER}, 1},
                                               .entries = &entry,
                                               .entry_count = 1};
    struct skein_raft_progress progress;
    struct skein_raft_ready ready;
    struct skein_raft *raft;
    assert_int_equal(skein_raft_open_why(&raft, &options, NULL), 0);
    skein_raft_compact(raft, &(struct skein_raft_snapshot){1, 1, options.snapshot.members}, 0);
    while (skein_raft_progress(raft, 1, &progress) == -SKEIN_ENOTLEADER) {
        skein_raft_tick(raft);
        skein_raft_take(raft, &ready);
        skein_raft_written(raft, ready.write);
        skein_raft_release(&ready);
    }
    assert_int_equal(skein_raft_progress(raft, 0, &progress), -SKEIN_ENOTFOUND);
    skein_raft_close(raft);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_the_largest_group), cmocka_unit_test(test_fresh_members),
        cmocka_unit_test(test_messages),          cmocka_unit_test(test_encodings),
        cmocka_unit_test(test_options),           cmocka_unit_test(test_overlapping_log),
        cmocka_unit_test(test_public_changes),    cmocka_unit_test(test_public_views),
    };
    return cmocka_run_group_tests_name("raft limits", tests, NULL, solo_close);
}
