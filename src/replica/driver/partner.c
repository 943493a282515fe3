/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/driver/partner.h"

#include "replica/membership/indexes.h"
#include "replica/replica.h"
#include "replica/request/request.h"
#include "replica/request/wave.h"
#include "replica/send/deferred_append.h"
#include "replica/txn/participant.h"
#include "replica/wire/entry.h"
#include "skein/shard.h"
#include "skein/timer.h"

#define FIRST_COMMAND_AT (ENTRY_HEADER_BYTES + ENTRY_COMMAND_HEADER_BYTES)
/* Leaders change, and partitions move away. */
#define REMEMBERED_NS UINT64_C(1000000000)

/* A hash of the partitions of the transaction that @entry begins with, or 0. */
static uint64_t
hash_members(const struct replica *replica, const struct raft_entry *entry)
{
    struct bytes data = entry->data;
    struct entry_reader reader;
    struct txn_request request;
    bool in_session;
    uint64_t hash = 0;
    /* The first look spares ordinary entries the walk of entry_open. */
    if (entry->type != RAFT_ENTRY_NORMAL || data.count < FIRST_COMMAND_AT ||
        !txn_is_request(
            bytes_borrow(data.data + FIRST_COMMAND_AT, data.count - FIRST_COMMAND_AT)) ||
        entry_open(&reader, data) < 0 || reader.left == 0 ||
        !txn_decode(replica, entry_next(&reader, &in_session), &request))
        return 0;
    for (size_t at = 0; at < request.participants.count; at += TXN_PARTICIPANT_BYTES)
        hash = txn_once_hash(hash, wire_load(request.participants.data + at, 4));
    return hash;
}

/* The node that has forwarded the first request of the latest proposal, or 0. */
static uint32_t
origin_of_proposal(const struct replica *replica)
{
    if (list_is_empty(&replica->proposals))
        return 0;
    const struct proposal *proposal = LIST_ENTRY(replica->proposals.prev, struct proposal, link);
    if (list_is_empty(&proposal->requests))
        return 0;
    return LIST_ENTRY(proposal->requests.next, struct request, link)->origin;
}

/* Gives the leader's next entry to the followers that sync for its transaction anyway, so that the
 * others can get it later. Returns whether an entry of @partner is on its way in return. */
static bool
choose_followers(struct replica *replica, uint32_t partner)
{
    uint32_t origin = wave_is_on(replica->host) ? origin_of_proposal(replica) : 0;
    if (origin) {
        deferred_append_prefer(replica, origin);
        return partner == origin;
    }
    for (uint32_t i = 0; i < replica->host->peer_count; i++)
        if (wave_has_asked(replica->host, peer_at(replica->host, i)->node))
            deferred_append_hurry(replica, peer_at(replica->host, i)->node);
    if (partner)
        deferred_append_prefer(replica, partner);
    return partner != 0;
}

/* A replica does not know the leaders of other partitions. Its driver learns them from the entries
 * that it logs as a follower for transactions on the same partitions. */
bool
partner_on_entry(struct replica *replica, const struct raft_entry *entry)
{
    uint64_t hash = hash_members(replica, entry);
    if (hash == 0)
        return false;
    struct partner *known = &replica->host->driver->partners[(hash >> 32) % PARTNER_COUNT];
    uint64_t now_ns = skein_coarse_now_ns();
    if (replica_is_leader(replica)) {
        bool is_known = known->members_hash == hash && now_ns < known->until_ns;
        return choose_followers(replica, is_known ? known->node : 0);
    }
    *known = (struct partner){hash, now_ns + REMEMBERED_NS,
                              replica_raft_node(raft_leader(replica->raft))};
    return false;
}
