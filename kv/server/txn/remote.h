/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_TXN_REMOTE_H
#define KV_TXN_REMOTE_H

#include "kv/server/txn/attempt.h"

/*
 * A keyspace whose table fetches rows from their partitions when a command first touches them, so
 * that its calls suspend. remote.c has the table, its states and their invariants.
 *
 * Space n below KV_DB_COUNT shows what was database n when the transaction began; a later space is
 * empty. Collections get numbers of their own here, because those of two partitions collide. The
 * indexes of expiries and the garbage are the partitions' business, and are not kept.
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
    bool is_checked;          /* a key that was read without its lock */
};

/* A collection with pages. It is zeroed if this transaction has created it. */
struct kv_remote_object {
    struct kv_sub_batch *sub; /* its partition */
    struct bytes key;
    uint64_t space, version;
    bool lacks_pages;
    uint64_t next_page; /* the sweep has fetched all pages with lower numbers */
    uint32_t miss_count;
    bool has_left; /* its key has been given another value, so the partition drops its pages */
    /* Only if a forecast covers it: its entries, and those of the pages that have come. */
    uint64_t entry_count, sampled_count, sampled_bytes;
};

/* What the running command is certain to do (forecast.c). */
struct kv_forecast {
    uint64_t unread_count;                /* entries that it has yet to fetch */
    uint64_t timed_since_ns, timed_count; /* and those that have come since then */
    bool stores_sources;                  /* its result is as large as each of its sources */
    bool is_alone; /* so no later command removes that result before it is emitted */
};

struct kv_remote {
    struct table table;
    struct table_ops ops;
    struct keyspace keys;
    enum kv_remote_state state;
    int failure;
    struct kv_attempt *attempt;
    struct kv_sub_batch *home; /* the partition that gets the requests which name no key */
    uint8_t *name;             /* room for a row's key */
    size_t name_capacity;
    uint64_t change_count, use_count;

    /* What the partitions have sent, which outlasts a run. */
    struct kv_remote_row *fetched;
    size_t fetched_count, fetched_capacity;
    uint64_t fetched_bytes;
    struct kv_remote_object *objects; /* indexed by the coordinator's own collection numbers */
    size_t object_count, object_capacity;
    struct kv_times times; /* of all answers, and of the keys that this run can see */
    uint64_t written_ms;   /* no key that has been fetched was written after this */
    uint64_t seed;         /* of every run's random numbers */
    bool has_all_meta;

    /* The present run. */
    struct table *rows;
    struct table *known;          /* keys of rows that are in `rows`, absent, or wanted */
    struct table *dirty;          /* keys of rows changed since the last kv_remote_emit */
    struct kv_remote_row *wanted; /* the keys of the next round */
    size_t wanted_count, wanted_capacity;
    uint32_t misses_left; /* rounds for keys that it may still wait for */
    size_t guess_count_max;
    bool reads_whole; /* the running command will need all pages of its keys */
    struct kv_forecast forecast;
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

/* kv_remote_open - **Ownership**: kv_remote_close. */
struct kv_remote *kv_remote_open(struct kv_attempt *attempt, struct kv_sub_batch *home);
void kv_remote_close(struct kv_remote *remote);
/* kv_remote_fail - end the attempt if @rc is an error. The first reason to stop a run counts. */
void kv_remote_fail(struct kv_remote *remote, int rc);
/* kv_remote_discard - give this run up, unless it has stopped. */
void kv_remote_discard(struct kv_remote *remote);
/* kv_remote_limit - fail if @bytes that were fetched or written exceed the budget or the room. */
void kv_remote_limit(struct kv_remote *remote, uint64_t bytes);
/* kv_remote_spend - kv_attempt_spend. False if the run has stopped, for this or any reason. */
bool kv_remote_spend(struct kv_remote *remote, size_t bytes) SKEIN_MUST_CHECK;
/* kv_remote_limit_rows - the same for the rows of this run. */
void kv_remote_limit_rows(struct kv_remote *remote);
/* kv_remote_check_work - fail if the attempt has become too large to go on (large.c). */
void kv_remote_check_work(struct kv_remote *remote);

/* kv_remote_note - add a row's key to the set `known` or `dirty`. */
void kv_remote_note(struct kv_remote *remote, struct table *set, struct bytes name);
bool kv_remote_knows(const struct kv_remote *remote, struct bytes name);
/* kv_remote_show - let this run see a row. */
void kv_remote_show(struct kv_remote *remote, struct bytes name, struct bytes value);
/* kv_remote_keep - keep a fetched row for later runs. **Ownership**: takes its references. */
void kv_remote_keep(struct kv_remote *remote, struct kv_remote_row row);
/* kv_remote_ask - run a round with one query. Suspends. False if the run has stopped. */
bool kv_remote_ask(struct kv_remote *remote, struct kv_sub_batch *sub, uint8_t db,
                   enum kv_fetch_op op, const struct kv_arg *argv, uint32_t argc,
                   struct wire_reader *out_rest);

/* ---- remote_keys.c ---- */

/* kv_remote_name_key - the key of a key's row. It lasts until the next call. */
struct bytes kv_remote_name_key(struct kv_remote *remote, uint64_t space, struct kv_arg key);
/* kv_remote_split - the space and the user's key of a key's row. False for other rows. */
bool kv_remote_split(struct bytes name, uint64_t *out_space, struct kv_arg *out_key);
/* kv_remote_want_key - fetch @key with the next round, unless it is known. */
void kv_remote_want_key(struct kv_remote *remote, uint64_t space, struct kv_arg key);
/* kv_remote_want - the same for the keys of a command in the current database. */
void kv_remote_want(struct kv_remote *remote, const struct kv_command *command,
                    const struct kv_arg *argv, uint32_t argc);
/* kv_remote_start - the first round, after which commands may run. Suspends. */
void kv_remote_start(struct kv_remote *remote);
/* kv_remote_miss - a running command needs the wanted keys: fetch them, or guess. Suspends. */
void kv_remote_miss(struct kv_remote *remote);
/* kv_remote_rewind - undo all commands and fetch the guessed keys, for another run at @time_ms.
 * Suspends. */
void kv_remote_rewind(struct kv_remote *remote, uint64_t time_ms);

/* ---- remote_pages.c; these suspend ---- */

/* kv_remote_fetch_page - fetch the page whose row has the key @name, and perhaps further ones. */
void kv_remote_fetch_page(struct kv_remote *remote, struct bytes name);
/* kv_remote_sweep - fetch all pages of collection @id that are not here. */
void kv_remote_sweep(struct kv_remote *remote, uint64_t id);
/* kv_remote_fetch_meta - fetch one row of the function libraries, or with NULL all. */
void kv_remote_fetch_meta(struct kv_remote *remote, const struct kv_arg *name);

/* ---- forecast.c ---- */

/* kv_remote_begin_forecast - before each command, whose wanted keys have been fetched. */
void kv_remote_begin_forecast(struct kv_remote *remote, const struct kv_command *command,
                              const struct kv_arg *argv, uint32_t argc, bool is_alone);
/* kv_remote_sample - @page of @object has arrived. */
void kv_remote_sample(struct kv_remote *remote, struct kv_remote_object *object, struct bytes page);
/* kv_remote_check_forecast - after a round of such pages, fail if the command cannot succeed. */
void kv_remote_check_forecast(struct kv_remote *remote, const struct kv_remote_object *object);

/* ---- remote_emit.c ---- */

/* kv_remote_emit - add the changes and events since the last call to the writes. Suspends. */
void kv_remote_emit(struct kv_remote *remote);
/* The keyspace's listener.event. */
void kv_remote_on_event(void *remote, char kind, const char *name, uint8_t db, struct kv_arg key);

#endif
