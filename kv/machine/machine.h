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
 * A key is absent from the moment log time reaches its expiry. apply removes what has expired, a
 * bounded number each time, in the order of the 'x' keys: the same on every member.
 */

struct kv_room;

/* Where the table is. Members may differ in it: what they reply does not. */
enum kv_store {
    KV_STORE_MEMORY, /* all in memory; checkpoints are files */
    KV_STORE_LMDB /* larger than memory, in KV_TABLE_DIR of each group (table/lmdb/lmdb_table.h) */
};
#define KV_TABLE_DIR "table"
int kv_store_parse(const char *text, enum kv_store *out_store) SKEIN_MUST_CHECK;
const char *kv_store_name(enum kv_store store);
/* kv_store_check - -SKEIN_EIDENTITY if @data_dir was begun with another store. Suspends. */
int kv_store_check(const char *data_dir, enum kv_store store, char out_why[512]) SKEIN_MUST_CHECK;

/* For replica_open; the second with KV_STORE_LMDB. Whatever decides about a command comes with the
 * batch (kv/command/batch.h), so that members cannot differ by their flags. */
extern const struct replica_machine_ops kv_machine_ops;
extern const struct replica_machine_ops kv_machine_disk_ops;

/*
 * The machine's config; NULL: KV_STORE_MEMORY. A data directory is of the store that it was begun
 * with: open refuses another with -SKEIN_EIDENTITY. The directory exists, and is locked.
 */
struct kv_machine_config {
    enum kv_store store;
    const char *data_dir; /* of the node; the first group's directory */
    /* KV_STORE_LMDB: changes that one group holds in memory, twice; 0: its default */
    uint64_t memory_bytes_max;
    uint64_t process_bytes_max;      /* for kv/command/budget.h; 0: no limit */
    struct kv_lua_pool *script_pool; /* borrowed; may be NULL */
    struct kv_room *room;            /* kv/command/room.h; borrowed, may be NULL */
    /* It reads no batch of a higher one (kv/command/edition.h); 0: all that it can. */
    uint8_t edition_max;
    char *out_why;              /* 512 bytes: why open failed; used by open alone */
    struct kv_machine_tap *tap; /* kv/machine/tap.h; may be NULL */
};

/* What a row counts for in the size of a partition, beside its key and value. */
#define KV_MEMORY_BYTES_PER_ROW 56u

struct kv_machine_stats {
    uint64_t key_count; /* not expired ones and those not yet removed */
    uint64_t expiring_key_count;
    uint64_t expired_total;
    uint64_t commands_total; /* applied */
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
/* kv_machine_follow_slots - until the next kv_machine_place, ask for them before each script. */
void kv_machine_follow_slots(void *machine, struct kv_slots (*find_slots)(void *owner),
                             void *owner);

/* kv_machine_next_expiry_ms - the earliest expiry, UINT64_MAX: none. The leader proposes an empty
 * batch when its wall clock has passed it (kv/group/expire.c), so that log time moves on. While
 * deleted collections await removal, it is in the past, because batches also collect those. */
uint64_t kv_machine_next_expiry_ms(void *machine);

/* kv_machine_keys - the keyspace, to read between calls and to set its listener and observer. */
struct keyspace *kv_machine_keys(void *machine);

/* kv_machine_checksum - over all keys, values and expiries in order, for the simulator's oracles.
 */
uint32_t kv_machine_checksum(void *machine);

/* Tree nodes of 64 keys that can be freed without yielding: about a millisecond. */
#define KV_RECLAIM_NODES 128u
/* kv_machine_reclaim - free up to @node_count tree nodes of deleted data. True: there are more. */
bool kv_machine_reclaim(void *machine, size_t node_count);

/* kv_machine_close_slowly - make its close yield while it frees the data, which then needs a fiber.
 */
void kv_machine_close_slowly(void *machine);

/* kv_machine_is_snapshot - whether these bytes look like the start of the store's snapshot, or with
 * @is_all like a whole one, and not like another machine's. */
bool kv_machine_is_snapshot(const uint8_t *data, size_t count, bool is_all);
/* kv_machine_set_snapshot_time - replace the log time in the first 9 bytes of a snapshot. */
void kv_machine_set_snapshot_time(uint8_t *head, uint64_t time_ms);

#endif
