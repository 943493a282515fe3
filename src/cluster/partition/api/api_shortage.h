/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLUSTER_PARTITION_API_SHORTAGE_H
#define CLUSTER_PARTITION_API_SHORTAGE_H

#include "cluster/partition/node.h"
#include "replica/api/shortage.h"

/* Extends replica/api/shortage.h to partitions. Nodes tell each other of a shortage in notes, and a
 * write meets only the shortages of its own partition's voters. */

#define SHORT_PEER_COUNT_MAX 32

/* It begins zeroed. */
struct partition_shortage {
    struct shortage base;
    struct partition_host *host;
    uint32_t node;
    struct unmeasured *shards;
    uint64_t next_note_ns;
    /* These are read on any shard. */
    _Atomic bool in_notes; /* some entry of `peers` is in use */
    struct {
        _Atomic uint32_t node; /* 0: free */
        uint64_t until_ns;
    } peers[SHORT_PEER_COUNT_MAX];
};

/* partition_shortage_start - like shortage_start, on shard 0 of the node with the number @node. */
int partition_shortage_start(struct partition_shortage *shortage, struct partition_host *host,
                             uint32_t node, struct shortage_options options,
                             char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;
/* partition_shortage_deinit - call it after shortage_stop, when no write is in progress. */
void partition_shortage_deinit(struct partition_shortage *shortage);
/* partition_shortage_take_note - handle a note that the node @from has sent. */
void partition_shortage_take_note(struct partition_shortage *shortage, uint32_t from,
                                  struct bytes note);
/* partition_shortage_applies - whether a write of @bytes for @key meets a shortage. It runs on any
 * shard. */
bool partition_shortage_applies(struct partition_shortage *shortage, struct bytes key,
                                size_t bytes);

#endif
