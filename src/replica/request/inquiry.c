/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/request/inquiry.h"

#include "base/mem.h"
#include "base/sometimes.h"
#include "replica/audit.h"
#include "replica/control.h"
#include "replica/request/poison.h"
#include "replica/request/request.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "skein/shard.h"

bool
inquiry_is(struct bytes command)
{
    return control_is(command) && wire_load(command.data + 8, 8) == CONTROL_INQUIRY;
}

struct bytes
inquiry_body(struct bytes command)
{
    return bytes_borrow(command.data + SESSIONS_HEAD_BYTES, command.count - SESSIONS_HEAD_BYTES);
}

/* Only the stamp's own process can raise its serial. The caller may wait on another shard. */
void
inquiry_number(struct request *write)
{
    struct order_origin *origin = order_origin_of(write->replica);
    uint64_t index = outcome_index(write->replica);
    skein_assert(write->inquiry.state == INQUIRY_IMPOSSIBLE);
    if (index == 0 || write->stamp.origin != origin->id || write->stamp.number != 0)
        return;
    write->stamp.number = order_next_number(origin);
    write->inquiry = (struct request_inquiry){INQUIRY_POSSIBLE, index};
}

static bool
may_be_poison(const struct request *write)
{
    struct host *host = write->replica->host;
    const struct peer *target = host_peer(host, write->target);
    const struct void_write facts = {
        write->command, write->timing.sent_ns, write->target,
        target && probe_is_mute(&target->probe, &host->options, skein_now_ns()) &&
            replica_raft_node(raft_leader(write->replica->raft)) != write->target};
    return poison_is_suspected(&facts, host->driver->pulse, host->options.machine_ops);
}

static void
on_answer(void *arg, int status, struct bytes answer, const struct trace_stages *stages)
{
    struct request *write = arg;
    if (!write)
        return;
    skein_assert(write->state == REQUEST_FORWARDED && write->inquiry.state == INQUIRY_RUNNING);
    write->inquiry.request = NULL;
    /* A failure may come from a walk over the write's own list, so the next tick deals with it. */
    write->inquiry.state = status < 0 ? INQUIRY_POSSIBLE : INQUIRY_UNDECIDED;
    if (status < 0)
        return;
    enum write_outcome outcome = outcome_read(write->stamp, answer);
    if (outcome == OUTCOME_VOID && may_be_poison(write)) {
        request_finish(write->replica, write, -SKEIN_EUNKNOWN, NULL, 0);
    } else if (outcome == OUTCOME_VOID) {
        sometimes("forward.void_write_resent");
        request_requeue(write->replica, write);
    } else if (outcome == OUTCOME_APPLIED) {
        struct bytes reply = bytes_borrow(answer.data + 1, answer.count - 1);
        sometimes("forward.reply_recovered");
        if (audit_is_on())
            audit_recover_request(write, reply);
        request_finish(write->replica, write, 0, reply.data, reply.count);
    }
}

/* The limit on pending bytes does not apply, because the writes in doubt may have used it up. */
void
inquiry_begin(struct request *write)
{
    struct replica *replica = write->replica;
    struct request *request = mem_alloc(sizeof *request);
    uint8_t body[OUTCOME_INQUIRY_BYTES];
    skein_assert(write->state == REQUEST_FORWARDED && write->inquiry.state == INQUIRY_POSSIBLE);
    outcome_inquire(order_origin_of(replica), write->stamp, write->inquiry.index, body);
    *request = (struct request){.replica = replica,
                                .kind = REPLICA_WRITE,
                                .in_session = true,
                                .is_control = true,
                                .is_inquiry = true,
                                .command = sessions_encode(0, CONTROL_INQUIRY, body, sizeof body),
                                .deadline_ns = write->deadline_ns,
                                .on_done = on_answer,
                                .done_arg = write};
    write->inquiry.state = INQUIRY_RUNNING;
    write->inquiry.request = request;
    timing_begin(request, NULL);
    request_enqueue(replica, request);
    list_push_back(&replica->remotes, &request->remote_link);
    replica_signal(replica);
}

void
inquiry_end(struct request *write)
{
    struct request *request = write->inquiry.request;
    if (write->inquiry.state == INQUIRY_IMPOSSIBLE)
        return;
    if (request) { /* it expires at the next tick */
        request->done_arg = NULL;
        request->deadline_ns = 0;
    }
    write->stamp.number = 0;
    write->inquiry = (struct request_inquiry){0};
}
