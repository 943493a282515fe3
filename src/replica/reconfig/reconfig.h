/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_RECONFIG_RECONFIG_H
#define REPLICA_RECONFIG_RECONFIG_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "peer/link_frame.h"
#include "replica/membership/member_change.h"
#include "replica/membership/relays.h"
#include "replica/membership/roster.h"
#include "replica/reconfig/invite.h"
#include "replica/wire/envelope.h"

/* The interfaces of the files in this folder that export only a few functions. */

/* ---- admission.c ---- */

/*
 * How a key that is not in the roster is admitted (docs/design/membership.md). Its
 * holder shows one of two credentials in its hello:
 *
 *   u8 1 | 64 bytes      an endorsement: the member's listed key has signed its successor
 *   u8 2 | u8 bytes | the node's address as text | a ticket
 *
 * A member keeps showing its used ticket (u8 3 | a ticket). That grants no access, but it proves to
 * an issuer that has lost its data directory that the cluster still exists.
 */

struct host;

/* admission_vouches - @credential is a used ticket for @cluster that this node's key has signed. */
bool admission_vouches(const struct host *host, const uint8_t cluster[16], struct bytes credential);

/* The entries of struct replica_link_handler; @owner is the host. */
void admission_credential(void *owner, struct wire_writer *out);
enum link_verdict admission_judge(void *owner, uint32_t node, const struct skein_public_key *key,
                                  struct bytes credential);
void admission_on_ticket_refused(void *owner, uint32_t node, enum link_verdict verdict);

/* ---- hint.c ---- */

/*
 * The leader may have joined while this member was offline. The member then rejects it as an
 * unknown peer and lacks its address, so it never receives the entry that added the leader. To
 * break this deadlock, a member without a leader announces itself, and its peers reply with their
 * rosters.
 *
 * Such a hint only opens connections; the log alone decides who is a member. Hints cannot be
 * ordered by age, so the nodes of all recent hints are kept.
 */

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

/* ---- pending_change.c ---- */

/* A membership change exists only in its leader's memory. The leader broadcasts its status, so that
 * any node can report it, and can report -SKEIN_ENOTLEADER once that leader is gone. The status
 * from the highest term wins. It is only informational, and no decision depends on it. */

/* pending_change_tick - broadcast the status while the change runs, and once when it has ended. */
void pending_change_tick(struct host *host, uint64_t now_ns);
/* pending_change_on_message - handle an ENVELOPE_PENDING_CHANGE. */
void pending_change_on_message(struct host *host, uint32_t from, struct bytes message);

/* ---- promotion.c ---- */

/*
 * Which learner the leader promotes without being asked. Only one change of members runs at a time,
 * so a promotion begins only once nothing is known to hold it up. Until then the learner waits by
 * itself, with a reason (join_wait.h), and other changes go ahead.
 */

struct replica;

/* promotion_choose - make one learner a voter in @target and @roles, which are the present members.
 * Without @may_begin it only notes the reasons. **Returns** whether it has chosen one. */
bool promotion_choose(struct replica *first, bool may_begin, struct roster *target,
                      uint8_t roles[REPLICA_NODES_MAX]);

/* ---- refusals.c ---- */

/*
 * Lets a single relay prove to a node that it was removed. A node that a member's relay refuses may
 * be unable to reach any other member, so it cannot wait until most members have refused it. The
 * member that runs the relay therefore reports how far it has applied the log:
 *
 *   16 bytes cluster id | u64 term | u64 index
 *
 * One such refusal is proof if that entry is at least as new as the node's own last entry. The
 * member has then applied whatever admitted the node, and a later entry that removed it. A member
 * that lags proves nothing, and neither does a relay that is not a member.
 */

/* refusals_init - have the host's relay, if it is one, explain its refusals. */
void refusals_init(struct host *host);
/* refusals_prove - whether a member's relay has given this node @verdict since @since_ns, with
 * proof that its member's log is at least as new as this node's. */
bool refusals_prove(const struct host *host, enum link_verdict verdict, uint64_t since_ns);

/* ---- relay_users.c ---- */

/* What members without an address require of a change of members (docs/design/nodes.md).
 * Both functions run on the leader, and give a line in @out_why if they return true. */

/* relay_users_are_barred - whether a member that stays in @target could not dial such a node. */
bool relay_users_are_barred(const struct host *host, const struct roster *target,
                            char out_why[512]);
/* relay_users_are_stranded - whether @target has such a node, and removes the last relay. */
bool relay_users_are_stranded(const struct host *host, const struct roster *target,
                              char out_why[512]);

#endif
