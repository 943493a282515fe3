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
 * in docs/design/0043-data-types.md:
 *
 *   'k' hash(6) key,   'l' space(5) hash(6) key      a key's value, in space 0 or another space
 *   'x' expiry(8) key, 'y' space(5) expiry(8) key    the index of expiries
 *   'h' space(5) expiry(8) key                       a hash, by the first expiry of its fields
 *   'p' object(6) page(6)                            a page of a large collection (tree.h)
 *   'g' prefix                                       rows with this prefix are garbage
 *   'f' name                                         a row that is no key (kv_keyspace_meta_put)
 *
 * A database is a *space* of rows, so SWAPDB and FLUSHDB only change which space it uses. The
 * functions below work on the database `db`.
 *
 * All state is in the table or in plain fields, so a copy of the struct with an overlay as its
 * table is a valid fork.
 *
 * **Why the hash stands before the key.** SCAN's cursor is a number that clients keep as a double,
 * and it has to name a place in the keyspace that stays where it is while keys come and go, on
 * every member, without memory of the scan. In the order of the keys' own bytes no number can (keys
 * share long beginnings, ranks shift). In the order of a fixed 48-bit hash the hash itself can: a
 * step returns all keys with hashes in [cursor, next cursor), so a full SCAN returns every key that
 * was there throughout, across leader changes, however long the common beginnings are. Keys with
 * one hash are returned in one step. The hash also makes the first bytes of a table key
 * distinguish, so lookups compare few keys. Price: KEYS and SCAN are in no useful order, as in
 * Redis.
 *
 * **Failure.** When the table fails (memory is out, a checksum does not match) the keyspace is not
 * what the log says any more. The first code stays in failure, every call goes on without a crash,
 * and nothing they say counts: the machine reports it before anybody is answered. An error as a
 * reply would not do: a member that skipped a committed write would differ from the others. Only a
 * read or a trial (trial.h) recovers from a lack of memory.
 *
 * **Time.** A key whose expiry is not after log time is absent for every function below, whether or
 * not it has been removed. Invariant: the 'x' entries are exactly the expiries of the 'k' entries.
 */

#define KEYSPACE_HASH_BYTES 6
#define KEYSPACE_HASH_MAX (((uint64_t)1 << 48) - 1)

/* The most that precedes a user's key in a table key. */
#define KEYSPACE_KEY_HEAD_BYTES_MAX 14
#define KEYSPACE_DELETIONS 64
#define KEYSPACE_SOON_MS 100u

/* These numbers are stored. */
enum kv_type { KV_NONE, KV_STRING, KV_LIST, KV_SET, KV_ZSET, KV_HASH, KV_STREAM };

/* Keyspace events, on every member as it applies a command. @kind is the event's letter in Redis'
 * notify-keyspace-events. Handlers must not suspend or use the keyspace. */
struct keyspace_listener {
    void *owner;
    void (*event)(void *owner, char kind, const char *name, uint8_t db, struct kv_arg key);
    /* Delivers @message to this node's subscribers, or if it is NULL only counts them. */
    uint64_t (*publish)(void *owner, bool sharded, struct kv_arg channel,
                        const struct kv_arg *message);
    /* @key of some database was written or deleted. NULL: any key may have been. @origin: of the
     * batch, or 0. */
    void (*changed)(void *owner, const struct kv_arg *key, uint64_t origin);
    /* Replies to INFO, PUBSUB or WAIT for a script. False if there is no server to ask. */
    bool (*answer)(void *owner, const struct kv_arg *argv, uint32_t argc, struct wire_writer *out);
    /* A snapshot has replaced the state, so whatever led to it was never reported. */
    void (*loaded)(void *owner);
};

/* What the server needs to serve blocked clients (kv/server/blocking.h). Nothing that is
 * replicated depends on it. Handlers must not suspend or use the keyspace. */
struct keyspace_waiter {
    uint64_t id;
    uint64_t timeout_ms; /* 0: none */
    uint8_t db;
    enum kv_type type;
    const struct kv_arg *keys;
    uint32_t key_count;
    struct kv_arg group; /* the consumer group; empty for lists and sorted sets */
    bool claims;         /* it also takes the entries that XNACK has released */
};
struct keyspace_observer {
    /* @key was written or deleted. NULL: any key may have been. */
    void (*changed)(struct keyspace_observer *observer, uint8_t db, const struct kv_arg *key);
    /* A blocking command found nothing, and its client now waits. */
    void (*blocked)(struct keyspace_observer *observer, const struct keyspace_waiter *waiter);
    void (*unblocked)(struct keyspace_observer *observer, uint64_t id);
};

struct keyspace_db {
    uint64_t space;
    uint64_t key_count;      /* including expired keys that are not yet removed */
    uint64_t expiring_count; /* index entries */
    /* A memo for kv_keyspace_count: how many index entries are at or before counted_ms. */
    uint64_t counted_ms;
    uint64_t counted;
    uint64_t live_hash; /* a hint: where RANDOMKEY last found a key after a long search; or 0 */
};

struct keyspace_deletion {
    uint64_t hash; /* of space and key */
    uint64_t version;
};

struct kv_room;
struct txn_locks;

struct keyspace {
    struct table *table;
    uint64_t time_ms;
    uint64_t command_count; /* applied so far; a write stamps its key with the next number */
    uint64_t expired_total; /* removed because of their expiry */
    uint64_t evicted_total;
    struct kv_plain plain;
    uint8_t db; /* of the current command */
    struct keyspace_db dbs[KV_DB_COUNT];
    uint64_t space_count;   /* spaces used so far */
    uint64_t object_count;  /* collections that were given pages so far */
    uint64_t garbage_count; /* 'g' rows */
    /* Recent deletions, so that WATCH notices a key that came and went. */
    struct keyspace_deletion deletions[KEYSPACE_DELETIONS];

    /* The rest is not replicated. */
    /* No string, and no page of a collection, is longer than these (kv/machine/reply_bound.h). They
     * fall only when the table is cleared. */
    uint64_t string_bytes_max, page_bytes_max;
    bool loading;                   /* a snapshot is half loaded, so the table must not be read */
    uint64_t hit_count, miss_count; /* of the keys that read commands looked up */
    bool reading;                   /* a read command is running */
    uint64_t field_expiry_ms; /* no field expires before this; UINT64_MAX: there is no 'h' row */
    uint64_t query_ms;        /* the present during a query, else 0 */
    /* Woken when something is set to expire within KEYSPACE_SOON_MS; may be NULL. */
    struct skein_waitq *expires_soon;
    uint64_t drawn;      /* random numbers that reads have used */
    uint32_t walked_dbs; /* a bit for each in which kv_keyspace_count has had to visit many keys */
    /* Of values written, or read to their end: what a script pays for. */
    uint64_t worked_bytes;
    uint64_t spared_bytes; /* of those, what was not touched; the frozen interpreter pays for it */
    bool may_yield;        /* this is a view, for one long read */
    uint64_t unpaused_ns;  /* of expected work since it yielded */
    uint64_t new_page_count; /* in the current batch */
    uint8_t *scratch;        /* table keys are put together here */
    int failure;             /* the table's first code that was none of the expected; 0: none */
    struct keyspace_listener listener;
    struct keyspace_observer *observer; /* may be NULL */
    uint64_t origin;                    /* of the current batch (KV_INTERNAL_ORIGIN), or 0 */
    const struct txn_locks *locks;      /* of transactions, during the current batch; may be NULL */
    struct keyspace_usage *usage;       /* for eviction (evict.h); may be NULL */
    struct kv_room *room;               /* the node's (trial.h); may be NULL */
    /* The running command's working memory, and its limit; 0 while the log is applied. */
    uint64_t work_bytes, work_bytes_max;
};

/* A zeroed entry is an absent key. */
struct keyspace_entry {
    struct bytes held; /* a reference: what value points into */
    const uint8_t *value;
    size_t value_bytes;
    uint64_t expiry_ms;       /* 0: never */
    uint64_t field_expiry_ms; /* the first of a hash's fields; 0: none has one */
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

/* kv_type_name - as TYPE replies. */
const char *kv_type_name(enum kv_type type);

/* kv_keyspace_init - **Ownership**: takes @table, which is closed by deinit. */
void kv_keyspace_init(struct keyspace *keys, struct table *table);
void kv_keyspace_deinit(struct keyspace *keys);

/* kv_keyspace_open_view - @keys as it is now, for reads that may suspend (table/view.h). Close it
 * with kv_keyspace_deinit, before @keys. */
void kv_keyspace_open_view(struct keyspace *view, const struct keyspace *keys);

/* An empty keyspace in memory, for a command's intermediate results. Closing it passes any failure
 * on to @owner. */
struct keyspace *kv_keyspace_open_scratch(void);
void kv_keyspace_close_scratch(struct keyspace *scratch, struct keyspace *owner);

/* kv_keyspace_hash - 1 .. KEYSPACE_HASH_MAX. */
uint64_t kv_keyspace_hash(struct kv_arg key);
/* kv_keyspace_mix - every bit of @value affects every bit of the result. */
uint64_t kv_keyspace_mix(uint64_t value);
/* kv_keyspace_table_key - write the table key of @key, cut off at @room_bytes, which are at least
 * KEYSPACE_KEY_HEAD_BYTES_MAX. Returns its length. */
size_t kv_keyspace_table_key(const struct keyspace *keys, struct kv_arg key, uint8_t *to,
                             size_t room_bytes);
/* kv_keyspace_event - report an event of the current database to the listener. */
void kv_keyspace_event(struct keyspace *keys, char kind, const char *name, struct kv_arg key);
/* kv_keyspace_pause - a read has spent about @ns without using the table. A view yields now and
 * then, and fails if its fiber is cancelled. */
void kv_keyspace_pause(struct keyspace *keys, uint64_t ns);
/* kv_keyspace_advance - log time never goes back. */
void kv_keyspace_advance(struct keyspace *keys, uint64_t time_ms);
/* kv_keyspace_expire - remove at most @count_max keys that have expired, in the order of the index.
 */
void kv_keyspace_expire(struct keyspace *keys, size_t count_max);

/* kv_keyspace_get - false: absent. **Ownership**: kv_keyspace_entry_deinit when true. */
bool kv_keyspace_get(struct keyspace *keys, struct kv_arg key, struct keyspace_entry *out_entry);
void kv_keyspace_entry_deinit(struct keyspace_entry *entry);
bool kv_keyspace_has(struct keyspace *keys, struct kv_arg key);
/* kv_keyspace_put - replace whatever @key holds by a string, @head followed by @tail. */
void kv_keyspace_put(struct keyspace *keys, struct kv_arg key, struct kv_arg head,
                     struct kv_arg tail, uint64_t expiry_ms);
/* kv_keyspace_update - give the key that was read as @old (zeroed: absent) a new value of @type.
 * The pages of the old value now belong to the new one. */
void kv_keyspace_update(struct keyspace *keys, struct kv_arg key, const struct keyspace_entry *old,
                        enum kv_type type, struct kv_arg head, struct kv_arg tail,
                        uint64_t expiry_ms);
/* kv_keyspace_set_expiry - of the key that was read as @entry, which this releases. */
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
/* kv_keyspace_last_deletion - a number that changes when @key is deleted, and with some others. */
uint64_t kv_keyspace_last_deletion(const struct keyspace *keys, struct kv_arg key);
/* kv_keyspace_is_locked - a transaction counts on the rows of @key, so expiry must leave them. */
bool kv_keyspace_is_locked(const struct keyspace *keys, struct kv_arg key);

/* A string that is being changed. */
struct keyspace_edit {
    const uint8_t *data;
    size_t count;
    uint64_t expiry_ms;
    uint8_t *row;      /* private, as is the next */
    size_t head_bytes; /* 0 unless the row is the table's own */
};
/* kv_keyspace_edit - make the string that was read as @old (zeroed: absent) writable, and pad it
 * with zeros to at least @bytes. This releases @old. The keyspace must not be used until the
 * commit. false: the keyspace has failed. */
bool kv_keyspace_edit(struct keyspace *keys, struct kv_arg key, struct keyspace_entry *old,
                      size_t bytes, struct keyspace_edit *out_edit);
/* kv_keyspace_write - permit changing @count bytes from @offset on. Returns edit->data. */
uint8_t *kv_keyspace_write(struct keyspace *keys, const struct keyspace_edit *edit, size_t offset,
                           size_t count);
void kv_keyspace_commit(struct keyspace *keys, struct kv_arg key, const struct keyspace_edit *edit);

/* kv_keyspace_remove - false: it was absent. */
bool kv_keyspace_remove(struct keyspace *keys, struct kv_arg key);
/* kv_keyspace_clear - remove the keys of all databases. Rows that are no keys remain. */
void kv_keyspace_clear(struct keyspace *keys);
/* kv_keyspace_flush - remove the keys of the current database, in O(1). */
void kv_keyspace_flush(struct keyspace *keys);
void kv_keyspace_swap(struct keyspace *keys, uint8_t a, uint8_t b);
/* kv_keyspace_collect - remove at most @count_max rows of deleted collections and databases. */
void kv_keyspace_collect(struct keyspace *keys, uint64_t count_max);

/* Rows that are no keys and belong to no database. @name has at most
 * KV_KEY_BYTES_MAX bytes. get: false if absent. **Ownership**: bytes_unref. */
bool kv_keyspace_meta_get(struct keyspace *keys, struct kv_arg name, struct bytes *out_value);
void kv_keyspace_meta_put(struct keyspace *keys, struct kv_arg name, struct kv_arg value);
bool kv_keyspace_meta_remove(struct keyspace *keys, struct kv_arg name);
/* kv_keyspace_meta_each - visit the rows whose names begin with @prefix, in order. @visit must not
 * change the keyspace. */
typedef void kv_meta_fn(void *owner, struct kv_arg name, struct kv_arg value);
void kv_keyspace_meta_each(struct keyspace *keys, struct kv_arg prefix, kv_meta_fn *visit,
                           void *owner);

/* kv_keyspace_count - keys present. Amortised O(1): each expiry is counted once. */
uint64_t kv_keyspace_count(struct keyspace *keys);
/* kv_keyspace_learn - keep what a @copy of @keys has found out about expired keys, so that the next
 * copy need not walk them again. With @may_walk, that can take as long as it took the copy. */
void kv_keyspace_learn(struct keyspace *keys, const struct keyspace *copy, bool may_walk);
/* kv_keyspace_expired_bound - at most how many keys have expired and are not removed yet. It takes
 * constant time, and is exact if they are few. With @uncounted, how many of them kv_keyspace_count
 * would visit at most. */
uint64_t kv_keyspace_expired_bound(struct keyspace *keys, bool uncounted);
/* kv_keyspace_next_expiry_ms - of all databases; UINT64_MAX: none. */
uint64_t kv_keyspace_next_expiry_ms(struct keyspace *keys);

/* The keys present, in the order of the hash. No change to the keyspace while one is open. */
struct keyspace_cursor {
    struct keyspace *keys;
    struct table_cursor *cursor;
    uint64_t space;
    /* Set it after opening, and each step is short: a long run of expired keys then yields an item
     * of KV_NONE now and then, which has only its hash. */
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
/* kv_keyspace_cursor_open - at the first key with a hash >= @hash. */
void kv_keyspace_cursor_open(struct keyspace *keys, struct keyspace_cursor *cursor, uint64_t hash);
/* kv_keyspace_cursor_next - false at the end. */
bool kv_keyspace_cursor_next(struct keyspace_cursor *cursor, struct keyspace_item *out_item);
void kv_keyspace_cursor_close(struct keyspace_cursor *cursor);

/* kv_keyspace_first_expiring - the first key that expires at or after @from_ms, appended to
 * @out_key. Returns its expiry; UINT64_MAX: there is none. */
uint64_t kv_keyspace_first_expiring(struct keyspace *keys, uint64_t from_ms,
                                    struct wire_writer *out_key);

/* kv_keyspace_each_expiring - visit keys in order of expiry, until @visit returns false. */
void kv_keyspace_each_expiring(struct keyspace *keys,
                               bool (*visit)(void *owner, struct kv_arg key, uint64_t expiry_ms),
                               void *owner);

/* ---- saving and loading (keyspace_state.c) ---- */

/* kv_keyspace_reset - the state of a new keyspace. */
void kv_keyspace_reset(struct keyspace *keys);
/* kv_keyspace_save - append the counters, the databases and the recent deletions. */
void kv_keyspace_save(const struct keyspace *keys, struct wire_writer *out);
/* kv_keyspace_restore - read them. false: they are malformed. */
bool kv_keyspace_restore(struct keyspace *keys, struct wire_reader *in);

/* What the rows of a table that is being loaded add up to. Zeroed at first. */
struct keyspace_tally {
    struct {
        uint64_t key_count, expiring_count, index_count;
        uint64_t hash_count, hash_index_count; /* with expiring fields */
    } dbs[KV_DB_COUNT];
    uint64_t garbage_count;
    bool is_unfinished; /* it has ROW_UNFINISHED, which comes first */
};
/* kv_keyspace_check_entry - is the row that was just loaded, in key order, well formed, and does an
 * index entry belong to a key? **Returns** 0 or -SKEIN_ECORRUPT. */
int kv_keyspace_check_entry(struct keyspace *keys, struct bytes key, struct bytes value,
                            struct keyspace_tally *tally) SKEIN_MUST_CHECK;
/* kv_keyspace_loaded - take over the counts after the last row. 0 or -SKEIN_ECORRUPT. */
int kv_keyspace_loaded(struct keyspace *keys, const struct keyspace_tally *tally) SKEIN_MUST_CHECK;

#endif
