/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_SERVER_SHORTAGE_H
#define KV_SERVER_SHORTAGE_H

#include "core/process/headroom.h"
#include "kv/command/room.h"
#include "kv/machine/evict.h"
#include "kv/machine/machine.h"
#include "kv/server/capacity.h"
#include "peer/shortage.h"
#include "skein/fiber.h"

/*
 * While a voter is short of memory or disk space, writes that grow the data wait if it can reclaim
 * enough, and are refused otherwise (docs/design/storage.md). With a partition map, that
 * concerns only the partitions that the node holds (write_target.h).
 *
 * A write is refused before it enters the log, by the node that the client talks to. What is in the
 * log is always applied, so replicas agree whatever their limits are. Nodes learn of each other's
 * shortage through peer/shortage.h.
 *
 * A measurement grants an allowance of bytes, a fraction of the room that is left. Writes draw on
 * it, and the write that exhausts it measures again, so the common path costs one subtraction.
 */

/* A limit that kv_resources_fit derives from the others. */
#define KV_LIMIT_AUTO UINT64_MAX

enum { KV_FOLDER_LOG = 1, KV_FOLDER_PARTITIONS = 2 };

struct kv_process {
    uint64_t id, resident_bytes, system_memory_bytes;
    uint64_t user_us, system_us;
    char os[200];
};

struct account;
struct kv_shortage;
struct replica_options;

/* What a program knows about the resources of its computer. The simulator's nodes leave it
 * zeroed. */
struct kv_resources {
    /* The limit on the data in memory, 0 for no limit, or KV_LIMIT_AUTO. */
    uint64_t maxmemory_bytes;
    enum kv_evict_policy policy; /* what happens near that limit */
    /* The disk space to keep free, 0 if the disk is not watched, or KV_LIMIT_AUTO. */
    uint64_t disk_reserve_bytes;
    uint64_t process_bytes_max; /* the hard memory limit at the start; 0: none */
    /* The computer's memory, which is the bound if there is no hard limit. 0 if unknown. */
    uint64_t machine_bytes;
    struct account *account;   /* kv_node_open sets it */
    struct kv_room *room;      /* kv_node_open sets it; may be NULL */
    uint32_t descriptor_count; /* how many files the process may open; 0 means plenty */
    bool is_watched;           /* if false, no write is refused for lack of space */
    /* How much more memory the process can take (kv/command/room.h). May be NULL. */
    uint64_t (*measure_headroom)(void);
    /* Reads the current limits. If this is NULL, the limits stay as they were at the start. */
    struct headroom_limits (*read_limits)(void);
    /* Called when the memory limit has changed. kv_node_open sets it. May be NULL. */
    void (*on_limit)(struct kv_shortage *shortage);
    void (*trim_heap)(void); /* returns free memory to the kernel; may be NULL */
    void (*measure_process)(struct kv_process *out_process); /* for INFO; may be NULL */
    /* The total time for which the shards' cores have been idle, or 0 if that is unknown. May be
     * NULL. */
    uint64_t (*measure_idle_us)(void);
};

struct kv_shards;

/* What kv/shortage.c remembers in order to keep the node's struct kv_room up to date. */
struct kv_room_watch {
    struct kv_room *room;    /* NULL if the process's memory is not watched */
    uint64_t reported_bytes; /* the available memory last reported to the peers; 0 for no limit */
    uint64_t least_bytes;    /* as of the last measurement */
    /* This node's highest available memory in the current period and in the previous period. */
    uint64_t peak_bytes, earlier_peak_bytes, period_end_ns;
    bool is_exhausted;             /* no memory is available even to small writes */
    uint64_t exhausted_ns;         /* when is_exhausted became true */
    struct headroom_limits limits; /* the limits that were last adopted */
    struct kv_capacity capacity;
    uint64_t next_release_ns;
};

/* The part of the tables' memory that is held only because of splits. It does not count against
 * --maxmemory. */
struct kv_surplus {
    uint64_t memory_bytes, current_bytes; /* as in struct table_stats */
    /* Set if these figures also include keys that do count against the limit, because those keys
     * cannot be separated from the surplus yet. */
    bool is_mixed;
    /* The number of partitions in the maps used for the measurement, or 0 if those maps
     * differed. */
    uint32_t partition_count;
};

struct kv_shortage {
    uint64_t allowance_bytes;
    uint64_t refused_total;
    /* These fields are as of the last measurement. */
    /* The SHORT_OF_ bits of this node (own), and those of the voter peer_node (peers). */
    uint8_t own, peers;
    uint32_t peer_node;
    /* While this node or that voter is freeing memory, its flag here is set instead of
     * SHORT_OF_MEMORY, so that writes wait instead of being refused. */
    bool own_reclaims, peer_reclaims;
    uint64_t memory_bytes;         /* the memory that counts against maxmemory */
    uint64_t highest_memory_bytes; /* the most memory that the tables have ever used */
    /* The free space, less the reserve and what the next checkpoint needs. */
    uint64_t disk_room_bytes;
    /* Takes a new measurement. Suspends. It is a function pointer so that the server can be linked
     * without the replica code. */
    void (*measure)(struct kv_shortage *shortage);
    /* is_by_partition is set while a node's shortage affects only that node's partitions. The
     * allowance then covers just the other partitions, so each write must ask find_short. Any shard
     * may use these two fields. */
    atomic_bool is_by_partition;
    struct short_node (*find_short)(struct kv_shards *shards, struct kv_slots slots);
    /* The limits in force, with KV_LIMIT_AUTO resolved. kv_shortage_set_limits sets them. */
    uint64_t maxmemory_bytes, disk_reserve_bytes;
    uint64_t capacity_bytes; /* the data that the process can hold; 0: no limit applies */
    enum kv_evict_policy policy;
    bool evicts; /* there is a policy, and a limit that applies to this store */
    /* Eviction keeps these two up to date. */
    bool has_no_victims; /* the last eviction round found nothing to evict */
    /* When keys were last evicted because of the process's limit, or 0 if never. */
    uint64_t evicted_early_ns;
    struct skein_waitq above_level; /* woken by each measurement that finds keys to be evicted */

    /* The rest is private. */
    struct replica *replica;  /* NULL on a data node */
    struct kv_shards *shards; /* NULL without the partition library */
    struct reports *reports;
    struct kv_machine_stats part_replica_stats;
    struct kv_surplus part_replica_surplus;
    bool part_replicas_want_checkpoint;
    const struct replica_options *options;
    struct kv_resources resources;
    struct kv_room_watch memory;
    /* A folder was deleted under the running node; only a restart clears this. */
    bool has_lost_files;
    uint8_t folders; /* KV_FOLDER_* that the data directory had, as of folders_ns */
    uint64_t folders_ns;
    uint64_t commands_total;    /* the commands applied, as of the last check */
    uint64_t peak_data_bytes;   /* the most data since a checkpoint was last requested */
    uint64_t peak_memory_bytes; /* since the heap was last trimmed */
    /* A value that summarizes the store's activity when the last checkpoint was requested, or 0 if
     * there was none. If the value has changed since, another checkpoint could free more. */
    uint64_t compacted_state;
    uint64_t compacted_ns;
};

/* kv_shortage_level - the memory use above which keys are evicted or, without eviction, writes are
 * refused. */
static inline uint64_t
kv_shortage_level(const struct kv_shortage *shortage)
{
    uint64_t bytes = shortage->maxmemory_bytes, capacity_bytes = shortage->capacity_bytes;
    if (!shortage->evicts)
        return bytes;
    bytes -= bytes / 16;
    return capacity_bytes && (bytes == 0 || capacity_bytes < bytes) ? capacity_bytes : bytes;
}

/* kv_shortage_limit - the lower of the two limits on the data, which is shown to users. It is 0 if
 * there is no limit. */
static inline uint64_t
kv_shortage_limit(const struct kv_shortage *shortage)
{
    uint64_t bytes = shortage->maxmemory_bytes, capacity_bytes = shortage->capacity_bytes;
    return capacity_bytes && (bytes == 0 || capacity_bytes < bytes) ? capacity_bytes : bytes;
}

/* kv_shortage_excess - how many bytes must be evicted. */
static inline uint64_t
kv_shortage_excess(const struct kv_shortage *shortage)
{
    uint64_t level = kv_shortage_level(shortage);
    return shortage->evicts && shortage->memory_bytes > level ? shortage->memory_bytes - level : 0;
}

/* kv_shortage_admission - whether to admit, delay or refuse a write that adds data on all nodes.
 * The decision is based on the last measurement. */
static inline enum admission
kv_shortage_admission(const struct kv_shortage *shortage)
{
    if (shortage->own | shortage->peers)
        return ADMISSION_REFUSE;
    return shortage->own_reclaims || shortage->peer_reclaims ? ADMISSION_WAIT : ADMISSION_ADMIT;
}

#endif
