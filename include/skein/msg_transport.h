/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_MSG_TRANSPORT_H
#define SKEIN_MSG_TRANSPORT_H

#include <stdbool.h>
#include <stdint.h>

#include "skein/msg.h"
#include "skein/stream.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * A transport turns the address in a URL into streams (skein/stream.h). The socket adds everything
 * else: hooks, dialects, queues and reconnection.
 *
 *     static const struct skein_msg_transport serial = {.scheme = "serial", .listen = ...};
 *     rc = skein_msg_transport_register(&serial);
 *     rc = skein_msg_connect(socket, "serial://ttyS0", NULL, why);
 *
 * The endpoint option `transport` selects a transport without registering it.
 *
 * Over WebSocket, SP has no greeting and no length prefix, and one SP message is one WebSocket
 * message. If skein_stream_protocol of a stream ends in ".sp.nanomsg.org", the socket therefore
 * speaks SP and skips the greeting. It still reads and writes each message behind a big-endian
 * 64-bit length, which the transport converts to and from the boundaries of WebSocket messages. A
 * write may hold several messages or end within one.
 */

/* What a transport is told about an endpoint. It stays valid and unchanged until the endpoint is
 * closed. */
struct skein_msg_place {
    const char *address; /* the URL after "://" */
    const void *options; /* the endpoint's transport_options */
    bool listens;
    enum skein_msg_dialect dialect; /* of a dialer */
    unsigned dialect_mask;          /* 1 << dialect for each dialect that the endpoint may speak */
    /* The listening side's SP subprotocol, such as "rep.sp.nanomsg.org", on both sides. */
    const char *sp_protocol;
    struct skein_msg_socket *socket; /* only for the helpers below */
    uint64_t reserved[4];
};

/*
 * All functions run in fibers of the socket's shard, and all but `check` may suspend. They return 0
 * or a negative code, and must return when their fiber is cancelled. A function that fails may
 * explain the cause in @out_why; the socket adds the URL.
 */
struct skein_msg_transport {
    const char *scheme;
    bool sp_ipc_framing; /* SP puts a type byte before each length, as it does on Unix sockets */

    /* Rejects a malformed address or options with -SKEIN_EINVALID, before listen or the first
     * connect. May be NULL. */
    int (*check)(const struct skein_msg_place *place, char out_why[SKEIN_WHY_BYTES_MAX]);
    /* One attempt to connect, including the transport's own handshake. */
    int (*connect)(const struct skein_msg_place *place, struct skein_stream **out_stream,
                   char out_why[SKEIN_WHY_BYTES_MAX], uint64_t deadline_ns);

    /* @out_address arrives as a copy of the address; overwrite it if a port was picked. */
    int (*listen)(const struct skein_msg_place *place, void **out_listener,
                  char out_address[SKEIN_MSG_URL_BYTES], char out_why[SKEIN_WHY_BYTES_MAX]);
    /* Waits for the next connection. After an error the socket pauses and calls it again. */
    int (*accept)(void *listener, struct skein_stream **out_stream);
    /* The transport's handshake on an accepted stream, in the connection's own fiber, so that a
     * slow client delays nobody else. It may replace *@stream. After an error the socket closes
     * *@stream unless that is NULL. May be NULL. */
    int (*prepare)(void *listener, struct skein_stream **stream, char out_why[SKEIN_WHY_BYTES_MAX],
                   uint64_t deadline_ns);
    /* Called shielded from cancellation, after every accepted stream has been closed. */
    void (*close)(void *listener);
    uint64_t reserved[8];
};

/*
 * skein_msg_transport_register - let every socket of this process use @transport for the URLs of
 * its scheme. @transport must stay valid until the process ends. It may lack `connect` or `listen`.
 * Runs on any thread, and does not suspend.
 * **Returns** 0, also if it was registered before; -SKEIN_EEXIST if another transport has the
 * scheme; -SKEIN_EINVALID if functions are missing, or the scheme is not a lower-case URL scheme of
 * up to 31 bytes; -SKEIN_ETOOBIG beyond 64 transports.
 */
int skein_msg_transport_register(const struct skein_msg_transport *transport) SKEIN_MUST_CHECK;

/* skein_msg_transport_find - the transport for @scheme, or NULL. A transport that runs
 * over TCP can call the functions of "tcp" with a copy of its place that holds HOST:PORT and TCP's
 * options; "tcp" keeps no pointer to that copy. Does not suspend. */
const struct skein_msg_transport *skein_msg_transport_find(const char *scheme);

/*
 * skein_msg_address_split - split "HOST:PORT" or "[IPV6]:PORT". The host is stored without
 * brackets, and the port * as 0. Does not suspend.
 * **Returns** 0; -SKEIN_EINVALID, which @out_why explains.
 */
int skein_msg_address_split(const char *address, char out_host[SKEIN_MSG_URL_BYTES],
                            uint16_t *out_port, char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/*
 * skein_msg_address_resolve - resolve place->address, a HOST:PORT, to its first IP address with the
 * socket's resolver. The host * means every local address, and a listener may name an interface.
 * Runs in a fiber and may suspend.
 * **Returns** 0; an error of skein_msg_address_split or skein_dns_lookup, which @out_why explains.
 */
int skein_msg_address_resolve(const struct skein_msg_place *place, struct skein_addr *out_addr,
                              char out_why[SKEIN_WHY_BYTES_MAX],
                              uint64_t deadline_ns) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
