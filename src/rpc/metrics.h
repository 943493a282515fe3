/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RPC_METRICS_H
#define RPC_METRICS_H

#include "skein/rpc.h"

/* The counts and durations of calls, under the names that grpc-go's Prometheus middleware uses.
 * They belong to the shard, so that they outlive a channel that is opened for one call. */

enum rpc_side { RPC_SERVER, RPC_CLIENT };

struct rpc_method_metrics;

/* rpc_metrics_begin - count a call as started. @method is NULL if the server does not know it. */
struct rpc_method_metrics *rpc_metrics_begin(enum rpc_side side,
                                             const struct skein_rpc_method *method);
/* rpc_metrics_end - count that call as handled, with the status @code. */
void rpc_metrics_end(struct rpc_method_metrics *metrics, int code, uint64_t took_ns);

#endif
