/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLUSTER_PARTITION_API_COMMANDS_H
#define CLUSTER_PARTITION_API_COMMANDS_H

#include "cluster/partition/node.h"
#include "replica/api/adapter.h"

/* The first byte of each command and query for a user's state machine. A replica that does not know
 * a kind, or whose edition lacks it, changes nothing and gives an empty reply. */
enum command_kind {
    COMMAND_USER,
    /*
     * Deletes keys that are outside a range. The format is u8 scheme | u8 endless | start | end,
     * with each bound as a u8 count and 63 bytes. For a table with a routing_key, the key at which
     * to resume follows. The reply is u8 is_done | the next such key.
     */
    COMMAND_DROP,
    /* A query. Its reply is u16 edition | u8 whether a migration is running. */
    COMMAND_EDITION,
    /* A query. Its reply is u8 whether no foreign entry can be seen in this generation. */
    COMMAND_HIDES,
    /* As a query it counts some stray entries, and as a command it removes them:
     * u16 first slot | u16 end slot | the key at which to begin
     * -> u32 count | list with the first stray's key | the key at which to go on, if any */
    COMMAND_STRAYS,
    /* u8 enum partition_load_step | u16 edition | (list with a key | list with a value)*
     * -> u8 enum partition_load_verdict. A list is a u32 count and its bytes. */
    COMMAND_LOAD,
    /* A query that applies a user's commands to a table, and undoes them:
     * u8 whether they must add no data | (list with a command)*
     * -> u8 enum undo_cause | for a typed machine's UNDO_WANTED, the refusing command's reply */
    COMMAND_TRY,
    /* A user's query, whose reply ends with adapter_put_place. */
    COMMAND_PLACED,
    /* A query for the first rows whose keys begin with a prefix. The reply's keys lack that.
     * u32 count | u32 the most bytes of a value | list with the prefix | where to begin after it
     * -> u8 COMMAND_ROWS | (list with a key | list with a value)* */
    COMMAND_ROWS,
    /* These two move messages (api_outbox.h). */
    COMMAND_DELIVER,
    COMMAND_SETTLE,
    /* A query for the messages that have failed (api_failed.h). */
    COMMAND_FAILED
};
#define DROP_BYTES (3 + 2 * sizeof(struct partition_bound))

/* ---- api.c ---- */

const struct skein_partitions_options *partition_api_options_of(const struct adapted *adapted);
/* partition_key_of - call the machine's `key_of`, which must exist. */
size_t partition_key_of(const struct adapted *adapted, struct bytes command, const void **out_key);
/* partition_is_timer - a timer may change anything, whatever `key_of` makes of its command. */
bool partition_is_timer(const struct adapted *adapted, struct bytes command);
/* partition_user_blocker - the lock that a user's @command or query waits for, or 0. */
uint64_t partition_user_blocker(const struct adapted *adapted, const struct txn_locks *locks,
                                struct bytes command, bool writes);
const struct adapter *partition_api_adapter(const struct skein_partitions *node);

/* partition_api_placed_request - partition_api_request, and the place that a read has seen or that
 * follows a write. The machine must have a feed_edition. */
int partition_api_placed_request(struct skein_partitions *node,
                                 const struct skein_partition_request *request,
                                 struct bytes *out_reply, struct feed_place *out_place,
                                 uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* partition_api_placed_read_all - skein_partitions_read_all, with the place of each reply.
 * **Returns** in addition -SKEIN_EFORMAT if a replica runs a version without a feed. */
int partition_api_placed_read_all(struct skein_partitions *node, struct bytes query,
                                  void (*visit)(void *arg, struct bytes reply,
                                                const struct feed_place *place),
                                  void *arg, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* ---- api_transaction.c ---- */

/* partition_scope_hash - the lock on all that a command with @key may change. */
uint64_t partition_scope_hash(const struct adapter *adapter, const void *key, size_t count);
/* partition_transaction_reply - the whole reply of the last skein_transaction_read, which must have
 * succeeded. It is borrowed until the body returns. */
struct bytes partition_transaction_reply(const struct skein_transaction *transaction);
/* partition_transaction_keep_refusal - in a body, have the reply of a typed command that refuses
 * its trial appended to @out, which must outlive the transaction. */
void partition_transaction_keep_refusal(struct skein_transaction *transaction,
                                        struct wire_writer *out);
/* partition_transaction_abandon - in a body, end the transaction with @status. Unlike the body's
 * result, that is not recorded in a session. */
void partition_transaction_abandon(struct skein_transaction *transaction, int status);

/* ---- api_prune.c ---- */

/* partition_fence_split - like fence_raise, for a split that gives the slots @given away. The
 * replica must satisfy pruning_is_offered. */
int partition_fence_split(struct replica *replica, uint32_t generation,
                          struct partition_slots given, uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* partition_apply_drop - apply a COMMAND_DROP of at least DROP_BYTES. @reply may be NULL. */
void partition_apply_drop(struct adapted *adapted, const struct replica_command *command,
                          struct wire_writer *reply);
/* partition_update_mask - the update_mask of an adapter with a routing_key. */
void partition_update_mask(struct adapted *adapted);
/* partition_shows_foreign - whether a query or a backup might see entries of other partitions.
 * @is_pruning: as the map says of the replica's generation. */
bool partition_shows_foreign(const struct adapted *adapted, bool is_pruning);

/* ---- api_entries.c ---- */

/* These run a COMMAND_STRAYS and a COMMAND_LOAD, without the first byte. @reply may be NULL. */
void partition_run_strays(struct adapted *adapted, struct bytes body, bool removes,
                          struct wire_writer *reply);
void partition_run_load(struct adapted *adapted, struct bytes body, bool writes,
                        struct wire_writer *reply);

/* ---- api_rows.c ---- */

/* partition_run_rows - answer a COMMAND_ROWS, without its first byte. */
void partition_run_rows(struct adapted *adapted, struct bytes body, struct wire_writer *reply);

/* ---- transport/route.c ---- */

/* partition_hides - ask a partition that is pruning whether it can be read as a whole. */
bool partition_hides(struct partition_shard *shard, uint32_t id, uint32_t generation,
                     uint64_t deadline_ns);

/* A command that depends on the slots of its partition, and is safe to repeat. */
struct partition_errand {
    enum replica_kind kind;
    /* Appends the command for `slots`, or nothing if that partition needs no call. */
    void (*put_command)(const struct partition_errand *errand, struct wire_writer *out);
    const void *arg;
    /* The results. */
    uint32_t id;
    struct partition_slots slots;
    bool is_skipped;
    struct bytes reply; /* **Ownership**: bytes_unref */
};
/* partition_route_slot - run @errand on the partition that owns @slot, through any change of the
 * map. **Returns** as partition_route. */
int partition_route_slot(struct partition_shard *shard, uint32_t slot,
                         struct partition_errand *errand, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* ---- api.c: the gate ---- */

/* A call that reaches the data. The caller sets `is_stale`, and the gate the other fields. */
struct partition_api_passage {
    bool is_stale;
    uint64_t mark, began_ns;
};
/* A gate may delay or refuse a call before it begins. If it marks a stale read, it gets that
 * passage again once the read has succeeded. It runs on the caller's shard. */
typedef int partition_api_gate(void *arg, struct partition_api_passage *passage,
                               uint64_t deadline_ns);
void partition_api_set_gate(struct skein_partitions *node, partition_api_gate *gate, void *arg);
/* partition_api_pass - ask the gate, if there is one. @passage is NULL unless the call may be a
 * stale read. **Returns** 0; the gate's error. */
int partition_api_pass(struct skein_partitions *node, struct partition_api_passage *passage,
                       uint64_t deadline_ns) SKEIN_MUST_CHECK;

#endif
