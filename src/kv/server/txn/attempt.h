/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_TXN_ATTEMPT_H
#define KV_TXN_ATTEMPT_H

#include "kv/machine/share.h"
#include "kv/server/conn.h"
#include "kv/server/txn.h"
#include "replica/locks/locks.h"

/*
 * One attempt at a batch for several partitions (docs/design/0049-transactions.md).
 *
 *   attempt.c   what both paths share: the partitions' shares, the checks, and the commit
 *   divide.c    each partition executes its share of the commands
 *   gather.c    this node executes the commands, on the table of remote.c
 *
 * Functions that suspend return as those of replica/txn/coordinator.h.
 */

/* What one partition has of the attempt. Its batches are empty until they get a command. */
struct kv_share {
    const struct kv_part *part;
    struct txn_part *txn;
    struct wire_writer query;  /* of the next round */
    struct wire_writer writes; /* what the commit applies */
    struct wire_writer events; /* they follow the keys that they are about (remote.c) */
    struct wire_writer guard;  /* of its watched keys */
    /* The commands that repeat the stamps of what was read, and what these were. */
    struct wire_writer checks, stamps;
    uint64_t mark, term; /* of its first answer */
    bool has_mark, is_marked;
    struct bytes replies; /* of the last round; a view that is consumed */
};

struct kv_attempt {
    struct kv_conn *conn;
    struct txn *txn;
    const struct replica_call *call;
    struct kv_limits limits;
    struct kv_layout *layout;
    struct kv_share **shares; /* beside layout->parts; NULL where nothing is touched */
    struct kv_share **used;
    uint32_t used_count;
    uint32_t read_count; /* calls to partitions */
    bool writes;
    bool is_unconfirmed; /* a leader has answered a read without asking a majority */
    uint8_t guard_mode;  /* of the batch's first command; 0: it is no guard */
    bool is_guard_broken;
    struct kv_arg origin;     /* KV_INTERNAL_ORIGIN; may be empty */
    struct wire_writer reply; /* without the guard's */

    /* These outlast the attempt. */
    uint64_t read_ns;           /* spent waiting for partitions */
    struct wire_writer stopped; /* scripts that were killed or too long, as `undone` in gather.c */
    bool extends;               /* a partition has no versions yet, which a commit changes */
    bool awaits_pruning;
};

/* kv_attempt_share - add the partition to the transaction, unless it is in it. */
struct kv_share *kv_attempt_share(struct kv_attempt *attempt, const struct kv_part *part);
struct kv_share *kv_attempt_share_of(struct kv_attempt *attempt, struct kv_arg key);
/* kv_attempt_begin - @batch, which is begun if it is empty. */
struct wire_writer *kv_attempt_begin(const struct kv_attempt *attempt, struct wire_writer *batch);
/* kv_attempt_add - add an internal command with one byte as its first argument, and then @argv. */
void kv_attempt_add(const struct kv_attempt *attempt, struct wire_writer *batch, uint8_t db,
                    uint8_t name, uint8_t op, const struct kv_arg *argv, uint32_t argc);
/* kv_attempt_writes - the share's batch for the commit. */
struct wire_writer *kv_attempt_writes(const struct kv_attempt *attempt, struct kv_share *share);
/* kv_attempt_want - the locks of a command whose keys are all the share's. */
void kv_attempt_want(struct kv_attempt *attempt, struct kv_share *share,
                     const struct kv_command *command, const struct kv_arg *argv, uint32_t argc);
/* kv_attempt_lock_whole - for a change of the whole partition. */
void kv_attempt_lock_whole(struct kv_attempt *attempt, struct kv_share *share);
/* kv_attempt_takes - whether the command is a guard or an origin, which the attempt then keeps. */
bool kv_attempt_takes(struct kv_attempt *attempt, const struct kv_arg *argv, uint32_t argc);

/* kv_attempt_read - send the queries, and set the replies. */
int kv_attempt_read(struct kv_attempt *attempt) SKEIN_MUST_CHECK;
/* kv_attempt_next_reply - take one; empty if there is none. */
struct bytes kv_attempt_next_reply(struct kv_share *share);
/* kv_attempt_take_shared - take a reply to KV_INTERNAL_SHARE, and keep its stamps for the check. */
int kv_attempt_take_shared(struct kv_attempt *attempt, struct kv_share *share,
                           struct wire_reader *out_rest) SKEIN_MUST_CHECK;
/* kv_attempt_finish - check that all that was read still holds, and commit any writes, whose
 * replies it then sets. If a watched key stops the batch, it returns 0 and commits nothing. */
int kv_attempt_finish(struct kv_attempt *attempt) SKEIN_MUST_CHECK;

static inline bool
kv_attempt_is_stopped(const struct kv_attempt *attempt)
{
    return attempt->is_guard_broken && attempt->guard_mode == KV_GUARD_STOP;
}

bool kv_attempt_is_divisible(const struct kv_attempt *attempt);
int kv_attempt_divide(struct kv_attempt *attempt) SKEIN_MUST_CHECK;
int kv_attempt_execute(struct kv_attempt *attempt) SKEIN_MUST_CHECK;

#endif
