/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_PARTITION_H
#define SKEIN_PARTITION_H

#include "skein/error.h"
#include "skein/replica.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Partition your own state machine over many nodes and cores. Each partition is a Raft group with
 * its own instance of the machine, on a few of the nodes. Partitions split and move while they
 * serve, and any node takes any command. This is the level below skein/node.h, with which a
 * replicated service normally begins.
 *
 *     rc = skein_partitions_open(&node, &options, why);
 *     n = skein_partitions_write(node, "alice", 5, "add alice 5", 11, reply, 64, deadline_ns);
 *     n = skein_partitions_read(node, "alice", 5, "get alice", 9, reply, 64, deadline_ns);
 *     skein_partitions_close(node, deadline_ns);
 *
 * A command names one key, which selects its partition, and may touch only data that always shares
 * that key's partition. Commands are linearizable for each key, and
 * skein_partitions_transact makes any number of them atomic.
 *
 * The machine is that of skein/replica.h. Its `open` runs once for each replica, on that replica's
 * shard, so machine_config is shared between threads. A split gives both halves a copy of the whole
 * state, and `drop` then removes what each no longer owns. The new half executes the latest
 * commands again under indexes of its own log, so a command's effect must not depend on its
 * `index`.
 *
 * Open and stop a node on shard 0. Every other function runs in a fiber on any shard and may
 * suspend. See docs/library/partitions.md and examples/10_partitions.c.
 *
 * A lock covers all that a command may use: its key's hash slot with a routing_key, the key alone
 * with key ranges, and otherwise the key's {tag}.
 *
 * A timer never changes a locked entry, because it waits until its partition has no lock. So do a
 * command without a key and a step of a migration. If transactions keep overlapping, new ones are
 * held back meanwhile.
 *
 * If a transaction's fiber is cancelled, a commit continues for up to 400 ms, and ends with
 * -SKEIN_EUNKNOWN if no partition has confirmed it by then.
 */

#define SKEIN_PARTITION_NODES_MAX 256
#define SKEIN_PARTITION_COUNT_MAX 1024
#define SKEIN_PARTITION_REPLICAS_MAX 7
#define SKEIN_PARTITION_READ_REPLICAS_MAX 4
#define SKEIN_PARTITION_SLOT_COUNT 16384u
#define SKEIN_PARTITION_BOUND_BYTES 63
#define SKEIN_PARTITION_ZONE_BYTES 64

/* In the first two schemes, only the {tag} of a key counts if it has one, as in Redis Cluster. */
enum skein_partition_scheme {
    SKEIN_PARTITION_SLOTS, /* ranges of Redis Cluster's hash slots */
    SKEIN_PARTITION_RING,  /* consistent hashing: arcs of a ring of 2^64 positions */
    SKEIN_PARTITION_RANGES /* ranges of keys in byte order, split only where you say */
};

/* skein_partition_slot - get the hash slot of a key. Runs anywhere. */
uint32_t skein_partition_slot(const void *key, size_t count);

/* The keys that a partition owns. */
struct skein_partition_range;

/* skein_partition_contains - check whether @range includes a key. Runs anywhere. */
bool skein_partition_contains(const struct skein_partition_range *range, const void *key,
                              size_t count);

/* The cluster's placement rules. In all fields, 0 selects the default. */
struct skein_partition_policy {
    uint32_t replica_count;      /* voters of each partition; default all nodes, up to 7 */
    uint32_t read_replica_count; /* further copies that do not vote; default none */
    /* Rebalancing splits until there are at least this many partitions, or as many as equal shares
     * need. Partitions never merge. */
    uint32_t partition_count;
    uint32_t move_count_max;        /* partitions that move at once; default 2 for each node */
    uint64_t move_bytes_per_second; /* the copy rate of each; default unlimited */
    /* Replace a node's replicas once it has been silent for this long; default 5 minutes. */
    uint64_t down_ns;
    bool manual; /* do not rebalance when a node joins or returns */
    uint64_t reserved[4];
};

struct skein_partitions_options {
    /* `peers` lists the 1 to 15 nodes that keep the partition map, and is the same on every node.
     * group_count and ticket must not be set. */
    struct skein_replica_options replica;
    /* For a node that is not in `peers`: its own "address:port" or "name:port". */
    const char *address;
    /* Replicas of a partition are spread over zones. Up to 63 bytes without spaces; may be NULL. */
    const char *zone;
    /* The first leader records these two; later, use skein_partitions_set_policy. */
    enum skein_partition_scheme scheme;
    struct skein_partition_policy policy;
    /* drop - remove some of the data outside @keep. It is called like `apply`, so it must be
     * deterministic and brief. Return true when nothing outside @keep remains. Until then, timers,
     * migrations, and the commands and queries for which key_of finds no key are held back. */
    bool (*drop)(void *machine, const struct skein_partition_range *keep);
    /* admit - decide whether a node that the map does not list may join. It runs on any shard of a
     * node in `peers`. Without it, a plaintext cluster admits all and one with keys admits none. */
    bool (*admit)(void *arg, uint32_t node, const struct skein_public_key *key);
    void *admit_arg;

    /* Transactions need both of these. key_of - point @out_key at the key of a command or query,
     * and return its length. Leave *@out_key NULL for a command that concerns a whole partition. It
     * must be deterministic, take any bytes, and agree with the key by which the command is
     * routed. */
    size_t (*key_of)(const void *command, size_t count, const void **out_key);
    /* The machine's first edition that has transactions, which is 1 in a new program. A program
     * that adds them raises its edition, so that they begin only when all nodes know them. */
    uint16_t transaction_edition;
    uint64_t reserved[8];
};

#define SKEIN_PARTITIONS_OPTIONS_INIT SKEIN_ZEROED

struct skein_partitions;

/*
 * skein_partitions_open - start this node on all shards. It does not wait for other nodes.
 * @options: borrowed for the call, except the machine, machine_config and admit_arg.
 * **Returns** 0, or an error of skein_replica_open with a message in @out_why.
 */
int skein_partitions_open(struct skein_partitions **out_node,
                          const struct skein_partitions_options *options,
                          char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/*
 * skein_partitions_close - transfer leadership, close every replica and free @node, which may be
 * NULL. No other call on it may be in progress.
 */
void skein_partitions_close(struct skein_partitions *node, uint64_t deadline_ns);

/*
 * skein_partitions_failure - check whether a replica on this node has failed, such as by a disk
 * error. The process should then restart, unless the node was removed (-SKEIN_EREMOVED).
 * **Returns** 0, or the error with a message in @out_why.
 */
int skein_partitions_failure(struct skein_partitions *node,
                             char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* ---- commands ---- */

/*
 * skein_partitions_write, skein_partitions_read - run one command on the partition that owns @key.
 * **Returns** the same as skein_replica_write.
 */
ssize_t skein_partitions_write(struct skein_partitions *node, const void *key, size_t key_bytes,
                               const void *command, size_t count, void *reply, size_t capacity,
                               uint64_t deadline_ns) SKEIN_MUST_CHECK;
ssize_t skein_partitions_read(struct skein_partitions *node, const void *key, size_t key_bytes,
                              const void *command, size_t count, void *reply, size_t capacity,
                              uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* One command with all its options. */
struct skein_partition_request {
    const void *key, *command;
    size_t key_bytes, command_bytes;
    bool write;
    enum skein_read_level level; /* FOLLOWER and STALE prefer this node, then a read replica */
    uint64_t stale_ns;
    uint64_t session, sequence; /* make a write safe to retry, as in skein_session_write */
    uint64_t reserved[2];
};

/*
 * skein_partitions_request - the general form of skein_partitions_write and skein_partitions_read.
 * **Returns** the same as skein_replica_read_at or skein_session_write.
 */
ssize_t skein_partitions_request(struct skein_partitions *node,
                                 const struct skein_partition_request *request, void *reply,
                                 size_t capacity, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_partitions_read_all - run a query on every partition, in the order of their ranges, and
 * give each reply to @visit. Every key is covered exactly once, but not at one instant.
 * **Returns** 0, or an error of skein_replica_read.
 */
int skein_partitions_read_all(struct skein_partitions *node, const void *command, size_t count,
                              void (*visit)(void *arg, const void *reply, size_t reply_bytes),
                              void *arg, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_partitions_session_open, skein_partitions_session_close - like skein_session_open and
 * skein_session_close, in all partitions. A session follows its keys through splits and moves, and
 * using it in any partition keeps it open in all of them.
 */
int skein_partitions_session_open(struct skein_partitions *node, uint64_t ttl_ms,
                                  uint64_t *out_session, uint64_t deadline_ns) SKEIN_MUST_CHECK;
int skein_partitions_session_close(struct skein_partitions *node, uint64_t session,
                                   uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* ---- transactions ---- */

/* The size limit for the queries, their replies and the commands of one transaction. */
#define SKEIN_TRANSACTION_BYTES_MAX (8u << 20)

struct skein_transaction;

/* The body of a transaction. It is run again after a conflict, so it must have no other effects,
 * and an attempt that is then dropped may read values of different instants. Return any error of
 * the two functions below at once. A negative result drops the writes. */
typedef int skein_transaction_fn(struct skein_transaction *transaction, void *arg);

/*
 * skein_partitions_transact - run @body so that its reads and writes take effect at one instant,
 * on any keys. Transactions and single commands are strictly serializable, also during splits,
 * moves and crashes. Conflicts are retried until @deadline_ns.
 * A lock covers all that a command may use: the hash slot of its key in a table with a routing_key,
 * the key alone with key ranges, and otherwise the key's {tag}. A timer, and a command without a
 * key, wait until their partition has no lock.
 * **Returns** the result of @body; -SKEIN_EUNKNOWN: all its writes are applied, or none;
 * -SKEIN_EBUSY: other transactions held its keys until the deadline; -SKEIN_ETIMEDOUT: it was still
 * reading then; -SKEIN_EFORMAT: transaction_edition is not in force yet; -EOPNOTSUPP: that option
 * is not set; -SKEIN_EREFUSED: a command has undone itself; -SKEIN_ECORRUPT: a node still runs
 * release 0.10.0, and the writes are applied only in part; an error of the two functions below or
 * of skein_node_request. Apart from -SKEIN_EUNKNOWN and -SKEIN_ECORRUPT, an error means that
 * nothing was applied.
 */
int skein_partitions_transact(struct skein_partitions *node, skein_transaction_fn *body, void *arg,
                              uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_partitions_transact_once - the same in a session, so that it is safe to repeat. A repeat
 * applies nothing, and returns the first result. @body must always begin with the same key.
 * **Returns** in addition the errors of skein_session_write.
 */
int skein_partitions_transact_once(struct skein_partitions *node, uint64_t session,
                                   uint64_t sequence, skein_transaction_fn *body, void *arg,
                                   uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_transaction_read - run a query on the partition of its key. It does not see the
 * transaction's own writes. Use it only within the body.
 * **Returns** the reply's full length, of which @capacity bytes are stored; -SKEIN_EAGAIN: the body
 * will be run again; -SKEIN_EINVALID: the query has no key; -SKEIN_ETOOBIG: the transaction exceeds
 * SKEIN_TRANSACTION_BYTES_MAX; an error of skein_partitions_transact.
 */
ssize_t skein_transaction_read(struct skein_transaction *transaction, const void *query,
                               size_t count, void *reply, size_t capacity) SKEIN_MUST_CHECK;

/*
 * skein_transaction_write - add a command that the commit applies, in the order of these calls
 * within each partition. Its reply is dropped. If the state is a table, the commands first have a
 * trial, and the transaction fails if one is rejected or calls skein_command_undo. After the trial
 * the transaction commits whole: if a command is undone in the commit, its partition makes the
 * changes of the trial instead. Any other state has no trial, so read and check preconditions
 * first.
 * **Returns** 0, or an error as skein_transaction_read. It does not suspend.
 */
int skein_transaction_write(struct skein_transaction *transaction, const void *command,
                            size_t count) SKEIN_MUST_CHECK;

/* ---- the map ---- */

struct skein_partition_info {
    uint32_t id;
    double share; /* of all keys, from 0 to 1; with key ranges, all shares are equal */
    /* The first key, or with a hashed scheme the first position as 8 big-endian bytes. */
    uint8_t start[SKEIN_PARTITION_BOUND_BYTES];
    size_t start_bytes;
    /* The voters, with the preferred leader first, and then the read replicas. */
    uint32_t nodes[SKEIN_REPLICA_NODES_MAX];
    uint32_t voter_count, node_count;
    bool splitting, moving, dropping;
    uint64_t reserved[2];
};

struct skein_partitions_status {
    uint64_t epoch; /* rises with every change of the map */
    uint32_t node_count, partition_count;
    bool settled;        /* nothing is being split, moved or dropped, and no rebalancing is due */
    uint64_t sent_bytes; /* to other nodes, by the calling shard, apart from the map's own Raft */
    uint64_t reserved[4];
};

/*
 * skein_partitions_list - read the current map, and describe up to @capacity partitions in the
 * order of their ranges. **Returns** 0; -SKEIN_ENOLEADER if the map cannot be read in time.
 */
int skein_partitions_list(struct skein_partitions *node, struct skein_partitions_status *out_status,
                          struct skein_partition_info *out_partitions, size_t capacity,
                          uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * The following functions record a change in the map and return. The cluster then carries it out,
 * which skein_partitions_list shows. Each returns 0; -SKEIN_EREFUSED with the reason in @out_why;
 * -SKEIN_ENOLEADER if the map could not be updated in time, though the change may be recorded.
 * In a service that is not partitioned yet, set_policy and rebalance partition it, which cannot be
 * undone, and the others return -SKEIN_ENOTFOUND.
 */

/*
 * skein_partitions_split - split partition @id at @key, which then begins the new partition. With a
 * hashed scheme, a NULL @key selects the middle. The split may be cancelled after this call has
 * returned 0, if a node involved is down or crashes, so check the result with
 * skein_partitions_list.
 */
int skein_partitions_split(struct skein_partitions *node, uint32_t id, const void *key,
                           size_t key_bytes, uint64_t deadline_ns,
                           char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* skein_partitions_move - move the replica of partition @id from node @from to node @to. */
int skein_partitions_move(struct skein_partitions *node, uint32_t id, uint32_t from, uint32_t to,
                          uint64_t deadline_ns, char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* skein_partitions_rebalance - split and move until the nodes have about equal shares. */
int skein_partitions_rebalance(struct skein_partitions *node, uint64_t deadline_ns,
                               char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

enum skein_partition_use {
    SKEIN_PARTITION_USE,   /* place replicas on the node again */
    SKEIN_PARTITION_DRAIN, /* move all replicas off it */
    SKEIN_PARTITION_FORGET /* remove a drained or lost node that is not in `peers` from the map */
};

/*
 * skein_partitions_set_use - drain node @number, or undo that. It is refused if fewer nodes than
 * replica_count would remain.
 */
int skein_partitions_set_use(struct skein_partitions *node, uint32_t number,
                             enum skein_partition_use use, uint64_t deadline_ns,
                             char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* skein_partitions_set_policy - replace the placement rules, and rebalance unless they are manual.
 */
int skein_partitions_set_policy(struct skein_partitions *node,
                                const struct skein_partition_policy *policy, uint64_t deadline_ns,
                                char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/*
 * skein_partitions_recover - restart partition @id after it has permanently lost the majority of
 * its voters. It continues from its replica on node @from, or empty on this node if @from is 0, and
 * the other replicas are replaced. **Acknowledged writes that the replica lacks are lost.** The
 * call first waits 2 s for the partition, and is refused if the partition answers. It is also
 * refused if @from does not answer or has none of the data, or is 0 while another replica has some.
 * The replaced replicas are kept as `partitions/ID-EPOCH.quarantined`.
 */
int skein_partitions_recover(struct skein_partitions *node, uint32_t id, uint32_t from,
                             uint64_t deadline_ns,
                             char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
