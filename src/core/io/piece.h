/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_PIECE_H
#define CORE_PIECE_H

#include "core/sched/io_class.h"

/* Cuts reads and writes into the pieces in which they pass the disk's limit (skein/io.h). */

/* piece_claim - return the claim for the first piece of @op, a read, a write or a SEND_FILE. */
struct io_claim piece_claim(const struct skein_shard *shard, const struct backend_op *op,
                            bool continues);

/*
 * piece_await - run the first piece of @op in its turn, or all of it if the disk has no limit. This
 * ignores cancellation. @continues says that an earlier op began the transfer. *@out_is_short
 * tells whether less moved than the piece asked for. **Returns** the op's result.
 */
int64_t piece_await(struct backend_op *op, bool continues, bool *out_is_short);

/* piece_admit_sync - wait until the disk's limit, if there is one, allows a sync. */
void piece_admit_sync(void);

#endif
