/* SPDX-License-Identifier: Apache-2.0 */
/* Each algorithm restores its input, stops at the limit and rejects damaged input. */
#include "msg/codec/compress.h"

#include <string.h>

#include "tests/support/net_fixture.h"

static uint8_t text[1 << 20];

static void
round_trip_up_to_the_limit(void **state)
{
    for (unsigned kind = COMPRESS_GZIP; kind <= COMPRESS_LZ4; kind++) {
        for (size_t count = 256; count <= sizeof(text); count *= 16) {
            struct skein_bytes packed, plain;
            assert_int_equal(compress_encode(kind, 0, text, count, &packed), 0);
            assert_true(packed.count < count);
            assert_int_equal(compress_decode(kind, packed.data, packed.count, count - 1, &plain),
                             -SKEIN_ETOOBIG);
            assert_int_equal(compress_decode(kind, packed.data, packed.count, count, &plain), 0);
            assert_true(skein_bytes_equal(plain, skein_bytes_static(text, count)));
            skein_bytes_unref(&plain);
            skein_bytes_unref(&packed);
        }
    }
}

static void
truncated_input_is_corrupt(void **state)
{
    for (unsigned kind = COMPRESS_GZIP; kind <= COMPRESS_LZ4; kind++) {
        struct skein_bytes packed, plain;
        assert_int_equal(compress_encode(kind, 0, text, 4096, &packed), 0);
        for (size_t count = 0; count < packed.count; count++)
            assert_int_equal(compress_decode(kind, packed.data, count, sizeof(text), &plain),
                             -SKEIN_ECORRUPT);
        skein_bytes_unref(&packed);
    }
}

static void
refusals(void **state)
{
    struct skein_bytes out;
    const char *varied = "the quick brown fox";
    for (unsigned kind = COMPRESS_GZIP; kind <= COMPRESS_LZ4; kind++)
        assert_int_equal(compress_encode(kind, 0, varied, strlen(varied), &out), -SKEIN_ETOOBIG);
    assert_int_equal(compress_decode(5, "x", 1, 100, &out), -SKEIN_EFORMAT);
    assert_int_equal(compress_decode(COMPRESS_LZ4, "\xff\xff\xff\xff\0", 5, 1 << 20, &out),
                     -SKEIN_ETOOBIG);
    assert_int_equal(compress_decode(COMPRESS_LZ4, "\0\0\x10\0\0", 5, 1 << 20, &out),
                     -SKEIN_ECORRUPT);
}

/* Like those of msg-rs, these frames do not state their size. Each holds 100,000 times 'x'. */
static void
zstd_frames_without_a_size(void **state)
{
#define FRAME "\x28\xb5\x2f\xfd\x00\x58\x03\x35\x0c\x78"
    struct skein_bytes out;
    assert_int_equal(compress_decode(COMPRESS_ZSTD, FRAME FRAME, 20, 199999, &out), -SKEIN_ETOOBIG);
    assert_int_equal(compress_decode(COMPRESS_ZSTD, FRAME FRAME, 20, 1 << 20, &out), 0);
    assert_int_equal(out.count, 200000);
    assert_int_equal(out.data[199999], 'x');
    skein_bytes_unref(&out);
}

int
main(void)
{
    for (size_t i = 0; i < sizeof(text); i++)
        text[i] = (uint8_t)('a' + i % 26);
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(round_trip_up_to_the_limit), cmocka_unit_test(truncated_input_is_corrupt),
        cmocka_unit_test(refusals), cmocka_unit_test(zstd_frames_without_a_size)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
