/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_CATCH_UP_H
#define RAFT_CATCH_UP_H

#include "raft/raft.h"

/*
 * raft_time_answer - the follower's answer that is stepped next has arrived at @now_ns.
 *
 * A leader that is told this sends committed entries under the congestion control of
 * base/link_window.h, because no client waits for them. Other entries are not held back.
 */
void raft_time_answer(struct raft *raft, uint64_t now_ns);

#endif
