/* SPDX-License-Identifier: Apache-2.0 */
/* The first replay of skein undo: it rates each write by what it changed, and chooses the mistake.
 */
#include <stdio.h>

#include "app/backup/history/mistake.h"
#include "app/backup/snapshot/clock.h"
#include "base/amount.h"
#include "base/units.h"
#include "skein/shard.h"

#define RECENT_COUNT ((size_t)1 << 16)
/* A key that similar writes change again within this time is in routine use by the application. */
#define REPEAT_MS 5000u
#define EDGE_MS 1000u
/* The search looks this far beyond --until, only to learn which writes go on. */
#define BEYOND_MS 60000u

/* The last write of a key. Keys share these slots, so another key may have replaced the entry. */
struct recent {
    uint64_t key_hash, time_ms, write_number;
    uint32_t family;
    bool sets_expiry;
    bool is_new;       /* the key is being created, in several steps */
    uint64_t since_ms; /* when `family` began to write the key; 0 once the key counts as hot */
    const char *name;  /* the command of `family` */
    uint64_t created_ms;
};

struct survey {
    struct kv_write_visitor visitor;
    const struct mistake_search *search;
    struct lister lister;
    struct recent *recent;
    uint64_t now_ms, write_number;
    struct mistake *mistake;
    struct row row;   /* the write that is being replayed */
    uint32_t family;  /* that write's family */
    struct row given; /* the write that the operator has named; its identity is 0 until then */
};

bool
mistake_selects(const struct mistake_search *search, uint8_t db, struct kv_arg key)
{
    return (search->db == KV_DB_COUNT || db == search->db) && listing_selects(search->listing, key);
}

/* ---- describing a write ---- */

struct describing {
    const struct mistake_search *search;
    struct row row;
    uint32_t stem;
    int64_t vote_count;
};

/* Chooses the row's sample key from the kind that most of the write's keys have, with the
 * Boyer-Moore majority vote. */
static void
note_touched(void *arg, const struct kv_write *write, const struct kv_change *change)
{
    struct describing *describing = arg;
    struct row *row = &describing->row;
    if (!mistake_selects(describing->search, change->db, change->key))
        return;
    uint32_t stem = key_stem(change->db, change->key.data, change->key.count);
    if (row->touched_count++ == 0)
        row_set_key(row, change->key);
    row->prefix_bytes = row_shared_bytes(row, change->key.data, change->key.count);
    if (describing->vote_count > 0) {
        describing->vote_count += stem == describing->stem ? 1 : -1;
        return;
    }
    describing->stem = stem;
    describing->vote_count = 1;
    row->db = change->db;
    row_set_key(row, change->key);
}

/* Describes @write with the fields on which its family depends. They are equal in both replays. */
struct row
mistake_row_of(const struct mistake_search *search, const struct kv_write *write)
{
    struct describing describing = {search,
                                    {write->time_ms, write->identity, 0, write->id, write->name,
                                     write->within, .flushes = write->replaced_dbs != 0,
                                     .is_transaction = write->is_transaction,
                                     .prefix_bytes = write->replaced_dbs ? 0 : KEY_SHOWN_BYTES}};
    kv_write_each_change(write, note_touched, &describing);
    return describing.row;
}

static bool
has_passed(const struct survey *survey, uint64_t expiry_ms)
{
    return expiry_ms != 0 && expiry_ms <= survey->now_ms;
}

/* Rates the harm of one change. The loss of a key that would have expired by now anyway does not
 * count. */
static enum harm
harm_of(const struct survey *survey, const struct kv_change *change, bool follows_write)
{
    const struct kv_key_state *before = &change->before, *after = &change->after;
    if (before->type == KV_NONE || has_passed(survey, before->expiry_ms) ||
        snapshot_is_staging(change->key))
        return HARM_NONE;
    if (after->type == KV_NONE)
        return HARM_DELETES;
    bool sets_expiry = kv_change_keeps_row(change) && after->expiry_ms != 0 &&
                       after->expiry_ms != before->expiry_ms;
    if (sets_expiry && follows_write)
        return HARM_NONE;
    if (survey->search->wants_vanished && !has_passed(survey, after->expiry_ms))
        return HARM_NONE;
    bool shortens = before->expiry_ms == 0 || after->expiry_ms < before->expiry_ms;
    return sets_expiry && shortens ? HARM_EXPIRES : HARM_CHANGES;
}

static void
rate_change(void *arg, const struct kv_write *write, const struct kv_change *change)
{
    struct survey *survey = arg;
    struct row *row = &survey->row;
    if (!mistake_selects(survey->search, change->db, change->key))
        return;
    uint64_t hash = kv_keyspace_mix(kv_keyspace_hash(change->key) + change->db);
    struct recent *recent = &survey->recent[hash % RECENT_COUNT];
    uint64_t age_ms =
        recent->key_hash == hash ? amount_less(write->time_ms, recent->time_ms) : UINT64_MAX;
    bool follows =
        age_ms <= FOLLOW_MS && recent->write_number + FOLLOW_WRITES >= survey->write_number;
    enum harm harm = harm_of(survey, change, follows && !recent->sets_expiry);
    bool repeats = age_ms <= REPEAT_MS && recent->family == survey->family;
    bool is_small = row->touched_count < BULK_KEYS;
    bool is_new = is_small && follows && recent->is_new && harm != HARM_DELETES;
    uint64_t since_ms = recent->since_ms;
    struct bursts *bursts = &survey->lister.bursts;
    struct burst *tick;
    if (write->is_signed && recent->key_hash == hash &&
        (tick = bursts_tick(bursts, recent->family, recent->time_ms)))
        tick->undone_count++;
    uint64_t created_ms = recent->key_hash == hash ? recent->created_ms : 0;
    row->creates |= change->before.type == KV_NONE;
    if (harm != HARM_NONE) {
        row->created_ms = created_ms;
        row->key_count++;
        row->repeat_count += repeats;
        row->quick_count += repeats && age_ms < SHORT_PAUSE_MS;
        row->fresh_count += age_ms > REPEAT_MS || !recent->family || recent->name != write->name;
        row->new_count += is_new;
        since_ms = repeats ? since_ms : write->time_ms;
        if (since_ms != 0 && write->time_ms >= since_ms + (STEADY_SECONDS - 1) * UINT64_C(1000)) {
            if ((tick = bursts_tick(bursts, survey->family, since_ms)))
                tick->hot_count++;
            since_ms = 0;
        }
        row->harm = harm > row->harm ? harm : row->harm;
        row->db_mask |= 1u << change->db;
    }
    /* A harmless write does not clear the key's recent family. So the deletions of a lock that is
     * deleted and recreated all the time still count as repeats. */
    if (harm != HARM_NONE || age_ms > REPEAT_MS)
        recent->family = harm != HARM_NONE && !is_new ? survey->family : 0;
    *recent = (struct recent){
        hash,
        write->time_ms,
        survey->write_number,
        recent->family,
        change->after.expiry_ms != change->before.expiry_ms,
        is_new || (is_small && change->before.type == KV_NONE && age_ms > FOLLOW_MS),
        since_ms,
        harm != HARM_NONE ? write->name : recent->name,
        change->before.type == KV_NONE ? write->time_ms : created_ms};
}

static bool
is_given(const struct moment *given, const struct kv_write *write)
{
    const struct history_write_id *id = given ? &given->write : NULL;
    return id && id->partition == write->id.partition && id->index == write->id.index &&
           id->ordinal == write->id.ordinal && id->position >= write->id.position &&
           id->position <= write->last_position && given->time_ms == write->time_ms;
}

static void
on_write(struct kv_write_visitor *visitor, const struct kv_write *write)
{
    struct survey *survey = BASE_CONTAINER_OF(visitor, struct survey, visitor);
    survey->row = mistake_row_of(survey->search, write);
    survey->family = row_family(&survey->row);
    survey->write_number++;
    bursts_see(&survey->lister.bursts,
               amount_min(write->time_ms, survey->search->listing->until_ms));
    if (survey->row.touched_count > 0)
        kv_write_each_change(write, rate_change, survey);
    bool is_harmful = survey->row.harm != HARM_NONE && !write->is_signed;
    if (write->time_ms >= survey->mistake->ongoing_ms && !write->is_signed)
        numbers_add(&survey->mistake->ongoing, survey->family);
    if (write->time_ms >= survey->mistake->ongoing_ms && is_harmful)
        numbers_add(&survey->lister.bursts.ongoing, survey->family);
    if (is_harmful && write->time_ms <= survey->search->listing->until_ms)
        lister_add(&survey->lister, &survey->row);
    if (is_given(survey->search->given, write))
        survey->given = survey->row;
}

static void
on_begin(struct kv_write_visitor *visitor)
{
    struct survey *survey = BASE_CONTAINER_OF(visitor, struct survey, visitor);
    lister_deinit(&survey->lister);
    memset(survey->recent, 0, RECENT_COUNT * sizeof *survey->recent);
    survey->given.identity = 0;
}

/* ---- choosing ---- */

static void
choose_span(const struct burst *span, struct mistake *mistake)
{
    mistake->is_found = true;
    mistake->span = *span;
    mistake->from_ms = span->first.time_ms;
    mistake->until_ms = span->last_ms;
    mistake->near_from_ms = amount_less(mistake->from_ms, NEAR_MS);
    mistake->near_until_ms = mistake->until_ms + NEAR_MS;
}

static void
choose_write(const struct row *row, struct mistake *mistake)
{
    /* Assume that a transaction creates keys, because its other parts are not known yet. */
    choose_span(&(struct burst){*row, row->time_ms, .db_mask = row->db_mask,
                                .creates = row->creates || row->is_transaction},
                mistake);
    numbers_add(&mistake->identities, row->identity);
    (void)numbers_sort(&mistake->identities);
}

/* Whether the write is an explicit deletion. With --go-back, undo suspects such writes first. */
static bool
is_plain_deletion(const struct row *row)
{
    static const char *const names[] = {"del", "unlink", "getdel", "delex", "delifeq", "script"};
    bool is_named = row->flushes || row->within;
    for (size_t i = 0; i < BASE_COUNT_OF(names); i++)
        is_named |= strcmp(row->name, names[i]) == 0;
    return is_named && row->harm == HARM_DELETES;
}

/* Joins the large burst at @at with its other batches, because going back only to before the last
 * one would leave part of the mistake. */
static struct burst
chain(const struct survey *survey, size_t at)
{
    const struct bursts *bursts = &survey->lister.bursts;
    const struct moment *given = survey->search->given;
    struct burst all = bursts->large.list[at];
    if (!survey->search->goes_back)
        return selection_span(bursts, &all, given ? given->time_ms : 0, CHAIN_MS);
    while (!given && is_plain_deletion(&all.first) && at-- > 0) {
        const struct burst *earlier = &bursts->large.list[at];
        if (is_plain_deletion(&earlier->first) && earlier->first.flushes == all.first.flushes &&
            earlier->last_ms / 1000 + 1 >= all.first.time_ms / 1000 &&
            (!all.first.flushes || earlier->last_ms + EDGE_MS >= all.first.time_ms))
            burst_join(&all, earlier);
    }
    return all;
}

static void
choose_burst(const struct survey *survey, size_t at, struct mistake *mistake)
{
    const struct mistake_search *search = survey->search;
    const struct burst *large = survey->lister.bursts.large.list, span = chain(survey, at);
    bool wants_deletion = search->goes_back && is_plain_deletion(&span.first);
    choose_span(&span, mistake);
    selection_propose(&survey->lister.bursts, &large[at], search->given || search->goes_back,
                      mistake);
    mistake->span.creates |= !span.first.flushes;
    if (search->goes_back)
        mistake->span.key_count = span.key_count;
    while (!search->given && !mistake->has_earlier && at-- > 0) {
        const struct burst *other = &large[at];
        bool is_part = other->first.time_ms >= mistake->from_ms &&
                       (search->goes_back || numbers_has(&mistake->families, other->family));
        /* Only some of the keys of a very large burst are remembered until their undo. */
        bool was_undone =
            2 * other->undone_count > amount_min(other->fresh_count, RECENT_COUNT / 16);
        if (is_part || was_undone || (other->is_routine && other->last_ms >= mistake->ongoing_ms) ||
            (wants_deletion && !is_plain_deletion(&other->first)))
            continue;
        mistake->has_earlier = true;
        mistake->earlier = chain(survey, at);
    }
}

/* **Returns** the number of the large burst that is suspected, or SIZE_MAX. */
static size_t
find_last(const struct survey *survey)
{
    const struct burst_list *large = &survey->lister.bursts.large;
    for (size_t i = large->count; i-- > 0;)
        if (!survey->search->goes_back || is_plain_deletion(&large->list[i].first))
            return i;
    return survey->search->takes_any_loss && large->count > 0 ? large->count - 1 : SIZE_MAX;
}

/* Chooses the mistake. An application deletes single keys all the time, so a small write is
 * chosen only if the operator selects it. If several small writes match a pattern, nothing tells
 * where the mistake began. */
static void
choose(const struct survey *survey, struct mistake *mistake)
{
    const struct history_listing *listing = survey->search->listing;
    const struct burst_list *large = &survey->lister.bursts.large;
    const struct rows *last = &survey->lister.before;
    if (survey->search->given) {
        for (size_t i = 0; survey->given.identity && !mistake->is_found && i < large->count; i++) {
            const struct row *first = &large->list[i].first, *given = &survey->given;
            bool is_soon =
                first->time_ms > given->time_ms && first->time_ms < given->time_ms + NEAR_MS;
            if (first->identity == given->identity ||
                (is_soon && chain(survey, i).first.identity == given->identity))
                choose_burst(survey, i, mistake);
        }
        if (survey->given.identity && !mistake->is_found)
            choose_write(&survey->given, mistake);
    } else if (find_last(survey) != SIZE_MAX && !listing->key) {
        choose_burst(survey, find_last(survey), mistake);
    } else if ((listing->key && last->count > 0) || (listing->pattern && last->count == 1)) {
        choose_write(&last->list[last->count - 1], mistake);
    }
}

/* Prints the routine writes that began after the chosen mistake, because a mistake that lasts for
 * most of the history looks like the application's ordinary work. */
static void
print_new_routine(const struct survey *survey, struct mistake *mistake)
{
    const struct burst_list *routine = &survey->lister.bursts.routine;
    for (size_t i = 0; !survey->search->given && i < routine->count; i++) {
        const struct burst *other = &routine->list[i];
        if (other->first.time_ms <= mistake->from_ms ||
            other->key_count - other->repeat_count < MANY_KEYS)
            continue;
        printf("These writes began later, count as routine and stay; --at and --until would select "
               "them:\n");
        row_print(&other->first, other);
        mistake->has_new_routine = true;
    }
}

static void
print_later(const struct survey *survey, const struct mistake *mistake)
{
    const struct burst_list *large = &survey->lister.bursts.large;
    if (survey->search->given || large->count == 0 ||
        large->list[large->count - 1].first.time_ms <= mistake->until_ms)
        return;
    printf("If the mistake was this LATER change instead, undo without --go-back takes back only "
           "that:\n");
    row_print(&large->list[large->count - 1].first, &large->list[large->count - 1]);
}

static void
print_choice(const struct survey *survey, struct mistake *mistake)
{
    const struct kv_write_visitor *visitor = &survey->visitor;
    const struct burst *burst = &mistake->span;
    if (!survey->search->given)
        putchar('\n');
    if (survey->search->goes_back)
        printf("Going back to just before this write; --at \"before ID\" chooses another write:\n");
    else
        printf("The suspect is this write%s; --at \"before ID\" chooses another write:\n",
               burst->key_count > burst->first.key_count ? " and the similar ones that follow it"
                                                         : "");
    row_print(&burst->first, burst->key_count ? burst : NULL);
    if (survey->search->goes_back) {
        print_later(survey, mistake);
        return;
    }
    print_new_routine(survey, mistake);
    if (mistake->from_ms < visitor->seen_from_ms + EDGE_MS && burst->key_count)
        printf("The history begins just before it, so the mistake may have begun earlier.\n");
}

int
mistake_find(const struct mistake_search *search, struct mistake *out_mistake, char out_why[512])
{
    const struct history_listing *listing = search->listing;
    struct archive archive;
    int rc = archive_open(&archive, listing->history, out_why);
    uint64_t last_ms = archive.until_ms,
             end_ms = amount_min(last_ms, listing->until_ms + BEYOND_MS);
    archive_close(&archive);
    if (rc < 0)
        return rc == -SKEIN_EIDENTITY ? -SKEIN_ECORRUPT : rc;
    struct survey survey = {{listing->from_ms, .on_begin = on_begin, .on_write = on_write,
                             .on_short_memory = history_warn_of_memory},
                            search,
                            {listing},
                            mem_alloc(RECENT_COUNT * sizeof *survey.recent),
                            snapshot_now_ms(),
                            .mistake = out_mistake};
    bool sees_beyond = search->has_waited || end_ms > listing->until_ms + ONGOING_MS;
    *out_mistake = (struct mistake){.ongoing_ms = sees_beyond ? end_ms - ONGOING_MS : UINT64_MAX};
    struct moment until = {end_ms < last_ms ? MOMENT_TIME : MOMENT_LATEST, end_ms};
    rc = kv_writes_replay(listing->history, &until, search->dir, &survey.visitor, out_why);
    /* The history may have a gap after --until. */
    until = (struct moment){MOMENT_TIME, listing->until_ms};
    if (until.time_ms < end_ms && (rc < 0 || survey.visitor.seen_from_ms > until.time_ms))
        rc = kv_writes_replay(listing->history, &until, search->dir, &survey.visitor, out_why);
    out_mistake->searched_ms = amount_min(survey.visitor.seen_until_ms, listing->until_ms);
    if (rc == 0) {
        (void)numbers_sort(&out_mistake->ongoing);
        lister_finish(&survey.lister);
        if (!search->given)
            lister_print(&survey.lister, "--until and --key");
        choose(&survey, out_mistake);
        if (out_mistake->is_found)
            print_choice(&survey, out_mistake);
    }
    lister_deinit(&survey.lister);
    mem_free(survey.recent);
    return rc;
}
