/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_QUIC_H
#define SKEIN_QUIC_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "skein/error.h"
#include "skein/key.h"
#include "skein/stream.h"
#include "skein/tls.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * QUIC version 1 (RFC 9000). An endpoint is one UDP socket that both dials and accepts. A
 * connection carries any number of independent streams (skein/stream.h) and unreliable datagrams.
 *
 *     struct skein_quic_options options = SKEIN_QUIC_OPTIONS_INIT;
 *     options.tls = tls;
 *     rc = skein_quic_open_why(&quic, &local_addr, &options, why);
 *
 *     struct skein_quic_peer peer = {.key = &key, .addrs = &addr, .addr_count = 1};
 *     rc = skein_quic_connect(quic, &peer, "echo/1", &conn, &error, deadline_ns);
 *     rc = skein_quic_stream_open(conn, &stream, deadline_ns);
 *
 *     rc = skein_quic_listen(quic, "echo/1");
 *     rc = skein_quic_accept(quic, "echo/1", &conn, SKEIN_NEVER);
 *     rc = skein_quic_stream_accept(conn, &stream, deadline_ns);
 *
 * An endpoint, its connections and their streams belong to the shard that opened the endpoint, and
 * may be closed in any order. A function that takes a deadline runs in a fiber, may suspend, and
 * also returns -SKEIN_ETIMEDOUT and -SKEIN_ECANCELED. The others do not suspend unless they say so.
 *
 * Once a connection has ended, streams still deliver what had arrived. After that, calls on the
 * connection and its streams return why it ended:
 *
 *     -ECONNRESET     the peer closed it, or restarted and no longer knows it
 *     -ETIMEDOUT      nothing arrived for the idle timeout (this is not -SKEIN_ETIMEDOUT)
 *     -SKEIN_EPROTO   one side broke the protocol
 *     -SKEIN_ENOMEM   the peer made it exceed its memory limit
 *     -SKEIN_ECLOSED  it was aborted here, or its endpoint was closed
 *
 * A write copies its data and returns; everything that fibers write in one turn of the shard leaves
 * in shared packets. skein_stream_close still delivers what was written. A read fails with
 * -ECONNRESET if the peer has reset the stream or ended it after a failed write, and a write with
 * -EPIPE if the peer has closed it.
 *
 * In a build without the `quic` feature, skein_quic_open_why returns -EOPNOTSUPP.
 */

struct skein_quic;
struct skein_quic_conn;
struct skein_quic_pool;
struct skein_quic_relay;
struct skein_quic_shards;

/* ---- endpoints ---- */

/* Except for `tls`, zero selects the default. Only `admit_arg` and `shards` are borrowed. */
struct skein_quic_options {
    /* Our credentials and the rules for accepting peers. Its `protocols` are not used. */
    struct skein_tls *tls;
    /* Decides who may use which protocol, after the checks of `tls`. Must not suspend. */
    bool (*admit)(void *arg, const struct skein_identity *peer, const char *protocol);
    void *admit_arg;
    /* With the same key and address after a restart, the endpoint can tell its former peers at once
     * that their connections are gone (stateless reset). Otherwise they wait for the timeout. */
    const struct skein_key *reset_key;
    /* Share the port with the endpoints of other shards that name the same object. */
    struct skein_quic_shards *shards;

    uint64_t handshake_timeout_ns; /* 10 s */
    uint64_t idle_timeout_ns;      /* 30 s; the shorter of the two sides' values applies */
    uint64_t keep_alive_ns;        /* a third of the idle timeout; SKEIN_NEVER sends no pings */

    /* What a peer may send that the program has not read: 2 MiB on a stream, and 8 MiB on a
     * connection. Writers wait when half as much is unacknowledged. A stream's window ends at least
     * 32 KiB below its connection's, so one unread stream never blocks the others. Several can fill
     * the connection's window, and then only urgent streams move until the program reads. */
    size_t stream_window_bytes;
    size_t connection_window_bytes;
    /* The buffers of all connections together; 512 MiB. Once half is reserved, new connections get
     * smaller windows, down to 64 KiB, and each of their streams at most half of that. Once all is
     * reserved, existing connections keep their windows and go on working, but new ones are
     * refused: a peer's dial fails with -ECONNREFUSED, and our own with -SKEIN_ENOMEM. */
    size_t budget_bytes;
    uint32_t stream_count_max; /* streams that a peer may have open on a connection; 1024 */
    /* Accepted connections; 4096. The default budget ends sooner, at about 1,000 connections. */
    uint32_t connection_count_max;
    /* Unfinished incoming handshakes; 256. From a quarter of this on, a client must first prove its
     * address (Retry). At the limit, a new handshake replaces another, whose dial is refused. The
     * oldest half of them are spared for a quarter of the handshake timeout. */
    uint32_t handshake_count_max;
    bool always_retry; /* every client must prove its address, which costs a round trip */
    /* The UDP payload size, 1200 to 32000, for a network whose MTU is known. By default it is
     * discovered, up to 1452, and it is 32000 between loopback addresses. While long packets
     * vanish on a path, the size falls back to 1200. */
    uint32_t packet_bytes;
    uint64_t reserved[8];
};

#define SKEIN_QUIC_OPTIONS_INIT SKEIN_ZEROED

/*
 * skein_quic_open_why - open an endpoint on @local. Port 0 picks a free one. The address [::]
 * serves IPv4 and IPv6. **Runs on** a fiber, suspends.
 * @out_why: NULL, or receives the cause of an error and its fix.
 *
 * Each connection takes about 100 KiB beside the budget, and reserves a little more than twice its
 * window of the budget. The endpoint asks for socket buffers of 4 MiB.
 *
 * **Returns** 0; -SKEIN_EINVALID if an option is out of range; an error of skein_datagram_open.
 */
int skein_quic_open_why(struct skein_quic **out_quic, const struct skein_addr *local,
                        const struct skein_quic_options *options,
                        char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/*
 * skein_quic_close - wait until the peers have acknowledged everything that was written, but not
 * beyond @deadline_ns (0 does not wait), then end all connections and close the socket. Calls that
 * wait in other fibers return -SKEIN_ECLOSED. Connections and streams must still be closed. @quic
 * may be NULL. It also completes in a cancelled fiber.
 * **Returns** 0; -SKEIN_ETIMEDOUT if a connection that this call or skein_quic_conn_close has
 * closed has ended before its peer had acknowledged all data.
 */
int skein_quic_close(struct skein_quic *quic, uint64_t deadline_ns);

/* skein_quic_local - get the address that the endpoint is bound to. */
void skein_quic_local(struct skein_quic *quic, struct skein_addr *out_addr);

/*
 * skein_quic_rebind - move the endpoint to another address, for example after a change of network.
 * Connections that it dialed migrate and lose nothing, unless the peer forbids migration; dials in
 * progress fail. QUIC does not let accepted connections follow, so those time out unless they are
 * relayed. **Runs on** a fiber, suspends.
 * **Returns** 0; -SKEIN_EINVALID if the port is shared; -SKEIN_EBUSY during another rebind; an
 * error of skein_datagram_open, after which the old address stays in use.
 */
int skein_quic_rebind(struct skein_quic *quic, const struct skein_addr *local) SKEIN_MUST_CHECK;

/*
 * skein_quic_shards_open - make the object that lets each shard of the runtime open one endpoint on
 * the same address. The kernel spreads new connections over them, and a packet that arrives at the
 * wrong shard is forwarded. Close it, on any shard, after all those endpoints. Does not fail.
 */
struct skein_quic_shards *skein_quic_shards_open(void);
void skein_quic_shards_close(struct skein_quic_shards *shards);

struct skein_quic_stats {
    uint64_t connection_count; /* now, including handshakes */
    uint64_t handshake_count;  /* unfinished incoming handshakes, now */
    uint64_t promised_bytes;   /* the part of budget_bytes that connections may fill */
    uint64_t memory_bytes;     /* in use by connections, without their TLS sessions */
    uint64_t established_count;
    uint64_t handshake_failure_counts[SKEIN_TLS_FAILURE_COUNT_MAX]; /* of incoming handshakes */
    uint64_t retry_count;                                           /* clients asked for proof */
    uint64_t refused_count;     /* connections refused at a limit or for a bad Retry token */
    uint64_t over_budget_count; /* connections ended because their peer inflated their state */
    uint64_t sent_packet_count, received_packet_count;
    uint64_t send_call_count, receive_call_count; /* system calls */
    uint64_t forwarded_packet_count;              /* to another shard */
    uint64_t stray_packet_count;                  /* malformed, or for no known connection */
    uint64_t overflow_packet_count;               /* dropped because a queue was full */
    uint64_t send_error_count;
    uint64_t dropped_datagram_count; /* application datagrams that found their queue full */
    uint64_t migration_count;        /* connections that moved to another path */
    uint64_t reserved[8];
};

/* skein_quic_stats_read - get the endpoint's statistics. */
void skein_quic_stats_read(struct skein_quic *quic, struct skein_quic_stats *out_stats);

#define SKEIN_QUIC_LIBRARIES_BYTES 64

/* skein_quic_libraries - name the versions in use, as in "ngtcp2 1.11.0, GnuTLS 3.8.9". Runs
 * anywhere. **Returns** @out_text, which is empty in a build without the `quic` feature. */
char *skein_quic_libraries(char out_text[SKEIN_QUIC_LIBRARIES_BYTES]);

/* ---- connections ---- */

#define SKEIN_QUIC_ADDR_COUNT_MAX 8

/* Whom to dial. The addresses are hints; the key or the name says who must answer. */
struct skein_quic_peer {
    const struct skein_public_key *key; /* as in struct skein_tls_peer */
    const char *name;
    /* Tried in order, 250 ms apart, and then the relays if the endpoint has any. */
    const struct skein_addr *addrs;
    size_t addr_count;
    uint64_t reserved[4];
};

/*
 * skein_quic_connect - open a connection for the application protocol (ALPN) @protocol. It returns
 * only after the peer has admitted us. @out_error may be NULL. Needs a stack of 64 KiB.
 * **Returns** 0; -SKEIN_EIDENTITY if either side refused the other; -SKEIN_EPROTO if the peer does
 * not serve @protocol; -ECONNREFUSED or -ECONNRESET if it is at a limit, or closes or restarts
 * during the handshake, so that a later dial may succeed; -ETIMEDOUT after the handshake timeout;
 * -SKEIN_ENOMEM if the budget is used up; -SKEIN_EINVALID if @peer has no way to reach or check it,
 * or @protocol is empty or longer than SKEIN_TLS_PROTOCOL_BYTES_MAX; -SKEIN_ECLOSED.
 */
int skein_quic_connect(struct skein_quic *quic, const struct skein_quic_peer *peer,
                       const char *protocol, struct skein_quic_conn **out_conn,
                       struct skein_tls_error *out_error, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_quic_listen - accept connections for @protocol from now on.
 * **Returns** 0; -SKEIN_EEXIST; -SKEIN_EINVALID if the name is empty or too long; -SKEIN_ETOOBIG
 * beyond SKEIN_TLS_PROTOCOL_COUNT_MAX protocols.
 */
int skein_quic_listen(struct skein_quic *quic, const char *protocol) SKEIN_MUST_CHECK;

/* skein_quic_accept - take the next authenticated connection for @protocol.
 * **Returns** 0; -SKEIN_ENOTFOUND without skein_quic_listen; -SKEIN_ECLOSED. */
int skein_quic_accept(struct skein_quic *quic, const char *protocol,
                      struct skein_quic_conn **out_conn, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_quic_conn_close - give up the handle; no call on it may be in progress. The connection ends
 * when its streams are closed too and the peer has acknowledged their data. A peer that has not
 * read it within 2 minutes loses it only if the endpoint is full, which is logged. @conn may be
 * NULL.
 */
void skein_quic_conn_close(struct skein_quic_conn *conn);

/* skein_quic_conn_abort - end the connection now, discard unsent data, and report @code (below
 * 2^62) to the peer. This wakes every fiber that waits on it. The handles must still be closed. */
void skein_quic_conn_abort(struct skein_quic_conn *conn, uint64_t code);

/* skein_quic_conn_wait - wait until the connection has ended. **Returns** why, as listed above. */
int skein_quic_conn_wait(struct skein_quic_conn *conn, uint64_t deadline_ns);

/* The pointers live as long as the connection's handle. */
struct skein_quic_conn_info {
    const struct skein_identity *identity; /* of the peer */
    const char *protocol;
    const char *algorithms; /* of TLS, as text for a person */
    struct skein_addr peer; /* zero while relayed */
    bool relayed;
    int error;           /* 0, or why the connection has ended */
    uint64_t close_code; /* what the peer gave to skein_quic_conn_abort */
    uint64_t rtt_ns;
    size_t datagram_bytes_max; /* 0 if the peer takes no datagrams */
    uint64_t reserved[8];
};

/* skein_quic_conn_info - describe a connection, also after it has ended. */
void skein_quic_conn_info(struct skein_quic_conn *conn, struct skein_quic_conn_info *out_info);

/* ---- streams ---- */

/* skein_quic_stream_open - open a bidirectional stream; the peer may write first. It waits while
 * the peer's limit of streams is reached, and waiting fibers are served in order.
 * **Returns** 0, or why the connection has ended. */
int skein_quic_stream_open(struct skein_quic_conn *conn, struct skein_stream **out_stream,
                           uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_quic_stream_accept - take the next stream that the peer opened. Streams may arrive in any
 * order. **Returns** 0, or why the connection has ended. */
int skein_quic_stream_accept(struct skein_quic_conn *conn, struct skein_stream **out_stream,
                             uint64_t deadline_ns) SKEIN_MUST_CHECK;

enum skein_quic_priority {
    SKEIN_QUIC_URGENT, /* credit and buffer space are reserved for it, whenever it is opened */
    SKEIN_QUIC_NORMAL, /* the default */
    SKEIN_QUIC_BULK,
    SKEIN_QUIC_PRIORITY_COUNT
};

/* skein_quic_stream_set_priority - order what this side sends. A packet takes data of a lower
 * priority only if no higher one has any. Streams of one priority take turns. */
void skein_quic_stream_set_priority(struct skein_stream *stream, enum skein_quic_priority priority);

/* skein_quic_stream_reset - discard what the stream has not delivered, and fail the peer's reads.
 * Unlike a close, the peer cannot mistake this for the end of the data. It ends both directions, so
 * our own reads and writes then return -SKEIN_ECLOSED. The peer may accept the stream even if none
 * of its data was sent. It must still be closed. */
void skein_quic_stream_reset(struct skein_stream *stream);

/* ---- datagrams (RFC 9221), which may be lost or reordered ---- */

/*
 * skein_quic_datagram_send - queue a datagram of 1 to datagram_bytes_max bytes, which is at least
 * 1100 between Skein endpoints.
 *
 * That size falls if long datagrams keep vanishing or the path changes, so read it again after
 * -SKEIN_ETOOBIG.
 *
 * **Returns** 0; -SKEIN_ETOOBIG; -SKEIN_EINVALID if it is empty; -EOPNOTSUPP if the peer takes
 * none; -SKEIN_EAGAIN if the queue is full; why the connection ended.
 */
int skein_quic_datagram_send(struct skein_quic_conn *conn, const void *data,
                             size_t count) SKEIN_MUST_CHECK;

/* skein_quic_datagram_recv - take the next datagram. **Returns** its size; -SKEIN_ETOOBIG if that
 * exceeds @count, in which case it is dropped; why the connection has ended. */
ssize_t skein_quic_datagram_recv(struct skein_quic_conn *conn, void *data, size_t count,
                                 uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* ---- a pool: one shared connection for each peer and protocol ---- */

/* Zero selects the default. */
struct skein_quic_pool_options {
    uint64_t idle_ns; /* a connection without streams is closed after this long; 60 s */
    /* A silent connection is pinged this often, and dropped after three intervals; 5 s. A peer's
     * shorter idle timeout shortens both. */
    uint64_t health_interval_ns;
    uint32_t connection_count_max; /* 1024 */
    uint64_t reserved[4];
};

#define SKEIN_QUIC_POOL_OPTIONS_INIT SKEIN_ZEROED

/* skein_quic_pool_open - create a pool. @options may be NULL. Does not fail. */
struct skein_quic_pool *skein_quic_pool_open(struct skein_quic *quic,
                                             const struct skein_quic_pool_options *options);

/*
 * skein_quic_pool_stream - open a stream to @peer, dialing first if the pool has no live connection
 * for it. Concurrent callers share one dial. Peers are the same if their keys are, or without keys
 * if their names and first addresses are. **Returns** as skein_quic_connect; -SKEIN_EBUSY if the
 * pool is full and every connection has streams.
 */
int skein_quic_pool_stream(struct skein_quic_pool *pool, const struct skein_quic_peer *peer,
                           const char *protocol, struct skein_stream **out_stream,
                           struct skein_tls_error *out_error,
                           uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_quic_pool_close - free the pool. No call on it may be in progress. Open streams keep
 * working. */
void skein_quic_pool_close(struct skein_quic_pool *pool);

/* ---- NAT traversal ---- */

/*
 * skein_quic_use_relay - register with the relay that has @key at @addr, and stay registered. Peers
 * of the same relay can then dial this endpoint by its key alone. A relayed connection moves to a
 * direct path as soon as hole punching finds one, and back if that path fails. The relay sees only
 * encrypted packets. The endpoint needs raw keys and a port of its own, and takes up to 8 relays.
 * **Returns** 0 once registered; -SKEIN_EEXIST if it has this relay; -SKEIN_ETOOBIG for a ninth;
 * -SKEIN_EINVALID; an error of skein_quic_connect, and the endpoint keeps trying in the background.
 */
int skein_quic_use_relay(struct skein_quic *quic, const struct skein_public_key *key,
                         const struct skein_addr *addr, struct skein_tls_error *out_error,
                         uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* Zero selects the default. The endpoint's `tls` and `admit` decide which keys may register. */
struct skein_quic_relay_options {
    uint64_t bytes_per_second; /* that one key may send; 8 MiB */
    uint64_t burst_bytes;      /* a quarter of a second's worth, and at least 16 KiB */
    uint64_t reserved[4];
};

#define SKEIN_QUIC_RELAY_OPTIONS_INIT SKEIN_ZEROED

struct skein_quic_relay_stats {
    uint64_t client_count; /* registered now */
    uint64_t forwarded_count, forwarded_bytes;
    /* Dropped: over the rate, for an unregistered key, malformed, or at a full queue. */
    uint64_t limited_count, unknown_count, malformed_count, overflow_count;
    uint64_t reserved[8];
};

/*
 * skein_quic_relay_open_why - serve as a relay on @quic. @options may be NULL. A client's packets
 * wait in the datagram queues of its connection, which are short once the endpoint's budget has cut
 * the window. So open @quic with windows of 1 MiB, and 5 MiB of budget for each client.
 * @out_why: NULL, or receives the cause of an error and its fix.
 * **Returns** 0;
 * -SKEIN_EINVALID without raw keys or on a shared port; as skein_quic_listen.
 */
int skein_quic_relay_open_why(struct skein_quic_relay **out_relay, struct skein_quic *quic,
                              const struct skein_quic_relay_options *options,
                              char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* skein_quic_relay_stats_read - get the relay's statistics. */
void skein_quic_relay_stats_read(struct skein_quic_relay *relay,
                                 struct skein_quic_relay_stats *out_stats);
/* skein_quic_relay_close - disconnect its clients. @relay may be NULL.
 * **Runs on** a fiber, suspends. */
void skein_quic_relay_close(struct skein_quic_relay *relay);

#ifdef __cplusplus
}
#endif

#endif
