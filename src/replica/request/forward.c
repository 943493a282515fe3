/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Forwards this node's requests over the link, using the state machine of replica/delivery.h. This
 * file encodes attempts, turns replies into events, and carries out the actions. An attempt without
 * a token is inert, because the target's process only answers it with the token to use.
 */
#include "base/audit_act.h"
#include "base/mem.h"
#include "base/sometimes.h"
#include "base/spare.h"
#include "replica/request/forward.h"
#include "replica/membership/indexes.h"
#include "replica/replica.h"
#include "replica/request/internal.h"
#include "replica/request/request.h"
#include "replica/request/timing.h"
#include "replica/send/outbox.h"
#include "skein/shard.h"
#include "replica/request/detour.h"
#include "replica/state/replica.h"
#include "peer/timeouts.h"
#include "skein/error.h"
#include "skein/timer.h"

/* Attempt ids are consecutive, so a ring of lists needs no hash, and takes less than half the
 * instructions of base/hash/table.h. Each host counts its own attempts, so its random session
 * offsets them from those of the other hosts. */
static struct skein_list *
bucket(struct host *host, uint64_t attempt)
{
    uint64_t index = (attempt + host->forwarding.session) % REPLICA_FORWARD_BUCKETS;
    return &host->driver->attempts.buckets[index];
}

static void
flush_peer(struct host *host, struct peer *peer)
{
    if (peer->forwards.count == 0)
        return;
    /* A message that the link refuses is treated like one that was lost with its connection. */
    if (outbox_send_writer(host, peer->node, &peer->forwards) < 0)
        host_note_dropped(host, peer);
}

static enum envelope_request
kind_of(const struct request *request)
{
    if (request->is_unconfirmed)
        return ENVELOPE_UNCONFIRMED_READ;
    if (request->kind == REPLICA_READ)
        return request->level == REPLICA_LEASE ? ENVELOPE_LEASE_READ : ENVELOPE_READ;
    return request->in_session ? ENVELOPE_SESSION_WRITE : ENVELOPE_WRITE;
}

/* Adds @item to the peer's next message. Script texts may be replaced by digests (replica/texts.h)
 * only if the peer's token is known, because the peer ignores a message without a token and would
 * not cache the texts in it. */
static void
add_item(struct peer *peer, const struct request *request, struct envelope_forward *item)
{
    struct host *host = request->replica->host;
    struct wire_writer packed = {0};
    if (peer->forwards.count == 0)
        envelope_begin_items(&peer->forwards, ENVELOPE_FORWARD, host->forwarding.session,
                             peer->token);
    item->is_packed =
        peer->token != 0 &&
        texts_pack(&host->driver->texts, host->options.machine_ops, request->command,
                   request->in_session ? SESSIONS_HEAD_BYTES : 0, request->texts_form, &packed);
    if (item->is_packed)
        item->command = bytes_borrow(packed.data, packed.count);
    envelope_add_forward(&peer->forwards, item);
    host->schedule.has_forwards = true;
    if (item->is_packed)
        wire_writer_deinit(&packed);
}

/* Records a new attempt. The first unanswered attempt stays in the table too, because it is the
 * most likely to bring a result. */
static void
note_attempt(struct request *request, const struct peer *peer, uint64_t id)
{
    struct host *host = request->replica->host;
    struct delivery_event sent = {DELIVERY_ON_SENT, id, .form = DELIVERY_BLIND};
    skein_assert(id > request->attempt.id && (!request->inquiry.index || request->stamp.number));
    list_remove(&request->attempt.link);
    if (request->delivery.has_open_attempt && request->attempt.id && !request->open_attempt.id) {
        request->open_attempt = request->attempt;
        list_push_back(bucket(host, request->attempt.id), &request->open_attempt.link);
    }
    request->attempt = (struct request_attempt){{0}, request, id, peer->token, peer->node};
    list_push_back(bucket(host, id), &request->attempt.link);
    if (peer->token == 0)
        sent.form = DELIVERY_INERT;
    else if (request->stamp.number && !delivery_is_repeatable(&request->delivery))
        sent.form = request->inquiry.index ? DELIVERY_NUMBERED : DELIVERY_DETOURED;
    (void)delivery_step(&request->delivery, sent);
}

/* Forgets a new leader's token before the first request goes to it. A partition's replica can be
 * reopened while its connection stays up, and would then refuse the old token. It can lead only
 * after an election, so once in each term is enough. */
static void
renew_leaders_token(struct replica *replica, struct peer *peer)
{
    if (replica->host->group_count > 1 || replica->token_term == raft_term(replica->raft) ||
        peer->node != replica_raft_node(raft_leader(replica->raft)))
        return;
    replica->token_term = raft_term(replica->raft);
    forward_forget_token(replica->host, peer);
}

/* Gives a write the number by which an inquiry can look up its outcome. Only the write's origin
 * does that, because an inquiry must raise the serial in the origin's order stamp, which no other
 * process can do. The caller may be waiting on another shard of this process. */
static void
number_write(struct replica *replica, struct request *request)
{
    struct order_origin *origin = order_origin_of(replica);
    if (delivery_is_repeatable(&request->delivery) || request->stamp.origin != origin->id ||
        request->stamp.number != 0)
        return;
    request->inquiry.index = outcome_index(replica);
    if (request->inquiry.index != 0) /* an old edition records no outcomes */
        request->stamp.number = order_next_number(origin);
}

/* Makes space for @request in the peer's next message. Returns false if memory is short. */
static bool
reserve_item(struct host *host, struct peer *peer, const struct request *request)
{
    if (peer->forwards.count + request->command.count > ENVELOPE_FORWARD_BYTES_MAX)
        flush_peer(host, peer);
    return spare_reserve(&peer->forwards, request->command.count);
}

bool
forward_request(struct replica *replica, struct request *request, uint32_t leader)
{
    struct host *host = replica->host;
    struct peer *peer = host_peer(host, leader);
    if (!peer || !host->link->ops->connected(host->link, leader))
        return false;
    skein_assert(request->state == REQUEST_QUEUED && request->replica == replica);
    renew_leaders_token(replica, peer);
    uint64_t now_ns = skein_coarse_now_ns();
    struct envelope_forward item = {.group = replica->group,
                                    .id = ++host->forwarding.next_attempt,
                                    .kind = kind_of(request),
                                    .generation = request->generation,
                                    .command = request->command};
    if (request->deadline_ns <= now_ns)
        return true; /* it stays queued until it expires */
    /* The nodes' clocks differ, so the deadline travels as the time that is left. */
    item.left_ns =
        request->deadline_ns == SKEIN_NEVER ? SKEIN_NEVER : request->deadline_ns - now_ns;
    item.trace = timing_forward(request, now_ns);
    if (request->kind == REPLICA_WRITE && !request->keeps_stamp)
        request->stamp = order_stamp_of(order_origin_of(replica), order_term(replica));
    if (!reserve_item(host, peer, request)) {
        request_finish(replica, request, -SKEIN_EBUSY, NULL, 0);
        return true;
    }
    number_write(replica, request);
    item.stamp = request->stamp;
    add_item(peer, request, &item);
    list_remove(&request->link);
    request->state = REQUEST_FORWARDED;
    request->refused_until_ns = 0;
    list_push_back(&replica->forwarded, &request->link);
    note_attempt(request, peer, item.id);
    read_report_send_usage(replica);
    replica->counters.forwarded++;
    audit_act(AUDIT_ACT_FORWARDS, replica, request, 0);
    return true;
}

void
forward_flush(struct host *host)
{
    for (uint32_t i = 0; i < host->peer_count; i++)
        flush_peer(host, peer_at(host, i));
}

/*
 * Looks for the reply in this replica's own sessions (session/last_replies.h). The leader may lack
 * it because it has restarted or is short of memory.
 * **Ownership**: bytes_unref @out_reply.
 */
static bool
recall_reply(const struct request *request, struct bytes *out_reply)
{
    struct replica *replica = request->replica;
    return request->delivery.kind == DELIVERY_IN_SESSION && replica->sequence.sequencer &&
           request->command.count >= SESSIONS_HEAD_BYTES && !replica->load &&
           replica->quarantine.cause == QUARANTINE_NONE &&
           sessions_recall(replica->sessions, replica->host->options.machine_ops, request->command,
                           out_reply) == 0;
}

/* Whether this write in a session may have crashed its target. Sending it again could then crash
 * the next leader too (replica/outcome.h). */
static bool
is_suspect(const struct request *request)
{
    const struct replica *replica = request->replica;
    struct host *host = replica->host;
    struct bytes command = request->command;
    if (!delivery_is_doubtful(&request->delivery) || command.count < SESSIONS_HEAD_BYTES)
        return false;
    const struct peer *target = host_peer(host, request->attempt.target);
    const struct asked_write asked = {
        .command =
            bytes_borrow(command.data + SESSIONS_HEAD_BYTES, command.count - SESSIONS_HEAD_BYTES),
        .sent_ns = request->timing.sent_ns,
        .target = request->attempt.target,
        .leader = replica_raft_node(raft_leader(replica->raft)),
        .unanswered_count = target ? target->path.unanswered_count : 0};
    return outcome_is_suspect(&asked, wire_load(command.data + 8, 8), host->driver->peer_table,
                              &host->options);
}

void
forward_step(struct request *request, struct delivery_event event, struct bytes reply)
{
    struct bytes recalled = {0};
    bool lacks_reply =
        event.status == -SKEIN_EREPEATED || request->delivery.status == -SKEIN_EREPEATED;
    bool is_recalled = lacks_reply && recall_reply(request, &recalled);
    if (is_recalled) {
        event = (struct delivery_event){DELIVERY_ON_REPLY, request->attempt.id};
        reply = recalled;
    }
    enum delivery_action action = delivery_step(&request->delivery, event);
    if (action == DELIVERY_SEND && event.type != DELIVERY_ON_REDIRECT && is_suspect(request)) {
        request->is_suspect = true;
        action = delivery_step(&request->delivery,
                               (struct delivery_event){DELIVERY_ON_END, 0, -SKEIN_EUNKNOWN});
    }
    switch (action) {
    case DELIVERY_WAIT:
        break;
    case DELIVERY_SEND:
        request_requeue(request->replica, request);
        break;
    case DELIVERY_INQUIRE:
        inquiry_begin(request);
        break;
    case DELIVERY_FINISH:
        /* A late result can find the request in any state. Set the state to show whether this
         * replica (QUEUED) or the target (FORWARDED) has answered. */
        request->state = is_recalled ? REQUEST_QUEUED : REQUEST_FORWARDED;
        request_finish(request->replica, request, request->delivery.status, reply.data,
                       reply.count);
    }
    bytes_unref(&recalled);
}

void
forward_report(struct request *request, enum delivery_event_type type)
{
    skein_assert(request->state == REQUEST_FORWARDED);
    forward_step(request, (struct delivery_event){type, request->attempt.id}, (struct bytes){0});
}

static const struct request_attempt *
find_attempt(struct host *host, uint64_t id, uint32_t from)
{
    list_for_each (link, bucket(host, id)) {
        const struct request_attempt *attempt = LIST_ENTRY(link, struct request_attempt, link);
        if (attempt->id == id && attempt->request->replica->host == host)
            return attempt->target == from ? attempt : NULL;
    }
    return NULL;
}

/* Avoids the last target briefly, so that the next attempt goes to another node or waits for a
 * tick. */
static void
rest_target(struct request *request)
{
    request->refused_until_ns = skein_deadline_in(request->replica->host->options.tick_ns / 2);
}

/* Translates a reply into an event for the request's delivery. */
static void
take_reply(const struct request_attempt *attempt, const struct envelope_reply *reply)
{
    struct request *request = attempt->request;
    struct replica *replica = request->replica;
    struct delivery_event event = {DELIVERY_ON_REPLY, reply->id, forward_statuses[reply->outcome]};
    skein_assert(attempt == &request->attempt || attempt == &request->open_attempt);
    if (!delivery_takes_reply(&request->delivery, reply->id, event.status))
        return;
    memcpy(request->timing.leader_us, reply->stage_us, sizeof(reply->stage_us));
    if (reply->outcome == ENVELOPE_PIECE) {
        forward_long_on_piece(attempt, reply->reply);
        return;
    }
    bool is_target_unfit =
        event.status == -SKEIN_EUNKNOWN && delivery_is_repeatable(&request->delivery);
    sometimes_if(is_target_unfit && request->in_session, "forward.repeated_in_doubt");
    switch (reply->outcome) {
    case ENVELOPE_NOT_LEADER:
    case ENVELOPE_LOST:
        event.type = DELIVERY_ON_REDIRECT;
        is_target_unfit = true;
        break;
    case ENVELOPE_STALE:
        if (reply->reply.count == 8)
            order_learn_term(replica, wire_load(reply->reply.data, 8));
        /* Only the origin knows whether the caller still waits, so a node on a detour passes the
         * refusal back instead of retrying. */
        if (request->keeps_stamp)
            break;
        event.type = DELIVERY_ON_REDIRECT;
        /* If the retry would get the same stamp, the refusal came from a deposed leader. */
        is_target_unfit =
            !order_can_renew(order_origin_of(replica), request->stamp, order_term(replica));
        break;
    case ENVELOPE_NO_TEXT:
        sometimes("forward.text_missing");
        event.type = DELIVERY_ON_REDIRECT;
        request->texts_form++;
        break;
    case ENVELOPE_REPEATED: /* an earlier attempt was applied, and its reply may still come */
        request->result_until_ns = skein_deadline_in(
            timeout_for(TIMEOUT_FAILOVER,
                        replica->host->options.election_ticks * replica->host->options.tick_ns, 0));
        break;
    default:
        if (event.status == 0 && delivery_can_inquire(&request->delivery) &&
            buggify("outcome.reply_lost"))
            event.status = -SKEIN_EUNKNOWN;
    }
    if (is_target_unfit) {
        sometimes("forward.handed_on_again");
        detour_refused(replica, attempt->target, skein_now_ns());
        rest_target(request);
    }
    forward_step(request, event, event.status == 0 ? reply->reply : (struct bytes){0});
}

/*
 * The peer has rejected the token in @reply, and names @token instead. Attempts without a token had
 * no effect, and those with another token went to an earlier process, so neither will get a reply.
 * A late duplicate of this answer matches no attempt.
 */
static void
take_token(struct host *host, struct peer *peer, const struct envelope_reply *reply, uint64_t token)
{
    uint64_t rejected = reply->id;
    bool fits = peer->token == rejected;
    if (fits)
        peer->token = token;
    for (uint32_t i = 0; i < host->group_count; i++)
        list_for_each_safe (link, &host->groups[i]->forwarded) {
            struct request *request = LIST_ENTRY(link, struct request, link);
            uint64_t sent = request->attempt.token;
            if (request->attempt.target != peer->node || sent == token)
                continue;
            if (sent == rejected || (fits && sent != 0)) {
                sometimes_if(sent != 0, "forward.target_restarted");
                forward_report(request, DELIVERY_ON_LOST);
            }
        }
}

void
forward_on_reply(struct host *host, uint32_t from, struct bytes message)
{
    struct envelope_items items;
    struct envelope_reply reply;
    struct peer *peer = host_peer(host, from);
    int rc = envelope_open_items(&items, message);
    if (rc < 0)
        host->counters.undecodable_dropped++;
    if (rc < 0 || !peer || items.session != host->forwarding.session)
        return;
    const struct peer_path path = forward_path(host, peer);
    peer_path_on_answer(&path, false, peer->path.heard_ns);
    while ((rc = envelope_next_reply(&items, &reply)) == 0) {
        if (reply.outcome == ENVELOPE_SESSION) {
            if (reply.id != FORWARD_PROBE_TOKEN)
                take_token(host, peer, &reply, items.token);
            else
                peer_path_on_answer(&path, true, peer->path.heard_ns);
            continue;
        }
        const struct request_attempt *attempt = find_attempt(host, reply.id, from);
        if (!attempt)
            continue;
        struct replica *replica = attempt->request->replica;
        take_reply(attempt, &reply);
        driver_note_awaiting(replica);
    }
    if (rc != -SKEIN_ENOTFOUND)
        host->counters.undecodable_dropped++;
}

void
forward_retry_reads(struct replica *replica, uint32_t leader)
{
    list_for_each_safe (link, &replica->forwarded) {
        struct request *request = LIST_ENTRY(link, struct request, link);
        if (request->attempt.target != leader && delivery_is_repeatable(&request->delivery))
            forward_report(request, DELIVERY_ON_LOST);
    }
}

void
forward_lost(struct replica *replica, uint32_t node)
{
    /* A link is also reported as lost when its queue is full. If it is still connected, delay the
     * retries, because it would refuse each of them at once. */
    bool may_be_full = replica->host->link->ops->connected(replica->host->link, node);
    list_for_each_safe (link, &replica->forwarded) {
        struct request *request = LIST_ENTRY(link, struct request, link);
        bool goes_at_once = delivery_is_repeatable(&request->delivery) && !request->is_inquiry;
        if (request->attempt.target != node)
            continue;
        if (may_be_full)
            rest_target(request);
        forward_report(request, goes_at_once ? DELIVERY_ON_LOST : DELIVERY_ON_BROKEN);
    }
}

/* The token is forgotten when a new process may have replaced the peer. That process would reject
 * the old token, which leaves the attempt's outcome unknown. In contrast, an attempt without a
 * token has no effect, and is simply sent again. */
void
forward_forget_token(struct host *host, struct peer *peer)
{
    flush_peer(host, peer);
    peer->token = 0;
}
