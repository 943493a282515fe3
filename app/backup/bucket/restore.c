/* SPDX-License-Identifier: Apache-2.0 */
/* Choosing the newest state of a bucket, and verifying, rehearsing or restoring it. */
#include <inttypes.h>
#include <stdlib.h>

#include "app/backup/bucket/bucket.h"
#include "app/backup/snapshot/rdb.h"
#include "app/backup/snapshot/snapshot.h"
#include "app/cluster/rebuild.h"
#include "base/hash/crc32c.h"
#include "cluster/admin/fingerprints.h"
#include "skein/file.h"
#include "skein/shard.h"

/* ---- the newest state ---- */

/* --at latest asks for the same state as no argument does. */
static bool
names_nothing(const struct bucket_restore *restore)
{
    return restore->moment.kind == MOMENT_LATEST && !restore->name && !restore->timeline[0];
}

/* 0 without any history. UINT64_MAX if it is in doubt, so that fetching it says why. */
static uint64_t
find_history_end_ms(struct bucket *bucket)
{
    struct ship_inventory inventory;
    struct ship_choice choice = {.time_ms = UINT64_MAX};
    char why[512];
    int rc = ship_inventory_read(&bucket->place, false, &inventory);
    if (rc == 0 && inventory.count == 0)
        choice.time_ms = 0;
    else if (rc == 0) /* it sets the time unless the timeline is in doubt */
        (void)!ship_choose(&inventory, SHIP_LATEST, "", &choice, why);
    ship_inventory_deinit(&inventory);
    return choice.time_ms;
}

static int
fetch_backup(struct bucket *bucket, struct bucket_restore *restore, const char *name)
{
    restore->name = name;
    int status = bucket_fetch_nightly(bucket, restore);
    restore->name = NULL;
    return status;
}

static int
fetch_latest(struct bucket *bucket, struct bucket_restore *restore)
{
    if (!restore->at)
        restore->at = "latest";
    return bucket_fetch_history(bucket, restore);
}

static bool
is_after(const struct place_file *backup, uint64_t time_ms)
{
    uint64_t backup_ms;
    return ship_backup_parse(backup->name, &backup_ms) && backup_ms > time_ms;
}

/* The shipper may have stopped long before the nightly job did. */
static int
fetch_newest(struct bucket *bucket, struct bucket_restore *restore,
             const struct place_files *backups)
{
    uint64_t history_ms = find_history_end_ms(bucket);
    if (backups->count == 0 && history_ms == 0)
        return tool_error(1, "there is neither a backup nor history in BACKUP_TO");
    if (backups->count == 0 || !is_after(&backups->list[backups->count - 1], history_ms))
        return fetch_latest(bucket, restore);
    const struct place_file *newest = bucket_newest_backup(bucket, backups);
    if (!newest)
        return history_ms > 0 ? tool_error(1, "--timeline ID uses the shipped history instead") : 1;
    if (!is_after(newest, history_ms))
        return fetch_latest(bucket, restore);
    if (history_ms > 0)
        place_say(&bucket->place, PLACE_WARNING,
                  "the shipped history ends at %s, before the newest backup; to restore the "
                  "history instead, give --timeline ID",
                  ship_time(history_ms).text);
    if (bucket_has_shrunk(bucket, backups, newest))
        return tool_error(1, "%s may come from a new, empty cluster; name the backup that you mean",
                          newest->name);
    return fetch_backup(bucket, restore, newest->name);
}

static int
fetch_dated(struct bucket *bucket, struct bucket_restore *restore,
            const struct place_files *backups)
{
    uint64_t time_ms;
    for (size_t i = 0; i < backups->count; i++)
        if (ship_backup_parse(backups->list[i].name, &time_ms) && time_ms == restore->end_ms)
            return fetch_backup(bucket, restore, backups->list[i].name);
    return tool_error(1, "the backup of %s no longer exists; name another",
                      ship_time(restore->end_ms).text);
}

int
bucket_fetch(struct bucket *bucket, struct bucket_restore *restore)
{
    struct place_files backups;
    if (restore->name)
        return bucket_fetch_nightly(bucket, restore);
    if (!names_nothing(restore) || restore->into)
        return fetch_latest(bucket, restore);
    if (!bucket_list_backups(bucket, &backups))
        return 1;
    int status = restore->end_ms ? fetch_dated(bucket, restore, &backups)
                                 : fetch_newest(bucket, restore, &backups);
    place_files_deinit(&backups);
    return status;
}

/* ---- verifying and rehearsing ---- */

static int
verify_file(const char *path)
{
    const struct snapshot_options options = snapshot_defaults(path);
    return snapshot_verify(&options);
}

static int
restore_file(const char *path, const char *data_dir)
{
    struct snapshot_options options = snapshot_defaults(path);
    options.data_dir = data_dir;
    options.is_quiet = true;
    return snapshot_restore(&options, (struct bytes){0});
}

/* What the cluster believes that this destination has, or NULL. */
static const json_t *
find_record(const struct bucket *bucket, const json_t *cluster)
{
    cluster_for_each (place, cluster, "places")
        if (cluster_field_is(place, "place", bucket->settings.label))
            return place;
    return NULL;
}

/* Whether a restore would take a nightly backup, and not the shipped history. */
static bool
has_newer_backup(struct bucket *bucket)
{
    struct place_files backups = {0};
    bool has = bucket_list_backups(bucket, &backups) && backups.count > 0 &&
               is_after(&backups.list[backups.count - 1], find_history_end_ms(bucket));
    place_files_deinit(&backups);
    return has;
}

/* Another timeline would prove nothing about this cluster's data. */
static int
fetch_own_state(struct bucket *bucket, struct bucket_restore *restore, const json_t *cluster)
{
    const char *own = admin_text(cluster, "timeline");
    if (names_nothing(restore) && has_newer_backup(bucket))
        return bucket_fetch(bucket, restore);
    if (restore->name)
        return bucket_fetch_nightly(bucket, restore);
    if (!restore->timeline[0] && restore->moment.kind == MOMENT_LATEST)
        restore->timeline = own;
    return fetch_latest(bucket, restore);
}

static void
take_record_ms(void *out_ms, const struct checkpoint_info *info, struct table *registry)
{
    *(int64_t *)out_ms = admin_backup_record_ms(registry);
}

/* When the last backup before the one at @path was recorded; 0 if none was, and -1 if the file
 * cannot be read. */
static int64_t
read_record_ms(const char *path)
{
    struct kv_import import = {0};
    struct kv_import_visitor visitor = {.yield = snapshot_yield};
    int64_t record_ms = -1;
    char why[512];
    if (!snapshot_is_rdb(path))
        (void)!backup_read_registry(path, take_record_ms, &record_ms, why);
    else if (snapshot_read_rdb(path, 1, &visitor, &import, why) == 0 && import.registry)
        record_ms = admin_backup_record_ms(import.registry);
    kv_import_close(&import);
    return record_ms;
}

/*
 * Detects an older backup under a newer name. The time of its last write does not show that,
 * because the cluster may have been idle. But each backup holds the cluster's records, so it must
 * have every record of a backup that was made before its name's time.
 */
static int
compare_with_name(struct bucket *bucket, const struct bucket_restore *restore,
                  const json_t *cluster)
{
    uint64_t recorded_ms = bucket_recorded_backup_ms(bucket, cluster);
    if (restore->chosen_timeline[0] || recorded_ms == 0 || restore->time_ms < recorded_ms)
        return 0;
    int64_t least_ms =
        admin_integer(cluster, restore->time_ms > recorded_ms ? "backup_ms" : "earlier_backup_ms");
    /* A name has whole seconds, and a record from later may have come while it was being saved. */
    if (least_ms == 0 || least_ms >= (int64_t)restore->time_ms + 1000)
        return 0;
    int64_t record_ms = read_record_ms(restore->to);
    if (record_ms < 0 || record_ms >= least_ms)
        return 0;
    return tool_error(BUCKET_EXIT_DAMAGED,
                      "%s has a state from before %s, which is older than its name says; name "
                      "another backup",
                      restore->source, ship_time((uint64_t)least_ms).text);
}

/* A bucket that has lost its newest backups, or its newest pieces together with its cursor, looks
 * whole. @wants_backups: a newer nightly backup would have been taken. */
static int
compare_with_record(struct bucket *bucket, const struct bucket_restore *restore,
                    const json_t *cluster, bool wants_backups)
{
    const json_t *record = find_record(bucket, cluster);
    uint64_t shipped_ms = (uint64_t)admin_integer(record, "until_ms");
    struct bucket_text recorded;
    int status = compare_with_name(bucket, restore, cluster);
    if (status != 0 || restore->name || restore->moment.kind != MOMENT_LATEST)
        return status;
    if (restore->timeline[0] && !cluster_field_is(record, "timeline", restore->chosen_timeline))
        return 0;
    if (restore->time_ms < shipped_ms)
        recorded = bucket_text("its history as shipped up to %s", ship_time(shipped_ms).text);
    else if (wants_backups && restore->time_ms < bucket_recorded_backup_ms(bucket, cluster))
        recorded = bucket_text("the backup %s as stored", admin_text(cluster, "backup_name"));
    else
        return 0;
    return tool_error(
        BUCKET_EXIT_DAMAGED,
        "the cluster has recorded %s, but the latest time that can be restored is %s; "
        "to take that state anyway, give %s",
        recorded.text, ship_time(restore->time_ms).text,
        restore->chosen_timeline[0] ? "that time with --at" : restore->source);
}

int
bucket_verify(struct bucket *bucket, struct bucket_restore *restore)
{
    bool wants_backups = names_nothing(restore);
    json_t *cluster = bucket_ask_cluster(bucket);
    int status = bucket_fetch(bucket, restore);
    if (status == 0)
        status = compare_with_record(bucket, restore, cluster, wants_backups);
    json_decref(cluster);
    return status == 0 ? verify_file(restore->to) : status;
}

/* The steps of a real restore, up to the data directory from which a node would start. */
int
bucket_rehearse(struct bucket *bucket, struct bucket_restore *restore)
{
    const struct bucket_text data = bucket_text("%s/rehearsal.data", bucket->work);
    bool wants_present =
        !restore->name && !restore->timeline[0] && restore->moment.kind == MOMENT_LATEST;
    /* The record is read first, because a shipper stores a piece before it reports that. */
    json_t *cluster = bucket_ask_cluster(bucket);
    if (!cluster)
        place_say(&bucket->place, PLACE_WARNING,
                  "warning: the cluster does not answer, so the result is not compared with the "
                  "cluster's record of what was stored");
    uint64_t begun_ns = skein_now_ns();
    int status = fetch_own_state(bucket, restore, cluster);
    if (status == 0)
        status = compare_with_record(bucket, restore, cluster, !restore->chosen_timeline[0]);
    restore->timeline = "";
    json_decref(cluster);
    /* A mistyped request says nothing about the bucket. */
    if (status == FLAGS_EXIT_USAGE || !(wants_present || restore->is_attempted))
        return tool_error(status, "nothing was rehearsed");
    if (status == 0)
        status = verify_file(restore->to);
    if (status == 0)
        status = restore_file(restore->to, data.text);
    uint64_t seconds = (skein_now_ns() - begun_ns) / SECOND_NS + 1;
    if (status == 0)
        place_say(&bucket->place, PLACE_INFO, "the rehearsal has restored %s in %" PRIu64 " s",
                  restore->source, seconds);
    else
        place_say(&bucket->place, PLACE_ERROR, "the rehearsal has failed");
    bucket_tell_rehearsal(bucket, restore, status == 0, seconds);
    return status;
}

/* ---- restoring the cluster ---- */

/* The backup's id is REQUEST TIMELINE TIME in hexadecimal, so the machines remember the choice. */
#define PART_DIGITS 12
#define NO_TIMELINE "000000000000"

struct source {
    struct rebuild_source base;
    struct bucket *bucket;
    struct bucket_restore restore;
    char timeline[PART_DIGITS + 1];
    int status;
};

static void
adopt_choice(struct source *source, const char *id)
{
    struct bucket_restore *restore = &source->restore;
    id += strlen(source->base.request);
    memcpy(source->timeline, id, PART_DIGITS);
    restore->end_ms = strtoull(id + PART_DIGITS, NULL, 16);
    if (strcmp(source->timeline, NO_TIMELINE) != 0)
        restore->timeline = source->timeline;
    if (restore->moment.kind == MOMENT_TIME) /* it may have been "10 minutes ago" */
        restore->moment.time_ms = restore->end_ms;
    printf("Continuing with the state that an earlier run has chosen; a higher --attempt chooses "
           "the state again.\n");
}

/* Without a running cluster, only the bucket's newest state knows what was revoked after an earlier
 * one. That state may be the damaged one, so the restore goes on without it. */
static void
learn_access(const struct source *source, struct rebuild *rebuild)
{
    const struct bucket_restore *wanted = &source->restore;
    struct bucket_restore newest = {
        .moment.kind = MOMENT_LATEST, .timeline = "", .program = wanted->program, .to = wanted->to};
    struct bucket_restore named = newest;
    named.timeline = wanted->timeline;
    if (rebuild->has_majority || rebuild->cluster->options.reverts_access || names_nothing(wanted))
        return;
    printf("Reading the newest state first, for the access rights that were revoked since; "
           "--revert-access skips this.\n");
    if (bucket_fetch(source->bucket, &newest) == 0 ||
        (named.timeline[0] && bucket_fetch(source->bucket, &named) == 0))
        rebuild_learn_access(rebuild, wanted->to);
    else
        tool_error(0, "warning: the revocations in the newest state cannot be kept");
    (void)!skein_file_unlink(wanted->to, 0);
}

static bool
provide(struct rebuild_source *base, struct rebuild *rebuild)
{
    struct source *source = BASE_CONTAINER_OF(base, struct source, base);
    struct bucket_restore *restore = &source->restore;
    bool wants_backups = names_nothing(restore);
    json_t *cluster = NULL;
    learn_access(source, rebuild);
    if (rebuild->backup_id[0])
        adopt_choice(source, rebuild->backup_id);
    else if (rebuild->has_majority)
        cluster = bucket_ask_cluster(source->bucket);
    source->status = bucket_fetch(source->bucket, restore);
    if (source->status == 0)
        source->status = compare_with_record(source->bucket, restore, cluster, wants_backups);
    json_decref(cluster);
    if (source->status != 0)
        return false;
    rebuild->backup_ms = restore->time_ms;
    if (ship_owner_read(&source->bucket->place, rebuild->owner) < 0)
        memset(rebuild->owner, 0, sizeof rebuild->owner);
    if (!restore->name)
        snprintf(rebuild->backup_id, sizeof rebuild->backup_id, "%.8s%.12s%012" PRIx64,
                 base->request,
                 restore->chosen_timeline[0] ? restore->chosen_timeline : NO_TIMELINE,
                 restore->time_ms % (UINT64_C(1) << 4 * PART_DIGITS));
    return true;
}

int
bucket_restore_cluster(struct bucket *bucket, struct bucket_restore *restore,
                       struct cluster *cluster)
{
    struct source source = {{provide}, bucket, *restore};
    const struct bucket_text request =
        bucket_text("%s\n%s\n%s\n%s", bucket->settings.label, restore->name ? restore->name : "",
                    restore->at ? restore->at : "", restore->timeline);
    snprintf(source.base.request, sizeof source.base.request, "%08" PRIx32,
             crc32c(0, request.text, strlen(request.text)));
    source.base.is_named = restore->name || restore->timeline[0];
    cluster->argument = restore->to;
    int status = rebuild_from(cluster, &source.base);
    return source.status != 0 ? source.status : status;
}
