/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_ROUTERS_H
#define SIM_ROUTERS_H

#include "kv/sim/cluster.h"
#include "replica/membership/roster.h"

/*
 * A cluster behind NATs (skein sim --set routers=on). The nodes talk real QUIC, most have no
 * address, and they meet through a separate relay, through node 1 as their relay, or through both.
 * Some routers block UDP, so that their nodes reach the relays by TCP. Without that setting, these
 * functions do nothing.
 */

/* sim_routers_open - call this after sim_keys_open, and before the nodes run. */
void sim_routers_open(struct sim_cluster *cluster);
void sim_routers_close(struct sim_cluster *cluster);
/* sim_routers_on_link - give the relays to a link, before it is opened. */
void sim_routers_on_link(const struct sim_node *node, struct link_tcp_options *link);
/* sim_routers_relay_host - the number of the separate relay, or 0. */
uint32_t sim_routers_relay_host(const struct sim_cluster *cluster);
/* sim_routers_is_only_relay - whether the others may be unable to meet without @node and its key.
 */
bool sim_routers_is_only_relay(const struct sim_node *node);
/* sim_routers_block_udp - whether some router blocks UDP, so that its node must use TCP. */
bool sim_routers_block_udp(const struct sim_cluster *cluster);
/* sim_routers_check_members - check that the only relay was not removed while a member still needs
 * it. @members is the leader's list as of the applied @index. */
void sim_routers_check_members(struct sim_cluster *cluster, const struct roster *members,
                               uint64_t index);
/* sim_routers_isolate - like sim_faults_isolate, for the path to the separate relay. */
void sim_routers_isolate(struct sim_cluster *cluster, uint32_t number, bool inbound, bool outbound);

/* sim_routers_heal - make the separate relay run again. */
void sim_routers_heal(struct sim_cluster *cluster);
/* These begin SIM_FAULT_NAT and SIM_FAULT_RELAY. Each **returns** whether its fault has begun. */
bool sim_routers_disturb_nat(struct sim_node *node);
bool sim_routers_disturb_relay(struct sim_cluster *cluster);

#endif
