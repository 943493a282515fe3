/* SPDX-License-Identifier: Apache-2.0 */
#include "node/names.h"

#include <stdio.h>
#include <string.h>

#include "base/text/host_port.h"
#include "net/addr.h"
#include "net/dns/dns_internal.h"
#include "replica/membership/roster.h"
#include "skein/error.h"
#include "skein/shard.h"

#define LOOKUP_NS UINT64_C(5000000000)
/* For all names together that the node can start without. */
#define OPTIONAL_NS UINT64_C(2000000000)
/* "65535=", a key and an address with a port. */
#define ENTRY_BYTES_MAX 192u
#define NUMBER_BYTES_MAX 5u

/* The host of "7=db-1:7101"; false: what stands there is no name. */
static bool
take_name(const char *entry, char out_name[SKEIN_DNS_NAME_BYTES], const char **out_host,
          const char **out_port)
{
    const char *host = strchr(entry, '=');
    struct skein_addr addr;
    char reason[128];
    if (!host || (size_t)(host - entry) > NUMBER_BYTES_MAX)
        return false;
    if (strlen(host) > SKEIN_PUBLIC_KEY_TEXT_BYTES && host[SKEIN_PUBLIC_KEY_TEXT_BYTES] == '@')
        host += SKEIN_PUBLIC_KEY_TEXT_BYTES;
    struct host_port parts = host_port_split(++host);
    size_t count = parts.written.count;
    if (!parts.port_text.data || count >= SKEIN_DNS_NAME_BYTES ||
        net_addr_parse(host, &addr, reason) == 0)
        return false;
    bool letters = false;
    for (size_t i = 0; i < count; i++) {
        char c = host[i] | 0x20;
        bool letter = c >= 'a' && c <= 'z';
        if (!letter && !(host[i] >= '0' && host[i] <= '9') && !strchr("-_.", host[i]))
            return false;
        letters |= letter;
    }
    memcpy(out_name, host, count);
    out_name[count] = '\0';
    *out_host = host;
    *out_port = host + count;
    return letters;
}

static int
put_names(const struct node_names *names, struct replica_peers *peers,
          char out_why[SKEIN_WHY_BYTES_MAX])
{
    for (uint32_t i = 0; i < peers->count; i++) {
        struct replica_peer *peer = &peers->list[i];
        size_t bytes = strlen(names->of[i]);
        if (bytes == 0 || bytes >= sizeof peer->host)
            continue;
        memcpy(peer->host, names->of[i], bytes + 1);
        peer->addr = (struct skein_addr){.port = peer->addr.port};
        for (uint32_t before = 0; before < i; before++) {
            if (!peer_same_place(&peers->list[before], peer))
                continue;
            snprintf(out_why, SKEIN_WHY_BYTES_MAX,
                     "a list with each node and address once: at \"%s\"", peer->host);
            return -SKEIN_EINVALID;
        }
    }
    return 0;
}

/* For parsing, each name is replaced by a loopback address of its own: 127.1.0.1 and up. */
int
node_names_parse(const char *text, struct replica_peers *out_peers, struct node_names *out_names,
                 char out_why[SKEIN_WHY_BYTES_MAX])
{
    char list[REPLICA_NODES_MAX * ENTRY_BYTES_MAX] = "";
    struct node_names names = {.count = 0};
    size_t used = 0;
    int plain = replica_peers_parse(text, out_peers, out_why);
    for (uint32_t i = 0; i < REPLICA_NODES_MAX; i++) {
        char entry[SKEIN_DNS_NAME_BYTES + 96];
        const char *host, *port;
        size_t bytes = strcspn(text, ",");
        snprintf(entry, sizeof(entry), "%.*s", (int)(bytes < sizeof(entry) ? bytes : sizeof(entry)),
                 text);
        if (take_name(entry, names.of[i], &host, &port)) {
            names.count++;
            used += (size_t)snprintf(list + used, sizeof(list) - used, "%.*s127.1.0.%u%.6s",
                                     (int)(host - entry), entry, i + 1, port);
        } else {
            names.of[i][0] = '\0';
            used += (size_t)snprintf(list + used, sizeof(list) - used, "%.170s", entry);
        }
        text += bytes;
        if (*text == '\0')
            break;
        used += (size_t)snprintf(list + used, sizeof(list) - used, ",");
        text++;
    }
    /* Without a name what was said first is right. */
    int rc =
        names.count > 0 && *text == '\0' ? replica_peers_parse(list, out_peers, out_why) : plain;
    if (rc == 0 && names.count > 0)
        rc = put_names(&names, out_peers, out_why);
    if (rc == 0)
        *out_names = names;
    return rc;
}

/* An IPv4 address where there is one: more networks carry it between all nodes. */
static const struct skein_addr *
choose(const struct skein_dns_addresses *addresses)
{
    for (uint32_t i = 0; i < addresses->count; i++)
        if (net_addr_is_ipv4(&addresses->list[i]))
            return &addresses->list[i];
    return &addresses->list[0];
}

int
node_names_lookup(struct skein_dns *dns, const struct node_names *names, uint32_t own_node,
                  struct replica_peers *peers, char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct replica_peers found = *peers;
    uint64_t optional_deadline_ns = skein_deadline_in(OPTIONAL_NS);
    for (uint32_t i = 0; i < found.count; i++) {
        struct replica_peer *peer = &found.list[i];
        struct skein_dns_addresses addresses;
        if (!names->of[i][0])
            continue;
        bool required = peer->node == own_node || !peer->host[0];
        int rc = dns_lookup_to_bind(dns, names->of[i], SKEIN_DNS_ANY, &addresses,
                                    required ? skein_deadline_in(LOOKUP_NS) : optional_deadline_ns);
        if (rc < 0 && required) {
            snprintf(out_why, SKEIN_WHY_BYTES_MAX, "%.150s: %s", names->of[i],
                     skein_dns_error_text(rc));
            return rc;
        }
        if (rc == 0)
            memcpy(peer->addr.ip, choose(&addresses)->ip, 16);
    }
    *peers = found;
    return 0;
}

bool
node_names_need_ipv6(const struct replica_peers *peers, uint32_t own_node)
{
    bool has_ipv4 = false, has_ipv6 = false;
    for (const struct replica_peer *peer = peers->list; peer < peers->list + peers->count; peer++) {
        if (net_addr_is_unspecified(&peer->addr)) /* it has not resolved */
            continue;
        bool is_ipv4 = net_addr_is_ipv4(&peer->addr);
        if (!is_ipv4 && peer->node == own_node)
            return true;
        /* Many machines map their own name to a loopback address. */
        has_ipv4 |= is_ipv4 && !net_addr_is_loopback(&peer->addr);
        has_ipv6 |= !is_ipv4;
    }
    return has_ipv6 && !has_ipv4;
}
