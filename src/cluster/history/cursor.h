/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HISTORY_CURSOR_H
#define HISTORY_CURSOR_H

#include "cluster/history/catalog.h"

/*
 * A cursor records where a piece (a file of exported history) ends, and so where the next piece
 * begins. It contains no user data. Its text format is:
 *
 *   skein-history-cursor 1 TIMELINE UNTIL_MS
 *   PARTITION LINEAGE INDEX                     for each chain, its last entry
 *   end
 */

struct history_cursor {
    uint8_t timeline[HISTORY_LINEAGE_BYTES];
    uint64_t until_ms;
    struct history_watermark *chains; /* only `chain` and `index` are set */
    size_t count, capacity;
};

void history_cursor_add(struct history_cursor *cursor, const struct history_chain *chain,
                        uint64_t index);
/* history_cursor_find - the cursor's position in @partition, or NULL if it has none. */
const struct history_watermark *history_cursor_find(const struct history_cursor *cursor,
                                                    uint32_t partition);
void history_cursor_format(const struct history_cursor *cursor, struct wire_writer *out);
/*
 * history_cursor_parse - **Returns** false if @text is not a complete cursor. Call
 * history_cursor_deinit even after a failure.
 */
bool history_cursor_parse(struct bytes text, struct history_cursor *out_cursor);
void history_cursor_deinit(struct history_cursor *cursor);

#endif
