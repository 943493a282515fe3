/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: locks exclude what they should, and the stored and sent formats stay readable. */
#include "replica/locks/locks.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "table/changes.h"

#define U32(n) (n), 0, 0, 0
#define U64(n) U32(n), U32(0)

/* clang-format off */
static const uint8_t sample[] = {
    1, U64(3), U64(9),
    /* Frozen after its final LOCK, with key 5 shared and key 6 exclusive. */
    U64(4), U64(70), TXN_STATE_FROZEN, U64(8), U32(2), U32(200),
    U32(18), U64(5), 0, U64(6), 1, U32(5), U32(1), 'c', U32(12), U32(7), U64(0),
    U32(25), U64(11), U64(12), U32(13), U32(1), 'r',
    /* Committed. */
    U64(5), U64(71), TXN_STATE_COMMITTED, U64(9), U32(1), U32(200),
    U32(0), U32(0), U32(12), U32(7), U64(9), U32(0)};

/* Log edition 10: a prepared record whose trial has put the row "k". */
static const uint8_t sample_with_trial[] = {
    3, U64(3), U64(9),
    U64(4), U64(70), TXN_STATE_OPEN, U64(8), U32(1), U32(200),
    U32(9), U64(6), 1, U32(5), U32(1), 'c', U32(12), U32(7), U64(0), U32(0), U64(0),
    U32(13), 0, 1, 0, U32(1), 'k', U32(1), 'v'};

static const uint8_t lock_request[] = {
    TXN_LOCK, U64(4), U64(70), 1, 0, U64(2), U64(69), U32(3), U32(1), TXN_WAIT | TXN_ONCE, U32(200),
    U32(9), U64(6), 1, U32(5), U32(1), 'q', U32(5), U32(1), 'c', U32(12), U32(7), U64(0),
    U64(11), U64(12), U32(13), U32(1), 'r'};

/* Log edition 9: a timed LOCK with one receipt that has a note, and one for the replies. */
static const uint8_t lock_with_receipts[] = {
    TXN_LOCK, U64(4), U64(70), 0, 0, U32(3), U32(1), TXN_TIMED | TXN_RECEIPTS, U32(200),
    U32(0), U32(0), U32(0), U32(12), U32(7), U64(0),
    U32(41), U64(21), U64(22), U32(1), 'n', U64(23), U64(24), U32(0), U64(0)};

/* Log edition 9: a LOCK with the writes of two sessions. */
static const uint8_t lock_with_sessions[] = {
    TXN_LOCK, U64(4), U64(70), 0, 0, U32(3), U32(1), TXN_ONCE_LIST, U32(200),
    U32(0), U32(0), U32(0), U32(12), U32(7), U64(0),
    U32(49), U64(11), U64(12), U32(13), U32(1), 'r', U64(14), U64(15), U32(16), U32(0)};
/* clang-format on */

static void
each_write_of_a_list_has_its_own_refusal(void **state)
{
    struct txn_request request;
    struct txn_reply reply;
    struct txn_once first, second;
    struct wire_writer refusals = {0};
    assert_true(
        txn_request_decode(bytes_borrow(lock_with_sessions, sizeof lock_with_sessions), &request));
    struct bytes again = txn_request_encode(&request);
    assert_int_equal(again.count, sizeof lock_with_sessions);
    assert_memory_equal(again.data, lock_with_sessions, again.count);
    bytes_unref(&again);
    struct wire_reader in = wire_reader_of(request.once_list.data, request.once_list.count);
    assert_true(txn_next_once(&in, &first));
    assert_true(txn_next_once(&in, &second));
    assert_true(wire_done(&in));

    txn_put_refusal(&refusals, &first, &(struct txn_reply){TXN_REPEATED, first.reply});
    txn_put_refusal(&refusals, &second,
                    &(struct txn_reply){TXN_NO_SESSION, .session_error = -SKEIN_EINVALID});
    assert_true(txn_find_refusal(txn_view(&refusals), 11, 12, &reply));
    assert_true(reply.verdict == TXN_REPEATED && reply.list.count == 1 && *reply.list.data == 'r');
    assert_true(txn_find_refusal(txn_view(&refusals), 14, 15, &reply));
    assert_int_equal(reply.session_error, -SKEIN_EINVALID);
    assert_false(txn_find_refusal(txn_view(&refusals), 11, 15, &reply));
    assert_false(txn_find_refusal(bytes_borrow(refusals.data, refusals.count - 1), 14, 15, &reply));
    wire_writer_deinit(&refusals);
}

static void
a_receipt_is_awaited_until_its_transaction_ends(void **state)
{
    struct txn_request request;
    struct txn_locks locks;
    assert_true(
        txn_request_decode(bytes_borrow(lock_with_receipts, sizeof lock_with_receipts), &request));
    struct bytes again = txn_request_encode(&request);
    assert_int_equal(again.count, sizeof lock_with_receipts);
    assert_memory_equal(again.data, lock_with_receipts, again.count);
    bytes_unref(&again);
    txn_locks_init(&locks);
    struct txn_record *record = txn_record_add(&locks, request.id, 1);
    txn_append(&record->receipts, request.receipts);
    assert_true(txn_locks_await_receipt(&locks, 21, 22) && txn_locks_await_receipt(&locks, 23, 24));
    assert_false(txn_locks_await_receipt(&locks, 21, 24));
    txn_record_commit(&locks, record);
    assert_false(txn_locks_await_receipt(&locks, 21, 22));
    txn_locks_clear(&locks);
}

static void
requests_are_checked(void **state)
{
    struct txn_request request;
    for (size_t count = 0; count < sizeof lock_request; count++)
        assert_false(txn_request_decode(bytes_borrow(lock_request, count), &request));
    assert_true(txn_request_decode(bytes_borrow(lock_request, sizeof lock_request), &request));
    assert_true(request.generation == 3 && request.patience_ms == 200 &&
                request.once.sequence == 12 && request.locks.count == TXN_LOCK_BYTES);
    struct bytes again = txn_request_encode(&request);
    assert_int_equal(again.count, sizeof lock_request);
    assert_memory_equal(again.data, lock_request, sizeof lock_request);
    bytes_unref(&again);
    const uint8_t twice[] = {U64(6), 0, U64(6), 1};
    assert_false(txn_locks_are_sorted(bytes_borrow(twice, sizeof twice)));
    assert_int_equal(txn_key_hash("a key of 17 bytes", 17), UINT64_C(0xf2c082540558e7c5));
    assert_int_equal(txn_key_hash("a 16-byte length", 16), UINT64_C(0x713dc7ffb9c2acd8));
}

static void
a_stored_state_loads(void **state)
{
    struct txn_locks locks;
    struct wire_writer out = {0};
    txn_locks_init(&locks);
    assert_false(txn_locks_load(&locks, bytes_borrow(sample, sizeof sample - 1)));
    txn_locks_clear(&locks);
    assert_true(txn_locks_load(&locks, bytes_borrow(sample, sizeof sample)));
    assert_true(locks.floor == 3 && locks.record_count == 2 && locks.stored_bytes == 5);
    assert_int_equal(txn_locks_blocker(&locks, 5, false), 0);
    assert_int_equal(txn_locks_blocker(&locks, 5, true), 70);
    assert_int_equal(txn_locks_blocker(&locks, 6, false), 70);
    assert_int_equal(txn_locks_blocker(&locks, 7, true), 0);
    assert_int_equal(txn_locks_blocker(&locks, TXN_ALL, false), 70);
    txn_locks_save(&locks, &out);
    assert_int_equal(out.count, sizeof sample);
    assert_memory_equal(out.data, sample, sizeof sample);
    wire_writer_deinit(&out);
    txn_locks_clear(&locks);
    /* The limit on records holds for a stored state too. */
    for (uint32_t room = 1; room <= 2; room++) {
        locks.record_count = TXN_RECORDS_MAX - room;
        assert_int_equal(txn_locks_load(&locks, bytes_borrow(sample, sizeof sample)), room == 2);
        locks.record_count -= TXN_RECORDS_MAX - room;
        txn_locks_clear(&locks);
    }
}

/* Version 2, with one commit: the id {7, 70}, the record number 1 and the time 1,000. */
static void
a_commit_keeps_its_time(void **state)
{
    static const uint8_t timed[74] = {
        2, [9] = 1, [17] = 7, [25] = 70, [33] = 2, [34] = 1, [42] = 1, [66] = 0xe8, 3};
    struct txn_locks locks;
    struct wire_writer out = {0};
    txn_locks_init(&locks);
    assert_false(txn_locks_load(&locks, bytes_borrow(timed, sizeof timed - 8)));
    txn_locks_clear(&locks);
    assert_true(txn_locks_load(&locks, bytes_borrow(timed, sizeof timed)));
    assert_int_equal(txn_record_find(&locks, (struct txn_id){7, 70})->time_ms, 1000);
    txn_locks_save(&locks, &out);
    assert_int_equal(out.count, sizeof timed);
    assert_memory_equal(out.data, timed, sizeof timed);
    wire_writer_deinit(&out);
    txn_locks_clear(&locks);
}

static void
a_prepared_record_keeps_its_trial(void **state)
{
    const struct bytes stored = bytes_borrow(sample_with_trial, sizeof sample_with_trial);
    struct txn_locks locks;
    struct wire_writer out = {0};
    struct table_change change = {TABLE_CHANGE_CLEAR};
    txn_locks_init(&locks);
    assert_false(txn_locks_load(&locks, bytes_borrow(stored.data, stored.count - 1)));
    txn_locks_clear(&locks);
    assert_true(txn_locks_load(&locks, stored));
    const struct wire_writer *trial = &txn_record_find(&locks, (struct txn_id){4, 70})->trial;
    struct wire_reader in = wire_reader_of(trial->data + 2, trial->count - 2);
    assert_true(table_change_next(&in, &change) && wire_done(&in));
    assert_true(change.kind == TABLE_CHANGE_PUT && change.key.count == 1);
    assert_memory_equal(change.key.data, "k", 1);
    txn_locks_save(&locks, &out);
    assert_int_equal(out.count, stored.count);
    assert_memory_equal(out.data, stored.data, stored.count);
    wire_writer_deinit(&out);
    txn_locks_clear(&locks);
}

static uint64_t
lock_one(struct txn_locks *locks, struct txn_record *record, uint64_t hash, bool is_exclusive)
{
    uint8_t lock[TXN_LOCK_BYTES] = {[8] = is_exclusive};
    wire_store(lock, hash, 8);
    return txn_record_lock(locks, record, bytes_borrow(lock, sizeof lock));
}

/* The hashes collide in the table, so that each release has to close a gap. */
static void
locks_exclude_each_other(void **state)
{
    struct txn_locks locks;
    txn_locks_init(&locks);
    struct txn_record *odd = txn_record_add(&locks, (struct txn_id){1, 1}, 1);
    struct txn_record *even = txn_record_add(&locks, (struct txn_id){1, 2}, 2);
    for (uint64_t i = 1; i <= 100; i++)
        assert_int_equal(lock_one(&locks, i % 2 ? odd : even, i << 20, true), 0);
    assert_int_equal(lock_one(&locks, odd, 7, false), 0);
    assert_int_equal(lock_one(&locks, even, 7, false), 0);
    assert_int_not_equal(lock_one(&locks, even, 7, true), 0);
    assert_int_not_equal(lock_one(&locks, even, TXN_ALL, false), 0);
    txn_record_remove(&locks, odd);
    for (uint64_t i = 1; i <= 100; i++)
        assert_int_equal(txn_locks_blocker(&locks, i << 20, false), i % 2 ? 0 : 2);
    assert_int_equal(lock_one(&locks, even, 7, true), 0);
    assert_int_equal(lock_one(&locks, even, TXN_ALL, false), 0);
    assert_true(txn_locks_blocker(&locks, 9, true) && !txn_locks_blocker(&locks, 9, false));
    txn_record_commit(&locks, even);
    assert_int_equal(txn_locks_blocker(&locks, TXN_ALL, true), 0);
    txn_locks_clear(&locks);
}

static void
a_large_table_is_freed_when_it_is_empty(void **state)
{
    struct txn_locks locks;
    struct wire_writer list = {0};
    txn_locks_init(&locks);
    for (uint64_t hash = 1; hash <= 5000; hash++) {
        wire_put_u64(&list, hash);
        wire_put_u8(&list, true);
    }
    struct txn_record *record = txn_record_add(&locks, (struct txn_id){1, 1}, 1);
    assert_int_equal(txn_record_lock(&locks, record, txn_view(&list)), 0);
    txn_record_unlock(&locks, record);
    assert_true(locks.slots == NULL && locks.slot_capacity == 0);
    assert_int_equal(lock_one(&locks, record, 7, true), 0);
    assert_int_equal(txn_locks_blocker(&locks, 7, false), 1);
    wire_writer_deinit(&list);
    txn_locks_clear(&locks);
}

/* Two ids may share their random part. */
static void
each_of_many_records_is_found(void **state)
{
    struct txn_locks locks;
    txn_locks_init(&locks);
    for (uint64_t i = 0; i < TXN_RECORDS_MAX; i++)
        (void)txn_record_add(&locks, (struct txn_id){i % 2, 1 + i / 2}, i);
    for (uint64_t i = 0; i < TXN_RECORDS_MAX; i += 3) {
        const struct txn_id id = {i % 2, 1 + i / 2};
        struct txn_record *record = txn_record_find(&locks, id);
        assert_true(record && record->number == i);
        txn_record_remove(&locks, record);
        assert_null(txn_record_find(&locks, id));
    }
    txn_locks_clear(&locks);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(requests_are_checked),
        cmocka_unit_test(each_write_of_a_list_has_its_own_refusal),
        cmocka_unit_test(a_receipt_is_awaited_until_its_transaction_ends),
        cmocka_unit_test(a_stored_state_loads),
        cmocka_unit_test(a_commit_keeps_its_time),
        cmocka_unit_test(a_prepared_record_keeps_its_trial),
        cmocka_unit_test(a_large_table_is_freed_when_it_is_empty),
        cmocka_unit_test(each_of_many_records_is_found),
        cmocka_unit_test(locks_exclude_each_other)};
    return cmocka_run_group_tests_name("locks", tests, NULL, NULL);
}
