/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes the next piece (a file of exported history), which continues from a cursor. A chain is the
 * history of one partition, and a base is a checkpoint from which a chain can be replayed.
 *
 * Invariants:
 * - For each chain, the pieces together have every entry from its first base up to the cursor.
 * - The cursor's time rises only to where every partition has a watermark that its entries have
 * reached.
 * - A streamed base is newer than the watermarks so far, so another survey follows it.
 * - A piece with a base ends no earlier than it begins, unless clocks differ by more than
 * SETTLE_NS.
 */
#include <inttypes.h>
#include <stdio.h>

#include "base/sometimes.h"
#include "base/units.h"
#include "cluster/history/fetcher.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/shard.h"

#define PAUSE_NS (250 * MS_NS)
/*
 * How long an export waits for a partition that a split has just created, that lacks a leader, or
 * whose base (stored checkpoint) is newer than the end of the piece.
 */
#define SETTLE_NS (2000 * MS_NS)

struct run {
    struct history_export *export;
    struct fetcher fetcher;
    uint64_t until_ms;
    struct history_files streamed; /* the bases that are in the piece already, unsorted */
    bool prefers_streams;
    bool has_lost_file; /* a listed base or file of entries could not be copied */
};

static bool
is_in_map(const struct history_survey *survey, uint32_t partition)
{
    for (size_t i = 0; i < survey->partition_count; i++)
        if (survey->partitions[i] == partition)
            return true;
    return false;
}

/*
 * Returns the watermark of one replica of @partition, preferably of a replica that has caught up.
 * Returns NULL if no replica is open.
 */
static const struct history_watermark *
best_watermark(const struct history_survey *survey, uint32_t partition)
{
    const struct history_watermark *best = NULL;
    for (size_t i = 0; i < survey->watermark_count; i++) {
        const struct history_watermark *watermark = &survey->watermarks[i];
        if (watermark->chain.partition == partition &&
            (!best || (watermark->time_ms && !best->time_ms)))
            best = watermark;
    }
    return best;
}

/*
 * Returns the ids of the map's partitions, and of any partition that a split is still creating.
 * **Ownership**: mem_free.
 */
static uint32_t *
list_partitions(const struct history_survey *survey, size_t *out_count)
{
    uint32_t *ids =
        mem_alloc((survey->partition_count + survey->watermark_count + 1) * sizeof *ids);
    size_t count = 0;
    for (; count < survey->partition_count; count++)
        ids[count] = survey->partitions[count];
    for (size_t i = 0; i < survey->watermark_count; i++) {
        uint32_t id = survey->watermarks[i].chain.partition;
        if (!is_in_map(survey, id) && best_watermark(survey, id) == &survey->watermarks[i])
            ids[count++] = id;
    }
    *out_count = count;
    return ids;
}

/*
 * Returns the previous cursor's position in @chain, or NULL if the cursor does not have that chain.
 */
static const struct history_watermark *
position_in(const struct run *run, const struct history_chain *chain)
{
    const struct history_cursor *after = run->export->after;
    const struct history_watermark *last =
        after ? history_cursor_find(after, chain->partition) : NULL;
    return last && history_chain_compare(&last->chain, chain) == 0 ? last : NULL;
}

/* The first time that can be restored from the base. */
static uint64_t
begin_of(const struct history_file *base)
{
    return base->name.kept_ms > base->name.time_ms ? base->name.kept_ms : base->name.time_ms;
}

/*
 * Returns the latest time at which the piece may end, which is when the survey began. A partition
 * that is created later is missing from the piece. If log time is far ahead of the node's clock,
 * the difference is added, because the last entries would otherwise be left out.
 */
static uint64_t
latest_end(const struct run *run)
{
    return run->fetcher.survey.nodes[0].now_ms + fetcher_ahead_ms(&run->fetcher);
}

/*
 * Whether the piece might end before the first time that @base can restore. That can happen because
 * the nodes answer a survey at different times, and each uses its own clock.
 */
static bool
may_end_before(const struct run *run, const struct history_file *base)
{
    const struct history_survey *survey = &run->fetcher.survey;
    for (size_t i = 0; i < survey->watermark_count; i++)
        if (survey->watermarks[i].time_ms && survey->watermarks[i].time_ms < begin_of(base))
            return true;
    return latest_end(run) < begin_of(base);
}

/*
 * Whether @base was stored before its node answered the survey. A later base is of no use, because
 * it would begin after the piece ends.
 */
static bool
is_before_watermarks(const struct history_survey *survey, const struct history_file *base)
{
    for (size_t i = 0; i < survey->node_count; i++)
        if (survey->nodes[i].node == base->node)
            return base->name.kept_ms <= survey->nodes[i].now_ms;
    return false;
}

static bool
is_better(const struct run *run, const struct history_file *base, const struct history_file *best,
          bool wants_oldest)
{
    if (wants_oldest)
        return base->name.index < best->name.index;
    if (may_end_before(run, base) != may_end_before(run, best))
        return may_end_before(run, best);
    return base->name.index > best->name.index;
}

/*
 * Picks the base (stored checkpoint) to export for @chain. It considers only bases whose node also
 * has the entries after them, and skips those that were already tried, which have is_doomed set.
 */
static struct history_file *
choose_base(const struct run *run, const struct history_chain *chain, bool wants_oldest)
{
    const struct history_files files = fetcher_files(&run->fetcher, chain);
    struct history_file *best = NULL;
    uint64_t last_index = 0;
    (void)fetcher_last_watermark(&run->fetcher, chain, &last_index);
    for (struct history_shelf shelf = {0}; history_shelf_next(&files, &shelf);) {
        bool is_open = false;
        for (size_t i = 0; i < run->fetcher.survey.watermark_count; i++)
            is_open |= run->fetcher.survey.watermarks[i].node == shelf.first->node &&
                       history_chain_compare(&run->fetcher.survey.watermarks[i].chain, chain) == 0;
        for (struct history_file *base = shelf.oldest_base; is_open && base && base < shelf.end;
             base++) {
            if (base->name.kind == HISTORY_FILE_LOG || base->is_doomed ||
                base->name.index > last_index || !is_before_watermarks(&run->fetcher.survey, base))
                continue;
            if (!best || is_better(run, base, best, wants_oldest))
                best = base;
        }
    }
    return best;
}

/* ---- waiting for bases ---- */

static int
lack_base(struct run *run, uint32_t partition, bool has_leader)
{
    const char *cause = "no node has stored a checkpoint of it; see the nodes' logs and free space";
    if (!has_leader || run->fetcher.trouble[0])
        cause = has_leader ? run->fetcher.trouble : "it has no leader";
    snprintf(run->fetcher.why, 512, "cannot begin the history of partition %" PRIu32 ": %s",
             partition, cause);
    return -SKEIN_EAGAIN;
}

static void
begin_piece(struct run *run)
{
    const struct history_survey *survey = &run->fetcher.survey;
    uint8_t *timeline = run->export->cursor.timeline;
    if (!run->fetcher.path) {
        memcpy(timeline, survey->timeline, sizeof survey->timeline);
        fetcher_begin(&run->fetcher, run->export->path);
    } else if (memcmp(timeline, survey->timeline, sizeof survey->timeline) != 0) {
        snprintf(run->fetcher.why, 512, "the cluster was restored or recovered during the export");
        run->fetcher.failure = -SKEIN_EAGAIN;
    }
}

static const struct history_file *
find_streamed(const struct run *run, const struct history_chain *chain)
{
    for (size_t i = 0; i < run->streamed.count; i++)
        if (history_chain_compare(&run->streamed.list[i].name.chain, chain) == 0)
            return &run->streamed.list[i];
    return NULL;
}

/*
 * Streams the current state of one of the chain's replicas into the piece, as its base. **Returns**
 * false if no replica supports streaming. After a failure it returns true, and sets
 * fetcher->failure.
 */
static bool
stream_base(struct run *run, const struct history_chain *chain)
{
    struct fetcher *fetcher = &run->fetcher;
    struct history_files *streamed = &run->streamed;
    bool has_failed = false;
    begin_piece(run);
    mem_grow(&streamed->list, &streamed->capacity, streamed->count, sizeof *streamed->list);
    for (size_t i = 0; i < fetcher->survey.watermark_count && !fetcher->failure; i++) {
        const struct history_watermark *watermark = &fetcher->survey.watermarks[i];
        if (!watermark->time_ms || history_chain_compare(&watermark->chain, chain) != 0)
            continue;
        int rc = fetcher_stream_base(fetcher, watermark, &streamed->list[streamed->count]);
        if (rc == 0) {
            sometimes("history.base_streamed");
            streamed->count++;
            return true;
        }
        has_failed |= rc != -SKEIN_ENOTFOUND;
    }
    if (has_failed && !fetcher->failure)
        fetcher->failure = lack_base(run, chain->partition, true);
    return fetcher->failure != 0;
}

/* **Returns** how long the piece should wait for the partition. */
static uint64_t
prepare(struct run *run, uint32_t partition, uint64_t waited_ns)
{
    const struct history_survey *survey = &run->fetcher.survey;
    const struct history_watermark *watermark = best_watermark(survey, partition);
    struct wire_writer reply = {0};
    char why[512];
    if (!watermark || !watermark->time_ms)
        return SETTLE_NS;
    if (!run->export->wants_base && position_in(run, &watermark->chain))
        return 0;
    const struct history_file *base = find_streamed(run, &watermark->chain);
    if (!base && run->prefers_streams && is_in_map(survey, partition) &&
        stream_base(run, &watermark->chain))
        return 0;
    if (!base)
        base = choose_base(run, &watermark->chain, false);
    if (base)
        return run->export->wants_base && may_end_before(run, base) ? SETTLE_NS : 0;
    if (!is_in_map(survey, partition))
        return SETTLE_NS;
    /*
     * Wait for the node to store the first base of a new chain. A streamed base would be later, and
     * the time before it could not be restored.
     */
    if (!run->export->wants_base && waited_ns < SETTLE_NS)
        return UINT64_MAX;
    if (stream_base(run, &watermark->chain))
        return 0;
    /*
     * Ask the node to store a temporary base. The result is ignored, because after a failure the
     * wait for that base simply times out.
     */
    (void)run->fetcher.source->ask(
        run->fetcher.source, &(struct history_request){HISTORY_LEND, watermark->node, partition},
        &reply, why);
    wire_writer_deinit(&reply);
    return run->export->patience_ns;
}

static int
survey_until_ready(struct run *run)
{
    const struct history_cursor *after = run->export->after;
    const struct history_survey *survey = &run->fetcher.survey;
    char now[HISTORY_LINEAGE_TEXT_BYTES], before[HISTORY_LINEAGE_TEXT_BYTES];
    uint64_t first_ns = skein_now_ns(), begun_ns = first_ns;
    for (int rc; (rc = fetcher_survey(&run->fetcher)) == 0 || !skein_cancelled();) {
        if (rc < 0)
            return rc;
        if (after && memcmp(after->timeline, survey->timeline, sizeof after->timeline) != 0) {
            snprintf(run->fetcher.why, 512,
                     "the cursor belongs to timeline %s, and the cluster has timeline %s, as after "
                     "a restore or a recovery; begin a new folder, and export without --after",
                     history_lineage_format(after->timeline, before),
                     history_lineage_format(survey->timeline, now));
            return -SKEIN_EIDENTITY;
        }
        size_t count;
        uint32_t *ids = list_partitions(survey, &count);
        uint64_t patience_ns = 0;
        size_t streamed_count = run->streamed.count;
        for (size_t i = 0; i < count && !run->fetcher.failure; i++) {
            uint64_t own_ns = prepare(run, ids[i], skein_now_ns() - first_ns);
            patience_ns = own_ns > patience_ns ? own_ns : patience_ns;
        }
        mem_free(ids);
        if (run->fetcher.failure)
            return run->fetcher.failure;
        if (run->streamed.count > streamed_count) {
            begun_ns = skein_now_ns();
            continue;
        }
        const struct history_export *export = run->export;
        if (patience_ns > SETTLE_NS && export->has_advanced && export->has_advanced(export->arg))
            begun_ns = skein_now_ns();
        if (skein_now_ns() - begun_ns >= patience_ns)
            return 0;
        if (skein_sleep(skein_deadline_in(PAUSE_NS)) < 0)
            break;
    }
    return -SKEIN_ECANCELED;
}

/* ---- one partition ---- */

static const struct history_file *
copy_base(struct run *run, const struct history_chain *chain, bool wants_oldest)
{
    const struct history_file *streamed = find_streamed(run, chain);
    struct history_file *base;
    while (!streamed && !run->fetcher.failure && (base = choose_base(run, chain, wants_oldest))) {
        if (fetcher_copy_base(&run->fetcher, base))
            return base;
        base->is_doomed = run->has_lost_file = true;
    }
    return streamed;
}

/*
 * Explains why the next entry could not be copied. If the nodes that answered have only later
 * entries, it is lost (-SKEIN_ESTALE). Otherwise a later attempt may find it (-SKEIN_EAGAIN).
 */
static int
explain_gap(struct run *run, const struct stretch *stretch, bool was_troubled)
{
    const struct history_files files = fetcher_files(&run->fetcher, &stretch->chain);
    bool has_later = false;
    for (size_t i = 0; i < files.count; i++)
        has_later |= files.list[i].name.index >= stretch->next_index;
    snprintf(run->fetcher.why, 512, "no node has entry %" PRIu64 " of partition %" PRIu32 " %s%s%s",
             stretch->next_index, stretch->chain.partition,
             has_later ? "any more, so the history has a gap; export without --after" : "yet",
             run->fetcher.trouble[0] ? "; " : "", run->fetcher.trouble);
    bool has_silent_node = false;
    for (size_t i = 0; i < run->fetcher.survey.node_count; i++)
        has_silent_node |= run->fetcher.survey.nodes[i].status < 0;
    run->export->is_gap_unproven = !was_troubled && (has_silent_node || !has_later);
    return has_later && !was_troubled ? -SKEIN_ESTALE : -SKEIN_EAGAIN;
}

static int
copy_entries(struct run *run, struct stretch *stretch)
{
    struct history_export *export = run->export;
    size_t failed_count = run->fetcher.failed_count;
    bool has_watermark =
        fetcher_last_watermark(&run->fetcher, &stretch->chain, &stretch->last_index);
    fetcher_copy_entries(&run->fetcher, stretch);
    uint64_t time_ms = fetcher_put_watermark(&run->fetcher, &stretch->chain, stretch->next_index);
    history_cursor_add(&export->cursor, &stretch->chain, stretch->next_index - 1);
    export->has_more |= stretch->is_full;
    if (!is_in_map(&run->fetcher.survey, stretch->chain.partition) && time_ms == 0)
        return 0; /* its split may have been aborted */
    export->is_complete &= has_watermark;
    run->until_ms = time_ms < run->until_ms ? time_ms : run->until_ms;
    if (!has_watermark || time_ms > 0 || stretch->is_full || run->fetcher.failure)
        return 0;
    run->has_lost_file |= run->fetcher.trouble[0] != '\0';
    return explain_gap(run, stretch, failed_count > 0 || run->fetcher.failed_count > 0);
}

/*
 * Records a gap in the history if the oldest base of a new chain is later than the cursor. That
 * happens because a node that lacks space, or has a large table, does not keep the first base of a
 * split's child.
 */
static void
note_late_base(struct history_export *export, const struct history_name *base)
{
    if (base->kind != HISTORY_FILE_FIRST_BASE && base->time_ms > export->after->until_ms &&
        base->time_ms > export->gap_until_ms)
        export->gap_until_ms = base->time_ms;
}

static int
export_partition(struct run *run, uint32_t partition, uint64_t share_bytes)
{
    struct history_export *export = run->export;
    const struct history_watermark *watermark = best_watermark(&run->fetcher.survey, partition);
    const struct history_watermark *last =
        export->after ? history_cursor_find(export->after, partition) : NULL;
    bool has_leader = watermark && watermark->time_ms,
         is_needed = is_in_map(&run->fetcher.survey, partition);
    if (!has_leader && is_needed && export->wants_base)
        return lack_base(run, partition, false);
    if (!has_leader && !last) {
        export->is_complete &= !is_needed;
        run->until_ms = is_needed ? 0 : run->until_ms;
        return 0;
    }
    struct stretch stretch = {has_leader ? watermark->chain : last->chain, INT64_MAX, INT64_MAX,
                              UINT64_MAX, UINT64_MAX};
    if ((last = position_in(run, &stretch.chain)))
        stretch.next_index = last->index + 1;
    /*
     * Copy up to two bases. A chain that the cursor lacks needs its oldest base, to cover the time
     * since the cursor. The newest base is copied if the caller wants a base.
     */
    for (int is_newest = export->after && !last ? 0 : 1; is_newest <= export->wants_base;
         is_newest++) {
        const struct history_file *base = copy_base(run, &stretch.chain, !is_newest);
        if (!base)
            return is_needed ? lack_base(run, partition, true) : 0;
        if (base->name.index < stretch.next_index)
            stretch.next_index = base->name.index + 1;
        if (is_newest && is_needed && begin_of(base) > export->from_ms)
            export->from_ms = begin_of(base);
        if (export->after && !is_newest && is_needed)
            note_late_base(export, &base->name);
        export->has_data = true;
    }
    if (!export->wants_base) {
        uint64_t least_bytes = run->fetcher.bytes + share_bytes;
        stretch.bytes_max = least_bytes > export->bytes_max ? least_bytes : export->bytes_max;
    }
    return copy_entries(run, &stretch);
}

static int
sync_piece(const char *path)
{
    int handle = skein_file_open(path, SKEIN_FILE_RDWR, 0);
    int rc = handle < 0 ? handle : skein_file_sync(handle, 0);
    if (handle >= 0)
        skein_close(handle);
    return rc;
}

static int
export_once(struct history_export *export, bool prefers_streams, bool *out_has_lost_file,
            char out_why[512])
{
    struct run run = {export, {export->source, .why = out_why}, .prefers_streams = prefers_streams};
    const struct history_survey *survey = &run.fetcher.survey;
    uint64_t after_ms = export->after ? export->after->until_ms : 0;
    export->wants_base |= !export->after;
    export->is_complete = true;
    int rc = survey_until_ready(&run);
    if (rc < 0) {
        history_files_deinit(&run.streamed);
        return fetcher_end(&run.fetcher, rc, 0, NULL);
    }
    size_t count;
    uint32_t *ids = list_partitions(survey, &count);
    run.until_ms = latest_end(&run);
    begin_piece(&run);
    for (size_t i = 0; i < count && rc == 0 && !run.fetcher.failure; i++)
        rc = export_partition(&run, ids[i], export->bytes_max / count);
    mem_free(ids);
    history_files_deinit(&run.streamed);
    *out_has_lost_file = run.has_lost_file;
    export->cursor.until_ms = run.until_ms > after_ms ? run.until_ms : after_ms;
    if (!export->wants_base)
        export->from_ms = after_ms;
    export->has_entries = run.fetcher.has_entries;
    export->has_data |= run.fetcher.has_data;
    rc = fetcher_end(&run.fetcher, rc, export->from_ms, &export->cursor);
    export->bytes = run.fetcher.bytes;
    if (rc == 0 && (rc = sync_piece(export->path)) < 0)
        snprintf(out_why, 512, "cannot write %.300s: %s", export->path, skein_error_text(rc));
    return rc;
}

/*
 * Makes a second attempt if a file disappeared during the first. A node that lacks space deletes
 * its base and the entries after it at each new checkpoint, which may interrupt every copy. The
 * second attempt therefore streams the current state instead.
 */
int
history_export(struct history_export *export, char out_why[512])
{
    const struct history_export request = *export;
    bool has_lost_file = false;
    int rc = export_once(export, false, &has_lost_file, out_why);
    /*
     * Do not retry if entries after the cursor are lost, because a new base cannot close that gap.
     */
    bool may_succeed = rc == -SKEIN_EAGAIN || (rc == -SKEIN_ESTALE && !export->after);
    if (!may_succeed || !has_lost_file || !export->wants_base)
        return rc;
    history_cursor_deinit(&export->cursor);
    *export = request;
    out_why[0] = '\0';
    return export_once(export, true, &has_lost_file, out_why);
}
