/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_CLUSTER_H
#define APP_CLUSTER_H

#include "app/cluster/tell.h"
#include "app/manage/call.h"
#include "base/units.h"
#include "replica/membership/member_change.h"
#include "skein/partition.h"

/* The declarations that the files of skein cluster share. An action runs an operation of
 * cluster/admin/operations.c and prints its result, whose fields are listed in
 * cluster/admin/openapi.c. The caller of a function that returns JSON owns that JSON. */

/* The timeout of a request that changes the cluster. It is longer than the node's own timeout, so
 * that the node's error message still arrives. Like the other timeouts of skein cluster, it suits a
 * LAN and grows with the network latency (app/manage/call.h). */
#define CLUSTER_ORDER_NS (15000 * MS_NS)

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
    const char *data_dir; /* for the actions recover and init */
    /* This field and the next two are for init. */
    const char *cluster_name;
    uint32_t node, group_count;
    bool accept_loss;
    uint64_t valid_s; /* invite */
    bool learner;
    bool reserve; /* this field and the next are for can-stop */
    uint64_t reserve_s;
    uint64_t policy[CLUSTER_POLICY_COUNT]; /* rebalance: the value plus one; 0 if not given */
    bool no_wait;
    const char *lost; /* this field and the next two are for restore and recover */
    bool yes;
    uint32_t attempt;
    const char *replaces; /* this field and the next two are for restore */
    bool makes_copy, reverts_access;
    bool removes_replaced; /* restore and set-aside */
    uint64_t free_bytes;   /* set-aside */
};

/* The flags that say what a restore does, for a command whose options @type has a struct
 * cluster_options at the member path @in, which ends with a dot unless it is empty. */
/* clang-format off */
#define CLUSTER_RESTORE_ROWS(type, in) \
    {"replaces", "ID", NULL, "restore: take the place of the backup's cluster with \"original\", " \
        "or of the cluster with this id, and take over its buckets. By default the new cluster " \
        "replaces the one that the folder has recorded.", \
        flags_parse_text, FLAGS_FIELD(type, in replaces), .env = "restore-replaces"}, \
    {"copy", NULL, NULL, "restore: make a copy of the backup's cluster, which cannot store " \
        "anything in that cluster's buckets.", \
        flags_parse_switch, FLAGS_FIELD(type, in makes_copy), .env = "restore-copy"}, \
    {"revert-access", NULL, NULL, "restore: also bring back the tokens, users, passwords and " \
        "rights that were revoked or changed after the backup.", \
        flags_parse_switch, FLAGS_FIELD(type, in reverts_access), .env = "restore-revert-access"}
/* clang-format on */

/* How a request that is sent to a client port reaches the leader. Over HTTP and QUIC, the nodes
 * always forward it. */
enum cluster_route {
    CLUSTER_ROUTE_DIRECT,    /* as a SKEIN subcommand, to the node in --connect that leads */
    CLUSTER_ROUTE_FORWARDED, /* as SKEIN API, which any node forwards, if no listed node leads */
    CLUSTER_ROUTE_REFERRED   /* to the leader's address, from a node that refuses to forward */
};

struct cluster {
    struct cluster_options options;
    const char *action;
    const struct admin_operation *operation; /* NULL for init and recover */
    json_t *args;
    const char *argument; /* the action's first argument, or NULL */
    uint64_t deadline_ns;
    enum cluster_route route;
    uint32_t leader_at;  /* the index in options.nodes of the node that answered */
    bool reached;        /* some node has answered */
    bool may_have_begun; /* an earlier attempt may have started the change */
    bool is_map_denied;  /* the last cluster_fetch_map was denied to this login */
    char note[384];
    struct tell tell;
    /* Postpones deadline_ns while there is progress, unless --timeout-ms is given. */
    struct progress_wait wait;
    struct skein_signals *signals; /* only for the action restart */
};

/* ---- ask.c ---- */

/* cluster_ask - manage_ask_within, until the action's deadline. A @lan_ns of 0 is two seconds. */
json_t *cluster_ask(struct cluster *cluster, uint32_t at, const char *operation, json_t *args,
                    struct manage_result *out_result, uint64_t lan_ns);
/* cluster_forwards - whether the nodes forward our requests to the leaders. */
bool cluster_forwards(const struct cluster *cluster);
/* cluster_miss_leader - switch to a route that reaches a leader which is not in --connect. @at is a
 * node that answers. */
void cluster_miss_leader(struct cluster *cluster, uint32_t at);
/* cluster_keeps_waiting - show the progress of the cluster's long-running tasks of @kinds, and
 * postpone the deadline if they have advanced. **Returns** whether time is left. */
bool cluster_keeps_waiting(struct cluster *cluster, unsigned kinds);
/* cluster_tell - print @note, which says what the action waits for. Notes are rate-limited. */
void cluster_tell(struct cluster *cluster, const char *note);
/* cluster_members - the result of list-members at node @at, or NULL. */
json_t *cluster_members(struct cluster *cluster, uint32_t at);
#define CLUSTER_ONLY_A_WITNESS                                                                    \
    "the node is a witness, and has named no leader that we can reach; name a node with data in " \
    "--connect"
/* cluster_ask_leader - ask every node for the action's operation until one leads. If none does, it
 * prints why, and the status is negative. */
json_t *cluster_ask_leader(struct cluster *cluster, struct manage_result *out_result);
/* cluster_refused - print why the cluster has refused the action. **Returns** the exit status. */
int cluster_refused(const struct cluster *cluster, const struct manage_result *result);
/* cluster_failed - print cluster->note as the reason for a failure. **Returns** the exit status. */
int cluster_failed(const struct cluster *cluster);

/* ---- referral.c ---- */

/* cluster_add_leader - ask node @at for the leader's address, and append it to options.nodes.
 * **Returns** 0; -SKEIN_ENOLEADER if the node knows no leader yet; -SKEIN_ENOTFOUND if it gives no
 * new address that works. */
int cluster_add_leader(struct cluster *cluster, uint32_t at);
/* cluster_is_witness - whether node @at reports that it is a witness. */
bool cluster_is_witness(struct cluster *cluster, uint32_t at);
/* cluster_leave_witness - if the only node in --connect is a witness, replace it with the leader.
 * **Returns** false if that fails and the action is not a read, so a witness cannot serve it. */
bool cluster_leave_witness(struct cluster *cluster);

/* ---- the actions, which return the exit status ---- */

typedef int cluster_action_fn(struct cluster *cluster);
cluster_action_fn cluster_init, cluster_recover, cluster_put_back; /* on a node's directory */
cluster_action_fn cluster_show, cluster_change_members, cluster_invite, cluster_transfer;
cluster_action_fn cluster_show_map, cluster_change_map, cluster_recover_all, cluster_can_stop;
cluster_action_fn cluster_show_settings, cluster_change_setting, cluster_verify;
cluster_action_fn cluster_release_stop, cluster_restart;
cluster_action_fn cluster_rebuild, cluster_inspect, cluster_set_aside; /* see rebuild.h */
cluster_action_fn cluster_remove_replaced, cluster_remove_strays;

/* cluster_run_step - inside nodes_run, switch to the nodes of @options, and run a change of members
 * or "recover-partition all". @words are the action and its arguments. */
int cluster_run_step(const struct cluster_options *options, char **words, int count);

/* cluster_make_parent - create the parent of @data_dir, if no higher directory is missing too. */
void cluster_make_parent(const char *data_dir);

/* A restore or recovery in a folder of skein setup sets this environment variable for the command
 * that it runs on the founding node. In a restore, the value is the marker that skein cluster
 * set-aside has written into the data directory. */
#define CLUSTER_REBUILD_VARIABLE "SKEIN_REBUILD"
/* cluster_claim_directory - lock @dir for the restore with the marker @mark, and record in @dir
 * that it receives the backup. It fails if another restore or a node has taken @dir meanwhile.
 * @out_amendments gets that restore's changes of the registry. **Ownership**: bytes_unref.
 * **Returns** a handle to close, or a negative code after printing why. */
int cluster_claim_directory(const char *dir, const char *mark,
                            struct bytes *out_amendments) SKEIN_MUST_CHECK;

/* cluster_ask_can_stop - ask once whether the node in `args` can stop safely, and reserve its stop
 * if the options say so. **Returns** 0 if it can stop; -SKEIN_EAGAIN if not; -SKEIN_EREFUSED if
 * asking again is useless. cluster->note gets the reason for an error. With 0, a note says why the
 * requested reservation was not made. */
int cluster_ask_can_stop(struct cluster *cluster) SKEIN_MUST_CHECK;

/* ---- spare.c; these block ---- */

uint64_t cluster_free_bytes(const char *dir);
/* cluster_spare_bytes - what deleting the older checkpoints and the history in @dir would free. */
uint64_t cluster_spare_bytes(const char *dir);
/* cluster_give_up_spare - delete the older checkpoints and the history that were set aside in @dir,
 * until @free_bytes are free. */
void cluster_give_up_spare(const char *dir, uint64_t free_bytes);

/* ---- names.c ---- */

/* cluster_resolve_names - resolve the machine names in @words, which are an action and its
 * arguments, in place. **Returns** false after printing an error. */
bool cluster_resolve_names(const struct folder *folder, char **words, int count);
/* cluster_update_folder - update the setup folder after an action has succeeded. Call it outside
 * nodes_run. */
void cluster_update_folder(const struct cluster *cluster);

/* ---- map.c, rebalance.c, replicas.c ---- */

/* cluster_fetch_map - fetch the result of list-partitions, if possible from a node that reaches the
 * root Raft group. **Returns** 0; -SKEIN_EREFUSED; or the error for which no node answers. An error
 * is explained in cluster->note. */
int cluster_fetch_map(struct cluster *cluster, json_t **out_map) SKEIN_MUST_CHECK;
/* cluster_await_current_map - fetch the map once the root Raft group has a leader. **Returns** NULL
 * after printing an error. */
json_t *cluster_await_current_map(struct cluster *cluster);
/* cluster_map_lacks_voters - whether a partition has fewer voters than --replicas. */
bool cluster_map_lacks_voters(const json_t *map);
/* cluster_lists_node - whether the array @name of @partition, such as "voters", has @node. */
bool cluster_lists_node(const json_t *partition, const char *name, uint64_t node);
bool cluster_replica_is_listed(const json_t *replica);
/* Counts of the replicas that one node should have, including those of the root Raft group. */
struct cluster_tally {
    unsigned count, current_count, unknown_count, quarantined_count;
    uint64_t lag_entries;
};
struct cluster_tally cluster_tally_replicas(const json_t *map, int64_t node);
/* cluster_find_retry_action - the function that runs "retry-entry [GROUP]". **Returns** NULL, after
 * printing a message, if the arguments are wrong. */
cluster_action_fn *cluster_find_retry_action(struct cluster *cluster, char **arguments, int count);
/* cluster_show_fatal_entries - print the fatal log entries that a recovery would leave out, for the
 * partition in `args` or for all partitions. */
void cluster_show_fatal_entries(struct cluster *cluster);
/* cluster_print_replicas - print a table of the replicas that are not current, or with @all of
 * every replica. */
void cluster_print_replicas(const json_t *map, bool all);
/* cluster_show_partition - print the replicas of the action's partition, if a node reports them.
 * **Returns** false, with cluster->note, if there is no such partition. */
bool cluster_show_partition(struct cluster *cluster);

/* ---- show.c ---- */

/* cluster_print_json - print @object, with a line for each element of its arrays. */
void cluster_print_json(json_t *object);
/* cluster_print_string - print @text as a JSON string. */
void cluster_print_string(const char *text);
/* cluster_print_result - print how an action ended. A failure is printed only with --json. */
void cluster_print_result(const struct cluster *cluster, const char *result, const char *note);

static inline bool
cluster_field_is(const json_t *object, const char *name, const char *text)
{
    return strcmp(admin_text(object, name), text) == 0;
}

/* Declares @element, and sets it to each element of the array @name of @object. */
#define cluster_for_each(element, object, name)                                           \
    for (size_t element##_at = 0, element##_once = 1; element##_once; element##_once = 0) \
        for (const json_t *element;                                                       \
             (element = json_array_get(json_object_get(object, name), element##_at));     \
             element##_at++)

#endif
