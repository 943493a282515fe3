/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLUSTER_GOSSIP_H
#define CLUSTER_GOSSIP_H

#include "base/bytes.h"
#include "base/wire.h"
#include "skein/key.h"
#include "skein/list.h"
#include "skein/socket.h"

/*
 * Membership and failure detection as a pure machine: packets and time in, packets and events out.
 * It is SWIM (Das, Gupta and Motivala 2002) with the refinements of Lifeguard (Dadgar, Phillips and
 * Currey 2018). The caller encrypts the packets. See docs/design/membership.md.
 */

/* With the encryption's 41 bytes, a packet fits into IPv6's minimum MTU. */
#define GOSSIP_PACKET_BYTES_MAX 1190u
#define GOSSIP_META_BYTES_MAX 400u
#define GOSSIP_BROADCAST_BYTES_MAX 512u
#define GOSSIP_DIRECT_BYTES_MAX 1100u
#define GOSSIP_RECORD_BYTES_MAX (61u + GOSSIP_META_BYTES_MAX)
#define GOSSIP_CONFIRMATIONS 3u

/* Of two reports with the same incarnation, the later state in this order wins. */
enum gossip_state { GOSSIP_ALIVE, GOSSIP_SUSPECT, GOSSIP_FAILED, GOSSIP_LEFT, GOSSIP_STATE_COUNT };

enum gossip_event {
    GOSSIP_ON_JOINED, /* new, or back after it failed or left */
    GOSSIP_ON_UPDATED,
    GOSSIP_ON_SUSPECTED,
    GOSSIP_ON_CLEARED,
    GOSSIP_ON_FAILED,
    GOSSIP_ON_LEFT,
};

struct gossip_node {
    struct skein_public_key id;
    struct skein_addr addr;
    enum gossip_state state;
    uint16_t meta_bytes;
    uint8_t sends_left; /* how many more packets carry its record */
    uint8_t accuser_count;
    uint8_t *meta;
    uint64_t incarnation; /* only the node itself raises it */
    uint64_t since_ns;    /* in this state */
    uint32_t accusers[GOSSIP_CONFIRMATIONS + 1];
    struct skein_list update_link, id_link;
    uint64_t hash; /* of the id */
};

static inline bool
gossip_is_live(const struct gossip_node *node)
{
    return node->state <= GOSSIP_SUSPECT;
}

/* None of these may call back into the machine, except that on_direct may send and read. */
struct gossip_handler {
    void *owner;
    void (*send)(void *owner, const struct skein_addr *to, struct bytes packet);
    void (*on_event)(void *owner, enum gossip_event event, const struct gossip_node *node);
    /* Exchange the whole state (gossip_state_encode) with the node at @addr, whose view differs. */
    void (*on_diverged)(void *owner, const struct skein_addr *addr);
    void (*on_broadcast)(void *owner, const struct skein_public_key *origin, struct bytes data);
    void (*on_direct)(void *owner, const struct skein_public_key *from, struct bytes data);
    /* An earlier or a second process has announced this node's id at @addr. It may be NULL. */
    void (*on_claimed)(void *owner, const struct skein_addr *addr);
};

struct gossip_options {
    struct skein_public_key id;
    uint64_t incarnation; /* best above those of earlier processes; otherwise it is raised later */
    uint64_t seed;
    uint64_t probe_ns;
    uint64_t forget_ns; /* how long a node that failed or left stays listed */
    uint32_t member_count_max;
    struct gossip_handler handler;
};

struct gossip_stats {
    uint64_t member_counts[GOSSIP_STATE_COUNT];
    uint64_t sent_count, sent_bytes;
    uint64_t refuted_count;   /* reports of this node's own failure */
    uint64_t malformed_count; /* packets and states */
    uint64_t overflow_count;  /* nodes and broadcasts beyond the limits */
    uint64_t health_score;    /* 0 to 8; probes are slower by this many intervals */
};

struct gossip;

struct gossip *gossip_open(const struct gossip_options *options, uint64_t now_ns);
void gossip_close(struct gossip *gossip);

/* gossip_set_self - change this node's address or metadata, and announce it. */
void gossip_set_self(struct gossip *gossip, const struct skein_addr *addr, struct bytes meta);
/* gossip_leave - announce that this node leaves. It probes no more and refutes nothing. */
void gossip_leave(struct gossip *gossip, uint64_t now_ns);

/* gossip_step - take a decrypted packet of any content. Call gossip_tick afterwards. */
void gossip_step(struct gossip *gossip, const struct skein_addr *from, struct bytes packet,
                 uint64_t now_ns);
/* gossip_tick - do what is due. **Returns** when to call it next. */
uint64_t gossip_tick(struct gossip *gossip, uint64_t now_ns);

void gossip_state_encode(const struct gossip *gossip, struct wire_writer *out);
/* gossip_state_merge - **Returns** 0; -SKEIN_EPROTO at the first malformed record. */
int gossip_state_merge(struct gossip *gossip, struct bytes state, uint64_t now_ns);

/* gossip_broadcast - **Returns** 0; -SKEIN_EAGAIN if too many are in flight. */
int gossip_broadcast(struct gossip *gossip, struct bytes data, uint64_t now_ns) SKEIN_MUST_CHECK;
/* gossip_send_direct - one unreliable packet to a listed node. */
void gossip_send_direct(struct gossip *gossip, const struct skein_public_key *to,
                        struct bytes data);

/* Nodes stay valid until the next gossip_tick. Index 0 is this node. */
uint32_t gossip_count(const struct gossip *gossip);
const struct gossip_node *gossip_at(const struct gossip *gossip, uint32_t index);
const struct gossip_node *gossip_find(const struct gossip *gossip,
                                      const struct skein_public_key *id);
const struct gossip_stats *gossip_stats(const struct gossip *gossip);

#endif
