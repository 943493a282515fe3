/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_SERVE_NAMES_H
#define APP_SERVE_NAMES_H

#include "replica/membership/peers.h"
#include "skein/dns.h"

/*
 * Host names in --peers: "1=db-1.internal:7101". They are looked up when the node starts, again and
 * again until all of them resolve: machines that start together may be there before their names
 * are. From then on the addresses count. A node that moves is restarted with the others, or given
 * its new address by `skein cluster add`.
 */
struct serve_names {
    char of[REPLICA_NODES_MAX]
           [SKEIN_DNS_NAME_BYTES]; /* beside the peers; "": an address was given */
    uint32_t count;                /* that are not "" */
};

/* serve_names_parse - as replica_peers_parse, with names; their peers have a loopback address of
 * their own until they are looked up. */
int serve_names_parse(const char *text, struct replica_peers *out_peers,
                      struct serve_names *out_names, char out_why[256]) SKEIN_MUST_CHECK;

/*
 * serve_names_lookup - once, all that are there. @out_why: which name does not resolve, and why.
 * **Returns** 0: all have their address; -SKEIN_EINVALID: two nodes have the same; else as
 * skein_dns_lookup, of the first that fails. **Runs on** a fiber, suspends.
 */
int serve_names_lookup(struct skein_dns *dns, const struct serve_names *names,
                       struct replica_peers *peers, char out_why[256]) SKEIN_MUST_CHECK;

#endif
