/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Replays the partitions to one consistent state. A track is the replay of one partition's log
 * (track.c) from a base, which is a stored checkpoint. All tracks run in turn until none advances.
 * A track is extended past the requested time where one of these invariants of the result requires
 * it:
 *
 * 1. A transaction that one participant has committed is committed by all, unless a recovery lost a
 *    part. A participant that has only prepared it commits it at the end. Its locks have kept every
 *    write in between away from the keys, so nothing else is needed.
 * 2. That includes a transaction that a base contains but has already forgotten. The other
 *    participants had committed it before, so they continue to their COMMIT, which a lookahead
 *    finds. A lookahead that finds nothing counts only if their entries go far enough. One of them
 *    may be the child of a split that has its fence, so the root continues to that split's end.
 * 3. Each partition of the root's map has one track, and both agree on the completed splits.
 * 4. No track goes back before its base, or skips an entry.
 * 5. A message that has been delivered has been sent, and one that its sender has removed has been
 *    delivered. That includes the messages in a base, which lists its causes (replica/cause.h).
 *
 * An archive that cannot satisfy them is refused. The assertions check only the replay itself.
 */
#include <inttypes.h>
#include <stdio.h>

#include "base/amount.h"
#include "base/text/escape.h"
#include "base/mutation.h"
#include "base/sometimes.h"
#include "cluster/history/track.h"
#include "core/process/headroom.h"
#include "disk/explain.h"
#include "replica/control.h"
#include "replica/session/sessions.h"
#include "skein/file.h"

static void
refuse(struct replaying *replaying, uint32_t partition, const char *cause)
{
    if (replaying->failure)
        return;
    snprintf(replaying->why, 512,
             "the partitions cannot be brought to one state at that moment: partition %" PRIu32
             " %s; choose another moment",
             partition, cause);
    replaying->failure = -SKEIN_ENOTFOUND;
}

/* ---- the write to stop before ---- */

static int
read_write(struct replaying *replaying, const struct archive_chain *chain)
{
    const struct moment *moment = &replaying->job->moment;
    struct archive_reader reader = {*chain, moment->write.index};
    struct entry_reader commands;
    struct txn_request request;
    struct bytes entry, command = {0};
    bool in_session = false;
    int rc = archive_read(replaying->archive, &reader, &entry, replaying->why);
    if (rc == 0 && (entry_open(&commands, entry) < 0 || commands.left <= moment->write.ordinal))
        rc = -SKEIN_EEOF;
    for (uint32_t i = 0; rc == 0 && i <= moment->write.ordinal; i++)
        command = entry_next(&commands, &in_session);
    bool commits = rc == 0 && offline_txn_request(command, in_session, &request);
    /* Compare the time too, because another cluster may have a write at the same log position. */
    if (rc == 0 &&
        (commits && request.time_ms > commands.time_ms ? request.time_ms : commands.time_ms) !=
            moment->time_ms)
        rc = -SKEIN_EEOF;
    if (rc == 0 && commits)
        replaying->left_out = request.id;
    archive_reader_deinit(&reader);
    return rc;
}

static int
find_write(struct replaying *replaying)
{
    const struct archive *archive = replaying->archive;
    const struct moment *moment = &replaying->job->moment;
    char id[MOMENT_TEXT_BYTES];
    int rc = -SKEIN_EEOF;
    for (struct archive_chain chain = {0};
         rc == -SKEIN_EEOF && archive_next_chain(archive, &chain);)
        if (chain.first->block.chain.partition == moment->write.partition)
            rc = read_write(replaying, &chain);
    if (rc != -SKEIN_EEOF)
        return rc;
    snprintf(replaying->why, 512, "the history has no write %s, or no checkpoint before it",
             moment_format_write(moment->time_ms, &moment->write, id));
    return -SKEIN_ENOTFOUND;
}

/* ---- looking ahead ---- */

/*
 * Called when a lookahead in @track has found nothing by the end of its entries. That result is
 * valid only if the entries cover everything that happened before the base of @other. The replay is
 * therefore refused unless the entries go well beyond that base, or end at a later watermark.
 */
static void
require_entries_before(struct replaying *replaying, const struct track *track,
                       const struct track *other)
{
    uint64_t base_ms = amount_min(other->start.base->block.time_ms, replaying->result->time_ms);
    if (other != track && track->start.watermark_ms < base_ms &&
        track->start.reach_ms < base_ms + HISTORY_SKEW_MS)
        refuse(replaying, track->partition,
               "may lack what another partition's checkpoint already contains, because its "
               "history has a gap or ends there");
}

/*
 * Whether the transaction had already ended, and its record had been deleted, in the base (the
 * starting checkpoint) of @track. A record that a recovery lost is not mistaken for such a record,
 * because its number is higher than any in the base.
 */
static bool
has_forgotten(const struct track *track, struct txn_id id, uint64_t number)
{
    if (!track || number > track->base_number ||
        (track->was_recovered && mutation_on(MUTATION_UNDO_DOUBTS_RECOVERED)))
        return false;
    for (size_t i = 0; i < track->base_id_count; i++)
        if (txn_id_equal(track->base_ids[i], id))
            return false;
    return true;
}

static bool
is_required(const struct replaying *replaying, const struct track *track,
            const struct txn_request *commit)
{
    bool is_listed = false, is_forgotten = false;
    if (offline_locks(track->replica)->last_record_number >= commit->record_number &&
        !track_open_record(track, commit->id, commit->record_number))
        return false;
    for (size_t i = 0; i < commit->participants.count / TXN_PARTICIPANT_BYTES; i++) {
        struct txn_participant other = txn_participant_at(commit->participants, i);
        if (other.partition == track->partition)
            is_listed = true;
        else if (has_forgotten(track_find(replaying, other.partition), commit->id,
                               other.record_number))
            is_forgotten = true;
    }
    return is_listed && is_forgotten;
}

static bool
has_passed(const struct track *track, uint64_t index, uint32_t ordinal)
{
    uint64_t own_index = track->reader.next_index - track->has_entry;
    return own_index > index ||
           (own_index == index && track->has_entry && track->ordinal > ordinal);
}

/*
 * Reads ahead in @track for the next COMMIT that it must apply, because another track's base
 * already contains that transaction (invariant 2 above). Duplicates of an applied COMMIT are
 * skipped.
 */
static void
look_ahead(struct replaying *replaying, struct track *track)
{
    struct archive_reader reader = {track->start.chain,
                                    track->reader.next_index - track->has_entry};
    struct bytes entry;
    int rc = 0;
    track->required_index = 0;
    while (!track->required_index &&
           (rc = archive_read(replaying->archive, &reader, &entry, replaying->why)) == 0 &&
           entry_time_ms(entry) <= replaying->result->time_ms + HISTORY_SKEW_MS) {
        struct entry_reader commands;
        if (entry_open(&commands, entry) < 0)
            continue;
        for (uint32_t ordinal = 0; commands.left > 0 && !track->required_index; ordinal++) {
            struct txn_request request;
            bool in_session;
            struct bytes command = entry_next(&commands, &in_session);
            if (!has_passed(track, reader.next_index - 1, ordinal) &&
                offline_txn_request(command, in_session, &request) && request.op == TXN_COMMIT &&
                is_required(replaying, track, &request)) {
                track->required_index = reader.next_index - 1;
                track->required_ordinal = ordinal;
            }
        }
    }
    if (rc < 0 && rc != -SKEIN_EEOF)
        replaying->failure = rc;
    for (size_t i = 0; rc == -SKEIN_EEOF && i < replaying->track_count; i++)
        if (replaying->tracks[i]->base_number > 0)
            require_entries_before(replaying, track, replaying->tracks[i]);
    archive_reader_deinit(&reader);
}

/* The generation to which @command raises its partition, or 0. */
static uint32_t
raised_generation(struct bytes command, bool in_session)
{
    bool is_fence = in_session && control_is(command) && command.count >= SESSIONS_HEAD_BYTES + 4 &&
                    wire_load(command.data + 8, 8) == CONTROL_FENCE;
    return is_fence ? (uint32_t)wire_load(command.data + SESSIONS_HEAD_BYTES, 4) : 0;
}

/* Reads ahead in the parent's log to learn whether a split before the root's base was completed or
 * aborted (is_abort in track.c). The root's base does not record that. */
static void
look_for_fence(struct replaying *replaying, struct track *track)
{
    struct archive_reader reader = {track->start.chain, track->reader.next_index};
    struct bytes entry;
    uint32_t generation = track->due_generation = track->generation;
    int rc = 0;
    skein_assert(!track->has_entry);
    while (generation < track->map_generation &&
           (rc = archive_read(replaying->archive, &reader, &entry, replaying->why)) == 0) {
        struct entry_reader commands;
        if (entry_open(&commands, entry) < 0)
            continue;
        while (commands.left > 0) {
            bool in_session;
            struct bytes command = entry_next(&commands, &in_session);
            uint32_t raised = raised_generation(command, in_session);
            if (raised <= generation)
                continue;
            if (partition_is_split_fence(generation, raised) && raised <= track->map_generation)
                track->due_generation = raised;
            generation = raised;
        }
    }
    if (rc < 0 && rc != -SKEIN_EEOF)
        replaying->failure = rc;
    if (rc == -SKEIN_EEOF)
        require_entries_before(replaying, track, replaying->tracks[0]);
    archive_reader_deinit(&reader);
}

/* ---- settling ---- */

/*
 * A track that has run out of entries does not count as behind the map, because its entries were
 * fetched before its leader raised the generation.
 */
static bool
is_behind_map(const struct track *track)
{
    return track->generation < track->due_generation && track->state != TRACK_AT_END;
}

/*
 * Whether @track may lack keys that the root's map still assigns to it. That is possible only while
 * the track is at its base (its starting checkpoint), which may have been stored after a split had
 * dropped those keys. Replaying a split's fence drops no keys.
 */
static bool
is_ahead_of_map(const struct replaying *replaying, const struct track *track)
{
    return track != replaying->tracks[0] && track->generation > track->map_generation &&
           offline_index(track->replica) == track->start.base->block.index;
}

/*
 * Whether a base may contain a transaction that another track has not reached yet. This can happen
 * when a transaction is left out, because each participant then stops at its own COMMIT, which may
 * be long before the restored moment.
 */
static bool
may_have_late_base(const struct replaying *replaying)
{
    bool may_stop_early =
        replaying->left_out.random != 0 && !mutation_on(MUTATION_UNDO_TRUSTS_OLD_BASE);
    for (size_t i = 0; i < replaying->track_count; i++) {
        const struct track *track = replaying->tracks[i];
        bool is_recent =
            track->start.base->block.time_ms + HISTORY_SKEW_MS > replaying->result->time_ms;
        if (track->base_number > 0 && (is_recent || may_stop_early))
            return true;
    }
    return false;
}

/*
 * Whether the root must go on to the end of the split that @track has fenced. The child has no
 * track until then, but a late base may already contain a transaction with it (invariant 2 above).
 */
static bool
awaits_child(struct replaying *replaying, const struct track *track)
{
    const struct track *root = replaying->tracks[0];
    if (track->generation <= track->map_generation || !may_have_late_base(replaying))
        return false;
    if (root->state != TRACK_AT_END)
        return true;
    for (size_t i = 0; i < replaying->track_count; i++)
        if (replaying->tracks[i]->base_number > 0)
            require_entries_before(replaying, root, replaying->tracks[i]);
    return false;
}

struct cause_check {
    struct replaying *replaying;
    const struct track *behind;
};

static void
require_cause(void *arg, struct cause cause)
{
    struct cause_check *check = arg;
    if (track_require_cause(check->replaying, cause))
        return;
    const struct track *track = track_find(check->replaying, cause.partition);
    check->behind = track ? track : check->replaying->tracks[0];
}

/* Extends the tracks that must continue. **Returns** a track that is not yet consistent with the
 * others, or NULL. */
static const struct track *
extend_lagging(struct replaying *replaying)
{
    struct cause_check causes = {replaying};
    for (size_t i = 0; i < replaying->track_count; i++)
        cause_each(replaying->tracks[i]->replica, require_cause, &causes);
    const struct track *behind = causes.behind;
    for (size_t i = 0; i < replaying->track_count; i++) {
        struct track *track = replaying->tracks[i];
        if (track->required_index &&
            has_passed(track, track->required_index, track->required_ordinal))
            look_ahead(replaying, track);
        if (track->required_index || is_behind_map(track)) {
            track_extend(replaying, track);
            behind = track;
        } else if (is_ahead_of_map(replaying, track) || awaits_child(replaying, track)) {
            track_extend(replaying, NULL);
            behind = track;
        }
    }
    for (size_t i = 0; i < replaying->pending_count; i++) {
        const struct pending_commit *pending = &replaying->pending[i];
        const struct track *track = track_find(replaying, pending->participant.partition);
        if (!track_require_prepared(replaying, pending->id, pending->participant) ||
            txn_id_equal(pending->id, replaying->left_out))
            behind = track ? track : replaying->tracks[0];
    }
    return behind;
}

static void
run_tracks(struct replaying *replaying)
{
    do {
        replaying->has_moved = false;
        for (size_t i = 0; i < replaying->track_count && !replaying->failure; i++)
            track_run(replaying, replaying->tracks[i]);
    } while (replaying->has_moved && !replaying->failure);
}

static void
settle(struct replaying *replaying)
{
    const struct track *behind = NULL;
    size_t looked_count = 0;
    do {
        run_tracks(replaying);
        /* Look ahead again if a track has opened meanwhile, because it has a base of its own. */
        bool looks = may_have_late_base(replaying) && looked_count != replaying->track_count;
        looked_count = replaying->track_count;
        for (size_t i = 0; looks && i < looked_count && !replaying->failure; i++)
            look_ahead(replaying, replaying->tracks[i]);
        if (!replaying->failure)
            behind = extend_lagging(replaying);
    } while (replaying->has_moved && !replaying->failure);
    if (behind)
        refuse(replaying, behind->partition,
               "cannot match what another partition's checkpoint already contains");
    /* When the latest state is restored, a command that waits for missing entries is simply not
     * part of the history yet. */
    if (replaying->exhausted && replaying->job->moment.kind != MOMENT_LATEST)
        refuse(replaying, replaying->exhausted->partition,
               "lacks entries that others depend on, because its clock was far ahead or its "
               "history ends there");
}

static void
apply_pending_commits(struct replaying *replaying)
{
    for (size_t i = 0; i < replaying->pending_count && !replaying->failure; i++) {
        const struct pending_commit *pending = &replaying->pending[i];
        const struct track *track = track_find(replaying, pending->participant.partition);
        uint64_t number = pending->participant.record_number;
        const struct txn_record *record = track_open_record(track, pending->id, number);
        if (record && record->participants.count > 0) {
            track_announce(replaying, track, pending->time_ms, &pending->id);
            offline_commit(track->replica, pending->id, number, pending->time_ms);
        } else if (record || offline_locks(track->replica)->last_record_number < number) {
            replaying->result->torn_count++;
        }
        replaying->failure = offline_failure(track->replica, replaying->why);
    }
}

static void
check_write_reached(struct replaying *replaying)
{
    const struct moment *moment = &replaying->job->moment;
    const struct track *track = track_find(replaying, moment->write.partition);
    if (moment->kind == MOMENT_BEFORE && (!track || track->state != TRACK_STOPPED))
        refuse(replaying, moment->write.partition, "does not reach that write");
}

/*
 * Checks the invariants at the top of this file. It runs before apply_pending_commits, so it checks
 * only that each pending commit is prepared, and not that it is committed.
 */
static void
assert_invariants(const struct replaying *replaying)
{
    const struct partition_map *map = replaying->result->map;
    for (size_t i = 0; i < replaying->pending_count; i++) {
        const struct pending_commit *pending = &replaying->pending[i];
        const struct track *track = track_find(replaying, pending->participant.partition);
        skein_assert(track && !txn_id_equal(pending->id, replaying->left_out));
        skein_assert(track->was_recovered ||
                     track_is_prepared(track, pending->id, pending->participant.record_number));
    }
    for (uint32_t i = 0; map && i < map->count; i++)
        skein_assert(track_find(replaying, partition_at(map, i)->id));
    for (size_t i = 0; i < replaying->track_count; i++) {
        const struct track *track = replaying->tracks[i];
        uint64_t applied_index = offline_index(track->replica);
        bool has_unapplied_entry = track->has_entry && !track->has_begun_entry;
        skein_assert(track->required_index == 0);
        skein_assert(track_find(replaying, track->partition) == track);
        skein_assert(!is_behind_map(track) && !is_ahead_of_map(replaying, track));
        skein_assert(applied_index >= track->start.base->block.index);
        skein_assert(applied_index + has_unapplied_entry == track->reader.next_index - 1);
    }
}

/* ---- in order ---- */

static void
open_root(struct replaying *replaying)
{
    struct start_wish wish = {.time_ms = replaying->result->time_ms};
    for (; wish.partition < replaying->archive->group_count; wish.partition++) {
        if (!track_open(replaying, &wish))
            return;
        wish.lineage = replaying->tracks[0]->start.base->block.chain.lineage;
    }
    track_follow_map(replaying);
    const struct partition_map *map = replaying->result->map;
    for (uint32_t i = 0; map && i < map->count && !replaying->failure; i++)
        if (!partition_at(map, i)->recovering)
            look_for_fence(replaying, track_find(replaying, partition_at(map, i)->id));
}

/* Extends the root's track until the write's partition exists, because the map that creates the
 * partition may have a later time than the write. */
static void
reach_write(struct replaying *replaying)
{
    const struct moment *moment = &replaying->job->moment;
    while (moment->kind == MOMENT_BEFORE && !replaying->failure &&
           !track_find(replaying, moment->write.partition)) {
        run_tracks(replaying);
        if (!track_find(replaying, moment->write.partition))
            track_extend(replaying, NULL);
        if (!replaying->has_moved)
            return;
    }
}

static int
run(const struct replay_job *job, struct archive *archive, struct replay *out_replay,
    char out_why[512])
{
    struct replaying replaying = {job, archive, out_replay, .why = out_why};
    const struct moment *moment = &job->moment;
    *out_replay = (struct replay){.time_ms = moment->kind == MOMENT_LATEST ? archive->until_ms
                                                                           : moment->time_ms};
    if (job->observer)
        job->observer->on_begin(job->observer);
    if (moment->kind == MOMENT_BEFORE)
        replaying.failure = find_write(&replaying);
    if (!replaying.failure)
        open_root(&replaying);
    reach_write(&replaying);
    if (!replaying.failure)
        settle(&replaying);
    check_write_reached(&replaying);
    if (!replaying.failure)
        assert_invariants(&replaying);
    apply_pending_commits(&replaying);
    out_replay->parts = mem_alloc((replaying.track_count + 1) * sizeof *out_replay->parts);
    for (size_t i = 0; i < replaying.track_count; i++) {
        struct track *track = replaying.tracks[i];
        out_replay->parts[out_replay->count++] =
            (struct replay_part){track->partition, track->replica};
        track_free(track);
    }
    mem_free(replaying.tracks);
    mem_free(replaying.pending);
    return replaying.failure;
}

static void
close_replay(struct replay *replay)
{
    for (uint32_t i = 0; i < replay->count; i++)
        offline_close(replay->parts[i].replica);
    mem_free(replay->parts);
    partition_map_unref(replay->map);
    *replay = (struct replay){0};
}

struct replica *
replay_replica(const struct replay *replay, uint32_t partition)
{
    for (uint32_t i = 0; i < replay->count; i++)
        if (replay->parts[i].partition == partition)
            return replay->parts[i].replica;
    return NULL;
}

static int
save(const struct replay_job *job, const struct replay *replay, char out_why[512])
{
    if (job->observer)
        return job->observer->on_end(job->observer, replay, out_why);
    if (replay->map)
        return job->machine->save_partitions(replay, job->dir, job->path, out_why);
    struct replica **replicas = mem_alloc(replay->count * sizeof(struct replica *));
    for (uint32_t i = 0; i < replay->count; i++)
        replicas[i] = replay->parts[i].replica;
    int rc = offline_save(replicas, replay->count, job->path, out_why);
    mem_free(replicas);
    return rc;
}

static int
open_archive(const struct replay_job *job, struct archive *archive, char out_why[512])
{
    int rc = archive_open(archive, job->history, out_why);
    if (rc < 0)
        return rc == -SKEIN_EIDENTITY ? -SKEIN_ECORRUPT : rc;
    if (strcmp(archive->machine, job->machine->ops->name) != 0) {
        char name[HISTORY_MACHINE_BYTES];
        snprintf(out_why, 512,
                 "this is the history of the state machine \"%s\", which only its own program can "
                 "replay; name that with skein snapshot save --program",
                 escape_name(archive->machine, strlen(archive->machine), name, sizeof name));
        return -SKEIN_EREFUSED;
    }
    return 0;
}

static void
append_reach(const struct archive *archive, char why[512])
{
    char from[MOMENT_TEXT_BYTES], until[MOMENT_TEXT_BYTES];
    size_t used = strlen(why);
    if (archive->from_ms > 0 && archive->from_ms <= archive->until_ms)
        snprintf(why + used, 512 - used, "; the history goes from %s to %s",
                 moment_format_time(archive->from_ms, from),
                 moment_format_time(archive->until_ms, until));
}

static int
run_and_save(const struct replay_job *job, struct archive *archive,
             struct replay_report *out_report, char out_why[512])
{
    struct replay replay;
    int rc = skein_file_mkdir(job->dir, 0700);
    if (rc < 0)
        return disk_explain(rc, "cannot create", job->dir, out_why);
    rc = run(job, archive, &replay, out_why);
    if (rc == -SKEIN_ENOTFOUND)
        append_reach(archive, out_why);
    if (rc == 0)
        rc = save(job, &replay, out_why);
    if (rc == 0) {
        out_report->time_ms = replay.time_ms;
        out_report->torn_count = replay.torn_count;
    }
    close_replay(&replay);
    skein_shield(true);
    (void)!skein_file_remove_tree(job->dir);
    skein_shield(false);
    return rc;
}

int
replay_backup(const struct replay_job *given, struct replay_report *out_report, char out_why[512])
{
    struct replay_job job = *given;
    struct archive archive;
    int rc = open_archive(&job, &archive, out_why);
    *out_report = (struct replay_report){0};
    if (job.memory_bytes == 0)
        job.memory_bytes = headroom_tool_bytes();
    if (rc == 0 && job.moment.kind == MOMENT_TIME)
        out_report->ahead_ms = archive_ahead_ms(&archive, job.moment.time_ms);
    if (rc == 0 && (rc = run_and_save(&job, &archive, out_report, out_why)) == -SKEIN_ENOMEM &&
        job.machine->use_disk) {
        struct replay_machine on_disk = *job.machine;
        struct replica_machine_ops ops;
        if (job.on_short_memory)
            job.on_short_memory();
        on_disk.use_disk(on_disk.config, &ops);
        on_disk.use_disk = NULL;
        on_disk.ops = &ops;
        job.machine = &on_disk;
        rc = run_and_save(&job, &archive, out_report, out_why);
        sometimes_if(rc == 0, "history.replayed_on_disk");
    }
    archive_close(&archive);
    return rc;
}

void
replay_print_report(const char *program, const struct moment *moment,
                    const struct replay_report *report)
{
    char text[MOMENT_TEXT_BYTES];
    if (report->time_ms > 0)
        fprintf(stderr, "%s: this is the state %s %s\n", program,
                moment->kind == MOMENT_BEFORE ? "just before the write at" : "as of",
                moment_format_time(report->time_ms, text));
    if (report->ahead_ms > 0)
        fprintf(stderr,
                "%s: warning: the times of the writes were %" PRIu64
                " s ahead of the node's clock, so the state at a time may be that much older than "
                "you expect; take a time or an ID from skein history list\n",
                program, report->ahead_ms / 1000);
    if (report->torn_count > 0)
        fprintf(stderr,
                "%s: warning: a recovery had lost a part of some transactions, which is missing "
                "here as it was in the cluster\n",
                program);
}
