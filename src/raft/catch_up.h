/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_CATCH_UP_H
#define RAFT_CATCH_UP_H

#include "raft/raft.h"

/*
 * raft_time_answer - give the arrival time, @now_ns, of the follower's response that will be passed
 * to raft_step next.
 *
 * A leader that gets these times sends already committed entries under the congestion control of
 * base/link_window.h, because no client waits for them. Other entries are not delayed.
 */
void raft_time_answer(struct raft *raft, uint64_t now_ns);

#endif
