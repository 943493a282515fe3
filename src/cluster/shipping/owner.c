/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/shipping/owner.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cluster/shipping/inventory.h"
#include "skein/error.h"

#define OWNER_VERSION 1
#define HEAD_FORMAT "skein-owner %d "

static bool
parse(struct wire_writer *text, uint8_t out_owner[CLUSTER_ID_BYTES])
{
    char head[32];
    size_t head_bytes = (size_t)snprintf(head, sizeof head, HEAD_FORMAT, OWNER_VERSION);
    if (text->count != head_bytes + CLUSTER_ID_TEXT_BYTES ||
        memcmp(text->data, head, head_bytes) != 0)
        return false;
    text->data[text->count - 1] = '\0';
    return cluster_id_parse((const char *)text->data + head_bytes, out_owner);
}

/* Some stores read a file as empty while they are down, so only a listing proves that it is absent.
 */
static int
confirm_absence(struct place *place)
{
    struct place_files files = {0};
    int rc = place->list(place, "", &files, place_long_deadline(place));
    if (rc == 0)
        rc = place_files_find(&files, SHIP_OWNER_NAME) ? -SKEIN_ECORRUPT : -ENOENT;
    place_files_deinit(&files);
    return rc;
}

static int
read_owner(struct place *place, uint8_t out_owner[CLUSTER_ID_BYTES])
{
    struct wire_writer text = {0};
    int rc = place->read(place, SHIP_OWNER_NAME, &text, place_deadline(place, 0));
    if (rc == 0 && text.count == 0)
        rc = confirm_absence(place);
    else if (rc == 0 && !parse(&text, out_owner))
        rc = -SKEIN_ECORRUPT;
    wire_writer_deinit(&text);
    return rc;
}

int
ship_owner_read(struct place *place, uint8_t out_owner[CLUSTER_ID_BYTES])
{
    int rc = read_owner(place, out_owner);
    if (rc == -SKEIN_ECORRUPT)
        place_say(place, PLACE_ERROR,
                  "cannot read " SHIP_OWNER_NAME " in BACKUP_TO; if that file is damaged, delete "
                  "it, and run this job for the cluster that owns the destination");
    return rc;
}

static bool
is_or_replaces(const uint8_t cluster[CLUSTER_ID_BYTES], const uint8_t other[CLUSTER_ID_BYTES])
{
    return memcmp(cluster, other, CLUSTER_ID_BYTES) == 0 || cluster_id_replaces(cluster, other);
}

static bool
has_own_timeline(const struct place_files *folders, const uint8_t cluster[CLUSTER_ID_BYTES])
{
    for (size_t i = 0; i < folders->count; i++) {
        char text[CLUSTER_ID_TEXT_BYTES];
        uint8_t id[CLUSTER_ID_BYTES];
        snprintf(text, sizeof text, "%.32s", folders->list[i].name);
        if (cluster_id_parse(text, id) && is_or_replaces(cluster, id))
            return true;
    }
    return false;
}

/* A nightly backup's name does not say whose it is, so this takes the best evidence that exists. */
static bool
has_stored(struct place *place, const struct ship_claim *claim, const struct place_file *newest,
           bool has_foreign_timeline)
{
    enum cluster_origin origin = cluster_id_origin(claim->cluster);
    uint8_t id[CLUSTER_ID_BYTES];
    uint64_t newest_ms;
    /* A copy inherits its original's record, but only that of a backup before its own source. */
    if (origin != CLUSTER_COPIED && ship_backup_parse(newest->name, &newest_ms) &&
        newest_ms == claim->recorded_ms)
        return true;
    if (claim->identify && claim->identify(place, newest, id))
        return is_or_replaces(claim->cluster, id);
    if (origin == CLUSTER_COPIED || has_foreign_timeline)
        return false;
    /* A cluster remembers only its last backup, which may have gone to its second destination. */
    return origin != CLUSTER_FOUNDED || (!claim->has_never_stored && claim->recorded_ms == 0);
}

/* Judges a destination without an owner, as release 0.9.0 has left it. */
static int
judge_unowned(struct place *place, const struct ship_claim *claim)
{
    struct place_files files = {0}, backups = {0}, folders = {0};
    int rc = place->list(place, "", &files, place_long_deadline(place));
    if (rc == 0 && place_files_find(&files, "history/"))
        rc = ship_list_timelines(place, &folders);
    ship_select_backups(&files, &backups);
    if (rc == -ENOENT)
        rc = 0;
    if (rc == 0 && !has_own_timeline(&folders, claim->cluster)) {
        bool is_own = folders.count == 0;
        if (backups.count > 0)
            is_own = has_stored(place, claim, &backups.list[backups.count - 1], folders.count > 0);
        rc = is_own ? 0 : -SKEIN_EREFUSED;
    }
    place_files_deinit(&folders);
    place_files_deinit(&backups);
    place_files_deinit(&files);
    return rc;
}

static int
write_owner(struct place *place, const uint8_t cluster[CLUSTER_ID_BYTES])
{
    char id[CLUSTER_ID_TEXT_BYTES], text[64];
    int bytes = snprintf(text, sizeof text, HEAD_FORMAT "%s\n", OWNER_VERSION,
                         cluster_id_format(cluster, id));
    return place->write(place, SHIP_OWNER_NAME, bytes_borrow(text, (size_t)bytes),
                        place_deadline(place, 0));
}

int
ship_owner_claim(struct place *place, const struct ship_claim *claim,
                 char out_owner[CLUSTER_ID_TEXT_BYTES])
{
    uint8_t owner[CLUSTER_ID_BYTES];
    int rc = ship_owner_read(place, owner);
    if (rc == 0 && memcmp(owner, claim->cluster, sizeof owner) == 0)
        return 0;
    if (rc == 0) {
        cluster_id_format(owner, out_owner);
        rc = cluster_id_replaces(claim->cluster, owner) ? 0 : -SKEIN_EREFUSED;
    } else if (rc == -ENOENT) {
        snprintf(out_owner, CLUSTER_ID_TEXT_BYTES, SHIP_OWNER_UNKNOWN);
        rc = judge_unowned(place, claim);
    }
    const char *named = claim->adopts_from;
    if (rc == -SKEIN_EREFUSED && named && named[0] && strncmp(out_owner, named, strlen(named)) == 0)
        rc = 0;
    return rc < 0 ? rc : write_owner(place, claim->cluster);
}
