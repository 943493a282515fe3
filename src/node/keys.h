/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_KEYS_H
#define NODE_KEYS_H

#include "replica/keys/ticket.h"
#include "peer/transport/link_tcp.h"
#include "skein/replica.h"

/* A node's key and its ticket. */

struct node;
struct node_settings;

struct node_keys {
    const char *key_path, *previous_path;
    const char *ticket_text, *ticket_path;
    enum skein_peer_transport transport;
    struct replica_relays relays; /* those of --relay, and then those of the ticket */
    bool migrate;
    bool listen_given; /* --listen is not at its default */

    /* Filled by node_keys_load. */
    struct skein_key key, previous;
    struct bytes ticket;
    char cluster_name[BOOTSTRAP_NAME_BYTES_MAX + 1];
    char data_dir[32];
    struct skein_addr listen;
};

/* node_keys_has_ticket - --ticket or --ticket-file is given. */
bool node_keys_has_ticket(const struct node_keys *keys);
/*
 * node_keys_load - read the ticket and the keys, and fill the settings with what the ticket says. A
 * node with a ticket and no --key makes DIR/node.key at its first start.
 * **Runs on** a fiber, suspends. **Returns** 0; a negative code with a line in @out_why.
 */
int node_keys_load(struct node *node, char out_why[512]) SKEIN_MUST_CHECK;
/* node_keys_apply - once the names are resolved, complete the peers and the link's options. */
void node_keys_apply(struct node_settings *settings, struct link_tcp_options *link);
void node_keys_deinit(struct node_keys *keys);

#endif
