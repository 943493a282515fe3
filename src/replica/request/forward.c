/* SPDX-License-Identifier: Apache-2.0 */
/*
 * This node is the origin: commands handed to the leader, and what comes back.
 *
 * A command is handed on as an attempt with an id of its own, never used again. It may be handed on
 * once more only when the attempt before it is known to be without effect: the answer is
 * NOT_LEADER, LOST, STALE or NO_TEXT, the attempt carried no token (the leader's process takes none
 * of those), or an inquiry has found it void. A read, and a write in a session, may be handed on
 * again whatever became of it.
 */
#include "base/audit_act.h"
#include "base/mem.h"
#include "base/mutation.h"
#include "base/sometimes.h"
#include "base/spare.h"
#include "replica/request/forward.h"
#include "replica/membership/indexes.h"
#include "replica/request/read_report.h"
#include "replica/request/request.h"
#include "replica/request/timing.h"
#include "replica/send/outbox.h"
#include "skein/shard.h"
#include "replica/request/relay.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "skein/timer.h"

static struct skein_list *
bucket(struct host *host, uint64_t attempt)
{
    return &host->forwarding.buckets[attempt % REPLICA_FORWARD_BUCKETS];
}

static void
flush_peer(struct host *host, struct peer *peer)
{
    if (peer->forwards.count == 0)
        return;
    /* When the link refuses the message nothing has left: but it is kept simple, the attempts wait
     * as if it were lost, and reads are begun again by forward_lost. */
    if (outbox_send_writer(host, peer->node, &peer->forwards) < 0)
        peer->lost = true;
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

/* A message without a token is not read, so a text in it would be sent in vain. */
static void
add_item(struct peer *peer, const struct request *request, struct envelope_forward *item)
{
    struct host *host = request->replica->host;
    struct wire_writer packed = {0};
    item->is_packed =
        peer->takes_texts && peer->token != 0 &&
        texts_pack(&host->driver->texts, host->options.machine_ops, request->command,
                   request->in_session ? SESSIONS_HEAD_BYTES : 0, request->texts_form, &packed);
    if (item->is_packed)
        item->command = bytes_borrow(packed.data, packed.count);
    envelope_add_forward(&peer->forwards, item);
    if (item->is_packed)
        wire_writer_deinit(&packed);
}

bool
forward_request(struct replica *replica, struct request *request, uint32_t leader)
{
    struct host *host = replica->host;
    struct peer *peer = host_peer(host, leader);
    if (!peer || !host->link->ops->connected(host->link, leader))
        return false;
    skein_assert(request->state == REQUEST_QUEUED && request->replica == replica);
    uint64_t now_ns = skein_coarse_now_ns();
    struct envelope_forward item = {.group = replica->group,
                                    .id = ++host->forwarding.next_attempt,
                                    .kind = kind_of(request),
                                    .generation = request->generation,
                                    .command = request->command};
    if (request->deadline_ns == SKEIN_NEVER)
        item.left_ns = SKEIN_NEVER;
    else if (request->deadline_ns > now_ns)
        item.left_ns = request->deadline_ns - now_ns;
    else
        return true;
    const struct skein_trace_context *trace = timing_forward(request, now_ns);
    item.wants_stages = peer->takes_timing;
    item.trace = peer->takes_timing ? trace : NULL;
    if (request->kind == REPLICA_WRITE && !request->keeps_stamp)
        request->stamp = order_stamp_of(order_origin_of(replica), order_term(replica));
    if (peer->forwards.count > 0 &&
        peer->forwards.count + request->command.count > ENVELOPE_FORWARD_BYTES_MAX)
        flush_peer(host, peer);
    if (!spare_reserve(&peer->forwards, request->command.count)) {
        request_finish(replica, request, -SKEIN_EBUSY, NULL, 0);
        return true;
    }
    if (!request_repeatable(request))
        inquiry_number(request);
    /* A number must reach the log, and it proves that all members take stamps. */
    if (peer->takes_stamps || request->stamp.number)
        item.stamp = request->stamp;
    if (peer->forwards.count == 0)
        envelope_begin_items(&peer->forwards, ENVELOPE_FORWARD, host->forwarding.session,
                             peer->token);
    add_item(peer, request, &item);
    list_remove(&request->link);
    request->state = REQUEST_FORWARDED;
    request->attempt = item.id;
    request->target = leader;
    request->target_token = peer->token;
    request->is_reply_lost = false;
    request->refused_by = 0;
    list_push_back(&replica->forwarded, &request->link);
    list_push_back(bucket(host, item.id), &request->attempt_link);
    read_report_send_marks(replica);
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

static struct request *
find(struct host *host, uint64_t attempt, uint32_t from)
{
    list_for_each (link, bucket(host, attempt)) {
        struct request *request = LIST_ENTRY(link, struct request, attempt_link);
        if (request->attempt == attempt)
            return request->target == from ? request : NULL;
    }
    return NULL;
}

/* The next attempt goes to another node, or waits for a tick. */
static void
rest_target(struct request *request)
{
    request->refused_by = request->target;
    request->refused_until_ns = skein_deadline_in(request->replica->host->options.tick_ns / 2);
}

static void
hand_on_again(struct request *request)
{
    sometimes("forward.handed_on_again");
    relay_refused(request->replica, request->target, skein_now_ns());
    rest_target(request);
    request_requeue(request->replica, request);
}

/* The target of a write that cannot be repeated will not tell its outcome. */
static void
lose_reply(struct request *request)
{
    request->is_reply_lost = true;
    if (request->inquiry.state == INQUIRY_POSSIBLE)
        inquiry_begin(request);
    else if (request->inquiry.state != INQUIRY_RUNNING)
        request_finish(request->replica, request, -SKEIN_EUNKNOWN, NULL, 0);
}

static void
take_unknown(struct request *request)
{
    if (!request_repeatable(request) && !mutation_on(MUTATION_FORWARD_RESENT)) {
        lose_reply(request);
        return;
    }
    request->doubtful |= request->in_session;
    sometimes_if(request->doubtful, "forward.repeated_in_doubt");
    hand_on_again(request);
}

/* Only the origin knows whether the caller still waits, so a relay passes the refusal back. */
static void
take_stale(struct request *request, struct bytes term)
{
    struct replica *replica = request->replica;
    if (term.count == 8)
        order_learn_term(replica, wire_load(term.data, 8));
    if (request->keeps_stamp)
        request_finish(replica, request, -SKEIN_ESTALE, NULL, 0);
    else if (order_can_renew(order_origin_of(replica), request->stamp, order_term(replica)))
        request_requeue(replica, request);
    else /* a deposed leader has refused it */
        hand_on_again(request);
}

static void
take_reply(struct request *request, const struct envelope_reply *reply)
{
    struct replica *replica = request->replica;
    skein_assert(request->state == REQUEST_FORWARDED && request->attempt == reply->id);
    memcpy(request->timing.leader_us, reply->stage_us, sizeof(reply->stage_us));
    switch (reply->outcome) {
    case ENVELOPE_DONE:
        if (request->inquiry.state == INQUIRY_POSSIBLE && buggify("outcome.reply_lost"))
            lose_reply(request);
        else
            request_finish(replica, request, 0, reply->reply.data, reply->reply.count);
        return;
    case ENVELOPE_NOT_LEADER:
    case ENVELOPE_LOST:
        hand_on_again(request);
        return;
    case ENVELOPE_UNKNOWN:
        take_unknown(request);
        return;
    case ENVELOPE_BUSY:
        request_finish(replica, request, -SKEIN_EBUSY, NULL, 0);
        return;
    case ENVELOPE_TOO_BIG:
        request_finish(replica, request, -SKEIN_ETOOBIG, NULL, 0);
        return;
    case ENVELOPE_NO_SESSION:
        request_finish(replica, request, -SKEIN_ESESSION, NULL, 0);
        return;
    case ENVELOPE_REPEATED:
        request_finish(replica, request, -SKEIN_EREPEATED, NULL, 0);
        return;
    case ENVELOPE_INVALID:
        request_finish(replica, request, -SKEIN_EINVALID, NULL, 0);
        return;
    case ENVELOPE_MOVED:
        request_finish(replica, request, -SKEIN_EMOVED, NULL, 0);
        return;
    case ENVELOPE_STALE:
        take_stale(request, reply->reply);
        return;
    case ENVELOPE_NO_TEXT:
        sometimes("forward.text_missing");
        request->texts_form++;
        request_requeue(replica, request);
        return;
    case ENVELOPE_PIECE:
        forward_long_on_piece(request, reply->reply);
        return;
    case ENVELOPE_SESSION:
    case ENVELOPE_OUTCOME_END:
        return;
    }
}

/* An attempt that a former process of its target got, if any did: that answers no more. */
static void
give_up_attempt(struct request *request)
{
    sometimes("forward.target_restarted");
    if (request_repeatable(request))
        request_repeat(request->replica, request);
    else
        lose_reply(request);
}

/*
 * The peer's process does not take the token in @reply and names @token instead (0: it does not
 * know us, begin anew). What was sent with no token has had no effect; what was sent with another
 * went to a former process. A late repeat of such an answer finds nothing that it applies to.
 */
static void
take_token(struct host *host, struct peer *peer, const struct envelope_reply *reply, uint64_t token)
{
    uint64_t rejected = reply->id;
    bool fits = peer->token == rejected;
    if (fits) {
        peer->token = token;
        peer->takes_stamps = reply->reply.count > 0 && reply->reply.data[0] & ENVELOPE_TAKES_STAMPS;
        peer->takes_texts = reply->reply.count > 0 && reply->reply.data[0] & ENVELOPE_TAKES_TEXTS;
    }
    for (uint32_t i = 0; i < REPLICA_FORWARD_BUCKETS; i++)
        list_for_each_safe (link, &host->forwarding.buckets[i]) {
            struct request *request = LIST_ENTRY(link, struct request, attempt_link);
            if (request->target != peer->node || request->target_token == token)
                continue;
            if (request->target_token == 0 && rejected == 0)
                request_requeue(request->replica, request);
            else if (request->target_token == rejected || (fits && request->target_token != 0))
                give_up_attempt(request);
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
    probe_on_answer(&peer->probe, &host->options, peer->heard_ns);
    while ((rc = envelope_next_reply(&items, &reply)) == 0) {
        if (reply.outcome == ENVELOPE_SESSION) {
            if (reply.id != FORWARD_PROBE_TOKEN)
                take_token(host, peer, &reply, items.token);
            continue;
        }
        struct request *request = find(host, reply.id, from);
        if (!request)
            continue;
        struct replica *replica = request->replica;
        take_reply(request, &reply);
        driver_note_awaiting(replica);
    }
    if (rc != -SKEIN_ENOTFOUND)
        host->counters.undecodable_dropped++;
}

static void
retry_reads(struct replica *replica, uint32_t leader, uint32_t lost)
{
    /* A link whose queue is full counts as lost too, and would refuse each new attempt at once. */
    bool may_be_full = lost && replica->host->link->ops->connected(replica->host->link, lost);
    list_for_each_safe (link, &replica->forwarded) {
        struct request *request = LIST_ENTRY(link, struct request, link);
        bool gone = lost ? request->target == lost : request->target != leader;
        if (gone && may_be_full)
            rest_target(request);
        if (gone && lost && (request->is_inquiry || !request_repeatable(request)))
            request->is_reply_lost = true;
        else if (gone && request_repeatable(request))
            request_repeat(replica, request);
    }
}

void
forward_retry_reads(struct replica *replica, uint32_t leader)
{
    /* A partition's replica can be reopened behind a connection that stays, and would then refuse
     * the token. It leads only after an election, so this is early enough. */
    struct peer *peer = replica->host->group_count == 1 ? host_peer(replica->host, leader) : NULL;
    if (peer)
        forward_forget_token(replica->host, peer);
    retry_reads(replica, leader, 0);
}

void
forward_lost(struct replica *replica, uint32_t node)
{
    retry_reads(replica, 0, node);
}

/*
 * Behind the next connection may be another process, which would refuse the token, and what carried
 * it would be of unknown outcome. What carries none is without effect, and is handed on again.
 */
void
forward_forget_token(struct host *host, struct peer *peer)
{
    flush_peer(host, peer);
    peer->token = 0;
}
