/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/reconfig/reconfig.h"

#include <string.h>

#include "peer/conn/link_relay.h"
#include "replica/state/replica.h"

#define TERM_AT 16
#define INDEX_AT 24

_Static_assert(INDEX_AT + 8 == LINK_REFUSAL_DETAILS_BYTES, "the details are filled");

/*
 * Fills in the proof that a relay sends with a refusal, but only if the applied roster confirms the
 * refusal. The refusal alone proves nothing, because it is based on the host's list of peers, which
 * a joining or lagging node also fills from its options and from other nodes.
 */
static void
explain(void *owner, uint32_t node, const struct skein_public_key *key,
        uint8_t out_details[LINK_REFUSAL_DETAILS_BYTES])
{
    const struct host *host = owner;
    const struct replica *first = host->groups[0];
    const struct replica_peer *listed = roster_find(&first->roster, node);
    /* The roster is empty until the members change for the first time. */
    if (first->phase != REPLICA_RUNNING || first->roster.count == 0 ||
        (listed &&
         (!replica_key_is_set(&listed->key) || skein_public_key_equal(&listed->key, key))))
        return;
    memcpy(out_details, host->identity.map.cluster, TERM_AT);
    wire_store(out_details + TERM_AT, first->applied_term, 8);
    wire_store(out_details + INDEX_AT, first->applied_index, 8);
}

void
refusals_init(struct host *host)
{
    link_relay_explain_refusals(host->link, explain);
}

static bool
is_proof(const struct host *host, const uint8_t details[LINK_REFUSAL_DETAILS_BYTES])
{
    const struct replica *first = host->groups[0];
    uint64_t term = wire_load(details + TERM_AT, 8), index = wire_load(details + INDEX_AT, 8);
    uint64_t last_index = raft_figures(first->raft).last_index;
    uint64_t last_term = raft_entry_term(first->raft, last_index);
    /* Require that the refusing member has applied this node's admission. Comparing with this
     * node's last entry is not enough if its log was truncated or is still being filled. */
    bool has_admission = first->phase == REPLICA_RUNNING ||
                         (host->identity.let_in_index && index >= host->identity.let_in_index);
    if (index == 0 || !has_admission || memcmp(details, host->identity.map.cluster, TERM_AT) != 0)
        return false;
    return term > last_term || (term == last_term && index >= last_index);
}

bool
refusals_prove(const struct host *host, enum link_verdict verdict, uint64_t since_ns)
{
    const struct replica_relays *relays = link_relays(host->link);
    for (uint32_t i = 0; relays && host->groups[0]->raft && i < relays->count; i++) {
        const struct link_refusal *refusal = link_relay_refusal(host->link, i);
        if (refusal->at_ns > since_ns && refusal->verdict == verdict &&
            is_proof(host, refusal->details))
            return true;
    }
    return false;
}
