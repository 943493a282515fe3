/* SPDX-License-Identifier: Apache-2.0 */
/* A removal cannot be undone, so a job does not rely on its own clock and settings alone. */
#include <inttypes.h>
#include <stdlib.h>

#include "app/backup/bucket/bucket.h"
#include "app/backup/snapshot/origin.h"
#include "app/manage/call.h"
#include "skein/file.h"

#define CLOCK_ERROR_MS_MAX ((int64_t)(10 * MINUTE_MS))

/* A job that stores has no private key, so an encrypted backup tells nothing. */
static bool
identify(struct place *place, const struct place_file *file, uint8_t out_id[CLUSTER_ID_BYTES])
{
    struct bucket *bucket = bucket_of(place);
    struct place_file wanted = *file;
    if (strstr(file->name, ".age"))
        return false;
    if (bucket_is_folder(bucket))
        return snapshot_cluster_id(bucket_path(place, file->name).text, out_id);
    const struct bucket_text path = bucket_text("%s/%s", bucket->work, file->name);
    bool is_known =
        bucket_download(bucket, "", &(struct place_files){&wanted, 1}, bucket->work) == 0 &&
        snapshot_cluster_id(path.text, out_id);
    (void)!skein_file_unlink(path.text, 0);
    return is_known;
}

bool
bucket_is_foreign(struct bucket *bucket)
{
    uint8_t owner[CLUSTER_ID_BYTES], id[CLUSTER_ID_BYTES];
    char owner_text[CLUSTER_ID_TEXT_BYTES], own_text[CLUSTER_ID_TEXT_BYTES];
    if (ship_owner_read(&bucket->place, owner) < 0 || !bucket_ask_cluster_id(bucket, id) ||
        memcmp(id, owner, sizeof id) == 0 || cluster_id_replaces(id, owner))
        return false;
    place_say(&bucket->place, PLACE_ERROR,
              "BACKUP_TO belongs to another cluster (%s), so this one (%s) removes nothing there. "
              "Name the owner's nodes in --connect. If this cluster has taken the other's place, "
              "run: skein backup save --adopt-from %s",
              cluster_id_format(owner, owner_text), cluster_id_format(id, own_text), owner_text);
    return true;
}

bool
bucket_claim(struct bucket *bucket, const uint8_t id[CLUSTER_ID_BYTES], const json_t *cluster)
{
    char owner[CLUSTER_ID_TEXT_BYTES], own[CLUSTER_ID_TEXT_BYTES];
    struct ship_claim claim = {.adopts_from = bucket->adopts_from,
                               .has_never_stored = admin_is_true(cluster, "current") &&
                                                   !admin_text(cluster, "backup_name")[0],
                               .recorded_ms = bucket_recorded_backup_ms(bucket, cluster),
                               .identify = identify};
    memcpy(claim.cluster, id, sizeof claim.cluster);
    int rc = ship_owner_claim(&bucket->place, &claim, owner);
    if (rc == -SKEIN_EREFUSED && !bucket->is_refused) {
        place_say(
            &bucket->place, PLACE_ERROR,
            "BACKUP_TO belongs to another cluster (%s), so this one (%s) stores and removes "
            "nothing there. Give each cluster its own BACKUP_TO. If this cluster has taken the "
            "other's place, run: skein backup %s --adopt-from %s",
            owner, cluster_id_format(id, own), bucket->is_shipping ? "ship once" : "save", owner);
        bucket_tell_refusal(bucket, owner);
    }
    bucket->is_refused = rc == -SKEIN_EREFUSED;
    return rc == 0;
}

int64_t
bucket_clock_error_ms(const json_t *cluster)
{
    int64_t now_ms = admin_integer(cluster, "own_clock_ms"),
            theirs_ms = admin_integer(cluster, "now_ms");
    return theirs_ms > 0 && imaxabs(theirs_ms - now_ms) > CLOCK_ERROR_MS_MAX ? theirs_ms - now_ms
                                                                             : 0;
}

static bool
keeps_less(const struct backups *settings, const json_t *recorded)
{
    return settings->keep_days < admin_integer(recorded, "keep_days") ||
           settings->keep_count < admin_integer(recorded, "keep_count");
}

static bool
removes_more(const struct backups *settings, const json_t *recorded)
{
    return strcmp(admin_text(recorded, "place"), settings->label) == 0 &&
           keeps_less(settings, recorded);
}

/* The job has the files of an older copy of the folder, or has not been restarted with the new. */
static bool
is_outdated(const struct bucket *bucket, const json_t *recorded)
{
    const struct backups *settings = &bucket->settings;
    const char *theirs = admin_text(recorded, "revision");
    if (!theirs[0])
        return false;
    /* An edit that was copied by hand leaves the revision as it was, so nothing tells it from an
     * older copy. A file that keeps less therefore needs a new revision, unlike a unit's override.
     */
    if (strcmp(theirs, settings->revision) == 0)
        return keeps_less(settings, recorded) && keeps_less(&bucket->in_file, recorded);
    return strtoul(theirs, NULL, 10) >= strtoul(settings->revision, NULL, 10);
}

/* The nodes may share a wrong clock with this machine. That looks like a long time without backups.
 */
static bool
has_time_leapt(const struct backups *settings, uint64_t gap_ms)
{
    uint64_t usual_ms = 2 * DAY_MS + settings->age_hours_max * HOUR_MS;
    /* A job that runs this rarely must still get to remove something. */
    if (usual_ms < settings->keep_days * DAY_MS)
        usual_ms = settings->keep_days * DAY_MS;
    return gap_ms > usual_ms;
}

bool
bucket_may_remove(struct bucket *bucket, const json_t *cluster, uint64_t gap_ms)
{
    const json_t *recorded = json_object_get(cluster, "backup_files");
    const struct backups *settings = &bucket->settings;
    struct bucket_text why;
    if (admin_integer(cluster, "now_ms") > 0)
        gap_ms = (uint64_t)admin_integer(cluster, "backup_gap_ms");
    if (bucket->ignored.count > 0)
        why = bucket_text("until you correct this: %s", bucket->ignored.list[0]);
    else if (json_is_false(json_object_get(cluster, "current")))
        why = bucket_text("while no node that answers has the cluster's current records");
    else if (bucket_clock_error_ms(cluster) != 0)
        why = bucket_text("while this machine's clock differs from the nodes' by %jd min",
                          imaxabs(bucket_clock_error_ms(cluster)) / (int64_t)MINUTE_MS);
    else if (is_outdated(bucket, recorded) && removes_more(settings, recorded))
        why = bucket_text(
            "with these settings, because the cluster has recorded KEEP_DAYS=%" PRId64
            " and KEEP_COUNT=%" PRId64 "; copy snapshot.* from the current folder, and restart the "
            "job. To keep less, run skein setup backups there first",
            admin_integer(recorded, "keep_days"), admin_integer(recorded, "keep_count"));
    else if (has_time_leapt(settings, gap_ms))
        why = bucket_text("for three days after %" PRIu64
                          " days without a backup, because the clocks may be "
                          "wrong; if that interval is usual, raise BACKUP_MAX_AGE_HOURS",
                          gap_ms / DAY_MS);
    else
        return true;
    place_say(&bucket->place, PLACE_ERROR, "nothing old is removed %s", why.text);
    return false;
}

void
bucket_announce_settings(struct bucket *bucket, const json_t *cluster)
{
    const json_t *recorded = json_object_get(cluster, "backup_files");
    const struct backups *settings = &bucket->settings;
    struct lines differences = {0};
    if (!recorded || !settings->revision[0])
        return;
    bool is_old = is_outdated(bucket, recorded);
    backups_compare(recorded, settings, &differences);
    for (size_t i = 0; i < differences.count; i++)
        place_say(&bucket->place, PLACE_WARNING, "warning: %s %s",
                  is_old ? "these settings are out of date, and undo" : "these settings change",
                  differences.list[i]);
    bool is_news =
        differences.count > 0 || strcmp(admin_text(recorded, "revision"), settings->revision) != 0;
    if (is_news && !is_old && !bucket->is_by_hand && bucket->ignored.count == 0)
        bucket_tell_settings(bucket);
    lines_deinit(&differences);
}
