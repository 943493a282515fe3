/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_REQUEST_INQUIRY_H
#define REPLICA_REQUEST_INQUIRY_H

#include "base/bytes.h"

/*
 * A replica asks what became of a write that it has forwarded (replica/outcome.h). The inquiry is a
 * request of its own. The write stays forwarded meanwhile, and takes whichever answer comes first.
 */

struct request;

enum inquiry_state {
    INQUIRY_IMPOSSIBLE, /* this replica has not numbered the write */
    INQUIRY_POSSIBLE,
    INQUIRY_RUNNING,
    INQUIRY_UNDECIDED
};

/* The part of a forwarded write. */
struct request_inquiry {
    enum inquiry_state state;
    uint64_t index;          /* the outcome_index when it was sent */
    struct request *request; /* in INQUIRY_RUNNING */
};

/* inquiry_is - whether @command, which is marked as being in a session, is an inquiry. */
bool inquiry_is(struct bytes command);
/* inquiry_body - a view of such a command without its head. */
struct bytes inquiry_body(struct bytes command);

/* inquiry_number - @write is being forwarded: number it if this process may have to ask for it. */
void inquiry_number(struct request *write);
/* inquiry_begin - @write is in INQUIRY_POSSIBLE. The answer may finish it, or queue it again. */
void inquiry_begin(struct request *write);
/* inquiry_end - @write is forwarded no longer. */
void inquiry_end(struct request *write);

#endif
