/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_QUEUE_SPARE_H
#define MSG_QUEUE_SPARE_H

#include <stdbool.h>
#include <stddef.h>

/*
 * Large blocks that one thread allocates and another frees, recycled within the process. malloc
 * would return them to the kernel, and a page fault costs more than copying the page.
 *
 * Blocks are kept only while sockets for threads are open, and never in the simulator.
 */

/* msg_spare_keep - start keeping freed blocks, or stop and free them. */
void msg_spare_keep(bool on);

/* msg_spare_alloc - at least @bytes, on any thread; NULL without memory. */
void *msg_spare_alloc(size_t bytes);

/* msg_spare_free - on any thread, with the @bytes of the allocation. */
void msg_spare_free(void *block, size_t bytes);

#endif
