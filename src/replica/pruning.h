/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_PRUNING_H
#define REPLICA_PRUNING_H

#include "base/bytes.h"

/*
 * What a partition's own log says about the entries that a user's state machine is losing to a
 * split, or is getting from a backup (docs/design/services.md).
 *
 *   NONE or DONE --fence--> FENCED --first drop--> HIDING or HOLDING --last drop--> DONE
 *                           FENCED --any other fence--> NONE
 *
 * The records are replicated state, so change them only while an entry is being applied.
 */

/* A split's fence carries a rule, which only the state machine can read. */
#define PRUNING_RULE_BYTES 5u

/* These numbers are stored. */
enum pruning_state { PRUNING_NONE, PRUNING_FENCED, PRUNING_HIDING, PRUNING_HOLDING, PRUNING_DONE };

struct pruning {
    enum pruning_state state;
    uint32_t generation;
    struct bytes rule; /* the state machine may append to it */
};

struct replica;

/* pruning_is_offered - whether @replica, which may be NULL, has the edition and the state machine
 * for these records. */
bool pruning_is_offered(const struct replica *replica);
/* pruning_get - **Ownership**: bytes_unref the rule. */
struct pruning pruning_get(const struct replica *replica);
void pruning_set(const struct replica *replica, struct pruning pruning);

/* pruning_is_loading - whether a backup is being loaded into the running partition. */
bool pruning_is_loading(const struct replica *replica);
void pruning_set_loading(const struct replica *replica, bool is_loading);

/* pruning_holds_keyless - whether timers, migrations and keyless commands must wait. */
bool pruning_holds_keyless(const struct replica *replica);

#endif
