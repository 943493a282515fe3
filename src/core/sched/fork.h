/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_SCHED_FORK_H
#define CORE_SCHED_FORK_H

/*
 * A forked child has none of a shard's threads, and shares its ring and descriptors with the
 * parent. So a child that goes on using the shard is ended with a message. The checks are installed
 * only in the child, and add no cost to fiber switches and ops.
 */

struct skein_shard;

/*
 * fork_check_entry - call this before running @shard. It ends the process if the shard was
 * inherited through a fork.
 */
void fork_check_entry(const struct skein_shard *shard);
/*
 * fork_forget - call this when @shard is opened or closed, so that it is not mistaken for an
 * earlier shard at the same address.
 */
void fork_forget(const struct skein_shard *shard);

#endif
