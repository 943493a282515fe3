/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A faulty loop may send several commands for each key, such as HSET and EXPIRE, or DEL and RPUSH,
 * but a burst contains only one of those commands. Another family of writes is a "companion" of the
 * burst if, for most of the keys, it comes just before or after the wrong write. Distance is
 * counted in wrong writes, so other clients' traffic does not matter, and a mass change that
 * follows the whole mistake is not a companion. A companion's writes are taken throughout the
 * stated span, which grows to include them.
 */
#include <stdio.h>

#include "app/backup/history/mistake.h"
#include "base/amount.h"

#define NEIGHBOUR_COUNT 4096u
#define CANDIDATE_COUNT_MAX 64u

/* The last write of a key. Keys share these slots, so another key may have replaced the entry. */
struct neighbour {
    uint64_t key_hash, write_count, wrong_count;
    bool is_wrong;
    struct row row;
    bool has_wrong; /* this write or an earlier write of the key is wrong */
};

struct companions {
    struct mistake *mistake;
    const struct mistake_search *search;
    uint64_t write_count, wrong_count, key_count;
    struct neighbour present, neighbours[NEIGHBOUR_COUNT];
    struct burst candidates[CANDIDATE_COUNT_MAX];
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
    struct burst *all = companions->candidates, *own = all;
    for (size_t i = 1; i < CANDIDATE_COUNT_MAX && own->family != family; i++)
        if (all[i].family == family || all[i].key_count < own->key_count)
            own = &all[i];
    if (own->family != family)
        *own = (struct burst){0};
    burst_join(own, &(struct burst){*row, row->time_ms, .key_count = 1, .family = family});
}

/* Whether the write can be one step of a loop. A large write does not count, because whatever
 * comes just before or after it is close to all of its keys. */
static bool
is_step(const struct row *row)
{
    return row->touched_count < BULK_KEYS;
}

/* Whether the present write sets the expiry of a key that a client has only just written. The
 * search has taken that for one operation of the application (harm_of in suspect.c). */
static bool
completes(const struct companions *companions, const struct neighbour *last)
{
    const struct row *row = &companions->present.row;
    return companions->mistake->span.first.harm == HARM_EXPIRES && row->touched_count == 1 &&
           !row->is_transaction && !last->is_wrong && is_step(&last->row) &&
           last->write_count + FOLLOW_WRITES >= companions->write_count;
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
    bool follows =
        last->key_hash == present->key_hash && last->row.time_ms + FOLLOW_MS >= write->time_ms;
    if (follows && completes(companions, last))
        present->is_wrong = false;
    present->wrong_count = companions->wrong_count + present->is_wrong;
    const struct row *wrong = present->is_wrong ? &present->row : &last->row;
    if (follows && is_step(wrong) && last->is_wrong != present->is_wrong &&
        last->wrong_count + FOLLOW_WRITES >= present->wrong_count)
        count_row(companions, present->is_wrong ? &last->row : &present->row);
    bool follows_step = last->key_hash == present->key_hash && last->has_wrong;
    companions->key_count += present->is_wrong && is_step(&present->row) && !follows_step;
    *last = *present;
    last->has_wrong = follows_step || present->is_wrong;
}

bool
companions_see(struct companions *companions, const struct kv_write *write, const struct row *row,
               bool is_wrong)
{
    const struct mistake *mistake = companions->mistake;
    if (mistake->families.count == 0 || write->is_signed || write->replaced_dbs ||
        write->time_ms + FOLLOW_MS < mistake->from_ms ||
        write->time_ms > mistake->until_ms + FOLLOW_MS)
        return is_wrong;
    companions->present = (struct neighbour){0, ++companions->write_count, 0, is_wrong, *row};
    kv_write_each_change(write, on_change, companions);
    companions->wrong_count += companions->present.is_wrong;
    return companions->present.is_wrong;
}

bool
companions_adopt(struct companions *companions)
{
    struct mistake *mistake = companions->mistake;
    bool has_any = false;
    for (size_t i = 0; i < CANDIDATE_COUNT_MAX; i++) {
        const struct burst *candidate = &companions->candidates[i];
        if (2 * candidate->key_count <=
            amount_max(companions->key_count, 2 * (uint64_t)FOLLOW_WRITES))
            continue;
        numbers_add(&mistake->companions, candidate->family);
        mistake->from_ms = amount_min(mistake->from_ms, candidate->first.time_ms);
        mistake->until_ms = amount_max(mistake->until_ms, candidate->last_ms);
        printf("Most of these keys got another write at the same moment, which is included:\n");
        row_print(&candidate->first, NULL);
        has_any = true;
    }
    (void)numbers_sort(&mistake->companions);
    return has_any;
}
