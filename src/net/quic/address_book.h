/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_QUIC_ADDRESS_BOOK_H
#define NET_QUIC_ADDRESS_BOOK_H

#include "net/quic/internal.h"

/*
 * The address book caches the addresses at which an endpoint has last found its peers, so that the
 * endpoint needs a relay only for the first contact. A wrong address is harmless, because the
 * handshake verifies the peer's key. Only a key that this endpoint has dialed gets an entry, so
 * unknown peers cannot evict entries.
 */

/* The kinds of addresses, in the order in which a dial tries them. */
enum quic_address_kind {
    QUIC_ADDRESS_DIALED, /* the last direct path of an outgoing connection */
    /* The last direct path of an incoming connection. It may lead to a tool that uses the peer's
     * key, rather than to the peer. */
    QUIC_ADDRESS_ACCEPTED,
    QUIC_ADDRESS_INSIDE_V4, /* the peer's local addresses, as the peer reports them */
    QUIC_ADDRESS_INSIDE_V6,
    QUIC_ADDRESS_OBSERVED, /* where a relay sees the peer */
    QUIC_ADDRESS_KIND_COUNT
};

static inline bool
quic_addr_is_v4(const struct skein_addr *addr)
{
    return wire_load(addr->ip, 8) == 0 && wire_load(addr->ip + 8, 4) == 0xffff0000;
}

/* Whether the endpoint's socket could send to @addr. */
bool quic_addr_is_usable(const struct skein_quic *quic, const struct skein_addr *addr);

/* Makes an entry for @key, or keeps its entry from being displaced. */
void quic_book_touch(struct skein_quic *quic, const struct skein_public_key *key);
void quic_book_note(struct skein_quic *quic, const struct skein_public_key *key,
                    enum quic_address_kind kind, const struct skein_addr *addr);
/* Records the remote address of an established connection, unless the connection is relayed. */
void quic_book_note_path(const struct skein_quic_conn *conn);
/* Returns the remembered address of this kind for @key. Its port is 0 if there is none. */
struct skein_addr quic_book_get(const struct skein_quic *quic, const struct skein_public_key *key,
                                enum quic_address_kind kind);
void quic_book_close(struct skein_quic *quic);

#endif
