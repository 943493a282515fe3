/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_MAILBOX_BOARD_H
#define CORE_MAILBOX_BOARD_H

#include <stdint.h>

#include "base/assert.h"

/*
 * A board is an array with one number for each shard, such as a load, a queue depth or a hint.
 * Usually only that shard writes it, and all shards read it. A reader may see a slightly stale
 * value, and the accesses order no other memory. Each number has its own cache line.
 */

#define BOARD_COUNT_MAX 256u

struct board_cell {
    _Alignas(128) uint64_t value;
};

static inline void
board_set(struct board_cell *board, unsigned shard, uint64_t value)
{
    skein_assert(shard < BOARD_COUNT_MAX);
    if (__atomic_load_n(&board[shard].value, __ATOMIC_RELAXED) != value)
        __atomic_store_n(&board[shard].value, value, __ATOMIC_RELAXED);
}

static inline uint64_t
board_get(const struct board_cell *board, unsigned shard)
{
    return __atomic_load_n(&board[shard].value, __ATOMIC_RELAXED);
}

/* board_add - add @change atomically. Use it for a number that several shards write. */
static inline void
board_add(struct board_cell *board, unsigned shard, int change)
{
    skein_assert(shard < BOARD_COUNT_MAX);
    __atomic_fetch_add(&board[shard].value, (uint64_t)(int64_t)change, __ATOMIC_RELAXED);
}

#endif
