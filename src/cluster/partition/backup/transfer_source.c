/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The sending side of a transfer. Each source has a fiber, which prepares the source, waits for
 * CAPTURE, captures the state, and writes the state up to one window ahead of the reader. A source
 * exists only in memory: after a crash, requests for it get -SKEIN_ENOTFOUND, and the asking node
 * uses a spare or starts again.
 */
#include <errno.h>
#include <string.h>

#include "base/amount.h"
#include "base/assert.h"
#include "base/audit_act.h"
#include "base/mem.h"
#include "cluster/partition/backup/transfer.h"
#include "replica/control.h"
#include "replica/fence.h"
#include "replica/replica.h"
#include "replica/snapshot/backup.h"
#include "replica/snapshot/state_stream.h"
#include "peer/timeouts.h"
#include "skein/shard.h"

/* The limit on concurrent transfers from one replica. */
#define SOURCE_COUNT_MAX 32u
/* This size lets a reply, including its first byte, fit in one MESH_PIECE message (serve.c). */
#define WINDOW_BYTES_MAX (15 * TRANSFER_PIECE_BYTES)
/* A READ that finds nothing new is answered after this long, which shows that the node is up. */
#define READ_WAIT_NS UINT64_C(500000000)

void
transfer_sources_init(struct transfer_sources *sources, const struct transfer_source_ops *ops)
{
    *sources = (struct transfer_sources){.ops = ops};
    list_init(&sources->list);
    skein_waitq_init(&sources->changed);
}

/* ---- writing ---- */

static int
await_reader(struct transfer_source *source)
{
    /* The reader sends requests without pause, so after this much silence it is gone. */
    uint64_t until_ns =
        source->asked_ns + timeouts_ns(replica_timeouts(source->replica), TIMEOUT_ABANDON);
    if (source->closed || skein_now_ns() >= until_ns)
        return -SKEIN_ETIMEDOUT;
    if (source->pin)
        until_ns = amount_min(until_ns, skein_deadline_in(STATE_PIN_CHECK_NS));
    int rc = skein_wait(&source->sources->changed, until_ns);
    if (rc == -SKEIN_ECANCELED)
        return rc;
    return source->pin && !source->finished ? state_pin_check(source->pin, source->offset) : 0;
}

/* How many bytes to have ready for the next READ. */
static size_t
ahead_bytes(const struct transfer_source *source)
{
    return amount_max(TRANSFER_PIECE_BYTES,
                      amount_min(source->flow.window.bytes, WINDOW_BYTES_MAX));
}

int
transfer_offer(struct transfer_source *source, const void *data, size_t count)
{
    int rc = 0;
    skein_assert(!source->finished);
    for (size_t at = 0; at < count && rc == 0; at += TRANSFER_PIECE_BYTES) {
        size_t bytes = count - at < TRANSFER_PIECE_BYTES ? count - at : TRANSFER_PIECE_BYTES;
        rc = replica_backup_pause(source->replica, bytes);
        wire_put_raw(&source->waiting, (const uint8_t *)data + at, rc == 0 ? bytes : 0);
        skein_wake_all(&source->sources->changed);
        while (rc == 0 && source->waiting.count - source->given_bytes >= ahead_bytes(source))
            rc = await_reader(source);
    }
    return rc;
}

static void
source_free(struct transfer_source *source)
{
    source->sources->ops->release(source);
    state_pin_close(source->pin);
    wire_writer_deinit(&source->waiting);
    mem_free(source);
}

/*
 * Checks that the replica has the caller's generation, and so owns the requested slots. If it has
 * caught up since the request arrived, it also has every acknowledged write to those slots.
 */
static int
check_replica(struct replica *replica, const struct transfer_request *request)
{
    if (!replica_machine_is_whole(replica) || !control_registry(replica))
        return -SKEIN_ENOTLEADER;
    return request->parts & TRANSFER_ROOT || fence_generation(replica) == request->generation
               ? 0
               : -SKEIN_EMOVED;
}

static int
produce(struct transfer_source *source)
{
    const struct transfer_source_ops *ops = source->sources->ops;
    int rc = ops->prepare ? ops->prepare(source) : 0;
    source->is_prepared = rc == 0;
    skein_wake_all(&source->sources->changed);
    while (rc == 0 && !source->is_wanted)
        rc = await_reader(source);
    if (rc < 0 || (rc = check_replica(source->replica, &source->request)) < 0 ||
        (rc = ops->capture(source)) < 0)
        return rc;
    source->is_captured = true;
    skein_wake_all(&source->sources->changed);
    /* A source without `prepare` captures a view in memory. Encode it only after the first READ,
     * because a spare is usually never read. */
    while (rc == 0 && !ops->prepare && !source->is_read)
        rc = await_reader(source);
    return rc < 0 ? rc : ops->write(source);
}

static void
source_main(void *arg)
{
    struct transfer_source *source = arg;
    struct transfer_sources *sources = source->sources;
    source->failure = produce(source);
    source->finished = true;
    /*
     * If the pinned state ran out of memory or disk space, close the source now to free that space,
     * instead of waiting for the reader's next request.
     */
    source->closed |=
        source->pin && (source->failure == -ENOSPC || source->failure == -SKEIN_ENOMEM);
    skein_wake_all(&sources->changed);
    while (await_reader(source) == 0)
        continue;
    list_remove(&source->link);
    skein_wake_all(&sources->changed);
    source_free(source);
}

/* ---- requests ---- */

static int
catch_up(struct partition_shard *shard, uint32_t id, struct replica *replica, uint64_t deadline_ns)
{
    int rc = control_is_witness(replica) ? -SKEIN_ENOTLEADER : 0;
    if (rc < 0 || (rc = control_catch_up(replica, deadline_ns)) < 0)
        return rc;
    return partition_local(shard, id) == replica ? 0 : -SKEIN_ENOTLEADER;
}

static bool
has_room(const struct transfer_sources *sources, const struct replica *replica)
{
    uint32_t count = 0;
    list_for_each (link, &sources->list)
        count += LIST_ENTRY(link, struct transfer_source, link)->replica == replica;
    return count < SOURCE_COUNT_MAX;
}

static int
serve_open(struct transfer_sources *sources, struct partition_shard *shard, uint32_t id,
           struct replica *replica, uint8_t op, struct wire_reader *in, struct wire_writer *reply,
           uint64_t deadline_ns)
{
    struct transfer_request request = {.parts = wire_get_u8(in)};
    request.generation = wire_get_u32(in);
    request.first_slot = wire_get_u16(in);
    request.last_slot = wire_get_u16(in);
    if (!wire_done(in))
        return -SKEIN_EPROTO;
    if (control_is_witness(replica))
        return -SKEIN_ENOTLEADER;
    int rc = op == TRANSFER_OPEN_STALE ? 0 : catch_up(shard, id, replica, deadline_ns);
    if (rc < 0 || (rc = check_replica(replica, &request)) < 0)
        return rc;
    if (!has_room(sources, replica))
        return -SKEIN_EBUSY;
    struct transfer_source *source = mem_zalloc(sources->ops->bytes);
    *source = (struct transfer_source){.replica = replica,
                                       .request = request,
                                       .sources = sources,
                                       .asked_ns = skein_now_ns(),
                                       .is_wanted = op != TRANSFER_PREPARE};
    skein_entropy(&source->id, sizeof source->id);
    if (partition_spawn(shard, id, "export", source_main, source) < 0) {
        source_free(source);
        return -SKEIN_EBUSY;
    }
    list_push_back(&sources->list, &source->link);
    wire_put_u32(reply, partition_shard_options(shard)->replica.node);
    wire_put_u64(reply, source->id);
    return 0;
}

static struct transfer_source *
find_source(struct transfer_sources *sources, uint64_t id)
{
    list_for_each (link, &sources->list)
        if (LIST_ENTRY(link, struct transfer_source, link)->id == id)
            return LIST_ENTRY(link, struct transfer_source, link);
    return NULL;
}

/*
 * A request for the bytes after a piece also acknowledges that piece. **Returns** -SKEIN_EAGAIN if
 * no bytes are ready.
 */
static int
read_piece(struct transfer_source *source, uint64_t offset, struct wire_writer *reply)
{
    if (!source->is_read)
        skein_wake_all(&source->sources->changed);
    source->is_read = true;
    struct wire_writer *waiting = &source->waiting;
    if (source->given_bytes > 0 && offset == source->offset + source->given_bytes) {
        link_flow_ack(&source->flow, offset, skein_now_ns());
        waiting->count -= source->given_bytes;
        memmove(waiting->data, waiting->data + source->given_bytes, waiting->count);
        source->offset = offset;
        source->given_bytes = 0;
    }
    if (offset != source->offset)
        return -SKEIN_ENOTFOUND;
    bool ends = source->finished && (waiting->count == 0 || source->failure);
    if (!ends && waiting->count == 0)
        return -SKEIN_EAGAIN;
    /* A repeated READ gets the same bytes, because either reply may be the one that arrives. */
    if (source->given_bytes == 0) {
        uint64_t now_ns = skein_now_ns(), bytes = link_flow_round_bytes(&source->flow, now_ns);
        source->given_bytes = amount_min(waiting->count, amount_min(bytes, WINDOW_BYTES_MAX));
        if (source->given_bytes > 0)
            link_flow_send(&source->flow, offset + source->given_bytes, source->given_bytes,
                           now_ns);
    }
    source->closed |= ends;
    skein_wake_all(&source->sources->changed);
    wire_put_u8(reply, ends);
    wire_put_raw(reply, waiting->data, ends ? 0 : source->given_bytes);
    return source->failure == -SKEIN_ECANCELED ? -SKEIN_ENOTFOUND : source->failure;
}

/* Returns the source's failure, and closes the source. The asking node sends no CLOSE after a
 * failure, and its retries would otherwise reach SOURCE_COUNT_MAX. */
static int
report_failure(struct transfer_source *source)
{
    int rc = source->failure;
    source->closed = true;
    skein_wake_all(&source->sources->changed);
    bool is_gone = rc == -SKEIN_ECANCELED || rc == -SKEIN_ETIMEDOUT || rc == -SKEIN_EAGAIN;
    return is_gone ? -SKEIN_ENOTFOUND : rc;
}

/* Tries once to answer a request. **Returns** -SKEIN_EAGAIN if the source is not ready yet. */
static int
step(struct transfer_source *source, uint8_t op, uint64_t offset, struct wire_writer *reply)
{
    source->asked_ns = skein_now_ns();
    if (op == TRANSFER_READ)
        return read_piece(source, offset, reply);
    if (op == TRANSFER_CLOSE || (op == TRANSFER_CAPTURE && !source->is_wanted)) {
        source->closed |= op == TRANSFER_CLOSE;
        source->is_wanted |= op == TRANSFER_CAPTURE;
        skein_wake_all(&source->sources->changed);
    }
    if (op == TRANSFER_CLOSE)
        return 0;
    if (source->failure)
        return report_failure(source);
    if (op == TRANSFER_CAPTURE ? !source->is_captured : !source->is_prepared)
        return -SKEIN_EAGAIN;
    wire_put_u8(reply, 1);
    return 0;
}

int
transfer_serve(struct transfer_sources *sources, struct partition_shard *shard, uint32_t id,
               struct replica *replica, struct bytes request, struct wire_writer *reply,
               uint64_t deadline_ns)
{
    struct wire_reader in = wire_reader_of(request.data, request.count);
    uint64_t asked = audit_moment();
    uint8_t op = wire_get_u8(&in);
    if (op == TRANSFER_OPEN || op == TRANSFER_OPEN_STALE || op == TRANSFER_PREPARE)
        return serve_open(sources, shard, id, replica, op, &in, reply, deadline_ns);
    uint64_t source_id = wire_get_u64(&in), offset = op == TRANSFER_READ ? wire_get_u64(&in) : 0;
    int rc = wire_done(&in) && op >= TRANSFER_READ && op <= TRANSFER_CLOSE ? 0 : -SKEIN_EPROTO;
    /* Catching up also applies the backup's lock on this replica, so the captured state is the
     * state under that lock. */
    if (rc == 0 && op == TRANSFER_CAPTURE)
        rc = catch_up(shard, id, replica, deadline_ns);
    if (rc < 0)
        return rc;
    uint64_t until_ns = skein_deadline_in(READ_WAIT_NS);
    while (rc == 0) {
        /* Look the source up each time, because it may have ended during the wait. */
        struct transfer_source *source = find_source(sources, source_id);
        /* This node may have got a new replica since PREPARE. The source's replica is then closing,
         * and is not the replica that has caught up. */
        if (source && op == TRANSFER_CAPTURE && source->replica != replica)
            return -SKEIN_ENOTFOUND;
        audit_act_if(source && op == TRANSFER_CAPTURE && !source->is_wanted, AUDIT_ACT_VOUCHES,
                     source->replica, "a backup", asked);
        rc = source ? step(source, op, offset, reply) : -SKEIN_ENOTFOUND;
        if (rc != -SKEIN_EAGAIN)
            return rc;
        rc = skein_wait(&sources->changed, until_ns < deadline_ns ? until_ns : deadline_ns);
    }
    wire_put_u8(reply, 0);
    return rc == -SKEIN_ETIMEDOUT ? 0 : rc;
}
