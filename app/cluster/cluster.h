/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_CLUSTER_H
#define APP_CLUSTER_H

#include "app/client/nodes.h"
#include "app/cluster/tell.h"
#include "replica/membership/member_change.h"
#include "skein/partition.h"

/* skein cluster: what its files share. */

enum cluster_policy {
    CLUSTER_PARTITIONS,
    CLUSTER_REPLICAS,
    CLUSTER_READ_REPLICAS,
    CLUSTER_BYTES_PER_SECOND,
    CLUSTER_MOVES,
    CLUSTER_POLICY_COUNT
};

struct cluster_options {
    struct nodes nodes;
    uint64_t timeout_ns;
    bool wait, force, json;
    const char *data_dir;     /* recover, init */
    const char *cluster_name; /* init, as the next two */
    uint32_t node, group_count;
    bool accept_loss;
    uint64_t valid_s; /* invite */
    bool learner;
    uint64_t policy[CLUSTER_POLICY_COUNT]; /* rebalance: the value plus one; 0 if not given */
    bool no_wait;
};

struct cluster {
    struct cluster_options options;
    const char *action;
    bool changes_map;
    const char *argv[3 + REPLICA_NODES_MAX]; /* the SKEIN command; empty: show the members */
    uint32_t argc;
    uint64_t deadline_ns;
    uint32_t leader_at; /* who answered, in options.nodes */
    bool reached;       /* somebody answered */
    char note[384];
    struct tell tell;
};

/* cluster_ask - node @at's reply to a command. @out_reply: **Ownership**: kv_reply_deinit.
 * **Returns** 0, or as kv_client_call. */
int cluster_ask(struct cluster *cluster, uint32_t at, uint32_t argc, const char *const *argv,
                struct kv_reply *out_reply) SKEIN_MUST_CHECK;
/* cluster_ask_within - the same with a time limit of its own. */
int cluster_ask_within(struct cluster *cluster, uint32_t at, uint32_t argc, const char *const *argv,
                       struct kv_reply *out_reply, uint64_t timeout_ns) SKEIN_MUST_CHECK;
/* cluster_members - what SKEIN MEMBERS says at node @at. @out_text: **Ownership**: bytes_unref.
 * **Returns** 0, or as kv_client_call. */
int cluster_members(struct cluster *cluster, uint32_t at, struct bytes *out_text) SKEIN_MUST_CHECK;
/* cluster_show - the members, from the leader if it answers, else from anybody. Returns the exit
 * status. */
int cluster_show(struct cluster *cluster);
/* cluster_init - make the directory of a new cluster's first node. Returns the exit status. */
int cluster_init(const struct cluster *cluster);
/* cluster_refused - print why the cluster does not do it. Returns the exit status. */
int cluster_refused(struct cluster *cluster, const struct kv_reply *reply);
/* cluster_text_begins - whether @text begins with @word. */
bool cluster_text_begins(struct bytes text, const char *word);
/* cluster_transfer - transfer and stepdown, in all groups. The exit status. */
int cluster_transfer(struct cluster *cluster);
/* cluster_ask_leader - like cluster_ask, but every node is asked until one leads. */
int cluster_ask_leader(struct cluster *cluster, uint32_t argc, const char *const *argv,
                       struct kv_reply *out_reply) SKEIN_MUST_CHECK;
/* cluster_invite - print a ticket. Returns the exit status. */
int cluster_invite(struct cluster *cluster);
/* cluster_recover - a cluster that lost its quorum goes on from one directory. The exit status. */
int cluster_recover(const struct cluster *cluster);
/* One "member:" line of SKEIN MEMBERS, in its parts. */
struct cluster_member {
    unsigned node;
    char role[24], addr[REPLICA_PLACE_BYTES], id[24], state[16];
    char key[SKEIN_PUBLIC_KEY_TEXT_BYTES]; /* empty: it has none */
    unsigned leads;                        /* groups */
    int answers;
    uint64_t match;
};
/* cluster_member_parse - false: @line is another one. */
bool cluster_member_parse(const struct nodes_line *line, struct cluster_member *out_member);

/* The "partition:" and "host:" lines of SKEIN PARTITIONS. An empty list of nodes is "-". */
struct cluster_partition {
    unsigned id, first_slot, last_slot, leader;
    char state[16], voters[96], readers[96], leaving[96];
};
struct cluster_host {
    unsigned node, slot_count, replica_count, leader_count;
    int is_member, is_up;
    char address[REPLICA_PLACE_BYTES], client[REPLICA_PLACE_BYTES], state[16];
    char zone[SKEIN_PARTITION_ZONE_BYTES];
};
/* cluster_partition_parse, cluster_host_parse - false if @line is of another kind. */
bool cluster_partition_parse(const struct nodes_line *line, struct cluster_partition *out);
bool cluster_host_parse(const struct nodes_line *line, struct cluster_host *out);
/* cluster_map_lacks_voters - whether a partition in @text has fewer voters than --replicas. */
bool cluster_map_lacks_voters(struct bytes text);
/* cluster_fetch_map - SKEIN PARTITIONS, if possible from a node that reaches the root.
 * @out_text: **Ownership**: bytes_unref. **Returns** 0; with cluster->note, -SKEIN_EREFUSED or as
 * kv_client_call. */
int cluster_fetch_map(struct cluster *cluster, struct bytes *out_text) SKEIN_MUST_CHECK;
/* cluster_show_map, cluster_change_map - the actions for partitions. Return the exit status. */
int cluster_show_map(struct cluster *cluster);
int cluster_change_map(struct cluster *cluster);

/* cluster_print_map_json - @text is a reply to SKEIN PARTITIONS. */
void cluster_print_map_json(struct bytes text);

/* A "replica:" line of SKEIN PARTITIONS. */
struct cluster_replica {
    unsigned partition, node;
    int is_root;
    char state[16];
    int64_t lag_entries, key_count; /* -1: unknown */
    uint64_t last_term, last_index;
};
/* cluster_replica_parse - false if @line is of another kind. */
bool cluster_replica_parse(const struct nodes_line *line, struct cluster_replica *out);
bool cluster_replica_is_listed(const struct cluster_replica *replica);
/* The replicas that one node should have, those of the root included. */
struct cluster_tally {
    unsigned count, current_count, unknown_count, quarantined_count;
    uint64_t lag_entries;
};
struct cluster_tally cluster_tally_replicas(struct bytes text, unsigned node);
/* cluster_print_replicas - a table of @all replicas, or of those that are not current. */
void cluster_print_replicas(struct bytes text, bool all);
/* cluster_show_partition - print the replicas of the action's partition, if a node reports them. */
void cluster_show_partition(struct cluster *cluster);
/* cluster_can_stop - **Returns** the exit status. */
int cluster_can_stop(struct cluster *cluster);

/* cluster_print_string - as JSON. */
void cluster_print_string(const char *text);
/* cluster_print_result - how an action ended. */
void cluster_print_result(const struct cluster *cluster, const char *result, const char *note);

#endif
