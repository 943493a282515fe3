/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_TXN_ATTEMPT_H
#define KV_TXN_ATTEMPT_H

#include "base/spare.h"
#include "kv/command/room.h"
#include "kv/group/placements.h"
#include "kv/machine/txn_commands.h"
#include "kv/machine/unit.h"
#include "kv/server/txn/request.h"
#include "replica/locks/locks.h"

/*
 * One attempt at a batch for several partitions (docs/design/partitions.md).
 *
 *   request.c   runs a client's batch alone, unless it writes a contended key
 *   group.c     runs such batches together
 *   forward.c   sends them to the one server where the groups form
 *   attempt.c   common to both paths: the partitions' sub-batches, the checks, and the commit
 *   divide.c    each partition executes its sub-batch of the commands
 *   mixed.c     the same for a pipeline that also reads, which it does in the final LOCK
 *   execute.c   this node executes the commands, on the table of remote.c
 *   watch.c     the guards of WATCH
 *   units.c     the markers that tell the clients' commands apart in the writes
 *   receipt.c   what the commit records for the senders of forwarded requests
 *   large.c     the time and the writes of such an attempt, if its collections are large
 *
 * Functions that suspend return as those of replica/txn/coordinator.h.
 */

/* Where the commands of a mixed pipeline run (mixed.c). It is zeroed for any other attempt. */
struct kv_mixed_plan {
    uint8_t *places;       /* of each command, by the number of commands after it */
    uint32_t left_count;   /* the commands after the one that is being divided */
    uint64_t *added_bytes; /* for each partition, what the writes may add to its reads' replies */
};

/* The reads of a mixed pipeline that one partition answers in the final LOCK. */
struct kv_lock_reads {
    struct wire_writer places; /* a byte for each command of the partition */
    size_t taken_count;        /* the commands whose replies have been merged */
    struct wire_writer batch;
    struct wire_writer checks; /* the queries for the next expiry among their keys */
    struct kv_arg *keys;       /* those that `checks` still lacks, which are all in `db` */
    uint32_t key_count;
    size_t key_capacity;
    uint8_t db;
    struct bytes answer;  /* a reference to the LOCK's answer */
    struct bytes replies; /* the unread part of it, as a view */
};

/* One partition's part of the attempt. Its batches are empty until they get a command. */
struct kv_sub_batch {
    const struct kv_part *part;
    struct txn_part *txn;
    struct wire_writer query;  /* the queries that the next round sends */
    struct wire_writer writes; /* what the commit applies */
    /* Keyspace events, each sent to its key's partition (remote_emit.c). */
    struct wire_writer events;
    struct wire_writer weighed; /* the writes that may need much memory, for KV_INTERNAL_WEIGH */
    /* If set, all writes are weighed, because the memory that one of them needs depends on the
     * others. */
    bool weighs_all;
    struct wire_writer guard;         /* a query for each watched key */
    struct kv_txn_request **watchers; /* the request of each of those queries */
    size_t watcher_capacity;
    /* The queries that validate the reads, and the key versions that they must find. */
    struct wire_writer checks, versions;
    uint64_t partition_version, term; /* from the partition's first answer */
    bool has_answered;
    bool changes_version; /* the writes include KV_INSTALL_NEW_VERSION */
    struct bytes replies; /* the unread replies of the last round, as a view */
    struct kv_unit unit;  /* the unit of the last command in `writes` */
    uint64_t origin;      /* and its origin */
    /* The commands of a divided attempt, and those of them that earlier requests have added. */
    uint32_t command_count, earlier_count;
    struct kv_lock_reads reads;
};

struct kv_units {
    bool are_marked; /* false while the edition in force has no markers */
    uint32_t count;  /* the units that have begun */
    struct kv_unit current;
};

/* What an attempt that executes its commands has done so far (large.c). */
struct kv_work {
    uint64_t begun_ns; /* when the first round had been answered; 0 before */
    uint64_t took_ns;  /* the time since begun_ns, as of the last check */
    uint32_t page_round_count;
    bool is_large;
    /* These fields cover all attempts. */
    uint32_t large_count;
    uint64_t usual_deadline_ns; /* the deadline before the first large attempt extended it */
};

struct kv_attempt {
    struct kv_conn *conn; /* the connection of the first request */
    struct txn *txn;
    struct kv_txn_request **requests;
    uint32_t request_count;
    bool is_group; /* other requests were allowed to join, even if none has */
    /* The placements that a group's requests have in common, or NULL if they may use any, and the
     * first request that has gone beyond them. */
    const struct kv_placements *placements;
    struct kv_txn_request *stray;
    struct kv_limits limits;
    struct kv_txn_request *request; /* the request whose commands are running */
    struct kv_layout *layout;
    struct kv_sub_batch **subs; /* parallel to layout->parts; NULL for untouched partitions */
    struct kv_sub_batch **used;
    uint32_t used_count;
    uint32_t read_count; /* the number of reads sent to partitions */
    bool writes;
    bool grows;              /* its writes may add data */
    uint64_t promised_bytes; /* reserved from the node's memory until the attempt ends */
    bool is_unconfirmed;     /* a leader has answered a read without asking a majority */
    bool has_guard;          /* one of its requests has a guard of WATCH */
    bool is_shared;          /* set by KV_INTERNAL_SHARED, as is message_part */
    /* The partition that sends messages, or NULL for any participant. */
    const struct kv_part *message_part;
    uint64_t origin; /* the client to which kv_attempt_writes attributes further writes, or 0 */
    struct wire_writer messages; /* recorded by kv_attempt_note_message */
    /* Some keys were read without their own locks while other locks were held, so they need
     * validation. */
    bool has_peeked;
    /* The attempt has treated a key as expired before its partition's log time reached the expiry.
     * It must then commit, to advance that log time. */
    bool advances_time;
    uint64_t valid_until_ms; /* the next expiry among the keys that it has read without locks */

    /* These fields are kept from one attempt to the next. */
    size_t unjudged_bytes; /* bytes that kv_attempt_spend has not yet checked */
    bool has_time_to_weigh;
    struct kv_work work;
    uint64_t read_ns; /* spent waiting for partitions */
    bool extends;     /* a partition has no key versions yet; a commit starts them */
    bool awaits_pruning;

    struct kv_units units; /* each run of the commands begins them anew */
    /* Set if another node has committed the request, so that only its replies are to be merged. */
    const struct kv_pieces *pieces;
    struct kv_mixed_plan mixed;
};

/* What a partition says about the time of an answer (kv/machine/txn_commands.h). */
struct kv_times {
    uint64_t log_ms, next_expiry_ms;
};

/* kv_attempt_run - make one attempt at the requests, and set their replies. The caller fills in the
 * fields up to `limits`, and also `writes`. */
int kv_attempt_run(struct kv_attempt *attempt) SKEIN_MUST_CHECK;
/* kv_attempt_deadline_ns - the earliest deadline of the attempt's requests. */
uint64_t kv_attempt_deadline_ns(const struct kv_attempt *attempt);
/* kv_attempt_transact - run @body as the transaction of the attempt's requests. Suspends. */
int kv_attempt_transact(struct kv_attempt *attempt,
                        int (*body)(struct txn *txn, void *attempt)) SKEIN_MUST_CHECK;
/* kv_attempt_note_conflict - find the key at which the attempt has failed, and note it as
 * contended. */
void kv_attempt_note_conflict(struct kv_attempt *attempt);
/* kv_attempt_use_key - note that the running request needs a key that it has not named. **Returns**
 * 0, or KV_TXN_RESTART if the request should join a group or leave its group. */
int kv_attempt_use_key(struct kv_attempt *attempt, struct kv_arg key) SKEIN_MUST_CHECK;

/* kv_attempt_note_placement - record that the running request uses @part. */
static inline void
kv_attempt_note_placement(struct kv_attempt *attempt, const struct kv_part *part)
{
    if (attempt->placements && !attempt->stray && !kv_placements_has(attempt->placements, part))
        attempt->stray = attempt->request;
}

/* kv_attempt_must_regroup - whether a commit would make requests depend on another's partition. */
static inline bool
kv_attempt_must_regroup(const struct kv_attempt *attempt)
{
    return attempt->stray && attempt->request_count > 1;
}

/* kv_attempt_return_served - call this when the running request takes long. Forwarded requests are
 * then sent back, because only the client's own node can wait for a long request. **Returns**
 * KV_TXN_RESTART if any request was forwarded by another node, and otherwise 0. */
int kv_attempt_return_served(struct kv_attempt *attempt) SKEIN_MUST_CHECK;

/* kv_attempt_note_message - record that the running command or script publishes a message through
 * @sub. If the batch combines independent commands (a bulk or mixed turn), the command's reply
 * counts as lost unless @sub's partition confirms the commit. */
void kv_attempt_note_message(struct kv_attempt *attempt, const struct kv_sub_batch *sub);
/* kv_attempt_note_reply - record that the running command has ended, and its reply begins at byte
 * @reply_at. */
void kv_attempt_note_reply(struct kv_attempt *attempt, size_t reply_at);

/* kv_attempt_pop_of - the request whose session marks the attempt's commit, or NULL. */
struct kv_txn_request *kv_attempt_pop_of(const struct kv_attempt *attempt);
/* kv_attempt_commit - txn_commit. If a request is a pop, it waits for the outcome for as long as
 * that request's client does. */
int kv_attempt_commit(struct kv_attempt *attempt) SKEIN_MUST_CHECK;
/* kv_txn_call_all - implements txn_coordinator.call_all. If the server is stopping, a commit with
 * an extended deadline is awaited only for the usual command timeout. */
void kv_txn_call_all(struct kv_server *server, struct txn_call *calls, uint32_t count,
                     uint64_t deadline_ns);
/* kv_attempt_should_join - whether a request that runs alone should restart in a transaction group,
 * because one of its keys has become contended. */
bool kv_attempt_should_join(const struct kv_attempt *attempt);

/* kv_attempt_spend - check that memory is available. Call it before allocating about @bytes, if a
 * client controls that size. **Returns** 0 or KV_TXN_NO_ROOM. */
static inline SKEIN_MUST_CHECK int
kv_attempt_spend(struct kv_attempt *attempt, size_t bytes)
{
    return spare_spend(&attempt->unjudged_bytes, bytes) ? 0 : KV_TXN_NO_ROOM;
}

/* kv_attempt_peeks - whether the attempt holds locks, so that its next fetch must not wait for
 * other locks (KV_FETCH_PEEK). */
static inline bool
kv_attempt_peeks(const struct kv_attempt *attempt)
{
    return attempt->txn->phase == TXN_PHASE_LOCKING;
}

/* kv_attempt_serves_others - whether the attempt has several requests, or one of another server. No
 * request may then decide for the whole transaction. */
static inline bool
kv_attempt_serves_others(const struct kv_attempt *attempt)
{
    return attempt->request_count > 1 || attempt->requests[0]->is_served;
}

/* kv_attempt_omits - whether the session of @request has refused it in the first round. The attempt
 * then runs without it, and its group gives it the session's answer. */
static inline bool
kv_attempt_omits(const struct kv_attempt *attempt, const struct kv_txn_request *request)
{
    struct txn_reply reply;
    return request->call->session &&
           txn_find_refusal(txn_view(&attempt->txn->refusals), request->call->session,
                            request->call->sequence, &reply);
}

/* kv_txn_lacks_room - whether a partition has refused a query for lack of memory. */
static inline bool
kv_txn_lacks_room(struct bytes reply)
{
    static const char error[] = "-" KV_REPLY_NO_ROOM "\r\n";
    return reply.count == sizeof(error) - 1 && memcmp(reply.data, error, reply.count) == 0;
}

/* kv_attempt_sub - add the partition to the transaction, if necessary, and return its sub-batch. */
struct kv_sub_batch *kv_attempt_sub(struct kv_attempt *attempt, const struct kv_part *part);
struct kv_sub_batch *kv_attempt_sub_of(struct kv_attempt *attempt, struct kv_arg key);
/* kv_attempt_begin - give @batch its header unless it has one, and return it. */
struct wire_writer *kv_attempt_begin(const struct kv_attempt *attempt, struct wire_writer *batch);
/* kv_attempt_add - add an internal command with one byte as its first argument, and then @argv. */
void kv_attempt_add(const struct kv_attempt *attempt, struct wire_writer *batch, uint8_t db,
                    uint8_t name, uint8_t op, const struct kv_arg *argv, uint32_t argc);
/* kv_attempt_add_fetch - add a query for kv_attempt_fetch, with KV_FETCH_PEEK if kv_attempt_peeks
 * says so. */
void kv_attempt_add_fetch(const struct kv_attempt *attempt, struct kv_sub_batch *sub, uint8_t db,
                          enum kv_fetch_op op, const struct kv_arg *argv, uint32_t argc);
/* kv_attempt_writes - the batch of writes that the commit applies in @sub's partition. The
 * commands that the caller adds to it will have attempt->origin. */
struct wire_writer *kv_attempt_writes(const struct kv_attempt *attempt, struct kv_sub_batch *sub);
/* kv_attempt_want - request the locks of a command whose keys are all in @sub's partition. */
void kv_attempt_want(struct kv_attempt *attempt, struct kv_sub_batch *sub,
                     const struct kv_command *command, const struct kv_arg *argv, uint32_t argc);
/* kv_attempt_lock_whole - request an exclusive lock on the whole partition, in order to change
 * it. */
void kv_attempt_lock_whole(struct kv_attempt *attempt, struct kv_sub_batch *sub);
/* kv_attempt_takes - consume the command if it only carries the client's watched keys (a guard) or
 * its id for tracking (an origin). Returns false for any other command. */
bool kv_attempt_takes(struct kv_attempt *attempt, const struct kv_arg *argv, uint32_t argc);

/* kv_attempt_read - send the queries, and set the replies. */
int kv_attempt_read(struct kv_attempt *attempt) SKEIN_MUST_CHECK;
/* kv_attempt_fetch - like kv_attempt_read, for the queries that kv_attempt_add_fetch has added. */
int kv_attempt_fetch(struct kv_attempt *attempt) SKEIN_MUST_CHECK;
/* kv_attempt_ask_at - make the sub-batch's further queries run at @time_ms. They must run under
 * locks. kv_attempt_take_at takes this command's reply, which precedes the replies to those
 * queries. */
void kv_attempt_ask_at(struct kv_attempt *attempt, struct kv_sub_batch *sub, uint64_t time_ms);
int kv_attempt_take_at(struct kv_attempt *attempt, struct kv_sub_batch *sub,
                       uint64_t time_ms) SKEIN_MUST_CHECK;
/* kv_times_add - read the times of an answer, and keep the latest log time and the next expiry. */
void kv_times_add(struct kv_times *times, struct wire_reader *in);
/* kv_attempt_next_reply - take the next reply of the last round; empty if there is none. */
struct bytes kv_attempt_next_reply(struct kv_sub_batch *sub);
/* kv_attempt_take_fetched - take a reply to KV_INTERNAL_FETCH, and keep its versions for the check.
 */
int kv_attempt_take_fetched(struct kv_attempt *attempt, struct kv_sub_batch *sub,
                            struct wire_reader *out_rest) SKEIN_MUST_CHECK;
/* kv_attempt_take_unchecked - like kv_attempt_take_fetched, for a read that needs no validation. */
int kv_attempt_take_unchecked(struct kv_attempt *attempt, struct kv_sub_batch *sub,
                              struct wire_reader *out_rest) SKEIN_MUST_CHECK;
/* kv_attempt_finish - check that all that was read still holds, and commit any writes, whose
 * replies it then sets. If kv_attempt_is_stopped, it returns 0 and commits nothing. */
int kv_attempt_finish(struct kv_attempt *attempt) SKEIN_MUST_CHECK;

/* ---- watch.c ---- */

/* kv_attempt_is_stopped - whether a watched key has stopped a request that runs alone. */
static inline bool
kv_attempt_is_stopped(const struct kv_attempt *attempt)
{
    const struct kv_txn_guard *guard = &attempt->requests[0]->guard;
    return guard->is_broken && guard->mode == KV_GUARD_STOP && !kv_attempt_serves_others(attempt);
}

/* kv_attempt_has_group_guards - whether guards decide which of the requests run. */
static inline bool
kv_attempt_has_group_guards(const struct kv_attempt *attempt)
{
    return attempt->has_guard && kv_attempt_serves_others(attempt);
}

/* kv_attempt_add_guard - want the locks of the current request's guard, and build its queries. */
void kv_attempt_add_guard(struct kv_attempt *attempt, const struct kv_arg *argv, uint32_t argc);
/* kv_attempt_take_verdicts - take the replies to sub->guard. */
int kv_attempt_take_verdicts(struct kv_sub_batch *sub) SKEIN_MUST_CHECK;
/* kv_attempt_add_guard_reply - prepend the guard's own reply for a request that has run alone. If
 * the guard has stopped the request, that is the only reply. */
void kv_attempt_add_guard_reply(struct kv_attempt *attempt);
/* With group guards, call these before and after the first round, and after the validation. */
void kv_attempt_ask_first_verdicts(struct kv_attempt *attempt);
int kv_attempt_take_first_verdicts(struct kv_attempt *attempt) SKEIN_MUST_CHECK;
int kv_attempt_compare_verdicts(const struct kv_attempt *attempt) SKEIN_MUST_CHECK;

/* ---- units.c ---- */

/* kv_attempt_reset_units - call this before the first command of the first request. */
void kv_attempt_reset_units(struct kv_attempt *attempt);
/* kv_attempt_is_next_unit - whether the command that @reader has just read ends the current unit.
 */
bool kv_attempt_is_next_unit(const struct kv_attempt *attempt,
                             const struct kv_batch_reader *reader);
/* kv_attempt_enter_unit - set the current unit to that of @command, which @reader has just read.
 * @kind holds unless the command is in a MULTI. */
void kv_attempt_enter_unit(struct kv_attempt *attempt, const struct kv_batch_reader *reader,
                           enum kv_unit_kind kind, const struct kv_command *command);
/* kv_attempt_writes_of - like kv_attempt_writes, for a command that belongs to @unit. */
struct wire_writer *kv_attempt_writes_of(const struct kv_attempt *attempt, struct kv_sub_batch *sub,
                                         const struct kv_unit *unit);

/* ---- forward.c ---- */

/* kv_attempt_ask_views - set asks_order if a request needs it. Call this before txn_prepare. */
void kv_attempt_ask_views(struct kv_attempt *attempt);
/* kv_attempt_check_views - call this after txn_prepare with asks_order. **Returns** KV_TXN_RESTART
 * if the client of a forwarded request may have given up and written again, and else 0. */
int kv_attempt_check_views(struct kv_attempt *attempt) SKEIN_MUST_CHECK;

/* ---- receipt.c ---- */

/* kv_attempt_note_pieces - call this after each request of a divided attempt has been added. */
void kv_attempt_note_pieces(struct kv_attempt *attempt);
/* kv_attempt_add_receipts - call this before txn_prepare. **Returns** 0 or KV_TXN_RESTART. */
int kv_attempt_add_receipts(struct kv_attempt *attempt) SKEIN_MUST_CHECK;
/* kv_attempt_take_pieces - give the sub-batches their replies from attempt->pieces. Returns false
 * if the other node has divided the request differently. */
bool kv_attempt_take_pieces(struct kv_attempt *attempt);

/* ---- large.c; an error ends the attempt ---- */

/* kv_attempt_begin_work - call this before each attempt. It fails if earlier attempts show that the
 * next would fail too. */
int kv_attempt_begin_work(struct kv_attempt *attempt) SKEIN_MUST_CHECK;
/* kv_attempt_check_work - call this often while commands run, with the bytes fetched so far. */
int kv_attempt_check_work(struct kv_attempt *attempt, uint64_t fetched_bytes) SKEIN_MUST_CHECK;
/* kv_attempt_check_forecast - refuse a command that would hold its locks too long. Its pace over
 * @sampled_ns predicts that it takes @expected_ns. */
int kv_attempt_check_forecast(const struct kv_attempt *attempt, uint64_t sampled_ns,
                              uint64_t expected_ns) SKEIN_MUST_CHECK;
/* kv_attempt_extend - give a large attempt more time, before a round that moves much data. */
void kv_attempt_extend(struct kv_attempt *attempt);
/* kv_attempt_limit_writes - fail if @sub's writes exceed the size limit for one partition. */
int kv_attempt_limit_writes(const struct kv_attempt *attempt,
                            const struct kv_sub_batch *sub) SKEIN_MUST_CHECK;
/* kv_attempt_piece_bytes - how many of @total_bytes of writes may be sent in one piece. */
size_t kv_attempt_piece_bytes(const struct kv_attempt *attempt, size_t total_bytes);
/* kv_attempt_store_writes - send ahead the writes that do not fit in the final LOCK. Suspends. */
int kv_attempt_store_writes(struct kv_attempt *attempt) SKEIN_MUST_CHECK;

/* ---- mixed.c ---- */

/* kv_attempt_plan_mixed - whether a request that is not divisible as it is can be divided by
 * running its reads in the final LOCK. If so, it fills in attempt->mixed, which the other functions
 * need, until kv_attempt_drop_mixed. */
bool kv_attempt_plan_mixed(struct kv_attempt *attempt);
void kv_attempt_drop_mixed(struct kv_attempt *attempt);
/* kv_attempt_place_mixed - add the current command, or its piece for @sub, to the LOCK's reads if
 * it belongs there. Its keys must outlast the attempt. Returns whether the commit is to run it. */
bool kv_attempt_place_mixed(struct kv_attempt *attempt, struct kv_sub_batch *sub,
                            const struct kv_context *context, const struct kv_command *command,
                            const struct kv_arg *argv, uint32_t argc);
/* Call these before and after the final LOCK, ahead of its other queries. */
int kv_attempt_ask_mixed(struct kv_attempt *attempt) SKEIN_MUST_CHECK;
int kv_attempt_take_mixed(struct kv_attempt *attempt) SKEIN_MUST_CHECK;
/* kv_attempt_next_mixed_reply - like kv_attempt_next_reply, from the LOCK or from the commit. */
struct bytes kv_attempt_next_mixed_reply(struct kv_sub_batch *sub);

/* ---- divide.c and execute.c ---- */

/* kv_attempt_divides_command - whether @command is for one partition, or can be divided among
 * several. */
bool kv_attempt_divides_command(const struct kv_attempt *attempt, const struct kv_command *command,
                                const struct kv_arg *argv, uint32_t argc);
bool kv_attempt_is_divisible(const struct kv_attempt *attempt);
int kv_attempt_divide(struct kv_attempt *attempt) SKEIN_MUST_CHECK;
int kv_attempt_execute(struct kv_attempt *attempt) SKEIN_MUST_CHECK;

#endif
