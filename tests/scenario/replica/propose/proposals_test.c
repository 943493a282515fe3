/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a write goes into the log when it should, alone or with others, as it came or resolved by
 * the leader. It is answered without waiting for a tick, whatever becomes of its entry.
 */
#include "tests/scenario/fixture/replicas.h"

#include "raft/inspect.h"
#include "replica/control.h"
#include "replica/txn/participant.h"
#include "replica/wire/entry.h"

/* A command is its number, and a resolved one is replaced by the number plus REPLACED. */
enum { PLAIN = 1, NEEDED, LAST, LONG, REFUSED, REPLACED = 100 };

static struct replica *leader;
static struct skein_scope scope;

static struct batch {
    uint32_t ids[10], count;
    size_t bytes; /* of each command, after its number */
    bool is_done;
    int status;
} batches[3];

static void
submit_batch(void *arg)
{
    static uint8_t commands[BASE_COUNT_OF(batches)][10][64 << 10];
    struct batch *batch = arg;
    struct replica_call calls[10];
    for (uint32_t i = 0; i < batch->count; i++) {
        uint8_t *command = commands[batch - batches][i];
        wire_store(command, batch->ids[i], 4);
        calls[i] = (struct replica_call){leader, REPLICA_WRITE,
                                         .command = bytes_borrow(command, batch->bytes + 4)};
    }
    replica_submit_all(calls, batch->count, skein_deadline_in(60 * SECOND_NS));
    for (uint32_t i = 0; i < batch->count; i++) {
        batch->status = calls[i].status < 0 ? calls[i].status : batch->status;
        bytes_unref(&calls[i].reply);
    }
    batch->is_done = true;
}

/* It returns after 0.1 ms, when the driver has seen the batch. */
static void
begin_batch(uint32_t place, struct batch batch)
{
    batches[place] = batch;
    EXPECT(skein_spawn(&scope, "batch", submit_batch, &batches[place], SKEIN_STACK_LARGE) == 0);
    EXPECT(skein_sleep(skein_deadline_in(MS_NS / 10)) == 0);
}

/* All batches must succeed within @ms_max. */
static void
end_batches(uint64_t ms_max)
{
    const uint64_t begun_ms = clock_ms();
    skein_scope_join(&scope);
    skein_scope_init(&scope);
    EXPECT_IN(clock_ms() - begun_ms, 0, ms_max);
    for (size_t i = 0; i < BASE_COUNT_OF(batches); i++)
        EXPECT(batches[i].status == 0);
}

static void
tune_slow_ticks(struct replica_options *options)
{
    options->tick_ns = 4 * SECOND_NS;
    options->segment_bytes = 1 << 20;
}

static void
start(struct test_cluster *cluster)
{
    fixture.tune = cluster->count == 1 ? tune_slow_ticks : NULL;
    leader = fixture_replica(cluster, fixture_start_all(cluster));
    memset(batches, 0, sizeof batches);
    skein_scope_init(&scope);
}

static uint64_t
last_index(void)
{
    return raft_figures(leader->raft).last_index;
}

REPLICA_SCENARIO(failure_answers_at_once, 1)
{
    start(cluster);
    fixture_delay(BACKEND_WRITE, ".wal", 300);
    begin_batch(0, (struct batch){.count = 1});
    sleep_ms(10);
    host_fail(leader->host, -EIO, "a test");
    sleep_ms(1);
    EXPECT(batches[0].is_done && batches[0].status < 0 && !leader->awaits);
    skein_scope_join(&scope);
}

/* ---- commands that the leader resolves ---- */

static bool
is_needed(struct bytes command, uint16_t edition)
{
    return command.count > 0 && wire_load(command.data, 4) != PLAIN;
}

static void
do_nothing(void *machine)
{
}

static bool
never(void *machine)
{
    return false;
}

static enum replica_resolved
resolve(void *machine, const struct replica_command *command, unsigned flags,
        struct wire_writer *out)
{
    const uint64_t id = wire_load(command->data.data, 4);
    const bool is_long = flags & REPLICA_RESOLVE_LONG;
    /* It sees the state that the command will be applied to. */
    EXPECT(leader->applied_index == last_index() && command->index == last_index() + 1);
    EXPECT(command->time_ms >= leader->log_time_ms && is_long == (command->pause != NULL));
    if (id == LONG && !is_long)
        return REPLICA_RESOLVED_TOO_LONG;
    if (is_long)
        EXPECT(leader->host->busy.round_ms > 0 && leader->host->busy.until_ns > 0 &&
               !command->pause(command->pause_owner));
    if (flags & REPLICA_RESOLVE_NEEDED)
        wire_put_u32(out, (uint32_t)id + REPLACED);
    return id == REFUSED ? REPLICA_RESOLVED_REFUSED
           : id == LAST  ? REPLICA_RESOLVED_LAST
                         : REPLICA_RESOLVED;
}

REPLICA_SCENARIO(resolving, 1)
{
    static const struct replica_resolver_ops resolver = {30000,      is_needed, do_nothing,
                                                         do_nothing, resolve,   never};
    static const struct {
        struct batch batch;
        uint64_t entry_count;
    } rows[] = {{{{REFUSED, PLAIN}, 2}, 1},
                {{{PLAIN, NEEDED, PLAIN}, 3}, 1},
                {{{LAST, NEEDED}, 2}, 2},
                {{{NEEDED, LONG}, 2}, 2}};
    start(cluster);
    cluster->machine_ops->resolver = &resolver;
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        const uint64_t before = last_index();
        /* Only the long command is announced to the peers. */
        EXPECT(leader->host->busy.until_ns == 0);
        begin_batch(0, rows[i].batch);
        end_batches(50);
        EXPECT_IN(last_index() - before, rows[i].entry_count, rows[i].entry_count);
        EXPECT(!leader->host->pause.is_active && !leader->resolve_waits);
    }
    const struct test_machine *machine = test_machine(cluster, 1);
    EXPECT(machine->total == 8 && machine->seen[PLAIN] == 3);
    EXPECT(machine->seen[NEEDED + REPLACED] == 3 && machine->seen[LONG + REPLACED] == 1);

    /* A command is resolved only when the entries before it are applied. */
    fixture_delay(BACKEND_WRITE, ".wal", 100);
    begin_batch(0, (struct batch){{PLAIN}, 1});
    sleep_ms(10);
    begin_batch(1, (struct batch){{NEEDED}, 1});
    end_batches(210);
    sleep_ms(15000);
    EXPECT(leader->host->busy.until_ns == 0);
}

/* The scratch copy does not execute a write with metadata. A command that was resolved in the same
 * entry would miss that write, and its replacement could overwrite it. */
REPLICA_SCENARIO(resolving_after_a_write_with_metadata, 1)
{
    static const struct replica_resolver_ops resolver = {30000,      is_needed, do_nothing,
                                                         do_nothing, resolve,   never};
    static const struct skein_proposal_metadata metadata = {.origin = "billing"};
    static const uint8_t plain[4] = {PLAIN}, needed[4] = {NEEDED};
    struct wire_writer tagged = {0};
    struct bytes reply = {0};
    start(cluster);
    /* The first such write raises the edition. */
    EXPECT(control_write(leader, &metadata, bytes_borrow(plain, 4), SKEIN_NEVER, &reply) == 0);
    bytes_unref(&reply);
    cluster->machine_ops->resolver = &resolver;
    EXPECT(control_tag(&tagged, &metadata, bytes_borrow(plain, 4)));
    struct replica_call calls[] = {{leader, REPLICA_WRITE, .sequence = CONTROL_TAGGED,
                                    .command = bytes_borrow(tagged.data, tagged.count)},
                                   {leader, REPLICA_WRITE, .command = bytes_borrow(needed, 4)}};
    const uint64_t before = last_index();
    replica_submit_any(calls, BASE_COUNT_OF(calls), skein_deadline_in(SECOND_NS));
    for (size_t i = 0; i < BASE_COUNT_OF(calls); i++) {
        EXPECT(calls[i].status == 0);
        bytes_unref(&calls[i].reply);
    }
    EXPECT_IN(last_index() - before, 2, 2);
    EXPECT(test_machine(cluster, 1)->seen[NEEDED + REPLACED] == 1);
    wire_writer_deinit(&tagged);
}

/* ---- a deposed leader ---- */

static uint32_t isolated;

static bool
passes_unless_isolated(uint32_t from, uint32_t to, struct bytes message)
{
    return from != isolated && to != isolated;
}

/* A snapshot may or may not contain a write that was proposed here, so its outcome is unknown. */
REPLICA_SCENARIO(overtaken_by_a_snapshot, 3)
{
    start(cluster);
    isolated = leader->host->options.node;
    test_write_ids(cluster, isolated, 10, 12);
    fixture.passes = passes_unless_isolated;
    begin_batch(0, (struct batch){.count = 1});
    sleep_ms(10 * FIXTURE_TIMEOUT_MS);
    const uint32_t next = test_leader(cluster);
    test_write_ids(cluster, next, 1, 5);
    fixture_checkpoint(cluster, next);
    control_compact(fixture_replica(cluster, next));
    fixture.passes = NULL;
    fixture_await(cluster, fixture_has_caught_up, isolated);
    sleep_ms(1);
    EXPECT(batches[0].is_done && batches[0].status == -SKEIN_EUNKNOWN);
    skein_scope_join(&scope);
    const struct replica_status status = test_status(cluster, isolated);
    EXPECT(status.snapshots_installed == 1 && status.raft.applied == leader->applied_index);
    EXPECT(leader->receive.term == status.raft.hard_state.term);
    /* The log before the snapshot no longer counts towards the next checkpoint. */
    EXPECT(leader->checkpoint.covered_log_bytes == leader->checkpoint.log_bytes);
    EXPECT(leader->checkpoint.sample_count == 0);
}

/* ---- followers ---- */

/* Appends that the quorum does not need are deferred, but not until the next tick. */
REPLICA_SCENARIO(deferred_appends, 3)
{
    uint32_t deferred_count = 0;
    start(cluster);
    const struct peer *peers = leader->host->peers;
    for (uint32_t round = 0; round < 10; round++) {
        for (uint32_t i = 0; i < 4; i++) {
            EXPECT(fixture_write(leader, 1, 4) == 0);
            deferred_count += peers[0].appends.count + peers[1].appends.count > 0;
        }
        sleep_ms(DEFERRED_APPEND_NS_MAX / MS_NS + 1);
        EXPECT(peers[0].appends.count + peers[1].appends.count == 0);
    }
    EXPECT(deferred_count > 0);
}

/* The snapshot may end with just the entry that was proposed. */
REPLICA_SCENARIO(snapshot_ends_at_a_proposal, 1)
{
    start(cluster);
    fixture_delay(BACKEND_WRITE, ".wal", 100);
    begin_batch(0, (struct batch){.count = 1});
    apply_forget_proposals(leader, last_index() - 1);
    sleep_ms(1);
    EXPECT(!batches[0].is_done);
    apply_forget_proposals(leader, last_index());
    skein_scope_join(&scope);
    EXPECT(batches[0].status == -SKEIN_EUNKNOWN);
}

static enum replica_resolved
resolve_anew(void *machine, const struct replica_command *command, unsigned flags,
             struct wire_writer *out)
{
    wire_put_u32(out, REPLACED);
    wire_put_u64(out, command->index);
    return REPLICA_RESOLVED;
}

static bool
original_checksum(struct bytes command, bool is_borrowed, uint32_t *out_checksum)
{
    *out_checksum = NEEDED;
    return true;
}

/* A session recognizes a retry, although the leader has resolved it to other bytes. */
REPLICA_SCENARIO(retry_is_resolved_anew, 1)
{
    static const struct replica_resolver_ops resolver = {
        0, is_needed, do_nothing, do_nothing, resolve_anew, never, original_checksum};
    uint64_t session, total;
    start(cluster);
    EXPECT(replica_session_open(leader, 60000, SKEIN_NEVER, &session) == 0);
    cluster->machine_ops->resolver = &resolver;
    for (uint32_t i = 0; i < 2; i++)
        EXPECT(test_write_once(cluster, 1, session, 1, NEEDED, &total) == 0 && total == 1);
    EXPECT(test_machine(cluster, 1)->seen[REPLACED] == 1);
}

static bool
loses_confirmations(uint32_t from, uint32_t to, struct bytes message)
{
    return to != isolated || fixture_raft_count(message, RAFT_HEARTBEAT_RESPONSE) == 0;
}

static void
read_once(void *cluster)
{
    uint64_t times;
    EXPECT(test_read(cluster, isolated, 1, &times) == 0);
}

/* The reads that a leader has not confirmed when it steps down begin again at once. */
REPLICA_SCENARIO(reads_of_a_former_leader, 3)
{
    start(cluster);
    isolated = leader->host->options.node;
    fixture.passes = loses_confirmations;
    EXPECT(skein_spawn(&scope, "read", read_once, cluster, SKEIN_STACK_LARGE) == 0);
    sleep_ms(1);
    EXPECT(replica_transfer(leader, isolated % 3 + 1, fixture_why) == 0);
    end_batches(2 * FIXTURE_TICK_MS);
}
