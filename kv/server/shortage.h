/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_SERVER_SHORTAGE_H
#define KV_SERVER_SHORTAGE_H

#include "core/process/headroom.h"
#include "kv/command/room.h"
#include "kv/machine/evict.h"
#include "kv/machine/machine.h"
#include "kv/server/capacity.h"
#include "replica/replica.h"
#include "skein/fiber.h"

/*
 * While a voter is short of memory or disk space, writes that grow the data wait if it can reclaim
 * enough, and are refused otherwise (docs/design/0036-shortage.md). With a partition map, that
 * concerns only the partitions that the node holds (write_target.h).
 *
 * A write is refused before it enters the log, by the node that the client talks to. What is in the
 * log is always applied, so replicas agree whatever their limits are. Nodes learn of each other's
 * shortage from their status messages, and with a partition map from kv/partition/relay.c.
 *
 * A measurement grants an allowance of bytes, a fraction of the room that is left. Writes draw on
 * it, and the write that exhausts it measures again, so the common path costs one subtraction.
 */

/* These are sent to peers. The last goes with KV_SHORT_OF_MEMORY, and asks writes to wait. */
enum { KV_SHORT_OF_MEMORY = 1, KV_SHORT_OF_DISK = 2, KV_SHORT_RECLAIMS = 4 };

/* The worst that some nodes are short of. */
struct kv_short_node {
    uint8_t reasons; /* KV_SHORT_ bits; 0: no node is short */
    uint32_t node;
};

static inline enum admission
kv_short_admission(struct kv_short_node found)
{
    if (found.reasons == 0)
        return ADMISSION_ADMIT;
    return found.reasons & KV_SHORT_RECLAIMS ? ADMISSION_WAIT : ADMISSION_REFUSE;
}

/* kv_short_worse - a full disk is the worst, because scripts get no exception from it. */
static inline struct kv_short_node
kv_short_worse(struct kv_short_node a, struct kv_short_node b)
{
    if (kv_short_admission(a) != kv_short_admission(b))
        return kv_short_admission(a) > kv_short_admission(b) ? a : b;
    return b.reasons > a.reasons ? b : a;
}

/* A limit that kv_resources_fit derives from the others. */
#define KV_LIMIT_AUTO UINT64_MAX

enum { KV_FOLDER_LOG = 1, KV_FOLDER_PARTITIONS = 2 };

struct kv_process {
    uint64_t id, resident_bytes, system_memory_bytes;
    uint64_t user_us, system_us;
    char os[200];
};

struct kv_shortage;

/* What a program knows of its machine. The simulator's nodes leave it zeroed. */
struct kv_resources {
    uint64_t maxmemory_bytes;    /* of the data in memory; 0: no limit; or KV_LIMIT_AUTO */
    enum kv_evict_policy policy; /* what happens near that limit */
    uint64_t disk_reserve_bytes; /* 0: the disk is not watched; or KV_LIMIT_AUTO */
    uint64_t process_bytes_max;  /* the hard memory limit at the start; 0: none */
    uint64_t machine_bytes;      /* bounds the room in place of that; 0: unknown */
    struct account *account;     /* kv_node_open sets it */
    struct kv_room *room;        /* kv_node_open sets it; may be NULL */
    uint32_t descriptor_count;   /* that the process may open; 0: plenty */
    bool is_watched;             /* otherwise no write is refused for room */
    /* How much more memory the process can take (kv/command/room.h). May be NULL. */
    uint64_t (*measure_headroom)(void);
    /* The limits now. If it is NULL, they stay as they were at the start. */
    struct headroom_limits (*read_limits)(void);
    /* The limit has changed. kv_node_open sets it; may be NULL. */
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
    struct kv_room *room;    /* NULL: the process's memory is not watched */
    uint64_t reported_bytes; /* to the peers; 0: no limit */
    uint64_t least_bytes;    /* as of the last measurement */
    /* This node's most room in the present period and in the one before it. */
    uint64_t peak_bytes, earlier_peak_bytes, period_end_ns;
    bool is_exhausted;             /* no memory is available even to small writes */
    uint64_t exhausted_ns;         /* since when */
    struct headroom_limits limits; /* as last followed */
    struct kv_capacity capacity;
    uint64_t next_release_ns;
};

/* What splits hold of the tables' memory. It does not count against --maxmemory. */
struct kv_surplus {
    uint64_t memory_bytes, current_bytes; /* as in struct table_stats */
    bool is_mixed;            /* it includes keys that do count, and cannot be told apart yet */
    uint32_t partition_count; /* in the maps that it was measured by; 0 if those differed */
};

struct kv_shortage {
    uint64_t allowance_bytes;
    uint64_t refused_total;
    /* As of the last measurement. */
    uint8_t own, peers; /* KV_SHORT_OF_ bits of this node, and of the voter peer_node */
    uint32_t peer_node;
    bool own_reclaims, peer_reclaims; /* in place of such a bit: writes wait */
    uint64_t memory_bytes;            /* what maxmemory limits */
    uint64_t highest_memory_bytes;    /* of the tables, ever */
    uint64_t disk_room_bytes; /* free, less the reserve and what the next checkpoint needs */
    /* Measures again. Suspends. It is a pointer so that the server links without a replica. */
    void (*measure)(struct kv_shortage *shortage);
    /* A node is short, and only its partitions are affected. The allowance then covers just the
     * others, so each write must ask find_short. Any shard may use these two. */
    atomic_bool is_by_partition;
    struct kv_short_node (*find_short)(struct kv_shards *shards, struct kv_slots slots);
    /* The limits in force, without KV_LIMIT_AUTO; kv_shortage_set_limits. */
    uint64_t maxmemory_bytes, disk_reserve_bytes;
    uint64_t capacity_bytes; /* the data that the process can hold; 0: no limit applies */
    enum kv_evict_policy policy;
    bool evicts; /* there is a policy, and a limit that applies to this store */
    /* Eviction keeps these two up to date. */
    bool has_no_victims;            /* its last round found nothing to evict */
    uint64_t evicted_early_ns;      /* when the process's limit last cost keys; 0: never */
    struct skein_waitq above_level; /* woken by each measurement that finds keys to be evicted */

    /* The rest is private. */
    struct replica *replica;  /* NULL on a data node */
    struct kv_shards *shards; /* NULL without the partition library */
    struct kv_machine_stats part_replica_stats;
    struct kv_surplus part_replica_surplus;
    bool part_replicas_want_checkpoint;
    const struct replica_options *options;
    struct kv_resources resources;
    struct kv_room_watch memory;
    bool has_lost_files; /* a folder was deleted under the running node; only a restart ends it */
    uint8_t folders;     /* KV_FOLDER_* that the data directory had, as of folders_ns */
    uint64_t folders_ns;
    uint64_t commands_total;    /* applied, at the last look */
    uint64_t peak_data_bytes;   /* since the last checkpoint that was asked for */
    uint64_t peak_memory_bytes; /* since the heap was last trimmed */
    uint64_t compacted_state;   /* changes whenever a checkpoint could free more; 0: none yet */
    uint64_t compacted_ns;
};

/* kv_shortage_level - the memory above which keys are evicted, or else writes are refused. */
static inline uint64_t
kv_shortage_level(const struct kv_shortage *shortage)
{
    uint64_t bytes = shortage->maxmemory_bytes, capacity_bytes = shortage->capacity_bytes;
    if (!shortage->evicts)
        return bytes;
    bytes -= bytes / 16;
    return capacity_bytes && (bytes == 0 || capacity_bytes < bytes) ? capacity_bytes : bytes;
}

/* kv_shortage_limit - the limit of the data that binds first, which users see; 0: none. */
static inline uint64_t
kv_shortage_limit(const struct kv_shortage *shortage)
{
    uint64_t bytes = shortage->maxmemory_bytes, capacity_bytes = shortage->capacity_bytes;
    return capacity_bytes && (bytes == 0 || capacity_bytes < bytes) ? capacity_bytes : bytes;
}

/* kv_shortage_excess - how much is to be evicted. */
static inline uint64_t
kv_shortage_excess(const struct kv_shortage *shortage)
{
    uint64_t level = kv_shortage_level(shortage);
    return shortage->evicts && shortage->memory_bytes > level ? shortage->memory_bytes - level : 0;
}

/* kv_shortage_admission - of a write that adds data on all nodes, as of the last measurement. */
static inline enum admission
kv_shortage_admission(const struct kv_shortage *shortage)
{
    if (shortage->own | shortage->peers)
        return ADMISSION_REFUSE;
    return shortage->own_reclaims || shortage->peer_reclaims ? ADMISSION_WAIT : ADMISSION_ADMIT;
}

#endif
