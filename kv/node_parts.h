/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_NODE_PARTS_H
#define KV_NODE_PARTS_H

#include <stdbool.h>
#include <stdint.h>

/* The interfaces of the files in this folder that export only a few functions. */

/* ---- evictor.c ---- */

/* kv_evictor_run - a fiber's function, for a struct kv_server that has a `shortage`. It evicts keys
 * for this node's limits, whichever node they are written through, until it is cancelled. */
void kv_evictor_run(void *arg);

#endif
