/* SPDX-License-Identifier: Apache-2.0 */
/* The first replay of skein undo: it rates each write by what it changed, and chooses the mistake.
 */
#include <stdio.h>

#include "app/backup/history/mistake.h"
#include "base/amount.h"
#include "base/units.h"
#include "skein/shard.h"

#define RECENT_COUNT ((size_t)1 << 16)
/* A key that similar writes change again within this time is in routine use by the application. */
#define REPEAT_MS 5000u
/* The longest pause between the batches of one mistake. */
#define CHAIN_MS 2000u
#define EDGE_MS 1000u
#define SIMILAR_COUNT_MAX 10u

/* The last write of a key. Keys share these slots, so another key may have replaced the entry. */
struct recent {
    uint64_t key_hash, time_ms, write_number;
    uint32_t family;
    bool sets_expiry;
    bool is_new;       /* the key is being created, in several steps */
    uint64_t since_ms; /* when `family` began to write the key; 0 once the key counts as hot */
};

struct survey {
    struct kv_write_visitor visitor;
    const struct mistake_search *search;
    struct lister lister;
    struct recent *recent;
    uint64_t now_ms, write_number;
    bool has_given;
    struct row given;
};

bool
mistake_selects(const struct mistake_search *search, uint8_t db, struct kv_arg key)
{
    return (search->db < 0 || db == search->db) && listing_selects(search->listing, key);
}

/* ---- describing a write ---- */

struct describing {
    const struct mistake_search *search;
    struct row row;
    struct survey *survey; /* used to rate the write's harm */
    uint32_t family, stem;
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
    row->touched_count++;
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
static struct describing
describe(const struct mistake_search *search, const struct kv_write *write)
{
    struct describing describing = {search,
                                    {write->time_ms, write->identity, 0, write->id, write->name,
                                     write->within, .flushes = write->replaced_dbs != 0,
                                     .is_transaction = write->is_transaction}};
    kv_write_each_change(write, note_touched, &describing);
    describing.family = row_family(&describing.row);
    return describing;
}

struct row
mistake_row_of(const struct mistake_search *search, const struct kv_write *write)
{
    return describe(search, write).row;
}

bool
mistake_has(const struct mistake *mistake, const struct mistake_search *search,
            const struct kv_write *write, uint64_t slack_ms)
{
    if (write->identity == mistake->first.identity)
        return true;
    if (write->is_signed || write->time_ms < mistake->from_ms ||
        write->time_ms > mistake->until_ms + slack_ms)
        return false;
    if (mistake->has_all_writes)
        return write->time_ms <= mistake->until_ms;
    const struct describing describing = describe(search, write);
    return describing.row.touched_count > 0 &&
           burst_has(&mistake->members, &describing.row, slack_ms);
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
    struct describing *describing = arg;
    struct survey *survey = describing->survey;
    struct row *row = &describing->row;
    if (!mistake_selects(survey->search, change->db, change->key))
        return;
    uint64_t hash = kv_keyspace_mix(kv_keyspace_hash(change->key) + change->db);
    struct recent *recent = &survey->recent[hash % RECENT_COUNT];
    uint64_t age_ms =
        recent->key_hash == hash ? amount_less(write->time_ms, recent->time_ms) : UINT64_MAX;
    bool follows =
        age_ms <= FOLLOW_MS && recent->write_number + FOLLOW_WRITES >= survey->write_number;
    enum harm harm = harm_of(survey, change, follows && !recent->sets_expiry);
    bool repeats = age_ms <= REPEAT_MS && recent->family == describing->family;
    bool is_small = row->touched_count < BULK_KEYS;
    bool is_new = is_small && follows && recent->is_new && harm != HARM_DELETES;
    uint64_t since_ms = recent->since_ms;
    row->creates |= change->before.type == KV_NONE;
    if (harm != HARM_NONE) {
        row->key_count++;
        row->repeat_count += repeats;
        row->quick_count += repeats && age_ms < SHORT_PAUSE_MS;
        row->new_count += is_new;
        since_ms = repeats ? since_ms : write->time_ms;
        if (since_ms != 0 && write->time_ms >= since_ms + (STEADY_SECONDS - 1) * UINT64_C(1000)) {
            bursts_note_hot(&survey->lister.bursts, describing->family, since_ms);
            since_ms = 0;
        }
        row->harm = harm > row->harm ? harm : row->harm;
        row->db_mask |= 1u << change->db;
    }
    /* A harmless write does not clear the key's recent family. So the deletions of a lock that is
     * deleted and recreated all the time still count as repeats. */
    if (harm != HARM_NONE || age_ms > REPEAT_MS)
        recent->family = harm != HARM_NONE && !is_new ? describing->family : 0;
    *recent = (struct recent){
        hash,
        write->time_ms,
        survey->write_number,
        recent->family,
        change->after.expiry_ms != change->before.expiry_ms,
        is_new || (is_small && change->before.type == KV_NONE && age_ms > FOLLOW_MS),
        since_ms};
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
    struct describing describing = describe(survey->search, write);
    describing.survey = survey;
    survey->write_number++;
    bursts_see(&survey->lister.bursts, write->time_ms);
    if (describing.row.touched_count > 0)
        kv_write_each_change(write, rate_change, &describing);
    if (describing.row.harm != HARM_NONE && !write->is_signed)
        lister_add(&survey->lister, &describing.row);
    if (is_given(survey->search->given, write)) {
        survey->given = describing.row;
        survey->has_given = true;
    }
}

static void
on_begin(struct kv_write_visitor *visitor)
{
    struct survey *survey = BASE_CONTAINER_OF(visitor, struct survey, visitor);
    lister_deinit(&survey->lister);
    memset(survey->recent, 0, RECENT_COUNT * sizeof *survey->recent);
    survey->has_given = false;
}

/* ---- choosing ---- */

static void
choose_write(const struct row *row, struct mistake *mistake)
{
    mistake->is_found = true;
    mistake->first = *row;
    mistake->from_ms = mistake->until_ms = row->time_ms;
    /* Assume that a transaction creates keys, because its other parts are not known yet. */
    mistake->db_mask = row->db_mask;
    mistake->may_create = row->creates || row->is_transaction;
}

/* Whether the write is an explicit deletion. Without --exact, undo suspects only such writes, as
 * release 0.7.0 did, because scripts and operators rely on that. */
static bool
is_plain_deletion(const struct row *row)
{
    static const char *const names[] = {"del", "unlink", "getdel", "delex", "delifeq", "script"};
    bool is_named = row->flushes || row->within;
    for (size_t i = 0; i < BASE_COUNT_OF(names); i++)
        is_named |= strcmp(row->name, names[i]) == 0;
    return is_named && row->harm == HARM_DELETES;
}

/* Whether @later is the next batch of the same mistake. Batches are chained because going back
 * only to before the last one would leave part of the mistake. A mass change that hits the same
 * keys again is another mistake. */
static bool
continues(const struct mistake_search *search, const struct burst *earlier,
          const struct burst *later)
{
    const struct row *a = &earlier->first, *b = &later->first;
    if (earlier->last_ms + (b->flushes ? EDGE_MS : CHAIN_MS) < b->time_ms)
        return false;
    if (search->goes_back)
        return !search->given && is_plain_deletion(a) && is_plain_deletion(b) &&
               a->flushes == b->flushes && earlier->last_ms / 1000 + 1 >= b->time_ms / 1000;
    return earlier->family == later->family && !b->flushes &&
           later->key_count - later->repeat_count >= MANY_KEYS;
}

/* Joins the large burst at @at with its other batches: the later ones if the operator named the
 * write, and otherwise the earlier ones. Their writes are added to @members, which may be NULL. */
static struct burst
chain(const struct survey *survey, size_t at, struct burst_members *members)
{
    const struct bursts *bursts = &survey->lister.bursts;
    const struct burst *list = bursts->large.list, *edge = &list[at];
    bool is_forward = survey->search->given != NULL;
    struct burst all = *edge;
    if (members)
        burst_members_add(members, bursts, edge);
    while (is_forward ? ++at < bursts->large.count : at-- > 0) {
        if (!continues(survey->search, is_forward ? edge : &list[at],
                       is_forward ? &list[at] : edge))
            continue;
        edge = &list[at];
        all.first = is_forward ? all.first : edge->first;
        all.last_ms = amount_max(all.last_ms, edge->last_ms);
        all.key_count += edge->key_count;
        all.repeat_count += edge->repeat_count;
        all.db_mask |= edge->db_mask;
        all.creates |= edge->creates;
        all.is_mixed |= edge->is_mixed;
        if (members)
            burst_members_add(members, bursts, edge);
    }
    return all;
}

static bool
is_part(const struct mistake *mistake, const struct burst *burst)
{
    return burst_has(&mistake->members, &burst->first, 0);
}

static struct burst
choose_burst(const struct survey *survey, size_t at, struct mistake *mistake)
{
    const struct burst_list *large = &survey->lister.bursts.large;
    const struct burst burst = chain(survey, at, &mistake->members);
    bool wants_deletion = survey->search->goes_back && is_plain_deletion(&burst.first);
    choose_write(&burst.first, mistake);
    mistake->until_ms = burst.last_ms;
    mistake->db_mask = burst.db_mask;
    mistake->may_create = burst.creates || !burst.first.flushes;
    while (!survey->search->given && !mistake->has_earlier && at-- > 0) {
        if (is_part(mistake, &large->list[at]) ||
            (wants_deletion && !is_plain_deletion(&large->list[at].first)))
            continue;
        mistake->has_earlier = true;
        mistake->earlier = chain(survey, at, NULL);
    }
    return burst;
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
 * where the mistake began.
 * **Returns** the burst, which has no keys if a single write or none was chosen. */
static struct burst
choose(const struct survey *survey, struct mistake *mistake)
{
    const struct history_listing *listing = survey->search->listing;
    const struct burst_list *large = &survey->lister.bursts.large;
    const struct rows *last = &survey->lister.before;
    if (survey->search->given) {
        for (size_t i = 0; survey->has_given && i < large->count; i++)
            if (large->list[i].first.identity == survey->given.identity)
                return choose_burst(survey, i, mistake);
        if (survey->has_given)
            choose_write(&survey->given, mistake);
    } else if (find_last(survey) != SIZE_MAX && !listing->key) {
        return choose_burst(survey, find_last(survey), mistake);
    } else if ((listing->key && last->count > 0) || (listing->pattern && last->count == 1)) {
        choose_write(&last->list[last->count - 1], mistake);
    }
    return (struct burst){0};
}

/* Prints the batches and the similar writes for the operator to judge, because the length of a
 * pause does not prove whether a mistake has ended. */
static void
print_batches(const struct survey *survey, const struct mistake *mistake,
              const struct burst *chosen)
{
    const struct bursts *bursts = &survey->lister.bursts;
    size_t part_count = 0, other_count = 0;
    for (size_t i = 0; i < bursts->large.count; i++)
        part_count += is_part(mistake, &bursts->large.list[i]);
    if (part_count > 1)
        printf("It has %zu batches, which may not all be wrong. The ID of a later batch leaves out "
               "those before it, and --until those after a time.\n",
               part_count);
    for (size_t i = bursts->large.count + bursts->small.count; i-- > 0;) {
        bool is_large = i >= bursts->small.count;
        const struct burst *other =
            is_large ? &bursts->large.list[i - bursts->small.count] : &bursts->small.list[i];
        bool is_near = other->last_ms + CHAIN_MS >= mistake->from_ms &&
                       other->first.time_ms <= mistake->until_ms + CHAIN_MS;
        /* A transaction hides its commands, so if either burst has one, any nearby write on keys
         * with the same stem counts as similar. */
        bool has_transaction = chosen->is_in_transaction || other->is_in_transaction;
        bool is_similar =
            other->family == chosen->family ||
            (is_near && row_stem(&other->first) == row_stem(&chosen->first) && has_transaction);
        if (!is_similar || is_part(mistake, other) || (!is_large && !is_near))
            continue;
        if (other_count == 0)
            printf("These similar writes may be wrong too, but are NOT included; --at with an ID, "
                   "or with a time and --until, takes them back:\n");
        if (other_count++ < SIMILAR_COUNT_MAX)
            row_print(&other->first, other);
    }
    if (other_count > SIMILAR_COUNT_MAX)
        printf("... and %zu more\n", other_count - SIMILAR_COUNT_MAX);
}

/* Prints the routine writes that began after the chosen mistake, because a mistake that lasts for
 * most of the history looks like the application's ordinary work. */
static void
print_new_routine(const struct survey *survey, const struct mistake *mistake)
{
    const struct burst_list *routine = &survey->lister.bursts.routine;
    for (size_t i = 0; !survey->search->given && i < routine->count; i++) {
        const struct burst *other = &routine->list[i];
        if (other->first.time_ms <= mistake->from_ms ||
            other->key_count - other->repeat_count < MANY_KEYS)
            continue;
        printf("These writes began LATER, and count as routine. If they are the mistake, give "
               "their times with --at and --until:\n");
        row_print(&other->first, other);
    }
}

static void
print_later(const struct survey *survey, const struct mistake *mistake)
{
    const struct burst_list *large = &survey->lister.bursts.large;
    if (survey->search->given || large->count == 0 ||
        large->list[large->count - 1].first.time_ms <= mistake->until_ms)
        return;
    printf("If the mistake was this LATER change instead, --exact takes back only that:\n");
    row_print(&large->list[large->count - 1].first, &large->list[large->count - 1]);
}

static void
print_choice(const struct survey *survey, const struct mistake *mistake, const struct burst *burst)
{
    const struct kv_write_visitor *visitor = &survey->visitor;
    char time[MOMENT_TEXT_BYTES];
    if (!survey->search->given)
        putchar('\n');
    if (survey->search->goes_back)
        printf("Going back to just before this write; --at \"before ID\" chooses another write:\n");
    else
        printf("Taking back this write%s; --at \"before ID\" chooses another write:\n",
               mistake->members.count && burst->key_count > burst->first.key_count
                   ? " and the similar ones that follow it"
                   : "");
    row_print(&mistake->first, burst->key_count ? burst : NULL);
    if (survey->search->goes_back) {
        print_later(survey, mistake);
        return;
    }
    if (burst->key_count && !burst->first.flushes)
        print_batches(survey, mistake, burst);
    print_new_routine(survey, mistake);
    if (burst->is_mixed)
        printf("The application makes such writes too, and those until %s are included.\n",
               moment_format_time(mistake->until_ms, time));
    if (mistake->from_ms < visitor->seen_from_ms + EDGE_MS && burst->key_count)
        printf("The history begins just before it, so the mistake may have begun earlier.\n");
}

int
mistake_find(const struct mistake_search *search, struct mistake *out_mistake, char out_why[512])
{
    const struct history_listing *listing = search->listing;
    struct archive archive;
    int rc = archive_open(&archive, listing->history, out_why);
    const struct moment until = {listing->until_ms < archive.until_ms ? MOMENT_TIME : MOMENT_LATEST,
                                 listing->until_ms};
    archive_close(&archive);
    if (rc < 0)
        return rc == -SKEIN_EIDENTITY ? -SKEIN_ECORRUPT : rc;
    struct survey survey = {{listing->from_ms, .on_begin = on_begin, .on_write = on_write},
                            search,
                            {listing},
                            mem_alloc(RECENT_COUNT * sizeof *survey.recent),
                            skein_wall_ns() / MS_NS};
    rc = kv_writes_replay(listing->history, &until, search->dir, &survey.visitor, out_why);
    *out_mistake = (struct mistake){.searched_ms = survey.visitor.seen_until_ms};
    if (rc == 0) {
        lister_finish(&survey.lister);
        if (!search->given)
            lister_print(&survey.lister, "--until and --key");
        const struct burst burst = choose(&survey, out_mistake);
        if (out_mistake->is_found)
            print_choice(&survey, out_mistake, &burst);
    }
    lister_deinit(&survey.lister);
    mem_free(survey.recent);
    return rc;
}
