/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The service PEER_DIGEST.
 *
 *   request: u8 action | u32 group | u64 number | u8 count x u16 node
 *            | only to begin a range: u64 index | u32 range | only in a round: u16 spared node
 *   reply:   u8 state | u64 index | u64 hash | u16 machine edition | u32 range | u8 flags
 */
#include "cluster/partition/report/verify_call.h"

#include "cluster/partition/internal.h"
#include "cluster/partition/timeouts.h"
#include "cluster/partition/node_list.h"
#include "peer/call.h"
#include "replica/membership/member_change.h"
#include "replica/replica.h"
#include "peer/timeouts.h"

enum { FLAG_CAPTURED = 1, FLAG_HELD = 2, FLAG_LEADS = 4, FLAG_BEHIND = 8, FLAG_HASHING = 16 };

static bool
begins_range(const struct verify_request *request)
{
    return request->action == VERIFY_BEGIN_RANGE || request->action == VERIFY_BEGIN_ROUND;
}

/* ---- asking ---- */

static struct verify_reply
decode_reply(struct bytes data)
{
    struct wire_reader in = wire_reader_of(data.data, data.count);
    struct verify_reply reply = {.result.state = wire_get_u8(&in)};
    reply.index = wire_get_u64(&in);
    reply.result.hash = wire_get_u64(&in);
    reply.result.edition = wire_get_u16(&in);
    reply.result.range = wire_left(&in) > 0 ? wire_get_u32(&in) : 0;
    uint8_t flags = wire_left(&in) > 0 ? wire_get_u8(&in) : 0;
    reply.result.is_captured = flags & FLAG_CAPTURED;
    reply.result.has_held = flags & FLAG_HELD;
    reply.result.is_behind = flags & FLAG_BEHIND;
    reply.result.is_hashing = flags & FLAG_HASHING;
    reply.result.leads = flags & FLAG_LEADS;
    reply.is_answered = true;
    return in.failed || reply.result.state >= DIGEST_STATE_END ? (struct verify_reply){0} : reply;
}

void
verify_call(struct partition_shard *shard, const struct verify_request *request,
            const uint16_t *nodes, uint32_t count, struct verify_reply *out_replies)
{
    struct node_list asked = {0};
    struct wire_writer out = {0};
    skein_assert(count <= RAFT_MEMBERS_MAX && request->distrusted_count <= RAFT_MEMBERS_MAX);
    wire_put_u8(&out, (uint8_t)request->action);
    wire_put_u32(&out, request->group);
    wire_put_u64(&out, request->number);
    wire_put_u8(&out, (uint8_t)request->distrusted_count);
    for (uint32_t i = 0; i < request->distrusted_count; i++)
        wire_put_u16(&out, request->distrusted[i]);
    if (begins_range(request)) {
        wire_put_u64(&out, request->index);
        wire_put_u32(&out, request->range);
    }
    if (request->action == VERIFY_BEGIN_ROUND)
        wire_put_u16(&out, request->spared_node);
    for (uint32_t i = 0; i < count; i++)
        node_list_add(&asked, nodes[i]);
    const struct peer_call call = {PEER_DIGEST, bytes_borrow(out.data, out.count),
                                   timeouts_deadline(partition_timeouts(shard), TIMEOUT_FAILOVER)};
    struct peer_replies replies =
        peer_call_all(partition_peer_node(shard), asked.numbers, asked.count, &call);
    for (uint32_t i = 0; i < count; i++)
        out_replies[i] = decode_reply(peer_replies_find(&replies, nodes[i])->body);
    peer_replies_deinit(&replies);
    wire_writer_deinit(&out);
}

/* ---- answering ---- */

struct job {
    struct verify_request request;
    struct verify_reply reply;
};

static bool
decode_request(struct bytes data, struct verify_request *out_request)
{
    struct wire_reader in = wire_reader_of(data.data, data.count);
    out_request->action = wire_get_u8(&in);
    out_request->group = wire_get_u32(&in);
    out_request->number = wire_get_u64(&in);
    out_request->distrusted_count = wire_get_u8(&in);
    if (out_request->distrusted_count > RAFT_MEMBERS_MAX)
        return false;
    for (uint32_t i = 0; i < out_request->distrusted_count; i++)
        out_request->distrusted[i] = wire_get_u16(&in);
    if (begins_range(out_request)) {
        out_request->index = wire_get_u64(&in);
        out_request->range = wire_get_u32(&in);
    }
    if (out_request->action == VERIFY_BEGIN_ROUND)
        out_request->spared_node = wire_get_u16(&in);
    return wire_done(&in) && out_request->action < VERIFY_ACTION_END;
}

static void
run_job(void *arg, struct replica *replica)
{
    struct job *job = arg;
    const struct verify_request *request = &job->request;
    if (request->action == VERIFY_BEGIN) {
        job->reply.is_answered =
            digest_begin(replica, request->number,
                         timeouts_deadline(replica_timeouts(replica), TIMEOUT_COMMIT),
                         &job->reply.index) == 0;
        return;
    }
    if (begins_range(request)) {
        job->reply.index = request->index;
        job->reply.is_answered =
            digest_begin_range(replica, request->number, request->range, request->spared_node,
                               timeouts_deadline(replica_timeouts(replica), TIMEOUT_COMMIT),
                               &job->reply.index) == 0;
        return;
    }
    char why[512];
    switch (request->action) {
    case VERIFY_REPLACE:
        digest_replace(replica, request->number, request->distrusted, request->distrusted_count);
        break;
    case VERIFY_FLAG_ODD:
    case VERIFY_UNFLAG:
        digest_flag_odd(replica, request->action == VERIFY_FLAG_ODD);
        break;
    case VERIFY_GIVE_TURN:
        digest_give_turn(replica, request->number);
        break;
    case VERIFY_LEND:
        digest_lend(replica, request->number != 0);
        break;
    case VERIFY_TRANSFER: /* the verifier sees from the next replies whether it has worked */
        (void)!replica_transfer(replica, (uint16_t)request->number, why);
        break;
    default:
        break;
    }
    job->reply.result = digest_result(replica, request->number);
    job->reply.is_answered = true;
}

int
verify_serve(void *arg, const struct peer_request *request, struct wire_writer *reply)
{
    struct partition_host *host = arg;
    struct job job = {0};
    if (!decode_request(request->body, &job.request))
        return -SKEIN_EPROTO;
    struct replica *root = host->options.root;
    if (root && job.request.group < replica_group_count(root))
        run_job(&job, replica_group(root, job.request.group));
    else
        (void)!partition_visit(host, job.request.group, run_job, &job);
    if (!job.reply.is_answered)
        return 0; /* the empty reply says that this node has no such replica */
    wire_put_u8(reply, (uint8_t)job.reply.result.state);
    wire_put_u64(reply, job.reply.index);
    wire_put_u64(reply, job.reply.result.hash);
    wire_put_u16(reply, job.reply.result.edition);
    wire_put_u32(reply, job.reply.result.range);
    wire_put_u8(reply, (job.reply.result.is_captured ? FLAG_CAPTURED : 0) |
                           (job.reply.result.has_held ? FLAG_HELD : 0) |
                           (job.reply.result.is_behind ? FLAG_BEHIND : 0) |
                           (job.reply.result.is_hashing ? FLAG_HASHING : 0) |
                           (job.reply.result.leads ? FLAG_LEADS : 0));
    return 0;
}
