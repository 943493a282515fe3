/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_PROFILE_H
#define PEER_PROFILE_H

#include "peer/table.h"

/*
 * What a member has told this node about itself, and how it has answered this node's hellos. The
 * table of nodes keeps one profile for each node, this one included. Only the table's shard may use
 * the profiles, so they need no lock. Times are 0 if the event has never happened.
 */

/* The members that a node hears, and the address at which it believes itself to be. */
struct peer_links {
    bool is_told;
    uint8_t heard_count;
    uint16_t heard[REPLICA_NODES_MAX];
    struct skein_addr addr; /* with host, the sender's own entry in its list of peers */
    char host[REPLICA_HOST_BYTES];
};

/* The progress of a node that answers hellos while it is still reading its data directory. */
struct peer_loading {
    struct link_loading figures;
    uint64_t answered_ns, advanced_ns;
    uint32_t restart_count;
};

struct peer_profile {
    struct skein_addr client_addr;        /* where its clients connect; port 0 if unknown */
    char client_host[REPLICA_HOST_BYTES]; /* clients use this instead of the address; or empty */
    struct peer_links links;
    struct peer_loading loading;
    /* How often the two nodes exchange something while they are idle (timeout_keep_alive_ns), or 0
     * if that is unknown. Above a second, they repeat an unchanged report rarely. */
    uint64_t keep_alive_ns;
    uint64_t refused_ns;     /* when it last refused this node as unknown */
    uint64_t key_refused_ns; /* when it last refused this node's key */
};

/* peer_table_profile - the profile of @node. It is all zero if nothing is known, or if @table is
 * NULL. */
const struct peer_profile *peer_table_profile(const struct peer_table *table, uint32_t node);
/* peer_table_edit_profile - the same, for changing it. */
struct peer_profile *peer_table_edit_profile(struct peer_table *table, uint32_t node);

/* What every replica of a node repeats about that node. Unlike the profile, any shard may read and
 * write it, so a new partition knows it from the start. */
struct peer_remarks {
    /* The node's wall clock, as its distance from this node's boot clock; 0 if it is unknown. */
    int64_t clock_offset_ms;
    bool complains; /* it finds this node unreliable */
};

/* peer_table_on_remarks, peer_table_remarks - write or read them. @table may be NULL. */
void peer_table_on_remarks(struct peer_table *table, uint32_t node, struct peer_remarks remarks);
struct peer_remarks peer_table_remarks(const struct peer_table *table, uint32_t node);

#endif
