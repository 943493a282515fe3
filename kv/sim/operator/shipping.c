/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The production shipper, between the simulated cluster and a faulty bucket. It is killed now and
 * then. Every time that it has reported must stay in the bucket until it expires, and a restore
 * from there is judged as undo.c judges one from the nodes. The world `shipper` has longer spans.
 */
#include <stdio.h>

#include "cluster/history/archive.h"
#include "cluster/shipping/shipper.h"
#include "sim/small/bucket.h"
#include "kv/sim/operator/operator.h"
#include "skein/file.h"
#include "skein/memory.h"

#define FETCHED_PATH "/fetched"
#define FILE_BYTES_MAX ((size_t)256 << 20)
#define KEEP_MS 4000u

struct report {
    char timeline[SHIP_TIMELINE_BYTES];
    uint64_t until_ms;
};

struct shipping {
    struct ship_cluster cluster;
    struct sim_bucket bucket;
    struct sim_operator *admin;
    struct ship_options options;
    struct report *reports;
    size_t report_count, report_capacity;
};

static struct shipping *
shipping_of(struct ship_cluster *cluster)
{
    return BASE_CONTAINER_OF(cluster, struct shipping, cluster);
}

static int
export_piece(struct ship_cluster *cluster, struct history_export *export)
{
    export->bytes_max = skein_random() % 4 == 0 ? 4096 : FILE_BYTES_MAX;
    return operator_export_history(shipping_of(cluster)->admin, export);
}

static void
discard(struct ship_cluster *cluster, const char *path)
{
    (void)!skein_file_unlink(path, 0);
}

static struct bytes
load(const char *path)
{
    void *data;
    size_t count;
    if (skein_file_load(path, FILE_BYTES_MAX, &data, &count) < 0) {
        skein_assert(skein_cancelled());
        return (struct bytes){0};
    }
    struct bytes content = bytes_copy(data, count);
    skein_free(data);
    return content;
}

static int
tell_progress(struct ship_cluster *cluster, struct ship_progress *progress)
{
    struct shipping *shipping = shipping_of(cluster);
    struct report report = {.until_ms = progress->until_ms};
    if (progress->until_ms == 0 || progress->gap_from_ms > 0)
        return 0;
    snprintf(report.timeline, sizeof report.timeline, "%s", progress->timeline);
    mem_grow(&shipping->reports, &shipping->report_capacity, shipping->report_count, sizeof report);
    shipping->reports[shipping->report_count++] = report;
    return 0;
}

static void
tell_contents(struct ship_cluster *cluster, const struct ship_contents *contents)
{
    if (contents->loss == SHIP_LOST_NEWEST && shipping_of(cluster)->bucket.hidden_count == 0)
        sim_violation(shipping_of(cluster)->admin->cluster, SIM_SAFETY,
                      "the shipper misses pieces, and nobody else has removed any");
}

static void
tell_backup(struct ship_cluster *cluster, const char *timeline, const struct ship_piece *piece)
{
    operator_note(shipping_of(cluster)->admin, ship_piece_name(timeline, piece).text);
}

static void
say(struct place *place, enum place_priority priority, const char *text)
{
    operator_note(BASE_CONTAINER_OF(place, struct shipping, bucket.place)->admin, text);
}

static void
restore(struct shipping *shipping, const struct ship_choice *choice)
{
    size_t count;
    struct ship_piece *pieces = ship_choice_pieces(choice, &count);
    int rc = skein_file_mkdir(FETCHED_PATH, 0700);
    for (size_t i = 0; rc == 0 && i < count; i++) {
        const struct sim_object *object = sim_bucket_find(
            &shipping->bucket, ship_piece_path(choice->timeline->id, &pieces[i]).text);
        char path[64];
        snprintf(path, sizeof path, FETCHED_PATH "/%zu", i);
        rc = skein_file_store(path, object->content.data, object->content.count, 0600);
    }
    skein_assert(rc == 0);
    struct archive archive;
    char why[512];
    if (archive_open(&archive, FETCHED_PATH, why) == 0 && archive.until_ms < choice->time_ms)
        sim_violation(shipping->admin->cluster, SIM_SAFETY,
                      "the bucket promises %s, but its pieces reach only %s",
                      ship_time(choice->time_ms).text, ship_time(archive.until_ms).text);
    archive_close(&archive);
    operator_undo_from(shipping->admin, FETCHED_PATH, choice->time_ms);
    (void)!skein_file_remove_tree(FETCHED_PATH);
    mem_free(pieces);
}

/* With a wrong clock, a backup may be of a later time than its piece ends. */
static void
audit(struct shipping *shipping)
{
    struct sim_cluster *cluster = shipping->admin->cluster;
    struct ship_inventory inventory;
    struct ship_choice choice, drawn = {0};
    char why[512];
    int rc = ship_inventory_read(&shipping->bucket.truth, false, &inventory);
    skein_assert(rc == 0);
    for (size_t i = 0, count = 0; i < shipping->report_count; i++) {
        const struct report *report = &shipping->reports[i];
        if (report->until_ms + KEEP_MS < skein_wall_ns() / MS_NS)
            continue;
        rc = ship_choose(&inventory, report->until_ms, report->timeline, &choice, why);
        if (rc == 0 && skein_random() % ++count == 0)
            drawn = choice;
        if (rc < 0 && cluster->clock_ahead_ns == 0 && cluster->clock_behind_ns == 0)
            sim_violation(cluster, SIM_SAFETY, "a time was reported as shipped, but %s", why);
    }
    if (drawn.range)
        restore(shipping, &drawn);
    ship_inventory_deinit(&inventory);
}

static void
ship_main(void *options)
{
    (void)ship_run(options);
}

struct shipping *
operator_shipping_open(struct sim_operator *admin)
{
    struct shipping *shipping = mem_zalloc(sizeof *shipping);
    struct sim_bucket *bucket = &shipping->bucket;
    shipping->cluster =
        (struct ship_cluster){export_piece, discard, tell_progress, tell_contents, tell_backup};
    shipping->admin = admin;
    sim_bucket_init(bucket);
    bucket->load = load;
    bucket->place.say = say;
    bucket->place.patience_ns = 500 * MS_NS;
    bucket->fault_per_mille = (uint32_t)(skein_random() % 150);
    bucket->lists_late = bucket->fault_per_mille % 2 == 1;
    shipping->options = (struct ship_options){.place = &bucket->place,
                                              .cluster = &shipping->cluster,
                                              .piece_path = "/shipped-piece",
                                              .base_path = "/shipped-base",
                                              .key = SHIP_KEY_NONE,
                                              .loss_ms = 400,
                                              .base_every_ms = KEEP_MS / 2,
                                              .keep_ms = KEEP_MS};
    return shipping;
}

void
operator_ship(struct shipping *shipping)
{
    struct skein_scope scope;
    shipping->bucket.hidden_count = 0;
    skein_scope_init(&scope);
    int rc = skein_spawn(&scope, "ship", ship_main, &shipping->options, SKEIN_STACK_LARGE);
    skein_assert(rc == 0);
    operator_nap(3 * SECOND_NS);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    audit(shipping);
}

void
operator_shipping_close(struct shipping *shipping)
{
    if (!shipping)
        return;
    sim_bucket_deinit(&shipping->bucket);
    mem_free(shipping->reports);
    mem_free(shipping);
}
