/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks what the destination really has, stores backups in addition to the chain of logs, and
 * removes what is old. It runs in a fiber of its own, so that a long upload does not hold up the
 * chain.
 */
#include <stdio.h>

#include "base/amount.h"
#include "cluster/shipping/internal.h"

/* A new backup is due once the logs exceed both limits, because replaying them would take much
 * longer than reading a backup. */
#define LOG_BYTES_MIN (INT64_C(1) << 30)
#define LOG_BYTES_PER_BASE_BYTE 4
#define REMOVALS_PER_BASE 24u
#define GAP_TOLD_MS (24 * HOUR_MS)

struct look {
    char id[SHIP_TIMELINE_BYTES];
    uint64_t until_ms;               /* the chain's end time before the listing began */
    struct ship_inventory inventory; /* without the expired pieces */
    struct place_files expired;
    const struct ship_timeline *timeline; /* NULL if the whole timeline is missing */
    const struct ship_range *present;     /* NULL if the chain's end cannot be restored */
};

static void
note_last_gap(struct ship_maintenance *maintenance, const struct ship_timeline *timeline)
{
    size_t count;
    struct ship_period *periods = ship_periods(timeline, &count);
    for (size_t i = 0; i < count; i++) {
        if (periods[i].kind != SHIP_GAP || periods[i].until_ms + GAP_TOLD_MS < timeline->until_ms)
            continue;
        maintenance->gap_from_ms = periods[i].from_ms;
        maintenance->gap_until_ms = periods[i].until_ms;
    }
    mem_free(periods);
}

static void
note_orphans(struct ship_maintenance *maintenance, const struct look *look)
{
    char *text = maintenance->orphans;
    text[0] = '\0';
    for (size_t i = 0; i < look->inventory.count; i++) {
        const struct ship_timeline *timeline = &look->inventory.timelines[i];
        size_t at = strlen(text);
        if (!timeline->is_superseded &&
            !ship_inventory_descends(&look->inventory, look->id, timeline->id))
            snprintf(text + at, SHIP_ORPHANS_BYTES - at, "%s%.8s", at ? " " : "", timeline->id);
    }
    maintenance->has_untold_orphans = text[0] != '\0';
}

static uint64_t
earliest_ms(const struct look *look)
{
    uint64_t from_ms = 0;
    for (size_t i = 0; i < look->inventory.count; i++) {
        const struct ship_timeline *part = &look->inventory.timelines[i];
        for (size_t k = 0; strcmp(part->id, look->id) == 0 && k < part->range_count; k++)
            if (from_ms == 0 || part->ranges[k].base.from_ms < from_ms)
                from_ms = part->ranges[k].base.from_ms;
    }
    return from_ms;
}

static void
tell_contents(struct shipper *shipper, const struct look *look, uint64_t expired_ms)
{
    const struct ship_timeline *timeline = look->timeline;
    struct ship_contents contents = {look->id, earliest_ms(look), expired_ms, SHIP_LOST_NEWEST};
    if (timeline && look->present) {
        contents.loss = ship_has_lost(timeline, expired_ms) ? SHIP_LOST_OLDER : SHIP_LOST_NONE;
        ship_range_keys(timeline, look->present, UINT64_MAX, contents.keys);
    }
    if (timeline && strcmp(look->id, shipper->chain.timeline) == 0)
        note_last_gap(&shipper->maintenance, timeline);
    shipper->cluster->tell_contents(shipper->cluster, &contents);
}

static void
look_deinit(struct look *look)
{
    ship_inventory_deinit(&look->inventory);
    place_files_deinit(&look->expired);
    *look = (struct look){0};
}

static int
take_look(struct shipper *shipper, bool warns, struct look *look)
{
    const struct ship_options *options = shipper->options;
    struct ship_head head = shipper->chain.head;
    head.cursor = (struct history_cursor){0}; /* the chain still owns the cursor */
    look_deinit(look);
    if (!shipper->chain.timeline[0])
        return -SKEIN_EAGAIN;
    memcpy(look->id, shipper->chain.timeline, sizeof look->id);
    look->until_ms = head.last.until_ms;
    int rc = ship_inventory_read(shipper->place, warns, &look->inventory);
    if (rc == 0)
        rc = ship_inventory_seek(shipper->place, look->id, &look->inventory);
    if (rc < 0)
        return rc;
    struct ship_timeline *timeline = ship_inventory_find(&look->inventory, look->id);
    /* Use the shipper's own cursor, because a late write may have replaced the stored cursor with
     * an old one. */
    if (timeline) {
        ship_head_deinit(&timeline->head);
        timeline->head = head;
        ship_timeline_judge(timeline);
    }
    note_orphans(&shipper->maintenance, look);
    /*
     * Measure the retention period from the earlier of this machine's time and the cluster's, so
     * that one clock that runs ahead cannot make history expire early. The cluster's time is the
     * latest end of any stored piece, because this shipper's cursor may be out of date.
     */
    uint64_t now_ms =
        amount_min(skein_wall_ns() / MS_NS, timeline ? timeline->until_ms : look->until_ms);
    const struct ship_retention retention = {
        now_ms > options->keep_ms ? now_ms - options->keep_ms : 0, options->keep_count};
    ship_expire(&look->inventory, look->id, retention, &look->expired);
    look->timeline = timeline;
    look->present = timeline ? ship_timeline_present(timeline) : NULL;
    if (timeline && head.last.number <= timeline->reused_number)
        shipper->chain.must_relist = true;
    tell_contents(shipper, look, retention.oldest_ms);
    return 0;
}

static bool
needs_other_key(const struct shipper *shipper, const struct look *look)
{
    const char *key = shipper->options->key;
    char keys[SHIP_KEYS_BYTES];
    ship_range_keys(look->timeline, look->present, UINT64_MAX, keys);
    return strcmp(ship_head_key(&look->timeline->head, &look->present->base), key) != 0 ||
           (keys[0] && strcmp(keys, key) != 0);
}

static bool
is_base_due(const struct shipper *shipper, const struct look *look)
{
    const struct ship_maintenance *maintenance = &shipper->maintenance;
    const struct ship_timeline *timeline = look->timeline;
    struct place *place = shipper->place;
    if (!timeline || !look->present) {
        struct ship_text what = {"the last piece is missing"};
        if (timeline && timeline->hole_count > 0)
            what = ship_hole_text(&timeline->holes[timeline->hole_count - 1]);
        place_say(place, PLACE_ERROR,
                  "pieces have disappeared from BACKUP_TO, so a new backup follows: %s", what.text);
        return true;
    }
    const struct ship_piece *base = &look->present->base;
    if (base->number <= timeline->reused_number &&
        timeline->reused_number < timeline->last_number) {
        place_say(place, PLACE_WARNING,
                  "the numbering of the pieces had restarted, so a new backup follows");
        return true;
    }
    if (needs_other_key(shipper, look)) {
        place_say(place, PLACE_WARNING,
                  "the last backup is not known to be encrypted for these BACKUP_RECIPIENTS, so a "
                  "new backup follows; earlier times still need the former key");
        return true;
    }
    if (maintenance->doubted_ms > base->until_ms &&
        maintenance->doubted_ms != maintenance->cured_ms) {
        place_say(place, PLACE_WARNING, "a rehearsal has failed, so a new backup follows");
        return true;
    }
    int64_t log_bytes = 0;
    for (size_t i = 0; i < timeline->piece_count; i++)
        if (timeline->pieces[i].number > base->number)
            log_bytes += timeline->pieces[i].bytes;
    return base->until_ms + shipper->options->base_every_ms <= look->until_ms ||
           (log_bytes > LOG_BYTES_MIN && log_bytes / LOG_BYTES_PER_BASE_BYTE > base->bytes);
}

static int
store_base(struct shipper *shipper, const char *timeline)
{
    struct ship_chain *chain = &shipper->chain;
    while (chain->is_replacing)
        if (skein_sleep(skein_deadline_in(shipper->retry_ns / 8)) < 0)
            return -SKEIN_ECANCELED;
    if (strcmp(chain->timeline, timeline) != 0)
        return -SKEIN_EAGAIN;
    /*
     * Clear is_idle, so that new entries go into a new piece and not into a replacement of the last
     * piece. The backup gets the last piece's number, and a restore replays only logs with higher
     * numbers.
     */
    chain->is_idle = false;
    uint64_t number = chain->head.last.number, doubted_ms = shipper->maintenance.doubted_ms;
    const struct history_cursor *cursor = &chain->head.cursor;
    struct history_cursor after = {.until_ms = cursor->until_ms};
    memcpy(after.timeline, cursor->timeline, sizeof after.timeline);
    for (size_t i = 0; i < cursor->count; i++)
        history_cursor_add(&after, &cursor->chains[i].chain, cursor->chains[i].index);

    struct history_export export = {
        .path = shipper->options->base_path, .after = &after, .wants_base = true};
    struct ship_piece piece;
    int rc = shipper->cluster->export(shipper->cluster, &export);
    if (rc == 0)
        rc = ship_upload(shipper, &export, SHIP_BASE, number, &piece);
    if (rc == 0)
        shipper->maintenance.cured_ms = doubted_ms;
    if (rc == 0 && piece.from_ms < chain->from_ms)
        chain->from_ms = piece.from_ms;
    history_cursor_deinit(&export.cursor);
    history_cursor_deinit(&after);
    return rc;
}

static enum ship_outcome
remove_expired(struct shipper *shipper, const struct look *look)
{
    struct place *place = shipper->place;
    for (size_t i = 0; place->tidy && i < look->inventory.count; i++)
        if (look->inventory.timelines[i].has_parts)
            place->tidy(place, ship_path(look->inventory.timelines[i].id, "").text,
                        place_long_deadline(place));
    if (look->expired.count == 0)
        return SHIP_DONE;
    if (shipper->cluster->may_remove && !shipper->cluster->may_remove(shipper->cluster))
        return SHIP_NOT_REMOVED;
    if (place->remove(place, &look->expired, place_long_deadline(place)) < 0) {
        place_say(place, PLACE_ERROR, "old history could not be removed");
        return SHIP_NOT_REMOVED;
    }
    place_say(place, PLACE_INFO, "removed %zu old files of the history", look->expired.count);
    return SHIP_DONE;
}

enum ship_outcome
ship_maintain(struct shipper *shipper)
{
    struct look look = {0};
    enum ship_outcome outcome = SHIP_DONE;
    bool removes = skein_now_ns() >= shipper->maintenance.removal_ns;
    int rc = take_look(shipper, removes, &look);
    if (rc == 0 && is_base_due(shipper, &look)) {
        rc = store_base(shipper, look.id);
        /* List again, because only a listing proves that the backup is stored and may replace older
         * ones. */
        if (rc == 0)
            rc = take_look(shipper, false, &look);
        if (rc < 0 || !look.present)
            place_say(shipper->place, PLACE_ERROR,
                      "no new backup was stored, and no history was removed");
    }
    if (rc < 0 || !look.present) {
        outcome = SHIP_FAILED;
    } else if (removes) {
        shipper->maintenance.removal_ns =
            skein_deadline_in(shipper->options->base_every_ms * MS_NS / REMOVALS_PER_BASE);
        outcome = remove_expired(shipper, &look);
    }
    look_deinit(&look);
    return outcome;
}
