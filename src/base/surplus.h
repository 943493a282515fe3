/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_SURPLUS_H
#define BASE_SURPLUS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/*
 * Memory that a thread has finished with but will probably need again: large buffers, which this
 * module holds, and the stacks of a burst of fibers, which their pool holds. Returning them to the
 * system after each use would cost a fault for each page at the next.
 *
 * A thread keeps a surplus only while its loop promises to call surplus_sweep, which returns what
 * has gone unused.
 */

#define SURPLUS_BLOCK_BYTES_MIN ((size_t)32 << 10)
#define SURPLUS_BYTES_MAX ((size_t)64 << 20) /* for the buffers of one thread */
/* A buffer is freed by this many sweeps. */
#define SURPLUS_SWEEP_COUNT 10

/* Whoever keeps something sets this, and the loop then sweeps until nothing is left. */
extern __thread bool surplus_needs_sweep;

/* surplus_begin, surplus_end - bracket the loop that sweeps. The latter frees all buffers. The
 * surplus is a small part of the process's memory limit. @read_limit, which may be NULL, is called
 * once when that is first needed, and returns 0 if there is none. */
void surplus_begin(uint64_t (*read_limit)(void));
void surplus_end(void);
/* surplus_forbid - for a process that judges its memory by what the system reports. */
void surplus_forbid(void);
bool surplus_is_allowed(void);
/* surplus_is_ample - whether it is allowed, and the memory limit is too high to matter. */
bool surplus_is_ample(void);

/* surplus_sweep - **Returns** whether any buffer is left. */
bool surplus_sweep(void);
/* surplus_flush - free this thread's buffers. **Returns** whether it had any. */
bool surplus_flush(void);

/* surplus_give - like mem_free, but it may keep a large block for the next allocation. @bytes is
 * the size that was asked for, or SIZE_MAX if the caller does not know it. */
void surplus_give(void *block, size_t bytes);
/* surplus_take - for mem.c: a kept block of @bytes up to twice as many, or NULL. */
void *surplus_take(size_t bytes);

#endif
