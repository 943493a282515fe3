/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds plain accesses that nothing orders, and uses of freed memory. A missing acquire or release
 * shows here, as a race on the data that it should have published. Freed memory is kept until the
 * execution ends, so that an address means one object.
 */
#include <errno.h>
#include <malloc.h>

#include "base/amount.h"
#include "base/assert.h"
#include "tests/interleavings/internal.h"

#define WORD_COUNT_MAX 16384
#define BUCKET_COUNT (2 * WORD_COUNT_MAX)
#define USE_COUNT_MAX 24
#define FREED_COUNT_MAX 4096

struct use {
    uint8_t thread, byte_mask;
    bool is_write;
    uint32_t time; /* of its thread's own clock */
};

/* Eight aligned bytes, and those of their uses that no later use stands for. */
struct word {
    uintptr_t address;
    struct word **bucket;
    bool is_freed;
    unsigned use_count;
    struct use uses[USE_COUNT_MAX];
};

static struct word words[WORD_COUNT_MAX], *buckets[BUCKET_COUNT];
static struct block {
    char *begin, *end;
} freed[FREED_COUNT_MAX];
static size_t word_count, freed_count;

static struct word *
word_at(uintptr_t address)
{
    size_t at = (address * UINT64_C(0x9e3779b97f4a7c15) >> 40) % BUCKET_COUNT;
    for (; buckets[at]; at = (at + 1) % BUCKET_COUNT)
        if (buckets[at]->address == address)
            return buckets[at];
    skein_assert(word_count < WORD_COUNT_MAX);
    struct word *word = buckets[at] = &words[word_count++];
    word->address = address;
    word->bucket = &buckets[at];
    word->use_count = 0;
    word->is_freed = false;
    for (size_t i = 0; i < freed_count; i++)
        word->is_freed |= address >= (uintptr_t)freed[i].begin && address < (uintptr_t)freed[i].end;
    return word;
}

static void
use_word(struct word *word, uint8_t byte_mask, bool is_write, void *caller)
{
    const uint32_t *clock = atomics_clock();
    unsigned kept_count = 0;
    bool is_wrong = word->is_freed;
    for (const struct use *old = word->uses; old < word->uses + word->use_count; old++) {
        bool is_ordered = old->time <= clock[old->thread];
        is_wrong |= !is_ordered && old->byte_mask & byte_mask && (is_write || old->is_write);
        if (!is_ordered || old->byte_mask & ~byte_mask || (old->is_write && !is_write))
            word->uses[kept_count++] = *old;
    }
    if (is_wrong) {
        checker_note(is_write ? "plain write" : "plain read", (void *)word->address, 0, caller);
        checker_fail("%s at %p", word->is_freed ? "use of freed memory" : "data race",
                     (void *)word->address);
    }
    skein_assert(kept_count < USE_COUNT_MAX);
    word->uses[kept_count] =
        (struct use){(uint8_t)checker_thread, byte_mask, is_write, clock[checker_thread]};
    word->use_count = kept_count + 1;
}

void
races_access(const volatile void *address, size_t bytes, bool is_write, void *caller)
{
    /* The checker's threads share one errno. */
    if (!checker_is_running || address == &errno)
        return;
    for (uintptr_t at = (uintptr_t)address, end = at + bytes; at < end; at += 8 - at % 8) {
        size_t count = amount_min(end - at, 8 - at % 8);
        use_word(word_at(at - at % 8), (uint8_t)(((1u << count) - 1) << at % 8), is_write, caller);
    }
}

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the tools' names */
#pragma GCC diagnostic ignored "-Wmissing-prototypes"

void __real_mem_free(void *block);

void
__wrap_mem_free(void *block)
{
    if (!checker_is_running || !block) {
        __real_mem_free(block);
        return;
    }
    char *end = (char *)block + malloc_usable_size(block);
    skein_assert(freed_count < FREED_COUNT_MAX);
    freed[freed_count++] = (struct block){block, end};
    /* Most memory is freed after the last join, where nothing can race. */
    if (checker_is_alone())
        return;
    for (struct word *word = words; word < words + word_count; word++) {
        if (word->address >= (uintptr_t)block && word->address < (uintptr_t)end) {
            use_word(word, 0xff, true, __builtin_return_address(0));
            word->is_freed = true;
        }
    }
}

void
races_reset(void)
{
    while (word_count > 0)
        *words[--word_count].bucket = NULL;
    while (freed_count > 0)
        __real_mem_free(freed[--freed_count].begin);
}

#define ACCESSES(bytes)                                              \
    void __tsan_read##bytes(void *at)                                \
    {                                                                \
        races_access(at, bytes, false, __builtin_return_address(0)); \
    }                                                                \
    void __tsan_write##bytes(void *at)                               \
    {                                                                \
        races_access(at, bytes, true, __builtin_return_address(0));  \
    }

ACCESSES(1)
ACCESSES(2)
ACCESSES(4)
ACCESSES(8)
ACCESSES(16)

void
__tsan_read_range(void *at, size_t bytes)
{
    races_access(at, bytes, false, __builtin_return_address(0));
}

void
__tsan_write_range(void *at, size_t bytes)
{
    races_access(at, bytes, true, __builtin_return_address(0));
}

void
__tsan_func_entry(void *caller)
{
}

void
__tsan_func_exit(void)
{
}

void
__tsan_init(void)
{
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
