/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_CLUSTER_ID_H
#define REPLICA_CLUSTER_ID_H

#include <stdbool.h>
#include <stdint.h>

/*
 * A cluster's id says when the cluster was founded, so two clusters that meet agree on which is the
 * younger (replica/peer/foreign_cluster.h).
 *
 *   8 random bytes | 2 bytes mark | u48 milliseconds since 1970
 *
 * The ids of versions before 0.3.0 are 16 random bytes, and count as older than any with a time.
 */

#define CLUSTER_ID_BYTES 16
#define CLUSTER_ID_TEXT_BYTES (2 * CLUSTER_ID_BYTES + 1)

/* cluster_id_draw - the id of a cluster that is founded, restored or recovered now. */
void cluster_id_draw(uint8_t out_id[CLUSTER_ID_BYTES]);
/* cluster_id_is_older - of two different ids exactly one is older, unless neither has a time. */
bool cluster_id_is_older(const uint8_t id[CLUSTER_ID_BYTES], const uint8_t other[CLUSTER_ID_BYTES]);
/* cluster_id_is_set - false for all zeros, which is what a node has before it knows its cluster. */
bool cluster_id_is_set(const uint8_t id[CLUSTER_ID_BYTES]);
/* cluster_id_format - in hexadecimal. Returns @out_text. */
const char *cluster_id_format(const uint8_t id[CLUSTER_ID_BYTES],
                              char out_text[CLUSTER_ID_TEXT_BYTES]);

#endif
