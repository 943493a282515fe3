/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Forwarded requests whose reply is overdue. The wait ends on evidence that the target is deposed
 * or does not answer (docs/design/0095-writes.md). What follows depends on the request:
 *
 *   it carried no token, and so had no effect    it is queued again
 *   it is a read, or a write in a session        it is repeated
 *   this replica has numbered it                 an inquiry begins
 *   another node has numbered it                 that node is told, and makes the inquiry
 *   any other write                              its outcome is unknown, once no reply can come
 */
#include "base/mutation.h"
#include "base/sometimes.h"
#include "replica/request/follower_reads.h"
#include "replica/request/forward.h"
#include "replica/request/relay.h"
#include "replica/request/request.h"
#include "replica/send/beat.h"
#include "replica/send/outbox.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "skein/shard.h"

/* What is known about the target of one request. */
struct evidence {
    bool is_mute;     /* it is down or does not answer, and the request has had its time */
    bool is_bypassed; /* and there is another route */
    bool is_deposed;  /* another node leads, and a prompt reply would have come */
    bool is_overdue;  /* that has been so for an election timeout, or the target is down */
};

/* Every release answers a wrong token at once. */
static void
probe(struct host *host, uint32_t node, uint64_t now_ns)
{
    struct peer *peer = host_peer(host, node);
    struct wire_writer out = {0};
    if (!peer || now_ns < peer->busy_until_ns ||
        !probe_take_turn(&peer->probe, &host->options, now_ns))
        return;
    envelope_begin_items(&out, ENVELOPE_FORWARD, host->forwarding.session, FORWARD_PROBE_TOKEN);
    (void)outbox_send_ahead(host, node, &out);
    wire_writer_deinit(&out);
}

static struct evidence
weigh(const struct request *request, uint32_t route, uint64_t now_ns)
{
    const struct replica *replica = request->replica;
    const struct replica_options *options = &replica->host->options;
    const struct peer *target = host_peer(replica->host, request->target);
    uint32_t leader = replica_raft_node(raft_leader(replica->raft));
    uint64_t sent_ns = request->timing.sent_ns, led_ns = now_ns - replica->leader_since_ns;
    uint64_t grace_ns = probe_grace_ns(options, request->command.count, request->suspicion_count);
    bool is_down = target && target->is_down;
    bool is_mute = is_down || relay_is_mute(replica, request->target, now_ns);
    struct evidence evidence = {.is_mute = is_mute && now_ns >= sent_ns + grace_ns};
    evidence.is_bypassed = evidence.is_mute && route != 0 && route != request->target;
    if (leader == 0 || request->target == leader || relay_asks(replica, request->target))
        return evidence;
    evidence.is_deposed =
        is_mute || (led_ns >= options->tick_ns && now_ns >= sent_ns + options->tick_ns);
    evidence.is_overdue =
        is_down || (evidence.is_deposed && led_ns >= options->election_ticks * options->tick_ns);
    return evidence;
}

/* A former leader still applies the entries that it has proposed, and answers for them. That takes
 * long if its disk is slow, which may be just why it has handed over. */
static bool
may_still_answer(const struct request *request, uint64_t now_ns)
{
    const struct peer *target = host_peer(request->replica->host, request->target);
    return target && !target->is_down && target->token == request->target_token &&
           relay_is_heard(request->replica, target, now_ns) &&
           !relay_is_mute(request->replica, request->target, now_ns);
}

/* Whether a write for which this replica can do no more ends with an unknown outcome. */
static bool
is_given_up(const struct request *request, struct evidence evidence, uint64_t now_ns)
{
    if (request->inquiry.state == INQUIRY_RUNNING)
        return false;
    if (request->stamp.number && request->is_reply_lost)
        return true;
    if (request->stamp.number && request->inquiry.state == INQUIRY_IMPOSSIBLE)
        return evidence.is_mute || evidence.is_deposed;
    return evidence.is_overdue && !may_still_answer(request, now_ns);
}

static void
review(struct request *request, uint32_t route, uint64_t now_ns)
{
    struct replica *replica = request->replica;
    struct evidence evidence = weigh(request, route, now_ns);
    bool acts = evidence.is_bypassed || evidence.is_deposed || request->is_reply_lost;
    sometimes_if(evidence.is_deposed, "forward.target_deposed");
    sometimes_if(evidence.is_bypassed && !evidence.is_deposed, "forward.target_bypassed");
    if (request->target_token != 0 && !request_repeatable(request) &&
        request->inquiry.state != INQUIRY_POSSIBLE) {
        if (is_given_up(request, evidence, now_ns))
            request_finish(replica, request, -SKEIN_EUNKNOWN, NULL, 0);
        return;
    }
    /* A write without a token would be queued, forwarded and suspected again without end. */
    if (request->inquiry.state == INQUIRY_POSSIBLE && buggify("outcome.false_suspicion"))
        acts |= request->target_token != 0 || now_ns > request->timing.sent_ns;
    if (!acts)
        return;
    request->suspicion_count++;
    if (request->target_token == 0 || mutation_on(MUTATION_FORWARD_RESENT))
        request_requeue(replica, request);
    else if (request_repeatable(request))
        request_repeat(replica, request);
    else
        inquiry_begin(request);
}

void
forward_review(struct replica *replica, uint64_t now_ns)
{
    if (list_is_empty(&replica->forwarded))
        return;
    uint32_t route = beat_leader(replica);
    if (route != replica->host->options.node)
        route = relay_target(replica, route, now_ns);
    list_for_each_safe (link, &replica->forwarded)
        review(LIST_ENTRY(link, struct request, link), route, now_ns);
}

void
forward_turn(struct replica *replica)
{
    if (list_is_empty(&replica->forwarded))
        return;
    const struct request *oldest = LIST_ENTRY(replica->forwarded.next, struct request, link);
    const struct peer *target = host_peer(replica->host, oldest->target);
    if (target && target->is_silent)
        forward_review(replica, skein_now_ns());
}

void
forward_tick(struct replica *replica, uint64_t now_ns)
{
    struct host *host = replica->host;
    /* A detour ends only when the leader answers again. */
    if (replica->relay.active && now_ns < replica->relay.avoided_until_ns)
        probe(host, replica->relay.avoided, now_ns);
    uint64_t asked_ns = follower_reads_asked_ns(replica);
    if (asked_ns != 0 && now_ns >= asked_ns + host->options.tick_ns)
        probe(host, beat_leader(replica), now_ns);
    list_for_each (link, &replica->forwarded) {
        const struct request *request = LIST_ENTRY(link, struct request, link);
        if (now_ns < request->timing.sent_ns + host->options.tick_ns)
            break;
        probe(host, request->target, now_ns);
    }
    forward_review(replica, now_ns);
}
