/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_LAG_H
#define REPLICA_LAG_H

#include <stdbool.h>

struct replica;

/* replica_is_left_behind - whether the leader's last heartbeat said that this follower may lack
 * committed entries. */
bool replica_is_left_behind(const struct replica *replica);

#endif
