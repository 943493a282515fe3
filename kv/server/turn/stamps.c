/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/turn/stamps.h"

#include "base/mem.h"
#include "base/units.h"
#include "kv/command/reply.h"
#include "kv/machine/since.h"
#include "kv/server/server.h"
#include "skein/shard.h"

#define UNVERSIONED_PAUSE_NS SECOND_NS

struct kv_stamp {
    bool is_known;
    uint8_t data[KV_STAMP_BYTES];
};

void
kv_stamps_deinit(struct kv_stamps *stamps)
{
    mem_free(stamps->of_part);
    *stamps = (struct kv_stamps){0};
}

static struct kv_stamp *
stamp_of(struct kv_server *server, struct kv_slots slots)
{
    const struct kv_layout *layout = server->layout;
    struct kv_stamps *stamps = &server->stamps;
    if (stamps->epoch != layout->epoch || stamps->count != layout->count) {
        kv_stamps_deinit(stamps);
        *stamps = (struct kv_stamps){mem_zalloc(layout->count * sizeof(struct kv_stamp)),
                                     layout->epoch, layout->count};
    }
    return &stamps->of_part[kv_layout_owner(layout, slots.first) - layout->parts];
}

uint32_t
kv_stamps_put(struct kv_server *server, struct kv_slots slots, struct wire_writer *batch)
{
    static const uint8_t name = KV_INTERNAL_SINCE;
    const struct kv_stamp *stamp = stamp_of(server, slots);
    skein_assert(kv_batch_count(batch) == 0);
    kv_batch_add(batch, (const struct kv_arg[]){{&name, 1}, {stamp->data, KV_STAMP_BYTES}},
                 stamp->is_known ? 2 : 1);
    return server->layout->epoch;
}

static int
refuse(struct replica_call *call, int status)
{
    bytes_unref(&call->reply);
    return call->status = status;
}

int
kv_stamps_take(struct kv_server *server, struct kv_slots slots, uint32_t epoch,
               struct replica_call *call)
{
    const size_t head_bytes = sizeof(KV_STAMP_REPLY_HEAD) - 1;
    struct bytes *reply = &call->reply;
    if (call->status < 0 || (reply->count > 0 && reply->data[0] == KV_DISCARDED))
        return call->status;
    if (epoch != server->layout->epoch)
        return refuse(call, -SKEIN_EMOVED);
    if (reply->count < KV_STAMP_REPLY_BYTES ||
        memcmp(reply->data, KV_STAMP_REPLY_HEAD, head_bytes) != 0)
        return refuse(call, -SKEIN_EFORMAT);
    struct kv_stamp *stamp = stamp_of(server, slots);
    const uint8_t *data = reply->data + head_bytes;
    /* Without versions, any write to the partition marks every reply. */
    if (!data[0] && stamp->is_known && memcmp(stamp->data + 1, data + 1, 8) != 0)
        server->stamps.paused_until_ns = skein_coarse_now_ns() + UNVERSIONED_PAUSE_NS;
    stamp->is_known = true;
    memcpy(stamp->data, data, KV_STAMP_BYTES);
    reply->data += KV_STAMP_REPLY_BYTES;
    reply->count -= KV_STAMP_REPLY_BYTES;
    return 0;
}
