/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_EVICTOR_H
#define KV_EVICTOR_H

/* kv_evictor_run - a fiber's function, for a struct kv_server that has a `shortage`. It evicts keys
 * for this node's limits, whichever node they are written through, until it is cancelled. */
void kv_evictor_run(void *arg);

#endif
