/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_HISTORY_DELETIONS_H
#define APP_HISTORY_DELETIONS_H

#include <stddef.h>

#include "cluster/history/moment.h"

/* Finds the mass deletions among those that an application makes all the time. */

/* So many keys in a second make a large deletion. */
#define MANY_KEYS 100u
#define KEY_SHOWN_BYTES 120u
#define FAMILY_COUNT_MAX 64u

/* One write of a listing. */
struct row {
    uint64_t time_ms, identity;
    uint64_t order; /* in which it was found */
    struct history_write_id id;
    const char *name, *within;
    size_t bytes;
    uint32_t key_count;
    uint8_t db;
    bool deletes_keys, flushes;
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
    return row->flushes || (row->deletes_keys && row->key_count >= MANY_KEYS);
}

/* The deletions of one or more seconds, or one flush. */
struct burst {
    struct row first;
    uint64_t key_count, last_second;
};

struct bursts {
    struct burst *list;
    size_t count, capacity;
};

/* It begins zeroed. */
struct deletions {
    struct family {
        uint32_t hash;
        struct bursts seconds;
    } families[FAMILY_COUNT_MAX];
    uint64_t first_second, last_second; /* of all writes */
    struct bursts large, routine;       /* the results; the large ones are in the order of time */
};

/* deletions_see - there was a write of any kind at that time. */
void deletions_see(struct deletions *deletions, uint64_t time_ms);
/* deletions_add - in any order. */
void deletions_add(struct deletions *deletions, const struct row *row);
/* deletions_judge - set the results, once. */
void deletions_judge(struct deletions *deletions);
void deletions_deinit(struct deletions *deletions);

#endif
