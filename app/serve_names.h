/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_SERVE_NAMES_H
#define APP_SERVE_NAMES_H

#include "replica/membership/peers.h"
#include "skein/dns.h"

/*
 * Host names in --peers: "1=db-1.internal:7101". A peer keeps its name, and the link resolves it
 * before every connection attempt. The address that a name has at startup is only a fallback. A
 * name that is too long for the member list is replaced by that address.
 */
struct serve_names {
    char of[REPLICA_NODES_MAX]
           [SKEIN_DNS_NAME_BYTES]; /* beside the peers; "": an address was given */
    uint32_t count;                /* that are not "" */
};

/* serve_names_parse - as replica_peers_parse, with names of any valid length. */
int serve_names_parse(const char *text, struct replica_peers *out_peers,
                      struct serve_names *out_names, char out_why[256]) SKEIN_MUST_CHECK;

/*
 * serve_names_lookup - resolve each name once. Only the name of @own_node (0: none) and names that
 * are too long to keep must resolve. @out_why: which of those does not, and why.
 * **Returns** 0, or as skein_dns_lookup. **Runs on** a fiber, suspends.
 */
int serve_names_lookup(struct skein_dns *dns, const struct serve_names *names, uint32_t own_node,
                       struct replica_peers *peers, char out_why[256]) SKEIN_MUST_CHECK;

#endif
