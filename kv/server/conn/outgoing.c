/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/conn/outgoing.h"

#include "base/spare.h"

static void
push_view(struct kv_outgoing *out, struct bytes view)
{
    out->views.view_count_max = SIZE_MAX; /* the budgets of bytes bound the count */
    if (skein_chain_push(&out->views, bytes_to_public(view)) == 0)
        return;
    bytes_unref(&view);
    out->has_gap = true;
}

void
kv_outgoing_add(struct kv_outgoing *out, struct bytes view)
{
    skein_assert(view.buf || view.count == 0);
    if (out->tail.count > 0)
        push_view(out, spare_take(&out->tail));
    push_view(out, view);
}

static struct skein_bytes *
view_at(struct kv_outgoing *out, size_t index)
{
    return &out->views.views[out->views.first + index];
}

void
kv_outgoing_join(struct kv_outgoing *out, struct kv_outgoing *next)
{
    out->has_gap |= next->has_gap;
    for (size_t i = 0; i < next->views.view_count; i++)
        kv_outgoing_add(out, bytes_ref(bytes_of_public(*view_at(next, i))));
    if (out->tail.count == 0) {
        wire_writer_deinit(&out->tail);
        out->tail = next->tail;
        next->tail = (struct wire_writer){0};
    }
    wire_put_raw(&out->tail, next->tail.data, next->tail.count);
    kv_outgoing_deinit(next);
}

void
kv_outgoing_deinit(struct kv_outgoing *out)
{
    if (out->views.views)
        skein_chain_deinit(&out->views);
    wire_writer_deinit(&out->tail);
    out->has_gap = false;
}

/* ---- to another shard ---- */

/* A buffer with several references. Any other simply moves, with its only reference. */
struct shared_buffer {
    struct skein_list link;
    uint64_t address;            /* on the shard that it leaves, by which packed views name it */
    struct skein_parcel *parcel; /* NULL once it is unpacked */
    struct skein_bytes unpacked;
};

static struct shared_buffer *
find_shared(const struct kv_crossing *crossing, const struct skein_bytes *view)
{
    return hash_table_find(&crossing->buffers, (uintptr_t)view->buf, NULL);
}

static bool
add_shared(struct kv_crossing *crossing, const struct skein_bytes *view)
{
    struct skein_bytes own = skein_bytes_ref(*view);
    struct skein_parcel *parcel = skein_bytes_pack(&own);
    if (!parcel) {
        skein_bytes_unref(&own);
        return false;
    }
    struct shared_buffer *shared = mem_alloc(sizeof(*shared));
    *shared = (struct shared_buffer){.address = (uintptr_t)view->buf, .parcel = parcel};
    if (crossing->buffers.count == 0)
        crossing->buffers = HASH_TABLE_OF(struct shared_buffer, link, address, 0);
    hash_table_add(&crossing->buffers, shared);
    return true;
}

static void
leave_gap(struct kv_outgoing *out)
{
    kv_outgoing_deinit(out);
    out->has_gap = true;
}

void
kv_crossing_pack(struct kv_crossing *crossing, struct kv_outgoing *out)
{
    for (size_t i = 0; i < out->views.view_count; i++) {
        const struct skein_bytes *view = view_at(out, i);
        if (view->buf->refs > 1 && !find_shared(crossing, view) && !add_shared(crossing, view)) {
            leave_gap(out);
            return;
        }
    }
    /* The parcels keep those buffers alive from here on. */
    for (size_t i = 0; i < out->views.view_count; i++) {
        struct skein_bytes view = *view_at(out, i);
        if (view.buf->refs > 1)
            skein_bytes_unref(&view);
    }
}

void
kv_crossing_unpack(struct kv_crossing *crossing, struct kv_outgoing *out)
{
    bool is_whole = true;
    for (size_t i = 0; i < out->views.view_count; i++) {
        struct shared_buffer *shared = find_shared(crossing, view_at(out, i));
        if (!shared)
            continue;
        if (shared->parcel && skein_bytes_unpack(shared->parcel, &shared->unpacked) == 0)
            shared->parcel = NULL;
        is_whole &= !shared->parcel;
        view_at(out, i)->buf = skein_bytes_ref(shared->unpacked).buf;
    }
    if (!is_whole)
        leave_gap(out);
}

void
kv_crossing_deinit(struct kv_crossing *crossing)
{
    hash_table_for_each (struct shared_buffer, shared, &crossing->buffers) {
        hash_table_remove(&crossing->buffers, shared);
        skein_parcel_drop(shared->parcel);
        skein_bytes_unref(&shared->unpacked);
        mem_free(shared);
    }
    hash_table_deinit(&crossing->buffers);
}
