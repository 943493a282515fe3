/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Counts how often the process has died (crashed or been killed) while applying each log entry, and
 * halts the replica before an entry that has caused too many deaths.
 *
 * Invariants:
 * - A death is stored durably in the file "fatal" before the replica applies anything, and is
 *   counted only once.
 * - An applied entry's count is removed from the file before the next entry is applied. So a later
 *   death never makes the replica halt at an entry that it has applied successfully.
 * - Halting skips no entry. It only delays applying, so a wrong count cannot lose a write.
 */
#include "replica/apply/fatal.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "base/units.h"
#include "core/backoff.h"
#include "disk/crash_log.h"
#include "disk/smallfile.h"
#include "replica/state/log.h"
#include "skein/error.h"
#include "skein/file.h"
#include "skein/shard.h"

#define MAGIC "SKEINFTL"
#define VERSION 1
#define SUSPECT_COUNT_MAX 256u
#define FILE_BYTES_MAX (32u + SUSPECT_COUNT_MAX * (64u + FATAL_CAUSE_BYTES))

/* An entry counts as fatal after two crashes, or after three deaths of any kind. A single crash may
 * be chance, such as bad memory, and a kill is weaker evidence, because it may come from
 * outside. */
#define CRASH_COUNT_FATAL 2u
#define DEATH_COUNT_FATAL 3u
#define RETRY_NS_MIN (15 * SECOND_NS)
#define RETRY_NS_MAX (3600 * SECOND_NS)

static uint64_t
lineage_of(const struct replica *replica)
{
    return running_place(replica, &(struct raft_entry){0}).lineage;
}

/* Mixes the editions that this node supports into the id of its @build. Tests imitate another
 * version by limiting a node's editions, and such a node must count as a different build. */
static uint64_t
with_editions(const struct replica *replica, uint64_t build)
{
    struct replica_edition known = edition_known(replica->host);
    return build ^ ((uint64_t)known.log << 16 | known.machine);
}

/* ---- the file ---- */

static struct suspect *
add_suspect(struct replica_fatal *fatal)
{
    mem_grow(&fatal->suspects, &fatal->capacity, fatal->count, sizeof *fatal->suspects);
    fatal->suspects[fatal->count] = (struct suspect){0};
    return &fatal->suspects[fatal->count++];
}

static void
put_suspect(struct wire_writer *out, const struct suspect *suspect)
{
    wire_put_u64(out, suspect->entry.index);
    wire_put_u64(out, suspect->entry.term);
    wire_put_u32(out, suspect->entry.first);
    wire_put_u32(out, suspect->entry.last);
    wire_put_u32(out, suspect->death_count);
    wire_put_u32(out, suspect->crash_count);
    wire_put_u8(out, suspect->has_just_crashed);
    wire_put_u64(out, suspect->build);
    wire_put_u8(out, (uint8_t)strlen(suspect->cause));
    wire_put_raw(out, suspect->cause, strlen(suspect->cause));
}

static void
get_suspect(struct wire_reader *in, struct suspect *suspect)
{
    _Static_assert(sizeof suspect->cause == UINT8_MAX + 1, "any length fits, with its zero");
    suspect->entry.index = wire_get_u64(in);
    suspect->entry.term = wire_get_u64(in);
    suspect->entry.first = wire_get_u32(in);
    suspect->entry.last = wire_get_u32(in);
    suspect->death_count = wire_get_u32(in);
    suspect->crash_count = wire_get_u32(in);
    suspect->has_just_crashed = wire_get_u8(in) != 0;
    suspect->build = wire_get_u64(in);
    size_t count = wire_get_u8(in);
    const uint8_t *cause = wire_get_raw(in, count);
    if (cause)
        memcpy(suspect->cause, cause, count);
}

static void
save(const struct replica *replica)
{
    const struct replica_fatal *fatal = &replica->fatal;
    struct wire_writer out = {0};
    char path[4200];
    snprintf(path, sizeof path, "%.4000s/" FATAL_FILE_NAME, replica->dir);
    wire_put_u64(&out, lineage_of(replica));
    wire_put_u64(&out, fatal->counted_death);
    wire_put_u16(&out, (uint16_t)fatal->count);
    for (size_t i = 0; i < fatal->count; i++)
        put_suspect(&out, &fatal->suspects[i]);
    int rc;
    if (fatal->count > 0)
        rc = smallfile_write(replica->dir, FATAL_FILE_NAME, MAGIC, VERSION, out.data, out.count);
    else if ((rc = skein_file_unlink(path, 0)) == 0)
        rc = skein_file_sync_directory(replica->dir);
    wire_writer_deinit(&out);
    if (rc < 0 && rc != -ENOENT)
        replica_log(replica, OBS_WARN, "the count of crashes cannot be stored",
                    "file=%.400s error=%s", path, skein_error_name(rc));
}

void
fatal_decode(struct bytes data, uint64_t lineage, struct replica_fatal *fatal)
{
    struct wire_reader in = wire_reader_of(data.data, data.count);
    bool is_own = wire_get_u64(&in) == lineage;
    fatal->counted_death = wire_get_u64(&in);
    for (uint16_t left = wire_get_u16(&in); left > 0 && !in.failed; left--)
        get_suspect(&in, add_suspect(fatal));
    if (!wire_done(&in) || !is_own)
        fatal->count = 0;
}

static void
read_file(struct replica *replica)
{
    struct bytes data = {0};
    char path[4200], why[512];
    /* Check first that the file exists. It rarely does, and smallfile_read would allocate a buffer
     * for the largest possible file. */
    snprintf(path, sizeof path, "%.4000s/" FATAL_FILE_NAME, replica->dir);
    if (skein_file_stat(path, &(struct skein_stat){0}) < 0 ||
        smallfile_read(replica->dir, FATAL_FILE_NAME, MAGIC, VERSION, FILE_BYTES_MAX, &data, why) <
            0)
        return;
    fatal_decode(data, lineage_of(replica), &replica->fatal);
    bytes_unref(&data);
}

/* ---- counting ---- */

static struct suspect *
suspect_at(const struct replica_fatal *fatal, uint64_t index)
{
    for (size_t i = 0; i < fatal->count; i++)
        if (fatal->suspects[i].entry.index == index)
            return &fatal->suspects[i];
    return NULL;
}

static void
count_death(struct replica *replica, const struct crash_death *death)
{
    struct replica_fatal *fatal = &replica->fatal;
    const struct crash_entry *at = &death->entry;
    struct suspect *suspect = suspect_at(fatal, at->index);
    if (!suspect)
        suspect = fatal->count < SUSPECT_COUNT_MAX ? add_suspect(fatal) : &fatal->suspects[0];
    /* Start a new count if the record is for another index or term. The term can differ because a
     * recovery also applies uncommitted entries, which may since have been replaced. */
    if (suspect->entry.index != at->index || suspect->entry.term != at->term)
        *suspect = (struct suspect){.entry = {at->index, at->term, at->ordinal, at->ordinal}};
    /* Update the range of suspected commands within the entry. Once a crash has identified a
     * command, kills are ignored for this, because a kill can interrupt an innocent command. */
    bool names_command = death->is_crash || suspect->crash_count == 0;
    if (death->is_crash && suspect->crash_count == 0)
        suspect->entry.first = suspect->entry.last = at->ordinal;
    if (names_command && at->ordinal < suspect->entry.first)
        suspect->entry.first = at->ordinal;
    if (names_command && at->ordinal > suspect->entry.last)
        suspect->entry.last = at->ordinal;
    suspect->death_count++;
    suspect->crash_count += death->is_crash;
    suspect->has_just_crashed = death->is_crash;
    suspect->build = with_editions(replica, death->build);
    snprintf(suspect->cause, sizeof suspect->cause, "%s%s%s", death->cause,
             death->command[0] ? ", while running " : "", death->command);
    fatal->counted_death = death->id;
}

/* Drops the suspects whose entries have been applied. **Returns** whether any was dropped. */
static bool
drop_passed(struct replica *replica)
{
    struct replica_fatal *fatal = &replica->fatal;
    size_t before = fatal->count;
    fatal->count = 0;
    for (size_t i = 0; i < before; i++)
        if (fatal->suspects[i].entry.index > replica->applied_index)
            fatal->suspects[fatal->count++] = fatal->suspects[i];
    /* Watch all entries while a suspect remains. A snapshot may skip the suspect's entry, and that
     * is noticed only when a later entry is applied. */
    fatal->watched_index = fatal->count ? UINT64_MAX : fatal->replayed_index;
    return fatal->count < before;
}

void
fatal_load(struct replica *replica, uint64_t last_index)
{
    const struct crash_log *log = replica->host->options.crash_log;
    struct crash_death death;
    if (!log)
        return;
    read_file(replica);
    bool is_news = crash_log_death(log, lineage_of(replica), replica_number(replica), &death) &&
                   death.id != replica->fatal.counted_death &&
                   death.entry.index > replica->applied_index;
    if (is_news)
        count_death(replica, &death);
    replica->fatal.replayed_index = last_index;
    (void)drop_passed(replica);
    if (is_news)
        save(replica);
}

void
fatal_forget_passed(struct replica *replica)
{
    if (drop_passed(replica))
        save(replica);
}

const struct suspect *
fatal_find(const struct replica *replica, const struct raft_entry *entry)
{
    const struct suspect *suspect = suspect_at(&replica->fatal, entry->index);
    if (!suspect || suspect->entry.term != entry->term)
        return NULL;
    /* Count only deaths of the current build. Build 0 matches any build, because it stands for a
     * tool that lacks the state machine and only reports what the node has recorded. */
    uint64_t build = crash_log_build(replica->host->options.crash_log);
    return build == 0 || suspect->build == with_editions(replica, build) ? suspect : NULL;
}

bool
fatal_is_proven(const struct suspect *suspect)
{
    return suspect->crash_count >= CRASH_COUNT_FATAL || suspect->death_count >= DEATH_COUNT_FATAL;
}

/* ---- the crash log's slot, which names the entry that is being applied ---- */

void
fatal_set_slot(struct replica *replica, const struct raft_entry *entry)
{
    volatile struct crash_entry *slot = crash_log_slot(replica->host->options.crash_log);
    struct crash_entry place = running_place(replica, entry);
    replica->fatal.slot = slot;
    if (!slot)
        return;
    /* Clear the index first and set it last. A nonzero index makes the slot valid, and the process
     * may be killed between any two stores. */
    slot->index = 0;
    slot->lineage = place.lineage;
    slot->term = place.term;
    slot->group = place.group;
    slot->ordinal = 0;
    slot->index = place.index;
}

/* Clears the slot after an entry, unless the state machine has failed on that entry. Such a failure
 * ends the process as a crash does, so the slot stays set and the next start counts a death. */
void
fatal_clear_slot(struct replica *replica)
{
    const struct replica_options *options = &replica->host->options;
    char why[512] = "";
    int rc = 0;
    if (replica->phase == REPLICA_FAILED && options->crash_log && options->machine_ops->failure)
        rc = options->machine_ops->failure(replica->machine, why);
    if (rc == -SKEIN_ENOMEM || rc == -ENOMEM)
        crash_note("the state machine ran out of memory");
    /* Clear the slot even after a failure if this program is too old or the table is damaged,
     * because the entry did not cause that. */
    if (replica->fatal.slot && (rc == 0 || rc == -SKEIN_EFORMAT || rc == -SKEIN_ECORRUPT))
        replica->fatal.slot->index = 0;
    replica->fatal.slot = NULL;
}

/* ---- halting ---- */

static void
set_halted(struct replica *replica, uint64_t index)
{
    if (index && !replica->fatal.halted_index)
        atomic_fetch_add(crash_log_halted(replica->host->options.crash_log), 1);
    if (!index && replica->fatal.halted_index)
        atomic_fetch_sub(crash_log_halted(replica->host->options.crash_log), 1);
    replica->fatal.halted_index = index;
}

void
fatal_check(struct replica *replica, const struct raft_entry *entry)
{
    const struct suspect *suspect = fatal_find(replica, entry);
    char why[400];
    if (!suspect || !fatal_is_proven(suspect) || entry->index != replica->applied_index + 1 ||
        entry->index == replica->fatal.excused_index ||
        replica->quarantine.cause != QUARANTINE_NONE)
        return;
    replica->fatal.retry_ns = SKEIN_NEVER;
    if (!suspect->has_just_crashed)
        replica->fatal.retry_ns = skein_deadline_in(
            backoff_doubled(RETRY_NS_MIN, suspect->death_count - DEATH_COUNT_FATAL, RETRY_NS_MAX));
    set_halted(replica, entry->index);
    replica_log(replica, OBS_ERROR, "halted at a fatal entry",
                "index=%" PRIu64 " deaths=%u cause=\"%s\" fix=\"see skein status\"", entry->index,
                suspect->death_count, suspect->cause);
    snprintf(why, sizeof why, "entry %" PRIu64 " has ended the process %u times", entry->index,
             suspect->death_count);
    quarantine_begin(replica, QUARANTINE_FATAL_ENTRY, why);
}

/* Returns whether the replica is halted before a fatal entry. It does not count as halted while it
 * loads a peer's snapshot, because that load ends the halt. */
static bool
is_halted(const struct replica *replica)
{
    return replica->quarantine.cause == QUARANTINE_FATAL_ENTRY && !replica->load &&
           replica->fatal.halted_index == replica->applied_index + 1;
}

bool
fatal_is_halted(const struct replica *replica, struct fatal_halt *out_halt)
{
    const struct replica_fatal *fatal = &replica->fatal;
    if (!is_halted(replica))
        return false;
    const struct suspect *suspect = suspect_at(fatal, fatal->halted_index);
    uint64_t now_ns = skein_now_ns();
    skein_assert(suspect);
    *out_halt =
        (struct fatal_halt){replica_number(replica), fatal->halted_index, suspect->death_count};
    if (fatal->retry_ns != SKEIN_NEVER)
        out_halt->retry_in_s =
            1 + (uint32_t)(fatal->retry_ns > now_ns ? (fatal->retry_ns - now_ns) / SECOND_NS : 0);
    memcpy(out_halt->cause, suspect->cause, sizeof out_halt->cause);
    return true;
}

/* Only schedules the retry, which fatal_tick runs half a second later. The retry may crash the
 * process, so the reply to the operator must be sent first. */
void
fatal_retry(struct replica *replica)
{
    if (is_halted(replica))
        replica->fatal.retry_ns = skein_deadline_in(SECOND_NS / 2);
}

void
fatal_tick(struct replica *replica, uint64_t now_ns)
{
    struct replica_fatal *fatal = &replica->fatal;
    if (replica->applied_index >= fatal->halted_index) {
        set_halted(replica, 0);
        return;
    }
    if (!is_halted(replica) || now_ns < fatal->retry_ns)
        return;
    replica_log(replica, OBS_WARN, "trying a fatal entry again", "index=%" PRIu64,
                fatal->halted_index);
    fatal->excused_index = fatal->halted_index;
    set_halted(replica, 0);
    quarantine_lift(replica);
}

void
fatal_deinit(struct replica *replica)
{
    set_halted(replica, 0);
    mem_free(replica->fatal.suspects);
}
