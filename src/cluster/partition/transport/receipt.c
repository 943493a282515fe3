/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/partition/transport/receipt.h"

#include "base/mem.h"
#include "cluster/partition/timeouts.h"
#include "cluster/partition/transport/attempt.h"
#include "replica/inspect.h"
#include "peer/liveness/peer_table.h"
#include "replica/replica.h"
#include "peer/timeouts.h"
#include "skein/shard.h"
#include "skein/timer.h"

/* The pause before asking again about a transaction that waits for recovery. */
#define PENDING_PAUSE_NS (100 * MS_NS)

/* A PARTITION_GENERATION with one of these bodies is answered with a u64 instead. */
static const uint8_t asks_index = 'i', asks_order = 'o';

static struct partition_call
question_of(uint32_t id, const uint8_t *body)
{
    return (struct partition_call){
        PARTITION_GENERATION, id, 0, {.kind = REPLICA_READ, .command = bytes_borrow(body, 1)}};
}

static uint64_t
take_answer(struct partition_call *call)
{
    struct bytes reply = call->call.reply;
    uint64_t answer = call->call.status == 0 && reply.count == 8 ? wire_load(reply.data, 8) : 0;
    bytes_unref(&call->call.reply);
    return answer;
}

/* Only the leader of a term may name a version of that term. Another replica's could be one that
 * the leader has yet to reach. */
int
partition_answer_question(struct replica *replica, struct bytes question, struct wire_writer *out)
{
    bool is_for_order = question.data[0] == asks_order;
    if (is_for_order && !replica_leads(replica))
        return -SKEIN_ENOTLEADER;
    wire_put_u64(out, is_for_order ? order_version(replica) : outcome_index(replica));
    return 0;
}

void
partition_survey_order(struct partition_shard *shard, const uint32_t *ids, uint32_t count,
                       uint64_t *out_versions)
{
    struct partition_call *calls = mem_alloc((count + (size_t)1) * sizeof(*calls));
    for (uint32_t i = 0; i < count; i++)
        calls[i] = question_of(ids[i], &asks_order);
    partition_call_all(shard, calls, count,
                       timeouts_deadline(partition_timeouts(shard), TIMEOUT_EXCHANGE));
    for (uint32_t i = 0; i < count; i++)
        out_versions[i] = take_answer(&calls[i]);
    mem_free(calls);
}

/* Returns a recent committed index of the partition @id, or 0. A shard without a replica asks for
 * one, unless its writes have lately brought one. */
static uint64_t
learn_index(struct partition_shard *shard, uint32_t id)
{
    const struct replica *replica = partition_local(shard, id);
    if (replica && replica_phase(replica) == REPLICA_RUNNING)
        return outcome_index(replica);
    const struct partition_hint *known = call_hint(shard, id);
    uint64_t now_ns = skein_coarse_now_ns();
    if (known->index && now_ns < known->learned_ns + CALL_HINT_NS)
        return known->index;
    struct partition_call call = question_of(id, &asks_index);
    (void)call_one(shard, &call, timeouts_deadline(partition_timeouts(shard), TIMEOUT_BARRIER));
    uint64_t index = take_answer(&call);
    if (index != 0) {
        struct partition_hint *hint = call_set_hint(shard, id, call_hint(shard, id)->leader);
        hint->index = index;
        hint->learned_ns = now_ns;
    }
    return index;
}

bool
partition_draw_receipt(struct partition_shard *shard, uint32_t id,
                       struct partition_receipt *out_receipt)
{
    struct order_origin *origin = shard->host->options.replica.origin;
    uint64_t index = learn_index(shard, id);
    *out_receipt =
        (struct partition_receipt){id, order_stamp_of(origin, 0), index, skein_coarse_now_ns()};
    out_receipt->stamp.number = order_next_number(origin);
    return index != 0;
}

static bool
has_outcome(const struct replica_call *call, enum write_outcome outcome)
{
    return call->status == 0 && call->reply.count > 0 && call->reply.data[0] == outcome;
}

/* Sends the inquiry @body to the partitions of @calls, until no answer is OUTCOME_PENDING. */
static void
inquire(struct partition_shard *shard, const uint8_t body[OUTCOME_INQUIRY_BYTES],
        struct txn_call *calls, uint32_t count, uint64_t deadline_ns)
{
    struct bytes command = bytes_copy(body, OUTCOME_INQUIRY_BYTES);
    bool is_pending;
    do {
        for (uint32_t i = 0; i < count; i++) {
            bytes_unref(&calls[i].call.reply);
            calls[i].call = (struct replica_call){
                .kind = REPLICA_WRITE, .sequence = CONTROL_INQUIRY, .command = command};
        }
        partition_call_each(shard, calls, count, deadline_ns);
        is_pending = false;
        for (uint32_t i = 0; i < count; i++)
            is_pending |= has_outcome(&calls[i].call, OUTCOME_PENDING);
    } while (is_pending && skein_deadline_in(PENDING_PAUSE_NS) < deadline_ns &&
             skein_sleep(skein_deadline_in(PENDING_PAUSE_NS)) == 0);
    bytes_unref(&command);
}

enum write_outcome
partition_ask_receipt(struct partition_shard *shard, const struct partition_receipt *receipt,
                      const struct partition_call *call, uint64_t deadline_ns,
                      struct bytes *out_note)
{
    const struct bytes request = call->call.command;
    struct txn_call inquiry = {receipt->partition};
    uint8_t body[OUTCOME_INQUIRY_BYTES];
    outcome_inquire(shard->host->options.replica.origin, receipt->stamp, receipt->index, body);
    inquire(shard, body, &inquiry, 1, deadline_ns);
    struct asked_write asked = {
        receipt->stamp,
        bytes_borrow(request.data + call->command_at, request.count - call->command_at),
        receipt->drawn_ns, call->target, call->target};
    if (call->target != 0 && call->target != shard->node) {
        asked.leader = call_hint(shard, call->partition)->leader;
        asked.unanswered_count = mesh_peer(shard, call->target)->path.unanswered_count;
    }
    struct bytes answer = inquiry.call.reply;
    enum write_outcome outcome = outcome_read(
        &asked, answer, link_peer_table(shard->host->options.link), &shard->part_replica_options);
    if (outcome == OUTCOME_APPLIED)
        *out_note = bytes_slice(answer, 1, answer.count - 1);
    bytes_unref(&answer);
    return outcome;
}

bool
partition_fetch_notes(struct partition_shard *shard, struct order_stamp stamp,
                      struct txn_call *calls, uint32_t count, uint64_t deadline_ns)
{
    uint8_t body[OUTCOME_INQUIRY_BYTES];
    bool have_all = true;
    outcome_fetch(stamp, body);
    inquire(shard, body, calls, count, deadline_ns);
    for (uint32_t i = 0; i < count && have_all; i++) {
        struct bytes answer = calls[i].call.reply;
        if (!(have_all = has_outcome(&calls[i].call, OUTCOME_APPLIED)))
            break;
        calls[i].call.reply = bytes_slice(answer, 1, answer.count - 1);
        bytes_unref(&answer);
    }
    return have_all;
}
