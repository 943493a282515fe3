/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_PARTITIONS_SCRIPT_H
#define SIM_PARTITIONS_SCRIPT_H

#include <errno.h>
#include <string.h>

#include "cluster/partition/internal.h"
#include "cluster/partition/operator.h"
#include "sim/partitions/partitions.h"
#include "sim/user/user.h"

/*
 * A script runs on node 1 of a simulated cluster of counters, without random faults. The first
 * ROOT_COUNT nodes run from the start. Every run also fails if a node fails unexpectedly, holds a
 * malformed map or another map of an epoch than its peers, renames a replica's directory without a
 * sync, or keeps memory or files when it stops.
 */

#define ROOT_COUNT 3u
#define NODE_COUNT 6u
#define PARTITIONS_MAX 32u
#define FIBERS_PLENTY 10000u
#define STRANGER 9u           /* the number of a node that has no machine */
#define UNTOUCHED "untouched" /* a message that a call without an error must leave */
#define EXPECT(condition) script_expect(condition, #condition, __FILE__, __LINE__)
/* The call returns @code, and its message in t.why contains @text. */
#define EXPECT_ERROR(call, code, text) \
    (t.why[0] = '\0', EXPECT((call) == (code)), EXPECT(strstr(t.why, text) != NULL))
#define EXPECT_REFUSED(call, text) EXPECT_ERROR(call, -SKEIN_EREFUSED, text)

struct script {
    const char *name; /* NULL ends a table */
    void (*run)(void);
    struct skein_partition_policy policy;
    enum skein_partition_scheme scheme;
    bool needs_no_cluster; /* it runs outside the simulated world */
    void (*adjust)(struct skein_partitions_options *options); /* at each start; may be NULL */
};

extern const struct script operator_scripts[], interface_scripts[], call_scripts[],
    directory_scripts[], coordinator_scripts[], participant_scripts[], planner_scripts[],
    split_scripts[], transfer_scripts[], shortage_scripts[], admission_scripts[], round_scripts[],
    part_replica_scripts[], controller_scripts[], mesh_scripts[], key_scripts[], file_scripts[],
    member_scripts[], store_scripts[], plan_rule_scripts[];

enum damage { DAMAGE_NONE, DAMAGE_WIPE, DAMAGE_CORRUPT };

struct script_node {
    bool wanted, running;
    enum damage damage; /* before its next start */
    bool may_fail;      /* then it stays down, with `failure` and `why` set */
    int failure;
    uint32_t spare_fiber_count; /* unless 0, how many fibers its first shard has left at a start */
    uint8_t rotation_count;     /* for scripts with keys: how often it has got a new one */
    bool has_previous_key;
    bool stops_at_once; /* its stops have a deadline that has passed */
    uint64_t stop_ms;   /* how long its last stop took */
    char why[512];
    struct skein_partitions *handle; /* while it runs */
    void (*job)(struct skein_partitions *node);
};

/* It is outside the machines, which all read it. */
extern struct script_state {
    struct skein_sim *sim;
    struct prng random;
    struct skein_partition_policy policy;
    struct script_node nodes[NODE_COUNT + 1];
    int result; /* of a job */
    /* These belong to node 1. */
    struct skein_partitions *node;
    struct skein_partition_info all[PARTITIONS_MAX];
    struct skein_partitions_status status;
    uint64_t counts[SIM_COUNTER_COUNT], write_ns_max;
    char why[512];
} t;

/* script_perform - **Returns** whether it has passed, and prints why not. */
bool script_perform(const struct script *script, uint64_t seed, bool shows_log);
/* script_expect - unless @holds, end the run. */
void script_expect(bool holds, const char *what, const char *file, int line);
/* script_on - run @job on shard 0 of a running node. **Returns** t.result. */
int script_on(uint32_t number, void (*job)(struct skein_partitions *node));
/* script_logged - how many lines with @text the nodes have logged since the last script_forget_log.
 */
uint32_t script_logged(const char *text);
void script_forget_log(void);
/* script_check_map - the invariants of every map that is stored. */
void script_check_map(const struct partition_map *map);

uint64_t soon(void);
uint64_t in_ms(uint64_t ms);
uint64_t ms_since(uint64_t begun_ns);
void pause_ms(uint64_t ms);
/* set_running - start or stop a node, and wait for that or for its failure. */
void set_running(uint32_t number, bool wanted);
/* isolate - drop everything between the node and the others, until heal. */
void isolate(uint32_t number);
void heal(void);
/* increment_all - it also checks that no earlier write was lost. */
void increment_all(void);
/* read_counter - a linearizable read that must succeed. */
uint64_t read_counter(uint8_t key);
/* list - bring t.status and t.all up to date. */
void list(void);
/* settle - write until the map has settled on @node_count nodes. **Returns** how long that took. */
uint64_t settle(uint32_t node_count);
void drain(uint32_t number);
/* holds - how many replicas node 1's map puts on the node. */
uint32_t holds(uint32_t number);
/* owner_of - a counter's partition in node 1's map. It is valid until the caller suspends. */
struct partition *owner_of(uint8_t key);
/* replica_on - another node's open replica, which may only be read; or NULL. */
struct replica *replica_on(uint32_t number, uint32_t partition);
/* leader_of - the node that really leads the partition, or 0. */
uint32_t leader_of(uint32_t partition);
/* await_leaders - until each partition is led by its preferred node. */
void await_leaders(void);
/* count_replicas - the partition replicas' replicas in @state, on all nodes that answer. */
uint32_t count_replicas(enum replica_report_state state);
/* await_verdicts - until no unlisted directory is left. */
void await_verdicts(void);

/* ---- script_steps.c ---- */

struct sim_host *host_of(uint32_t number);
struct sim_disk *disk_of(uint32_t number);
/* partitions_of - the insides of a running node. */
struct partition_host *partitions_of(uint32_t number);
/* own_hooks - a running node's hooks, which may then be changed. */
struct partition_hooks *own_hooks(uint32_t number);
/* leave_fibers - let each shard of a running node start @count fibers more than it has now. */
void leave_fibers(uint32_t number, uint32_t count);
/* is_ready - partition_is_ready of a running node, with the reason in t.why. */
bool is_ready(uint32_t number);
/* crash_in - kill a node after this time. It starts again if it is still wanted. */
void crash_in(uint32_t number, uint64_t delay_ns, bool loses_power);
/* cut - drop everything between two nodes, until heal. */
void cut(uint32_t from, uint32_t to);
/* restart_failing - start a node, which must fail soon with @code and a reason with @text. */
void restart_failing(uint32_t number, int code, const char *text);
/* move_to_data_nodes - the only partition moves to the nodes from 4 to @last. **Returns** its id.
 */
uint32_t move_to_data_nodes(uint32_t last);
/* move_away - the same, and node 1 connects to it. **Returns** its leader. */
uint32_t move_away(uint32_t last);
/* since_of - the epoch since which the node holds the partition of counter 0. */
uint32_t since_of(uint32_t number);
/* path_of - a replica's directory. It lasts for the next three calls. */
const char *path_of(uint32_t id, uint32_t since, const char *suffix);
bool exists(uint32_t number, const char *path);
/* put_path - on a node's disk, rename @from to @path, or without @from create a folder or a file.
 */
void put_path(uint32_t number, const char *from, const char *path, bool is_folder);
/* copy_file - on the caller's own disk. */
void copy_file(const char *from, const char *to);
/* shard_of - the shard of a running node that has the partition of counter 0, if the node has it.
 */
struct partition_shard *shard_of(uint32_t number);
/* await_failure - a node that `may_fail` ends soon with @code and a reason with @text. */
void await_failure(uint32_t number, int code, const char *text);
/* replica_report_of - what the node reports of its newest directory in @state, which it must have.
 */
struct replica_report replica_report_of(uint32_t id, uint32_t number,
                                        enum replica_report_state state);
int recover_from(uint32_t id, uint32_t number);
/* change_nothing - a partition_edit that stores the same map as the next epoch. */
int change_nothing(struct partition_map *map, void *arg);

#endif
