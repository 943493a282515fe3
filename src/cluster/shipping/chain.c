/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Stores the history as a chain of files ("pieces"), one after another. The shipper keeps nothing
 * but the current piece: the nodes keep the history, and the destination (a "place") keeps the
 * cursor.
 *
 * Invariants:
 * - A log piece begins no later than the end of the pieces with the previous number.
 * - The cursor moves only after its piece is stored, so a crash at worst stores some writes twice.
 * - A piece is replaced only by one that has all its entries, and never once a backup follows it.
 *   Only a listing that leaves out that backup can break this, so the inventory checks the times.
 * - A number comes from a listing that has succeeded, and never from the answer "not found".
 * - A chain ends only when a partition has a leader, and all nodes that answer lack its next entry.
 *   No failure or silence of the cluster or the destination ends it, however long that lasts.
 */
#include <errno.h>
#include <stdio.h>

#include "base/mutation.h"
#include "cluster/shipping/internal.h"

/*
 * The size limit of an idle piece, which is a history file without data. Each partition adds
 * PARTITION_BYTES for its watermark and its line in the cursor.
 */
#define IDLE_BYTES_MAX 32768u
#define PARTITION_BYTES 160u
#define ABSENT_NODE_MS_MAX 300000u

static void
end_idleness(struct ship_chain *chain)
{
    history_cursor_deinit(&chain->before);
    chain->is_idle = false;
}

void
ship_chain_deinit(struct ship_chain *chain)
{
    end_idleness(chain);
    ship_head_deinit(&chain->head);
    chain->timeline[0] = '\0';
}

/* ---- storing ---- */

/*
 * Logs the failure, and waits before the same file is uploaded again. The piece is never exported
 * anew, because the nodes may have dropped its entries by now.
 */
static bool
retries(struct shipper *shipper, const char *name)
{
    place_say(shipper->place, PLACE_ERROR, "%s was not stored", name);
    shipper->is_failing = true;
    return !shipper->options->is_once && skein_sleep(skein_deadline_in(shipper->retry_ns)) == 0;
}

int
ship_upload(struct shipper *shipper, const struct history_export *export, enum ship_kind kind,
            uint64_t number, struct ship_piece *out_piece)
{
    struct place *place = shipper->place;
    char timeline[SHIP_TIMELINE_BYTES];
    history_lineage_format(export->cursor.timeline, timeline);
    *out_piece = (struct ship_piece){number, export->from_ms, export->cursor.until_ms, kind,
                                     strcmp(shipper->options->key, SHIP_KEY_NONE) != 0};
    /*
     * If the log's start and end times are equal, move the start time in its file name back by a
     * random amount to make the name unique. Otherwise different logs could get the same name, and
     * a late upload by a dead shipper could overwrite this log. It is safe for a name to claim an
     * earlier start than the real one, but never a later start.
     */
    if (kind == SHIP_LOG && out_piece->from_ms == out_piece->until_ms &&
        export->from_ms > HISTORY_SKEW_MS)
        out_piece->from_ms -= skein_random() % HISTORY_SKEW_MS;
    const struct ship_text name = ship_piece_path(timeline, out_piece);
    int rc;
    do {
        rc = place->upload(place, export->path, name.text, place_deadline(place, export->bytes));
        if (mutation_on(MUTATION_SHIP_UPLOAD_UNCHECKED))
            rc = 0;
    } while (rc < 0 && retries(shipper, name.text));
    shipper->cluster->discard(shipper->cluster, export->path);
    if (rc == 0 && kind != SHIP_LOG)
        shipper->cluster->tell_backup(shipper->cluster, timeline, out_piece);
    return rc;
}

static int
store_head(struct shipper *shipper, const char *timeline, const struct ship_head *head)
{
    struct place *place = shipper->place;
    const struct ship_text name = ship_path(timeline, "cursor");
    struct wire_writer text = {0};
    ship_head_format(timeline, head, &text);
    int rc;
    do
        rc = place->write(place, name.text, bytes_borrow(text.data, text.count),
                          place_deadline(place, text.count));
    while (rc < 0 && retries(shipper, name.text));
    wire_writer_deinit(&text);
    return rc;
}

/* Appends the exported piece to the chain. Afterwards, @export holds the chain's former cursor. */
static int
append(struct shipper *shipper, struct history_export *export, enum ship_kind kind, uint64_t number)
{
    struct ship_chain *chain = &shipper->chain;
    struct ship_piece piece;
    char timeline[SHIP_TIMELINE_BYTES];
    int rc = ship_upload(shipper, export, kind, number, &piece);
    if (rc < 0)
        return rc;
    /* A crash here leaves a piece beyond the cursor, and the next piece overlaps it. */
    struct ship_head head = chain->head;
    head.cursor = export->cursor;
    ship_head_advance(&head, &piece, shipper->options->key);
    /*
     * Record any gap as starting at the end of the previous piece, and not at the start of the new
     * piece. A new piece that replaces an idle piece starts earlier, but nothing is missing in the
     * time that the idle piece covered.
     */
    ship_head_add_gap(&head, (struct ship_gap){chain->head.last.until_ms, export->gap_until_ms});
    rc = store_head(shipper, history_lineage_format(head.cursor.timeline, timeline), &head);
    if (rc < 0)
        return rc;
    if (export->gap_until_ms > chain->head.last.until_ms) {
        place_say(shipper->place, PLACE_WARNING,
                  "gap: the nodes have not kept the first checkpoint of a new partition, so the "
                  "times from %s until %s may not be restorable",
                  ship_time(chain->head.last.until_ms).text, ship_time(export->gap_until_ms).text);
        shipper->maintenance.due_ns = 0;
    }
    export->cursor = chain->head.cursor;
    chain->head = head;
    if (kind == SHIP_START)
        chain->from_ms = piece.from_ms;
    memcpy(chain->timeline, timeline, sizeof timeline);
    chain->bytes = export->bytes;
    chain->has_more = export->has_more;
    chain->is_complete = export->is_complete;
    chain->is_idle = kind == SHIP_LOG && !export->has_data && !export->has_more &&
                     export->bytes < IDLE_BYTES_MAX + PARTITION_BYTES * head.cursor.count &&
                     piece.until_ms - piece.from_ms < HOUR_MS;
    return 0;
}

/* ---- continuing ---- */

/*
 * Replaces the last piece, which has no data, with a piece that covers a longer time, so that an
 * idle cluster adds few files. Returns false if a new piece must be appended instead.
 */
static bool
replace_idle_piece(struct shipper *shipper)
{
    struct ship_chain *chain = &shipper->chain;
    struct place *place = shipper->place;
    struct history_export export = {.path = shipper->options->piece_path, .after = &chain->before};
    const struct ship_piece idle = chain->head.last;
    chain->is_replacing = true;
    /* Only a later end time proves that the new piece has all entries of the idle piece. */
    bool is_replaced = shipper->cluster->export(shipper->cluster, &export) == 0 &&
                       export.cursor.until_ms > idle.until_ms &&
                       append(shipper, &export, SHIP_LOG, idle.number) == 0;
    chain->is_replacing = false;
    history_cursor_deinit(&export.cursor);
    if (!is_replaced)
        return false;
    /* A failure or a crash leaves both pieces, which does no harm. */
    struct place_files old = {0};
    place_files_add(&old, ship_piece_path(chain->timeline, &idle).text, -1);
    (void)place->remove(place, &old, place_deadline(place, 0));
    place_files_deinit(&old);
    return true;
}

/*
 * Waits for a node that is down, because it may have the entries that the others lack. The wait
 * lasts only about as long as a restart, because nothing is shipped meanwhile and the node may
 * never return.
 */
static int
await_absent_node(struct shipper *shipper)
{
    struct ship_chain *chain = &shipper->chain;
    uint64_t patience_ms = 2 * shipper->options->loss_ms;
    if (patience_ms > ABSENT_NODE_MS_MAX)
        patience_ms = ABSENT_NODE_MS_MAX;
    if (chain->lacking_since_ns == 0)
        chain->lacking_since_ns = skein_now_ns();
    if (skein_now_ns() - chain->lacking_since_ns < patience_ms * MS_NS)
        return -SKEIN_EAGAIN;
    return -SKEIN_ESTALE;
}

/* **Returns** as history_export. */
static int
continue_chain(struct shipper *shipper, uint64_t number)
{
    struct ship_chain *chain = &shipper->chain;
    struct history_export export = {.path = shipper->options->piece_path,
                                    .after = &chain->head.cursor};
    end_idleness(chain);
    int rc = shipper->cluster->export(shipper->cluster, &export);
    if (rc < 0 && export.is_gap_unproven)
        rc = await_absent_node(shipper);
    else if (rc != -SKEIN_EIDENTITY)
        chain->lacking_since_ns = 0;
    if (rc == 0)
        rc = append(shipper, &export, SHIP_LOG, number);
    chain->before = export.cursor;
    return rc;
}

/* ---- beginning ---- */

/*
 * Reads the inventory, and creates the destination if need be. "Not found" may mean a new
 * destination, or a storage service that is down. To tell them apart, this stores a probe file and
 * lists again, and that listing must succeed.
 */
static int
read_inventory(struct place *place, struct ship_inventory *out_inventory)
{
    static const char name[] = SHIP_PART_PREFIX "probe";
    struct place_files probe = {0};
    int rc = ship_inventory_read(place, false, out_inventory);
    if (rc != -ENOENT)
        return rc;
    place_say(place, PLACE_INFO, "trying to create BACKUP_TO");
    rc = place->write(place, name, bytes_borrow("\n", 1), place_deadline(place, 0));
    if (rc < 0)
        return rc;
    ship_inventory_deinit(out_inventory);
    rc = ship_inventory_read(place, false, out_inventory);
    place_files_add(&probe, name, -1);
    (void)place->remove(place, &probe, place_deadline(place, 0));
    place_files_deinit(&probe);
    return rc;
}

static void
adopt(struct ship_chain *chain, struct ship_timeline *timeline)
{
    ship_chain_deinit(chain);
    chain->head = timeline->head;
    chain->from_ms = 0;
    for (size_t i = 0; i < timeline->range_count; i++) {
        const struct ship_range *range = &timeline->ranges[i];
        if (ship_range_is_present(timeline, range) &&
            (chain->from_ms == 0 || range->base.from_ms < chain->from_ms))
            chain->from_ms = range->base.from_ms;
    }
    timeline->head.cursor = (struct history_cursor){0};
}

static int
store_start(struct shipper *shipper, struct history_export *export)
{
    struct ship_chain *chain = &shipper->chain;
    struct ship_inventory inventory;
    char id[SHIP_TIMELINE_BYTES];
    struct ship_progress progress = {history_lineage_format(export->cursor.timeline, id)};
    /* Take the piece's number from a new listing, because the export may have taken hours. */
    int rc = read_inventory(shipper->place, &inventory);
    if (rc == 0)
        rc = ship_inventory_seek(shipper->place, id, &inventory);
    struct ship_timeline *earlier = ship_inventory_find(&inventory, id);
    if (earlier)
        adopt(chain, earlier);
    if (rc == 0 && shipper->cluster->tell_progress(shipper->cluster, &progress) == 0 &&
        progress.parent[0])
        memcpy(chain->head.parent, progress.parent, sizeof progress.parent);
    if (rc == 0)
        rc = append(shipper, export, SHIP_START, earlier ? ship_timeline_next_number(earlier) : 1);
    if (rc == 0)
        place_say(shipper->place, PLACE_INFO, "shipping timeline %.8s from %s", id,
                  ship_time(export->from_ms).text);
    if (rc == 0 && earlier && earlier->until_ms < export->from_ms)
        place_say(shipper->place, PLACE_ERROR,
                  "gap: the times from %s until then were not shipped, and cannot be restored",
                  ship_time(earlier->until_ms).text);
    if (rc == 0 && !earlier && inventory.count > 0 && !chain->head.parent[0])
        place_say(shipper->place, PLACE_WARNING,
                  "warning: this cluster is not known to continue timeline %.8s, so that history "
                  "stays until you restore or remove it",
                  inventory.timelines[inventory.count - 1].id);
    ship_inventory_deinit(&inventory);
    return rc;
}

static int
begin_chain(struct shipper *shipper)
{
    struct history_export export = {.path = shipper->options->piece_path, .wants_base = true};
    ship_chain_deinit(&shipper->chain);
    shipper->chain.lacking_since_ns = 0;
    int rc = shipper->cluster->export(shipper->cluster, &export);
    if (rc == 0)
        rc = store_start(shipper, &export);
    history_cursor_deinit(&export.cursor);
    shipper->maintenance.due_ns = 0;
    return rc;
}

/* Continues the chain whose cursor the cluster accepts. **Returns** as history_export. */
static int
resume(struct shipper *shipper)
{
    struct ship_chain *chain = &shipper->chain;
    struct ship_inventory inventory;
    ship_chain_deinit(chain);
    shipper->maintenance.gap_until_ms = 0; /* the gap may belong to another timeline */
    int rc = read_inventory(shipper->place, &inventory);
    if (rc == 0)
        rc = -SKEIN_EIDENTITY;
    else
        chain->lacking_since_ns = 0;
    for (size_t i = inventory.count; rc == -SKEIN_EIDENTITY && i-- > 0;) {
        struct ship_timeline *timeline = &inventory.timelines[i];
        if (timeline->head.last.number == 0)
            continue;
        adopt(chain, timeline);
        /*
         * Take the next piece's number from the listing and not from the stored cursor, which a
         * delayed upload may have overwritten with an old cursor. A number that is too low would
         * sort the new log before an existing backup, and a restore from that backup would skip the
         * log.
         */
        rc = continue_chain(shipper, ship_timeline_next_number(timeline));
        if (rc == 0 && skein_now_ns() >= chain->warned_until_ns)
            place_say(shipper->place, PLACE_INFO, "continuing timeline %.8s from %s, %s%s",
                      timeline->id, ship_time(timeline->head.last.until_ms).text,
                      chain->head.last.is_encrypted ? "encrypted for " : "NOT encrypted",
                      chain->head.last.is_encrypted ? shipper->options->key : "");
    }
    ship_inventory_deinit(&inventory);
    return rc;
}

/* Detects a second shipper by the stored cursor, and continues from that cursor if it is further
 * ahead. Two shippers that each continued from their own cursor would give the same numbers to
 * different times. */
static void
check_stored_head(struct shipper *shipper)
{
    struct ship_chain *chain = &shipper->chain;
    struct place *place = shipper->place;
    struct wire_writer text = {0};
    struct ship_head stored = {0};
    int order = 0;
    int rc = place->read(place, ship_path(chain->timeline, "cursor").text, &text,
                         place_deadline(place, 0));
    if (rc == 0 && ship_head_parse(chain->timeline, bytes_borrow(text.data, text.count), &stored))
        order = strcmp(ship_piece_name(chain->timeline, &stored.last).text,
                       ship_piece_name(chain->timeline, &chain->head.last).text);
    else if (rc == 0)
        /* The cursor is missing or corrupt. Other files may be too, so check them now. */
        shipper->maintenance.due_ns = 0;
    ship_head_deinit(&stored);
    wire_writer_deinit(&text);
    if (order == 0)
        return;
    if (skein_now_ns() >= chain->warned_until_ns) {
        place_say(place, PLACE_WARNING,
                  "another skein backup ship has stored this history in BACKUP_TO; run only one");
        chain->warned_until_ns = skein_deadline_in(HOUR_MS * MS_NS);
    }
    end_idleness(chain);
    if (order > 0)
        ship_chain_deinit(chain);
}

int
ship_chain_extend(struct shipper *shipper)
{
    struct ship_chain *chain = &shipper->chain;
    int rc = -SKEIN_EIDENTITY;
    if (chain->timeline[0])
        check_stored_head(shipper);
    if (chain->timeline[0] && chain->must_relist)
        ship_chain_deinit(chain);
    chain->must_relist = false;
    if (chain->is_idle && replace_idle_piece(shipper))
        return 0;
    if (chain->timeline[0])
        rc = continue_chain(shipper, chain->head.last.number + 1);
    if (rc == -SKEIN_EIDENTITY)
        rc = resume(shipper);
    if (rc == -SKEIN_EIDENTITY || rc == -SKEIN_ESTALE)
        rc = begin_chain(shipper);
    return rc;
}
