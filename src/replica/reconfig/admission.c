/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/reconfig/reconfig.h"
#include "peer/rotation.h"
#include "peer/wire/hello.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "base/units.h"
#include "obs/log.h"
#include "replica/cluster_time.h"
#include "replica/fence.h"
#include "peer/conn/link_relay.h"
#include "replica/membership/indexes.h"
#include "replica/reconfig/join_wait.h"
#include "replica/reconfig/keys.h"
#include "replica/reconfig/open_tickets.h"
#include "replica/registry.h"
#include "replica/replica.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "skein/shard.h"

/* These kinds of credentials follow CREDENTIAL_ENDORSEMENT. */
#define CREDENTIAL_TICKET 2
#define CREDENTIAL_USED_TICKET 3

_Static_assert(2 + LINK_HELLO_BYTES_MAX + 2 + REPLICA_PLACE_BYTES + TICKET_BYTES_MAX <=
                   LINK_KEYED_HELLO_BYTES_MAX,
               "the longest ticket fits into a hello");

void
admission_credential(void *owner, struct wire_writer *out)
{
    struct host *host = owner;
    const struct replica_keys *own = host->keys->own;
    bool was_let_in = host->identity.let_in_index || host->groups[0]->removal.was_member;
    if (host->keys->ticket.count && !was_let_in) {
        char place[REPLICA_PLACE_BYTES];
        replica_place_format(roster_find(&host->keys->given, host->options.node), place);
        wire_put_u8(out, CREDENTIAL_TICKET);
        wire_put_u8(out, (uint8_t)strlen(place));
        wire_put_raw(out, place, strlen(place));
        wire_put_raw(out, host->keys->ticket.data, host->keys->ticket.count);
        return;
    }
    bool is_rotating = rotation_put_credential(own, host->identity.name, host->options.node, out);
    if (!is_rotating && host->keys->ticket.count) {
        wire_put_u8(out, CREDENTIAL_USED_TICKET);
        wire_put_raw(out, host->keys->ticket.data, host->keys->ticket.count);
    }
}

bool
admission_vouches(const struct host *host, const uint8_t cluster[16], struct bytes credential)
{
    const struct replica_keys *own = host->keys->own;
    struct ticket ticket;
    if (!own || credential.count == 0 || credential.data[0] != CREDENTIAL_USED_TICKET)
        return false;
    struct bytes data = bytes_borrow(credential.data + 1, credential.count - 1);
    return ticket_decode(data, &ticket) == 0 &&
           memcmp(ticket.cluster, cluster, sizeof ticket.cluster) == 0 &&
           ticket_is_signed_by(data, &own->key, own->verify);
}

static enum link_verdict
check_ticket(const struct host *host, uint32_t node, struct bytes data, struct ticket *out_ticket)
{
    const struct roster *roster = members_roster(host->groups[0]);
    if (ticket_decode(data, out_ticket) < 0 || out_ticket->invited.node != node ||
        memcmp(out_ticket->cluster, host->identity.map.cluster, sizeof out_ticket->cluster) != 0)
        return LINK_TICKET_INVALID;
    const struct replica_peer *issuer = roster_find(roster, out_ticket->issuer);
    if (!issuer || !ticket_is_signed_by(data, &issuer->key, host->keys->own->verify))
        return LINK_TICKET_INVALID;
    if (roster_ticket_is_used(roster, out_ticket->id))
        return LINK_TICKET_USED;
    if (replica_cluster_time_ms(host->groups[0]) / 1000 >= out_ticket->expiry_s)
        return LINK_TICKET_EXPIRED;
    return roster_find(roster, node) ? LINK_TICKET_CONFLICT : LINK_WELCOME;
}

/*
 * Redeems a ticket. Only the leader does that. It has applied every earlier change and runs one
 * change at a time, so it cannot redeem a ticket twice.
 */
static enum link_verdict
redeem(struct host *host, uint32_t node, const struct skein_public_key *key, struct wire_reader in)
{
    struct replica *first = host->groups[0];
    struct ticket ticket;
    struct replica_change change = {.kind = REPLICA_ADD_LEARNER, .peer_count = 1};
    struct replica_peer *peer = &change.peers[0];
    char place[256], why[512];
    uint64_t id;
    if (!replica_leads(first))
        return LINK_NOT_YET;
    uint8_t place_bytes = wire_get_u8(&in);
    const uint8_t *text = wire_get_raw(&in, place_bytes);
    if (in.failed)
        return LINK_TICKET_INVALID;
    enum link_verdict verdict =
        check_ticket(host, node, bytes_borrow(in.at, wire_left(&in)), &ticket);
    if (verdict != LINK_WELCOME)
        return verdict;
    *peer = ticket.invited;
    peer->key = *key;
    snprintf(place, sizeof place, "%.*s", place_bytes, (const char *)text);
    if (peer->addr.port == 0 && replica_place_parse(place, peer, why) < 0)
        return LINK_TICKET_INVALID;
    if (!keys_may_change(host)) {
        join_wait_note(host, node, "another change of members is in progress (%s)",
                       first->change.status.note);
        return LINK_NOT_YET;
    }
    peer->ticket = ticket.id;
    peer->to_promote = !ticket.learner;
    int rc = replica_change_begin(first, &change, &id, why);
    if (rc == -SKEIN_EINVALID)
        return LINK_TICKET_CONFLICT;
    if (rc < 0) {
        join_wait_note(host, node, "the leader cannot change the members now: %s", why);
        return LINK_NOT_YET;
    }
    first->change.is_automatic = true;
    obs_log(OBS_INFO, "replica", "redeeming a ticket", "node=%u for=%u key=%s addr=%s",
            host->options.node, node, skein_public_key_format(key, why),
            replica_place_format(peer, place));
    return LINK_WELCOME;
}

/* Decides whether a ticket's holder may use this node's relay. Any member can decide that, because
 * the leader checks the ticket again. */
static enum link_verdict
check_for_relay(const struct host *host, uint32_t node, const struct skein_public_key *key,
                struct wire_reader in)
{
    const struct replica_peer *member = roster_find(members_roster(host->groups[0]), node);
    struct ticket ticket;
    if (member && skein_public_key_equal(&member->key, key))
        return LINK_WELCOME;
    (void)wire_get_raw(&in, wire_get_u8(&in));
    if (in.failed)
        return LINK_TICKET_INVALID;
    return check_ticket(host, node, bytes_borrow(in.at, wire_left(&in)), &ticket);
}

enum link_verdict
admission_judge(void *owner, uint32_t node, const struct skein_public_key *key,
                struct bytes credential)
{
    struct host *host = owner;
    struct wire_reader in = wire_reader_of(credential.data, credential.count);
    bool is_for_relay = node == LINK_RELAY_APPLICANT;
    if (is_for_relay)
        node = wire_get_u16(&in);
    credential = bytes_borrow(in.at, wire_left(&in));
    uint8_t kind = wire_get_u8(&in);
    if (host->failure < 0 || host->ending)
        return LINK_NOT_YET;
    if (kind == CREDENTIAL_TICKET)
        return is_for_relay ? check_for_relay(host, node, key, in) : redeem(host, node, key, in);
    bool bootstrapped = host->bootstrap.state != BOOTSTRAP_UNINITIALIZED;
    if (bootstrapped ? !host_knows(host, node) : !roster_find(&host->keys->given, node))
        return LINK_WRONG_NODE;
    struct replica_peer member;
    bool endorsed =
        host->keys->own && peer_table_listing(host->nodes, PEER_MEMBERS, node, &member) &&
        rotation_endorses(host->keys->own, host->identity.name, node, &member.key, key, credential);
    return endorsed ? LINK_WELCOME : LINK_WRONG_KEY;
}

void
admission_on_ticket_refused(void *owner, uint32_t node, enum link_verdict verdict)
{
    struct host *host = owner;
    char judge[32] = "the cluster's relay";
    if (node != LINK_RELAY_APPLICANT)
        snprintf(judge, sizeof judge, "node %u, the leader,", node);
    if (host->keys->ticket.count && host->groups[0]->applied_index == 0)
        host_fail(host, -SKEIN_EREFUSED,
                  "%s does not admit this node: %s; get a new ticket with skein "
                  "cluster invite, and start with an empty data directory",
                  judge, link_verdict_text(verdict));
}

bool
replica_has_key(const struct replica *replica)
{
    return replica->host->keys->own != NULL;
}

/* ---- issuing ---- */

static bool
is_data_node(const struct host *host, uint32_t node)
{
    struct fence_guard *guard = host->groups[0]->fence.guard;
    return guard && guard->is_taken(guard, node);
}

/* Picks a node number that no member, data node or open ticket has, or returns 0. The search begins
 * after this process's last invitation, whose number may not be in the log. */
static uint32_t
next_number(const struct host *host, const struct roster *roster, const struct open_tickets *open)
{
    uint32_t node = roster->peers[roster->count - 1].node;
    if (host->keys->last_invited > node)
        node = host->keys->last_invited;
    for (uint32_t tried = 0; tried < UINT16_MAX; tried++) {
        node = node % UINT16_MAX + 1;
        if (!roster_find(roster, node) && !open_tickets_hold(open, node) &&
            !is_data_node(host, node))
            return node;
    }
    return 0;
}

/* Ticket ids come from the wall clock, so that different leaders issue different ids. An id always
 * exceeds all known ids, even if the clock is slow. */
static uint64_t
next_id(const struct host *host, const struct roster *roster, const struct open_tickets *open)
{
    uint64_t id = MAX(MAX(host->keys->last_ticket, open->last_id), roster->ticket_floor);
    for (uint32_t i = 0; i < roster->count; i++)
        if (roster_at(roster, i)->ticket > id)
            id = roster_at(roster, i)->ticket;
    return skein_wall_ns() > id ? skein_wall_ns() : id + 1;
}

static const char *
object(const struct host *host, const struct replica_invitation *invitation)
{
    const struct roster *roster = members_roster(host->groups[0]);
    const struct replica_peer *self = roster_find(roster, host->options.node);
    if (is_data_node(host, invitation->invited.node))
        return "a data node has that number; choose another";
    if (!host->keys->own || !self || !replica_key_is_set(&self->key))
        return "tickets need a cluster whose members have keys (see skein-keys(7))";
    if (!skein_public_key_equal(&self->key, &host->keys->own->key))
        return "the leader's new key is not recorded yet: try again";
    if (invitation->valid_s == 0 || invitation->valid_s > REPLICA_TICKET_VALID_S_MAX)
        return "a ticket must be valid for 1 second to 30 days";
    if (replica_key_is_set(&invitation->invited.key))
        return "a ticket names no key: a node whose key is known needs only skein cluster add";
    if (roster->count == REPLICA_NODES_MAX)
        return "the cluster is full: remove a member first";
    for (uint32_t i = 0; i < roster->count; i++)
        if (roster_at(roster, i)->node == invitation->invited.node ||
            peer_same_place(roster_at(roster, i), &invitation->invited))
            return "a member has that number or address already";
    return NULL;
}

/* Refuses to choose a node number that cannot be recorded, because the next leader would choose the
 * same number. */
static int
refuse_to_choose(char out_why[512])
{
    snprintf(out_why, 512,
             "the cluster already has %u tokens, grants and users, so it cannot record a ticket's "
             "number; name the new node's number, or delete one of those",
             REGISTRY_RECORD_COUNT_MAX);
    return -SKEIN_EINVALID;
}

static int
issue(struct replica *replica, const struct replica_invitation *invitation,
      struct wire_writer *out_ticket, struct open_ticket *out_open, char out_why[512])
{
    struct host *host = replica->host;
    const struct roster *roster = members_roster(host->groups[0]);
    if (!replica_leads(host->groups[0])) {
        snprintf(out_why, 512, "this node does not lead");
        return -SKEIN_ENOTLEADER;
    }
    const char *objection = object(host, invitation);
    if (objection) {
        snprintf(out_why, 512, "%s", objection);
        return -SKEIN_EINVALID;
    }
    const struct replica_relays *relays = link_relays(host->link);
    if (relays && invitation->invited.addr.port == 0 &&
        relay_users_are_barred(host, roster, out_why))
        return -SKEIN_EINVALID;
    const struct open_tickets open = open_tickets_read(host->groups[0]);
    struct ticket ticket = {.group_count = host->group_count,
                            .id = next_id(host, roster, &open),
                            .expiry_s = replica_cluster_time_ms(host->groups[0]) / 1000 +
                                        invitation->valid_s,
                            .tick_ns = host->options.tick_ns,
                            .election_ticks = host->options.election_ticks,
                            .learner = invitation->learner,
                            .over_tcp = host->keys->own->over_tcp,
                            .issuer = host->options.node,
                            .invited = invitation->invited,
                            .members.count = roster->count};
    if (relays)
        ticket.relays = *relays;
    if (ticket.invited.node == 0)
        ticket.invited.node = host->keys->last_invited = next_number(host, roster, &open);
    if (ticket.invited.node == 0) {
        snprintf(out_why, 512, "open tickets have all node numbers; name one, or let them expire");
        return -SKEIN_EINVALID;
    }
    *out_open = (struct open_ticket){ticket.invited.node, ticket.id, ticket.expiry_s,
                                     .may_share = invitation->invited.node != 0};
    memcpy(ticket.cluster, host->identity.map.cluster, sizeof ticket.cluster);
    memcpy(ticket.name, host->identity.name, sizeof ticket.name);
    for (uint32_t i = 0; i < roster->count; i++) {
        ticket.members.peers[i] = *roster_at(roster, i);
        ticket.members.peers[i].ticket = 0;
        ticket.members.peers[i].to_promote = false;
    }
    host->keys->last_ticket = ticket.id;
    ticket_encode(out_ticket, &ticket, host->keys->own);
    obs_log(OBS_INFO, "replica", "ticket issued", "node=%u for=%u valid_s=%" PRIu64,
            host->options.node, ticket.invited.node, invitation->valid_s);
    return 0;
}

int
replica_invite(struct replica *replica, const struct replica_invitation *invitation,
               struct wire_writer *out_ticket, char out_why[512])
{
    struct open_ticket open;
    return issue(replica, invitation, out_ticket, &open, out_why);
}

static void
warn_unrecorded(const struct host *host, const struct open_ticket *open, int rc)
{
    obs_log(OBS_WARN, "replica", "a ticket's number is not recorded, so it may be given again",
            "node=%u for=%u error=%s", host->options.node, open->node, skein_error_name(rc));
}

int
replica_invite_durably(struct replica *replica, const struct replica_invitation *invitation,
                       struct wire_writer *out_ticket, char out_why[512], uint64_t deadline_ns)
{
    struct open_ticket open;
    size_t begin = out_ticket->count;
    int rc;
    /* Recording the ticket needs the registry, whose first use waits until every member has
     * reported its edition. Allow only half of the time for that, so that the ticket can still be
     * issued without a record before the deadline. */
    uint64_t now_ns = skein_now_ns();
    if (replica->host->groups[0]->edition.log < REPLICA_EDITION_CONTROL && deadline_ns > now_ns)
        deadline_ns = now_ns + (deadline_ns - now_ns) / 2;
    /* Retry with another number if a deposed leader has recorded the same number meanwhile. */
    do {
        out_ticket->count = begin;
        rc = issue(replica, invitation, out_ticket, &open, out_why);
        if (rc < 0)
            return rc;
        rc = open_tickets_record(replica->host->groups[0], &open, deadline_ns);
    } while (rc == -SKEIN_EEXIST);
    if (rc == -SKEIN_EAGAIN && !open.may_share) {
        out_ticket->count = begin;
        return refuse_to_choose(out_why);
    }
    /*
     * Issue the ticket without a record in two cases. If the edition cannot rise because a member
     * is down, that member must remain replaceable. If the registry is full, a node number that the
     * operator chose needs no record.
     */
    bool is_unrecorded = rc == -SKEIN_EFORMAT || rc == -SKEIN_EAGAIN;
    if (is_unrecorded)
        warn_unrecorded(replica->host, &open, rc);
    if (rc == 0 || is_unrecorded)
        return 0;
    out_ticket->count = begin;
    snprintf(out_why, 512,
             "no ticket was made, because its number could not be recorded (%s); try again",
             skein_error_text(rc));
    return rc;
}
