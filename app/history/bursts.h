/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_HISTORY_BURSTS_H
#define APP_HISTORY_BURSTS_H

#include <stddef.h>

#include "cluster/history/moment.h"

/* Finds the mass deletions and changes among those that an application makes all the time. */

/* A burst is large if it has this many keys in a second. */
#define MANY_KEYS 100u
/* Writes that go on for so long may be the application's ordinary work. */
#define STEADY_SECONDS 4u
/* A write of this many keys is in a different family from a write of one key. */
#define BULK_KEYS 10u
/* A long pause ends a burst. A short pause ends it if the same keys follow, and also separates a
 * stray write at its edge. */
#define LONG_PAUSE_MS 900u
#define SHORT_PAUSE_MS 200u
#define KEY_SHOWN_BYTES 120u

/* What a write has done to existing keys, in ascending order of severity. */
enum harm { HARM_NONE, HARM_CHANGES, HARM_EXPIRES, HARM_DELETES };

/* One write of a listing. */
struct row {
    uint64_t time_ms, identity;
    uint64_t order; /* the order in which it was found */
    struct history_write_id id;
    const char *name, *within;
    size_t bytes;
    uint32_t key_count;
    uint8_t db;
    enum harm harm;
    bool flushes, is_transaction;
    /* Only a replay knows these. */
    bool creates;
    uint32_t repeat_count; /* keys that a similar write has just changed */
    uint32_t quick_count;  /* those of them that it changed within SHORT_PAUSE_MS */
    uint32_t new_count;    /* keys that a similar write has just created */
    uint32_t touched_count, db_mask;

    uint8_t key_bytes;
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

/* key_stem - a hash that is equal for keys of one database with the same kind of prefix. */
uint32_t key_stem(uint8_t db, const uint8_t *key, size_t bytes);
uint32_t row_stem(const struct row *row);
/* row_family - a hash that is equal for writes of one command and similar size, on keys with the
 * same stem. */
uint32_t row_family(const struct row *row);

/* Writes that belong together. */
struct burst {
    struct row first;
    uint64_t last_ms, key_count, repeat_count, quick_count;
    uint32_t db_mask;
    bool creates;
    bool is_in_transaction; /* at least in part */
    bool is_mixed; /* it stands out of routine writes of its kind, and may include a few of them */
    uint32_t family;
    uint32_t pool;      /* the family, or the one with which it is judged */
    uint32_t label;     /* of the burst that it belongs to; 0: none */
    uint64_t hot_count; /* keys that are first written here, and then repeatedly for seconds */
};

struct burst_list {
    struct burst *list;
    size_t count, capacity;
};

/* The counted writes and the resulting bursts. A zeroed struct is empty. */
struct bursts {
    struct burst_list ticks; /* a family's writes in one short interval */
    uint32_t *slots;         /* a hash table of their numbers, counted from 1 */
    size_t slot_count;
    unsigned coarseness;                     /* it grows to bound the number of ticks */
    uint64_t first_second, last_second;      /* of all writes */
    struct burst_list large, small, routine; /* the results, in the order of time */
    uint32_t label_count;
};

/* bursts_see - there was a write of any kind at that time. */
void bursts_see(struct bursts *bursts, uint64_t time_ms);
/* bursts_add - count a write. Writes may be added in any order. */
void bursts_add(struct bursts *bursts, const struct row *row);
/* bursts_note_hot - the write of @family at that time was the first of many on its key. */
void bursts_note_hot(struct bursts *bursts, uint32_t family, uint64_t time_ms);
/* bursts_judge - compute the results. Call it only once. */
void bursts_judge(struct bursts *bursts);
void bursts_deinit(struct bursts *bursts);

/* Recognizes the writes of some bursts in another replay. It begins zeroed. */
struct burst_members {
    struct burst_span {
        uint64_t key; /* a family, or the identity of a transaction */
        uint64_t from_ms, until_ms;
    } * spans; /* sorted by key. **Ownership**: mem_free. */
    size_t count, capacity;
    uint32_t family_mask;
};
void burst_members_add(struct burst_members *members, const struct bursts *bursts,
                       const struct burst *burst);
void burst_members_add_family(struct burst_members *members, struct burst_span span);
/* burst_has - whether @row belongs to one of the bursts, whose end @slack_ms extends. */
bool burst_has(const struct burst_members *members, const struct row *row, uint64_t slack_ms);

#endif
