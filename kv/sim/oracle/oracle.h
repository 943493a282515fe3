/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_ORACLE_H
#define SIM_ORACLE_H

#include <inttypes.h>

#include "replica/white_box.h"
#include "kv/sim/cluster.h"
#include "sim/world/judge.h"

/*
 * The oracles check invariants often, from outside the nodes. Each oracle has its own file:
 *
 *   oracle_state_machine.c what is applied at an index is the same everywhere (Raft section 5.4.3)
 *   oracle_state.c         the state at an index has the same checksum everywhere
 *   oracle_store.c         a state's counters add up, and it has no orphaned page
 *   oracle_forgery.c       forged messages are counted, not believed
 *   oracle_history.c       the clients' history is linearizable, and long enough
 *   oracle_memory.c        a node's memory is bounded, and freed when it stops
 *   oracle_progress.c      no client is stuck while a majority is healed
 *   oracle_removal.c       whoever ends as removed has a vote in no group
 *   oracle_one_cluster.c   no second cluster serves, unless an operator has recovered the first
 *   oracle_ledger.c        no acknowledged write disappears, and a backup has all those before it
 *   oracle_ownership.c     no partition keeps another's keys
 *   oracle_ready.c         a node that reports itself ready has its data
 *   oracle_health.c        a cluster that calls itself healthy survives the loss of any one voter
 *   oracle_learner.c       a learner votes in no partition
 *   oracle_words.c         every warning and every end by an error gives its reason
 *   oracle_idle.c          when the clients have gone, a node's running totals return to zero
 *   oracle_answers.c       each answer keeps its promise; this one is asked when it is given
 *   oracle_excuses.c       UNKNOWN has a cause that the manual lists, and that has occurred
 *   oracle_calm.c          without faults there is no error, election or delay
 *
 * A group is a Raft group of the root or a partition. oracle.c looks at each group of each node
 * every few simulated milliseconds and runs the oracles in this order. All knowledge is kept for
 * each group, and no oracle compares two groups. Raft's own promises are judged in
 * sim/world/raft_judge.h.
 */

#define ORACLE_NUMBER_MAX (1u << 24)
#define ORACLE_LINEAGES 8

struct seen {
    uint64_t term;   /* the entry's term */
    uint64_t digest; /* 0 if no digest was taken */
    uint32_t checksum;
    uint32_t node; /* the node that was seen with the entry, or 0 */
    bool has_checksum;
};

/* The state of a leader at the last check. */
struct reign {
    uint64_t boot, term;
    /* The last time at which the leader knew the clocks of all its voters, or else the start of its
     * term. */
    uint64_t clocks_known_ns;
};

/* The values on which the oracles' answers depend, as of the last check. The struct has no padding,
 * because it is compared as a whole. */
struct glance {
    uint64_t boot, role, term, commit, last_index, last_term, log_bytes;
    uint64_t applied, log_time_ms, repairing, applied_anywhere, led_anywhere;
};

/* Identifies the state from which a node's last checksum was computed. */
struct summed {
    uint64_t boot, applied, sample;
};

/* What is known of one group. */
struct oracle_group {
    struct reign reigns[REPLICA_NODES_MAX];
    uint64_t led_term;    /* the latest term in which a leader was seen */
    struct seen *applied; /* the entries seen applied, by index */
    size_t applied_count, applied_capacity;
    /* The applied entries checked in the replica's current life. */
    uint64_t checked[REPLICA_NODES_MAX];
    uint64_t log_time_ms[REPLICA_NODES_MAX]; /* the log time in the replica's current life */
    uint64_t state_terms[REPLICA_NODES_MAX]; /* role and term, as the trace has them */
    struct raft_config members;              /* as of the newest applied entry that was seen */
    uint64_t members_index;
    struct glance glances[REPLICA_NODES_MAX];
    struct summed summed[REPLICA_NODES_MAX];
    uint64_t lives[REPLICA_NODES_MAX]; /* as in struct sim_replica */
    /* The highest index applied anywhere when the node's process began. */
    uint64_t owed[REPLICA_NODES_MAX];
    /* The term in which the node last had a stale log tail. */
    uint64_t stale_terms[REPLICA_NODES_MAX];
    bool is_midway; /* sim_is_midway was true of the group's last leader */
    /* Values derived from the id of the Raft cluster that this struct describes, and from the ids
     * of the clusters that it has replaced. */
    uint64_t lineage, former_lineages[ORACLE_LINEAGES];
};

struct sim_oracle {
    struct sim_judge judge;
    struct oracle_group groups[SIM_GROUPS_MAX];
    struct oracle_group **part_replicas; /* by partition; NULL if none of its replicas was seen */
    size_t part_replica_count, part_replica_capacity;
    /* Forged Raft messages that were addressed and delivered to the node's current process. */
    uint64_t forged[REPLICA_NODES_MAX];
    uint64_t turns[REPLICA_NODES_MAX]; /* the host's turns, as of the last check */
    uint64_t slept[REPLICA_NODES_MAX]; /* the node's groups that slept at that check */
    /* The nodes that may vote in a partition, as one bit for each node number
     * (oracle_learner.c). */
    uint32_t nodes_that_may_vote;
    uint64_t sample_count;
    /* Until when a change of the partition map may disturb the cluster (oracle_calm.c). */
    uint64_t disturbed_until_ns;
    uint64_t leaders_digest; /* a digest of the preferred leaders in that map */
    /* When all Raft groups last had leaders, and when a group was last seen to have lacked a leader
     * for long (oracle_excuses.c). */
    uint64_t led_ns, leaderless_ns;
};

/* One group of a node at this instant. */
struct oracle_view {
    struct sim_cluster *cluster;
    struct sim_oracle *oracle;
    struct oracle_group *known; /* what is known of the group */
    uint32_t group;
    struct sim_node *node;
    uint32_t number;
    struct replica *replica;
    uint64_t life; /* as in struct sim_replica */
    struct raft_status status;
    /* The replica's leadership as of the previous check. It is zeroed unless the replica led in the
     * current term and has not been reopened since. */
    struct reign reign;
    bool loading; /* a snapshot is being loaded: the machine is between two states */
};

/* oracle_violation - report a safety violation with sim_violation, and name the group if there are
 * several. */
void oracle_violation(const struct oracle_view *view, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

void oracle_answers_start(struct sim_cluster *cluster, struct sim_judge *judge);
void oracle_state_machine(const struct oracle_view *view);
void oracle_state(const struct oracle_view *view);
void oracle_forgery(const struct oracle_view *view);
void oracle_excuses_look(struct sim_cluster *cluster);
/* oracle_excuse_unknown - check that an UNKNOWN reply has a cause. The arguments are those of
 * sim_oracle_reply. */
void oracle_excuse_unknown(struct sim_cluster *cluster, struct kv_arg command, uint64_t sent_ns,
                           struct bytes error);
void oracle_calm_note_map(struct sim_cluster *cluster);
void oracle_calm(const struct oracle_view *view);
/* oracle_lacks_clock - in a calm run, whether a voter has not yet told this replica its time. */
bool oracle_lacks_clock(const struct oracle_view *view);
void oracle_members(const struct oracle_view *view);
void oracle_learner(const struct oracle_view *view);
/* oracle_learners_have_no_votes - whether the root's learners vote in no partition. They may vote
 * if too few other nodes can. */
bool oracle_learners_have_no_votes(const struct partition_map *map, const struct raft_config *root);
/* oracle_one_cluster - check that no second cluster serves. @serves says that the replica leads and
 * takes requests. **Returns** whether the replica belongs to the cluster that view->known
 * describes, so that the other oracles apply. */
bool oracle_one_cluster(const struct oracle_view *view, bool serves);
/* oracle_lineage - a nonzero value derived from the id of @replica's Raft cluster. */
uint64_t oracle_lineage(const struct replica *replica);
/* oracle_ready - check a node that has reported ready, and so should have a replica of view->group.
 * view->replica may be NULL. */
void oracle_ready(const struct oracle_view *view);
/* oracle_ownership - check that the replica has only keys of @slots. */
void oracle_ownership(const struct oracle_view *view, struct kv_slots slots);
/* oracle_known - what is known of @group, or NULL if none of its replicas was seen. */
struct oracle_group *oracle_known(const struct sim_cluster *cluster, uint32_t group);
/* oracle_group_deinit - forget all that is known. */
void oracle_group_deinit(struct oracle_group *known);
/* oracle_enter, oracle_leave - call these before and after inspecting a node's machine. */
struct oracle_visit {
    struct sim_context context;
    struct skein_shard *shard;
};
struct oracle_visit oracle_enter(const struct sim_node *node);
void oracle_leave(struct oracle_visit visit);

#define ORACLE_WHY_BYTES 128
/* A node must be found idle at least once within ORACLE_IDLE_NS. The interval between checks is an
 * odd value, so that the checks do not keep coinciding with one of the node's timers. */
#define ORACLE_IDLE_NS (30 * SECOND_NS)
#define ORACLE_IDLE_LOOK_NS (7 * MS_NS + 1013)
/* oracle_is_idle - whether all the node's running totals are zero. It allocates nothing. */
bool oracle_is_idle(struct kv_node *node, bool has_lacked_memory, char out_why[ORACLE_WHY_BYTES]);
/* oracle_store_fault - what is wrong with the rows and counters of @keys, or NULL. */
const char *oracle_store_fault(struct keyspace *keys);
/* oracle_is_garbled - whether a log line or an error's text lacks its reason, or shows junk. */
bool oracle_is_garbled(const char *text);
/* oracle_is_calm - whether the run has no faults, its cluster has settled, and its clients work. */
bool oracle_is_calm(const struct sim_cluster *cluster);

/* Counters that only grow, for oracle_ledger.c. */
#define ORACLE_LEDGER_KEYS 32u
struct oracle_ledger {
    uint64_t acknowledged[ORACLE_LEDGER_KEYS]; /* the highest value that a reply has shown */
    uint64_t possible[ORACLE_LEDGER_KEYS];     /* increments that are not known to have failed */
};
/* oracle_ledger_reply - the cluster has answered with @value, which must be at least @least. */
void oracle_ledger_reply(struct sim_cluster *cluster, struct oracle_ledger *ledger, uint32_t key,
                         uint64_t least, uint64_t value);
/* oracle_ledger_backup - check the @values of a backup against the ledger from when it was
 * requested (@before) and from when it was complete (@after). */
void oracle_ledger_backup(struct sim_cluster *cluster, const struct oracle_ledger *before,
                          const struct oracle_ledger *after,
                          const uint64_t values[ORACLE_LEDGER_KEYS]);

/* A ring of the latest acknowledged increments, each with the number of its pipeline. A pipeline
 * begins only after the previous one has ended, so those numbers order the increments in time. */
#define ORACLE_INCREMENTS 256u
struct oracle_increments {
    uint64_t count, pipeline_count;
    struct oracle_increment {
        uint32_t key;
        uint64_t value, pipeline;
    } ring[ORACLE_INCREMENTS];
};
/* oracle_ledger_instant - check that a backup's counter @values all date from a single instant. */
void oracle_ledger_instant(struct sim_cluster *cluster, const struct oracle_increments *increments,
                           const uint64_t values[ORACLE_LEDGER_KEYS]);

/* oracle_forgery_note - record that a forged message reaches node @to. It has the signature of
 * sim_links.on_forged. */
void oracle_forgery_note(void *owner, uint32_t to, struct bytes message);
/* oracle_seen_at - what is known of @index. The table grows if necessary. */
struct seen *oracle_seen_at(struct oracle_group *known, uint64_t index);

#endif
