/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CONN_OUTGOING_H
#define KV_CONN_OUTGOING_H

#include "base/bytes.h"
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

/* A kv_outgoing on its way to another shard, whose references must be counted at home. */
struct kv_outgoing_parcels {
    struct skein_parcel **parcels;
    size_t count;
    struct kv_outgoing rest;
};

/* kv_outgoing_pack - empty @out into parcels. kv_outgoing_unpack - on the other shard, append them
 * to @out. The views that this makes may be released on any shard. */
struct kv_outgoing_parcels kv_outgoing_pack(struct kv_outgoing *out);
void kv_outgoing_unpack(struct kv_outgoing *out, struct kv_outgoing_parcels *packed);

#endif
