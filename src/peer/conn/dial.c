/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the addresses of a node, and opens a stream to it. */
#include "peer/conn/handshake.h"

#include <errno.h>

#include "base/amount.h"
#include "net/addr.h"
#include "net/dns/dns_internal.h"
#include "peer/durations.h"
#include "peer/table.h"
#include "peer/transport/link_secure.h"
#include "skein/dial.h"
#include "skein/error.h"
#include "skein/shard.h"

static int
open_resolver(struct skein_dns **out_dns)
{
    struct skein_dns_options options = SKEIN_DNS_OPTIONS_INIT;
    struct skein_dns *dns;
    /* Cache only briefly. A name is looked up only after a connection has failed, so the node may
     * well have moved. */
    options.ttl_ns_max = options.negative_ns_max = PEER_BACKOFF_NS_MAX;
    int rc = skein_dns_open_why(&dns, &options, NULL);
    if (rc == 0 && *out_dns) /* another dialler was faster */
        skein_dns_close(dns);
    else if (rc == 0)
        *out_dns = dns;
    return rc;
}

int
link_resolve(struct skein_dns **dns, const struct replica_peer *peer,
             struct skein_dns_addresses *out_addresses, uint64_t deadline_ns)
{
    struct skein_dns_addresses found = {.count = 0};
    *out_addresses = (struct skein_dns_addresses){.count = 1, .list = {peer->addr}};
    if (replica_peer_needs_relay(peer))
        out_addresses->count = 0;
    if (!peer->host[0])
        return 0;
    int rc = *dns ? 0 : open_resolver(dns);
    if (rc == 0)
        rc = dns_lookup_to_dial(*dns, peer->host, SKEIN_DNS_ANY, &found, deadline_ns);
    if (rc < 0)
        return net_addr_is_unspecified(&peer->addr) ? rc : 0;
    /* The address that the peer had before may be one of those that the answer lacks. */
    if (dns_may_lack_ipv4(&found) && !net_addr_is_unspecified(&peer->addr) &&
        net_addr_is_ipv4(&peer->addr) && found.count < SKEIN_DNS_ADDRESSES_MAX)
        found.list[found.count++] = peer->addr;
    /* Try IPv4 first. The resolver puts IPv6 first, but more networks carry IPv4 between all
     * nodes. */
    uint32_t first = 0;
    while (first < found.count && !net_addr_is_ipv4(&found.list[first]))
        first++;
    for (uint32_t i = 0; i < found.count; i++) {
        out_addresses->list[i] = found.list[(first + i) % found.count];
        out_addresses->list[i].port = peer->addr.port;
    }
    out_addresses->count = found.count;
    return 0;
}

/* Races the addresses that @dial may use, beginning with the one whose turn it is. */
static int
connect_tcp(struct peer_conn *conn, struct peer_dial *dial,
            const struct skein_dns_addresses *addresses)
{
    struct skein_addr list[SKEIN_DNS_ADDRESSES_MAX];
    struct skein_dial_info info;
    uint64_t deadline_ns = dial->deadline_ns;
    uint32_t count = 0;
    if (dial->connect_ns != 0)
        deadline_ns = skein_deadline_in(dial->connect_ns);
    for (uint32_t i = 0; i < addresses->count; i++) {
        list[count] = addresses->list[(dial->turn + i) % addresses->count];
        count += i == 0 || !dial->needs_loopback || net_addr_is_loopback(&list[count]);
    }
    dial->addr = list[0];
    if (count == 1)
        return skein_stream_connect(&conn->stream, &(struct skein_endpoint){.addr = dial->addr},
                                    NULL, deadline_ns);
    int handle = skein_dial_any(list, count, NULL, &info, deadline_ns);
    if (handle < 0)
        return handle;
    dial->addr = info.addr;
    conn->stream = skein_stream_from_socket(handle);
    return 0;
}

const char *
peer_dial_transport(const struct peer_dial *dial)
{
    if (!dial->is_keyed)
        return "tcp";
    return dial->is_quic ? "quic" : "tls";
}

int
peer_conn_open(struct peer_conn *conn, struct peer_dial *dial)
{
    const struct replica_peer *peer = &dial->peer;
    struct skein_dns_addresses addresses;
    skein_assert(!conn->stream);
    /* A lookup gets half of the time, so that the last known address can still be tried. */
    uint64_t lookup_ns = amount_less(dial->deadline_ns, skein_now_ns()) / PEER_LOOKUP_DIVISOR;
    int rc = link_resolve(dial->dns, peer, &addresses, skein_deadline_in(lookup_ns));
    if (addresses.count == 0 && !dial->may_relay)
        return -EHOSTUNREACH;
    if (rc == 0 && addresses.count > 0 && peer->host[0] && dial->needs_loopback &&
        !net_addr_is_loopback(&addresses.list[dial->turn % addresses.count]))
        rc = -SKEIN_EREFUSED;
    dial->lookup_error = rc;
    if (rc < 0 && !dial->may_relay)
        return rc;
    if (rc < 0)
        addresses.count = 0;
    if (dial->locator)
        peer_table_locate(dial->locator, &peer->key, &addresses.list[0]);
    if (dial->is_quic) {
        dial->addr = addresses.list[0];
        rc = link_secure_dial(dial->secure, &peer->key, addresses.list, addresses.count,
                              &conn->stream, dial->deadline_ns);
    } else {
        rc = connect_tcp(conn, dial, &addresses);
    }
    if (rc < 0)
        conn->stream = NULL;
    return rc;
}
