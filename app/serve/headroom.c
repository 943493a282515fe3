/* SPDX-License-Identifier: Apache-2.0 */
/* How much more memory the kernel will give this process. Each kind of limit counts something else:
 * a cgroup the pages that were touched, and the resource limits those that are mapped. */
#include "app/serve/headroom.h"

#include <fcntl.h>
#include <malloc.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

#include "base/spare.h"
#include "core/process/limits.h"
#include "kv/command/room.h"

#define MIB (UINT64_C(1) << 20)
/* As mem_prefer_huge_pages has it. */
#define HEAP_STEP_BYTES_MAX (16 * MIB)
#define ONE_HEAP_BYTES_MAX (1024 * MIB)
/* Counting the free blocks walks over all of them, and gets at most this part of the time. */
#define COUNT_TIME_SHARE 50u

/* The fields of /proc/self/statm. */
enum { MAPPED, RESIDENT, SHARED, TEXT, LIBRARY, DATA, FIELD_COUNT };

static int statm_fd = -1;
static uint64_t page_bytes, cgroup_bytes_max, data_bytes_max, mapped_bytes_max;
static uint64_t reserve_bytes;
static _Atomic uint64_t free_heap_bytes, counted_data_bytes, next_count_ns;

static uint64_t
smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t
less(uint64_t a, uint64_t b)
{
    return a > b ? a - b : 0;
}

#ifdef __GLIBC__
/* A thread asks for its first stack before it is a shard. */
static uint64_t
clock_ns(clockid_t clock)
{
    struct timespec now;
    clock_gettime(clock, &now);
    return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}
#endif

/* The kernel counts malloc's free blocks as used. Only half of them count as free here, because
 * they may be too scattered for a large value. A count that is out of date promises memory that is
 * gone, so only processor time delays the next, and what was given back since is taken off. */
static uint64_t
reusable_bytes(uint64_t data_bytes)
{
#ifdef __GLIBC__
    uint64_t now_ns = clock_ns(CLOCK_MONOTONIC);
    if (now_ns >= atomic_load(&next_count_ns)) {
        uint64_t begun_ns = clock_ns(CLOCK_THREAD_CPUTIME_ID);
        atomic_store(&free_heap_bytes, mallinfo2().fordblks);
        atomic_store(&counted_data_bytes, data_bytes);
        uint64_t took_ns = clock_ns(CLOCK_THREAD_CPUTIME_ID) - begun_ns;
        atomic_store(&next_count_ns, now_ns + COUNT_TIME_SHARE * took_ns);
    }
#endif
    uint64_t returned_bytes = less(atomic_load(&counted_data_bytes), data_bytes);
    return less(atomic_load(&free_heap_bytes), returned_bytes) / 2;
}

static uint64_t
headroom_with(const uint64_t used[FIELD_COUNT], uint64_t reusable)
{
    /* The pages of files, such as LMDB's, are given back on demand. */
    uint64_t touched = smaller(less(used[RESIDENT], used[SHARED]), less(used[DATA], reusable));
    return smaller(less(cgroup_bytes_max, touched),
                   smaller(less(data_bytes_max + reusable, used[DATA]),
                           less(mapped_bytes_max + reusable, used[MAPPED])));
}

static uint64_t
measure_headroom(void)
{
    char line[160] = "", *at = line;
    uint64_t used[FIELD_COUNT];
    (void)!pread(statm_fd, line, sizeof line - 1, 0);
    for (size_t i = 0; i < FIELD_COUNT; i++)
        used[i] = strtoull(at, &at, 10) * page_bytes;
    uint64_t bytes = headroom_with(used, 0);
    return bytes > 4 * used[DATA] ? bytes : headroom_with(used, reusable_bytes(used[DATA]));
}

/* The headroom counts free blocks of the heap, of which none may be large enough. */
static bool
can_allocate(size_t bytes)
{
    void *volatile block = malloc(bytes); /* or the compiler would drop both calls */
    bool is_there = block != NULL;
    free(block);
    return is_there;
}

static bool
can_spare(size_t bytes, enum spare_use use)
{
    /* The parent has admitted the entry for at most a third of the room (kv_room_for_growth). */
    if (use == SPARE_FOR_COPY)
        return measure_headroom() >= reserve_bytes / 2 * 3;
    if (use == SPARE_FOR_STACKS)
        return measure_headroom() >= bytes + reserve_bytes / 8;
    return measure_headroom() >= bytes + reserve_bytes / 2 && can_allocate(bytes);
}

/* No limit counts as one that is never the lowest. */
static uint64_t
resource_limit(int resource)
{
    struct rlimit limit;
    if (getrlimit(resource, &limit) != 0 || limit.rlim_cur >= KV_ROOM_UNLIMITED)
        return 2 * KV_ROOM_UNLIMITED;
    return limit.rlim_cur;
}

/* Blocks that are large for this process get mappings of their own, which leave no gaps. */
static void
fit_malloc(uint64_t process_bytes_max)
{
#ifdef __GLIBC__
    uint64_t step_bytes = process_bytes_max / 256 > 2 * MIB ? process_bytes_max / 256 : 2 * MIB;
    if (process_bytes_max == 0 || step_bytes >= HEAP_STEP_BYTES_MAX)
        return;
    (void)mallopt(M_MMAP_THRESHOLD, (int)step_bytes);
    (void)mallopt(M_TOP_PAD, (int)step_bytes);
    (void)mallopt(M_TRIM_THRESHOLD, 2 * (int)step_bytes);
#endif
}

/* A resource limit counts each thread's heap at the largest size that it ever had, and no other
 * thread can use that memory. */
void
serve_headroom_prepare(void)
{
#ifdef __GLIBC__
    if (smaller(resource_limit(RLIMIT_DATA), resource_limit(RLIMIT_AS)) <= ONE_HEAP_BYTES_MAX)
        (void)mallopt(M_ARENA_MAX, 1);
#endif
}

void
serve_headroom_find(struct kv_resources *resources)
{
    uint64_t cgroup_bytes = limits_cgroup_memory("");
    cgroup_bytes_max = cgroup_bytes ? smaller(cgroup_bytes, KV_ROOM_UNLIMITED) : KV_ROOM_UNLIMITED;
    data_bytes_max = resource_limit(RLIMIT_DATA);
    mapped_bytes_max = resource_limit(RLIMIT_AS);
    page_bytes = (uint64_t)sysconf(_SC_PAGESIZE);
    fit_malloc(resources->process_bytes_max);
    if (statm_fd < 0)
        statm_fd = open("/proc/self/statm", O_RDONLY | O_CLOEXEC);
    resources->measure_headroom = statm_fd >= 0 ? measure_headroom : NULL;
    reserve_bytes = kv_room_reserve_bytes(resources->process_bytes_max);
    if (statm_fd >= 0 && resources->process_bytes_max)
        spare_set_judge(can_spare);
}
