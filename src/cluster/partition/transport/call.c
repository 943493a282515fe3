/* SPDX-License-Identifier: Apache-2.0 */
/* The calling side of the mesh. It drives a delivery (replica/delivery.h) for each call: it encodes
 * attempts, turns replies into events, and carries out the actions in the caller's fiber. */
#include <errno.h>

#include "base/amount.h"
#include "base/audit_act.h"
#include "base/sometimes.h"
#include "cluster/partition/timeouts.h"
#include "cluster/partition/transport/attempt.h"
#include "replica/session/sessions.h"
#include "peer/liveness/peer_table.h"
#include "replica/audit.h"
#include "replica/control.h"
#include "replica/inspect.h"
#include "replica/locks/protocol.h"
#include "replica/reconfig/steer.h"
#include "replica/slow_line.h"
#include "replica/wave.h"
#include "peer/timeouts.h"
#include "skein/timer.h"
#include "skein/unstable/shard.h"

#define PAUSE_NS_MIN (2 * MS_NS)
#define PAUSE_NS_MAX (50 * MS_NS)
/* An inquiry is retried sooner, because its client has already waited, and an election is likely to
 * end soon. */
#define INQUIRY_PAUSE_NS_MAX (15 * MS_NS)
/* A hint without a log index expires sooner. The partition provides an index only from a certain
 * log edition on, and may soon be upgraded to that edition. */
#define OLDER_HINT_NS SECOND_NS
/* After this node's own replica has refused a read, it is not tried first for this long. */
#define OWN_PAUSE_NS SECOND_NS
/* How long to keep waiting after a notice that a long read is still running (serve.c). */
#define WORKING_NS (2 * SECOND_NS)
#define LOSS_ONE_IN 8u
#define STACK_CALL_COUNT 8u
/* A message's id has its call's id in the low bits. The bits from this position up count the
 * messages that the call has sent before. */
#define MESSAGE_SHIFT 52u

static bool
has_one_attempt(const struct partition_call *call)
{
    return call->home || call->fails_fast;
}

/* Whether @call is a write that is safe to repeat. A copy would only queue behind the first for the
 * same slow disk, so it is repeated when the failure detector suspects its target or its leader. */
static bool
awaits_commit(const struct partition_call *call)
{
    return call->op == PARTITION_SUBMIT && call->call.session != 0;
}

void
call_step(struct attempt *attempt, struct delivery_event event, struct bytes reply)
{
    struct delivery *delivery = &attempt->delivery;
    enum delivery_action action = delivery_step(delivery, event);
    if (action == DELIVERY_SEND && has_one_attempt(attempt->call))
        action =
            delivery_step(delivery, (struct delivery_event){DELIVERY_ON_END, 0, delivery->status});
    if (action == DELIVERY_FINISH)
        bytes_unref(&attempt->call->call.reply);
    if (action == DELIVERY_FINISH && delivery->status == 0)
        attempt->call->call.reply = reply;
    else
        bytes_unref(&reply);
    if (action == DELIVERY_WAIT)
        return;
    if (attempt->polled)
        call_end_poll(attempt);
    if (action == DELIVERY_SEND) {
        attempt->count++;
        attempt->slow_count += skein_now_ns() - attempt->sent_ns >= attempt->patience_ns / 4;
        attempt->retry_ns = skein_deadline_in(backoff_next(&attempt->backoff));
    }
    /* Unregister the call's id once no reply to an earlier message can be accepted any more, so
     * that late replies are dropped. */
    if (action == DELIVERY_FINISH || (action == DELIVERY_SEND && !delivery->has_open_attempt)) {
        pending_end(&attempt->pending);
        mem_free(attempt->pieces.buf);
        attempt->pieces.buf = NULL;
    }
    attempt->next = action;
    skein_wake_all(attempt->wake);
}

void
call_report(struct attempt *attempt, enum delivery_event_type type, int status)
{
    call_step(attempt, (struct delivery_event){type, attempt->delivery.attempt, status},
              (struct bytes){0});
}

/* @id is 0 for an attempt that sends no message. */
static void
note_sent(struct attempt *attempt, uint64_t id, enum delivery_form form)
{
    (void)delivery_step(&attempt->delivery,
                        (struct delivery_event){DELIVERY_ON_SENT, id, .form = form});
    attempt->next = DELIVERY_WAIT;
}

/* Whether to retry a write that was refused as busy. It is retried only if the refusal came late,
 * which suggests that the write was waiting for a lock. A full queue refuses at once, and that is
 * not retried. There must also be enough time before the deadline for another whole attempt,
 * including its refusal, unless the caller of a serial write learns its outcome afterwards. */
static bool
may_wait_again(const struct attempt *attempt)
{
    uint64_t now_ns = skein_now_ns();
    const struct replica_call *call = &attempt->call->call;
    if (!call->session || now_ns - attempt->sent_ns < attempt->patience_ns / 4)
        return false;
    if (call->sequence >= SESSIONS_SERIAL)
        return now_ns < attempt->deadline_ns;
    return attempt->until_ns < attempt->deadline_ns &&
           now_ns + attempt->patience_ns < attempt->deadline_ns;
}

/* The attempt @id has ended with @status. **Ownership**: it takes @reply. */
static void
take_status(const struct partition_shard *shard, struct attempt *attempt, uint64_t id, int status,
            struct bytes reply)
{
    const struct partition_call *call = attempt->call;
    struct delivery_event event = {DELIVERY_ON_REPLY, id, status};
    bool is_closed = status == -SKEIN_ECLOSED || status == -SKEIN_ELATCHED;
    if (status == -SKEIN_ECANCELED) {
        event.type = DELIVERY_ON_END;
    } else if (status == -SKEIN_EREPEATED && !call->home) {
        /* An earlier attempt may still bring the reply, so wait for it until look() gives up. */
        const struct replica_options *options = &shard->part_replica_options;
        uint64_t wait_ns =
            timeout_for(TIMEOUT_FAILOVER, options->election_ticks * options->tick_ns, 0);
        attempt->until_ns = amount_min(skein_deadline_in(wait_ns), attempt->deadline_ns);
        skein_wake_all(attempt->wake);
    } else if (status < 0 && !has_one_attempt(call)) {
        if (status == -SKEIN_ENOTLEADER || (is_closed && !partition_call_is_fixed(shard, call)))
            event.status = -SKEIN_ENOLEADER;
        if (event.status == -SKEIN_ENOLEADER || status == -SKEIN_ESTALE ||
            (status == -SKEIN_EBUSY && (call_is_inquiry(call) || may_wait_again(attempt))))
            event.type = DELIVERY_ON_REDIRECT;
    }
    call_step(attempt, event, reply);
}

/* Ends an attempt that cannot be sent, with @status. */
static void
refuse(const struct partition_shard *shard, struct attempt *attempt, int status)
{
    note_sent(attempt, 0, DELIVERY_INERT);
    take_status(shard, attempt, 0, status, (struct bytes){0});
}

/* ---- the local replica ---- */

enum peer_reach
call_reaches_leader(struct partition_shard *shard, struct replica *replica, uint64_t now_ns)
{
    uint32_t leader = replica_leader(replica);
    enum peer_reach reach = PEER_SILENT;
    if (leader != 0 && mesh_connected(shard, leader))
        reach = mesh_reach(shard, leader, now_ns);
    if (reach != PEER_ANSWERS)
        replica_watch_leader(replica);
    return reach;
}

/* The replica on this shard that should take the call, or NULL. Such a replica forwards the call to
 * its leader by itself, at less cost. */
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

/* Whether the message to @node carries a write number (CALL_NUMBERED). An inquiry to another node
 * always does, with the number 0. */
static bool
is_numbered(const struct partition_shard *shard, const struct attempt *attempt, uint32_t node)
{
    return call_is_inquiry(attempt->call) ? node != shard->node : attempt->index != 0;
}

/* Writes a write's ordering stamp (replica/order.h) and its number into @head. If the write needs a
 * log index and the partition's hint is missing or expired, the message instead becomes a question
 * for the current term and index. **Returns** the bytes added after CALL_HEAD_BYTES. */
static size_t
put_stamp(struct partition_shard *shard, struct attempt *attempt, uint8_t *head, uint64_t now_ns)
{
    const struct partition_hint *hint = call_hint(shard, attempt->call->partition);
    attempt->stamp = order_stamp_of(origin_of(shard), hint->term);
    if (!needs_stamp(attempt->call))
        return 0;
    /* A write to this node needs no index, because the local replica numbers it if it has to
     * forward it. */
    bool needs_index = !delivery_is_repeatable(&attempt->delivery) &&
                       attempt->node != shard->node && !attempt->call->node;
    uint64_t valid_ns = hint->index ? CALL_HINT_NS : OLDER_HINT_NS;
    attempt->is_question =
        needs_index && (!hint->learned_ns || now_ns >= hint->learned_ns + valid_ns);
    attempt->index = needs_index && !attempt->is_question ? hint->index : 0;
    if (attempt->is_question) {
        wire_store(head + 17, CALL_ASKS_FOR_HINT, 8);
        return 0;
    }
    head[10] |= CALL_STAMPED;
    order_store_stamp(head + CALL_HEAD_BYTES, attempt->stamp);
    if (!is_numbered(shard, attempt, attempt->node))
        return ORDER_STAMP_BYTES;
    head[10] |= CALL_NUMBERED;
    attempt->stamp.number = attempt->index ? order_next_number(origin_of(shard)) : 0;
    wire_store(head + CALL_HEAD_BYTES + ORDER_STAMP_BYTES, attempt->stamp.number, 8);
    return ORDER_STAMP_BYTES + 8;
}

/* Packs the script texts in @command. **Returns** as texts_pack (replica/texts.h). */
static bool
pack(struct partition_shard *shard, const struct attempt *attempt, struct bytes command,
     struct wire_writer *out)
{
    const struct replica_machine_ops *ops = shard->part_replica_options.machine_ops;
    size_t at = attempt->call->command_at;
    if (command.count < at + TEXT_BYTES_MIN || attempt->node == shard->node ||
        (attempt->call->op != PARTITION_SUBMIT && at == 0))
        return false;
    return texts_pack(&shard->texts, ops, command, at, attempt->texts_form, out);
}

/* Sends the call to the attempt's node. It does not suspend. */
static void
transmit(struct partition_shard *shard, struct attempt *attempt, uint64_t now_ns)
{
    const struct partition_call *outer = attempt->call;
    const struct replica_call *call = &outer->call;
    uint8_t head[CALL_HEAD_BYTES + ORDER_STAMP_BYTES + 8 + sizeof *attempt->trace];
    size_t head_bytes = CALL_HEAD_BYTES;
    /* The receiver is given only 7/8 of the remaining time (below), so that its reply "not applied"
     * can arrive before this side times out. */
    uint64_t left_ns = (awaits_commit(outer) ? attempt->deadline_ns : attempt->until_ns) - now_ns;
    skein_assert(attempt->node != 0 && now_ns < attempt->until_ns);
    if (!pending_is_open(&attempt->pending))
        pending_add(&shard->calls, &attempt->pending);
    uint64_t id = attempt->pending.id | (uint64_t)attempt->message_count++ << MESSAGE_SHIFT;
    wire_store(head, id, 8);
    wire_store(head + 8, shard->index, 2);
    head[10] = (uint8_t)(outer->op | (attempt->trace ? CALL_TRACED : 0));
    head[11] = (uint8_t)call->kind;
    head[12] = call->is_unconfirmed ? CALL_UNCONFIRMED : (uint8_t)call->level;
    if (call->prefers_local && attempt->node == shard->node)
        head[12] = CALL_PREFERS_LOCAL;
    if (attempt->wave_count > 0 && attempt->node == shard->node)
        head[12] |= CALL_HAS_WAITED;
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
    struct peer_head to = {MESH_CALL, shard->node, attempt->lane, outer->partition};
    struct bytes command = attempt->is_question ? (struct bytes){0} : call->command;
    attempt->trusted_until_ns =
        now_ns + peer_path_grace_ns(shard->part_replica_options.tick_ns, command.count,
                                    attempt->delivery.suspicion_count);
    struct wire_writer packed = {0};
    if (pack(shard, attempt, command, &packed)) {
        to.type = MESH_PACKED_CALL;
        command = bytes_borrow(packed.data, packed.count);
    }
    int rc = mesh_send(shard, attempt->node, &to, bytes_borrow(head, head_bytes), command, false);
    wire_writer_deinit(&packed);
    if (rc == 0)
        call_forget_refusal(shard, outer->partition);
    if (rc < 0)
        refuse(shard, attempt, rc == -SKEIN_EAGAIN ? -SKEIN_EBUSY : rc);
    else if (attempt->is_question)
        note_sent(attempt, id, DELIVERY_INERT);
    else
        note_sent(attempt, id, attempt->index ? DELIVERY_NUMBERED : DELIVERY_BLIND);
}

/* Chooses a node and sends the call, unless that node must first answer a probe. */
static void
send_call(struct partition_shard *shard, struct attempt *attempt, uint64_t now_ns)
{
    const struct partition_call *outer = attempt->call;
    call_choose(shard, attempt, now_ns);
    bool is_only_attempt = !delivery_is_repeatable(&attempt->delivery) ||
                           (outer->op == PARTITION_SERVE && !outer->node);
    if (attempt->node && is_only_attempt && mesh_reach(shard, attempt->node, now_ns) == PEER_ASKED)
        return;
    attempt->trace = trace_may_be_on() ? skein_trace_current() : NULL;
    attempt->stages = trace_watched_stages();
    /* Only a lost message takes this long. */
    if (attempt->node && awaits_commit(outer) &&
        (attempt->node == shard->node || !mesh_is_mute(shard, attempt->node, now_ns)))
        attempt->until_ns =
            amount_min(attempt->until_ns + timeouts_ns(partition_timeouts(shard), TIMEOUT_COMMIT),
                       attempt->deadline_ns);
    if (attempt->node)
        transmit(shard, attempt, now_ns);
    else
        refuse(shard, attempt, -SKEIN_ENOLEADER);
    /* If the chosen node is already known not to answer, keep waiting for it instead of resending
     * early. Such a node is chosen only if there is no other, so resending would just add load. */
    if (attempt->next == DELIVERY_WAIT && delivery_is_repeatable(&attempt->delivery) &&
        attempt->node != shard->node && mesh_is_mute(shard, attempt->node, now_ns))
        attempt->trusted_until_ns = SKEIN_NEVER;
}

/* Clients' calls wait while this node's map may be outdated (admission.c). */
static bool
may_call(const struct partition_shard *shard, const struct partition_call *call)
{
    return (call->op != PARTITION_SUBMIT && call->op != PARTITION_SERVE) ||
           atomic_load(&shard->host->admission.state) == PARTITION_SERVING;
}

static void
begin(struct partition_shard *shard, struct attempt *attempt, uint64_t now_ns, uint64_t deadline_ns)
{
    struct partition_call *call = attempt->call;
    attempt->sent_ns = now_ns;
    attempt->deadline_ns = deadline_ns;
    if ((call->call.replica = call->home)) {
        attempt->until_ns = deadline_ns;
        attempt->is_local = true;
        return;
    }
    /* A call that is safe to repeat is retried, possibly on another node, after a timeout that
     * doubles with every second slow attempt. The quick refusals during an outage do not count, or
     * a message that is lost at its end would be awaited for minutes. */
    attempt->patience_ns = timeouts_ns(partition_timeouts(shard), TIMEOUT_BARRIER);
    uint64_t patience_ns = attempt->patience_ns << amount_min(attempt->slow_count / 2, 8);
    patience_ns += call->call.command.count * PEER_PATH_NS_PER_BYTE +
                   slow_line_ms(partition_timeouts(shard), call->call.command.count) * MS_NS;
    bool is_brief = delivery_is_repeatable(&attempt->delivery) && call->op != PARTITION_SERVE;
    attempt->until_ns =
        is_brief && patience_ns < deadline_ns - now_ns ? now_ns + patience_ns : deadline_ns;
    call->call.replica = local_replica(shard, attempt);
    enum peer_reach reach = PEER_ANSWERS;
    if (call->call.replica && call->call.level != REPLICA_STALE)
        reach = call_reaches_leader(shard, call->call.replica, now_ns);
    if (!may_call(shard, call)) {
        refuse(shard, attempt, -SKEIN_ENOLEADER);
    } else if (reach == PEER_ASKED && !delivery_is_repeatable(&attempt->delivery)) {
        attempt->node = replica_leader(call->call.replica);
    } else if (call->call.replica && reach != PEER_SILENT && !call_is_long(shard, &call->call)) {
        attempt->is_local = true;
        /* Give the replica the whole deadline, because it follows a change of leader by itself, and
         * would drop a reply that came after a shorter timeout. */
        if (awaits_commit(call) ||
            (call->call.kind == REPLICA_READ && call->call.level < REPLICA_FOLLOWER))
            attempt->until_ns = deadline_ns;
    } else {
        send_call(shard, attempt, now_ns);
    }
}

/* Records the time that the call has spent in each stage, as @reported by the serving node. The
 * rest of the call's duration is counted as forwarding. */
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

/* **Returns** the call that the reply @body belongs to, or NULL if that call has ended or does not
 * accept this reply with @status. */
static struct attempt *
find_attempt(struct partition_shard *shard, const struct peer_head *head, struct bytes body,
             int status)
{
    uint64_t id = wire_load(body.data, 8);
    struct pending_call *pending =
        pending_find(&shard->calls, id & ((UINT64_C(1) << MESSAGE_SHIFT) - 1));
    struct attempt *attempt = pending ? BASE_CONTAINER_OF(pending, struct attempt, pending) : NULL;
    if (!attempt || !delivery_takes_reply(&attempt->delivery, id, status))
        return NULL;
    return status == 0 || head->from == attempt->node ? attempt : NULL;
}

/* Handles a refusal that only requires sending the call differently: with its script text, at
 * another read level, or with a newer stamp. **Returns** true if the call has been adjusted and
 * should be sent again. */
static bool
change_form(struct partition_shard *shard, struct attempt *attempt, struct partition_hint *hint,
            int status, struct bytes body)
{
    struct replica_call *call = &attempt->call->call;
    if (status == CALL_NO_TEXT) {
        sometimes("routing.text_missing");
        attempt->texts_form++;
        return true;
    }
    /* If the target refuses a lease read, ask for a linearizable read, because a node that was
     * started without leases must not fail the reads of the other nodes. */
    if (status == -SKEIN_EREFUSED && call->level == REPLICA_LEASE &&
        shard->part_replica_options.lease_drift_ppm) {
        call->level = REPLICA_LINEARIZABLE;
        return true;
    }
    if (status != -SKEIN_ESTALE || !needs_stamp(attempt->call))
        return false;
    /* The reply holds the partition's term and log index. It either answers a question for them, or
     * refuses a write whose stamp is outdated. */
    struct wire_reader in =
        wire_reader_of(body.data + REPLY_HEAD_BYTES, body.count - REPLY_HEAD_BYTES);
    hint->learned_ns = skein_now_ns();
    hint->term = wire_get_u64(&in);
    hint->index = wire_get_u64(&in);
    return attempt->is_question || order_can_renew(origin_of(shard), attempt->stamp, hint->term);
}

void
call_on_reply(struct partition_shard *shard, const struct peer_head *head, struct bytes body)
{
    if (body.count < REPLY_HEAD_BYTES)
        return;
    uint64_t id = wire_load(body.data, 8);
    mesh_on_answer(shard, head->from, id == 0);
    int status = -(int)wire_load(body.data + 8, 2);
    struct attempt *attempt = find_attempt(shard, head, body, status);
    /* Ignore -SKEIN_ETOOBIG while a reply is arriving in pieces. The sender follows the pieces of
     * every long reply with that status, so it may belong to an earlier reply, and must not abort
     * the incomplete reply. */
    if (!attempt || (status == -SKEIN_ETOOBIG && attempt->pieces.buf))
        return;
    uint32_t leader = (uint32_t)wire_load(body.data + 10, 2);
    struct partition_hint *hint = call_set_hint(shard, attempt->call->partition, leader);
    if (status < 0 && head->from == shard->node)
        hint->own_after_ns = skein_deadline_in(OWN_PAUSE_NS);
    bool is_reformed = status < 0 && change_form(shard, attempt, hint, status, body);
    uint64_t now_ns = is_reformed ? skein_now_ns() : SKEIN_NEVER;
    if (now_ns < attempt->until_ns) {
        /* Resend to the same node at once, without the pause that call_step would add. */
        (void)delivery_step(&attempt->delivery,
                            (struct delivery_event){DELIVERY_ON_REDIRECT, id, status});
        transmit(shard, attempt, now_ns);
        return;
    }
    /* Replace the statuses that only ask for a resend in another form, or that answer a question
     * for the term. They are internal to the transport, and must not reach the caller. */
    if (is_reformed || (status == -SKEIN_ESTALE && needs_stamp(attempt->call)))
        status = -SKEIN_ENOLEADER;
    if (status == 0 && delivery_can_inquire(&attempt->delivery) && buggify("outcome.reply_lost"))
        status = -SKEIN_EUNKNOWN;
    size_t head_bytes = REPLY_HEAD_BYTES;
    if (status == 0 && is_numbered(shard, attempt, head->from)) {
        head_bytes += 8;
        if (body.count < head_bytes)
            return;
        hint->index = wire_load(body.data + REPLY_HEAD_BYTES, 8);
        hint->learned_ns = attempt->sent_ns;
    }
    if (status == 0 && leader != 0 && leader != head->from && head->from != shard->node)
        shard->detour_node = head->from;
    if (attempt->stages)
        note_stages(attempt, body.data + REPLY_STAGES_AT);
    take_status(shard, attempt, id, status, bytes_slice(body, head_bytes, body.count - head_bytes));
}

void
call_on_working(struct partition_shard *shard, const struct peer_head *head, struct bytes body)
{
    struct attempt *attempt = body.count < 8 ? NULL : find_attempt(shard, head, body, 0);
    mesh_on_answer(shard, head->from, false);
    if (!attempt || attempt->next != DELIVERY_WAIT || attempt->call->op != PARTITION_SUBMIT ||
        attempt->call->call.kind != REPLICA_READ)
        return;
    attempt->is_long = true;
    attempt->until_ns = skein_deadline_in(WORKING_NS);
}

void
call_on_piece(struct partition_shard *shard, const struct peer_head *head, struct bytes body)
{
    struct attempt *attempt = body.count < 32 ? NULL : find_attempt(shard, head, body, 0);
    if (!attempt)
        return;
    uint64_t id = wire_load(body.data, 8), tag = wire_load(body.data + 8, 8),
             at = wire_load(body.data + 16, 8), total = wire_load(body.data + 24, 8),
             count = body.count - 32;
    const struct partition_options *options = &shard->host->options;
    /* A repeated read can be answered twice, and the later reply then replaces the earlier. */
    if (at == 0 && total <= UINT32_MAX) {
        bool fits = !options->hooks->has_room || options->hooks->has_room(options->owner, total);
        mem_free(attempt->pieces.buf);
        attempt->pieces.buf = fits ? bytes_try_new(total) : NULL;
        attempt->pieces.tag = tag;
        attempt->pieces.received_bytes = 0;
        attempt->pieces.total_bytes = total;
        if (!attempt->pieces.buf) {
            int status = attempt->call->call.kind == REPLICA_WRITE ? -SKEIN_EUNKNOWN : -SKEIN_EBUSY;
            take_status(shard, attempt, id, status, (struct bytes){0});
            return;
        }
    }
    if (!attempt->pieces.buf || tag != attempt->pieces.tag ||
        at != attempt->pieces.received_bytes || count > attempt->pieces.total_bytes - at)
        return;
    memcpy(attempt->pieces.buf->data + at, body.data + 32, count);
    call_on_working(shard, head, body);
    if ((attempt->pieces.received_bytes += count) < attempt->pieces.total_bytes)
        return;
    struct bytes reply = bytes_of(attempt->pieces.buf, attempt->pieces.total_bytes);
    attempt->pieces.buf = NULL;
    take_status(shard, attempt, id, 0, reply);
}

static void
fail_if_sent_to(struct pending_call *pending, void *node)
{
    struct attempt *attempt = BASE_CONTAINER_OF(pending, struct attempt, pending);
    if (attempt->node == *(uint32_t *)node && !attempt->is_local)
        call_report(attempt, DELIVERY_ON_LOST, 0);
}

void
call_on_lost(struct partition_shard *shard, uint32_t node)
{
    pending_visit(&shard->calls, fail_if_sent_to, &node);
}

/* ---- the caller's fiber ---- */

static void
submit_local(const struct partition_shard *shard, struct attempt *attempts, uint32_t count)
{
    struct replica_call on_stack[STACK_CALL_COUNT];
    struct replica_call *calls =
        count <= STACK_CALL_COUNT ? on_stack : mem_alloc(count * sizeof *calls);
    uint64_t until_ns = 0;
    uint32_t local_count = 0;
    for (uint32_t i = 0; i < count; i++) {
        if (!attempts[i].is_local)
            continue;
        note_sent(&attempts[i], 0, DELIVERY_BLIND);
        calls[local_count] = attempts[i].call->call;
        if (awaits_commit(attempts[i].call) && !attempts[i].call->home) /* then try another node */
            calls[local_count].silent_after_ns = attempts[i].sent_ns + attempts[i].patience_ns;
        local_count++;
        until_ns = attempts[i].until_ns > until_ns ? attempts[i].until_ns : until_ns;
    }
    if (local_count > 0)
        replica_submit_any(calls, local_count, until_ns);
    for (uint32_t i = 0, at = 0; i < count && at < local_count; i++) {
        if (!attempts[i].is_local)
            continue;
        attempts[i].is_local = false;
        attempts[i].call->call.is_doubtful = calls[at].is_doubtful;
        attempts[i].call->call.is_suspect = calls[at].is_suspect;
        take_status(shard, &attempts[i], 0, calls[at].status, calls[at].reply);
        at++;
    }
    if (calls != on_stack)
        mem_free(calls);
}

/* Whether the call must not be sent again, because its last attempt may have crashed a leader. */
static bool
is_suspect(struct partition_shard *shard, const struct attempt *attempt)
{
    struct replica_call *call = &attempt->call->call;
    if (call->is_suspect || !delivery_is_doubtful(&attempt->delivery))
        return call->is_suspect;
    struct asked_write asked = {.command = call->command, .sent_ns = attempt->sent_ns};
    if (attempt->node != 0 && attempt->node != shard->node) {
        asked.target = attempt->node;
        asked.leader = call_hint(shard, attempt->call->partition)->leader;
        asked.unanswered_count = mesh_peer(shard, attempt->node)->path.unanswered_count;
    }
    return call->is_suspect = outcome_is_suspect(&asked, call->sequence,
                                                 link_peer_table(shard->host->options.link),
                                                 &shard->part_replica_options);
}

/* **Returns** 0, or a node that must answer a probe before its call can begin. */
static uint32_t
begin_due(struct partition_shard *shard, struct attempt *attempts, uint32_t count, uint64_t now_ns,
          uint64_t deadline_ns)
{
    uint32_t awaited = 0;
    for (struct attempt *attempt = attempts; attempt < attempts + count; attempt++) {
        attempt->is_local = false; /* its replica may have closed during a wait for a probe */
        if (attempt->next != DELIVERY_SEND || now_ns < attempt->retry_ns || now_ns >= deadline_ns)
            continue;
        if (is_suspect(shard, attempt))
            call_report(attempt, DELIVERY_ON_END, -SKEIN_EUNKNOWN);
        else
            begin(shard, attempt, now_ns, deadline_ns);
        if (attempt->next == DELIVERY_SEND && now_ns >= attempt->retry_ns && !attempt->is_local)
            awaited = attempt->node;
    }
    return awaited;
}

/* Whether the failure detector gives the call no hope for now. A node that is waited for and
 * answers probes counts as evidence of a leader, because it refuses the call if it loses its own.
 */
static bool
meets_silence(struct partition_shard *shard, const struct attempt *attempt, uint64_t now_ns)
{
    if (attempt->next == DELIVERY_SEND)
        return !partition_has_live_leader(shard, attempt->call->partition);
    return attempt->next == DELIVERY_WAIT && delivery_is_repeatable(&attempt->delivery) &&
           attempt->node != shard->node && mesh_is_mute(shard, attempt->node, now_ns);
}

/* **Returns** when the fiber must look at the call again, or 0 if nothing more can happen. */
static uint64_t
look(struct partition_shard *shard, struct attempt *attempt, uint64_t now_ns, uint64_t deadline_ns)
{
    uint64_t look_ns = 0, silent_after_ns = attempt->call->call.silent_after_ns;
    if (silent_after_ns && now_ns >= silent_after_ns && meets_silence(shard, attempt, now_ns))
        call_report(attempt, DELIVERY_ON_END, -SKEIN_ENOLEADER);
    if (attempt->next == DELIVERY_WAIT && attempt->delivery.status == -SKEIN_EREPEATED)
        return now_ns < attempt->until_ns ? attempt->until_ns : 0;
    if (attempt->next == DELIVERY_WAIT) {
        if (now_ns < attempt->until_ns)
            look_ns = amount_min(call_watch(shard, attempt, now_ns), attempt->until_ns);
        else if (delivery_is_repeatable(&attempt->delivery))
            /* The attempt has timed out. A call that cannot be repeated gets here only at its final
             * deadline, so it needs no event. */
            call_report(attempt, DELIVERY_ON_LOST, 0);
    }
    if (attempt->next == DELIVERY_SEND && now_ns < deadline_ns)
        return amount_min(attempt->retry_ns, deadline_ns);
    return attempt->next == DELIVERY_WAIT ? look_ns : 0;
}

/* Each call is repeated at its own pace, so a node that hangs holds up only its own calls.
 * **Returns** 0 or -SKEIN_ECANCELED. */
static int
run(struct partition_shard *shard, struct attempt *attempts, uint32_t count, uint64_t given_ns)
{
    uint64_t deadline_ns = given_ns;
    for (int rc = 0; rc != -SKEIN_ECANCELED;) {
        /* A call with a `home` replica ends after its one attempt, so the clock need not be
         * read. */
        uint64_t now_ns = attempts->call->home ? 0 : skein_now_ns(), wake_ns = SKEIN_NEVER;
        uint32_t awaited = begin_due(shard, attempts, count, now_ns, deadline_ns), open_count = 0;
        if (awaited) {
            rc = mesh_await_answer(shard, awaited, amount_min(deadline_ns, skein_deadline_ns()));
            if (rc == 0 && skein_now_ns() >= skein_deadline_ns())
                return 0;
            continue;
        }
        submit_local(shard, attempts, count);
        now_ns = attempts->call->home ? 0 : skein_now_ns();
        /* Extend the deadline by the time that a long read has run. That time does not count
         * against the timeout in a cluster without partitions either. */
        for (struct attempt *attempt = attempts; attempt < attempts + count; attempt++)
            if (attempt->is_long && attempt->delivery.status == 0 && given_ns != SKEIN_NEVER) {
                deadline_ns = amount_max(deadline_ns, given_ns + now_ns - attempt->sent_ns);
                attempt->is_long = false;
            }
        for (struct attempt *attempt = attempts; attempt < attempts + count; attempt++) {
            uint64_t look_ns = look(shard, attempt, now_ns, deadline_ns);
            open_count += look_ns != 0;
            wake_ns = look_ns != 0 && look_ns < wake_ns ? look_ns : wake_ns;
        }
        if (call_inquire(shard, attempts, count, deadline_ns))
            continue;
        if (open_count == 0)
            return 0;
        skein_hurry(true);
        rc = skein_wait(attempts->wake, wake_ns);
        skein_hurry(false);
        /* After the fiber's own deadline, every further wait would end at once. */
        if (rc == -SKEIN_ETIMEDOUT && skein_now_ns() >= skein_deadline_ns())
            return 0;
    }
    return -SKEIN_ECANCELED;
}

/* Tells the simulator what the callers have asked for, and what they get (base/audit.h). */
static __attribute__((cold, noinline)) void
audit_calls(const struct partition_call *calls, uint32_t count, bool have_ended)
{
    for (const struct partition_call *one = calls; one < calls + count; one++) {
        if (one->op != PARTITION_SUBMIT || one->partition == PARTITION_DIRECTORY)
            continue;
        struct audit_event event = {AUDIT_BEGIN, .request = audit_request_of(&one->call)};
        event.request.address = one;
        event.request.group = one->home ? audit_replica_of(one->home).group : one->partition;
        event.request.is_routed = event.request.is_original = true;
        if (have_ended && one->call.status < 0) {
            event.kind = audit_end_of(one->call.status);
        } else if (have_ended) {
            event.kind = AUDIT_PASS_ON;
            event.request.reply = audit_hash(one->call.reply.data, one->call.reply.count);
        }
        (void)audit_hook(&event);
    }
}

/* Injects the loss of one reply, because the simulated network seldom fails just one call of
 * several. Most calls are spared, so that clients make progress. */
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

/* Sets the call's result. If a copy of the write may still be on its way, this also raises this
 * node's serial number (replica/order.h), so that the copy cannot be applied after later writes.
 * That is skipped for a transaction, and for a write that a local replica has stamped. */
static void
end_call(const struct partition_shard *shard, struct attempt *attempt, int rc)
{
    struct replica_call *call = &attempt->call->call;
    if (attempt->next != DELIVERY_FINISH)
        call_report(attempt, DELIVERY_ON_END, rc < 0 ? rc : attempt->delivery.status);
    skein_assert(!pending_is_open(&attempt->pending) && !attempt->pieces.buf && !attempt->polled);
    attempt->call->target = attempt->node;
    call->status = attempt->delivery.status;
    call->is_doubtful |= delivery_is_doubtful(&attempt->delivery);
    if (!attempt->stamp.origin || call->session == TXN_SESSION)
        return;
    if (delivery_is_abandoned(&attempt->delivery))
        order_abandon(origin_of(shard), attempt->stamp);
    audit_act_if(call->status == -SKEIN_EUNKNOWN && attempt->delivery.kind != DELIVERY_HARMLESS,
                 AUDIT_ACT_DOUBTS, NULL, &attempt->stamp, origin_of(shard)->serial);
}

static void
attempt_init(struct attempt *attempt, struct partition_call *call, struct skein_waitq *wake)
{
    bool inquires = call_is_inquiry(call);
    struct delivery delivery = {DELIVERY_HARMLESS, .status = -SKEIN_ENOLEADER};
    if (call->call.kind != REPLICA_READ && !inquires)
        delivery.kind = call->call.session ? DELIVERY_IN_SESSION : DELIVERY_ONCE;
    *attempt = (struct attempt){
        .call = call,
        .delivery = delivery,
        .next = DELIVERY_SEND,
        .wake = wake,
        .backoff = backoff_of(PAUSE_NS_MIN, inquires ? INQUIRY_PAUSE_NS_MAX : PAUSE_NS_MAX)};
    call->call.reply = (struct bytes){0};
}

/* Makes a lone call to a `home` replica, as nearly all calls are in a cluster without partitions.
 * Such a call has one attempt, so it needs a delivery only to interpret an error. */
static void
call_home(const struct partition_shard *shard, struct partition_call *call, uint64_t deadline_ns)
{
    struct attempt attempt;
    struct skein_waitq wake;
    call->call.replica = call->home;
    call->call.reply = (struct bytes){0};
    replica_submit_any(&call->call, 1, deadline_ns);
    if (call->call.status == 0)
        return;
    skein_waitq_init(&wake);
    attempt_init(&attempt, call, &wake);
    note_sent(&attempt, 0, DELIVERY_BLIND);
    take_status(shard, &attempt, 0, call->call.status, (struct bytes){0});
    end_call(shard, &attempt, 0);
}

/* Like run, for a lone call that first waits for this shard's next wave. */
static int
run_in_wave(struct partition_shard *shard, struct attempt *attempt, uint64_t deadline_ns)
{
    struct driver *driver = shard->part_replica_options.driver;
    struct wave_member member = {0};
    int rc = wave_await(driver, &member, &attempt->call->call, deadline_ns);
    if (rc < 0)
        return rc == -SKEIN_ECANCELED ? rc : 0;
    attempt->wave_count = (uint32_t)rc;
    sometimes_if(attempt->wave_count > 1, "routing.call_in_wave");
    rc = run(shard, attempt, 1, deadline_ns);
    wave_end_call(driver, &member, attempt->call->call.kind);
    return rc;
}

static void
call_any(struct partition_shard *shard, struct partition_call *calls, uint32_t count,
         uint64_t deadline_ns)
{
    struct attempt on_stack[STACK_CALL_COUNT];
    struct attempt *attempts =
        count <= STACK_CALL_COUNT ? on_stack : mem_alloc(count * sizeof *attempts);
    struct skein_waitq wake;
    skein_waitq_init(&wake);
    for (uint32_t i = 0; i < count; i++)
        attempt_init(&attempts[i], &calls[i], &wake);
    int rc = 0;
    if (count == 1 && call_joins_wave(shard, calls))
        rc = run_in_wave(shard, attempts, deadline_ns);
    else if (count > 0)
        rc = run(shard, attempts, count, deadline_ns);
    for (uint32_t i = 0; i < count; i++)
        end_call(shard, &attempts[i], rc);
    if (attempts != on_stack)
        mem_free(attempts);
}

void
partition_call_all(struct partition_shard *shard, struct partition_call *calls, uint32_t count,
                   uint64_t deadline_ns)
{
    if (audit_is_on())
        audit_calls(calls, count, false);
    if (count == 1 && calls->home && deadline_ns > 0)
        call_home(shard, calls, deadline_ns);
    else
        call_any(shard, calls, count, deadline_ns);
    if (audit_is_on())
        audit_calls(calls, count, true);
    if (count > 1 && buggify("routing.reply_lost"))
        simulate_lost_reply(calls, count);
}

int
call_one(struct partition_shard *shard, struct partition_call *call, uint64_t deadline_ns)
{
    partition_call_all(shard, call, 1, deadline_ns);
    return call->call.status;
}
