/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: requests that wait for a lock keep their order, go on as soon as it is released, and do not
 * starve (docs/design/partitions.md). A transaction's id is the letter of its LOCK.
 */
#include "tests/scenario/fixture/replicas.h"

#define STARVED_MS 250

static struct replica *replica;
static struct replica_command last_query, last_apply; /* their data is gone */
static size_t reply_bytes;                            /* that apply adds to its own 8 */
static uint32_t resolved_count;

/* By the letter that names the request. */
static struct call {
    struct request *request; /* NULL once it has ended */
    uint32_t key;
    enum txn_verdict verdict;
    uint64_t rival_timestamp, apply_ns;
} calls[128];

static uint64_t
blocker(void *machine, const struct txn_locks *locks, struct bytes command, bool writes)
{
    return txn_locks_blocker(locks, wire_load(command.data, 4), writes);
}

static void
query(void *machine, const struct replica_command *command, struct wire_writer *reply)
{
    last_query = *command;
}

static void
apply(void *machine, const struct replica_command *command, struct wire_writer *reply)
{
    last_apply = *command;
    test_machine_ops.apply(machine, command, reply);
    if (reply && reply_bytes)
        memset(wire_put_space(reply, reply_bytes), 0, reply_bytes);
}

static void
tune(struct replica_options *options)
{
    struct test_cluster *cluster = options->machine_config;
    cluster->machine_ops->txn_edition = 1;
    cluster->machine_ops->blocker = blocker;
    cluster->machine_ops->query = query;
    cluster->machine_ops->apply = apply;
}

static void
start(struct test_cluster *cluster)
{
    fixture.tune = tune;
    replica = fixture_replica(cluster, fixture_start_all(cluster));
}

static void
on_done(void *arg, int status, struct bytes data, const struct trace_stages *stages)
{
    struct call *call = arg;
    struct txn_reply reply;
    EXPECT(status == 0);
    if (call->request->in_session) {
        EXPECT(txn_reply_decode(data, &reply));
        call->verdict = reply.verdict;
        call->rival_timestamp = reply.rival_timestamp;
    }
    call->apply_ns = stages->ns[TRACE_APPLY];
    call->request = NULL;
}

static void
enqueue(uint8_t name, const struct replica_call *call)
{
    EXPECT(replica_start(call, SKEIN_NEVER, on_done, &calls[name]) == 0);
    calls[name].request = LIST_ENTRY(replica->queue.prev, struct request, link);
}

static void
use_key(uint8_t name, enum replica_kind kind, uint32_t key)
{
    calls[name].key = key;
    enqueue(name,
            &(struct replica_call){replica, kind, .command = bytes_borrow(&calls[name].key, 4)});
}

static void
enqueue_txn(uint8_t name, const struct txn_request *request)
{
    struct replica_call call = {replica, REPLICA_WRITE, .session = TXN_SESSION,
                                .command = txn_request_encode(request)};
    enqueue(name, &call);
    bytes_unref(&call.command);
}

static void
lock(uint8_t name, uint32_t key, uint8_t flags)
{
    struct wire_writer locks = {0};
    wire_put_u64(&locks, key);
    wire_put_u8(&locks, 1);
    enqueue_txn(name, &(struct txn_request){TXN_LOCK,
                                            {1, name},
                                            flags,
                                            .step = 1,
                                            .patience_ms = 60000,
                                            .locks = txn_view(&locks)});
    wire_writer_deinit(&locks);
}

/* The ABORT is named by a dash. */
static void
release(uint8_t holder)
{
    enqueue_txn('-', &(struct txn_request){TXN_ABORT, {1, holder}});
}

static void
expect_list(const struct skein_list *list, const char *names)
{
    char text[16] = "";
    size_t count = 0;
    list_for_each (link, list)
        text[count++] =
            (char)((struct call *)LIST_ENTRY(link, struct request, link)->done_arg - calls);
    EXPECT_HAS(text, names);
    EXPECT(count == strlen(names));
}

/* It gives the queued requests the time to end or to be parked. */
static void
expect_parked(const char *names)
{
    sleep_ms(5);
    expect_list(&replica->queue, "");
    expect_list(&replica->parking.parked, names);
}

static void
on_status(void *out_status, int status, struct bytes data, const struct trace_stages *stages)
{
    *(int *)out_status = status;
}

static void
write_stamped(const uint32_t *key, struct order_stamp stamp, int *out_status)
{
    struct replica_call call = {replica, REPLICA_WRITE, .command = bytes_borrow(key, 4),
                                .stamp = &stamp};
    *out_status = 1;
    EXPECT(replica_start(&call, SKEIN_NEVER, on_status, out_status) == 0);
}

/* A parked write is refused once a higher serial of its origin has passed it (replica/order.h). One
 * that is merely ahead of that serial in the queue is not, and nor is another origin's. */
REPLICA_SCENARIO(abandoned_while_parked, 1)
{
    static const uint32_t locked = 1, unlocked = 2;
    int passed, others, ahead, later, of_other_term;
    start(cluster);
    uint64_t term = order_term(replica);
    lock('A', locked, 0);
    write_stamped(&locked, (struct order_stamp){7, 0, term}, &passed);
    write_stamped(&locked, (struct order_stamp){8, 0, term}, &others);
    write_stamped(&unlocked, (struct order_stamp){7, 0, term}, &ahead);
    write_stamped(&unlocked, (struct order_stamp){7, 1, term}, &later);
    write_stamped(&unlocked, (struct order_stamp){7, 1, term - 1}, &of_other_term);
    sleep_ms(5);
    EXPECT(passed == 1 && ahead == 0 && later == 0 && of_other_term == -SKEIN_ESTALE);
    /* More processes come and go than a replica remembers, and the one that writes on is kept. */
    for (uint64_t i = 1; i <= 5000; i++) {
        EXPECT(order_take_serial(replica, (struct order_stamp){10000 - i, 1}));
        EXPECT(!order_take_serial(replica, (struct order_stamp){7, 0}));
    }
    release('A');
    sleep_ms(5);
    EXPECT(passed == -SKEIN_ESTALE && others == 0);
}

static uint64_t
version_after(struct order_origin *origin)
{
    EXPECT(order_take_serial(replica, order_stamp_of(origin, 0)));
    return order_version(replica);
}

/* A new order version restarts the groups of forwarded writes, so only giving up such a write may
 * change it. */
REPLICA_SCENARIO(order_version_follows_epochs, 1)
{
    struct order_origin origin = {7};
    start(cluster);
    uint64_t first = order_first_version(order_term(replica));
    order_abandon(&origin, order_stamp_of(&origin, 0));
    EXPECT_IS(version_after(&origin), first);
    const struct order_stamp sent = order_stamp_of(&origin, 0);
    order_abandon(&origin, sent);
    order_abandon_coordinated(&origin, sent.serial);
    order_abandon(&origin, order_stamp_of(&origin, 0));
    EXPECT_IS(version_after(&origin), first + 1);
    EXPECT(!order_take_serial(replica, sent));
    order_abandon_coordinated(&origin, sent.serial); /* a second write that was sent as early */
    EXPECT_IS(version_after(&origin), first + 1);
    order_abandon_coordinated(&origin, origin.serial);
    EXPECT_IS(version_after(&origin), first + 2);
}

/* The writes that wait for a lock share the entry of its release, up to the first that locks the
 * key again. */
REPLICA_SCENARIO(writes_follow_release, 1)
{
    start(cluster);
    lock('A', 1, 0);
    lock('B', 2, 0);
    use_key('a', REPLICA_WRITE, 1);
    use_key('b', REPLICA_WRITE, 2);
    use_key('c', REPLICA_WRITE, 1);
    lock('C', 1, TXN_WAIT);
    use_key('d', REPLICA_WRITE, 1);
    expect_parked("abcCd");
    release('A');
    for (uint32_t turn = 0; turn < 2; turn++) {
        txn_arrange_queue(replica);
        expect_list(&replica->queue, "-acC");
    }
    expect_parked("bd");
    txn_unpark(replica);
    EXPECT(calls['C'].verdict == TXN_HELD && calls['d'].request->wait.blocker == 'C');
    release('C');
    expect_parked("b");
    release('B');
    expect_parked("");
    EXPECT(test_machine(cluster, 1)->total == 4 && !replica->parking.has_released);
}

/* Queueing LOCKs go in the order of their ids, which is that of the alphabet, and wait only for
 * transactions that cannot be waiting for them. */
REPLICA_SCENARIO(locks_queue_by_age, 1)
{
    start(cluster);
    lock('Z', 1, 0); /* it is the youngest, but never waits */
    expect_parked("");
    const uint64_t before = replica->applied_index;
    lock('D', 1, TXN_QUEUE);
    lock('B', 1, TXN_QUEUE);
    lock('C', 1, TXN_QUEUE);
    expect_parked("DBC");
    EXPECT(replica->applied_index == before);
    release('Z');
    expect_parked("DC");
    EXPECT(calls['B'].verdict == TXN_HELD && replica->applied_index == before + 1);
    lock('A', 1, TXN_QUEUE);
    expect_parked("DC");
    EXPECT(calls['A'].verdict == TXN_CONFLICT);
    release('B');
    expect_parked("D");
    EXPECT(calls['C'].verdict == TXN_HELD);

    /* A waiter for the whole partition keeps younger transactions from free keys too. */
    lock('E', TXN_ALL, TXN_QUEUE);
    lock('F', 2, 0);
    lock('G', 2, TXN_QUEUE);
    expect_parked("DEG");
    EXPECT(calls['F'].verdict == TXN_CONFLICT);
    release('E'); /* it gives up */
    sleep_ms(2 * FIXTURE_TICK_MS);
    expect_parked("D");
    EXPECT(calls['E'].verdict == TXN_CONFLICT && calls['G'].verdict == TXN_HELD);

    /* Nobody queues for a lock that recovery may keep for long. */
    enqueue_txn('-', &(struct txn_request){TXN_FREEZE, {1, 'C'}});
    sleep_ms(2 * FIXTURE_TICK_MS);
    expect_parked("");
    EXPECT(calls['D'].verdict == TXN_CONFLICT && replica->parking.claim_count == 0);
}

/* In an old log, a transaction waits for any holder while it has locks elsewhere, so a LOCK that
 * queued behind it could deadlock. */
REPLICA_SCENARIO(no_lock_queues_behind_an_unqueued_holder, 1)
{
    start(cluster);
    lock('A', 1, 0);
    lock('B', 1, TXN_WAIT);
    lock('C', 1, TXN_QUEUE);
    expect_parked("BC");
    release('A'); /* C has waited for A, and now finds B in its way */
    expect_parked("");
    EXPECT(calls['B'].verdict == TXN_HELD && calls['C'].verdict == TXN_CONFLICT);
    EXPECT_IS(calls['C'].rival_timestamp, TXN_RIVAL_UNKNOWN);

    lock('D', 1, TXN_QUEUE);
    expect_parked("");
    EXPECT(calls['D'].verdict == TXN_CONFLICT);
    EXPECT_IS(calls['D'].rival_timestamp, TXN_RIVAL_UNKNOWN);

    /* A transaction that holds nothing waits for anybody, and others then queue behind it. */
    lock('E', 1, TXN_WAIT | TXN_QUEUE);
    expect_parked("E");
    release('B');
    expect_parked("");
    lock('F', 1, TXN_QUEUE);
    expect_parked("F");
    release('E');
    expect_parked("");
    EXPECT(calls['E'].verdict == TXN_HELD && calls['F'].verdict == TXN_HELD);
}

/* They need no second round, and the machine sees the locks that are left. */
REPLICA_SCENARIO(reads_follow_release, 1)
{
    start(cluster);
    lock('A', 1, 0);
    lock('B', 2, 0);
    expect_parked("");
    use_key('a', REPLICA_READ, 1);
    use_key('b', REPLICA_READ, 2);
    use_key('c', REPLICA_READ, 1);
    expect_parked("abc");
    uint64_t context = replica->reads.next_context;
    release('A');
    expect_parked("b");
    EXPECT(last_query.locks);
    release('B');
    expect_parked("");
    EXPECT(!last_query.locks && replica->reads.next_context == context);

    for (uint8_t name = 'a'; name <= (uint8_t)'b'; name++) {
        use_key(name, REPLICA_READ, 1);
        txn_park(replica, calls[name].request, 'A');
    }
    txn_unpark(replica);
    EXPECT(!calls['a'].request && !calls['b'].request);

    /* Long work must be announced first, so such a read begins again. */
    use_key('a', REPLICA_READ, 1);
    calls['a'].request->resolve_need = RESOLVE_LONG;
    txn_park(replica, calls['a'].request, 'A');
    txn_answer_parked(replica);
    expect_list(&replica->queue, "a");
    expect_parked("");
}

/* A request that is parked again keeps its place, and no wave waits for it. */
REPLICA_SCENARIO(order_is_kept, 1)
{
    cluster->group_count = 2;
    start(cluster);
    use_key('a', REPLICA_WRITE, 1);
    use_key('b', REPLICA_WRITE, 1);
    EXPECT(wave_holds(calls['a'].request) && replica->host->schedule.is_signalled);
    for (const char *name = "aba"; *name; name++) {
        struct request *request = calls[(uint8_t)*name].request;
        txn_park(replica, request, 'A');
        EXPECT(request->wait.blocker == 'A' && !wave_holds(request));
        EXPECT(fixture_take_signal(replica));
    }
    expect_list(&replica->parking.parked, "ab");
    txn_unpark(replica);
    expect_list(&replica->queue, "ab");
    expect_parked("");
}

/* Once the oldest waiter has been overtaken four times, new transactions are held back, but only
 * while the locks in its way keep changing. */
REPLICA_SCENARIO(starvation, 1)
{
    start(cluster);
    const struct txn_parking *parking = &replica->parking;
    lock('A', 1, 0);
    use_key('a', REPLICA_WRITE, 1);
    use_key('b', REPLICA_WRITE, 1);
    expect_parked("ab");
    for (uint32_t count = 1; count <= 4; count++) {
        calls['a'].request->wait.blocker = calls['b'].request->wait.blocker = 'Z';
        txn_unpark(replica);
        EXPECT(parking->starved_order == (count < 4 ? 0 : calls['a'].request->wait.order));
    }
    lock('B', 2, 0);
    lock('C', 3, TXN_WAIT);
    use_key('c', REPLICA_WRITE, 4);
    expect_parked("abC");
    EXPECT(!calls['B'].request && calls['B'].verdict == TXN_CONFLICT && !calls['c'].request);
    sleep_ms(STARVED_MS - FIXTURE_TICK_MS);
    expect_parked("abC");
    sleep_ms(2 * FIXTURE_TICK_MS);
    expect_parked("ab");
    EXPECT(calls['C'].verdict == TXN_HELD);
    release('A');
    expect_parked("");
    EXPECT(parking->starved_order == 0);
}

/* A write to the whole partition, such as a timer's, gets its turn although each transaction begins
 * @gap_ms before the previous one ends. */
static void
overlap_transactions(struct test_cluster *cluster, uint32_t gap_ms)
{
    start(cluster);
    lock('A', 'A', 0);
    use_key('a', REPLICA_WRITE, TXN_ALL);
    expect_parked("a");
    for (uint8_t name = 'B'; calls['a'].request; name++) {
        EXPECT(name < 'M');
        lock(name, name, TXN_WAIT);
        sleep_ms(gap_ms);
        release(name - 1);
        sleep_ms(5);
    }
    expect_parked("");
}

REPLICA_SCENARIO(steady_transactions, 1)
{
    overlap_transactions(cluster, 5);
}

REPLICA_SCENARIO(steady_slow_transactions, 1)
{
    overlap_transactions(cluster, 3 * STARVED_MS);
}

static void
start_without_ticks(struct test_cluster *cluster)
{
    start(cluster);
    replica->host->options.tick_ns = 60 * SECOND_NS;
    sleep_ms(2 * FIXTURE_TICK_MS);
}

REPLICA_SCENARIO(release_needs_no_tick, 1)
{
    start_without_ticks(cluster);
    /* A write goes with the release, or after it if it was parked for another holder. */
    for (uint64_t entry_count = 1; entry_count <= 2; entry_count++) {
        lock('A', 1, 0);
        use_key('a', REPLICA_WRITE, 1);
        expect_parked("a");
        const uint64_t before = replica->applied_index;
        calls['a'].request->wait.blocker = entry_count == 1 ? 'A' : 'Z';
        release('A');
        expect_parked("");
        EXPECT(replica->applied_index == before + entry_count && !last_apply.locks);
    }
    /* A read is answered between a release and the next lock of the same entry. */
    lock('A', 1, 0);
    expect_parked("");
    use_key('a', REPLICA_READ, 1);
    expect_parked("a");
    release('A');
    lock('B', 1, 0);
    expect_parked("");
    /* The machine must not expire a key that is locked. */
    use_key('a', REPLICA_WRITE, 2);
    expect_parked("");
    EXPECT(calls['B'].verdict == TXN_HELD && last_apply.locks);
}

/* A LOCK of key 1 with one query and one command. **Returns** the record, if there is one. */
static struct txn_record *
lock_step(uint8_t name, uint32_t step, enum txn_verdict verdict)
{
    static const uint8_t locks[TXN_LOCK_BYTES] = {1}, list[8] = {4, [4] = 1};
    enqueue_txn(name, &(struct txn_request){TXN_LOCK,
                                            {1, name},
                                            .step = step,
                                            .locks = bytes_borrow(locks, sizeof locks),
                                            .queries = bytes_borrow(list, sizeof list),
                                            .commands = bytes_borrow(list, step == 2 ? 8 : 0)});
    expect_parked("");
    EXPECT(calls[name].verdict == verdict);
    return txn_record_find(&replica->sessions->locks, (struct txn_id){1, name});
}

/* Its queries see what a plain read sees, and each step renews the patience of recovery. A commit
 * keeps replies of up to 16 KiB. */
REPLICA_SCENARIO(steps_of_a_participant, 1)
{
    start(cluster);
    for (uint8_t over = 0; over <= 1; over++) {
        const uint8_t name = 'A' + over;
        struct txn_record *record = lock_step(name, 1, TXN_HELD);
        EXPECT(last_query.locks && last_query.edition == 1 && last_query.term > 0);
        EXPECT_IN(last_query.now_ms, last_query.time_ms, last_query.time_ms + 5);
        record->due_ns = 1;
        EXPECT(lock_step(name, 2, TXN_HELD) == record && record->due_ns == 0);
        record->due_ns = 1;
        reply_bytes = (16 << 10) - 4 - 8 + over;
        enqueue_txn(name,
                    &(struct txn_request){TXN_COMMIT, {1, name}, .record_number = record->number});
        expect_parked("");
        reply_bytes = 0;
        EXPECT(calls[name].verdict == TXN_COMMITTED && last_apply.locks);
        EXPECT(record->due_ns == 0 && record->has_replies == !over);
    }
}

REPLICA_SCENARIO(stored_commands_are_bounded, 1)
{
    start(cluster);
    struct txn_locks *locks = &replica->sessions->locks;
    for (uint8_t over = 0; over <= 1; over++) {
        const uint64_t others_bytes = TXN_STORED_BYTES_MAX - 8 + over;
        (void)lock_step('A', 1, TXN_HELD);
        locks->stored_bytes += others_bytes;
        (void)lock_step('A', 2, over ? TXN_CONFLICT : TXN_HELD);
        locks->stored_bytes -= others_bytes;
        release('A');
        expect_parked("");
    }
}

#define SCRIPT_KEY 7
#define SCRIPT_MS 3

static bool
is_script(struct bytes command, uint16_t edition)
{
    return command.count == 4 && wire_load(command.data, 4) == SCRIPT_KEY;
}

static void
do_nothing(void *machine)
{
}

static enum replica_resolved
resolve(void *machine, const struct replica_command *command, unsigned flags,
        struct wire_writer *out)
{
    resolved_count++;
    fixture_compute(SCRIPT_MS);
    wire_put_u32(out, SCRIPT_KEY);
    return REPLICA_RESOLVED;
}

/* The leader runs a script only when its keys are free, and so before a LOCK that is queued with
 * it. The writes after it are not run, and its time counts as that of applying. */
REPLICA_SCENARIO(scripts_wait_for_locks, 1)
{
    static const struct replica_resolver_ops resolver = {0, is_script, do_nothing, do_nothing,
                                                         resolve};
    start_without_ticks(cluster);
    cluster->machine_ops->resolver = &resolver;
    resolved_count = 0;
    uint64_t index = replica->applied_index;
    lock('A', SCRIPT_KEY, 0);
    use_key('a', REPLICA_WRITE, SCRIPT_KEY);
    sleep_ms(2 * SCRIPT_MS);
    expect_parked("");
    EXPECT(calls['A'].verdict == TXN_HELD && test_machine(cluster, 1)->total == 1);
    EXPECT(replica->applied_index == index + 1);
    use_key('a', REPLICA_WRITE, SCRIPT_KEY);
    expect_parked("a");
    EXPECT(resolved_count == 1);
    release('A');
    sleep_ms(2 * SCRIPT_MS);
    expect_parked("");
    use_key('a', REPLICA_WRITE, SCRIPT_KEY);
    use_key('b', REPLICA_WRITE, 1);
    sleep_ms(2 * SCRIPT_MS);
    expect_parked("");
    EXPECT(resolved_count == 3 && test_machine(cluster, 1)->total == 4);
    EXPECT(calls['a'].apply_ns >= SCRIPT_MS * MS_NS);
}

static uint32_t read_ahead_count;

/* Counts how often the read 'a' is read ahead while it is still unanswered. */
static bool
count_read_ahead(void *machine, const struct bytes *commands, size_t count)
{
    for (size_t i = 0; i < count && calls['a'].request; i++)
        read_ahead_count +=
            commands[i].count == 4 && wire_load(commands[i].data, 4) == calls['a'].key;
    return false;
}

/* A parked read is answered where nothing may suspend, so a machine on disk reads ahead for it
 * before each entry that may release its lock. */
REPLICA_SCENARIO(parked_read_is_read_ahead, 1)
{
    cluster->persists = true;
    start(cluster);
    lock('A', 1, 0);
    expect_parked("");
    use_key('a', REPLICA_READ, 1);
    expect_parked("a");
    cluster->machine_ops->prepare = count_read_ahead;
    lock('B', 2, 0);
    expect_parked("a");
    EXPECT(!calls['B'].request && read_ahead_count == 0);
    release('A');
    expect_parked("");
    EXPECT(!calls['a'].request && read_ahead_count == 1);
}

/* A transaction that starves is not itself held back. */
REPLICA_SCENARIO(starving_lock, 1)
{
    start(cluster);
    lock('A', 1, 0);
    lock('B', 1, TXN_WAIT);
    expect_parked("B");
    while (!replica->parking.starved_order) {
        calls['B'].request->wait.blocker = 'Z';
        txn_unpark(replica);
    }
    release('A');
    txn_arrange_queue(replica);
    expect_list(&replica->queue, "-B");
    expect_parked("");
    EXPECT(calls['B'].verdict == TXN_HELD);
}

/* This follower stands for a deposed leader, which applies its successor's release of a lock while
 * an unconfirmed read is still parked. It may lack later writes, so the new leader must answer. */
REPLICA_SCENARIO(unconfirmed_read_after_deposal, 3)
{
    fixture.tune = tune;
    replica = fixture_replica(cluster, fixture_start_all(cluster) % 3 + 1);
    enqueue('r', &(struct replica_call){replica, REPLICA_READ,
                                        .command = bytes_borrow(&calls['r'].key, 4),
                                        .is_unconfirmed = true});
    txn_park(replica, calls['r'].request, 'A');
    txn_answer_parked(replica);
    expect_list(&replica->queue, "r");
    sleep_ms(FIXTURE_TIMEOUT_MS);
    EXPECT(!calls['r'].request);
}
