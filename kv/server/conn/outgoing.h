/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CONN_OUTGOING_H
#define KV_CONN_OUTGOING_H

#include "base/bytes.h"
#include "base/hash/table.h"
#include "base/wire.h"

/*
 * Bytes on their way to a client. Short ones are copied to the tail, and long ones are referenced
 * where they lie. Zeroed memory is empty.
 *
 * A reference counts with its whole length, even if other clients share it. So sharing saves work
 * and memory, but lets no client fall further behind.
 */
struct kv_outgoing {
    struct skein_chain views;
    struct wire_writer tail; /* follows the views */
    bool has_gap;            /* something was lost for lack of memory, so nothing may be sent */
};

static inline size_t
kv_outgoing_bytes(const struct kv_outgoing *out)
{
    return out->views.bytes + out->tail.count;
}

/* kv_outgoing_add - append @view without copying it. **Ownership**: takes the reference. */
void kv_outgoing_add(struct kv_outgoing *out, struct bytes view);
/* kv_outgoing_join - append @next, which is empty afterwards. Its tail is copied only if it
 * directly follows a tail of @out. */
void kv_outgoing_join(struct kv_outgoing *out, struct kv_outgoing *next);
void kv_outgoing_deinit(struct kv_outgoing *out);

/*
 * Takes outgoing bytes to another shard. Counts of references are not atomic, so a shared buffer
 * travels as a parcel (skein/bytes.h). A parcel wakes its home shard when it returns, so all the
 * clients of one crossing share a single parcel for each buffer. Zeroed memory is an empty one.
 */
struct kv_crossing {
    struct hash_table buffers;
};

/* kv_crossing_pack - prepare @out on the shard that it leaves. Nothing may use it until
 * kv_crossing_unpack on the other shard. Either leaves only a gap in @out if memory is short. */
void kv_crossing_pack(struct kv_crossing *crossing, struct kv_outgoing *out);
void kv_crossing_unpack(struct kv_crossing *crossing, struct kv_outgoing *out);
/* kv_crossing_deinit - on the other shard, once everything is unpacked. */
void kv_crossing_deinit(struct kv_crossing *crossing);

#endif
