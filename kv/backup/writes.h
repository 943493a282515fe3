/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_BACKUP_WRITES_H
#define KV_BACKUP_WRITES_H

#include "cluster/history/replay.h"
#include "kv/machine/keyspace/keyspace.h"

/*
 * Replays a history, and reports what each write has changed (docs/design/recovery.md). The
 * keyspace says which keys were touched, and their states before and after are compared, so nothing
 * here knows what any command does.
 *
 * A write is one command, script or MULTI, or a partition's part of one. A transaction without
 * markers (kv/machine/unit.h) counts as one such unit. Expiry, eviction and the moving of keys in a
 * split are not writes.
 */

struct kv_key_state {
    enum kv_type type; /* KV_NONE: the key is absent */
    uint64_t expiry_ms;
    uint64_t row_bytes;
    uint32_t row_checksum; /* the checksum of the beginning of the key's own row */
    bool is_summed_whole;  /* the checksum covers all of the value */
};

struct kv_change {
    uint8_t db;
    struct kv_arg key;
    struct kv_key_state before, after;
};

/* kv_change_keeps_row - true if the value may be unchanged, false if it certainly differs. */
static inline bool
kv_change_keeps_row(const struct kv_change *change)
{
    return change->before.type == change->after.type &&
           change->before.row_bytes == change->after.row_bytes &&
           change->before.row_checksum == change->after.row_checksum;
}

struct kv_write {
    uint64_t time_ms;
    struct history_write_id id; /* the id of the write's first command */
    uint32_t last_position;
    uint64_t identity;  /* not 0, and equal for all parts of a unit */
    const char *name;   /* the name of the first command that changed something */
    const char *within; /* "MULTI", "transaction" or NULL */
    bool is_transaction;
    bool is_signed;        /* an undo made the write: see kv_command_is_signed */
    bool is_mixed;         /* it may include the changes of other units */
    uint32_t replaced_dbs; /* a bit for each database that was emptied or swapped */
    /* Read-only keyspaces. `before` is NULL unless the visitor's needs_before has asked for it. */
    struct keyspace *before, *after;
};

/* kv_write_each_change - visit each key that @write has changed, in a repeatable order. It may be
 * called several times during `on_write`, and may suspend. */
typedef void kv_change_fn(void *arg, const struct kv_write *write, const struct kv_change *change);
void kv_write_each_change(const struct kv_write *write, kv_change_fn *visit, void *arg);

/* kv_write_keeps_value - whether the key of @change has the same value as before @write, which must
 * have `before`. It reads the whole value only if the write has changed its pages. May suspend. */
bool kv_write_keeps_value(const struct kv_write *write, const struct kv_change *change);

/* The callbacks may suspend. Writes to one key are reported in order, but writes to different
 * partitions are not. */
struct kv_write_visitor {
    uint64_t from_ms; /* earlier writes need not be reported */
    /* Optional. Whether the next write needs `before`, which costs a copy of each row that it
     * changes. It is asked for each @key of the write, or once with NULL if its keys are unknown.
     */
    bool (*needs_before)(struct kv_write_visitor *visitor, uint64_t time_ms, uint8_t db,
                         const struct kv_arg *key);
    /* The visitor must reset its state, because a replay restarts on disk if memory runs out. */
    void (*on_begin)(struct kv_write_visitor *visitor);
    void (*on_write)(struct kv_write_visitor *visitor, const struct kv_write *write);
    /* Optional. @by_slot has the final keyspace of each slot. A failure fills @out_why. */
    int (*on_end)(struct kv_write_visitor *visitor, struct keyspace *const *by_slot,
                  char out_why[512]);
    /* Optional. @write, which has not ended yet, deletes a @key that is already absent. For a flush
     * of @db, @key is NULL. Without @is_whole, the write deletes only members of that key. */
    void (*on_absent)(struct kv_write_visitor *visitor, const struct kv_write *write, uint8_t db,
                      const struct kv_arg *key, bool is_whole);
    void (*on_short_memory)(void); /* as in struct replay_job */
    /* Set by the replay: the time span whose writes were all reported, and a gap within that span
     * whose writes may be missing (see struct replay). */
    uint64_t seen_from_ms, seen_until_ms, gap_from_ms, gap_until_ms;
};

/* kv_writes_replay - replay the pieces at @history up to @until. @dir is created and removed.
 * Suspends. **Returns** as replay_backup. */
int kv_writes_replay(const char *history, const struct moment *until, const char *dir,
                     struct kv_write_visitor *visitor, char out_why[512]) SKEIN_MUST_CHECK;

#endif
