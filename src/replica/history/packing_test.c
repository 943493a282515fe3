/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a packed body comes back whole, whatever it holds, and a wrong one is refused. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "base/mem.h"
#include "base/prng.h"
#include "replica/history/format.h"
#include "replica/history/packing.h"
#include "skein/error.h"

static uint8_t plain[PACKING_BYTES_MAX + 1];

/* Of each 256 bytes, so many are random. */
static void
fill(size_t random_bytes)
{
    struct prng prng;
    prng_init(&prng, 1);
    memset(plain, 'x', sizeof plain);
    for (size_t at = 0; at + 256 <= sizeof plain; at += 256)
        prng_fill(&prng, plain + at, random_bytes);
}

static bool
pack(size_t bytes, uint64_t offset, bool compresses, struct packed *out_packed)
{
    const struct iovec parts[] = {{plain, 4}, {plain + 4, bytes - 4}};
    return packing_pack(parts, 2, offset, compresses, out_packed);
}

static int
unpack(const struct packed *packed, size_t plain_bytes)
{
    struct bytes body;
    int rc = packing_unpack(
        bytes_borrow(packed->data + HISTORY_HEAD_BYTES, packed->bytes - HISTORY_HEAD_BYTES), &body);
    if (rc == 0) {
        assert_int_equal(body.count, plain_bytes);
        assert_memory_equal(body.data, plain, plain_bytes);
        bytes_unref(&body);
    }
    return rc;
}

static void
bodies_come_back_and_large_ones_end_on_a_page(void **state)
{
    const size_t sizes[] = {PACKING_BYTES_MIN, 70000, 1 << 19, PACKING_BYTES_MAX};
    for (size_t random_bytes = 0; random_bytes <= 256; random_bytes += 128) {
        fill(random_bytes);
        for (size_t i = 0; i < 2 * BASE_COUNT_OF(sizes); i++) {
            struct packed packed;
            uint64_t offset = i % 2 * 12345;
            assert_true(pack(sizes[i / 2], offset, true, &packed));
            assert_int_equal((uintptr_t)packed.data % PACKING_PAGE_BYTES, 0);
            assert_true(packed.bytes < 65536 || (offset + packed.bytes) % PACKING_PAGE_BYTES == 0);
            assert_false(packed.is_compressed && random_bytes == 256);
            assert_true(!packed.is_compressed || packed.bytes < sizes[i / 2]);
            assert_int_equal(unpack(&packed, sizes[i / 2]), 0);
            mem_free(packed.memory);
        }
    }
}

/* Text has only short repetitions, which the search that suits random values would miss. */
static void
text_and_framed_random_values_both_shrink(void **state)
{
    const size_t bytes = 1 << 18;
    struct packed packed;
    struct prng prng;
    uint8_t words[256][8];
    fill(0);
    assert_true(pack(bytes, 0, true, &packed));
    mem_free(packed.memory);
    if (!packed.is_compressed) /* this build has no LZ4 */
        skip();
    fill(128);
    assert_true(pack(bytes, 0, true, &packed));
    assert_in_range(packed.bytes, bytes / 2, bytes / 100 * 56);
    mem_free(packed.memory);
    prng_init(&prng, 2);
    prng_fill(&prng, words, sizeof words);
    for (size_t at = 0; at < bytes; at += sizeof words[0])
        memcpy(plain + at, words[prng_below(&prng, BASE_COUNT_OF(words))], sizeof words[0]);
    assert_true(pack(bytes, 0, true, &packed));
    assert_in_range(packed.bytes, 0, bytes / 100 * 42);
    mem_free(packed.memory);
}

static void
a_body_stays_plain_if_packing_cannot_help(void **state)
{
    struct packed packed;
    assert_false(pack(PACKING_BYTES_MIN - 1, 0, true, &packed));
    assert_false(pack(PACKING_BYTES_MIN, 0, false, &packed));
    assert_false(pack(PACKING_BYTES_MAX + 1, 0, true, &packed));
    mem_fail_at(1);
    assert_false(pack(1 << 19, 0, true, &packed));
}

static void
wrong_sizes_are_refused(void **state)
{
    fill(128);
    for (size_t i = 0; i < 4; i++) {
        struct packed packed;
        assert_true(pack(1 << 19, 0, i / 2, &packed));
        uint8_t *size = packed.data + HISTORY_HEAD_BYTES + i % 2 * 4;
        wire_store(size, wire_load(size, 4) + (1 << 20), 4);
        assert_int_equal(unpack(&packed, 0), -SKEIN_ECORRUPT);
        mem_free(packed.memory);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(bodies_come_back_and_large_ones_end_on_a_page),
        cmocka_unit_test(text_and_framed_random_values_both_shrink),
        cmocka_unit_test(a_body_stays_plain_if_packing_cannot_help),
        cmocka_unit_test(wrong_sizes_are_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
