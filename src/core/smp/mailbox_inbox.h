/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_MAILBOX_INBOX_H
#define CORE_MAILBOX_INBOX_H

#include <stdbool.h>
#include <stdint.h>

#include "base/assert.h"

/*
 * The queue through which threads that are not shards post to a shard. It is bounded, and has many
 * writers and one reader. A writer claims a position by advancing `tail`, fills its cell, and
 * publishes it by storing the cell's sequence. The reader frees the cell in the same way. The cell
 * at position p is writable when its sequence is p, and full when it is p + 1.
 *
 * Memory ordering: the sequence's release stores pair with its acquire loads. `closed` and
 * `writer_count` are sequentially consistent, and a writer increments the count before it checks
 * whether the inbox is closed.
 */

struct inbox_cell {
    uint64_t sequence;
    void (*fn)(void *arg);
    void *arg;
};

struct inbox {
    struct inbox_cell *cells;
    uint64_t mask;
    uint64_t head; /* only the reader uses this */
    _Alignas(128) uint64_t tail;
    uint32_t writer_count;
    bool closed;
};

/* inbox_init - create an inbox of @count_max cells, rounded up to a power of two. */
void inbox_init(struct inbox *inbox, uint32_t count_max);
void inbox_deinit(struct inbox *inbox);
/*
 * inbox_enter, inbox_leave - a writer calls these around all its accesses, so that the inbox is not
 * freed meanwhile.
 * **Returns** 0, or -SKEIN_ECLOSED, after which inbox_leave must not be called.
 */
int inbox_enter(struct inbox *inbox) SKEIN_MUST_CHECK;
void inbox_leave(struct inbox *inbox);
/* inbox_hold - like inbox_enter, also for a closed inbox. The caller must not push. */
void inbox_hold(struct inbox *inbox);
/*
 * inbox_push - queue @fn(@arg), from any thread that has called inbox_enter. **Returns** 0;
 * -SKEIN_EAGAIN if the inbox is full.
 */
int inbox_push(struct inbox *inbox, void (*fn)(void *arg), void *arg) SKEIN_MUST_CHECK;
/* inbox_is_empty, inbox_take - only the reader may call these. */
bool inbox_is_empty(const struct inbox *inbox);
bool inbox_take(struct inbox *inbox, struct inbox_cell *out_cell);
/* inbox_close - refuse new writers. inbox_is_quiet then tells whether the last writer has left. */
void inbox_close(struct inbox *inbox);
bool inbox_is_quiet(const struct inbox *inbox);

#endif
