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
 * undo.c makes backups of earlier moments, for the fiber of backup.c, and shipping.c ships the
 * history there. careless.h has further operators, who make mistakes.
 *
 * members.c, keys.c and upgrade.c, one folder up, change members, rotate keys and upgrade.
 */

/* What was known at one time. */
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
    struct operator_page *journal; /* on its machine's heap */
    size_t journal_count, journal_capacity;
    uint64_t counts[SIM_TASK_COUNT];
    bool stopping;
    uint32_t fiber_count; /* that have not ended, without the ledger's */
    bool has_read_ledger; /* for the last time */
    const char *task;     /* of upkeep.c, as in "could not ..."; NULL: none */
    bool recovers;
    uint32_t lost_count;       /* partitions that it is recovering, one after another */
    bool holds_layout;         /* a disaster waits for the partitions to settle */
    uint32_t detaching;        /* the data node that is on its way out, or 0 */
    struct careless *careless; /* NULL unless the plan has such operators */
    /* operator_act */
    struct sim_event event;
    void (*act)(void *arg);
    void *act_arg;
};

/* All of these run on the operator's machine, and may suspend. */

/* operator_nap - sleep for up to @ns_max. */
void operator_nap(uint64_t ns_max);
/* operator_rest - a long nap, which does not delay the end of a dense run. */
void operator_rest(const struct sim_operator *admin, uint64_t ns_max);
/* operator_act - call @act outside every machine, where it may crash and start nodes. */
void operator_act(struct sim_operator *admin, void (*act)(void *arg), void *arg);
/* operator_connect - to @node, or with 0 to any node that should serve. NULL if that fails. */
struct kv_client *operator_connect(struct sim_operator *admin, uint32_t node);
/* operator_send - queue a command whose words are separated by spaces. */
void operator_send(struct kv_client *client, const char *line);
/* operator_ask - one command, at any member. @out: the reply's text, or "" if there is none. */
#define OPERATOR_REPLY_BYTES 4096
void operator_ask(struct sim_operator *admin, char out[OPERATOR_REPLY_BYTES], const char *format,
                  ...) __attribute__((format(printf, 3, 4)));
/* operator_begins - whether a reply's text begins with @word. */
bool operator_begins(struct bytes text, const char *word);
/* operator_note - a line in the trace. */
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

/* backup.c */
/* operator_back_up - save, restore and judge one backup. **Returns** whether it was saved. */
bool operator_back_up(struct sim_operator *admin);
/* operator_try_backup - restore @file, which it frees, audit its banks, and read its ledger. */
void operator_try_backup(struct sim_operator *admin, struct wire_writer *file,
                         const struct sim_bank before[SIM_BANKS_MAX],
                         uint64_t out_values[ORACLE_LEDGER_KEYS]);

/* undo.c */
/* operator_journal_add - note the present, to compare a backup of it later. */
void operator_journal_add(struct sim_operator *admin);
/* operator_undo - restore a random earlier moment, if the history has it. */
void operator_undo(struct sim_operator *admin);
/* operator_undo_after_faults - now the history must soon reach the present. */
void operator_undo_after_faults(struct sim_operator *admin);
/* operator_undo_from - restore that time from a folder of pieces. */
void operator_undo_from(struct sim_operator *admin, const char *pieces, uint64_t time_ms);
/* operator_export_history - history_export, at any node. */
struct history_export;
int operator_export_history(struct sim_operator *admin, struct history_export *export);

/* shipping.c */
struct shipping *operator_shipping_open(struct sim_operator *admin);
/* operator_ship - run the shipper for a while, kill it, and judge the bucket. */
void operator_ship(struct shipping *shipping);
void operator_shipping_close(struct shipping *shipping);

/* ledger.c */
/* operator_read_ledger - all counters at once. False if there is no answer. */
bool operator_read_ledger(const struct sim_operator *admin, struct kv_client *client,
                          uint64_t out_values[ORACLE_LEDGER_KEYS]);
/* operator_ledger_slot - the hash slot of counter @key. */
uint32_t operator_ledger_slot(uint32_t key);

/* upkeep.c */
/* operator_root_is_steady - whether all Raft groups of the root have a leader and the same members,
 * which no change is about to alter. */
bool operator_root_is_steady(struct sim_cluster *cluster);

/* recover.c; each returns whether it has found the moment for its disaster */
bool operator_recover_root(struct sim_operator *admin);
bool operator_recover_partitions(struct sim_operator *admin);

#endif
