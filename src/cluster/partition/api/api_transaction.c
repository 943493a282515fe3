/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The transactions of skein/partition.h, on replica/txn/coordinator.h.
 *
 * A user's machine has no key versions, so a read without locks is validated by its value: the
 * query is repeated under the locks, and must give the same reply. If it does not, the body runs
 * again on the replies under the locks, so that a conflict costs few commits. Writes are buffered
 * until the body returns, so a crash before then applies nothing.
 */
#include <errno.h>
#include <string.h>

#include "base/callback.h"
#include "base/hash/hash_slot.h"
#include "base/mem.h"
#include "base/usage.h"
#include "cluster/partition/api/commands.h"
#include "cluster/partition/internal.h"
#include "core/failure.h"
#include "replica/api/activity.h"
#include "replica/locks/locks.h"
#include "replica/session/sessions.h"
#include "skein/shard.h"

/* A query that is repeated under the locks, and its original reply. */
struct check {
    struct txn_part *part;
    struct bytes query, reply;
};

/* A COMMAND_TRY with the writes for one partition. */
struct trial {
    struct txn_part *part;
    struct wire_writer query;
};

struct skein_transaction {
    struct skein_partitions *node;
    const struct skein_partitions_options *options;
    const struct adapter *adapter;
    struct partition_shard *shard;
    skein_transaction_fn *body;
    void *arg;
    uint64_t session, sequence;
    int result;                  /* the return value of the transaction's body */
    struct wire_writer *refusal; /* of partition_transaction_keep_refusal, or NULL */
    struct activity_measure measure;

    /* The current attempt. */
    struct txn *txn;
    struct partition_map *map; /* NULL if the root holds all keys */
    struct txn_part *first;    /* the part of the first key; it holds the session */
    struct check *checks;
    size_t check_count, check_capacity;
    /* The queries of the body's previous run, with replies that were read under this attempt's
     * locks. The next run will probably ask the same, from the index known_at on. */
    struct check *known;
    size_t known_count, known_at;
    bool is_outdated; /* the checks have changed replies, and the attempt can still go on */
    struct trial *trials;
    size_t trial_count, trial_capacity;
    struct wire_writer writes; /* length-prefixed commands, buffered until the body succeeds */
    uint64_t bytes;
    int status; /* the error that has ended the attempt, or 0 */
};

/*
 * Records the attempt's first error, and returns the error that the transaction's body should see.
 */
static int
fail(struct skein_transaction *transaction, int status)
{
    transaction->status = transaction->status < 0 ? transaction->status : status;
    return transaction->status == -SKEIN_EMOVED ? -SKEIN_EAGAIN : transaction->status;
}

void
partition_transaction_abandon(struct skein_transaction *transaction, int status)
{
    skein_assert(status < 0);
    (void)fail(transaction, status);
}

/* Logs store the result, so it must never change. Hashing twice keeps a tag's lock apart from that
 * of the key with the same bytes, which with key ranges is in no way related. */
uint64_t
partition_scope_hash(const struct adapter *adapter, const void *key, size_t count)
{
    const struct bytes tag = hash_slot_tag(key, count);
    uint8_t name[16] = "\377scope";
    wire_store(
        name + 8,
        adapter->extras.routing_key ? hash_slot(key, count) : txn_key_hash(tag.data, tag.count), 8);
    return txn_key_hash(name, sizeof name);
}

static size_t
key_of(const struct skein_transaction *transaction, struct bytes command, const void **out_key)
{
    adapter_key_fn *fn =
        adapter_key_of(transaction->adapter, NULL, transaction->options->key_of, command);
    return CALLBACK(fn(command.data, command.count, out_key));
}

/* Adds the locks of a command's key, and returns its partition. NULL if the attempt has failed. */
static struct txn_part *
want(struct skein_transaction *transaction, struct bytes command, bool is_exclusive)
{
    const struct partition_map *map = transaction->map;
    const void *key = NULL;
    size_t key_bytes = key_of(transaction, command, &key);
    if (fail(transaction, key ? 0 : -SKEIN_EINVALID) < 0)
        return NULL;
    struct partition_bound at =
        map ? partition_position(map->scheme, key, key_bytes) : (struct partition_bound){0};
    const struct partition *owner = map ? partition_map_owner(map, &at) : NULL;
    struct txn_part *part =
        txn_part(transaction->txn, owner ? owner->id : 0, owner ? owner->generation : 0);
    txn_want(part, txn_key_hash(key, key_bytes), is_exclusive);
    if ((map ? map->scheme : transaction->options->scheme) != SKEIN_PARTITION_RANGES)
        txn_want(part, partition_scope_hash(transaction->adapter, key, key_bytes), is_exclusive);
    transaction->first = transaction->first ? transaction->first : part;
    return part;
}

static int
count_bytes(struct skein_transaction *transaction, size_t bytes)
{
    transaction->bytes += bytes + sizeof(struct check);
    return fail(transaction, transaction->bytes > SKEIN_TRANSACTION_BYTES_MAX ? -SKEIN_ETOOBIG : 0);
}

static bool
is_same(struct bytes a, struct bytes b)
{
    return a.count == b.count && (a.count == 0 || memcmp(a.data, b.data, a.count) == 0);
}

static int
fetch(struct skein_transaction *transaction, const struct check *check, struct bytes *out_answer)
{
    if (transaction->known_at < transaction->known_count &&
        is_same(transaction->known[transaction->known_at].query, check->query)) {
        *out_answer = transaction->known[transaction->known_at++].reply;
        return 0;
    }
    txn_ask(check->part, check->query);
    int rc = txn_read(transaction->txn);
    if (rc == 0)
        *out_answer = txn_take_reply(check->part);
    return rc;
}

ssize_t
skein_transaction_read(struct skein_transaction *transaction, const void *query, size_t count,
                       void *reply, size_t capacity)
{
    OBJECT_CHECK_LENT(transaction);
    struct txn_part *part = want(transaction, bytes_borrow(query, count), false);
    if (!part || count_bytes(transaction, count) < 0)
        return fail(transaction, 0);
    mem_grow(&transaction->checks, &transaction->check_capacity, transaction->check_count,
             sizeof(struct check));
    struct check *check = &transaction->checks[transaction->check_count++];
    *check = (struct check){part, partition_api_wrap(query, count)};
    struct bytes answer = {0};
    if (fail(transaction, fetch(transaction, check, &answer)) < 0 ||
        count_bytes(transaction, answer.count) < 0)
        return fail(transaction, 0);
    check->reply = bytes_copy(answer.data, answer.count);
    enum undo_cause cause = adapter_take_answer(transaction->adapter, &answer);
    if (cause != UNDO_NONE)
        return fail(transaction, adapter_undo_error(cause));
    if (answer.count > 0 && capacity > 0)
        memcpy(reply, answer.data, answer.count < capacity ? answer.count : capacity);
    return (ssize_t)answer.count;
}

struct bytes
partition_transaction_reply(const struct skein_transaction *transaction)
{
    skein_assert(transaction->check_count > 0);
    struct bytes reply = transaction->checks[transaction->check_count - 1].reply;
    (void)adapter_take_answer(transaction->adapter, &reply);
    return reply;
}

void
partition_transaction_keep_refusal(struct skein_transaction *transaction, struct wire_writer *out)
{
    transaction->refusal = out;
}

int
skein_transaction_write(struct skein_transaction *transaction, const void *command, size_t count)
{
    OBJECT_CHECK_LENT(transaction);
    if (!want(transaction, bytes_borrow(command, count), true) ||
        count_bytes(transaction, count) < 0)
        return fail(transaction, 0);
    txn_put_list(&transaction->writes, command, count);
    return 0;
}

static struct trial *
trial_of(struct skein_transaction *transaction, struct txn_part *part)
{
    for (size_t i = 0; i < transaction->trial_count; i++)
        if (transaction->trials[i].part == part)
            return &transaction->trials[i];
    mem_grow(&transaction->trials, &transaction->trial_capacity, transaction->trial_count,
             sizeof(struct trial));
    struct trial *trial = &transaction->trials[transaction->trial_count++];
    *trial = (struct trial){part};
    wire_put_raw(&trial->query, (uint8_t[]){COMMAND_TRY, false}, 2);
    return trial;
}

/* A commit cannot fail, so the writes to a table are tried first, under the final locks. */
static int
add_write(struct skein_transaction *transaction, struct txn_part *part, struct bytes command)
{
    const void *key = NULL;
    size_t key_bytes = key_of(transaction, command, &key);
    bool is_short =
        partition_api_is_short(transaction->node, bytes_borrow(key, key_bytes), command);
    if (is_short && !transaction->adapter->is_table)
        return adapter_undo_error(UNDO_SHORTAGE);
    struct bytes wrapped = partition_api_wrap(command.data, command.count);
    txn_write(part, wrapped);
    bytes_unref(&wrapped);
    if (transaction->adapter->is_table) {
        struct trial *trial = trial_of(transaction, part);
        trial->query.data[1] |= is_short;
        txn_put_list(&trial->query, command.data, command.count);
    }
    return 0;
}

static int
add_writes(struct skein_transaction *transaction)
{
    struct wire_reader in = wire_reader_of(transaction->writes.data, transaction->writes.count);
    int rc = 0;
    while (rc == 0 && wire_left(&in) > 0) {
        struct bytes command = txn_get_list(&in);
        struct txn_part *part = want(transaction, command, true);
        if (part)
            rc = add_write(transaction, part, command);
    }
    return rc;
}

static int
judge_trials(struct skein_transaction *transaction)
{
    for (size_t i = 0; i < transaction->trial_count; i++) {
        const struct trial *trial = &transaction->trials[i];
        const struct bytes reply = txn_take_reply(trial->part);
        if (reply.count == 0)
            return -SKEIN_EPROTO;
        enum undo_cause cause = reply.data[0];
        if (cause == UNDO_WANTED && transaction->refusal)
            wire_put_raw(transaction->refusal, reply.data + 1, reply.count - 1);
        /* Only a trial shows which rows it needs, so the next attempt queues for all of them. */
        if (cause == UNDO_LOCKED_ROW)
            txn_want(trial->part, TXN_ALL, true);
        if (cause != UNDO_NONE)
            return adapter_undo_error(cause);
    }
    return 0;
}

/* A partition below REPLICA_EDITION_TRIALS keeps no trial, so its commit may undo a command. */
static int
commit(struct skein_transaction *transaction)
{
    int rc = txn_commit(transaction->txn);
    for (size_t i = 0; rc == 0 && i < transaction->trial_count; i++) {
        struct txn_part *part = transaction->trials[i].part;
        while (rc == 0 && txn_has_reply(part))
            if (adapter_was_undone(txn_take_reply(part)))
                rc = failure_record(-SKEIN_ECORRUPT, 0,
                                    "the transaction is applied only in part, because one of its "
                                    "commands was undone in the commit; upgrade every node");
    }
    return rc;
}

static struct bytes
query_of(const struct check *check)
{
    return bytes_borrow(check->query.data + 1, check->query.count - 1);
}

/* Takes the checks' new replies. **Returns** -SKEIN_EAGAIN if any has changed. */
static int
compare_replies(struct skein_transaction *transaction)
{
    int rc = 0;
    for (size_t i = 0; i < transaction->check_count; i++) {
        struct check *check = &transaction->checks[i];
        struct bytes now = txn_take_reply(check->part);
        if (is_same(now, check->reply))
            continue;
        if (rc == 0)
            activity_note_conflict(transaction->adapter->activity, query_of(check));
        bytes_unref(&check->reply);
        check->reply = bytes_copy(now.data, now.count);
        rc = -SKEIN_EAGAIN;
    }
    return rc;
}

static void
ask_checks(struct skein_transaction *transaction)
{
    for (size_t i = 0; i < transaction->check_count; i++)
        txn_ask(transaction->checks[i].part, transaction->checks[i].query);
}

static int
lock_and_check(struct skein_transaction *transaction)
{
    ask_checks(transaction);
    int rc = txn_lock(transaction->txn);
    if (rc < 0)
        return rc;
    rc = compare_replies(transaction);
    transaction->is_outdated = rc < 0;
    return rc;
}

/* Validates the reads and commits the writes. The reads of a body that has returned an error are
 * validated too, because the error may rest on them. */
static int
finish(struct skein_transaction *transaction)
{
    struct txn *txn = transaction->txn;
    bool is_once = transaction->session && transaction->first;
    bool writes = transaction->result >= 0 && transaction->writes.count > 0;
    bool commits = is_once || writes;
    bool checks = !txn->locks_first && (commits || transaction->check_count > 1);
    uint8_t result[4];
    wire_store(result, (uint32_t)transaction->result, sizeof result);
    int rc = 0;
    /* `apply` may rely on what the body has read, so no write is tried before that is validated. */
    if (checks && writes && transaction->check_count > 0 && transaction->adapter->is_table) {
        rc = lock_and_check(transaction);
        checks = false;
    }
    if (rc == 0 && writes)
        rc = add_writes(transaction);
    if (rc < 0)
        return rc;
    if (is_once)
        txn_once(transaction->first,
                 &(struct txn_once){transaction->session, transaction->sequence,
                                    .reply = bytes_borrow(result, sizeof result)});
    if (checks)
        ask_checks(transaction);
    for (size_t i = 0; i < transaction->trial_count; i++)
        txn_ask(transaction->trials[i].part, txn_view(&transaction->trials[i].query));
    if (commits)
        rc = txn_prepare(txn);
    else if (checks)
        rc = lock_and_check(transaction);
    if (rc == 0 && commits && checks)
        rc = compare_replies(transaction);
    if (rc == 0)
        rc = judge_trials(transaction);
    if (rc == 0)
        return commits ? commit(transaction) : txn_release(txn);
    if (rc != -SKEIN_EEXIST)
        return rc;
    /* The session has already applied this transaction, so return the stored result. */
    if (txn->repeated.count != sizeof result)
        return -SKEIN_EINVALID;
    transaction->result = (int32_t)wire_load(txn->repeated.data, sizeof result);
    return 0;
}

static void
free_checks(struct check *checks, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        bytes_unref(&checks[i].query);
        bytes_unref(&checks[i].reply);
    }
    mem_free(checks);
}

/* Runs the body and finishes the transaction. Any checks must have been answered under locks. */
static int
run_body(struct skein_transaction *transaction)
{
    transaction->known = transaction->checks;
    transaction->known_count = transaction->check_count;
    transaction->checks = NULL;
    transaction->check_count = transaction->check_capacity = transaction->known_at = 0;
    transaction->first = NULL;
    transaction->writes.count = transaction->bytes = 0;
    transaction->is_outdated = false;
    transaction->result = CALLBACK(transaction->body(transaction, transaction->arg));
    free_checks(transaction->known, transaction->known_count);
    int rc = transaction->status < 0 ? transaction->status : finish(transaction);
    while (transaction->trial_count > 0)
        wire_writer_deinit(&transaction->trials[--transaction->trial_count].query);
    return rc;
}

/* Takes the previous attempt's locks, and repeats its reads, in one round. */
static int
lock_and_repeat(struct skein_transaction *transaction)
{
    for (size_t i = 0; i < transaction->check_count; i++) {
        struct check *check = &transaction->checks[i];
        check->part = want(transaction, query_of(check), false);
        if (!check->part)
            return transaction->status;
    }
    int rc = lock_and_check(transaction);
    return transaction->is_outdated ? 0 : rc;
}

/* If another transaction's lock has kept @request out, shows its key to the operator. */
static bool
note_if_blocked(const struct skein_transaction *transaction, struct bytes request)
{
    const uint64_t blocked = transaction->txn->blocked_hash;
    const void *key = NULL;
    size_t key_bytes = CALLBACK(transaction->options->key_of(request.data, request.count, &key));
    if (!key || (blocked != txn_key_hash(key, key_bytes) &&
                 blocked != partition_scope_hash(transaction->adapter, key, key_bytes)))
        return false;
    activity_note_conflict(transaction->adapter->activity, request);
    return true;
}

static void
note_blocked_key(const struct skein_transaction *transaction)
{
    struct wire_reader in = wire_reader_of(transaction->writes.data, transaction->writes.count);
    bool is_done = !transaction->adapter->activity || transaction->txn->blocked_hash == TXN_ALL;
    while (!is_done && wire_left(&in) > 0)
        is_done = note_if_blocked(transaction, txn_get_list(&in));
    for (size_t i = 0; !is_done && i < transaction->check_count; i++)
        is_done = note_if_blocked(transaction, query_of(&transaction->checks[i]));
}

static int
attempt(struct txn *txn, void *arg)
{
    struct skein_transaction *transaction = arg;
    struct partition_map *map = transaction->shard->map;
    transaction->txn = txn;
    transaction->map = map ? partition_map_ref(map) : NULL;
    transaction->status = 0;
    transaction->is_outdated = false;
    int rc = 0;
    if (txn->locks_first && transaction->check_count > 0) {
        rc = lock_and_repeat(transaction);
    } else {
        free_checks(transaction->checks, transaction->check_count);
        transaction->checks = NULL;
        transaction->check_count = 0;
    }
    if (rc == 0)
        rc = run_body(transaction);
    if (rc == -SKEIN_EAGAIN && transaction->is_outdated) {
        txn->coordinator->stats.conflicts++;
        transaction->measure.transaction.conflict_count++;
        txn->locks_first = true;
        rc = run_body(transaction);
    }
    note_blocked_key(transaction);
    transaction->measure.transaction.partition_count = (uint32_t)txn->part_count;
    partition_map_unref(transaction->map);
    return rc;
}

/* A slow transaction is listed under its first write, or else its first read. */
static void
end_measure(struct skein_transaction *transaction)
{
    struct wire_reader in = wire_reader_of(transaction->writes.data, transaction->writes.count);
    size_t count = transaction->check_count;
    struct bytes first = count > 0 ? query_of(transaction->checks) : (struct bytes){0};
    for (; wire_left(&in) > 0; count++) {
        const struct bytes write = txn_get_list(&in);
        if (count == transaction->check_count)
            first = write;
    }
    transaction->measure.more_count = count > 0 ? (uint32_t)count - 1 : 0;
    transaction->measure.transaction.conflict_count += transaction->txn->conflict_count;
    activity_end(&transaction->measure, first);
}

static int
transact(struct skein_partitions *node, struct skein_transaction *transaction, uint64_t deadline_ns)
{
    transaction->node = node;
    transaction->options = partition_api_options(node);
    transaction->adapter = partition_api_adapter(node);
    transaction->shard = partition_api_shard(node);
    if (!transaction->options->transaction_edition)
        return -EOPNOTSUPP;
    int rc = partition_api_pass(node, NULL, deadline_ns);
    if (rc < 0)
        return rc;
    struct txn txn = {.coordinator = partition_coordinator(transaction->shard),
                      .deadline_ns = deadline_ns};
    activity_begin(transaction->adapter->activity, &transaction->measure);
    rc = txn_run(&txn, attempt, transaction);
    end_measure(transaction);
    if (transaction->session && (rc >= 0 || rc == -SKEIN_EREPEATED))
        partition_session_used(transaction->shard, transaction->session);
    free_checks(transaction->checks, transaction->check_count);
    mem_free(transaction->trials);
    wire_writer_deinit(&transaction->writes);
    if (rc == -SKEIN_EFORMAT && transaction->result != rc)
        failure_record(rc, 0, "transaction_edition is not in force yet");
    return rc < 0 ? rc : transaction->result;
}

int
skein_partitions_transact(struct skein_partitions *node, skein_transaction_fn *body, void *arg,
                          uint64_t deadline_ns)
{
    OBJECT_CHECK(node);
    return transact(node, &(struct skein_transaction){.body = body, .arg = arg}, deadline_ns);
}

int
skein_partitions_transact_once(struct skein_partitions *node, uint64_t session, uint64_t sequence,
                               skein_transaction_fn *body, void *arg, uint64_t deadline_ns)
{
    OBJECT_CHECK(node);
    struct skein_transaction transaction = {
        .body = body, .arg = arg, .session = session, .sequence = sequence};
    if (session == 0 || sequence == SESSIONS_OPEN || sequence == SESSIONS_CLOSE)
        return -SKEIN_EINVALID;
    return transact(node, &transaction, deadline_ns);
}
