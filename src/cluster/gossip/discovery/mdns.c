/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/gossip/discovery/discovery.h"

#include <net/if.h>
#include <netinet/in.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "cluster/gossip/discovery/mdns_wire.h"
#include "cluster/gossip/node/node.h"
#include "core/backoff.h"
#include "net/addr.h"
#include "obs/log.h"
#include "skein/file.h"

/* Linux lets a socket join 20 groups by default. */
#define INTERFACES_MAX 20u
#define ADDRESSES_MAX 256u
#define PACKET_BYTES 9000u
#define MOMENT_NS (SECOND_NS / 4)
#define REMEMBER_NS (30 * SECOND_NS)
#define QUERY_NS_MAX (REMEMBER_NS / 2)
#define LEGACY_TTL_S 10u

static const struct skein_addr group = {.ip = {[10] = 0xff, 0xff, 224, 0, 0, 251},
                                        .port = MDNS_PORT};

struct interface {
    uint32_t index;
    struct skein_addr addr;
    uint32_t mask;
    unsigned asked; /* records that are due, at answer_ns */
    uint64_t answer_ns;
    uint64_t next_query_ns; /* QUERY_NS_MAX after the last query of any node on this link */
};

struct mdns {
    struct skein_cluster *cluster;
    int handle;
    struct interface interfaces[INTERFACES_MAX];
    uint32_t interface_count;
    struct {
        struct skein_addr addr;
        uint64_t until_ns;
    } heard[SKEIN_CLUSTER_FOUND_MAX];
    uint64_t next_query_ns, query_pause_ns;
    bool has_warned;
};

static struct interface *
interface_at(struct mdns *mdns, uint32_t place)
{
    skein_assert(place < mdns->interface_count);
    return &mdns->interfaces[place];
}

static struct interface *
find_among(struct interface *list, uint32_t count, uint32_t index)
{
    for (uint32_t i = 0; i < count; i++)
        if (list[i].index == index)
            return &list[i];
    return NULL;
}

static struct interface *
find_interface(struct mdns *mdns, uint32_t index)
{
    return find_among(mdns->interfaces, mdns->interface_count, index);
}

static uint32_t
ipv4_of(const struct sockaddr *addr)
{
    return ((const struct sockaddr_in *)(const void *)addr)->sin_addr.s_addr;
}

/* False unless it can multicast, and the node listens on it. */
static bool
describe_interface(const struct mdns *mdns, int probe, struct ifreq request,
                   struct interface *out_interface)
{
    const struct skein_addr *bound = &mdns->cluster->bound;
    *out_interface = (struct interface){.addr = group, .asked = MDNS_ALL};
    out_interface->addr.port = bound->port;
    wire_store(out_interface->addr.ip + 12, ipv4_of(&request.ifr_addr), 4);
    if (!net_addr_is_unspecified(bound) && !cluster_same_addr(bound, &out_interface->addr))
        return false;
    if (ioctl(probe, SIOCGIFFLAGS, &request) < 0 ||
        (request.ifr_flags & (IFF_UP | IFF_MULTICAST)) != (IFF_UP | IFF_MULTICAST) ||
        ioctl(probe, SIOCGIFNETMASK, &request) < 0)
        return false;
    out_interface->mask = ipv4_of(&request.ifr_addr);
    out_interface->index = if_nametoindex(request.ifr_name);
    return out_interface->index != 0;
}

/* The usable interfaces, each with its primary address. The kernel lists them by age, so those
 * beyond the limit are the bridges of containers rather than the host's own cards. getifaddrs would
 * need a netlink socket, which service managers often forbid. **Returns** their number, or -1. */
static int
list_interfaces(const struct mdns *mdns, struct interface out_list[INTERFACES_MAX])
{
    struct ifreq requests[ADDRESSES_MAX];
    struct ifconf list = {.ifc_len = sizeof requests, .ifc_req = requests};
    uint32_t count = 0;
    int probe = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (probe < 0)
        return -1;
    if (ioctl(probe, SIOCGIFCONF, &list) < 0)
        list.ifc_len = 0;
    for (size_t i = 0; i < (size_t)list.ifc_len / sizeof requests[0] && count < INTERFACES_MAX; i++)
        if (describe_interface(mdns, probe, requests[i], &out_list[count]) &&
            !find_among(out_list, count, out_list[count].index))
            count++;
    close(probe);
    return (int)count;
}

static void
use_interface(struct mdns *mdns, const struct interface *found)
{
    struct interface *known = find_interface(mdns, found->index);
    bool is_news = !known || !cluster_same_addr(&known->addr, &found->addr);
    if (known) {
        known->addr = found->addr;
        known->mask = found->mask;
    } else {
        if (skein_datagram_join(mdns->handle, &group, found->index) < 0)
            return;
        skein_assert(mdns->interface_count < INTERFACES_MAX);
        mdns->interfaces[mdns->interface_count++] = *found;
    }
    /* The queries may have become rare while the host waited for this address. */
    if (is_news)
        mdns->next_query_ns = mdns->query_pause_ns = 0;
}

static void
scan_interfaces(struct mdns *mdns)
{
    struct interface found[INTERFACES_MAX];
    int count = list_interfaces(mdns, found);
    for (uint32_t i = mdns->interface_count; count >= 0 && i-- > 0;) {
        uint32_t index = interface_at(mdns, i)->index;
        if (find_among(found, (uint32_t)count, index))
            continue;
        mdns->interfaces[i] = mdns->interfaces[--mdns->interface_count];
        (void)!skein_datagram_leave(mdns->handle, &group, index);
    }
    for (int i = 0; i < count; i++)
        use_interface(mdns, &found[i]);
    if (!mdns->interface_count && !mdns->has_warned)
        obs_log(OBS_WARN, "cluster", "mDNS waits for an interface",
                "why=\"the gossip address is not on an interface that is up, with IPv4 and "
                "multicast\"");
    mdns->has_warned = true;
}

/* A lost packet is made up for by the next query. */
static void
send_packet(struct mdns *mdns, const struct interface *interface, const struct skein_addr *to,
            struct wire_writer *packet)
{
    skein_assert(interface->index != 0); /* which would leave the choice to the kernel */
    struct iovec iov = {packet->data, packet->count};
    struct skein_datagram datagram = {.iov = &iov,
                                      .iov_count = 1,
                                      .has_addr = true,
                                      .addr = *to,
                                      .has_local = true,
                                      .local = interface->addr,
                                      .interface_index = interface->index};
    (void)!skein_datagram_send(mdns->handle, &datagram, 1, skein_deadline_in(MOMENT_NS));
    wire_writer_deinit(packet);
}

static struct mdns_self
self_on(const struct mdns *mdns, const struct interface *interface)
{
    return (struct mdns_self){mdns->cluster->name, mdns->cluster->key.public_key, interface->addr};
}

static void
multicast_records(struct mdns *mdns, struct interface *interface, unsigned which, uint32_t ttl_s)
{
    struct mdns_self self = self_on(mdns, interface);
    struct wire_writer out = {0};
    interface->asked = 0;
    /* At most once a second (RFC 6762, section 6). */
    interface->answer_ns = skein_deadline_in(SECOND_NS);
    mdns_encode_response(&out, &self, which, ttl_s, (struct bytes){0});
    send_packet(mdns, interface, &group, &out);
}

static void
remember(struct mdns *mdns, const struct skein_addr *addr)
{
    size_t slot = 0;
    for (size_t i = 0; i < BASE_COUNT_OF(mdns->heard); i++) {
        if (cluster_same_addr(&mdns->heard[i].addr, addr)) {
            slot = i;
            break;
        }
        if (mdns->heard[i].until_ns < mdns->heard[slot].until_ns)
            slot = i;
    }
    mdns->heard[slot].addr = *addr;
    mdns->heard[slot].until_ns = skein_deadline_in(REMEMBER_NS);
}

/* The record lasts for one more second (RFC 6762, section 10.1). */
static void
forget(struct mdns *mdns, const struct skein_addr *addr)
{
    uint64_t until_ns = skein_deadline_in(SECOND_NS);
    for (size_t i = 0; i < BASE_COUNT_OF(mdns->heard); i++)
        if (cluster_same_addr(&mdns->heard[i].addr, addr) && mdns->heard[i].until_ns > until_ns)
            mdns->heard[i].until_ns = until_ns;
}

static const struct skein_addr *
addr_at(const struct skein_cluster_found *found, uint32_t place)
{
    skein_assert(place < found->count);
    return &found->addrs[place];
}

static void
take_packet(struct mdns *mdns, const struct skein_datagram *datagram, struct bytes data)
{
    struct interface *interface = find_interface(mdns, datagram->interface_index);
    struct mdns_packet packet;
    /* Only the local link counts, so nobody can use us as a reflector. No router forwards a packet
     * for the group, so its source may be in any subnet (RFC 6762, section 11). */
    bool is_multicast =
        datagram->has_local && memcmp(datagram->local.ip, group.ip, sizeof group.ip) == 0;
    if (!interface || (!is_multicast && ((wire_load(datagram->addr.ip + 12, 4) ^
                                          wire_load(interface->addr.ip + 12, 4)) &
                                         interface->mask)))
        return;
    struct mdns_self self = self_on(mdns, interface);
    if (!mdns_decode(data, &self, &datagram->addr, &packet))
        return;
    if (packet.asked && datagram->addr.port != MDNS_PORT) {
        struct wire_writer out = {0};
        mdns_encode_response(&out, &self, packet.asked, LEGACY_TTL_S, data);
        send_packet(mdns, interface, &datagram->addr, &out);
        return;
    }
    /* Many nodes answer one query, so each waits for 20 to 120 ms. */
    uint64_t due_ns = skein_deadline_in((20 + skein_random() % 100) * (SECOND_NS / 1000));
    if (packet.asked && !interface->asked && interface->answer_ns < due_ns)
        interface->answer_ns = due_ns;
    interface->asked |= packet.asked;
    if (packet.asks_all && is_multicast)
        interface->next_query_ns = skein_deadline_in(QUERY_NS_MAX);
    for (uint32_t i = 0; i < packet.found.count; i++)
        remember(mdns, addr_at(&packet.found, i));
    for (uint32_t i = 0; i < packet.gone.count; i++)
        forget(mdns, addr_at(&packet.gone, i));
}

static void
respond(void *arg)
{
    struct mdns *mdns = arg;
    uint8_t data[PACKET_BYTES];
    while (!skein_cancelled()) {
        uint64_t next_ns = SKEIN_NEVER;
        for (uint32_t i = 0; i < mdns->interface_count; i++) {
            struct interface *interface = interface_at(mdns, i);
            if (interface->asked && interface->answer_ns <= skein_now_ns())
                multicast_records(mdns, interface, interface->asked, MDNS_TTL_S);
            if (interface->asked && interface->answer_ns < next_ns)
                next_ns = interface->answer_ns;
        }
        struct iovec iov = {data, sizeof data};
        struct skein_datagram datagram = {.iov = &iov, .iov_count = 1};
        int rc = skein_datagram_recv(mdns->handle, &datagram, 1, next_ns);
        if (rc > 0 && !datagram.truncated)
            take_packet(mdns, &datagram, bytes_borrow(data, datagram.bytes));
        else if (rc < 0 && rc != -SKEIN_ETIMEDOUT)
            (void)!skein_sleep(skein_deadline_in(MOMENT_NS));
        skein_yield();
    }
}

int
mdns_open(struct mdns **out_mdns, struct skein_cluster *cluster, char out_why[SKEIN_WHY_BYTES_MAX])
{
    /* The port is shared with the machine's other responders. */
    static const struct skein_socket_option wanted[] = {
        {SKEIN_SOCKET_REUSEADDR, 1},        {SKEIN_SOCKET_REUSEPORT, 1},
        {SKEIN_SOCKET_PACKET_INFO, 1},      {SKEIN_SOCKET_MULTICAST_LOOP, 1},
        {SKEIN_SOCKET_MULTICAST_HOPS, 255},
    };
    const struct skein_net_options options = {wanted, BASE_COUNT_OF(wanted), 1};
    const struct skein_endpoint any = {.addr = {.ip = {[10] = 0xff, 0xff}, .port = MDNS_PORT}};
    struct mdns *mdns = *out_mdns = mem_zalloc(sizeof *mdns);
    mdns->cluster = cluster;
    int rc = mdns->handle = skein_datagram_open(&any, NULL, &options);
    if (rc >= 0)
        rc = skein_spawn(&cluster->scope, "mdns", respond, mdns, SKEIN_STACK_LARGE);
    return rc < 0 ? cluster_explain(out_why, rc, "mDNS on UDP port 5353: %s", skein_error_text(rc))
                  : 0;
}

/*
 * Every node hears every answer, so the queries can become rare (RFC 6762, section 5.2). From then
 * on, another node's query counts as this node's own (section 7.3). Otherwise each node would
 * answer each of the others. **Returns** whether a query was sent.
 */
static bool
send_queries(struct mdns *mdns)
{
    bool is_calm = mdns->query_pause_ns == QUERY_NS_MAX, has_sent = false;
    if (!mdns->interface_count || (!is_calm && skein_now_ns() < mdns->next_query_ns))
        return false;
    mdns->query_pause_ns =
        mdns->query_pause_ns ? backoff_doubled(mdns->query_pause_ns, 1, QUERY_NS_MAX) : SECOND_NS;
    mdns->next_query_ns = skein_deadline_in(mdns->query_pause_ns);
    for (uint32_t i = 0; i < mdns->interface_count; i++) {
        struct interface *interface = interface_at(mdns, i);
        struct wire_writer out = {0};
        if (is_calm && skein_now_ns() < interface->next_query_ns)
            continue;
        interface->next_query_ns = skein_deadline_in(QUERY_NS_MAX);
        mdns_encode_query(&out);
        send_packet(mdns, interface, &group, &out);
        has_sent = true;
    }
    return has_sent;
}

void
mdns_find(struct mdns *mdns, struct skein_cluster_found *out_found)
{
    scan_interfaces(mdns);
    if (send_queries(mdns))
        (void)!skein_sleep(skein_deadline_in(MOMENT_NS));
    *out_found = (struct skein_cluster_found){0};
    for (size_t i = 0; i < BASE_COUNT_OF(mdns->heard); i++)
        if (mdns->heard[i].until_ns > skein_now_ns())
            out_found->addrs[out_found->count++] = mdns->heard[i].addr;
}

void
mdns_close(struct mdns *mdns)
{
    if (!mdns)
        return;
    for (uint32_t i = 0; i < mdns->interface_count; i++)
        multicast_records(mdns, &mdns->interfaces[i], MDNS_ALL, 0);
    if (mdns->handle >= 0)
        skein_close(mdns->handle);
    mem_free(mdns);
}
