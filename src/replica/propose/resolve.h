/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_RESOLVE_H
#define REPLICA_RESOLVE_H

#include "base/bytes.h"

/*
 * Entries with commands that only the leader executes (replica_resolver_ops;
 * docs/design/store.md).
 *
 * The commands see the state just before their entry. By Raft's log matching, the entry commits
 * after exactly that log or not at all. Other writes may follow it without waiting.
 *
 * A write in a session counts only if the session will let it through (session/forecast.h), and the
 * requests of transactions move after the scripts. So neither ends the entry.
 *
 * The leader usually gets that state by applying its whole log first. If syncs are slow, it
 * resolves ahead: it replays its one entry in flight on the scratch copy, and the next entry is
 * then ready when the disks are. No client is answered from that uncommitted state.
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

/* resolve_may_go_ahead - whether exactly one entry is not applied yet, and can be replayed. */
bool resolve_may_go_ahead(const struct replica *replica);

/* resolve_count_ahead - how many of the first @count queued writes can be resolved ahead. */
uint32_t resolve_count_ahead(struct replica *replica, uint32_t count);

struct resolved {
    struct bytes entry; /* the caller releases it */
    uint32_t count;     /* of its writes */
    bool is_replayable; /* the scratch copy has had the exact state after it */
};

/*
 * resolve_build - make an entry of the first @count queued writes, of which the first
 * @resolved_count are executed now. It may take fewer. The entry is empty if the writes must
 * wait; the replica is signalled when they can go on. It suspends only then, while a machine on
 * disk reads ahead, and to pause in long work (replica/send/send.h).
 */
struct resolved resolve_build(struct replica *replica, uint32_t resolved_count, uint32_t count,
                              bool is_ahead);

#endif
