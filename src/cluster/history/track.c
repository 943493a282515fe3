/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A track is the replay of one partition. The partition's log time decides where the track stops,
 * but the partitions' clocks differ. So a command also waits for what preceded it in other
 * partitions, and makes their tracks continue past the requested time:
 *
 *   a COMMIT                          every participant has prepared the transaction
 *   a message's delivery or removal   the other partition has sent or applied that message
 *   anything after a fence            the root's map has that generation
 *   the map that completes a split    the parent has its fence
 *
 * These orders held when the logs were written, so the waits form no cycle. Nothing is ever undone.
 */
#include "cluster/history/track.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/amount.h"
#include "base/hash/hash_slot.h"
#include "base/mutation.h"
#include "disk/explain.h"
#include "replica/control.h"
#include "replica/fence.h"
#include "replica/replica.h"
#include "replica/session/sessions.h"
#include "skein/file.h"

#define PENDING_COUNT_MIN 1024u

struct track *
track_find(const struct replaying *replaying, uint32_t partition)
{
    for (size_t i = 0; i < replaying->track_count; i++)
        if (replaying->tracks[i]->partition == partition)
            return replaying->tracks[i];
    return NULL;
}

/* ---- transactions ---- */

const struct txn_record *
track_open_record(const struct track *track, struct txn_id id, uint64_t number)
{
    const struct txn_record *record =
        track ? txn_record_find(offline_locks(track->replica), id) : NULL;
    return record && record->number == number && record->state != TXN_STATE_COMMITTED ? record
                                                                                      : NULL;
}

bool
track_is_prepared(const struct track *track, struct txn_id id, uint64_t number)
{
    const struct txn_record *record = track_open_record(track, id, number);
    if (record)
        return record->participants.count > 0;
    return track && offline_locks(track->replica)->last_record_number >= number;
}

void
track_extend(struct replaying *replaying, struct track *track)
{
    track = track ? track : replaying->tracks[0];
    if (track->state == TRACK_AT_END)
        replaying->exhausted = track;
    if (track->state == TRACK_AT_TIME && !track->is_extended)
        track->is_extended = replaying->has_moved = true;
}

/*
 * A recovery cannot have lost a partition's part of something that began well after the recovery,
 * so that part must come later in the log. @begun_ms is capped at the restored moment, because a
 * wrong clock can put it far in the future.
 */
bool
track_may_have_lost(const struct replaying *replaying, const struct track *track, uint64_t begun_ms)
{
    begun_ms = begun_ms < replaying->result->time_ms ? begun_ms : replaying->result->time_ms;
    bool is_later = begun_ms > HISTORY_SKEW_MS && !mutation_on(MUTATION_UNDO_LATE_IS_LOST) &&
                    start_was_in_use(&track->start.chain, begun_ms - HISTORY_SKEW_MS);
    return track->state == TRACK_AT_END || (track->state == TRACK_AT_TIME && !is_later);
}

bool
track_require_prepared(struct replaying *replaying, struct txn_id id,
                       struct txn_participant participant)
{
    struct track *track = track_find(replaying, participant.partition);
    if (track_is_prepared(track, id, participant.record_number))
        return true;
    if (track && track->was_recovered && track_may_have_lost(replaying, track, id.timestamp / 1000))
        return true;
    track_extend(replaying, track);
    return false;
}

static void
drop_applied_commits(struct replaying *replaying)
{
    size_t count = 0;
    for (size_t i = 0; i < replaying->pending_count; i++) {
        const struct pending_commit *pending = &replaying->pending[i];
        const struct track *track = track_find(replaying, pending->participant.partition);
        uint64_t number = pending->participant.record_number;
        if (!track_is_prepared(track, pending->id, number) ||
            track_open_record(track, pending->id, number))
            replaying->pending[count++] = *pending;
    }
    replaying->pending_count = count;
}

/* Remembers the other participants' commits, because the committed record may be forgotten before
 * their tracks have stopped. */
static void
note_pending_commits(struct replaying *replaying, const struct track *track,
                     const struct txn_record *record)
{
    struct bytes list = txn_view(&record->participants);
    for (size_t i = 0; i < list.count / TXN_PARTICIPANT_BYTES; i++) {
        const struct pending_commit pending = {record->id, txn_participant_at(list, i),
                                               record->time_ms};
        if (pending.participant.partition == track->partition)
            continue;
        if (replaying->pending_count == replaying->pending_capacity &&
            replaying->pending_count >= PENDING_COUNT_MIN) {
            drop_applied_commits(replaying);
            if (replaying->pending_count > replaying->pending_capacity / 2)
                mem_grow_now(&replaying->pending, &replaying->pending_capacity, sizeof pending);
        }
        mem_grow(&replaying->pending, &replaying->pending_capacity, replaying->pending_count,
                 sizeof pending);
        replaying->pending[replaying->pending_count++] = pending;
    }
}

/*
 * Whether the track's partition is one of @participants. A split's child is not, in the commits
 * that it repeats from its parent's log. It need not wait for the other participants, because the
 * parent has already waited.
 */
static bool
is_participant(const struct track *track, struct bytes participants)
{
    for (size_t i = 0; i < participants.count / TXN_PARTICIPANT_BYTES; i++)
        if (txn_participant_at(participants, i).partition == track->partition)
            return true;
    return false;
}

static bool
may_commit(struct replaying *replaying, const struct track *track, const struct txn_request *commit)
{
    for (size_t i = 0; i < commit->participants.count / TXN_PARTICIPANT_BYTES; i++) {
        struct txn_participant participant = txn_participant_at(commit->participants, i);
        if (participant.partition != track->partition &&
            !track_require_prepared(replaying, commit->id, participant))
            return false;
    }
    return true;
}

/* ---- messages ---- */

bool
track_require_cause(struct replaying *replaying, struct cause cause)
{
    struct track *track = track_find(replaying, cause.partition);
    if (cause.index == 0 || mutation_on(MUTATION_OUTBOX_CAUSE_IGNORED))
        return true;
    if (track && (track->reader.next_index - track->has_entry > cause.index ||
                  track->start.base->block.time_ms > cause.time_ms + CAUSE_LOST_MS ||
                  (track->was_recovered && track_may_have_lost(replaying, track, cause.time_ms))))
        return true;
    track_extend(replaying, track);
    return false;
}

/* ---- the map ---- */

static bool
may_store_map(struct replaying *replaying, struct bytes command)
{
    const size_t head_bytes = SESSIONS_HEAD_BYTES + 4;
    const struct partition_map *old = replaying->result->map;
    if (!old || !old->split.pending || old->split.parent == 0 || command.count < head_bytes ||
        wire_load(command.data + 8, 8) != CONTROL_MAP ||
        wire_load(command.data + SESSIONS_HEAD_BYTES, 4) != replaying->map_epoch + 1)
        return true;
    struct partition_map *map =
        partition_map_decode(bytes_borrow(command.data + head_bytes, command.count - head_bytes));
    struct track *parent = track_find(replaying, old->split.parent);
    bool waits = map && map->count > old->count && parent &&
                 parent->generation <= old->split.child.generation;
    partition_map_unref(map);
    if (waits)
        track_extend(replaying, parent);
    return !waits;
}

static struct track *
open_partition(struct replaying *replaying, const struct partition *partition,
               const struct partition_map *old)
{
    struct start_wish wish = {partition->id, .time_ms = replaying->result->time_ms};
    bool is_founded = old && partition_is_child(old, partition);
    const struct track *parent = is_founded ? track_find(replaying, old->split.parent) : NULL;
    wish.base_ms_max = parent ? replica_log_time_ms(parent->replica) : 0;
    wish.is_founded = parent != NULL;
    struct track *track = track_open(replaying, &wish);
    if (!track || !parent)
        return track;
    track->founded_generation = partition->generation;
    struct replay *result = replaying->result;
    uint64_t base_ms = track->start.base->block.time_ms;
    if (base_ms > wish.base_ms_max) {
        if (result->gap_until_ms == 0 || wish.base_ms_max < result->gap_from_ms)
            result->gap_from_ms = wish.base_ms_max;
        result->gap_until_ms = amount_max(result->gap_until_ms, base_ms);
    }
    return track;
}

/* Whether @map aborts a split of @partition. The replay does not wait for an abort's fence, because
 * an abort moves no key. A parent that is cut off from the root continues without hearing of the
 * abort, so waiting would include all its writes until then. */
static bool
is_abort(const struct partition_map *old, const struct partition_map *map,
         const struct partition *partition)
{
    return old && old->split.pending && old->split.parent == partition->id &&
           map->count == old->count && !partition->recovering;
}

static void
note_range(struct track *track, const struct partition_map *map, const struct partition *partition)
{
    struct track_range range = {partition->generation};
    if (track->range_count > 0 && track->map_generation == partition->generation)
        track->range_count--;
    if (!partition_is_empty(map, partition))
        range.slots = partition_range_slots(partition_range(map, partition));
    mem_grow(&track->ranges, &track->range_capacity, track->range_count, sizeof range);
    track->ranges[track->range_count++] = range;
}

void
track_follow_map(struct replaying *replaying)
{
    struct partition_map *old = replaying->result->map;
    struct bytes encoded = {0};
    uint32_t epoch = offline_map(replaying->tracks[0]->replica, &encoded);
    struct partition_map *map =
        epoch != replaying->map_epoch ? partition_map_decode(encoded) : NULL;
    bytes_unref(&encoded);
    if (epoch == replaying->map_epoch)
        return;
    if (!map) {
        snprintf(replaying->why, 512, "the partition map was written by a later version of Skein");
        replaying->failure = -SKEIN_EFORMAT;
        return;
    }
    replaying->map_epoch = epoch;
    replaying->result->map = map;
    for (uint32_t i = 0; i < map->count && !replaying->failure; i++) {
        const struct partition *partition = partition_at(map, i);
        struct track *track = track_find(replaying, partition->id);
        if (!track && !(track = open_partition(replaying, partition, old)))
            break;
        if (partition->generation != track->map_generation && !is_abort(old, map, partition))
            track->due_generation = partition->generation;
        note_range(track, map, partition);
        track->map_generation = partition->generation;
        track->was_recovered |= partition->recovering;
    }
    partition_map_unref(old);
}

/* ---- stepping ---- */

static const struct history_write_id *
write_in(const struct replaying *replaying, uint32_t partition)
{
    const struct moment *moment = &replaying->job->moment;
    return moment->kind == MOMENT_BEFORE && moment->write.partition == partition ? &moment->write
                                                                                 : NULL;
}

static bool
is_at_write(const struct replaying *replaying, const struct track *track)
{
    const struct history_write_id *write = write_in(replaying, track->partition);
    return write && track->reader.next_index - 1 == write->index &&
           track->ordinal == write->ordinal;
}

/*
 * Applies the part of the batch that precedes the write that is left out. Any session or tag header
 * stays at the front.
 */
static void
apply_shortened(struct replaying *replaying, struct track *track, struct bytes command,
                bool in_session)
{
    const struct replay_job *job = replaying->job;
    struct bytes own = offline_machine_command(command, in_session);
    struct wire_writer shorter = {0};
    size_t head_bytes = command.count - own.count;
    if (!job->machine->shorten || own.count == 0 || job->moment.write.position == 0)
        return;
    wire_put_raw(&shorter, command.data, head_bytes);
    job->machine->shorten(own, job->moment.write.position, replica_edition(track->replica).machine,
                          &shorter);
    if (shorter.count > head_bytes)
        offline_apply(track->replica, track->commands.time_ms, txn_view(&shorter), in_session);
    wire_writer_deinit(&shorter);
}

/* Whether the track may apply something with the time @time_ms. If not, it pauses there. */
static bool
is_in_time(struct track *track, uint64_t time_ms)
{
    if (time_ms <= track->limit_ms || track->generation < track->founded_generation ||
        track->is_extended)
        return true;
    track->state = TRACK_AT_TIME;
    return false;
}

static bool
read_entry(struct replaying *replaying, struct track *track)
{
    int rc = archive_read(replaying->archive, &track->reader, &track->entry, replaying->why);
    if (rc == -SKEIN_EEOF)
        track->state = TRACK_AT_END;
    else if (rc < 0)
        replaying->failure = rc;
    track->has_entry = rc == 0;
    track->has_begun_entry = false;
    track->ordinal = 0;
    if (rc < 0 || entry_open(&track->commands, track->entry) < 0)
        track->commands = (struct entry_reader){0};
    return rc == 0;
}

static void
begin_entry(struct track *track)
{
    if (!track->has_begun_entry)
        offline_begin_entry(track->replica, track->reader.next_index - 1, track->entry);
    track->has_begun_entry = true;
}

/* Returns false if the command must wait for another track, or is after the restored moment. */
static bool
may_apply(struct replaying *replaying, struct track *track, struct bytes command, bool in_session,
          const struct txn_request *commit)
{
    bool is_root = track == replaying->tracks[0];
    uint64_t time_ms = replica_log_time_ms(track->replica);
    time_ms = track->commands.time_ms > time_ms ? track->commands.time_ms : time_ms;
    if (commit && txn_id_equal(commit->id, replaying->left_out)) {
        track->state = TRACK_STOPPED;
        return false;
    }
    if (!is_in_time(track, commit && commit->time_ms > time_ms ? commit->time_ms : time_ms))
        return false;
    if (!is_root && track->generation > track->map_generation) {
        track_extend(replaying, NULL);
        return false;
    }
    if (is_root && in_session && control_is(command))
        return may_store_map(replaying, command);
    if (commit)
        return may_commit(replaying, track, commit);
    if (!replaying->job->machine->cause_of)
        return true;
    struct cause cause =
        replaying->job->machine->cause_of(offline_machine_command(command, in_session));
    cause.time_ms = time_ms;
    return track_require_cause(replaying, cause);
}

void
track_announce(const struct replaying *replaying, const struct track *track, uint64_t time_ms,
               const struct txn_id *committed)
{
    struct replay_observer *observer = replaying->job->observer;
    if (!observer)
        return;
    struct replay_step next = {
        .replica = track->replica,
        .id = {track->partition, offline_index(track->replica), track->ordinal},
        .time_ms = time_ms,
        .transaction = committed ? committed->random | 1 : 0,
        .slots = {0, HASH_SLOT_COUNT},
        .is_original = track->generation >= track->founded_generation &&
                       time_ms >= replaying->result->from_ms};
    for (size_t i = 0; i < track->range_count; i++)
        if (track->ranges[i].generation <= track->generation)
            next.slots = track->ranges[i].slots;
    observer->on_command(observer, &next);
}

/* **Returns** whether the track has moved. */
static bool
step(struct replaying *replaying, struct track *track)
{
    if (!track->has_entry && !read_entry(replaying, track))
        return false;
    if (track->commands.left == 0) {
        /* Check the time even for an entry without commands. It changes no data, but may raise the
         * edition, which limits the versions that can restore the backup. */
        if (!track->has_begun_entry && !is_in_time(track, entry_time_ms(track->entry)))
            return false;
        begin_entry(track);
        track->has_entry = false;
        return true;
    }
    struct entry_reader rest = track->commands;
    struct txn_request request;
    bool in_session;
    struct bytes command = entry_next(&rest, &in_session);
    bool commits = offline_txn_request(command, in_session, &request) && request.op == TXN_COMMIT &&
                   track_open_record(track, request.id, request.record_number) &&
                   (request.participants.count == 0 || is_participant(track, request.participants));
    if (!may_apply(replaying, track, command, in_session, commits ? &request : NULL))
        return false;
    begin_entry(track);
    if (is_at_write(replaying, track)) {
        apply_shortened(replaying, track, command, in_session);
        track->state = TRACK_STOPPED;
        return false;
    }
    if (commits)
        track_announce(replaying, track, amount_max(rest.time_ms, request.time_ms), &request.id);
    else
        track_announce(replaying, track, rest.time_ms, NULL);
    offline_apply(track->replica, rest.time_ms, command, in_session);
    track->commands = rest;
    track->ordinal++;
    track->is_extended = false;
    const struct txn_record *record =
        commits ? txn_record_find(offline_locks(track->replica), request.id) : NULL;
    if (record && record->state == TXN_STATE_COMMITTED)
        note_pending_commits(replaying, track, record);
    if (in_session && control_is(command)) {
        track->generation = fence_offline_generation(track->replica);
        if (track == replaying->tracks[0])
            track_follow_map(replaying);
    }
    return true;
}

void
track_run(struct replaying *replaying, struct track *track)
{
    enum track_state before = track->state;
    if (track->state == TRACK_STOPPED || track->state == TRACK_AT_END ||
        (track->state == TRACK_AT_TIME && !track->is_extended))
        return;
    track->state = TRACK_RUNNING;
    while (!replaying->failure && step(replaying, track)) {
        replaying->has_moved = true;
        if (!replaying->failure)
            replaying->failure = offline_failure(track->replica, replaying->why);
        if (!replaying->failure)
            replaying->failure = track_bound_memory(replaying, track);
    }
    replaying->has_moved |= track->state != before;
}

/* ---- opening ---- */

static void
note_base_record(struct track *track, const struct txn_record *record)
{
    mem_grow(&track->base_ids, &track->base_id_capacity, track->base_id_count, sizeof record->id);
    track->base_ids[track->base_id_count++] = record->id;
}

static int
load_base(struct replaying *replaying, struct track *track)
{
    const struct replay_job *job = replaying->job;
    const struct archive_item *base = track->start.base;
    char name[16];
    snprintf(name, sizeof name, "%" PRIu32, track->partition);
    char *dir = history_path(job->dir, name);
    int rc = skein_file_mkdir(dir, 0700);
    if (rc < 0)
        disk_explain(rc, "cannot create", dir, replaying->why);
    else
        rc = offline_open(&track->replica, job->machine->ops, job->machine->config,
                          &base->block.chain, dir, replaying->why);
    mem_free(dir);
    if (rc == 0)
        rc = track_expect_memory(replaying, base->block.body_bytes);
    if (rc == 0 && base->block.index > 0)
        rc = offline_load(track->replica, replaying->archive->pieces[base->piece].path,
                          archive_base_part(base), replaying->why);
    if (rc == 0 && offline_index(track->replica) != base->block.index) {
        snprintf(replaying->why, 512,
                 "the piece %.300s is damaged: a checkpoint has an unexpected index",
                 replaying->archive->pieces[base->piece].path);
        rc = -SKEIN_ECORRUPT;
    }
    return rc < 0 ? rc : track_bound_memory(replaying, track);
}

struct track *
track_open(struct replaying *replaying, const struct start_wish *given)
{
    const struct history_write_id *write = write_in(replaying, given->partition);
    const struct moment *moment = &replaying->job->moment;
    struct track *track = mem_zalloc(sizeof *track);
    struct start_wish wish = *given;
    track->partition = wish.partition;
    /*
     * Leave out other partitions' writes in the same millisecond as the omitted write, because
     * their order is unknown. Keep them if that write is a transaction, because it had taken its
     * locks before then.
     */
    track->limit_ms = wish.time_ms - (moment->kind == MOMENT_BEFORE && !replaying->left_out.random);
    if (wish.base_ms_max < track->limit_ms)
        wish.base_ms_max = track->limit_ms;
    if (write) {
        track->limit_ms = UINT64_MAX;
        wish.write_index = write->index;
    }
    if (replaying->job->observer)
        wish.lead_ms = amount_less(wish.time_ms, replaying->job->observer->from_ms);
    int rc = start_choose(replaying->archive, &wish, &track->start, replaying->why);
    if (rc < 0 || (rc = load_base(replaying, track)) < 0) {
        replaying->failure = rc;
        offline_close(track->replica);
        track_free(track);
        return NULL;
    }
    track->reader = (struct archive_reader){track->start.chain, track->start.base->block.index + 1};
    track->generation = fence_offline_generation(track->replica);
    track->was_recovered = track->start.has_other_chains;
    if (!wish.is_founded)
        replaying->result->from_ms =
            amount_max(replaying->result->from_ms, track->start.base->block.time_ms);
    mem_grow(&replaying->tracks, &replaying->track_capacity, replaying->track_count,
             sizeof(struct track *));
    replaying->tracks[replaying->track_count++] = track;
    const struct txn_locks *locks = offline_locks(track->replica);
    track->base_number = locks->last_record_number;
    list_for_each (link, &locks->holding)
        note_base_record(track, LIST_ENTRY(link, struct txn_record, link));
    list_for_each (link, &locks->committed) {
        note_base_record(track, LIST_ENTRY(link, struct txn_record, link));
        if (!mutation_on(MUTATION_UNDO_FORGETS_BASE))
            note_pending_commits(replaying, track, LIST_ENTRY(link, struct txn_record, link));
    }
    return track;
}

void
track_free(struct track *track)
{
    archive_reader_deinit(&track->reader);
    mem_free(track->base_ids);
    mem_free(track->ranges);
    mem_free(track);
}
