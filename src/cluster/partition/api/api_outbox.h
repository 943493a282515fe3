/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLUSTER_PARTITION_API_OUTBOX_H
#define CLUSTER_PARTITION_API_OUTBOX_H

#include "cluster/partition/map/map.h"
#include "replica/api/adapter.h"
#include "replica/cause.h"
#include "replica/outbox/rows.h"

/*
 * The two commands that move a service's messages (docs/design/outbox.md). Both are safe to repeat,
 * pass every shortage, wait for a backup's lock, and do nothing while a backup is being loaded.
 *
 *   u8 COMMAND_DELIVER | cause | u8 waits | u16 first slot | u16 end slot | (list with a message)*
 *     -> u64 index | u8 pressure | one u8 enum outbox_verdict for each message
 *   u8 COMMAND_SETTLE | cause | (u8 enum outbox_op | u16 number | list with a key | list)*
 *     -> one u8 for each operation, which is 1 if it had an effect
 *
 * The cause is u32 partition | u64 index: an entry of another partition that the command follows
 * from. Its index is 0 if there is none. A list is a u32 count and its bytes. A message of OWN is
 * sent without its data, because its row decides. With `waits`, the command waits for the lock on
 * its first message. An empty reply means that nothing was done.
 */

struct outbox_cause {
    uint32_t partition;
    uint64_t index;
};
#define OUTBOX_CAUSE_BYTES 12u

/* These numbers, and those of the operations, are stored. */
enum outbox_verdict {
    OUTBOX_TAKEN,  /* applied or kept as failed, now or earlier */
    OUTBOX_LOCKED, /* a transaction holds its key */
    OUTBOX_HELD    /* it waits for an edition, or behind an earlier message */
};

enum outbox_op {
    /* The key is of a row in TO_KEY or OUTSIDE, which is removed. The bytes are a handler's result,
     * if any, which then waits as a command with the same id. The number is its edition. */
    OUTBOX_OP_DONE,
    /* The key is of a row in OUTSIDE, which moves to FAILED. The bytes are the reason. If the
     * number is 1, the message keeps its place in the queue (outbox_message.holds). */
    OUTBOX_OP_FAIL,
    OUTBOX_OP_RETRY,   /* the key is of a row in FAILED */
    OUTBOX_OP_DROP,    /* the key is of a row in FAILED or OUTSIDE */
    OUTBOX_OP_DUE,     /* the key is of a row in LATER, which joins its queue if it is due */
    OUTBOX_OP_PRESSURE /* the number is the new outbox_pressure */
};

struct outbox_settlement {
    enum outbox_op op;
    struct bytes key, bytes;
    uint16_t number;
};

/* partition_outbox_begin_settle, partition_outbox_put_settlement - build a COMMAND_SETTLE. */
void partition_outbox_begin_settle(struct wire_writer *out, struct outbox_cause cause);
void partition_outbox_put_settlement(struct wire_writer *out, struct outbox_settlement settlement);
/* partition_outbox_begin_deliver, partition_outbox_put_message - build a COMMAND_DELIVER. The
 * messages for each slot are the first that wait in the sender's slots @own, in order. */
void partition_outbox_begin_deliver(struct wire_writer *out, struct outbox_cause cause, bool waits,
                                    struct partition_slots own);
void partition_outbox_put_message(struct wire_writer *out, const struct outbox_message *message);

/* partition_outbox_cause - the cause of @command, which may be any bytes, without a time. */
struct cause partition_outbox_cause(struct bytes command);

/* partition_outbox_apply - apply either command, with its first byte. @reply may be NULL. */
void partition_outbox_apply(struct adapted *adapted, const struct replica_command *command,
                            struct wire_writer *reply);
/* partition_outbox_blocker - the lock that either command waits for, or 0. */
uint64_t partition_outbox_blocker(struct adapted *adapted, const struct txn_locks *locks,
                                  struct bytes command);

#endif
