/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: no size gives less than was asked for, zero included; and who runs out of memory is told,
 * or ends by way of its handler. */
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#if defined(__APPLE__)
#include <malloc/malloc.h>
#define malloc_usable_size malloc_size
#pragma GCC diagnostic ignored "-Wdeprecated-declarations" /* sbrk, in a case that is skipped */
#elif defined(__FreeBSD__)
#include <malloc_np.h>
#else
#include <malloc.h>
#endif

#include <cmocka.h>

#include "base/have.h"
#include "base/mem.h"
#include "base/mem_cache.h"
#include "base/mem_trim.h"
#include "base/page.h"
#include "base/spare.h"
#include "base/surplus.h"

static void
an_allocation_fails_when_asked(void **state)
{
    mem_fail_at(2);
    void *first = mem_try_alloc(10);
    assert_non_null(first);
    assert_null(mem_try_realloc(first, 20)); /* and first is left alone */
    void *must = mem_alloc(10);              /* never fails, is not counted */
    first = mem_try_realloc(first, 20);
    assert_non_null(first);
    assert_int_equal(mem_fail_at(0), 3);
    void *last = mem_try_alloc(1);
    assert_non_null(last);
    mem_free(first);
    mem_free(must);
    mem_free(last);
}

static void
nothing_is_something(void **state)
{
    void *a = mem_alloc(0), *b = mem_alloc(0);
    assert_non_null(a);
    assert_ptr_not_equal(a, b);
    a = mem_realloc(a, 0);
    assert_non_null(a);
    a = mem_realloc(a, 100);
    memset(a, 1, 100);
    a = mem_realloc(a, 0);
    assert_non_null(a);
    mem_free(a);
    mem_free(b);
    mem_free(NULL);
}

static void
zeroed_is_zero(void **state)
{
    for (size_t bytes = 1; bytes <= 1u << 16; bytes *= 4) {
        uint8_t *dirty = mem_alloc(bytes);
        memset(dirty, 0xff, bytes);
        mem_free(dirty);
        uint8_t *clean = mem_zalloc(bytes);
        for (size_t i = 0; i < bytes; i++)
            assert_int_equal(clean[i], 0);
        mem_free(clean);
    }
}

static void
aligned_as_asked(void **state)
{
    for (size_t align = 16; align <= 4096; align *= 2) {
        void *p = mem_alloc_aligned(align, 1);
        assert_int_equal((uintptr_t)p % align, 0);
        mem_free(p);
    }
}

static void
an_array_grows_when_it_is_full(void **state)
{
    uint64_t *array = NULL;
    size_t capacity = 0, moves = 0;
    for (size_t count = 0; count < 1000; count++) {
        size_t before = capacity;
        mem_grow(&array, &capacity, count, sizeof(array[0]));
        assert_true(capacity > count);
        moves += capacity != before;
        array[count] = count;
    }
    assert_true(moves <= 11);
    for (size_t i = 0; i < 1000; i++)
        assert_true(array[i] == i);
    mem_free(array);
}

/* Whether the kernel was asked for huge pages at @p; it need not have any to give. */
static bool
is_advised(const void *p)
{
    FILE *maps = fopen("/proc/self/smaps", "r");
    assert_non_null(maps);
    char line[512], *rest;
    bool inside = false, advised = false;
    while (fgets(line, sizeof line, maps)) {
        uintptr_t begin = strtoul(line, &rest, 16);
        if (*rest == '-')
            inside = begin <= (uintptr_t)p && (uintptr_t)p < strtoul(rest + 1, NULL, 16);
        else if (inside && strncmp(line, "VmFlags:", 8) == 0)
            advised = strstr(line, " hg") != NULL;
    }
    fclose(maps);
    return advised;
}

static void
need_huge_pages(void)
{
    if (!HAVE_HUGE_PAGES || access("/sys/kernel/mm/transparent_hugepage", F_OK) < 0)
        skip();
    if (madvise(NULL, 0, -1) == 0)
        skip(); /* an emulator accepts any advice, and follows none */
}

static void
a_large_buffer_is_one_huge_page(void **state)
{
    need_huge_pages();
    void *small = mem_alloc_contiguous(8192), *large = mem_alloc_contiguous(1 << 20);
    assert_true((uintptr_t)small % 4096 == 0 && !is_advised(small));
    assert_true((uintptr_t)large % (2 << 20) == 0 && is_advised(large));
    mem_free(small);
    mem_free(large);
}

static void
huge_pages_follow_the_heap_down_and_up(void **state)
{
    enum { COUNT = 1000 };
    void *blocks[COUNT];
    need_huge_pages();
    mem_prefer_huge_pages();
    for (int round = 0; round < 2; round++) {
        const void *end = sbrk(0);
        for (int i = 0; i < COUNT; i++)
            blocks[i] = mem_alloc(64 << 10);
        bool grown = sbrk(0) != end, advised = is_advised(blocks[COUNT - 2]);
        mem_set_idle(true);
        assert_false(grown && is_advised(blocks[COUNT - 2]));
        mem_set_idle(false);
        assert_int_equal(is_advised(blocks[COUNT - 2]), advised);
        for (int i = 0; i < COUNT; i++)
            mem_free(blocks[i]);
        if (!grown)
            skip(); /* a sanitizer's malloc */
        assert_true(advised);
    }
}

static void *
free_on_thread(void *block)
{
    mem_free(block);
    return NULL;
}

/* Every size gets a block that is large enough, and the last one freed comes back first. */
static void
small_blocks_are_cached(void **state)
{
    enum { COUNT = 2 * MEM_CACHE_BLOCKS_MAX };
    void *blocks[COUNT];
    if (!mem_cache_enable())
        skip();
    for (size_t bytes = 0; bytes <= 1100; bytes++) {
        void *block = memset(mem_alloc(bytes), 1, bytes);
        assert_true(malloc_usable_size(block) >= bytes);
        mem_free(block);
    }
    blocks[0] = mem_alloc(200);
    size_t bytes = malloc_usable_size(blocks[0]);
    mem_free(blocks[0]);
    assert_ptr_equal(mem_cache_take(bytes), blocks[0]);
    mem_free(blocks[0]);
    mem_cache_flush();
    assert_null(mem_cache_take(bytes));

    for (size_t i = 0; i < COUNT; i++)
        blocks[i] = mem_alloc(200);
    for (size_t i = 0; i < COUNT; i++)
        mem_free(blocks[i]);
    size_t count = 0;
    for (void *block; (block = mem_cache_take(200)); count++)
        free(block);
    assert_int_equal(count, MEM_CACHE_BLOCKS_MAX);

    /* Another thread has a cache of its own. */
    pthread_t thread;
    assert_int_equal(pthread_create(&thread, NULL, free_on_thread, mem_alloc(200)), 0);
    assert_int_equal(pthread_join(thread, NULL), 0);
    assert_null(mem_cache_take(200));
}

static jmp_buf rescue;

static void
jump(void *owner)
{
    ++*(int *)owner;
    longjmp(rescue, 1);
}

static void
exhaustion_goes_to_its_handler(void **state)
{
    volatile int times = 0;
    mem_on_exhausted(jump, (void *)&times);
    if (setjmp(rescue) == 0)
        mem_exhausted("tried");
    mem_on_exhausted(NULL, NULL);
    assert_int_equal(times, 1);
}

static bool
spares_three_large(size_t bytes, enum spare_use use)
{
    return bytes <= 3 * SPARE_LARGE_BYTES;
}

static void
large_buffers_take_only_what_is_spare(void **state)
{
    struct wire_writer out = {0};
    const size_t count = 2 * SPARE_LARGE_BYTES + 1;
    spare_set_judge(spares_three_large);
    assert_false(spare_allows(2 * count));
    assert_false(spare_reserve(&out, 2 * count));
    assert_null(out.data);
    assert_true(spare_reserve(&out, count));
    memset(wire_put_space(&out, count), 'x', count);
    assert_true(out.capacity < count + count / 8);
    const uint8_t *data = out.data;
    struct bytes taken = spare_take(&out);
    assert_ptr_equal(taken.data, data);
    assert_int_equal(taken.count, count);
    assert_null(out.data);
    bytes_unref(&taken);
    /* What cannot be refused does not double either. */
    wire_put_space(&out, 2 * count);
    wire_put_space(&out, out.capacity - out.count + 1);
    assert_true(out.capacity < 3 * count);
    size_t unjudged_bytes = 0;
    assert_true(spare_spend(&unjudged_bytes, SPARE_LARGE_BYTES - 1));
    assert_false(spare_spend(&unjudged_bytes, count + 1));
    assert_true(spare_spend(&unjudged_bytes, count + 1));
    wire_writer_deinit(&out);
    spare_set_judge(NULL);
}

/* Every other block stays, so that malloc cannot shrink its heap. */
static void
many_large_blocks_return_their_pages(void **state)
{
#ifdef __GLIBC__
    enum { BYTES = 3 << 20, COUNT = 4 * MEM_CACHE_LARGE_TOTAL_BYTES / BYTES };
    char *blocks[COUNT], *pages[COUNT];
    size_t resident_count = 0;
    if (!mem_cache_enable() || !mallopt(M_MMAP_THRESHOLD, 2 * BYTES))
        skip();
    (void)mallopt(M_PERTURB, 0); /* the test runner has malloc fill what is freed */
    for (size_t i = 0; i < COUNT; i++) {
        blocks[i] = mem_alloc(BYTES);
        pages[i] = blocks[i] + BYTES / 2 - (uintptr_t)blocks[i] % page_bytes();
        (void)madvise(pages[i] - BYTES / 2, BYTES, MADV_NOHUGEPAGE);
        *pages[i] = 1;
    }
    for (size_t i = 0; i < COUNT; i += 2)
        mem_free(blocks[i]);
    for (size_t i = 0; i < COUNT; i += 2) {
        unsigned char is_resident = 0;
        resident_count += mincore(pages[i], 1, &is_resident) == 0 && is_resident & 1;
    }
    assert_in_range(resident_count, COUNT / 8, COUNT / 3);
    for (size_t i = 1; i < COUNT; i += 2) {
        assert_int_equal(*pages[i], 1);
        mem_free(blocks[i]);
    }
#endif
}

static void
a_large_buffer_is_kept_for_a_while(void **state)
{
    enum { BYTES = 200000 };
    char *block = mem_alloc(BYTES);
    bool can_keep = mem_cache_block_bytes(block) > 0;
    surplus_give(block, BYTES);
    assert_false(surplus_flush()); /* no loop would have swept it */
    if (!can_keep)
        skip();
    surplus_begin(NULL);
    surplus_give(block = mem_alloc(BYTES), BYTES);
    assert_true(surplus_needs_sweep);
    assert_null(surplus_take(BYTES / 3));
    assert_null(surplus_take(2 * BYTES));
    assert_ptr_equal(mem_realloc(mem_strdup("grows"), BYTES - 1000), block);
    assert_string_equal(block, "grows");
    surplus_give(block, BYTES);
    for (int i = 1; i < SURPLUS_SWEEP_COUNT; i++)
        assert_true(surplus_sweep());
    assert_false(surplus_sweep());
    assert_null(surplus_take(BYTES));

    const size_t large_bytes = SURPLUS_BYTES_MAX / 5;
    void *blocks[8];
    for (size_t i = 0; i < BASE_COUNT_OF(blocks); i++)
        blocks[i] = mem_alloc(large_bytes);
    for (size_t i = 0; i < BASE_COUNT_OF(blocks); i++)
        surplus_give(blocks[i], large_bytes);
    size_t kept_bytes = 0;
    for (; (block = surplus_take(large_bytes)); kept_bytes += large_bytes)
        mem_free(block);
    assert_in_range(kept_bytes, large_bytes, SURPLUS_BYTES_MAX);
    surplus_end();
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_allocation_fails_when_asked),
        cmocka_unit_test(nothing_is_something),
        cmocka_unit_test(zeroed_is_zero),
        cmocka_unit_test(aligned_as_asked),
        cmocka_unit_test(an_array_grows_when_it_is_full),
        cmocka_unit_test(exhaustion_goes_to_its_handler),
        cmocka_unit_test(a_large_buffer_is_one_huge_page),
        cmocka_unit_test(huge_pages_follow_the_heap_down_and_up),
        cmocka_unit_test(small_blocks_are_cached),
        cmocka_unit_test(a_large_buffer_is_kept_for_a_while),
        cmocka_unit_test(many_large_blocks_return_their_pages),
        cmocka_unit_test(large_buffers_take_only_what_is_spare),
    };
    return cmocka_run_group_tests_name("mem", tests, NULL, NULL);
}
