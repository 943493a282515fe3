/* SPDX-License-Identifier: Apache-2.0 */
/* The service KV. */
#include "etcd/api/handlers.h"
#include "etcd/api/validate.h"
#include "etcd/state/commands.h"
#include "etcd/state/range.h"

/* With the pair that exceeds it, a piece usually stays within 64 KiB. */
#define PIECE_BYTES ((size_t)56 << 10)
/* For running watches to pass a compaction that is to be freed at once. */
#define WATCH_GRACE_NS (200 * MS_NS)
#define SWEEP_CHECK_NS (20 * MS_NS)

/* A piece of the one response of Range. */
static enum etcd_error
send_piece(struct etcd_call *call, struct etcd_range *range)
{
    if (range->written_count == 0)
        etcd_call_put_header(call, range->store->meta.revision);
    etcd_range_write(range, &call->out, PIECE_BYTES);
    enum etcd_error error = etcd_store_error(range->store, ETCD_OK);
    return error ? error : etcd_call_send(call, range->remaining_bytes);
}

/* One of the responses of RangeStream. */
static enum etcd_error
send_part(struct etcd_call *call, struct etcd_range *range)
{
    enum { RANGE_RESPONSE = 1 };
    size_t begin = etcd_nest_begin(&call->out, RANGE_RESPONSE);
    etcd_range_write(range, &call->out, PIECE_BYTES);
    if (range->remaining_bytes == 0)
        etcd_call_put_header(call, range->store->meta.revision);
    etcd_nest_end(&call->out, begin);
    enum etcd_error error = etcd_store_error(range->store, ETCD_OK);
    return error ? error : etcd_call_send(call, 0);
}

static enum etcd_error
send_range(struct etcd_call *call, struct etcd_store *store,
           const Etcdserverpb__RangeRequest *request)
{
    struct etcd_pages *pages = &call->server->pages;
    struct etcd_keys keys = ETCD_KEYS_OF(request);
    int64_t revision = request->revision > 0 ? request->revision : store->meta.revision;
    bool is_page = etcd_range_is_page(request);
    struct etcd_range range;
    enum etcd_error error;
    etcd_range_open(&range, store, call->out.pool, request,
                    is_page ? etcd_pages_find(pages, revision, keys) : ETCD_COUNT_UNKNOWN);
    do {
        error = call->method->server_streams ? send_part(call, &range) : send_piece(call, &range);
    } while (!error && range.remaining_bytes > 0);
    if (!error && is_page && range.more)
        etcd_pages_note(pages, revision, (struct etcd_keys){range.scan.key, keys.end},
                        range.count - request->limit);
    etcd_range_close(&range);
    return error;
}

enum etcd_error
etcd_handle_range(struct etcd_call *call, void *message)
{
    const Etcdserverpb__RangeRequest *request = message;
    struct etcd_store *store, snapshot;
    enum etcd_error error = etcd_validate_range(request);
    if (error)
        return error;
    error = etcd_call_as_reader(call, request->serializable ? ETCD_OWN_WRITES : ETCD_LINEARIZABLE,
                                ETCD_KEYS_OF(request), &store);
    if (error || (error = etcd_check_revision(store, request->revision)))
        return error;
    /* One key is one piece, which is complete before the fiber suspends. Only a snapshot can wait
     * for the disk. */
    if (etcd_keys_is_single(ETCD_KEYS_OF(request)) && !store->is_on_disk)
        return send_range(call, store, request);
    etcd_store_snapshot(store, &snapshot);
    call->holdings.snapshot = &snapshot;
    error = send_range(call, &snapshot, request);
    call->holdings.snapshot = NULL;
    etcd_store_close(&snapshot);
    return error;
}

enum etcd_error
etcd_handle_put(struct etcd_call *call, void *message)
{
    enum etcd_error error = etcd_validate_put(message);
    return error ? error : etcd_call_write_and_respond(call, NULL);
}

enum etcd_error
etcd_handle_delete(struct etcd_call *call, void *message)
{
    const Etcdserverpb__DeleteRangeRequest *request = message;
    return request->key.len == 0 ? ETCD_EMPTY_KEY : etcd_call_write_and_respond(call, NULL);
}

static enum etcd_error
read_txn(struct etcd_context *context, const void *message)
{
    enum etcd_error error = etcd_check_serving(&context->store->meta);
    return error ? error : etcd_apply_txn(context, message);
}

enum etcd_error
etcd_handle_txn(struct etcd_call *call, void *message)
{
    struct etcd_txn_traits traits;
    enum etcd_error error = etcd_validate_txn(message, call->server->limits->txn_op_count, &traits);
    if (error)
        return error;
    if (traits.writes)
        return etcd_call_write_and_respond(call, NULL);
    bool is_serializable = traits.has_serializable && !traits.has_linearizable;
    return etcd_call_query(call, is_serializable ? ETCD_OWN_WRITES : ETCD_LINEARIZABLE, read_txn,
                           message);
}

enum etcd_error
etcd_call_await_sweep(struct etcd_call *call)
{
    const struct etcd_meta *meta = call->server->meta;
    int64_t compacted = meta->compacted;
    struct etcd_store *store;
    /* The ticker would wait for seconds, which is about as long as etcdctl's patience. */
    enum etcd_error error = ETCD_OK;
    if (compacted > meta->floor &&
        !(error = etcd_call_wait(call, NULL, skein_deadline_in(WATCH_GRACE_NS)))) {
        Skeinetcd__Tick tick = SKEINETCD__TICK__INIT;
        tick.quota_bytes = meta->quota_bytes;
        tick.floor = compacted;
        error = etcd_server_write_own(call->server, ETCD_COMMAND_TICK, &tick.base);
    }
    while (!error && compacted > 0 && meta->sweep_revision <= compacted && !meta->is_importing) {
        /* Without a leader nothing is freed, and the read then fails. */
        if (!(error = etcd_call_wait(call, NULL, skein_deadline_in(SWEEP_CHECK_NS))))
            error = etcd_server_store(call->server, ETCD_LINEARIZABLE, &store);
    }
    return error;
}

enum etcd_error
etcd_handle_compact(struct etcd_call *call, void *message)
{
    const Etcdserverpb__CompactionRequest *request = message;
    if (!request->physical)
        return etcd_call_write_and_respond(call, NULL);
    struct etcd_reply reply;
    struct etcd_store *store;
    enum etcd_error error = etcd_call_write(call, ETCD_COMMAND_COMPACT, NULL, &reply);
    skein_bytes_unref(&reply.bytes);
    if (error)
        return error;
    /* The compaction has happened, so no error may say otherwise. */
    if (etcd_server_store(call->server, ETCD_LINEARIZABLE, &store) || etcd_call_await_sweep(call))
        return ETCD_TIMED_OUT;
    return etcd_call_respond(call, reply.revision, NULL);
}
