/* SPDX-License-Identifier: Apache-2.0 */
/*
 * All groups form at the leader of the partition that has slot 0, so that the clients of all nodes
 * and shards share them, whichever of the contended keys they write.
 *
 * 1. A request is forwarded again only if it has come back undone, or if its receipt shows that it
 *    will never be applied (receipt.c).
 * 2. The coordinator tries it in one group. If that applies nothing, the client's server runs the
 *    request itself, and so explains all errors but a session's refusal.
 * 3. It commits only if no participant's order version (replica/order.h) has changed since before
 *    it was sent, so it cannot follow a write that its client made after giving up. The
 *    coordinator's *view* is a number that grows whenever it learns of a new version.
 *    A request names the last view that its sender was told, and the coordinator must have known
 *    the versions of the request's partitions by then.
 * 4. A receipt can be lost, and a popped element with it. So a script or a MULTI that may pop is
 *    forwarded in its borrowed session, which keeps the reply.
 *
 *   request: u8 KV_SERVE_TRANSACTION | u8 the edition of all partitions | list: the key | the batch
 *   reply:   nothing if it was not applied; else u32 partitions | u32 conflicts |
 *            list: the keys that are still contended | the batch's reply
 *
 * If the edition has the bit HAS_VIEW, a u64 view follows it, and another precedes the reply. From
 * edition 9 on, the request's view is followed by its receipt (u64 origin | u64 number | u32
 * partition), by the u64 nanoseconds of the sender's commits if it has just met a conflict, and by
 * the u64 session and the u64 sequence of the write, or zeros.
 */
#include "base/amount.h"
#include "base/audit_act.h"
#include "base/mem.h"
#include "base/mutation.h"
#include "base/sometimes.h"
#include "base/units.h"
#include "cluster/partition/node.h"
#include "cluster/partition/transport/receipt.h"
#include "cluster/partition/transport/router.h"
#include "kv/command/command.h"
#include "kv/command/edition.h"
#include "kv/command/service.h"
#include "kv/server/blocking/pop.h"
#include "kv/server/timeouts.h"
#include "kv/server/txn/attempt.h"
#include "replica/inspect.h"
#include "replica/order.h"
#include "replica/replica.h"
#include "skein/group.h"
#include "skein/shard.h"
#include "skein/timer.h"

#define HAS_VIEW 0x80u
/* How often a request may be forwarded. The sender needs one try to learn the coordinator's view,
 * and the coordinator one to learn the partitions' order versions. The other two tries are
 * spare. */
#define FORWARDS_MAX 4u
/* A group that finds its view outdated has paid for two LOCKs, a rival's commit and an ABORT. */
#define LOST_COMMIT_COUNT 4u
/* Up to this many partitions, all are asked for their versions at once. */
#define SURVEYED_COUNT_MAX 64u
#define SURVEY_PAUSE_NS SECOND_NS
/* A version is surveyed again if no transaction has asked for it for this long. */
#define IDLE_NS (5 * SECOND_NS)

struct kv_txn_version {
    uint32_t partition;
    uint64_t version;
    uint64_t view;       /* the first in which the coordinator knew this version */
    uint64_t checked_ns; /* when a final LOCK or a survey has last asked for it */
};

/* Whether @batch may be forwarded: it must have only known commands with valid arities, and none
 * that publishes or is internal, apart from EXEC's guard and an origin. This excludes blocking
 * commands, which must run on the node that would notice their client disconnecting. It also
 * validates a peer's batch, because an attempt assumes a well-formed batch. */
static bool
has_only_plain_commands(struct bytes batch, uint32_t edition)
{
    struct kv_batch_reader reader;
    struct kv_arg *argv = NULL;
    size_t capacity = 0;
    uint32_t argc;
    int rc = kv_batch_open(&reader, batch);
    while (rc == 0 && (rc = kv_batch_next(&reader, &argv, &capacity, &argc)) == 0) {
        const struct kv_command *command = kv_data_command_find(argv[0]);
        /* An earlier edition does not have these two. */
        bool is_allowed = edition >= KV_EDITION_RECEIPTS &&
                          (kv_txn_is_exec_guard(argv, argc) || kv_txn_is_origin(argv));
        if (!command || (command->internal && !is_allowed) || command->publishes ||
            !kv_command_arity_ok(command, argc))
            rc = -SKEIN_EPROTO;
    }
    mem_free(argv);
    return rc == -SKEIN_ENOTFOUND && kv_batch_count_of(batch) > 0;
}

static int
take_reply(struct kv_txn_request *request, struct bytes reply)
{
    struct wire_reader in = wire_reader_of(reply.data, reply.count);
    struct kv_arg key;
    sometimes_if(reply.count == 0, "txn.forwarded_request_returned");
    if (reply.count == 0)
        return KV_TXN_RESTART;
    request->measured.partition_count = wire_get_u32(&in);
    request->measured.conflict_count += wire_get_u32(&in);
    struct bytes contended = txn_get_list(&in);
    request->reply.count = 0;
    if (in.failed || !spare_reserve(&request->reply, wire_left(&in)))
        return -SKEIN_EUNKNOWN;
    sometimes("txn.forwarded_request_committed");
    request->has_succeeded = true;
    wire_put_raw(&request->reply, in.at, wire_left(&in));
    /* This server sees no conflicts while it forwards, so only the coordinator knows of them. */
    in = wire_reader_of(contended.data, contended.count);
    while (kv_txn_next_key(&in, &key) && !in.failed)
        kv_txn_note_contended(request->conn->server, key, 0);
    return 0;
}

static int
take_view_and_reply(struct kv_txn_request *request, struct bytes reply, uint64_t named,
                    uint64_t *out_view)
{
    if (reply.count < 8)
        return take_reply(request, reply);
    *out_view = wire_load(reply.data, 8);
    if (*out_view != named && ++request->forward_count < FORWARDS_MAX)
        request->was_forwarded = false;
    return take_reply(request, bytes_borrow(reply.data + 8, reply.count - 8));
}

/* The gate opens in one commit. A group of this server would take at least two, and would be a
 * rival of the coordinator's groups, so where commits are slow it is better to wait. */
static bool
passes_gate(struct kv_server *server)
{
    uint64_t wait_ns = kv_txn_has_slow_commits(server) ? 2 * server->txn.coordinator.commit_ns : 0;
    return kv_shortcut_gate_await(server, skein_deadline_in(wait_ns));
}

/* How long a sender waits beyond its request's deadline for a coordinator that answers probes. A
 * transaction that holds its locks by then takes no longer to commit than to abort. */
static uint64_t
overtime_ns(const struct kv_server *server, uint8_t edition)
{
    return edition >= KV_EDITION_RECEIPTS ? server->options.command_timeout_ns / 2 : 0;
}

static bool
may_forward(const struct kv_txn_request *request)
{
    struct kv_server *server = request->conn->server;
    /* A command that takes stays here, where its reply is known before the commit. */
    if (request->is_pop &&
        (request->pop_session.id == 0 || kv_pop_surely_takes(request->call->command) ||
         kv_server_edition(server) < KV_EDITION_RECEIPTS))
        return false;
    if (request->is_served || request->was_forwarded || !server->layout->epoch ||
        request->stopped.count > 0 ||
        request->deadline_ns < skein_coarse_now_ns() + server->options.command_timeout_ns / 3)
        return false;
    /* The cause of a single conflict may be a lock that a failure has left behind, even the
     * client's own, and forwarding makes a write depend on one more node. */
    if (server->txn.contention.has_one_conflict && !kv_txn_has_slow_commits(server))
        return false;
    uint32_t id = kv_layout_owner(server->layout, 0)->id;
    const struct replica *replica = partition_local(server->partitions, id);
    return !(replica && replica_leads(replica)) &&
           has_only_plain_commands(request->call->command, kv_server_edition(server)) &&
           !txn_is_silent(&server->txn.coordinator, id) &&
           !partition_lacks_leader(server->partitions, id);
}

/* Whether @rc is a final refusal by the request's session, which another attempt would only repeat.
 */
static bool
is_sessions_answer(const struct kv_txn_request *request, int rc)
{
    return request->call->session && (rc == -SKEIN_ESESSION || rc == -SKEIN_EREPEATED);
}

/* Handles a @call that has ended without an answer. **Returns** the request's status. */
static int
recover(struct kv_txn_request *request, const struct partition_receipt *receipt,
        const struct partition_call *call, uint64_t sent_serial)
{
    struct partition_shard *shard = request->conn->server->partitions;
    order_abandon_coordinated(partition_shard_options(shard)->replica.origin,
                              sent_serial); /* invariant 3 */
    if (call->call.status == -SKEIN_ECANCELED || receipt->stamp.number == 0)
        return -SKEIN_EUNKNOWN;
    int rc = kv_txn_learn_outcome(request, receipt, call);
    if (rc == KV_TXN_RESTART && ++request->forward_count < FORWARDS_MAX)
        request->was_forwarded = false;
    return rc;
}

/* Asks the session of a pop for the outcome that its receipt has not told (invariant 4). A pop that
 * was not applied is not run again, because it may have crashed the coordinator. */
static int
settle_pop(struct kv_txn_request *request)
{
    struct kv_server *server = request->conn->server;
    struct replica_call attempt = {.kind = REPLICA_WRITE,
                                   .session = request->pop_session.id,
                                   .sequence = request->pop_session.sequence,
                                   .command = request->call->command};
    int rc = -SKEIN_EUNKNOWN;
    while (rc == -SKEIN_EUNKNOWN &&
           kv_pop_may_learn_outcome(request->conn, request->pop_slot, request->deadline_ns))
        rc = kv_block_session_settle(
            server, (struct kv_slots){request->pop_slot, request->pop_slot}, &attempt,
            (struct bytes){0}, skein_deadline_in(server->options.command_timeout_ns));
    if (rc < 0)
        return rc == -SKEIN_ECANCELED ? -SKEIN_ENOLEADER : -SKEIN_EUNKNOWN;
    request->reply.count = 0;
    wire_put_raw(&request->reply, attempt.reply.data, attempt.reply.count);
    request->has_succeeded = true;
    bytes_unref(&attempt.reply);
    return 0;
}

bool
kv_txn_forward(struct kv_txn_request *request, struct kv_arg key)
{
    struct kv_server *server = request->conn->server;
    struct bytes batch = request->call->command;
    struct partition_receipt receipt = {0};
    struct wire_writer out = {0};
    uint8_t edition = (uint8_t)kv_server_edition(server);
    if (!may_forward(request))
        return false;
    if (edition >= KV_EDITION_RECEIPTS &&
        !partition_draw_receipt(server->partitions,
                                kv_layout_owner(server->layout, kv_slot(key))->id, &receipt))
        return false;
    if (!passes_gate(server))
        return false;
    uint32_t id = kv_layout_owner(server->layout, 0)->id;
    uint64_t *told = &server->txn.views.told[id % KV_TXN_VIEW_COUNT], view = *told;
    bool has_view = edition >= KV_EDITION_ORDER;
    request->was_forwarded = true;
    struct order_origin *origin = partition_shard_options(server->partitions)->replica.origin;
    uint64_t serial = atomic_load(&origin->serial);
    audit_act(AUDIT_ACT_BYPASSES, NULL, origin, 0);
    wire_put_u8(&out, KV_SERVE_TRANSACTION);
    wire_put_u8(&out, (uint8_t)(edition | (has_view ? HAS_VIEW : 0)));
    if (has_view)
        wire_put_u64(&out, view);
    if (edition >= KV_EDITION_RECEIPTS) {
        wire_put_u64(&out, receipt.stamp.origin);
        wire_put_u64(&out, receipt.stamp.number);
        wire_put_u32(&out, receipt.partition);
        wire_put_u64(&out,
                     request->measured.conflict_count ? server->txn.coordinator.commit_ns : 0);
        wire_put_u64(&out, request->is_pop ? request->pop_session.id : request->call->session);
        wire_put_u64(&out, request->is_pop ? kv_block_session_next(&request->pop_session, true)
                                           : request->call->sequence);
    }
    txn_put_list(&out, key.data, key.count);
    wire_put_raw(&out, batch.data, batch.count);
    struct partition_call call = {
        PARTITION_SERVE, id, 0, {.kind = REPLICA_WRITE, .command = txn_view(&out)}};
    call.command_at = (uint32_t)(out.count - batch.count);
    /* The request may not need that partition at all, and then runs here during its outage. */
    call.call.silent_after_ns = timeouts_deadline(kv_server_timeouts(server), TIMEOUT_EXCHANGE);
    partition_call_all(server->partitions, &call, 1,
                       request->deadline_ns + overtime_ns(server, edition));
    if (call.call.status == 0 && receipt.stamp.number && buggify("outcome.reply_lost"))
        call.call.status = -SKEIN_EUNKNOWN;
    sometimes_if(call.call.status < 0, "txn.forwarded_request_failed");
    if (call.call.status == 0 && has_view)
        request->status = take_view_and_reply(request, call.call.reply, view, told);
    else if (call.call.status == 0)
        request->status = take_reply(request, call.call.reply);
    else if (call.call.status == -SKEIN_EUNKNOWN || call.call.status == -SKEIN_ECANCELED)
        request->status = recover(request, &receipt, &call, serial);
    else if (is_sessions_answer(request, call.call.status))
        request->status = call.call.status;
    else
        request->status = KV_TXN_RESTART;
    if (request->is_pop &&
        (request->status == -SKEIN_EUNKNOWN || call.call.status == -SKEIN_EREPEATED))
        request->status = settle_pop(request);
    bytes_unref(&call.call.reply);
    wire_writer_deinit(&out);
    return true;
}

/* ---- the coordinator ---- */

static struct kv_txn_version *
version_of(struct kv_txn_views *views, uint32_t partition)
{
    for (size_t i = 0; i < views->version_count; i++)
        if (views->versions[i].partition == partition)
            return &views->versions[i];
    mem_grow(&views->versions, &views->version_capacity, views->version_count,
             sizeof(*views->versions));
    views->versions[views->version_count] = (struct kv_txn_version){partition};
    return &views->versions[views->version_count++];
}

/* Returns this server's view. The view starts at a random value, so that it differs from that of
 * any other server or process. */
static uint64_t
own_view(struct kv_server *server)
{
    if (!server->txn.views.own)
        server->txn.views.first = server->txn.views.own = skein_random() >> 1 | 1;
    return server->txn.views.own;
}

static void
learn_version(struct kv_txn_views *views, uint32_t partition, uint64_t version)
{
    struct kv_txn_version *known = version_of(views, partition);
    if (version <= known->version)
        return;
    known->version = version;
    known->view = ++views->own;
}

/* Learning a version from a final LOCK costs the forwarded requests two commits, so the coordinator
 * assumes the usual version of each new term that it hears of. That is as safe as having seen it:
 * the term had begun before any sender is told the new view, a version never returns to an earlier
 * value, and the final LOCK must still show this one. */
void
kv_txn_assume_versions(struct kv_server *server)
{
    const struct kv_layout *layout = server->layout;
    if (!server->txn.views.own || layout->count > SURVEYED_COUNT_MAX)
        return;
    for (uint32_t i = 0; i < layout->count; i++) {
        uint64_t term = partition_known_term(server->partitions, layout->parts[i].id);
        if (term != 0)
            learn_version(&server->txn.views, layout->parts[i].id, order_first_version(term));
    }
}

/* Whether a version that @request needs may well have changed unseen. */
static bool
needs_survey(const struct kv_txn_request *request)
{
    struct kv_server *server = request->conn->server;
    struct kv_txn_views *views = &server->txn.views;
    struct wire_reader in = kv_txn_keys_of(request);
    uint64_t now_ns = skein_coarse_now_ns();
    if (now_ns < views->surveyed_ns + SURVEY_PAUSE_NS || server->layout->count > SURVEYED_COUNT_MAX)
        return false;
    for (struct kv_arg key; views->are_settled && kv_txn_next_key(&in, &key);)
        if (now_ns >=
            version_of(views, kv_layout_owner(server->layout, kv_slot(key))->id)->checked_ns +
                IDLE_NS)
            return true;
    return !views->are_settled;
}

/* Asks the leaders for their versions. Requests that arrive meanwhile wait for the same answers. */
static void
survey_versions(struct kv_server *server, uint64_t deadline_ns)
{
    struct kv_txn_views *views = &server->txn.views;
    uint32_t ids[SURVEYED_COUNT_MAX], count = 0;
    uint64_t versions[SURVEYED_COUNT_MAX];
    if (views->is_surveying) {
        (void)!skein_wait(&views->surveyed, deadline_ns);
        return;
    }
    for (uint32_t i = 0; i < server->layout->count; i++)
        if (!txn_is_silent(&server->txn.coordinator, server->layout->parts[i].id))
            ids[count++] = server->layout->parts[i].id;
    views->is_surveying = true;
    partition_survey_order(server->partitions, ids, count, versions);
    views->is_surveying = false;
    views->are_settled = true;
    views->surveyed_ns = skein_coarse_now_ns();
    for (uint32_t i = 0; i < count; i++) {
        learn_version(views, ids[i], versions[i]);
        version_of(views, ids[i])->checked_ns = views->surveyed_ns;
    }
    skein_wake_all(&views->surveyed);
}

static bool
is_outdated(struct kv_server *server, uint64_t view, uint32_t partition)
{
    return view < version_of(&server->txn.views, partition)->view &&
           !mutation_on(MUTATION_ABANDONED_OVERTAKES);
}

bool
kv_txn_has_old_view(const struct kv_txn_request *request)
{
    struct kv_server *server = request->conn->server;
    struct wire_reader in = kv_txn_keys_of(request);
    if (request->view == 0 || request->view == server->txn.views.own)
        return false;
    for (struct kv_arg key; kv_txn_next_key(&in, &key);)
        if (is_outdated(server, request->view, kv_layout_owner(server->layout, kv_slot(key))->id))
            return true;
    return false;
}

/* Each new version costs the forwarded requests an attempt. Versions tend to change together, so
 * the attempt that follows a change, and the very first, include all partitions that have the same
 * voters as its own. Any other would be a further partition whose loss keeps the keys locked. */
void
kv_attempt_ask_views(struct kv_attempt *attempt)
{
    struct txn *txn = attempt->txn;
    struct txn_coordinator *coordinator = txn->coordinator;
    const struct kv_layout *layout = attempt->layout;
    for (uint32_t i = 0; i < attempt->request_count; i++)
        txn->asks_order |= attempt->requests[i]->view != 0;
    if (!txn->asks_order || attempt->conn->server->txn.views.are_settled ||
        layout->count > SURVEYED_COUNT_MAX)
        return;
    struct kv_placements used = {0};
    for (uint32_t i = 0; i < attempt->used_count; i++)
        kv_placements_add(&used, attempt->used[i]->part);
    for (const struct kv_part *part = layout->parts; part < layout->parts + layout->count; part++)
        if (kv_placements_has(&used, part) && !txn_is_silent(coordinator, part->id) &&
            coordinator->has_live_leader(coordinator, part->id))
            (void)txn_part(txn, part->id, part->generation);
}

int
kv_attempt_check_views(struct kv_attempt *attempt)
{
    struct kv_server *server = attempt->conn->server;
    struct kv_txn_views *views = &server->txn.views;
    const struct txn *txn = attempt->txn;
    uint64_t oldest_view = UINT64_MAX;
    skein_assert(txn->asks_order && txn->phase == TXN_PHASE_PREPARED && views->own);
    views->are_settled = true;
    for (size_t i = 0; i < txn->part_count; i++) {
        struct kv_txn_version *known = version_of(views, txn->parts[i]->partition);
        known->checked_ns = skein_coarse_now_ns();
        if (known->view && known->version == txn->parts[i]->order_version)
            continue;
        views->are_settled &= known->view == 0;
        known->version = txn->parts[i]->order_version;
        known->view = ++views->own;
    }
    for (uint32_t i = 0; i < attempt->request_count; i++)
        if (attempt->requests[i]->view)
            oldest_view = amount_min(oldest_view, attempt->requests[i]->view);
    bool is_valid = true;
    for (uint32_t i = 0; i < attempt->used_count && is_valid; i++)
        is_valid = !is_outdated(server, oldest_view, attempt->used[i]->part->id);
    for (uint32_t i = 0; i < attempt->request_count && !is_valid; i++)
        kv_txn_give_time_back(attempt->requests[i],
                              LOST_COMMIT_COUNT * txn->coordinator->commit_ns);
    return is_valid ? 0 : KV_TXN_RESTART;
}

static bool
is_own_view(struct kv_server *server, uint64_t view)
{
    return (view <= own_view(server) && view >= server->txn.views.first) ||
           mutation_on(MUTATION_ABANDONED_OVERTAKES);
}

/* @view is NULL if the request has none. */
static int
serve(struct kv_server *server, struct kv_arg key, const struct replica_call *call,
      const uint64_t *view, const struct partition_receipt *receipt, struct wire_writer *reply,
      uint64_t deadline_ns)
{
    /* The batch has the client's database, protocol and rights. */
    struct kv_conn conn = {.server = server};
    /* Until its commit, the request leaves the time that may be needed to abort it and to tell the
     * sender. */
    uint64_t spare_ns =
        amount_min(amount_less(deadline_ns, skein_now_ns()) / 2,
                   txn_timeout_ms(&server->txn.coordinator, TIMEOUT_ANSWER) * MS_NS);
    if (receipt->stamp.number) /* the call's transport has kept the rest of the overtime */
        spare_ns = amount_min(amount_less(deadline_ns, skein_now_ns()) / 2,
                              overtime_ns(server, KV_EDITION_RECEIPTS) / 4 * 3);
    struct kv_txn_request request = {
        &conn,
        call,
        deadline_ns - spare_ns,
        spare_ns,
        .is_served = true,
        .receipt = {receipt->stamp.origin, receipt->stamp.number, receipt->partition}};
    skein_waitq_init(&request.freed);
    request.may_group = kv_txn_list_keys(call->command, &request.keys);
    request.named_bytes = request.keys.count;
    request.view = view ? *view : 0;
    if (view && (*view != own_view(server) || !server->txn.views.are_settled))
        kv_txn_assume_versions(server);
    if (receipt->stamp.number && needs_survey(&request))
        survey_versions(server, request.deadline_ns);
    bool may_run = request.may_group && (!view || is_own_view(server, *view)) &&
                   !kv_txn_has_old_view(&request);
    int rc = may_run ? kv_txn_run_served(&request, key) : KV_TXN_RESTART;
    if (view)
        wire_put_u64(reply, own_view(server));
    skein_assert(!request.has_succeeded || rc == 0 || rc == -SKEIN_EUNKNOWN);
    if (rc == 0 && !spare_reserve(reply, request.reply.count))
        rc = -SKEIN_EUNKNOWN;
    if (rc == 0) {
        wire_put_u32(reply, request.measured.partition_count);
        wire_put_u32(reply, request.measured.conflict_count);
        txn_put_list(reply, request.shared_keys.data, request.shared_keys.count);
        wire_put_raw(reply, request.reply.data, request.reply.count);
    }
    kv_txn_request_deinit(&request);
    return rc == -SKEIN_EUNKNOWN || is_sessions_answer(&request, rc) ? rc : 0;
}

int
kv_txn_serve(struct kv_server *server, struct wire_reader *in, struct wire_writer *reply,
             uint64_t deadline_ns)
{
    struct kv_arg key;
    uint8_t edition = wire_get_u8(in);
    bool has_view = edition & HAS_VIEW;
    uint64_t view = has_view ? wire_get_u64(in) : 0;
    struct partition_receipt receipt = {0};
    struct replica_call call = {.kind = REPLICA_WRITE};
    uint64_t commit_ns = 0;
    edition &= (uint8_t)~HAS_VIEW;
    if (has_view && edition >= KV_EDITION_RECEIPTS) {
        receipt.stamp.origin = wire_get_u64(in);
        receipt.stamp.number = wire_get_u64(in);
        receipt.partition = wire_get_u32(in);
        commit_ns = wire_get_u64(in);
        call.session = wire_get_u64(in);
        call.sequence = wire_get_u64(in);
    }
    if (!kv_txn_next_key(in, &key) || in->failed || edition < KV_EDITION_TXN_TIME ||
        edition > KV_EDITION || (has_view && edition < KV_EDITION_ORDER))
        return -SKEIN_EPROTO;
    call.command = bytes_borrow(in->at, wire_left(in));
    if (!has_only_plain_commands(call.command, edition))
        return -SKEIN_EPROTO;
    if (!server || server->txn.serving.is_stopped || !server->layout->epoch ||
        skein_now_ns() >= deadline_ns)
        return 0;
    /* A worker otherwise learns the edition only when it gets a connection. */
    if (server->worker.main && server->edition.known < edition)
        server->edition.known = edition;
    if (kv_server_edition(server) < edition)
        return 0;
    /* The first groups must already suit slow commits, which this server may not have seen. The
     * sender's figure includes its distance, so it does not count in full. */
    server->txn.coordinator.commit_ns =
        amount_max(server->txn.coordinator.commit_ns, amount_min(commit_ns, SECOND_NS) / 4 * 3);
    struct skein_group *urgent = skein_group_switch(skein_group_preset(SKEIN_PRIORITY_NORMAL));
    server->txn.serving.count++;
    int rc = serve(server, key, &call, has_view ? &view : NULL, &receipt, reply, deadline_ns);
    if (--server->txn.serving.count == 0)
        skein_wake_all(&server->txn.serving.ended);
    skein_group_switch(urgent);
    return rc;
}

void
kv_txn_stop_serving(struct kv_server *server)
{
    server->txn.serving.is_stopped = true;
    skein_shield(true);
    while (server->txn.serving.count > 0)
        (void)!skein_wait(&server->txn.serving.ended, SKEIN_NEVER);
    skein_shield(false);
}
