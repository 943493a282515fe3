/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An attempt reads, validates its reads, and commits its writes. It is serializable because:
 *
 * 1. Every read is either made under a lock that is held to the end, or records the versions of
 *    its keys and of their partition (kv/machine/txn_commands.h).
 * 2. A writer compares those versions under its final locks, before it commits.
 * 3. A reader compares them in a second round, which waits for exclusive locks. If none has
 *    changed, all values were current between the two rounds.
 * 4. A read that no majority has confirmed counts only if the validation finds the same Raft term.
 * 5. No key that it has seen expires between the times of its partitions' answers.
 *
 * Nothing is applied before txn_commit, so a crash in this file loses only the client's reply.
 */
#include "kv/server/txn/attempt.h"

#include "base/amount.h"
#include "base/mem.h"
#include "base/mutation.h"
#include "base/sometimes.h"
#include "cluster/partition/node.h"
#include "cluster/partition/transport/router.h"
#include "kv/command/command.h"
#include "kv/command/edition.h"
#include "kv/command/room.h"
#include "kv/machine/scripting.h"
#include "kv/machine/tap.h"
#include "kv/server/blocking/block_session.h"
#include "kv/server/turn/replies.h"
#include "kv/server/turn/submit.h"
#include "kv/server/timeouts.h"
#include "replica/replica.h"
#include "skein/shard.h"

#define STACK_ARG_COUNT 4u

/* ---- sub-batches ---- */

struct kv_sub_batch *
kv_attempt_sub(struct kv_attempt *attempt, const struct kv_part *part)
{
    skein_assert((size_t)(part - attempt->layout->parts) < attempt->layout->count);
    struct kv_sub_batch **sub = &attempt->subs[part - attempt->layout->parts];
    if (!*sub) {
        kv_attempt_note_placement(attempt, part);
        attempt->used[attempt->used_count++] = *sub = mem_zalloc(sizeof(**sub));
        (*sub)->part = part;
        (*sub)->txn = txn_part(attempt->txn, part->id, part->generation);
    }
    return *sub;
}

struct kv_sub_batch *
kv_attempt_sub_of(struct kv_attempt *attempt, struct kv_arg key)
{
    return kv_attempt_sub(attempt, kv_layout_owner(attempt->layout, kv_slot(key)));
}

struct wire_writer *
kv_attempt_begin(const struct kv_attempt *attempt, struct wire_writer *batch)
{
    if (batch->count == 0) {
        kv_batch_begin(batch, &attempt->limits);
        kv_batch_require(batch, KV_EDITION_TXN);
    }
    return batch;
}

void
kv_attempt_add(const struct kv_attempt *attempt, struct wire_writer *batch, uint8_t db,
               uint8_t name, uint8_t op, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_arg on_stack[2 + STACK_ARG_COUNT];
    struct kv_arg *own =
        argc <= STACK_ARG_COUNT ? on_stack : mem_alloc((2 + (size_t)argc) * sizeof(*own));
    own[0] = (struct kv_arg){&name, 1};
    own[1] = (struct kv_arg){&op, 1};
    if (argc > 0)
        memcpy(own + 2, argv, argc * sizeof(*own));
    kv_batch_add_in(kv_attempt_begin(attempt, batch), &(struct kv_context){db}, own, 2 + argc);
    if (own != on_stack)
        mem_free(own);
}

void
kv_attempt_add_fetch(const struct kv_attempt *attempt, struct kv_sub_batch *sub, uint8_t db,
                     enum kv_fetch_op op, const struct kv_arg *argv, uint32_t argc)
{
    uint8_t flags = kv_attempt_peeks(attempt) ? KV_FETCH_PEEK : 0;
    kv_attempt_add(attempt, &sub->query, db, KV_INTERNAL_FETCH, (uint8_t)op | flags, argv, argc);
}

struct wire_writer *
kv_attempt_writes(const struct kv_attempt *attempt, struct kv_sub_batch *sub)
{
    static const uint8_t name = KV_INTERNAL_ORIGIN;
    uint8_t id[8];
    if (attempt->origin != (sub->writes.count > 0 ? sub->origin : 0)) {
        wire_store(id, attempt->origin, sizeof(id));
        kv_batch_add(kv_attempt_begin(attempt, &sub->writes),
                     (const struct kv_arg[]){{&name, 1}, {id, sizeof(id)}}, 2);
    }
    sub->origin = attempt->origin;
    return kv_attempt_begin(attempt, &sub->writes);
}

void
kv_attempt_lock_whole(struct kv_attempt *attempt, struct kv_sub_batch *sub)
{
    skein_assert(!sub->changes_version || sub->writes.count > 0);
    txn_want(sub->txn, TXN_ALL, true);
    if (!sub->changes_version)
        kv_attempt_add(attempt, kv_attempt_writes(attempt, sub), 0, KV_INTERNAL_INSTALL,
                       KV_INSTALL_NEW_VERSION, NULL, 0);
    sub->changes_version = true;
}

struct wanting {
    struct kv_attempt *attempt;
    struct kv_sub_batch *sub;
};

static uint64_t
want(void *owner, uint64_t hash, bool is_exclusive)
{
    const struct wanting *wanting = owner;
    if (hash == TXN_ALL && is_exclusive)
        kv_attempt_lock_whole(wanting->attempt, wanting->sub);
    else
        txn_want(wanting->sub->txn, hash, is_exclusive);
    return 0;
}

void
kv_attempt_want(struct kv_attempt *attempt, struct kv_sub_batch *sub,
                const struct kv_command *command, const struct kv_arg *argv, uint32_t argc)
{
    (void)kv_command_each_lock(command, argv, argc, want, &(struct wanting){attempt, sub});
}

bool
kv_attempt_takes(struct kv_attempt *attempt, const struct kv_arg *argv, uint32_t argc)
{
    uint8_t name = argv[0].count == 1 ? argv[0].data[0] : UINT8_MAX;
    if (name == KV_INTERNAL_ORIGIN && argv[1].count == 8)
        attempt->request->origin = wire_load(argv[1].data, 8);
    if (name == KV_INTERNAL_SHARED && argc == 1)
        attempt->is_shared = true;
    if (name == KV_INTERNAL_SHARED && argc == 2 && argv[1].count == 2)
        attempt->message_part =
            kv_layout_owner(attempt->layout, (uint32_t)wire_load(argv[1].data, 2) % KV_SLOT_COUNT);
    if (name == KV_INTERNAL_GUARD)
        kv_attempt_add_guard(attempt, argv, argc);
    return name == KV_INTERNAL_GUARD || name == KV_INTERNAL_ORIGIN || name == KV_INTERNAL_SHARED;
}

/* ---- reading ---- */

static int
ask(struct kv_attempt *attempt)
{
    int rc = 0;
    for (uint32_t i = 0; i < attempt->used_count && rc == 0; i++) {
        struct kv_sub_batch *sub = attempt->used[i];
        if (sub->query.count > 0 && (rc = kv_attempt_spend(attempt, sub->query.count)) == 0)
            txn_ask(sub->txn, txn_view(&sub->query));
    }
    return rc;
}

static void
take_answers(struct kv_attempt *attempt)
{
    for (uint32_t i = 0; i < attempt->used_count; i++) {
        struct kv_sub_batch *sub = attempt->used[i];
        sub->replies = sub->query.count ? txn_take_reply(sub->txn) : (struct bytes){0};
        attempt->read_count += sub->query.count > 0;
        sub->query.count = 0;
    }
}

/* Takes a lock in every partition that is read. Even a query without keys, for the time or the
 * term, waits for a lock on the whole partition, whose holder may in turn wait for this
 * attempt's locks. Reading without a lock could therefore deadlock. */
static void
want_read_partitions(struct kv_attempt *attempt)
{
    if (!attempt->txn->locks_first || attempt->txn->part_count < 2)
        return;
    for (uint32_t i = 0; i < attempt->used_count; i++) {
        struct kv_sub_batch *sub = attempt->used[i];
        if (sub->query.count > 0 && sub->txn->lock_count == 0)
            txn_want(sub->txn, KV_LOCK_NO_KEY, false);
    }
}

/* Whether leaders may answer reads without confirming their leadership with a majority. They may if
 * a validation round is likely to follow, because that round confirms it (invariant 4). */
static bool
may_skip_confirmation(const struct kv_attempt *attempt)
{
    return !attempt->txn->locks_first && attempt->txn->level == REPLICA_LINEARIZABLE &&
           (attempt->writes || attempt->used_count > 1) &&
           kv_server_edition(attempt->conn->server) >= KV_EDITION_TXN;
}

static int
read_round(struct kv_attempt *attempt, int (*round)(struct txn *txn), bool skips_confirmation)
{
    int rc = ask(attempt);
    if (rc < 0)
        return rc;
    uint64_t begun_ns = skein_now_ns();
    attempt->txn->skips_confirmation = skips_confirmation;
    attempt->is_unconfirmed |= skips_confirmation;
    rc = round(attempt->txn);
    attempt->txn->skips_confirmation = false;
    attempt->read_ns += skein_now_ns() - begun_ns;
    if (rc == 0)
        take_answers(attempt);
    return rc;
}

int
kv_attempt_read(struct kv_attempt *attempt)
{
    bool asks_guards = attempt->read_count == 0 && kv_attempt_has_group_guards(attempt);
    if (asks_guards)
        kv_attempt_ask_first_verdicts(attempt);
    want_read_partitions(attempt);
    int rc = read_round(attempt, txn_read, may_skip_confirmation(attempt));
    return rc == 0 && asks_guards ? kv_attempt_take_first_verdicts(attempt) : rc;
}

int
kv_attempt_fetch(struct kv_attempt *attempt)
{
    if (!kv_attempt_peeks(attempt))
        return kv_attempt_read(attempt);
    attempt->has_peeked = true;
    return read_round(attempt, txn_peek, attempt->txn->level == REPLICA_LINEARIZABLE);
}

struct bytes
kv_attempt_next_reply(struct kv_sub_batch *sub)
{
    struct bytes rest = sub->replies;
    size_t bytes = kv_replies_bytes(rest, 1);
    if (bytes == 0)
        return (struct bytes){0};
    sub->replies = bytes_borrow(rest.data + bytes, rest.count - bytes);
    return bytes_borrow(rest.data, bytes);
}

/* Decodes the head of the next reply, and appends its key versions to @out_versions. */
static int
take_fetched(struct kv_attempt *attempt, struct kv_sub_batch *sub, struct wire_writer *out_versions,
             struct wire_reader *out_rest)
{
    struct bytes reply = kv_attempt_next_reply(sub);
    const uint8_t *end = reply.count ? memchr(reply.data, '\n', reply.count) : NULL;
    if (kv_fetch_is_too_big(reply))
        return KV_TXN_TOO_LARGE;
    if (kv_txn_lacks_room(reply))
        return KV_TXN_NO_ROOM;
    if (!end || reply.data[0] != '$' || end + 3 > reply.data + reply.count)
        return -SKEIN_EFORMAT; /* the partition's edition has no transactions */
    *out_rest = wire_reader_of(end + 1, (size_t)(reply.data + reply.count - end) - 3);
    attempt->extends |= !wire_get_u8(out_rest);
    uint64_t partition_version = wire_get_u64(out_rest), term = wire_get_u64(out_rest);
    size_t version_bytes = (size_t)wire_get_u32(out_rest) * 8;
    const uint8_t *versions = wire_get_raw(out_rest, version_bytes);
    if (out_rest->failed)
        return -SKEIN_EPROTO;
    if (sub->has_answered && partition_version != sub->partition_version) {
        sometimes("txn.partition_version_changed");
        return -SKEIN_EAGAIN;
    }
    /* After a change of term, the first answer may have come from a deposed leader. */
    if (sub->has_answered && attempt->is_unconfirmed && term != sub->term &&
        !mutation_on(MUTATION_DEPOSED_READ_BELIEVED)) {
        sometimes("txn.term_changed_between_rounds");
        return -SKEIN_EAGAIN;
    }
    sub->term = term;
    sub->has_answered = true;
    sub->partition_version = partition_version;
    if (out_versions)
        txn_append(out_versions, bytes_borrow(versions, version_bytes));
    return 0;
}

int
kv_attempt_take_fetched(struct kv_attempt *attempt, struct kv_sub_batch *sub,
                        struct wire_reader *out_rest)
{
    return take_fetched(attempt, sub, &sub->versions, out_rest);
}

int
kv_attempt_take_unchecked(struct kv_attempt *attempt, struct kv_sub_batch *sub,
                          struct wire_reader *out_rest)
{
    return take_fetched(attempt, sub, NULL, out_rest);
}

/* ---- time ---- */

void
kv_times_add(struct kv_times *times, struct wire_reader *in)
{
    uint64_t log_ms = wire_get_u64(in), next_expiry_ms = wire_get_u64(in);
    if (in->failed)
        return;
    if (log_ms > times->log_ms)
        times->log_ms = log_ms;
    if (next_expiry_ms < times->next_expiry_ms)
        times->next_expiry_ms = next_expiry_ms;
}

void
kv_attempt_ask_at(struct kv_attempt *attempt, struct kv_sub_batch *sub, uint64_t time_ms)
{
    uint8_t time[8];
    skein_assert(attempt->txn->phase == TXN_PHASE_LOCKING);
    wire_store(time, time_ms, sizeof(time));
    kv_attempt_add(attempt, &sub->query, 0, KV_INTERNAL_FETCH, KV_FETCH_AT,
                   &(struct kv_arg){time, sizeof(time)}, 1);
}

int
kv_attempt_take_at(struct kv_attempt *attempt, struct kv_sub_batch *sub, uint64_t time_ms)
{
    struct kv_times times = {0, UINT64_MAX};
    struct wire_reader rest = {0};
    int rc = kv_attempt_take_unchecked(attempt, sub, &rest);
    kv_times_add(&times, &rest);
    attempt->advances_time |= times.next_expiry_ms <= time_ms;
    return rc;
}

/* ---- memory ---- */

static uint64_t
least_room(const struct kv_attempt *attempt, struct kv_room *room)
{
    uint64_t bytes = kv_room_own(room);
    for (uint32_t i = 0; i < attempt->used_count; i++)
        bytes = amount_min(bytes, kv_room_least_in(room, attempt->used[i]->part->slots));
    return bytes;
}

/* Reserves @bytes of memory on the participants' nodes, for a commit that logs @logged_bytes. */
static int
claim_room(struct kv_attempt *attempt, uint64_t bytes, uint64_t logged_bytes)
{
    struct kv_room *room = attempt->conn->server->options.room;
    if (!attempt->grows || !kv_room_is_limited(room))
        return 0;
    if (bytes > KV_ROOM_SMALL_BYTES &&
        bytes > kv_room_for_growth(room, least_room(attempt, room), logged_bytes))
        return KV_TXN_NO_ROOM;
    kv_room_promise(room, bytes);
    attempt->promised_bytes += bytes;
    return 0;
}

/* The writes count twice, because a participant stores them at the LOCK, and later builds rows from
 * them. */
static int
claim_room_for_writes(struct kv_attempt *attempt)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < attempt->used_count; i++)
        bytes += attempt->used[i]->writes.count;
    return claim_room(attempt, bytes, 2 * bytes);
}

static bool
is_weighed(const struct kv_sub_batch *sub)
{
    return sub->weighs_all || sub->weighed.count > 0;
}

static void
ask_weight(struct kv_attempt *attempt, struct kv_sub_batch *sub)
{
    static const uint8_t name = KV_INTERNAL_WEIGH;
    const struct wire_writer *batch = sub->weighs_all ? &sub->writes : &sub->weighed;
    kv_batch_add(kv_attempt_begin(attempt, &sub->query),
                 (const struct kv_arg[]){{&name, 1}, {batch->data, batch->count}}, 2);
}

/* The partitions' memory needs are summed, because one node may hold all those partitions. */
static int
claim_room_for_weights(struct kv_attempt *attempt)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < attempt->used_count; i++) {
        if (!is_weighed(attempt->used[i]))
            continue;
        struct bytes reply = kv_attempt_next_reply(attempt->used[i]);
        int64_t weight;
        if (kv_txn_lacks_room(reply))
            return KV_TXN_NO_ROOM;
        if (kv_weigh_is_too_long(reply))
            return KV_TXN_TOO_BUSY;
        if (reply.count < 4 || reply.data[0] != ':' ||
            !kv_exec_parse_integer((struct kv_arg){reply.data + 1, reply.count - 3}, &weight))
            return -SKEIN_EFORMAT;
        bytes += (uint64_t)weight;
    }
    return bytes ? claim_room(attempt, bytes, 0) : 0;
}

/* ---- finishing ---- */

/* Returns the index of the first key version that has changed, or the count if none has. With
 * @is_locked, a key that is absent both times counts as unchanged. Without locks, its version must
 * match too, because the key must not have been created and deleted between the rounds. */
static size_t
count_unchanged(const struct wire_writer *old, const struct wire_writer *now, bool is_locked)
{
    skein_assert(old->count == now->count);
    for (size_t at = 0; at < old->count; at += 8) {
        uint64_t a = wire_load(old->data + at, 8), b = wire_load(now->data + at, 8);
        if (a == b)
            continue;
        if (!kv_version_is_absent(a) || !kv_version_is_absent(b))
            return at / 8;
        if (!is_locked && !mutation_on(MUTATION_ABSENT_KEY_UNCHECKED)) {
            sometimes("txn.key_came_and_went");
            return at / 8;
        }
    }
    return old->count / 8;
}

/* Records the key whose version is at @index as the cause of the conflict. Each query in
 * sub->checks yields one version per key, or a single version for a whole database. */
static void
blame_check(struct kv_attempt *attempt, const struct kv_sub_batch *sub, size_t index)
{
    struct kv_batch_reader reader;
    struct kv_arg *argv = NULL;
    size_t capacity = 0;
    uint32_t argc;
    if (!attempt->writes || attempt->txn->blocked_hash != TXN_ALL ||
        kv_batch_open(&reader, txn_view(&sub->checks)) < 0)
        return;
    for (size_t at = 0; at <= index && kv_batch_next(&reader, &argv, &capacity, &argc) == 0;) {
        size_t key_at = 2 + index - at;
        if (key_at < argc)
            attempt->txn->blocked_hash = txn_key_hash(argv[key_at].data, argv[key_at].count);
        at += argv[1].data[0] == KV_FETCH_DB_VERSION ? 1 : argc - 2;
    }
    mem_free(argv);
}

static int
validate_sub_batch(struct kv_attempt *attempt, struct kv_sub_batch *sub, bool checks,
                   bool is_locked)
{
    struct wire_writer versions = {0};
    struct wire_reader rest = {0};
    int rc = kv_attempt_take_verdicts(sub);
    for (uint32_t left = checks ? kv_batch_count(&sub->checks) : 0; left > 0 && rc == 0; left--)
        rc = take_fetched(attempt, sub, &versions, &rest);
    if (rc == 0 && checks && versions.count != sub->versions.count)
        rc = -SKEIN_EAGAIN;
    if (rc == 0 && checks) {
        size_t unchanged_count = count_unchanged(&sub->versions, &versions, is_locked);
        if (unchanged_count < versions.count / 8) {
            blame_check(attempt, sub, unchanged_count);
            rc = -SKEIN_EAGAIN;
        }
    }
    wire_writer_deinit(&versions);
    return rc;
}

/* An attempt that has its locks needs one commit to abort and two to succeed, so its deadline does
 * not cut the final LOCK short. */
static int
prepare_in_time(struct txn *txn)
{
    uint64_t deadline_ns = txn->deadline_ns;
    if (txn->phase == TXN_PHASE_LOCKING)
        txn->deadline_ns =
            amount_max(deadline_ns, skein_deadline_in(2 * txn->coordinator->commit_ns));
    int rc = txn_prepare(txn);
    txn->deadline_ns = deadline_ns;
    return rc;
}

/* Runs the final LOCK, in which a partition may do a trial run of the writes. A trial blocks the
 * partition for a time that depends only on the data. So a trial that times out is repeated once
 * with ample time, and the commit gets enough time to do the same work again. */
static int
prepare(struct kv_attempt *attempt)
{
    uint64_t begun_ns = skein_now_ns();
    bool has_trial = false, is_trial_late = false, may_trial_be_long = false;
    int rc = prepare_in_time(attempt->txn);
    for (uint32_t i = 0; i < attempt->used_count; i++) {
        const struct kv_sub_batch *sub = attempt->used[i];
        has_trial |= is_weighed(sub);
        is_trial_late |= is_weighed(sub) && txn_part_is_late(sub->txn);
        may_trial_be_long |= sub->weighs_all && txn_part_is_late(sub->txn);
    }
    if (rc == 0 && has_trial)
        txn_allow(attempt->txn, 2 * (skein_now_ns() - begun_ns));
    if (rc != -SKEIN_EAGAIN || !is_trial_late)
        return rc;
    /* The partition has answered between the attempts, so the delay probably comes from the trial
     * itself. But if that only copies the strings that it changes, a second outage is likelier. */
    if (may_trial_be_long && attempt->has_time_to_weigh && attempt->txn->timeout_count > 0 &&
        skein_now_ns() >= attempt->txn->deadline_ns)
        return KV_TXN_TOO_SLOW;
    if (!attempt->has_time_to_weigh)
        txn_extend(attempt->txn, 2 * attempt->conn->server->options.command_timeout_ns);
    attempt->has_time_to_weigh = true;
    return rc;
}

/* Runs the round of validation, which for a writer is the final LOCK. Reads under locks need no
 * validation, and nor does a single confirmed read. */
static int
check(struct kv_attempt *attempt, bool commits)
{
    bool checks = !attempt->txn->locks_first && (commits || attempt->read_count > 1 ||
                                                 attempt->has_guard || attempt->is_unconfirmed);
    checks |= attempt->has_peeked;
    skein_assert(checks || !attempt->is_unconfirmed);
    skein_assert(!attempt->txn->skips_confirmation); /* this round confirms the leaders */
    for (uint32_t i = 0; i < attempt->used_count; i++) {
        struct kv_sub_batch *sub = attempt->used[i];
        skein_assert(sub->has_answered ? attempt->read_count > 0 : sub->versions.count == 0);
        size_t weighed_bytes = sub->weighs_all ? sub->writes.count : sub->weighed.count;
        if (kv_attempt_spend(attempt, sub->guard.count + sub->checks.count + weighed_bytes +
                                          sub->writes.count) < 0)
            return KV_TXN_NO_ROOM;
        if (sub->guard.count > 0)
            kv_batch_append(kv_attempt_begin(attempt, &sub->query), txn_view(&sub->guard));
        if ((attempt->is_unconfirmed || attempt->has_peeked) && sub->has_answered &&
            sub->checks.count == 0) /* ask for no keys, only to learn the term */
            kv_attempt_add(attempt, &sub->checks, 0, KV_INTERNAL_FETCH, KV_FETCH_VERSIONS, NULL, 0);
        if (checks && sub->checks.count > 0)
            kv_batch_append(kv_attempt_begin(attempt, &sub->query), txn_view(&sub->checks));
        if (is_weighed(sub))
            ask_weight(attempt, sub);
        if (commits && (sub->writes.count > 0 || attempt->extends || attempt->advances_time))
            txn_write(sub->txn, txn_view(kv_attempt_begin(attempt, &sub->writes)));
    }
    buggify_pause("txn.before_validation");
    if (!commits)
        want_read_partitions(attempt);
    skein_assert(commits || !attempt->mixed.places);
    int rc = attempt->mixed.places ? kv_attempt_ask_mixed(attempt) : 0;
    if (rc == 0)
        rc = ask(attempt);
    if (rc == 0)
        rc = commits ? prepare(attempt) : txn_read(attempt->txn);
    if (rc == 0 && attempt->mixed.places)
        rc = kv_attempt_take_mixed(attempt);
    if (rc < 0)
        return rc;
    take_answers(attempt);
    for (uint32_t i = 0; i < attempt->used_count; i++) {
        int own =
            validate_sub_batch(attempt, attempt->used[i], checks, commits || attempt->has_peeked);
        rc = rc < 0 ? rc : own;
    }
    if (rc == 0 && attempt->valid_until_ms <= attempt->txn->locked_ms) { /* invariant 5 */
        sometimes("txn.expiry_before_lock");
        rc = -SKEIN_EAGAIN;
    }
    if (rc == 0 && kv_attempt_has_group_guards(attempt))
        rc = kv_attempt_compare_verdicts(attempt);
    if (kv_attempt_is_stopped(attempt))
        return 0;
    return rc < 0 ? rc : claim_room_for_weights(attempt);
}

int
kv_attempt_finish(struct kv_attempt *attempt)
{
    bool commits = attempt->advances_time || (attempt->extends && attempt->txn->locks_first);
    for (uint32_t i = 0; i < attempt->request_count; i++)
        commits |=
            attempt->requests[i]->call->session && !kv_attempt_omits(attempt, attempt->requests[i]);
    for (uint32_t i = 0; i < attempt->used_count; i++)
        commits |= attempt->used[i]->writes.count > 0;
    /* A write that changes nothing may still have to commit, because its LOCKs prevent an abandoned
     * earlier write from being applied later. */
    if (!commits && attempt->writes && attempt->used_count > 0)
        commits = !kv_shortcut_gate_is_open(attempt->conn->server);
    if (kv_attempt_must_regroup(attempt))
        return KV_TXN_RESTART;
    if (commits)
        kv_attempt_ask_views(attempt);
    /* Restart and join a transaction group, because taking these locks separately would only
     * disturb that group. */
    if (commits && kv_attempt_should_join(attempt))
        return KV_TXN_RESTART;
    struct kv_txn_request *pop = commits ? kv_attempt_pop_of(attempt) : NULL;
    if (pop)
        txn_once(kv_attempt_sub(attempt, kv_layout_owner(attempt->layout, pop->pop_slot))->txn,
                 &(struct txn_once){pop->pop_session.id,
                                    kv_block_session_next(&pop->pop_session, true),
                                    kv_batch_checksum(pop->call->command)});
    kv_attempt_extend(attempt);
    int rc = commits ? kv_attempt_add_receipts(attempt) : 0;
    if (rc == 0 && commits)
        rc = claim_room_for_writes(attempt);
    if (rc == 0 && commits)
        rc = kv_attempt_store_writes(attempt);
    if (rc < 0)
        return rc;
    rc = check(attempt, commits);
    if (rc == -SKEIN_ESESSION && pop) { /* it has expired, so the request gets another */
        kv_block_session_release(&pop->pop_session, rc, 0);
        return KV_TXN_RESTART;
    }
    if (rc < 0 || kv_attempt_is_stopped(attempt))
        return rc;
    /* Restart if a client has gone, because a pop for it would lose the element. */
    for (uint32_t i = 0; i < attempt->request_count; i++)
        if (attempt->requests[i]->is_withdrawn)
            return KV_TXN_RESTART;
    if (commits && attempt->txn->asks_order && (rc = kv_attempt_check_views(attempt)) != 0)
        return rc;
    rc = commits ? kv_attempt_commit(attempt) : txn_release(attempt->txn);
    for (uint32_t i = 0; i < attempt->used_count; i++) {
        struct kv_sub_batch *sub = attempt->used[i];
        bool has_replies = rc == 0 && commits && sub->txn->has_replies;
        sub->replies = has_replies ? txn_take_reply(sub->txn) : (struct bytes){0};
    }
    return rc;
}

/* ---- a batch ---- */

static void
close_sub_batches(struct kv_attempt *attempt)
{
    kv_attempt_drop_mixed(attempt);
    for (uint32_t i = 0; i < attempt->used_count; i++) {
        struct kv_sub_batch *sub = attempt->used[i];
        wire_writer_deinit(&sub->query);
        wire_writer_deinit(&sub->writes);
        wire_writer_deinit(&sub->events);
        wire_writer_deinit(&sub->weighed);
        wire_writer_deinit(&sub->guard);
        mem_free(sub->watchers);
        wire_writer_deinit(&sub->checks);
        wire_writer_deinit(&sub->versions);
        mem_free(sub);
    }
    if (attempt->promised_bytes)
        kv_room_settle(attempt->conn->server->options.room, attempt->promised_bytes);
    attempt->promised_bytes = 0;
    mem_free(attempt->subs);
    kv_layout_unref(attempt->layout);
}

static void
tell_tap(const struct kv_attempt *attempt)
{
    struct kv_machine_tap *tap = attempt->conn->server->options.tap;
    for (uint32_t i = 0; tap && i < attempt->request_count; i++)
        tap->on_coordinated(tap, attempt->requests[i]->call->command,
                            txn_view(&attempt->requests[i]->reply));
}

struct noted_message {
    const struct txn_part *part;
    size_t reply_at, reply_end; /* reply_end is 0 while the command runs */
};

void
kv_attempt_note_message(struct kv_attempt *attempt, const struct kv_sub_batch *sub)
{
    const struct noted_message message = {sub->txn};
    if ((attempt->message_part || attempt->is_shared) && attempt->request_count == 1)
        wire_put_raw(&attempt->messages, &message, sizeof(message));
}

void
kv_attempt_note_reply(struct kv_attempt *attempt, size_t reply_at)
{
    struct noted_message message;
    for (size_t end = attempt->messages.count; end > 0; end -= sizeof(message)) {
        uint8_t *place = attempt->messages.data + end - sizeof(message);
        memcpy(&message, place, sizeof(message));
        if (message.reply_end > 0)
            break;
        message.reply_at = reply_at;
        message.reply_end = attempt->request->reply.count;
        memcpy(place, &message, sizeof(message));
    }
}

/* Replaces the reply of each command or script whose message is not confirmed as committed with
 * KV_TXN_REPLY_LOST. A message holds no lock, so while its commit is left to recovery, the
 * client's next message could overtake it. Returns whether there is such a message. */
static bool
doubt_messages(struct kv_attempt *attempt)
{
    struct wire_writer out = {0}, *reply = &attempt->request->reply;
    struct noted_message message;
    size_t copied = 0;
    for (size_t at = 0; at < attempt->messages.count; at += sizeof(message)) {
        memcpy(&message, attempt->messages.data + at, sizeof(message));
        /* Skip a message that is committed, or whose reply is already replaced. */
        if (message.part->is_committed || message.reply_at < copied)
            continue;
        wire_put_raw(&out, reply->data + copied, message.reply_at - copied);
        wire_put_raw(&out, KV_TXN_REPLY_LOST, sizeof(KV_TXN_REPLY_LOST) - 1);
        copied = message.reply_end;
    }
    if (out.count == 0)
        return false;
    wire_put_raw(&out, reply->data + copied, reply->count - copied);
    wire_writer_deinit(reply);
    *reply = out;
    return true;
}

int
kv_attempt_run(struct kv_attempt *attempt)
{
    struct wire_writer *reply = &attempt->requests[0]->reply;
    int rc = kv_attempt_begin_work(attempt);
    if (rc < 0)
        return rc;
    attempt->request = attempt->requests[0];
    attempt->layout = kv_layout_ref(attempt->conn->server->layout);
    attempt->subs = mem_zalloc(2 * (size_t)attempt->layout->count * sizeof(struct kv_sub_batch *));
    attempt->used = attempt->subs + attempt->layout->count;
    attempt->used_count = attempt->read_count = 0;
    attempt->message_part = NULL;
    attempt->origin = 0;
    attempt->has_guard = attempt->awaits_pruning = attempt->is_unconfirmed = false;
    attempt->has_peeked = attempt->advances_time = attempt->grows = false;
    attempt->valid_until_ms = UINT64_MAX;
    bool is_divided =
        attempt->pieces || kv_attempt_is_divisible(attempt) || kv_attempt_plan_mixed(attempt);
    for (uint32_t i = 0; i < attempt->request_count; i++) {
        struct kv_txn_request *request = attempt->requests[i];
        request->reply.count = request->receipt.pieces.count = 0;
        request->guard = (struct kv_txn_guard){0};
    }
    rc = is_divided ? kv_attempt_divide(attempt) : kv_attempt_execute(attempt);
    if (rc == -SKEIN_EEXIST) {
        reply->count = 0;
        wire_put_raw(reply, attempt->txn->repeated.data, attempt->txn->repeated.count);
        rc = 0;
    }
    if (rc == 0 && attempt->has_guard && !kv_attempt_serves_others(attempt))
        kv_attempt_add_guard_reply(attempt);
    if (rc == 0 && !is_divided)
        tell_tap(attempt);
    if (rc == 0 && doubt_messages(attempt))
        rc = -SKEIN_EUNKNOWN;
    wire_writer_deinit(&attempt->messages);
    close_sub_batches(attempt);
    return rc;
}

/* ---- the server's coordinator ---- */

static struct kv_server *
server_of(struct txn_coordinator *coordinator)
{
    return BASE_CONTAINER_OF(coordinator, struct kv_server, txn.coordinator);
}

static void
call_all(struct txn_coordinator *coordinator, struct txn_call *calls, uint32_t count,
         uint64_t deadline_ns)
{
    kv_txn_call_all(server_of(coordinator), calls, count, deadline_ns);
}

static int
await_map(struct txn_coordinator *coordinator, uint64_t deadline_ns)
{
    struct kv_server *server = server_of(coordinator);
    return server->partitions
               ? partition_await_map(server->partitions, server->layout->epoch, deadline_ns)
               : -SKEIN_ENOLEADER;
}

static bool
has_live_leader(struct txn_coordinator *coordinator, uint32_t partition)
{
    struct kv_server *server = server_of(coordinator);
    if (server->layout->epoch)
        return partition_has_live_leader(server->partitions, partition);
    struct replica *root = server->worker.main ? NULL : server->options.replica;
    struct replica *replica = root ? replica_group(root, partition) : NULL;
    return replica && replica_has_live_leader(replica);
}

void
kv_txn_init(struct kv_server *server)
{
    server->txn.coordinator =
        (struct txn_coordinator){call_all, await_map, kv_txn_timeouts, has_live_leader};
    skein_waitq_init(&server->txn.serving.ended);
    skein_waitq_init(&server->txn.views.surveyed);
}

void
kv_txn_deinit(struct kv_server *server)
{
    skein_assert(server->txn.paused_count == 0);
    kv_txn_drop_groups(server);
    while (server->txn.spare_count > 0) {
        kv_scripting_deinit(server->txn.spares[--server->txn.spare_count]);
        mem_free(server->txn.spares[server->txn.spare_count]);
    }
    texts_deinit(&server->txn.libraries);
    mem_free(server->txn.scratch);
    mem_free(server->txn.views.versions);
    txn_coordinator_deinit(&server->txn.coordinator);
}
