/* SPDX-License-Identifier: Apache-2.0 */
#include "etcd/state/lease.h"

#include "etcd/proto/lease.pb-c.h"
#include "etcd/state/commands.h"
#include "etcd/state/history.h"

static struct etcd_row
deadline_row(int64_t id, int64_t deadline_ms)
{
    struct etcd_row row = etcd_row_numbered(ETCD_ROW_DEADLINE, deadline_ms);
    etcd_row_add(&row, id, 8);
    return row;
}

bool
etcd_lease_get(struct etcd_store *store, int64_t id, struct etcd_lease *out_lease)
{
    struct skein_bytes row;
    if (!etcd_row_get(store, etcd_row_numbered(ETCD_ROW_LEASE, id), &row))
        return false;
    struct etcd_span in = etcd_span_of_bytes(row);
    bool is_intact = etcd_take_numbers(store, &in, &out_lease->ttl_s, 1) &&
                     etcd_take_numbers(store, &in, &out_lease->deadline_ms, 1);
    skein_bytes_unref(&row);
    return is_intact;
}

int64_t
etcd_lease_remaining_s(const struct etcd_store *store, const struct etcd_lease *lease)
{
    /* Subtract the margin that write_lease added, and one more millisecond, because some time has
     * always passed since the renewal even if the lease clock has not moved. */
    int64_t remaining_ms = lease->deadline_ms - ETCD_CLOCK_STEP_MS_MAX - store->meta.clock_ms - 1;
    return remaining_ms > 0 ? remaining_ms / 1000 : 0;
}

static void
write_lease(struct etcd_store *store, int64_t id, int64_t ttl_s, int64_t remaining_s)
{
    /* Add one clock step as a margin. The next tick advances the lease clock partly by time that
     * passed before this command, and that must not shorten the lease. */
    int64_t deadline_ms = store->meta.clock_ms + ETCD_CLOCK_STEP_MS_MAX + remaining_s * 1000;
    etcd_put_numbers(&store->value, (int64_t[]){ttl_s, deadline_ms}, 2);
    etcd_row_put_value(store, etcd_row_numbered(ETCD_ROW_LEASE, id));
    etcd_row_put(store, deadline_row(id, deadline_ms), etcd_text(""));
}

void
etcd_lease_add(struct etcd_store *store, int64_t id, int64_t ttl_s, int64_t remaining_s)
{
    write_lease(store, id, ttl_s, remaining_s);
    store->meta.lease_count++;
    store->meta.live_bytes += ETCD_LEASE_COST_BYTES;
}

int64_t
etcd_lease_first_due(struct etcd_store *store)
{
    struct etcd_rows rows;
    int64_t id = 0;
    etcd_rows_open(&rows, store, etcd_row(ETCD_ROW_DEADLINE));
    if (etcd_rows_next(&rows) && etcd_row_take_number(store, &rows.key) <= store->meta.clock_ms)
        id = etcd_row_take_number(store, &rows.key);
    etcd_rows_close(&rows);
    return id;
}

/* In a dry run, requests all rows that revoking the lease @id will read, so that they are fetched
 * from disk together. The revocation itself would stop at the first row that is not in memory. */
static void
read_rows_of(struct etcd_store *store, int64_t id)
{
    struct etcd_rows rows;
    (void)etcd_lease_get(store, id, &(struct etcd_lease){0});
    etcd_store_skip_miss(store);
    etcd_rows_open(&rows, store, etcd_row_numbered(ETCD_ROW_LEASED_KEY, id));
    while (etcd_rows_next(&rows)) {
        (void)etcd_key_get(store, rows.key, &(struct etcd_change){0});
        etcd_store_skip_miss(store);
    }
    etcd_rows_close(&rows);
    etcd_store_skip_miss(store);
}

void
etcd_lease_read_due(struct etcd_store *store, size_t count_max)
{
    struct etcd_rows rows;
    etcd_rows_open(&rows, store, etcd_row(ETCD_ROW_DEADLINE));
    while (count_max-- > 0 && etcd_rows_next(&rows) &&
           etcd_row_take_number(store, &rows.key) <= store->meta.clock_ms)
        read_rows_of(store, etcd_row_take_number(store, &rows.key));
    etcd_rows_close(&rows);
}

bool
etcd_lease_revoke(struct etcd_store *store, int64_t id)
{
    struct etcd_lease lease;
    if (!etcd_lease_get(store, id, &lease))
        return false;
    struct etcd_row row = etcd_row_numbered(ETCD_ROW_LEASED_KEY, id);
    struct etcd_buffer copy = {0};
    struct etcd_rows rows;
    etcd_rows_open(&rows, store, row);
    while (etcd_rows_next(&rows)) {
        struct etcd_change old;
        row.name = etcd_store_copy(store, &copy, rows.key);
        if (etcd_key_get(store, row.name, &old) && old.lease == id)
            etcd_key_delete(store, row.name, &old);
        else
            etcd_store_fail(store, -SKEIN_ECORRUPT);
        etcd_rows_seek(&rows, row);
    }
    etcd_rows_close(&rows);
    etcd_buffer_deinit(&copy);
    etcd_revision_end(store);
    etcd_row_remove(store, etcd_row_numbered(ETCD_ROW_LEASE, id));
    etcd_row_remove(store, deadline_row(id, lease.deadline_ms));
    store->meta.lease_count--;
    store->meta.live_bytes -= ETCD_LEASE_COST_BYTES;
    return true;
}

enum etcd_error
etcd_apply_grant(struct etcd_context *context, const void *message)
{
    const Etcdserverpb__LeaseGrantRequest *request = message;
    struct etcd_lease lease;
    if (request->id == 0)
        return ETCD_MALFORMED; /* the proposing node must have chosen an id */
    if (request->ttl > ETCD_TTL_S_MAX)
        return ETCD_TTL_TOO_LARGE;
    if (etcd_lease_get(context->store, request->id, &lease))
        return ETCD_LEASE_EXISTS;
    enum etcd_error error = etcd_store_admit(context->store, ETCD_LEASE_COST_BYTES);
    if (error)
        return error;
    Etcdserverpb__LeaseGrantResponse response = ETCDSERVERPB__LEASE_GRANT_RESPONSE__INIT;
    response.id = request->id;
    response.ttl = request->ttl < ETCD_TTL_S_MIN ? ETCD_TTL_S_MIN : request->ttl;
    etcd_lease_add(context->store, response.id, response.ttl, response.ttl);
    if (context->out)
        etcd_encode(context->out, &response.base);
    return ETCD_OK;
}

enum etcd_error
etcd_apply_revoke(struct etcd_context *context, const void *message)
{
    const Etcdserverpb__LeaseRevokeRequest *request = message;
    if (!etcd_may_use_lease(context, ETCD_WRITE, request->id))
        return ETCD_PERMISSION_DENIED;
    if (context->store->is_dry_run && !context->store->failure)
        read_rows_of(context->store, request->id);
    return etcd_lease_revoke(context->store, request->id) ? ETCD_OK : ETCD_LEASE_NOT_FOUND;
}

enum etcd_error
etcd_apply_renew(struct etcd_context *context, const void *message)
{
    const Skeinetcd__Renew *request = message;
    for (size_t i = 0; i < request->n_ids; i++)
        if (!etcd_may_use_lease(context, ETCD_WRITE, request->ids[i]))
            return ETCD_PERMISSION_DENIED;
    for (size_t i = 0; i < request->n_ids; i++) {
        struct etcd_lease lease = {0};
        if (etcd_lease_get(context->store, request->ids[i], &lease)) {
            etcd_row_remove(context->store, deadline_row(request->ids[i], lease.deadline_ms));
            write_lease(context->store, request->ids[i], lease.ttl_s, lease.ttl_s);
        }
        if (context->out)
            etcd_put_varint(context->out, (uint64_t)lease.ttl_s);
    }
    return ETCD_OK;
}
