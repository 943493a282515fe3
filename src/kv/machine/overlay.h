/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_OVERLAY_H
#define KV_OVERLAY_H

#include "store/table.h"

/*
 * A table that shows another one, and keeps its own changes to itself. It takes no snapshots, and
 * its statistics have only key_count.
 *
 * Copying a large value for a small change would cost O(n). So edit changes a value of the base
 * where it lies, and the overlay takes that back when it is closed.
 */

/* kv_overlay_open - @base is borrowed. Until the overlay is closed it must not change, and may be
 * read only while kv_overlay_has_edited_base is false.
 * **Returns** 0 or -SKEIN_ENOMEM. */
int kv_overlay_open(struct store_table **out_table, struct store_table *base) SKEIN_MUST_CHECK;
bool kv_overlay_has_edited_base(struct store_table *overlay);

/* kv_overlay_bytes - the memory that its changes take, or would take in any kind of table. */
uint64_t kv_overlay_bytes(struct store_table *overlay);
/* kv_overlay_growth - about what they add to the data, which leaves out copies of edited values. */
uint64_t kv_overlay_growth(struct store_table *overlay);
/* kv_overlay_limit - once a change would pass @bytes_max, all calls fail with -SKEIN_ENOMEM, until
 * the next call of this function. 0: no limit. */
void kv_overlay_limit(struct store_table *overlay, uint64_t bytes_max);

/* kv_overlay_mark - from now on, record how to undo the changes. kv_overlay_keep ends that, and
 * kv_overlay_undo ends it and goes back to the mark. */
void kv_overlay_mark(struct store_table *overlay);
void kv_overlay_keep(struct store_table *overlay);
int kv_overlay_undo(struct store_table *overlay) SKEIN_MUST_CHECK;

#endif
