/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_SOLO_H
#define RAFT_SOLO_H

#include <string.h>

#include "raft/codec.h"
#include "raft/inspect.h"
#include "raft/internal.h"
#include "tests/support/raft_test_util.h"

/*
 * One core, member 1, whose peers the test plays. Its disk is instant. After each solo_ call that
 * acts, `sent` holds what the core has sent because of it, without the entries' data.
 */
static struct {
    struct raft *raft;
    struct raft_message sent[256];
    size_t sent_count;
    bool holds_apply;                  /* committed entries are taken, and not applied */
    uint64_t read_count, read_context; /* of all that were answered; the last one */
    bool reads_dropped;
} solo;

/* A letter for each id: v a voter, l a learner, w a witness, - no member. */
static inline struct raft_options
solo_options(const char *members)
{
    struct raft_options options = {
        .id = 1, .pre_vote = true, .check_quorum = true, .step_down_on_removal = true};
    struct raft_config *config = &options.snapshot.config;
    for (uint64_t id = 1; members[id - 1]; id++) {
        char kind = members[id - 1];
        if (kind == '-')
            continue;
        config->ids[config->count] = id;
        config->roles[config->count++] =
            kind == 'l' ? RAFT_LEARNER : RAFT_VOTER | (kind == 'w' ? RAFT_WITNESS : 0);
    }
    return options;
}

static inline int
solo_close(void **state)
{
    raft_close(solo.raft);
    memset(&solo, 0, sizeof solo);
    return 0;
}

static inline void
solo_open(struct raft_options options)
{
    solo_close(NULL);
    assert_int_equal(raft_open(&solo.raft, &options), 0);
}

static inline void
solo_record(struct raft_message message)
{
    assert_true(solo.sent_count < BASE_COUNT_OF(solo.sent));
    message.index = message.snapshot ? message.snapshot->index : message.index;
    message.snapshot = NULL;
    message.entries = NULL;
    solo.sent[solo.sent_count++] = message;
}

static inline void
solo_settle(void)
{
    struct raft_ready ready;
    for (solo.sent_count = 0; raft_has_ready(solo.raft); raft_ready_deinit(&ready)) {
        raft_take_ready(solo.raft, &ready);
        for (size_t i = 0; i < ready.message_count; i++)
            solo_record(ready.messages[i]);
        for (size_t i = 0; i < ready.response_count; i++)
            if (ready.responses[i].to == 1)
                (void)raft_step(solo.raft, &ready.responses[i]);
            else
                solo_record(ready.responses[i]);
        for (size_t i = 0; i < ready.apply_count && !solo.holds_apply; i++) {
            if (raft_entry_is_config(ready.apply[i].type))
                (void)raft_apply_config(solo.raft, &ready.apply[i]);
            raft_applied(solo.raft, ready.apply[i].index);
        }
        for (size_t i = 0; i < ready.read_state_count; i++, solo.read_count++)
            solo.read_context = ready.read_states[i].context;
        solo.reads_dropped |= ready.reads_dropped;
    }
}

/* The last message of @type to @to, or NULL. A snapshot's index is in `index`. */
static inline const struct raft_message *
solo_sent(enum raft_message_type type, uint64_t to)
{
    for (size_t i = solo.sent_count; i > 0; i--)
        if (solo.sent[i - 1].type == type && solo.sent[i - 1].to == to)
            return &solo.sent[i - 1];
    return NULL;
}

/* SOLO_HEAR(type, from, fields...) - in the core's term, unless a field names another. */
#define SOLO_HEAR(kind, sender, ...) \
    solo_hear((struct raft_message){.type = (kind), .from = (sender), __VA_ARGS__})
static inline int
solo_hear(struct raft_message message)
{
    message.to = 1;
    message.term = message.term ? message.term : raft_term(solo.raft);
    int rc = raft_step(solo.raft, &message);
    solo_settle();
    return rc;
}

static inline void
solo_tick(uint32_t count)
{
    for (; count > 0; count--) {
        raft_tick(solo.raft);
        solo_settle();
    }
}

static inline uint64_t
solo_last(void)
{
    return raft_figures(solo.raft).last_index;
}

static inline void
solo_ack(uint64_t from, uint64_t index)
{
    assert_int_equal(SOLO_HEAR(RAFT_APPEND_RESPONSE, from, .index = index), 0);
}

static inline void
solo_ack_all(void)
{
    for (uint64_t id = 2; id <= solo.raft->config.count; id++)
        solo_ack(id, solo_last());
}

/* It wins the next term. Nobody has acknowledged its first entry yet. */
static inline void
solo_elect(void)
{
    raft_campaign(solo.raft);
    solo_settle();
    for (uint64_t id = 2; raft_role(solo.raft) == RAFT_PRE_CANDIDATE; id++)
        assert_int_equal(SOLO_HEAR(RAFT_PRE_VOTE_RESPONSE, id, .term = solo.raft->term + 1), 0);
    for (uint64_t id = 2; raft_role(solo.raft) != RAFT_LEADER; id++)
        assert_int_equal(SOLO_HEAR(RAFT_VOTE_RESPONSE, id), 0);
}

static inline void
solo_lead(struct raft_options options)
{
    solo_open(options);
    solo_elect();
    solo_ack_all();
}

static inline uint64_t
solo_propose(void)
{
    uint64_t index, term;
    assert_int_equal(raft_propose(solo.raft, (struct bytes){0}, &index, &term), 0);
    solo_settle();
    return index;
}

static inline int
solo_change(enum raft_change_type type, uint64_t id)
{
    const struct raft_conf_change change = {.changes = {{type, id}}, .change_count = 1};
    uint64_t index, term;
    int rc = raft_propose_config(solo.raft, &change, &index, &term);
    solo_settle();
    return rc;
}

/* A checkpoint of all that is applied; no entry stays. */
static inline void
solo_compact(void)
{
    uint64_t index = solo.raft->log.applied;
    const struct raft_snapshot snapshot = {index, raft_entry_term(solo.raft, index),
                                           solo.raft->config};
    raft_compact(solo.raft, &snapshot, index + 1);
    solo_settle();
}

#endif
