/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_RELAY_USERS_H
#define REPLICA_RELAY_USERS_H

#include "replica/membership/relays.h"
#include "replica/membership/roster.h"

/* What members without an address require of a change of members (docs/design/0096-relays.md).
 * Both functions run on the leader, and give a line in @out_why if they return true. */

struct host;

/* relay_users_are_barred - whether a member that stays in @target could not dial such a node. */
bool relay_users_are_barred(const struct host *host, const struct roster *target,
                            char out_why[512]);
/* relay_users_are_stranded - whether @target has such a node, and removes the last relay. */
bool relay_users_are_stranded(const struct host *host, const struct roster *target,
                              char out_why[512]);

#endif
