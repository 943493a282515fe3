/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_KEYSPACE_H
#define KV_KEYSPACE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "kv/command/batch.h"
#include "kv/compat/plain_layout.h"
#include "table/table.h"

/*
 * The keys of the store: 16 databases in one ordered table, with log time. The rows are described
 * in docs/design/store.md:
 *
 *   'k' hash(6) key,   'l' space(5) hash(6) key      a key's value, in space 0 or another space
 *   'x' expiry(8) key, 'y' space(5) expiry(8) key    the index of expiries
 *   'h' space(5) expiry(8) key                       a hash, by the first expiry of its fields
 *   'p' object(6) page(6)                            a page of a large collection (tree.h)
 *   'g' prefix                                       rows with this prefix are garbage
 *   'f' name                                         a metadata row (kv_keyspace_meta_put)
 *
 * A database is a *space* of rows, so SWAPDB and FLUSHDB only change which space it uses. The
 * functions below work on the database `db`.
 *
 * All state is in the table or in plain fields, so a copy of the struct with an overlay as its
 * table is a valid fork.
 *
 * **Why the hash precedes the key.** SCAN's cursor is a number that clients may keep as a double.
 * It must name the same position on every member while keys come and go, without any state on the
 * server. If rows were sorted by key, no number could do that, because keys share long prefixes and
 * ranks shift. Rows are therefore sorted by a fixed 48-bit hash, which serves as the cursor. A step
 * returns all keys with hashes in [cursor, next cursor), so keys with the same hash come in one
 * step. A full SCAN thus returns every key that existed throughout, even across leader changes. The
 * hash also makes table keys differ in their first bytes, so lookups compare few keys. The price is
 * that KEYS and SCAN return keys in no useful order, as in Redis.
 *
 * **Failure.** When the table fails, for lack of memory or on a checksum mismatch, the keyspace no
 * longer matches the log. The first error code is kept in `failure`. Later calls do not crash, but
 * their results are meaningless, and the machine reports the failure before any client is answered.
 * An error reply would not be enough, because a member that skipped a committed write would differ
 * from the others. Only a read or a trial (trial.h) recovers from a lack of memory.
 *
 * **Time.** A key whose expiry is not after log time is absent for every function below, whether or
 * not it has been removed. Invariant: the 'x' entries are exactly the expiries of the 'k' entries.
 */

#define KEYSPACE_HASH_BYTES 6
#define KEYSPACE_HASH_MAX (((uint64_t)1 << 48) - 1)

/* The most bytes that precede a user's key in a table key. */
#define KEYSPACE_KEY_HEAD_BYTES_MAX 14
#define KEYSPACE_DELETIONS 64
#define KEYSPACE_EXPIRIES 128
#define KEYSPACE_SOON_MS 100u

/* These numbers are stored in the table, so they must not change. */
enum kv_type { KV_NONE, KV_STRING, KV_LIST, KV_SET, KV_ZSET, KV_HASH, KV_STREAM };

/* Receives keyspace events on every member, as the member applies a command. @kind is the event's
 * letter in Redis' notify-keyspace-events. Handlers must not suspend or use the keyspace. */
struct keyspace_listener {
    void *owner;
    void (*event)(void *owner, char kind, const char *name, uint8_t db, struct kv_arg key);
    /* Delivers @message to this node's subscribers, or if it is NULL only counts them. */
    uint64_t (*publish)(void *owner, bool sharded, struct kv_arg channel,
                        const struct kv_arg *message);
    /* Reports that @key was written or deleted in some database. If @key is NULL, any key may have
     * changed. @origin is the origin of the batch, or 0. */
    void (*changed)(void *owner, const struct kv_arg *key, uint64_t origin);
    /* Replies to INFO, PUBSUB or WAIT for a script. False if there is no server to ask. */
    bool (*answer)(void *owner, const struct kv_arg *argv, uint32_t argc, struct wire_writer *out);
    /* Reports that a snapshot has replaced the state. The changes that led to the snapshot are
     * never reported. */
    void (*loaded)(void *owner);
    /* Whether the server runs all scripts read-only (kv/server/conn/following.h). */
    bool (*is_following)(void *owner);
};

/* What the server needs to serve blocked clients (kv/server/blocking/blocking.h). Nothing that is
 * replicated depends on it. Handlers must not suspend or use the keyspace. */
struct keyspace_waiter {
    uint64_t id;
    uint64_t timeout_ms; /* 0 means no timeout */
    uint8_t db;
    enum kv_type type;
    const struct kv_arg *keys;
    uint32_t key_count;
    struct kv_arg group; /* the consumer group; empty for lists and sorted sets */
    bool claims;         /* the waiter also takes the entries that XNACK has released */
};
struct keyspace_observer {
    /* Reports that @key was written or deleted. If @key is NULL, any key may have changed. */
    void (*changed)(struct keyspace_observer *observer, uint8_t db, const struct kv_arg *key);
    /* A blocking command found nothing, and its client now waits. */
    void (*blocked)(struct keyspace_observer *observer, const struct keyspace_waiter *waiter);
    void (*unblocked)(struct keyspace_observer *observer, uint64_t id);
    /* During `changed`, the consumer group to which the change of a stream is confined, or NULL. */
    const struct kv_arg *only_group;
};

struct keyspace_db {
    uint64_t space;
    uint64_t key_count;      /* including expired keys that are not yet removed */
    uint64_t expiring_count; /* the number of entries in the index of expiries */
    /* A cache for kv_keyspace_count: `counted` index entries expire at or before counted_ms. */
    uint64_t counted_ms;
    uint64_t counted;
    uint64_t live_hash; /* a hint: where RANDOMKEY last found a key after a long search; or 0 */
};

struct keyspace_deletion {
    uint64_t hash; /* a hash of the space and the key */
    uint64_t version;
};

/* Which keys have expired lately (kv/machine/since.h). Each number is a value of expired_total. */
struct keyspace_expiries {
    uint64_t totals[KEYSPACE_EXPIRIES]; /* by a key's hash: the total after its last expiry */
    uint64_t noted_total;               /* the highest of those */
    uint64_t unrecorded_total;          /* expiries up to this one may be missing */
};

/* The earlier state with which a query compares the keys that it reads (kv/machine/since.h). */
struct keyspace_since {
    bool is_on;
    bool knows_nothing; /* every key may have changed */
    bool has_changed;   /* so may a key of the running command */
    uint64_t command_count, expired_total, time_ms;
};

struct kv_room;
struct txn_locks;

struct keyspace {
    struct table *table;
    uint64_t time_ms;
    /* The commands applied so far. A write stamps its key with the next number. */
    uint64_t command_count;
    uint64_t expired_total; /* keys that were removed because they expired */
    uint64_t evicted_total;
    struct kv_plain plain;
    uint8_t db; /* the database of the current command */
    struct keyspace_db dbs[KV_DB_COUNT];
    uint64_t space_count;   /* the number of spaces (see above) used so far */
    uint64_t object_count;  /* collections that were given pages so far */
    uint64_t garbage_count; /* the number of 'g' rows, which list garbage */
    /* Recent deletions, from which a transaction's coordinator learns that a key came and went. */
    struct keyspace_deletion deletions[KEYSPACE_DELETIONS];

    /* The remaining fields are not replicated. */
    /* Upper bounds on the length of any string and of any page of a collection
     * (kv/machine/cost/reply_bound.h). They decrease only when the table is cleared. */
    uint64_t string_bytes_max, page_bytes_max;
    bool loading;                   /* a snapshot is half loaded, so the table must not be read */
    uint64_t hit_count, miss_count; /* counts of the keys that read commands looked up */
    bool reading;                   /* a read command is running */
    bool may_have_marks;            /* false only if the table has no mark (watched.h) */
    bool is_remote;                 /* its keys are copies at a transaction's coordinator */
    uint64_t field_expiry_ms; /* no field expires before this; UINT64_MAX: there is no 'h' row */
    uint64_t query_ms;        /* the node's current time during a query, else 0 */
    /* Woken when something is set to expire within KEYSPACE_SOON_MS; may be NULL. */
    struct skein_waitq *expires_soon;
    uint64_t drawn; /* how many random numbers reads have used */
    /* A bit for each database in which kv_keyspace_count has had to visit many keys. */
    uint32_t walked_dbs;
    /* The bytes of values that were written, or read to their end. Scripts are charged steps for
     * them. */
    uint64_t worked_bytes;
    /* The part of worked_bytes that was not really copied, because a row was reused. Only the
     * script interpreter of release 0.1.0 is still charged for it. */
    uint64_t spared_bytes;
    bool may_yield;          /* set in the view of a long read, which may yield */
    uint64_t unpaused_ns;    /* the estimated work since the view last yielded */
    uint64_t new_page_count; /* pages created in the current batch */
    uint8_t *scratch;        /* table keys are put together here */
    int failure;             /* the first unexpected error code of the table, or 0 */
    struct keyspace_listener listener;
    struct keyspace_observer *observer; /* may be NULL */
    uint64_t origin;                    /* the current batch's origin (KV_INTERNAL_ORIGIN), or 0 */
    /* The locks of transactions, during the current batch. May be NULL. */
    const struct txn_locks *locks;
    /* For eviction (evict.h), or NULL. A copy of the keyspace must clear it, because a use of a key
     * may reallocate it. */
    struct keyspace_usage *usage;
    struct kv_room *room; /* the node's memory budget (trial.h); may be NULL */
    /* The running command's working memory, and its limit. The limit is 0, meaning none, while the
     * log is applied. */
    uint64_t work_bytes, work_bytes_max;
    struct keyspace_since since;
    struct keyspace_expiries expiries;
};

/* A zeroed entry is an absent key. */
struct keyspace_entry {
    struct bytes held; /* a reference to the buffer that `value` points into */
    const uint8_t *value;
    size_t value_bytes;
    uint64_t expiry_ms;       /* 0 if the key never expires */
    uint64_t field_expiry_ms; /* the earliest expiry of a hash's fields, or 0 if none expires */
    uint64_t version;         /* changes with every write; 0 if the row has none */
    enum kv_type type;
};

/* kv_keyspace_now_ms - the time from which replies count durations. Log time stands still between
 * writes, so a query uses its node's clock. Only log time decides which keys exist. */
static inline uint64_t
kv_keyspace_now_ms(const struct keyspace *keys)
{
    return keys->query_ms > keys->time_ms ? keys->query_ms : keys->time_ms;
}

/* kv_type_name - the name of @type, as the TYPE command replies it. */
const char *kv_type_name(enum kv_type type);

/* kv_keyspace_init - initialize @keys on @table, with all counters at zero. **Ownership**: takes
 * @table, which kv_keyspace_deinit closes. */
void kv_keyspace_init(struct keyspace *keys, struct table *table);
void kv_keyspace_deinit(struct keyspace *keys);

/* kv_keyspace_open_view - open a view of @keys as it is now, for reads that may suspend
 * (table/view.h). Close the view with kv_keyspace_deinit before @keys is closed. */
void kv_keyspace_open_view(struct keyspace *view, const struct keyspace *keys);

/* An empty keyspace in memory, for a command's intermediate results. Closing it passes any failure
 * on to @owner. */
struct keyspace *kv_keyspace_open_scratch(void);
void kv_keyspace_close_scratch(struct keyspace *scratch, struct keyspace *owner);

/* kv_keyspace_hash - the hash of @key, from 1 to KEYSPACE_HASH_MAX. */
uint64_t kv_keyspace_hash(struct kv_arg key);
/* kv_keyspace_mix - every bit of @value affects every bit of the result. */
uint64_t kv_keyspace_mix(uint64_t value);
/* kv_keyspace_table_key - write the table key of @key to @to, truncated to @room_bytes, and return
 * its length. @room_bytes must be at least KEYSPACE_KEY_HEAD_BYTES_MAX. */
size_t kv_keyspace_table_key(const struct keyspace *keys, struct kv_arg key, uint8_t *to,
                             size_t room_bytes);
/* kv_keyspace_event - report an event of the current database to the listener. */
void kv_keyspace_event(struct keyspace *keys, char kind, const char *name, struct kv_arg key);
/* kv_keyspace_pause - report that a read has worked for about @ns without using the table. A view
 * then yields from time to time, and fails if its fiber is cancelled. */
void kv_keyspace_pause(struct keyspace *keys, uint64_t ns);
/* kv_keyspace_advance - advance log time to @time_ms. An earlier time is ignored. */
void kv_keyspace_advance(struct keyspace *keys, uint64_t time_ms);
/* kv_keyspace_expire - remove at most @count_max keys that have expired, in the order of the index.
 */
void kv_keyspace_expire(struct keyspace *keys, size_t count_max);

/* kv_keyspace_get - read @key, or return false if it is absent. **Ownership**: after true, release
 * the entry with kv_keyspace_entry_deinit. */
bool kv_keyspace_get(struct keyspace *keys, struct kv_arg key, struct keyspace_entry *out_entry);
void kv_keyspace_entry_deinit(struct keyspace_entry *entry);
bool kv_keyspace_has(struct keyspace *keys, struct kv_arg key);
/* kv_keyspace_put - replace whatever @key holds by a string, @head followed by @tail. */
void kv_keyspace_put(struct keyspace *keys, struct kv_arg key, struct kv_arg head,
                     struct kv_arg tail, uint64_t expiry_ms);
/* kv_keyspace_update - give the key that was read as @old (zeroed if it was absent) a new value of
 * @type. The pages of the old value now belong to the new one. */
void kv_keyspace_update(struct keyspace *keys, struct kv_arg key, const struct keyspace_entry *old,
                        enum kv_type type, struct kv_arg head, struct kv_arg tail,
                        uint64_t expiry_ms);
/* kv_keyspace_set_expiry - set the expiry of the key that was read as @entry, and release
 * @entry. */
void kv_keyspace_set_expiry(struct keyspace *keys, struct kv_arg key, struct keyspace_entry *entry,
                            uint64_t expiry_ms);
/* kv_keyspace_adopt - store the value and expiry of @entry as @key. Its pages now belong to @key,
 * and so does its memory if its old key has been unlinked. */
void kv_keyspace_adopt(struct keyspace *keys, struct kv_arg key,
                       const struct keyspace_entry *entry);
/* kv_keyspace_unlink - remove the key that was read as @entry, but not its pages. */
void kv_keyspace_unlink(struct keyspace *keys, struct kv_arg key,
                        const struct keyspace_entry *entry);
/* kv_keyspace_deleted_since - was @key deleted after @command_count commands? Only the most recent
 * deletions are known. */
bool kv_keyspace_deleted_since(const struct keyspace *keys, struct kv_arg key,
                               uint64_t command_count);
/* kv_keyspace_last_deletion - a number that changes when @key is deleted. Deleting some other keys
 * changes it too. */
uint64_t kv_keyspace_last_deletion(const struct keyspace *keys, struct kv_arg key);
/* kv_keyspace_is_locked - whether a transaction has locked @key. If so, expiry must not remove its
 * rows. */
bool kv_keyspace_is_locked(const struct keyspace *keys, struct kv_arg key);

/* A string that is being changed. */
struct keyspace_edit {
    const uint8_t *data;
    size_t count;
    uint64_t expiry_ms;
    uint8_t *row;      /* this field and the next are private */
    size_t head_bytes; /* nonzero only if the row is edited in place in the table */
};
/* kv_keyspace_edit - make the string that was read as @old (zeroed if it was absent) writable, and
 * pad it with zeros to at least @bytes. This releases @old. The keyspace must not be used until
 * kv_keyspace_commit. Returns false if the keyspace has failed. */
bool kv_keyspace_edit(struct keyspace *keys, struct kv_arg key, struct keyspace_entry *old,
                      size_t bytes, struct keyspace_edit *out_edit);
/* kv_keyspace_write - call this before changing @count bytes at @offset of the edited string.
 * Returns a writable pointer to edit->data. */
uint8_t *kv_keyspace_write(struct keyspace *keys, const struct keyspace_edit *edit, size_t offset,
                           size_t count);
void kv_keyspace_commit(struct keyspace *keys, struct kv_arg key, const struct keyspace_edit *edit);

/* kv_keyspace_remove - remove @key, or return false if it was absent. */
bool kv_keyspace_remove(struct keyspace *keys, struct kv_arg key);
/* kv_keyspace_clear - remove the keys of all databases. Metadata rows remain. */
void kv_keyspace_clear(struct keyspace *keys);
/* kv_keyspace_flush - remove the keys of the current database, in O(1). */
void kv_keyspace_flush(struct keyspace *keys);
void kv_keyspace_swap(struct keyspace *keys, uint8_t a, uint8_t b);
/* kv_keyspace_collect - remove at most @count_max rows of deleted collections and databases. */
void kv_keyspace_collect(struct keyspace *keys, uint64_t count_max);

/* The first bytes of the names of metadata rows, beside those in kv/machine/libraries.h. */
#define KV_META_DRAWS 'r' /* u64: how often SPOP has drawn */
#define KV_META_SWAPS 's' /* watched.h, as is the next */
#define KV_META_MARK 'w'

/* Metadata rows, which are not keys and belong to no database. @name has at most KV_KEY_BYTES_MAX
 * bytes. kv_keyspace_meta_get returns false if the row is absent. **Ownership**: release the value
 * with bytes_unref. */
bool kv_keyspace_meta_get(struct keyspace *keys, struct kv_arg name, struct bytes *out_value);
void kv_keyspace_meta_put(struct keyspace *keys, struct kv_arg name, struct kv_arg value);
bool kv_keyspace_meta_remove(struct keyspace *keys, struct kv_arg name);
/* kv_keyspace_meta_each - visit the rows whose names begin with @prefix, in order. @visit must not
 * change the keyspace. */
typedef void kv_meta_fn(void *owner, struct kv_arg name, struct kv_arg value);
void kv_keyspace_meta_each(struct keyspace *keys, struct kv_arg prefix, kv_meta_fn *visit,
                           void *owner);

/* kv_keyspace_count - the number of unexpired keys. It takes amortised O(1), because each expiry is
 * counted only once. */
uint64_t kv_keyspace_count(struct keyspace *keys);
/* kv_keyspace_learn - carry the caches about expired keys over from a @copy of @keys, so that the
 * next copy need not walk those keys again. It always takes the copy's hints for RANDOMKEY. With
 * @may_walk, it also recounts the expired keys in each database where the copy had to walk them,
 * which can take as long as it took the copy. */
void kv_keyspace_learn(struct keyspace *keys, const struct keyspace *copy, bool may_walk);
/* kv_keyspace_expired_bound - an upper bound on the keys that have expired but are not removed yet.
 * It takes constant time, and is exact if they are few. With @uncounted, it bounds only those that
 * kv_keyspace_count would visit. */
uint64_t kv_keyspace_expired_bound(struct keyspace *keys, bool uncounted);
/* kv_keyspace_next_expiry_ms - the earliest expiry in any database, or UINT64_MAX if none. */
uint64_t kv_keyspace_next_expiry_ms(struct keyspace *keys);

/* A cursor over the unexpired keys, in hash order. The keyspace must not change while a cursor is
 * open. */
struct keyspace_cursor {
    struct keyspace *keys;
    struct table_cursor *cursor;
    uint64_t space;
    /* Set this after opening to keep each step short. In a long run of expired keys, the cursor
     * then sometimes returns a placeholder item of type KV_NONE, which has only a hash. */
    bool is_bounded;
};
struct keyspace_item {
    uint64_t hash;
    struct kv_arg key;
    struct kv_arg value;
    uint64_t expiry_ms;
    uint64_t version;
    enum kv_type type;
};
/* kv_keyspace_cursor_open - open @cursor at the first key whose hash is at least @hash. */
void kv_keyspace_cursor_open(struct keyspace *keys, struct keyspace_cursor *cursor, uint64_t hash);
/* kv_keyspace_cursor_next - read the next key, or return false at the end. */
bool kv_keyspace_cursor_next(struct keyspace_cursor *cursor, struct keyspace_item *out_item);
void kv_keyspace_cursor_close(struct keyspace_cursor *cursor);

/* kv_keyspace_first_expiring - append to @out_key the first key that expires at or after @from_ms.
 * Returns its expiry, or UINT64_MAX if there is no such key. */
uint64_t kv_keyspace_first_expiring(struct keyspace *keys, uint64_t from_ms,
                                    struct wire_writer *out_key);

/* kv_keyspace_each_expiring - visit keys in order of expiry, until @visit returns false. */
void kv_keyspace_each_expiring(struct keyspace *keys,
                               bool (*visit)(void *owner, struct kv_arg key, uint64_t expiry_ms),
                               void *owner);

/* ---- saving and loading (keyspace_state.c) ---- */

/* kv_keyspace_reset - give @keys the state of a new keyspace. */
void kv_keyspace_reset(struct keyspace *keys);
/* kv_keyspace_save - append the counters, the databases and the recent deletions. */
void kv_keyspace_save(const struct keyspace *keys, struct wire_writer *out);
/* kv_keyspace_restore - read what kv_keyspace_save wrote. Returns false if it is malformed. */
bool kv_keyspace_restore(struct keyspace *keys, struct wire_reader *in);

/* Counts of the rows of a table that is being loaded. The caller zeroes it first. */
struct keyspace_tally {
    struct {
        uint64_t key_count, expiring_count, index_count;
        uint64_t hash_count, hash_index_count; /* for hashes with expiring fields */
    } dbs[KV_DB_COUNT];
    uint64_t garbage_count;
    bool is_unfinished; /* the table has the row ROW_UNFINISHED, which sorts first */
};
/* kv_keyspace_check_entry - check that the row just loaded is well formed and, if it is an index
 * entry, that it belongs to a key. Rows must come in key order. **Returns** 0 or
 * -SKEIN_ECORRUPT. */
int kv_keyspace_check_entry(struct keyspace *keys, struct bytes key, struct bytes value,
                            struct keyspace_tally *tally) SKEIN_MUST_CHECK;
/* kv_keyspace_loaded - adopt the counts in @tally after the last row. **Returns** 0 or
 * -SKEIN_ECORRUPT. */
int kv_keyspace_loaded(struct keyspace *keys, const struct keyspace_tally *tally) SKEIN_MUST_CHECK;

#endif
