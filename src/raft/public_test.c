/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: whoever has nothing but skein/raft.h can run a group: elect, write, apply, restart from
 * what was written, read, change members, and be sent a snapshot; and bytes may be anything. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include <cmocka.h>

#include <skein/raft.h>

#define NODES 4
#define LOG_MAX 64
#define BUS_MAX 4096

struct disk {
    struct skein_raft_hard_state hard_state;
    struct skein_raft_snapshot snapshot;
    struct skein_raft_entry entries[LOG_MAX]; /* data: the disk's own */
    size_t entry_count;
};

struct node {
    bool draws_seed;
    struct skein_raft *raft;
    struct disk disk;
    uint64_t sum; /* the state machine: of all bytes applied */
    uint64_t snapshot_sum;
    uint64_t read_index, read_context, read_count;
    uint64_t restart_count;
    bool reports_batches; /* it passes only a Ready's last entry to skein_raft_applied */
};

struct packet {
    uint64_t from, to, snapshot_index;
    uint8_t *data;
    size_t bytes;
};

struct group {
    struct node nodes[NODES + 1];
    struct packet bus[BUS_MAX];
    size_t bus_count;
};

static void
start(struct group *group, uint64_t id)
{
    struct node *node = &group->nodes[id];
    struct skein_raft_options options = {
        .id = id,
        .seed = node->draws_seed ? 0 : id + NODES * node->restart_count,
        .hard_state = node->disk.hard_state,
        .snapshot = node->disk.snapshot,
        .applied = node->disk.snapshot.index,
        .entries = node->disk.entries,
        .entry_count = node->disk.entry_count};
    node->sum = node->snapshot_sum;
    assert_int_equal(skein_raft_open_why(&node->raft, &options, NULL), 0);
}

static void
begin(struct group *group)
{
    memset(group, 0, sizeof *group);
    for (uint64_t id = 1; id <= NODES; id++) {
        struct skein_raft_members *members = &group->nodes[id].disk.snapshot.members;
        for (uint64_t m = 1; id <= 3 && m <= 3; m++) {
            members->ids[members->count] = m;
            members->roles[members->count++] = SKEIN_RAFT_VOTER;
        }
        start(group, id);
    }
}

static void
cut_disk(struct disk *disk, uint64_t from)
{
    while (disk->entry_count && disk->entries[disk->entry_count - 1].index >= from)
        free((void *)(uintptr_t)disk->entries[--disk->entry_count].data);
}

static void
end(struct group *group)
{
    for (uint64_t id = 1; id <= NODES; id++) {
        skein_raft_close(group->nodes[id].raft);
        cut_disk(&group->nodes[id].disk, 0);
    }
    for (size_t i = 0; i < group->bus_count; i++)
        free(group->bus[i].data);
}

static void
write_disk(struct disk *disk, const struct skein_raft_ready *ready)
{
    if (ready->hard_state_changed)
        disk->hard_state = ready->hard_state;
    if (ready->snapshot.index) {
        cut_disk(disk, 0);
        disk->snapshot = ready->snapshot;
    }
    for (size_t i = 0; i < ready->entry_count; i++) {
        struct skein_raft_entry entry = ready->entries[i];
        cut_disk(disk, entry.index);
        void *data = malloc(entry.bytes + 1);
        if (entry.bytes)
            memcpy(data, entry.data, entry.bytes);
        entry.data = data;
        assert_true(disk->entry_count < LOG_MAX);
        disk->entries[disk->entry_count++] = entry;
    }
}

static void
apply(struct node *node, const struct skein_raft_entry *entry)
{
    const uint8_t *data = entry->data;
    for (size_t i = 0; entry->type == SKEIN_RAFT_ENTRY_NORMAL && i < entry->bytes; i++)
        node->sum += data[i];
    if (!node->reports_batches)
        skein_raft_applied(node->raft, entry);
}

static void
take(struct group *group, uint64_t id)
{
    struct node *node = &group->nodes[id];
    struct skein_raft_ready ready;
    skein_raft_take(node->raft, &ready);
    for (size_t i = 0; i < ready.send_count; i++) {
        const struct skein_raft_send *send = &ready.sends[i];
        struct packet *packet = &group->bus[group->bus_count++];
        assert_true(group->bus_count < BUS_MAX);
        *packet =
            (struct packet){id, send->to, send->snapshot_index, malloc(send->bytes), send->bytes};
        memcpy(packet->data, send->data, send->bytes);
    }
    write_disk(&node->disk, &ready);
    if (ready.snapshot.index)
        node->sum = node->snapshot_sum;
    for (size_t i = 0; i < ready.apply_count; i++)
        apply(node, &ready.apply[i]);
    if (node->reports_batches && ready.apply_count > 0)
        skein_raft_applied(node->raft, &ready.apply[ready.apply_count - 1]);
    for (size_t i = 0; i < ready.read_count; i++) {
        node->read_index = ready.reads[i].index;
        node->read_context = ready.reads[i].context;
    }
    node->read_count += ready.read_count;
    skein_raft_written(node->raft, ready.write);
    skein_raft_release(&ready);
    skein_raft_release(&ready);
}

static void
deliver(struct group *group, struct packet *packet)
{
    struct node *to = &group->nodes[packet->to], *from = &group->nodes[packet->from];
    if (packet->snapshot_index) {
        to->snapshot_sum = from->snapshot_sum;
        skein_raft_snapshot_sent(from->raft, packet->to, true);
    }
    if (to->raft)
        (void)!skein_raft_receive(to->raft, packet->from, packet->data, packet->bytes);
    free(packet->data);
}

static void
run(struct group *group)
{
    for (bool moved = true; moved;) {
        moved = false;
        for (uint64_t id = 1; id <= NODES; id++)
            while (group->nodes[id].raft && skein_raft_has_ready(group->nodes[id].raft)) {
                take(group, id);
                moved = true;
            }
        for (size_t count = group->bus_count; count; count--, moved = true) {
            struct packet packet = group->bus[0];
            memmove(group->bus, group->bus + 1, --group->bus_count * sizeof packet);
            deliver(group, &packet);
        }
    }
}

static void
ticks(struct group *group, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        for (uint64_t id = 1; id <= NODES; id++)
            if (group->nodes[id].raft)
                skein_raft_tick(group->nodes[id].raft);
        run(group);
    }
}

static struct skein_raft_status
status(const struct group *group, uint64_t id)
{
    struct skein_raft_status status;
    skein_raft_status(group->nodes[id].raft, &status);
    return status;
}

static void
propose(struct group *group, uint64_t id, uint8_t value)
{
    uint64_t index = 0, term = 0;
    assert_int_equal(skein_raft_propose(group->nodes[id].raft, &value, 1, &index, &term), 0);
    assert_true(index && term);
    run(group);
}

static void
test_group(void **state)
{
    static struct group group;
    begin(&group);
    skein_raft_campaign(group.nodes[1].raft);
    run(&group);
    assert_int_equal(status(&group, 1).role, SKEIN_RAFT_LEADER);
    propose(&group, 1, 7);
    propose(&group, 1, 35);
    ticks(&group, 2);
    for (uint64_t id = 1; id <= 3; id++)
        assert_int_equal(group.nodes[id].sum, 42);
    uint64_t index, term;
    assert_int_equal(skein_raft_propose(group.nodes[2].raft, "x", 1, &index, &term),
                     -SKEIN_ENOTLEADER);
    assert_int_equal(skein_raft_read(group.nodes[2].raft, 5), 0);
    run(&group);
    assert_int_equal(group.nodes[2].read_index, 3);
    assert_int_equal(skein_raft_read_lease(group.nodes[1].raft, 5, &index), -SKEIN_EAGAIN);

    /* All of them, from what they wrote. */
    for (uint64_t id = 1; id <= 3; id++) {
        skein_raft_close(group.nodes[id].raft);
        start(&group, id);
    }
    ticks(&group, 40);
    for (uint64_t id = 1; id <= 3; id++)
        assert_int_equal(group.nodes[id].sum, 42);
    end(&group);
}

static void
test_snapshot_and_members(void **state)
{
    static struct group group;
    begin(&group);
    skein_raft_campaign(group.nodes[1].raft);
    run(&group);
    propose(&group, 1, 40);
    struct node *one = &group.nodes[1];
    struct skein_raft_snapshot point;
    skein_raft_snapshot_point(one->raft, &point);
    assert_int_equal(point.index, 2);
    assert_int_equal(point.members.count, 3);
    one->snapshot_sum = one->sum;
    skein_raft_compact(one->raft, &point, 0);
    skein_raft_compact(one->raft, &point, 0);
    assert_int_equal(status(&group, 1).first_index, 3);

    uint64_t index, term;
    struct skein_raft_change change = {SKEIN_RAFT_ADD_LEARNER, 4};
    assert_int_equal(skein_raft_change(one->raft, &change, 0, &index, &term), -SKEIN_EINVALID);
    assert_int_equal(skein_raft_change(one->raft, &change, 1, &index, &term), 0);
    ticks(&group, 3);
    propose(&group, 1, 2);
    ticks(&group, 2);
    assert_int_equal(group.nodes[4].sum, 42);
    change.type = SKEIN_RAFT_ADD_VOTER;
    assert_int_equal(skein_raft_change(one->raft, &change, 1, &index, &term), 0);
    ticks(&group, 2);
    assert_int_equal(status(&group, 4).members.roles[3], SKEIN_RAFT_VOTER);
    assert_int_equal(skein_raft_transfer(one->raft, 4), 0);
    run(&group);
    assert_int_equal(status(&group, 4).role, SKEIN_RAFT_LEADER);
    propose(&group, 4, 1);
    assert_int_equal(group.nodes[4].sum, 43);
    end(&group);
}

/* A snapshot's place that was read back wrong is not what others are sent. */
static void
test_no_place_of_this_log(void **state)
{
    static struct group group;
    begin(&group);
    skein_raft_campaign(group.nodes[1].raft);
    run(&group);
    propose(&group, 1, 40);
    struct skein_raft *one = group.nodes[1].raft;
    struct skein_raft_snapshot good, bad;
    skein_raft_snapshot_point(one, &good);
    uint64_t first = status(&group, 1).first_index;
    for (int i = 0; i < 5; i++) {
        bad = good;
        bad.index += i == 0 ? 5 : 0;
        bad.term += i == 1;
        bad.members.count = i == 2 ? 0 : i == 3 ? 99 : bad.members.count;
        bad.members.roles[1] = i == 4 ? 0 : bad.members.roles[1];
        skein_raft_compact(one, &bad, 0);
        assert_int_equal(status(&group, 1).first_index, first);
    }
    skein_raft_compact(one, &good, 0);
    assert_int_equal(status(&group, 1).first_index, good.index + 1);
    end(&group);
}

static void
test_joint_until_told(void **state)
{
    static struct group group;
    begin(&group);
    skein_raft_campaign(group.nodes[1].raft);
    run(&group);
    struct skein_raft *one = group.nodes[1].raft;
    uint64_t index, term;
    assert_int_equal(skein_raft_leave_joint(one, &index, &term), -SKEIN_EINVALID);
    const struct skein_raft_change change = {SKEIN_RAFT_ADD_LEARNER, 3};
    assert_int_equal(skein_raft_change_joint(one, &change, 1, false, &index, &term), 0);
    ticks(&group, 30);
    uint8_t joint = SKEIN_RAFT_OUTGOING | SKEIN_RAFT_LEARNER_NEXT;
    assert_int_equal(status(&group, 2).members.roles[2], joint);
    assert_int_equal(skein_raft_leave_joint(one, &index, &term), 0);
    ticks(&group, 2);
    assert_int_equal(status(&group, 2).members.roles[2], SKEIN_RAFT_LEARNER);
    const struct skein_raft_change back = {SKEIN_RAFT_ADD_VOTER, 3};
    assert_int_equal(skein_raft_change_joint(one, &back, 1, true, &index, &term), 0);
    ticks(&group, 2);
    assert_int_equal(status(&group, 2).members.roles[2], SKEIN_RAFT_VOTER);
    end(&group);
}

static void
test_progress(void **state)
{
    static struct group group;
    begin(&group);
    skein_raft_campaign(group.nodes[1].raft);
    run(&group);
    propose(&group, 1, 1);
    struct skein_raft_progress progress;
    struct skein_raft *one = group.nodes[1].raft;
    assert_int_equal(skein_raft_progress(group.nodes[2].raft, 1, &progress), -SKEIN_ENOTLEADER);
    assert_int_equal(skein_raft_progress(one, 4, &progress), -SKEIN_ENOTFOUND);
    assert_int_equal(skein_raft_progress(one, 2, &progress), 0);
    assert_int_equal(progress.match, status(&group, 1).last_index);
    assert_true(progress.active);
    assert_false(progress.takes_a_snapshot);
    end(&group);
}

static void
test_forget_leader(void **state)
{
    static struct group group;
    begin(&group);
    skein_raft_campaign(group.nodes[1].raft);
    run(&group);
    skein_raft_close(group.nodes[1].raft);
    group.nodes[1].raft = NULL;
    skein_raft_campaign(group.nodes[2].raft);
    run(&group);
    assert_int_equal(status(&group, 2).role, SKEIN_RAFT_PRE_CANDIDATE); /* 3 believes in 1 */
    skein_raft_forget_leader(group.nodes[3].raft);
    assert_int_equal(status(&group, 3).leader, SKEIN_RAFT_NONE);
    skein_raft_campaign(group.nodes[2].raft);
    run(&group);
    assert_int_equal(status(&group, 2).role, SKEIN_RAFT_LEADER);
    end(&group);
}

/* A snapshot was received, and the machine does not hold it yet: what it is now has another place.
 */
static void
test_no_point_before_a_snapshot_is_installed(void **state)
{
    static struct group group;
    begin(&group);
    skein_raft_campaign(group.nodes[1].raft);
    run(&group);
    propose(&group, 1, 40);
    struct skein_raft_snapshot point;
    skein_raft_snapshot_point(group.nodes[1].raft, &point);
    group.nodes[1].snapshot_sum = group.nodes[1].sum;
    skein_raft_compact(group.nodes[1].raft, &point, 0);
    uint64_t index, term;
    const struct skein_raft_change change = {SKEIN_RAFT_ADD_LEARNER, 4};
    assert_int_equal(skein_raft_change(group.nodes[1].raft, &change, 1, &index, &term), 0);
    struct skein_raft *four = group.nodes[4].raft;
    while (!status(&group, 4).members.count) {
        for (uint64_t id = 1; id <= NODES; id++)
            if (skein_raft_has_ready(group.nodes[id].raft))
                take(&group, id);
        assert_true(group.bus_count > 0);
        struct packet packet = group.bus[0];
        memmove(group.bus, group.bus + 1, --group.bus_count * sizeof packet);
        deliver(&group, &packet);
    }
    assert_int_equal(group.nodes[4].sum, 0);
    skein_raft_snapshot_point(four, &point);
    assert_int_equal(point.index, 0);
    skein_raft_compact(four, &point, 0);
    run(&group);
    skein_raft_snapshot_point(four, &point);
    assert_true(point.index > 0);
    assert_int_equal(group.nodes[4].sum, 40);
    end(&group);
}

static void
test_bytes_are_not_believed(void **state)
{
    static struct group group;
    begin(&group);
    struct skein_raft *one = group.nodes[1].raft;
    skein_raft_campaign(group.nodes[2].raft);
    take(&group, 2);
    assert_true(group.bus_count > 0);
    struct packet *packet = &group.bus[0];
    assert_int_equal(packet->to, 1);
    assert_int_equal(skein_raft_receive(one, 3, packet->data, packet->bytes), -SKEIN_EPROTO);
    for (size_t count = 0; count < packet->bytes; count++)
        assert_int_equal(skein_raft_receive(one, 2, packet->data, count), -SKEIN_EPROTO);
    assert_int_equal(status(&group, 1).dropped, 1 + packet->bytes);
    for (size_t at = 0; at < packet->bytes * 8; at++) {
        packet->data[at / 8] ^= (uint8_t)(1 << at % 8);
        (void)!skein_raft_receive(one, 2, packet->data, packet->bytes);
        packet->data[at / 8] ^= (uint8_t)(1 << at % 8);
    }
    assert_int_equal(skein_raft_receive(one, 2, NULL, 0), -SKEIN_EPROTO);
    skein_raft_written(one, 77); /* never given */
    run(&group);
    ticks(&group, 60);
    propose(&group, status(&group, 3).leader, 5);
    end(&group);
}

/* One such message would be the end of elections: nobody forgets a term. */
static void
test_a_term_from_nowhere(void **state)
{
    static struct group group;
    begin(&group);
    skein_raft_campaign(group.nodes[1].raft);
    run(&group);
    skein_raft_campaign(group.nodes[2].raft);
    take(&group, 2);
    assert_true(group.bus_count > 0);
    struct packet *packet = &group.bus[0];
    assert_int_equal(packet->to, 1);
    const uint64_t terms[] = {UINT64_C(1) << 40, (UINT64_C(1) << 62) - 1, UINT64_MAX};
    for (uint8_t type = 1; type < 16; type++)
        for (size_t i = 0; i < 3; i++) {
            packet->data[0] = type;
            memcpy(packet->data + 18, &terms[i], 8);
            assert_int_equal(skein_raft_receive(group.nodes[1].raft, 2, packet->data, 66),
                             -SKEIN_EPROTO);
        }
    free(packet->data);
    group.bus_count--;
    memmove(group.bus, group.bus + 1, group.bus_count * sizeof *packet);
    ticks(&group, 60);
    propose(&group, status(&group, 3).leader, 5);
    assert_true(status(&group, 1).hard_state.term < 10);
    end(&group);
}

static void
elect_first(struct group *group)
{
    begin(group);
    skein_raft_campaign(group->nodes[1].raft);
    run(group);
}

static void
test_one_report_covers_earlier_changes(void **state)
{
    static struct group group;
    elect_first(&group);
    group.nodes[1].reports_batches = group.nodes[2].reports_batches = true;
    uint64_t index, term;
    const struct skein_raft_change change = {SKEIN_RAFT_ADD_LEARNER, 3};
    assert_int_equal(skein_raft_change(group.nodes[1].raft, &change, 1, &index, &term), 0);
    propose(&group, 1, 1);
    ticks(&group, 2);
    for (uint64_t id = 1; id <= 3; id++) {
        assert_int_equal(status(&group, id).applied, index + 1);
        assert_int_equal(status(&group, id).members.roles[2], SKEIN_RAFT_LEARNER);
    }
    end(&group);
}

/* Starts a read on node 2, and returns the leader's reply instead of delivering it. */
static struct packet
hold_reply(struct group *group, uint64_t context)
{
    struct skein_raft *two = group->nodes[2].raft;
    assert_int_equal(skein_raft_read(two, context), 0);
    take(group, 2);
    group->nodes[2].raft = NULL;
    for (;;) {
        for (uint64_t id = 1; id <= 3; id += 2)
            take(group, id);
        assert_true(group->bus_count > 0);
        struct packet packet = group->bus[0];
        memmove(group->bus, group->bus + 1, --group->bus_count * sizeof packet);
        if (packet.to == 2 && group->bus_count == 0) {
            group->nodes[2].raft = two;
            return packet;
        }
        deliver(group, &packet);
    }
}

static void
receive_reply(struct group *group, const struct packet *reply)
{
    assert_int_equal(skein_raft_receive(group->nodes[2].raft, 1, reply->data, reply->bytes), 0);
    take(group, 2);
}

static void
test_old_reply_confirms_no_later_read(void **state)
{
    static struct group group;
    struct node *two = &group.nodes[2];
    for (int restarts = 0; restarts <= 2; restarts++) {
        elect_first(&group);
        /* The last round has the default seed in both of the follower's starts. */
        if (restarts == 2) {
            skein_raft_close(two->raft);
            two->draws_seed = true;
            start(&group, 2);
            ticks(&group, 2);
        }
        struct packet old = hold_reply(&group, 7);
        receive_reply(&group, &old);
        assert_int_equal(two->read_count, 1);
        if (restarts) {
            skein_raft_close(two->raft);
            two->restart_count++;
            start(&group, 2);
            ticks(&group, 2);
        }
        propose(&group, 1, 1);
        struct packet fresh = hold_reply(&group, 7);
        receive_reply(&group, &old);
        assert_int_equal(two->read_count, 1);
        receive_reply(&group, &fresh);
        assert_int_equal(two->read_count, 2);
        assert_int_equal(two->read_context, 7);
        assert_int_equal(two->read_index, status(&group, 1).last_index);
        free(old.data);
        free(fresh.data);
        end(&group);
    }
}

static void
test_replies_in_any_order(void **state)
{
    static struct group group;
    struct packet replies[40];
    elect_first(&group);
    for (uint64_t i = 0; i < 40; i++) {
        replies[i] = hold_reply(&group, i);
        if (i % 3 == 0)
            receive_reply(&group, &replies[i]);
    }
    for (uint64_t i = 40; i-- > 0;) {
        receive_reply(&group, &replies[i]);
        if (i % 3 != 0)
            assert_int_equal(group.nodes[2].read_context, i);
        free(replies[i].data);
    }
    assert_int_equal(group.nodes[2].read_count, 40);
    end(&group);
}

static void
test_late_reply_is_not_malformed(void **state)
{
    static struct group group;
    elect_first(&group);
    struct packet reply = hold_reply(&group, 7);
    skein_raft_forget_leader(group.nodes[2].raft);
    receive_reply(&group, &reply);
    assert_int_equal(status(&group, 2).dropped, 0);
    free(reply.data);
    end(&group);
}

/* The next two tests compare processor time with that of the same work in short queues. Quadratic
 * growth makes the long queue take many times as long. */
#define QUEUE_COUNT 65536u
#define SHORT_QUEUE_COUNT 64u
#define SLOWDOWN_MAX 20

static clock_t
time_reads(struct group *group, uint32_t count)
{
    clock_t begun = clock();
    for (uint32_t i = 0; i < count; i++)
        assert_int_equal(skein_raft_read(group->nodes[1].raft, i), 0);
    return clock() - begun;
}

static void
test_long_queue_of_reads(void **state)
{
    static struct group group;
    elect_first(&group);
    clock_t short_time = 0;
    for (uint32_t i = 0; i < QUEUE_COUNT / SHORT_QUEUE_COUNT; i++) {
        short_time += time_reads(&group, SHORT_QUEUE_COUNT);
        run(&group);
    }
    assert_in_range(time_reads(&group, QUEUE_COUNT), 0, SLOWDOWN_MAX * short_time);

    /* The queue is full, but among three voters a follower's read needs no place in it. */
    assert_int_equal(skein_raft_read(group.nodes[2].raft, 1), 0);
    take(&group, 2);
    run(&group);
    assert_int_equal(group.nodes[2].read_count, 1);
    assert_int_equal(status(&group, 1).dropped, 0);
    assert_int_equal(group.nodes[1].read_count, 2 * QUEUE_COUNT);
    end(&group);
}

static clock_t
time_writes(struct skein_raft *raft, uint32_t count)
{
    clock_t begun = clock();
    uint64_t index, term, last_write = 0;
    for (uint32_t i = 0; i < count; i++) {
        struct skein_raft_ready ready;
        assert_int_equal(skein_raft_propose(raft, "x", 1, &index, &term), 0);
        skein_raft_take(raft, &ready);
        last_write = ready.write;
        skein_raft_release(&ready);
    }
    for (uint64_t write = last_write + 1 - count; write <= last_write; write++)
        skein_raft_written(raft, write);
    return clock() - begun;
}

static void
test_long_queue_of_writes(void **state)
{
    static struct group group;
    elect_first(&group);
    struct skein_raft *one = group.nodes[1].raft;
    clock_t short_time = 0;
    for (uint32_t i = 0; i < QUEUE_COUNT / SHORT_QUEUE_COUNT; i++)
        short_time += time_writes(one, SHORT_QUEUE_COUNT);
    assert_in_range(time_writes(one, QUEUE_COUNT), 0, SLOWDOWN_MAX * short_time);
    struct skein_raft_progress own;
    assert_int_equal(skein_raft_progress(one, 1, &own), 0);
    assert_int_equal(own.match, status(&group, 1).last_index);
    end(&group);
}

static void
test_damaged_disk(void **state)
{
    struct skein_raft *raft;
    struct skein_raft_entry entry = {.term = 1, .index = 5};
    struct skein_raft_options options = {.id = 1, .entries = &entry, .entry_count = 1};
    assert_int_equal(skein_raft_open_why(&raft, &options, NULL), -SKEIN_ECORRUPT);
    entry = (struct skein_raft_entry){.term = 1, .index = 1, .type = 200};
    assert_int_equal(skein_raft_open_why(&raft, &options, NULL), -SKEIN_ECORRUPT);
    options = (struct skein_raft_options){0};
    assert_int_equal(skein_raft_open_why(&raft, &options, NULL), -SKEIN_EINVALID);
    skein_raft_close(NULL);
}

static void
test_open_says_why(void **state)
{
    struct skein_raft *raft;
    char why[SKEIN_WHY_BYTES_MAX];
    const struct skein_raft_entry late = {.term = 1, .index = 5}, odd = {1, 1, .type = 200};
    const struct {
        struct skein_raft_options options;
        int rc;
        const char *text;
    } rows[] = {
        {{0}, -SKEIN_EINVALID, "`id`"},
        {{.id = 1, .heartbeat_ticks = 10}, -SKEIN_EINVALID, "above heartbeat_ticks"},
        {{.id = 1, .drift_ppm = 500001}, -SKEIN_EINVALID, "drift_ppm"},
        {{.id = 1, .hard_state.commit = 1}, -SKEIN_ECORRUPT, "hard_state.commit"},
        {{.id = 1, .entries = &late, .entry_count = 1}, -SKEIN_ECORRUPT, "entries are missing"},
        {{.id = 1, .entries = &odd, .entry_count = 1}, -SKEIN_ECORRUPT, "unknown type"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        assert_int_equal(skein_raft_open_why(&raft, &rows[i].options, why), rows[i].rc);
        assert_non_null(strstr(why, rows[i].text));
    }
    assert_int_equal(skein_raft_open_why(&raft, &(struct skein_raft_options){.id = 1}, why), 0);
    assert_string_equal(why, "");
    skein_raft_close(raft);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_group),
        cmocka_unit_test(test_snapshot_and_members),
        cmocka_unit_test(test_no_place_of_this_log),
        cmocka_unit_test(test_joint_until_told),
        cmocka_unit_test(test_progress),
        cmocka_unit_test(test_forget_leader),
        cmocka_unit_test(test_no_point_before_a_snapshot_is_installed),
        cmocka_unit_test(test_bytes_are_not_believed),
        cmocka_unit_test(test_a_term_from_nowhere),
        cmocka_unit_test(test_one_report_covers_earlier_changes),
        cmocka_unit_test(test_old_reply_confirms_no_later_read),
        cmocka_unit_test(test_replies_in_any_order),
        cmocka_unit_test(test_late_reply_is_not_malformed),
        cmocka_unit_test(test_long_queue_of_reads),
        cmocka_unit_test(test_long_queue_of_writes),
        cmocka_unit_test(test_damaged_disk),
        cmocka_unit_test(test_open_says_why),
    };
    return cmocka_run_group_tests_name("raft public", tests, NULL, NULL);
}
