/* SPDX-License-Identifier: Apache-2.0 */
#include "app/serve_names.h"

#include <stdio.h>
#include <string.h>

#include "net/addr.h"
#include "skein/error.h"
#include "skein/shard.h"

#define LOOKUP_NS UINT64_C(5000000000)
/* "65535=", a key and an address with a port. */
#define ENTRY_BYTES_MAX 192u
#define NUMBER_BYTES_MAX 5u

/* The host of "7=db-1:7101"; false: what stands there is no name. */
static bool
take_name(const char *entry, char out_name[SKEIN_DNS_NAME_BYTES], const char **out_host,
          const char **out_port)
{
    const char *host = strchr(entry, '=');
    const char *colon = strrchr(entry, ':');
    struct skein_addr addr;
    char reason[128];
    if (!host || (size_t)(host - entry) > NUMBER_BYTES_MAX)
        return false;
    if (strlen(host) > SKEIN_PUBLIC_KEY_TEXT_BYTES && host[SKEIN_PUBLIC_KEY_TEXT_BYTES] == '@')
        host += SKEIN_PUBLIC_KEY_TEXT_BYTES;
    if (!colon || colon < ++host || (size_t)(colon - host) >= SKEIN_DNS_NAME_BYTES ||
        net_addr_parse(host, &addr, reason) == 0)
        return false;
    size_t count = (size_t)(colon - host);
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
    *out_port = colon;
    return letters;
}

/* Each name gives way to a loopback address that no other peer has: 127.1.0.1 and up. */
int
serve_names_parse(const char *text, struct replica_peers *out_peers, struct serve_names *out_names,
                  char out_why[256])
{
    char list[REPLICA_NODES_MAX * ENTRY_BYTES_MAX] = "";
    struct serve_names names = {.count = 0};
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
    if (rc == 0)
        *out_names = names;
    return rc;
}

/* An IPv4 address where there is one: more networks carry it between all nodes. */
static const struct skein_addr *
choose(const struct skein_dns_addresses *addresses)
{
    static const uint8_t mapped[12] = {[10] = 0xff, [11] = 0xff};
    for (uint32_t i = 0; i < addresses->count; i++)
        if (memcmp(addresses->list[i].ip, mapped, sizeof(mapped)) == 0)
            return &addresses->list[i];
    return &addresses->list[0];
}

static bool
is_taken(const struct replica_peers *peers, uint32_t at)
{
    for (uint32_t i = 0; i < peers->count; i++)
        if (i != at && peers->list[i].addr.port == peers->list[at].addr.port &&
            memcmp(peers->list[i].addr.ip, peers->list[at].addr.ip, 16) == 0)
            return true;
    return false;
}

int
serve_names_lookup(struct skein_dns *dns, const struct serve_names *names,
                   struct replica_peers *peers, char out_why[256])
{
    struct replica_peers found = *peers;
    for (uint32_t i = 0; i < found.count; i++) {
        struct skein_dns_addresses addresses;
        if (!names->of[i][0])
            continue;
        int rc = skein_dns_lookup(dns, names->of[i], SKEIN_DNS_ANY, &addresses,
                                  skein_deadline_in(LOOKUP_NS));
        if (rc < 0) {
            snprintf(out_why, 256, "%.150s: %s", names->of[i], skein_dns_error_text(rc));
            return rc;
        }
        memcpy(found.list[i].addr.ip, choose(&addresses)->ip, 16);
    }
    for (uint32_t i = 0; i < found.count; i++)
        if (is_taken(&found, i)) {
            snprintf(out_why, 256, "--peers: node %u has the address of another one",
                     found.list[i].node);
            return -SKEIN_EINVALID;
        }
    *peers = found;
    return 0;
}
