/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_API_VALIDATE_H
#define ETCD_API_VALIDATE_H

#include "etcd/proto/kv.pb-c.h"
#include "etcd/wire/errors.h"

/* The checks of a request that need no state. */

enum etcd_error etcd_validate_range(const Etcdserverpb__RangeRequest *range);
enum etcd_error etcd_validate_put(const Etcdserverpb__PutRequest *put);

struct etcd_txn_traits {
    bool writes;
    bool has_linearizable, has_serializable; /* among its ranges */
};

enum etcd_error etcd_validate_txn(const Etcdserverpb__TxnRequest *txn, size_t op_count_max,
                                  struct etcd_txn_traits *out_traits);

#endif
