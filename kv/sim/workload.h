/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_WORKLOAD_H
#define SIM_WORKLOAD_H

#include "kv/caller.h"
#include "kv/sim/cluster.h"

/* Between the clients (workload.c) and what they ask (workload_draw.c). */

#define PIPELINE_MAX 8
#define WORKLOAD_ARGC_MAX 5
#define WORKLOAD_VALUE_BYTES_MAX 4096
/* Keys of an epoch are left alone (but for reads) when the next one begins, so that operations
 * whose outcome is unknown do not pile up on one key: the checker's cost grows with them. */
#define WORKLOAD_EPOCH_NS (6 * SECOND_NS)
#define WORKLOAD_EPOCH_UNKNOWN_MAX 12
/* What a write in a session has, in timeouts of a client. */
#define WORKLOAD_ONCE_TIMEOUTS 2
#define WORKLOAD_REGISTERS 3
#define WORKLOAD_COUNTERS 1
#define WORKLOAD_LISTS 1
#define WORKLOAD_KEYS (WORKLOAD_REGISTERS + WORKLOAD_COUNTERS + WORKLOAD_LISTS)

struct workload_op {
    enum skein_linear_kind kind;
    bool recorded;  /* in the history; else only noise (keys that expire) */
    bool wants_old; /* SET .. GET */
    size_t number;  /* in the history */
    uint64_t begun_ns;
    char key[32];
    char arg[WORKLOAD_VALUE_BYTES_MAX + 1];
    bool has_old; /* SET .. IFEQ: the client's seen */
    struct kv_arg argv[WORKLOAD_ARGC_MAX];
    uint32_t argc;
};

struct sim_client {
    struct sim_cluster *cluster;
    uint32_t number; /* from 1 */
    uint32_t node;   /* where it is, or was last */
    uint32_t group;  /* whose port it is, or was last, connected to */
    struct kv_client *connection;
    enum replica_level level; /* of the connection's reads */
    uint64_t stale_ns;
    bool last_reads;                           /* linearizable from now on */
    struct kv_caller *callers[SIM_GROUPS_MAX]; /* for what is executed once, by group */
    uint64_t value_sequence;
    uint64_t plain_until_ns; /* it sends no newer commands until then */
    /* The register that it read last, and what was in it; without a key: nothing. */
    char seen_key[32];
    char seen[WORKLOAD_VALUE_BYTES_MAX + 1];
    uint64_t done_count, mark_count;
    bool has_written; /* since the faults ended */
    struct workload_op ops[PIPELINE_MAX];
};

/* workload_draw - the next @count commands, for the client's group: each has keys of its own. */
void workload_draw(struct sim_client *client, uint32_t count);
/* workload_read - a GET of key @key of the client's group (below workload_key_count: all that were
 * ever used in a group). */
void workload_read(struct sim_client *client, uint32_t key);
uint32_t workload_key_count(const struct sim_cluster *cluster);
/* workload_disconnect - the client's next command goes to another node. */
void workload_disconnect(struct sim_client *client);

/* ---- workload_call.c ---- */
enum workload_outcome { WORKLOAD_DONE, WORKLOAD_REFUSED, WORKLOAD_UNKNOWN };

/* Errors that say nothing against a command, and may be gone at the next attempt. */
enum workload_error {
    WORKLOAD_OUTAGE = 1,     /* any command may get it during a fault */
    WORKLOAD_DETOUR = 2,     /* only generated commands ask for it: redirects, sessions, UNBLOCK */
    WORKLOAD_SIDE_EFFECT = 4 /* of an earlier error, a shortage, or another workload's users */
};

/* workload_error_kind - of the error @text; 0 for any other. */
unsigned workload_error_kind(struct bytes text);

struct workload_call {
    struct sim_client *client;
    uint32_t unanswered;
    struct kv_arg command;      /* the name of the latest */
    uint64_t sent_ns;           /* of the latest */
    bool broken;                /* nothing more can be sent, and deinit disconnects */
    struct kv_reply reply;      /* the latest */
    const char *expected_error; /* an error that begins like this is an answer; or NULL */
};

void workload_call_init(struct workload_call *call, struct sim_client *client);
void workload_call_deinit(struct workload_call *call);
/* workload_send - queue one command; NULL ends @words. */
void workload_send(struct workload_call *call, const char *const *words);
#define WORKLOAD_SEND(call, ...) workload_send(call, (const char *const[]){__VA_ARGS__, NULL})
/* workload_receive - wait for the replies to all queued commands, and judge the last. */
enum workload_outcome workload_receive(struct workload_call *call);
/* workload_call_once - one write in the client's session, repeated at other nodes if necessary. */
enum workload_outcome workload_call_once(struct workload_call *call, const char *const *words);
/* workload_expect_array - false, after reporting it, unless the reply has @count elements or more.
 */
bool workload_expect_array(struct workload_call *call, size_t count);
/* workload_lacks_room - whether @reply, or an element of it, is the OOM of a node without room. A
 * read fails so alone, also within EXEC, and then says nothing about its key. */
bool workload_lacks_room(const struct kv_reply *reply);

/* workload_ask - one command outside any turn; NULL ends @words. False if *@connection is NULL or
 * has failed, which closes it. @reply is replaced. */
bool workload_ask(struct kv_client **connection, struct kv_reply *reply, uint64_t patience_ns,
                  const char *const *words);
#define WORKLOAD_WORDS(...) ((const char *const[]){__VA_ARGS__, NULL})

/* workload_connect_at - to @node, or with 0 to any, for reads at @level. NULL if that fails. */
struct kv_client *workload_connect_at(const struct sim_cluster *cluster, uint32_t node,
                                      enum replica_level level, uint64_t stale_ms);
void workload_close(struct kv_client **connection);

/* workload_group_of - the Raft group that has @key for clients of the first port, by the newest
 * layout. */
uint32_t workload_group_of(const struct sim_cluster *cluster, const char *key);

/* Fibers with connections of their own, which run while the cluster (arg) has faults. */
void workload_consumers_main(void *arg);
void workload_expiry_main(void *arg);
void workload_insist_main(void *arg);
void workload_probe_main(void *arg);
void workload_workers_main(void *arg); /* this one also runs in a calm cluster */

/* ---- workload_bank.c ---- */
/* workload_bank_turn - one transfer or audit on the client's connection. */
void workload_bank_turn(struct sim_client *client);
/* workload_bank_audit - false if it was not answered. */
bool workload_bank_audit(struct sim_client *client);
/* workload_bank_check_backup - audit the node that @connection leads to, which was restored from a
 * backup. @before: the banks when the backup was asked for. False if it was not answered. */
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
/* workload_queue_audit - false if it was not answered. */
bool workload_queue_audit(struct sim_client *client);

#endif
