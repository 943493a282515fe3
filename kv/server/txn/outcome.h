/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_TXN_OUTCOME_H
#define KV_TXN_OUTCOME_H

#include <errno.h>

/* Why a batch was not applied, where skein/error.h has no code. These are returned beside the codes
 * of that header, so they borrow errno values that no call to a partition can return. */
enum kv_txn_outcome {
    KV_TXN_TOO_LARGE = -EFBIG,     /* it needs more bytes than a transaction may have */
    KV_TXN_TOO_SLOW = -ETIME,      /* or more time, although its partitions answer */
    KV_TXN_TOO_BUSY = -ETXTBSY,    /* it is large, and would keep other clients from its keys */
    KV_TXN_NO_ROOM = -ENOBUFS,     /* a node lacks the memory */
    KV_TXN_LOCKED = -ENOLCK,       /* it has waited too long for kv_conn_txn.locked_key */
    KV_TXN_LATE = -EOWNERDEAD,     /* its partitions have leaders, but commit too slowly */
    KV_TXN_PRUNING = -EINPROGRESS, /* it would count keys that a split has taken away */
    KV_TXN_RESTART = -EALREADY     /* its requests are to begin again; no client sees this */
};

/* Stands for a reply that was lost with a partition after the commit (kv_txn_submit_alone). */
#define KV_TXN_REPLY_LOST "-LOST\r\n"

#endif
