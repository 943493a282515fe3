/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/mdns_link.h"

#include <net/if.h>
#include <netinet/in.h>
#include <stdarg.h>
#include <string.h>
#include <sys/ioctl.h>

#include "cluster/discovery/mdns_wire.h"
#include "core/internal.h"
#include "sim/world/net.h"
#include "sim/world/world.h"

const struct skein_addr sim_mdns_group = {.ip = {[10] = 0xff, 0xff, 224, 0, 0, 251},
                                          .port = MDNS_PORT};

static struct sim_interface *given;

void
sim_use_interface(struct sim_interface *eth0)
{
    given = eth0;
}

static struct sim_interface
own_interface(void)
{
    const struct sim_backend *backend = (const void *)skein_shard_current()->backend;
    const struct skein_addr addr = sim_host_addr(backend->host->number, 0);
    return (struct sim_interface){.addrs = {ntohl((uint32_t)wire_load(addr.ip + 12, 4))},
                                  .addr_count = 1,
                                  .mask = 0xffffff00,
                                  .flags = IFF_UP | IFF_MULTICAST};
}

static void
set_address(struct ifreq *interface, uint32_t ip)
{
    const struct sockaddr_in addr = {.sin_family = AF_INET, .sin_addr = {htonl(ip)}};
    memcpy(&interface->ifr_addr, &addr, sizeof addr);
}

static void
list_addresses(const struct sim_interface *eth0, struct ifconf *out_list)
{
    for (uint32_t i = 0; i < eth0->addr_count; i++) {
        out_list->ifc_req[i] = (struct ifreq){.ifr_name = "eth0"};
        set_address(&out_list->ifc_req[i], eth0->addrs[i]);
    }
    out_list->ifc_len = (int)(eth0->addr_count * sizeof(struct ifreq));
}

/* NOLINTBEGIN(bugprone-reserved-identifier, cert-dcl37-c, cert-dcl51-cpp) */
int __real_ioctl(int fd, unsigned long request, ...);
int __wrap_ioctl(int fd, unsigned long request, ...);
unsigned __wrap_if_nametoindex(const char *name);

int
__wrap_ioctl(int fd, unsigned long request, ...)
{
    va_list args;
    va_start(args, request);
    void *arg = va_arg(args, void *);
    va_end(args);
    if (request != SIOCGIFCONF && request != SIOCGIFFLAGS && request != SIOCGIFNETMASK)
        return __real_ioctl(fd, request, arg);
    const struct sim_interface eth0 = given ? *given : own_interface();
    if (request == SIOCGIFCONF)
        list_addresses(&eth0, arg);
    else if (request == SIOCGIFFLAGS)
        ((struct ifreq *)arg)->ifr_flags = eth0.flags;
    else
        set_address(arg, eth0.mask);
    if (request == SIOCGIFCONF && given)
        given->probe = fd;
    return request == eth0.failing_request ? -1 : 0;
}

unsigned
__wrap_if_nametoindex(const char *name)
{
    return strcmp(name, "eth0") == 0;
}
/* NOLINTEND(bugprone-reserved-identifier, cert-dcl37-c, cert-dcl51-cpp) */

int
sim_mdns_open(bool is_responder)
{
    static const struct skein_socket_option shared[] = {{SKEIN_SOCKET_REUSEADDR, 1},
                                                        {SKEIN_SOCKET_REUSEPORT, 1}};
    const struct skein_endpoint own = {
        .addr = {.ip = {[10] = 0xff, 0xff}, .port = is_responder ? MDNS_PORT : 0}};
    int handle = skein_datagram_open(&own, NULL, &(struct skein_net_options){shared, 2, 1});
    int rc = handle >= 0 && is_responder ? skein_datagram_join(handle, &sim_mdns_group, 1) : 0;
    skein_assert(handle >= 0 && rc == 0);
    return handle;
}

int
sim_mdns_send(int handle, struct skein_addr to, const void *data, size_t count)
{
    struct iovec iov = {(void *)data, count};
    struct skein_datagram datagram = {.iov = &iov, .iov_count = 1, .has_addr = true, .addr = to};
    return skein_datagram_send(handle, &datagram, 1, SKEIN_NEVER);
}
