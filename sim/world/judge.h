/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_JUDGE_H
#define SIM_JUDGE_H

#include "base/audit.h"
#include "base/prng.h"
#include "sim/world/judge_effects.h"

#include <stddef.h>

/*
 * The judge checks each answer of each replica when it is given, whatever the state machine is
 * (docs/design/testing.md). It sees the events of base/audit.h from all machines, so it
 * needs no second client to contradict a wrong answer.
 *
 *   reads         see every entry that any replica had applied when they began, less any staleness
 *                 that they allow; a majority has heard the leader since then; they are answered in
 *                 the generation that they were routed for, and not past a transaction's lock
 *   replies       that were forwarded or routed are ones that a replica has made for that command
 *                 since it began
 *   writes        are executed no more often than they were submitted, and not at all if they were
 *                 refused; in a session once, and each repetition gets the first reply
 *   log time      never goes back, and is the same on all replicas
 *   commands      of a user's machine make the same changes to its table on all replicas, and get
 *                 the same reply, in every version of the program
 *   states        of any other machine have the same digest, and answer recent queries alike
 *   transactions  commit everywhere or nowhere, with all their commands, once, and at one time
 *
 * It also drops some replies to writes in sessions, so that answered writes are submitted again.
 */

struct judge_slot;
struct judge_group;

struct sim_judge {
    /* The owner sets these, and zeroes the rest. */
    void *owner;
    const uint64_t *now_ns;
    void (*on_violation)(void *owner, const char *why);
    bool (*are_faults_on)(void *owner);
    /* Called when a state machine answers a write without executing it; may be NULL. If it returns
     * true, the next event is checked: if that is an answer, it must be linearizable. */
    bool (*on_shortcut)(void *owner, const void *shortcut);
    bool allows_divergence; /* of the replicas of a user's state machine */

    struct prng random;
    uint32_t repeat_per_mille;
    struct judge_slot *slots;
    size_t used_count, slot_count;
    struct judge_group **groups;
    size_t group_count, group_capacity;
    struct judge_effects effects;
    bool follows_shortcut;
    /* How often a Raft group was founded again, as by a recovery that may lose writes. */
    uint32_t loss_count;
    /* The owner sets this to have states compared. It says whether faults may fail an allocation or
     * a read of the running machine, whose answers then prove nothing. */
    bool (*may_fail_calls)(void *owner);
};

/* sim_judge_start - judge everything that runs on this thread, until sim_judge_stop. */
void sim_judge_start(struct sim_judge *judge, uint64_t seed);
void sim_judge_stop(struct sim_judge *judge);

#endif
