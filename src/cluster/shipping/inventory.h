/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SHIPPING_INVENTORY_H
#define SHIPPING_INVENTORY_H

#include "cluster/shipping/layout.h"

/*
 * The inventory says what the shipped history can restore. It is derived from the files' names and
 * the cursors alone, because the shipper has no private key. Only the functions that take a `place`
 * (the backup destination) suspend.
 *
 * A shipper of 0.6.0 that could not see the stored pieces began again with number 1. The inventory
 * then has one entry for each numbering, all with the same id, and only the last has the cursor.
 */

#define SHIP_KEYS_BYTES 256u

/* A backup, and the logs that continue it. */
struct ship_range {
    struct ship_piece base;
    uint64_t last_number; /* all pieces from the backup up to this number exist */
    uint64_t until_ms;
};

/* Pieces that were stored, and are now missing. */
struct ship_hole {
    uint64_t first_number; /* 0 means that the backup before the log `last_number` is missing */
    uint64_t last_number, from_ms;
};

struct ship_timeline {
    char id[SHIP_TIMELINE_BYTES];
    struct ship_head head;
    struct ship_piece *pieces; /* sorted by number, kind and time */
    size_t piece_count, piece_capacity;
    bool has_parts;         /* it has partial files of interrupted uploads */
    bool is_superseded;     /* a later numbering has replaced this one */
    uint64_t reused_number; /* the highest number of the earlier numberings, or 0 */

    /* The remaining fields are set by ship_timeline_judge. */
    struct ship_range *ranges;
    size_t range_count, range_capacity;
    struct ship_hole *holes;
    size_t hole_count, hole_capacity;
    uint64_t from_ms, until_ms; /* the span of all its pieces, restorable or not */
    uint64_t begun_ms;          /* when its first piece was made */
    /* The end of its last log or start piece, or its cursor's time if later. */
    uint64_t end_ms;
    uint64_t last_number;
};

struct ship_inventory {
    struct ship_timeline *timelines; /* in the order in which they began */
    size_t count, capacity;
};

/*
 * ship_inventory_read - read the inventory of a destination. With @warns, it logs unknown files and
 * damaged cursors. Call ship_inventory_deinit even after a failure. **Returns** 0; -ENOENT if the
 * destination itself is not found; another error.
 */
int ship_inventory_read(struct place *place, bool warns,
                        struct ship_inventory *out_inventory) SKEIN_MUST_CHECK;
/* ship_list_timelines - list only the timelines' folders. **Returns** as ship_inventory_read, but
 * logs no explanation of -ENOENT. */
int ship_list_timelines(struct place *place, struct place_files *out_folders) SKEIN_MUST_CHECK;
/*
 * ship_inventory_seek - if the listing has missed the timeline @id, look for its cursor by name,
 * and add the timeline to @inventory if the cursor exists.
 */
int ship_inventory_seek(struct place *place, const char *id,
                        struct ship_inventory *inventory) SKEIN_MUST_CHECK;
/* ship_inventory_descends - whether @id is @ancestor, or was restored or recovered from it. */
bool ship_inventory_descends(const struct ship_inventory *inventory, const char *id,
                             const char *ancestor);
/*
 * ship_timeline_next_number - the number for a new piece, which is above all numbers used so far.
 */
uint64_t ship_timeline_next_number(const struct ship_timeline *timeline);
/* ship_inventory_find - return the timeline @id (its latest numbering), or NULL. */
struct ship_timeline *ship_inventory_find(const struct ship_inventory *inventory, const char *id);
void ship_inventory_deinit(struct ship_inventory *inventory);
void ship_timeline_judge(struct ship_timeline *timeline);
/* ship_range_has - whether @piece is one of the logs that continue the backup of @range. */
bool ship_range_has(const struct ship_range *range, const struct ship_piece *piece);
/* ship_range_is_present - whether @range reaches the last piece. */
bool ship_range_is_present(const struct ship_timeline *timeline, const struct ship_range *range);
/* ship_timeline_present - the last range that reaches the last piece, or NULL. */
const struct ship_range *ship_timeline_present(const struct ship_timeline *timeline);

/* ---- periods.c ---- */

struct ship_period {
    enum { SHIP_RESTORABLE, SHIP_GAP, SHIP_MISSING } kind;
    uint64_t from_ms, until_ms;
    char detail[SHIP_KEYS_BYTES]; /* the keys that a restore needs, or what is missing */
};

/*
 * ship_periods - divide the timeline into restorable and unrestorable periods, in order of time.
 * **Ownership**: the caller frees the array with mem_free.
 */
struct ship_period *ship_periods(const struct ship_timeline *timeline, size_t *out_count);
/* ship_range_keys - the keys that a restore up to @until_ms needs; empty if it needs none. */
void ship_range_keys(const struct ship_timeline *timeline, const struct ship_range *range,
                     uint64_t until_ms, char out[SHIP_KEYS_BYTES]);
struct ship_text ship_hole_text(const struct ship_hole *hole);

/* ---- choice.c ---- */

#define SHIP_LATEST UINT64_MAX

struct ship_choice {
    const struct ship_timeline *timeline;
    const struct ship_range *range;
    uint64_t time_ms;
};

/*
 * ship_choose - find the newest backup from which @time_ms can be restored, in a timeline whose id
 * begins with @prefix. **Returns** 0; with @out_why, -SKEIN_ECORRUPT if pieces are missing,
 * -SKEIN_EIDENTITY if several timelines match, or -SKEIN_ENOTFOUND.
 */
int ship_choose(const struct ship_inventory *inventory, uint64_t time_ms, const char *prefix,
                struct ship_choice *out_choice, char out_why[512]) SKEIN_MUST_CHECK;
/*
 * ship_choose_older - switch to an earlier backup that can restore the same time, if there is one.
 */
bool ship_choose_older(struct ship_choice *choice);
/*
 * ship_choice_pieces - list the pieces that a restore needs: the backup, and then the logs.
 * **Ownership**: the caller frees the array with mem_free.
 */
struct ship_piece *ship_choice_pieces(const struct ship_choice *choice, size_t *out_count);

/* ---- expiry.c ---- */

struct ship_retention {
    uint64_t oldest_ms; /* every time from this one on stays restorable */
    uint32_t count_min; /* keep at least this many backups */
};

/*
 * ship_expire - remove the pieces that are no longer needed from @inventory, and add their paths to
 * @out_paths. Only the timeline @current and its ancestors lose pieces, and @current is never
 * removed entirely.
 */
void ship_expire(struct ship_inventory *inventory, const char *current,
                 struct ship_retention retention, struct place_files *out_paths);
/*
 * ship_has_lost - whether a piece was really lost: it is missing, and the expiry of history older
 * than @oldest_ms does not explain that.
 */
bool ship_has_lost(const struct ship_timeline *timeline, uint64_t oldest_ms);
/* ship_select_backups - the nightly backups among @files, the oldest first. */
void ship_select_backups(const struct place_files *files, struct place_files *out_backups);
/* ship_has_shrunk - whether @later is known to have at most half the size of @earlier. */
bool ship_has_shrunk(const struct place_file *earlier, const struct place_file *later);
/*
 * ship_expire_backups - add the nightly backups that should be removed to @out_paths. @stored is
 * the new backup among @files. An old backup that may be the last of a lost cluster goes to
 * @out_spared instead.
 */
void ship_expire_backups(const struct place_files *files, const char *stored,
                         struct ship_retention retention, struct place_files *out_paths,
                         struct place_files *out_spared);

#endif
