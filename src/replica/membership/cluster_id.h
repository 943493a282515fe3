/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_CLUSTER_ID_H
#define REPLICA_CLUSTER_ID_H

#include <stdbool.h>
#include <stdint.h>

/*
 * A cluster's id says how the cluster came to be. Every member, claim, backup and shipped timeline
 * has the id, so each of them carries the evidence of descent (replica/membership/descent.h).
 *
 * A *line* is a cluster together with the clusters that have replaced it, one after the other. It
 * is named by the tag of its first cluster.
 *
 *               bytes 0-3    bytes 4-7            8-9    bytes 10-15
 *   founded     random tag   random               mark   milliseconds since 1970
 *   copy        random tag   the original's line  mark   a constant
 *   successor   random tag   its line             mark   u15 inverted generation |
 *                                                        u16 of its parent's tag | u8 node
 *
 * The ids of versions before 0.3.0 are 16 random bytes, and count as founded.
 */

#define CLUSTER_ID_BYTES 16
#define CLUSTER_ID_TEXT_BYTES (2 * CLUSTER_ID_BYTES + 1)

enum cluster_origin {
    CLUSTER_FOUNDED,
    CLUSTER_COPIED,    /* restored from a backup, and not told to replace any cluster */
    CLUSTER_RESTORED,  /* restored from a backup, in place of another cluster */
    CLUSTER_RECOVERED, /* continued from one node's directory, in place of that node's cluster */
};

/* cluster_id_draw - the id of a cluster that is founded now. */
void cluster_id_draw(uint8_t out_id[CLUSTER_ID_BYTES]);
/* cluster_id_draw_copy - the id of a copy of @original, which is all zero if it is unknown. */
void cluster_id_draw_copy(uint8_t out_id[CLUSTER_ID_BYTES],
                          const uint8_t original[CLUSTER_ID_BYTES]);
/* cluster_id_draw_successor - the id of a cluster that replaces @parent. @node is the node whose
 * directory is recovered, or 0 for a restore. */
void cluster_id_draw_successor(uint8_t out_id[CLUSTER_ID_BYTES],
                               const uint8_t parent[CLUSTER_ID_BYTES], uint32_t node);
/* cluster_id_of_backup - the cluster whose data a backup with the id @stored has. A backup that was
 * replayed from the history stores that id inverted (replica/driver/offline.c). */
void cluster_id_of_backup(uint8_t out_id[CLUSTER_ID_BYTES], const uint8_t stored[CLUSTER_ID_BYTES]);

enum cluster_origin cluster_id_origin(const uint8_t id[CLUSTER_ID_BYTES]);
/* cluster_id_is_restored - whether the cluster began with a backup, as a copy or as a successor. */
bool cluster_id_is_restored(const uint8_t id[CLUSTER_ID_BYTES]);
/* cluster_id_replaces - whether @id has replaced @other, directly or through other successors. */
bool cluster_id_replaces(const uint8_t id[CLUSTER_ID_BYTES], const uint8_t other[CLUSTER_ID_BYTES]);
/* cluster_id_shares_line - whether both are of one line. Either may have replaced the other. */
bool cluster_id_shares_line(const uint8_t id[CLUSTER_ID_BYTES],
                            const uint8_t other[CLUSTER_ID_BYTES]);
/* cluster_id_copies - whether @id is a copy of @other, or of another cluster of that line. */
bool cluster_id_copies(const uint8_t id[CLUSTER_ID_BYTES], const uint8_t other[CLUSTER_ID_BYTES]);
/* cluster_id_was_recovered_on - whether @id may have been recovered on @node. The id keeps only the
 * node's number modulo 255. */
bool cluster_id_was_recovered_on(const uint8_t id[CLUSTER_ID_BYTES], uint32_t node);
/* cluster_id_is_set - false for all zeros, which is what a node has before it knows its cluster. */
bool cluster_id_is_set(const uint8_t id[CLUSTER_ID_BYTES]);
/* cluster_id_format - in hexadecimal. Returns @out_text. */
const char *cluster_id_format(const uint8_t id[CLUSTER_ID_BYTES],
                              char out_text[CLUSTER_ID_TEXT_BYTES]);
/* cluster_id_parse - the reverse of cluster_id_format. Returns false if @text is no id. */
bool cluster_id_parse(const char *text, uint8_t out_id[CLUSTER_ID_BYTES]);

#endif
