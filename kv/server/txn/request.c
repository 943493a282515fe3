/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs a client's batch as a transaction (docs/design/0049-transactions.md). A write on a contended
 * key joins that key's open group, or opens one and leads it. The leader waits for the key's lock,
 * closes the group, and runs all its requests in its own fiber, as one transaction:
 *
 *   FREE -> WAITING -> RUNNING -> FREE
 *
 * 1. A request is in at most one group, and its fiber does not return while it is RUNNING.
 * 2. All requests of a group were waiting at once, so any order among them is linearizable.
 * 3. They share a success or an unknown outcome. After any other end nothing is applied, and each
 *    begins again, so that no client gets another's error.
 *
 * Groups are only in memory. To the participants and to recovery, a group is one transaction.
 */
#include "kv/server/txn/request.h"

#include "base/amount.h"
#include "base/mem.h"
#include "base/sometimes.h"
#include "cluster/partition/transport/router.h"
#include "kv/command/command.h"
#include "kv/compat/features.h"
#include "kv/machine/cost/shared.h"
#include "kv/server/blocking/block_session.h"
#include "kv/server/turn/submit.h"
#include "kv/server/txn/attempt.h"
#include "skein/shard.h"
#include "skein/timer.h"

#define GROUP_REQUESTS_MAX 256u
#define STALLED_GROUPS_MAX 3u
#define COMPARED_KEYS_MAX 32u
#define GROUP_BYTES_MAX ((size_t)4 << 20)
#define GROUPED_REQUEST_BYTES_MAX (GROUP_BYTES_MAX / 2)
/* Copies of a batch to budget for: the list of its keys, and one command's argument array. */
#define BATCH_COPY_COUNT 4u
#define RETURN_NS_MAX UINT64_C(3000000)
#define POP_COMMIT_NS UINT64_C(30000000000)
#define STOP_LOOK_NS UINT64_C(100000000)

struct kv_txn_group {
    struct kv_txn_group *next; /* the next older group */
    struct bytes key;
    bool is_open;
    size_t bytes;
    uint64_t opened_ns;
    /* await_previous_clients waits until the group has this many requests. It is UINT32_MAX until
     * the previous group ends. */
    uint32_t awaited_count;
    struct kv_attempt attempt;
    struct kv_txn_request *requests[GROUP_REQUESTS_MAX]; /* the first request leads the group */
};

/* ---- keys ---- */

bool
kv_txn_list_keys(struct bytes batch, struct wire_writer *out_keys)
{
    struct kv_batch_reader reader;
    struct kv_arg *argv = NULL;
    size_t capacity = 0;
    uint32_t argc;
    bool may_group = true;
    if (kv_batch_open(&reader, batch) < 0)
        return false;
    while (kv_batch_next(&reader, &argv, &capacity, &argc) == 0) {
        const struct kv_command *command = kv_data_command_find(argv[0]);
        if (command->special == KV_SPECIAL_PUBLISH || command->special == KV_SPECIAL_WAITER ||
            kv_shared_is_limit(argv, argc))
            continue;
        /* A request with a WATCH guard, a tracking origin or a command on a whole database joins no
         * group, because those would affect all requests of the group. */
        if (command->internal || !kv_command_has_keys(command)) {
            may_group = false;
            continue;
        }
        struct kv_key_range keys = kv_command_keys(command, argv, argc);
        for (uint32_t n = 0, count = kv_key_count(keys); n < count; n++)
            txn_put_list(out_keys, argv[kv_key_at(keys, n)].data, argv[kv_key_at(keys, n)].count);
    }
    mem_free(argv);
    return may_group;
}

static struct wire_reader
keys_of(const struct kv_txn_request *request)
{
    return wire_reader_of(request->keys.data, request->keys.count);
}

static const struct kv_part *
owner_of(const struct kv_server *server, struct kv_arg key)
{
    return kv_layout_owner(server->layout, kv_slot(key));
}

static bool
is_hot(const struct kv_server *server, struct kv_arg key)
{
    return kv_contention_is_hot(&server->txn.contention, key, skein_coarse_now_ns()) ||
           buggify("load.keys_are_hot");
}

/* Chooses the request's first contended key in the order of locking. Coordinators that know the
 * same conflicts thus wait at the same lock. */
static bool
find_hot_key(const struct kv_txn_request *request, struct kv_arg *out_key)
{
    const struct kv_server *server = request->conn->server;
    uint64_t lowest = UINT64_MAX;
    struct kv_arg key;
    for (struct wire_reader in = keys_of(request); kv_txn_next_key(&in, &key);) {
        if (!is_hot(server, key))
            continue;
        uint64_t rank =
            (uint64_t)owner_of(server, key)->id << 32 | txn_key_hash(key.data, key.count) >> 32;
        if (rank < lowest) {
            lowest = rank;
            *out_key = key;
        }
    }
    return lowest != UINT64_MAX;
}

int
kv_attempt_use_key(struct kv_attempt *attempt, struct kv_arg key)
{
    const struct kv_server *server = attempt->conn->server;
    struct kv_txn_request *request = attempt->request;
    txn_put_list(&request->keys, key.data, key.count);
    if (attempt->is_group)
        return txn_is_silent(&server->txn.coordinator, owner_of(server, key)->id) ? KV_TXN_RESTART
                                                                                  : 0;
    return request->may_group && is_hot(server, key) ? KV_TXN_RESTART : 0;
}

int
kv_attempt_return_served(struct kv_attempt *attempt)
{
    for (uint32_t i = 0; i < attempt->request_count; i++) {
        if (attempt->requests[i]->is_served) {
            attempt->request->may_group = false;
            return KV_TXN_RESTART;
        }
    }
    return 0;
}

bool
kv_attempt_should_join(const struct kv_attempt *attempt)
{
    struct kv_arg key;
    return !attempt->is_group && attempt->request->may_group &&
           find_hot_key(attempt->request, &key);
}

void
kv_txn_note_common_key(const struct kv_txn_request *request, const struct kv_txn_request *other)
{
    struct wire_reader own = keys_of(request);
    struct kv_arg key, others_key;
    for (uint32_t i = 0; i < COMPARED_KEYS_MAX && kv_txn_next_key(&own, &key); i++) {
        struct wire_reader in = keys_of(other);
        for (uint32_t k = 0; k < COMPARED_KEYS_MAX && kv_txn_next_key(&in, &others_key); k++) {
            if (!kv_exec_same(key, others_key))
                continue;
            kv_contention_note(&request->conn->server->txn.contention, key, 1,
                               skein_coarse_now_ns());
            return;
        }
    }
}

/* Finds the name of the key at which an attempt has failed, and notes it as contended. */
static void
note_conflict(struct kv_attempt *attempt)
{
    struct kv_arg key;
    for (uint32_t i = 0; i < attempt->request_count; i++) {
        struct kv_txn_request *request = attempt->requests[i];
        for (struct wire_reader in = keys_of(request); kv_txn_next_key(&in, &key);) {
            if (txn_key_hash(key.data, key.count) != attempt->txn->blocked_hash)
                continue;
            request->conflict_key.count = 0;
            txn_put_list(&request->conflict_key, key.data, key.count);
            kv_contention_note(&attempt->conn->server->txn.contention, key, 1,
                               skein_coarse_now_ns());
            return;
        }
    }
}

/* ---- one transaction ---- */

static struct kv_limits
limits_of(const struct kv_txn_request *request)
{
    struct kv_batch_reader reader;
    int rc = kv_batch_open(&reader, request->call->command);
    skein_assert(rc == 0);
    return reader.limits;
}

static bool
is_of_blocked_client(const struct kv_txn_request *request)
{
    struct kv_batch_reader reader;
    struct kv_arg name;
    uint32_t argc;
    return kv_batch_open(&reader, request->call->command) == 0 &&
           kv_batch_skim(&reader, &name, 1, &argc) == 0 && name.count == 1 &&
           name.data[0] == KV_INTERNAL_WAITER;
}

/* Whether a client still waits for an element that the attempt may have popped. */
static bool
is_pop_awaited(const struct kv_attempt *attempt)
{
    for (uint32_t i = 0; i < attempt->request_count; i++)
        if (kv_conn_awaits_pop(attempt->requests[i]->conn))
            return !attempt->conn->server->stopping;
    return false;
}

/* Whether some participant has not answered the COMMIT, and so may yet tell its outcome. */
static bool
lacks_answer(const struct txn *txn)
{
    for (uint32_t i = 0; i < txn->part_count; i++)
        if (txn->parts[i]->status < 0)
            return true;
    return false;
}

/* A commit that is not awaited has an unknown outcome, so it gets all the time that every request
 * can spare. A blocking command gets even more, because its pop would lose the element. */
int
kv_attempt_commit(struct kv_attempt *attempt)
{
    struct txn *txn = attempt->txn;
    uint64_t deadline_ns = txn->deadline_ns, spared_until_ns = SKEIN_NEVER;
    for (uint32_t i = 0; i < attempt->request_count; i++) {
        const struct kv_txn_request *request = attempt->requests[i];
        spared_until_ns = amount_min(spared_until_ns, request->deadline_ns + request->spare_ns);
        if (is_of_blocked_client(request))
            txn->deadline_ns = amount_max(deadline_ns, skein_deadline_in(POP_COMMIT_NS));
    }
    txn->deadline_ns = amount_max(txn->deadline_ns, spared_until_ns);
    skein_shield(true); /* other clients' writes may share this commit, and need its replies */
    int rc = txn_commit(txn);
    while (rc == -SKEIN_EUNKNOWN && lacks_answer(txn) && is_pop_awaited(attempt)) {
        (void)!skein_sleep(skein_deadline_in(STOP_LOOK_NS));
        txn->phase = TXN_PHASE_PREPARED; /* a participant ignores a second COMMIT */
        txn->deadline_ns = skein_deadline_in(POP_COMMIT_NS);
        rc = txn_commit(txn);
    }
    skein_shield(false);
    txn->deadline_ns = deadline_ns;
    return rc;
}

struct round {
    struct kv_server *server;
    struct txn_call *calls;
    uint32_t count;
    uint64_t deadline_ns;
    bool has_ended;
    struct skein_waitq ended;
};

/* Sends the calls of one round, and waits for their answers. Without a partition map, a partition's
 * id is its index in the layout. */
static void
round_main(void *arg)
{
    struct round *round = arg;
    struct kv_server *server = round->server;
    struct txn_call *calls = round->calls;
    if (server->layout->epoch) {
        partition_call_each(server->partitions, calls, round->count, round->deadline_ns);
    } else {
        struct kv_call *own = mem_alloc(round->count * sizeof(*own));
        for (uint32_t i = 0; i < round->count; i++)
            own[i] =
                (struct kv_call){server->layout->parts[calls[i].partition].slots, calls[i].call};
        kv_submit_all(server, own, round->count, round->deadline_ns);
        for (uint32_t i = 0; i < round->count; i++)
            calls[i].call = own[i].call;
        mem_free(own);
    }
    round->has_ended = true;
    skein_wake_all(&round->ended);
}

static bool
is_commit(const struct replica_call *call)
{
    struct txn_request request;
    return call->session == TXN_SESSION && txn_request_decode(call->command, &request) &&
           request.op == TXN_COMMIT;
}

/* A commit ignores cancellation, so a long commit runs on a separate fiber that can be
 * cancelled. It then delays a shutdown no longer than any other write does, and recovery
 * completes it. */
void
kv_txn_call_all(struct kv_server *server, struct txn_call *calls, uint32_t count,
                uint64_t deadline_ns)
{
    struct round round = {server, calls, count, deadline_ns};
    uint64_t usual_ns = skein_deadline_in(server->options.command_timeout_ns);
    struct skein_scope scope;
    skein_scope_init(&scope);
    skein_waitq_init(&round.ended);
    if (deadline_ns <= usual_ns || count == 0 || !is_commit(&calls->call) ||
        skein_spawn(&scope, "long commit", round_main, &round, SKEIN_STACK_LARGE) < 0) {
        round_main(&round);
        return;
    }
    skein_shield(true);
    if (!round.has_ended)
        (void)!skein_wait(&round.ended, usual_ns);
    while (!round.has_ended && !server->stopping)
        (void)!skein_wait(&round.ended, skein_deadline_in(STOP_LOOK_NS));
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    skein_shield(false);
    /* Report failures as unknown outcomes when stopping, because after a refusal the coordinator
     * would start another round. */
    for (uint32_t i = 0; i < count && server->stopping; i++)
        if (calls[i].call.status < 0)
            calls[i].call.status = -SKEIN_EUNKNOWN;
}

static bool
yields(const struct kv_txn_request *request)
{
    return request->bulk && request->bulk->yields;
}

/* Runs @body as the transaction of the attempt's requests. */
static int
transact(struct kv_attempt *attempt, int (*body)(struct txn *txn, void *attempt))
{
    struct kv_txn_request *first = attempt->requests[0];
    struct kv_server *server = first->conn->server;
    struct txn txn = {.coordinator = &server->txn.coordinator,
                      .deadline_ns = first->deadline_ns,
                      .level = first->call->level == REPLICA_STALE ? REPLICA_FOLLOWER
                                                                   : first->call->level,
                      .locks_first = attempt->is_group,
                      .is_timed = true,
                      .renews_locks = true,
                      .never_waits_first = first->may_group || yields(first),
                      .is_uncounted = true};
    attempt->conn = first->conn;
    attempt->txn = &txn;
    attempt->limits = limits_of(first);
    attempt->writes = first->call->kind == REPLICA_WRITE;
    int rc = txn_run(&txn, body, attempt);
    /* The time that txn_allow has added. */
    uint64_t allowed_ns = txn.deadline_ns - first->deadline_ns;
    for (uint32_t i = 0; i < attempt->request_count; i++) {
        struct kv_txn_request *request = attempt->requests[i];
        request->deadline_ns += allowed_ns;
        request->has_succeeded = txn.phase == TXN_PHASE_SUCCEEDED;
        request->measured.partition_count = attempt->used_count;
        request->measured.conflict_count += txn.conflict_count;
    }
    attempt->txn = NULL;
    return rc == -SKEIN_ENOLEADER && attempt->awaits_pruning ? KV_TXN_PRUNING : rc;
}

static int
attempt_alone(struct txn *txn, void *arg)
{
    struct kv_attempt *attempt = arg;
    int rc = kv_attempt_run(attempt);
    if (rc != -SKEIN_EAGAIN)
        return rc;
    note_conflict(attempt);
    if (!kv_attempt_should_join(attempt) && !yields(attempt->request))
        return rc;
    txn->coordinator->stats.conflicts++;
    txn->conflict_count++;
    return yields(attempt->request) ? -SKEIN_EBUSY : KV_TXN_RESTART;
}

/* A node that has just started does not know the partitions' editions, so it finds out by trying. A
 * partition whose edition is too old applies nothing. */
static int
run_alone(struct kv_txn_request *request)
{
    struct kv_server *server = request->conn->server;
    struct kv_attempt attempt = {.requests = &request, .request_count = 1};
    bool is_in_doubt = !kv_server_has(server, KV_FEATURE_TXN_TIME);
    int rc = transact(&attempt, attempt_alone);
    if (rc != -SKEIN_EFORMAT || !is_in_doubt ||
        !kv_server_await(server, KV_FEATURE_TXN_TIME, request->deadline_ns))
        return rc;
    skein_assert(!request->has_succeeded);
    return transact(&attempt, attempt_alone);
}

/* ---- groups ---- */

/* Finds the latest transaction group on @key whose size limits equal those of @request. They can
 * differ, because forwarded requests carry the limits of their own nodes. */
static struct kv_txn_group *
find_group(const struct kv_txn_request *request, struct kv_arg key)
{
    struct kv_txn_group *group = request->conn->server->txn.groups;
    for (; group; group = group->next)
        if (kv_exec_same(key, (struct kv_arg){group->key.data, group->key.count}) &&
            memcmp(group->requests[0]->call->command.data + 1, request->call->command.data + 1,
                   KV_BATCH_LIMITS_BYTES - 1) == 0)
            break;
    return group;
}

static void
close_group(struct kv_txn_group *group)
{
    struct kv_server_txn *own = &group->attempt.conn->server->txn;
    uint32_t count = group->attempt.request_count;
    skein_assert(group->is_open);
    group->is_open = false;
    for (uint32_t i = 0; i < count; i++) {
        skein_assert(group->requests[i]->state == KV_TXN_WAITING);
        group->requests[i]->state = KV_TXN_RUNNING;
    }
    /* Count a group's size as contention on its key. Groups prevent conflicts, so the key would
     * otherwise stop counting as contended. */
    if (count > 1)
        kv_contention_note(&own->contention, (struct kv_arg){group->key.data, group->key.count},
                           count, skein_coarse_now_ns());
}

static int
lock_hot_keys(struct txn *txn, const struct kv_txn_request *request)
{
    const struct kv_server *server = request->conn->server;
    struct kv_arg key;
    for (struct wire_reader in = keys_of(request); kv_txn_next_key(&in, &key);) {
        if (!is_hot(server, key))
            continue;
        const struct kv_part *part = owner_of(server, key);
        txn_want(txn_part(txn, part->id, part->generation), txn_key_hash(key.data, key.count),
                 true);
    }
    return txn_lock(txn);
}

/* Waits briefly for the previous group's clients to send their next requests. The lock arrives just
 * before those clients get their replies. Without this wait, they and this group's clients would
 * alternate, and pay for two transactions instead of one. */
static void
await_previous_clients(struct kv_txn_group *group)
{
    uint64_t took_ns = skein_now_ns() - group->opened_ns;
    if (group->attempt.request_count < group->awaited_count &&
        group->attempt.request_count < GROUP_REQUESTS_MAX)
        (void)!skein_wait(&group->requests[0]->freed,
                          skein_deadline_in(took_ns < RETURN_NS_MAX ? took_ns : RETURN_NS_MAX));
}

/* The first attempt waits only for the contended keys. After a conflict, the next waits for all
 * keys, as any transaction does. */
static int
attempt_as_group(struct txn *txn, void *arg)
{
    struct kv_txn_group *group = BASE_CONTAINER_OF(arg, struct kv_txn_group, attempt);
    int rc = 0;
    if (group->is_open) {
        buggify_pause("txn.group_opened");
        if ((rc = lock_hot_keys(txn, group->requests[0])) == 0) {
            await_previous_clients(group);
            close_group(group);
        }
    }
    if (rc == 0)
        rc = kv_attempt_run(&group->attempt);
    if (rc != -SKEIN_EAGAIN)
        return rc;
    note_conflict(&group->attempt);
    if (!txn_has_silent_part(txn))
        return rc;
    /* A request that stalls repeatedly runs alone, because only the requests that need the silent
     * partition should wait for it. Their keys usually identify those requests, but not if they
     * need the partition for a sharded message. */
    for (uint32_t i = 0; i < group->attempt.request_count; i++)
        if (++group->requests[i]->stalled_count >= STALLED_GROUPS_MAX)
            group->requests[i]->may_group = false;
    return KV_TXN_RESTART;
}

static void
end_group(struct kv_txn_group *group, int rc)
{
    uint32_t count = group->attempt.request_count;
    bool is_shared = rc == 0 || rc == -SKEIN_EUNKNOWN || count == 1; /* invariant 3 */
    /* If only the leading request timed out or was cancelled, the others may still be grouped. */
    bool is_leaders = rc == -SKEIN_ECANCELED || skein_now_ns() >= group->requests[0]->deadline_ns;
    sometimes_if(count > 1 && rc == 0, "txn.group_committed");
    sometimes_if(!is_shared, "txn.group_dissolved");
    sometimes_if(count > 1 && rc == -SKEIN_EUNKNOWN, "txn.group_outcome_unknown");
    for (uint32_t i = 0; i < count; i++) {
        struct kv_txn_request *request = group->requests[i];
        skein_assert(request->state == KV_TXN_RUNNING && (is_shared || !request->has_succeeded));
        request->has_shared = count > 1;
        request->status = is_shared ? rc : KV_TXN_RESTART;
        if (rc != KV_TXN_RESTART && !is_leaders)
            request->may_group = false;
        request->state = KV_TXN_FREE;
        skein_wake_all(&request->freed);
    }
}

static void
add_to_group(struct kv_txn_group *group, struct kv_txn_request *request)
{
    skein_assert(group->is_open && request->state == KV_TXN_FREE);
    group->requests[group->attempt.request_count++] = request;
    group->bytes += request->call->command.count;
    request->state = KV_TXN_WAITING;
    if (group->attempt.request_count == group->awaited_count ||
        group->attempt.request_count == GROUP_REQUESTS_MAX)
        skein_wake_all(&group->requests[0]->freed);
}

static void
leave_group(struct kv_txn_group *group, struct kv_txn_request *request)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < group->attempt.request_count; i++)
        if (group->requests[i] != request)
            group->requests[count++] = group->requests[i];
    skein_assert(group->is_open && count + 1 == group->attempt.request_count);
    sometimes("txn.group_left");
    group->attempt.request_count = count;
    request->state = KV_TXN_FREE;
    request->status = KV_TXN_RESTART;
}

static void
lead_group(struct kv_txn_request *request, struct kv_arg key, bool has_previous)
{
    struct kv_server_txn *own = &request->conn->server->txn;
    struct kv_txn_group *group = mem_alloc(sizeof(*group));
    *group = (struct kv_txn_group){own->groups,
                                   bytes_copy(key.data, key.count),
                                   .is_open = true,
                                   .opened_ns = skein_now_ns(),
                                   .awaited_count = has_previous ? UINT32_MAX : 0,
                                   .attempt = {.requests = group->requests, .is_group = true}};
    own->groups = group;
    add_to_group(group, request);
    int rc = transact(&group->attempt, attempt_as_group);
    if (group->is_open)
        close_group(group);
    end_group(group, rc);
    struct kv_txn_group **place = &own->groups;
    while (*place != group)
        place = &(*place)->next;
    *place = group->next;
    struct kv_txn_group *next =
        find_group(request, (struct kv_arg){group->key.data, group->key.count});
    if (next)
        next->awaited_count = next->attempt.request_count + group->attempt.request_count;
    bytes_unref(&group->key);
    mem_free(group);
}

static void
follow_group(struct kv_txn_group *group, struct kv_txn_request *request)
{
    int rc = 0;
    add_to_group(group, request);
    while (request->state != KV_TXN_FREE && rc == 0)
        rc = skein_wait(&request->freed, request->deadline_ns);
    if (request->state == KV_TXN_WAITING)
        leave_group(group, request);
    request->is_withdrawn = rc == -SKEIN_ECANCELED;
    skein_shield(true);
    while (request->state == KV_TXN_RUNNING) /* invariant 1 */
        (void)!skein_wait(&request->freed, SKEIN_NEVER);
    skein_shield(false);
}

static int
run_in_group(struct kv_txn_request *request, struct kv_arg key)
{
    request->conflict_key.count = 0;
    txn_put_list(&request->conflict_key, key.data, key.count);
    if (kv_txn_forward(request, key))
        return request->status;
    struct kv_txn_group *group = find_group(request, key);
    if (group && group->is_open && group->attempt.request_count < GROUP_REQUESTS_MAX &&
        group->bytes < GROUP_BYTES_MAX)
        follow_group(group, request);
    else
        lead_group(request, key, group && !group->is_open);
    return request->status;
}

/* ---- a request ---- */

/* A request that needs a silent partition waits here, so that it does not hold up a group. */
static int
await_partitions(const struct kv_txn_request *request)
{
    struct kv_server *server = request->conn->server;
    struct txn_coordinator *coordinator = &server->txn.coordinator;
    struct wire_reader in = keys_of(request);
    struct kv_arg key;
    int rc = 0;
    while (rc == 0 && coordinator->silent_count > 0 && kv_txn_next_key(&in, &key))
        if (txn_is_silent(coordinator, owner_of(server, key)->id))
            rc = txn_await_partition(coordinator, owner_of(server, key)->id, request->deadline_ns);
    return rc;
}

static int
run_request(struct kv_txn_request *request)
{
    for (;;) {
        struct kv_arg key = {0};
        int rc = request->may_group ? await_partitions(request) : 0;
        if (rc < 0)
            return rc;
        if (request->may_group && find_hot_key(request, &key))
            rc = run_in_group(request, key);
        else
            rc = run_alone(request);
        if (rc != KV_TXN_RESTART)
            return rc;
        if (request->is_withdrawn || skein_cancelled())
            return -SKEIN_ECANCELED;
        if (skein_now_ns() >= request->deadline_ns)
            return await_partitions(request) < 0 ? -SKEIN_ENOLEADER : -SKEIN_EBUSY;
    }
}

int
kv_txn_run_served(struct kv_txn_request *request, struct kv_arg key)
{
    struct kv_server *server = request->conn->server;
    txn_put_list(&request->keys, key.data, key.count);
    if (await_partitions(request) < 0)
        return KV_TXN_RESTART;
    kv_contention_note(&server->txn.contention, key, 0, skein_coarse_now_ns());
    (void)find_hot_key(request, &key);
    return run_in_group(request, key);
}

static int
submit(struct kv_conn *conn, struct replica_call *call, bool may_group,
       const struct kv_txn_bulk *bulk, uint64_t deadline_ns)
{
    kv_tracking_note_spanning(conn);
    struct txn_stats *stats = &conn->server->txn.coordinator.stats;
    struct kv_txn_request request = {conn, call, deadline_ns, .bulk = bulk};
    skein_assert(!call->reply.buf && call->reply.count == 0);
    if (!kv_server_transacts(conn->server))
        return call->status = -SKEIN_EMOVED;
    if (!spare_allows(BATCH_COPY_COUNT * call->command.count))
        return call->status = KV_TXN_NO_ROOM;
    skein_waitq_init(&request.freed);
    /* A write with a session joins no group, because a participant's record holds only one
     * session. */
    request.may_group = kv_txn_list_keys(call->command, &request.keys) && may_group &&
                        call->kind == REPLICA_WRITE && !call->session &&
                        call->command.count <= GROUPED_REQUEST_BYTES_MAX &&
                        kv_server_has(conn->server, KV_FEATURE_TXN_TIME);
    request.named_bytes = request.keys.count;
    stats->started++;
    sometimes("txn.begun");
    int rc = kv_txn_explain_request(&request, run_request(&request));
    sometimes_if(request.measured.conflict_count > 0 || request.has_shared, "txn.contended");
    if (request.has_succeeded)
        stats->committed++;
    else if (rc == -SKEIN_EUNKNOWN)
        stats->unknown++;
    else
        stats->aborted++;
    kv_measure_note_transaction(request.measured);
    if (rc == 0 || (rc == -SKEIN_EUNKNOWN && request.has_succeeded && !may_group))
        call->reply = spare_take(&request.reply);
    kv_txn_request_deinit(&request);
    return call->status = rc;
}

int
kv_txn_submit(struct kv_conn *conn, struct replica_call *call, uint64_t deadline_ns)
{
    return submit(conn, call, true, NULL, deadline_ns);
}

int
kv_txn_submit_alone(struct kv_conn *conn, struct replica_call *call, uint64_t deadline_ns)
{
    return submit(conn, call, false, NULL, deadline_ns);
}

int
kv_txn_submit_bulk(struct kv_conn *conn, struct replica_call *call, const struct kv_txn_bulk *bulk,
                   uint64_t deadline_ns)
{
    return submit(conn, call, false, bulk, deadline_ns);
}

void
kv_txn_request_deinit(struct kv_txn_request *request)
{
    wire_writer_deinit(&request->keys);
    wire_writer_deinit(&request->conflict_key);
    wire_writer_deinit(&request->stopped);
    wire_writer_deinit(&request->undone);
    wire_writer_deinit(&request->reply);
}
