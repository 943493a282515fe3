/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a participant answers any sequence of requests as docs/design/partitions.md says,
 * and all its replicas have the same records, also after restarts and snapshots. Random requests go
 * to one partition and to a model of it. */
#include <stdlib.h>

#include "replica/session/sessions.h"
#include "replica/txn/participant.h"
#include "tests/scenario/fixture/partitions.h"

#define KEY_COUNT 6u
#define WHOLE KEY_COUNT /* in place of a key: the whole partition */
#define RECORD_COUNT 5u
#define PATIENCE_MS 3600000u /* so that recovery stays out */

enum mode { FREE, SHARED, EXCLUSIVE };
enum state { ABSENT, OPEN, FROZEN, COMMITTED };

struct record {
    struct txn_id id;
    enum state state;
    uint64_t record_number;
    uint32_t step, filler_count; /* exclusive locks that nobody else wants */
    enum mode modes[KEY_COUNT + 1];
    bool has_participants;
    uint8_t written; /* its one command, if it has participants */
    uint64_t reply;
};

static struct model {
    uint32_t partition, generation;
    uint64_t floor, last_record_number, timestamp;
    struct record records[RECORD_COUNT];
} model;

static uint32_t
below(uint32_t limit)
{
    return (uint32_t)prng_below(&scenario.random, limit);
}

static uint64_t
hash_of(uint8_t key)
{
    return key == WHOLE ? TXN_ALL : txn_key_hash(&key, 1);
}

static bool
is_locked(uint8_t key, enum mode mode, const struct record *except)
{
    for (const struct record *one = model.records; one < model.records + RECORD_COUNT; one++) {
        if (one == except || mode == FREE)
            continue;
        if (key == WHOLE && one->filler_count > 0)
            return true;
        for (uint8_t held = 0; held <= WHOLE; held++)
            if ((held == key || held == WHOLE || key == WHOLE) && one->modes[held] != FREE &&
                (mode == EXCLUSIVE || one->modes[held] == EXCLUSIVE))
                return true;
    }
    return false;
}

static void
drop(struct record *record)
{
    *record = (struct record){record->id};
}

/* Sends the request, with a commit to forget now and then. The reply lasts until the next. */
static struct txn_reply
send_request(struct txn_request request, const struct record *forgotten)
{
    static uint8_t kept[256];
    struct wire_writer ids = {0};
    struct txn_reply reply = {0};
    if (forgotten)
        txn_put_id(&ids, forgotten->id);
    request.forgotten = txn_view(&ids);
    struct txn_call call = {
        model.partition,
        {.kind = REPLICA_WRITE, .session = TXN_SESSION, .command = txn_request_encode(&request)}};
    partition_call_each(partition_api_shard(t.node), &call, 1, soon());
    EXPECT(call.call.status == 0 && call.call.reply.count <= sizeof kept);
    memcpy(kept, call.call.reply.data, call.call.reply.count);
    EXPECT(txn_reply_decode(bytes_borrow(kept, call.call.reply.count), &reply));
    bytes_unref(&call.call.reply);
    bytes_unref(&call.call.command);
    wire_writer_deinit(&ids);
    return reply;
}

static void
expect_value(struct txn_reply reply, uint64_t value)
{
    EXPECT(reply.list.count == 12 && wire_load(reply.list.data, 4) == 8);
    EXPECT(wire_load(reply.list.data + 4, 8) == value);
}

static int
compare_locks(const void *a, const void *b)
{
    return (wire_load(a, 8) > wire_load(b, 8)) - (wire_load(a, 8) < wire_load(b, 8));
}

static void
put_locks(const struct record *wanted, struct wire_writer *out)
{
    for (uint8_t key = 0; key <= WHOLE; key++) {
        if (wanted->modes[key] == FREE)
            continue;
        wire_put_u64(out, hash_of(key));
        wire_put_u8(out, wanted->modes[key] == EXCLUSIVE);
    }
    for (uint32_t i = 0; i < wanted->filler_count; i++) {
        wire_put_u64(out, txn_once_hash(wanted->id.random, i));
        wire_put_u8(out, true);
    }
    if (out->count > 0)
        qsort(out->data, out->count / TXN_LOCK_BYTES, TXN_LOCK_BYTES, compare_locks);
}

static enum txn_verdict
model_lock(struct record *record, const struct record *wanted, bool is_current)
{
    if (record->state == ABSENT ? wanted->step != 1 || record->id.timestamp <= model.floor
                                : record->state != OPEN)
        return TXN_ABSENT;
    if (wanted->step <= record->step)
        return TXN_HELD;
    if (!is_current)
        return TXN_MOVED;
    for (uint8_t key = 0; key <= WHOLE; key++)
        if (is_locked(key, wanted->modes[key], record))
            return TXN_CONFLICT;
    if (wanted->filler_count > 0 && is_locked(WHOLE + 1, EXCLUSIVE, record))
        return TXN_CONFLICT;
    if (record->state == ABSENT)
        *record = (struct record){record->id, OPEN, ++model.last_record_number};
    for (uint8_t key = 0; key <= WHOLE; key++)
        if (wanted->modes[key] > record->modes[key])
            record->modes[key] = wanted->modes[key];
    if (wanted->filler_count > record->filler_count)
        record->filler_count = wanted->filler_count;
    record->step = wanted->step;
    record->has_participants = wanted->has_participants;
    record->written = wanted->written;
    return TXN_HELD;
}

static void
lock(struct record *record, const struct record *forgotten, struct bytes participants)
{
    struct record wanted = {record->id, .written = (uint8_t)below(KEY_COUNT)};
    struct wire_writer locks = {0};
    /* No step follows the final one, and a copy of any may come late. */
    wanted.step = record->has_participants || below(6) == 0
                      ? 1 + below(record->step + !record->step)
                      : record->step + 1 + (below(12) == 0);
    wanted.has_participants = below(2);
    for (uint32_t left = below(3); left > 0; left--)
        wanted.modes[below(12) ? below(KEY_COUNT) : WHOLE] = below(2) ? SHARED : EXCLUSIVE;
    if (wanted.has_participants)
        wanted.modes[wanted.written] = EXCLUSIVE;
    wanted.filler_count = below(10) ? 0 : below(12) ? below(150) : 2500;
    put_locks(&wanted, &locks);
    const uint8_t command[] = {2, 0, 0, 0, 0, wanted.written};
    const struct bytes list = bytes_borrow(command, sizeof command), none = {0};
    bool is_current = below(15), asks = below(2);
    struct txn_reply reply = send_request(
        (struct txn_request){TXN_LOCK, record->id, .generation = model.generation + !is_current,
                             .step = wanted.step, .patience_ms = PATIENCE_MS,
                             .locks = txn_view(&locks), .queries = asks ? list : none,
                             .commands = wanted.has_participants ? list : none,
                             .participants = wanted.has_participants ? participants : none},
        forgotten);
    wire_writer_deinit(&locks);
    EXPECT(reply.verdict == model_lock(record, &wanted, is_current));
    EXPECT(reply.verdict != TXN_ABSENT || reply.floor == model.floor);
    EXPECT(reply.verdict != TXN_HELD || reply.record_number == record->record_number);
    if (reply.verdict == TXN_HELD && asks)
        expect_value(reply, t.counts[wanted.written]);
    else
        EXPECT(reply.list.count == 0);
}

static void
commit(struct record *record, const struct record *forgotten, struct bytes participants)
{
    bool is_forced = below(2), is_own = below(8);
    struct txn_reply reply =
        send_request((struct txn_request){TXN_COMMIT, record->id, is_forced ? TXN_FORCED : 0,
                                          .record_number = record->record_number + !is_own,
                                          .participants = participants},
                     forgotten);
    if (record->state != COMMITTED && (record->state == ABSENT || !is_own)) {
        EXPECT(reply.verdict == TXN_ABSENT);
        drop(record);
    } else if (record->state == FROZEN && !is_forced) {
        EXPECT(reply.verdict == TXN_FROZEN);
    } else if (record->state == COMMITTED) {
        EXPECT(reply.verdict == TXN_COMMITTED && reply.has_replies == (record->reply != 0));
        if (record->reply)
            expect_value(reply, record->reply);
    } else {
        *record = (struct record){record->id, COMMITTED, .has_participants = true,
                                  .reply = ++t.counts[record->written]};
        EXPECT(reply.verdict == TXN_COMMITTED && reply.has_replies);
        expect_value(reply, record->reply);
    }
}

static void
end(struct record *record, const struct record *forgotten, enum txn_op op,
    struct bytes participants)
{
    struct txn_reply reply = send_request((struct txn_request){op, record->id}, forgotten);
    EXPECT(reply.verdict == (record->state == ABSENT      ? TXN_ABSENT
                             : record->state == COMMITTED ? TXN_COMMITTED
                             : op == TXN_FREEZE           ? TXN_FROZEN
                                                          : TXN_HELD));
    EXPECT(reply.list.count ==
           (op == TXN_FREEZE && record->has_participants ? participants.count : 0));
    EXPECT(reply.list.count == 0 ||
           memcmp(reply.list.data, participants.data, participants.count) == 0);
    if (op == TXN_FREEZE && record->id.timestamp > model.floor)
        model.floor = record->id.timestamp;
    if (op == TXN_FREEZE && record->state == OPEN)
        record->state = FROZEN;
    if (op == TXN_ABORT && record->state != COMMITTED)
        drop(record);
}

static void
take_step(void)
{
    /* Only the participants of a COMMIT have record numbers. */
    static const uint8_t prepared[TXN_PARTICIPANT_BYTES] = {9},
                         decided[TXN_PARTICIPANT_BYTES] = {9, [4] = 1};
    struct record *record = &model.records[below(RECORD_COUNT)];
    struct record *other = &model.records[below(RECORD_COUNT)], copy = *other;
    const struct record *forgotten = below(3) ? NULL : &copy;
    if (forgotten && other->state == COMMITTED)
        drop(other);
    /* Few random parts, so that ids differ only in their timestamps. */
    if (record->id.random == 0 || (record->state == ABSENT && below(3)))
        record->id =
            (struct txn_id){++model.timestamp, 1 + (uint64_t)(record - model.records) * 64};
    uint32_t dice = below(20);
    if (dice < 5 && (record->has_participants || record->state == ABSENT))
        commit(record, forgotten, bytes_borrow(decided, sizeof decided));
    else if (dice < 15)
        lock(record, forgotten, bytes_borrow(prepared, sizeof prepared));
    else
        end(record, forgotten, dice < 18 ? TXN_ABORT : TXN_FREEZE,
            bytes_borrow(record->state == COMMITTED ? decided : prepared, TXN_PARTICIPANT_BYTES));
}

static void
compare_leader(void)
{
    const struct replica *replica = replica_on(leader_of(model.partition), model.partition);
    const struct txn_locks *locks = txn_held_locks(replica);
    struct txn_status status, expected = {0};
    uint64_t stored_bytes = 0, slot_count = 0;
    for (const struct record *one = model.records; one < model.records + RECORD_COUNT; one++) {
        expected.record_count += one->state != ABSENT;
        expected.lock_count += one->filler_count;
        slot_count += one->filler_count;
        stored_bytes += one->state != COMMITTED && one->has_participants ? 6 : 0;
        for (uint8_t key = 0; key <= WHOLE; key++)
            expected.lock_count += one->modes[key] != FREE;
    }
    txn_status(replica, &status);
    EXPECT(status.lock_count == expected.lock_count && !locks == !expected.lock_count);
    EXPECT(status.record_count == expected.record_count && status.recovered == 0);
    if (!locks)
        return;
    for (uint8_t key = 0; key <= WHOLE; key++) {
        bool is_held = false;
        for (uint32_t i = 0; key != WHOLE && i < RECORD_COUNT; i++)
            is_held |= model.records[i].modes[key] != FREE;
        slot_count += is_held;
        EXPECT(!txn_locks_blocker(locks, hash_of(key), false) == !is_locked(key, SHARED, NULL));
        EXPECT(!txn_locks_blocker(locks, hash_of(key), true) == !is_locked(key, EXCLUSIVE, NULL));
    }
    EXPECT(locks->stored_bytes == stored_bytes);
    EXPECT(locks->slot_count == slot_count && 2 * slot_count <= locks->slot_capacity);
}

/* A command of a single key waits exactly while a lock is in its way. */
static void
probe(void)
{
    uint8_t key = (uint8_t)below(KEY_COUNT);
    uint64_t value = 0;
    ssize_t n = skein_partitions_read(t.node, &key, 1, &key, 1, &value, 8, in_ms(100));
    EXPECT(is_locked(key, SHARED, NULL) ? n < 0 : n == 8 && value == t.counts[key]);
    if (is_locked(key, EXCLUSIVE, NULL))
        return;
    EXPECT(skein_partitions_write(t.node, &key, 1, &key, 1, &value, 8, in_ms(100)) == 8);
    EXPECT(value == ++t.counts[key]);
}

static void
compare_replicas(void)
{
    struct wire_writer saved[ROOT_COUNT] = {0};
    sleep_ms(300);
    for (uint32_t i = 0; i < ROOT_COUNT; i++) {
        txn_locks_save(txn_held_locks(replica_on(i + 1, model.partition)), &saved[i]);
        EXPECT(saved[i].count > 0 && saved[i].count == saved[0].count);
        EXPECT(memcmp(saved[i].data, saved[0].data, saved[0].count) == 0);
    }
    for (uint32_t i = 0; i < ROOT_COUNT; i++)
        wire_writer_deinit(&saved[i]);
}

/* Replies are not stored, so the commits whose replies may be lost are forgotten first. */
static void
restart(uint32_t number, enum damage damage)
{
    while (!is_locked(WHOLE, EXCLUSIVE, NULL))
        take_step();
    for (struct record *one = model.records; one < model.records + RECORD_COUNT; one++) {
        if (one->state == COMMITTED && number == owner_of(0)->holders[0].node) {
            drop(one);
            (void)send_request((struct txn_request){TXN_FORGET, one->id}, one);
        }
    }
    set_running(number, false);
    t.nodes[number].damage = damage;
    set_running(number, true);
    while (partition_can_stop(partition_api_shard(t.node), 1, t.why) < 0)
        sleep_ms(50);
    do
        list();
    while (!t.status.settled);
    await_leaders();
    compare_replicas();
}

PARTITION_SCENARIO(follow_the_model, {0})
{
    (void)settle(ROOT_COUNT);
    await_leaders();
    model = (struct model){owner_of(0)->id, owner_of(0)->generation};
    for (uint32_t step = 1; step <= 900; step++) {
        take_step();
        compare_leader();
        if (step % 10 == 0)
            probe();
        if (step % 300 == 0)
            restart(2 + below(2), step == 600 ? DAMAGE_WIPE : DAMAGE_NONE);
    }
}

/* Sends the opening or the renewal @body of session @id. */
static void
send_to_sessions(uint64_t id, struct bytes body)
{
    struct txn_call call = {model.partition,
                            {.kind = REPLICA_WRITE, .session = id, .command = body}};
    partition_call_each(partition_api_shard(t.node), &call, 1, soon());
    EXPECT(call.call.status == 0);
    bytes_unref(&call.call.reply);
}

/* The session's time runs out between the LOCK and the COMMIT, and a renewal then revives it. */
PARTITION_SCENARIO(a_revived_session_knows_its_commit, {0})
{
    const uint64_t id = 7;
    uint8_t word[8];
    struct wire_writer participants = {0};
    (void)settle(ROOT_COUNT);
    await_leaders();
    model = (struct model){owner_of(0)->id, owner_of(0)->generation};
    wire_store(word, SESSIONS_TTL_MS_MIN, sizeof word);
    send_to_sessions(id, bytes_borrow(word, sizeof word));
    wire_put_u32(&participants, model.partition);
    wire_put_u64(&participants, 0);
    struct txn_request lock = {TXN_LOCK,
                               {1, 1},
                               .flags = TXN_ONCE,
                               .generation = model.generation,
                               .step = 1,
                               .patience_ms = PATIENCE_MS,
                               .participants = txn_view(&participants),
                               .once = {id, 1, 1, bytes_borrow("done", 4)}};
    const struct txn_reply granted = send_request(lock, NULL);
    EXPECT(granted.verdict == TXN_HELD);
    sleep_ms(2 * SESSIONS_TTL_MS_MIN);
    const struct txn_request commit = {TXN_COMMIT, lock.id, .record_number = granted.record_number};
    EXPECT(send_request(commit, NULL).verdict == TXN_COMMITTED);

    wire_store(word, id, sizeof word);
    struct bytes renewal = sessions_encode_renewal(bytes_borrow(word, sizeof word));
    send_to_sessions(id, renewal);
    lock.id = (struct txn_id){2, 2};
    EXPECT(send_request(lock, NULL).verdict == TXN_REPEATED);
    bytes_unref(&renewal);
    wire_writer_deinit(&participants);
}
