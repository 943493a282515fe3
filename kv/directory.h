/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_DIRECTORY_H
#define KV_DIRECTORY_H

#include "kv/node.h"

/*
 * kv_directory_check - whether the data directory of @options, if it exists, was made for this
 * cluster, node, kind of node and store. A node number of 0 fits any. It changes nothing and takes
 * no lock, and leaves corrupt files to whatever opens them. Suspends.
 * **Returns** 0; with @out_why, -SKEIN_EIDENTITY or an error of partition_owner_check.
 */
int kv_directory_check(const struct kv_node_options *options, char out_why[512]) SKEIN_MUST_CHECK;

/* kv_directory_note_rdb - if @dir has files of Redis, log how to import them. Redis loads them when
 * it starts, so a newcomer would otherwise wonder at an empty store. Suspends. */
void kv_directory_note_rdb(const char *dir);

/* kv_directory_check_founding - refuse to found an empty cluster in @dir beside a file of Redis,
 * whose data the operator expects to be served. **Returns** 0 or -SKEIN_EREFUSED. */
int kv_directory_check_founding(const char *dir, uint32_t node, char out_why[512]) SKEIN_MUST_CHECK;

#endif
