/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_CLUSTER_H
#define SIM_CLUSTER_H

#include "cluster/admin/admin.h"
#include "skein/fiber.h"
#include "kv/node.h"
#include "replica/link_frame.h"
#include "sim/world/disk.h"
#include "kv/sim/distances.h"
#include "kv/sim/faults.h"
#include "kv/sim/link.h"
#include "kv/sim/spells.h"
#include "skein/linear.h"
#include "sim/world/net.h"
#include "sim/world/world.h"

/*
 * A cluster of production nodes (kv_node_open, unchanged), its clients and its troubles.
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
#define SIM_GROUPS_MAX 16u /* one port for the clients of each */
#define SIM_CLIENTS_MAX 128
/* So many share their keys, and a seed draws no more: wider histories cannot be decided. */
#define SIM_TEAM_CLIENTS 8
#define SIM_EPOCHS_MAX 1024
#define SIM_FAULTS_MAX 26
/* A simulated second that does nothing proves nothing. */
#define SIM_CHECKED_PER_SECOND 10
/* Once the faults end, every client must get a write acknowledged within this time. */
#define SIM_PROGRESS_NS (30 * SECOND_NS)
/* The liveness phase may end when each client has also completed this many operations. */
#define SIM_CALM_OPS 20
/* What the nodes are told of their clocks: two that are as wrong as SIM_FAULT_CLOCK makes them. */
#define SIM_DRIFT_PPM 1010u
/* In a dense run, pauses, clogs and outages are so many times shorter. */
#define SIM_DENSE_DIVISOR 8u
/* A large run has so much data, and one copy of it takes so long. */
#define SIM_LARGE_BYTES (UINT64_C(16) << 20)
#define SIM_LARGE_COPY_NS (80 * SECOND_NS)
#define SIM_LARGE_BYTES_PER_SECOND (SIM_LARGE_BYTES / (SIM_LARGE_COPY_NS / SECOND_NS))

enum sim_verdict {
    SIM_PASSED = 0,
    SIM_SAFETY = 1,   /* something happened that must not */
    SIM_LIVENESS = 2, /* something did not happen that must */
    SIM_CRASHED = 3   /* the process died: an assertion, a sanitizer, a signal */
};

/* Per mille, as long as faults are on; some more comes with the faults that are drawn. */
struct sim_rates {
    uint32_t loss, repeat, late; /* of messages */
    uint32_t torn;               /* of unsynced blocks at a power loss */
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
    SIM_TASK_SLIP, /* a turn of a careless operator */
    SIM_TASK_RESERVED_STOP,
    SIM_TASK_UNDO, /* a backup of an earlier moment */
    SIM_TASK_UNDO_REFUSED,
    SIM_TASK_COUNT
};
const char *sim_task_name(enum sim_task task);

/* What the seed decides about a run. */
struct sim_plan {
    uint64_t seed;
    uint32_t node_count, client_count;
    bool aimed_errors;        /* sim_faults_aim_at_write */
    bool recycles;            /* checkpoint files, however small they are */
    uint32_t founder_count;   /* of node_count; fewer: the members change (members.c) */
    uint32_t data_node_count; /* the last ones of node_count, which are never members */
    bool members;             /* an operator changes them (members.c) */
    bool partitions;          /* an operator partitions the cluster, and splits and moves */
    bool upkeep;              /* the operator also backs up, empties disks and recovers */
    bool history;             /* the nodes keep it, and the operator restores earlier moments */
    bool careless;            /* further operators make mistakes (operator/careless.h) */
    bool witness;             /* the last founder is one */
    bool discovery;           /* the founders find each other by gossip (node_discovery.c) */
    uint32_t lmdb_per_mille;  /* of the nodes keep their keys in LMDB */
    bool replaces;            /* with discovery, standbys take the places of dead voters */
    uint32_t task_per_mille[SIM_TASK_COUNT]; /* of the occasions for a task of upkeep.c are taken */
    uint32_t replica_count, read_replica_count, partition_count; /* the first policy */
    uint32_t split_bytes;      /* 0: partitions do not follow their load */
    bool partitions_by_flag;   /* the nodes' options ask for the first map, not the operator */
    uint32_t midway_per_mille; /* of the looks at an operation of several steps depose its leader */
    uint32_t buggify_per_mille;    /* of the areas of fault points are armed (sites.h) */
    uint32_t stale_tail_per_mille; /* of the appends that would cut off a stale tail are lost */
    uint32_t group_count;          /* of each node; 1 to SIM_GROUPS_MAX */
    bool leases;                   /* which make a failover wait */
    bool ranks;                    /* nodes differ in election rank */
    uint64_t balance_load;  /* leaders of groups move for so many requests a second; 0: never */
    uint32_t quiesce_ticks; /* a group that was idle for so long sleeps; 0: none does */
    bool link_tcp;          /* the real link over simulated sockets */
    bool upgrade;           /* it begins with nodes of the former build (upgrade.c) */
    bool keys;              /* members have keys, rotate them and join with tickets (keys.c) */
    bool routers;           /* most nodes are behind NATs, and use relays (routers.h) */
    bool transactions;      /* the clients work on many keys (kv/sim/transactions/transactions.h) */
    bool commands;          /* further clients send every command (kv/sim/commands/commands.h) */
    bool api;               /* and call the management API, which the nodes then serve */
    bool leaks;             /* an orderly end must free everything, and the run ends with one */
    bool calm;              /* nothing goes wrong, so nothing may fail or wait (oracle_calm.c) */
    bool splits;            /* a dense run that is only about splits */
    bool dense;             /* a short run with busy clients and many brief faults (dense.c) */
    bool large;             /* slow copies on nearly full nodes (operator/large.c) */
    bool spells;            /* disks and links are slow for many seconds (spells.h) */
    bool gentle;            /* there are only spells, so no pop may fail (oracle_excuses.c) */
    bool stranded;          /* a gentle run ends with a follower that is left behind */
    bool distant;           /* the nodes are far apart (distances.h) */
    bool firewall;          /* it drops the protocol that their link does not use */
    bool outage;            /* a calm run has one fault, and is judged before and after it */
    bool quic;              /* that link is QUIC, between nodes that have addresses */
    uint64_t round_trip_ns_max;    /* between two distant nodes; 0 on a LAN */
    uint32_t job_bytes_max;        /* of workload_consumers.c; 0: there are no such jobs */
    uint32_t loaded_per_mille;     /* of the paths for high load are always on */
    uint32_t strike_per_mille;     /* of the marks are targets of faults */
    uint32_t strike_after_count;   /* of contended transactions, a fault comes; 0: none does */
    uint64_t layout_gap_ns_max;    /* between two of the operator's changes to the map */
    bool lines, copies;            /* nodes have slow lines (lines.h) */
    uint64_t line_bits_per_second; /* of their uplinks */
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
    uint32_t aimed_per_mille;       /* trouble at the very instant of a vote (faults.c, on_sent) */
    uint32_t aimed_write_per_mille; /* a crash while a durable write is on its way */
    bool faults_none;               /* every kind is off */
    uint32_t fault_steps_max;       /* 0: no limit */
    uint32_t weights[SIM_FAULTS_MAX]; /* of the faults, by enum sim_fault */
};

/* The nodes then run as `skein serve` runs them: one port for all keys, and shards. */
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
struct sim_cluster;
struct sim_groups;

struct sim_node {
    struct admin_verification verification; /* digests.c */
    struct sim_cluster *cluster;
    struct sim_host *host;
    struct kv_node *kv;          /* while it is open; in the host's arena */
    struct skein_waitq stopping; /* its main waits here; woken to end in an orderly way */
    bool stop_asked, exited;
    int exit_code;
    char why[512];
    struct sim_event restart_event, exit_event;
    bool held_down;   /* not started again by itself */
    bool damaged;     /* a bit of its disk was flipped: it may refuse to start */
    bool late;        /* its disk is not one of the founders' (members.c) */
    bool spare;       /* no member, its disk empty: waits to be added (members.c) */
    bool older;       /* of the former build: it reads only the editions of release 0.6.0 */
    bool replaced;    /* its disk was wiped, and the cluster has not taken the new one in yet */
    bool lone;        /* it was emptied, and is by mistake told of no other node */
    bool is_misnamed; /* a careless operator has given it a wrong key */
    /* Its process is of a build that cannot load checkpoints at its start. */
    bool is_wrong_build;
    uint64_t last_boot;
    uint64_t exits, crashes, refusals;
    char data_dir[16];
    struct replica_peer peers[REPLICA_NODES_MAX];
    struct replica_peer assigned_peers[REPLICA_NODES_MAX]; /* with discovery, instead of those */
    enum kv_store store;
    /* If set, its next process runs this instead of serving, until that returns 0. */
    int (*tool)(struct sim_node *node);
    struct skein_public_key key, previous_key;
    struct skein_key secret, previous_secret; /* of those, where the link is real */
    bool rotates;                             /* at its next start */
    uint8_t ticket[SIM_CREDENTIAL_BYTES_MAX];
    size_t ticket_bytes;
    bool was_ready; /* since its process began (oracle_ready.c) */
};

#define SIM_TICKETS_MAX 256

struct sim_keys {
    struct sim_event event;
    uint32_t made_count;
    uint64_t next_rotation_ns;
    uint64_t rotations, tickets_refused;
    uint64_t looked_index; /* of the last roster in which the tickets were looked for */
    struct {
        uint64_t id;
        bool left; /* its holder has been removed */
    } redeemed[SIM_TICKETS_MAX];
    uint32_t redeemed_count;
};

/* The fault of several stages that is in progress (faults_staged.c). */
struct sim_staged {
    struct sim_event event;
    bool (*poll)(struct sim_cluster *cluster);
    uint32_t stage;
    uint32_t leader, group; /* its target */
    uint64_t term;
    uint64_t not_before_ns, end_ns;
};

/* Transfers of one bank, of which each Raft group has two (workload_bank.c). */
#define SIM_BANKS_MAX (2 * SIM_GROUPS_MAX)
struct sim_bank {
    uint64_t acknowledged;
    uint64_t possible; /* sent, and not known to have failed */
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
    uint64_t once_count, once_attempts; /* writes in sessions that were done, and what they took */
    uint64_t level_counts[4];           /* reads that were answered, by enum replica_level */
    uint64_t *event_times;              /* of the history's events */
    size_t event_count, event_capacity;
    uint32_t stale_process;
    struct sim_bank banks[SIM_BANKS_MAX];
    struct sim_channel channels[SIM_CHANNELS];
    struct sim_work_queue queues[SIM_GROUPS_MAX];
    struct sim_transactions *transactions;
    uint32_t epoch; /* of the keys (workload.h) */
    uint64_t epoch_began_ns, epoch_unknown_count;

    struct sim_event fault_event, aimed_event, sample_event;
    struct sim_staged staged;
    struct sim_spells spells;
    struct sim_distances distances;
    uint32_t aimed_node;
    struct sim_event strike_event, brief_event;
    struct sim_node *struck_node;
    uint64_t busy_think_ns_max; /* of a dense run, whose clients go slowly until its faults begin */
    bool faults_on;
    int64_t clock_ahead_ns, clock_behind_ns; /* the most that a wall clock has been wrong */
    uint64_t healed_ns;                      /* how long the liveness phase has lasted */
    uint64_t fault_counts[SIM_FAULTS_MAX];
    uint32_t fault_steps;

    struct sim_event midway_event;
    uint64_t midway_elections;  /* new leaders in the middle of an operation of several steps */
    uint64_t stale_tails;       /* followers that followed a leader while they had one */
    struct sim_operator *admin; /* NULL: there is none */
    struct sim_commands *commands;
    struct sim_members *members; /* NULL: they stay */
    uint64_t member_changes;
    struct sim_keys keys;
    struct sim_routers *routers; /* NULL: every node is public */
    struct sim_lines *lines;     /* NULL: every line is fast */
    struct sim_event upgrade_event;
    struct prng upgrade_random;
    uint32_t bootstrapped; /* nodes that have been members, a bit each */
    uint64_t upgrades;
    uint64_t cas_count; /* commands of the newer build that were answered */
    uint64_t slept;     /* groups that were seen asleep, at each look */
    uint64_t outage_ns; /* the sum of the times without a write that exceed a second */
    uint64_t written_ns, write_gap_ns_max; /* oracle_progress.c; 0: nothing written yet */
    uint64_t write_ns_max;       /* that an acknowledged write took, while faults may happen */
    uint64_t led_load, led_most; /* at each look: of all groups, and of the busiest node's */
    struct sim_oracle *oracle;
    enum sim_verdict verdict; /* the first that was found */
    char reason[768];
    uint64_t checkpoints_taken, snapshots_installed, elections, forged_dropped, joins, repairs,
        quarantined;
};

/* sim_violation - note the first one, and end the run. */
void sim_violation(struct sim_cluster *cluster, enum sim_verdict verdict, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* ---- dense.c ---- */
/* sim_dense_draw - make @plan a dense one. @plan->partitions and @plan->members are final. */
void sim_dense_draw(struct sim_plan *plan);
/* sim_dense_start - the brief faults of a dense run. */
void sim_dense_start(struct sim_cluster *cluster);
/* sim_dense_turn - the kind of a client's next turn (workload.c), for which it has drawn @dice. */
uint64_t sim_dense_turn(const struct sim_cluster *cluster, uint64_t dice);
/* sim_dense_calm_down - the faults have ended. */
void sim_dense_calm_down(struct sim_plan *plan);

/* ---- digests.c ---- */
/* sim_digests_start_verifier - **Returns** as admin_start_verifier. */
int sim_digests_start_verifier(struct sim_node *node, struct skein_admin *admin);
/* sim_digests_run - the fiber of a member that holds data. @admin may be NULL. */
void sim_digests_run(struct sim_node *node, struct replica *root, const struct skein_admin *admin);

/* ---- node.c ---- */
void sim_node_init(struct sim_cluster *cluster, uint32_t number);
void sim_node_start(struct sim_node *node);
void sim_node_crash(struct sim_node *node, bool power_loss, uint64_t restart_after_ns);
/* sim_node_stop - SIGTERM; it is started again after it has ended. */
void sim_node_stop(struct sim_node *node);
/* sim_node_replace_disk - of a node that is down. */
void sim_node_replace_disk(struct sim_node *node);
bool sim_node_up(const struct sim_node *node);
bool sim_node_is_data_node(const struct sim_node *node);
bool sim_node_is_witness(const struct sim_node *node);
/* sim_node_turn - let every shard run what a call from outside has made ready. */
void sim_node_turn(struct sim_node *node);
/* sim_node_options - what a process of @node is started with, except for its link. */
void sim_node_options(struct sim_node *node, struct kv_node_options *out_options);
/* sim_node_open - its link, and then the node. @reconciler may be NULL. **Returns** as
 * kv_node_open. */
int sim_node_open(struct sim_node *node, struct kv_node_options *options,
                  struct reconciler *reconciler, struct kv_node **out_kv) SKEIN_MUST_CHECK;
/* sim_node_lose_disk - crash it, and start it again soon with an empty disk. */
void sim_node_lose_disk(struct sim_node *node);
/* sim_node_retire - @node is down and belongs to the cluster no more: it is a spare machine. */
void sim_node_retire(struct sim_node *node);
/* sim_node_repairing - its log was damaged and its peers are making it whole, in any group. */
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
/* A group is a Raft group of the root, below plan.group_count, or else a partition's number. */
#define SIM_NODE_GROUPS_MAX 96u
struct sim_replica {
    struct replica *replica;
    uint32_t group;
    uint64_t life; /* differs each time that the replica is opened */
};
/* sim_node_group - its replica of @group; NULL: it is not up, has none, or does not serve yet. */
struct replica *sim_node_group(const struct sim_node *node, uint32_t group);
/* sim_node_replicas - all of them, the root's first. **Returns** their number. */
uint32_t sim_node_replicas(const struct sim_node *node,
                           struct sim_replica out_replicas[SIM_NODE_GROUPS_MAX]);
/* sim_node_map - its copy of the partition map, or NULL. Valid until the node runs again. */
struct partition_map *sim_node_map(const struct sim_node *node);
/* sim_newest_map - the same of the node that has the highest epoch. */
struct partition_map *sim_newest_map(const struct sim_cluster *cluster);
/* sim_leader_of - the node that leads @group in the highest term, or NULL. */
struct sim_node *sim_leader_of(struct sim_cluster *cluster, uint32_t group);
/* sim_partition_is_whole - every listed replica runs, and has just these as its members. */
bool sim_partition_is_whole(const struct sim_cluster *cluster, const struct partition *partition);

/* sim_describe_replicas - the map and every replica, to standard error. */
void sim_describe_replicas(const struct sim_cluster *cluster);

/* ---- operator/operator.c ---- */
/* sim_operator_start - on a machine of its own, if the plan has one. */
void sim_operator_start(struct sim_cluster *cluster);
/* sim_operator_stop - it finishes its tasks, reads the ledger once more, and ends. */
void sim_operator_stop(struct sim_cluster *cluster);
/* sim_operator_doing - what it has not finished yet, or NULL. */
const char *sim_operator_doing(const struct sim_cluster *cluster);
/* sim_operator_is_busy - it works on a node, so nobody else may take a member or a disk away. */
bool sim_operator_is_busy(const struct sim_cluster *cluster);
/* sim_operator_may_change_map - only while there are faults, and in the first half of a calm run.
 */
bool sim_operator_may_change_map(const struct sim_cluster *cluster);
/* sim_operator_recovers - it has asked for a new cluster in place of one that is lost. */
bool sim_operator_recovers(const struct sim_cluster *cluster);
/* sim_operator_needs_ns - how long the recoveries that it has begun take on a healthy cluster. */
uint64_t sim_operator_needs_ns(const struct sim_cluster *cluster);
void sim_operator_count(const struct sim_cluster *cluster, uint64_t out_counts[SIM_TASK_COUNT]);
void sim_operator_close(struct sim_cluster *cluster);
/* sim_careless_has_copies - each partition has the voters that the policy and the nodes allow. */
bool sim_careless_has_copies(const struct partition_map *map);

/* sim_large_draw - make @plan a large one (operator/large.c). */
void sim_large_draw(struct sim_plan *plan);

/* ---- keys.c ---- */
/* sim_keys_open - after the nodes are initialized, and before they start. */
void sim_keys_open(struct sim_cluster *cluster);
void sim_keys_close(struct sim_cluster *cluster);
/* sim_keys_on_start - choose the keys for a process of @node, and complete @options. */
void sim_keys_on_start(struct sim_node *node, struct replica_options *options);
/* sim_keys_on_link - give them to a real link, before it is opened. */
void sim_keys_on_link(const struct sim_node *node, struct link_tcp_options *link);
/* sim_keys_rotating - a node is about to change its key, or not all know its new one. */
bool sim_keys_rotating(const struct sim_cluster *cluster);
/* sim_keys_format_peer - "4=KEY@10.0.0.4:7100", as an operator names the node. */
#define SIM_PEER_TEXT_BYTES 160
void sim_keys_format_peer(const struct sim_node *node, char out[SIM_PEER_TEXT_BYTES]);
/* sim_keys_invite - ask @leader for a ticket for the spare @node. False if it gives none. */
bool sim_keys_invite(struct sim_node *leader, struct sim_node *node, bool learner);
/* sim_keys_on_emptied - @node has left and is set up anew. Returns whether it is to start at once,
 * to try its ticket again with another key. */
bool sim_keys_on_emptied(struct sim_node *node, bool awaited);

/* ---- groups.c ---- */
/* sim_groups_serve - the clients' ports of the groups behind the first, each as kv_node_open makes
 * the first one's. @out_groups: **Ownership**: sim_groups_stop, or the process ends. **Runs on**
 * the node, suspends. **Returns** as kv_node_open. */
int sim_groups_serve(struct sim_groups **out_groups, const struct kv_node_options *options,
                     struct replica *replica, char out_why[512]) SKEIN_MUST_CHECK;
/* sim_groups_stop - as kv_node_stop, before it. */
void sim_groups_stop(struct sim_groups *groups);
/* sim_group_addr - where clients of @group reach node @number. */
struct skein_addr sim_group_addr(const struct sim_cluster *cluster, uint32_t number,
                                 uint32_t group);

/* ---- faults_disk.c ---- */
/* sim_faults_may_lose - whether @node's disk may lose what was synced now (kv/sim/faults.h). */
bool sim_faults_may_lose(const struct sim_node *node);
/* sim_faults_lost_count - the nodes whose disks are damaged, or new and not yet admitted. */
uint32_t sim_faults_lost_count(const struct sim_cluster *cluster);
/* sim_faults_on_disk - begin @fault there; false: not now. */
bool sim_faults_on_disk(struct sim_node *node, enum sim_fault fault);
/* sim_faults_disk_calm - its disk and its memory do what they are asked to. */
void sim_faults_disk_calm(struct sim_node *node);
/* sim_faults_aim_at_write - a durable write begins: it may fail if it is one of the few that repair
 * a log or install a snapshot, which errors at a rate hardly ever meet. */
void sim_faults_aim_at_write(struct sim_node *node);
/* sim_faults_mend - @per_mille of the damaged nodes that cannot be used get a new disk. */
void sim_faults_mend(struct sim_cluster *cluster, uint32_t per_mille);
/* sim_faults_restart_ns - how long a node stays down. */
uint64_t sim_faults_restart_ns(struct sim_cluster *cluster);

/* ---- faults_staged.c ---- */
/* sim_faults_begin_staged - aim @fault at @leader of @group. False if this run cannot have it. */
bool sim_faults_begin_staged(struct sim_node *leader, uint32_t group, enum sim_fault fault);
bool sim_faults_staged_running(const struct sim_cluster *cluster);

/* ---- faults_midway.c ---- */
/* sim_faults_start_midway - depose leaders in the middle of operations, and prolong stale tails. */
void sim_faults_start_midway(struct sim_cluster *cluster);
/* sim_is_midway - @leader changes members, sends a snapshot, or has a part in a split or move. */
bool sim_is_midway(const struct sim_node *node, uint32_t group, const struct replica *leader);
/* sim_has_stale_tail - the log of @follower ends with an entry that @leader does not have. */
bool sim_has_stale_tail(const struct replica *follower, const struct replica *leader);

/* ---- faults.c ---- */
/* sim_faults_begin_transfer - a planned one. **Returns** the number of the successor, or 0. */
uint32_t sim_faults_begin_transfer(struct sim_node *leader, uint32_t group);
/* sim_faults_transfer - @leader hands @group over. False if it cannot. */
bool sim_faults_transfer(struct sim_node *leader, uint32_t group);
/* sim_faults_isolate - block the traffic to node @number, from it, or both. */
void sim_faults_isolate(struct sim_cluster *cluster, uint32_t number, bool inbound, bool outbound);
void sim_faults_start(struct sim_cluster *cluster);
/* sim_faults_strike - @node has just reached a mark, and is about to get a fault. */
void sim_faults_strike(struct sim_node *node);
/* sim_faults_span_ns - how long a fault lasts: up to @ns_max, and less in a dense run. */
uint64_t sim_faults_span_ns(struct sim_cluster *cluster, uint64_t ns_min, uint64_t ns_max);
/* sim_faults_stop - from now on nothing new breaks; what is broken stays so. */
void sim_faults_stop(struct sim_cluster *cluster);
/* sim_faults_heal_majority - a drawn majority works, among itself and with the clients; returns it
 * as bits. */
uint32_t sim_faults_heal_majority(struct sim_cluster *cluster);
void sim_faults_heal_all(struct sim_cluster *cluster);

/* ---- workload.c ---- */
void sim_workload_start(struct sim_cluster *cluster);
/* sim_workload_stop - the clients finish their operation, read every key once more, and end. */
void sim_workload_stop(struct sim_cluster *cluster);
bool sim_workload_done(const struct sim_cluster *cluster);
/* sim_workload_mark / stuck_client - the clients (from 1) that have completed fewer than @count
 * since the mark; 0: none. */
void sim_workload_mark(struct sim_cluster *cluster);
uint32_t sim_workload_stuck_client(const struct sim_cluster *cluster, uint64_t count);
/* sim_workload_unwritten_client - a client without an acknowledged write that began after the
 * faults, or 0. */
uint32_t sim_workload_unwritten_client(const struct sim_cluster *cluster);

/* ---- members.c ---- */
void sim_members_open(struct sim_cluster *cluster);
/* sim_members_run - the operator; a fiber of the clients' host, arg: the cluster. */
void sim_members_run(void *arg);
/* sim_members_stop - no new change from now on. */
void sim_members_stop(struct sim_cluster *cluster);
void sim_members_close(struct sim_cluster *cluster);
/* sim_members_settled - no change is wanted or in progress. */
bool sim_members_settled(const struct sim_cluster *cluster);
/* sim_members_removed - @node ended because it was removed: it gets a new disk. */
void sim_members_removed(struct sim_node *node);
/* sim_members_on_sent - node @from has sent something. When a leader has just got another
 * configuration, it may be cut off from those who vote in the former one. */
void sim_members_on_sent(struct sim_cluster *cluster, uint32_t from);

/* ---- upgrade.c ---- */
/* sim_upgrade_open - before the nodes start. */
void sim_upgrade_open(struct sim_cluster *cluster);
void sim_upgrade_close(struct sim_cluster *cluster);
/* sim_upgrade_edition - which entries its replicas read in the life that begins. */
struct replica_edition sim_upgrade_edition(const struct sim_node *node);

/* ---- oracle*.c (kv/sim/oracle/oracle.h) ---- */
void sim_oracle_start(struct sim_cluster *cluster);
/* sim_oracle_look_now - a node has read its disk: what it lacks is to be seen before its leader
 * sends it again. */
void sim_oracle_look_now(struct sim_cluster *cluster);
void sim_oracle_close(struct sim_cluster *cluster);
/* sim_oracle_on_start - a process of @node begins. */
void sim_oracle_on_start(struct sim_node *node);
/* sim_oracle_ready - @node has just reported that it is ready. It allocates nothing. */
void sim_oracle_ready(struct sim_node *node);
/* sim_oracle_health - on a member, check its verdicts until the fiber is cancelled. */
void sim_oracle_health(struct sim_node *node, struct skein_admin *admin);
/* sim_oracle_ownership - once all has converged, no partition has another's keys. */
void sim_oracle_ownership(struct sim_cluster *cluster);
/* sim_oracle_removed - @node has ended because it was removed. */
void sim_oracle_removed(struct sim_node *node);
/* sim_oracle_converged - every node that is not damaged runs, all have applied the same, and every
 * group has the members of the first. */
bool sim_oracle_converged(struct sim_cluster *cluster);
/* sim_oracle_progress - every client got on since the mark, while the nodes of bits @majority were
 * healed. */
void sim_oracle_progress(struct sim_cluster *cluster, uint32_t majority);
/* sim_oracle_all_wrote - every client has written since the faults ended, @after_ns ago. */
void sim_oracle_all_wrote(struct sim_cluster *cluster, uint64_t after_ns);
/* sim_oracle_written - a client's write was acknowledged. */
void sim_oracle_written(struct sim_cluster *cluster, uint64_t begun_ns);
/* sim_oracle_memory - @bytes_max: of the node that used most. */
void sim_oracle_memory(struct sim_cluster *cluster, uint64_t bytes_max);
/* sim_oracle_leaks - the process of @host has ended in order. */
void sim_oracle_leaks(struct sim_cluster *cluster, const struct sim_host *host);
/* sim_oracle_idle - the clients have gone; run until each node has been seen idle. */
void sim_oracle_idle(struct sim_cluster *cluster);
/* sim_oracle_on_log - a line of a node's log; fits obs_sink.write. */
void sim_oracle_on_log(void *owner, const char *line, uint64_t bytes);
/* sim_oracle_on_end - the process of @node has ended by itself. */
void sim_oracle_on_end(struct sim_node *node, int code);
/* sim_oracle_reply - a command was answered, with @error unless it is empty. */
void sim_oracle_reply(struct sim_cluster *cluster, struct kv_arg command, uint64_t sent_ns,
                      struct bytes error);
/* sim_oracle_has_failure - whether a node or a link may have failed in this run so far. */
bool sim_oracle_has_failure(const struct sim_cluster *cluster);
/* sim_oracle_history - what the clients saw can be ordered, and was enough. @report: why not;
 * NULL: nowhere. */
void sim_oracle_history(struct sim_cluster *cluster, FILE *report);

#endif
