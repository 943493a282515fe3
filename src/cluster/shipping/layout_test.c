/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a stored cursor is read as earlier releases wrote it, is refused if it is cut short or
 * foreign, and forgets no gap. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <cmocka.h>

#include "cluster/shipping/layout.h"
#include "cluster/shipping/internal.h"

#define TIMELINE "01000000000000000000000000000000"
#define OTHER_TIMELINE "02000000000000000000000000000000"

/* Version 0.5.0 wrote the first line with sha256sum, and so without the notes. */
static void
check_stored_cursors(void **state)
{
    static const char *const first_lines[] = {"", " efa17372 parent= 7=age1key",
                                              " 0 parent= 7=age1key"};
    static const char *const keys[] = {SHIP_KEY_UNKNOWN, "age1key", SHIP_KEY_UNKNOWN};
    for (size_t i = 0; i < BASE_COUNT_OF(keys); i++) {
        struct ship_head head;
        char text[512];
        size_t count = (size_t)snprintf(
            text, sizeof text,
            "699d1b36f906696193003eba98b552296804ff056d5c9617180bc2d887818ec2  -%s\n"
            "0000000007_2027-01-31T031500.123Z_2027-01-31T031530.000Z_01000000.log.age\n"
            "skein-history-cursor 1 01000000000000000000000000000000 1801365330000\nend\n",
            first_lines[i]);
        for (size_t cut = 0; cut < count; cut++)
            assert_true(!ship_head_parse(TIMELINE, bytes_borrow(text, cut), &head));
        assert_true(!ship_head_parse(OTHER_TIMELINE, bytes_borrow(text, count), &head));
        assert_true(ship_head_parse(TIMELINE, bytes_borrow(text, count), &head));
        assert_true(head.last.number == 7 && head.last.until_ms == head.cursor.until_ms);
        assert_true(strcmp(ship_head_key(&head, &head.last), keys[i]) == 0);
        ship_head_deinit(&head);
    }
    /* At 56 bytes the padding first needs another block. */
    static const char zeros[56];
    char sum[SHA256_TEXT_BYTES];
    assert_true(strncmp(sha256_text(zeros, 55, sum), "02779466cdec1638", 16) == 0);
    assert_true(strncmp(sha256_text(zeros, 56, sum), "d4817aa5497628e7", 16) == 0);
}

/* However many gaps there were, the stored cursor covers each of them. */
static void
check_many_gaps(void **state)
{
    const uint64_t first_ms = UINT64_C(1800000000000), count = 3 * SHIP_GAP_COUNT_MAX;
    struct ship_head head = {{1, first_ms, first_ms}, {{1}, first_ms}}, stored;
    struct wire_writer text = {0};
    for (uint64_t from_ms = first_ms; from_ms < first_ms + 10 * count; from_ms += 10) {
        ship_head_add_gap(&head, (struct ship_gap){from_ms, from_ms + 5});
        ship_head_add_gap(&head, (struct ship_gap){from_ms + 1, from_ms + 2});
    }
    ship_head_format(TIMELINE, &head, &text);
    assert_true(ship_head_parse(TIMELINE, bytes_borrow(text.data, text.count), &stored));
    assert_true(stored.gap_count == SHIP_GAP_COUNT_MAX);
    for (uint64_t from_ms = first_ms; from_ms < first_ms + 10 * count; from_ms += 10) {
        bool is_covered = false;
        for (size_t i = 0; i < stored.gap_count; i++)
            is_covered |=
                stored.gaps[i].from_ms <= from_ms && from_ms + 5 <= stored.gaps[i].until_ms;
        assert_true(is_covered);
    }
    ship_head_deinit(&stored);
    wire_writer_deinit(&text);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(check_stored_cursors),
                                       cmocka_unit_test(check_many_gaps)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
