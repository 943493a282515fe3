/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs a client's batch as a transaction (docs/design/partitions.md). It runs alone unless
 * it writes a contended key. Then it is forwarded (forward.c), or joins a group here (group.c).
 */
#include "kv/server/txn/request.h"

#include "base/amount.h"
#include "base/mem.h"
#include "base/sometimes.h"
#include "base/units.h"
#include "cluster/partition/transport/router.h"
#include "kv/command/command.h"
#include "kv/compat/features.h"
#include "kv/machine/cost/shared.h"
#include "kv/server/blocking/pop.h"
#include "kv/server/turn/submit.h"
#include "kv/server/txn/attempt.h"
#include "skein/shard.h"
#include "skein/timer.h"

#define COMPARED_KEYS_MAX 32u
#define GROUPED_REQUEST_BYTES_MAX (KV_TXN_GROUP_BYTES_MAX / 2)
/* A key stays contended for this long, or for so many commits if that is longer. */
#define HOT_NS SECOND_NS
#define HOT_COMMIT_COUNT 16u
/* Commits are slow if the command timeout has no time for this many. */
#define AMPLE_COMMIT_COUNT 32u
/* Copies of a batch to budget for: the list of its keys, and one command's argument array. */
#define BATCH_COPY_COUNT 4u
#define POP_COMMIT_NS UINT64_C(30000000000)
#define STOP_LOOK_NS UINT64_C(100000000)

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
            kv_shared_is_limit(argv, argc) || kv_txn_is_origin(argv))
            continue;
        if (kv_txn_is_exec_guard(argv, argc)) {
            may_group &= reader.left + 1 == kv_batch_count_of(batch); /* it must come first */
            for (uint32_t i = 2; i + 1 < argc; i += 2)
                txn_put_list(out_keys, argv[i].data, argv[i].count);
            continue;
        }
        /* A command on a whole database would affect all requests of a group. */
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

bool
kv_txn_lists_key(struct bytes keys, uint64_t hash)
{
    struct kv_arg key;
    for (struct wire_reader in = wire_reader_of(keys.data, keys.count); kv_txn_next_key(&in, &key);)
        if (txn_key_hash(key.data, key.count) == hash)
            return true;
    return false;
}

static const struct kv_part *
owner_of(const struct kv_server *server, struct kv_arg key)
{
    return kv_layout_owner(server->layout, kv_slot(key));
}

bool
kv_txn_is_hot(const struct kv_server *server, struct kv_arg key)
{
    return txn_contention_is_hot(&server->txn.contention, bytes_borrow(key.data, key.count),
                                 skein_coarse_now_ns()) ||
           buggify("load.keys_are_hot");
}

void
kv_txn_note_contended(struct kv_server *server, struct kv_arg key, uint64_t wait_count)
{
    server->txn.contention.hot_ns =
        amount_max(HOT_NS, HOT_COMMIT_COUNT * server->txn.coordinator.commit_ns);
    txn_contention_note(&server->txn.contention, bytes_borrow(key.data, key.count), wait_count,
                        skein_coarse_now_ns());
}

static bool
find_hot_key(const struct kv_txn_request *request, struct kv_arg *out_key)
{
    for (struct wire_reader in = kv_txn_keys_of(request); kv_txn_next_key(&in, out_key);)
        if (kv_txn_is_hot(request->conn->server, *out_key))
            return true;
    return false;
}

bool
kv_txn_has_slow_commits(const struct kv_server *server)
{
    return AMPLE_COMMIT_COUNT * server->txn.coordinator.commit_ns >=
           server->options.command_timeout_ns;
}

bool
kv_txn_groups_all(const struct kv_server *server)
{
    return kv_txn_has_slow_commits(server) &&
           txn_contention_is_spreading(&server->txn.contention, skein_coarse_now_ns());
}

/* Whether @request belongs in a group, and because of which key. */
static bool
needs_group(const struct kv_txn_request *request, struct kv_arg *out_key)
{
    struct wire_reader in = kv_txn_keys_of(request);
    return request->may_group &&
           (find_hot_key(request, out_key) ||
            (kv_txn_groups_all(request->conn->server) && kv_txn_next_key(&in, out_key)));
}

int
kv_attempt_use_key(struct kv_attempt *attempt, struct kv_arg key)
{
    const struct kv_server *server = attempt->conn->server;
    struct kv_txn_request *request = attempt->request;
    txn_put_list(&request->keys, key.data, key.count);
    if (!attempt->is_group)
        return request->may_group && kv_txn_is_hot(server, key) ? KV_TXN_RESTART : 0;
    if (attempt->placements)
        kv_attempt_note_placement(attempt, kv_layout_owner(attempt->layout, kv_slot(key)));
    if (kv_attempt_must_regroup(attempt))
        return KV_TXN_RESTART;
    return txn_is_silent(&server->txn.coordinator, owner_of(server, key)->id) ? KV_TXN_RESTART : 0;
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
    return !attempt->is_group && needs_group(attempt->request, &key);
}

void
kv_txn_note_common_key(const struct kv_txn_request *request, const struct kv_txn_request *other)
{
    struct wire_reader own = kv_txn_keys_of(request);
    struct kv_arg key, others_key;
    for (uint32_t i = 0; i < COMPARED_KEYS_MAX && kv_txn_next_key(&own, &key); i++) {
        struct wire_reader in = kv_txn_keys_of(other);
        for (uint32_t k = 0; k < COMPARED_KEYS_MAX && kv_txn_next_key(&in, &others_key); k++) {
            if (!kv_exec_same(key, others_key))
                continue;
            kv_txn_note_contended(request->conn->server, key, 1);
            return;
        }
    }
}

void
kv_attempt_note_conflict(struct kv_attempt *attempt)
{
    struct kv_arg key;
    for (uint32_t i = 0; i < attempt->request_count; i++) {
        struct kv_txn_request *request = attempt->requests[i];
        for (struct wire_reader in = kv_txn_keys_of(request); kv_txn_next_key(&in, &key);) {
            if (txn_key_hash(key.data, key.count) != attempt->txn->blocked_hash)
                continue;
            request->conflict_key.count = 0;
            txn_put_list(&request->conflict_key, key.data, key.count);
            kv_txn_note_contended(attempt->conn->server, key, 1);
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

struct kv_txn_request *
kv_attempt_pop_of(const struct kv_attempt *attempt)
{
    for (uint32_t i = 0; i < attempt->request_count; i++)
        if (attempt->requests[i]->pop_session.id != 0)
            return attempt->requests[i];
    return NULL;
}

/* Whether a client still waits for an element that the attempt may have popped. */
static bool
is_pop_awaited(const struct kv_attempt *attempt)
{
    for (uint32_t i = 0; i < attempt->request_count; i++)
        if (attempt->requests[i]->is_pop && kv_pop_is_awaited(attempt->requests[i]->conn))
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

/* Asks the session of a pop what has become of a commit of which no participant has a record. The
 * lock on the session's number holds the question back until recovery has ended the transaction. */
static int
ask_session(struct kv_attempt *attempt)
{
    struct kv_server *server = attempt->conn->server;
    struct kv_txn_request *pop = kv_attempt_pop_of(attempt);
    int rc = -SKEIN_EUNKNOWN;
    while (pop && rc == -SKEIN_EUNKNOWN && is_pop_awaited(attempt)) {
        (void)!skein_sleep(skein_deadline_in(STOP_LOOK_NS));
        rc = kv_block_session_decide(server, pop->pop_slot, pop->pop_session.id,
                                     pop->pop_session.sequence, (struct bytes){0},
                                     skein_deadline_in(server->options.command_timeout_ns));
    }
    if (rc == 0)
        attempt->txn->phase = TXN_PHASE_SUCCEEDED;
    if (rc == -SKEIN_ECANCELED) /* it was aborted */
        return -SKEIN_EAGAIN;
    return rc == 0 ? 0 : -SKEIN_EUNKNOWN;
}

/* A commit that is not awaited has an unknown outcome, so it gets all the time that every request
 * can spare. A pop gets even more, because it would lose the element. */
int
kv_attempt_commit(struct kv_attempt *attempt)
{
    struct txn *txn = attempt->txn;
    uint64_t deadline_ns = txn->deadline_ns, spared_until_ns = SKEIN_NEVER;
    for (uint32_t i = 0; i < attempt->request_count; i++) {
        const struct kv_txn_request *request = attempt->requests[i];
        spared_until_ns = amount_min(spared_until_ns, request->deadline_ns + request->spare_ns);
        /* A script needs the longer time only if the loop below finds its outcome unknown. */
        if (request->is_pop && kv_pop_surely_takes(request->call->command))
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
    if (rc == -SKEIN_EUNKNOWN)
        rc = ask_session(attempt);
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

/* A write in a session that joins no group would read a contended key in vain without its lock. */
static bool
locks_first(const struct kv_attempt *attempt)
{
    struct kv_arg key;
    return !attempt->is_group && attempt->requests[0]->call->session &&
           find_hot_key(attempt->requests[0], &key);
}

uint64_t
kv_attempt_deadline_ns(const struct kv_attempt *attempt)
{
    uint64_t deadline_ns = SKEIN_NEVER;
    for (uint32_t i = 0; i < attempt->request_count; i++)
        deadline_ns = amount_min(deadline_ns, attempt->requests[i]->deadline_ns);
    return deadline_ns;
}

int
kv_attempt_transact(struct kv_attempt *attempt, int (*body)(struct txn *txn, void *attempt))
{
    struct kv_txn_request *first = attempt->requests[0];
    struct kv_server *server = first->conn->server;
    uint64_t deadline_ns = kv_attempt_deadline_ns(attempt);
    struct txn txn = {
        .coordinator = &server->txn.coordinator,
        .deadline_ns = deadline_ns,
        .level = first->call->level == REPLICA_STALE ? REPLICA_FOLLOWER : first->call->level,
        .locks_first = locks_first(attempt),
        .is_timed = true,
        .renews_locks = true,
        .never_waits_first = !attempt->is_group && (first->may_group || yields(first)),
        .is_uncounted = true};
    attempt->conn = first->conn;
    attempt->txn = &txn;
    attempt->limits = limits_of(first);
    attempt->writes = first->call->kind == REPLICA_WRITE;
    int rc = txn_run(&txn, body, attempt);
    /* The time that txn_allow has added. */
    uint64_t allowed_ns = txn.deadline_ns - deadline_ns;
    for (uint32_t i = 0; i < attempt->request_count; i++) {
        struct kv_txn_request *request = attempt->requests[i];
        request->deadline_ns += allowed_ns;
        request->has_succeeded = txn.phase == TXN_PHASE_SUCCEEDED;
        request->measured.partition_count = attempt->used_count;
        request->measured.conflict_count += txn.conflict_count;
    }
    attempt->txn = NULL;
    if (rc == -SKEIN_ETIMEDOUT && txn.is_late)
        return KV_TXN_LATE;
    return rc == -SKEIN_ENOLEADER && attempt->awaits_pruning ? KV_TXN_PRUNING : rc;
}

static int
attempt_alone(struct txn *txn, void *arg)
{
    struct kv_attempt *attempt = arg;
    int rc = kv_attempt_run(attempt);
    if (rc != -SKEIN_EAGAIN)
        return rc;
    kv_attempt_note_conflict(attempt);
    const struct kv_txn_bulk *bulk = attempt->request->bulk;
    if (bulk && bulk->is_shared && (txn->has_stuck_rival || txn_has_silent_part(txn)))
        return -SKEIN_EBUSY;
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
    int rc = kv_attempt_transact(&attempt, attempt_alone);
    if (rc != -SKEIN_EFORMAT || !is_in_doubt ||
        !kv_server_await(server, KV_FEATURE_TXN_TIME, request->deadline_ns))
        return rc;
    skein_assert(!request->has_succeeded);
    return kv_attempt_transact(&attempt, attempt_alone);
}

/* ---- a request ---- */

/* A request that needs a silent partition waits here, so that it does not hold up a group. */
static int
await_partitions(const struct kv_txn_request *request)
{
    struct kv_server *server = request->conn->server;
    struct txn_coordinator *coordinator = &server->txn.coordinator;
    struct wire_reader in = kv_txn_keys_of(request);
    struct kv_arg key;
    int rc = 0;
    while (rc == 0 && coordinator->silent_count > 0 && kv_txn_next_key(&in, &key))
        if (txn_is_silent(coordinator, owner_of(server, key)->id))
            rc = txn_await_partition(coordinator, owner_of(server, key)->id, request->deadline_ns);
    return rc;
}

static int
run_contended(struct kv_txn_request *request, struct kv_arg key)
{
    request->conflict_key.count = 0;
    txn_put_list(&request->conflict_key, key.data, key.count);
    return kv_txn_forward(request, key) ? request->status : kv_txn_run_in_group(request, key);
}

/* A pop gets its session before it takes a lock or joins a group, which would have to wait. */
static int
acquire_session(struct kv_txn_request *request)
{
    struct kv_batch_reader batch;
    struct kv_arg *argv = NULL;
    size_t capacity = 0;
    if (!request->is_pop || request->pop_session.id != 0)
        return 0;
    uint64_t begun_ns = skein_now_ns();
    int rc = kv_batch_open(&batch, request->call->command);
    skein_assert(rc == 0);
    request->pop_slot = kv_txn_home_slot(batch, &argv, &capacity);
    mem_free(argv);
    rc = kv_block_session_acquire(request->conn->server,
                                  (struct kv_slots){request->pop_slot, request->pop_slot}, false,
                                  request->deadline_ns, &request->pop_session);
    if (rc == 0) /* on slow disks, the commit that opens a session must not make the pop fail */
        request->deadline_ns += skein_now_ns() - begun_ns;
    return rc < 0 && skein_cancelled() ? -SKEIN_ECANCELED : rc;
}

void
kv_txn_give_time_back(struct kv_txn_request *request, uint64_t lost_ns)
{
    const struct kv_server *server = request->conn->server;
    if (request->is_served || !kv_txn_has_slow_commits(server))
        return;
    lost_ns = amount_min(lost_ns, server->options.command_timeout_ns / 2 - request->given_back_ns);
    request->given_back_ns += lost_ns;
    request->deadline_ns += lost_ns;
}

static int
run_request(struct kv_txn_request *request)
{
    for (;;) {
        struct kv_arg key = {0};
        int rc = request->may_group ? await_partitions(request) : 0;
        if (rc == 0)
            rc = acquire_session(request);
        if (rc < 0)
            return rc;
        uint64_t begun_ns = skein_coarse_now_ns();
        if (needs_group(request, &key))
            rc = run_contended(request, key);
        else
            rc = run_alone(request);
        if (rc != KV_TXN_RESTART)
            return rc;
        if (request->is_withdrawn || skein_cancelled())
            return -SKEIN_ECANCELED;
        kv_txn_give_time_back(request, skein_now_ns() - begun_ns);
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
    txn_contention_count_write(&server->txn.contention);
    kv_txn_note_contended(server, key, 0);
    return kv_txn_run_in_group(request, key);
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
    /* Before this edition, a participant's record holds only one session. */
    may_group &= !call->session || kv_server_edition(conn->server) >= KV_EDITION_RECEIPTS;
    request.may_group = kv_txn_list_keys(call->command, &request.keys) && may_group &&
                        call->kind == REPLICA_WRITE &&
                        call->command.count <= GROUPED_REQUEST_BYTES_MAX &&
                        kv_server_has(conn->server, KV_FEATURE_TXN_TIME);
    request.named_bytes = request.keys.count;
    if (request.may_group)
        txn_contention_count_write(&conn->server->txn.contention);
    request.is_pop = conn->is_popping;
    stats->started++;
    sometimes("txn.begun");
    uint64_t begun_ns = skein_coarse_now_ns();
    int rc = kv_txn_explain_request(&request, run_request(&request), begun_ns);
    sometimes_if(request.measured.conflict_count > 0 || request.has_shared, "txn.contended");
    if (request.has_succeeded)
        stats->committed++;
    else if (rc == -SKEIN_EUNKNOWN)
        stats->unknown++;
    else
        stats->aborted++;
    kv_measure_note_transaction(request.measured);
    kv_block_session_release(&request.pop_session, rc,
                             request.was_forwarded ? request.reply.count : 0);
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
    wire_writer_deinit(&request->shared_keys);
    wire_writer_deinit(&request->stopped);
    wire_writer_deinit(&request->undone);
    wire_writer_deinit(&request->receipt.pieces);
    wire_writer_deinit(&request->reply);
}
