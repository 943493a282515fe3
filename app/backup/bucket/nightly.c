/* SPDX-License-Identifier: Apache-2.0 */
/* The backups that are files of their own, as the nightly job stores them. */
#include <inttypes.h>
#include <stdio.h>

#include "app/backup/bucket/bucket.h"
#include "app/backup/snapshot/origin.h"
#include "app/backup/snapshot/snapshot.h"
#include "app/manage/call.h"
#include "skein/file.h"
#include "skein/shard.h"

#define GAP_REMEMBERED_MS (3 * DAY_MS) /* as in the cluster's record */

static bool
list_files(struct place *place, struct place_files *out_files)
{
    *out_files = (struct place_files){0};
    int rc = place->list(place, "", out_files, place_long_deadline(place));
    if (rc == 0)
        return true;
    place_say_unlisted(place, rc);
    place_files_deinit(out_files);
    return false;
}

bool
bucket_list_backups(struct bucket *bucket, struct place_files *out_backups)
{
    struct place_files files;
    bool is_listed = list_files(&bucket->place, &files);
    ship_select_backups(&files, out_backups);
    place_files_deinit(&files);
    return is_listed;
}

/* ---- removing ---- */

int
bucket_remove(struct bucket *bucket, const struct place_files *paths, bool is_confirmed)
{
    struct place *place = &bucket->place;
    if (bucket_is_foreign(bucket))
        return 1;
    if (!is_confirmed && strcmp(tool_ask("Type yes to DELETE this permanently").text, "yes") != 0)
        return tool_error(1, "not confirmed, so nothing was removed; in a script, give --yes");
    if (place->remove(place, paths, place_long_deadline(place)) < 0)
        return tool_error(1, "not all files were removed; repeat the command");
    printf("files removed: %zu\n", paths->count);
    return 0;
}

int
bucket_remove_backup(struct bucket *bucket, const char *name, bool is_confirmed)
{
    struct place_files backups, one = {0};
    if (!bucket_list_backups(bucket, &backups))
        return 1;
    place_files_add(&one, name, -1);
    int status = place_files_find(&backups, name)
                     ? bucket_remove(bucket, &one, is_confirmed)
                     : tool_error(1, "there is no backup %s; see: skein backup list", name);
    place_files_deinit(&one);
    place_files_deinit(&backups);
    return status;
}

/* The longest time between two backups that has ended recently. */
static uint64_t
find_gap_ms(const struct place_files *files, uint64_t now_ms)
{
    struct place_files backups;
    uint64_t gap_ms = 0, from_ms, until_ms;
    ship_select_backups(files, &backups);
    for (size_t i = 1; i < backups.count; i++)
        if (ship_backup_parse(backups.list[i - 1].name, &from_ms) &&
            ship_backup_parse(backups.list[i].name, &until_ms) && until_ms <= now_ms &&
            now_ms < until_ms + GAP_REMEMBERED_MS && from_ms + gap_ms < until_ms)
            gap_ms = until_ms - from_ms;
    place_files_deinit(&backups);
    return gap_ms;
}

static bool
remove_old(struct bucket *bucket, const char *stored, const json_t *cluster)
{
    struct place *place = &bucket->place;
    struct place_files files, old = {0}, spared = {0};
    uint64_t now_ms = skein_wall_ns() / MS_NS, keep_ms = bucket->settings.keep_days * DAY_MS;
    const struct ship_retention retention = {now_ms > keep_ms ? now_ms - keep_ms : 0,
                                             bucket->settings.keep_count};
    if (!list_files(place, &files))
        return false;
    /* Only a listing proves that the new backup is there, and may stand for older ones. */
    bool is_done = place_files_find(&files, stored) != NULL;
    if (is_done)
        ship_expire_backups(&files, stored, retention, &old, &spared);
    else
        place_say(place, PLACE_ERROR, "BACKUP_TO does not list %s", stored);
    for (size_t i = 0; i < spared.count; i++)
        place_say(place, PLACE_WARNING,
                  "%s is kept, because later backups have at most half its size, which may mean "
                  "that data was lost; skein backup remove deletes it",
                  spared.list[i].name);
    if (old.count > 0 && !bucket_may_remove(bucket, cluster, find_gap_ms(&files, now_ms)))
        is_done = false;
    for (size_t i = 0; is_done && i < old.count; i++) {
        const struct place_files one = {&old.list[i], 1};
        is_done = place->remove(place, &one, place_deadline(place, 0)) == 0;
        if (is_done)
            place_say(place, PLACE_INFO, "removed %s", old.list[i].name);
    }
    place_files_deinit(&spared);
    place_files_deinit(&old);
    place_files_deinit(&files);
    return is_done;
}

/* ---- storing ---- */

/* A local destination gets the encrypted file at once, so that TMPDIR does not hold it too. */
static bool
upload(struct bucket *bucket, const char *plain, const char *name)
{
    struct place *place = &bucket->place;
    struct bucket_text path = bucket_text("%s", plain);
    struct skein_stat stat;
    int rc = 0;
    if (bucket->recipients.count > 0) {
        path = bucket_is_folder(bucket) ? bucket_part_path(bucket, "encrypted")
                                        : bucket_text("%s.age", plain);
        rc = bucket_encrypt(bucket, plain, path.text);
        (void)!skein_file_unlink(plain, 0);
    }
    if (rc == 0 && (rc = skein_file_stat(path.text, &stat)) == 0)
        rc = place->upload(place, path.text, name, place_deadline(place, stat.size_bytes));
    (void)!skein_file_unlink(path.text, 0);
    return rc == 0;
}

/* A name from a wrong clock would pass for the newest for long, or would expire at once. */
static struct bucket_text
choose_name(struct bucket *bucket, uint64_t begun_ms, int64_t clock_error_ms)
{
    const struct ship_text stamp = ship_stamp(begun_ms + (uint64_t)clock_error_ms);
    if (clock_error_ms != 0)
        place_say(
            &bucket->place, PLACE_WARNING,
            "warning: this machine's clock says %s, so the backup is named by the nodes' clocks",
            ship_time(begun_ms).text);
    return bucket_text("%.*sZ.snap%s", (int)strcspn(stamp.text, "."), stamp.text,
                       bucket->recipients.count > 0 ? ".age" : "");
}

/* A partitioned backup from release 0.9.0 names no cluster, and a user who may only save gets no
 * description of the cluster. */
static bool
may_store(struct bucket *bucket, const char *plain, const json_t *cluster)
{
    uint8_t id[CLUSTER_ID_BYTES];
    if (snapshot_cluster_id(plain, id) || cluster_id_parse(admin_text(cluster, "timeline"), id) ||
        bucket_ask_cluster_id(bucket, id))
        return bucket_claim(bucket, id, cluster);
    tool_error(0, "the cluster does not tell its id, which must be that of BACKUP_TO's owner");
    return false;
}

static int
visit_for_backup(void *options)
{
    return snapshot_save(options);
}

/* The whole file exists before the upload begins. At the end of a pipe, rclone could not tell a
 * failed save from a complete one, and could not retry. */
int
bucket_save(struct bucket *bucket)
{
    const struct bucket_text plain = bucket_text("%s/backup", bucket->work);
    struct place *place = &bucket->place;
    uint64_t begun_ms = skein_wall_ns() / MS_NS;
    struct snapshot_options options = snapshot_defaults(plain.text);
    options.timeout_ns = bucket->timeout_ns;
    if (nodes_visit("backup", bucket->nodes, visit_for_backup, &options, NULL) != 0)
        return tool_error(1, "no backup was saved, and none was removed");
    json_t *cluster = bucket_ask_cluster(bucket);
    int64_t clock_error_ms = bucket_clock_error_ms(cluster);
    const struct bucket_text name = choose_name(bucket, begun_ms, clock_error_ms);
    int status = 0;
    bucket_announce_settings(bucket, cluster);
    if (may_store(bucket, plain.text, cluster) && upload(bucket, plain.text, name.text)) {
        bucket_say_stored(bucket, name.text);
        bucket_tell_backup(bucket, name.text);
        place->tidy(place, "", place_long_deadline(place));
        if (!remove_old(bucket, name.text, cluster))
            status = tool_error(BUCKET_EXIT_NOT_REMOVED, "old backups could not be removed");
    } else {
        status = tool_error(1, "%s was not stored, and no backup was removed", name.text);
    }
    json_decref(cluster);
    return status;
}

/* ---- fetching ---- */

/* age checks an encrypted backup. A file with another name may be anything, and a backup that this
 * version cannot read may be fetched for a later one. */
static bool
is_damaged(struct bucket *bucket, const char *name, const char *path)
{
    uint64_t time_ms;
    struct snapshot_options options = snapshot_defaults(path);
    options.is_quiet = true;
    return ship_backup_parse(name, &time_ms) && snapshot_verify(&options) == BUCKET_EXIT_DAMAGED;
}

/* Nothing is written before the whole file has arrived. */
static bool
deliver(struct bucket *bucket, struct place_file file, bool is_encrypted, const char *to)
{
    struct bucket_text path = bucket_text("%s%s", bucket->root, file.name);
    if (file.bytes == 0) {
        place_say(&bucket->place, PLACE_ERROR, "%s is empty", file.name);
        return false;
    }
    if (!bucket_is_folder(bucket)) {
        path = bucket_text("%s/%s", bucket->work, file.name);
        if (bucket_download(bucket, "", &(struct place_files){&file, 1}, bucket->work) < 0)
            return false;
    }
    if (!bucket_has_arrived(bucket, path.text, file.name, file.bytes))
        return false;
    if (is_encrypted)
        return bucket_decrypt(bucket, path.text, to);
    if (is_damaged(bucket, file.name, path.text))
        return false;
    return tool_run(&(struct tool){{to ? "cp" : "cat", path.text, to}, .shares_output = true}) == 0;
}

static int
fetch_file(struct bucket *bucket, const struct place_file *file, struct bucket_restore *restore)
{
    const char *dot = strrchr(file->name, '.');
    bool is_encrypted = dot && strcmp(dot, ".age") == 0;
    int status = is_encrypted ? bucket_need_identity(bucket, file->name) : 0;
    if (status != 0)
        return status;
    restore->is_attempted = true;
    snprintf(restore->source, sizeof restore->source, "%s", file->name);
    (void)ship_backup_parse(file->name, &restore->time_ms);
    place_say(&bucket->place, PLACE_INFO, "fetching %s", file->name);
    if (deliver(bucket, *file, is_encrypted, restore->to))
        return 0;
    place_say(&bucket->place, PLACE_ERROR, "cannot fetch %s", file->name);
    return 1;
}

bool
bucket_has_shrunk(struct bucket *bucket, const struct place_files *backups,
                  const struct place_file *newest)
{
    for (size_t i = (size_t)(newest - backups->list); i-- > 0;) {
        if (!ship_has_shrunk(&backups->list[i], newest))
            continue;
        place_say(&bucket->place, PLACE_WARNING,
                  "warning: the newest backup has only %" PRId64 " bytes, and %s has %" PRId64
                  "; if data was lost between them, fetch the older backup by its name",
                  newest->bytes, backups->list[i].name, backups->list[i].bytes);
        return true;
    }
    return false;
}

static size_t
count_until(const struct place_files *backups, uint64_t limit_ms)
{
    size_t count = backups->count;
    uint64_t time_ms;
    while (count > 0 && ship_backup_parse(backups->list[count - 1].name, &time_ms) &&
           time_ms > limit_ms)
        count--;
    return count;
}

const struct place_file *
bucket_newest_backup(struct bucket *bucket, const struct place_files *backups)
{
    skein_assert(backups->count > 0);
    const struct place_file *last = &backups->list[backups->count - 1];
    uint64_t limit_ms = skein_wall_ns() / MS_NS + HOUR_MS;
    if (count_until(backups, limit_ms) == backups->count)
        return last;
    /* This machine's clock may be the wrong one. Only the nodes can tell, and not even they if
     * their own last backup lies in their future. */
    json_t *cluster = bucket_ask_cluster(bucket);
    limit_ms += (uint64_t)bucket_clock_error_ms(cluster);
    bool is_confirmed = admin_integer(cluster, "now_ms") > 0 &&
                        bucket_recorded_backup_ms(bucket, cluster) <= limit_ms;
    json_decref(cluster);
    size_t count = count_until(backups, limit_ms);
    if (count == 0 || count == backups->count)
        return last;
    if (!is_confirmed) {
        place_say(&bucket->place, PLACE_ERROR,
                  "%s is dated in the future, and no cluster confirms this machine's time, %s; "
                  "correct the clock, or name that backup or an earlier one, such as %s",
                  last->name, ship_time(skein_wall_ns() / MS_NS).text,
                  backups->list[count - 1].name);
        return NULL;
    }
    for (size_t i = count; i < backups->count; i++)
        place_say(
            &bucket->place, PLACE_WARNING,
            "warning: %s is dated in the future, and is used only if you name it; check the clocks",
            backups->list[i].name);
    return &backups->list[count - 1];
}

static int
fetch_newest(struct bucket *bucket, const struct place_files *backups,
             struct bucket_restore *restore)
{
    if (backups->count == 0) {
        place_say(&bucket->place, PLACE_ERROR, "there is no backup in BACKUP_TO");
        return 1;
    }
    const struct place_file *newest = bucket_newest_backup(bucket, backups);
    if (!newest)
        return 1;
    (void)bucket_has_shrunk(bucket, backups, newest);
    return fetch_file(bucket, newest, restore);
}

int
bucket_fetch_nightly(struct bucket *bucket, struct bucket_restore *restore)
{
    struct place_files files, backups;
    int status = 1;
    restore->is_attempted = true;
    if (!list_files(&bucket->place, &files))
        return 1;
    restore->is_attempted = !restore->name;
    ship_select_backups(&files, &backups);
    if (!restore->name)
        status = fetch_newest(bucket, &backups, restore);
    else if (place_files_find(&files, restore->name))
        status = fetch_file(bucket, place_files_find(&files, restore->name), restore);
    else
        place_say(&bucket->place, PLACE_ERROR, "there is no backup %s; see: skein backup list",
                  restore->name);
    place_files_deinit(&backups);
    place_files_deinit(&files);
    return status;
}
