/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_CATCH_UP_H
#define RAFT_CATCH_UP_H

#include "raft/raft.h"

/*
 * raft_time_answer - tell the core when a follower's response arrived (@now_ns). Call it just
 * before passing that response to raft_step.
 *
 * The leader uses these times for congestion control (base/link_window.h) when it sends already
 * committed entries to a lagging follower. Only those entries are throttled, because no client
 * waits for them.
 */
void raft_time_answer(struct raft *raft, uint64_t now_ns);

#endif
