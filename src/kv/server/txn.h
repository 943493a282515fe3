/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_TXN_H
#define KV_TXN_H

#include "replica/txn/coordinator.h"

/* Batches for several partitions, as transactions (docs/design/0049-transactions.md). */

#define KV_TXN_SPARE_MAX 8u

struct kv_conn;
struct kv_face;
struct kv_scripting;

struct kv_face_txn {
    struct txn_coordinator coordinator;
    /* A script may suspend in a transaction, so each that runs has an interpreter of its own. */
    struct kv_scripting *spares[KV_TXN_SPARE_MAX];
    uint32_t spare_count;
};

void kv_txn_init(struct kv_face *face);
void kv_txn_deinit(struct kv_face *face);

/*
 * kv_txn_submit - run the batch of @call atomically, wherever its keys are, and set its reply.
 * Suspends. **Returns** as kv_submit; -EFBIG if it needs more than a transaction may hold;
 * -SKEIN_EMOVED, with nothing applied, while the cluster has no transactions.
 */
int kv_txn_submit(struct kv_conn *conn, struct replica_call *call,
                  uint64_t deadline_ns) SKEIN_MUST_CHECK;

#endif
