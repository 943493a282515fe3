/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_TRANSACTIONS_H
#define SIM_TRANSACTIONS_H

#include "kv/machine/tap.h"
#include "kv/sim/transactions/serial.h"
#include "kv/sim/workload/workload.h"

/*
 * With plan.transactions, the clients also work on many keys at once, without a {tag}. These keys
 * lie in several partitions if there are any (docs/design/testing.md).
 *
 *   appends.c   appends and reads in every kind of transaction, checked by serial.c
 *   wide.c      MSET, MGET, DEL, FLUSHDB, FLUSHALL and SWAPDB, on keys that must change as one
 *   tokens.c    LMOVE, SMOVE and RENAME, which must neither lose nor duplicate what they move
 *   flicker.c   two keys that come and go, of which one always exists
 *   clock.c     a transaction's time, which must not go back
 *   deadlines.c keys with one deadline, which must expire together
 *   jobs.c      scripts that run in groups
 *   order.c     pipelines, whose pushes and partitions must keep their order
 *   crowd.c     short pipelines of several clients, which their node combines
 *   hot.c       transfers among a few accounts on slow disks, which must not fail; only with
 * plan.hot abandoned.c writes that follow an UNKNOWN on the same connection pipelines.c deep
 * pipelines of everything that may share a commit; in every plan
 *
 * workload_bank.c and workload_queue.c spread their keys too.
 */

/* wide.c uses the databases from this number on. */
#define TRANSACTIONS_DB_MIN 12
#define APPENDS_OPEN_COUNT 6

/* The lists that are being appended to. A full list is replaced, so that reads stay short. */
struct appends {
    struct serial_history *history;
    uint32_t key_count, audited_count;
    uint32_t keys[APPENDS_OPEN_COUNT], lengths[APPENDS_OPEN_COUNT];
};

struct jobs {
    int64_t answered_id; /* the highest id that a client has received */
};

struct order {
    /* The hook through which all nodes report applied commands, unless they use the hook of
     * kv/sim/commands/reference.c. */
    struct kv_machine_tap tap;
    struct sim_cluster *cluster;
    struct order_pipeline *pipeline; /* the pipeline in flight, or NULL */
};

struct wide {
    struct skein_linear_history *history;
    uint32_t generation;        /* the generation of the keys in database 0 */
    uint32_t unknown_counts[3]; /* writes with an unknown outcome, for each register */
    uint32_t value_count;
    bool flushes_all; /* FLUSHALL is allowed, because all other workloads have ended */
};

/* The state of one key space: the whole cluster's, or without an operator each Raft group's. */
struct sim_transactions {
    struct appends appends;
    struct jobs jobs;
    struct wide wide;
    struct order order; /* only in the first key space */
    bool has_tokens;
    /* Transactions must work by now, because every node has been seen with an edition that supports
     * them. Only the first key space holds this flag. */
    bool are_due;
    uint32_t flusher_count; /* clients that await or run the final FLUSHALL */
    uint64_t answered_count;
    /* Evictions of the keys of deadlines.c by any replica. Only the first key space counts them. */
    uint64_t eviction_count;
    bool is_hot; /* hot.c has slowed the disks; only in the first key space */
};

/* sim_transactions_open, sim_transactions_close - call these from the simulator itself, and not on
 * a simulated machine. */
void sim_transactions_open(struct sim_cluster *cluster);
void sim_transactions_close(struct sim_cluster *cluster);
/* sim_transactions_check - check the histories, once the run has ended. */
void sim_transactions_check(struct sim_cluster *cluster, FILE *report);
/* sim_transactions_are_over - whether no replica has a lock, a record or a parked request. With
 * @reports, a replica that has any is reported as a violation. */
bool sim_transactions_are_over(struct sim_cluster *cluster, bool reports);
uint64_t sim_transactions_answered_count(const struct sim_cluster *cluster);
/* sim_edition_is_held_back - whether no running replica has the edition of transactions yet. */
bool sim_edition_is_held_back(const struct sim_cluster *cluster);
/* sim_transactions_are_on - whether the plan has transactions. It also brings are_due up to
 * date. */
bool sim_transactions_are_on(const struct sim_cluster *cluster);

/* sim_hot_fit - complete an otherwise final @plan that has `hot`. */
void sim_hot_fit(struct sim_plan *plan);
/* sim_transactions_spawn - start the fibers below on the clients' machine. */
void sim_transactions_spawn(struct sim_cluster *cluster, struct skein_scope *scope);
/* sim_deadlines_on_applied - a replica has applied @batch, which may be an eviction. */
void sim_deadlines_on_applied(struct sim_cluster *cluster, struct bytes batch);
/* sim_order_on_applied - a replica has applied @command, which may hold steps of order.c. */
void sim_order_on_applied(struct sim_cluster *cluster, const struct replica_command *command);
/* sim_order_on_start - make a node call sim_order_on_applied, and give some seeds
 * --unordered-pipelines. */
void sim_order_on_start(struct sim_cluster *cluster, struct kv_node_options *options);
/* sim_delivery_attach - give the coordinator of @server the fault points of delivery.c. */
void sim_delivery_attach(struct kv_server *server);

/* The following functions take a client that is connected, unless they say otherwise. */

/* transactions_turn - run a few transactions without a pause. */
void transactions_turn(struct sim_client *client);
/* transactions_audit - read every key of the client's key space. Returns false if that must be
 * repeated. */
bool transactions_audit(struct sim_client *client);

/* transactions_await_flush - in some seeds, wait until all workloads have ended and no longer need
 * their keys. Call it without a connection, after the client's last read. If it returns true, the
 * caller must call transactions_flush, which runs a few turns with FLUSHALL. */
bool transactions_await_flush(struct sim_client *client);
void transactions_flush(struct sim_client *client);

/* ---- within this folder ---- */

struct sim_transactions *transactions_of(const struct sim_client *client);

static inline uint32_t
transactions_below(uint32_t limit)
{
    return (uint32_t)(skein_random() % limit);
}

/* transactions_connect - connect to @node, or to any node if that is 0. Returns NULL on failure. */
struct kv_client *transactions_connect(const struct sim_cluster *cluster, uint32_t node);
/* transactions_ask - send the command @words, which ends with NULL. **Returns** the reply's
 * integer, or -1 if there is none. */
int64_t transactions_ask(struct kv_client *client, const char *const *words);
#define TRANSACTIONS_ASK(client, ...) \
    transactions_ask(client, (const char *const[]){__VA_ARGS__, NULL})

/* Fibers that run while the cluster (arg) has faults. */
void flicker_main(void *arg);
void churn_main(void *arg);

/* transactions_pause_ns - the pause between a client's writes, which is normally @ns. It is longer
 * with plan.large, where the log must grow more slowly than the state can be copied to other
 * nodes. */
static inline uint64_t
transactions_pause_ns(const struct sim_cluster *cluster, uint64_t ns)
{
    return cluster->plan.large ? 40 * ns : ns;
}
void clock_main(void *arg);
void order_main(void *arg);
void crowd_main(void *arg);
void hot_main(void *arg);
void abandoned_main(void *arg);
void pipelines_main(void *arg);

void appends_turn(struct workload_call *call);
bool appends_audit(struct workload_call *call);
void deadlines_turn(struct workload_call *call);
void jobs_turn(struct workload_call *call);
void wide_turn(struct workload_call *call);
bool wide_audit(struct workload_call *call);
void tokens_turn(struct workload_call *call);
bool tokens_audit(struct workload_call *call);

#endif
