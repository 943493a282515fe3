/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_GROUP_GROUP_H
#define KV_GROUP_GROUP_H

#include <stdbool.h>
#include <stdint.h>

#include "kv/command/batch.h"
#include "kv/machine/machine.h"
#include "replica/log_timer.h"

/* The interfaces of the files in this folder that export only a few functions. */

/* ---- expire.c ---- */

/* The expirer is the store's timer in log time. Its command is an empty batch, which makes every
 * member remove up to 64 expired keys. That number is part of the log's meaning. */
struct kv_expirer {
    struct log_timer timer;  /* kv_expirer_start sets its `ops` */
    struct kv_limits limits; /* of the empty batch */
};

/* kv_expirer_start - the fiber in @scope, ended by cancelling it. @expirer outlives it. */
int kv_expirer_start(struct kv_expirer *expirer, struct skein_scope *scope) SKEIN_MUST_CHECK;

/* ---- group_stats.c ---- */

/* kv_group_stats - the figures of the machines of the groups 0 to @group_count - 1 of @replica's
 * process, together; 1: of @replica alone. */
void kv_group_stats(struct replica *replica, uint32_t group_count,
                    struct kv_machine_stats *out_stats);
void kv_stats_add(struct kv_machine_stats *to, const struct kv_machine_stats *from);

/* ---- node_metrics.c ---- */

struct replica;

/* kv_node_metrics_open - the machine's figures in the shard's registry. Remove them with
 * skein_metrics_remove of @replica before it stops. */
void kv_node_metrics_open(struct replica *replica);

#endif
