/* SPDX-License-Identifier: Apache-2.0 */
/* The commands that concern the whole state: adoption, ticks, compaction, alarms and import. */
#include "etcd/proto/import.pb-c.h"
#include "etcd/proto/kv.pb-c.h"
#include "etcd/proto/maintenance.pb-c.h"
#include "etcd/state/commands.h"
#include "etcd/state/history.h"
#include "etcd/state/lease.h"

#define RESTORE_REVISIONS INT64_C(1000000000)
#define RESTORE_REVISIONS_PER_MS 1000
#define EXPIRY_COUNT_MAX 1000
/* The highest revision or version that may be imported. Later increments then cannot overflow. */
#define IMPORTED_NUMBER_MAX (INT64_MAX / 2)

enum etcd_error
etcd_apply_adopt(struct etcd_context *context, const void *message)
{
    const Skeinetcd__Adopt *request = message;
    struct etcd_meta *meta = &context->store->meta;
    if (meta->cluster_id == (int64_t)request->cluster_id)
        return ETCD_OK;
    if (meta->cluster_id != 0 && !meta->is_importing) {
        int64_t age_ms = context->time_ms > meta->time_ms ? context->time_ms - meta->time_ms : 0;
        etcd_store_raise(context->store,
                         meta->revision + RESTORE_REVISIONS + age_ms * RESTORE_REVISIONS_PER_MS);
    }
    meta->cluster_id = (int64_t)request->cluster_id;
    meta->quota_bytes = request->quota_bytes;
    return ETCD_OK;
}

enum etcd_error
etcd_apply_tick(struct etcd_context *context, const void *message)
{
    const Skeinetcd__Tick *tick = message;
    struct etcd_store *store = context->store;
    struct etcd_meta *meta = &store->meta;
    meta->quota_bytes = tick->quota_bytes;
    if (meta->is_importing)
        return ETCD_OK;
    if (tick->clock_ms == meta->clock_ms && tick->elapsed_ms <= ETCD_CLOCK_STEP_MS_MAX)
        meta->clock_ms += tick->elapsed_ms;
    if (store->is_dry_run)
        etcd_lease_read_due(store, EXPIRY_COUNT_MAX);
    for (size_t i = 0; i < EXPIRY_COUNT_MAX; i++)
        if (!etcd_lease_revoke(store, etcd_lease_first_due(store)))
            break;
    if (tick->floor > 0)
        etcd_history_raise_floor(store, tick->floor);
    etcd_history_sweep(store, tick->sweep_count);
    return ETCD_OK;
}

enum etcd_error
etcd_apply_compact(struct etcd_context *context, const void *message)
{
    const Etcdserverpb__CompactionRequest *request = message;
    struct etcd_meta *meta = &context->store->meta;
    if (request->revision <= meta->compacted)
        return ETCD_COMPACTED;
    if (request->revision > meta->revision)
        return ETCD_FUTURE_REVISION;
    meta->compacted = request->revision;
    return ETCD_OK;
}

/* ---- alarms ---- */

void
etcd_put_alarm(struct etcd_buffer *out, int64_t member, int64_t type)
{
    enum { ALARMS = 2, ALARM_MEMBER = 1, ALARM_TYPE = 2 };
    if (!out)
        return;
    size_t begin = etcd_nest_begin(out, ALARMS);
    etcd_put_number(out, ALARM_MEMBER, member);
    etcd_put_number(out, ALARM_TYPE, type);
    etcd_nest_end(out, begin);
}

enum etcd_error
etcd_apply_alarm(struct etcd_context *context, const void *message)
{
    const Etcdserverpb__AlarmRequest *request = message;
    struct etcd_store *store = context->store;
    bool is_space = request->alarm == ETCDSERVERPB__ALARM_TYPE__NOSPACE, has_effect = true;
    if (!is_space && request->alarm != ETCDSERVERPB__ALARM_TYPE__CORRUPT)
        return ETCD_OK;
    struct etcd_row of_type = etcd_row_numbered(ETCD_ROW_ALARM, request->alarm), row = of_type;
    etcd_row_add(&row, (int64_t)request->memberid, 8);
    if (request->action == ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE) {
        etcd_row_put(store, row, etcd_text(""));
    } else {
        has_effect = etcd_row_remove(store, row) || (is_space && store->meta.wanted_bytes > 0);
        if (is_space)
            store->meta.wanted_bytes = 0;
    }
    struct etcd_rows rows;
    etcd_rows_open(&rows, store, of_type);
    if (etcd_rows_next(&rows))
        store->meta.alarms |= 1 << request->alarm;
    else
        store->meta.alarms &= ~(1 << request->alarm);
    etcd_rows_close(&rows);
    if (has_effect)
        etcd_put_alarm(context->out, (int64_t)request->memberid, request->alarm);
    return ETCD_OK;
}

/* ---- import ---- */

static bool
is_within(int64_t value, int64_t max)
{
    return value >= 1 && value <= max;
}

static bool
knows_lease(struct etcd_store *store, const Skeinetcd__LoadRequest *request, int64_t id)
{
    struct etcd_lease lease;
    for (size_t i = 0; i < request->n_leases; i++)
        if (request->leases[i]->id == id)
            return true;
    return etcd_lease_get(store, id, &lease);
}

static enum etcd_error
check_import(struct etcd_store *store, const Skeinetcd__LoadRequest *request)
{
    int64_t bytes = (int64_t)request->n_leases * ETCD_LEASE_COST_BYTES;
    if (!is_within(request->revision, IMPORTED_NUMBER_MAX))
        return ETCD_IMPORT_INVALID;
    for (size_t i = 0; i < request->n_leases; i++) {
        const Skeinetcd__ImportedLease *lease = request->leases[i];
        if (lease->id == 0 || !is_within(lease->granted_s, ETCD_TTL_S_MAX) ||
            lease->remaining_s < 0 || lease->remaining_s > ETCD_TTL_S_MAX)
            return ETCD_IMPORT_INVALID;
    }
    for (size_t i = 0; i < request->n_kvs; i++) {
        const Mvccpb__KeyValue *pair = request->kvs[i];
        struct etcd_change old;
        if (pair->key.len == 0)
            return ETCD_EMPTY_KEY;
        if (pair->key.len > ETCD_KEY_BYTES_MAX)
            return ETCD_TOO_LARGE;
        if (!is_within(pair->mod_revision, request->revision) ||
            !is_within(pair->create_revision, pair->mod_revision) ||
            !is_within(pair->version, IMPORTED_NUMBER_MAX))
            return ETCD_IMPORT_INVALID;
        if (pair->lease != 0 && !knows_lease(store, request, pair->lease))
            return ETCD_LEASE_NOT_FOUND;
        if (!etcd_key_get(store, etcd_span_of(pair->key), &old))
            bytes += etcd_pair_cost(pair->key.len, (int64_t)(pair->key.len + pair->value.len));
    }
    return etcd_store_admit(store, bytes);
}

enum etcd_error
etcd_apply_import(struct etcd_context *context, const void *message)
{
    const Skeinetcd__LoadRequest *request = message;
    struct etcd_store *store = context->store;
    struct etcd_meta *meta = &store->meta;
    if (meta->is_importing && request->revision != meta->origin)
        return ETCD_IMPORT_OTHER;
    if (!meta->is_importing && meta->revision > 1) {
        bool is_repeated = request->last && meta->origin > 0 && request->revision == meta->origin;
        return is_repeated ? ETCD_OK : ETCD_IMPORT_NOT_EMPTY;
    }
    enum etcd_error error = check_import(store, request);
    if (error)
        return error;
    if (!meta->is_importing)
        etcd_store_raise(store, request->revision);
    meta->is_importing = !request->last;
    for (size_t i = 0; i < request->n_leases; i++) {
        const Skeinetcd__ImportedLease *lease = request->leases[i];
        struct etcd_lease known;
        if (!etcd_lease_get(store, lease->id, &known))
            etcd_lease_add(store, lease->id, lease->granted_s, lease->remaining_s);
    }
    for (size_t i = 0; i < request->n_kvs; i++) {
        const Mvccpb__KeyValue *pair = request->kvs[i];
        /* A change's position is a revision and a step. Several imported keys may share a revision,
         * so the running change_count serves as a unique step. */
        struct etcd_change change = {.at = {pair->mod_revision, meta->change_count},
                                     .create_revision = pair->create_revision,
                                     .version = pair->version,
                                     .lease = pair->lease};
        struct etcd_change known;
        if (!etcd_key_get(store, etcd_span_of(pair->key), &known))
            etcd_key_import(store, etcd_span_of(pair->key), etcd_span_of(pair->value), change);
    }
    return ETCD_OK;
}
