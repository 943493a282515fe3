/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLUSTER_DISCOVERY_H
#define CLUSTER_DISCOVERY_H

#include "skein/cluster.h"

/*
 * Asks the sources for addresses, and exchanges member lists with each address that is not a live
 * member's. It never stops, which also joins the sides of a partition that forgot each other.
 */

struct discovery;

/* discovery_open - set cluster->discovery, also on failure. Suspends. */
int discovery_open(struct skein_cluster *cluster, const struct skein_cluster_options *options,
                   char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;
/* discovery_run - the fiber; @arg is the cluster. */
void discovery_run(void *arg);
void discovery_close(struct discovery *discovery);

/* discovery_add_hint - try @addr whenever this node is alone. Only the latest hints are kept. */
void discovery_add_hint(struct discovery *discovery, const struct skein_addr *addr);
/* discovery_exchange_soon - exchange member lists with @addr once. */
void discovery_exchange_soon(struct discovery *discovery, const struct skein_addr *addr);
/* discovery_hurry - begin the next round now. With @greets_all, it also tries the addresses at
 * which gossip believes a member to be alive. */
void discovery_hurry(struct discovery *discovery, bool greets_all);

/* discovery_listed_count - the length of the shared list. False until all sources have answered. */
bool discovery_listed_count(const struct discovery *discovery, uint32_t *out_count);
/* discovery_failure - why the source @out_name had no answer in the last round; NULL if all had. */
const char *discovery_failure(const struct discovery *discovery, const char **out_name);
/* discovery_has_looked - whether every address that the sources gave has been tried once. */
bool discovery_has_looked(const struct discovery *discovery);
/* discovery_count_for - at how many listed addresses the node @id has answered. */
uint32_t discovery_count_for(const struct discovery *discovery, const struct skein_public_key *id);

/* ---- mdns.c ---- */

/* Announces this node by multicast DNS and looks for the others. */

struct mdns;

/* mdns_open - start answering, in the cluster's scope. Close *@out_mdns also after a failure. */
int mdns_open(struct mdns **out_mdns, struct skein_cluster *cluster,
              char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;
/* mdns_find - ask, wait a moment, and report the nodes that were heard recently. */
void mdns_find(struct mdns *mdns, struct skein_cluster_found *out_found);
/* mdns_close - withdraw the records, after the cluster's scope was joined. @mdns may be NULL. */
void mdns_close(struct mdns *mdns);

#endif
