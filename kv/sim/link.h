/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_LINK_H
#define SIM_LINK_H

#include "peer/link.h"
#include "kv/sim/link_keys.h"
#include "sim/world/rarity.h"
#include "sim/world/world.h"

/*
 * peer/link.h between simulated hosts: whole messages that are delayed, lost, repeated,
 * overtaken, cut off by partitions (sim/world/net/net.h), and now and then forged:
 *
 *   node 1 -- message that claims to be from 1 --> node 3
 *                         |
 *                         +-- the same bytes again, but the link says: from node 2
 *
 * Node 3 has to drop what comes in that way, and to count it (replica_status, forged_dropped).
 */

/* Of each kind (votes, others), so many replies to a node are kept to be delivered again. */
#define SIM_KEPT_REPLIES 8u

struct sim_kept_replies {
    struct mail *mails[SIM_KEPT_REPLIES];
    uint64_t count;
};

struct sim_links {
    struct sim_world *world;
    uint32_t loss_per_mille, repeat_per_mille, delay_per_mille, forge_per_mille;
    uint64_t delay_ns_max;    /* of those that are delayed much, and of repeated ones */
    uint64_t queue_bytes_max; /* on the way to one peer */
    uint64_t sent, lost, repeated, forged;
    uint64_t impostors_refused, impostors_admitted;
    uint64_t in_flight_bytes[SIM_HOST_MAX + 1][SIM_HOST_MAX + 1];
    uint32_t node_count;
    struct skein_list mails;
    bool keeps_order; /* of the messages from one node to another, as a connection does */
    uint64_t last_arrival_ns[SIM_HOST_MAX + 1][SIM_HOST_MAX + 1];
    /* So many of the rare messages are held back or repeated, for up to rare_delay_ns_max. */
    uint32_t rare_per_mille;
    uint64_t rare_delay_ns_max;
    struct sim_rarity rarity;
    bool keeps_replies;
    struct sim_kept_replies kept[SIM_HOST_MAX + 1][2];
    /* Called after a message was taken to be sent (for faults that aim); may be NULL. */
    void (*on_sent)(void *owner, uint32_t from, uint32_t to, struct bytes message);
    /* Whether this message is to be lost; may be NULL. */
    bool (*loses)(void *owner, uint32_t from, uint32_t to, struct bytes message);
    /* Called before a forged message is delivered; may be NULL. */
    void (*on_forged)(void *owner, uint32_t to, struct bytes message);
    void *owner;
};

void sim_links_init(struct sim_links *links, struct sim_world *world, uint32_t node_count);
/* sim_links_forget - drop and free all messages that are on their way, or kept. */
void sim_links_forget(struct sim_links *links);
/* sim_links_repeat_replies - deliver the latest replies to node @to once more, even through a
 * partition, like packets that were sent before it began. */
void sim_links_repeat_replies(struct sim_links *links, uint32_t to);

/* sim_links_report_down - node @to gets evidence, true or not, that @node has ended. */
void sim_links_report_down(struct sim_links *links, uint32_t node, uint32_t to);

/* sim_link_open - the link of @host, in its arena; stop frees it. It knows nodes 1 to @peer_count.
 */
struct replica_link *sim_link_open(struct sim_links *links, struct sim_host *host,
                                   uint32_t peer_count);

/* sim_link_use_keys - give @link a key, and the keys of its @peers. @previous may be all zero. */
void sim_link_use_keys(struct replica_link *link, const struct skein_public_key *key,
                       const struct skein_public_key *previous, const struct replica_peer *peers,
                       uint32_t peer_count);

/* sim_link_is_message - whether the trace calls a message so when it is sent. */
bool sim_link_is_message(const char *name);

#endif
