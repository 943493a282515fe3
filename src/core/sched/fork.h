/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_SCHED_FORK_H
#define CORE_SCHED_FORK_H

/*
 * A forked child has none of a shard's threads, and shares its ring and descriptors with the
 * parent. So a child that goes on using the shard ends with a message. The checks are set up in the
 * child, and cost a fiber's switches and ops nothing.
 */

struct skein_shard;

/* fork_check_entry - the calling thread is about to run @shard. */
void fork_check_entry(const struct skein_shard *shard);
/* fork_forget - @shard is being opened or closed, so its address stands for no earlier shard. */
void fork_forget(const struct skein_shard *shard);

#endif
