/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_HISTORY_BURSTS_H
#define APP_HISTORY_BURSTS_H

#include <stddef.h>

#include "app/backup/history/numbers.h"
#include "cluster/history/moment.h"

/* Finds mass deletions and mass changes among the writes that an application makes all the time. */

/* A burst is large if it has this many keys in a second. */
#define MANY_KEYS 100u
/* Writes that continue for this long may be the application's ordinary work. */
#define STEADY_SECONDS 4u
/* Writes of one key, of a few keys and of this many keys are in different families. */
#define BULK_KEYS 10u
#define ROW_SIZE_COUNT 3u
/* A long pause ends a burst. A short pause ends a burst only if the same keys are written again
 * after it. A short pause also separates a stray write from the edge of a burst. */
#define LONG_PAUSE_MS 900u
#define SHORT_PAUSE_MS 200u
#define KEY_SHOWN_BYTES 120u

/* What a write has done to existing keys, in ascending order of severity. */
enum harm { HARM_NONE, HARM_CHANGES, HARM_EXPIRES, HARM_DELETES };

/* One write of a listing. */
struct row {
    /* The identity is equal for the copies that a split makes, and for a FLUSHALL in each
     * partition. */
    uint64_t time_ms, identity;
    uint64_t order; /* the order in which the write was found */
    struct history_write_id id;
    /* `name` is NULL for a command of a service. `within` is
     * "MULTI", "script", "transaction", or NULL. */
    const char *name, *within;
    size_t bytes;
    char *text; /* a typed service's commands and rows, a line each; a lister owns it */
    uint32_t key_count;
    uint8_t db;
    enum harm harm;
    bool flushes, is_transaction;
    /* The following fields are known only from a replay. */
    bool creates;
    uint32_t repeat_count; /* keys that a similar write has just changed */
    uint32_t quick_count;  /* the repeated keys whose last change was within SHORT_PAUSE_MS */
    uint32_t new_count;    /* keys that a similar write has just created */
    uint32_t fresh_count;  /* keys that this command, of any size, has not just changed */
    uint32_t touched_count, db_mask;
    uint64_t created_ms; /* when one of the harmed keys was created; 0 if that is unknown */

    uint8_t key_bytes, prefix_bytes; /* all keys of the write share the prefix with `key` */
    bool is_key_cut;
    uint8_t key[KEY_SHOWN_BYTES];
};

static inline bool
row_is_copy(const struct row *a, const struct row *b)
{
    return a->identity == b->identity && a->id.partition != b->id.partition;
}

static inline bool
row_is_large(const struct row *row)
{
    return row->flushes || (row->harm != HARM_NONE && row->key_count >= MANY_KEYS);
}

/* row_compare - order rows, or bursts by their first rows, by time. It is meant for qsort. */
int row_compare(const void *left, const void *right);
/* key_stem - a hash that is equal for keys of one database with the same kind of prefix. */
uint32_t key_stem(uint8_t db, const uint8_t *key, size_t bytes);
uint32_t row_stem(const struct row *row);
/* row_size - the write's class of size, below ROW_SIZE_COUNT. */
unsigned row_size(const struct row *row);
/* row_shared_bytes - how much of the row's prefix is also in the stem of @key. */
uint8_t row_shared_bytes(const struct row *row, const uint8_t *key, size_t bytes);
/* row_family - a hash that is equal for writes of one command and similar size, on keys with the
 * same stem. */
uint32_t row_family(const struct row *row);

/* Writes that belong together. */
struct burst {
    struct row first; /* row_compare needs this to be the first field */
    uint64_t last_ms, key_count, repeat_count, quick_count, fresh_count;
    uint32_t db_mask, touched_max;
    bool creates;
    bool is_large, is_routine; /* a tick is part of a large burst; its family is routine */
    uint32_t family;
    uint32_t pool;  /* its family, or the group of small families with which it is judged */
    uint32_t label; /* identifies the burst that this tick belongs to; 0 if there is none */
    /* Counts the hot keys that this tick writes first. A hot key is rewritten for seconds. */
    uint64_t hot_count;
    uint64_t undone_count; /* keys that an earlier undo has put back */
};
/* burst_join - add the writes of @other to @burst, which may be zeroed. */
void burst_join(struct burst *burst, const struct burst *other);

struct burst_list {
    struct burst *list;
    size_t count, capacity;
};

/* The counted writes and the resulting bursts. A zeroed struct is empty. */
struct bursts {
    struct burst_list ticks; /* each tick counts one family's writes in one short interval */
    uint32_t *slots;         /* a hash table of tick numbers, counted from 1 */
    size_t slot_count;
    unsigned coarseness;                     /* grows to limit the number of ticks */
    uint64_t first_second, last_second;      /* the time span of all writes */
    struct burst_list large, small, routine; /* the results, in the order of time */
    uint32_t label_count;
    struct numbers ongoing; /* the families that are known to be still at work */
};

/* bursts_see - record that a write of any kind happened at @time_ms. */
void bursts_see(struct bursts *bursts, uint64_t time_ms);
/* bursts_add - count a write. Writes may be added in any order. */
void bursts_add(struct bursts *bursts, const struct row *row);
/* bursts_tick - the tick that has counted the write of @family at @time_ms, or NULL. */
struct burst *bursts_tick(struct bursts *bursts, uint32_t family, uint64_t time_ms);
/* bursts_family_mask - the bits of row_family that the ticks keep. */
uint32_t bursts_family_mask(const struct bursts *bursts);
/* bursts_judge - compute the results, and sort the ticks by time. Call it only once. */
void bursts_judge(struct bursts *bursts);
void bursts_deinit(struct bursts *bursts);

#endif
