/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/keys/join.h"

#include <stdio.h>
#include <string.h>

#include "net/local_addr.h"
#include "replica/membership/indexes.h"
#include "skein/dns.h"
#include "skein/shard.h"

#define LOOKUP_NS UINT64_C(5000000000)

static int
resolve(const struct replica_peer *member, struct skein_addr *out_addr)
{
    const struct skein_dns_options options = SKEIN_DNS_OPTIONS_INIT;
    struct skein_dns_addresses found;
    struct skein_dns *dns;
    *out_addr = member->addr;
    if (!member->host[0])
        return 0;
    int rc = skein_dns_open_why(&dns, &options, NULL);
    if (rc < 0)
        return rc;
    rc = skein_dns_lookup(dns, member->host, SKEIN_DNS_V4, &found, skein_deadline_in(LOOKUP_NS));
    if (rc == -SKEIN_ENOTFOUND)
        rc =
            skein_dns_lookup(dns, member->host, SKEIN_DNS_V6, &found, skein_deadline_in(LOOKUP_NS));
    skein_dns_close(dns);
    if (rc == 0)
        memcpy(out_addr->ip, found.list[0].ip, sizeof out_addr->ip);
    return rc;
}

static int
choose_address(const struct ticket *ticket, struct skein_addr *out_addr)
{
    int rc = -SKEIN_ENOTFOUND;
    bool found = false;
    for (uint32_t i = 0; i < ticket->members.count; i++) {
        const struct replica_peer *member = roster_at(&ticket->members, i);
        struct skein_addr addr, source = {0};
        if ((rc = resolve(member, &addr)) < 0 || (rc = net_host_source_toward(addr, &source)) < 0)
            continue;
        found = true;
        *out_addr = source;
        out_addr->port = roster_find(&ticket->members, ticket->issuer)->addr.port;
        if (memcmp(addr.ip, source.ip, sizeof addr.ip) != 0)
            continue;
        int64_t port = (int64_t)addr.port + ticket->invited.node - member->node;
        out_addr->port = (uint16_t)port;
        return port >= 1 && port <= UINT16_MAX ? 0 : -SKEIN_EINVALID;
    }
    return found ? 0 : rc;
}

int
join_peers(const struct ticket *ticket, struct replica_peers *out_peers, char out_why[256])
{
    struct replica_peer self = ticket->invited;
    int rc = self.addr.port || ticket->relays.count ? 0 : choose_address(ticket, &self.addr);
    if (rc < 0) {
        snprintf(out_why, 256,
                 "cannot choose an address at which the ticket's members reach this node (%s); "
                 "check the network, or name one: skein cluster invite %u=ADDR:PORT",
                 skein_dns_error_text(rc), self.node);
        return rc;
    }
    memcpy(out_peers->list, ticket->members.peers, sizeof out_peers->list);
    out_peers->count = ticket->members.count;
    out_peers->list[out_peers->count++] = self;
    return 0;
}
