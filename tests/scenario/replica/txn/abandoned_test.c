/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a leader ends a transaction whose coordinator has gone silent, after its patience and as
 * the participants' answers require (docs/design/partitions.md). The replica is the first
 * participant, and the scenarios play the second.
 */
#include "tests/scenario/fixture/replicas.h"

#define PATIENCE_MS 500
#define LOOK_MS 100
#define SILENT ((enum txn_verdict)(TXN_ONCE_REFUSED + 1))

static struct replica *replica;
static struct skein_scope scope;
static struct txn_coordinator coordinator;

/* The second participant: what it answers to each op, and a letter for each op that it has got. */
static struct other {
    enum txn_verdict verdicts[TXN_FREEZE + 1];
    char ops[16];
    uint64_t delay_ms;
    bool is_parent; /* of a split, whose record the replica has inherited without being a
                       participant */
    uint32_t waiting_count, waiting_count_max;
} other;

/* The second participant's record number is 77. */
static void
put_participants(struct wire_writer *out, uint64_t own_number)
{
    for (uint32_t partition = 0; partition < 2; partition++) {
        wire_put_u32(out, partition);
        wire_put_u64(out, partition && own_number ? 77 : own_number);
    }
}

static void
answer(struct replica_call *call)
{
    struct txn_request request;
    struct wire_writer participants = {0}, out = {0};
    size_t at = strlen(other.ops);
    EXPECT(txn_request_decode(call->command, &request));
    EXPECT(request.op != TXN_COMMIT || request.record_number == 77 || other.is_parent);
    if (at < sizeof other.ops - 1)
        other.ops[at] = "GLCAF"[request.op];
    call->status = other.verdicts[request.op] == SILENT ? -SKEIN_ENOLEADER : 0;
    if (call->status < 0)
        return;
    put_participants(&participants, replica->sessions->locks.last_record_number);
    txn_reply_encode(
        &out, &(struct txn_reply){other.verdicts[request.op], .list = txn_view(&participants)});
    call->reply = bytes_copy(out.data, out.count);
    wire_writer_deinit(&participants);
    wire_writer_deinit(&out);
}

static void
call_all(struct txn_coordinator *self, struct txn_call *calls, uint32_t count, uint64_t deadline_ns)
{
    EXPECT(count == 2 && calls[0].partition == 0 && calls[1].partition == 1);
    if (++other.waiting_count > other.waiting_count_max)
        other.waiting_count_max = other.waiting_count;
    (void)!skein_sleep(skein_deadline_in(other.delay_ms * MS_NS));
    other.waiting_count--;
    calls[0].call.replica = replica;
    if (other.is_parent)
        answer(&calls[0].call);
    else
        replica_submit_any(&calls[0].call, 1, deadline_ns);
    answer(&calls[1].call);
}

static uint64_t
blocker(void *machine, const struct txn_locks *locks, struct bytes command, bool writes)
{
    return txn_locks_blocker(locks, wire_load(command.data, 4), writes);
}

static void
tune(struct replica_options *options)
{
    struct test_cluster *cluster = options->machine_config;
    cluster->machine_ops->txn_edition = 1;
    cluster->machine_ops->blocker = blocker;
}

static void
start(struct test_cluster *cluster)
{
    fixture.tune = tune;
    replica = fixture_replica(cluster, fixture_start_all(cluster));
    coordinator = (struct txn_coordinator){call_all};
    other = (struct other){0};
    skein_scope_init(&scope);
    fixture_limit_fibers(0);
    EXPECT(txn_recovery_start_all(&coordinator, replica, &scope) == -SKEIN_EAGAIN);
    fixture_limit_fibers(FIXTURE_ANY_COUNT);
    EXPECT(txn_recovery_start_all(&coordinator, replica, &scope) == 0);
}

static void
stop(void)
{
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
}

/* It locks @key, and if it is prepared, it would write that id. */
static void
abandon(uint32_t key, bool is_prepared)
{
    struct wire_writer locks = {0}, commands = {0}, participants = {0};
    struct txn_reply reply;
    wire_put_u64(&locks, key);
    wire_put_u8(&locks, 1);
    if (is_prepared) {
        txn_put_list(&commands, &key, sizeof key);
        put_participants(&participants, 0);
    }
    const struct txn_request lock = {TXN_LOCK,
                                     {key, 1000 + key},
                                     .step = 1,
                                     .patience_ms = PATIENCE_MS,
                                     .locks = txn_view(&locks),
                                     .commands = txn_view(&commands),
                                     .participants = txn_view(&participants)};
    struct replica_call call = {replica, REPLICA_WRITE, .session = TXN_SESSION,
                                .command = txn_request_encode(&lock)};
    replica_submit_any(&call, 1, SKEIN_NEVER);
    EXPECT(call.status == 0 && txn_reply_decode(call.reply, &reply));
    EXPECT(reply.verdict == TXN_HELD);
    bytes_unref(&call.command);
    bytes_unref(&call.reply);
    wire_writer_deinit(&locks);
    wire_writer_deinit(&commands);
    wire_writer_deinit(&participants);
}

static bool
has_records(struct test_cluster *cluster, uint64_t count)
{
    return replica->sessions->locks.record_count == count;
}

/* A reader that waits for the lock sees the outcome at once. */
REPLICA_SCENARIO(outcomes, 1)
{
    static const struct {
        bool is_prepared;
        enum txn_verdict verdict;
        const char *ops;
    } rows[] = {{false, TXN_FROZEN, ""},
                {true, TXN_FROZEN, "FA"},
                {true, TXN_ABSENT, "FA"},
                {true, TXN_COMMITTED, "FCG"}};
    start(cluster);
    for (uint32_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        uint64_t times, begun_ms = clock_ms();
        other = (struct other){.verdicts[TXN_FREEZE] = rows[i].verdict};
        abandon(1 + i, rows[i].is_prepared);
        EXPECT(test_read(cluster, 1, 1 + i, &times) == 0);
        EXPECT_IN(clock_ms() - begun_ms, PATIENCE_MS, PATIENCE_MS + 2 * LOOK_MS + 5);
        sleep_ms(5);
        EXPECT(times == (rows[i].verdict == TXN_COMMITTED) && has_records(cluster, 0));
        EXPECT(strcmp(other.ops, rows[i].ops) == 0);
        EXPECT(replica->parking.recovered_count == 1 + i);
    }
    stop();
}

/* A silent participant may have committed, so the lock stays, and it is asked at each look. The
 * decision stays until all have it, and that is tried each second. */
REPLICA_SCENARIO(silent_participant, 1)
{
    start(cluster);
    other.verdicts[TXN_FREEZE] = other.verdicts[TXN_COMMIT] = SILENT;
    abandon(1, true);
    sleep_ms(PATIENCE_MS + 6 * LOOK_MS);
    EXPECT_IN(strspn(other.ops, "F"), 4, 7);
    EXPECT(replica->sessions->locks.held_count == 1 && replica->parking.recovered_count == 0);
    other = (struct other){.verdicts = {[TXN_FREEZE] = TXN_COMMITTED, [TXN_COMMIT] = SILENT}};
    sleep_ms(2700);
    EXPECT(strcmp(other.ops, "FCCC") == 0 && has_records(cluster, 1));
    other = (struct other){0};
    EXPECT_IN(fixture_await(cluster, has_records, 0), 0, 1000);
    EXPECT(strcmp(other.ops, "CG") == 0 && test_machine(cluster, 1)->total == 1);
    stop();
}

/* They are ended 64 at a time, and wait while there is no fiber, or the replica is a split's copy.
 */
REPLICA_SCENARIO(crowd, 1)
{
    start(cluster);
    other = (struct other){.verdicts[TXN_FREEZE] = TXN_ABSENT, .delay_ms = 3 * LOOK_MS};
    for (uint32_t key = 1; key <= 70; key++)
        abandon(key, true);
    fence_await(replica, 1);
    sleep_ms(2 * PATIENCE_MS);
    fence_await(replica, 0);
    fixture_limit_fibers(0);
    sleep_ms(2 * LOOK_MS);
    EXPECT(other.waiting_count_max == 0);
    fixture_limit_fibers(FIXTURE_ANY_COUNT);
    EXPECT_IN(fixture_await(cluster, has_records, 0), 9 * LOOK_MS, 12 * LOOK_MS);
    EXPECT(other.waiting_count_max == 64);
    stop();
}

static void
write_in_vain(void *cluster)
{
    EXPECT(test_write(cluster, 1, 1) == -SKEIN_ECLOSED);
}

/* A write that waits for a lock was not applied. */
REPLICA_SCENARIO(stop_ends_waiters, 1)
{
    start(cluster);
    stop();
    abandon(1, true);
    skein_scope_init(&scope);
    EXPECT(skein_spawn(&scope, "write", write_in_vain, cluster, SKEIN_STACK_LARGE) == 0);
    sleep_ms(10);
    EXPECT(!list_is_empty(&replica->parking.parked));
    test_cut(cluster, 1);
    skein_scope_join(&scope);
}

static void
read_in_vain(void *cluster)
{
    uint64_t times;
    EXPECT(test_read(cluster, 1, 1, &times) == -SKEIN_EMOVED);
}

/* The key may have gone to another partition while the read waited for its lock. */
REPLICA_SCENARIO(outdated_reader, 1)
{
    struct skein_scope reader;
    start(cluster);
    abandon(1, false);
    skein_scope_init(&reader);
    EXPECT(skein_spawn(&reader, "read", read_in_vain, cluster, SKEIN_STACK_LARGE) == 0);
    sleep_ms(10);
    EXPECT(!list_is_empty(&replica->parking.parked));
    LIST_ENTRY(replica->parking.parked.next, struct request, link)->generation++;
    skein_scope_join(&reader);
    stop();
}

static void
commit(uint32_t key, bool has_participants)
{
    struct wire_writer participants = {0};
    const uint64_t record_number = replica->sessions->locks.last_record_number;
    if (has_participants)
        put_participants(&participants, record_number);
    const struct txn_request request = {TXN_COMMIT,
                                        {key, 1000 + key},
                                        .record_number = record_number,
                                        .participants = txn_view(&participants)};
    struct replica_call call = {replica, REPLICA_WRITE, .session = TXN_SESSION,
                                .command = txn_request_encode(&request)};
    replica_submit_any(&call, 1, SKEIN_NEVER);
    EXPECT(call.status == 0 && replica->sessions->locks.held_count == 0);
    bytes_unref(&call.command);
    bytes_unref(&call.reply);
    wire_writer_deinit(&participants);
}

/* A decision is forgotten after twice the patience, even if the replica is not among its
 * participants.
 */
REPLICA_SCENARIO(foreign_decisions, 1)
{
    start(cluster);
    other.is_parent = true;
    for (uint32_t key = 1; key <= 2; key++) {
        abandon(key, true);
        commit(key, key == 1);
        EXPECT_IN(fixture_await(cluster, has_records, 0), 2 * PATIENCE_MS,
                  2 * PATIENCE_MS + 9 * LOOK_MS);
    }
    stop();
}

REPLICA_SCENARIO(stop_ends_recovery, 1)
{
    start(cluster);
    other.delay_ms = 10000;
    abandon(1, true);
    sleep_ms(2 * PATIENCE_MS);
    const uint64_t begun_ms = clock_ms();
    EXPECT(other.waiting_count == 1);
    stop();
    EXPECT_IN(clock_ms() - begun_ms, 0, 5);
}
