/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: the driver's decisions are right at their limits, and a replica that stops or loses a peer
 * at an awkward moment keeps nothing that it should have dropped.
 */
#include "tests/scenario/fixture/replicas.h"

#include "disk/wal/wal_int.h"
#include "peer/table/entry.h"
#include "raft/inspect.h"
#include "replica/control.h"
#include "replica/options.h"
#include "replica/recovery/quorum_rescue.h"
#include "replica/replica.h"
#include "replica/snapshot/backup.h"
#include "replica/wire/entry.h"
#include "skein/replica.h"

#define UNKNOWN INT64_MIN

/* Node 1 of a group that does not run. A letter for each node: v voter, l learner, w witness. */
static struct replica *
fake_group(const char *members)
{
    static struct replica replica;
    static struct host host;
    static struct driver driver;
    memset(&replica, 0, sizeof replica);
    memset(&host, 0, sizeof host);
    replica.host = &host;
    host.driver = &driver;
    host.raft_id = bootstrap_raft_id(1, 1);
    for (uint32_t i = 0; members[i]; i++, replica.config.count++) {
        replica.config.ids[i] = bootstrap_raft_id(i + 1, 1);
        replica.config.roles[i] =
            members[i] == 'l' ? RAFT_LEARNER : RAFT_VOTER | (members[i] == 'w' ? RAFT_WITNESS : 0);
        if (i > 0 && members[i] != 'l')
            host.peers[host.peer_count++].node = i + 1;
    }
    return &replica;
}

#define FULL_GROUP "vvvlllllllllllllllllllllllllllll"

/* A leader stamps at most two seconds more than a majority of the voters' clocks shows. */
REPLICA_SCENARIO(trusted_clocks, 1)
{
    static const struct {
        const char *members;
        int64_t peers_ms[4], stamp_ms; /* from this node's clock */
    } rows[] = {{"vvv", {0, -10000}, 0},
                {"vvv", {-10000, -20000}, -8000},
                {"vvv", {-20000, -10000}, -8000},
                {"vvv", {UNKNOWN, -10000}, -8000},
                {"vvvvv", {-30000, -10000, -20000, 5000}, -8000},
                {"vvvv", {-20000, -10000, 0}, -8000},
                {"vvvv", {0, UNKNOWN, UNKNOWN}, UNKNOWN},
                {"vlv", {-10000}, -8000},
                {FULL_GROUP, {9000, 9000}, 0}};
    const uint64_t wall_ms = skein_wall_ns() / MS_NS;
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        struct replica *replica = fake_group(rows[i].members);
        const uint64_t stamp_ms = rows[i].stamp_ms == UNKNOWN ? 0 : wall_ms + rows[i].stamp_ms;
        struct host *host = replica->host;
        replica->clock.time_ms = 1;
        host->nodes = peer_table_open(1, "", 0, NULL, false);
        for (uint32_t p = 0; p < replica->host->peer_count; p++)
            if (rows[i].peers_ms[p] != UNKNOWN)
                peer_table_on_remarks(
                    host->nodes, host->peers[p].node,
                    (struct peer_remarks){trusted_offset_ms(wall_ms + rows[i].peers_ms[p])});
        EXPECT_IN(trusted_time_ms(replica), stamp_ms, stamp_ms + 2);
        EXPECT(members_find(replica, 99) == -1);
        peer_table_close(host->nodes);
    }
    /* A new log has no stamp to go on from while too few have reported. */
    EXPECT_IN(trusted_time_ms(fake_group("vvv")), wall_ms, wall_ms + 2);
    /* A peer that reports no time, or an absurd one, limits nothing. */
    EXPECT(trusted_offset_ms(0) > (int64_t)wall_ms);
    EXPECT(trusted_offset_ms(UINT64_MAX) == trusted_offset_ms(0));
}

/* ---- entries and replies ---- */

static bool
nothing_passes(uint32_t from, uint32_t to, struct bytes message)
{
    return false;
}

/* It follows several heartbeats in one frame. */
static const struct raft_entry *
inject_entry(struct test_cluster *cluster, uint32_t leader, struct replica *follower,
             struct raft_entry entry, bool is_committed)
{
    const struct raft_figures log = raft_figures(follower->raft);
    const uint64_t term = raft_term(follower->raft);
    struct raft_message message = {RAFT_HEARTBEAT, raft_leader(follower->raft),
                                   follower->host->raft_id, term};
    struct wire_writer out = {0};
    envelope_begin_raft(&out, follower->host->identity.map.cluster);
    for (int i = 0; i < 4; i++)
        envelope_add_raft(&out, 0, &message);
    entry.term = message.log_term = term;
    entry.index = (message.index = log.last_index) + 1;
    message.type = RAFT_APPEND;
    message.commit = is_committed ? entry.index : 0;
    message.entries = &entry;
    message.entry_count = 1;
    envelope_add_raft(&out, 0, &message);
    fixture_inject(cluster, leader, follower->host->options.node, &out);
    sleep_ms(5);
    return raft_entry_at(follower->raft, entry.index);
}

REPLICA_SCENARIO(entries_of_a_follower, 3)
{
    const uint32_t leader = fixture_start_all(cluster), node = leader % 3 + 1;
    const uint64_t time_ms = skein_wall_ns() / MS_NS + 5000;
    struct replica *follower = fixture_replica(cluster, node);
    struct entry_writer writer;
    fixture.passes = nothing_passes;
    entry_begin(&writer, ENTRY_HEADER_BYTES + ENTRY_COMMAND_HEADER_BYTES + 4, time_ms, 1);
    entry_add(&writer, bytes_borrow("\1\0\0", 4), false);
    struct raft_entry entry = {.data = entry_end(&writer)};
    /* Its stamp counts before it is committed, and it does not keep the whole frame alive. */
    const struct raft_entry *kept = inject_entry(cluster, leader, follower, entry, false);
    EXPECT(follower->clock.time_ms == time_ms && kept->data.data == kept->data.buf->data);
    /* It is no change of members that this version can read. */
    entry.type = RAFT_ENTRY_CONFIG_V2;
    entry.data.count = 2;
    (void)inject_entry(cluster, leader, follower, entry, true);
    EXPECT(replica_failure(follower, fixture_why) == -SKEIN_EFORMAT);
    EXPECT_HAS(fixture_why, "of a kind that this version does not know");
    bytes_unref(&entry.data);
}

/* Log time survives a restart with a clock that is behind, with or without a checkpoint. */
REPLICA_SCENARIO(time_after_a_restart, 1)
{
    for (uint32_t id = 0; id < 2; id++) {
        test_write_ids(cluster, fixture_start_all(cluster), id, id + 1);
        const struct replica_status before = test_status(cluster, 1);
        if (id == 1)
            fixture_checkpoint(cluster, 1);
        test_stop(cluster, 1);
        fixture_host()->wall_offset_ns -= (int64_t)(100 * SECOND_NS);
        struct replica *replica = fixture_replica(cluster, fixture_start_all(cluster));
        EXPECT(replica_log_time_ms(replica) == before.log_time_ms);
        EXPECT(replica->checkpoint.file_index == replica->checkpoint.index);
        EXPECT_IN(replica_now_ms(replica) - before.log_time_ms, 1400, 2500);
        EXPECT(before.node == 1 && before.leader_node == 1);
        EXPECT(!memcmp(before.cluster_id, replica->host->identity.map.cluster, 16));
    }
}

/* ---- awkward moments ---- */

static void
write_and_ignore(void *replica)
{
    (void)fixture_write(replica, 1, 4);
}

static struct skein_scope writers;

/* The first write is on a slow disk, and the second waits for room in the log's queue. */
static struct replica *
start_with_full_queue(struct test_cluster *cluster)
{
    struct replica *replica = fixture_replica(cluster, fixture_start_all(cluster));
    replica->host->wal->options.queue_bytes_max = 1;
    fixture_delay(BACKEND_WRITE, ".wal", 300);
    skein_scope_init(&writers);
    for (uint32_t i = 0; i < 2; i++, sleep_ms(25))
        EXPECT(skein_spawn(&writers, "write", write_and_ignore, replica, SKEIN_STACK_SMALL) == 0);
    EXPECT(replica->writes.held);
    fixture_delay(BACKEND_WRITE, "", 0);
    return replica;
}

static void
fail_soon(void *arg)
{
    struct replica *replica = arg;
    sleep_ms(10);
    EXPECT(fixture_write(replica, 2, 4) == -SKEIN_ECLOSED);
    host_fail(replica->host, -EIO, "a test");
}

/* The second stop waits for the writes, takes no new one, and ends when the replica fails. */
REPLICA_SCENARIO(stop_with_a_full_queue, 1)
{
    start_with_full_queue(cluster);
    test_cut(cluster, 1);
    skein_scope_join(&writers);
    struct replica *replica = start_with_full_queue(cluster);
    uint64_t begun_ms = clock_ms();
    EXPECT(skein_spawn(&writers, "fail", fail_soon, replica, SKEIN_STACK_SMALL) == 0);
    test_stop(cluster, 1);
    skein_scope_join(&writers);
    EXPECT_IN(clock_ms() - begun_ms, 10, 300);
}

static bool
is_loading(struct test_cluster *cluster, uint64_t node)
{
    return fixture_replica(cluster, (uint32_t)node)->load != NULL;
}

/* Entries that are committed while a snapshot is loaded are applied after it, or freed by a stop.
 */
REPLICA_SCENARIO(entries_during_a_load, 3)
{
    const uint32_t leader = fixture_start_all(cluster), node = leader % 3 + 1;
    for (uint32_t id = 0; id < 20; id += 10) {
        test_stop(cluster, node);
        test_write_ids(cluster, leader, id, id + 5);
        fixture_checkpoint(cluster, leader);
        control_compact(fixture_replica(cluster, leader));
        fixture_start(cluster, node);
        cluster->load_held = true;
        fixture_await(cluster, is_loading, node);
        test_write_ids(cluster, leader, id + 5, id + 10);
        sleep_ms(5 * FIXTURE_TICK_MS + 3);
        struct replica *replica = fixture_replica(cluster, node);
        EXPECT(replica->checkpoint.file_index == replica->checkpoint.index);
        EXPECT(replica->checkpoint.index == fixture_replica(cluster, leader)->checkpoint.index);
        if (id > 0)
            break;
        cluster->load_held = false;
        skein_wake_all(&cluster->load_wake);
        EXPECT_IN(fixture_await(cluster, fixture_has_caught_up, node), 0, 4);
        EXPECT(test_status(cluster, node).snapshots_installed == 1);
        EXPECT_IN(replica->checkpoint.file_bytes, sizeof(struct test_machine), 600000);
    }
}

/* The interval between checkpoints begins with the process, however long the machine has run. */
REPLICA_SCENARIO(first_interval, 1)
{
    cluster->checkpoint_interval_ns = 5 * SECOND_NS;
    sleep_ms(10000);
    test_write_ids(cluster, fixture_start_all(cluster), 0, 1);
    sleep_ms(3000);
    EXPECT(test_status(cluster, 1).checkpoints_taken == 0);
    sleep_ms(1000);
    EXPECT(test_status(cluster, 1).checkpoints_taken == 1);
}

/* Recovery of a lost quorum does not skip entries that are gone with their segment. */
REPLICA_SCENARIO(rescue_with_a_gap, 1)
{
    const struct rescue_options options = {"/test/1", cluster->machine_ops, cluster};
    struct rescue_report report;
    test_write_ids(cluster, fixture_start_all(cluster), 0, 40);
    test_stop(cluster, 1);
    test_remove("/test/1/wal/00000001.wal");
    EXPECT(rescue_run(&options, &report, fixture_why) == -SKEIN_ECORRUPT);
    EXPECT_HAS(fixture_why, "but the checkpoint ends at 0: a checkpoint file is missing");
    rescue_report_deinit(&report);
    EXPECT(!report.groups);
}

/* ---- starts ---- */

/* A start that succeeds leaves no message, and keeps none of the caller's strings. */
REPLICA_SCENARIO(joining_node, 1)
{
    uint64_t context = 0;
    for (uint32_t life = 0; life < 2; life++) {
        struct replica_options options = fixture_options(cluster, 1);
        options.join = true;
        EXPECT(fixture_open(cluster, &options) == 0 && fixture_why[0] == '\0');
        const struct replica *replica = fixture_replica(cluster, 1);
        const struct replica_options *kept = &replica->host->options;
        EXPECT(!kept->peers && !kept->cluster_name && kept->data_dir != options.data_dir);
        EXPECT(kept->group_count == 1 && replica->edition.log == REPLICA_EDITION_FIRST.log);
        /* An answer to a read of the previous process must not fit a new read. */
        EXPECT(replica->reads.next_context != context);
        context = replica->reads.next_context;
        /* It founds no cluster, even if its list names nobody else. */
        sleep_ms(2000);
        EXPECT(replica->host->identity.state == BOOTSTRAP_UNINITIALIZED);
        test_stop(cluster, 1);
    }
}

/* The process has died after a snapshot was installed, and before the log was cut. That log ends
 * with @stale_count entries that were never committed. */
static void
start_with_newer_checkpoint(struct test_cluster *cluster, uint32_t stale_count)
{
    char path[512];
    const struct raft_snapshot snapshot = {5, 2};
    EXPECT(recover_continues(&(struct wal_group_recovery){.start_index = 5, .start_term = 2},
                             &snapshot));
    EXPECT(!recover_continues(&(struct wal_group_recovery){.start_index = 4, .start_term = 2},
                              &snapshot));
    fixture_start_led_by(cluster, 1);
    fixture_mute(1);
    for (uint64_t index, term; stale_count > 0; stale_count--)
        EXPECT(raft_propose(fixture_replica(cluster, 1)->raft, (struct bytes){0}, &index, &term) ==
               0);
    sleep_ms(2 * FIXTURE_TICK_MS);
    test_cut(cluster, 1);
    fixture_mute(0);
    test_write_ids(cluster, test_leader(cluster), 0, 3);
    test_stop_all(cluster);
    fixture_start(cluster, 2);
    fixture_start(cluster, 3);
    const uint32_t leader = test_leader(cluster);
    test_write_ids(cluster, leader, 3, 6);
    fixture_checkpoint(cluster, leader);
    const struct raft_status newest = test_status(cluster, leader).raft;
    checkpoint_path("/test/1", newest.applied, path, sizeof path);
    test_copy(fixture_checkpoint_path(cluster, leader), path);
    test_stop_all(cluster);
    fixture_start(cluster, 1);
    const struct raft_status found = test_status(cluster, 1).raft;
    EXPECT(found.hard_state.term == newest.hard_state.term && !found.hard_state.vote);
    EXPECT(found.hard_state.commit == newest.applied && found.last_index == newest.applied);
}

REPLICA_SCENARIO(checkpoint_beyond_the_log, 3)
{
    start_with_newer_checkpoint(cluster, 0);
}

REPLICA_SCENARIO(checkpoint_against_the_log, 3)
{
    start_with_newer_checkpoint(cluster, 30);
}

/* The members that were added since the cluster was founded count, for a tool and for a start. */
REPLICA_SCENARIO(grown_cluster, 3)
{
    const struct rescue_options options = {"/test/1", cluster->machine_ops, cluster};
    struct rescue_report report;
    cluster->founder_count = 1;
    cluster->group_count = 2;
    fixture_start_all(cluster);
    test_change(cluster, REPLICA_ADD, TEST_NODES(2, 3));
    sleep_ms(1500);
    test_stop(cluster, 1);
    EXPECT(rescue_run(&options, &report, fixture_why) == 0 && report.config.count == 3);
    rescue_report_deinit(&report);
    fixture_start_all(cluster);
    fixture_checkpoint(cluster, 1);
    test_stop(cluster, 1);
    fixture_start(cluster, 1);
    EXPECT(fixture_replica(cluster, 1)->roster.count == 3);
    test_stop(cluster, 1);
    test_remove("/test/1/wal");
    EXPECT(fixture_try_start(cluster, 1) < 0 && strstr(fixture_why, "all members in --peers"));
    cluster->founder_count = 3;
    fixture_start(cluster, 1);
    const struct identity *identity = &fixture_replica(cluster, 1)->host->identity;
    EXPECT(identity->rejoined && identity->group_count == 2);

    /* A recovered cluster does not inherit the old one's addresses. */
    test_stop_all(cluster);
    const struct rescue_options confirmed = {"/test/2", cluster->machine_ops, cluster, true};
    EXPECT(rescue_run(&confirmed, &report, fixture_why) == 0);
    rescue_report_deinit(&report);
    fixture_start(cluster, 2);
    EXPECT(fixture_replica(cluster, 2)->roster.count == 0);
}

/* ---- options ---- */

static int
parse(struct skein_replica_options *options, const char *name, const char *text)
{
    struct skein_option rows[SKEIN_REPLICA_OPTION_ROWS_MAX];
    const struct skein_option *row = rows, *end = rows + skein_replica_option_rows(rows, 0);
    while (strcmp(row->name, name) != 0)
        EXPECT(++row < end);
    return row->parse(row, text, (char *)options + row->field_offset, fixture_why);
}

REPLICA_SCENARIO(public_options, 1)
{
    struct skein_replica_options options = {0};
    EXPECT(parse(&options, "peers", "1=127.0.0.1:7001") == 0 && options.peers);
    EXPECT(parse(&options, "peer-listen", "127.0.0.1:7001") == 0 && options.peer_listen);
    EXPECT(parse(&options, "priority", "1") == 0 && options.election_rank == 3);
    EXPECT(parse(&options, "peer-transport", "tls") == 0);
    EXPECT(options.peer_transport == SKEIN_PEER_TLS);
    EXPECT(parse(&options, "peer-transport", "udp") == -SKEIN_EINVALID);
    EXPECT_HAS(fixture_why, "one of quic, tls");
    EXPECT(parse(&options, "segment-bytes", "1028K") == 0);
    EXPECT(parse(&options, "segment-bytes", "1026K") == -SKEIN_EINVALID);
    EXPECT_HAS(fixture_why, "a multiple of 4K");
}

static void
back_up_in_vain(void *replica)
{
    struct replica_backup_file file;
    EXPECT(replica_backup(replica, SKEIN_NEVER, &file) == -SKEIN_ECLOSED);
}

/* A backup does not go on waiting for the checkpoint of a replica that has failed. */
REPLICA_SCENARIO(failure_ends_a_backup, 1)
{
    struct replica *replica = fixture_replica(cluster, fixture_start_all(cluster));
    fixture_delay(BACKEND_RENAME, ".skc.tmp", 1000);
    skein_scope_init(&writers);
    EXPECT(skein_spawn(&writers, "backup", back_up_in_vain, replica, SKEIN_STACK_LARGE) == 0);
    sleep_ms(100);
    const uint64_t begun_ms = clock_ms();
    host_fail(replica->host, -EIO, "a test");
    skein_scope_join(&writers);
    EXPECT_IN(clock_ms() - begun_ms, 0, 1);
}

/* The identity of a node with one Raft group keeps the first format, which has no count. */
REPLICA_SCENARIO(identity_of_one_group, 1)
{
    struct identity identity;
    struct skein_stat stats[3];
    identity_draw(&identity, "test", 1);
    for (identity.group_count = 0; identity.group_count < 3; identity.group_count++) {
        EXPECT(identity_write("/test", &identity) == 0);
        EXPECT(skein_file_stat("/test/identity", &stats[identity.group_count]) == 0);
    }
    EXPECT(stats[1].size_bytes == stats[0].size_bytes);
    EXPECT(stats[2].size_bytes > stats[1].size_bytes);
}

static void
cut_checkpoint(void *cluster)
{
    sleep_ms(50);
    skein_close(skein_file_open(fixture_checkpoint_path(cluster, 1),
                                SKEIN_FILE_RDWR | SKEIN_FILE_TRUNC, 0));
}

/* A backup neither cuts a path that is too long, nor goes on reading a file that has shrunk. */
REPLICA_SCENARIO(odd_backups, 1)
{
    static char path[4096];
    struct replica *replica = fixture_replica(cluster, fixture_start_all(cluster));
    memset(path, '/', sizeof path);
    snprintf(path + sizeof path - sizeof "test/b.part" + 1, sizeof "test/b", "test/b");
    EXPECT(replica_backup_save(replica, path, SKEIN_NEVER, fixture_why) == -ENAMETOOLONG);
    fixture_checkpoint(cluster, 1);
    fixture_delay(BACKEND_READ, ".skc", 100);
    skein_scope_init(&writers);
    EXPECT(skein_spawn(&writers, "cut", cut_checkpoint, cluster, SKEIN_STACK_LARGE) == 0);
    EXPECT(replica_backup_save(replica, "/test/backup", skein_deadline_in(SECOND_NS),
                               fixture_why) == -SKEIN_EEOF);
    skein_scope_join(&writers);
}

static void
back_up(void *replica)
{
    struct replica_backup_file file;
    EXPECT(replica_backup(replica, SKEIN_NEVER, &file) == 0);
    replica_backup_close(replica, &file);
}

/* What a machine applies while a slow file is written must not gather in its memory. */
REPLICA_SCENARIO(persisted_during_a_file, 1)
{
    cluster->persists = true;
    cluster->checkpoint_entries = 10;
    struct replica *replica = fixture_replica(cluster, fixture_start_all(cluster));
    fixture_delay(BACKEND_WRITE, ".skc", 200);
    skein_scope_init(&writers);
    EXPECT(skein_spawn(&writers, "backup", back_up, replica, SKEIN_STACK_LARGE) == 0);
    sleep_ms(10);
    const uint64_t count = cluster->persist_count;
    test_write_ids(cluster, 1, 0, 10);
    sleep_ms(450);
    EXPECT(replica->checkpoint.file_index == 0 && cluster->persist_count == count + 1);
    skein_scope_join(&writers);
}

static void
heal_soon(void *arg)
{
    sleep_ms(5);
    fixture_break(BACKEND_READ, "", 0);
}

/* A recovery that could not read the number of Raft groups at first does not take it for one. */
REPLICA_SCENARIO(rescue_after_a_read_error, 1)
{
    const struct rescue_options options = {"/test/1", cluster->machine_ops, cluster};
    struct rescue_report report;
    cluster->group_count = 2;
    fixture_start_all(cluster);
    test_stop(cluster, 1);
    fixture_break(BACKEND_READ, "identity", -EIO);
    fixture_delay(BACKEND_OPEN, "LOCK", 10);
    skein_scope_init(&writers);
    EXPECT(skein_spawn(&writers, "heal", heal_soon, NULL, SKEIN_STACK_SMALL) == 0);
    EXPECT(rescue_run(&options, &report, fixture_why) == -EIO);
    EXPECT_HAS(fixture_why, "could not be read on the first attempt; try again");
    rescue_report_deinit(&report);
    skein_scope_join(&writers);
}
