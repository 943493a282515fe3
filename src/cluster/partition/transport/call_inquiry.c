/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Calls whose node does not answer (docs/design/0095-writes.md). One that is safe to repeat
 * simply goes elsewhere. For a numbered write, the caller asks the partition what became of it. Any
 * other write ends in doubt, but only once the partition has answered through another node, because
 * its own node may just be busy with a long command.
 *
 * The attempt stays open meanwhile, so its own reply still counts if it comes first.
 */
#include "base/amount.h"
#include "base/mutation.h"
#include "base/sometimes.h"
#include "cluster/partition/transport/attempt.h"
#include "replica/audit.h"
#include "replica/link/pulse.h"
#include "replica/request/poison.h"

/* A write that cannot be looked up waits this long for a node that may come back. */
#define GIVE_UP_TIMEOUTS 2u

struct inquiry {
    struct attempt *attempt;
    struct order_stamp stamp; /* a refusal may renew the attempt's during the inquiry */
    uint8_t body[OUTCOME_INQUIRY_BYTES];
};

/* The map is stored by compare-and-swap, and its caller deals with an unknown outcome. */
bool
call_needs_inquiry(const struct attempt *attempt)
{
    return !call_is_repeatable(attempt->call) && attempt->form != FORM_QUESTION &&
           attempt->call->partition < PARTITION_ASK;
}

/* Such a call is meant to stay unanswered, and an idle cluster must send no probes. */
static bool
is_long_poll(const struct partition_call *call)
{
    return call->op == PARTITION_POLL ||
           (call->op == PARTITION_SERVE && call->call.kind == REPLICA_READ);
}

uint64_t
call_watch(struct partition_shard *shard, struct attempt *attempt, uint64_t now_ns)
{
    const struct replica_options *options = &shard->part_replica_options;
    uint64_t next_ns = SKEIN_NEVER;
    /* No other node could answer the first, and this node's replica watches the second. */
    if (attempt->call->node || attempt->node == shard->node)
        return SKEIN_NEVER;
    /* A long read has notices of its own, and too much to lose by a false suspicion. */
    if (attempt->is_long)
        return SKEIN_NEVER;
    if (!is_long_poll(attempt->call)) {
        if (now_ns < attempt->sent_ns + options->tick_ns / 4)
            return attempt->sent_ns + options->tick_ns / 4;
        if (now_ns >= attempt->sent_ns + options->tick_ns)
            mesh_watch(shard, attempt->node, now_ns);
        next_ns =
            amount_min(now_ns + options->tick_ns, pulse_await(link_pulse(shard->host->options.link),
                                                              attempt->node, attempt->sent_ns));
    } else if (attempt->call->partition < PARTITION_ASK) {
        /* A client waits for this poll, and nothing else may reveal that the node hangs. */
        next_ns =
            pulse_watch(link_pulse(shard->host->options.link), attempt->node, attempt->sent_ns);
    }
    if (attempt->index && buggify("outcome.false_suspicion"))
        return 0;
    if (now_ns < attempt->trusted_until_ns || !mesh_is_mute(shard, attempt->node, now_ns))
        return next_ns;
    uint32_t mute_ticks = mesh_peer(shard, attempt->node)->calls.unanswered_count;
    if (call_needs_inquiry(attempt) && attempt->index == 0 &&
        mute_ticks < GIVE_UP_TIMEOUTS * options->election_ticks)
        return next_ns;
    sometimes("routing.node_mute");
    return 0;
}

static bool
is_in_doubt(const struct attempt *attempt)
{
    return attempt->state == ATTEMPT_SENT ||
           (attempt->index != 0 && attempt->state == ATTEMPT_ANSWERED &&
            attempt->call->call.status == -SKEIN_EUNKNOWN);
}

static struct partition_call
call_of(struct partition_shard *shard, struct inquiry *inquiry)
{
    const struct attempt *attempt = inquiry->attempt;
    uint32_t partition = attempt->call->partition;
    if (attempt->index == 0)
        return (struct partition_call){PARTITION_GENERATION, partition, 0, {.kind = REPLICA_READ}};
    outcome_inquire(shard->host->options.replica.origin, attempt->stamp, attempt->index,
                    inquiry->body);
    const struct replica_call call = {.kind = REPLICA_WRITE,
                                      .sequence = CONTROL_INQUIRY,
                                      .command = bytes_borrow(inquiry->body, sizeof inquiry->body)};
    return (struct partition_call){PARTITION_SUBMIT, partition, 0, call};
}

/* The inquiry has gone to other nodes, so the probes of this one may have lapsed meanwhile. */
static bool
may_be_poison(struct partition_shard *shard, const struct attempt *attempt)
{
    const struct replica_options *options = &shard->part_replica_options;
    const struct partition_call *call = attempt->call;
    const struct void_write facts = {
        call->call.command, attempt->sent_ns, attempt->node,
        mesh_peer(shard, attempt->node)->calls.unanswered_count > probe_patience_ticks(options) &&
            call_hint(shard, call->partition)->leader != attempt->node};
    return poison_is_suspected(&facts, link_pulse(shard->host->options.link), options->machine_ops);
}

static void
take_outcome(struct partition_shard *shard, struct attempt *attempt, struct bytes answer)
{
    struct partition_call *call = attempt->call;
    enum write_outcome outcome = outcome_read(attempt->stamp, answer);
    if (outcome == OUTCOME_VOID && may_be_poison(shard, attempt)) {
        call_answer(attempt, -SKEIN_EUNKNOWN);
    } else if (outcome == OUTCOME_VOID || mutation_on(MUTATION_OUTCOME_CALL_UNASKED)) {
        sometimes("routing.void_write_resent");
        call_answer(attempt, -SKEIN_ENOLEADER);
    } else if (outcome == OUTCOME_APPLIED) {
        sometimes("routing.reply_recovered");
        call->call.reply = bytes_slice(answer, 1, answer.count - 1);
        if (audit_is_on()) {
            struct audit_request write = audit_request_of(&call->call);
            write.group = call->partition;
            audit_recover(write, attempt->stamp, call->call.reply);
        }
        call_answer(attempt, 0);
    }
}

static void
take_answer(struct partition_shard *shard, const struct inquiry *inquiry,
            const struct partition_call *asked)
{
    struct attempt *attempt = inquiry->attempt;
    int status = asked->call.status;
    if (!is_in_doubt(attempt) || attempt->stamp.number != inquiry->stamp.number)
        return;
    attempt->index = 0;
    attempt->trusted_until_ns = skein_now_ns() + shard->part_replica_options.tick_ns;
    if (status == -SKEIN_ECANCELED)
        call_answer(attempt, status);
    else if (status == 0 && call_is_inquiry(asked))
        take_outcome(shard, attempt, asked->call.reply);
    else if (status == 0 && mesh_is_mute(shard, attempt->node, skein_now_ns()))
        call_answer(attempt, -SKEIN_EUNKNOWN);
}

static __attribute__((noinline)) void
inquire(struct partition_shard *shard, struct attempt *attempts, uint32_t count,
        uint64_t deadline_ns)
{
    struct inquiry *inquiries = mem_alloc(count * sizeof *inquiries);
    struct partition_call *calls = mem_alloc(count * sizeof *calls);
    uint32_t asked_count = 0;
    for (struct attempt *attempt = attempts; attempt < attempts + count; attempt++) {
        if (!is_in_doubt(attempt))
            continue;
        /* The calls below are repeatable, so they cannot lead here again. */
        skein_assert(!call_is_repeatable(attempt->call));
        inquiries[asked_count] = (struct inquiry){attempt, attempt->stamp};
        calls[asked_count] = call_of(shard, &inquiries[asked_count]);
        asked_count++;
    }
    partition_call_all(shard, calls, asked_count, deadline_ns);
    for (uint32_t i = 0; i < asked_count; i++) {
        take_answer(shard, &inquiries[i], &calls[i]);
        bytes_unref(&calls[i].call.reply);
    }
    mem_free(calls);
    mem_free(inquiries);
}

bool
call_inquire(struct partition_shard *shard, struct attempt *attempts, uint32_t count,
             uint64_t deadline_ns)
{
    for (uint32_t i = 0; i < count; i++) {
        if (is_in_doubt(&attempts[i])) {
            inquire(shard, attempts + i, count - i, deadline_ns);
            return true;
        }
    }
    return false;
}
