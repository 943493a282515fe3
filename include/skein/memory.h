/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_MEMORY_H
#define SKEIN_MEMORY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "skein/error.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Per-shard memory allocation, with budgets and failure injection.
 *
 * Each shard has its own lock-free heap. Using it is optional, and it does not replace malloc.
 *
 * The heap takes aligned 2 MiB chunks and divides them into 64 KiB slabs of one size class each.
 * Masking an object's address finds its owner. There are four size classes per power of two (16,
 * 32, 48, 64, 80, 96, 112, 128, 160 ...), so rounding wastes at most a fifth above 64 bytes. A
 * slab of objects above 8 KiB is a whole chunk. An object larger than 256 KiB is rounded to 64 KiB,
 * and gets its own mapping.
 *
 * Any thread may free an object. On the owning shard that takes a few instructions. Elsewhere it
 * takes one atomic operation and wakes nobody; the owner reclaims the object between turns or when
 * it runs short.
 *
 * On a NUMA machine, a runtime binds each shard's chunks to its node. In the simulator, chunks come
 * from the simulated node's arena, which a crash discards.
 */

/* ---- objects ---- */

/*
 * skein_alloc - allocate uninitialized memory, aligned to 16, from the current shard's heap. A size
 * of 0 gives a distinct object. Does not suspend.
 * **Returns** the object, or NULL at the runtime's memory_bytes_max, if the machine is out of
 * memory, or for an injected failure.
 */
void *skein_alloc(size_t bytes) SKEIN_MUST_CHECK;

/* skein_zalloc - like skein_alloc, and zero the memory. */
void *skein_zalloc(size_t bytes) SKEIN_MUST_CHECK;

/*
 * skein_alloc_aligned - like skein_alloc, aligned to @align. That is a power of two from 16 to
 * 65536; use 4096 for SKEIN_FILE_DIRECT.
 */
void *skein_alloc_aligned(size_t align, size_t bytes) SKEIN_MUST_CHECK;

/* skein_free - free an object from any thread, while its shard is open. @object may be NULL. */
void skein_free(void *object);

/* skein_usable_bytes - get an object's real capacity, in O(1). */
size_t skein_usable_bytes(const void *object);

/* skein_owner - get the number of the shard that allocated an object, in O(1) from any thread. */
unsigned skein_owner(const void *object);

/* ---- buffers of huge pages ---- */

struct skein_huge {
    void *data;    /* aligned to 2 MiB */
    size_t bytes;  /* rounded up to 2 MiB */
    bool reserved; /* true: reserved huge pages; false: transparent ones, if possible */
};

/*
 * skein_huge_open - allocate a buffer of huge pages on the current shard's NUMA node.
 * **Returns** 0; -SKEIN_ENOMEM.
 */
int skein_huge_open(struct skein_huge *out_huge, size_t bytes) SKEIN_MUST_CHECK;

/* skein_huge_close - free the buffer, from any thread. Idempotent, and valid on a zeroed struct. */
void skein_huge_close(struct skein_huge *huge);

/* ---- budgets ---- */

/*
 * A limit on the usable bytes held by one owner, such as a connection, a tenant or a cache. Budgets
 * nest: a charge applies to a budget and all its ancestors, or to none. A budget belongs to one
 * shard.
 */
struct skein_budget {
    struct skein_budget *parent; /* NULL: none */
    uint64_t bytes_max;
    uint64_t used_bytes;
    uint64_t peak_bytes;
    uint64_t refused_count;
};

/* skein_budget_init - initialize a budget of @bytes_max. @parent may be NULL. */
void skein_budget_init(struct skein_budget *budget, struct skein_budget *parent,
                       uint64_t bytes_max);

/* skein_budget_deinit - end a budget. Everything must have been given back. */
void skein_budget_deinit(struct skein_budget *budget);

/*
 * skein_budget_take - charge @bytes that were allocated elsewhere.
 * **Returns** 0; -SKEIN_ENOMEM if the budget or an ancestor is exhausted.
 */
int skein_budget_take(struct skein_budget *budget, uint64_t bytes) SKEIN_MUST_CHECK;

/* skein_budget_give - give back @bytes that skein_budget_take charged. */
void skein_budget_give(struct skein_budget *budget, uint64_t bytes);

/*
 * skein_budget_alloc - allocate like skein_alloc, and charge the budget.
 * **Returns** 0; -SKEIN_ENOMEM if the budget is exhausted; -ENOMEM if the allocation fails.
 * @out_object is unchanged on failure.
 */
int skein_budget_alloc(struct skein_budget *budget, size_t bytes,
                       void **out_object) SKEIN_MUST_CHECK;

/* skein_budget_free - free an object of skein_budget_alloc on its shard. @object may be NULL. */
void skein_budget_free(struct skein_budget *budget, void *object);

/* ---- statistics ---- */

struct skein_memory_stats {
    uint64_t used_bytes; /* in objects, as rounded */
    uint64_t used_bytes_peak;
    uint64_t held_bytes; /* taken from the machine */
    uint64_t alloc_count;
    uint64_t free_count;        /* including remote frees, once reclaimed */
    uint64_t remote_free_count; /* freed by other threads */
    uint64_t refused_count;     /* allocations that hit a limit */
    uint64_t injected_count;    /* injected failures */
    int node;                   /* the NUMA node chunks are bound to; -1: none */
    uint64_t reserved[8];
};

/* skein_memory_stats_read - get the statistics of the current shard's heap. */
void skein_memory_stats_read(struct skein_memory_stats *out_stats);

/*
 * skein_memory_limit_bytes - get the memory that this process may use: the lowest limit of its
 * cgroups, RLIMIT_DATA and RLIMIT_AS. It needs no shard. It reads files and is not simulated, so
 * call it once at startup.
 * **Returns** the limit, or 0 if there is none.
 */
uint64_t skein_memory_limit_bytes(void);

/*
 * skein_memory_current_limit_bytes - get the memory that this process should keep within now. It
 * follows a container that is resized, within a second, and includes the cgroup's memory.high,
 * above which the kernel slows the process down. It is cheap, needs no shard, and in the simulator
 * gives the node's limit. Nodes differ in it, so a state machine's `apply` must not use it.
 * **Returns** the limit, or 0 if there is none.
 */
uint64_t skein_memory_current_limit_bytes(void);

/* ---- failure injection ---- */

/*
 * Every @nth allocation fails (0 disables this), and each one fails with a probability of
 * @per_million. The randomness comes from the backend, so it is deterministic in the simulator.
 */
struct skein_memory_injection {
    uint64_t nth;
    uint32_t per_million;
};

/* skein_memory_inject - make the current shard's allocations fail. NULL ends the injection. */
void skein_memory_inject(const struct skein_memory_injection *injection);

#ifdef __cplusplus
}
#endif

#endif
