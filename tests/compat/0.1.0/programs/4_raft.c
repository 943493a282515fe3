/* SPDX-License-Identifier: Apache-2.0 */
/* Baseline of 0.1.0, never to be edited: the consensus core, driven by hand. No clock, file or
 * socket. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <skein/raft.h>
#define CHECK(x) ((x) ? (void)0 : (fprintf(stderr, "line %d: %s\n", __LINE__, #x), exit(1)))
#define UNTIL(x)                                \
    for (int ticks = 0; settle(), !(x); tick()) \
    CHECK(++ticks < 1000)
static struct member {
    struct skein_raft *raft;
    bool cut;
    int sum;
    uint64_t read_index;
    struct skein_raft_hard_state hard;
    struct skein_raft_entry log[64];
    char data[64][256];
    size_t count;
} m[5];

static void
settle(void)
{
    for (bool again = true; again;) {
        again = false;
        for (uint64_t id = 1; id <= 4; id++) {
            struct member *me = &m[id];
            struct skein_raft_ready r;
            if (!me->raft || !skein_raft_has_ready(me->raft))
                continue;
            again = true;
            skein_raft_take(me->raft, &r);
            if (r.hard_state_changed)
                me->hard = r.hard_state;
            if (r.snapshot.index)
                me->sum = 55; /* the one snapshot there is */
            for (size_t i = 0; i < r.entry_count; i++) {
                size_t at = r.entries[i].index - 1;
                CHECK(at < 64 && r.entries[i].bytes <= 256);
                if (r.entries[i].bytes)
                    memcpy(me->data[at], r.entries[i].data, r.entries[i].bytes);
                me->log[at] = r.entries[i];
                me->log[at].data = me->data[at];
                me->count = at + 1;
            }
            if (r.write)
                skein_raft_written(me->raft, r.write);
            for (size_t i = 0; i < r.send_count; i++) {
                const struct skein_raft_send *s = &r.sends[i];
                bool goes = !me->cut && !m[s->to].cut && m[s->to].raft;
                if (goes)
                    CHECK(skein_raft_receive(m[s->to].raft, id, s->data, s->bytes) == 0);
                else
                    skein_raft_unreachable(me->raft, s->to);
                if (s->snapshot_index)
                    skein_raft_snapshot_sent(me->raft, s->to, goes);
            }
            for (size_t i = 0; i < r.apply_count; i++) {
                if (r.apply[i].type == SKEIN_RAFT_ENTRY_NORMAL && r.apply[i].bytes)
                    me->sum += *(const char *)r.apply[i].data;
                skein_raft_applied(me->raft, &r.apply[i]);
            }
            for (size_t i = 0; i < r.read_count; i++)
                if (r.reads[i].context == 77)
                    me->read_index = r.reads[i].index;
            skein_raft_release(&r);
        }
    }
}
static void
tick(void)
{
    for (int id = 1; id <= 4; id++)
        if (m[id].raft)
            skein_raft_tick(m[id].raft);
}
static struct skein_raft_status
status(int id)
{
    struct skein_raft_status s;
    skein_raft_status(m[id].raft, &s);
    return s;
}
static bool
leads(int id)
{
    return status(id).role == SKEIN_RAFT_LEADER;
}
static void
open_member(uint64_t id)
{
    struct skein_raft_options o = {.id = id,
                                   .seed = id,
                                   .election_ticks = 10,
                                   .heartbeat_ticks = 1,
                                   .election_rank = 0,
                                   .quiesce_ticks = 0,
                                   .lease_ns = 0,
                                   .drift_ppm = 0,
                                   .append_bytes_max = 4096,
                                   .inflight_count_max = 16,
                                   .inflight_bytes_max = 1 << 20,
                                   .uncommitted_bytes_max = 1 << 20,
                                   .apply_bytes_max = 1 << 20,
                                   .forward_proposals = false,
                                   .hard_state = m[id].hard,
                                   .applied = 0,
                                   .entries = m[id].log,
                                   .entry_count = m[id].count};
    if (id <= 3)
        o.snapshot.members = (struct skein_raft_members){
            .count = 3,
            .ids = {1, 2, 3},
            .roles = {SKEIN_RAFT_VOTER, SKEIN_RAFT_VOTER, SKEIN_RAFT_VOTER}};
    m[id].sum = 0;
    CHECK(skein_raft_open(&m[id].raft, &o) == 0);
}

int
main(void)
{
    uint64_t index, term;
    struct skein_raft_progress progress;
    struct skein_raft_snapshot point;
    for (int id = 1; id <= 3; id++)
        open_member(id);
    CHECK(skein_raft_propose(m[1].raft, "x", 1, &index, &term) == -SKEIN_ENOTLEADER);
    skein_raft_campaign(m[1].raft);
    UNTIL(leads(1) && status(3).leader == 1);
    for (char c = 1; c <= 10; c++)
        CHECK(skein_raft_propose(m[1].raft, &c, 1, &index, &term) == 0);
    UNTIL(m[1].sum == 55 && m[2].sum == 55 && m[3].sum == 55);
    CHECK(status(2).applied == index && status(2).hard_state.term == term &&
          !skein_raft_asleep(m[2].raft));
    CHECK(skein_raft_receive(m[2].raft, 1, "nonsense", 8) == -SKEIN_EPROTO);
    CHECK(skein_raft_read(m[2].raft, 77) == 0);
    UNTIL(m[2].read_index == index);
    CHECK(skein_raft_read_lease(m[1].raft, 0, &index) == -SKEIN_EAGAIN);
    skein_raft_close(m[3].raft);
    open_member(3); /* from what it wrote */
    UNTIL(m[3].sum == 55 && status(3).leader == 1);

    open_member(4); /* a learner, by a snapshot; then a voter in place of 3 */
    struct skein_raft_change learner = {SKEIN_RAFT_ADD_LEARNER, 4},
                             swap[] = {{SKEIN_RAFT_ADD_VOTER, 4}, {SKEIN_RAFT_REMOVE, 3}};
    m[4].cut = true;
    CHECK(skein_raft_change(m[1].raft, &learner, 1, &index, &term) == 0);
    UNTIL(status(1).applied == index);
    skein_raft_snapshot_point(m[1].raft, &point);
    CHECK(point.index == index && point.members.count == 4 &&
          point.members.roles[3] == SKEIN_RAFT_LEARNER);
    skein_raft_compact(m[1].raft, &point, 0);
    m[4].cut = false;
    UNTIL(m[4].sum == 55 && skein_raft_progress(m[1].raft, 4, &progress) == 0 &&
          progress.match == index);
    CHECK(skein_raft_change_joint(m[1].raft, swap, 2, false, &index, &term) == 0);
    UNTIL(status(4).members.roles[2] == SKEIN_RAFT_OUTGOING);
    skein_raft_close(m[3].raft);
    m[3].raft = NULL;
    CHECK(skein_raft_leave_joint(m[1].raft, &index, &term) == 0);
    UNTIL(status(4).members.count == 3 && status(2).members.ids[2] == 4);

    CHECK(skein_raft_transfer(m[1].raft, 3) == -SKEIN_EINVALID &&
          skein_raft_transfer(m[1].raft, 4) == 0);
    UNTIL(leads(4));
    m[4].cut = true;
    UNTIL(leads(1) || leads(2));
    CHECK(skein_raft_propose(m[leads(1) ? 1 : 2].raft, "\5", 1, &index, &term) == 0);
    m[4].cut = false;
    UNTIL(m[1].sum == 60 && m[2].sum == 60 && m[4].sum == 60);
    for (int id = 1; id <= 4; id++)
        if (m[id].raft)
            skein_raft_close(m[id].raft);
    return 0;
}
