/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_API_MEMORY_H
#define ETCD_API_MEMORY_H

#include "etcd/state/machine.h"
#include "skein/node.h"

/*
 * The shares of a node's memory limit (docs/design/services.md). A write is judged by the node
 * that receives it, for itself and for the voter with the least room, before it enters the log. So
 * `apply` does not depend on any node's memory.
 */

struct etcd_memory {
    uint64_t bytes_max;    /* of the process at its start, which sizes the buffers; 0: no limit */
    uint64_t limit_bytes;  /* of the process now, which bounds the table; 0: no limit */
    struct etcd_pool pool; /* for requests, responses and events */
    size_t pending_bytes;  /* what this node's writes in flight will add to the table */
    uint64_t voter_room_bytes;       /* the least of the other voters; UINT64_MAX: no limit */
    uint64_t earlier_table_bytes[2]; /* at the last exchange, and at the one before */
    uint64_t capacity_bytes; /* what the voters can hold, as the quota counts; UINT64_MAX: any */
    size_t refused_bytes;    /* of the last write that found no space, until there is such space */
    bool is_full;            /* it raises the alarm NOSPACE on this node */
    uint64_t compacted_ns;   /* when the limit last cost history; 0: never */
};

/* What one write in flight has been granted. Zeroed is nothing. */
struct etcd_grant {
    size_t row_bytes, pool_bytes;
};

/* etcd_memory_init - @request_bytes is the size of the largest request. */
void etcd_memory_init(struct etcd_memory *memory, uint64_t bytes_max, size_t request_bytes);
/* etcd_memory_share - the limit divided by @divisor, but within @bytes_min and @bytes_max. Without
 * a limit, it is @bytes_max. */
uint64_t etcd_memory_share(uint64_t limit_bytes, unsigned divisor, uint64_t bytes_min,
                           uint64_t bytes_max);

/* etcd_memory_exchange - follow the limit, report this node's room and learn the voters'. Call it
 * several times a second. */
void etcd_memory_exchange(struct etcd_memory *memory, struct skein_node *node,
                          struct etcd_store *store);

/* etcd_memory_is_limited - whether this node or a voter has a limit, so writes must be admitted. */
static inline bool
etcd_memory_is_limited(const struct etcd_memory *memory)
{
    return memory->bytes_max > 0 || memory->limit_bytes > 0 ||
           memory->voter_room_bytes != UINT64_MAX;
}

/* etcd_memory_admit - grant a write of @command_bytes its memory, until etcd_memory_release.
 * Returns ETCD_OK, ETCD_TOO_COSTLY, ETCD_NO_SPACE or ETCD_TOO_MANY_REQUESTS. */
enum etcd_error etcd_memory_admit(struct etcd_memory *memory, struct etcd_context *context,
                                  enum etcd_command kind, const void *message, size_t command_bytes,
                                  struct etcd_grant *out_grant);
void etcd_memory_release(struct etcd_memory *memory, struct etcd_grant *grant);

/* etcd_memory_wants_compaction - whether the history has to shrink to leave room for writes. */
bool etcd_memory_wants_compaction(const struct etcd_memory *memory, struct etcd_store *store);

/* etcd_memory_is_pinned - whether @snapshot keeps memory or disk space of @store that writes or the
 * history will soon need. */
bool etcd_memory_is_pinned(const struct etcd_memory *memory, const struct etcd_store *store,
                           const struct etcd_store *snapshot);
/* etcd_memory_wants_disk - whether writes may soon need @held_bytes of this node's disk. */
bool etcd_memory_wants_disk(const struct etcd_memory *memory, uint64_t held_bytes);

/* etcd_memory_quota - the quota that binds: @quota_bytes, or less if a voter can hold no more. */
int64_t etcd_memory_quota(const struct etcd_memory *memory, int64_t quota_bytes);
/* etcd_memory_warning - what the node gives up for a voter's limit, or NULL. */
const char *etcd_memory_warning(const struct etcd_memory *memory);

#endif
