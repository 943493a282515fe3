/* SPDX-License-Identifier: Apache-2.0 */
#include "msg/queue/spare.h"

#include <pthread.h>
#include <stdatomic.h>

#include "base/mem.h"
#include "core/backend.h"
#include "core/stack/context.h"

/* A block has a power of two, and room for the headers that come with a body of that size. */
#define SHIFT_MIN 15u
#define SHIFT_MAX 22u
#define HEADER_BYTES ((size_t)1024)

#ifdef CONTEXT_ASAN
#define KEPT_BYTES_MAX ((size_t)1) /* recycling would hide a use after release */
#else
#define KEPT_BYTES_MAX ((size_t)16 << 20)
#endif

struct spare {
    struct spare *next;
};

/* Nobody waits for the lock, because a fork may have left it locked. malloc serves instead. */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static atomic_bool keeping;
static struct spare *spares[SHIFT_MAX + 1];
static size_t kept_bytes;

static size_t
block_bytes(unsigned shift)
{
    return ((size_t)1 << shift) + HEADER_BYTES;
}

/* **Returns** 0 for a size that is not recycled. */
static unsigned
shift_for(size_t bytes)
{
    if (bytes <= block_bytes(SHIFT_MIN - 1) || bytes > block_bytes(SHIFT_MAX))
        return 0;
    return 64 - (unsigned)__builtin_clzll(bytes - HEADER_BYTES - 1);
}

static bool
enter(void)
{
    /* A simulated node's memory comes from its own arena. */
    return atomic_load_explicit(&keeping, memory_order_relaxed) &&
           !(skein_shard_current() && skein_shard_backend()->ops->virtual_time) &&
           pthread_mutex_trylock(&lock) == 0;
}

void
msg_spare_keep(bool on)
{
    atomic_store(&keeping, on);
    if (on || pthread_mutex_trylock(&lock) != 0)
        return;
    for (unsigned shift = SHIFT_MIN; shift <= SHIFT_MAX; shift++) {
        for (struct spare *spare; (spare = spares[shift]); mem_free(spare))
            spares[shift] = spare->next;
    }
    kept_bytes = 0;
    pthread_mutex_unlock(&lock);
}

void *
msg_spare_alloc(size_t bytes)
{
    unsigned shift = shift_for(bytes);
    struct spare *spare = NULL;
    if (shift > 0 && enter()) {
        if ((spare = spares[shift])) {
            spares[shift] = spare->next;
            kept_bytes -= block_bytes(shift);
        }
        pthread_mutex_unlock(&lock);
    }
    return spare ? spare : mem_try_alloc(shift > 0 ? block_bytes(shift) : bytes);
}

void
msg_spare_free(void *block, size_t bytes)
{
    unsigned shift = shift_for(bytes);
    struct spare *spare = block;
    if (shift > 0 && enter()) {
        if (kept_bytes + block_bytes(shift) <= KEPT_BYTES_MAX) {
            spare->next = spares[shift];
            spares[shift] = spare;
            kept_bytes += block_bytes(shift);
            block = NULL;
        }
        pthread_mutex_unlock(&lock);
    }
    mem_free(block);
}
