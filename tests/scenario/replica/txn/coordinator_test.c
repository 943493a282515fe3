/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a transaction's coordinator sends just the requests that its participants' answers call for
 * (docs/design/partitions.md). The scenarios play the participants.
 */
#include "peer/timeouts.h"
#include "tests/scenario/fixture/replicas.h"

static struct txn_coordinator coordinator;

/* Each request as its op, its partition and its locks, where X is exclusive and S is shared. */
static char requests[256];
static uint32_t refusal_count; /* LOCKs that are still to get no answer */
static uint32_t patience_ms;   /* of the last LOCK */

static void
note_request(uint32_t partition, const struct txn_request *request)
{
    size_t at = strlen(requests);
    at += (size_t)snprintf(requests + at, sizeof requests - at, " %c%u%s", "GLCAF"[request->op],
                           partition, request -> flags &TXN_FORCED ? "!" : "");
    for (size_t i = 0; i < request->locks.count; i += TXN_LOCK_BYTES)
        at += (size_t)snprintf(requests + at, sizeof requests - at, "%c%u",
                               request->locks.data[i + 8] ? 'X' : 'S', request->locks.data[i]);
    EXPECT(at < sizeof requests);
}

/* All locks are granted. Recovery has frozen the record of partition 2. */
static void
call_all(struct txn_coordinator *self, struct txn_call *calls, uint32_t count, uint64_t deadline_ns)
{
    for (struct txn_call *at = calls; at < calls + count; at++) {
        struct txn_request request;
        struct txn_reply reply = {TXN_HELD, .record_number = 1, .has_replies = true};
        struct wire_writer out = {0};
        EXPECT(txn_request_decode(at->call.command, &request));
        note_request(at->partition, &request);
        if (request.op == TXN_LOCK)
            patience_ms = request.patience_ms;
        if (request.op == TXN_LOCK && refusal_count > 0) {
            refusal_count--;
            at->call.status = -SKEIN_EUNKNOWN;
            continue;
        }
        if (request.op == TXN_COMMIT)
            reply.verdict =
                at->partition == 2 && !(request.flags & TXN_FORCED) ? TXN_FROZEN : TXN_COMMITTED;
        txn_reply_encode(&out, &reply);
        at->call.reply = bytes_copy(out.data, out.count);
        wire_writer_deinit(&out);
    }
}

/* The body must succeed, with just these requests. */
static void
expect_run(int (*body)(struct txn *txn, void *arg), const char *wanted)
{
    struct txn txn = {&coordinator, skein_deadline_in(SECOND_NS)};
    coordinator = (struct txn_coordinator){call_all};
    requests[0] = '\0';
    EXPECT(txn_run(&txn, body, NULL) == 0);
    EXPECT_HAS(wanted, requests + 1);
    EXPECT(strlen(wanted) == strlen(requests + 1));
    EXPECT(!txn.parts && txn.part_count == 0);
    txn_coordinator_deinit(&coordinator);
}

static int
write_two(struct txn *txn, void *arg)
{
    for (uint32_t partition = 1; partition <= 2; partition++) {
        struct txn_part *part = txn_part(txn, partition, 0);
        txn_want(part, 5, true);
        txn_write(part, bytes_borrow("x", 1));
    }
    int rc = txn_prepare(txn);
    return rc < 0 ? rc : txn_commit(txn);
}

/* Once one participant has committed, a frozen one is forced to. */
REPLICA_SCENARIO(commit_is_forced, 1)
{
    expect_run(write_two, "L1X5 L2X5 C1 C2 C2!");
}

/* The patience is how long the keys stay locked after a crash of the coordinator. */
REPLICA_SCENARIO(quick_failures_keep_the_patience_short, 1)
{
    struct txn txn = {&coordinator, skein_deadline_in(5 * SECOND_NS)};
    coordinator = (struct txn_coordinator){call_all};
    requests[0] = '\0';
    refusal_count = 8;
    EXPECT(txn_run(&txn, write_two, NULL) == 0 && refusal_count == 0);
    EXPECT(patience_ms == 1500);
    txn_coordinator_deinit(&coordinator);
}

static int
read_then_write(struct txn *txn, void *arg)
{
    struct txn_part *part = txn_part(txn, 1, 0);
    txn_want(part, 5, false);
    txn_want(part, 3, false);
    txn_want(part, 5, false);
    EXPECT(txn_lock(txn) == 0 && txn_read(txn) == 0);
    EXPECT(txn->round_count == 1); /* nothing was to be read */
    txn_want(part, 7, false);
    txn_want(part, 5, true);
    txn_want(part, 7, true);
    txn_write(part, bytes_borrow("x", 1));
    int rc = txn_prepare(txn);
    return rc < 0 ? rc : txn_commit(txn);
}

/* A round names each key once, and a shared lock that is held is asked for again as exclusive. */
REPLICA_SCENARIO(lock_is_upgraded, 1)
{
    expect_run(read_then_write, "L1S3S5 L1X5X7 C1");
}

static struct slow_end {
    uint64_t answer_ms;         /* for a COMMIT or an ABORT */
    uint64_t fiber_deadline_ms; /* 0: none */
    bool aborts;
    int result;
} slow;

static void
call_slowly(struct txn_coordinator *self, struct txn_call *calls, uint32_t count,
            uint64_t deadline_ns)
{
    struct txn_request request;
    EXPECT(txn_request_decode(calls->call.command, &request));
    uint64_t due_ns = skein_deadline_in(request.op == TXN_LOCK ? 0 : slow.answer_ms * MS_NS);
    int rc = skein_sleep(due_ns < deadline_ns ? due_ns : deadline_ns);
    if (rc == 0 && due_ns < deadline_ns) {
        call_all(self, calls, count, deadline_ns);
        return;
    }
    for (uint32_t i = 0; i < count; i++)
        calls[i].call.status = rc == -SKEIN_ECANCELED ? rc : -SKEIN_EUNKNOWN;
}

static int
lock_and_refuse(struct txn *txn, void *arg)
{
    txn_want(txn_part(txn, 1, 0), 5, true);
    EXPECT(txn_lock(txn) == 0);
    return -SKEIN_EREFUSED;
}

static void
run_slowly(void *arg)
{
    struct txn txn = {&coordinator, skein_deadline_in(20 * SECOND_NS)};
    slow.result = txn_run(&txn, slow.aborts ? lock_and_refuse : write_two, NULL);
}

/* Cancels a transaction after @cancel_ms, and returns its result. */
static int
cancel_after(uint32_t cancel_ms, struct slow_end end)
{
    struct skein_scope scope;
    slow = end;
    coordinator = (struct txn_coordinator){call_slowly};
    requests[0] = '\0';
    skein_scope_init(&scope);
    if (end.fiber_deadline_ms)
        skein_scope_set_deadline(&scope, skein_deadline_in(end.fiber_deadline_ms * MS_NS));
    EXPECT(skein_spawn(&scope, "transaction", run_slowly, NULL, SKEIN_STACK_LARGE) == 0);
    sleep_ms(cancel_ms);
    uint64_t cancelled_ns = skein_now_ns();
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    EXPECT_IN(ms_since(cancelled_ns), 0, 450);
    txn_coordinator_deinit(&coordinator);
    return slow.result;
}

/* Silent participants do not hold up a node that stops. */
REPLICA_SCENARIO(cancellation_ends_the_wait, 1)
{
    EXPECT(cancel_after(50, (struct slow_end){60000}) == -SKEIN_EUNKNOWN);
    EXPECT(cancel_after(50, (struct slow_end){60000, .fiber_deadline_ms = 20}) == -SKEIN_EUNKNOWN);
    EXPECT(cancel_after(50, (struct slow_end){60000, .aborts = true}) == -SKEIN_EREFUSED);
}

REPLICA_SCENARIO(interruption_leaves_no_locks, 1)
{
    EXPECT(cancel_after(50, (struct slow_end){100}) == 0);
    EXPECT_HAS(requests, "C1 C2 C2!");
    EXPECT(cancel_after(3000, (struct slow_end){1000, .fiber_deadline_ms = 20}) == 0);
    EXPECT_HAS(requests, "C1 C2 C2!");
    EXPECT(cancel_after(50, (struct slow_end){100, .aborts = true}) == -SKEIN_EREFUSED);
    EXPECT_HAS(requests, "A1");
}

#define FAR_PART_COUNT 32u
#define FAR_PARTITION 7u /* the one in which rivals hold a lock */

static struct far {
    uint64_t round_trip_ms;
    uint32_t refusal_count; /* the queueing LOCKs that are refused there */
    int64_t rival_lead_us;  /* how much younger their rival is; 0: the leader says rival_us */
    uint32_t round_count, wait_count, abort_count;
    uint64_t rival_us, timestamp; /* the last of each */
    bool is_late;                 /* a round has ended after its deadline */
} far;

static struct timeouts
far_timeouts(struct txn_coordinator *self)
{
    return (struct timeouts){SECOND_NS, far.round_trip_ms * MS_NS};
}

/* Each participant answers the queries with themselves. */
static void
call_far(struct txn_coordinator *self, struct txn_call *calls, uint32_t count, uint64_t deadline_ns)
{
    struct txn_request request = {0};
    for (struct txn_call *at = calls; at < calls + count; at++) {
        struct wire_writer out = {0};
        EXPECT(txn_request_decode(at->call.command, &request));
        if (request.op == TXN_LOCK && request.step == 0) { /* a renewal */
            at->call.status = -SKEIN_EUNKNOWN;
            continue;
        }
        struct txn_reply reply = {TXN_HELD, request.queries, .record_number = 1};
        bool waits = request.flags & TXN_WAIT;
        EXPECT(request.op != TXN_LOCK || (request.step == 1 && (!waits || count == 1)));
        if (request.op == TXN_LOCK && !waits && at->partition == FAR_PARTITION &&
            far.refusal_count > 0) {
            far.refusal_count--;
            if (far.rival_lead_us)
                far.rival_us = request.id.timestamp + (uint64_t)far.rival_lead_us;
            reply = (struct txn_reply){TXN_CONFLICT, .rival_timestamp = far.rival_us};
        }
        EXPECT(request.op != TXN_LOCK || (request.flags & TXN_QUEUE));
        far.timestamp = request.id.timestamp;
        far.wait_count += waits;
        txn_reply_encode(&out, &reply);
        at->call.reply = bytes_copy(out.data, out.count);
        wire_writer_deinit(&out);
    }
    if (request.op == TXN_LOCK && request.step == 0)
        return;
    far.round_count++;
    far.abort_count += request.op == TXN_ABORT;
    sleep_ms(far.round_trip_ms);
    far.is_late |= skein_now_ns() > deadline_ns;
}

static int
read_under_locks(struct txn *txn, void *arg)
{
    for (uint8_t id = 0; id < FAR_PART_COUNT; id++) {
        txn_want(txn_part(txn, id, 0), TXN_ALL, true);
        txn_ask(txn_part(txn, id, 0), bytes_borrow(&id, 1));
    }
    int rc = txn_read(txn);
    for (uint8_t id = 0; rc == 0 && id < FAR_PART_COUNT; id++) {
        struct bytes reply = txn_take_reply(txn_part(txn, id, 0));
        EXPECT(reply.count == 1 && reply.data[0] == id);
    }
    return rc < 0 ? rc : txn_release(txn);
}

static int
run_far(struct far setting)
{
    struct txn txn = {&coordinator, skein_deadline_in(5 * SECOND_NS), .locks_first = true};
    coordinator = (struct txn_coordinator){call_far, .timeouts = far_timeouts};
    far = setting;
    int rc = txn_run(&txn, read_under_locks, NULL);
    txn_coordinator_deinit(&coordinator);
    return rc;
}

/* One after another, these locks would take longer than the deadline, and stall the first
 * partitions all that time. */
REPLICA_SCENARIO(many_distant_locks_are_taken_at_once, 1)
{
    EXPECT(run_far((struct far){190}) == 0 && far.round_count == 2);
    /* A younger rival may be waiting for our locks, so we release them, and queue behind it even if
     * its clock is an hour ahead. */
    EXPECT(run_far((struct far){190, 3, INT64_C(3600000000)}) == 0 && far.abort_count == 4 &&
           far.wait_count == 0);
    EXPECT(far.timestamp > far.rival_us);
}

/* The leader finds the rival stuck, or does not name it. */
REPLICA_SCENARIO(a_lasting_rival_is_awaited_without_locks, 1)
{
    for (int64_t lead_us = -1; lead_us <= 0; lead_us++) {
        EXPECT(run_far((struct far){150, UINT32_MAX, lead_us, .rival_us = TXN_RIVAL_UNKNOWN}) == 0);
        EXPECT(far.wait_count == 1);
        EXPECT(far.round_count == 5 && far.abort_count == 2 && !far.is_late);
    }
}

static bool
has_leader(struct txn_coordinator *self, uint32_t partition)
{
    return true;
}

/* Its leaders are alive, and answer after slow.answer_ms. */
static void
commit_slowly(struct txn_coordinator *self, struct txn_call *calls, uint32_t count,
              uint64_t deadline_ns)
{
    uint64_t due_ns = skein_deadline_in(slow.answer_ms * MS_NS);
    if (skein_sleep(due_ns < deadline_ns ? due_ns : deadline_ns) == 0 && due_ns < deadline_ns) {
        call_all(self, calls, count, deadline_ns);
        return;
    }
    for (uint32_t i = 0; i < count; i++)
        calls[i].call.status = -SKEIN_EUNKNOWN;
}

/* Only the deadline ends the wait for a live leader, and that is neither silence nor a conflict. */
REPLICA_SCENARIO(slow_commits_are_awaited, 1)
{
    struct txn txn = {&coordinator, skein_deadline_in(10 * SECOND_NS)};
    coordinator = (struct txn_coordinator){commit_slowly, .has_live_leader = has_leader};
    slow = (struct slow_end){2000};
    requests[0] = '\0';
    EXPECT(txn_run(&txn, write_two, NULL) == 0);
    EXPECT(strcmp(requests, " L1X5 L2X5 L1 L2 C1 C2 C2!") == 0); /* the locks may have lapsed */
    txn = (struct txn){&coordinator, skein_deadline_in(SECOND_NS)};
    EXPECT(txn_run(&txn, write_two, NULL) == -SKEIN_ETIMEDOUT && txn.conflict_count == 0);
    EXPECT(!txn_is_silent(&coordinator, 1) && !txn_is_silent(&coordinator, 2));
    txn_coordinator_deinit(&coordinator);
}
