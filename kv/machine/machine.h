/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_MACHINE_H
#define KV_MACHINE_H

#include <stdbool.h>
#include <stdint.h>

#include "kv/command/batch.h"
#include "kv/command/route.h"
#include "replica/machine.h"
#include "table/table.h"

/*
 * The built-in machine: binary-safe keys to values with expiry, in one ordered table
 * (kv/machine/keyspace/keyspace.h).
 *
 * A key is absent from the moment log time reaches its expiry. Applying a batch removes a bounded
 * number of expired keys, in the order of the expiry index, so every member removes the same keys.
 */

struct kv_room;

/* Where the table is stored. Members may use different stores, and still give the same replies. */
enum kv_store {
    KV_STORE_MEMORY, /* all in memory; checkpoints are files */
    KV_STORE_LMDB /* larger than memory, in KV_TABLE_DIR of each group (table/lmdb/lmdb_table.h) */
};
#define KV_TABLE_DIR "table"
int kv_store_parse(const char *text, enum kv_store *out_store) SKEIN_MUST_CHECK;
const char *kv_store_name(enum kv_store store);
/* kv_store_check - return -SKEIN_EIDENTITY if @data_dir was created with another store.
 * Suspends. */
int kv_store_check(const char *data_dir, enum kv_store store, char out_why[512]) SKEIN_MUST_CHECK;

/* The operations for replica_open; use kv_machine_disk_ops with KV_STORE_LMDB. Every setting that
 * affects a command's result travels in the batch (kv/command/batch.h), so that members with
 * different flags cannot diverge. */
extern const struct replica_machine_ops kv_machine_ops;
extern const struct replica_machine_ops kv_machine_disk_ops;

/* The machine's configuration; NULL means KV_STORE_MEMORY. The data directory must exist and be
 * locked. If it was created with another store, opening fails with -SKEIN_EIDENTITY. */
struct kv_machine_config {
    enum kv_store store;
    const char *data_dir; /* the node's data directory, which is also the first Raft group's */
    /* For KV_STORE_LMDB, the size of each of the two levels in which one Raft group buffers changes
     * in memory. 0 selects the default. */
    uint64_t memory_bytes_max;
    uint64_t process_bytes_max;      /* for kv/command/budget.h; 0: no limit */
    struct kv_lua_pool *script_pool; /* borrowed; may be NULL */
    struct kv_room *room;            /* kv/command/room.h; borrowed, may be NULL */
    /* The highest edition of batches that the machine reads (kv/command/edition.h), or 0 for all
     * that this build knows. */
    uint8_t edition_max;
    /* 512 bytes for the reason why opening failed; used only while opening. */
    char *out_why;
    struct kv_machine_tap *tap; /* kv/machine/tap.h; may be NULL */
};

/* The overhead that each row adds to the size of a partition, beside its key and value. */
#define KV_MEMORY_BYTES_PER_ROW 56u

struct kv_machine_stats {
    uint64_t key_count; /* the unexpired keys, and the expired keys that are not yet removed */
    uint64_t expiring_key_count;
    uint64_t expired_total;
    uint64_t commands_total; /* the commands applied so far */
    uint64_t evicted_total;
    uint64_t hit_total, miss_total;
    struct {
        uint64_t key_count, expiring_key_count;
    } dbs[KV_DB_COUNT];
    struct table_stats table;
    bool on_disk;
    struct table_disk_stats disk;
};
void kv_machine_stats(void *machine, struct kv_machine_stats *out_stats);

/* kv_machine_place - say which slots the machine owns, for scripts that use keys which they did not
 * declare, and give it a clock that limits their time. */
void kv_machine_place(void *machine, struct kv_slots slots, uint64_t (*now_ns)(void));
/* kv_machine_follow_slots - until the next kv_machine_place, call @find_slots before each script to
 * learn which slots the machine owns. */
void kv_machine_follow_slots(void *machine, struct kv_slots (*find_slots)(void *owner),
                             void *owner);

/*
 * kv_machine_next_expiry_ms - the earliest expiry, or UINT64_MAX if there is none. The leader
 * proposes an empty batch when its wall clock has passed that time (kv/group/expire.c), so that log
 * time advances. While deleted collections await removal, the result is in the past, because
 * batches also remove that garbage.
 */
uint64_t kv_machine_next_expiry_ms(void *machine);

/* kv_machine_keys - the keyspace, to read between calls and to set its listener and observer. */
struct keyspace *kv_machine_keys(void *machine);

/* kv_machine_checksum - a checksum of all keys, values and expiries in order, for the simulator's
 * oracles. */
uint32_t kv_machine_checksum(void *machine);

/* This many tree nodes, of 64 keys each, can be freed without yielding, in about a millisecond. */
#define KV_RECLAIM_NODES 128u
/* kv_machine_reclaim - free up to @node_count tree nodes of deleted data. Returns true if more
 * remain. */
bool kv_machine_reclaim(void *machine, size_t node_count);

/* kv_machine_close_slowly - make the machine yield while it frees its data on closing. It must then
 * be closed from a fiber. */
void kv_machine_close_slowly(void *machine);

/* kv_machine_is_snapshot - whether these bytes look like the start of the store's snapshot, or with
 * @is_all like a whole one, and not like another machine's. */
bool kv_machine_is_snapshot(const uint8_t *data, size_t count, bool is_all);
/* kv_machine_set_snapshot_time - replace the log time in the first 9 bytes of a snapshot. */
void kv_machine_set_snapshot_time(uint8_t *head, uint64_t time_ms);

#endif
