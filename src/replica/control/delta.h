/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_CONTROL_DELTA_H
#define REPLICA_CONTROL_DELTA_H

#include "replica/divide.h"

/*
 * The deltas of replica/divide.h, and how a child applies them.
 *
 *   CONTROL_DELTA:  u8 whether more pieces follow | a piece of a delta
 *   delta:          u8 flags | u32 bytes | the machine's fields | steps
 *   step:           u8 kind | u32 bytes | key | u32 bytes | value
 */

enum delta_flag {
    DELTA_CLEARS = 1,    /* the table is cleared first */
    DELTA_CONSISTENT = 2 /* afterwards all rows are of one moment */
};

enum delta_step {
    DELTA_PUT,
    DELTA_REMOVE,
    DELTA_REMOVE_PREFIX,
    DELTA_LAST /* its value has the parent's sessions, locks and generation */
};

void delta_begin(struct wire_writer *out, bool clears, struct bytes fields);
/* delta_add - false if there is no memory to spare. */
bool delta_add(struct wire_writer *out, enum delta_step kind, struct bytes key,
               struct bytes value) SKEIN_MUST_CHECK;
/* delta_entry - the log entry for one piece. **Ownership**: bytes_unref. */
struct bytes delta_entry(struct bytes piece, bool has_more, uint64_t time_ms);
/* delta_read_ahead - if a normal entry with @data ends a delta, fetch the rows that this replaces
 * from a cold table. It may suspend. */
void delta_read_ahead(struct replica *replica, struct bytes data);
/* delta_take - apply a CONTROL_DELTA. **Returns** 0; -SKEIN_EINVALID. */
int delta_take(struct replica *replica, struct bytes body);

#endif
