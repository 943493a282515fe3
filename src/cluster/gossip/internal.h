/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLUSTER_GOSSIP_INTERNAL_H
#define CLUSTER_GOSSIP_INTERNAL_H

#include "base/hash/table.h"
#include "base/list.h"
#include "base/prng.h"
#include "cluster/gossip/gossip.h"

#define GOSSIP_HEALTH_MAX 8u
#define GOSSIP_RELAYS_MAX 32u
#define GOSSIP_RECORD_BROADCAST 8u /* beside the states, as a record's first byte */

enum packet_type {
    PACKET_PING = 1,
    PACKET_ACK,
    PACKET_PING_FOR, /* probe another node on the sender's behalf */
    PACKET_NACK,     /* that node has not answered, but the helper is alive */
    PACKET_RUMOR,    /* only records */
    PACKET_DIRECT,
};

struct packet {
    uint8_t data[GOSSIP_PACKET_BYTES_MAX];
    size_t count;
};

/* What one node says about a node. */
struct record {
    enum gossip_state state;
    struct skein_public_key id;
    uint64_t incarnation;
    struct skein_addr addr; /* ALIVE */
    struct bytes meta;      /* ALIVE */
    uint32_t accuser;       /* SUSPECT */
};

struct probe {
    struct gossip_node *target; /* NULL: answered, or none began */
    uint32_t sequence;
    uint32_t round; /* of the three in one interval */
    uint32_t asked_count, nack_count;
    uint64_t round_ns, next_ns, end_ns;
};

/* A probe for another node. */
struct relay {
    uint64_t nack_ns; /* 0: sent */
    uint32_t sequence, asker_sequence;
    struct skein_addr asker_addr;
    struct skein_public_key asker;
    bool open;
};

struct seen_broadcast {
    uint64_t id, until_ns;
};

/* The evidence that other nodes have another view than this one. */
struct divergence {
    uint32_t mismatch_count; /* answers in a row with another digest */
    uint64_t difference;     /* the most frequent XOR of such a digest with this node's */
    uint32_t lead_count;     /* how much more often that difference has come than all others */
    uint32_t stranger_count; /* pings from nodes that are not listed */
};

struct gossip {
    struct gossip_options options;
    struct prng prng;
    struct gossip_stats stats;

    struct gossip_node **nodes; /* this node, then the others in the order of probing */
    size_t count, capacity;
    struct hash_table by_id;
    uint64_t digest; /* of the live nodes and their incarnations */
    struct gossip_node **suspects;
    size_t suspect_count, suspect_capacity;
    struct skein_list updates; /* nodes whose records are being spread */

    struct probe probe;
    size_t probe_index;
    uint32_t sequence;
    struct relay relays[GOSSIP_RELAYS_MAX];
    uint32_t relay_next;
    struct divergence divergence;
    uint64_t next_rumor_ns, next_upkeep_ns;

    struct skein_list broadcasts;
    uint32_t broadcast_count;
    struct seen_broadcast *seen; /* a ring, allocated at the first broadcast */
    uint32_t seen_next;
};

static inline struct gossip_node *
gossip_self(const struct gossip *gossip)
{
    return gossip->nodes[0];
}

static inline uint64_t
gossip_live_count(const struct gossip *gossip)
{
    return gossip->stats.member_counts[GOSSIP_ALIVE] + gossip->stats.member_counts[GOSSIP_SUSPECT];
}

/* ---- table.c ---- */
struct gossip_node *node_table_find(const struct gossip *gossip, const struct skein_public_key *id);
/* node_table_add - a new node starts as FAILED with incarnation 0. NULL at the limit. */
struct gossip_node *node_table_add(struct gossip *gossip, const struct skein_public_key *id);
void node_table_forget(struct gossip *gossip, uint64_t before_ns);
/* node_table_check - assert that the index, the counts and the lists agree. It takes linear time.
 */
void node_table_check(const struct gossip *gossip);
/* node_table_pick - a random other node in @state, except @except; or NULL. */
struct gossip_node *node_table_pick(struct gossip *gossip, enum gossip_state state,
                                    const struct gossip_node *except);

/* ---- report.c ---- */
/* report_set - change a node's state and incarnation, and spread the news. */
void report_set(struct gossip *gossip, struct gossip_node *node, enum gossip_state state,
                uint64_t incarnation, uint64_t now_ns);
void report_take_details(struct gossip_node *node, const struct skein_addr *addr,
                         struct bytes meta);
void report_apply(struct gossip *gossip, const struct record *record, uint64_t now_ns);
/* report_expire - declare suspects failed whose time is up. Returns when the next one's is. */
uint64_t report_expire(struct gossip *gossip, uint64_t now_ns);
uint8_t report_send_limit(const struct gossip *gossip);

/* ---- packet.c ---- */
void packet_put(struct packet *packet, const void *data, size_t count);
void packet_put_uint(struct packet *packet, uint64_t value, size_t bytes);
void packet_begin(const struct gossip *gossip, struct packet *packet, enum packet_type type,
                  const struct skein_public_key *to, uint32_t sequence);
/* packet_put_record - what this node holds about @node. False if it does not fit. */
bool packet_put_record(struct packet *packet, const struct gossip_node *node);
bool packet_get_record(struct wire_reader *in, struct record *out_record);
/* packet_add_news - fill the rest of the packet with pending records and broadcasts. */
void packet_add_news(struct gossip *gossip, struct packet *packet, uint64_t now_ns);
void packet_send(struct gossip *gossip, const struct packet *packet, const struct skein_addr *to);

/* ---- probe.c ---- */
uint64_t probe_tick(struct gossip *gossip, uint64_t now_ns);
void probe_ping(struct gossip *gossip, const struct gossip_node *node, uint32_t sequence,
                uint64_t now_ns);
void probe_on_ack(struct gossip *gossip, uint32_t sequence);
void probe_on_nack(struct gossip *gossip, uint32_t sequence);
void probe_on_request(struct gossip *gossip, const struct skein_public_key *asker,
                      const struct skein_addr *asker_addr, uint32_t sequence,
                      const struct skein_public_key *target, uint64_t now_ns);
void probe_adjust_health(struct gossip *gossip, int64_t change);

/* ---- broadcast.c ---- */
bool broadcast_step(struct gossip *gossip, struct wire_reader *in, uint64_t now_ns);
/* broadcast_next_bytes - the space that the next broadcast needs in a packet; 0 if none waits. */
size_t broadcast_next_bytes(const struct gossip *gossip);
void broadcast_fill(struct gossip *gossip, struct packet *packet, uint64_t now_ns);
void broadcast_deinit(struct gossip *gossip);

#endif
