/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/membership/relays.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "net/addr.h"
#include "replica/membership/peers.h"
#include "replica/membership/roster.h"
#include "skein/error.h"

static const char tcp_prefix[] = "/tcp=";

int
replica_relays_parse_place(const char *text, struct replica_relays *relays, uint32_t index,
                           char out_why[128])
{
    char place[2 * REPLICA_PLACE_BYTES];
    size_t bytes = strcspn(text, "/");
    unsigned long port = 0;
    skein_assert(index < REPLICA_RELAYS_MAX);
    if (text[bytes]) {
        bool has_tcp_prefix = strncmp(text + bytes, tcp_prefix, sizeof tcp_prefix - 1) == 0;
        const char *digits = has_tcp_prefix ? text + bytes + sizeof tcp_prefix - 1 : "";
        if (digits[strspn(digits, "0123456789")] == '\0')
            port = strtoul(digits, NULL, 10);
        if (port == 0 || port > UINT16_MAX) {
            snprintf(out_why, 128, "only /tcp=PORT may follow, with a port from 1 to 65535");
            return -SKEIN_EINVALID;
        }
    }
    relays->tcp_ports[index] = (uint16_t)port;
    snprintf(place, sizeof place, "%.*s", (int)MIN(bytes, sizeof place), text);
    return replica_place_parse(place, &relays->list[index], out_why);
}

const char *
replica_relays_format_place(const struct replica_relays *relays, uint32_t index,
                            char out[REPLICA_RELAY_PLACE_BYTES])
{
    size_t at = strlen(replica_place_format(&relays->list[index], out));
    if (relays->tcp_ports[index] != 0)
        snprintf(out + at, REPLICA_RELAY_PLACE_BYTES - at, "%s%u", tcp_prefix,
                 relays->tcp_ports[index]);
    return out;
}

/* Parses a single relay into the one-element list @out_one. */
static int
parse_relay(const char *text, struct replica_relays *out_one, char out_why[256])
{
    const char *at = strchr(text, '@');
    struct replica_peer *relay = out_one->list;
    char reason[128];
    *out_one = (struct replica_relays){.count = 1};
    if (!at || skein_public_key_parse(&relay->key, text, (size_t)(at - text)) < 0 ||
        !replica_key_is_set(&relay->key))
        snprintf(out_why, 256, "KEY@HOST:PORT, with the relay's key as skein key show prints it");
    else if (replica_relays_parse_place(at + 1, out_one, 0, reason) < 0)
        snprintf(out_why, 256, "KEY@HOST:PORT: %s", reason);
    else if (!relay->host[0] && net_addr_is_unspecified(&relay->addr))
        snprintf(out_why, 256, "KEY@HOST:PORT, with an address at which others reach the relay");
    else
        return 0;
    return -SKEIN_EINVALID;
}

static int
add_relay(struct replica_relays *relays, const struct replica_relays *one, char out_why[256])
{
    const struct replica_peer *known = replica_relays_find(relays, &one->list[0].key);
    if (known && peer_same_place(known, &one->list[0]) &&
        relays->tcp_ports[known - relays->list] == one->tcp_ports[0])
        return 0;
    if (known) {
        snprintf(out_why, 256, "a new relay: give each key one address or host name");
        return -SKEIN_EINVALID;
    }
    if (relays->count == REPLICA_RELAYS_MAX) {
        snprintf(out_why, 256, "within the limit of %d relays", REPLICA_RELAYS_MAX);
        return -SKEIN_EINVALID;
    }
    relays->tcp_ports[relays->count] = one->tcp_ports[0];
    relays->list[relays->count++] = one->list[0];
    return 0;
}

int
replica_relays_parse(const char *text, struct replica_relays *relays, char out_why[256])
{
    static const char separators[] = ", \t\r\n";
    int rc;
    text += strspn(text, separators);
    do {
        struct replica_relays relay;
        char one[384];
        size_t bytes = strcspn(text, separators);
        snprintf(one, sizeof one, "%.*s", (int)(bytes < sizeof one ? bytes : sizeof one), text);
        rc = parse_relay(one, &relay, out_why);
        if (rc == 0)
            rc = add_relay(relays, &relay, out_why);
        text += bytes + strspn(text + bytes, separators);
    } while (rc == 0 && *text);
    return rc;
}

const struct replica_peer *
replica_find_relay_user(const struct replica_peer *peers, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        if (replica_peer_needs_relay(&peers[i]))
            return &peers[i];
    return NULL;
}
