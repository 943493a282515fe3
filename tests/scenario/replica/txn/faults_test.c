/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a transaction is applied everywhere or nowhere, says which, and leaves no lock or record,
 * whatever happens to each of its messages and to those of its recovery. Without faults it sends
 * only what docs/design/partitions.md lists. All coordinators call through a tap. */
#include <fnmatch.h>

#include "replica/txn/txn_snapshot.h"
#include "replica/txn/participant.h"
#include "tests/scenario/fixture/partitions.h"

#define PART_COUNT 3u /* the transaction writes to the first two, and only reads the third */
#define EVERY_PART 7u
#define ID_COUNT_MAX 512u
#define READ (TXN_FREEZE + 1) /* in place of an op */
#define PATIENCE_MS 1500u

enum fault {
    FAULT_NONE,
    FAULT_REFUSED,
    FAULT_BUSY,
    FAULT_REQUEST_LOST,
    FAULT_REPLY_LOST,
    FAULT_LATE,   /* it arrives after recovery has begun */
    FAULT_ECHO,   /* a copy arrives after the transaction has ended */
    FAULT_DEATH,  /* it is lost, like all that the coordinator sends later */
    FAULT_LOCKED, /* it is answered as if a lock were in its way */
    FAULT_END
};

struct trouble {
    enum fault fault;
    uint32_t op, parts;
    uint32_t skip_count, count; /* of the rounds with that op */
};

/* What the tap has seen of one attempt, with a bit for each part. */
struct history {
    struct txn_id id;
    uint32_t participants, prepared, may_be_committed;
};

static struct tap {
    void (*call_all)(struct txn_coordinator *, struct txn_call *, uint32_t, uint64_t);
    struct skein_fiber *fiber; /* the scenario's; all others are recoveries */
    uint8_t keys[PART_COUNT];
    uint32_t partitions[PART_COUNT]; /* ascending */
    struct history histories[ID_COUNT_MAX];
    uint32_t history_count;
    struct txn_stats stats;
    uint32_t recovery_rounds[READ]; /* by op */
    struct trial {
        struct trouble troubles[2];
        uint32_t recovery_loss_percent, recovery_count, attempt_count;
        bool is_dead;
        uint32_t patience_ms, recovery_delay_ms, forgotten_count;
        struct txn_call echo;
        char rounds[256]; /* a letter for each of the scenario's; W is a LOCK that waits */
    } now;
} tap;

static uint32_t
bit_of(uint32_t partition)
{
    for (uint32_t i = 0; i < PART_COUNT; i++)
        if (tap.partitions[i] == partition)
            return 1u << i;
    EXPECT(!"a call goes to a partition that has none of the keys");
    return 0;
}

static struct history *
history_of(struct txn_id id)
{
    for (uint32_t i = 0; i < tap.history_count; i++)
        if (tap.histories[i].id.random == id.random &&
            tap.histories[i].id.timestamp == id.timestamp)
            return &tap.histories[i];
    EXPECT(tap.history_count < ID_COUNT_MAX);
    tap.histories[tap.history_count] = (struct history){id};
    return &tap.histories[tap.history_count++];
}

static struct txn_request
request_of(const struct txn_call *call)
{
    struct txn_request request = {(enum txn_op)READ};
    EXPECT(call->call.kind == REPLICA_READ || txn_request_decode(call->call.command, &request));
    return request;
}

/* The rules of the protocol, for a request that is being sent. */
static void
judge(const struct txn_call *call, bool is_recovery)
{
    struct txn_request request = request_of(call);
    if (request.op == READ)
        return;
    struct history *history = history_of(request.id);
    struct wire_reader in = wire_reader_of(request.forgotten.data, request.forgotten.count);
    while (wire_left(&in) > 0) {
        const struct history *forgotten = history_of(txn_get_id(&in));
        tap.now.forgotten_count++;
        EXPECT(forgotten->participants && forgotten->may_be_committed == forgotten->participants);
    }
    for (size_t at = 0; at < request.participants.count; at += TXN_PARTICIPANT_BYTES)
        history->participants |= bit_of((uint32_t)wire_load(request.participants.data + at, 4));
    if (request.op == TXN_COMMIT)
        EXPECT(history->participants && history->prepared == history->participants &&
               (history->may_be_committed || !(request.flags & TXN_FORCED)));
    EXPECT(!is_recovery ||
           (request.op != TXN_LOCK && (request.op != TXN_COMMIT || (request.flags & TXN_FORCED))));
    if (request.op != TXN_LOCK)
        return;
    EXPECT(history == &tap.histories[0] || history->id.timestamp > history[-1].id.timestamp);
    EXPECT(request.participants.count > 0 || request.commands.count == 0);
    tap.now.patience_ms = request.patience_ms;
}

static void
deliver(struct txn_coordinator *coordinator, struct txn_call *call, uint64_t deadline_ns)
{
    struct txn_request request = request_of(call);
    struct txn_reply reply;
    uint32_t bit = bit_of(call->partition);
    if (request.op == TXN_COMMIT)
        history_of(request.id)->may_be_committed |= bit;
    tap.call_all(coordinator, call, 1, deadline_ns);
    if (request.op == TXN_LOCK && request.participants.count > 0 && call->call.status == 0 &&
        txn_reply_decode(call->call.reply, &reply) && reply.verdict == TXN_HELD)
        history_of(request.id)->prepared |= bit;
}

static void
suffer(struct txn_coordinator *coordinator, struct txn_call *call, enum fault fault,
       uint64_t deadline_ns)
{
    static const uint8_t conflict[21] = {TXN_CONFLICT, [13] = TXN_RIVAL_UNKNOWN};
    bool is_read = call->call.kind == REPLICA_READ;
    if (fault == FAULT_ECHO && !tap.now.echo.call.command.count) {
        tap.now.echo = *call;
        tap.now.echo.call.command = bytes_ref(call->call.command);
    }
    if (fault == FAULT_NONE || fault == FAULT_ECHO || fault == FAULT_LATE) {
        deliver(coordinator, call, fault == FAULT_LATE ? soon() : deadline_ns);
        return;
    }
    if (fault == FAULT_REPLY_LOST) {
        deliver(coordinator, call, deadline_ns);
        bytes_unref(&call->call.reply);
    }
    call->call.reply =
        fault == FAULT_LOCKED ? bytes_copy(conflict, sizeof conflict) : (struct bytes){0};
    call->call.status = fault == FAULT_LOCKED               ? 0
                        : fault == FAULT_BUSY               ? -SKEIN_EBUSY
                        : fault == FAULT_REFUSED || is_read ? -SKEIN_ENOLEADER
                                                            : -SKEIN_EUNKNOWN;
}

static struct trouble
note_round(const struct txn_call *calls, uint32_t count)
{
    struct txn_request request = request_of(calls);
    size_t at = strlen(tap.now.rounds);
    bool waits = request.op == TXN_LOCK && (request.flags & TXN_WAIT);
    /* Waiting at several partitions at once could deadlock. */
    EXPECT(count == 1 || !waits);
    if (at + 1 < sizeof tap.now.rounds)
        tap.now.rounds[at] = waits ? 'W' : "FLCAZR"[request.op];
    if (tap.now.is_dead)
        return (struct trouble){FAULT_DEATH, request.op, EVERY_PART};
    for (struct trouble *one = tap.now.troubles; one < tap.now.troubles + 2; one++) {
        if (one->op != request.op || one->count == 0)
            continue;
        if (one->skip_count > 0) {
            one->skip_count--;
            continue;
        }
        one->count--;
        tap.now.is_dead = one->fault == FAULT_DEATH;
        return *one;
    }
    return (struct trouble){0};
}

static void
tap_call_all(struct txn_coordinator *coordinator, struct txn_call *calls, uint32_t count,
             uint64_t deadline_ns)
{
    /* A renewal comes from a fiber of its own, but is no recovery. */
    if (request_of(calls).op == TXN_LOCK && request_of(calls).step == 0) {
        if (tap.now.troubles[0].fault != FAULT_LATE) /* which holds up renewals too */
            tap.call_all(coordinator, calls, count, deadline_ns);
        else
            for (uint32_t i = 0; i < count; i++)
                calls[i].call.status = -SKEIN_EUNKNOWN;
        return;
    }
    bool is_recovery = skein_fiber_self() != tap.fiber;
    struct trouble trouble = is_recovery ? (struct trouble){0} : note_round(calls, count);
    tap.now.recovery_count += is_recovery;
    if (is_recovery) {
        tap.recovery_rounds[request_of(calls).op]++;
        sleep_ms(tap.now.recovery_delay_ms);
    }
    for (uint32_t i = 0; i < count; i++) {
        judge(&calls[i], is_recovery);
        if (is_recovery && prng_chance(&scenario.random, tap.now.recovery_loss_percent, 100)) {
            bool arrives =
                tap.now.recovery_loss_percent < 100 && prng_chance(&scenario.random, 1, 2);
            trouble.fault = arrives ? FAULT_REPLY_LOST : FAULT_REQUEST_LOST;
            trouble.parts |= bit_of(calls[i].partition);
        }
    }
    for (uint32_t i = 0; i < count; i++)
        if (!(trouble.parts & bit_of(calls[i].partition)))
            deliver(coordinator, &calls[i], deadline_ns);
    if (trouble.fault == FAULT_LATE)
        sleep_ms(PATIENCE_MS + 500);
    for (uint32_t i = 0; i < count; i++)
        if (trouble.parts & bit_of(calls[i].partition))
            suffer(coordinator, &calls[i], trouble.fault, deadline_ns);
}

static struct txn_coordinator *
own_coordinator(void)
{
    return partition_coordinator(partition_api_shard(t.node));
}

static void
open_tap(void)
{
    (void)settle(ROOT_COUNT);
    await_leaders();
    tap = (struct tap){own_coordinator()->call_all, skein_fiber_self()};
    for (uint32_t id = 0, count = 0; count < PART_COUNT; id++) {
        for (uint8_t key = 0; key < SIM_COUNTER_COUNT; key++) {
            if (owner_of(key)->id == id) {
                tap.keys[count] = key;
                tap.partitions[count++] = id;
                break;
            }
        }
    }
    for (uint32_t number = 1; number <= ROOT_COUNT; number++) {
        struct partition_host *host = partitions_of(number);
        for (unsigned i = 0; i < host->shard_count; i++)
            partition_coordinator(host->shards[i])->call_all = tap_call_all;
    }
}

/* ---- trials ---- */

/* Of all replicas. */
static struct txn_status
total_status(void)
{
    struct txn_status total = {0}, one;
    for (uint32_t i = 0; i < ROOT_COUNT * PART_COUNT; i++) {
        txn_status(replica_on(1 + i / PART_COUNT, tap.partitions[i % PART_COUNT]), &one);
        total.lock_count += one.lock_count;
        total.record_count += one.record_count;
        total.parked_count += one.parked_count;
        total.recovered += one.recovered;
    }
    return total;
}

static uint64_t
leader_locks(uint32_t part)
{
    struct txn_status status;
    txn_status(replica_on(leader_of(tap.partitions[part]), tap.partitions[part]), &status);
    return status.lock_count;
}

static bool
has_locks(void)
{
    return leader_locks(0) + leader_locks(1) + leader_locks(2) > 0;
}

static int
read_all(struct skein_transaction *transaction, void *arg)
{
    tap.now.attempt_count++;
    for (uint32_t i = 0; i < PART_COUNT; i++) {
        uint64_t value;
        ssize_t n = skein_transaction_read(transaction, &tap.keys[i], 1, &value, 8);
        if (n < 0)
            return (int)n;
        EXPECT(n == 8 && value == t.counts[tap.keys[i]]);
    }
    return 7;
}

static int
update(struct skein_transaction *transaction, void *arg)
{
    int rc = read_all(transaction, arg);
    for (uint32_t i = 0; i < 2 && rc >= 0; i++)
        rc = skein_transaction_write(transaction, &tap.keys[i], 1);
    return rc < 0 ? rc : 7;
}

/* Runs a transaction, and keeps the statistics that its coordinator should have. */
static int
transact(skein_transaction_fn *body, uint64_t deadline_ns)
{
    const struct txn_stats *stats = &own_coordinator()->stats;
    uint64_t conflicts = stats->conflicts;
    int rc = skein_partitions_transact(t.node, body, NULL, deadline_ns);
    tap.stats.committed += rc >= 0;
    tap.stats.unknown += rc == -SKEIN_EUNKNOWN;
    tap.stats.aborted += rc < 0 && rc != -SKEIN_EUNKNOWN;
    EXPECT(stats->started == ++tap.stats.started && stats->committed == tap.stats.committed);
    EXPECT(stats->unknown == tap.stats.unknown && stats->aborted == tap.stats.aborted);
    EXPECT(rc < 0 || stats->conflicts - conflicts == tap.now.attempt_count - 1);
    return rc;
}

/* Waits for recovery, and checks that the outcome of `update` is what @rc has said. */
static void
check_outcome(int rc, uint64_t within_ms)
{
    uint64_t begun_ns = skein_now_ns();
    for (; has_locks(); sleep_ms(20))
        EXPECT(ms_since(begun_ns) < within_ms);
    uint64_t added = read_counter(tap.keys[0]) - t.counts[tap.keys[0]];
    EXPECT(rc == -SKEIN_EUNKNOWN ? added <= 1 : added == (rc >= 0));
    t.counts[tap.keys[0]] += added;
    EXPECT(read_counter(tap.keys[1]) == (t.counts[tap.keys[1]] += added));
}

static void
expect_rounds(const char *rounds)
{
    snprintf(t.why, sizeof t.why, "%s, not %s", tap.now.rounds, rounds);
    EXPECT(fnmatch(rounds, tap.now.rounds, 0) == 0);
    tap.now = (struct trial){0};
}

/* Everything is forgotten in the end, and nothing is applied late. */
static void
close_tap(void)
{
    tap.now = (struct trial){0};
    for (uint64_t begun_ns = skein_now_ns(); total_status().record_count > 0; sleep_ms(100))
        EXPECT(ms_since(begun_ns) < 20000);
    EXPECT(total_status().lock_count == 0 && total_status().parked_count == 0);
    increment_all();
}

static void
try_trouble(struct trouble trouble, uint32_t recovery_loss_percent)
{
    enum fault fault = trouble.fault;
    bool is_commit = trouble.op == TXN_COMMIT;
    bool is_known_to_fail = !is_commit && (fault == FAULT_BUSY || fault == FAULT_DEATH);
    /* One answer to a COMMIT decides. Late ones find their records frozen, or aborted. */
    bool is_unknown = is_commit && trouble.parts == EVERY_PART && fault != FAULT_BUSY &&
                      fault != FAULT_ECHO && (fault != FAULT_LATE || recovery_loss_percent < 100);
    bool leaves_locks = fault == FAULT_DEATH || (fault == FAULT_LATE && recovery_loss_percent) ||
                        (is_commit && (fault == FAULT_REFUSED || fault == FAULT_REQUEST_LOST));
    tap.now = (struct trial){{trouble}, recovery_loss_percent};
    snprintf(t.why, sizeof t.why, "op %u, fault %d at %u, %u%% of recovery lost", trouble.op, fault,
             trouble.parts, recovery_loss_percent);
    int rc = transact(update, soon());
    EXPECT(is_known_to_fail ? rc == (fault == FAULT_BUSY ? -SKEIN_EBUSY : -SKEIN_ENOLEADER)
           : is_unknown     ? rc == -SKEIN_EUNKNOWN || (fault == FAULT_LATE && rc == 7)
                            : rc == 7);
    EXPECT(tap.now.attempt_count <= 2 && (leaves_locks || !has_locks()));
    if (fault == FAULT_LATE && is_commit && recovery_loss_percent == 100)
        EXPECT(!has_locks());
    if (tap.now.echo.call.command.count) {
        struct txn_call echo = tap.now.echo;
        check_outcome(rc, 0);
        tap.now = (struct trial){0};
        rc = transact(update, soon()); /* it has the first one forgotten */
        tap.call_all(own_coordinator(), &echo, 1, soon());
        bytes_unref(&echo.call.command);
        bytes_unref(&echo.call.reply);
    }
    bool recovers = has_locks();
    if (recovers) { /* recovery does not begin early, and goes on through losses */
        sleep_ms(fault == FAULT_LATE ? 0 : PATIENCE_MS - 200);
        EXPECT(has_locks());
        sleep_ms(recovery_loss_percent ? 800 : 0);
    }
    tap.now.recovery_loss_percent = 0;
    check_outcome(rc, 700);
    sleep_ms(recovers ? 150 : 0);
}

static void
lose_messages(enum txn_op op)
{
    static const uint32_t losses[] = {0, 50, 100};
    open_tap();
    for (enum fault fault = FAULT_REFUSED; fault <= FAULT_DEATH; fault++) {
        for (uint32_t turn = 0; turn < 2; turn++) {
            uint32_t parts =
                turn ? EVERY_PART : (uint32_t)prng_range(&scenario.random, 1, EVERY_PART - 1);
            bool needs_recovery = fault == FAULT_LATE || fault == FAULT_DEATH ||
                                  (op == TXN_COMMIT && fault == FAULT_REQUEST_LOST);
            for (size_t i = 0; i < (needs_recovery ? BASE_COUNT_OF(losses) : 1); i++)
                try_trouble((struct trouble){fault, op, parts, .count = 1}, losses[i]);
        }
    }
    EXPECT(total_status().recovered > 0 && tap.recovery_rounds[TXN_ABORT] > 0);
    close_tap();
    EXPECT(tap.recovery_rounds[TXN_COMMIT] > 0 && tap.recovery_rounds[TXN_FORGET] > 0);
}

PARTITION_SCENARIO(lose_locks, {.partition_count = 4})
{
    lose_messages(TXN_LOCK);
}

PARTITION_SCENARIO(lose_commits, {.partition_count = 4})
{
    lose_messages(TXN_COMMIT);
}

/* ---- what a transaction sends ---- */

/* Another transaction's request to the second part. Its LOCK takes that part's key. */
static void
interfere(enum txn_op op, uint64_t timestamp)
{
    uint8_t lock[TXN_LOCK_BYTES] = {[8] = true};
    wire_store(lock, txn_key_hash(&tap.keys[1], 1), 8);
    struct txn_request request = {
        op,        {timestamp, 1},       .generation = owner_of(tap.keys[1])->generation,
        .step = 1, .patience_ms = 60000, .locks = bytes_borrow(lock, sizeof lock)};
    struct txn_call call = {
        tap.partitions[1],
        {.kind = REPLICA_WRITE, .session = TXN_SESSION, .command = txn_request_encode(&request)}};
    tap.call_all(own_coordinator(), &call, 1, soon());
    EXPECT(call.call.status == 0);
    bytes_unref(&call.call.command);
    bytes_unref(&call.call.reply);
}

static int
overtaken(struct skein_transaction *transaction, skein_transaction_fn *body)
{
    int rc = body(transaction, NULL);
    uint8_t key = tap.keys[2];
    if (tap.now.attempt_count == 1) {
        EXPECT(skein_partitions_write(t.node, &key, 1, &key, 1, NULL, 0, soon()) == 8);
        t.counts[key]++;
    }
    return rc;
}

static int
overtaken_update(struct skein_transaction *transaction, void *arg)
{
    return overtaken(transaction, update);
}

static int
overtaken_read(struct skein_transaction *transaction, void *arg)
{
    return overtaken(transaction, read_all);
}

static int
read_one(struct skein_transaction *transaction, void *arg)
{
    tap.now.attempt_count++;
    return (int)skein_transaction_read(transaction, &tap.keys[0], 1, NULL, 0);
}

static int
read_forever(struct skein_transaction *transaction, void *arg)
{
    int rc;
    while ((rc = read_one(transaction, arg)) >= 0)
        continue;
    return rc;
}

static int
write_both(struct skein_transaction *transaction, void *arg)
{
    tap.now.attempt_count++;
    int rc = skein_transaction_write(transaction, &tap.keys[0], 1);
    return rc < 0 || (rc = skein_transaction_write(transaction, &tap.keys[1], 1)) < 0 ? rc : 7;
}

static void
succeed(skein_transaction_fn *body, const char *rounds)
{
    check_outcome(transact(body, soon()) == 7 ? 7 : -SKEIN_EINVALID, 0);
    expect_rounds(rounds);
}

PARTITION_SCENARIO(count_rounds, {.partition_count = 4})
{
    open_tap();
    for (uint32_t i = 0; i < 5; i++)
        succeed(update, "RRRLC");
    sleep_ms(200); /* each has had its predecessor forgotten */
    EXPECT(total_status().record_count == ROOT_COUNT * PART_COUNT && tap.now.recovery_count == 0);
    check_outcome(transact(update, soon()), 0);
    EXPECT(tap.now.forgotten_count == PART_COUNT);
    expect_rounds("RRRLC");
    EXPECT(transact(read_one, soon()) == 8);
    expect_rounds("R");
    EXPECT(transact(read_all, soon()) == 7 && !has_locks());
    expect_rounds("RRRLA");

    /* After a conflict it locks and reads in one round, and needs no check. A reader keeps its
     * locks. */
    succeed(overtaken_update, "RRRLALLC");
    EXPECT(transact(overtaken_read, soon()) == 7 && !has_locks());
    expect_rounds("RRRLA");

    /* It waits for a silent partition without locks, and takes that for no conflict. */
    tap.now.troubles[0] = (struct trouble){FAULT_REFUSED, TXN_LOCK, 2, .count = 1};
    check_outcome(transact(update, soon()), 0);
    EXPECT(tap.now.patience_ms == PATIENCE_MS);
    expect_rounds("RRRLAFRRRLC");
    tap.now.troubles[0] = (struct trouble){FAULT_REFUSED, READ, 2, .skip_count = 1, .count = 1};
    succeed(update, "RRFRRRLC");

    /* Where it may not queue, it waits alone, and the next transaction queues again. */
    tap.now.troubles[0] = (struct trouble){FAULT_LOCKED, TXN_LOCK, 2, .count = 1};
    succeed(write_both, "LAWLC");
    succeed(write_both, "LC");

    /* A clock that is far ahead elsewhere costs one attempt, once. */
    uint64_t future_us = skein_wall_ns() / 1000 + UINT64_C(3600000000);
    interfere(TXN_FREEZE, future_us);
    succeed(update, "RRRLALLC");
    succeed(update, "RRRLC");

    /* A lock that stays is waited for, not polled, and the error says so. */
    interfere(TXN_LOCK, future_us + 100);
    uint64_t begun_ns = skein_now_ns();
    tap.now.troubles[0] = (struct trouble){FAULT_LOCKED, TXN_LOCK, 1, .count = 1};
    EXPECT(transact(write_both, in_ms(500)) == -SKEIN_EBUSY && tap.now.attempt_count >= 2);
    EXPECT(ms_since(begun_ns) >= 400 && ms_since(begun_ns) < 600 && leader_locks(0) == 0);
    interfere(TXN_ABORT, future_us + 100);
    tap.now = (struct trial){{{FAULT_REFUSED, TXN_LOCK, 2, .count = UINT32_MAX}}};
    sleep_ms(200);
    /* The refusing partition has a live leader, so a deadline during its round is only a timeout.
     */
    int rc = transact(write_both, in_ms(100));
    EXPECT(rc == -SKEIN_ENOLEADER || rc == -SKEIN_ETIMEDOUT);
    tap.now = (struct trial){0};
    EXPECT(transact(read_forever, in_ms(500)) == -SKEIN_ETIMEDOUT);
    check_outcome(-SKEIN_EBUSY, 2 * PATIENCE_MS);
    close_tap();
}

/* ---- contention ---- */

#define RIVAL_COUNT 12u
#define RIVAL_TURN_COUNT 4u

/* Reads two counters, and increments both. */
static int
add_to_pair(struct skein_transaction *transaction, void *arg)
{
    const uint8_t *keys = arg;
    int rc = 0;
    for (uint32_t i = 0; i < 2 && rc >= 0; i++)
        rc = (int)skein_transaction_read(transaction, &keys[i], 1, NULL, 0);
    for (uint32_t i = 0; i < 2 && rc >= 0; i++)
        rc = skein_transaction_write(transaction, &keys[i], 1);
    return rc;
}

static void
rival_main(void *arg)
{
    for (uint32_t i = 0; i < RIVAL_TURN_COUNT; i++) {
        uint8_t keys[2] = {(uint8_t)prng_below(&scenario.random, SIM_COUNTER_COUNT)};
        keys[1] = (uint8_t)((keys[0] + prng_range(&scenario.random, 1, SIM_COUNTER_COUNT - 1)) %
                            SIM_COUNTER_COUNT);
        EXPECT_IS(skein_partitions_transact(t.node, add_to_pair, keys, in_ms(*(uint64_t *)arg)), 0);
        t.counts[keys[0]]++;
        t.counts[keys[1]]++;
    }
}

/* A service's transactions queue for their keys, and none is lost or refused on slow disks. */
PARTITION_SCENARIO(rivals_on_slow_disks, {.partition_count = 4})
{
    struct skein_scope scope;
    uint64_t timeout_ms = 10000;
    (void)settle(ROOT_COUNT);
    await_leaders();
    for (uint32_t number = 1; number <= ROOT_COUNT; number++)
        sim_disk_faults(disk_of(number))->sync_delay_ns = 100 * MS_NS;
    skein_scope_init(&scope);
    for (uint32_t i = 0; i < RIVAL_COUNT; i++)
        EXPECT(skein_spawn(&scope, "rival", rival_main, &timeout_ms, SKEIN_STACK_LARGE) == 0);
    skein_scope_join(&scope);
    EXPECT(own_coordinator()->stats.conflicts > 0);
    for (uint32_t number = 1; number <= ROOT_COUNT; number++)
        sim_disk_faults(disk_of(number))->sync_delay_ns = 0;
    increment_all();
}

/* ---- locks that are held for long ---- */

struct capture {
    uint64_t ms, patience_ns;
    int status;
};

static int
capture(void *arg, uint64_t patience_ns)
{
    struct capture *capture = arg;
    capture->patience_ns = patience_ns;
    for (uint32_t i = 0; i < PART_COUNT; i++)
        EXPECT(leader_locks(i) == 1 && read_counter(tap.keys[i]) == t.counts[tap.keys[i]]);
    sleep_ms(capture->ms);
    return capture->status;
}

static int
hold(uint32_t attempt, uint32_t generation_error, struct capture *arg)
{
    struct txn_target targets[PART_COUNT];
    for (uint32_t i = 0; i < PART_COUNT; i++)
        targets[i] = (struct txn_target){tap.partitions[i], owner_of(tap.keys[i])->generation};
    targets[1].generation -= generation_error;
    struct txn_snapshot snapshot = {targets, PART_COUNT, attempt, capture, arg};
    int rc = txn_hold_snapshot(own_coordinator(), &snapshot, soon());
    EXPECT(!has_locks());
    return rc;
}

/* It works for 2 s under its locks, which is longer than participants wait at first. */
static int
work_long(struct txn *txn, void *arg)
{
    txn_want(txn_part(txn, tap.partitions[0], owner_of(tap.keys[0])->generation), TXN_ALL, true);
    int rc = txn_lock(txn);
    if (rc < 0)
        return rc;
    tap.now.attempt_count++;
    sleep_ms(2000);
    txn_allow(txn, 2 * SECOND_NS);
    return txn_release(txn);
}

/* Far more coordinators die than recoveries run at once. Each record gets only one at a time. */
PARTITION_SCENARIO(abandon_many, {.partition_count = 4})
{
    open_tap();
    for (uint64_t timestamp = 1; timestamp <= 100; timestamp++) {
        uint8_t lock[TXN_LOCK_BYTES] = {(uint8_t)timestamp},
                participant[TXN_PARTICIPANT_BYTES] = {0};
        wire_store(participant, tap.partitions[0], 4);
        struct txn_request request = {TXN_LOCK,
                                      {timestamp, timestamp},
                                      .generation = owner_of(tap.keys[0])->generation,
                                      .step = 1,
                                      .patience_ms = PATIENCE_MS,
                                      .locks = bytes_borrow(lock, sizeof lock),
                                      .participants =
                                          bytes_borrow(participant, sizeof participant)};
        struct txn_call call = {tap.partitions[0],
                                {.kind = REPLICA_WRITE,
                                 .session = TXN_SESSION,
                                 .command = txn_request_encode(&request)}};
        tap.call_all(own_coordinator(), &call, 1, soon());
        bytes_unref(&call.call.command);
        bytes_unref(&call.call.reply);
    }
    EXPECT(leader_locks(0) == 100);
    tap.now.recovery_delay_ms = 300;
    sleep_ms(PATIENCE_MS + 1500);
    EXPECT(!has_locks() && tap.recovery_rounds[TXN_FREEZE] == 100);
    EXPECT(total_status().recovered == 100);
    close_tap();
}

PARTITION_SCENARIO(hold_locks, {.partition_count = 4})
{
    struct capture quick = {300}, slow = {2000}, failing = {.status = -EIO};
    open_tap();
    EXPECT(hold(0, 0, &quick) == 0 && quick.patience_ns > quick.ms * MS_NS);
    EXPECT(hold(0, 0, &failing) == -EIO && hold(0, 1, &quick) == -SKEIN_ESTALE);
    /* Recovery lets the writers in again, so that capture is not of one instant. */
    EXPECT(hold(0, 0, &slow) == -SKEIN_ESTALE);
    EXPECT(hold(3, 0, &slow) == 0 && slow.patience_ns == 8 * quick.patience_ns);
    /* Renewals let a late attempt's capture outlast the timeout of its locks. */
    struct capture slowest = {7500};
    EXPECT(hold(4, 0, &slowest) == 0 && tap.now.patience_ms < 7000);
    struct txn txn = {own_coordinator(), in_ms(1000)};
    EXPECT(txn_run(&txn, work_long, NULL) == 0 && tap.now.attempt_count == 2);
    EXPECT(tap.now.patience_ms > 4 * 2000);
    close_tap();
}

static struct {
    uint32_t parts;  /* a bit for each whose edition has no transactions */
    uint32_t rising; /* those of them that get transactions during the capture */
    uint32_t capture_count;
} older;

static void
call_older(struct txn_coordinator *coordinator, struct txn_call *calls, uint32_t count,
           uint64_t deadline_ns)
{
    for (struct txn_call *call = calls; call < calls + count; call++) {
        uint32_t part = 0;
        while (tap.partitions[part] != call->partition)
            part++;
        if (older.parts >> part & 1)
            call->call.status = -SKEIN_EINVALID;
        else
            tap.call_all(own_coordinator(), call, 1, deadline_ns);
    }
}

static int
capture_older(void *arg, uint64_t patience_ns)
{
    for (uint32_t i = 0; i < PART_COUNT; i++)
        EXPECT(leader_locks(i) == !(older.parts >> i & 1));
    older.parts &= ~older.rising;
    older.capture_count++;
    return 0;
}

/* The other partitions are locked all the same. One that gets transactions may have missed one. */
PARTITION_SCENARIO(hold_older_partitions, {.partition_count = 4})
{
    struct txn_coordinator coordinator = {.call_all = call_older};
    struct txn_target targets[PART_COUNT];
    const struct txn_snapshot snapshot = {targets, PART_COUNT, 0, capture_older};
    open_tap();
    for (uint32_t i = 0; i < PART_COUNT; i++)
        targets[i] = (struct txn_target){tap.partitions[i], owner_of(tap.keys[i])->generation};
    for (uint32_t parts = 0; parts < 1u << PART_COUNT; parts++) {
        for (uint32_t rising = 0; rising <= PART_COUNT; rising++) {
            older.parts = parts;
            older.rising = parts & 1u << rising;
            older.capture_count = 0;
            EXPECT(txn_hold_snapshot(&coordinator, &snapshot, soon()) ==
                   (older.rising ? -SKEIN_ESTALE : 0));
            EXPECT(older.capture_count == 1 && !has_locks());
        }
    }
    txn_coordinator_deinit(&coordinator);
    close_tap();
}
