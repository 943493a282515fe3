/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: the driver's decisions are right at their limits, and a replica that stops or loses a peer
 * at an awkward moment keeps nothing that it should have dropped.
 */
#include "sim/cases/cases.h"

#include "disk/wal/wal_int.h"
#include "raft/inspect.h"
#include "replica/control.h"
#include "replica/options.h"
#include "replica/recovery/quorum_rescue.h"
#include "replica/snapshot/backup.h"
#include "replica/wire/entry.h"
#include "skein/replica.h"

#define UNKNOWN INT64_MIN
#define INBOX_BYTES_MAX (128u << 20)

/* Node 1 of a group that does not run. A letter for each node: v voter, l learner, w witness. */
static struct replica *
fake_group(const char *members)
{
    static struct replica replica;
    static struct host host;
    memset(&replica, 0, sizeof replica);
    memset(&host, 0, sizeof host);
    replica.host = &host;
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
static void
trusted_clocks(struct test_cluster *cluster)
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
    const uint64_t wall_ms = skein_wall_ns() / SIM_MS;
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        struct replica *replica = fake_group(rows[i].members);
        const uint64_t stamp_ms = rows[i].stamp_ms == UNKNOWN ? 0 : wall_ms + rows[i].stamp_ms;
        replica->clock.time_ms = 1;
        for (uint32_t p = 0; p < replica->host->peer_count; p++)
            if (rows[i].peers_ms[p] != UNKNOWN)
                replica->host->peers[p].clock_offset_ms =
                    trusted_offset_ms(wall_ms + rows[i].peers_ms[p]);
        CASE_IN(trusted_time_ms(replica), stamp_ms, stamp_ms + 2);
        skein_assert(members_find(replica, 99) == -1);
    }
    /* A new log has no stamp to go on from while too few have reported. */
    CASE_IN(trusted_time_ms(fake_group("vvv")), wall_ms, wall_ms + 2);
    /* A peer that reports no time, or an absurd one, limits nothing. */
    skein_assert(trusted_offset_ms(0) > (int64_t)wall_ms);
    skein_assert(trusted_offset_ms(UINT64_MAX) == trusted_offset_ms(0));
}

static void
quorums_before_a_peer(struct test_cluster *cluster)
{
    static const struct {
        const char *members;
        uint64_t ranks[4]; /* of the peers; the question is about the first */
        bool has_quorum;
    } rows[] = {{"vvv", {2, 1}, true},     {"vvv", {1, 1}, false},
                {"vvw", {2, 1}, false},    {"vvvv", {2, 1, 3}, false},
                {"vvvv", {2, 1, 0}, true}, {"vvvvv", {2, 1, 3, 3}, false},
                {FULL_GROUP, {2, 1}, true}};
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++)
        skein_assert(replica_has_quorum_before(fake_group(rows[i].members), 2, rows[i].ranks) ==
                     rows[i].has_quorum);
}

/* ---- entries and replies ---- */

/* **Returns** the number of entries that two commands take. */
static uint64_t
submit_two(struct replica *replica, size_t first_bytes, size_t second_bytes)
{
    static const uint8_t zeros[ENTRY_BYTES_MAX];
    struct replica_call calls[] = {
        {replica, REPLICA_WRITE, .command = bytes_borrow(zeros, first_bytes)},
        {replica, REPLICA_WRITE, .command = bytes_borrow(zeros, second_bytes)}};
    uint64_t before = replica->applied_index;
    replica_submit_all(calls, 2, SKEIN_NEVER);
    for (size_t i = 0; i < 2; i++) {
        skein_assert(calls[i].status == 0);
        bytes_unref(&calls[i].reply);
    }
    return replica->applied_index - before;
}

static size_t reply_bytes;

static void
apply_with_long_reply(void *machine, const struct replica_command *command, struct wire_writer *out)
{
    memset(wire_put_space(out, reply_bytes), 0, reply_bytes);
}

static void
sizes(struct test_cluster *cluster)
{
    const size_t overhead = ENTRY_HEADER_BYTES + ENTRY_COMMAND_HEADER_BYTES;
    struct replica *replica = case_replica(cluster, case_start_all(cluster));
    for (size_t over = 0; over <= 1; over++) {
        skein_assert(submit_two(replica, (96 << 10) - overhead - 1 + over, 4) == 1 + over);
        skein_assert(submit_two(replica, 4, ENTRY_BYTES_MAX - overhead - 8 + over) == 1 + over);
    }
    /* The buffer for replies is kept, unless one has made it very large. */
    cluster->machine_ops->apply = apply_with_long_reply;
    reply_bytes = 1000;
    skein_assert(case_write(replica, 1, 4) == 0 && replica->host->reply.capacity >= reply_bytes);
    reply_bytes = ENVELOPE_FORWARD_BYTES_MAX + 1;
    skein_assert(case_write(replica, 1, 4) == 0 && replica->host->reply.capacity == 0);
}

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
    case_inject(cluster, leader, follower->host->options.node, &out);
    case_sleep(5);
    return raft_entry_at(follower->raft, entry.index);
}

static void
entries_of_a_follower(struct test_cluster *cluster)
{
    const uint32_t leader = case_start_all(cluster), node = leader % 3 + 1;
    const uint64_t time_ms = skein_wall_ns() / SIM_MS + 5000;
    struct replica *follower = case_replica(cluster, node);
    struct entry_writer writer;
    case_state.passes = nothing_passes;
    entry_begin(&writer, ENTRY_HEADER_BYTES + ENTRY_COMMAND_HEADER_BYTES + 4, time_ms, 1);
    entry_add(&writer, bytes_borrow("\1\0\0", 4), false);
    struct raft_entry entry = {.data = entry_end(&writer)};
    /* Its stamp counts before it is committed, and it does not keep the whole frame alive. */
    const struct raft_entry *kept = inject_entry(cluster, leader, follower, entry, false);
    skein_assert(follower->clock.time_ms == time_ms && kept->data.data == kept->data.buf->data);
    /* It is no change of members that this version can read. */
    entry.type = RAFT_ENTRY_CONFIG_V2;
    entry.data.count = 2;
    (void)inject_entry(cluster, leader, follower, entry, true);
    skein_assert(replica_failure(follower, case_why) == -SKEIN_EFORMAT);
    CASE_HAS(case_why, "of a kind that this version does not know");
    bytes_unref(&entry.data);
}

/* Log time survives a restart with a clock that is behind, with or without a checkpoint. */
static void
time_after_a_restart(struct test_cluster *cluster)
{
    for (uint32_t id = 0; id < 2; id++) {
        test_write_ids(cluster, case_start_all(cluster), id, id + 1);
        const struct replica_status before = test_status(cluster, 1);
        if (id == 1)
            case_checkpoint(cluster, 1);
        test_stop(cluster, 1);
        case_state.host->wall_offset_ns -= (int64_t)(100 * SIM_SECOND);
        struct replica *replica = case_replica(cluster, case_start_all(cluster));
        skein_assert(replica_log_time_ms(replica) == before.log_time_ms);
        skein_assert(replica->checkpoint.file_index == replica->checkpoint.index);
        CASE_IN(replica_now_ms(replica) - before.log_time_ms, 1400, 2500);
        skein_assert(before.node == 1 && before.leader_node == 1);
        skein_assert(!memcmp(before.cluster_id, replica->host->identity.map.cluster, 16));
    }
}

/* ---- awkward moments ---- */

/* A peer that comes back may be another build, and has announced nothing. */
static void
lost_peer(struct test_cluster *cluster)
{
    const uint32_t leader = case_start_all(cluster), node = leader % 3 + 1;
    struct replica *replica = case_replica(cluster, leader);
    struct peer *peer = host_peer(replica->host, node);
    skein_assert(peer->takes_pieces && peer->edition.log > 0);
    case_state.passes = nothing_passes;
    case_sleep(1);
    peer->busy_until_ns = SKEIN_NEVER;
    peer->pauses = true;
    replica->host->handler.on_lost(replica->host, node);
    skein_assert(replica_view(replica, node)->beat_rank == REPLICA_NO_RANK);
    skein_assert(!peer->busy_until_ns && !peer->pauses && !peer->takes_pieces &&
                 !peer->edition.log);
    skein_assert(skein_sleep(skein_deadline_in(1000)) == 0);
    const struct replica_status status = test_status(cluster, leader);
    skein_assert(
        raft_status_peer(&status.raft, case_replica(cluster, node)->host->raft_id)->state ==
        RAFT_PROBE);
}

static void
write_and_ignore(void *replica)
{
    (void)case_write(replica, 1, 4);
}

static struct skein_scope writers;

/* The first write is on a slow disk, and the second waits for room in the log's queue. */
static struct replica *
start_with_full_queue(struct test_cluster *cluster)
{
    struct replica *replica = case_replica(cluster, case_start_all(cluster));
    replica->host->wal->options.queue_bytes_max = 1;
    case_delay(BACKEND_WRITE, ".wal", 300);
    skein_scope_init(&writers);
    for (uint32_t i = 0; i < 2; i++, case_sleep(25))
        skein_assert(skein_spawn(&writers, "write", write_and_ignore, replica, SKEIN_STACK_SMALL) ==
                     0);
    skein_assert(replica->writes.held);
    case_delay(BACKEND_WRITE, "", 0);
    return replica;
}

static void
fail_soon(void *arg)
{
    struct replica *replica = arg;
    case_sleep(10);
    skein_assert(case_write(replica, 2, 4) == -SKEIN_ECLOSED);
    host_fail(replica->host, -EIO, "a test");
}

/* The second stop waits for the writes, takes no new one, and ends when the replica fails. */
static void
stop_with_a_full_queue(struct test_cluster *cluster)
{
    start_with_full_queue(cluster);
    test_cut(cluster, 1);
    skein_scope_join(&writers);
    struct replica *replica = start_with_full_queue(cluster);
    uint64_t begun_ms = case_now_ms();
    skein_assert(skein_spawn(&writers, "fail", fail_soon, replica, SKEIN_STACK_SMALL) == 0);
    test_stop(cluster, 1);
    skein_scope_join(&writers);
    CASE_IN(case_now_ms() - begun_ms, 10, 300);
}

static bool
is_loading(struct test_cluster *cluster, uint64_t node)
{
    return case_replica(cluster, (uint32_t)node)->load != NULL;
}

/* Entries that are committed while a snapshot is loaded are applied after it, or freed by a stop.
 */
static void
entries_during_a_load(struct test_cluster *cluster)
{
    const uint32_t leader = case_start_all(cluster), node = leader % 3 + 1;
    for (uint32_t id = 0; id < 20; id += 10) {
        test_stop(cluster, node);
        test_write_ids(cluster, leader, id, id + 5);
        case_checkpoint(cluster, leader);
        control_compact(case_replica(cluster, leader));
        case_start(cluster, node);
        cluster->load_held = true;
        case_await(cluster, is_loading, node);
        test_write_ids(cluster, leader, id + 5, id + 10);
        case_sleep(5 * CASE_TICK_MS + 3);
        struct replica *replica = case_replica(cluster, node);
        skein_assert(replica->checkpoint.file_index == replica->checkpoint.index);
        skein_assert(replica->checkpoint.index == case_replica(cluster, leader)->checkpoint.index);
        if (id > 0)
            break;
        cluster->load_held = false;
        skein_wake_all(&cluster->load_wake);
        CASE_IN(case_await(cluster, case_has_caught_up, node), 0, 4);
        skein_assert(test_status(cluster, node).snapshots_installed == 1);
        CASE_IN(replica->checkpoint.file_bytes, sizeof(struct test_machine), 600000);
    }
}

/* The interval between checkpoints begins with the process, however long the machine has run. */
static void
first_interval(struct test_cluster *cluster)
{
    cluster->checkpoint_interval_ns = 5 * SIM_SECOND;
    case_sleep(10000);
    test_write_ids(cluster, case_start_all(cluster), 0, 1);
    case_sleep(3000);
    skein_assert(test_status(cluster, 1).checkpoints_taken == 0);
    case_sleep(1000);
    skein_assert(test_status(cluster, 1).checkpoints_taken == 1);
}

/* Recovery of a lost quorum does not skip entries that are gone with their segment. */
static void
rescue_with_a_gap(struct test_cluster *cluster)
{
    const struct rescue_options options = {"/test/1", cluster->machine_ops, cluster};
    struct rescue_report report;
    test_write_ids(cluster, case_start_all(cluster), 0, 40);
    test_stop(cluster, 1);
    test_remove("/test/1/wal/00000001.wal");
    skein_assert(rescue_run(&options, &report, case_why) == -SKEIN_ECORRUPT);
    CASE_HAS(case_why, "and the checkpoint ends at 0: a checkpoint file is missing");
    rescue_report_deinit(&report);
    skein_assert(!report.groups);
}

/* A log that was cut for repair still reports how far it had come. */
static void
rescue_during_a_repair(struct test_cluster *cluster)
{
    const struct rescue_options options = {"/test/1", cluster->machine_ops, cluster};
    struct rescue_report report;
    test_write_ids(cluster, case_start_all(cluster), 0, 30);
    case_await(cluster, case_has_caught_up, 1);
    const uint64_t index = case_replica(cluster, 1)->applied_index;
    test_stop_all(cluster);
    test_flip("/test/1/wal/00000001.wal", 8 * WAL_BLOCK_BYTES + 100);
    case_start(cluster, 1);
    skein_assert(test_status(cluster, 1).repairing);
    test_stop(cluster, 1);
    skein_assert(rescue_run(&options, &report, case_why) == 0);
    skein_assert(report.groups->last_index < index && report.groups->promised_index >= index);
    rescue_report_deinit(&report);
}

/* The inbox takes messages up to its last byte, and a stop frees those that were not read. */
static void
full_inbox(struct test_cluster *cluster)
{
    const uint32_t leader = case_start_all(cluster), node = leader % 3 + 1;
    struct host *host = case_replica(cluster, node)->host;
    struct bytes_buf *buf = bytes_new(1 << 20);
    struct bytes message = bytes_of(buf, 1 << 20);
    buf->data[0] = ENVELOPE_RAFT;
    while (host->inbox.bytes < INBOX_BYTES_MAX) {
        uint64_t room = INBOX_BYTES_MAX - host->inbox.bytes;
        message.count = room < message.count ? room : message.count;
        host->handler.on_message(host, leader, message);
        skein_assert(host->counters.inbox_dropped == 0);
    }
    bytes_unref(&message);
    test_cut(cluster, node);
}

/* A dormant host hears its peers rarely, so it relies on the connection instead. */
static void
peers_of_a_dormant_host(struct test_cluster *cluster)
{
    case_start_led_by(cluster, 1);
    struct replica *replica = case_replica(cluster, 1);
    test_cut(cluster, 3);
    case_sleep(5);
    host_peer(replica->host, 2)->heard_ns = skein_now_ns() - (CASE_TIMEOUT_MS + 1) * SIM_MS;
    skein_assert(!members_answers(replica, 2) && members_answers(replica, 3));
    replica->host->schedule.is_dormant = true;
    skein_assert(members_answers(replica, 2) && !members_answers(replica, 3));
    replica->host->schedule.is_dormant = false;
}

/* The buffer of a message is kept for the next one, unless it is very large. */
static void
outbox_buffers(struct test_cluster *cluster)
{
    struct host *host = case_replica(cluster, case_start_all(cluster))->host;
    struct wire_writer out = {0};
    for (size_t is_large = 0; is_large <= 1; is_large++) {
        (void)wire_put_space(&out, is_large ? 2 * ENVELOPE_FORWARD_BYTES_MAX + 1 : 100);
        out.count = 0;
        wire_put_u8(&out, ENVELOPE_BEAT);
        (void)!outbox_send_writer(host, 99, &out);
        skein_assert((out.capacity == 0) == is_large);
    }
}

/* ---- starts ---- */

/* A start that succeeds leaves no message, and keeps none of the caller's strings. */
static void
joining_node(struct test_cluster *cluster)
{
    uint64_t context = 0;
    for (uint32_t life = 0; life < 2; life++) {
        struct replica_options options = case_options(cluster, 1);
        options.join = true;
        skein_assert(case_open(cluster, &options) == 0 && case_why[0] == '\0');
        const struct replica *replica = case_replica(cluster, 1);
        const struct replica_options *kept = &replica->host->options;
        skein_assert(!kept->peers && !kept->cluster_name && kept->data_dir != options.data_dir);
        skein_assert(kept->group_count == 1 && replica->edition.log == REPLICA_EDITION_FIRST.log);
        /* An answer to a read of the previous process must not fit a new read. */
        skein_assert(replica->reads.next_context != context);
        context = replica->reads.next_context;
        /* It founds no cluster, even if its list names nobody else. */
        case_sleep(2000);
        skein_assert(replica->host->identity.state == BOOTSTRAP_UNINITIALIZED);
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
    skein_assert(recover_continues(&(struct wal_group_recovery){.start_index = 5, .start_term = 2},
                                   &snapshot));
    skein_assert(!recover_continues(&(struct wal_group_recovery){.start_index = 4, .start_term = 2},
                                    &snapshot));
    case_start_led_by(cluster, 1);
    case_mute(1);
    for (uint64_t index, term; stale_count > 0; stale_count--)
        skein_assert(
            raft_propose(case_replica(cluster, 1)->raft, (struct bytes){0}, &index, &term) == 0);
    case_sleep(2 * CASE_TICK_MS);
    test_cut(cluster, 1);
    case_mute(0);
    test_write_ids(cluster, test_leader(cluster), 0, 3);
    test_stop_all(cluster);
    case_start(cluster, 2);
    case_start(cluster, 3);
    const uint32_t leader = test_leader(cluster);
    test_write_ids(cluster, leader, 3, 6);
    case_checkpoint(cluster, leader);
    const struct raft_status newest = test_status(cluster, leader).raft;
    checkpoint_path("/test/1", newest.applied, path, sizeof path);
    test_copy(case_checkpoint_path(cluster, leader), path);
    test_stop_all(cluster);
    case_start(cluster, 1);
    const struct raft_status found = test_status(cluster, 1).raft;
    skein_assert(found.hard_state.term == newest.hard_state.term && !found.hard_state.vote);
    skein_assert(found.hard_state.commit == newest.applied && found.last_index == newest.applied);
}

static void
checkpoint_beyond_the_log(struct test_cluster *cluster)
{
    start_with_newer_checkpoint(cluster, 0);
}

static void
checkpoint_against_the_log(struct test_cluster *cluster)
{
    start_with_newer_checkpoint(cluster, 30);
}

/* The members that were added since the cluster was founded count, for a tool and for a start. */
static void
grown_cluster(struct test_cluster *cluster)
{
    const struct rescue_options options = {"/test/1", cluster->machine_ops, cluster};
    struct rescue_report report;
    cluster->founder_count = 1;
    cluster->group_count = 2;
    case_start_all(cluster);
    test_change(cluster, REPLICA_ADD, TEST_NODES(2, 3));
    case_sleep(1500);
    test_stop(cluster, 1);
    skein_assert(rescue_run(&options, &report, case_why) == 0 && report.config.count == 3);
    rescue_report_deinit(&report);
    case_start_all(cluster);
    case_checkpoint(cluster, 1);
    test_stop(cluster, 1);
    case_start(cluster, 1);
    skein_assert(case_replica(cluster, 1)->roster.count == 3);
    test_stop(cluster, 1);
    test_remove("/test/1/wal");
    case_start(cluster, 1);
    const struct identity *identity = &case_replica(cluster, 1)->host->identity;
    skein_assert(identity->rejoined && identity->group_count == 2);

    /* A recovered cluster does not inherit the old one's addresses. */
    test_stop_all(cluster);
    const struct rescue_options confirmed = {"/test/2", cluster->machine_ops, cluster, true};
    skein_assert(rescue_run(&confirmed, &report, case_why) == 0);
    rescue_report_deinit(&report);
    case_start(cluster, 2);
    skein_assert(case_replica(cluster, 2)->roster.count == 0);
}

static bool
is_bootstrapped(struct test_cluster *cluster, uint64_t node)
{
    return case_replica(cluster, (uint32_t)node)->host->identity.state != BOOTSTRAP_UNINITIALIZED;
}

/* The founder that decides tells the others at once. */
static void
founding(struct test_cluster *cluster)
{
    for (uint32_t node = 1; node <= 3; node++)
        case_start(cluster, node);
    case_await(cluster, is_bootstrapped, 1);
    CASE_IN(case_await(cluster, is_bootstrapped, 2) + case_await(cluster, is_bootstrapped, 3), 0,
            15);
    skein_assert(case_replica(cluster, case_start_all(cluster))->host->wal->options.metrics ==
                 WAL_METRICS_PLAIN);
}

/* Only a tick's heartbeats go to everybody, and any of them ends a suspicion of removal. */
static void
heartbeats(struct test_cluster *cluster)
{
    const uint32_t leader = case_start_all(cluster);
    struct replica *follower = case_replica(cluster, leader % 3 + 1);
    follower->removal.replaced_ns = skein_now_ns();
    case_sleep(2 * CASE_TICK_MS);
    skein_assert(!follower->removal.replaced_ns);
    skein_assert(!case_replica(cluster, leader)->reads.beat_for_all);
}

/* ---- options ---- */

static int
parse(struct skein_replica_options *options, const char *name, const char *text)
{
    struct skein_option rows[SKEIN_REPLICA_OPTION_ROWS_MAX];
    const struct skein_option *row = rows, *end = rows + skein_replica_option_rows(rows, 0);
    while (strcmp(row->name, name) != 0)
        skein_assert(++row < end);
    return row->parse(row, text, (char *)options + row->field_offset, case_why);
}

static void
public_options(struct test_cluster *cluster)
{
    struct skein_replica_options options = {0};
    skein_assert(parse(&options, "peers", "1=127.0.0.1:7001") == 0 && options.peers);
    skein_assert(parse(&options, "peer-listen", "127.0.0.1:7001") == 0 && options.peer_listen);
    skein_assert(parse(&options, "priority", "1") == 0 && options.election_rank == 3);
    skein_assert(parse(&options, "peer-transport", "tls") == 0);
    skein_assert(options.peer_transport == SKEIN_PEER_TLS);
    skein_assert(parse(&options, "peer-transport", "udp") == -SKEIN_EINVALID);
    CASE_HAS(case_why, "one of quic, tls");
    skein_assert(parse(&options, "segment-bytes", "1028K") == 0);
    skein_assert(parse(&options, "segment-bytes", "1026K") == -SKEIN_EINVALID);
    CASE_HAS(case_why, "a multiple of 4K");
}

static void
back_up_in_vain(void *replica)
{
    struct replica_backup_file file;
    skein_assert(replica_backup(replica, SKEIN_NEVER, &file) == -SKEIN_ECLOSED);
}

/* A backup does not go on waiting for the checkpoint of a replica that has failed. */
static void
failure_ends_a_backup(struct test_cluster *cluster)
{
    struct replica *replica = case_replica(cluster, case_start_all(cluster));
    case_delay(BACKEND_RENAME, ".skc.tmp", 1000);
    skein_scope_init(&writers);
    skein_assert(skein_spawn(&writers, "backup", back_up_in_vain, replica, SKEIN_STACK_LARGE) == 0);
    case_sleep(100);
    const uint64_t begun_ms = case_now_ms();
    host_fail(replica->host, -EIO, "a test");
    skein_scope_join(&writers);
    CASE_IN(case_now_ms() - begun_ms, 0, 1);
}

/* Without peers, nobody waits for a notice of long work. */
static void
long_work_alone(struct test_cluster *cluster)
{
    struct replica *replica = case_replica(cluster, case_start_all(cluster));
    const uint64_t begun_ns = skein_now_ns();
    replica_expect_work(replica, 1000);
    skein_assert(skein_now_ns() - begun_ns < SIM_MS);
}

/* The identity of a node with one Raft group keeps the first format, which has no count. */
static void
identity_of_one_group(struct test_cluster *cluster)
{
    struct identity identity;
    struct skein_stat stats[3];
    identity_draw(&identity, "test", 1);
    for (identity.group_count = 0; identity.group_count < 3; identity.group_count++) {
        skein_assert(identity_write("/test", &identity) == 0);
        skein_assert(skein_file_stat("/test/identity", &stats[identity.group_count]) == 0);
    }
    skein_assert(stats[1].size_bytes == stats[0].size_bytes);
    skein_assert(stats[2].size_bytes > stats[1].size_bytes);
}

static void
cut_checkpoint(void *cluster)
{
    case_sleep(50);
    skein_close(
        skein_file_open(case_checkpoint_path(cluster, 1), SKEIN_FILE_RDWR | SKEIN_FILE_TRUNC, 0));
}

/* A backup neither cuts a path that is too long, nor goes on reading a file that has shrunk. */
static void
odd_backups(struct test_cluster *cluster)
{
    static char path[4096];
    struct replica *replica = case_replica(cluster, case_start_all(cluster));
    memset(path, '/', sizeof path);
    snprintf(path + sizeof path - sizeof "test/b.part" + 1, sizeof "test/b", "test/b");
    skein_assert(replica_backup_save(replica, path, SKEIN_NEVER, case_why) == -ENAMETOOLONG);
    case_checkpoint(cluster, 1);
    case_delay(BACKEND_WRITE, "backup", 100);
    skein_scope_init(&writers);
    skein_assert(skein_spawn(&writers, "cut", cut_checkpoint, cluster, SKEIN_STACK_LARGE) == 0);
    skein_assert(replica_backup_save(replica, "/test/backup", skein_deadline_in(SIM_SECOND),
                                     case_why) == -SKEIN_EEOF);
    skein_scope_join(&writers);
}

static void
back_up(void *replica)
{
    struct replica_backup_file file;
    skein_assert(replica_backup(replica, SKEIN_NEVER, &file) == 0);
    replica_backup_close(replica, &file);
}

/* What a machine applies while a slow file is written must not gather in its memory. */
static void
persisted_during_a_file(struct test_cluster *cluster)
{
    cluster->persists = true;
    cluster->checkpoint_entries = 10;
    struct replica *replica = case_replica(cluster, case_start_all(cluster));
    case_delay(BACKEND_WRITE, ".skc", 200);
    skein_scope_init(&writers);
    skein_assert(skein_spawn(&writers, "backup", back_up, replica, SKEIN_STACK_LARGE) == 0);
    case_sleep(10);
    const uint64_t count = cluster->persist_count;
    test_write_ids(cluster, 1, 0, 10);
    case_sleep(450);
    skein_assert(replica->checkpoint.file_index == 0 && cluster->persist_count == count + 1);
    skein_scope_join(&writers);
}

static void
heal_soon(void *arg)
{
    case_sleep(5);
    case_break(BACKEND_READ, "", 0);
}

/* A recovery that could not read the number of Raft groups at first does not take it for one. */
static void
rescue_after_a_read_error(struct test_cluster *cluster)
{
    const struct rescue_options options = {"/test/1", cluster->machine_ops, cluster};
    struct rescue_report report;
    cluster->group_count = 2;
    case_start_all(cluster);
    test_stop(cluster, 1);
    case_break(BACKEND_READ, "identity", -EIO);
    case_delay(BACKEND_OPEN, "LOCK", 10);
    skein_scope_init(&writers);
    skein_assert(skein_spawn(&writers, "heal", heal_soon, NULL, SKEIN_STACK_SMALL) == 0);
    skein_assert(rescue_run(&options, &report, case_why) == -EIO);
    CASE_HAS(case_why, "could not be read at first; try again");
    rescue_report_deinit(&report);
    skein_scope_join(&writers);
}

CASE(trusted_clocks, 1)
CASE(quorums_before_a_peer, 1)
CASE(sizes, 1)
CASE(entries_of_a_follower, 3)
CASE(time_after_a_restart, 1)
CASE(lost_peer, 3)
CASE(stop_with_a_full_queue, 1)
CASE(entries_during_a_load, 3)
CASE(first_interval, 1)
CASE(rescue_with_a_gap, 1)
CASE(public_options, 1)
CASE(rescue_during_a_repair, 3)
CASE(full_inbox, 3)
CASE(peers_of_a_dormant_host, 3)
CASE(outbox_buffers, 1)
CASE(joining_node, 1)
CASE(checkpoint_beyond_the_log, 3)
CASE(grown_cluster, 3)
CASE(founding, 3)
CASE(heartbeats, 3)
CASE(failure_ends_a_backup, 1)
CASE(long_work_alone, 1)
CASE(identity_of_one_group, 1)
CASE(checkpoint_against_the_log, 3)
CASE(odd_backups, 1)
CASE(persisted_during_a_file, 1)
CASE(rescue_after_a_read_error, 1)

int
cases_driver_limits(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_trusted_clocks),
        cmocka_unit_test(test_quorums_before_a_peer),
        cmocka_unit_test(test_sizes),
        cmocka_unit_test(test_entries_of_a_follower),
        cmocka_unit_test(test_time_after_a_restart),
        cmocka_unit_test(test_lost_peer),
        cmocka_unit_test(test_stop_with_a_full_queue),
        cmocka_unit_test(test_entries_during_a_load),
        cmocka_unit_test(test_first_interval),
        cmocka_unit_test(test_rescue_with_a_gap),
        cmocka_unit_test(test_public_options),
        cmocka_unit_test(test_rescue_during_a_repair),
        cmocka_unit_test(test_full_inbox),
        cmocka_unit_test(test_peers_of_a_dormant_host),
        cmocka_unit_test(test_outbox_buffers),
        cmocka_unit_test(test_joining_node),
        cmocka_unit_test(test_checkpoint_beyond_the_log),
        cmocka_unit_test(test_grown_cluster),
        cmocka_unit_test(test_founding),
        cmocka_unit_test(test_heartbeats),
        cmocka_unit_test(test_failure_ends_a_backup),
        cmocka_unit_test(test_long_work_alone),
        cmocka_unit_test(test_identity_of_one_group),
        cmocka_unit_test(test_checkpoint_against_the_log),
        cmocka_unit_test(test_odd_backups),
        cmocka_unit_test(test_persisted_during_a_file),
        cmocka_unit_test(test_rescue_after_a_read_error),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
