/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: only a true majority makes a replica odd, and the stored record stays readable. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cluster/admin/internal.h"

/* A letter is a digest, "!" a damaged table, and "-" a replica without a result. */
static struct verify_outcome
judge(const char *answers)
{
    struct digest_result results[RAFT_MEMBERS_MAX];
    uint32_t count = 0;
    for (; answers[count]; count++) {
        enum digest_state state = answers[count] == '!' ? DIGEST_DAMAGED : DIGEST_DONE;
        results[count] = (struct digest_result){answers[count] == '-' ? DIGEST_MISSED : state,
                                                (uint64_t)answers[count], 1};
    }
    return verify_judge(results, count);
}

static void
only_a_majority_blames(void **state)
{
    static const struct {
        const char *answers;
        uint32_t agreeing, odd;
        bool lacks_majority;
    } cases[] = {{"---", 0, 0, false},  {"a--", 0, 0, false},     {"ab", 0, 0, true},
                 {"ab-", 0, 0, true},   {"abc", 0, 0, true},      {"aabb", 0, 0, true},
                 {"aab--", 0, 0, true}, {"!", 0, 1, false},       {"a!-", 0, 2, false},
                 {"a!", 1, 2, false},   {"a", 1, 0, false},       {"aa-", 3, 0, false},
                 {"baa", 6, 1, false},  {"ababa", 21, 10, false}, {"aab!", 3, 12, false}};
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        const struct verify_outcome outcome = judge(cases[i].answers);
        if (outcome.agreeing != cases[i].agreeing || outcome.odd != cases[i].odd ||
            outcome.lacks_majority != cases[i].lacks_majority || outcome.has_mixed_editions)
            fail_msg("%s is misjudged", cases[i].answers);
    }
}

static void
mixed_editions_are_noticed(void **state)
{
    const struct digest_result results[] = {
        {DIGEST_DONE, 1, 1}, {DIGEST_DONE, 1, 1}, {DIGEST_DONE, 2, 2}};
    assert_true(verify_judge(results, 3).has_mixed_editions);
}

static void
the_record_of_release_0_5_0_is_read(void **state)
{
    static const char sample[] = "\7\0\0\0\0\0\0\0\1\5\0\0\0\4\0\0\0\2\0\0\0\1\0\0\0\3\0\0\0\2\0\0"
                                 "\20\0\0\0\0\0\0\0\17\0\0\0\0\0\0\0\1\0\0\0\3\0\1\1"
                                 "\0\0\0\0\0\0\0\0\11\0\0\0\0\0\0\0\1\1\0\0\0\3\0\1";
    struct verify_record record;
    struct wire_writer again = {0};
    for (size_t count = 0; count < sizeof sample - 1; count++)
        assert_false(verify_record_decode(bytes_borrow(sample, count), &record));
    assert_true(verify_record_decode(bytes_borrow(sample, sizeof sample - 1), &record));
    assert_true(record.request == 7 && record.is_running && record.next_group == 5);
    assert_true(record.complete_ms == 15 && record.is_replacing && record.replaced_count == 9);
    assert_true(record.finding_count == 1 && record.findings[0].node == 3 &&
                record.findings[0].fault == VERIFY_DAMAGED);
    verify_record_encode(&again, &record);
    assert_int_equal(again.count, sizeof sample - 1);
    assert_memory_equal(again.data, sample, again.count);
    record.finding_count = VERIFY_FINDINGS_MAX;
    again.count = 0;
    verify_record_encode(&again, &record);
    assert_true(again.count <= REGISTRY_VALUE_BYTES_MAX);
    wire_writer_deinit(&again);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(only_a_majority_blames),
                                       cmocka_unit_test(mixed_editions_are_noticed),
                                       cmocka_unit_test(the_record_of_release_0_5_0_is_read)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
