/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The receiving side of the link: requests that other nodes have forwarded to this one.
 *
 * A token identifies a pair of processes, the origin's and this one. Messages without that token
 * are not executed. Only the first copy of each id is taken, whatever this node's role is, so a
 * late duplicate is neither executed nor answered with "not applied".
 */
#include "base/amount.h"
#include "base/mem.h"
#include "base/mutation.h"
#include "replica/membership/indexes.h"
#include "replica/replica.h"
#include "replica/request/forward.h"
#include "replica/request/request.h"
#include "replica/request/timing.h"
#include "replica/request/internal.h"
#include "replica/send/outbox.h"
#include "skein/shard.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "skein/timer.h"

/* A longer reply does not fit into one message together with its framing. */
#define WHOLE_REPLY_BYTES_MAX (REPLICA_MESSAGE_BYTES_MAX - 4096)

static void
flush_peer(struct host *host, struct peer *peer)
{
    if (peer->replies.count > 0)
        outbox_send_writer(host, peer->node, &peer->replies);
}

static void
put_reply(struct host *host, struct peer *peer, uint64_t session, uint64_t token,
          const struct envelope_reply *reply)
{
    bool fits = peer->replies.count + reply->reply.count <= ENVELOPE_FORWARD_BYTES_MAX;
    if (peer->replies.count > 0 && (!fits || peer->replies_session != session))
        flush_peer(host, peer);
    if (peer->replies.count == 0)
        envelope_begin_items(&peer->replies, ENVELOPE_FORWARD_REPLY, session, token);
    peer->replies_session = session;
    envelope_add_reply(&peer->replies, reply);
    host->schedule.has_forwards = true;
}

const int forward_statuses[ENVELOPE_OUTCOME_END] = {
    [ENVELOPE_NOT_LEADER] = -SKEIN_ENOTLEADER, [ENVELOPE_LOST] = -SKEIN_ENOLEADER,
    [ENVELOPE_UNKNOWN] = -SKEIN_EUNKNOWN,      [ENVELOPE_BUSY] = -SKEIN_EBUSY,
    [ENVELOPE_TOO_BIG] = -SKEIN_ETOOBIG,       [ENVELOPE_NO_SESSION] = -SKEIN_ESESSION,
    [ENVELOPE_REPEATED] = -SKEIN_EREPEATED,    [ENVELOPE_INVALID] = -SKEIN_EINVALID,
    [ENVELOPE_MOVED] = -SKEIN_EMOVED,          [ENVELOPE_STALE] = -SKEIN_ESTALE,
    [ENVELOPE_NO_TEXT] = -SKEIN_ENOTFOUND};

static enum envelope_outcome
outcome_of(int status)
{
    for (enum envelope_outcome outcome = ENVELOPE_DONE; outcome < ENVELOPE_NO_TEXT; outcome++)
        if (forward_statuses[outcome] == status)
            return outcome;
    return ENVELOPE_LOST;
}

void
forward_answer(struct host *host, struct request *request, int status, const void *reply,
               size_t reply_bytes)
{
    skein_assert(request->origin != 0 && request->state == REQUEST_DONE);
    struct peer *peer = host_peer(host, request->origin);
    struct trace_stages stages =
        timing_end(request, status, request->timing.trace ? skein_now_ns() : skein_coarse_now_ns());
    /* The origin may have been removed since. A node that has failed or is closing does not reply
     * either, because it cannot know whether the cluster will apply the request. */
    if (!peer || status == -SKEIN_ELATCHED || status == -SKEIN_ECLOSED)
        return;
    struct envelope_reply item = {.id = request->origin_id, .outcome = outcome_of(status)};
    uint8_t term[8];
    if (reply_bytes > WHOLE_REPLY_BYTES_MAX) {
        /* The origin can repeat a read itself, but a write's reply must travel in pieces. */
        if (status == 0 && request->kind == REPLICA_WRITE &&
            forward_long_begin(host, request, bytes_borrow(reply, reply_bytes)))
            return;
        item.outcome = request->kind == REPLICA_READ ? ENVELOPE_TOO_BIG : ENVELOPE_UNKNOWN;
    } else if (status == 0) {
        item.reply = bytes_borrow(reply, reply_bytes);
    } else if (status == -SKEIN_ESTALE) { /* the origin needs the term for its next stamp */
        wire_store(term, order_term(request->replica), sizeof term);
        item.reply = bytes_borrow(term, sizeof term);
    }
    item.has_stages = true;
    for (size_t i = 0; i < ENVELOPE_STAGE_COUNT; i++)
        item.stage_us[i] = (uint32_t)amount_min(stages.ns[i] / 1000, UINT32_MAX);
    put_reply(host, peer, request->origin_session, request->origin_token, &item);
    driver_signal(host);
}

void
forward_flush_replies(struct host *host)
{
    for (uint32_t i = 0; i < host->peer_count; i++)
        flush_peer(host, peer_at(host, i));
}

/* Finds the session of the origin's process @id, or begins it in the least recently used slot. */
static struct session *
session_of(struct peer *peer, uint64_t id)
{
    struct session *oldest = &peer->sessions[0];
    for (uint32_t i = 0; i < REPLICA_SESSIONS; i++) {
        if (session_at(peer, i)->session == id)
            return session_at(peer, i);
        if (session_at(peer, i)->used_ns < oldest->used_ns)
            oldest = session_at(peer, i);
    }
    if (!oldest->window)
        oldest->window = mem_alloc(sizeof *oldest->window);
    *oldest->window = (struct window){0};
    oldest->session = id;
    oldest->token = skein_random() | 1;
    oldest->used_ns = skein_now_ns();
    return oldest;
}

/* Answers a message with the @rejected token. A message has one token, so this travels alone. */
static void
send_token(struct host *host, struct peer *peer, uint64_t session, uint64_t rejected,
           uint64_t token)
{
    static const uint8_t features = ENVELOPE_TAKES_TEXTS;
    struct envelope_reply item = {rejected, ENVELOPE_SESSION, bytes_borrow(&features, 1)};
    flush_peer(host, peer);
    put_reply(host, peer, session, token, &item);
    flush_peer(host, peer);
}

/* A follower accepts other nodes' requests too, and passes them to its leader as a detour
 * (detour.h). */
static bool
may_take(const struct replica *replica, const struct peer *from)
{
    uint32_t leader = replica->raft ? replica_raft_node(raft_leader(replica->raft)) : 0;
    bool follows = leader != 0 && leader != replica->host->options.node && leader != from->node;
    return !replica->host->stopping && (replica_is_leader(replica) || follows);
}

/* The request is queued even if it is refused, so that every answer leaves by request_finish. */
static void
take_request(struct replica *replica, struct peer *peer, const struct envelope_items *items,
             const struct envelope_forward *item)
{
    struct host *host = replica->host;
    struct request *request = mem_alloc(sizeof *request);
    uint64_t now_ns = skein_coarse_now_ns();
    bool is_read = item->kind != ENVELOPE_WRITE && item->kind != ENVELOPE_SESSION_WRITE;
    *request = (struct request){
        .replica = replica,
        .state = REQUEST_QUEUED,
        .kind = is_read ? REPLICA_READ : REPLICA_WRITE,
        .level = item->kind == ENVELOPE_LEASE_READ ? REPLICA_LEASE : REPLICA_LINEARIZABLE,
        .in_session = item->kind == ENVELOPE_SESSION_WRITE,
        .is_unconfirmed = item->kind == ENVELOPE_UNCONFIRMED_READ,
        .generation = item->generation,
        .command = bytes_ref(item->command),
        .deadline_ns = item->left_ns > SKEIN_NEVER - now_ns ? SKEIN_NEVER : now_ns + item->left_ns,
        .keeps_stamp = true,
        .stamp = item->stamp,
        .origin = peer->node,
        .origin_session = items->session,
        .origin_token = items->token,
        .origin_id = item->id};
    timing_begin(request, item->trace);
    request_enqueue(replica, request);
    if (item->command.count > host->options.command_bytes_max ||
        host->requests.pending_bytes > host->options.pending_bytes_max)
        request_finish(replica, request, -SKEIN_EBUSY, NULL, 0);
    else if (!may_take(replica, peer))
        request_finish(replica, request, -SKEIN_ENOTLEADER, NULL, 0);
    else
        replica_signal(replica);
}

/* Restores the texts that travelled as digests, or asks the origin for them (replica/texts.h). */
static void
take_packed_request(struct replica *replica, struct peer *peer, const struct envelope_items *items,
                    struct envelope_forward *item)
{
    struct host *host = replica->host;
    if (texts_unpack(&host->driver->texts, item->command, &item->command)) {
        take_request(replica, peer, items, item);
        bytes_unref(&item->command);
        return;
    }
    put_reply(host, peer, items->session, items->token,
              &(struct envelope_reply){item->id, ENVELOPE_NO_TEXT});
    driver_signal(host);
}

void
forward_on_request(struct host *host, uint32_t from, struct bytes message)
{
    struct envelope_items items;
    struct envelope_forward item;
    struct peer *peer = host_peer(host, from);
    int rc = envelope_open_items(&items, message);
    if (rc < 0)
        host->counters.undecodable_dropped++;
    if (rc < 0 || !peer)
        return;
    /* Create the session before checking the token. Otherwise an origin that still has a token from
     * before this node's restart would never get a new one. Its message is refused below. */
    struct session *session = session_of(peer, items.session);
    if (session->token != items.token) {
        send_token(host, peer, items.session, items.token, session->token);
        return;
    }
    session->used_ns = skein_now_ns();
    while ((rc = envelope_next_forward(&items, &item)) == 0) {
        struct replica *replica = host_group(host, item.group);
        if (item.kind == ENVELOPE_MORE) {
            forward_long_on_more(host, from, &items, &item);
            continue;
        }
        bool is_first_copy = window_take(session->window, item.id);
        if (!replica)
            break;
        if (!is_first_copy && !mutation_on(MUTATION_DEDUPE_FORGOTTEN))
            continue;
        if (item.is_packed)
            take_packed_request(replica, peer, &items, &item);
        else
            take_request(replica, peer, &items, &item);
    }
    if (rc != -SKEIN_ENOTFOUND)
        host->counters.undecodable_dropped++;
}
