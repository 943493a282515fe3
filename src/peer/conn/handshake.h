/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_CONN_HANDSHAKE_H
#define PEER_CONN_HANDSHAKE_H

#include "peer/conn/conn.h"

/*
 * The one handshake between two nodes. Its formats are in peer/wire/hello.h.
 *
 *   dialler                                acceptor
 *   a preface, if it needs one       --->  moves the socket to the shard or the pings
 *                                    <---  one byte, if TLS follows
 *   TLS or QUIC, if it has a key     <-->
 *   the hello, with a credential     --->  checks the version and both names, and asks the owner
 *                                    <---  the answer, and for some refusals a frame of details
 *
 * A TLS session cannot move to another shard or to a thread, so a preface names the destination
 * first. The preface is not authenticated, and decides nothing else. Where no TLS follows, it
 * contains the hello, which saves a round trip. Both sides write strictly in turn, so neither reads
 * ahead into bytes that are meant for the socket's next owner.
 *
 * The functions here suspend, and need a large stack with keys.
 */

struct link_secure;
struct peer_table;
struct skein_dns;
struct skein_tls;

/* This node's end of a handshake. */
struct peer_end {
    uint32_t node;
    const char *cluster_name;
    struct skein_tls *tls; /* this shard's; NULL without a key */
};

struct peer_end peer_end_of(const struct peer_table *table, struct skein_tls *tls);

/* An answer to a hello. */
struct peer_answer {
    enum link_verdict verdict;
    struct link_versions versions;
    /* Details follow LINK_NOT_YET, and LINK_WRONG_NODE on the channel LINK_SHARD. */
    size_t details_bytes;
    uint8_t details[LINK_REASON_BYTES];
};

/* ---- the dialler ---- */

/* One attempt to connect. */
struct peer_dial {
    struct peer_end end;
    struct replica_peer peer; /* the address, and the key to expect there */
    enum link_channel channel;
    bool is_keyed;
    bool is_quic; /* the stream is keyed without TLS of its own */
    uint64_t deadline_ns;

    /* For peer_conn_open. */
    struct skein_dns **dns;     /* opened when it is first needed */
    struct link_secure *secure; /* has the endpoint for QUIC */
    bool may_relay;             /* QUIC then needs no address */
    bool needs_loopback;        /* refuse a host name that is not loopback */
    struct peer_table *locator; /* if it is not NULL, gossip may replace the first address */
    uint32_t turn;              /* selects the first of a name's addresses */
    uint64_t connect_ns;        /* the time for a TCP connection; 0: until the deadline */
    struct skein_addr addr;     /* result: the address that was dialled */
    int lookup_error;           /* result: why the host name could not be used, or 0 */

    /* For peer_conn_greet. */
    unsigned shard; /* modulo the acceptor's shard count, the shard that gets the connection */
    struct link_claim claim;
    struct bytes credential;
    bool wants_details;
    struct peer_answer answer; /* result */
};

/* peer_dial_transport - the name of @dial's transport, for the log. */
const char *peer_dial_transport(const struct peer_dial *dial);

/* peer_conn_open - open a stream for @dial, in the closed @conn.
 * **Returns** 0; `lookup_error`; -EHOSTUNREACH if the peer has no address; the error of the dial.
 */
int peer_conn_open(struct peer_conn *conn, struct peer_dial *dial) SKEIN_MUST_CHECK;

/* The acceptor has hung up on the preface, as the last release does (peer/previous). */
#define PEER_UNANSWERED 1
/*
 * peer_conn_greet - run the dialler's side on the open @conn, which the caller closes in any case.
 * **Returns** 0 if there is an `answer`, whatever its verdict; PEER_UNANSWERED; -SKEIN_EIDENTITY if
 * the acceptor has another key; -SKEIN_EPROTO; the stream's error.
 */
int peer_conn_greet(struct peer_conn *conn, struct peer_dial *dial) SKEIN_MUST_CHECK;

/* peer_conn_send_frame, peer_conn_start_tls, peer_conn_take_answer - three of its steps. The first
 * one frees @payload, which begins with room for a frame's header. */
int peer_conn_send_frame(struct peer_conn *conn, struct wire_writer *payload,
                         uint64_t deadline_ns) SKEIN_MUST_CHECK;
int peer_conn_start_tls(struct peer_conn *conn, const struct peer_dial *dial) SKEIN_MUST_CHECK;
void peer_conn_take_answer(struct peer_conn *conn, const struct peer_dial *dial);

/* ---- the acceptor ---- */

/* What a dialler has said so far. */
struct peer_greeting {
    enum link_channel channel;
    unsigned shard;
    bool has_tls;     /* TLS follows, and then the hello */
    bool is_previous; /* it is in the form of the last release (peer/previous) */
    struct link_hello hello;
    struct bytes credential; /* borrowed from the frame */
};

/* peer_greeting_decode - parse the untrusted first @frame of a connection, which @is_keyed if its
 * stream has proved a key. It does not suspend. **Returns** 0 or -SKEIN_EPROTO. */
int peer_greeting_decode(struct bytes frame, bool is_keyed,
                         struct peer_greeting *out_greeting) SKEIN_MUST_CHECK;

/* The owner's admission. @answer comes with LINK_WELCOME if the version and the names are right,
 * and the judge may change its verdict and add details. It must not suspend. */
typedef void peer_judge(struct peer_conn *conn, const struct peer_greeting *greeting,
                        struct peer_answer *answer);
/* peer_conn_accept - run the rest of the acceptor's side, after the first frame.
 * **Returns** 0 if the dialler was welcomed; -SKEIN_EREFUSED; -SKEIN_EPROTO; the stream's error. */
int peer_conn_accept(struct peer_conn *conn, const struct peer_end *end,
                     struct peer_greeting *greeting, peer_judge *judge,
                     uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* peer_conn_note_key - set `key` to the key that the stream's other end has proved, if any. */
void peer_conn_note_key(struct peer_conn *conn);

#endif
