/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_TICKET_H
#define REPLICA_TICKET_H

#include "replica/membership/bootstrap.h"
#include "replica/membership/relays.h"
#include "replica/membership/roster.h"

/*
 * An invitation into a cluster: everything that a new node needs, signed by a member.
 *
 *   u8 version 1 | u8 flags (1 stays a learner, 2 TLS over TCP) | 16 bytes cluster id | u64 id
 *   | u64 expiry in seconds since 1970 | u32 groups | u16 issuer | u16 node
 *   | u8 bytes | cluster name | u8 bytes | the node's address as text, or nothing
 *   | a roster of the members | 64 bytes signature of "skein ticket" and all that precedes it
 *
 * A ticket with relays has version 2, and before the roster:
 *
 *   u8 count | count x (32 bytes key | u8 bytes | address as text)
 *
 * A ticket has no use for its roster's ticket_floor, and releases before 0.8.0 ignore it. So that
 * field carries the issuer's timing, as tick_ns << 16 | election_ticks, or is 0.
 *
 * Its text is "skein-" and those bytes in base64url without padding (RFC 4648).
 */

#define TICKET_BYTES_MAX (42u + BOOTSTRAP_NAME_BYTES_MAX + 1u + 256u + ROSTER_BYTES_MAX + 64u)
#define TICKET_TEXT_BYTES (sizeof "skein-" + (TICKET_BYTES_MAX + 2) / 3 * 4)

struct ticket {
    uint8_t cluster[16];
    char name[BOOTSTRAP_NAME_BYTES_MAX + 1];
    uint32_t group_count;
    uint64_t id; /* Never 0, and higher than the id of every ticket that the issuer knew of. */
    uint64_t expiry_s;
    /* The issuer's timing options. Both are 0 if the ticket does not carry them. */
    uint64_t tick_ns;
    uint32_t election_ticks;
    bool learner;
    bool over_tcp;
    uint32_t issuer;             /* the node number of the member that issued the ticket */
    struct replica_peer invited; /* the new node's number, and its address unless the port is 0 */
    struct roster members;
    struct replica_relays relays;
};

/* ticket_encode - append the bytes of @ticket, signed with the current key of @keys. If the relays
 * leave no space for the members' host names, those members are listed by their keys alone. */
void ticket_encode(struct wire_writer *out, const struct ticket *ticket,
                   const struct replica_keys *keys);
/* ticket_decode - decode a ticket from untrusted bytes, without checking its signature.
 * **Returns** 0; -SKEIN_EFORMAT if it is of a later version; -SKEIN_EPROTO if it is malformed. */
int ticket_decode(struct bytes data, struct ticket *out_ticket) SKEIN_MUST_CHECK;
/* ticket_is_signed_by - whether @data bears the signature of @key. ticket_decode must have accepted
 * @data. */
bool ticket_is_signed_by(struct bytes data, const struct skein_public_key *key,
                         bool (*verify)(const struct skein_public_key *key, const void *data,
                                        size_t count,
                                        const uint8_t signature[SKEIN_SIGNATURE_BYTES]));

/* ticket_format - convert an encoded ticket of at most TICKET_BYTES_MAX bytes to its text form. */
void ticket_format(struct bytes data, char out_text[TICKET_TEXT_BYTES]);
/*
 * ticket_parse - read @count bytes of text, and check that its issuer has signed it. A byte order
 * mark and white space anywhere are ignored, because mail and terminals wrap long lines.
 * **Ownership**: bytes_unref @out_data. **Returns** 0; as ticket_decode, with a line in @out_why.
 */
int ticket_parse(const char *text, size_t count, struct ticket *out_ticket, struct bytes *out_data,
                 char out_why[256]) SKEIN_MUST_CHECK;

#endif
