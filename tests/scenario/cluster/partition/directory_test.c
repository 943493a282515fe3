/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: no directory that may have the only copy of a write is deleted, a recovery finds the best
 * one wherever it is, and what a crash leaves behind is cleared away. */
#include "cluster/partition/replica/owner.h"
#include "cluster/partition/report/redundancy.h"
#include "disk/smallfile.h"
#include "tests/scenario/fixture/partitions.h"
#include "sim/world/disk.h"

static bool
can_stop(uint32_t number)
{
    struct partition_shard *shard = partition_api_shard(t.node);
    struct partition_map *map = partition_map_ref(shard->map);
    struct replica_reports replica_reports;
    replica_reports_collect(shard, map, REPLICA_REPORTS_ALL, &replica_reports);
    bool can = redundancy_can_stop(&replica_reports, number, t.why);
    replica_reports_deinit(&replica_reports);
    partition_map_unref(map);
    return can;
}

/* Node 4 has the only replica and goes away. The partition starts again empty, is lost too, and
 * then continues from the directory that node 4 has kept. */
PARTITION_SCENARIO(recover_from_quarantine, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint64_t counts[SIM_COUNTER_COUNT];
    uint32_t id = move_to_data_nodes(4), since = since_of(4);
    struct replica_report open = replica_report_of(id, 4, REPLICA_REPORT_CURRENT);
    memcpy(counts, t.counts, sizeof counts);
    EXPECT_REFUSED(recover_from(id, 4), "needs no recovery");
    EXPECT_REFUSED(recover_from(77, 4), "no such partition");
    set_running(4, false);
    EXPECT_REFUSED(recover_from(id, 4), "does not answer; start a node that has its data");
    EXPECT_REFUSED(recover_from(id, 2), "has no replica");
    EXPECT_REFUSED(recover_from(id, PARTITION_BEST), "no node that answers has any");
    set_running(5, true);
    EXPECT(recover_from(id, 0) == 0);
    memset(t.counts, 0, sizeof t.counts);
    (void)settle(5);
    EXPECT(logged_count("recovered without data") == 1 && holds(5) == 1 && holds(4) == 0);

    /* The old directory is kept while its successor is silent, and then quarantined. */
    await_verdicts();
    set_running(5, false);
    set_running(4, true);
    sleep_ms(20000);
    EXPECT(logged_count("have the data\" node=4 count=1") == 1 &&
           exists(4, path_of(id, since, "")));
    struct replica_report closed = replica_report_of(id, 4, REPLICA_REPORT_UNLISTED);
    EXPECT(closed.since == since && closed.lineage == open.lineage);
    EXPECT(closed.last_index >= open.last_index && closed.last_term >= open.last_term);

    /* To a node whose map still lists it, it is merely closed. */
    const struct partition_holder successor = owner_of(0)->holders[0];
    owner_of(0)->holders[0] = (struct partition_holder){4, .since = since};
    EXPECT(replica_report_of(id, 4, REPLICA_REPORT_CLOSED).last_index == closed.last_index);
    owner_of(0)->holders[0] = successor;
    set_running(5, true);
    await_verdicts();
    EXPECT(logged_count("replica quarantined") == 1 && !exists(4, path_of(id, since, "")));
    struct replica_report kept = replica_report_of(id, 4, REPLICA_REPORT_QUARANTINED);
    EXPECT(kept.last_index == closed.last_index && kept.last_term == closed.last_term);
    EXPECT(kept.lineage != replica_report_of(id, 5, REPLICA_REPORT_CURRENT).lineage &&
           kept.lag_entries == -1);

    set_running(4, false);
    set_running(4, true);
    set_running(5, false);
    EXPECT_REFUSED(recover_from(id, 5), "node 4 has the best replica (quarantined");
    EXPECT(recover_from(id, PARTITION_BEST) == 0);
    memcpy(t.counts, counts, sizeof counts);
    (void)settle(5);
    EXPECT(holds(4) == 1 && count_replicas(REPLICA_REPORT_QUARANTINED) == 0);
    EXPECT(!exists(4, path_of(id, since, ".quarantined")) && logged_count("level=error") == 0);
}

/* The leader is lost while one follower is cut off, and has missed the last writes. */
PARTITION_SCENARIO(recover_from_the_best, {3, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint32_t id = move_to_data_nodes(NODE_COUNT);
    uint32_t leader = t.all[0].nodes[0], good = t.all[0].nodes[1], stale = t.all[0].nodes[2];
    uint32_t stale_since = since_of(stale);
    char why[SKEIN_WHY_BYTES_MAX];
    EXPECT(can_stop(stale));
    (void)read_counter(0); /* so that node 1 knows the leader */
    cut(leader, stale);
    cut(good, stale);
    for (int i = 0; i < 4; i++)
        increment_all();
    sleep_ms(3000);
    struct replica_report best = replica_report_of(id, leader, REPLICA_REPORT_CURRENT);
    struct replica_report behind = replica_report_of(id, stale, REPLICA_REPORT_LEADERLESS);
    EXPECT(best.lag_entries == 0 && best.member_count == 3 &&
           best.applied_index == best.commit_index);
    EXPECT(behind.lag_entries >= 4 * (int64_t)SIM_COUNTER_COUNT &&
           behind.applied_index + (uint64_t)behind.lag_entries == best.commit_index);
    snprintf(why, sizeof why, "the replica on node %u is leaderless", stale);
    EXPECT(!can_stop(good) && strstr(t.why, why));
    EXPECT(can_stop(stale));
    set_running(leader, false);
    sleep_ms(2000);
    snprintf(why, sizeof why, "not lost; node %u has the best replica (leaderless", good);
    EXPECT_REFUSED(recover_from(id, 0), why);
    EXPECT(recover_from(id, PARTITION_BEST) == 0);
    heal();
    increment_all();
    EXPECT(logged_count("recovered") >= 1 && logged_count("recovered without data") == 0);
    set_running(leader, true);
    (void)settle(NODE_COUNT);
    while (count_replicas(REPLICA_REPORT_QUARANTINED) != 2 ||
           count_replicas(REPLICA_REPORT_CURRENT) != 3)
        sleep_ms(100);
    EXPECT(exists(stale, path_of(id, stale_since, ".quarantined/identity")));
}

PARTITION_SCENARIO(sweep_leftovers, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint32_t id = move_to_data_nodes(5), holder = t.all[0].nodes[0], other = 9 - holder;
    uint32_t since = since_of(holder);
    set_running(holder, false);
    put_path(holder, NULL, path_of(70, 2, ".copy"), false);
    put_path(holder, NULL, path_of(71, 2, ".gone"), true);
    put_path(holder, NULL, path_of(71, 2, ".gone/identity"), false);
    put_path(holder, NULL, path_of(72, 2, ""), true); /* it never had data */
    put_path(holder, NULL, path_of(73, 2, ""), true); /* it may have */
    put_path(holder, NULL, path_of(73, 2, "/wal"), true);
    put_path(holder, NULL, path_of(74, 9999, ""), true); /* a newer map may list it */
    put_path(holder, NULL, path_of(75, 2, ".mine"), true);
    set_running(holder, true);
    EXPECT(!exists(holder, path_of(70, 2, ".copy")) && !exists(holder, path_of(71, 2, ".gone")));
    EXPECT(!exists(holder, path_of(72, 2, "")) && !exists(holder, path_of(72, 2, ".gone")));
    EXPECT(!exists(holder, path_of(72, 2, ".quarantined")));
    EXPECT(exists(holder, path_of(73, 2, ".quarantined/wal")));
    EXPECT(exists(holder, path_of(74, 9999, "")) && exists(holder, path_of(75, 2, ".mine")));
    EXPECT(logged_count("the map has no such partition") == 1);
    increment_all();

    /* A saved map and a record of the owner that cannot be read are replaced. */
    set_running(holder, false);
    put_path(holder, NULL, "data/blank", false);
    put_path(holder, "data/blank", "data/partitions/map", false);
    put_path(holder, NULL, "data/blank", false);
    put_path(holder, "data/blank", "data/partitions/owner", false);
    set_running(holder, true);
    increment_all();
    EXPECT(logged_count("ignoring the saved partition map") == 1);
    sleep_ms(1500);

    /* The only replica is never quarantined for its corruption. */
    set_running(holder, false);
    put_path(holder, path_of(id, since, "/identity"), "data/identity.saved", false);
    restart_failing(holder, -SKEIN_ECORRUPT, "no other node has it");
    put_path(holder, "data/identity.saved", path_of(id, since, "/identity"), false);
    set_running(holder, true);
    increment_all();

    /* Without the root, a node serves by its saved map after three seconds. */
    set_running(other, false);
    set_running(2, false);
    set_running(3, false);
    increment_all();
    set_running(holder, false);
    set_running(holder, true);
    sleep_ms(2500);
    EXPECT(!is_ready(holder) && strstr(t.why, "waits for the partition map"));
    EXPECT(logged_count("using the saved partition map") == 0);
    sleep_ms(2000);
    EXPECT(logged_count("using the saved partition map") == 1);
    increment_all();
}

/* A replica that others can replace is quarantined once. A second time points to the disk. */
PARTITION_SCENARIO(quarantine_once, {0}, SKEIN_PARTITION_RANGES)
{
    (void)settle(ROOT_COUNT);
    uint32_t id = t.all[0].id, since = since_of(2);
    for (int turn = 0; turn < 2; turn++) {
        while (!can_stop(3))
            sleep_ms(50);
        set_running(2, false);
        t.nodes[2].damage = DAMAGE_CORRUPT;
        if (turn == 0)
            set_running(2, true);
        increment_all();
    }
    EXPECT(logged_count("corrupt replica quarantined") == 1);
    EXPECT(exists(2, path_of(id, since, ".damaged")));
    restart_failing(2, -SKEIN_ECORRUPT, "it was corrupt before");
    increment_all();
}

/* The map lists other voters, but that is no proof that they have the data. */
PARTITION_SCENARIO(quarantine_needs_a_majority, {0}, SKEIN_PARTITION_RANGES)
{
    (void)settle(ROOT_COUNT);
    uint32_t id = t.all[0].id, since = since_of(2);
    set_running(2, false);
    set_running(3, false);
    t.nodes[2].damage = DAMAGE_CORRUPT;
    set_running(2, true);
    sleep_ms(10000);
    EXPECT(logged_count("is kept until a majority") == 1 && logged_count("quarantined") == 0);
    set_running(2, false);
    set_running(2, true);
    set_running(3, true);
    while (!can_stop(3))
        sleep_ms(50);
    EXPECT(exists(2, path_of(id, since, ".damaged")));
    increment_all();
}

/* The only voter is to move to a node that is down, and that node is then drained. */
PARTITION_SCENARIO(call_a_move_off, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint32_t id = move_to_data_nodes(5), holder = t.all[0].nodes[0], target = 9 - holder;
    uint32_t since = since_of(holder);
    set_running(target, false);
    EXPECT(skein_partitions_move(t.node, id, holder, target, soon(), t.why) == 0);
    sleep_ms(1000);
    increment_all();
    drain(target);
    (void)settle(5);
    EXPECT(holds(target) == 0 && since_of(holder) == since && t.all[0].node_count == 1);
}

/* ---- reports that a recovery cannot go by ---- */

/* A node that is stopping does not report its replicas. */
static void
set_stopping(uint32_t number, bool is_stopping)
{
    struct partition_shard *shard = partitions_of(number)->shards[0];
    shard->stopping = shard->serving.cancelled = is_stopping;
}

PARTITION_SCENARIO(doubt_reports, {2, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint32_t id = move_to_data_nodes(5);
    set_stopping(4, true);
    set_running(5, false);
    sleep_ms(2000);
    EXPECT(replica_report_of(id, 4, REPLICA_REPORT_UNKNOWN).last_index == 0);
    EXPECT_REFUSED(recover_from(id, PARTITION_BEST), "no node that answers has any of its data");
    set_stopping(4, false);

    /* The map of a root that was recovered may list an earlier stay of the node. */
    partition_holder(owner_of(0), 4)->since--;
    EXPECT(replica_report_of(id, 4, REPLICA_REPORT_UNLISTED).has_other_map);
    EXPECT(!replica_report_of(id, 4, REPLICA_REPORT_EMPTY).has_other_map);
    EXPECT_REFUSED(recover_from(id, PARTITION_BEST), "node 4 has not adopted the root's map");
    partition_holder(owner_of(0), 4)->since++;
    EXPECT(recover_from(id, PARTITION_BEST) == 0);
    increment_all();
}

/* One of two voters is no majority, and a stopping node does not prove its lineage. */
PARTITION_SCENARIO(keep_for_stopping_successors, {2, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint32_t id = move_to_data_nodes(5), since = since_of(5);
    set_running(6, true);
    (void)settle(6);
    set_stopping(4, true);
    EXPECT(skein_partitions_move(t.node, id, 5, 6, soon(), t.why) == 0);
    (void)settle(6);
    sleep_ms(3000);
    EXPECT(exists(5, path_of(id, since, "")));
    set_stopping(4, false);
    await_verdicts();
    sleep_ms(200);
    EXPECT(logged_count("replica removed") == 1 && logged_count("quarantined") == 0);
    EXPECT(!exists(5, path_of(id, since, "")) && !exists(5, path_of(id, since, ".gone")));
}

/* The same holds before a directory is quarantined. */
PARTITION_SCENARIO(keep_for_half_a_recovery, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint32_t id = move_to_data_nodes(4), since = since_of(4);
    set_running(4, false);
    set_running(5, true);
    set_running(6, true);
    EXPECT(recover_from(id, 0) == 0);
    memset(t.counts, 0, sizeof t.counts);
    t.policy.replica_count = 2;
    EXPECT(skein_partitions_set_policy(t.node, &t.policy, soon(), t.why) == 0);
    while (holds(5) + holds(6) < 2)
        (void)settle(6);
    (void)settle(6);
    set_stopping(6, true);
    set_running(4, true);
    sleep_ms(3000);
    EXPECT(exists(4, path_of(id, since, "")));
    set_stopping(6, false);
    await_verdicts();
    EXPECT(exists(4, path_of(id, since, ".quarantined")));
}

static void
forge_reports(void *arg)
{
    struct partition_shard *shard = partition_api_shard(t.node);
    uint8_t body[REPLY_HEAD_BYTES + 1] = {0};
    sleep_ms(100);
    for (uint64_t age = 0; age < 10; age++) {
        wire_store(body, shard->calls.last_id - age, 8);
        struct bytes reply = bytes_copy(body, sizeof body);
        call_on_reply(shard, &(struct peer_head){MESH_REPLY, 4}, reply);
        bytes_unref(&reply);
    }
}

/* A malformed report does not pass for that of a node without replicas. */
PARTITION_SCENARIO(doubt_a_malformed_report, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    struct skein_scope scope;
    (void)move_away(4);
    cut(1, 4);
    skein_scope_init(&scope);
    EXPECT(skein_spawn(&scope, "forger", forge_reports, NULL, SKEIN_STACK_LARGE) == 0);
    EXPECT(count_replicas(REPLICA_REPORT_UNKNOWN) == 1);
    skein_scope_join(&scope);
}

/* ---- maps that a node must not follow ---- */

static struct partition_map *offered;

static void
install_offered(struct skein_partitions *node)
{
    struct partition_shard *shard = partition_api_shard(node);
    struct wire_writer out = {0};
    uint32_t epoch = shard->map->epoch;
    partition_map_encode(&out, offered);
    partition_install(shard, bytes_borrow(out.data, out.count));
    wire_writer_deinit(&out);
    t.result = shard->map->epoch == epoch && shard->map->id == partition_api_shard(t.node)->map->id;
}

static void
expect_refusal_of_map(const char *text)
{
    t.nodes[4].may_fail = true;
    EXPECT(run_on(4, install_offered));
    await_failure(4, -SKEIN_EIDENTITY, text);
    set_running(4, true);
    increment_all();
}

PARTITION_SCENARIO(keep_replicas_from_wrong_maps, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    struct wire_writer old = {0};
    uint32_t id = move_to_data_nodes(4);
    partition_map_encode(&old, partition_api_shard(t.node)->map);
    offered = partition_map_decode(bytes_borrow(old.data, old.count));
    wire_writer_deinit(&old);
    EXPECT(skein_partitions_split(t.node, id, "\4", 1, soon(), t.why) == 0);
    (void)settle(4);
    sleep_ms(500);
    offered->epoch += 100;
    expect_refusal_of_map("lacks a split or move that this node has seen");
    offered->id ^= 1;
    expect_refusal_of_map("belongs to another cluster");
    partition_map_unref(offered);
}

/* ---- the directory of a data node, before it starts ---- */

static int
fail_at_owner(void *owner, const struct backend_op *op)
{
    return op->kind == BACKEND_OPEN && strstr(op->path, "spare/partitions/owner") ? -EIO : 0;
}

static int
hide_parent(void *owner, const struct backend_op *op)
{
    return op->path && strcmp(op->path, "spare/..") == 0 ? -EACCES : 0;
}

PARTITION_SCENARIO(check_a_directory, {0}, SKEIN_PARTITION_RANGES)
{
    struct replica_options options = {.cluster_name = "simulated", .node = 9, .data_dir = "spare"};
    const struct partition_owner wanted = partition_owner_of(&options, false);
    struct partition_owner found;
    struct partition_map *map = NULL;
    (void)settle(ROOT_COUNT);

    /* It is claimed and locked, also in a folder that may not be read. */
    sim_disk_faults(disk_of(1))->intercept = fail_at_owner;
    EXPECT_ERROR(partition_lock_directory(&options, t.why), -EIO, "cannot write to");
    EXPECT(skein_file_remove_tree("spare/partitions") == 0);
    sim_disk_faults(disk_of(1))->intercept = hide_parent;
    int lock = partition_lock_directory(&options, t.why);
    sim_disk_faults(disk_of(1))->intercept = NULL;
    EXPECT(lock >= 0);
    EXPECT_ERROR(partition_lock_directory(&options, t.why), -SKEIN_EBUSY, "cannot be locked");
    skein_close(lock);

    /* Only the cluster can confirm whose an existing folder without a record is. */
    EXPECT(skein_file_unlink("spare/partitions/owner", 0) == 0);
    EXPECT((lock = partition_lock_directory(&options, t.why)) >= 0);
    skein_close(lock);
    EXPECT(!exists(1, "spare/partitions/owner"));
    EXPECT(partition_owner_write("spare", &wanted) == 0);
    EXPECT(partition_owner_check("spare", &wanted, t.why) == 0);
    sim_disk_faults(disk_of(1))->intercept = fail_at_owner;
    EXPECT_ERROR(partition_owner_check("spare", &wanted, t.why), -EIO, "spare/partitions/owner");
    sim_disk_faults(disk_of(1))->intercept = NULL;

    /* A replica that was copied in from another node is named. */
    EXPECT(skein_file_mkdir("spare/partitions/5-2", 0700) == 0);
    copy_file(path_of(owner_of(0)->id, since_of(1), "/identity"), "spare/partitions/5-2/identity");
    EXPECT_ERROR(partition_owner_check("spare", &wanted, t.why), -SKEIN_EIDENTITY,
                 "spare/partitions/5-2: belongs to node 1, and this is node 9");

    /* So is a file that has a right checksum and makes no sense. */
    EXPECT(smallfile_write("spare/partitions", "owner", "SKEINOWN", 1, "\7\1", 3) == 0);
    EXPECT_ERROR(partition_owner_read("spare", &found, t.why), -SKEIN_ECORRUPT,
                 "spare/partitions/owner is malformed");
    EXPECT(found.node == 1 && found.kind == PARTITION_OWNER_UNKNOWN);
    /* Without the record, the saved map tells what kind of node has made the replicas. */
    sleep_ms(1500);
    copy_file("data/partitions/map", "spare/partitions/map");
    EXPECT_ERROR(partition_owner_check("spare", &wanted, t.why), -SKEIN_EIDENTITY,
                 "is the directory of a member; leave out --data-node");
    EXPECT(smallfile_write("spare/partitions", "map", "SKEINMAP", 1, "\1", 1) == 0);
    EXPECT_ERROR(partition_saved_map("spare", &map, t.why), -SKEIN_ECORRUPT,
                 "spare/partitions/map is malformed");
}

/* ---- a full disk ---- */

/* It lets nothing new be made in the directory of any replica. */
static int
fail_in_replicas(void *code, const struct backend_op *op)
{
    const char *name = op->path ? strstr(op->path, "data/partitions/") : NULL;
    bool creates =
        op->kind == BACKEND_MKDIR || (op->kind == BACKEND_OPEN && op->flags & SKEIN_FILE_CREATE);
    return name && creates && name[16] >= '0' && name[16] <= '9' ? *(int *)code : 0;
}

static void
fail_replicas_with(uint32_t number, int error)
{
    static int code;
    code = error;
    sim_disk_faults(disk_of(number))->intercept = fail_in_replicas;
    sim_disk_faults(disk_of(number))->owner = &code;
}

/* A node without room stays up. It takes a replica once it has room, and can give one away. */
PARTITION_SCENARIO(move_with_a_full_disk, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint32_t id = move_to_data_nodes(5), holder = t.all[0].nodes[0], target = 9 - holder;
    uint32_t since = since_of(holder);
    fail_replicas_with(target, -ENOSPC);
    EXPECT(skein_partitions_move(t.node, id, holder, target, soon(), t.why) == 0);
    sleep_ms(5000);
    increment_all();
    EXPECT(logged_count("a replica waits for disk space") == 1 && leader_of(id) == holder);
    EXPECT(is_ready(target)); /* a replica that is only arriving does not count */
    sim_disk_faults(disk_of(target))->intercept = NULL;
    fail_replicas_with(holder, -ENOSPC);
    (void)settle(5);
    EXPECT(leader_of(id) == target);
    for (uint64_t begun_ns = skein_now_ns(); exists(holder, path_of(id, since, "")); sleep_ms(50))
        EXPECT(ms_since(begun_ns) < 10000);
    EXPECT(!exists(holder, path_of(id, since, ".quarantined")));
    increment_all();
}

/* A replica that has left and cannot take its log with it waits until others have its data. */
PARTITION_SCENARIO(leave_a_full_disk, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint32_t id = move_to_data_nodes(5), holder = t.all[0].nodes[0], target = 9 - holder;
    fail_replicas_with(holder, -ENOSPC);
    EXPECT(skein_partitions_move(t.node, id, holder, target, soon(), t.why) == 0);
    for (; !replica_on(target, id); sleep_ms(1))
        continue;
    set_stopping(target, true);
    (void)settle(5);
    sleep_ms(3000);
    EXPECT(logged_count("a replica waits for disk space") == 1 &&
           part_replica_find(shard_of(holder), id));

    /* Any other error of the disk ends the node. */
    t.nodes[holder].may_fail = true;
    fail_replicas_with(holder, -EIO);
    await_failure(holder, -EIO, "data/partitions/");
    set_stopping(target, false);
}
