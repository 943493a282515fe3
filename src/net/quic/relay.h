/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_QUIC_RELAY_H
#define NET_QUIC_RELAY_H

#include "base/bytes.h"
#include "base/wire.h"
#include "skein/quic.h"

/* The relay functions that nodes and their tools need in addition to skein/quic.h
 * (docs/design/nodes.md). An endpoint numbers its relays from 0, in the order of
 * quic_relay_add and quic_relay_serve. */

#define QUIC_RELAY_COUNT_MAX 8
#define QUIC_RELAY_CREDENTIAL_BYTES_MAX 4096
/* The size of the details that a relay's owner can add to a refusal. All zeros mean none. */
#define QUIC_RELAY_DETAILS_BYTES 32
/* The first bytes that a client sends on a TCP connection to a relay (tunnel.h). */
#define QUIC_TUNNEL_MAGIC "SR"
#define QUIC_TUNNEL_MAGIC_BYTES 2

/* ---- using relays ---- */

struct quic_relay_use {
    struct skein_public_key key;
    /* Called before each attempt to register, and may suspend. Returns how many addresses there
     * are, or an error of skein_dns_lookup. */
    int (*resolve)(const void *place, struct skein_addr out_addrs[SKEIN_QUIC_ADDR_COUNT_MAX]);
    const void *place;
    /* The next two callbacks may be NULL, and must not suspend. */
    void (*credential)(void *owner, const struct skein_public_key *relay, struct wire_writer *out);
    void (*on_refused)(void *owner, const struct skein_public_key *relay, uint8_t reason,
                       const uint8_t details[QUIC_RELAY_DETAILS_BYTES]);
    void *owner;
    /* Called when another endpoint with the same key (a twin) repeatedly replaces this endpoint's
     * registration. If it returns true, this endpoint permanently stops registering with the relay.
     * May be NULL, and must not suspend. */
    bool (*on_twin)(void *owner);
    /* The port to try if UDP does not reach the relay; 0 means the same number as for UDP. */
    uint16_t tcp_port;
};

/* quic_relay_add - register in the background, and stay registered until the endpoint closes.
 * **Returns** as skein_quic_use_relay, without the errors of dialing. */
int quic_relay_add(struct skein_quic *quic, const struct quic_relay_use *use) SKEIN_MUST_CHECK;
/* quic_relay_await - wait until the endpoint is registered anywhere, or each relay has failed once.
 * **Returns** 0; the first relay's error; -SKEIN_ETIMEDOUT; -SKEIN_ECANCELED. */
int quic_relay_await(struct skein_quic *quic, uint64_t deadline_ns);
/* quic_relay_trouble - why the endpoint is not registered with relay @index, or NULL if it is. */
const char *quic_relay_trouble(const struct skein_quic *quic, size_t index);
/* quic_relay_is_over_tcp - whether the endpoint is registered with relay @index through TCP. */
bool quic_relay_is_over_tcp(const struct skein_quic *quic, size_t index);

/* Call the following functions before the endpoint's first connection. */
/* quic_relay_set_silence - treat a path as failed after @silence_ns without an answer from the
 * peer. The default is 2 s. */
void quic_relay_set_silence(struct skein_quic *quic, uint64_t silence_ns);
/* quic_relay_set_keep_alive - if @keep_alive_ns is over a second, send keep-alives on an idle path
 * or to a relay only this often. A path that has failed is then noticed when it is next needed. */
void quic_relay_set_keep_alive(struct skein_quic *quic, uint64_t keep_alive_ns);
/* quic_relay_only_dial - make this endpoint use relays only for outgoing connections. Its
 * registration then does not replace those of other endpoints with the same key. */
void quic_relay_only_dial(struct skein_quic *quic);
/* quic_reset_by_key - derive stateless reset tokens from @key, as the option `reset_key` does, but
 * so that they stay valid when the endpoint's address changes. */
void quic_reset_by_key(struct skein_quic *quic, const struct skein_key *key);

/* A summary of the established connections, incoming and outgoing, with one peer for one
 * protocol. */
struct quic_paths {
    uint32_t direct_count, relayed_count;
    uint32_t relay_mask;       /* the relays that could carry the relayed connections */
    uint64_t stream_count_max; /* the streams that the peer allows on a connection */
};
struct quic_paths quic_paths_to(struct skein_quic *quic, const struct skein_public_key *key,
                                const char *protocol);

/* ---- the addresses at which peers were found (address_book.h) ---- */

#define QUIC_BOOK_ADDR_COUNT 5

/* quic_book_knows - whether a dial of @key has anything to try besides the relays. */
bool quic_book_knows(const struct skein_quic *quic, const struct skein_public_key *key);
/* quic_book_export - append each peer's key and its QUIC_BOOK_ADDR_COUNT addresses, which have the
 * form of relay_wire.h. */
void quic_book_export(const struct skein_quic *quic, struct wire_writer *out);
/* quic_book_import - add what an earlier endpoint has exported. Malformed input is harmless. */
void quic_book_import(struct skein_quic *quic, struct wire_reader in);

/* ---- being a relay ---- */

struct quic_relay_grant {
    uint64_t bytes_per_second; /* the client's rate limit; 0 refuses the client */
    bool is_guest;             /* only a limited number of guests is admitted */
    uint8_t reason;            /* the reason for a refusal, passed to the client's on_refused */
    bool is_undecided; /* the key is refused only because the judge callback cannot decide yet */
    /* Identifies a group of related guests, of which the relay admits only a few. 0 means no
     * group. */
    uint16_t party;
    uint8_t details[QUIC_RELAY_DETAILS_BYTES]; /* sent with `reason` */
};

/* Decides whether the relay admits @key. It is called when the key registers, and then each second.
 * It must not suspend. */
typedef struct quic_relay_grant quic_relay_judge_fn(void *owner, const struct skein_public_key *key,
                                                    struct bytes credential);

/* quic_relay_serve - as skein_quic_relay_open_why, for the keys that @judge admits. The endpoint,
 * whose key is @own_key, also uses this relay itself. */
int quic_relay_serve(struct skein_quic_relay **out_relay, struct skein_quic *quic,
                     const struct skein_public_key *own_key, quic_relay_judge_fn *judge,
                     void *owner) SKEIN_MUST_CHECK;

/* quic_relay_take_hellos - let a relay of skein_quic_relay_open_why also serve protocol version 2,
 * in which several endpoints can share a key. **Returns** as skein_quic_listen. */
int quic_relay_take_hellos(struct skein_quic_relay *relay) SKEIN_MUST_CHECK;

/* quic_relay_listen_tcp - also take clients over TCP at @addr, until the relay closes. Call it at
 * most once. Suspends. **Returns** 0, or an error of net_listen. */
int quic_relay_listen_tcp(struct skein_quic_relay *relay,
                          const struct skein_addr *addr) SKEIN_MUST_CHECK;
/* quic_relay_take_tcp - take the socket @handle, from which QUIC_TUNNEL_MAGIC has been read. */
void quic_relay_take_tcp(struct skein_quic_relay *relay, int handle);

/* quic_relay_admit_again - disconnect the clients that the endpoint's `admit` now refuses.
 * **Returns** their number. */
size_t quic_relay_admit_again(struct skein_quic_relay *relay);

#endif
