/* SPDX-License-Identifier: Apache-2.0 */
/* The backups that are files of their own, as the nightly job stores them. */
#include <inttypes.h>
#include <stdio.h>

#include "app/bucket/bucket.h"
#include "skein/file.h"

static bool
list_files(struct place *place, struct place_files *out_files)
{
    *out_files = (struct place_files){0};
    if (place->list(place, "", out_files, place_long_deadline(place)) == 0)
        return true;
    place_say(place, PLACE_ERROR, "cannot list BACKUP_TO");
    place_files_deinit(out_files);
    return false;
}

int
bucket_list(struct bucket *bucket)
{
    struct place_files files, backups;
    if (!list_files(&bucket->place, &files))
        return 1;
    ship_select_backups(&files, &backups);
    for (size_t i = 0; i < backups.count; i++)
        puts(backups.list[i].name);
    place_files_deinit(&backups);
    place_files_deinit(&files);
    return 0;
}

static bool
remove_old(struct place *place, const char *stored, struct ship_retention retention)
{
    struct place_files files, old = {0};
    if (!list_files(place, &files))
        return false;
    /* Only a listing proves that the new backup is there, and may stand for older ones. */
    bool is_done = place_files_find(&files, stored) != NULL;
    if (!is_done)
        place_say(place, PLACE_ERROR, "BACKUP_TO does not list %s", stored);
    ship_expire_backups(&files, stored, retention, &old);
    for (size_t i = 0; is_done && i < old.count; i++) {
        const struct place_files one = {&old.list[i], 1};
        is_done = place->remove(place, &one, place_deadline(place, 0)) == 0;
        if (is_done)
            place_say(place, PLACE_INFO, "removed %s", old.list[i].name);
    }
    place_files_deinit(&old);
    place_files_deinit(&files);
    return is_done;
}

int
bucket_keep(struct bucket *bucket, const char *name, struct ship_retention retention)
{
    const struct bucket_text path = bucket_text("%s/%s", bucket->work, name);
    struct place *place = &bucket->place;
    struct skein_stat stat;
    if (skein_file_stat(path.text, &stat) < 0 ||
        place->upload(place, path.text, name, place_deadline(place, stat.size_bytes)) < 0) {
        place_say(place, PLACE_ERROR, "%s was not stored, and no backup was removed", name);
        return 1;
    }
    bucket_say_stored(bucket, name);
    bucket_tell_backup(bucket, name);
    place->tidy(place, "", place_long_deadline(place));
    if (remove_old(place, name, retention))
        return 0;
    place_say(place, PLACE_ERROR, "old backups could not be removed");
    return BUCKET_EXIT_NOT_REMOVED;
}

/* age checks an encrypted backup. A file with another name may be anything, and a backup that this
 * version cannot read may be fetched for a later one. */
static bool
is_damaged(struct bucket *bucket, const char *name, const char *path)
{
    uint64_t time_ms;
    return ship_backup_parse(name, &time_ms) &&
           tool_run(bucket, &(struct tool){{"skein", "snapshot", "verify", path}}) ==
               BUCKET_EXIT_DAMAGED;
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
    return tool_run(bucket,
                    &(struct tool){{to ? "cp" : "cat", path.text, to}, .shares_output = true}) == 0;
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

/* The names do not tell the cluster, so only the size can hint at one that began again empty. */
static void
warn_of_shrinking(struct place *place, const struct place_files *backups)
{
    const struct place_file *newest = &backups->list[backups->count - 1];
    for (size_t i = backups->count - 1; i-- > 0;) {
        if (backups->list[i].bytes / 2 < newest->bytes || newest->bytes < 0)
            continue;
        place_say(place, PLACE_WARNING,
                  "warning: the newest backup has only %" PRId64 " bytes, and %s has %" PRId64
                  "; if data was lost between them, fetch that one by its name",
                  newest->bytes, backups->list[i].name, backups->list[i].bytes);
        return;
    }
}

static int
fetch_newest(struct bucket *bucket, const struct place_files *backups,
             struct bucket_restore *restore)
{
    bool has_history = bucket_has_history(bucket);
    if (backups->count == 0 && has_history) {
        restore->at = "latest";
        return bucket_fetch_history(bucket, restore);
    }
    if (backups->count == 0) {
        place_say(&bucket->place, PLACE_ERROR, "there is no backup in BACKUP_TO");
        return 1;
    }
    if (has_history)
        place_say(&bucket->place, PLACE_WARNING,
                  "the shipped history may be newer than this backup; see fetch --at latest");
    warn_of_shrinking(&bucket->place, backups);
    return fetch_file(bucket, &backups->list[backups->count - 1], restore);
}

int
bucket_fetch_nightly(struct bucket *bucket, struct bucket_restore *restore)
{
    struct place_files files, backups;
    int status = 1;
    restore->is_attempted = !restore->name;
    if (!list_files(&bucket->place, &files))
        return 1;
    ship_select_backups(&files, &backups);
    if (!restore->name)
        status = fetch_newest(bucket, &backups, restore);
    else if (place_files_find(&files, restore->name))
        status = fetch_file(bucket, place_files_find(&files, restore->name), restore);
    else
        place_say(&bucket->place, PLACE_ERROR, "there is no backup %s; see: skein-backup list",
                  restore->name);
    place_files_deinit(&backups);
    place_files_deinit(&files);
    return status;
}
