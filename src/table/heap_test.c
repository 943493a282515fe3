/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: blocks never overlap, whatever happens during an evacuation, and segments are unmapped. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>
#include <string.h>
#include <sys/mman.h>

#include <cmocka.h>

#include "base/mem.h"
#include "base/page.h"
#include "table/heap.h"

#define SLOT_COUNT 2000u

static struct slot {
    uint32_t *data; /* every word is the slot's number */
    size_t count;
} slots[SLOT_COUNT];

static uint32_t
draw(uint32_t below)
{
    static uint64_t state = 1;
    state = state * UINT64_C(6364136223846793005) + 1;
    return (uint32_t)(state >> 33) % below;
}

/* Checks and releases what the slot has, after acquiring @count words in its place. */
static void
replace(struct heap *heap, uint32_t number, size_t count)
{
    const struct slot old = slots[number];
    slots[number] = (struct slot){count ? heap_acquire(heap, HEAP_RECORD, 4 * count) : NULL, count};
    for (size_t i = 0; i < count; i++)
        slots[number].data[i] = number;
    if (!old.data)
        return;
    assert_int_equal(heap_block_bytes(old.data), 4 * old.count);
    assert_true(old.data[0] == number && memcmp(old.data, old.data + 1, 4 * (old.count - 1)) == 0);
    heap_release(old.data);
}

static void
test_a_heap_that_cannot_grow_leaves_it_to_malloc(void **state)
{
    struct heap *heap = heap_open(&(struct heap_options){.segment_bytes_min = 4096});
    (void)mem_fail_at(1);
    assert_null(heap_acquire(heap, HEAP_RECORD, 10000));
    (void)mem_fail_at(1);
    void *node = memset(heap_alloc(heap, HEAP_NODE, 1000), 1, 1000);
    assert_int_equal(heap->used_bytes + heap->free_bytes, 0);
    heap_release(node);
    heap_close(heap);
}

static void
test_random_use_beside_evacuations(void **state)
{
    for (int maps = 0; maps < 2; maps++) {
        struct heap *heap =
            heap_open(&(struct heap_options){.segment_bytes_min = 4096, .maps = maps});
        uint32_t ended_counts[2] = {0};
        for (uint32_t i = 0; i < 100000; i++) {
            bool shrinks = i / 10000 % 2;
            replace(heap, draw(SLOT_COUNT), shrinks && draw(8) ? 0 : 1 + draw(1u << draw(13)));
            if (!heap->evacuation.segment && !heap_evacuation_begin(heap, UINT64_MAX))
                continue;
            const uint32_t *block = heap_evacuation_next(heap);
            if (!block || draw(300) == 0)
                ended_counts[heap_evacuation_end(heap)]++;
            else if (draw(100))
                replace(heap, *block, slots[*block].count);
        }
        assert_true(ended_counts[false] > 10 && ended_counts[true] > 10);
        for (uint32_t i = 0; i < SLOT_COUNT; i++)
            replace(heap, i, 0);
        assert_int_equal(heap->used_bytes, 0);
        heap_close(heap);
    }
}

static bool
is_mapped(const void *data)
{
    return msync((void *)((uintptr_t)data & ~(page_bytes() - 1)), page_bytes(), MS_ASYNC) == 0;
}

static void
test_the_last_block_of_a_closed_heap_unmaps_it(void **state)
{
    struct heap *heap = heap_open(&(struct heap_options){.segment_bytes_min = 4096, .maps = true});
    void *first = heap_acquire(heap, HEAP_RECORD, HEAP_BLOCK_BYTES_MAX);
    void *second = heap_acquire(heap, HEAP_ORPHAN, HEAP_BLOCK_BYTES_MAX);
    heap_release(first);
    heap_close(heap);
    assert_true(!is_mapped(first) && is_mapped(second));
    heap_release(second);
    assert_false(is_mapped(second));
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_heap_that_cannot_grow_leaves_it_to_malloc),
        cmocka_unit_test(test_random_use_beside_evacuations),
        cmocka_unit_test(test_the_last_block_of_a_closed_heap_unmaps_it),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
