/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_MDNS_LINK_H
#define SIM_MDNS_LINK_H

#include "skein/net.h"

/*
 * The local link of multicast DNS. The simulated network carries its datagrams, but a node asks the
 * kernel for its interfaces. The linker leads those calls here (--wrap), where each machine has one
 * interface, eth0.
 */

struct sim_interface {
    uint32_t addrs[2], addr_count; /* the first is the primary address */
    uint32_t mask;
    short flags;
    unsigned long failing_request; /* of ioctl; 0: none */
    int probe;                     /* the socket of the last SIOCGIFCONF */
};

/* sim_use_interface - every machine has the borrowed @eth0. With NULL, as at first, each has an
 * interface that is up, with its own address in a /24. */
void sim_use_interface(struct sim_interface *eth0);

extern const struct skein_addr sim_mdns_group;

/* sim_mdns_open - a responder's socket, which is in the group and shares port 5353; or without
 * @is_responder that of a plain DNS client. **Returns** its handle. */
int sim_mdns_open(bool is_responder);
/* sim_mdns_send - **Returns** as skein_datagram_send. */
int sim_mdns_send(int handle, struct skein_addr to, const void *data, size_t count);

#endif
