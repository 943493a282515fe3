/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Multicast DNS. The simulated network carries its datagrams, but a node asks the kernel for its
 * interfaces. The linker leads those calls here (--wrap), where each machine has one.
 */
#include <errno.h>
#include <net/if.h>
#include <netinet/in.h>
#include <stdarg.h>
#include <string.h>
#include <sys/ioctl.h>

#include "cluster/discovery/mdns_wire.h"
#include "core/internal.h"
#include "sim/dialogue/equipment.h"
#include "sim/world/net.h"
#include "skein/fiber.h"

#define PACKET_BYTES 9000

/* NOLINTBEGIN(bugprone-reserved-identifier, cert-dcl37-c, cert-dcl51-cpp) */
int __real_ioctl(int fd, unsigned long request, ...);
int __wrap_ioctl(int fd, unsigned long request, ...);
unsigned __wrap_if_nametoindex(const char *name);

static void
set_address(struct ifreq *interface, const uint8_t ip[4])
{
    struct sockaddr_in addr = {.sin_family = AF_INET};
    memcpy(&addr.sin_addr, ip, 4);
    memcpy(&interface->ifr_addr, &addr, sizeof addr);
}

int
__wrap_ioctl(int fd, unsigned long request, ...)
{
    va_list args;
    va_start(args, request);
    void *arg = va_arg(args, void *);
    va_end(args);
    if (request == SIOCGIFCONF) {
        const struct sim_backend *backend = (const void *)skein_shard_current()->backend;
        struct ifconf *list = arg;
        list->ifc_len = sizeof(struct ifreq);
        *list->ifc_req = (struct ifreq){.ifr_name = "eth0"};
        set_address(list->ifc_req, sim_host_addr(backend->host->number, 0).ip + 12);
    } else if (request == SIOCGIFFLAGS) {
        ((struct ifreq *)arg)->ifr_flags = IFF_UP | IFF_MULTICAST;
    } else if (request == SIOCGIFNETMASK) {
        set_address(arg, (const uint8_t[]){255, 255, 255, 0});
    } else {
        return __real_ioctl(fd, request, arg);
    }
    return 0;
}

unsigned
__wrap_if_nametoindex(const char *name)
{
    return strcmp(name, "eth0") == 0;
}
/* NOLINTEND(bugprone-reserved-identifier, cert-dcl37-c, cert-dcl51-cpp) */

void
dialogue_multicast(struct dialogue *dialogue, const struct dialogue_words *words)
{
    const struct skein_addr group = {.ip = {[10] = 0xff, 0xff, 224, 0, 0, 251}, .port = MDNS_PORT};
    bool is_peer = strcmp(words->at[1], "peer") == 0;
    const struct skein_endpoint own = {
        .addr = {.ip = {[10] = 0xff, 0xff}, .port = is_peer ? MDNS_PORT : 0}};
    uint64_t deadline_ns = skein_deadline_in(dialogue->within_ns);
    uint8_t packet[PACKET_BYTES] = {0};
    struct iovec iov = {(void *)words->at[2], words->bytes[2]};
    struct skein_datagram datagram = {.iov = &iov, .iov_count = 1, .has_addr = true, .addr = group};
    sim_net_options(dialogue->world->net)->loss_per_mille = 0; /* nothing repeats this query */
    int handle = skein_datagram_open(&own, NULL, NULL);
    skein_assert(handle >= 0);
    dialogue->is_error = (is_peer && skein_datagram_join(handle, &group, 1) < 0) ||
                         skein_datagram_send(handle, &datagram, 1, deadline_ns) < 0;
    iov = (struct iovec){packet, sizeof packet};
    while (skein_datagram_recv(handle, &datagram, 1, deadline_ns) > 0) {
        if (datagram.addr.ip[15] > DIALOGUE_MACHINE_COUNT || !(packet[2] & 0x80))
            continue; /* its own, or a query */
        dialogue_print(dialogue, "<%u ", datagram.addr.ip[15]);
        dialogue_put(dialogue, packet, datagram.bytes);
        dialogue_print(dialogue, ">");
    }
    if (dialogue->reply.count == 0)
        dialogue_print(dialogue, "(silence)");
    skein_close(handle);
}
