/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_RESOLVE_H
#define REPLICA_RESOLVE_H

#include "base/bytes.h"

/*
 * Entries with commands that only the leader executes (replica_resolver_ops;
 * docs/design/0044-lua-and-pubsub.md).
 *
 * The leader builds such an entry only when it has applied its whole log, so the commands see the
 * state just before the entry. By Raft's log matching, the entry commits behind exactly that log or
 * not at all. Other writes may follow it without waiting.
 */

/* An entry is applied in one piece, and none of its clients is answered before its end. So it takes
 * no further write once it logs this much. */
#define FULL_ENTRY_BYTES ((size_t)96 << 10)

struct replica;
struct request;

/* resolve_body - the machine's part of a write. It is empty if the write is the replica's own. */
struct bytes resolve_body(const struct request *request);

/* resolve_classify - set the write's resolve_need, unless it is known. Call it in queue order. */
void resolve_classify(struct replica *replica, struct request *request);

/* resolve_count - of the first @count queued writes, how many end with the last one that must be
 * resolved; 0 if none must be. Until the whole log is applied, any other result means only that
 * the entry must wait. */
uint32_t resolve_count(struct replica *replica, uint32_t count);

/*
 * resolve_build - make an entry of the first *@count queued writes, of which the first
 * @resolved_count are executed now. It may lower *@count. The result is empty if the writes must
 * wait; the replica is signalled when they can go on. It suspends only then, while a machine on
 * disk reads ahead, and to pause in long work (replica/send/pause.h).
 * **Ownership**: bytes_unref.
 */
struct bytes resolve_build(struct replica *replica, uint32_t resolved_count, uint32_t *count);

#endif
