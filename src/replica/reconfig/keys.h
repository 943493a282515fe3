/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_KEYS_H
#define REPLICA_KEYS_H

#include "replica/membership/roster.h"

/*
 * Which key belongs to which member (docs/design/membership.md).
 *
 * The roster is the authority. The keys in the options count until there is a roster, and fill its
 * gaps. The leader changes the roster without being asked in three cases: to record the keys of a
 * cluster that began in plaintext, to record a rotated key, and to promote a node that has joined
 * with a ticket. Each is an ordinary membership change.
 */

struct host;
struct replica;

/* keys_init - call it after host.configured is filled. */
void keys_init(struct host *host);
void keys_deinit(struct host *host);
/* keys_complete - add to @peers the keys and nodes known from the options or a newer roster. */
void keys_complete(struct host *host, struct roster *peers);
/* keys_tick - on the leader, begin a change that is due. */
void keys_tick(struct host *host, uint64_t now_ns);
/* keys_rotate - put into @roster the new keys that its nodes have proved. False if there is none.
 */
bool keys_rotate(struct host *host, struct roster *roster);
/* keys_on_refused - the link's on_key_refused; @owner is the host. */
void keys_on_refused(void *owner, uint32_t node);
/* keys_may_change - this node leads, and no other change of members has run lately, or it has
 * stalled and may be replaced. */
bool keys_may_change(const struct host *host);
/* keys_on_roster - handle an ENVELOPE_ROSTER_AT. */
void keys_on_roster(struct host *host, struct bytes message);
/* keys_revokes - whether some key of @before is missing from @after. */
bool keys_revokes(const struct roster *before, const struct roster *after);
/* keys_on_revoked - ask for a checkpoint. Until there is one, each restart would accept the revoked
 * key again while it replays the log. */
void keys_on_revoked(struct replica *replica);
/* keys_object - why @peer cannot be added, as a format with one %u for its number; or NULL. */
const char *keys_object(const struct host *host, const struct replica_peer *peer, bool is_member);

#endif
