/* SPDX-License-Identifier: Apache-2.0 */
/* How much more memory the kernel will give this process. Each kind of limit counts something else:
 * a cgroup the pages that were touched, and the resource limits those that are mapped. */
#include "core/process/headroom.h"

#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

#include "base/amount.h"
#include "core/backend.h"
#include "core/process/free_blocks.h"
#include "core/process/limits.h"
#include "skein/shard.h"

/* Requests up to this size are admitted without a check of their own. */
#define REQUEST_BYTES (UINT64_C(512) << 10)
/* Counting the free blocks walks over all of them, and gets at most this part of the time. */
#define COUNT_TIME_SHARE 50u
/* A longer walk holds clients up, as after a split has freed every other row. While much memory is
 * left anyway, such walks get a far smaller part. */
#define SLOW_COUNT_NS UINT64_C(10000000)
#define SLOW_COUNT_TIME_SHARE 2000u

/* The fields of /proc/self/statm. */
enum { MAPPED, RESIDENT, SHARED, TEXT, LIBRARY, DATA, FIELD_COUNT };

static int statm_fd = -1;
static uint64_t page_bytes, touched_bytes_max, data_bytes_max, mapped_bytes_max;
static uint64_t bound_bytes;
static bool is_limited;
static pthread_once_t once = PTHREAD_ONCE_INIT;
static _Atomic uint64_t free_heap_bytes, counted_data_bytes;

#ifdef __GLIBC__
static _Atomic uint64_t next_count_ns, slow_until_ns;

/* A thread asks for its first stack before it is a shard. */
static uint64_t
clock_ns(clockid_t clock)
{
    struct timespec now;
    clock_gettime(clock, &now);
    return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}
#endif

/* The kernel counts malloc's free blocks as used. Those that can take any ordinary request count as
 * free here, but only by half, because they may lie in another thread's heap or be too small for a
 * large value. A count that is out of date promises memory that is gone, so only processor time
 * delays the next, and what was given back since is taken off. */
static uint64_t
reusable_bytes(uint64_t data_bytes)
{
#ifdef __GLIBC__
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
#endif
    uint64_t returned_bytes = amount_less(atomic_load(&counted_data_bytes), data_bytes);
    return amount_less(atomic_load(&free_heap_bytes), returned_bytes) / 2;
}

static bool
is_count_slow(void)
{
#ifdef __GLIBC__
    return clock_ns(CLOCK_MONOTONIC) < atomic_load(&slow_until_ns);
#else
    return false;
#endif
}

static uint64_t
headroom_with(const uint64_t used[FIELD_COUNT], uint64_t reusable)
{
    /* The pages of files, such as LMDB's, are given back on demand. */
    uint64_t touched =
        amount_min(amount_less(used[RESIDENT], used[SHARED]), amount_less(used[DATA], reusable));
    return amount_min(amount_less(touched_bytes_max, touched),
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

static uint64_t
ask_kernel(void)
{
    uint64_t used[FIELD_COUNT];
    read_used(used);
    uint64_t bytes = headroom_with(used, 0);
    /* A heap of the machine's size takes long to walk, so that waits until it matters. */
    if (bytes > 4 * used[DATA] || (bytes > bound_bytes / 4 && (!is_limited || is_count_slow())))
        return bytes;
    return headroom_with(used, reusable_bytes(used[DATA]));
}

/* No limit counts as one that is never the lowest. */
static uint64_t
resource_limit(int resource)
{
    struct rlimit limit;
    if (getrlimit(resource, &limit) != 0 || (uint64_t)limit.rlim_cur >= HEADROOM_UNLIMITED)
        return 2 * HEADROOM_UNLIMITED;
    return limit.rlim_cur;
}

static void
find_limits(void)
{
    uint64_t cgroup_bytes = limits_cgroup_memory("");
    long page_count = sysconf(_SC_PHYS_PAGES);
    page_bytes = (uint64_t)sysconf(_SC_PAGESIZE);
    uint64_t machine_bytes =
        page_count > 0 ? (uint64_t)page_count * page_bytes : HEADROOM_UNLIMITED;
    touched_bytes_max = cgroup_bytes ? amount_min(cgroup_bytes, machine_bytes) : machine_bytes;
    data_bytes_max = resource_limit(RLIMIT_DATA);
    mapped_bytes_max = resource_limit(RLIMIT_AS);
    statm_fd = open("/proc/self/statm", O_RDONLY | O_CLOEXEC);
    uint64_t used[FIELD_COUNT] = {0};
    if (statm_fd >= 0)
        read_used(used);
    /* A sandbox may report zeros, by which all memory would seem free for ever. */
    if (used[DATA] > 0)
        bound_bytes = amount_min(touched_bytes_max, amount_min(data_bytes_max, mapped_bytes_max));
    is_limited = bound_bytes < machine_bytes;
}

/* **Returns** false outside a simulation. */
static bool
ask_simulator(uint64_t *out_limit_bytes, uint64_t *out_used_bytes)
{
    struct backend *backend = skein_shard_current() ? skein_shard_backend() : NULL;
    *out_limit_bytes = *out_used_bytes = 0;
    if (backend && backend->ops->memory)
        *out_used_bytes = backend->ops->memory(backend, out_limit_bytes);
    return backend && backend->ops->virtual_time;
}

uint64_t
headroom_bound_bytes(void)
{
    uint64_t limit_bytes, used_bytes;
    if (ask_simulator(&limit_bytes, &used_bytes))
        return limit_bytes;
    (void)pthread_once(&once, find_limits);
    return bound_bytes;
}

uint64_t
headroom_measure(void)
{
    uint64_t limit_bytes, used_bytes;
    if (ask_simulator(&limit_bytes, &used_bytes))
        return amount_less(limit_bytes ? limit_bytes : HEADROOM_UNLIMITED, used_bytes);
    return headroom_bound_bytes() ? ask_kernel() : HEADROOM_UNLIMITED;
}
