/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/session/outbox_records.h"

#include <string.h>

#define COPY_RECORD "outbox/copy"
#define DOUBT_RECORD "outbox/doubt"
#define DOUBT_BYTES 9u

bool
outbox_holds_handlers(struct table *registry, const uint8_t cluster[CLUSTER_ID_BYTES])
{
    bool holds = cluster_id_origin(cluster) == CLUSTER_COPIED;
    struct bytes value;
    if (!registry_get(registry, COPY_RECORD, &value))
        return holds;
    /* A record of another line has come with a backup. */
    if (value.count > CLUSTER_ID_BYTES && cluster_id_shares_line(value.data, cluster))
        holds = value.data[CLUSTER_ID_BYTES] == 0;
    bytes_unref(&value);
    return holds;
}

struct outbox_doubt
outbox_get_doubt(struct table *registry)
{
    struct outbox_doubt doubt = {OUTBOX_DOUBT_NONE};
    struct bytes value = {0};
    if (registry_get(registry, DOUBT_RECORD, &value) && value.count >= DOUBT_BYTES)
        doubt = (struct outbox_doubt){value.data[0], wire_load(value.data + 1, 8)};
    bytes_unref(&value);
    return doubt;
}

static struct registry_update *
fill(struct outbox_update *out, const char *name, size_t value_bytes)
{
    out->update = (struct registry_update){REGISTRY_PUT, bytes_borrow(name, strlen(name)),
                                           bytes_borrow(out->value, value_bytes)};
    return &out->update;
}

struct registry_update *
outbox_update_copy(struct outbox_update *out, const uint8_t cluster[CLUSTER_ID_BYTES], bool may_run)
{
    memcpy(out->value, cluster, CLUSTER_ID_BYTES);
    out->value[CLUSTER_ID_BYTES] = may_run;
    return fill(out, COPY_RECORD, CLUSTER_ID_BYTES + 1);
}

struct registry_update *
outbox_update_doubt(struct outbox_update *out, struct outbox_doubt doubt)
{
    out->value[0] = (uint8_t)doubt.cause;
    wire_store(out->value + 1, doubt.since_ms, 8);
    return fill(out, DOUBT_RECORD, DOUBT_BYTES);
}

/* Writes the format of registry_export_change. Unlike an update, an amendment passes the limit on
 * records, which must not prevent a recovery. */
static void
amend(struct wire_writer *out, const struct registry_update *update)
{
    wire_put_u16(out, (uint16_t)(1 + update->name.count));
    wire_put_u8(out, 'a');
    wire_put_raw(out, update->name.data, update->name.count);
    wire_put_u16(out, (uint16_t)(8 + update->value.count));
    wire_put_u64(out, 0);
    wire_put_raw(out, update->value.data, update->value.count);
}

void
outbox_amend_doubt(struct wire_writer *out, struct outbox_doubt doubt)
{
    amend(out, outbox_update_doubt(&(struct outbox_update){0}, doubt));
}

bool
outbox_amend_copy(struct wire_writer *out, struct table *registry,
                  const uint8_t original[CLUSTER_ID_BYTES],
                  const uint8_t replaced[CLUSTER_ID_BYTES])
{
    if (cluster_id_shares_line(original, replaced) && !outbox_holds_handlers(registry, original))
        return false;
    amend(out, outbox_update_copy(&(struct outbox_update){0}, replaced, false));
    return true;
}
