/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_EXPIRE_H
#define KV_EXPIRE_H

#include "kv/command/batch.h"
#include "replica/log_timer.h"

/* The expirer is the store's timer in log time. Its command is an empty batch, which makes every
 * member remove up to 64 expired keys. That number is part of the log's meaning. */
struct kv_expirer {
    struct log_timer timer;  /* kv_expirer_start sets its `ops` */
    struct kv_limits limits; /* of the empty batch */
};

/* kv_expirer_start - the fiber in @scope, ended by cancelling it. @expirer outlives it. */
int kv_expirer_start(struct kv_expirer *expirer, struct skein_scope *scope) SKEIN_MUST_CHECK;

#endif
