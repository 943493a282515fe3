/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_CONTROL_INTERNAL_H
#define REPLICA_CONTROL_INTERNAL_H

#include "replica/control/fence.h"

/* The side of control.h and fence.h that only the replica itself uses. */

struct host;
struct request;
struct store_table;

struct fence {
    uint64_t proposed_index, proposed_term; /* of the last fence that this node proposed */
    bool holds_writes;                      /* until more is applied */
    /* Below this generation the group is the copy in a split, and takes no writes of its own. */
    uint32_t least_generation;
    struct fence_tap *tap;
    struct fence_guard *guard;
    struct skein_waitq *map_changed; /* woken when a new map is applied; may be NULL */
};

/* fence_admits_writes - on the leader: refuse the queued writes of other generations.
 * **Returns** whether the others may be proposed now. */
bool fence_admits_writes(struct replica *replica);
bool fence_is_request(const struct request *request);
/* fence_take - execute a committed CONTROL_FENCE or CONTROL_MAP. **Returns** as registry_apply. */
int fence_take(struct replica *replica, uint64_t kind, struct bytes body) SKEIN_MUST_CHECK;
/* fence_is_in - whether a table of sessions has a map or a generation. */
bool fence_is_in(struct store_table *table);
/* fence_owns - whether a pair from a checkpoint is one of the two above. */
bool fence_owns(struct bytes key, struct bytes value);

/* control_take - execute a committed control command. **Returns** as sessions_take. */
int control_take(struct replica *replica, struct replica_command *command,
                 struct bytes *out_reply) SKEIN_MUST_CHECK;

/* control_side_on_message - an ENVELOPE_SIDE. */
void control_side_on_message(struct host *host, uint32_t from, struct bytes message);

#endif
