/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_NAMES_H
#define NODE_NAMES_H

#include "replica/membership/peers.h"
#include "skein/dns.h"

/*
 * Host names in --peers: "1=db-1.internal:7101". A peer keeps its name, and the link resolves it
 * before every connection attempt. The address that a name has at startup is only a fallback. A
 * name that is too long for the member list is replaced by that address.
 */
struct node_names {
    char of[REPLICA_NODES_MAX]
           [SKEIN_DNS_NAME_BYTES]; /* beside the peers; "": an address was given */
    uint32_t count;                /* that are not "" */
};

/* node_names_parse - as replica_peers_parse, with names of any valid length. */
int node_names_parse(const char *text, struct replica_peers *out_peers,
                     struct node_names *out_names,
                     char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/*
 * node_names_lookup - resolve each name once. Only the name of @own_node (0: none) and names that
 * are too long to keep must resolve. @out_why: which of those does not, and why.
 * **Returns** 0, or as skein_dns_lookup. **Runs on** a fiber, suspends.
 */
int node_names_lookup(struct skein_dns *dns, const struct node_names *names, uint32_t own_node,
                      struct replica_peers *peers,
                      char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* node_names_need_ipv6 - after a lookup: whether the others reach this node only by IPv6. */
bool node_names_need_ipv6(const struct replica_peers *peers, uint32_t own_node);

#endif
