/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A node must invalidate also what it cannot hear of (kv/server/tracking.h). While it has trackers,
 * a fiber makes rounds:
 *
 *   no map:      the node applies every write, and a round checks that it is not cut off
 *   with a map:  a round asks each partition's leader for its changes (kv/machine/changes.h)
 *
 * After a round that fails, or a gap in a partition's changes, every client drops its whole cache.
 */
#include "kv/machine/changes.h"
#include "kv/machine/exec.h"
#include "kv/server/face.h"
#include "kv/server/submit.h"
#include "skein/shard.h"

#define MS_NS UINT64_C(1000000)
#define ROUND_NS (1000 * MS_NS)
#define CHECK_PAUSE_NS (200 * MS_NS)
/* The pause between two polls grows with the partitions, so that their cost is bounded. */
#define POLL_PAUSE_NS (10 * MS_NS)
#define POLL_PAUSE_NS_PER_PART (MS_NS / 2)

struct position {
    uint32_t part_id;
    uint64_t list_id, offset;
};

struct follower {
    struct kv_face *face;
    struct position *positions;
    uint32_t count;
};

static void
check_root(struct follower *follower)
{
    /* A node that lags still forwards reads, so each failure counts. */
    if (kv_face_catch_up(follower->face, ROUND_NS) < 0 && !skein_cancelled())
        kv_tracking_invalidate(follower->face, NULL, 0);
}

static struct position
position_of(const struct follower *follower, uint32_t part_id, uint32_t hint)
{
    for (uint32_t i = 0; i < follower->count; i++)
        if (follower->positions[(hint + i) % follower->count].part_id == part_id)
            return follower->positions[(hint + i) % follower->count];
    return (struct position){.part_id = part_id};
}

static struct bytes
query_from(const struct kv_face *face, const struct position *position)
{
    static const uint8_t name = KV_INTERNAL_CHANGES;
    uint8_t what[KV_CHANGES_QUERY_BYTES];
    struct wire_writer out = {0};
    wire_store(what, position->list_id, 8);
    wire_store(what + 8, position->offset, 8);
    wire_store(what + 16, skein_random() | 1, 8);
    kv_batch_begin(&out, &face->options.limits);
    kv_batch_add(&out, (const struct kv_arg[]){{&name, 1}, {what, sizeof what}}, 2);
    struct bytes query = bytes_copy(out.data, out.count);
    wire_writer_deinit(&out);
    return query;
}

/* Returns whether changes may have been missed. */
static bool
take_changes(struct kv_face *face, const struct replica_call *call, struct position *position)
{
    struct wire_reader in = wire_reader_of(call->reply.data, call->reply.count);
    uint8_t kind = wire_get_u8(&in);
    uint64_t list_id = wire_get_u64(&in), offset = wire_get_u64(&in);
    bool all = kind == KV_CHANGES_GAP;
    if (call->status < 0 || in.failed || (!all && kind != KV_CHANGES_COMPLETE))
        return true;
    position->list_id = list_id;
    position->offset = offset;
    while (wire_left(&in) > 0 && !in.failed) {
        uint32_t bytes = wire_get_u32(&in);
        uint64_t origin = wire_get_u64(&in);
        all |= bytes == KV_CHANGES_ALL;
        if (bytes == KV_CHANGES_ALL)
            continue;
        struct kv_arg key = {wire_get_raw(&in, bytes), bytes};
        if (!in.failed)
            kv_tracking_invalidate(face, &key, origin);
    }
    return all || in.failed;
}

static void
poll_partitions(struct follower *follower)
{
    struct kv_face *face = follower->face;
    uint32_t count = face->layout->count;
    struct position *positions = mem_alloc(count * sizeof(*positions));
    struct kv_call *calls = mem_alloc(count * sizeof(*calls));
    bool missed = false;
    for (uint32_t i = 0; i < count; i++) {
        positions[i] = position_of(follower, face->layout->parts[i].id, i);
        calls[i] = (struct kv_call){
            .slots = face->layout->parts[i].slots,
            .call = {.kind = REPLICA_READ, .command = query_from(face, &positions[i])}};
    }
    kv_submit_all(face, calls, count, skein_deadline_in(ROUND_NS));
    for (uint32_t i = 0; i < count; i++) {
        missed |= take_changes(face, &calls[i].call, &positions[i]);
        bytes_unref(&calls[i].call.command);
        bytes_unref(&calls[i].call.reply);
    }
    if (missed && !skein_cancelled())
        kv_tracking_invalidate(face, NULL, 0);
    mem_free(calls);
    mem_free(follower->positions);
    follower->positions = positions;
    follower->count = count;
}

static void
follower_main(void *arg)
{
    struct follower follower = {.face = arg};
    struct kv_tracking *tracking = &follower.face->tracking;
    while (tracking->tracker_count > 0 && !skein_cancelled()) {
        uint32_t part_count = follower.face->layout->epoch ? follower.face->layout->count : 0;
        tracking->begun_count++;
        if (part_count)
            poll_partitions(&follower);
        else
            check_root(&follower);
        tracking->ended_count++;
        skein_wake_all(&tracking->ended);
        uint64_t pause_ns =
            part_count ? POLL_PAUSE_NS + part_count * POLL_PAUSE_NS_PER_PART : CHECK_PAUSE_NS;
        if (tracking->wanted_count <= tracking->ended_count)
            (void)!skein_wait(&tracking->wanted, skein_deadline_in(pause_ns));
    }
    mem_free(follower.positions);
    tracking->is_following = false;
    skein_wake_all(&tracking->ended);
}

bool
kv_tracking_follow(struct kv_face *face)
{
    if (!face->tracking.is_following && !face->stopping)
        face->tracking.is_following =
            skein_spawn(&face->scope, "tracking", follower_main, face, SKEIN_STACK_SMALL) == 0;
    return face->tracking.is_following;
}

/* Such a node has applied whatever it has acknowledged. */
static bool
leads_all(const struct kv_face *face)
{
    for (uint32_t i = 0; i < face->group_count; i++)
        if (!replica_leads(kv_face_group(face, i)))
            return false;
    return face->group_count > 0 && !face->layout->epoch;
}

void
kv_tracking_catch_up(struct kv_face *face)
{
    struct kv_tracking *tracking = &face->tracking;
    uint64_t round = tracking->begun_count + 1, deadline_ns = skein_deadline_in(ROUND_NS);
    if (leads_all(face))
        return;
    tracking->wanted_count = round;
    skein_wake_one(&tracking->wanted);
    while (tracking->ended_count < round && tracking->is_following &&
           skein_wait(&tracking->ended, deadline_ns) == 0)
        continue;
}
