/* SPDX-License-Identifier: Apache-2.0 */
/* The shipper's way to the cluster: skein history export, and skein cluster record-*. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "app/backup/bucket/bucket.h"
#include "app/backup/history/history.h"
#include "app/manage/call.h"
#include "skein/file.h"
#include "skein/memory.h"
#include "skein/shard.h"

#define CURSOR_BYTES_MAX ((size_t)1 << 20)

static struct bucket *
owner_of(struct ship_cluster *cluster)
{
    return BASE_CONTAINER_OF(cluster, struct bucket, cluster);
}

/* ---- exporting ---- */

static void
discard(struct ship_cluster *cluster, const char *path)
{
    (void)!skein_file_unlink(path, 0);
}

static int
take_results(const json_t *reply, const char *cursor_path, struct history_export *export)
{
    void *text;
    size_t bytes;
    int rc = skein_file_load(cursor_path, CURSOR_BYTES_MAX, &text, &bytes);
    if (rc < 0)
        return rc;
    if (!reply || !history_cursor_parse(bytes_borrow(text, bytes), &export->cursor))
        rc = -SKEIN_EPROTO;
    skein_free(text);
    export->from_ms = (uint64_t)admin_integer(reply, "from_ms");
    export->bytes = (uint64_t)admin_integer(reply, "bytes");
    export->gap_until_ms = (uint64_t)admin_integer(reply, "gap_until_ms");
    export->has_entries = admin_is_true(reply, "writes");
    export->has_data = admin_is_true(reply, "data");
    export->has_more = admin_is_true(reply, "more");
    export->is_complete = admin_is_true(reply, "complete");
    return rc;
}

/* The file at @cursor has the beginning, if there is one, and then gets the end. */
static int
run_export(struct bucket *bucket, const char *path, const char *cursor,
           struct history_export *export)
{
    struct wire_writer output = {0}, errors = {0};
    const struct tool tool = {{"skein", "history", "export", path, "--json", "--cursor", cursor,
                               export->after ? "--after" : NULL, cursor,
                               export->wants_base ? "--base" : NULL},
                              .output = &output,
                              .errors = &errors};
    int status = tool_run(&tool), rc = -SKEIN_EAGAIN;
    json_t *reply = admin_json_parse(tool_text(&output), output.count, NULL);
    if (status == HISTORY_EXIT_TIMELINE)
        rc = -SKEIN_EIDENTITY;
    else
        fputs(tool_text(&errors), stderr);
    if (status == HISTORY_EXIT_GAP)
        rc = -SKEIN_ESTALE;
    if (status == 0 && (rc = take_results(reply, cursor, export)) < 0)
        place_say(&bucket->place, PLACE_ERROR, "cannot read the result of skein history export: %s",
                  skein_error_text(rc));
    export->is_gap_unproven = admin_is_true(reply, "unproven_gap");
    json_decref(reply);
    wire_writer_deinit(&output);
    wire_writer_deinit(&errors);
    return rc;
}

/* Every piece is checked, because the destination may be handed over while the shipper runs. */
static bool
may_store(struct bucket *bucket, const struct history_export *export)
{
    json_t *described = export->after ? NULL : bucket_ask_cluster();
    bool may = bucket_claim(bucket, export->cursor.timeline, described);
    json_decref(described);
    return may;
}

/* Spares a refused cluster the export of all its data at every attempt. */
static bool
is_still_refused(struct bucket *bucket)
{
    uint8_t id[CLUSTER_ID_BYTES];
    json_t *described = bucket->is_refused ? bucket_ask_cluster() : NULL;
    bool is_refused = cluster_id_parse(admin_text(described, "timeline"), id) &&
                      !bucket_claim(bucket, id, described);
    json_decref(described);
    return is_refused;
}

static int
export_piece(struct ship_cluster *cluster, struct history_export *export)
{
    struct bucket *bucket = owner_of(cluster);
    /* A folder of its own also takes what an export that was killed leaves behind. */
    const struct bucket_text folder = bucket_text("%s.export", export->path);
    const struct bucket_text plain = bucket_text("%s/piece", folder.text);
    const struct bucket_text cursor = bucket_text("%s/cursor", folder.text);
    struct wire_writer after = {0};
    /* A local place may have a link to the last file, which therefore must not be overwritten. */
    discard(cluster, export->path);
    if (is_still_refused(bucket))
        return -SKEIN_EREFUSED;
    int rc = skein_file_make_path(folder.text, 0700);
    if (rc == 0 && export->after) {
        history_cursor_format(export->after, &after);
        rc = skein_file_store(cursor.text, after.data, after.count, 0600);
    }
    if (rc < 0)
        place_say(&bucket->place, PLACE_ERROR,
                  "cannot write to %s: %s; set TMPDIR to another folder", bucket->work,
                  skein_error_text(rc));
    else
        rc = run_export(bucket, plain.text, cursor.text, export);
    if (rc == 0 && !may_store(bucket, export))
        rc = -SKEIN_EREFUSED;
    if (rc == 0 && bucket->recipients.count > 0)
        rc = bucket_encrypt(bucket, plain.text, export->path);
    else if (rc == 0)
        rc = skein_file_rename(plain.text, export->path);
    if (rc < 0)
        discard(cluster, export->path);
    (void)!skein_file_remove_tree(folder.text);
    wire_writer_deinit(&after);
    return rc;
}

/* ---- telling ---- */

/* Leaves out the arguments that are 0 or empty. **Returns** the answer, or NULL. */
static json_t *
tell(struct bucket *bucket, const char *operation, json_t *args, struct wire_writer *errors)
{
    char words[ADMIN_PARAM_COUNT_MAX + 1][SHIP_KEYS_BYTES + 32];
    struct wire_writer output = {0};
    struct tool tool = {
        {"skein", "cluster", operation, words[0]}, .output = &output, .errors = errors};
    size_t count = 1;
    /* A report must not hold up the next round. */
    snprintf(words[0], sizeof *words, "--timeout-ms=%" PRIu32, bucket->settings.loss_s * 400);
    for (void *at = json_object_iter(args); at; at = json_object_iter_next(args, at)) {
        const char *name = json_object_iter_key(at);
        skein_assert(count < BASE_COUNT_OF(words));
        if (admin_integer(args, name) != 0)
            snprintf(words[count], sizeof *words, "%s=%" PRId64, name, admin_integer(args, name));
        else if (admin_text(args, name)[0])
            snprintf(words[count], sizeof *words, "%s=%s", name, admin_text(args, name));
        else
            continue;
        tool.argv[3 + count] = words[count];
        count++;
    }
    errors->count = 0;
    json_t *answer =
        tool_run(&tool) == 0 ? admin_json_parse(tool_text(&output), output.count, NULL) : NULL;
    errors->count = strcspn(tool_text(errors), "\n");
    wire_writer_deinit(&output);
    return answer;
}

static int
tell_progress(struct ship_cluster *cluster, struct ship_progress *progress)
{
    struct bucket *bucket = owner_of(cluster);
    struct wire_writer errors = {0};
    json_t *args = json_pack(
        "{s:i,s:I,s:I,s:s,s:s}", "max_lag_seconds", 2 * (int)bucket->settings.loss_s, "until_ms",
        (json_int_t)progress->until_ms, "gap_from_ms", (json_int_t)progress->gap_from_ms, "place",
        bucket->settings.label, "timeline", progress->timeline);
    if (progress->orphans)
        json_object_set_new(args, "orphans", json_string(progress->orphans));
    json_t *answer = tell(bucket, "record-shipping", args, &errors);
    if (!answer && !bucket->is_unheard)
        place_say(&bucket->place, PLACE_WARNING,
                  "the cluster was not told how far its history is shipped: %s",
                  tool_text(&errors));
    bucket->is_unheard = !answer;
    snprintf(progress->parent, sizeof progress->parent, "%s",
             admin_text(answer, "parent_timeline"));
    progress->doubted_ms = (uint64_t)admin_integer(answer, "rehearsal_failed_ms");
    json_decref(answer);
    json_decref(args);
    wire_writer_deinit(&errors);
    return bucket->is_unheard ? -SKEIN_EAGAIN : 0;
}

/* The next look at the place repeats this, and tell_progress says if the cluster does not listen.
 */
static void
tell_contents(struct ship_cluster *cluster, const struct ship_contents *contents)
{
    static const char *const losses[] = {"none", "older", "newest"};
    struct bucket *bucket = owner_of(cluster);
    struct wire_writer errors = {0};
    json_t *args = json_pack("{s:s,s:s,s:s,s:I,s:I,s:s}", "place", bucket->settings.label,
                             "timeline", contents->timeline, "missing", losses[contents->loss],
                             "from_ms", (json_int_t)contents->from_ms, "expired_ms",
                             (json_int_t)contents->expired_ms, "keys", contents->keys);
    json_decref(tell(bucket, "record-inventory", args, &errors));
    json_decref(args);
    wire_writer_deinit(&errors);
}

void
bucket_tell_refusal(struct bucket *bucket, const char *owner)
{
    struct wire_writer errors = {0};
    json_t *args = json_pack("{s:s,s:s,s:s}", "place", bucket->settings.label, "missing", "none",
                             "owner", owner);
    json_t *answer = tell(bucket, "record-inventory", args, &errors);
    if (!answer)
        place_say(&bucket->place, PLACE_WARNING, "the cluster was not told about the refusal: %s",
                  tool_text(&errors));
    json_decref(answer);
    json_decref(args);
    wire_writer_deinit(&errors);
}

void
bucket_tell_rehearsal(struct bucket *bucket, const struct bucket_restore *restore, bool is_ok,
                      uint64_t seconds)
{
    struct wire_writer errors = {0};
    json_t *args = json_pack("{s:s,s:s,s:s,s:I,s:I,s:s}", "place", bucket->settings.label,
                             "outcome", is_ok ? "restored" : "failed", "source", restore->source,
                             "moment_ms", (json_int_t)restore->time_ms, "seconds",
                             (json_int_t)seconds, "keys", restore->keys);
    json_t *answer = tell(bucket, "record-rehearsal", args, &errors);
    if (!answer)
        place_say(&bucket->place, PLACE_WARNING, "the cluster was not told about the rehearsal: %s",
                  tool_text(&errors));
    json_decref(answer);
    json_decref(args);
    wire_writer_deinit(&errors);
}

/* The backup is good even if the cluster is too old for this, or the user may only save. */
void
bucket_tell_backup(struct bucket *bucket, const char *name)
{
    const struct bucket_text age_s = bucket_text("%" PRIu32, bucket->settings.age_hours_max * 3600);
    const struct bucket_text place = bucket_text("place=%s", bucket->settings.label);
    int status = tool_run(
        &(struct tool){{"skein", "cluster", "record-backup", name, age_s.text, place.text}});
    if (status != 0)
        place_say(&bucket->place, PLACE_WARNING,
                  "the cluster was not told about %s, so it cannot report that backup's age", name);
}

static void
tell_backup(struct ship_cluster *cluster, const char *timeline, const struct ship_piece *piece)
{
    struct bucket *bucket = owner_of(cluster);
    bucket_say_stored(bucket,
                      bucket_text("the backup %s", ship_piece_path(timeline, piece).text).text);
    bucket_tell_backup(bucket, bucket_text("history-%s", ship_stamp(piece->until_ms).text).text);
}

void
bucket_tell_settings(struct bucket *bucket)
{
    struct wire_writer errors = {0};
    json_t *args = backups_arguments(&bucket->settings);
    json_decref(tell(bucket, "record-backup-files", args, &errors));
    json_decref(args);
    wire_writer_deinit(&errors);
}

/* ---- asking ---- */

json_t *
bucket_ask_cluster(void)
{
    struct wire_writer output = {0}, errors = {0};
    const struct tool tool = {
        {"skein", "history", "--json", "--timeout-ms=10s"}, .output = &output, .errors = &errors};
    json_t *cluster =
        tool_run(&tool) == 0 ? admin_json_parse(tool_text(&output), output.count, NULL) : NULL;
    if (!manage_knows_timeline(cluster)) { /* that node cannot speak for the cluster */
        json_decref(cluster);
        cluster = NULL;
    }
    /* The clocks are compared as of now, however long an upload then takes. */
    json_object_set_new(cluster, "own_clock_ms",
                        json_integer((json_int_t)(skein_wall_ns() / MS_NS)));
    wire_writer_deinit(&output);
    wire_writer_deinit(&errors);
    return cluster;
}

bool
bucket_ask_cluster_id(uint8_t out_id[CLUSTER_ID_BYTES])
{
    struct wire_writer output = {0}, errors = {0};
    const struct tool tool = {{"skein", "status", "--json"}, .output = &output, .errors = &errors};
    (void)tool_run(&tool); /* its status is the cluster's health */
    json_t *status = admin_json_parse(tool_text(&output), output.count, NULL);
    const json_t *nodes = json_object_get(status, "nodes");
    bool is_known = false;
    for (size_t i = 0; !is_known && i < json_array_size(nodes); i++)
        is_known = cluster_id_parse(admin_text(json_array_get(nodes, i), "cluster_id"), out_id) &&
                   cluster_id_is_set(out_id);
    json_decref(status);
    wire_writer_deinit(&output);
    wire_writer_deinit(&errors);
    return is_known;
}

uint64_t
bucket_recorded_backup_ms(const struct bucket *bucket, const json_t *cluster)
{
    uint64_t time_ms;
    bool is_here = strcmp(admin_text(cluster, "backup_place"), bucket->settings.label) == 0;
    return is_here && ship_backup_parse(admin_text(cluster, "backup_name"), &time_ms) ? time_ms : 0;
}

/* A shipper has an admin's rights, so silence is an outage, and the next removal tries again. */
static bool
may_remove(struct ship_cluster *cluster)
{
    json_t *described = bucket_ask_cluster();
    if (!described)
        tool_error(0, "nothing old is removed while the cluster does not answer");
    uint8_t id[CLUSTER_ID_BYTES];
    bool may = cluster_id_parse(admin_text(described, "timeline"), id) &&
               bucket_claim(owner_of(cluster), id, described) &&
               bucket_may_remove(owner_of(cluster), described, 0);
    json_decref(described);
    return may;
}

void
bucket_use_cluster(struct bucket *bucket)
{
    bucket->cluster = (struct ship_cluster){export_piece,  discard,     tell_progress,
                                            tell_contents, tell_backup, may_remove};
}
