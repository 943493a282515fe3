/* SPDX-License-Identifier: Apache-2.0 */
#include "etcd/api/validate.h"

#include "etcd/state/keys.h"

/* Nesting multiplies the operations, and each write is compared with every other. */
#define WRITE_COUNT_MAX 8192

enum etcd_error
etcd_validate_range(const Etcdserverpb__RangeRequest *range)
{
    if (range->key.len == 0)
        return ETCD_EMPTY_KEY;
    if ((unsigned)range->sort_order > ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND ||
        (unsigned)range->sort_target > ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__VALUE)
        return ETCD_INVALID_SORT;
    return ETCD_OK;
}

enum etcd_error
etcd_validate_put(const Etcdserverpb__PutRequest *put)
{
    if (put->key.len == 0)
        return ETCD_EMPTY_KEY;
    if (put->ignore_value && put->value.len > 0)
        return ETCD_VALUE_PROVIDED;
    return put->ignore_lease && put->lease != 0 ? ETCD_LEASE_PROVIDED : ETCD_OK;
}

struct write {
    struct etcd_keys keys;
    bool is_put;
    unsigned depth; /* of its transaction */
};

struct walk {
    struct etcd_txn_traits traits;
    struct etcd_buffer writes; /* an array of all so far */
    size_t write_count;
    unsigned depth;
    bool has_duplicate;
};

static enum etcd_error
add_write(struct walk *walk, struct write write)
{
    if (write.keys.key.count == 0)
        return ETCD_EMPTY_KEY;
    if (++walk->write_count > WRITE_COUNT_MAX)
        return ETCD_TOO_MANY_OPS;
    walk->traits.writes = true;
    write.depth = walk->depth;
    etcd_put_raw(&walk->writes, &write, sizeof(write));
    return walk->writes.failed ? ETCD_NO_MEMORY : ETCD_OK;
}

/* etcd allows puts beside a deletion of all keys from one on. */
static bool
overwrites(const struct write *write, const struct write *put)
{
    return put->is_put && !etcd_keys_is_endless(write->keys) &&
           etcd_keys_contain(write->keys, put->keys.key);
}

/* etcd allows one inner transaction to delete what an earlier one has put. */
static bool
deletes_earlier_put(const struct walk *walk, const struct write *write, const struct write *put)
{
    bool are_both_inner = write->depth > walk->depth && put->depth > walk->depth;
    return !write->is_put && !are_both_inner && overwrites(write, put);
}

/* Compares the writes of the last operation, from @middle on, with those before it in its branch.
 */
static void
find_duplicate(struct walk *walk, size_t begin, size_t middle)
{
    const struct write *writes = (const struct write *)walk->writes.data;
    for (size_t k = middle; k < walk->write_count; k++)
        for (size_t i = begin; i < middle && !walk->has_duplicate; i++)
            walk->has_duplicate = overwrites(&writes[i], &writes[k]) ||
                                  deletes_earlier_put(walk, &writes[k], &writes[i]);
}

static enum etcd_error walk_txn(struct walk *walk, const Etcdserverpb__TxnRequest *txn,
                                size_t op_count_max);

static enum etcd_error
walk_op(struct walk *walk, const Etcdserverpb__RequestOp *op, size_t op_count_max)
{
    enum etcd_error error;
    switch (op->request_case) {
    case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE:
        if (op->request_range->serializable)
            walk->traits.has_serializable = true;
        else
            walk->traits.has_linearizable = true;
        return etcd_validate_range(op->request_range);
    case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT:
        if ((error = etcd_validate_put(op->request_put)))
            return error;
        return add_write(
            walk, (struct write){.keys.key = etcd_span_of(op->request_put->key), .is_put = true});
    case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE:
        return add_write(walk, (struct write){.keys = ETCD_KEYS_OF(op->request_delete_range)});
    case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN:
        walk->traits.has_linearizable = true;
        walk->depth++;
        error = walk_txn(walk, op->request_txn, op_count_max);
        walk->depth--;
        return error;
    default:
        return ETCD_KEY_NOT_FOUND; /* etcd's answer to an empty operation */
    }
}

static enum etcd_error
walk_branch(struct walk *walk, Etcdserverpb__RequestOp *const *ops, size_t count,
            size_t op_count_max)
{
    size_t begin = walk->write_count;
    for (size_t i = 0; i < count; i++) {
        size_t middle = walk->write_count;
        enum etcd_error error = walk_op(walk, ops[i], op_count_max);
        if (error)
            return error;
        find_duplicate(walk, begin, middle);
    }
    return ETCD_OK;
}

/* An inner transaction may have as many operations as the longest list around it leaves. */
static enum etcd_error
walk_txn(struct walk *walk, const Etcdserverpb__TxnRequest *txn, size_t op_count_max)
{
    size_t longest = txn->n_success > txn->n_failure ? txn->n_success : txn->n_failure;
    if (longest < txn->n_compare)
        longest = txn->n_compare;
    if (longest > op_count_max)
        return ETCD_TOO_MANY_OPS;
    for (size_t i = 0; i < txn->n_compare; i++)
        if (txn->compare[i]->key.len == 0)
            return ETCD_EMPTY_KEY;
    enum etcd_error error = walk_branch(walk, txn->success, txn->n_success, op_count_max - longest);
    return error ? error : walk_branch(walk, txn->failure, txn->n_failure, op_count_max - longest);
}

enum etcd_error
etcd_validate_txn(const Etcdserverpb__TxnRequest *txn, size_t op_count_max,
                  struct etcd_txn_traits *out_traits)
{
    struct walk walk = {0};
    enum etcd_error error = walk_txn(&walk, txn, op_count_max);
    etcd_buffer_deinit(&walk.writes);
    *out_traits = walk.traits;
    return !error && walk.has_duplicate ? ETCD_DUPLICATE_KEY : error;
}
