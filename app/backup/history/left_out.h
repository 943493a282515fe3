/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_HISTORY_LEFT_OUT_H
#define APP_HISTORY_LEFT_OUT_H

#include "app/backup/history/mistake.h"

/* The report of skein undo on the keys that it has not restored, or is unsure of. A zeroed report
 * is empty. */

enum left_out_kind {
    LEFT_OUT_DIFFERENT = SNAPSHOT_DIFFERENT,
    LEFT_OUT_UNCOMPARED = SNAPSHOT_UNCOMPARED,
    LEFT_OUT_REMOVED = SNAPSHOT_REMOVED,
    LEFT_OUT_EXPIRED,
    LEFT_OUT_CREATED,
    LEFT_OUT_OMITTED,
    LEFT_OUT_UNSURE,
    LEFT_OUT_KIND_COUNT
};

struct left_out {
    /* If false, only the first keys of each kind are named, and the others are counted. */
    bool names_all;
    uint64_t counts[LEFT_OUT_KIND_COUNT];
};

/* These print a line for the key. */
void left_out_add_kept(void *left_out, enum snapshot_kept why, uint8_t db, struct kv_arg key);
void left_out_add(struct left_out *left_out, enum left_out_kind kind, uint8_t db,
                  struct kv_arg key);
/* left_out_print_totals - one line for each kind that has keys. **Returns** whether any has. */
bool left_out_print_totals(const struct left_out *left_out);

#endif
