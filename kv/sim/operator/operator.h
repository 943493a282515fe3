/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_OPERATOR_H
#define SIM_OPERATOR_H

#include "cluster/partition/map/map.h"
#include "db/redis/client.h"
#include "kv/sim/oracle/oracle.h"

/*
 * An operator who works on the cluster during the faults, from a machine of its own. It acts only
 * as a person can: by SKEIN commands, by the offline tools, and by starting and stopping processes.
 * It looks into the nodes only to choose what to do, and never destroys the last copy of a write.
 * Each of these files is one fiber:
 *
 *   layout.c    partitions the cluster, attaches data nodes, splits, moves, drains and scales
 *   upkeep.c    one task at a time: detaches, empties a disk, gives wrong flags, or recovers
 *               (recover.c)
 *   backup.c    saves a backup, restores it on its own machine, and reads the ledger there
 *   ledger.c    increments and reads counters, so that a lost write shows at once
 *
 * mistakes.c has the mistakes that must not let another state take the cluster's place.
 * undo.c makes backups of earlier moments, for the fiber of backup.c, and shipping.c ships the
 * history there. careless.h has further operators, who make mistakes.
 *
 * members.c, keys.c and upgrade.c, one folder up, change members, rotate keys and upgrade.
 */

/* An entry of the operator's journal: the known state of the ledger and the banks at one time. */
struct operator_page {
    uint64_t time_ms;
    struct oracle_ledger ledger;
    struct sim_bank banks[SIM_BANKS_MAX];
};

struct sim_operator {
    struct sim_cluster *cluster;
    struct sim_host *host;
    struct oracle_ledger ledger;
    struct oracle_increments increments;
    struct operator_page *journal; /* on the heap of the operator's machine */
    size_t journal_count, journal_capacity;
    uint64_t counts[SIM_TASK_COUNT];
    bool stopping;
    uint32_t fiber_count; /* the running fibers, not counting the ledger's */
    bool has_read_ledger; /* the final read of the ledger is done */
    const char *task;     /* the current task of upkeep.c, worded to follow "could not"; or NULL */
    bool recovers;
    /* The partitions that the operator is recovering, one after another. */
    uint32_t lost_count;
    /* The operator waits for the partitions to settle before it stages a disaster. */
    bool holds_layout;
    /* A bit for each node to which it has moved a voter although that zone had one already. */
    uint64_t crowding_nodes;
    uint32_t detaching;        /* the data node that is being detached, or 0 */
    struct careless *careless; /* NULL unless the plan has careless operators */
    /* The state of operator_act. */
    struct sim_event event;
    void (*act)(void *arg);
    void *act_arg;
    const struct wire_writer *copied; /* the backup that is being restored beside the cluster */
};

/* All of these run on the operator's machine, and may suspend. */

/* operator_nap - sleep for up to @ns_max. */
void operator_nap(uint64_t ns_max);
/* operator_rest - a long nap, which does not delay the end of a dense run. */
void operator_rest(const struct sim_operator *admin, uint64_t ns_max);
/* operator_act - call @act outside every machine, where it may crash and start nodes. */
void operator_act(struct sim_operator *admin, void (*act)(void *arg), void *arg);
/* operator_connect - connect to @node, or to any node that should serve if @node is 0. Returns NULL
 * on failure. */
struct kv_client *operator_connect(struct sim_operator *admin, uint32_t node);
/* operator_send - queue a command whose words are separated by spaces. */
void operator_send(struct kv_client *client, const char *line);
/* operator_ask - send one command to any member. @out gets the reply's text, or "" if there is no
 * reply. */
#define OPERATOR_REPLY_BYTES 4096
void operator_ask(struct sim_operator *admin, char out[OPERATOR_REPLY_BYTES], const char *format,
                  ...) __attribute__((format(printf, 3, 4)));
/* operator_begins - whether a reply's text begins with @word. */
bool operator_begins(struct bytes text, const char *word);
/* operator_note - write a line to the trace. */
void operator_note(struct sim_operator *admin, const char *what);

/* The fibers; @arg is the operator. */
void operator_layout_main(void *arg);
void operator_upkeep_main(void *arg);
void operator_backup_main(void *arg);
void operator_ledger_main(void *arg);
void operator_large_main(void *arg);
void operator_careless_main(void *arg);
void operator_careless_check_main(void *arg);
void operator_careless_probe_main(void *arg);

/* Defined in backup.c. */
/* operator_back_up - save, restore and judge one backup. **Returns** whether it was saved. */
bool operator_back_up(struct sim_operator *admin);
/* operator_try_backup - restore @file, which it frees, audit its banks, and read its ledger. */
void operator_try_backup(struct sim_operator *admin, struct wire_writer *file,
                         const struct sim_bank before[SIM_BANKS_MAX],
                         uint64_t out_values[ORACLE_LEDGER_KEYS]);

/* operator_fetch_backup - save a backup from any node to @file. **Returns** whether it is whole. */
bool operator_fetch_backup(struct sim_operator *admin, struct wire_writer *file);
/* operator_restore - as skein snapshot restore, on the machine that calls it. */
struct backup_restore;
int operator_restore(const struct backup_restore *target, const struct wire_writer *file,
                     uint32_t *out_group_count, char why[512]);

/* Defined in mistakes.c. */
/* operator_restore_beside - restore a backup on a member's emptied disk, and start that node. */
bool operator_restore_beside(struct sim_operator *admin);
/* operator_set_clock - make @node's clock wrong by @error_ns, or with 0 right again. */
#define OPERATOR_CLOCK_ERROR_NS INT64_C(86400000000000)
void operator_set_clock(struct sim_node *node, int64_t error_ns);

/* Defined in undo.c. */
/* operator_journal_add - record the current state, for a later comparison with a backup of this
 * moment. */
void operator_journal_add(struct sim_operator *admin);
/* operator_undo - restore a random earlier moment, if the history has it. */
void operator_undo(struct sim_operator *admin);
/* operator_undo_after_faults - check that, once the faults have ended, the history soon reaches the
 * present. */
void operator_undo_after_faults(struct sim_operator *admin);
/* operator_hold - hold the history, and check after the faults that an early moment is still there.
 */
void operator_hold(struct sim_operator *admin);
/* operator_undo_from - restore the state of @time_ms from a folder of pieces. */
void operator_undo_from(struct sim_operator *admin, const char *pieces, uint64_t time_ms);
/* operator_export_history - run history_export against any node. */
struct history_export;
int operator_export_history(struct sim_operator *admin, struct history_export *export);

/* Defined in shipping.c. */
struct shipping *operator_shipping_open(struct sim_operator *admin);
/* operator_ship - run the shipper for a while, kill it, and judge the bucket. */
void operator_ship(struct shipping *shipping);
void operator_shipping_close(struct shipping *shipping);

/* Defined in ledger.c. */
/* operator_read_ledger - read all counters at once. Returns false if there is no answer. */
bool operator_read_ledger(const struct sim_operator *admin, struct kv_client *client,
                          uint64_t out_values[ORACLE_LEDGER_KEYS]);
/* operator_ledger_slot - the hash slot of counter @key. */
uint32_t operator_ledger_slot(uint32_t key);

/* Defined in upkeep.c. */
/* operator_root_is_steady - whether all Raft groups of the root have a leader and the same members,
 * which no change is about to alter. */
bool operator_root_is_steady(struct sim_cluster *cluster);
/* operator_empty - if the cluster can do without @node, call @act to empty its disk, and wait until
 * the node has rejoined. **Returns** whether that was so. */
bool operator_empty(struct sim_operator *admin, struct sim_node *node, void (*act)(void *node));

/* Defined in recover.c. Each returns whether it has found a suitable moment to stage its
 * disaster. */
bool operator_recover_root(struct sim_operator *admin);
bool operator_recover_partitions(struct sim_operator *admin);

#endif
