/* SPDX-License-Identifier: Apache-2.0 */
/* A client that wants to add data first makes room for it, if the policy allows eviction
 * (kv/machine/evict.h). It begins below the limit, so that no node has to refuse a write. */
#include "kv/edition.h"
#include "kv/machine/evict.h"
#include "kv/machine/exec.h"
#include "kv/server/conn.h"
#include "kv/shortage.h"
#include "skein/timer.h"

/* While the limit itself is not reached, a client does this much and leaves the rest to the next.
 */
#define ROUNDS_MAX 4
#define NEXT_AFTER_BYTES (UINT64_C(32) << 10)

/* Without @argv the batch is empty. Read on this node, it waits until the node has caught up. */
static int
call(struct kv_face *face, uint32_t group, enum kv_command_kind kind, uint8_t db,
     const struct kv_arg *argv, uint32_t argc, struct bytes *out_reply)
{
    struct replica *replica = kv_face_group(face, group);
    uint64_t deadline_ns = skein_deadline_in(face->options.command_timeout_ns);
    struct wire_writer out = {0};
    kv_batch_begin(&out, &face->options.limits);
    if (argv)
        kv_batch_add_in(&out, (struct kv_context){.db = db}, argv, argc);
    struct bytes batch = bytes_copy(out.data, out.count);
    wire_writer_deinit(&out);
    bytes_unref(out_reply);
    int rc = kind == KV_WRITE
                 ? replica_submit(replica, REPLICA_WRITE, batch, deadline_ns, out_reply)
                 : replica_read(replica, argv ? REPLICA_LINEARIZABLE : REPLICA_FOLLOWER, 0, batch,
                                deadline_ns, out_reply);
    bytes_unref(&batch);
    return rc;
}

/* Returns whether it freed anything. */
static bool
evict_in(struct kv_face *face, uint32_t group, uint64_t wanted_bytes)
{
    static const uint8_t names[] = {KV_INTERNAL_VICTIMS, KV_INTERNAL_EVICT};
    const uint8_t policy = (uint8_t)face->options.shortage->policy;
    struct kv_arg argv[2 + KV_VICTIMS_MAX] = {
        {&names[0], 1}, {&policy, 1}, {(const uint8_t *)&wanted_bytes, 8}};
    struct bytes victims = {0}, reply = {0};
    uint32_t argc = 2;
    if (call(face, group, KV_READ, 0, argv, 3, &victims) < 0)
        return false;
    struct wire_reader in = wire_reader_of(victims.data, victims.count);
    bool has_garbage = wire_get_u8(&in) == 1;
    uint8_t db = wire_get_u8(&in);
    for (; wire_left(&in) && !in.failed && argc < BASE_COUNT_OF(argv); argc++) {
        argv[argc].count = wire_get_u32(&in);
        argv[argc].data = wire_get_raw(&in, argv[argc].count);
    }
    argv[0].data = &names[1];
    bool freed = wire_done(&in) && db < KV_DB_COUNT && (has_garbage || argc > 2) &&
                 call(face, group, KV_WRITE, db, argv, argc, &reply) == 0 &&
                 call(face, group, KV_READ, 0, NULL, 0, &reply) == 0;
    bytes_unref(&victims);
    bytes_unref(&reply);
    return freed;
}

/* By how much the data is above the level at which eviction begins. */
static uint64_t
excess_bytes(const struct kv_shortage *shortage)
{
    uint64_t level = shortage->maxmemory_bytes - shortage->maxmemory_bytes / 16;
    return shortage->evicts && shortage->memory_bytes > level ? shortage->memory_bytes - level : 0;
}

void
kv_conn_evict(struct kv_conn *conn)
{
    struct kv_face *face = conn->face;
    struct kv_shortage *shortage = face->options.shortage;
    uint64_t deadline_ns = skein_deadline_in(face->options.command_timeout_ns);
    bool freed = kv_face_edition(face) >= KV_EDITION_TYPES;
    for (int round = 0; freed && excess_bytes(shortage) && skein_now_ns() < deadline_ns; round++) {
        if (round >= ROUNDS_MAX && !(shortage->own & KV_SHORT_OF_MEMORY))
            break;
        if (face->evicting) {
            freed = skein_wait(&face->evicted_q, deadline_ns) == 0 && face->eviction_freed;
            continue;
        }
        face->evicting = true;
        freed = false;
        for (uint32_t group = 0; group < face->group_count; group++)
            freed |= evict_in(face, group, excess_bytes(shortage) / face->group_count + 1);
        shortage->measure(shortage);
        face->evicting = false;
        face->eviction_freed = freed;
        skein_wake_all(&face->evicted_q);
    }
    if (freed && excess_bytes(shortage) && shortage->allowance_bytes > NEXT_AFTER_BYTES)
        shortage->allowance_bytes = NEXT_AFTER_BYTES;
}
