/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_SHORTAGE_H
#define KV_SHORTAGE_H

#include "kv/server/shortage.h"

/* The node's side of kv/server/shortage.h: it sets the limits and takes the measurements. */

/* kv_resources_fit - lower the sizes of @replica's buffers to what the process may use. */
void kv_resources_fit(const struct kv_resources *resources, struct replica_options *replica);
/* kv_resources_clients_max - how many clients leave enough descriptors for files and peers. */
uint32_t kv_resources_clients_max(const struct kv_resources *resources, uint32_t group_count);

/* kv_shortage_start - start watching, in a fiber of @scope. @options is borrowed until that ends.
 * Suspends. **Returns** as skein_spawn. */
int kv_shortage_start(struct kv_shortage *shortage, struct replica *replica,
                      struct kv_shards *shards, const struct replica_options *options,
                      const struct kv_resources *resources,
                      struct skein_scope *scope) SKEIN_MUST_CHECK;
/* kv_shortage_set_limits - take new values of maxmemory_bytes and disk_reserve_bytes. */
void kv_shortage_set_limits(struct kv_shortage *shortage, const struct kv_resources *resources);
/* kv_shortage_describe - what this node gives up for lack of memory or disk space, for its health.
 * It is empty if there is nothing to report. */
void kv_shortage_describe(const struct kv_shortage *shortage, char *out_text, size_t text_bytes);

#endif
