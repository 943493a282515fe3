/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HISTORY_MOMENT_H
#define HISTORY_MOMENT_H

#include <stdbool.h>
#include <stdint.h>

/* The point to which a history is restored, as people write it (docs/store/history.md). */

#define MOMENT_TEXT_BYTES 96u

/* Where a listed write is. */
struct history_write_id {
    uint32_t partition;
    uint64_t index;
    uint32_t ordinal;  /* of its command in the entry */
    uint32_t position; /* within that command, if the state machine has batches */
};

struct moment {
    enum { MOMENT_TIME, MOMENT_BEFORE, MOMENT_LATEST } kind;
    uint64_t time_ms; /* also of the write */
    struct history_write_id write;
};

/* moment_parse - @now_ms is what "ago" and "today" refer to. For the name of a time zone it changes
 * the environment for a while, so no other thread may run. **Returns** false, with @out_why, if
 * @text is no moment, or could be several. */
bool moment_parse(const char *text, uint64_t now_ms, struct moment *out_moment, char out_why[512]);

/* moment_format_time - in the local zone, as moment_parse reads it. */
const char *moment_format_time(uint64_t time_ms, char out[MOMENT_TEXT_BYTES]);
/* moment_format_write - the id that follows "before". */
const char *moment_format_write(uint64_t time_ms, const struct history_write_id *write,
                                char out[MOMENT_TEXT_BYTES]);

#endif
