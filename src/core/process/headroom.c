/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Measures how much more memory the kernel will give this process. The kinds of limit count
 * different things: a cgroup counts the pages that were touched, and the resource limits count
 * those that are mapped.
 */
#include "core/process/headroom.h"

#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

#include "base/amount.h"
#include "base/units.h"
#include "core/backend.h"
#include "core/process/free_blocks.h"
#include "core/process/limits.h"
#include "skein/memory.h"
#include "skein/shard.h"

#define READ_LIMITS_NS SECOND_NS
/*
 * A cgroup kills without warning, and one small write can touch a new huge page in each of several
 * heaps. So a safety margin of 8 MiB, or 1/16 of the limit if that is less, always counts as used.
 */
#define UNSEEN_BYTES_MAX (UINT64_C(8) << 20)
#define UNSEEN_DIVISOR 16u
/* The value for "no limit", which is higher than any real limit. */
#define NO_LIMIT (2 * HEADROOM_UNLIMITED)
/*
 * Only free blocks that can hold an allocation of this size count as reusable, because requests up
 * to this size are admitted without an individual check of the available memory.
 */
#define REQUEST_BYTES (UINT64_C(512) << 10)
/* Counting malloc's free blocks walks over all of them, so it may use at most 1/50 of the time. */
#define COUNT_TIME_SHARE 50u
/*
 * Counting malloc's free blocks delays clients if it takes longer than this. That happens in a
 * fragmented heap, for example after a partition split has freed every second row. While plenty of
 * memory is left, such slow counts may use only 1/2000 of the time.
 */
#define SLOW_COUNT_NS UINT64_C(10000000)
#define SLOW_COUNT_TIME_SHARE 2000u

/* The fields of /proc/self/statm. */
enum { MAPPED, RESIDENT, SHARED, TEXT, LIBRARY, DATA, FIELD_COUNT };

static int statm_fd = -1;
static uint64_t page_bytes, machine_bytes;
static bool is_measurable;
static pthread_once_t once = PTHREAD_ONCE_INIT;
static _Atomic uint64_t cgroup_bytes_max = NO_LIMIT, high_bytes_max = NO_LIMIT;
static _Atomic uint64_t data_bytes_max, mapped_bytes_max;
static _Atomic uint64_t kernel_bytes, throttled_bytes, next_read_ns;
static _Atomic uint64_t free_heap_bytes, counted_data_bytes, next_count_ns, slow_until_ns;

/*
 * Reads the system's clock instead of the shard's, because this code also runs when a thread
 * allocates its first fiber stack, before the thread has a shard.
 */
static uint64_t
clock_ns(clockid_t clock)
{
    struct timespec now;
    clock_gettime(clock, &now);
    return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

/*
 * Estimates how much of malloc's free memory can be reused, since a resource limit counts that
 * memory as used. Only blocks large enough for any ordinary request are counted. The sum is halved,
 * because the blocks may lie in another thread's heap or be too small for a large value.
 *
 * The count is cached, and a stale count would promise memory that is gone. To limit that error,
 * the pause before the next count is based on this count's CPU time instead of its elapsed time,
 * and memory that was returned to the kernel since the count is subtracted.
 */
static uint64_t
reusable_bytes(uint64_t data_bytes)
{
    uint64_t now_ns = clock_ns(CLOCK_MONOTONIC);
    if (now_ns >= atomic_load(&next_count_ns)) {
        uint64_t begun_ns = clock_ns(CLOCK_THREAD_CPUTIME_ID);
        atomic_store(&free_heap_bytes, free_blocks_usable_bytes(REQUEST_BYTES));
        atomic_store(&counted_data_bytes, data_bytes);
        uint64_t took_ns = clock_ns(CLOCK_THREAD_CPUTIME_ID) - begun_ns;
        atomic_store(&next_count_ns, now_ns + COUNT_TIME_SHARE * took_ns);
        atomic_store(&slow_until_ns,
                     took_ns > SLOW_COUNT_NS ? now_ns + SLOW_COUNT_TIME_SHARE * took_ns : 0);
    }
    uint64_t returned_bytes = amount_less(atomic_load(&counted_data_bytes), data_bytes);
    return amount_less(atomic_load(&free_heap_bytes), returned_bytes) / 2;
}

static uint64_t
hard_limit(void)
{
    return amount_min(cgroup_bytes_max, amount_min(data_bytes_max, mapped_bytes_max));
}

/*
 * Returns the memory that counts against a cgroup. File pages, such as LMDB's, are excluded, since
 * the kernel reclaims them on demand. malloc's free blocks count until they are returned to the
 * kernel, because a new mapping would be charged in addition to them.
 */
static uint64_t
touched_bytes(const uint64_t used[FIELD_COUNT])
{
    return kernel_bytes + amount_less(used[RESIDENT], used[SHARED]);
}

static uint64_t
headroom_with(const uint64_t used[FIELD_COUNT], uint64_t reusable)
{
    uint64_t touched_bytes_max = amount_min(cgroup_bytes_max, machine_bytes);
    return amount_min(amount_less(touched_bytes_max, touched_bytes(used)),
                      amount_min(amount_less(data_bytes_max + reusable, used[DATA]),
                                 amount_less(mapped_bytes_max + reusable, used[MAPPED])));
}

static void
read_used(uint64_t out_used[FIELD_COUNT])
{
    char line[160] = "", *at = line;
    (void)!pread(statm_fd, line, sizeof line - 1, 0);
    for (size_t i = 0; i < FIELD_COUNT; i++)
        out_used[i] = strtoull(at, &at, 10) * page_bytes;
}

/*
 * Returns whether to count malloc's free blocks. Walking a large heap is slow, so it is done only
 * when the result matters.
 */
static bool
is_worth_counting(const uint64_t used[FIELD_COUNT])
{
    uint64_t limit_bytes = amount_min(data_bytes_max, mapped_bytes_max);
    uint64_t bytes = headroom_with(used, 0);
    if (limit_bytes == NO_LIMIT || bytes > 4 * used[DATA])
        return false;
    return bytes <= limit_bytes / 4 || clock_ns(CLOCK_MONOTONIC) >= slow_until_ns;
}

static uint64_t
ask_kernel(void)
{
    uint64_t used[FIELD_COUNT];
    read_used(used);
    uint64_t reusable = is_worth_counting(used) ? reusable_bytes(used[DATA]) : 0;
    uint64_t bytes = headroom_with(used, reusable);
    throttled_bytes = amount_less(touched_bytes(used) + bytes, high_bytes_max);
    return bytes;
}

static uint64_t
resource_limit(int resource)
{
    struct rlimit limit;
    if (getrlimit(resource, &limit) != 0 || (uint64_t)limit.rlim_cur >= HEADROOM_UNLIMITED)
        return NO_LIMIT;
    return limit.rlim_cur;
}

static void
read_limits(void)
{
    struct limits_cgroup cgroup;
    if (limits_cgroup_read("", &cgroup)) {
        cgroup_bytes_max = cgroup.max_bytes ? cgroup.max_bytes : NO_LIMIT;
        high_bytes_max = cgroup.high_bytes ? cgroup.high_bytes : NO_LIMIT;
        kernel_bytes =
            cgroup.kernel_bytes + amount_min(UNSEEN_BYTES_MAX, cgroup.max_bytes / UNSEEN_DIVISOR);
    }
    data_bytes_max = resource_limit(RLIMIT_DATA);
    mapped_bytes_max = resource_limit(RLIMIT_AS);
    if (is_measurable && (throttled_bytes > 0 || high_bytes_max != NO_LIMIT))
        (void)ask_kernel();
}

static void
prepare(void)
{
    long page_count = sysconf(_SC_PHYS_PAGES);
    page_bytes = (uint64_t)sysconf(_SC_PAGESIZE);
    machine_bytes = page_count > 0 ? (uint64_t)page_count * page_bytes : HEADROOM_UNLIMITED;
    statm_fd = open("/proc/self/statm", O_RDONLY | O_CLOEXEC);
    uint64_t used[FIELD_COUNT] = {0};
    if (statm_fd >= 0)
        read_used(used);
    /*
     * If /proc/self/statm shows no data pages, treat memory use as not measurable. A sandbox may
     * report zeros there, which would make all memory look free.
     */
    is_measurable = used[DATA] > 0;
    read_limits();
    next_read_ns = clock_ns(CLOCK_MONOTONIC) + READ_LIMITS_NS;
}

/* Reads the limits again once a second, because a container can be resized while it runs. */
static void
follow_limits(void)
{
    (void)pthread_once(&once, prepare);
    uint64_t now_ns = clock_ns(CLOCK_MONOTONIC), due_ns = next_read_ns;
    if (now_ns >= due_ns &&
        atomic_compare_exchange_strong(&next_read_ns, &due_ns, now_ns + READ_LIMITS_NS))
        read_limits();
}

/* Gets the simulated limit and usage. **Returns** false outside a simulation. */
static bool
ask_simulator(uint64_t *out_limit_bytes, uint64_t *out_used_bytes)
{
    struct skein_backend *backend = skein_shard_current() ? skein_shard_backend() : NULL;
    *out_limit_bytes = *out_used_bytes = 0;
    if (backend && backend->ops->memory)
        *out_used_bytes = backend->ops->memory(backend, out_limit_bytes);
    return backend && backend->ops->virtual_time;
}

struct headroom_limits
headroom_limits(void)
{
    uint64_t limit_bytes, used_bytes;
    if (ask_simulator(&limit_bytes, &used_bytes))
        return (struct headroom_limits){limit_bytes, limit_bytes, limit_bytes};
    follow_limits();
    uint64_t hard_bytes = hard_limit();
    limit_bytes = amount_min(hard_bytes, high_bytes_max);
    return (struct headroom_limits){.hard_bytes = hard_bytes == NO_LIMIT ? 0 : hard_bytes,
                                    .limit_bytes = limit_bytes == NO_LIMIT ? 0 : limit_bytes,
                                    .bound_bytes =
                                        is_measurable ? amount_min(limit_bytes, machine_bytes) : 0,
                                    .throttled_bytes = throttled_bytes};
}

uint64_t
skein_memory_current_limit_bytes(void)
{
    return headroom_limits().limit_bytes;
}

bool
headroom_counts_untouched(void)
{
    uint64_t limit_bytes, used_bytes;
    if (ask_simulator(&limit_bytes, &used_bytes))
        return false;
    follow_limits();
    return data_bytes_max != NO_LIMIT || mapped_bytes_max != NO_LIMIT;
}

uint64_t
headroom_measure(void)
{
    uint64_t limit_bytes, used_bytes;
    if (ask_simulator(&limit_bytes, &used_bytes))
        return amount_less(limit_bytes ? limit_bytes : HEADROOM_UNLIMITED, used_bytes);
    (void)pthread_once(&once, prepare);
    return is_measurable ? ask_kernel() : HEADROOM_UNLIMITED;
}

int64_t
headroom_available(enum memory_use use)
{
    const struct headroom_limits limits = headroom_limits();
    const struct memory_figures figures = {headroom_measure(), limits.throttled_bytes,
                                           admission_reserve_bytes(limits.bound_bytes)};
    return admission_available(figures, use);
}
