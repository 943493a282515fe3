/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_SMALL_RAFT_H
#define SIM_SMALL_RAFT_H

#include "raft/raft.h"
#include "sim/small/small.h"
#include "sim/world/rarity.h"

/* What the files of the world `raft` share. A mask has the bit of each node's id. */

#define CORE_COUNT_MAX 6u
#define CORE_TICK_NS (10 * MS_NS)
#define CORE_WRITE_COUNT_MAX 4u

struct core_disk {
    struct raft_hard_state hard_state;
    struct raft_snapshot snapshot;
    struct raft_entry *entries;
    size_t count, capacity;
    uint64_t lost_index, lost_term; /* the end of the log before it was damaged */
};

/* A Raft core with a model of its driver, its clock, its disk and its state machine. */
struct core {
    struct core_group *group;
    uint64_t id;
    struct raft *raft; /* NULL while it is down */
    struct core_disk disk;
    struct raft_ready writes[CORE_WRITE_COUNT_MAX]; /* taken, and not yet durable */
    size_t write_count;
    uint64_t handed_index, applied_index;
    uint64_t clock_per_mille, sync_ns_max, apply_ns_max;
    uint32_t cut_mask;  /* the nodes that its messages do not reach */
    uint32_t late_type; /* its messages of this type are late */
    struct sim_event start_event, tick_event, turn_event, sync_event, apply_event;
    uint32_t beat_read_count; /* of the reads that had begun when it last took part in a beat */
    /* As of the previous check in this life. */
    uint64_t seen_term, seen_commit;
    enum raft_role seen_role;
};

struct core_voters {
    uint32_t incoming_mask, outgoing_mask;
};

struct core_commit {
    struct raft_entry entry;
    struct core_voters voters; /* after it; zero until a node has applied it */
};

struct core_group {
    struct sim_world *world;
    struct raft_options options;
    struct core cores[CORE_COUNT_MAX];
    uint32_t count;
    uint64_t witness; /* its id, or 0 */
    bool changes_members, damages_logs;

    struct skein_list packets;
    struct sim_rarity rarity;
    uint64_t latency_ns_max;
    uint32_t usual_per_mille, rare_per_mille; /* of such messages are lost, late or repeated */
    uint32_t aimed_per_mille;                 /* of rare messages bring their sender a fault */
    struct sim_event aimed_event;

    /* The record of raft_checks.c. */
    struct core_commit *commits; /* by index, from 0 */
    size_t commit_count, commit_capacity;
    uint64_t commit_index; /* the highest that any node has known */
    uint32_t read_count;
};

/* ---- raft_node.c ---- */

void core_init(struct core *core);
void core_deinit(struct core *core);
/* core_crash - lose the writes that are not durable, and start again after @down_ns. */
void core_crash(struct core *core, uint64_t down_ns);
/* core_damage - cut the log of a node that is down, as the recovery of a corrupt log does. */
void core_damage(struct core *core);
void core_checkpoint(struct core *core);
/* core_adopt - skip to the checkpoint of @other, as a replica with a damaged state does. */
void core_adopt(struct core *core, const struct core *other);
uint64_t core_now_ns(const struct core *core);
uint64_t core_durable_index(const struct core *core);
/* core_after_call - judge the core, and let its driver look for work. */
void core_after_call(struct core *core);
void core_drop_packets(struct core_group *group);

/* ---- raft_checks.c: the promises that world/raft_judge.h cannot see ---- */

void core_check_state(struct core *core);
void core_check_sent(const struct core *core, const struct raft_message *message);
void core_check_ready(struct core *core, const struct raft_ready *ready);
/* core_check_voters - the configuration in force is that of core->applied_index. */
void core_check_voters(struct core *core);
/* core_check_change - the leader has accepted a change of members at @index. */
void core_check_change(const struct core *core, uint64_t index);
/* core_check_reads - read by the lease, and begin a read that core_check_ready will judge. */
void core_check_reads(struct core *core);

#endif
