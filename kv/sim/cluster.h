/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_CLUSTER_H
#define SIM_CLUSTER_H

#include "cluster/admin/admin.h"
#include "skein/fiber.h"
#include "kv/node.h"
#include "peer/link_frame.h"
#include "sim/world/disk.h"
#include "kv/sim/distances.h"
#include "kv/sim/faults/faults.h"
#include "kv/sim/link.h"
#include "kv/sim/faults/spells.h"
#include "skein/linear.h"
#include "sim/world/net/net.h"
#include "sim/world/world.h"

/*
 * A cluster of production nodes (kv_node_open, unchanged), its clients and its faults.
 *
 *   faults.c    crashes, partitions, disks --> the nodes
 *   node.c      one process a node, started again when it ends
 *   groups.c    the ports of the groups behind the first
 *   workload.c  RESP over simulated TCP --> the nodes; the history --> skein_linear_check
 *   upgrade.c   nodes of the former build become nodes of this one
 *   members.c   an operator who changes the members, where that is asked for
 *   operator/   and who splits, moves, drains, backs up, empties disks and recovers
 *   replicas.c  finding the replicas of Raft groups and partitions from outside
 *   oracle.c    looks at every node, often: one leader a term, equal states at equal indices ...
 *   run.c       the phases, and the verdict
 */

#define SIM_CLIENT_PORT 7000
#define SIM_PEER_PORT 7100
#define SIM_GROUPS_MAX 16u /* each Raft group has its own port for clients */
#define SIM_CLIENTS_MAX 128
/* This many clients share one set of keys, and a randomly drawn plan has no more clients than that.
 * The linearizability checker cannot decide histories with more concurrency. */
#define SIM_TEAM_CLIENTS 8
#define SIM_EPOCHS_MAX 1024
#define SIM_FAULTS_MAX 27
/* A run must check at least this many operations per simulated second, because an idle run proves
 * nothing. */
#define SIM_CHECKED_PER_SECOND 10
/* Once the faults end, every client must get a write acknowledged within this time. */
#define SIM_PROGRESS_NS (30 * SECOND_NS)
/* The liveness phase may end when each client has also completed this many operations. */
#define SIM_CALM_OPS 20
/* The clock drift that the nodes are configured to allow. It covers two clocks that are both as
 * wrong as SIM_FAULT_CLOCK makes them. */
#define SIM_DRIFT_PPM 1010u
/* In a dense run, pauses, network clogs and outages are shorter by this factor. */
#define SIM_DENSE_DIVISOR 8u
/* The amount of data in a large run, and the time that one copy of that data takes. */
#define SIM_LARGE_BYTES (UINT64_C(16) << 20)
#define SIM_LARGE_COPY_NS (80 * SECOND_NS)
#define SIM_LARGE_BYTES_PER_SECOND (SIM_LARGE_BYTES / (SIM_LARGE_COPY_NS / SECOND_NS))

enum sim_verdict {
    SIM_PASSED = 0,
    SIM_SAFETY = 1,   /* something forbidden has happened */
    SIM_LIVENESS = 2, /* something required has not happened */
    SIM_CRASHED = 3   /* the process died: an assertion, a sanitizer, a signal */
};

/* Base rates, per mille, that apply as long as faults are on. The faults that are drawn add to
 * them. */
struct sim_rates {
    uint32_t loss, repeat, late; /* rates of lost, repeated and late messages */
    uint32_t torn;               /* the rate of unsynced blocks that a power loss tears */
    uint32_t read_error, write_error, sync_error;
    uint32_t memory_error;
};

/* What the operator does (operator/operator.h). */
enum sim_task {
    SIM_TASK_SPLIT,
    SIM_TASK_MOVE,
    SIM_TASK_DRAIN,
    SIM_TASK_SCALE,
    SIM_TASK_ATTACH,
    SIM_TASK_DETACH,
    SIM_TASK_BACKUP,
    SIM_TASK_EMPTY_DISK,
    SIM_TASK_WRONG_FLAGS,
    SIM_TASK_LONE_START,
    SIM_TASK_RECOVER_ROOT,
    SIM_TASK_RECOVER_PARTITION,
    SIM_TASK_SLIP, /* an action of a careless operator */
    SIM_TASK_RESERVED_STOP,
    SIM_TASK_UNDO, /* restoring a backup of an earlier moment */
    SIM_TASK_UNDO_REFUSED,
    SIM_TASK_RESTORE_BESIDE, /* this and the next three are the mistakes of operator/mistakes.c */
    SIM_TASK_LOST_RETURN,
    SIM_TASK_EMPTY_FOUNDERS,
    SIM_TASK_WRONG_CLOCK,
    SIM_TASK_COUNT
};
const char *sim_task_name(enum sim_task task);

/* What the seed decides about a run. */
struct sim_plan {
    uint64_t seed;
    uint32_t node_count, client_count;
    bool aimed_errors; /* aim disk errors at rare writes (sim_faults_aim_at_write) */
    bool recycles;     /* reuse checkpoint files, however small they are */
    /* The nodes that found the cluster. If they are fewer than node_count, the members change
     * (members.c). */
    uint32_t founder_count;
    /* This many of the last nodes are data nodes, which are never members. */
    uint32_t data_node_count;
    bool members;            /* an operator changes the members (members.c) */
    bool partitions;         /* an operator partitions the cluster, and splits and moves */
    bool upkeep;             /* the operator also backs up, empties disks and recovers */
    bool history;            /* the nodes keep a history, from which the operator restores */
    bool hold;               /* the operator holds the history for many times its window */
    bool lost_pops;          /* replies of applied pops are lost, and their repetitions refused */
    bool careless;           /* further operators make mistakes (operator/careless.h) */
    bool witness;            /* the last founder is a witness */
    bool discovery;          /* the founders find each other by gossip (node_discovery.c) */
    uint32_t lmdb_per_mille; /* the share of nodes that keep their keys in LMDB */
    bool replaces;           /* with discovery, standbys take the places of dead voters */
    /* For each task of upkeep.c, the chance that the operator takes an opportunity for it. */
    uint32_t task_per_mille[SIM_TASK_COUNT];
    uint32_t replica_count, read_replica_count, partition_count; /* the initial policy */
    uint32_t split_bytes;    /* 0 if partitions do not split with their load */
    bool partitions_by_flag; /* the nodes' options ask for the first map, not the operator */
    /* The chance that the leader is deposed when it is seen in the middle of a multi-step
     * operation. */
    uint32_t midway_per_mille;
    /* Fault points (buggify) are grouped into areas. This is the share of the areas that are
     * enabled (sites.h). */
    uint32_t buggify_per_mille;
    /* The chance of losing an append that would truncate a follower's stale log tail. */
    uint32_t stale_tail_per_mille;
    uint32_t group_count; /* Raft groups on each node; 1 to SIM_GROUPS_MAX */
    bool leases;          /* leaders use leases, which make a failover wait */
    bool ranks;           /* nodes differ in election rank */
    /* The requests per second at which leaders of groups are rebalanced, or 0 for never. */
    uint64_t balance_load;
    uint32_t quiesce_ticks; /* idle ticks after which a group sleeps; 0 for never */
    bool link_tcp;          /* use the real link code over simulated sockets */
    bool upgrade;           /* the run begins with nodes of the former build (upgrade.c) */
    bool keys;              /* members have keys, rotate them and join with tickets (keys.c) */
    bool routers;           /* most nodes are behind NATs, and use relays (routers.h) */
    bool transactions;      /* the clients work on many keys (kv/sim/transactions/transactions.h) */
    bool commands;          /* further clients send every command (kv/sim/commands/commands.h) */
    bool api;               /* those clients also call the management API, which the nodes serve */
    bool leaks;             /* the run ends with an orderly shutdown, which must free everything */
    bool calm;              /* nothing goes wrong, so nothing may fail or wait (oracle_calm.c) */
    bool splits;            /* a dense run that is only about splits */
    bool dense;             /* a short run with busy clients and many brief faults (dense.c) */
    bool large;             /* slow copies on nearly full nodes (operator/large.c) */
    bool spells;            /* disks and links are slow for many seconds (spells.h) */
    /* The only faults are periods of slow disks and links, so no blocking pop may fail
     * (oracle_excuses.c). */
    bool gentle;
    bool stranded; /* a gentle run ends with a follower that is left behind */
    bool distant;  /* the nodes are far apart (distances.h) */
    bool firewall; /* a firewall drops the protocol that the nodes' link does not use */
    bool outage;   /* a calm run has one fault, and is judged before and after it */
    bool quic;     /* the nodes have addresses, and their link is QUIC */
    bool hot;      /* a calm run has slow disks and hot keys (transactions/hot.c) */
    uint64_t hot_sync_ns;
    uint32_t hot_account_count;
    /* The longest round trip between two nodes, or 0 on a LAN. */
    uint64_t round_trip_ns_max;
    /* The largest job of workload_consumers.c, or 0 if there are no such jobs. */
    uint32_t job_bytes_max;
    bool small_tables; /* the nodes have the small `pop_limits` (tables.h) */
    struct kv_pop_limits pop_limits;
    uint32_t loaded_per_mille; /* the share of high-load code paths that are always on */
    uint32_t strike_per_mille; /* the share of coverage marks at which faults are aimed */
    /* A fault strikes after this many contended transactions, or never if this is 0. */
    uint32_t strike_after_count;
    /* The longest pause between two of the operator's changes to the partition map. */
    uint64_t layout_gap_ns_max;
    /* With `lines`, slow network connections are among the faults. With `copies`, the run checks
     * one copy of the data over such connections (lines.h). */
    bool lines, copies;
    uint64_t line_bits_per_second; /* the rate of the uplinks of those lines */
    uint64_t tick_ns;
    uint32_t election_ticks;
    uint64_t segment_bytes, checkpoint_log_bytes, keep_log_bytes, append_bytes_max;
    uint64_t scrub_period_ns;
    uint64_t snapshot_chunk_bytes, catchup_log_bytes, checkpoint_entries, checkpoint_interval_ns;
    uint32_t checkpoints_kept;
    uint64_t command_timeout_ns, client_timeout_ns;
    uint64_t think_ns_max;
    uint64_t faults_from_ns, fault_gap_ns_max;
    uint64_t safety_ns, liveness_ns;
    struct sim_rates always;
    enum sim_net_shape latency_shape;
    uint64_t latency_ns_min, latency_ns_max, piece_bytes_max;
    /* The chance of a fault at the very instant of a vote (faults.c, on_sent). */
    uint32_t aimed_per_mille;
    uint32_t aimed_write_per_mille;   /* the chance of a crash during a durable write */
    bool faults_none;                 /* every kind of fault is off */
    uint32_t fault_steps_max;         /* the most fault steps in the run, or 0 for no limit */
    uint32_t weights[SIM_FAULTS_MAX]; /* how often each fault is drawn, by enum sim_fault */
};

/* Whether the plan has an operator. If so, the nodes run as `skein serve` runs them, with shards
 * and one port for all keys. */
static inline bool
sim_plan_has_operator(const struct sim_plan *plan)
{
    return plan->partitions || plan->upkeep || plan->careless;
}

static inline bool
sim_plan_has_tight_history(const struct sim_plan *plan)
{
    return plan->seed % 5 == 0;
}

/* How many machines can be members. */
static inline uint32_t
sim_plan_member_count(const struct sim_plan *plan)
{
    return plan->node_count - plan->data_node_count;
}

struct partition;
struct partition_map;
struct reconciler;
struct roster;
struct sim_cluster;
struct sim_groups;

struct sim_node {
    struct admin_verification verification; /* the settings of the verifier (digests.c) */
    struct sim_cluster *cluster;
    struct sim_host *host;
    struct kv_node *kv;          /* set while the node is open; lives in the host's arena */
    struct skein_waitq stopping; /* the node's main waits here until it is told to stop */
    bool stop_asked, exited;
    int exit_code;
    char why[512];
    struct sim_event restart_event, exit_event;
    bool held_down;   /* the node is not restarted automatically */
    bool damaged;     /* a bit of its disk was flipped: it may refuse to start */
    bool late;        /* its disk is not among those that founded the cluster (members.c) */
    bool spare;       /* not a member: it has an empty disk and waits to be added (members.c) */
    bool older;       /* it runs the former build, which reads only earlier editions */
    bool replaced;    /* its disk was wiped, and the cluster has not admitted the new disk yet */
    bool lone;        /* the node was emptied, and by mistake is given no peers */
    bool is_misnamed; /* a careless operator has given it a wrong key */
    /* Its process is of a build that cannot load checkpoints at its start, and has met one. */
    bool has_refused_state;
    uint64_t last_boot;
    uint64_t exits, crashes, refusals;
    char data_dir[16];
    struct replica_peer peers[REPLICA_NODES_MAX];
    /* The peers that discovery has assigned, which are then used instead of `peers`. */
    struct replica_peer assigned_peers[REPLICA_NODES_MAX];
    enum kv_store store;
    /* If this is set, the node's next process runs it instead of serving, until it returns 0. */
    int (*tool)(struct sim_node *node);
    struct skein_public_key key, previous_key;
    struct skein_key secret, previous_secret; /* the secret keys, if the link is real */
    bool rotates;                             /* it rotates its key at its next start */
    uint8_t ticket[SIM_CREDENTIAL_BYTES_MAX];
    size_t ticket_bytes;
    bool was_ready; /* it has reported ready since its process began (oracle_ready.c) */
    /* It runs on the directory of an ancestor or of a copy, and must stop by itself. This tool then
     * empties the directory (operator/mistakes.c). */
    int (*stray_remedy)(struct sim_node *node);
    bool has_wrong_clock; /* the operator has changed its clock from this offset */
    int64_t right_offset_ns;
};

#define SIM_TICKETS_MAX 256

struct sim_keys {
    struct sim_event event;
    uint32_t made_count;
    uint64_t next_rotation_ns;
    uint64_t rotations, tickets_refused;
    uint64_t looked_index; /* the index of the last roster that was searched for tickets */
    struct {
        uint64_t id;
        bool left; /* the ticket's holder has been removed */
    } redeemed[SIM_TICKETS_MAX];
    uint32_t redeemed_count;
};

/* The fault of several stages that is in progress (faults_staged.c). */
struct sim_staged {
    struct sim_event event;
    bool (*poll)(struct sim_cluster *cluster);
    uint32_t stage;
    uint32_t leader, group; /* the fault's target */
    uint64_t term;
    uint64_t not_before_ns, end_ns;
};

/* Counts the transfers of one bank. Each Raft group has two banks (workload_bank.c). */
#define SIM_BANKS_MAX (2 * SIM_GROUPS_MAX)
struct sim_bank {
    uint64_t acknowledged;
    uint64_t possible; /* transfers that were sent, and are not known to have failed */
};

/* The lists of one Raft group (workload_queue.c). Moments are values of `clock`; 0 is never. */
#define SIM_QUEUE_ITEMS_MAX 512
struct sim_work_queue {
    uint32_t clock, count;
    uint32_t open_pops; /* in progress, or with an unknown result */
    struct sim_item {
        uint32_t sent, acknowledged, popped, seen;
        bool refused;
        uint8_t list;
    } items[SIM_QUEUE_ITEMS_MAX];
};

struct sim_client;

/* A counter whose values are published (workload_pubsub.c). */
#define SIM_CHANNELS 6u
struct sim_channel {
    uint64_t acknowledged, possible;
};
/* sim_node_sends_events - only some nodes have keyspace events turned on. */
bool sim_node_sends_events(const struct sim_plan *plan, uint32_t node);

struct sim_cluster {
    struct sim_world world;
    struct sim_plan plan;
    struct sim_links links;
    struct sim_node nodes[REPLICA_NODES_MAX];
    struct sim_host *client_host;
    struct sim_client *clients;
    struct skein_linear_history *history;
    bool workload_stopping;
    uint32_t clients_done;
    uint64_t unknown_count, failed_count;
    uint64_t once_count, once_attempts; /* completed writes in sessions, and their attempts */
    uint64_t level_counts[4];           /* reads that were answered, by enum replica_level */
    uint64_t *event_times;              /* the time of each event in the history */
    size_t event_count, event_capacity;
    uint32_t stale_process;
    struct sim_bank banks[SIM_BANKS_MAX];
    struct sim_channel channels[SIM_CHANNELS];
    struct sim_work_queue queues[SIM_GROUPS_MAX];
    struct sim_transactions *transactions;
    uint32_t epoch; /* the current epoch of the keys (workload.h) */
    uint64_t epoch_began_ns, epoch_unknown_count;

    struct sim_event fault_event, aimed_event, sample_event;
    struct sim_staged staged;
    struct sim_spells spells;
    struct sim_distances distances;
    uint32_t aimed_node;
    struct sim_event strike_event, brief_event;
    struct sim_node *struck_node;
    /* The think time of a dense run's clients once the faults begin. Until then they go slowly. */
    uint64_t busy_think_ns_max;
    bool faults_on;
    int64_t clock_ahead_ns, clock_behind_ns; /* the most that a wall clock has been wrong */
    uint64_t healed_ns;                      /* how long the liveness phase has lasted */
    uint64_t fault_counts[SIM_FAULTS_MAX];
    uint32_t fault_steps;

    struct sim_event midway_event;
    uint64_t midway_elections;  /* elections in the middle of a multi-step operation */
    uint64_t stale_tails;       /* how often a follower with a stale log tail followed a leader */
    struct sim_operator *admin; /* NULL if there is no operator */
    struct sim_commands *commands;
    struct sim_members *members; /* NULL if the members never change */
    uint64_t member_changes;
    struct sim_keys keys;
    struct sim_routers *routers; /* NULL if every node is public */
    struct sim_lines *lines;     /* NULL if every line is fast */
    struct sim_event upgrade_event;
    struct prng upgrade_random;
    uint32_t bootstrapped; /* nodes that have been members, a bit each */
    uint64_t upgrades;
    uint64_t cas_count; /* commands of the newer build that were answered */
    uint64_t slept;     /* the sum, over all checks, of the groups seen asleep */
    /* The total length of all gaps between acknowledged writes that exceed a second. */
    uint64_t outage_ns;
    /* When the last write was acknowledged, or 0 if none was, and the longest gap between writes
     * (oracle_progress.c). */
    uint64_t written_ns, write_gap_ns_max;
    uint64_t write_ns_max; /* the longest time of an acknowledged write during the faults */
    /* The load of all groups, and of the busiest node's groups, summed over all checks. */
    uint64_t led_load, led_most;
    struct sim_oracle *oracle;
    enum sim_verdict verdict; /* the first failure that was found */
    char reason[768];
    uint64_t checkpoints_taken, snapshots_installed, elections, forged_dropped, joins, repairs,
        quarantined;
};

/* sim_violation - record the violation if it is the first, and end the run. */
void sim_violation(struct sim_cluster *cluster, enum sim_verdict verdict, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* ---- dense.c ---- */
/* sim_dense_draw - turn @plan into the plan of a dense run. @plan->partitions and @plan->members
 * must be final. */
void sim_dense_draw(struct sim_plan *plan);
/* sim_dense_start - start the brief faults of a dense run. */
void sim_dense_start(struct sim_cluster *cluster);
/* sim_dense_turn - choose the kind of a client's next action (workload.c) from the random number
 * @dice that the client has drawn. */
uint64_t sim_dense_turn(const struct sim_cluster *cluster, uint64_t dice);
/* sim_dense_calm_down - call this when the faults have ended. */
void sim_dense_calm_down(struct sim_plan *plan);

/* ---- digests.c ---- */
/* sim_digests_start_verifier - start the node's verifier. **Returns** as admin_start_verifier. */
int sim_digests_start_verifier(struct sim_node *node, struct skein_admin *admin);
/* sim_digests_run - take digests, and now and then quarantine a replica. It runs as a fiber on each
 * member that holds data. @admin may be NULL. */
void sim_digests_run(struct sim_node *node, struct replica *root, const struct skein_admin *admin);

/* ---- node.c ---- */
void sim_node_init(struct sim_cluster *cluster, uint32_t number);
void sim_node_start(struct sim_node *node);
void sim_node_crash(struct sim_node *node, bool power_loss, uint64_t restart_after_ns);
/* sim_node_stop - stop the node as SIGTERM would. It is restarted after it has ended. */
void sim_node_stop(struct sim_node *node);
/* sim_node_replace_disk - give an empty disk to a node that is down. */
void sim_node_replace_disk(struct sim_node *node);
bool sim_node_up(const struct sim_node *node);
bool sim_node_is_data_node(const struct sim_node *node);
bool sim_node_is_witness(const struct sim_node *node);
/* sim_node_turn - let every shard run the fibers that a call from outside has made ready. */
void sim_node_turn(struct sim_node *node);
/* sim_node_options - the options with which a process of @node starts, except for its link. */
void sim_node_options(struct sim_node *node, struct kv_node_options *out_options);
/* sim_node_open - open the node's link, and then the node. @reconciler may be NULL. **Returns** as
 * kv_node_open. */
int sim_node_open(struct sim_node *node, struct kv_node_options *options,
                  struct reconciler *reconciler, struct kv_node **out_kv) SKEIN_MUST_CHECK;
/* sim_node_lose_disk - crash the node, and start it again soon with an empty disk. */
void sim_node_lose_disk(struct sim_node *node);
/* sim_node_retire - make @node, which is down and has left the cluster, a spare machine. */
void sim_node_retire(struct sim_node *node);
/* sim_node_repairing - whether the node is repairing a damaged log from its peers, in any group. */
bool sim_node_repairing(const struct sim_node *node);

/* ---- node_discovery.c; these run on the node, and suspend ---- */
struct link_tcp_options;
/* sim_discovery_assignment - gossip until the node has a node assignment, and complete @options
 * with it. */
int sim_discovery_assignment(struct sim_node *node, struct replica_options *options,
                             struct reconciler **out_reconciler) SKEIN_MUST_CHECK;
void sim_discovery_locate(struct reconciler *reconciler, struct link_tcp_options *link);
/* sim_discovery_run - as reconciler_run. */
int sim_discovery_run(struct reconciler *reconciler,
                      struct node_replicas *replicas) SKEIN_MUST_CHECK;
void sim_discovery_close(struct reconciler *reconciler);
/* sim_discovery_is_built - whether this build has gossip and TLS. */
bool sim_discovery_is_built(void);

/* ---- replicas.c ---- */
/* In these functions, a `group` below plan.group_count is a Raft group of the root. Any other is a
 * partition's number. */
#define SIM_NODE_GROUPS_MAX 96u
struct sim_replica {
    struct replica *replica;
    uint32_t group;
    uint64_t life; /* a number that changes each time the replica is opened */
};
/* sim_node_group - the node's replica of @group. It is NULL if the node is down, has no such
 * replica, or does not serve yet. */
struct replica *sim_node_group(const struct sim_node *node, uint32_t group);
/* sim_node_replicas - list all replicas of the node, the root's first. **Returns** their number. */
uint32_t sim_node_replicas(const struct sim_node *node,
                           struct sim_replica out_replicas[SIM_NODE_GROUPS_MAX]);
/* sim_node_map - the node's copy of the partition map, or NULL. It is valid until the node runs
 * again. */
struct partition_map *sim_node_map(const struct sim_node *node);
/* sim_newest_map - sim_node_map of the node whose map has the highest epoch. */
struct partition_map *sim_newest_map(const struct sim_cluster *cluster);
/* sim_leader_of - the node that leads @group in the highest term, or NULL. */
struct sim_node *sim_leader_of(struct sim_cluster *cluster, uint32_t group);
/* sim_partition_is_whole - whether every replica that @partition lists runs, and has exactly those
 * replicas as its members. */
bool sim_partition_is_whole(const struct sim_cluster *cluster, const struct partition *partition);

/* sim_describe_replicas - print the map and every replica to standard error. */
void sim_describe_replicas(const struct sim_cluster *cluster);

/* ---- operator/operator.c ---- */
/* sim_operator_start - start the operator on its own machine, if the plan has an operator. */
void sim_operator_start(struct sim_cluster *cluster);
/* sim_operator_stop - let the operator finish its tasks, read the ledger once more, and end. */
void sim_operator_stop(struct sim_cluster *cluster);
/* sim_operator_doing - the task that the operator has not finished yet, or NULL. */
const char *sim_operator_doing(const struct sim_cluster *cluster);
/* sim_operator_is_busy - whether the operator is working on a node. If so, nobody else may take a
 * member or a disk away. */
bool sim_operator_is_busy(const struct sim_cluster *cluster);
/* sim_operator_may_change_map - true only while there are faults, and in the first half of a calm
 * run. */
bool sim_operator_may_change_map(const struct sim_cluster *cluster);
/* sim_operator_recovers - whether the operator has asked for a new cluster to replace a lost
 * cluster. */
bool sim_operator_recovers(const struct sim_cluster *cluster);
/* sim_operator_needs_ns - how long the recoveries that the operator has begun take on a healthy
 * cluster. */
uint64_t sim_operator_needs_ns(const struct sim_cluster *cluster);
void sim_operator_count(const struct sim_cluster *cluster, uint64_t out_counts[SIM_TASK_COUNT]);
void sim_operator_close(struct sim_cluster *cluster);
/* sim_careless_has_copies - whether each partition has the voters that the policy and the nodes
 * allow. */
bool sim_careless_has_copies(const struct partition_map *map);

/* sim_large_draw - turn @plan into the plan of a large run (operator/large.c). */
void sim_large_draw(struct sim_plan *plan);

/* ---- keys.c ---- */
/* sim_keys_open - call this after the nodes are initialized, and before they start. */
void sim_keys_open(struct sim_cluster *cluster);
void sim_keys_close(struct sim_cluster *cluster);
/* sim_keys_on_start - choose the keys for a process of @node, and complete @options. */
void sim_keys_on_start(struct sim_node *node, struct replica_options *options);
/* sim_keys_on_link - give the node's keys to a real link, before the link is opened. */
void sim_keys_on_link(const struct sim_node *node, struct link_tcp_options *link);
/* sim_keys_rotating - whether a node is about to change its key, or has a new key that not all
 * nodes know yet. */
bool sim_keys_rotating(const struct sim_cluster *cluster);
/* sim_keys_are_outdated - whether @node runs outside @members, and has missed the rotations of all
 * their keys. It then trusts none of them. */
bool sim_keys_are_outdated(const struct sim_node *node, const struct roster *members);
/* sim_keys_format_peer - format the node as an operator names it, such as "4=KEY@10.0.0.4:7100". */
#define SIM_PEER_TEXT_BYTES 160
void sim_keys_format_peer(const struct sim_node *node, char out[SIM_PEER_TEXT_BYTES]);
/* sim_keys_invite - ask @leader for a ticket for the spare @node. Returns false if it gives
 * none. */
bool sim_keys_invite(struct sim_node *leader, struct sim_node *node, bool learner);
/* sim_keys_on_emptied - call this when @node has left the cluster and is set up again. Returns
 * whether the node must start at once, to try its old ticket with another key. */
bool sim_keys_on_emptied(struct sim_node *node, bool awaited);

/* ---- groups.c ---- */
/* sim_groups_serve - open a client port for each Raft group after the first, as kv_node_open does
 * for the first. **Ownership**: @out_groups lives until sim_groups_stop or the end of the process.
 * **Runs on** the node, and suspends. **Returns** as kv_node_open. */
int sim_groups_serve(struct sim_groups **out_groups, const struct kv_node_options *options,
                     struct replica *replica, char out_why[512]) SKEIN_MUST_CHECK;
/* sim_groups_stop - stop serving those ports, as kv_node_stop does. Call it before kv_node_stop. */
void sim_groups_stop(struct sim_groups *groups);
/* sim_group_addr - where clients of @group reach node @number. */
struct skein_addr sim_group_addr(const struct sim_cluster *cluster, uint32_t number,
                                 uint32_t group);

/* ---- faults_disk.c ---- */
/* sim_faults_may_lose - whether @node's disk may now lose data that was synced
 * (kv/sim/faults/faults.h). */
bool sim_faults_may_lose(const struct sim_node *node);
/* sim_faults_lost_count - the nodes whose disks are damaged, or new and not yet admitted. */
uint32_t sim_faults_lost_count(const struct sim_cluster *cluster);
/* sim_faults_on_disk - begin @fault on the node's disk. Returns false if that is not possible
 * now. */
bool sim_faults_on_disk(struct sim_node *node, enum sim_fault fault);
/* sim_faults_disk_calm - end the drawn faults of the node's disk and memory. The plan's base rates
 * of errors, and a spell's slow syncs, remain. */
void sim_faults_disk_calm(struct sim_node *node);
/* sim_faults_aim_at_write - call this when a durable write begins. The write may be made to fail if
 * it repairs a log or installs a snapshot, because errors at a random rate hardly ever hit those
 * few writes. */
void sim_faults_aim_at_write(struct sim_node *node);
/* sim_faults_mend - give a new disk to each damaged, unusable node, with a chance of @per_mille. */
void sim_faults_mend(struct sim_cluster *cluster, uint32_t per_mille);
/* sim_faults_restart_ns - how long a node stays down. */
uint64_t sim_faults_restart_ns(struct sim_cluster *cluster);

/* ---- faults_staged.c ---- */
/* sim_faults_begin_staged - aim @fault at @leader of @group. Returns false if this run cannot have
 * it. */
bool sim_faults_begin_staged(struct sim_node *leader, uint32_t group, enum sim_fault fault);
bool sim_faults_staged_running(const struct sim_cluster *cluster);

/* ---- faults_midway.c ---- */
/* sim_faults_start_midway - start the faults that depose leaders in the middle of operations, and
 * that keep stale log tails from being truncated. */
void sim_faults_start_midway(struct sim_cluster *cluster);
/* sim_is_midway - whether @leader is changing members, sending a snapshot, or taking part in a
 * split or move. */
bool sim_is_midway(const struct sim_node *node, uint32_t group, const struct replica *leader);
/* sim_has_stale_tail - whether the log of @follower ends with an entry that @leader does not
 * have. */
bool sim_has_stale_tail(const struct replica *follower, const struct replica *leader);

/* ---- faults.c ---- */
/* sim_faults_begin_transfer - begin a planned transfer of leadership. **Returns** the number of the
 * successor, or 0. */
uint32_t sim_faults_begin_transfer(struct sim_node *leader, uint32_t group);
/* sim_faults_transfer - make @leader hand @group over. Returns false if it cannot. */
bool sim_faults_transfer(struct sim_node *leader, uint32_t group);
/* sim_faults_isolate - block the traffic to node @number, from it, or both. */
void sim_faults_isolate(struct sim_cluster *cluster, uint32_t number, bool inbound, bool outbound);
void sim_faults_start(struct sim_cluster *cluster);
/* sim_faults_strike - aim a fault at @node, which has just reached a coverage mark. */
void sim_faults_strike(struct sim_node *node);
/* sim_faults_span_ns - how long a fault lasts: up to @ns_max, and less in a dense run. */
uint64_t sim_faults_span_ns(struct sim_cluster *cluster, uint64_t ns_min, uint64_t ns_max);
/* sim_faults_stop - inject no new faults from now on. Existing faults stay. */
void sim_faults_stop(struct sim_cluster *cluster);
/* sim_faults_heal_majority - heal a random majority, so that its nodes reach each other and the
 * clients. Returns those nodes as a bit mask. */
uint32_t sim_faults_heal_majority(struct sim_cluster *cluster);
void sim_faults_heal_all(struct sim_cluster *cluster);

/* ---- workload.c ---- */
void sim_workload_start(struct sim_cluster *cluster);
/* sim_workload_stop - let the clients finish their operation, read every key once more, and end. */
void sim_workload_stop(struct sim_cluster *cluster);
bool sim_workload_done(const struct sim_cluster *cluster);
/* sim_workload_set_baseline records how many operations each client has completed.
 * sim_workload_stuck_client returns the number (from 1) of a client that has completed fewer than
 * @count since then, or 0 if there is none. */
void sim_workload_set_baseline(struct sim_cluster *cluster);
uint32_t sim_workload_stuck_client(const struct sim_cluster *cluster, uint64_t count);
/* sim_workload_unwritten_client - a client without an acknowledged write that began after the
 * faults, or 0. */
uint32_t sim_workload_unwritten_client(const struct sim_cluster *cluster);

/* ---- members.c ---- */
void sim_members_open(struct sim_cluster *cluster);
/* sim_members_run - the operator who changes the members. It is a fiber on the clients' host, and
 * @arg is the cluster. */
void sim_members_run(void *arg);
/* sim_members_stop - begin no new change from now on. */
void sim_members_stop(struct sim_cluster *cluster);
void sim_members_close(struct sim_cluster *cluster);
/* sim_members_settled - whether no change is wanted or in progress. */
bool sim_members_settled(const struct sim_cluster *cluster);
/* sim_members_removed - give a new disk to @node, which has ended because it was removed. */
void sim_members_removed(struct sim_node *node);
/* sim_members_on_sent - call this when node @from has sent a message. If the node is a leader that
 * has just adopted a new configuration, it may be cut off from the voters of the previous
 * configuration. */
void sim_members_on_sent(struct sim_cluster *cluster, uint32_t from);

/* ---- upgrade.c ---- */
/* sim_upgrade_open - call this before the nodes start. */
void sim_upgrade_open(struct sim_cluster *cluster);
void sim_upgrade_close(struct sim_cluster *cluster);
/* sim_upgrade_edition - the editions of log entries that the node's next process can read. */
struct replica_edition sim_upgrade_edition(const struct sim_node *node);

/* ---- oracle*.c (kv/sim/oracle/oracle.h) ---- */
void sim_oracle_start(struct sim_cluster *cluster);
/* sim_oracle_look_now - run the oracles now. Call it when a node has read its disk, so that missing
 * entries are noticed before its leader sends them again. */
void sim_oracle_look_now(struct sim_cluster *cluster);
void sim_oracle_close(struct sim_cluster *cluster);
/* sim_oracle_on_start - call this when a process of @node begins. */
void sim_oracle_on_start(struct sim_node *node);
/* sim_oracle_ready - @node has just reported that it is ready. It allocates nothing. */
void sim_oracle_ready(struct sim_node *node);
/* sim_oracle_health - on a member, check the member's health reports until the fiber is
 * cancelled. */
void sim_oracle_health(struct sim_node *node, struct skein_admin *admin);
/* sim_oracle_ownership - once all has converged, check that no partition has another partition's
 * keys. */
void sim_oracle_ownership(struct sim_cluster *cluster);
/* sim_oracle_removed - @node has ended because it was removed. */
void sim_oracle_removed(struct sim_node *node);
/* sim_oracle_converged - whether every undamaged node runs, all have applied the same entries, and
 * every Raft group has the same members as the first. */
bool sim_oracle_converged(struct sim_cluster *cluster);
/* sim_oracle_progress - check that every client has made progress since sim_workload_set_baseline,
 * while the nodes in the bit mask @majority were healed. */
void sim_oracle_progress(struct sim_cluster *cluster, uint32_t majority);
/* sim_oracle_all_wrote - check that every client has written since the faults ended, @after_ns
 * ago. */
void sim_oracle_all_wrote(struct sim_cluster *cluster, uint64_t after_ns);
/* sim_oracle_written - a client's write was acknowledged. */
void sim_oracle_written(struct sim_cluster *cluster, uint64_t begun_ns);
/* sim_oracle_memory - check that @bytes_max, the most memory that any node has used, is within
 * bounds. */
void sim_oracle_memory(struct sim_cluster *cluster, uint64_t bytes_max);
/* sim_oracle_leaks - check for leaks after the process of @host has ended in an orderly way. */
void sim_oracle_leaks(struct sim_cluster *cluster, const struct sim_host *host);
/* sim_oracle_idle - after the clients have gone, run until each node has been seen idle. */
void sim_oracle_idle(struct sim_cluster *cluster);
/* sim_oracle_on_log - check a line of a node's log. It has the signature of obs_sink.write. */
void sim_oracle_on_log(void *owner, const char *line, uint64_t bytes);
/* sim_oracle_on_end - the process of @node has ended by itself. */
void sim_oracle_on_end(struct sim_node *node, int code);
/* sim_oracle_reply - check the reply to @command. @error is the reply's error, or empty if it
 * succeeded. */
void sim_oracle_reply(struct sim_cluster *cluster, struct kv_arg command, uint64_t sent_ns,
                      struct bytes error);
/* sim_oracle_has_failure - whether a node or a link may have failed in this run so far. */
bool sim_oracle_has_failure(const struct sim_cluster *cluster);
/* sim_oracle_history - check that the clients' history is linearizable and long enough. The reason
 * for a failure goes to @report, which may be NULL. */
void sim_oracle_history(struct sim_cluster *cluster, FILE *report);

#endif
