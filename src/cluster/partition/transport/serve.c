/* SPDX-License-Identifier: Apache-2.0 */
/* The answering side of a call. Each call gets a fiber, except for a plain command to a replica. */
#include "cluster/partition/internal.h"
#include "cluster/partition/split/split_seed.h"
#include "cluster/partition/timeouts.h"
#include "cluster/partition/transport/receipt.h"
#include "replica/control.h"
#include "replica/inspect.h"
#include "replica/outcome.h"
#include "replica/replica.h"
#include "replica/wave.h"
#include "skein/group.h"

#define WORKING_NS (200 * MS_NS)
#define PIECE_BYTES ((size_t)4 << 20)

struct served {
    struct partition_shard *shard;
    /* This is NULL for calls to the directory, and if there is no partition map. */
    struct part_replica *part_replica;
    struct replica *replica;
    struct skein_scope *scope; /* for the call's fiber */
    uint32_t from, from_shard;
    uint64_t id, deadline_ns;
    struct partition_call call;
    struct order_stamp stamp;
    bool is_numbered, is_traced, has_waited;
    struct skein_trace_context trace;
    struct trace_stages stages;
};

/* Each piece is u64 call | u64 tag of this reply | u64 offset | u64 length of the reply | bytes. */
static void
send_pieces(const struct served *served, struct peer_head to, struct bytes body)
{
    uint8_t head[32];
    uint64_t until_ns = timeouts_deadline(partition_timeouts(served->shard), TIMEOUT_OPERATION);
    to.type = MESH_PIECE;
    wire_store(head, served->id, 8);
    wire_store(head + 8, skein_random(), 8);
    wire_store(head + 24, body.count, 8);
    for (size_t at = 0; at < body.count && skein_now_ns() < until_ns;) {
        size_t count = body.count - at < PIECE_BYTES ? body.count - at : PIECE_BYTES;
        wire_store(head + 16, at, 8);
        if (mesh_send(served->shard, served->from, &to, bytes_borrow(head, sizeof head),
                      bytes_borrow(body.data + at, count), false) == 0) {
            at += count;
            until_ns = timeouts_deadline(partition_timeouts(served->shard), TIMEOUT_OPERATION);
        }
        if (skein_sleep(skein_deadline_in(MS_NS)) < 0)
            return;
    }
}

static void
reply(const struct served *served, int status, struct bytes body)
{
    struct replica *replica = served->replica;
    struct peer_head to = {MESH_REPLY, served->shard->node, served->from_shard,
                           served->call.partition};
    uint8_t head[REPLY_HEAD_BYTES + 8];
    size_t head_bytes = REPLY_HEAD_BYTES;
    bool is_write = served->call.call.kind == REPLICA_WRITE;
    if (body.count > MESH_MESSAGE_BYTES_MAX - PEER_HEAD_BYTES - sizeof head) {
        send_pieces(served, to, body);
        /* A caller that has received all pieces ignores this status. */
        status = is_write ? -SKEIN_EUNKNOWN : -SKEIN_ETOOBIG;
    }
    if (status == -SKEIN_ECANCELED)
        status = is_write ? -SKEIN_EUNKNOWN : -SKEIN_ECLOSED;
    uint8_t refusal[16];
    if (status == -SKEIN_ESTALE && is_write && replica) {
        wire_store(refusal, order_term(replica), 8);
        wire_store(refusal + 8, outcome_index(replica), 8);
        body = bytes_borrow(refusal, sizeof refusal);
    } else if (status != 0) {
        body = (struct bytes){0};
    } else if (served->is_numbered) {
        wire_store(head + head_bytes, replica ? outcome_index(replica) : 0, 8);
        head_bytes += 8;
    }
    wire_store(head, served->id, 8);
    wire_store(head + 8, (uint64_t)-status, 2);
    wire_store(head + 10, replica ? replica_leader(replica) : 0, 2);
    for (size_t i = 0; i < TRACE_STAGE_COUNT; i++)
        wire_store(head + REPLY_STAGES_AT + 4 * i, served->stages.ns[i] / 1000, 4);
    bool is_probe = served->id == 0; /* its answer must not wait behind long replies */
    int rc =
        mesh_send(served->shard, served->from, &to, bytes_borrow(head, head_bytes), body, is_probe);
    /* If the queue has no space for the body, send an error, so that the caller need not wait for
     * its deadline. */
    if (rc == -SKEIN_EAGAIN && status == 0 && served->call.op == PARTITION_SUBMIT)
        reply(served, is_write ? -SKEIN_EUNKNOWN : -SKEIN_EBUSY, (struct bytes){0});
}

static void
report_working(void *arg)
{
    const struct served *served = arg;
    struct peer_head to = {MESH_WORKING, served->shard->node, served->from_shard,
                           served->call.partition};
    uint8_t id[8];
    wire_store(id, served->id, sizeof id);
    while (skein_sleep(skein_deadline_in(WORKING_NS)) == 0)
        (void)mesh_send(served->shard, served->from, &to, bytes_borrow(id, sizeof id),
                        (struct bytes){0}, true);
}

/* Runs a long read, and sends the caller periodic MESH_WORKING notices meanwhile. Such a read has
 * no time limit, so the caller could not otherwise tell it from a node that hangs. */
static int
read_long(struct served *served)
{
    const struct partition_options *options = &served->shard->host->options;
    struct skein_scope scope;
    skein_scope_init(&scope);
    if (skein_spawn(&scope, "partition-working", report_working, served, SKEIN_STACK_SMALL) < 0)
        served->call.call.status = -SKEIN_EBUSY;
    else
        options->hooks->read_long(options->owner, &served->call.call, served->deadline_ns);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    return served->call.call.status;
}

static int
execute(struct served *served, struct wire_writer *out)
{
    const struct partition_options *options = &served->shard->host->options;
    struct replica *replica = served->replica;
    struct bytes request = served->call.call.command;
    if (served->call.partition == PARTITION_DIRECTORY)
        return directory_serve(served->shard->host, served->from, served->call.op, request, out,
                               served->deadline_ns);
    if (served->call.op == PARTITION_SUBMIT) {
        if (call_is_long(served->shard, &served->call.call))
            return read_long(served);
        replica_submit_any(&served->call.call, 1, served->deadline_ns);
        return served->call.call.status;
    }
    if (served->call.op == PARTITION_SERVE && options->hooks->serve)
        return options->hooks->serve(options->owner, served->call.partition, replica, request, out,
                                     served->deadline_ns);
    if (served->call.op == PARTITION_REPLAY && served->from == served->shard->node)
        return split_serve_replay(replica, request, out, served->deadline_ns);
    if (served->call.op == PARTITION_SEED)
        return seeding_serve(served->part_replica, request, out, served->deadline_ns);
    if (served->call.op != PARTITION_GENERATION)
        return -SKEIN_EPROTO;
    if (request.count > 0)
        return partition_answer_question(replica, request, out);
    int rc = control_catch_up(replica, served->deadline_ns);
    wire_put_u32(out, fence_generation(replica));
    return rc == 0 && !replica_machine_is_whole(replica) ? -SKEIN_ENOLEADER : rc;
}

static void
finish(struct served *served, int status, struct bytes body)
{
    reply(served, status, body);
    skein_assert(served->shard->served_count > 0);
    served->shard->served_count--;
    skein_assert(!served->part_replica || served->part_replica->user_count > 0);
    if (served->part_replica)
        served->part_replica->user_count--;
    bytes_unref(&served->call.call.reply);
    bytes_unref(&served->call.call.command);
    mem_free(served);
}

static void
reply_main(void *arg)
{
    struct served *served = arg;
    finish(served, 0, served->call.call.reply);
}

static void
on_done(void *arg, int status, struct bytes body, const struct trace_stages *stages)
{
    struct served *served = arg;
    served->stages = *stages;
    if (status == 0 && body.count > PIECE_BYTES) {
        served->call.call.reply = bytes_copy(body.data, body.count);
        if (skein_spawn(served->scope, "partition-reply", reply_main, served, SKEIN_STACK_SMALL) ==
            0)
            return;
        status = served->call.call.kind == REPLICA_WRITE ? -SKEIN_EUNKNOWN : -SKEIN_EBUSY;
    }
    finish(served, status, status == 0 ? body : (struct bytes){0});
}

static void
serve_main(void *arg)
{
    struct served *served = arg;
    struct replica_call *call = &served->call.call;
    struct wire_writer out = {0};
    struct skein_span span = {0};
    /* Without partitions, a call has only come from another shard of this node. */
    const char *name = served->shard->map ? "partition" : "shard";
    if (served->is_traced)
        skein_span_begin(&span, name, SKEIN_SPAN_INTERNAL, &served->trace);
    trace_watch_stages(&served->stages);
    int status = execute(served, &out);
    trace_watch_stages(NULL);
    skein_span_end(&span, status);
    finish(served, status, call->reply.count ? call->reply : bytes_borrow(out.data, out.count));
    wire_writer_deinit(&out);
}

static bool
decode(struct bytes body, struct served *served)
{
    struct replica_call *call = &served->call.call;
    struct wire_reader in = wire_reader_of(body.data, body.count);
    served->id = wire_get_u64(&in);
    served->from_shard = wire_get_u16(&in);
    uint8_t op = wire_get_u8(&in), kind = wire_get_u8(&in), level = wire_get_u8(&in);
    call->generation = wire_get_u32(&in);
    call->stale_ns = wire_get_u64(&in);
    call->session = wire_get_u64(&in);
    call->sequence = wire_get_u64(&in);
    served->deadline_ns = skein_deadline_in(wire_get_u64(&in));
    served->is_traced = op & CALL_TRACED;
    if (op & CALL_STAMPED)
        served->stamp = order_get_stamp(&in);
    served->is_numbered = served->stamp.origin && op & CALL_NUMBERED;
    if (served->is_numbered) {
        served->stamp.number = wire_get_u64(&in);
        op &= (uint8_t)~CALL_NUMBERED;
    }
    op &= (uint8_t) ~(CALL_TRACED | CALL_STAMPED);
    const uint8_t *trace = served->is_traced ? wire_get_raw(&in, sizeof served->trace) : NULL;
    if (trace)
        memcpy(&served->trace, trace, sizeof served->trace);
    served->has_waited = level & CALL_HAS_WAITED;
    level &= (uint8_t)~CALL_HAS_WAITED;
    call->is_unconfirmed = kind == REPLICA_READ && level == CALL_UNCONFIRMED;
    call->prefers_local = kind == REPLICA_READ && level == CALL_PREFERS_LOCAL;
    if (call->is_unconfirmed || call->prefers_local)
        level = REPLICA_LINEARIZABLE;
    if (in.failed || op >= PARTITION_OP_END || kind > REPLICA_READ || level > REPLICA_STALE ||
        (kind == REPLICA_READ ? call->session != 0 : level != REPLICA_LINEARIZABLE))
        return false;
    served->call.op = op;
    call->kind = kind;
    call->level = level;
    call->command = bytes_slice(body, body.count - wire_left(&in), wire_left(&in));
    call->stamp = kind == REPLICA_WRITE ? &served->stamp : NULL;
    return true;
}

/* Whether the replica should accept the call. It refuses if it has no leader that answers, because
 * it could only delay or lose the call, whereas another node may be able to reach a leader. */
static bool
can_finish(const struct served *served)
{
    const struct replica_call *call = &served->call.call;
    if (call->level == REPLICA_STALE || replica_is_leader(served->replica))
        return true;
    /* A PARTITION_SERVE call is often meant for this particular replica, so leave the decision to
     * the serve hook. */
    if (served->call.op == PARTITION_SERVE)
        return replica_leader(served->replica) != 0;
    enum peer_reach reach = call_reaches_leader(served->shard, served->replica, skein_now_ns());
    return reach == PEER_ANSWERS ||
           (reach == PEER_ASKED &&
            (call->kind == REPLICA_READ || call->session != 0 || served->is_numbered));
}

/* Finds the replica for the call. **Returns** the scope for the call's fiber, or NULL if this shard
 * cannot answer the call. */
static struct skein_scope *
find_replica(struct served *served)
{
    struct partition_shard *shard = served->shard;
    if (served->call.partition == PARTITION_DIRECTORY) {
        served->replica = shard->index == 0 && !shard->stopping ? shard->host->options.root : NULL;
        return served->replica && !control_is_witness(served->replica) ? &shard->serving : NULL;
    }
    if (partition_call_is_fixed(shard, &served->call) && served->from == shard->node) {
        struct replica *root = shard->stopping ? NULL : shard->host->options.root;
        served->replica = root ? replica_group(root, served->call.partition) : NULL;
        return served->replica ? &shard->serving : NULL;
    }
    served->part_replica = part_replica_find(shard, served->call.partition);
    served->replica = served->part_replica ? served->part_replica->replica : NULL;
    bool serves =
        served->replica && replica_phase(served->replica) == REPLICA_RUNNING && can_finish(served);
    return serves ? &served->part_replica->users : NULL;
}

static int
unpack(struct served *served)
{
    struct bytes packed = served->call.call.command;
    if (!texts_unpack(&served->shard->texts, packed, &served->call.call.command))
        return CALL_NO_TEXT;
    bytes_unref(&packed);
    return 0;
}

/* Starts a plain command, which needs no fiber. */
static int
start_command(struct served *served)
{
    struct partition_shard *shard = served->shard;
    const struct replica_call *call = &served->call.call;
    if (served->from == shard->node && served->from_shard != shard->index)
        shard->visited_ns = skein_coarse_now_ns();
    int rc = replica_start(call, served->deadline_ns, on_done, served);
    if (rc == 0 && served->has_waited)
        wave_hasten(shard->part_replica_options.driver, call->kind);
    return rc;
}

void
serve_on_call(struct partition_shard *shard, const struct peer_head *head, struct bytes body)
{
    struct served *served = mem_alloc(sizeof *served);
    *served = (struct served){.shard = shard, .from = head->from, .call.partition = head->subject};
    if (!decode(body, served)) {
        mem_free(served);
        return;
    }
    struct replica_call *call = &served->call.call;
    served->scope = find_replica(served);
    call->replica = served->replica;
    if (call->session) /* the caller can repeat it at a node that still has a leader */
        call->silent_after_ns = timeouts_deadline(partition_timeouts(shard), TIMEOUT_BARRIER);
    shard->served_count++;
    if (served->part_replica)
        served->part_replica->user_count++;
    int rc = served->scope ? 0 : -SKEIN_ENOTLEADER;
    if (rc == 0 && head->type == MESH_PACKED_CALL)
        rc = unpack(served);
    /* Refuse a write that has no ordering stamp. Either the sender is asking for the current term,
     * which the refusal carries, or it runs a release that is too old. */
    if (rc == 0 && call->kind == REPLICA_WRITE && !served->stamp.origin &&
        (served->call.op == PARTITION_SUBMIT || call->stale_ns == CALL_ASKS_FOR_HINT))
        rc = -SKEIN_ESTALE;
    if (rc == 0 && served->call.op == PARTITION_SUBMIT && head->subject != PARTITION_DIRECTORY &&
        !served->is_traced && !call_is_long(shard, call))
        rc = start_command(served);
    else if (rc == 0 && skein_spawn_at(SKEIN_PRIORITY_CRITICAL, served->scope, "partition-call",
                                       serve_main, served, SKEIN_STACK_LARGE) < 0)
        rc = -SKEIN_EBUSY;
    if (rc < 0)
        finish(served, rc, (struct bytes){0});
}
