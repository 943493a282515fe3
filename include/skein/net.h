/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_NET_H
#define SKEIN_NET_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>
#include <sys/uio.h>

#include "skein/error.h"
#include "skein/fiber.h"
#include "skein/socket.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Addresses, socket options, Unix sockets, accept limits and datagrams. This header extends
 * skein/socket.h.
 *
 *     rc = skein_net_parse("unix:/run/app.sock", &endpoint, why);
 *     int handle = skein_net_connect(&endpoint, NULL, deadline_ns);
 *
 * Use the skein_socket_* functions with stream sockets, and the skein_datagram_* functions with
 * datagram sockets. skein_close closes both.
 *
 * Every function that takes or returns a handle runs in a fiber on any shard, and may suspend. It
 * returns 0, a count or a handle, or else -SKEIN_ETIMEDOUT, -SKEIN_ECANCELED or -errno, such as
 * -EBADF, -ENOTSOCK or -EMFILE.
 */

/* ---- addresses ---- */

#define SKEIN_UNIX_PATH_BYTES 108

/*
 * The name of a Unix socket, of at most 107 bytes: a path, "@name" in the abstract namespace (which
 * disappears with its last user), or "" for an unnamed socket.
 */
struct skein_unix_addr {
    char path[SKEIN_UNIX_PATH_BYTES];
};

/* An IP address and port, or the name of a Unix socket. */
struct skein_endpoint {
    bool is_unix;
    struct skein_addr addr;           /* !is_unix */
    struct skein_unix_addr unix_addr; /* is_unix */
};

#define SKEIN_ENDPOINT_TEXT_BYTES 128

/*
 * skein_net_parse - parse an endpoint. It accepts `127.0.0.1:7001`, `[::1]:7001`,
 * `[fe80::1%2]:7001` (with an interface index), `localhost:7001`, `unix:/run/x.sock` and
 * `unix:@abstract`. For other host names, use skein/dns.h.
 * **Returns** 0; -SKEIN_EINVALID, with the reason in @out_why and @out_endpoint unchanged.
 */
int skein_net_parse(const char *text, struct skein_endpoint *out_endpoint,
                    char out_why[128]) SKEIN_MUST_CHECK;

/* skein_net_format - format an endpoint in the syntax of skein_net_parse. **Returns** @out. */
const char *skein_net_format(const struct skein_endpoint *endpoint,
                             char out[SKEIN_ENDPOINT_TEXT_BYTES]);

/* skein_addr_hash - hash an IP address without its port, as a key for SKEIN_BALANCER_IP_HASH. */
uint64_t skein_addr_hash(const struct skein_addr *addr);

/*
 * ---- options ----
 *
 * Each option can be read back. A value out of range fails with -SKEIN_EINVALID, and one that the
 * kernel refuses fails with its -errno. With LINGER_S above 0, a close on Linux suspends its fiber
 * for up to that time, until the peer has acknowledged all data. In any case the kernel sends the
 * remaining data afterwards. On an IPv6 socket, TOS, HOP_LIMIT and MULTICAST_HOPS do not apply to
 * IPv4 peers.
 */

enum skein_socket_option_name {
    SKEIN_SOCKET_NODELAY,              /* 0, 1; on by default for streams */
    SKEIN_SOCKET_KEEPALIVE,            /* 0, 1 */
    SKEIN_SOCKET_KEEPALIVE_IDLE_S,     /* 1 to 32767 */
    SKEIN_SOCKET_KEEPALIVE_INTERVAL_S, /* 1 to 32767 */
    SKEIN_SOCKET_KEEPALIVE_COUNT,      /* 1 to 127 */
    SKEIN_SOCKET_RECV_BUFFER_BYTES,    /* 1152 to 2^30; capped by the kernel */
    SKEIN_SOCKET_SEND_BUFFER_BYTES,    /* 2304 to 2^30; capped by the kernel */
    SKEIN_SOCKET_LINGER_S,             /* -1: off; 0: close resets; to 32767: close waits */
    SKEIN_SOCKET_REUSEADDR,            /* 0, 1; on by default for listeners */
    SKEIN_SOCKET_REUSEPORT,            /* 0, 1; pass it to listen or open */
    SKEIN_SOCKET_FASTOPEN,             /* listeners: queue, 0 to 65535 */
    SKEIN_SOCKET_FASTOPEN_CONNECT,     /* 0, 1; pass it to connect */
    SKEIN_SOCKET_QUICKACK,             /* 0, 1; the kernel leaves the mode again by itself */
    SKEIN_SOCKET_USER_TIMEOUT_MS,      /* 0 to 2^31 - 1 */
    SKEIN_SOCKET_UNSENT_BYTES,         /* 0 to 2^32 - 1; beyond it sends wait */
    SKEIN_SOCKET_DEFER_ACCEPT_S,       /* listeners: 0 to 32767; the kernel rounds up */
    SKEIN_SOCKET_TOS,                  /* 0 to 255; the two low bits of TCP are the kernel's */
    SKEIN_SOCKET_MARK,                 /* 0 to 2^32 - 1; needs CAP_NET_ADMIN */
    SKEIN_SOCKET_V6ONLY,               /* 0, 1; before binding */
    SKEIN_SOCKET_HOP_LIMIT,            /* 1 to 255 */
    SKEIN_SOCKET_BROADCAST,            /* 0, 1 */
    SKEIN_SOCKET_MULTICAST_HOPS,       /* 0 to 255 */
    SKEIN_SOCKET_MULTICAST_LOOP,       /* 0, 1 */
    SKEIN_SOCKET_GRO,                  /* datagrams, 0, 1: see skein_datagram.segment_bytes */
    SKEIN_SOCKET_PACKET_INFO,          /* datagrams, 0, 1: see skein_datagram.local */
    SKEIN_SOCKET_ERROR,                /* read only: the pending error, errno; reading clears it */
    SKEIN_SOCKET_RTT_US,               /* read only, TCP: the smoothed round-trip time */
    SKEIN_SOCKET_RETRANSMIT_COUNT,     /* read only, TCP: segments sent again */
    SKEIN_SOCKET_OPTION_COUNT
};

struct skein_socket_option {
    enum skein_socket_option_name name;
    int64_t value;
};

/*
 * skein_net_set - set a socket option.
 * **Returns** 0; -SKEIN_EINVALID if @value is out of range; -ENOPROTOOPT or -EOPNOTSUPP for the
 * wrong kind of socket; -EPERM without the needed privilege.
 */
int skein_net_set(int handle, enum skein_socket_option_name name, int64_t value) SKEIN_MUST_CHECK;

/* skein_net_get - read a socket option. */
int skein_net_get(int handle, enum skein_socket_option_name name,
                  int64_t *out_value) SKEIN_MUST_CHECK;

/* ---- streams, TCP and Unix ---- */

struct skein_net_options {
    const struct skein_socket_option *options; /* applied before binding or connecting */
    int option_count;
    int backlog; /* for listening; 0 means 128 */
    /* When listening on a Unix path, replace a socket file that has no listener. Any other existing
     * file always causes -EADDRINUSE. */
    bool replace_stale;
    uint64_t reserved[4];
};

#define SKEIN_NET_OPTIONS_INIT             \
    {                                      \
        NULL, 0, 128, false, SKEIN_ZEROED, \
    }

/*
 * skein_net_listen - open a listening stream socket. Port 0 picks a free port, and @options may be
 * NULL. A Unix socket's file remains after closing; remove it with skein_file_unlink.
 * **Returns** a handle; -EADDRINUSE; -EADDRNOTAVAIL; -EACCES; -SKEIN_EINVALID.
 */
int skein_net_listen(const struct skein_endpoint *endpoint,
                     const struct skein_net_options *options) SKEIN_MUST_CHECK;

/*
 * skein_net_connect - open a TCP or Unix connection.
 * **Returns** a handle; -ECONNREFUSED; -EHOSTUNREACH; -ENETUNREACH; -ENOENT for a missing Unix
 * path; -SKEIN_ETIMEDOUT if the host is silent or its backlog stays full.
 */
int skein_net_connect(const struct skein_endpoint *endpoint,
                      const struct skein_net_options *options,
                      uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_net_local - get a socket's local address. */
int skein_net_local(int handle, struct skein_endpoint *out_endpoint) SKEIN_MUST_CHECK;

/* skein_net_peer - get the address of a socket's peer. **Returns** 0; -ENOTCONN. */
int skein_net_peer(int handle, struct skein_endpoint *out_endpoint) SKEIN_MUST_CHECK;

/* The peer of a Unix stream socket, at the time it connected. */
struct skein_credentials {
    int64_t process_id;
    uint32_t user_id;
    uint32_t group_id;
};

/*
 * skein_net_credentials - get the credentials of a Unix stream socket's peer.
 * **Returns** 0; -EOPNOTSUPP for another kind of socket; -ENOTCONN.
 */
int skein_net_credentials(int handle, struct skein_credentials *out_credentials) SKEIN_MUST_CHECK;

/* ---- readiness, for libraries that make their own system calls ---- */
#define SKEIN_READABLE 1u
#define SKEIN_WRITABLE 2u

/*
 * skein_net_wait - wait until @handle is readable or writable, as @what says. It also returns 0 on
 * an error or a hang-up. If skein_socket_recv was ever called on the handle, call
 * skein_socket_release first.
 */
int skein_net_wait(int handle, uint32_t what, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * ---- accepting with a limit ----
 *
 *     skein_acceptor_init(&acceptor, listener, 1000);
 *     while ((handle = skein_acceptor_accept(&acceptor, &peer, SKEIN_NEVER)) >= 0)
 *         spawn a fiber that ends with skein_close(handle), skein_acceptor_release(&acceptor)
 *
 * At the limit, new connections wait in the kernel's backlog. If accepting fails, for example for
 * lack of descriptors or memory, the acceptor logs it once and retries with a backoff from 10 ms to
 * 1 s, which a release cuts short. It gives up, and logs an error, only if the handle is not a
 * listening socket.
 */
struct skein_acceptor {
    int listener; /* borrowed */
    uint32_t live_count, live_count_max;
    uint64_t pause_count; /* failed accepts, usually for lack of descriptors or memory */
    struct skein_waitq released;
};

/*
 * skein_acceptor_init - set up an acceptor for up to @live_count_max (at least 1) live connections.
 */
void skein_acceptor_init(struct skein_acceptor *acceptor, int listener, uint32_t live_count_max);

/*
 * skein_acceptor_accept - accept a connection, which counts as live until skein_acceptor_release.
 * @out_peer may be NULL.
 * **Returns** a handle; -SKEIN_ETIMEDOUT; -SKEIN_ECANCELED; -ECONNRESET if the listener was closed
 * meanwhile; or another error if the listener is unusable.
 */
int skein_acceptor_accept(struct skein_acceptor *acceptor, struct skein_addr *out_peer,
                          uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_acceptor_release - report that an accepted connection has ended. */
void skein_acceptor_release(struct skein_acceptor *acceptor);

/* ---- datagrams, UDP and Unix ---- */

/* One datagram, sent or received. To reply to a received datagram, set its `iov` and send it. */
struct skein_datagram {
    struct iovec *iov;
    int iov_count;
    /* The sender of a received datagram, or the destination of a sent one. Sending without has_addr
     * uses the connected peer. */
    bool has_addr;
    struct skein_addr addr;
    struct skein_unix_addr *unix_addr; /* if not NULL, used for Unix sockets; borrowed */
    /* With PACKET_INFO, the address that a received datagram was sent to. When sending, has_local
     * and interface_index select the source. */
    bool has_local;
    struct skein_addr local;
    uint32_t interface_index;
    /* When sending UDP, the kernel splits the data into datagrams of this size (GSO). When
     * receiving, several datagrams of one sender were joined, and all but the last have this size
     * (GRO). 0 means one datagram. */
    uint16_t segment_bytes;
    /* The received size, which exceeds the vector's size if `truncated` is set. */
    size_t bytes;
    bool truncated;
};

#define SKEIN_MESSAGES_MAX 64

/*
 * skein_datagram_open - open a UDP or Unix datagram socket bound to @local. Port 0 picks a free
 * port, and the Unix name "" leaves it unnamed. With a @peer, it exchanges datagrams only with that
 * peer.
 * **Returns** a handle, or an error such as -EADDRINUSE.
 */
int skein_datagram_open(const struct skein_endpoint *local, const struct skein_endpoint *peer,
                        const struct skein_net_options *options) SKEIN_MUST_CHECK;

/*
 * skein_datagram_send - send 1 to SKEIN_MESSAGES_MAX datagrams. If only some are sent, the next one
 * failed; send it again to get its error. The kernel reports -ECONNREFUSED only once, and drops it
 * in the middle of a batch, so send single datagrams to find out whether a peer listens.
 * **Returns** the number sent (at least 1); -EMSGSIZE; -ECONNREFUSED if the connected peer is not
 * listening.
 */
int skein_datagram_send(int handle, struct skein_datagram *messages, int message_count,
                        uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_datagram_recv - wait for a datagram, and receive up to @message_count.
 * **Returns** the number received (at least 1); -ECONNREFUSED if an earlier send found the
 * connected peer not listening.
 */
int skein_datagram_recv(int handle, struct skein_datagram *messages, int message_count,
                        uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_datagram_join - join a multicast group. The port of @group is ignored, and an
 * @interface_index of 0 lets the system choose.
 * **Returns** 0; -EINVAL if @group is not a multicast address; -ENODEV; -EADDRINUSE if already
 * joined.
 */
int skein_datagram_join(int handle, const struct skein_addr *group,
                        uint32_t interface_index) SKEIN_MUST_CHECK;

/* skein_datagram_leave - leave a multicast group. */
int skein_datagram_leave(int handle, const struct skein_addr *group,
                         uint32_t interface_index) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
