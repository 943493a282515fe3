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

struct kv_outgoing_parcels
kv_outgoing_pack(struct kv_outgoing *out)
{
    size_t count = out->views.view_count;
    struct kv_outgoing_parcels packed = {.rest = {.tail = out->tail, .has_gap = out->has_gap}};
    if (count > 0)
        packed.parcels = mem_try_alloc(count * sizeof(struct skein_parcel *));
    while (packed.parcels && packed.count < count &&
           (packed.parcels[packed.count] = skein_bytes_pack(view_at(out, packed.count))))
        packed.count++;
    packed.rest.has_gap |= packed.count < count;
    out->tail = (struct wire_writer){0};
    kv_outgoing_deinit(out);
    return packed;
}

void
kv_outgoing_unpack(struct kv_outgoing *out, struct kv_outgoing_parcels *packed)
{
    for (size_t i = 0; i < packed->count; i++) {
        struct skein_bytes view;
        if (skein_bytes_unpack(packed->parcels[i], &view) == 0) {
            kv_outgoing_add(out, bytes_of_public(view));
        } else {
            skein_parcel_drop(packed->parcels[i]);
            out->has_gap = true;
        }
    }
    kv_outgoing_join(out, &packed->rest);
    mem_free(packed->parcels);
    *packed = (struct kv_outgoing_parcels){0};
}
