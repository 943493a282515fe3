/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: each fast way to a result gives exactly what the plain definition gives, because replicas
 * with other processors or releases must agree. */
#include <math.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/prng.h"
#include "kv/machine/types/bits.h"
#include "kv/machine/exec.h"
#include "kv/machine/types/geo.h"

static struct prng prng;

static double
draw_between(double low, double high)
{
    return low + (high - low) * (double)prng_below(&prng, UINT64_C(1) << 53) / 0x1p53;
}

static unsigned
bit_of(const uint8_t *data, size_t at)
{
    return data[at / 8] >> at % 8 & 1u;
}

static void
bitmaps(void **state)
{
    for (size_t bytes = 1; bytes < 400; bytes++) {
        uint8_t *a = mem_alloc(bytes), *b = mem_alloc(bytes), *to = mem_alloc(bytes);
        unsigned table = (unsigned)prng_below(&prng, 16), count = 0;
        prng_fill(&prng, a, bytes);
        prng_fill(&prng, b, bytes);
        kv_bits_combine(memcpy(to, a, bytes), b, bytes, table);
        for (size_t at = 0; at < 8 * bytes; at++) {
            count += bit_of(a, at);
            assert_int_equal(bit_of(to, at), table >> (2 * bit_of(a, at) + bit_of(b, at)) & 1);
        }
        assert_int_equal(kv_bits_count(a, bytes), count);
        assert_int_equal(kv_bits_span(memset(a, b[0], bytes), bytes, b[0]), bytes);
        size_t other = prng_below(&prng, bytes);
        a[other] ^= 16;
        assert_int_equal(kv_bits_span(a, bytes, b[0]), other);
        mem_free(a);
        mem_free(b);
        mem_free(to);
    }
}

static void
check_registers(const struct kv_register_ops *ops, unsigned rank_max)
{
    static uint8_t own[KV_REGISTER_COUNT], other[KV_REGISTER_COUNT], merged[KV_REGISTER_COUNT];
    static uint8_t value[KV_PACKED_MARGIN_BYTES + KV_PACKED_BYTES];
    uint8_t *packed = value + KV_PACKED_MARGIN_BYTES;
    struct kv_register_sum wanted = {0}, sum;
    prng_fill(&prng, value, sizeof(value));
    for (size_t i = 0; i < KV_REGISTER_COUNT; i++) {
        own[i] = (uint8_t)prng_below(&prng, rank_max + 1);
        other[i] = (uint8_t)prng_below(&prng, 64);
        merged[i] = own[i] > other[i] ? own[i] : other[i];
        wanted.zero_count += own[i] == 0;
        wanted.weight += own[i] ? UINT64_C(1) << KV_SUMMED_RANK_MAX >> own[i] : 0;
    }
    ops->pack(packed, own);
    for (size_t at = 0; at < 6 * (size_t)KV_REGISTER_COUNT; at++)
        assert_int_equal(bit_of(packed, at), own[at / 6] >> at % 6 & 1);
    ops->merge(other, packed);
    assert_memory_equal(other, merged, sizeof(merged));
    for (int is_packed = 0; is_packed < 2; is_packed++) {
        bool is_summed = ops->sum(is_packed ? packed : own, is_packed, &sum);
        assert_int_equal(is_summed, rank_max <= KV_SUMMED_RANK_MAX);
        assert_true(!is_summed ||
                    (sum.weight == wanted.weight && sum.zero_count == wanted.zero_count));
    }
}

static void
registers(void **state)
{
    for (unsigned rank_max = 0; rank_max < 64; rank_max++) {
        check_registers(&kv_registers_portable, rank_max);
        check_registers(kv_registers(), rank_max);
    }
}

/* Without the point, the exponent and the zeros at both ends. */
static uint64_t
digits_of(const char *text)
{
    uint64_t digits = 0;
    for (; *text && *text != 'e'; text++)
        digits = *text == '.' ? digits : digits * 10 + (uint64_t)(*text - '0');
    while (digits % 10 == 0)
        digits /= 10;
    return digits;
}

static void
check_double(double value)
{
    char text[KV_DOUBLE_BYTES_MAX], wanted[KV_DOUBLE_BYTES_MAX] = "";
    text[kv_exec_format_double(value, text)] = 0;
    for (int places = 14; places < 17 && strtod(wanted, NULL) != value; places++)
        snprintf(wanted, sizeof(wanted), "%.*e", places, value);
    if (strtod(text, NULL) != value || digits_of(text) != digits_of(wanted))
        fail_msg("%s is written as %s", wanted, text);
}

static void
doubles(void **state)
{
    for (int power = -20; power < 50; power++) {
        const double edges[] = {ldexp(1, power), pow(10, power % 15)};
        for (size_t i = 0; i < 2; i++) {
            check_double(edges[i]);
            check_double(nextafter(edges[i], 0));
            check_double(nextafter(edges[i], INFINITY));
        }
        for (int i = 0; i < 1000; i++) {
            check_double(ldexp(draw_between(1, 2), power));
            /* Few bits make ties, and few digits make short texts. */
            check_double(ldexp(floor(ldexp(draw_between(1, 2), i % 53)), power - i % 53));
            check_double(floor(draw_between(1, 1e9)) / pow(10, i % 14));
        }
    }
}

static void
circles(void **state)
{
    for (int i = 0; i < 50000; i++) {
        double degrees = 20 / pow(10, draw_between(0, i % 2 ? 1 : 8));
        struct geo_point center = {draw_between(-160, 160), draw_between(-65, GEO_LATITUDE_MAX)};
        struct geo_point point = {center.longitude + draw_between(-degrees, degrees),
                                  center.latitude - draw_between(0, degrees)};
        double distance_m = kv_geo_distance_m(center, point);
        const double radii[] = {distance_m, nextafter(distance_m, 0),
                                distance_m * draw_between(0.9, 1.1)};
        for (size_t n = 0; n < BASE_COUNT_OF(radii); n++)
            assert_int_equal(
                kv_geo_contains(&(struct geo_shape){center, radii[n], -1}, point, NULL),
                distance_m <= radii[n]);
    }
}

static struct kv_arg
numbered(char text[32], uint64_t number)
{
    return (struct kv_arg){(uint8_t *)text, (size_t)snprintf(text, 32, "%010u", (unsigned)number)};
}

static void
seeking_near(void **state)
{
    const uint64_t count = 20000;
    struct keyspace *keys = kv_keyspace_open_scratch(), owner = {0};
    struct kv_object tree;
    struct tree_cursor cursor;
    struct tree_entry entry;
    char text[32];
    kv_object_create(&tree, keys, (struct kv_arg){0}, KV_STREAM);
    for (uint64_t i = 0; i < count; i++)
        (void)kv_tree_put(&tree, numbered(text, i * 7919 % count * 2 + 1), (struct kv_arg){0});
    kv_tree_prepare(&cursor, &tree);
    for (uint64_t i = 0, number = 0; i < count; i++) {
        number = (number + 2 * count - 3 + prng_below(&prng, 8u << i % 13)) % (2 * count + 1);
        assert_int_equal(kv_tree_seek_near(&cursor, numbered(text, number), NULL), number % 2);
        assert_int_equal(cursor.rank, number / 2);
        for (uint64_t rank = number / 2; rank < count && rank < number / 2 + i % 3 * 30; rank++)
            assert_true(kv_tree_next(&cursor, &entry) &&
                        kv_exec_same(entry.key, numbered(text, 2 * rank + 1)));
    }
    kv_tree_close(&cursor);
    kv_object_abandon(&tree);
    kv_keyspace_close_scratch(keys, &owner);
    assert_int_equal(owner.failure, 0);
}

/* Many keys are prefixes of others, or differ only in a late byte. */
static void
seeking_among_similar_keys(void **state)
{
    enum { COUNT = 1500, BYTES_MAX = 44 };
    static uint8_t texts[COUNT][BYTES_MAX];
    static struct kv_arg stored[COUNT];
    struct keyspace *keys = kv_keyspace_open_scratch(), owner = {0};
    struct kv_object tree;
    kv_object_create(&tree, keys, (struct kv_arg){0}, KV_STREAM);
    for (size_t i = 0, count = 0; i < COUNT; i++) {
        struct kv_arg key = {memset(texts[i], i % 2 ? 0 : 20, BYTES_MAX),
                             prng_below(&prng, BYTES_MAX)};
        texts[i][prng_below(&prng, BYTES_MAX)] = (uint8_t)(prng_below(&prng, 3) * 100);
        size_t rank = 0;
        bool is_new = true;
        for (const struct kv_arg *other = stored; other < stored + count; other++) {
            int order =
                memcmp(other->data, key.data, other->count < key.count ? other->count : key.count);
            rank += order < 0 || (order == 0 && other->count < key.count);
            is_new &= order != 0 || other->count != key.count;
        }
        assert_int_equal(kv_tree_rank(&tree, key), rank);
        assert_int_equal(kv_tree_put(&tree, key, (struct kv_arg){texts[0], i % 5}), is_new);
        if (is_new)
            stored[count++] = key;
    }
    kv_object_abandon(&tree);
    kv_keyspace_close_scratch(keys, &owner);
    assert_int_equal(owner.failure, 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(bitmaps),      cmocka_unit_test(registers),
        cmocka_unit_test(doubles),      cmocka_unit_test(circles),
        cmocka_unit_test(seeking_near), cmocka_unit_test(seeking_among_similar_keys)};
    prng_init(&prng, 1);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
