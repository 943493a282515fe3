/* SPDX-License-Identifier: Apache-2.0 */
#include "core/stack/stack_budget.h"

#include <fcntl.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/amount.h"
#include "base/assert.h"
#include "obs/log.h"

#define MAPPING_COUNT_DEFAULT 65530
/*
 * The most mappings to leave for what the process maps later: heaps, large buffers, threads and
 * files.
 */
#define SPARE_MAPPING_COUNT_MAX 5000
/*
 * A pool with fewer guard pages than this may use up to half of the spare mappings. A shard can
 * then start and accept a few connections even if the other shards have used up the budget.
 */
#define OWN_GUARD_COUNT 16
/*
 * The process's other mappings are counted once, when the guards first reach this number. By then
 * the program has opened its files, and /proc/self/maps is still short enough to read without a
 * stall.
 */
#define SURVEY_GUARD_COUNT 512
/*
 * The cached, unused stacks of all pools may together hold only 1/8 of the budget of guard pages,
 * because a stack in one shard's cache is not available to other shards.
 */
#define FREE_SHARE 8
#define FREE_COUNT_MIN 16
#define SURPLUS_SHARE 3
/*
 * A quarter of the budget, up to RESERVE_COUNT_MAX guard pages, is reserved for the process's own
 * fibers. New clients are refused once only this reserve is left.
 */
#define RESERVE_SHARE 4
#define RESERVE_COUNT_MAX 1000

static pthread_once_t limit_once = PTHREAD_ONCE_INIT, survey_once = PTHREAD_ONCE_INIT;
static size_t mapping_count_max = MAPPING_COUNT_DEFAULT;
static _Atomic size_t pool_count, all_guard_count, other_mapping_count;

static void
read_limit(void)
{
    char text[24] = "";
    int fd = open("/proc/sys/vm/max_map_count", O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return;
    long count = read(fd, text, sizeof text - 1) > 0 ? strtol(text, NULL, 10) : 0;
    close(fd);
    if (count > 0)
        mapping_count_max = (size_t)count;
}

/*
 * Counts the mappings that do not come from guards. Other shards that want a guard wait in
 * pthread_once, so the number of guards does not grow meanwhile.
 */
static void
count_other_mappings(void)
{
    char text[2048];
    size_t line_count = 0;
    ssize_t bytes;
    int fd = open("/proc/self/maps", O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return;
    while ((bytes = read(fd, text, sizeof text)) > 0)
        for (ssize_t i = 0; i < bytes; i++)
            line_count += text[i] == '\n';
    close(fd);
    other_mapping_count = amount_less(line_count, 2 * all_guard_count);
}

static size_t
guard_count_max(const struct stack_budget *budget)
{
    size_t spare_count = amount_min(mapping_count_max / 4, SPARE_MAPPING_COUNT_MAX);
    if (budget->guard_count < OWN_GUARD_COUNT)
        spare_count /= 2;
    return amount_less(mapping_count_max, other_mapping_count + spare_count) / 2;
}

bool
stack_budget_uses_reserve(const struct stack_budget *budget)
{
    size_t count_max = guard_count_max(budget);
    return budget->guard_count >= OWN_GUARD_COUNT &&
           all_guard_count + amount_min(count_max / RESERVE_SHARE, RESERVE_COUNT_MAX) >= count_max;
}

void
stack_budget_init(struct stack_budget *budget, size_t free_count_max)
{
    *budget = (struct stack_budget){.free_count_max = free_count_max};
    pool_count++;
}

void
stack_budget_deinit(struct stack_budget *budget)
{
    skein_assert(budget->guard_count == 0);
    pool_count--;
}

/*
 * Logs only the first refusal, and then each power of two from 1024 on, because an overload causes
 * thousands.
 */
void
stack_budget_note_refusal(struct stack_budget *budget)
{
    uint64_t count = ++budget->refused_count;
    if (count == 1 || (count >= 1024 && (count & (count - 1)) == 0))
        obs_log(OBS_WARN, "fiber", "the process has too few memory mappings left for more stacks",
                "stacks=%zu refused=%" PRIu64 " fix=\"raise the sysctl vm.max_map_count from %zu "
                "and restart, or use Linux 6.13 or later\"",
                (size_t)all_guard_count, count, mapping_count_max);
}

bool
stack_budget_protect(struct stack_budget *budget, void *low, size_t bytes)
{
    (void)pthread_once(&limit_once, read_limit);
    size_t count = ++all_guard_count;
    if (count >= SURVEY_GUARD_COUNT)
        (void)pthread_once(&survey_once, count_other_mappings);
    size_t count_max = guard_count_max(budget);
    if (count > count_max || mprotect(low, bytes, PROT_NONE) < 0) {
        all_guard_count--;
        stack_budget_note_refusal(budget);
        return false;
    }
    budget->guard_count++;
    budget->free_count_max =
        amount_min(budget->free_count_max, FREE_COUNT_MIN + count_max / FREE_SHARE / pool_count);
    budget->surplus_count_max =
        amount_min(budget->surplus_count_max, count_max / SURPLUS_SHARE / pool_count);
    return true;
}

void
stack_budget_release(struct stack_budget *budget, size_t guard_count)
{
    skein_assert(budget->guard_count >= guard_count);
    budget->guard_count -= guard_count;
    all_guard_count -= guard_count;
}
