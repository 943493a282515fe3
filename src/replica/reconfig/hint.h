/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_HINT_H
#define REPLICA_HINT_H

#include <stdint.h>

#include "base/bytes.h"
#include "replica/membership/roster.h"

/*
 * The leader may have joined while this member was offline. The member then rejects it as an
 * unknown peer and lacks its address, so it never receives the entry that added the leader. To
 * break this deadlock, a member without a leader announces itself, and its peers reply with their
 * rosters.
 *
 * Such a hint only opens connections; the log alone decides who is a member. Hints cannot be
 * ordered by age, so the nodes of all recent hints are kept.
 */

struct host;

/* hint_answer - send the roster to node @to, which has announced itself. If the roster lacks that
 * node and it is not asking to join (@applies), also send the index, which may prove its
 * removal. */
void hint_answer(struct host *host, uint32_t to, bool applies);
/* hint_offer - while there is no leader, talk to the nodes of @roster too. */
void hint_offer(struct host *host, struct roster roster);
/* hint_on_message - handle an ENVELOPE_ROSTER. */
void hint_on_message(struct host *host, uint32_t from, struct bytes message);
/* hint_tick - forget expired hints, unless the current leader is known only through them. A node
 * without a leader also takes an unapplied admission in its own log as a hint, because refusing
 * that node would tell it that it was removed. */
void hint_tick(struct host *host, uint64_t now_ns);

#endif
