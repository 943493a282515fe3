/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_SNAPSHOT_STATE_STREAM_H
#define REPLICA_SNAPSHOT_STATE_STREAM_H

#include <sys/types.h>

#include "disk/checkpoint/checkpoint.h"

/*
 * A replica's state at one index, read while entries are applied, and without a file
 * (docs/design/replication.md). It runs on the replica's shard.
 */

struct replica;
struct state_stream;

enum state_stream_content {
    STATE_STREAM_CHECKPOINT, /* the bytes of a checkpoint file */
    STATE_STREAM_MACHINE     /* only what snapshot_save writes */
};

/* state_stream_is_offered - whether this replica's machine allows streams. */
bool state_stream_is_offered(const struct replica *replica);
/* state_stream_expected_bytes - about the size of the present state; 0 if that is unknown. */
uint64_t state_stream_expected_bytes(struct replica *replica);

/* state_stream_open - capture the state, with all that was applied at the call. It suspends
 * briefly.
 * @what, such as "backup", is a static text for messages.
 * **Returns** 0; -SKEIN_ENOTFOUND if nothing was ever applied; -SKEIN_EBUSY if the state is being
 * replaced; -SKEIN_ECLOSED if the replica has stopped; as skein_spawn. */
int state_stream_open(struct state_stream **out_stream, struct replica *replica,
                      enum state_stream_content content, const char *what) SKEIN_MUST_CHECK;
const struct checkpoint_info *state_stream_info(const struct state_stream *stream);
/* state_stream_read - the next @count bytes, or fewer at the end. Suspends.
 * **Returns** their number; as state_stream_open, pin_check and snapshot_save; -SKEIN_ECANCELED. */
ssize_t state_stream_read(struct state_stream *stream, void *data, size_t count);
/* state_stream_why - after a failure for lack of room, what is missing; otherwise empty. */
const char *state_stream_why(const struct state_stream *stream);
/* state_stream_close - at any point, even after the replica has closed. It does not suspend.
 * @stream may be NULL. */
void state_stream_close(struct state_stream *stream);

/* ---- for an export that reads a snapshot of the machine's table by itself ---- */

#define STATE_PIN_CHECK_NS UINT64_C(250000000)

struct state_pin;
/* state_pin_open - count what is captured now in the node's account. Close it before the replica.
 */
struct state_pin *state_pin_open(struct replica *replica, const char *what);
/* state_pin_check - call it after each piece, and every STATE_PIN_CHECK_NS. **Returns** 0; -ENOSPC
 * or -SKEIN_ENOMEM if the export must be given up, which is logged with the missing room. */
int state_pin_check(struct state_pin *pin, uint64_t done_bytes) SKEIN_MUST_CHECK;
/* state_pin_close - @pin may be NULL. */
void state_pin_close(struct state_pin *pin);

#endif
