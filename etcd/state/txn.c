/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Put, DeleteRange and Txn. A request passes three stages: permissions are checked for all
 * branches; branches are chosen and checked against the state before the request; and the chosen
 * operations are executed, which cannot fail.
 */
#include <assert.h>
#include <string.h>

#include "etcd/state/commands.h"
#include "etcd/state/lease.h"
#include "etcd/state/range.h"

/* The cases have the same numbers as the fields of a ResponseOp. */
#define OP_RANGE ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE
#define OP_PUT ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT
#define OP_DELETE ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE
#define OP_TXN ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN

enum { HEADER = 1, HEADER_REVISION = 3 };
enum { PUT_PREV_KV = 2 };
enum { DELETE_COUNT = 2, DELETE_PREV_KVS };
enum { TXN_SUCCEEDED = 2, TXN_RESPONSES };

struct run {
    struct etcd_store *store;
    struct etcd_buffer *out;
    struct etcd_buffer outcomes; /* one byte for each transaction, in the order of execution */
    size_t next_outcome;
    bool has_put;
    int64_t growth_bytes;
    struct etcd_buffer deletions; /* of struct etcd_keys */
};

struct branch {
    Etcdserverpb__RequestOp **ops;
    size_t count;
};

static struct branch
branch_of(const Etcdserverpb__TxnRequest *txn, bool succeeded)
{
    if (succeeded)
        return (struct branch){txn->success, txn->n_success};
    return (struct branch){txn->failure, txn->n_failure};
}

/* ---- permissions ---- */

static bool
may_change(const struct etcd_context *context, struct etcd_keys keys, bool reads)
{
    return etcd_may(context, ETCD_WRITE, keys) && (!reads || etcd_may(context, ETCD_READ, keys));
}

/* @checked_lease spares a run of puts with one lease from checking its keys again. */
static bool
is_permitted(const struct etcd_context *context, const Etcdserverpb__RequestOp *op,
             int64_t *checked_lease)
{
    if (op->request_case == OP_RANGE)
        return etcd_may(context, ETCD_READ, ETCD_KEYS_OF(op->request_range));
    if (op->request_case == OP_DELETE)
        return may_change(context, ETCD_KEYS_OF(op->request_delete_range),
                          op->request_delete_range->prev_kv);
    if (op->request_case == OP_PUT) {
        const Etcdserverpb__PutRequest *put = op->request_put;
        if (!may_change(context, (struct etcd_keys){.key = etcd_span_of(put->key)}, put->prev_kv))
            return false;
        if (put->lease == 0 || put->lease == *checked_lease)
            return true;
        *checked_lease = put->lease;
        return etcd_may_use_lease(context, ETCD_WRITE, put->lease);
    }
    const Etcdserverpb__TxnRequest *txn = op->request_txn;
    bool may = op->request_case == OP_TXN;
    for (size_t i = 0; may && i < txn->n_compare; i++)
        may = etcd_may(context, ETCD_READ, ETCD_KEYS_OF(txn->compare[i]));
    for (size_t i = 0; may && i < txn->n_success; i++)
        may = is_permitted(context, txn->success[i], checked_lease);
    for (size_t i = 0; may && i < txn->n_failure; i++)
        may = is_permitted(context, txn->failure[i], checked_lease);
    return may;
}

bool
etcd_op_is_permitted(const struct etcd_context *context, const Etcdserverpb__RequestOp *op)
{
    return context->is_admin || is_permitted(context, op, &(int64_t){0});
}

/* ---- compares ---- */

/* An operand that does not belong to the target counts as 0. All numbers share one place. */
static int
order_of_number(int64_t actual, const Etcdserverpb__Compare *compare,
                Etcdserverpb__Compare__TargetUnionCase wanted)
{
    int64_t operand = compare->target_union_case == wanted ? compare->version : 0;
    return (actual > operand) - (actual < operand);
}

static int
order_of_value(struct etcd_store *store, struct etcd_position at,
               const Etcdserverpb__Compare *compare)
{
    struct etcd_span operand = {0};
    if (compare->target_union_case == ETCDSERVERPB__COMPARE__TARGET_UNION_VALUE)
        operand = etcd_span_of(compare->value);
    struct etcd_record record = etcd_record_get(store, at);
    int order = etcd_compare(etcd_record_value(&record), operand);
    etcd_record_release(&record);
    return order;
}

static bool
holds_for(struct etcd_store *store, const Etcdserverpb__Compare *compare,
          const struct etcd_change *change)
{
    int order = 0;
    switch (compare->target) {
    case ETCDSERVERPB__COMPARE__COMPARE_TARGET__VERSION:
        order =
            order_of_number(change->version, compare, ETCDSERVERPB__COMPARE__TARGET_UNION_VERSION);
        break;
    case ETCDSERVERPB__COMPARE__COMPARE_TARGET__CREATE:
        order = order_of_number(change->create_revision, compare,
                                ETCDSERVERPB__COMPARE__TARGET_UNION_CREATE_REVISION);
        break;
    case ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD:
        order = order_of_number(change->at.revision, compare,
                                ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION);
        break;
    case ETCDSERVERPB__COMPARE__COMPARE_TARGET__LEASE:
        order = order_of_number(change->lease, compare, ETCDSERVERPB__COMPARE__TARGET_UNION_LEASE);
        break;
    case ETCDSERVERPB__COMPARE__COMPARE_TARGET__VALUE:
        if (!etcd_is_put(change))
            return false;
        order = order_of_value(store, change->at, compare);
        break;
    default:
        break;
    }
    switch (compare->result) {
    case ETCDSERVERPB__COMPARE__COMPARE_RESULT__EQUAL:
        return order == 0;
    case ETCDSERVERPB__COMPARE__COMPARE_RESULT__GREATER:
        return order > 0;
    case ETCDSERVERPB__COMPARE__COMPARE_RESULT__LESS:
        return order < 0;
    case ETCDSERVERPB__COMPARE__COMPARE_RESULT__NOT_EQUAL:
        return order != 0;
    default:
        return true;
    }
}

static bool
holds(struct etcd_store *store, const Etcdserverpb__Compare *compare)
{
    struct etcd_scan scan;
    bool for_all = true, has_key = false;
    etcd_scan_open(&scan, store, ETCD_KEYS_OF(compare), store->meta.revision);
    while (for_all && etcd_scan_next(&scan)) {
        has_key = true;
        for_all = holds_for(store, compare, &scan.change);
    }
    etcd_scan_close(&scan);
    return has_key ? for_all : holds_for(store, compare, &(struct etcd_change){0});
}

/* ---- choosing and checking ---- */

static enum etcd_error
check_put(struct run *run, const Etcdserverpb__PutRequest *put)
{
    struct etcd_change old;
    struct etcd_lease lease;
    if (put->key.len > ETCD_KEY_BYTES_MAX)
        return ETCD_TOO_LARGE;
    if (put->lease != 0 && !etcd_lease_get(run->store, put->lease, &lease))
        return ETCD_LEASE_NOT_FOUND;
    bool exists = etcd_key_get(run->store, etcd_span_of(put->key), &old);
    etcd_store_skip_miss(run->store); /* the keys of a transaction are fetched together */
    if (!exists && (put->ignore_value || put->ignore_lease))
        return ETCD_KEY_NOT_FOUND;
    /* With the old numbers, a value of the same length is no growth, and passes a full quota. */
    int64_t pair_bytes = (int64_t)etcd_pair_size(put->key.len, put->value.len, &old);
    if (!exists)
        run->growth_bytes += etcd_pair_cost(put->key.len, pair_bytes);
    else if (!put->ignore_value)
        run->growth_bytes += pair_bytes - old.pair_bytes;
    run->has_put = true;
    return ETCD_OK;
}

static enum etcd_error
note_deletion(struct run *run, struct etcd_keys keys)
{
    etcd_put_raw(&run->deletions, &keys, sizeof(keys));
    if (run->deletions.failed)
        etcd_store_fail(run->store, -SKEIN_ENOMEM);
    return etcd_store_error(run->store, ETCD_OK);
}

static struct etcd_keys
deletion_at(const struct run *run, size_t index)
{
    struct etcd_keys keys;
    memcpy(&keys, run->deletions.data + index * sizeof(keys), sizeof(keys));
    return keys;
}

static bool
exceeds_quota(const struct run *run)
{
    const struct etcd_meta *meta = &run->store->meta;
    return run->growth_bytes > 0 && meta->live_bytes + run->growth_bytes > meta->quota_bytes;
}

/* Takes what the deletions free off the growth, until the rest fits. */
static void
credit_deletions(struct run *run)
{
    size_t count = run->deletions.count / sizeof(struct etcd_keys);
    for (size_t i = 0; i < count && exceeds_quota(run); i++) {
        struct etcd_scan scan;
        etcd_scan_open(&scan, run->store, deletion_at(run, i), run->store->meta.revision);
        while (exceeds_quota(run) && etcd_scan_next(&scan)) {
            size_t first = 0;
            while (first < i && !etcd_keys_contain(deletion_at(run, first), scan.key))
                first++;
            if (first == i)
                run->growth_bytes -= etcd_pair_cost(scan.key.count, scan.change.pair_bytes);
        }
        etcd_scan_close(&scan);
    }
}

static enum etcd_error
check(struct run *run, const Etcdserverpb__RequestOp *op)
{
    switch (op->request_case) {
    case OP_RANGE:
        return etcd_check_revision(run->store, op->request_range->revision);
    case OP_PUT:
        return check_put(run, op->request_put);
    case OP_DELETE:
        return note_deletion(run, ETCD_KEYS_OF(op->request_delete_range));
    case OP_TXN:
        break;
    default:
        return ETCD_MALFORMED;
    }
    const Etcdserverpb__TxnRequest *txn = op->request_txn;
    bool succeeded = true;
    for (size_t i = 0; succeeded && i < txn->n_compare; i++)
        succeeded = holds(run->store, txn->compare[i]);
    etcd_put_varint(&run->outcomes, succeeded);
    if (run->outcomes.failed)
        etcd_store_fail(run->store, -SKEIN_ENOMEM);
    struct branch branch = branch_of(txn, succeeded);
    enum etcd_error error = etcd_store_error(run->store, ETCD_OK);
    for (size_t i = 0; !error && i < branch.count; i++)
        error = check(run, branch.ops[i]);
    return error;
}

/* ---- executing ---- */

static void
execute_range(struct run *run, const Etcdserverpb__RangeRequest *request)
{
    struct etcd_range range;
    if (!run->out || run->out->failed)
        return;
    etcd_range_open(&range, run->store, run->out->pool, request, ETCD_COUNT_UNKNOWN);
    if (range.remaining_bytes > etcd_buffer_room(run->out))
        run->out->failed = true;
    etcd_range_write(&range, run->out, SIZE_MAX);
    etcd_range_close(&range);
}

static void
execute_put(struct run *run, const Etcdserverpb__PutRequest *put)
{
    struct etcd_span key = etcd_span_of(put->key);
    struct etcd_change old;
    struct etcd_record previous = {0};
    bool reports = put->prev_kv && run->out;
    if (etcd_key_get(run->store, key, &old) && (reports || put->ignore_value))
        previous = etcd_record_get(run->store, old.at);
    if (reports)
        etcd_put_bytes(run->out, PUT_PREV_KV, previous.pair);
    struct etcd_span value =
        put->ignore_value ? etcd_record_value(&previous) : etcd_span_of(put->value);
    etcd_key_put(run->store, key, &old, value, put->ignore_lease ? old.lease : put->lease);
    etcd_record_release(&previous);
}

static void
execute_delete(struct run *run, const Etcdserverpb__DeleteRangeRequest *request)
{
    struct etcd_store *store = run->store;
    struct etcd_buffer copy = {0};
    struct etcd_scan scan;
    int64_t count = 0;
    etcd_scan_open(&scan, store, ETCD_KEYS_OF(request), INT64_MAX);
    for (; etcd_scan_next(&scan); count++) {
        struct etcd_span key = etcd_store_copy(store, &copy, scan.key);
        if (request->prev_kv && run->out && !run->out->failed)
            etcd_put_stored_pair(run->out, DELETE_PREV_KVS, store, scan.change.at);
        etcd_key_delete(store, key, &scan.change);
        if (!scan.is_done)
            etcd_rows_seek(&scan.rows, etcd_row_named(ETCD_ROW_KEY, key));
    }
    etcd_scan_close(&scan);
    etcd_buffer_deinit(&copy);
    if (run->out)
        etcd_put_number(run->out, DELETE_COUNT, count);
}

static void execute(struct run *run, const Etcdserverpb__RequestOp *op);

static void
execute_with_response(struct run *run, const Etcdserverpb__RequestOp *op)
{
    size_t element = etcd_nest_begin(run->out, TXN_RESPONSES);
    size_t response = etcd_nest_begin(run->out, op->request_case);
    execute(run, op);
    /* etcd leaves the header of an inner transaction empty. */
    int64_t revision = op->request_case == OP_TXN ? 0 : etcd_revision(run->store);
    etcd_put_length(run->out, HEADER, etcd_number_size(revision));
    etcd_put_number(run->out, HEADER_REVISION, revision);
    etcd_nest_end(run->out, response);
    etcd_nest_end(run->out, element);
}

static void
execute_txn(struct run *run, const Etcdserverpb__TxnRequest *txn)
{
    assert(run->next_outcome < run->outcomes.count);
    bool succeeded = run->outcomes.data[run->next_outcome++];
    struct branch branch = branch_of(txn, succeeded);
    if (run->out)
        etcd_put_number(run->out, TXN_SUCCEEDED, succeeded);
    for (size_t i = 0; i < branch.count; i++) {
        if (run->out)
            execute_with_response(run, branch.ops[i]);
        else
            execute(run, branch.ops[i]);
    }
}

static void
execute(struct run *run, const Etcdserverpb__RequestOp *op)
{
    if (op->request_case == OP_RANGE)
        execute_range(run, op->request_range);
    else if (op->request_case == OP_PUT)
        execute_put(run, op->request_put);
    else if (op->request_case == OP_DELETE)
        execute_delete(run, op->request_delete_range);
    else
        execute_txn(run, op->request_txn);
}

static enum etcd_error
apply(struct etcd_context *context, Etcdserverpb__RequestOp op)
{
    if (!etcd_op_is_permitted(context, &op))
        return ETCD_PERMISSION_DENIED;
    struct run run = {.store = context->store, .out = context->out};
    enum etcd_error error = check(&run, &op);
    if (!error && run.has_put) {
        if (!run.store->is_before_key_ranges)
            credit_deletions(&run);
        error = etcd_store_error(run.store, ETCD_OK);
    }
    if (!error && run.has_put)
        error = etcd_store_admit(run.store, run.growth_bytes);
    if (!error)
        execute(&run, &op);
    etcd_revision_end(run.store);
    etcd_buffer_deinit(&run.outcomes);
    etcd_buffer_deinit(&run.deletions);
    return error;
}

enum etcd_error
etcd_apply_put(struct etcd_context *context, const void *message)
{
    return apply(context,
                 (Etcdserverpb__RequestOp){.request_case = OP_PUT, .request_put = (void *)message});
}

enum etcd_error
etcd_apply_delete(struct etcd_context *context, const void *message)
{
    return apply(context, (Etcdserverpb__RequestOp){.request_case = OP_DELETE,
                                                    .request_delete_range = (void *)message});
}

enum etcd_error
etcd_apply_txn(struct etcd_context *context, const void *message)
{
    return apply(context,
                 (Etcdserverpb__RequestOp){.request_case = OP_TXN, .request_txn = (void *)message});
}
