/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_RULES_RECORD_H
#define SIM_RULES_RECORD_H

#include <inttypes.h>

#include "base/audit_act.h"
#include "cluster/partition/map/map.h"
#include "replica/audit.h"
#include "replica/white_box.h"
#include "kv/sim/cluster.h"

/* What the judges of rules.h remember, and their entry points. */

/* One Raft log. A recovery or a restore begins another. */
struct rules_log {
    uint64_t key;
    uint32_t partition; /* the partition's number, or that of a Raft group of the root */
    uint64_t cluster;   /* as in struct audit_replica */
    bool is_successor;  /* it has replaced another log of its partition */
    /* As of the last entry that any replica has applied. */
    uint64_t index;
    uint32_t generation;
    struct raft_config config;
    struct replica_edition edition;
    bool has_map;
};

/* A fact is a number that is stored under a key of up to three numbers, and is 0 until it is set.
 * Each comment below lists the key's parts and, after a colon, the fact's meaning. */
enum rules_fact {
    FACT_ENTRY,      /* log, index: a hash of the entry */
    FACT_EFFECT,     /* log, index: a hash of the counters after that entry */
    FACT_APPLIED_NS, /* log, index: when that entry was first applied */
    FACT_STATE,      /* log, index: a hash of the whole state */
    FACT_LOADED,  /* log, Raft id, process: the index of the state that the replica loaded last */
    FACT_RUN_END, /* log, node, run of history files: the last index */

    FACT_QUEUED_NS, /* request: when it was queued */
    /* log, node: the start time of the last read barrier that the node has passed */
    FACT_BARRIER_NS,

    FACT_STAMP,          /* request: a hash of the stamp with which it has arrived */
    FACT_SERIAL,         /* log, term, origin: the highest serial that was proposed */
    FACT_CARRIED_SERIAL, /* partition, origin: the highest serial proposed in any term */
    FACT_FORWARD_COUNT,  /* request, its start time, second: how often it was forwarded */
    /* log, origin, attempt number: the log's next index to apply when that attempt at a write was
     * first seen */
    FACT_SENT_BEFORE,
    /* log, term, index: whether the leader can predict that entry's effect before applying it */
    FACT_FORESIGHT,

    FACT_RECORD_NUMBER, /* log, record number: the transaction that was given that number */
    FACT_FIRST_STEP,    /* log, number: the record was made by a transaction's first LOCK */
    FACT_PREPARED,      /* transaction, partition, record number: it was prepared */
    FACT_FROZEN,        /* transaction, partition: the index of the first FREEZE */
    FACT_COMMITTED,     /* transaction, partition or RULES_ANYWHERE: it was committed */
    FACT_RELEASED,      /* transaction, partition: its coordinator has released it */
    FACT_DECIDED,       /* transaction: its coordinator has sent COMMIT */
    FACT_DOOMED,        /* transaction: one participant can never commit it */

    /* log, node: the index of the last configuration change just before which the node was a
     * member */
    FACT_MEMBER_UNTIL,

    FACT_PARENT, /* child partition: its parent's number plus 1 */
    /* child partition, enum aspect of splits.c: a hash of what the child must inherit, taken when
     * the parent applies the split's fence */
    FACT_OWED,
    /* child partition, aspect: the same hash, taken of the state that the child really has */
    FACT_GOT,
    /* first child, a checksum of sessions: the parent's sessions have had that checksum at some
     * time since the fence */
    FACT_FENCED_SESSIONS
};
#define RULES_ANYWHERE UINT64_MAX

struct rules {
    struct sim_cluster *cluster;
    struct rules_slot *slots;
    size_t used_count, slot_count;
    struct rules_log *logs;
    size_t log_count, log_capacity;
    /* The latest map that the root has applied, or NULL. */
    struct partition_map *map;
    int64_t clock_ahead_ms[REPLICA_NODES_MAX]; /* the most that each node's clock has been ahead */
    int64_t log_ahead_ms;                      /* the most that any log time has been ahead */
};

/* An audited action of a node, and what is known of its replica. */
struct rules_act {
    struct rules *rules;
    const struct replica *replica;
    struct rules_log *log; /* NULL without a replica, or if the replica belongs to a tool */
    const void *subject;
    uint64_t number;
    uint32_t node;
    uint64_t now_ns;
    uint64_t boot; /* tells the node's processes apart */
};

/* ---- record.c ---- */

uint64_t rules_hash(uint64_t hash, uint64_t word);
uint64_t rules_hash_bytes(uint64_t hash, struct bytes data);
/* rules_log_key - the hash that identifies @replica's log. It also works for a log that has no
 * struct rules_log. */
uint64_t rules_log_key(const struct replica *replica);
/* rules_log_of - the newest log of @partition, or NULL. */
const struct rules_log *rules_log_of(const struct rules *rules, uint32_t partition);
/* rules_was_recovered - whether a log of @partition, or of a partition that it was split from, has
 * had a successor. A recovery applies entries that no judge sees, so some rules are not checked for
 * such a log. */
bool rules_was_recovered(const struct rules_act *act, uint32_t partition);

struct rules_key {
    enum rules_fact fact;
    uint64_t a, b, c;
};
#define KEY(...) ((struct rules_key){__VA_ARGS__})

uint64_t rules_get(const struct rules_act *act, struct rules_key key);
void rules_set(const struct rules_act *act, struct rules_key key, uint64_t value);
void rules_raise(const struct rules_act *act, struct rules_key key, uint64_t value);
/* rules_agree - set a fact if it is new. **Returns** false if it already has another value. */
bool rules_agree(const struct rules_act *act, struct rules_key key, uint64_t value);

/* rules_broken - end the run. The message names the node and the Raft group. */
void rules_broken(const struct rules_act *act, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* ---- the judges ---- */

typedef void rules_judge(const struct rules_act *act);

rules_judge copies_on_applied, copies_on_capture, copies_on_loaded, copies_on_record,
    copies_on_replay, copies_on_published, copies_on_feed;
rules_judge freshness_on_queued, freshness_on_answer, freshness_on_vouch, freshness_on_watermark,
    freshness_on_retire, freshness_on_subscribe;
rules_judge order_on_queued, order_on_forward, order_on_proposed, order_on_doubt, order_on_bypass,
    order_on_void;
rules_judge commit_on_locked, commit_on_froze, commit_on_commit, commit_on_abort, commit_on_forget,
    commit_on_decide, commit_on_released;
rules_judge clocks_on_time, clocks_on_proposed, clocks_on_suspect, clocks_on_depose;
rules_judge placement_on_reconfigure;
/* These two judges see only the first replica to apply an entry, and see act->log as it was before
 * that entry. */
rules_judge splits_on_applied, placement_on_applied;
/* This judge runs when a split commits. act->rules->map is still the previous map, in which the
 * split is pending. */
rules_judge splits_on_commit;

#endif
