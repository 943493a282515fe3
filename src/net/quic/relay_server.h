/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_QUIC_RELAY_SERVER_H
#define NET_QUIC_RELAY_SERVER_H

#include "net/quic/tunnel.h"
#include "skein/net.h"

/* A relay's state. relay_admission.c registers the clients, and relay_server.c forwards. */

/* The relay's record for one public key. All connections with that key share one rate limit. */
struct relay_account {
    struct skein_list link;
    uint64_t hash;
    struct skein_public_key key;
    struct skein_list clients; /* oldest first; at most one has the tag 0 */
    unsigned ref_count;
    double ns_per_byte;
    uint64_t burst_ns;
    /* The rate limiter's state (GCRA): the time at which the key's burst allowance will be full
     * again. */
    uint64_t paid_at_ns;
};

struct relay_client {
    struct net_guard_entry applicant;
    struct skein_list link; /* in its account */
    struct skein_quic_relay *relay;
    struct skein_quic_conn *conn;
    struct skein_public_key key;
    struct relay_account *account;
    struct quic_channel channel;
    struct bytes credential;
    uint32_t tag;
    /* The tunnel through which the client registered, and which it keeps open; zero if there is
     * none. */
    struct skein_addr tunnel;
    bool is_guest;
    uint16_t party; /* from its quic_relay_grant */
};

struct skein_quic_relay {
    uint64_t magic; /* detects misuse of the handle (base/usage.h) */
    struct owner_hold hold;
    struct skein_quic *quic;
    struct skein_quic_relay_options options;
    struct skein_quic_relay_stats stats;
    bool takes_hellos;
    /* These four are set by quic_relay_serve. */
    quic_relay_judge_fn *judge;
    void *owner;
    struct skein_public_key own_key;
    size_t own_index;

    struct net_guard applicants; /* clients that have not sent their hello */
    size_t guest_count;
    uint64_t tcp_client_count;
    struct skein_acceptor acceptor; /* used by quic_relay_listen_tcp */
    struct skein_scope scope;
    struct hash_table accounts;
};

/* ---- relay_server.c ---- */
struct relay_account *relay_account_acquire(struct skein_quic_relay *relay,
                                            const struct skein_public_key *key);
void relay_account_release(struct skein_quic_relay *relay, struct relay_account *account);
/* Gives a registered client a channel, whose secret it must then be told. */
void relay_open_channel(struct relay_client *client);
/* Forwards the client's messages. Returns -SKEIN_ETIMEDOUT at @deadline_ns, or the error that ended
 * the connection. */
int relay_forward_until(struct relay_client *client, uint64_t deadline_ns);

/* ---- relay_admission.c ---- */
/* Accepts and serves the clients of @protocol until the fiber is cancelled. */
void relay_admission_init(struct skein_quic_relay *relay);
void relay_accept_clients(struct skein_quic_relay *relay, const char *protocol);

#endif
