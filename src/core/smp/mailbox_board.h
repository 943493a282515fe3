/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_MAILBOX_BOARD_H
#define CORE_MAILBOX_BOARD_H

#include <stdint.h>

#include "base/assert.h"

/*
 * A board with a number for each shard, which writes it, mostly alone; all read all: loads, depths,
 * hints. A reader may see a number a little late; nothing else is ordered by it. Each number has a
 * line of its own.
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

/* board_add - for numbers that several shards write. */
static inline void
board_add(struct board_cell *board, unsigned shard, int change)
{
    skein_assert(shard < BOARD_COUNT_MAX);
    __atomic_fetch_add(&board[shard].value, (uint64_t)(int64_t)change, __ATOMIC_RELAXED);
}

#endif
