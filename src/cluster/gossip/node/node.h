/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLUSTER_NODE_H
#define CLUSTER_NODE_H

#include "base/list.h"
#include "base/units.h"
#include "cluster/gossip/gossip.h"
#include "core/owner.h"
#include "net/guard.h"
#include "net/identity/digest.h"
#include "skein/cluster.h"
#include "skein/fiber.h"
#include "skein/net.h"
#include "skein/stream.h"

/*
 * The internals of skein/cluster.h, which connect the I/O-free protocol state machines to sockets,
 * the clock and the disk.
 */

#define CLUSTER_PATH_BYTES 4200
#define CLUSTER_TICKETS_MAX 64u
#define CLUSTER_TOKEN_BYTES 16u
#define CLUSTER_HANDSHAKES_MAX 1024u
/* How long a listener waits for a handshake. A sender of messages waits as long, because a busy
 * node that abandoned its many handshakes halfway would repeat their work and never finish one. */
#define CLUSTER_SERVE_NS (10 * SECOND_NS)

#define CLUSTER_ALPN_DISCOVERY "skein-discovery/1"
#define CLUSTER_ALPN_MESSAGE "skein-message/1"

/* The first byte of a direct gossip packet. */
enum cluster_topic { CLUSTER_TOPIC_FORMATION = 1, CLUSTER_TOPIC_ASSIGNMENT, CLUSTER_TOPIC_CLAIM };

/* What a node says about itself, besides the public fields. */
struct cluster_meta {
    struct skein_cluster_member member;
    uint32_t expect_count;
    bool formed; /* it knows the founders */
};

struct cluster_ticket {
    uint8_t token[CLUSTER_TOKEN_BYTES];
    uint64_t until_ns;
    bool used;
    struct skein_public_key holder;
};

struct cluster_counts {
    uint64_t undecryptable, refused, unsent, exchanges;
};

/*
 * The latest incoming or outgoing connection that was refused because the two nodes had different
 * secrets or cluster names.
 */
struct cluster_refusal {
    struct skein_addr addr;
    uint64_t time_ns; /* 0: there was none */
};

/* How widely an address of this node is known to be reachable. Later values are better. */
enum cluster_reach {
    CLUSTER_REACH_NONE,
    CLUSTER_REACH_LOOPBACK,
    /*
     * Only from this host; the address may belong to a bridge such as docker0, which every host
     * has.
     */
    CLUSTER_REACH_HOST,
    CLUSTER_REACH_LINK, /* 169.254.0.0/16, which a host takes while DHCP does not answer */
    CLUSTER_REACH_NETWORK,
    CLUSTER_REACH_CONFIGURED
};

/* The search for a second process with this node's key. */
struct cluster_twin {
    uint64_t process; /* a random number that tells this process from it */
    uint64_t opened_ns, next_dial_ns, next_warning_ns;
    bool only_warns;  /* the layer above decides which of two processes may go on */
    bool has_yielded; /* this process is the younger one, and has stopped */
};

struct skein_cluster {
    uint64_t magic; /* base/usage.h */
    struct skein_shard *shard;
    struct owner_hold hold;
    struct skein_scope scope;
    char name[SKEIN_CLUSTER_NAME_BYTES];
    char *data_dir; /* NULL: none */
    int lock;
    struct skein_key key;
    uint8_t cluster_key[DIGEST_BYTES], packet_key[DIGEST_BYTES];
    struct cluster_meta self;
    struct skein_addr bound;
    enum cluster_reach reach; /* of the address in `self` */
    struct cluster_counts counts;
    struct cluster_refusal refusal;
    struct cluster_twin twin;
    uint64_t exchange_ns; /* the time to connect to another node and get its first answer */

    /* datagram.c */
    struct gossip *gossip;
    int udp;
    struct skein_list outgoing;
    uint32_t outgoing_count;
    bool pump_is_due;
    struct skein_waitq pump_wake;
    /* Receives the direct packets whose topic belongs to the layer above. It must not suspend. */
    void (*on_topic)(void *arg, enum cluster_topic topic, struct bytes data);
    void *topic_arg;

    /* connection.c, ticket.c */
    struct skein_tls *tls;         /* for accepting */
    struct skein_tls *dial_tls[2]; /* for discovery and for messages */
    struct skein_acceptor acceptor;
    struct net_guard strangers; /* visitors that have finished TLS, but are not admitted yet */
    struct cluster_ticket tickets[CLUSTER_TICKETS_MAX];

    /* members.c */
    struct skein_list events;
    uint32_t event_count;
    uint64_t missed_count;
    struct skein_waitq event_wake;

    struct discovery *discovery;
    struct founding *founding;
    struct post *post;
    struct skein_waitq senders; /* woken when a queue of messages or a member changes */
    /* Takes over an admitted incoming connection for messages. It is set with `post`. */
    void (*take_message_stream)(struct post *post, struct skein_stream *stream);
    void (*close_message_streams)(struct post *post);
};

/* cluster_explain - write a message into @out_why. **Returns** @code. */
int cluster_explain(char out_why[SKEIN_WHY_BYTES_MAX], int code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

static inline bool
cluster_same_addr(const struct skein_addr *a, const struct skein_addr *b)
{
    return a->port == b->port && memcmp(a->ip, b->ip, sizeof a->ip) == 0;
}

/* ---- members.c ---- */
/*
 * cluster_is_text - whether @text is UTF-8 without control characters, and shorter than @capacity.
 */
bool cluster_is_text(const char *text, size_t capacity);
void cluster_describe(const struct gossip_node *member, struct cluster_meta *out_meta);
/* cluster_announce - spread cluster->self after a change. */
void cluster_announce(struct skein_cluster *cluster);
void cluster_on_event(void *owner, enum gossip_event event, const struct gossip_node *member);
void cluster_on_broadcast(void *owner, const struct skein_public_key *origin, struct bytes data);

/* ---- datagram.c ---- */
void cluster_queue_packet(void *owner, const struct skein_addr *to, struct bytes packet);
void cluster_send_direct(struct skein_cluster *cluster, const struct skein_public_key *to,
                         enum cluster_topic topic, struct bytes data);
/*
 * cluster_wake - wake the gossip fiber, because gossip may now have work before the deadline that
 * it last reported.
 */
void cluster_wake(struct skein_cluster *cluster);
void cluster_flush_packets(struct skein_cluster *cluster);
void cluster_pump_run(void *arg);
void cluster_receive_run(void *arg);

/* ---- address.c ---- */
/* cluster_learn_address - consider announcing the @local address of a connection. Suspends. */
void cluster_learn_address(struct skein_cluster *cluster, const struct skein_addr *local,
                           const struct skein_addr *remote);
/* cluster_learn_route - the same for a datagram from @remote, if this node is alone. Suspends. */
void cluster_learn_route(struct skein_cluster *cluster, const struct skein_addr *remote);
void cluster_address_run(void *arg);

/* ---- connection.c ---- */
void cluster_accept_run(void *arg);
/*
 * cluster_dial - open an admitted connection for @protocol. @key may be NULL for any member.
 * With a @token, this node shows that instead of the secret, and receives the cluster's key.
 * **Returns** 0; -SKEIN_EIDENTITY if either side refuses the other; a connection's error.
 */
int cluster_dial(struct skein_cluster *cluster, const struct skein_addr *addr,
                 const struct skein_public_key *key, const char *protocol, const uint8_t *token,
                 struct skein_stream **out_stream, uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* cluster_exchange - swap member lists with the node at @addr, and report its id. */
int cluster_exchange(struct skein_cluster *cluster, const struct skein_addr *addr,
                     struct skein_public_key *out_id, uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* cluster_recheck - the same, but without the lists if that node is listed as alive already. */
int cluster_recheck(struct skein_cluster *cluster, const struct skein_addr *addr,
                    struct skein_public_key *out_id, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* ---- ticket.c ---- */
struct cluster_invitation {
    struct skein_public_key issuer;
    struct skein_addr addr;
    uint8_t token[CLUSTER_TOKEN_BYTES];
};
bool cluster_ticket_parse(const char *text, struct cluster_invitation *out_invitation);
bool cluster_ticket_redeem(struct skein_cluster *cluster, const uint8_t *token,
                           const struct skein_public_key *holder);

/* ---- file.c: small files with a version and a checksum, replaced atomically ---- */
/*
 * cluster_make_directory - create the directory if it is missing, and make it and its files
 * durable. An earlier process may have crashed before it synced them.
 */
int cluster_make_directory(const char *path) SKEIN_MUST_CHECK;
int cluster_file_store(const char *dir, const char *name, struct bytes data) SKEIN_MUST_CHECK;
/* cluster_file_load - **Ownership**: bytes_unref. **Returns** 0; -ENOENT; -SKEIN_ECORRUPT;
 * -SKEIN_EFORMAT; another error of the file; each with a line in @out_why. */
int cluster_file_load(const char *dir, const char *name, struct bytes *out_data,
                      char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* ---- formation/founding.c ---- */
int founding_open(struct skein_cluster *cluster, char out_why[SKEIN_WHY_BYTES_MAX]);
void founding_run(void *arg);
void founding_on_message(struct skein_cluster *cluster, const struct skein_public_key *from,
                         struct bytes data);
/*
 * founding_assume - record that this node already belongs to a cluster that was not founded by a
 * vote, so that no vote founds a second cluster.
 */
void founding_assume(struct skein_cluster *cluster);
void founding_close(struct founding *founding);

#endif
