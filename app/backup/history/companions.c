/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A faulty loop may send several commands for each key, such as HSET and EXPIRE, or DEL and RPUSH,
 * but a burst contains only one of those commands. Another family of writes is a "companion" of the
 * burst if, for most of the keys, it comes just before or after the wrong write. Distance is
 * counted in wrong writes, so other clients' traffic does not matter, and a mass change that
 * follows the whole mistake is not a companion.
 */
#include <stdio.h>

#include "app/backup/history/mistake.h"
#include "base/amount.h"

#define NEIGHBOUR_COUNT 4096u
#define CANDIDATE_COUNT_MAX 64u

/* The last write of a key. Keys share these slots, so another key may have replaced the entry. */
struct neighbour {
    uint64_t key_hash, wrong_count;
    bool is_wrong;
    struct row row;
    bool has_wrong; /* this write or an earlier write of the key is wrong */
};

struct candidate {
    struct companion span;
    uint64_t key_count;
    struct row first;
};

struct companions {
    struct mistake *mistake;
    const struct mistake_search *search;
    uint64_t wrong_count, key_count;
    struct neighbour present, neighbours[NEIGHBOUR_COUNT];
    struct candidate candidates[CANDIDATE_COUNT_MAX];
};

struct companions *
companions_open(struct mistake *mistake, const struct mistake_search *search)
{
    struct companions *companions = mem_zalloc(sizeof *companions);
    companions->mistake = mistake;
    companions->search = search;
    return companions;
}

/* Counts the row in its family. If the table is full, a new family replaces the family with the
 * fewest keys. */
static void
count_row(struct companions *companions, const struct row *row)
{
    uint32_t family = row_family(row);
    struct candidate *all = companions->candidates, *own = all;
    for (size_t i = 1; i < CANDIDATE_COUNT_MAX && own->span.family != family; i++)
        if (all[i].span.family == family || all[i].key_count < own->key_count)
            own = &all[i];
    if (own->span.family != family || own->key_count == 0)
        *own = (struct candidate){{family, row->time_ms, row->time_ms}, 0, *row};
    own->span.from_ms = amount_min(own->span.from_ms, row->time_ms);
    own->span.until_ms = amount_max(own->span.until_ms, row->time_ms);
    own->key_count++;
}

/* Whether the write can be one step of a loop. A large write does not count, because whatever
 * comes just before or after it is close to all of its keys. */
static bool
is_step(const struct row *row)
{
    return row->touched_count < BULK_KEYS;
}

static void
on_change(void *arg, const struct kv_write *write, const struct kv_change *change)
{
    struct companions *companions = arg;
    struct neighbour *present = &companions->present;
    if (!mistake_selects(companions->search, change->db, change->key))
        return;
    present->key_hash = kv_keyspace_mix(kv_keyspace_hash(change->key) + change->db);
    struct neighbour *last = &companions->neighbours[present->key_hash % NEIGHBOUR_COUNT];
    const struct row *wrong = present->is_wrong ? &present->row : &last->row;
    if (is_step(wrong) && last->key_hash == present->key_hash &&
        last->is_wrong != present->is_wrong &&
        last->wrong_count + FOLLOW_WRITES >= present->wrong_count &&
        last->row.time_ms + FOLLOW_MS >= write->time_ms)
        count_row(companions, present->is_wrong ? &last->row : &present->row);
    bool follows_step = last->key_hash == present->key_hash && last->has_wrong;
    companions->key_count += present->is_wrong && is_step(&present->row) && !follows_step;
    *last = *present;
    last->has_wrong = follows_step || present->is_wrong;
}

void
companions_see(struct companions *companions, const struct kv_write *write, const struct row *row,
               bool is_wrong)
{
    const struct mistake *mistake = companions->mistake;
    if (mistake->families.count == 0 || write->is_signed || write->replaced_dbs ||
        write->time_ms + FOLLOW_MS < mistake->from_ms ||
        write->time_ms > mistake->until_ms + FOLLOW_MS)
        return;
    companions->wrong_count += is_wrong;
    companions->present = (struct neighbour){0, companions->wrong_count, is_wrong, *row};
    kv_write_each_change(write, on_change, companions);
}

bool
companions_adopt(struct companions *companions)
{
    struct mistake *mistake = companions->mistake;
    bool has_any = false;
    for (size_t i = 0; i < CANDIDATE_COUNT_MAX; i++) {
        const struct candidate *candidate = &companions->candidates[i];
        if (2 * candidate->key_count <=
            amount_max(companions->key_count, 2 * (uint64_t)FOLLOW_WRITES))
            continue;
        mem_grow(&mistake->companions, &mistake->companion_capacity, mistake->companion_count,
                 sizeof candidate->span);
        mistake->companions[mistake->companion_count++] = candidate->span;
        mistake->from_ms = amount_min(mistake->from_ms, candidate->span.from_ms);
        mistake->until_ms = amount_max(mistake->until_ms, candidate->span.until_ms);
        printf("Most of these keys got another write at the same moment, which is included:\n");
        row_print(&candidate->first, NULL);
        has_any = true;
    }
    return has_any;
}
