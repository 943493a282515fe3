/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_FANOUT_LINK_H
#define KV_FANOUT_LINK_H

#include "kv/server/nodes/fanout.h"

/* Frames travel on the root's link until there is a partition map, and then on the connections of
 * the partition library, which also reach data nodes. */
extern const struct kv_fanout_link kv_fanout_link;

#endif
