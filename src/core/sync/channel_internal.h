/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_CHANNEL_INTERNAL_H
#define CORE_CHANNEL_INTERNAL_H

#include "core/sched/internal.h"
#include "skein/channel.h"

/*
 * A fiber that waits on channels puts one case into the queue of each channel. The first case to
 * complete removes the others. Invariant: senders wait only while a channel is full, and receivers
 * only while it is empty.
 */

struct skein_select_wait {
    struct skein_fiber *fiber;
    struct skein_select_case *cases;
    size_t case_count;
    int happened; /* the index of the case that completed, or -1 */
};

/* channel_try - carry the case out if that needs no waiting. **Returns** whether it happened; its
 * result is then set. */
bool channel_try(struct skein_select_case *one);
/*
 * channel_happened - complete a waiting case with @result, remove its fiber's cases from their
 * queues, and make the fiber ready.
 */
void channel_happened(struct skein_select_case *one, int result);

#endif
