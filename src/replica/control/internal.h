/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_CONTROL_INTERNAL_H
#define REPLICA_CONTROL_INTERNAL_H

#include "replica/fence.h"

/* The side of control.h and fence.h that only the replica itself uses. */

struct host;
struct replica_command;
struct request;

/* fence_admits_writes - on the leader: refuse the queued writes of other generations.
 * **Returns** whether the others may be proposed now. */
bool fence_admits_writes(struct replica *replica);
bool fence_is_request(const struct request *request);
/* fence_take - execute a committed CONTROL_FENCE or CONTROL_MAP. **Returns** as registry_apply. */
int fence_take(struct replica *replica, uint64_t kind, struct bytes body) SKEIN_MUST_CHECK;

/* control_take - execute a committed control command. **Returns** as sessions_take. */
int control_take(struct replica *replica, struct replica_command *command,
                 struct bytes *out_reply) SKEIN_MUST_CHECK;

#endif
