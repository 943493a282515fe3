/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_WORKLOAD_H
#define SIM_WORKLOAD_H

#include "kv/caller.h"
#include "kv/sim/cluster.h"

/* The interface between the clients (workload.c) and the generator of their commands
 * (workload_draw.c). */

#define PIPELINE_MAX 8
#define WORKLOAD_ARGC_MAX 5
#define WORKLOAD_VALUE_BYTES_MAX 4096
/* A run is divided into epochs, each of which writes to fresh keys and only reads the older keys.
 * An epoch ends after this time or this many unknown outcomes. That keeps operations with unknown
 * outcomes from piling up on one key, because the checker's cost grows with their number. */
#define WORKLOAD_EPOCH_NS (6 * SECOND_NS)
#define WORKLOAD_EPOCH_UNKNOWN_MAX 12
/* The time that a write in a session gets, as a multiple of a client's timeout. */
#define WORKLOAD_ONCE_TIMEOUTS 2
#define WORKLOAD_REGISTERS 3
#define WORKLOAD_COUNTERS 1
#define WORKLOAD_LISTS 1
#define WORKLOAD_KEYS (WORKLOAD_REGISTERS + WORKLOAD_COUNTERS + WORKLOAD_LISTS)

struct workload_op {
    enum skein_linear_kind kind;
    /* The operation is recorded in the history. Otherwise it is unchecked background load on keys
     * that expire. */
    bool recorded;
    bool wants_old; /* SET .. GET */
    size_t number;  /* the operation's number in the history */
    uint64_t begun_ns;
    char key[32];
    char arg[WORKLOAD_VALUE_BYTES_MAX + 1];
    bool has_old; /* SET .. IFEQ with the value that the client has seen */
    struct kv_arg argv[WORKLOAD_ARGC_MAX];
    uint32_t argc;
};

struct sim_client {
    struct sim_cluster *cluster;
    uint32_t number; /* the client's number, counted from 1 */
    uint32_t node;   /* the node that it is, or was last, connected to */
    uint32_t group;  /* the Raft group whose port it is, or was last, connected to */
    struct kv_client *connection;
    enum replica_level level; /* the read level of the connection */
    uint64_t stale_ns;
    /* The final reads have begun, which are linearizable. */
    bool last_reads;
    struct kv_caller *callers[SIM_GROUPS_MAX]; /* for writes in sessions, by group */
    uint64_t value_sequence;
    uint64_t plain_until_ns; /* the client sends no commands of a newer edition until then */
    /* The register that the client read last, and its value. An empty key means that there is
     * none. */
    char seen_key[32];
    char seen[WORKLOAD_VALUE_BYTES_MAX + 1];
    uint64_t done_count, baseline_count;
    bool has_written; /* it has written since the faults ended */
    struct workload_op ops[PIPELINE_MAX];
};

/* workload_draw - draw the next @count commands for the client's Raft group. Each group has its own
 * keys. */
void workload_draw(struct sim_client *client, uint32_t count);
/* workload_read - prepare a GET of key number @key in the client's group. @key is below
 * workload_key_count, the number of keys that were ever used in a group. */
void workload_read(struct sim_client *client, uint32_t key);
uint32_t workload_key_count(const struct sim_cluster *cluster);
/* workload_disconnect - the client's next command goes to another node. */
void workload_disconnect(struct sim_client *client);

/* ---- workload_call.c ---- */
enum workload_outcome { WORKLOAD_DONE, WORKLOAD_REFUSED, WORKLOAD_UNKNOWN };

/* Kinds of errors that are not the command's fault, and may be gone at the next attempt. */
enum workload_error {
    WORKLOAD_OUTAGE = 1, /* any command may get it during a fault */
    /* Only the randomly generated commands can cause such an error, by redirects, sessions or
     * UNBLOCK. */
    WORKLOAD_DETOUR = 2,
    WORKLOAD_SIDE_EFFECT = 4 /* from an earlier error, a shortage or another workload's users */
};

/* workload_error_kind - the enum workload_error of the error @text, or 0 for any other error. */
unsigned workload_error_kind(struct bytes text);

struct workload_call {
    struct sim_client *client;
    uint32_t unanswered;
    struct kv_arg command;      /* the name of the latest command */
    uint64_t sent_ns;           /* when the latest command was sent */
    bool broken;                /* nothing more can be sent, and deinit disconnects */
    struct kv_reply reply;      /* the latest reply */
    const char *expected_error; /* an error with this prefix counts as an answer; may be NULL */
};

void workload_call_init(struct workload_call *call, struct sim_client *client);
void workload_call_deinit(struct workload_call *call);
/* workload_send - queue one command; NULL ends @words. */
void workload_send(struct workload_call *call, const char *const *words);
#define WORKLOAD_SEND(call, ...) workload_send(call, (const char *const[]){__VA_ARGS__, NULL})
/* workload_receive - wait for the replies to all queued commands, and judge the last. */
enum workload_outcome workload_receive(struct workload_call *call);
/* workload_call_once - send one write in the client's session, repeated at other nodes if
 * necessary. */
enum workload_outcome workload_call_once(struct workload_call *call, const char *const *words);
/* workload_expect_array - whether the reply has at least @count elements. If not, that is
 * reported. */
bool workload_expect_array(struct workload_call *call, size_t count);
/* workload_lacks_room - whether @reply, or an element of it, is the OOM error of a node that lacks
 * memory. A single read can fail in that way, even within EXEC, and then says nothing about its
 * key. */
bool workload_lacks_room(const struct kv_reply *reply);

/* workload_ask - send the command @words, which ends with NULL, outside any turn, and replace
 * @reply. Returns false if *@connection is NULL or fails. A connection that fails is closed. */
bool workload_ask(struct kv_client **connection, struct kv_reply *reply, uint64_t patience_ns,
                  const char *const *words);
#define WORKLOAD_WORDS(...) ((const char *const[]){__VA_ARGS__, NULL})

/* workload_connect_at - connect to @node, or to any node if that is 0, for reads at @level. Returns
 * NULL on failure. */
struct kv_client *workload_connect_at(const struct sim_cluster *cluster, uint32_t node,
                                      enum replica_level level, uint64_t stale_ms);
void workload_close(struct kv_client **connection);

/* workload_group_of - the Raft group that serves @key to clients of a node's first port, according
 * to the newest layout that any node has. */
uint32_t workload_group_of(const struct sim_cluster *cluster, const char *key);

/* Fibers with connections of their own, which run while the cluster (arg) has faults. */
void workload_access_main(void *arg);
void workload_consumers_main(void *arg);
void workload_expiry_main(void *arg);
void workload_insist_main(void *arg);
void workload_probe_main(void *arg);
void workload_workers_main(void *arg); /* this one also runs in a calm cluster */

/* ---- workload_bank.c ---- */
/* workload_bank_turn - one transfer or audit on the client's connection. */
void workload_bank_turn(struct sim_client *client);
/* workload_bank_audit - audit the client's banks. Returns false if there was no answer. */
bool workload_bank_audit(struct sim_client *client);
/* workload_bank_check_backup - audit the node that @connection leads to, which was restored from a
 * backup. @before has the banks as they were when the backup was requested. Returns false if there
 * was no answer. */
bool workload_bank_check_backup(struct sim_cluster *cluster, struct kv_client *connection,
                                const struct sim_bank before[SIM_BANKS_MAX]);

/* ---- workload_fields.c ---- */
/* workload_fields_turn - one write or audit of a hash with expiring fields. */
void workload_fields_turn(struct sim_client *client);

/* ---- workload_pubsub.c ---- */
/* workload_pubsub_turn - one message and a few events, in the first Raft group's keys. */
void workload_pubsub_turn(struct sim_client *client);
/* workload_pubsub_listen - the fiber of a subscriber in the cluster (arg), until the work ends. */
void workload_pubsub_listen(void *arg);

/* ---- workload_tracking.c ---- */
/* workload_tracking_turn - one tracked read, and a write of its key. */
void workload_tracking_turn(struct sim_client *client);

/* ---- workload_users.c ---- */
/* workload_users_turn - one change of a user, who then tries to reach foreign keys. */
void workload_users_turn(struct sim_client *client);

/* ---- workload_queue.c ---- */
/* workload_queue_turn - one push, blocking pop or audit on the client's connection. */
void workload_queue_turn(struct sim_client *client);
/* workload_queue_audit - audit the client's queues. Returns false if there was no answer. */
bool workload_queue_audit(struct sim_client *client);

#endif
