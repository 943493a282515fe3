/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Detects nodes that do not answer calls, and inquires about the outcome of the writes sent to them
 * (replica/delivery.h). A write that cannot be looked up is given up only once the partition has
 * answered through another node, because its own node may just be busy with a long command.
 */
#include "base/amount.h"
#include "base/sometimes.h"
#include "cluster/partition/transport/attempt.h"
#include "replica/audit.h"
#include "peer/liveness/peer_table.h"

/* A write whose outcome cannot be looked up waits this many election timeouts for a node that does
 * not answer, because the node may come back. */
#define GIVE_UP_TIMEOUTS 2u

/* Whether the receiver may delay its answer to @call on purpose. The lack of an answer then
 * triggers no probes, because an idle cluster must send none. */
static bool
is_long_poll(const struct partition_call *call)
{
    return call->op == PARTITION_SERVE && call->call.kind == REPLICA_READ;
}

/* Adds the call to its node's long polls, and returns whether it may sleep. Thousands of blocked
 * clients can wait for one node, so only the first of them watches it. mesh_is_mute wakes the rest
 * when that call finds the node mute. */
static bool
is_watched_by_another(struct partition_shard *shard, struct attempt *attempt, uint64_t now_ns)
{
    if (!attempt->polled) {
        attempt->polled = mesh_peer(shard, attempt->node);
        list_push_back(&attempt->polled->long_polls, &attempt->poll_link);
    }
    return !mesh_is_mute(shard, attempt->node, now_ns) &&
           attempt->polled->long_polls.next != &attempt->poll_link;
}

void
call_end_poll(struct attempt *attempt)
{
    struct skein_list *polls = &attempt->polled->long_polls;
    bool was_first = polls->next == &attempt->poll_link;
    list_remove(&attempt->poll_link);
    attempt->polled = NULL;
    if (was_first && !list_is_empty(polls))
        skein_wake_all(LIST_ENTRY(polls->next, struct attempt, poll_link)->wake);
}

uint64_t
call_watch(struct partition_shard *shard, struct attempt *attempt, uint64_t now_ns)
{
    const struct replica_options *options = &shard->part_replica_options;
    uint64_t next_ns = SKEIN_NEVER;
    /* Do not watch a call to a named node, which has no alternative, or a call to this node, whose
     * replica watches its own requests. */
    if (attempt->call->node || attempt->node == shard->node)
        return SKEIN_NEVER;
    /* Do not watch a long read. It sends its own progress notices, and a false suspicion would
     * waste much work. */
    if (attempt->is_long)
        return SKEIN_NEVER;
    if (!is_long_poll(attempt->call)) {
        if (now_ns < attempt->sent_ns + options->tick_ns / 4)
            return attempt->sent_ns + options->tick_ns / 4;
        if (now_ns >= attempt->sent_ns + options->tick_ns)
            mesh_watch(shard, attempt->node, now_ns);
        next_ns = amount_min(now_ns + options->tick_ns,
                             peer_table_await(link_peer_table(shard->host->options.link),
                                              attempt->node, attempt->sent_ns));
    } else {
        if (is_watched_by_another(shard, attempt, now_ns))
            return SKEIN_NEVER;
        /* Have the peer table watch the node, because a client is waiting for this long poll, and
         * there may be no other traffic to reveal that the node hangs. */
        next_ns = peer_table_watch(link_peer_table(shard->host->options.link), attempt->node,
                                   attempt->sent_ns);
    }
    const struct delivery *delivery = &attempt->delivery;
    if (!delivery_can_inquire(delivery) || !buggify("outcome.false_suspicion")) {
        if (now_ns < attempt->trusted_until_ns || !mesh_is_mute(shard, attempt->node, now_ns))
            return next_ns;
        sometimes("routing.node_mute");
    }
    /* Give up on a call for the map without an inquiry. The map is stored by compare-and-swap, and
     * the caller handles an unknown outcome. */
    bool is_map = attempt->call->partition == PARTITION_DIRECTORY;
    call_report(attempt, is_map ? DELIVERY_ON_GONE : DELIVERY_ON_SUSPECTED, 0);
    uint32_t mute_ticks = mesh_peer(shard, attempt->node)->path.unanswered_count;
    if (attempt->next == DELIVERY_WAIT && mute_ticks >= GIVE_UP_TIMEOUTS * options->election_ticks)
        attempt->next = DELIVERY_INQUIRE; /* ask only whether the partition answers */
    return next_ns;
}

/* Builds the inquiry about @attempt, or else a read that tests whether the partition answers.
 * **Ownership**: bytes_unref of the result's command. */
static struct partition_call
call_of(struct partition_shard *shard, const struct attempt *attempt)
{
    uint32_t partition = attempt->call->partition;
    uint8_t body[OUTCOME_INQUIRY_BYTES];
    if (attempt->delivery.state != DELIVERY_INQUIRING)
        return (struct partition_call){PARTITION_GENERATION, partition, 0, {.kind = REPLICA_READ}};
    outcome_inquire(shard->host->options.replica.origin, attempt->stamp, attempt->index, body);
    const struct replica_call call = {.kind = REPLICA_WRITE,
                                      .sequence = CONTROL_INQUIRY,
                                      .command = bytes_copy(body, sizeof body)};
    return (struct partition_call){PARTITION_SUBMIT, partition, 0, call};
}

static void
take_outcome(struct partition_shard *shard, struct attempt *attempt, struct bytes answer)
{
    const struct partition_call *call = attempt->call;
    const struct asked_write asked = {attempt->stamp,
                                      call->call.command,
                                      attempt->sent_ns,
                                      attempt->node,
                                      call_hint(shard, call->partition)->leader,
                                      mesh_peer(shard, attempt->node)->path.unanswered_count};
    struct delivery_event event = {DELIVERY_ON_ANSWER, attempt->delivery.attempt};
    event.outcome = outcome_read(&asked, answer, link_peer_table(shard->host->options.link),
                                 &shard->part_replica_options);
    struct bytes reply = {0};
    sometimes_if(event.outcome == OUTCOME_VOID, "routing.void_write_resent");
    if (event.outcome == OUTCOME_APPLIED) {
        sometimes("routing.reply_recovered");
        reply = bytes_slice(answer, 1, answer.count - 1);
        if (audit_is_on()) {
            struct audit_request write = audit_request_of(&call->call);
            write.group = call->partition;
            audit_recover(write, attempt->stamp, reply);
        }
    }
    call_step(attempt, event, reply);
}

/* Takes the answer to an inquiry. A failed inquiry counts as undecided, because it has already been
 * repeated for as long as that made sense. */
static void
take_answer(struct partition_shard *shard, struct attempt *attempt,
            const struct partition_call *asked)
{
    int status = asked->call.status;
    /* Ignore the answer if the call's reply has come meanwhile, or a refusal has caused a new
     * attempt. */
    if (!delivery_takes_reply(&attempt->delivery, attempt->asked_id, 0))
        return;
    attempt->trusted_until_ns = skein_now_ns() + shard->part_replica_options.tick_ns;
    if (status == -SKEIN_ECANCELED)
        call_report(attempt, DELIVERY_ON_END, status);
    else if (call_is_inquiry(asked))
        take_outcome(shard, attempt, asked->call.reply);
    else if (status == 0 && mesh_is_mute(shard, attempt->node, skein_now_ns()))
        call_report(attempt, DELIVERY_ON_GONE, 0);
}

bool
call_inquire(struct partition_shard *shard, struct attempt *attempts, uint32_t count,
             uint64_t deadline_ns)
{
    struct partition_call *calls = NULL;
    uint32_t asked_count = 0;
    for (struct attempt *attempt = attempts; attempt < attempts + count; attempt++) {
        attempt->asked_id = attempt->next == DELIVERY_INQUIRE ? attempt->delivery.attempt : 0;
        if (!attempt->asked_id)
            continue;
        /* The calls below are repeatable, so they cannot lead here again. */
        skein_assert(!delivery_is_repeatable(&attempt->delivery));
        attempt->next = DELIVERY_WAIT;
        calls = calls ? calls : mem_alloc(count * sizeof *calls);
        calls[asked_count++] = call_of(shard, attempt);
    }
    if (!calls)
        return false;
    partition_call_all(shard, calls, asked_count, deadline_ns);
    for (uint32_t i = 0, at = 0; i < count; i++) {
        if (!attempts[i].asked_id)
            continue;
        take_answer(shard, &attempts[i], &calls[at]);
        bytes_unref(&calls[at].call.command);
        bytes_unref(&calls[at++].call.reply);
    }
    mem_free(calls);
    return true;
}
