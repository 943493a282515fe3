/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_QUIC_RELAY_WIRE_H
#define NET_QUIC_RELAY_WIRE_H

#include <string.h>

#include "skein/key.h"
#include "skein/socket.h"

/*
 * A relay and its clients exchange QUIC datagrams:
 *
 *     kind (1 byte) | key (32) | body
 *
 * A client names the addressee. The relay replaces that with the key that the sender's connection
 * was authenticated with. Clients ignore kinds that they do not know.
 *
 * In version 2 the client first sends a hello on a stream, and ends that stream:
 *
 *     tag (4) | credential
 *
 * The relay answers with the ID and the mask of a channel (relay_channel.c), or closes the
 * connection with RELAY_CLOSE_REFUSED plus a reason. A client whose tag is not 0 only dials, and
 * all its connection IDs begin with the tag.
 */

#define RELAY_PROTOCOL "skein-relay/1"
#define RELAY_PROTOCOL_HELLO "skein-relay/2"
#define RELAY_TAG_BYTES 4
#define RELAY_CLOSE_REPLACED 1
#define RELAY_CLOSE_BUSY 2
#define RELAY_CLOSE_NOT_READY 3
#define RELAY_CLOSE_REFUSED 256
#define RELAY_HEADER_BYTES (1 + SKEIN_PUBLIC_KEY_BYTES)
#define RELAY_BODY_BYTES_MAX 1200
#define RELAY_ADDR_BYTES 18 /* IPv6 or mapped IPv4, then the port, most significant byte first */

enum relay_kind {
    RELAY_PACKET, /* the body is opaque to the relay */
    /* These are sent without a body. The relay adds the sender's address as it sees it. */
    RELAY_CALL,   /* "open your NAT for me" */
    RELAY_ANSWER, /* "it is open" */
};

/* The size of the message in which a client tells a peer its local address: a zero byte and then
 * the address. It travels as the body of a RELAY_PACKET, so that a relay of any version forwards
 * it. The receiver recognizes it by this size, which is too small for a QUIC packet. A client with
 * both IPv4 and IPv6 sends two such messages. */
#define RELAY_INSIDE_BYTES (1 + RELAY_ADDR_BYTES)

static inline void
relay_addr_store(uint8_t out[RELAY_ADDR_BYTES], const struct skein_addr *addr)
{
    memcpy(out, addr->ip, sizeof(addr->ip));
    out[16] = (uint8_t)(addr->port >> 8);
    out[17] = (uint8_t)addr->port;
}

static inline struct skein_addr
relay_addr_load(const uint8_t data[RELAY_ADDR_BYTES])
{
    struct skein_addr addr = {.port = (uint16_t)(data[16] << 8 | data[17])};
    memcpy(addr.ip, data, sizeof(addr.ip));
    return addr;
}

#endif
