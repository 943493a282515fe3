/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_TXN_REMOTE_H
#define KV_TXN_REMOTE_H

#include "kv/server/txn/attempt.h"

/*
 * A keyspace whose table fetches rows from their partitions when a command first touches them, so
 * calls to it may suspend. remote.c has the table, its states and their invariants.
 *
 * Space n below KV_DB_COUNT shows what was database n when the transaction began. Any later space
 * is empty. Collections are renumbered here, because the numbers of two partitions can collide. The
 * indexes of expiries and the garbage are left to the partitions, and are not kept here.
 */

enum kv_remote_state {
    KV_REMOTE_OPENED,    /* the first round, which sets the time, is still to come */
    KV_REMOTE_RUNNING,   /* commands may run */
    KV_REMOTE_DISCARDED, /* this run is given up, and kv_remote_rewind begins another */
    KV_REMOTE_FAILED     /* the attempt ends with kv_remote.failure */
};

/* A row as its partition has it. */
struct kv_remote_row {
    struct bytes name, value; /* an absent key has no value */
    bool is_checked;          /* the key was read without its lock, so it must be validated */
};

/* A collection with pages. It is zeroed if this transaction has created it. */
struct kv_remote_object {
    struct kv_sub_batch *sub; /* the collection's partition */
    struct bytes key;
    uint64_t space, version;
    bool lacks_pages;
    uint64_t next_page; /* kv_remote_sweep has fetched all pages with lower numbers */
    uint32_t miss_count;
    /* Used only for a forecast: the collection's entries, and the entries and bytes of the pages
     * fetched so far. */
    uint64_t entry_count, sampled_count, sampled_bytes;
};

/* What the running command is certain to do (forecast.c). */
struct kv_forecast {
    uint64_t unread_count; /* the entries that the command has yet to fetch */
    /* When timing began, and the entries fetched since then. */
    uint64_t timed_since_ns, timed_count;
    /* The command's result is as large as each of its sources. */
    bool stores_sources;
    bool is_alone; /* no later command can remove that result before it is emitted */
};

/* What a run has emitted before its end (remote_emit.c). The tables are opened when needed. */
struct kv_emitted {
    struct table *keys;      /* the name of a key's row -> struct emission */
    struct table *deferred;  /* the same -> struct kv_unit; and the pages changed meanwhile */
    uint64_t repeated_bytes; /* the writes for keys that had been emitted before */
};

#define KV_REMOTE_UNCHANGED_BYTES 1u

struct kv_remote {
    struct table table;
    struct table_ops ops;
    struct keyspace keys;
    enum kv_remote_state state;
    int failure;
    struct kv_attempt *attempt;
    struct kv_sub_batch *home; /* the partition that gets the requests which name no key */
    uint8_t *name;             /* a buffer for a row's key */
    size_t name_capacity;
    uint64_t change_count, use_count;

    /* The rows that the partitions have sent. They are kept from one run to the next. */
    struct kv_remote_row *fetched;
    size_t fetched_count, fetched_capacity;
    uint64_t fetched_bytes;
    struct kv_remote_object *objects; /* indexed by the coordinator's own collection numbers */
    size_t object_count, object_capacity;
    struct kv_times times; /* the times from all answers, and from the keys that this run can see */
    uint64_t written_ms;   /* no key that has been fetched was written after this */
    uint64_t seed;         /* the seed of the random numbers, which is the same in every run */
    bool has_all_meta;

    /* The state of the current run. */
    struct table *rows;
    struct table *known; /* keys of rows that are in `rows`, absent, or wanted */
    /* The keys of rows changed since the last kv_remote_emit. In a group, the value is the u64
     * origin of the client that alone has changed the key, and is otherwise empty. A key that has
     * only kv_remote_note_deletion has KV_REMOTE_UNCHANGED_BYTES instead. */
    struct table *dirty;
    struct table *changed; /* the rows of all keys that it has changed; NULL if not recorded */
    struct kv_remote_row *wanted; /* the keys to fetch in the next round */
    size_t wanted_count, wanted_capacity;
    uint32_t misses_left; /* how many more rounds this run may wait for missing keys */
    size_t guess_count_max;
    bool reads_whole; /* the running command will need all pages of its keys */
    struct kv_forecast forecast;
    struct kv_emitted emitted;
};

/* Whether this run has ended early. Its commands then find the keyspace failed. */
static inline bool
kv_remote_is_stopped(const struct kv_remote *remote)
{
    return remote->state == KV_REMOTE_DISCARDED || remote->state == KV_REMOTE_FAILED;
}

/* Whether this run has gone on as if the wanted keys were absent. */
static inline bool
kv_remote_has_guessed(const struct kv_remote *remote)
{
    return remote->wanted_count > 0;
}

/* ---- remote.c ---- */

/* kv_remote_open - open the remote keyspace of @attempt. **Ownership**: free it with
 * kv_remote_close. */
struct kv_remote *kv_remote_open(struct kv_attempt *attempt, struct kv_sub_batch *home);
void kv_remote_close(struct kv_remote *remote);
/* kv_remote_fail - end the attempt if @rc is an error. It does nothing if the run has already
 * stopped. */
void kv_remote_fail(struct kv_remote *remote, int rc);
/* kv_remote_discard - give this run up, unless it has stopped. */
void kv_remote_discard(struct kv_remote *remote);
/* kv_remote_limit - fail if @bytes that were fetched or written exceed the budget or the available
 * memory. */
void kv_remote_limit(struct kv_remote *remote, uint64_t bytes);
/* kv_remote_spend - call kv_attempt_spend. Returns false if the run has stopped, for this or any
 * other reason. */
bool kv_remote_spend(struct kv_remote *remote, size_t bytes) SKEIN_MUST_CHECK;
/* kv_remote_limit_rows - like kv_remote_limit, for the rows of this run. */
void kv_remote_limit_rows(struct kv_remote *remote);
/* kv_remote_check_work - fail if the attempt has become too large to go on (large.c). */
void kv_remote_check_work(struct kv_remote *remote);

/* kv_remote_note - add a row's key to the set `known` or `dirty`. */
void kv_remote_note(struct kv_remote *remote, struct table *set, struct bytes name);
/* kv_remote_note_deletion - have the absent key @name emitted. This changes nothing, so it breaks
 * no WATCH, and a key that is dirty already keeps its origin. */
void kv_remote_note_deletion(struct kv_remote *remote, struct bytes name);
bool kv_remote_knows(const struct kv_remote *remote, struct bytes name);
/* kv_remote_record_changes - make kv_remote_has_changed available. Call it before the first run. */
void kv_remote_record_changes(struct kv_remote *remote);
/* kv_remote_has_changed - whether this run has written or removed the key whose row is @name. */
bool kv_remote_has_changed(const struct kv_remote *remote, struct bytes name);
/* kv_remote_show - let this run see a row. */
void kv_remote_show(struct kv_remote *remote, struct bytes name, struct bytes value);
/* kv_remote_keep - keep a fetched row for later runs. **Ownership**: takes its references. */
void kv_remote_keep(struct kv_remote *remote, struct kv_remote_row row);
/* kv_remote_ask - run a round with one query. Suspends. Returns false if the run has stopped. */
bool kv_remote_ask(struct kv_remote *remote, struct kv_sub_batch *sub, uint8_t db,
                   enum kv_fetch_op op, const struct kv_arg *argv, uint32_t argc,
                   struct wire_reader *out_rest);

/* ---- remote_keys.c ---- */

/* kv_remote_name_key - the table key of the row that holds @key. It is valid until the next
 * call. */
struct bytes kv_remote_name_key(struct kv_remote *remote, uint64_t space, struct kv_arg key);
/* kv_remote_split - split the table key of a key's row into the space and the user's key. Returns
 * false for other rows. */
bool kv_remote_split(struct bytes name, uint64_t *out_space, struct kv_arg *out_key);
/* kv_remote_want_key - fetch @key with the next round, unless it is known. */
void kv_remote_want_key(struct kv_remote *remote, uint64_t space, struct kv_arg key);
/* kv_remote_want - like kv_remote_want_key, for the keys of a command in the current database. */
void kv_remote_want(struct kv_remote *remote, const struct kv_command *command,
                    const struct kv_arg *argv, uint32_t argc);
/* kv_remote_start - run the first round, after which commands may run. Suspends. */
void kv_remote_start(struct kv_remote *remote);
/* kv_remote_miss - a running command needs the wanted keys: fetch them, or guess that they are
 * absent. Suspends. */
void kv_remote_miss(struct kv_remote *remote);
/* kv_remote_rewind - undo all commands and fetch the guessed keys, for another run at @time_ms.
 * Suspends. */
void kv_remote_rewind(struct kv_remote *remote, uint64_t time_ms);

/* ---- remote_pages.c; these suspend ---- */

/* kv_remote_fetch_page - fetch the page whose row has the key @name, and perhaps further ones. */
void kv_remote_fetch_page(struct kv_remote *remote, struct bytes name);
/* kv_remote_sweep - fetch all pages of collection @id that are not fetched yet. */
void kv_remote_sweep(struct kv_remote *remote, uint64_t id);
/* kv_remote_fetch_meta - fetch one row of the function libraries, or all of them if @name is
 * NULL. */
void kv_remote_fetch_meta(struct kv_remote *remote, const struct kv_arg *name);

/* ---- watch.c ---- */

/* kv_remote_passes_guard - whether the current request of a group may run, given its guard. */
bool kv_remote_passes_guard(struct kv_remote *remote, const struct kv_arg *argv, uint32_t argc);

/* ---- forecast.c ---- */

/* kv_remote_begin_forecast - call this before each command, once its wanted keys have been
 * fetched. */
void kv_remote_begin_forecast(struct kv_remote *remote, const struct kv_command *command,
                              const struct kv_arg *argv, uint32_t argc, bool is_alone);
/* kv_remote_sample - add @page of @object, which has just arrived, to the forecast's sample. */
void kv_remote_sample(struct kv_remote *remote, struct kv_remote_object *object, struct bytes page);
/* kv_remote_check_forecast - call this after fetching pages of @object. It fails the attempt if the
 * forecast shows that the command cannot succeed. */
void kv_remote_check_forecast(struct kv_remote *remote, const struct kv_remote_object *object);

/* ---- remote_emit.c ---- */

/* kv_remote_emit - add the changes and events since the last call to the writes. With @is_last,
 * no further command will run. Suspends. */
void kv_remote_emit(struct kv_remote *remote, bool is_last);
/* kv_remote_emit_unit - call this at the end of a unit that is not the last. It emits that unit's
 * changes, unless the run has guessed. Suspends. */
void kv_remote_emit_unit(struct kv_remote *remote);
/* kv_remote_forget_emitted - call this when the run's writes are dropped or no longer needed. */
void kv_remote_forget_emitted(struct kv_remote *remote);
/* Implements the keyspace's listener.event. */
void kv_remote_on_event(void *remote, char kind, const char *name, uint8_t db, struct kv_arg key);

#endif
