/* SPDX-License-Identifier: Apache-2.0 */
/* The promises of skein/cluster.h about messages. Those about time hold in runs without faults. */
#include "sim/nodes/world.h"

#define SOON_NS SECOND_NS
#define STANDSTILL_NS (10 * SECOND_NS)

static void
require(bool holds, const struct sent *sent, const char *fault)
{
    if (!holds)
        skein_sim_fail(world.sim, "message %u from node %u to node %u %s",
                       (unsigned)(sent - world.sent), sent->from, sent->to, fault);
}

static void
note_addressee(struct sent *sent, uint32_t number)
{
    require(sent->to == 0 || sent->to == number, sent, "has changed its addressee");
    sent->to = number;
}

static bool
is_earlier(const struct sent *a, const struct sent *b)
{
    return a->from_process == b->from_process ? a->id < b->id : a->from_process < b->from_process;
}

static bool
must_arrive(const struct sent *sent)
{
    return sent->is_queued && sent->options.timeout_ns == SKEIN_NEVER &&
           (sent->options.guarantee != SKEIN_CLUSTER_AT_MOST_ONCE || !world.has_faults);
}

void
judge_send(struct sent *sent, int rc)
{
    sent->is_sending = false;
    sent->is_queued = rc >= 0;
    if (rc == -SKEIN_EAGAIN) {
        SKEIN_SOMETIMES("nodes.reserve_cannot_drain");
        require(sent->is_reply, sent, "has failed early outside a handler");
        require(world.has_faults || !world.is_pipeline, sent,
                "has failed although room would come");
    } else {
        require(rc >= 0 || world.has_faults, sent, "could not be queued");
    }
}

void
judge_offer(struct node *node, struct sent *sent, const struct skein_cluster_message *message)
{
    const uint8_t *data = message->data;
    note_addressee(sent, node->number);
    require(skein_public_key_equal(&message->from, &world.nodes[sent->from].key.public_key) &&
                message->id == sent->id && message->guarantee == sent->options.guarantee &&
                message->count == sent->bytes && data[sent->bytes - 1] == (uint8_t)sent->bytes,
            sent, "has arrived changed");
    require(sent->outcome != -SKEIN_ETIMEDOUT && sent->outcome != -SKEIN_ECLOSED, sent,
            "was reported as not delivered");
    require(sent->options.guarantee != SKEIN_CLUSTER_AT_MOST_ONCE || sent->offer_count == 0, sent,
            "came twice");
    require(world.has_faults || sent->handled_ns == 0, sent, "was repeated without a fault");
    sent->offer_count++;
    for (const struct sent *other = world.sent; other < world.sent + world.sent_count; other++) {
        if (other->from != sent->from || other->to != sent->to || other->handled_ns ||
            !must_arrive(other))
            continue;
        /* A crashed process's last batch can arrive after its successor has sent the durable part.
         * The order then requires that the other ordered messages are skipped. */
        const struct sent *newest = node->newest[other->from][other->from_process % 256];
        if (other->from_process != world.nodes[other->from].process && !other->options.durable &&
            other->options.guarantee == SKEIN_CLUSTER_ORDERED && newest &&
            is_earlier(other, newest))
            continue;
        bool is_kept = other->options.durable ||
                       (other->from_process == sent->from_process && !sent->options.durable);
        require(!is_kept || !is_earlier(other, sent), other, "was overtaken or dropped");
    }
}

void
judge_verdict(struct node *node, struct sent *sent, bool is_accepted)
{
    world.progress_ns = world.now_ns;
    if (sent->handled_ns == 0)
        sent->handled_ns = world.now_ns;
    sent->was_accepted |= is_accepted;
    if (sent->from_process != world.nodes[sent->from].process)
        SKEIN_SOMETIMES("nodes.handled_after_restart_of_sender");
    if (sent->options.guarantee != SKEIN_CLUSTER_ORDERED)
        return;
    const struct sent **newest = &node->newest[sent->from][sent->from_process % 256];
    require(!*newest || is_earlier(*newest, sent), sent, "is ordered, and came twice or late");
    *newest = sent;
    if (!sent->options.durable || !sent->is_queued)
        return;
    newest = &node->newest_durable[sent->from];
    require(!*newest || is_earlier(*newest, sent), sent, "is durable and ordered, and came late");
    *newest = sent;
}

static void
judge_status(struct sent *sent, int status)
{
    require(sent->outcome == NO_OUTCOME || (sent->options.durable && world.has_faults), sent,
            "has a second outcome");
    sent->outcome = status;
    if (status == 0) {
        require(sent->was_accepted, sent, "is reported as accepted, but was not");
    } else if (status == -SKEIN_EREFUSED) {
        SKEIN_SOMETIMES("nodes.refusal_reported");
        require(sent->is_refused && sent->handled_ns, sent, "is reported as refused, but was not");
    } else {
        bool has_failed = sent->options.guarantee == SKEIN_CLUSTER_AT_MOST_ONCE &&
                          sent->failure_count > 0 && sent->offer_count > 0;
        bool is_closing = !world.nodes[sent->from].cluster;
        require(status == -SKEIN_EUNKNOWN || sent->offer_count == 0, sent,
                "is reported as not delivered, but was");
        require(!must_arrive(sent) || has_failed || is_closing, sent,
                "was given up without a cause");
    }
}

void
judge_outcome(void *arg, uint64_t id, const struct skein_public_key *to, int status)
{
    const struct node *node = arg;
    for (uint32_t i = world.sent_count; i-- > 0;) {
        struct sent *sent = &world.sent[i];
        if (sent->from != node->number || sent->id != id)
            continue;
        for (uint32_t number = 1; number <= NODE_COUNT; number++)
            if (skein_public_key_equal(to, &world.nodes[number].key.public_key))
                note_addressee(sent, number);
        judge_status(sent, status);
        return;
    }
    skein_sim_fail(world.sim, "node %u has an outcome for a message that it never sent",
                   node->number);
}

/* A queued message whose addressee is not known yet may be in any queue. */
static bool
has_empty_queue(uint32_t from)
{
    uint32_t counts[NODE_COUNT + 1] = {0}, empty_count = 0;
    for (const struct sent *sent = world.sent; sent < world.sent + world.sent_count; sent++)
        counts[sent->to] += sent->from == from && sent->id && sent->outcome == NO_OUTCOME;
    for (uint32_t number = 1; number <= NODE_COUNT; number++)
        empty_count += counts[number] == 0;
    return empty_count > counts[0];
}

static void
judge_delay(struct sent *sent)
{
    uint64_t now_ns = world.now_ns;
    require(!sent->handled_ns || now_ns < sent->handled_ns + SOON_NS, sent,
            "has no outcome a second after its handler has returned");
    if (sent->id)
        return;
    require(now_ns < world.progress_ns + STANDSTILL_NS, sent,
            "waits for room while all handlers stand still");
    if (!sent->options.any_one || !has_empty_queue(sent->from))
        sent->excused_ns = now_ns;
    require(now_ns < sent->excused_ns + SOON_NS, sent, "waits for room although a queue is empty");
}

bool
judge_progress(void)
{
    bool is_settled = true;
    for (struct sent *sent = world.sent; sent < world.sent + world.sent_count; sent++) {
        bool has_sender = sent->from_process == world.nodes[sent->from].process;
        bool is_open = has_sender ? sent->is_sending || sent->is_queued
                                  : sent->is_queued && sent->options.durable;
        if (!is_open || sent->outcome != NO_OUTCOME)
            continue;
        is_settled = false;
        if (!world.has_faults)
            judge_delay(sent);
    }
    return is_settled;
}
