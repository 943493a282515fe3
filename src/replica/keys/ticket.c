/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/keys/ticket.h"

#include <stdio.h>
#include <string.h>

#include "base/text/base64.h"
#include "base/text/utf8.h"
#include "base/units.h"
#include "replica/membership/peers.h"
#include "replica/options.h"
#include "replica/membership/relays.h"
#include "skein/error.h"

#define TICKET_VERSION 1
#define TICKET_VERSION_RELAYS 2
#define STAYS_LEARNER 1u
#define OVER_TCP 2u
#define ELECTION_TICKS_BITS 16

static const char prefix[] = "skein-";
/* This prefix is signed along with a ticket. The same key signs handshakes and endorsements, whose
 * signatures must never be valid for a ticket. */
static const char context[] = "skein ticket";

static void
put_text(struct wire_writer *out, const char *text)
{
    wire_put_u8(out, (uint8_t)strlen(text));
    wire_put_raw(out, text, strlen(text));
}

static bool
get_text(struct wire_reader *in, char *out_text, size_t text_bytes)
{
    uint8_t count = wire_get_u8(in);
    const uint8_t *text = wire_get_raw(in, count);
    if (in->failed || count >= text_bytes || memchr(text, 0, count))
        return false;
    memcpy(out_text, text, count);
    out_text[count] = '\0';
    return true;
}

static void
put_relays(struct wire_writer *out, const struct replica_relays *relays)
{
    char place[REPLICA_RELAY_PLACE_BYTES];
    wire_put_u8(out, (uint8_t)relays->count);
    for (uint32_t i = 0; i < relays->count; i++) {
        wire_put_raw(out, relays->list[i].key.bytes, SKEIN_PUBLIC_KEY_BYTES);
        put_text(out, replica_relays_format_place(relays, i, place));
    }
}

static bool
get_relays(struct wire_reader *in, struct replica_relays *relays)
{
    char place[REPLICA_RELAY_PLACE_BYTES], reason[128];
    uint8_t count = wire_get_u8(in);
    if (count == 0 || count > REPLICA_RELAYS_MAX)
        return false;
    for (; relays->count < count; relays->count++) {
        struct replica_peer *relay = &relays->list[relays->count];
        const uint8_t *key = wire_get_raw(in, sizeof relay->key.bytes);
        if (!get_text(in, place, sizeof place) ||
            replica_relays_parse_place(place, relays, relays->count, reason) < 0)
            return false;
        memcpy(relay->key.bytes, key, sizeof relay->key.bytes);
        if (!replica_key_is_set(&relay->key) || replica_relays_find(relays, &relay->key))
            return false;
    }
    return true;
}

/* Appends the member list, and drops host names until the ticket fits its size limit. The new node
 * reaches a member without a name through a relay, until it learns the name from the log. */
static void
put_members(struct wire_writer *body, const struct ticket *ticket)
{
    const size_t bytes_max = sizeof context - 1 + TICKET_BYTES_MAX - SKEIN_SIGNATURE_BYTES;
    struct roster members = ticket->members;
    size_t begin = body->count;
    skein_assert(ticket->election_ticks <= REPLICA_ELECTION_TICKS_MAX);
    members.ticket_floor = ticket->tick_ns << ELECTION_TICKS_BITS | ticket->election_ticks;
    roster_encode(body, &members);
    for (uint32_t i = members.count; body->count > bytes_max;) {
        skein_assert(i > 0); /* dropping all names frees more than the longest relay list needs */
        struct replica_peer *member = &members.peers[--i];
        if (member->host[0])
            member->addr = (struct skein_addr){0};
        member->host[0] = '\0';
        body->count = begin;
        roster_encode(body, &members);
    }
}

void
ticket_encode(struct wire_writer *out, const struct ticket *ticket, const struct replica_keys *keys)
{
    struct wire_writer body = {0};
    char place[REPLICA_PLACE_BYTES];
    wire_put_raw(&body, context, sizeof context - 1);
    wire_put_u8(&body, ticket->relays.count ? TICKET_VERSION_RELAYS : TICKET_VERSION);
    wire_put_u8(&body, (ticket->learner ? STAYS_LEARNER : 0) | (ticket->over_tcp ? OVER_TCP : 0));
    wire_put_raw(&body, ticket->cluster, sizeof ticket->cluster);
    wire_put_u64(&body, ticket->id);
    wire_put_u64(&body, ticket->expiry_s);
    wire_put_u32(&body, ticket->group_count);
    wire_put_u16(&body, (uint16_t)ticket->issuer);
    wire_put_u16(&body, (uint16_t)ticket->invited.node);
    put_text(&body, ticket->name);
    put_text(&body, ticket->invited.addr.port ? replica_place_format(&ticket->invited, place) : "");
    if (ticket->relays.count)
        put_relays(&body, &ticket->relays);
    put_members(&body, ticket);
    wire_put_raw(out, body.data + sizeof context - 1, body.count - (sizeof context - 1));
    keys->sign(keys, false, body.data, body.count, wire_put_space(out, SKEIN_SIGNATURE_BYTES));
    wire_writer_deinit(&body);
}

/* Extracts the issuer's tick length and election ticks from the roster's ticket_floor field
 * (ticket.h). Values that the command line would not accept are ignored. */
static void
take_timing(struct ticket *ticket)
{
    uint64_t tick_ns = ticket->members.ticket_floor >> ELECTION_TICKS_BITS;
    uint32_t election_ticks = ticket->members.ticket_floor & ((1u << ELECTION_TICKS_BITS) - 1);
    ticket->members.ticket_floor = 0;
    if (tick_ns < MS_NS || tick_ns > REPLICA_TICK_MS_MAX * MS_NS ||
        election_ticks < REPLICA_ELECTION_TICKS_MIN || election_ticks > REPLICA_ELECTION_TICKS_MAX)
        return;
    ticket->tick_ns = tick_ns;
    ticket->election_ticks = election_ticks;
}

static bool
makes_sense(const struct ticket *ticket)
{
    const struct replica_peer *issuer = roster_find(&ticket->members, ticket->issuer);
    return ticket->id && ticket->name[0] && ticket->group_count >= 1 &&
           ticket->group_count <= REPLICA_GROUPS_MAX && issuer &&
           replica_key_is_set(&issuer->key) && ticket->invited.node &&
           !roster_find(&ticket->members, ticket->invited.node) &&
           ticket->members.count < REPLICA_NODES_MAX;
}

int
ticket_decode(struct bytes data, struct ticket *out_ticket)
{
    char place[REPLICA_PLACE_BYTES], reason[128];
    if (data.count <= SKEIN_SIGNATURE_BYTES || data.count > TICKET_BYTES_MAX)
        return -SKEIN_EPROTO;
    struct wire_reader in = wire_reader_of(data.data, data.count - SKEIN_SIGNATURE_BYTES);
    uint8_t version = wire_get_u8(&in), flags = wire_get_u8(&in);
    if (version != TICKET_VERSION && version != TICKET_VERSION_RELAYS)
        return version > TICKET_VERSION ? -SKEIN_EFORMAT : -SKEIN_EPROTO;
    *out_ticket = (struct ticket){.learner = flags & STAYS_LEARNER, .over_tcp = flags & OVER_TCP};
    const uint8_t *cluster = wire_get_raw(&in, sizeof out_ticket->cluster);
    out_ticket->id = wire_get_u64(&in);
    out_ticket->expiry_s = wire_get_u64(&in);
    out_ticket->group_count = wire_get_u32(&in);
    out_ticket->issuer = wire_get_u16(&in);
    out_ticket->invited.node = wire_get_u16(&in);
    if ((flags & ~(STAYS_LEARNER | OVER_TCP)) ||
        !get_text(&in, out_ticket->name, sizeof out_ticket->name) ||
        !get_text(&in, place, sizeof place) ||
        (place[0] && replica_place_parse(place, &out_ticket->invited, reason) < 0) ||
        (version == TICKET_VERSION_RELAYS && !get_relays(&in, &out_ticket->relays)) ||
        roster_decode(bytes_borrow(in.at, wire_left(&in)), &out_ticket->members) < 0)
        return -SKEIN_EPROTO;
    memcpy(out_ticket->cluster, cluster, sizeof out_ticket->cluster);
    take_timing(out_ticket);
    return makes_sense(out_ticket) ? 0 : -SKEIN_EPROTO;
}

bool
ticket_is_signed_by(struct bytes data, const struct skein_public_key *key,
                    bool (*verify)(const struct skein_public_key *key, const void *data,
                                   size_t count, const uint8_t signature[SKEIN_SIGNATURE_BYTES]))
{
    struct wire_writer body = {0};
    size_t count = data.count - SKEIN_SIGNATURE_BYTES;
    wire_put_raw(&body, context, sizeof context - 1);
    wire_put_raw(&body, data.data, count);
    bool good = replica_key_is_set(key) && verify(key, body.data, body.count, data.data + count);
    wire_writer_deinit(&body);
    return good;
}

void
ticket_format(struct bytes data, char out_text[TICKET_TEXT_BYTES])
{
    skein_assert(data.count <= TICKET_BYTES_MAX);
    memcpy(out_text, prefix, sizeof prefix - 1);
    base64_encode(data.data, data.count, out_text + sizeof prefix - 1);
    out_text[strcspn(out_text, "=")] = '\0';
    for (char *c = out_text; (c = strpbrk(c, "+/"));)
        *c = *c == '+' ? '-' : '_';
}

/* Returns what is wrong with the text, or NULL. */
static const char *
read_text(const char *text, size_t count, struct wire_writer *out)
{
    char digits[TICKET_TEXT_BYTES];
    size_t length = 0, begin = sizeof prefix - 1;
    for (size_t i = utf8_mark_bytes(text, count); i < count; i++) {
        if (length == sizeof digits)
            return "it is too long";
        if (!memchr(" \t\r\n", text[i], 4))
            digits[length++] = text[i];
    }
    if (length < begin || memcmp(digits, prefix, begin) != 0)
        return "it does not begin with \"skein-\"";
    for (size_t i = begin; i < length; i++)
        if (digits[i] == '-' || digits[i] == '_')
            digits[i] = digits[i] == '-' ? '+' : '/';
    ssize_t bytes = base64_decode(digits + begin, length - begin,
                                  wire_put_space(out, TICKET_BYTES_MAX), TICKET_BYTES_MAX);
    out->count = bytes < 0 ? 0 : (size_t)bytes;
    return bytes < 0 ? "it is cut short, or has characters that do not belong to it" : NULL;
}

int
ticket_parse(const char *text, size_t count, struct ticket *out_ticket, struct bytes *out_data,
             char out_why[256])
{
    struct wire_writer out = {0};
    const char *why = read_text(text, count, &out);
    struct bytes data = bytes_borrow(out.data, out.count);
    int rc = why ? -SKEIN_EPROTO : ticket_decode(data, out_ticket);
    if (rc == 0 &&
        !ticket_is_signed_by(data, &roster_find(&out_ticket->members, out_ticket->issuer)->key,
                             skein_public_key_verify))
        rc = -SKEIN_EPROTO;
    if (rc == 0)
        *out_data = bytes_copy(out.data, out.count);
    else if (rc == -SKEIN_EFORMAT)
        snprintf(out_why, 256, "the ticket is from a newer version of Skein; use that version");
    else
        snprintf(out_why, 256,
                 "this is not a ticket: %s; copy the whole line that skein cluster invite printed",
                 why ? why : "it is cut short or was changed");
    wire_writer_deinit(&out);
    return rc;
}
