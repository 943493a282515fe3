/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_PROMOTION_H
#define REPLICA_PROMOTION_H

#include "replica/membership/roster.h"

/*
 * Which learner the leader promotes without being asked. Only one change of members runs at a time,
 * so a promotion begins only once nothing is known to hold it up. Until then the learner waits by
 * itself, with a reason (join_wait.h), and other changes go ahead.
 */

struct replica;

/* promotion_choose - make one learner a voter in @target and @roles, which are the present members.
 * Without @may_begin it only notes the reasons. **Returns** whether it has chosen one. */
bool promotion_choose(struct replica *first, bool may_begin, struct roster *target,
                      uint8_t roles[REPLICA_NODES_MAX]);

#endif
