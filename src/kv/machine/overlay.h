/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_OVERLAY_H
#define KV_OVERLAY_H

#include "store/table.h"

/*
 * A table that shows another one, and keeps its own changes to itself. It takes no snapshots, and
 * its statistics have only key_count.
 */

/* kv_overlay_open - @base is borrowed, and must not change until the overlay is closed.
 * **Returns** 0 or -SKEIN_ENOMEM. */
int kv_overlay_open(struct store_table **out_table, struct store_table *base) SKEIN_MUST_CHECK;

/* kv_overlay_mark - from now on, record how to undo the changes. kv_overlay_keep ends that, and
 * kv_overlay_undo ends it and goes back to the mark. The table must not be cleared in between. */
void kv_overlay_mark(struct store_table *overlay);
void kv_overlay_keep(struct store_table *overlay);
int kv_overlay_undo(struct store_table *overlay) SKEIN_MUST_CHECK;

#endif
