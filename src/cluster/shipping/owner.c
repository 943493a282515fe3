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

/* What a destination without an owner, as release 0.9.0 has left it, says about a cluster. */
struct evidence {
    bool has_files;
    bool has_own_timeline; /* or that of a cluster which this one has replaced */
};

static int
find_evidence(struct place *place, const uint8_t cluster[CLUSTER_ID_BYTES], struct evidence *out)
{
    struct place_files files = {0}, backups = {0}, folders = {0};
    int rc = place->list(place, "", &files, place_long_deadline(place));
    if (rc == 0 && place_files_find(&files, "history/"))
        rc = ship_list_timelines(place, &folders);
    ship_select_backups(&files, &backups);
    *out = (struct evidence){.has_files = backups.count > 0 || folders.count > 0};
    for (size_t i = 0; i < folders.count; i++) {
        char text[CLUSTER_ID_TEXT_BYTES];
        uint8_t id[CLUSTER_ID_BYTES];
        snprintf(text, sizeof text, "%.32s", folders.list[i].name);
        out->has_own_timeline |=
            cluster_id_parse(text, id) &&
            (memcmp(id, cluster, sizeof id) == 0 || cluster_id_replaces(cluster, id));
    }
    place_files_deinit(&folders);
    place_files_deinit(&backups);
    place_files_deinit(&files);
    return rc == -ENOENT ? 0 : rc;
}

/* A nightly backup's name does not say whose it is. So the first cluster that comes becomes the
 * owner, unless it cannot have stored the files: it is a copy, or it has never stored anything. */
static int
judge_unowned(struct place *place, const struct ship_claim *claim)
{
    struct evidence evidence;
    int rc = find_evidence(place, claim->cluster, &evidence);
    if (rc < 0 || !evidence.has_files || evidence.has_own_timeline)
        return rc;
    enum cluster_origin origin = cluster_id_origin(claim->cluster);
    bool is_stranger =
        origin == CLUSTER_COPIED || (origin == CLUSTER_FOUNDED && claim->has_never_stored);
    return is_stranger ? -SKEIN_EREFUSED : 0;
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
