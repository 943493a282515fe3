/* SPDX-License-Identifier: Apache-2.0 */
/* The calling side: sending a call to a partition, waiting for its reply, and trying again. */
#include "base/audit_act.h"
#include "base/sometimes.h"
#include "cluster/compat/peers.h"
#include "cluster/partition/transport/attempt.h"
#include "core/backoff.h"
#include "replica/audit.h"
#include "replica/control.h"
#include "replica/inspect.h"
#include "replica/locks/protocol.h"
#include "replica/reconfig/steer.h"
#include "skein/timer.h"

/* A call that is safe to repeat goes elsewhere after this long, which doubles each time. */
#define ATTEMPT_NS (500 * MS_NS)
#define POLL_ATTEMPT_NS (1500 * MS_NS)
#define PAUSE_NS_MIN (2 * MS_NS)
#define PAUSE_NS_MAX (50 * MS_NS)
/* An inquiry has kept its client waiting already, and an election is likely to end soon. */
#define INQUIRY_PAUSE_NS_MAX (15 * MS_NS)
/* A replica that has restarted since a hint's index could not answer an inquiry. */
#define HINT_NS (30 * SECOND_NS)
/* A hint without an index is renewed sooner, because the partition's edition may rise. */
#define OLDER_HINT_NS SECOND_NS
#define SUSPECT_NS SECOND_NS
/* After a notice that a long read is still running (serve.c). */
#define WORKING_NS (2 * SECOND_NS)
#define LOSS_ONE_IN 8u
#define STACK_CALL_COUNT 8u

/* All attempts at a read share one id, so that the reply to a slow one is not wasted. */
static bool
takes_late_replies(const struct partition_call *call)
{
    return call->op == PARTITION_SUBMIT && call->call.kind == REPLICA_READ;
}

static void
unlink_attempt(struct attempt *attempt)
{
    pending_end(&attempt->pending);
    if (attempt->pieces.buf)
        mem_free(attempt->pieces.buf);
    attempt->pieces.buf = NULL;
}

/* ---- the local replica ---- */

enum mesh_reach
call_reaches_leader(struct partition_shard *shard, struct replica *replica, uint64_t now_ns)
{
    uint32_t leader = replica_leader(replica);
    enum mesh_reach reach = MESH_SILENT;
    if (leader != 0 && mesh_connected(shard, leader))
        reach = mesh_reach(shard, leader, now_ns);
    if (reach != MESH_HEARD)
        replica_watch_leader(replica);
    return reach;
}

/* A replica on this shard forwards by itself, at less cost. */
static struct replica *
local_replica(struct partition_shard *shard, const struct attempt *attempt)
{
    const struct partition_call *call = attempt->call;
    struct part_replica *part_replica =
        call->op == PARTITION_SUBMIT && !call->node && attempt->count % 2 == 0
            ? part_replica_find(shard, call->partition)
            : NULL;
    struct replica *replica = part_replica ? part_replica->replica : NULL;
    if (!replica || replica_phase(replica) != REPLICA_RUNNING || !replica_leader(replica) ||
        (call->call.level == REPLICA_LEASE && !replica_has_leases(replica)))
        return NULL;
    struct partition *partition = part_replica_partition(part_replica, shard->map);
    bool stays = part_replica->is_home ||
                 (partition && partition_holder(partition, shard->node)->role != PARTITION_LEAVING);
    return stays ? replica : NULL;
}

bool
call_is_long(const struct partition_shard *shard, const struct replica_call *call)
{
    const struct partition_hooks *hooks = shard->host->options.hooks;
    return call->kind == REPLICA_READ && hooks->is_long_read && hooks->is_long_read(call);
}

/* ---- one attempt ---- */

static struct order_origin *
origin_of(const struct partition_shard *shard)
{
    return shard->host->options.replica.origin;
}

static bool
needs_stamp(const struct partition_call *call)
{
    return call->op == PARTITION_SUBMIT && call->call.kind == REPLICA_WRITE;
}

static enum attempt_form
form_of(struct partition_shard *shard, const struct attempt *attempt,
        const struct partition_hint *hint, uint64_t now_ns)
{
    const struct partition_call *call = attempt->call;
    if (!needs_stamp(call))
        return FORM_PLAIN;
    /* This node's own replica numbers a write if it has to forward it. */
    if (attempt->node == shard->node)
        return FORM_STAMPED;
    /* An older node drops this form, and would take any other for a command of its machine. */
    if (call_is_inquiry(call))
        return FORM_NUMBERED;
    if (call->call.session == 0 && !call->node) {
        uint64_t valid_ns = hint->index ? HINT_NS : OLDER_HINT_NS;
        if (hint->learned_ns == 0 || now_ns >= hint->learned_ns + valid_ns)
            return FORM_QUESTION;
        if (hint->index)
            return FORM_NUMBERED;
    }
    return mesh_peer(shard, attempt->node)->takes_stamps ? FORM_STAMPED : FORM_PLAIN;
}

/* Gives a call's @head its form. **Returns** the bytes that it has added after CALL_HEAD_BYTES. */
static size_t
put_stamp(struct partition_shard *shard, struct attempt *attempt, uint8_t *head, uint64_t now_ns)
{
    const struct partition_hint *hint = call_hint(shard, attempt->call->partition);
    attempt->stamp = order_stamp_of(origin_of(shard), hint->term);
    attempt->form = form_of(shard, attempt, hint, now_ns);
    attempt->index = 0;
    if (attempt->form == FORM_QUESTION)
        head[10] = (uint8_t)(PARTITION_GENERATION | (head[10] & CALL_TRACED));
    if (attempt->form < FORM_STAMPED) {
        if (needs_stamp(attempt->call))
            wire_store(head + 17, CALL_OFFERS_STAMP, 8);
        return 0;
    }
    head[10] |= CALL_STAMPED;
    order_store_stamp(head + CALL_HEAD_BYTES, attempt->stamp);
    if (attempt->form == FORM_STAMPED)
        return ORDER_STAMP_BYTES;
    if (!call_is_inquiry(attempt->call)) {
        attempt->stamp.number = order_next_number(origin_of(shard));
        attempt->index = hint->index;
    }
    head[10] |= CALL_NUMBERED;
    wire_store(head + CALL_HEAD_BYTES + ORDER_STAMP_BYTES, attempt->stamp.number, 8);
    return ORDER_STAMP_BYTES + 8;
}

/* Packs @command if it has texts. A node that is not known to take them is asked for the next time.
 */
static bool
pack(struct partition_shard *shard, const struct attempt *attempt, struct bytes command,
     struct wire_writer *out)
{
    const struct replica_machine_ops *ops = shard->part_replica_options.machine_ops;
    size_t at = attempt->call->command_at;
    if (command.count < at + TEXT_BYTES_MIN || attempt->node == shard->node ||
        (attempt->call->op != PARTITION_SUBMIT && at == 0))
        return false;
    if (mesh_peer(shard, attempt->node)->takes_texts)
        return texts_pack(&shard->mesh.texts, ops, command, at, attempt->texts_form, out);
    if (texts_measure(ops, bytes_borrow(command.data + at, command.count - at)) > 0) {
        struct mesh_head to = {MESH_OFFER_TEXTS, shard->node, attempt->lane};
        uint8_t index[2];
        wire_store(index, shard->index, sizeof index);
        (void)mesh_send(shard, attempt->node, &to, bytes_borrow(index, sizeof index),
                        (struct bytes){0}, false);
    }
    return false;
}

/* Sends the call to the attempt's node. It does not suspend, and returns as mesh_send. */
static int
transmit(struct partition_shard *shard, struct attempt *attempt, uint64_t now_ns)
{
    const struct partition_call *outer = attempt->call;
    const struct replica_call *call = &outer->call;
    uint8_t head[CALL_HEAD_BYTES + ORDER_STAMP_BYTES + 8 + sizeof *attempt->trace];
    size_t head_bytes = CALL_HEAD_BYTES;
    /* The other side gives up a little earlier, so that it can still say "not applied". */
    uint64_t left_ns = attempt->until_ns - now_ns;
    wire_store(head, attempt->pending.id, 8);
    wire_store(head + 8, shard->index, 2);
    head[10] = (uint8_t)(outer->op | (attempt->trace ? CALL_TRACED : 0));
    head[11] = (uint8_t)call->kind;
    head[12] = call->is_unconfirmed ? CALL_UNCONFIRMED : (uint8_t)call->level;
    if (call->prefers_local && attempt->node == shard->node)
        head[12] = CALL_PREFERS_LOCAL;
    wire_store(head + 13, call->generation, 4);
    wire_store(head + 17, call->stale_ns, 8);
    wire_store(head + 25, call->session, 8);
    wire_store(head + 33, call->sequence, 8);
    wire_store(head + 41, left_ns - left_ns / 8, 8);
    head_bytes += put_stamp(shard, attempt, head, now_ns);
    if (attempt->trace) {
        memcpy(head + head_bytes, attempt->trace, sizeof *attempt->trace);
        head_bytes += sizeof *attempt->trace;
    }
    struct mesh_head to = {MESH_CALL, shard->node, attempt->lane, outer->partition};
    struct bytes command = attempt->form == FORM_QUESTION ? (struct bytes){0} : call->command;
    attempt->trusted_until_ns = now_ns + probe_grace_ns(&shard->part_replica_options, command.count,
                                                        attempt->suspicion_count);
    struct wire_writer packed = {0};
    if (pack(shard, attempt, command, &packed)) {
        to.type = MESH_PACKED_CALL;
        command = bytes_borrow(packed.data, packed.count);
    }
    int rc = mesh_send(shard, attempt->node, &to, bytes_borrow(head, head_bytes), command, false);
    wire_writer_deinit(&packed);
    return rc;
}

/* It leaves the attempt in ATTEMPT_NONE if the chosen node must first answer a probe. */
static void
send_call(struct partition_shard *shard, struct attempt *attempt, uint64_t now_ns)
{
    const struct partition_call *outer = attempt->call;
    call_choose(shard, attempt, now_ns);
    bool is_only_attempt =
        !call_is_repeatable(outer) || (outer->op == PARTITION_SERVE && !outer->node);
    if (attempt->node && is_only_attempt && mesh_reach(shard, attempt->node, now_ns) == MESH_ASKED)
        return;
    bool is_new = !pending_is_open(&attempt->pending);
    if (is_new)
        pending_add(&shard->calls, &attempt->pending);
    attempt->trace = trace_may_be_on() ? skein_trace_current() : NULL;
    attempt->stages = trace_watched_stages();
    int rc = attempt->node ? transmit(shard, attempt, now_ns) : -SKEIN_ENOLEADER;
    attempt->call->call.status = rc == -SKEIN_EAGAIN ? -SKEIN_EBUSY : rc;
    attempt->state = rc < 0 ? ATTEMPT_ANSWERED : ATTEMPT_SENT;
    if (rc < 0 && is_new)
        pending_end(&attempt->pending);
    /* A mute node is chosen only if there is no other, so a repetition would only add to its load.
     */
    if (rc == 0 && call_is_repeatable(outer) && attempt->node != shard->node &&
        mesh_is_mute(shard, attempt->node, now_ns))
        attempt->trusted_until_ns = SKEIN_NEVER;
}

/* Clients' calls wait while this node's map may be outdated (admission.c). */
static bool
may_call(const struct partition_shard *shard, const struct partition_call *call)
{
    return (call->op != PARTITION_SUBMIT && call->op != PARTITION_SERVE) ||
           call->partition == PARTITION_ASK ||
           atomic_load(&shard->host->admission.state) == PARTITION_SERVING;
}

static void
begin(struct partition_shard *shard, struct attempt *attempt, uint64_t now_ns, uint64_t deadline_ns)
{
    struct partition_call *call = attempt->call;
    call->call.reply = (struct bytes){0};
    attempt->sent_ns = now_ns;
    attempt->form = FORM_PLAIN;
    attempt->index = 0;
    if ((call->call.replica = call->home)) {
        attempt->until_ns = deadline_ns;
        attempt->state = ATTEMPT_LOCAL;
        return;
    }
    uint64_t patience_ns = call->op == PARTITION_POLL
                               ? POLL_ATTEMPT_NS
                               : ATTEMPT_NS << (attempt->count < 16 ? attempt->count / 2 : 8);
    patience_ns += call->call.command.count * PROBE_NS_PER_BYTE;
    bool is_brief = call_is_repeatable(call) && call->op != PARTITION_SERVE;
    attempt->until_ns =
        is_brief && patience_ns < deadline_ns - now_ns ? now_ns + patience_ns : deadline_ns;
    call->call.replica = local_replica(shard, attempt);
    enum mesh_reach reach = MESH_HEARD;
    if (call->call.replica && call->call.level != REPLICA_STALE)
        reach = call_reaches_leader(shard, call->call.replica, now_ns);
    if (now_ns >= deadline_ns || !may_call(shard, call)) {
        call->call.status = -SKEIN_ENOLEADER;
        attempt->state = ATTEMPT_ANSWERED;
    } else if (reach == MESH_ASKED && !call_is_repeatable(call)) {
        attempt->node = replica_leader(call->call.replica);
    } else if (call->call.replica && reach != MESH_SILENT && !call_is_long(shard, &call->call)) {
        attempt->state = ATTEMPT_LOCAL;
        /* The replica follows a change of leader by itself, and would drop a late reply. */
        if (takes_late_replies(call) && call->call.level < REPLICA_FOLLOWER)
            attempt->until_ns = deadline_ns;
    } else {
        send_call(shard, attempt, now_ns);
    }
}

void
call_answer(struct attempt *attempt, int status)
{
    if (status == 0 || !takes_late_replies(attempt->call))
        unlink_attempt(attempt);
    if (attempt->form == FORM_QUESTION && status == -SKEIN_EUNKNOWN)
        status = -SKEIN_ENOLEADER;
    attempt->call->call.status = status;
    attempt->state = ATTEMPT_ANSWERED;
    pending_wake(&attempt->pending);
}

static int
unanswered_status(const struct attempt *attempt)
{
    return attempt->call->call.kind == REPLICA_READ ? -SKEIN_ENOLEADER : -SKEIN_EUNKNOWN;
}

/* What the other side does not account for was spent on the way. */
static void
note_stages(const struct attempt *attempt, const uint8_t *reported)
{
    struct trace_stages stages = {0};
    uint64_t now_ns = skein_coarse_now_ns();
    for (size_t i = 0; i < TRACE_STAGE_COUNT; i++)
        stages.total_ns += stages.ns[i] = wire_load(reported + 4 * i, 4) * 1000;
    if (now_ns > attempt->sent_ns + stages.total_ns) {
        stages.ns[TRACE_FORWARD] += now_ns - attempt->sent_ns - stages.total_ns;
        stages.total_ns = now_ns - attempt->sent_ns;
    }
    if (stages.total_ns >= attempt->stages->total_ns)
        *attempt->stages = stages;
}

static struct attempt *
find_attempt(struct partition_shard *shard, struct bytes body)
{
    struct pending_call *pending = pending_find(&shard->calls, wire_load(body.data, 8));
    return pending ? BASE_CONTAINER_OF(pending, struct attempt, pending) : NULL;
}

/* A question was answered, or a write was refused for its stamp or for the lack of one. The write
 * goes at once, because the next round begins only when all other calls of this one have ended. */
static void
renew_stamp(struct partition_shard *shard, struct attempt *attempt, struct partition_hint *hint,
            int status, struct bytes body)
{
    struct wire_reader in =
        wire_reader_of(body.data + REPLY_HEAD_BYTES, body.count - REPLY_HEAD_BYTES);
    uint64_t now_ns = hint->learned_ns = skein_now_ns();
    /* Release 0.5.0 answers a question with its generation instead. */
    if (status == -SKEIN_ESTALE) {
        hint->term = wire_get_u64(&in);
        hint->index = wire_get_u64(&in);
        if (attempt->node != shard->node)
            mesh_peer(shard, attempt->node)->takes_stamps = true;
    }
    bool helps = attempt->form < FORM_STAMPED ||
                 order_can_renew(origin_of(shard), attempt->stamp, hint->term);
    if (!helps || now_ns >= attempt->until_ns || transmit(shard, attempt, now_ns) < 0)
        call_answer(attempt, -SKEIN_ENOLEADER);
}

/* Sends the call again if @status refuses only its form. **Returns** whether it does. */
static bool
resend_in_other_form(struct partition_shard *shard, struct attempt *attempt, int status)
{
    struct replica_call *call = &attempt->call->call;
    if (status == CALL_NO_TEXT) {
        sometimes("routing.text_missing");
        attempt->texts_form++;
    } else if (status == -SKEIN_EREFUSED && call->level == REPLICA_LEASE &&
               shard->part_replica_options.lease_drift_ppm) {
        /* A node that was started without leases must not fail the reads of the other nodes. */
        call->level = REPLICA_LINEARIZABLE;
    } else {
        return false;
    }
    uint64_t now_ns = skein_now_ns();
    if (now_ns >= attempt->until_ns || transmit(shard, attempt, now_ns) < 0)
        call_answer(attempt, -SKEIN_ENOLEADER);
    return true;
}

void
call_on_reply(struct partition_shard *shard, const struct mesh_head *head, struct bytes body)
{
    struct attempt *attempt = body.count < REPLY_HEAD_BYTES ? NULL : find_attempt(shard, body);
    mesh_on_answer(shard, head->from);
    if (!attempt)
        return;
    int status = -(int)wire_load(body.data + 8, 2);
    bool is_awaited = attempt->state == ATTEMPT_SENT && attempt->node == head->from;
    bool is_late = status == 0 && takes_late_replies(attempt->call) &&
                   (attempt->state == ATTEMPT_SENT || attempt->state == ATTEMPT_NONE);
    /* This ends the pieces of an attempt whose reply a later one has replaced. */
    bool is_replaced = status == -SKEIN_ETOOBIG && attempt->pieces.buf;
    if ((!is_awaited && !is_late) || is_replaced)
        return;
    if (resend_in_other_form(shard, attempt, status))
        return;
    uint32_t leader = (uint32_t)wire_load(body.data + 10, 2);
    struct partition_hint *hint = call_set_hint(shard, attempt->call->partition, leader);
    if (status < 0 && head->from == shard->node)
        hint->own_after_ns = skein_deadline_in(SUSPECT_NS);
    if ((status == -SKEIN_ESTALE && needs_stamp(attempt->call)) ||
        (status == 0 && attempt->form == FORM_QUESTION)) {
        renew_stamp(shard, attempt, hint, status, body);
        return;
    }
    if (status == 0 && attempt->index && buggify("outcome.reply_lost"))
        status = -SKEIN_EUNKNOWN;
    size_t head_bytes = REPLY_HEAD_BYTES;
    if (status == 0 && attempt->form == FORM_NUMBERED) {
        head_bytes += 8;
        if (body.count < head_bytes)
            return;
        hint->index = wire_load(body.data + REPLY_HEAD_BYTES, 8);
        hint->learned_ns = attempt->sent_ns;
    }
    if (status == 0 && leader != 0 && leader != head->from && head->from != shard->node)
        shard->relay_node = head->from;
    if (status == 0)
        attempt->call->call.reply = bytes_slice(body, head_bytes, body.count - head_bytes);
    if (attempt->stages)
        note_stages(attempt, body.data + REPLY_STAGES_AT);
    call_answer(attempt, compat_reply_status(attempt->call, status));
}

void
call_on_working(struct partition_shard *shard, const struct mesh_head *head, struct bytes body)
{
    struct attempt *attempt = body.count < 8 ? NULL : find_attempt(shard, body);
    mesh_on_answer(shard, head->from);
    if (!attempt || attempt->state != ATTEMPT_SENT || !takes_late_replies(attempt->call))
        return;
    attempt->is_long = true;
    attempt->until_ns = skein_deadline_in(WORKING_NS);
}

void
call_on_piece(struct partition_shard *shard, const struct mesh_head *head, struct bytes body)
{
    struct attempt *attempt = body.count < 32 ? NULL : find_attempt(shard, body);
    if (!attempt || attempt->state == ATTEMPT_LOCAL || attempt->state == ATTEMPT_FINAL)
        return;
    uint64_t tag = wire_load(body.data + 8, 8), at = wire_load(body.data + 16, 8),
             total = wire_load(body.data + 24, 8), count = body.count - 32;
    const struct partition_options *options = &shard->host->options;
    if (at == 0 && options->hooks->has_room && !options->hooks->has_room(options->owner, total)) {
        bool writes = attempt->call->call.kind == REPLICA_WRITE;
        if (attempt->state == ATTEMPT_SENT)
            call_answer(attempt, writes ? -SKEIN_EUNKNOWN : -SKEIN_EBUSY);
        return;
    }
    /* A repeated read can be answered twice, and the later reply then replaces the earlier. */
    if (at == 0 && total <= UINT32_MAX) {
        mem_free(attempt->pieces.buf);
        attempt->pieces.buf = bytes_try_new(total);
        attempt->pieces.tag = tag;
        attempt->pieces.received_bytes = 0;
        attempt->pieces.total_bytes = total;
    }
    if (!attempt->pieces.buf || tag != attempt->pieces.tag ||
        at != attempt->pieces.received_bytes || count > attempt->pieces.total_bytes - at)
        return;
    memcpy(attempt->pieces.buf->data + at, body.data + 32, count);
    call_on_working(shard, head, body);
    if ((attempt->pieces.received_bytes += count) < attempt->pieces.total_bytes)
        return;
    attempt->call->call.reply = bytes_of(attempt->pieces.buf, attempt->pieces.total_bytes);
    attempt->pieces.buf = NULL;
    call_answer(attempt, 0);
}

static void
fail_if_sent_to(struct pending_call *pending, void *node)
{
    struct attempt *attempt = BASE_CONTAINER_OF(pending, struct attempt, pending);
    if (attempt->node == *(uint32_t *)node && attempt->state == ATTEMPT_SENT)
        call_answer(attempt, unanswered_status(attempt));
}

void
call_on_lost(struct partition_shard *shard, uint32_t node)
{
    pending_visit(&shard->calls, fail_if_sent_to, &node);
}

static void
wake_call(struct pending_call *call, void *unused)
{
    pending_wake(call);
}

/* Long polls send no probes, so they look at the evidence when another call has found some. */
static void
suspect(struct partition_shard *shard, uint32_t node)
{
    struct mesh_peer *peer = mesh_peer(shard, node);
    if (peer->suspect_until_ns <= skein_now_ns())
        pending_visit(&shard->calls, wake_call, NULL);
    peer->suspect_until_ns = skein_deadline_in(SUSPECT_NS);
}

/* Waits until the attempt has ended or needs an inquiry, or until @look_ns. */
static void
await(struct partition_shard *shard, struct attempt *attempt, uint64_t look_ns)
{
    int rc = 0;
    skein_hurry(true);
    while (attempt->state == ATTEMPT_SENT && rc == 0) {
        uint64_t now_ns = skein_now_ns(), until_ns = attempt->until_ns;
        uint64_t wake_ns = now_ns < until_ns ? call_watch(shard, attempt, now_ns) : until_ns;
        if (wake_ns == 0) {
            attempt->suspicion_count++;
            suspect(shard, attempt->node);
            rc = call_needs_inquiry(attempt) ? 0 : -SKEIN_ETIMEDOUT;
            break;
        }
        wake_ns = look_ns < wake_ns ? look_ns : wake_ns;
        wake_ns = until_ns < wake_ns ? until_ns : wake_ns;
        rc = skein_wait(&attempt->pending.answered, wake_ns);
        if (rc == -SKEIN_ETIMEDOUT && wake_ns < attempt->until_ns)
            rc = 0;
        if (wake_ns == look_ns && look_ns != SKEIN_NEVER)
            break;
    }
    skein_hurry(false);
    if (attempt->state != ATTEMPT_SENT || rc == 0)
        return;
    call_answer(attempt, rc == -SKEIN_ECANCELED ? rc : unanswered_status(attempt));
    if (rc == -SKEIN_ECANCELED || attempt->node == shard->node)
        return;
    suspect(shard, attempt->node);
}

/* A leader refuses a write that has waited for a lock through most of its attempt, whereas a full
 * queue refuses at once. Another attempt needs time for its own refusal to arrive. */
static bool
may_wait_again(const struct attempt *attempt, uint64_t deadline_ns)
{
    uint64_t now_ns = skein_now_ns();
    return attempt->call->call.session && now_ns - attempt->sent_ns >= ATTEMPT_NS / 4 &&
           attempt->until_ns < deadline_ns && now_ns + ATTEMPT_NS < deadline_ns;
}

/* Whether a copy of a write may still be on its way. A local replica looks after what it has
 * forwarded, and the requests of a transaction may come late. */
static bool
is_abandoned(const struct attempt *attempt)
{
    const struct replica_call *call = &attempt->call->call;
    return (attempt->doubtful || call->status == -SKEIN_ECANCELED) && attempt->stamp.origin &&
           call->kind == REPLICA_WRITE && call->session != TXN_SESSION &&
           !call_is_inquiry(attempt->call);
}

/* Decides whether the attempt's status is the call's. */
static void
judge(const struct partition_shard *shard, struct attempt *attempt, uint64_t deadline_ns)
{
    struct replica_call *call = &attempt->call->call;
    int status = call->status;
    /* A late reply to anything but a read would be taken for the reply to the next attempt. */
    skein_assert(!pending_is_open(&attempt->pending) || takes_late_replies(attempt->call));
    if (status == 0 || attempt->call->home || attempt->call->fails_fast) {
        attempt->state = ATTEMPT_FINAL;
        return;
    }
    bool has_others = !partition_call_is_fixed(shard, attempt->call);
    bool elsewhere = status == -SKEIN_ENOLEADER || status == -SKEIN_ENOTLEADER ||
                     status == -SKEIN_ESTALE ||
                     (has_others && (status == -SKEIN_ECLOSED || status == -SKEIN_ELATCHED));
    bool again = elsewhere || (status == -SKEIN_EUNKNOWN && call_is_repeatable(attempt->call));
    again |= status == -SKEIN_EBUSY &&
             (call_is_inquiry(attempt->call) || may_wait_again(attempt, deadline_ns));
    attempt->doubtful |= status == -SKEIN_EUNKNOWN;
    call->is_doubtful |= attempt->doubtful;
    attempt->count++;
    attempt->state = again && skein_now_ns() < deadline_ns ? ATTEMPT_NONE : ATTEMPT_FINAL;
    if (elsewhere && status != -SKEIN_ESTALE)
        call->status = -SKEIN_ENOLEADER;
    if (attempt->doubtful && status < 0 && status != -SKEIN_EREPEATED && status != -SKEIN_ECANCELED)
        call->status = -SKEIN_EUNKNOWN;
}

/* ---- rounds ---- */

static void
submit_local(struct attempt *attempts, uint32_t count)
{
    struct replica_call on_stack[STACK_CALL_COUNT];
    struct replica_call *calls =
        count <= STACK_CALL_COUNT ? on_stack : mem_alloc(count * sizeof *calls);
    uint64_t until_ns = 0;
    uint32_t local_count = 0;
    for (uint32_t i = 0; i < count; i++) {
        if (attempts[i].state != ATTEMPT_LOCAL)
            continue;
        calls[local_count++] = attempts[i].call->call;
        until_ns = attempts[i].until_ns > until_ns ? attempts[i].until_ns : until_ns;
    }
    if (local_count > 0)
        replica_submit_any(calls, local_count, until_ns);
    for (uint32_t i = 0, at = 0; i < count && at < local_count; i++) {
        if (attempts[i].state == ATTEMPT_LOCAL) {
            attempts[i].call->call.status = calls[at].status;
            attempts[i].call->call.is_doubtful = calls[at].is_doubtful;
            attempts[i].call->call.reply = calls[at++].reply;
            attempts[i].state = ATTEMPT_ANSWERED;
        }
    }
    if (calls != on_stack)
        mem_free(calls);
}

/* Begins all attempts, after those probes have been answered or given up that any waits for. */
static void
begin_all(struct partition_shard *shard, struct attempt *attempts, uint32_t count,
          uint64_t deadline_ns)
{
    for (int rc = 0;;) {
        uint64_t now_ns = attempts->call->home ? 0 : skein_now_ns();
        uint32_t awaited = 0;
        for (uint32_t i = 0; i < count; i++) {
            if (attempts[i].state == ATTEMPT_NONE && rc < 0)
                call_answer(&attempts[i], rc);
            else if (attempts[i].state == ATTEMPT_NONE)
                begin(shard, &attempts[i], now_ns, deadline_ns);
            if (attempts[i].state == ATTEMPT_NONE)
                awaited = attempts[i].node;
        }
        if (awaited == 0)
            return;
        /* A replica may close while this fiber waits. */
        for (uint32_t i = 0; i < count; i++)
            if (attempts[i].state == ATTEMPT_LOCAL)
                attempts[i].state = ATTEMPT_NONE;
        rc = mesh_await_answer(shard, awaited, deadline_ns);
    }
}

/* Such calls begin without suspending, because they need no probe and no local replica. */
static bool
are_reads_of_nodes(const struct partition_shard *shard, const struct attempt *attempts,
                   uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        const struct partition_call *call = attempts[i].call;
        if (!call->node || call->home || call->call.kind != REPLICA_READ ||
            (call->op == PARTITION_SUBMIT && call_is_long(shard, &call->call)))
            return false;
    }
    return true;
}

/* A node that hangs can take all the time, so the other nodes' calls are repeated meanwhile. */
static void
await_nodes(struct partition_shard *shard, struct attempt *attempts, uint32_t count,
            uint64_t deadline_ns)
{
    struct backoff backoff = backoff_of(PAUSE_NS_MIN, PAUSE_NS_MAX);
    for (uint32_t at = 0; at < count;) {
        if (attempts[at].state == ATTEMPT_SENT)
            await(shard, &attempts[at], skein_deadline_in(backoff_next(&backoff)));
        if (attempts[at].state != ATTEMPT_SENT) {
            at++;
            continue;
        }
        for (uint32_t i = 0; i < count; i++)
            if (attempts[i].state == ATTEMPT_ANSWERED)
                judge(shard, &attempts[i], deadline_ns);
        begin_all(shard, attempts, count, deadline_ns);
        at = 0;
    }
}

static void
await_each(struct partition_shard *shard, struct attempt *attempts, uint32_t count,
           uint64_t *deadline_ns)
{
    for (uint32_t i = 0; i < count; i++) {
        if (attempts[i].state != ATTEMPT_SENT)
            continue;
        uint64_t begun_ns = skein_now_ns();
        await(shard, &attempts[i], SKEIN_NEVER);
        /* As without partitions, the time that a long read runs does not count. */
        if (attempts[i].is_long && attempts[i].call->call.status == 0 &&
            *deadline_ns != SKEIN_NEVER)
            *deadline_ns += skein_now_ns() - begun_ns;
    }
}

/* **Returns** whether a call is to be made again. */
static bool
run_round(struct partition_shard *shard, struct attempt *attempts, uint32_t count,
          uint64_t *deadline_ns)
{
    bool again = false;
    begin_all(shard, attempts, count, *deadline_ns);
    submit_local(attempts, count);
    if (count > 1 && are_reads_of_nodes(shard, attempts, count))
        await_nodes(shard, attempts, count, *deadline_ns);
    do
        await_each(shard, attempts, count, deadline_ns);
    while (call_inquire(shard, attempts, count, *deadline_ns));
    for (uint32_t i = 0; i < count; i++) {
        if (attempts[i].state == ATTEMPT_ANSWERED)
            judge(shard, &attempts[i], *deadline_ns);
        skein_assert(attempts[i].state == ATTEMPT_NONE || attempts[i].state == ATTEMPT_FINAL);
        again |= attempts[i].state == ATTEMPT_NONE;
    }
    return again;
}

/* Tells the simulator what the callers have asked for, and what they get (base/audit.h). */
static __attribute__((cold, noinline)) void
audit_calls(const struct partition_call *calls, uint32_t count, bool have_ended)
{
    for (const struct partition_call *one = calls; one < calls + count; one++) {
        if (one->op != PARTITION_SUBMIT || one->partition >= PARTITION_ASK)
            continue;
        struct audit_event event = {AUDIT_BEGIN, .request = audit_request_of(&one->call)};
        event.request.address = one;
        event.request.group = one->home ? audit_replica_of(one->home).group : one->partition;
        event.request.is_routed = event.request.is_original = true;
        if (have_ended && one->call.status < 0) {
            event.kind = audit_end_of(one->call.status);
        } else if (have_ended) {
            event.kind = AUDIT_RELAY;
            event.request.reply = audit_hash(one->call.reply.data, one->call.reply.count);
        }
        (void)audit_hook(&event);
    }
}

/* A fault of the network seldom fails just one call of several. Most rounds are spared, so that
 * work goes on. */
static __attribute__((cold, noinline)) void
simulate_lost_reply(struct partition_call *calls, uint32_t count)
{
    uint64_t at = skein_random() % ((uint64_t)LOSS_ONE_IN * count);
    if (at >= count || calls[at].node || calls[at].call.status < 0)
        return;
    bytes_unref(&calls[at].call.reply);
    calls[at].call.status =
        calls[at].call.kind == REPLICA_READ ? -SKEIN_ENOLEADER : -SKEIN_EUNKNOWN;
}

void
partition_call_all(struct partition_shard *shard, struct partition_call *calls, uint32_t count,
                   uint64_t deadline_ns)
{
    struct attempt on_stack[STACK_CALL_COUNT];
    struct attempt *attempts =
        count <= STACK_CALL_COUNT ? on_stack : mem_alloc(count * sizeof *attempts);
    for (uint32_t i = 0; i < count; i++)
        attempts[i] = (struct attempt){.call = &calls[i]};
    if (audit_is_on())
        audit_calls(calls, count, false);
    bool inquires = count > 0 && call_is_inquiry(calls);
    struct backoff backoff =
        backoff_of(PAUSE_NS_MIN, inquires ? INQUIRY_PAUSE_NS_MAX : PAUSE_NS_MAX);
    while (count > 0 && run_round(shard, attempts, count, &deadline_ns))
        if (backoff_sleep(&backoff, deadline_ns) < 0)
            break;
    for (uint32_t i = 0; i < count; i++) {
        unlink_attempt(&attempts[i]);
        if (is_abandoned(&attempts[i]))
            order_abandon(origin_of(shard), attempts[i].stamp);
        audit_act_if(attempts[i].stamp.origin && calls[i].call.status == -SKEIN_EUNKNOWN &&
                         calls[i].call.kind == REPLICA_WRITE &&
                         calls[i].call.session != TXN_SESSION && !inquires,
                     AUDIT_ACT_DOUBTS, NULL, &attempts[i].stamp, origin_of(shard)->serial);
    }
    if (audit_is_on())
        audit_calls(calls, count, true);
    if (count > 1 && buggify("routing.reply_lost"))
        simulate_lost_reply(calls, count);
    if (attempts != on_stack)
        mem_free(attempts);
}

int
call_one(struct partition_shard *shard, struct partition_call *call, uint64_t deadline_ns)
{
    partition_call_all(shard, call, 1, deadline_ns);
    return call->call.status;
}
