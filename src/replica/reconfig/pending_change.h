/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_PENDING_CHANGE_H
#define REPLICA_PENDING_CHANGE_H

#include "replica/membership/member_change.h"
#include "replica/wire/envelope.h"

/* A membership change exists only in its leader's memory. The leader broadcasts its status, so that
 * any node can report it, and can report -SKEIN_ENOTLEADER once that leader is gone. The status
 * from the highest term wins. It is only informational, and no decision depends on it. */

struct host;

/* pending_change_tick - broadcast the status while the change runs, and once when it has ended. */
void pending_change_tick(struct host *host, uint64_t now_ns);
/* pending_change_on_message - handle an ENVELOPE_PENDING_CHANGE. */
void pending_change_on_message(struct host *host, uint32_t from, struct bytes message);

#endif
