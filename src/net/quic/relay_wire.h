/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_QUIC_RELAY_WIRE_H
#define NET_QUIC_RELAY_WIRE_H

#include "skein/key.h"

/*
 * A relay and its clients exchange QUIC datagrams:
 *
 *     kind (1 byte) | key (32) | body
 *
 * A client names the addressee. The relay replaces that with the key that the sender's connection
 * was authenticated with. Clients ignore kinds that they do not know.
 */

#define RELAY_PROTOCOL "skein-relay/1"
#define RELAY_HEADER_BYTES (1 + SKEIN_PUBLIC_KEY_BYTES)
#define RELAY_BODY_BYTES_MAX 1200
#define RELAY_ADDR_BYTES 18 /* IPv6 or mapped IPv4, then the port, most significant byte first */

enum relay_kind {
    RELAY_PACKET, /* the body is opaque to the relay */
    /* These are sent without a body. The relay adds the sender's address as it sees it. */
    RELAY_CALL,   /* "open your NAT for me" */
    RELAY_ANSWER, /* "it is open" */
};

#endif
