/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CHANGES_H
#define KV_CHANGES_H

#include "kv/machine/keyspace/keyspace.h"

/* kv_changes_report - tell the observer and the listener. @key NULL: any key may have changed. */
void kv_changes_report(struct keyspace *keys, const struct kv_arg *key);

#endif
