/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/propose/propose.h"

#include "base/mem.h"
#include "base/sometimes.h"
#include "replica/propose/resolve.h"
#include "replica/replica.h"
#include "replica/request/group_commit.h"
#include "replica/request/request.h"
#include "replica/request/wave.h"
#include "replica/state/replica.h"

void
replica_set_sequencer(struct replica *replica, struct replica_sequencer *sequencer)
{
    replica->sequence.sequencer = sequencer;
}

static struct request *
request_at(struct skein_list *link)
{
    return LIST_ENTRY(link, struct request, link);
}

static void
move_to_end(struct skein_list *list, struct request *request)
{
    skein_assert(request->state == REQUEST_QUEUED && request->kind == REPLICA_WRITE);
    list_remove(&request->link);
    list_push_back(list, &request->link);
    request->admitted_term = 0;
    request->resolve_need = RESOLVE_UNKNOWN;
}

static uint64_t
leader_met_ns(struct replica *replica)
{
    if (!replica->raft)
        return 0;
    const struct peer *leader =
        host_peer(replica->host, replica_raft_node(raft_leader(replica->raft)));
    return leader ? leader->process_since_ns : 0;
}

void
sequence_begin_turn(struct replica *replica)
{
    struct replica_sequence *sequence = &replica->sequence;
    if (sequence->sequencer) {
        sequence->sequencer->is_in_force = replica->edition.log >= REPLICA_EDITION_SEQUENCER;
        sequence->sequencer->leader_met_ns = leader_met_ns(replica);
    }
    while (!list_is_empty(&sequence->held))
        move_to_end(&replica->queue, request_at(sequence->held.next));
}

/*
 * Answers a repeated write from the session's state, without logging it, and returns whether it
 * did. This covers a retry of a blocked client's attempt that is already applied, and a write whose
 * sequence number another write has taken. While commits are slow, each retry would otherwise time
 * out in the log just as the original did.
 */
static bool
answer_repetition(struct replica *replica, struct request *request, bool is_attempt)
{
    struct bytes kept = {0};
    if (!request->in_session || request->is_control || request->command.count < SESSIONS_HEAD_BYTES)
        return false;
    int rc = sessions_recall(replica->sessions, replica->host->options.machine_ops,
                             request->command, &kept);
    bool answers = is_attempt ? rc != 1 : rc == -SKEIN_EINVALID;
    if (answers)
        request_finish(replica, request, rc, kept.data, kept.count);
    bytes_unref(&kept);
    return answers;
}

/*
 * Determines whether @request is a blocked client's attempt, which the sequencer must order.
 * **Returns** false if the request has been answered instead.
 */
static bool
classify(struct replica *replica, struct request *request, uint64_t now_ns)
{
    uint64_t waiter = replica->sequence.sequencer->waiter_of(resolve_body(request));
    if (answer_repetition(replica, request, waiter != 0))
        return false;
    request->sequence =
        (struct request_sequence){waiter ? SEQUENCE_HELD : SEQUENCE_FREE, waiter, now_ns};
    return true;
}

static void
add_attempts(struct sequencer_round *round, size_t *capacity, struct skein_list *list)
{
    list_for_each (link, list) {
        struct request *request = request_at(link);
        const struct request_sequence *own = &request->sequence;
        if (own->state != SEQUENCE_HELD && own->state != SEQUENCE_RELEASED)
            continue;
        mem_grow(&round->writes, capacity, round->count, sizeof(*round->writes));
        round->writes[round->count] =
            (struct sequenced_write){own->waiter, own->arrived_ns, own->state == SEQUENCE_RELEASED,
                                     .position = round->count, .request = request};
        round->count++;
    }
}

static void
gather(struct replica *replica, struct sequencer_round *round)
{
    size_t capacity = 0;
    list_for_each (link, &replica->proposals)
        add_attempts(round, &capacity, &LIST_ENTRY(link, struct proposal, link)->requests);
    add_attempts(round, &capacity, &replica->parking.parked);
    add_attempts(round, &capacity, &replica->sequence.held);
    add_attempts(round, &capacity, &replica->queue);
    round->is_settled &= replica->applied_index == raft_figures(replica->raft).last_index;
}

static void
place(struct replica *replica, const struct sequenced_write *write)
{
    struct request *request = write->request;
    if (request->sequence.state == SEQUENCE_RELEASED)
        return;
    if (write->is_released) {
        request->sequence.state = SEQUENCE_RELEASED;
        move_to_end(&replica->queue, request);
        return;
    }
    sometimes("commit.attempt_held");
    /* The next wave of writes must not wait for this request. */
    wave_leave(request);
    move_to_end(&replica->sequence.held, request);
}

void
sequence_writes(struct replica *replica, uint64_t now_ns)
{
    struct replica_sequencer *sequencer = replica->sequence.sequencer;
    bool is_in_force = sequencer && sequencer->is_in_force && !replica->load;
    struct sequencer_round round = {
        .is_settled = true, .now_ns = now_ns, .leader_since_ns = replica->leader_since_ns};
    bool has_undecided = false;
    list_for_each_safe (link, &replica->queue) {
        struct request *request = request_at(link);
        if (request->kind != REPLICA_WRITE)
            continue;
        if (!is_in_force)
            request->sequence.state = SEQUENCE_FREE;
        else if (request->sequence.state == SEQUENCE_UNKNOWN && !classify(replica, request, now_ns))
            continue;
        if (request->sequence.state == SEQUENCE_HELD) {
            has_undecided = true;
            request->admitted_term = 0;
        } else {
            round.is_settled = false;
        }
    }
    if (!is_in_force)
        return;
    if (has_undecided) {
        /* Refuse attempts with a stale stamp (replica/order.h) before the sequencer orders the
         * rest. A stale attempt cannot be moved to the end of the queue, and no attempt may be
         * released after an attempt that will be refused. */
        request_admit_writes(replica);
        gather(replica, &round);
    }
    uint64_t until_ns = sequencer->arrange(sequencer, &round);
    if (!has_undecided)
        return;
    for (size_t i = 0; i < round.count; i++)
        place(replica, &round.writes[i]);
    mem_free(round.writes);
    if (!list_is_empty(&replica->sequence.held)) {
        bool waits = group_commit_until(replica, until_ns, now_ns);
        skein_assert(waits && until_ns != SKEIN_NEVER);
    }
    request_admit_writes(replica);
}
