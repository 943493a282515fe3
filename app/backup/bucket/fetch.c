/* SPDX-License-Identifier: Apache-2.0 */
/* Builds a backup from the shipped history. This file downloads the pieces, and skein snapshot
 * replays them. */
#include <inttypes.h>
#include <stdio.h>

#include "app/backup/bucket/bucket.h"
#include "app/backup/snapshot/snapshot.h"
#include "app/manage/call.h"
#include "cluster/history/archive.h"
#include "skein/file.h"

#define ATTEMPT_COUNT 5
/* Internal results, which are distinct from the exit statuses. */
#define NOT_ARRIVED (-1)
#define BASE_UNREADABLE (-2)

/* Prints the periods of each timeline, and whether each can be restored. **Returns** whether pieces
 * are missing. */
static bool
print_times(FILE *to, const struct ship_inventory *inventory)
{
    bool has_holes = false;
    for (size_t i = 0; i < inventory->count; i++) {
        const struct ship_timeline *timeline = &inventory->timelines[i];
        size_t count;
        struct ship_period *periods = ship_periods(timeline, &count);
        for (size_t k = 0; k < count; k++) {
            const struct ship_period *period = &periods[k];
            fprintf(to, "%.8s  %s  %s  ", timeline->id, ship_time(period->from_ms).text,
                    ship_time(period->until_ms).text);
            if (period->kind == SHIP_GAP)
                fputs("gap: it was not shipped", to);
            if (period->kind == SHIP_RESTORABLE)
                fputs(period->detail[0] ? "can be restored; key: " : "can be restored", to);
            fprintf(to, "%s\n", period->detail);
        }
        mem_free(periods);
        has_holes |= timeline->hole_count > 0;
    }
    return has_holes;
}

static bool
read_inventory(struct bucket *bucket, struct ship_inventory *out_inventory)
{
    if (ship_inventory_read(&bucket->place, true, out_inventory) < 0)
        return false;
    if (out_inventory->count == 0)
        place_say(&bucket->place, PLACE_ERROR,
                  "there is no history in BACKUP_TO; skein backup ship stores it");
    return out_inventory->count > 0;
}

int
bucket_times(struct bucket *bucket)
{
    struct ship_inventory inventory;
    int status = 1;
    if (read_inventory(bucket, &inventory)) {
        printf("%-8s  %-24s  %s\n", "timeline", "from", "until");
        status = print_times(stdout, &inventory) ? BUCKET_EXIT_DAMAGED : 0;
    }
    ship_inventory_deinit(&inventory);
    return status;
}

/* Whether the file at @path was downloaded completely. The exit status of rclone does not prove
 * that, because rclone treats an unreadable object as an empty folder and succeeds. */
bool
bucket_has_arrived(struct bucket *bucket, const char *path, const char *name, int64_t bytes)
{
    struct skein_stat stat;
    if (skein_file_stat(path, &stat) < 0) {
        place_say(&bucket->place, PLACE_WARNING,
                  "%s was listed, but is missing now, or this user has no permission to read it",
                  name);
        return false;
    }
    if (bytes < 0 || stat.size_bytes == (uint64_t)bytes)
        return true;
    place_say(&bucket->place, PLACE_WARNING,
              "%s was downloaded with only %" PRIu64 " of its %" PRId64 " bytes", name,
              stat.size_bytes, bytes);
    return false;
}

static struct bucket_text
pieces_folder(const struct bucket *bucket)
{
    return bucket_text("%s/history", bucket->work);
}

static int
unpack(struct bucket *bucket, const struct ship_timeline *timeline, const struct ship_piece *piece,
       const char *folder)
{
    const struct ship_text name = ship_piece_name(timeline->id, piece);
    const struct ship_text stored = ship_path(timeline->id, name.text);
    const struct bucket_text from = bucket_text("%s/%s", folder, name.text);
    const struct bucket_text to = bucket_text("%s/%s", pieces_folder(bucket).text, name.text);
    const char *key = ship_head_key(&timeline->head, piece);
    if (!bucket_has_arrived(bucket, from.text, stored.text, piece->bytes))
        return NOT_ARRIVED;
    if (!piece->is_encrypted && bucket_is_folder(bucket))
        return tool_run(&(struct tool){{"cp", from.text, to.text}}) == 0 ? 0 : NOT_ARRIVED;
    if (!piece->is_encrypted)
        return skein_file_rename(from.text, to.text) == 0 ? 0 : NOT_ARRIVED;
    if (bucket_decrypt(bucket, from.text, to.text)) {
        if (!bucket_is_folder(bucket))
            (void)!skein_file_unlink(from.text, 0);
        return 0;
    }
    (void)!skein_file_unlink(to.text, 0);
    if (!bucket_has_arrived(bucket, from.text, stored.text, piece->bytes))
        return NOT_ARRIVED;
    place_say(&bucket->place, PLACE_ERROR,
              "cannot decrypt %s: it is damaged, or encrypted for another key; its key is %s",
              stored.text, key);
    return piece->kind == SHIP_LOG ? BUCKET_EXIT_DAMAGED : BASE_UNREADABLE;
}

/* Whether the restore can skip @piece, which could not be decrypted. It can if the piece begins
 * after the chosen moment and has another encryption key than the base backup. Such later logs are
 * needed only to end the transactions that were open at that moment, and the replay fails if it
 * needs a missing log. So the old key suffices to restore the last seconds before a change of
 * keys. */
static bool
is_dispensable(const struct ship_choice *choice, const struct ship_piece *piece)
{
    const struct ship_head *head = &choice->timeline->head;
    return piece->from_ms > choice->time_ms &&
           strcmp(ship_head_key(head, piece), ship_head_key(head, &choice->range->base)) != 0;
}

/* Copies @piece into the folder @to, as it is stored. */
static int
copy_early(struct bucket *bucket, const struct ship_timeline *timeline,
           const struct ship_piece *piece, const char *to)
{
    const struct ship_text name = ship_piece_name(timeline->id, piece);
    const struct ship_text stored = ship_path(timeline->id, name.text);
    if (bucket_is_folder(bucket)) {
        const struct bucket_text from = bucket_text("%s%s", bucket->root, stored.text);
        bool is_copied = bucket_has_arrived(bucket, from.text, stored.text, piece->bytes) &&
                         skein_file_mkdir(to, 0700) == 0 &&
                         tool_run(&(struct tool){{"cp", from.text, to}}) == 0;
        return is_copied ? 0 : NOT_ARRIVED;
    }
    struct place_files names = {0};
    place_files_add(&names, name.text, piece->bytes);
    int rc = bucket_download(bucket, ship_path(timeline->id, "").text, &names, to);
    place_files_deinit(&names);
    return rc < 0 ? NOT_ARRIVED : 0;
}

static int
download(struct bucket *bucket, const struct ship_choice *choice, bool takes_later,
         size_t *out_count)
{
    const struct ship_timeline *timeline = choice->timeline;
    const struct ship_choice whole = {timeline, choice->range, choice->range->until_ms};
    struct ship_piece *pieces = ship_choice_pieces(takes_later ? &whole : choice, out_count);
    const struct bucket_text own = bucket_text("%s/download", bucket->work);
    struct bucket_text folder = own;
    /* Copy the newest log first. The shipper of an idle cluster replaces that log in each round, so
     * the log might always be gone by the time the other pieces are copied. */
    const struct ship_piece *last = &pieces[*out_count - 1];
    bool is_last_early = last->kind == SHIP_LOG && last->number == timeline->last_number;
    struct place_files names = {0};
    (void)!skein_file_remove_tree(folder.text);
    (void)!skein_file_remove_tree(pieces_folder(bucket).text);
    int status = skein_file_mkdir(pieces_folder(bucket).text, 0700) == 0 ? 0 : 1;
    if (status != 0)
        place_say(&bucket->place, PLACE_ERROR, "cannot write to %s; set TMPDIR to another folder",
                  bucket->work);
    for (size_t i = 0; status == 0 && i < *out_count; i++) {
        const struct ship_text name = ship_piece_name(timeline->id, &pieces[i]);
        if (!is_last_early || &pieces[i] != last)
            place_files_add(&names, name.text, pieces[i].bytes);
        if (pieces[i].is_encrypted)
            status = bucket_need_identity(bucket, name.text);
    }
    if (status == 0 && is_last_early)
        status = copy_early(bucket, timeline, last, own.text);
    if (bucket_is_folder(bucket))
        folder = bucket_text("%shistory/%s", bucket->root, timeline->id);
    else if (status == 0 &&
             bucket_download(bucket, ship_path(timeline->id, "").text, &names, folder.text) < 0)
        status = NOT_ARRIVED;
    for (size_t i = 0; status == 0 && i < *out_count; i++) {
        bool is_early = is_last_early && &pieces[i] == last;
        status = unpack(bucket, timeline, &pieces[i], is_early ? own.text : folder.text);
        if (status == BUCKET_EXIT_DAMAGED && is_dispensable(choice, &pieces[i])) {
            place_say(&bucket->place, PLACE_INFO,
                      "continuing without that piece, since it covers only later times");
            status = 0;
            *out_count = i;
        }
    }
    place_files_deinit(&names);
    mem_free(pieces);
    return status;
}

/* Falls back to an older base backup, whose restore does not need the encryption key of the current
 * choice. This helps after a change of keys, when the old key can still restore some of the times
 * that the new key's first backup covers. */
static bool
choose_other_key(struct ship_choice *choice)
{
    const struct ship_head *head = &choice->timeline->head;
    const char *key = ship_head_key(head, &choice->range->base);
    char needed[SHIP_KEYS_BYTES];
    while (ship_choose_older(choice)) {
        ship_range_keys(choice->timeline, choice->range, choice->time_ms, needed);
        if (!strstr(needed, key))
            return true;
    }
    return false;
}

/* Checks that the pieces really reach the requested time, which so far only their names claim.
 * The replay proves only that it has every write up to the end of the pieces. */
static int
check_reach(struct bucket *bucket, const struct bucket_restore *restore)
{
    struct archive archive;
    char why[512] = "";
    int rc = archive_open(&archive, pieces_folder(bucket).text, why);
    uint64_t until_ms = archive.until_ms;
    archive_close(&archive);
    if (rc < 0)
        return tool_error(rc == -SKEIN_ECORRUPT || rc == -SKEIN_EIDENTITY ? BUCKET_EXIT_DAMAGED : 1,
                          "%s", why);
    if (until_ms >= restore->time_ms)
        return 0;
    return tool_error(BUCKET_EXIT_DAMAGED,
                      "the names of the pieces indicate a history up to %s, but writes are "
                      "missing: the latest time that can be restored from them is %s",
                      ship_time(restore->time_ms).text, ship_time(until_ms).text);
}

static int
hand_over(struct bucket *bucket, const struct bucket_restore *restore)
{
    const struct bucket_text folder = pieces_folder(bucket);
    if (tool_run(&(struct tool){{"mv", "-T", "--", folder.text, restore->into}}) != 0) {
        place_say(&bucket->place, PLACE_ERROR, "cannot create %s", restore->into);
        return 1;
    }
    place_say(&bucket->place, PLACE_INFO, "%s now holds the history of %s up to %s, NOT encrypted",
              restore->into, restore->source, ship_time(restore->time_ms).text);
    return 0;
}

static int
replay(struct bucket *bucket, const struct bucket_restore *restore, size_t piece_count)
{
    const struct bucket_text folder = pieces_folder(bucket);
    const struct bucket_text own = bucket_text("%s/replayed.snap", bucket->work);
    struct snapshot_options options = snapshot_defaults(restore->to ? restore->to : own.text);
    options.at = restore->at;
    options.past = (struct history_save){restore->moment, folder.text, restore->program};
    options.is_quiet = true;
    if (restore->moment.kind == MOMENT_TIME)
        options.past.moment.time_ms = restore->time_ms;
    place_say(&bucket->place, PLACE_INFO, "replaying %s up to %s; pieces: %zu", restore->source,
              ship_time(restore->time_ms).text, piece_count);
    int status = snapshot_save(&options);
    (void)!skein_file_remove_tree(folder.text);
    if (status == 0 && !restore->to)
        status = tool_run(&(struct tool){{"cat", own.text}, .shares_output = true});
    return status < 0 ? 1 : status;
}

static int
fetch_from(struct bucket *bucket, const struct ship_inventory *inventory,
           struct bucket_restore *restore)
{
    uint64_t time_ms =
        restore->moment.kind == MOMENT_LATEST ? SHIP_LATEST : restore->moment.time_ms;
    if (time_ms == SHIP_LATEST && restore->end_ms > 0)
        time_ms = restore->end_ms;
    struct ship_choice choice;
    char why[512];
    int rc = ship_choose(inventory, time_ms, restore->timeline, &choice, why);
    if (rc < 0) {
        place_say(&bucket->place, PLACE_ERROR, "%s; BACKUP_TO has:", why);
        (void)print_times(stderr, inventory);
        restore->is_attempted = rc == -SKEIN_ECORRUPT;
        return rc == -SKEIN_ECORRUPT ? BUCKET_EXIT_DAMAGED : 1;
    }
    const struct ship_timeline *timeline = choice.timeline;
    restore->time_ms = time_ms = choice.time_ms;
    snprintf(restore->source, sizeof restore->source, "timeline %.8s", timeline->id);
    memcpy(restore->chosen_timeline, timeline->id, sizeof timeline->id);
    if (restore->moment.kind == MOMENT_LATEST && time_ms < timeline->until_ms)
        restore->moment = (struct moment){MOMENT_TIME, time_ms};
    if (!restore->timeline[0] && !timeline->head.parent[0] && timeline > inventory->timelines &&
        !ship_inventory_descends(inventory, timeline->id, timeline[-1].id))
        place_say(&bucket->place, PLACE_WARNING,
                  "warning: timeline %.8s may have begun empty: it is not known to continue "
                  "timeline %.8s, which ends at %s",
                  timeline->id, timeline[-1].id, ship_time(timeline[-1].until_ms).text);
    for (size_t i = 0; i < timeline->hole_count; i++)
        if (timeline->holes[i].from_ms >= time_ms &&
            timeline->holes[i].from_ms <= time_ms + HISTORY_SKEW_MS)
            place_say(&bucket->place, PLACE_WARNING, "shortly after that time, %s",
                      ship_hole_text(&timeline->holes[i]).text);
    size_t count;
    int status;
    do {
        ship_range_keys(timeline, choice.range, time_ms, restore->keys);
        status = download(bucket, &choice, restore->takes_later, &count);
    } while (status == BASE_UNREADABLE && choose_other_key(&choice));
    if (status != 0)
        return status == BASE_UNREADABLE ? BUCKET_EXIT_DAMAGED : status;
    if ((status = check_reach(bucket, restore)) != 0)
        return status;
    if (restore->takes_later)
        restore->time_ms = choice.range->until_ms;
    return restore->into ? hand_over(bucket, restore) : replay(bucket, restore, count);
}

int
bucket_fetch_history(struct bucket *bucket, struct bucket_restore *restore)
{
    /* Retry if a piece vanishes: the shipper replaces an idle cluster's piece, and removes old
     * ones. */
    for (int attempt = 0; attempt < ATTEMPT_COUNT; attempt++) {
        struct ship_inventory inventory;
        restore->is_attempted = true;
        int status =
            read_inventory(bucket, &inventory) ? fetch_from(bucket, &inventory, restore) : 1;
        ship_inventory_deinit(&inventory);
        if (status != NOT_ARRIVED)
            return status;
    }
    place_say(&bucket->place, PLACE_ERROR, "cannot fetch the history");
    return 1;
}

bool
bucket_has_history(struct bucket *bucket)
{
    struct place_files folders = {0};
    /* If the listing fails, assume that there is history, because the attempt to read the history
     * gives a better error. */
    bool has = ship_list_timelines(&bucket->place, &folders) < 0 || folders.count > 0;
    place_files_deinit(&folders);
    return has;
}

/* ---- removing ---- */

static int
remove_timeline(struct bucket *bucket, const struct ship_inventory *inventory, const char *id,
                bool is_confirmed)
{
    struct place_files paths = {0};
    json_t *cluster = bucket_ask_cluster(bucket);
    bool is_spare = cluster && strcmp(admin_text(cluster, "timeline"), id) != 0;
    json_decref(cluster);
    if (!is_spare)
        return tool_error(1,
                          "timeline %.8s is removed only while the cluster answers and confirms "
                          "that it uses another timeline",
                          id);
    for (size_t i = 0; i < inventory->count; i++) {
        struct ship_timeline *part = &inventory->timelines[i];
        if (strcmp(part->id, id) != 0)
            continue;
        (void)print_times(stdout, &(struct ship_inventory){part, 1});
        for (size_t k = 0; k < part->piece_count; k++)
            place_files_add(&paths, ship_piece_path(id, &part->pieces[k]).text, -1);
    }
    place_files_add(&paths, ship_path(id, "cursor").text, -1);
    int status = bucket_remove(bucket, &paths, is_confirmed);
    place_files_deinit(&paths);
    return status;
}

int
bucket_remove_timeline(struct bucket *bucket, const char *prefix, bool is_confirmed)
{
    struct ship_inventory inventory;
    const char *id = NULL;
    size_t count = 0;
    int status = read_inventory(bucket, &inventory) ? 0 : 1;
    for (size_t i = 0; i < inventory.count; i++) {
        const struct ship_timeline *timeline = &inventory.timelines[i];
        if (!timeline->is_superseded && strncmp(timeline->id, prefix, strlen(prefix)) == 0) {
            id = timeline->id;
            count++;
        }
    }
    if (status == 0 && count != 1)
        status =
            tool_error(1, "%zu timelines begin with %s; see: skein backup list", count, prefix);
    else if (status == 0)
        status = remove_timeline(bucket, &inventory, id, is_confirmed);
    ship_inventory_deinit(&inventory);
    return status;
}
