/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a coordinator asks for twice the time after it has lost its locks, and only then, sends
 * each lock once, and paces what it repeats. The scenario answers in place of the two participants.
 */
#include "replica/txn/txn_snapshot.h"
#include "tests/scenario/fixture/partitions.h"

#define PATIENCE_MS 1500u

static struct txn_coordinator coordinator;

static struct trial {
    /* A letter for each round with the op `troubled`; later ones succeed. The letters are Absent,
     * Conflict and Frozen, a Garbled reply, no leader (Silent), Busy, and a reply after Two
     * seconds. A dot is a success. */
    const char *answers;
    uint32_t troubled; /* an op, or TXN_FREEZE for plain reads */
    size_t command_bytes;
    bool only_reads;
    /* What was sent: a letter for each round, and of the last LOCK its numbers. */
    char rounds[64];
    uint32_t call_count, patience_ms, lock_count, attempt_count;
    uint64_t left_ms;
    bool is_exclusive; /* its first lock */
} now;

static void
answer(struct txn_call *call, const struct txn_request *request, char letter)
{
    struct wire_writer out = {0};
    struct txn_reply reply = {letter == 'A'               ? TXN_ABSENT
                              : letter == 'C'             ? TXN_CONFLICT
                              : letter == 'F'             ? TXN_FROZEN
                              : request->op == TXN_COMMIT ? TXN_COMMITTED
                                                          : TXN_HELD};
    if (request->queries.count > 0) /* each query is its own reply */
        reply.list = request->queries;
    txn_reply_encode(&out, &reply);
    call->call.status = letter == 'S' ? -SKEIN_ENOLEADER : letter == 'B' ? -SKEIN_EBUSY : 0;
    if (call->call.status == 0)
        call->call.reply = bytes_copy(out.data, letter == 'G' ? 1 : out.count);
    wire_writer_deinit(&out);
}

static void
call_all(struct txn_coordinator *unused, struct txn_call *calls, uint32_t count,
         uint64_t deadline_ns)
{
    struct txn_request request = {TXN_FREEZE};
    EXPECT(calls->call.kind == REPLICA_READ || txn_request_decode(calls->call.command, &request));
    bool is_troubled = request.op == now.troubled && now.answers[0];
    const char *letter = is_troubled ? now.answers++ : ".";
    size_t at = strlen(now.rounds);
    if (at + 1 < sizeof now.rounds)
        now.rounds[at] = "FLCAR"[request.op];
    if (request.op == TXN_LOCK) {
        now.call_count = count;
        now.patience_ms = request.patience_ms;
        now.lock_count = (uint32_t)(request.locks.count / TXN_LOCK_BYTES);
        now.is_exclusive = now.lock_count > 0 && request.locks.data[8];
        now.left_ms = (deadline_ns - skein_now_ns()) / MS_NS;
    }
    sleep_ms(*letter == 'T' ? 2000 : 0);
    for (uint32_t i = 0; i < count; i++)
        answer(&calls[i], &request, *letter);
}

/* It locks one key, and then prepares with a second key, in the same partition. */
static int
lock_twice(struct txn *txn, void *arg)
{
    struct txn_part *part = txn_part(txn, 1, 0);
    now.attempt_count++;
    txn_want(part, 10, false);
    int rc = txn_lock(txn);
    if (rc < 0 || now.only_reads)
        return rc < 0 ? rc : txn_release(txn);
    uint8_t *command = mem_zalloc(now.command_bytes + 1);
    txn_want(part, 20, true);
    txn_write(part, bytes_borrow(command, now.command_bytes));
    mem_free(command);
    return (rc = txn_prepare(txn)) < 0 ? rc : txn_commit(txn);
}

static int
run(struct trial trial, int (*body)(struct txn *txn, void *arg), uint64_t ms)
{
    struct txn txn = {&coordinator, in_ms(ms)};
    now = trial;
    int rc = txn_run(&txn, body, NULL);
    snprintf(t.why, sizeof t.why, "%d after %.40s, patience %u", rc, now.rounds, now.patience_ms);
    return rc;
}

static void
double_after_losses(void)
{
    static const struct {
        struct trial trial;
        const char *rounds;
        uint32_t patience_ms;
    } cases[] = {{{"", TXN_LOCK}, "LLC", PATIENCE_MS},
                 {{"C", TXN_LOCK}, "LLLC", PATIENCE_MS},
                 {{"A", TXN_LOCK}, "LLLC", PATIENCE_MS}, /* the floor was raised for another */
                 {{".A", TXN_LOCK}, "LLALLC", 2 * PATIENCE_MS}, /* recovery has ended it */
                 {{"S", TXN_LOCK}, "LFLLC", PATIENCE_MS},
                 {{"SC", TXN_LOCK}, "LFLLLC", PATIENCE_MS},
                 {{"G", TXN_LOCK}, "LAFLLC", PATIENCE_MS}, /* it may have been granted */
                 {{"F", TXN_COMMIT}, "LLCALLC", 2 * PATIENCE_MS},
                 {{"A", TXN_ABORT, .only_reads = true}, "LALA", 2 * PATIENCE_MS},
                 /* The doubling ends once a round would outlast the deadline. */
                 {{".A.A.A.A.A", TXN_LOCK}, "LLALLALLALLALLALLC", 8 * PATIENCE_MS},
                 /* A round may take a millisecond more for each 4 KiB of its commands. */
                 {{"", TXN_LOCK, 409600}, "LLC", PATIENCE_MS + 200},
                 {{".C", TXN_LOCK, 409600}, "LLALLC", PATIENCE_MS + 200}};
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        EXPECT(run(cases[i].trial, lock_twice, 5000) == 0);
        EXPECT(strcmp(now.rounds, cases[i].rounds) == 0 && now.patience_ms == cases[i].patience_ms);
        EXPECT(i > 0 || now.lock_count == 1);
    }
}

/* Only the partition that has something new is asked again. */
static int
lock_in_two(struct txn *txn, void *arg)
{
    txn_want(txn_part(txn, 1, 0), 10, true);
    txn_want(txn_part(txn, 2, 0), 20, true);
    int rc = txn_lock(txn);
    if (rc < 0 || now.only_reads)
        return rc;
    txn_want(txn_part(txn, 2, 0), 30, true);
    return txn_lock(txn);
}

static int
read_and_lock(struct txn *txn, void *arg)
{
    txn_ask(txn_part(txn, 1, 0), bytes_borrow("q", 1));
    int rc = txn_read(txn);
    return rc < 0 ? rc : lock_twice(txn, arg);
}

static int
capture_nothing(void *arg, uint64_t patience_ns)
{
    *(uint64_t *)arg = patience_ns;
    return 0;
}

/* A key that is both read and written gets one exclusive lock, in either order. */
static int
want_both_ways(struct txn *txn, void *arg)
{
    txn_want(txn_part(txn, 1, 0), 10, now.only_reads);
    txn_want(txn_part(txn, 1, 0), 10, !now.only_reads);
    return txn_lock(txn);
}

/* A write in a session locks its sequence number against another copy of the write. */
static int
write_in_session(struct txn *txn, void *arg)
{
    txn_once(txn_part(txn, 1, 0), &(struct txn_once){.session = 7, .sequence = 1});
    return txn_prepare(txn);
}

/* A plain read has one reply, and it ends the replies of the round before. */
static int
take_replies(struct txn *txn, void *arg)
{
    struct txn_part *part = txn_part(txn, 1, 0);
    txn_ask(part, bytes_borrow("q", 1));
    EXPECT(txn_lock(txn) == 0 && part->has_replies);
    txn_ask(part, bytes_borrow("q", 1));
    EXPECT(txn_read(txn) == 0);
    EXPECT(txn_take_reply(part).count > 0);
    EXPECT(txn_take_reply(part).count == 0);

    /* This participant has not kept the replies of its commit. */
    EXPECT(txn_prepare(txn) == 0 && txn_commit(txn) == 0 && !part->has_replies);
    return 0;
}

/* It locks two keys, in descending order, and other ones in each attempt. */
static int
lock_new_keys(struct txn *txn, void *arg)
{
    txn_want(txn_part(txn, 1, 0), 100 + now.attempt_count, true);
    txn_want(txn_part(txn, 1, 0), 50 + now.attempt_count++, true);
    return txn_lock(txn);
}

/* It finds under its locks that it needs yet another key. */
static int
chase_keys(struct txn *txn, void *arg)
{
    int rc = lock_new_keys(txn, arg);
    return rc == 0 && now.attempt_count < 6 ? -SKEIN_EAGAIN : rc;
}

static void
choose_locks(void)
{
    for (int order = 0; order <= 1; order++) {
        EXPECT(run((struct trial){"", .only_reads = order}, want_both_ways, 5000) == 0);
        EXPECT(now.lock_count == 1 && now.is_exclusive);
    }
    EXPECT(run((struct trial){""}, write_in_session, 5000) == 0);
    EXPECT(now.lock_count == 1 && now.is_exclusive);
    EXPECT(run((struct trial){""}, take_replies, 5000) == 0);

    /* A lock on the whole partition replaces those on its keys only if these keep changing. */
    EXPECT(run((struct trial){"CCCCCC", TXN_LOCK}, lock_new_keys, 5000) == 0);
    EXPECT(now.lock_count == 14);
    EXPECT(run((struct trial){""}, chase_keys, 5000) == 0);
    EXPECT(now.lock_count == 3 && now.is_exclusive);

    /* The error names what has used up the time. */
    EXPECT(run((struct trial){"C", TXN_LOCK}, lock_new_keys, 0) == -SKEIN_EBUSY);
    EXPECT(run((struct trial){"S", TXN_LOCK}, lock_new_keys, 0) == -SKEIN_ENOLEADER);

    /* Every transaction is counted under one outcome. */
    const struct txn_stats *stats = &coordinator.stats;
    EXPECT(run((struct trial){"G", TXN_COMMIT}, lock_twice, 5000) == -SKEIN_EUNKNOWN);
    EXPECT(stats->unknown == 1 && stats->started == stats->committed + stats->aborted + 1);
}

PARTITION_SCENARIO(pace_rounds, {0})
{
    coordinator = (struct txn_coordinator){call_all};
    double_after_losses();
    choose_locks();
    EXPECT(run((struct trial){""}, lock_in_two, 5000) == 0 && now.call_count == 1);

    /* It waits where it was refused, while it holds nothing, and then asks the others. */
    EXPECT(run((struct trial){"C", TXN_LOCK, .only_reads = true}, lock_in_two, 5000) == 0);
    EXPECT(strcmp(now.rounds, "LLLA") == 0);

    /* A long read does not count against the deadline, and participants wait for the next. */
    EXPECT(run((struct trial){"T", TXN_FREEZE}, read_and_lock, 1000) == 0);
    EXPECT(now.patience_ms > 4 * 2000 && now.left_ms > 900);

    /* A COMMIT that is refused for now is repeated after a pause. */
    uint64_t begun_ns = skein_now_ns();
    EXPECT(run((struct trial){"BBBBBBBBBB", TXN_COMMIT}, lock_twice, 5000) == 0);
    EXPECT(ms_since(begun_ns) >= 50 && ms_since(begun_ns) < 100 && now.attempt_count == 1);

    /* The time for a capture doubles four times at most. */
    uint64_t patience_ns[2];
    for (uint32_t i = 0; i < 2; i++) {
        struct txn_snapshot snapshot = {&(struct txn_target){1}, 1, 9 * i, capture_nothing,
                                        &patience_ns[i]};
        EXPECT(txn_hold_snapshot(&coordinator, &snapshot, soon()) == 0);
    }
    EXPECT(patience_ns[1] == 16 * patience_ns[0]);
    /* The timeout of the locks doubles only twice, because writes wait for it after a crash. */
    EXPECT(now.patience_ms >= 4 * PATIENCE_MS && now.patience_ms < 5 * PATIENCE_MS);

    /* A capture counts only if the lock on the whole partition was held until its end. */
    struct txn_snapshot snapshot = {&(struct txn_target){1}, 1, 0, capture_nothing, patience_ns};
    now = (struct trial){"A", TXN_ABORT};
    EXPECT(txn_hold_snapshot(&coordinator, &snapshot, soon()) == -SKEIN_ESTALE);
    EXPECT(now.lock_count == 1 && !now.is_exclusive);
    txn_coordinator_deinit(&coordinator);
    EXPECT(!coordinator.finished && coordinator.finished_count == 0);
}
