/* SPDX-License-Identifier: Apache-2.0 */
/* Fetches the entries of a span of time, and what the restore of one moment needs. */
#include <stdio.h>

#include "cluster/history/fetcher.h"

static uint64_t
earlier_by_skew(uint64_t time_ms)
{
    return time_ms > HISTORY_SKEW_MS ? time_ms - HISTORY_SKEW_MS : 0;
}

/* The files of the next chain, on all nodes. @files begins zeroed. */
static bool
next_chain(const struct fetcher *fetcher, struct history_files *files)
{
    const struct history_files *all = &fetcher->survey.files;
    size_t at = files->list ? (size_t)(files->list - all->list) + files->count : 0;
    if (at == all->count || fetcher->failure)
        return false;
    *files = fetcher_files(fetcher, &all->list[at].name.chain);
    return true;
}

static struct stretch
stretch_of(const struct fetcher *fetcher, const struct history_files *files, uint64_t until_ms)
{
    struct stretch stretch = {files->list[0].name.chain, .last_index = INT64_MAX,
                              .until_ms = until_ms, .bytes_max = UINT64_MAX};
    (void)fetcher_last_marked(fetcher, &stretch.chain, &stretch.last_index);
    return stretch;
}

/* ---- a span of time ---- */

/* The first index of the last log that begins by @from_ms, or else of the first after @index. */
static uint64_t
find_log(const struct history_files *files, uint64_t index, uint64_t from_ms)
{
    uint64_t first = 0, last = 0;
    for (const struct history_file *log = files->list; log < files->list + files->count; log++) {
        if (log->name.kind != HISTORY_FILE_LOG || log->name.index <= index)
            continue;
        if (first == 0 || log->name.index < first)
            first = log->name.index;
        if (log->name.time_ms < from_ms && log->name.index > last)
            last = log->name.index;
    }
    return last ? last : first;
}

int
history_fetch_entries(struct history_source *source, uint64_t from_ms, uint64_t until_ms,
                      char out_machine[HISTORY_MACHINE_BYTES], history_visit_fn *visit, void *arg,
                      char out_why[512])
{
    struct fetcher fetcher = {source, .why = out_why, .visit = visit, .visit_arg = arg};
    int rc = fetcher_survey(&fetcher);
    memcpy(out_machine, fetcher.survey.machine, HISTORY_MACHINE_BYTES);
    fetcher.trouble[0] = '\0'; /* what a node that is down has, the others have too */
    for (struct history_files files = {0}; rc == 0 && next_chain(&fetcher, &files);) {
        struct stretch stretch = stretch_of(&fetcher, &files, until_ms);
        while (!stretch.is_past_time && !fetcher.failure &&
               (stretch.next_index = find_log(&files, stretch.next_index, from_ms)) != 0)
            fetcher_copy_entries(&fetcher, &stretch);
    }
    if (rc == 0 && !fetcher.failure)
        snprintf(out_why, 512, "%s", fetcher.trouble);
    return fetcher_end(&fetcher, rc, 0, NULL);
}

/* ---- one moment ---- */

static bool
is_well_before(const struct history_file *base, uint64_t time_ms)
{
    return base->name.time_ms <= earlier_by_skew(time_ms) &&
           base->name.kept_ms <= earlier_by_skew(time_ms);
}

/* The newest base that is well before the time, or else the oldest. The order is that of the
 * replay, which explains it (start.c). Bases that were tried are doomed. */
static struct history_file *
choose_base(const struct history_files *files, uint64_t time_ms, uint64_t index_min)
{
    struct history_file *best = NULL;
    for (struct history_file *base = files->list; base < files->list + files->count; base++) {
        if (base->name.kind == HISTORY_FILE_LOG || base->is_doomed ||
            base->name.index < index_min || base->name.time_ms > time_ms + HISTORY_SKEW_MS)
            continue;
        bool is_early = is_well_before(base, time_ms);
        if (!best || (is_early && !is_well_before(best, time_ms)))
            best = base;
        else if (is_early == is_well_before(best, time_ms) &&
                 (is_early ? base->name.index > best->name.index
                           : base->name.index < best->name.index))
            best = base;
    }
    return best;
}

/* A base was the present state at some time before it was stored only if its chain ran by then. */
static void
put_sign_of_life(struct fetcher *fetcher, const struct history_files *files)
{
    struct history_block block = {HISTORY_MARK, files->list[0].name.chain};
    for (const struct history_file *file = files->list; file < files->list + files->count; file++) {
        bool is_log = file->name.kind == HISTORY_FILE_LOG;
        /* The first log of a run may be named after the time of the state before it. */
        uint64_t time_ms = is_log ? file->modified_ms : file->name.kept_ms;
        if (block.since_ms == 0 || time_ms < block.since_ms)
            block.since_ms = time_ms;
    }
    fetcher_put(fetcher, block, (struct bytes){0});
}

static bool
has_ended_before(const struct fetcher *fetcher, const struct history_files *files, uint64_t time_ms)
{
    for (size_t i = 0; i < fetcher->survey.mark_count; i++)
        if (history_chain_compare(&fetcher->survey.marks[i].chain, &files->list[0].name.chain) == 0)
            return false;
    for (size_t i = 0; i < files->count; i++)
        if (files->list[i].modified_ms >= earlier_by_skew(time_ms))
            return false;
    return true;
}

static void
fetch_chain(struct fetcher *fetcher, const struct history_files *files, uint64_t time_ms)
{
    /* Only the transactions between partitions need a look beyond the time. */
    uint64_t ahead_ms = fetcher->survey.partition_count > 1 ? HISTORY_SKEW_MS : 0;
    struct stretch stretch = stretch_of(fetcher, files, time_ms + ahead_ms);
    struct history_file *base;
    put_sign_of_life(fetcher, files);
    if (has_ended_before(fetcher, files, time_ms))
        return;
    /* After a gap, a later base may still be early enough. */
    while (!stretch.is_past_time && stretch.next_index <= stretch.last_index && !fetcher->failure &&
           (base = choose_base(files, time_ms, stretch.next_index))) {
        base->is_doomed = true;
        if (!fetcher_copy_base(fetcher, base))
            continue;
        stretch.next_index = base->name.index + 1;
        fetcher_copy_entries(fetcher, &stretch);
    }
    (void)fetcher_put_mark(fetcher, &stretch.chain, stretch.next_index);
}

/* The time up to which every partition that has a leader is known to be complete. */
static uint64_t
marked_until_ms(const struct history_survey *survey)
{
    uint64_t until_ms = UINT64_MAX;
    for (size_t i = 0; i < survey->mark_count; i++)
        if (survey->marks[i].time_ms && survey->marks[i].time_ms < until_ms)
            until_ms = survey->marks[i].time_ms;
    return until_ms == UINT64_MAX ? survey->nodes[0].now_ms : until_ms;
}

int
history_fetch_moment(struct history_source *source, const struct moment *moment, const char *path,
                     struct history_fetched *out_fetched, char out_why[512])
{
    struct fetcher fetcher = {source, .why = out_why};
    struct history_cursor cursor = {0};
    uint32_t partition;
    *out_fetched = (struct history_fetched){0};
    int rc = fetcher_survey(&fetcher);
    if (rc < 0)
        return fetcher_end(&fetcher, rc, 0, NULL);
    memcpy(cursor.timeline, fetcher.survey.timeline, sizeof cursor.timeline);
    cursor.until_ms = marked_until_ms(&fetcher.survey);
    if (!history_survey_reach(&fetcher.survey, &out_fetched->from_ms, &partition))
        out_fetched->from_ms = 0;
    if (fetcher_log_time_ms(&fetcher) > fetcher.survey.nodes[0].now_ms + HISTORY_SKEW_MS)
        out_fetched->ahead_ms = fetcher_log_time_ms(&fetcher) - fetcher.survey.nodes[0].now_ms;
    uint64_t time_ms = moment->kind == MOMENT_LATEST ? cursor.until_ms : moment->time_ms;
    fetcher_begin(&fetcher, path);
    for (struct history_files files = {0}; next_chain(&fetcher, &files);)
        fetch_chain(&fetcher, &files, time_ms);
    memcpy(out_fetched->trouble, fetcher.trouble, sizeof fetcher.trouble);
    return fetcher_end(&fetcher, 0, out_fetched->from_ms, &cursor);
}
