/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_CLUSTER_H
#define APP_CLUSTER_H

#include "app/cluster/tell.h"
#include "app/manage/call.h"
#include "app/manage/wait.h"
#include "base/units.h"
#include "replica/membership/member_change.h"
#include "skein/partition.h"

/*
 * skein cluster: what its files share. An action is an operation of cluster/admin/operations.c,
 * and prints from its result, whose fields cluster/admin/openapi.c lists. The caller of a function
 * that returns JSON owns it.
 */

/* Longer than a node's own limit for an order, so that its explanation arrives. Like the other
 * limits of these files, it is for a LAN and grows with the distance (app/manage/patience.h). */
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
    const char *data_dir;     /* recover, init */
    const char *cluster_name; /* init, as the next two */
    uint32_t node, group_count;
    bool accept_loss;
    uint64_t valid_s; /* invite */
    bool learner;
    bool reserve; /* can-stop, as the next */
    uint64_t reserve_s;
    uint64_t policy[CLUSTER_POLICY_COUNT]; /* rebalance: the value plus one; 0 if not given */
    bool no_wait;
    const char *lost; /* restore and recover, as the next two */
    bool yes;
    uint32_t attempt;
    bool removes_replaced; /* restore and set-aside */
    uint64_t free_bytes;   /* set-aside */
};

/* How an order gets from a client port to the leader. HTTP and QUIC always forward. */
enum cluster_route {
    CLUSTER_ROUTE_DIRECT,    /* as a SKEIN subcommand, to the node in --connect that leads */
    CLUSTER_ROUTE_FORWARDED, /* as SKEIN API, which any node forwards, since that node is missing */
    CLUSTER_ROUTE_REFERRED   /* to the address that a node names, since it will not forward */
};

struct cluster {
    struct cluster_options options;
    const char *action;
    const struct admin_operation *operation; /* NULL for init and recover */
    json_t *args;
    const char *argument; /* the first, or NULL */
    uint64_t deadline_ns;
    enum cluster_route route;
    uint32_t leader_at;  /* who answered, in options.nodes */
    bool reached;        /* somebody answered */
    bool may_have_begun; /* an earlier attempt may have started the change */
    bool is_map_denied;  /* to this login, by the last cluster_fetch_map */
    char note[384];
    struct tell tell;
    struct progress_wait wait;     /* moves deadline_ns, unless --timeout-ms is given */
    struct skein_signals *signals; /* restart */
};

/* ---- ask.c ---- */

/* cluster_ask - manage_ask_within, until the action's deadline. A @lan_ns of 0 is two seconds. */
json_t *cluster_ask(struct cluster *cluster, uint32_t at, const char *operation, json_t *args,
                    struct manage_result *out_result, uint64_t lan_ns);
/* cluster_forwards - whether the nodes pass orders on to the leaders. */
bool cluster_forwards(const struct cluster *cluster);
/* cluster_miss_leader - node @at answers, but a leader is not in --connect, so change the route. */
void cluster_miss_leader(struct cluster *cluster, uint32_t at);
/* cluster_keeps_waiting - show the long work of @kinds, and move the deadline if there has been
 * progress. **Returns** whether time is left. */
bool cluster_keeps_waiting(struct cluster *cluster, unsigned kinds);
/* cluster_tell - print what the action waits for, if that is due. */
void cluster_tell(struct cluster *cluster, const char *note);
/* cluster_members - the result of list-members at node @at, or NULL. */
json_t *cluster_members(struct cluster *cluster, uint32_t at);
#define CLUSTER_ONLY_A_WITNESS                                                                    \
    "the node is a witness, and has named no leader that we can reach; name a node with data in " \
    "--connect"
/* cluster_ask_leader - ask every node for the action's operation until one leads. If none does, it
 * prints why, and the status is negative. */
json_t *cluster_ask_leader(struct cluster *cluster, struct manage_result *out_result);
/* cluster_refused - print why the cluster does not do it. **Returns** the exit status. */
int cluster_refused(const struct cluster *cluster, const struct manage_result *result);
/* cluster_failed - the same for an action that has begun, with cluster->note. */
int cluster_failed(const struct cluster *cluster);

/* ---- referral.c ---- */

/* cluster_add_leader - append the leader that node @at names to the nodes. **Returns** 0;
 * -SKEIN_ENOLEADER if it knows none yet; -SKEIN_ENOTFOUND if it gives no new address that works. */
int cluster_add_leader(struct cluster *cluster, uint32_t at);
/* cluster_is_witness - whether node @at says so. */
bool cluster_is_witness(struct cluster *cluster, uint32_t at);
/* cluster_leave_witness - if --connect has only a witness, put the leader in its place. **Returns**
 * false if that fails, and the action is more than a witness can answer. */
bool cluster_leave_witness(struct cluster *cluster);

/* ---- the actions, which return the exit status ---- */

typedef int cluster_action_fn(struct cluster *cluster);
cluster_action_fn cluster_init, cluster_recover, cluster_put_back; /* on a node's directory */
cluster_action_fn cluster_show, cluster_change_members, cluster_invite, cluster_transfer;
cluster_action_fn cluster_show_map, cluster_change_map, cluster_recover_all, cluster_can_stop;
cluster_action_fn cluster_show_settings, cluster_change_setting, cluster_verify;
cluster_action_fn cluster_release_stop, cluster_restart;
cluster_action_fn cluster_rebuild, cluster_inspect, cluster_set_aside; /* see rebuild.h */
cluster_action_fn cluster_remove_replaced;

/* cluster_make_parent - the directory above a new node's, if only that is missing. */
void cluster_make_parent(const char *data_dir);

/* A restore or a recovery from the folder gives this variable to its step on the founder. For a
 * restore it has the mark that set-aside has written. */
#define CLUSTER_REBUILD_VARIABLE "SKEIN_REBUILD"
/* cluster_claim_directory - lock @dir, if it is still set aside for @mark, and note that it gets
 * the backup. **Returns** a handle to close, or a negative code after printing why. */
int cluster_claim_directory(const char *dir, const char *mark) SKEIN_MUST_CHECK;

/* cluster_ask_can_stop - ask once for the node in `args`, and reserve if the options say so.
 * **Returns** 0 for yes, with the reason in cluster->note if that was to reserve and does not; with
 * cluster->note, -SKEIN_EAGAIN for no, or -SKEIN_EREFUSED if asking again is useless. */
int cluster_ask_can_stop(struct cluster *cluster) SKEIN_MUST_CHECK;

/* ---- spare.c; these block ---- */

uint64_t cluster_free_bytes(const char *dir);
/* cluster_spare_bytes - what deleting the older checkpoints and the history in @dir would free. */
uint64_t cluster_spare_bytes(const char *dir);
/* cluster_give_up_spare - delete those that were set aside, until @free_bytes are free. */
void cluster_give_up_spare(const char *dir, uint64_t free_bytes);

/* ---- names.c ---- */

/* cluster_resolve_names - replace the machines' names among an action and its arguments, @words.
 * **Returns** false after printing a mistake. */
bool cluster_resolve_names(const struct folder *folder, char **words, int count);
/* cluster_update_folder - after an action has succeeded, outside nodes_run. */
void cluster_update_folder(const struct cluster *cluster);

/* ---- map.c, rebalance.c, replicas.c ---- */

/* cluster_fetch_map - list-partitions, if possible from a node that reaches the root.
 * **Returns** 0; with cluster->note, -SKEIN_EREFUSED or why no node answers. */
int cluster_fetch_map(struct cluster *cluster, json_t **out_map) SKEIN_MUST_CHECK;
/* cluster_await_current_map - the same, once the root has a leader. NULL after printing why not. */
json_t *cluster_await_current_map(struct cluster *cluster);
/* cluster_map_lacks_voters - whether a partition has fewer voters than --replicas. */
bool cluster_map_lacks_voters(const json_t *map);
/* cluster_lists_node - whether the array @name of @partition, such as "voters", has @node. */
bool cluster_lists_node(const json_t *partition, const char *name, uint64_t node);
bool cluster_replica_is_listed(const json_t *replica);
/* The replicas that one node should have, those of the root included. */
struct cluster_tally {
    unsigned count, current_count, unknown_count, quarantined_count;
    uint64_t lag_entries;
};
struct cluster_tally cluster_tally_replicas(const json_t *map, int64_t node);
/* cluster_find_retry_action - for "retry-entry [GROUP]". NULL, with a message, if it is misused. */
cluster_action_fn *cluster_find_retry_action(struct cluster *cluster, char **arguments, int count);
/* cluster_show_fatal_entries - what recovering the partition in `args`, or all, would leave out. */
void cluster_show_fatal_entries(struct cluster *cluster);
/* cluster_print_replicas - a table of @all replicas, or of those that are not current. */
void cluster_print_replicas(const json_t *map, bool all);
/* cluster_show_partition - print the replicas of the action's partition, if a node reports them.
 * **Returns** false, with cluster->note, if there is no such partition. */
bool cluster_show_partition(struct cluster *cluster);

/* ---- show.c ---- */

/* cluster_print_json - an object, with a line for each element of its arrays. */
void cluster_print_json(json_t *object);
/* cluster_print_string - as JSON. */
void cluster_print_string(const char *text);
/* cluster_print_result - how an action ended. */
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
