/* SPDX-License-Identifier: Apache-2.0 */
/* Hosts as network namespaces, and the router between their TUN devices. */
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/if_tun.h>
#include <net/if.h>
#include <netinet/ip.h>
#include <sched.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "base/options.h"
#include "testkit/netem/netem.h"
#include "testkit/system.h"

#define NETWORK 0x0a4d0000u /* 10.77.0.0/24 */
#define DEVICE "eth0"
#define OWN_NAMESPACE "/proc/thread-self/ns/net"
/* A host's own queue is long, so that it is the link that drops packets and counts them. */
#define DEVICE_QUEUE_COUNT 10000
#define READ_COUNT_MAX 64

static bool
set_address(int fd, unsigned long which, uint32_t address)
{
    struct ifreq request = {.ifr_name = DEVICE};
    struct sockaddr_in in = {AF_INET, .sin_addr.s_addr = htonl(address)};
    memcpy(&request.ifr_addr, &in, sizeof(in));
    return ioctl(fd, which, &request) == 0;
}

/* Leaves the thread in the new namespace. */
static int
create_host(struct netem_host *host, uint32_t address)
{
    struct ifreq tun = {.ifr_name = DEVICE, .ifr_flags = IFF_TUN | IFF_NO_PI};
    struct ifreq queue = {.ifr_name = DEVICE, .ifr_qlen = DEVICE_QUEUE_COUNT};
    struct ifreq up = {.ifr_name = DEVICE, .ifr_flags = IFF_UP | IFF_NOARP};
    struct ifreq loopback_up = {.ifr_name = "lo", .ifr_flags = IFF_UP};
    int fd = -1;
    inet_ntop(AF_INET, &(uint32_t){htonl(address)}, host->address, sizeof(host->address));
    bool ok = unshare(CLONE_NEWNET) == 0 &&
              (host->namespace = open(OWN_NAMESPACE, O_RDONLY | O_CLOEXEC)) >= 0 &&
              (host->tun = open("/dev/net/tun", O_RDWR | O_NONBLOCK | O_CLOEXEC)) >= 0 &&
              ioctl(host->tun, TUNSETIFF, &tun) == 0 &&
              (fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0)) >= 0 &&
              set_address(fd, SIOCSIFADDR, address) &&
              set_address(fd, SIOCSIFNETMASK, 0xffffff00u) && ioctl(fd, SIOCSIFFLAGS, &up) == 0 &&
              ioctl(fd, SIOCSIFFLAGS, &loopback_up) == 0;
    int rc = ok ? 0 : -errno;
    if (ok) /* refused in a user namespace, where the default has to do */
        ioctl(fd, SIOCSIFTXQLEN, &queue);
    system_close(&fd);
    return rc;
}

static int
create_hosts(void *arg)
{
    struct skein_netem *netem = arg;
    netem->home_namespace = open(OWN_NAMESPACE, O_RDONLY | O_CLOEXEC);
    int rc = netem->home_namespace < 0 ? -errno : 0;
    for (size_t i = 0; rc == 0 && i < netem->host_count; i++)
        rc = create_host(&netem->hosts[i], NETWORK + 1 + (uint32_t)i);
    return rc;
}

static void
read_packets(struct skein_netem *netem, size_t from)
{
    for (int i = 0; i < READ_COUNT_MAX; i++) {
        struct iphdr header;
        ssize_t n = read(netem->hosts[from].tun, netem->buffer, sizeof(netem->buffer));
        if (n < (ssize_t)sizeof(header))
            return;
        memcpy(&header, netem->buffer, sizeof(header));
        uint32_t to = ntohl(header.daddr) - NETWORK - 1;
        if (header.version == 4 && to < netem->host_count)
            netem_send(&netem->queue, &netem->links[from][to], to, netem->buffer, (size_t)n,
                       system_now_ns());
    }
}

static void
route(struct skein_netem *netem)
{
    struct pollfd fds[SKEIN_NETEM_HOST_COUNT_MAX + 1];
    for (size_t i = 0; i < netem->host_count; i++)
        fds[i] = (struct pollfd){netem->hosts[i].tun, POLLIN};
    netem_wait(netem, fds, netem->host_count, UINT64_MAX);
    for (size_t i = 0; i < netem->host_count; i++) {
        if (fds[i].revents & POLLIN)
            read_packets(netem, i);
        else if (fds[i].revents) /* the host has deleted its device */
            system_close(&netem->hosts[i].tun);
    }
    uint64_t now_ns = system_now_ns();
    for (struct netem_packet *packet; (packet = netem_take_due(&netem->queue, now_ns));)
        netem_packet_free(packet,
                          write(netem->hosts[packet->to].tun, packet->data, packet->count) > 0);
}

int
skein_netem_open(struct skein_netem **out_netem, const struct skein_netem_options *options,
                 char out_why[WHY_BYTES])
{
    OPTIONS_CHECK(netem_options, options, out_why);
    const struct netem_preset *preset = NULL;
    struct skein_netem *netem;
    *out_netem = NULL;
    if (options->preset && !(preset = netem_preset_find(options->preset, out_why)))
        return -SKEIN_EINVALID;
    int rc = preset && options->host_count == 0
                 ? netem_new(&netem, preset->regions, preset->region_count, options->seed, out_why)
                 : netem_new(&netem, options->hosts, options->host_count, options->seed, out_why);
    if (rc == 0 && preset)
        rc = netem_preset_apply(netem, preset, out_why);
    if (rc == 0 &&
        ((rc = system_call_apart(create_hosts, netem)) < 0 || (rc = netem_start(netem, route)) < 0))
        snprintf(out_why, WHY_BYTES,
                 "cannot create hosts: %s; they need root (CAP_SYS_ADMIN and CAP_NET_ADMIN) and "
                 "/dev/net/tun, and the proxy needs neither",
                 strerror(-rc));
    if (rc < 0)
        skein_netem_close(netem);
    else
        *out_netem = netem;
    return rc;
}
