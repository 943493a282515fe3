/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_HINT_H
#define REPLICA_HINT_H

#include <stdint.h>

#include "base/bytes.h"
#include "replica/membership/roster.h"

/*
 * Who leads may have come while a member was away. That one refuses it as a stranger and has no way
 * to it, so the log that would make them known to each other never arrives. Nor is anybody elected
 * where the votes of just these two are needed. Others know both:
 *
 *   without a leader --- I am here (membership.c) --> any other
 *                    <---- the roster, as it is ----
 *
 * It is believed for the way to them only: who is a member the log says. Nobody can say which of
 * two rosters is the newer one, so all of them are kept for a while.
 */

struct host;

/* hint_answer - node @to has said that it is here: tell it who else is. Unless it @applies for
 * admission, a node that the roster lacks also gets the index, which may prove its removal. */
void hint_answer(struct host *host, uint32_t to, bool applies);
/* hint_offer - while there is no leader, talk to the nodes of @roster too. */
void hint_offer(struct host *host, struct roster roster);
/* hint_on_message - an ENVELOPE_ROSTER. */
void hint_on_message(struct host *host, uint32_t from, struct bytes message);
/* hint_tick - it is forgotten after a while, unless the leader is known by it alone. */
void hint_tick(struct host *host, uint64_t now_ns);

#endif
