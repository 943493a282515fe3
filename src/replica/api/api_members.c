/* SPDX-License-Identifier: Apache-2.0 */
/* Implements include/skein/members.h on top of replica/membership/member_change.h. */
#include "skein/members.h"

#include <stdio.h>
#include <string.h>

#include "base/units.h"
#include "base/usage.h"
#include "net/addr.h"
#include "replica/api/api.h"
#include "replica/reconfig/reconfig.h"
#include "replica/membership/member_change.h"
#include "replica/membership/peers.h"
#include "replica/replica.h"
#include "replica/state/replica.h"
#include "skein/fiber.h"

_Static_assert(SKEIN_REPLICA_NODES_MAX == REPLICA_NODES_MAX, "nodes");
_Static_assert((int)SKEIN_MEMBERS_ADD == (int)REPLICA_ADD &&
                   (int)SKEIN_MEMBERS_PROMOTE == (int)REPLICA_PROMOTE &&
                   (int)SKEIN_MEMBERS_SET == (int)REPLICA_SET,
               "the kinds have the same numbers");
_Static_assert((int)SKEIN_MEMBERS_FAILED == (int)REPLICA_CHANGE_FAILED, "so have the states");
_Static_assert(NET_ADDR_TEXT_BYTES <= sizeof((struct skein_member *)0)->addr, "addresses");
_Static_assert(TICKET_TEXT_BYTES <= SKEIN_TICKET_TEXT_BYTES, "tickets");

int
skein_members_change(struct skein_replica *replica, enum skein_members_kind kind, const char *nodes,
                     bool force, uint64_t *out_id, char out_why[SKEIN_WHY_BYTES_MAX])
{
    OBJECT_CHECK(replica);
    if (api_is_remote(replica))
        return (int)api_remote(&(struct api_call){.function = API_MEMBERS_CHANGE,
                                                  .replica = replica,
                                                  .kind = kind,
                                                  .data = nodes,
                                                  .force = force,
                                                  .out = out_id,
                                                  .out_why = out_why});
    struct replica_change change = {.kind = (enum replica_change_kind)kind, .force = force};
    struct replica_peers peers = {.count = 0};
    char reason[256] = "";
    if ((unsigned)kind > SKEIN_MEMBERS_SET) {
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "unknown kind of change: %d", (int)kind);
        return -SKEIN_EINVALID;
    }
    int rc = replica_peers_parse_some(nodes ? nodes : "", &peers, reason);
    if (rc < 0) {
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "the nodes are not %s", reason);
        return rc;
    }
    memcpy(change.peers, peers.list, sizeof change.peers);
    change.peer_count = peers.count;
    return replica_change_begin(replica_group(api_replica(replica), 0), &change, out_id, out_why);
}

void
skein_members_status(struct skein_replica *replica, struct skein_members_status *out_status)
{
    OBJECT_CHECK(replica);
    if (api_is_remote(replica)) {
        /* This default is the result if the replica has stopped. */
        *out_status = (struct skein_members_status){.id = 0};
        (void)api_remote(&(struct api_call){
            .function = API_MEMBERS_STATUS, .replica = replica, .out = out_status});
        return;
    }
    struct replica_change_status inner;
    replica_change_status(replica_group(api_replica(replica), 0), &inner);
    *out_status = (struct skein_members_status){
        .id = inner.id, .state = (enum skein_members_state)inner.state, .failure = inner.failure};
    snprintf(out_status->note, sizeof out_status->note, "%s", inner.note);
}

uint32_t
skein_members_list(struct skein_replica *replica,
                   struct skein_member out_members[SKEIN_REPLICA_NODES_MAX])
{
    OBJECT_CHECK(replica);
    if (api_is_remote(replica)) {
        int64_t rc = api_remote(&(struct api_call){
            .function = API_MEMBERS_LIST, .replica = replica, .out = out_members});
        return rc < 0 ? 0 : (uint32_t)rc;
    }
    struct replica_member members[RAFT_MEMBERS_MAX];
    uint32_t count = replica_members(api_replica(replica), members);
    skein_assert(count <= SKEIN_REPLICA_NODES_MAX);
    for (uint32_t i = 0; i < count; i++) {
        const struct replica_member *from = &members[i];
        out_members[i] = (struct skein_member){.node = from->node,
                                               .votes = from->roles & (RAFT_VOTER | RAFT_OUTGOING),
                                               .answers = from->answers,
                                               .match_index = from->match};
        snprintf(out_members[i].addr, sizeof out_members[i].addr, "%.63s", from->place);
    }
    return count;
}

int
skein_members_transfer(struct skein_replica *replica, uint32_t node,
                       char out_why[SKEIN_WHY_BYTES_MAX])
{
    OBJECT_CHECK(replica);
    if (api_is_remote(replica))
        return (int)api_remote(&(struct api_call){.function = API_MEMBERS_TRANSFER,
                                                  .replica = replica,
                                                  .number = node,
                                                  .out_why = out_why});
    return replica_transfer(api_replica(replica), node, out_why);
}

/* How long skein_members_invite waits for the log. */
#define INVITE_NS (30 * SECOND_NS)

static int
parse_invited(const char *node, struct replica_peer *out_peer, char out_why[SKEIN_WHY_BYTES_MAX])
{
    char reason[256];
    if (!node || replica_peer_parse(node, strlen(node), true, out_peer, reason) >= 0)
        return 0;
    snprintf(out_why, SKEIN_WHY_BYTES_MAX, "the node is not from %s", reason);
    return -SKEIN_EINVALID;
}

int
skein_members_invite(struct skein_replica *replica, const char *node, bool learner,
                     uint64_t valid_s, char out_ticket[SKEIN_TICKET_TEXT_BYTES],
                     char out_why[SKEIN_WHY_BYTES_MAX])
{
    OBJECT_CHECK(replica);
    if (api_is_remote(replica))
        return (int)api_remote(&(struct api_call){.function = API_MEMBERS_INVITE,
                                                  .replica = replica,
                                                  .data = node,
                                                  .force = learner,
                                                  .number = valid_s,
                                                  .out = out_ticket,
                                                  .out_why = out_why});
    struct replica_invitation invitation = {.learner = learner, .valid_s = valid_s};
    struct wire_writer ticket = {0};
    int rc = parse_invited(node, &invitation.invited, out_why);
    if (rc == 0)
        rc = replica_invite_durably(api_replica(replica), &invitation, &ticket, out_why,
                                    skein_deadline_nearest(skein_deadline_in(INVITE_NS)));
    if (rc == 0)
        ticket_format(bytes_borrow(ticket.data, ticket.count), out_ticket);
    wire_writer_deinit(&ticket);
    return rc;
}

int
skein_members_key(struct skein_replica *replica, uint32_t node, struct skein_public_key *out_key)
{
    OBJECT_CHECK(replica);
    if (api_is_remote(replica))
        return (int)api_remote(&(struct api_call){
            .function = API_MEMBERS_KEY, .replica = replica, .number = node, .out = out_key});
    const struct replica_peer *member =
        roster_find(members_roster(replica_group(api_replica(replica), 0)), node);
    if (!member || !replica_key_is_set(&member->key))
        return -SKEIN_ENOTFOUND;
    *out_key = member->key;
    return 0;
}
