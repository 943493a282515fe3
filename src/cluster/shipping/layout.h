/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SHIPPING_LAYOUT_H
#define SHIPPING_LAYOUT_H

#include "cluster/history/cursor.h"
#include "cluster/shipping/place.h"

/* The names of a place's files, and the file `cursor` (docs/design/formats.md). All is pure.
 */

#define SHIP_TIMELINE_BYTES HISTORY_LINEAGE_TEXT_BYTES
#define SHIP_KEY_BYTES 96u
#define SHIP_KEY_COUNT_MAX 16u
#define SHIP_GAP_COUNT_MAX 32u
#define SHIP_KEY_NONE "none"
#define SHIP_KEY_UNKNOWN "unknown"
#define SHIP_PART_PREFIX ".skein-backup."

struct ship_text {
    char text[PLACE_PATH_BYTES];
};

/* Pieces with the same number sort in this order. */
enum ship_kind {
    SHIP_START, /* a backup, with which a chain begins */
    SHIP_LOG,   /* the writes after the piece with the number before */
    SHIP_BASE   /* a backup beside the chain, which the logs with higher numbers continue */
};

struct ship_piece {
    uint64_t number, from_ms, until_ms;
    enum ship_kind kind;
    bool is_encrypted;
    int64_t bytes; /* as listed */
};

/* ship_time - for a person: 2027-01-31T03:15:00.123Z. */
struct ship_text ship_time(uint64_t time_ms);
/* ship_stamp - the same without colons, for a name. */
struct ship_text ship_stamp(uint64_t time_ms);
/* ship_path - history/TIMELINE/NAME. */
struct ship_text ship_path(const char *timeline, const char *name);
struct ship_text ship_piece_name(const char *timeline, const struct ship_piece *piece);
struct ship_text ship_piece_path(const char *timeline, const struct ship_piece *piece);
/* ship_piece_parse - false unless @name is that of a piece of @timeline. */
bool ship_piece_parse(const char *timeline, const char *name, struct ship_piece *out_piece);
/* ship_backup_parse - false unless @name is that of a nightly backup. */
bool ship_backup_parse(const char *name, uint64_t *out_time_ms);

/* The content of the file `cursor`, which is the shipper's only state. Zeroed, it is empty. */
struct ship_head {
    struct ship_piece last; /* of the chain; its number is 0 if there is none */
    struct history_cursor cursor;
    char parent[SHIP_TIMELINE_BYTES]; /* the timeline from which this one was restored, if known */
    struct {
        uint64_t number; /* of the first piece that is encrypted for it */
        char name[SHIP_KEY_BYTES];
    } keys[SHIP_KEY_COUNT_MAX];
    size_t key_count;
    /* Times within the chain for which a partition may lack a base; in order, and apart. */
    struct ship_gap {
        uint64_t from_ms, until_ms;
    } gaps[SHIP_GAP_COUNT_MAX];
    size_t gap_count;
};

void ship_head_format(const char *timeline, const struct ship_head *head, struct wire_writer *out);
/* ship_head_parse - false, and @out_head is empty, if @text is damaged or of another timeline. */
bool ship_head_parse(const char *timeline, struct bytes text, struct ship_head *out_head);
/* ship_head_key - the name of the key that @piece needs. */
const char *ship_head_key(const struct ship_head *head, const struct ship_piece *piece);
/* ship_head_advance - make @piece, which is encrypted for @key, the last. */
void ship_head_advance(struct ship_head *head, const struct ship_piece *piece, const char *key);
/* ship_head_add_gap - without room, the two oldest become one. */
void ship_head_add_gap(struct ship_head *head, struct ship_gap gap);
void ship_head_deinit(struct ship_head *head);

#endif
