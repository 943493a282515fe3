/* SPDX-License-Identifier: Apache-2.0 */
/* Decides when to give up on the target of a forwarded request whose reply is overdue, and runs the
 * resulting inquiries (replica/delivery.h). */
#include "base/mem.h"
#include "base/sometimes.h"
#include "replica/audit.h"
#include "replica/control.h"
#include "replica/replica.h"
#include "replica/request/internal.h"
#include "replica/request/forward.h"
#include "replica/request/detour.h"
#include "replica/request/request.h"
#include "replica/send/send.h"
#include "replica/send/outbox.h"
#include "replica/state/replica.h"
#include "skein/shard.h"

/* A probe is an empty message with a wrong token, which the target answers at once. */
static void
send_probe(void *owner, uint32_t node)
{
    struct host *host = owner;
    struct wire_writer out = {0};
    envelope_begin_items(&out, ENVELOPE_FORWARD, host->forwarding.session, FORWARD_PROBE_TOKEN);
    (void)outbox_send_ahead(host, node, &out);
    wire_writer_deinit(&out);
}

struct peer_path
forward_path(struct host *host, struct peer *peer)
{
    return (struct peer_path){.evidence = &peer->path,
                              .table = host->driver->peer_table,
                              .tick_ns = host->options.tick_ns,
                              .election_ticks = host->options.election_ticks,
                              .node = peer->node,
                              .send_probe = send_probe,
                              .owner = host};
}

bool
replica_peer_path(struct replica *replica, uint32_t node, struct peer_path *out_path)
{
    struct host *host = replica->host;
    struct peer *peer = host_peer(host, node);
    if (!peer || host->failure || host->ending)
        return false;
    *out_path = forward_path(host, peer);
    return true;
}

static void
probe(struct host *host, uint32_t node, uint64_t now_ns)
{
    struct peer *peer = host_peer(host, node);
    if (!peer || now_ns < peer->busy_until_ns)
        return;
    const struct peer_path path = forward_path(host, peer);
    peer_path_probe(&path, now_ns);
}

/* Decides whether the request's target may still reply, and returns DELIVERY_ON_TICK (keep
 * waiting), DELIVERY_ON_SUSPECTED or DELIVERY_ON_GONE. @route is the node that a new request would
 * go to, or 0. */
static enum delivery_event_type
judge_target(const struct request *request, uint32_t route, uint64_t now_ns)
{
    if (request->delivery.status == -SKEIN_EREPEATED)
        return now_ns < request->result_until_ns ? DELIVERY_ON_TICK : DELIVERY_ON_GONE;
    const struct replica *replica = request->replica;
    const struct replica_options *options = &replica->host->options;
    uint32_t node = request->attempt.target, leader = replica_raft_node(raft_leader(replica->raft));
    const struct peer *target = host_peer(replica->host, node);
    uint64_t sent_ns = request->timing.sent_ns, led_ns = now_ns - replica->leader_since_ns;
    bool is_down = target && target->has_hung_up;
    bool is_mute = is_down || detour_is_mute(replica, node, now_ns);
    bool has_successor = leader != 0 && leader != node && !detour_goes_through(replica, node);
    /* Suspect the target if another node leads and a prompt reply would have arrived by now. */
    if (has_successor &&
        (is_mute || (led_ns >= options->tick_ns && now_ns >= sent_ns + options->tick_ns))) {
        bool is_overdue = is_down || led_ns >= options->election_ticks * options->tick_ns;
        /* A suspicion would end a write that this node only passes on, and so discard the reply.
         * The origin's inquiry is no substitute if the leader has just come from a snapshot. */
        if (!is_mute && !is_overdue && request->delivery.form == DELIVERY_DETOURED)
            return DELIVERY_ON_TICK;
        sometimes("forward.target_deposed");
        /* Do not give up on a former leader that is still heard from, because it replies once it
         * has applied the entries that it proposed. That can take long if its disk is slow, which
         * may be the very reason why it has handed over. */
        bool may_answer = !is_mute && target && target->token == request->attempt.token &&
                          detour_is_heard(replica, target, now_ns);
        return is_overdue && !may_answer ? DELIVERY_ON_GONE : DELIVERY_ON_SUSPECTED;
    }
    /* Give up on a mute target only if there may be another route. That is assumed for a write that
     * this node passes on for another node, because the origin may have a route that this node
     * lacks. */
    bool has_detour = (route != 0 && route != node) || request->delivery.form == DELIVERY_DETOURED;
    uint64_t grace_ns = peer_path_grace_ns(options->tick_ns, request->command.count,
                                           request->delivery.suspicion_count);
    if (is_mute && has_detour && now_ns >= sent_ns + grace_ns) {
        sometimes("forward.target_bypassed");
        return DELIVERY_ON_SUSPECTED;
    }
    if (delivery_can_inquire(&request->delivery) && buggify("outcome.false_suspicion"))
        return DELIVERY_ON_SUSPECTED;
    return DELIVERY_ON_TICK;
}

void
forward_review(struct replica *replica, uint64_t now_ns)
{
    if (list_is_empty(&replica->forwarded))
        return;
    uint32_t route = beat_leader(replica);
    if (route != replica->host->options.node)
        route = detour_target(replica, route, now_ns);
    list_for_each_safe (link, &replica->forwarded) {
        struct request *request = LIST_ENTRY(link, struct request, link);
        forward_report(request, judge_target(request, route, now_ns));
    }
}

void
forward_turn(struct replica *replica)
{
    if (list_is_empty(&replica->forwarded))
        return;
    const struct request *oldest = LIST_ENTRY(replica->forwarded.next, struct request, link);
    const struct peer *target = host_peer(replica->host, oldest->attempt.target);
    if (target && target->silence.is_noticed)
        forward_review(replica, skein_now_ns());
}

void
forward_tick(struct replica *replica, uint64_t now_ns)
{
    struct host *host = replica->host;
    /* Keep probing the avoided leader, because a detour ends only when the leader answers again. */
    if (replica->detour.active && now_ns < replica->detour.avoided_until_ns)
        probe(host, replica->detour.avoided, now_ns);
    uint64_t asked_ns = follower_reads_asked_ns(replica);
    if (asked_ns != 0 && now_ns >= asked_ns + host->options.tick_ns)
        probe(host, beat_leader(replica), now_ns);
    list_for_each (link, &replica->forwarded) {
        const struct request *request = LIST_ENTRY(link, struct request, link);
        if (now_ns < request->timing.sent_ns + host->options.tick_ns)
            break;
        probe(host, request->attempt.target, now_ns);
    }
    forward_review(replica, now_ns);
}

/* ---- inquiries ---- */

bool
inquiry_is(struct bytes command)
{
    return control_is(command) && wire_load(command.data + 8, 8) == CONTROL_INQUIRY;
}

/* Handles the end of an inquiry. A failed inquiry must trigger no action, because the caller may be
 * iterating over the list that holds the write. */
static void
on_answer(void *arg, int status, struct bytes answer, const struct trace_stages *stages)
{
    struct request *write = arg;
    if (!write)
        return;
    skein_assert(write->state == REQUEST_FORWARDED && write->inquiry.request);
    struct host *host = write->replica->host;
    const struct peer *target = host_peer(host, write->attempt.target);
    struct asked_write asked = {write->stamp, write->command, write->timing.sent_ns,
                                write->attempt.target,
                                .unanswered_count = target ? target->path.unanswered_count : 0};
    struct delivery_event event = {DELIVERY_ON_ANSWER, write->attempt.id, status};
    struct bytes reply = {0};
    write->inquiry.request = NULL;
    if (status == 0) {
        asked.leader = replica_raft_node(raft_leader(write->replica->raft));
        event.outcome = outcome_read(&asked, answer, host->driver->peer_table, &host->options);
    }
    sometimes_if(event.outcome == OUTCOME_VOID, "forward.void_write_resent");
    if (event.outcome == OUTCOME_APPLIED) {
        sometimes("forward.reply_recovered");
        reply = bytes_borrow(answer.data + 1, answer.count - 1);
        if (audit_is_on())
            audit_recover_request(write, reply);
    }
    forward_step(write, event, reply);
}

/* An inquiry is queued without checking pending_bytes_max, because the writes that need inquiries
 * may themselves have used up that limit. */
void
inquiry_begin(struct request *write)
{
    struct replica *replica = write->replica;
    struct request *request = mem_alloc(sizeof *request);
    uint8_t body[OUTCOME_INQUIRY_BYTES];
    skein_assert(write->state == REQUEST_FORWARDED && !write->inquiry.request);
    outcome_inquire(order_origin_of(replica), write->stamp, write->inquiry.index, body);
    *request = (struct request){.replica = replica,
                                .kind = REPLICA_WRITE,
                                .in_session = true,
                                .command = sessions_encode(0, CONTROL_INQUIRY, body, sizeof body),
                                .deadline_ns = write->deadline_ns,
                                .on_done = on_answer,
                                .done_arg = write};
    write->inquiry.request = request;
    timing_begin(request, NULL);
    request_enqueue(replica, request);
    replica_signal(replica);
}

void
inquiry_end(struct request *request)
{
    struct request *inquiry = request->inquiry.request;
    if (request->inquiry.index == 0)
        return;
    if (inquiry) { /* detach the inquiry, which then expires at the next tick */
        inquiry->done_arg = NULL;
        inquiry->deadline_ns = 0;
    }
    request->stamp.number = request->inquiry.index = 0;
    request->inquiry.request = NULL;
}
