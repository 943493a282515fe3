/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/membership/roster.h"

#include <string.h>

#include "net/addr.h"
#include "replica/membership/indexes.h"
#include "replica/membership/peers.h"
#include "skein/error.h"

#define VERSION_PLAIN 1
#define VERSION_KEYS 2

#define HAS_KEY 1u
#define HAS_TICKET 2u
#define TO_PROMOTE 4u

const struct replica_peer *
roster_find(const struct roster *roster, uint32_t node)
{
    for (uint32_t i = 0; i < roster->count; i++)
        if (roster_at(roster, i)->node == node)
            return roster_at(roster, i);
    return NULL;
}

bool
roster_put(struct roster *roster, const struct replica_peer *peer)
{
    uint32_t at = 0;
    while (at < roster->count && roster->peers[at].node < peer->node)
        at++;
    if (at == roster->count || roster->peers[at].node != peer->node) {
        if (roster->count == REPLICA_NODES_MAX)
            return false;
        memmove(&roster->peers[at + 1], &roster->peers[at],
                (roster->count++ - at) * sizeof(roster->peers[0]));
    }
    roster->peers[at] = *peer;
    return true;
}

void
roster_put_missing(struct roster *roster, const struct roster *more)
{
    for (uint32_t i = 0; i < more->count; i++)
        if (!roster_find(roster, roster_at(more, i)->node))
            (void)roster_put(roster, roster_at(more, i));
}

void
roster_drop(struct roster *roster, uint32_t node)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < roster->count; i++)
        if (roster_at(roster, i)->node != node)
            roster->peers[kept++] = *roster_at(roster, i);
        else if (roster_at(roster, i)->ticket > roster->ticket_floor)
            roster->ticket_floor = roster_at(roster, i)->ticket;
    roster->count = kept;
}

static bool
same_address(const struct skein_addr *a, const struct skein_addr *b)
{
    return a->port == b->port && memcmp(a->ip, b->ip, sizeof a->ip) == 0;
}

bool
roster_equal(const struct roster *a, const struct roster *b)
{
    if (a->count != b->count)
        return false;
    for (uint32_t i = 0; i < a->count; i++) {
        const struct replica_peer *x = roster_at(a, i), *y = &b->peers[i];
        if (x->node != y->node || !same_address(&x->addr, &y->addr) ||
            strcmp(x->host, y->host) != 0 || !skein_public_key_equal(&x->key, &y->key) ||
            x->ticket != y->ticket || x->to_promote != y->to_promote)
            return false;
    }
    return true;
}

bool
roster_ticket_is_used(const struct roster *roster, uint64_t ticket)
{
    for (uint32_t i = 0; i < roster->count; i++)
        if (roster_at(roster, i)->ticket == ticket)
            return true;
    return ticket <= roster->ticket_floor;
}

void
roster_succeed(struct roster *roster, const struct roster *next)
{
    uint64_t floor =
        roster->ticket_floor > next->ticket_floor ? roster->ticket_floor : next->ticket_floor;
    for (uint32_t i = 0; i < roster->count; i++)
        if (roster_at(roster, i)->ticket > floor &&
            !roster_ticket_is_used(next, roster_at(roster, i)->ticket))
            floor = roster_at(roster, i)->ticket;
    *roster = *next;
    roster->ticket_floor = floor;
}

static uint8_t
flags_of(const struct replica_peer *peer)
{
    return (replica_key_is_set(&peer->key) ? HAS_KEY : 0) | (peer->ticket ? HAS_TICKET : 0) |
           (peer->to_promote ? TO_PROMOTE : 0);
}

bool
roster_is_plain(const struct roster *roster)
{
    for (uint32_t i = 0; i < roster->count; i++)
        if (flags_of(roster_at(roster, i)) || roster_at(roster, i)->host[0])
            return false;
    return roster->ticket_floor == 0;
}

bool
roster_drop_names(struct roster *roster)
{
    for (uint32_t i = 0; i < roster->count; i++) {
        const struct replica_peer *peer = roster_at(roster, i);
        if (flags_of(peer) || (peer->host[0] && net_addr_is_unspecified(&peer->addr)))
            return false;
    }
    for (uint32_t i = 0; i < roster->count && roster->ticket_floor == 0; i++)
        memset(roster_at(roster, i)->host, 0, REPLICA_HOST_BYTES);
    return roster->ticket_floor == 0;
}

static void
encode_extension(struct wire_writer *out, const struct replica_peer *peer)
{
    uint8_t flags = flags_of(peer);
    size_t host_bytes = strlen(peer->host);
    wire_put_u8(out, flags);
    if (flags & HAS_KEY)
        wire_put_raw(out, peer->key.bytes, sizeof peer->key.bytes);
    if (flags & HAS_TICKET)
        wire_put_u64(out, peer->ticket);
    wire_put_u8(out, (uint8_t)host_bytes);
    wire_put_raw(out, peer->host, host_bytes);
}

void
roster_encode(struct wire_writer *out, const struct roster *roster)
{
    bool plain = roster_is_plain(roster);
    wire_put_u8(out, plain ? VERSION_PLAIN : VERSION_KEYS);
    wire_put_u8(out, (uint8_t)roster->count);
    for (uint32_t i = 0; i < roster->count; i++) {
        const struct replica_peer *peer = roster_at(roster, i);
        wire_put_u32(out, peer->node);
        wire_put_raw(out, peer->addr.ip, sizeof peer->addr.ip);
        wire_put_u16(out, peer->addr.port);
        if (!plain)
            encode_extension(out, peer);
    }
    if (!plain)
        wire_put_u64(out, roster->ticket_floor);
}

static bool
decode_extension(struct wire_reader *in, struct replica_peer *peer)
{
    uint8_t flags = wire_get_u8(in);
    const uint8_t *key = flags & HAS_KEY ? wire_get_raw(in, sizeof peer->key.bytes) : NULL;
    if (key)
        memcpy(peer->key.bytes, key, sizeof peer->key.bytes);
    peer->ticket = flags & HAS_TICKET ? wire_get_u64(in) : 0;
    peer->to_promote = flags & TO_PROMOTE;
    uint8_t host_bytes = wire_get_u8(in);
    const char *host = (const char *)wire_get_raw(in, host_bytes);
    if (in->failed || flags != flags_of(peer))
        return false;
    if (host_bytes && !replica_host_is_valid(host, host_bytes))
        return false;
    memcpy(peer->host, host, host_bytes);
    return true;
}

int
roster_decode(struct bytes data, struct roster *out_roster)
{
    struct wire_reader in = wire_reader_of(data.data, data.count);
    struct roster roster = {0};
    uint8_t version = wire_get_u8(&in);
    uint8_t count = wire_get_u8(&in);
    if (in.failed || version < VERSION_PLAIN || version > VERSION_KEYS || count == 0 ||
        count > REPLICA_NODES_MAX)
        return -SKEIN_EPROTO;
    for (uint32_t i = 0; i < count; i++) {
        struct replica_peer *peer = &roster.peers[roster.count++];
        peer->node = wire_get_u32(&in);
        const uint8_t *ip = wire_get_raw(&in, sizeof(peer->addr.ip));
        peer->addr.port = wire_get_u16(&in);
        if (in.failed || peer->node == 0 || peer->node > UINT16_MAX ||
            (i > 0 && peer[-1].node >= peer->node))
            return -SKEIN_EPROTO;
        memcpy(peer->addr.ip, ip, sizeof(peer->addr.ip));
        if (version == VERSION_KEYS && !decode_extension(&in, peer))
            return -SKEIN_EPROTO;
    }
    if (version == VERSION_KEYS)
        roster.ticket_floor = wire_get_u64(&in);
    if (!wire_done(&in))
        return -SKEIN_EPROTO;
    *out_roster = roster;
    return 0;
}
