/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: backups and new replicas need no file on the sender, and an absence costs what was missed
 * (docs/design/replication.md).
 */
#include "tests/scenario/fixture/replicas.h"

#include "base/mem.h"
#include "core/io/space.h"
#include "disk/read_ahead.h"
#include "peer/liveness/peer_table.h"
#include "replica/control.h"
#include "replica/history/folder.h"
#include "peer/liveness/internal.h"
#include "peer/table/entry.h"
#include "replica/replica.h"
#include "replica/snapshot/backup.h"
#include "skein/file.h"
#include "table/size.h"

#define CHUNK_BYTES (16 << 10)
#define FILE_BYTES 536576 /* of the test machine */
#define ENTRY_BYTES 20000

static struct run {
    struct test_cluster *cluster;
    uint32_t leader, follower, third, id_count;
    uint64_t chunk_bytes, append_bytes; /* sent to the follower */
    uint64_t silent_from;               /* no chunk arrives after so many bytes */
    bool awaits_status;                 /* of the follower, which decides what it is sent */
    bool drops_entries;                 /* as the follower does with a long backlog */
    uint32_t append_count, lost_append; /* the append with that number, from 1 on, is lost */
} t;

static bool
passes(uint32_t from, uint32_t to, struct bytes message)
{
    struct envelope_chunk chunk;
    if (from == t.follower && to == t.leader && message.data[0] == ENVELOPE_STATUS_MSG)
        t.awaits_status = false;
    if (from == t.follower && t.awaits_status && message.data[0] == ENVELOPE_RAFT)
        return false;
    if (to == t.follower && message.data[0] == ENVELOPE_RAFT && message.count >= ENTRY_BYTES) {
        t.append_bytes += message.count;
        return ++t.append_count != t.lost_append && !t.drops_entries;
    }
    if (message.data[0] != ENVELOPE_SNAP_CHUNK || envelope_get_chunk(message, &chunk) < 0)
        return true;
    t.chunk_bytes += chunk.data.count;
    return !t.silent_from || t.chunk_bytes <= t.silent_from;
}

static bool
measure(void *machine, struct table_size *size)
{
    size->stream_bytes = sizeof(struct test_machine);
    return true;
}

static void
tune(struct replica_options *options)
{
    options->snapshot_chunk_bytes = CHUNK_BYTES;
    options->catchup_log_bytes = ENTRY_BYTES;
    t.cluster->machine_ops[options->node - 1].saves_overlap = true;
    t.cluster->machine_ops[options->node - 1].measure = measure;
}

static void
write_entries(uint32_t count)
{
    for (; count > 0; count--)
        EXPECT(fixture_write(fixture_replica(t.cluster, t.leader), t.id_count++, ENTRY_BYTES) == 0);
    sleep_ms(5 * FIXTURE_TICK_MS);
}

static void
begin(struct test_cluster *cluster)
{
    t = (struct run){.cluster = cluster};
    fixture.tune = tune;
    fixture.passes = passes;
    cluster->checkpoint_log_bytes = 64 << 20;
    cluster->keep_log_bytes = 1;
    t.leader = fixture_start_all(cluster);
    t.follower = t.leader % 3 + 1;
    t.third = t.follower % 3 + 1;
    write_entries(10);
}

/* The follower misses @count entries, and the others' checkpoints cover them. */
static void
miss(uint32_t count)
{
    test_stop(t.cluster, t.follower);
    write_entries(count);
    fixture_checkpoint(t.cluster, t.leader);
    fixture_checkpoint(t.cluster, t.third);
    t.append_bytes = 0;
}

static bool
has_all(struct test_cluster *cluster, uint64_t node)
{
    return replica_is_intact(fixture_replica(cluster, (uint32_t)node)) &&
           test_machine(cluster, (uint32_t)node)->total == t.id_count;
}

static bool
has_sent(struct test_cluster *cluster, uint64_t bytes)
{
    return t.chunk_bytes > bytes;
}

static uint32_t
file_count(uint32_t node, const char *folder, const char *suffix)
{
    return (uint32_t)fixture_file_count(fixture_path(node, folder), suffix);
}

/* ---- absences ---- */

static void
expect_only_the_log(uint32_t count)
{
    t.append_bytes = 0;
    fixture_start(t.cluster, t.follower);
    fixture_await(t.cluster, has_all, t.follower);
    EXPECT(t.chunk_bytes == 0);
    EXPECT_IN(t.append_bytes, count * ENTRY_BYTES, count * ENTRY_BYTES * 6 / 5);
    sleep_ms(1000);
    EXPECT_IN(file_count(t.leader, "wal", ".wal"), 1, 4);
    EXPECT_IN(file_count(t.third, "wal", ".wal"), 1, 4);
}

REPLICA_SCENARIO(short_absence, 3)
{
    begin(cluster);
    miss(20);
    expect_only_the_log(20);
}

static bool
has_lost_an_append(struct test_cluster *cluster, uint64_t unused)
{
    return t.append_count >= t.lost_append;
}

/* The follower rejects the appends behind the lost one, so the leader need not wait for its timeout
 * of a second. */
REPLICA_SCENARIO(gap_in_the_tail_is_filled_at_once, 3)
{
    begin(cluster);
    miss(20);
    t.lost_append = t.append_count + 8;
    fixture_start(cluster, t.follower);
    fixture_await(cluster, has_lost_an_append, 0);
    uint64_t lost_ns = skein_now_ns();
    fixture_await(cluster, has_all, t.follower);
    EXPECT_IN((skein_now_ns() - lost_ns) / MS_NS, 0, 700);
    EXPECT(t.chunk_bytes == 0);
}

REPLICA_SCENARIO(short_absence_across_restarts, 3)
{
    begin(cluster);
    miss(20);
    test_stop(cluster, t.leader);
    test_stop(cluster, t.third);
    cluster->ranks[t.leader - 1] = cluster->ranks[t.follower - 1] = REPLICA_RANK_MAX;
    fixture_start(cluster, t.leader);
    fixture_start(cluster, t.third);
    fixture_await(cluster, fixture_leads, t.third);
    sleep_ms(1000);
    expect_only_the_log(20);
}

/* The log is let go, and the checkpoint is recent enough to be sent as it is. */
REPLICA_SCENARIO(long_absence, 3)
{
    begin(cluster);
    miss(40);
    sleep_ms(1000);
    EXPECT_IN(file_count(t.third, "wal", ".wal"), 1, 3);
    fixture_start(cluster, t.follower);
    fixture_await(cluster, has_all, t.follower);
    EXPECT(t.chunk_bytes == FILE_BYTES && logged_count("streamed=0") == 1);
}

REPLICA_SCENARIO(unreadable_log, 3)
{
    begin(cluster);
    miss(20);
    test_flip(fixture_path(t.leader, "wal/00000007.wal"), 10000);
    fixture_start(cluster, t.follower);
    fixture_await(cluster, has_all, t.follower);
    EXPECT(t.chunk_bytes == FILE_BYTES);
}

/* ---- streams ---- */

/* The stream stands still before the window reaches its end. */
static void
begin_stream(struct test_cluster *cluster, bool empties)
{
    begin(cluster);
    test_stop(cluster, t.follower);
    write_entries(30);
    if (empties)
        test_empty(cluster, t.follower);
    t.silent_from = 6 * CHUNK_BYTES;
    t.awaits_status = true;
    fixture_start(cluster, t.follower);
    fixture_await(cluster, has_sent, t.silent_from);
    write_entries(5);
}

REPLICA_SCENARIO(stream_survives_a_restart, 3)
{
    begin_stream(cluster, false);
    test_stop(cluster, t.follower);
    t.silent_from = 0;
    fixture_start(cluster, t.follower);
    fixture_await(cluster, has_all, t.follower);
    EXPECT_IN(t.chunk_bytes, FILE_BYTES, FILE_BYTES * 3 / 2);
    EXPECT(test_status(cluster, t.leader).checkpoints_taken == 0);
}

REPLICA_SCENARIO(new_disk_needs_no_file, 3)
{
    cluster->persists = true;
    begin_stream(cluster, true);
    EXPECT(file_count(t.follower, "", ".part") == 0);
    t.silent_from = 0;
    fixture_await(cluster, has_all, t.follower);
    EXPECT(file_count(t.follower, "", ".skc") == 0 && file_count(t.leader, "", ".skc") == 0);
    EXPECT(cluster->persist_count > 0);
}

/* A stream whose log is gone is not finished, so the new disk stays empty for the next. */
REPLICA_SCENARIO(stream_outgrown_by_the_log, 3)
{
    cluster->persists = true;
    begin_stream(cluster, true);
    write_entries(40);
    fixture_checkpoint(cluster, t.leader);
    t.silent_from = 0;
    fixture_await(cluster, has_all, t.follower);
    EXPECT(logged_count("than the log can keep") == 1);
    EXPECT(test_status(cluster, t.follower).snapshots_installed == 1);
}

/* The stream stands still for a second, in which the log outgrows the state. The leader has
 * measured a round trip of @trip_ms to the follower. */
static void
outgrow_at_distance(struct test_cluster *cluster, uint64_t trip_ms)
{
    begin_stream(cluster, true);
    struct driver *driver = fixture_replica(cluster, t.leader)->host->driver;
    struct peer_table *table =
        peer_table_open(t.leader, "test", FIXTURE_TIMEOUT_MS * MS_NS, NULL, false);
    peer_table_on_connected(table, t.follower, NULL, NULL);
    sleep_ms(1);
    for (int sample = 0; sample < 2; sample++)
        peer_table_on_round_trip(table, t.follower, trip_ms * MS_NS);
    replica_driver_use_peer_table(driver, table);
    write_entries(40);
    fixture_checkpoint(cluster, t.leader);
    sleep_ms(1000);
    EXPECT(peer_table_round_trip_ns(table, t.follower) == trip_ms * MS_NS);
    t.silent_from = 0;
    fixture_await(cluster, has_all, t.follower);
    replica_driver_use_peer_table(driver, NULL);
    peer_table_close(table);
}

/* Another stream would take as many round trips, and lose its log in the same way. */
REPLICA_SCENARIO(outgrown_in_few_round_trips, 3)
{
    outgrow_at_distance(cluster, 400);
    EXPECT(logged_count("another snapshot follows") == 0 && logged_count("streamed=1") == 1);
}

REPLICA_SCENARIO(outgrown_in_many_round_trips, 3)
{
    outgrow_at_distance(cluster, 20);
    EXPECT(logged_count("than the log can keep") == 1);
}

REPLICA_SCENARIO(new_disk_loses_its_sender, 3)
{
    begin_stream(cluster, true);
    EXPECT(!replica_machine_is_whole(fixture_replica(cluster, t.follower)));
    test_cut(cluster, t.leader);
    t.silent_from = 0;
    fixture_start(cluster, t.leader);
    fixture_await(cluster, has_all, t.follower);
    test_stop(cluster, t.follower);
    fixture_start(cluster, t.follower);
    fixture_await(cluster, has_all, t.follower);
    EXPECT(test_status(cluster, t.follower).snapshots_installed == 0);
}

/* Without memory for the tail it drops entries, and the leader keeps them for it. */
REPLICA_SCENARIO(long_load_with_little_memory, 3)
{
    begin_stream(cluster, false);
    write_entries(15);
    fixture_checkpoint(cluster, t.leader);
    struct replica *follower = fixture_replica(cluster, t.follower);
    fixture_host()->memory_bytes_max = 1;
    room_withdraw(follower);
    struct account *account = follower->host->options.account = account_open("/", 1 << 20);
    cluster->load_held = true;
    t.silent_from = 0;
    sleep_ms(30000);
    EXPECT(follower->load && raft_figures(follower->raft).log_bytes > 0);
    uint64_t last_index = raft_figures(follower->raft).last_index;
    write_entries(5);
    EXPECT(raft_figures(follower->raft).last_index == last_index);
    cluster->load_held = false;
    skein_wake_all(&cluster->load_wake);
    fixture_await(cluster, has_all, t.follower);
    EXPECT(test_status(cluster, t.follower).snapshots_installed == 1);
    test_stop_all(cluster);
    account_close(account);
}

/* Only the transfer holds the log, because the follower has missed too much. */
REPLICA_SCENARIO(tail_waits_for_a_busy_follower, 3)
{
    begin_stream(cluster, false);
    write_entries(10);
    fixture_checkpoint(cluster, t.leader);
    t.drops_entries = true;
    t.silent_from = 0;
    sleep_ms(50000);
    t.drops_entries = false;
    fixture_await(cluster, has_all, t.follower);
    EXPECT(test_status(cluster, t.follower).snapshots_installed == 1);
}

/* ---- backups ---- */

static int
check_state(void *arg, const struct checkpoint_info *info, struct checkpoint_reader *reader)
{
    struct test_machine *machine = mem_alloc(sizeof *machine);
    EXPECT(checkpoint_read(reader, machine, sizeof *machine) == 0 && machine->total == t.id_count);
    mem_free(machine);
    return checkpoint_finish(reader);
}

REPLICA_SCENARIO(backup_beside_a_slow_checkpoint, 3)
{
    char why[512];
    begin(cluster);
    struct replica *follower = fixture_replica(cluster, t.follower);
    fixture_delay(BACKEND_RENAME, ".skc.tmp", 10000);
    replica_want_checkpoint(follower);
    sleep_ms(FIXTURE_TICK_MS);
    EXPECT(fixture_write(fixture_replica(cluster, t.leader), t.id_count++, ENTRY_BYTES) == 0);
    EXPECT(replica_backup_save(follower, "/test/backup", skein_deadline_in(SECOND_NS), why) == 0);
    EXPECT(backup_read_state("/test/backup", check_state, NULL, why) == 0);
}

/* A node that may still go back to release 0.5.0 copies it. */
REPLICA_SCENARIO(base_is_linked_only_after_an_upgrade, 3)
{
    static char dir[] = "/test/history";
    struct history_folder folder = {.dir = dir, .is_on = true};
    const struct history_base_order order = {.wants_fresh = true, .bytes_max = UINT64_MAX};
    struct backend_space space;
    begin(cluster);
    struct replica *replica = fixture_replica(cluster, t.follower);
    replica->host->options.history = &folder;
    for (uint16_t log = REPLICA_EDITION_DIGESTS; log <= REPLICA_EDITION_RANGES; log++) {
        replica->edition.log = log;
        EXPECT(history_store_base(replica, &order) == 0);
        EXPECT(file_space(fixture_checkpoint_path(cluster, t.follower), &space) == 0);
        EXPECT(space.link_count == (log == REPLICA_EDITION_RANGES ? 2 : 1));
        sleep_ms(FIXTURE_TICK_MS);
    }
    test_stop_all(cluster);
}

static int
write_to_nobody(struct backup_sink *sink, const void *data, size_t count)
{
    return -EPIPE;
}

REPLICA_SCENARIO(reader_leaves, 3)
{
    char why[512];
    begin(cluster);
    struct replica *leader = fixture_replica(cluster, t.leader);
    EXPECT(replica_backup_send(leader, &(struct backup_sink){write_to_nobody}, SKEIN_NEVER, why) ==
           -EPIPE);
    sleep_ms(1);
    EXPECT(leader->checkpoint.stream_count == 0);
}

/* A file that cannot be written is not tried again once its backup has given up. */
REPLICA_SCENARIO(stalled_backup_withdraws_its_request, 3)
{
    char why[512];
    cluster->persists = true;
    begin(cluster);
    struct backup_sink sink = {write_to_nobody, .needs_length = true};
    fixture_break(BACKEND_OPEN, ".skc.tmp", -ENOSPC);
    EXPECT(replica_backup_send(fixture_replica(cluster, t.leader), &sink, SKEIN_NEVER, why) < 0);
    fixture_break(BACKEND_OPEN, "", 0);
    sleep_ms(5000);
    EXPECT(file_count(t.leader, "", ".skc") == 0);
}

/* Files that end before, at and after the end of a read in flight, and a disk that fails. */
REPLICA_SCENARIO(reading_ahead, 1)
{
    enum { MIB = 1 << 20, PIECE_BYTES = 192 << 10 };
    static const size_t sizes[] = {0, 100, 6 * PIECE_BYTES + 2 * MIB, 7 * MIB + 5};
    uint8_t *data = mem_alloc(8 * MIB), *piece = mem_alloc(PIECE_BYTES);
    for (size_t at = 0; at < 8 * MIB; at += 8)
        wire_store(data + at, at, 8);
    for (size_t i = 0; i < BASE_COUNT_OF(sizes); i++) {
        EXPECT(skein_file_store("/test/file", data, sizes[i], 0600) == 0);
        int handle = skein_file_open("/test/file", SKEIN_FILE_RDONLY, 0);
        for (int error = 0; error >= -EIO; error -= EIO) {
            struct read_ahead *ahead = read_ahead_open(handle, 0);
            size_t at = 0;
            ssize_t count;
            for (; (count = read_ahead_next(ahead, piece, PIECE_BYTES)) > 0; at += (size_t)count) {
                EXPECT(memcmp(piece, data + at, (size_t)count) == 0);
                fixture_break(BACKEND_READ, "/test/file", at > MIB ? error : 0);
            }
            EXPECT(error && sizes[i] > MIB ? count == error : count == 0 && at == sizes[i]);
            read_ahead_close(ahead);
            fixture_break(BACKEND_READ, "", 0);
        }
        skein_close(handle);
    }
    mem_free(data);
    mem_free(piece);
}
