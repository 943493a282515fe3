/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a node that needs a snapshot gets it whatever breaks: the receiver, the sender, the disk
 * under either; it goes on where it had come to when it is the same file; no more is sent than is
 * permitted, to no more at a time; and while it is loaded the node answers, appends and expires
 * requests as always.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/units.h"
#include "disk/checkpoint/checkpoint.h"
#include "disk/checkpoint/checkpoint_block.h"
#include "replica/apply/internal.h"
#include "replica/wire/envelope.h"
#include "replica/membership/member_change.h"
#include "replica/edition.h"
#include "tests/support/replica_cluster.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "skein/file.h"
#include "skein/shard.h"

/* A checkpoint of the test machine: header, nine blocks, footer. */
#define FILE_BYTES_MIN sizeof(struct test_machine)

static bool
took_checkpoint(struct test_cluster *cluster, uint64_t node)
{
    return test_status(cluster, (uint32_t)node).checkpoints_taken > 0;
}

static bool
has_installed(struct test_cluster *cluster, uint64_t node)
{
    return test_status(cluster, (uint32_t)node).snapshots_installed > 0;
}

static bool
has_caught_up(struct test_cluster *cluster, uint64_t node)
{
    uint32_t leader = test_leader(cluster);
    return test_machine(cluster, (uint32_t)node)->total == test_machine(cluster, leader)->total;
}

static uint64_t
received_bytes(struct test_cluster *cluster, uint32_t node)
{
    const struct snapshot_receive *receive = &cluster->nodes[node - 1].replica->receive;
    return receive->receiver ? checkpoint_receive_offset(receive->receiver) : 0;
}

static bool
has_some(struct test_cluster *cluster, uint64_t node)
{
    return received_bytes(cluster, (uint32_t)node) > 2 * FILE_BYTES_MIN / 4;
}

/* Three nodes, and one of them, which does not lead, has an empty disk and is not started: it needs
 * a snapshot. No checkpoint comes after this, so there is one file. */
static uint32_t
empty_one(struct test_cluster *cluster)
{
    cluster->checkpoint_log_bytes = 90000;
    test_start_all(cluster);
    uint32_t leader = test_leader(cluster), lost = leader % cluster->count + 1;
    test_write_ids(cluster, leader, 0, 400);
    test_wait(cluster, took_checkpoint, leader);
    test_stop(cluster, lost);
    test_empty(cluster, lost);
    return lost;
}

static void
start(struct test_cluster *cluster, uint32_t node)
{
    char why[512];
    int rc = test_start(cluster, node, why);
    EXPECT(rc == 0);
}

static bool
has_refused(struct test_cluster *cluster, uint64_t times)
{
    for (uint32_t i = 0; i < REPLICA_NODES_MAX; i++)
        if (cluster->nodes[test_leader(cluster) - 1].replica->views[i].send_refusals >= times)
            return true;
    return false;
}

/* Who cannot take a snapshot (its disk is full) is asked again, but less and less often. */
REPLICA_SCENARIO(receiver_refuses, 3)
{
    char path[CHECKPOINT_PATH_BYTES];
    struct checkpoint_identity file;
    uint32_t lost = empty_one(cluster);
    const struct replica *leader = cluster->nodes[test_leader(cluster) - 1].replica;
    checkpoint_path(leader->dir, leader->checkpoint.file_index, path, sizeof path);
    int handle = skein_file_open(path, SKEIN_FILE_RDONLY, 0);
    EXPECT(handle >= 0 && checkpoint_identify(handle, &file) == 0);
    skein_close(handle);
    /* A directory stands where the file is to come. */
    const char *dir = cluster->nodes[lost - 1].dir;
    EXPECT(checkpoint_part_path(dir, &file, path) == 0);
    start(cluster, lost);
    EXPECT(skein_file_mkdir(path, 0755) == 0);
    test_wait(cluster, has_refused, 3);
    EXPECT(skein_sleep(skein_deadline_in(2 * SECOND_NS)) == 0);
    EXPECT(!has_refused(cluster, 7)); /* the seventh comes after 6.3 s */
    test_remove(path);
    test_wait(cluster, has_installed, lost);
    EXPECT(!has_refused(cluster, 1));
}

/* The receiver's process ends in the middle; the next one goes on there. */
REPLICA_SCENARIO(receiver_goes, 3)
{
    cluster->snapshot_bytes_per_second = 400000;
    uint32_t lost = empty_one(cluster);
    start(cluster, lost);
    test_wait(cluster, has_some, lost);
    uint64_t had = received_bytes(cluster, lost);
    test_cut(cluster, lost);
    start(cluster, lost);
    test_wait(cluster, has_installed, lost);
    struct replica_status status = test_status(cluster, lost);
    EXPECT(status.snapshots_resumed == 1);
    const struct snapshot_receive *receive = &cluster->nodes[lost - 1].replica->receive;
    /* What was verified was not sent twice: blocks have 64 KiB. */
    uint64_t sent = 0;
    for (uint32_t node = 1; node <= 3; node++)
        sent += test_status(cluster, node).snapshot_bytes_sent;
    EXPECT(had > 2 * (64u << 10));
    EXPECT(sent < receive->file.file_bytes + 6 * (256u << 10));
    test_wait(cluster, has_caught_up, lost);
    test_expect_once(cluster, lost, 0, 400);
}

/* No more than the rate leaves the node, and everybody else is served meanwhile. */
REPLICA_SCENARIO(throttled, 3)
{
    cluster->snapshot_bytes_per_second = 150000;
    uint32_t lost = empty_one(cluster);
    uint64_t begun_ns = skein_now_ns();
    start(cluster, lost);
    uint32_t written = 0;
    for (; !has_installed(cluster, lost) && written < 100; written++)
        test_write_ids(cluster, test_leader(cluster), 1000 + written, 1001 + written);
    EXPECT(written > 10);
    test_wait(cluster, has_installed, lost);
    /* The first burst has 256 KiB. */
    double took_s = (double)(skein_now_ns() - begun_ns) / 1e9;
    EXPECT(took_s >= (double)(FILE_BYTES_MIN - (256u << 10)) / 150000);
    test_wait(cluster, has_caught_up, lost);
    test_expect_once(cluster, lost, 1000, 1000 + written);
}

/* While the machine is loaded the node takes part: it appends, and hands on what its clients want.
 */
REPLICA_SCENARIO(loads_beside, 3)
{
    uint32_t lost = empty_one(cluster), leader = test_leader(cluster), third = 6 - leader - lost;
    cluster->load_held = true;
    start(cluster, lost);
    struct replica *replica = cluster->nodes[lost - 1].replica;
    for (int i = 0; i < 2000 && !replica->load; i++) {
        int rc = skein_sleep(skein_deadline_in(SECOND_NS / 200));
        EXPECT(rc == 0);
    }
    EXPECT(replica->load != NULL);
    /* A majority needs its log now, and its state does not matter yet. */
    test_stop(cluster, third);
    test_write_ids(cluster, leader, 2000, 2020);
    test_write_ids(cluster, lost, 2020, 2040);
    test_expect_once(cluster, lost, 2000, 2040);
    EXPECT(replica->load != NULL);
    EXPECT(test_status(cluster, lost).snapshots_installed == 0);
    /* Nobody reads what is half there, and nobody writes it into a file. */
    EXPECT(test_machine(cluster, lost)->total < 440);
    replica->checkpoint.wanted = true;
    checkpoint_signal(replica);
    int rc = skein_sleep(skein_deadline_in(SECOND_NS / 10));
    EXPECT(rc == 0 && test_status(cluster, lost).checkpoints_taken == 0);
    cluster->load_held = false;
    skein_wake_all(&cluster->load_wake);
    test_wait(cluster, has_caught_up, lost);
    EXPECT(test_status(cluster, lost).snapshots_installed == 1);
    test_wait(cluster, took_checkpoint, lost);
    test_expect_once(cluster, lost, 0, 400);
    start(cluster, third);
    test_wait(cluster, has_caught_up, third);
}

/* The process ends while it loads: the next one begins with the same file. */
REPLICA_SCENARIO(load_cut_off, 3)
{
    uint32_t lost = empty_one(cluster);
    cluster->load_held = true;
    start(cluster, lost);
    struct replica *replica = cluster->nodes[lost - 1].replica;
    for (int i = 0; i < 2000 && !replica->load; i++) {
        int rc = skein_sleep(skein_deadline_in(SECOND_NS / 200));
        EXPECT(rc == 0);
    }
    test_write_ids(cluster, test_leader(cluster), 3000, 3010);
    test_cut(cluster, lost);
    cluster->load_held = false;
    start(cluster, lost);
    test_wait(cluster, has_caught_up, lost);
    EXPECT(test_status(cluster, lost).snapshots_installed == 0);
    test_expect_once(cluster, lost, 3000, 3010);
}

static bool
both_installed(struct test_cluster *cluster, uint64_t leader)
{
    uint32_t count = 0;
    EXPECT(cluster->nodes[leader - 1].replica->host->sends.active <= 1);
    for (uint32_t node = 1; node <= cluster->count; node++)
        count += has_installed(cluster, node);
    return count == 2;
}

/* Two need one, and one gets it at a time. */
REPLICA_SCENARIO(one_at_a_time, 5)
{
    cluster->snapshot_sends_max = 1;
    cluster->snapshot_bytes_per_second = 1000000;
    uint32_t one = empty_one(cluster), leader = test_leader(cluster);
    uint32_t two = one % 5 + 1 == leader ? leader % 5 + 1 : one % 5 + 1;
    test_stop(cluster, two);
    test_empty(cluster, two);
    start(cluster, one);
    start(cluster, two);
    test_wait(cluster, both_installed, leader);
    test_wait(cluster, has_caught_up, one);
    test_wait(cluster, has_caught_up, two);
}

static bool
is_sending(struct test_cluster *cluster, uint64_t leader)
{
    return cluster->nodes[leader - 1].replica->host->sends.active == 1;
}

/* Who gets one dies meanwhile, and the next one's does not wait until that is given up, nor is the
 * rate spent on the dead one. */
REPLICA_SCENARIO(silence_gives_way, 5)
{
    cluster->snapshot_sends_max = 1;
    cluster->snapshot_bytes_per_second = 100000;
    uint32_t one = empty_one(cluster), leader = test_leader(cluster);
    uint32_t two = one % 5 + 1 == leader ? leader % 5 + 1 : one % 5 + 1;
    test_stop(cluster, two);
    test_empty(cluster, two);
    start(cluster, one);
    test_wait(cluster, is_sending, leader);
    test_cut(cluster, one);
    start(cluster, two);
    test_wait(cluster, has_installed, two);
    /* The file for each, at most: counted, for nobody knows who runs when. */
    uint64_t file_bytes = cluster->nodes[two - 1].replica->receive.file.file_bytes;
    EXPECT(test_status(cluster, leader).snapshot_bytes_sent <=
           2 * file_bytes + ENVELOPE_CHUNK_BYTES);
}

static bool
sends_nothing(struct test_cluster *cluster, uint64_t node)
{
    return cluster->nodes[node - 1].replica->host->sends.active == 0;
}

/* Whoever led before may still be heard: what it sends belongs to nothing any more. */
static void
refuses_old_chunks(struct replica *replica, uint64_t old_term)
{
    struct envelope_chunk chunk = {.transfer = 1,
                                   .term = old_term,
                                   .snapshot = {.index = 1u << 20, .term = old_term},
                                   .file = {.index = 1u << 20, .file_bytes = 1u << 20}};
    memcpy(chunk.cluster, replica->host->identity.map.cluster, 16);
    struct raft_status status;
    raft_status(replica->raft, &status);
    chunk.snapshot.config = status.config;
    struct wire_writer out = {0};
    envelope_put_chunk(&out, &chunk);
    struct bytes frame = bytes_copy(out.data, out.count);
    wire_writer_deinit(&out);
    EXPECT(envelope_get_chunk(frame, &chunk) == 0);
    EXPECT(raft_term(replica->raft) > old_term && !replica->receive.busy);
    snapshot_receive_on_chunk(replica->host, 1, frame);
    EXPECT(replica->receive.pending_count == 0);
    bytes_unref(&frame);
}

/* Asks again until it is done: an order to lead may be lost. */
static bool
has_handed_over(struct test_cluster *cluster, uint64_t node)
{
    struct replica *replica = cluster->nodes[node - 1].replica;
    char why[512];
    if (raft_role(replica->raft) != RAFT_LEADER)
        return raft_leader(replica->raft) != RAFT_NONE;
    (void)!replica_transfer(replica, 0, why);
    return false;
}

/* Scenario 23: a transfer ends with the term it was begun in, at both ends. */
REPLICA_SCENARIO(old_leader_stops, 3)
{
    cluster->snapshot_bytes_per_second = 100000;
    uint32_t lost = empty_one(cluster), leader = test_leader(cluster);
    struct replica *old = cluster->nodes[leader - 1].replica;
    uint64_t term = raft_term(old->raft);
    start(cluster, lost);
    test_wait(cluster, is_sending, leader);
    test_wait(cluster, has_some, lost);
    test_cut(cluster, lost); /* who could tell the sender that it is over */
    test_wait(cluster, has_handed_over, leader);
    uint64_t sent = test_status(cluster, leader).snapshot_bytes_sent;
    refuses_old_chunks(old, term);
    test_wait(cluster, sends_nothing, leader);
    /* One chunk may have been on its way out. */
    EXPECT(test_status(cluster, leader).snapshot_bytes_sent - sent <= ENVELOPE_CHUNK_BYTES);
}

/* The log behind a snapshot is let go once it is larger than the snapshot. A write is 260 bytes and
 * its entry's header, so this many stay well below that. */
#define BEHIND_MAX (FILE_BYTES_MIN / 512)

/* The leader takes checkpoint after checkpoint while one is sent. What follows that one comes from
 * its memory, or from its disk: one transfer is enough. */
static void
behind(struct test_cluster *cluster, uint64_t catchup_log_bytes)
{
    cluster->catchup_log_bytes = catchup_log_bytes;
    cluster->snapshot_bytes_per_second = 200000;
    cluster->checkpoint_entries = 5;
    uint32_t lost = empty_one(cluster), leader = test_leader(cluster);
    uint64_t before = test_status(cluster, leader).checkpoints_taken;
    uint64_t term = test_status(cluster, leader).raft.hard_state.term;
    start(cluster, lost);
    test_wait(cluster, is_sending, leader); /* on a fast disk all writes could come before that */
    uint32_t written = 0;
    for (; !has_installed(cluster, lost) && written < BEHIND_MAX; written++)
        test_write_ids(cluster, leader, 4000 + written, 4001 + written);
    test_wait(cluster, has_installed, lost);
    test_wait(cluster, has_caught_up, lost);
    EXPECT(test_status(cluster, leader).checkpoints_taken > before + 1);
    /* On a real disk one slow sync can cause an election, and a new leader sends its own file. */
    if (cluster->is_simulated || test_status(cluster, leader).raft.hard_state.term == term)
        EXPECT_IS(test_status(cluster, leader).snapshots_sent, 1);
    test_expect_once(cluster, lost, 4000, 4000 + written);
}

REPLICA_SCENARIO(behind_from_memory, 3)
{
    behind(cluster, 64u << 20);
    /* Once the follower has caught up, the log is no longer kept for it. */
    uint32_t leader = test_leader(cluster);
    uint64_t caught_up = test_status(cluster, leader).raft.applied;
    uint64_t end_ns = skein_deadline_in(10 * SECOND_NS);
    for (uint32_t id = 7000; test_status(cluster, leader).raft.first_index <= caught_up; id++) {
        EXPECT(skein_now_ns() < end_ns);
        test_write_ids(cluster, leader, id, id + 1);
    }
}

REPLICA_SCENARIO(behind_from_disk, 3)
{
    behind(cluster, 0);
}

static uint64_t
taken(struct test_cluster *cluster)
{
    return test_status(cluster, 1).checkpoints_taken;
}

/* That is an entry, too: it comes by itself, and has to have come. */
static bool
has_edition(struct test_cluster *cluster, uint64_t node)
{
    return test_status(cluster, (uint32_t)node).edition.log == REPLICA_EDITION_LOG;
}

REPLICA_SCENARIO(by_entries, 1)
{
    cluster->checkpoint_entries = 20;
    test_start_all(cluster);
    uint32_t id = 0;
    test_write_ids(cluster, 1, id, id + 1);
    test_wait(cluster, has_edition, 1);
    while (test_status(cluster, 1).raft.applied < 19) {
        EXPECT(taken(cluster) == 0);
        id++;
        test_write_ids(cluster, 1, id, id + 1);
    }
    int rc = skein_sleep(skein_deadline_in(SECOND_NS / 10));
    EXPECT(rc == 0 && taken(cluster) == 0);
    test_write_ids(cluster, 1, id + 1, id + 2);
    test_wait(cluster, took_checkpoint, 1);
    EXPECT(test_status(cluster, 1).checkpoint_index == 20);
}

static bool
took_two(struct test_cluster *cluster, uint64_t node)
{
    return test_status(cluster, (uint32_t)node).checkpoints_taken == 2;
}

REPLICA_SCENARIO(by_time, 1)
{
    cluster->checkpoint_interval_ns = SECOND_NS / 5;
    uint64_t begun_ns = skein_now_ns();
    test_start_all(cluster);
    test_write_ids(cluster, 1, 0, 1);
    test_wait(cluster, took_checkpoint, 1);
    EXPECT(skein_now_ns() - begun_ns >= SECOND_NS / 5);
    /* Nothing new: none, however long. */
    int rc = skein_sleep(skein_deadline_in(SECOND_NS / 2));
    EXPECT(rc == 0 && taken(cluster) == 1);
    test_write_ids(cluster, 1, 1, 2);
    test_wait(cluster, took_two, 1);
}

static bool
three_files(struct test_cluster *cluster, uint64_t node)
{
    struct skein_names names;
    uint32_t count = 0;
    int rc = skein_file_list(cluster->nodes[node - 1].dir, &names);
    EXPECT(rc == 0);
    for (size_t i = 0; i < names.count; i++)
        count += strncmp(names.names[i], "checkpoint-", 11) == 0;
    skein_names_deinit(&names);
    return count == 3;
}

REPLICA_SCENARIO(kept, 1)
{
    cluster->checkpoint_entries = 3;
    cluster->checkpoints_kept = 3;
    test_start_all(cluster);
    uint32_t id = 0;
    for (; taken(cluster) <= 3 && id < 10000; id += 20)
        test_write_ids(cluster, 1, id, id + 20);
    EXPECT(taken(cluster) > 3);
    test_wait(cluster, three_files, 1);
    test_stop(cluster, 1);
    test_start_all(cluster);
    test_expect_once(cluster, 1, 0, id);
}
