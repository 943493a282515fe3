/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a write goes into the log when it should, alone or with others, as it came or resolved by
 * the leader. It is answered without waiting for a tick, whatever becomes of its entry.
 */
#include "sim/cases/cases.h"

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
    replica_submit_all(calls, batch->count, skein_deadline_in(60 * SIM_SECOND));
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
    skein_assert(skein_spawn(&scope, "batch", submit_batch, &batches[place], SKEIN_STACK_LARGE) ==
                 0);
    skein_assert(skein_sleep(skein_deadline_in(SIM_MS / 10)) == 0);
}

/* All batches must succeed within @ms_max. */
static void
end_batches(uint64_t ms_max)
{
    const uint64_t begun_ms = case_now_ms();
    skein_scope_join(&scope);
    skein_scope_init(&scope);
    CASE_IN(case_now_ms() - begun_ms, 0, ms_max);
    for (size_t i = 0; i < BASE_COUNT_OF(batches); i++)
        skein_assert(batches[i].status == 0);
}

static void
tune_slow_ticks(struct replica_options *options)
{
    options->tick_ns = 4 * SIM_SECOND;
    options->segment_bytes = 1 << 20;
}

static void
start(struct test_cluster *cluster)
{
    case_state.tune = cluster->count == 1 ? tune_slow_ticks : NULL;
    leader = case_replica(cluster, case_start_all(cluster));
    memset(batches, 0, sizeof batches);
    skein_scope_init(&scope);
}

static uint64_t
last_index(void)
{
    return raft_figures(leader->raft).last_index;
}

static void
gathering(struct test_cluster *cluster)
{
    start(cluster);
    case_delay(BACKEND_WRITE, ".wal", 100);
    /* After an entry in flight, a small write waits for others and a large one does not. */
    for (uint32_t is_large = 0; is_large <= 1; is_large++) {
        const uint64_t before = last_index(), begun_ns = skein_now_ns();
        begin_batch(0, (struct batch){.count = 1});
        skein_assert(leader->writes.moved_ns >= begun_ns);
        begin_batch(1, (struct batch){.count = 10, .bytes = is_large ? 7000 : 0});
        skein_assert(last_index() == before + 1 + is_large);
        case_sleep(3);
        skein_assert(last_index() == before + 2);
        /* The next entry waits for the writers in flight, and for most of those just answered. */
        case_sleep(110);
        skein_assert(batches[0].is_done && !batches[1].is_done);
        CASE_IN(leader->writers.count, 10, 10);
        end_batches(110);
        skein_assert(leader->writers.count == 8);
        case_sleep(1500);
    }
}

static void
failure_answers_at_once(struct test_cluster *cluster)
{
    start(cluster);
    case_delay(BACKEND_WRITE, ".wal", 300);
    begin_batch(0, (struct batch){.count = 1});
    case_sleep(10);
    host_fail(leader->host, -EIO, "a test");
    case_sleep(1);
    skein_assert(batches[0].is_done && batches[0].status < 0 && !leader->awaits);
    skein_scope_join(&scope);
}

static bool machine_is_full;

static bool
is_full(void *machine)
{
    return machine_is_full;
}

/* A full machine is asked again every 5 ms, and a stop frees the entries that wait for it. */
static void
full_machine(struct test_cluster *cluster)
{
    start(cluster);
    cluster->machine_ops->is_full = is_full;
    for (uint32_t round = 0; round < 2; round++) {
        machine_is_full = true;
        begin_batch(0, (struct batch){.count = 1});
        case_sleep(20);
        skein_assert(LIST_ENTRY(leader->proposals.next, struct proposal, link)->committed_ns > 0);
        begin_batch(1, (struct batch){.count = 1});
        case_sleep(20);
        skein_assert(leader->backlog.gathered_bytes > 0);
        if (round == 1)
            break;
        machine_is_full = false;
        end_batches(8);
        skein_assert(case_write(leader, 1, 4) == 0 && leader->backlog.gathered_bytes == 0);
    }
    test_cut(cluster, 1);
    skein_scope_join(&scope);
}

/* ---- commands that the leader resolves ---- */

static bool
is_needed(struct bytes command, uint16_t edition)
{
    return wire_load(command.data, 4) != PLAIN;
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
    skein_assert(leader->applied_index == last_index() && command->index == last_index() + 1);
    skein_assert(command->time_ms >= leader->log_time_ms && is_long == (command->pause != NULL));
    if (id == LONG && !is_long)
        return REPLICA_RESOLVED_TOO_LONG;
    if (is_long)
        skein_assert(leader->host->busy.round_ms > 0 && leader->host->busy.until_ns > 0 &&
                     !command->pause(command->pause_owner));
    if (flags & REPLICA_RESOLVE_NEEDED)
        wire_put_u32(out, (uint32_t)id + REPLACED);
    return id == REFUSED ? REPLICA_RESOLVED_REFUSED
           : id == LAST  ? REPLICA_RESOLVED_LAST
                         : REPLICA_RESOLVED;
}

static void
resolving(struct test_cluster *cluster)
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
        skein_assert(leader->host->busy.until_ns == 0);
        begin_batch(0, rows[i].batch);
        end_batches(50);
        CASE_IN(last_index() - before, rows[i].entry_count, rows[i].entry_count);
        skein_assert(!leader->host->pause.is_active && !leader->resolve_waits);
    }
    const struct test_machine *machine = test_machine(cluster, 1);
    skein_assert(machine->total == 8 && machine->seen[PLAIN] == 3);
    skein_assert(machine->seen[NEEDED + REPLACED] == 3 && machine->seen[LONG + REPLACED] == 1);

    /* A command is resolved only when the entries before it are applied. */
    case_delay(BACKEND_WRITE, ".wal", 100);
    begin_batch(0, (struct batch){{PLAIN}, 1});
    case_sleep(10);
    begin_batch(1, (struct batch){{NEEDED}, 1});
    end_batches(210);
    case_sleep(15000);
    skein_assert(leader->host->busy.until_ns == 0);
}

/* ---- a deposed leader ---- */

static uint32_t isolated;

static bool
passes_unless_isolated(uint32_t from, uint32_t to, struct bytes message)
{
    return from != isolated && to != isolated;
}

/* A snapshot may or may not contain a write that was proposed here, so its outcome is unknown. */
static void
overtaken_by_a_snapshot(struct test_cluster *cluster)
{
    start(cluster);
    isolated = leader->host->options.node;
    test_write_ids(cluster, isolated, 10, 12);
    case_state.passes = passes_unless_isolated;
    begin_batch(0, (struct batch){.count = 1});
    case_sleep(10 * CASE_TIMEOUT_MS);
    const uint32_t next = test_leader(cluster);
    test_write_ids(cluster, next, 1, 5);
    case_checkpoint(cluster, next);
    control_compact(case_replica(cluster, next));
    case_state.passes = NULL;
    case_await(cluster, case_has_caught_up, isolated);
    case_sleep(1);
    skein_assert(batches[0].is_done && batches[0].status == -SKEIN_EUNKNOWN);
    skein_scope_join(&scope);
    const struct replica_status status = test_status(cluster, isolated);
    skein_assert(status.snapshots_installed == 1 && status.raft.applied == leader->applied_index);
    skein_assert(leader->receive.term == status.raft.hard_state.term);
    /* The log before the snapshot no longer counts towards the next checkpoint. */
    skein_assert(leader->checkpoint.covered_log_bytes == leader->checkpoint.log_bytes);
    skein_assert(leader->checkpoint.mark_count == 0);
}

/* ---- followers ---- */

/* Appends that the quorum does not need are deferred, but not until the next tick. */
static void
deferred_appends(struct test_cluster *cluster)
{
    uint32_t deferred_count = 0;
    start(cluster);
    const struct peer *peers = leader->host->peers;
    for (uint32_t round = 0; round < 10; round++) {
        for (uint32_t i = 0; i < 4; i++) {
            skein_assert(case_write(leader, 1, 4) == 0);
            deferred_count += peers[0].appends.count + peers[1].appends.count > 0;
        }
        case_sleep(DEFERRED_APPEND_NS_MAX / SIM_MS + 1);
        skein_assert(peers[0].appends.count + peers[1].appends.count == 0);
    }
    skein_assert(deferred_count > 0);
}

/* An entry that commits a transaction on partitions 1 and @other. */
static struct bytes
entry_of_commit(uint8_t other)
{
    uint8_t members[2 * TXN_MEMBER_BYTES] = {1, [TXN_MEMBER_BYTES] = other};
    struct wire_writer out = {0};
    struct entry_writer writer;
    wire_put_u64(&out, TXN_SESSION);
    wire_put_u64(&out, 0);
    wire_put_u8(&out, TXN_COMMIT);
    memset(wire_put_space(&out, TXN_ID_BYTES), 1, TXN_ID_BYTES);
    wire_put_u16(&out, 0); /* nothing is forgotten */
    wire_put_u8(&out, 0);  /* flags */
    wire_put_u64(&out, 0); /* ticket */
    txn_put_list(&out, members, sizeof members);
    entry_begin(&writer, ENTRY_HEADER_BYTES + ENTRY_COMMAND_HEADER_BYTES + out.count, 1, 1);
    entry_add(&writer, bytes_borrow(out.data, out.count), true);
    wire_writer_deinit(&out);
    return entry_end(&writer);
}

static uint32_t
partner_for(struct replica *replica, uint8_t other)
{
    struct raft_entry entry = {.type = RAFT_ENTRY_NORMAL, .data = entry_of_commit(other)};
    const uint32_t partner = partner_on_entry(replica, &entry);
    bytes_unref(&entry.data);
    return partner;
}

/* A driver remembers for a second who led a transaction on the same partitions. */
static void
partners(struct test_cluster *cluster)
{
    start(cluster);
    const uint32_t node = leader->host->options.node;
    struct replica *follower = case_replica(cluster, node % 3 + 1);
    for (uint32_t i = 0; i < cluster->count; i++)
        cluster->machine_ops[i].txn_edition = 1;
    skein_assert(partner_for(follower, 2) == 0 && partner_for(leader, 2) == 0);
    memcpy(leader->host->driver->partners, follower->host->driver->partners,
           sizeof leader->host->driver->partners);
    skein_assert(partner_for(leader, 2) == node && partner_for(leader, 3) == 0);
    /* The leader prefers that node for the entry's quorum. */
    const uint32_t partner = follower->host->options.node;
    struct bytes entry = entry_of_commit(2);
    uint64_t index;
    for (size_t i = 0; i < PARTNER_COUNT; i++)
        leader->host->driver->partners[i].node = partner;
    case_mute(partner);
    skein_assert(replica_view(leader, partner)->accepted_order > 0);
    skein_assert(fence_feed(leader, raft_term(leader->raft), entry, &index) == 0);
    bytes_unref(&entry);
    case_sleep(1);
    skein_assert(replica_view(leader, partner)->accepted_order == 0);
    case_mute(0);
    case_sleep(1100);
    skein_assert(partner_for(leader, 2) == 0);
}

/* The preferred follower belongs to the next quorum, so its appends are never deferred. */
static void
preferred_follower(struct test_cluster *cluster)
{
    start(cluster);
    const uint32_t node = leader->host->options.node % 3 + 1;
    skein_assert(replica_view(leader, node)->accepted_order > 0);
    deferred_append_prefer(leader, 99);
    deferred_append_prefer(leader, node);
    skein_assert(replica_view(leader, node)->accepted_order == 0);
}

/* The snapshot may end with just the entry that was proposed. */
static void
snapshot_ends_at_a_proposal(struct test_cluster *cluster)
{
    start(cluster);
    case_delay(BACKEND_WRITE, ".wal", 100);
    begin_batch(0, (struct batch){.count = 1});
    apply_forget_proposals(leader, last_index() - 1);
    case_sleep(1);
    skein_assert(!batches[0].is_done);
    apply_forget_proposals(leader, last_index());
    skein_scope_join(&scope);
    skein_assert(batches[0].status == -SKEIN_EUNKNOWN);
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
original_checksum(struct bytes command, uint32_t *out_checksum)
{
    *out_checksum = NEEDED;
    return true;
}

/* A session recognizes a retry, although the leader has resolved it to other bytes. */
static void
retry_is_resolved_anew(struct test_cluster *cluster)
{
    static const struct replica_resolver_ops resolver = {
        0, is_needed, do_nothing, do_nothing, resolve_anew, never, original_checksum};
    uint64_t session, total;
    start(cluster);
    skein_assert(replica_session_open(leader, 60000, SKEIN_NEVER, &session) == 0);
    cluster->machine_ops->resolver = &resolver;
    for (uint32_t i = 0; i < 2; i++)
        skein_assert(test_write_once(cluster, 1, session, 1, NEEDED, &total) == 0 && total == 1);
    skein_assert(test_machine(cluster, 1)->seen[REPLACED] == 1);
}

static bool
loses_confirmations(uint32_t from, uint32_t to, struct bytes message)
{
    return to != isolated || case_raft_count(message, RAFT_HEARTBEAT_RESPONSE) == 0;
}

static void
read_once(void *cluster)
{
    uint64_t times;
    skein_assert(test_read(cluster, isolated, 1, &times) == 0);
}

/* The reads that a leader has not confirmed when it steps down begin again at once. */
static void
reads_of_a_former_leader(struct test_cluster *cluster)
{
    start(cluster);
    isolated = leader->host->options.node;
    case_state.passes = loses_confirmations;
    skein_assert(skein_spawn(&scope, "read", read_once, cluster, SKEIN_STACK_LARGE) == 0);
    case_sleep(1);
    skein_assert(replica_transfer(leader, isolated % 3 + 1, case_why) == 0);
    end_batches(2 * CASE_TICK_MS);
}

CASE(gathering, 1)
CASE(failure_answers_at_once, 1)
CASE(resolving, 1)
CASE(overtaken_by_a_snapshot, 3)
CASE(preferred_follower, 3)
CASE(full_machine, 1)
CASE(deferred_appends, 3)
CASE(partners, 3)
CASE(snapshot_ends_at_a_proposal, 1)
CASE(retry_is_resolved_anew, 1)
CASE(reads_of_a_former_leader, 3)

int
cases_proposals(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_gathering),
        cmocka_unit_test(test_failure_answers_at_once),
        cmocka_unit_test(test_resolving),
        cmocka_unit_test(test_overtaken_by_a_snapshot),
        cmocka_unit_test(test_preferred_follower),
        cmocka_unit_test(test_full_machine),
        cmocka_unit_test(test_deferred_appends),
        cmocka_unit_test(test_partners),
        cmocka_unit_test(test_snapshot_ends_at_a_proposal),
        cmocka_unit_test(test_retry_is_resolved_anew),
        cmocka_unit_test(test_reads_of_a_former_leader),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
