/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_WITHDRAW_H
#define REPLICA_WITHDRAW_H

#include "base/bytes.h"

struct replica;

/* replica_withdraw - end a write that a fiber of this shard has submitted outside a session, with
 * -SKEIN_ENOLEADER. The write is known by the address of its @command. **Returns** false, and
 * changes nothing, unless the write waits in the queue and no copy of it can be applied. */
bool replica_withdraw(struct replica *replica, struct bytes command);

#endif
