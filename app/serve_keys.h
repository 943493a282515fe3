/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_SERVE_KEYS_H
#define APP_SERVE_KEYS_H

#include "app/flags.h"
#include "replica/keys/ticket.h"
#include "replica/link/link_tcp.h"
#include "skein/replica.h"

/* The options of `skein serve` that concern its key and its ticket. */

struct serve_config;

struct serve_keys {
    const char *key_path, *previous_path;
    const char *ticket_text, *ticket_path;
    enum skein_peer_transport transport;
    bool migrate;
    bool listen_given; /* --listen is not at its default */

    /* Filled by serve_keys_load. */
    struct skein_key key, previous;
    struct bytes ticket;
    char cluster_name[GENESIS_NAME_BYTES_MAX + 1];
    char data_dir[32];
    struct skein_addr listen;
};

flags_parse_fn serve_parse_transport;
/* serve_parse_listen - an address; @field is node.listen of a struct serve_config. */
flags_parse_fn serve_parse_listen;

/* serve_keys_has_ticket - --ticket or --ticket-file is given. */
bool serve_keys_has_ticket(const struct serve_keys *keys);
/* serve_keys_check - what is required with and without a ticket, and which flags need a key.
 * **Returns** 0; -SKEIN_EINVALID with a line in @out_why. */
int serve_keys_check(const struct serve_config *config, char out_why[256]) SKEIN_MUST_CHECK;
/*
 * serve_keys_load - read the ticket and the keys, and fill @config with what the ticket says. A
 * node with a ticket and no --key makes DIR/node.key at its first start.
 * **Runs on** a fiber, suspends. **Returns** 0; a negative code with a line in @out_why.
 */
int serve_keys_load(struct serve_config *config, char out_why[512]) SKEIN_MUST_CHECK;
/* serve_keys_apply - once the names are resolved, complete the peers and the link's options. */
void serve_keys_apply(struct serve_config *config, struct link_tcp_options *link);
void serve_keys_deinit(struct serve_keys *keys);

#endif
