/* SPDX-License-Identifier: Apache-2.0 */
/* The shipper's way to the cluster: exporting its history, and reporting to it. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "app/backup/bucket/bucket.h"
#include "app/backup/history/history.h"
#include "app/cluster/cluster.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/shard.h"

#define PIECE_BYTES_MAX ((uint64_t)256 << 20)
#define ASK_NS (10 * SECOND_NS)
#define ASK_ONE_NS (2 * SECOND_NS)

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

struct exporting {
    struct history_export export;
    uint64_t timeout_ns;
    char why[512];
};

static int
visit_for_export(void *arg)
{
    struct exporting *exporting = arg;
    return history_export_from_nodes(&exporting->export, exporting->timeout_ns, exporting->why);
}

static int
run_export(struct bucket *bucket, const char *path, struct history_export *export)
{
    const char *own_path = export->path;
    struct exporting exporting = {*export, bucket->timeout_ns};
    exporting.export.path = path;
    exporting.export.bytes_max = PIECE_BYTES_MAX;
    int rc = nodes_visit("backup", bucket->nodes, visit_for_export, &exporting, NULL);
    *export = exporting.export;
    export->path = own_path;
    /* The shipper itself explains a new timeline. */
    if (rc < 0 && rc != -SKEIN_EIDENTITY && !skein_cancelled())
        tool_error(0, "cannot export the history: %s",
                   exporting.why[0] ? exporting.why : skein_error_text(rc));
    return rc == 0 || rc == -SKEIN_EIDENTITY || rc == -SKEIN_ESTALE ? rc : -SKEIN_EAGAIN;
}

/* Every piece is checked, because the destination may be handed over while the shipper runs. */
static bool
may_store(struct bucket *bucket, const struct history_export *export)
{
    json_t *described = export->after ? NULL : bucket_ask_cluster(bucket);
    bool may = bucket_claim(bucket, export->cursor.timeline, described);
    json_decref(described);
    return may;
}

/* Spares a refused cluster the export of all its data at every attempt. */
static bool
is_still_refused(struct bucket *bucket)
{
    uint8_t id[CLUSTER_ID_BYTES];
    json_t *described = bucket->is_refused ? bucket_ask_cluster(bucket) : NULL;
    bool is_refused = cluster_id_parse(admin_text(described, "timeline"), id) &&
                      !bucket_claim(bucket, id, described);
    json_decref(described);
    return is_refused;
}

static int
export_piece(struct ship_cluster *cluster, struct history_export *export)
{
    struct bucket *bucket = owner_of(cluster);
    const struct bucket_text plain = bucket_text("%s.plain", export->path);
    /* A local place may have a link to the last file, which therefore must not be overwritten. */
    discard(cluster, export->path);
    if (is_still_refused(bucket))
        return -SKEIN_EREFUSED;
    int rc = run_export(bucket, plain.text, export);
    if (rc == 0 && !may_store(bucket, export))
        rc = -SKEIN_EREFUSED;
    if (rc == 0 && bucket->recipients.count > 0)
        rc = bucket_encrypt(bucket, plain.text, export->path);
    else if (rc == 0)
        rc = skein_file_rename(plain.text, export->path);
    if (rc < 0)
        discard(cluster, export->path);
    discard(cluster, plain.text);
    return rc;
}

/* ---- telling ---- */

struct report {
    struct admin_request request;
    uint64_t timeout_ns;
    struct manage_result result;
    json_t *answer;
};

static int
visit_for_report(void *arg)
{
    struct report *report = arg;
    struct cluster cluster = {.operation = report->request.operation,
                              .deadline_ns = skein_deadline_in(report->timeout_ns)};
    if (!cluster_leave_witness(&cluster)) {
        snprintf(report->result.why, sizeof report->result.why, CLUSTER_ONLY_A_WITNESS);
        return 0;
    }
    /* A shipper reports every few seconds, and cannot wait for a node that is cut off. But the
     * record of a backup remembers the one before, so it must not be written twice. */
    if (strcmp(report->request.operation->name, "record-backup") == 0)
        manage_send(&report->request, &report->result, cluster.deadline_ns);
    else
        manage_send_hedged(&report->request, &report->result, cluster.deadline_ns);
    report->answer = manage_take_json(&report->result, cluster.deadline_ns);
    return 0;
}

/* **Returns** the answer, or NULL with @out_why. */
static json_t *
tell_within(struct bucket *bucket, const char *operation, json_t *args, uint64_t timeout_ns,
            char out_why[NODES_COMPLAINT_BYTES])
{
    struct report report = {{admin_operation_find(operation), args}, timeout_ns};
    out_why[0] = '\0';
    if (!admin_arguments_check(report.request.operation, args, out_why))
        return NULL;
    nodes_visit("backup", bucket->nodes, visit_for_report, &report, out_why);
    if (!out_why[0])
        snprintf(out_why, NODES_COMPLAINT_BYTES, "%s", report.result.why);
    return report.answer;
}

/* Leaves out the arguments that are 0 or empty. A report must not hold up the next round. */
static json_t *
tell(struct bucket *bucket, const char *operation, json_t *args,
     char out_why[NODES_COMPLAINT_BYTES])
{
    json_t *given = json_object();
    for (void *at = json_object_iter(args); at; at = json_object_iter_next(args, at)) {
        const char *name = json_object_iter_key(at);
        if (admin_integer(args, name) != 0 || admin_text(args, name)[0])
            json_object_set(given, name, json_object_iter_value(at));
    }
    json_t *answer =
        tell_within(bucket, operation, given, bucket->settings.loss_s * (400 * MS_NS), out_why);
    json_decref(given);
    return answer;
}

static int
tell_progress(struct ship_cluster *cluster, struct ship_progress *progress)
{
    struct bucket *bucket = owner_of(cluster);
    char why[NODES_COMPLAINT_BYTES];
    json_t *args = json_pack(
        "{s:i,s:I,s:I,s:s,s:s}", "max_lag_seconds", 2 * (int)bucket->settings.loss_s, "until_ms",
        (json_int_t)progress->until_ms, "gap_from_ms", (json_int_t)progress->gap_from_ms, "place",
        bucket->settings.label, "timeline", progress->timeline);
    if (progress->orphans)
        json_object_set_new(args, "orphans", json_string(progress->orphans));
    json_t *answer = tell(bucket, "record-shipping", args, why);
    if (!answer && !bucket->is_unheard)
        place_say(&bucket->place, PLACE_WARNING,
                  "the cluster was not told how far its history is shipped: %s", why);
    bucket->is_unheard = !answer;
    snprintf(progress->parent, sizeof progress->parent, "%s",
             admin_text(answer, "parent_timeline"));
    progress->doubted_ms = (uint64_t)admin_integer(answer, "rehearsal_failed_ms");
    json_decref(answer);
    json_decref(args);
    return bucket->is_unheard ? -SKEIN_EAGAIN : 0;
}

/* The next look at the place repeats this, and tell_progress says if the cluster does not listen.
 */
static void
tell_contents(struct ship_cluster *cluster, const struct ship_contents *contents)
{
    static const char *const losses[] = {"none", "older", "newest"};
    struct bucket *bucket = owner_of(cluster);
    char why[NODES_COMPLAINT_BYTES];
    json_t *args = json_pack("{s:s,s:s,s:s,s:I,s:I,s:s}", "place", bucket->settings.label,
                             "timeline", contents->timeline, "missing", losses[contents->loss],
                             "from_ms", (json_int_t)contents->from_ms, "expired_ms",
                             (json_int_t)contents->expired_ms, "keys", contents->keys);
    json_decref(tell(bucket, "record-inventory", args, why));
    json_decref(args);
}

void
bucket_tell_refusal(struct bucket *bucket, const char *owner)
{
    char why[NODES_COMPLAINT_BYTES];
    json_t *args = json_pack("{s:s,s:s,s:s}", "place", bucket->settings.label, "missing", "none",
                             "owner", owner);
    json_t *answer = tell(bucket, "record-inventory", args, why);
    if (!answer)
        place_say(&bucket->place, PLACE_WARNING, "the cluster was not told about the refusal: %s",
                  why);
    json_decref(answer);
    json_decref(args);
}

void
bucket_tell_rehearsal(struct bucket *bucket, const struct bucket_restore *restore, bool is_ok,
                      uint64_t seconds)
{
    char why[NODES_COMPLAINT_BYTES];
    json_t *args = json_pack("{s:s,s:s,s:s,s:I,s:I,s:s}", "place", bucket->settings.label,
                             "outcome", is_ok ? "restored" : "failed", "source", restore->source,
                             "moment_ms", (json_int_t)restore->time_ms, "seconds",
                             (json_int_t)seconds, "keys", restore->keys);
    json_t *answer = tell(bucket, "record-rehearsal", args, why);
    if (!answer)
        place_say(&bucket->place, PLACE_WARNING, "the cluster was not told about the rehearsal: %s",
                  why);
    json_decref(answer);
    json_decref(args);
}

/* The backup is good even if the cluster is too old for this, or the user may only save. */
void
bucket_tell_backup(struct bucket *bucket, const char *name)
{
    char why[NODES_COMPLAINT_BYTES];
    json_t *args = json_pack("{s:s,s:I,s:s}", "name", name, "max_age_seconds",
                             (json_int_t)bucket->settings.age_hours_max * 3600, "place",
                             bucket->settings.label);
    json_t *answer = tell_within(bucket, "record-backup", args, bucket->timeout_ns, why);
    if (!answer)
        place_say(&bucket->place, PLACE_WARNING,
                  "the cluster was not told about %s, so it cannot report that backup's age: %s",
                  name, why);
    json_decref(answer);
    json_decref(args);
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
    char why[NODES_COMPLAINT_BYTES];
    json_t *args = backups_arguments(&bucket->settings);
    json_decref(tell(bucket, "record-backup-files", args, why));
    json_decref(args);
}

/* ---- asking ---- */

static int
visit_for_history(void *out_described)
{
    struct manage_result result;
    *(json_t **)out_described = manage_describe_history(&result, skein_deadline_in(ASK_NS));
    return 0;
}

json_t *
bucket_ask_cluster(const struct bucket *bucket)
{
    char complaint[NODES_COMPLAINT_BYTES];
    json_t *cluster = NULL;
    nodes_visit("backup", bucket->nodes, visit_for_history, (void *)&cluster, complaint);
    if (!manage_knows_timeline(cluster)) { /* that node cannot speak for the cluster */
        json_decref(cluster);
        return NULL;
    }
    /* The clocks are compared as of now, however long an upload then takes. */
    json_object_set_new(cluster, "own_clock_ms",
                        json_integer((json_int_t)(skein_wall_ns() / MS_NS)));
    return cluster;
}

static bool
ask_node_for_id(uint32_t at, uint8_t out_id[CLUSTER_ID_BYTES])
{
    uint64_t deadline_ns = skein_deadline_in(patience_ns(ASK_ONE_NS));
    char text[CLUSTER_ID_TEXT_BYTES] = "";
    struct manage_result result;
    struct bytes info = {0};
    if (!manage_uses_resp()) {
        json_t *view = manage_ask(at, "get-cluster", NULL, &result, deadline_ns);
        snprintf(text, sizeof text, "%.32s", admin_text(view, "id"));
        json_decref(view);
    } else if (nodes_probe_info(manage_node_addr(at), &info, deadline_ns) == 0) {
        nodes_text(info, "cluster_id", text, sizeof text);
        bytes_unref(&info);
    }
    return cluster_id_parse(text, out_id) && cluster_id_is_set(out_id);
}

static int
visit_for_id(void *out_id)
{
    for (uint32_t at = 0; at < nodes_in_use()->count; at++)
        if (ask_node_for_id(at, out_id))
            return 0;
    return -SKEIN_ENOTFOUND;
}

bool
bucket_ask_cluster_id(const struct bucket *bucket, uint8_t out_id[CLUSTER_ID_BYTES])
{
    char complaint[NODES_COMPLAINT_BYTES];
    return nodes_visit("backup", bucket->nodes, visit_for_id, out_id, complaint) == 0;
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
    json_t *described = bucket_ask_cluster(owner_of(cluster));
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
